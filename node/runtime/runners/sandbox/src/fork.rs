//! A process for each private record: a fork of one that has loaded the release and seen its public sample alone.
//!
//! All forks begin in the same state. The process that forks reads no record and does not learn how a fork ends: a record comes
//! over a socket of its own, which is closed here at once, and the kernel reaps forks unasked. So nothing that a fork can reach
//! tells of another record, nor of how many came before: not its memory, descriptors and request, and no clock, as all stand.
//! Its number would; it is in no memory, and nobody may ask for it.
//!
//! A fork ends with its answer, or when it has taken the processor time or the time in all that it was given. It looks at the
//! former itself, as the kernel does so 250 times a second, which is seldom for a small model; the kernel ends one that does not.
#![expect(unsafe_code, reason = "fork, timers and filters have no safe wrapper")]

use crate::clock;
use crate::isolation::{self, LayerError};
use libc::{c_int, c_long, syscall};
use rustix::io::{dup, retry_on_intr};
use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, recvmsg};
use seccompiler::BpfProgram;
use std::fs::File;
use std::io::{self, IoSliceMut};
use std::mem::{MaybeUninit, zeroed};
use std::os::fd::OwnedFd;
use std::ptr::null_mut;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Two numbers: microseconds of the processor, and in all.
const ORDER_BYTES: usize = 16;

/// How often a fork looks at its processor time, once it may be used up.
const LOOK_EVERY: Duration = Duration::from_micros(500);
/// How much later the kernel ends it.
const KERNEL_LATER: Duration = Duration::from_millis(10);

/// Microseconds of the processor that this fork may take.
static ALLOWED: AtomicU64 = AtomicU64::new(0);

/// A record to be answered, over its own socket, and what that may take.
struct Order {
    socket: OwnedFd,
    processor: Duration,
    whole: Duration,
}

/// What each fork puts in place before it reads its record; nothing without isolation.
pub(crate) struct Filter(Option<BpfProgram>);

/// Makes this process one that does nothing but fork.
///
/// # Errors
/// If its clocks cannot be stopped, or a filter cannot be put in place.
pub(crate) fn prepare(isolated: bool) -> io::Result<Filter> {
    let look: extern "C" fn(c_int) = look;
    // SAFETY: ignoring ended children is a setting of this process; the kernel then reaps them. The handler is for forks.
    unsafe {
        libc::signal(libc::SIGCHLD, libc::SIG_IGN);
        libc::signal(libc::SIGALRM, look as libc::sighandler_t);
    }
    clock::stop()?;
    if !isolated {
        return Ok(Filter(None));
    }
    let refused = |error: LayerError| io::Error::other(error.to_string());
    let filter = isolation::in_fork().map_err(refused)?;
    confine(&isolation::forking().map_err(refused)?)?;
    Ok(Filter(Some(filter)))
}

/// Forks for each order on `supervisor`. Returns in every fork with the socket of its record, and in this process with nothing
/// once the supervisor has closed its end.
///
/// # Errors
/// If the system gives no process, or a fork cannot limit itself.
pub(crate) fn serve(supervisor: File, filter: &Filter) -> io::Result<Option<File>> {
    while let Some(order) = next(&supervisor)? {
        if fork()? {
            drop(supervisor);
            return enter(order, filter.0.as_ref()).map(Some);
        }
    }
    Ok(None)
}

/// Waits for an order; `None` once the supervisor has closed its end.
fn next(supervisor: &File) -> io::Result<Option<Order>> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut passed = RecvAncillaryBuffer::new(&mut space);
    let mut order = [0; ORDER_BYTES];
    let received = retry_on_intr(|| {
        let parts = &mut [IoSliceMut::new(&mut order)];
        recvmsg(supervisor, parts, &mut passed, RecvFlags::CMSG_CLOEXEC)
    })?;
    if received.bytes == 0 {
        return Ok(None);
    }
    let socket = passed.drain().find_map(|message| match message {
        RecvAncillaryMessage::ScmRights(mut sockets) => sockets.next(),
        _ => None,
    });
    let (processor, whole) = order.split_at(ORDER_BYTES / 2);
    let time = |bytes: &[u8]| {
        let micros = bytes.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes));
        Duration::from_micros(micros)
    };
    match socket.filter(|_| received.bytes == ORDER_BYTES) {
        Some(socket) => Ok(Some(Order {
            socket,
            processor: time(processor),
            whole: time(whole),
        })),
        None => Err(io::ErrorKind::InvalidData.into()),
    }
}

