//! Starts, feeds, watches and ends isolated runner processes: one per loaded release.
//!
//! A [`Runner`] is a handle to the process, to which one request at a time is handed over; when the process
//! crashes, hangs or takes too much memory, the request that met this gets one error that names the release and
//! the cause, and the next request starts a new process, after a pause if it keeps happening. Large tensors
//! travel in an [`Arena`](fieldmark_tensors::Arena). The isolation itself is made by `fieldmark-launcher` and the runners (see their
//! documentation); this crate decides how much a process may use and for how long, and links no framework.
//!
//! It does not batch, does not know manifests, and trusts nothing a runner sends: every frame is bounded, every
//! offset is checked, and texts are stripped of control characters.
//!
//! ```no_run
//! use fieldmark_supervisor::{Runner, RunnerSpec, Runtime, SupervisorConfig};
//! use fieldmark_tensors::Tensor;
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let config = SupervisorConfig::beside_current_exe()?;
//! let spec = RunnerSpec::new("digits-cnn@1.0.0", Runtime::TorchScript, "digits/model.pt");
//! let runner = Runner::start(&config, spec.outputs(["logits"])).await?;
//! let logits = runner.infer(vec![Tensor::fp32("image", [1, 64], &[0.0; 64])]).await?;
//! assert_eq!(logits[0].shape, [1, 10]);
//! runner.shutdown().await;
//! # Ok(())
//! # }
//! ```

mod backoff;
mod cgroup;
mod choice;
mod config;
#[doc(hidden)]
pub mod decoders;
mod error;
mod forks;
mod frame;
mod isolation;
mod language;
mod launch;
mod limits;
mod probe;
mod process;
mod runner;
mod sample;
mod status;
mod watch;
mod wire;
mod worker;

pub use choice::Fit;
pub use config::{
    Adapter, Loss, Postprocessor, PythonRelease, RunnerSpec, SupervisorConfig, TokenizerFile, Training,
    token_length,
};
pub use error::{ConfigError, InferError, ProbeError, StartError};
pub use fieldmark_gpus::{Device, Gpu, Machine, Memory, NoDevice, WSL_NODE};
pub use fieldmark_proto::v1::RunnerFailureCode as FailureCode;
pub use fieldmark_protocol::Runtime;
pub use fieldmark_results::isolation::{FileAccess, Isolation, IsolationLevel, Sandbox};
pub use isolation::{IsolationPolicy, LayerProbe, isolation_from_environment, probe_isolation};
pub use language::{Answers, Endpoint, LanguageRelease, Listener, LlamaServer, NoLlamaServer};
pub use limits::{Limits, default_threads};
pub use probe::{probe_gpu, probe_runtime};
pub use runner::{Generator, Runner};
pub use status::{EscapeCheck, Pause, RunnerState, RunnerStatus};
pub use worker::{ChunkResult, ForwardResult, STATELESS_STRING_BYTES_MAX, output_bytes_max};
