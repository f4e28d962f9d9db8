//! The trial of an isolated task: its models are loaded and timed on generated records of the largest size, which fixes how long
//! a report takes. No record is read.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use fieldmark_api::challenges::{Allowance, Mode, RunTime};
use fieldmark_node_core::io::{CommandError, Dataset};
use fieldmark_node_core::privacy::datasets::Pinned;
use fieldmark_node_core::series::contributor::{self, available_ms};
use fieldmark_node_core::series::feedback;
use fieldmark_node_data::{Corpus, DataKind, Picture, View};
use fieldmark_pipeline::Fit;
use fieldmark_prediction::{Decoder, Preparation, Record, Signature};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::task::Task;
use fieldmark_serving::Model;
use fieldmark_tensors::Tensor;

use super::as_requests::scored_as;
use super::declared::Declared;
use super::judge::Question;
use super::pace::{self, CpuClock, Images};
use super::private::stateless;
use super::structured::{Limits, Trial};
use super::sums::Sums;
use super::{conditions, fit, invalid, joined, served, storage, task_of};
use crate::home::now_ms;
use crate::inference::largest::Largest;
use crate::services::handle::NodeHandle;
use crate::support::lock;
use crate::training::features;

/// How long the models of a trial wait for their batch.
const KEPT: Duration = Duration::from_secs(60);
/// The time planned for scoring one free-text response, which grows only with its target: a class label has at most 128 bytes, an
/// expected response or the ground truth of a served prediction is scored up to 64 KiB.
const SCORING_SHORT: Duration = Duration::from_millis(5);
const SCORING_LONG: Duration = Duration::from_secs(1);

/// Longer than timing the models takes.
const TIMING_MS: u64 = 3_600_000;

/// The models of a task, ready for its records.
#[derive(Debug)]
pub(super) struct Prepared {
    pub(super) models: Vec<Timed>,
    /// How encoded images are decoded.
    pub(super) images: Option<Images>,
    /// The sums of a feedback window in trusted mode, which is scored before it is charged.
    pub(super) scored: Option<Box<Sums>>,
    /// Milliseconds that a report takes at most.
    pub(super) work_ms: u64,
}

/// A model with its limits for one record.
#[derive(Debug)]
pub(super) struct Timed {
    pub(super) model: Model,
    /// What it takes and returns.
    pub(super) signature: Arc<Signature>,
    /// The most pixels that preprocessing may make of an image.
    pub(super) pixels_max: usize,
    pub(super) allowance: Duration,
    /// Present for a structured kind.
    pub(super) limits: Option<Limits>,
    /// Why each record needs a process of its own; `None` for a stateless model.
    pub(super) fork_reason: Option<String>,
}

/// What trials have prepared, by batch.
#[derive(Debug, Clone, Default)]
pub(crate) struct Tried(Arc<Mutex<BTreeMap<BatchId, Prepared>>>);

impl Tried {
    pub(super) fn keep(&self, batch: BatchId, prepared: Prepared) {
        lock(&self.0).insert(batch, prepared);
        let tried = self.clone();
        tokio::spawn(async move {
            tokio::time::sleep(KEPT).await;
            tried.take(&batch);
        });
    }

    pub(super) fn take(&self, batch: &BatchId) -> Option<Prepared> {
        lock(&self.0).remove(batch)
    }
}

/// The `Trial` port. Returns the milliseconds that a report takes at most.
pub(super) async fn trial(node: &NodeHandle, batch: BatchId, dataset: &Pinned) -> Result<u64, CommandError> {
    let (task, data) = (task_of(node, batch)?, joined(node, dataset)?);
    let prepared = Box::pin(prepare_batch(node, (batch, &task), Some(&data))).await?;
    let size = contributor::Sample::of(&node.store, batch.task, &task)
        .map_err(storage)?
        .size;
    let work_ms = prepared.work_ms.saturating_add(drawing_ms(&task, &data, size));
    node.state::<Tried>().keep(batch, prepared);
    Ok(work_ms)
}

/// The time planned for drawing `size` records. A feedback series always plans it, so that no record count decides the send time.
pub(super) fn drawing_ms(task: &Task, data: &Dataset, size: u32) -> u64 {
    let size = task.recurrence.map_or(size, |_| 0);
    pace::drawing(data, size).saturating_add(pace::matching(data, &task.statistics))
}

