//! Which layers of isolation this machine offers, and the one place where a sandboxed process gets its level.

use std::fmt;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::{
    ConfigError, FileAccess, Isolation, IsolationLevel, ProbeError, Sandbox, SupervisorConfig, cgroup,
};

/// The default of `--isolation`.
const VARIABLE: &str = "FIELDMARK_ISOLATION";

/// One layer on this machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LayerProbe {
    /// Its name, for example `user-namespace`.
    pub layer: String,
    /// Whether the full level needs it.
    pub required: bool,
    /// Whether it is there.
    pub available: bool,
    /// A version, or what the kernel said.
    pub detail: String,
    /// How to get it, if it is missing.
    pub hint: Option<String>,
}

/// A company's rule on isolation. It is consulted whenever a process starts, so an edit needs no restart.
pub trait IsolationPolicy: fmt::Debug + Send + Sync {
    /// # Errors
    /// A message that names the rule which forbids this level.
    fn allows(&self, level: IsolationLevel) -> Result<(), String>;
}

impl SupervisorConfig {
    /// The launcher's argument for a process with this file access. Without it, the launcher requires the full level.
    ///
    /// # Errors
    /// Why the policy or the user's choice forbids such a process on this machine.
    pub fn isolation_argument(&self, access: FileAccess) -> Result<String, String> {
        let level = self.sandbox.level();
        self.policy
            .as_ref()
            .map_or(Ok(()), |policy| policy.allows(level))?;
        self.sandbox.admits(access).map_err(|error| error.to_string())?;
        Ok(format!("--isolation={level}"))
    }
}

/// Tries each layer in a process of its own and reports. Nothing on the machine is changed.
///
/// # Errors
/// If the launcher cannot be executed or is of another version.
pub fn probe_isolation(config: &SupervisorConfig) -> Result<Vec<LayerProbe>, ProbeError> {
    Ok([probe(&config.launcher)?, vec![cgroup::probe()]].concat())
}

/// The choice in `FIELDMARK_ISOLATION`.
///
/// # Errors
/// If it has an unknown value.
pub fn isolation_from_environment() -> Result<Isolation, ConfigError> {
    let value = std::env::var_os(VARIABLE).unwrap_or_default();
    match value.to_string_lossy().as_ref() {
        "" | "auto" => Ok(Isolation::Auto),
        "full" => Ok(Isolation::Full),
        "best-effort" => Ok(Isolation::BestEffort),
        other => Err(ConfigError::Isolation {
            variable: VARIABLE,
            value: other.to_owned(),
        }),
    }
}

/// The strongest level of this machine, with the choice that the environment states.
pub(crate) fn detect(launcher: &Path) -> Result<Sandbox, ConfigError> {
    let chosen = isolation_from_environment()?;
    // A broken probe never weakens the sandbox: starting a runner then reports what is wrong.
    let available = probe(launcher).map_or(IsolationLevel::Full, |layers| strongest(&layers));
    Ok(Sandbox { available, chosen })
}

fn strongest(layers: &[LayerProbe]) -> IsolationLevel {
    let without = |probe: &LayerProbe| match probe.layer.as_str() {
        "seccomp" | "no-new-privileges" => IsolationLevel::Off,
        "landlock" => IsolationLevel::ReducedWithoutLandlock,
        _ => IsolationLevel::Reduced,
    };
    let missing = layers.iter().filter(|probe| !probe.available);
    missing.map(without).min().unwrap_or(IsolationLevel::Full)
}

fn probe(launcher: &Path) -> Result<Vec<LayerProbe>, ProbeError> {
    let program = launcher.to_owned();
    let output = match Command::new(launcher).arg("probe").stdin(Stdio::null()).output() {
        Ok(output) => output,
        Err(source) => return Err(ProbeError::Spawn { program, source }),
    };
    let line = String::from_utf8_lossy(&output.stdout).into_owned();
    let layers: Option<Vec<_>> = line.lines().map(parse).collect();
    let complete = layers.filter(|layers| output.status.success() && !layers.is_empty());
    complete.ok_or(ProbeError::Answer { program, line })
}

fn parse(line: &str) -> Option<LayerProbe> {
    let mut fields = line.splitn(3, '\t');
    let layer = fields.next()?;
    let available = fields.next().filter(|word| ["yes", "no"].contains(word))? == "yes";
    Some(LayerProbe {
        layer: layer.to_owned(),
        required: true,
        available,
        detail: fields.next()?.to_owned(),
        hint: hint(layer).filter(|_| !available).map(str::to_owned),
    })
}

/// How to get a layer that is missing.
pub(crate) fn hint(layer: &str) -> Option<&'static str> {
    match layer {
        "user-namespace" | "id-map" => Some(
            "allow user namespaces: sysctl user.max_user_namespaces above 0, on Debian \
             kernel.unprivileged_userns_clone=1, on Ubuntu kernel.apparmor_restrict_unprivileged_userns=0 or an \
             AppArmor profile for fieldmark-launcher; in a container, a seccomp profile that permits unshare",
        ),
        "pid-namespace" | "network-namespace" | "ipc-namespace" | "mount-namespace" | "uts-namespace" => {
            Some(
                "use a kernel with all namespaces built in, and in a container a profile that permits unshare",
            )
        }
        "mounts" => Some(
            "allow mounts in user namespaces: on Ubuntu with an AppArmor profile for fieldmark-launcher (see docs/guides/operations.md)",
        ),
        "landlock" => Some("use Linux 5.13 or later with landlock in the boot parameter lsm="),
        "seccomp" => Some("use a kernel with CONFIG_SECCOMP_FILTER"),
        "cgroup" => Some(
            "optional: without it, the kernel's resource limit caps private memory, and the supervisor checks the rest ten \
             times per second",
        ),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_layer_comes_with_a_hint() {
        let probe = parse("landlock\tno\tnot built into this kernel").unwrap();
        assert!(!probe.available && probe.required);
        assert!(probe.hint.unwrap().contains("5.13"));
        assert_eq!(parse("landlock\tyes\tversion 7").unwrap().hint, None);
        assert_eq!(parse("what?"), None);
    }
}
