//! Search in a small network: cards, filters, field evidence and namesakes, through the command line, HTTP and Python.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{COMPANIES, Consortium, Node, NodeOptions, OPERATOR, Participant, Programs, until};
use serde_json::{Value, json};

use crate::modes::{at, mentions};

const ACME: &str = COMPANIES[0];
const FOUND_MAX: Duration = Duration::from_secs(60);
const TICKETS: &str = include_str!("../../../cli/src/commands/evaluate/tickets.csv");
const FIXTURE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/tickets");

const SCRIPT: &str = "
import json, sys, fieldmark
node = fieldmark.Node(sys.argv[1])
print(json.dumps(list(node.search(task='text-classification', license=['apache-2.0', 'mit'], fits=True, sort='field'))))
assert [row['model'] for row in node.search('zebra', language='de', size_max='1GB', access='public')] == ['router@1.0.0']
assert len(node.search('--zebra-crossing', runtime='gguf')) == 0
";

/// Publishes the ticket classifier with a card. Only the summary, its first paragraph, is in the release's record.
fn publish(who: &Participant, package: &Path, header: &str, details: &str) -> Result<()> {
    let path = package.to_string_lossy();
    who.ask(&["import", &path, "--license", "mit", "--from", FIXTURE])?;
    let card =
        format!("---\n{header}\npipeline_tag: text-classification\n---\nRoutes tickets.\n\n{details}\n");
    fs::write(package.join("README.md"), card)?;
    who.ask(&["publish", &path]).map(drop)
}

/// One field of every result.
fn column(found: &Value, pointer: &str) -> Result<Vec<Value>> {
    let rows = at(found, "/releases")?.as_array().context("no releases")?;
    rows.iter().map(|row| at(row, pointer).cloned()).collect()
}

fn http(network: &Consortium, query: &str) -> Result<(u16, Value)> {
    let token = fs::read_to_string(network.people.named(ACME)?.data.join("api-token"))?;
    let url = format!("http://{}/api/v1/releases?{query}", network.nodes.of(ACME)?.1.api);
    let request = crate::sources::agent().get(url);
    let response = request
        .header("authorization", format!("Bearer {}", token.trim()))
        .call()?;
    Ok((response.status().as_u16(), response.into_body().read_json()?))
}

/// Runs a challenge on two of the models, and returns its leaderboard.
fn challenge(network: &Consortium) -> Result<Value> {
    network.create(
        "tickets",
        "models = ['keywords', 'phrases']\nrecords_max = 200\nwindow_seconds = 86400",
    )?;
    fs::write(network.path("tickets.csv"), TICKETS)?;
    for company in COMPANIES {
        network.ask(
            company,
            "challenge join tickets --dataset tickets.csv --trust-models",
        )?;
    }
    // Noise hides the scores of 240 records with probability below 1e-9 (12σ). Either model may come first.
    network.board("tickets")
}

#[test]
#[ignore = "slow: waits for nodes"]
fn cards_filters_and_field_evidence_are_the_same_in_the_cli_http_and_python() -> Result<()> {
    let (network, programs) = (Consortium::start()?, Programs::beside_this_test()?);
    let operator = network.people.named(OPERATOR)?;
    publish(
        operator,
        &network.path("keywords"),
        "license: apache-2.0",
        "Counts words.",
    )?;
    publish(
        operator,
        &network.path("phrases"),
        "license: mit",
        "Counts phrases.",
    )?;
    publish(
        operator,
        &network.path("router"),
        "license: mit\nlanguage: de",
        "Tested at a zebra crossing.",
    )?;
    // The publisher finds the card at once, and another node does without pulling the model.
    assert_eq!(
        column(&network.ask(OPERATOR, "search zebra")?, "/name")?,
        ["router"]
    );
    let found = until("the card at another node", FOUND_MAX, || {
        let found = network.ask(ACME, "search zebra crossing --language de")?;
        Ok((found["total"] == 1).then_some(found))
    })?;
    assert_eq!(column(&found, "/whole")?, [false]);
    let board = challenge(&network)?;

    a_newer_namesake_is_listed_last(&network, &programs)?;

    let line = "search --task text-classification --license apache-2.0,mit --fits --sort field";
    let grouped = network.ask(ACME, line)?;
    assert_eq!(column(&grouped, "/id")?.len(), 3);
    assert_eq!(at(&grouped, "/groups/0/count")?, 2);
    assert_eq!(
        at(&grouped, "/groups/1")?,
        &json!({ "leaderboard": null, "count": 1 })
    );
    let evidence = at(&grouped, "/releases/0/evidence/0")?;
    let name = at(&grouped, "/releases/0/name")?.as_str().context("no name")?;
    let row = crate::modes::row(&board, &format!("{name}@1.0.0"))?;
    assert_eq!(
        (&evidence["rank"], &evidence["score"]["value"]),
        (&json!(1), &row["score"])
    );
    assert_eq!(at(evidence, "/leaderboard/contributors")?, 2);
    same_over_http(&network, &grouped)?;
    same_in_python(&network, &programs, &grouped)?;
    let refused = network.run(ACME, "search --size-max 7B")?;
    ensure!(refused.code.is_some_and(|code| code != 0), "{refused:?}");
    mentions(&refused, &["invalid size '7B'", "500MB"])
}

