//! `--isolation`: the sandbox of a command. `off` needs the permission of the data directory.

use anyhow::bail;
use fieldmark_api::node::Status;
use fieldmark_node::home::{self, Home, HomeError};
use fieldmark_package::ComputeDevice;
use fieldmark_supervisor::{Device, Isolation, IsolationLevel, Sandbox, SupervisorConfig};

use crate::args::{Global, IsolationArg};
use crate::client::{Client, data_dir};
use crate::failure::Failure;
use crate::output::Output;

/// What permits it, in `config.toml`.
const SETTING: &str = "`allow_isolation_off = true` under [policy]";

/// The runners of a command, under the policy of its data directory.
///
/// # Errors
/// If `off` is asked for and not permitted, or the runners are not installed.
pub(crate) fn supervisor(global: &Global, asked: Option<IsolationArg>) -> anyhow::Result<SupervisorConfig> {
    let chosen = match asked {
        None => None,
        Some(IsolationArg::Auto) => Some(Isolation::Auto),
        Some(IsolationArg::Full) => Some(Isolation::Full),
        Some(IsolationArg::BestEffort) => Some(Isolation::BestEffort),
        Some(IsolationArg::Off) => Some(off(Home::open(&data_dir(global)?))?),
    };
    Ok(home::supervisor(data_dir(global).ok().as_deref(), chosen)?)
}

/// Refuses to leave models to a node without the full level, if the user requires that level.
pub(crate) fn check_node(client: &Client, asked: Option<IsolationArg>) -> anyhow::Result<()> {
    let is_required = match asked {
        Some(asked) => asked == IsolationArg::Full,
        None => fieldmark_supervisor::isolation_from_environment()? == Isolation::Full,
    };
    if is_required
        && let Some(level) = client.get::<Status>("status")?.isolation
        && level < IsolationLevel::Full
    {
        bail!(
            "full isolation was requested, but the node that would run the models has the level {level}; see `fieldmark doctor`"
        );
    }
    Ok(())
}

/// Refuses a device for isolated mode that the node would not use.
pub(crate) fn check_device(client: &Client, asked: Option<ComputeDevice>) -> anyhow::Result<()> {
    let Some(ComputeDevice(asked)) = asked else {
        return Ok(());
    };
    if !matches!(asked, Device::Cpu | Device::Cuda(_)) {
        let message = format!(
            "--device {asked} applies only with --trust-models; isolated mode supports cpu and cuda:N"
        );
        return Err(Failure::usage(message).into());
    }
    let status = client.get::<Status>("status")?;
    let own = status.device.as_deref().unwrap_or("cpu");
    if own != asked.to_string() {
        let message = format!(
            "in isolated mode the node runs the models, and its device is {own}; restart it with `fieldmark node run --device {asked}`"
        );
        return Err(Failure::usage(message).into());
    }
    Ok(())
}

/// A level as a node reports it.
pub(crate) fn describe(level: Option<IsolationLevel>) -> String {
    level.map_or_else(|| "unknown".to_owned(), IsolationLevel::describe)
}

/// States the level of a long-running command, unless it is the full one.
pub(crate) fn announce(sandbox: Sandbox, out: &Output) {
    match (sandbox.level(), sandbox.chosen) {
        (IsolationLevel::Full, _) => {}
        (IsolationLevel::Off, Isolation::Off | Isolation::BestEffort) => {
            out.note("warning: isolation is off: models run with your full user permissions on this machine");
        }
        (IsolationLevel::Off, _) | (_, Isolation::Full) => {
            out.note("warning: no model can run on this machine; see `fieldmark doctor`")
        }
        (level, _) => out.note(&format!("isolation level: {}", level.describe())),
    }
}

fn off(home: Result<Home, HomeError>) -> anyhow::Result<Isolation> {
    match home {
        Ok(home) if home.config.policy.allow_isolation_off => Ok(Isolation::Off),
        Ok(home) => bail!(
            "--isolation=off is not allowed by the policy of {}: a model would run with your full user permissions; to \
             allow it, add {SETTING} to its config.toml",
            home.path().display()
        ),
        Err(HomeError::Missing { path }) => bail!(
            "--isolation=off is not allowed: {} is not a data directory, so no policy permits it; create one with \
             `fieldmark init` and add {SETTING} to its config.toml",
            path.display()
        ),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use fieldmark_node::home::InitOptions;

    #[test]
    fn isolation_is_switched_off_only_where_the_policy_permits_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("data");
        assert!(
            off(Home::open(&path))
                .unwrap_err()
                .to_string()
                .contains("fieldmark init")
        );
        let mut home = Home::create(&path, InitOptions::default()).unwrap();
        let refused = off(Ok(home.clone())).unwrap_err().to_string();
        assert!(refused.contains("allow_isolation_off"), "{refused}");
        home.config.policy.allow_isolation_off = true;
        assert_eq!(off(Ok(home)).unwrap(), Isolation::Off);
    }
}
