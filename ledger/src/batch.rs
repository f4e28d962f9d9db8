//! What a task's committee has published about its batch, and how far that is.
//!
//! Of each seat only what its own node key signed for its own identity is read, and only what counts
//! ([`crate::effect`]); of several records of one kind the first in log order. A Transcript counts as it
//! is. A ShareCommitment counts when it cites the Transcript that all k seats agree on and that reaches
//! the task's minimum batch. An AggregateShare counts when it opens its seat's commitment. An Aggregate
//! counts when a seat signed it and it cites exactly the k shares in committee order: it is only
//! compared with the sum. An Abort counts while no share does. A complete result survives the end of a seat's log (`retained.rs`).
//!
//! The sum itself is computed elsewhere, from the shares: this package knows no field arithmetic. A share in a blob counts
//! by its hash and length, whether or not this node has its bytes.

use fieldmark_protocol::aggregation::{
    Abort, Aggregate, AggregateShare, BatchId, ShareCommitment, Transcript,
};
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::{Aggregator, Task};
use fieldmark_protocol::{Kind, PublicKey, RecordId};

use crate::effect::Effects;
use crate::index::{self, Index};
use crate::log;
use crate::payload::Body;
use crate::tasks::{TaskView, task_view};

mod contradictions;
mod ending;
pub(crate) mod retained;

pub use contradictions::Contradiction;
pub use ending::{Ending, ending, endings};

/// Most records of one kind that are looked at per seat; an honest one publishes one.
pub const RECORDS_PER_SEAT_MAX: usize = 16;

/// How far a batch is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Phase {
    /// Nothing is published yet.
    Open,
    /// Some Transcripts are, and they agree.
    Transcripts,
    /// All k Transcripts are equal; no share is public.
    Commitments,
    /// Some shares are public, not all: the batch counts as released, and the others are silent.
    Shares,
    /// All k shares are public.
    Released,
    /// Ended before any share was public.
    Aborted,
    /// Two Transcripts differ.
    Disagreement,
}

/// A record of a batch, decoded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BatchRecord<T> {
    pub id: RecordId,
    pub author: PublicKey,
    pub value: T,
}

/// One aggregator and what it published.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Seat {
    /// Who sits here.
    pub aggregator: Aggregator,
    pub transcript: Option<BatchRecord<Transcript>>,
    /// Its ShareCommitment, if it counts.
    pub commitment: Option<BatchRecord<ShareCommitment>>,
    /// Its AggregateShare, if it counts.
    pub share: Option<BatchRecord<AggregateShare>>,
    /// Whether its share lies beyond the end of its log, because its key was revoked or its log forked.
    pub is_displaced: bool,
}

impl Seat {
    /// Ids of its Transcript, ShareCommitment and AggregateShare, as far as they count.
    pub fn records(&self) -> impl Iterator<Item = RecordId> {
        let transcript = self.transcript.as_ref().map(|held| held.id);
        let commitment = self.commitment.as_ref().map(|held| held.id);
        [transcript, commitment, self.share.as_ref().map(|held| held.id)]
            .into_iter()
            .flatten()
    }
}

/// A batch as this node sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BatchView {
    pub batch: BatchId,
    /// The committee, leader first; empty when the task is not held or has another window.
    pub seats: Vec<Seat>,
    /// Digest of the Transcript that all seats agree on, if it reaches the minimum batch.
    pub agreed: Option<ContentHash>,
    /// Aggregates that count, by seat; equal ones are all listed.
    pub aggregates: Vec<BatchRecord<Aggregate>>,
    /// Aborts by those who may abort, by id, whether or not they came in time.
    pub aborts: Vec<BatchRecord<Abort>>,
    /// Seats that published two values where one is due.
    pub contradictions: Vec<Contradiction>,
    /// How far it is.
    pub phase: Phase,
}

impl BatchView {
    /// The Transcript that all seats agree on, if it reaches the minimum batch.
    #[must_use]
    pub fn transcript(&self) -> Option<&Transcript> {
        self.agreed?;
        self.seats.first()?.transcript.as_ref().map(|held| &held.value)
    }

    /// All k Transcripts, in committee order, if they are there, equal or not.
    #[must_use]
    pub fn transcripts(&self) -> Option<Vec<&BatchRecord<Transcript>>> {
        self.all(|seat| seat.transcript.as_ref())
    }

    /// All k ShareCommitments, in committee order, if they are there.
    #[must_use]
    pub fn commitments(&self) -> Option<Vec<&BatchRecord<ShareCommitment>>> {
        self.all(|seat| seat.commitment.as_ref())
    }

    /// All k AggregateShares, in committee order, if they are there.
    #[must_use]
    pub fn shares(&self) -> Option<Vec<&BatchRecord<AggregateShare>>> {
        self.all(|seat| seat.share.as_ref())
    }

