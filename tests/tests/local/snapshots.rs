//! Local results and leaderboards keep the numbers that version 0.4.0 released, and `evaluate` fits one screen.
//!
//! `fixtures/snapshots/make.py` has the commands, and writes their expected results.

use std::fs;

use anyhow::{Result, ensure};
use fieldmark_tests::Programs;
use serde_json::Value;

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/snapshots");
/// The words of a notice, as released and as they are now.
const REWORDED: [(&str, &str); 2] = [
    ("hold for the labelled requests", "hold for the labelled records"),
    (
        "their share of the traffic can be smaller than their share of the records",
        "they can be rarer in the companies' data than in the reports",
    ),
];

/// The standard output and the standard error of a command.
fn run(command: &str) -> Result<[String; 2]> {
    let home = tempfile::tempdir()?;
    let done = Programs::beside_this_test()?
        .fieldmark()
        .current_dir(FIXTURES)
        .env("FIELDMARK_DATA", home.path().join("none"))
        .env("HOME", home.path())
        .env("XDG_CACHE_HOME", home.path().join("cache"))
        .args(command.split(' '))
        .output()?;
    let notes = String::from_utf8(done.stderr)?;
    ensure!(done.status.success(), "{command}: {notes}");
    Ok([String::from_utf8(done.stdout)?, notes])
}

/// The released values that changed. New fields are allowed.
fn changes(before: &Value, now: Option<&Value>, place: &str) -> Vec<String> {
    let numbers = before.as_f64().zip(now.and_then(Value::as_f64));
    match (before, now) {
        (Value::Object(before), Some(now)) => before
            .iter()
            .flat_map(|(name, value)| changes(value, now.get(name), &format!("{place}/{name}")))
            .collect(),
        (Value::Array(before), Some(Value::Array(now))) if before.len() == now.len() => before
            .iter()
            .enumerate()
            .flat_map(|(at, value)| changes(value, now.get(at), &format!("{place}/{at}")))
            .collect(),
        _ if Some(before) == now || numbers.is_some_and(|(before, now)| (before - now).abs() <= 1e-9) => {
            Vec::new()
        }
        _ => vec![format!("{place} was {before} and is {now:?}")],
    }
}

#[test]
fn results_keep_their_released_numbers() -> Result<()> {
    let mut changed = Vec::new();
    for line in fs::read_to_string(format!("{FIXTURES}/expected.jsonl"))?.lines() {
        let line = REWORDED
            .iter()
            .fold(line.to_owned(), |line, (old, new)| line.replace(old, new));
        let (command, before): (String, Value) = serde_json::from_str(&line)?;
        let [printed, _] = run(&format!("{command} --json"))?;
        changed.extend(changes(
            &before,
            Some(&serde_json::from_str(&printed)?),
            &format!("{command}: "),
        ));
    }
    ensure!(changed.is_empty(), "{}", changed.join("\n"));
    Ok(())
}

#[test]
fn three_models_fit_one_screen_and_verbose_has_the_rest() -> Result<()> {
    let models = "../metrics/finder.onnx ../metrics/blind.onnx ../metrics/margin.onnx";
    for (data, rest) in [
        ("../metrics/payments.csv", None),
        ("weights.csv --weight w", None),
        (
            "persons.csv --person customer",
            Some("every person has the same weight"),
        ),
        ("sites.csv --site shop --metric auroc", Some("ranks first")),
    ] {
        let command = format!("evaluate {models} --dataset {data}");
        let [brief, _] = run(&command)?;
        ensure!(
            brief.lines().count() <= 30 && brief.contains("--verbose"),
            "{brief}"
        );
        // `blind` predicts one class.
        ensure!(brief.contains("\ncaveats: "), "{brief}");
        if let Some(rest) = rest {
            let [verbose, _] = run(&format!("{command} --verbose"))?;
            ensure!(verbose.contains(rest) && !brief.contains(rest), "{verbose}");
        }
    }
    Ok(())
}
