//! Commands on imitated machines: one with an AMD GPU and no driver, and one with an NVIDIA GPU and a stub driver (`tests/gpu`).
//!
//! What this guards: a node that a model cannot open, or gets unasked; a GPU that does not work and ends a command instead of being
//! passed over; one that was named and is silently left out; one that `doctor` calls usable although CUDA does not start.
//!
//! Only root can make device nodes, so these tests are in the group `root`.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use fieldmark_tests::{CommandOutput, Programs, answer};
use serde_json::Value;

const WORK_MAX: Duration = Duration::from_secs(300);
/// Makes the machine in a mount namespace, and runs its arguments there. The nodes are kept for a group, as systems do it.
const MACHINE: &str = r#"
mount -t tmpfs none /dev; mount -t tmpfs none /sys/bus
mknod -m 666 /dev/null c 1 3; mknod -m 666 /dev/urandom c 1 9; mkdir /dev/dri
for node in dri/card0 dri/renderD128 kfd; do mknod -m 660 /dev/$node c 1 3; chgrp 109 /dev/$node; done
card=/sys/bus/pci/devices/0000:03:00.0; mkdir -p $card/drm/renderD128
echo 0x030000 >$card/class; echo 0x1002 >$card/vendor; echo 0xffff >$card/device; echo 8589934592 >$card/mem_info_vram_total
exec "$@"
"#;
const MANIFEST: &str = r#"
[model]
name = "looks"
version = "1.0.0"
runtime = "python"
artifact = "predict.py"

[[input]]
name = "x"
datatype = "FP32"
shape = [-1, 1]

[[output]]
name = "seen"
datatype = "BYTES"
shape = [-1]
"#;
const PREDICT: &str = r#"
import os, tempfile

def predict(model, inputs):
    seen = [os.environ["FIELDMARK_DEVICE"], os.environ["FIELDMARK_TORCH_DEVICE"]]
    if os.path.exists("/dev/dri") or os.path.exists("/dev/kfd"):
        seen += os.listdir("/dev/dri")
        for node in ["/dev/dri/renderD128", "/dev/kfd"]:
            os.close(os.open(node, os.O_RDWR))
        with tempfile.NamedTemporaryFile(buffering=0) as kernel:
            kernel.write(b"compiled")
        seen.append(open("/sys/bus/pci/devices/0000:03:00.0/vendor").read().strip())
    return [" ".join(seen)]
"#;

const NVIDIA_MACHINE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/gpu/machine.sh");
const RENT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/exports/rent.onnx");
const RENTS: &str = "rooms,age,label\n10,20,73\n20,20,148\n30,20,223\n";

/// Runs a command on the AMD machine; nothing where it cannot be made.
fn typed(folder: &Path, words: &[&str]) -> Result<Option<CommandOutput>> {
    typed_on(
        &["-ec", MACHINE, "sh"],
        &Programs::beside_this_test()?,
        folder,
        words,
    )
}

/// The same on the NVIDIA machine, where `cuInit` returns `status` and `CUDA_VISIBLE_DEVICES` is `visible`.
fn typed_on_nvidia(
    folder: &Path,
    status: &str,
    visible: &str,
    words: &[&str],
) -> Result<Option<CommandOutput>> {
    let programs = Programs::beside_this_test()?.with_env("CUDA_VISIBLE_DEVICES", visible);
    let directory = folder.join("machine");
    typed_on(
        &[NVIDIA_MACHINE, &directory.to_string_lossy(), status],
        &programs,
        folder,
        words,
    )
}

/// Runs a command on the machine that `sh` makes with the arguments `machine`.
fn typed_on(
    machine: &[&str],
    programs: &Programs,
    folder: &Path,
    words: &[&str],
) -> Result<Option<CommandOutput>> {
    let on_machine = |words: &[&str], program: &Path| {
        let mut command = programs.leashed(Path::new("unshare"));
        command
            .args(["--mount", "sh"])
            .args(machine)
            .arg(program)
            .args(words);
        command
            .current_dir(folder)
            .env("FIELDMARK_DATA", folder.join("data"));
        answer(programs, command, WORK_MAX)
    };
    if fieldmark_tests::lacks_root() {
        return Ok(None);
    }
    let tried = on_machine(&[], Path::new("true"))?;
    if tried.code != Some(0) {
        fieldmark_tests::skip(&format!("cannot simulate a GPU: {}", tried.last_words()));
        return Ok(None);
    }
    on_machine(words, &programs.path("fieldmark")).map(Some)
}

