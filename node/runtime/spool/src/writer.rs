//! A server's side of the spool: a bounded queue that never waits for the disk, and the thread that writes it.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, mpsc};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use fieldmark_results::traffic::{Response, Sample, ServedModel};

use crate::files::{Appender, Directory, Kind};
use crate::{BYTES_MAX, QUEUE_BYTES_MAX, format};

/// The pause after a write, during which records collect. The first record after a quiet period is written at once.
const PAUSE: Duration = Duration::from_millis(10);
/// How often the spool is measured, and an idle thread wakes.
const MEASURE_EVERY: Duration = Duration::from_millis(250);
/// It is also measured after this many bytes, because other servers may be writing as fast.
const MEASURE_BYTES: u64 = 4 << 20;
/// The size at which a frame takes no further record.
const FRAME_BYTES: usize = 512 << 10;
/// How long [`Writer::flush`] waits for the disk.
const FLUSH_WAIT: Duration = Duration::from_secs(10);

/// What a writer may use.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Memory for records that are not written yet. Default: [`QUEUE_BYTES_MAX`].
    pub queue_bytes: usize,
    /// The size of all sample files at which it stops writing. Default: [`BYTES_MAX`].
    pub spool_bytes: u64,
    /// Files that no node has taken within this time are deleted. Default: never.
    pub age: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            queue_bytes: QUEUE_BYTES_MAX,
            spool_bytes: BYTES_MAX,
            age: Duration::MAX,
        }
    }
}

/// What a writer has done since it was started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// Samples that it was given.
    pub samples: u64,
    /// Those of them that it dropped.
    pub dropped: u64,
    /// The size of the spool when it was last measured, with the files of other servers and queued labels.
    pub spool_bytes: u64,
}

/// Writes samples and responses in the background. Dropping it writes what is left.
#[derive(Debug)]
pub struct Writer {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Debug, Default)]
struct Shared {
    limits: Limits,
    queue: Mutex<Queue>,
    wake: Condvar,
    samples: AtomicU64,
    dropped: AtomicU64,
    spool_bytes: AtomicU64,
}

#[derive(Debug, Default)]
struct Queue {
    frames: Vec<Frame>,
    /// The size of `frames` and of those that are being written.
    bytes: usize,
    flushes: Vec<mpsc::Sender<Result<(), String>>>,
    /// Whether the thread waits for a record. Otherwise waking it would cost each request a system call.
    is_idle: bool,
    is_closed: bool,
}

#[derive(Debug, Default)]
struct Frame {
    payload: Vec<u8>,
    models: Vec<Arc<ServedModel>>,
    samples: u64,
    /// Its share of [`Queue::bytes`].
    bytes: usize,
}

impl Writer {
    /// Creates the spool of a data directory, if necessary, and starts the thread.
    ///
    /// # Errors
    /// If either fails.
    pub fn start(data_dir: &Path, limits: Limits) -> io::Result<Self> {
        let directory = Directory::of(data_dir);
        directory.create()?;
        let shared = Arc::new(Shared {
            limits,
            ..Shared::default()
        });
        let mut disk = Disk {
            shared: Arc::clone(&shared),
            appender: Appender::new(directory.clone(), Kind::Samples),
            directory,
            measured: (Instant::now(), 0),
            written: 0,
            reported: 0,
            warned: None,
        };
        disk.measure()?;
        let thread = Some(thread::Builder::new().name("spool".into()).spawn(|| disk.run())?);
        Ok(Self { shared, thread })
    }

    /// Queues samples of a model. Those without room are dropped and counted.
    pub fn samples(&self, model: &Arc<ServedModel>, samples: &[Sample]) {
        self.shared.samples.fetch_add(samples.len() as u64, Relaxed);
        for sample in samples {
            let is_queued = self.shared.push(format::sample_bytes(sample), |frame| {
                if !frame.models.iter().any(|known| known.id == model.id) {
                    frame.models.push(Arc::clone(model));
                }
                frame.samples += 1;
                format::put_sample(&mut frame.payload, sample);
            });
            if !is_queued {
                self.shared.dropped.fetch_add(1, Relaxed);
            }
        }
    }

    /// Queues responses to earlier samples. Those without room are dropped.
    pub fn responses(&self, responses: &[Response]) {
        for response in responses {
            let put = |frame: &mut Frame| format::put_response(&mut frame.payload, response);
            self.shared.push(format::response_bytes(response), put);
        }
    }

    /// Counts samples that the caller had to drop.
    pub fn count_dropped(&self, samples: u64) {
        self.shared.samples.fetch_add(samples, Relaxed);
        self.shared.dropped.fetch_add(samples, Relaxed);
    }

    /// Waits until everything that was queued before is durable, or dropped because the spool is full.
    ///
    /// # Errors
    /// If the disk fails, or takes more than ten seconds.
    pub fn flush(&self) -> io::Result<()> {
        let (done, outcome) = mpsc::channel();
        self.shared.lock().flushes.push(done);
        self.shared.wake.notify_one();
        let outcome = outcome.recv_timeout(FLUSH_WAIT);
        let outcome =
            outcome.map_err(|_| io::Error::new(ErrorKind::TimedOut, "the disk is not responding"))?;
        outcome.map_err(io::Error::other)
    }

