//! People on different machines find each other with one line, and a lost laptop costs nobody their identity.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Node, NodeOptions, Participant, Programs, answer, audit_log, torchscript, until};
use serde_json::Value;

const CHALLENGE: &str = "signs-in-the-field";
const LIMIT: Duration = Duration::from_secs(30);
/// Exit codes.
const FAILED: i32 = 1;
const USAGE: i32 = 2;
const NOT_FOUND: i32 = 3;

/// Gives back the two numbers that it is asked.
const CODE: &str = "\
class Net(Module):
  __parameters__ = []
  __buffers__ = []
  def forward(self: __torch__.Net,
    x: Tensor) -> Tensor:
    return torch.mul(x, 1.)
";

/// A package called `signs`.
fn package(folder: &Path, version: &str) -> Result<String> {
    let package = folder.join(format!("signs-{version}"));
    fs::create_dir(&package)?;
    torchscript(&package.join("model.pt"), CODE)?;
    let manifest = format!(
        "[model]\nname = \"signs\"\nversion = \"{version}\"\nruntime = \"torchscript\"\nartifact = \"model.pt\"\n\
         labels = [\"left\", \"right\"]\n\n[[input]]\nname = \"x\"\ndatatype = \"FP32\"\nshape = [-1, 2]\n\n\
         [[output]]\nname = \"scores\"\ndatatype = \"FP32\"\nshape = [-1, 2]\n"
    );
    fs::write(package.join("fieldmark.toml"), manifest)?;
    fs::write(package.join("README.md"), "---\nlicense: mit\n---\n# Signs\n")?;
    Ok(package.to_string_lossy().into_owned())
}

fn spec(committee: &[&Participant]) -> String {
    let committee: Vec<&str> = committee.iter().map(|one| one.identity.as_str()).collect();
    format!(
        "name = \"{CHALLENGE}\"\nclean_slice = \"clean\"\nmodels = [\"signs\"]\ncommittee = {committee:?}\n\
         epsilon = 2.0\ndelta = 1e-6\nrecords_max = 50\nwindow_seconds = 600\nmin_batch = 2\n\n\
         [[slice]]\nname = \"clean\"\n"
    )
}

fn records(path: &Path) -> Result<String> {
    let row = |n: i32| {
        format!(
            "r{n},{},{},{}\n",
            if n % 2 == 0 { "left" } else { "right" },
            (n + 1) % 2,
            n % 2
        )
    };
    fs::write(
        path,
        format!("record_id,label,x0,x1\n{}", (0..20).map(row).collect::<String>()),
    )?;
    Ok(path.to_string_lossy().into_owned())
}

fn text<'v>(value: &'v Value, pointer: &str) -> Result<&'v str> {
    let found = value.pointer(pointer).and_then(Value::as_str);
    found.with_context(|| format!("no {pointer} in {value}"))
}

/// What a command says to people.
fn said(one: &Participant, words: &[&str]) -> Result<String> {
    let mut command = one.programs().fieldmark();
    command.args(words).arg("--home").arg(&one.data);
    Ok(answer(one.programs(), command, LIMIT)?.success()?.stdout)
}

/// Asserts that a command is refused with words that help.
fn refused(one: &Participant, words: &[&str], code: i32, says: &str) -> Result<()> {
    let answer = one.run(words)?;
    ensure!(
        answer.code == Some(code) && answer.stderr.contains(says),
        "`{}` ended with {:?}: {}",
        answer.line,
        answer.code,
        answer.stderr
    );
    Ok(())
}

/// Waits until someone's node is connected to `count` others.
fn connected(one: &Participant, count: usize) -> Result<()> {
    until(&format!("{} to be connected", one.name), LIMIT, || {
        let status = one.ask(&["status"])?;
        let peers = status.get("peers").and_then(Value::as_array).map_or(0, Vec::len);
        Ok((peers >= count).then_some(()))
    })
}

