//! NVIDIA's GPUs and their MIG slices, from `nvidia-smi`. Without it, the driver's files in `/proc` give the GPUs, but neither their
//! memory nor their slices.

use crate::pci::{entries, text};
use crate::{Device, Gpu, Memory, WSL_NODE};
use std::io::Read as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// On the `PATH`, and where WSL2 has it.
const PROGRAMS: [&str; 2] = ["nvidia-smi", "/usr/lib/wsl/lib/nvidia-smi"];
const QUERY: [&str; 2] = [
    "--query-gpu=uuid,memory.total,memory.free,name",
    "--format=csv,noheader,nounits",
];
/// Only this list has the MIG slices.
const LIST: [&str; 1] = ["-L"];
/// It hangs where the driver does.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);
const LOOK: Duration = Duration::from_millis(5);

/// A GPU, or a MIG slice of one.
#[derive(Debug)]
pub(crate) struct Unit {
    uuid: String,
    name: String,
    memory: Memory,
    slices: Vec<Self>,
}

impl Unit {
    fn new(uuid: &str, name: &str, memory: Memory) -> Self {
        Self {
            uuid: uuid.to_owned(),
            name: name.to_owned(),
            memory,
            slices: Vec::new(),
        }
    }

    /// What CUDA uses when it is given this unit: a partitioned GPU stands for its first slice.
    fn usable(&self) -> &Self {
        self.slices.first().unwrap_or(self)
    }

    /// Parses a line such as `MIG 1g.10gb Device 0: (UUID: MIG-…)`. The memory is estimated from the profile's name.
    fn slice(&self, line: &str) -> Option<Self> {
        let profile = line
            .trim_start()
            .strip_prefix("MIG ")?
            .split_whitespace()
            .next()?;
        let uuid = line.split_once("(UUID: ")?.1.split_once(')')?.0;
        let gigabytes = profile
            .split_once("gb")
            .and_then(|(start, _)| start.rsplit('.').next());
        let bytes = gigabytes.and_then(|number| number.parse::<u64>().ok()?.checked_mul(1_000_000_000));
        let memory = bytes.map_or(Memory::Unknown, |bytes| Memory::Own {
            bytes,
            free_bytes: bytes,
        });
        Some(Self::new(uuid, &format!("{} MIG {profile}", self.name), memory))
    }
}

/// The output of `nvidia-smi` for [`QUERY`], followed by that for [`LIST`]. It is not started on a machine without the driver.
pub(crate) fn report() -> Option<String> {
    if !["/dev/nvidiactl", WSL_NODE]
        .iter()
        .any(|node| Path::new(node).exists())
    {
        return None;
    }
    let started = Instant::now();
    let children = [start(&QUERY), start(&LIST)];
    let outputs = children.map(|child| finish(child?, started));
    Some(outputs.map(Option::unwrap_or_default).join("\n"))
}

fn start(arguments: &[&str]) -> Option<Child> {
    PROGRAMS.iter().find_map(|program| {
        let mut command = Command::new(program);
        command.args(arguments).stdin(Stdio::null()).stderr(Stdio::null());
        command.stdout(Stdio::piped()).spawn().ok()
    })
}

fn finish(mut child: Child, started: Instant) -> Option<String> {
    // The lines of 64 GPUs fit into the pipe.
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

/// The GPUs of a report with their slices, or else the GPUs in `/proc`.
pub(crate) fn gpus(root: &Path, report: Option<&str>) -> Vec<Unit> {
    let report = report.unwrap_or_default();
    let mut gpus: Vec<Unit> = report.lines().filter_map(reported).collect();
    if gpus.is_empty() {
        let folders = entries(&root.join("proc/driver/nvidia/gpus"));
        gpus.extend(folders.iter().filter_map(|folder| described(root, folder)));
    }
    for gpu in &mut gpus {
        let heading = format!("(UUID: {})", gpu.uuid);
        let below = report.lines().skip_while(|line| !line.contains(&heading)).skip(1);
        gpu.slices = below.map_while(|line| gpu.slice(line)).collect();
    }
    gpus
}

/// Numbers the devices as CUDA does: `visible` lists indices or prefixes of UUIDs, and ends before the first entry that matches
/// nothing. That entry is returned too, unless it is empty or negative, which is how users hide all GPUs.
pub(crate) fn numbered(all: &[Unit], visible: Option<&str>) -> (Vec<Gpu>, Option<String>) {
    let entries: Vec<&str> = visible.unwrap_or_default().split(',').map(str::trim).collect();
    let mut seen: Vec<&Unit> = match visible {
        Some(_) => entries.iter().map_while(|entry| named(all, entry)).collect(),
        None => all.iter().map(Unit::usable).collect(),
    };
    // Without an NVIDIA GPU, an index may be meant for ROCm, which reads the same variable.
    let is_intended = |entry: &str| {
        entry.is_empty()
            || entry
                .parse::<i64>()
                .is_ok_and(|index| index < 0 || all.is_empty())
    };
    let unmatched = entries.get(seen.len()).filter(|entry| !is_intended(entry));
    // A process that sees a slice sees no whole GPU, and only some drivers show it further slices.
    if let Some(slice) = seen.iter().copied().find(|unit| unit.uuid.starts_with("MIG-")) {
        seen = vec![slice];
    }
    let gpu = |(number, unit): (u32, &Unit)| Gpu {
        device: Device::Cuda(number),
        name: unit.name.clone(),
        memory: unit.memory,
    };
    let gpus = (0..).zip(seen).map(gpu).collect();
    (gpus, unmatched.map(|entry| (*entry).to_owned()))
}

/// The device that an entry of `CUDA_VISIBLE_DEVICES` selects.
fn named<'a>(all: &'a [Unit], entry: &str) -> Option<&'a Unit> {
    let is_uuid = entry.starts_with("GPU-") || entry.starts_with("MIG-");
    let mut units = all.iter().chain(all.iter().flat_map(|gpu| &gpu.slices));
    let unit = match entry.parse::<usize>() {
        Ok(index) => all.get(index),
        Err(_) => units.find(|unit| is_uuid && unit.uuid.starts_with(entry)),
    };
    unit.map(Unit::usable)
}

fn reported(line: &str) -> Option<Unit> {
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
    Some(Unit::new(uuid, fields.next()?, memory))
}

/// A container sees the files of all GPUs, and the nodes of its own.
fn described(root: &Path, folder: &Path) -> Option<Unit> {
    let lines = text(&folder.join("information"))?;
    let value = |key: &str| {
        lines
            .lines()
            .find_map(|line| Some(line.strip_prefix(key)?.trim()))
    };
    let node = root.join(format!("dev/nvidia{}", value("Device Minor:")?));
    let uuid = value("GPU UUID:").unwrap_or_default();
    node.exists()
        .then_some(Unit::new(uuid, value("Model:")?, Memory::Unknown))
}
