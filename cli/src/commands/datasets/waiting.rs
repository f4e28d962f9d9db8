//! Explains why a registration or a join is slow while the node prepares an isolated report.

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
                    out.note(&format!(
                        "an isolated report is running, and leaves {} at the latest; data with a person column waits for it, and \
                         other data takes a time that follows from its declared size",
                        text::when(at_ms)
                    ));
                    return;
                }
            }
        });
        let response = request();
        drop(running);
        response
    })
}

/// Waits before a join reads its data, so that it does not count the wait as reading.
pub(in crate::commands) fn until_free(home: &Path, out: &Output) {
    if let Some(at_ms) = leaves_at_ms(home) {
        out.note(&format!(
            "waiting for an isolated report that leaves {} at the latest, because reading a dataset could delay it",
            text::when(at_ms)
        ));
    }
    while leaves_at_ms(home).is_some() {
        thread::sleep(POLL / 6);
    }
}

fn leaves_at_ms(home: &Path) -> Option<u64> {
    let store = Home::open(home).ok()?.snapshot().ok()?;
    let at_ms = contributor::free_at(&contributor::under_way(&*store).ok()?);
    (at_ms > now_ms()).then_some(at_ms)
}
