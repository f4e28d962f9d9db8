//! What one release may use, and where it computes.

use fieldmark_gpus::Device;
use std::time::Duration;

/// Most threads of a runner whose thread count is not stated. One operation rarely gains from more, and every thread reserves memory.
const DEFAULT_THREADS_MAX: u32 = 32;

/// The thread count of a runner that has the machine to itself: one per available CPU, and at most 32.
#[must_use]
pub fn default_threads() -> u32 {
    threads_for(std::thread::available_parallelism().map_or(1, usize::from))
}

fn threads_for(cpus: usize) -> u32 {
    u32::try_from(cpus).map_or(DEFAULT_THREADS_MAX, |cpus| cpus.min(DEFAULT_THREADS_MAX))
}

/// What one process of a release may use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Most bytes of memory, the framework's own 50 to 100 MB and touched shared memory included. Default:
    /// 2 GiB. Enforced by the kernel for private memory, by a control group where there is one, and by the
    /// supervisor, which looks ten times a second at a busy process, for all of it. The kernel's limit on private
    /// memory also counts untouched pages, so the runner adds what its threads reserve to that one.
    pub memory_bytes_max: u64,
    /// Most seconds of CPU time over the life of a process. Default: 86,400 (a day). The supervisor replaces a
    /// process between two requests before it gets there, so only a runaway is killed by it.
    pub cpu_seconds_max: u64,
    /// Threads within one operation, 1 to 256. Default: 1, the best choice for small models.
    pub threads: u32,
    /// Longest time for one request, counted from when the runner gets it. Default: 30 s.
    pub request_timeout: Duration,
    /// Longest time from starting the process to a loaded release. Default: 60 s.
    pub load_timeout: Duration,
    /// Where it computes. Default: the processor.
    pub device: Device,
    /// Most bytes of GPU memory; without it, all there is. Without meaning on the processor.
    pub gpu_memory_bytes_max: Option<u64>,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            memory_bytes_max: 2 << 30,
            cpu_seconds_max: 86_400,
            threads: 1,
            request_timeout: Duration::from_secs(30),
            load_timeout: Duration::from_secs(60),
            device: Device::Cpu,
            gpu_memory_bytes_max: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_is_one_thread_per_cpu_up_to_a_bound() {
        let cpus = [1, 2, 32, 64, 256, usize::MAX];
        assert_eq!(cpus.map(threads_for), [1, 2, 32, 32, 32, 32]);
    }
}
