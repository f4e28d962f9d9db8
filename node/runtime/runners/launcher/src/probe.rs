//! `fieldmark-launcher probe`: which layers this machine offers, one line each: `LAYER<tab>yes|no<tab>DETAIL`.
//!
//! Layers are applied, not only queried: AppArmor and container engines can allow a namespace and deny the mounts in it.

use crate::namespaces::{NAMESPACES, fork_isolated, try_alone};
use crate::system::Fork;
use crate::{LayerFailure, child, identity, parent, say, system};
use rustix::mount::{MountFlags, UnmountFlags, mount, unmount};
use rustix::process::{chdir, pivot_root};
use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::process::ExitCode;

const MOUNTS: &str = "mounts";

/// Prints the lines. A missing layer is an answer; a lack of processes or memory is a failure, because it passes.
pub(crate) fn run() -> ExitCode {
    let failure = enter_namespaces().err();
    let passing = [libc::EAGAIN, libc::ENOMEM, libc::EMFILE, libc::ENFILE]
        .map(|code| io::Error::from_raw_os_error(code).to_string());
    if let Some(LayerFailure { message, .. }) = &failure
        && passing.iter().any(|cause| message.ends_with(cause))
    {
        say(message);
        return ExitCode::FAILURE;
    }
    for namespace in &NAMESPACES {
        let alone = failure.as_ref().map_or(Ok(()), |_| try_alone(namespace));
        report(namespace.layer, plain(alone));
    }
    let user = identity::drop_to().map_or_else(|| "your own user".to_owned(), |id| format!("user {id}"));
    let (mapped, mounted) = match failure {
        None => (Ok(()), Ok(String::new())),
        Some(failure) if failure.layer == MOUNTS => (Ok(()), Err(failure.message)),
        Some(failure) => (Err(failure.message), Err("they need the namespaces".to_owned())),
    };
    report("id-map", mapped.map(|()| format!("runs as {user}")));
    report(MOUNTS, mounted);
    let landlock = system::landlock_version().map_err(landlock_help);
    report("landlock", landlock.map(|version| format!("version {version}")));
    report(
        "no-new-privileges",
        plain(rustix::thread::set_no_new_privs(true).map_err(Into::into)),
    );
    report("seccomp", plain(system::seccomp_filters()));
    ExitCode::SUCCESS
}

fn plain(outcome: io::Result<()>) -> Result<String, String> {
    outcome.map(|()| String::new()).map_err(|error| error.to_string())
}

fn report(layer: &str, outcome: Result<String, String>) {
    let (available, detail) = match outcome {
        Ok(detail) => ("yes", detail),
        Err(detail) => ("no", detail),
    };
    say(&format!("{layer}\t{available}\t{detail}"));
}

fn landlock_help(error: io::Error) -> String {
    match error.raw_os_error() {
        Some(libc::ENOSYS) => "not built into this kernel, or blocked by the container".to_owned(),
        Some(libc::EOPNOTSUPP) => "built in, but disabled at boot".to_owned(),
        _ => error.to_string(),
    }
}

/// Takes a child through the steps of the full level, up to its own root directory.
fn enter_namespaces() -> Result<(), LayerFailure> {
    let (go_read, go_write) = parent::pipe()?;
    let (report_read, report_write) = parent::pipe()?;
    let Fork::Parent(pid) = fork_isolated(false)? else {
        drop(go_write);
        // The pipe closes once the ids are mapped.
        let _ = File::from(go_read).read(&mut [0]);
        let replaced = |()| {
            replace_root().map_err(|error| LayerFailure::new(MOUNTS, "replacing the root directory", error))
        };
        let Err(failure) = child::prepare_mounts().and_then(replaced) else {
            system::leave(0)
        };
        let _ = File::from(report_write).write_all(failure.message.as_bytes());
        system::leave(1)
    };
    let mapped = identity::map(pid);
    drop((go_write, report_write));
    let message = io::read_to_string(File::from(report_read)).unwrap_or_default();
    match parent::wait(pid).map(|status| status.exit_status()) {
        Ok(Some(0)) => mapped,
        _ => mapped.and(Err(LayerFailure {
            layer: MOUNTS.to_owned(),
            message,
        })),
    }
}

fn replace_root() -> io::Result<()> {
    mount("none", "/proc", "tmpfs", MountFlags::empty(), Some(c"size=4k"))?;
    chdir("/proc")?;
    pivot_root(".", ".")?;
    unmount(".", UnmountFlags::DETACH)?;
    system::make_root_read_only()
}