    /// Its counters.
    #[must_use]
    pub fn counts(&self) -> Counts {
        Counts {
            samples: self.shared.samples.load(Relaxed),
            dropped: self.shared.dropped.load(Relaxed),
            spool_bytes: self.shared.spool_bytes.load(Relaxed),
        }
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.shared.lock().is_closed = true;
        self.shared.wake.notify_one();
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a record of at most `bytes` to the last frame, and returns whether there was room.
    fn push(&self, bytes: usize, put: impl FnOnce(&mut Frame)) -> bool {
        let mut queue = self.lock();
        if queue.bytes + bytes > self.limits.queue_bytes {
            return false;
        }
        queue.bytes += bytes;
        if queue.frames.last().is_none_or(|frame| frame.bytes >= FRAME_BYTES) {
            queue.frames.push(Frame::default());
        }
        if let Some(frame) = queue.frames.last_mut() {
            frame.bytes += bytes;
            put(frame);
        }
        let is_idle = std::mem::take(&mut queue.is_idle);
        drop(queue);
        if is_idle {
            self.wake.notify_one();
        }
        true
    }

    /// Waits until there is something to write, or the spool is due to be measured.
    fn wait(&self) -> MutexGuard<'_, Queue> {
        let is_calm = |queue: &mut Queue| queue.flushes.is_empty() && !queue.is_closed;
        let paused = self.wake.wait_timeout_while(self.lock(), PAUSE, is_calm);
        let (mut queue, _) = paused.unwrap_or_else(PoisonError::into_inner);
        queue.is_idle = true;
        let is_empty = |queue: &mut Queue| is_calm(queue) && queue.frames.is_empty();
        let woken = self.wake.wait_timeout_while(queue, MEASURE_EVERY, is_empty);
        let (mut queue, _) = woken.unwrap_or_else(PoisonError::into_inner);
        queue.is_idle = false;
        queue
    }
}

/// The state of the thread.
struct Disk {
    shared: Arc<Shared>,
    directory: Directory,
    appender: Appender,
    /// When the sample files were last measured, and their size.
    measured: (Instant, u64),
    /// Bytes written since.
    written: u64,
    /// The number of dropped samples that is in the spool.
    reported: u64,
    /// When the log last had a warning.
    warned: Option<Instant>,
}

impl Disk {
    fn run(mut self) {
        loop {
            let mut queue = self.shared.wait();
            let (frames, flushes) = (
                std::mem::take(&mut queue.frames),
                std::mem::take(&mut queue.flushes),
            );
            let is_closed = queue.is_closed;
            drop(queue);
            let mut outcome = Ok(());
            for frame in frames {
                let is_written = self.write(&frame);
                if !matches!(is_written, Ok(true)) {
                    self.shared.dropped.fetch_add(frame.samples, Relaxed);
                }
                self.shared.lock().bytes -= frame.bytes;
                outcome = outcome.and(is_written.map(drop));
            }
            outcome = outcome.and(self.report_dropped(is_closed));
            if is_closed || !flushes.is_empty() {
                outcome = outcome.and(self.appender.sync());
            }
            if let Err(error) = &outcome {
                self.warn(&format!("cannot write to the spool: {error}"));
            }
            for flush in flushes {
                let _ = flush.send(outcome.as_ref().copied().map_err(ToString::to_string));
            }
            if is_closed {
                return;
            }
        }
    }

    /// Returns whether the spool had room.
    fn write(&mut self, frame: &Frame) -> io::Result<bool> {
        let bytes = frame.payload.len() as u64;
        if !self.has_room(bytes)? {
            self.warn("the spool is full; start the node with `fieldmark node run`, which empties it");
            return Ok(false);
        }
        self.written += bytes;
        self.appender.append(&frame.models, &frame.payload).map(|()| true)
    }

    /// Passes the number of newly dropped samples to the node: once the spool has room, or else as the last record.
    fn report_dropped(&mut self, is_last: bool) -> io::Result<()> {
        let (dropped, mut payload) = (self.shared.dropped.load(Relaxed), Vec::new());
        format::put_dropped(&mut payload, dropped - self.reported);
        let bytes = payload.len() as u64;
        if (self.has_room(bytes)? || is_last) && dropped > self.reported {
            self.written += bytes;
            self.appender.append(&[], &payload)?;
            self.reported = dropped;
        }
        Ok(())
    }

    fn has_room(&mut self, bytes: u64) -> io::Result<bool> {
        if self.measured.0.elapsed() >= MEASURE_EVERY || self.written >= MEASURE_BYTES {
            self.measure()?;
        }
        Ok(self.measured.1 + self.written + bytes <= self.shared.limits.spool_bytes)
    }

    fn measure(&mut self) -> io::Result<()> {
        let age = self.shared.limits.age;
        let samples = self.directory.measure(Kind::Samples, age)?;
        let labels = self.directory.measure(Kind::Labels, age)?;
        self.shared.spool_bytes.store(samples + labels, Relaxed);
        (self.measured, self.written) = ((Instant::now(), samples), 0);
        self.appender.release();
        Ok(())
    }

    /// Logs at most one warning a minute.
    fn warn(&mut self, cause: &str) {
        if self
            .warned
            .is_none_or(|at| at.elapsed() > Duration::from_secs(60))
        {
            self.warned = Some(Instant::now());
            tracing::warn!(spool = %self.directory.path().display(), "samples are dropped: {cause}");
        }
    }
}
