//! Packages: a folder with `fieldmark.toml`, `README.md` and the model's files, checked before anything
//! is published.
//!
//! Packing reads manifest and card, refuses files that would run code when loaded (pickles), hashes
//! every file once (BLAKE3 and SHA-256), and runs the model once on its sample in an isolated runner.
//! Importing does the same on the way into the blob store, so that what was tried out is what is kept.
//! [`RunnerBuilder`] makes a release ready to run, from either place and for every runtime; [`inspect`] looks into
//! artifacts, and [`starter`] begins a package from one.
//! Every regular file of the folder belongs to the package; hidden files and `__pycache__` do not.

mod advice;
mod allowance;
mod builder;
mod compressed;
pub mod embedding;
mod error;
mod files;
mod folder;
mod guess;
pub mod head;
pub mod inspect;
pub mod job;
pub mod last_layer;
pub mod origin;
mod pickle;
pub mod place;
mod progress;
pub mod python;
pub mod refitted;
mod restrict;
mod sample;
mod saved;
pub mod starter;
pub mod table;
pub mod transformers;
mod trial;
mod weights;

use std::path::{Path, PathBuf};

use fieldmark_fl::drift::Reference;
use fieldmark_fl::drift::reference::weights;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::manifest::{CARD_FILE, Counted, HEAD_FILE, MANIFEST_FILE, Manifest};
use fieldmark_protocol::release::{Artifact, Release};
use fieldmark_protocol::runtime::{self, Runtime};
use fieldmark_store::{BlobHash, BlobStore};
use fieldmark_tensors::{Tensor, values, zeros};

use inspect::gguf;

pub use allowance::{Allowance, Allowances, Bytes, ComputeDevice, EVERY};
pub use builder::{RunnerBuilder, VectorModel};
pub use compressed::{COMPRESSED_FILE, CalibratedOn, Compressed, Original};
pub use error::PackageError;
pub use folder::{Source, remove_unused_runs};
pub use progress::Progress;
pub use trial::Trial;
pub use weights::{Weights, WeightsError, parameters};

/// A package folder whose manifest, card and files were read and found in order.
#[derive(Debug, Clone)]
pub struct Package {
    folder: PathBuf,
    manifest: Manifest,
    card: String,
    /// Paths inside the package, sorted, `/` between parts.
    files: Vec<String>,
    /// What the reference file counts; nothing without one.
    counted: Counted,
    /// Where it was imported from, if it has an origin file.
    origin: Option<origin::Origin>,
}

/// A package that was hashed and tried out.
#[derive(Debug, Clone)]
pub struct Packed {
    /// What would be published.
    pub release: Release,
    /// How the run on the sample went.
    pub trial: Trial,
    /// What keeps it from being evaluated as its author expects: see [`Package::advice`].
    pub advice: Vec<String>,
}

impl Package {
    /// Reads and checks a folder; hashes and runs nothing.
    ///
    /// # Errors
    /// [`PackageError`] naming the file and what to do.
    pub fn read(folder: &Path) -> Result<Self, PackageError> {
        let mut package = Self::read_without_reference(folder)?;
        if let Some(reference) = package.reference()? {
            let inputs = reference.outlyingness.map(|inputs| weights(&inputs.counts));
            package.counted = Counted {
                answers: weights(&reference.answers),
                inputs: inputs.unwrap_or_default(),
            };
            package.release(package.unhashed())?;
        }
        Ok(package)
    }

    /// Reads and checks a folder whose reference distributions are not there yet, or are about to be replaced.
    ///
    /// # Errors
    /// [`PackageError`] naming the file and what to do.
    pub fn read_without_reference(folder: &Path) -> Result<Self, PackageError> {
        let not_imported = || PackageError::NotImported {
            path: folder.to_owned(),
        };
        if folder.is_file() && !folder.ends_with(MANIFEST_FILE) {
            return Err(not_imported());
        }
        if !folder.is_dir() {
            return Err(PackageError::NoFolder {
                path: folder.to_owned(),
            });
        }
        // Without a manifest nobody meant this folder: that is said before anything about its files.
        let path = folder.join(MANIFEST_FILE);
        std::fs::symlink_metadata(&path).map_err(|error| match error.kind() {
            std::io::ErrorKind::NotFound => not_imported(),
            _ => PackageError::io(&path)(error),
        })?;
        let files = files::list(folder, files::Links::Refused)?;
        let every = "this file is required, but is not part of the package";
        let manifest = Manifest::parse(&files::read_listed(folder, &files, MANIFEST_FILE, every)?)
            .map_err(PackageError::manifest(folder))?;
        let card = files::read_listed(folder, &files, CARD_FILE, every)?;
        let package = Self {
            origin: origin::Origin::read(folder, &files)?,
            folder: folder.to_owned(),
            manifest,
            card,
            files,
            counted: Counted::default(),
        };
        package.release(package.unhashed())?;
        for file in &package.files {
            let path = package.folder.join(file);
            files::refuse_pointer(&path)?;
            pickle::refuse(&path)?;
        }
        package.check_runtime()?;
        if package.manifest.head.is_some() {
            head::read_for(&folder.join(HEAD_FILE), package.manifest.model.labels.len())?;
        }
        Ok(package)
    }

