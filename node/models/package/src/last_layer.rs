//! A classifier's own last layer in the files of its release: the ONNX graph, and the safetensors that it was exported from.
//!
//! The next version has the same files with other bytes in those two tensors, so whatever loads the parent loads it too.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use fieldmark_fl::head::Linear;
use fieldmark_protocol::Runtime;
use fieldmark_protocol::campaign::LAYER_WIDTH_MAX;
use fieldmark_protocol::manifest::{MANIFEST_FILE, Manifest};
use fieldmark_protocol::release::Release;

use crate::head::backbone::{self, Vector};
use crate::inspect::{self, InspectError};
use crate::{PackageError, files, place};

/// The extensions of weights that are not patched.
const OTHER_FORMATS: [&str; 7] = ["onnx", "pt", "pth", "ckpt", "h5", "msgpack", "gguf"];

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

fn unsupported(reason: impl Into<String>) -> LayerError {
    LayerError::Unsupported(reason.into())
}

/// Where a file stores the layer, as little-endian FP32.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Place {
    pub(crate) weights: u64,
    pub(crate) bias: u64,
    /// Whether a row of the weights is an input, and not a class.
    pub(crate) is_transposed: bool,
}

impl Place {
    fn read(self, path: &Path, [classes, width]: [usize; 2]) -> Result<(Vec<f32>, Vec<f32>), PackageError> {
        let file = File::open(path).map_err(PackageError::io(path))?;
        let read = |start, count| floats(&file, start, count).map_err(PackageError::io(path));
        let stored = read(self.weights, classes * width)?;
        let weights = if self.is_transposed {
            transposed(&stored, classes)
        } else {
            stored
        };
        Ok((weights, read(self.bias, classes)?))
    }

    /// Copies a file, and writes a layer of the same size into the copy.
    ///
    /// # Errors
    /// A file cannot be read or written.
    pub fn write(self, source: &Path, target: &Path, layer: &Linear) -> io::Result<()> {
        place::copy(source, target)?;
        let file = OpenOptions::new().write(true).open(target)?;
        let bytes = |values: &[f32]| Vec::from_iter(values.iter().flat_map(|value| value.to_le_bytes()));
        let weights = match self.is_transposed {
            true => bytes(&transposed(layer.weights(), layer.dimension())),
            false => bytes(layer.weights()),
        };
        file.write_all_at(&weights, self.weights)?;
        file.write_all_at(&bytes(layer.bias()), self.bias)
    }
}

/// The last layer of a release.
#[derive(Debug, Clone)]
pub struct StoredLayer {
    /// Its parameters.
    pub linear: Linear,
    /// Where the ONNX graph has them.
    in_graph: Place,
}

