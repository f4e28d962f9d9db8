//! `cargo xtask gpu`: every runtime on this machine's first GPU and on its processor, behind all layers.
//!
//! It gets the CUDA libraries where there is NVIDIA's driver, builds the runners, and starts the supervisor's example `gpu`, which
//! prints the table of `docs/benchmarks.md`. Without a GPU that has the processor's column alone, which is no failure.

use std::path::Path;
use std::process::{Command, ExitCode};

use anyhow::Result;
use fieldmark_tests::SMOL_Q4;

use crate::process;
use crate::setup::{self, language_models};
use crate::workspace::Workspace;

/// The control node of NVIDIA's driver, and its library in WSL2.
const OF_NVIDIA: [&str; 2] = ["/dev/nvidiactl", "/usr/lib/wsl/lib/libcuda.so.1"];
const LAUNCHER: &str = "fieldmark-launcher";
/// What the example starts through the launcher.
const RUNNERS: [&str; 4] = [
    "fieldmark-runner",
    "fieldmark-runner-onnx",
    "fieldmark-runner-gguf",
    "fieldmark-runner-python",
];
const SERVER: &str = "FIELDMARK_LLAMA_SERVER";

/// Runs the checks.
///
/// # Errors
/// When setup or build fails, or a check does.
pub(crate) fn run(workspace: &Workspace) -> Result<ExitCode> {
    match OF_NVIDIA.iter().any(|path| Path::new(path).exists()) {
        true => setup::run(workspace, &setup::Options::with_gpu())?,
        false => setup::ensure(workspace)?,
    }
    let mut targets = vec!["--example", "gpu", "--bin", LAUNCHER];
    targets.extend(RUNNERS.iter().flat_map(|runner| ["--bin", runner]));
    let programs = workspace.build(&targets)?;
    let mut check = Command::new(programs.path(LAUNCHER)?.with_file_name("examples/gpu"));
    if let Some(folder) = language_models::ensure()? {
        check.env("FIELDMARK_GGUF", folder.join(SMOL_Q4).with_extension("gguf"));
        // The user's goes first: that of the tests is built for the processor.
        if std::env::var_os(SERVER).is_none() && process::find_in_path("llama-server").is_none() {
            check.env(SERVER, folder.join("llama/bin/llama-server"));
        }
    }
    process::run(&mut check)?;
    Ok(ExitCode::SUCCESS)
}