    fn all<'v, T>(
        &'v self,
        part: impl Fn(&'v Seat) -> Option<&'v BatchRecord<T>>,
    ) -> Option<Vec<&'v BatchRecord<T>>> {
        if self.seats.is_empty() {
            None
        } else {
            self.seats.iter().map(part).collect()
        }
    }

    /// The records of all seats, as a cosignature lists them.
    #[must_use]
    pub fn records(&self) -> Vec<RecordId> {
        self.seats.iter().flat_map(Seat::records).collect()
    }

    /// Whether the result has a share from beyond the end of a log.
    #[must_use]
    pub fn is_displaced(&self) -> bool {
        self.seats.iter().any(|seat| seat.is_displaced)
    }

    /// Whether seats published aggregates that differ. The result follows from the shares all the same.
    #[must_use]
    pub fn aggregates_differ(&self) -> bool {
        let first = self.aggregates.first();
        first.is_some_and(|first| self.aggregates.iter().any(|other| other.value != first.value))
    }

    /// Whether any share is public.
    #[must_use]
    pub fn any_share(&self) -> bool {
        self.seats.iter().any(|seat| seat.share.is_some())
    }

    /// Seats whose share is missing although another's is public. They may still complete the batch
    /// with the share they committed to.
    #[must_use]
    pub fn silent(&self) -> Vec<usize> {
        let silent = self
            .seats
            .iter()
            .enumerate()
            .filter(|(_, seat)| seat.share.is_none());
        if self.any_share() {
            silent.map(|(seat, _)| seat).collect()
        } else {
            Vec::new()
        }
    }
}

/// The batch as this node sees it.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn batch(store: &dyn Read, batch: BatchId) -> Result<BatchView, StoreError> {
    let effects = Effects::new(store);
    let task = task_view(&effects, &batch.task)?.filter(|task| task.task.window == batch.window);
    match task {
        Some(task) => view(&effects, &task),
        None => Ok(empty(batch)),
    }
}

fn empty(batch: BatchId) -> BatchView {
    let (seats, aggregates, aborts) = (Vec::new(), Vec::new(), Vec::new());
    BatchView {
        batch,
        seats,
        agreed: None,
        aggregates,
        aborts,
        contradictions: Vec::new(),
        phase: Phase::Open,
    }
}

/// The batch of a task that counts.
pub(crate) fn view(effects: &Effects<'_>, task: &TaskView) -> Result<BatchView, StoreError> {
    let mut view = empty(task.batch());
    for aggregator in &task.task.committee {
        let transcript = first(effects, &view, aggregator, Kind::Transcript, |body| match body {
            Body::Transcript(transcript) => Some(transcript),
            _ => None,
        })?;
        view.seats.push(Seat {
            aggregator: *aggregator,
            transcript,
            commitment: None,
            share: None,
            is_displaced: false,
        });
    }
    view.agreed = agreed(&view, &task.task);
    if let Some(digest) = view.agreed {
        let mut seats = std::mem::take(&mut view.seats);
        for seat in &mut seats {
            seat.commitment = commitment(effects, &view, &seat.aggregator, digest)?;
            if let Some(commitment) = &seat.commitment {
                seat.share = share(effects, &view, &seat.aggregator, &commitment.value)?;
            }
        }
        view.seats = seats;
    }
    if view.shares().is_none()
        && let Some(seats) = retained::certified_seats(effects, task.id)?
    {
        view.seats = seats;
        view.agreed = agreed(&view, &task.task);
    }
    view.aggregates = aggregates(effects, &view)?;
    view.aborts = aborts(effects, task)?;
    view.contradictions = contradictions::contradictions(effects, &view)?;
    view.phase = phase(&view);
    Ok(view)
}

/// The digest that all seats agree on, if their number of reports is enough for a release.
fn agreed(view: &BatchView, task: &Task) -> Option<ContentHash> {
    let transcripts = view.transcripts()?;
    let first = transcripts.first()?;
    let is_common = transcripts.iter().all(|t| t.value == first.value);
    (is_common && is_releasable(&first.value, task)).then(|| first.value.digest())
}

fn is_releasable(transcript: &Transcript, task: &Task) -> bool {
    let has_room = !task.is_per_site() || transcript.count <= task.reports_max();
    transcript.count >= task.reports_needed()
        && has_room
        && transcript.group_seed.is_some() == task.has_groups()
}

fn commitment(
    effects: &Effects<'_>,
    view: &BatchView,
    aggregator: &Aggregator,
    digest: ContentHash,
) -> Result<Option<BatchRecord<ShareCommitment>>, StoreError> {
    let first = first(
        effects,
        view,
        aggregator,
        Kind::ShareCommitment,
        |body| match body {
            Body::Commitment(commitment) => Some(commitment),
            _ => None,
        },
    )?;
    Ok(first.filter(|commitment| commitment.value.transcript == digest))
}