    /// What a runtime asks of its files, as far as it shows without running them.
    fn check_runtime(&self) -> Result<(), PackageError> {
        let entry = self.folder.join(&self.manifest.model.artifact);
        match &self.manifest.model.runtime {
            Runtime::Onnx => inspect::file(&entry).map(drop),
            Runtime::Gguf => self.check_gguf(&entry),
            Runtime::Python if entry.extension().is_none_or(|ending| ending != "py") => {
                let detail = "the artifact of a Python package must be predict.py".to_owned();
                Err(PackageError::File { path: entry, detail })
            }
            Runtime::Python => builder::lock(&self.folder).map(drop),
            Runtime::Transformers => transformers::check_package(&self.folder, &self.files, &self.manifest),
            Runtime::TorchScript | Runtime::Unknown(_) => Ok(()),
        }
    }

    /// The headers of all parts and adapters, and whether the manifest says what they say.
    fn check_gguf(&self, entry: &Path) -> Result<(), PackageError> {
        let model = gguf::Model::read(entry)?;
        let mut adapters = self
            .manifest
            .language
            .iter()
            .flat_map(|language| &language.adapters);
        adapters.try_for_each(|adapter| model.check_adapter(&self.folder.join(adapter)))?;
        let detail = if model.parts.first().is_some_and(|first| first != entry) {
            format!("the artifact of a split model must be its first part; set it in {MANIFEST_FILE}")
        } else if model.header.kind != gguf::Kind::Writer && !self.manifest.embeds() {
            format!(
                "this model does not generate text; its [[output]] in {MANIFEST_FILE} must be FP32 with shape [-1, N] and role \
                 = \"embedding\""
            )
        } else {
            return Ok(());
        };
        let path = entry.to_owned();
        Err(PackageError::File { path, detail })
    }

    /// `name@version`.
    #[must_use]
    pub fn title(&self) -> String {
        format!("{}@{}", self.manifest.model.name, self.manifest.model.version)
    }

    /// Hashes every file in one pass.
    ///
    /// # Errors
    /// [`PackageError::Io`].
    pub fn hash(&self) -> Result<Release, PackageError> {
        self.hash_besides(&[])
    }

    /// As [`Self::hash`], but weights are not read again where they are `known`: for a folder of links into the blob store,
    /// which checked them when they came.
    ///
    /// # Errors
    /// [`PackageError::Io`].
    pub fn hash_besides(&self, known: &[Artifact]) -> Result<Release, PackageError> {
        let facts = self.manifest.model.runtime.facts();
        let are_weights = facts.is_some_and(|facts| matches!(facts.artifact, runtime::Artifact::Weights(_)));
        let hashed = |file: &String| match known.iter().find(|known| are_weights && known.path == *file) {
            Some(known) => Ok(known.clone()),
            None => files::hash(&self.folder, file),
        };
        self.release(self.files.iter().map(hashed).collect::<Result<_, _>>()?)
    }

    /// Where it was read.
    #[must_use]
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Copies every file into the blob store, hashing it on the way. What was new to the store is told,
    /// so that a caller can take it out again.
    fn import(&self, store: &BlobStore) -> Result<(Release, Vec<BlobHash>), PackageError> {
        let paths: Vec<PathBuf> = self.files.iter().map(|file| self.folder.join(file)).collect();
        store
            .has_room_to_import(&paths)
            .map_err(|source| PackageError::Store {
                path: self.folder.clone(),
                source,
            })?;
        let mut artifacts = Vec::new();
        let mut new = Vec::new();
        for (file, path) in self.files.iter().zip(paths) {
            let imported = store.import_path(&path).map_err(|source| {
                // A blob that cannot be removed now is left to garbage collection.
                new.iter().for_each(|hash| drop(store.remove(hash)));
                PackageError::Store { path, source }
            })?;
            if !imported.already_stored {
                new.push(imported.hash);
            }
            artifacts.push(Artifact {
                path: file.clone(),
                blake3: ContentHash::new(imported.hash.0),
                sha256: ContentHash::new(imported.sha256),
                size: imported.size,
            });
        }
        Ok((self.release(artifacts)?, new))
    }

    /// What the package says of itself.
    #[must_use]
    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// What it reveals about the columns of a table and about its target. This reads the artifact.
    #[must_use]
    pub fn table_facts(&self) -> inspect::TableFacts {
        inspect::table_facts(&self.manifest, &self.folder.join(&self.manifest.model.artifact))
    }

    /// Whether the manifest names a sample.
    #[must_use]
    pub fn has_sample(&self) -> bool {
        self.manifest.sample.is_some()
    }

