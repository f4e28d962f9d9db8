//! Values that cannot be read: each is set aside and the node goes on without it.
//!
//! What becomes of the rest depends on where the value was. The ledger's columns are made whole again
//! ([`fieldmark_ledger::recovery`]). A batch that this node aggregates ends for it: were only the value gone, noise could be
//! drawn a second time. A contribution ends too, and its charge stays. Budgets, and the sketches that tell whose budget
//! data belongs to, never come here: they stay where they are and count as spent ([`crate::privacy::budgets`]).
//!
//! A record of this node's own that is longer than any node takes is signed again in a form that fits, with everything
//! after it in that log: nobody else can hold any of it.
//!
//! Notes are in `Column::Meta` under `unreadable/` ‖ column ‖ `/` ‖ key: one line of JSON ([`SetAside`]), a line break,
//! and the value.

pub use fieldmark_api::node::SetAside;
use fieldmark_ledger::{log, recovery};
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::machine::{Batch, Column, Damage, Read, StoreError};
use fieldmark_protocol::release::Release;
use fieldmark_protocol::{Kind, PublicKey, Record, RecordId, wire};
use prost::Message as _;

use crate::kernel::author::{self, Signer};
use crate::kernel::context::Context;
use crate::kernel::damage::{NOTES, note, note_key};
use crate::kernel::output::Event;
use crate::{
    aggregation::shares, privacy::budgets, privacy::datasets, privacy::label_checks, privacy::persons,
    registry::blobs, series::consent, series::contributor,
};

/// Bytes of a batch in a key: the task's id and the window's number.
const BATCH_BYTES: usize = 40;

/// Every value that was set aside, and those that cannot be read and stay where they are.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn unreadable(store: &dyn Read) -> Result<Vec<SetAside>, StoreError> {
    let mut found = Vec::new();
    for (_, value) in store.scan_all(Column::Meta, NOTES)? {
        found.extend(parse(&value));
    }
    let closed = budgets::unreadable(store)?
        .into_iter()
        .chain(datasets::unreadable(store)?);
    found.extend(closed.map(|(damage, meaning)| note(&damage, meaning, 0)));
    Ok(found)
}

/// Whether a value that a reader could not read is still to be set aside.
pub(crate) fn is_open(store: &dyn Read, damage: &Damage, now: u64) -> Result<bool, StoreError> {
    let noted = store.get(Column::Meta, &note_key(damage.column, &damage.key))?;
    Ok(noted
        .as_deref()
        .and_then(parse)
        .is_none_or(|note| note.found_at_ms != now))
}

/// A stored note; one that cannot be read either has nothing to tell.
fn parse(value: &[u8]) -> Option<SetAside> {
    serde_json::from_slice(value.split(|byte| *byte == b'\n').next()?).ok()
}

/// Sets a value aside. Returns whether anything changed: if nothing did, the same step would fail again.
pub(crate) fn set_aside(ctx: &mut Context<'_>, damage: &Damage) -> Result<bool, StoreError> {
    let is_of_persons = damage.column == Column::Meta && damage.key.starts_with(persons::PREFIX);
    let is_of_checks = damage.column == Column::Meta && damage.key.starts_with(label_checks::PREFIX);
    if damage.column == Column::Budgets || datasets::is_sketch(damage) || is_of_persons || is_of_checks {
        return Ok(false);
    }
    let value = ctx.view.get(damage.column, &damage.key)?;
    if damage.column == Column::Records
        && let Some(record) = value
            .as_deref()
            .and_then(|value| Record::decode_too_long(value).ok())
        && let Some(signer) = own(ctx, &record.header().log)
    {
        return sign_again(ctx, signer, &record).map(|()| true);
    }
    let (writes, meaning) = match recovery::repair(&ctx.view, damage)? {
        Some(writes) => (writes, ledger_meaning(damage.column)),
        None => own_state(ctx, damage)?,
    };
    let changes = value.is_some() || writes.writes().len() > 1;
    if !changes {
        return Ok(false);
    }
    let noted = note(damage, meaning.to_owned(), ctx.now);
    // Shares of reports are secrets that go when they are not needed.
    let kept = value
        .filter(|_| damage.column != Column::Aggregation)
        .unwrap_or_default();
    let mut batch = writes;
    // Serialising plain owned data to memory has no way to fail.
    let json = serde_json::to_vec(&noted).unwrap_or_default();
    batch.put(
        Column::Meta,
        note_key(damage.column, &damage.key),
        [json, vec![b'\n'], kept].concat(),
    );
    ctx.persist(batch);
    if let Some(entry) = consent::lost(damage) {
        ctx.audit(entry);
    }
    ctx.event(Event::SetAside(noted));
    Ok(true)
}

fn ledger_meaning(column: Column) -> &'static str {
    match column {
        Column::Records => "the record will be fetched from other nodes again",
        Column::Forks => "the proof that a log forked will be fetched from other nodes again",
        _ => "it was rebuilt from the records",
    }
}

