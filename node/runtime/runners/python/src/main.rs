//! `fieldmark-runner-python`: runs one release written in Python, or builds an environment for some.
//!
//! It is started by `fieldmark-launcher` with one socket on descriptor 3, puts every layer of isolation around
//! itself with the interpreter, the system's libraries, the environment and the package as the only files, and then
//! executes the interpreter. What that runs first is `bootstrap/`, in this binary: it takes away `execve` as well,
//! and only then imports anything of the package. From there on it is the bootstrap that talks to the supervisor.
//!
//! The interpreter is executed, not linked: a program with Python in it would fit one version alone.
//!
//! With `--transformers TASK` the package holds no code: `bootstrap/transformers.py` runs its files with the user's installed
//! packages ([`adapter`]).
//!
//! With `--build FOLDER` it executes pip instead, on the locked requirements in that folder, with the network and that
//! folder granted in addition. No code of a package runs then: pip unpacks wheels.
//!
//! With `--work FOLDER` the entry is a script that converts a model, and may write to that folder ([`tool`]).
//!
//! It fails closed, as every runner does: a layer that is not in force is named over the socket and on standard
//! error, and the exit status is 3.

mod adapter;
mod bootstrap;
mod calls;
mod grants;
mod socket;
mod tool;

use std::collections::BTreeMap;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use clap::Parser;
use fieldmark_sandbox::isolation::{self, Calls, Files, Grant, LayerError, Network, Plan};
use fieldmark_sandbox::{Failure, FailureCode, IsolationMode, Options, Reach, complain, gpu_reach, handover};
use serde::Deserialize;
use serde_json::json;

/// Exit status when a layer of isolation is missing, or the interpreter does not start.
const EXIT_ISOLATION: u8 = 3;
/// Descriptors a model may have open: each import opens a file for a moment, libraries a few more.
const DESCRIPTORS_MAX: u64 = 128;
/// Longest file that building an environment may write.
const INSTALLED_FILE_BYTES_MAX: u64 = 16 << 30;
/// Where a release finds its package.
const PACKAGE: &str = "/package";
/// Where a release finds its environment.
const ENVIRONMENT: &str = "/environment";
/// Where a build finds its folder.
const BUILD: &str = "/build";

/// Runs a Python release, or builds an environment, behind isolation. Started by fieldmark-launcher.
#[derive(Debug, Parser)]
#[command(version)]
struct Arguments {
    #[command(flatten)]
    options: Options,
    /// The interpreter.
    #[arg(long)]
    interpreter: PathBuf,
    /// Folder of the package.
    #[arg(long, required_unless_present = "build")]
    package: Option<PathBuf>,
    /// File in it that is run.
    #[arg(long, default_value = "predict.py")]
    entry: String,
    /// Folder of the environment.
    #[arg(long)]
    environment: Option<PathBuf>,
    #[command(flatten)]
    adapter: adapter::Adapter,
    /// Build an environment in this folder instead.
    #[arg(long, conflicts_with = "package")]
    build: Option<PathBuf>,
    /// Run the entry once as a script, which writes to this folder.
    #[arg(long, requires = "package", requires = "environment")]
    work: Option<PathBuf>,
}

/// What a build is told over the socket: one line of JSON.
#[derive(Debug, Default, Deserialize)]
struct Order {
    /// Environment of pip.
    variables: BTreeMap<String, String>,
    /// Files and folders it must be able to read.
    readable: Vec<PathBuf>,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if let Some(folder) = &arguments.build {
        complain(&build(&arguments, folder).to_string());
        return ExitCode::from(EXIT_ISOLATION);
    }
    if let Some(work) = &arguments.work {
        complain(&tool::run(&arguments, work).to_string());
        return ExitCode::from(EXIT_ISOLATION);
    }
    handover::refuse(match gpu_reach(&arguments.options) {
        Ok(reach) => Failure::new(FailureCode::Isolation, run(&arguments, reach).to_string()),
        Err(failure) => failure,
    })
}

