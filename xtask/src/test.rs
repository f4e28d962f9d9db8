//! `cargo xtask test`: the programs are built once, then every test runs, or those of some packages alone.
//!
//! The programs are built before the tests, because many tests start them. Whether tests in a browser run or
//! are skipped is said before. The test runner's own closing line stays the last one.

use std::process::{ExitCode, ExitStatus};

use anyhow::Result;
use clap::Args;
use fieldmark_tests::Browser;

use crate::layers;
use crate::process::{self, Stages, seconds};
use crate::setup;
use crate::setup::language_models;
use crate::setup::packages::{CLIENTS, MODULE};
use crate::workspace::{PROGRAMS, TESTED, Workspace};

/// What `cargo xtask test` is asked for.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Build and test this package alone; several can be named
    #[arg(long = "package", short, value_name = "NAME")]
    packages: Vec<String>,
    /// Passed on to the test runner (`cargo nextest run` where installed, else `cargo test`)
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<String>,
}

/// Sets up, builds and runs the tests; ends with the runner's own exit code.
///
/// # Errors
/// When the setup or the build fails, or the runner cannot be started.
pub(crate) fn run(workspace: &Workspace, options: &Options) -> Result<ExitCode> {
    let stages = Stages::start();
    stages.stage("setup", || setup::ensure(workspace))?;
    let everything = options.packages.is_empty();
    let mut tests = workspace.cargo();
    let nextest = process::find_in_path("cargo-nextest").is_some();
    tests.args(if nextest {
        &["nextest", "run"][..]
    } else {
        &["test"]
    });
    if everything || layers::starts_programs(workspace, &options.packages)? {
        for packages in [CLIENTS, MODULE] {
            let folder = stages.stage(packages.prefix, || packages.ensure(workspace))?;
            tests.env(packages.variable, folder);
        }
        tests.envs(stages.stage("language models", language_models::variables)?);
        stages.stage("build", || {
            workspace.build(if everything { TESTED } else { PROGRAMS })
        })?;
    }
    if everything && options.arguments.is_empty() {
        let mut documentation = workspace.cargo();
        documentation.args(["test", "--workspace", "--doc"]);
        stages.stage("doctests", || process::run(&mut documentation))?;
    }
    match Browser::find() {
        Some(program) => eprintln!("== browser: pages are tried in {}", program.display()),
        None => eprintln!("== browser: no Chromium is installed, so tests in a browser are SKIPPED"),
    }
    eprintln!("== tests: started after {}", seconds(stages.elapsed()));
    let packages = options.packages.iter().flat_map(|name| ["--package", name]);
    tests
        .arg("--no-fail-fast")
        .args(everything.then_some("--workspace"))
        .args(packages)
        .args(TESTED)
        .args(&options.arguments);
    Ok(exit_code(process::status(&mut tests)?))
}

fn exit_code(ended: ExitStatus) -> ExitCode {
    match ended.code().map(u8::try_from) {
        Some(Ok(code)) => ExitCode::from(code),
        _ => ExitCode::FAILURE,
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn the_runners_exit_code_is_kept() {
        let ended = Command::new("sh").args(["-c", "exit 101"]).status().unwrap();
        assert_eq!(
            format!("{:?}", exit_code(ended)),
            format!("{:?}", ExitCode::from(101))
        );
    }

    #[test]
    fn a_runner_that_was_killed_has_failed() {
        let ended = Command::new("sh").args(["-c", "kill -9 $$"]).status().unwrap();
        assert_eq!(
            format!("{:?}", exit_code(ended)),
            format!("{:?}", ExitCode::FAILURE)
        );
    }
}
