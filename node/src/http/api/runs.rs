//! Running models: one request, or local scores on a dataset. Nothing of this leaves the machine. The ids in
//! an answer name the predictions it holds, for `POST feedback`.

mod keep;

use std::path::PathBuf;
use std::sync::Arc;

use axum::response::sse::{Event, KeepAlive, Sse};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use fieldmark_api::failure::Refusal;
use fieldmark_api::runs::{Evaluate, Infer, Inferred, Progress, Writing};
use fieldmark_ledger::catalogue;
use fieldmark_node_core::series::consent;
use fieldmark_node_data::{DatasetFile, LabelMap};
use fieldmark_pipeline::{Entrant, Lineage, Run, compare, data, weights};
use fieldmark_prediction::{
    Signature, output_tensors, predicted_classes, predictions, preprocess_images, raw_image_spec,
};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::release::TensorSpec;
use fieldmark_protocol::task::RELEASES_MAX;
use fieldmark_results::traffic::Recorded;
use fieldmark_results::{CommandError, Evaluated, Sample};
use fieldmark_tensors::{Tensor, fits, packed, values};
use futures::{Stream, StreamExt as _};
use serde_json::{Map, Value};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::datasets;
use super::extract::{Json, JsonResult, Path};
use crate::datasets::{fingerprint, trained};
use crate::private_eval;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;
use crate::services::traffic;

/// Events of an answer that may wait for its reader.
const EVENTS_MAX: usize = 256;

/// Runs a release on one request.
#[utoipa::path(post, path = "/infer", responses((status = OK, body = Inferred), Failure))]
pub(crate) async fn infer(handle: NodeHandle, Json(infer): Json<Infer>) -> JsonResult<Inferred> {
    let asked = Asked::read(&handle, infer).await?;
    Ok(Json(asked.answer(&handle, None).await?))
}

/// Sends one prompt to a language model and streams the response as server-sent events.
///
/// Each event's data is one JSON object. Closing the connection stops the model, and no response is stored.
#[utoipa::path(
    post, path = "/infer/stream", responses((status = OK, body = Writing, content_type = "text/event-stream"), Failure)
)]
pub(crate) async fn stream(
    handle: NodeHandle,
    Json(infer): Json<Infer>,
) -> Result<Sse<impl Stream<Item = Result<Event, axum::Error>> + Send>, Failure> {
    let asked = Asked::read(&handle, infer).await?;
    let is_one_text = matches!(asked.inputs.as_slice(), [texts] if texts.text_elements().len() == 1);
    if !handle.runners.signature(asked.id)?.answers_in_words() || !is_one_text {
        return Err(Failure::invalid(format!(
            "{}: streaming requires a language model and a single text input; use /infer instead",
            asked.name
        )));
    }
    let (events, told) = mpsc::channel(EVENTS_MAX);
    tokio::spawn(async move {
        tokio::select! {
            () = Box::pin(asked.tell(&handle, &events)) => {}
            () = events.closed() => {}
        }
    });
    let told = ReceiverStream::new(told).map(|event| Event::default().json_data(event));
    Ok(Sse::new(told).keep_alive(KeepAlive::default()))
}

/// A request to a release that is known here.
struct Asked {
    id: RecordId,
    /// `name@version`.
    name: String,
    inputs: Vec<Tensor>,
    /// How many of the records count.
    records: usize,
    callers: keep::Callers,
}

impl Asked {
    async fn read(handle: &NodeHandle, infer: Infer) -> Result<Self, Failure> {
        let runners = Arc::clone(&handle.runners);
        super::read(handle, move |store| {
            let id = catalogue::resolve(store, &infer.release)?;
            let view = super::models::known(store, &id)?;
            let images = runners.signature(id).ok().and_then(|signature| {
                let raw = tensors(&infer.inputs, &[raw_image_spec(&signature.inputs)?]).ok()?;
                preprocess_images(&signature.inputs, &raw)
            });
            Ok(Self {
                id,
                name: view.label(),
                inputs: images.map_or_else(|| tensors(&infer.inputs, &view.release.inputs), Ok)?,
                records: infer.records.unwrap_or(usize::MAX),
                callers: keep::Callers::new([infer.id, infer.slice, infer.person], infer.rows)?,
            })
        })
        .await
    }

