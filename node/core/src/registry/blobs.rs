//! Fetches the artifacts of releases: which blobs are missing, whom to ask ([`ways`]), and when to ask again. The
//! blob plane fetches one blob from all those providers at once, and `fieldmark-swarm` decides which part comes from which.
//! Nodes that download the same release find each other ([`downloaders`]) and are providers too.
//!
//! A download goes on until it is complete or its user ends it, over restarts too. Whoever waits for it is told when it
//! does not get on. Where nobody who has a release can be reached, a node that everybody can dial is asked to fetch it
//! first ([`help`]); [`lending`] is that node's side. If none does, the release comes through a relay.
//!
//! None of this sharing applies to a [`restricted`] release. [`provenance`] decides which blob is served to whom.

mod downloaders;
mod help;
mod holders;
mod lending;
pub mod provenance;
mod restricted;
mod ways;

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_ledger::catalogue;
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_protocol::release::Files;
use fieldmark_results::Remedy;

use crate::kernel::context::{Context, Work};
use crate::kernel::machine::Machine;
use crate::kernel::output::{CommandError, CommandId, Computation, Event, Reply, Transition};
use downloaders::Downloaders;
use help::Help;
use holders::Questions;
use provenance::{Claim, Route, Sources};
use ways::Ways;

pub use crate::kernel::output::Provider;
pub use holders::{ANSWERS_MS, RELEASES_MAX};
pub use restricted::{NO_ACCESS, refusal};
pub(crate) use ways::sockets;

/// Wait after a round without a download, in milliseconds; doubles with each up to [`RETRY_MS_MAX`].
pub const RETRY_MS: u64 = 500;
/// Longest wait between two rounds.
pub const RETRY_MS_MAX: u64 = 30_000;
/// The same after [`ROUNDS_MAX`] rounds in vain: the only provider may be offline for months.
pub const RARE_MS: u64 = 300_000;
/// Rounds in vain after which a release is looked for rarely.
pub const ROUNDS_MAX: u32 = 20;
/// After this long without progress a waiting user is told, in milliseconds; fetching goes on.
pub const PATIENCE_MS: u64 = 20_000;
/// Rounds after which a user is told before that, but not before [`PATIENCE_MS_MIN`]: those who have a release may still
/// be connecting.
pub const ROUNDS_BEFORE_REPLY: u32 = 2;
/// See [`ROUNDS_BEFORE_REPLY`].
pub const PATIENCE_MS_MIN: u64 = 5_000;
/// How long a provider that disconnected is waited for, in milliseconds. A proxy may be restarting, and both ends must reconnect.
const INTERRUPTED_MS: u64 = 90_000;
/// Shortest time between two immediate redials for one download, in milliseconds.
const REDIAL_MS: u64 = 250;
/// A larger public file comes through a relay only if no public node fetches it: that node's copy serves every downloader.
pub const RELAYED_AT_ONCE_BYTES_MAX: u64 = 16_000_000;

/// Behind it: nothing, [`FOR_OTHERS`] or [`TO_RUN`].
pub(super) const WANTED: u8 = b'w';
/// Marks what is fetched for other nodes alone.
const FOR_OTHERS: &[u8] = b"o";
/// Marks a download of [`Files::ToRun`].
const TO_RUN: &[u8] = b"r";
pub(super) const COMPLETE: u8 = b'c';
/// Marks a release of which only [`Files::ToRun`] were downloaded.
pub(super) const RUNNABLE: u8 = b'u';

fn key(tag: u8, release: &RecordId) -> Vec<u8> {
    [&[tag][..], release.as_bytes()].concat()
}

/// Whether every artifact of the release is in this node's blob store.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn is_complete(store: &dyn Read, release: &RecordId) -> Result<bool, StoreError> {
    Ok(store.get(Column::Downloads, &key(COMPLETE, release))?.is_some())
}

/// The same for the artifacts that running it needs.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn is_runnable(store: &dyn Read, release: &RecordId) -> Result<bool, StoreError> {
    has(store, release, Files::ToRun)
}

/// The same for these files.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn has(store: &dyn Read, release: &RecordId, files: Files) -> Result<bool, StoreError> {
    Ok(is_complete(store, release)?
        || files == Files::ToRun && store.get(Column::Downloads, &key(RUNNABLE, release))?.is_some())
}

