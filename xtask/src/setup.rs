//! `cargo xtask setup`: from a bare machine to a workspace that builds.
//!
//! It checks the system's tools and names all that are missing at once, puts libtorch, ONNX Runtime, libclang, RocksDB and the
//! demo's data into the shared cache, and writes the absolute paths into `.cargo/local.toml`.
//! It needs no root and installs nothing outside the cache. When all is there it does nothing, fast,
//! so that every other command starts with it.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result};
use clap::Args;

use crate::cache::{Cache, Lock};
use crate::process::{self, seconds};
use crate::workspace::Workspace;

mod configuration;
mod digits;
pub(crate) mod language_models;
mod libclang;
pub(crate) mod mdbook;
mod onnxruntime;
pub(crate) mod packages;
mod pip;
mod rocksdb;
mod tools;
mod torch;

/// What `cargo xtask setup` is asked for.
#[derive(Debug, Default, Args)]
pub(crate) struct Options {
    /// Keep the CUDA libraries of libtorch and ONNX Runtime, which runners load on a machine with a GPU, and
    /// fetch NVIDIA's own (4 GB more)
    #[arg(long)]
    gpu: bool,
}

impl Options {
    /// With the libraries for a GPU.
    pub(crate) const fn with_gpu() -> Self {
        Self { gpu: true }
    }
}

/// Which downloads a command needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Scope {
    Everything,
    WithoutLibtorch,
}

/// One thing that the cache holds.
trait Download {
    /// What it is, and roughly how much is downloaded, for the progress line.
    fn title(&self) -> String;
    /// Where it is kept, relative to the cache.
    fn path(&self) -> &str;
    /// Whether it is there and whole.
    fn ready(&self, cache: &Cache) -> bool;
    /// Downloads it and lays it out at `made`.
    fn make(&self, made: &Path) -> Result<()>;
}

/// Sets the workspace up and says so.
///
/// # Errors
/// When a tool is missing, a download fails or a file cannot be written.
pub(crate) fn run(workspace: &Workspace, options: &Options) -> Result<()> {
    let started = Instant::now();
    let cache = fill(workspace, options, Scope::Everything)?;
    println!(
        "ready in {}: the cache is {}",
        seconds(started.elapsed()),
        cache.root().display()
    );
    Ok(())
}

/// Sets the workspace up for another command; silent when nothing is missing.
///
/// # Errors
/// As [`run`].
pub(crate) fn ensure(workspace: &Workspace) -> Result<()> {
    fill(workspace, &Options::default(), Scope::Everything).map(|_| ())
}

/// As [`ensure`], for a build without the TorchScript runner.
///
/// # Errors
/// As [`run`].
pub(crate) fn ensure_without_libtorch(workspace: &Workspace) -> Result<()> {
    fill(workspace, &Options::default(), Scope::WithoutLibtorch).map(|_| ())
}

/// The directory of ONNX Runtime's CPU build. It is a separate download only if `setup --gpu` has replaced the usual one.
///
/// # Errors
/// When the download fails.
pub(crate) fn onnx_runtime_for_wheel() -> Result<PathBuf> {
    let mut cache = Cache::locate()?;
    let [cpu, gpu] = [false, true].map(|gpu| onnxruntime::OnnxRuntime { gpu });
    if gpu.ready(&cache) {
        cache = Cache::at(&cache.root().join("wheel"));
    }
    if !cpu.ready(&cache) {
        install(&cache, &cache.lock()?, &cpu)?;
    }
    Ok(cache.root().join(cpu.path()))
}

/// The Rust target that `FIELDMARK_TARGET` names, if libraries are set up for another architecture. They need a cache of their own.
fn cross_target() -> Option<String> {
    std::env::var("FIELDMARK_TARGET")
        .ok()
        .filter(|target| !target.is_empty())
}

/// The architecture that the libraries are for.
fn architecture() -> String {
    let target = cross_target().unwrap_or_else(|| std::env::consts::ARCH.to_owned());
    target.split('-').next().unwrap_or_default().to_owned()
}

fn fill(workspace: &Workspace, options: &Options, scope: Scope) -> Result<Cache> {
    let cache = Cache::locate()?;
    let torch = torch::Torch { gpu: options.gpu };
    let onnx_runtime = onnxruntime::OnnxRuntime { gpu: options.gpu };
    let mut missing: Vec<&dyn Download> = vec![&onnx_runtime, &libclang::Libclang, &digits::Digits];
    if scope == Scope::Everything {
        missing.push(&torch);
    }
    missing.retain(|download| !download.ready(&cache));
    tools::check(!missing.is_empty())?;
    if !missing.is_empty() {
        let lock = cache.lock()?;
        for download in missing {
            install(&cache, &lock, download)?;
        }
    }
    configuration::write(workspace, &cache)?;
    if rocksdb::folder(workspace, &cache)?.is_none() {
        // Compiling it needs libclang, whose path was written just now; its own path is written afterwards.
        rocksdb::ensure(workspace, &cache, &cache.lock()?)?;
        configuration::write(workspace, &cache)?;
    }
    Ok(cache)
}

fn install(cache: &Cache, lock: &Lock, download: &dyn Download) -> Result<()> {
    // Whoever held the lock before may have made it.
    if download.ready(cache) {
        return Ok(());
    }
    let started = Instant::now();
    eprintln!("{}: downloading", download.title());
    cache
        .install(lock, download.path(), |made| download.make(made))
        .with_context(|| {
            format!(
                "{} is not set up; run `cargo xtask setup` again",
                download.title()
            )
        })?;
    let bytes = size(&cache.root().join(download.path()))?;
    eprintln!(
        "{}: {} on disk in {}",
        download.title(),
        megabytes(bytes),
        seconds(started.elapsed())
    );
    Ok(())
}

/// Installs a package of conda-forge into `prefix`.
fn conda(package: &str, prefix: &Path, scratch: &Path) -> Result<()> {
    let mut command = Command::new("micromamba");
    command.args(["create", "--yes", "--quiet", "--no-rc", "--override-channels"]);
    command
        .args(["--channel", "conda-forge", "--root-prefix"])
        .arg(scratch.join("mamba"));
    process::capture(command.arg("--prefix").arg(prefix).arg(package)).map(|_| ())
}

/// Bytes of a file, or of all files in a folder; links count as nothing.
fn size(path: &Path) -> Result<u64> {
    let found = path
        .symlink_metadata()
        .with_context(|| format!("cannot read {}", path.display()))?;
    if !found.is_dir() {
        return Ok(if found.is_file() { found.len() } else { 0 });
    }
    let entries = fs::read_dir(path).with_context(|| format!("cannot read {}", path.display()))?;
    entries.map(|entry| size(&entry?.path())).sum()
}

fn megabytes(bytes: u64) -> String {
    format!("{:.1} MB", bytes as f64 / 1e6)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_weighs_what_its_files_weigh() {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir(folder.path().join("nested")).unwrap();
        fs::write(folder.path().join("nested/five"), "12345").unwrap();
        fs::write(folder.path().join("two"), "12").unwrap();
        std::os::unix::fs::symlink("two", folder.path().join("link")).unwrap();
        assert_eq!(size(folder.path()).unwrap(), 7);
    }
}
