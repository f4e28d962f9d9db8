//! Waiting for something that other processes bring about.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

/// Shortest pause between two looks.
pub const PAUSE: Duration = Duration::from_millis(25);
const PAUSE_MAX: Duration = Duration::from_millis(250);

/// Looks again and again until `look` finds something, for at most `limit`.
///
/// # Errors
/// What `look` fails with, and when nothing is found in time; the message names `what` is missing.
pub fn until<T>(what: &str, limit: Duration, mut look: impl FnMut() -> Result<Option<T>>) -> Result<T> {
    let started = Instant::now();
    loop {
        if let Some(found) = look()? {
            return Ok(found);
        }
        if started.elapsed() > limit {
            bail!("timed out after {} s waiting for {what}", limit.as_secs());
        }
        // Most looks start a process, which would take CPU time from what is awaited.
        thread::sleep((started.elapsed() / 10).clamp(PAUSE, PAUSE_MAX));
    }
}

/// Does the same for all items at once.
///
/// # Errors
/// The first item's that fails, in their order, once all have ended.
pub fn together<I: Sync, T: Send>(items: &[I], work: impl Fn(&I) -> Result<T> + Sync) -> Result<Vec<T>> {
    let work = &work;
    thread::scope(|scope| {
        let all: Vec<_> = items.iter().map(|item| scope.spawn(move || work(item))).collect();
        let joined = all.into_iter().map(|one| {
            one.join()
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        });
        // All are joined before the first error is looked at.
        joined.collect::<Vec<_>>().into_iter().collect()
    })
}