impl StoredLayer {
    /// Reads it from the graph. `file` gives the location of a file of the release. It blocks.
    ///
    /// # Errors
    /// [`LayerError`] unless the release is an ONNX classifier that ends in a linear layer of its own, in FP32 and with a bias.
    pub fn read(release: &Release, file: &dyn Fn(&str) -> Option<PathBuf>) -> Result<Self, LayerError> {
        if release.has_head() {
            return Err(unsupported("it has a head, which replaces its last layer"));
        }
        if release.runtime != Runtime::Onnx {
            return Err(unsupported(format!(
                "it runs with {}, and only the last layer of an ONNX graph can be trained. `import` exports a model to ONNX if it \
                 can, and otherwise prints why; choose a model that it exports",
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
        if width > LAYER_WIDTH_MAX as usize {
            return Err(unsupported(format!(
                "its last layer has {width} inputs, and the limit is {LAYER_WIDTH_MAX}"
            )));
        }
        let sizes = [release.labels.len(), width];
        let declared = manifest.outputs.iter().find(|own| own.name == output);
        if sizes[0] < 2 || declared.and_then(backbone::values_per_record) != Some(sizes[0]) {
            return Err(unsupported(
                "its last layer does not have one output for each of two or more classes",
            ));
        }
        let opened = File::open(&graph).map_err(PackageError::io(&graph))?;
        let in_graph = inspect::last_layer(opened, &output, sizes).map_err(|error| match error {
            InspectError::Refused(reason) => unsupported(reason),
            other => PackageError::inspect(&graph)(other).into(),
        })?;
        let (weights, bias) = in_graph.read(&graph, sizes)?;
        let linear = Linear::new(weights, bias)
            .map_err(|_| unsupported("its last layer has a weight that is NaN or infinite"))?;
        Ok(Self { linear, in_graph })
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
            let extension = path.rsplit_once('.').map_or("", |(_, extension)| extension);
            if extension == "safetensors" {
                files.push((path, self.candidates(&located(file, path)?)?));
            } else if OTHER_FORMATS.contains(&extension) || extension == "bin" && path.contains("model") {
                return Err(unsupported(format!(
                    "{path} holds weights that would stay as they are; publish it without that file"
                )));
            }
        }
        let all = files.iter().flat_map(|(_, candidates)| candidates);
        let names = BTreeSet::from_iter(all.filter(|(_, place)| place.is_some()).map(|(name, _)| name));
        let mut places = vec![(release.entry.as_str(), self.in_graph)];
        // A sharded model has the layer in one of its files. A copy in another precision has its name, but other values.
        for (path, candidates) in &files {
            let own = Vec::from_iter(candidates.iter().filter(|(name, _)| names.contains(name)));
            match own.as_slice() {
                [] if !names.is_empty() => {}
                [(_, Some(place))] => places.push((path, *place)),
                _ => {
                    return Err(unsupported(format!(
                        "{path} does not hold its last layer and bias once, in FP32, so other libraries would load the old weights; \
                         load the model with dtype=torch.float32, save it to an empty directory, and import and publish that"
                    )));
                }
            }
        }
        Ok(places)
    }

    /// The layers of this shape in a safetensors file, by name, with the place of each that has these values. A bias is found by its
    /// name, because others may be equal to it.
    fn candidates(&self, path: &Path) -> Result<BTreeMap<String, Option<Place>>, PackageError> {
        let file = File::open(path).map_err(PackageError::io(path))?;
        let bytes = file.metadata().map_err(PackageError::io(path))?.len();
        let tensors = inspect::stored_tensors(&file, bytes).map_err(PackageError::inspect(path))?;
        let tensors = BTreeMap::from_iter(tensors.iter().map(|tensor| (tensor.name.as_str(), tensor)));
        let sizes = [self.linear.outputs(), self.linear.dimension()];
        let [classes, width] = sizes.map(|size| size as u64);
        let start = |name: String, count: u64| {
            let tensor = tensors
                .get(name.as_str())
                .filter(|tensor| tensor.datatype == "F32")?;
            (tensor.bytes.end - tensor.bytes.start == 4 * count).then_some(tensor.bytes.start)
        };
        let (mut found, mut unread) = (BTreeMap::new(), 2 * bytes);
        for (name, tensor) in &tensors {
            for (shape, is_transposed) in [([classes, width], false), ([width, classes], true)] {
                let Some(stem) = name.strip_suffix("weight").filter(|_| tensor.shape == shape) else {
                    continue;
                };
                let known: &mut Option<Place> = found.entry(stem.to_owned()).or_default();
                let starts = start(format!("{stem}weight"), classes * width)
                    .zip(start(format!("{stem}bias"), classes));
                // Only tensors that overlap could exceed this.
                let Some(((weights, bias), rest)) = starts.zip(unread.checked_sub(4 * classes * width))
                else {
                    continue;
                };
                unread = rest;
                let place = Place {
                    weights,
                    bias,
                    is_transposed,
                };
                let (weights, bias) = place.read(path, sizes)?;
                if weights == self.linear.weights() && bias == self.linear.bias() {
                    known.get_or_insert(place);
                }
            }
        }
        Ok(found)
    }
}

fn located(file: &dyn Fn(&str) -> Option<PathBuf>, path: &str) -> Result<PathBuf, PackageError> {
    file(path).ok_or_else(|| PackageError::Lost { path: path.into() })
}

fn floats(file: &File, start: u64, count: usize) -> io::Result<Vec<f32>> {
    let mut bytes = vec![0; count * size_of::<f32>()];
    file.read_exact_at(&mut bytes, start)?;
    Ok(bytes
        .as_chunks::<4>()
        .0
        .iter()
        .copied()
        .map(f32::from_le_bytes)
        .collect())
}

/// A matrix with so many columns, column by column.
fn transposed(matrix: &[f32], columns: usize) -> Vec<f32> {
    let column = |at: usize| matrix.iter().skip(at).step_by(columns).copied();
    (0..columns).flat_map(column).collect()
}
