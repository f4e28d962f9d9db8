//! Decoding in a child process, `fieldmark-decoder`, which is killed when an image or a recording exceeds its time limit.

use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use fieldmark_images::{Header, Picture, Shaping, frames};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::audio::{declared_seconds, isolated};
use crate::error::{DataError, io_error};
use crate::media_sizes::{FileAllowance, MediaUsage, SizeLimits};
use crate::{Audio, DataKind};

const PROGRAM: &str = "fieldmark-decoder";
/// Longest wait for the decoder's greeting.
const START_TIME: Duration = Duration::from_secs(30);
/// Shortest interval between two readings of the decoder's CPU time.
const CHECK_INTERVAL: Duration = Duration::from_millis(1);

/// Limits on each image or recording of a dataset.
#[derive(Debug, Clone, Default)]
pub struct ImageLimits {
    /// The `fieldmark-decoder` binary, see [`find_decoder`].
    pub decoder: PathBuf,
    /// An image with more pixels is scaled down, keeping its aspect ratio.
    pub pixels_max: u64,
    /// A longer recording is not decoded.
    pub seconds_max: u32,
    /// CPU time for decoding one file. The wall-clock limit is 4 times this plus 2 s.
    pub time: Duration,
    /// Lower time limits for smaller files.
    pub by_size: Option<SizeLimits>,
    /// Receives the allowance of each file, before it is decoded.
    pub usage: MediaUsage,
}

impl ImageLimits {
    /// The allowance of a file of unknown size.
    fn largest(&self, file: &[u8]) -> FileAllowance {
        FileAllowance {
            time: self.time,
            class: u32::MAX,
            bytes: u32::try_from(file.len()).unwrap_or(u32::MAX),
        }
    }

    /// `shaping` with the pixel limit.
    pub(crate) fn limiting(&self, shaping: Shaping) -> Shaping {
        Shaping {
            pixels_max: Some(usize::try_from(self.pixels_max).unwrap_or(usize::MAX)),
            ..shaping
        }
    }
}

/// The `fieldmark-decoder` binary next to the running executable or, for a test, in its build's directory.
///
/// # Errors
/// [`DataError::Io`] naming the path where it was expected.
pub fn find_decoder() -> Result<PathBuf, DataError> {
    let executable = std::env::current_exe().map_err(|error| cannot_run(Path::new(PROGRAM), &error))?;
    let beside = executable.with_file_name(PROGRAM);
    let found = fieldmark_results::programs::directories(&executable)
        .into_iter()
        .map(|directory| directory.join(PROGRAM))
        .find(|path| path.is_file());
    found.ok_or_else(|| cannot_run(&beside, &ErrorKind::NotFound.into()))
}

pub(crate) fn cannot_run(decoder: &Path, error: &io::Error) -> DataError {
    let detail = format!(
        "{error}; private tasks on images and audio require {PROGRAM}, installed next to fieldmark in the same version"
    );
    io_error(decoder, "run", io::Error::new(error.kind(), detail))
}

/// Decodes one file at a time within limits.
pub(crate) struct Decoder {
    limits: ImageLimits,
    data: DataKind,
    /// `None` after it was killed.
    process: Option<Process>,
}

impl Decoder {
    pub(crate) fn start(limits: &ImageLimits, data: DataKind) -> Result<Self, DataError> {
        Ok(Self {
            process: Some(Process::start(&limits.decoder, data)?),
            data,
            limits: limits.clone(),
        })
    }

    /// The image in a record's `file`; an empty one if it exceeds its time limit or its class, crashes the decoder or cannot be decoded.
    pub(crate) fn decode(
        &mut self,
        record: &str,
        file: &[u8],
        shaping: Shaping,
    ) -> Result<Picture, DataError> {
        let shaping = self.limiting(shaping);
        let mut allowance = self.limits.largest(file);
        if let Some(sizes) = &self.limits.by_size
            && let Some(header) = Header::read(file)
        {
            allowance.time = allowance.time.min(sizes.time(header.work(shaping)));
            allowance.class = sizes.class(header.size);
        }
        self.limits.usage.add(record, allowance);
        let picture = self.request(allowance.time, |stream| frames::request(stream, file, shaping))?;
        let sizes = self.limits.by_size.as_ref();
        let is_in_class = |picture: &Picture| {
            sizes.is_none_or(|sizes| sizes.class((picture.width, picture.height)) <= allowance.class)
        };
        Ok(picture.filter(is_in_class).unwrap_or(Picture::EMPTY))
    }

    /// The same for a recording, which is also empty if it is too long.
    pub(crate) fn decode_audio(&mut self, record: &str, file: &[u8]) -> Result<Audio, DataError> {
        let seconds_max = self.limits.seconds_max;
        let mut allowance = self.limits.largest(file);
        if let Some(sizes) = &self.limits.by_size
            && file.len() <= self.audio_bytes_max()
            && let Some(seconds) = declared_seconds(file)
        {
            allowance.time = allowance.time.min(sizes.time(seconds));
        }
        self.limits.usage.add(record, allowance);
        Ok(self
            .request(allowance.time, |stream| {
                isolated::request(stream, file, seconds_max)
            })?
            .unwrap_or_default())
    }

    /// Counts a record's file that is too long to be decoded, or cannot be read, as one of the largest size.
    pub(crate) fn skip(&self, record: &str) {
        self.limits.usage.add(record, self.limits.largest(&[]));
    }

    /// `shaping` with the pixel limit.
    pub(crate) fn limiting(&self, shaping: Shaping) -> Shaping {
        self.limits.limiting(shaping)
    }

