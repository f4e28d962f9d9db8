//! Record sync: gossip for what is new, comparison with peers for what was missed.
//!
//! Both sides of a new connection compare what they hold ([`compare`]) and fetch what they lack ([`fetch`]), as much at a
//! time as the line carries. Comparing with a random peer from time to time repairs what gossip lost.
//! What is new and came by sync is gossiped on: its author may have had no neighbour yet. What is held already is
//! recognised by its bytes; only news costs a signature check. A log with a proven fork is not fetched beyond it, but a
//! task that all k Transcripts cite is fetched by id.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_ledger::frontier;
use fieldmark_ledger::identity;
use fieldmark_ledger::log::{self, Ingest};
use fieldmark_protocol::fork::EquivocationProof;
use fieldmark_protocol::machine::{StoreError, Topic};
use fieldmark_protocol::record::Record;
use fieldmark_protocol::wire::announcement::Body as Announced;
use fieldmark_protocol::wire::{rpc_request, rpc_response};
use fieldmark_protocol::{Kind, PublicKey, RecordId, decode, wire};

use crate::kernel::context::{Context, Purpose};
use crate::kernel::damage;
use crate::kernel::limits::Traffic;
use crate::kernel::machine::Machine;
use crate::kernel::output::{Event, InboundId, Output, Verdict};
use crate::kernel::own_log;
use crate::kernel::rpc::RefusalCode;
use crate::replication::addresses;

mod compare;
mod fetch;
mod serve;

use compare::Rounds;
use fetch::Peer;

/// Time between two comparisons with a random peer after something was new, in milliseconds.
pub const ROUND_MS: u64 = 3_000;
/// The same while nothing is.
pub const ROUND_MS_MAX: u64 = 60_000;
/// Most bytes of a part, but for a last entry of a few kilobytes.
pub const PART_BYTES_MAX: usize = 512 * 1024;
/// Most parts of one comparison; the next one goes on.
pub const PARTS_MAX: usize = 1_024;
/// Most logs a frontier lists.
pub const HEADS_MAX: usize = 10_000;
/// Most records of one response.
pub const RECORDS_MAX: u32 = 256;
/// Most bytes of records in one response.
pub const RECORDS_BYTES_MAX: usize = 1024 * 1024;
/// Most records waited for by id.
pub const WANTED_MAX: usize = 1_024;
/// Most ranges asked of one peer at a time.
pub const FETCHES_MAX: usize = 8;
/// Age up to which a record or address that came by sync is gossiped on, by its author's clock, in
/// milliseconds.
pub const FRESH_MS: u64 = 30_000;
/// Most ranges waiting for one peer.
pub const QUEUE_MAX: usize = 10_000;

/// The sync machine.
#[derive(Debug, Default)]
pub(crate) struct Sync {
    peers: BTreeMap<PublicKey, Peer>,
    rounds: Rounds,
    /// Records that others cite and that are not held.
    wanted: BTreeSet<RecordId>,
    /// The last of them that was requested from a peer.
    asked_after: Option<RecordId>,
}

impl Machine for Sync {
    /// Asks again for records that could not be read any more.
    fn start(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        self.wanted = damage::lost_records(&ctx.view)?
            .into_iter()
            .take(WANTED_MAX)
            .collect();
        Ok(())
    }

    /// Looks at a record that was just stored: it may cite others that are not held, or end a node.
    fn stored(&mut self, ctx: &mut Context<'_>, record: &Record) -> Result<(), StoreError> {
        self.rounds.news(ctx.now);
        self.wanted.remove(&record.id());
        match record.header().kind {
            Kind::Profile | Kind::NodeCertificate => return Ok(()),
            Kind::NodeRevocation => forget_revoked(ctx, record)?,
            _ => {}
        }
        for id in log::missing(&ctx.view, record)? {
            if self.wanted.len() >= WANTED_MAX {
                // Anyone can cite records that do not exist, so a random entry makes room: a flood cannot keep others out.
                let drawn = RecordId::new(ctx.random());
                let leaves = self.wanted.range(drawn..).chain(&self.wanted).next().copied();
                leaves.map(|id| self.wanted.remove(&id));
            }
            self.wanted.insert(id);
        }
        Ok(())
    }

