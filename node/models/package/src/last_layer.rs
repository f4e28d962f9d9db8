//! A classifier's own last layer in the files of its release: the ONNX graph, and the safetensors that it was exported from. A token
//! classifier has only the latter.
//!
//! The next version has the same files with other bytes in those two tensors, so whatever loads the parent loads it too.

mod place;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::{Path, PathBuf};

use fieldmark_fl::head::Linear;
use fieldmark_fl::registry::Kind;
use fieldmark_prediction::Signature;
use fieldmark_protocol::Runtime;
use fieldmark_protocol::campaign::LAYER_WIDTH_MAX;
use fieldmark_protocol::manifest::{MANIFEST_FILE, Manifest};
use fieldmark_protocol::release::Release;
use fieldmark_protocol::runtime::TRANSFORMERS_ENTRY;
use fieldmark_supervisor::RunnerSpec;
use serde_json::Value;

use crate::head::backbone::{self, Vector};
use crate::inspect::{self, InspectError};
use crate::{PackageError, files};

pub use place::Place;
pub(crate) use place::Precision;

/// The extensions of weights that are not patched.
const OTHER_FORMATS: [&str; 7] = ["onnx", "pt", "pth", "ckpt", "h5", "msgpack", "gguf"];

/// What transformers calls the last layer of a token classifier.
const TAG_LAYERS: [&str; 2] = ["classifier.", "score."];

/// Why a release's last layer cannot be trained.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LayerError {
    /// The model is not of a kind that allows it. The text gives the reason and the fix.
    #[error("{0}")]
    Unsupported(String),
    /// One of its files is missing or unreadable.
    #[error(transparent)]
    Package(#[from] PackageError),
}

pub(crate) fn unsupported(reason: impl Into<String>) -> LayerError {
    LayerError::Unsupported(reason.into())
}

/// Makes a token classifier return the inputs of its last layer in place of its entities. Other models stay as they are.
pub fn expose_words(spec: &mut RunnerSpec, signature: &Signature) {
    if signature.structured_kind() == Some(Kind::Entities) {
        spec.hidden_layer = Some(TAG_LAYERS[0].to_owned());
    }
}

/// Refuses a file with weights that cannot be patched, and that another library would load.
pub(crate) fn refuse_other_weights(path: &str) -> Result<(), LayerError> {
    let extension = path.rsplit_once('.').map_or("", |(_, extension)| extension);
    match OTHER_FORMATS.contains(&extension) || extension == "bin" && path.contains("model") {
        true => Err(unsupported(format!(
            "{path} holds weights that would stay as they are; publish it without that file"
        ))),
        false => Ok(()),
    }
}

/// The last layer of a release.
#[derive(Debug, Clone)]
pub struct StoredLayer {
    /// Its parameters.
    pub linear: Linear,
    /// The tags of a token classifier, in the order of its outputs; otherwise empty.
    pub tags: Vec<String>,
    /// Where the ONNX graph has them, if there is one.
    in_graph: Option<Place>,
}

