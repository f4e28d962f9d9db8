//! The seccomp filter: what a numerical library and its threads need ([`Calls`] says what else), and nothing
//! more.
//!
//! A list of what is allowed, because a list of what is forbidden ages with every kernel. Everything else
//! answers `EPERM` instead of killing, so that a library that merely asks (a file in `/sys`, a terminal) goes
//! on with its default. Memory may be made executable: libtorch's convolution kernels are generated at run time.

mod lists;
mod reduced;
mod server;

use super::drivers::Driver;
use super::{Calls, LayerError, Plan};
use crate::IsolationMode;
use lists::{
    ANSWER, COMPUTE, COMPUTE_HERE, CONTROL_OWNER, CONTROLS, CUDA, FILES, FILES_HERE, FORK, GPU, INSTALL,
    INSTALL_HERE, INTERPRETER, WRITE,
};
use rustix::io::Errno;
use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter, SeccompRule,
    TargetArch, apply_filter_all_threads,
};
use std::collections::BTreeMap;

const LAYER: &str = "seccomp";
/// The descriptor of the socket to the supervisor.
const SUPERVISOR: u64 = 3;
/// The options of `prctl` that read the vector length on ARM. oneDNN takes a failure for the longest one, and then computes wrong
/// numbers. Other architectures answer `EINVAL`, and have the rule so that their tests cover it.
const PR_SVE_GET_VL: libc::c_int = 51;
const PR_SME_GET_VL: libc::c_int = 64;

/// What the C library passes to `clone` for a thread; a process shares less.
const THREAD_FLAGS: libc::c_int = libc::CLONE_VM
    | libc::CLONE_FS
    | libc::CLONE_FILES
    | libc::CLONE_SIGHAND
    | libc::CLONE_THREAD
    | libc::CLONE_SYSVSEM
    | libc::CLONE_SETTLS
    | libc::CLONE_PARENT_SETTID
    | libc::CLONE_CHILD_CLEARTID;

/// Bits that the C library adds to those of a fork, for its own notes.
const FORK_NOTES: libc::c_int = libc::CLONE_CHILD_SETTID | libc::CLONE_CHILD_CLEARTID;
/// The bits of `clone` that hold the signal of a process's end; those of threads have none.
const END_SIGNAL: u64 = 0xff;

/// Bits of `clone` that make a namespace.
const NAMESPACE_FLAGS: u64 = 0x7e02_0000;

/// Bits of `mmap` for memory that grows by itself, or comes from the machine's huge pages.
const UNCOUNTED_FLAGS: libc::c_int = libc::MAP_GROWSDOWN | libc::MAP_HUGETLB;

/// Puts the filters in place for all threads.
pub(super) fn restrict(plan: &Plan<'_>) -> Result<String, LayerError> {
    let fail = |error: &dyn std::fmt::Display| LayerError::new(LAYER, "installing the filter", error);
    // Of two filters' answers the kernel takes the stricter: this one turns clone3, whose flags a filter
    // cannot see, into "not implemented", upon which the C library falls back to clone.
    let no_clone3 = [(libc::SYS_clone3, Vec::new())].into();
    let not_implemented = SeccompAction::Errno(Errno::NOSYS.raw_os_error().unsigned_abs());
    let first = compile(no_clone3, SeccompAction::Allow, not_implemented)?;
    let rules =
        allowed(plan.calls, plan.forks, &Driver::behind(&plan.devices)).map_err(|error| fail(&error))?;
    let second = compile(rules, denied(), SeccompAction::Allow)?;
    apply_filter_all_threads(&first).map_err(|error| fail(&error))?;
    if plan.level != IsolationMode::Full {
        apply_filter_all_threads(&reduced::filter(plan)?).map_err(|error| fail(&error))?;
    }
    apply_filter_all_threads(&second).map_err(|error| fail(&error))?;
    verify()?;
    Ok(LAYER.to_owned())
}

/// The filter that an interpreter adds to itself, before it runs anything untrusted, when it was started
/// behind [`Calls::Interpreter`]: it takes away what executing itself took (`execve`, `execveat`) and the
/// addition of further filters. The bytes are a `struct sock_filter` array in the machine's byte order, eight
/// bytes each, for `seccomp(SECCOMP_SET_MODE_FILTER, 0, &(struct sock_fprog){count, address})`.
///
/// # Errors
/// If this architecture has no filters.
pub fn no_execute_program(forks: bool) -> Result<Vec<u8>, LayerError> {
    // One that forks has a filter to add in each fork.
    let filters = (!forks).then_some(libc::SYS_seccomp);
    let calls = [libc::SYS_execve, libc::SYS_execveat].into_iter().chain(filters);
    let rules = calls.map(|call| (call, Vec::new())).collect();
    Ok(in_bytes(&compile(rules, SeccompAction::Allow, denied())?))
}

/// The filter that each fork of an interpreter adds before it reads a record, in the same form: it can neither fork nor change
/// its own limits any more.
///
/// # Errors
/// If this architecture has no filters.
pub fn fork_program() -> Result<Vec<u8>, LayerError> {
    Ok(in_bytes(&in_fork()?))
}

