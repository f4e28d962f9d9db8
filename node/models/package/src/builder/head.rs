//! Runners for releases with a head, and for the vector of a backbone.

use std::fs::File;
use std::path::Path;
use std::sync::Arc;

use fieldmark_protocol::manifest::{HEAD_FILE, MANIFEST_FILE, Manifest, Output, Role};
use fieldmark_protocol::release::Release;
use fieldmark_serving::Failure;
use fieldmark_supervisor::{Postprocessor as _, Runner, RunnerSpec, Runtime};
use fieldmark_tensors::{Tensor, zeros};

use super::RunnerBuilder;
use crate::folder::Source;
use crate::head::apply::{EMBEDDING, Reader};
use crate::head::backbone::{self, Vector};
use crate::{PackageError, Weights, blocking, files, head, parse_sample};

/// How far an output may differ from its recomputation, relative to the size of its terms.
const TOLERANCE: f64 = 1e-3;

/// A backbone as a model whose one output, `embedding`, is the vector that a head reads.
#[derive(Debug, Clone)]
pub struct VectorModel {
    /// What its runners are started with.
    pub spec: RunnerSpec,
    /// The release with that output and without head or labels. The output is FP32 of shape `[-1, n]`, where `n` is -1 if
    /// there is no head and the backbone does not declare it.
    pub release: Release,
    /// The manifest, changed in the same way.
    pub manifest: Manifest,
    /// What the user should know about the choice of the vector.
    pub note: Option<String>,
}

impl RunnerBuilder {
    /// The backbone of a release as a model that returns its vector: the one that its head reads, or else the one that
    /// [`head::attach`] would choose. A TorchScript classifier without a head is run on its sample, to verify its last layer.
    ///
    /// # Errors
    /// As [`RunnerBuilder::prepare`], and [`PackageError::NoVector`].
    pub async fn vector_model(
        &self,
        release: &Release,
        source: Source<'_>,
    ) -> Result<VectorModel, PackageError> {
        let mut manifest = source.manifest(release)?;
        let vector = match release.has_head() {
            true => {
                let inputs = head::of_release(release, source)?.projection.inputs();
                read_by_head(&manifest, inputs)?
            }
            false => Box::pin(self.choose(release, &manifest, source)).await?,
        };
        let spec = Box::pin(self.backbone_spec(release, &manifest, source, &vector)).await?;
        let width = vector.width.and_then(|width| i64::try_from(width).ok());
        let output = Output {
            name: EMBEDDING.to_owned(),
            datatype: "FP32".to_owned(),
            shape: vec![-1, width.unwrap_or(-1)],
            role: Some(Role::Embedding),
        };
        let release = Release {
            outputs: vec![output.spec()],
            labels: Vec::new(),
            reference: Vec::new(),
            input_reference: Vec::new(),
            ..backbone_of(release, &manifest)
        };
        (manifest.outputs, manifest.head, manifest.drift) = (vec![output], None, None);
        (manifest.model.labels, manifest.model.reference) = (Vec::new(), Vec::new());
        Ok(VectorModel {
            spec: RunnerSpec {
                postprocessor: Some(Arc::new(Reader::vector(&vector))),
                ..spec
            },
            release,
            manifest,
            note: vector.note,
        })
    }

    /// What runs the backbone of a release and applies its head.
    pub(super) async fn with_head(
        &self,
        release: &Release,
        source: Source<'_>,
    ) -> Result<RunnerSpec, PackageError> {
        let manifest = source.manifest(release)?;
        let (path, classes) = (source.file(release, HEAD_FILE)?, release.labels.len());
        let head = blocking(move || head::read_for(&path, classes)).await?;
        let vector = read_by_head(&manifest, head.projection.inputs())?;
        let spec = Box::pin(self.backbone_spec(release, &manifest, source, &vector)).await?;
        let reader = Reader::head(&vector, head, Output::of_head(classes).name);
        Ok(RunnerSpec {
            postprocessor: Some(Arc::new(reader)),
            ..spec
        })
    }

    /// What returns `vector` among its outputs.
    async fn backbone_spec(
        &self,
        release: &Release,
        manifest: &Manifest,
        source: Source<'_>,
        vector: &Vector,
    ) -> Result<RunnerSpec, PackageError> {
        let mut spec = Box::pin(self.runtime_spec(&backbone_of(release, manifest), source)).await?;
        spec.hidden_layer.clone_from(&vector.layer);
        // Only ONNX Runtime selects outputs by name. The others, such as token embeddings, can be large.
        if spec.runtime == Runtime::Onnx {
            spec.outputs = vec![vector.output.clone()];
        }
        Ok(spec)
    }

    /// The best vector of a model without a head.
    async fn choose(
        &self,
        release: &Release,
        manifest: &Manifest,
        source: Source<'_>,
    ) -> Result<Vector, PackageError> {
        let (described, entry) = (manifest.clone(), source.file(release, &release.entry)?);
        for vector in blocking(move || backbone::vectors(&described, &entry)).await? {
            let is_certain = release.runtime != Runtime::TorchScript || vector.layer.is_none();
            if is_certain || Box::pin(self.is_last_layer(release, manifest, source, &vector)).await? {
                return Ok(vector);
            }
        }
        Err(backbone::no_vector(manifest))
    }

