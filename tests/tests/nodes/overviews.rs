//! `show` for models, tasks and publishers on real nodes. `hosts/hub.rs` runs the lines for transformers and Ollama.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_node_core::views::board::Fixed;
use fieldmark_tests::{
    COMPANIES, CommandOutput, Consortium, Node, NodeOptions, OPERATOR, Participant, answer,
    two_class_package, until,
};
use serde_json::{Value, json};

use crate::modes::{at, join, mentions, with_classifier};

const LIMIT: Duration = Duration::from_secs(60);
const LICENSE: &str = "For use in one hospital.\n";
/// A restricted file that is also a valid model card.
const SECRET: &str = "---\nlicense: mit\n---\n# Notes\n\nThe recipe uses quokkas.\n";

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn found(one: &Participant, line: &str) -> Result<Value> {
    one.ask_until_found(&words(line), LIMIT, || Ok(()))
}

/// Runs a command without `--json`.
fn printed(one: &Participant, line: &str) -> Result<CommandOutput> {
    let mut command = one.programs().fieldmark();
    command.args(words(line)).arg("--home").arg(&one.data);
    answer(one.programs(), command, LIMIT)
}

/// The arguments of a `fieldmark` command among a model's download steps.
fn step(model: &Value, kind: &str) -> Result<String> {
    let mut steps = at(model, "/fetch/steps")?.as_array().into_iter().flatten();
    let step = steps.find(|step| step["kind"] == kind).context("no such step")?;
    let line = at(step, "/lines/0")?
        .as_str()
        .and_then(|line| line.strip_prefix("fieldmark "));
    Ok(line.context("not a command")?.to_owned())
}

/// Publishes version 1.1.0 of `keywords`, whose card states a task, and has the companies pull it.
fn publish_with_a_task(network: &Consortium) -> Result<()> {
    for (file, old, new) in [
        ("fieldmark.toml", "1.0.0", "1.1.0"),
        ("README.md", "# pipeline_tag: image-", "pipeline_tag: text-"),
    ] {
        let path = network.path("packages/keywords").join(file);
        fs::write(&path, fs::read_to_string(&path)?.replace(old, new))?;
    }
    network.ask(OPERATOR, "publish packages/keywords")?;
    for company in COMPANIES {
        found(network.people.named(company)?, "pull keywords@1.1.0")?;
    }
    Ok(())
}

