//! Many questions at the same time.
//!
//! Each question on its way has a thread, which takes the next one as soon as it has the answer, so that the server never waits for what
//! is done with answers. Threads are not waited for when the run is over: answers may take minutes.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, SyncSender};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use fieldmark_prompts::{Question, Reply};

use crate::listing::Served;
use crate::queue::{Outcome, Queue, Turn};

/// How often is looked whether the run is over, or a pause.
const TICK: Duration = Duration::from_millis(50);
/// Answers that wait to be taken.
const WAITING_MAX: usize = 1_024;

/// How hard servers are asked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Effort {
    /// Questions at a time on each server. `None`: as many as keep it busy.
    pub at_once: Option<usize>,
    /// Longest wait for one answer.
    pub answer_max: Duration,
    /// Whether the model answered such questions before. If not, a server that refuses the first ten is given up.
    pub has_answered: bool,
}

impl Default for Effort {
    /// As many questions as keep a server busy, and ten minutes for each answer.
    fn default() -> Self {
        Self {
            at_once: None,
            answer_max: Duration::from_secs(600),
            has_answered: false,
        }
    }
}

/// A question that got no answer, while others do.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{server}: {reason}")]
pub struct Unanswered {
    /// Engine and address.
    pub server: String,
    pub reason: String,
}

/// Why no more questions are asked.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "requests to '{model}' on {server} failed: {reason}; check the server's log, then run the same command again"
)]
pub struct Stopped {
    /// Engine and address.
    pub server: String,
    pub model: String,
    pub reason: String,
}

/// Asks all questions; servers with the same model share them. `take` hears of each question by its number as soon as it is answered,
/// or is given up because the server refuses it or breaks off three times.
///
/// Ends soon after `is_over` becomes true, without waiting for answers on their way; those that arrived are taken.
///
/// # Errors
/// [`Stopped`] when no server is left: it failed again and again, refused the first ten questions, or another model answers.
pub fn ask_all(
    served: &[Served],
    questions: impl Into<Arc<[Question]>>,
    effort: &Effort,
    is_over: &AtomicBool,
    mut take: impl FnMut(usize, Result<Reply, Unanswered>),
) -> Result<(), Stopped> {
    let questions = questions.into();
    let (send, receive) = mpsc::sync_channel(WAITING_MAX);
    let asking = Asking {
        queue: Arc::new(Mutex::new(Queue::new(served, questions.len(), effort))),
        answer_max: effort.answer_max,
        questions,
        send,
    };
    let ended = asking.until_done(&receive, is_over, &mut take);
    asking.queue().close();
    for event in receive.try_iter() {
        if let Event::Heard(at, Ok(reply)) = event {
            take(at, Ok(reply));
        }
    }
    ended
}

/// What threads tell.
enum Event {
    /// The end of a question.
    Heard(usize, Result<Reply, Unanswered>),
    /// The end of the run.
    Stopped(Stopped),
}

/// What every thread has.
#[derive(Clone)]
struct Asking {
    questions: Arc<[Question]>,
    queue: Arc<Mutex<Queue>>,
    answer_max: Duration,
    send: SyncSender<Event>,
}

impl Asking {
    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn until_done(
        &self,
        receive: &Receiver<Event>,
        is_over: &AtomicBool,
        take: &mut impl FnMut(usize, Result<Reply, Unanswered>),
    ) -> Result<(), Stopped> {
        let mut left = self.questions.len();
        while left > 0 && !is_over.load(Ordering::Relaxed) {
            self.start_threads();
            match receive.recv_timeout(TICK) {
                Ok(Event::Heard(at, result)) => {
                    take(at, result);
                    left -= 1;
                }
                Ok(Event::Stopped(stopped)) => return Err(stopped),
                Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => {}
            }
        }
        Ok(())
    }

    /// Starts a thread for each question that a server could have besides those on their way.
    fn start_threads(&self) {
        loop {
            let Some(turn) = self.queue().next(Instant::now()) else {
                return;
            };
            let (asking, first) = (self.clone(), turn.clone());
            if thread::Builder::new().spawn(move || asking.ask(first)).is_err() {
                // The system has no thread to spare before others end.
                self.queue().give_back(&turn);
                return;
            }
        }
    }

    /// Asks one question after the other, as long as the server should have as many at a time.
    fn ask(&self, first: Turn) {
        let mut turn = Some(first);
        while let Some(Turn { worker, served, at }) = turn {
            let Some(question) = self.questions.get(at) else {
                return;
            };
            let begun = Instant::now();
            let result = served.ask(question, self.answer_max);
            let now = Instant::now();
            let mut queue = self.queue();
            let Outcome { heard, stopped } = queue.hear(worker, at, (begun, now), result);
            turn = queue.next_of(worker, now);
            drop(queue);
            let heard = heard.map(|heard| Event::Heard(at, heard));
            for event in heard.into_iter().chain(stopped.map(Event::Stopped)) {
                if self.send.send(event).is_err() {
                    // The run is over.
                    return;
                }
            }
        }
    }
}
