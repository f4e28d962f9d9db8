//! RocksDB's static library, kept once in the cache under the lockfile's version.
//!
//! Cargo would compile it again for every target directory and every selection of features. Setup downloads a prebuilt library
//! where one fits this machine, and compiles it otherwise. Every later build links the one in the cache.

use std::env;
use std::fs;
use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Context, Result};

use crate::cache::{Cache, Lock};
use crate::process::seconds;
use crate::workspace::Workspace;

mod conda;
mod prebuilt;
mod source;

const PACKAGE: &str = "librocksdb-sys";
const LIBRARY: &str = "librocksdb.a";
/// If set, the prebuilt library is neither downloaded nor used.
const COMPILE: &str = "FIELDMARK_COMPILE_ROCKSDB";

/// Downloads or compiles the library if the cache lacks the lockfile's version.
///
/// # Errors
/// When it does not compile or cannot be kept.
pub(super) fn ensure(workspace: &Workspace, cache: &Cache, lock: &Lock) -> Result<()> {
    if folder(workspace, cache)?.is_some() {
        return Ok(());
    }
    let version = locked_version(workspace)?;
    let started = Instant::now();
    if let Some(place) = prebuilt_place(&version) {
        eprintln!("RocksDB ({} MB): downloading", prebuilt::DOWNLOAD_MB);
        match cache.install(lock, &place, |made| prebuilt::make(&version, made)) {
            Ok(()) => {
                eprintln!("RocksDB: ready in {}", seconds(started.elapsed()));
                return Ok(());
            }
            Err(error) => eprintln!("RocksDB: cannot use the prebuilt library: {error:#}"),
        }
    }
    eprintln!("RocksDB: compiling it once, which takes about 6 minutes on 2 cores");
    cache
        .install(lock, &compiled_place(&version), |made| {
            source::make(workspace, made)
        })
        .context("RocksDB is not set up; run `cargo xtask setup` again")?;
    eprintln!("RocksDB: compiled in {}", seconds(started.elapsed()));
    Ok(())
}

/// The directory of the library, if the cache has the lockfile's version.
///
/// # Errors
/// When the lockfile cannot be read.
pub(super) fn folder(workspace: &Workspace, cache: &Cache) -> Result<Option<PathBuf>> {
    let version = locked_version(workspace)?;
    let places = [Some(compiled_place(&version)), prebuilt_place(&version)];
    let mut folders = places.into_iter().flatten().map(|place| cache.root().join(place));
    Ok(folders.find(|folder| folder.join(LIBRARY).is_file()))
}

fn compiled_place(version: &str) -> String {
    format!("rocksdb-{version}-O{}", source::OPTIMISATION)
}

fn prebuilt_place(version: &str) -> Option<String> {
    let is_allowed =
        env::var_os(COMPILE).is_none_or(|value| value.is_empty()) && super::cross_target().is_none();
    is_allowed.then(|| format!("rocksdb-{version}-prebuilt"))
}

fn locked_version(workspace: &Workspace) -> Result<String> {
    let path = workspace.root().join("Cargo.lock");
    let text = fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
    let version = version(&text).with_context(|| format!("{} names no {PACKAGE}", path.display()))?;
    Ok(version.to_owned())
}

fn version(lockfile: &str) -> Option<&str> {
    let (_, after) = lockfile.split_once(&format!("name = \"{PACKAGE}\"\nversion = \""))?;
    after.split_once('"').map(|(version, _)| version)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_is_the_lockfiles() {
        let lockfile =
            "[[package]]\nname = \"librocksdb-sys\"\nversion = \"0.19.0+11.8.1\"\nsource = \"x\"\n";
        assert_eq!(version(lockfile), Some("0.19.0+11.8.1"));
        assert_eq!(
            version("[[package]]\nname = \"rocksdb\"\nversion = \"1\"\n"),
            None
        );
    }
}
