//! How fast models are run on datasets: a bench program (`tests/benches/evaluate.rs`) that has a node evaluate them, and
//! Python do the same with ONNX Runtime.
//!
//! How fast servers of language models are asked, and scores from elsewhere compared, is measured by another
//! (`tests/benches/language.rs`).

use std::process::{Command, ExitCode};

use anyhow::Result;
use clap::{Args, ValueEnum};
use fieldmark_tests::LANGUAGE_MODELS;

use super::programs::bench;
use crate::process;
use crate::setup::language_models;
use crate::setup::packages::EVALUATION;
use crate::workspace::{PROGRAMS, Workspace};

/// What can be measured by itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    /// Models that a node runs
    Models,
    /// Of those, only the table that is not registered
    TableFile,
    /// Peak memory on a table of `--rows` rows, and of ten times as many; measured only on request
    Memory,
    /// Servers of language models
    Servers,
    /// Scores from elsewhere
    Scores,
}

/// What the measure is asked for.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
    /// Measure one part alone
    #[arg(long, value_name = "PART")]
    only: Option<Part>,
    /// Rows of a table
    #[arg(long, value_name = "N", default_value_t = 1_000_000)]
    rows: u64,
    /// Number of images
    #[arg(long, alias = "pictures", value_name = "N", default_value_t = 10_000)]
    images: u64,
    /// Short texts
    #[arg(long, value_name = "N", default_value_t = 10_000)]
    texts: u64,
}

/// Builds the programs and measures them.
///
/// # Errors
/// When the build or the installation of the Python packages fails.
pub(super) fn run(workspace: &Workspace, options: &Options) -> Result<ExitCode> {
    workspace.build(PROGRAMS)?;
    let mut is_good = true;
    if matches!(
        options.only,
        None | Some(Part::Models | Part::TableFile | Part::Memory)
    ) {
        let mut command = bench(workspace, "evaluate");
        command
            .env(EVALUATION.variable, EVALUATION.ensure(workspace)?)
            .args([options.rows, options.images, options.texts].map(|count| count.to_string()))
            .args((options.only == Some(Part::Memory)).then_some("memory"))
            .args((options.only == Some(Part::TableFile)).then_some("table-file"));
        is_good &= ends_well(&mut command, options)?;
    }
    if matches!(options.only, None | Some(Part::Servers | Part::Scores)) {
        let mut command = bench(workspace, "language");
        if options.only != Some(Part::Scores)
            && let Some(folder) = language_models::ensure()?
        {
            command.env(LANGUAGE_MODELS, folder);
        }
        command.args(match options.only {
            Some(Part::Servers) => Some("servers"),
            Some(Part::Scores) => Some("scores"),
            _ => None,
        });
        is_good &= ends_well(&mut command, options)?;
    }
    Ok(if is_good {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

fn ends_well(command: &mut Command, options: &Options) -> Result<bool> {
    command.args(options.json.then_some("--json"));
    Ok(process::status(command)?.success())
}
