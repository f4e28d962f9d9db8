//! Feedback windows: each request that entered one is a record. Its stored input is replayed on every model of the series, so
//! that nothing that the served model remembers is reported. In trusted mode, a series may score a model's logged prediction where
//! that is not possible. All models are scored on the same requests: one without a label, or that any model cannot be scored on,
//! counts as a record in no slice, that is, as unlabelled. If the series has a default label, a request without a label gets that.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use fieldmark_fl::schema::{Details, RecordOutcome, ViewOutcome};
use fieldmark_node_core::io::CommandError;
use fieldmark_node_core::served::entry::Members;
use fieldmark_node_core::{series::feedback, served};
use fieldmark_node_data::{LabelMap, ReadOptions, Source, Target};
use fieldmark_prediction::conditions::RequestConditions;
use fieldmark_prediction::{Decoder, Prediction, Request, Signature};
use fieldmark_protocol::ServedId;
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::{LevelSet, Statistic, Task};
use fieldmark_results::traffic::ServedModel;
use fieldmark_serving::Model;
use fieldmark_tensors::size_class::request_size;
use fieldmark_tensors::{Tensor, packed};

use self::inputs::{adapted, truncate};
use self::logs::{Column, Models};
use super::chat::{self, Replay};
use super::conditions::with_levels;
use super::contained::{contained, contained_async};
use super::judge::Question;
use super::plan::{Prepared, Timed};
use super::private::{ask_within, empty_sums, stateless};
use super::structured::Bounds;
use super::sums::Sums;
use super::{invalid, may_pass, storage};
use crate::inference::drift::InputBins;
use crate::services::handle::NodeHandle;
use crate::services::traffic::columns;

mod annotated;
mod inputs;
mod labelling;
mod logs;

pub(crate) use inputs::replayable;
pub(super) use inputs::{mismatch, replays_tensors};
pub(super) use labelling::count_labelled;
pub(crate) use logs::{LogSample, log_problems};

/// How often trusted mode waits for a runner that is restarting.
const RESTARTS: u32 = 6;

/// What entered the window of a batch; `None` for a batch that is no window.
pub(super) fn members(store: &dyn Read, batch: BatchId) -> Result<Option<Members>, CommandError> {
    let unlabelled = feedback::unlabelled(store, batch).map_err(storage)?;
    let records = feedback::members(store, batch).map_err(storage)?;
    Ok(records.map(|records| Members { records, unlabelled }))
}

/// The predictions for a member of a window; none if it was erased or cannot be read.
fn member(store: &dyn Read, id: &ServedId) -> Result<Vec<served::Prediction>, CommandError> {
    match served::entry::member(store, id) {
        Err(StoreError::Damaged(_)) => Ok(Vec::new()),
        read => read.map_err(storage),
    }
}

/// A member with its label, or else the series' default label; `None` without either.
/// `own` are the classes of its model.
fn labelled(question: &Question<'_>, kept: &served::Prediction, own: &[String]) -> Option<Source> {
    let Some(truth) = kept.reported_truth() else {
        let default = (question.extra.default_label.clone()).filter(|_| !kept.is_too_large())?;
        return Some(source_of(&kept.request_id, Target::Class(default)));
    };
    let target = match question.extra.target_range {
        Some(_) => Target::Value(logs::number(&truth.label)?),
        // A label that an earlier release stored by its position is the index that it was given as.
        None if truth.by_position => Target::Class(kept.label_index(own)?.to_string()),
        // The label is stored in the served model's spelling, which may be 0 or 1.
        None if kept.is_logged() => respelled(
            &truth.label,
            own,
            logs::names(question.extra, own, &question.extra.classes),
        ),
        None => respelled(&truth.label, own, question.names_for(own)),
    };
    Some(source_of(&kept.request_id, target))
}

fn source_of(id: &ServedId, target: Target) -> Source {
    Source {
        person: None,
        record_id: id.to_string(),
        target,
        group: None,
        attributes: BTreeMap::new(),
        views: std::iter::empty().collect(),
    }
}

/// A label under the name that stands in the place of its class.
fn respelled(label: &str, own: &[String], names: Option<Vec<String>>) -> Target {
    let renamed = own
        .iter()
        .zip(names.unwrap_or_default())
        .find(|(class, _)| *class == label);
    Target::Class(renamed.map_or_else(|| label.to_owned(), |(_, name)| name))
}

