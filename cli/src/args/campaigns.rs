//! `fieldmark campaign …`: a model that gets better on data which stays where it is.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::datasets::Reading;
use super::models::RunnerArgs;
use crate::text;

#[derive(Debug, Args)]
pub(crate) struct Campaign {
    #[command(subcommand)]
    pub(crate) action: CampaignAction,
}

#[derive(Debug, Subcommand)]
pub(crate) enum CampaignAction {
    /// Simulate a campaign on your own data to estimate results and settings for each ε
    ///
    /// Needs no node.
    #[command(
        after_help = "Example:\n  fieldmark campaign plan digits-cnn --dataset lab.csv --train head --companies 5 --records 240 \\\n    --epsilon 1,2,4,8 --out digits-on-tills.toml"
    )]
    Plan(Box<Plan>),
    /// Create and sign a campaign, and open it for companies to join
    #[command(after_help = "Example:\n  fieldmark campaign create digits-on-tills.toml")]
    Create(Create),
    /// List campaigns
    #[command(after_help = "Example:\n  fieldmark campaign list")]
    List,
    /// Show a campaign's rounds, their privacy cost, and this node's charges
    #[command(after_help = "Example:\n  fieldmark campaign show digits-on-tills")]
    Show(Reference),
    /// Contribute a dataset to every round, within its privacy budget
    #[command(
        after_help = "Example:\n  fieldmark campaign join digits-on-tills --dataset ward-7 --epsilon-max 5"
    )]
    Join(Join),
    /// Leave a campaign; reports already submitted are kept
    #[command(after_help = "Example:\n  fieldmark campaign leave digits-on-tills")]
    Leave(Reference),
    /// Stop one of your campaigns before its last round
    #[command(
        after_help = "Example:\n  fieldmark campaign stop digits-on-tills --reason 'a better base is out'"
    )]
    Stop(Stop),
    /// Recompute the trained release and compare it with the published one
    ///
    /// The release is recomputed from the base model and the ledger.
    #[command(after_help = "Example:\n  fieldmark campaign verify digits-on-tills")]
    Verify(Reference),
}

#[derive(Debug, Args)]
pub(crate) struct Reference {
    /// Campaign name or ID prefix
    #[arg(value_name = "CAMPAIGN")]
    pub(crate) reference: String,
}

#[derive(Debug, Args)]
pub(crate) struct Create {
    /// Campaign specification (TOML)
    #[arg(value_name = "FILE.toml")]
    pub(crate) file: PathBuf,
}

#[derive(Debug, Args)]
pub(crate) struct Join {
    #[command(flatten)]
    pub(crate) campaign: Reference,
    /// Registered dataset to contribute
    #[arg(long, value_name = "NAME")]
    pub(crate) dataset: String,
    /// Maximum ε (epsilon) per record, over all rounds (including repeated ones) and the final comparison
    #[arg(long, value_name = "EPSILON", value_parser = text::finite)]
    pub(crate) epsilon_max: f64,
}

#[derive(Debug, Args)]
pub(crate) struct Stop {
    #[command(flatten)]
    pub(crate) campaign: Reference,
    /// Reason for stopping (public)
    #[arg(long, value_name = "TEXT")]
    pub(crate) reason: String,
}

#[derive(Debug, Args)]
pub(crate) struct Plan {
    /// Release, hf:OWNER/NAME, or path to a package directory such as ./digits
    #[arg(value_name = "MODEL")]
    pub(crate) model: String,
    /// Labelled data similar to the companies' data: CSV, Parquet, NPZ or an image directory
    #[arg(long, value_name = "PATH")]
    pub(crate) dataset: PathBuf,
    /// Part of the model to train (at most 1,900 parameters)
    #[arg(long, value_name = "PART")]
    pub(crate) train: String,
    /// Expected number of companies
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(2..=100_000))]
    pub(crate) companies: u32,
    /// Source records per company
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub(crate) records: u32,
    /// Values of ε to simulate, each the total over all rounds
    #[arg(long, value_name = "EPSILON,…", value_delimiter = ',', default_value = "1,2,4,8", value_parser = text::finite)]
    pub(crate) epsilon: Vec<f64>,
    /// δ (delta) for each ε
    #[arg(long, default_value_t = 1e-6, value_parser = text::finite, hide_short_help = true)]
    pub(crate) delta: f64,
    /// Number of aggregators on the committee; each adds its own noise
    #[arg(
        long,
        value_name = "N",
        default_value_t = 3,
        value_parser = clap::value_parser!(u8).range(2..=5),
        hide_short_help = true
    )]
    pub(crate) aggregators: u8,
    /// Write the chosen settings to a new campaign file
    #[arg(long, value_name = "FILE.toml")]
    pub(crate) out: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) reading: Reading,
    #[command(flatten)]
    pub(crate) runner: RunnerArgs,
}
