//! Every command that signs is given a private record, wherever it takes text. A stranger must not find it afterwards.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{COMPANIES, FileServer, Node, NodeOptions, OPERATOR, Participant, until};
use serde_json::Value;

use super::data::{Kind, table_package};
use super::{Harness, LIMIT, PLANTED, stranger};

const CHURN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../demo/assets/churn");
const CHALLENGE: &str = "records_max = 200\nwindow_seconds = 3600";

fn address(at: usize) -> String {
    format!("{PLANTED}.{at}@customers.example.org")
}

/// A sentence that quotes a private record, as one argument.
fn quotation() -> String {
    format!("It~fails~for~{}~again", address(3))
}

/// A command must be refused with the quotation in place of `TEXT`, and succeed with other words.
fn refused_then_signed(harness: &Harness, who: &str, line: &str) -> Result<Value> {
    is_refused(harness, who, &line.replace("TEXT", &quotation()))?;
    harness.ask(who, &line.replace("TEXT", "other-words"))
}

fn is_refused(harness: &Harness, who: &str, line: &str) -> Result<()> {
    let output = harness.run(who, line)?;
    ensure!(
        output.code == Some(1) && output.stderr.contains("private data source"),
        "{output:?}"
    );
    Ok(())
}

/// Writes a package whose column `service` has further categories.
fn with_categories(harness: &Harness, name: &str, categories: &[String]) -> Result<()> {
    let package = harness.network.path(&format!("packages/{name}"));
    fs::create_dir_all(&package)?;
    for file in ["README.md", "model.onnx", "sample.json"] {
        fs::copy(Path::new(CHURN).join(file), package.join(file))?;
    }
    let manifest = fs::read_to_string(Path::new(CHURN).join("fieldmark.toml"))?
        .replace("\"churn\"", &format!("{name:?}"));
    let listed = format!(
        "{}, \"dsl\"]",
        Vec::from_iter(categories.iter().map(|one| format!("{one:?}"))).join(", ")
    );
    Ok(fs::write(
        package.join("fieldmark.toml"),
        manifest.replace("\"dsl\"]", &listed),
    )?)
}

#[test]
#[ignore = "slow: waits for nodes"]
fn nothing_that_is_signed_quotes_a_private_record() -> Result<()> {
    let harness = Harness::with(&COMPANIES, |people| {
        let path = people.named(OPERATOR)?.data.join("config.toml");
        Ok(fs::write(
            &path,
            fs::read_to_string(&path)? + "\n[admission]\napprove = 'manual'\nallow_private = true\n",
        )?)
    })?;
    // This model is public before its categories are registered as private records.
    let known = Vec::from_iter((0..8).map(|at| format!("plan-{at}")));
    with_categories(&harness, "early", &known)?;
    harness.ask(OPERATOR, "publish packages/early")?;
    let service = |at: usize| {
        known
            .get(at)
            .cloned()
            .unwrap_or_else(|| address(at - known.len()))
    };
    let rows = (0..120).map(|at| {
        format!(
            "r{at},{},{at}.5,{}\n",
            service(at),
            if at % 2 == 0 { "yes" } else { "no" }
        )
    });
    fs::write(
        harness.network.path("private.csv"),
        format!("id,service,tenure,label\n{}", String::from_iter(rows)),
    )?;
    for who in [OPERATOR, "acme"] {
        harness.ask(who, "data add private.csv --name private")?;
    }
    models(&harness)?;
    tasks(&harness)?;
    identities(&harness)?;
    members(&harness)?;
    stranger::search(&harness)?;
    harness.has_covered("publishing")?;
    // The gate knows only registered records, so a draft must not copy a restricted model's categories.
    let drafted = harness
        .ask(OPERATOR, "challenge new drafted --models closed")?
        .to_string();
    ensure!(
        drafted.contains("service") && !drafted.contains(PLANTED),
        "{drafted}"
    );
    Ok(())
}

fn models(harness: &Harness) -> Result<()> {
    with_categories(harness, "closed", &Vec::from_iter((0..8).map(address)))?;
    is_refused(harness, OPERATOR, "publish packages/closed")?;
    is_refused(harness, OPERATOR, "publish packages/closed --access request")?;
    harness.ask(
        OPERATOR,
        "publish packages/closed --access request --allow-private-data",
    )?;
    harness.known("acme", "show closed")?;
    let acme = &harness.person("acme")?.identity;
    for decision in ["deny", "grant"] {
        refused_then_signed(
            harness,
            "acme",
            "access request closed --accept-license --message TEXT",
        )?;
        refused_then_signed(
            harness,
            OPERATOR,
            &format!("access {decision} closed {acme} --reason TEXT"),
        )?;
    }
    harness.ask("acme", "access request closed --accept-license --wait 120")?;
    harness.ask("acme", "pull closed")?;
    let shown = harness.ask("acme", "show closed")?;
    ensure!(
        shown.to_string().contains(&address(3)),
        "a customer gets no categories: {shown}"
    );
    refused_then_signed(
        harness,
        OPERATOR,
        &format!("access revoke closed {acme} --reason TEXT"),
    )?;
    is_refused(
        harness,
        "acme",
        &format!("issue open closed --title {}", quotation()),
    )?;
    let issue = refused_then_signed(harness, "acme", "issue open closed --title wrong --body TEXT")?;
    for verb in ["comment", "close", "reopen"] {
        let id = issue["issue"].as_str().context("no issue")?;
        refused_then_signed(harness, "acme", &format!("issue {verb} {id} --body TEXT"))?;
    }
    Kind::Table.publish(harness, "old")?;
    refused_then_signed(harness, OPERATOR, "model withdraw old --reason TEXT").map(drop)
}

