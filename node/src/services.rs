//! The [`handle`] of a running node, and the services whose state it holds.

pub(crate) mod cards;
pub(crate) mod downloads;
pub mod failure;
pub mod handle;
pub(crate) mod marketplace;
pub(crate) mod progress;
pub(crate) mod releases;
pub mod search;
pub(crate) mod sharing;
pub mod traffic;
pub mod webhook;

use fieldmark_results::CommandError;

/// Runs disk work or a long computation off the async threads.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, CommandError> + Send + 'static,
) -> Result<T, CommandError> {
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|_| Err(CommandError::new("storage", "a background job was interrupted")))
}
