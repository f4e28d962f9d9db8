//! `evaluate --weight` on a table in which one negative in 50 was kept. Of the fixtures, `finder` follows `x0`.

use std::fs;
use std::path::Path;
use std::process::Output;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::Programs;
use serde_json::Value;

/// 100 true positives, 20 false negatives, and among the negatives 6 false positives.
fn write_payments(home: &Path, last_weight: &str) -> Result<()> {
    let groups = [
        ("fraud,9,0,1\n", 100),
        ("fraud,-9,0,1\n", 20),
        ("legit,9,0,50\n", 6),
        ("legit,-9,0,50\n", 194),
    ];
    let rows = groups.map(|(row, count)| row.repeat(count)).concat();
    let table = format!("label,x0,x1,sample_weight\n{rows}legit,9,0,{last_weight}\n");
    Ok(fs::write(home.join("payments.csv"), table)?)
}

fn run(home: &Path, line: &str) -> Result<Output> {
    let model = format!("{}/fixtures/metrics/finder.onnx", env!("CARGO_MANIFEST_DIR"));
    Ok(Programs::beside_this_test()?
        .fieldmark()
        .current_dir(home)
        .env("FIELDMARK_DATA", home.join("none"))
        .env("HOME", home)
        .env("XDG_CACHE_HOME", home.join("cache"))
        .args(
            line.split(' ')
                .map(|word| if word == "MODEL" { model.as_str() } else { word }),
        )
        .output()?)
}

fn json(home: &Path, options: &str) -> Result<Value> {
    let done = run(
        home,
        &format!("evaluate {options} --metric f1 --positive fraud --json"),
    )?;
    ensure!(done.status.success(), "{done:?}");
    Ok(serde_json::from_slice(&done.stdout)?)
}

#[test]
fn weights_apply_to_models_and_to_their_saved_predictions_unless_ignored() -> Result<()> {
    let home = tempfile::tempdir()?;
    write_payments(home.path(), "0")?;
    for source in [
        "MODEL --dataset payments.csv --predictions saved.csv",
        "--scores saved.csv",
    ] {
        let found = json(home.path(), &format!("{source} --weight sample_weight"))?;
        for (metric, expected) in [("f1", 200.0 / 520.0), ("accuracy", 9_800.0 / 10_120.0)] {
            let value = found["models"][0]["metrics"][metric]["value"].as_f64();
            assert!((value.context("a value")? - expected).abs() < 1e-9, "{found}");
        }
        assert_eq!(found["weighting"]["column"], "sample_weight");
        assert_eq!(found["scoring"]["imbalanced"], true);
    }
    assert_eq!(
        json(home.path(), "--scores saved.csv")?["weighting"]["column"],
        "sample_weight"
    );
    let found = json(home.path(), "MODEL --dataset payments.csv")?;
    assert_eq!(found["weighting"]["column"], "sample_weight");
    assert!(json(home.path(), "MODEL --dataset payments.csv --weight none")?["weighting"].is_null());
    Ok(())
}

#[test]
fn invalid_weights_and_private_tasks_are_refused_with_the_reason() -> Result<()> {
    let home = tempfile::tempdir()?;
    let evaluate = "evaluate MODEL --dataset payments.csv --fill 1 --weight sample_weight";
    for (weight, line, expected) in [
        ("-1", evaluate, "line 322"),
        ("", evaluate, "a missing value"),
        ("heavy", evaluate, "'heavy'"),
        (
            "1",
            "data add payments.csv --name p --weight sample_weight",
            "private tasks cannot use weights",
        ),
        (
            "1",
            "data check payments.csv --weight w",
            "private tasks cannot use weights",
        ),
    ] {
        write_payments(home.path(), weight)?;
        let done = run(home.path(), line)?;
        let message = String::from_utf8_lossy(&done.stderr);
        assert!(
            !done.status.success() && message.contains(expected),
            "{line}: {message}"
        );
    }
    Ok(())
}
