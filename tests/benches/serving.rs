//! What serving costs, client included: `fieldmark serve` as a user starts it, asked over its sockets.
//!
//! `cargo xtask bench serving -- [--only PART]` prints one line for each number: {name, value, unit, baseline,
//! baseline_name, ratio}; a ratio is value over baseline, and every baseline but the goals is measured in
//! the same run. PART is a part of a name, such as `json`, `feedback` or `feedback/import`. A line with a `goal` should
//! have at least that ratio. `--requests N` is the number of requests of `feedback/limits` and `feedback/log`, by default ten million;
//! `feedback/log-sagemaker` takes a tenth of them.
//!
//! `--forward-us N` is the time of the same forward called in process, which `cargo xtask bench serving` measures
//! first (`node/runtime/runners/torch/benches/forward.rs`), because only the runner's package reaches libtorch.

#![expect(
    clippy::cast_precision_loss,
    reason = "a bench reads the clock, prints, and computes with counts"
)]

use std::process::ExitCode;

use anyhow::Result;
use serde_json::json;

#[path = "serving/batching.rs"]
mod batching;
#[path = "serving/echo.rs"]
mod echo;
#[path = "serving/feedback.rs"]
mod feedback;
#[path = "serving/idle.rs"]
mod idle;
#[path = "serving/json.rs"]
mod json_requests;
#[path = "serving/load.rs"]
mod load;
#[path = "serving/named.rs"]
mod named;
#[path = "serving/ready.rs"]
mod ready;
#[path = "serving/tokens.rs"]
mod tokens;
#[path = "serving/upload.rs"]
mod upload;

/// What the bench is asked for.
#[derive(Debug, Clone)]
struct Options {
    json: bool,
    only: String,
    forward_us: Option<f64>,
    requests: usize,
}

/// One number beside its baseline.
#[derive(Debug)]
struct Row {
    name: String,
    value: f64,
    unit: &'static str,
    baseline: f64,
    baseline_name: &'static str,
    /// The least ratio that is aimed at.
    goal: Option<f64>,
}

impl Row {
    fn new(
        name: impl Into<String>,
        value: f64,
        unit: &'static str,
        baseline: f64,
        baseline_name: &'static str,
    ) -> Self {
        Self {
            name: name.into(),
            value,
            unit,
            baseline,
            baseline_name,
            goal: None,
        }
    }

    fn with_goal(self, ratio: f64) -> Self {
        Self {
            goal: Some(ratio),
            ..self
        }
    }

    fn print(&self, as_json: bool) {
        let Self {
            name,
            value,
            unit,
            baseline,
            baseline_name,
            goal,
        } = self;
        let ratio = value / baseline;
        if as_json {
            let line = json!({
                "name": name, "value": value, "unit": unit, "baseline": baseline,
                "baseline_name": baseline_name, "ratio": ratio, "goal": goal,
            });
            println!("{line}");
        } else {
            let goal = goal.map(|goal| format!(", goal {goal}")).unwrap_or_default();
            println!(
                "{name:<44} {value:>10.3} {unit:<10} {ratio:>7.3} of {baseline:.3} ({baseline_name}){goal}"
            );
        }
    }
}

/// One of the benches, by the name that `--only` selects.
type Bench = (&'static str, fn(&Options) -> Result<Vec<Row>>);

const BENCHES: [Bench; 14] = [
    ("ready", ready::rows),
    ("json", json_requests::rows),
    ("named", named::rows),
    ("upload", upload::rows),
    ("batching", batching::rows),
    ("idle", idle::rows),
    ("tokens", tokens::rows),
    ("feedback/throughput", feedback::throughput),
    ("feedback/upstream", feedback::upstream::rows),
    ("feedback/import", feedback::import),
    ("feedback/log", feedback::log::rows),
    ("feedback/log-sagemaker", feedback::log::sagemaker),
    ("feedback/predict", feedback::log::predict),
    ("feedback/limits", feedback::limits::rows),
];

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().collect();
    if arguments.iter().any(|argument| argument == echo::ARGUMENT) {
        return echo::serve();
    }
    let value = |name: &str| {
        let at = arguments.iter().position(|argument| argument == name)?;
        arguments.get(at + 1).cloned()
    };
    let Ok(requests) = value("--requests").map_or(Ok(10_000_000), |text| text.parse()) else {
        eprintln!("--requests must be a whole number");
        return ExitCode::FAILURE;
    };
    let options = Options {
        requests,
        json: arguments.iter().any(|argument| argument == "--json"),
        only: value("--only").unwrap_or_default(),
        forward_us: value("--forward-us").and_then(|text| text.parse().ok()),
    };
    let mut complete = true;
    for (name, rows) in BENCHES {
        if !name.contains(&options.only) {
            continue;
        }
        match rows(&options) {
            Ok(rows) => rows.iter().for_each(|row| row.print(options.json)),
            Err(error) => {
                complete = false;
                eprintln!("{name}: {error:#}");
            }
        }
    }
    if complete {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}
