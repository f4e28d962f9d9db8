//! Private tasks: what a record contributes to a report depends on that record and the releases alone.
//!
//! Each record is answered by a process of its own, a fork of one that has loaded the release and seen its public sample alone.
//! Whatever a record does to that (a crash, a time-out, an answer that is none) is a wrong answer about that record. One works at
//! a time, and nothing else of this node's on the same task: they would slow each other.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use fieldmark_fl::schema::{Measurement, Schema, SchemaParams, ViewOutcome};
use fieldmark_ledger::tasks;
use fieldmark_node_core::datasets::Pinned;
use fieldmark_node_core::io::{CommandError, Dataset};
use fieldmark_node_data::{DataKind, ReadOptions, Source};
use fieldmark_pipeline::Fit;
use fieldmark_prediction::{DatasetSchema, Decoder, PixelRange, Prediction, Request};
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::task::{Extra, Statistics};
use fieldmark_protocol::{RecordId, ServedId};
use fieldmark_serving::{Kind, Model};

use super::judge::Question;
use super::{fit, interrupted, joined, pace, read_in_turn, rounds, served, storage};
use crate::handle::NodeHandle;

/// How long models that passed their samples wait for the batch that they did it for.
const KEPT: Duration = Duration::from_secs(60);
/// The time planned for scoring one free-text response, which grows only with its target: a dataset's label has at most 128 bytes,
/// the ground truth of a served prediction 64 KiB.
const SCORING_SHORT: Duration = Duration::from_millis(5);
const SCORING_LONG: Duration = Duration::from_secs(1);

/// Models that passed their samples, by the batch that they did it for.
#[derive(Debug, Clone, Default)]
pub(crate) struct Tried(Arc<Mutex<BTreeMap<BatchId, Vec<Model>>>>);

impl Tried {
    fn keep(&self, batch: BatchId, models: Vec<Model>) {
        self.lock().insert(batch, models);
        let tried = self.clone();
        tokio::spawn(async move {
            tokio::time::sleep(KEPT).await;
            tried.take(&batch);
        });
    }