/// The filter of each fork.
pub(crate) fn in_fork() -> Result<BpfProgram, LayerError> {
    let fail = |error| LayerError::new(LAYER, "compiling the filter for forked processes", error);
    let mut rules: Rules = FORK.iter().map(|call| (*call, Vec::new())).collect();
    let fork = masked(0, END_SIGNAL, i64::from(libc::SIGCHLD).unsigned_abs()).map_err(fail)?;
    rules.insert(libc::SYS_clone, vec![fork]);
    // The first filter allows signals to the parent, which only a pid namespace protects.
    rules.insert(libc::SYS_tgkill, Vec::new());
    compile(rules, SeccompAction::Allow, denied())
}

/// The filter that a process adds which only forks from here on: its forks have it as well.
pub(crate) fn forking() -> Result<BpfProgram, LayerError> {
    let fail = |error| LayerError::new(LAYER, "compiling the filter for the forking process", error);
    let calls = ANSWER.iter().chain(FORK).chain(&[libc::SYS_clone]);
    let mut rules: Rules = calls.map(|call| (*call, Vec::new())).collect();
    // Nobody is there to be waited for.
    const WITHOUT_PRIVATE: u64 = 0x7f;
    let wake = masked(1, WITHOUT_PRIVATE, i64::from(libc::FUTEX_WAKE).unsigned_abs());
    rules.insert(libc::SYS_futex, vec![wake.map_err(fail)?]);
    // Its own processor time, and no other clock.
    let own = when(&[(0, i64::from(libc::CLOCK_THREAD_CPUTIME_ID).unsigned_abs())]);
    rules.insert(libc::SYS_clock_gettime, vec![own.map_err(fail)?]);
    compile(rules, denied(), SeccompAction::Allow)
}

const fn denied() -> SeccompAction {
    SeccompAction::Errno(Errno::PERM.raw_os_error().unsigned_abs())
}

fn in_bytes(program: &BpfProgram) -> Vec<u8> {
    let bytes = program.iter().flat_map(|instruction| {
        let [a, b] = instruction.code.to_ne_bytes();
        let [c, d, e, f] = instruction.k.to_ne_bytes();
        [a, b, instruction.jt, instruction.jf, c, d, e, f]
    });
    bytes.collect()
}

fn compile(
    rules: BTreeMap<i64, Vec<SeccompRule>>,
    otherwise: SeccompAction,
    matched: SeccompAction,
) -> Result<BpfProgram, LayerError> {
    TargetArch::try_from(std::env::consts::ARCH)
        .and_then(|arch| SeccompFilter::new(rules, otherwise, matched, arch))
        .and_then(BpfProgram::try_from)
        .map_err(|error| LayerError::new(LAYER, "compiling the filter", error))
}

type Rules = BTreeMap<i64, Vec<SeccompRule>>;

/// The calls that are allowed whatever their arguments, unless those are narrowed later.
fn listed(calls: Calls, drivers: &[Driver]) -> Rules {
    let own: &[&[libc::c_long]] = match calls {
        Calls::Compute => &[],
        Calls::Interpreter => &[FILES, FILES_HERE, INTERPRETER, WRITE],
        Calls::Server => &[FILES, FILES_HERE, server::CALLS],
        Calls::Install => &[FILES, FILES_HERE, INTERPRETER, WRITE, INSTALL, INSTALL_HERE],
    };
    let of_driver = |driver: &Driver| {
        let own = match driver {
            Driver::Nvidia | Driver::Dxg => CUDA,
            Driver::Drm => &[],
            Driver::Kfd => WRITE,
        };
        [FILES, FILES_HERE, GPU, own]
    };
    let lists = [COMPUTE, COMPUTE_HERE].into_iter().chain(own.iter().copied());
    let lists = lists.chain(drivers.iter().flat_map(of_driver));
    lists.flatten().map(|call| (*call, Vec::new())).collect()
}

