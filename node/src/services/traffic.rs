//! Production traffic on its way into the node: reads the spool that servers write, and passes labels and erasures to the core.
//!
//! A spool file is removed only after the core has stored it. Storing is idempotent, so a kill in between loses and doubles nothing.

pub(crate) mod alerts;
pub(crate) mod chat;
pub mod classes;
mod codes;
pub mod columns;
pub mod dataset;
pub(crate) mod drift;
pub mod import;
pub(crate) mod labelling;
pub mod log;
pub(crate) mod metrics;
pub(crate) mod structured;

use std::time::{Duration, Instant};

use fieldmark_api::feedback::ErasedRequests;
use fieldmark_node_core::io::{Command, CommandError, Reply, SeriesCommand, ServedCommand};
use fieldmark_node_core::served::labels::Given;
use fieldmark_node_core::served::{entry, migration};
use fieldmark_results::traffic::{Feedback, FeedbackOutcome, RecordOutcome, Recorded};
use fieldmark_spool::{Content, Keys, Spool};

pub use codes::check_codes;
pub(crate) use codes::{label_of_item, matching_class};

pub use crate::inference::recordable::{Recordable, Request};
use crate::services::handle::NodeHandle;
use crate::support::{spawn_blocking, storage};

/// How often the spool is read.
const POLL: Duration = Duration::from_millis(250);
/// How often an idle node deletes expired traffic.
const EXPIRY: Duration = Duration::from_secs(60);
/// How long expired traffic may remain in the store's files.
const PURGE: Duration = Duration::from_secs(24 * 3_600);
/// While the spool has room, reading it rests this many times as long as it worked, which leaves the CPU to the servers.
const REST: u32 = 9;
/// Labels of one command, so that no step of the core takes long.
const LABELS_AT_ONCE: usize = 4_096;

fn unexpected() -> CommandError {
    CommandError::new("internal", "the node gave an unexpected reply")
}

async fn blocking<T: Send + 'static, E: std::fmt::Display + Send + 'static>(
    work: impl FnOnce() -> Result<T, E> + Send + 'static,
) -> Result<T, CommandError> {
    spawn_blocking(work).await.map_err(storage)?.map_err(storage)
}

