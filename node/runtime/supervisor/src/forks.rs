//! Private records: each is answered by a fork of a process that has seen the release's public sample and nothing else.
//!
//! A record goes over a socket of its own, which is handed to the process and passed on to the fork unread. What an answer may
//! take is fixed by the sample of its size class, before the first record; the kernel ends a fork that takes more. One such fork
//! runs at a time, as they would slow each other, and the next begins when the memory of the last is free.

mod shared;

use crate::frame::{self, Broken, Channel};
use crate::process::{Fault, Process};
use crate::sample::sample;
use crate::status::SharedStatus;
use crate::{Device, FailureCode, Limits, RunnerSpec, StartError, wire};
use fieldmark_proto::v1::runner_request::Request;
use fieldmark_proto::v1::runner_response::Response;
use fieldmark_proto::v1::{RunnerFork, RunnerInfer, RunnerInferred};
use fieldmark_tensors::Tensor;
use fieldmark_tensors::size_class::BySize;
use rustix::io::Errno;
use rustix::net::{RecvFlags, SendAncillaryBuffer, SendAncillaryMessage, SendFlags, recv, sendmsg};
use std::io::IoSlice;
use std::mem::MaybeUninit;
use std::ops::RangeInclusive;
use std::os::fd::AsFd;
use std::time::Duration;
use tokio::net::UnixStream;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

/// Runs on the sample in the process itself, so that forks find ready what frameworks make on the way.
const WARM_UPS: usize = 2;
/// The forks that try the largest sample and each smaller one, and the CPU time after which the fewest are enough.
const TRIALS: RangeInclusive<usize> = 3..=15;
const SMALLER_TRIALS: RangeInclusive<usize> = 1..=4;
const TRYING: Duration = Duration::from_millis(200);
/// What a record may take of the processor: twice the sample and a half, and what other programs cost it; up to ten times the
/// sample and a tenth of a second, where there is room.
const MARGIN: f64 = 2.5;
const OTHERS: Duration = Duration::from_millis(3);
/// What the fork and its end take beside the answer: a part of the sample's time, and so much.
const AROUND: Duration = Duration::from_millis(1);
const MARGIN_MOST: f64 = 10.0;
const OTHERS_MOST: Duration = Duration::from_millis(100);
/// A busy or virtual machine now and then charges a process many milliseconds for other work. A limit that leaves less than this
/// beyond the sample's time is therefore preceded by a first attempt, with half the margin.
const SPARE: Duration = Duration::from_millis(25);
/// How much longer an answer may take in all: on a busy machine a fork waits for its turn.
const WAITING: u32 = 4;
const WAITING_LEAST: Duration = Duration::from_secs(2);
/// Longest answer about a record, which a model may make of nothing.
const ANSWER_BYTES_MAX: u32 = 64 << 20;

/// Held by whoever has a fork work, for whichever task: several would slow each other.
pub(crate) static TURN: Mutex<()> = Mutex::const_new(());
/// How much later that is noticed: by the fork itself, and by the kernel for an interpreter, which does not look.
const LOOK: Duration = Duration::from_micros(500);
const TICK: Duration = Duration::from_millis(10);
/// A fork that waits for longer than it may is ended by the kernel first.
const KERNEL_FIRST: Duration = Duration::from_secs(1);

/// What one answer may take.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pace {
    pub(crate) processor: Duration,
    /// In all, where a fork waits or the machine is busy with other things.
    pub(crate) whole: Duration,
    /// The CPU time of an earlier attempt, if a record gets two forks.
    pub(crate) first: Option<Duration>,
}

/// The time of a stateless graph is bounded without a limit, so this is only a backstop for a fork that hangs. It is the same for a
/// chunk and for one record, so whatever succeeds in a chunk also does when it is repeated alone.
pub(crate) const STATELESS: Pace = Pace {
    processor: Duration::from_secs(3600),
    whole: Duration::from_secs(4 * 3600),
    first: None,
};

/// What forks took on the sample, at their quickest.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Quickest {
    pub(crate) processor: Duration,
    pub(crate) whole: Duration,
}

