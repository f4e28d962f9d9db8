//! One invite for each party, on a public and on a private network.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use fieldmark_tests::{Participant, Programs, Running, two_class_package, until};
use serde_json::{Value, json};

use crate::modes::at;

const LIMIT: Duration = Duration::from_secs(120);
const TERMS: &str = "committee = ['lab', 'north']\neligible = ['@invited']\nepsilon = 2.0\ndelta = 1e-6\n";
const CHALLENGE: &str = "models = ['sides']\nclean_slice = 'clean'\nrecords_max = 50\nwindow_seconds = 900\nmin_batch = 2\n\
                         reports_expected = 2\n[[slice]]\nname = 'clean'";
const CAMPAIGN: &str = "kind = 'statistics'\ncompanies = 2\nrecords = 3000\nclass = [{ name = 'left' }, { name = 'right' }]\n\
                        [[column]]\nname = 'x0'\ntype = 'number'\nmin = 0\nmax = 1";

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn ask(one: &Participant, line: &str) -> Result<Value> {
    one.ask_until_found(&words(line), LIMIT, || Ok(()))
}

fn refused(one: &Participant, line: &str, reason: &str) -> Result<()> {
    let output = one.run(&words(line))?;
    ensure!(
        output.code != Some(0) && output.stderr.contains(reason),
        "{output:?}"
    );
    Ok(())
}

fn start(one: &Participant) -> Result<Running> {
    Running::start_with(
        one,
        &words("--listen /ip4/127.0.0.1/udp/0/quic-v1 --blobs 127.0.0.1:0"),
    )
}

fn party(lab: &Participant, name: &str) -> Participant {
    lab.with_data(&lab.data.with_file_name(name))
}

/// The command that accepts a new invite.
fn invite(operator: &Participant, options: &str) -> Result<String> {
    Ok(format!(
        "join --trust {}",
        crate::hosts::invite(operator, &words(options))?
    ))
}

fn create(operator: &Participant, kind: &str, name: &str, keys: &str) -> Result<Value> {
    let file = operator.data.with_extension("toml");
    fs::write(&file, format!("name = '{name}'\n{TERMS}{keys}"))?;
    ask(operator, &format!("{kind} create {}", file.display()))
}

/// An operator with the challenge `fraud`, and an aggregator that typed two commands.
fn committee(folder: &std::path::Path, options: &str) -> Result<(Participant, [Running; 2])> {
    let options = format!("--role aggregator {options}");
    let lab = Participant::init_with(&Programs::beside_this_test()?, folder, "lab", &words(&options))?;
    let (node, north) = (start(&lab)?, party(&lab, "north"));
    ask(
        &north,
        &invite(&lab, "--for north --role aggregator")?.replace(" --trust", ""),
    )?;
    let nodes = [node, start(&north)?];
    lab.ask(&["publish", &two_class_package(folder, "sides")?.to_string_lossy()])?;
    create(&lab, "challenge", "fraud", CHALLENGE)?;
    let rows = Vec::from_iter((0..20).map(|row| format!("r{row},left,1,0\ns{row},right,0,1\n")));
    fs::write(
        folder.join("own.csv"),
        format!("record_id,label,x0,x1\n{}", rows.concat()),
    )?;
    Ok((lab, nodes))
}

fn report(one: &Participant) -> String {
    let file = one.data.with_file_name("own.csv");
    format!(
        "challenge join fraud --trust-models --budget 16 --dataset {}",
        file.display()
    )
}

/// A company's three commands. The last does not wait for the node to be ready.
fn company(lab: &Participant, name: &str, join: &str) -> Result<(Participant, Running)> {
    let one = party(lab, name);
    let joined = ask(&one, join)?;
    ensure!(at(&joined, "/invitee/terms/epsilon")? == 2.0, "{joined}");
    let node = std::thread::scope(|scope| {
        let reported = scope.spawn(|| one.ask(&words(&report(&one))));
        let node = start(&one)?;
        reported
            .join()
            .map_err(|_| anyhow!("the join panicked"))?
            .map(|_| node)
    })?;
    Ok((one, node))
}

#[test]
#[ignore = "slow: four nodes"]
fn on_a_public_network_an_invite_admits_one_company_to_all_windows_of_one_series() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (lab, _nodes) = committee(folder.path(), "--network pilot")?;
    let plain = ask(&lab, "invite fraud")?;
    ensure!(
        at(&plain, "/warnings/0")?.to_string().contains("--for NAME"),
        "{plain}"
    );
    let used = invite(&lab, "fraud --for acme")?;
    let (acme, _acme_node) = company(&lab, "acme", &used)?;

    let globex = party(&lab, "globex");
    ask(&globex, &format!("{used} --name globex"))?;
    let _globex_node = start(&globex)?;
    refused(&globex, &report(&globex), "already used")?;
    let cancelled = invite(&lab, "fraud --for globex")?;
    ask(&lab, "invite --cancel globex")?;
    ask(&globex, &cancelled)?;
    refused(&globex, &report(&globex), "only invited companies")?;
    ask(&globex, &invite(&lab, "fraud --for globex")?)?;
    globex.ask(&words(&report(&globex)))?;
    let shown = until("the result", LIMIT, || {
        let shown = ask(&lab, "challenge show fraud")?;
        Ok((at(&shown, "/phase")? == "released").then_some(shown))
    })?;
    let invites = at(&shown, "/invites")?.as_array().into_iter().flatten();
    let invites =
        Value::from_iter(invites.map(|one| json!([one.get("state"), one.pointer("/used_by/name")])));
    ensure!(
        invites == json!([["redeemed", "acme"], ["cancelled", null], ["redeemed", "globex"]]),
        "{shown}"
    );
    ensure!(at(&shown, "/reports")? == 2, "{shown}");

    let id = at(&shown, "/invites/2/id")?.as_str().context("no id")?;
    ask(&lab, &format!("invite --cancel {id}"))?;
    ask(&lab, "challenge next fraud")?;
    create(&lab, "challenge", "other", CHALLENGE)?;
    ask(&acme, "challenge show other")?;
    ask(&globex, "challenge show other")?;
    refused(
        &acme,
        "challenge join other --dataset own",
        "only invited companies",
    )?;
    refused(&globex, "challenge join fraud-w1 --dataset own", "was cancelled")?;
    ask(&acme, "challenge join fraud-w1 --dataset own --trust-models").map(drop)
}

#[test]
#[ignore = "slow: three nodes"]
fn on_a_private_network_an_ordinary_member_invites_members_to_any_kind_of_series() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (lab, _nodes) = committee(folder.path(), "--network pilot --private")?;
    let (acme, _node) = company(&lab, "acme", &invite(&lab, "fraud --for acme")?)?;
    let north = party(&lab, "north");
    create(&north, "campaign", "census", CAMPAIGN)?;
    ask(
        &north,
        "feedback create sides --name live --committee lab,north --eligible @invited",
    )?;
    ask(&acme, "challenge show live")?;
    for (kind, name, options) in [
        ("campaign", "census", "--dataset own --budget 3"),
        ("feedback", "live", "--budget 16"),
    ] {
        let join = format!("{kind} join {name} {options}");
        refused(&acme, &join, "only invited companies")?;
        let accept = invite(&north, &format!("{name} --for acme"))?;
        refused(&party(&lab, "stranger"), &accept, "only for members")?;
        ensure!(at(&ask(&acme, &accept)?, "/invitee/terms/kind")? == kind);
        acme.ask(&words(&join))?;
    }
    Ok(())
}
