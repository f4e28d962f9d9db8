//! Evaluates a table of numbers and categories in batches. No row becomes a record, and a prediction has strings only if it is saved.
//!
//! One thread makes the requests, others score the models' outputs, and the caller adds the rows to the analysis in their order. The
//! result is that of [`crate::reading`], which takes all other data, unless a model's output depends on how rows are divided into requests.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Instant;

use fieldmark_eval::{Label, RecordInfo, Row, RowPrediction, Scored};
use fieldmark_fl::registry::Observation;
use fieldmark_node_data::{Batch, ByCell, DatasetFile, PersonKey, Target};
use fieldmark_prediction::conditions::ValueMatcher;
use fieldmark_prediction::{Decoder, Record, RecordError, Regressor, Request};
use fieldmark_protocol::PersonId;
use fieldmark_protocol::task::ColumnLevels;
use fieldmark_results::CommandError;
use fieldmark_tensors::Tensor;
use futures::StreamExt as _;
use futures::stream::FuturesOrdered;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

use crate::findings::input_cell;
use crate::host::invalid;
use crate::observer::ClassIndices;
use crate::packaged::Sink;
use crate::reading::{Selection, at_once, interrupted};
use crate::runner::{Candidate, Inputs, Output, returned_nan};
use crate::scoring::Scoring;

/// The evaluation of a table of which every model takes numbers and categories.
pub(crate) struct Blocks {
    filler: Filler,
    /// By model.
    scorers: Vec<Arc<Scorer>>,
}

/// A batch, with what has been computed from it.
struct Block {
    batch: Batch,
    persons: ByCell<Option<PersonId>>,
    /// The attributes that models take, as findings read them.
    inputs: Vec<ByCell<String>>,
    /// By model.
    requests: Vec<Request>,
    outcomes: Vec<Vec<Outcome>>,
    /// By model; empty unless predictions are saved, or labels are checked.
    outputs: Vec<Vec<Output>>,
}

/// One model's result for a row.
struct Outcome {
    observation: Observation,
    /// The predicted class, among the model's own.
    class: Option<usize>,
}

/// Makes blocks of batches.
struct Filler {
    models: Vec<(String, Arc<Inputs>)>,
    inputs: Vec<(ColumnLevels, ValueMatcher)>,
    rows_max: usize,
    selection: Selection,
    key: PersonKey,
}

/// Reads the outputs of one model.
enum Scorer {
    Classes(Box<ClassIndices>),
    Values(Regressor),
}

impl Blocks {
    /// `None` if the data, a model or the findings need whole records.
    pub(crate) fn new(scoring: &Scoring<'_>, file: &DatasetFile) -> Option<Self> {
        let observer =
            (scoring.observer).filter(|_| file.has_batches() && scoring.conditions.levels.is_none())?;
        let (mut models, mut scorers, mut rows_max) = (Vec::new(), Vec::new(), usize::MAX);
        for (Candidate { fit, .. }, indices) in scoring.candidates.iter().zip(&observer.indices) {
            rows_max = rows_max.min(fit.inputs.preparation.batch_rows_max()?);
            models.push((fit.name.clone(), Arc::clone(&fit.inputs)));
            let knows_all = |own: &ClassIndices| {
                file.summary()
                    .labels
                    .iter()
                    .all(|label| own.labels.contains_key(label))
            };
            scorers.push(Arc::new(match &fit.decoder {
                Decoder::Value(regressor) => Scorer::Values(regressor.clone()),
                _ => Scorer::Classes(Box::new(indices.clone().filter(knows_all)?)),
            }));
        }
        let filler = Filler {
            models,
            inputs: scoring.conditions.inputs.clone(),
            rows_max,
            selection: scoring.run.selection.clone(),
            key: PersonKey::new(&scoring.run.secret),
        };
        Some(Self { filler, scorers })
    }

    /// Adds all selected rows to the analysis. `advance` receives the number of new predictions.
    pub(crate) async fn evaluate(
        self,
        file: DatasetFile,
        scoring: &mut Scoring<'_>,
        advance: &(dyn Fn(usize) + Sync),
        sink: &mut Option<Sink<'_>>,
    ) -> Result<(), CommandError> {
        let (send, mut blocks) = mpsc::channel(1);
        let reader = spawn_blocking(move || self.filler.read(file, &send));
        let (candidates, keeps_outputs) = (
            scoring.candidates,
            sink.is_some() || scoring.analysis.checks_labels(),
        );
        let mut working = FuturesOrdered::new();
        let started = Instant::now();
        // A block passes the models in turn, so the time of one request decides how many blocks keep them busy.
        let (mut done, requests) = (0, u32::try_from(candidates.len()).unwrap_or(1));
        loop {
            tokio::select! {
                biased;
                Some(block) = blocks.recv(), if working.len() < at_once(started, done) => {
                    working.push_back(Block::predict(block, candidates, &self.scorers, keeps_outputs, advance));
                }
                Some(block) = working.next() => {
                    block?.add_to(scoring, sink)?;
                    done += requests;
                }
                else => return reader.await.map_err(interrupted)?,
            }
        }
    }
}