impl StoredLayer {
    /// Reads it. `file` gives the location of a file of the release. It blocks.
    ///
    /// # Errors
    /// [`LayerError`] unless the release is an ONNX classifier or a token classifier that ends in a linear layer of its own, with a bias.
    pub fn read(release: &Release, file: &dyn Fn(&str) -> Option<PathBuf>) -> Result<Self, LayerError> {
        if release.has_head() {
            return Err(unsupported("it has a head, which replaces its last layer"));
        }
        let has_entities = Signature::new(release, None).structured_kind() == Some(Kind::Entities);
        if has_entities {
            return Self::of_tagger(release, file);
        }
        if release.runtime != Runtime::Onnx {
            return Err(unsupported(format!(
                "it runs with {}, and only the last layer of an ONNX graph can be trained. Import it again without \
                 --no-onnx: `import` exports a model to ONNX if it can, and otherwise prints why",
                release.runtime
            )));
        }
        let (manifest, graph) = (located(file, MANIFEST_FILE)?, located(file, &release.entry)?);
        let manifest =
            Manifest::parse(&files::read_text(&manifest)?).map_err(PackageError::manifest(&manifest))?;
        // The features of a campaign are the first of these vectors.
        let Some(Vector {
            output,
            layer: Some(_),
            width: Some(width),
            ..
        }) = backbone::vectors(&manifest, &graph)?.into_iter().next()
        else {
            return Err(unsupported(
                "it returns an embedding, or does not end in a linear layer over its classes",
            ));
        };
        check_width(width)?;
        let declared = manifest.outputs.iter().find(|own| own.name == output);
        let sizes = match (
            release.labels.len(),
            declared.and_then(backbone::values_per_record),
        ) {
            (2, Some(1)) => [1, width],
            (classes @ 2.., Some(outputs)) if classes == outputs => [classes, width],
            _ => {
                return Err(unsupported(
                    "its last layer has neither one output for each of its classes nor one logit for two; name the classes as \
                     `labels` in its fieldmark.toml, and publish that version",
                ));
            }
        };
        let opened = File::open(&graph).map_err(PackageError::io(&graph))?;
        let in_graph = inspect::last_layer(opened, &output, sizes).map_err(|error| match error {
            InspectError::Refused(reason) => unsupported(reason),
            other => PackageError::inspect(&graph)(other).into(),
        })?;
        Ok(Self {
            linear: in_graph.read(&graph, sizes)?.ok_or_else(not_finite)?,
            tags: Vec::new(),
            in_graph: Some(in_graph),
        })
    }

    fn of_tagger(release: &Release, file: &dyn Fn(&str) -> Option<PathBuf>) -> Result<Self, LayerError> {
        const REMEDY: &str =
            "publish a directory that AutoModelForTokenClassification loads, with `fieldmark publish DIR`";
        if release.runtime != Runtime::Transformers {
            return Err(unsupported(format!(
                "it runs with {}, which hides its last layer; {REMEDY}",
                release.runtime
            )));
        }
        let config: Value =
            serde_json::from_str(&files::read_text(&located(file, TRANSFORMERS_ENTRY)?)?).unwrap_or_default();
        let tag = |at: usize| Some(config.get("id2label")?.get(at.to_string())?.as_str()?.to_owned());
        let tags = Vec::from_iter((0..).map_while(tag));
        let paths = release.artifacts.iter().map(|artifact| artifact.path.as_str());
        for path in
            paths.filter(|path| crate::transformers::is_loaded(path) && path.ends_with(".safetensors"))
        {
            let path = located(file, path)?;
            for (stem, place, sizes @ [outputs, width]) in layers(&path)? {
                if let Some(place) = place
                    .filter(|_| TAG_LAYERS.contains(&stem.as_str()) && outputs == tags.len() && outputs > 1)
                {
                    check_width(width)?;
                    let linear = place.read(&path, sizes)?.ok_or_else(not_finite)?;
                    return Ok(Self {
                        linear,
                        tags,
                        in_graph: None,
                    });
                }
            }
        }
        Err(unsupported(format!(
            "it does not end in a linear layer `classifier` with a bias, and with one output for each tag of `id2label`; {REMEDY}"
        )))
    }