/// A release of a series.
struct Challenger<'a> {
    model: &'a Model,
    signature: Arc<Signature>,
    decoder: Decoder,
    bins: Option<InputBins>,
    /// The largest record and prediction of a structured kind, which the time of isolated mode is planned for.
    bounds: Option<Bounds>,
    /// What its trial fixed, in isolated mode.
    timed: Option<&'a Timed>,
}

impl Challenger<'_> {
    /// Its outcome for one request. `restarts` is how often a runner that is not available is waited for.
    async fn view(
        &self,
        question: &Question<'_>,
        source: &Source,
        (inputs, replay): (Vec<Tensor>, &Replay),
        restarts: u32,
    ) -> Result<ViewOutcome, CommandError> {
        let mut waited = 0;
        let said = loop {
            let request = Request {
                inputs: inputs.clone(),
                records: 1,
                rows: 1,
            };
            let said = match self.timed.and_then(|timed| timed.limits.as_ref()) {
                None => replay.ask(self.model, &self.decoder, request).await,
                limits => ask_within(self.model, &self.decoder, request, limits).await,
            };
            match said {
                Err(_) if waited < restarts => tokio::time::sleep(Duration::from_millis(500 << waited)).await,
                said => break said?.into_iter().flatten().next(),
            }
            waited += 1;
        };
        Ok(self.outcome(question, source, said, self.bin(&inputs)))
    }

    fn bin(&self, inputs: &[Tensor]) -> Option<u16> {
        self.bins.as_ref()?.of(inputs, 1).pop()?
    }

    fn outcome(
        &self,
        question: &Question<'_>,
        source: &Source,
        prediction: Option<Prediction>,
        outlying: Option<u16>,
    ) -> ViewOutcome {
        let view = prediction.and_then(|said| question.read(&self.decoder, &source.target, &said).ok());
        ViewOutcome {
            outlying,
            ..view.unwrap_or_else(|| question.failed(&self.decoder, source))
        }
    }
}

/// Trusted mode: scores a window with ordinary runners, one request at a time, or adds up its ratings.
pub(super) async fn trusted(
    node: &NodeHandle,
    task: &Task,
    members: (&Members, BTreeMap<String, String>),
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
    window(node, task, &models, None, members).await
}

/// Adds up the members of a window under the label map of its report. `models` are the task's releases, which are `prepared` in isolated mode.
pub(super) async fn window(
    node: &NodeHandle,
    task: &Task,
    models: &[Model],
    prepared: Option<&Prepared>,
    (members, label_map): (&Members, BTreeMap<String, String>),
) -> Result<Sums, CommandError> {
    let reading = ReadOptions {
        label_map: LabelMap::new(label_map),
        ..ReadOptions::default()
    };
    let scorer = Scorer::new(node, (task, &reading), models, prepared)?;
    let question = scorer.question.clone();
    let (mut sums, mut known) = (empty_sums(node, task)?, Models::default());
    let (mut scored, mut logged, mut unscored) = (0, 0, 0);
    for chunk in members.records.chunks(scorer.chunk()) {
        let (mut requests, mut described) = (Vec::new(), Vec::new());
        for id in chunk {
            let predictions = member(&node.store, id)?;
            let Some(kept) = predictions.first() else {
                continue;
            };
            let (mut source, mut found) = (None, Scored::default());
            let predictions = known.of(&node.store, &predictions);
            let served = predictions.first().map(|(_, model)| Arc::clone(model));
            let own = served.as_ref().map_or(&[][..], |model| &model.labels);
            let is_foreign = served
                .as_ref()
                .is_some_and(|model| !annotated::is_same_kind(&question, model));
            if task.reports_ratings() {
                found.views.extend(
                    kept.rating
                        .map(|rating| ViewOutcome::of_score(rating.satisfaction)),
                );
            } else if is_foreign
                || question.kind().is_some() && kept.reported_truth().is_none()
                || kept.is_marked() && !scorer.is_trusted
            {
                unscored += u64::from(kept.label().is_some());
            } else if let Some(labelled) = labelled(&question, kept, own) {
                match scorer.score(node, id, &predictions, &labelled).await? {
                    Some(all) => (source, found) = (Some(labelled), all),
                    None => unscored += 1,
                }
            }
            scored += u64::from(!found.views.is_empty());
            logged += u64::from(found.is_logged);
            requests.push(found);
            described.push(Member {
                source,
                slice: kept.slice.clone(),
                served,
            });
        }
        scorer.run_graphs(&mut requests).await?;
        for (found, member) in requests.iter().zip(&described) {
            scorer.add(member, found, &mut sums);
        }
    }
    Box::pin(scorer.count_unlabelled(node, members, &mut sums)).await?;
    let counts = &mut sums.counts;
    (counts.labelled, counts.logged, counts.unscored) = (Some(scored), Some(logged), Some(unscored));
    Ok(sums)
}

