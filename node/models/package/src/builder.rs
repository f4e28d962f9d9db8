//! From a release to what a runner is started with, for every runtime.
//!
//! TorchScript and ONNX need one file, which the supervisor streams to the runner. Python needs a folder with the
//! package's files, an interpreter and, where there are requirements, an environment; all three are made ready here.
//! Weights in GGUF are read where they lie.

mod head;
mod language;
mod transformers;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use fieldmark_protocol::manifest::{MANIFEST_FILE, Manifest};
use fieldmark_protocol::release::Release;
use fieldmark_serving::{PoolOptions, Processes, Servable};
use fieldmark_supervisor::{PythonRelease, RunnerSpec, Runtime, SupervisorConfig, TokenizerFile};

use crate::allowance::{self, Allowance, Allowances};
use crate::folder::{RunDirectory, Source};
use crate::python::{Environments, Interpreter, Lock, REQUIREMENTS_FILE};
use crate::{PackageError, Progress, blocking, files};

pub use head::VectorModel;

/// Where releases are made ready to run, and with what.
#[derive(Debug, Clone)]
pub struct RunnerBuilder {
    /// Folder for release folders and environments: a node's data folder, or a cache.
    pub home: PathBuf,
    /// Where the converters' environments are installed, if the user's data directories share them. Default: in `home`.
    pub shared_home: Option<PathBuf>,
    /// The interpreter of python packages, a name on the `PATH` or a path. Default: `python3`.
    pub python: PathBuf,
    /// The runners' binaries, and limits where nothing else is said.
    pub config: SupervisorConfig,
    /// What the machine's owner says that releases may use. Default: nothing.
    pub allowed: Allowances,
    /// What is said for this run, before everything else. Default: nothing.
    pub asked: Allowance,
    /// Who hears about environments being built.
    pub progress: Progress,
    /// The only hosts that pip may use as package indexes. Default: any.
    pub index_hosts: Option<Vec<String>>,
    /// Whether a package's own weights may be overwritten while its model runs, which then needs a copy. Default: false.
    pub expects_edits: bool,
}

impl RunnerBuilder {
    /// A builder in `home` that uses `python3`.
    #[must_use]
    pub fn new(home: impl Into<PathBuf>, config: SupervisorConfig) -> Self {
        let (home, python) = (home.into(), PathBuf::from("python3"));
        Self {
            home,
            shared_home: None,
            python,
            config,
            allowed: Allowances::new(),
            asked: Allowance::default(),
            progress: Progress::default(),
            index_hosts: None,
            expects_edits: false,
        }
    }

    /// A release ready to be loaded: `Model::load(builder.servable(&release, source).await?)`.
    ///
    /// # Errors
    /// As [`RunnerBuilder::prepare`].
    pub async fn servable(&self, release: &Release, source: Source<'_>) -> Result<Servable, PackageError> {
        let spec = Box::pin(self.prepare(release, source)).await?;
        Ok(self.answered_by(spec, release))
    }

    /// A release whose runners are started with `spec`. Its pool is one runner for patient callers in this process; whoever
    /// serves others sets `options`.
    #[must_use]
    pub fn answered_by(&self, spec: RunnerSpec, release: &Release) -> Servable {
        let config = self.config.clone();
        Servable {
            name: release.name.clone(),
            version: release.version.clone(),
            platform: release.runtime.to_string(),
            inputs: release.inputs.clone(),
            outputs: release.outputs.clone(),
            labels: release.labels.clone(),
            backend: Arc::new(Processes { spec, config }),
            options: PoolOptions::patient(),
            observer: None,
            pipeline: None,
            recorder: None,
        }
    }

    /// What a runner of this release is started with. For python, its folder is laid out and its environment built
    /// if it is not there yet, which takes as long as downloading its requirements.
    ///
    /// # Errors
    /// [`PackageError`] naming the file or step.
    pub async fn prepare(&self, release: &Release, source: Source<'_>) -> Result<RunnerSpec, PackageError> {
        match release.has_head() {
            true => Box::pin(self.with_head(release, source)).await,
            false => self.runtime_spec(release, source).await,
        }
    }

