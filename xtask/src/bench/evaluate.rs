//! How fast models are run on datasets: a bench program (`tests/benches/evaluate.rs`) that has a node evaluate them, and
//! Python do the same with ONNX Runtime.
//!
//! How fast servers of language models are asked, and scores from elsewhere compared, is measured by another
//! (`tests/benches/language.rs`), retrieval by `tests/benches/evaluate/retrieval.py`, and tables beside their models' own libraries by `libraries.py` there.

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use anyhow::{Result, ensure};
use clap::{Args, ValueEnum};
use fieldmark_tests::LANGUAGE_MODELS;

use super::Line;
use super::programs::{bench, on_release_build};
use crate::process;
use crate::setup::language_models;
use crate::setup::packages::{EVALUATION, TRANSFORMERS};
use crate::workspace::{PROGRAMS, Workspace};

/// What can be measured by itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    /// Models that a node runs
    Models,
    /// Of those, only the table that is not registered
    TableFile,
    /// Tables in the release build, beside pandas and each model's own library
    Libraries,
    /// Peak memory on a table of `--rows` rows, and of ten times as many; measured only on request
    Memory,
    /// The padding of a campaign round that reads a million rows from a snapshot
    Round,
    /// MiniLM beside sentence-transformers, and peak memory on `--passages` passages
    Retrieval,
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
    #[arg(long, value_name = "N", default_value_t = 10_000)]
    images: u64,
    /// Short texts
    #[arg(long, value_name = "N", default_value_t = 10_000)]
    texts: u64,
    /// Generated passages, for the peak memory of retrieval
    #[arg(long, value_name = "N", default_value_t = 1_000_000)]
    passages: u64,
    /// BEIR directory on which retrieval is timed, from the workspace's root
    #[arg(long, value_name = "DIR", default_value = "../shared/data/retrieval-xquad")]
    beir: PathBuf,
}

/// Builds the programs and measures them.
///
/// # Errors
/// When the build or the installation of the Python packages fails.
pub(super) fn run(workspace: &Workspace, options: &Options) -> Result<ExitCode> {
    let mut is_good = true;
    if matches!(options.only, None | Some(Part::Libraries)) {
        is_good &= libraries(workspace, options)?;
    }
    if options.only == Some(Part::Libraries) {
        return Ok(exit_code(is_good));
    }
    let binaries = workspace.build(PROGRAMS)?;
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
    if matches!(options.only, None | Some(Part::Round)) {
        let mut command = bench(workspace, "tables");
        command
            .args(["--case", "million", "--tables"])
            .arg(workspace.root().join(super::training::TABLES));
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
    if matches!(options.only, None | Some(Part::Retrieval)) {
        retrieval(workspace, binaries.path("fieldmark")?, options)?;
    }
    Ok(exit_code(is_good))
}

const fn exit_code(is_good: bool) -> ExitCode {
    if is_good {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

fn libraries(workspace: &Workspace, options: &Options) -> Result<bool> {
    let mut command = on_release_build(workspace, "evaluate/libraries.py", "adult.csv.gz", &[])?;
    ends_well(command.arg(options.rows.to_string()), options)
}

fn retrieval(workspace: &Workspace, program: &Path, options: &Options) -> Result<()> {
    let beir = workspace.root().join(&options.beir);
    ensure!(
        beir.is_dir(),
        "{} not found; pass a dataset with --beir",
        beir.display()
    );
    let packages = TRANSFORMERS.ensure(workspace)?;
    let speed = [
        ("retrieval/time", "s"),
        ("retrieval/ndcg-10", "%"),
        ("retrieval/embedded", "passages"),
    ];
    for (part, subject, lines) in [
        ("speed", beir.display().to_string(), &speed[..]),
        (
            "memory",
            options.passages.to_string(),
            &[("retrieval/memory", "MB")][..],
        ),
    ] {
        let mut command = Command::new("python3");
        command
            .arg(workspace.root().join("tests/benches/evaluate/retrieval.py"))
            .arg(program)
            .args([part, &subject]);
        command
            .env("PYTHONPATH", &packages)
            .env_remove("PYTHONDONTWRITEBYTECODE");
        let measured: Vec<(f64, f64)> = serde_json::from_str(&process::capture(&mut command)?)?;
        for ((name, unit), (value, baseline)) in lines.iter().zip(measured) {
            Line::new(name, unit, baseline, Ok(value)).print(options.json)?;
        }
    }
    Ok(())
}

fn ends_well(command: &mut Command, options: &Options) -> Result<bool> {
    command.args(options.json.then_some("--json"));
    Ok(process::status(command)?.success())
}
