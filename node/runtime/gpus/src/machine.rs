//! A machine's GPUs and memory in one description.

use crate::pci::{Card, cards, text};
use crate::{Device, nvidia};
use std::path::Path;

/// What a machine has to run models with.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Machine {
    /// NVIDIA's, then the others.
    pub gpus: Vec<Gpu>,
    /// Names of the cards that no driver offers to this process.
    pub unreached: Vec<String>,
    /// The entry of `CUDA_VISIBLE_DEVICES` that matches no device. It hides the entries after it too.
    pub unmatched: Option<String>,
    /// Bytes of the processor's memory, or what the container may use of it.
    pub memory_bytes: Option<u64>,
}

/// One GPU whose driver runs, or a MIG slice of one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gpu {
    pub device: Device,
    /// Maker and model.
    pub name: String,
    pub memory: Memory,
}

/// The memory of a GPU.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Memory {
    /// Its own. All of it counts as free where the driver does not say what is in use.
    Own { bytes: u64, free_bytes: u64 },
    /// The processor's, of which it is a part.
    Shared,
    /// The driver does not say.
    Unknown,
}

impl Machine {
    /// This machine as it is now. Blocks while `nvidia-smi` runs, at most ten seconds.
    #[must_use]
    pub fn here() -> Self {
        let visible = std::env::var("CUDA_VISIBLE_DEVICES").ok();
        Self::read(Path::new("/"), nvidia::report().as_deref(), visible.as_deref())
    }

    /// The [`Self::memory_bytes`] of this machine, without looking for GPUs.
    #[must_use]
    pub fn memory_bytes_here() -> Option<u64> {
        memory_bytes(Path::new("/"))
    }

    /// A warning about [`Self::unmatched`], with the fix after its last semicolon.
    #[must_use]
    pub fn unmatched_warning(&self) -> Option<String> {
        let entry = self.unmatched.as_ref()?;
        Some(format!(
            "CUDA_VISIBLE_DEVICES contains {entry:?}, which matches no GPU or MIG slice; use the index or UUID of one (see docs/reference/gpus.md)"
        ))
    }

    fn read(root: &Path, report: Option<&str>, visible: Option<&str>) -> Self {
        let (cards, of_nvidia) = (cards(root), nvidia::gpus(root, report));
        let (mut gpus, unmatched) = nvidia::numbered(&of_nvidia, visible);
        gpus.extend(cards.iter().filter_map(|card| gpu(root, card)));
        let is_unreached = |card: &&Card| match card.kind {
            Device::Cuda(_) => of_nvidia.is_empty(),
            _ => card.device.is_none(),
        };
        Self {
            gpus,
            unreached: cards
                .iter()
                .filter(is_unreached)
                .map(|card| card.name(root))
                .collect(),
            unmatched,
            memory_bytes: memory_bytes(root),
        }
    }
}

fn gpu(root: &Path, card: &Card) -> Option<Gpu> {
    let memory = match card.memory() {
        _ if card.is_built_in() => Memory::Shared,
        (Some(bytes), used) => Memory::Own {
            bytes,
            free_bytes: bytes.saturating_sub(used.unwrap_or(0)),
        },
        (None, _) => Memory::Unknown,
    };
    Some(Gpu {
        device: card.device?,
        name: card.name(root),
        memory,
    })
}

