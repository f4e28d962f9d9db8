//! This node's own logs: signs records, stores them, announces them.
//!
//! A record is signed on what the store holds and persisted before it is broadcast, so that a crash
//! never makes this node sign two records with the same sequence number.

use fieldmark_ledger::effect::Effects;
use fieldmark_ledger::log::{self, Ingest};
use fieldmark_ledger::payload::{Body, NodeRevocation};
use fieldmark_protocol::endorsement::Endorsement;
use fieldmark_protocol::machine::{StoreError, Topic};
use fieldmark_protocol::{Kind, PublicKey, Record, RecordId, wire};
use fieldmark_results::Remedy;

use crate::kernel::audit::Cause;
use crate::kernel::context::{Checked, CommandResult, Context, invalid, or_refuse, refuse, refuse_with};
use crate::kernel::output::{CommandError, Event, Reply};
use crate::kernel::own_log;

/// Which of the node's keys signs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Signer {
    Identity,
    Node,
}

/// Signs, stores and announces the next record of one of this node's logs. Refused is what no node could read,
/// this one included, and everything while the log may have records that are not held ([`own_log`]).
pub(crate) fn append(
    ctx: &mut Context<'_>,
    signer: Signer,
    kind: Kind,
    payload: Vec<u8>,
) -> Checked<RecordId> {
    if let Some(error) = own_log::silence(ctx)? {
        return Ok(Err(error));
    }
    // The owner's commands have already waited for the peers.
    if ctx.shared.guard.checking_since_ms.is_some() && !matches!(ctx.trail.user, Some(Cause::User(_))) {
        return refuse(
            "refused",
            "the node has just started, and is comparing its log with its peers",
        );
    }
    let key = match signer {
        Signer::Identity => ctx.keys().identity.clone(),
        Signer::Node => ctx.keys().node.clone(),
    };
    let prev = log::last(&ctx.view, &key.public())?;
    let record = Record::sign(&key, ctx.identity(), prev, kind, payload, ctx.now);
    if let Err(why) = readable(&record) {
        let message = format!(
            "refused to sign an unreadable record of kind '{}': {why}",
            kind.name()
        );
        return refuse("invalid", message);
    }
    let id = record.id();
    if let Ingest::Stored(batch) = log::ingest(&ctx.view, &record)? {
        ctx.persist(batch);
        ctx.trail.signed(&record);
        ctx.broadcast(
            Topic::of(kind),
            wire::announcement::Body::Record(record.to_wire()),
        );
        ctx.stored(record);
    }
    Ok(Ok(id))
}

/// Like [`append`], for records that no user waits for: a refusal becomes an event.
pub(crate) fn say(
    ctx: &mut Context<'_>,
    signer: Signer,
    kind: Kind,
    payload: Vec<u8>,
) -> Result<(), StoreError> {
    if let Err(error) = append(ctx, signer, kind, payload)? {
        ctx.event(Event::Unsigned {
            kind: kind.name().to_owned(),
            detail: error.message,
        });
    }
    Ok(())
}

/// Whether a record passes the decoders that it meets at every other node.
fn readable(record: &Record) -> Result<(), String> {
    Record::decode_stored(&record.encode()).map_err(|error| error.to_string())?;
    let known = Body::of(record).is_some();
    known
        .then_some(())
        .ok_or_else(|| "the payload is not valid for this kind of record".to_owned())
}

/// The reply to a command that signs one record.
pub(crate) fn recorded(signed: Result<RecordId, CommandError>) -> Result<Reply, CommandError> {
    signed.map(|id| Reply::Recorded(vec![id]))
}

/// Signs a word on another identity, in the identity's own log.
pub(crate) fn endorse(ctx: &mut Context<'_>, endorsement: &Endorsement) -> CommandResult {
    or_refuse!(endorsement.check().map_err(invalid));
    if endorsement.subject == ctx.identity() {
        return refuse("invalid", "an identity cannot endorse itself");
    }
    append(ctx, Signer::Identity, Kind::Endorsement, endorsement.encode()).map(recorded)
}

/// Ends the certificate of another node of this identity, such as a lost one. The first `records` records of its log
/// stand; `None`: as many as are held.
pub(crate) fn revoke(
    ctx: &mut Context<'_>,
    node_key: PublicKey,
    records: Option<u64>,
    reason: &str,
) -> CommandResult {
    let identity = ctx.identity();
    if node_key == ctx.node_key() {
        return refuse(
            "refused",
            "a node cannot revoke its own key, because it could no longer sign anything; revoke it from another of your nodes",
        );
    }
    let effects = Effects::new(&ctx.view);
    if !effects.certified(&identity, &node_key)? {
        let message = format!("this identity never certified node {}", node_key.short());
        return refuse_with("not-found", message, Remedy::SeeNodes);
    }
    let end = effects.end(&identity, &node_key)?;
    let records = match records {
        Some(records) => records,
        None => own_log::length(&ctx.view, &node_key)?,
    };
    if own_log::is_revoked(&ctx.view, &identity, &node_key)? && records >= end {
        let message = format!(
            "node {} is already revoked; its first {end} records remain valid",
            node_key.short()
        );
        return refuse("conflict", message);
    }
    let revocation = NodeRevocation {
        node_key,
        reason: reason.to_owned(),
        records,
    };
    or_refuse!(NodeRevocation::decode(&revocation.encode()).map_err(invalid));
    append(ctx, Signer::Identity, Kind::NodeRevocation, revocation.encode()).map(recorded)
}
