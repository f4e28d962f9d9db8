//! Starts Python with the packages that `cargo xtask test` has installed.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::{Programs, prepared, user_cache};

const TRANSFORMERS: &str = "FIELDMARK_TRANSFORMERS";

/// `python3`, which ends with the test. Its bytecode is kept in the cache: compiling pandas and scikit-learn would take
/// every interpreter several seconds. Numerical libraries get one thread, because on shared cores several wait for each other.
///
/// # Errors
/// When there is no cache directory.
pub fn python3(programs: &Programs) -> Result<Command> {
    let mut python = programs.leashed(Path::new("/usr/bin/env"));
    python
        .arg("python3")
        .env("OMP_NUM_THREADS", "1")
        .env_remove("PYTHONDONTWRITEBYTECODE")
        .env("PYTHONPYCACHEPREFIX", user_cache()?.join("pycache"));
    Ok(python)
}

/// The programs, with torch and transformers on their `PYTHONPATH`; `None` skips the test.
#[must_use]
pub fn with_transformers(programs: &Programs) -> Option<Programs> {
    prepared(TRANSFORMERS).map(|packages| programs.clone().with_env("PYTHONPATH", packages))
}

/// Runs a script of the directory `tests` with programs from [`with_transformers`], offline. The bytecode is written next to the
/// packages, where runners find it too.
///
/// # Errors
/// When the script fails; the message has its output.
pub fn transformers_script(programs: &Programs, script: &str, arguments: &[&str]) -> Result<()> {
    let (mut python, home) = (python3(programs)?, tempfile::tempdir()?);
    python
        .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join(script))
        .args(arguments);
    python
        .env_remove("PYTHONPYCACHEPREFIX")
        .env("HF_HUB_OFFLINE", "1")
        .env("USE_HUB_KERNELS", "0");
    python
        .env("FIELDMARK", programs.path("fieldmark"))
        .env("FIELDMARK_DATA", home.path().join("data"));
    let output = python.env("XDG_CACHE_HOME", home.path()).output()?;
    let [stdout, stderr] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    ensure!(output.status.success(), "{script} failed:\n{stdout}{stderr}");
    Ok(())
}

/// Copies the named models of `tests/python/tiny_hub.py` into `out`, or all of them if `names` is empty. They are generated once for
/// each version of the script and the packages, with programs from [`with_transformers`].
///
/// # Errors
/// When the script fails, or has no model of such a name.
pub fn tiny_models(programs: &Programs, out: &Path, names: &[&str]) -> Result<()> {
    const SCRIPT: &str = "python/tiny_hub.py";
    let packages = prepared(TRANSFORMERS).context("transformers is not installed")?;
    let mut key = fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join(SCRIPT))?;
    key.extend_from_slice(packages.as_os_str().as_encoded_bytes());
    let parent = user_cache()?.join("tiny-models");
    let cached = parent.join(blake3::hash(&key).to_string());
    fs::create_dir_all(&parent)?;
    let lock = File::create(parent.join("lock"))?;
    lock.lock()?;
    if !cached.is_dir() {
        let scratch = tempfile::tempdir_in(&parent)?;
        let models = scratch.path().join("models");
        transformers_script(programs, SCRIPT, &[&models.to_string_lossy()])?;
        fs::rename(models, &cached)?;
    }
    fs::create_dir_all(out)?;
    let sources = names.iter().copied().chain(names.is_empty().then_some("."));
    let output = Command::new("cp")
        .arg("-R")
        .args(sources.map(|name| cached.join(name)))
        .arg(out)
        .output()?;
    ensure!(output.status.success(), "cannot copy {names:?}: {output:?}");
    Ok(())
}
