//! The models that a node runs: one for each release in use, in an isolated process, loaded when it is first needed.
//!
//! They know the ledger's catalogue and the artifacts, and nothing else of the node.

pub mod checked;
pub mod laid_out;
pub(crate) mod stateless;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use fieldmark_api::node::Drifted;
use fieldmark_fl::drift::Reference;
use fieldmark_ledger::catalogue;
use fieldmark_ledger_rocks::RocksReader;
use fieldmark_node_core::io::CommandError;
use fieldmark_node_core::registry::blobs;
use fieldmark_package::{RunnerBuilder, Source, VectorModel};
use fieldmark_prediction::Signature;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::manifest::{MANIFEST_FILE, Manifest};
use fieldmark_protocol::release::{Files, Release};
use fieldmark_serving::{Model, Observer as _, Servable};
use fieldmark_store::{BlobHash, BlobStore};
use fieldmark_supervisor::{Device, RunnerSpec, RunnerStatus, SupervisorConfig};
use fieldmark_tensors::size_class::BySize;
use fieldmark_tensors::{PARAMETERS, Tensor, values, zeros};
use tokio::sync::{RwLock, RwLockReadGuard, RwLockWriteGuard, mpsc};

use super::largest::{Largest, STRUCTURED_CLASSES, with_views};
use super::recordable::Recordable;
use crate::home::PolicyGate;
use crate::inference::drift::{DriftWatch, Features, InputBins};
use crate::support::{invalid, lock, storage};

/// Largest manifest, reference or sample that is read, as in packages.
const TEXT_BYTES_MAX: u64 = 16 << 20;

/// How often a release may be asked about its sample before it has failed on it.
const SAMPLE_TRIES: usize = 5;

/// One model per release in use.
#[derive(Debug)]
pub struct Runners {
    builder: RunnerBuilder,
    store: RocksReader,
    blobs: BlobStore,
    running: Mutex<BTreeMap<RecordId, Model>>,
    /// Releases that were asked; nothing to watch for those that came without a reference. They outlive their
    /// runners, which come and go.
    asked: Mutex<BTreeMap<RecordId, Option<Arc<Watched>>>>,
    /// What releases take and return, by their manifests.
    signatures: Mutex<BTreeMap<RecordId, Arc<Signature>>>,
    /// Why a release last ran in isolated mode without the GPU that was asked for.
    device_notes: Mutex<BTreeMap<RecordId, String>>,
    /// Shared by those who take files in that nothing in the ledger names yet, and held alone by who removes files.
    files: RwLock<()>,
    /// Checks each release before it is loaded.
    policy: PolicyGate,
}

/// What a release is asked and answers, against the reference that it came with.
#[derive(Debug)]
struct Watched {
    title: String,
    drift: DriftWatch,
}

impl Runners {
    /// Runners of releases in this ledger, with artifacts in this store; none is started yet.
    #[must_use]
    pub fn new(builder: RunnerBuilder, store: RocksReader, blobs: BlobStore, policy: PolicyGate) -> Self {
        Self {
            builder,
            store,
            blobs,
            running: Mutex::default(),
            asked: Mutex::default(),
            device_notes: Mutex::default(),
            signatures: Mutex::default(),
            files: RwLock::default(),
            policy,
        }
    }