    /// Runs the release, and keeps its predictions.
    async fn answer(
        self,
        handle: &NodeHandle,
        pieces: Option<mpsc::Sender<String>>,
    ) -> Result<Inferred, Failure> {
        let id = self.id;
        // Nothing is stored for a model that does not load.
        handle.runners.model(id).await?;
        let recordable = Arc::new(handle.runners.recordable(id)?).for_request(&self.inputs);
        let asked = (self.inputs.as_slice(), self.records);
        let rows = keep::keep(handle, &recordable, asked, self.callers).await?;
        let outputs = handle.runners.answer(id, self.inputs.clone(), pieces).await?;
        if !rows.is_empty() {
            let recorded = Recorded {
                responses: recordable.responses(&rows, &outputs),
                ..Recorded::default()
            };
            traffic::record(handle, recorded).await?;
        }
        let (signature, request_ids) = (
            handle.runners.signature(id)?,
            rows.iter().map(|(_, id)| *id).collect(),
        );
        let mut predictions = predictions(&signature, &outputs);
        predictions.truncate(self.records);
        Ok(Inferred {
            release: Some(id),
            name: self.name,
            outputs: output_tensors(&outputs)?,
            predictions,
            classes: predicted_classes(&signature),
            request_ids,
        })
    }

    /// Sends the pieces of the answer, then all of it. Whether anybody still listens is the caller's to see.
    async fn tell(self, handle: &NodeHandle, events: &mpsc::Sender<Writing>) {
        let (pieces, mut written) = mpsc::channel(1);
        let passing_on = async {
            while let Some(piece) = written.recv().await {
                let _ = events.send(Writing::Piece(piece)).await;
            }
        };
        let (answer, ()) = tokio::join!(self.answer(handle, Some(pieces)), passing_on);
        let refused = |failure: Failure| {
            Writing::Error(Refusal {
                code: failure.code.to_owned(),
                message: failure.message,
                remedy: failure.remedy,
            })
        };
        let _ = events.send(answer.map_or_else(refused, Writing::Answer)).await;
    }
}

/// The inputs of a request, from JSON values or from packed tensors in base64.
fn tensors(inputs: &Value, specs: &[TensorSpec]) -> Result<Vec<Tensor>, Failure> {
    let bytes = inputs.as_str().and_then(|text| BASE64_STANDARD.decode(text).ok());
    let Some(tensors) = bytes.and_then(|bytes| packed::decode(bytes.into()).ok()) else {
        return Ok(values::read(inputs, specs)?);
    };
    for Tensor {
        name,
        datatype,
        shape,
        ..
    } in &tensors
    {
        let datatype = datatype.name();
        if !specs
            .iter()
            .any(|spec| spec.name == *name && spec.datatype == datatype && fits(&spec.shape, shape))
        {
            return Err(Failure::invalid(format!(
                "the model has no input '{name}' that takes {datatype} {shape:?}"
            )));
        }
    }
    Ok(tensors)
}

/// Returns the progress of a running evaluation.
#[utoipa::path(get, path = "/evaluations/{name}", responses((status = OK, body = Progress), Failure))]
pub(crate) async fn progress(handle: NodeHandle, Path(name): Path<String>) -> JsonResult<Progress> {
    let found = handle.evaluations.progress(&name);
    found
        .map(Json)
        .ok_or_else(|| Failure::not_found(format!("no evaluation named '{name}' is running")))
}

