//! Landlock with no rule but for what is granted: every access it knows is denied elsewhere.

use super::drivers::{self, Driver, RENDER_NODES};
use super::{Files, Grant, LayerError, Network, Plan};
use crate::IsolationMode;
use landlock::{
    ABI, Access, AccessFs, AccessNet, BitFlags, CompatLevel, Compatible, LandlockStatus, PathBeneath, PathFd,
    Ruleset, RulesetAttr, RulesetCreated, RulesetCreatedAttr, RulesetStatus, Scope,
};
use rustix::fs::{FileType, Mode, OFlags, stat};
use rustix::io::Errno;
use std::path::Path;

const LAYER: &str = "landlock";
/// The newest version whose rights are named here.
const NEWEST: ABI = ABI::V7;
/// System files that libraries read if they exist. At the full level they do not; at the reduced level they are visible, and
/// `mimetypes`, joblib and pip fail on a file that exists and cannot be read.
const READ_IF_PRESENT: [&str; 14] = [
    "/etc/mime.types",
    "/etc/httpd/mime.types",
    "/etc/httpd/conf/mime.types",
    "/etc/apache/mime.types",
    "/etc/apache2/mime.types",
    "/usr/local/etc/mime.types",
    "/etc/os-release",
    "/etc/debian_version",
    "/etc/localtime",
    "/etc/timezone",
    "/usr/share/python-wheels",
    "/sys/fs/cgroup/cpu.max",
    "/sys/fs/cgroup/cpu/cpu.cfs_quota_us",
    "/sys/fs/cgroup/cpu/cpu.cfs_period_us",
];
/// This process and its threads.
const OWN_PROCESS: &str = "/proc/self";
const OWN_THREADS: &str = "/proc/self/task";

/// Restricts this thread and every later one. File access (version 1) is required; TCP ports, signals and
/// abstract sockets are added where the kernel knows them: namespaces and seccomp cover them as well.
pub(super) fn restrict(plan: &Plan<'_>) -> Result<String, LayerError> {
    let fail = |error: &dyn std::fmt::Display| LayerError::new(LAYER, "restricting this thread", error);
    let mut ruleset = ruleset(plan.network).map_err(|error| fail(&error))?;
    if plan.level != IsolationMode::Full && !plan.devices.is_empty() {
        // Rules belong to inodes, and /proc creates new ones unless the directory stays open.
        let pinned = rustix::fs::open(OWN_THREADS, OFlags::PATH, Mode::empty());
        std::mem::forget(pinned.map_err(|error| fail(&error))?);
    }
    for (path, access) in rules(plan) {
        ruleset = grant(ruleset, path, access)?;
    }
    let status = ruleset.restrict_self().map_err(|error| fail(&error))?;
    if status.ruleset == RulesetStatus::NotEnforced || !status.no_new_privs {
        return Err(fail(&"the kernel does not enforce it"));
    }
    verify()?;
    Ok(match status.landlock {
        LandlockStatus::Available { effective_abi, .. } => format!("{LAYER}({})", effective_abi as i32),
        _ => LAYER.to_owned(),
    })
}

fn ruleset(network: Network) -> Result<RulesetCreated, landlock::RulesetError> {
    let ruleset = Ruleset::default()
        .set_compatibility(CompatLevel::HardRequirement)
        .handle_access(AccessFs::from_all(ABI::V1))?
        .set_compatibility(CompatLevel::BestEffort)
        .handle_access(AccessFs::from_all(NEWEST))?
        .scope(Scope::from_all(NEWEST))?;
    match network {
        Network::None => ruleset.handle_access(AccessNet::from_all(NEWEST))?,
        Network::Host => ruleset,
    }
    .create()
}

