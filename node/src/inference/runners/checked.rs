//! Runs ONNX graphs on private texts and images without a fork for each record, if this node finds them stateless in every size
//! class. Nothing that the vendor declares is trusted.
//!
//! A chunk of records passes three stages, which never overlap because the first has time limits: the tokenizer, the graph and the
//! postprocessor.

mod classes;
#[cfg(test)]
mod tests;
mod timing;

use std::sync::Arc;
use std::time::Duration;

use fieldmark_package::VectorModel;
use fieldmark_protocol::{RecordId, Runtime};
use fieldmark_serving::{Backend, Doing, Failure, Instance, Kind, Model, Refusal, Remedy, Servable};
use fieldmark_supervisor::{ChunkResult, Device, Postprocessor, Runner, RunnerSpec, RunnerStatus};
use fieldmark_supervisor::{SupervisorConfig, default_threads};
use fieldmark_tensors::size_class::BySize;
use fieldmark_tensors::{Arena, Tensor};

use self::classes::Classes;
use self::timing::Timing;
use super::stateless::{first_row, require_time_bounds};
use super::{Runners, ask_patiently, load};
use crate::inference::largest::Largest;
use crate::support::spawn_blocking;

/// The tokenizer's time limit may grow to the room of a record divided by this.
const TOKENIZER_ROOM_DIVISOR: u32 = 2;

/// A loaded graph that has passed the check.
#[derive(Debug)]
pub struct CheckedModel {
    /// Takes requests of one row. A call takes at most the sum of their allowances, plus `tail`.
    pub model: Model,
    /// The time of a request, by its size.
    pub allowance: BySize<Duration>,
    /// The time in each call during which workers start, or wait for the last record.
    pub tail: Duration,
    /// Its outputs on a public record.
    pub outputs: Vec<Tensor>,
    /// Where it runs: `cpu`, `cuda:0`, …
    pub device: String,
    /// Why it runs on the CPU although a GPU was requested.
    pub device_note: Option<String>,
}

impl Runners {
    /// Checks, loads and times a release, or its `backbone`.
    ///
    /// # Errors
    /// The reason why it needs a process per record.
    pub async fn checked(
        &self,
        id: RecordId,
        backbone: Option<VectorModel>,
        largest: &Largest,
        room: Duration,
    ) -> Result<CheckedModel, String> {
        let checked = self.check_and_load(id, backbone, largest, room).await;
        let note = match (&checked, self.config().limits.device) {
            (Ok(model), _) => model.device_note.clone(),
            (Err(reason), device @ Device::Cuda(_)) => {
                Some(format!("it runs on the CPU instead of {device}: {reason}"))
            }
            (Err(_), _) => None,
        };
        let mut notes = crate::support::lock(&self.device_notes);
        notes.remove(&id);
        notes.extend(note.map(|note| (id, note)));
        drop(notes);
        checked
    }

    /// The warning that a release did not get the requested GPU when it was last checked.
    #[must_use]
    pub fn device_warning(&self, id: RecordId) -> Option<String> {
        let note = crate::support::lock(&self.device_notes).get(&id).cloned()?;
        let release = self.release(id).ok()?;
        Some(format!("{}@{}: {note}", release.name, release.version))
    }

    fn check_and_load<'a>(
        &'a self,
        id: RecordId,
        backbone: Option<VectorModel>,
        largest: &'a Largest,
        room: Duration,
    ) -> Doing<'a, Result<CheckedModel, String>> {
        // Without its type erased, the future nests deeper than the compiler's recursion limit.
        Box::pin(async move {
            let release = self.release(id).map_err(|error| error.message)?;
            if release.runtime != Runtime::Onnx {
                return Err("it is not an ONNX model".to_owned());
            }
            require_time_bounds()?;
            let sample = self.sample(&release).map_err(|error| error.message)?;
            let sample = first_row(&release, &sample, usize::MAX);
            let sample = sample.ok_or("its manifest does not give its inputs a fixed size")?;
            let spec = match &backbone {
                Some(backbone) => backbone.spec.clone(),
                None => Box::pin(self.spec(id)).await.map_err(|error| error.message)?,
            };
            let release = backbone.map_or(release, |backbone| backbone.release);
            let servable = self.builder.answered_by(spec.clone(), &release);
            let views = u32::try_from(largest.views.max(1)).unwrap_or(u32::MAX);
            let spec = RunnerSpec {
                record_room: room / views / TOKENIZER_ROOM_DIVISOR,
                ..spec
            };
            Box::pin(CheckedModel::load(
                self.config(),
                &spec,
                servable,
                sample,
                largest,
            ))
            .await
        })
    }
}

