//! Evaluates a table of numbers and categories in blocks of columns: the inputs of each model, class codes and persons. A row
//! becomes a record only if it has a new category, and never a prediction with strings.
//!
//! One thread fills blocks, others score the models' outputs, and the caller adds the rows to the analysis in their order. The
//! requests and the result are those of [`crate::reading`], which takes all other data, and every private task.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Instant;

use fieldmark_eval::{Label, RecordInfo, Row, RowPrediction};
use fieldmark_fl::registry::Observation;
use fieldmark_node_data::{DatasetFile, NumericRow};
use fieldmark_prediction::conditions::ValueMatcher;
use fieldmark_prediction::{
    BlockInputs, ByCell, DatasetSchema, Decoder, DistinctCells, RecordError, Regressor, Request,
};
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
use crate::observer::{ClassIndex, ClassIndices};
use crate::reading::{CHUNK, CHUNK_BYTES, Selection, at_once, interrupted};
use crate::runner::{Candidate, Inputs, returned_nan};
use crate::scoring::Scoring;

/// The evaluation of a table of which every model takes numbers and categories.
pub(crate) struct Blocks {
    filler: Filler,
    /// By model.
    scorers: Vec<Arc<Scorer>>,
}

/// Consecutive rows, by column.
#[derive(Default)]
struct Block {
    /// Each ends with a line break, which no id contains. Only errors read them.
    ids: Vec<u8>,
    classes: Vec<u16>,
    values: Vec<f64>,
    persons: Vec<Option<PersonId>>,
    /// The features that findings read, row by row.
    ranged: Vec<f64>,
    /// The attributes that findings read, row by row, and where each ends.
    cells: String,
    cell_ends: Vec<usize>,
    /// By model.
    requests: Vec<Request>,
    outcomes: Vec<Vec<Outcome>>,
}

/// One model's result for a row.
struct Outcome {
    observation: Observation,
    /// The predicted class, among the model's own.
    class: Option<usize>,
}

/// Makes blocks of rows.
struct Filler {
    models: Vec<FilledModel>,
    distinct: DistinctCells,
    ranged_width: usize,
    /// The attributes that findings read: those that models take, and the indices of the others.
    inputs: Vec<((ColumnLevels, ValueMatcher), ByCell<String>)>,
    attributes: Vec<usize>,
    /// A request ends where one of records would, because a model's output can depend on the other rows of its batch.
    chunk_rows: usize,
    request_rows: usize,
    selection: Selection,
    secret: [u8; 32],
}

/// What the current block has for one model.
struct FilledModel {
    name: String,
    block: BlockInputs,
    /// Columns with a category that it does not know. They are counted together with their rows.
    unknown: Vec<(String, String)>,
    inputs: Arc<Inputs>,
}

/// Reads the outputs of one model.
enum Scorer {
    /// With the class of each code.
    Classes(Box<ClassIndices>, Vec<ClassIndex>),
    Values(Regressor),
}

impl Blocks {
    /// `None` if the data, a model or the analysis needs whole records.
    pub(crate) fn new(scoring: &Scoring<'_>, file: &DatasetFile) -> Option<Self> {
        let observer = scoring
            .observer
            .filter(|_| file.has_numeric_rows() && !scoring.needs_records())?;
        let row_bytes = file.summary().columns.len() * size_of::<f64>();
        let chunk_rows = CHUNK_BYTES.div_ceil(row_bytes.max(1)).min(CHUNK);
        let mut distinct = DistinctCells::new(&DatasetSchema::of(file))?;
        let mut models = Vec::new();
        let mut scorers = Vec::new();
        for (Candidate { fit, .. }, indices) in scoring.candidates.iter().zip(&observer.indices) {
            models.push(FilledModel {
                name: fit.name.clone(),
                block: fit.inputs.preparation.in_blocks(row_bytes, &mut distinct)?,
                unknown: Vec::new(),
                inputs: Arc::clone(&fit.inputs),
            });
            scorers.push(Arc::new(if let Decoder::Value(regressor) = &fit.decoder {
                Scorer::Values(regressor.clone())
            } else {
                let indices = indices.as_ref()?;
                let classes = file
                    .summary()
                    .labels
                    .iter()
                    .map(|label| indices.labels.get(label).copied());
                Scorer::Classes(Box::new(indices.clone()), classes.collect::<Option<_>>()?)
            }));
        }
        let request_rows = models
            .iter()
            .map(|model| model.block.rows_max)
            .min()?
            .min(chunk_rows);
        let inputs = scoring.conditions.inputs.iter();
        let filler = Filler {
            models,
            inputs: inputs
                .map(|input| (input.clone(), distinct.cache(&input.0.name)))
                .collect(),
            distinct,
            request_rows,
            ranged_width: scoring.conditions.width,
            attributes: scoring.conditions.others.iter().map(|(at, _)| *at).collect(),
            chunk_rows,
            selection: scoring.run.selection.clone(),
            secret: scoring.run.secret,
        };
        Some(Self { filler, scorers })
    }

