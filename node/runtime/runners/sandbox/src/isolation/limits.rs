//! Resource limits, and the check that nothing but this thread is alive.
//!
//! `RLIMIT_AS` is not among them: a GPU driver reserves address space it never touches. `RLIMIT_NPROC` limits threads,
//! as forking is seccomp's matter; it is set where it counts one runner alone.
//!
//! `RLIMIT_DATA` counts thread stacks and BLAS buffers in full, although they are mostly untouched, so it grows with the thread
//! count. The supervisor and the control group count resident memory, and enforce the configured limit unchanged.

use super::{Calls, LayerError, Plan};
use crate::IsolationMode;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Descriptors a runner without files may have open: its socket, standard error, two nulls, and a few that
/// Landlock and a framework need for a moment.
pub(super) const DESCRIPTORS_MAX: u64 = 16;
/// A GPU's driver opens its nodes many times over.
pub(super) const GPU_DESCRIPTORS_MAX: u64 = 1024;
/// Threads beside those of pools: a driver's, a library's own.
const FURTHER_THREADS: u64 = 64;
/// Thread pools that one runner may have: each numerical library brings its own.
const POOLS: u64 = 4;
/// Buffers for one thread: 32 MiB in each copy of OpenBLAS. NumPy, SciPy and OpenCV each bundle one.
const BLAS_BUFFER_BYTES: u64 = 3 * (32 << 20);
/// The usual `RLIMIT_STACK`, from which glibc takes the size of every thread's stack.
const STACK_BYTES: u64 = 8 << 20;
/// The writable segments of a GPU's libraries, which are mostly untouched: 580 MiB for ONNX Runtime 1.32 with CUDA 13.
const GPU_LIBRARY_BYTES: u64 = 768 << 20;
const LAYER: &str = "limits";

/// Number of this process's threads.
fn threads_alive() -> std::io::Result<usize> {
    Ok(std::fs::read_dir("/proc/self/task")?.count())
}

/// Refuses to go on if a library has started a thread: it would stay outside Landlock.
pub(super) fn require_one_thread() -> Result<(), LayerError> {
    match threads_alive() {
        Ok(1) => Ok(()),
        Ok(threads) => Err(LayerError::new(
            "one-thread",
            "counting threads",
            format!("expected 1 after warm-up, found {threads}"),
        )),
        Err(error) => Err(LayerError::new("one-thread", "reading /proc/self/task", error)),
    }
}

/// Most threads of a runner with `threads` in one operation: each library in it may have a pool of that many.
pub(super) fn threads_max(threads: u32) -> u64 {
    u64::from(threads).saturating_mul(POOLS).max(64) + FURTHER_THREADS
}

/// Threads of a pool that is sized by the machine's `cpus`, whatever the plan says: a GPU driver's, or that of a library such as
/// ONNX Runtime in a Python model. Isolated mode has none.
fn machine_pool(plan: &Plan<'_>, cpus: u32) -> u64 {
    let is_possible = plan.calls == Calls::Interpreter || !plan.devices.is_empty();
    match is_possible && !plan.forks {
        true => cpus.saturating_sub(plan.threads).into(),
        false => 0,
    }
}

/// The private memory that all threads but the first reserve, and a GPU's libraries.
fn reserved_bytes(plan: &Plan<'_>, cpus: u32, stack_bytes: u64) -> u64 {
    let further = u64::from(plan.threads.saturating_sub(1));
    let stacks = further * POOLS + machine_pool(plan, cpus);
    let buffers = match plan.calls {
        Calls::Compute => 0,
        _ => further * BLAS_BUFFER_BYTES,
    };
    let libraries = if plan.devices.is_empty() {
        0
    } else {
        GPU_LIBRARY_BYTES
    };
    stacks
        .saturating_mul(stack_bytes)
        .saturating_add(buffers + libraries)
}

/// Whether `RLIMIT_NPROC` counts a user within one user namespace, of which every runner has its own. Before Linux
/// 5.14 it counts all the user's processes on the machine, and one runner would use up what another is allowed.
fn counted_by_namespace(release: &str) -> bool {
    let mut numbers = release.split(['.', '-']).map(str::parse::<u32>);
    match (numbers.next(), numbers.next()) {
        (Some(Ok(major)), Some(Ok(minor))) => (major, minor) >= (5, 14),
        _ => false,
    }
}

