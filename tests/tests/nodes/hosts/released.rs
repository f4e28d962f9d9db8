//! Nodes of released versions and of this one in one network. Runs where the releases' wheels lie beside the project
//! (`../shared/released`).

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Hosts, Participant, Programs, Running, or_skip};
use serde_json::Value;

use super::challenge::{challenge, dataset, run_challenge};
use super::{FOUND_MAX, invite, newcomer, publish, pull_and_ask};

const RELEASES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../shared/released");
/// Version 0.3.0, the oldest whose wheel is kept.
pub(crate) const FIFTH: &str = "932cbb1d";
/// Version 0.4.0.
pub(crate) const SIXTH: &str = "765e1638";
/// Version 0.5.0, the last without tasks of version 13.
pub(crate) const SEVENTH: &str = "539495ca";
/// The key with which a new operator creates the task that version 0.5.0 would create.
pub(crate) const RELEASED_RULES: &str = "task_version = 12";

/// A path in `../shared/released`; `None` skips the test. CI recognises such skips by `../shared` in the reason.
pub(crate) fn shared(name: &str) -> Option<PathBuf> {
    let path = Path::new(RELEASES).join(name);
    if !path.exists() {
        fieldmark_tests::skip(&format!("../shared/released/{name} not found"));
        return None;
    }
    Some(path)
}

/// The wheel of a release; `None` skips the test.
pub(crate) fn wheel(release: &str) -> Result<Option<PathBuf>> {
    let Some(folder) = shared(release) else {
        return Ok(None);
    };
    let files: Vec<_> = fs::read_dir(folder)?
        .map(|file| Ok(file?.path()))
        .collect::<std::io::Result<_>>()?;
    let is_wheel = |path: &PathBuf| path.extension().is_some_and(|ending| ending == "whl");
    files
        .into_iter()
        .find(is_wheel)
        .map(Some)
        .with_context(|| format!("{release} has no wheel"))
}

/// The programs of a wheel, unpacked into a folder.
pub(crate) fn unpacked(wheel: &Path, folder: &Path) -> Result<Programs> {
    let mut python = Command::new("python3");
    python.args(["-m", "zipfile", "-e"]).arg(wheel).arg(folder);
    ensure!(
        python.status()?.success(),
        "{} cannot be unpacked",
        wheel.display()
    );
    let programs = folder.join("fieldmark/bin");
    let mut all = Command::new("chmod");
    all.args(["-R", "+x"]).arg(&programs);
    ensure!(all.status()?.success(), "the programs cannot be made executable");
    Programs::in_folder(&programs)
}

/// Two aggregators and two companies, of which every second one has a released version, finish a challenge.
fn finished_together(release: &str, leader_is_new: bool) -> Result<()> {
    let Some(wheel) = wheel(release)? else {
        return Ok(());
    };
    let Some(mut hosts) = or_skip(Hosts::new(&Programs::beside_this_test()?, 4)) else {
        return Ok(());
    };
    let folder = tempfile::tempdir().context("cannot make a folder")?;
    let before = unpacked(&wheel, folder.path())?;
    for host in [usize::from(leader_is_new), 3] {
        hosts.install(host, &before)?;
    }
    let [a, b, c, d] = hosts.first()?;
    let lab = a.init("lab", &["aggregator", "provider"])?;
    let _lab_node = Running::start(&lab)?;
    let line = invite(&lab, &[])?;
    let (two, _two_node) = newcomer(b, "two", &["aggregator"], &line)?;
    let (acme, _acme_node) = newcomer(c, "acme", &["contributor"], &line)?;
    let (globex, _globex_node) = newcomer(d, "globex", &["contributor"], &line)?;
    publish(a, &lab, "sides")?;
    pull_and_ask(c, &acme, "sides")?;
    let rules = if leader_is_new { RELEASED_RULES } else { "" };
    let spec = format!("{rules}\n{}", challenge([&lab, &two], [&acme, &globex]));
    run_challenge((a, &lab), &spec, [(c, &acme), (d, &globex)])
}

#[test]
#[ignore = "slow: released versions"]
fn a_new_node_leads_a_challenge_with_the_fifth_release() -> Result<()> {
    finished_together(FIFTH, true)
}

