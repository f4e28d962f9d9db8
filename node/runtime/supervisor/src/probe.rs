//! Which runtimes work on this machine, and how to get what is missing.

use crate::{
    Answers, Device, FailureCode, LanguageRelease, Limits, LlamaServer, PythonRelease, Runner, RunnerSpec,
    Runtime, StartError, SupervisorConfig,
};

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

/// Starts the runner of a runtime on a GPU, without a model; says why it does not reach it. The runner for Python is only given the
/// device: whether a model can use it depends on its requirements.
///
/// # Errors
/// What is missing, and how to get it.
pub async fn probe_gpu(config: &SupervisorConfig, runtime: Runtime, device: Device) -> Result<(), String> {
    let mut config = config.clone();
    config.limits.device = device;
    let (name, nothing) = ("no model", config.launcher.clone());
    let spec = match runtime {
        Runtime::Gguf => {
            let release = LanguageRelease {
                server: LlamaServer::find().map_err(|error| error.to_string())?,
                weights: vec![nothing],
                adapters: Vec::new(),
                answers: Answers::Vector,
                context: 1,
                slots: 1,
                private_limits: Limits::default(),
            };
            RunnerSpec::language(name, release)
        }
        // The launcher stands for the interpreter, and ends at once.
        Runtime::Python | Runtime::Transformers => {
            let release = PythonRelease {
                package: nothing.clone(),
                entry: String::new(),
                environment: None,
                interpreter: nothing,
            };
            RunnerSpec::python(name, release)
        }
        runtime => return probe_runtime(&config, runtime).await,
    };
    let is_python = spec.python.is_some();
    match Runner::start(&config, spec).await {
        Ok(runner) => {
            runner.shutdown().await;
            Ok(())
        }
        Err(StartError::Rejected {
            code: FailureCode::Device,
            message,
            ..
        }) => Err(message),
        // It got as far as the file that is no model.
        Err(StartError::Crashed { cause, .. }) if is_python || cause.contains("model") => Ok(()),
        Err(other) => Err(other.to_string()),
    }
}
