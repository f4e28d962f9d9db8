//! A restricted model from the operator's request to the leaderboard, with one command for each company.

use std::fs;
use std::time::Duration;

use anyhow::Result;
use fieldmark_tests::{COMPANIES, Consortium, OPERATOR, two_class_package, until};
use serde_json::{Value, json};

use crate::modes::{at, mentions, refused};

const VENDOR: &str = "two";
const LIMIT: Duration = Duration::from_secs(60);
const KEYS: &str = "models = ['pay']\nrecords_max = 1000\nwindow_seconds = 600";
const REQUEST: &str = "access request pay --for fraud --accept-license";

/// Waits until someone's list has the operator's row with or without a field.
fn wait_for(network: &Consortium, who: &str, field: &str, is_present: bool) -> Result<()> {
    until(field, LIMIT, || {
        let list = network.ask(who, "access list")?;
        let mut rows = at(&list, "/access")?.as_array().into_iter().flatten();
        let fits = |row: &Value| {
            row.get("customer_name") == Some(&json!(OPERATOR)) && row.get(field).is_some() == is_present
        };
        Ok(rows.any(fits).then_some(()))
    })
}

/// The vendor denies the operator's first request, and agrees to the second.
fn agree(network: &Consortium) -> Result<()> {
    super::package(network)?;
    network.ask(VENDOR, "publish packages/pay --access request")?;
    network
        .people
        .named(OPERATOR)?
        .ask_until_found(&["access", "list", "pay"], LIMIT, || Ok(()))?;
    network.draft("fraud", KEYS)?;
    let new = "challenge new fraud --models pay --out new.toml";
    refused(network, OPERATOR, new, &["--for fraud --accept-license"])?;
    refused(network, OPERATOR, "challenge create fraud.toml", &[REQUEST])?;

    network.ask(OPERATOR, REQUEST)?;
    wait_for(network, VENDOR, "for_challenge", true)?;
    network.ask(VENDOR, "access deny pay lab")?;
    wait_for(network, OPERATOR, "for_challenge", false)?;
    refused(network, OPERATOR, "challenge create fraud.toml", &[REQUEST])?;

    network.ask(OPERATOR, REQUEST)?;
    wait_for(network, VENDOR, "for_challenge", true)?;
    refused(
        network,
        VENDOR,
        "access grant pay lab",
        &["also get the weights", "--for fraud"],
    )?;
    refused(
        network,
        VENDOR,
        "access grant pay lab --for other",
        &["no request"],
    )?;
    network.ask(VENDOR, "access grant pay lab --for fraud --days 2")?;
    wait_for(network, OPERATOR, "agreed_until_ms", true)?;
    let row = network.ask(OPERATOR, &format!("{REQUEST} --wait 60"))?;
    assert_eq!(at(&row, "/agreed_until_ms")?, at(&row, "/standing/until_ms")?);
    network.ask(OPERATOR, new).map(drop)
}

/// A higher `--budget` is named in a warning. A new file is refused before it is registered, because the window has its report.
fn keeps_its_budget(network: &Consortium, company: &str, join: &str) -> Result<()> {
    let raised = join.replace("budget 8", "budget 9 --progress");
    mentions(
        &network.run(company, &raised)?,
        &["does not raise the existing budget of ε = 8,"],
    )?;
    let rows = fs::read_to_string(network.path("payments.csv"))?;
    fs::write(network.path("newer.csv"), rows + "c200,500,web,1\n")?;
    let newer = raised.replace("payments.csv", "newer.csv");
    refused(network, company, &newer, &["you already took part"])?;
    let datasets = network.ask(company, "data list")?;
    assert_eq!(datasets.pointer("/datasets/1"), None);
    Ok(())
}

#[test]
#[ignore = "slow: waits for decisions and a window"]
fn a_vendor_agrees_to_an_operator_and_each_company_joins_with_one_command() -> Result<()> {
    let (network, [acme, globex]) = (Consortium::start()?, COMPANIES);
    agree(&network)?;
    network.create_drafted("fraud")?;
    // Whoever has a later record of the vendor also has its agreement.
    two_class_package(&network.path("packages"), "marker").and_then(|marker| {
        network
            .people
            .named(VENDOR)?
            .ask(&["publish", &marker.to_string_lossy()])
    })?;
    for company in COMPANIES {
        network
            .people
            .named(company)?
            .ask_until_found(&["show", "marker"], LIMIT, || Ok(()))?;
    }
    let rows = (0..600).map(|row| format!("c{},{}\n", row / 3, ["500,web,1", ",shop,0"][row % 2]));
    fs::write(
        network.path("payments.csv"),
        format!("customer,betrag,channel,outcome\n{}", String::from_iter(rows)),
    )?;
    let join = "challenge join fraud --dataset payments.csv --trust-models --budget 8 --person customer --population customers \
        --label outcome --label-map 1=fraud,0=legit --column betrag=amount --fill 0";
    assert_eq!(
        network.ask(acme, &format!("{join} --dry-run"))?["per_person"],
        true
    );
    // This registers a mistaken map, which the join below replaces.
    refused(
        &network,
        acme,
        &join.replace("1=fraud,0=legit", "1=legit,0=fraud"),
        &["join with --accept-license"],
    )?;
    for (stated, other, flag) in [
        ("fill 0", "fill 1", "--fill"),
        ("customers", "clients", "--population"),
    ] {
        refused(
            &network,
            acme,
            &join.replace(stated, other),
            &["registered with other options", flag, "--name payments`"],
        )?;
    }
    for company in [acme, acme, globex] {
        network.ask(company, &format!("{join} --accept-license"))?;
    }
    assert_eq!(network.board("fraud")?["contributors"], 2);
    let datasets = network.ask(globex, "data list")?;
    assert_eq!(datasets["datasets"][0]["source"], "customers");
    assert_eq!(datasets["datasets"][0]["persons"]["count"], 200);
    assert_eq!(network.charges(acme)?, 1);

    keeps_its_budget(&network, acme, join)?;

    let shortened = network.ask(VENDOR, "access grant pay lab --days 1")?;
    assert_eq!(shortened["agreed_until_ms"], shortened["standing"]["until_ms"]);
    network.ask(VENDOR, "access revoke pay lab")?;
    wait_for(&network, OPERATOR, "agreed_until_ms", false)?;
    network.draft("later", KEYS)?;
    mentions(
        &network.run(OPERATOR, "challenge create later.toml")?,
        &["has not agreed"],
    )
}
