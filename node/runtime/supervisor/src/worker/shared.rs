//! A language model's process, which several requests use at once: the worker lends it, and hears of what goes wrong with it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use fieldmark_tensors::Tensor;
use tokio::time::Instant;

use super::Worker;
use crate::InferError;
use crate::language::asking::Asking;
use crate::language::server::Trouble;
use crate::language::{LanguageRelease, Listener};
use crate::process::{Fault, Serving};
use crate::status::{RunnerState, SharedStatus};

/// How long after a broken connection the end of its process is waited for.
const END_WITHIN: Duration = Duration::from_secs(2);

/// One request's use of the process. Dropping it breaks the request off.
#[derive(Debug)]
pub(crate) struct Lent {
    serving: Arc<Serving>,
    release: Arc<LanguageRelease>,
    output: String,
    time_max: Duration,
    status: SharedStatus,
    since: Instant,
}

impl Lent {
    pub(crate) async fn ask(
        &self,
        inputs: &[Tensor],
        listener: Option<Listener>,
    ) -> Result<Vec<Tensor>, Trouble> {
        let asking = Asking {
            is_timed: false,
            server: &self.serving.server,
            admission: self.serving.admission.as_ref(),
            prompt: &self.serving.prompt,
            release: &self.release,
            output: &self.output,
            time_max: self.time_max,
            status: &self.status,
        };
        let outcome = asking.ask(inputs, listener).await;
        if outcome.is_ok() {
            self.serving.has_answered.store(true, Ordering::Relaxed);
        }
        outcome
    }
}

impl Drop for Lent {
    fn drop(&mut self) {
        // Whoever waits in front of the queue gives up a little before the time is over here.
        let silence = self.serving.server.heard().max(self.since).elapsed();
        if silence >= self.time_max.mul_f64(0.9) {
            self.serving.hangs.store(true, Ordering::Relaxed);
        }
        self.status.update(|status| {
            if self.serving.signs.finish() && status.state == RunnerState::Busy {
                status.state = RunnerState::Ready;
            }
        });
    }
}

impl Worker {
    /// The process for one more request; a new one if the last has ended or hangs.
    pub(crate) async fn lend(&mut self, release: Arc<LanguageRelease>) -> Result<Lent, InferError> {
        self.note_answers();
        let hangs = |serving: &Arc<Serving>| serving.hangs.load(Ordering::Relaxed);
        if let Some(process) = self
            .process
            .take_if(|process| process.serving().is_some_and(hangs))
        {
            drop(self.fault(process, Fault::TimedOut).await);
        }
        let mut process = self.take_process().await?;
        process.count_request();
        let serving = self.process.insert(process).serving().cloned();
        let serving = serving.ok_or_else(|| InferError::Stopped {
            name: self.spec.name.clone(),
        })?;
        self.shared_status.update(|status| {
            serving.signs.begin();
            status.state = RunnerState::Busy;
            status.requests += 1;
        });
        Ok(Lent {
            serving,
            release,
            output: self.spec.output().to_owned(),
            time_max: self.limits.request_timeout,
            status: self.shared_status.clone(),
            since: Instant::now(),
        })
    }

    /// The one error of a request. The first that finds the process ended tells why, and the others repeat it.
    pub(crate) async fn troubled(&mut self, lent: &Lent, trouble: Trouble) -> InferError {
        self.note_answers();
        let name = self.spec.name.clone();
        let (code, message) = match trouble {
            Trouble::Refused(code, message) => (code, message),
            Trouble::Nonsense(message) => (crate::FailureCode::Output, message),
            Trouble::TimedOut => {
                let after = self.limits.request_timeout;
                return InferError::TooSlow { name, after };
            }
            Trouble::Broken => return self.broken(lent).await,
        };
        InferError::Rejected { name, code, message }
    }

    async fn broken(&mut self, lent: &Lent) -> InferError {
        let is_lent = |serving: &Arc<Serving>| Arc::ptr_eq(serving, &lent.serving);
        let name = self.spec.name.clone();
        let Some(mut process) = self
            .process
            .take_if(|process| process.serving().is_some_and(is_lent))
        else {
            let last = self.shared_status.read().last_failure;
            let cause = last.unwrap_or_else(|| "it was terminated".to_owned());
            return InferError::Crashed { name, cause };
        };
        if let Some(fault) = process.ends_within(END_WITHIN).await {
            return self.fault(process, fault).await;
        }
        self.process = Some(process);
        InferError::Rejected {
            name,
            code: crate::FailureCode::Output,
            message: "its server closed the connection without replying".to_owned(),
        }
    }

    fn note_answers(&mut self) {
        let serving = self.process.as_ref().and_then(|process| process.serving());
        if serving.is_some_and(|serving| serving.has_answered.swap(false, Ordering::Relaxed)) {
            self.backoff.succeeded();
        }
    }
}