/// Prepares the models of a batch. A feedback window in trusted mode needs no padding, so it is scored here instead.
pub(super) async fn prepare_batch(
    node: &NodeHandle,
    (batch, task): (BatchId, &Task),
    data: Option<&Dataset>,
) -> Result<Prepared, CommandError> {
    let contribution = contributor::kept(&node.store, batch).map_err(storage)?;
    let is_trusted = contribution.is_some_and(|contribution| contribution.mode == Mode::Trusted);
    match served::members(&node.store, batch)?.filter(|_| is_trusted) {
        Some(members) => Ok(Prepared {
            models: Vec::new(),
            images: None,
            scored: Some(Box::new(served::trusted(node, task, &members).await?)),
            work_ms: 0,
        }),
        None => prepare(node, &scored_as(task, data), data.map(Declared::of).as_ref()).await,
    }
}

/// How long a task would take on this machine. Without a dataset, the time for decoding images is left out.
pub(crate) async fn run_time(
    node: &NodeHandle,
    task: &Task,
    data: Option<&Dataset>,
) -> Result<RunTime, CommandError> {
    let mut task = task.clone();
    if task.recurrence.is_some() {
        // Every window leaves the same time, once its labels have had theirs. Those of a dataset need none.
        let starts_at_ms = data.map_or_else(|| feedback::reports_at_ms(&task), |_| task.opens_at_ms);
        let span_ms = task.closes_at_ms.saturating_sub(starts_at_ms);
        task.opens_at_ms = now_ms() + TIMING_MS;
        task.closes_at_ms = task.opens_at_ms + span_ms;
    }
    let task = &task;
    let mut prepared = prepare(node, &scored_as(task, data), data.map(Declared::of).as_ref()).await?;
    let drawing = data.map_or(0, |data| drawing_ms(task, data, task.statistics.records_max));
    prepared.work_ms = prepared.work_ms.saturating_add(drawing);
    let available = available_ms(task, now_ms());
    let allowance = |(id, timed): (&RecordId, &Timed)| {
        Ok(Allowance {
            model: node.runners.signature(*id)?.title.clone(),
            seconds: timed.allowance.as_secs_f64(),
            stateless: timed.fork_reason.is_none(),
            fork_reason: timed.fork_reason.clone(),
        })
    };
    let models = task
        .statistics
        .releases
        .iter()
        .zip(&prepared.models)
        .map(allowance);
    Ok(RunTime {
        seconds: Duration::from_millis(prepared.work_ms).as_secs_f64(),
        available_seconds: Duration::from_millis(available).as_secs_f64(),
        pixels_max: prepared
            .images
            .as_ref()
            .map(|images| images.limits.pixels_max)
            .filter(|pixels| *pixels > 0),
        fits: prepared.work_ms <= available,
        models: models.collect::<Result<_, CommandError>>()?,
    })
}

/// Checks the releases against what the dataset declares, loads them and times them.
pub(super) async fn prepare(
    node: &NodeHandle,
    task: &Task,
    data: Option<&Declared>,
) -> Result<Prepared, CommandError> {
    let statistics = &task.statistics;
    let question = Question::new(&statistics.slices, &statistics.extra, task.version);
    // A feedback window has served predictions in place of a file.
    let data = data.filter(|_| task.recurrence.is_none());
    let given = data.and_then(|data| data.schema.as_ref());
    if let Some(data) = data {
        data.passages.check(&data.name, &statistics.extra)?;
    }
    let releases = statistics.releases.iter().filter(|_| question.needs_models());
    let mut fits = Vec::new();
    for id in releases {
        let fitted = data
            .zip(given)
            .map(|(data, given)| fit(node, *id, (&data.name, given), &question));
        fits.push((*id, fitted.transpose()?));
    }
    let has_images = data.and_then(|data| data.images.clone());
    let room = pace::room(
        task,
        statistics.releases.len() + usize::from(has_images.is_some()),
    );
    let images = match has_images {
        Some(options) => Some(Images::timed(options, Some(task), room).await?),
        None => None,
    };
    let first = fits
        .first()
        .and_then(|(_, fit)| Some(&fit.as_ref()?.inputs.preparation));
    let conditions_ms =
        conditions::planned_ms(statistics, given.map(|given| given.kind), images.as_ref(), first);
    if question.kind().is_some() {
        let trial = Trial {
            question,
            schema: given,
            images: None,
            corpus: None,
            views: u32::try_from(view_count(task)).unwrap_or(u32::MAX),
            room,
        };
        let mut prepared = Box::pin(prepare_structured(node, (task, data), trial, images)).await?;
        prepared.work_ms = prepared.work_ms.saturating_add(conditions_ms);
        return Ok(prepared);
    }
    let mut models = Vec::new();
    for (id, fit) in fits {
        // Without its type erased, the future nests deeper than the compiler's recursion limit.
        let timed: futures::future::BoxFuture<'_, _> =
            Box::pin(time_model(node, (task, data), (id, fit), images.as_ref(), room));
        models.push(timed.await?);
    }
    let allowances: Vec<Duration> = models.iter().map(|timed| timed.allowance).collect();
    let kind = given.map_or(DataKind::Table, |given| given.kind);
    let are_stateless = !models.is_empty() && models.iter().all(|timed| timed.fork_reason.is_none());
    let work_ms = match data.and_then(|data| data.row_time) {
        Some(row) if are_stateless => pace::snapshot_report(row, statistics, &allowances),
        _ => pace::report(Some((kind, images.as_ref())), statistics, &allowances),
    };
    Ok(Prepared {
        models,
        images,
        scored: None,
        work_ms: work_ms.saturating_add(conditions_ms),
    })
}

