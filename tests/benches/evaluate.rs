//! How fast a node runs models on datasets, beside a Python script that does the same with ONNX Runtime: reads the data,
//! makes the same batches, runs the model, compares its answers. Both have all processors, in turn.
//!
//! `cargo xtask bench evaluate [--rows N] [--images N] [--texts N]` prints two lines of {name, value, unit, baseline,
//! baseline_name, ratio} for each: beside the whole script, and beside what of its time went into the model. Models and
//! data are made by `evaluate/make.py`, the script is `evaluate/baseline.py`. Both must come to the same score.
//! `table-file` and `wide-file` pass model and data by path, so the time includes loading the model and checking the data.
//! In `table-file`, both sides also compute the AUROC of one class; `--only table-file` measures nothing else.
//!
//! `--only memory` prints the peak memory of `table-file` with ten times the rows, beside that with `--rows`
//! (`evaluate/peak.py`).

use std::path::Path;
use std::process::{Command, ExitCode};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Node, NodeOptions, Participant, Programs};
use serde::Deserialize;
use serde_json::{Value, json};

/// Where `cargo xtask bench` put the Python packages.
const PACKAGES: &str = "FIELDMARK_EVALUATION";
/// The workloads: name, model, data, and the number of rounds, of which the median ratio counts.
const MEASURES: [(&str, Model, &str, usize); 5] = [
    ("table", Model::Published("table"), "table.csv", 5),
    ("table-file", Model::Folder("table"), "table.csv", 5),
    ("wide-file", Model::Folder("wide"), "wide.npz", 3),
    ("pictures", Model::Published("pictures"), "photos", 1),
    ("texts", Model::Published("texts"), "texts.csv", 1),
];
/// The workload that is scored by AUROC, and its positive class.
const AUROC: (&str, &str) = ("table-file", "black");
/// The arguments: numbers of rows, images and texts.
const SIZES: usize = 3;
/// Longest time for one evaluation.
const LIMIT: Duration = Duration::from_secs(3600);
/// How far the scores may differ.
const TOLERANCE: f64 = 1e-4;

