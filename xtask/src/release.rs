//! `cargo xtask release`: every step of a release but the upload. The workflow only calls these, so they can be rehearsed.

use std::env::consts::ARCH;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use clap::{Args, Subcommand};

use crate::package::{self, VERSION};
use crate::process::{self, Stages};
use crate::workspace::Workspace;

/// PyPI's limit on a file.
const WHEEL_BYTES_MAX: u64 = 100 << 20;
/// The image's name until it is pushed.
const IMAGE: &str = "fieldmark";

/// The options of `cargo xtask release`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// One step [default: wheel, then try]
    #[command(subcommand)]
    step: Option<Step>,
    /// Directory of the wheel and the image
    #[arg(long, global = true, value_name = "DIR", default_value = "target/dist")]
    dist: PathBuf,
}

#[derive(Debug, Subcommand)]
enum Step {
    /// Check the version, and build the wheel
    Wheel {
        /// The tag that is released, which must be vVERSION
        #[arg(long)]
        tag: Option<String>,
    },
    /// Check the wheel as PyPI does, install it in a new environment of `python3`, and run its demo
    Try,
    /// Build the image from the wheel, run its demo and its node, and save it (needs Docker)
    Image {
        /// A label of the image, as KEY=VALUE (repeatable)
        #[arg(long)]
        label: Vec<String>,
    },
}

/// Runs one step, or rehearses those that need no container.
///
/// # Errors
/// Names the step that failed.
pub(crate) fn run(workspace: &Workspace, options: &Options) -> Result<()> {
    let (stages, dist) = (Stages::start(), workspace.root().join(&options.dist));
    match &options.step {
        Some(Step::Wheel { tag }) => stages.stage("wheel", || build(workspace, &dist, tag.as_deref())),
        Some(Step::Try) => stages.stage("try", || try_wheel(&wheel(&dist)?)),
        Some(Step::Image { label }) => stages.stage("image", || image(workspace, &dist, label)),
        None => {
            stages.stage("wheel", || build(workspace, &dist, None))?;
            stages.stage("try", || try_wheel(&wheel(&dist)?))
        }
    }
}

fn build(workspace: &Workspace, dist: &Path, tag: Option<&str>) -> Result<()> {
    check_version(workspace.root(), tag)?;
    // The notices are read from the sources of all locked crates.
    process::run(workspace.cargo().args(["fetch", "--locked"]))?;
    let options = package::Options {
        out: dist.to_owned(),
        binaries: None,
        for_release: true,
    };
    package::run(workspace, &options).map(drop)
}

/// Checks that the tag, the Python module and the changelog have the workspace's version.
fn check_version(root: &Path, tag: Option<&str>) -> Result<()> {
    if let Some(tag) = tag.filter(|tag| tag.strip_prefix('v') != Some(VERSION)) {
        bail!("the tag is {tag}, but Cargo.toml has version {VERSION}; tag the commit as v{VERSION}");
    }
    for (file, line) in [
        (
            "python/fieldmark/__init__.py",
            format!("__version__ = \"{VERSION}\""),
        ),
        ("CHANGELOG.md", format!("## {VERSION}")),
    ] {
        let text = fs::read_to_string(root.join(file)).with_context(|| format!("cannot read {file}"))?;
        ensure!(
            text.lines().any(|own| own == line),
            "{file} lacks the line `{line}`"
        );
    }
    Ok(())
}

/// The only wheel of this version and architecture.
fn wheel(dist: &Path) -> Result<PathBuf> {
    let (start, end) = (format!("fieldmark-{VERSION}-"), format!("_{ARCH}.whl"));
    let names = fs::read_dir(dist).into_iter().flatten().flatten();
    let names = names.filter_map(|entry| entry.file_name().into_string().ok());
    match Vec::from_iter(names.filter(|name| name.starts_with(&start) && name.ends_with(&end))).as_slice() {
        [only] => Ok(dist.join(only)),
        found => bail!(
            "expected one wheel of {VERSION} for {ARCH} in {}, found {}; empty it, and run `cargo xtask release wheel`",
            dist.display(),
            found.len()
        ),
    }
}