#[test]
#[ignore = "slow: waits for nodes"]
fn a_buyer_sees_field_results_cards_and_namesakes_and_fetches_by_the_printed_lines() -> Result<()> {
    let mut network = with_classifier()?;
    let lab = network.people.named(OPERATOR)?.clone();
    publish_with_a_task(&network)?;
    let package = two_class_package(&network.path("packages"), "tumour-net")?;
    let card = "---\nlicense: other\nlicense_name: eula\npipeline_tag: tabular-classification\n---\n# Tumours\n\nReads scans.\n\nAvoid wombats.\n";
    for (file, text) in [("README.md", card), ("LICENSE", LICENSE), ("notes.md", SECRET)] {
        fs::write(package.join(file), text)?;
    }
    network.ask(OPERATOR, "publish packages/tumour-net --access request")?;
    network.create(
        "tickets",
        "models = ['keywords']\nrecords_max = 100\nwindow_seconds = 3600",
    )?;
    let model = network.ask(COMPANIES[0], "show keywords")?;
    assert_eq!(model["open_challenges"][0]["challenge"]["name"], "tickets");
    let versions = [0, 1].map(|at| {
        json!([
            model["versions"][at]["version"],
            model["versions"][at]["is_latest"]
        ])
    });
    assert_eq!(json!(versions), json!([["1.1.0", true], ["1.0.0", false]]));
    for company in COMPANIES {
        network.ask(company, &join(company, "tickets", "--trust-models"))?;
    }
    // Noise hides the score of 200 records with probability below 1e-9 (12σ).
    let board = network.board("tickets")?;

    // A newcomer of the same name follows the printed lines.
    let buyer = Participant::init(lab.programs(), &network.path("newcomer"), OPERATOR, &["provider"])?;
    buyer.ask(&words(&step(&model, "join")?))?;
    assert_eq!(step(&model, "node")?, "node run");
    let options = NodeOptions {
        pages: true,
        ..NodeOptions::default()
    };
    let (node, ready) = Node::started(&buyer, &network.path("newcomer"), &options)?;
    found(&buyer, &step(&model, "pull")?)?;
    field_results_need_trust(&buyer, &board)?;
    cards_come_without_weights(&buyer, &lab)?;
    namesakes_are_distinguished(&network, &buyer, &lab)?;
    pages_do_not_reveal_a_customer(&network, &buyer, &ready.pages.context("no pages")?)?;

    // The newcomer lists the restricted file as its README while the publisher is offline, and then leaves.
    let before = network.nodes.kill(OPERATOR)?;
    let bait = two_class_package(&network.path("newcomer"), "bait")?;
    fs::write(bait.join("README.md"), SECRET)?;
    let bait = bait.to_string_lossy();
    buyer.ask(&["publish", &bait, "--confirm-redistribution", "--access", "public"])?;
    let shown = found(network.people.named(COMPANIES[0])?, "show bait")?;
    assert_eq!(shown["card_status"], "present");
    node.stop()?;
    network.nodes.restart(&lab, &before)?;
    let shown = found(&lab, "show bait")?;
    assert_eq!(
        (&shown["card_status"], &shown["card_text"]),
        (&json!("unreachable"), &Value::Null)
    );
    Ok(())
}

fn field_results_need_trust(buyer: &Participant, board: &Value) -> Result<()> {
    let left_out = until("the untrusted leaderboard", LIMIT, || {
        let model = buyer.ask(&["show", "keywords"])?;
        Ok((at(&model, "/untrusted/count")? == 1).then_some(model))
    })?;
    assert_eq!(at(&left_out, "/results")?, &json!([]));
    let command = at(&left_out, "/untrusted/command")?
        .as_str()
        .context("no command")?;
    mentions(
        &printed(buyer, "show keywords")?,
        &["1 leaderboard is left out", command],
    )?;
    buyer.ask(&words(command.trim_start_matches("fieldmark ")))?;

    let model = buyer.ask(&["show", "keywords"])?;
    let [value, lo, hi] = ["score", "lo", "hi"].map(|key| board.pointer(&format!("/models/0/{key}")));
    let score = json!({"value": value, "lo": lo, "hi": hi});
    assert_eq!(at(&model, "/results/0/evidence/score")?, &score);
    assert_eq!(at(&model, "/untrusted/count")?, 0);
    let shown = format!(
        "{} [",
        serde_json::from_value::<Fixed>(value.context("no score")?.clone())?
    );
    let expected = ["Leaderboard tickets", "2 companies", "1 of 1", &shown];
    mentions(&printed(buyer, "show keywords")?, &expected)?;
    mentions(&printed(buyer, "show --task text-classification")?, &expected)?;
    // One version's card states the task, and the other's is inferred.
    let first =
        json!({"task": "text-classification", "releases": 2, "leaderboards": 1, "open_challenges": 0});
    assert_eq!(at(&buyer.ask(&["show", "--task"])?, "/tasks/0")?, &first);
    assert_eq!(buyer.run(&["show", "--task", "juggling"])?.code, Some(3));
    Ok(())
}