/// What a report needs of a member besides its outcomes.
struct Member {
    /// Its label, if it was scored.
    source: Option<Source>,
    slice: Option<String>,
    served: Option<Arc<ServedModel>>,
}

/// Scores each request from that request alone.
struct Scorer<'a> {
    question: Question<'a>,
    /// The releases, which are the first of the columns.
    challengers: Vec<Challenger<'a>>,
    columns: Vec<Column>,
    conditions: RequestConditions,
    chats: chat::Mode,
    is_trusted: bool,
    prepared: Option<&'a Prepared>,
}

/// The outcome of each model for one request.
#[derive(Default)]
struct Scored {
    views: Vec<ViewOutcome>,
    /// The levels of its inputs in the task's conditions; empty without stored inputs.
    levels: Vec<LevelSet>,
    is_logged: bool,
    is_truncated: bool,
    /// By model, its label and inputs for a stateless graph. Its view is a failure until [`Scorer::run_graphs`].
    waiting: BTreeMap<usize, (Source, Vec<Tensor>)>,
}

impl<'a> Scorer<'a> {
    fn new(
        node: &NodeHandle,
        (task, reading): (&'a Task, &'a ReadOptions),
        models: &'a [Model],
        prepared: Option<&'a Prepared>,
    ) -> Result<Self, CommandError> {
        let is_trusted = prepared.is_none();
        let statistics = &task.statistics;
        let question = Question::new(&statistics.slices, &statistics.extra).reading(reading);
        let mut challengers = Vec::new();
        for (id, model) in statistics.releases.iter().zip(models) {
            let (release, signature) = (node.runners.release(*id)?, node.runners.signature(*id)?);
            let has_bins = statistics.extra.collected.contains(&Statistic::InputDrift);
            let decoder = question.decoder(&signature).map_err(invalid)?;
            challengers.push(Challenger {
                model,
                signature: Arc::clone(&signature),
                timed: prepared.and_then(|prepared| prepared.models.get(challengers.len())),
                bounds: Bounds::of(question.extra, &decoder),
                decoder,
                bins: has_bins.then(|| node.runners.input_bins(&release)).flatten(),
            });
        }
        let first = challengers
            .first()
            .map(|first| first.signature.under(question.extra));
        Ok(Self {
            conditions: RequestConditions::new(&question.extra.conditions, first.as_ref()),
            question,
            challengers,
            columns: Column::all(node, task),
            chats: chat::Mode::of(node, task, is_trusted),
            is_trusted,
            prepared,
        })
    }

    /// How many requests go to the models together.
    fn chunk(&self) -> usize {
        self.prepared.map_or(1, |prepared| prepared.chunk)
    }

    /// Runs each stateless graph on the requests of a chunk that wait for it.
    async fn run_graphs(&self, chunk: &mut [Scored]) -> Result<(), CommandError> {
        for (at, challenger) in self.challengers.iter().enumerate() {
            let (mut requests, mut places) = (Vec::new(), Vec::new());
            for scored in &mut *chunk {
                if let Some(((source, inputs), view)) =
                    scored.waiting.get_mut(&at).zip(scored.views.get_mut(at))
                {
                    requests.push((&source.target, std::mem::take(inputs)));
                    places.push((&*source, view));
                }
            }
            if requests.is_empty() {
                continue;
            }
            let (predictions, _) =
                stateless::predictions((challenger.model, None), &challenger.decoder, requests).await?;
            for ((source, view), prediction) in places.into_iter().zip(predictions) {
                let outcome = || challenger.outcome(&self.question, source, prediction, view.outlying);
                *view = contained(&source.target, outcome).unwrap_or(*view);
            }
        }
        Ok(())
    }

