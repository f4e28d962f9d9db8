//! Every runtime and the converter work on imitated servers with 64 and 256 CPUs: with the default thread count, and with one
//! thread per CPU.

mod imitation;

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{
    Node, NodeOptions, Participant, Programs, TINY, gguf, prepared, python3, tiny_models, user_cache,
    with_transformers,
};
use serde_json::{Value, json};
use tempfile::TempDir;

use imitation::with_cpus;

const CPUS: [usize; 2] = [64, 256];
const DEFAULT_THREADS: u64 = 32;
/// Makes a Python model start a pool that is sized by the machine, as ONNX Runtime does.
const MACHINE_POOL: &str = "
import os, threading
ready = threading.Barrier(len(os.sched_getaffinity(0)) + 1)
for _ in range(ready.parties - 1):
    threading.Thread(target=ready.wait, daemon=True).start()
ready.wait()
";
/// Saves a different model for each name, so that no conversion comes from the cache.
const SAVE_MODELS: &str = "
import sys, joblib
from sklearn.linear_model import LogisticRegression
for index, path in enumerate(sys.argv[1:]):
    joblib.dump(LogisticRegression(C=index + 1).fit([[0, 1], [3, 0], [4, 2]], ['no', 'yes', 'yes']), path)
";

/// A data directory whose Python environments are kept between runs.
struct Owner {
    participant: Participant,
    folder: TempDir,
}

impl Owner {
    fn new(programs: &Programs) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let participant = Participant::init(programs, folder.path(), "owner", &["provider"])?;
        let environments = user_cache()?.join("environments");
        fs::create_dir_all(&environments)?;
        symlink(environments, participant.data.join("environments"))?;
        Ok(Self { participant, folder })
    }

    fn path(&self, name: &str) -> String {
        self.folder.path().join(name).to_string_lossy().into_owned()
    }

    fn import(&self, from: &str, name: &str, options: &[&str]) -> Result<PathBuf> {
        let package = self.path(name);
        let words = ["import", "--license=mit", "--from", from, &package];
        self.participant.ask(&[&words, options].concat())?;
        Ok(package.into())
    }

    /// Runs the package `name` on its sample: in a node, and in a command with one thread per CPU.
    fn runs_everywhere(&self, name: &str, package: &Path) -> Result<()> {
        let (owner, sample) = (&self.participant, package.join("sample.json"));
        let (package, sample) = (package.to_string_lossy(), sample.to_string_lossy());
        let shapes = |answer: Value| -> Result<Vec<Value>> {
            let outputs = answer.get("outputs").and_then(Value::as_array);
            let outputs = outputs.with_context(|| format!("no outputs in {answer}"))?;
            Ok(outputs
                .iter()
                .filter_map(|output| output.get("shape").cloned())
                .collect())
        };
        let run = |threads: usize| {
            let threads = format!("--threads={threads}");
            shapes(owner.ask(&["run", &package, "--input", &sample, &threads])?)
        };
        let (node, _) = Node::started(owner, self.folder.path(), &NodeOptions::default())?;
        owner.ask(&["publish", &package])?;
        node.stop()?;
        CPUS.into_iter().try_for_each(|cpus| {
            with_cpus(cpus, || {
                let (node, _) = Node::started(owner, self.folder.path(), &NodeOptions::default())?;
                let expected = shapes(owner.ask(&["infer", name, "--input", &sample])?)?;
                let status = owner.ask(&["status"])?;
                let threads = status.pointer("/runners/0/threads");
                ensure!(threads == Some(&json!(DEFAULT_THREADS)), "{status}");
                node.stop()?;
                ensure!(!expected.is_empty() && run(cpus)? == expected);
                Ok(())
            })
        })
    }
}

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("fixtures/reference")
        .join(name)
}

#[test]
#[ignore = "slow: starts hundreds of threads"]
fn onnx_runs_on_many_cpus() -> Result<()> {
    Owner::new(&Programs::beside_this_test()?)?.runs_everywhere("dynamic", &fixture("dynamic"))
}

#[test]
#[ignore = "slow: starts hundreds of threads"]
fn torchscript_runs_on_many_cpus() -> Result<()> {
    Owner::new(&Programs::beside_this_test()?)?.runs_everywhere("traced", &fixture("traced"))
}

#[test]
#[ignore = "slow: downloads Python packages"]
fn python_with_scipy_and_its_own_pool_runs_on_many_cpus() -> Result<()> {
    let owner = Owner::new(&Programs::beside_this_test()?)?;
    let package = PathBuf::from(owner.path("pipeline"));
    fs::create_dir(&package)?;
    for file in fs::read_dir(fixture("pipeline"))? {
        let file = file?;
        fs::copy(file.path(), package.join(file.file_name()))?;
    }
    let entry = package.join("predict.py");
    fs::write(&entry, fs::read_to_string(&entry)? + MACHINE_POOL)?;
    owner.runs_everywhere("pipeline", &package)
}

#[test]
#[ignore = "slow: needs PyTorch and transformers"]
fn transformers_runs_on_many_cpus() -> Result<()> {
    let Some(programs) = with_transformers(&Programs::beside_this_test()?) else {
        return Ok(());
    };
    let owner = Owner::new(&programs)?;
    tiny_models(&programs, Path::new(&owner.path("hub")), &["text"])?;
    let package = owner.import(&owner.path("hub/text"), "text", &["--no-onnx"])?;
    owner.runs_everywhere("text", &package)
}

#[test]
#[ignore = "slow: needs llama-server"]
fn gguf_runs_on_many_cpus() -> Result<()> {
    let Some(weights) = gguf(TINY) else {
        return Ok(());
    };
    let owner = Owner::new(&Programs::beside_this_test()?)?;
    // Labels keep the response short: these threads share a few real CPUs.
    let package = owner.import(&weights.to_string_lossy(), TINY, &["--labels=a,b"])?;
    owner.runs_everywhere(TINY, &package)
}

#[test]
#[ignore = "slow: downloads Python packages"]
fn the_converter_runs_on_many_cpus() -> Result<()> {
    let Some(packages) = prepared("FIELDMARK_MODULE") else {
        return Ok(());
    };
    let programs = Programs::beside_this_test()?;
    let owner = Owner::new(&programs)?;
    let cases = [
        (64, None),
        (256, None),
        (64, Some("--threads=64")),
        (256, Some("--threads=256")),
    ];
    let file = |index: usize| owner.path(&format!("{index}.joblib"));
    let mut python = python3(&programs)?;
    python.env("PYTHONPATH", packages).args(["-c", SAVE_MODELS]);
    let saved = python.args((0..cases.len()).map(file)).output()?;
    ensure!(saved.status.success(), "{saved:?}");
    cases
        .into_iter()
        .enumerate()
        .try_for_each(|(index, (cpus, threads))| {
            with_cpus(cpus, || {
                let package = owner.import(&file(index), &format!("model-{index}"), threads.as_slice())?;
                let manifest = fs::read_to_string(package.join("fieldmark.toml"))?;
                ensure!(manifest.contains(r#"labels = ["no", "yes"]"#), "{manifest}");
                Ok(())
            })
        })
}