#[test]
#[ignore = "slow: released versions"]
fn the_fifth_release_leads_a_challenge_with_new_nodes() -> Result<()> {
    finished_together(FIFTH, false)
}

#[test]
#[ignore = "slow: released versions"]
fn a_new_node_leads_a_challenge_with_the_sixth_release() -> Result<()> {
    finished_together(SIXTH, true)
}

#[test]
#[ignore = "slow: released versions"]
fn the_sixth_release_leads_a_challenge_with_new_nodes() -> Result<()> {
    finished_together(SIXTH, false)
}

#[test]
#[ignore = "slow: released versions"]
fn a_new_node_leads_a_challenge_with_the_seventh_release() -> Result<()> {
    finished_together(SEVENTH, true)
}

#[test]
#[ignore = "slow: released versions"]
fn the_seventh_release_leads_a_challenge_with_new_nodes() -> Result<()> {
    finished_together(SEVENTH, false)
}

#[test]
#[ignore = "slow: released versions"]
fn the_seventh_release_refuses_a_default_challenge_and_passes_it_on() -> Result<()> {
    let Some(wheel) = wheel(SEVENTH)? else {
        return Ok(());
    };
    let Some(mut hosts) = or_skip(Hosts::new(&Programs::beside_this_test()?, 3)) else {
        return Ok(());
    };
    let folder = tempfile::tempdir().context("cannot make a folder")?;
    hosts.install(1, &unpacked(&wheel, folder.path())?)?;
    let [a, b, c] = hosts.first()?;
    let lab = a.init("lab", &["aggregator", "provider"])?;
    let lab_node = Running::start(&lab)?;
    let line = invite(&lab, &[])?;
    let (two, two_node) = newcomer(c, "two", &["aggregator"], &line)?;
    let (old, old_node) = newcomer(b, "old", &["contributor"], &line)?;
    let acme = c.init("acme", &["contributor"])?;
    publish(a, &lab, "sides")?;
    let file = a.folder().join("challenge.toml");
    let spec = challenge([&lab, &two], [&old, &acme]);
    fs::write(
        &file,
        spec.replace("window_seconds = 60", "window_seconds = 3600"),
    )?;
    let create = ["challenge", "create", &file.to_string_lossy()];
    lab.ask_until_found(&create, FOUND_MAX, || Ok(()))?;
    // A log is taken in order: who has this release has received the challenge.
    publish(a, &lab, "later")?;
    pull_and_ask(b, &old, "later")?;
    pull_and_ask(b, &old, "sides")?;
    dataset(b, &old)?;
    old.ask(&["trust", "add", &lab.identity, &two.identity])?;
    let refused = old.run(&["challenge", "join", "sides-in-use", "--dataset", "sides"])?;
    // It knows the challenge, and does not accept its task.
    let lacks_task = refused.stderr.contains("the task of challenge");
    ensure!(refused.code == Some(3) && lacks_task, "{refused:?}");
    let budget = old.ask(&["budget"])?;
    ensure!(
        budget.pointer("/budgets/0/charges") == Some(&0.into()),
        "{budget}"
    );

    // The committee is offline, so the task comes from the released node's disk.
    for node in [lab_node, two_node, old_node] {
        node.kill();
    }
    let old_node = Running::start(&old)?;
    acme.ask(&["join", &invite(&old, &[])?])?;
    let _acme_node = Running::start(&acme)?;
    dataset(c, &acme)?;
    acme.ask(&["trust", "add", &lab.identity, &two.identity])?;
    pull_and_ask(c, &acme, "sides")?;
    may_join(&acme)?;

    // After an update, the node accepts what it had only stored.
    old_node.kill();
    let updated = lab.with_data(&old.data);
    let _updated_node = Running::start(&updated)?;
    may_join(&updated)
}

fn may_join(company: &Participant) -> Result<()> {
    let dry_run = [
        "challenge",
        "join",
        "sides-in-use",
        "--dataset",
        "sides",
        "--dry-run",
    ];
    let preview = company.ask_until_found(&dry_run, FOUND_MAX, || Ok(()))?;
    ensure!(preview.get("refused") == Some(&Value::Null), "{preview}");
    Ok(())
}
