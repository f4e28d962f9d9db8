//! The error of a command, with a stable code for programs.

/// Why a command failed.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[error("{message}")]
pub struct CommandError {
    /// A stable word for programs: `not-found`, `refused`, `budget`, `invalid`, `conflict`.
    pub code: &'static str,
    /// What, where, why, and what to do.
    pub message: String,
}

impl CommandError {
    /// An error with its stable word.
    #[must_use]
    pub fn new(code: &'static str, message: impl Into<String>) -> Self {
        Self {
            code,
            message: message.into(),
        }
    }

    /// An error in how a command was called.
    #[must_use]
    pub fn usage(message: impl Into<String>) -> Self {
        Self::new("usage", message)
    }

    /// Something that the caller named does not exist.
    #[must_use]
    pub fn not_found(message: impl Into<String>) -> Self {
        Self::new("not-found", message)
    }
}
