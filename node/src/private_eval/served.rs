//! Feedback windows: each request that entered one is a record. Its stored input is replayed on every model of the series, so
//! that all are scored on the same requests and nothing that the served model remembers is reported. A request without a label, or
//! with an input too large to store, counts as a record in no slice: as unlabelled.

use std::time::Duration;

use fieldmark_fl::schema::{Details, RecordOutcome, ViewOutcome};
use fieldmark_node_core::io::CommandError;
use fieldmark_node_core::{series::feedback, served};
use fieldmark_node_data::{Source, Target};
use fieldmark_prediction::{Decoder, Request, Signature};
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::manifest::{Input, Manifest};
use fieldmark_protocol::task::{Statistic, Task};
use fieldmark_protocol::{RecordId, ServedId};
use fieldmark_serving::Model;
use fieldmark_tensors::{Elements, Tensor, element_count, fits, packed};

use super::judge::Question;
use super::private::{ask, empty_sums};
use super::sums::Sums;
use super::{invalid, storage};
use crate::inference::drift::InputBins;
use crate::services::handle::NodeHandle;

/// How often trusted mode waits for a runner that is restarting.
const RESTARTS: u32 = 6;

/// What entered the window of a batch; `None` for a batch that is no window.
pub(super) fn members(store: &dyn Read, batch: BatchId) -> Result<Option<Vec<ServedId>>, CommandError> {
    feedback::members(store, batch).map_err(storage)
}

/// A member of a window; `None` if it was erased or cannot be read.
fn member(store: &dyn Read, id: &ServedId) -> Result<Option<served::Prediction>, CommandError> {
    match served::prediction(store, id) {
        Err(StoreError::Damaged(_)) => Ok(None),
        read => read.map_err(storage),
    }
}

/// The label and input of a member; `None` if either is missing, or the label is outside the contract.
fn labelled(
    store: &dyn Read,
    question: &Question<'_>,
    kept: &served::Prediction,
) -> Result<Option<(Source, Vec<Tensor>)>, CommandError> {
    let Some(truth) = kept.reported_truth() else {
        return Ok(None);
    };
    // The label is stored in the served model's spelling, which may be 0 or 1.
    let own = served::model(store, &kept.release)
        .ok()
        .flatten()
        .map(|model| model.labels)
        .unwrap_or_default();
    let mut renamed = own.iter().zip(question.names_for(&own).unwrap_or_default());
    let renamed = renamed.find(|(class, _)| **class == truth.label);
    let target = Target::Class(renamed.map_or_else(|| truth.label.clone(), |(_, name)| name));
    if question.is_unlabelled(&target) || truth.by_position && question.extra.contract.is_some() {
        return Ok(None);
    }
    let input = served::entry::input(store, &kept.request_id).map_err(storage)?;
    let source = Source {
        person: None,
        record_id: kept.request_id.to_string(),
        target,
        group: None,
        attributes: std::collections::BTreeMap::new(),
        views: std::iter::empty().collect(),
    };
    Ok(input
        .and_then(|bytes| packed::decode(bytes.into()).ok())
        .map(|inputs| (source, inputs)))
}

/// A model of a series.
struct Challenger<'a> {
    model: &'a Model,
    inputs: Vec<Input>,
    decoder: Decoder,
    bins: Option<InputBins>,
}

impl Challenger<'_> {
    /// Its outcome for one request. `restarts` is how often a runner that is not available is waited for.
    async fn view(
        &self,
        question: &Question<'_>,
        (source, stored): (&Source, &[Tensor]),
        restarts: u32,
    ) -> Result<ViewOutcome, CommandError> {
        let Some(inputs) = adapted(stored, &self.inputs) else {
            return Ok(question.failed(&self.decoder, source));
        };
        let mut waited = 0;
        let said = loop {
            let request = Request {
                inputs: inputs.clone(),
                records: 1,
                rows: 1,
            };
            match ask(self.model, &self.decoder, request).await {
                Err(_) if waited < restarts => tokio::time::sleep(Duration::from_millis(500 << waited)).await,
                said => break said?.into_iter().flatten().next(),
            }
            waited += 1;
        };
        let view = said.and_then(|said| question.read(&self.decoder, &source.target, &said).ok());
        Ok(ViewOutcome {
            outlying: self.bins.as_ref().and_then(|bins| bins.of(&inputs, 1).pop()?),
            ..view.unwrap_or_else(|| question.failed(&self.decoder, source))
        })
    }
}

