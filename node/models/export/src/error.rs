//! Why a model is not exported.

use std::io;
use std::path::{Path, PathBuf};

use fieldmark_package::PackageError;

/// An export that failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ExportError {
    /// A file that cannot be read or written.
    #[error("{}: cannot read or write it", path.display())]
    Io { path: PathBuf, source: io::Error },
    /// The package or its model.
    #[error(transparent)]
    Package(Box<PackageError>),
    /// A folder that is not the export's.
    #[error("{}: {found}; name a new or an empty folder, or that of an earlier export", path.display())]
    Taken { path: PathBuf, found: String },
    /// More than a browser's memory holds.
    #[error(
        "the model has {mib} MiB, and browsers load at most {mib_max}: WebAssembly has 4 GiB, and holds a model about three \
         times while it is loaded. `fieldmark model compress` makes a smaller one, and `fieldmark serve` answers phones \
         over the network"
    )]
    Large { mib: u64, mib_max: u64 },
    /// An input that nobody can make as Fieldmark does.
    #[error("input '{name}' {problem}")]
    Input { name: String, problem: &'static str },
    /// A datatype that ONNX Runtime for browsers does not take.
    #[error("'{0}' is a BF16, which browsers have not; export the model with FP32 or FP16 there")]
    Datatype(String),
    /// A part of a tokenizer that the page lacks.
    #[error(
        "the tokenizer has {0}, which the page cannot follow exactly; `--for ort` writes files for an app, and `fieldmark \
         serve` answers phones over the network"
    )]
    Tokenizer(String),
    /// npm did not bring a package.
    #[error(
        "{package} cannot be fetched: {cause}. Where there is npm and a network, run `npm pack {package}`, and name the \
         folder with that file by --npm-packages"
    )]
    Npm { package: String, cause: String },
    /// A tarball that is not the pinned one.
    #[error("{}: this is not {package} as it was published (expected {expected}); fetch it again", path.display())]
    Integrity {
        path: PathBuf,
        package: String,
        expected: &'static str,
    },
    /// The page's own check, in Node.js.
    #[error("the page would refuse this model: {0}")]
    Refused(String),
    /// Node.js did not come to a verdict.
    #[error(
        "the page cannot be tried in Node.js: {0}. With --no-trial it is written all the same, and checks itself when it is opened"
    )]
    Trial(String),
}

impl ExportError {
    pub(crate) fn io(path: &Path) -> impl FnOnce(io::Error) -> Self + '_ {
        |source| Self::Io {
            path: path.to_owned(),
            source,
        }
    }
}

impl From<PackageError> for ExportError {
    fn from(error: PackageError) -> Self {
        Self::Package(Box::new(error))
    }
}

/// Writes a file, and the folders above it.
pub(crate) fn write(path: &Path, bytes: impl AsRef<[u8]>) -> Result<(), ExportError> {
    let made = path.parent().map_or(Ok(()), std::fs::create_dir_all);
    made.and_then(|()| std::fs::write(path, bytes))
        .map_err(ExportError::io(path))
}

/// The last lines that a program wrote, as one.
pub(crate) fn last_words(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    let lines: Vec<&str> = text
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty())
        .collect();
    let last = lines.get(lines.len().saturating_sub(6)..).unwrap_or_default();
    last.join("; ").chars().take(600).collect()
}
