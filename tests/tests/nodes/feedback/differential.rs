//! The guard against published scores that are not the model's. For generated models and odd files, a default series' result without noise
//! equals `evaluate` and scikit-learn up to rounding, or its conclusion states what differs.
//!
//! Real nodes publish, create and join with default options. The test then reads the exact sums from the companies' stores, and has
//! stand-in aggregators release them without noise.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use fieldmark_fl::schema::{Measurement, Schema};
use fieldmark_ledger::board::{BoardInputs, gather};
use fieldmark_ledger::store::MemoryStore;
use fieldmark_ledger_rocks::RocksStore;
use fieldmark_node_core::aggregation::params::schema_params;
use fieldmark_node_core::views::board::{self, Board};
use fieldmark_node_core::views::simulated::{Signer, publish};
use fieldmark_protocol::machine::{Column, Read as _};
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_protocol::{Kind, RecordId};
use fieldmark_tests::{COMPANIES, Consortium, OPERATOR, Programs, prepared, python3, until};
use serde_json::Value;

use super::{LIMIT, number, text};

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/python/odd_cases.py");
const SEED: &str = "1";
/// Models compute in single precision, and a report splits an error into 4,096 steps.
const ROUNDING: f64 = 1e-3;

/// Runs the first window of a default series.
fn report(network: &Consortium, name: &str) -> Result<()> {
    let (committee, eligible) = network.identities()?;
    let (committee, eligible) = (committee.join(","), eligible.join(","));
    network.ask(OPERATOR, &format!("publish {name}.joblib --license mit"))?;
    let create =
        format!("feedback create {name} --committee {committee} --eligible {eligible} --reports-expected 2");
    network.ask(OPERATOR, &create)?;
    let series = format!("{name}-in-use");
    for company in COMPANIES {
        let person = network.people.named(company)?;
        person.ask_until_found(&["challenge", "show", &series], LIMIT, || Ok(()))?;
        // The label check refuses these files, unless their owners confirm them as they are.
        let map = match (name, company) {
            ("inverted", _) => " --label-map ham=ham,spam=spam",
            ("codes", "globex") => " --label-map 0=,1=",
            _ => "",
        };
        network.ask(
            company,
            &format!("feedback join {series} --dataset {name}-{company}.csv{map}"),
        )?;
    }
    Ok(())
}

/// A copy of a company's store.
fn store(network: &Consortium, company: &str) -> Result<RocksStore> {
    let copy = network.path(&format!("{company}-store"));
    let ledger = network.people.named(company)?.data.join("ledger");
    ensure!(
        Command::new("cp")
            .arg("-a")
            .args([&ledger, &copy])
            .status()?
            .success()
    );
    Ok(RocksStore::open(&copy)?)
}

/// The leaderboard of a window's task, from the companies' exact sums.
fn without_noise(stores: &[RocksStore], challenge: &RecordId) -> Result<Board> {
    let inputs = gather(stores.first().context("no store")?, challenge)?.context("no challenge")?;
    let schema = Schema::new(&schema_params(&inputs.task.task))?;
    let key = [b"V".as_slice(), &inputs.task.batch().key()].concat();
    let mut total = vec![0_i128; schema.len()];
    for store in stores {
        let sums = serde_json::from_slice(&store.get(Column::Served, &key)?.context("no sums")?)?;
        let report = schema.release(&Measurement::new(&schema, sums)?);
        total
            .iter_mut()
            .zip(report)
            .for_each(|(total, value)| *total += value);
    }
    released(inputs, &total)
}

fn released(inputs: BoardInputs, total: &[i128]) -> Result<Board> {
    let (mut store, mut operator) = (MemoryStore::new(), Signer::identity(1));
    let mut committee = [2, 3].map(|seed| Signer::aggregator(seed, &mut store));
    let (mut task, mut challenge) = (inputs.result.task.task, inputs.challenge.challenge);
    let releases = inputs.result.releases.iter().map(|view| view.release.encode());
    task.statistics.releases = releases
        .map(|release| operator.say(&mut store, Kind::Release, release))
        .collect();
    task.committee = committee.iter().map(Signer::seat).collect();
    task.privacy.sigma_squared = 1;
    challenge.task = operator.say(&mut store, Kind::Task, task.encode());
    let id = operator.say(&mut store, Kind::Challenge, challenge.encode());
    publish(&mut store, &mut committee, (challenge.task, &task), 2, total);
    Ok(board::board(&store, &id, &TrustPolicy::default())?)
}

fn is_near(found: f64, expected: f64) -> bool {
    (found - expected).abs() <= ROUNDING * expected.abs().max(1.0)
}

fn mean(values: impl ExactSizeIterator<Item = f64>) -> f64 {
    let count = values.len() as f64;
    values.sum::<f64>() / count
}

fn warns(board: &Board, code: &str) -> bool {
    board
        .conclusion()
        .warnings
        .iter()
        .any(|warning| warning.code == code)
}