fn allowed(calls: Calls, forks: bool, drivers: &[Driver]) -> Result<Rules, seccompiler::BackendError> {
    let mut rules = listed(calls, drivers);
    let threads = when(&[(0, i64::from(THREAD_FLAGS).unsigned_abs())])?;
    if calls == Calls::Install {
        // Processes and threads, in the namespaces there are.
        rules.insert(libc::SYS_clone, vec![threads, masked(0, NAMESPACE_FLAGS, 0)?]);
    } else {
        // The threads of a process would be missing in its forks.
        let threads = (calls != Calls::Compute || !forks).then_some(threads);
        let forks = forks.then(fork).transpose()?;
        rules.insert(libc::SYS_clone, threads.into_iter().chain(forks).collect());
        // Signals to threads of this process only.
        rules.insert(
            libc::SYS_tgkill,
            vec![when(&[(0, u64::from(std::process::id()))])?],
        );
    }
    // Reading limits, not setting them: no new value, own process.
    rules.insert(libc::SYS_prlimit64, vec![when(&[(0, 0), (2, 0)])?]);
    let option = |option: libc::c_int| (0, i64::from(option).unsigned_abs());
    let mut options = vec![
        when(&[option(libc::PR_SET_NAME)])?,
        when(&[option(libc::PR_GET_NAME)])?,
        when(&[option(PR_SVE_GET_VL)])?,
        when(&[option(PR_SME_GET_VL)])?,
    ];
    if matches!(calls, Calls::Interpreter | Calls::Install) {
        // Closing itself to debuggers: executing the interpreter has undone it.
        options.push(when(&[option(libc::PR_SET_DUMPABLE), (1, 0)])?);
    }
    if forks {
        let trap = i64::from(libc::PR_TSC_SIGSEGV).unsigned_abs();
        options.push(when(&[option(libc::PR_SET_TSC), (1, trap)])?);
        rules.extend(FORK.iter().map(|call| (*call, Vec::new())));
        rules.insert(libc::SYS_recvmsg, vec![when(&[(0, SUPERVISOR)])?]);
    }
    rules.insert(libc::SYS_prctl, options);
    if calls != Calls::Install && drivers.is_empty() {
        rules.insert(libc::SYS_mmap, counted_memory()?);
    }
    if calls != Calls::Install && rules.contains_key(&libc::SYS_ioctl) {
        rules.insert(libc::SYS_ioctl, controls(drivers)?);
    }
    if drivers.iter().any(|driver| driver.is_for_cuda()) {
        let kind = i64::from(libc::SOCK_SEQPACKET | libc::SOCK_CLOEXEC).unsigned_abs();
        let family = i64::from(libc::AF_UNIX).unsigned_abs();
        rules.insert(libc::SYS_socket, vec![when(&[(0, family), (1, kind), (2, 0)])?]);
        // Some versions of the driver are reported to need a memory file. It adds nothing to what a GPU runner has: shared memory
        // that only a control group counts, and executable mappings.
        let ordinary_pages = masked(1, libc::MFD_HUGETLB.into(), 0)?;
        rules.insert(libc::SYS_memfd_create, vec![ordinary_pages]);
    }
    if calls == Calls::Server {
        rules.entry(libc::SYS_socket).or_default().push(server::socket()?);
    }
    Ok(rules)
}

/// A copy of the process.
fn fork() -> Result<SeccompRule, seccompiler::BackendError> {
    let [notes, ended] = [FORK_NOTES, libc::SIGCHLD].map(|bits| i64::from(bits).unsigned_abs());
    masked(0, !notes, ended)
}

/// Mappings of files, and private memory. Shared memory without a file is in no limit on a process, nor in what a
/// process is seen to use once it lets go of the pages.
fn counted_memory() -> Result<Vec<SeccompRule>, seccompiler::BackendError> {
    let [anonymous, shared, uncounted] =
        [libc::MAP_ANONYMOUS, libc::MAP_SHARED, UNCOUNTED_FLAGS].map(|flags| i64::from(flags).unsigned_abs());
    Ok(vec![
        masked(3, anonymous | uncounted, 0)?,
        masked(3, shared | uncounted, 0)?,
    ])
}

/// Not those of sockets: the supervisor's socket would tell about the machine's network.
fn controls(drivers: &[Driver]) -> Result<Vec<SeccompRule>, seccompiler::BackendError> {
    let owners = drivers.iter().flat_map(|driver| driver.control_owners());
    let driver = owners.map(|owner| masked(1, CONTROL_OWNER, u64::from(*owner) << 8));
    CONTROLS
        .iter()
        .map(|command| when(&[(1, *command)]))
        .chain(driver)
        .collect()
}

/// The bits of `mask` in argument `index` as given.
fn masked(index: u8, mask: u64, value: u64) -> Result<SeccompRule, seccompiler::BackendError> {
    let operator = SeccompCmpOp::MaskedEq(mask);
    SeccompRule::new(vec![SeccompCondition::new(
        index,
        SeccompCmpArgLen::Qword,
        operator,
        value,
    )?])
}

/// All of these arguments (index, value) as given.
fn when(arguments: &[(u8, u64)]) -> Result<SeccompRule, seccompiler::BackendError> {
    let conditions = arguments
        .iter()
        .map(|(index, value)| {
            SeccompCondition::new(*index, SeccompCmpArgLen::Qword, SeccompCmpOp::Eq, *value)
        })
        .collect::<Result<_, _>>()?;
    SeccompRule::new(conditions)
}

/// A call that is harmless and otherwise always succeeds must now be refused.
fn verify() -> Result<(), LayerError> {
    match rustix::process::getpgid(None) {
        Err(Errno::PERM) => Ok(()),
        Err(error) => Err(LayerError::new(
            LAYER,
            "trying a system call outside the allowlist",
            error,
        )),
        Ok(_) => Err(LayerError::new(
            LAYER,
            "trying a system call outside the allowlist",
            "it worked",
        )),
    }
}

#[cfg(test)]
mod tests;
