//! The records from which a leaderboard follows, and a store that is made of them alone.
//!
//! A proof also has every header of the operator's log. Its challenges cannot be left out without breaking that chain, and the
//! chain cannot end before a head that a witness cosigned.

use std::collections::btree_map::Entry as Slot;
use std::collections::{BTreeMap, BTreeSet};

use fieldmark_protocol::fork::EquivocationProof;
use fieldmark_protocol::machine::{Read, Store as _, StoreError};
use fieldmark_protocol::proof::{Entry, Proof};
use fieldmark_protocol::record::SignedHeader;
use fieldmark_protocol::task::Eligibility;
use fieldmark_protocol::{Kind, PublicKey, Record, RecordId};

use crate::board::{self, BoardInputs};
use crate::index::{self, Index};
use crate::payload::Body;
use crate::series::{self, Window};
use crate::store::MemoryStore;
use crate::{cosignatures, identity, log};

/// Whether a record of the operator's log needs its payload in a proof.
const fn is_disclosed(kind: Kind) -> bool {
    matches!(kind, Kind::Task | Kind::Challenge | Kind::NodeRevocation)
}

/// The proof of a leaderboard. It has the cosignatures of the `trusted` identities, of those that the challenge names, and of a
/// limited number of others.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn collect(
    store: &dyn Read,
    inputs: &BoardInputs,
    trusted: &BTreeSet<PublicKey>,
) -> Result<Proof, StoreError> {
    let own = Window {
        challenge: inputs.challenge.clone(),
        task: inputs.task.clone(),
    };
    let mut ids = of_leaderboard(store, inputs, trusted)?;
    for window in series::related(store, &own)? {
        if let Some(inputs) = board::gather(store, &window.challenge.id)? {
            ids.extend(of_leaderboard(store, &inputs, trusted)?);
        }
    }
    let mut chain = Vec::new();
    let end = log::fork(store, &own.challenge.log)?.unwrap_or(u64::MAX);
    for (_, id) in log::places(store, &own.challenge.log, 0)? {
        let Some(record) = log::record(store, &id)?.filter(|record| record.header().seq < end) else {
            break;
        };
        if is_disclosed(record.header().kind) {
            ids.push(id);
        }
        if let (Kind::Task, Some(Body::Task(task))) = (record.header().kind, Body::of(&record)) {
            ids.extend(task.statistics.releases);
        }
        chain.push(record.signed_header().clone());
    }
    let (records, forks) = with_their_keys(store, ids)?;
    chain.retain(|header| !records.contains_key(&header.id()));
    let mut records: Vec<Record> = records.into_values().collect();
    records.sort_by_key(|record| (record.header().author, record.header().log, record.header().seq));
    let entries = records
        .into_iter()
        .map(Entry::Record)
        .chain(chain.into_iter().map(Entry::Header));
    Ok(Proof {
        challenge: own.challenge.id,
        entries: entries
            .chain(forks.into_iter().map(|fork| Entry::Fork(Box::new(fork))))
            .collect(),
    })
}

fn of_leaderboard(
    store: &dyn Read,
    inputs: &BoardInputs,
    trusted: &BTreeSet<PublicKey>,
) -> Result<Vec<RecordId>, StoreError> {
    let mut ids = inputs.ids();
    ids.extend(inputs.batch.aggregates.iter().map(|sum| sum.id));
    let mut named = inputs.cosigners();
    let mut shown = named.clone();
    named.extend(trusted);
    for signed in cosignatures::of(store, inputs.batch.batch, &named)? {
        ids.push(signed.id);
        shown.insert(signed.author);
    }
    if let Eligibility::List(listed) | Eligibility::EndorsedBy(listed) | Eligibility::Invited(listed) =
        &inputs.task.task.eligibility
    {
        shown.extend(listed);
    }
    for identity in &shown {
        ids.extend(identity::profile(store, identity)?.map(|profile| profile.id));
    }
    Ok(ids)
}

type Signed = (BTreeMap<RecordId, Record>, Vec<EquivocationProof>);

