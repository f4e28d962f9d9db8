//! The stub-driver test: the real `onnxruntime-gpu` and PyTorch start CUDA inside the sandbox, on a machine without a GPU.
//!
//! `tests/gpu/machine.sh` imitates the machine, and `fieldmark doctor` starts every runtime on it. This tests library search, Landlock
//! and seccomp up to `cuInit`. It cannot test kernels, memory use, results, or a system call that the stub does not make.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::process;
use crate::setup::packages::{ONNX_RUNTIME_GPU, TRANSFORMERS};
use crate::workspace::Workspace;

/// What the stub's `cuInit` returns if the sandbox allowed everything: `CUDA_ERROR_SYSTEM_NOT_READY`, which nothing else here returns.
const DISTINCTIVE_ERROR: &str = "802";
/// The runtimes that must reach `cuInit`, and what `doctor` then reports. libtorch does not pass the code on.
const RUNTIMES: [(&str, &str); 4] = [
    ("onnx", "CUDA failure 802"),
    ("torchscript", "libtorch found 0 devices"),
    ("transformers", "Error 802"),
    ("python", "CUDA error 802"),
];

/// Mounts the binaries and the packages as pip would install them, so that the runners take these libraries instead of the cache's,
/// and runs one of them. A process in a chroot cannot create user namespaces, which leaves the reduced level.
const INSTALLED: &str = r#"
binaries=$1 onnx=$2 level=$3 program=$4 site=$PWD/site-packages
shift 4
place() { mkdir -p "$site/$1"; mount --bind "$2" "$site/$1"; }
place fieldmark/bin "$binaries"; place onnxruntime "$onnx/onnxruntime"
place torch "$PYTHONPATH/torch"; place nvidia "$PYTHONPATH/nvidia"
set -- "$site/fieldmark/bin/$program" "$@"
if [ "$level" = reduced ]; then mkdir root; mount --rbind / root; set -- chroot root "$@"; fi
exec "$@"
"#;

/// The test, with its packages installed.
struct Test<'a> {
    machine: PathBuf,
    binaries: &'a Path,
    onnx_runtime: PathBuf,
    transformers: PathBuf,
}

/// Runs the test on the programs in the directory `binaries`, at the full and the reduced isolation level.
///
/// # Errors
/// When a download fails, or a runtime does not get through the stub's `cuInit`.
pub(super) fn run(workspace: &Workspace, binaries: &Path) -> Result<()> {
    let test = Test {
        machine: workspace.root().join("tests/gpu/machine.sh"),
        binaries,
        onnx_runtime: ONNX_RUNTIME_GPU.ensure(workspace)?,
        transformers: TRANSFORMERS.ensure(workspace)?,
    };
    for level in ["full", "reduced"] {
        test.at(level)
            .and_then(|()| test.stateless_at(level))
            .with_context(|| format!("the stub-driver test failed at {level} isolation"))?;
        let names = RUNTIMES.map(|(name, _)| name).join(", ");
        println!("stub driver, {level} isolation: {names} reached cuInit, and the sandbox allowed its calls");
    }
    Ok(())
}

impl Test<'_> {
    /// One of the binaries on the imitated machine, which is made in `directory`.
    fn command(&self, directory: &Path, level: &str, program: &str) -> Command {
        let mut command = Command::new("unshare");
        command.args(["--mount", "sh"]).arg(&self.machine).arg(directory);
        command.args([DISTINCTIVE_ERROR, "sh", "-ec", INSTALLED, "sh"]);
        command
            .arg(self.binaries)
            .arg(&self.onnx_runtime)
            .args([level, program]);
        command
            .current_dir(directory)
            .env("PYTHONPATH", &self.transformers);
        command
            .env_remove("CUDA_VISIBLE_DEVICES")
            .env_remove("FIELDMARK_ISOLATION");
        command
    }

    /// A stateless graph reaches `cuInit` through its own allocator. The stub starts a thread there, which a forking runner cannot.
    fn stateless_at(&self, level: &str) -> Result<()> {
        let directory = tempfile::tempdir()?;
        let output = process::output(
            self.command(directory.path(), level, "examples/gpu")
                .arg("stateless"),
        )?;
        let found = String::from_utf8_lossy(&output.stderr);
        ensure!(
            found.contains(&format!("CUDA failure {DISTINCTIVE_ERROR}")),
            "a stateless graph: {found}"
        );
        Ok(())
    }

    fn at(&self, level: &str) -> Result<()> {
        let directory = tempfile::tempdir()?;
        let mut doctor = self.command(directory.path(), level, "fieldmark");
        doctor
            .arg("--home")
            .arg(directory.path().join("data"))
            .args(["doctor", "--json"]);
        // `doctor` also fails for reasons that have nothing to do with GPUs.
        let output = process::output(&mut doctor)?;
        let report: Value = serde_json::from_slice(&output.stdout)
            .with_context(|| format!("no report from doctor: {}", process::last_lines(&output.stderr)))?;
        let found = detail(&report, "isolation: level");
        ensure!(
            found.split([':', ' ']).next() == Some(level),
            "the level was {found}"
        );
        let starts = fs::read_to_string(directory.path().join("starts"))?;
        for (runtime, expected) in RUNTIMES {
            let found = detail(&report, &format!("GPU cuda:0 for {runtime}"));
            ensure!(
                found.contains(expected),
                "{runtime}: {found:?}; the driver's log:\n{starts}"
            );
        }
        ensure!(
            starts.contains("fieldmark-runner: started"),
            "the driver's log:\n{starts}"
        );
        Ok(())
    }
}

/// The text of one of `doctor`'s checks, with its fix; empty if there is no such check.
fn detail(report: &Value, name: &str) -> String {
    let mut checks = report
        .get("checks")
        .and_then(Value::as_array)
        .into_iter()
        .flatten();
    let check = checks.find(|check| check.get("name").is_some_and(|found| found == name));
    let field = |key: &str| check?.get(key)?.as_str();
    let parts: Vec<&str> = ["detail", "fix"].into_iter().filter_map(field).collect();
    parts.join("; ")
}