    /// Whether a TorchScript module's output on its sample is its `layer` applied to what it returns without that layer. The
    /// order of parameters says nothing certain about the order of operations, nor about a softmax at the end.
    async fn is_last_layer(
        &self,
        release: &Release,
        manifest: &Manifest,
        source: Source<'_>,
        vector: &Vector,
    ) -> Result<bool, PackageError> {
        let entry = source.file(release, &release.entry)?;
        let Some(layer) = vector
            .layer
            .as_deref()
            .and_then(|weight| linear_layer(&entry, weight))
        else {
            return Ok(false);
        };
        let sample = match &manifest.sample {
            Some(sample) => {
                let path = source.file(release, &sample.file)?;
                parse_sample(&path, &files::read_text(&path)?, release)?
            }
            None => zeros(&release.inputs)?,
        };
        let changed = Box::pin(self.backbone_spec(release, manifest, source, vector)).await?;
        let original = RunnerSpec {
            hidden_layer: None,
            ..changed.clone()
        };
        let outputs = Box::pin(self.run_once(original, sample.clone())).await?;
        let Ok(hidden) = Box::pin(self.run_once(changed, sample)).await else {
            return Ok(false);
        };
        let hidden = Reader::vector(vector)
            .apply(&hidden, usize::MAX)
            .unwrap_or_default();
        let expected = outputs.iter().find(|output| output.name == vector.output);
        Ok(match (hidden.first(), expected, vector.width) {
            (Some(hidden), Some(expected), Some(width)) => {
                reproduces(&layer, width, &hidden.numbers(), &expected.numbers())
            }
            _ => false,
        })
    }

    async fn run_once(&self, spec: RunnerSpec, inputs: Vec<Tensor>) -> Result<Vec<Tensor>, PackageError> {
        let runner = Box::pin(Runner::start(&self.config, spec)).await;
        let runner = runner.map_err(|error| PackageError::Start(Failure::from(error)))?;
        let outputs = runner.infer(inputs).await;
        runner.shutdown().await;
        outputs.map_err(|error| PackageError::Infer {
            given: "its sample input",
            source: Failure::from(error),
        })
    }
}

/// The release as its runtime sees it.
fn backbone_of(release: &Release, manifest: &Manifest) -> Release {
    let mut backbone = release.clone();
    backbone.outputs = manifest.runtime_outputs().iter().map(Output::spec).collect();
    backbone.artifacts.retain(|artifact| artifact.path != HEAD_FILE);
    backbone
}

/// The vector that `[head]` names, for a head with so many inputs.
fn read_by_head(manifest: &Manifest, inputs: usize) -> Result<Vector, PackageError> {
    let section = manifest.head.as_ref().ok_or_else(|| PackageError::File {
        path: MANIFEST_FILE.into(),
        detail: format!(
            "the release has the file {HEAD_FILE}, but no [head] section; ask its author to publish it again"
        ),
    })?;
    Ok(Vector {
        width: Some(inputs),
        ..Vector::of(section)
    })
}

/// The weights of a linear layer in a TorchScript archive, and its bias, which may be empty.
fn linear_layer(archive: &Path, weight: &str) -> Option<(Vec<f32>, Vec<f32>)> {
    let mut file = File::open(archive).ok()?;
    let mut read = |name: String| Weights::find(&mut file, &[name]).ok()?.read(&mut file).ok();
    let bias = read(format!("{}bias", weight.strip_suffix("weight")?));
    Some((read(weight.to_owned())?, bias.unwrap_or_default()))
}

/// Whether a linear layer maps the rows of `hidden`, each `width` long, to `outputs`.
fn reproduces((weights, bias): &(Vec<f32>, Vec<f32>), width: usize, hidden: &[f64], outputs: &[f64]) -> bool {
    let width = width.max(1);
    let mut expected = outputs.iter();
    let is_equal = hidden.chunks(width).all(|vector| {
        weights.chunks(width).enumerate().all(|(class, row)| {
            let products = row
                .iter()
                .zip(vector)
                .map(|(weight, value)| f64::from(*weight) * value);
            let terms = products.chain(bias.get(class).map(|bias| f64::from(*bias)));
            let (sum, size) = terms.fold((0.0_f64, 0.0_f64), |(sum, size), term| {
                (sum + term, size + term.abs())
            });
            expected
                .next()
                .is_some_and(|output| (sum - output).abs() <= TOLERANCE * size)
        })
    });
    is_equal && !hidden.is_empty() && expected.next().is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_softmax_after_the_last_layer_is_detected() {
        let layer = (vec![1.0, 0.0, 2.0, 0.0, -1.0, 0.0], vec![0.5, 0.0]);
        let hidden = [1.0, 2.0, 3.0];
        assert!(reproduces(&layer, 3, &hidden, &[7.5, -2.0]));
        assert!(!reproduces(&layer, 3, &hidden, &[0.9999, 0.0001]));
        assert!(!reproduces(&layer, 3, &hidden, &[7.5, -2.0, 0.0]));
    }
}
