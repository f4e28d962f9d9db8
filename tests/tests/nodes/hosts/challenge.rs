//! The whole loop: a model published on one host, pulled and asked on another, and its board on a third. Then the same
//! from homes whose routers let nobody in.

use std::fmt::Write as _;
use std::fs;

use anyhow::{Result, ensure};
use fieldmark_tests::{Home, Host, Hosts, Participant, Programs, Running, or_skip, together};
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
        "dataset",
        "add",
        &path.to_string_lossy(),
        "--name",
        "sides",
        "--epsilon",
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
    let ((host, leader), [(_, first), (_, second)]) = (leader, companies);
    let file = host.folder().join("challenge.toml");
    fs::write(&file, challenge([leader, other], [first, second]))?;
    leader.ask_until_found(
        &["challenge", "create", &file.to_string_lossy()],
        FOUND_MAX,
        || Ok(()),
    )?;
    let line = invite(leader, &["sides-in-use"])?;
    together(&companies, |(host, company)| {
        dataset(host, company)?;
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
    let (acme, _acme_node) = newcomer(b, "acme", &["contributor"], &line)?;
    let (globex, _globex_node) = newcomer(c, "globex", &["contributor"], &line)?;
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
    let (acme, _acme_node) = newcomer(c, "acme", &["contributor"], &line)?;
    let (globex, _globex_node) = newcomer(d, "globex", &["contributor"], &line)?;
    publish(a, &lab, "sides")?;
    released((a, &lab), &two, [(c, &acme), (d, &globex)])
}