    fn deadline(&self, _ctx: &Context<'_>) -> u64 {
        self.rounds.deadline()
    }

    fn tick(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        self.compare_if_due(ctx)
    }
}

impl Sync {
    pub(crate) fn connected(&mut self, ctx: &mut Context<'_>, peer: PublicKey) -> Result<(), StoreError> {
        self.peers.insert(peer, Peer::default());
        self.rounds.news(ctx.now);
        self.compare(ctx, peer)
    }

    pub(crate) fn disconnected(&mut self, peer: &PublicKey) {
        self.peers.remove(peer);
    }

    // --- what peers say ---------------------------------------------------------------------------

    pub(crate) fn gossip(
        &mut self,
        ctx: &mut Context<'_>,
        message: [u8; 32],
        topic: Topic,
        from: PublicKey,
        data: &[u8],
    ) -> Result<(), StoreError> {
        if !ctx.admits(from, Traffic::Gossip) {
            let verdict = Verdict::Ignore;
            ctx.push(Output::Verdict { message, verdict });
            return Ok(());
        }
        let announced = decode::bounded("an announcement", data, topic.bytes_max());
        let verdict = match announced.map(|a: wire::Announcement| a.body) {
            Ok(Some(Announced::Record(record))) => self.gossiped_record(ctx, topic, from, record)?,
            Ok(Some(Announced::Proof(proof))) => match EquivocationProof::check(proof) {
                Ok(proof) => self.proof(ctx, &proof, false)?,
                Err(_) => Verdict::Reject,
            },
            Ok(Some(Announced::Address(address))) => addresses::take(ctx, address)?.0,
            // Something that later versions announce.
            Ok(None) => Verdict::Ignore,
            Err(_) => Verdict::Reject,
        };
        ctx.push(Output::Verdict { message, verdict });
        Ok(())
    }

    fn gossiped_record(
        &mut self,
        ctx: &mut Context<'_>,
        topic: Topic,
        from: PublicKey,
        record: wire::SignedRecord,
    ) -> Result<Verdict, StoreError> {
        let Some(record) = checked(ctx, record)? else {
            return Ok(Verdict::Reject);
        };
        let known_kind = !matches!(record.header().kind, Kind::Unknown(_));
        if known_kind && Topic::of(record.header().kind) != topic {
            return Ok(Verdict::Reject);
        }
        let log = record.header().log;
        Ok(match self.take(ctx, record)? {
            Taken::Stored | Taken::Known => Verdict::Accept,
            Taken::Behind(next) => {
                self.fetch_from(ctx, from, log, next)?;
                Verdict::Accept
            }
            Taken::Uncertified => {
                self.compare(ctx, from)?;
                Verdict::Ignore
            }
            Taken::Ended | Taken::Refused => Verdict::Ignore,
        })
    }

    /// Ingests one checked record.
    fn take(&mut self, ctx: &mut Context<'_>, record: Record) -> Result<Taken, StoreError> {
        Ok(match log::ingest(&ctx.view, &record)? {
            Ingest::Stored(batch) => {
                ctx.persist(batch);
                own_log::received(ctx, &record)?;
                ctx.stored(record);
                Taken::Stored
            }
            Ingest::Known => Taken::Known,
            Ingest::Conflict { proof, .. } => {
                self.proof(ctx, &proof, true)?;
                // A revocation or an abort counts on either branch.
                match log::ingest(&ctx.view, &record)? {
                    Ingest::Stored(batch) => {
                        ctx.persist(batch);
                        ctx.stored(record);
                        Taken::Stored
                    }
                    _ => Taken::Ended,
                }
            }
            Ingest::Gap { next } => Taken::Behind(next),
            Ingest::Diverged { from } => Taken::Behind(from),
            Ingest::Uncertified => Taken::Uncertified,
            Ingest::Ended { .. } => Taken::Ended,
            _ => Taken::Refused,
        })
    }