#[test]
#[ignore = "slow: starts many processes"]
fn a_python_model_gets_the_gpu_that_was_named_and_otherwise_none() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let package = folder.path().join("looks");
    fs::create_dir(&package)?;
    for (name, content) in [
        ("fieldmark.toml", MANIFEST),
        ("predict.py", PREDICT),
        ("README.md", "---\nlicense: mit\n---\n# Looks\n"),
    ] {
        fs::write(package.join(name), content)?;
    }
    fs::write(folder.path().join("x.csv"), "x\n1\n")?;
    let seen = [
        ("amd:0", "amd:0 cuda:0 renderD128 0x1002"),
        ("auto", "cpu cpu"),
        ("cpu", "cpu cpu"),
    ];
    for (device, expected) in seen {
        let words = ["run", "./looks", "--input", "x.csv", "--json", "--device", device];
        let Some(ran) = typed(folder.path(), &words)? else {
            return Ok(());
        };
        let answered = ran.success()?.stdout;
        assert!(
            answered.contains(&format!("\"{expected}\"")),
            "{device}: {answered}"
        );
    }
    Ok(())
}

#[test]
fn a_chosen_gpu_that_fails_is_passed_over_with_a_word_and_a_named_one_is_not() -> Result<()> {
    let folder = tempfile::tempdir()?;
    fs::write(folder.path().join("rents.csv"), RENTS)?;
    let evaluate = ["evaluate", RENT, "--dataset", "rents.csv"];
    let Some(chosen) = typed(folder.path(), &evaluate)? else {
        return Ok(());
    };
    let said = chosen.success()?.stderr;
    assert!(
        said.contains("rent runs on the CPU: amd:0 is unavailable"),
        "{said}"
    );
    assert!(said.contains("package onnxruntime-migraphx"), "{said}");
    let named =
        typed(folder.path(), &[&evaluate[..], &["--device", "amd:0"]].concat())?.context("it was made")?;
    assert!(
        named.code != Some(0) && named.stderr.contains("amd:0 is unavailable"),
        "{named:?}"
    );
    Ok(())
}

#[test]
#[ignore = "slow: starts many processes"]
fn doctor_names_the_gpu_and_what_each_runtime_lacks_for_it() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let Some(told) = typed(folder.path(), &["doctor", "--json"])? else {
        return Ok(());
    };
    let told = told.json()?;
    let said = |name: &str, field: &str| reported(&told, name, field);
    let gpu = "AMD GPU 1002:ffff, 8.00 GiB of memory, 8.00 GiB free; usable by python";
    assert_eq!(said("GPU amd:0", "detail"), gpu, "{told}");
    assert!(
        said("GPU amd:0 for torchscript", "fix").contains("ONNX"),
        "{told}"
    );
    assert!(
        said("GPU amd:0 for onnx", "fix").contains("onnxruntime-migraphx"),
        "{told}"
    );
    assert!(said("GPU amd:0 for gguf", "fix").contains("llama"), "{told}");
    assert!(!said("GPU amd:0 for transformers", "detail").is_empty(), "{told}");
    Ok(())
}

/// A field of an optional check in `doctor`'s report; empty if there is none.
fn reported(report: &Value, name: &str, field: &str) -> String {
    let mut checks = report
        .get("checks")
        .and_then(Value::as_array)
        .into_iter()
        .flatten();
    let check = checks.find(|check| check["name"] == name && check["required"] == false);
    let text = check.and_then(|check| check.get(field)).and_then(Value::as_str);
    text.unwrap_or_default().to_owned()
}

#[test]
#[ignore = "slow: starts many processes"]
fn doctor_calls_a_mig_slice_usable_only_if_cuda_starts() -> Result<()> {
    let folder = tempfile::tempdir()?;
    for (status, verdict, warning) in [
        ("0", "; usable by python", ""),
        ("999", "; no runtime can use it", "cuInit returned CUDA error 999"),
    ] {
        let Some(doctor) = typed_on_nvidia(folder.path(), status, "MIG-aaaa", &["doctor", "--json"])? else {
            return Ok(());
        };
        let report = doctor.json()?;
        let gpu = reported(&report, "GPU cuda:0", "detail");
        assert!(
            gpu.starts_with("NVIDIA A100 MIG 1g.10gb") && gpu.ends_with(verdict),
            "{report}"
        );
        assert_eq!(
            reported(&report, "GPU cuda:0 for python", "detail"),
            warning,
            "{report}"
        );
    }
    Ok(())
}

#[test]
fn auto_reports_a_visible_device_that_does_not_exist() -> Result<()> {
    let folder = tempfile::tempdir()?;
    fs::write(folder.path().join("rents.csv"), RENTS)?;
    let evaluate = ["evaluate", RENT, "--dataset", "rents.csv"];
    let Some(evaluated) = typed_on_nvidia(folder.path(), "0", "MIG-ffff", &evaluate)? else {
        return Ok(());
    };
    let notes = evaluated.success()?.stderr;
    let expected = "rent runs on the CPU: CUDA_VISIBLE_DEVICES contains \"MIG-ffff\", which matches no GPU";
    assert!(notes.contains(expected), "{notes}");
    Ok(())
}
