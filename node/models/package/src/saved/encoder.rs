//! Exports a Hugging Face text encoder or image classifier to ONNX, with the user's installation of transformers.
//!
//! `encoder.py` writes the graph and the original's outputs in the sandbox. The graph has to pass the stateless check, and to give
//! those outputs in the ONNX runner, with Fieldmark's own tokenizer and image preprocessing. The script chooses the texts, because it
//! knows the vocabulary, and their tokens are compared too. Companies repeat the stateless check, so they need not trust any of this.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use fieldmark_images::sample::photo;
use fieldmark_prediction::preprocess_images;
use fieldmark_protocol::Runtime;
use fieldmark_protocol::manifest::{Input, Output, Role};
use fieldmark_supervisor::{InferError, Runner, RunnerSpec, StartError, TokenizerFile, token_length};
use fieldmark_tensors::{Datatype, Elements, Tensor, size_class, values, zeros};
use serde_json::{Value, json};

use super::{COMPARISON, RESULT_FILE, TEXTS, script};
use crate::head::onnx_hidden_layer;
use crate::inspect::{Graph, NotStateless};
use crate::job::{Job, JobError, option};
use crate::transformers::{Installation, Task, is_loaded};
use crate::{PackageError, RunnerBuilder, files};

const SCRIPTS: [(&str, &str); 4] = [
    COMPARISON,
    TEXTS,
    ("encoder.py", include_str!("encoder.py")),
    (
        "adapter.py",
        include_str!("../../../../runtime/runners/python/src/bootstrap/transformers.py"),
    ),
];
const TOKENIZER_FILE: &str = "tokenizer.json";
const REQUESTS_FILE: &str = "requests.json";
/// The highest length limit of a model. The graph stores all attention scores, which grow with the square of the length.
const TOKENS_MAX: u32 = 1024;
/// The most that one ONNX file holds.
const WEIGHT_BYTES_MAX: u64 = 2 << 30;
/// The number, height and width of the images of each request. They are shrunk, enlarged and cropped.
const IMAGES: [[u16; 3]; 2] = [[2, 301, 402], [1, 75, 50]];

