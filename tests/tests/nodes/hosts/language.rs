//! A language model from its author's file to the clients and data of two companies.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Hosts, Programs, Running, SMOL_Q4, Server, TINY, gguf, or_skip, prepared};
use serde_json::Value;

use super::{FOUND_MAX, invite, newcomer};

/// On a machine that runs other tests as well.
const WORK_MAX: Duration = Duration::from_secs(600);
const KEY: &str = "a-key";
const QUESTIONS: &str = "question,answer\nWhat is the capital of France?,Paris\nWhat is 1 + 1?,2\n\
                         What is the capital of Italy?,Rome\nWhat colour is grass?,green\n";

#[test]
#[ignore = "slow: several hosts"]
fn a_language_model_is_published_then_asked_by_openais_client_and_compared_with_another() -> Result<()> {
    let (Some(weights), Some(other), Some(clients)) =
        (gguf(SMOL_Q4), gguf(TINY), prepared("FIELDMARK_CLIENTS"))
    else {
        return Ok(());
    };
    let Some(hosts) = or_skip(Hosts::new(&Programs::beside_this_test()?, 3)) else {
        return Ok(());
    };
    let [first, second, third] = hosts.first()?;
    let ada = first.init("ada", &["provider"])?;
    let _ada_node = Running::start(&ada)?;
    for (name, file) in [("smol-q4", &weights), ("tiny", &other)] {
        let (file, package) = (file.to_string_lossy(), first.folder().join(name));
        let package = package.to_string_lossy();
        ada.ask(&["import", "--from", &file, "--license", "apache-2.0", &package])?;
        ada.run_within(&["publish", &package], WORK_MAX)?.success()?;
    }
    let line = invite(&ada, &[])?;

    let (acme, _acme_node) = newcomer(second, "acme", &["company"], &line)?;
    acme.ask_until_found(&["show", "smol-q4"], FOUND_MAX, || Ok(()))?;
    acme.run_within(&["pull", "smol-q4"], WORK_MAX)?.success()?;
    let options = ["--home", &acme.data.to_string_lossy(), "--token", KEY];
    let server = Server::start(second.programs(), second.folder(), &["smol-q4"], &options)?;
    let mut client = fieldmark_tests::python3(second.programs())?;
    client.env("PYTHONPATH", clients);
    client.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("clients/chat.py"));
    let asked = client
        .args([&format!("http://{}/v1", server.http), "smol-q4", KEY])
        .output()?;
    let (said, complaint) = (
        String::from_utf8_lossy(&asked.stdout),
        String::from_utf8_lossy(&asked.stderr),
    );
    ensure!(asked.status.success(), "{complaint}\n{}", server.last_words());
    ensure!(said.contains("Paris"), "{said}");
    server.stop()?;

    let (globex, _globex_node) = newcomer(third, "globex", &["company"], &line)?;
    for name in ["smol-q4", "tiny"] {
        globex.ask_until_found(&["show", name], FOUND_MAX, || Ok(()))?;
        globex.run_within(&["pull", name], WORK_MAX)?.success()?;
    }
    let questions = third.folder().join("questions.csv");
    std::fs::write(&questions, QUESTIONS)?;
    let words = [
        "evaluate",
        "smol-q4",
        "tiny",
        // These models may never end a response.
        "--context=256",
        "--dataset",
        &questions.to_string_lossy(),
    ];
    let mut evaluate = globex.command(&words);
    let compared = evaluate
        .env("XDG_CACHE_HOME", third.folder().join("cache"))
        .output()?;
    ensure!(
        compared.status.success(),
        "{}",
        String::from_utf8_lossy(&compared.stderr)
    );
    let compared: Value = serde_json::from_slice(&compared.stdout)?;
    let models = compared["models"].as_array().context("no models")?;
    ensure!(models.len() == 2 && compared["records"] == 4, "{compared}");
    Ok(())
}
