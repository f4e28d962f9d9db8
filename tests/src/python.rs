//! Starts Python with the packages that `cargo xtask test` has installed.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

use crate::{Programs, user_cache};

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