    fn add(&self, member: &Member, found: &Scored, sums: &mut Sums) {
        let question = &self.question;
        sums.counts.truncated += u64::from(found.is_truncated);
        let views = views(
            question,
            self.columns.len(),
            &found.views,
            member.slice.as_deref(),
        );
        let mut outcome = with_levels(outcome(question, member.source.as_ref(), &views), &found.levels);
        outcome
            .details
            .iter_mut()
            .for_each(|details| details.is_logged = found.is_logged);
        let before = sums.counts.records;
        sums.add_outcome(&outcome, views.chunks(question.slices.len().max(1)));
        if let Some((source, view)) = member.source.as_ref().zip(found.views.first())
            && sums.counts.records > before
            && !question.is_unlabelled(&source.target)
        {
            let own = member.served.as_ref().map_or(&[][..], |model| &model.labels);
            let first = self
                .challengers
                .first()
                .map(|first| first.decoder.ungrouped_classes());
            count_labelled(question, (view, source), first.unwrap_or(own), sums);
        }
    }

    /// Adds a release's outcome for a request, or leaves it to [`Self::run_graphs`].
    async fn replay(
        &self,
        challenger: &Challenger<'_>,
        source: Source,
        inputs: Vec<Tensor>,
        replay: &Replay,
        scored: &mut Scored,
    ) -> Result<(), CommandError> {
        if let Some((prepared, timed)) = self.prepared.zip(challenger.timed) {
            // `score` has counted the smallest class.
            let allowance = &timed.allowance;
            prepared.allow(
                allowance
                    .get(request_size(&inputs))
                    .saturating_sub(*allowance.get(0)),
            );
            if timed.fork_reason().is_none() {
                let failure = challenger.outcome(&self.question, &source, None, challenger.bin(&inputs));
                scored.waiting.insert(scored.views.len(), (source, inputs));
                scored.views.push(failure);
                return Ok(());
            }
        }
        let restarts = if self.is_trusted { RESTARTS } else { 0 };
        let view = challenger
            .view(&self.question, &source, (inputs, replay), restarts)
            .await?;
        scored.views.push(view);
        Ok(())
    }

    /// `None` if some model can be neither replayed nor read from a log, or if scoring this request fails.
    ///
    /// # Errors
    /// What no request can cause: a runner or the store is not available. The whole window is then scored again.
    async fn score(
        &self,
        node: &NodeHandle,
        id: &ServedId,
        predictions: &[(&served::Prediction, Arc<ServedModel>)],
        source: &Source,
    ) -> Result<Option<Scored>, CommandError> {
        if let Some(prepared) = self.prepared {
            // Even if a release cannot take the request: its manifest must not choose which requests the send time counts.
            prepared.allow(prepared.models.iter().map(|timed| timed.allowance.get(0)).sum());
        }
        let scoring = Box::pin(self.try_score(node, id, predictions, source));
        match contained_async(&source.target, scoring).await {
            Some(Err(error)) if may_pass(&error) => Err(error),
            scored => Ok(scored.and_then(Result::ok).flatten()),
        }
    }

