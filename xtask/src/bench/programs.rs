//! Suites that are bench programs of the packages they measure: built and run by cargo under the development
//! profile with the additions of `xtask/bench.toml`.

use std::path::{self, Path, PathBuf};
use std::process::{Command, ExitCode};

use anyhow::{Result, ensure};
use clap::Args;

use crate::setup::language_models;
use crate::setup::packages::{ARROW, EVALUATION, LLEAVES, MODULE, TRANSFORMERS};
use crate::workspace::{FEATURES, PROGRAMS, Workspace};
use crate::{demo, process};

/// What a bench program is asked for.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Print one JSON object per line
    #[arg(long)]
    pub(super) json: bool,
    /// Arguments for the benchmark binary
    #[arg(last = true)]
    pub(super) arguments: Vec<String>,
}

/// The options of `bench private`.
#[derive(Debug, Args)]
pub(crate) struct PrivateOptions {
    #[command(flatten)]
    program: Options,
    /// DistilBERT for SST-2 as ONNX, in a directory that `fieldmark import` takes [default: a generated encoder]
    #[arg(long, value_name = "DIR")]
    distilbert: Option<PathBuf>,
    /// Measure only the cost of forks, the pilot's challenge in isolated mode, trusted mode, or all or one of the neural models
    #[arg(long, value_parser = ["forks", "pilot", "trusted", "neural", "distilbert-1k", "distilbert-10k", "resnet-1k", "campaign-1k", "load-1k"])]
    only: Option<String>,
}

/// Builds the servers, measures the forward that they are compared with, then the servers.
pub(super) fn serving(workspace: &Workspace, options: &Options) -> Result<ExitCode> {
    workspace.build(PROGRAMS)?;
    let model = workspace.root().join("tests/fixtures/reference/layer/model.pt");
    let forward = process::capture(bench(workspace, "forward").arg(model))?;
    let arguments = [
        vec!["--forward-us".to_owned(), forward],
        options.arguments.clone(),
    ]
    .concat();
    let options = Options {
        json: options.json,
        arguments,
    };
    let mut command = bench(workspace, "serving");
    run_command(command.envs(language_models::variables()?), &options)
}

/// Builds the runners and measures them in isolated mode, in trusted mode, and on neural models from the Hub.
pub(super) fn private(workspace: &Workspace, options: &PrivateOptions) -> Result<ExitCode> {
    let binaries = workspace.build(PROGRAMS)?;
    let mut code = ExitCode::SUCCESS;
    for (part, program) in [("forks", "private"), ("pilot", "pilot"), ("trusted", "trusted")] {
        if options.only.as_deref().is_some_and(|only| only != part) {
            continue;
        }
        let mut command = bench(workspace, program);
        if part != "pilot" {
            command.env(EVALUATION.variable, EVALUATION.ensure(workspace)?);
        }
        if let Some(folder) = &options.distilbert {
            command.arg("--distilbert").arg(path::absolute(folder)?);
        }
        if run_command(&mut command, &options.program)? != ExitCode::SUCCESS {
            code = ExitCode::FAILURE;
        }
    }
    if !matches!(options.only.as_deref(), Some("forks" | "pilot" | "trusted"))
        && neural(workspace, binaries.path("fieldmark")?, options)? != ExitCode::SUCCESS
    {
        code = ExitCode::FAILURE;
    }
    Ok(code)
}

/// Times reports on neural models, from joining to sending.
fn neural(workspace: &Workspace, program: &Path, options: &PrivateOptions) -> Result<ExitCode> {
    let packages = [TRANSFORMERS.ensure(workspace)?, EVALUATION.ensure(workspace)?];
    let mut command = Command::new("python3");
    command
        .arg(workspace.root().join("tests/benches/neural.py"))
        .arg(program)
        .env("PYTHONPATH", std::env::join_paths(packages)?);
    if let Some(case) = options.only.as_deref().filter(|only| *only != "neural") {
        command.args(["--case", case]);
    }
    run_command(&mut command, &options.program)
}

/// Times the commands of the README and the tutorials, from the command line and from Python.
pub(super) fn commands(workspace: &Workspace, options: &Options) -> Result<ExitCode> {
    let packages = [TRANSFORMERS.ensure(workspace)?, EVALUATION.ensure(workspace)?];
    let mut command = on_release_build(workspace, "commands.py", "bank-rare.csv.gz", &packages)?;
    run_command(&mut command, options)
}

