//! `fieldmark privacy …`: options and examples.

use std::path::PathBuf;

use clap::{Args, Subcommand};

#[derive(Debug, Args)]
pub(crate) struct Privacy {
    #[command(subcommand)]
    pub(crate) action: PrivacyAction,
}

#[derive(Debug, Subcommand)]
pub(crate) enum PrivacyAction {
    /// Compute the tightest valid ε at a given δ for a composition of mechanisms
    ///
    /// Also reports the accounting method that gave the bound.
    #[command(
        after_help = "Examples:\n  fieldmark privacy epsilon --delta 1e-5 \\\n    --mechanism poisson_subsampled_gaussian,q=0.01,sigma=1.1,steps=1000\n  fieldmark privacy epsilon --delta 1e-6 --mechanism gaussian,sigma=5,count=10 \\\n    --mechanism laplace,b=10,count=20 --all\n  fieldmark privacy epsilon --delta 1e-6 --file mechanisms.json\n\n\
                      The file contains one object, such as {\"mechanism\": \"gaussian\", \"sigma\": 5, \"count\": 10}, or a \
                      list of them. The neighbouring relation is add_or_remove_one unless you pass \
                      neighbouring=replace_one or neighbouring=replace_by_zero. An unknown mechanism name prints the \
                      list of supported mechanisms."
    )]
    Epsilon(Epsilon),
    /// Find the smallest noise scale at which a mechanism satisfies (ε, δ)
    #[command(
        after_help = "Examples:\n  fieldmark privacy calibrate --epsilon 2 --delta 1e-6 --mechanism gaussian,count=3\n  fieldmark privacy calibrate --epsilon 1 --delta 1e-6 --mechanism discrete_laplace,sensitivity=4\n\nOmit the noise scale (sigma, b or scale) from the mechanism: the command solves for it."
    )]
    Calibrate(Calibrate),
    /// Check the accountant against the accepted range in each row of a reference file
    #[command(after_help = "Example:\n  fieldmark privacy check dp_reference.csv --json")]
    Check(Check),
    /// Explain in plain language what an attacker can learn under (ε, δ)
    #[command(
        after_help = "Examples:\n  fieldmark privacy explain --epsilon 2 --delta 1e-6\n  fieldmark privacy explain --delta 1e-6 --mechanism gaussian,sigma=2.3"
    )]
    Explain(Explain),
}

/// Mechanisms, as flags or in a file.
#[derive(Debug, Args)]
pub(crate) struct Mechanisms {
    /// Mechanism and parameters, such as gaussian,sigma=5,count=10 (repeatable)
    #[arg(long = "mechanism", value_name = "NAME,KEY=VALUE…", conflicts_with = "file")]
    pub(crate) mechanisms: Vec<String>,
    /// JSON file with one mechanism or a list of them
    #[arg(long, value_name = "FILE.json")]
    pub(crate) file: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(crate) struct Epsilon {
    #[command(flatten)]
    pub(crate) mechanisms: Mechanisms,
    /// δ (delta), from 1e-30 to 0.1
    #[arg(long)]
    pub(crate) delta: f64,
    /// Show the bound from every applicable accounting method
    #[arg(long)]
    pub(crate) all: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Calibrate {
    /// Mechanism and parameters without the noise scale, such as gaussian,count=3
    #[arg(long, value_name = "NAME,KEY=VALUE…")]
    pub(crate) mechanism: String,
    /// Target ε (epsilon), greater than 0 and at most 100
    #[arg(long)]
    pub(crate) epsilon: f64,
    /// δ (delta), from 1e-30 to 0.1
    #[arg(long)]
    pub(crate) delta: f64,
}

#[derive(Debug, Args)]
pub(crate) struct Check {
    /// CSV with the columns id, mechanism, params, delta, accept_lo and accept_hi
    #[arg(value_name = "FILE.csv")]
    pub(crate) file: PathBuf,
}

#[derive(Debug, Args)]
pub(crate) struct Explain {
    #[command(flatten)]
    pub(crate) mechanisms: Mechanisms,
    /// ε (epsilon), if no mechanism is given
    #[arg(long, conflicts_with_all = ["mechanisms", "file"])]
    pub(crate) epsilon: Option<f64>,
    /// δ (delta), from 1e-30 to 0.1
    #[arg(long)]
    pub(crate) delta: f64,
}
