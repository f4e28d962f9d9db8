//! A classifier with a thousand names, as ImageNet has them: published, found by a peer, fetched and asked.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Node, NodeOptions, Participant, Programs, torchscript, until};
use serde_json::Value;

const LABELS: usize = 1000;
const FOUND_MAX: Duration = Duration::from_secs(30);

/// The class is the number that is asked.
const CODE: &str = "\
class Net(Module):
  __parameters__ = []
  __buffers__ = []
  def forward(self: __torch__.Net,
    x: Tensor) -> Tensor:
    classes = torch.arange(1000, dtype=6)
    return torch.neg(torch.abs(torch.sub(classes, x)))
";

fn labels() -> Vec<String> {
    (0..LABELS)
        .map(|n| format!("class {n}, {n:03} of a long name"))
        .collect()
}

fn package(folder: &Path) -> Result<()> {
    let manifest = format!(
        "[model]\nname = \"things\"\nversion = \"1.0.0\"\nruntime = \"torchscript\"\nartifact = \"model.pt\"\n\
         labels = {:?}\n\n[[input]]\nname = \"x\"\ndatatype = \"FP32\"\nshape = [-1, 1]\n\n\
         [[output]]\nname = \"scores\"\ndatatype = \"FP32\"\nshape = [-1, {LABELS}]\n",
        labels()
    );
    fs::create_dir(folder)?;
    torchscript(&folder.join("model.pt"), CODE)?;
    fs::write(folder.join("fieldmark.toml"), manifest)?;
    fs::write(folder.join("README.md"), "---\nlicense: mit\n---\n# Things\n")?;
    Ok(())
}

#[test]
#[ignore = "slow: waits for nodes"]
fn a_model_with_a_thousand_names_is_found_by_a_peer_and_answers_with_them() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (programs, nodes) = (Programs::beside_this_test()?, folder.path().join("nodes"));
    let ada = Participant::init(&programs, &nodes, "ada", &["provider"])?;
    let acme = Participant::init(&programs, &nodes, "acme", &["company"])?;
    let (first, ready) = Node::started(&ada, folder.path(), &NodeOptions::default())?;
    let bootstrap = ready.multiaddrs.clone();
    let joining = NodeOptions {
        bootstrap,
        ..NodeOptions::default()
    };
    let (second, _) = Node::started(&acme, folder.path(), &joining)?;
    let model = folder.path().join("things");
    package(&model)?;
    ada.ask(&["publish", &model.to_string_lossy()])?;
    // A list that leaves something out says so.
    for (limit, more) in [("0", true), ("1", false)] {
        let found = ada.ask(&["search", "--limit", limit])?;
        ensure!(found.get("more") == Some(&Value::Bool(more)), "{found}");
    }
    let shown = until("the model at the peer", FOUND_MAX, || {
        Ok(acme.ask(&["show", "things"]).ok())
    })?;
    let names = shown
        .get("labels")
        .and_then(Value::as_array)
        .context("it has labels")?;
    ensure!(
        names.iter().filter_map(Value::as_str).eq(labels()),
        "other labels: {names:?}"
    );
    acme.ask(&["pull", "things"])?;
    let question = folder.path().join("question.json");
    fs::write(&question, r#"{"x": [[7.0]]}"#)?;
    let answer = acme.ask(&["infer", "things", "--input", &question.to_string_lossy()])?;
    ensure!(
        answer.pointer("/outputs/0/data/7").and_then(Value::as_f64) == Some(0.0),
        "{answer}"
    );
    // What both hold outlives them.
    first.stop()?;
    second.stop()?;
    let (again, _) = Node::started(&ada, folder.path(), &NodeOptions::default())?;
    ada.ask(&["show", "things"])?;
    again.stop()
}