#[test]
fn one_line_brings_a_company_from_nothing_into_a_challenge() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (programs, data) = (Programs::beside_this_test()?, folder.path().join("data"));
    let roles = ["aggregator", "provider"];
    let north = Participant::init(&programs, &data, "north", &roles)?;
    let oak = Participant::init(&programs, &data, "oak", &roles)?;
    let alone = NodeOptions::default();
    let (north_node, _) = Node::started(&north, folder.path(), &alone)?;
    let (oak_node, _) = Node::started(&oak, folder.path(), &alone)?;

    // A node that runs connects at once.
    let line = north.ask(&["invite"])?;
    let joined = oak.ask(&["join", text(&line, "/invite")?])?;
    ensure!(
        joined["connecting"] == true && joined["made"] == false,
        "{joined}"
    );
    ensure!(text(&joined, "/inviter/identity")? == north.identity, "{joined}");
    connected(&oak, 1)?;

    north.ask(&["publish", &package(folder.path(), "1.0.0")?])?;
    let challenge = folder.path().join("challenge.toml");
    fs::write(&challenge, spec(&[&north, &oak]))?;
    let create = ["challenge", "create", &challenge.to_string_lossy()];
    north.ask_until_found(&create, LIMIT, || Ok(()))?;

    // Whoever has nothing yet starts with the line alone, which a mail program broke.
    let line = north.ask(&["invite", CHALLENGE])?;
    let line = text(&line, "/invite")?;
    let (start, end) = line.split_at(line.len() / 2);
    let acme = north.with_data(&data.join("acme"));
    let joined = acme.ask(&[
        "join",
        &format!("<{start}"),
        &format!("{end}>"),
        "--name",
        "acme",
        "--trust",
    ])?;
    ensure!(
        joined["made"] == true && joined["connecting"] == false,
        "{joined}"
    );
    ensure!(text(&joined, "/challenge/name")? == CHALLENGE, "{joined}");
    let trusted = acme.ask(&["trust", "list"])?;
    for seat in [&north, &oak] {
        ensure!(trusted.to_string().contains(&seat.identity), "{trusted}");
    }
    ensure!(
        text(&joined, "/next/0")?.starts_with("fieldmark node run --home"),
        "{joined}"
    );
    let logs = folder.path().join("acme");
    fs::create_dir(&logs)?;
    let (acme_node, _) = Node::started(&acme, &logs, &alone)?;
    acme.ask_until_found(&["challenge", "show", CHALLENGE], LIMIT, || Ok(()))?;

    taking_part_twice(&acme, folder.path(), text(&joined, "/next/1")?)?;
    naming_whom_to_trust(&oak, &north)?;
    for node in [acme_node, oak_node, north_node] {
        node.stop()?;
    }
    Ok(())
}

/// `next` is the command that `join` printed.
fn taking_part_twice(acme: &Participant, folder: &Path, next: &str) -> Result<()> {
    for name in ["ward-7", "ward-8"] {
        let file = records(&folder.join(format!("{name}.csv")))?;
        let source = ["--source", "wards"];
        acme.ask(&[&["data", "add", &file, "--name", name], &source[..]].concat())?;
    }
    let id = next.split(' ').nth(3).context("the command names a challenge")?;
    let join = ["challenge", "join", id, "--dataset", "ward-7"];
    looking_before_joining(acme, id)?;
    let joined = acme.ask(&join)?;
    ensure!(
        joined.get("joined") == Some(&Value::Bool(true)) && joined.get("told").is_none(),
        "{joined}"
    );
    let again = acme.ask(&join)?;
    ensure!(again.get("joined") == Some(&Value::Bool(true)), "{again}");
    ensure!(
        text(&again, "/told")?.starts_with("you already took part"),
        "{again}"
    );
    let receipt = format!("fieldmark challenge receipt {id}");
    until("the report to be made", LIMIT, || {
        Ok(said(acme, &join)?.contains(&receipt).then_some(()))
    })?;
    let other = ["challenge", "join", id, "--dataset", "ward-8"];
    let shown = acme.ask(&[&other[..], &["--dry-run"]].concat())?;
    ensure!(
        text(&shown, "/refused/message")?.starts_with("you already took part"),
        "{shown}"
    );
    refused(acme, &other, FAILED, "you already took part")
}

/// `--dry-run` says what would leave and what it costs, and does neither.
fn looking_before_joining(acme: &Participant, id: &str) -> Result<()> {
    let ask = |dataset| ["challenge", "join", id, "--dry-run", "--dataset", dataset];
    let budgets = acme.ask(&["budget"])?;
    let shown = acme.ask(&ask("ward-7"))?;
    let number = |pointer: &str| {
        let found = shown.pointer(pointer).and_then(Value::as_f64);
        found.with_context(|| format!("no {pointer} in {shown}"))
    };
    ensure!(shown.get("refused") == Some(&Value::Null), "{shown}");
    ensure!(
        number("/leaves/numbers")? > 0.0 && number("/leaves/bytes")? > 0.0,
        "{shown}"
    );
    ensure!(
        shown.pointer("/committee/1/trusted") == Some(&Value::Bool(true)),
        "{shown}"
    );
    ensure!(text(&shown, "/models/0/name")? == "signs@1.0.0", "{shown}");
    let (cost, before) = (number("/costs/rho_cost")?, number("/costs/rho_before")?);
    ensure!(
        cost > 0.0 && (before - cost - number("/costs/rho_after")?).abs() < 1e-9,
        "{shown}"
    );
    ensure!(said(acme, &ask("ward-7"))?.contains("Nothing was sent or charged"));

    ensure!(acme.ask(&["budget"])? == budgets, "a dry run charged something");
    refused(acme, &["challenge", "receipt", id], NOT_FOUND, "no report")?;
    let unknown = acme.ask(&ask("ward-9"))?;
    ensure!(text(&unknown, "/refused/code")? == "not-found", "{unknown}");
    Ok(())
}

