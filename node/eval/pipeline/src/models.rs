//! Models as the user names them: package folders, models' files, and releases.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use fieldmark_fl::drift::Reference;
use fieldmark_node_data::TableFile;
use fieldmark_package::inspect::TableFacts;
use fieldmark_package::starter::{self, Start};
use fieldmark_package::{Package, RunnerBuilder, Source};
use fieldmark_prediction::Signature;
use fieldmark_protocol::manifest::{Input, MANIFEST_FILE, TEXT_PAIR};
use fieldmark_protocol::release::Release;
use fieldmark_protocol::task::RELEASES_MAX;
use fieldmark_protocol::{RecordId, Runtime};
use fieldmark_results::CommandError;
use fieldmark_serving::{Model, Servable};
use fieldmark_supervisor::Device;
use indicatif::ProgressBar;
use tempfile::TempDir;

use crate::Fact;
use crate::host::{Context, absolute, block_on, is_path};
use crate::language::ServerModel;
use crate::packaged::Entrant;
use crate::structured::KindOptions;
use crate::versions::Lineage;

/// The default time limit of a request of a structured kind.
const STRUCTURED_TIMEOUT: Duration = Duration::from_secs(600);

/// What a model is loaded to return.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outputs {
    /// What it declares.
    Own,
    /// Only its backbone's vector, which a head reads.
    Vector,
    /// What the features of a structured kind are read from.
    Features,
}

/// Models that are ready to be loaded.
#[derive(Debug)]
pub struct Models {
    host: Context,
    builder: RunnerBuilder,
    found: Vec<Found>,
    /// Embedding models on servers, in the order of their places.
    pub(crate) servers: Vec<ServerModel>,
    outputs: Outputs,
    /// Packages that were made of models' files; removed in the end.
    _made: TempDir,
}

#[derive(Debug)]
struct Found {
    id: Option<RecordId>,
    folder: PathBuf,
    release: Release,
    signature: Arc<Signature>,
    reference: Option<Reference>,
    facts: TableFacts,
}

impl Models {
    /// Finds every model, and makes packages of those that are none.
    ///
    /// # Errors
    /// A model is not found, or is not a valid package.
    pub fn find(host: &Context, references: &[String], spinner: &ProgressBar) -> anyhow::Result<Self> {
        Self::beside(Vec::new(), host, references, None, spinner)
    }

    /// As [`Self::find`], if some of the models have been found on servers. A saved estimator is converted for the column
    /// types of the `table` that it will get.
    pub(crate) fn beside(
        servers: Vec<ServerModel>,
        host: &Context,
        references: &[String],
        table: Option<TableFile<'_>>,
        spinner: &ProgressBar,
    ) -> anyhow::Result<Self> {
        let count = references.len();
        if !(1..=RELEASES_MAX).contains(&count) {
            let message = format!("expected 1 to {RELEASES_MAX} models, found {count}");
            return Err(CommandError::usage(message).into());
        }
        let builder = host.runners(spinner)?;
        let made = tempfile::tempdir().context("cannot create a temporary directory")?;
        let mut found = Vec::with_capacity(count);
        for (at, named) in references.iter().enumerate() {
            if servers.iter().any(|server| server.at == at) {
                continue;
            }
            let (id, folder) = if let Some(folder) = spinner.suspend(|| host.hub_package(named))? {
                (None, folder)
            } else if is_path(named) || is_model_file(named) {
                let path = absolute(Path::new(named))?;
                let into = made.path().join(at.to_string());
                (
                    None,
                    packaged(start(path, &into, table, &builder), &builder, host, spinner)?,
                )
            } else {
                let (id, folder) = spinner.suspend(|| held(host, named))?;
                (Some(id), folder)
            };
            let package = Package::read(&folder)?;
            let release = host.hashed(&package)?;
            host.observe(&Fact::of_model(package.manifest()));
            let mut signature = crate::signature(&release, &package);
            if id.is_none() {
                signature.title = shown(&release.name, named, &found);
            }
            let signature = Arc::new(signature);
            found.push(Found {
                id,
                folder,
                release,
                signature,
                reference: package.reference()?,
                facts: package.table_facts(),
            });
        }
        tell_apart(&mut found);
        Ok(Self {
            builder,
            found,
            servers,
            outputs: Outputs::Own,
            host: Context::clone(host),
            _made: made,
        })
    }

    /// Has those whose device nobody names run on a GPU, where one takes them.
    #[must_use]
    pub fn on_gpus(mut self) -> Self {
        self.builder.config.limits.device = Device::Auto;
        self
    }

    /// Gives each of them one thread per CPU, up to a bound, unless its threads are stated, as a node does: one model works at a time.
    #[must_use]
    pub fn on_all_cores(mut self) -> Self {
        self.builder.config.limits.threads = fieldmark_supervisor::default_threads();
        self
    }

