//! The trial of an isolated task: its models are loaded and timed on generated records, which fixes how long a report
//! takes at most. No record is read.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use fieldmark_api::challenges::{Allowance, Mode, RunTime};
use fieldmark_node_core::io::{CommandError, Dataset, WorkPlan};
use fieldmark_node_core::privacy::datasets::Pinned;
use fieldmark_node_core::series::contributor::{self, available_ms};
use fieldmark_node_data::{Corpus, DataKind};
use fieldmark_pipeline::Fit;
use fieldmark_prediction::{Decoder, Signature};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::task::{Task, TaskKind};

use super::as_requests::{on_dataset, scored_as};
use super::declared::Declared;
use super::judge::Question;
use super::media::Images;
use super::pace::{self, CpuClock};
use super::plan::{Isolation, Prepared, Timed, view_count};
use super::private::stateless;
use super::structured::Trial;
use super::{conditions, fit, invalid, joined, served, storage, task_of};
use crate::datasets::held_out::Split;
use crate::home::now_ms;
use crate::inference::largest::Largest;
use crate::services::handle::NodeHandle;
use crate::support::lock;
use crate::training::features;
use crate::training::features::structured::Structured;

/// How long the models of a trial wait for their batch.
const KEPT: Duration = Duration::from_secs(60);
/// The time planned for scoring one free-text response, which grows only with its target: a class label has at most 128 bytes, an
/// expected response or the ground truth of a served prediction is scored up to 64 KiB.
const SCORING_SHORT: Duration = Duration::from_millis(5);
const SCORING_LONG: Duration = Duration::from_secs(1);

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

/// The `Trial` port.
pub(super) async fn trial(
    node: &NodeHandle,
    batch: BatchId,
    dataset: &Pinned,
) -> Result<WorkPlan, CommandError> {
    let (task, data) = (task_of(node, batch)?, joined(node, dataset)?);
    let prepared = Box::pin(prepare_batch(node, (batch, &task), Some(&data))).await?;
    let plan = prepared.plan;
    node.state::<Tried>().keep(batch, prepared);
    Ok(plan)
}

/// The time planned for drawing `size` records. A feedback series always plans it, so that no record count decides the send time.
pub(super) fn drawing_ms(task: &Task, data: &Dataset, size: u32) -> u64 {
    // Admitting persons or thinning can leave out any number of rows.
    let fills_sample = data.persons.is_none() && !task.splits_dataset();
    let drawn = if fills_sample && task.statistics.extra.plans_by_size {
        size
    } else {
        0
    };
    let size = match task.kind() {
        TaskKind::Feedback(_) => 0,
        TaskKind::Challenge | TaskKind::Campaign(_) => size,
    };
    let data = data.declaration();
    pace::drawing_beyond(&data, size, drawn).saturating_add(pace::matching(&data, &task.statistics))
}

/// Prepares the models of a batch. A feedback window in trusted mode needs no padding, so it is scored here instead.
pub(super) async fn prepare_batch(
    node: &NodeHandle,
    (batch, task): (BatchId, &Task),
    data: Option<&Dataset>,
) -> Result<Prepared, CommandError> {
    let contribution = contributor::kept(&node.store, batch).map_err(storage)?;
    if let Some(own) = contribution.filter(|contribution| contribution.mode == Mode::Trusted)
        && let Some(members) = served::members(&node.store, batch)?
    {
        return Ok(Prepared::of_sums(
            served::trusted(node, task, (&members, own.label_map)).await?,
        ));
    }
    let sample = contributor::Sample::of(&node.store, batch.task, task).map_err(storage)?;
    prepare_report(node, task, data, sample.size).await
}

/// The plan of a report on `size` records, which is also its estimate.
async fn prepare_report(
    node: &NodeHandle,
    task: &Task,
    data: Option<&Dataset>,
    size: u32,
) -> Result<Prepared, CommandError> {
    let (scored, declared) = (scored_as(task, data), data.map(Declared::of));
    let mut prepared = prepare_scored(node, (task, &scored), declared.as_ref()).await?;
    prepared.add_fixed(data.map_or(0, |data| drawing_ms(task, data, size)));
    if let Some(data) = data.filter(|_| !scored.scores_requests()) {
        prepared.splits = Split::of_task(&node.store, task, &data.source)?;
        prepared
            .add_fixed(pace::held_out(&data.declaration(), &task.statistics) * prepared.splits.len() as u64);
    }
    Ok(prepared)
}

/// The same without the time for choosing the records.
async fn prepare_scored(
    node: &NodeHandle,
    (task, scored): (&Task, &Task),
    declared: Option<&Declared>,
) -> Result<Prepared, CommandError> {
    // Without its type erased, the future nests deeper than the compiler's recursion limit.
    let prepared: futures::future::BoxFuture<'_, _> = Box::pin(prepare(node, scored, declared));
    let mut prepared = prepared.await?;
    prepared.add_fixed(pace::members(scored) + pace::shares(task));
    Ok(prepared)
}