/// A name works if it is unique on the node and confirmed, or unique in a challenge's committee.
fn naming_whom_to_trust(oak: &Participant, north: &Participant) -> Result<()> {
    let shown = said(oak, &["challenge", "show", CHALLENGE])?;
    let line = format!("fieldmark trust add {} {}", north.identity, oak.identity);
    ensure!(shown.contains(&line), "no `{line}` in\n{shown}");
    let command = format!("fieldmark trust add {}", north.identity);
    for (line, code, expected) in [
        ("trust add north", USAGE, command.clone()),
        ("trust add north --vendor", USAGE, format!("{command} --vendor")),
        (
            "trust add north --models-by",
            USAGE,
            format!("north ({:.20})", north.identity),
        ),
        ("trust add south --yes", USAGE, "64 hex digits".to_owned()),
        ("trust remove south", USAGE, "64 hex digits".to_owned()),
        ("publish model --mirror south", USAGE, "64 hex digits".to_owned()),
        (
            "publish model --mirror north",
            USAGE,
            format!("--mirror {}", north.identity),
        ),
        ("endorse south", FAILED, "64 hex digits".to_owned()),
    ] {
        refused(oak, &Vec::from_iter(line.split(' ')), code, &expected)?;
    }
    for (line, is_trusted) in [
        ("trust list", false),
        ("trust add north --yes", true),
        ("trust remove north", false),
    ] {
        let policy = oak.ask(&Vec::from_iter(line.split(' ')))?.to_string();
        ensure!(policy.contains(&north.identity) == is_trusted, "{policy}");
    }
    let named = |name| ["trust", "add", name, "--challenge", CHALLENGE];
    refused(oak, &named("south"), NOT_FOUND, "north, oak")?;
    let trusted = oak.ask(&named("north"))?;
    ensure!(trusted.to_string().contains(&north.identity), "{trusted}");
    Ok(())
}

