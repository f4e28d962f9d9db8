//! Starts Python with the packages that `cargo xtask test` has installed.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};

use crate::{Programs, prepared, user_cache};

/// `python3`, which ends with the test. Its bytecode is kept in the cache: compiling pandas and scikit-learn would take
/// every interpreter several seconds.
///
/// # Errors
/// When there is no cache directory.
pub fn python3(programs: &Programs) -> Result<Command> {
    let mut python = programs.leashed(Path::new("/usr/bin/env"));
    python
        .arg("python3")
        .env_remove("PYTHONDONTWRITEBYTECODE")
        .env("PYTHONPYCACHEPREFIX", user_cache()?.join("pycache"));
    Ok(python)
}

/// The programs, with torch and transformers on their `PYTHONPATH`; `None` skips the test.
#[must_use]
pub fn with_transformers(programs: &Programs) -> Option<Programs> {
    prepared("FIELDMARK_TRANSFORMERS").map(|packages| programs.clone().with_env("PYTHONPATH", packages))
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