/// The files that a download of the release is for.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn wanted(store: &dyn Read, release: &RecordId) -> Result<Files, StoreError> {
    let mark = store.get(Column::Downloads, &key(WANTED, release))?;
    Ok(if mark.as_deref() == Some(TO_RUN) {
        Files::ToRun
    } else {
        Files::All
    })
}

/// Takes note that every artifact is here.
pub(crate) fn mark_complete(ctx: &mut Context<'_>, release: RecordId) {
    let mut batch = Batch::new();
    batch.put(Column::Downloads, key(COMPLETE, &release), []);
    for tag in [WANTED, RUNNABLE] {
        batch.delete(Column::Downloads, key(tag, &release));
    }
    ctx.persist(batch);
}

/// Why a fetch did not complete its blob.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchFailure {
    /// Whether it fetched a part of it.
    pub has_moved: bool,
    /// The providers that were tried, each with what a user is told.
    pub causes: Vec<(PublicKey, String)>,
}

#[derive(Debug)]
struct Download {
    author: PublicKey,
    /// The only identities that are asked, if the release is restricted.
    providers: Option<Vec<PublicKey>>,
    sources: Sources,
    /// How the current blob is fetched.
    route: Route,
    files: Files,
    missing: BTreeMap<ContentHash, u64>,
    bytes: u64,
    ways: Ways,
    /// Who is being asked for a blob.
    asking: Option<Vec<Provider>>,
    retry_at: u64,
    redialled_at: u64,
    /// Whether large files may come through a relay.
    may_relay: bool,
    /// When something came last, or the download began.
    moved_at: u64,
    /// Who waits, and since when.
    waiting: BTreeMap<CommandId, u64>,
    help: Help,
    /// When another node last asked for it, where it is fetched for others alone.
    lent_at: Option<u64>,
}

impl Download {
    fn is_due(&self, now: u64) -> bool {
        // A clock that jumped back does not extend the wait.
        self.asking.is_none() && (self.retry_at <= now || self.retry_at > now.saturating_add(RARE_MS))
    }

    /// Whether all ways have led nowhere since then.
    fn is_hopeless(&self, now: u64, since: u64) -> bool {
        let patience = match (self.help.moved_at(), self.help.is_asked()) {
            (1.., _) => help::BACK_MS,
            (0, false) if self.ways.has_failed() => PATIENCE_MS_MIN,
            _ => PATIENCE_MS,
        };
        let tried = self.asking.is_none() && self.ways.rounds >= ROUNDS_BEFORE_REPLY;
        tried && now.abs_diff(since) >= patience && !self.is_interrupted(now)
    }

    /// Whether a provider has disconnected and may be back soon.
    fn is_interrupted(&self, now: u64) -> bool {
        self.ways.has_lost_holder && now.abs_diff(self.moved_at) < INTERRUPTED_MS
    }

    /// Since when a user who began to wait then has seen no progress, here or at the node that helps.
    fn idle_since(&self, since: u64) -> u64 {
        since.max(self.moved_at).max(self.help.moved_at())
    }
}

/// The downloads under way.
#[derive(Debug, Default)]
pub(crate) struct Blobs {
    started_at: u64,
    downloads: BTreeMap<RecordId, Download>,
    questions: Questions,
    downloaders: Downloaders,
}

impl Machine for Blobs {
    /// Resumes what was wanted before a restart.
    fn start(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        self.started_at = ctx.now;
        for (key, whose) in ctx.view.scan_all(Column::Downloads, &[WANTED])? {
            let id = key.get(1..).and_then(|k| RecordId::from_slice(k).ok());
            let id = id.ok_or_else(|| StoreError::damaged(Column::Downloads, &key, "not a release id"))?;
            let files = wanted(&ctx.view, &id)?;
            if !is_complete(&ctx.view, &id)? {
                self.begin(ctx, id, files, whose == FOR_OTHERS)?;
            }
        }
        Ok(())
    }

    /// Tells users that wait in vain, and gives out fetches whose time has come.
    fn tick(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        self.ask_for_help(ctx);
        self.tell_waiting(ctx)?;
        self.end_unasked(ctx);
        self.ask_holders(ctx)?;
        self.add_providers(ctx)?;
        let due = self
            .downloads
            .iter()
            .filter(|(_, download)| download.is_due(ctx.now));
        let due: Vec<RecordId> = due.map(|(id, _)| *id).collect();
        for release in due {
            self.go_on(ctx, release)?;
        }
        Ok(())
    }

