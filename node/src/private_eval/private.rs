//! Isolated mode: what a record contributes to a report depends on that record and the releases alone.
//!
//! Each record is answered by a process of its own, a fork of one that has loaded the release and seen its public sample alone.
//! Whatever a record does to that (a crash, a time-out, an answer that is none) is a wrong answer about that record. One works at
//! a time, and nothing else of this node's on the same task: they would slow each other.
//!
//! A graph that cannot remember a record needs no process for each: see [`stateless`].

pub(super) mod batches;
pub(super) mod stateless;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use fieldmark_api::challenges::LocalCounts;
use fieldmark_fl::schema::ViewOutcome;
use fieldmark_node_core::io::{CommandError, Dataset, Workload};
use fieldmark_node_core::privacy::datasets::Pinned;
use fieldmark_node_core::served::text::TEXT_BYTES_MAX;
use fieldmark_node_data::{DatasetFile, Source, Target, View};
use fieldmark_pipeline::{Fit, Output, Reading};
use fieldmark_prediction::{DatasetSchema, Decoder, Prediction, Record, Request};
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::task::{ExternalModel, Task};
use fieldmark_serving::{Kind, Model};
use fieldmark_tensors::size_class::request_size;

use super::as_requests::{Requests, scored_as};
use super::conditions::SourceConditions;
use super::contained::{contained, contained_async};
use super::judge::Question;
use super::plan::{Prepared, Timed};
use super::structured::Limits;
use super::sums::Sums;
use super::trial::{Tried, prepare_batch};
use super::{file_within, fit, joined, never_trains, served, task_of};
use crate::datasets::held_out;
use crate::services::handle::NodeHandle;
use crate::services::persons;
use crate::support::spawn_blocking;

/// A release that is asked about private records.
#[derive(Debug)]
pub(super) struct Alone {
    pub(super) fit: Fit,
    pub(super) model: Model,
    /// The most pixels that preprocessing may make of an image.
    pub(super) pixels_max: usize,
    /// Present for a structured kind.
    pub(super) limits: Option<Limits>,
}

/// The prediction for one view, with the drift bin of its input.
type Predicted = (Option<Prediction>, Option<u16>);

impl Alone {
    /// What [`Self::predict`] returns for each record of a chunk, in the way that the trial has `timed`.
    pub(super) async fn predict_all(
        &self,
        timed: &Timed,
        sources: &[Arc<Source>],
        slices: &[String],
    ) -> Result<Vec<Vec<Predicted>>, CommandError> {
        if timed.fork_reason().is_none() {
            return self.predict_each(timed.batches(), sources, slices).await;
        }
        let mut records = Vec::with_capacity(sources.len());
        for source in sources {
            let predicted = contained_async(&source.target, Box::pin(self.predict(source, slices))).await;
            records.push(predicted.unwrap_or_else(|| Ok(vec![(None, None); slices.len()]))?);
        }
        Ok(records)
    }

    /// The time that a record is allowed, after its texts were truncated.
    pub(super) fn allowance(&self, timed: &Timed, source: &Source, slices: &[String]) -> Duration {
        if timed.allowance.smaller.is_empty() {
            return timed.allowance.largest;
        }
        let size = contained(&source.target, || {
            let requests = self
                .fit
                .inputs
                .alone(source, &Vec::from_iter(slices.iter().map(String::as_str)))?;
            Some(
                requests
                    .iter()
                    .map(|(request, _)| request_size(&request.inputs))
                    .max()
                    .unwrap_or(0),
            )
        });
        *timed.allowance.get(size.flatten().unwrap_or(u32::MAX))
    }

    /// Whether preprocessing the images of a record stays within what was timed.
    fn admits(&self, source: &Source) -> bool {
        let mut pictures = source.views.values().filter_map(View::picture);
        let fits = || pictures.all(|picture| self.fit.inputs.preparation.pixels(picture) <= self.pixels_max);
        contained(&source.target, fits) == Some(true)
    }

