//! Which layers of isolation this machine offers, which runtimes work on it, and how to get what is missing.

use crate::layer::{LayerProbe, hint};
use crate::{
    Answers, Device, FailureCode, LanguageRelease, Limits, LlamaServer, ProbeError, PythonRelease, Runner,
    RunnerSpec, Runtime, StartError, SupervisorConfig, cgroup,
};
use std::process::Stdio;
use tokio::process::Command;

/// Tries each layer in a process of its own and reports. Nothing on the machine is changed.
///
/// # Errors
/// If the launcher cannot be executed or is of another version.
pub async fn probe_isolation(config: &SupervisorConfig) -> Result<Vec<LayerProbe>, ProbeError> {
    let program = &config.launcher;
    let output = Command::new(program)
        .arg("probe")
        .stdin(Stdio::null())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .output()
        .await
        .map_err(|source| ProbeError::Spawn {
            program: program.clone(),
            source,
        })?;
    let lines = String::from_utf8_lossy(&output.stdout);
    let probes: Option<Vec<_>> = lines.lines().map(parse).collect();
    let probes = probes.map(|mut probes| {
        probes.push(cgroup::probe());
        probes
    });
    probes
        .filter(|probes| probes.len() > 1)
        .ok_or_else(|| ProbeError::Answer {
            program: program.clone(),
            line: lines.into_owned(),
        })
}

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

fn parse(line: &str) -> Option<LayerProbe> {
    let mut fields = line.splitn(4, '\t');
    let (layer, required, available) = (fields.next()?, fields.next()?, fields.next()?);
    let available = available == "yes";
    Some(LayerProbe {
        layer: layer.to_owned(),
        required: required == "required",
        available,
        detail: fields.next()?.to_owned(),
        hint: if available {
            None
        } else {
            hint(layer).map(str::to_owned)
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_layer_comes_with_a_hint() {
        let probe = parse("landlock\trequired\tno\tnot built into this kernel").unwrap();
        assert!(!probe.available && probe.required);
        assert!(probe.hint.unwrap().contains("5.13"));
        assert_eq!(parse("landlock\trequired\tyes\tversion 7").unwrap().hint, None);
        assert_eq!(parse("what?"), None);
    }
}