/// Compares releases on a private dataset. No data leaves the machine, and no privacy budget is spent.
#[utoipa::path(post, path = "/evaluate", responses((status = OK, body = Evaluated), Failure))]
pub(crate) async fn evaluate(handle: NodeHandle, Json(evaluate): Json<Evaluate>) -> JsonResult<Evaluated> {
    let (releases, dataset) = (evaluate.releases, evaluate.dataset);
    if releases.is_empty() || releases.len() > RELEASES_MAX {
        let found = releases.len();
        return Err(Failure::invalid(format!(
            "expected 1 to {RELEASES_MAX} releases to compare, found {found}"
        )));
    }
    let ids = super::read(&handle, move |store| {
        let id = |reference: &String| catalogue::resolve(store, reference);
        Ok(releases.iter().map(id).collect::<Result<Vec<RecordId>, _>>()?)
    })
    .await?;
    let signatures = ids
        .iter()
        .map(|id| handle.runners.signature(*id))
        .collect::<Result<_, _>>()?;
    let (file, known) = file(&handle, &dataset, (evaluate.path, evaluate.reading), signatures).await?;
    let releases = Vec::from_iter(ids.iter().filter_map(|id| handle.runners.release(*id).ok()));
    let lineages = lineages(&handle, ids.clone()).await?;
    let mut entrants = Vec::with_capacity(ids.len());
    for id in ids {
        entrants.push(Entrant {
            release: Some(id),
            signature: handle.runners.signature(id)?,
            model: handle.runners.model(id).await?,
            reference: None,
            digest: None,
        });
    }
    let node = handle.clone();
    let facts = super::read(&handle, move |_| {
        Ok(Vec::from_iter(
            releases.iter().filter_map(|own| node.runners.table_facts(own)),
        ))
    })
    .await?;
    let watched = handle.evaluations.begin(evaluate.name, file.summary().records);
    let models = Vec::from_iter(entrants.iter().map(|entrant| &*entrant.signature));
    let mut joins = super::read(&handle, |store| Ok(consent::list(store)?)).await?;
    joins.retain(|row| row.dataset == dataset);
    let maps = Vec::from_iter(joins.into_iter().map(|row| row.label_map));
    let file = match maps.is_empty() {
        true => file,
        false => file.with_label_map(LabelMap::new(data::map_of_joins(&maps, &models))),
    };
    weights::refuse(&dataset, &file, &models, "the node's evaluations")?;
    let run = Run {
        sample: data::describe(&file, &models, known),
        secret: handle.home.dataset_secret,
        metrics: fieldmark_results::MetricOptions {
            metric: evaluate.metric,
            positive: evaluate.positive,
            threshold: evaluate.threshold,
            ..fieldmark_results::MetricOptions::default()
        },
        facts,
        lineages,
        ..Run::default()
    };
    let advance = |done| watched.advance(done);
    let compared = compare(&entrants, (&dataset, file), &run, &advance, None);
    Ok(Json(Box::pin(compared).await?))
}

async fn lineages(handle: &NodeHandle, ids: Vec<RecordId>) -> Result<Vec<Lineage>, Failure> {
    crate::http::read_with(handle, move |node, store| {
        let mut lineages = Vec::new();
        for id in ids {
            let release = super::models::known(store, &id)?.release;
            lineages.push(Lineage {
                id: Some(id),
                name: release.name,
                version: release.version,
                parent: release.parent,
                split: trained::split(node.home.path(), node.home.dataset_secret, store, &id)?,
            });
        }
        Ok(lineages)
    })
    .await
}

/// The dataset called `name`, else the file at `path`, and what is known of its snapshot.
async fn file(
    handle: &NodeHandle,
    name: &str,
    (path, reading): (Option<PathBuf>, Map<String, Value>),
    models: Vec<Arc<Signature>>,
) -> Result<(DatasetFile, Sample), Failure> {
    let known = private_eval::find(handle, name);
    let path = match (known, path) {
        (Ok(_), _) if !reading.is_empty() => {
            return Err(Failure::invalid(format!(
                "'{name}' is a registered dataset and is read with the options it was added with; to use other options, \
                 pass the file's path"
            )));
        }
        (Err(error), path) if error.code == "not-found" => path.ok_or_else(|| {
            let there = "`fieldmark data list` lists the datasets";
            Failure::not_found(format!("no dataset or file named '{name}'; {there}"))
        })?,
        (known, _) => {
            let known = known?;
            let file = private_eval::file(handle, &known).await?;
            let home = handle.home.path().to_owned();
            return super::blocking(move || Ok((file, fingerprint::describe(&home, &known)))).await;
        }
    };
    let reading = datasets::options(reading)?.fresh();
    super::blocking(move || {
        let models = Vec::from_iter(models.iter().map(Arc::as_ref));
        data::found(&path.to_string_lossy(), reading, &models).map_err(|error| {
            match error.downcast::<CommandError>() {
                Ok(error) => error.into(),
                Err(error) => Failure::invalid(format!("{error:#}")),
            }
        })
    })
    .await
}
