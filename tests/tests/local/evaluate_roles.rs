//! What `evaluate` resolves about a table's columns and labels, and what it refuses. Each refusal's advice is pasted into a shell.

use std::fs;
use std::process::{Command, Output};

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::Programs;
use serde_json::Value;
use tempfile::TempDir;

/// A directory with `rows.csv`, and a package `m` that takes `x0` and `x1` by name.
struct Desk(TempDir);

impl Desk {
    /// The model predicts its second class where `x0` is positive. Without classes, it is a regressor.
    fn new(classes: &[&str]) -> Result<Self> {
        let desk = Self(tempfile::tempdir()?);
        let package = desk.0.path().join("m");
        fs::create_dir(&package)?;
        let (fixture, input, output) = match classes {
            [] => (
                "metrics/line.onnx",
                "X",
                "name = 'variable'\ndatatype = 'FP32'\nshape = [-1, 1]\nrole = 'value'",
            ),
            _ => (
                "binding/sign.onnx",
                "x",
                "name = 'y'\ndatatype = 'FP32'\nshape = [-1, 2]",
            ),
        };
        fs::copy(
            format!("{}/fixtures/{fixture}", env!("CARGO_MANIFEST_DIR")),
            package.join("m.onnx"),
        )?;
        let manifest = format!(
            "[model]\nname = 'm'\nversion = '1.0.0'\nruntime = 'onnx'\nartifact = 'm.onnx'\nlabels = {classes:?}\n\
             [[input]]\nname = '{input}'\ndatatype = 'FP32'\nshape = [-1, 2]\ncolumns = ['x0', 'x1']\n[[output]]\n{output}\n"
        );
        fs::write(package.join("fieldmark.toml"), manifest)?;
        fs::write(package.join("README.md"), "---\nlicense: mit\n---\n# m\n")?;
        Ok(desk)
    }

    /// 600 rows with these further columns. `x0` is positive in the odd ones.
    fn write(&self, columns: &str, cells: impl Fn(usize) -> String) -> Result<()> {
        let sign = |at: usize| if at % 2 == 1 { "" } else { "-" };
        let rows = (0..600).map(|at| format!("{}1.{at:03},0.{},{}\n", sign(at), at % 7, cells(at)));
        Ok(fs::write(
            self.0.path().join("rows.csv"),
            format!("x0,x1,{columns}\n{}", String::from_iter(rows)),
        )?)
    }

    fn run(&self, line: &str) -> Result<Output> {
        let (home, program) = (self.0.path(), Programs::beside_this_test()?.fieldmark());
        Ok(Command::new("sh")
            .args(["-c", &format!("exec \"$0\" \"$@\" {line}")])
            .arg(program.get_program())
            .args(program.get_args())
            .envs(
                program
                    .get_envs()
                    .filter_map(|(name, value)| Some((name, value?))),
            )
            .current_dir(home)
            .env("FIELDMARK_DATA", home.join("none"))
            .env("HOME", home)
            .env("XDG_CACHE_HOME", home.join("cache"))
            .output()?)
    }

    fn evaluate(&self, options: &str) -> Result<Value> {
        let done = self.run(&format!("evaluate ./m --dataset rows.csv --json {options}"))?;
        ensure!(done.status.success(), "{options}: {done:?}");
        Ok(serde_json::from_slice(&done.stdout)?)
    }

    /// Requires a refusal without a number, which advises `option`. Returns the result with that option.
    fn follow(&self, option: &str) -> Result<Value> {
        let done = self.run("evaluate ./m --dataset rows.csv")?;
        let message = String::from_utf8_lossy(&done.stderr).replace('\n', " ");
        ensure!(
            !done.status.success() && done.stdout.is_empty() && message.contains(option),
            "{option}: {done:?}"
        );
        self.evaluate(option)
    }
}

fn number(found: &Value, name: &str) -> Result<f64> {
    found
        .pointer(&format!("/models/0/overall/{name}"))
        .and_then(Value::as_f64)
        .context("a score")
}

fn width(found: &Value) -> Result<f64> {
    Ok(number(found, "hi")? - number(found, "lo")?)
}

