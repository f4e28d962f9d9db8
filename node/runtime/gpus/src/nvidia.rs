//! NVIDIA's GPUs, from `nvidia-smi` or, without it, from the driver's files in `/proc`, which do not tell the memory.

use crate::pci::{entries, text};
use crate::{Device, Gpu, Memory, WSL_NODE};
use std::io::Read as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// On the `PATH`, and where WSL2 has it.
const PROGRAMS: [&str; 2] = ["nvidia-smi", "/usr/lib/wsl/lib/nvidia-smi"];
const QUERY: [&str; 2] = [
    "--query-gpu=uuid,memory.total,memory.free,name",
    "--format=csv,noheader,nounits",
];
/// It hangs where the driver does.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);
const LOOK: Duration = Duration::from_millis(5);

/// What `nvidia-smi` says of each GPU; it is not started on a machine without the driver.
pub(crate) fn report() -> Option<String> {
    if !["/dev/nvidiactl", WSL_NODE]
        .iter()
        .any(|node| Path::new(node).exists())
    {
        return None;
    }
    let mut child = PROGRAMS.iter().find_map(|program| {
        let mut command = Command::new(program);
        command.args(QUERY).stdin(Stdio::null()).stderr(Stdio::null());
        command.stdout(Stdio::piped()).spawn().ok()
    })?;
    // The lines of 64 GPUs fit into the pipe.
    let started = Instant::now();
    while child.try_wait().ok()?.is_none() {
        if started.elapsed() > ANSWER_WITHIN {
            // One that waits within the driver does not end, so nobody waits for it.
            let _ = child.kill();
            return None;
        }
        std::thread::sleep(LOOK);
    }
    let mut lines = String::new();
    child.stdout.take()?.read_to_string(&mut lines).ok()?;
    Some(lines)
}

/// The GPUs of a report, else those of `/proc`, each with its UUID.
pub(crate) fn gpus(root: &Path, report: Option<&str>) -> Vec<(String, Gpu)> {
    let reported: Vec<_> = report.unwrap_or_default().lines().filter_map(reported).collect();
    if !reported.is_empty() {
        return reported;
    }
    let folders = entries(&root.join("proc/driver/nvidia/gpus"));
    folders
        .iter()
        .filter_map(|folder| described(root, folder))
        .collect()
}

/// Numbers them as CUDA does: `visible` lists numbers or beginnings of UUIDs, and ends with the first that names none.
pub(crate) fn numbered(all: &[(String, Gpu)], visible: Option<&str>) -> Vec<Gpu> {
    let named = |name: &str| match name.trim().parse::<usize>() {
        Ok(at) => all.get(at),
        Err(_) => all
            .iter()
            .find(|(uuid, _)| name.starts_with("GPU-") && uuid.starts_with(name)),
    };
    let seen: Vec<_> = match visible {
        Some(list) => list.split(',').map_while(named).collect(),
        None => all.iter().collect(),
    };
    let gpu = |(number, (_, gpu)): (u32, &(String, Gpu))| Gpu {
        device: Device::Cuda(number),
        ..gpu.clone()
    };
    (0..).zip(seen).map(gpu).collect()
}

fn reported(line: &str) -> Option<(String, Gpu)> {
    let mut fields = line.splitn(4, ',').map(str::trim);
    let uuid = fields.next().filter(|uuid| uuid.starts_with("GPU-"))?;
    // `[N/A]` where the memory is the processor's.
    let mut bytes = || fields.next()?.parse::<u64>().ok()?.checked_mul(1 << 20);
    let memory = match (bytes(), bytes()) {
        (Some(bytes), free) => Memory::Own {
            bytes,
            free_bytes: free.unwrap_or(bytes),
        },
        (None, _) => Memory::Unknown,
    };
    Some((uuid.to_owned(), gpu(fields.next()?, memory)))
}

/// A container sees the files of all GPUs, and the nodes of its own.
fn described(root: &Path, folder: &Path) -> Option<(String, Gpu)> {
    let lines = text(&folder.join("information"))?;
    let value = |key: &str| {
        lines
            .lines()
            .find_map(|line| Some(line.strip_prefix(key)?.trim()))
    };
    let node = root.join(format!("dev/nvidia{}", value("Device Minor:")?));
    let uuid = value("GPU UUID:").unwrap_or_default().to_owned();
    node.exists()
        .then_some((uuid, gpu(value("Model:")?, Memory::Unknown)))
}

fn gpu(name: &str, memory: Memory) -> Gpu {
    Gpu {
        device: Device::Cuda(0),
        name: name.to_owned(),
        memory,
    }
}
