//! Cosignatures of results, and whether they confirm a result whose keys are no longer valid.
//!
//! A cosignature counts only below the end of its log. A stolen key can therefore sign one, but its owner's revocation removes it.

use std::collections::BTreeSet;

use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::cosignature::Cosignature;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::record::Header;
use fieldmark_protocol::task::Task;
use fieldmark_protocol::{Kind, PublicKey, RecordId};

use crate::batch::{BatchRecord, BatchView};
use crate::effect::Effects;
use crate::index::{self, Index};
use crate::payload::Body;
use crate::{frontier, log};

/// Most cosignatures of one batch that are read from nodes that nobody named. Anyone can sign one.
const UNNAMED_MAX: usize = 64;

/// Records of a result that an identity vouches for, in a cosignature or an Aggregate.
pub(crate) struct Attestation {
    pub(crate) identity: PublicKey,
    /// Whether a seat's own node signed it.
    pub(crate) is_seat: bool,
    pub(crate) records: Vec<RecordId>,
}

/// The first record of a kind about a batch in one log, if it lies below the log's end.
fn first(
    effects: &Effects<'_>,
    batch: BatchId,
    kind: Kind,
    log: &PublicKey,
) -> Result<Option<BatchRecord<Body>>, StoreError> {
    let prefix = index::batch_prefix(batch, kind, log);
    let hits = index::hits(effects.store(), Index::Batches, &[&prefix], 1)?;
    let Some(hit) = hits.first() else { return Ok(None) };
    let (id, author) = (hit.id()?, hit.author()?);
    if hit.seq()? >= effects.end(&author, log)? {
        return Ok(None);
    }
    let body = log::record(effects.store(), &id)?.as_ref().and_then(Body::of);
    Ok(body.map(|value| BatchRecord { id, author, value }))
}

fn in_log(
    effects: &Effects<'_>,
    batch: BatchId,
    log: &PublicKey,
) -> Result<Option<BatchRecord<Cosignature>>, StoreError> {
    Ok(first(effects, batch, Kind::Checkpoint, log)?.and_then(
        |BatchRecord { id, author, value }| match value {
            Body::Cosignature(value) => Some(BatchRecord { id, author, value }),
            _ => None,
        },
    ))
}

/// The cosignatures of all nodes of an identity.
fn by(
    effects: &Effects<'_>,
    batch: BatchId,
    identity: &PublicKey,
) -> Result<Vec<BatchRecord<Cosignature>>, StoreError> {
    let mut found = Vec::new();
    for log in frontier::logs_of(effects.store(), identity)? {
        found.extend(in_log(effects, batch, &log)?.filter(|signed| signed.author == *identity));
    }
    Ok(found)
}

/// The id of a node's cosignature of a batch, whether it counts or not.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn signed_by(store: &dyn Read, batch: BatchId, node: &PublicKey) -> Result<Option<RecordId>, StoreError> {
    let prefix = index::batch_prefix(batch, Kind::Checkpoint, node);
    let hits = index::hits(store, Index::Batches, &[&prefix], 1)?;
    hits.first().map(index::Hit::id).transpose()
}

/// The cosignatures of a batch: all those of the `named` identities, and a limited number of others. Sorted by signer.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn of(
    store: &dyn Read,
    batch: BatchId,
    named: &BTreeSet<PublicKey>,
) -> Result<Vec<BatchRecord<Cosignature>>, StoreError> {
    let (effects, mut found) = (Effects::new(store), Vec::new());
    for identity in named {
        found.extend(by(&effects, batch, identity)?);
    }
    let parts: [&[u8]; 2] = [&batch.key(), &Kind::Checkpoint.number().to_be_bytes()];
    for log in index::groups(store, Index::Batches, &parts, &[], UNNAMED_MAX)? {
        found.extend(in_log(&effects, batch, &log)?.filter(|signed| !named.contains(&signed.author)));
    }
    found.sort_by_key(|signed| (signed.author, signed.id));
    Ok(found)
}

fn of_seats(effects: &Effects<'_>, batch: BatchId, task: &Task) -> Result<Vec<Attestation>, StoreError> {
    let mut found = Vec::new();
    for seat in &task.committee {
        for kind in [Kind::Checkpoint, Kind::Aggregate] {
            let signed =
                first(effects, batch, kind, &seat.node_key)?.filter(|signed| signed.author == seat.identity);
            let records = match signed.map(|signed| signed.value) {
                Some(Body::Cosignature(signed)) => signed.records,
                Some(Body::Aggregate(sum)) => sum.shares,
                _ => continue,
            };
            found.push(Attestation {
                identity: seat.identity,
                is_seat: true,
                records,
            });
        }
    }
    Ok(found)
}

fn of_identities<'a>(
    effects: &Effects<'_>,
    batch: BatchId,
    identities: impl IntoIterator<Item = &'a PublicKey>,
) -> Result<Vec<Attestation>, StoreError> {
    let mut found = Vec::new();
    for identity in identities {
        found.extend(
            by(effects, batch, identity)?
                .into_iter()
                .map(|signed| Attestation {
                    identity: *identity,
                    is_seat: false,
                    records: signed.value.records,
                }),
        );
    }
    Ok(found)
}

/// What the committee, the operator and its witnesses vouch for. Only the challenge that was signed together with the task names
/// witnesses here, so none can be added once the result is known.
pub(crate) fn attestations(
    effects: &Effects<'_>,
    batch: BatchId,
    task: &Task,
    of_task: &Header,
) -> Result<Vec<Attestation>, StoreError> {
    let (store, mut named) = (effects.store(), BTreeSet::from([of_task.author]));
    let next: [&[u8]; 2] = [
        of_task.log.as_bytes(),
        &of_task.seq.saturating_add(1).to_be_bytes(),
    ];
    for hit in index::hits(store, Index::MayStand, &next, 1)? {
        let body = log::record(store, &hit.id()?)?.as_ref().and_then(Body::of);
        if let Some(Body::Challenge(challenge)) = body {
            named.extend(challenge.witnesses);
        }
    }
    let mut found = of_seats(effects, batch, task)?;
    found.extend(of_identities(effects, batch, &named)?);
    Ok(found)
}

/// Whether every displaced share of a result is vouched for by another aggregator, or by one of the `trusted` identities other
/// than its own, and none of these vouches for a different one. If not, a stolen key may have signed it after the revocation.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn is_confirmed(
    store: &dyn Read,
    task: &Task,
    view: &BatchView,
    trusted: &BTreeSet<PublicKey>,
) -> Result<bool, StoreError> {
    if !view.is_displaced() {
        return Ok(true);
    }
    let effects = Effects::new(store);
    let mut attestations = of_seats(&effects, view.batch, task)?;
    attestations.extend(of_identities(&effects, view.batch, trusted)?);
    let mut displaced = view.seats.iter().filter(|seat| seat.is_displaced);
    Ok(displaced.all(|seat| {
        let by_others = attestations
            .iter()
            .filter(|by| by.identity != seat.aggregator.identity);
        let mut agree = by_others
            .map(|by| {
                seat.share
                    .as_ref()
                    .is_some_and(|share| by.records.contains(&share.id))
            })
            .peekable();
        agree.peek().is_some() && agree.all(|agrees| agrees)
    }))
}
