//! `bench training`: runs the node's bench programs on tables, and on MiniLM and BANKING77, then times the demo's campaign
//! with real processes.

use std::fs;
use std::path::{self, Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use clap::Args;

use super::{Line, programs};
use crate::setup::packages::MODULE;
use crate::workspace::Workspace;
use crate::{demo, process};

/// The training split of BANKING77, from the workspace's root.
const BANKING77: &str = "../shared/data/banking77/train.csv";
/// The directory of the tables.
pub(super) const TABLES: &str = "../shared/data/tables";
/// all-MiniLM-L6-v2 as ONNX, which runs without PyTorch.
const BACKBONE: &str = "hf:Xenova/all-MiniLM-L6-v2";
/// The pooling of sentence-transformers/all-MiniLM-L6-v2, which the ONNX repository omits.
const POOLING: [(&str, &str); 3] = [
    (
        "modules.json",
        r#"[{"type": "sentence_transformers.models.Pooling", "path": "1_Pooling"},
            {"type": "sentence_transformers.models.Normalize", "path": "2_Normalize"}]"#,
    ),
    ("1_Pooling/config.json", r#"{"pooling_mode_mean_tokens": true}"#),
    ("sentence_bert_config.json", r#"{"max_seq_length": 256}"#),
];
/// The goal for all of `fieldmark demo --training`.
const DEMO_SECONDS_GOAL: f64 = 60.0;

/// The options of `bench training`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    program: programs::Options,
    /// CSV file with the columns `text` and `category` [default: ../shared/data/banking77/train.csv]
    #[arg(long, value_name = "FILE")]
    train: Option<PathBuf>,
    /// Also score the heads on this CSV file, which has the same columns [default: test.csv beside the default of --train]
    #[arg(long, value_name = "FILE")]
    test: Option<PathBuf>,
    /// Directory with adult.csv.gz, bank-rare.csv.gz and heart.csv [default: ../shared/data/tables]
    #[arg(long, value_name = "DIR")]
    tables: Option<PathBuf>,
    /// Measure only the tables
    #[arg(long, conflicts_with_all = ["train", "test"])]
    only_tables: bool,
    /// Measure only this CSV table, with the options in docs/reference/benchmarks.md
    #[arg(long, value_name = "FILE", conflicts_with_all = ["train", "test", "tables"])]
    table: Option<PathBuf>,
}

pub(super) fn run(workspace: &Workspace, options: &Options) -> Result<ExitCode> {
    let default = workspace.root().join(TABLES);
    let (flag, path) = match &options.table {
        Some(table) => ("--table", table),
        None => ("--tables", options.tables.as_ref().unwrap_or(&default)),
    };
    let mut command = programs::bench(workspace, "tables");
    command
        .arg(flag)
        .arg(path::absolute(path)?)
        .env(MODULE.variable, MODULE.ensure(workspace)?);
    let tables = programs::run_command(&mut command, &options.program)?;
    if options.only_tables || options.table.is_some() {
        return Ok(tables);
    }
    let heads = heads(workspace, options)?;
    Ok(if tables == ExitCode::SUCCESS {
        heads
    } else {
        tables
    })
}

fn heads(workspace: &Workspace, options: &Options) -> Result<ExitCode> {
    let default = workspace.root().join(BANKING77);
    let test = options
        .train
        .is_none()
        .then(|| default.with_file_name("test.csv"));
    let train = options.train.as_ref().unwrap_or(&default);
    let mut paths = Vec::new();
    for (flag, file) in [
        ("--train", Some(train)),
        ("--test", options.test.as_ref().or(test.as_ref())),
    ] {
        let Some(file) = file else { continue };
        ensure!(
            file.is_file(),
            "{} not found; pass a split of BANKING77 (github.com/PolyAI-LDN/task-specific-datasets) with {flag}",
            file.display()
        );
        paths.push((flag, path::absolute(file)?));
    }
    let binaries = workspace.build_programs(&demo::PROGRAMS)?;
    let (program, scratch) = (binaries.path("fieldmark")?, tempfile::tempdir()?);
    paths.push(("--package", import_backbone(program, scratch.path())?));
    paths.push(("--program", program.to_owned()));
    let own = paths
        .iter()
        .flat_map(|(flag, path)| [(*flag).to_owned(), path.display().to_string()]);
    let measured = programs::Options {
        json: options.program.json,
        arguments: own.chain(options.program.arguments.iter().cloned()).collect(),
    };
    let done = programs::run(workspace, "training", &measured)?;

    let mut command = Command::new(program);
    command
        .args(demo::COMMAND)
        .arg(scratch.path().join("demo"))
        .arg("--training");
    let started = Instant::now();
    let seconds = process::capture(&mut command).map(|_| started.elapsed().as_secs_f64());
    let line = Line::new("training/demo", "s", DEMO_SECONDS_GOAL, seconds);
    line.print(options.program.json)?;
    Ok(if line.error.is_some() {
        ExitCode::FAILURE
    } else {
        done
    })
}

/// Downloads the backbone, and returns a package that outputs one vector per text.
fn import_backbone(program: &Path, scratch: &Path) -> Result<PathBuf> {
    let [download, pooled, package] = ["download", "pooled", "minilm"].map(|name| scratch.join(name));
    let import = |from: &Path, into: &Path| {
        let mut command = Command::new(program);
        command.args(["import", "--from"]).arg(from).arg(into);
        process::capture(command.env("FIELDMARK_DATA", scratch.join("data")))
    };
    import(Path::new(BACKBONE), &download)?;
    fs::create_dir_all(pooled.join("1_Pooling"))?;
    for file in ["model.onnx", "tokenizer.json"] {
        fs::copy(download.join(file), pooled.join(file))
            .with_context(|| format!("{BACKBONE} has no {file}"))?;
    }
    for (file, content) in POOLING {
        fs::write(pooled.join(file), content)?;
    }
    import(&pooled, &package)?;
    Ok(package)
}
