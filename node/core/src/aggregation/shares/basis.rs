//! Fetches the basis of a campaign on a last layer. Its parts are stored and served as the blobs of shares are.
//!
//! The author's nodes fetch it, as do participants and nodes that hold or verify the result. One part is requested at a time, from the nodes
//! of the author, and from those of the participants while they are connected.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_ledger::campaigns::{self as ledger, CampaignView};
use fieldmark_ledger::identity;
use fieldmark_protocol::aggregation::ShareBlob;
use fieldmark_protocol::campaign::LastLayer;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::wire::{rpc_request, rpc_response};
use fieldmark_protocol::{PublicKey, RecordId, wire};

use super::blobs;
use crate::kernel::context::{Context, Purpose};

/// The wait after a failed request, in milliseconds. It doubles up to the limit.
const RETRY_MS: u64 = 50;
const RETRY_MS_MAX: u64 = 10_000;
/// Failed requests after which the wait is [`RARE_MS`].
const FAILURES_MAX: usize = 100;
const RARE_MS: u64 = 300_000;
/// Most nodes of the author that are dialled.
const AUTHOR_NODES_MAX: usize = 4;

/// The encoded basis, if all its parts are on this node.
pub(crate) fn load_basis(store: &dyn Read, layer: &LastLayer) -> Result<Option<Vec<u8>>, StoreError> {
    let mut bytes = Vec::new();
    for blob in layer.blobs() {
        let Some(mut part) = blobs::load(store, &blob)? else {
            return Ok(None);
        };
        bytes.append(&mut part);
    }
    Ok(Some(bytes))
}

/// Stores the basis of a campaign that this node signs.
pub(crate) fn store_basis(ctx: &mut Context<'_>, basis: &[u8]) {
    for part in LastLayer::split(basis) {
        blobs::store(ctx, &ShareBlob::of(part), part.to_vec());
    }
}

/// One basis that is being fetched.
#[derive(Debug, Default)]
struct Fetch {
    /// The part that a peer has been asked for.
    requested: Option<ShareBlob>,
    failures: usize,
    next_at: u64,
}

/// The bases that this node wants, by campaign.
#[derive(Debug, Default)]
pub(super) struct Bases {
    fetches: BTreeMap<RecordId, Fetch>,
    /// The campaigns whose basis is here, or that have none.
    complete: BTreeSet<RecordId>,
}

impl Bases {
    pub(super) fn want(&mut self, store: &dyn Read, campaign: RecordId) -> Result<(), StoreError> {
        if self.complete.contains(&campaign) || self.is_missing(&campaign) {
            return Ok(());
        }
        let Some(view) = ledger::campaign(store, &campaign)? else {
            return Ok(());
        };
        if first_missing(store, &view)?.is_some() {
            self.fetches.insert(campaign, Fetch::default());
        } else {
            self.complete.insert(campaign);
        }
        Ok(())
    }

    pub(super) fn is_missing(&self, campaign: &RecordId) -> bool {
        self.fetches.contains_key(campaign)
    }

    /// Ends the waits between requests.
    pub(super) fn wake(&mut self) {
        self.fetches.values_mut().for_each(|fetch| fetch.next_at = 0);
    }

    pub(super) fn deadline(&self) -> u64 {
        let idle = self.fetches.values().filter(|fetch| fetch.requested.is_none());
        idle.map(|fetch| fetch.next_at).min().unwrap_or(u64::MAX)
    }

    /// Sends the requests that are due, and ends the fetches that are complete.
    pub(super) fn advance(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        for (campaign, mut fetch) in std::mem::take(&mut self.fetches) {
            // A clock that jumped back does not extend the wait.
            let is_due = !(ctx.now + 1..=ctx.now.saturating_add(RARE_MS)).contains(&fetch.next_at);
            if is_due && fetch.requested.is_none() {
                let Some(view) = ledger::campaign(&ctx.view, &campaign)? else {
                    continue;
                };
                let Some(blob) = first_missing(&ctx.view, &view)? else {
                    self.complete.insert(campaign);
                    continue;
                };
                fetch.request(ctx, &view, blob)?;
            }
            self.fetches.insert(campaign, fetch);
        }
        Ok(())
    }

    /// A peer responded to a request, or did not. Returns whether the part arrived.
    pub(super) fn answered(
        &mut self,
        ctx: &mut Context<'_>,
        campaign: &RecordId,
        body: Option<rpc_response::Body>,
    ) -> bool {
        let Some(fetch) = self.fetches.get_mut(campaign) else {
            return false;
        };
        match (fetch.requested.take(), body) {
            (Some(blob), Some(rpc_response::Body::Share(wire))) if ShareBlob::of(&wire.share) == blob => {
                blobs::store(ctx, &blob, wire.share);
                fetch.next_at = ctx.now;
                true
            }
            _ => {
                fetch.failed(ctx.now);
                false
            }
        }
    }
}

impl Fetch {
    /// Asks the peer that delivered the last part, or after a failure the next one.
    fn request(
        &mut self,
        ctx: &mut Context<'_>,
        view: &CampaignView,
        blob: ShareBlob,
    ) -> Result<(), StoreError> {
        let mut sources = nodes(&ctx.view, &view.author)?;
        sources.truncate(AUTHOR_NODES_MAX);
        let own = ctx.node_key();
        for source in sources.iter().filter(|source| **source != own) {
            ctx.reach(source)?;
        }
        for participant in ledger::participants(&ctx.view, &view.id)? {
            sources.extend(nodes(&ctx.view, &participant)?);
        }
        let mut seen = BTreeSet::from([own]);
        sources.retain(|source| ctx.connected(source) && seen.insert(*source));
        match sources.get(self.failures % sources.len().max(1)) {
            Some(peer) => {
                let hash = blob.hash.to_vec();
                let body = rpc_request::Body::FetchShare(wire::FetchShare { hash });
                ctx.send(*peer, body, Purpose::Basis(view.id));
                self.requested = Some(blob);
            }
            None => self.failed(ctx.now),
        }
        Ok(())
    }

    fn failed(&mut self, now: u64) {
        let wait = match self.failures {
            FAILURES_MAX.. => RARE_MS,
            failures => (RETRY_MS << failures.min(10)).min(RETRY_MS_MAX),
        };
        self.failures = self.failures.saturating_add(1);
        self.next_at = now.saturating_add(wait);
    }
}

fn nodes(store: &dyn Read, identity: &PublicKey) -> Result<Vec<PublicKey>, StoreError> {
    let nodes = identity::nodes_of(store, identity)?;
    Ok(nodes.iter().map(|node| node.certificate.node_key).collect())
}

fn first_missing(store: &dyn Read, view: &CampaignView) -> Result<Option<ShareBlob>, StoreError> {
    for blob in view
        .campaign
        .method
        .last_layer()
        .into_iter()
        .flat_map(LastLayer::blobs)
    {
        if blobs::load(store, &blob)?.is_none() {
            return Ok(Some(blob));
        }
    }
    Ok(None)
}