fn share(
    effects: &Effects<'_>,
    view: &BatchView,
    aggregator: &Aggregator,
    commitment: &ShareCommitment,
) -> Result<Option<BatchRecord<AggregateShare>>, StoreError> {
    first(
        effects,
        view,
        aggregator,
        Kind::AggregateShare,
        |body| match body {
            Body::Share(share) if share.opens(commitment) => Some(share),
            _ => None,
        },
    )
}

/// The first record in log order of one seat's node that `pick` takes.
fn first<T>(
    effects: &Effects<'_>,
    view: &BatchView,
    aggregator: &Aggregator,
    kind: Kind,
    pick: impl Fn(Body) -> Option<T>,
) -> Result<Option<BatchRecord<T>>, StoreError> {
    Ok(of_seat(effects, view, aggregator, kind, pick)?.into_iter().next())
}

/// Records of one seat's node that count and that `pick` takes, in log order.
fn of_seat<T>(
    effects: &Effects<'_>,
    view: &BatchView,
    aggregator: &Aggregator,
    kind: Kind,
    pick: impl Fn(Body) -> Option<T>,
) -> Result<Vec<BatchRecord<T>>, StoreError> {
    // Once the result is complete, it no longer matters where the log ends.
    let end = match view.shares() {
        Some(_) => u64::MAX,
        None => effects.end(&aggregator.identity, &aggregator.node_key)?,
    };
    let prefix = index::batch_prefix(view.batch, kind, &aggregator.node_key);
    let mut found = Vec::new();
    for hit in index::hits(effects.store(), Index::Batches, &[&prefix], RECORDS_PER_SEAT_MAX)? {
        let author = hit.author()?;
        if hit.seq()? >= end || author != aggregator.identity {
            continue;
        }
        let id = hit.id()?;
        let Some(record) = log::record(effects.store(), &id)? else {
            continue;
        };
        found.extend(
            Body::of(&record)
                .and_then(&pick)
                .map(|value| BatchRecord { id, author, value }),
        );
    }
    Ok(found)
}

fn aggregates(effects: &Effects<'_>, view: &BatchView) -> Result<Vec<BatchRecord<Aggregate>>, StoreError> {
    let Some(shares) = view.shares() else {
        return Ok(Vec::new());
    };
    let shares: Vec<RecordId> = shares.iter().map(|share| share.id).collect();
    let mut found = Vec::new();
    for seat in &view.seats {
        found.extend(of_seat(
            effects,
            view,
            &seat.aggregator,
            Kind::Aggregate,
            |body| match body {
                Body::Aggregate(aggregate) if aggregate.shares == shares => Some(aggregate),
                _ => None,
            },
        )?);
    }
    Ok(found)
}

/// Aborts that count, of every key that may abort the task.
fn aborts(effects: &Effects<'_>, task: &TaskView) -> Result<Vec<BatchRecord<Abort>>, StoreError> {
    let mut signers: Vec<PublicKey> = task.task.committee.iter().map(|a| a.node_key).collect();
    signers.extend([task.author, task.log]);
    signers.sort_unstable();
    signers.dedup();
    let mut found = Vec::new();
    for signer in signers {
        let prefix = index::batch_prefix(task.batch(), Kind::Abort, &signer);
        for hit in index::hits(effects.store(), Index::Batches, &[&prefix], RECORDS_PER_SEAT_MAX)? {
            let id = hit.id()?;
            let Some((record, effect)) = effects.held(&id)? else {
                continue;
            };
            let Some(Body::Abort(value)) = Body::of(&record).filter(|_| effect.counts()) else {
                continue;
            };
            if effects.may_abort(&record, &value)? {
                found.push(BatchRecord {
                    id,
                    author: record.header().author,
                    value,
                });
            }
        }
    }
    found.sort_by_key(|held| held.id);
    Ok(found)
}

fn phase(view: &BatchView) -> Phase {
    if view.shares().is_some() {
        return Phase::Released;
    }
    if view.any_share() {
        return Phase::Shares;
    }
    if !view.aborts.is_empty() {
        return Phase::Aborted;
    }
    let mut transcripts = view.seats.iter().filter_map(|seat| seat.transcript.as_ref());
    let Some(first) = transcripts.next() else {
        return Phase::Open;
    };
    if transcripts.any(|other| other.value != first.value) {
        return Phase::Disagreement;
    }
    if view.transcripts().is_some() {
        Phase::Commitments
    } else {
        Phase::Transcripts
    }
}

#[cfg(test)]
mod tests;
