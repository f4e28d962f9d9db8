//! The graphics cards on the PCI bus, as sysfs shows them, with or without a driver.

use crate::Device;
use std::path::{Path, PathBuf};

const NVIDIA: &str = "0x10de";
const AMD: &str = "0x1002";
const INTEL: &str = "0x8086";
/// How the classes of display controllers and of processing accelerators, such as AMD's Instinct, begin.
const CLASSES: [&str; 2] = ["0x03", "0x12"];
/// Where systems keep the names of PCI devices.
const NAMES: [&str; 2] = ["usr/share/hwdata/pci.ids", "usr/share/misc/pci.ids"];

/// A GPU of NVIDIA, AMD or Intel on the PCI bus.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Card {
    /// Its maker, as the first device of that maker.
    pub kind: Device,
    /// What `--device` calls it: known for those of AMD and Intel that have their node.
    pub device: Option<Device>,
    /// Its folder in sysfs, without links.
    pub folder: PathBuf,
    /// Its node for computing, in `/dev/dri`.
    pub node: Option<PathBuf>,
}

/// The cards of the machine whose root folder is `root`, by their addresses.
#[must_use]
pub fn cards(root: &Path) -> Vec<Card> {
    let mut cards: Vec<Card> = Vec::new();
    for link in entries(&root.join("sys/bus/pci/devices")) {
        let Some(mut card) = Card::at(root, &link) else {
            continue;
        };
        let before = cards
            .iter()
            .filter(|other| other.kind == card.kind && other.node.is_some());
        let number = u32::try_from(before.count()).unwrap_or(u32::MAX);
        card.device = match card.kind {
            Device::Amd(_) if card.node.is_some() => Some(Device::Amd(number)),
            Device::Intel(_) if card.node.is_some() => Some(Device::Intel(number)),
            _ => None,
        };
        cards.push(card);
    }
    cards
}

impl Card {
    fn at(root: &Path, link: &Path) -> Option<Self> {
        let class = text(&link.join("class"))?;
        let kind = match text(&link.join("vendor"))?.as_str() {
            _ if !CLASSES.iter().any(|start| class.starts_with(start)) => return None,
            NVIDIA => Device::Cuda(0),
            AMD => Device::Amd(0),
            // Its accelerators are no GPUs.
            INTEL if class.starts_with("0x03") => Device::Intel(0),
            _ => return None,
        };
        let node = entries(&link.join("drm"))
            .iter()
            .filter_map(|entry| entry.file_name()?.to_str())
            .filter(|name| name.starts_with("renderD"))
            .map(|name| root.join("dev/dri").join(name))
            .find(|node| node.exists());
        Some(Self {
            kind,
            device: None,
            folder: link.canonicalize().ok()?,
            node,
        })
    }

    /// Its maker and model, or the model's number where the system has no name for it.
    pub(crate) fn name(&self, root: &Path) -> String {
        let id = |file| {
            text(&self.folder.join(file))
                .unwrap_or_default()
                .replace("0x", "")
        };
        let (vendor, model) = (id("vendor"), id("device"));
        let names = NAMES.iter().find_map(|path| std::fs::read(root.join(path)).ok());
        let name = names.and_then(|names| name_in(&String::from_utf8_lossy(&names), &vendor, &model));
        let name = name.unwrap_or_else(|| format!("GPU {vendor}:{model}"));
        format!("{} {name}", self.kind.maker().unwrap_or_default())
    }

    /// Whether it is Intel's part of the processor, which always has this address.
    pub(crate) fn is_built_in(&self) -> bool {
        self.kind == Device::Intel(0) && self.folder.ends_with("0000:00:02.0")
    }

    /// Bytes of its own memory, and of those in use, as far as its driver tells them: `amdgpu`, `xe`, some builds of `i915`.
    pub(crate) fn memory(&self) -> (Option<u64>, Option<u64>) {
        let number = |path: PathBuf| text(&path)?.parse::<u64>().ok();
        let sum = |folder: &Path, file: &str| {
            let parts = entries(folder)
                .into_iter()
                .filter_map(|part| sized(&part.join(file)));
            parts.reduce(u64::saturating_add)
        };
        let total = number(self.folder.join("mem_info_vram_total"))
            .or_else(|| sum(&self.folder, "physical_vram_size_bytes"))
            .or_else(|| sum(&self.folder.join("drm"), "lmem_total_bytes"));
        let used = number(self.folder.join("mem_info_vram_used"));
        (total.filter(|bytes| *bytes > 0), used)
    }
}

/// A number that Intel's drivers write in decimal or hexadecimal.
fn sized(path: &Path) -> Option<u64> {
    let text = text(path)?;
    match text.strip_prefix("0x") {
        Some(digits) => u64::from_str_radix(digits, 16).ok(),
        None => text.parse().ok(),
    }
}

/// In `pci.ids` a vendor's models follow its line, indented; what a model is sold as stands in brackets.
fn name_in(names: &str, vendor: &str, model: &str) -> Option<String> {
    let (vendor, model) = (format!("{vendor}  "), format!("\t{model}  "));
    let name = names
        .lines()
        .skip_while(|line| !line.starts_with(&vendor))
        .skip(1)
        .take_while(|line| line.starts_with(['\t', '#']))
        .find_map(|line| line.strip_prefix(&model))?;
    let sold = name.split_once('[').and_then(|(_, rest)| rest.strip_suffix(']'));
    Some(sold.unwrap_or(name).to_owned())
}

/// What a small file says; nothing if it cannot be read.
pub(crate) fn text(path: &Path) -> Option<String> {
    Some(std::fs::read_to_string(path).ok()?.trim().to_owned())
}

/// What a folder holds, in order; nothing if it cannot be read.
pub(crate) fn entries(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
    paths.sort();
    paths
}
