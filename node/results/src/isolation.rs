//! Isolation levels: which one is in force, and which models may run at it.

use std::fmt;

use fieldmark_protocol::runtime::{Artifact, Runtime};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// How strongly the processes that run models are confined, weakest first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum IsolationLevel {
    /// No sandbox.
    #[default]
    Off,
    /// seccomp and resource limits.
    ReducedWithoutLandlock,
    /// Landlock, seccomp and resource limits.
    Reduced,
    /// Namespaces, a private root directory, Landlock, seccomp and resource limits.
    Full,
}

impl IsolationLevel {
    /// Its name in output, and on the command lines of the launcher and the runners.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::ReducedWithoutLandlock => "reduced-without-landlock",
            Self::Reduced => "reduced",
            Self::Full => "full",
        }
    }

    /// Its name, with what it consists of.
    #[must_use]
    pub fn describe(self) -> String {
        let layers = match self {
            Self::Off => "no sandbox: models have your full user permissions",
            Self::ReducedWithoutLandlock => {
                "seccomp and resource limits; only ONNX and TorchScript on the CPU are kept from your files"
            }
            Self::Reduced => "Landlock, seccomp and resource limits; no namespaces",
            Self::Full => "namespaces, Landlock, seccomp and resource limits",
        };
        format!("{self} ({layers})")
    }

    /// Whether a process with this file access is kept from the user's files.
    #[must_use]
    pub fn confines(self, access: FileAccess) -> bool {
        match access {
            FileAccess::None => self > Self::Off,
            FileAccess::ByName => self >= Self::Reduced,
        }
    }
}

impl fmt::Display for IsolationLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Whether a sandboxed process opens files. seccomp can deny all files, but cannot distinguish between them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileAccess {
    /// It receives its model over a socket.
    None,
    /// An interpreter, a server or a GPU driver opens its own files.
    ByName,
}

impl FileAccess {
    /// That of a runtime on the CPU.
    #[must_use]
    pub fn of(runtime: &Runtime) -> Self {
        match runtime.facts().map(|facts| facts.artifact) {
            Some(Artifact::File(_)) => Self::None,
            _ => Self::ByName,
        }
    }
}

/// The user's choice: `--isolation`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Isolation {
    /// The strongest available level. A model that could read the user's files at that level does not run.
    #[default]
    Auto,
    /// The full level, or no model runs.
    Full,
    /// The strongest available level, for every model.
    BestEffort,
    /// No sandbox.
    Off,
}

/// What the machine offers, and what its user chose.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sandbox {
    /// The strongest level that works on this machine.
    pub available: IsolationLevel,
    /// The user's choice.
    pub chosen: Isolation,
}

/// The full level: a runner that cannot apply it exits before it reads a model.
impl Default for Sandbox {
    fn default() -> Self {
        Self {
            available: IsolationLevel::Full,
            chosen: Isolation::Auto,
        }
    }
}

impl Sandbox {
    /// The level in force. Runners are started at this level, and everything that states a level states this one.
    #[must_use]
    pub fn level(self) -> IsolationLevel {
        match self.chosen {
            Isolation::Off => IsolationLevel::Off,
            _ => self.available,
        }
    }

    /// Whether a process with this file access may run.
    ///
    /// # Errors
    /// What the machine lacks, with the option that overrides the refusal.
    pub fn admits(self, access: FileAccess) -> Result<(), IsolationError> {
        match (self.chosen, self.level()) {
            (Isolation::Full, level) if level < IsolationLevel::Full => Err(IsolationError::NotFull(level)),
            (Isolation::Auto, IsolationLevel::Off) => Err(IsolationError::NoSeccomp),
            (Isolation::Auto, level) if !level.confines(access) => Err(IsolationError::NoLandlock),
            _ => Ok(()),
        }
    }
}

const CONSENT: &str = "If you trust the model, pass --isolation best-effort or set FIELDMARK_ISOLATION=best-effort; a node needs this \
                       when it starts";

/// Why a model may not run on this machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum IsolationError {
    /// The user requires the full level.
    #[error(
        "full isolation was requested, but this machine's level is {0}; `fieldmark doctor` shows what is missing"
    )]
    NotFull(IsolationLevel),
    /// Nothing would confine the model.
    #[error("this machine has no seccomp, so a model would run with your full user permissions. {CONSENT}")]
    NoSeccomp,
    /// Nothing would restrict which files the model reads.
    #[error(
        "this machine has no Landlock, so anything but ONNX or TorchScript on the CPU could read your files. {CONSENT}"
    )]
    NoLandlock,
}

#[cfg(test)]
mod tests {
    use super::IsolationLevel::{Full, Off, Reduced, ReducedWithoutLandlock};
    use super::*;

    #[test]
    fn only_consent_runs_a_model_that_could_read_the_users_files() {
        let running = |available, chosen| -> Vec<&str> {
            let sandbox = Sandbox { available, chosen };
            let known = Runtime::known().iter();
            let admitted = known.filter(|facts| sandbox.admits(FileAccess::of(&facts.runtime)).is_ok());
            admitted.map(|facts| facts.name).collect()
        };
        let all = running(Full, Isolation::Full);
        assert_eq!(all.len(), Runtime::known().len());
        assert_eq!(running(Reduced, Isolation::Auto), all);
        assert_eq!(
            running(ReducedWithoutLandlock, Isolation::Auto),
            ["torchscript", "onnx"]
        );
        assert!(running(Off, Isolation::Auto).is_empty());
        for level in [Off, ReducedWithoutLandlock, Reduced] {
            assert_eq!(running(level, Isolation::BestEffort), all);
            assert!(running(level, Isolation::Full).is_empty());
            assert_eq!(serde_json::to_value(level).unwrap(), level.name());
        }
    }
}
