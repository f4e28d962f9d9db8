//! What the pipeline needs from the command that runs it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use anyhow::Context as _;
use fieldmark_node_data::{DataError, DatasetFile, RawTable, ReadOptions, TableFile};
use fieldmark_package::{Original, Package, RunnerBuilder};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::manifest::MANIFEST_FILE;
use fieldmark_protocol::release::Release;
use fieldmark_results::{CommandError, Sample};
use indicatif::ProgressBar;

use crate::TrainingSplit;

/// File extensions of images.
const IMAGES: [&str; 5] = ["png", "jpg", "jpeg", "bmp", "webp"];

/// A shared [`Host`].
pub type Context = Rc<dyn Host>;

/// The data directory, the running node if there is one, and the user's terminal.
#[expect(
    clippy::missing_errors_doc,
    reason = "errors are the host's own, and are passed on"
)]
pub trait Host: std::fmt::Debug {
    /// Shows a message next to the result.
    fn note(&self, text: &str);
    /// Reports whether these facts hold for one of the run's models or datasets.
    fn observe(&self, facts: &[(crate::Fact, bool)]);
    /// Shows that work of unknown length is under way.
    fn spinner(&self, what: &str) -> ProgressBar;
    /// A progress bar over `length` steps.
    fn bar(&self, length: u64, what: &str) -> ProgressBar;
    /// A progress bar over records, whose length is set later.
    fn records_bar(&self, what: &str) -> ProgressBar;
    /// Reports the devices that were chosen for a model's runners.
    fn placed(&self, model: &str, choices: Vec<Option<String>>);
    /// A flag that is set when the user interrupts the command, which then no longer ends at once.
    fn interrupted(&self) -> anyhow::Result<Arc<AtomicBool>>;
    /// The directory for cached responses and checkpoints.
    fn cache(&self) -> anyhow::Result<PathBuf>;
    /// Starts runners with the user's limits.
    fn runners(&self, spinner: &ProgressBar) -> anyhow::Result<RunnerBuilder>;
    /// The package directory of an `hf:` name, which is downloaded and imported if necessary. `None` for other names.
    fn hub_package(&self, name: &str) -> anyhow::Result<Option<PathBuf>>;
    /// Whether a name refers to a known release.
    fn is_release(&self, name: &str) -> bool;
    /// Whether a release generates text, as far as that is known without downloading it.
    fn generates_text(&self, name: &str) -> bool;
    /// A release and the directory of its files, which are downloaded if necessary.
    fn release(&self, name: &str) -> anyhow::Result<(RecordId, PathBuf)>;
    /// The release that a package would become.
    fn hashed(&self, package: &Package) -> anyhow::Result<Release>;
    /// The release with this name, version and weights, if it is published.
    fn published(&self, model: &Original) -> Option<RecordId>;
    /// The registered dataset of this name.
    fn dataset(&self, name: &str) -> anyhow::Result<Option<Registered>>;
    /// How the user's records were divided, if they trained this model. A package directory has no `id`.
    fn training_split(
        &self,
        id: Option<RecordId>,
        release: &Release,
    ) -> anyhow::Result<Option<Arc<dyn TrainingSplit>>>;
    /// The key of corrupted views, and of the threshold for JSON keys.
    fn secret(&self) -> [u8; 32];
}

/// A dataset that was added with `fieldmark data add`.
#[derive(Debug, Clone)]
pub struct Registered {
    /// Its name.
    pub name: String,
    /// Its file or directory.
    pub path: PathBuf,
    /// The options that it was added with.
    pub options: ReadOptions,
    /// The hash of its content at that time.
    pub version: String,
    /// The copy that is read instead of `path`; `None` if it stays in place.
    pub snapshot: Option<PathBuf>,
    /// The age of that copy, and whether it is outdated. Only [`Host::dataset`] looks that up; private tasks do not.
    pub sample: Sample,
    /// The label maps of its joins, which also only [`Host::dataset`] looks up.
    pub join_maps: Vec<BTreeMap<String, String>>,
}

impl Registered {
    /// Opens its snapshot, or else its file with `open`, and checks that it has not changed.
    ///
    /// # Errors
    /// `storage` for a damaged snapshot, `invalid` for a file that cannot be read, `conflict` for one that has changed.
    pub fn open(
        &self,
        open: impl FnOnce(&ReadOptions) -> Result<DatasetFile, DataError>,
    ) -> Result<DatasetFile, CommandError> {
        let options = ReadOptions {
            ignores_copies: true,
            ..self.options.clone()
        };
        let file = match &self.snapshot {
            Some(path) => DatasetFile::open_snapshot(path)
                .map_err(|error| CommandError::new("storage", error.to_string()))?,
            None => open(&options).map_err(invalid)?,
        };
        if file.summary().version != self.version {
            let message = format!(
                "{} changed since it was added as dataset '{}'; add it again with `fieldmark data add`",
                self.path.display(),
                self.name
            );
            return Err(CommandError::new("conflict", message));
        }
        Ok(file.with_label_map(options.label_map))
    }

