//! Compiles RocksDB from the sources in its crate.
//!
//! File by file its C++ takes 20 minutes on two cores, most of them for headers that nearly every file includes.
//! So a copy of the crate is built whose list of sources names [`UNITS`] files that include the listed ones, as
//! RocksDB's own `make unity.cc` does. Flags and defines stay those of the crate's build script.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};
use cargo_metadata::Metadata;

use super::{LIBRARY, PACKAGE};
use crate::process;
use crate::workspace::Workspace;

/// The crate's list of what it compiles, as paths in RocksDB's own folder in it.
const SOURCES: &str = "rocksdb_lib_sources.txt";
/// Its build script compiles this one from another place.
const GENERATED: &str = "util/build_version.cc";
/// Files that are compiled instead of the listed ones: few, and still some for every core.
const UNITS: usize = 12;
/// How far it is optimised: it serves tests and what people install.
pub(super) const OPTIMISATION: u8 = 2;
/// Compression formats that no store uses. The workspace enables them because the prebuilt library refers to them.
const UNUSED_FEATURES: [&str; 5] = ["snappy", "zlib", "libz-sys", "zstd", "zstd-sys"];

/// Compiles the library into the new directory `made`.
///
/// # Errors
/// When it does not compile or cannot be kept.
pub(super) fn make(workspace: &Workspace, made: &Path) -> Result<()> {
    let staging = made.parent().unwrap_or(made);
    let (copy, target) = (staging.join("crate"), staging.join("target"));
    let (source, features) = locate(&workspace.metadata()?)?;
    process::run(Command::new("cp").arg("--recursive").args([&source, &copy]))?;
    join_sources(&copy)?;
    // The versions of its own dependencies are the workspace's.
    let lockfile = workspace.root().join("Cargo.lock");
    fs::copy(&lockfile, copy.join("Cargo.lock")).context("cannot copy the lockfile")?;
    let mut command = workspace.cargo();
    command
        .args([
            "build",
            "--quiet",
            "--no-default-features",
            "--features",
            &features,
        ])
        .arg("--config")
        .arg(format!("profile.dev.opt-level = {OPTIMISATION}"))
        .args(["--config", "profile.dev.debug = false"])
        .args([Path::new("--manifest-path"), &copy.join("Cargo.toml")])
        .args([Path::new("--target-dir"), &target]);
    let triple = crate::setup::cross_target();
    process::run(command.args(triple.iter().flat_map(|triple| ["--target", triple])))?;
    let build = target
        .join(triple.unwrap_or_default())
        .join("debug/build")
        .join(PACKAGE);
    let outputs = fs::read_dir(&build).with_context(|| format!("cannot read {}", build.display()))?;
    for output in outputs {
        let library = output?.path().join("out").join(LIBRARY);
        if library.is_file() {
            fs::create_dir_all(made).with_context(|| format!("cannot create {}", made.display()))?;
            fs::copy(&library, made.join(LIBRARY)).context("cannot keep the compiled library")?;
            return Ok(());
        }
    }
    bail!("{PACKAGE} compiled without leaving a {LIBRARY}")
}

/// The crate's folder, and the features that the workspace builds it with.
fn locate(metadata: &Metadata) -> Result<(PathBuf, String)> {
    let package = metadata.packages.iter().find(|package| *package.name == PACKAGE);
    let package = package.with_context(|| format!("the workspace does not depend on {PACKAGE}"))?;
    let nodes = metadata.resolve.iter().flat_map(|resolve| &resolve.nodes);
    let node = nodes.into_iter().find(|node| node.id == package.id);
    let features = node.into_iter().flat_map(|node| &node.features);
    let mut features: Vec<String> = features.map(ToString::to_string).collect();
    features.retain(|feature| !UNUSED_FEATURES.contains(&feature.as_str()));
    let folder = package.manifest_path.parent();
    let folder = folder.with_context(|| format!("{PACKAGE} has no folder"))?;
    Ok((folder.into(), features.join(",")))
}

/// Has a copy of the crate compile [`UNITS`] files that include all the listed ones.
fn join_sources(copy: &Path) -> Result<()> {
    let list = copy.join(SOURCES);
    let text = fs::read_to_string(&list).with_context(|| format!("cannot read {}", list.display()))?;
    let mut names = String::new();
    for (number, unit) in units(&text).into_iter().enumerate() {
        let name = format!("unit_{number}.cc");
        fs::write(copy.join("rocksdb").join(&name), unit).with_context(|| format!("cannot write {name}"))?;
        names += &format!("{name}\n");
    }
    fs::write(&list, names).with_context(|| format!("cannot write {}", list.display()))
}

/// What each of the files says.
fn units(sources: &str) -> Vec<String> {
    let sources: Vec<&str> = sources
        .lines()
        .map(str::trim)
        .filter(|source| !source.is_empty() && *source != GENERATED)
        .collect();
    let size = sources.len().div_ceil(UNITS).max(1);
    let include = |source: &&str| format!("#include \"{source}\"\n");
    sources
        .chunks(size)
        .map(|unit| unit.iter().map(include).collect())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_source_is_included_once() {
        let sources: Vec<String> = (0..25).map(|n| format!("db/{n}.cc")).collect();
        let units = units(&format!("{}\n{GENERATED}\n", sources.join("\n")));
        assert!((2..=UNITS).contains(&units.len()));
        let expected: String = sources.iter().map(|s| format!("#include \"{s}\"\n")).collect();
        assert_eq!(units.concat(), expected);
    }
}
