//! The layers a process puts around itself, in an order that matters, each checked after it is in place.
//!
//! 1. The launcher's namespaces are verified, not made, here.
//! 2. One thread only: Landlock binds the calling thread and its later children, not its siblings.
//! 3. Limits on memory, CPU time, threads, descriptors, file size and core dumps.
//! 4. Another root folder: an empty one, or one that holds the granted folders and nothing else. The file
//!    system is gone, not only forbidden (Landlock does not cover `stat`).
//! 5. Another user for good, no capabilities, no way to regain them.
//! 6. Landlock with no rule but for what is granted: no file, no TCP port, no signal or abstract socket to
//!    the outside.
//! 7. seccomp: a list of what is needed ([`Calls`]); everything else answers `EPERM`.
//!
//! The reduced levels leave out the namespaces, the root folder and the change of user. A further filter (`seccomp/reduced.rs`)
//! denies the calls that only those made harmless.
//!
//! What this does not stop: bugs in the kernel behind the calls that remain, side channels between processes
//! on one machine, load on memory bandwidth and caches, and, where a GPU is granted, its driver.

mod drivers;
mod landlock;
mod limits;
mod namespaces;
mod privileges;
mod root;
mod seccomp;

use crate::{IsolationMode, Options, Reach, stateless};
use std::path::{Path, PathBuf};

pub use drivers::ROCM_NODE;
pub(crate) use drivers::SCRATCH;
pub use seccomp::{fork_program, no_execute_program};
pub(crate) use seccomp::{forking, in_fork};

/// The one device that works when it is granted as a file. It gives what `getrandom` gives to every process.
pub const RANDOM: &str = "/dev/urandom";

/// A folder or file that stays reachable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    /// Where it is now; links on the way are followed.
    pub outside: PathBuf,
    /// Where it is in the new root; absolute, without `..`.
    pub inside: PathBuf,
}

impl Grant {
    /// At `inside` where the process gets its own root directory, and in place otherwise.
    #[must_use]
    pub fn at(outside: &Path, inside: &str, level: IsolationMode) -> Self {
        match level {
            IsolationMode::Full => Self {
                outside: outside.to_owned(),
                inside: inside.into(),
            },
            _ => Self::in_place(outside),
        }
    }

    /// At the same path as now.
    #[must_use]
    pub fn in_place(path: impl Into<PathBuf>) -> Self {
        let path = path.into();
        Self {
            outside: path.clone(),
            inside: path,
        }
    }
}

/// What the new root folder holds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Files {
    #[default]
    None,
    /// These and nothing else.
    Granted {
        /// Read, and mapped as code, but not executed.
        read_only: Vec<Grant>,
        /// Read and executed: an interpreter, the loader, the system's libraries.
        executable: Vec<Grant>,
        /// Read and written, but not executed.
        writable: Vec<Grant>,
    },
}

/// Whether the launcher has left the machine's network reachable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Network {
    /// It has not; that is verified.
    #[default]
    None,
    /// It has (`--network=host`): for building an environment, never for running a release.
    Host,
}

/// Which system calls remain. With device nodes, files by name and what their drivers need are added to each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Calls {
    /// Memory, threads, time, and reads and writes on what is open. No file can be named.
    #[default]
    Compute,
    /// Those of `Compute`, and files by name, and one program executed in place of this one. What it executes
    /// adds the filter of [`no_execute_program`] before it runs anything untrusted. No fork, no sockets.
    Interpreter,
    /// Those of `Compute`, and files by name, one program executed in place of this one, and Unix sockets on which it
    /// listens. No fork, and no connection of its own.
    Server,
    /// Those of `Interpreter`, and processes and sockets: for building an environment.
    Install,
}

/// What a process is to put around itself.
#[derive(Clone, Debug)]
pub struct Plan<'a> {
    /// Which layers are applied.
    pub level: IsolationMode,
    /// The launcher's namespaces, as it passes them in `--outside`.
    pub outside: Option<&'a str>,
    /// Whom to become, when started as root: the launcher's `--drop-to`.
    pub drop_to: Option<u32>,
    /// Most bytes of private memory, without what thread pools reserve.
    pub memory_bytes_max: u64,
    /// Most seconds of CPU time.
    pub cpu_seconds_max: u64,
    /// Threads within one operation.
    pub threads: u32,
    /// Most threads, where the kernel counts those of one runner (Linux 5.14).
    pub threads_max: Option<u64>,
    /// Most descriptors open at once.
    pub descriptors_max: u64,
    /// Longest file that can be written.
    pub file_bytes_max: u64,
    /// What the root folder holds.
    pub files: Files,
    /// Device nodes that stay reachable, at the same paths.
    pub devices: Vec<PathBuf>,
    /// A new, empty folder in memory in which sockets can be made, and nothing else. It is gone with the last process that has
    /// it open. Needs granted files. Below the full level, it is an existing directory.
    pub sockets: Option<&'a Path>,
    /// What `/proc/self/exe` is to name: the granted program that is executed next. The loader and MKL find libraries by it.
    pub program: Option<&'a Path>,
    /// Whether the network is reachable.
    pub network: Network,
    /// Which system calls remain.
    pub calls: Calls,
    /// Whether the process forks for each private record. One of [`Calls::Compute`] then has no threads.
    pub forks: bool,
}

