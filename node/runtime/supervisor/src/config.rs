//! Where the binaries are, what a runner may use, and which release it loads.

use crate::error::ConfigError;
use crate::{Device, Generator, IsolationPolicy, LanguageRelease, Limits, Sandbox, isolation};
use fieldmark_protocol::Runtime;
use fieldmark_tensors::{Arena, Datatype, Elements, Tensor};
use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

const LAUNCHER: &str = "fieldmark-launcher";
/// Longest request and response about a private record, which never lies in shared memory.
const RECORD_BYTES_MAX: u32 = 1 << 30;
/// Most tokens of a private record and the answer about it: memory for all of them is cleared at each start.
const RECORD_TOKENS_MAX: u32 = 2048;
/// Most forks side by side: half of the processes that the kernel allows a runner, because those that are ending also count.
const WORKERS_MAX: u32 = 64;

/// Where the binaries are and what every runner may use.
#[derive(Clone, Debug)]
pub struct SupervisorConfig {
    /// The `fieldmark-launcher` binary.
    pub launcher: PathBuf,
    /// The runners that are installed, by the names that [`Facts::runner`](fieldmark_protocol::runtime::Facts) gives them.
    pub runners: BTreeMap<&'static str, PathBuf>,
    /// The isolation level. Default: the strongest that this machine has, with the choice in `FIELDMARK_ISOLATION`.
    pub sandbox: Sandbox,
    /// Which levels the company allows. Default: all.
    pub policy: Option<Arc<dyn IsolationPolicy>>,
    /// What a release may use that states no limits of its own.
    pub limits: Limits,
    /// Whether each runner gets a control group, where this process may make some. Default: true.
    pub control_groups: bool,
    /// Longest request and longest response. Default: 64 MiB; at most 4 GiB. Both processes hold it in memory.
    pub frame_bytes_max: u32,
}

impl SupervisorConfig {
    /// The binaries installed beside the running program, and the defaults. For a test, they are also looked for in its
    /// build's directory.
    ///
    /// # Errors
    /// If the launcher is not there; the error says where it was looked for.
    pub fn beside_current_exe() -> Result<Self, ConfigError> {
        let program = std::env::current_exe().map_err(|source| ConfigError::CurrentExe { source })?;
        Self::in_folders(&fieldmark_results::programs::directories(&program))
    }

    /// The binaries in `folder`, and the defaults.
    ///
    /// # Errors
    /// If the launcher is not there.
    pub fn in_folder(folder: &Path) -> Result<Self, ConfigError> {
        Self::in_folders(&[folder])
    }

    fn in_folders(folders: &[&Path]) -> Result<Self, ConfigError> {
        let find = |program: &'static str| {
            let found = folders
                .iter()
                .map(|folder| folder.join(program))
                .find(|path| path.is_file());
            found.ok_or_else(|| ConfigError::NotFound {
                program,
                folders: folders.iter().map(|folder| folder.to_path_buf()).collect(),
            })
        };
        let launcher = find(LAUNCHER)?;
        Ok(Self {
            sandbox: isolation::detect(&launcher)?,
            launcher,
            runners: Runtime::known()
                .iter()
                .filter_map(|facts| Some((facts.runner, find(facts.runner).ok()?)))
                .collect(),
            policy: None,
            limits: Limits::default(),
            control_groups: true,
            frame_bytes_max: 64 << 20,
        })
    }

    /// This configuration, and what a release may use by it. Private records run on one thread, because a fork has no others, and on
    /// the CPU unless [`RunnerSpec::allows_gpu`] applies.
    pub(crate) fn fitted(&self, spec: &RunnerSpec) -> (Self, Limits) {
        let mut config = self.clone();
        let mut limits = spec.limits.clone().unwrap_or_else(|| self.limits.clone());
        // An hour of audio at 48 kHz has 691 MB.
        if spec.runtime == Runtime::Transformers {
            config.frame_bytes_max = config.frame_bytes_max.max(RECORD_BYTES_MAX);
        }
        if spec.private.is_some() {
            config.frame_bytes_max = RECORD_BYTES_MAX;
            if let Some(release) = &spec.language {
                limits = release.private_limits.clone();
            }
            limits = Limits {
                threads: 1,
                device: match limits.device {
                    Device::Cuda(_) if spec.allows_gpu && spec.stateless.is_some() => limits.device,
                    _ => Device::Cpu,
                },
                ..limits
            };
        }
        (config, limits)
    }
}