impl Quickest {
    /// The lower of each time.
    pub(crate) fn min(self, other: Self) -> Self {
        Self {
            processor: self.processor.min(other.processor),
            whole: self.whole.min(other.whole),
        }
    }
}

impl Pace {
    /// What a record may take after such a sample, and how long one then takes at most on a machine that does nothing else. That
    /// its time is over is `noticed` so much later.
    pub(crate) fn after(quickest: Quickest, noticed: Duration, room: Duration) -> (Self, Duration) {
        // On a busy machine even the quickest waited for its turn.
        let around = quickest.whole.saturating_sub(quickest.processor);
        let around = around.min(quickest.processor / 4 + AROUND) + noticed;
        let least = quickest.processor.mul_f64(MARGIN) + OTHERS;
        let most = quickest.processor.mul_f64(MARGIN_MOST) + OTHERS_MOST;
        let processor = room.saturating_sub(around).clamp(least, most);
        let whole = processor * WAITING + WAITING_LEAST;
        // An interpreter already gets a tick beyond its limit, and each attempt would add another to the plan.
        let is_tight = noticed < TICK && processor < quickest.processor + SPARE;
        let first = is_tight.then(|| quickest.processor.mul_f64(MARGIN / 2.0) + OTHERS);
        let pace = Self {
            processor,
            whole,
            first,
        };
        let planned = pace.attempts().map(|attempt| attempt.processor + around).sum();
        (pace, planned)
    }

    /// One attempt with this limit on both times.
    pub(crate) const fn once(limit: Duration) -> Self {
        Self {
            processor: limit,
            whole: limit,
            first: None,
        }
    }

    /// The limits of a record's forks, in order.
    pub(crate) fn attempts(self) -> impl Iterator<Item = Self> {
        let limits = self.first.into_iter().chain([self.processor]);
        limits.map(move |processor| Self {
            processor,
            first: None,
            ..self
        })
    }
}

impl Process {
    /// Shows the process its samples, has it fork from then on, and puts the record times into the status. Returns the time limits,
    /// or `None` on a GPU, where it does not fork.
    pub(crate) async fn make_private(
        &mut self,
        spec: &RunnerSpec,
        largest: &[Tensor],
        limits: &Limits,
        status: &SharedStatus,
    ) -> Result<Option<BySize<Pace>>, StartError> {
        let has_shapes = spec.stateless.is_some() && !spec.smaller_samples.is_empty();
        let warm_ups = match has_shapes {
            // Every shape is shown to fit the limits, and a GPU allocates all its memory now.
            true => spec.samples().map(|sample| encoded(sample)).collect(),
            false => vec![encoded(largest); WARM_UPS],
        };
        for request in warm_ups {
            match self.ask(&request, Instant::now() + limits.request_timeout).await {
                Ok(Response::Inferred(_)) => {}
                Ok(Response::Failed(failed)) => return Err(refused(spec, failed.code(), &failed.message)),
                _ => return Err(ended(spec, "it exited on its sample input")),
            }
        }
        if limits.device != Device::Cpu {
            return Ok(None);
        }
        self.begin_forking(spec, limits).await?;
        if spec.stateless.is_some() {
            let workers = self.fitting_workers(spec.worker_count());
            status.update(|status| status.threads = workers);
        }
        if has_shapes {
            return Ok(Some(BySize::uniform(STATELESS)));
        }
        let timed = self.time_classes(spec, largest, limits).await?;
        let bound = spec.stateless.unwrap_or_default();
        status.update(|status| status.record_time = Some(timed.map(|(_, time)| *time + bound)));
        Ok(Some(
            timed.map(|(pace, _)| spec.stateless.map_or(*pace, |_| STATELESS)),
        ))
    }

    async fn begin_forking(&mut self, spec: &RunnerSpec, limits: &Limits) -> Result<(), StartError> {
        let fork = frame::encode(Request::Fork(RunnerFork {}));
        match self.ask(&fork, Instant::now() + limits.load_timeout).await {
            Ok(Response::Forks(_)) => Ok(()),
            Ok(Response::Failed(failed)) => Err(StartError::Isolation {
                name: spec.name.clone(),
                message: failed.message,
                hint: None,
            }),
            _ => Err(ended(spec, "it does not support forking")),
        }
    }