    /// Its cells, for prompts. They come from its file if `options` need what a snapshot lacks: another sheet or mapping. A
    /// snapshot has no unlabelled rows either, so these are read from the file while that is unchanged. The file of a later
    /// generation is never read, because it may have the records of earlier ones.
    pub(crate) fn load(&self, options: &ReadOptions) -> Result<RawTable, DataError> {
        let known = &self.options;
        if let Some(path) = self.snapshot.as_ref().filter(|_| known.generation.is_some()) {
            return DatasetFile::open_snapshot(path)?.load();
        }
        let is_copied =
            known.target.kind().is_none() && options.sheet == known.sheet && options.mapping == known.mapping;
        let source = || TableFile::new(&self.path, options).load();
        let Some(path) = self.snapshot.as_ref().filter(|_| is_copied) else {
            return source();
        };
        let snapshot = DatasetFile::open_snapshot(path)?;
        match snapshot.unlabelled().map(|_| source()) {
            Some(Ok(table)) if table.version == self.version => Ok(table),
            _ => snapshot.load(),
        }
    }
}

/// An error in the user's input.
pub(crate) fn invalid(error: impl std::fmt::Display) -> CommandError {
    CommandError::new("invalid", error.to_string())
}

/// Whether a path is meant and no release: `.`, `..`, or what has a separator, unless it reads as `AUTHOR/NAME` and
/// there is nothing of that path. The only other bare name is that of a package that `refit` wrote here.
#[must_use]
pub fn is_path(named: &str) -> bool {
    let parts: Vec<&str> = named.split(std::path::is_separator).collect();
    match parts.as_slice() {
        [one] => [".", ".."].contains(one) || is_refitted_directory(one),
        [author, name] if !["", ".", ".."].contains(author) && !name.is_empty() => Path::new(named).exists(),
        _ => true,
    }
}

/// Whether this is a package with a name that `refit` gives: `churn-refitted` or `churn-refitted-2`.
fn is_refitted_directory(name: &str) -> bool {
    let stem = name.trim_end_matches(|last: char| last.is_ascii_digit() || last == '-');
    stem.ends_with("-refitted") && Path::new(name).join(MANIFEST_FILE).is_file()
}

/// Whether a path has the extension of an image.
#[must_use]
pub fn is_image(path: &Path) -> bool {
    let extension = path.extension().unwrap_or_default();
    IMAGES.iter().any(|known| extension.eq_ignore_ascii_case(known))
}

/// The absolute path of something that exists.
///
/// # Errors
/// `not-found` if it does not.
pub fn absolute(path: &Path) -> anyhow::Result<PathBuf> {
    if !path.exists() {
        return Err(CommandError::not_found(format!("{}: no such file or directory", path.display())).into());
    }
    path.canonicalize()
        .with_context(|| format!("{}: cannot resolve the path", path.display()))
}

/// Runs asynchronous work to its end.
///
/// # Errors
/// If no threads can be started.
pub fn block_on<T>(work: impl Future<Output = T>) -> anyhow::Result<T> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    Ok(runtime.context("cannot start threads")?.block_on(work))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prompts_get_unlabelled_rows_until_the_file_changes() {
        let folder = tempfile::tempdir().unwrap();
        let [path, snapshot] = ["a.csv", "snapshot"].map(|name| folder.path().join(name));
        std::fs::write(&path, "id,text,label\n1,card lost,card\n2,no parcel,\n").unwrap();
        let file = fieldmark_node_data::open(&path).unwrap();
        file.write_snapshot(&snapshot).unwrap();
        let dataset = Registered {
            name: "a".into(),
            path,
            options: file.reading().clone(),
            version: file.summary().version.clone(),
            snapshot: Some(snapshot),
            sample: Sample::default(),
            join_maps: Vec::new(),
        };
        assert_eq!(dataset.load(&dataset.options).unwrap().rows.len(), 2);
        std::fs::write(&dataset.path, "id,text,label\n3,late,post\n4,lost,post\n").unwrap();
        let table = dataset.load(&dataset.options).unwrap();
        assert_eq!((table.rows.len(), table.notes.len()), (1, 1));
    }
}
