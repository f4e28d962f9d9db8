//! Compares the records of a peer with those of this node, to find what either lacks.
//!
//! Two nodes that hold the same find that out by one hash. Where digests differ, the peer tells the hashes of its
//! buckets, and what lies in the differing ones is exchanged in messages of at most [`PART_BYTES_MAX`], so that both
//! learn from it however much there is. A peer that is too old for digests refuses the question; that is logged once
//! per connection.
//!
//! A random peer is compared with every [`ROUND_MS`], and less and less often while nothing is news, up to
//! [`ROUND_MS_MAX`].

use fieldmark_ledger::frontier::held::{self, KeyHash};
use fieldmark_protocol::machine::StoreError;
use fieldmark_protocol::wire::{rpc_request, rpc_response};
use fieldmark_protocol::{PublicKey, wire};
use prost::Message as _;
use rand_core::Rng as _;

use super::serve::{self, Span};
use super::{PART_BYTES_MAX, PARTS_MAX, QUEUE_MAX, ROUND_MS, ROUND_MS_MAX, Sync};
use crate::kernel::context::{Context, Purpose};
use crate::kernel::output::{InboundId, Transition};
use crate::kernel::rpc::RefusalCode;

/// Differences in a row that brought no record and are looked into without waiting longer each time. What a peer holds
/// and this node never takes in must not cost an exchange every few seconds.
const FUTILE_MAX: u32 = 4;

/// When the next comparison is due.
#[derive(Debug, Default)]
pub(super) struct Rounds {
    last: u64,
    /// Rounds since the last news, each of which doubles the time to the next.
    calm: u32,
    futile: u32,
}

impl Rounds {
    fn interval(&self) -> u64 {
        (ROUND_MS << self.calm.min(8)).min(ROUND_MS_MAX)
    }

    /// A clock that jumped does not extend the wait.
    fn is_due(&self, now: u64) -> bool {
        now.abs_diff(self.last) >= self.interval()
    }

    pub(super) fn deadline(&self) -> u64 {
        self.last.saturating_add(self.interval())
    }

    /// Something new came, which gossip may still be carrying to the others.
    pub(super) fn news(&mut self, now: u64) {
        if self.calm > 0 {
            self.last = now;
        }
        (self.calm, self.futile) = (0, 0);
    }

    fn equal(&mut self) {
        self.calm = self.calm.saturating_add(1);
    }

    fn different(&mut self) {
        if self.futile < FUTILE_MAX {
            self.futile += 1;
            self.calm = 0;
        } else {
            self.equal();
        }
    }
}

/// An exchange of parts under way: what was asked last, as far as this node's own part went.
#[derive(Debug)]
pub(super) struct Exchange {
    span: Span,
    parts: usize,
}

impl Sync {
    /// Compares with a random peer when it is time.
    pub(super) fn compare_if_due(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        if !self.rounds.is_due(ctx.now) {
            return Ok(());
        }
        self.rounds.last = ctx.now;
        let free: Vec<PublicKey> = self
            .peers
            .iter()
            .filter(|(_, peer)| peer.is_idle())
            .map(|(peer, _)| *peer)
            .collect();
        let count = u64::try_from(free.len()).unwrap_or(0);
        let turn = ctx.shared.rng.next_u64().checked_rem(count).unwrap_or(0);
        match free.get(usize::try_from(turn).unwrap_or(0)) {
            Some(peer) => self.compare(ctx, *peer),
            None => Ok(()),
        }
    }

    /// Asks a peer whether it holds the same, unless an exchange with it is under way.
    pub(crate) fn compare(&mut self, ctx: &mut Context<'_>, peer: PublicKey) -> Result<(), StoreError> {
        let Some(state) = self.peers.get_mut(&peer).filter(|peer| !peer.comparing) else {
            return Ok(());
        };
        (state.comparing, state.compared_at) = (true, ctx.now);
        let (hash, now_ms) = (ctx.index()?.digest().to_vec(), ctx.now);
        let digest = wire::Digest { hash, now_ms };
        ctx.send(peer, rpc_request::Body::Digest(digest), Purpose::Digest);
        Ok(())
    }

    // --- what peers ask ---------------------------------------------------------------------------

    /// A peer asks whether this node holds the same.
    pub(super) fn digest_asked(
        ctx: &mut Context<'_>,
        peer: PublicKey,
        inbound: InboundId,
        theirs: &wire::Digest,
    ) -> Result<(), StoreError> {
        if ctx.connected(&peer) {
            ctx.shared.compared.insert(peer);
            ctx.shared.clocks.asked(ctx.now, peer, theirs.now_ms);
        }
        let now_ms = ctx.now;
        let held = ctx.index()?;
        let hashes = if theirs.hash == held.digest() {
            Vec::new()
        } else {
            held.buckets()
        };
        let buckets = wire::Buckets { hashes, now_ms };
        ctx.respond(inbound, rpc_response::Body::Buckets(buckets));
        Ok(())
    }

