//! The command, the Python module and the changelog name the same version.

use std::process::Command;

use anyhow::Result;
use fieldmark_tests::Programs;

const VERSION: &str = env!("CARGO_PKG_VERSION");

#[test]
fn the_version_names_the_commit_of_a_clone() -> Result<()> {
    let repository = concat!("--git-dir=", env!("CARGO_MANIFEST_DIR"), "/../.git");
    let expected = match Command::new("git")
        .args([repository, "rev-parse", "--short=8", "HEAD"])
        .output()
    {
        Ok(git) if git.status.success() => format!(
            "fieldmark {VERSION} ({})\n",
            String::from_utf8(git.stdout)?.trim()
        ),
        _ => format!("fieldmark {VERSION}\n"),
    };
    let output = Programs::beside_this_test()?
        .fieldmark()
        .arg("--version")
        .output()?;
    assert_eq!(String::from_utf8(output.stdout)?, expected);
    Ok(())
}

#[test]
fn the_python_module_and_the_changelog_have_this_version() {
    let module = include_str!("../../../python/fieldmark/__init__.py");
    assert!(module.contains(&format!("__version__ = {VERSION:?}")));
    let changelog = include_str!("../../../CHANGELOG.md");
    assert_eq!(
        changelog.lines().find_map(|line| line.strip_prefix("## ")),
        Some(VERSION)
    );
}
