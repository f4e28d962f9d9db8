//! Reads a dataset in chunks, off the async threads, and runs models on the chunks.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::{Duration, Instant};

use fieldmark_node_data::{DatasetFile, Source, View};
use fieldmark_prediction::DatasetSchema;
use fieldmark_results::CommandError;
use futures::StreamExt as _;
use futures::stream::FuturesOrdered;
use tokio::sync::mpsc;
use tokio::task::{JoinError, JoinHandle};

use crate::host::invalid;
use crate::runner::{Candidate, Fit, Output};

/// Most source records evaluated at a time.
pub(crate) const CHUNK: usize = 4096;
/// Bytes of views from which a chunk takes no further record.
const CHUNK_BYTES: usize = 64 << 20;
/// Chunks in progress at once, so that models have the next one while predictions are scored.
const AT_ONCE: usize = 2;
/// The same while a chunk takes less than `FAST`: two would then leave the scoring idle.
const FAST_AT_ONCE: usize = 6;
const FAST: Duration = Duration::from_millis(20);

/// How many chunks may be in progress, after `done` of them since `started`.
pub(crate) fn at_once(started: Instant, done: u32) -> usize {
    if started.elapsed() < FAST * done {
        FAST_AT_ONCE
    } else {
        AT_ONCE
    }
}

/// The error for a reading thread that did not finish.
pub(crate) fn interrupted(_: JoinError) -> CommandError {
    CommandError::new("storage", "reading the dataset was interrupted")
}

/// Which records of a dataset are evaluated.
#[derive(Debug, Clone, Default)]
pub enum Selection {
    /// Every record.
    #[default]
    All,
    /// `limit` of `all` records, evenly spaced, because files are often sorted.
    Spaced {
        /// How many are taken.
        limit: usize,
        /// How many there are.
        all: usize,
    },
    /// Those whose entry is true.
    Marked(Arc<[bool]>),
}

impl Selection {
    /// At most `limit` of `all` records.
    #[must_use]
    pub fn limited(limit: Option<u32>, all: usize) -> Self {
        let limit = limit.map(|limit| limit as usize).filter(|limit| *limit < all);
        limit.map_or(Self::All, |limit| Self::Spaced { limit, all })
    }

    /// Whether the record at this index is taken.
    #[must_use]
    pub fn contains(&self, at: usize) -> bool {
        match self {
            Self::All => true,
            Self::Spaced { limit, all } => at * limit / all != (at + 1) * limit / all,
            Self::Marked(marks) => marks.get(at) == Some(&true),
        }
    }

    /// How many of `all` records are taken.
    #[must_use]
    pub fn count(&self, all: usize) -> usize {
        match self {
            Self::All => all,
            Self::Spaced { limit, .. } => *limit,
            Self::Marked(marks) => marks.iter().filter(|is_taken| **is_taken).count(),
        }
    }

    /// Says that `--limit` left records out.
    pub(crate) fn note(&self) -> Option<String> {
        match self {
            Self::Spaced { limit, all } => {
                Some(format!("evaluating {limit} of {all} records, evenly spaced"))
            }
            _ => None,
        }
    }
}

/// A chunk of records, with the predictions of several models for their views.
#[derive(Debug)]
pub struct Predicted {
    sources: Arc<Vec<Source>>,
    /// By record, model and slice.
    outputs: Vec<Option<Output>>,
}

impl Predicted {
    /// Runs every model on the views in these slices. `advance` receives the number of new predictions.
    ///
    /// # Errors
    /// A record cannot be passed to a model, or a runner fails.
    pub async fn new(
        candidates: &[Candidate],
        slices: &[String],
        chunk: Vec<Source>,
        advance: &(dyn Fn(usize) + Sync),
    ) -> Result<Self, CommandError> {
        let sources = Arc::new(chunk);
        let count = sources.len() * candidates.len() * slices.len();
        let mut outputs = Vec::new();
        for (model, candidate) in candidates.iter().enumerate() {
            for (slice, name) in slices.iter().enumerate() {
                let predicted = candidate.outputs(&sources, name, advance).await?;
                // Those of a single model and slice are in place already.
                if predicted.len() == count {
                    return Ok(Self {
                        sources,
                        outputs: predicted,
                    });
                }
                outputs.resize(count, None);
                let has_view =
                    |(at, source): (usize, &Source)| source.views.contains_key(name.as_str()).then_some(at);
                for (at, output) in sources.iter().enumerate().filter_map(has_view).zip(predicted) {
                    if let Some(place) =
                        outputs.get_mut((at * candidates.len() + model) * slices.len() + slice)
                    {
                        *place = output;
                    }
                }
            }
        }
        Ok(Self { sources, outputs })
    }

    /// Every record with its outputs: those of each model in turn, by slice. A slice that the record lacks has none, and neither
    /// has one on which a guarded model failed.
    pub fn records(&self) -> impl Iterator<Item = (&Source, &[Option<Output>])> {
        let each = self.outputs.len() / self.sources.len().max(1);
        let outputs = move |at: usize| self.outputs.get(at * each..(at + 1) * each).unwrap_or_default();
        self.sources
            .iter()
            .enumerate()
            .map(move |(at, source)| (source, outputs(at)))
    }
}

/// A dataset that is being read.
#[derive(Debug)]
pub struct Reading {
    /// What its records have.
    pub given: DatasetSchema,
    chunks: mpsc::Receiver<Vec<Source>>,
    reader: JoinHandle<Result<(), CommandError>>,
    /// Tells the reader to go on, if it does not read ahead.
    wishes: Option<SyncSender<()>>,
    /// The reader starts when it knows which columns keep their spellings, or when this is dropped.
    spelled: Option<SyncSender<Vec<String>>>,
    /// Returns chunks to the reader, which reuses their memory.
    recycle: SyncSender<Vec<Source>>,
}

