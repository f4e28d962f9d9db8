//! Joins with `--dataset feedback:MODEL`: the default budget, persons who are also in a file, and erasure.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{COMPANIES, Consortium, OPERATOR, two_class_package};
use serde_json::Value;

use super::joining::printed;
use super::{LIMIT, list};
use crate::modes::{mentions, refused};

const ACME: &str = COMPANIES[0];
const REQUESTS: usize = 120;

/// Publishes `sides`, and logs labelled requests of as many customers to it.
fn logged() -> Result<Consortium> {
    let network = Consortium::start()?;
    let manifest = two_class_package(&network.path("packages"), "sides")?.join("fieldmark.toml");
    let named = fs::read_to_string(&manifest)?
        .replace("name = \"x\"\n", "name = \"x\"\ncolumns = [\"x0\", \"x1\"]\n")
        .replace("name = \"scores\"\n", "name = \"scores\"\nrole = \"logits\"\n");
    fs::write(&manifest, named)?;
    network.publish_package("sides")?;
    let (mut log, mut file) = (
        "id,time,guess,x0,x1,label,customer\n".to_owned(),
        "x0,x1,label,customer\n".to_owned(),
    );
    for at in 0..REQUESTS {
        let (x0, label) = if at % 2 == 0 {
            ("0.9", "left")
        } else {
            ("0.1", "right")
        };
        log += &format!("q{at},2024-01-01T00:00:00Z,left,{x0}{at:03},0.5{at:03},{label},c-{at}\n");
        file += &format!("{x0}7{at:03},0.4{at:03},{label},c-{at}\n");
    }
    fs::write(network.path("log.csv"), log)?;
    fs::write(network.path("customers.csv"), file)?;
    let columns = "--id id --time time --prediction guess --label label --inputs x0,x1 --person customer";
    network.ask(ACME, &format!("feedback log sides log.csv {columns}"))?;
    Ok(network)
}

fn snapshot(network: &Consortium) -> Result<Option<Value>> {
    let all = network.ask(ACME, "data list")?;
    let found = list(&all, "/datasets")?
        .iter()
        .find(|data| data["name"] == "traffic.sides")
        .cloned();
    Ok(found)
}

/// Creates a series or a campaign, and waits until the company knows it.
fn create(network: &Consortium, line: &str, show: &[&str]) -> Result<()> {
    let (committee, eligible) = network.identities()?;
    let parties = format!(
        "--committee {} --eligible {}",
        committee.join(","),
        eligible.join(",")
    );
    network.ask(OPERATOR, &format!("{line} {parties}"))?;
    let acme = network.people.named(ACME)?;
    acme.ask_until_found(show, LIMIT, || Ok(())).map(drop)
}

fn create_campaign(network: &Consortium) -> Result<()> {
    let line = "campaign create --improve sides --companies 2";
    create(network, line, &["campaign", "show", "sides-improved"])
}

#[test]
#[ignore = "slow: starts many processes"]
fn the_default_budget_of_traffic_pays_for_a_series_and_a_campaign() -> Result<()> {
    let network = logged()?;
    create(
        &network,
        "feedback create sides",
        &["challenge", "show", "sides-in-use"],
    )?;
    network.ask(ACME, "feedback join sides-in-use --force")?;
    let again = "feedback join sides-in-use --force --traffic-rate 0.5";
    mentions(
        &printed(network.people.named(ACME)?, again)?,
        &["--traffic-rate has no effect"],
    )?;
    create_campaign(&network)?;
    let (acme, hint) = (
        network.people.named(ACME)?,
        "campaign join sides-improved --dataset feedback:sides",
    );
    for line in [
        "status",
        "show sides",
        "campaign list",
        "campaign show sides-improved",
    ] {
        mentions(&printed(acme, line)?, &[&format!("`fieldmark {hint}`")])?;
    }
    refused(
        &network,
        ACME,
        &format!("{hint} --distinct-traffic"),
        &["consists of requests"],
    )?;
    mentions(
        &printed(acme, &format!("{hint} --dry-run"))?,
        &["would succeed", "refitted model"],
    )?;
    ensure!(snapshot(&network)?.is_none(), "a dry run registered the traffic");
    mentions(&printed(acme, hint)?, &["privacy budget of ε = 6"])?;
    let registered = snapshot(&network)?.context("no snapshot")?;
    ensure!(registered["records"] == REQUESTS, "{registered}");
    let path = registered["path"].as_str().context("no path")?;
    ensure!(!fs::exists(path)?, "the join left {path}");
    mentions(
        &printed(acme, "feedback forget --id q1")?,
        &["fieldmark data remove traffic.sides"],
    )
}

#[test]
#[ignore = "slow: starts many processes"]
fn persons_of_a_file_keep_their_budget_in_a_snapshot_that_forgetting_erases() -> Result<()> {
    let network = logged()?;
    let add = "data add customers.csv --name customers --person customer --population customers --budget 8";
    network.ask(ACME, add)?;
    let copies =
        || Ok::<_, anyhow::Error>(fs::read_dir(network.people.named(ACME)?.data.join("snapshots"))?.count());
    let before = copies()?;
    create_campaign(&network)?;
    network.ask(ACME, "campaign join sides-improved --dataset feedback:sides")?;
    let registered = snapshot(&network)?.context("no snapshot")?;
    ensure!(
        registered["source"] == "customers" && registered["persons"]["known"] == REQUESTS,
        "{registered}"
    );
    network.ask(ACME, "campaign leave sides-improved")?;
    network.ask(ACME, "feedback forget --id q1")?;
    ensure!(
        snapshot(&network)?.is_none() && copies()? == before,
        "a copy remains"
    );
    Ok(())
}
