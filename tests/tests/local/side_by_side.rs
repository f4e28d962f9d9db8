//! Several `evaluate` commands at once in one data directory, and texts that are split into several requests.

use std::fs;
use std::path::Path;
use std::sync::Barrier;
use std::thread;

use anyhow::{Context as _, Result, anyhow};
use fieldmark_tests::{Node, NodeOptions, Participant, Programs};
use serde_json::Value;

const COMMANDS: usize = 3;

fn fixture(path: &str) -> String {
    format!("{}/fixtures/frameworks/{path}", env!("CARGO_MANIFEST_DIR"))
}

fn accuracy(evaluation: &Value) -> Result<f64> {
    let value = evaluation
        .pointer("/models/0/overall/value")
        .and_then(Value::as_f64);
    value.with_context(|| format!("no accuracy in {evaluation}"))
}

/// The accuracies of commands that start at the same moment.
fn at_once(user: &Participant, model: &str, dataset: &str) -> Result<Vec<f64>> {
    let start = Barrier::new(COMMANDS);
    let evaluate = || {
        start.wait();
        accuracy(&user.ask(&["evaluate", model, "--dataset", dataset])?)
    };
    thread::scope(|scope| {
        let threads: Vec<_> = (0..COMMANDS).map(|_| scope.spawn(evaluate)).collect();
        let results = threads.into_iter().map(thread::ScopedJoinHandle::join);
        results
            .map(|result| result.map_err(|_| anyhow!("a thread panicked"))?)
            .collect()
    })
}

fn user(folder: &Path) -> Result<Participant> {
    Participant::init(&Programs::beside_this_test()?, folder, "ada", &["provider"])
}

#[test]
fn commands_share_a_home_in_which_no_node_has_run() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (model, data) = (fixture("pipeline/model.onnx"), fixture("pipeline/data.csv"));
    assert_eq!(at_once(&user(folder.path())?, &model, &data)?, [1.0; COMMANDS]);
    Ok(())
}

#[test]
#[ignore = "slow: starts many processes"]
fn commands_share_a_release_and_a_registered_dataset_without_a_node() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let ada = user(folder.path())?;
    let package = folder.path().join("staff").display().to_string();
    let model = fixture("pipeline/model.onnx");
    ada.ask(&["import", "--from", &model, &package, "--license", "mit"])?;
    let (node, _) = Node::started(&ada, folder.path(), &NodeOptions::default())?;
    ada.ask(&["publish", &package])?;
    ada.ask(&["data", "add", &fixture("pipeline/data.csv"), "--name", "people"])?;
    node.stop()?;
    assert_eq!(at_once(&ada, "staff", "people")?, [1.0; COMMANDS]);
    Ok(())
}

#[test]
fn texts_of_very_different_lengths_keep_their_predictions() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let original = fs::read_to_string(fixture("texts/data.csv"))?;
    // Spaces make a text longer without changing its tokens. They are inserted before the first word break.
    let padded = |(at, line): (usize, &str)| line.replacen(' ', &" ".repeat(1 + at % 4 * 3000), 1);
    let lines: Vec<String> = original.lines().enumerate().map(padded).collect();
    let data = folder.path().join("long.csv");
    fs::write(&data, lines.join("\n"))?;
    let (model, data) = (fixture("texts"), data.display().to_string());
    let words = ["evaluate", &model, "--dataset", &data];
    assert_eq!(accuracy(&user(folder.path())?.ask(&words)?)?, 1.0);
    Ok(())
}