/// The views of a record. A served request has one input, whatever its slices.
fn view_count(task: &Task) -> usize {
    task.recurrence.map_or(task.statistics.slices.len(), |_| 1)
}

/// Loads and times a release: as a stateless model if it is one, and otherwise with a fork for each record.
async fn time_model(
    node: &NodeHandle,
    (task, data): (&Task, Option<&Declared>),
    (id, fit): (RecordId, Option<Fit>),
    images: Option<&Images>,
    room: Duration,
) -> Result<Timed, CommandError> {
    let signature = node.runners.signature(id)?;
    let unfit = |error: String| invalid(format!("{}: {error}", signature.title));
    let question = Question::new(&task.statistics.slices, &task.statistics.extra, task.version);
    let decoder = question
        .decoder(&signature)
        .map_err(|error| unfit(error.to_string()))?;
    let trial = stateless::Trial {
        task,
        signature: &signature,
        decoder: &decoder,
        data,
        fit: fit.as_ref(),
    };
    let fork_reason = match Box::pin(trial.run(node, id)).await {
        Ok(timed) => return Ok(timed),
        Err(reason) => Some(reason),
    };
    let preparation = fit.as_ref().map(|fit| fit.inputs.preparation.clone());
    let (largest, preprocessing, pixels_max) = largest(task, view_count(task), images.zip(preparation));
    let (model, record, outputs) = node.runners.private(id, &largest, room).await?;
    let decoded = decoder.decode(&outputs, 1);
    decoded.map_err(|error| unfit(format!("the model fails on its own sample input: {error}")))?;
    let view = preprocessing + scoring(task, data, signature.writes());
    Ok(Timed {
        model,
        signature: Arc::clone(&signature),
        pixels_max,
        allowance: record + view * u32::try_from(largest.views).unwrap_or(u32::MAX),
        limits: None,
        fork_reason,
    })
}

/// The rest of [`prepare`] for a structured kind, whose data may have recordings or a public corpus.
async fn prepare_structured(
    node: &NodeHandle,
    (task, data): (&Task, Option<&Declared>),
    trial: Trial<'_>,
    mut images: Option<Images>,
) -> Result<Prepared, CommandError> {
    let (statistics, started) = (&task.statistics, CpuClock::start());
    let corpus = data.and_then(|data| data.corpus.as_ref());
    let corpus =
        corpus.map(|(path, options)| tokio::task::block_in_place(|| Corpus::open(path.as_ref(), options)));
    let corpus = corpus.transpose().map_err(invalid)?;
    // The corpus is read again when the dataset is opened, and when its records are read.
    let opening_ms = u64::try_from(pace::with_margin(2 * started.elapsed()).as_millis()).unwrap_or(u64::MAX);
    let kind = trial.schema.map_or(DataKind::Table, |schema| schema.kind);
    if let (DataKind::Audio, Some(structure)) = (kind, statistics.extra.structure()) {
        images = Some(Images::of_audio(structure.seconds_max, trial.room).await?);
    }
    let (trial, mut models) = (
        Trial {
            images: images.as_ref(),
            corpus: corpus.as_ref(),
            ..trial
        },
        Vec::new(),
    );
    for id in &statistics.releases {
        // Without its type erased, the future nests deeper than the compiler's recursion limit.
        let timed: futures::future::BoxFuture<'_, _> = Box::pin(trial.run(node, *id));
        models.push(timed.await?);
    }
    let allowances = Vec::from_iter(models.iter().map(|timed| timed.allowance));
    let work_ms =
        pace::report(Some((kind, images.as_ref())), statistics, &allowances).saturating_add(opening_ms);
    Ok(Prepared {
        models,
        images,
        scored: None,
        work_ms,
    })
}