fn memory_bytes(root: &Path) -> Option<u64> {
    let lines = text(&root.join("proc/meminfo"))?;
    let line = lines.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    let total = line
        .trim_end_matches("kB")
        .trim()
        .parse::<u64>()
        .ok()?
        .checked_mul(1 << 10)?;
    let allowed = text(&root.join("sys/fs/cgroup/memory.max")).and_then(|most| most.parse().ok());
    Some(allowed.map_or(total, |allowed| total.min(allowed)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const REPORT: &str =
        "GPU-aa11, 24564, 20000, NVIDIA GeForce RTX 4090\nGPU-bb22, [N/A], [N/A], NVIDIA GB10\n";

    fn write(root: &Path, path: &str, content: &str) {
        let path = root.join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, content).unwrap();
    }

    /// A card as sysfs has it, with further files, and with the node of this number.
    fn card(root: &Path, address: &str, ids: [&str; 2], node: Option<u32>, files: &[(&str, &str)]) {
        let folder = format!("sys/devices/pci0000:00/{address}");
        let usual = [("class", "0x030000\n"), ("vendor", ids[0]), ("device", ids[1])];
        for (name, content) in usual.iter().chain(files) {
            write(root, &format!("{folder}/{name}"), content);
        }
        if let Some(node) = node {
            write(root, &format!("{folder}/drm/renderD{node}/dev"), "");
            write(root, &format!("dev/dri/renderD{node}"), "");
        }
        let links = root.join("sys/bus/pci/devices");
        std::fs::create_dir_all(&links).unwrap();
        std::os::unix::fs::symlink(root.join(folder), links.join(address)).unwrap();
    }

    fn told(machine: &Machine) -> Vec<(String, Memory)> {
        let one = |gpu: &Gpu| (format!("{} {}", gpu.device, gpu.name), gpu.memory);
        machine.gpus.iter().map(one).collect()
    }

    const fn own(bytes: u64, free_bytes: u64) -> Memory {
        Memory::Own { bytes, free_bytes }
    }

    #[test]
    fn cards_of_amd_and_intel_are_named_counted_and_measured() {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path();
        let names =
            "1002  AMD\n# a comment\n\t744c  Navi 31 [Radeon RX 7900 XTX]\n1003  Other\n\t7550  Wrong\n";
        write(root, "usr/share/misc/pci.ids", names);
        write(root, "proc/meminfo", "MemTotal:       8 kB\nMemFree: 1 kB\n");
        card(root, "0000:00:02.0", ["0x8086", "0xa7a0"], Some(130), &[]);
        card(
            root,
            "0000:00:0b.0",
            ["0x8086", "0x7d1d"],
            None,
            &[("class", "0x120000")],
        );
        card(root, "0000:01:00.0", ["0x1002", "0x7550"], None, &[]);
        let memory = [("mem_info_vram_total", "4096\n"), ("mem_info_vram_used", "96\n")];
        card(root, "0000:03:00.0", ["0x1002", "0x744c"], Some(129), &memory);
        card(
            root,
            "0000:03:00.1",
            ["0x1002", "0xab30"],
            None,
            &[("class", "0x040300")],
        );
        let memory = [("tile0/physical_vram_size_bytes", "0x1000\n")];
        card(root, "0000:04:00.0", ["0x8086", "0xe20b"], Some(128), &memory);
        card(root, "0000:05:00.0", ["0x10de", "0x2684"], Some(131), &[]);
        let machine = Machine::read(root, None, None);
        let expected = [
            ("intel:0 Intel GPU 8086:a7a0", Memory::Shared),
            ("amd:0 AMD Radeon RX 7900 XTX", own(4096, 4000)),
            ("intel:1 Intel GPU 8086:e20b", own(4096, 4096)),
        ];
        assert_eq!(
            told(&machine),
            expected.map(|(name, memory)| (name.to_owned(), memory))
        );
        assert_eq!(machine.unreached, ["AMD GPU 1002:7550", "NVIDIA GPU 10de:2684"]);
        assert_eq!(machine.memory_bytes, Some(8192));
        write(root, "sys/fs/cgroup/memory.max", "100\n");
        assert_eq!(Machine::read(root, None, None).memory_bytes, Some(100));
    }

    #[test]
    fn nvidias_gpus_are_counted_as_cuda_does() {
        let seen = |visible| told(&Machine::read(Path::new("/nowhere"), Some(REPORT), visible));
        let large = (
            "cuda:0 NVIDIA GeForce RTX 4090".to_owned(),
            own(24_564 << 20, 20_000 << 20),
        );
        let small = |number| (format!("cuda:{number} NVIDIA GB10"), Memory::Unknown);
        assert_eq!(seen(None), [large.clone(), small(1)]);
        assert_eq!(seen(Some("1")), [small(0)]);
        assert_eq!(seen(Some("GPU-bb")), [small(0)]);
        assert_eq!(seen(Some("0,7,1")), [large]);
        assert!(seen(Some("")).is_empty() && seen(Some("-1")).is_empty());
    }

    /// One whole GPU and two partitioned ones. A container may not read the memory of the last.
    const MIG_REPORT: &str = "\
GPU-aa11, 81920, 81000, NVIDIA A100
GPU-bb22, 81920, 81000, NVIDIA A100
GPU-cc33, [Insufficient Permissions], [Insufficient Permissions], NVIDIA H100

GPU 0: NVIDIA A100 (UUID: GPU-aa11)
GPU 1: NVIDIA A100 (UUID: GPU-bb22)
  MIG 1c.3g.40gb  Device  0: (UUID: MIG-dd44)
  MIG 1g.10gb+me  Device  1: (UUID: MIG-ee55)
GPU 2: NVIDIA H100 (UUID: GPU-cc33)
  MIG 2g.20gb     Device  0: (UUID: MIG-ff66)
";

    #[test]
    fn a_mig_slice_is_selected_by_its_uuid_or_by_its_gpu() {
        let seen = |visible| told(&Machine::read(Path::new("/nowhere"), Some(MIG_REPORT), visible));
        let slice = |name: &str, gigabytes: u64| {
            let bytes = gigabytes * 1_000_000_000;
            [(format!("cuda:0 NVIDIA {name}"), own(bytes, bytes))]
        };
        assert_eq!(seen(Some("MIG-ee55")), slice("A100 MIG 1g.10gb+me", 10));
        for visible in ["MIG-ff", "2", "GPU-cc33", "MIG-ff66,MIG-dd44", "0,2"] {
            assert_eq!(seen(Some(visible)), slice("H100 MIG 2g.20gb", 20), "{visible}");
        }
        assert_eq!(seen(None), slice("A100 MIG 1c.3g.40gb", 40));
        let whole = ("cuda:0 NVIDIA A100".to_owned(), own(81_920 << 20, 81_000 << 20));
        assert_eq!(seen(Some("0")), [whole]);
    }

    #[test]
    fn an_entry_that_matches_no_device_is_reported_unless_it_hides_them_on_purpose() {
        let unmatched = |report, visible| Machine::read(Path::new("/nowhere"), report, visible).unmatched;
        for (visible, entry) in [("MIG-00", "MIG-00"), ("0, 7,1", "7"), ("all", "all")] {
            assert_eq!(unmatched(Some(MIG_REPORT), Some(visible)).unwrap(), entry);
        }
        for visible in [None, Some(""), Some("-1"), Some("0,"), Some("MIG-dd44,MIG-ee55")] {
            assert_eq!(unmatched(Some(MIG_REPORT), visible), None, "{visible:?}");
        }
        assert_eq!(unmatched(None, Some("MIG-dd44")).unwrap(), "MIG-dd44");
        assert_eq!(unmatched(None, Some("0")), None);
    }

    #[test]
    fn without_nvidia_smi_the_gpus_with_a_node_are_named() {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path();
        for (minor, model) in [(0, "NVIDIA L4"), (1, "NVIDIA H200")] {
            let lines = format!("Model: \t\t {model}\nGPU UUID: \t GPU-{minor}\nDevice Minor: \t {minor}\n");
            write(
                root,
                &format!("proc/driver/nvidia/gpus/0000:0{minor}:00.0/information"),
                &lines,
            );
        }
        write(root, "dev/nvidia1", "");
        let machine = Machine::read(root, Some("Failed to initialize NVML: Unknown Error\n"), None);
        assert_eq!(
            told(&machine),
            [("cuda:0 NVIDIA H200".to_owned(), Memory::Unknown)]
        );
    }
}
