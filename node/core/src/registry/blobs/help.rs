//! Asks another node to fetch a release first, where this one reaches nobody who has it: two nodes behind routers cannot
//! dial each other, and both are connected to nodes that everybody can dial.
//!
//! One of those is asked at a time, again and again while it fetches; where it cannot, the next one. The release tells
//! whose turn it is, so that all who want it ask the same node. Its side is [`lending`](super::lending).

use std::collections::BTreeMap;

use fieldmark_protocol::wire::rpc_response;
use fieldmark_protocol::{PublicKey, RecordId};

use super::{Blobs, RELAYED_AT_ONCE_BYTES_MAX, ROUNDS_BEFORE_REPLY, holders};
use crate::kernel::context::{Context, Purpose};
use crate::kernel::output::Event;

/// Time without progress before anybody is asked, in milliseconds: holes through routers take some seconds.
const FIRST_MS: u64 = 4_000;
/// Time between two questions, in milliseconds.
const AGAIN_MS: u64 = 2_000;
/// Nodes that say why they cannot help after which no other is asked.
const REFUSALS_MAX: usize = 2;
/// Questions in a row without an answer after which another node is asked, if there is one.
const SILENT_MAX: u32 = 3;
/// How long a node that was fetching a release is waited for when nothing is heard of it, in milliseconds: after a new
/// start it goes on.
pub(super) const BACK_MS: u64 = 90_000;
/// Longest reason that is kept, in characters.
const CAUSE_CHARS_MAX: usize = 200;

/// The node that is asked to fetch a release.
#[derive(Debug)]
struct Helper {
    node: PublicKey,
    /// Whether it said that it does.
    fetches: bool,
    /// Questions since its last answer.
    silent: u32,
}

/// What other nodes do for one download.
#[derive(Debug, Default)]
pub(super) struct Help {
    helper: Option<Helper>,
    looked_at: u64,
    moved_at: u64,
    /// Whether the download was stuck at the last look.
    was_stuck: bool,
    /// Who does not help, and why; nothing from those that do not know the question.
    refusals: BTreeMap<PublicKey, String>,
}

impl Help {
    /// Whether somebody is asked at the moment.
    pub(super) fn is_asked(&self) -> bool {
        self.helper.is_some()
    }

    /// Whether a node says that it fetches the release.
    pub(super) fn is_under_way(&self) -> bool {
        self.helper.as_ref().is_some_and(|helper| helper.fetches)
    }

    /// When a node last said that it fetches the release; 0 once it has given up.
    pub(super) fn moved_at(&self) -> u64 {
        self.moved_at
    }

    /// When it is to be looked at again.
    pub(super) fn deadline(&self) -> u64 {
        self.looked_at.saturating_add(AGAIN_MS)
    }

    /// Those who could not help may be able to by now.
    pub(super) fn forget_refusals(&mut self) {
        self.refusals.clear();
    }

    /// Whom to ask now: who was asked before, or the next one.
    fn next(&mut self, ctx: &Context<'_>, release: &RecordId) -> Option<PublicKey> {
        let lost = |helper: &mut Helper| helper.silent >= SILENT_MAX || !ctx.connected(&helper.node);
        let lost = self.helper.take_if(lost).map(|helper| helper.node);
        if let Some(helper) = &mut self.helper {
            helper.silent += 1;
            return Some(helper.node);
        }
        let told = self.refusals.values().filter(|cause| !cause.is_empty());
        if told.count() >= REFUSALS_MAX {
            return None;
        }
        let turn = |node: &PublicKey| -> (bool, Vec<u8>) {
            let pairs = node.as_bytes().iter().zip(release.as_bytes());
            (lost == Some(*node), pairs.map(|(a, b)| a ^ b).collect())
        };
        let peers = ctx.shared.compared.iter().copied();
        let node = peers
            .filter(|peer| ctx.shared.open.contains(peer) && !self.refusals.contains_key(peer))
            .min_by_key(turn)?;
        self.helper = Some(Helper {
            node,
            fetches: false,
            silent: 1,
        });
        Some(node)
    }

    fn refused(&mut self, node: PublicKey, cause: &str) {
        let plain: String = cause.chars().filter(|c| !c.is_control()).collect();
        self.refusals
            .insert(node, super::clipped(&plain, CAUSE_CHARS_MAX));
        self.helper = None;
        (self.looked_at, self.moved_at) = (0, 0);
    }

    /// What came of it, for people; goes behind what else was tried.
    pub(super) fn describe(&self) -> String {
        let told = self.refusals.iter().filter(|(_, cause)| !cause.is_empty());
        let told: String = told
            .map(|(node, cause)| {
                format!(
                    "; node {} was asked to fetch it for this node: {cause}",
                    node.short()
                )
            })
            .collect();
        match told.is_empty() && self.moved_at > 0 {
            true => "; the node that was fetching it for this node stopped responding".to_owned(),
            false => told,
        }
    }
}

impl Blobs {
    /// Asks for help with each download of this node that reaches nobody.
    pub(super) fn ask_for_help(&mut self, ctx: &mut Context<'_>) {
        for (release, download) in &mut self.downloads {
            let is_idle = download.asking.is_none() && download.is_shared();
            let help = &mut download.help;
            let has_tried = download.ways.rounds >= ROUNDS_BEFORE_REPLY;
            let is_stuck = has_tried && ctx.now.abs_diff(download.moved_at) >= FIRST_MS;
            // The first question does not wait for the next look, or the user might be told before that nobody helps.
            let is_first = is_idle && is_stuck && !help.was_stuck;
            if !is_first && ctx.now.abs_diff(help.looked_at) < AGAIN_MS {
                continue;
            }
            (help.looked_at, help.was_stuck) = (ctx.now, is_idle && is_stuck);
            if !is_idle || !(is_stuck || help.is_asked()) {
                continue;
            }
            if let Some(node) = help.next(ctx, release) {
                holders::ask(ctx, node, &[*release], true, Purpose::Help(*release));
            } else if !download.may_relay
                && download
                    .missing
                    .values()
                    .any(|size| *size > RELAYED_AT_ONCE_BYTES_MAX)
                && download.ways.holders().any(|node| ctx.connected(node))
            {
                // Nobody helps, which leaves the relay. The user waits for that attempt.
                download.may_relay = true;
                (download.retry_at, download.moved_at) = (ctx.now, ctx.now);
            }
        }
    }

    /// A node that was asked for help answered, or did not.
    pub(super) fn helped(
        &mut self,
        ctx: &mut Context<'_>,
        node: PublicKey,
        release: RecordId,
        body: Option<rpc_response::Body>,
    ) {
        let Some(download) = self.downloads.get_mut(&release) else {
            return;
        };
        let help = &mut download.help;
        let Some(helper) = help.helper.as_mut().filter(|helper| helper.node == node) else {
            return;
        };
        match body {
            Some(rpc_response::Body::Holds(held)) if held.releases.contains(&release.to_vec()) => {
                help.helper = None;
                download.ways.holds(node);
                download.retry_at = download.retry_at.min(ctx.now);
            }
            Some(rpc_response::Body::Holds(held)) if held.wanted => {
                help.moved_at = ctx.now;
                helper.silent = 0;
                if !std::mem::replace(&mut helper.fetches, true) {
                    ctx.event(Event::PullHelped { release, node });
                }
            }
            Some(rpc_response::Body::Refusal(refusal)) => help.refused(node, &refusal.detail),
            Some(_) => help.refused(node, ""),
            None => {}
        }
    }
}
