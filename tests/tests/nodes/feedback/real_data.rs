//! Default series find the weak segments of ordinary models on public data. Runs where that lies beside the project (`../shared/data`).

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Consortium, OPERATOR, Programs, prepared, python3, skip, until};
use serde_json::Value;

use super::joining::printed;
use super::{LIMIT, number, text};
use crate::modes::at;

mod deep;
mod domains;
mod improving;

const DATA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../shared/data");
const CASES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/python/real_cases.py");
const COMPANIES: [&str; 3] = ["acme", "globex", "initech"];
/// The reports of bert-base-NER wait up to half an hour for their send times, if five companies share two slow cores.
const RESULT_MAX: Duration = Duration::from_mins(45);

/// `None` skips the test.
fn start() -> Result<Option<Consortium>> {
    start_with("FIELDMARK_MODULE")
}

/// The same with the Python packages that this variable names.
fn start_with(packages: &str) -> Result<Option<Consortium>> {
    start_among(&COMPANIES, packages)
}

fn start_among(companies: &'static [&'static str], packages: &str) -> Result<Option<Consortium>> {
    if !Path::new(DATA).exists() {
        skip("../shared/data not found");
        return Ok(None);
    }
    let start = |packages| {
        Consortium::with_programs(
            &Programs::beside_this_test()?.with_env("PYTHONPATH", packages),
            companies,
        )
    };
    prepared(packages).map(start).transpose()
}

fn write_case(network: &Consortium, case: &str) -> Result<()> {
    let mut python = python3(network.people.named(OPERATOR)?.programs())?;
    let output = python
        .args([CASES, DATA, case])
        .current_dir(network.path(""))
        .output()?;
    ensure!(output.status.success(), "{output:?}");
    Ok(())
}

/// The options of `feedback create` that a public network supplies.
fn participants(network: &Consortium) -> Result<String> {
    let (committee, eligible) = network.identities()?;
    Ok(format!(
        "--committee {} --eligible {} --reports-expected {}",
        committee.join(","),
        eligible.join(","),
        eligible.len()
    ))
}

/// The model's findings from the reports of all companies, whose budgets leave room for a campaign.
fn findings(network: &Consortium, model: &str, options: &str, label: &str) -> Result<Value> {
    let participants = participants(network)?;
    network.ask(
        OPERATOR,
        &format!("feedback create {model} {participants} {options}"),
    )?;
    let series = format!("{model}-in-use");
    for company in COMPANIES {
        network
            .people
            .named(company)?
            .ask_until_found(&["challenge", "show", &series], LIMIT, || Ok(()))?;
        network.ask(
            company,
            &format!("feedback join {series} --dataset {company}.csv --label {label} --budget 8"),
        )?;
    }
    network.ask(
        OPERATOR,
        &format!("leaderboard {series} --wait {}", RESULT_MAX.as_secs()),
    )?;
    until("the model's findings", LIMIT, || {
        Ok(network
            .ask(OPERATOR, &format!("show {model}"))?
            .pointer("/results/0/findings")
            .cloned())
    })
}

/// The finding that `show` leads with, after checking that `evaluate` has one in the same column.
fn first_finding(network: &Consortium, model: &str, label: &str) -> Result<Value> {
    write_case(network, model)?;
    network.ask(OPERATOR, &format!("publish {model}.joblib --license mit"))?;
    let first = at(&findings(network, model, "", label)?, "/0")?.clone();
    let shown = printed(network.people.named(OPERATOR)?, &format!("show {model}"))?.stdout;
    let line = shown
        .lines()
        .find(|line| line.contains("fails on"))
        .context("no finding is printed")?;
    ensure!(line.contains(text(&first, "/condition")?), "{shown}");

    let exact = network.ask(
        OPERATOR,
        &format!("evaluate {model} --dataset field.csv --label {label}"),
    )?;
    let exact = at(&exact, "/models/0/findings")?;
    let mut families = exact
        .as_array()
        .into_iter()
        .flatten()
        .map(|finding| finding.get("family"));
    ensure!(
        families.any(|family| family == first.get("family")),
        "{first} is not among {exact}"
    );
    Ok(first)
}

#[test]
#[ignore = "slow: five nodes, and downloads Python packages"]
fn a_churn_model_fails_on_monthly_contracts() -> Result<()> {
    let Some(network) = start()? else { return Ok(()) };
    let first = first_finding(&network, "churn", "Churn")?;
    ensure!(text(&first, "/condition")?.contains("Month-to-month"), "{first}");
    Ok(())
}

#[test]
#[ignore = "slow: five nodes, and downloads Python packages"]
fn a_housing_model_has_a_finding_in_dollars() -> Result<()> {
    let Some(network) = start()? else { return Ok(()) };
    let first = first_finding(&network, "housing", "median_house_value")?;
    let overall = number(&first, "/overall")?;
    ensure!(
        (25_000.0..50_000.0).contains(&overall) && number(&first, "/value")? > overall,
        "{first}"
    );
    Ok(())
}

#[test]
#[ignore = "slow: downloads MiniLM, and runs it on 11,000 texts"]
fn a_minilm_head_fails_on_an_intent_that_its_training_lacked_and_is_improved() -> Result<()> {
    let Some(network) = start()? else { return Ok(()) };
    network.ask(OPERATOR, "import --from hf:Xenova/all-MiniLM-L6-v2 download")?;
    write_case(&network, "intents")?;
    for line in [
        "import --from minilm backbone --license apache-2.0",
        "campaign plan ./backbone --dataset train.csv --label category --dimension 64 --companies 2 --records 100 --epsilon 4 --out intents.toml",
        "publish intents",
    ] {
        network.ask(OPERATOR, line)?;
    }
    // The default record limit depends on the speed of this machine. Three companies that share its cores overrun their noisy send
    // times, which the text limit shortens, in the campaign too. It truncates 7% of the texts.
    let options = "--epsilon 4 --records-max 3000 --text-bytes-max 128";
    let found = findings(&network, "intents", options, "category")?;
    let first = text(&found, "/0/condition")?;
    ensure!(
        first.contains("'card_arrival'") || first.contains("'pending_transfer'"),
        "{found}"
    );

    // The default limit is twice as high, and so is the time planned for the first round.
    let verdict = improving::Terminals::new(&network).improve("intents", "--records 3000")?;
    ensure!(
        text(&verdict, "/metrics/1/name")? == "accuracy" && text(&verdict, "/metrics/1/outcome")? == "better",
        "{verdict}"
    );
    Ok(())
}