fn check_classifier(case: &Value, board: &Board, published: f64) -> Result<f64> {
    let (accuracy, unmatched) = (number(case, "/accuracy")?, number(case, "/unmatched")?);
    let share = board
        .omissions
        .as_ref()
        .context("no omissions")?
        .unmatched
        .value
        .to_f64();
    ensure!(
        is_near(published, accuracy),
        "the series has {published} for {accuracy}"
    );
    ensure!(
        is_near(share, unmatched),
        "{share} of the labels are unmatched, not {unmatched}"
    );
    let stated = format!("{:.0}% of the records have another label", 100.0 * unmatched);
    let is_stated = board.conclusion().statements.concat().contains(&stated) && warns(board, "other-labels");
    ensure!(
        is_stated == (unmatched > 0.0),
        "the conclusion misstates the other labels"
    );
    ensure!(
        warns(board, "best-below-chance") == (accuracy < 0.3),
        "the warning about chance is wrong"
    );
    Ok(accuracy)
}

fn check_regressor(errors: &[f64], board: &Board, published: f64) -> Result<f64> {
    let cap = board
        .omissions
        .as_ref()
        .and_then(|all| all.error_cap)
        .context("no cap")?
        .to_f64();
    let (exact, capped) = (
        mean(errors.iter().copied()),
        mean(errors.iter().map(|error| error.min(cap))),
    );
    ensure!(
        is_near(published, capped),
        "the series has {published} for {capped}, or {exact} without a cap"
    );
    let is_bound =
        board.conclusion().statements.concat().contains("at least") && warns(board, "clipped-errors");
    ensure!(
        is_bound == (capped < exact),
        "the conclusion misstates {published} for {exact}"
    );
    Ok(exact)
}

/// A company's own score has no cap.
fn check_own_errors(network: &Consortium, name: &str, errors: &[f64]) -> Result<()> {
    for (company, errors) in COMPANIES
        .into_iter()
        .zip(errors.chunks(errors.len() / COMPANIES.len()))
    {
        let own = until("the company's own scores", LIMIT, || {
            Ok(network
                .ask(company, &format!("leaderboard {name}-in-use --own"))
                .ok())
        })?;
        let (found, exact) = (number(&own, "/scores/0/own/value")?, mean(errors.iter().copied()));
        ensure!(is_near(found, exact), "{company} is told {found} for {exact}");
    }
    Ok(())
}

fn check(network: &Consortium, case: &Value, board: &Board) -> Result<()> {
    let (name, row) = (text(case, "/name")?, board.first().context("no score")?);
    let published = row.field.score.context("no score")?.to_f64();
    let reference = match case.get("errors") {
        Some(errors) => {
            let errors: Vec<f64> = serde_json::from_value(errors.clone())?;
            check_own_errors(network, name, &errors)?;
            check_regressor(&errors, board, published)?
        }
        None => check_classifier(case, board, published)?,
    };
    let metric = if case.get("errors").is_some() {
        "mae"
    } else {
        "accuracy"
    };
    let local = network.ask(
        OPERATOR,
        &format!("evaluate {name} --dataset {name}.csv --metric {metric}"),
    )?;
    let evaluated = number(&local, "/conclusion/models/0/score/value")?;
    ensure!(
        is_near(evaluated, reference),
        "evaluate has {evaluated} for {reference}"
    );
    if let Ok(balanced) = number(case, "/balanced") {
        let found = number(&local, "/models/0/balanced")?;
        ensure!(
            is_near(found, balanced),
            "evaluate has a balanced accuracy of {found} for {balanced}"
        );
    }

    let Ok(zeros) = number(case, "/zeros") else {
        return Ok(());
    };
    let tested = row.weaknesses.as_ref().and_then(|found| found.tested.as_ref());
    let mut amounts = tested.iter().flat_map(|tested| &tested.scores);
    let lowest = amounts
        .find(|score| score.condition.contains("'amount'"))
        .context("no amounts")?;
    ensure!(
        (lowest.share - zeros).abs() < 0.01,
        "{zeros} of the amounts are 0, but the lowest level is {lowest:?}"
    );
    Ok(())
}

#[test]
#[ignore = "slow: four nodes, nine series, and downloads Python packages"]
fn a_default_series_without_noise_equals_evaluate_and_scikit_learn() -> Result<()> {
    let Some(packages) = prepared("FIELDMARK_MODULE") else {
        return Ok(());
    };
    let programs = Programs::beside_this_test()?.with_env("PYTHONPATH", packages);
    let network = Consortium::with_programs(&programs, &COMPANIES)?;
    let mut python = python3(&programs)?;
    let output = python
        .args([SCRIPT, SEED])
        .current_dir(network.path(""))
        .output()?;
    ensure!(output.status.success(), "{output:?}");
    let cases: Vec<Value> = serde_json::from_slice(&output.stdout)?;
    for case in &cases {
        report(&network, text(case, "/name")?)?;
    }
    let mut challenges = Vec::new();
    for case in &cases {
        let line = format!("leaderboard {}-in-use --wait 300", text(case, "/name")?);
        let board: Board = serde_json::from_value(network.ask(OPERATOR, &line)?)?;
        challenges.push(board.challenge);
    }
    let stores: Vec<_> = COMPANIES
        .iter()
        .map(|company| store(&network, company))
        .collect::<Result<_>>()?;
    let mut failures = Vec::new();
    for (case, challenge) in cases.iter().zip(&challenges) {
        if let Err(error) = check(&network, case, &without_noise(&stores, challenge)?) {
            failures.push(format!("{}: {error:#}", text(case, "/name")?));
        }
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}
