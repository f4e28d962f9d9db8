//! The kernel's drivers of GPUs, told by the nodes that a plan grants, and what each needs of the other layers.

use std::path::{Path, PathBuf};

/// An empty folder in memory, for ROCm alone: its compiler of kernels works through files.
pub(crate) const SCRATCH: &str = "/scratch";
/// Most bytes in it, and in one memory file of CUDA's.
pub(super) const SCRATCH_BYTES_MAX: u64 = 256 << 20;
/// The node of ROCm.
pub const ROCM_NODE: &str = "/dev/kfd";
/// The folder of the nodes of AMD's and Intel's GPUs, which their libraries list.
pub(super) const RENDER_NODES: &str = "/dev/dri";

/// What stands behind a device node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Driver {
    Nvidia,
    /// WSL2's way to the driver of Windows.
    Dxg,
    /// The kernel's interface for rendering: `amdgpu`, `i915`, `xe`.
    Drm,
    /// AMD's interface for computing.
    Kfd,
}

impl Driver {
    /// Those behind these nodes, each once.
    pub(super) fn behind(nodes: &[PathBuf]) -> Vec<Self> {
        let all = [Self::Nvidia, Self::Dxg, Self::Drm, Self::Kfd].into_iter();
        all.filter(|driver| nodes.iter().any(|node| driver.has(node)))
            .collect()
    }

    fn has(self, node: &Path) -> bool {
        match self {
            Self::Nvidia => node.to_string_lossy().starts_with("/dev/nvidia"),
            Self::Dxg => node == Path::new(fieldmark_gpus::WSL_NODE),
            Self::Drm => node.starts_with(RENDER_NODES),
            Self::Kfd => node == Path::new(ROCM_NODE),
        }
    }

    /// The second bytes of its commands of `ioctl`. Those of NVIDIA's unified memory have none.
    pub(super) const fn control_owners(self) -> &'static [u8] {
        match self {
            Self::Nvidia => b"F\0",
            Self::Dxg => b"G",
            Self::Drm => b"d",
            Self::Kfd => b"K",
        }
    }

    /// Whether CUDA runs on it.
    pub(super) const fn is_for_cuda(self) -> bool {
        matches!(self, Self::Nvidia | Self::Dxg)
    }
}

/// The longest file that the drivers behind these nodes write, in [`SCRATCH`] or in memory.
pub(super) fn file_bytes_max(nodes: &[PathBuf]) -> u64 {
    let writes = Driver::behind(nodes).iter().any(|driver| *driver != Driver::Drm);
    if writes { SCRATCH_BYTES_MAX } else { 0 }
}

/// [`SCRATCH`], if these nodes come with it.
pub(super) fn scratch(nodes: &[PathBuf]) -> Option<&'static Path> {
    Driver::behind(nodes)
        .contains(&Driver::Kfd)
        .then(|| Path::new(SCRATCH))
}
