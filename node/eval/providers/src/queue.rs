//! Which question goes to which server next, and what to do when one fails.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

use fieldmark_prompts::Reply;

use crate::ask::AskError;
use crate::listing::Served;
use crate::pace::Pace;
use crate::work::{Effort, Stopped, Unanswered};

/// Times that a question is asked whose answers break.
const TRIES: u8 = 3;

/// A server at work.
struct Worker {
    served: Arc<Served>,
    pace: Pace,
    is_lost: bool,
}

/// A question for a server, by their numbers.
#[derive(Debug, Clone)]
pub(crate) struct Turn {
    pub(crate) worker: usize,
    pub(crate) served: Arc<Served>,
    pub(crate) at: usize,
}

/// What follows from an answer.
#[derive(Debug, Default)]
pub(crate) struct Outcome {
    /// The end of the question; none if it is asked again.
    pub(crate) heard: Option<Result<Reply, Unanswered>>,
    /// No server is left.
    pub(crate) stopped: Option<Stopped>,
}

/// The questions of a run that are not on their way, and the servers.
pub(crate) struct Queue {
    workers: Vec<Worker>,
    open: VecDeque<usize>,
    /// How often each question broke.
    broken: Vec<u8>,
}

impl Queue {
    pub(crate) fn new(served: &[Served], questions: usize, effort: &Effort) -> Self {
        let now = Instant::now();
        let worker = |served: &Served| Worker {
            pace: Pace::new(&served.server, effort.at_once, effort.has_answered, now),
            served: Arc::new(served.clone()),
            is_lost: false,
        };
        Self {
            workers: served.iter().map(worker).collect(),
            open: (0..questions).collect(),
            broken: vec![0; questions],
        }
    }

    /// The end of the run: nothing more is asked or heard.
    pub(crate) fn close(&mut self) {
        self.workers.clear();
    }

    /// A question for the server that has the fewest, if any may have one more.
    pub(crate) fn next(&mut self, now: Instant) -> Option<Turn> {
        let free = self
            .workers
            .iter()
            .enumerate()
            .filter(|(_, worker)| worker.is_free(now));
        let (worker, _) = free.min_by_key(|(_, worker)| worker.pace.running())?;
        self.next_of(worker, now)
    }

    /// A question for this server, if it may have one more.
    pub(crate) fn next_of(&mut self, number: usize, now: Instant) -> Option<Turn> {
        let worker = self
            .workers
            .get_mut(number)
            .filter(|worker| worker.is_free(now))?;
        let at = self.open.pop_front()?;
        worker.pace.asked();
        Some(Turn {
            worker: number,
            served: Arc::clone(&worker.served),
            at,
        })
    }

    /// The question was not asked.
    pub(crate) fn give_back(&mut self, turn: &Turn) {
        self.open.push_front(turn.at);
        if let Some(worker) = self.workers.get_mut(turn.worker) {
            worker.pace.not_asked();
        }
    }

    /// An answer to a question that was asked at `begun`, or why there is none.
    pub(crate) fn hear(
        &mut self,
        worker: usize,
        at: usize,
        (begun, now): (Instant, Instant),
        result: Result<Reply, AskError>,
    ) -> Outcome {
        let Some(worker) = self.workers.get_mut(worker) else {
            return Outcome::default();
        };
        let error = match result {
            Ok(reply) => {
                worker.pace.answered(now);
                return Outcome {
                    heard: Some(Ok(reply)),
                    stopped: None,
                };
            }
            Err(AskError::Crowded(reason)) if worker.pace.was_alone(begun) => AskError::Refused(reason),
            Err(error) => error,
        };
        let reason = error.to_string();
        let is_broken = matches!(error, AskError::Failed(_));
        let broke = self.broken.get_mut(at).map_or(0, |broken| {
            *broken += u8::from(is_broken);
            *broken
        });
        let is_refused = matches!(error, AskError::Refused(_)) || broke >= TRIES;
        let is_lost = match error {
            AskError::Busy { wait, .. } => worker.pace.failed(begun, now, wait),
            AskError::Crowded(_) => {
                worker.pace.crowded(begun, now);
                false
            }
            AskError::Failed(_) => worker.pace.failed(begun, now, None),
            AskError::Refused(_) => worker.pace.refused(),
            AskError::Useless(_) => {
                worker.pace.failed(begun, now, None);
                true
            }
        };
        worker.is_lost |= is_lost;
        let server = worker.served.server.title();
        let model = worker.served.model.name.clone();
        let mut heard = None;
        if is_refused {
            let (server, reason) = (server.clone(), reason.clone());
            heard = Some(Err(Unanswered { server, reason }));
        } else if is_broken {
            // The others show meanwhile whether the question or the server is to blame.
            self.open.push_back(at);
        } else {
            self.open.push_front(at);
        }
        let stopped = self
            .workers
            .iter()
            .all(|worker| worker.is_lost)
            .then_some(Stopped {
                server,
                model,
                reason,
            });
        Outcome { heard, stopped }
    }
}

impl Worker {
    fn is_free(&self, now: Instant) -> bool {
        !self.is_lost && self.pace.is_free(now)
    }
}
