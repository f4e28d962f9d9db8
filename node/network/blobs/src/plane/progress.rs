//! How far a fetch is, and what it did.

use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};

use fieldmark_store::{group_len, groups};
use tokio::sync::mpsc;

/// How far a fetch is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Progress {
    /// Groups that are there, earlier ones included.
    pub groups_done: u32,
    /// Groups of the blob.
    pub groups_total: u32,
    /// Bytes fetched by this call.
    pub bytes_fetched: u64,
    /// Bytes of the blob.
    pub bytes_total: u64,
}

/// What a fetch did.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct FetchReport {
    /// Bytes of the blob that were fetched by this call.
    pub bytes: u64,
    /// Groups that were fetched by this call.
    pub groups: u32,
    /// Groups that were there before.
    pub groups_before: u32,
}

/// Counts what is written, and tells whoever looks.
#[derive(Debug)]
pub(super) struct Tally {
    size: u64,
    report: Mutex<FetchReport>,
    progress: Option<mpsc::Sender<Progress>>,
}

impl Tally {
    pub(super) fn new(size: u64, groups_before: u32, progress: Option<mpsc::Sender<Progress>>) -> Self {
        let report = FetchReport {
            groups_before,
            ..FetchReport::default()
        };
        Self {
            size,
            report: Mutex::new(report),
            progress,
        }
    }

    pub(super) fn report(&self) -> FetchReport {
        *self.lock()
    }

    /// Groups that have been written.
    pub(super) fn add(&self, run: Range<u32>) {
        let mut report = self.lock();
        for group in run {
            report.groups += 1;
            report.bytes += group_len(self.size, group);
        }
        if let Some(progress) = &self.progress {
            // A full or closed channel only means that nobody looks.
            let _ = progress.try_send(Progress {
                groups_done: report.groups_before + report.groups,
                groups_total: groups(self.size),
                bytes_fetched: report.bytes,
                bytes_total: self.size,
            });
        }
    }

    fn lock(&self) -> MutexGuard<'_, FetchReport> {
        self.report.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
