//! Companies that never start `serve` report their prediction logs. `fixtures/banks/make.py` wrote the logs and their metrics.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Consortium, OPERATOR};
use serde_json::{Value, json};

use super::joining::printed;
use super::{
    EPSILON, ensure_before, ensure_contains, first_opening, number, sleep_until, wait_until_counted,
};
use crate::modes::{at, mentions, refused, row};

const BANKS: [&str; 3] = ["acme", "globex", "initech"];
const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures");

/// Opens the series that `feedback plan` describes, but closes its window with the last report instead of waiting.
fn create(network: &Consortium, name: &str, options: &str) -> Result<()> {
    let (committee, eligible) = network.identities()?;
    let (committee, eligible) = (committee.join(","), eligible.join(","));
    let line = format!(
        "feedback plan {options} --name {name} --committee {committee} --eligible {eligible} --epsilon {EPSILON} --label-delay 1s"
    );
    let plan = network.ask(OPERATOR, &line)?;
    fs::write(
        network.path(&format!("{name}.toml")),
        format!("reports_expected = 3\n{}", super::text(&plan, "/file")?),
    )?;
    network.create_drafted(name)
}

fn join(name: &str, options: &str) -> String {
    format!("feedback join {name} --budget {EPSILON} {options}")
}

#[test]
#[ignore = "slow: waits for a window"]
fn logs_with_rare_positives_and_few_late_labels_give_the_auroc_of_scikit_learn() -> Result<()> {
    let network = Consortium::with_companies(&BANKS)?;
    let expected: Value = serde_json::from_slice(&fs::read(format!("{FIXTURES}/banks/expected.json"))?)?;
    create(
        &network,
        "fraud",
        "external:fraud-model --metric auroc --positive fraud --records-max 2000 --every 80s --no-label-check --no-conditions",
    )?;
    refused(
        &network,
        "acme",
        &join("fraud", ""),
        &["logged predictions", "--trust-models"],
    )?;
    let mut joined = Value::Null;
    for bank in BANKS {
        for file in [format!("{bank}.parquet"), format!("{bank}-labels.parquet")] {
            fs::copy(format!("{FIXTURES}/banks/{file}"), network.path(&file))?;
        }
        joined = network.ask(bank, &join("fraud", "--trust-models"))?;
        network.ask(
            bank,
            &format!(
                "feedback log fraud-model {bank}.parquet --id payment --time scored_at --prediction p_fraud"
            ),
        )?;
        network.ask(
            bank,
            &format!("feedback import {bank}-labels.parquet --id payment --label outcome"),
        )?;
    }
    ensure_before(first_opening(&joined)?, "logging")?;
    for bank in BANKS {
        let shown = network.ask(bank, "feedback show fraud-model --threshold 0.2")?;
        for (metric, value) in expected[bank].as_object().context("no metrics")? {
            let found = number(&shown, &format!("/models/0/metrics/{metric}/value"))?;
            ensure!(
                (found - number(value, "")?).abs() < 1e-5,
                "{bank}: {metric} is {found}, not {value}"
            );
        }
    }
    let preview = network.ask("acme", &join("fraud", "--trust-models --dry-run"))?;
    assert_eq!(at(&preview, "/own_forecast/traffic/label_rate")?, &json!(0.05));
    assert_eq!(preview["warnings"], json!([]));

    sleep_until(first_opening(&joined)?);
    for bank in BANKS {
        wait_until_counted(network.people.named(bank)?, 0, 2_000)?;
    }
    check_auroc(&network, number(&expected, "/all/auroc")?)
}

/// The interval is about ±0.145, more than half of it binning error, and the noise has a standard deviation of 0.026. It misses the
/// true value, or includes that of guessing, about once in a million runs.
fn check_auroc(network: &Consortium, truth: f64) -> Result<()> {
    let board = network.board("fraud")?;
    let cell = at(&board, "/models/0")?;
    let (low, high) = (number(cell, "/lo")?, number(cell, "/hi")?);
    ensure!(
        0.5 < low && low <= truth && truth <= high,
        "the AUROC is {truth}: {cell}"
    );
    ensure!(
        (number(&board, "/in_use/logged/value")? - 6_000.0).abs() < 100.0,
        "{board}"
    );
    let page = printed(network.people.named("acme")?, "leaderboard fraud")?;
    mentions(
        &page,
        &[
            "logged predictions, in trusted mode",
            "hold for the labelled records",
        ],
    )
}

/// Each bank flags 30% of its payments and labels only the 10% with a chargeback, all of which it flagged.
#[test]
#[ignore = "slow: waits for a window"]
fn chargebacks_alone_give_no_precision_and_with_a_default_label_the_true_one() -> Result<()> {
    let network = Consortium::with_companies(&BANKS)?;
    let mut joined = Value::Null;
    for (name, options) in [("plain", ""), ("waits", "--default-label legit")] {
        let line = |number: u32| {
            let score = if number % 10 < 3 { 0.9 } else { 0.1 };
            let label = if number.is_multiple_of(10) { "fraud" } else { "" };
            format!("{name}{number},2026-01-01T00:00:00Z,{score},{label}\n")
        };
        let rows = String::from_iter((0..3_000).map(line));
        fs::write(
            network.path(&format!("{name}.csv")),
            format!("id,at,p_fraud,outcome\n{rows}"),
        )?;
        let terms = "--metric precision --positive fraud --records-max 1000 --every 40s --no-conditions";
        create(&network, name, &format!("external:{name} {terms} {options}"))?;
        for bank in BANKS {
            joined = network.ask(bank, &join(name, "--trust-models"))?;
            let columns = "--id id --time at --prediction p_fraud --label outcome";
            network.ask(bank, &format!("feedback log {name} {name}.csv {columns}"))?;
        }
        ensure_before(first_opening(&joined)?, "logging")?;
    }
    let preview = network.ask("acme", &join("plain", "--trust-models --dry-run"))?;
    let warnings = preview["warnings"].to_string();
    ensure!(warnings.contains("--default-label"), "{warnings}");
    sleep_until(first_opening(&joined)?);

    let board = network.board("plain")?;
    assert_eq!(at(&board, "/models/0/hidden")?, "labels are not a random sample");
    let page = printed(network.people.named("acme")?, "leaderboard plain")?;
    mentions(&page, &["not a random sample", "a default label"])?;
    // About 900 flagged payments give a standard error of 0.016.
    let board = network.board("waits")?;
    ensure!(
        (number(&board, "/models/0/score")? - 1.0 / 3.0).abs() < 0.1,
        "{board}"
    );
    Ok(())
}

