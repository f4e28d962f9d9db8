//! Groups over a carrier: whole answers in one message each, where the provider cannot be reached directly.
//!
//! A message has a time in which it must arrive, so that a slow line needs small ones: they begin small, and grow as
//! long as they come quickly.

use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::time::{sleep, timeout};

use super::intake::{Closed, Inlet, Row};
use super::order::{Order, Way};
use crate::error::{FetchError, Tried};
use crate::provider::Carrier;
use crate::wire::{CARRIED_GROUPS_MAX, Frames, Status};

/// Requests under way at once.
pub(super) const REQUESTS: u32 = 4;
/// Groups of the first requests: 256 KiB.
const FIRST_PORTION: u32 = 4;
/// Requests grow while answers come faster than this, ...
const QUICK: Duration = Duration::from_secs(1);
/// ... and shrink where they take longer than this.
const SLOW: Duration = Duration::from_secs(4);
/// Longest wait for an answer, whatever the carrier allows.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);
/// Failures in a row after which the carrier leads nowhere.
const FAILURES_MAX: u32 = 4;
/// Wait after a failure.
const FAILURE_PAUSE: Duration = Duration::from_millis(250);

/// A carrier that portions are asked for over.
pub(super) struct Carried<'a> {
    carrier: &'a Carrier,
    order: &'a Order,
    inlet: Inlet,
    pace: Mutex<Pace>,
}

#[derive(Debug, Clone, Copy)]
struct Pace {
    portion: u32,
    /// Failures since the last answer; those of requests that were under way together count once.
    failures: u32,
    failed_at: Option<Instant>,
}

impl<'a> Carried<'a> {
    pub(super) fn new(carrier: &'a Carrier, order: &'a Order, inlet: Inlet) -> Self {
        let pace = Pace {
            portion: FIRST_PORTION,
            failures: 0,
            failed_at: None,
        };
        Self {
            carrier,
            order,
            inlet,
            pace: Mutex::new(pace),
        }
    }

    fn pace(&self) -> MutexGuard<'_, Pace> {
        self.pace.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Hands in the groups of an answer; returns how many there were.
    async fn take(&self, asked: &Range<u32>, answer: Vec<u8>) -> Result<u32, FetchError> {
        let status = answer.first().and_then(|byte| Status::of_byte(*byte));
        let behind = answer.get(1..).unwrap_or_default();
        if status != Some(Status::Groups) {
            return Err(self.order.refusal(status, behind.first_chunk().copied()));
        }
        let mut frames = Frames(behind);
        let groups = u32::try_from(frames.by_ref().count()).unwrap_or(u32::MAX);
        match (groups, frames.0) {
            // The provider cannot read on; what it could is taken.
            (0, [0, 0, 0, 0]) => return Err(self.order.unavailable()),
            (1.., [] | [0, 0, 0, 0]) if asked.start.saturating_add(groups) <= asked.end => {}
            _ => {
                return Err(self
                    .order
                    .protocol("the response does not contain the requested groups"));
            }
        }
        let place = self.inlet.reserve().await;
        let place = place.map_err(|Closed| self.order.lost(&"the groups could not be written"))?;
        place.send(Row {
            first: asked.start,
            place: 1..answer.len(),
            bytes: answer,
        });
        Ok(groups)
    }

    /// Has the groups asked for again later, or gives the carrier up.
    async fn failed(&self, groups: Range<u32>, started: Instant, cause: String) -> Result<(), FetchError> {
        self.order.put_back(groups);
        let failures = self.pace().failed(started);
        if failures >= FAILURES_MAX {
            return Err(FetchError::Unreachable {
                peer: self.order.peer,
                tried: vec![Tried { at: None, cause }],
            });
        }
        sleep(FAILURE_PAUSE * failures).await;
        Ok(())
    }
}

impl Way for Carried<'_> {
    fn portion(&self) -> u32 {
        self.pace().portion
    }

    async fn ask(&self, groups: Range<u32>) -> Result<(), FetchError> {
        let started = Instant::now();
        let asked = (self.carrier)(self.order.peer, self.order.request(&groups));
        let answer = match timeout(ANSWER_TIMEOUT, asked).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(cause)) => return self.failed(groups, started, cause).await,
            Err(_) => return self.failed(groups, started, "no response".to_owned()).await,
        };
        let taken = self.take(&groups, answer).await?;
        self.order
            .put_back(groups.start.saturating_add(taken)..groups.end);
        self.pace().answered(started.elapsed());
        Ok(())
    }
}

impl Pace {
    fn failed(&mut self, started: Instant) -> u32 {
        self.portion = 1;
        if self.failed_at.is_none_or(|before| before < started) {
            self.failures += 1;
            self.failed_at = Some(Instant::now());
        }
        self.failures
    }

    fn answered(&mut self, elapsed: Duration) {
        self.failures = 0;
        if elapsed < QUICK {
            self.portion = (self.portion * 2).min(CARRIED_GROUPS_MAX);
        } else if elapsed > SLOW {
            self.portion = (self.portion / 2).max(1);
        }
    }
}
