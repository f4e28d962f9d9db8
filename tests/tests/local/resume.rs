//! A run that fails leaves checkpoints, from which the next run of the same packaged model on the same data resumes.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{CommandOutput, Programs, answer};
use serde_json::Value;

const WORK_MAX: Duration = Duration::from_secs(300);
/// Every record is a request of its own.
const MANIFEST: &str = r#"
[model]
name = "NAME"
version = "1.0.0"
runtime = "python"
artifact = "predict.py"
labels = ["low", "high"]

[[input]]
name = "x"
datatype = "FP32"
shape = [1, 1]

[[output]]
name = "label"
datatype = "BYTES"
shape = [1]
"#;
/// Only slow requests are checkpointed.
const SLOW: &str = r#"
import time

def predict(model, inputs):
    time.sleep(0.06)
    return ["high" if inputs["x"].tolist()[0][0] > 2 else "low"]
"#;
const BROKEN: &str = "def predict(model, inputs):\n    raise ValueError('interrupted')\n";
const DATA: &str = "id,label,x\na,low,1\nb,low,2\nc,high,3\nd,low,4\n";

fn package(folder: &Path, name: &str, predict: &str) -> Result<()> {
    let package = folder.join(name);
    fs::create_dir_all(&package)?;
    fs::write(package.join("fieldmark.toml"), MANIFEST.replace("NAME", name))?;
    fs::write(package.join("README.md"), "---\nlicense: mit\n---\n# A model\n")?;
    Ok(fs::write(package.join("predict.py"), predict)?)
}

fn evaluate(folder: &Path, models: &[&str]) -> Result<CommandOutput> {
    let programs = Programs::beside_this_test()?;
    let mut command = programs.fieldmark();
    command
        .current_dir(folder)
        .env("FIELDMARK_DATA", folder.join("none"))
        .env("XDG_CACHE_HOME", folder.join("cache"))
        .args(["--json", "evaluate", "--dataset", "data.csv"])
        .args(models);
    answer(&programs, command, WORK_MAX)
}

/// The accuracy of the slow model, and whether all its predictions came from checkpoints.
fn outcome(folder: &Path) -> Result<(f64, bool)> {
    let found: Value = serde_json::from_str(&evaluate(folder, &["./slow"])?.success()?.stdout)?;
    let accuracy = found.pointer("/models/0/overall/value").and_then(Value::as_f64);
    let text = found.to_string();
    let has_resumed = text.contains("resumed an interrupted run, reusing 4 predictions");
    ensure!(has_resumed == text.contains("resumed"), "{text}");
    Ok((accuracy.context("no accuracy")?, has_resumed))
}

#[test]
#[ignore = "slow: starts many processes"]
fn a_packaged_model_resumes_once_and_only_if_it_is_unchanged() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let folder = folder.path();
    fs::write(folder.join("data.csv"), DATA)?;
    package(folder, "slow", SLOW)?;
    package(folder, "broken", BROKEN)?;
    // Models take the records in turn, so the run fails after the first has finished.
    let failed = evaluate(folder, &["./slow", "./broken"])?;
    assert_ne!(failed.code, Some(0), "{}", failed.stdout);

    package(folder, "slow", &SLOW.replace("> 2", "> 0"))?;
    assert_eq!(outcome(folder)?, (0.25, false), "other weights");
    package(folder, "slow", SLOW)?;
    assert_eq!(outcome(folder)?, (0.75, true));
    assert_eq!(
        outcome(folder)?,
        (0.75, false),
        "a complete run removes its checkpoints"
    );
    Ok(())
}