    /// Its prediction for each slice of a record, with the drift bin of the input. A failure or a missing view has no prediction.
    ///
    /// # Errors
    /// When the process has ended whose forks answer, which no record can cause. All records are to be asked about again then.
    pub(super) async fn predict(
        &self,
        source: &Arc<Source>,
        slices: &[String],
    ) -> Result<Vec<Predicted>, CommandError> {
        let (inputs, record) = (Arc::clone(&self.fit.inputs), Arc::clone(source));
        let names = slices.to_vec();
        let fits = self.admits(source);
        // A structured kind is timed on one view.
        let together = if self.limits.is_some() { 1 } else { usize::MAX };
        let made = spawn_blocking(move || {
            let present = names.iter().map(String::as_str);
            let present: Vec<&str> = present
                .filter(|slice| record.views.contains_key(*slice))
                .collect();
            let view = present.first().and_then(|slice| record.views.get(*slice));
            inputs.count_unknown(
                view.map(|view| Record {
                    view,
                    words: &record.attributes,
                })
                .as_slice(),
            );
            fits.then(|| {
                present
                    .chunks(together)
                    .map(|views| inputs.alone(&record, views))
                    .collect::<Option<Vec<_>>>()
            })?
        });
        let mut outputs = Vec::new();
        // Nothing that a record does to this ends more than its own answer.
        for (request, bins) in made.await.ok().flatten().into_iter().flatten().flatten() {
            let said = ask_within(&self.model, &self.fit.decoder, request, self.limits.as_ref()).await?;
            let said = said
                .into_iter()
                .flatten()
                .map(Some)
                .chain(std::iter::repeat(None));
            outputs.extend(said.zip(bins));
        }
        let mut outputs = outputs.into_iter();
        let view = |slice: &String| {
            let has_view = source.views.contains_key(slice.as_str());
            has_view.then(|| outputs.next()).flatten().unwrap_or_default()
        };
        Ok(slices.iter().map(view).collect())
    }

    /// What counts of its predictions for a record, by slice.
    pub(super) fn judge(
        &self,
        source: &Source,
        question: &Question<'_>,
        predictions: Vec<Predicted>,
    ) -> Vec<Option<ViewOutcome>> {
        let views = question.slices.iter().zip(predictions);
        views
            .map(|(slice, predicted)| {
                outcome(question, &self.fit.decoder, (source, slice.as_str()), predicted)
            })
            .collect()
    }
}

/// The records of a dataset in chunks of one size. The reader's own chunks depend on the records, so their number cannot be planned.
pub(super) struct Chunks {
    pub(super) reading: Reading,
    waiting: VecDeque<Source>,
    size: usize,
}

impl Chunks {
    pub(super) fn new(node: &NodeHandle, file: DatasetFile, prepared: &Prepared) -> Self {
        Self {
            reading: Reading::in_turn(file, &node.home.dataset_secret),
            waiting: VecDeque::new(),
            size: prepared.chunk,
        }
    }

    pub(super) async fn next(&mut self) -> Option<Vec<Source>> {
        while self.waiting.len() < self.size
            && let Some(more) = self.reading.next().await
        {
            self.waiting.extend(more);
        }
        let size = self.size.min(self.waiting.len());
        (size > 0).then(|| self.waiting.drain(..size).collect())
    }
}

/// What counts of a prediction or a failure in one slice of a record.
fn outcome(
    question: &Question<'_>,
    decoder: &Decoder,
    view: (&Source, &str),
    (prediction, bin): Predicted,
) -> Option<ViewOutcome> {
    let output = prediction.map(|prediction| Output {
        prediction,
        bin,
        latency: None,
    });
    let (source, _) = view;
    let judged = contained(&source.target, || question.judged(decoder, view, output.as_ref()));
    Some(ViewOutcome {
        outlying: bin,
        ..judged.unwrap_or_else(|| Some(question.unanswered(source)))?
    })
}

/// The `Evaluate` port: the values of the task's statistics, of all records or, in a campaign, of those that never train.
///
/// # Errors
/// What no record can cause: the dataset's file has changed, a process does not start.
pub(super) async fn measure(
    node: &NodeHandle,
    batch: BatchId,
    dataset: &Pinned,
) -> Result<(Vec<u64>, LocalCounts, Option<Workload>), CommandError> {
    let task = task_of(node, batch)?;
    let members = served::members(&node.store, batch)?;
    let data = members.is_none().then(|| joined(node, dataset)).transpose()?;
    // After a restart of this node, the trial is repeated.
    let mut prepared = match node.state::<Tried>().take(&batch) {
        Some(prepared) => prepared,
        None => Box::pin(prepare_batch(node, (batch, &task), data.as_ref())).await?,
    };
    let Some(data) = data else {
        let models = Vec::from_iter(prepared.models.iter().map(|timed| timed.model.clone()));
        let (values, counts) = match prepared.scored.take() {
            Some(sums) => sums.finish(),
            None => served::window(
                node,
                &task,
                &models,
                Some(&prepared),
                (&members.unwrap_or_default(), dataset.label_map.clone()),
            )
            .await?
            .finish(),
        }?;
        return Ok((values, counts, prepared.workload()));
    };
    let mut sums = empty_sums(node, &task)?;
    let file = persons::restrict_by(
        node,
        (batch, &task),
        (&data, prepared.open(node, &data).await?),
        1,
        super::roster,
    )
    .await?;
    let watched = node
        .evaluations
        .begin(Some(batch.task.to_string()), file.summary().records);
    add_dataset(node, (&task, &prepared), (&data, file), &mut sums, || {
        watched.advance(1)
    })
    .await?;
    let (values, counts) = sums.finish()?;
    Ok((values, counts, prepared.workload()))
}