/// The records of an estimate.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Records<'a> {
    /// A registered dataset, or else recorded traffic.
    Known(Option<&'a Dataset>),
    /// For a classifier of texts or images, a file of texts or a directory of image files.
    Typical,
}

/// The plan of a report on [`Records::Typical`], and the task as it is scored then.
async fn prepare_typical<'t>(
    node: &NodeHandle,
    task: &'t Task,
) -> Result<(Prepared, Cow<'t, Task>), CommandError> {
    let first = task
        .statistics
        .releases
        .first()
        .and_then(|id| node.runners.signature(*id).ok());
    let is_plain = task.statistics.extra.structure().is_none() && task.statistics.extra.prompt.is_none();
    let Some(declared) = first
        .filter(|_| is_plain)
        .and_then(|signature| Declared::typical(&signature))
    else {
        return Ok((
            prepare_report(node, task, None, task.statistics.records_max).await?,
            Cow::Borrowed(task),
        ));
    };
    let scored = on_dataset(task);
    Ok((
        prepare_scored(node, (task, &scored), Some(&declared)).await?,
        scored,
    ))
}

/// How long a task would take on this machine.
pub(crate) async fn run_time(
    node: &NodeHandle,
    task: &Task,
    records: Records<'_>,
) -> Result<RunTime, CommandError> {
    let (prepared, scored) = match records {
        Records::Known(data) => (
            prepare_report(node, task, data, task.statistics.records_max).await?,
            scored_as(task, data),
        ),
        Records::Typical => prepare_typical(node, task).await?,
    };
    // Every window of a series leaves the same time.
    let starts_at_ms = match task.kind() {
        TaskKind::Feedback(_) => pace::starts_at_ms(&scored),
        TaskKind::Challenge | TaskKind::Campaign(_) => now_ms(),
    };
    let available = available_ms(task, starts_at_ms);
    let allowance = |timed: &Timed| {
        let (device, device_note) = match &timed.isolation {
            Isolation::NeuralGraph {
                device, device_note, ..
            } => (Some(device.clone()), device_note.clone()),
            _ => (None, None),
        };
        Allowance {
            model: timed.signature.title.clone(),
            seconds: timed.allowance.highest().as_secs_f64(),
            stateless: timed.fork_reason().is_none(),
            fork_reason: timed.fork_reason().map(str::to_owned),
            device,
            device_note,
        }
    };
    Ok(RunTime {
        seconds: Duration::from_millis(prepared.plan.worst_ms).as_secs_f64(),
        available_seconds: Duration::from_millis(available).as_secs_f64(),
        pixels_max: prepared
            .images
            .as_ref()
            .map(|images| images.limits.pixels_max)
            .filter(|pixels| *pixels > 0),
        fits: prepared.plan.worst_ms <= available,
        noisy_send_time: task.statistics.extra.plans_by_size,
        models: prepared.models.iter().map(allowance).collect(),
    })
}