/// Why a model was not exported.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ExportError {
    #[error("{0}")]
    Unsupported(&'static str),
    #[error("{0} (install 'fieldmark[transformers]', and import the model again)")]
    Installation(String),
    #[error("companies could not verify that it keeps nothing between records, because {0}")]
    Unchecked(#[from] NotStateless),
    #[error("its graph does not run: {0}")]
    Infer(#[from] InferError),
    #[error("its graph does not load: {0}")]
    Start(#[from] StartError),
    #[error(transparent)]
    Job(#[from] JobError),
    #[error(transparent)]
    Package(#[from] PackageError),
}

/// A model whose files have been checked, with the inputs and the output of its ONNX package.
pub(crate) struct Encoder<'a> {
    pub(crate) folder: &'a Path,
    pub(crate) files: &'a [String],
    pub(crate) task: Task,
    pub(crate) inputs: &'a [Input],
    pub(crate) output: &'a Output,
}

/// The files of an export, which are removed when this is dropped.
pub(crate) struct Exported<'b> {
    job: Job<'b>,
    pub(crate) graph: PathBuf,
    pub(crate) tokenizer: Option<TokenizerFile>,
}

impl Encoder<'_> {
    /// Exports the model, and checks the result.
    pub(crate) async fn export<'b>(&self, builder: &'b RunnerBuilder) -> Result<Exported<'b>, ExportError> {
        let Installation { interpreter, layout } =
            Installation::find(&builder.python).map_err(|error| match error {
                PackageError::Transformers { problem, .. } => ExportError::Installation(problem),
                other => other.into(),
            })?;
        let is_text = self.task != Task::ImageClassification;
        let images = Vec::from_iter(IMAGES.into_iter().filter(|_| !is_text).map(photos));
        let preprocessed = self.image_requests(&images)?;
        let order = json!({
            "task": self.task.name(),
            "import_paths": layout.import_paths,
            "inputs": Vec::from_iter(self.inputs.iter().map(|input| &input.name)),
            "output": self.output.name,
            "tokens_max": TOKENS_MAX,
            "images": to_json(&images),
            "requests": Vec::from_iter(preprocessed.iter().map(|request| to_json(request))),
        });
        let job = self.job(&order, builder)?;
        let imports = layout.import_paths.iter().map(|path| option("import-path", path));
        let libraries = layout
            .library_paths
            .iter()
            .map(|path| option("library-path", path));
        let packages: Vec<OsString> = imports.chain(libraries).collect();
        let given = job.given();
        builder.progress.say("exporting the model to ONNX");
        script(&job, "encoder.py", &interpreter, &given, packages.clone()).await?;
        let graph = given.join(RESULT_FILE);
        job.take(RESULT_FILE, &graph)?;
        let tokenizer = is_text.then(|| tokenizer(&job)).transpose()?;
        let requests = match is_text {
            true => self.text_requests(&job)?,
            false => preprocessed,
        };
        let exported = Exported {
            job,
            graph,
            tokenizer,
        };
        builder.progress.say("checking the ONNX model");
        self.check(&exported)?;
        let outputs = Box::pin(self.run(&exported, requests)).await?;
        exported
            .job
            .write("outputs.json", to_json(&outputs).to_string().as_bytes())?;
        script(&exported.job, COMPARISON.0, &interpreter, &given, packages).await?;
        Ok(exported)
    }

    fn job<'b>(&self, order: &Value, builder: &'b RunnerBuilder) -> Result<Job<'b>, ExportError> {
        let sizes = self
            .files
            .iter()
            .filter_map(|name| self.folder.join(name).metadata().ok());
        if sizes.map(|file| file.len()).sum::<u64>() >= WEIGHT_BYTES_MAX {
            return Err(ExportError::Unsupported(
                "its weights exceed 2 GiB, the limit of an ONNX file",
            ));
        }
        let mut job = Job::new(builder)?;
        for name in self.files.iter().filter(|name| is_loaded(name)) {
            job.give(&self.folder.join(name), &format!("model/{name}"))?;
        }
        for (name, text) in SCRIPTS {
            job.write(name, text.as_bytes())?;
        }
        job.write("order.json", order.to_string().as_bytes())?;
        Ok(job)
    }

    /// Takes the requests that the script chose.
    fn text_requests(&self, job: &Job<'_>) -> Result<Vec<Vec<Tensor>>, ExportError> {
        let path = job.given().join(REQUESTS_FILE);
        job.take(REQUESTS_FILE, &path)?;
        let specs = Vec::from_iter(self.inputs.iter().map(Input::spec));
        let listed: Option<Vec<Value>> = serde_json::from_str(&files::read_text(&path)?).ok();
        let read = |request: &Value| values::read(request, &specs).ok();
        let requests: Option<Vec<_>> = listed.and_then(|listed| listed.iter().map(read).collect());
        requests.ok_or(ExportError::Unsupported("the exporter wrote invalid requests"))
    }

    fn image_requests(&self, images: &[Tensor]) -> Result<Vec<Vec<Tensor>>, ExportError> {
        let requests = images
            .chunks(1)
            .map(|request| preprocess_images(self.inputs, request));
        requests.collect::<Option<_>>().ok_or(ExportError::Unsupported(
            "Fieldmark cannot reproduce its image preprocessing",
        ))
    }

    /// Applies the stateless check to every size class.
    fn check(&self, exported: &Exported<'_>) -> Result<(), ExportError> {
        let graph = Graph::open(&exported.graph)?;
        if let Some(tokenizer) = &exported.tokenizer {
            for length in size_class::classes(tokenizer.tokens_max) {
                graph.check(&graph.token_inputs(length), None)?;
            }
        } else {
            let specs = Vec::from_iter(self.inputs.iter().map(Input::spec));
            graph.check(&zeros(&specs).map_err(PackageError::from)?, None)?;
        }
        if self.output.role != Some(Role::Embedding)
            && onnx_hidden_layer(&exported.graph, self.output)?.is_none()
        {
            return Err(ExportError::Unsupported(
                "its graph does not end in a linear layer, which training a head needs",
            ));
        }
        Ok(())
    }

    /// The tokens of each request, if it has texts, and then the output of each. The limits are the defaults, as for whoever pulls the
    /// release.
    async fn run(
        &self,
        exported: &Exported<'_>,
        requests: Vec<Vec<Tensor>>,
    ) -> Result<Vec<Tensor>, ExportError> {
        let mut spec = RunnerSpec::new("the model", Runtime::Onnx, &exported.graph)
            .inputs(self.inputs.iter().map(|input| input.name.clone()))
            .outputs([self.output.name.clone()]);
        spec.tokenizer.clone_from(&exported.tokenizer);
        let builder = exported.job.builder;
        let mut outputs = Vec::new();
        if exported.tokenizer.is_some() {
            let tokenizer = spec.tokenizer_only(["input_ids", "attention_mask"].map(str::to_owned).into());
            let with_length = |texts: &Vec<Tensor>| [texts.clone(), vec![token_length(0)]].concat();
            let requests = requests.iter().map(with_length).collect();
            outputs = Box::pin(first_outputs(builder, tokenizer, requests)).await?;
        }
        outputs.extend(Box::pin(first_outputs(builder, spec, requests)).await?);
        Ok(outputs)
    }
}

/// Starts a runner, and returns its first output for each request.
async fn first_outputs(
    builder: &RunnerBuilder,
    spec: RunnerSpec,
    requests: Vec<Vec<Tensor>>,
) -> Result<Vec<Tensor>, ExportError> {
    let runner = Runner::start(&builder.config, spec).await?;
    let mut outputs = Vec::new();
    for request in requests {
        let returned = runner.infer(request).await?;
        outputs.extend(returned.into_iter().next().map(Tensor::unshare));
    }
    runner.shutdown().await;
    Ok(outputs)
}

/// Takes the tokenizer that the script saved, with its length limit.
fn tokenizer(job: &Job<'_>) -> Result<TokenizerFile, ExportError> {
    let path = job.given().join(TOKENIZER_FILE);
    job.take(TOKENIZER_FILE, &path)?;
    let bytes = std::fs::read(&path).map_err(PackageError::io(&path))?;
    let saved: Value = serde_json::from_slice(&bytes).unwrap_or_default();
    let limit = saved.pointer("/truncation/max_length").and_then(Value::as_u64);
    let limit = limit.and_then(|limit| u32::try_from(limit).ok());
    Ok(TokenizerFile {
        path,
        tokens_max: limit.ok_or(ExportError::Unsupported("its tokenizer has no length limit"))?,
        prefix: String::new(),
        pads_to_max: false,
        truncates_pairs_early: false,
    })
}

fn photos([count, height, width]: [u16; 3]) -> Tensor {
    let pixels = photo(width.into(), (count * height).into()).bytes;
    Tensor {
        name: "image".to_owned(),
        datatype: Datatype::Uint8,
        shape: [count, height, width, 3].map(i64::from).into(),
        elements: Elements::Dense(pixels.into()),
    }
}

fn to_json(tensors: &[Tensor]) -> Value {
    let one =
        |tensor: &Tensor| json!({ "name": tensor.name, "shape": tensor.shape, "data": tensor.numbers() });
    tensors.iter().map(one).collect()
}
