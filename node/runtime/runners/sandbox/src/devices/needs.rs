//! The nodes and files that the libraries of each maker's GPUs open.

use crate::Device;
use crate::isolation::ROCM_NODE;
use std::path::{Path, PathBuf};

/// What every loader of libraries reads. Debian's names of drivers are links through `/etc/alternatives`.
const LOADER: [&str; 2] = ["etc/ld.so.cache", "etc/alternatives"];
/// What NVIDIA's library reads.
const NVIDIA: [&str; 5] = [
    "proc/driver/nvidia",
    "proc/driver/nvidia-uvm",
    "proc/devices",
    "proc/modules",
    "sys/devices/system/memory",
];
/// Where WSL2 mounts the libraries and drivers of Windows.
const WSL: &str = "usr/lib/wsl";
/// Drivers for Vulkan and `OpenCL` are opened by name and open further libraries. `libdrm` finds a node's card through the links in
/// `/sys`, which lead nowhere for any other device.
const DRM: [&str; 10] = [
    "lib",
    "lib64",
    "usr/lib",
    "usr/lib64",
    "usr/local/lib",
    "usr/share/libdrm",
    "etc/OpenCL/vendors",
    "sys/dev/char",
    "sys/class/drm",
    "proc/cpuinfo",
];
/// The processors and their caches, which CUDA, ROCm and `OpenVINO` count.
const PROCESSORS: [&str; 3] = [
    "sys/devices/system/cpu",
    "sys/devices/system/node",
    "proc/meminfo",
];
/// Where ROCm learns of GPUs. It passes over those whose node is missing.
const ROCM: [&str; 3] = [
    "sys/devices/virtual/kfd/kfd/topology",
    "sys/class/kfd",
    "opt/amdgpu",
];
/// Of `/opt/rocm*`. Not `bin`: MIGraphX would start its compiler from there, and without it compiles in its own process.
const ROCM_PARTS: [&str; 4] = ["lib", "share", "include", "amdgcn"];

/// Nodes, and the files and folders that exist.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Needs {
    pub(super) nodes: Vec<PathBuf>,
    pub(super) files: Vec<PathBuf>,
}

/// What `device` needs of the machine whose root folder is `root`, or what that lacks, with the fix.
pub(super) fn of(device: Device, root: &Path) -> Result<Needs, String> {
    let mut needs = match device {
        Device::Cuda(_) => cuda(root)?,
        _ => drm(device, root)?,
    };
    needs.files.extend(LOADER.map(|path| root.join(path)));
    needs.files.retain(|path| path.exists());
    Ok(needs)
}

/// All nodes of the driver: the control node, unified memory, each GPU.
fn cuda(root: &Path) -> Result<Needs, String> {
    let mut nodes = named(&root.join("dev"), "nvidia");
    nodes.extend(named(&root.join("dev/nvidia-caps"), "nvidia-cap"));
    nodes.retain(|node| !node.is_dir());
    let wsl = below(root, fieldmark_gpus::WSL_NODE);
    if nodes.is_empty() && wsl.exists() {
        let (nodes, files) = (vec![wsl], vec![root.join(WSL)]);
        return Ok(Needs { nodes, files });
    }
    if nodes.is_empty() {
        let cause = "no NVIDIA device found (/dev/nvidia*, or /dev/dxg in WSL2); run the model on the CPU, or install the \
            NVIDIA driver";
        return Err(cause.to_owned());
    }
    // CUDA does not start without it, and the kernel does not make it by itself.
    if !nodes.contains(&root.join("dev/nvidia-uvm")) {
        return Err(
            "/dev/nvidia-uvm is missing; load the nvidia-uvm kernel module (see docs/reference/gpus.md)"
                .to_owned(),
        );
    }
    let files = nvidia_files(root);
    Ok(Needs { nodes, files })
}

/// The machine's topology, the state of NVIDIA's kernel modules, and the PCI directories of its cards. Without those in `/sys`,
/// `cuInit` crashes on a GB300.
fn nvidia_files(root: &Path) -> Vec<PathBuf> {
    let fixed = NVIDIA.iter().chain(&PROCESSORS).map(|path| root.join(path));
    let modules = named(&root.join("sys/module"), "nvidia");
    let states = modules.iter().map(|module| module.join("initstate"));
    let mut files: Vec<PathBuf> = fixed.chain(states).collect();
    let cards = fieldmark_gpus::cards(root).into_iter();
    for card in cards.filter(|card| matches!(card.kind, Device::Cuda(_))) {
        // The driver goes through this link, which the runner's root would otherwise lack.
        let address = card.folder.file_name().unwrap_or_default();
        files.push(root.join("sys/bus/pci/devices").join(address));
        files.push(card.folder);
    }
    files.dedup();
    files
}

