//! Ordinary commands must not fill a leaderboard with made-up reports, take its name or take it back.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{
    COMPANIES, Consortium, Node, NodeOptions, OPERATOR, Participant, two_class_package, until,
};
use serde_json::{Value, json};

const LIMIT: Duration = Duration::from_secs(60);
const READER: &str = "acme";
const STRANGER: &str = "globex";
const KEYS: &str = "models = ['sides']\nrecords_max = 200\nwindow_seconds = 120";

fn at<'v>(value: &'v Value, pointer: &str) -> &'v Value {
    value.pointer(pointer).unwrap_or(&Value::Null)
}

/// The reader's leaderboard, as text.
fn printed(network: &Consortium, name: &str) -> Result<String> {
    let reader = network.people.named(READER)?;
    let mut command = reader.programs().fieldmark();
    command
        .arg("--home")
        .arg(&reader.data)
        .args(["leaderboard", name]);
    let output = fieldmark_tests::answer(reader.programs(), command, LIMIT)?.success()?;
    Ok(output.stdout + &output.stderr)
}

fn released(network: &Consortium, name: &str) -> Result<Value> {
    for company in COMPANIES {
        network.ask(company, &format!("challenge join {name} --dataset sides"))?;
    }
    network.board(name)
}

#[test]
#[ignore = "slow: waits for windows"]
fn a_leaderboard_cannot_be_filled_unnoticed_lose_its_name_or_be_taken_back() -> Result<()> {
    let mut network = Consortium::start()?;
    two_class_package(&network.path("packages"), "sides")?;
    network.publish_package("sides")?;
    let rows = String::from_iter((0..200).map(|number| format!("r{number},right,0.5,9.5\n")));
    fs::write(
        network.path("sides.csv"),
        format!("record_id,label,x0,x1\n{rows}"),
    )?;
    for company in COMPANIES {
        network.ask(company, "data add sides.csv --name sides --budget 8")?;
    }
    open_and_early_is_warned_of_and_marked(&network)?;
    network.create("tills", KEYS)?;
    let board = released(&network, "tills")?;
    an_aborted_window_is_listed(&network)?;
    the_name_stays(&network, &board)?;
    the_result_stays(&mut network, &board)
}

fn open_and_early_is_warned_of_and_marked(network: &Consortium) -> Result<()> {
    network.draft("open", KEYS)?;
    let file = network.path("open.toml");
    let listed = fs::read_to_string(&file)?;
    let open = Vec::from_iter(listed.lines().filter(|line| !line.starts_with("eligible"))).join("\n");
    fs::write(&file, &open)?;
    let operator = network.people.named(OPERATOR)?;
    let created = operator.ask_until_found(
        &["challenge", "create", &file.to_string_lossy()],
        LIMIT,
        || Ok(()),
    )?;
    let output = at(&created, "/notes").to_string();
    for words in ["reports_expected", "eligible", "allow_open_early_close"] {
        ensure!(output.contains(words), "no '{words}' in {output}");
    }
    for company in COMPANIES {
        let company = network.people.named(company)?;
        company.ask_until_found(&["challenge", "show", "open"], LIMIT, || Ok(()))?;
    }
    let board = released(network, "open")?;
    ensure!(*at(&board, "/publication/open_early_close") == true, "{board}");
    let text = printed(network, "open")?;
    let warning = text.find("one party could have sent every report");
    ensure!(warning.is_some() && warning < text.find("sides@1.0.0"), "{text}");
    fs::write(&file, format!("allow_open_early_close = true\n{open}"))?;
    let accepted = network.ask(OPERATOR, "challenge create open.toml")?;
    ensure!(!accepted.to_string().contains("made-up"), "{accepted}");
    Ok(())
}

fn an_aborted_window_is_listed(network: &Consortium) -> Result<()> {
    network.ask(OPERATOR, "challenge next tills")?;
    network.ask(OPERATOR, "challenge abort tills-w1 --reason mistake")?;
    until("the aborted window on the first leaderboard", LIMIT, || {
        Ok(printed(network, "tills")?
            .contains("tills-w1 (aborted)")
            .then_some(()))
    })
}

fn the_name_stays(network: &Consortium, board: &Value) -> Result<()> {
    network.ask(STRANGER, "challenge create tills.toml")?;
    let reader = network.people.named(READER)?;
    let theirs = reader.ask_until_found(&["leaderboard", "globex/tills"], LIMIT, || Ok(()))?;
    ensure!(at(&theirs, "/challenge") != at(board, "/challenge"), "{theirs}");
    for name in ["tills", "lab/tills"] {
        let found = reader.ask(&["leaderboard", name])?;
        ensure!(found == *board, "{name}: {found}");
    }
    Ok(())
}

/// The second aggregator restores its identity elsewhere, and revokes everything that its node signed.
fn the_result_stays(network: &mut Consortium, board: &Value) -> Result<()> {
    let status = network.ask("two", "status")?;
    let key = at(&status, "/node_key").as_str().context("no node key")?;
    let (backup, secret) = (network.path("two.backup"), network.path("secret"));
    fs::write(&secret, "only for this test\n")?;
    let (backup, secret) = (backup.to_string_lossy(), secret.to_string_lossy());
    let with_secret = |action| [action, &*backup, "--passphrase-file", &*secret];
    network.people.named("two")?.ask(&with_secret("backup"))?;
    network.nodes.kill("two")?;
    let joining = NodeOptions {
        bootstrap: network.nodes.of(OPERATOR)?.1.multiaddrs.clone(),
        ..NodeOptions::default()
    };
    let restored = network.people.named("two")?.with_data(&network.path("restored"));
    restored.ask(&with_secret("restore"))?;
    let _restored = Node::started(&restored, &network.path(""), &joining)?;
    let revoke = [
        "identity",
        "revoke",
        key,
        "--records",
        "0",
        "--reason",
        "laptop lost",
    ];
    until("the revocation", LIMIT, || Ok(restored.ask(&revoke).ok()))?;

    let read = |reader: &Participant| {
        until("the result with its revoked key", LIMIT, || {
            let found = reader.ask(&["leaderboard", "lab/tills"]).unwrap_or_default();
            let state = ["/committee/1/key_invalid", "/trusted"].map(|pointer| at(&found, pointer));
            Ok((state == [&json!(true); 2] && at(&found, "/phase") == "released").then_some(found))
        })
    };
    let reader = network.people.named(READER)?;
    let after = read(reader)?;
    ensure!(at(&after, "/models") == at(board, "/models"), "{after}");
    let text = printed(network, "tills")?;
    ensure!(
        text.contains("revoked") && !text.contains("Unconfirmed"),
        "{text}"
    );

    let newcomer = Participant::init(
        reader.programs(),
        &network.path("nodes"),
        "newcomer",
        &["company"],
    )?;
    for aggregator in network.identities()?.0 {
        newcomer.ask(&["trust", "add", &aggregator])?;
    }
    let _newcomer = Node::started(&newcomer, &network.path(""), &joining)?;
    let late = read(&newcomer)?;
    ensure!(at(&late, "/models") == at(board, "/models"), "{late}");
    Ok(())
}