/// Checks the releases against what the dataset declares, loads them and times them.
pub(super) async fn prepare(
    node: &NodeHandle,
    task: &Task,
    data: Option<&Declared>,
) -> Result<Prepared, CommandError> {
    let statistics = &task.statistics;
    let question = Question::new(&statistics.slices, &statistics.extra);
    // A feedback window has served predictions in place of a file.
    let data = data.filter(|_| !task.scores_requests());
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
    let steps = statistics.releases.len() + usize::from(has_images.is_some());
    let room = pace::room(task, steps);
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
            trained: None,
            views: view_count(task),
            room,
        };
        let mut prepared = Box::pin(prepare_structured(node, (task, data), trial, images)).await?;
        prepared.add_fixed(conditions_ms);
        return Ok(prepared);
    }
    let mut models = Vec::new();
    for (id, fit) in fits {
        // Without its type erased, the future nests deeper than the compiler's recursion limit.
        let timed: futures::future::BoxFuture<'_, _> =
            Box::pin(time_model(node, (task, data), (id, fit), images.as_ref(), room));
        models.push(timed.await?);
    }
    let kind = given.map_or(DataKind::Table, |given| given.kind);
    let is_table_graph = |timed: &Timed| {
        matches!(
            timed.isolation,
            Isolation::TableGraph | Isolation::BatchedGraph { .. }
        )
    };
    let reading_ms = match data.and_then(|data| data.row_time) {
        Some(row) if !models.is_empty() && models.iter().all(is_table_graph) => {
            pace::snapshot_reading(row, statistics)
        }
        _ => pace::reading(kind, images.is_some(), statistics),
    };
    let mut prepared = Prepared::new(task, models, images);
    prepared.add_fixed(reading_ms.saturating_add(conditions_ms));
    Ok(prepared)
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
    let question = Question::new(&task.statistics.slices, &task.statistics.extra);
    let decoder = question
        .decoder(&signature)
        .map_err(|error| unfit(error.to_string()))?;
    let (largest, pixels_max) = largest(task, images.zip(fit.as_ref()));
    let trial = stateless::Trial {
        largest: &largest,
        room,
        task,
        signature: &signature,
        decoder: &decoder,
        data,
        fit: fit.as_ref(),
    };
    let reason = match Box::pin(trial.run(node, id)).await {
        Ok(timed) => return Ok(Timed { pixels_max, ..timed }),
        Err(reason) => reason,
    };
    let (model, record, outputs) = node.runners.private(id, &largest, room).await?;
    let decoded = decoder.decode(&outputs, 1);
    decoded.map_err(|error| unfit(format!("the model fails on its own sample input: {error}")))?;
    let scoring = scoring(task, data, signature.writes()) * view_count(task);
    Ok(Timed {
        model,
        signature: Arc::clone(&signature),
        pixels_max,
        allowance: record.map(|record| *record + scoring),
        limits: None,
        isolation: Isolation::Forks { reason },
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
        images = Some(Images::of_audio(structure.seconds_max, task, trial.room).await?);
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
    let reading_ms = pace::reading(kind, images.is_some(), statistics);
    let mut prepared = Prepared::new(task, models, images);
    prepared.add_fixed(reading_ms.saturating_add(opening_ms));
    Ok(prepared)
}

/// The same for the features of a structured kind.
pub(super) async fn prepare_trained(
    node: &NodeHandle,
    task: &Task,
    data: &Declared,
    trained: &Structured,
) -> Result<Prepared, CommandError> {
    let trial = Trial {
        question: Question::new(&task.statistics.slices, &task.statistics.extra),
        schema: data.schema.as_ref(),
        images: None,
        corpus: None,
        trained: Some(trained),
        views: 1,
        room: pace::room(task, 1),
    };
    Box::pin(prepare_structured(node, (task, Some(data)), trial, None)).await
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
    let fit = fit.transpose()?;
    let room = pace::room(task, 1 + usize::from(data.images.is_some()));
    let images = match data.images.clone() {
        Some(options) => Some(Images::timed(options, Some(task), room).await?),
        None => None,
    };
    let (largest, pixels_max) = largest(task, images.as_ref().zip(fit.as_ref()));
    let decoder = Decoder::of(&signature);
    let trial = stateless::Trial {
        task,
        signature: &signature,
        decoder: &decoder,
        data: Some(data),
        fit: fit.as_ref(),
        largest: &largest,
        room,
    };
    let timed = match Box::pin(trial.neural(node, id, Some(backbone.clone()))).await {
        Ok(timed) => Timed { pixels_max, ..timed },
        Err(reason) => {
            let loading = node.runners.private_vectors(id, backbone, &largest, room);
            let (model, allowance, outputs) = Box::pin(loading).await?;
            let title = &signature.title;
            let unfit = |error| {
                invalid(format!(
                    "{title}: the model fails on its own sample input: {error}"
                ))
            };
            decoder.decode(&outputs, 1).map_err(unfit)?;
            Timed {
                model,
                signature: Arc::clone(&signature),
                pixels_max,
                allowance,
                limits: None,
                isolation: Isolation::Forks { reason },
            }
        }
    };
    let kind = schema.map_or(DataKind::Table, |schema| schema.kind);
    let reading_ms = pace::reading(kind, images.is_some(), statistics);
    let mut prepared = Prepared::new(task, vec![timed], images);
    prepared.add_fixed(reading_ms);
    Ok(prepared)
}

/// The largest record of a task for one model, and the most pixels that its preprocessing may produce. The time for that is added
/// to the images.
fn largest(task: &Task, images: Option<(&Images, &Fit)>) -> (Largest, usize) {
    let views = view_count(task);
    let image = images.map(|(images, fit)| images.add_model(&fit.inputs.preparation, views));
    let pixels_max = image.as_ref().map_or(usize::MAX, |image| image.pixels_max);
    let largest = Largest {
        views: views as usize,
        text_bytes: task.statistics.extra.text_bytes_max,
        image: image.and_then(|image| image.inputs),
        by_size: task.statistics.extra.plans_by_size,
    };
    (largest, pixels_max)
}

/// The time planned for scoring one prediction.
fn scoring(task: &Task, data: Option<&Declared>, is_free_text: bool) -> Duration {
    let has_long_targets = task.scores_requests() || data.is_some_and(|data| data.has_text_targets);
    match (is_free_text, has_long_targets) {
        (false, _) => Duration::ZERO,
        (true, false) => SCORING_SHORT,
        (true, true) => SCORING_LONG,
    }
}
