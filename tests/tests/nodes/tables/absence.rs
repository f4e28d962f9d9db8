//! A campaign of three companies, one of which is offline in its first round.

use std::fmt::Write as _;
use std::fs;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Consortium, OPERATOR, until};
use serde_json::{Value, json};

use super::{CONTRACT, LIMIT, number};
use crate::modes::at;

const THREE: [&str; 3] = ["acme", "globex", "initech"];
const ABSENT: &str = THREE[2];
const ROWS: usize = 300;
const SHOW: &str = "campaign show census";

/// Creates a campaign with the default minimum batch.
fn create(network: &Consortium) -> Result<()> {
    let ((committee, eligible), file) = (network.identities()?, network.path("campaign.toml"));
    let terms = format!(
        "name = 'census'\nkind = 'statistics'\ncommittee = {committee:?}\neligible = {eligible:?}\nepsilon = 8.0\ndelta = 1e-6\n\
         companies = 3\nrecords = 1000\nround_seconds = 20\n{CONTRACT}"
    );
    fs::write(&file, terms)?;
    let create = ["campaign", "create", &file.to_string_lossy()];
    let operator = network.people.named(OPERATOR)?;
    operator.ask_until_found(&create, LIMIT, || Ok(())).map(drop)
}

/// Joins with a limit that does not pay for a second round.
fn join(network: &Consortium, company: &str) -> Result<()> {
    let mut table = "id,amount,channel,label\n".to_owned();
    for row in 0..ROWS {
        let label = if row % 100 >= 70 { "fraud" } else { "legit" };
        writeln!(table, "r{row},{}.5,{},{label}", row % 100, 1 + row % 2)?;
    }
    fs::write(network.path(&format!("{company}.csv")), table)?;
    network.ask(company, &format!("data add {company}.csv --name own --budget 16"))?;
    let person = network.people.named(company)?;
    person.ask_until_found(&["campaign", "show", "census"], LIMIT, || Ok(()))?;
    network
        .ask(company, "campaign join census --dataset own --budget 8.5")
        .map(drop)
}

/// The campaign as someone sees it, once it has this property.
fn shown_once(network: &Consortium, who: &str, is_so: impl Fn(&Value) -> bool) -> Result<Value> {
    until(&format!("the campaign at {who}"), LIMIT, || {
        Ok(Some(network.ask(who, SHOW)?).filter(&is_so))
    })
}

/// The number of reports in the result of each step.
fn contributors(shown: &Value) -> Result<Value> {
    let steps = at(shown, "/steps")?.as_array().context("no steps")?;
    Ok(steps
        .iter()
        .map(|step| step.get("contributors").cloned())
        .collect())
}

#[test]
#[ignore = "slow: waits for a round's deadline"]
fn a_campaign_of_three_survives_the_absence_of_one_company() -> Result<()> {
    let mut network = Consortium::with_companies(&THREE)?;
    create(&network)?;
    join(&network, ABSENT)?;
    shown_once(&network, OPERATOR, |shown| {
        shown.pointer("/participants/0").is_some()
    })?;
    let before = network.nodes.kill(ABSENT)?;
    for company in &THREE[..2] {
        join(&network, company)?;
    }

    let reason = format!("Waiting for {ABSENT}: a round needs 3 companies, and 2 are ready.");
    for who in [OPERATOR, THREE[0], THREE[1]] {
        let shown = shown_once(&network, who, |shown| {
            let waiting = shown.get("waiting").and_then(Value::as_str);
            waiting.is_some_and(|text| text.starts_with(&reason))
        })?;
        ensure!(contributors(&shown)? == json!([0]), "{shown}");
        ensure!(
            who == OPERATOR || number(&shown, "/own/epsilon_spent")? < 0.01,
            "{shown}"
        );
        let status = network.ask(who, "status")?.to_string();
        ensure!(
            status.contains("campaign-waiting") && status.contains(&reason),
            "{status}"
        );
    }

    let absent = network.people.named(ABSENT)?.clone();
    network.nodes.restart(&absent, &before)?;
    for company in THREE {
        let shown = shown_once(&network, company, |shown| {
            shown.get("stage") == Some(&json!("finished"))
        })?;
        ensure!(
            contributors(&shown)? == json!([0, 3]) && shown.get("waiting").is_none(),
            "{shown}"
        );
        ensure!(
            (number(&shown, "/table/records")? - 900.0).abs() < 100.0,
            "{shown}"
        );
        let extra = number(&shown, "/own/epsilon_spent")? - number(&shown, "/epsilon_total")?;
        ensure!(extra.abs() < 0.01, "{shown}");
    }
    let status = network.ask(OPERATOR, "status")?.to_string();
    ensure!(!status.contains("campaign-waiting"), "{status}");
    Ok(())
}
