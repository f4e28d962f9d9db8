//! `fieldmark demo --training`, from the finding to the version that improves on it.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Programs, answer};

#[test]
#[ignore = "slow: eleven nodes and 16 rounds"]
fn training_ends_with_the_version_that_improves_on_the_finding() -> Result<()> {
    let programs = Programs::beside_this_test()?;
    let folder = tempfile::tempdir()?;
    let mut demo = programs.command("fieldmark");
    demo.args(["demo", "--training", "--exit", "--keep", "tour"])
        .current_dir(&folder);
    let printed = answer(&programs, demo, Duration::from_secs(800))?
        .success()?
        .stdout;
    let (_, end) = printed.rsplit_once("\n\n").context("no last paragraph")?;
    for phrase in [
        "churn@1.0.0 fails on rows with another value of 'service'",
        "churn@1.1.0 is significantly better than churn@1.0.0",
        "rows with another value of 'service': accuracy ",
    ] {
        ensure!(end.contains(phrase), "no '{phrase}' in {end}");
    }
    Ok(())
}
