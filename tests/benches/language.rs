//! How busy `fieldmark evaluate` keeps a server of language models, beside the best load generator that is installed, and how long it takes
//! to compare scores from elsewhere.
//!
//! `cargo xtask bench evaluate` runs it after the models that nodes run. It prints lines of {name, value, unit, baseline, baseline_name,
//! ratio}; where a baseline cannot be had, it says why in place of the ratio.

#[path = "language/command.rs"]
mod command;
#[path = "language/load.rs"]
mod load;
#[path = "language/questions.rs"]
mod questions;
#[path = "language/scores.rs"]
mod scores;
#[path = "language/server.rs"]
mod server;

use std::process::ExitCode;

use anyhow::Result;
use serde::Serialize;

/// One number beside its baseline.
#[derive(Debug, Serialize)]
struct Line {
    name: String,
    value: f64,
    unit: &'static str,
    baseline: Option<f64>,
    baseline_name: String,
    ratio: Option<f64>,
    /// Why there is no baseline.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

impl Line {
    fn new(name: &str, (value, unit): (f64, &'static str), baseline: Result<(f64, String)>) -> Self {
        let error = baseline.as_ref().err().map(|error| format!("{error:#}"));
        let (baseline, baseline_name) = baseline.ok().unzip();
        Self {
            name: format!("evaluate/{name}"),
            value,
            unit,
            baseline,
            baseline_name: baseline_name.unwrap_or_default(),
            ratio: baseline.map(|baseline| value / baseline),
            error,
        }
    }

    fn print(&self, as_json: bool) -> Result<()> {
        let Self {
            name,
            value,
            unit,
            baseline_name,
            ..
        } = self;
        match (self.baseline, self.ratio, &self.error) {
            _ if as_json => println!("{}", serde_json::to_string(self)?),
            (Some(baseline), Some(ratio), _) => {
                println!(
                    "{name:<34} {value:>9.1} {unit:<10} {ratio:>6.2} of {baseline:.1} ({baseline_name})"
                );
            }
            (.., error) => println!(
                "{name:<34} {value:>9.1} {unit:<10} no baseline: {}",
                error.as_deref().unwrap_or_default()
            ),
        }
        Ok(())
    }
}

/// Measures one part, and prints its lines as JSON or not.
type Measure = fn(bool) -> Result<()>;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let has = |wanted: &str| arguments.iter().any(|argument| argument == wanted);
    let as_json = has("--json");
    let parts: [(&str, Measure); 2] = [("servers", questions::measure), ("scores", scores::measure)];
    let wants_all = !parts.iter().any(|(part, _)| has(part));
    let mut ended = ExitCode::SUCCESS;
    for (part, measure) in parts {
        if (wants_all || has(part))
            && let Err(error) = measure(as_json)
        {
            eprintln!("error: {part}: {error:#}");
            ended = ExitCode::FAILURE;
        }
    }
    ended
}

/// The middle one.
fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(f64::NAN)
}
