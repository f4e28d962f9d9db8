//! Arguments of the commands around a server: `ps`, `bench` and `reference`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use fieldmark_loadgen::Scenario;

use super::datasets::Reading;
use super::models::RunnerArgs;
use crate::text;

/// Options of `ps`.
#[derive(Debug, Args)]
pub(crate) struct Ps {
    /// Model server to query in addition to the running node
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:8000")]
    pub(crate) server: String,
    /// Token for that server
    #[arg(
        long,
        env = "FIELDMARK_SERVE_TOKEN",
        hide_env_values = true,
        value_name = "TOKEN"
    )]
    pub(crate) token: Option<String>,
}

/// A scenario by name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum ScenarioArg {
    /// One query at a time; reports p90 latency
    SingleStream,
    /// Eight samples per query; reports p99 latency
    MultiStream,
    /// Queries arrive at random times; reports the highest rate at which 99% meet the latency bound
    Server,
    /// As many concurrent queries as the model accepts; reports throughput
    Offline,
}

impl From<ScenarioArg> for Scenario {
    fn from(argument: ScenarioArg) -> Self {
        match argument {
            ScenarioArg::SingleStream => Self::SingleStream,
            ScenarioArg::MultiStream => Self::MultiStream,
            ScenarioArg::Server => Self::Server,
            ScenarioArg::Offline => Self::Offline,
        }
    }
}

fn rate(text: &str) -> Result<f64, String> {
    let rate = text
        .parse::<f64>()
        .ok()
        .filter(|rate| rate.is_finite() && *rate > 0.0);
    rate.ok_or_else(|| "expected a number greater than 0".to_owned())
}

/// Options of `bench`.
#[derive(Debug, Args)]
pub(crate) struct Bench {
    /// Path to a package directory, a release or, with --url, a model name on that server
    #[arg(value_name = "MODEL")]
    pub(crate) model: String,
    /// Benchmark a running server, such as http://127.0.0.1:8000, instead of starting local runners
    #[arg(long, value_name = "URL")]
    pub(crate) url: Option<String>,
    /// Token for the server at --url
    #[arg(
        long,
        env = "FIELDMARK_SERVE_TOKEN",
        hide_env_values = true,
        value_name = "TOKEN",
        hide_short_help = true
    )]
    pub(crate) token: Option<String>,
    /// Scenarios to run [default: all; single-stream and offline for a language model]
    #[arg(long, value_enum, value_delimiter = ',', value_name = "SCENARIO,…")]
    pub(crate) scenario: Vec<ScenarioArg>,
    /// Duration of each scenario [default: 10; 30 for a language model]
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..=86_400))]
    pub(crate) seconds: Option<u64>,
    /// Random seed for arrival times in the server scenario
    #[arg(long, default_value_t = fieldmark_loadgen::SEED, hide_short_help = true)]
    pub(crate) seed: u64,
    /// Queries per second in the server scenario [default: search for the highest rate]
    #[arg(long, value_name = "RATE", value_parser = rate, hide_short_help = true)]
    pub(crate) rate: Option<f64>,
    /// Latency bound of the server scenario, in milliseconds [default: 100; 30000 for a language model]
    #[arg(long, value_name = "MS", value_parser = clap::value_parser!(u64).range(1..=600_000))]
    pub(crate) latency_ms: Option<u64>,
    /// Samples in flight in the offline scenario [default: 32; 8 for a language model]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=4096), hide_short_help = true)]
    pub(crate) streams: Option<u16>,
    /// Number of runner processes
    #[arg(
        long,
        value_name = "N",
        default_value_t = 1,
        value_parser = clap::value_parser!(u16).range(1..=256),
        hide_short_help = true
    )]
    pub(crate) replicas: u16,
    /// Maximum batch size in records, across requests
    #[arg(
        long,
        value_name = "N",
        default_value_t = 1,
        value_parser = clap::value_parser!(u32).range(1..),
        hide_short_help = true
    )]
    pub(crate) batch_max: u32,
    /// Write a latency plot as SVG
    #[arg(long, value_name = "FILE")]
    pub(crate) plot: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) runner: RunnerArgs,
}

/// Options of `reference`.
#[derive(Debug, Args)]
pub(crate) struct Reference {
    /// Package directory
    #[arg(value_name = "DIR")]
    pub(crate) dir: PathBuf,
    /// Labelled data representative of the model's intended inputs
    ///
    /// Accepts CSV, Parquet, NPZ or an image directory. For a language model, also a .txt file with one text per line.
    #[arg(long, value_name = "PATH")]
    pub(crate) from: PathBuf,
    /// Sample about N records at random from a larger file
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(100..=100_000))]
    pub(crate) records: u64,
    /// Privacy loss ε per record; sets the noise added to the published bin edges and counts
    #[arg(long, value_name = "EPSILON", default_value_t = 4.0, value_parser = text::finite)]
    pub(crate) epsilon: f64,
    /// Declare the data public, and write exact values and counts
    #[arg(long, conflicts_with = "epsilon")]
    pub(crate) public: bool,
    #[command(flatten)]
    pub(crate) reading: Reading,
    #[command(flatten)]
    pub(crate) runner: RunnerArgs,
}

#[cfg(test)]
mod tests {
    use super::rate;

    #[test]
    fn a_rate_is_above_zero() {
        assert_eq!(rate("0.5"), Ok(0.5));
        for text in ["0", "-1", "NaN", "inf", "fast"] {
            assert!(rate(text).is_err(), "{text}");
        }
    }
}
