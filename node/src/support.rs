//! Locking, blocking work, shell quoting and the common errors of all layers.

use std::any::Any;
use std::fmt::Display;
use std::sync::{Mutex, MutexGuard, PoisonError};

use fieldmark_results::CommandError;
use tokio::task::{JoinError, JoinHandle};

/// Locks a mutex, even if a thread panicked while holding it.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Tokio's `spawn_blocking` with the types erased. Tokio's own compiles 10 kB of task handling for each closure.
pub(crate) fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = Result<T, JoinError>> + Send {
    joined(spawn_erased(Box::new(move || Box::new(work()))))
}

type Erased = Box<dyn Any + Send>;

#[inline(never)]
fn spawn_erased(work: Box<dyn FnOnce() -> Erased + Send>) -> JoinHandle<Erased> {
    tokio::task::spawn_blocking(work)
}

async fn joined<T: Send + 'static>(task: JoinHandle<Erased>) -> Result<T, JoinError> {
    let result = task.await?.downcast::<T>();
    Ok(*result.expect("a task returns the result of its closure"))
}

/// Runs disk work or a long computation off the async threads.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, CommandError> + Send + 'static,
) -> Result<T, CommandError> {
    let done = spawn_blocking(work).await;
    done.unwrap_or_else(|_| Err(storage("a background job was interrupted")))
}

pub(crate) fn invalid(error: impl Display) -> CommandError {
    CommandError::new("invalid", error.to_string())
}

pub(crate) fn storage(error: impl Display) -> CommandError {
    CommandError::new("storage", error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn blocking_work_starts_at_once_and_returns_its_result_or_panic() {
        let (sender, started) = tokio::sync::oneshot::channel();
        let task = spawn_blocking(move || sender.send(()).map(|()| 7));
        started.await.unwrap();
        assert_eq!(task.await.unwrap(), Ok(7));
        let failed: Result<(), _> = spawn_blocking(|| panic!("on purpose")).await;
        assert!(failed.unwrap_err().is_panic());
    }
}