fn a_newer_namesake_is_listed_last(network: &Consortium, programs: &Programs) -> Result<()> {
    let operator = network.people.named(OPERATOR)?;
    let newcomer = Participant::init(programs, &network.path("others"), OPERATOR, &["provider"])?;
    let joining = NodeOptions {
        bootstrap: network.nodes.of(ACME)?.1.multiaddrs.clone(),
        ..NodeOptions::default()
    };
    let _node = Node::started(&newcomer, &network.path("others"), &joining)?;
    publish(
        &newcomer,
        &network.path("others/keywords"),
        "license: cc-by-nc-4.0",
        "The best.",
    )?;
    let all = until("the newcomer's release", FOUND_MAX, || {
        let found = network.ask(ACME, "search")?;
        Ok((at(&found, "/total")? == 4).then_some(found))
    })?;
    let (known, new) = (operator.identity.as_str(), newcomer.identity.as_str());
    assert_eq!(column(&all, "/author")?, [known, known, known, new]);
    assert_eq!(at(&all, "/releases/0/evidence/0/rank")?, 1);
    assert_eq!(column(&all, "/publisher/name_is_shared")?, [true; 4]);
    let fingerprint = new.get(..20).context("a short key")?;
    let by_fingerprint = network.ask(ACME, &format!("search --vendor {fingerprint}"))?;
    assert_eq!(column(&by_fingerprint, "/license")?, ["cc-by-nc-4.0"]);
    is_printed(network, programs, [known, new])
}

fn is_printed(network: &Consortium, programs: &Programs, publishers: [&str; 2]) -> Result<()> {
    for sort in ["relevance", "field"] {
        let mut command = programs.fieldmark();
        command.args(["search", "--sort", sort, "--home"]);
        let text = String::from_utf8(command.arg(&network.people.named(ACME)?.data).output()?.stdout)?;
        let phrases = [
            "Leaderboard tickets by lab (",
            "2 companies",
            "score [95% CI]",
            "trusted by you",
            "first seen",
        ];
        let fingerprints = publishers.iter().filter_map(|key| key.get(..20));
        ensure!(
            fingerprints.chain(phrases).all(|phrase| text.contains(phrase)),
            "{text}"
        );
    }
    Ok(())
}

fn same_over_http(network: &Consortium, grouped: &Value) -> Result<()> {
    let (_, found) = http(
        network,
        "task=text-classification&license=apache-2.0,mit&fits=true&sort=field",
    )?;
    assert_eq!(column(&found, "/id")?, column(grouped, "/id")?);
    assert_eq!(
        at(&found, "/releases/0/evidence")?,
        at(grouped, "/releases/0/evidence")?
    );
    let (_, page) = http(network, "text=tickets&tag=&limit=1")?;
    assert_eq!(
        (at(&page, "/more")?, at(&page, "/total")?),
        (&json!(true), &json!(4))
    );
    for query in ["runtime=jax", "sort=best", "limit=-1"] {
        assert_eq!(http(network, query)?.0, 400, "{query}");
    }
    Ok(())
}

fn same_in_python(network: &Consortium, programs: &Programs, grouped: &Value) -> Result<()> {
    let directory = network.path("python");
    let mut python = crate::python::python(programs, &directory, &directory)?;
    let output = python
        .args(["-c", SCRIPT])
        .arg(&network.people.named(ACME)?.data)
        .output()?;
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let rows = json!({ "releases": serde_json::from_slice::<Value>(&output.stdout)? });
    assert_eq!(column(&rows, "/release")?, column(grouped, "/id")?);
    assert_eq!(
        column(&rows, "/leaderboard")?,
        [json!("tickets"), json!("tickets"), Value::Null]
    );
    assert_eq!(
        at(&rows, "/releases/0/hi")?,
        at(grouped, "/releases/0/evidence/0/score/hi")?
    );
    Ok(())
}
