//! This node's own logs: signs records, stores them, announces them.
//!
//! A record is signed on what the store holds and persisted before it is broadcast, so that a crash
//! never makes this node sign two records with the same sequence number.

use fieldmark_ledger::effect::Effects;
use fieldmark_ledger::log::{self, Ingest};
use fieldmark_ledger::payload::{Body, NodeRevocation};
use fieldmark_ledger::{catalogue, identity, tasks};
use fieldmark_protocol::address::{NodeCertificate, Roles};
use fieldmark_protocol::aggregation::{Abort, AbortReason, BatchId};
use fieldmark_protocol::challenge::Challenge;
use fieldmark_protocol::endorsement::Endorsement;
use fieldmark_protocol::machine::{Read, StoreError, Topic};
use fieldmark_protocol::release::Release;
use fieldmark_protocol::task::Task;
use fieldmark_protocol::{Kind, PublicKey, Record, RecordId, wire};
use prost::Message;

use crate::aggregation::committee::CertifiedCommittee;
use crate::io::{CommandError, Event, Reply};
use crate::kernel::context::{CommandResult, Context, refuse};
use crate::{aggregation::params, registry::blobs, replication::own_log};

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
) -> Result<Result<RecordId, CommandError>, StoreError> {
    if let Some(why) = own_log::silence(ctx)? {
        return Ok(Err(CommandError::new("refused", why)));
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
        return Ok(Err(CommandError::new("invalid", message)));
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

/// What a node says of itself.
#[derive(Debug)]
pub(crate) struct Introduction {
    pub(crate) name: String,
    pub(crate) roles: Roles,
}

/// Introduces this node to the network the first time it starts.
pub(crate) fn introduce(ctx: &mut Context<'_>, introduction: &Introduction) -> Result<(), StoreError> {
    if let Some(why) = own_log::silence(ctx)? {
        ctx.event(Event::Unsigned {
            kind: Kind::Profile.name().to_owned(),
            detail: why.to_owned(),
        });
        return Ok(());
    }
    let identity = ctx.identity();
    if identity::profile(&ctx.view, &identity)?.is_none_or(|p| p.name != introduction.name) {
        let profile = wire::Profile {
            name: introduction.name.clone(),
            about: String::new(),
        };
        say(ctx, Signer::Identity, Kind::Profile, profile.encode_to_vec())?;
    }
    let roles = if has_published(ctx)? {
        Roles(introduction.roles.0 | Roles::PROVIDER)
    } else {
        introduction.roles
    };
    let held = identity::certified_for(&ctx.view, &identity, &ctx.node_key())?;
    let current = (roles, PublicKey::new(ctx.keys().hpke_public));
    if held.is_none_or(|held| (held.certificate.roles, held.certificate.hpke_key) != current) {
        certify(ctx, roles)?;
    }
    Ok(())
}

fn certify(ctx: &mut Context<'_>, roles: Roles) -> Result<(), StoreError> {
    let hpke = PublicKey::new(ctx.keys().hpke_public);
    let certificate = NodeCertificate::new(ctx.identity(), &ctx.keys().node, hpke, roles);
    say(ctx, Signer::Identity, Kind::NodeCertificate, certificate.encode())
}

/// Whether a release of this identity lies here, so that others may want to fetch it.
fn has_published(ctx: &Context<'_>) -> Result<bool, StoreError> {
    for mine in catalogue::by_author(&ctx.view, &ctx.identity())? {
        if blobs::is_complete(&ctx.view, &mine.id)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whoever publishes provides: released nodes fetch only from nodes that are certified as providers.
fn provide(ctx: &mut Context<'_>) -> Result<(), StoreError> {
    let held = identity::certified_for(&ctx.view, &ctx.identity(), &ctx.node_key())?;
    match held.map(|certified| certified.certificate.roles) {
        Some(roles) if !roles.has(Roles::PROVIDER) => certify(ctx, Roles(roles.0 | Roles::PROVIDER)),
        _ => Ok(()),
    }
}

/// The reply to a command that signs one record.
pub(crate) fn recorded(signed: Result<RecordId, CommandError>) -> Result<Reply, CommandError> {
    signed.map(|id| Reply::Recorded(vec![id]))
}

/// The record of a release that `author` has already published, or a conflict if that version has different content.
///
/// # Errors
/// [`StoreError`] if the store fails.
pub fn published(
    store: &dyn Read,
    author: &PublicKey,
    release: &Release,
) -> Result<Result<Option<RecordId>, CommandError>, StoreError> {
    let mine = catalogue::by_author(store, author)?;
    let same =
        |r: &&catalogue::ReleaseView| r.release.name == release.name && r.release.version == release.version;
    // Earlier versions did not copy the card's languages into the record.
    let differs = |before: &Release| {
        let languages = before.languages.clone();
        *before
            != Release {
                languages,
                ..release.clone()
            }
    };
    Ok(match mine.iter().find(same) {
        Some(before) if differs(&before.release) => Err(CommandError::new(
            "conflict",
            format!(
                "{}@{} is already published with different {} (release {}); releases are immutable, so raise the \
                 version in fieldmark.toml",
                release.name,
                release.version,
                match before.release.artifacts == release.artifacts
                    && before.release.restriction != release.restriction
                {
                    true => "access or mirrors",
                    false => "content",
                },
                before.id.short()
            ),
        )),
        before => Ok(before.map(|before| before.id)),
    })
}

/// Publishes a release; its artifacts are in the blob store already.
pub(crate) fn publish(ctx: &mut Context<'_>, release: &Release) -> CommandResult {
    if let Err(error) = release.check() {
        return refuse("invalid", error.to_string());
    }
    match published(&ctx.view, &ctx.identity(), release)? {
        Ok(None) => {}
        Ok(Some(before)) => {
            provide(ctx)?;
            return Ok(Ok(Reply::Recorded(vec![before])));
        }
        Err(conflict) => return Ok(Err(conflict)),
    }
    let signed = append(ctx, Signer::Identity, release.kind(), release.encode())?;
    if let Ok(id) = signed {
        blobs::mark_complete(ctx, id);
        provide(ctx)?;
    }
    Ok(recorded(signed))
}

/// Whether a challenge and its task can be signed, regardless of the identities that they name.
///
/// # Errors
/// Why not, in words.
pub fn check_challenge(task: &Task, challenge: &Challenge) -> Result<(), String> {
    Task::decode(&task.encode()).map_err(|error| error.to_string())?;
    params::check(task).map_err(|error| error.to_string())?;
    if !task.counts_unlabelled() {
        return Err(
            "a feedback window must allow missing views, because served predictions may never get a label"
                .to_owned(),
        );
    }
    // Read back before the task is signed, which would stand alone without its challenge.
    Challenge::decode(&challenge.encode()).map_err(|error| error.to_string())?;
    if !has_same_slices(task, challenge) {
        return Err("the challenge and its task list different slices".to_owned());
    }
    let measured = task.statistics.extra.score.name();
    if challenge.metric != measured {
        return Err(format!(
            "the challenge declares the metric '{}', but its task measures '{measured}'; use the same metric for both",
            challenge.metric
        ));
    }
    Ok(())
}

/// Whether a challenge describes exactly the slices that its task measures.
pub(crate) fn has_same_slices(task: &Task, challenge: &Challenge) -> bool {
    challenge
        .slices
        .iter()
        .map(|slice| &slice.name)
        .eq(&task.statistics.slices)
}

/// Registers a task and the challenge it measures.
pub(crate) fn create_challenge(ctx: &mut Context<'_>, task: &Task, challenge: &Challenge) -> CommandResult {
    if let Err(why) = check_challenge(task, challenge) {
        return refuse("invalid", why);
    }
    for release in &task.statistics.releases {
        if catalogue::release(&ctx.view, release)?.is_none() {
            return refuse(
                "not-found",
                format!("release {} not found on this node", release.short()),
            );
        }
    }
    if let Some(message) =
        crate::registry::access::earned::challenges::objection(&ctx.view, &ctx.identity(), task)?
    {
        return refuse("refused", message);
    }
    if let Err(error) = CertifiedCommittee::check(&ctx.view, task)? {
        return refuse("invalid", error.to_string());
    }
    let task_id = match append(ctx, Signer::Identity, Kind::Task, task.encode())? {
        Ok(id) => id,
        Err(error) => return Ok(Err(error)),
    };
    let challenge = Challenge {
        task: task_id,
        ..challenge.clone()
    };
    let signed = append(ctx, Signer::Identity, Kind::Challenge, challenge.encode())?;
    Ok(signed.map(|id| Reply::Recorded(vec![id, task_id])))
}

/// Signs a word on another identity, in the identity's own log.
pub(crate) fn endorse(ctx: &mut Context<'_>, endorsement: &Endorsement) -> CommandResult {
    if let Err(error) = endorsement.check() {
        return refuse("invalid", error.to_string());
    }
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
        let message = format!(
            "this identity never certified node {}; `fieldmark identity show` lists its nodes",
            node_key.short()
        );
        return refuse("not-found", message);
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
    if let Err(error) = NodeRevocation::decode(&revocation.encode()) {
        return refuse("invalid", error.to_string());
    }
    append(ctx, Signer::Identity, Kind::NodeRevocation, revocation.encode()).map(recorded)
}

/// Ends a batch without a release, if no share is public yet.
pub(crate) fn abort(ctx: &mut Context<'_>, batch: BatchId, detail: &str) -> CommandResult {
    use fieldmark_ledger::batch::Phase;
    let Some(task) = tasks::task(&ctx.view, &batch.task)? else {
        return refuse(
            "not-found",
            format!("task {} not found on this node", batch.task.short()),
        );
    };
    let seat = task.task.seat(&ctx.node_key());
    if task.author != ctx.identity() && seat.is_none() {
        return refuse(
            "refused",
            "only the operator or an aggregator of a task can abort it",
        );
    }
    match fieldmark_ledger::batch::batch(&ctx.view, batch)?.phase {
        Phase::Aborted => return refuse("conflict", "the batch is already aborted"),
        Phase::Shares | Phase::Released => {
            return refuse(
                "conflict",
                "the batch can no longer be aborted: one of its shares is public, so it counts as released",
            );
        }
        _ => {}
    }
    let abort = Abort {
        batch,
        reason: AbortReason::ByHand,
        detail: detail.to_owned(),
    };
    if let Err(error) = Abort::decode(&abort.encode()) {
        return refuse("invalid", error.to_string());
    }
    let signer = if task.author == ctx.identity() {
        Signer::Identity
    } else {
        Signer::Node
    };
    append(ctx, signer, Kind::Abort, abort.encode()).map(recorded)
}
