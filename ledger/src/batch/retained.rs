//! A result stays once every share is public, even if an aggregator's key is later revoked or its log forks.
//!
//! Beyond the end of a log, a stolen key can sign anything at any position. So these records count only in a complete batch, never
//! towards one, and where a seat has several, those that others attested go first. Whether such a result ranks is for the reader to
//! decide ([`crate::cosignatures::is_confirmed`]). Training rounds have no reader who could decide, and are not retained.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use fieldmark_protocol::aggregation::{AggregateShare, BatchId, Transcript};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::record::Header;
use fieldmark_protocol::task::{Aggregator, Task};
use fieldmark_protocol::{Kind, Record, RecordId};

use super::{BatchRecord, RECORDS_PER_SEAT_MAX, Seat, is_releasable};
use crate::cosignatures::{self, Attestation};
use crate::effect::Effects;
use crate::index::{self, Index};
use crate::log;
use crate::payload::Body;

/// A held task whose result is retained, whether the task counts or not.
struct Held {
    batch: BatchId,
    header: Header,
    task: Task,
}

impl Held {
    fn load(store: &dyn Read, id: RecordId) -> Result<Option<Self>, StoreError> {
        let record = log::record(store, &id)?;
        Ok(record.and_then(|record| match Body::of(&record) {
            Some(Body::Task(task)) if task.round().is_none() => Some(Self {
                batch: BatchId {
                    task: id,
                    window: task.window,
                },
                header: record.header().clone(),
                task: *task,
            }),
            _ => None,
        }))
    }

    /// The task of a committee's record, if one of its seats signed the record.
    fn of_seat(store: &dyn Read, header: &Header, body: &Body) -> Result<Option<Self>, StoreError> {
        let Some(batch) = body.batch() else {
            return Ok(None);
        };
        let is_signer = |seat: &Aggregator| (seat.identity, seat.node_key) == (header.author, header.log);
        let held = Self::load(store, batch.task)?;
        Ok(held.filter(|held| held.batch == batch && held.task.committee.iter().any(is_signer)))
    }

    fn attestations(&self, effects: &Effects<'_>) -> Result<Vec<Attestation>, StoreError> {
        cosignatures::attestations(effects, self.batch, &self.task, &self.header)
    }
}

/// The id of the task that a seat's record belongs to.
pub(crate) fn task_of_seat(
    store: &dyn Read,
    header: &Header,
    body: &Body,
) -> Result<Option<RecordId>, StoreError> {
    Ok(Held::of_seat(store, header, body)?.map(|held| held.batch.task))
}

/// Whether a record beyond the end of its log is stored because a result may need it. A result's records arrive one at a time, and
/// none of them counts before the last.
pub(crate) fn admits(effects: &Effects<'_>, record: &Record) -> Result<bool, StoreError> {
    let (store, header) = (effects.store(), record.header());
    let count = |batch, kind, log| {
        let prefix = index::batch_prefix(batch, kind, log);
        Ok::<_, StoreError>(index::hits(store, Index::Batches, &[&prefix], RECORDS_PER_SEAT_MAX)?.len())
    };
    match Body::of(record) {
        Some(Body::Task(task)) => {
            let batch = BatchId {
                task: record.id(),
                window: task.window,
            };
            let transcripts = task
                .committee
                .iter()
                .map(|seat| count(batch, Kind::Transcript, &seat.node_key));
            Ok(transcripts.sum::<Result<usize, _>>()? > 0)
        }
        Some(body) if index::is_of_result(header.kind) => {
            // Otherwise its certificate has yet to arrive, and the record will follow in log order.
            let has_ended = effects.certified(&header.author, &header.log)?
                || log::fork(store, &header.author)?.is_some();
            let Some(held) = Held::of_seat(store, header, &body)?.filter(|_| has_ended) else {
                return Ok(false);
            };
            // A thief who fills the limit cannot keep out a record that others attested.
            let names_it =
                |by: &Attestation| by.identity != header.author && by.records.contains(&record.id());
            Ok(
                count(held.batch, header.kind, &header.log)? < RECORDS_PER_SEAT_MAX
                    || held.attestations(effects)?.iter().any(names_it),
            )
        }
        _ => Ok(false),
    }
}

/// [`seats`], if every identity certified its seat's key at some time.
pub(super) fn certified_seats(
    effects: &Effects<'_>,
    task: RecordId,
) -> Result<Option<Vec<Seat>>, StoreError> {
    let seats = seats(effects, task)?;
    for Seat { aggregator, .. } in seats.iter().flatten() {
        if !effects.ever_certified(&aggregator.identity, &aggregator.node_key)? {
            return Ok(None);
        }
    }
    Ok(seats)
}