fn try_wheel(wheel: &Path) -> Result<()> {
    let bytes = fs::metadata(wheel)?.len();
    ensure!(
        bytes <= WHEEL_BYTES_MAX,
        "the wheel has {bytes} bytes, and PyPI takes at most {WHEEL_BYTES_MAX}"
    );
    let folder = tempfile::tempdir()?;
    // twine has an environment of its own, so that its dependencies cannot stand in for the wheel's.
    let install = |name: &str, package: &Path| -> Result<Command> {
        let environment = folder.path().join(name);
        process::run(Command::new("python3").args(["-m", "venv"]).arg(&environment))?;
        let mut pip = Command::new(environment.join("bin/pip"));
        process::run(
            pip.args(["install", "--quiet", "--disable-pip-version-check"])
                .arg(package),
        )?;
        let mut command = Command::new(environment.join("bin").join(name));
        // As on a user's machine, the wheel must bring its own libraries.
        for variable in crate::workspace::ENVIRONMENT
            .into_iter()
            .chain(["ORT_DYLIB_PATH", "LD_LIBRARY_PATH"])
        {
            command.env_remove(variable);
        }
        command.current_dir(folder.path());
        Ok(command)
    };
    process::run(
        install("twine", Path::new("twine"))?
            .args(["check", "--strict"])
            .arg(wheel),
    )?;
    process::run(install("fieldmark", wheel)?.args(["demo", "--exit", "--keep", "demo"]))
}

fn image(workspace: &Workspace, dist: &Path, labels: &[String]) -> Result<()> {
    let docker = |words: &[&str]| {
        let mut command = Command::new("docker");
        command.args(words).current_dir(workspace.root());
        command
    };
    let (wheel, context) = (wheel(dist)?, tempfile::tempdir()?);
    fs::copy(&wheel, context.path().join(wheel.file_name().unwrap_or_default()))?;
    // With provenance, Docker makes a list of images, which cannot join the list for both architectures.
    let mut build = docker(&[
        "build",
        "--provenance=false",
        "--file",
        "docs/examples/Containerfile",
        "--tag",
        IMAGE,
    ]);
    process::run(
        build
            .args(labels.iter().flat_map(|label| ["--label", label]))
            .arg(context.path()),
    )?;
    process::run(&mut docker(&[
        "run",
        "--rm",
        IMAGE,
        "fieldmark",
        "demo",
        "--exit",
    ]))?;
    let node = process::capture(&mut docker(&[
        "run",
        "--detach",
        "--network",
        "none",
        "--health-interval",
        "2s",
        IMAGE,
    ]))?;
    // Docker ends this state after the image's start period and retries.
    let mut health = "starting".to_owned();
    while health == "starting" {
        std::thread::sleep(Duration::from_secs(2));
        health = process::capture(&mut docker(&[
            "inspect",
            "--format",
            "{{.State.Health.Status}}",
            &node,
        ]))?;
    }
    process::run(&mut docker(&["logs", &node]))?;
    process::run(&mut docker(&["rm", "--force", "--volumes", &node]))?;
    ensure!(health == "healthy", "the image's node is {health}");
    process::run(docker(&["save", IMAGE, "--output"]).arg(dist.join(format!("image-{ARCH}.tar"))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_tag_of_this_version_is_released() {
        let workspace = Workspace::locate().unwrap();
        check_version(workspace.root(), Some(&format!("v{VERSION}"))).unwrap();
        let error = check_version(workspace.root(), Some("v0.0.1")).unwrap_err();
        assert!(error.to_string().contains("the tag is v0.0.1"), "{error}");
    }

    #[test]
    fn a_wheel_of_another_version_or_architecture_is_not_taken() {
        let dist = tempfile::tempdir().unwrap();
        let name = |version: &str, arch: &str| {
            dist.path()
                .join(format!("fieldmark-{version}-py3-none-manylinux_2_34_{arch}.whl"))
        };
        fs::write(name("0.0.1", ARCH), "").unwrap();
        fs::write(name(VERSION, "s390x"), "").unwrap();
        assert!(wheel(dist.path()).is_err());
        fs::write(name(VERSION, ARCH), "").unwrap();
        assert_eq!(wheel(dist.path()).unwrap(), name(VERSION, ARCH));
    }
}
