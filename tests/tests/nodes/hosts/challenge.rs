//! The whole loop: a model published on one host, pulled and asked on another, and its board on a third. Then the same
//! from homes whose routers let nobody in.

use std::fmt::Write as _;
use std::fs;

use anyhow::{Result, ensure};
use fieldmark_tests::{Home, Host, Hosts, Participant, Programs, Running, or_skip, together, until};
use serde_json::Value;

use super::{FOUND_MAX, invite, newcomer, publish, pull_and_ask};

const RECORDS: usize = 200;

/// Private data: of eight records one has the wrong label.
pub(super) fn dataset(host: &Host, company: &Participant) -> Result<()> {
    let mut rows = String::from("record_id,label,x0,x1\n");
    for number in 0..RECORDS {
        let is_right = number % 2 == 0;
        let label = if is_right || number % 8 == 1 {
            "right"
        } else {
            "left"
        };
        let x = if is_right { "0.5,9.5" } else { "9.5,0.5" };
        writeln!(rows, "r{number},{label},{x}")?;
    }
    let path = host.folder().join(format!("{}.csv", company.name));
    fs::write(&path, rows)?;
    company.ask(&[
        "data",
        "add",
        &path.to_string_lossy(),
        "--name",
        "sides",
        "--budget",
        "8",
    ])?;
    Ok(())
}

pub(super) fn challenge(committee: [&Participant; 2], eligible: [&Participant; 2]) -> String {
    let ids = |people: [&Participant; 2]| people.map(|one| one.identity.clone());
    format!(
        "name = \"sides-in-use\"\nscenario = \"Which of two is larger.\"\nclean_slice = \"clean\"\n\
         models = [\"sides@1.0.0\"]\ncommittee = {:?}\neligible = {:?}\nepsilon = 8.0\ndelta = 1e-6\n\
         records_max = {RECORDS}\nwindow_seconds = 60\nreports_expected = 2\nmin_batch = 2\n\n\
         [[slice]]\nname = \"clean\"\ndescription = \"as it comes\"\n",
        ids(committee),
        ids(eligible)
    )
}

/// Has the first of the committee create a challenge on its model, both companies take part, and their board come out.
pub(crate) fn released(
    leader: (&Host, &Participant),
    other: &Participant,
    companies: [(&Host, &Participant); 2],
) -> Result<()> {
    let spec = challenge([leader.1, other], companies.map(|(_, company)| company));
    run_challenge(leader, &spec, companies)
}

fn run_challenge(
    (host, leader): (&Host, &Participant),
    spec: &str,
    companies: [(&Host, &Participant); 2],
) -> Result<()> {
    let [_, (_, second)] = companies;
    let file = host.folder().join("challenge.toml");
    fs::write(&file, spec)?;
    leader.ask_until_found(
        &["challenge", "create", &file.to_string_lossy()],
        FOUND_MAX,
        || Ok(()),
    )?;
    together(&companies, |(host, company)| {
        dataset(host, company)?;
        let line = invite(leader, &["sides-in-use"])?;
        company.ask(&["join", &line, "--trust"])?;
        company.ask_until_found(&["challenge", "show", "sides-in-use"], FOUND_MAX, || Ok(()))?;
        company.ask(&["challenge", "join", "sides-in-use", "--dataset", "sides"])
    })?;
    let board = second.ask(&["leaderboard", "sides-in-use", "--wait", "40"])?;
    ensure!(board.get("phase") == Some(&Value::from("released")), "{board}");
    ensure!(board.get("contributors") == Some(&2.into()), "{board}");
    Ok(())
}

