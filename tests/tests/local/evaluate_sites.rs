//! `evaluate --site`: hospitals with 8% and 55% positives, and a model that only recognises the hospital.
//!
//! Of the fixtures, `finder` follows `x0`, which is the hospital's log-odds with noise. `blind` reads only `x1`, which ranks the
//! patients within each hospital and is too small to matter to `finder`.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::process::Output;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::Programs;
use serde_json::Value;

/// Writes `patients.csv`. Hospitals have numbers, which would be a third feature without `--site`.
fn write_patients(home: &Path, hospitals: u32) -> Result<()> {
    let mut state = 5_u64;
    let mut uniform = || {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (state >> 40) as f64 / f64::from(1 << 24)
    };
    let mut table = "label,hospital,x0,x1\n".to_owned();
    for hospital in (0..3000).map(|row| row % hospitals) {
        let rate: f64 = if hospital.is_multiple_of(2) { 0.08 } else { 0.55 };
        let is_positive = uniform() < rate;
        let x0 = (rate / (1.0 - rate)).ln() + uniform() - 0.5;
        let x1 = 0.02 * (uniform() + 0.18 * f64::from(is_positive));
        let label = if is_positive { "fraud" } else { "legit" };
        writeln!(table, "{label},{},{x0:.4},{x1:.6}", 101 + hospital)?;
    }
    Ok(fs::write(home.join("patients.csv"), table)?)
}

fn run(home: &Path, options: &str) -> Result<Output> {
    let models = ["finder", "blind"]
        .map(|name| format!("{}/fixtures/metrics/{name}.onnx", env!("CARGO_MANIFEST_DIR")));
    Ok(Programs::beside_this_test()?
        .fieldmark()
        .current_dir(home)
        .env("FIELDMARK_DATA", home.join("none"))
        .env("HOME", home)
        .env("XDG_CACHE_HOME", home.join("cache"))
        .arg("evaluate")
        .args(models)
        .args(["--metric", "auroc", "--positive", "fraud"])
        .args(options.split(' '))
        .output()?)
}

fn printed(home: &Path, options: &str) -> Result<String> {
    let done = run(home, &format!("--dataset patients.csv --site hospital {options}"))?;
    ensure!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    Ok(String::from_utf8(done.stdout)?)
}

#[test]
fn a_model_that_only_recognises_the_hospital_is_not_first() -> Result<()> {
    let home = tempfile::tempdir()?;
    write_patients(home.path(), 2)?;
    let found: Value = serde_json::from_str(&printed(home.path(), "--json")?)?;
    let pooled = [0, 1].map(|model| found["models"][model]["overall"]["value"].as_f64());
    assert!(pooled[0] > pooled[1], "{found}");
    let scores = &found["sites"]["scores"];
    assert_eq!(scores[0]["model"], found["models"][1]["name"], "{found}");
    let chance = scores[1]["mean"]["value"].as_f64().context("a mean")?;
    assert!((chance - 0.5).abs() < 0.06, "{found}");
    assert_eq!(found["sites"]["sites"][1]["name"], "102");
    assert_eq!(found["site_metric"], "auroc");
    Ok(())
}

#[test]
fn the_terminal_and_the_page_conclude_within_sites_and_label_the_rest_as_pooled() -> Result<()> {
    let home = tempfile::tempdir()?;
    write_patients(home.path(), 6)?;
    let text = printed(home.path(), "--html report.html")?;
    let page = fs::read_to_string(home.path().join("report.html"))?;
    for report in [&text, &page] {
        let (within, pooled) = report
            .split_once("Pooled over all sites")
            .context("a pooled part")?;
        for expected in [
            "within sites: blind is significantly better than finder",
            "finder has the best pooled score",
            "by site",
        ] {
            assert!(within.contains(expected), "{expected}: {report}");
        }
        assert!(!pooled.contains("significantly better"), "{report}");
    }
    assert!(
        text.contains("pooled AUROC") && !text.contains("rank  model"),
        "{text}"
    );
    Ok(())
}

#[test]
fn a_missing_column_and_recorded_traffic_are_refused() -> Result<()> {
    let home = tempfile::tempdir()?;
    write_patients(home.path(), 2)?;
    for (options, expected) in [
        (
            "--dataset patients.csv --site clinic",
            "column 'clinic' given in --site was not found",
        ),
        (
            "--dataset feedback:finder --site hospital",
            "--site does not apply to recorded traffic",
        ),
    ] {
        let done = run(home.path(), options)?;
        let message = String::from_utf8_lossy(&done.stderr);
        assert!(!done.status.success() && message.contains(expected), "{message}");
    }
    Ok(())
}