    /// To be held while files are taken in that nothing in the ledger names yet: nobody removes them meanwhile.
    pub async fn taking_in(&self) -> RwLockReadGuard<'_, ()> {
        self.files.read().await
    }

    /// To be held while files are removed.
    pub async fn tidying(&self) -> RwLockWriteGuard<'_, ()> {
        self.files.write().await
    }

    /// The limits and binaries in use.
    #[must_use]
    pub fn config(&self) -> &SupervisorConfig {
        &self.builder.config
    }

    /// What makes releases ready to run.
    #[must_use]
    pub fn builder(&self) -> &RunnerBuilder {
        &self.builder
    }

    /// State of every runner.
    #[must_use]
    pub fn status(&self) -> Vec<RunnerStatus> {
        lock(&self.running).values().flat_map(Model::status).collect()
    }

    /// How the releases that were asked since the node's start have drifted.
    #[must_use]
    pub fn drift(&self) -> Vec<Drifted> {
        let watched: Vec<Arc<Watched>> = lock(&self.asked).values().flatten().cloned().collect();
        let seen = |watched: Arc<Watched>| Drifted {
            name: watched.title.clone(),
            features: watched.drift.findings(),
        };
        watched.into_iter().map(seen).collect()
    }

    /// Runs a release on a request, and watches that for drift.
    ///
    /// Where somebody takes `pieces`, the release is a language model that is asked one text, and they get the
    /// answer as it comes.
    pub(crate) async fn answer(
        &self,
        id: RecordId,
        inputs: Vec<Tensor>,
        pieces: Option<mpsc::Sender<String>>,
    ) -> Result<Vec<Tensor>, CommandError> {
        let model = self.model(id).await?;
        let watched = self.watched(id)?;
        let asked = watched.as_ref().map(|_| inputs.clone());
        let outputs = match pieces {
            Some(pieces) => model.write(inputs, pieces).await,
            None => model.infer(inputs).await,
        };
        let outputs = outputs.map_err(|failure| CommandError::new("runner", failure.message))?;
        if let (Some(watched), Some(asked)) = (watched, asked) {
            watched.drift.answered(&asked, &outputs);
        }
        Ok(outputs)
    }

    /// Where the inputs of a release lie in its reference; nothing where it has none that can be read here.
    #[must_use]
    pub fn input_bins(&self, release: &Release) -> Option<InputBins> {
        InputBins::new(&self.reference(release)?, &self.features(release))
    }

    /// A release as it was signed, for comparing hashes.
    pub(crate) fn signed(&self, id: RecordId) -> Result<Release, CommandError> {
        let view = catalogue::release(&self.store, &id).map_err(storage)?;
        let missing = || CommandError::not_found(format!("release {} not found on this node", id.short()));
        Ok(view.ok_or_else(missing)?.release)
    }

    /// A release with the files that may be read for it.
    ///
    /// # Errors
    /// `not-found` when it is not on this node.
    pub fn release(&self, id: RecordId) -> Result<Release, CommandError> {
        let mut release = self.signed(id)?;
        // A file that was not downloaded for this release may be in the store as another one's restricted file.
        if !blobs::is_complete(&self.store, &id).map_err(storage)? {
            // Every other file is found through the manifest.
            let is_runnable = blobs::is_runnable(&self.store, &id).map_err(storage)?;
            let files = release
                .files(Files::ToRun)
                .filter(|file| is_runnable || file.path != MANIFEST_FILE);
            release.artifacts = files.cloned().collect();
        }
        Ok(release)
    }

    /// The model of a release; loads it when it is not.
    ///
    /// # Errors
    /// `not-found` when the release or its artifacts are not here, `runner` when it does not start.
    pub async fn model(&self, id: RecordId) -> Result<Model, CommandError> {
        let held = lock(&self.running).get(&id).cloned();
        if let Some(model) = held {
            return Ok(model);
        }
        let model = self.fresh(id).await?;
        Ok(lock(&self.running).entry(id).or_insert(model).clone())
    }

    /// The model of a release in a process of its own, which nobody has asked anything.
    ///
    /// # Errors
    /// As [`Self::model`].
    pub async fn fresh(&self, id: RecordId) -> Result<Model, CommandError> {
        let spec = Box::pin(self.spec(id)).await?;
        load(self.builder.answered_by(spec, &self.release(id)?)).await
    }

    /// The same for the features of a structured kind.
    pub(crate) async fn for_features(&self, id: RecordId) -> Result<Model, CommandError> {
        let mut spec = Box::pin(self.spec(id)).await?;
        fieldmark_package::last_layer::expose_words(&mut spec, &*self.signature(id)?);
        load(self.builder.answered_by(spec, &self.release(id)?)).await
    }

    /// The same on a GPU, where there is one and the release's limits name no other device.
    pub(crate) async fn on_gpu(&self, id: RecordId) -> Result<Model, CommandError> {
        let mut builder = self.builder.clone();
        builder.config.limits.device = Device::Auto;
        let spec = Box::pin(self.spec_of(&builder, id)).await?;
        load(builder.answered_by(spec, &self.release(id)?)).await
    }

    /// How the requests to a release are recorded; `None` if it predicts neither a class nor a text.
    pub(crate) fn recordable(&self, id: RecordId) -> Result<Recordable, CommandError> {
        let (release, signature) = (self.release(id)?, self.signature(id)?);
        let (manifest, bins) = (self.text(&release, MANIFEST_FILE), self.input_bins(&release));
        Ok(Recordable::new(Some(id), &signature, manifest, bins))
    }

    /// The same for private records, each of which is answered by a process of its own. Answers with how long one of each size up to
    /// the `largest` takes at most, and with what the release returns on its sample. Where there is `room` for more, a record may take it.
    ///
    /// # Errors
    /// As [`Self::model`], and if the release fails on its own sample.
    pub async fn private(
        &self,
        id: RecordId,
        largest: &Largest,
        room: Duration,
    ) -> Result<(Model, BySize<Duration>, Vec<Tensor>), CommandError> {
        let (release, spec) = (self.release(id)?, Box::pin(self.spec(id)).await?);
        let (signature, sample) = (self.signature(id)?, self.sample(&release)?);
        self.timed_on_largest((&release, &signature), spec, sample, (largest, room))
            .await
    }

    /// As [`Self::private`], timed on this request, and on shorter texts if the task plans by size. A campaign reads its features.
    pub(crate) async fn private_on(
        &self,
        (id, gives_features): (RecordId, bool),
        request: Vec<Tensor>,
        largest: &Largest,
        room: Duration,
    ) -> Result<(Model, BySize<Duration>, Vec<Tensor>), CommandError> {
        let (release, mut spec) = (self.release(id)?, Box::pin(self.spec(id)).await?);
        spec.is_sample_longest = true;
        let signature = self.signature(id)?;
        if gives_features {
            fieldmark_package::last_layer::expose_words(&mut spec, &signature);
        }
        let (parameters, record): (Vec<_>, Vec<_>) = request
            .iter()
            .cloned()
            .partition(|input| input.name == PARAMETERS);
        spec.smaller_samples = largest.smaller(&spec, &signature, &record);
        spec.smaller_samples
            .retain(|(class, _)| STRUCTURED_CLASSES.contains(class));
        for (_, sample) in &mut spec.smaller_samples {
            sample.extend_from_slice(&parameters);
        }
        Box::pin(self.timed(&release, spec, (request, 1), room)).await
    }

    /// The release as a model that outputs the vector which its head reads.
    pub(crate) async fn vector_model(&self, id: RecordId) -> Result<VectorModel, CommandError> {
        let release = self.loadable(id)?;
        // Without its type erased, the future nests deeper than the compiler's recursion limit.
        let model: futures::future::BoxFuture<'_, _> =
            Box::pin(self.builder.vector_model(&release, Source::Store(&self.blobs)));
        model
            .await
            .map_err(|error| CommandError::new("runner", error.to_string()))
    }

    /// As [`Self::private`], for the [`Self::vector_model`] of a release.
    pub(crate) async fn private_vectors(
        &self,
        id: RecordId,
        model: VectorModel,
        largest: &Largest,
        room: Duration,
    ) -> Result<(Model, BySize<Duration>, Vec<Tensor>), CommandError> {
        let sample = self.sample(&self.release(id)?)?;
        let signature = Signature::new(&model.release, Some(&model.manifest));
        self.timed_on_largest((&model.release, &signature), model.spec, sample, (largest, room))
            .await
    }

    /// As [`Self::timed`], on generated inputs if the sample is smaller than the largest record.
    async fn timed_on_largest(
        &self,
        (release, signature): (&Release, &Signature),
        mut spec: RunnerSpec,
        sample: Vec<Tensor>,
        (largest, room): (&Largest, Duration),
    ) -> Result<(Model, BySize<Duration>, Vec<Tensor>), CommandError> {
        spec.smaller_samples = largest.smaller(&spec, signature, &sample);
        if let Some(generator) = &mut spec.generator {
            generator.trial_tokens = largest.generator_tokens();
            return Box::pin(self.timed(release, spec, (sample, largest.views), room)).await;
        }
        let Some(generated) = largest.generated(&spec, signature, &sample) else {
            return Box::pin(self.timed(release, spec, (sample, largest.views), room)).await;
        };
        let takes_any_text = spec.tokenizer.is_some() || spec.language.is_some();
        spec.is_sample_longest = true;
        match Box::pin(self.timed(release, spec.clone(), (generated, largest.views), room)).await {
            // Its strings may be categories or encoded values, which it does not declare.
            Err(_) if !takes_any_text && largest.image.is_none() => {
                spec.smaller_samples.clear();
                Box::pin(self.timed(release, spec, (sample, largest.views), room)).await
            }
            timed => timed,
        }
    }

    /// Loads a release for private records, and times it on a sample with so many views.
    async fn timed(
        &self,
        release: &Release,
        mut spec: RunnerSpec,
        (sample, views): (Vec<Tensor>, usize),
        room: Duration,
    ) -> Result<(Model, BySize<Duration>, Vec<Tensor>), CommandError> {
        let is_by_record = self.builder.answered_by(spec.clone(), release).is_by_record();
        let (sample, calls) = with_views(is_by_record, sample, views);
        for (_, smaller) in &mut spec.smaller_samples {
            *smaller = with_views(is_by_record, std::mem::take(smaller), views).0;
        }
        spec.record_room = room / calls.max(1);
        let spec = spec.private(sample.clone());
        let model = load(self.builder.answered_by(spec, release)).await?;
        let times = model.status().into_iter().find_map(|runner| runner.record_time);
        let record = times.unwrap_or_default().map(|time| *time * calls);
        let outputs = ask_patiently(&model, &sample).await?;
        Ok((model, record, outputs))
    }

    fn watched(&self, id: RecordId) -> Result<Option<Arc<Watched>>, CommandError> {
        let known = lock(&self.asked).get(&id).cloned();
        if let Some(watched) = known {
            return Ok(watched);
        }
        let release = self.release(id)?;
        let features = self.features(&release);
        let watched = self.reference(&release).map(|reference| {
            Arc::new(Watched {
                title: format!("{}@{}", release.name, release.version),
                drift: DriftWatch::new(reference, &features),
            })
        });
        Ok(lock(&self.asked).entry(id).or_insert(watched).clone())
    }

    fn features(&self, release: &Release) -> Features {
        Features::of(&Signature::new(release, self.manifest(release).as_ref()))
    }

    /// The reference that a release came with; nothing where it has none that can be read here.
    #[must_use]
    pub fn reference(&self, release: &Release) -> Option<Reference> {
        let file = self.manifest(release)?.drift?.file;
        Reference::parse(&self.text(release, &file)?).ok()
    }

    /// The inputs of a release's own sample, or zeros of its shapes where it has none. Reads disks.
    ///
    /// # Errors
    /// `invalid` when the sample cannot be read, or the shapes have too many elements.
    pub fn sample(&self, release: &Release) -> Result<Vec<Tensor>, CommandError> {
        let unfit = |detail: String| {
            let (name, version) = (&release.name, &release.version);
            invalid(format!("the sample input of {name}@{version}: {detail}"))
        };
        let sample = self.manifest(release).and_then(|manifest| manifest.sample);
        let Some(sample) = sample else {
            return zeros(&release.inputs).map_err(|error| unfit(error.to_string()));
        };
        let missing = || unfit(format!("{} cannot be read", sample.file));
        let text = self.text(release, &sample.file).ok_or_else(missing)?;
        let inputs = values::parse(&text).and_then(|json| values::read(&json, &release.inputs));
        inputs.map_err(|error| unfit(error.to_string()))
    }

    /// What a release takes and returns, as its manifest says if that is here.
    ///
    /// # Errors
    /// `not-found` when it is not known here.
    pub fn signature(&self, id: RecordId) -> Result<Arc<Signature>, CommandError> {
        let known = || lock(&self.signatures);
        if let Some(signature) = known().get(&id) {
            return Ok(Arc::clone(signature));
        }
        let release = self.release(id)?;
        let manifest = self.manifest(&release);
        let mut signature = Signature::new(&release, manifest.as_ref());
        let artifact = manifest
            .as_ref()
            .and_then(|manifest| self.file_of(&release, &manifest.model.artifact));
        if let (Some(manifest), Some(artifact)) = (&manifest, &artifact) {
            signature.rules.inferred = fieldmark_pipeline::inferred_roles(manifest, artifact);
            signature.strings = fieldmark_pipeline::string_inputs(&release, artifact);
        }
        let signature = Arc::new(signature);
        // Without its manifest and its model file, a release may have more to say later.
        if artifact.is_some() {
            known().insert(id, Arc::clone(&signature));
        }
        Ok(signature)
    }

    /// What the files of a release show about its table; `None` unless they are here. It blocks.
    pub(crate) fn table_facts(&self, release: &Release) -> Option<fieldmark_package::inspect::TableFacts> {
        let manifest = self.manifest(release)?;
        let artifact = self.file_of(release, &manifest.model.artifact)?;
        Some(fieldmark_package::inspect::table_facts(&manifest, &artifact))
    }

    /// Whether the manifest of a release is here, and marks it as refitted.
    pub(crate) fn is_refitted(&self, release: &Release) -> bool {
        self.manifest(release)
            .is_some_and(|manifest| manifest.is_refitted())
    }

    fn manifest(&self, release: &Release) -> Option<Manifest> {
        Manifest::parse(&self.text(release, MANIFEST_FILE)?).ok()
    }

    /// A text file of a release; nothing where it is not here, too long or no text.
    pub(crate) fn text(&self, release: &Release, path: &str) -> Option<String> {
        let file = self.file_of(release, path)?;
        let small = std::fs::metadata(&file).is_ok_and(|found| found.len() <= TEXT_BYTES_MAX);
        small.then(|| std::fs::read_to_string(file).ok())?
    }

    /// Where an artifact of a release is; nothing if it has none of this path or it is not here.
    #[must_use]
    pub fn file_of(&self, release: &Release, path: &str) -> Option<PathBuf> {
        let artifact = release.artifacts.iter().find(|artifact| artifact.path == path)?;
        self.blobs.path_of(&BlobHash(*artifact.blake3.as_bytes()))
    }

    /// Whether a release is loaded.
    #[must_use]
    pub fn is_loaded(&self, id: &RecordId) -> bool {
        lock(&self.running).contains_key(id)
    }

    /// Ends every runner.
    pub fn stop(&self) {
        lock(&self.running).clear();
    }

    /// Ends the runners of these releases, which frees their memory.
    pub fn end(&self, ids: &[RecordId]) {
        let mut running = lock(&self.running);
        for id in ids {
            running.remove(id);
        }
    }

    /// What a runner of a release is started with.
    ///
    /// # Errors
    /// As [`Self::model`].
    pub async fn spec(&self, id: RecordId) -> Result<RunnerSpec, CommandError> {
        self.spec_of(&self.builder, id).await
    }

    async fn spec_of(&self, builder: &RunnerBuilder, id: RecordId) -> Result<RunnerSpec, CommandError> {
        let release = self.loadable(id)?;
        let prepared = builder.prepare(&release, Source::Store(&self.blobs)).await;
        prepared.map_err(|error| CommandError::new("runner", error.to_string()))
    }

    /// A release that the policy allows, and that can run here.
    fn loadable(&self, id: RecordId) -> Result<Release, CommandError> {
        let release = self.release(id)?;
        if let Some(view) = catalogue::release(&self.store, &id).map_err(storage)? {
            self.policy.check(&view)?;
        }
        if !blobs::is_runnable(&self.store, &id).map_err(storage)? {
            let name = format!("{}@{}", release.name, release.version);
            let message = format!(
                "the artifacts of {name} are not on this node; fetch them with `fieldmark pull {name}`"
            );
            return Err(CommandError::new("not-found", message));
        }
        Ok(release)
    }
}

/// Starts what is ready to be loaded.
///
/// # Errors
/// `runner`, with the reason.
pub(crate) async fn load(servable: Servable) -> Result<Model, CommandError> {
    let model = Box::pin(Model::load(servable)).await;
    model.map_err(|failure| CommandError::new("runner", failure.message))
}

/// Runs a model on its sample, with retries: on a busy machine one run may exceed its limit.
async fn ask_patiently(model: &Model, sample: &[Tensor]) -> Result<Vec<Tensor>, CommandError> {
    for _ in 1..SAMPLE_TRIES {
        if let Ok(outputs) = ask(model, sample.to_vec()).await {
            return Ok(outputs);
        }
    }
    ask(model, sample.to_vec()).await
}

/// Runs a model once.
///
/// # Errors
/// `runner`, with the runner's one clear error.
pub(crate) async fn ask(model: &Model, inputs: Vec<Tensor>) -> Result<Vec<Tensor>, CommandError> {
    let outputs = model.infer(inputs).await;
    outputs.map_err(|failure| CommandError::new("runner", failure.message))
}
