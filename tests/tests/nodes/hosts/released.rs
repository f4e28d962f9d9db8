//! Nodes of released versions and of this one in one network. Runs where the releases' wheels lie beside the project
//! (`../shared/released`).

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{
    Host, Hosts, Participant, Programs, Running, or_skip, tiny_models, until, user_cache, with_transformers,
};
use serde_json::Value;

use super::challenge::{challenge, dataset, released};
use super::{FOUND_MAX, invite, newcomer, publish, pull_and_ask};

const RELEASES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../shared/released");
/// The oldest release whose wheel is kept, and the last without tasks of version 6.
pub(crate) const THIRD: &str = "1143b00";
/// The last release whose contributors do not check a committee's keys.
pub(crate) const FOURTH: &str = "b2defcdf";
/// Version 0.3.0, the first whose wheel includes ONNX Runtime.
pub(crate) const FIFTH: &str = "932cbb1d";
/// Version 0.4.0.
pub(crate) const SIXTH: &str = "765e1638";
/// Publishing loads the model, on a machine that runs other tests as well.
const PUBLISH_MAX: Duration = Duration::from_secs(600);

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
    // Before 0.3.0, ONNX Runtime came from a wheel of its own. Here it comes from this project's setup.
    let libraries = folder.join("fieldmark/lib");
    if !libraries.exists() {
        fs::create_dir(&libraries)?;
        symlink(
            user_cache()?.join("onnxruntime-1.23.2/lib"),
            libraries.join("fieldmark"),
        )?;
    }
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
    if release == THIRD && leader_is_new {
        refuses_version_6((a, &lab), &two, [(c, &acme), (d, &globex)])?;
    }
    released((a, &lab), &two, [(c, &acme), (d, &globex)])
}

/// The second company, with a released version, refuses a challenge that the first would join. The budget is enough for one
/// challenge, so the next one shows that nothing was charged.
fn refuses_version_6(
    (host, lab): (&Host, &Participant),
    two: &Participant,
    companies: [(&Host, &Participant); 2],
) -> Result<()> {
    let [(_, new), (old_host, old)] = companies;
    let (file, spec) = (
        host.folder().join("failures.toml"),
        challenge([lab, two], [new, old]),
    );
    fs::write(
        &file,
        format!(
            "statistics = [\"failures\"]\n{}",
            spec.replace("sides-in-use", "failures")
        ),
    )?;
    lab.ask_until_found(
        &["challenge", "create", &file.to_string_lossy()],
        FOUND_MAX,
        || Ok(()),
    )?;
    // A log is taken in order: who has this release has received the challenge.
    publish(host, lab, "later")?;
    pull_and_ask(old_host, old, "later")?;
    for (host, company) in companies {
        dataset(host, company)?;
        company.ask(&["trust", "add", &lab.identity, &two.identity])?;
    }
    let join = ["challenge", "join", "failures", "--dataset", "sides"];
    let preview = new.ask_until_found(&[&join[..], &["--dry-run"]].concat(), FOUND_MAX, || Ok(()))?;
    ensure!(preview.get("refused") == Some(&Value::Null), "{preview}");
    let refused = old.run(&join)?;
    // It knows the challenge, and does not accept its task.
    let lacks_task = refused.stderr.contains("the task of challenge");
    ensure!(refused.code == Some(3) && lacks_task, "{refused:?}");
    Ok(())
}

#[test]
#[ignore = "slow: released versions"]
fn a_new_node_leads_a_challenge_with_released_ones_which_refuse_version_6() -> Result<()> {
    finished_together(THIRD, true)
}

#[test]
#[ignore = "slow: released versions"]
fn a_released_node_leads_a_challenge_with_new_ones() -> Result<()> {
    finished_together(THIRD, false)
}

#[test]
#[ignore = "slow: released versions"]
fn a_new_node_leads_a_challenge_with_the_fourth_release() -> Result<()> {
    finished_together(FOURTH, true)
}

#[test]
#[ignore = "slow: released versions"]
fn the_fourth_release_leads_a_challenge_with_new_nodes() -> Result<()> {
    finished_together(FOURTH, false)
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

/// The names that `search` lists.
fn listed(one: &Participant) -> Result<Vec<String>> {
    let found = one.ask(&["search"])?;
    let releases = found.get("releases").and_then(Value::as_array);
    let names = releases
        .with_context(|| format!("no releases in {found}"))?
        .iter();
    Ok(names
        .filter_map(|row| Some(row.get("name")?.as_str()?.to_owned()))
        .collect())
}

#[test]
#[ignore = "slow: released versions"]
fn the_third_release_passes_a_transformers_model_on_without_showing_it() -> Result<()> {
    let Some(programs) = with_transformers(&Programs::beside_this_test()?) else {
        return Ok(());
    };
    let hub = tempfile::tempdir()?;
    tiny_models(&programs, hub.path(), &["text"])?;
    passed_on(THIRD, &hub.path().join("text"))
}

/// A node of this release forwards the record of a Transformers model, which it cannot run, and still fetches and serves others.
fn passed_on(release: &str, weights: &Path) -> Result<()> {
    let Some(wheel) = wheel(release)? else {
        return Ok(());
    };
    let Some(mut hosts) = or_skip(Hosts::new(&Programs::beside_this_test()?, 3)) else {
        return Ok(());
    };
    let folder = tempfile::tempdir().context("cannot make a folder")?;
    hosts.install(1, &unpacked(&wheel, folder.path())?)?;
    let [a, b, c] = hosts.first()?;
    let programs = with_transformers(a.programs()).unwrap_or_else(|| a.programs().clone());
    let ada = Participant::init(&programs, a.folder(), "ada", &["provider"])?;
    let ada_node = Running::start(&ada)?;
    let (old, old_node) = newcomer(b, "old", &["provider"], &invite(&ada, &[])?)?;
    let package = a.folder().join("tiny").to_string_lossy().into_owned();
    ada.ask(&[
        "import",
        "--no-onnx",
        "--from",
        &weights.to_string_lossy(),
        &package,
    ])?;
    let published = ada
        .run_within(&["publish", &package], PUBLISH_MAX)?
        .success()?
        .json()?;
    let id = published
        .get("release")
        .and_then(Value::as_str)
        .context("no release")?;
    // A log is taken in order: who has this record has the one before.
    publish(a, &ada, "sides")?;
    pull_and_ask(b, &old, "sides")?;
    ada_node.kill();

    // It comes from the released node's disk, not from its memory.
    old_node.kill();
    let old_node = Running::start(&old)?;
    ensure!(listed(&old)? == ["sides"]);
    for words in [["show", "tiny"], ["show", id], ["pull", id]] {
        let refused = old.run(&words)?;
        ensure!(refused.code == Some(3), "{refused:?}");
    }
    let (acme, _acme_node) = newcomer(c, "acme", &["contributor"], &invite(&old, &[])?)?;
    let shown = acme.ask_until_found(&["show", id], FOUND_MAX, || Ok(()))?;
    ensure!(shown.get("runtime") == Some(&"transformers".into()), "{shown}");
    until("both releases", FOUND_MAX, || {
        Ok((listed(&acme)?.len() == 2).then_some(()))
    })?;
    // Its author is offline, so the files come from the released node.
    pull_and_ask(c, &acme, "sides")?;

    // After an update, the node shows what it had only stored.
    old_node.kill();
    let updated = ada.with_data(&old.data);
    let _updated_node = Running::start(&updated)?;
    ensure!(listed(&updated)?.len() == 2);
    Ok(())
}
