//! The group `root`: the tests that imitate other hardware in a mount namespace.
//!
//! A test joins it by calling `fieldmark_skip::lacks_root`, so there is no list that could miss one. Root runs them with all others.
//! For another user, only the test processes run through `sudo`, and the build stays that user's.

use std::collections::BTreeSet;
use std::env::consts::ARCH;
use std::process::Command;

use anyhow::{Context as _, Result};
use fieldmark_skip::NEEDS_ROOT;

use crate::process;

/// Removes the group's tests from the recorded skips, and returns their names.
pub(super) fn take_group(skips: &mut String) -> Vec<String> {
    let name = |line: &str| Some(line.strip_suffix(NEEDS_ROOT)?.strip_suffix(": ")?.to_owned());
    let group = BTreeSet::from_iter(skips.lines().filter_map(name));
    let others = skips.lines().filter(|line| name(line).is_none());
    *skips = others.map(|line| format!("{line}\n")).collect();
    group.into_iter().collect()
}

/// The report on a group that was not run; empty if it has no tests.
pub(super) fn not_run(group: &[String]) -> String {
    let mut report = String::from_iter(group.iter().map(|test| format!("NOT RUN {test}\n")));
    if !group.is_empty() {
        report += &format!(
            "== group root: {} not run; pass --sudo to run them\n",
            group.len()
        );
    }
    report
}

/// Whether `sudo` works without a password.
pub(super) fn has_sudo() -> bool {
    process::output(Command::new("sudo").args(["--non-interactive", "true"]))
        .is_ok_and(|done| done.status.success())
}

/// Makes a test runner start its tests as root, with the same environment.
pub(super) fn through_sudo(mut tests: Command) -> Result<Command> {
    // Tests have no terminal on which it could ask.
    if !has_sudo() {
        process::run(Command::new("sudo").arg("--validate"))?;
    }
    // sudo replaces `PATH` even if it preserves the environment. Cargo splits a runner at spaces, so the value is passed apart.
    let path = std::env::var_os("PATH").context("PATH is not set")?;
    let runner = r"sudo --non-interactive --preserve-env env --split-string=PATH=${FIELDMARK_PATH}";
    let variable = format!("CARGO_TARGET_{}_UNKNOWN_LINUX_GNU_RUNNER", ARCH.to_uppercase());
    tests.env("FIELDMARK_PATH", path).env(variable, runner);
    Ok(tests)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_tests_that_need_root_leave_the_skips_and_are_reported_once() {
        let mut skips = "gpus::one: needs root\nexport::page: no npm\ngpus::one: needs root\n".to_owned();
        let group = take_group(&mut skips);
        assert_eq!(skips, "export::page: no npm\n");
        assert_eq!(
            not_run(&group),
            "NOT RUN gpus::one\n== group root: 1 not run; pass --sudo to run them\n"
        );
        assert_eq!(not_run(&take_group(&mut skips)), "");
    }
}
