//! When a webhook gets which item: one at a time, oldest first.
//!
//! What fails is tried again, after twice as long each time. Where the receiver is away, every item waits. An item that the
//! receiver refuses waits alone once it was refused [`REFUSALS`] times, so that the others go on. A restart forgets all
//! waits.

use std::collections::BTreeMap;

use fieldmark_protocol::id::ContentHash;

use crate::views::news::News;

/// Time after the first failure until an item is tried again, in milliseconds.
pub const RETRY_MS_MIN: u64 = 1_000;
/// Longest time that items wait for a receiver that is away, unless it asks for more.
pub const RETRY_MS_MAX: u64 = 3_600_000;
/// Longest time that a receiver can ask for, and that an item waits alone: a day.
pub const WAIT_MS_MAX: u64 = 24 * 3_600_000;
/// Refusals after which an item is set aside.
pub const REFUSALS: u32 = 5;

/// The wait after so many failures.
fn wait(failures: u32, most: u64) -> u64 {
    (RETRY_MS_MIN << failures.saturating_sub(1).min(31)).min(most)
}

/// How one webhook stands.
#[derive(Debug, Default)]
pub(super) struct Delivery {
    /// Whether an item is under way.
    pub(super) sending: bool,
    /// Times in a row that the receiver was away.
    failures: u32,
    not_before_ms: u64,
    refused: BTreeMap<ContentHash, Refused>,
}

/// An item that the receiver does not take.
#[derive(Debug, Default)]
struct Refused {
    times: u32,
    /// While it is not set aside: 0.
    not_before_ms: u64,
}

impl Delivery {
    /// The next item, and from when on it may be sent; nothing while one is under way.
    pub(super) fn next<'a>(&self, items: &'a [News]) -> Option<(u64, &'a News)> {
        let due = |item: &News| {
            self.refused
                .get(&item.id)
                .map_or(0, |refused| refused.not_before_ms)
        };
        let next = items
            .iter()
            .map(|item| (due(item), item))
            .min_by_key(|(at, _)| *at);
        let next = next.filter(|_| !self.sending);
        next.map(|(at, item)| (at.max(self.not_before_ms), item))
    }

    /// The receiver took an item.
    pub(super) fn taken(&mut self, item: &ContentHash) {
        self.refused.remove(item);
        (self.failures, self.not_before_ms) = (0, 0);
    }

    /// The receiver is away, and may say for how long. Returns how long all items wait.
    pub(super) fn away(&mut self, now: u64, asked_ms: Option<u64>) -> u64 {
        self.failures = self.failures.saturating_add(1);
        let wait = match asked_ms {
            Some(asked) => asked.clamp(RETRY_MS_MIN, WAIT_MS_MAX),
            None => wait(self.failures, RETRY_MS_MAX),
        };
        self.not_before_ms = now.saturating_add(wait);
        wait
    }

    /// The receiver does not take this item. Returns how long it waits.
    pub(super) fn refused(&mut self, now: u64, item: ContentHash) -> u64 {
        self.failures = 0;
        let refused = self.refused.entry(item).or_default();
        refused.times = refused.times.saturating_add(1);
        let wait = wait(refused.times, WAIT_MS_MAX);
        let again_at = now.saturating_add(wait);
        if refused.times < REFUSALS {
            self.not_before_ms = again_at;
        } else {
            refused.not_before_ms = again_at;
        }
        wait
    }
}