/// Turns this process into the interpreter that serves the release. Returns only on failure.
fn run(arguments: &Arguments, mut reach: Reach) -> LayerError {
    let options = &arguments.options;
    let level = options.isolation;
    let package = Grant::at(
        arguments.package.as_deref().unwrap_or(Path::new(".")),
        PACKAGE,
        level,
    );
    let environment = arguments
        .environment
        .as_deref()
        .map(|folder| Grant::at(folder, ENVIRONMENT, level));
    let places = (
        package.inside.clone(),
        environment.as_ref().map(|grant| grant.inside.clone()),
    );
    let executable = grants::interpreter(&arguments.interpreter);
    let mut read_only = grants::shared();
    read_only.push(package);
    read_only.extend(environment);
    read_only.extend(arguments.adapter.grants(&executable));
    let files = Files::Granted {
        read_only,
        executable,
        writable: Vec::new(),
    };
    let mut variables = grants::variables(&options.threads.to_string(), level);
    variables.extend(grants::device(options.device, level.has_landlock()));
    variables.extend(arguments.adapter.variables(&places.0));
    variables.extend(std::mem::take(&mut reach.variables));
    let plan = Plan {
        descriptors_max: DESCRIPTORS_MAX,
        files,
        calls: Calls::Interpreter,
        ..Plan::new(options)
    }
    .with(reach);
    let granted = grants::places(&plan.files);
    let settings = json!({
        "frame_bytes_max": options.frame_bytes_max,
        "threads": options.threads,
        "device": options.device.to_string(),
        "arena_bytes": options.arena_bytes,
        "private": options.private,
        "gpu_memory_bytes_max": options.gpu_memory_bytes_max,
        "package": places.0,
        "entry": places.0.join(&arguments.entry),
        "environment": places.1,
        "task": arguments.adapter.transformers,
        "import_paths": arguments.adapter.import_path,
        "executable": arguments.interpreter,
        "granted": granted,
        "variables": variables.keys().collect::<Vec<_>>(),
    });
    let (interpreter, code) = (&arguments.interpreter, arguments.adapter.code());
    become_interpreter(interpreter, &plan, settings, code, &variables)
}

/// Turns this process into pip. Returns only on failure.
fn build(arguments: &Arguments, folder: &Path) -> LayerError {
    let order = match socket::read_line().map(|line| serde_json::from_slice::<Order>(&line)) {
        Ok(Ok(order)) => order,
        Ok(Err(error)) => return LayerError::new("order", "reading it from descriptor 3", error),
        Err(error) => return LayerError::new("order", "reading it from descriptor 3", error),
    };
    let folder = Grant::at(folder, BUILD, arguments.options.isolation);
    let inside = folder.inside.clone();
    let mut read_only = grants::shared();
    read_only.extend(grants::network(&order.readable));
    let plan = Plan {
        threads_max: None,
        descriptors_max: DESCRIPTORS_MAX * 4,
        file_bytes_max: INSTALLED_FILE_BYTES_MAX,
        files: Files::Granted {
            read_only,
            executable: grants::interpreter(&arguments.interpreter),
            writable: vec![folder],
        },
        network: Network::Host,
        calls: Calls::Install,
        ..Plan::new(&arguments.options)
    };
    let work = inside.join("work").display().to_string();
    let mut variables = grants::variables("1", plan.level);
    variables.extend(order.variables);
    for name in ["HOME", "TMPDIR"] {
        variables.insert(name.to_owned(), work.clone());
    }
    let settings = json!({ "folder": inside });
    become_interpreter(
        &arguments.interpreter,
        &plan,
        settings,
        bootstrap::INSTALL,
        &variables,
    )
}

/// Enters the layers and executes the interpreter on `code`, with what it needs to know as its first argument.
fn become_interpreter(
    interpreter: &Path,
    plan: &Plan<'_>,
    mut settings: serde_json::Value,
    code: &[&str],
    variables: &BTreeMap<String, String>,
) -> LayerError {
    let in_hexadecimal =
        |filter: Vec<u8>| -> String { filter.iter().map(|byte| format!("{byte:02x}")).collect() };
    let filters = isolation::no_execute_program(plan.forks)
        .and_then(|filter| Ok((in_hexadecimal(filter), in_hexadecimal(isolation::fork_program()?))));
    let (filter, fork_filter) = match filters {
        Ok(filters) => filters,
        Err(error) => return error,
    };
    let layers = match isolation::enter(plan) {
        Ok(layers) => layers,
        Err(error) => return error,
    };
    if let Some(settings) = settings.as_object_mut() {
        settings.insert("isolated".to_owned(), json!(plan.level != IsolationMode::Off));
        settings.insert("layers".to_owned(), json!(layers));
        settings.insert("filter".to_owned(), json!(filter));
        settings.insert("fork_filter".to_owned(), json!(fork_filter));
        settings.insert("calls".to_owned(), json!(calls::numbers()));
    }
    let error = Command::new(interpreter)
        .args([
            "-I",
            "-S",
            "-B",
            "-X",
            "utf8",
            "-c",
            &code.concat(),
            &settings.to_string(),
        ])
        .env_clear()
        .envs(variables)
        .exec();
    LayerError::new(
        "interpreter",
        format!("executing {}", interpreter.display()),
        error,
    )
}

#[cfg(test)]
mod tests;
