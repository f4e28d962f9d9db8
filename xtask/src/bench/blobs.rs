//! The suite of blobs: how fast one moves from node to node, beside a bare QUIC stream with the same settings; over a
//! long line that loses packets, beside `curl`; from several providers and to several downloaders on limited links; of a
//! restricted release beside a public one; and through a proxy, beside `curl`.
//!
//! The first bench program belongs to the blobs' package (`node/network/blobs/benches/blobs.rs`), the others to the tests
//! (`tests/benches/line.rs`, `swarm.rs`, `restricted.rs`, `proxy.rs`), for they need hosts or the programs. They are built with the
//! features of the whole workspace, so that nothing is compiled for them alone.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use clap::Args;

use super::programs::bench;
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
    /// Only compare the pull of a restricted release with that of a public one
    #[arg(long, conflicts_with = "dir")]
    restricted: bool,
    /// Only measure pulls and idle traffic through a proxy
    #[arg(long, conflicts_with_all = ["dir", "restricted", "size_mib", "runs"])]
    proxy: bool,
}

/// Builds and runs the programs; what they print is their own.
///
/// # Errors
/// When cargo cannot be started.
pub(super) fn run(workspace: &Workspace, options: &Options) -> Result<ExitCode> {
    let [mut near, restricted] = ["blobs", "restricted"].map(|name| {
        let mut command = bench(workspace, name);
        command
            .args(["--size-mib", &options.size_mib.to_string()])
            .args(["--runs", &options.runs.to_string()]);
        command
    });
    if let Some(dir) = &options.dir {
        near.arg("--dir").arg(dir);
    }
    workspace.build(PROGRAMS)?;
    let [line, swarm, proxy] = ["line", "swarm", "proxy"].map(|name| bench(workspace, name));
    let commands = match options.restricted {
        true => vec![restricted],
        false if options.proxy => vec![proxy],
        false => vec![near, restricted, line, swarm, proxy],
    };
    for mut command in commands {
        if !process::status(command.args(options.json.then_some("--json")))?.success() {
            return Ok(ExitCode::FAILURE);
        }
    }
    Ok(ExitCode::SUCCESS)
}
