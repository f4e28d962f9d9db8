//! Groups over a carrier: whole answers in one message each, where the provider cannot be reached directly.
//!
//! A message has a time in which it must arrive, so that a slow line needs small ones. The schedule sizes requests by
//! the provider's speed, and after a timeout one group is requested at a time.

use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use fieldmark_swarm::Capacity;
use tokio::time::{sleep, timeout};

use super::intake::{Closed, Inlet, Row};
use super::order::{Order, Way};
use crate::error::{FetchError, Tried};
use crate::provider::Carrier;
use crate::wire::{CARRIED_GROUPS_MAX, Frames, Status};

/// Requests under way at once.
const REQUESTS: u32 = 4;
/// Longest wait for an answer, whatever the carrier allows.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);
/// Failures in a row after which the carrier leads nowhere.
const FAILURES_MAX: u32 = 4;
/// The same once it has worked. The pauses add up to 5 s, in which a relay circuit that ended is replaced.
const INTERRUPTED_FAILURES_MAX: u32 = 7;
/// A request that fails after this long may have been too large for the link.
const SLOW: Duration = Duration::from_secs(10);
/// Wait after a failure, multiplied by their number.
const FAILURE_PAUSE: Duration = Duration::from_millis(250);

/// A carrier that portions are asked for over.
pub(super) struct Carried<'a> {
    carrier: &'a Carrier,
    order: &'a Order,
    inlet: Inlet,
    failures: Mutex<Failures>,
}

/// Failures since the last answer; those of requests that were under way or paused together count once.
#[derive(Debug, Clone, Copy, Default)]
struct Failures {
    count: u32,
    has_worked: bool,
    last_at: Option<Instant>,
}

impl<'a> Carried<'a> {
    pub(super) fn new(carrier: &'a Carrier, order: &'a Order, inlet: Inlet) -> Self {
        Self {
            carrier,
            order,
            inlet,
            failures: Mutex::default(),
        }
    }

    fn failures(&self) -> MutexGuard<'_, Failures> {
        self.failures.lock().unwrap_or_else(PoisonError::into_inner)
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

    /// The answer to a request; `None`, after a pause, where it is worth asking again.
    async fn send(&self, request: Vec<u8>) -> Result<Option<Vec<u8>>, FetchError> {
        let started = Instant::now();
        let cause = match timeout(ANSWER_TIMEOUT, (self.carrier)(self.order.peer, request)).await {
            Ok(Ok(answer)) => {
                *self.failures() = Failures {
                    has_worked: true,
                    ..Failures::default()
                };
                return Ok(Some(answer));
            }
            Ok(Err(cause)) => cause,
            Err(_) => "no response".to_owned(),
        };
        let failures = self.failures().add(started);
        let has_worked = self.failures().has_worked;
        let most = if has_worked {
            INTERRUPTED_FAILURES_MAX
        } else {
            FAILURES_MAX
        };
        if failures >= most {
            return Err(FetchError::Unreachable {
                peer: self.order.peer,
                tried: vec![Tried { at: None, cause }],
            });
        }
        sleep(FAILURE_PAUSE * failures).await;
        Ok(None)
    }
}

impl Way for Carried<'_> {
    fn capacity(&self) -> Capacity {
        Capacity {
            requests: REQUESTS,
            // With their paths, the most groups of a message exceed its size.
            request_groups: CARRIED_GROUPS_MAX - 1,
        }
    }

    async fn inquire(&self) -> Result<Vec<u8>, FetchError> {
        loop {
            if let Some(answer) = self.send(self.order.inquiry()).await? {
                return Ok(answer);
            }
        }
    }

    async fn ask(&self, mut groups: Range<u32>) -> Result<(), FetchError> {
        let mut most = CARRIED_GROUPS_MAX;
        while !groups.is_empty() {
            let asked = groups.start..groups.end.min(groups.start + most);
            let started = Instant::now();
            match self.send(self.order.request(&asked)).await? {
                Some(answer) => groups.start += self.take(&asked, answer).await?,
                None if started.elapsed() >= SLOW => most = 1,
                None => {}
            }
        }
        Ok(())
    }
}

impl Failures {
    fn add(&mut self, started: Instant) -> u32 {
        if self
            .last_at
            .is_none_or(|before| before + FAILURE_PAUSE * self.count <= started)
        {
            self.count += 1;
            self.last_at = Some(Instant::now());
        }
        self.count
    }
}
