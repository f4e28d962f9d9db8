//! A restricted release between routers that hole punching cannot pass, so that a relay carries every byte.

use std::fs;
use std::process::Stdio;

use anyhow::{Result, ensure};
use fieldmark_tests::{Home, Hosts, Participant, Programs, Running, or_skip, until};
use serde_json::json;

use super::{FOUND_MAX, invite, newcomer};
use crate::restricted::package;

fn is_whole(one: &Participant, release: &str) -> Result<bool> {
    let shown = one.ask_until_found(&["show", release], FOUND_MAX, || Ok(()))?;
    Ok(shown.get("whole") == Some(&json!(true)))
}

#[test]
#[ignore = "slow: several hosts"]
fn a_relay_carries_restricted_weights_to_a_customer_and_not_to_a_stranger() -> Result<()> {
    let home = Home {
        random_ports: true,
        ..Home::of(1)
    };
    let Some(hosts) = or_skip(Hosts::at_home(&Programs::beside_this_test()?, &[home; 3])) else {
        return Ok(());
    };
    let [office, first, second, third] = hosts.first()?;
    let relay = office.init("relay", &["provider"])?;
    let _relay_node = Running::start(&relay)?;
    let line = invite(&relay, &[])?;
    let (vendor, _vendor_node) = newcomer(first, "vendor", &["provider"], &line)?;
    let (customer, _customer_node) = newcomer(second, "customer", &["company"], &line)?;
    let closed = package(first.folder(), "closed", ("weights.bin", "closed"))?;
    // More than one circuit carries.
    fs::File::create(first.folder().join("closed/shard.bin"))?.set_len(70 << 20)?;
    vendor.ask(&["publish", &closed, "--access", "feedback"])?;
    fs::remove_file(first.folder().join("closed/shard.bin"))?;
    vendor.ask(&[
        "publish",
        &package(first.folder(), "open", ("weights.bin", "open"))?,
    ])?;

    // The stranger signs a public release of the same files, and joins without them.
    let stranger = third.init("stranger", &["company"])?;
    let alone = Running::start(&stranger)?;
    stranger.ask(&["publish", &closed])?;
    stranger.ask(&["rm", "closed"])?;
    alone.kill();
    stranger.ask(&["join", &line])?;
    let _stranger_node = Running::start(&stranger)?;

    ensure!(!is_whole(&customer, "vendor/closed")?);
    customer.ask(&[
        "access",
        "request",
        "vendor/closed",
        "--accept-license",
        "--wait",
        "60",
    ])?;
    customer.ask(&["pull", "vendor/closed"])?;
    ensure!(!is_whole(&stranger, "open")?);
    stranger.ask(&["pull", "open"])?;

    let hash = blake3::hash(&fs::read(first.folder().join("closed/weights.bin"))?).to_hex();
    let mut pull = stranger.command(&["pull", "stranger/closed"]);
    let mut pull = pull.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
    let refused = until("the relay to be asked to fetch the weights", FOUND_MAX, || {
        let events = fs::read_to_string(stranger.data.with_extension("jsonl"))?;
        let failure = events.split_once(hash.as_str()).map(|(_, later)| later);
        Ok(failure.filter(|later| later.contains("pull-helped")).map(drop))
    });
    pull.kill()?;
    pull.wait()?;
    refused?;
    for one in [&stranger, &relay] {
        ensure!(!is_whole(one, "stranger/closed")? && !is_whole(one, "vendor/closed")?);
    }
    Ok(())
}
