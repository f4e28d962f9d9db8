//! Who holds a release whole or is downloading it: asking the connected peers, for downloads and for users, and answering them.
//!
//! A download of a restricted release asks nobody: its record names the providers.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_protocol::machine::StoreError;
use fieldmark_protocol::wire::{rpc_request, rpc_response};
use fieldmark_protocol::{PublicKey, RecordId, wire};

use super::{Blobs, Download, restricted};
use crate::kernel::context::{Context, Purpose};
use crate::kernel::output::{CommandError, CommandId, InboundId, Reply};
use crate::kernel::rpc::RefusalCode;

/// Most releases of one question.
pub const RELEASES_MAX: usize = 64;
/// Longest time that a user waits for the answers of peers, in milliseconds.
pub const ANSWERS_MS: u64 = 3_000;
/// Most questions of users under way.
const QUESTIONS_MAX: usize = 64;
/// Shortest time between two looks whether a peer is to be asked, in milliseconds.
const ASK_MS: u64 = 1_000;

/// A user's question who holds a release.
#[derive(Debug)]
struct Question {
    since: u64,
    /// Peers that have not answered.
    waits_for: BTreeSet<PublicKey>,
    holders: BTreeSet<PublicKey>,
}

/// What is being asked.
#[derive(Debug, Default)]
pub(super) struct Questions {
    looked_at: Option<u64>,
    of_users: BTreeMap<CommandId, Question>,
}

impl Questions {
    /// A new download is there.
    pub(super) fn ask_soon(&mut self) {
        self.looked_at = None;
    }

    /// While something is being fetched, peers that connect are asked within a second.
    pub(super) fn deadline(&self, is_fetching: bool) -> u64 {
        let answers = self
            .of_users
            .values()
            .map(|question| question.since.saturating_add(ANSWERS_MS));
        let look = self
            .looked_at
            .filter(|_| is_fetching)
            .map(|at| at.saturating_add(ASK_MS));
        answers.chain(look).min().unwrap_or(u64::MAX)
    }
}

/// Asks a peer which of these releases it holds, and with `wanted` to fetch the others.
pub(super) fn ask(
    ctx: &mut Context<'_>,
    peer: PublicKey,
    releases: &[RecordId],
    wanted: bool,
    purpose: Purpose,
) {
    let question = wire::Holds {
        releases: to_wire(releases),
        wanted,
        ..wire::Holds::default()
    };
    ctx.send(peer, rpc_request::Body::Holds(question), purpose);
}

fn to_wire(releases: &[RecordId]) -> Vec<Vec<u8>> {
    releases.iter().map(|release| release.to_vec()).collect()
}

fn from_wire(ids: &[Vec<u8>]) -> impl Iterator<Item = RecordId> {
    ids.iter()
        .take(RELEASES_MAX)
        .filter_map(|id| RecordId::from_slice(id).ok())
}

impl Blobs {
    /// Answers a peer: which of these releases are here or on their way, who else downloads them, and whether the others are
    /// being fetched for it, if it wants that.
    pub(crate) fn asked(
        &mut self,
        ctx: &mut Context<'_>,
        peer: PublicKey,
        inbound: InboundId,
        question: &wire::Holds,
    ) -> Result<(), StoreError> {
        let (mut held, mut missing) = (Vec::new(), Vec::new());
        for release in from_wire(&question.releases) {
            match restricted::is_offered(ctx, &release)? {
                true => held.push(release),
                false => missing.push(release),
            }
        }
        let wanted = question.wanted && !missing.is_empty();
        for release in missing.iter().filter(|_| wanted) {
            if let Err(cause) = self.lend(ctx, *release)? {
                ctx.refuse(inbound, RefusalCode::Retry, cause);
                return Ok(());
            }
        }
        let downloading = self.shared_of(&missing);
        let in_common = |release: &RecordId| held.contains(release) || downloading.contains(release);
        let mut common = Vec::new();
        for release in from_wire(&question.downloading).filter(in_common) {
            if !restricted::is_restricted(&ctx.view, &release)? {
                common.push(release);
                if let Some(download) = self.downloads.get_mut(&release) {
                    download.ways.downloads(peer);
                }
            }
        }
        let others = self.downloaders.meet(peer, &common, ctx.now);
        let answer = wire::Holds {
            releases: to_wire(&held),
            wanted,
            downloading: to_wire(&downloading),
            downloaders: others.iter().map(|node| node.to_vec()).collect(),
        };
        ctx.respond(inbound, rpc_response::Body::Holds(answer));
        Ok(())
    }