    fn take(&self, batch: &BatchId) -> Option<Vec<Model>> {
        self.lock().remove(batch)
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, BTreeMap<BatchId, Vec<Model>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The `Trial` port: every release passes its public sample as it will run on private records, and fits what the owner
/// declared of the dataset. Answers with the milliseconds that a report takes at most.
pub(crate) async fn trial(
    node: &NodeHandle,
    batch: BatchId,
    dataset: &Pinned,
    statistics: &Statistics,
) -> Result<u64, CommandError> {
    let question = question(node, batch, &statistics.slices, &statistics.extra)?;
    let data = joined(node, dataset)?;
    let is_window = served::members(&node.store, batch)?.is_some();
    let given = declared(&data).filter(|_| !is_window);
    if let (Some(given), true) = (&given, question.needs_models()) {
        for id in &statistics.releases {
            fit(node, *id, &data, (given, &question))?;
        }
    }
    let room = pace::room(node, batch, statistics.releases.len());
    let (models, mut paces) = tried(node, &statistics.releases, room, (&data.labels, &question)).await?;
    for (pace, id) in paces.iter_mut().zip(&statistics.releases) {
        if node.runners.signature(*id)?.writes() {
            *pace += if is_window { SCORING_LONG } else { SCORING_SHORT }
                * u32::try_from(question.slices.len()).unwrap_or(1);
        }
    }
    node.tried.keep(batch, models);
    let kind = given.map_or(DataKind::Table, |given| given.kind);
    Ok(pace::report(Some(kind), statistics, &paces))
}

/// The releases of a task, each in a process that only its sample was put to, and how long one record takes of them at most.
async fn tried(
    node: &NodeHandle,
    releases: &[RecordId],
    room: Duration,
    (labels, question): (&[String], &Question<'_>),
) -> Result<(Vec<Model>, Vec<Duration>), CommandError> {
    let (mut models, mut records) = (Vec::new(), Vec::new());
    for id in releases.iter().filter(|_| question.needs_models()) {
        let signature = node.runners.signature(*id)?;
        let invalid = |error| CommandError::new("invalid", format!("{}: {error}", signature.title));
        let decoder = question
            .decoder(&signature, labels)
            .map_err(|error| invalid(error.to_string()))?;
        let (model, record, outputs) = node.runners.private(*id, (question.slices.len(), room)).await?;
        decoder
            .decode(&outputs, 1)
            .map_err(|error| invalid(format!("the model fails on its own sample input: {error}")))?;
        models.push(model);
        records.push(record);
    }
    Ok((models, records))
}

fn question<'q>(
    node: &NodeHandle,
    batch: BatchId,
    slices: &'q [String],
    extra: &'q Extra,
) -> Result<Question<'q>, CommandError> {
    let view = tasks::task(&node.store, &batch.task).map_err(storage)?;
    let version = view
        .ok_or_else(|| storage("the task is not in the store"))?
        .task
        .version;
    Ok(Question {
        slices,
        extra,
        version,
    })
}

/// What the note on a dataset says that its records have; nothing in notes of old.
pub(super) fn declared(data: &Dataset) -> Option<DatasetSchema> {
    let reading = ReadOptions::of_note(&data.reading).ok()?;
    let range = reading.range.map(|range| PixelRange {
        low: range.low.into(),
        high: range.high.into(),
    });
    let kind = DataKind::named(&data.kind)?;
    // Of very wide tables the note does not name the columns.
    let complete = kind != DataKind::Table || data.columns.len() as u64 == data.features;
    let layout = reading.layout.as_ref();
    complete.then(|| DatasetSchema {
        kind,
        prose: layout.and_then(|layout| layout.prose().map(str::to_owned)),
        pair: layout.and_then(|layout| layout.pair().cloned()),
        columns: data.columns.clone(),
        words: data.attributes.clone().unwrap_or_default(),
        image: data.image,
        range,
    })
}

/// A release that is asked about private records.
#[derive(Debug)]
pub(super) struct Alone {
    pub(super) fit: Fit,
    pub(super) model: Model,
}

impl Alone {
    /// What counts of its answers, by record and slice.
    ///
    /// # Errors
    /// When the process has ended whose forks answer, which no record can cause. All records are to be asked about again then.
    pub(super) async fn judge(
        &self,
        sources: &Arc<Vec<Source>>,
        question: &Question<'_>,
    ) -> Result<Vec<Option<ViewOutcome>>, CommandError> {
        let mut views = Vec::with_capacity(sources.len() * question.slices.len());
        for (at, source) in sources.iter().enumerate() {
            let (asking, chunk) = (Arc::clone(&self.fit.inputs), Arc::clone(sources));
            let slices = question.slices.to_vec();
            let made = tokio::task::spawn_blocking(move || {
                let source = chunk.get(at)?;
                let present = slices.iter().map(String::as_str);
                let present = present.filter(|slice| source.views.contains_key(*slice));
                asking.alone(source, &present.collect::<Vec<_>>())
            });
            // Nothing that a record does to this ends more than its own answer.
            let made = made.await.ok().flatten();
            let mut said = Vec::new();
            for (request, bins) in made.unwrap_or_default() {
                let answers = ask(&self.model, &self.fit.decoder, request)
                    .await?
                    .unwrap_or_default();
                let answers = answers.into_iter().map(Some).chain(std::iter::repeat(None));
                said.extend(answers.zip(bins));
            }
            let mut said = said.into_iter();
            for slice in question.slices {
                let has_view = source.views.contains_key(slice.as_str());
                let (answer, outlying) = has_view.then(|| said.next()).flatten().unwrap_or_default();
                let view = judged(question, source, answer);
                let counts = has_view || !question.extra.missing_views;
                views.push(counts.then_some(ViewOutcome { outlying, ..view }));
            }
        }
        Ok(views)
    }
}

/// The `Evaluate` port: the values of the task's statistics, summed chunk by chunk, of all records or of those that never train.
///
/// # Errors
/// What no record can cause: the dataset's file has changed, a process does not start.
pub(crate) async fn measure(
    node: &NodeHandle,
    batch: BatchId,
    (releases, dataset): (&[RecordId], &Pinned),
    slices: &[String],
    (schema, extra): (&SchemaParams, &Extra),
    is_held_out: bool,
) -> Result<Vec<u64>, CommandError> {
    let invalid = |e: &dyn std::fmt::Display| CommandError::new("invalid", e.to_string());
    let schema = Schema::new(schema).map_err(|e| invalid(&e))?;
    let question = question(node, batch, slices, extra)?;
    if let Some(members) = served::members(&node.store, batch)? {
        let sums = window(node, batch, (releases, &members), (&question, &schema)).await?;
        let measurement = Measurement::new(&schema, sums).map_err(|e| invalid(&e))?;
        return Ok(measurement.values().to_vec());
    }
    let data = joined(node, dataset)?;
    let titles = releases
        .iter()
        .map(|id| Ok(node.runners.signature(*id)?.title.clone()));
    let titles: Vec<String> = titles.collect::<Result<_, CommandError>>()?;
    let mut reading = read_in_turn(node, &data).await?;
    let models = alone(node, batch, releases, &data, (&reading.given, &question)).await?;
    let most = usize::try_from(schema.cap()).unwrap_or(usize::MAX);
    let (mut sums, mut records) = (vec![0; schema.len()], 0);
    while let Some(mut chunk) = reading.next().await {
        chunk.retain(|source| !is_held_out || rounds::never_trains(source));
        let sources = Arc::new(chunk);
        let mut judged = Vec::with_capacity(models.len());
        for model in &models {
            judged.push(model.judge(&sources, &question).await?);
        }
        for (at, source) in sources.iter().enumerate() {
            let of = |views: &Vec<Option<ViewOutcome>>| {
                let own = at * slices.len()..(at + 1) * slices.len();
                views.get(own).unwrap_or_default().to_vec()
            };
            let views: Vec<Option<ViewOutcome>> = judged.iter().flat_map(of).collect();
            // More than the task counts were not declared.
            if records < most
                && let Some(outcome) = question.outcome(source, &views, &titles)
                // One that the schema does not take adds nothing, and ends nothing.
                && schema.add(records, &outcome, &mut sums).is_ok()
            {
                records += 1;
            }
        }
    }
    reading.finish().await?;
    let measurement = Measurement::new(&schema, sums).map_err(|e| invalid(&e))?;
    Ok(measurement.values().to_vec())
}

/// The sums of a feedback window, whose one release is asked again about each prediction that can be judged.
async fn window(
    node: &NodeHandle,
    batch: BatchId,
    (releases, members): (&[RecordId], &[ServedId]),
    (question, schema): (&Question<'_>, &Schema),
) -> Result<Vec<u64>, CommandError> {
    let invalid = |e: &dyn std::fmt::Display| CommandError::new("invalid", e.to_string());
    let id = releases
        .first()
        .ok_or_else(|| invalid(&"the window has no release"))?;
    let decoder = question
        .decoder(&*node.runners.signature(*id)?, &[])
        .map_err(|e| invalid(&e))?;
    let models = match node.tried.take(&batch) {
        Some(models) => models,
        None => {
            let room = pace::room(node, batch, releases.len());
            tried(node, releases, room, (&[], question)).await?.0
        }
    };
    let model = models.first().ok_or_else(interrupted)?;
    let mut sums = vec![0; schema.len()];
    for (at, id) in members.iter().enumerate() {
        let outcome = match served::labelled(&node.store, id)? {
            None => served::outcome(question, None),
            Some(kept) => {
                let said = ask(model, &decoder, kept.request).await?;
                let view = judged(
                    question,
                    &kept.source,
                    said.and_then(|said| said.into_iter().next()),
                );
                let view = ViewOutcome {
                    outlying: kept.outlying,
                    ..view
                };
                served::outcome(question, Some((&kept.source, view)))
            }
        };
        // One that the schema does not take adds nothing, and ends nothing.
        let _ = schema.add(at, &outcome, &mut sums);
    }
    Ok(sums)
}

/// What counts of an answer, or of none.
fn judged(question: &Question<'_>, source: &Source, said: Option<Prediction>) -> ViewOutcome {
    let read = said.and_then(|said| question.view(&source.target, &said).ok());
    read.unwrap_or_else(|| question.unanswered(source))
}

/// A model's answers about one record; nothing where it gave none.
///
/// # Errors
/// When the process has ended whose forks answer.
async fn ask(
    model: &Model,
    decoder: &Decoder,
    mut request: Request,
) -> Result<Option<Vec<Prediction>>, CommandError> {
    match model.infer(std::mem::take(&mut request.inputs)).await {
        Ok(outputs) => {
            let read = decoder.decode(&outputs, request.rows);
            Ok(read.and_then(|said| request.answers(said)).ok())
        }
        Err(failure) if failure.kind == Kind::Unavailable => {
            Err(CommandError::new("runner", failure.message))
        }
        Err(_) => Ok(None),
    }
}

/// The releases of a task beside its dataset: those of its trial, or others after a restart of this node.
async fn alone(
    node: &NodeHandle,
    batch: BatchId,
    releases: &[RecordId],
    data: &Dataset,
    (given, question): (&DatasetSchema, &Question<'_>),
) -> Result<Vec<Alone>, CommandError> {
    let models = match node.tried.take(&batch) {
        Some(models) => models,
        None => {
            let room = pace::room(node, batch, releases.len());
            tried(node, releases, room, (&data.labels, question)).await?.0
        }
    };
    let fits = releases.iter().zip(models).map(|(id, model)| {
        let fit = fit(node, *id, data, (given, question))?;
        Ok(Alone { fit, model })
    });
    fits.collect()
}
