//! The provider test: ONNX Runtime's real CUDA provider runs a model in the sandbox, on a stand-in for NVIDIA's libraries.
//!
//! `tests/gpu/runtime.c` logs what the provider asks for, and computes only the warm-up. So this tests the start, the choice of the
//! device and the provider's settings, and no result of a kernel.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use anyhow::{Result, ensure};

use crate::process;
use crate::setup::packages::{ONNX_RUNTIME_GPU, TRANSFORMERS};
use crate::workspace::Workspace;

/// Mounts the binaries and the provider as pip would install them, builds the stand-in beside them, and runs the command on the
/// imitated machine.
const INSTALLED: &str = r#"
tests=$1 binaries=$2 onnx=$3 include=$4 flag=$5 site=$PWD/site-packages
shift 5
place() { mkdir -p "$site/$1"; mount --bind "$2" "$site/$1"; }
place fieldmark/bin "$binaries"; place onnxruntime "$onnx/onnxruntime"
sh "$tests/gpu/runtime.sh" "$site" "$include" "$flag"
exec sh "$tests/gpu/machine.sh" "$PWD/card" 0 "$site/fieldmark/bin/fieldmark" --home "$PWD/data" "$@"
"#;
const RENTS: &str = "rooms,age,label\n10,20,73\n20,20,148\n30,20,223\n";
/// `cudaErrorNoKernelImageForDevice`
const NO_KERNELS: u32 = 209;

/// Runs the test on the programs in the directory `binaries`.
///
/// # Errors
/// When a download fails, or the provider is not used or passed over as it should be.
pub(super) fn run(workspace: &Workspace, binaries: &Path) -> Result<()> {
    let tests = workspace.root().join("tests");
    let onnx = ONNX_RUNTIME_GPU.ensure(workspace)?;
    let include = TRANSFORMERS.ensure(workspace)?.join("nvidia/cu13/include");
    // Returns the command's output and the stand-in's log.
    let evaluate = |launch: u32, device: &str| -> Result<(Output, String)> {
        let directory = tempfile::tempdir()?;
        fs::write(directory.path().join("rents.csv"), RENTS)?;
        let mut command = Command::new("unshare");
        command.args(["--mount", "--net", "sh", "-ec", INSTALLED, "sh"]);
        command
            .args([&tests, binaries, &onnx, &include])
            .arg(format!("-DLAUNCH={launch}"));
        command
            .arg("evaluate")
            .arg(tests.join("fixtures/exports/rent.onnx"));
        command.args(["--dataset", "rents.csv", "--no-cache", "--device", device]);
        command
            .current_dir(directory.path())
            .env_remove("CUDA_VISIBLE_DEVICES");
        let output = process::output(&mut command)?;
        Ok((
            output,
            fs::read_to_string(directory.path().join("card/starts")).unwrap_or_default(),
        ))
    };
    let (output, log) = evaluate(0, "cuda")?;
    let runs = Vec::from_iter(log.lines().filter(|line| line.starts_with("run: ")));
    ensure!(
        output.status.success() && !runs.is_empty(),
        "a working card: {output:?}\n{log}"
    );
    ensure!(
        runs.iter().all(|run| run.contains(" tf32=0 ")),
        "TF32 was used:\n{log}"
    );

    let (output, log) = evaluate(NO_KERNELS, "auto")?;
    ensure!(
        output.status.success() && log.contains("run: "),
        "a card without kernels was not passed over: {output:?}\n{log}"
    );
    let (output, log) = evaluate(NO_KERNELS, "cuda")?;
    let is_named = String::from_utf8_lossy(&output.stderr).contains("cuda:0 is unavailable");
    ensure!(
        !output.status.success() && is_named,
        "a card without kernels was not refused: {output:?}\n{log}"
    );
    println!(
        "stand-in for CUDA: the provider runs without TF32 and cuFFT, and a card without kernels is passed over"
    );
    Ok(())
}
