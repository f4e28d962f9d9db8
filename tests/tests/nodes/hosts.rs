//! The product on several hosts, each knowing one invite and nothing else: no flag, no setting, no address typed.
//!
//! What this guards: addresses that are good on their own machine only; a network that ends with the node through which
//! it met; models of a laptop that nobody can dial; people behind routers who do not find each other; downloads that do not outlive an address or a power failure.
//!
//! The hosts are network namespaces (`fieldmark_tests::Hosts`). Where this machine does not allow them, the tests say
//! so and pass.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Host, Participant, Running};
use serde_json::{Value, json};

mod challenge;
mod language;
mod reach;
pub(crate) mod released;
mod routers;
mod tours;
mod transfer;

/// How long news may take to reach another host.
const FOUND_MAX: Duration = Duration::from_secs(60);

/// An ONNX model whose scores are its two inputs: the larger one decides the class.
const ONNX: &[u8] = b"\x08\x08:K\x0a\x15\x0a\x01x\x12\x06scores\x22\x08Identity\x12\x01gZ\x14\x0a\x01x\x12\x0f\x0a\x0d\x08\x01\x12\x09\x0a\x03\x12\x01n\x0a\x02\x08\x02b\x19\x0a\x06scores\x12\x0f\x0a\x0d\x08\x01\x12\x09\x0a\x03\x12\x01n\x0a\x02\x08\x02B\x04\x0a\x00\x10\x0d";

/// Writes a package of a classifier of two numbers.
pub(crate) fn model(folder: &Path, name: &str) -> Result<PathBuf> {
    let package = folder.join(name);
    fs::create_dir_all(&package)?;
    fs::write(package.join("model.onnx"), ONNX)?;
    let manifest = format!(
        "[model]\nname = \"{name}\"\nversion = \"1.0.0\"\nruntime = \"onnx\"\nartifact = \"model.onnx\"\n\
         labels = [\"left\", \"right\"]\n\n[[input]]\nname = \"x\"\ndatatype = \"FP32\"\nshape = [-1, 2]\n\n\
         [[output]]\nname = \"scores\"\ndatatype = \"FP32\"\nshape = [-1, 2]\n\n[sample]\nfile = \"sample.json\"\n"
    );
    fs::write(package.join("fieldmark.toml"), manifest)?;
    fs::write(package.join("sample.json"), r#"{"x": [[0.25, 0.75]]}"#)?;
    fs::write(
        package.join("README.md"),
        "---\nlicense: mit\n---\n# Sides\n\nThe larger one wins.\n",
    )?;
    Ok(package)
}

/// Publishes a small model from this host.
fn publish(host: &Host, author: &Participant, name: &str) -> Result<()> {
    author.ask(&["publish", &model(host.folder(), name)?.to_string_lossy()])?;
    Ok(())
}

/// Has somebody hear of a model, pull it and ask it.
fn pull_and_ask(host: &Host, one: &Participant, name: &str) -> Result<()> {
    one.ask_until_found(&["show", name], FOUND_MAX, || Ok(()))?;
    one.ask(&["pull", name])?;
    let question = host.folder().join("question.json");
    fs::write(&question, r#"{"x": [[3.0, 7.0]]}"#)?;
    let answer = one.ask(&["infer", name, "--input", &question.to_string_lossy()])?;
    ensure!(
        answer.pointer("/outputs/0/data") == Some(&json!([3.0, 7.0])),
        "{answer}"
    );
    Ok(())
}

/// The line that somebody hands to others.
fn invite(one: &Participant, words: &[&str]) -> Result<String> {
    let made = one.ask(&[&["invite"], words].concat())?;
    let line = made.get("invite").and_then(Value::as_str);
    Ok(line.with_context(|| format!("no invite in {made}"))?.to_owned())
}

/// Somebody new on a host, who knows one invite, and their node.
fn newcomer(host: &Host, name: &str, roles: &[&str], invite: &str) -> Result<(Participant, Running)> {
    let one = host.init(name, roles)?;
    one.ask(&["join", invite])?;
    let node = Running::start(&one)?;
    Ok((one, node))
}