impl Prepared {
    /// Opens a dataset, whose images are decoded within the planned limits.
    pub(super) async fn open(&self, node: &NodeHandle, data: &Dataset) -> Result<DatasetFile, CommandError> {
        file_within(
            node,
            data,
            self.images.as_ref().map(|images| images.limits.clone()),
        )
        .await
    }
}

/// The report of no records.
pub(super) fn empty_sums(node: &NodeHandle, task: &Task) -> Result<Sums, CommandError> {
    let statistics = &task.statistics;
    let titles = statistics
        .releases
        .iter()
        .map(|id| Ok(node.runners.signature(*id)?.title.clone()));
    let external = statistics.extra.external.iter().map(ExternalModel::title).map(Ok);
    let titles: Vec<String> = titles.chain(external).collect::<Result<_, CommandError>>()?;
    Sums::new(statistics, &titles)
}

/// Adds every record of a dataset.
pub(super) async fn add_dataset(
    node: &NodeHandle,
    (task, prepared): (&Task, &Prepared),
    (data, file): (&Dataset, DatasetFile),
    sums: &mut Sums,
    advance: impl Fn(),
) -> Result<(), CommandError> {
    sums.drawn = file.restriction().cloned();
    let given = super::without_sizes(DatasetSchema::of(&file), data);
    let (statistics, options) = (&task.statistics, file.reading().clone());
    let reported = Question::new(&statistics.slices, &statistics.extra).reading(&options);
    let scored = scored_as(task, Some(data));
    let question = Question::new(&scored.statistics.slices, &statistics.extra).reading(&options);
    let models = fitted(node, (task, prepared), (&data.name, &given), &question)?;
    let requests = task.scores_requests().then(|| Requests {
        question: reported.clone(),
        reading: &options,
        classes: models
            .first()
            .map_or(&[], |first| first.fit.decoder.ungrouped_classes()),
    });
    let columns: Vec<String> = models
        .iter()
        .flat_map(|model| model.fit.inputs.preparation.columns())
        .collect();
    let first = prepared.models.first();
    let conditions = SourceConditions::new(
        &question,
        (&given, &options),
        first.map(|timed| &*timed.signature),
        first.map(|timed| timed.pixels_max),
    );
    let fits = || models.iter().map(|model| &model.fit);
    let releases = statistics.releases.iter().zip(fits());
    let rules = held_out::rules(&prepared.splits, &node.home.dataset_secret, &given, releases);
    let mut chunks = Chunks::new(node, file, prepared);
    chunks.reading.keep_spellings(fits());
    while let Some(chunk) = chunks.next().await {
        let (mut sources, mut described) = (Vec::with_capacity(chunk.len()), Vec::new());
        for mut source in chunk {
            let has_trained = rules.iter().any(|rule| !rule.holds_out(&source));
            if has_trained || task.splits_dataset() && !never_trains(&source) {
                advance();
                continue;
            }
            let slice = requests
                .as_ref()
                .and_then(|requests| requests.keep_one_view(&mut source));
            let limits = first.and_then(|timed| timed.limits.as_ref());
            if limits.is_some_and(|limits| !limits.bounds.admits(&source)) {
                prepared.allow(prepared.models.iter().map(|timed| timed.allowance.largest).sum());
                sums.add_oversized(&reported);
                advance();
                continue;
            }
            described.push((conditions.levels(&source), slice));
            // An image takes milliseconds.
            tokio::task::coop::consume_budget().await;
            let is_cut = limits.is_none() && truncate(&mut source, &columns, statistics.extra.text_bytes_max);
            sums.counts.truncated += u64::from(is_cut);
            sources.push(Arc::new(source));
        }
        let views = judge_all(&models, prepared, &sources, &question).await?;
        for ((source, views), (levels, slice)) in sources.iter().zip(views).zip(described) {
            match &requests {
                Some(requests) => requests.add(sums, (source, slice.as_deref()), &views, &levels),
                None => sums.add_under(&levels, &question, source, &views),
            }
            advance();
        }
    }
    node.evaluations
        .keep_warnings((task, data), input_warnings(&models, prepared));
    chunks.reading.finish().await
}