    /// Prepares them for a structured kind, where one request may hold a whole recording or all passages of a query.
    pub(crate) fn for_structured(mut self, options: &KindOptions) -> Self {
        self.builder.config.limits.request_timeout = STRUCTURED_TIMEOUT;
        let packaged = self.found.iter_mut().map(|found| &mut found.signature);
        for signature in packaged.chain(self.servers.iter_mut().map(|server| &mut server.signature)) {
            let own = &mut Arc::make_mut(signature).requests.retrieval;
            own.query_prompt = options.query_prompt.clone().or(own.query_prompt.take());
            own.document_prompt = options.document_prompt.clone().or(own.document_prompt.take());
        }
        self
    }

    /// Gives Transformers text classifiers a second text. Nothing in a checkpoint says whether it was trained on pairs.
    pub(crate) fn add_text_pair(&mut self) {
        for Found {
            release, signature, ..
        } in &mut self.found
        {
            if let ([text], [output]) = (signature.inputs.as_slice(), signature.outputs.as_slice())
                && (release.runtime == Runtime::Transformers || release.is_exported())
                && !release.has_head()
                && text.name == "text"
                && output.name == "logits"
            {
                let second = Input {
                    name: TEXT_PAIR.to_owned(),
                    ..text.clone()
                };
                release.inputs.push(second.spec());
                Arc::make_mut(signature).inputs.push(second);
            }
        }
    }

    /// Makes [`Self::ask`] load each with these outputs.
    #[must_use]
    pub fn with_outputs(mut self, outputs: Outputs) -> Self {
        self.outputs = outputs;
        self
    }

    /// Starts one, and says where.
    async fn start(&self, servable: Servable) -> anyhow::Result<Model> {
        let model = Model::load(servable).await?;
        if self.builder.config.limits.device == Device::Auto {
            let choices = model.status().into_iter().map(|runner| runner.choice);
            self.host.placed(&model.servable().name, choices.collect());
        }
        Ok(model)
    }

    /// What they take and return.
    #[must_use]
    pub fn signatures(&self) -> Vec<&Signature> {
        let mut all = Vec::from_iter(self.found.iter().map(|found| &*found.signature));
        for server in &self.servers {
            all.insert(server.at, &server.signature);
        }
        all
    }

    pub(crate) fn table_facts(&self) -> Vec<TableFacts> {
        self.found.iter().map(|found| found.facts.clone()).collect()
    }

    /// Empty beside models on servers, which have no versions.
    pub(crate) fn lineages(&self) -> anyhow::Result<Vec<Lineage>> {
        let lineage = |found: &Found| {
            Ok(Lineage {
                id: found.id,
                name: found.release.name.clone(),
                version: found.release.version.clone(),
                parent: found.release.parent,
                split: self.host.training_split(found.id, &found.release)?,
            })
        };
        self.found
            .iter()
            .filter(|_| self.servers.is_empty())
            .map(lineage)
            .collect()
    }

    /// The releases that they are or would become.
    pub fn releases(&self) -> impl Iterator<Item = &Release> {
        self.found.iter().map(|found| &found.release)
    }

    /// The first one: its Release record if it was named by that, its folder, and what it makes.
    #[must_use]
    pub fn first(&self) -> Option<(Option<RecordId>, &Path, &Release)> {
        self.package(0)
    }

    /// The same for the one at this index.
    #[must_use]
    pub fn package(&self, at: usize) -> Option<(Option<RecordId>, &Path, &Release)> {
        let found = self.found.get(at)?;
        Some((found.id, &found.folder, &found.release))
    }

    /// Has them all asked, in processes that end with it.
    ///
    /// # Errors
    /// A model does not start, or `ask` fails.
    pub fn ask<T>(&self, ask: impl AsyncFnOnce(&[Entrant]) -> Result<T, CommandError>) -> anyhow::Result<T> {
        block_on(Box::pin(async {
            let entrants = self.load().await?;
            let answered = ask(&entrants).await;
            for entrant in &entrants {
                entrant.model.close().await;
            }
            Ok(answered?)
        }))?
    }

    /// Runs `ask` with only the model at this index.
    pub(crate) fn ask_one<T>(
        &self,
        at: usize,
        outputs: Outputs,
        ask: impl AsyncFnOnce(&Entrant) -> Result<T, CommandError>,
    ) -> anyhow::Result<T> {
        block_on(Box::pin(async {
            let entrant = self.entrant(at, outputs).await?;
            let answered = ask(&entrant).await;
            entrant.model.close().await;
            Ok(answered?)
        }))?
    }

    /// One of them, by its place, ready to be started.
    ///
    /// # Errors
    /// There is no such model, or its runtime cannot be prepared.
    pub async fn servable(&self, at: usize) -> anyhow::Result<Servable> {
        let found = self.found.get(at).context("there is no such model")?;
        let source = Source::Folder(&found.folder);
        Ok(self.builder.servable(&found.release, source).await?)
    }

    /// One of them with its backbone's vector as the output, ready to be started.
    async fn vector_model(&self, found: &Found) -> anyhow::Result<(Servable, Arc<Signature>)> {
        let source = Source::Folder(&found.folder);
        let model = Box::pin(self.builder.vector_model(&found.release, source)).await?;
        if let Some(note) = &model.note {
            self.host.note(note);
        }
        let signature = Signature {
            title: found.signature.title.clone(),
            ..Signature::new(&model.release, Some(&model.manifest))
        };
        Ok((
            self.builder.answered_by(model.spec, &model.release),
            Arc::new(signature),
        ))
    }

