//! Which runtimes work on this machine, and how to get what is missing.

use crate::{Device, FailureCode, Runner, RunnerSpec, Runtime, StartError, SupervisorConfig};

/// Starts the runner of a runtime on a file that is no model; says why it did not come as far as reading it.
///
/// # Errors
/// What is missing, for a person.
pub async fn probe_runtime(config: &SupervisorConfig, runtime: Runtime) -> Result<(), String> {
    let spec = RunnerSpec::new("no model", runtime, &config.launcher);
    match Runner::start(config, spec).await {
        Ok(runner) => {
            runner.shutdown().await;
            Ok(())
        }
        Err(StartError::Rejected {
            code: FailureCode::Device,
            message: cause,
            ..
        })
        | Err(StartError::Crashed { cause, .. }) => Err(cause),
        Err(StartError::Rejected { .. }) => Ok(()),
        Err(other) => Err(other.to_string()),
    }
}

/// Starts `spec` on a GPU. A spec in Python must load, and starts the device while it does. Other runners start the device before
/// they read their artifact, so theirs need not be a model.
///
/// # Errors
/// Why the device did not start, and the fix.
pub async fn probe_gpu(config: &SupervisorConfig, spec: RunnerSpec, device: Device) -> Result<(), String> {
    let mut limits = spec.limits.clone().unwrap_or_else(|| config.limits.clone());
    limits.device = device;
    let (is_python, is_server) = (spec.python.is_some(), spec.language.is_some());
    match Runner::start(config, spec.limits(limits)).await {
        Ok(runner) => {
            runner.shutdown().await;
            Ok(())
        }
        Err(StartError::Rejected {
            code: FailureCode::Artifact,
            ..
        }) if !is_python => Ok(()),
        // `llama-server` checks its device first, and then exits because the file is not a model.
        Err(StartError::Crashed { cause, .. }) if is_server && cause.contains("model") => Ok(()),
        Err(StartError::Rejected { message: cause, .. } | StartError::Crashed { cause, .. }) => Err(cause),
        Err(other) => Err(other.to_string()),
    }
}
