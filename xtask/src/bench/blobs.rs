//! The suite of blobs: how fast one moves from node to node, beside a bare QUIC stream with the same settings; over a
//! long line that loses packets, beside `curl`; and from several providers and to several downloaders on limited links.
//!
//! The first bench program belongs to the blobs' package (`node/network/blobs/benches/blobs.rs`), the others to the tests
//! (`tests/benches/line.rs`, `swarm.rs`), for they need hosts of their own and their programs. They are built with the features of
//! the whole workspace, so that nothing is compiled for them alone.

use std::path::PathBuf;
use std::process::{Command, ExitCode};

use anyhow::Result;
use clap::Args;

use crate::process;
use crate::workspace::{PROGRAMS, Workspace};

/// What the suite is asked for.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
    /// Size of the blob
    #[arg(long, default_value_t = 1024)]
    size_mib: u64,
    /// Fetches whose median is taken
    #[arg(long, default_value_t = 5)]
    runs: u32,
    /// Folder for both nodes' stores, with room for three copies
    #[arg(long)]
    dir: Option<PathBuf>,
}

/// Builds and runs the programs; what they print is their own.
///
/// # Errors
/// When cargo cannot be started.
pub(super) fn run(workspace: &Workspace, options: &Options) -> Result<ExitCode> {
    let mut near = bench(workspace, "blobs", options.json);
    near.args(["--size-mib", &options.size_mib.to_string()])
        .args(["--runs", &options.runs.to_string()]);
    if let Some(dir) = &options.dir {
        near.arg("--dir").arg(dir);
    }
    workspace.build(PROGRAMS)?;
    let on_hosts = ["line", "swarm"].map(|name| bench(workspace, name, options.json));
    for mut command in std::iter::once(near).chain(on_hosts) {
        if !process::status(&mut command)?.success() {
            return Ok(ExitCode::FAILURE);
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn bench(workspace: &Workspace, name: &str, as_json: bool) -> Command {
    let mut command = workspace.cargo();
    command
        .args(["bench", "--quiet", "--locked", "--profile", "dev"])
        .args(["--workspace", "--bench", name, "--"])
        .args(as_json.then_some("--json"));
    command
}