/// Builds the programs that convert and run ONNX models, in the release profile. Returns a script of `tests/benches`, which gets `fieldmark` and a public table.
pub(super) fn on_release_build(
    workspace: &Workspace,
    script: &str,
    table: &str,
    further_packages: &[PathBuf],
) -> Result<Command> {
    let table = workspace.root().join(super::training::TABLES).join(table);
    ensure!(table.is_file(), "{} not found", table.display());
    let mut targets = vec![
        "--release",
        "--exclude",
        FEATURES,
        "--bin",
        "fieldmark-runner-python",
        "--bin",
        "fieldmark-decoder",
    ];
    targets.extend(demo::PROGRAMS.iter().flat_map(|name| ["--bin", name]));
    let binaries = workspace.build(&targets)?;
    let packages = [
        workspace.root().join("python"),
        MODULE.ensure(workspace)?,
        ARROW.ensure(workspace)?,
    ];
    let mut command = Command::new("python3");
    command
        .arg(workspace.root().join("tests/benches").join(script))
        .args([binaries.path("fieldmark")?, &table])
        .env(
            "PYTHONPATH",
            std::env::join_paths(packages.iter().chain(further_packages))?,
        );
    Ok(command)
}

/// Times ONNX Runtime's kernels, and compares them with the bounds of the graph check.
pub(super) fn bounds(workspace: &Workspace) -> Result<ExitCode> {
    script_with_example(workspace, "bounds.py", "bounds", &[EVALUATION.ensure(workspace)?])
}

/// Times the tree kernel, which is optimised in every build.
pub(super) fn trees(workspace: &Workspace) -> Result<ExitCode> {
    let mut modules = vec![workspace.root().join("python")];
    for packages in [EVALUATION, MODULE, LLEAVES] {
        modules.push(packages.ensure(workspace)?);
    }
    script_with_example(workspace, "trees/compare.py", "trees", &modules)
}

/// Builds an example, and passes it to a script in `tests/benches`.
fn script_with_example(
    workspace: &Workspace,
    script: &str,
    example: &str,
    modules: &[PathBuf],
) -> Result<ExitCode> {
    let binaries = workspace.build(&["--bin", "fieldmark-launcher", "--example", example])?;
    let examples = binaries.path("fieldmark-launcher")?.with_file_name("examples");
    let mut command = Command::new("python3");
    command
        .arg(workspace.root().join("tests/benches").join(script))
        .arg(examples.join(example))
        .env("PYTHONPATH", std::env::join_paths(modules)?);
    Ok(match process::status(&mut command)?.success() {
        true => ExitCode::SUCCESS,
        false => ExitCode::FAILURE,
    })
}

/// Measures noise and accounting, and then a node that charges the persons of a population.
pub(super) fn privacy(workspace: &Workspace, options: &Options) -> Result<ExitCode> {
    workspace.build(PROGRAMS)?;
    match run(workspace, "privacy", options)? {
        ExitCode::SUCCESS => run(workspace, "persons", options),
        failure => Ok(failure),
    }
}

/// Builds the launcher, without which a node's handle cannot be made, and measures searches.
pub(super) fn search(workspace: &Workspace, options: &Options) -> Result<ExitCode> {
    workspace.build_programs(&["fieldmark-launcher"])?;
    run(workspace, "search", options)
}

/// Builds the node, and measures windows and scrapes.
pub(super) fn history(workspace: &Workspace, options: &Options) -> Result<ExitCode> {
    workspace.build(PROGRAMS)?;
    run(workspace, "history", options)
}

/// The command that builds and runs a bench program.
pub(super) fn bench(workspace: &Workspace, program: &str) -> Command {
    let mut command = workspace.cargo();
    command
        .args(["bench", "--quiet", "--locked", "--profile", "dev"])
        // With the features that everything is built with already.
        .args(["--workspace", "--bench", program, "--"]);
    command
}

/// Builds and runs a program; what it prints is its own.
pub(super) fn run(workspace: &Workspace, program: &str, options: &Options) -> Result<ExitCode> {
    run_command(&mut bench(workspace, program), options)
}

pub(super) fn run_command(command: &mut Command, options: &Options) -> Result<ExitCode> {
    command
        .args(options.json.then_some("--json"))
        .args(&options.arguments);
    Ok(if process::status(command)?.success() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}
