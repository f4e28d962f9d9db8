//! Explains why a registration waits: the node reads no new data while it prepares an isolated report.

use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use fieldmark_node::home::{Home, now_ms};
use fieldmark_node_core::series::contributor;

use crate::output::Output;
use crate::text;

/// How often a request that has not returned is checked.
const POLL: Duration = Duration::from_secs(3);

/// Runs a request to the node with the data directory `home`, and prints a note if a report holds it up.
pub(super) fn explained<T>(home: &Path, out: &Output, request: impl FnOnce() -> T) -> T {
    let (running, ended) = mpsc::channel::<()>();
    thread::scope(|scope| {
        scope.spawn(move || {
            while ended.recv_timeout(POLL) == Err(RecvTimeoutError::Timeout) {
                if let Some(at_ms) = leaves_at_ms(home) {
                    explain(at_ms, out);
                    return;
                }
            }
        });
        let response = request();
        drop(running);
        response
    })
}

/// Waits until a registration would not have to, so that a join does not count the wait as reading.
pub(in crate::commands) fn until_free(home: &Path, out: &Output) {
    leaves_at_ms(home)
        .into_iter()
        .for_each(|at_ms| explain(at_ms, out));
    while leaves_at_ms(home).is_some() {
        thread::sleep(POLL / 6);
    }
}

fn explain(leaves_at_ms: u64, out: &Output) {
    out.note(&format!(
        "waiting for an isolated report that leaves {} at the latest, because reading a dataset could delay it",
        text::when(leaves_at_ms)
    ));
}

fn leaves_at_ms(home: &Path) -> Option<u64> {
    let store = Home::open(home).ok()?.snapshot().ok()?;
    let at_ms = contributor::free_at(&contributor::under_way(&*store).ok()?);
    (at_ms > now_ms()).then_some(at_ms)
}
