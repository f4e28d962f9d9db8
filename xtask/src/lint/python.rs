//! Python: ruff reads all of it, mypy the module, what builds its wheel, and the examples. `pyproject.toml` has
//! their settings.

use std::process::Command;

use anyhow::{Context as _, Result};

use crate::process;
use crate::setup::packages::{MODULE, VERIFIER};
use crate::workspace::Workspace;

/// What mypy checks; tests have no types.
const TYPED: [&str; 7] = [
    "python/fieldmark",
    "python/backend.py",
    "docs/examples/verify.py",
    "docs/examples/pilot.py",
    "docs/examples/reviews.py",
    "docs/examples/customers.py",
    "docs/examples/network.py",
];

/// Checks all Python files.
///
/// # Errors
/// When something is wrong in them, or the tools cannot be installed.
pub(super) fn run(workspace: &Workspace) -> Result<()> {
    let packages = MODULE.ensure(workspace)?;
    let ruff = |words: &[&str]| process::run(in_root(workspace, packages.join("bin/ruff")).args(words));
    ruff(&["check", "--quiet", "--no-cache"])?;
    ruff(&["format", "--quiet", "--no-cache", "--check"]).context("run `ruff format`")?;
    let mut mypy = in_root(workspace, "python3");
    let path = std::env::join_paths([packages, VERIFIER.ensure(workspace)?])?;
    mypy.env("PYTHONPATH", path)
        .args(["-m", "mypy", "--no-error-summary", "--cache-dir=/dev/null"]);
    process::run(mypy.args(TYPED))
}

fn in_root(workspace: &Workspace, program: impl AsRef<std::ffi::OsStr>) -> Command {
    let mut command = Command::new(program);
    command.current_dir(workspace.root());
    command
}