    /// A peer tells what it holds in some buckets, and asks for the same.
    pub(super) fn part_asked(
        &mut self,
        ctx: &mut Context<'_>,
        peer: PublicKey,
        inbound: InboundId,
        theirs: wire::Part,
    ) -> Result<(), StoreError> {
        let Some(span) = Span::of(&theirs) else {
            ctx.refuse(inbound, RefusalCode::Rejected, "invalid buckets or positions");
            return Ok(());
        };
        let ours = serve::part(ctx, &span)?;
        ctx.respond(inbound, rpc_response::Body::Part(ours));
        self.learn(ctx, peer, theirs.held.unwrap_or_default())?;
        Ok(())
    }

    // --- what peers answer ------------------------------------------------------------------------

    /// A peer told whether it holds the same, or refused the question because it does not know it.
    pub(super) fn digest_answered(
        &mut self,
        ctx: &mut Context<'_>,
        peer: PublicKey,
        body: Option<rpc_response::Body>,
    ) -> Result<(), StoreError> {
        self.ended(&peer);
        let theirs = match body {
            Some(rpc_response::Body::Buckets(theirs)) => {
                if let Some(state) = self.peers.get(&peer) {
                    let asked_at = state.compared_at;
                    ctx.shared.compared.insert(peer);
                    ctx.shared.clocks.answered(ctx.now, peer, asked_at, theirs.now_ms);
                }
                theirs.hashes
            }
            Some(rpc_response::Body::Refusal(refusal))
                if RefusalCode::from_number(refusal.code) == RefusalCode::Rejected =>
            {
                if let Some(state) = self.peers.get_mut(&peer).filter(|state| !state.is_outdated) {
                    state.is_outdated = true;
                    let detail = "it runs a version of Fieldmark that is too old to sync with; ask its owner to upgrade it";
                    ctx.log(Transition::new("peer", peer, "outdated", detail));
                }
                return Ok(());
            }
            _ => return Ok(()),
        };
        let differing = if theirs.is_empty() {
            Vec::new()
        } else {
            held::differing(&ctx.index()?.buckets(), &theirs).unwrap_or_default()
        };
        if differing.is_empty() {
            self.rounds.equal();
            self.ask_wanted(ctx, peer);
            return Ok(());
        }
        self.rounds.different();
        let span = Span {
            buckets: differing,
            ..Span::default()
        };
        self.ask_part(ctx, peer, span, 1)
    }

    /// Tells a peer what this node holds in a span, and asks for the same.
    fn ask_part(
        &mut self,
        ctx: &mut Context<'_>,
        peer: PublicKey,
        span: Span,
        parts: usize,
    ) -> Result<(), StoreError> {
        let part = serve::part(ctx, &span)?;
        if let Some(state) = self.peers.get_mut(&peer) {
            let until = serve::key_hash(&part.until).flatten();
            state.comparing = true;
            state.exchange = Some(Exchange {
                span: Span { until, ..span },
                parts,
            });
            ctx.send(peer, rpc_request::Body::Part(part), Purpose::Part);
        }
        Ok(())
    }

    /// A peer told what it holds in a span. Where not everything fitted into the messages, the exchange goes on behind
    /// the hash up to which both are known.
    pub(super) fn part_answered(
        &mut self,
        ctx: &mut Context<'_>,
        peer: PublicKey,
        body: Option<rpc_response::Body>,
    ) -> Result<(), StoreError> {
        let exchange = self.ended(&peer);
        let (Some(Exchange { span, parts }), Some(rpc_response::Body::Part(theirs))) = (exchange, body)
        else {
            return Ok(());
        };
        let Some(cut) = serve::key_hash(&theirs.until) else {
            return Ok(());
        };
        let is_full = theirs.encoded_len() >= PART_BYTES_MAX / 2;
        self.learn(ctx, peer, theirs.held.unwrap_or_default())?;
        let Some(next) = cut.into_iter().chain(span.until).min() else {
            self.ask_wanted(ctx, peer);
            return Ok(());
        };
        // A peer that cuts its part short for no reason would make this node send its own for ever.
        let goes_on = (is_full || span.until == Some(next))
            && span.after.is_none_or(|after| next > after)
            && parts < PARTS_MAX
            && self
                .peers
                .get(&peer)
                .is_some_and(|peer| peer.waiting() < QUEUE_MAX / 2);
        if !goes_on {
            return Ok(());
        }
        let span = Span {
            buckets: beyond(&span.buckets, next),
            after: Some(next),
            until: None,
        };
        self.ask_part(ctx, peer, span, parts + 1)
    }

    /// The last question of a comparison was answered, or failed.
    fn ended(&mut self, peer: &PublicKey) -> Option<Exchange> {
        let state = self.peers.get_mut(peer)?;
        state.comparing = false;
        state.exchange.take()
    }
}

/// The buckets that are not wholly below a hash.
fn beyond(buckets: &[u8], key_hash: KeyHash) -> Vec<u8> {
    let [first, ..] = key_hash;
    buckets
        .iter()
        .copied()
        .filter(|bucket| *bucket >= first)
        .collect()
}
