//! Lets a test report that a prerequisite is missing.
//!
//! Rust's test harness cannot skip a test at run time, so such a test returns early and passes. [`skip`] records that in a
//! file, from which `cargo xtask test` counts the skipped tests.

use std::fs::OpenOptions;
use std::io::{self, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::{env, thread};

/// Names the file that gets a line `TEST: REASON` for every skip.
pub const SKIPS: &str = "FIELDMARK_SKIPS";

/// The reason of the tests that form the group `root`.
pub const NEEDS_ROOT: &str = "needs root";

/// Whether the current test must end because it needs root. `cargo xtask test` can then run it again through `sudo`.
#[must_use]
pub fn lacks_root() -> bool {
    // The directory of a process belongs to its effective user.
    let is_root = std::fs::metadata("/proc/self").is_ok_and(|own| own.uid() == 0);
    if !is_root {
        skip(NEEDS_ROOT);
    }
    !is_root
}

/// Records that the current test, or a part of it, does not run.
///
/// # Panics
/// When the record cannot be written: the test would count as passed.
pub fn skip(reason: &str) {
    let test = env::var("NEXTEST_TEST_NAME")
        .unwrap_or_else(|_| thread::current().name().unwrap_or_default().to_owned());
    let line = format!("{test}: {}\n", reason.replace('\n', " "));
    // The harness would capture `eprintln!`.
    let _ = write!(io::stderr(), "SKIPPED {line}");
    if let Some(path) = env::var_os(SKIPS) {
        let file = OpenOptions::new().create(true).append(true).open(path);
        let written = file.and_then(|mut file| file.write_all(line.as_bytes()));
        written.expect("the test runner names a file that can be written");
    }
}

/// The value of an environment variable that `cargo xtask test --slow` sets; without it the test is skipped.
#[must_use]
pub fn prepared(variable: &str) -> Option<std::path::PathBuf> {
    let value = env::var_os(variable).filter(|value| !value.is_empty());
    if value.is_none() {
        skip(&format!(
            "{variable} is not set; `cargo xtask test --slow` prepares it"
        ));
    }
    value.map(Into::into)
}