    /// When [`Blobs::tick`] has something to do next.
    fn deadline(&self, ctx: &Context<'_>) -> u64 {
        let idle = self
            .downloads
            .values()
            .filter(|download| download.asking.is_none());
        let next = idle.flat_map(|download| {
            let told = download
                .waiting
                .values()
                .filter(|_| !download.is_interrupted(ctx.now))
                .map(|since| download.idle_since(*since).saturating_add(PATIENCE_MS));
            told.chain([download.retry_at, download.help.deadline()])
        });
        let is_fetching = self.downloads.values().any(|download| download.asking.is_some());
        next.chain([self.questions.deadline(is_fetching)])
            .min()
            .unwrap_or(u64::MAX)
    }
}

impl Blobs {
    /// Starts to fetch files of a release, durably. Does nothing if they are here or on their way.
    pub(crate) fn want(
        &mut self,
        ctx: &mut Context<'_>,
        id: RecordId,
        files: Files,
    ) -> Result<bool, StoreError> {
        let is_enough = |download: &Download| download.lent_at.is_none() && download.files >= files;
        if has(&ctx.view, &id, files)? || self.downloads.get(&id).is_some_and(is_enough) {
            return Ok(true);
        }
        self.begin(ctx, id, files, false)
    }

    /// Starts a download, or makes one that is under way this node's own or another one's.
    fn begin(
        &mut self,
        ctx: &mut Context<'_>,
        id: RecordId,
        files: Files,
        for_others: bool,
    ) -> Result<bool, StoreError> {
        let Some(view) = catalogue::release(&ctx.view, &id)? else {
            return Ok(false);
        };
        let under_way = self.downloads.get(&id).map_or(files, |download| download.files);
        let files = view.release.widest(files.max(under_way));
        let whose = match files {
            _ if for_others => FOR_OTHERS,
            Files::ToRun => TO_RUN,
            Files::All => &[],
        };
        ctx.put(Column::Downloads, key(WANTED, &id), whose);
        let sources = provenance::sources(&ctx.identity(), &view.author, &view.release);
        // Parts of a download for others are not served. Otherwise a stranger could list the hash of restricted weights in a
        // release, and recognise their holders as the nodes that refuse those parts.
        if !for_others {
            provenance::raise(ctx, &sources, Claim::Pending)?;
        }
        let lent_at = for_others.then_some(ctx.now);
        let wanted =
            |files| BTreeMap::from_iter(view.release.files(files).map(|file| (file.blake3, file.size)));
        if let Some(download) = self.downloads.get_mut(&id) {
            let before = wanted(std::mem::replace(&mut download.files, files));
            download.missing.extend(
                wanted(files)
                    .into_iter()
                    .filter(|(blob, _)| !before.contains_key(blob)),
            );
            download.lent_at = lent_at;
            return Ok(true);
        }
        let download = Download {
            author: view.author,
            providers: restricted::providers(&view),
            sources,
            route: Route::default(),
            files,
            missing: wanted(files),
            bytes: view.release.size(),
            ways: Ways::default(),
            asking: None,
            retry_at: ctx.now,
            redialled_at: 0,
            may_relay: view.release.restriction.is_some(),
            moved_at: ctx.now,
            waiting: BTreeMap::new(),
            help: Help::default(),
            lent_at,
        };
        self.downloads.insert(id, download);
        ctx.log(Transition::new("download", id, "started", view.label()));
        self.questions.ask_soon();
        self.tick(ctx)?;
        Ok(true)
    }

    /// A user wants a release and waits for it.
    pub(crate) fn pull(
        &mut self,
        ctx: &mut Context<'_>,
        command: CommandId,
        (id, files): (RecordId, Files),
    ) -> Result<(), StoreError> {
        let under_way = self.downloads.contains_key(&id);
        if !self.want(ctx, id, files)? {
            let message = format!("release {} not found on this node", id.short());
            ctx.reply(
                command,
                Err(CommandError::new("not-found", message).with(Remedy::SeeReleases)),
            );
            return Ok(());
        }
        let is_here = has(&ctx.view, &id, files)?;
        match self.downloads.get_mut(&id).filter(|_| !is_here) {
            Some(download) => {
                download.waiting.insert(command, ctx.now);
                // Somebody may have come back, or have it by now, whatever is being tried.
                if under_way {
                    download.ways = Ways::default();
                    download.help = Help::default();
                    download.retry_at = ctx.now;
                    self.questions.ask_soon();
                }
            }
            None => {
                let bytes = catalogue::release(&ctx.view, &id)?.map_or(0, |v| v.release.size());
                ctx.reply(command, Ok(Reply::Pulled { bytes }));
            }
        }
        Ok(())
    }