    /// Those of some releases that peers are told this node is downloading.
    fn shared_of(&self, releases: &[RecordId]) -> Vec<RecordId> {
        let is_shared = |release: &&RecordId| self.downloads.get(release).is_some_and(Download::is_shared);
        releases.iter().filter(is_shared).copied().collect()
    }

    /// Asks every peer once for each download; a look a second is enough.
    pub(super) fn ask_holders(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        self.answer(ctx, true);
        let looked = self.questions.looked_at;
        if self.downloads.is_empty() || looked.is_some_and(|at| ctx.now.abs_diff(at) < ASK_MS) {
            return Ok(());
        }
        self.questions.looked_at = Some(ctx.now);
        for peer in ctx.shared.compared.clone() {
            let mut releases = Vec::new();
            for (release, download) in &mut self.downloads {
                let is_public = download.providers.is_none();
                if is_public && releases.len() < RELEASES_MAX && download.ways.asked.insert(peer) {
                    releases.push(*release);
                }
            }
            if !releases.is_empty() {
                let question = wire::Holds {
                    releases: to_wire(&releases),
                    downloading: to_wire(&self.shared_of(&releases)),
                    ..wire::Holds::default()
                };
                ctx.send(peer, rpc_request::Body::Holds(question), Purpose::Holds);
            }
        }
        self.downloads
            .values()
            .try_for_each(|download| download.dial_introduced(ctx))
    }

    /// A user asks which connected peers hold a release.
    pub(crate) fn holders(
        &mut self,
        ctx: &mut Context<'_>,
        command: CommandId,
        release: RecordId,
    ) -> Result<(), StoreError> {
        if self.questions.of_users.len() >= QUESTIONS_MAX {
            let message = "too many holder lookups are in progress; try again in a moment";
            ctx.reply(command, Err(CommandError::new("conflict", message)));
            return Ok(());
        }
        let question = Question {
            since: ctx.now,
            waits_for: restricted::confidants(&ctx.view, &release, ctx.shared.compared.clone())?,
            holders: BTreeSet::new(),
        };
        for peer in &question.waits_for {
            ask(ctx, *peer, &[release], false, Purpose::Holder(command));
        }
        self.questions.of_users.insert(command, question);
        self.answer(ctx, false);
        Ok(())
    }

    /// A peer said which releases it holds, or did not answer.
    pub(crate) fn holds(
        &mut self,
        ctx: &mut Context<'_>,
        peer: PublicKey,
        purpose: Purpose,
        body: Option<rpc_response::Body>,
    ) {
        if let Purpose::Help(release) = purpose {
            self.helped(ctx, peer, release, body);
            return;
        }
        let answer = match body {
            Some(rpc_response::Body::Holds(answer)) => answer,
            _ => wire::Holds::default(),
        };
        if let Purpose::Holder(command) = purpose {
            if let Some(question) = self.questions.of_users.get_mut(&command) {
                question.waits_for.remove(&peer);
                if !answer.releases.is_empty() {
                    question.holders.insert(peer);
                }
                self.answer(ctx, false);
            }
            return;
        }
        let held = from_wire(&answer.releases).map(|release| (release, true));
        for (release, is_whole) in held.chain(from_wire(&answer.downloading).map(|release| (release, false)))
        {
            let download = self.downloads.get_mut(&release);
            let Some(download) = download.filter(|download| download.providers.is_none()) else {
                continue;
            };
            if is_whole {
                download.ways.holds(peer);
                download.retry_at = download.retry_at.min(ctx.now);
            } else {
                download.ways.downloads(peer);
            }
            download.introduce(&answer.downloaders, ctx.node_key());
            if !answer.downloaders.is_empty() {
                self.questions.ask_soon();
            }
        }
    }

    /// Replies to the users whose peers have all responded, or with `with_late` take too long.
    fn answer(&mut self, ctx: &mut Context<'_>, with_late: bool) {
        let now = ctx.now;
        let finished = self.questions.of_users.extract_if(.., |_, question| {
            question.waits_for.is_empty() || with_late && now.abs_diff(question.since) >= ANSWERS_MS
        });
        for (command, question) in finished {
            ctx.reply(command, Ok(Reply::Holders(Vec::from_iter(question.holders))));
        }
    }
}