/// The label of a row of which the model gets one in five wrong, in runs of 12.
fn label(at: usize) -> &'static str {
    if (at % 2 == 1) == (at / 12).is_multiple_of(5) {
        "no"
    } else {
        "yes"
    }
}

#[test]
fn the_rows_of_a_person_or_of_the_only_repeating_identifier_are_one_unit() -> Result<()> {
    let desk = Desk::new(&["no", "yes"])?;
    for column in ["customer_id", "patientID", "order_id"] {
        desk.write(&format!("label,{column}"), |at| {
            format!("{},{}", label(at), at / 12)
        })?;
        let (found, by_row) = (desk.evaluate("")?, desk.evaluate("--person none")?);
        assert_eq!(
            (found["persons"].as_u64(), by_row["persons"].as_u64()),
            (Some(50), None),
            "{column}"
        );
        assert!(width(&found)? > 3.0 * width(&by_row)?, "{column}");
        assert_eq!(by_row["conclusion"]["warnings"], serde_json::json!([]));
    }
    for (columns, option) in [
        ("customer's id,account_id", r"--person 'customer'\''s id'"),
        ("student,room", "--person student"),
        ("order_id,basket_id", "--person basket_id"),
    ] {
        desk.write(&format!("label,{columns}"), |at| {
            format!("{},{1},{1}", label(at), at / 12)
        })?;
        assert_eq!(desk.follow(option)?["persons"], 50);
        assert!(desk.follow("--person none")?["persons"].is_null());
    }
    Ok(())
}

#[test]
fn one_row_for_each_person_loses_no_precision() -> Result<()> {
    let desk = Desk::new(&["no", "yes"])?;
    desk.write("label,customer_id", |at| format!("{},C{at}", label(at)))?;
    let (found, by_row) = (desk.evaluate("")?, desk.evaluate("--person none")?);
    assert_eq!(found["persons"], 600);
    assert_eq!(found["models"][0]["metrics"], by_row["models"][0]["metrics"]);
    Ok(())
}

#[test]
fn labels_in_another_coding_are_refused_with_their_map() -> Result<()> {
    for (classes, labels, option) in [
        (
            ["churned", "stayed"],
            ["1", "0"],
            "--label-map 0=stayed,1=churned",
        ),
        (["0", "1"], ["1", "2"], "--label-map 1=0,2=1"),
        (["0", "1"], ["-1", "1"], "--label-map=-1=0,1=1"),
        (["0", "1"], ["1", "0"], "--label-map 0=1,1=0"),
    ] {
        let desk = Desk::new(&classes)?;
        desk.write("label", |at| {
            labels.get(at % 2).copied().unwrap_or_default().to_owned()
        })?;
        assert!(number(&desk.follow(option)?, "value")? > 0.999, "{option}");
    }
    Ok(())
}

#[test]
fn a_table_of_predictions_in_another_coding_is_refused_with_its_map() -> Result<()> {
    let desk = Desk::new(&[])?;
    for (labels, option) in [
        ([1, 2, 0], "--label-map 0=2,1=0,2=1"),
        ([1, 2, 3], "--label-map 1=0,2=1,3=2"),
    ] {
        let rows = String::from_iter(
            (0..3)
                .zip(labels)
                .map(|(class, label)| format!("{label},{class}\n")),
        );
        fs::write(
            desk.0.path().join("rows.csv"),
            format!("label,y_pred\n{}", rows.repeat(50)),
        )?;
        let done = desk.run("evaluate --scores rows.csv")?;
        assert!(
            !done.status.success() && String::from_utf8_lossy(&done.stderr).contains(option),
            "{done:?}"
        );
        let done = desk.run(&format!("evaluate --scores rows.csv --json {option}"))?;
        assert!(number(&serde_json::from_slice(&done.stdout)?, "value")? > 0.999);
    }
    Ok(())
}

#[test]
fn exchanged_codes_are_refused_beside_probabilities_that_are_all_low() -> Result<()> {
    let desk = Desk::new(&[])?;
    fs::write(
        desk.0.path().join("rows.csv"),
        format!("label,p_1\n{}", "0,0.4\n1,0.1\n1,0.2\n".repeat(50)),
    )?;
    let (done, option) = (desk.run("evaluate --scores rows.csv")?, "--label-map 0=1,1=0");
    assert!(
        !done.status.success() && String::from_utf8_lossy(&done.stderr).contains(option),
        "{done:?}"
    );
    let done = desk.run(&format!(
        "evaluate --scores rows.csv --json --metric auroc {option}"
    ))?;
    assert!(number(&serde_json::from_slice(&done.stdout)?, "value")? > 0.999);
    Ok(())
}

