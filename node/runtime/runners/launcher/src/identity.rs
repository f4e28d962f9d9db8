//! Who the runner is: the user and group maps of its user namespace.
//!
//! An ordinary user's runner keeps that user's id, the only one the kernel lets it map. Started as root, two
//! ids are mapped: root, with which the runner opens its libraries (they may lie in a folder only root can
//! enter), and `nobody`, to which it changes for good before it reads anything untrusted. So are the groups
//! for which the nodes of GPUs are kept: a runner that is granted such a node joins its group.

use crate::LayerFailure;
use rustix::process::{Pid, getegid, geteuid};
use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;

/// The unprivileged id a runner started as root ends with.
const NOBODY: u32 = 65_534;
const LAYER: &str = "user-namespace";

/// Writes the maps of `child`'s user namespace; the child waits until this is done.
pub(crate) fn map(child: Pid) -> Result<(), LayerFailure> {
    let (user, group) = (geteuid(), getegid());
    if user.is_root() {
        let both = format!("0 0 1\n{NOBODY} {NOBODY} 1\n");
        let groups = gpu_groups()
            .into_iter()
            .map(|group| format!("{group} {group} 1\n"));
        write(child, "gid_map", &(both.clone() + &groups.collect::<String>()))?;
        write(child, "uid_map", &both)
    } else {
        // The kernel demands that a group map without privilege gives up setgroups first.
        write(child, "setgroups", "deny")?;
        write(child, "gid_map", &format!("{0} {0} 1\n", group.as_raw()))?;
        write(child, "uid_map", &format!("{0} {0} 1\n", user.as_raw()))
    }
}

/// The id the runner must change to, if it starts as root.
pub(crate) fn drop_to() -> Option<u32> {
    geteuid().is_root().then_some(NOBODY)
}

/// The groups of the nodes of AMD and Intel, but for those that are mapped anyway.
fn gpu_groups() -> BTreeSet<u32> {
    let rendering = std::fs::read_dir("/dev/dri").into_iter().flatten().flatten();
    let nodes = rendering.map(|entry| entry.path()).chain(["/dev/kfd".into()]);
    let groups = nodes.filter_map(|node| Some(node.metadata().ok()?.gid()));
    groups.filter(|group| ![0, NOBODY].contains(group)).collect()
}

fn write(child: Pid, file: &str, content: &str) -> Result<(), LayerFailure> {
    let path = format!("/proc/{}/{file}", child.as_raw_nonzero());
    std::fs::write(&path, content).map_err(|error| LayerFailure::new(LAYER, format!("writing {path}"), error))
}
