//! A release whose device is [`Device::Auto`]: started on the first GPU that takes it, else on the processor, with a word of why.
//! One whose device was named stays there or fails.

use fieldmark_tensors::Tensor;

use super::{ForwardResult, Worker};
use crate::choice::{Choice, choose};
use crate::status::SharedStatus;
use crate::{Device, InferError, Limits, Machine, RunnerSpec, Runtime, StartError, SupervisorConfig};

/// What libtorch says of a module that makes tensors on the processor, as tracing there writes them down. It loads on a GPU, and
/// fails when it is asked.
const TRACED_ELSEWHERE: [&str; 2] = ["on the same device", "and weight type (torch."];

impl Worker {
    /// Starts the first process where the limits say, or where it is chosen.
    pub(crate) async fn start_chosen(
        config: SupervisorConfig,
        spec: RunnerSpec,
        limits: Limits,
        status: SharedStatus,
    ) -> Result<Self, StartError> {
        if limits.device != Device::Auto {
            return Self::start(config, spec, limits, status).await;
        }
        let (of, within) = (spec.clone(), limits.clone());
        let choice = tokio::task::spawn_blocking(move || choose(&Machine::here(), &of, &within));
        let Choice { gpus, reasons } = choice.await.unwrap_or_default();
        let on = |device: Device, choice: Option<String>| {
            status.update(|status| (status.limits.device, status.choice) = (device, choice));
            let limits = Limits {
                device,
                ..limits.clone()
            };
            Box::pin(Self::start(config.clone(), spec.clone(), limits, status.clone()))
        };
        let mut failures = Vec::new();
        for (device, words) in gpus {
            match on(device, Some(words)).await {
                Ok(worker) => return Ok(worker),
                Err(error) => failures.push(not_started(device, &spec.name, &error)),
            }
        }
        let why = [failures, reasons].concat().join(". ");
        on(
            Device::Cpu,
            (!why.is_empty()).then(|| format!("on the CPU: {why}")),
        )
        .await
    }

    /// Runs the release once; on the processor from here on, if it turns out not to run on the GPU that was chosen for it.
    pub(crate) async fn infer_chosen(&mut self, inputs: Vec<Tensor>) -> Result<ForwardResult, InferError> {
        let device = self.limits.device;
        if device == Device::Cpu || self.spec.runtime != Runtime::TorchScript {
            return self.infer(inputs).await;
        }
        let outcome = self.infer(inputs.clone()).await;
        let is_traced_elsewhere = matches!(&outcome, Err(InferError::Rejected { message, .. })
            if TRACED_ELSEWHERE.iter().any(|sign| message.contains(sign)));
        if !is_traced_elsewhere || self.shared_status.read().choice.is_none() {
            return outcome;
        }
        let choice =
            format!("on the CPU: it was traced on the CPU, and creates tensors that are not on {device}");
        tracing::warn!("{} now runs {choice}", self.spec.name);
        self.discard().await;
        self.limits.device = Device::Cpu;
        self.shared_status
            .update(|status| (status.limits.device, status.choice) = (Device::Cpu, Some(choice)));
        self.infer(inputs).await
    }
}

fn not_started(device: Device, name: &str, error: &StartError) -> String {
    let told = error.to_string();
    let cause = told.strip_prefix(&format!("release {name}: ")).unwrap_or(&told);
    match cause.starts_with(&device.to_string()) {
        true => cause.to_owned(),
        false => format!("{device} failed: {cause}"),
    }
}
