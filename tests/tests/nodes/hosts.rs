//! The product on several hosts, each knowing one invite and nothing else: no flag, no setting, no address typed.
//!
//! What this guards: addresses that are good on their own machine only; a network that ends with the node through which
//! it met; models of a laptop that nobody can dial; people behind routers who do not find each other; downloads that do not outlive an address or a power failure.
//!
//! The hosts are network namespaces (`fieldmark_tests::Hosts`). Where this machine does not allow them, the tests say
//! so and pass.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Host, Participant, Running, two_class_package as model};
use serde_json::{Value, json};

mod challenge;
mod hub;
mod language;
mod marketplace;
mod pilot;
mod proxied;
mod reach;
mod replicas;
mod restricted;
mod routers;
mod sharing;
mod shell;
mod tours;
mod transfer;

/// How long news may take to reach another host.
const FOUND_MAX: Duration = Duration::from_secs(60);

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
pub(crate) fn invite(one: &Participant, words: &[&str]) -> Result<String> {
    let made = one.ask(&[&["invite"], words].concat())?;
    let line = made.get("invite").and_then(Value::as_str);
    Ok(line.with_context(|| format!("no invite in {made}"))?.to_owned())
}

/// Somebody new on a host, who knows one invite, and their node.
pub(crate) fn newcomer(
    host: &Host,
    name: &str,
    roles: &[&str],
    invite: &str,
) -> Result<(Participant, Running)> {
    let one = host.init(name, roles)?;
    one.ask(&["join", invite])?;
    let node = Running::start(&one)?;
    Ok((one, node))
}
