//! A model in 100 shards, from its directory through the network and off the disk.
//!
//! What this guards: weights that are stored twice while they run, or remain after `rm`; a store that a model or an edit changes.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use fieldmark_tests::{Node, NodeOptions, Participant, Programs, until};

const WORK_MAX: Duration = Duration::from_secs(300);
/// No other file has this size.
const SHARD_BYTES: usize = 70_001;
const MANIFEST: &str = "[model]\nname = 'sharded'\nversion = '1'\nruntime = 'python'\nartifact = 'predict.py'\n\
    [[input]]\nname = 'x'\ndatatype = 'FP32'\nshape = [1]\n[[output]]\nname = 'y'\ndatatype = 'BYTES'\nshape = [1]\n";
/// Tries to overwrite each shard, and adds up their first bytes.
const PREDICT: &str = "
import contextlib

def load(folder):
    return list(folder.glob('*.safetensors'))

def predict(shards, inputs):
    for shard in shards:
        with contextlib.suppress(OSError):
            shard.write_bytes(b'x')
    return {'y': [f'sum {sum(shard.read_bytes()[0] for shard in shards)}.']}
";

/// The inodes of the shards under a directory.
fn shards(directory: &Path) -> BTreeSet<u64> {
    let mut found = BTreeSet::new();
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        match entry.metadata() {
            Ok(file) if file.is_dir() => found.extend(shards(&entry.path())),
            Ok(file) if file.len() == SHARD_BYTES as u64 => found.extend([file.ino()]),
            _ => {}
        }
    }
    found
}

#[test]
#[ignore = "slow: starts many processes"]
fn a_hundred_shards_are_stored_once_while_they_run_and_rm_frees_them() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (package, cache) = (dir.path().join("sharded"), dir.path().join("cache"));
    let programs = Programs::beside_this_test()?.with_env("XDG_CACHE_HOME", cache.clone());
    fs::create_dir(&package)?;
    fs::write(package.join("fieldmark.toml"), MANIFEST)?;
    fs::write(package.join("predict.py"), PREDICT)?;
    fs::write(package.join("README.md"), "---\nlicense: mit\n---\nAdds.\n")?;
    let shard = |number: u8| package.join(format!("model-{number:05}-of-00100.safetensors"));
    (1..=100).try_for_each(|number| fs::write(shard(number), vec![number; SHARD_BYTES]))?;
    // A reflink takes no space either, but has an inode of its own.
    let has_reflinks = rustix::fs::ioctl_ficlone(tempfile::tempfile()?, File::open(shard(1))?).is_ok();
    let ada = Participant::init(&programs, dir.path(), "ada", &["provider"])?;
    let acme = Participant::init(&programs, dir.path(), "acme", &["company"])?;
    let mut options = NodeOptions::default();
    let (_ada_node, ready) = Node::started(&ada, dir.path(), &options)?;
    options.bootstrap = ready.multiaddrs;
    let _acme_node = Node::started(&acme, dir.path(), &options)?;
    let run = |one: &Participant, words: &[&str]| -> Result<serde_json::Value> {
        one.run_within(words, WORK_MAX)?.success()?.json()
    };

    run(&ada, &["check", &package.to_string_lossy()])?;
    ensure!(shards(&ada.data).is_empty());
    run(&ada, &["publish", &package.to_string_lossy()])?;
    fs::write(shard(1), "edited in place")?;
    acme.ask_until_found(&["show", "sharded"], WORK_MAX, || Ok(()))?;
    run(&acme, &["pull", "sharded"])?;
    for one in [&ada, &acme] {
        for command in ["run", "infer"] {
            let prediction = run(one, &[command, "sharded"])?.to_string();
            ensure!(prediction.contains("sum 5050."), "{prediction}");
        }
        ensure!(shards(&one.data.join("releases")).len() == 100);
        ensure!(has_reflinks || shards(&one.data).len() == 100);
        // The copies of version 0.2.0.
        for home in [&one.data, &cache.join("fieldmark")] {
            let copy = home.join("releases").join("ab".repeat(32));
            fs::create_dir_all(&copy)?;
            fs::copy(shard(2), copy.join("model.safetensors"))?;
        }
        run(one, &["rm", "sharded", "--force"])?;
        until("the runner to end", WORK_MAX, || {
            Ok(shards(&one.data).is_empty().then_some(()))
        })?;
        ensure!(shards(&cache).is_empty());
    }
    Ok(())
}