/// These records, with the certificates, revocations and forks of the keys that signed them.
fn with_their_keys(store: &dyn Read, mut ids: Vec<RecordId>) -> Result<Signed, StoreError> {
    let (mut records, mut signers, mut forks) = (BTreeMap::new(), BTreeSet::new(), BTreeMap::new());
    while let Some(id) = ids.pop() {
        let Slot::Vacant(slot) = records.entry(id) else {
            continue;
        };
        let Some(record) = log::record(store, &id)? else {
            continue;
        };
        let (author, key) = (record.header().author, record.header().log);
        slot.insert(record);
        if !signers.insert((author, key)) {
            continue;
        }
        for index in [Index::Certificates, Index::Revocations] {
            for hit in index::all(store, index, &[key.as_bytes(), author.as_bytes()])? {
                ids.push(hit.id()?);
            }
        }
        for log in [author, key] {
            forks.extend(log::proof(store, &log)?.map(|proof| (log, proof)));
        }
    }
    Ok((records, forks.into_values().collect()))
}

/// A proof whose records are signed correctly, but do not fit together.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LoadError {
    #[error("the proof lacks the record of its challenge {}", .0.short())]
    NoChallenge(RecordId),
    #[error("the proof withholds the content of {kind} record {}, number {seq} of the operator's log", id.short())]
    Withheld {
        kind: &'static str,
        id: RecordId,
        seq: u64,
    },
    #[error("the proof lacks record number {0} of the operator's log, so it may hide a challenge")]
    Gap(u64),
    #[error("the proof has several profiles of identity {}, but only the newest belongs in it", .0.fingerprint())]
    Profiles(PublicKey),
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// The records of a proof.
#[derive(Debug)]
pub struct Loaded {
    pub store: MemoryStore,
    /// The ids of the operator's log from its start, without a gap, up to any fork.
    pub operator_log: Vec<RecordId>,
}

/// Puts a proof's records into a store in which every view works as on a node.
///
/// # Errors
/// [`LoadError`] if the operator's log is incomplete.
pub fn load(proof: &Proof) -> Result<Loaded, LoadError> {
    let mut store = MemoryStore::new();
    let mut places = BTreeMap::<(PublicKey, u64), &SignedHeader>::new();
    let mut profiled = BTreeSet::new();
    for entry in &proof.entries {
        let (header, mut fork) = match entry {
            // Every view reads all profiles of its author, so their number would multiply the time.
            Entry::Record(record)
                if record.header().kind == Kind::Profile && !profiled.insert(record.header().author) =>
            {
                return Err(LoadError::Profiles(record.header().author));
            }
            Entry::Record(record) => {
                store.commit(&log::ingest::held(record))?;
                (Some(record.signed_header()), None)
            }
            Entry::Header(header) => (Some(header), None),
            Entry::Fork(fork) => (None, Some((**fork).clone())),
        };
        // Two records for one position are a fork, whether the proof says so or not.
        if let Some(header) = header
            && let Some(other) = places.insert((header.header().log, header.header().seq), header)
        {
            fork = EquivocationProof::new(header.clone(), other.clone()).ok();
        }
        if let Some(batch) = fork
            .map(|fork| log::ingest_proof(&store, &fork))
            .transpose()?
            .flatten()
        {
            store.commit(&batch)?;
        }
    }
    let challenge = log::record(&store, &proof.challenge)?.ok_or(LoadError::NoChallenge(proof.challenge))?;
    let key = challenge.header().log;
    let end = log::fork(&store, &key)?.unwrap_or(u64::MAX);
    let mut operator_log = Vec::new();
    for (expected, (_, signed)) in (0..).zip(places.range((key, 0)..(key, end))) {
        let (header, id) = (signed.header(), signed.id());
        if header.seq != expected || header.prev != operator_log.last().copied() {
            return Err(LoadError::Gap(expected));
        }
        if is_disclosed(header.kind) && log::record(&store, &id)?.is_none() {
            let (kind, seq) = (header.kind.name(), header.seq);
            return Err(LoadError::Withheld { kind, id, seq });
        }
        operator_log.push(id);
    }
    Ok(Loaded { store, operator_log })
}
