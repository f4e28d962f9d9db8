//! Arguments of `refit`.

use std::path::PathBuf;

use clap::Args;

use super::datasets::Reading;
use super::models::RunnerArgs;

#[derive(Debug, Args)]
pub(crate) struct Refit {
    /// Release, hf:OWNER/NAME, package directory or model file
    #[arg(value_name = "MODEL")]
    pub(crate) model: String,
    /// Registered dataset, file, directory, - for stdin, or feedback:MODEL
    #[arg(long, value_name = "NAME|PATH")]
    pub(crate) dataset: String,
    /// Also score a model that you already have
    #[arg(long, value_name = "MODEL")]
    pub(crate) against: Option<String>,
    /// Dataset to score on instead of the held-out records; no model may have been trained on it
    #[arg(long, value_name = "NAME|PATH", hide_short_help = true)]
    pub(crate) score_on: Option<String>,
    /// Package directory to create [default: NAME-refitted, then NAME-refitted-2, …]
    #[arg(long, value_name = "DIR")]
    pub(crate) out: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) reading: Reading,
    #[command(flatten)]
    pub(crate) runner: RunnerArgs,
}