fn tasks(harness: &Harness) -> Result<()> {
    let (parties, sentence) = (&harness.parties, quotation().replace('~', " "));
    Kind::Table.publish(harness, "sign")?;
    is_refused(harness, OPERATOR, &format!("feedback create early {parties}"))?;
    is_refused(
        harness,
        OPERATOR,
        &format!("campaign create --improve early {parties}"),
    )?;
    refused_then_signed(
        harness,
        OPERATOR,
        &format!("feedback create sign {parties} --purpose TEXT"),
    )?;
    harness.ask(OPERATOR, "feedback next sign-in-use --records-max 300")?;
    refused_then_signed(harness, OPERATOR, "feedback stop sign-in-use --reason TEXT")?;
    harness.ask(
        OPERATOR,
        &format!("campaign create --improve sign --name better {parties}"),
    )?;
    refused_then_signed(harness, OPERATOR, "campaign stop better --reason TEXT")?;

    harness.network.draft(
        "quoting",
        &format!("models = ['sign']\nscenario = '{sentence}'\n{CHALLENGE}"),
    )?;
    is_refused(harness, OPERATOR, "challenge create quoting.toml")?;
    harness.network.create(
        "cup",
        &format!("models = ['sign']\n{CHALLENGE}\nsubmissions = 'manual'"),
    )?;
    for (model, decision) in [
        ("good", "accept cup good"),
        ("slow", "refuse cup slow --reason TEXT"),
    ] {
        table_package(harness, model)?;
        harness.ask(OPERATOR, &format!("publish packages/{model}"))?;
        harness.ask(OPERATOR, &format!("challenge submit cup {model}"))?;
        match decision.contains("TEXT") {
            true => refused_then_signed(harness, OPERATOR, &format!("challenge {decision}"))?,
            false => harness.ask(OPERATOR, &format!("challenge {decision}"))?,
        };
    }
    // A window without a result cannot be cosigned, and the command takes no text.
    ensure!(harness.run("two", "challenge cosign cup")?.code == Some(1));
    refused_then_signed(harness, OPERATOR, "challenge abort cup --reason TEXT")?;
    harness.ask(OPERATOR, "challenge next cup")?;
    refused_then_signed(harness, OPERATOR, "challenge stop cup --reason TEXT").map(drop)
}

fn identities(harness: &Harness) -> Result<()> {
    let lab = &harness.person(OPERATOR)?.identity;
    fs::create_dir_all(harness.network.path("www/.well-known"))?;
    let server = FileServer::start(&harness.network.path("www"))?;
    for (company, decision) in [
        ("acme", "deny DOMAIN --reason TEXT"),
        ("globex", "approve DOMAIN"),
    ] {
        let domain = server
            .origin()
            .replace("http://127.0.0.1", &format!("{company}.localhost"));
        let status = harness.ask(company, &format!("admission request {domain} --endorser {lab}"))?;
        fs::write(
            harness.network.path("www/.well-known/fieldmark-admission.txt"),
            status["file"].as_str().context("no file")?,
        )?;
        until("a verified request", LIMIT, || {
            Ok(harness
                .ask(OPERATOR, "admission list")?
                .to_string()
                .contains("\"pending\"")
                .then_some(()))
        })?;
        let line = format!("admission {}", decision.replace("DOMAIN", &domain));
        match line.contains("TEXT") {
            true => refused_then_signed(harness, OPERATOR, &line)?,
            false => harness.ask(OPERATOR, &line)?,
        };
    }
    let acme = &harness.person("acme")?.identity;
    is_refused(harness, OPERATOR, &format!("endorse {acme} --as {}", address(3)))?;
    let key = harness.ask("acme", "node status")?["node_key"]
        .as_str()
        .context("no key")?
        .to_owned();
    is_refused(
        harness,
        "acme",
        &format!("identity revoke {key} --reason {}", quotation()),
    )
}

/// A private network's decisions take no text.
fn members(harness: &Harness) -> Result<()> {
    let (programs, folder) = (
        harness.person(OPERATOR)?.programs(),
        harness.network.path("private"),
    );
    let founder = Participant::init_with(
        programs,
        &folder,
        "founder",
        &["--network", "closed", "--private"],
    )?;
    let _founder = Node::started(&founder, &folder, &NodeOptions::default())?;
    let ask = |line: &str| harness.run_as(&founder, line)?.success()?.json();
    ask("data add private.csv --name private")?;
    let mut member = harness.newcomer("member")?;
    "member".clone_into(&mut member.name);
    member.ask(&[
        "join",
        ask("invite --for member")?["invite"]
            .as_str()
            .context("no invite")?,
    ])?;
    let _member = Node::started(&member, &folder, &NodeOptions::default())?;
    until("the new member", LIMIT, || {
        Ok(harness.run_as(&founder, "members promote member")?.success().ok())
    })?;
    for verb in ["demote", "remove", "readmit"] {
        ask(&format!("members {verb} member"))?;
    }
    let unused = ask("invite --for other")?;
    ask(&format!(
        "members cancel {}",
        unused["private"]["id"].as_str().context("no id")?
    ))?;
    stranger::search_ledger(&founder)
}