    /// [`Pace::after`] for each class. None gets a higher limit than the largest, and one whose sample fails joins the next.
    async fn time_classes(
        &mut self,
        spec: &RunnerSpec,
        largest: &[Tensor],
        limits: &Limits,
    ) -> Result<BySize<(Pace, Duration)>, StartError> {
        let trial = Pace::once(limits.request_timeout);
        let largest = self.try_out(&encoded(largest), trial, TRIALS).await;
        let largest = largest.map_err(|fault| match fault {
            Ok((code, message)) => refused(spec, code, &message),
            Err(_) => ended(
                spec,
                "a forked process exited on the release's sample input, although the parent process handles it; threads \
                 started by libraries do not survive a fork",
            ),
        })?;
        let noticed = if spec.python.is_some() { TICK } else { LOOK };
        let mut timed = BySize::uniform(Pace::after(largest, noticed, spec.record_room));
        let (trial, _) = timed.largest;
        // The parent has not seen these, so their times include what a framework does for a new shape, as a record's will.
        for (class, sample) in &spec.smaller_samples {
            if let Ok(quickest) = self.try_out(&encoded(sample), trial, SMALLER_TRIALS).await {
                let pace = Pace::after(quickest.min(largest), noticed, spec.record_room);
                timed.smaller.push((*class, pace));
            }
        }
        Ok(timed)
    }

    /// Has forks answer a sample.
    async fn try_out(
        &mut self,
        asked: &[u8],
        pace: Pace,
        trials: RangeInclusive<usize>,
    ) -> Result<Quickest, Result<(FailureCode, String), Fault>> {
        let mut quickest = Quickest {
            processor: Duration::MAX,
            whole: Duration::MAX,
        };
        // In CPU time, so that a busy moment does not leave fewer trials to choose from.
        let mut spent_in_all = Duration::ZERO;
        for trial in 0..*trials.end() {
            if trial >= *trials.start() && spent_in_all > TRYING {
                break;
            }
            let started = Instant::now();
            match self.ask_fork(asked, pace).await {
                Ok(Response::Inferred(RunnerInferred { forward_micros, .. })) => {
                    let spent = Duration::from_micros(forward_micros);
                    spent_in_all = spent_in_all.saturating_add(spent);
                    quickest = quickest.min(Quickest {
                        processor: spent,
                        whole: started.elapsed(),
                    });
                }
                Ok(Response::Failed(failed)) => return Err(Ok((failed.code(), failed.message))),
                Ok(_) => return Err(Err(Fault::Ended)),
                Err(fault) => return Err(Err(fault)),
            }
        }
        Ok(quickest)
    }

    /// Has a fork answer one request. Whatever it does, this process goes on, unless [`Process::is_gone`].
    pub(crate) async fn ask_fork(&self, request: &[u8], pace: Pace) -> Result<Response, Fault> {
        let _turn = TURN.lock().await;
        self.busy(async { self.exchange(request, pace).await }).await
    }

    /// The socket to a new fork.
    async fn start_fork(&self, pace: Pace) -> Result<Channel, Fault> {
        let unmade =
            |error: std::io::Error| Fault::Unasked(format!("cannot create a socket for a record: {error}"));
        let (ours, theirs) = std::os::unix::net::UnixStream::pair().map_err(unmade)?;
        ours.set_nonblocking(true).map_err(unmade)?;
        let channel = Channel::new(UnixStream::from_std(ours).map_err(unmade)?, ANSWER_BYTES_MAX);
        self.order(theirs, pace).await?;
        Ok(channel)
    }

