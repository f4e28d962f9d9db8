//! `-` as a dataset. Readers make several passes, so standard input is copied to a file that only its owner can read.

use std::fs::{self, File, Permissions};
use std::io::{self, IsTerminal as _, Read as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use tempfile::TempDir;

use crate::failure::Failure;

/// The directory, within the data directory, of piped tables that were registered.
pub(super) const KEPT: &str = "piped";
/// Bytes from which the format is detected.
const START_BYTES: u64 = 8192;

/// A copy of standard input, which is removed when this is dropped.
#[derive(Debug)]
pub(super) struct Piped {
    pub(super) path: PathBuf,
    folder: TempDir,
}

impl Piped {
    /// Copies standard input into a new directory in `parent`, if `file` is `-`.
    pub(super) fn read(file: &Path, parent: &Path) -> anyhow::Result<Option<Self>> {
        if file != Path::new("-") {
            return Ok(None);
        }
        let (mut input, mut start) = (io::stdin().lock(), Vec::new());
        if !input.is_terminal() {
            (&mut input)
                .take(START_BYTES)
                .read_to_end(&mut start)
                .context("cannot read standard input")?;
        }
        if start.is_empty() {
            return Err(Failure::usage("'-' reads a table from standard input, but nothing was piped in; check the command before the pipe").into());
        }
        let copy = || -> io::Result<Self> {
            fs::create_dir_all(parent)?;
            let folder = tempfile::Builder::new()
                .prefix("fieldmark-")
                .permissions(Permissions::from_mode(0o700))
                .tempdir_in(parent)?;
            let path = folder
                .path()
                .join("stdin")
                .with_extension(fieldmark_node_data::detect_extension(&start));
            io::copy(&mut start.as_slice().chain(input), &mut File::create(&path)?)?;
            Ok(Self { path, folder })
        };
        copy()
            .map(Some)
            .with_context(|| format!("{}: cannot save a copy of standard input", parent.display()))
    }

    /// Replaces a dataset called `-` with the path of a temporary copy.
    pub(super) fn replace(dataset: &mut Option<String>) -> anyhow::Result<Option<Self>> {
        let piped = Self::read(
            Path::new(dataset.as_deref().unwrap_or_default()),
            &std::env::temp_dir(),
        )?;
        if let Some(piped) = &piped {
            *dataset = Some(piped.path.to_string_lossy().into_owned());
        }
        Ok(piped)
    }

    /// Makes the copy permanent, and returns its path.
    pub(super) fn keep(self) -> io::Result<PathBuf> {
        let folder = self.folder.keep();
        File::open(&self.path)?.sync_all()?;
        File::open(folder)?.sync_all()?;
        Ok(self.path)
    }
}