/// Sets all limits, soft and hard, so that they cannot be raised again.
pub(super) fn set(plan: &Plan<'_>) -> Result<String, LayerError> {
    // Unlike `available_parallelism`, most libraries ignore a container's CPU quota.
    let cpus = rustix::thread::sched_getaffinity(None).map_or(1, |cpus| cpus.count());
    let stack_bytes = getrlimit(Resource::Stack).current.unwrap_or(STACK_BYTES);
    let reserved = reserved_bytes(plan, cpus, stack_bytes.max(STACK_BYTES));
    let mut limits = vec![
        (
            Resource::Data,
            "private memory",
            plan.memory_bytes_max.saturating_add(reserved),
        ),
        (Resource::Cpu, "CPU time", plan.cpu_seconds_max),
        (Resource::Nofile, "open descriptors", plan.descriptors_max),
        (Resource::Fsize, "file size", plan.file_bytes_max),
        (Resource::Core, "core dumps", 0),
        (Resource::Memlock, "locked memory", 0),
        (Resource::Msgqueue, "message queues", 0),
    ];
    let system = rustix::system::uname();
    if let Some(most) = plan.threads_max
        && plan.level == IsolationMode::Full
        && counted_by_namespace(&system.release().to_string_lossy())
    {
        let pools = u64::from(plan.threads) * POOLS + machine_pool(plan, cpus);
        let most = most.max(pools + FURTHER_THREADS);
        // What the user is allowed may be less, and cannot be raised.
        let allowed = getrlimit(Resource::Nproc).maximum;
        limits.push((Resource::Nproc, "threads", allowed.unwrap_or(most).min(most)));
    }
    for (resource, what, value) in limits {
        setrlimit(
            resource,
            Rlimit {
                current: Some(value),
                maximum: Some(value),
            },
        )
        .map_err(|error| LayerError::new(LAYER, format!("limiting {what} to {value}"), error))?;
    }
    Ok(LAYER.to_owned())
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::Options;

    #[derive(Parser)]
    struct Arguments {
        #[command(flatten)]
        options: Options,
    }

    fn reserved_mib(arguments: &str, calls: Calls, cpus: u32, stack_mib: u64) -> u64 {
        let Arguments { options } = Arguments::parse_from(["runner", arguments]);
        let plan = Plan {
            calls,
            ..Plan::new(&options)
        };
        reserved_bytes(&plan, cpus, stack_mib << 20) >> 20
    }

    #[test]
    fn the_memory_limit_grows_with_threads_and_their_stacks() {
        assert_eq!(reserved_mib("--threads=1", Calls::Compute, 256, 8), 0);
        assert_eq!(reserved_mib("--threads=256", Calls::Compute, 2, 8), 255 * 32);
        assert_eq!(reserved_mib("--threads=2", Calls::Compute, 2, 64), 256);
        assert_eq!(reserved_mib("--threads=64", Calls::Interpreter, 64, 8), 63 * 128);
    }

    #[test]
    fn python_has_room_for_one_thread_per_cpu_except_in_isolated_mode() {
        assert_eq!(reserved_mib("--threads=1", Calls::Interpreter, 256, 8), 255 * 8);
        assert_eq!(reserved_mib("--private", Calls::Interpreter, 256, 8), 0);
    }

    #[test]
    fn threads_are_limited_with_room_for_pools() {
        assert_eq!([1, 16, 32, 256].map(threads_max), [128, 128, 192, 1088]);
    }

    #[test]
    fn an_older_kernel_counts_across_runners() {
        for release in ["5.14.0-427.el9.x86_64", "5.15.0-1-generic", "6.1.0", "10.0"] {
            assert!(counted_by_namespace(release), "{release}");
        }
        for release in ["5.13.19", "4.18.0-553.el8", "5", "", "unknown"] {
            assert!(!counted_by_namespace(release), "{release}");
        }
    }
}