/// The one card, and for AMD's ROCm, where its node is there.
fn drm(device: Device, root: &Path) -> Result<Needs, String> {
    let card = fieldmark_gpus::cards(root)
        .into_iter()
        .find(|card| card.device == Some(device));
    let card = card.ok_or("no such GPU found in /dev/dri; `fieldmark doctor` lists the available GPUs")?;
    let mut nodes = Vec::from_iter(card.node);
    let mut files: Vec<PathBuf> = DRM
        .iter()
        .chain(&PROCESSORS)
        .map(|path| root.join(path))
        .collect();
    files.push(card.folder);
    let rocm = below(root, ROCM_NODE);
    if matches!(device, Device::Amd(_)) && rocm.exists() {
        nodes.push(rocm);
        files.extend(ROCM.map(|path| root.join(path)));
        let installed = named(&root.join("opt"), "rocm");
        files.extend(
            installed
                .iter()
                .flat_map(|folder| ROCM_PARTS.map(|part| folder.join(part))),
        );
    }
    Ok(Needs { nodes, files })
}

fn below(root: &Path, path: &str) -> PathBuf {
    root.join(path.trim_start_matches('/'))
}

/// What in `folder` has a name that starts so, in order.
fn named(folder: &Path, start: &str) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let entries = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(start));
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
    paths.sort();
    paths
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The nodes and files of a machine with these files, which hold what follows a space.
    fn needed(device: Device, files: &[&str]) -> Result<[String; 2], String> {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path().canonicalize().unwrap();
        for file in files {
            let (path, content) = file.split_once(' ').unwrap_or((file, ""));
            std::fs::create_dir_all(root.join(path).parent().unwrap()).unwrap();
            std::fs::write(root.join(path), content).unwrap();
        }
        let inside = |path: &PathBuf| path.strip_prefix(&root).unwrap().display().to_string();
        let Needs { nodes, files } = of(device, &root)?;
        Ok([nodes, files].map(|paths| paths.iter().map(inside).collect::<Vec<_>>().join(" ")))
    }

    #[test]
    fn cuda_needs_nvidias_nodes_or_that_of_wsl() {
        let cuda = |files| needed(Device::Cuda(0), files);
        assert!(cuda(&[]).unwrap_err().contains("install the NVIDIA driver"));
        assert!(
            cuda(&["dev/nvidia0"])
                .unwrap_err()
                .contains("nvidia-uvm kernel module")
        );
        let linux = [
            "dev/nvidia0",
            "dev/nvidia-uvm",
            "dev/nvidia-caps/nvidia-cap1",
            "proc/devices",
        ];
        let nodes = "dev/nvidia-uvm dev/nvidia0 dev/nvidia-caps/nvidia-cap1";
        assert_eq!(cuda(&linux).unwrap(), [nodes, "proc/devices"]);
        let wsl = ["dev/dxg", "usr/lib/wsl/lib/libcuda.so.1"];
        assert_eq!(cuda(&wsl).unwrap(), ["dev/dxg", "usr/lib/wsl"]);
    }

    #[test]
    fn cuda_reads_the_topology_and_only_nvidias_cards_and_modules() {
        let files = [
            "dev/nvidia-uvm",
            "sys/bus/pci/devices/1/class 0x030200",
            "sys/bus/pci/devices/1/vendor 0x10de",
            "sys/bus/pci/devices/2/class 0x030000",
            "sys/bus/pci/devices/2/vendor 0x1002",
            "sys/devices/system/memory/block_size_bytes",
            "sys/devices/system/node/online",
            "sys/module/ext4/initstate",
            "sys/module/nvidia_uvm/initstate",
            "sys/module/nvidia_uvm/parameters/uvm_debug_prints",
        ];
        let [_, read] = needed(Device::Cuda(0), &files).unwrap();
        assert_eq!(
            read,
            "sys/devices/system/memory sys/devices/system/node sys/module/nvidia_uvm/initstate sys/bus/pci/devices/1"
        );
    }

    #[test]
    fn of_two_cards_only_the_one_that_was_named_is_reached() {
        let files = [
            "sys/bus/pci/devices/1/class 0x030000",
            "sys/bus/pci/devices/1/vendor 0x8086",
            "sys/bus/pci/devices/1/drm/renderD129/dev",
            "sys/bus/pci/devices/2/class 0x030000",
            "sys/bus/pci/devices/2/vendor 0x1002",
            "sys/bus/pci/devices/2/drm/renderD128/dev",
            "dev/dri/card0",
            "dev/dri/renderD128",
            "dev/dri/renderD129",
            "dev/kfd",
            "opt/rocm-7.2.4/lib/libamdhip64.so.7",
            "opt/rocm-7.2.4/bin/migraphx-hiprtc-driver",
        ];
        let amd = [
            "dev/dri/renderD128 dev/kfd",
            "sys/bus/pci/devices/2 opt/rocm-7.2.4/lib",
        ];
        assert_eq!(needed(Device::Amd(0), &files).unwrap(), amd);
        let intel = ["dev/dri/renderD129", "sys/bus/pci/devices/1"];
        assert_eq!(needed(Device::Intel(0), &files).unwrap(), intel);
        assert!(
            needed(Device::Amd(1), &files)
                .unwrap_err()
                .contains("fieldmark doctor")
        );
    }
}
