//! `cargo xtask lint`: every check that needs no test run. All are made; the last line names those that
//! failed.

use anyhow::{Context, Result, bail};

use crate::process::{self, Stages, seconds};
use crate::workspace::Workspace;
use crate::{layers, setup};

mod features;
pub(crate) mod house;
mod licences;
mod pages;
mod python;

/// Checks formatting, house rules, pages, layers, licences, known faults, Python and clippy, the fast ones first.
///
/// # Errors
/// When any check fails.
pub(crate) fn run(workspace: &Workspace) -> Result<()> {
    let stages = Stages::start();
    stages.stage("setup", || setup::ensure(workspace))?;
    let checks: [(&str, &dyn Fn() -> Result<()>); 9] = [
        ("fmt", &|| formatting(workspace)),
        ("house", &|| house::run(workspace)),
        ("pages", &|| pages::run(workspace)),
        ("layers", &|| layers::run(workspace)),
        ("features", &|| features::run(workspace)),
        ("licences", &|| licences::run(workspace)),
        ("deny", &|| licences::deny(workspace)),
        ("python", &|| python::run(workspace)),
        ("clippy", &|| clippy(workspace)),
    ];
    let mut failed = Vec::new();
    for (name, check) in checks {
        if let Err(error) = stages.stage(name, check) {
            eprintln!("{name}: {error:#}");
            failed.push(name);
        }
    }
    if !failed.is_empty() {
        bail!("lint failed: {}", failed.join(", "));
    }
    println!("lint passed in {}", seconds(stages.elapsed()));
    Ok(())
}

/// Names the files only: the differences are what `cargo fmt` makes.
fn formatting(workspace: &Workspace) -> Result<()> {
    process::run(workspace.cargo().args(["fmt", "--all", "--", "--check", "-l"]))
        .context("some files are not formatted: run `cargo fmt --all`")
}

fn clippy(workspace: &Workspace) -> Result<()> {
    let mut command = workspace.cargo();
    command.args(["clippy", "--workspace", "--all-targets"]);
    process::run(command.args(["--keep-going", "--", "-D", "warnings"]))
}