    /// The size of the longest recording in 32-bit stereo at 48 kHz, with room for its header.
    pub(crate) fn audio_bytes_max(&self) -> usize {
        (self.limits.seconds_max as usize).saturating_mul(400_000)
    }

    /// The CPU time that the decoder has used. It first waits for the process to block, when the kernel updates its clock.
    pub(crate) fn settled_time(&self) -> Result<Duration, DataError> {
        std::thread::sleep(Duration::from_millis(2));
        let time = self
            .process
            .as_ref()
            .map_or(Ok(Duration::ZERO), Process::cpu_time);
        time.map_err(|error| cannot_run(&self.limits.decoder, &error))
    }

    fn request<T>(
        &mut self,
        time: Duration,
        exchange: impl FnOnce(&mut Limited<'_>) -> io::Result<T>,
    ) -> Result<Option<T>, DataError> {
        self.process
            .take_if(|process| !matches!(process.child.try_wait(), Ok(None)));
        let process = match &mut self.process {
            Some(process) => process,
            none => none.insert(Process::start(&self.limits.decoder, self.data)?),
        };
        let wall_time = time.saturating_mul(4).saturating_add(Duration::from_secs(2));
        let stream = process.limited(time, wall_time);
        let response = stream.and_then(|mut stream| exchange(&mut stream));
        if response.is_err() {
            self.process = None;
        }
        Ok(response.ok())
    }
}

/// A running decoder, which is killed when dropped.
struct Process {
    child: Child,
    /// Connected to its standard input and output; non-blocking.
    socket: UnixStream,
}

impl Process {
    /// Returns once the decoder is ready, so that its start does not count towards an image's time.
    fn start(decoder: &Path, data: DataKind) -> Result<Self, DataError> {
        let greeting = if data == DataKind::Audio {
            isolated::GREETING
        } else {
            frames::GREETING
        };
        let start = || {
            let (socket, theirs) = UnixStream::pair()?;
            socket.set_nonblocking(true)?;
            let child = Command::new(decoder)
                .arg(data.name())
                // glibc otherwise adapts this to earlier allocations, so that one image would change the time of the next.
                .env("MALLOC_MMAP_THRESHOLD_", "131072")
                .stdin(OwnedFd::from(theirs.try_clone()?))
                .stdout(OwnedFd::from(theirs))
                .stderr(Stdio::null())
                .spawn()?;
            let process = Self { child, socket };
            frames::greeted(&mut process.limited(START_TIME, START_TIME)?, greeting)?;
            Ok(process)
        };
        start().map_err(|error| cannot_run(decoder, &error))
    }

    /// The socket, with limits that start now.
    fn limited(&self, cpu_time: Duration, wall_time: Duration) -> io::Result<Limited<'_>> {
        Ok(Limited {
            process: self,
            cpu_end: self.cpu_time()?.saturating_add(cpu_time),
            started: Instant::now(),
            wall_time,
        })
    }

    /// The CPU time that the process has used. The kernel updates it at every scheduler tick.
    #[expect(
        unsafe_code,
        reason = "neither std nor rustix reads the CPU clock of another process"
    )]
    fn cpu_time(&self) -> io::Result<Duration> {
        let id = libc::pid_t::try_from(self.child.id()).map_err(io::Error::other)?;
        let (mut clock, mut time) = (
            0,
            libc::timespec {
                tv_sec: 0,
                tv_nsec: 0,
            },
        );
        // SAFETY: the pointer is to a local variable of the expected type.
        let code = unsafe { libc::clock_getcpuclockid(id, &raw mut clock) };
        if code != 0 {
            return Err(io::Error::from_raw_os_error(code));
        }
        // SAFETY: the pointer is to a local variable of the expected type.
        if unsafe { libc::clock_gettime(clock, &raw mut time) } != 0 {
            return Err(io::Error::last_os_error());
        }
        Ok(Duration::from_secs(time.tv_sec.unsigned_abs())
            + Duration::from_nanos(time.tv_nsec.unsigned_abs()))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Both fail only if the process has already been reaped.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// A decoder's socket that fails with [`ErrorKind::TimedOut`] once either limit is reached.
struct Limited<'p> {
    process: &'p Process,
    cpu_end: Duration,
    started: Instant,
    wall_time: Duration,
}

impl Limited<'_> {
    fn retry<T>(
        &self,
        ready: PollFlags,
        mut step: impl FnMut(&UnixStream) -> io::Result<T>,
    ) -> io::Result<T> {
        let socket = &self.process.socket;
        loop {
            // The decoder has one thread, so its CPU time passes no faster than the wall clock.
            let cpu_left = self.cpu_end.saturating_sub(self.process.cpu_time()?);
            let left = cpu_left.min(self.wall_time.saturating_sub(self.started.elapsed()));
            if left.is_zero() {
                return Err(ErrorKind::TimedOut.into());
            }
            match step(socket) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                result => return result,
            }
            let timeout = Timespec::try_from(left.clamp(CHECK_INTERVAL, Duration::from_secs(1)));
            // `read_exact` and `write_all` try again after an interruption.
            poll(
                &mut [PollFd::new(socket, ready)],
                Some(&timeout.map_err(io::Error::other)?),
            )?;
        }
    }
}

impl Read for Limited<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.retry(PollFlags::IN, |mut socket| socket.read(buffer))
    }
}

impl Write for Limited<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.retry(PollFlags::OUT, |mut socket| socket.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
