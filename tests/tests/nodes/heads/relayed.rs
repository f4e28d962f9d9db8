//! A head at the size limit, trained by nodes that reach each other only through a relay.

use std::fs;

use anyhow::{Result, ensure};
use fieldmark_tests::{Home, Host, Hosts, Participant, Programs, Running, or_skip, set_keys, together};
use serde_json::Value;

use super::{CAMPAIGN, CLASSES, LIMIT, PROJECT, classes, csv, images};
use crate::hosts::{invite, newcomer};
use crate::modes::at;

/// With 30 features, the head has 9,920 parameters.
const WIDE: usize = 320;

#[test]
#[ignore = "slow: several hosts"]
fn the_largest_reports_and_shares_pass_through_a_relay() -> Result<()> {
    // Hole punching fails between such routers.
    let home = Home {
        random_ports: true,
        ..Home::of(1)
    };
    let Some(hosts) = or_skip(Hosts::at_home(&Programs::beside_this_test()?, &[home; 4])) else {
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

    train((a, &lab), &two, [(c, &acme), (d, &globex)], WIDE)?;
    // Each company's two reports have several megabytes.
    let relayed = office.traffic()?.received;
    ensure!(relayed > 8 << 20, "the relay received only {relayed} bytes");
    Ok(())
}

/// Trains a head with `width` classes for two rounds, and has a company verify the result. The invite is that of `other`.
pub(crate) fn train(
    (host, leader): (&Host, &Participant),
    other: &Participant,
    companies: [(&Host, &Participant); 2],
    width: usize,
) -> Result<()> {
    let [(_, first), (_, second)] = companies;
    create(host, [leader, other], [first, second], width)?;
    other.ask_until_found(&["campaign", "show", CAMPAIGN], LIMIT, || Ok(()))?;
    let line = invite(other, &[CAMPAIGN])?;
    together(&companies, |(host, company)| join(host, company, &line))?;
    let wait = ["campaign", "show", CAMPAIGN, "--wait"];
    let shown = second.run_within(&wait, LIMIT)?.success()?.json()?;
    ensure!(at(&shown, "/stage")? == "finished", "{shown}");
    let verified = second.ask(&["campaign", "verify", CAMPAIGN])?;
    ensure!(
        at(&verified, "/computed")? == at(&verified, "/published")? && at(&verified, "/rounds")? == 2,
        "{verified}"
    );
    Ok(())
}

/// Runs a command whose words are separated by spaces.
fn ask(who: &Participant, line: &str) -> Result<Value> {
    who.ask(&line.split_whitespace().collect::<Vec<_>>())
}

fn create(
    host: &Host,
    committee: [&Participant; 2],
    eligible: [&Participant; 2],
    width: usize,
) -> Result<()> {
    let ([author, _], folder) = (committee, host.folder());
    let (rows, file) = (folder.join("public.csv"), folder.join(format!("{CAMPAIGN}.toml")));
    fs::write(&rows, csv(&images(&author.name, 2 * CLASSES), false)?)?;
    let ids = |people: [&Participant; 2]| people.map(|one| one.identity.clone()).join(",");
    let line = format!(
        "campaign plan {PROJECT}/demo/assets/cnn --dataset {} --classes {} --dimension 30 --companies 2 --records {WIDE} \
         --epsilon 8 --committee {} --eligible {} --out {}",
        rows.display(),
        classes(width),
        ids(committee),
        ids(eligible),
        file.display()
    );
    let plan = ask(author, &line)?;
    ensure!(at(&plan, "/parameters")? == 31 * width, "{plan}");
    set_keys(&file, &["rounds = 2", "sums_share = 0.7", "bounds = [0.4, 0.1]"])?;
    let create = ["campaign", "create", &file.to_string_lossy()];
    author.ask_until_found(&create, LIMIT, || Ok(())).map(drop)
}

fn join(host: &Host, company: &Participant, invite: &str) -> Result<Value> {
    let rows = host.folder().join("own.csv");
    fs::write(&rows, csv(&images(&company.name, WIDE), true)?)?;
    let add = format!("data add {} --name own --budget 16 --delta 1e-6", rows.display());
    ask(company, &add)?;
    company.ask(&["join", invite, "--trust"])?;
    company.ask_until_found(&["campaign", "show", CAMPAIGN], LIMIT, || Ok(()))?;
    let join = format!("campaign join {CAMPAIGN} --dataset own --budget 12 --trust-models");
    ask(company, &join)
}