/// A release in Python: a folder of the user's, an environment, an interpreter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PythonRelease {
    /// The package's folder, which the release sees read-only.
    pub package: PathBuf,
    /// The file in it that is run: `predict.py`.
    pub entry: String,
    /// The environment's folder with the installed requirements, if there are any; seen read-only.
    pub environment: Option<PathBuf>,
    pub interpreter: PathBuf,
}

/// How Fieldmark's adapter runs a Transformers release, in place of a `predict.py`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Adapter {
    /// The model's task, such as `text-classification`.
    pub task: &'static str,
    /// The directories from which Python imports torch and transformers, in order; visible read-only.
    pub import_paths: Vec<PathBuf>,
    /// Directories with shared libraries that those packages link to; visible read-only.
    pub library_paths: Vec<PathBuf>,
}

/// Which release a runner loads.
#[derive(Clone, Debug)]
pub struct RunnerSpec {
    /// The release's name, used in every error.
    pub name: String,
    /// What loads it.
    pub runtime: Runtime,
    /// Its artifact. The supervisor opens it; the runner gets the bytes and has no file to read.
    pub artifact: PathBuf,
    /// What a release in Python has in place of an artifact.
    pub python: Option<PythonRelease>,
    /// What runs the files of a Transformers release, which also has [`Self::python`].
    pub adapter: Option<Adapter>,
    /// The settings of a Transformers release that generates text.
    pub generator: Option<Box<Generator>>,
    /// What a release in GGUF has in place of an artifact.
    pub language: Option<Arc<LanguageRelease>>,
    /// Names of the inputs in the order in which `forward` takes them; empty: in the order of each request.
    pub inputs: Vec<String>,
    /// Names of the outputs in the order in which `forward` returns them; empty: `output_0`, `output_1`, …
    pub outputs: Vec<String>,
    /// What it may use; without them, what the configuration says.
    pub limits: Option<Limits>,
    /// Memory shared with its processes, for large tensors; without it they travel in frames.
    pub arena: Option<Arena>,
    /// What makes tokens of texts, for an ONNX or TorchScript release that takes texts.
    pub tokenizer: Option<TokenizerFile>,
    /// The public sample of a release that will answer private records. Each request is then answered by a fork of a process
    /// that has seen this sample alone, on the processor and with one thread, within a time that follows from the sample
    /// ([`RunnerStatus::record_time`](crate::RunnerStatus::record_time)). When that process ends, nothing is answered any more.
    /// Default: none.
    pub private: Option<Vec<Tensor>>,
    /// Public samples for the size classes below that of [`Self::private`], in ascending order. A request gets the time limit of
    /// the class of its [size](fieldmark_tensors::size_class::request_size). A stateless graph instead admits the shapes of each
    /// sample, and is timed by its caller. Default: none.
    pub smaller_samples: Vec<(u32, Vec<Tensor>)>,
    /// What an answer about a private record may take in all, where the sample would give it less: up to ten times the sample.
    /// Default: nothing.
    pub record_room: Duration,
    /// Whether its private sample stands for the longest record, so that generated text must not end early while it is timed.
    pub is_sample_longest: bool,
    /// Present for a private ONNX graph that was found stateless for the shapes of its sample: how much longer than the sample any
    /// record can take. Records may then [share a fork](crate::Runner::infer_each). Default: none.
    pub stateless: Option<Duration>,
    /// The forks of a stateless graph that run side by side, from 1 to 64. Each has its own memory limit. Fewer run if the machine
    /// lacks the memory: see [`RunnerStatus::threads`](crate::RunnerStatus::threads). Default: 1.
    pub workers: u32,
    /// Whether a stateless graph runs on the CUDA device that its limits name, in one process. The caller times it, and must test
    /// the device. Default: false.
    pub allows_gpu: bool,
    /// Whether the runner loads no artifact, and returns tokens: see [`Self::tokenizer_only`].
    pub is_tokenizer_only: bool,
    /// What it answers gradients of, in place of its outputs: see [`Training`]. Default: nothing.
    pub training: Option<Training>,
    /// Makes the runner return the input of the model's last linear layer in place of that layer's output: the name of that
    /// tensor for ONNX, which then has one output, the name of the layer's weight for TorchScript, and `last` for Transformers.
    pub hidden_layer: Option<String>,
    /// What is applied to the outputs of every request, in this process. Default: nothing.
    pub postprocessor: Option<Arc<dyn Postprocessor>>,
    /// The owner of temporary files that runners read, which is dropped with the last clone of this. Default: none.
    pub files: Option<Arc<dyn fmt::Debug + Send + Sync>>,
}

