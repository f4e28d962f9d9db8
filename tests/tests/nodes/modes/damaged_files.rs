//! Deletes, empties and truncates each file of a used data directory: the node is whole, or refuses with a remedy.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use fieldmark_ledger_rocks::RocksStore;
use fieldmark_node_core::series::restore::reconciled;
use fieldmark_tests::{COMPANIES, Node, NodeOptions, Participant, together, until};
use serde_json::Value;

use super::relay::joined;
use super::{ACME, at, join, with_classifier};

const SETTINGS: [&str; 3] = ["config.toml", "network.toml", "policy.toml"];

/// What must not change unnoticed.
#[derive(Debug, PartialEq)]
struct State {
    spent: Value,
    records: Value,
    settings: [Option<String>; 3],
}

impl State {
    fn of(company: &Participant) -> Result<Self> {
        let shown = company.ask(&["identity", "show"])?;
        Ok(Self {
            spent: at(&shown, "/spent")?.clone(),
            records: at(&shown, "/records")?.clone(),
            settings: SETTINGS.map(|name| fs::read_to_string(company.data.join(name)).ok()),
        })
    }
}

#[derive(Debug, PartialEq)]
enum Outcome {
    Whole,
    DoesNotStart,
    DoesNotReport,
}

/// Starts a node on a copy of the directory in which one file is cut to `length`, or deleted.
fn outcome(company: &Participant, whole: &State, file: &Path, length: Option<u64>) -> Result<Outcome> {
    let scratch = tempfile::tempdir()?;
    let copy = company.with_data(&scratch.path().join("data"));
    let copied = Command::new("cp")
        .arg("-a")
        .args([&company.data, &copy.data])
        .status()?;
    ensure!(copied.success(), "cannot copy the directory");
    let damaged = copy.data.join(file.strip_prefix(&company.data)?);
    // Model files may be read-only, so the file is replaced.
    fs::remove_file(&damaged)?;
    if let Some(length) = length {
        fs::write(&damaged, fs::read(file)?)?;
        File::options().write(true).open(&damaged)?.set_len(length)?;
        fs::set_permissions(&damaged, file.metadata()?.permissions())?;
    }
    let mut node = Node::start(&copy, scratch.path(), &NodeOptions::default())?;
    if let Err(error) = node.ready() {
        let events = fs::read_to_string(scratch.path().join(format!("{}.jsonl", copy.name)))?;
        let message = format!("{error:#} {events}");
        let code = node.ended()?.and_then(|status| status.code());
        ensure!(
            code == Some(1) && message.contains("; restore "),
            "no remedy: {message}"
        );
        return Ok(Outcome::DoesNotStart);
    }
    let state = State::of(&copy)?;
    node.kill();
    if let Err(refusal) = reconciled(&RocksStore::read_only(&copy.data.join("ledger"))?)? {
        ensure!(
            refusal.remedy.is_some() && state.settings == whole.settings,
            "{refusal}"
        );
        return Ok(Outcome::DoesNotReport);
    }
    ensure!(state == *whole, "{whole:?} became {state:?}");
    Ok(Outcome::Whole)
}

fn files(dir: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            found.extend(files(&entry.path())?);
        } else if entry.file_type()?.is_file() {
            found.push(entry.path());
        }
    }
    Ok(found)
}

fn damage_each_file(company: &Participant, whole: &State, was_killed: bool) -> Result<()> {
    for file in files(&company.data)? {
        let lengths = match file.metadata()?.len() {
            0 => vec![None],
            length => vec![None, Some(0), Some(length / 2)],
        };
        let outcomes = together(&lengths, |length| {
            outcome(company, whole, &file, *length)
                .with_context(|| format!("{} cut to {length:?}, killed: {was_killed}", file.display()))
        })?;
        let is_log = file.extension().is_some_and(|ending| ending == "log");
        if file.ends_with("store-mark") || (is_log && !was_killed) {
            let is_whole = outcomes.iter().all(|one| *one == Outcome::Whole);
            ensure!(is_whole, "{}: {outcomes:?}", file.display());
        }
    }
    Ok(())
}

#[test]
#[ignore = "slow: starts a node for each damaged file"]
fn a_node_with_a_damaged_file_is_whole_or_refuses_with_a_remedy() -> Result<()> {
    let mut network = with_classifier()?;
    network.create(
        "tickets",
        "models = ['keywords']\nrecords_max = 200\nwindow_seconds = 86400",
    )?;
    for company in COMPANIES {
        joined(&network, company, &join(company, "tickets", "--trust-models"))?;
    }
    network.board("tickets")?;
    ensure!(network.charges(ACME)? == 1);

    let acme = network.people.named(ACME)?;
    let config = fs::read_to_string(acme.data.join("config.toml"))?;
    let restrictive = [
        config.replace("epsilon_max = 10.0", "epsilon_max = 2.0"),
        "# The first half of this file is valid TOML.\noutbound_only = ['127.0.0.1']\n".to_owned(),
        "# The first half of this file is valid TOML.\ntrusted_mode = false\n".to_owned(),
    ];
    for (name, text) in SETTINGS.iter().zip(restrictive) {
        fs::write(acme.data.join(name), &text)?;
        until(
            "the node to copy its settings",
            std::time::Duration::from_secs(30),
            || {
                let copy = fs::read_to_string(acme.data.join("last-settings").join(name));
                Ok(copy.ok().filter(|copy| *copy == text))
            },
        )?;
    }
    let whole = State::of(acme)?;
    // Without peers, the node has to notice each loss by itself.
    for one in network.people.all() {
        network.nodes.kill(&one.name)?;
    }
    damage_each_file(acme, &whole, true)?;

    let (node, _) = Node::started(acme, &network.path(""), &NodeOptions::default())?;
    acme.ask(&["budget", "limit", "--epsilon", "6", "--delta", "1e-6"])?;
    let whole = State::of(acme)?;
    node.stop()?;
    damage_each_file(acme, &whole, false)
}