#[test]
fn the_sign_in_a_column_of_probabilities_selects_its_class() -> Result<()> {
    let desk = Desk::new(&[])?;
    for [named, other] in [
        [">50K", "<=50K"],
        ["<=50K", ">50K"],
        ["A+", "A-"],
        ["A-", "A+"],
        ["A", "A-"],
    ] {
        let rows = format!("{named},0.9\n{other},0.2\n").repeat(50);
        fs::write(
            desk.0.path().join("rows.csv"),
            format!("label,proba_{named}\n{rows}"),
        )?;
        let done = desk.run("evaluate --scores rows.csv --json --metric accuracy")?;
        ensure!(done.status.success(), "{named}: {done:?}");
        assert!(
            number(&serde_json::from_slice(&done.stdout)?, "value")? > 0.999,
            "{named}"
        );
    }
    Ok(())
}

#[test]
fn a_model_that_really_fails_is_scored_once_its_labels_are_certain() -> Result<()> {
    let desk = Desk::new(&["0", "1"])?;
    desk.write("label", |at| (1 - at % 2).to_string())?;
    assert!(number(&desk.follow("--label-map 0=0,1=1")?, "value")? < 0.001);
    let desk = Desk::new(&["cat", "dog"])?;
    desk.write("label", |at| if at % 2 == 1 { "cat" } else { "dog" }.to_owned())?;
    assert_eq!(
        desk.evaluate("")?["conclusion"]["warnings"][0]["code"],
        "below-chance"
    );
    Ok(())
}

#[test]
fn the_only_other_column_is_the_label_if_it_fits() -> Result<()> {
    let desk = Desk::new(&["no", "yes"])?;
    desk.write("Outcome,order_id,created_at,y_pred", |at| {
        format!("{},{at},2026-01-05,yes", label(at))
    })?;
    assert_eq!(desk.evaluate("")?["label"], "Outcome");
    desk.write("newsletter", |at| {
        if (at / 2).is_multiple_of(2) { "no" } else { "yes" }.to_owned()
    })?;
    assert!((number(&desk.follow("--label newsletter")?, "value")? - 0.5).abs() < 1e-9);
    let desk = Desk::new(&[])?;
    desk.write("zip", |at| (90_000 + at).to_string())?;
    assert!(number(&desk.follow("--label zip")?, "value")? < -1.0);
    desk.write("price,x,y,z", |at| format!("{at},1.5,{}.5,2", at % 9))?;
    assert_eq!(desk.follow("--label price")?["label"], "price");
    Ok(())
}

#[test]
fn sample_weights_are_applied_or_refused() -> Result<()> {
    let desk = Desk::new(&["no", "yes"])?;
    let cells = |at: usize| {
        format!(
            "{},{}",
            label(at),
            if (at / 12).is_multiple_of(5) { 4 } else { 1 }
        )
    };
    desk.write("label,Sample Weight", cells)?;
    assert!((number(&desk.evaluate("")?, "value")? - 0.5).abs() < 1e-9);
    assert!((number(&desk.evaluate("--weight none")?, "value")? - 0.8).abs() < 1e-9);
    for line in ["explain ./m --dataset rows.csv", "data check rows.csv"] {
        let done = desk.run(line)?;
        assert!(
            !done.status.success() && String::from_utf8_lossy(&done.stderr).contains("--weight none"),
            "{done:?}"
        );
        assert!(
            desk.run(&format!("{line} --weight none"))?.status.success(),
            "{line}"
        );
    }
    desk.write("label,survey_weight", cells)?;
    assert!((number(&desk.follow("--weight survey_weight")?, "value")? - 0.5).abs() < 1e-9);
    desk.write("label,weight", cells)?;
    assert!(desk.evaluate("")?["weighting"].is_null());
    Ok(())
}