/// Copies a table of `fixtures/metrics` with a time, and further columns that follow from the label.
fn write_log(network: &Consortium, file: &str, header: &str, cells: impl Fn(&str) -> String) -> Result<()> {
    let table = fs::read_to_string(format!("{FIXTURES}/metrics/{file}"))?;
    let row = |line: &str| {
        format!(
            "{file}-{line},2026-01-01T00:00:00Z,{}\n",
            cells(line.split(',').nth(1).unwrap_or_default())
        )
    };
    let rows = String::from_iter(table.lines().skip(1).map(row));
    Ok(fs::write(
        network.path(file),
        format!("id,label,group,x0,x1,at,{header}\n{rows}"),
    )?)
}

#[test]
#[ignore = "slow: waits for a window"]
fn releases_are_replayed_on_logged_inputs_and_otherwise_read_from_the_log() -> Result<()> {
    let network = Consortium::with_companies(&BANKS)?;
    for model in ["finder", "blind", "line"] {
        network.publish(model, &Path::new(FIXTURES).join(format!("metrics/{model}.onnx")))?;
    }
    write_log(&network, "payments.csv", "correct,always", |label| {
        format!("{label},fraud")
    })?;
    write_log(&network, "amounts.csv", "high", |label| {
        (label.parse().unwrap_or(0.0) + 4.0).to_string()
    })?;
    let log = |bank, options: &str| {
        network.ask(
            bank,
            &format!("feedback log {options} --id id --time at --label label"),
        )
    };
    let finder = "finder payments.csv --prediction correct";
    log("globex", finder)?;

    create(&network, "rivals", "finder blind --records-max 200 --every 30s")?;
    // Stored requests only warn, because one of them must not decide whether a company joins.
    for (options, parts) in [
        ("", ["no inputs", "--trust-models"]),
        ("--trust-models", ["blind@", "not logged"]),
    ] {
        let joined = network.ask("globex", &join("rivals", &format!("{options} --dry-run")))?;
        let warnings = joined["warnings"].to_string();
        ensure!(parts.iter().all(|part| warnings.contains(part)), "{warnings}");
    }
    let mut joined = Value::Null;
    for (bank, inputs) in BANKS.into_iter().zip(["--inputs x0,x1", "", ""]) {
        joined = network.ask(bank, &join("rivals", "--trust-models"))?;
        let warnings = joined["warnings"].to_string();
        ensure!(!warnings.contains("enter no window"), "{warnings}");
        log(bank, &format!("{finder} {inputs}"))?;
    }
    log("globex", "blind payments.csv --prediction always")?;
    ensure_before(first_opening(&joined)?, "logging classes")?;

    create(
        &network,
        "amounts",
        "line --metric mae --target-range -16,16 --records-max 200 --every 25s --no-conditions",
    )?;
    for (bank, inputs) in BANKS.into_iter().zip(["--inputs x0,x1", "", ""]) {
        joined = network.ask(bank, &join("amounts", "--trust-models"))?;
        log(bank, &format!("line amounts.csv --prediction high {inputs}"))?;
    }
    ensure_before(first_opening(&joined)?, "logging numbers")?;
    sleep_until(first_opening(&joined)?);
    check_mixed(&network)
}

fn check_mixed(network: &Consortium) -> Result<()> {
    // Replayed at acme, the models score 0.86 and 0.9. In globex's log they score 1 and 0.1, and initech lacks the rival.
    let board = network.board("rivals")?;
    for (model, accuracy) in [("finder@1.0.0", 0.93), ("blind@1.0.0", 0.5)] {
        ensure_contains(row(&board, model)?, accuracy)?;
        assert_eq!(row(&board, model)?["origin"], "may include logged predictions");
    }
    for (bank, counts) in BANKS.into_iter().zip([[200, 0, 0], [200, 200, 0], [0, 0, 200]]) {
        let listed = network.ask(bank, "feedback windows")?;
        let found = super::list(&listed, "/windows")?
            .iter()
            .find(|one| one["series"] == "rivals")
            .context("no window")?;
        assert_eq!(
            json!([found["labelled"], found["logged"], found["unscored"]]),
            json!(counts),
            "{bank}"
        );
    }
    let board = network.board("amounts")?;
    let cell = at(&board, "/models/0")?;
    // Six standard deviations of the noise. Replayed, the model's error is 0.82.
    let margin = 1.5 * (number(cell, "/noise_hi")? - number(cell, "/noise_lo")?);
    ensure!(
        (number(cell, "/score")? - (0.82 + 4.0 + 4.0) / 3.0).abs() < margin,
        "{cell}"
    );
    Ok(())
}