impl Filler {
    /// Sends blocks until the table ends, or nobody takes them.
    fn read(self, file: DatasetFile, send: &mpsc::Sender<Block>) -> Result<(), CommandError> {
        let spelled = self
            .models
            .iter()
            .flat_map(|(_, inputs)| inputs.preparation.spelled_columns());
        let file = file.with_spellings(&Vec::from_iter(spelled));
        let is_selected = |at| self.selection.contains(at);
        let selection = (!matches!(self.selection, Selection::All)).then_some(&is_selected as _);
        let mut sent = Ok(true);
        let mut visit = |batch| {
            // A receiver that has left has an error of its own.
            sent = self.block(batch).map(|block| send.blocking_send(block).is_ok());
            matches!(sent, Ok(true))
        };
        file.read_batches(self.rows_max, selection, &mut visit)
            .map_err(invalid)?;
        sent.map(drop)
    }

    fn block(&self, batch: Batch) -> Result<Block, CommandError> {
        let request = |(name, inputs): &(String, Arc<Inputs>)| {
            let mut unknown = Vec::new();
            let request = inputs.preparation.of_batch(&batch, &mut unknown);
            inputs.unknown().add(batch.rows(), unknown.into_iter());
            request.ok_or_else(|| invalid(format!("{name}, {}", blamed(inputs, &batch).unwrap_or_default())))
        };
        let cells = |input: &(ColumnLevels, _)| {
            batch.by_cell(&input.0.name, |_, words| input_cell(input, words).into_owned())
        };
        Ok(Block {
            requests: self.models.iter().map(request).collect::<Result<_, _>>()?,
            inputs: self.inputs.iter().map(cells).collect(),
            persons: batch.persons(&self.key),
            outcomes: Vec::new(),
            outputs: Vec::new(),
            batch,
        })
    }
}

/// The first record that cannot be given to a model, with the reason.
fn blamed(inputs: &Inputs, batch: &Batch) -> Option<String> {
    (0..batch.rows()).find_map(|row| {
        let (view, words) = &batch.record(row)?;
        let error = inputs.preparation.tensors(&[Record { view, words }]).err()?;
        Some(format!("record '{}': {error}", batch.id(row)))
    })
}

impl Block {
    /// Replaces its requests by their outcomes.
    async fn predict(
        mut self,
        candidates: &[Candidate],
        scorers: &[Arc<Scorer>],
        keeps_outputs: bool,
        advance: &(dyn Fn(usize) + Sync),
    ) -> Result<Self, CommandError> {
        let requests = std::mem::take(&mut self.requests);
        for ((candidate, scorer), mut request) in candidates.iter().zip(scorers).zip(requests) {
            let inferred = candidate
                .infer(std::mem::take(&mut request.inputs), request.records)
                .await;
            let (outputs, took) = inferred.map_err(|failure| candidate.failed(failure))?;
            if keeps_outputs {
                self.outputs.push(candidate.decoded(&request, &outputs, took)?);
            }
            let scorer = Arc::clone(scorer);
            let scored = spawn_blocking(move || {
                let outcomes = scorer.score(&self.batch, &request, &outputs)?;
                self.outcomes.push(outcomes);
                Ok(self)
            });
            self = (scored.await.map_err(interrupted)?).map_err(|error| candidate.misread(&error))?;
            advance(self.batch.rows());
        }
        Ok(self)
    }