/// Turns what a runner returns into the outputs of its release, as a head does.
pub trait Postprocessor: fmt::Debug + Send + Sync {
    /// The release's outputs for a request with at most `rows_max` records. It is called where it may block.
    ///
    /// # Errors
    /// What is wrong with the runner's outputs, which are untrusted.
    fn apply(&self, outputs: &[Tensor], rows_max: usize) -> Result<Vec<Tensor>, String>;
}

/// What a TorchScript release is trained on. Every request then has two more inputs, behind the release's own: the trained
/// parameters as FP32 numbers, in the order named here, and the truth of each row, INT64 for classes, FP32 for numbers. The
/// answer is one FP32 tensor, the gradient of the mean loss of all rows. Nothing is kept between requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Training {
    /// Names of parameters, as the module names them: `head.weight`.
    pub parameters: Vec<String>,
    /// What is made smaller.
    pub loss: Loss,
}

/// What training makes smaller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// The cross-entropy of the first output as logits.
    CrossEntropy,
    /// The squared error of the first output.
    SquaredError,
}

/// A file that says how texts become tokens. The runner reads it, behind its isolation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenizerFile {
    pub path: PathBuf,
    /// Most tokens of a text; 0: what the file says, or 512.
    pub tokens_max: u32,
    /// Stands before every text, or before the first of two.
    pub prefix: String,
    /// Whether every text is padded to `tokens_max`.
    pub pads_to_max: bool,
    /// Whether each text of a pair is truncated before their lengths are compared, as for releases before task version 13.
    pub truncates_pairs_early: bool,
}

/// The last input of a request to a [tokenizer](RunnerSpec::tokenizer_only): the length to which its outputs are truncated and
/// padded. The tokenizer's own limit always applies, and 0 means no other limit and no padding.
#[must_use]
pub fn token_length(tokens: u32) -> Tensor {
    Tensor {
        name: "token_length".to_owned(),
        datatype: Datatype::Uint32,
        shape: vec![1],
        elements: Elements::Dense(tokens.to_le_bytes().to_vec().into()),
    }
}

impl RunnerSpec {
    /// A release with one artifact and unnamed inputs and outputs.
    pub fn new(name: impl Into<String>, runtime: Runtime, artifact: impl Into<PathBuf>) -> Self {
        Self {
            name: name.into(),
            runtime,
            artifact: artifact.into(),
            python: None,
            adapter: None,
            generator: None,
            language: None,
            inputs: Vec::new(),
            outputs: Vec::new(),
            limits: None,
            arena: None,
            tokenizer: None,
            private: None,
            smaller_samples: Vec::new(),
            record_room: Duration::ZERO,
            is_sample_longest: false,
            stateless: None,
            workers: 1,
            allows_gpu: false,
            is_tokenizer_only: false,
            training: None,
            hidden_layer: None,
            postprocessor: None,
            files: None,
        }
    }

