//! `evaluate` with a label map that gives each label several classes, against scikit-learn's metrics for those groups.

use std::fs;
use std::path::Path;
use std::process::Output;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::Programs;
use serde_json::Value;

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/groups");
const GROUPS: &str = "MODEL --dataset PARTS --label-map fail=reject|rework,pass=good|best";
const OVERLAPPING: &str = "MODEL --dataset PARTS --label-map fail=reject|rework|good,pass=good|best";

fn evaluate(home: &Path, line: &str) -> Result<Output> {
    let word = |word: &str| match word {
        "MODEL" => format!("{FIXTURES}/grader.onnx"),
        "PARTS" => format!("{FIXTURES}/parts.csv"),
        _ => word.to_owned(),
    };
    Ok(Programs::beside_this_test()?
        .fieldmark()
        .current_dir(home)
        .env("FIELDMARK_DATA", home.join("none"))
        .env("HOME", home)
        .env("XDG_CACHE_HOME", home.join("cache"))
        .args(["evaluate", "--json"])
        .args(line.split(' ').map(word))
        .output()?)
}

/// Checks the metrics of one case of `expected.json`, and returns the names of all that were reported.
fn check(home: &Path, line: &str, case: &str) -> Result<Vec<String>> {
    let done = evaluate(home, line)?;
    ensure!(done.status.success(), "{line}: {done:?}");
    let result: Value = serde_json::from_slice(&done.stdout)?;
    let metrics = result.pointer("/models/0/metrics").and_then(Value::as_object);
    let metrics = metrics.with_context(|| format!("{line}: no metrics in {result}"))?;
    let all: Value = serde_json::from_slice(&fs::read(format!("{FIXTURES}/expected.json"))?)?;
    for (name, expected) in all.get(case).and_then(Value::as_object).context("no such case")? {
        let found = metrics.get(name).and_then(|metric| metric.get("value")?.as_f64());
        let error = found
            .zip(expected.as_f64())
            .map(|(found, expected)| (found - expected).abs());
        ensure!(
            error.is_some_and(|error| error < 1e-4),
            "{line}: {name} is {found:?}, not {expected}"
        );
    }
    Ok(metrics.keys().cloned().collect())
}

#[test]
fn groups_have_the_same_metrics_in_blocks_in_records_and_in_saved_predictions() -> Result<()> {
    let home = tempfile::tempdir()?;
    for (line, case) in [
        (format!("{GROUPS} --positive fail"), "groups"),
        (
            format!("{GROUPS} --positive rework --predictions saved.csv"),
            "groups",
        ),
        ("--scores saved.csv --positive reject|rework".to_owned(), "groups"),
        (format!("{GROUPS} --positive fail --threshold 0.3"), "threshold"),
        (
            "--scores saved.csv --positive reject|rework --threshold 0.3".to_owned(),
            "threshold",
        ),
    ] {
        check(home.path(), &line, case)?;
    }
    Ok(())
}

#[test]
fn overlapping_groups_have_only_accuracy_and_recall() -> Result<()> {
    let home = tempfile::tempdir()?;
    for line in [
        format!("{OVERLAPPING} --positive fail --predictions saved.csv"),
        "--scores saved.csv --positive reject|rework|good".to_owned(),
    ] {
        let mut names = check(home.path(), &line, "overlapping")?;
        names.sort();
        assert_eq!(names, ["accuracy", "balanced-accuracy", "recall"], "{line}");
    }
    for line in [OVERLAPPING, "--scores saved.csv"] {
        let refused = evaluate(home.path(), &format!("{line} --metric precision"))?;
        let text = String::from_utf8([refused.stdout, refused.stderr].concat())?;
        assert!(
            !refused.status.success() && text.contains("--metric precision is not defined"),
            "{text}"
        );
    }
    Ok(())
}