    fn add_to(&self, scoring: &mut Scoring<'_>, sink: &mut Option<Sink<'_>>) -> Result<(), CommandError> {
        let (batch, run) = (&self.batch, scoring.run);
        let labels = batch.by_label(|label| (label.to_owned(), scoring.analysis.class(label)));
        // By model and its own class. A class without a label gets its code when it is first predicted.
        let classes = scoring.candidates.iter().map(|model| model.fit.decoder.classes());
        let mut codes = Vec::from_iter(classes.map(|classes| vec![None; classes.len()]));
        let mut cells = Vec::new();
        for row in 0..batch.rows() {
            self.score(row, scoring, &mut codes)?;
            let outputs = self.outputs.iter().filter_map(|outputs| outputs.get(row));
            if scoring.analysis.checks_labels() {
                scoring.code(outputs.clone());
            }
            let site = run.site.as_ref().and_then(|column| column.of_row(batch, row));
            let record = RecordInfo {
                person: self.persons.get(row).copied().flatten(),
                weight: run.weight.as_ref().map(|column| column.of_row(batch, row)),
                site: site.as_deref(),
            };
            scoring.begin(record)?;
            let others = scoring
                .conditions
                .others
                .iter()
                .map(|(at, _)| batch.attribute(*at, row));
            let inputs = self.inputs.iter().map(|cells| cells.get(row).map(String::as_str));
            let group = scoring.conditions.reads_group.then(|| batch.group(row));
            cells.clear();
            cells.extend(inputs.chain(others).chain(group).map(Option::unwrap_or_default));
            let (name, class) = labels.get(row).map_or(("", None), |(name, class)| (name, *class));
            scoring.analysis.add(&Row {
                label: (batch.value(row).map(Label::Value).or(class.map(Label::Class))).unwrap_or_default(),
                slices: &[0],
                scores: &scoring.scores,
                predictions: &scoring.predictions,
                observations: &scoring.observations,
                numbers: batch.numbers(row),
                cells: &cells,
                ..Row::default()
            });
            if let Some(sink) = sink {
                let truth = batch.value(row).map(|value| Target::Value(value).to_string());
                sink(Scored {
                    truth: Some(truth.map_or(name.into(), Cow::Owned).into()),
                    ..scoring.scored(batch.id(row), record, outputs)
                })?;
            }
        }
        Ok(())
    }

    /// Fills the buffers of a row.
    #[inline]
    fn score(
        &self,
        row: usize,
        scoring: &mut Scoring<'_>,
        codes: &mut [Vec<Option<Option<u16>>>],
    ) -> Result<(), CommandError> {
        scoring.scores.clear();
        scoring.predictions.clear();
        scoring.observations.clear();
        let outcomes = self.outcomes.iter().filter_map(|outcomes| outcomes.get(row));
        for ((Candidate { fit, .. }, codes), outcome) in scoring.candidates.iter().zip(codes).zip(outcomes) {
            let (score, prediction) = match outcome.observation {
                Observation::Class(observed) => {
                    let code = outcome.class.and_then(|own| {
                        let find = || scoring.analysis.class(fit.label(fit.decoder.classes().get(own)?));
                        *codes.get_mut(own)?.get_or_insert_with(find)
                    });
                    let prediction = code.map(|code| RowPrediction::Class { code, bin: None });
                    (
                        f64::from(observed.predicted == Some(observed.truth)),
                        prediction.unwrap_or_default(),
                    )
                }
                Observation::Value { target, predicted } if (predicted - target).is_finite() => {
                    ((predicted - target).abs(), RowPrediction::Value(predicted))
                }
                _ => return Err(returned_nan(&fit.name, self.batch.id(row))),
            };
            scoring.scores.push(score);
            scoring.predictions.push(prediction);
            scoring.observations.push(outcome.observation);
        }
        Ok(())
    }
}

impl Scorer {
    /// Scores with a NaN give [`Observation::Unlabelled`].
    fn score(
        &self,
        batch: &Batch,
        request: &Request,
        outputs: &[Tensor],
    ) -> Result<Vec<Outcome>, RecordError> {
        Ok(match self {
            Self::Classes(indices) => {
                let truths = batch.by_label(|label| indices.labels.get(label).copied());
                let answers = request.answers(indices.classifier.read(outputs)?)?;
                Vec::from_iter(answers.iter().enumerate().map(|(row, scores)| {
                    Outcome {
                        observation: (truths
                            .get(row)
                            .and_then(|truth| indices.observe((*truth)?, scores)))
                        .unwrap_or_default(),
                        class: scores.class(),
                    }
                }))
            }
            Self::Values(regressor) => {
                let answers = request.answers(regressor.read(outputs)?)?;
                Vec::from_iter(answers.into_iter().enumerate().map(|(row, predicted)| Outcome {
                    observation: Observation::Value {
                        target: batch.value(row).unwrap_or(f64::NAN),
                        predicted,
                    },
                    class: None,
                }))
            }
        })
    }
}

#[cfg(test)]
mod tests;
