//! The command line that all runners share; the supervisor and the launcher write it.

use clap::{Args, ValueEnum};
use fieldmark_gpus::Device;
use std::path::PathBuf;

/// The layers that must be in force before the process reads anything. The supervisor chooses them; a runner never falls back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum IsolationMode {
    /// All layers.
    Full,
    /// No namespaces, no other root directory and no other user.
    Reduced,
    /// No Landlock either.
    ReducedWithoutLandlock,
    /// None. The release can do whatever the user who started it can.
    Off,
}

impl IsolationMode {
    /// Whether only granted files and devices can be opened.
    #[must_use]
    pub const fn has_landlock(self) -> bool {
        matches!(self, Self::Full | Self::Reduced)
    }
}

/// What a runner is told about its surroundings and limits.
#[derive(Clone, Debug, Args)]
pub struct Options {
    /// The isolation level.
    #[arg(long, value_enum, default_value = "full")]
    pub isolation: IsolationMode,
    /// Namespaces of the launcher, as `user=INODE,…`: the runner's own must differ.
    #[arg(long)]
    pub outside: Option<String>,
    /// User and group to become for good, when started as root.
    #[arg(long)]
    pub drop_to: Option<u32>,
    /// Most bytes of private memory.
    #[arg(long, default_value_t = 2 << 30)]
    pub memory_bytes_max: u64,
    /// Most seconds of CPU time over the life of the process.
    #[arg(long, default_value_t = 86_400)]
    pub cpu_seconds_max: u64,
    /// Threads within one operation.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=256))]
    pub threads: u32,
    /// Longest frame read or written.
    #[arg(long, default_value_t = 64 << 20, value_parser = clap::value_parser!(u32).range(1024..))]
    pub frame_bytes_max: u32,
    /// Bytes of the memory shared with the supervisor, on descriptor 4; 0 if there is none.
    #[arg(long, default_value_t = 0)]
    pub arena_bytes: u64,
    /// Answer private records: with one thread, and each by a fork of this process.
    #[arg(long)]
    pub private: bool,
    /// The graph was found stateless: run it without rewriting it, with zeroed memory and without subnormal numbers.
    #[arg(long)]
    pub stateless: bool,
    /// Where to compute: cpu, cuda:N, amd:N or intel:N.
    #[arg(long, default_value_t)]
    pub device: Device,
    /// Most bytes of GPU memory; without it, all there is.
    #[arg(long)]
    pub gpu_memory_bytes_max: Option<u64>,
    /// Folder with the framework's shared libraries, looked into first.
    #[arg(long)]
    pub libraries: Option<PathBuf>,
}