/// The complete result of a task in whose committee a log has ended.
pub(crate) fn seats(effects: &Effects<'_>, task: RecordId) -> Result<Option<Vec<Seat>>, StoreError> {
    let Some(held) = Held::load(effects.store(), task)? else {
        return Ok(None);
    };
    let committee = &held.task.committee;
    let ends = committee
        .iter()
        .map(|seat| effects.end(&seat.identity, &seat.node_key));
    let ends: Vec<u64> = ends.collect::<Result<_, _>>()?;
    if ends.iter().all(|end| *end == u64::MAX) {
        return Ok(None);
    }
    let attestations = held.attestations(effects)?;
    let candidates = committee
        .iter()
        .zip(ends)
        .map(|(seat, end)| Candidates::load(effects.store(), held.batch, (*seat, end), &attestations));
    let candidates: Vec<Candidates> = candidates.collect::<Result<_, _>>()?;
    let leaders = candidates.first().into_iter().flat_map(|leader| &leader.records);
    let mut transcripts = leaders.filter_map(|(_, body)| match body {
        Body::Transcript(transcript) if is_releasable(transcript, &held.task) => Some(transcript),
        _ => None,
    });
    Ok(transcripts.find_map(|transcript| candidates.iter().map(|seat| seat.complete(transcript)).collect()))
}

/// The records of one seat from which its part of a result is chosen.
struct Candidates {
    aggregator: Aggregator,
    end: u64,
    /// With (seq, id), in order of preference.
    records: Vec<((u64, RecordId), Body)>,
}

impl Candidates {
    fn load(
        store: &dyn Read,
        batch: BatchId,
        (aggregator, end): (Aggregator, u64),
        attestations: &[Attestation],
    ) -> Result<Self, StoreError> {
        let by_others = || {
            attestations
                .iter()
                .filter(|by| by.identity != aggregator.identity)
        };
        let mut ids: BTreeSet<RecordId> = by_others().flat_map(|by| by.records.iter().copied()).collect();
        // Below the end only a seat's first transcript and commitment count, so it cannot commit again after seeing other shares.
        let mut fixed = Vec::new();
        for kind in [Kind::Transcript, Kind::ShareCommitment, Kind::AggregateShare] {
            let prefix = index::batch_prefix(batch, kind, &aggregator.node_key);
            for hit in index::hits(store, Index::Batches, &[&prefix], RECORDS_PER_SEAT_MAX)? {
                if kind != Kind::AggregateShare && hit.seq()? < end && hit.author()? == aggregator.identity {
                    fixed.push((kind, hit.id()?));
                }
                ids.insert(hit.id()?);
            }
        }
        let mut records = Vec::new();
        for id in ids {
            let Some(record) = log::record(store, &id)? else {
                continue;
            };
            let header = record.header();
            let is_own = (header.author, header.log) == (aggregator.identity, aggregator.node_key);
            let is_first = fixed
                .iter()
                .find(|(kind, _)| *kind == header.kind)
                .is_none_or(|(_, first)| *first == id);
            let body = Body::of(&record).filter(|body| is_own && is_first && body.batch() == Some(batch));
            records.extend(body.map(|body| ((header.seq, id), body)));
        }
        let votes = |id: &RecordId, is_seat: bool| {
            let votes = by_others().filter(|by| by.is_seat == is_seat && by.records.contains(id));
            Reverse(votes.map(|by| by.identity).collect::<BTreeSet<_>>().len())
        };
        records.sort_by_cached_key(|((seq, id), _)| (votes(id, true), votes(id, false), *seq, *id));
        Ok(Self {
            aggregator,
            end,
            records,
        })
    }

    /// The preferred share that opens a commitment to this transcript.
    fn complete(&self, agreed: &Transcript) -> Option<Seat> {
        let (transcript_seq, transcript) = self.first(|body| match body {
            Body::Transcript(transcript) if transcript == agreed => Some(transcript.clone()),
            _ => None,
        })?;
        let digest = agreed.digest();
        let opened = |share: &AggregateShare| {
            self.first(|body| match body {
                Body::Commitment(commitment)
                    if commitment.transcript == digest && share.opens(commitment) =>
                {
                    Some(commitment.clone())
                }
                _ => None,
            })
        };
        let (commitment, (seq, share)) = self.records.iter().find_map(|((seq, id), body)| match body {
            Body::Share(share) => Some((opened(share)?, (*seq, self.record(*id, share.clone())))),
            _ => None,
        })?;
        Some(Seat {
            aggregator: self.aggregator,
            is_displaced: seq.max(commitment.0).max(transcript_seq) >= self.end,
            transcript: Some(transcript),
            commitment: Some(commitment.1),
            share: Some(share),
        })
    }

    fn first<T>(&self, pick: impl Fn(&Body) -> Option<T>) -> Option<(u64, BatchRecord<T>)> {
        self.records
            .iter()
            .find_map(|((seq, id), body)| Some((*seq, self.record(*id, pick(body)?))))
    }

    const fn record<T>(&self, id: RecordId, value: T) -> BatchRecord<T> {
        let author = self.aggregator.identity;
        BatchRecord { id, author, value }
    }
}

#[cfg(test)]
mod tests;
