//! The clocks of a runner, which stand still in the forks that answer private records: how long earlier records took would tell
//! of them.
//!
//! Frameworks read clocks by three functions of the C library, and find these in their place, as programs are searched before
//! libraries. Some read the processor's counter as well (`clock/counter.rs`).
#![expect(unsafe_code, reason = "functions of the C library by their names")]

#[cfg(target_arch = "x86_64")]
mod counter;

use libc::{c_int, c_long, clockid_t, time_t, timespec, timeval};
use std::io;
use std::sync::OnceLock;
use std::time::Duration;

/// Clocks that have a number.
const CLOCKS: usize = 12;

/// What each clock showed when they were stopped.
static STOPPED: OnceLock<[timespec; CLOCKS]> = OnceLock::new();

/// Stops the clocks of this process and of its forks, for good.
///
/// # Errors
/// If the processor's counter cannot be closed.
pub(crate) fn stop() -> io::Result<()> {
    let shown = std::array::from_fn(|clock| {
        let clock = clockid_t::try_from(clock).unwrap_or_default();
        read(clock).unwrap_or(timespec {
            tv_sec: 0,
            tv_nsec: 0,
        })
    });
    // Whoever comes second finds them standing.
    let _ = STOPPED.set(shown);
    #[cfg(target_arch = "x86_64")]
    counter::stop()?;
    Ok(())
}

/// The processor time that this thread has taken, by the kernel, whether its other clocks stand or not. That of the process is
/// not counted between two ticks while a timer runs on it.
pub(crate) fn processor_time() -> Duration {
    let time = read(libc::CLOCK_THREAD_CPUTIME_ID);
    time.map_or(Duration::ZERO, |time| {
        let seconds = u64::try_from(time.tv_sec).unwrap_or_default();
        Duration::new(seconds, u32::try_from(time.tv_nsec).unwrap_or_default())
    })
}

/// What a clock shows, by the kernel.
fn read(clock: clockid_t) -> Option<timespec> {
    let mut time = timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: `time` is a local place for the answer.
    let answer = unsafe { libc::syscall(libc::SYS_clock_gettime, c_long::from(clock), &raw mut time) };
    (answer == 0).then_some(time)
}

/// What a clock shows to a framework.
fn shown(clock: clockid_t) -> Option<timespec> {
    match STOPPED.get() {
        Some(stopped) => stopped.get(usize::try_from(clock).ok()?).copied(),
        None => read(clock),
    }
}

/// As in the C library.
///
/// # Safety
/// `time` is a place for the answer.
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn clock_gettime(clock: clockid_t, time: *mut timespec) -> c_int {
    match shown(clock) {
        Some(shown) => {
            // SAFETY: as the caller says.
            unsafe { time.write(shown) };
            0
        }
        None => -1,
    }
}

/// As in the C library.
///
/// # Safety
/// `time` is a place for the answer, and so is `zone`, or it is null.
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn gettimeofday(time: *mut timeval, _zone: *mut libc::c_void) -> c_int {
    match shown(libc::CLOCK_REALTIME) {
        Some(shown) => {
            let shown = timeval {
                tv_sec: shown.tv_sec,
                tv_usec: shown.tv_nsec / 1000,
            };
            // SAFETY: as the caller says.
            unsafe { time.write(shown) };
            0
        }
        None => -1,
    }
}

/// As in the C library.
///
/// # Safety
/// `time` is a place for the answer, or null.
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn time(time: *mut time_t) -> time_t {
    let seconds = shown(libc::CLOCK_REALTIME).map_or(-1, |shown| shown.tv_sec);
    if !time.is_null() {
        // SAFETY: as the caller says.
        unsafe { time.write(seconds) };
    }
    seconds
}