    /// Ends a download. What has arrived stays in the blob store, and a later one goes on from there.
    pub(crate) fn cancel(&mut self, ctx: &mut Context<'_>, id: RecordId) -> Reply {
        if let Some(download) = self.downloads.remove(&id) {
            ctx.log(Transition::new("download", id, "cancelled", ""));
            ctx.write(|batch| batch.delete(Column::Downloads, key(WANTED, &id)));
            ctx.cancel(|work| matches!(work, Work::Fetch { release, .. } if *release == id));
            for command in download.waiting.into_keys() {
                let message = format!("the download of release {} was cancelled", id.short());
                ctx.reply(command, Err(CommandError::new("cancelled", message)));
            }
        }
        Reply::PullCancelled
    }

    /// Nodes that a blob is being fetched from.
    pub(crate) fn providers(&self) -> BTreeSet<PublicKey> {
        let asking = self.downloads.values().filter_map(|d| d.asking.as_ref());
        asking.flatten().map(|provider| provider.node).collect()
    }

    /// A peer's last connection ended. Relays end a circuit after 64 MiB, so a running fetch gets a new one at once.
    pub(crate) fn disconnected(&mut self, ctx: &mut Context<'_>, peer: &PublicKey) -> Result<(), StoreError> {
        for download in self
            .downloads
            .values_mut()
            .filter(|it| it.ways.holders().any(|node| node == peer))
        {
            download.ways.has_lost_holder = true;
            let is_due = download.asking.is_some() && ctx.now.abs_diff(download.redialled_at) >= REDIAL_MS;
            if is_due && !ctx.shared.open.is_empty() && ways::needs_relay(ctx, peer)? {
                download.redialled_at = ctx.now;
                ctx.shared.calls.forget(peer);
                ctx.reach(peer)?;
            }
        }
        Ok(())
    }

    /// Passes providers that have become known to the fetches that are running.
    fn add_providers(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        for (release, download) in &mut self.downloads {
            if let Some(asking) = &mut download.asking
                && std::mem::take(&mut download.ways.has_news)
            {
                let further = download.ways.open(ctx, asking)?;
                if !further.is_empty() {
                    asking.extend_from_slice(&further);
                    ctx.add_providers(*release, further);
                }
            }
        }
        Ok(())
    }

    /// Fetches the next blob of a release. The smallest goes first, so that configuration files do not wait for weights, and
    /// all downloaders of a release work on the same blob.
    fn go_on(&mut self, ctx: &mut Context<'_>, release: RecordId) -> Result<(), StoreError> {
        let others_are_busy = self.others_are_busy();
        let Some(download) = self.downloads.get_mut(&release) else {
            return Ok(());
        };
        if download.lent_at.is_some() && others_are_busy {
            download.retry_at = ctx.now.saturating_add(RETRY_MS);
            return Ok(());
        }
        let Some((&blob, &size)) = download.missing.iter().min_by_key(|(_, size)| **size) else {
            self.complete(ctx, release);
            return Ok(());
        };
        let providers = download
            .ways
            .next(ctx, &download.author, download.providers.as_deref())?;
        if !providers.is_empty() {
            download.asking = Some(providers.clone());
            download.route = download.route(ctx, release, &blob)?;
            let mut later = Vec::new();
            for (other, size) in download.missing.iter().filter(|(other, _)| **other != blob) {
                if !download.route.from_scratch && download.route(ctx, release, other)? == download.route {
                    later.push((*other, *size));
                }
            }
            let job = FetchJob {
                blob,
                size,
                providers,
                later,
                route: download.route,
                may_relay: download.may_relay,
            };
            ctx.compute(job, Work::Fetch { release, blob });
            return Ok(());
        }
        if download.is_interrupted(ctx.now) {
            download.ways.limit_rounds(ROUNDS_BEFORE_REPLY);
        }
        let wait = wait(download.ways.rounds);
        download.retry_at = ctx.now.saturating_add(wait);
        if wait >= RETRY_MS_MAX {
            download.ways.asked.clear();
            download.help.forget_refusals();
        }
        Ok(())
    }