/// Copies this process, which has one thread. Says whether this is the copy.
///
/// By the system call alone: the C library would write the number of each copy into its memory.
fn fork() -> io::Result<bool> {
    let flags = c_long::from(libc::SIGCHLD);
    // SAFETY: without further flags the copy has its own memory and the one thread that there is; the pointers are unused.
    let mut answer = unsafe { syscall(libc::SYS_clone, flags, 0_usize, 0_usize, 0_usize, 0_usize) };
    let (is_copy, has_failed) = (answer == 0, answer < 0);
    // SAFETY: a local place. What it held is in no later copy.
    unsafe { (&raw mut answer).write_volatile(0) };
    if has_failed {
        return Err(io::Error::last_os_error());
    }
    Ok(is_copy)
}

/// What a fork does before it reads its record: it limits itself, and gives up what the forking took. Its socket gets the
/// number that the supervisor's had.
fn enter(order: Order, filter: Option<&BpfProgram>) -> io::Result<File> {
    let allowed = u64::try_from(order.processor.as_micros()).unwrap_or(u64::MAX);
    ALLOWED.store(allowed, Ordering::Relaxed);
    let kill = (libc::SIGKILL, Duration::ZERO);
    signal_after(
        libc::CLOCK_MONOTONIC,
        order.processor,
        (libc::SIGALRM, LOOK_EVERY),
    )?;
    signal_after(
        libc::CLOCK_PROCESS_CPUTIME_ID,
        order.processor + KERNEL_LATER,
        kill,
    )?;
    signal_after(libc::CLOCK_MONOTONIC, order.whole, kill)?;
    let socket = File::from(dup(&order.socket)?);
    drop(order);
    // Nobody is to wait for a fork to read what it complains of.
    // SAFETY: nothing in this process owns the descriptor.
    unsafe { libc::close(libc::STDERR_FILENO) };
    filter.map_or(Ok(()), confine)?;
    Ok(socket)
}

/// Ends this fork if it has taken more of the processor than it may.
extern "C" fn look(_signal: c_int) {
    if clock::processor_time() > Duration::from_micros(ALLOWED.load(Ordering::Relaxed)) {
        leave(0);
    }
}

/// Has the kernel send a signal to this process once a clock has gone on by `time`, and again after each interval, if it is any.
fn signal_after(clock: c_int, time: Duration, (signal, again): (c_int, Duration)) -> io::Result<()> {
    // SAFETY: a plain structure of numbers, for which zeros are valid.
    let mut event: libc::sigevent = unsafe { zeroed() };
    event.sigev_notify = libc::SIGEV_SIGNAL;
    event.sigev_signo = signal;
    let mut timer: c_int = 0;
    let span = |time: Duration| libc::timespec {
        tv_sec: time.as_secs().try_into().unwrap_or(libc::time_t::MAX),
        tv_nsec: time.subsec_nanos().into(),
    };
    let expiry = libc::itimerspec {
        it_interval: span(again),
        // Nothing at all would switch it off.
        it_value: span(time.max(Duration::from_nanos(1))),
    };
    let clock = c_long::from(clock);
    // SAFETY: the kernel reads `event` and writes `timer`, both local.
    check(unsafe { syscall(libc::SYS_timer_create, clock, &raw const event, &raw mut timer) })?;
    let unused = null_mut::<libc::itimerspec>();
    let timer = c_long::from(timer);
    // SAFETY: the kernel reads `expiry`, which is local.
    check(unsafe { syscall(libc::SYS_timer_settime, timer, 0_usize, &raw const expiry, unused) })
}

/// Puts one more filter in place.
fn confine(filter: &BpfProgram) -> io::Result<()> {
    let program = libc::sock_fprog {
        len: u16::try_from(filter.len()).map_err(io::Error::other)?,
        filter: filter.as_ptr().cast_mut().cast(),
    };
    let mode = c_long::from(libc::SECCOMP_SET_MODE_FILTER);
    // SAFETY: the kernel reads as many instructions as `filter` has, in the layout that it states.
    check(unsafe { syscall(libc::SYS_seccomp, mode, 0_usize, &raw const program) })
}

fn check(answer: c_long) -> io::Result<()> {
    if answer == 0 {
        return Ok(());
    }
    Err(io::Error::last_os_error())
}

/// Ends this process at once: what frameworks tidy up at their end is the kernel's by then.
pub(crate) fn leave(code: u8) -> ! {
    // SAFETY: it takes a number and does not return.
    unsafe { libc::_exit(c_int::from(code)) }
}
