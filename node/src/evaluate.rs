//! Runs models on private datasets: for tasks, whose reports leave this node ([`private`]), and for its owner alone
//! ([`compare`]).
//!
//! Every prediction is made by an isolated runner. What the model returns is hostile until its shape
//! and its numbers are checked here.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

use fieldmark_fl::schema::ViewOutcome;
use fieldmark_ledger::tasks;
use fieldmark_node_core::datasets::{self, Pinned};
use fieldmark_node_core::io::{CommandError, Dataset};
use fieldmark_node_data::{DataError, DatasetFile, ReadOptions, Source, View};
use fieldmark_prediction::DatasetSchema;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::task::Statistic;
use futures::StreamExt as _;
use futures::stream::FuturesOrdered;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::core_thread::now_ms;
use crate::handle::NodeHandle;

mod answers;
#[cfg(test)]
mod audit;
mod candidate;
mod compare;
mod errors;
mod judge;
pub(crate) mod pace;
mod private;
mod progress;
mod rounds;
mod rows;
mod served;

pub use answers::{Answers, answers};
use candidate::{Candidate, Fit};
pub use compare::{Entrant, compare};
use judge::Question;
pub(crate) use private::{Tried, measure, trial};
pub(crate) use progress::Evaluations;
pub(crate) use rounds::{Learners, learn, never_trains, prepare};
pub use rows::{Row, rows};
pub(crate) use served::input as kept_input;

/// Most source records evaluated at a time.
const CHUNK: usize = 4096;
/// Bytes of views from which on a chunk takes no further record.
const CHUNK_BYTES: usize = 64 << 20;
/// Chunks of records that are worked on at once, so that models have the next one while answers are judged.
const AT_ONCE: usize = 2;

/// Whether another try may get further: where no process could be had, or the store did not answer.
pub(crate) fn may_pass(error: &CommandError) -> bool {
    matches!(error.code, "runner" | "storage")
}

/// Whether the window of a batch is still open.
pub(crate) fn is_open(node: &NodeHandle, batch: BatchId) -> bool {
    let view = tasks::task(&node.store, &batch.task);
    matches!(view, Ok(Some(view)) if now_ms() < view.task.closes_at_ms)
}

fn storage(error: impl std::fmt::Display) -> CommandError {
    CommandError::new("storage", error.to_string())
}

/// Source records, and what the candidates made of their views.
struct Judged {
    sources: Arc<Vec<Source>>,
    /// By record, candidate and slice.
    views: Vec<Option<ViewOutcome>>,
}

impl Judged {
    async fn new(
        candidates: &[Candidate],
        question: &Question<'_>,
        chunk: Vec<Source>,
    ) -> Result<Self, CommandError> {
        let sources = Arc::new(chunk);
        let (models, slices) = (candidates.len(), question.slices.len());
        let mut views = vec![None; sources.len() * models * slices];
        for (model, candidate) in candidates.iter().enumerate() {
            for (slice, name) in question.slices.iter().enumerate() {
                let has_view = |at: &usize| {
                    sources
                        .get(*at)
                        .is_some_and(|source| source.views.contains_key(name.as_str()))
                };
                let records: Vec<usize> = (0..sources.len()).filter(has_view).collect();
                let said = candidate.answers(&sources, name, records.clone()).await?;
                for (&at, (said, outlying)) in records.iter().zip(said) {
                    let Some(source) = sources.get(at) else { continue };
                    let view = question.view(
                        candidate.fit.reader.classes(),
                        &candidate.fit.target(source),
                        &said,
                    );
                    let fail = |e| CommandError::new("runner", format!("{}: {e}", candidate.fit.name));
                    if let Some(place) = views.get_mut((at * models + model) * slices + slice) {
                        *place = Some(ViewOutcome {
                            outlying,
                            ..view.map_err(fail)?
                        });
                    }
                }
            }
        }
        Ok(Self { sources, views })
    }

    /// Every record with its views: those of each candidate in turn, by slice.
    fn records(&self) -> impl Iterator<Item = (&Source, &[Option<ViewOutcome>])> {
        let each = self.views.len() / self.sources.len().max(1);
        let views = move |at: usize| self.views.get(at * each..(at + 1) * each).unwrap_or_default();
        self.sources
            .iter()
            .enumerate()
            .map(move |(at, source)| (source, views(at)))
    }
}

/// A dataset that is read in chunks, off the async threads.
struct Reading {
    /// What its records have.
    given: DatasetSchema,
    chunks: mpsc::Receiver<Vec<Source>>,
    reader: JoinHandle<Result<(), CommandError>>,
    /// Tells the reader to go on, where it does not read ahead.
    wishes: Option<SyncSender<()>>,
}

impl Reading {
    /// Reads a dataset ahead while models work.
    async fn open(node: &NodeHandle, data: &Dataset) -> Result<Self, CommandError> {
        Ok(Self::ahead(file(node, data).await?, &node.home.dataset_secret))
    }

    /// Reads a file ahead while models work.
    fn ahead(file: DatasetFile, secret: &[u8; 32]) -> Self {
        Self::start(file, secret, None)
    }

    /// Reads nothing while models work: that would make them slower, and one record tell of those that are read.
    async fn in_turn(node: &NodeHandle, data: &Dataset) -> Result<Self, CommandError> {
        let (wish, wishes) = sync_channel(1);
        let reading = Self::start(file(node, data).await?, &node.home.dataset_secret, Some(wishes));
        Ok(Self {
            wishes: Some(wish),
            ..reading
        })
    }

