//! A challenge that ranks by AUROC, with bin edges from public rows.

use std::fmt::Write as _;
use std::fs;

use anyhow::{Context as _, Result};
use fieldmark_tests::{Consortium, OPERATOR};

use super::{ACME, GLOBEX, at, join, refused, row};

const RECORDS: u32 = 100;

/// Publishes a model with this output for each input `x`.
fn publish(network: &Consortium, name: &str, output: &str, declared: &str) -> Result<()> {
    let package = network.path("packages").join(name);
    fs::create_dir_all(&package)?;
    let manifest = format!(
        "[model]\nname = '{name}'\nversion = '1.0.0'\nruntime = 'python'\nartifact = 'predict.py'\nlabels = ['fraud', 'legit']\n\
         [[input]]\nname = 'x'\ndatatype = 'FP32'\nshape = [-1, 1]\n[[output]]\nname = 'y'\n{declared}\n"
    );
    fs::write(package.join("fieldmark.toml"), manifest)?;
    fs::write(package.join("README.md"), "---\nlicense: mit\n---\n# Model\n")?;
    fs::write(
        package.join("predict.py"),
        format!("def predict(model, inputs):\n    return [{output} for x, in inputs['x'].tolist()]\n"),
    )?;
    network.publish_package(name)
}

/// Writes the companies' tables and the public one, in which `x` separates the classes. They share no row, and no number in an id.
fn write_tables(network: &Consortium) -> Result<()> {
    for (file, part) in [(ACME, 1_u32), (GLOBEX, 2), ("public", 3)] {
        let mut table = String::from("id,label,x\n");
        for record in 0..RECORDS {
            let label = if 2 * record < RECORDS { "legit" } else { "fraud" };
            let x = f64::from(4 * record + part) / f64::from(4 * RECORDS);
            writeln!(table, "r{},{label},{x}", 1_000 * part + record)?;
        }
        fs::write(network.path(&format!("{file}.csv")), table)?;
    }
    Ok(())
}

fn private_rows_need_consent(network: &Consortium) -> Result<()> {
    let text = fs::read_to_string(network.path("risk.toml"))?;
    fs::write(
        network.path("own.toml"),
        format!("allow_private_data = true\n{text}"),
    )?;
    let allowed = network.ask(OPERATOR, "challenge plan own.toml")?;
    at(&allowed, "/public_rows/rows")?;
    refused(
        network,
        OPERATOR,
        "challenge create risk.toml",
        &["private data source"],
    )?;
    Ok(())
}

#[test]
fn a_challenge_ranks_by_auroc_where_accuracy_ties() -> Result<()> {
    let network = Consortium::start()?;
    // The probabilities are so small that all would share the lowest default bin.
    let logits = "datatype = 'FP64'\nshape = [-1, 2]\nrole = 'logits'";
    publish(&network, "reversed", "[-12 - x, 0.0]", logits)?;
    publish(&network, "perfect", "[x - 12, 0.0]", logits)?;
    publish(
        &network,
        "blunt",
        "1",
        "datatype = 'INT64'\nshape = [-1]\nrole = 'index'",
    )?;
    write_tables(&network)?;
    let draft = |second: &str, rows: &str| -> Result<()> {
        let keys = format!(
            "models = ['reversed', '{second}']\nmetric = 'auroc'\npositive = 'fraud'\nbins = 8\npublic_rows = '{rows}.csv'\n\
             records_max = {RECORDS}\nwindow_seconds = 600"
        );
        network.draft("risk", &keys)?;
        let text = fs::read_to_string(network.path("risk.toml"))?;
        Ok(fs::write(
            network.path("risk.toml"),
            text.replace("epsilon = 1.0", "epsilon = 8.0"),
        )?)
    };
    draft("blunt", "public")?;
    refused(
        &network,
        OPERATOR,
        "challenge create risk.toml",
        &["blunt", "auroc needs"],
    )?;
    network.ask(OPERATOR, "data add acme.csv --name own")?;
    draft("perfect", ACME)?;
    private_rows_need_consent(&network)?;
    draft("perfect", "public")?;
    let plan = network.ask(OPERATOR, "challenge plan risk.toml")?;
    assert_eq!(at(&plan, "/model_correlation")?, 0.0);
    assert_eq!(at(&plan, "/public_rows/rows")?, RECORDS);
    assert!(
        at(&plan, "/public_rows/auroc")?
            .as_f64()
            .is_some_and(|mean| (mean - 0.5).abs() < 1e-6)
    );
    network.create_drafted("risk")?;

    fs::write(network.path("scores.csv"), "id,reversed,perfect\nr1000,1,1\n")?;
    refused(
        &network,
        ACME,
        &join(ACME, "risk", "--budget 10 --scores scores.csv"),
        &["scores do not contain"],
    )?;
    network.ask(ACME, &join(ACME, "risk", "--budget 10 --trust-models"))?;
    network.ask(GLOBEX, &join(GLOBEX, "risk", "--budget 10 --trust-models"))?;
    let board = network.board("risk")?;
    assert_eq!(at(&board, "/ranking/label")?, "AUROC of 'fraud'");
    assert_eq!(at(&board, "/models/0/name")?, "perfect@1.0.0");
    // The noise has a standard deviation below 0.04.
    for (name, exact) in [("perfect@1.0.0", 1.0), ("reversed@1.0.0", 0.0)] {
        let found = row(&board, name)?;
        let score = at(found, "/score")?.as_f64().context("no score")?;
        assert!((score - exact).abs() < 0.3, "{found}");
        assert!(at(found, "/metrics/0/binning_error")?.is_number() && at(found, "/curves/0/roc")?.is_array());
    }
    Ok(())
}