    /// A release in Python.
    pub fn python(name: impl Into<String>, release: PythonRelease) -> Self {
        Self {
            python: Some(release),
            ..Self::new(name, Runtime::Python, PathBuf::new())
        }
    }

    /// A Transformers release.
    pub fn transformers(name: impl Into<String>, release: PythonRelease, adapter: Adapter) -> Self {
        Self {
            runtime: Runtime::Transformers,
            adapter: Some(adapter),
            ..Self::python(name, release)
        }
    }

    /// A release in GGUF.
    pub fn language(name: impl Into<String>, release: LanguageRelease) -> Self {
        Self {
            language: Some(Arc::new(release)),
            ..Self::new(name, Runtime::Gguf, PathBuf::new())
        }
    }

    /// A runner with this release's tokenizer and without its weights. It takes the release's texts and then a [`token_length`],
    /// and returns an INT64 matrix for each of the graph inputs `names`.
    #[must_use]
    pub fn tokenizer_only(&self, names: Vec<String>) -> Self {
        Self {
            inputs: self.inputs.clone(),
            outputs: names,
            limits: self.limits.clone(),
            tokenizer: self.tokenizer.clone(),
            is_tokenizer_only: true,
            files: self.files.clone(),
            ..Self::new(self.name.clone(), Runtime::Onnx, PathBuf::new())
        }
    }

    /// The public samples of all size classes, from the smallest.
    pub(crate) fn samples(&self) -> impl Iterator<Item = &Vec<Tensor>> {
        self.smaller_samples
            .iter()
            .map(|(_, sample)| sample)
            .chain(&self.private)
    }

    /// [`Self::workers`] within its range.
    pub(crate) fn worker_count(&self) -> u32 {
        self.workers.clamp(1, WORKERS_MAX)
    }

    /// The name of the first output.
    pub(crate) fn output(&self) -> &str {
        self.outputs.first().map_or("output_0", String::as_str)
    }

    /// For private records, with a public sample: see [`RunnerSpec::private`].
    #[must_use]
    pub fn private(mut self, sample: Vec<Tensor>) -> Self {
        self.private = Some(sample);
        if let Some(release) = self.language.as_mut().map(Arc::make_mut) {
            (release.slots, release.context) = (1, release.context.min(RECORD_TOKENS_MAX));
        }
        self
    }

    /// To answer with gradients.
    #[must_use]
    pub fn training(mut self, training: Training) -> Self {
        self.training = Some(training);
        self
    }

    /// Keeps temporary files for as long as a runner can be started from this.
    #[must_use]
    pub fn keeping(mut self, files: impl fmt::Debug + Send + Sync + 'static) -> Self {
        self.files = Some(Arc::new(files));
        self
    }

    /// Says what it may use.
    #[must_use]
    pub fn limits(mut self, limits: Limits) -> Self {
        self.limits = Some(limits);
        self
    }

    /// Shares memory with it.
    #[must_use]
    pub fn arena(mut self, arena: Arena) -> Self {
        self.arena = Some(arena);
        self
    }

    /// Names the inputs.
    #[must_use]
    pub fn inputs<S: Into<String>>(mut self, names: impl IntoIterator<Item = S>) -> Self {
        self.inputs = names.into_iter().map(Into::into).collect();
        self
    }

    /// Names the outputs.
    #[must_use]
    pub fn outputs<S: Into<String>>(mut self, names: impl IntoIterator<Item = S>) -> Self {
        self.outputs = names.into_iter().map(Into::into).collect();
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_binary_is_named_with_the_folder() {
        let folder = tempfile::tempdir().unwrap();
        let error = SupervisorConfig::in_folder(folder.path())
            .unwrap_err()
            .to_string();
        assert!(
            error.contains(LAUNCHER) && error.contains(folder.path().to_str().unwrap()),
            "{error}"
        );
    }
}
