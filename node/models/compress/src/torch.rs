//! From TorchScript to ONNX. An export may silently fix a size or a branch, so the runners of both answer the same requests.

use std::path::Path;

use fieldmark_package::job::Job;
use fieldmark_package::{Package, Source, head};
use fieldmark_protocol::manifest::Manifest;
use fieldmark_supervisor::{Runner, RunnerSpec, Runtime};
use fieldmark_tensors::{Tensor, concatenate};
use serde_json::json;

use crate::script::{self, TORCH_EXPORT};
use crate::{ConvertError, Converter};

/// How far outputs may differ, as a part of the largest of them: single precision in another order of operations.
const TOLERANCE: f64 = 1e-3;
/// The wheel of PyTorch in the package index is linked against these. They are 2 GB to download, and nothing calls them without a GPU.
const OF_GPUS: [&str; 10] = [
    "libcublas.so.13",
    "libcublasLt.so.13",
    "libcudnn.so.9",
    "libcufft.so.12",
    "libcufile.so.0",
    "libcurand.so.10",
    "libcusparse.so.12",
    "libcusparseLt.so.0",
    "libnccl.so.2",
    "libnvshmem_host.so.3",
];
/// A library of the wheel without any code.
const EMPTY: &str = "libtorch_global_deps.so";

/// An export that answers as its original does.
#[derive(Debug, Clone, PartialEq)]
pub struct Exported {
    /// Largest difference from the original's outputs.
    pub difference: f64,
    /// The tensor of the export that the package's head reads, if it reads a hidden layer.
    pub hidden_layer: Option<String>,
}

impl Converter {
    /// Writes the model of a TorchScript package as the new ONNX file `file`, with the manifest's names and free sizes. It is compared
    /// with the original on the package's sample and, where the number of records is free, on the sample three times over.
    ///
    /// # Errors
    /// [`ConvertError::Tool`] with the exporter's words, [`ConvertError::Unfaithful`]; no file is left then.
    pub async fn to_onnx(&self, package: &Package, file: &Path) -> Result<Exported, ConvertError> {
        let (manifest, title) = (package.manifest(), package.title());
        let outputs = manifest.runtime_outputs();
        let types = manifest.inputs.iter().map(|input| &input.datatype);
        if (types.chain(outputs.iter().map(|output| &output.datatype))).any(|found| found == "BYTES") {
            return Err(ConvertError::Tool {
                tool: "torch.onnx",
                cause: format!(
                    "{title} has string inputs or outputs, which cannot be exported; from its source code, export the part \
                     that takes token IDs, and import that file with its tokenizer.json"
                ),
            });
        }
        let requests = requests(manifest, package.sample()?);
        let original = (self.builder)
            .prepare(&package.hash()?, Source::Folder(package.folder()))
            .await?;
        let expected = self.answers(original.clone(), &requests).await;
        let expected = expected.map_err(|cause| ConvertError::Original {
            title: title.clone(),
            cause,
        })?;
        let mut job = Job::new(&self.builder)?;
        job.give(&package.folder().join(&manifest.model.artifact), "model.pt")?;
        stand_ins(&job, &TORCH_EXPORT.environment(&self.builder).await?.1)?;
        let inputs = manifest.inputs.iter().map(|input| (&input.name, &input.shape));
        let outputs = outputs.iter().map(|output| (&output.name, &output.shape));
        let order = json!({
            "requests": script::requests(&job, &requests)?,
            "inputs": inputs.collect::<Vec<_>>(),
            "outputs": outputs.collect::<Vec<_>>(),
            "empty": EMPTY,
            "stand_ins": OF_GPUS,
        });
        TORCH_EXPORT.run(&job, &order).await?;
        job.take("result.onnx", file)?;
        let compared = Box::pin(self.compare(manifest, original, file, &requests, &expected)).await;
        compared.map_err(|problem| {
            // The error is about the export, whether its file goes or not.
            drop(std::fs::remove_file(file));
            ConvertError::Unfaithful { title, problem }
        })
    }

    /// Runs the export in `file` as `original` is run, with its head if it has one, and compares the outputs.
    async fn compare(
        &self,
        manifest: &Manifest,
        original: RunnerSpec,
        file: &Path,
        requests: &[Vec<Tensor>],
        expected: &[Tensor],
    ) -> Result<Exported, String> {
        let mut exported = RunnerSpec {
            runtime: Runtime::Onnx,
            artifact: file.to_owned(),
            ..original
        };
        if let Some(section) = manifest.head.as_ref().filter(|section| section.layer.is_some()) {
            let output = section
                .backbone_outputs
                .iter()
                .find(|output| output.name == section.output);
            let found = output.and_then(|output| head::onnx_hidden_layer(file, output).ok().flatten());
            let (tensor, _) =
                found.ok_or("the hidden layer that its head reads was not found in the export")?;
            (exported.hidden_layer, exported.outputs) = (Some(tensor), vec![section.output.clone()]);
        }
        let hidden_layer = exported.hidden_layer.clone();
        let found = self.answers(exported, requests).await;
        let found = found.map_err(|cause| format!("the exported model failed to run ({cause})"))?;
        Ok(Exported {
            difference: difference(expected, &found)?,
            hidden_layer,
        })
    }