impl Reading {
    /// Reads ahead while models work. `secret` keys corrupted views.
    #[must_use]
    pub fn ahead(file: DatasetFile, secret: &[u8; 32], selection: Selection) -> Self {
        Self::start(file, secret, selection, None)
    }

    /// Reads nothing while models work. That would slow them, so one record's time would depend on the records being read.
    #[must_use]
    pub fn in_turn(file: DatasetFile, secret: &[u8; 32]) -> Self {
        let (wish, wishes) = sync_channel(1);
        Self {
            wishes: Some(wish),
            ..Self::start(file, secret, Selection::All, Some(wishes))
        }
    }

    fn start(
        file: DatasetFile,
        secret: &[u8; 32],
        selection: Selection,
        wishes: Option<Receiver<()>>,
    ) -> Self {
        let (send, chunks) = mpsc::channel(1);
        let (given, secret) = (DatasetSchema::of(&file), *secret);
        let (spelled, columns) = sync_channel::<Vec<String>>(1);
        let (recycle, recycled) = sync_channel(FAST_AT_ONCE);
        Self {
            given,
            chunks,
            reader: tokio::task::spawn_blocking(move || {
                let file = file.with_spellings(&columns.recv().unwrap_or_default());
                read(file, &secret, &selection, (&send, wishes), &recycled)
            }),
            spelled: Some(spelled),
            recycle,
            wishes: None,
        }
    }

    /// Keeps the spellings that these models need. Call it before [`Self::next`]; [`Self::predict`] does so itself.
    pub fn keep_spellings<'f>(&mut self, fits: impl Iterator<Item = &'f Fit>) {
        if let Some(spelled) = self.spelled.take() {
            // The reader is waiting for it.
            let _ = spelled.send(
                fits.flat_map(|fit| fit.inputs.preparation.spelled_columns())
                    .collect(),
            );
        }
    }

    /// The next chunk.
    pub async fn next(&mut self) -> Option<Vec<Source>> {
        self.spelled = None;
        if let Some(wishes) = &self.wishes {
            // A reader that has ended takes none.
            let _ = wishes.try_send(());
        }
        self.chunks.recv().await
    }

    /// Runs the models on all remaining records, and passes the chunks to `take` in order.
    ///
    /// # Errors
    /// Those of the reader, of [`Predicted::new`] and of `take`.
    pub async fn predict(
        mut self,
        candidates: &[Candidate],
        slices: &[String],
        advance: &(dyn Fn(usize) + Sync),
        mut take: impl FnMut(&Predicted) -> Result<(), CommandError>,
    ) -> Result<(), CommandError> {
        self.keep_spellings(candidates.iter().map(|candidate| &candidate.fit));
        let (mut working, mut is_read) = (FuturesOrdered::new(), false);
        let started = Instant::now();
        let mut done = 0;
        // Models of structured kinds use all cores, so only one may work at a time.
        let is_serial = candidates
            .iter()
            .any(|candidate| candidate.fit.decoder.structured().is_some());
        loop {
            let at_once = if is_serial { 1 } else { at_once(started, done) };
            let predicted = tokio::select! {
                chunk = self.next(), if !is_read && working.len() < at_once => {
                    is_read = chunk.is_none();
                    working.extend(chunk.map(|chunk| Predicted::new(candidates, slices, chunk, advance)));
                    continue;
                }
                Some(predicted) = working.next() => predicted?,
                else => break,
            };
            take(&predicted)?;
            done += 1;
            // Shorter chunks have large records, which are better freed at once.
            if let Some(sources) = Arc::into_inner(predicted.sources).filter(|sources| sources.len() == CHUNK)
            {
                let _ = self.recycle.try_send(sources);
            }
        }
        drop(working);
        self.finish().await
    }

    /// Waits for the reader.
    ///
    /// # Errors
    /// The dataset could not be read to its end.
    pub async fn finish(self) -> Result<(), CommandError> {
        drop((self.chunks, self.wishes, self.spelled));
        self.reader.await.map_err(interrupted)?
    }
}

fn read(
    file: DatasetFile,
    secret: &[u8; 32],
    selection: &Selection,
    (send, wishes): (&mpsc::Sender<Vec<Source>>, Option<Receiver<()>>),
    recycled: &Receiver<Vec<Source>>,
) -> Result<(), CommandError> {
    // Records beyond `filled` are those of a recycled chunk, and are overwritten.
    let (mut chunk, mut filled, mut bytes) = (Vec::new(), 0, 0);
    let mut records = file.records_with(secret).map_err(invalid)?;
    for at in 0.. {
        if chunk.capacity() == 0 {
            if wishes.as_ref().is_some_and(|wishes| wishes.recv().is_err()) {
                return Ok(());
            }
            chunk = recycled.try_recv().unwrap_or_else(|_| Vec::with_capacity(CHUNK));
        }
        let Some(source) = records.read_into(&mut chunk, filled).map_err(invalid)? else {
            break;
        };
        if !selection.contains(at) {
            continue;
        }
        bytes += source.views.values().map(View::bytes).sum::<usize>();
        filled += 1;
        if filled == CHUNK || bytes >= CHUNK_BYTES {
            chunk.truncate(filled);
            (filled, bytes) = (0, 0);
            if send.blocking_send(std::mem::take(&mut chunk)).is_err() {
                return Ok(());
            }
        }
    }
    chunk.truncate(filled);
    if !chunk.is_empty() {
        // The other side left only when it already has an error of its own.
        let _ = send.blocking_send(chunk);
    }
    Ok(())
}