    async fn exchange(&self, request: &[u8], pace: Pace) -> Result<Response, Fault> {
        let mut record = self.start_fork(pace).await?;
        let exchange = async {
            // A fork that has ended may still have answered.
            let _ = record.write(request).await;
            record.finish();
            let response = record.read().await?;
            // Its socket closes when its memory is free.
            record.ended().await;
            Ok(response)
        };
        match timeout(pace.whole + KERNEL_FIRST, exchange).await {
            Err(_) => Err(Fault::TimedOut),
            Ok(Ok(response)) => Ok(response),
            Ok(Err(Broken::Closed)) => Err(Fault::Ended),
            Ok(Err(Broken::Nonsense(what))) => Err(Fault::Nonsense(what)),
        }
    }

    /// Hands the socket of a record over.
    async fn order(&self, socket: std::os::unix::net::UnixStream, pace: Pace) -> Result<(), Fault> {
        let micros = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX).to_le_bytes();
        let order = [micros(pace.processor), micros(pace.whole)].concat();
        let sockets = [socket.as_fd()];
        let unasked =
            |error: std::io::Error| Fault::Unasked(format!("cannot send a record to the runner: {error}"));
        loop {
            let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
            let mut passed = SendAncillaryBuffer::new(&mut space);
            passed.push(SendAncillaryMessage::ScmRights(&sockets));
            let flags = SendFlags::DONTWAIT | SendFlags::NOSIGNAL;
            match sendmsg(self.socket().as_fd(), &[IoSlice::new(&order)], &mut passed, flags) {
                Ok(_) => return Ok(()),
                Err(Errno::INTR) => {}
                Err(Errno::AGAIN) => self.socket().writable().await.map_err(unasked)?,
                Err(error) => return Err(unasked(error.into())),
            }
        }
    }

    /// Whether this process itself has ended, and not just a fork.
    pub(crate) fn is_gone(&self) -> bool {
        let flags = RecvFlags::PEEK | RecvFlags::DONTWAIT;
        let is_closed = !matches!(recv(self.socket().as_fd(), &mut [0_u8], flags), Err(Errno::AGAIN));
        // The launcher holds the socket a little longer.
        is_closed || self.pid().is_none_or(|pid| sample(pid).is_none())
    }
}

/// The request about a sample or record. All of them have the same number.
pub(crate) fn request(inputs: Vec<fieldmark_proto::v1::Tensor>) -> Request {
    Request::Infer(RunnerInfer {
        id: 0,
        inputs,
        output_region: None,
    })
}

/// The frame with a sample.
fn encoded(sample: &[Tensor]) -> Vec<u8> {
    let inputs = sample.iter().filter_map(|input| wire::to_wire(input, None));
    frame::encode(request(inputs.collect()))
}

fn refused(spec: &RunnerSpec, code: FailureCode, message: &str) -> StartError {
    StartError::Rejected {
        name: spec.name.clone(),
        code,
        message: format!("it failed on its sample input: {message}"),
    }
}

fn ended(spec: &RunnerSpec, cause: &str) -> StartError {
    StartError::Crashed {
        name: spec.name.clone(),
        cause: cause.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_for_a_cpu_in_the_trial_does_not_multiply_the_plan() {
        let processor = Duration::from_micros(500);
        for room in [0, 50, 10_000].map(Duration::from_millis) {
            let [idle, busy] = [processor, Duration::from_secs(1)]
                .map(|whole| Pace::after(Quickest { processor, whole }, LOOK, room).1);
            assert!(busy < idle.mul_f64(1.3), "{idle:?} became {busy:?}");
        }
    }

    #[test]
    fn a_tight_limit_gets_a_first_attempt_and_the_plan_covers_both() {
        let limits = |sample, room| {
            let [processor, room] = [sample, room].map(Duration::from_millis);
            let whole = processor;
            let (pace, planned) = Pace::after(Quickest { processor, whole }, LOOK, room);
            let limits = Vec::from_iter(pace.attempts().map(|attempt| attempt.processor));
            assert_eq!(planned, limits.iter().map(|limit| *limit + LOOK).sum());
            Vec::from_iter(limits.iter().map(Duration::as_micros))
        };
        assert_eq!(limits(4, 0), [8_000, 13_000]);
        assert_eq!(limits(4, 15), [8_000, 14_500]);
        assert_eq!(limits(4, 30), [29_500]);
        assert_eq!(limits(20, 0), [53_000]);
    }
}