/// The same for the features of a head campaign: the task's first release outputs its backbone's vector.
pub(super) async fn prepare_backbone(
    node: &NodeHandle,
    task: &Task,
    data: &Declared,
) -> Result<Prepared, CommandError> {
    let (statistics, schema) = (&task.statistics, data.schema.as_ref());
    let id = statistics.releases.first().copied();
    let id = id.ok_or_else(|| invalid("the task has no release"))?;
    let backbone = Box::pin(node.runners.vector_model(id)).await?;
    let signature = Arc::new(Signature::new(&backbone.release, Some(&backbone.manifest)));
    let fit = schema.map(|schema| features::fit(&signature, (&data.name, schema)));
    let preparation = fit.transpose()?.map(|fit| fit.inputs.preparation.clone());
    let room = pace::room_min(task, 1 + usize::from(data.images.is_some()));
    let images = match data.images.clone() {
        Some(options) => Some(Images::timed(options, Some(task), room).await?),
        None => None,
    };
    let views = statistics.slices.len();
    let (largest, preprocessing, pixels_max) = largest(task, views, images.as_ref().zip(preparation));
    let loading = node.runners.private_vectors(id, backbone, &largest, room);
    let (model, record, outputs) = Box::pin(loading).await?;
    if let Err(error) = Decoder::of(&signature).decode(&outputs, 1) {
        let title = &signature.title;
        return Err(invalid(format!(
            "{title}: the model fails on its own sample input: {error}"
        )));
    }
    let allowance = record + preprocessing * u32::try_from(views).unwrap_or(u32::MAX);
    let kind = schema.map_or(DataKind::Table, |schema| schema.kind);
    Ok(Prepared {
        work_ms: pace::report(Some((kind, images.as_ref())), statistics, &[allowance]),
        models: vec![Timed {
            model,
            signature,
            pixels_max,
            allowance,
            limits: None,
            fork_reason: Some("it is the backbone of a head".to_owned()),
        }],
        images,
        scored: None,
    })
}

/// The largest record of a task for one model, the time allowed for preprocessing one of its views, and the most pixels that this
/// may produce.
fn largest(task: &Task, views: usize, images: Option<(&Images, Preparation)>) -> (Largest, Duration, usize) {
    let image = images.map(|(images, preparation)| preprocess(images, &preparation));
    let (preprocessing, pixels_max, image) = image.unwrap_or((Duration::ZERO, usize::MAX, None));
    let largest = Largest {
        views,
        text_bytes: task.statistics.extra.text_bytes_max,
        image,
    };
    (largest, preprocessing, pixels_max)
}

/// The time planned for scoring one prediction.
fn scoring(task: &Task, data: Option<&Declared>, is_free_text: bool) -> Duration {
    let has_long_targets = task.recurrence.is_some() || data.is_some_and(|data| data.has_text_targets);
    match (is_free_text, has_long_targets) {
        (false, _) => Duration::ZERO,
        (true, false) => SCORING_SHORT,
        (true, true) => SCORING_LONG,
    }
}

/// Times a model's preprocessing on the largest images. Returns the time allowed for one view, the most pixels that it may make of
/// one, and the model's input for an ordinary image of that size.
pub(super) fn preprocess(
    images: &Images,
    preparation: &Preparation,
) -> (Duration, usize, Option<Vec<Tensor>>) {
    let ordinary = images
        .largest
        .first()
        .map_or(0, |picture| preparation.pixels(picture));
    let pixels_max = 2 * ordinary.max(usize::try_from(images.limits.pixels_max).unwrap_or(0));
    let timed = |picture: &Picture| {
        let (view, words) = (View::Picture(picture.clone()), BTreeMap::new());
        let started = CpuClock::start();
        let inputs = preparation.tensors(&[Record {
            view: &view,
            words: &words,
        }]);
        (started.elapsed(), inputs.ok())
    };
    let allowed = images
        .largest
        .iter()
        .filter(|picture| preparation.pixels(picture) <= pixels_max);
    let (times, inputs): (Vec<Duration>, Vec<_>) = tokio::task::block_in_place(|| allowed.map(timed).unzip());
    let slowest = times.into_iter().max().unwrap_or_default();
    (
        pace::with_margin(slowest),
        pixels_max,
        inputs.into_iter().flatten().next(),
    )
}