/// Writes for what only this node has.
fn own_state(ctx: &Context<'_>, damage: &Damage) -> Result<(Batch, &'static str), StoreError> {
    let mut writes = Batch::new();
    writes.delete(damage.column, damage.key.as_slice());
    let meaning = match damage.column {
        Column::Addresses => "the node will be rediscovered when it next announces itself",
        Column::Downloads if shares::is_blob_key(&damage.key) => {
            "the aggregate share will be fetched from other nodes again"
        }
        Column::Downloads => "the release's files will be checked again when they are needed",
        Column::Datasets => "add the dataset again; its budget is preserved",
        Column::Served => "a served prediction, its label or an enrolment was lost; check what remains",
        Column::Aggregation => {
            let batch = damage.key.get(..BATCH_BYTES).unwrap_or(&damage.key);
            for (key, _) in ctx.view.scan_all(Column::Aggregation, batch)? {
                writes.delete(Column::Aggregation, key);
            }
            "this node takes no further part in the batch, so its committee will abort it"
        }
        Column::Contributions => {
            if let Some(batch) = damage.key.get(1..).and_then(batch_of) {
                contributor::give_up(&mut writes, batch, &damage.key);
            }
            "this node will not report to that batch again; any charge for it is not refunded"
        }
        _ if consent::lost(damage).is_some() => {
            "a consent to a series has ended; to renew it, join the series again"
        }
        _ if damage.key.starts_with(crate::series::approval::PREFIX) => {
            "an approval or its request was lost; join again to request it"
        }
        _ if damage.key.starts_with(b"members/") => {
            "an invite was lost, or a membership decision that peers will send again; restart the node"
        }
        _ if damage.key.starts_with(b"access/") => {
            "a customer's requests and grants were lost, and return when the other party connects; repeat any revocation that \
             the access list no longer shows"
        }
        _ => "a subscription or a delivery marker was lost; check which subscriptions remain",
    };
    Ok((writes, meaning))
}

fn batch_of(key: &[u8]) -> Option<BatchId> {
    let (task, window) = key.split_at_checked(32)?;
    Some(BatchId {
        task: RecordId::from_slice(task).ok()?,
        window: u64::from_be_bytes(window.try_into().ok()?),
    })
}

/// Who signs a log, if it is one of this node's.
fn own(ctx: &Context<'_>, log: &PublicKey) -> Option<Signer> {
    [(ctx.identity(), Signer::Identity), (ctx.node_key(), Signer::Node)]
        .into_iter()
        .find_map(|(key, signer)| (key == *log).then_some(signer))
}

/// Takes a record that is too long, and all after it, out of this node's own log, and signs what they say again.
/// Records that name each other by id name the new ids.
fn sign_again(ctx: &mut Context<'_>, signer: Signer, first: &Record) -> Result<(), StoreError> {
    let (log, seq) = (first.header().log, first.header().seq);
    let mut said = Vec::new();
    let mut writes = Batch::new();
    for (place, id) in log::places(&ctx.view, &log, seq)? {
        let bytes = ctx.view.get(Column::Records, id.as_bytes())?;
        said.extend(bytes.and_then(|bytes| Record::decode_too_long(&bytes).ok()));
        writes.delete(Column::Logs, place);
        writes.delete(Column::Records, id.to_vec());
    }
    match first.header().prev {
        None => writes.delete(Column::Heads, log.to_vec()),
        Some(prev) => {
            let head = wire::Head {
                author: first.header().author.to_vec(),
                log: log.to_vec(),
                next: seq,
                head: prev.to_vec(),
                standing: Vec::new(),
            };
            writes.put(Column::Heads, log.to_vec(), head.encode_to_vec());
        }
    }
    ctx.persist(writes);
    let mut renamed: Vec<(RecordId, RecordId)> = Vec::new();
    for record in said {
        let (kind, mut payload) = (record.header().kind, record.payload().to_vec());
        if matches!(kind, Kind::Release | Kind::RestrictedRelease)
            && let Ok(release) = Release::decode_too_long(&payload)
        {
            payload = release.encode();
        }
        for (old, new) in &renamed {
            replace(&mut payload, old.as_bytes(), new.as_bytes());
        }
        if let Ok(id) = author::append(ctx, signer, kind, payload)? {
            if blobs::is_complete(&ctx.view, &record.id())? {
                blobs::mark_complete(ctx, id);
            }
            renamed.push((record.id(), id));
        }
    }
    Ok(())
}

/// Puts one id in the place of another, wherever it stands.
fn replace(payload: &mut [u8], old: &[u8; 32], new: &[u8; 32]) {
    for at in 0..payload.len() {
        if let Some(place) = payload.get_mut(at..at + 32)
            && place == old
        {
            place.copy_from_slice(new);
        }
    }
}

#[cfg(test)]
mod tests;
