//! The additional filter of the reduced levels.
//!
//! The allow-list contains calls that are harmless only with read-only mounts and a pid namespace. Landlock covers some of them,
//! depending on its version. This filter denies them on every kernel, with the error that Landlock gives.

use libc::{c_int, c_long};
use seccompiler::SeccompCmpOp::{self, Eq, MaskedEq, Ne};
use seccompiler::{BackendError, BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCondition, SeccompRule};

use super::{LAYER, Rules, compile, lists};
use crate::isolation::{Calls, Files, LayerError, Plan};

/// The calls that open a file, with the position of their flags.
const OPEN: &[(c_long, u8)] = &[
    (libc::SYS_openat, 2),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_open, 1),
];
/// The calls whose first argument can name another process.
const ON_PROCESS: [c_long; 2] = [libc::SYS_sched_setaffinity, libc::SYS_get_robust_list];
/// The calls whose first argument is a clock. A negative one is the CPU time of any process, such as a private record's fork.
const ON_CLOCK: [c_long; 4] = [
    libc::SYS_clock_gettime,
    libc::SYS_clock_getres,
    libc::SYS_clock_nanosleep,
    libc::SYS_timer_create,
];
/// A filter cannot see the flags of `openat2`. Only pip has `truncate`, which Landlock covers only on recent kernels.
const ALWAYS: [c_long; 2] = [libc::SYS_openat2, libc::SYS_truncate];
/// The calls of [`lists::WRITE`] that change no file.
const HARMLESS: [c_long; 3] = [libc::SYS_chdir, libc::SYS_umask, libc::SYS_flock];
const F_SETOWN_EX: c_int = 15;
/// The commands of `fcntl` that send signals to other processes, or make them wait.
const SIGNALLING: [c_int; 3] = [libc::F_SETOWN, F_SETOWN_EX, libc::F_SETLEASE];

/// The filter for a plan.
pub(super) fn filter(plan: &Plan<'_>) -> Result<BpfProgram, LayerError> {
    let rules = denied(plan)
        .map_err(|error| LayerError::new(LAYER, "compiling the filter of the reduced level", error))?;
    compile(
        rules,
        SeccompAction::Allow,
        SeccompAction::Errno(libc::EACCES.unsigned_abs()),
    )
}

fn denied(plan: &Plan<'_>) -> Result<Rules, BackendError> {
    let mut rules = Rules::from(ALWAYS.map(|call| (call, Vec::new())));
    for call in ON_CLOCK {
        rules.insert(call, vec![argument(0, MaskedEq(1 << 31), c_int::MIN)?]);
    }
    let signalling = SIGNALLING.into_iter().map(|command| argument(1, Eq, command));
    rules.insert(libc::SYS_fcntl, signalling.collect::<Result<_, _>>()?);
    for call in ON_PROCESS {
        rules.insert(call, vec![argument(0, Ne, 0)?]);
    }
    if plan.calls != Calls::Install {
        rules.insert(libc::SYS_utimensat, Vec::new());
    }
    // Pairs of a mask and a value. Before Linux 6.2, Landlock allows truncation by an open without write access.
    let truncation = libc::O_TRUNC | libc::O_ACCMODE;
    let mut flags = vec![(truncation, libc::O_TRUNC), (libc::O_ACCMODE, libc::O_ACCMODE)];
    let has_writable = matches!(&plan.files, Files::Granted { writable, .. } if !writable.is_empty());
    if !has_writable && plan.devices.is_empty() {
        flags.extend([libc::O_WRONLY, libc::O_RDWR, libc::O_CREAT].map(|flag| (flag, flag)));
        let writing = lists::WRITE.iter().filter(|call| !HARMLESS.contains(call));
        rules.extend(writing.map(|call| (*call, Vec::new())));
    }
    for &(call, index) in OPEN {
        let rule =
            |&(mask, value): &(c_int, c_int)| argument(index, MaskedEq(mask.unsigned_abs().into()), value);
        rules.insert(call, flags.iter().map(rule).collect::<Result<_, _>>()?);
    }
    Ok(rules)
}

/// Compares 32 bits, as the kernel does: otherwise the upper bits would get a call past the rule.
fn argument(index: u8, operator: SeccompCmpOp, value: c_int) -> Result<SeccompRule, BackendError> {
    let value = value.unsigned_abs().into();
    SeccompRule::new(vec![SeccompCondition::new(
        index,
        SeccompCmpArgLen::Dword,
        operator,
        value,
    )?])
}
