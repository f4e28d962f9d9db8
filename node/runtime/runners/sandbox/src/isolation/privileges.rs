//! Another user, no capabilities, no way back.

use super::LayerError;
use super::drivers::{RENDER_NODES, ROCM_NODE};
use rustix::process::{
    DumpableBehavior, Gid, Signal, Uid, set_dumpable_behavior, set_parent_process_death_signal,
};
use rustix::thread::{
    CapabilitySet, CapabilitySets, capabilities, clear_ambient_capability_set, no_new_privs,
    set_capabilities, set_no_new_privs, set_thread_groups, set_thread_res_gid, set_thread_res_uid,
};
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;

const USER: &str = "unprivileged-user";
const CAPABILITIES: &str = "no-capabilities";
const NO_NEW_PRIVILEGES: &str = "no-new-privileges";

/// Becomes user and group `id` for good, if one is given; it must be given to root. That user is in no other group but
/// those for which `devices` are kept.
pub(super) fn change_user(id: Option<u32>, devices: &[PathBuf]) -> Result<String, LayerError> {
    let fail = |step: &'static str| move |error: rustix::io::Errno| LayerError::new(USER, step, error);
    if let Some(id) = id {
        let (user, group) = (Uid::from_raw(id), Gid::from_raw(id));
        set_thread_groups(&groups(devices)).map_err(fail("dropping supplementary groups"))?;
        set_thread_res_gid(group, group, group).map_err(fail("changing the group"))?;
        set_thread_res_uid(user, user, user).map_err(fail("changing the user"))?;
    }
    if rustix::process::getuid().is_root() || rustix::process::geteuid().is_root() {
        return Err(LayerError::new(USER, "checking the user ID", "still root"));
    }
    // Changing the user clears this.
    set_parent_process_death_signal(Some(Signal::KILL))
        .map_err(fail("requesting the parent-death signal"))?;
    Ok(USER.to_owned())
}

/// The groups of the nodes of AMD and Intel, which the launcher has mapped; never root's.
fn groups(devices: &[PathBuf]) -> Vec<Gid> {
    let kept = |node: &&PathBuf| node.starts_with(RENDER_NODES) || node.as_os_str() == ROCM_NODE;
    let groups = devices
        .iter()
        .filter(kept)
        .filter_map(|node| Some(node.metadata().ok()?.gid()));
    groups.filter(|group| *group != 0).map(Gid::from_raw).collect()
}

/// Drops all capabilities and the ways to gain any, and closes this process to debuggers of the same user.
pub(super) fn drop_all() -> Result<Vec<String>, LayerError> {
    let fail =
        |step: &'static str| move |error: rustix::io::Errno| LayerError::new(CAPABILITIES, step, error);
    clear_ambient_capability_set().map_err(fail("clearing the ambient capabilities"))?;
    let none = CapabilitySets {
        effective: CapabilitySet::empty(),
        permitted: CapabilitySet::empty(),
        inheritable: CapabilitySet::empty(),
    };
    set_capabilities(None, none).map_err(fail("clearing all capabilities"))?;
    if capabilities(None).map_err(fail("reading them back"))? != none {
        return Err(LayerError::new(
            CAPABILITIES,
            "reading them back",
            "some capabilities remain",
        ));
    }
    set_dumpable_behavior(DumpableBehavior::NotDumpable).map_err(fail("blocking debuggers"))?;
    set_no_new_privs(true).map_err(|error| LayerError::new(NO_NEW_PRIVILEGES, "setting the flag", error))?;
    match no_new_privs() {
        Ok(true) => Ok(vec![CAPABILITIES.to_owned(), NO_NEW_PRIVILEGES.to_owned()]),
        Ok(false) => Err(LayerError::new(
            NO_NEW_PRIVILEGES,
            "reading it back",
            "it is not set",
        )),
        Err(error) => Err(LayerError::new(NO_NEW_PRIVILEGES, "reading it back", error)),
    }
}