    /// The inputs of the sample run: the manifest's sample, or zeros of the stated shapes.
    ///
    /// # Errors
    /// [`PackageError::Sample`] when the sample does not fit the inputs.
    pub fn sample(&self) -> Result<Vec<Tensor>, PackageError> {
        let release = self.release(self.unhashed())?;
        let Some(sample) = &self.manifest.sample else {
            return Ok(zeros(&release.inputs)?);
        };
        let path = self.folder.join(&sample.file);
        let named = format!("listed in [sample] of {MANIFEST_FILE}, but not found in the package");
        let text = files::read_listed(&self.folder, &self.files, &sample.file, &named)?;
        parse_sample(&path, &text, &release)
    }

    /// How inputs and answers were distributed when the release was made, if the package says so.
    ///
    /// # Errors
    /// [`PackageError`] when the file cannot be read or makes no sense.
    pub fn reference(&self) -> Result<Option<Reference>, PackageError> {
        let Some(drift) = &self.manifest.drift else {
            return Ok(None);
        };
        let path = self.folder.join(&drift.file);
        let named = format!("listed in [drift] of {MANIFEST_FILE}, but not found in the package");
        let text = files::read_listed(&self.folder, &self.files, &drift.file, &named)?;
        let parsed = Reference::parse(&text);
        Ok(Some(
            parsed.map_err(|source| PackageError::Reference { path, source })?,
        ))
    }

    fn release(&self, artifacts: Vec<Artifact>) -> Result<Release, PackageError> {
        let origin = self.origin.as_ref().map(|origin| origin.of_release(&artifacts));
        let release = self.manifest.release(&self.card, artifacts, self.counted.clone());
        if self.manifest.head.is_some() {
            head::read(&self.folder.join(HEAD_FILE))?;
        }
        let checked = release.and_then(|release| {
            let summary = origin.as_ref().and_then(|_| origin::summary(&self.card));
            let release = Release {
                origin,
                summary: summary.unwrap_or(release.summary),
                ..release
            };
            release.check()?;
            Ok(release)
        });
        checked.map_err(PackageError::manifest(&self.folder))
    }

    /// Artifacts with empty hashes, for the checks that need no hash.
    fn unhashed(&self) -> Vec<Artifact> {
        self.files.iter().map(|path| files::unhashed(path)).collect()
    }
}

/// Checks, hashes and tries out a package where it lies.
///
/// # Errors
/// [`PackageError`] naming the file, the step and what to do.
pub async fn pack(folder: &Path, builder: &RunnerBuilder) -> Result<Packed, PackageError> {
    let package = read_off_thread(folder).await?;
    let hashing = package.clone();
    let release = blocking(move || hashing.hash()).await?;
    let servable = builder
        .servable(&release, Source::Folder(&package.folder))
        .await?;
    let trial = Box::pin(trial::run(servable, &release, &package)).await?;
    Ok(Packed {
        release,
        trial,
        advice: package.advice(),
    })
}

/// Checks a package, copies it into the blob store and tries out the copy. A package that fails leaves
/// nothing new in the store; one that passes is pinned.
///
/// # Errors
/// [`PackageError`] naming the file, the step and what to do.
pub async fn import(
    folder: &Path,
    builder: &RunnerBuilder,
    store: &BlobStore,
) -> Result<Packed, PackageError> {
    let package = read_off_thread(folder).await?;
    let (importing, into) = (package.clone(), store.clone());
    let (release, new) = blocking(move || importing.import(&into)).await?;
    let tried = Box::pin(try_import(&package, builder, store, &release)).await;
    let (store, failed) = (store.clone(), tried.is_err());
    let hashes: Vec<BlobHash> = release
        .artifacts
        .iter()
        .map(|a| BlobHash(*a.blake3.as_bytes()))
        .collect();
    blocking(move || {
        if failed {
            // A blob that cannot be removed now is left to garbage collection.
            new.iter().for_each(|hash| drop(store.remove(hash)));
            return Ok(());
        }
        let pinned = hashes.iter().try_for_each(|hash| store.pin(hash));
        pinned.map_err(|source| PackageError::Store {
            path: PathBuf::from("blobs"),
            source,
        })
    })
    .await?;
    Ok(Packed {
        release,
        trial: tried?,
        advice: package.advice(),
    })
}

async fn try_import(
    package: &Package,
    builder: &RunnerBuilder,
    store: &BlobStore,
    release: &Release,
) -> Result<Trial, PackageError> {
    let servable = builder.servable(release, Source::Store(store)).await?;
    trial::run(servable, release, package).await
}

/// The inputs in the text of the sample file at `path`.
fn parse_sample(path: &Path, text: &str, release: &Release) -> Result<Vec<Tensor>, PackageError> {
    let fail = |detail: String| PackageError::Sample {
        path: path.to_owned(),
        detail,
    };
    let json = values::parse(text).map_err(|e| fail(e.to_string()))?;
    values::read(&json, &release.inputs).map_err(|e| fail(e.to_string()))
}

async fn read_off_thread(folder: &Path) -> Result<Package, PackageError> {
    let folder = folder.to_owned();
    blocking(move || Package::read(&folder)).await
}

/// Runs disk work where it holds up nobody.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, PackageError> + Send + 'static,
) -> Result<T, PackageError> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|_| PackageError::Interrupted)?
}

#[cfg(test)]
mod tests;
