//! What can be served: a release or a package, how to run it, and how many requests at once.

use std::sync::Arc;
use std::time::Duration;

use fieldmark_tensors::{PARAMETERS, Tensor, TensorSpec};

use crate::{Backend, Observer, Pipeline, Recorder};

/// A model in one version, ready to be started.
#[derive(Debug, Clone)]
pub struct Servable {
    /// The model's name, as clients ask for it.
    pub name: String,
    pub version: String,
    /// What runs it, such as `torchscript` or `onnx`.
    pub platform: String,
    /// What it takes.
    pub inputs: Vec<TensorSpec>,
    /// What it returns; empty: whatever it returns is passed on as it comes.
    pub outputs: Vec<TensorSpec>,
    /// Names of its classes, in the order of its scores; empty for none.
    pub labels: Vec<String>,
    /// What answers.
    pub backend: Arc<dyn Backend>,
    /// How many requests at once.
    pub options: PoolOptions,
    /// Told of every answered request.
    pub observer: Option<Arc<dyn Observer>>,
    /// Records its requests, on a server with [`ServerOptions::feedback`](crate::ServerOptions::feedback).
    pub recorder: Option<Arc<dyn Recorder>>,
    /// Without it, the model takes only tensors, and none of the [`MODEL_PARAMETERS`](crate::MODEL_PARAMETERS).
    pub pipeline: Option<Arc<dyn Pipeline>>,
}

/// How requests to one model are queued, put together and spread.
#[derive(Debug, Clone)]
pub struct PoolOptions {
    /// Runner processes. Default: 1; at least 1. Each holds the whole model in memory.
    pub replicas: usize,
    /// Most records that run at once, taken from several requests. Default: 1, which puts nothing together.
    /// More changes nothing for models whose inputs and outputs do not all have -1 as their first size.
    pub batch_max: usize,
    /// How long a request may wait for others to run with. Default: 0; requests that wait anyway are put
    /// together.
    pub batch_delay: Duration,
    /// Requests that may wait; one more is refused. Default: 256; at least 1.
    pub queue_max: usize,
    /// Longest time from a request's arrival to its answer. Default: 30 s.
    pub request_timeout: Duration,
    /// Run once on each replica before it is asked by anybody. Default: none.
    pub warm_up: Vec<Tensor>,
}

impl Default for PoolOptions {
    fn default() -> Self {
        Self {
            replicas: 1,
            batch_max: 1,
            batch_delay: Duration::ZERO,
            queue_max: 256,
            request_timeout: Duration::from_secs(30),
            warm_up: Vec::new(),
        }
    }
}

impl PoolOptions {
    /// For callers in this process, who wait as long as it takes: no request is refused because others wait, and each has
    /// the time that the runner's own limits say, from when the runner gets it.
    #[must_use]
    pub fn patient() -> Self {
        Self {
            queue_max: usize::MAX,
            request_timeout: Duration::MAX,
            ..Self::default()
        }
    }
}

impl Servable {
    /// `name@version`.
    #[must_use]
    pub fn title(&self) -> String {
        format!("{}@{}", self.name, self.version)
    }

    /// Whether an input is the optional [`PARAMETERS`], and not one that the model declares.
    pub(crate) fn is_parameters(&self, input: &Tensor) -> bool {
        input.name == PARAMETERS
            && self.platform == "transformers"
            && self.inputs.iter().all(|spec| spec.name != PARAMETERS)
    }

    /// Most records that run at once: 1 where requests cannot be put together.
    #[must_use]
    pub fn batch_max(&self) -> usize {
        if self.is_by_record() {
            self.options.batch_max.max(1)
        } else {
            1
        }
    }

    /// Whether the first size of every input and output is the number of records: all of them are -1.
    #[must_use]
    pub fn is_by_record(&self) -> bool {
        let free = |specs: &[TensorSpec]| specs.iter().all(|spec| spec.shape.first() == Some(&-1));
        free(&self.inputs) && free(&self.outputs) && !self.inputs.is_empty() && !self.outputs.is_empty()
    }
}
