//! Private records of a language model: each meets a server that is started for it alone, and killed after it.
//!
//! `llama-server` has threads, so it cannot be forked as other runners are. Nothing of the release runs in such a server but its
//! weights and tokenizer: the chat template was run before, in another one, on no record. What a record may take, the start
//! included, follows from the sample as it does for forks.

use std::time::Duration;

use fieldmark_tensors::Tensor;
use fieldmark_tensors::size_class::{BySize, request_size};
use tokio::time::{Instant, sleep, timeout};

use super::LanguageRelease;
use super::asking::{Asking, Prompt};
use super::server::Trouble;
use crate::forks::{Pace, Quickest, TURN};
use crate::process::{Process, Template};
use crate::sample::sample;
use crate::status::SharedStatus;
use crate::{FailureCode, InferError, Limits, RunnerSpec, StartError, SupervisorConfig};

/// Servers that try the largest sample. Each smaller one gets one.
const TRIALS: usize = 2;
/// How often the processor time of a server is looked at; the kernel tells it in such steps.
const LOOK: Duration = Duration::from_millis(10);

/// What servers are started from.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Origin<'a> {
    pub(crate) config: &'a SupervisorConfig,
    pub(crate) spec: &'a RunnerSpec,
    pub(crate) release: &'a LanguageRelease,
    pub(crate) limits: &'a Limits,
    pub(crate) status: &'a SharedStatus,
}

/// What is fixed before the first record.
#[derive(Debug)]
pub(crate) struct Fresh {
    prompt: Prompt,
    paces: BySize<Pace>,
    /// Whether the pace is still being measured on the longest record.
    is_timed: bool,
}

/// An answer or none, and the processor time that its server took.
type Outcome = Result<(Vec<Tensor>, Duration), Trouble>;

impl Fresh {
    /// Takes the prompt from a first server, and times others on the sample.
    pub(crate) async fn prepare(origin: Origin<'_>, sample: &[Tensor]) -> Result<Self, StartError> {
        let Origin { spec, limits, .. } = origin;
        let refused = |why: String| StartError::Rejected {
            name: spec.name.clone(),
            code: FailureCode::Model,
            message: format!(
                "it cannot evaluate private records, which need a new server process per record: {why}"
            ),
        };
        let first = origin.start(Template::Own).await?;
        let prompt = first.serving().map(|serving| serving.prompt.clone());
        first.end().await;
        let whole = limits.request_timeout;
        let mut fresh = Self {
            prompt: prompt.unwrap_or_default(),
            paces: BySize::uniform(Pace::once(whole)),
            is_timed: spec.is_sample_longest,
        };
        let mut quickest = Quickest {
            processor: whole,
            whole,
        };
        for _ in 0..TRIALS {
            let (outcome, took) = fresh.ask(origin, sample).await?;
            let (_, processor) = outcome.map_err(|trouble| match trouble {
                Trouble::TimedOut => refused(format!(
                    "starting a server and running the sample input on one CPU thread exceeds the timeout of {} s; use a \
                     smaller model, or increase request_seconds under [limits.\"{}\"] in config.toml",
                    whole.as_secs(),
                    spec.name
                )),
                Trouble::Refused(_, why) | Trouble::Nonsense(why) => refused(format!("it failed on its sample input: {why}")),
                Trouble::Broken => refused("the server exited on the sample input".to_owned()),
            })?;
            quickest = quickest.min(Quickest {
                processor,
                whole: took,
            });
        }
        fresh.time_classes(origin, quickest).await?;
        Ok(fresh)
    }

    /// Fixes the time limits. No class gets more than the largest, and one whose sample fails joins the next.
    async fn time_classes(&mut self, origin: Origin<'_>, largest: Quickest) -> Result<(), StartError> {
        let mut times = BySize::uniform(largest);
        for (class, sample) in &origin.spec.smaller_samples {
            if let (Ok((_, processor)), whole) = self.ask(origin, sample).await? {
                times
                    .smaller
                    .push((*class, largest.min(Quickest { processor, whole })));
            }
        }
        let timed = times.map(|quickest| Pace::after(*quickest, 2 * LOOK, origin.spec.record_room));
        self.paces = timed.map(|(pace, _)| *pace);
        self.is_timed = false;
        origin
            .status
            .update(|status| status.record_time = Some(timed.map(|(_, time)| *time)));
        Ok(())
    }

    /// The answer about one record.
    pub(crate) async fn answer(
        &self,
        origin: Origin<'_>,
        inputs: &[Tensor],
    ) -> Result<(Vec<Tensor>, Duration), InferError> {
        let name = origin.spec.name.clone();
        origin.status.update(|status| status.requests += 1);
        match self.ask(origin, inputs).await {
            Ok((Ok(answer), _)) => Ok(answer),
            Ok((Err(Trouble::Refused(code, message)), _)) => {
                Err(InferError::Rejected { name, code, message })
            }
            Ok((Err(_), _)) => Err(InferError::Crashed {
                name,
                cause: "it exceeded the time limit per record".to_owned(),
            }),
            // No record was sent yet.
            Err(error) => Err(InferError::Gone {
                name,
                cause: error.to_string(),
            }),
        }
    }

    /// Starts a server, asks it, and returns when it is gone, with how long all that took.
    async fn ask(&self, origin: Origin<'_>, inputs: &[Tensor]) -> Result<(Outcome, Duration), StartError> {
        let _turn = TURN.lock().await;
        let started = Instant::now();
        let process = origin.start(Template::None).await?;
        let pace = *self.paces.get(request_size(inputs));
        let left = pace.whole.saturating_sub(started.elapsed());
        let outcome = timeout(left, process.busy(self.watched(origin, &process, inputs, pace))).await;
        process.end().await;
        origin
            .status
            .update(|status| (status.pid, status.memory_bytes) = (None, 0));
        Ok((outcome.unwrap_or(Err(Trouble::TimedOut)), started.elapsed()))
    }

    /// Asks until the processor time is used up.
    async fn watched(&self, origin: Origin<'_>, process: &Process, inputs: &[Tensor], pace: Pace) -> Outcome {
        let asking = Asking {
            server: &process.serving().ok_or(Trouble::Broken)?.server,
            admission: None,
            prompt: &self.prompt,
            release: origin.release,
            output: origin.spec.output(),
            time_max: pace.whole,
            is_timed: self.is_timed,
            // The numbers of tokens of private records are told to nobody.
            status: &SharedStatus::new(crate::RunnerStatus::default()),
        };
        let spent = || match process.pid().and_then(sample) {
            Some(sample) if sample.cpu <= pace.processor => Ok(sample.cpu),
            Some(_) => Err(Trouble::TimedOut),
            None => Err(Trouble::Broken),
        };
        let used_up = async {
            loop {
                sleep(LOOK).await;
                if let Err(trouble) = spent() {
                    return trouble;
                }
            }
        };
        tokio::select! {
            outputs = asking.ask(inputs, None) => Ok((outputs?, spent()?)),
            trouble = used_up => Err(trouble),
        }
    }
}

impl Origin<'_> {
    async fn start(self, template: Template) -> Result<Process, StartError> {
        Box::pin(Process::start_with(
            self.config,
            self.spec,
            self.limits,
            self.status,
            template,
        ))
        .await
    }
}