    /// What loads the entry of a release, and returns the outputs that the release names.
    async fn runtime_spec(&self, release: &Release, source: Source<'_>) -> Result<RunnerSpec, PackageError> {
        let title = format!("{}@{}", release.name, release.version);
        let entry = release.entry_artifact().ok_or_else(|| PackageError::Lost {
            path: release.entry.clone().into(),
        })?;
        let mut said = allowance::of(&self.allowed, &release.name, &release.version);
        said.push(&self.asked);
        let spec = match &release.runtime {
            Runtime::Gguf => language::spec(title, release, source, &said, &self.config.limits)?,
            runtime @ (Runtime::TorchScript | Runtime::Onnx) => RunnerSpec {
                tokenizer: tokenizer(release, source)?,
                ..RunnerSpec::new(title, runtime.clone(), source.path(entry)?)
            },
            Runtime::Python => {
                let directory = self.lay_out(release, source).await?;
                RunnerSpec::python(title, self.python_release(release, directory.path()).await?)
                    .keeping(directory)
            }
            Runtime::Transformers => Box::pin(self.transformers_spec(title, release, source)).await?,
            Runtime::Unknown(name) => {
                return Err(PackageError::Runtime {
                    runtime: name.clone(),
                });
            }
        };
        let spec = match release.is_language() && spec.adapter.is_some() {
            true => language::with_generator(spec, release, source, &said)?,
            false => spec,
        };
        let mut usual = spec.limits.as_ref().unwrap_or(&self.config.limits).clone();
        if release.is_exported() {
            usual.request_timeout = usual.request_timeout.max(transformers::TIMEOUT);
        }
        Ok(spec
            .limits(allowance::applied(&said, usual))
            .inputs(release.inputs.iter().map(|input| input.name.clone()))
            .outputs(release.outputs.iter().map(|output| output.name.clone())))
    }

    async fn python_release(
        &self,
        release: &Release,
        package: PathBuf,
    ) -> Result<PythonRelease, PackageError> {
        let program = self.python.clone();
        let interpreter = blocking(move || Ok(Interpreter::find(&program)?)).await?;
        let manifest = files::read_text(&package.join(MANIFEST_FILE))?;
        let manifest = Manifest::parse(&manifest).map_err(PackageError::manifest(&package))?;
        interpreter.fits(manifest.model.python.as_deref())?;
        let lock = lock(&package)?;
        let environment = match lock {
            Some(lock) => {
                let environments = Environments::in_folder(self.home.join("environments"))
                    .limited_to(self.index_hosts.clone());
                let ready = environments.ready(&lock, &interpreter, &self.config, &self.progress);
                Some(Box::pin(ready).await?)
            }
            None => None,
        };
        Ok(PythonRelease {
            entry: release.entry.clone(),
            package,
            environment,
            interpreter: interpreter.executable,
        })
    }

    async fn lay_out(&self, release: &Release, source: Source<'_>) -> Result<RunDirectory, PackageError> {
        let mut files = Vec::new();
        for artifact in &release.artifacts {
            files.push((source.path(artifact)?, artifact.clone()));
        }
        let (home, expects_edits) = (self.home.clone(), self.expects_edits);
        blocking(move || RunDirectory::new(&home, &files, expects_edits)).await
    }
}

/// The file that makes tokens of a release's texts, if its manifest names one.
fn tokenizer(release: &Release, source: Source<'_>) -> Result<Option<TokenizerFile>, PackageError> {
    let file = |path: &str| release.artifacts.iter().find(|artifact| artifact.path == path);
    // A release that says nothing of its inputs has none.
    let Some(manifest) = file(MANIFEST_FILE).filter(|_| release.described) else {
        return Ok(None);
    };
    let path = source.path(manifest)?;
    let manifest = Manifest::parse(&files::read_text(&path)?).map_err(PackageError::manifest(&path))?;
    let Some(tokenizer) = manifest.tokenizer else {
        return Ok(None);
    };
    let artifact = file(&tokenizer.file).ok_or_else(|| PackageError::Lost {
        path: tokenizer.file.clone().into(),
    })?;
    Ok(Some(TokenizerFile {
        path: source.path(artifact)?,
        tokens_max: tokenizer.length_max.unwrap_or(0),
        prefix: tokenizer.prefix,
        pads_to_max: tokenizer.pad_to_max,
        truncates_pairs_early: !release.mark.compares_whole_pairs(),
    }))
}

/// The package's locked requirements, if it has any.
///
/// # Errors
/// [`PackageError::Lock`] naming the line.
pub(crate) fn lock(package: &Path) -> Result<Option<Lock>, PackageError> {
    let path = package.join(REQUIREMENTS_FILE);
    if !path.is_file() {
        return Ok(None);
    }
    let lock = Lock::parse(&files::read_text(&path)?);
    let lock = lock.map_err(|source| PackageError::Lock { path, source })?;
    Ok(Some(lock).filter(|lock| !lock.is_empty()))
}
