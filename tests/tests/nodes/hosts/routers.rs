//! People at home and in offices, behind routers that translate addresses and let nobody in. One host is on the internet;
//! all others know its invite and nothing else.

use anyhow::{Result, bail};
use fieldmark_tests::{Home, Hosts, Programs, Running, or_skip, together, until};

use super::{FOUND_MAX, invite, newcomer, publish, pull_and_ask};

/// Somebody in the first home publishes a model, and whoever is in the others pulls it.
fn pulled_between(homes: &[Home]) -> Result<()> {
    let Some(hosts) = or_skip(Hosts::at_home(&Programs::beside_this_test()?, homes)) else {
        return Ok(());
    };
    let [office, home, companies @ ..] = hosts.all() else {
        bail!("no home was made");
    };
    let hub = office.init("hub", &["aggregator"])?;
    let _hub_node = Running::start(&hub)?;
    let line = invite(&hub, &[])?;
    let (ada, _ada_node) = newcomer(home, "ada", &["provider"], &line)?;
    publish(home, &ada, "sides")?;
    let companies: Vec<_> = companies.iter().zip(["acme", "globex"]).collect();
    together(&companies, |(host, name)| {
        let (company, _node) = newcomer(host, name, &["company"], &line)?;
        pull_and_ask(host, &company, "sides")
    })?;
    Ok(())
}

#[test]
#[ignore = "slow: several hosts"]
fn a_model_goes_from_one_home_to_another() -> Result<()> {
    pulled_between(&[Home::of(1), Home::of(1)])
}

#[test]
#[ignore = "slow: several hosts"]
fn two_companies_behind_one_router_pull_a_model() -> Result<()> {
    let silent = |hosts| Home {
        silent: true,
        ..Home::of(hosts)
    };
    pulled_between(&[silent(1), silent(2)])
}

#[test]
#[ignore = "slow: several hosts"]
fn a_model_reaches_an_office_without_udp() -> Result<()> {
    let office = Home {
        no_udp: true,
        ..Home::of(1)
    };
    pulled_between(&[Home::of(1), office])
}

#[test]
#[ignore = "slow: several hosts"]
fn a_model_passes_routers_that_give_every_connection_another_port() -> Result<()> {
    let home = Home {
        random_ports: true,
        ..Home::of(1)
    };
    pulled_between(&[home, home])
}

#[test]
#[ignore = "slow: several hosts"]
fn an_invite_from_behind_a_router_leads_others_in() -> Result<()> {
    let homes = [Home::of(1), Home::of(1)];
    let Some(hosts) = or_skip(Hosts::at_home(&Programs::beside_this_test()?, &homes)) else {
        return Ok(());
    };
    let [office, first, second] = hosts.first()?;
    let hub = office.init("hub", &["provider"])?;
    let _hub_node = Running::start(&hub)?;
    publish(office, &hub, "sides")?;
    let (ada, _ada_node) = newcomer(first, "ada", &["provider"], &invite(&hub, &[])?)?;
    ada.ask_until_found(&["show", "sides"], FOUND_MAX, || Ok(()))?;
    let (acme, _acme_node) = newcomer(second, "acme", &["company"], &invite(&ada, &[])?)?;
    pull_and_ask(second, &acme, "sides")
}

#[test]
#[ignore = "slow: several hosts"]
fn a_public_node_that_moves_behind_a_router_is_reached_through_a_relay() -> Result<()> {
    let programs = Programs::beside_this_test()?;
    let Some(mut hosts) = or_skip(Hosts::on_the_internet(&programs, 3)) else {
        return Ok(());
    };
    let [laptop, office, company] = hosts.first()?;
    let ada = laptop.init("ada", &["provider"])?;
    let _ada_node = Running::start(&ada)?;
    // The hub dials the laptop and the company dials the hub, so both know that they are public.
    let (hub, _hub_node) = newcomer(office, "hub", &["provider"], &invite(&ada, &[])?)?;
    let (acme, _acme_node) = newcomer(company, "acme", &["company"], &invite(&hub, &[])?)?;
    publish(office, &hub, "before")?;
    ada.ask_until_found(&["show", "before"], FOUND_MAX, || Ok(()))?;
    acme.ask_until_found(&["show", "before"], FOUND_MAX, || Ok(()))?;

    hosts.take_home(&programs, 0)?;
    let status = until("the laptop to notice and announce a relay", 4 * FOUND_MAX, || {
        let status = ada.ask(&["status"])?;
        let is_relayed = status["multiaddrs"].to_string().contains("p2p-circuit");
        Ok((is_relayed && status["reached"] == false).then_some(status))
    })?;
    assert!(
        !status["multiaddrs"].to_string().contains("198.18.1.2"),
        "{status}"
    );
    let [laptop, _, company] = hosts.first()?;
    publish(laptop, &ada, "after")?;
    pull_and_ask(company, &acme, "after")
}