    /// The outputs of all requests, one after the other.
    async fn answers(&self, spec: RunnerSpec, requests: &[Vec<Tensor>]) -> Result<Vec<Tensor>, String> {
        let runner = Box::pin(Runner::start(&self.builder.config, spec)).await;
        let runner = runner.map_err(|error| error.to_string())?;
        let mut outputs = Vec::new();
        for request in requests {
            outputs.push(runner.infer(request.clone()).await);
        }
        runner.shutdown().await;
        let outputs: Result<Vec<_>, _> = outputs.into_iter().collect();
        Ok(outputs.map_err(|error| error.to_string())?.concat())
    }
}

/// Gives the job a copy of the empty library under the name of each library of GPUs, which is all that the loader asks for.
fn stand_ins(job: &Job<'_>, environment: &Path) -> Result<(), ConvertError> {
    let path = environment.join("torch/lib").join(EMPTY);
    let empty = std::fs::read(&path).map_err(ConvertError::io(&path))?;
    let own_name = empty
        .windows(EMPTY.len())
        .position(|bytes| bytes == EMPTY.as_bytes());
    for name in OF_GPUS {
        let mut library = empty.clone();
        let place = library.iter_mut().skip(own_name.unwrap_or(empty.len()));
        place
            .zip(name.bytes().chain([0]))
            .for_each(|(byte, new)| *byte = new);
        job.write(name, &library)?;
    }
    Ok(())
}

/// The sample, and the same with more records where every input counts them.
fn requests(manifest: &Manifest, sample: Vec<Tensor>) -> Vec<Vec<Tensor>> {
    let is_free = manifest
        .inputs
        .iter()
        .all(|input| input.shape.first() == Some(&-1));
    let thrice = |tensor: &Tensor| concatenate(&tensor.name, vec![tensor.clone(); 3]).ok();
    let more = is_free.then(|| sample.iter().map(thrice).collect()).flatten();
    std::iter::once(sample).chain(more).collect()
}

/// The largest difference of outputs that count as equal, or how they differ.
fn difference(expected: &[Tensor], found: &[Tensor]) -> Result<f64, String> {
    if expected.len() != found.len() {
        return Err("it has a different number of outputs from the original".to_owned());
    }
    let mut largest = 0.0_f64;
    for (expected, found) in expected.iter().zip(found) {
        let (name, form) = (&expected.name, |of: &Tensor| {
            format!("{} {} {:?}", of.name, of.datatype, of.shape)
        });
        if form(expected) != form(found) {
            return Err(format!(
                "it returns {} instead of {}",
                form(found),
                form(expected)
            ));
        }
        let (expected, found) = (expected.numbers(), found.numbers());
        let finite = expected.iter().filter(|value| value.is_finite());
        let allowed = TOLERANCE * finite.fold(TOLERANCE, |most, value| value.abs().max(most));
        for (expected, found) in expected.iter().zip(&found) {
            let is_same = expected == found || expected.is_nan() && found.is_nan();
            let off = if is_same { 0.0 } else { (expected - found).abs() };
            if off.is_nan() || off > allowed {
                return Err(format!(
                    "its output '{name}' has {found} where the original has {expected}"
                ));
            }
            largest = largest.max(off);
        }
    }
    Ok(largest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_export_may_differ_by_rounding_alone() {
        let of = |shape: [i64; 2], values: &[f32]| [Tensor::fp32("y", shape, values)];
        let original = of([1, 2], &[8.0, -1.0]);
        assert_eq!(
            difference(&original, &of([1, 2], &[8.0, -1.0 - 1.0 / 256.0])),
            Ok(1.0 / 256.0)
        );
        for (other, sign) in [
            (of([1, 2], &[8.0, -1.5]), "-1.5"),
            (of([1, 2], &[f32::NAN, -1.0]), "NaN"),
            (of([2, 1], &[8.0, -1.0]), "[2, 1]"),
        ] {
            assert!(
                difference(&original, &other).unwrap_err().contains(sign),
                "{sign}"
            );
        }
    }
}