fn cards_come_without_weights(buyer: &Participant, lab: &Participant) -> Result<()> {
    // Only the card has this word, and nothing has asked for the card yet.
    until("the card to be indexed", LIMIT, || {
        Ok((at(&buyer.ask(&["search", "wombats"])?, "/total")? == 1).then_some(()))
    })?;
    let model = buyer.ask(&["show", "tumour-net"])?;
    assert_eq!(
        at(&model, "/card_text")?,
        "# Tumours\n\nReads scans.\n\nAvoid wombats."
    );
    assert_eq!(at(&model, "/terms/license_text")?, LICENSE);
    assert_eq!(at(&model, "/held_bytes")?, 0);
    buyer.ask(&words(&step(&model, "request")?))?;
    lab.ask(&["access", "grant", "tumour-net", &buyer.identity])?;
    buyer.ask(&words(&format!("{} --wait 60", step(&model, "request")?)))?;
    buyer.ask(&words(&step(&model, "pull")?))?;
    ensure!(step(&buyer.ask(&["show", "tumour-net"])?, "request").is_err());
    Ok(())
}

fn namesakes_are_distinguished(network: &Consortium, buyer: &Participant, lab: &Participant) -> Result<()> {
    let acme = network.people.named(COMPANIES[0])?;
    let [known, new] = [lab, buyer].map(|one| one.identity.chars().take(20).collect::<String>());
    let issue = buyer.ask(&["issue", "open", "keywords", "--title", "Slow"])?;
    found(
        acme,
        &format!("issue show {}", at(&issue, "/issue")?.as_str().context("no id")?),
    )?;
    let (trusted, stranger) = (
        format!("lab ({known}): trusted by you; first seen"),
        format!("lab ({new}): first seen"),
    );
    let refused = printed(acme, "show --vendor lab")?;
    assert_eq!(refused.code, Some(1));
    mentions(
        &refused,
        &["several identities are called 'lab'", &trusted, &stranger],
    )?;
    for (line, code) in [("trust add lab --yes", 2), ("endorse lab", 1)] {
        let refused = printed(acme, line)?;
        assert_eq!(refused.code, Some(code));
        mentions(&refused, &[&trusted, &stranger])?;
    }
    mentions(&printed(acme, "issue list keywords")?, &[&stranger])?;
    for line in [
        "challenge list",
        "challenge show tickets",
        "leaderboard tickets",
        "show keywords",
    ] {
        mentions(&printed(acme, line)?, &[&trusted])?;
    }
    let publisher = printed(acme, &format!("show --vendor {known}"))?;
    mentions(
        &publisher,
        &["2 models in 3 releases", "tumour-net@1.0.0", &stranger],
    )?;

    network.ask(OPERATOR, &format!("endorse {new}"))?;
    let endorsed = format!("lab ({new}, endorsed by lab ({known}))");
    until("the endorsement", LIMIT, || {
        Ok(printed(acme, "show keywords")?
            .stdout
            .contains(&endorsed)
            .then_some(()))
    })?;
    let policy = acme.ask(&["trust", "add", "--vendor", &new])?;
    assert_eq!(at(&policy, "/authors")?, &json!([buyer.identity]));
    Ok(())
}

/// A name that two publishers use is ambiguous for visitors, although it means the downloaded release to the customer.
fn pages_do_not_reveal_a_customer(network: &Consortium, buyer: &Participant, pages: &str) -> Result<()> {
    let stranger = network.people.named("two")?;
    let package = two_class_package(&network.path("two"), "tumour-net")?;
    stranger.ask(&["publish", &package.to_string_lossy()])?;
    found(buyer, &format!("show {}/tumour-net", stranger.identity))?;
    assert_eq!(at(&buyer.ask(&["show", "tumour-net"])?, "/access")?, "request");
    let agent = ureq::Agent::config_builder()
        .http_status_as_error(false)
        .proxy(None)
        .build()
        .new_agent();
    for path in ["", "/feed.atom", "/issues.json", "/live"] {
        let response = agent
            .get(format!("http://{pages}/models/tumour-net{path}"))
            .call()?;
        ensure!(!response.status().is_success(), "{path}");
    }
    let by_author = format!("http://{pages}/models/{}/tumour-net", stranger.identity);
    assert_eq!(agent.get(by_author).call()?.status(), 200);
    Ok(())
}
