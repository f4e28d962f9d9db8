//! The routes that take texts, images and audio. Each request becomes one request to its model, through the model's pipeline.

mod formats;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Instant;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::HeaderMap;
use axum::http::header::CONTENT_TYPE;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;

use super::answer::Pieces;
use super::body::Reader;
use super::destination::lease;
use super::openai::{Exchange, traced};
use super::{Target, off_thread};
use crate::memory::Reservation;
use crate::options::Shared;
use crate::outputs::{self, Encoding};
use crate::request::shown;
use crate::upstream::routes::{Api, Route};
use crate::{
    Failure, Fields, Kind, Model, Pipeline, Prepared, Records, Respond, Tag, Task, Tensor, persons, recording,
};

/// How many times larger than the longest body the tensors of a request may be.
const EXPANSION_MAX: usize = 4;
/// Most fields of a form.
const FORM_FIELDS_MAX: usize = 64;

/// The body of a request.
pub(super) struct Upload {
    fields: Fields,
    file: Option<Bytes>,
    held: Reservation,
}

/// `POST /v1/audio/transcriptions`
pub(super) async fn transcribe(State(shared): State<Shared>, request: Request) -> Response {
    let (pattern, api) = ("/v1/audio/transcriptions", Api::Upload(Task::Transcription));
    traced(shared, Route { pattern, api }, request).await
}

/// `POST /models/{model}`
pub(super) async fn infer(State(shared): State<Shared>, target: Target, mut request: Request) -> Response {
    let (pattern, api) = ("/models/*", Api::Upload(Task::Inference));
    request.extensions_mut().insert(target);
    traced(shared, Route { pattern, api }, request).await
}

/// Reads a request to either route, and responds.
pub(super) async fn uploaded(
    shared: &Shared,
    task: Task,
    head: &Parts,
    body: Body,
    exchange: &mut Exchange,
) -> Result<Response, Failure> {
    let mut reader = Reader::new(shared, &head.headers, body)?;
    let (body, held) = (reader.rest().await?, reader.lend());
    if task == Task::Inference && head.uri.query().is_some() {
        return Err(Failure::invalid(
            "parameters in the URL are not supported; send JSON with 'inputs' (a file in base64) and 'parameters'",
        ));
    }
    // Clients send files under any content type, or none.
    let mut upload = match task {
        Task::Transcription => Upload::form(&head.headers, body, held).await?,
        _ if body.trim_ascii_start().starts_with(b"{") => Upload::json(shared, body, held).await?,
        _ => Upload {
            fields: Fields::default(),
            file: Some(body),
            held,
        },
    };
    let name = match head.extensions.get::<Target>() {
        Some(target) => Some(target.model.clone()),
        None => upload.fields.take("model", "a string")?,
    };
    exchange.span.record("model", name.as_deref().map(shown));
    let lease = lease(&shared.repository, name.as_deref(), Some(task))?;
    respond(shared, (lease.model(), task), &head.headers, upload, exchange).await
}

/// Runs a model on an upload.
pub(super) async fn respond(
    shared: &Shared,
    (model, task): (&Model, Task),
    headers: &HeaderMap,
    upload: Upload,
    exchange: &mut Exchange,
) -> Result<Response, Failure> {
    let Upload {
        mut fields,
        file,
        mut held,
    } = upload;
    let (servable, arrived) = (model.servable(), Instant::now());
    exchange.span.record("version", servable.version.as_str());
    formats::flatten(&mut fields)?;
    let [slice, person] =
        ["slice", persons::PARAMETER].map(|name| fields.take(name, "a string or a whole number"));
    exchange.tag = shared.tag("", [slice?, person?], headers)?;
    let pipeline = servable.pipeline.clone().filter(|pipeline| pipeline.serves(task));
    let pipeline = pipeline.ok_or_else(|| model.refused(unfit(model, task), arrived))?;
    let (records, format) = formats::read(task, &mut fields, file)?;
    let encoding = encoding(model, task, &fields);
    let turn = match records {
        Records::File(_) | Records::TextOrFile(_) => Arc::clone(&shared.decoding).acquire_owned().await.ok(),
        _ => None,
    };
    let (name, limit) = (
        servable.name.clone(),
        shared.options.body_bytes_max.saturating_mul(EXPANSION_MAX),
    );
    let prepare = move || {
        let _turn = turn;
        let (inputs, read) = prepare(&*pipeline, &records, &mut fields, limit)?;
        fields.finish(&name)?;
        held.set(bytes(&inputs))?;
        Ok((inputs, read, records, held))
    };
    let prepared = off_thread(usize::MAX, prepare).await?;
    let (inputs, read, records, mut held) = prepared.map_err(|failure| model.refused(failure, arrived))?;
    let reserved = shared.reserve_outputs(model, &inputs, &mut held, |_| encoding);
    reserved.map_err(|failure| model.refused(failure, arrived))?;
    let (tag, ranking) = sampled(model, task, &records, headers, exchange.tag.as_ref()).await?;
    drop(records);
    let request = crate::Request {
        inputs,
        id: exchange
            .tag
            .as_ref()
            .map(|tag| tag.id.clone())
            .unwrap_or_default(),
        ..Default::default()
    };
    let response = model.counted(request, arrived, None, tag).await?;
    let write = move || {
        held.set(outputs::memory(&response.outputs, |_| encoding))?;
        let predictions = read(&response.outputs)?;
        if let Some(respond) = ranking {
            recording::respond_ranking(respond, &formats::scores(&predictions));
        }
        let (content_type, body) = format.write(predictions, &response)?;
        held.set(body.len())?;
        Ok((
            [(CONTENT_TYPE, content_type)],
            Body::new(Pieces::new([body.into()], held)),
        )
            .into_response())
    };
    off_thread(usize::MAX, write).await?
}

