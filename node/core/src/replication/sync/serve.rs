//! What a node answers to those who sync with it: the parts of what it holds, and the records and proofs that they
//! ask for.

use fieldmark_ledger::frontier::held::{Entry, KeyHash};
use fieldmark_ledger::{addresses, frontier, log};
use fieldmark_protocol::machine::StoreError;
use fieldmark_protocol::record::{RECORD_BYTES_MAX, Record};
use fieldmark_protocol::wire::rpc_response;
use fieldmark_protocol::{PublicKey, RecordId, wire};
use prost::Message;

use super::{PART_BYTES_MAX, RECORDS_BYTES_MAX, RECORDS_MAX};
use crate::kernel::context::Context;
use crate::kernel::output::InboundId;
use crate::kernel::rpc::RefusalCode;

/// Most proofs of one response.
pub(super) const FORKS_MAX: usize = 512;
/// Bytes of a field's tag and length in a frontier.
const FIELD_BYTES: usize = 4;

fn fork(entry: &Entry) -> Option<wire::ProvenFork> {
    Some(wire::ProvenFork {
        log: entry.key.to_vec(),
        seq: entry.fork?,
    })
}

/// Which part of what is held is compared.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Span {
    /// Numbers of buckets, ascending.
    pub(super) buckets: Vec<u8>,
    /// Only keys above this hash.
    pub(super) after: Option<KeyHash>,
    /// Only keys up to this hash.
    pub(super) until: Option<KeyHash>,
}

impl Span {
    /// The span that a peer asks for; `None` if the request is invalid.
    pub(super) fn of(part: &wire::Part) -> Option<Self> {
        let span = Self {
            buckets: part.buckets.clone(),
            after: key_hash(&part.after)?,
            until: key_hash(&part.until)?,
        };
        let is_sorted = span.buckets.is_sorted_by(|one, next| one < next);
        is_sorted.then_some(span)
    }
}

/// The hash of a key in a message, which may be absent; `None` if it has another length.
pub(super) fn key_hash(bytes: &[u8]) -> Option<Option<KeyHash>> {
    if bytes.is_empty() {
        return Some(None);
    }
    KeyHash::try_from(bytes).ok().map(Some)
}

/// What this node holds in a span, as far as it fits into a message.
pub(super) fn part(ctx: &mut Context<'_>, span: &Span) -> Result<wire::Part, StoreError> {
    let (mut held, mut bytes, mut until) = (wire::Frontier::default(), 0, span.until);
    let mut last = None;
    ctx.index()?;
    for (key_hash, entry) in ctx.shared.index.within(&span.buckets, span.after) {
        if span.until.is_some_and(|until| *key_hash > until) {
            break;
        }
        let head = entry.head().map(|head| head.to_wire(&entry.key));
        let address = match entry.issued_at_ms {
            Some(_) => addresses::wire_of(&ctx.view, &entry.key)?,
            None => None,
        };
        let fork = fork(entry);
        let size = |length: Option<usize>| length.map_or(0, |length| length + FIELD_BYTES);
        bytes += size(head.as_ref().map(Message::encoded_len))
            + size(fork.as_ref().map(Message::encoded_len))
            + size(address.as_ref().map(Message::encoded_len));
        if bytes > PART_BYTES_MAX && last.is_some() {
            until = last;
            break;
        }
        held.heads.extend(head);
        held.forks.extend(fork);
        held.addresses.extend(address);
        last = Some(*key_hash);
    }
    let bytes_of = |key_hash: Option<KeyHash>| key_hash.map(|key_hash| key_hash.to_vec()).unwrap_or_default();
    Ok(wire::Part {
        buckets: span.buckets.clone(),
        after: bytes_of(span.after),
        until: bytes_of(until),
        held: Some(held),
    })
}

/// The records of a part of a log.
pub(super) fn range(
    ctx: &mut Context<'_>,
    inbound: InboundId,
    range: &wire::FetchRange,
) -> Result<(), StoreError> {
    let Ok(log) = PublicKey::from_slice(&range.log) else {
        ctx.refuse(inbound, RefusalCode::Rejected, "invalid log key");
        return Ok(());
    };
    let limit = usize::try_from(range.limit.min(RECORDS_MAX)).unwrap_or(0);
    let records = frontier::range(&ctx.view, &log, range.from, limit, RECORDS_BYTES_MAX)?;
    respond_records(ctx, inbound, &records);
    Ok(())
}

/// Records by id, those that are held.
pub(super) fn ids(ctx: &mut Context<'_>, inbound: InboundId, ids: &[Vec<u8>]) -> Result<(), StoreError> {
    let most = RECORDS_BYTES_MAX / RECORD_BYTES_MAX;
    let mut records = Vec::new();
    for id in ids
        .iter()
        .take(most)
        .filter_map(|id| RecordId::from_slice(id).ok())
    {
        records.extend(log::record(&ctx.view, &id)?);
    }
    respond_records(ctx, inbound, &records);
    Ok(())
}

/// Equivocation proofs by log, those that are held.
pub(super) fn proofs(ctx: &mut Context<'_>, inbound: InboundId, logs: &[Vec<u8>]) -> Result<(), StoreError> {
    let mut proofs = Vec::new();
    for log in logs
        .iter()
        .take(FORKS_MAX)
        .filter_map(|l| PublicKey::from_slice(l).ok())
    {
        proofs.extend(log::proof(&ctx.view, &log)?.map(|p| p.to_wire()));
    }
    ctx.respond(inbound, rpc_response::Body::Proofs(wire::Proofs { proofs }));
    Ok(())
}

fn respond_records(ctx: &mut Context<'_>, inbound: InboundId, records: &[Record]) {
    let records = records.iter().map(Record::to_wire).collect();
    ctx.respond(inbound, rpc_response::Body::Records(wire::Records { records }));
}