    /// Starts the one at this index.
    async fn entrant(&self, at: usize, outputs: Outputs) -> anyhow::Result<Entrant> {
        let found = self.found.get(at).context("there is no such model")?;
        let (servable, signature) = match outputs {
            Outputs::Own => (self.servable(at).await?, Arc::clone(&found.signature)),
            Outputs::Vector => self.vector_model(found).await?,
            Outputs::Features => {
                let mut spec = Box::pin(
                    self.builder
                        .prepare(&found.release, Source::Folder(&found.folder)),
                )
                .await?;
                fieldmark_package::last_layer::expose_words(&mut spec, &found.signature);
                (
                    self.builder.answered_by(spec, &found.release),
                    Arc::clone(&found.signature),
                )
            }
        };
        Ok(Entrant {
            release: found.id,
            signature,
            model: self.start(servable).await?,
            reference: found.reference.clone(),
            digest: Some(digest(&found.release)),
        })
    }

    /// Starts them all.
    async fn load(&self) -> anyhow::Result<Vec<Entrant>> {
        let mut entrants = Vec::with_capacity(self.found.len());
        for at in 0..self.found.len() {
            entrants.push(self.entrant(at, self.outputs).await?);
        }
        for server in &self.servers {
            entrants.insert(server.at, server.load().await?);
        }
        Ok(entrants)
    }
}

/// What a model that is no release is called: its name, or as the user wrote it where another has that name.
fn shown(name: &str, named: &str, others: &[Found]) -> String {
    let is_taken = others.iter().any(|other| other.signature.title == name);
    if is_taken { named } else { name }.to_owned()
}

/// Endings of models' files: those that are taken, and others that `import` tells how to convert.
const MODEL_ENDINGS: [&str; 20] = [
    "onnx",
    "pt",
    "pt2",
    "pth",
    "ckpt",
    "pkl",
    "pickle",
    "joblib",
    "skops",
    "json",
    "ubj",
    "model",
    "txt",
    "cbm",
    "keras",
    "h5",
    "tflite",
    "gguf",
    "safetensors",
    "bin",
];

/// Whether a bare name is that of a model's file; no release has such a name.
pub(crate) fn is_model_file(named: &str) -> bool {
    let ending = Path::new(named).extension().and_then(|ending| ending.to_str());
    ending.is_some_and(|ending| MODEL_ENDINGS.contains(&ending))
}

/// The hash of all files of a release.
#[must_use]
pub fn digest(release: &Release) -> String {
    let mut hasher = blake3::Hasher::new();
    for artifact in &release.artifacts {
        hasher.update(format!("{} {}\n", artifact.blake3, artifact.path).as_bytes());
    }
    hasher.finalize().to_hex().to_string()
}

/// A release with its files.
fn held(host: &Context, named: &str) -> anyhow::Result<(RecordId, PathBuf)> {
    host.release(named)
        .with_context(|| match Path::new(named).exists() {
            true => {
                format!("'{named}' is treated as a release name; for the directory or file, use ./{named}")
            }
            false => format!("'{named}' is treated as a release name; to use a model file, pass its path"),
        })
}

/// The options that make a package in `into` of the model at `path`.
fn start(path: PathBuf, into: &Path, table: Option<TableFile<'_>>, builder: &RunnerBuilder) -> Start {
    Start {
        into: Some(into.join(path.file_stem().unwrap_or_default())),
        from: path,
        // A table that cannot be read is reported when its rows are.
        dtypes: table.and_then(|table| table.dtypes().ok()).unwrap_or_default(),
        python: Some(builder.python.clone()),
        converter: Some(builder.clone()),
        ..Start::default()
    }
}

/// The package folder that `start` names, or one that is made of the model there.
fn packaged(
    start: Start,
    builder: &RunnerBuilder,
    host: &Context,
    spinner: &ProgressBar,
) -> anyhow::Result<PathBuf> {
    if start.from.join(MANIFEST_FILE).is_file() {
        return Ok(start.from);
    }
    let name = start.from.file_stem().unwrap_or_default();
    let mut config = builder.config.clone();
    builder.asked.apply(&mut config.limits);
    let started = block_on(Box::pin(starter::start(&start, Some(&config))))??;
    for note in &started.notes {
        spinner.suspend(|| host.note(&format!("{}: {note}", name.to_string_lossy())));
    }
    Ok(started.folder)
}

/// Adds its id to the title of a release if another vendor's has the same.
fn tell_apart(found: &mut [Found]) {
    let titles = Vec::from_iter(
        found
            .iter()
            .filter_map(|own| Some((own.id?, own.signature.title.clone()))),
    );
    for own in found {
        let is_shared = |id: &RecordId| {
            titles
                .iter()
                .any(|(other, title)| other != id && *title == own.signature.title)
        };
        if let Some(id) = own.id.filter(is_shared) {
            Arc::make_mut(&mut own.signature).title += &format!(" ({})", id.short());
        }
    }
}
