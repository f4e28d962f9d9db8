//! Who reaches whom: without the first host, behind a firewall, with IPv6 alone, on a LAN.

use std::fs;

use anyhow::{Result, ensure};
use fieldmark_tests::{Hosts, Programs, Running, or_skip, until};
use serde_json::{Value, json};

use super::{FOUND_MAX, invite, newcomer, publish, pull_and_ask};

#[test]
#[ignore = "slow: several hosts"]
fn others_go_on_without_the_host_through_which_they_met() -> Result<()> {
    let Some(hosts) = or_skip(Hosts::new(&Programs::beside_this_test()?, 3)) else {
        return Ok(());
    };
    let [first, second, third] = hosts.first()?;
    let hub = first.init("hub", &["provider"])?;
    let hub_node = Running::start(&hub)?;
    let line = invite(&hub, &[])?;
    let (ada, ada_node) = newcomer(second, "ada", &["provider"], &line)?;
    let (acme, _acme_node) = newcomer(third, "acme", &["company"], &line)?;
    publish(second, &ada, "before")?;
    pull_and_ask(third, &acme, "before")?;
    hub_node.kill();
    publish(second, &ada, "after")?;
    pull_and_ask(third, &acme, "after")?;
    // A node that starts when the first host is long gone finds the others too.
    ada_node.kill();
    let _ada_node = Running::start(&ada)?;
    publish(second, &ada, "again")?;
    pull_and_ask(third, &acme, "again")
}

#[test]
#[ignore = "slow: several hosts"]
fn a_model_is_pulled_from_a_host_that_nobody_can_dial() -> Result<()> {
    let Some(hosts) = or_skip(Hosts::new(&Programs::beside_this_test()?, 3)) else {
        return Ok(());
    };
    let [office, home, company] = hosts.first()?;
    home.let_nobody_in()?;
    let hub = office.init("hub", &["provider"])?;
    let _hub_node = Running::start(&hub)?;
    let line = invite(&hub, &[])?;
    let (ada, _ada_node) = newcomer(home, "ada", &["provider"], &line)?;
    publish(home, &ada, "sides")?;
    // Where the laptop's own connection leads, and where nothing but a common acquaintance does.
    pull_and_ask(office, &hub, "sides")?;
    let (acme, _acme_node) = newcomer(company, "acme", &["company"], &line)?;
    pull_and_ask(company, &acme, "sides")?;
    let status = ada.ask(&["status"])?;
    ensure!(status.get("reached") == Some(&Value::Bool(false)), "{status}");
    Ok(())
}

#[test]
#[ignore = "slow: several hosts"]
fn a_name_that_means_nothing_at_the_start_is_looked_up_again() -> Result<()> {
    let Some(hosts) = or_skip(Hosts::new(&Programs::beside_this_test()?, 2)) else {
        return Ok(());
    };
    let [office, home] = hosts.first()?;
    let hub = office.init("hub", &["provider"])?;
    let _hub_node = Running::start(&hub)?;
    let acme = home.init("acme", &["company"])?;
    let join = "join = [\"/dns4/hub.example/udp/4600/quic-v1\"]\n";
    fs::write(acme.data.join("peers.toml"), join)?;
    home.know("127.0.0.1 localhost\n")?;
    let _acme_node = Running::start(&acme)?;
    let told = |field: &str| Ok::<_, anyhow::Error>(acme.ask(&["status"])?.get(field).cloned());
    until("the name to be without meaning", FOUND_MAX, || {
        Ok(told("unreached")?.filter(|unreached| unreached.to_string().contains("hub.example")))
    })?;
    home.know("127.0.0.1 localhost\n10.77.1.2 hub.example\n")?;
    until("the hub to be found by its name", FOUND_MAX, || {
        Ok(told("peers")?.filter(|peers| peers != &json!([])))
    })?;
    Ok(())
}

#[test]
#[ignore = "slow: several hosts"]
fn hosts_with_ipv6_alone_work_together() -> Result<()> {
    let Some(hosts) = or_skip(Hosts::new(&Programs::beside_this_test()?, 2)) else {
        return Ok(());
    };
    let [first, second] = hosts.first()?;
    first.without_ipv4()?;
    second.without_ipv4()?;
    let ada = first.init("ada", &["provider"])?;
    let _ada_node = Running::start(&ada)?;
    let (acme, _acme_node) = newcomer(second, "acme", &["company"], &invite(&ada, &[])?)?;
    publish(first, &ada, "sides")?;
    pull_and_ask(second, &acme, "sides")
}

#[test]
#[ignore = "slow: several hosts"]
fn hosts_on_a_lan_need_no_invite() -> Result<()> {
    let Some(hosts) = or_skip(Hosts::on_a_lan(&Programs::beside_this_test()?, 2)) else {
        return Ok(());
    };
    let [first, second] = hosts.first()?;
    let (ada, acme) = (
        first.init("ada", &["provider"])?,
        second.init("acme", &["company"])?,
    );
    let _ada_node = Running::start(&ada)?;
    let _acme_node = Running::start(&acme)?;
    publish(first, &ada, "sides")?;
    pull_and_ask(second, &acme, "sides")
}
