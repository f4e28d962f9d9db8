//! The sets that `init --trust`, `trust add` and `trust remove` leave in a data directory.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_tests::{Participant, Programs};

const A: PublicKey = PublicKey::new([0xaa; 32]);
const B: PublicKey = PublicKey::new([0xbb; 32]);
const C: PublicKey = PublicKey::new([0xcc; 32]);

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

fn company(folder: &Path, options: &str) -> Result<Participant> {
    Participant::init_with(&Programs::beside_this_test()?, folder, "acme", &words(options))
}

/// Runs a command that prints the trust policy, and checks its sets.
fn leaves(one: &Participant, line: &str, expected: &[&[PublicKey]]) -> Result<()> {
    let policy: TrustPolicy = serde_json::from_value(one.ask(&words(line))?)?;
    let sets = expected
        .iter()
        .map(|set| BTreeSet::from_iter(set.iter().copied()));
    ensure!(
        policy.assumptions().into_iter().eq(sets),
        "`{line}` left {policy:?}"
    );
    Ok(())
}

#[test]
fn the_aggregators_of_one_command_form_one_set() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let acme = company(folder.path(), &format!("--trust {A} --trust {B}"))?;
    leaves(&acme, "trust list", &[&[A, B]])?;
    let refused = acme.run(&words(&format!("trust add {A}")))?;
    ensure!(
        refused.code == Some(2) && refused.stderr.contains("--alone"),
        "{refused:?}"
    );
    leaves(&acme, &format!("trust add {B} {C}"), &[&[A, B], &[B, C]])?;
    leaves(&acme, &format!("trust remove {B}"), &[])?;
    leaves(&acme, &format!("trust add --alone {A} {C}"), &[&[A], &[C]])?;
    leaves(&acme, &format!("trust add --together {A} {C}"), &[&[A, C]])?;
    leaves(&acme, &format!("trust add {B}"), &[&[A, C], &[B]])
}

#[test]
fn stored_keys_count_as_one_set_that_a_removal_withdraws() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let acme = company(folder.path(), "")?;
    fs::write(
        acme.data.join("trust.toml"),
        format!("aggregators = ['{A}', '{B}', '{C}']"),
    )?;
    leaves(&acme, "trust list", &[&[A, B, C]])?;
    leaves(&acme, &format!("trust remove {C}"), &[])
}

#[test]
#[ignore = "slow: derives a key from a passphrase"]
fn a_restored_identity_keeps_its_set() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let acme = company(folder.path(), &format!("--trust {A} --trust {B}"))?;
    fs::write(folder.path().join("secret"), "correct horse battery\n")?;
    let file = format!("{0}/backup --passphrase-file {0}/secret", folder.path().display());
    acme.ask(&words(&format!("backup {file}")))?;
    let restored = acme.with_data(&folder.path().join("restored"));
    restored.ask(&words(&format!("restore {file} --identity-only")))?;
    leaves(&restored, "trust list", &[&[A, B]])
}
