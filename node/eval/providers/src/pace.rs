//! How many questions a server gets at a time, and when it is left alone.
//!
//! Engines that tell their number of slots get a few questions more, so that none waits for us. With all others the number doubles as long
//! as that brings clearly more answers a second. Where it does not, it is tried again after more and more answers, because something else
//! may have kept the machine busy. A server that says that it has too much to do gets half as many questions, after a pause that holds for
//! all questions to it.

use std::time::{Duration, Instant};

use crate::server::{Engine, Server};

/// The pause after a first failure; it doubles with each that follows.
const PAUSE: Duration = Duration::from_millis(500);
/// Longest pause that a server may ask for.
const PAUSE_MAX: Duration = Duration::from_secs(600);
/// Failures in a row after which a server is given up.
const FAILURES_MAX: u32 = 7;
/// Questions that a server may refuse before it answers one.
const REFUSALS_MAX: u32 = 10;
/// So much faster must a server be with twice as many questions.
const GAIN: f64 = 1.15;
/// Answers for each question at a time, before the speed is compared.
const ANSWERS: usize = 4;
/// Shortest time for which the speed is compared.
const MEASURED_MIN: Duration = Duration::from_millis(50);
/// So many times as many answers pass before a number that brought nothing is tried again.
const PATIENCE: usize = 4;
const PATIENCE_MAX: usize = 1_024;

/// What is known of one server while it is asked.
#[derive(Debug)]
pub(crate) struct Pace {
    running: usize,
    at_once: usize,
    /// Questions at a time that are known to be worth it.
    useful: usize,
    at_once_max: usize,
    /// No question before.
    free_at: Instant,
    /// Failures of questions from before the last pause are of the same trouble.
    paused_at: Option<Instant>,
    failures: u32,
    refusals: u32,
    has_answered: bool,
    /// Answers since a time.
    since: Option<Instant>,
    answers: usize,
    /// While twice as many questions are tried, the speed before.
    speed: Option<f64>,
    patience: usize,
}

impl Pace {
    /// `at_once` is the number that the user wants. `has_answered` tells whether the model answered such questions before.
    pub(crate) fn new(server: &Server, at_once: Option<usize>, has_answered: bool, now: Instant) -> Self {
        let (first, most) = match (at_once, server.slots, server.engine) {
            (Some(at_once), _, _) => (at_once, at_once),
            (None, Some(slots), _) => (with_waiting(slots), with_waiting(slots)),
            (None, None, Engine::Ollama) => (2, 32),
            (None, None, Engine::Vllm) => (32, 512),
            (None, None, _) => (4, 64),
        };
        Self {
            running: 0,
            at_once: first.max(1),
            useful: first.max(1),
            at_once_max: most.max(1),
            free_at: now,
            paused_at: None,
            failures: 0,
            refusals: 0,
            has_answered,
            since: None,
            answers: 0,
            speed: None,
            patience: 1,
        }
    }

    /// Whether a question may be asked now.
    pub(crate) fn is_free(&self, now: Instant) -> bool {
        self.running < self.at_once && now >= self.free_at
    }

    /// Questions on their way.
    pub(crate) fn running(&self) -> usize {
        self.running
    }

    /// A question is on its way.
    pub(crate) fn asked(&mut self) {
        self.running += 1;
    }

    /// It is not on its way after all.
    pub(crate) fn not_asked(&mut self) {
        self.running -= 1;
    }

    /// An answer arrived.
    pub(crate) fn answered(&mut self, now: Instant) {
        self.running -= 1;
        self.failures = 0;
        self.has_answered = true;
        // The first answer may have waited for the model to be loaded.
        let Some(since) = self.since else {
            self.since = Some(now);
            return;
        };
        self.answers += 1;
        let is_settled = self.speed.is_none() && self.useful >= self.at_once_max;
        if is_settled || self.answers < ANSWERS * self.at_once * self.patience || now - since < MEASURED_MIN {
            return;
        }
        let speed = self.answers as f64 / (now - since).as_secs_f64();
        if self.speed.is_some_and(|before| speed < before * GAIN) {
            self.at_once = with_waiting(self.useful).min(self.at_once_max);
            self.speed = None;
            self.lose_patience();
        } else {
            if self.speed.is_some() {
                self.useful = self.at_once;
            }
            self.at_once = (self.useful * 2).min(self.at_once_max);
            self.speed = (self.useful < self.at_once_max).then_some(speed);
        }
        (self.answers, self.since) = (0, None);
    }

    /// More questions at a time were no good.
    fn lose_patience(&mut self) {
        self.patience = (self.patience * PATIENCE).min(PATIENCE_MAX);
    }

    /// A question was refused; whether the server refuses all.
    pub(crate) fn refused(&mut self) -> bool {
        self.running -= 1;
        self.refusals += 1;
        !self.has_answered && self.refusals >= REFUSALS_MAX
    }

    /// A question that was asked at `begun` failed, and the server wants to be left alone for `wait`; whether it is given up.
    pub(crate) fn failed(&mut self, begun: Instant, now: Instant, wait: Option<Duration>) -> bool {
        self.running -= 1;
        if self.is_since_pause(begun) {
            self.failures += 1;
            self.halve(now);
            let pause = PAUSE * 2_u32.saturating_pow(self.failures - 1);
            self.free_at = self.free_at.max(now + wait.unwrap_or(pause).min(PAUSE_MAX));
        } else if let Some(wait) = wait {
            self.free_at = self.free_at.max(now + wait.min(PAUSE_MAX));
        }
        self.failures >= FAILURES_MAX || wait.is_some_and(|wait| wait > PAUSE_MAX)
    }

    /// A request that began at `begun` did not fit into the context beside the others. The server itself is healthy.
    pub(crate) fn crowded(&mut self, begun: Instant, now: Instant) {
        self.running -= 1;
        if self.is_since_pause(begun) {
            self.halve(now);
        }
    }

    /// Whether a request that began at `begun` was the only one in flight.
    pub(crate) fn was_alone(&self, begun: Instant) -> bool {
        self.at_once == 1 && self.is_since_pause(begun)
    }

    fn is_since_pause(&self, begun: Instant) -> bool {
        self.paused_at.is_none_or(|paused| begun >= paused)
    }

    fn halve(&mut self, now: Instant) {
        self.at_once = (self.at_once / 2).max(1);
        self.useful = self.at_once;
        self.lose_patience();
        (self.speed, self.answers, self.since) = (None, 0, None);
        self.paused_at = Some(now);
    }
}

/// Some more questions than a server works on, so that it has the next one when it ends one.
fn with_waiting(slots: usize) -> usize {
    slots + slots.div_ceil(4)
}
