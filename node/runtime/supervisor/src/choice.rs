//! Where a release fits, and which GPUs are tried for one whose device is [`Device::Auto`].
//!
//! Sizes are estimates from its files. Whether a runtime reaches a GPU is not guessed: the worker starts it there
//! (`worker/chosen.rs`).

use crate::{Device, Gpu, Limits, Machine, Memory, RunnerSpec, Runtime};
use std::cmp::Reverse;
use std::path::Path;

/// A model takes its files, this part of them more for what it computes, and [`FRAMEWORK_BYTES`].
const WORK_PART: u64 = 5;
const FRAMEWORK_BYTES: u64 = 512 << 20;
/// Least memory of a GPU that is worth a part of a language model: `llama-server` leaves one GiB free.
const PART_BYTES_MIN: u64 = 2 << 30;

/// What shows that a Python environment can compute on a GPU of NVIDIA, AMD or Intel.
const FOR_NVIDIA: [&str; 5] = [
    "torch/lib/libtorch_cuda.so",
    "onnxruntime/capi/libonnxruntime_providers_cuda.so",
    "nvidia/cudnn",
    "nvidia/cublas",
    "cupy",
];
const FOR_AMD: [&str; 2] = [
    "torch/lib/libtorch_hip.so",
    "onnxruntime/capi/libonnxruntime_providers_migraphx.so",
];
const FOR_INTEL: [&str; 3] = [
    "torch/lib/libtorch_xpu.so",
    "onnxruntime/capi/libonnxruntime_providers_openvino.so",
    "openvino",
];

/// The best place of a machine that a release fits into, when nothing else runs there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fit {
    Gpu(Device),
    /// Some layers of a language model on this GPU, the others in the processor's memory.
    Partly(Device),
    Processor,
    TooLarge,
}

impl Fit {
    /// For a release whose files have `size_bytes`; nothing if the machine's memory is unknown.
    #[must_use]
    pub fn of(machine: &Machine, runtime: &Runtime, size_bytes: u64) -> Option<Self> {
        let (needed, memory) = (Self::needed_bytes(size_bytes), machine.memory_bytes?);
        let gpus = machine.gpus.iter().filter(|gpu| is_for(runtime, gpu.device));
        let sized = gpus.filter_map(|gpu| match gpu.memory {
            Memory::Own { bytes, .. } => Some((gpu.device, bytes)),
            _ => None,
        });
        Some(match sized.min_by_key(|(_, bytes)| Reverse(*bytes)) {
            Some((device, bytes)) if needed <= bytes => Self::Gpu(device),
            Some((device, bytes)) if is_divided(runtime, bytes) && needed - bytes <= memory => {
                Self::Partly(device)
            }
            _ if needed <= memory => Self::Processor,
            _ => Self::TooLarge,
        })
    }

    /// About how much memory such a release takes.
    #[must_use]
    pub const fn needed_bytes(size_bytes: u64) -> u64 {
        size_bytes
            .saturating_add(size_bytes / WORK_PART)
            .saturating_add(FRAMEWORK_BYTES)
    }
}

/// The GPUs to try, the likeliest first, each with the words for it; and why others are not tried.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Choice {
    pub(crate) gpus: Vec<(Device, String)>,
    pub(crate) reasons: Vec<String>,
}

/// One GPU of each maker at most, that with the most free memory: what keeps a runtime from one keeps it from the others.
pub(crate) fn choose(machine: &Machine, spec: &RunnerSpec, limits: &Limits) -> Choice {
    let free = |gpu: &Gpu| match gpu.memory {
        Memory::Own { free_bytes, .. } => Some(free_bytes),
        _ => None,
    };
    let mut gpus: Vec<&Gpu> = machine.gpus.iter().collect();
    gpus.sort_by_key(|gpu| (gpu.memory == Memory::Shared, Reverse(free(gpu))));
    let needed = Fit::needed_bytes(size_bytes(spec));
    let (mut choice, mut makers) = (Choice::default(), Vec::new());
    for gpu in gpus {
        let device = gpu.device;
        if makers.contains(&device.maker()) {
            continue;
        }
        makers.push(device.maker());
        let room = free(gpu).into_iter().chain(limits.gpu_memory_bytes_max).min();
        let lacking = room.filter(|room| *room < needed);
        let reason = match lacking {
            _ if !is_for(&spec.runtime, device) => format!("TorchScript does not run on {device}"),
            _ if !has_library(spec, device) && spec.adapter.is_some() => {
                format!("the installed PyTorch does not support {device}")
            }
            _ if !has_library(spec, device) => format!("none of its requirements supports {device}"),
            _ if gpu.memory == Memory::Shared => {
                format!("{device} is an integrated GPU, and is used only with --device {device}")
            }
            Some(room) if !is_divided(&spec.runtime, room) => {
                format!(
                    "it needs about {} MiB, but {device} has {} MiB available",
                    needed >> 20,
                    room >> 20
                )
            }
            _ => {
                let rest = lacking.map_or("", |_| " as far as it fits, and the rest on the CPU");
                choice
                    .gpus
                    .push((device, format!("on {device} ({}){rest}", gpu.name)));
                continue;
            }
        };
        choice.reasons.push(reason);
    }
    choice.reasons.extend(machine.unmatched_warning());
    choice
}

/// Whether some build of the runtime computes on such a GPU.
fn is_for(runtime: &Runtime, device: Device) -> bool {
    *runtime != Runtime::TorchScript || matches!(device, Device::Cuda(_))
}

fn is_divided(runtime: &Runtime, room_bytes: u64) -> bool {
    *runtime == Runtime::Gguf && room_bytes >= PART_BYTES_MIN
}

/// A stranger's code is not let at a GPU's driver unasked where it has no use for it.
fn has_library(spec: &RunnerSpec, device: Device) -> bool {
    let Some(python) = &spec.python else {
        return true;
    };
    let signs: &[&str] = match device {
        Device::Amd(_) => &FOR_AMD,
        Device::Intel(_) => &FOR_INTEL,
        _ => &FOR_NVIDIA,
    };
    if let Some(adapter) = &spec.adapter {
        let of_torch = || signs.iter().filter(|sign| sign.starts_with("torch/"));
        let mut paths = adapter.import_paths.iter();
        let torch = paths.find(|path| path.join("torch").is_dir());
        return torch.is_some_and(|path| of_torch().any(|sign| path.join(sign).exists()));
    }
    python
        .environment
        .iter()
        .any(|folder| signs.iter().any(|sign| folder.join(sign).exists()))
}

/// Bytes of the files that it loads.
fn size_bytes(spec: &RunnerSpec) -> u64 {
    match (&spec.python, &spec.language) {
        (Some(python), _) => bytes_in(&python.package),
        (_, Some(release)) => release
            .weights
            .iter()
            .chain(&release.adapters)
            .map(|file| bytes_in(file))
            .sum(),
        _ => bytes_in(&spec.artifact),
    }
}

/// Of a file, or of all below a folder. A package has no links to folders.
fn bytes_in(path: &Path) -> u64 {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| bytes_in(&entry.path())).sum(),
        Err(_) => path.metadata().map_or(0, |file| file.len()),
    }
}

#[cfg(test)]
mod tests;