/// What did not fit the models, once they have seen all records, and whether records were left out.
fn input_warnings(models: &[Alone], prepared: &Prepared) -> Vec<String> {
    let unknown = models
        .iter()
        .flat_map(|model| model.fit.finish().unwrap_or_else(|error| vec![error.message]));
    let note = prepared.splits.first().map(|_| held_out::NOTE.to_owned());
    unknown
        .map(|text| format!("warning: {text}"))
        .chain(note)
        .collect()
}

/// The task's releases, checked against a dataset.
pub(super) fn fitted(
    node: &NodeHandle,
    (task, prepared): (&Task, &Prepared),
    dataset: (&str, &DatasetSchema),
    question: &Question<'_>,
) -> Result<Vec<Alone>, CommandError> {
    let mut models = Vec::new();
    for (id, timed) in task.statistics.releases.iter().zip(&prepared.models) {
        let question = question.searching(timed.limits.as_ref().and_then(|limits| limits.index.as_ref()));
        models.push(Alone {
            fit: fit(node, *id, dataset, &question)?,
            model: timed.model.clone(),
            pixels_max: timed.pixels_max,
            limits: timed.limits.clone(),
        });
    }
    Ok(models)
}

/// The views of each record: those of each model in turn, by slice.
pub(super) async fn judge_all(
    models: &[Alone],
    prepared: &Prepared,
    sources: &[Arc<Source>],
    question: &Question<'_>,
) -> Result<Vec<Vec<Option<ViewOutcome>>>, CommandError> {
    let mut records = vec![Vec::new(); sources.len()];
    for (model, timed) in models.iter().zip(&prepared.models) {
        let predicted = model.predict_all(timed, sources, question.slices).await?;
        for ((record, source), predictions) in records.iter_mut().zip(sources).zip(predicted) {
            prepared.allow(model.allowance(timed, source, question.slices));
            record.extend(model.judge(source, question, predictions));
        }
    }
    Ok(records)
}

/// Cuts the texts that models read to the task's limit, if it states one, and says whether any was longer. An expected response is
/// cut to what its scoring time is planned for.
pub(super) fn truncate(source: &mut Source, columns: &[String], text_bytes_max: u32) -> bool {
    let cut = |text: &mut String, most: usize| {
        let is_longer = text.len() > most;
        text.truncate(text.floor_char_boundary(most));
        is_longer
    };
    if let Target::Class(expected) = &mut source.target {
        cut(expected, TEXT_BYTES_MAX);
    }
    let most = Some(text_bytes_max as usize)
        .filter(|most| *most > 0)
        .unwrap_or(usize::MAX);
    let views = source.views.iter_mut().filter_map(|(_, view)| match view {
        View::Text(text) => Some(text),
        _ => None,
    });
    let words = source
        .attributes
        .iter_mut()
        .filter(|(name, _)| columns.contains(name));
    let texts = views.chain(words.map(|(_, text)| text));
    texts.fold(false, |any, text| cut(text, most) | any)
}

/// A model's answers about one record; nothing where it gave none.
///
/// # Errors
/// When the process has ended whose forks answer.
pub(super) async fn ask(
    model: &Model,
    decoder: &Decoder,
    request: Request,
) -> Result<Option<Vec<Prediction>>, CommandError> {
    ask_within(model, decoder, request, None).await
}

/// The same within what the trial of a structured kind has timed.
pub(super) async fn ask_within(
    model: &Model,
    decoder: &Decoder,
    mut request: Request,
    limits: Option<&Limits>,
) -> Result<Option<Vec<Prediction>>, CommandError> {
    match model.infer(std::mem::take(&mut request.inputs)).await {
        Ok(outputs) if limits.is_some_and(|limits| !limits.accepts(&outputs)) => Ok(None),
        Ok(outputs) => {
            let mut read = decoder.decode(&outputs, request.rows);
            if let Some(limits) = limits {
                read.iter_mut()
                    .flatten()
                    .for_each(|prediction| limits.bounds.cut(prediction));
            }
            Ok(read.and_then(|said| request.answers(said)).ok())
        }
        Err(failure) if failure.kind == Kind::Unavailable => {
            Err(CommandError::new("runner", failure.message))
        }
        Err(_) => Ok(None),
    }
}