    fn start(file: DatasetFile, secret: &[u8; 32], wishes: Option<Receiver<()>>) -> Self {
        let (send, chunks) = mpsc::channel(1);
        let (given, secret) = (DatasetSchema::of(&file), *secret);
        Self {
            given,
            chunks,
            reader: tokio::task::spawn_blocking(move || read(file, &secret, (&send, wishes))),
            wishes: None,
        }
    }

    async fn next(&mut self) -> Option<Vec<Source>> {
        if let Some(wishes) = &self.wishes {
            // A reader that has ended takes none.
            let _ = wishes.try_send(());
        }
        self.chunks.recv().await
    }

    /// Asks models about all of it, and gives the records with what they made of them, in their order.
    async fn judge(
        mut self,
        candidates: &[Candidate],
        question: &Question<'_>,
        mut take: impl FnMut(&Judged),
    ) -> Result<(), CommandError> {
        let (mut working, mut is_read) = (FuturesOrdered::new(), false);
        loop {
            let judged = tokio::select! {
                chunk = self.next(), if !is_read && working.len() < AT_ONCE => {
                    is_read = chunk.is_none();
                    working.extend(chunk.map(|chunk| Judged::new(candidates, question, chunk)));
                    continue;
                }
                Some(judged) = working.next() => judged?,
                else => break,
            };
            take(&judged);
        }
        drop(working);
        self.finish().await
    }

    /// Whether it was read to its end.
    async fn finish(self) -> Result<(), CommandError> {
        drop((self.chunks, self.wishes));
        ended(self.reader).await
    }
}

async fn ended(reader: JoinHandle<Result<(), CommandError>>) -> Result<(), CommandError> {
    reader.await.unwrap_or_else(|_| Err(interrupted()))
}

fn interrupted() -> CommandError {
    storage("reading the dataset was interrupted")
}

/// How a release is asked about a dataset.
fn fit(
    node: &NodeHandle,
    id: RecordId,
    data: &Dataset,
    (given, question): (&DatasetSchema, &Question<'_>),
) -> Result<Fit, CommandError> {
    let bins = match question.extra.collected.contains(&Statistic::InputDrift) {
        true => node.runners.input_bins(&node.runners.release(id)?),
        false => None,
    };
    let signature = node.runners.signature(id)?;
    Fit::new(&signature, bins, (&data.name, &data.labels), given, question)
}

fn unreadable(error: DataError) -> CommandError {
    CommandError::new("invalid", error.to_string())
}

/// The file of a dataset, if it is still what was added.
///
/// # Errors
/// `invalid` for a file that cannot be read, `conflict` for one that has changed.
pub fn unchanged(
    data: &Dataset,
    open: impl FnOnce(&ReadOptions) -> Result<DatasetFile, DataError>,
) -> Result<DatasetFile, CommandError> {
    let mut reading = ReadOptions::of_note(&data.reading).map_err(|e| {
        storage(format!(
            "cannot read the stored read options of dataset '{}': {e}",
            data.name
        ))
    })?;
    reading.ignores_copies = true;
    let file = open(&reading).map_err(unreadable)?;
    if file.summary().version != data.version {
        let message = format!(
            "{} changed since it was added as dataset '{}'; add it again with `fieldmark data add`",
            data.path, data.name
        );
        return Err(CommandError::new("conflict", message));
    }
    Ok(file)
}

pub(crate) async fn file(node: &NodeHandle, data: &Dataset) -> Result<DatasetFile, CommandError> {
    let (data, checked) = (data.clone(), Arc::clone(&node.checked));
    let opened =
        tokio::task::spawn_blocking(move || unchanged(&data, |reading| checked.open(&data.path, reading)));
    opened.await.unwrap_or_else(|_| Err(interrupted()))
}

fn read(
    file: DatasetFile,
    secret: &[u8; 32],
    (send, wishes): (&mpsc::Sender<Vec<Source>>, Option<Receiver<()>>),
) -> Result<(), CommandError> {
    let (mut chunk, mut bytes) = (Vec::new(), 0);
    let mut records = file.records_with(secret).map_err(unreadable)?;
    loop {
        if chunk.is_empty() && wishes.as_ref().is_some_and(|wishes| wishes.recv().is_err()) {
            return Ok(());
        }
        let Some(source) = records.next() else { break };
        let source = source.map_err(unreadable)?;
        bytes += source.views.values().map(View::bytes).sum::<usize>();
        chunk.push(source);
        let is_full = chunk.len() == CHUNK || bytes >= CHUNK_BYTES;
        if is_full && send.blocking_send(std::mem::take(&mut chunk)).is_err() {
            return Ok(());
        }
        bytes = if is_full { 0 } else { bytes };
    }
    if !chunk.is_empty() {
        // The other side left only when it already has an error of its own.
        let _ = send.blocking_send(chunk);
    }
    Ok(())
}

/// The dataset that a task was joined with, as long as it is the same.
fn joined(node: &NodeHandle, dataset: &Pinned) -> Result<Dataset, CommandError> {
    datasets::pinned(&node.store, dataset).map_err(storage)?
}

/// The dataset called `name`.
pub(crate) fn find(node: &NodeHandle, name: &str) -> Result<Dataset, CommandError> {
    let data = datasets::dataset(&node.store, name).map_err(storage)?;
    let missing = || {
        CommandError::new(
            "not-found",
            format!("dataset '{name}' not found; `fieldmark data list` lists the datasets"),
        )
    };
    data.ok_or_else(missing)
}