    async fn try_score(
        &self,
        node: &NodeHandle,
        id: &ServedId,
        predictions: &[(&served::Prediction, Arc<ServedModel>)],
        source: &Source,
    ) -> Result<Option<Scored>, CommandError> {
        let (question, extra, mut scored) = (&self.question, self.question.extra, Scored::default());
        let Some((kept, own)) = predictions.first() else {
            return Ok(None);
        };
        let stored = served::entry::input(&node.store, id).map_err(storage)?;
        if question.kind().is_some() {
            let stored = stored
                .and_then(|bytes| packed::decode(bytes.into()).ok())
                .unwrap_or_default();
            return Box::pin(self.score_structured(stored, predictions, source)).await;
        }
        let stored = stored.filter(|bytes| !bytes.is_empty()).and_then(|bytes| {
            let mut inputs = packed::decode(bytes.into()).ok()?;
            Replay::of(&node.store, kept, &mut inputs, self.chats).map(|replay| (inputs, replay))
        });
        // The first release's inputs are prepared once, for the conditions and for the release.
        let mut first = (self.challengers.first().zip(stored.as_ref()))
            .map(|(first, (stored, _))| inputs_for(stored, &first.signature));
        if let Some((stored, _)) = &stored {
            let inputs = first.as_ref().map(|inputs| inputs.as_deref().unwrap_or_default());
            scored.levels = contained(&source.target, || self.levels(stored, inputs)).unwrap_or_default();
        }
        // Without classes in the task, each model has its own spelling of a log's labels.
        let spelled_for = |classes: &[String]| match source.target.class() {
            Some(label) if kept.is_logged() && extra.classes.is_empty() => Source {
                target: respelled(label, &own.labels, logs::names(extra, &own.labels, classes)),
                ..source.clone()
            },
            _ => source.clone(),
        };
        let limit = Some(extra.text_bytes_max).filter(|limit| *limit > 0 && !self.is_trusted);
        for (at, column) in self.columns.iter().enumerate() {
            if let Some((challenger, (stored, replay))) = self.challengers.get(at).zip(stored.as_ref()) {
                let inputs = first
                    .take()
                    .unwrap_or_else(|| inputs_for(stored, &challenger.signature));
                if let Ok(mut inputs) = inputs {
                    scored.is_truncated |= limit.is_some_and(|limit| truncate(&mut inputs, limit as usize));
                    let source = spelled_for(challenger.decoder.classes());
                    self.replay(challenger, source, inputs, replay, &mut scored)
                        .await?;
                    continue;
                } else if !kept.is_logged() {
                    scored.views.push(question.failed(&challenger.decoder, source));
                    continue;
                }
            }
            let Some(view) = self.logged(column, predictions, spelled_for) else {
                return Ok(None);
            };
            scored.views.push(view);
            scored.is_logged = true;
        }
        Ok(Some(scored))
    }

    /// The levels of a request's stored tensors or logged columns, before its texts are truncated. `first` has the inputs of the
    /// first release, if there is one.
    fn levels(&self, stored: &[Tensor], first: Option<&[Tensor]>) -> Vec<LevelSet> {
        if self.question.extra.conditions.is_empty() {
            return Vec::new();
        }
        let logged = columns::of(stored).unwrap_or_default();
        let inputs = first.or_else(|| logged.is_empty().then_some(stored));
        self.conditions.levels(inputs.unwrap_or_default(), &logged)
    }

    /// The outcome of a model's logged prediction, if the series and the mode allow one. `source` spells the label for its classes.
    fn logged(
        &self,
        column: &Column,
        predictions: &[(&served::Prediction, Arc<ServedModel>)],
        source: impl Fn(&[String]) -> Source,
    ) -> Option<ViewOutcome> {
        let is_allowed = self.is_trusted && self.question.extra.scores_logs();
        let mut logged = predictions
            .iter()
            .filter(|(kept, model)| is_allowed && kept.is_logged() && column.is(model));
        logged.find_map(|(kept, model)| logs::view(&self.question, (kept, model), &source(&model.labels)))
    }
}

/// A model's inputs from the stored tensors or the logged columns of a request.
fn inputs_for(stored: &[Tensor], signature: &Signature) -> Result<Vec<Tensor>, String> {
    match columns::of(stored) {
        Some(cells) => columns::tensors(&cells, signature),
        None => adapted(stored, &signature.inputs).ok_or_else(|| "it takes other inputs".to_owned()),
    }
}

/// The outcome of each model in the slices that the request is in, by model and then by slice.
pub(super) fn views(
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

/// What a request adds to a window.
fn outcome(
    question: &Question<'_>,
    labelled: Option<&Source>,
    views: &[Option<ViewOutcome>],
) -> RecordOutcome {
    if views.iter().all(Option::is_none) && question.extra.collected.contains(&Statistic::Unlabelled) {
        let slices = question.slices.len().max(1);
        return RecordOutcome::detailed(Details::unlabelled(views.len() / slices, slices));
    }
    let counted =
        labelled.and_then(|source| contained(&source.target, || question.outcome(source, views, &[]))?);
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

#[cfg(test)]
mod tests;