    /// Adds all selected rows to the analysis. `advance` receives the number of new predictions.
    pub(crate) async fn evaluate(
        self,
        file: DatasetFile,
        scoring: &mut Scoring<'_>,
        advance: &(dyn Fn(usize) + Sync),
    ) -> Result<(), CommandError> {
        let (send, mut blocks) = mpsc::channel(1);
        let reader = spawn_blocking(move || self.filler.read(file, &send));
        let candidates = scoring.candidates;
        let mut working = FuturesOrdered::new();
        let started = Instant::now();
        // A block passes the models in turn, so the time of one request decides how many blocks keep them busy.
        let (mut done, requests) = (0, u32::try_from(candidates.len()).unwrap_or(1));
        loop {
            tokio::select! {
                biased;
                Some(block) = blocks.recv(), if working.len() < at_once(started, done) => {
                    working.push_back(Block::predict(block, candidates, &self.scorers, advance));
                }
                Some(block) = working.next() => {
                    block?.add_to(scoring)?;
                    done += requests;
                }
                else => return reader.await.map_err(interrupted)?,
            }
        }
    }
}

impl Filler {
    /// Sends blocks until the table ends, or nobody takes them.
    fn read(mut self, file: DatasetFile, send: &mpsc::Sender<Block>) -> Result<(), CommandError> {
        let spelled = self
            .models
            .iter()
            .flat_map(|model| model.inputs.preparation.spelled_columns());
        let file = file.with_spellings(&Vec::from_iter(spelled));
        let secret = self.secret;
        let mut block = Block::default();
        let mut indices = 0..;
        let mut in_chunk = 0;
        let mut pushed = Ok(());
        let mut visit = |row: &NumericRow<'_>| {
            if !indices.next().is_some_and(|at| self.selection.contains(at)) {
                return true;
            }
            pushed = self.push(&mut block, row);
            in_chunk = if in_chunk + 1 < self.chunk_rows {
                in_chunk + 1
            } else {
                0
            };
            let is_full = in_chunk == 0 || block.persons.len() == self.request_rows;
            pushed.is_ok() && (!is_full || self.send(&mut block, send))
        };
        file.read_numeric_rows(&secret, &mut visit).map_err(invalid)?;
        if pushed.is_ok() && !block.persons.is_empty() {
            self.send(&mut block, send);
        }
        pushed
    }

    fn push(&mut self, block: &mut Block, row: &NumericRow<'_>) -> Result<(), CommandError> {
        if block.persons.is_empty() {
            block.ranged.reserve_exact(self.chunk_rows * self.ranged_width);
        }
        block.ids.extend_from_slice(row.id);
        block.ids.push(b'\n');
        block.classes.push(row.class);
        block.values.push(row.value);
        block.persons.push(row.person);
        block
            .ranged
            .extend_from_slice(row.numbers.get(..self.ranged_width).unwrap_or_default());
        let coded = self.distinct.next(row);
        for (input, cache) in &mut self.inputs {
            block
                .cells
                .push_str(cache.get(&coded, |record| input_cell(input, record.words).into_owned()));
            block.cell_ends.push(block.cells.len());
        }
        for at in &self.attributes {
            block.cells.extend(row.attributes.get(*at).copied().flatten());
            block.cell_ends.push(block.cells.len());
        }
        for FilledModel {
            name, block, unknown, ..
        } in &mut self.models
        {
            let id = || String::from_utf8_lossy(row.id);
            block
                .push(&coded, &mut |column, word| {
                    unknown.push((column.to_owned(), word.to_owned()))
                })
                .map_err(|error| invalid(format!("{name}, record '{}': {error}", id())))?;
        }
        Ok(())
    }

    /// False if the receiver has left, which then has an error of its own.
    fn send(&mut self, block: &mut Block, send: &mpsc::Sender<Block>) -> bool {
        let rows = block.persons.len();
        for model in &mut self.models {
            model.inputs.unknown().add(rows, model.unknown.drain(..));
            block.requests.push(model.block.request(rows));
        }
        send.blocking_send(std::mem::take(block)).is_ok()
    }
}

