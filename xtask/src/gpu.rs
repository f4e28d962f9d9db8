//! `cargo xtask gpu`: every runtime on this machine's first GPU and on its processor, behind all layers.
//!
//! It gets the CUDA libraries where there is NVIDIA's driver, builds the binaries, and starts the supervisor's example `gpu`, which
//! prints a table of their speeds. Without a GPU that has the processor's column alone, which is no failure.
//! On CUDA it also runs stateless graphs as isolated mode does.
//! Then an end-to-end test joins a challenge in trusted mode on the GPU and on the CPU, and compares the noiseless sums.
//!
//! Without NVIDIA's driver, the stub-driver test ([`stub`]) and the provider test ([`provider`]) run first.

mod provider;
mod stub;

use std::path::Path;
use std::process::{Command, ExitCode};

use anyhow::{Context as _, Result};
use fieldmark_tests::SMOL_Q4;

use crate::process;
use crate::setup::{self, language_models};
use crate::workspace::{PROGRAMS, Workspace};

/// The control node of NVIDIA's driver, and its library in WSL2.
const OF_NVIDIA: [&str; 2] = ["/dev/nvidiactl", "/usr/lib/wsl/lib/libcuda.so.1"];
const LAUNCHER: &str = "fieldmark-launcher";
const SERVER: &str = "FIELDMARK_LLAMA_SERVER";
/// The test of a trusted private task, and the variable that names its device.
const TRUSTED: &str = "modes::choice::a_trusted_task_has_the_same_sums_on_the_device_as_on_the_cpu";
const DEVICE: &str = "FIELDMARK_TEST_DEVICE";

/// Runs the checks.
///
/// # Errors
/// When setup or build fails, or a check does.
pub(crate) fn run(workspace: &Workspace) -> Result<ExitCode> {
    let has_cuda = OF_NVIDIA.iter().any(|path| Path::new(path).exists());
    match has_cuda {
        true => setup::run(workspace, &setup::Options::with_gpu())?,
        false => setup::ensure(workspace)?,
    }
    let programs = workspace.build(&[PROGRAMS, &["--example", "gpu"]].concat())?;
    let binaries = programs
        .path(LAUNCHER)?
        .parent()
        .context("the launcher is in no directory")?;
    if !has_cuda && rustix::process::geteuid().is_root() {
        stub::run(workspace, binaries)?;
        provider::run(workspace, binaries)?;
    } else if !has_cuda {
        println!("skipped: the tests that imitate a GPU, which need root");
    }
    let mut check = Command::new(binaries.join("examples/gpu"));
    if let Some(folder) = language_models::ensure()? {
        check.env("FIELDMARK_GGUF", folder.join(SMOL_Q4).with_extension("gguf"));
        // The user's goes first: that of the tests is built for the processor.
        if std::env::var_os(SERVER).is_none() && process::find_in_path("llama-server").is_none() {
            check.env(SERVER, folder.join("llama/bin/llama-server"));
        }
    }
    process::run(&mut check)?;
    let mut trusted = workspace.cargo();
    trusted.args([
        "test",
        "--quiet",
        "--workspace",
        "--test",
        "nodes",
        "--",
        "--include-ignored",
        "--nocapture",
        "--exact",
        TRUSTED,
    ]);
    // Setup installs ONNX Runtime for NVIDIA only; the user names another GPU.
    if has_cuda && std::env::var_os(DEVICE).is_none() {
        trusted.env(DEVICE, "cuda:0");
    }
    process::run(&mut trusted)?;
    Ok(ExitCode::SUCCESS)
}