/// Trusted mode: scores a window with ordinary runners, one request at a time, or adds up its ratings.
pub(super) async fn trusted(
    node: &NodeHandle,
    task: &Task,
    members: &[ServedId],
) -> Result<Sums, CommandError> {
    let mut models = Vec::new();
    for id in task
        .statistics
        .releases
        .iter()
        .filter(|_| !task.reports_ratings())
    {
        models.push(Box::pin(node.runners.on_gpu(*id)).await?);
    }
    window(node, task, (&models, true), members).await
}

/// Adds up the members of a window. `models` are the task's releases, loaded for isolated or for trusted mode.
pub(super) async fn window(
    node: &NodeHandle,
    task: &Task,
    (models, is_trusted): (&[Model], bool),
    members: &[ServedId],
) -> Result<Sums, CommandError> {
    let statistics = &task.statistics;
    let question = Question::new(&statistics.slices, &statistics.extra, task.version);
    let mut challengers = Vec::new();
    for (id, model) in statistics.releases.iter().zip(models) {
        let (release, signature) = (node.runners.release(*id)?, node.runners.signature(*id)?);
        let has_bins = statistics.extra.collected.contains(&Statistic::InputDrift);
        challengers.push(Challenger {
            model,
            inputs: signature.inputs.clone(),
            decoder: question.decoder(&signature).map_err(invalid)?,
            bins: has_bins.then(|| node.runners.input_bins(&release)).flatten(),
        });
    }
    let (mut sums, columns) = (empty_sums(node, task)?, challengers.len().max(1));
    let mut scored = 0;
    for id in members {
        let Some(kept) = member(&node.store, id)? else {
            continue;
        };
        let (mut source, mut outcomes) = (None, Vec::new());
        if task.reports_ratings() {
            outcomes.extend(
                kept.rating
                    .map(|rating| ViewOutcome::of_score(rating.satisfaction)),
            );
        } else if let Some((labelled, mut inputs)) = labelled(&node.store, &question, &kept)? {
            let limit = Some(statistics.extra.text_bytes_max).filter(|limit| *limit > 0 && !is_trusted);
            sums.counts.truncated +=
                u64::from(limit.is_some_and(|limit| truncate(&mut inputs, limit as usize)));
            for challenger in &challengers {
                let restarts = if is_trusted { RESTARTS } else { 0 };
                outcomes.push(challenger.view(&question, (&labelled, &inputs), restarts).await?);
            }
            source = Some(labelled);
        }
        scored += u64::from(!outcomes.is_empty());
        let views = views(&question, columns, &outcomes, kept.slice.as_deref());
        sums.add_outcome(
            &outcome(&question, source.as_ref(), &views),
            views.chunks(question.slices.len().max(1)),
        );
    }
    sums.counts.labelled = Some(scored);
    Ok(sums)
}

/// The outcome of each model in the slices that the request is in, by model and then by slice.
fn views(
    question: &Question<'_>,
    models: usize,
    outcomes: &[ViewOutcome],
    slice: Option<&str>,
) -> Vec<Option<ViewOutcome>> {
    let of_model = |model: usize| {
        let view = move |name: &String| {
            outcomes
                .get(model)
                .copied()
                .filter(|_| feedback::is_in(name, slice))
        };
        question.slices.iter().map(view)
    };
    (0..models).flat_map(of_model).collect()
}

/// What a request adds to a window. The windows of release 0.1.0 that have no place for an unlabelled one do not take its outcome.
fn outcome(
    question: &Question<'_>,
    labelled: Option<&Source>,
    views: &[Option<ViewOutcome>],
) -> RecordOutcome {
    if labelled.is_none() && question.extra.collected.contains(&Statistic::Unlabelled) {
        let slices = question.slices.len().max(1);
        return RecordOutcome::detailed(Details::unlabelled(views.len() / slices, slices));
    }
    let counted = labelled.and_then(|source| question.outcome(source, views, &[]));
    counted.unwrap_or_else(|| {
        RecordOutcome::detailed(Details {
            views: views
                .chunks(question.slices.len().max(1))
                .map(<[_]>::to_vec)
                .collect(),
            ..Details::default()
        })
    })
}