/// The paths that are granted and what may be done beneath each.
fn rules<'a>(plan: &'a Plan<'_>) -> Vec<(&'a Path, BitFlags<AccessFs>)> {
    let read = AccessFs::ReadFile | AccessFs::ReadDir;
    let execute = read | AccessFs::Execute;
    let write = (AccessFs::from_all(NEWEST) & !AccessFs::Execute)
        & !(AccessFs::MakeChar | AccessFs::MakeBlock | AccessFs::MakeSock | AccessFs::IoctlDev);
    let device = AccessFs::ReadFile | AccessFs::WriteFile | AccessFs::IoctlDev;
    let all = |grants: &'a [Grant], access| grants.iter().map(move |grant| (grant.inside.as_path(), access));
    let has_own_root = plan.level == IsolationMode::Full;
    let mut rules = Vec::new();
    if let Files::Granted {
        read_only,
        executable,
        writable,
    } = &plan.files
    {
        rules.extend(all(read_only, read));
        rules.extend(all(executable, execute));
        rules.extend(all(writable, write));
        if !has_own_root {
            let present = READ_IF_PRESENT
                .into_iter()
                .map(Path::new)
                .filter(|path| path.exists());
            rules.extend(present.map(|path| (path, read)));
            // It looks for libraries beside itself.
            let folder = plan
                .program
                .and_then(Path::parent)
                .filter(|folder| folder.parent().is_some());
            rules.extend(folder.map(|folder| (folder, AccessFs::ReadDir.into())));
        } else if plan.calls == super::Calls::Server {
            // It looks for libraries beside itself; such folders hold nothing but what is granted.
            let folders = executable.iter().filter_map(|grant| grant.inside.parent());
            let folders = folders.filter(|folder| folder.parent().is_some());
            rules.extend(folders.map(|folder| (folder, AccessFs::ReadDir.into())));
        }
    }
    // No link: whoever connects from outside would follow it.
    rules.extend(
        plan.sockets
            .map(|path| (path, AccessFs::ReadDir | AccessFs::MakeSock)),
    );
    rules.extend(plan.devices.iter().map(|path| (path.as_path(), device)));
    rules.extend(
        drivers::scratch(&plan.devices)
            .filter(|_| has_own_root)
            .map(|path| (path, write)),
    );
    if Driver::behind(&plan.devices).contains(&Driver::Drm) {
        rules.push((Path::new(RENDER_NODES), AccessFs::ReadDir.into()));
    }
    if !plan.devices.is_empty() {
        // What a GPU's driver reads about this process, and the names of its threads, which it writes: it opens
        // them as one does a file that is to be replaced.
        rules.push((Path::new(OWN_PROCESS), read));
        rules.push((
            Path::new(OWN_THREADS),
            read | AccessFs::WriteFile | AccessFs::Truncate,
        ));
    }
    rules
}

fn grant(
    ruleset: RulesetCreated,
    path: &Path,
    access: BitFlags<AccessFs>,
) -> Result<RulesetCreated, LayerError> {
    let fail =
        |error: &dyn std::fmt::Display| LayerError::new(LAYER, format!("granting {}", path.display()), error);
    let folder = stat(path).map_err(|error| match error {
        Errno::ACCESS => fail(&"permission denied; a runner has none of root's privileges, so run Fieldmark as the owner of this path"),
        _ => fail(&error),
    })?;
    let access = match FileType::from_raw_mode(folder.st_mode) {
        FileType::Directory => access,
        // Rights that only folders have are refused for a file.
        _ => access & AccessFs::from_file(NEWEST),
    };
    let opened = PathFd::new(path).map_err(|error| fail(&error))?;
    ruleset
        .add_rule(PathBeneath::new(opened, access))
        .map_err(|error| fail(&error))
}

/// The root folder exists, is granted to nobody, and its mode lets everyone list it, so only Landlock can
/// say no.
fn verify() -> Result<(), LayerError> {
    match rustix::fs::open("/", OFlags::RDONLY | OFlags::DIRECTORY, Mode::empty()) {
        Err(Errno::ACCESS) => Ok(()),
        Err(error) => Err(LayerError::new(LAYER, "trying to list the root directory", error)),
        Ok(_) => Err(LayerError::new(
            LAYER,
            "trying to list the root directory",
            "it worked",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Options;
    use clap::Parser as _;
    use std::path::PathBuf;

    #[derive(clap::Parser)]
    struct Arguments {
        #[command(flatten)]
        options: Options,
    }

    /// What is granted below `/proc`, and whether it may be written.
    fn processes(devices: &[&str]) -> Vec<(PathBuf, bool)> {
        let options = Arguments::parse_from(["runner"]).options;
        let plan = Plan {
            devices: devices.iter().map(PathBuf::from).collect(),
            ..Plan::new(&options)
        };
        let below = rules(&plan)
            .into_iter()
            .filter(|(path, _)| path.starts_with("/proc"));
        below
            .map(|(path, access)| {
                (
                    path.to_owned(),
                    access.contains(AccessFs::WriteFile | AccessFs::Truncate),
                )
            })
            .collect()
    }

    #[test]
    fn only_with_a_device_is_this_process_readable_and_its_threads_can_be_named() {
        let expected = [
            (PathBuf::from("/proc/self"), false),
            (PathBuf::from("/proc/self/task"), true),
        ];
        assert_eq!(processes(&["/dev/nvidia0"]), expected);
        assert!(processes(&[]).is_empty());
    }
}
