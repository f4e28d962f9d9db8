//! The ways to join a challenge: isolated, with `--trust-models`, and with `--scores`.
//!
//! What this guards: a report that differs from what `evaluate` finds; a refusal or a kill that costs budget; a second charge.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{COMPANIES, CommandOutput, Consortium};
use serde_json::Value;

mod choice;
mod conversations;
mod damaged_files;
mod isolation;
mod kills;
mod language;
mod policy;
mod ranking;
pub(crate) mod relay;
mod scores;

const ACME: &str = COMPANIES[0];
const GLOBEX: &str = COMPANIES[1];
const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures");
const EXAMPLE: &str = include_str!("../../../cli/src/commands/evaluate/tickets.csv");
/// Tickets of each company.
const TICKETS: usize = 100;

/// Writes `COMPANY.csv` for each company: the first or the last tickets of the example, with the ids `COMPANY-0` and so on.
fn write_tickets(network: &Consortium, example: &str) -> Result<()> {
    for (company, skipped) in COMPANIES.into_iter().zip([1, 21]) {
        let mut table = String::from("id,text,label\n");
        for (at, line) in example.lines().skip(skipped).take(TICKETS).enumerate() {
            let (_, rest) = line.split_once(',').context("a line without an id")?;
            writeln!(table, "{company}-{at},{rest}")?;
        }
        fs::write(network.path(&format!("{company}.csv")), table)?;
    }
    Ok(())
}

/// A network in which the companies have tickets, and the ONNX classifier `keywords` is published.
pub(crate) fn with_classifier() -> Result<Consortium> {
    let network = Consortium::start()?;
    write_tickets(&network, EXAMPLE)?;
    network.publish("keywords", &Path::new(FIXTURES).join("tickets"))?;
    Ok(network)
}

/// The command with which a company joins with its tickets.
pub(crate) fn join(company: &str, challenge: &str, options: &str) -> String {
    format!("challenge join {challenge} --dataset {company}.csv {options}")
}

/// Checks that a command's output has all these phrases.
pub(crate) fn mentions(output: &CommandOutput, phrases: &[&str]) -> Result<()> {
    let text = format!("{}{}", output.stdout, output.stderr);
    ensure!(
        phrases.iter().all(|phrase| text.contains(phrase)),
        "expected {phrases:?}: {output:?}"
    );
    Ok(())
}

/// Checks that a command fails with these phrases, and charges nothing.
pub(crate) fn refused(network: &Consortium, who: &str, line: &str, phrases: &[&str]) -> Result<()> {
    let before = network.charges(who)?;
    let output = network.run(who, line)?;
    ensure!(output.code.is_some_and(|code| code != 0), "{output:?}");
    ensure!(network.charges(who)? == before, "`{line}` was charged");
    mentions(&output, phrases)
}

/// The part of some JSON that a pointer names.
pub(crate) fn at<'v>(value: &'v Value, pointer: &str) -> Result<&'v Value> {
    value
        .pointer(pointer)
        .with_context(|| format!("no {pointer} in {value}"))
}

/// The row of a model on a leaderboard.
pub(crate) fn row<'v>(board: &'v Value, name: &str) -> Result<&'v Value> {
    let mut rows = at(board, "/models")?.as_array().into_iter().flatten();
    rows.find(|row| row["name"] == name)
        .with_context(|| format!("no row '{name}' in {board}"))
}

/// Whether `evaluate` finds each record correct, by id.
pub(crate) fn evaluated(
    network: &Consortium,
    company: &str,
    model: &str,
    dataset: &str,
) -> Result<BTreeMap<String, bool>> {
    let line = format!("evaluate {model} --dataset {dataset} --no-cache --predictions predictions.jsonl");
    network.ask(company, &line)?;
    let path = network.path("predictions.jsonl");
    let text = fs::read_to_string(&path)?;
    fs::remove_file(path)?;
    let result = |line: &str| {
        let record: Value = serde_json::from_str(line)?;
        Ok((
            at(&record, "/id")?.to_string(),
            at(&record, "/score")?.as_f64() == Some(1.0),
        ))
    };
    text.lines().map(result).collect()
}