#[test]
#[ignore = "slow: several hosts"]
fn a_model_its_users_and_its_board_are_on_three_hosts() -> Result<()> {
    let Some(hosts) = or_skip(Hosts::new(&Programs::beside_this_test()?, 3)) else {
        return Ok(());
    };
    let [a, b, c] = hosts.first()?;
    let lab = a.init("lab", &["aggregator", "provider"])?;
    let _lab_node = Running::start(&lab)?;
    let line = invite(&lab, &[])?;
    let (acme, _acme_node) = newcomer(b, "acme", &["company"], &line)?;
    let (globex, _globex_node) = newcomer(c, "globex", &["company"], &line)?;
    let (two, _two_node) = newcomer(c, "two", &["aggregator"], &line)?;
    publish(a, &lab, "sides")?;
    pull_and_ask(b, &acme, "sides")?;
    released((a, &lab), &two, [(b, &acme), (c, &globex)])
}

#[test]
#[ignore = "slow: several hosts"]
fn a_challenge_works_where_nobody_can_dial_its_aggregators() -> Result<()> {
    let homes = [Home::of(1); 4];
    let Some(hosts) = or_skip(Hosts::at_home(&Programs::beside_this_test()?, &homes)) else {
        return Ok(());
    };
    let [office, a, b, c, d] = hosts.first()?;
    let hub = office.init("hub", &["provider"])?;
    let _hub_node = Running::start(&hub)?;
    let line = invite(&hub, &[])?;
    let (lab, _lab_node) = newcomer(a, "lab", &["aggregator", "provider"], &line)?;
    let (two, _two_node) = newcomer(b, "two", &["aggregator"], &line)?;
    let (acme, _acme_node) = newcomer(c, "acme", &["company"], &line)?;
    let (globex, _globex_node) = newcomer(d, "globex", &["company"], &line)?;
    publish(a, &lab, "sides")?;
    released((a, &lab), &two, [(c, &acme), (d, &globex)])
}

#[test]
#[ignore = "slow: several hosts"]
fn members_of_a_private_network_punch_holes_and_are_eligible() -> Result<()> {
    let home = Home {
        silent: true,
        ..Home::of(1)
    };
    let Some(hosts) = or_skip(Hosts::at_home(&Programs::beside_this_test()?, &[home; 2])) else {
        return Ok(());
    };
    let [office, a, b] = hosts.first()?;
    let options = [
        "--network",
        "pilot",
        "--private",
        "--role",
        "aggregator",
        "--role",
        "provider",
    ];
    let lab = Participant::init_with(office.programs(), office.folder(), "lab", &options)?;
    let _lab_node = Running::start(&lab)?;
    let member = |host: &Host, name, role| -> Result<_> {
        let options = ["--network", "pilot", "--role", role, "--role", "provider"];
        let one = Participant::init_with(host.programs(), host.folder(), name, &options)?;
        one.ask(&["join", &invite(&lab, &[])?])?;
        let node = Running::start(&one)?;
        Ok((one, node))
    };
    let (acme, _acme_node) = member(office, "acme", "company")?;
    let (globex, _globex_node) = member(b, "globex", "company")?;
    let (two, _two_node) = member(a, "two", "aggregator")?;
    // The leader hands out the challenge's invites, which only an administrator can do.
    until("the promotion", FOUND_MAX, || {
        Ok(lab.ask(&["members", "promote", "two"]).ok())
    })?;
    until("the leader to learn of it", FOUND_MAX, || {
        Ok(invite(&two, &[]).ok())
    })?;
    publish(a, &two, "sides")?;
    let listed = format!("{:?}", [&acme.identity, &globex.identity]);
    let spec = challenge([&two, &lab], [&acme, &globex]).replace(&listed, r#"["@members"]"#);
    ensure!(spec.contains("@members"), "{spec}");
    run_challenge((a, &two), &spec, [(office, &acme), (b, &globex)])?;

    // The report went to the leader through a relay. Only hole punching connects the two homes directly.
    let leader = two.ask(&["status"])?;
    until("a direct connection between the homes", FOUND_MAX, || {
        let status = globex.ask(&["status"])?;
        let mut connections = status["connections"].as_array().into_iter().flatten();
        Ok(connections
            .any(|one| one["peer"] == leader["node_key"] && one["transport"] != "relay")
            .then_some(()))
    })
}
