//! What a node already knows of the model that a log names: the description stored with its traffic, or else a release.

use fieldmark_fl::drift::Reference;
use fieldmark_ledger::catalogue::{self, ResolveError};
use fieldmark_node_core::io::CommandError;
use fieldmark_node_core::served::{self, report::is_named};
use fieldmark_prediction::Signature;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::manifest::{MANIFEST_FILE, Manifest};
use fieldmark_protocol::release::{Decision, Release};
use fieldmark_results::traffic::ServedModel;
use fieldmark_store::{BlobHash, BlobStore};

use crate::home::Home;
use crate::inference::drift::{Features, InputBins};
use crate::inference::recordable::Recordable;
use crate::support::{invalid, storage};

/// With this many recorded models, a log cannot add another.
const MODELS_MAX: usize = 1_000;
/// The largest manifest or drift reference that is read.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// The default is a model that the node has never seen.
#[derive(Debug, Default)]
pub(super) struct Known {
    pub(super) model: Option<ServedModel>,
    /// Present for a release or a package, whose classes are in the order of its outputs.
    pub(super) decision: Option<Decision>,
    /// Present if its manifest is here.
    pub(super) signature: Option<Signature>,
    pub(super) bins: Option<InputBins>,
}

impl Known {
    /// Stored traffic comes first, so that a new release never takes over the log of its predecessor. A node that has never run has no
    /// store.
    pub(super) fn find(home: &Home, store: Option<&dyn Read>, name: &str) -> Result<Self, CommandError> {
        if home.config.serving.keeping().inputs_max == 0 {
            return Err(invalid(
                "this node stores no predictions; raise `keep` under [serving] in config.toml",
            ));
        }
        super::name("model's name", name).map_err(invalid)?;
        if name.trim() != name || name.split('@').any(str::is_empty) {
            return Err(invalid("expected the model as NAME or NAME@VERSION"));
        }
        let Some(store) = store else {
            return Ok(Self::default());
        };
        let model = stored(store, name)?;
        let id = match model
            .as_ref()
            .map_or_else(|| catalogue::resolve(store, name), |model| Ok(model.id))
        {
            Ok(id) => id,
            Err(ResolveError::NotFound { .. }) => return Ok(Self::default()),
            Err(error) => return Err(invalid(error)),
        };
        let manifest = model.as_ref().and_then(|model| model.manifest.clone());
        if let Some(view) = catalogue::release(store, &id).map_err(storage)? {
            return Ok(Self::of_release(home, id, &view.release, manifest));
        }
        let manifest = manifest.and_then(|text| Manifest::parse(&text).ok());
        Ok(Self {
            model,
            decision: manifest.as_ref().map(Manifest::decision),
            signature: manifest.as_ref().map(Signature::of),
            bins: None,
        })
    }

    fn of_release(home: &Home, id: RecordId, release: &Release, stored_manifest: Option<String>) -> Self {
        let file = |path: &str| {
            let artifact = release.artifacts.iter().find(|artifact| artifact.path == path)?;
            BlobStore::path_in(&home.blobs_dir(), &BlobHash(*artifact.blake3.as_bytes()))
        };
        let read = |path: &str| {
            let small =
                file(path).filter(|file| file.metadata().is_ok_and(|found| found.len() <= FILE_BYTES_MAX));
            std::fs::read_to_string(small?).ok()
        };
        let text = stored_manifest.or_else(|| read(MANIFEST_FILE));
        let manifest = text.as_ref().and_then(|text| Manifest::parse(text).ok());
        let mut signature = Signature::new(release, manifest.as_ref());
        if let Some(artifact) = manifest
            .as_ref()
            .and_then(|manifest| file(&manifest.model.artifact))
        {
            signature.strings = fieldmark_pipeline::string_inputs(release, &artifact);
        }
        let reference = manifest
            .as_ref()
            .and_then(|manifest| Reference::parse(&read(&manifest.drift.as_ref()?.file)?).ok());
        Self {
            model: Some(Recordable::new(Some(id), &signature, text, None).model().clone()),
            decision: Some(release.decision.clone()),
            bins: reference.and_then(|reference| InputBins::new(&reference, &Features::of(&signature))),
            signature: manifest.map(|_| signature),
        }
    }
}

/// The recorded model with this title, or else the only one with this name.
fn stored(store: &dyn Read, name: &str) -> Result<Option<ServedModel>, CommandError> {
    let mut models = served::traffic::models(store).map_err(storage)?;
    let is_full = models.len() >= MODELS_MAX;
    models.retain(|model| is_named(model, name) && (model.variant_of.is_none() || model.title() == name));
    match models
        .iter()
        .find(|model| models.len() == 1 || model.title() == name)
    {
        None if !models.is_empty() => {
            let titles = Vec::from_iter(models.iter().take(10).map(ServedModel::title)).join(", ");
            Err(invalid(format!(
                "several versions of '{name}' have traffic; name the one that made these predictions: {titles}"
            )))
        }
        None if is_full => Err(invalid(format!(
            "this node already records {MODELS_MAX} models; use the name of one of them"
        ))),
        found => Ok(found.cloned()),
    }
}
