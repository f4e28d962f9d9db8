//! The weights of a language model on their way from a file through the network and off the disk.
//!
//! What this guards: a package that needs editing before it is published; parts that are left behind; gigabytes that lie twice on a
//! disk, or stay there after `rm`; blobs that a runner cannot read where the umask is strict.
//!
//! This is a binary of its own because it sets the umask.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Node, NodeOptions, Participant, Programs, TINY, answer, gguf};
use rustix::fs::Mode;
use serde_json::Value;

/// On a machine that runs other tests as well.
const WORK_MAX: Duration = Duration::from_secs(600);
/// Files above this are weights.
const LARGE_BYTES: u64 = 1 << 20;

/// Runs a command in a folder.
fn typed(one: &Participant, folder: &Path, words: &[&str]) -> Result<Value> {
    let mut command = one.command(words);
    command.current_dir(folder);
    answer(one.programs(), command, WORK_MAX)?.success()?.json()
}

/// The length of each large file under a folder, once however many names it has.
fn large_files(folder: &Path, found: &mut BTreeMap<u64, u64>) -> Result<()> {
    for entry in fs::read_dir(folder)?.flatten() {
        match entry.metadata() {
            Ok(file) if file.is_dir() => large_files(&entry.path(), found)?,
            Ok(file) if file.len() > LARGE_BYTES => drop(found.insert(file.ino(), file.len())),
            // The ledger's files come and go.
            _ => {}
        }
    }
    Ok(())
}

fn weights_bytes(folder: &Path) -> Result<u64> {
    let mut found = BTreeMap::new();
    large_files(folder, &mut found)?;
    Ok(found.values().sum())
}

/// Writes `tiny-00001-of-00002.gguf` and its second part.
fn split(weights: &Path, folder: &Path) -> Result<()> {
    let mut split = Command::new(weights.with_file_name("llama/bin/llama-gguf-split"));
    split
        .args(["--split-max-tensors", "20"])
        .arg(weights)
        .arg(folder.join("tiny"));
    let done = split.output().context("cannot start llama-gguf-split")?;
    ensure!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    Ok(())
}

#[test]
#[ignore = "slow: real language models"]
fn a_split_model_is_published_as_imported_lies_once_on_a_disk_and_leaves_it() -> Result<()> {
    let Some(weights) = gguf(TINY) else {
        return Ok(());
    };
    let (desk, data, programs) = (
        tempfile::tempdir()?,
        tempfile::tempdir()?,
        Programs::beside_this_test()?,
    );
    split(&weights, desk.path())?;
    let bytes = weights_bytes(desk.path())?;
    ensure!(bytes >= fs::metadata(&weights)?.len(), "a part is not counted");
    // For all processes of this test, which is the only one of its program.
    rustix::process::umask(Mode::from_raw_mode(0o077));
    let ada = Participant::init(&programs, data.path(), "ada", &["provider"])?;
    let acme = Participant::init(&programs, data.path(), "acme", &["company"])?;
    let mut options = NodeOptions::default();
    let (_ada_node, ready) = Node::started(&ada, data.path(), &options)?;
    options.bootstrap = ready.multiaddrs;
    let _acme_node = Node::started(&acme, data.path(), &options)?;

    typed(
        &ada,
        desk.path(),
        &["import", "--from", "tiny-00002-of-00002.gguf"],
    )?;
    typed(&ada, desk.path(), &["publish", "./tiny"])?;
    ensure!(weights_bytes(&ada.data)? == bytes);

    acme.ask_until_found(&["show", "tiny"], WORK_MAX, || Ok(()))?;
    typed(&acme, data.path(), &["pull", "tiny"])?;
    let answered = typed(&acme, data.path(), &["run", "tiny"])?.to_string();
    ensure!(answered.contains("Paris"), "{answered}");
    ensure!(weights_bytes(&acme.data.join("serving"))? == bytes);
    ensure!(weights_bytes(&acme.data)? == bytes);

    typed(&acme, data.path(), &["rm", "tiny"])?;
    ensure!(weights_bytes(&acme.data)? == 0);
    Ok(())
}
