//! What an idle node moves over its network interface: a bench program on hosts of its own (`tests/benches/network.rs`),
//! which starts the workspace's programs there.

use std::process::ExitCode;

use anyhow::Result;
use clap::Args;

use crate::process;
use crate::workspace::{PROGRAMS, Workspace};

/// What the measure is asked for.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
    /// Duration of the measurement
    #[arg(long, value_name = "N", default_value_t = 600)]
    seconds: u64,
}

/// Builds the programs and measures a node that they start.
///
/// # Errors
/// When the build fails.
pub(super) fn run(workspace: &Workspace, options: &Options) -> Result<ExitCode> {
    workspace.build(PROGRAMS)?;
    let mut command = workspace.cargo();
    command
        .args(["bench", "--quiet", "--locked", "--profile", "dev"])
        .args(["--workspace", "--bench", "network", "--"])
        .args(["--seconds", &options.seconds.to_string()])
        .args(options.json.then_some("--json"));
    Ok(if process::status(&mut command)?.success() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}