    /// Keeps an equivocation proof and tells others if it is news.
    fn proof(
        &mut self,
        ctx: &mut Context<'_>,
        proof: &EquivocationProof,
        tell: bool,
    ) -> Result<Verdict, StoreError> {
        if let Some(batch) = log::ingest_proof(&ctx.view, proof)? {
            ctx.persist(batch);
            ctx.shared.index.forked(&ctx.view, &proof.log(), proof.seq())?;
            if ctx.shared.policy.guards && [ctx.identity(), ctx.node_key()].contains(&proof.log()) {
                ctx.shared.guard.found_lost(ctx.now);
            }
            self.rounds.news(ctx.now);
            ctx.event(Event::Fork {
                log: proof.log(),
                seq: proof.seq(),
            });
            if tell {
                ctx.broadcast(Topic::Fraud, Announced::Proof(proof.to_wire()));
            }
        }
        Ok(Verdict::Accept)
    }

    // --- requests ---------------------------------------------------------------------------------

    pub(crate) fn request(
        &mut self,
        ctx: &mut Context<'_>,
        peer: PublicKey,
        inbound: InboundId,
        body: rpc_request::Body,
    ) -> Result<(), StoreError> {
        match body {
            rpc_request::Body::Digest(theirs) => Self::digest_asked(ctx, peer, inbound, &theirs),
            rpc_request::Body::Part(theirs) => self.part_asked(ctx, peer, inbound, theirs),
            rpc_request::Body::FetchRange(range) => serve::range(ctx, inbound, &range),
            rpc_request::Body::FetchIds(ids) => serve::ids(ctx, inbound, &ids.ids),
            rpc_request::Body::FetchProofs(logs) => serve::proofs(ctx, inbound, &logs.logs),
            _ => {
                ctx.refuse(inbound, RefusalCode::Rejected, "not a sync request");
                Ok(())
            }
        }
    }

    pub(crate) fn response(
        &mut self,
        ctx: &mut Context<'_>,
        peer: PublicKey,
        purpose: Purpose,
        body: Option<rpc_response::Body>,
    ) -> Result<(), StoreError> {
        match (purpose, body) {
            (Purpose::Digest, body) => self.digest_answered(ctx, peer, body),
            (Purpose::Part, body) => self.part_answered(ctx, peer, body),
            (Purpose::Range { log }, body) => self.fetched(ctx, peer, log, body),
            (Purpose::Ids, Some(rpc_response::Body::Records(records))) => {
                for record in records.records.into_iter().filter_map(|r| Record::check(r).ok()) {
                    if !self.wanted.remove(&record.id()) {
                        continue;
                    }
                    if let Ingest::Stored(batch) = log::ingest(&ctx.view, &record)? {
                        ctx.persist(batch);
                        own_log::received(ctx, &record)?;
                        ctx.stored(record);
                    }
                }
                Ok(())
            }
            (Purpose::Proofs, Some(rpc_response::Body::Proofs(proofs))) => {
                for proof in proofs.proofs {
                    if let Ok(proof) = EquivocationProof::check(proof) {
                        self.proof(ctx, &proof, false)?;
                    }
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

/// Nobody takes in the address of a revoked node any more, so it is not passed on either.
fn forget_revoked(ctx: &mut Context<'_>, revocation: &Record) -> Result<(), StoreError> {
    let Some(node) = frontier::speaks_of(revocation).filter(|node| *node != ctx.node_key()) else {
        return Ok(());
    };
    if ctx.index()?.has_address(&node) && identity::certificate(&ctx.view, &node)?.is_none() {
        addresses::forget(ctx, &[node]);
    }
    Ok(())
}

/// What became of a record.
enum Taken {
    Stored,
    Known,
    /// Records from this position on are to be fetched first.
    Behind(u64),
    Uncertified,
    /// It lies beyond the end of its log, where later records may still count.
    Ended,
    Refused,
}

/// The checked form of a record; `None` when it does not hold. A copy of what is held needs no check.
fn checked(ctx: &Context<'_>, record: wire::SignedRecord) -> Result<Option<Record>, StoreError> {
    let id = RecordId::new(*blake3::hash(&record.header).as_bytes());
    match log::record(&ctx.view, &id)? {
        Some(held) if held.to_wire() == record => Ok(Some(held)),
        _ => Ok(Record::check(record).ok()),
    }
}
