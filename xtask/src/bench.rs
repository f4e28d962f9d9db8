//! `cargo xtask bench`: what is measured, each number beside a named baseline.
//!
//! The smoke suite is what a user waits for; its baseline is the goal set for the number, or, for starting
//! the command, what this machine needs to start a program that does nothing. The other suites are bench
//! programs of the packages they measure, which print such lines themselves. A ratio above 1 is worse than
//! a baseline of time or memory, and better than one of throughput.

use std::process::ExitCode;

use anyhow::Result;
use clap::{Args, Subcommand};
use serde::Serialize;

use crate::process::Stages;
use crate::setup;
use crate::workspace::Workspace;

mod blobs;
mod evaluate;
mod network;
mod programs;
mod smoke;
mod training;

/// What `cargo xtask bench` is asked for.
#[derive(Debug, Args)]
pub(crate) struct Options {
    #[command(subcommand)]
    suite: Suite,
}

#[derive(Debug, Subcommand)]
enum Suite {
    /// Start-up and run times of the command, a node, the demo and a simulation
    Smoke {
        /// Print one JSON object per line
        #[arg(long)]
        json: bool,
    },
    /// Accountants, exact samplers, and charging millions of persons
    Privacy(programs::Options),
    /// Uploads and joint verification of sealed reports
    Aggregation(programs::Options),
    /// Bradley-Terry fits and leaderboards
    Ranking(programs::Options),
    /// Searches of 100,000 releases with cards, beside a scan of the ledger
    Search(programs::Options),
    /// Verification of a proof over 1,000 windows
    Verify(programs::Options),
    /// A feedback window and a scrape after 1,000 windows, beside their cost after 30
    History(programs::Options),
    /// Model servers under load, client included
    Serving(programs::Options),
    /// Private records, each in a process of its own, beside the same calls in one process; trusted mode, beside `evaluate`
    Private(programs::PrivateOptions),
    /// Federated training on tables, of a head on MiniLM and BANKING77, and the demo's campaign
    Training(training::Options),
    /// Models on datasets, beside their own libraries or ONNX Runtime in Python; servers of language models, beside load generators; scores from elsewhere
    Evaluate(evaluate::Options),
    /// The commands of the README and the tutorials, on small and large inputs, from the command line and from Python
    Commands(programs::Options),
    /// The operators of checked graphs on extreme values, beside the time bounds on which the send time's privacy rests
    Bounds,
    /// The kernel for tree ensembles, beside their own libraries, ONNX Runtime and lleaves
    Trees,
    /// A blob from node to node
    Blobs(blobs::Options),
    /// What an idle node with 20 peers and 1,000 logs moves over the network in a day
    Network(network::Options),
}

/// Builds, measures and prints.
///
/// # Errors
/// When the setup or the build fails; a number that could not be taken is told by the exit code.
pub(crate) fn run(workspace: &Workspace, options: &Options) -> Result<ExitCode> {
    let stages = Stages::start();
    stages.stage("setup", || setup::ensure(workspace))?;
    let (ordinary, workspace) = (workspace, &workspace.optimised());
    match &options.suite {
        Suite::Smoke { json } => smoke::run(workspace, &stages, *json),
        Suite::Privacy(options) => programs::privacy(workspace, options),
        Suite::Aggregation(options) => programs::run(workspace, "aggregation", options),
        Suite::Search(options) => programs::search(workspace, options),
        Suite::Verify(options) => programs::run(workspace, "verify", options),
        Suite::History(options) => programs::history(workspace, options),
        Suite::Serving(options) => programs::serving(workspace, options),
        Suite::Private(options) => programs::private(workspace, options),
        // Its arithmetic is optimised in every build, and the demo is timed as `cargo xtask demo` builds it.
        Suite::Training(options) => training::run(ordinary, options),
        Suite::Evaluate(options) => evaluate::run(workspace, options),
        Suite::Commands(options) => programs::commands(workspace, options),
        Suite::Bounds => programs::bounds(ordinary),
        Suite::Trees => programs::trees(ordinary),
        Suite::Blobs(options) => blobs::run(workspace, options),
        Suite::Ranking(options) => programs::run(workspace, "ranking", options),
        Suite::Network(options) => network::run(workspace, options),
    }
}

/// One number.
#[derive(Debug, Serialize)]
struct Line {
    name: &'static str,
    value: Option<f64>,
    unit: &'static str,
    baseline: f64,
    ratio: Option<f64>,
    /// Why there is no value.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

impl Line {
    fn new(name: &'static str, unit: &'static str, baseline: f64, measured: Result<f64>) -> Self {
        let error = measured.as_ref().err().map(|error| format!("{error:#}"));
        let value = measured.ok();
        Self {
            name,
            value,
            unit,
            baseline,
            ratio: value.map(|value| value / baseline),
            error,
        }
    }

    fn print(&self, json: bool) -> Result<()> {
        if json {
            println!("{}", serde_json::to_string(self)?);
            return Ok(());
        }
        let Self {
            name, unit, baseline, ..
        } = self;
        match (self.value, self.ratio, &self.error) {
            (Some(value), Some(ratio), _) => {
                println!(
                    "{name:<18} {value:>9.2} {unit:<3} baseline {baseline:>7.2} {unit:<3} ratio {ratio:.2}"
                );
            }
            (.., error) => println!(
                "{name:<18} not measured: {}",
                error.as_deref().unwrap_or("unknown")
            ),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_says_how_it_compares() {
        let line = Line::new("help", "ms", 2.0, Ok(3.0));
        let json = serde_json::to_string(&line).unwrap();
        assert_eq!(
            json,
            r#"{"name":"help","value":3.0,"unit":"ms","baseline":2.0,"ratio":1.5}"#
        );
        let failed = Line::new("help", "ms", 2.0, Err(anyhow::anyhow!("gone")));
        assert!(
            serde_json::to_string(&failed)
                .unwrap()
                .contains(r#""value":null"#)
        );
    }
}