    /// A fetch ended.
    pub(crate) fn fetched(
        &mut self,
        ctx: &mut Context<'_>,
        release: RecordId,
        blob: ContentHash,
        result: Result<(), FetchFailure>,
    ) -> Result<(), StoreError> {
        let Some(download) = self.downloads.get_mut(&release) else {
            return Ok(());
        };
        let Some(asked) = download.asking.take() else {
            return Ok(());
        };
        download.retry_at = ctx.now;
        if result.as_ref().err().is_none_or(|failure| failure.has_moved) {
            download.moved_at = ctx.now;
        }
        match result {
            Ok(()) if !download.prove(ctx, release, blob)? => {}
            Ok(()) => {
                download.ways.succeeded(&asked);
                let size = download.missing.remove(&blob).unwrap_or(0);
                if download.lent_at.is_some() {
                    lending::count(ctx, size)?;
                }
                if download.missing.is_empty() {
                    self.complete(ctx, release);
                }
            }
            Err(failure) => {
                let detail = download.ways.failed(&asked, &failure);
                // The grant may have ended. The download goes on when there is a new one.
                if let Some(error) = refusal(&ctx.view, ctx.now, &ctx.identity(), &release)? {
                    for command in std::mem::take(&mut download.waiting).into_keys() {
                        ctx.reply(command, Err(error.clone()));
                    }
                }
                // Nobody waits for this way alone where the release is lent, or on its way to a node that helps.
                if download.lent_at.is_none() && !download.help.is_under_way() {
                    ctx.event(Event::PullFailed { release, detail });
                }
            }
        }
        self.tick(ctx)
    }

    /// The wanted artifacts are here. If those are all, this node tells so from now on.
    fn complete(&mut self, ctx: &mut Context<'_>, release: RecordId) {
        let Some(done) = self.downloads.remove(&release) else {
            return;
        };
        match done.files {
            Files::All => mark_complete(ctx, release),
            Files::ToRun => ctx.write(|batch| {
                batch.put(Column::Downloads, key(RUNNABLE, &release), []);
                batch.delete(Column::Downloads, key(WANTED, &release));
            }),
        }
        ctx.event(Event::Pulled { release });
        for command in done.waiting.into_keys() {
            ctx.reply(command, Ok(Reply::Pulled { bytes: done.bytes }));
        }
    }

    fn tell_waiting(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        let now = ctx.now;
        for (release, download) in &mut self.downloads {
            let hopeless = download
                .waiting
                .iter()
                .filter(|(_, since)| download.is_hopeless(now, download.idle_since(**since)));
            let hopeless: Vec<CommandId> = hopeless.map(|(command, _)| *command).collect();
            for command in hopeless {
                download.waiting.remove(&command);
                let only = match download.providers {
                    Some(_) => "; a restricted release is served only by its vendor and its mirrors",
                    None => "",
                };
                let message = format!(
                    "release {} could not be fetched yet: {}{}{only}; the node keeps retrying",
                    release.short(),
                    download.ways.describe(ctx)?,
                    download.help.describe()
                );
                ctx.reply(command, Err(CommandError::new("unreachable", message)));
            }
        }
        Ok(())
    }
}

/// A text of at most `chars_max` characters, cut after a word. The dots are ASCII, because the hub sends it in a header.
fn clipped(text: &str, chars_max: usize) -> String {
    const DOTS: &str = "...";
    if text.chars().nth(chars_max).is_none() {
        return text.to_owned();
    }
    let head: String = text.chars().take(chars_max.saturating_sub(DOTS.len())).collect();
    let words = head.rsplit_once(' ').map_or(head.as_str(), |(words, _)| words);
    format!("{words}{DOTS}")
}

/// Wait after so many rounds in vain.
fn wait(rounds: u32) -> u64 {
    if rounds > ROUNDS_MAX {
        return RARE_MS;
    }
    (RETRY_MS << rounds.saturating_sub(1).min(10)).min(RETRY_MS_MAX)
}

/// Fetch a blob from several providers at once, with resume.
#[derive(Debug, Clone)]
pub struct FetchJob {
    pub blob: ContentHash,
    /// Its size in bytes.
    pub size: u64,
    /// Best first, and never empty. [`Output::Providers`](crate::kernel::output::Output::Providers) adds more.
    pub providers: Vec<Provider>,
    /// The release's other missing blobs with their sizes. Those that a reader waits for are fetched meanwhile.
    pub later: Vec<(ContentHash, u64)>,
    /// How all of them are asked for; the default for a public file.
    pub route: Route,
    /// Whether files above [`RELAYED_AT_ONCE_BYTES_MAX`] may come through a relay.
    pub may_relay: bool,
}

impl Computation for FetchJob {}

#[cfg(test)]
mod tests;
