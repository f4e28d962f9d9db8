//! Why a model is not exported.

use std::io;
use std::path::{Path, PathBuf};

use fieldmark_package::PackageError;

/// An export that failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ExportError {
    /// A file that cannot be read or written.
    #[error("{}: cannot read or write", path.display())]
    Io { path: PathBuf, source: io::Error },
    /// The package or its model.
    #[error(transparent)]
    Package(Box<PackageError>),
    /// A folder that is not the export's.
    #[error("{}: {found}; pass a new or empty directory, or the directory of an earlier export", path.display())]
    Taken { path: PathBuf, found: String },
    /// More than a browser's memory holds.
    #[error(
        "the model is {mib} MiB, but browsers can load at most {mib_max} MiB: WebAssembly is limited to 4 GiB, and loading \
         takes about three times the model size. Shrink it with `fieldmark model compress`, or serve it to phones over the \
         network with `fieldmark serve`"
    )]
    Large { mib: u64, mib_max: u64 },
    /// An input that nobody can make as Fieldmark does.
    #[error("input '{name}' {problem}")]
    Input { name: String, problem: &'static str },
    /// A datatype that ONNX Runtime for browsers does not take.
    #[error(
        "'{0}' is BF16, which browsers do not support; export the model with FP32 or FP16 for that tensor"
    )]
    Datatype(String),
    /// A part of a tokenizer that the page lacks.
    #[error(
        "the tokenizer has {0}, which the page cannot reproduce exactly; export for an app with `--for ort`, or serve the \
         model to phones over the network with `fieldmark serve`"
    )]
    Tokenizer(String),
    /// npm did not bring a package.
    #[error(
        "cannot download {package}: {cause}. Download its npm archive on a machine with network access, then pass the \
         directory containing that file to --npm-packages (see docs/reference/conversion.md)"
    )]
    Npm { package: String, cause: String },
    /// A tarball that is not the pinned one.
    #[error("{}: integrity check failed for {package} (expected {expected}); download it again", path.display())]
    Integrity {
        path: PathBuf,
        package: String,
        expected: &'static str,
    },
    /// The page's own check, in Node.js.
    #[error("the exported page would reject this model: {0}")]
    Refused(String),
    /// Node.js did not come to a verdict.
    #[error(
        "cannot test the page in Node.js: {0}. Use --no-test to export anyway; the page still checks itself when it is opened"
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