/// The tag under which the model records a request, or for a query the function that records its ranking.
async fn sampled<'t>(
    model: &Model,
    task: Task,
    records: &Records,
    headers: &HeaderMap,
    tag: Option<&'t Tag>,
) -> Result<(Option<&'t Tag>, Option<Respond>), Failure> {
    // A query is one record, not one for each passage. Indexing a corpus would displace the records that can be labelled,
    // so embeddings are recorded only under an id that the caller chose.
    let is_wanted = task != Task::Embedding || headers.contains_key(recording::REQUEST_ID);
    Ok(match (records, model.servable().recorder.as_ref().zip(tag)) {
        (Records::Query(query, passages), Some((recorder, tag))) => (
            None,
            recording::sample_query(recorder, tag, query, passages).await?,
        ),
        _ => (tag.filter(|_| is_wanted), None),
    })
}

/// A classifier returns every label with its score, unless `top_k` limits them.
fn encoding(model: &Model, task: Task, fields: &Fields) -> Encoding {
    let labels = &model.servable().labels;
    let is_limited = fields.0.get("top_k").is_some_and(|count| !count.is_null());
    let mean_bytes = labels
        .iter()
        .map(String::len)
        .sum::<usize>()
        .checked_div(labels.len());
    match mean_bytes {
        Some(bytes) if task == Task::Inference && !is_limited => Encoding::Labelled(bytes),
        _ => Encoding::Json,
    }
}

fn prepare(
    pipeline: &dyn Pipeline,
    records: &Records,
    fields: &mut Fields,
    limit: usize,
) -> Result<Prepared, Failure> {
    let (mut inputs, read) = pipeline.prepare(records, fields, limit)?;
    // A query and its passages have their prompts already.
    if !matches!(records, Records::Query(..)) {
        inputs = pipeline.configure(inputs, fields)?;
    }
    match bytes(&inputs) {
        size if size > limit => Err(Failure::too_large(size, limit).within("after decoding,")),
        _ => Ok((inputs, read)),
    }
}

fn bytes(tensors: &[Tensor]) -> usize {
    tensors.iter().map(|tensor| tensor.elements.bytes()).sum()
}

fn unfit(model: &Model, task: Task) -> Failure {
    let problem = match task {
        Task::Embedding if model.is_language_model() => {
            "is not an embedding model, which 'dimensions', 'prompt_name' and 'input_type' need"
        }
        Task::Embedding => "does not return one embedding for each text",
        Task::Reranking => "is neither a reranker nor an embedding model",
        Task::Transcription => "is not a speech recognition model",
        Task::Inference => "does not take texts, images or audio",
        Task::Rows => "does not name its columns",
    };
    let name = &model.servable().name;
    Failure::invalid(format_args!(
        "model '{name}' {problem}; use /v2/models/{name}/infer"
    ))
}

impl Upload {
    pub(super) async fn json(shared: &Shared, body: Bytes, mut held: Reservation) -> Result<Self, Failure> {
        let limit = shared.options.bodies_bytes_max;
        off_thread(body.len(), move || {
            // A parsed value takes far more memory than its shortest text.
            let memory = |byte: &u8| match byte {
                b'{' => 640,
                b'[' | b',' => 128,
                _ => 2_usize,
            };
            match body.iter().map(memory).sum::<usize>() {
                size if size > limit => return Err(Failure::too_large(size, limit).within("after parsing,")),
                size => held.set(size)?,
            }
            let fields = serde_json::from_slice(&body)
                .map_err(|error| Failure::invalid(format_args!("invalid request: {error}")))?;
            Ok(Self {
                fields: Fields(fields),
                file: None,
                held,
            })
        })
        .await?
    }

    async fn form(headers: &HeaderMap, body: Bytes, mut held: Reservation) -> Result<Self, Failure> {
        let boundary = headers
            .get(CONTENT_TYPE)
            .and_then(|given| multer::parse_boundary(given.to_str().ok()?).ok());
        let boundary = boundary.ok_or_else(|| {
            Failure::new(
                Kind::MediaType,
                "unsupported Content-Type; send multipart/form-data",
            )
        })?;
        held.set(2 * body.len())?;
        let mut form = multer::Multipart::new(futures::stream::iter([Ok::<_, Infallible>(body)]), boundary);
        let invalid = |error: multer::Error| {
            Failure::invalid(format_args!("invalid form: {}", shown(&error.to_string())))
        };
        let (mut fields, mut file) = (Fields::default(), None);
        while let Some(field) = form.next_field().await.map_err(invalid)? {
            let name = shown(field.name().unwrap_or_default());
            let is_repeated = match name.as_str() {
                "file" => file.replace(field.bytes().await.map_err(invalid)?).is_some(),
                _ => {
                    let text = Some(field.text().await.map_err(invalid)?).filter(|text| !text.is_empty());
                    fields.0.insert(name.clone(), text.into()).is_some()
                }
            };
            if is_repeated || fields.0.len() > FORM_FIELDS_MAX {
                return Err(Failure::invalid(format_args!(
                    "invalid form at '{name}': send each field once, and at most {FORM_FIELDS_MAX}"
                )));
            }
        }
        Ok(Self { fields, file, held })
    }
}