impl<'a> Plan<'a> {
    /// The strictest plan within the given limits: no file, no device, no network, [`Calls::Compute`]. Others
    /// are made from it: `Plan { files, calls: Calls::Interpreter, descriptors_max: 256, ..Plan::new(options) }`.
    #[must_use]
    pub fn new(options: &'a Options) -> Self {
        Self {
            level: options.isolation,
            outside: options.outside.as_deref(),
            drop_to: options.drop_to,
            memory_bytes_max: options
                .memory_bytes_max
                .saturating_add(stateless::headroom_bytes(options)),
            cpu_seconds_max: options.cpu_seconds_max,
            threads: options.threads,
            threads_max: Some(limits::threads_max(options.threads)),
            descriptors_max: limits::DESCRIPTORS_MAX,
            file_bytes_max: 0,
            files: Files::None,
            devices: Vec::new(),
            sockets: None,
            program: None,
            network: Network::None,
            calls: Calls::Compute,
            forks: options.private,
        }
    }

    /// This plan, widened by what a GPU needs; for the processor, as it is.
    #[must_use]
    pub fn with(mut self, mut reach: Reach) -> Self {
        if reach.devices.is_empty() {
            return self;
        }
        let (mut read_only, executable, writable) = match self.files {
            Files::None => Default::default(),
            Files::Granted {
                read_only,
                executable,
                writable,
            } => (read_only, executable, writable),
        };
        // Outer folders first: what lies in one needs no grant of its own.
        reach.files.sort();
        for path in reach.files {
            if !read_only
                .iter()
                .chain(&executable)
                .any(|grant: &Grant| path.starts_with(&grant.inside))
            {
                read_only.push(Grant::in_place(path));
            }
        }
        self.files = Files::Granted {
            read_only,
            executable,
            writable,
        };
        self.descriptors_max = self.descriptors_max.max(limits::GPU_DESCRIPTORS_MAX);
        // Drivers compile their kernels on every processor.
        let processors = std::thread::available_parallelism().map_or(0, |count| count.get() as u64);
        self.threads_max = self.threads_max.map(|most| most + processors);
        self.file_bytes_max = self.file_bytes_max.max(drivers::file_bytes_max(&reach.devices));
        self.devices = reach.devices;
        self
    }
}

/// A layer that is not in force.
#[derive(Debug, thiserror::Error)]
#[error("isolation layer {layer} is not enforced: {step}: {cause}")]
pub struct LayerError {
    layer: &'static str,
    step: String,
    cause: String,
}

impl LayerError {
    /// `step` towards `layer` failed because of `cause`.
    pub fn new(layer: &'static str, step: impl Into<String>, cause: impl std::fmt::Display) -> Self {
        Self {
            layer,
            step: step.into(),
            cause: cause.to_string(),
        }
    }
}

/// Puts the layers of the plan's level in place and returns their names, in order. Nothing untrusted may run before this. With
/// [`Calls::Interpreter`], [`Calls::Server`] and [`Calls::Install`] the layers stay over the exec that follows.
///
/// # Errors
/// Names the first layer that is not in force; the process must then leave.
pub fn enter(plan: &Plan<'_>) -> Result<Vec<String>, LayerError> {
    let mut layers = match plan.level {
        IsolationMode::Off => return Ok(Vec::new()),
        IsolationMode::Full => namespaces::verify(plan.outside, plan.network)?,
        IsolationMode::Reduced | IsolationMode::ReducedWithoutLandlock => Vec::new(),
    };
    limits::require_one_thread()?;
    layers.push(limits::set(plan)?);
    if plan.level == IsolationMode::Full {
        layers.push(root::replace(plan)?);
        layers.push(privileges::change_user(plan.drop_to, &plan.devices)?);
    }
    layers.extend(privileges::drop_all()?);
    if plan.level.has_landlock() {
        layers.push(landlock::restrict(plan)?);
    }
    layers.push(seccomp::restrict(plan)?);
    Ok(layers)
}
