//! How nodes that download the same release find each other.
//!
//! A downloader says so in its question who holds a release, and a peer that downloads it too says so in its answer. In a large
//! network the two are rarely connected, but both are connected to the author. So a node that holds or downloads a release
//! remembers who asked, and names them to the next one, who dials them and asks them itself.

use std::collections::VecDeque;

use fieldmark_ledger::addresses;
use fieldmark_protocol::machine::StoreError;
use fieldmark_protocol::{PublicKey, RecordId};

use super::Download;
use crate::kernel::context::Context;

/// Most downloaders that one answer names.
pub(super) const NAMED_MAX: usize = 16;
/// Most that are remembered, of all releases together.
const REMEMBERED_MAX: usize = 1024;
/// How long they are remembered, in milliseconds.
const REMEMBERED_MS: u64 = 3_600_000;
/// Most nodes that one download dials.
const INTRODUCED_MAX: usize = 32;

/// Who said that they download which release, and when; oldest first.
#[derive(Debug, Default)]
pub(super) struct Downloaders(VecDeque<(RecordId, PublicKey, u64)>);

impl Downloaders {
    /// Remembers a downloader of some releases, and returns the latest others.
    pub(super) fn meet(&mut self, peer: PublicKey, releases: &[RecordId], now: u64) -> Vec<PublicKey> {
        if releases.is_empty() {
            return Vec::new();
        }
        self.0.retain(|(release, node, at)| {
            now.abs_diff(*at) < REMEMBERED_MS && !(*node == peer && releases.contains(release))
        });
        let mut others = Vec::new();
        for (_, node, _) in self
            .0
            .iter()
            .rev()
            .filter(|(release, ..)| releases.contains(release))
        {
            if others.len() < NAMED_MAX && !others.contains(node) {
                others.push(*node);
            }
        }
        self.0
            .extend(releases.iter().map(|release| (*release, peer, now)));
        self.0.drain(..self.0.len().saturating_sub(REMEMBERED_MAX));
        others
    }
}

impl Download {
    /// Whether peers are told of it. One for other nodes is not: they wait for all of it, and keep it going by asking. Nor is
    /// that of a restricted release.
    pub(super) fn is_shared(&self) -> bool {
        self.lent_at.is_none() && self.providers.is_none()
    }

    /// A peer named other downloaders.
    pub(super) fn introduce(&mut self, nodes: &[Vec<u8>], own: PublicKey) {
        let nodes = nodes
            .iter()
            .take(NAMED_MAX)
            .filter_map(|key| PublicKey::from_slice(key).ok());
        for node in nodes.filter(|node| *node != own) {
            if self.ways.introduced.len() < INTRODUCED_MAX {
                self.ways.introduced.insert(node);
            }
        }
    }

    /// Dials the named downloaders that have not been asked yet, if they have announced an address.
    pub(super) fn dial_introduced(&self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        for node in self.ways.introduced.difference(&self.ways.asked) {
            if self.asking.is_some() && addresses::of(&ctx.view, node)?.is_some() {
                ctx.reach(node)?;
            }
        }
        Ok(())
    }
}