/// A model of `make.py` by name, and how `evaluate` gets it.
#[derive(Debug, Clone, Copy)]
enum Model {
    /// Published on a running node, to which the data was added.
    Published(&'static str),
    /// By path, like the data.
    Folder(&'static str),
}

/// What the script says of its run.
#[derive(Debug, Deserialize)]
struct Baseline {
    seconds: f64,
    seconds_in_model: f64,
    records: f64,
    score: f64,
}

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let sizes: Vec<&str> = arguments
        .iter()
        .map(String::as_str)
        .filter(|size| size.parse::<u64>().is_ok())
        .collect();
    if sizes.len() != SIZES {
        eprintln!("usage: evaluate ROWS PICTURES TEXTS [memory|table-file] [--json]");
        return ExitCode::from(2);
    }
    let as_json = arguments.iter().any(|argument| argument == "--json");
    let measured = if arguments.iter().any(|argument| argument == "memory") {
        memory(&sizes, as_json)
    } else if arguments.iter().any(|argument| argument == AUROC.0) {
        measure(sizes.get(..1).unwrap_or_default(), as_json)
    } else {
        measure(&sizes, as_json)
    };
    match measured {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// With the number of rows as the only size, measures `table-file` alone.
fn measure(sizes: &[&str], as_json: bool) -> Result<()> {
    let folder = tempfile::tempdir()?;
    eprintln!("making models and data");
    let place = folder.path().to_string_lossy().into_owned();
    python("make.py", &[&[place.as_str()], sizes].concat())?;
    let programs = Programs::beside_this_test()?;
    let participant = Participant::init(&programs, &folder.path().join("nodes"), "solo", &["company"])?;
    let (_node, _) = Node::started(&participant, folder.path(), &NodeOptions::default())?;
    for (name, model, data, rounds) in MEASURES {
        let positive = (name == AUROC.0).then_some(AUROC.1);
        if sizes.len() < SIZES && positive.is_none() {
            continue;
        }
        eprintln!("evaluating {name}");
        let (model, reference, dataset) = match model {
            Model::Published(model) => {
                add(&participant, folder.path(), model, data)?;
                (model, model.to_owned(), model.to_owned())
            }
            Model::Folder(model) => (model, format!("{place}/{model}"), format!("{place}/{data}")),
        };
        let mut found = Vec::new();
        for _ in 0..rounds {
            let seconds = evaluate(&participant, &reference, &dataset, positive)?;
            let baseline: Baseline = serde_json::from_str(&python(
                "baseline.py",
                &[&[place.as_str(), model], positive.as_slice()].concat(),
            )?)?;
            ensure!(
                (seconds.1 - baseline.score).abs() <= TOLERANCE,
                "{name}: the score is {}, {} in Python",
                seconds.1,
                baseline.score
            );
            found.push((seconds.0, baseline));
        }
        found.sort_by(|one, other| (one.0 / one.1.seconds).total_cmp(&(other.0 / other.1.seconds)));
        let (seconds, baseline) = found.get(rounds / 2).context("there is a round")?;
        let rate = |seconds: f64| baseline.records / seconds;
        print(as_json, (name, "script"), rate(*seconds), rate(baseline.seconds));
        print(
            as_json,
            (name, "model alone"),
            rate(*seconds),
            rate(baseline.seconds_in_model),
        );
    }
    Ok(())
}

/// Peak memory of `evaluate` on a table by path, and on ten times as many rows.
fn memory(sizes: &[&str], as_json: bool) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let place = folder.path().to_string_lossy().into_owned();
    let rows = *sizes.first().context("the number of rows is missing")?;
    eprintln!("making the model and data");
    python("make.py", &[place.as_str(), rows])?;
    let programs = Programs::beside_this_test()?;
    let participant = Participant::init(&programs, &folder.path().join("nodes"), "solo", &["company"])?;
    let program = programs.path("fieldmark").to_string_lossy().into_owned();
    let data = participant.data.to_string_lossy().into_owned();
    let peaks = python("peak.py", &[place.as_str(), program.as_str(), data.as_str()])?;
    let [baseline, value]: [f64; 2] = serde_json::from_str(&peaks)?;
    let ratio = value / baseline;
    if as_json {
        let line = json!({
            "name": "evaluate/table-file-memory", "value": value, "unit": "MB", "baseline": baseline,
            "baseline_name": format!("a tenth of the rows ({rows})"), "ratio": ratio,
        });
        println!("{line}");
    } else {
        println!(
            "evaluate/table-file-memory {value:.0} MB with 10 × {rows} rows, {ratio:.2} of {baseline:.0} MB with {rows}"
        );
    }
    Ok(())
}

/// Publishes a model and adds its data.
fn add(participant: &Participant, folder: &Path, name: &str, data: &str) -> Result<()> {
    let (model, package) = (folder.join(name), folder.join("packages").join(name));
    let package = package.to_string_lossy();
    participant.ask(&["import", "--from", &model.to_string_lossy(), &package])?;
    participant.ask(&["publish", &package])?;
    let data = folder.join(data);
    let added = participant.run_within(&["data", "add", &data.to_string_lossy(), "--name", name], LIMIT)?;
    added.success()?;
    Ok(())
}

/// Seconds that an evaluation takes, and the score.
fn evaluate(
    participant: &Participant,
    model: &str,
    dataset: &str,
    positive: Option<&str>,
) -> Result<(f64, f64)> {
    let mut words = vec!["evaluate", model, "--dataset", dataset];
    words.extend(
        positive
            .into_iter()
            .flat_map(|class| ["--metric", "auroc", "--positive", class]),
    );
    let started = Instant::now();
    let answer = participant.run_within(&words, LIMIT)?;
    let seconds = started.elapsed().as_secs_f64();
    let scores = answer.success()?.json()?;
    let score = scores.pointer("/models/0/overall/value").and_then(Value::as_f64);
    Ok((seconds, score.with_context(|| format!("no score in {scores}"))?))
}

/// Runs a script of this bench and gives what it printed.
fn python(script: &str, arguments: &[&str]) -> Result<String> {
    let packages = std::env::var(PACKAGES)
        .with_context(|| format!("{PACKAGES} is not set: run `cargo xtask bench evaluate`"))?;
    let script = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("benches/evaluate")
        .join(script);
    let output = Command::new("python3")
        .env("PYTHONPATH", packages)
        .arg(&script)
        .args(arguments)
        .output()?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{}: {errors}", script.display());
    Ok(String::from_utf8(output.stdout)?)
}

/// One number beside its baseline.
fn print(as_json: bool, (name, beside): (&str, &str), value: f64, baseline: f64) {
    let ratio = value / baseline;
    if as_json {
        let line = json!({
            "name": format!("evaluate/{name}"), "value": value, "unit": "records/s", "baseline": baseline,
            "baseline_name": format!("ONNX Runtime in Python, {beside}"), "ratio": ratio,
        });
        println!("{line}");
    } else {
        println!(
            "evaluate/{name:<10} {value:>10.1} records/s {ratio:>6.2} of {baseline:.1} (Python, {beside})"
        );
    }
}