impl Block {
    /// Replaces its requests by their outcomes.
    async fn predict(
        mut self,
        candidates: &[Candidate],
        scorers: &[Arc<Scorer>],
        advance: &(dyn Fn(usize) + Sync),
    ) -> Result<Self, CommandError> {
        let requests = std::mem::take(&mut self.requests);
        for ((candidate, scorer), mut request) in candidates.iter().zip(scorers).zip(requests) {
            let inferred = candidate
                .infer(std::mem::take(&mut request.inputs), request.records)
                .await;
            let (outputs, _) = inferred.map_err(|failure| candidate.failed(failure))?;
            let scorer = Arc::clone(scorer);
            let scored = spawn_blocking(move || {
                let outcomes = scorer.score(&self, &request, &outputs)?;
                self.outcomes.push(outcomes);
                Ok(self)
            });
            let failed =
                |error: RecordError| CommandError::new("runner", format!("{}: {error}", candidate.fit.name));
            self = scored.await.map_err(interrupted)?.map_err(failed)?;
            advance(self.persons.len());
        }
        Ok(self)
    }

    fn add_to(&self, scoring: &mut Scoring<'_>) -> Result<(), CommandError> {
        let (mut scores, mut predictions, mut observations) = (Vec::new(), Vec::new(), Vec::new());
        // By model and its own class. A class without a label gets its code when it is first predicted.
        let mut codes = Vec::from_iter(
            scoring
                .candidates
                .iter()
                .map(|model| vec![None; model.fit.decoder.classes().len()]),
        );
        let mut ranged = self.ranged.chunks(scoring.conditions.width.max(1));
        let cells = self.cells();
        let mut cells =
            cells.chunks((scoring.conditions.inputs.len() + scoring.conditions.others.len()).max(1));
        for (at, (class, person)) in self.classes.iter().zip(&self.persons).enumerate() {
            let mut label = Label::Class(*class);
            let outcomes = self.outcomes.iter().filter_map(|outcomes| outcomes.get(at));
            for ((Candidate { fit, .. }, codes), outcome) in
                scoring.candidates.iter().zip(&mut codes).zip(outcomes)
            {
                match outcome.observation {
                    Observation::Class(observed) => {
                        let code = outcome.class.and_then(|own| {
                            let find = || scoring.analysis.class(fit.label(fit.decoder.classes().get(own)?));
                            *codes.get_mut(own)?.get_or_insert_with(find)
                        });
                        scores.push(f64::from(observed.predicted == Some(observed.truth)));
                        predictions.push(code.map_or(RowPrediction::Other, |code| RowPrediction::Class {
                            code,
                            bin: None,
                        }));
                    }
                    Observation::Value { target, predicted } if (predicted - target).is_finite() => {
                        label = Label::Value(target);
                        scores.push((predicted - target).abs());
                        predictions.push(RowPrediction::Value(predicted));
                    }
                    _ => return Err(returned_nan(&fit.name, &self.id(at))),
                }
                observations.push(outcome.observation);
            }
            scoring.analysis.begin(RecordInfo {
                person: *person,
                ..RecordInfo::default()
            })?;
            scoring.analysis.add(&Row {
                label,
                slices: &[0],
                scores: &scores,
                predictions: &predictions,
                observations: &observations,
                numbers: ranged.next().unwrap_or_default(),
                cells: cells.next().unwrap_or_default(),
                ..Row::default()
            });
            scores.clear();
            predictions.clear();
            observations.clear();
        }
        Ok(())
    }

    fn cells(&self) -> Vec<&str> {
        let starts = [&0].into_iter().chain(&self.cell_ends);
        let cell = |(start, end): (&usize, &usize)| self.cells.get(*start..*end).unwrap_or_default();
        starts.zip(&self.cell_ends).map(cell).collect()
    }

    fn id(&self, at: usize) -> Cow<'_, str> {
        String::from_utf8_lossy(self.ids.split(|byte| *byte == b'\n').nth(at).unwrap_or_default())
    }
}

impl Scorer {
    /// Scores with a NaN give [`Observation::Unlabelled`].
    fn score(
        &self,
        block: &Block,
        request: &Request,
        outputs: &[Tensor],
    ) -> Result<Vec<Outcome>, RecordError> {
        Ok(match self {
            Self::Classes(indices, classes) => {
                let answers = request.answers(indices.classifier.read(outputs)?)?;
                Vec::from_iter(answers.iter().zip(&block.classes).map(|(scores, code)| {
                    Outcome {
                        observation: (classes.get(usize::from(*code)))
                            .and_then(|truth| indices.observe(*truth, scores))
                            .unwrap_or_default(),
                        class: scores.class(),
                    }
                }))
            }
            Self::Values(regressor) => {
                let answers = request.answers(regressor.read(outputs)?)?;
                Vec::from_iter(
                    answers
                        .iter()
                        .zip(&block.values)
                        .map(|(&predicted, &target)| Outcome {
                            observation: Observation::Value { target, predicted },
                            class: None,
                        }),
                )
            }
        })
    }
}

#[cfg(test)]
mod tests;
