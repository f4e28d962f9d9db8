//! What an idle node moves over its network interface: a bench program on hosts of its own (`tests/benches/network.rs`),
//! which starts the workspace's programs there.

use std::process::ExitCode;

use anyhow::Result;
use clap::Args;

use super::programs;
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
    let options = programs::Options {
        json: options.json,
        arguments: vec!["--seconds".to_owned(), options.seconds.to_string()],
    };
    programs::run(workspace, "network", &options)
}