impl CheckedModel {
    /// Replaces the backend of `servable`. `sample` is one public record.
    async fn load(
        config: &SupervisorConfig,
        spec: &RunnerSpec,
        servable: Servable,
        sample: Vec<Tensor>,
        largest: &Largest,
    ) -> Result<Self, String> {
        let classes = Box::pin(Classes::check(config, spec, &sample, largest)).await?;
        let limits = spec.limits.as_ref().unwrap_or(&config.limits);
        let start = |allows_gpu| -> Doing<'_, Result<Arc<dyn Instance>, String>> {
            let spec = RunnerSpec {
                allows_gpu,
                workers: if allows_gpu {
                    1
                } else {
                    limits.threads.min(default_threads())
                },
                ..classes.graph_spec(spec)
            };
            Box::pin(async move {
                let runner = Runner::start(config, spec).await;
                Ok(Arc::new(runner.map_err(|error| error.to_string())?) as Arc<dyn Instance>)
            })
        };
        let placed = Placement::choose(limits.device, &classes, start).await?;
        if let Some(note) = &placed.device_note {
            tracing::warn!(release = %spec.name, "{note}");
        }
        let postprocessing = placed.timing.postprocessing(spec.postprocessor.clone()).await?;
        let allowance = classes.allowance(&placed.timing.allowance);
        let device = placed.graph.status().device;
        let backend = Arc::new(Stages {
            classes: Arc::new(classes),
            graph: placed.graph,
            postprocessor: spec.postprocessor.clone(),
        });
        let model = load(Servable { backend, ..servable })
            .await
            .map_err(|error| error.message)?;
        Ok(Self {
            outputs: ask_patiently(&model, &sample)
                .await
                .map_err(|error| error.message)?,
            model,
            allowance: allowance.map(|time| *time + postprocessing),
            tail: placed.timing.tail,
            device,
            device_note: placed.device_note,
        })
    }
}

/// A graph on the device on which it was timed, and stays.
struct Placement {
    graph: Arc<dyn Instance>,
    timing: Timing,
    device_note: Option<String>,
}

impl Placement {
    /// Uses a requested GPU if it passes the self-test, and otherwise the CPU. `start` takes whether to use the GPU.
    async fn choose<'a>(
        device: Device,
        classes: &Classes,
        start: impl Fn(bool) -> Doing<'a, Result<Arc<dyn Instance>, String>>,
    ) -> Result<Self, String> {
        let reason = match device {
            Device::Cpu | Device::Auto => None,
            Device::Amd(_) | Device::Intel(_) => Some("isolated mode supports only NVIDIA GPUs".to_owned()),
            Device::Cuda(_) => {
                Timing::run_once(&*start(false).await?, classes).await?;
                match Self::timed(start(true).await, classes, true).await {
                    Ok(placed) => return Ok(placed),
                    Err(reason) => Some(reason),
                }
            }
        };
        let mut placed = Self::timed(start(false).await, classes, false).await?;
        placed.device_note = reason.map(|reason| format!("it runs on the CPU instead of {device}: {reason}"));
        Ok(placed)
    }

    async fn timed(
        started: Result<Arc<dyn Instance>, String>,
        classes: &Classes,
        is_on_gpu: bool,
    ) -> Result<Self, String> {
        let graph = started?;
        let mut timing = Timing::measure(&*graph, classes).await?;
        if is_on_gpu {
            timing.self_test(&*graph, classes).await?;
        }
        Ok(Self {
            graph,
            timing,
            device_note: None,
        })
    }
}

/// The running stages of a checked model.
#[derive(Debug, Clone)]
struct Stages {
    classes: Arc<Classes>,
    graph: Arc<dyn Instance>,
    postprocessor: Option<Arc<dyn Postprocessor>>,
}

impl Stages {
    /// Fails only if a process that forks has ended, which no record can cause.
    async fn run(&self, records: Vec<Vec<Tensor>>) -> Result<ChunkResult, Failure> {
        let mut result = self.graph.ask_each(self.classes.inputs(records).await?).await?;
        for slot in &mut result.outputs {
            if let Some(postprocessor) = self.postprocessor.clone()
                && let Some(outputs) = slot.take()
            {
                let applied = spawn_blocking(move || postprocessor.apply(&outputs, 1)).await;
                *slot = applied.ok().and_then(Result::ok);
            }
        }
        Ok(result)
    }
}

impl Backend for Stages {
    fn start(&self, _arena: Option<Arena>) -> Doing<'_, Result<Box<dyn Instance>, Failure>> {
        Box::pin(std::future::ready(
            Ok(Box::new(self.clone()) as Box<dyn Instance>),
        ))
    }
}

impl Instance for Stages {
    fn ask(&self, inputs: Vec<Tensor>) -> Doing<'_, Result<Vec<Tensor>, Refusal>> {
        Box::pin(async move {
            let refused = |failure| Refusal {
                failure,
                remedy: Remedy::Nothing,
            };
            let outputs = self
                .run(vec![inputs])
                .await
                .map_err(refused)?
                .outputs
                .pop()
                .flatten();
            outputs.ok_or_else(|| refused(Failure::new(Kind::Model, "the model failed on its input")))
        })
    }

    fn ask_each(&self, records: Vec<Vec<Tensor>>) -> Doing<'_, Result<ChunkResult, Failure>> {
        Box::pin(self.run(records))
    }

    fn status(&self) -> RunnerStatus {
        self.graph.status()
    }

    fn close(&self) -> Doing<'_, ()> {
        Box::pin(async move {
            if let Some(tokenizer) = &self.classes.tokenizer {
                tokenizer.close().await;
            }
            self.graph.kill().await;
        })
    }

    fn abandon(&self) {
        if let Some(tokenizer) = &self.classes.tokenizer {
            tokenizer.abandon();
        }
        self.graph.abandon();
    }
}