/// Cuts texts to a number of bytes, between characters, and says whether any was longer.
fn truncate(inputs: &mut [Tensor], most: usize) -> bool {
    let mut is_cut = false;
    for input in inputs {
        let Elements::Texts(texts) = &mut input.elements else {
            continue;
        };
        for text in texts.iter_mut().filter(|text| text.len() > most) {
            let starts = |at: &usize| text.get(*at).is_none_or(|byte| byte & 0xC0 != 0x80);
            text.truncate((0..=most).rfind(starts).unwrap_or(0));
            is_cut = true;
        }
    }
    is_cut
}

/// The input of another model that stands for one of these: that of the same name, or the only one.
fn counterpart<'t, T>(of: &Input, all: usize, others: &'t [T], name: impl Fn(&T) -> &str) -> Option<&'t T> {
    match others {
        [only] if all == 1 => Some(only),
        _ => others.iter().find(|other| name(other) == of.name),
    }
}

/// A stored row as another model takes it: under that model's names, and in its shapes. Values are never converted.
fn adapted(stored: &[Tensor], inputs: &[Input]) -> Option<Vec<Tensor>> {
    let adapt = |input: &Input| {
        let mut tensor = counterpart(input, inputs.len(), stored, |tensor| &tensor.name)?.clone();
        if !fits(&input.shape, &tensor.shape) {
            let shape: Vec<i64> = input.shape.iter().map(|size| (*size).max(1)).collect();
            (element_count(&shape).ok() == element_count(&tensor.shape).ok()).then_some(())?;
            tensor.shape = shape;
        }
        tensor.name.clone_from(&input.name);
        Some(tensor)
    };
    inputs.iter().map(adapt).collect()
}

/// Why requests to one model cannot be replayed on another, if they cannot.
pub(super) fn mismatch(served: &Signature, other: &Signature) -> Option<String> {
    let differs = |input: &Input| {
        let Some(stored) = counterpart(input, other.inputs.len(), &served.inputs, |input| &input.name) else {
            return Some(format!(
                "takes an input '{}' that the requests do not have",
                input.name
            ));
        };
        let sizes = |input: &Input| Vec::from_iter(input.shape.iter().copied().filter(|size| *size > 1));
        let is_free = |input: &Input| input.shape.iter().skip(1).any(|size| *size < 0);
        let is_flat = sizes(input).len() <= 1 || sizes(stored).len() <= 1;
        let is_reshaped =
            is_flat && sizes(input).iter().product::<i64>() == sizes(stored).iter().product::<i64>();
        let is_shaped = sizes(input) == sizes(stored)
            || is_reshaped
            || is_free(input) && input.shape.len() == stored.shape.len();
        let are_named = !input.columns.is_empty() && !stored.columns.is_empty();
        if input.datatype != stored.datatype || !is_shaped {
            let (ours, theirs) = ((&input.datatype, &input.shape), (&stored.datatype, &stored.shape));
            Some(format!(
                "takes {} {:?}, but the requests are {} {:?}",
                ours.0, ours.1, theirs.0, theirs.1
            ))
        } else if are_named
            && input.datatype != "BYTES"
            && (&input.columns, &input.categories) != (&stored.columns, &stored.categories)
        {
            Some("takes other columns or categories".to_owned())
        } else {
            let pictures = input.picture.as_ref().zip(stored.picture.as_ref());
            pictures
                .filter(|(ours, theirs)| ours != theirs)
                .map(|_| "preprocesses images differently".to_owned())
        }
    };
    let why = other.inputs.iter().find_map(differs)?;
    Some(format!(
        "requests to {} cannot be replayed on {}, which {why}",
        served.title, other.title
    ))
}

/// Checks that the traffic of these models can be replayed on the releases of a series, as far as this node knows both.
pub(crate) fn replayable(node: &NodeHandle, task: &Task, traffic: &[String]) -> Result<(), CommandError> {
    super::check_outputs(node, task)?;
    let known = |id: &RecordId| node.runners.signature(*id).ok();
    let releases = task
        .statistics
        .releases
        .iter()
        .filter(|_| !task.reports_ratings());
    let releases: Vec<_> = releases.filter_map(known).collect();
    let models = served::traffic::models(&node.store).map_err(storage)?;
    for name in traffic {
        let manifests = models
            .iter()
            .filter(|model| model.name == *name)
            .filter_map(|model| model.manifest.as_ref());
        let versions = manifests.filter_map(|text| Manifest::parse(text).ok());
        let why = |manifest: Manifest| {
            releases
                .iter()
                .find_map(|other| mismatch(&Signature::of(&manifest), other))
        };
        // Earlier versions may have had other inputs.
        if let Some(Some(why)) = versions.map(why).min() {
            return Err(invalid(why));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
