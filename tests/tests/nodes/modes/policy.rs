//! The company policy: each command that takes a model refuses what `policy.toml` forbids, and names the rule.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use fieldmark_tests::{Consortium, OPERATOR};

use super::relay::joined;
use super::{ACME, FIXTURES, join, mentions, refused, with_classifier};

fn policy_file(network: &Consortium) -> Result<PathBuf> {
    let shown = network.ask(ACME, "policy")?;
    let path = shown.get("path").and_then(|path| path.as_str());
    Ok(path.context("no path")?.into())
}

#[test]
#[ignore = "slow: waits for nodes"]
fn every_command_that_takes_a_model_enforces_the_policy() -> Result<()> {
    let network = with_classifier()?;
    network.create(
        "tickets",
        "models = ['keywords']\nrecords_max = 200\nwindow_seconds = 86400",
    )?;
    let (file, author) = (policy_file(&network)?, &network.people.named(OPERATOR)?.identity);
    let stranger = "ab".repeat(32);
    for (text, named) in [
        ("licenses = ['mit']".to_owned(), "`licenses`"),
        (format!("publishers = ['{stranger}']"), "`publishers`"),
        ("runtimes = ['gguf']".to_owned(), "`runtimes`"),
        ("licenes = ['apache-2.0']".to_owned(), "unknown field `licenes`"),
    ] {
        fs::write(&file, text)?;
        for line in [
            "policy keywords",
            "pull keywords",
            "serve keywords",
            "infer keywords",
            "evaluate keywords --dataset acme.csv",
            &join(ACME, "tickets", ""),
        ] {
            refused(&network, ACME, line, &[named, "policy.toml"])?;
        }
    }
    fs::write(&file, "runtimes = ['gguf']")?;
    refused(&network, ACME, "serve packages/keywords/", &["`runtimes`"])?;

    let allowing = format!("licenses = ['open']\npublishers = ['{author}']\nruntimes = ['onnx']\n");
    fs::write(&file, format!("{allowing}trusted_mode = false"))?;
    network.ask(ACME, "pull keywords")?;
    let trusting = join(ACME, "tickets", "--trust-models");
    refused(&network, ACME, &trusting, &["`trusted_mode = false`"])?;
    // Standing trust in the author falls back to isolated mode.
    network.ask(ACME, &format!("trust add --models-by {author}"))?;
    assert_eq!(network.ask(ACME, "challenge show tickets")?["mode"], "isolated");

    fs::write(&file, format!("{allowing}# trusted_mode = false"))?;
    joined(&network, ACME, &trusting)?;
    assert_eq!(network.charges(ACME)?, 1);
    Ok(())
}

#[test]
#[ignore = "slow: waits for nodes"]
fn pull_shows_a_licence_that_is_not_open() -> Result<()> {
    let network = with_classifier()?;
    assert!(network.ask(ACME, "pull keywords")?["license_notice"].is_null());
    let import = format!("import packages/terms --license cc-by-nc-4.0 --from {FIXTURES}/tickets");
    network.ask(OPERATOR, &import)?;
    fs::write(network.path("packages/terms/LICENSE"), "No commercial use.\n")?;
    network.publish_package("terms")?;
    mentions(
        &network.run(ACME, "pull terms")?,
        &["cc-by-nc-4.0", "No commercial use."],
    )
}
