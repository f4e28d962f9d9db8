//! A model behind Ollama, a GGUF release and an ONNX classifier on one leaderboard.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{COMPANIES, Consortium, LanguageServer, SMOL_Q4, TINY, TINY_Q4, gguf};
use rustix::thread::{CpuSet, sched_getcpu, sched_setaffinity};
use serde_json::Value;

use super::relay::{Sums, joined};
use super::{ACME, EXAMPLE, FIXTURES, TICKETS, at, evaluated, join, refused, row, write_tickets};
use crate::server::{Faulty, says};

/// With the value 1, SmolLM2 replaces the tiny models.
const REAL_MODELS: &str = "FIELDMARK_REAL_MODELS";
const INSTRUCTION: &str = "Which team handles this support ticket?";
const WRONG_DIGEST: &str = "0123456789abcdef";

/// Writes the tickets and the task, and publishes the classifier. `delivery` is the name of that label.
fn prepare(network: &Consortium, delivery: &str) -> Result<()> {
    let example = EXAMPLE.replace(",delivery\n", &format!(",{delivery}\n"));
    write_tickets(network, &example)?;
    let labels = example.lines().skip(1).filter_map(|line| line.rsplit(',').next());
    let labels = Vec::from_iter(labels.collect::<BTreeSet<_>>());
    let task = format!(
        "metric = 'accuracy'\nanswer = 'label'\nlabels = {labels:?}\n\
         prompt = \"{INSTRUCTION} Teams: {}.\\nTicket: {{{{ text }}}}\\nReply with the team only.\"\n\
         [parameters]\nmax_tokens = 24\nstop = ['.']\n",
        labels.join(", ")
    );
    fs::write(network.path("task.toml"), task)?;
    let (fixture, folder) = (Path::new(FIXTURES).join("tickets"), network.path("keywords"));
    fs::create_dir(&folder)?;
    for name in ["model.onnx", "tokenizer.json"] {
        fs::copy(fixture.join(name), folder.join(name))?;
    }
    let config = fs::read_to_string(fixture.join("config.json"))?;
    fs::write(folder.join("config.json"), config.replace("delivery", delivery))?;
    network.publish("keywords", &folder)
}

/// The digest that Ollama lists for a model.
fn digest(ollama: &LanguageServer, name: &str) -> Result<String> {
    let mut response = ureq::get(format!("http://{}/api/tags", ollama.address())).call()?;
    let tags: Value = serde_json::from_str(&response.body_mut().read_to_string()?)?;
    let digest = at(row(&tags, &format!("{name}:latest"))?, "/digest")?;
    Ok(digest.as_str().context("the digest is not a string")?.to_owned())
}

/// Compares a report with `evaluate` on these models: the records, the correct ones, and those on which two models differ.
fn compare(network: &Consortium, company: &str, sums: &Sums, models: &[String]) -> Result<()> {
    let dataset = format!("{company}.csv");
    let results = models
        .iter()
        .map(|model| evaluated(network, company, model, &dataset));
    let results = results.collect::<Result<Vec<_>>>()?;
    ensure!(results.iter().all(|own| own.len() == TICKETS), "{results:?}");
    let mut expected = vec![TICKETS];
    expected.extend(
        results
            .iter()
            .map(|own| own.values().filter(|is_correct| **is_correct).count()),
    );
    ensure!(
        !expected.contains(&0),
        "a model is never correct, which compares nothing: {expected:?}"
    );
    for (first, own) in results.iter().enumerate() {
        let differing = |other: &BTreeMap<_, _>| own.iter().zip(other).filter(|(a, b)| a != b).count();
        expected.extend(results.iter().skip(first + 1).map(differing));
    }
    println!(
        "{company}: evaluate {expected:?}, report {:?}, {}",
        sums.values, sums.counts
    );
    let expected: Vec<u64> = expected.into_iter().map(|count| count as u64).collect();
    ensure!(
        sums.values.starts_with(&expected),
        "evaluate has {expected:?}, the report {sums:?}"
    );
    Ok(())
}

fn check_board(network: &Consortium, external: &str) -> Result<()> {
    let board = network.board("tickets")?;
    ensure!(at(&board, "/contributors")? == 2, "{board}");
    ensure!(
        at(&board, "/prompt")?.to_string().contains(INSTRUCTION),
        "{board}"
    );
    let origin = "run by the contributors' own servers";
    for (name, origin) in [
        ("keywords@1.0.0", None),
        ("writer@1.0.0", None),
        (external, Some(origin)),
    ] {
        let row = row(&board, name)?;
        ensure!(row.get("origin").and_then(Value::as_str) == origin, "{row}");
        let mut metrics = at(row, "/metrics")?.as_array().into_iter().flatten();
        ensure!(metrics.any(|cell| cell["metric"] == "failure-rate"), "{row}");
    }
    network
        .run(ACME, "leaderboard tickets --html board.html")?
        .success()?;
    let page = fs::read_to_string(network.path("board.html"))?;
    ensure!(
        page.contains(INSTRUCTION) && page.contains("own servers"),
        "{page}"
    );
    for line in EXAMPLE.lines().skip(1) {
        // The longest part that HTML and CSV leave as it is.
        let part = line.split([',', '"', '\'', '&']).max_by_key(|part| part.len());
        let part = part.filter(|part| part.len() > 20 && page.contains(part));
        ensure!(part.is_none(), "the page shows {part:?}");
    }
    Ok(())
}

