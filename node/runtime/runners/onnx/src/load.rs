//! From streamed bytes to a session, or why they are none.

use crate::device_memory::Stream;
use crate::model::OnnxModel;
use crate::{forests, hidden, thrown, tokens};
use fieldmark_proto::onnx;
use fieldmark_sandbox::{Device, Failure, FailureCode, RunnerLoad};
use fieldmark_trees::Extracted;
use ort::environment::Environment;
use ort::ep::CPU;
use ort::logging::LogLevel;
use ort::session::Session;
use ort::session::builder::GraphOptimizationLevel;
use std::io::Read;

/// How sessions are made.
#[derive(Clone, Debug, Default)]
pub(crate) struct Settings {
    /// Threads within one operation.
    pub(crate) threads: u32,
    /// Where to compute.
    pub(crate) device: Device,
    /// Whether the layers hide the other GPUs.
    pub(crate) is_isolated: bool,
    /// Most bytes of GPU memory.
    pub(crate) gpu_memory_bytes_max: Option<u64>,
    /// Whether the process will fork for each request.
    pub(crate) forks: bool,
    /// Whether the graph was found stateless.
    pub(crate) is_stateless: bool,
    /// The CUDA stream on which the registered allocator zeroes memory, if there is one.
    pub(crate) stream: Option<Stream>,
}

/// Loads the model that `artifact` yields.
pub(crate) fn load(
    environment: &Environment,
    settings: &Settings,
    artifact: &mut dyn Read,
    request: &RunnerLoad,
) -> Result<OnnxModel, Failure> {
    // A buffer that doubles would take up to twice the model's size of the memory limit. If this fails, so does reading.
    let mut bytes = Vec::new();
    let _ = bytes.try_reserve_exact(usize::try_from(request.artifact_bytes).unwrap_or(0));
    artifact
        .read_to_end(&mut bytes)
        .map_err(|error| Failure::new(FailureCode::Protocol, format!("receiving the artifact: {error}")))?;
    if let Some(message) = no_model(&bytes) {
        return Err(Failure::new(FailureCode::Artifact, message));
    }
    let elsewhere = onnx::outside(&bytes).map_err(|error| {
        Failure::new(
            FailureCode::Artifact,
            format!("the artifact is not an ONNX model: {error}"),
        )
    })?;
    if let Some(found) = elsewhere {
        let file = found.file.as_deref().unwrap_or("an unnamed file");
        return Err(Failure::new(
            FailureCode::Artifact,
            format!(
                "the model stores weights in an external file ({file}), which runners cannot open; save it as one file with \
                 onnx.save_model(model, path, save_as_external_data=False)"
            ),
        ));
    }
    let is_hidden = !request.hidden_layer.is_empty();
    if is_hidden {
        hidden::expose(&mut bytes, &request.hidden_layer);
    }
    let session = session(environment, settings, &bytes).map_err(|error| {
        let failure = thrown(FailureCode::Artifact, &error);
        match failure.code {
            FailureCode::Artifact => Failure::new(
                FailureCode::Artifact,
                format!(
                    "the artifact is not an ONNX model that this runtime can load: {}",
                    failure.message
                ),
            ),
            _ => failure,
        }
    })?;
    let tokenizer = tokens::load(request, &session)?;
    let (inputs, outputs) = (&request.input_names, &request.output_names);
    let mut model = match is_hidden {
        true => OnnxModel::of_hidden_layer(session, tokenizer, inputs, outputs.first())?,
        false => OnnxModel::new(session, tokenizer, inputs, outputs)?,
    };
    // Splitting can change the outputs of a dynamically quantised model, and all contributors to a task must compute the same.
    model.is_batchable &= !settings.forks;
    Ok(model)
}

/// What the first bytes say, if they are certainly no ONNX model.
fn no_model(bytes: &[u8]) -> Option<String> {
    let found = match bytes {
        [] => "it is empty",
        [0x80, ..] => "it looks like a Python pickle, which can run code and is never loaded",
        [b'P', b'K', 3, 4, ..] => {
            "it is a zip archive; for a TorchScript module, set the runtime to torchscript"
        }
        _ => return None,
    };
    Some(format!("the artifact is not an ONNX model: {found}"))
}

/// A session of `model`.
pub(crate) fn session(environment: &Environment, settings: &Settings, model: &[u8]) -> ort::Result<Session> {
    let threads = usize::try_from(settings.threads.max(1)).unwrap_or(1);
    let mut builder = Session::builder(environment)?
        .with_intra_threads(threads)?
        .with_inter_threads(1)?
        .with_intra_op_spinning(false)?;
    if settings.forks || settings.is_stateless {
        // Each fork would copy what it writes to of an arena, and an arena's blocks are not zeroed.
        let processor = CPU::default().with_arena_allocator(false).build();
        builder = builder.with_execution_providers([processor])?;
    }
    if settings.is_stateless {
        // The optimiser would run other kernels than those that were checked, and logging would slow failing records.
        builder = builder
            .with_optimization_level(GraphOptimizationLevel::Disable)?
            .with_log_level(LogLevel::Fatal)?;
        // A memory pattern would lay tensors out differently once a shape has been seen. Within a run, ONNX Runtime still reuses
        // buffers by a plan that is fixed at load time, so they hold only that record's values.
        builder = builder.with_memory_pattern(false)?.with_flush_to_zero()?;
    }
    if settings.stream.is_some() {
        builder = builder.with_env_allocators()?.with_deterministic_compute(true)?;
    }
    if let Some(provider) = crate::gpu::execution(settings) {
        builder = builder.with_execution_providers([provider.error_on_failure()])?;
    }
    // The time bounds of isolated mode are those of ONNX Runtime's own kernel.
    let is_plain = settings.device == Device::Cpu && !settings.forks && !settings.is_stateless;
    match is_plain.then(|| fieldmark_trees::extract(model)).flatten() {
        Some(Extracted { model, forests }) => builder
            .with_operators(forests::domain(forests, threads)?)?
            .commit_from_memory(&model),
        None => builder.commit_from_memory(model),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::warm_up::product;

    #[test]
    fn what_is_certainly_no_model_is_named() {
        for (bytes, sign) in [
            (&b""[..], "empty"),
            (b"\x80\x02}q", "pickle"),
            (b"PK\x03\x04", "torchscript"),
        ] {
            assert!(no_model(bytes).is_some_and(|message| message.contains(sign)));
        }
        assert_eq!(no_model(&product()), None);
    }
}
