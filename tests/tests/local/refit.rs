//! `refit` without a node: from a model and a file to a package that other commands take.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::process::Output;

use anyhow::{Context as _, Result, ensure};
use fieldmark_fl::splitmix::mixed;
use fieldmark_tests::Programs;
use serde_json::Value;
use tempfile::TempDir;

/// A directory in which `demo` and `fixtures` lead to those of the project.
struct Workspace(TempDir);

impl Workspace {
    fn new() -> Result<Self> {
        let (directory, here) = (tempfile::tempdir()?, Path::new(env!("CARGO_MANIFEST_DIR")));
        std::os::unix::fs::symlink(here.join("fixtures"), directory.path().join("fixtures"))?;
        std::os::unix::fs::symlink(here.join("../demo/assets"), directory.path().join("demo"))?;
        Ok(Self(directory))
    }

    fn run(&self, line: &str) -> Result<Output> {
        let mut command = Programs::beside_this_test()?.fieldmark();
        command.current_dir(self.0.path());
        command.env("FIELDMARK_DATA", self.0.path().join("none"));
        command.env("XDG_CACHE_HOME", self.0.path().join("cache"));
        Ok(command.args(line.split(' ')).output()?)
    }

    fn text(&self, line: &str) -> Result<String> {
        let output = self.run(line)?;
        ensure!(
            output.status.success(),
            "{line}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(String::from_utf8(output.stdout)?)
    }

    fn json(&self, line: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.text(&format!("{line} --json"))?)?)
    }

    fn refused(&self, line: &str, words: &str) -> Result<()> {
        let output = self.run(line)?;
        let error = String::from_utf8_lossy(&output.stderr);
        ensure!(
            !output.status.success() && error.contains(words),
            "{line}: {error}"
        );
        Ok(())
    }

    /// Customers with three rows each. They leave if they have a service that the model does not know, or a high charge on cable.
    fn customers(&self, name: &str, rows: std::ops::Range<u64>) -> Result<()> {
        let mut text = "customer_id,service,contract,tenure,charges,label\n".to_owned();
        for row in rows {
            let draw = |column: u64, values: u64| mixed(8 * row + column + 1) % values;
            let service = match draw(0, 3) {
                0 => "cable",
                1 => "dsl",
                _ => "fibre",
            };
            let contract = if draw(1, 2) == 0 { "monthly" } else { "yearly" };
            let (tenure, charges) = (draw(2, 60), 20 + draw(3, 80));
            let leaves = service == "fibre" || service == "cable" && charges > 70;
            let label = if leaves == (draw(4, 25) > 0) { "yes" } else { "no" };
            writeln!(
                text,
                "c{},{service},{contract},{tenure},{charges},{label}",
                row / 3
            )?;
        }
        Ok(fs::write(self.0.path().join(name), text)?)
    }
}

fn number(value: &Value, pointer: &str) -> Result<f64> {
    let found = value.pointer(pointer).and_then(Value::as_f64);
    found.with_context(|| format!("no {pointer} in {value}"))
}

#[test]
fn a_refitted_classifier_is_a_package_that_scores_as_reported() -> Result<()> {
    let workspace = Workspace::new()?;
    workspace.customers("own.csv", 0..900)?;
    workspace.customers("later.csv", 900..1_500)?;
    let evaluated = workspace.text("evaluate ./demo/churn --dataset own.csv")?;
    ensure!(
        evaluated.contains("`fieldmark refit ./demo/churn --dataset own.csv`"),
        "{evaluated}"
    );

    let refit = workspace.json("refit ./demo/churn --dataset own.csv")?;
    ensure!(
        refit["recommended"] == "refitted" && refit["records"] == 900,
        "{refit}"
    );
    // A customer's rows are held out together.
    ensure!(number(&refit, "/held_out")? % 3.0 == 0.0, "{refit}");
    ensure!(
        number(&refit, "/scores/refitted/high")? < number(&refit, "/scores/parent/low")?,
        "{refit}"
    );
    let manifest = fs::read_to_string(workspace.0.path().join("churn-refitted/fieldmark.toml"))?;
    ensure!(
        manifest.contains("refitted = true") && !manifest.contains("fibre"),
        "{manifest}"
    );

    let line = "refit ./demo/churn --dataset own.csv --score-on later.csv --against churn-refitted";
    let second = workspace.json(line)?;
    ensure!(
        number(&second, "/metrics/accuracy/refitted/value")? > 0.92,
        "{second}"
    );
    for (name, package) in [("own", "churn-refitted"), ("refitted", "churn-refitted-2")] {
        let served = workspace.json(&format!("evaluate {package} --dataset later.csv"))?;
        let reported = number(&second, &format!("/scores/{name}/value"))?;
        let measured = number(&served, "/models/0/metrics/log-loss/value")?;
        ensure!(
            (reported - measured).abs() < 1e-3,
            "{name}: {reported} {measured}"
        );
    }
    Ok(())
}

#[test]
fn a_saved_regressor_learns_a_new_scale() -> Result<()> {
    let workspace = Workspace::new()?;
    let original = fs::read_to_string(workspace.0.path().join("fixtures/explain/rents.csv"))?;
    let mut shifted = String::new();
    for line in original.lines() {
        let (id, rest) = line.split_once(',').context("no id")?;
        let (label, cells) = rest.split_once(',').context("no label")?;
        let label = label
            .parse()
            .map_or(label.to_owned(), |rent: f64| (1.5 * rent + 20.0).to_string());
        writeln!(shifted, "{id},{label},{cells}")?;
    }
    fs::write(workspace.0.path().join("rents.csv"), shifted)?;
    let refit = workspace.json("refit ./fixtures/explain/rents.onnx --dataset rents.csv --out own")?;
    let parent = number(&refit, "/scores/parent/value")?;
    ensure!(
        parent > 15.0 && number(&refit, "/scores/refitted/value")? < 3.0,
        "{refit}"
    );
    let served = workspace.json("evaluate ./own --dataset rents.csv")?;
    ensure!(number(&served, "/models/0/metrics/rmse/value")? < 3.0, "{served}");
    Ok(())
}

#[test]
fn what_cannot_be_refitted_is_refused_and_nothing_is_written() -> Result<()> {
    let workspace = Workspace::new()?;
    workspace.customers("own.csv", 0..300)?;
    workspace.customers("few.csv", 0..24)?;
    fs::write(
        workspace.0.path().join("texts.csv"),
        "text,label\ngood,POSITIVE\nbad,NEGATIVE\n",
    )?;
    workspace.refused(
        "refit ./demo/churn --dataset few.csv",
        "refitting needs 20 training records",
    )?;
    workspace.refused("refit ./demo/churn --dataset own.csv --out demo", "is not empty")?;
    workspace.refused(
        "refit ./demo/churn --dataset own.csv --score-on own.csv",
        "the same records",
    )?;
    workspace.refused(
        "refit ./fixtures/exports/sentiment --dataset texts.csv",
        "cannot be refitted",
    )?;
    ensure!(!workspace.0.path().join("churn-refitted").exists());
    Ok(())
}