/// Restricts the commands that this thread starts to one CPU, so that their `llama-server` gets one thread. With a tiny model, several
/// threads spend most of their time waiting for each other.
fn use_one_cpu() -> Result<()> {
    let mut cpus = CpuSet::new();
    cpus.set(sched_getcpu());
    Ok(sched_setaffinity(None, &cpus)?)
}

#[test]
#[ignore = "slow: waits for nodes"]
fn private_reports_show_where_a_prompted_model_fails() -> Result<()> {
    let (network, server) = (Consortium::start()?, Faulty::start(|_, _| says("billing")));
    let task = "metric = 'accuracy'\nanswer = 'label'\nlabels = ['billing', 'delivery']\nprompt = 'Which team? {{ text }}'\n";
    fs::write(network.path("task.toml"), task)?;
    let keys = "models = ['external:smol']\ntask = 'task.toml'\nconditions = true\nrecords_max = 400\nwindow_seconds = 600\n\
        [[pin]]\nmodel = 'external:smol'";
    network.create("tickets", keys)?;
    let long = "The parcel has not arrived. ".repeat(10);
    let pair = |id| format!("a{id},{id} Wrong invoice.,billing\nb{id},{id} {long},delivery\n");
    let rows = String::from_iter((0..200).map(pair));
    fs::write(network.path("rows.csv"), format!("id,text,label\n{rows}"))?;
    let line = format!(
        "challenge join tickets --trust-models --dataset rows.csv --endpoint {}",
        server.url()
    );
    for company in COMPANIES {
        network.run(company, &line)?.success()?;
    }
    let findings = at(&network.board("tickets")?, "/models/0/findings")?.to_string();
    for condition in ["texts of 200 to under 800 characters", "true class 'delivery'"] {
        ensure!(findings.contains(condition), "{findings}");
    }
    Ok(())
}

#[test]
#[ignore = "slow: real language models"]
fn three_kinds_of_model_share_a_leaderboard_with_the_results_of_evaluate() -> Result<()> {
    // The tiny models say "The capital of France is Paris.", which is correct for some tickets once that is a label.
    let (served, released, delivery) = match std::env::var(REAL_MODELS).as_deref() {
        Ok("1") => (SMOL_Q4, SMOL_Q4, "delivery"),
        _ => (TINY_Q4, TINY, "Paris"),
    };
    let (Some(ollama), Some(weights)) = (LanguageServer::ollama()?, gguf(released)) else {
        return Ok(());
    };
    let network = Consortium::start()?;
    prepare(&network, delivery)?;
    network.publish("writer", &weights)?;
    let (external, digest) = (format!("ollama:{served}"), digest(&ollama, served)?);
    for (name, digest) in [("tickets", digest.as_str()), ("other-weights", WRONG_DIGEST)] {
        let keys = format!(
            "models = ['keywords', 'writer', '{external}']\ntask = 'task.toml'\nrecords_max = {TICKETS}\n\
             window_seconds = 3600\n[[pin]]\nmodel = '{external}'\ndigest = '{digest}'"
        );
        network.create(name, &keys)?;
    }
    let endpoint = format!("--endpoint {}", ollama.address());
    let trusted = format!("--trust-models {endpoint}");
    refused(&network, ACME, &join(ACME, "tickets", ""), &["--trust-models"])?;
    let digests = [&WRONG_DIGEST[..12], &digest[..12]];
    refused(&network, ACME, &join(ACME, "other-weights", &trusted), &digests)?;

    if released == TINY {
        use_one_cpu()?;
    }
    for company in COMPANIES {
        let (sums, _) = joined(&network, company, &join(company, "tickets", &trusted))?;
        let columns = sums.counts["models"].as_array().context("no models")?.iter();
        let arguments = columns.map(|column| match column["model"].as_str() {
            Some("keywords@1.0.0") => "keywords".to_owned(),
            Some("writer@1.0.0") => "writer --task task.toml".to_owned(),
            _ => format!("{served} --task task.toml {endpoint}"),
        });
        compare(&network, company, &sums, &arguments.collect::<Vec<_>>())?;
        assert_eq!(network.charges(company)?, 1);
    }
    check_board(&network, &external)
}
