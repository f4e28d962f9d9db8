//! Locking, blocking work, shell quoting and the common errors of all layers.

use std::fmt::Display;
use std::sync::{Mutex, MutexGuard, PoisonError};

use fieldmark_results::CommandError;

/// Locks a mutex, even if a thread panicked while holding it.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Runs disk work or a long computation off the async threads.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, CommandError> + Send + 'static,
) -> Result<T, CommandError> {
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|_| Err(storage("a background job was interrupted")))
}

pub(crate) fn invalid(error: impl Display) -> CommandError {
    CommandError::new("invalid", error.to_string())
}

/// A word as a shell needs it, for commands that messages advise.
#[must_use]
pub fn shell_quoted(word: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_./:@=+,".contains(c);
    if !word.is_empty() && word.chars().all(plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', "'\\''"))
}

pub(crate) fn storage(error: impl Display) -> CommandError {
    CommandError::new("storage", error.to_string())
}