#[test]
#[ignore = "slow: waits for nodes"]
fn a_lost_laptop_costs_no_identity_and_leaves_no_node_key_valid() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (programs, data) = (Programs::beside_this_test()?, folder.path().join("data"));
    let bob = Participant::init(&programs, &data, "bob", &["provider"])?;
    let laptop = Participant::init(&programs, &data, "ada", &["provider"])?;
    let alone = NodeOptions::default();
    let (bob_node, _) = Node::started(&bob, folder.path(), &alone)?;
    let line = bob.ask(&["invite"])?;
    laptop.ask(&["join", text(&line, "/invite")?])?;
    let (laptop_node, _) = Node::started(&laptop, folder.path(), &alone)?;
    connected(&laptop, 1)?;
    laptop.ask(&["publish", &package(folder.path(), "1.0.0")?])?;
    let lost = laptop.ask(&["identity", "show"])?;

    let (backup, secret) = (folder.path().join("ada.backup"), folder.path().join("secret"));
    fs::write(&secret, "correct horse battery\n")?;
    let (file, secret) = (backup.to_string_lossy(), secret.to_string_lossy());
    let with_secret = |action| [action, &*file, "--passphrase-file", &*secret];
    refused(&laptop, &["backup", &file], USAGE, "FIELDMARK_PASSPHRASE")?;
    laptop.ask(&with_secret("backup"))?;
    let backed_up = audit_log(&laptop)?;
    ensure!(
        fs::metadata(&backup)?.permissions().mode() & 0o777 == 0o600,
        "others can read it"
    );
    refused(&laptop, &with_secret("backup"), FAILED, "the file already exists")?;
    refused(
        &laptop,
        &with_secret("restore"),
        FAILED,
        "a data directory already exists here",
    )?;

    // Published after the backup was made, and known to Bob alone.
    laptop.ask(&["publish", &package(folder.path(), "1.1.0")?])?;
    bob.ask_until_found(&["show", "signs@1.1.0"], LIMIT, || Ok(()))?;
    laptop_node.kill();

    let desktop = laptop.with_data(&data.join("desktop"));
    let restored = desktop.ask(&with_secret("restore"))?;
    ensure!(text(&restored, "/identity")? == laptop.identity, "{restored}");
    let (desktop_node, _) = Node::started(&desktop, folder.path(), &alone)?;
    let package = package(folder.path(), "2.0.0")?;
    refused(
        &desktop,
        &["publish", &package],
        FAILED,
        "not yet recovered its previously signed records",
    )?;
    until("the desktop to have learned what was signed", LIMIT, || {
        let known = desktop.ask(&["identity", "show"])?;
        Ok(known["awaited"].is_null().then_some(()))
    })?;
    desktop.ask(&["publish", &package])?;
    let lost_key = text(&lost, "/node_key")?;
    desktop.ask(&["identity", "revoke", lost_key, "--reason", "laptop lost"])?;
    let nodes = desktop.ask(&["identity", "revoke"])?;
    ensure!(!nodes["nodes"].to_string().contains(lost_key), "{nodes}");

    // One author with three releases, and nothing that contradicts.
    for version in ["1.0.0", "1.1.0", "2.0.0"] {
        let shown = bob.ask_until_found(&["show", &format!("signs@{version}")], LIMIT, || Ok(()))?;
        ensure!(shown.to_string().contains(&laptop.identity), "{shown}");
    }
    let status = bob.ask(&["status"])?;
    ensure!(status["forks"] == 0, "{status}");
    check_restored_log(&desktop, &backed_up)?;
    desktop_node.stop()?;
    bob_node.stop()
}

/// The log continues the one in the backup.
fn check_restored_log(desktop: &Participant, backed_up: &[Value]) -> Result<()> {
    let log = audit_log(desktop)?;
    let later = log
        .strip_prefix(backed_up)
        .context("the backup's entries are missing")?;
    let actions = Vec::from_iter(later.iter().filter_map(|entry| entry["action"].as_str()));
    ensure!(
        actions == ["restore", "node-certificate", "release", "node-revocation"],
        "{actions:?}"
    );
    Ok(())
}

#[test]
fn an_invite_to_another_network_or_a_changed_one_leaves_everything_as_it_was() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (programs, data) = (Programs::beside_this_test()?, folder.path().join("data"));
    let ada = Participant::init(&programs, &data, "ada", &["provider"])?;
    let (node, _) = Node::started(&ada, folder.path(), &NodeOptions::default())?;
    let invite = ada.ask(&["invite"])?;
    let line = text(&invite, "/invite")?;
    refused(&ada, &["join", line], FAILED, "your own")?;
    let (elsewhere, nowhere) = (
        ada.with_data(&data.join("elsewhere")),
        ada.with_data(&data.join("nowhere")),
    );
    elsewhere.ask(&["init", "--network", "trial"])?;
    refused(
        &elsewhere,
        &["join", line],
        FAILED,
        "this data directory belongs to network 'trial'",
    )?;
    let shorter = line.get(..line.len() - 7).context("a long line")?;
    refused(&nowhere, &["join", shorter], USAGE, "truncated")?;
    ensure!(!nowhere.data.exists(), "a folder was made");
    // The text says all that the line means.
    let told = said(&nowhere, &["join", line])?;
    for part in [
        "ada invites you to the network 'main'",
        ada.identity.as_str(),
        "fieldmark node run",
    ] {
        ensure!(told.contains(part), "no '{part}' in\n{told}");
    }
    refused(
        &nowhere,
        &["join", line, "--name", "late"],
        FAILED,
        "change `name`",
    )?;
    // A node creates this directory when it first runs.
    fs::create_dir_all(nowhere.data.join("blobs"))?;
    let named = ada.ask(&["invite", "--for", "late", "--role", "vendor"])?;
    let mut command = programs.fieldmark();
    command
        .args(["join", text(&named, "/invite")?, "--approver", "dpo"])
        .env("FIELDMARK_DATA", &nowhere.data);
    let output = answer(&programs, command, LIMIT)?.success()?;
    ensure!(!output.stdout.contains("--home"), "{output:?}");
    for warning in ["keeps the name", "needs approval too"] {
        ensure!(output.stderr.contains(warning), "{output:?}");
    }
    node.stop()
}