    /// Every file that holds the layer, the graph first. It blocks.
    ///
    /// # Errors
    /// [`LayerError`] if the release has weights that could not be patched, which another library would load in place of the new ones.
    pub fn places<'r>(
        &self,
        release: &'r Release,
        file: &dyn Fn(&str) -> Option<PathBuf>,
    ) -> Result<Vec<(&'r str, Place)>, LayerError> {
        let mut files = Vec::new();
        let paths = release.artifacts.iter().map(|artifact| artifact.path.as_str());
        for path in paths.filter(|path| *path != release.entry) {
            refuse_other_weights(path)?;
            if path.ends_with(".safetensors") {
                files.push((path, self.candidates(&located(file, path)?)?));
            }
        }
        let all = files.iter().flat_map(|(_, candidates)| candidates);
        let names = BTreeSet::from_iter(all.filter(|(_, place)| place.is_some()).map(|(name, _)| name));
        let mut places = Vec::from_iter(self.in_graph.map(|place| (release.entry.as_str(), place)));
        // A sharded model has the layer in one of its files. A copy in another precision has its name, but other values.
        for (path, candidates) in &files {
            let own = Vec::from_iter(candidates.iter().filter(|(name, _)| names.contains(name)));
            match own.as_slice() {
                [] if !names.is_empty() => {}
                [(_, Some(place))] => places.push((path, *place)),
                _ => {
                    return Err(unsupported(format!(
                        "{path} does not hold its last layer and bias once, so other libraries would load the old weights; \
                         load the model, save it to an empty directory, and import and publish that"
                    )));
                }
            }
        }
        let stored = Vec::from_iter(places.iter().map(|(_, place)| place.precision));
        for (_, place) in &mut places {
            place.round_for(&stored);
        }
        Ok(places)
    }

    /// The layers of this shape in a safetensors file, by name, with the place of each that has these values. A bias is found by its
    /// name, because others may be equal to it.
    fn candidates(&self, path: &Path) -> Result<BTreeMap<String, Option<Place>>, PackageError> {
        let outputs = if self.in_graph.is_some_and(|place| place.has_one_logit) {
            1
        } else {
            self.linear.outputs()
        };
        let sizes = [outputs, self.linear.dimension()];
        let mut unread = 2 * path.metadata().map_err(PackageError::io(path))?.len();
        let mut found = BTreeMap::new();
        for (stem, place, _) in layers(path)?.into_iter().filter(|(.., own)| *own == sizes) {
            let known: &mut Option<Place> = found.entry(stem).or_default();
            // Only tensors that overlap could exceed this.
            if let Some((place, rest)) = place.zip(unread.checked_sub(2 * (sizes[0] * sizes[1]) as u64)) {
                unread = rest;
                if place.read(path, sizes)?.as_ref() == Some(&self.linear) {
                    known.get_or_insert(place);
                }
            }
        }
        Ok(found)
    }
}

/// The name of a layer, its place if it has a bias and a known precision, and its outputs and inputs.
type Layer = (String, Option<Place>, [usize; 2]);

/// Each matrix of weights in a safetensors file, as it is and transposed.
fn layers(path: &Path) -> Result<Vec<Layer>, PackageError> {
    let file = File::open(path).map_err(PackageError::io(path))?;
    let bytes = file.metadata().map_err(PackageError::io(path))?.len();
    let tensors = inspect::stored_tensors(&file, bytes).map_err(PackageError::inspect(path))?;
    let tensors = BTreeMap::from_iter(tensors.iter().map(|tensor| (tensor.name.as_str(), tensor)));
    let mut found = Vec::new();
    for (name, tensor) in &tensors {
        let (Some(stem), &[rows, columns]) = (name.strip_suffix("weight"), tensor.shape.as_slice()) else {
            continue;
        };
        for ([outputs, width], is_transposed) in [([rows, columns], false), ([columns, rows], true)] {
            let place = Precision::named(&tensor.datatype).and_then(|precision| {
                let start = |name: &str, count: u64| {
                    let own = tensors.get(name).filter(|own| own.datatype == tensor.datatype)?;
                    (Some(own.bytes.end - own.bytes.start) == count.checked_mul(precision.bytes() as u64))
                        .then_some(own.bytes.start)
                };
                let starts = [
                    start(name, outputs.checked_mul(width)?)?,
                    start(&format!("{stem}bias"), outputs)?,
                ];
                Some(Place::new(starts, precision, is_transposed, outputs == 1))
            });
            let sizes = [outputs, width].map(|size| usize::try_from(size).unwrap_or(usize::MAX));
            found.push((stem.to_owned(), place, sizes));
        }
    }
    Ok(found)
}

fn check_width(width: usize) -> Result<(), LayerError> {
    match width > LAYER_WIDTH_MAX as usize {
        true => Err(unsupported(format!(
            "its last layer has {width} inputs, and the limit is {LAYER_WIDTH_MAX}; publish a smaller model"
        ))),
        false => Ok(()),
    }
}

fn not_finite() -> LayerError {
    unsupported("its last layer has a weight that is NaN or infinite; publish an earlier checkpoint")
}

pub(crate) fn located(file: &dyn Fn(&str) -> Option<PathBuf>, path: &str) -> Result<PathBuf, PackageError> {
    file(path).ok_or_else(|| PackageError::Lost { path: path.into() })
}