/// Reads the spool and applies the retention limits, for as long as the node runs.
pub(crate) async fn follow(node: NodeHandle) {
    // A spool that cannot be read must not hold up the windows for ever.
    let mut failure = catch_up(&node).await.err().map(|error| error.message);
    failure
        .iter()
        .for_each(|error| tracing::warn!(error, "cannot read the spool of served requests"));
    let _ = node.command(SeriesCommand::CaughtUp).await;
    let (mut expires_at, mut purged_at, mut has_expired) = (Instant::now(), None::<Instant>, false);
    loop {
        let read = read(&node, true).await.err().map(|error| error.message);
        if let Some(error) = read.as_ref().filter(|_| read != failure) {
            tracing::warn!(error, "cannot read the spool of served requests");
        }
        failure = read;
        if Instant::now() >= expires_at {
            expires_at = Instant::now() + EXPIRY;
            has_expired |= delete(&node, || Command::Served(ServedCommand::Expire))
                .await
                .is_ok_and(|count| count > 0);
            if has_expired && purged_at.is_none_or(|at| at.elapsed() > PURGE) && purge(&node).await.is_ok() {
                (purged_at, has_expired) = (Some(Instant::now()), false);
            }
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Stores everything that servers have spooled so far.
pub(crate) async fn catch_up(node: &NodeHandle) -> Result<(), CommandError> {
    read(node, false).await
}

async fn read(node: &NodeHandle, may_rest: bool) -> Result<(), CommandError> {
    let spool = Spool::new(node.home.path());
    let mut turn = node.spooling.lock().await;
    if migration::is_due(&node.store).map_err(storage)? {
        delete(node, || Command::Served(ServedCommand::Migrate)).await?;
    }
    if entry::stored::is_due(&node.store).map_err(storage)? {
        delete(node, || Command::Served(ServedCommand::OfferStored)).await?;
    }
    // Labels come after the requests that they are for.
    let files = blocking(move || spool.claim()).await?;
    let has_room =
        files.iter().map(fieldmark_spool::Claimed::bytes).sum::<u64>() < fieldmark_spool::BYTES_MAX / 4;
    for file in files {
        let started = Instant::now();
        let (content, file) = blocking(move || file.read().map(|content| (content, file))).await?;
        store_content(node, content, true).await?;
        blocking(move || file.remove()).await?;
        if may_rest && has_room {
            // Whoever catches up meanwhile reads the remaining files, which are then empty here.
            drop(turn);
            tokio::time::sleep(started.elapsed() * REST).await;
            turn = node.spooling.lock().await;
        }
    }
    Ok(())
}

/// Stores samples and responses.
pub(crate) async fn record(node: &NodeHandle, recorded: Recorded) -> Result<RecordOutcome, CommandError> {
    let reply = node
        .command(ServedCommand::Record(recorded, label_of_item))
        .await?;
    reply.value().ok_or_else(unexpected)
}

/// Stores logged or forwarded predictions, and then their feedback. They are durable on return, and storing them again changes nothing.
pub(crate) async fn ingest(
    node: &NodeHandle,
    content: Content,
) -> Result<(RecordOutcome, FeedbackOutcome), CommandError> {
    if node.home.config.serving.keeping().inputs_max == 0 {
        return Err(CommandError::new(
            "refused",
            "this node stores no predictions, because serving.keep is 0 in config.toml",
        ));
    }
    catch_up(node).await?;
    store_content(node, content, false).await
}

async fn store_content(
    node: &NodeHandle,
    Content { recorded, feedback }: Content,
    was_queued: bool,
) -> Result<(RecordOutcome, FeedbackOutcome), CommandError> {
    let outcome = if recorded.logged_at_ms.is_some() {
        let command = ServedCommand::Log(recorded, feedback.clone(), label_of_item);
        node.command(command).await?.value().ok_or_else(unexpected)?
    } else if recorded == Recorded::default() {
        RecordOutcome::default()
    } else {
        record(node, recorded).await?
    };
    Ok((outcome, store(node, feedback, was_queued).await?))
}

/// Stores labels and ratings, after the requests that were served before them.
pub(crate) async fn give(node: &NodeHandle, items: Vec<Feedback>) -> Result<FeedbackOutcome, CommandError> {
    catch_up(node).await?;
    store(node, items, false).await
}

async fn store(
    node: &NodeHandle,
    items: Vec<Feedback>,
    was_queued: bool,
) -> Result<FeedbackOutcome, CommandError> {
    let (keys, mut outcome) = (Keys::new(&node.home.dataset_secret), FeedbackOutcome::default());
    let mut items = items
        .into_iter()
        .map(|item| (keys.prefix(&item.id), item))
        .peekable();
    while items.peek().is_some() {
        let given = Given {
            items: items.by_ref().take(LABELS_AT_ONCE).collect(),
            matcher: label_of_item,
            was_queued,
        };
        match node.command(ServedCommand::Feedback(given)).await? {
            Reply::Feedback(more) => outcome.merge(*more),
            _ => return Err(unexpected()),
        }
    }
    Ok(outcome)
}

/// Erases requests from the spool, the store and the store's files.
pub(crate) async fn erase(node: &NodeHandle, ids: Vec<String>) -> Result<ErasedRequests, CommandError> {
    catch_up(node).await?;
    let keys = Keys::new(&node.home.dataset_secret);
    let requests = ids.into_iter().map(|id| (keys.prefix(&id), id)).collect();
    let Reply::Erased(erased) = node.command(ServedCommand::Erase(requests)).await? else {
        return Err(unexpected());
    };
    // Also if nothing was found: it may have expired, or an earlier attempt was interrupted.
    purge(node).await.map(|()| erased)
}

/// Erases all predictions from before a time in the same way, and returns their number.
pub(crate) async fn prune(node: &NodeHandle, before_ms: u64) -> Result<u64, CommandError> {
    catch_up(node).await?;
    let count = delete(node, || Command::Served(ServedCommand::Forget { before_ms })).await?;
    purge(node).await.map(|()| count)
}

/// Repeats a command until it has nothing more to do.
async fn delete(node: &NodeHandle, command: impl Fn() -> Command) -> Result<u64, CommandError> {
    let mut total = 0;
    loop {
        let Reply::Forgotten { count, has_more } = node.command(command()).await? else {
            return Err(unexpected());
        };
        total += count;
        if !has_more {
            return Ok(total);
        }
    }
}

async fn purge(node: &NodeHandle) -> Result<(), CommandError> {
    let (turn, store) = (
        std::sync::Arc::clone(&node.spooling).lock_owned().await,
        node.store.clone(),
    );
    blocking(move || {
        let _turn = turn;
        store.purge_served()
    })
    .await
}
