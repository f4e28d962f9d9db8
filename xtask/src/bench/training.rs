//! `bench training`: the digits and the CNN of the demo for the bench program of the node's package, then the demo's own
//! campaign with real processes.

use std::fs;
use std::process::{Command, ExitCode};

use anyhow::{Context as _, Result};
use fieldmark_tests::{Digits, Programs, packages};
use serde_json::Value;

use super::{Line, programs};
use crate::cache::Cache;
use crate::workspace::Workspace;
use crate::{demo, process};

/// Rows of the digits that the CNN is trained on, as in the demo, and those that companies hold.
const ROWS: &str = "0..560";
const FIELD: std::ops::Range<usize> = 560..1760;
/// Seconds that so many rounds with five companies may take.
const ROUNDS_GOAL: f64 = 60.0;
const ROUNDS: f64 = 30.0;

pub(super) fn run(workspace: &Workspace, options: &programs::Options) -> Result<ExitCode> {
    let binaries = workspace.build_programs(&[&demo::PROGRAMS[..], &["fieldmark-train"]].concat())?;
    let program = binaries.path("fieldmark")?;
    let folder = program.parent().context("the programs have no folder")?;
    let cache = Cache::locate()?;
    let digits = cache.root().join("data/digits.csv.gz");
    let trained = packages(&Programs::in_folder(folder)?, cache.root(), &digits, ROWS)?;
    let images = tempfile::tempdir()?;
    let data = images.path().join("field.csv");
    for hand in Digits::read(&digits)?.deal(FIELD, 1, FIELD.len(), 1)? {
        hand.write(&data)?;
    }
    let own = ["--package".to_owned(), trained.of("cnn").display().to_string()];
    let own = own
        .into_iter()
        .chain(["--data".to_owned(), data.display().to_string()]);
    let measured = programs::Options {
        json: options.json,
        arguments: own.chain(options.arguments.iter().cloned()).collect(),
    };
    let done = programs::run(workspace, &programs::TRAINING, &measured)?;
    let played = images.path().join("demo");
    let mut command = Command::new(program);
    command
        .args(["demo", "--exit", "--training", "--keep"])
        .arg(&played)
        .current_dir(workspace.root());
    let seconds = process::capture(&mut command).and_then(|_| {
        let figures: Value = serde_json::from_slice(&fs::read(played.join("training.json"))?)?;
        let figure = |name: &str| figures.get(name).and_then(Value::as_f64);
        let (rounds, seconds) = figure("rounds")
            .zip(figure("seconds"))
            .context("the demo reported no rounds")?;
        Ok(seconds / rounds * ROUNDS)
    });
    Line::new("training/rounds", "s", ROUNDS_GOAL, seconds).print(options.json)?;
    Ok(done)
}
