//! The checks of `llama-server`, transformers and GPUs. None is required: every model runs on the processor.

mod probes;

use std::path::Path;

use fieldmark_package::transformers::Installation;
use fieldmark_supervisor::{Gpu, LlamaServer, Machine, Memory, SupervisorConfig, WSL_NODE, probe_gpu};

use self::probes::Probes;
use super::Check;
use crate::commands::block_on;
use crate::text;

const SERVER: &str = "llama-server";

/// Which program runs models in GGUF.
pub(super) fn llama_server() -> Check {
    let server = match LlamaServer::find() {
        Ok(server) => server,
        Err(error) => return failed(SERVER, &error.to_string()),
    };
    let program = server.program.display();
    match server.version() {
        Some(version) => Check::good(SERVER, format!("{program}, version {version}")).optional(),
        None => failed(
            SERVER,
            &format!("{program} does not report its version; start it in a terminal to see what is missing"),
        ),
    }
}

/// Whether the packages that run Transformers models are installed.
pub(super) fn transformers() -> Check {
    const NAME: &str = "transformers";
    match Installation::find(Path::new("python3")) {
        Ok(installed) => Check::good(NAME, format!("version {}", installed.version())).optional(),
        Err(error) => failed(NAME, &error.to_string()),
    }
}

/// Each GPU, and which of the installed runtimes can start it. Without `config`, none can.
pub(super) fn gpus(config: Option<&SupervisorConfig>) -> anyhow::Result<Vec<Check>> {
    let machine = Machine::here();
    let mut checks = Vec::new();
    match config {
        Some(config) if !machine.gpus.is_empty() => {
            let probes = Probes::new(config)?;
            for gpu in &machine.gpus {
                checks.extend(probed(gpu, config, &probes)?);
            }
        }
        _ => checks.extend(machine.gpus.iter().map(|gpu| described(gpu, &[]))),
    }
    checks.extend(machine.unmatched_warning().map(|warning| failed("GPU", &warning)));
    for name in &machine.unreached {
        let fix = "install its driver; in a container, pass through the device nodes (Docker: --gpus all, or --device \
             /dev/dri --device /dev/kfd)";
        checks.push(Check::bad("GPU", format!("{name} has no device node"), Some(fix)).optional());
    }
    if checks.is_empty() {
        let memory = machine
            .memory_bytes
            .map(|bytes| format!(", with {} of memory", text::bytes(bytes)));
        let none = match Path::new(WSL_NODE).exists() {
            true => "no NVIDIA GPU, and other GPUs are unsupported in WSL2",
            false => "none",
        };
        let detail = format!("{none}; models run on the CPU{}", memory.unwrap_or_default());
        checks.push(Check::good("GPU", detail).optional());
    }
    Ok(checks)
}

/// The line of one GPU, followed by a warning for each runtime that cannot start it.
fn probed(gpu: &Gpu, config: &SupervisorConfig, probes: &Probes) -> anyhow::Result<Vec<Check>> {
    let (mut reaching, mut checks) = (Vec::new(), Vec::new());
    for (runtime, spec) in &probes.specs {
        let started = match spec.clone() {
            Ok(spec) => block_on(Box::pin(probe_gpu(config, spec, gpu.device)))?,
            Err(cause) => Err(cause),
        };
        match started {
            Ok(()) => reaching.push(*runtime),
            Err(cause) => {
                let own = format!("{} is unavailable: ", gpu.device);
                let name = format!("GPU {} for {runtime}", gpu.device);
                checks.push(failed(&name, cause.strip_prefix(&own).unwrap_or(&cause)));
            }
        }
    }
    checks.insert(0, described(gpu, &reaching));
    Ok(checks)
}

fn described(gpu: &Gpu, reaching: &[&str]) -> Check {
    let memory = match gpu.memory {
        Memory::Own { bytes, free_bytes } => format!(
            "{} of memory, {} free",
            text::bytes(bytes),
            text::bytes(free_bytes)
        ),
        Memory::Shared => "shares system memory".to_owned(),
        Memory::Unknown => "memory size not reported by the driver".to_owned(),
    };
    let (name, what) = (format!("GPU {}", gpu.device), format!("{}, {memory}", gpu.name));
    match reaching {
        [] => Check::bad(&name, format!("{what}; no runtime can use it"), None),
        _ => Check::good(&name, format!("{what}; usable by {}", reaching.join(", "))),
    }
    .optional()
}

/// A warning from a message that ends with its fix, after the last semicolon.
fn failed(name: &str, message: &str) -> Check {
    match message.rsplit_once("; ") {
        Some((detail, fix)) => Check::bad(name, detail, Some(fix)),
        None => Check::bad(name, message, None),
    }
    .optional()
}
