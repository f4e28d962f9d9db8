//! Models in other forms: with smaller weights, exported from TorchScript to ONNX, or in ONNX Runtime's format for phones.
//!
//! The work is that of the libraries' own tools: `onnxruntime.quantization`, `torch.onnx` and `llama-quantize`. They parse and run a
//! stranger's model, so they are isolated as models are: no network, the given files, and one folder to write to. Those in Python get
//! environments from the locks in `tools/`, each built when it is first needed. [`search`] compares the results with their original.

mod calibration;
mod error;
mod method;
mod script;
pub mod search;
mod torch;
pub mod variant;

use std::path::{Path, PathBuf};

use fieldmark_package::inspect::gguf;
use fieldmark_package::job::{self, Job};
use fieldmark_package::python::Interpreter;
use fieldmark_package::{Package, RunnerBuilder};
use fieldmark_supervisor::LlamaServer;
use fieldmark_tensors::Tensor;
use serde_json::json;

pub use calibration::{OwnRecords, own_records};
pub use error::ConvertError;
pub use fieldmark_package::job::Scratch;
pub use method::Method;
pub use torch::Exported;

use script::ONNX_TOOLS;

/// The version of ONNX Runtime that writes the files, which is the oldest that a runner accepts.
const ONNX_RUNTIME: &str = "1.23.2";
/// Its replacement on Python 3.14, for which it has no wheel.
const ONNX_RUNTIME_PYTHON_314: &str = "1.24.4";

const QUANTIZE: &str = "llama-quantize";
/// A result must be smaller than the original by this fraction, as in `tools/applicability.py`.
const SAVING_MIN: f64 = 0.02;

/// Runs the tools.
#[derive(Debug, Clone)]
pub struct Converter {
    builder: RunnerBuilder,
}

/// A model for ONNX Runtime on phones.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mobile {
    /// The model in the format `.ort`.
    pub model: PathBuf,
    /// The operators that a build of the runtime needs for it, as `--include_ops_by_config` takes them.
    pub operators: PathBuf,
}

impl Converter {
    /// With the interpreter, the environments and the isolation that `builder` gives to models.
    #[must_use]
    pub fn new(builder: &RunnerBuilder) -> Self {
        Self {
            builder: builder.clone(),
        }
    }

    /// The version of ONNX Runtime that writes the files, which depends on the Python interpreter.
    #[must_use]
    pub fn onnx_runtime(&self) -> &'static str {
        match Interpreter::find(&self.builder.python) {
            Ok(python) if python.fits(Some("3.14")).is_ok() => ONNX_RUNTIME_PYTHON_314,
            _ => ONNX_RUNTIME,
        }
    }

    /// A private folder for large files on their way, on the disk of the builder's home.
    ///
    /// # Errors
    /// [`ConvertError::Io`].
    pub fn scratch(&self) -> Result<Scratch, ConvertError> {
        Ok(Scratch::new(&self.builder.home)?)
    }

    /// Builds what `method` needs, or says what is missing, so that a failure of the method later is about the model.
    ///
    /// # Errors
    /// [`ConvertError::Package`] for an environment that is not built, [`ConvertError::Missing`] without `llama-quantize`.
    pub async fn prepare(&self, method: Method) -> Result<(), ConvertError> {
        match method.gguf_type() {
            Some(_) => llama_quantize().map(drop),
            None => ONNX_TOOLS.environment(&self.builder).await.map(drop),
        }
    }

    /// Writes the weights in `model`, which are those of `package` or their export to ONNX, compressed as the new file `file`.
    /// `calibration` is requests to the package, which [`Method::Int8`] alone reads. `hidden_layer` is the tensor of `model`
    /// that a head reads, which keeps its name.
    ///
    /// # Errors
    /// [`ConvertError::NotApplicable`] if the method cannot make the model smaller, [`ConvertError::Tool`] with the tool's
    /// words, and those of [`Self::prepare`].
    pub async fn compress(
        &self,
        (package, model, hidden_layer): (&Package, &Path, Option<&str>),
        method: Method,
        calibration: &[Vec<Tensor>],
        file: &Path,
    ) -> Result<(), ConvertError> {
        let mut job = Job::new(&self.builder)?;
        if let Some(kind) = method.gguf_type() {
            return quantize(job, model, kind, file).await;
        }
        job.give(model, "model.onnx")?;
        let mut order = json!({ "do": method.name(), "keep": hidden_layer });
        if method.is_calibrated() {
            let tokenizer = package.manifest().tokenizer.as_ref();
            if let Some(tokenizer) = tokenizer {
                job.give(&package.folder().join(&tokenizer.file), "tokenizer.json")?;
            }
            order = json!({
                "do": method.name(),
                "keep": hidden_layer,
                "requests": script::requests(&job, calibration)?,
                "tokenizer": tokenizer.map(|found| json!({ "length_max": found.length_max, "prefix": found.prefix })),
            });
        }
        ONNX_TOOLS.run(&job, &order).await?;
        Ok(job.take("result.onnx", file)?)
    }

    /// Writes the ONNX file `model` as the new files `model.ort` and `required_operators.config` in `folder`, optimised for ARM.
    ///
    /// # Errors
    /// [`ConvertError::Tool`] with the tool's words, [`ConvertError::Package`] for an environment that is not built.
    pub async fn to_ort(&self, model: &Path, folder: &Path) -> Result<Mobile, ConvertError> {
        let mut job = Job::new(&self.builder)?;
        job.give(model, "model.onnx")?;
        ONNX_TOOLS.run(&job, &json!({ "do": "ort" })).await?;
        let mobile = Mobile {
            model: folder.join("model.ort"),
            operators: folder.join("required_operators.config"),
        };
        job.take("model.ort", &mobile.model)?;
        job.take("model.required_operators.config", &mobile.operators)?;
        Ok(mobile)
    }
}

/// The `llama-quantize` that belongs to the server which runs the result.
fn llama_quantize() -> Result<PathBuf, ConvertError> {
    let missing = |fix: String| ConvertError::Missing {
        program: QUANTIZE,
        fix,
    };
    let server = LlamaServer::find().map_err(|error| missing(error.to_string()))?;
    let beside = server.program.with_file_name(QUANTIZE).canonicalize();
    beside.map_err(|_| {
        let server = server.program.display();
        missing(format!("it is part of llama.cpp and must be next to {server}"))
    })
}

async fn quantize(mut job: Job<'_>, model: &Path, kind: &str, file: &Path) -> Result<(), ConvertError> {
    let first = model.file_name().unwrap_or_default().to_string_lossy();
    for part in gguf::parts(&first) {
        job.give(&model.with_file_name(&part), &part)?;
    }
    let arguments = [
        format!("--quantize={kind}").into(),
        format!("--entry={first}").into(),
        job::option("program", &llama_quantize()?),
    ];
    job.run(QUANTIZE, &fieldmark_supervisor::Runtime::Gguf, &arguments)
        .await?;
    if job
        .relative_size("model.gguf")
        .is_some_and(|size| size >= 1.0 - SAVING_MIN)
    {
        let reason = format!(
            "the weights already use no more bits than {kind} would; choose a method with fewer bits, or compress the \
             original model"
        );
        return Err(ConvertError::NotApplicable { reason });
    }
    Ok(job.take("model.gguf", file)?)
}
