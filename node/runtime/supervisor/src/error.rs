//! What can go wrong, one enum per operation. Each message is one line that names the release, the cause and,
//! where there is one, the fix.

use crate::FailureCode;
use std::path::PathBuf;
use std::time::Duration;

/// The supervisor cannot be set up.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// The running program's path is unknown.
    #[error("cannot determine where this binary is installed: {source}")]
    CurrentExe { source: std::io::Error },
    /// The environment names no known choice of isolation.
    #[error("{variable} is {value:?}; expected auto, full or best-effort")]
    Isolation { variable: &'static str, value: String },
    /// A binary is not where it should be.
    #[error(
        "{program} not found in {}; install it from the same source as fieldmark (see docs/installation.md)",
        list(folders)
    )]
    NotFound {
        /// The missing program.
        program: &'static str,
        /// Where it was looked for.
        folders: Vec<PathBuf>,
    },
}

/// A release did not start.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The artifact cannot be read.
    #[error("release {name}: cannot read the artifact {}: {cause}", path.display())]
    Artifact {
        name: String,
        path: PathBuf,
        cause: String,
    },
    /// The runner that its runtime needs is not installed.
    #[error(
        "release {name}: {runtime} releases need {program}, which is not installed next to fieldmark; install it from the same \
         source as fieldmark (see docs/installation.md)"
    )]
    NoRunner {
        name: String,
        runtime: &'static str,
        /// The missing program.
        program: &'static str,
    },
    /// The launcher cannot be executed.
    #[error("release {name}: cannot start {}: {cause}", program.display())]
    Spawn {
        name: String,
        program: PathBuf,
        cause: String,
    },
    /// A layer of isolation is missing, so nothing was run.
    #[error(
        "release {name}: not started, because it could not be sandboxed: {message}{}",
        hint_text(hint)
    )]
    Isolation {
        name: String,
        /// The layer and what failed.
        message: String,
        /// How to get the layer.
        hint: Option<String>,
    },
    /// The runner read the artifact and refused it.
    #[error("release {name}: {message}")]
    Rejected {
        name: String,
        /// Whose fault it is.
        code: FailureCode,
        /// What is wrong.
        message: String,
    },
    /// Loading took too long; the process was killed.
    #[error("release {name}: loading timed out after {} s, so its process was killed", after.as_secs_f32())]
    TimedOut { name: String, after: Duration },
    /// Loading took too much memory; the process was killed.
    #[error(
        "release {name}: loading exceeded the memory limit of {} MiB; {}",
        limit_bytes >> 20, more_memory(name, *limit_bytes)
    )]
    MemoryExceeded { name: String, limit_bytes: u64 },
    /// The process ended while loading.
    #[error("release {name}: its process exited while loading: {cause}")]
    Crashed {
        name: String,
        /// Exit status or signal, and the last words.
        cause: String,
    },
}

/// A request was not answered.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum InferError {
    /// The release is loaded and stays so, but this request failed: a wrong input, an exception in the model,
    /// an output that is too large.
    #[error("release {name}: {message}")]
    Rejected {
        name: String,
        /// Whose fault it is.
        code: FailureCode,
        /// What is wrong.
        message: String,
    },
    /// The request is longer than a frame may be.
    #[error(
        "release {name}: the request is {bytes} bytes, but the limit is {limit}; send fewer records per request"
    )]
    TooLarge {
        name: String,
        bytes: usize,
        limit: usize,
    },
    /// An input lies in memory that is not shared with this release. A mistake of the caller.
    #[error("release {name}: input {input} is in another model's shared memory")]
    ForeignMemory { name: String, input: String },
    /// The process ended during the request. The next request starts a new one.
    #[error("release {name}: its process exited during the request: {cause}")]
    Crashed {
        name: String,
        /// Exit status or signal; with the last output only if the process was given no other request.
        cause: String,
    },
    /// The process was killed because the request took too long. The next request starts a new one.
    #[error("release {name}: the request timed out after {} s, so its process was killed", after.as_secs_f32())]
    TimedOut { name: String, after: Duration },
    /// A language model took too long, and was told to stop. Its other requests go on.
    #[error(
        "release {name}: generation timed out after {} s; request fewer tokens, or increase --timeout or request_seconds in \
         config.toml",
        after.as_secs_f32()
    )]
    TooSlow { name: String, after: Duration },
    /// The process whose forks answer private records has ended, which no record can cause. Another one would be in another
    /// state, so all records have to be asked about again.
    #[error("release {name}: the process that evaluates private records has exited: {cause}")]
    Gone {
        name: String,
        /// Exit status or signal.
        cause: String,
    },
    /// The model asked for more memory than allowed.
    #[error(
        "release {name}: the request exceeded the memory limit of {} MiB; {}",
        limit_bytes >> 20, more_memory(name, *limit_bytes)
    )]
    MemoryExceeded { name: String, limit_bytes: u64 },
    /// The process used up its CPU time. The next request starts a new one.
    #[error("release {name}: its process exceeded the CPU time limit of {limit_seconds} s")]
    CpuExceeded { name: String, limit_seconds: u64 },
    /// The process was gone and a new one did not start.
    #[error("restarting failed: {source}")]
    Restart { source: Box<StartError> },
    /// The process failed several times in a row and is not started again just yet.
    #[error(
        "release {name}: its process failed {failures} times in a row and will restart in {} s; last error: {last}",
        retry_in.as_secs_f32()
    )]
    BackingOff {
        name: String,
        /// Failures in a row.
        failures: u32,
        /// Time to wait.
        retry_in: Duration,
        /// The latest failure.
        last: String,
    },
    /// The runner was shut down.
    #[error("release {name}: its runner has been shut down")]
    Stopped { name: String },
}

/// The layers of isolation cannot be listed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ProbeError {
    /// The launcher cannot be executed.
    #[error("cannot start {}: {source}", program.display())]
    Spawn {
        program: PathBuf,
        source: std::io::Error,
    },
    /// The launcher answers something else: another version.
    #[error("{} returned {line:?}; check that it has the same version as this binary", program.display())]
    Answer {
        program: PathBuf,
        /// What it said.
        line: String,
    },
}

fn list(folders: &[PathBuf]) -> String {
    let listed: Vec<String> = folders
        .iter()
        .map(|folder| folder.display().to_string())
        .collect();
    listed.join(" or ")
}

fn hint_text(hint: &Option<String>) -> String {
    hint.as_ref().map_or_else(String::new, |hint| format!("; {hint}"))
}

/// How to let a release use twice the memory.
fn more_memory(name: &str, limit_bytes: u64) -> String {
    let more = limit_bytes >> 19;
    format!(
        "raise the limit with --memory {more}MiB, or on a node with memory = \"{more}MiB\" under [limits.\"{name}\"] in config.toml"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_needs_more_memory_is_told_where_to_allow_it() {
        let (name, limit_bytes) = ("llm@1.0.0".to_owned(), 2 << 30);
        let loading = StartError::MemoryExceeded {
            name: name.clone(),
            limit_bytes,
        };
        let asked = InferError::MemoryExceeded { name, limit_bytes };
        for text in [loading.to_string(), asked.to_string()] {
            assert!(text.contains("--memory 4096MiB"), "{text}");
            assert!(
                text.contains("memory = \"4096MiB\" under [limits.\"llm@1.0.0\"]"),
                "{text}"
            );
        }
    }
}
