//! What is wrong with a task, or with a record that it is to ask about.

use std::path::PathBuf;

/// Why a task cannot be read, follows from no data, or asks nothing about a record.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TaskError {
    /// A file that cannot be read.
    #[error("cannot read {}", path.display())]
    Unreadable {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    /// Something in a file that is wrong or not supported.
    #[error("{}, line {line}: {detail}", path.display())]
    Line {
        path: PathBuf,
        /// From 1.
        line: usize,
        /// What is wrong, and what to write instead.
        detail: String,
    },
    /// Parts of a task that do not go together.
    #[error("{0}")]
    Definition(#[from] DefinitionError),
    /// Data that no task follows from.
    #[error("{detail}; the columns are {columns}")]
    Unclear {
        /// What could not be told, and the option that says it.
        detail: String,
        columns: String,
    },
    /// A record that lacks what the task needs.
    #[error("record {record}: {detail}")]
    Record {
        record: String,
        /// What is missing, and what there is.
        detail: String,
    },
}

/// A value of a task that is wrong.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{key}: {detail}")]
pub struct DefinitionError {
    /// The key in `task.toml`.
    pub key: &'static str,
    /// What is wrong, and what to write instead.
    pub detail: String,
}

impl DefinitionError {
    pub(crate) fn new(key: &'static str, detail: impl Into<String>) -> Self {
        Self {
            key,
            detail: detail.into(),
        }
    }
}
