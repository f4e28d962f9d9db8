//! Companies with datasets and a company with traffic share a window.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Participant, Running, two_class_package, until};

use super::{LIMIT, LOOPBACK, ask, found, identity, party, printed, refused, words};
use crate::modes::at;

const ROWS: usize = 200;

/// A file on which the model is incorrect for one row in `period`. Only a log has ids, times and predictions.
fn file(folder: &Path, period: usize, is_log: bool) -> Result<PathBuf> {
    let row = |row: usize| {
        let (prediction, label) = match (row.is_multiple_of(2), row.is_multiple_of(period)) {
            (true, true) => ("left", "right"),
            (true, false) => ("left", "left"),
            (false, true) => ("right", "left"),
            (false, false) => ("right", "right"),
        };
        let x = if prediction == "left" { "7" } else { "-7" };
        let logged = format!("r{row},2024-05-01T12:00:00Z,{prediction},");
        format!(
            "{}{x}.{period}{row:03}1,0.{row:03}7{period},{label}\n",
            if is_log { &logged } else { "" }
        )
    };
    let header = if is_log {
        "id,time,predicted,a,b,label"
    } else {
        "a,b,label"
    };
    let path = folder.join(format!("rows-{period}.csv"));
    fs::write(
        &path,
        format!("{header}\n{}", String::from_iter((0..ROWS).map(row))),
    )?;
    Ok(path)
}

#[test]
#[ignore = "slow: seven nodes"]
fn two_datasets_and_one_log_give_one_result_whose_interval_has_the_exact_score() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (lab, url, mut nodes) = found(folder.path())?;
    let mut join = |name: &str| {
        let one = party(&lab, name);
        ask(&one, &format!("join {url} --yes --name {name}"))?;
        nodes.push(Running::start_with(&one, &words(LOOPBACK))?);
        ask(&lab, &format!("endorse {}", identity(&one)?))?;
        anyhow::Ok(one)
    };
    let [ada, acme, globex, initech] = [join("ada")?, join("acme")?, join("globex")?, join("initech")?];
    ada.ask(&[
        "publish",
        &two_class_package(folder.path(), "sides")?.to_string_lossy(),
    ])?;
    // At this ε the noise is far below the sampling error that the interval also covers, so it has the exact score on every run.
    let options = "--epsilon 8 --records-max 200 --no-conditions --purpose Tills --contact ada@example.org";
    ask(&ada, &format!("feedback create sides {options}"))?;
    let enrol = |company: &Participant, options: &str| {
        let line = format!("feedback join sides-in-use --budget 20 {options}");
        until("the endorsement", LIMIT, || {
            Ok(company.ask(&words(&format!("{line} --dry-run"))).ok())
        })?;
        printed(company, &line)
    };
    let waits_for = |one: &Participant, line: &str, needed: &str| {
        until("the count of reports", LIMIT, || {
            Ok(printed(one, line)?.contains(needed).then_some(()))
        })
    };

    let first = format!("--dataset {}", file(folder.path(), 5, false)?.display());
    let joined = enrol(&acme, &first)?;
    for part in [
        "“Tills”",
        "“ada@example.org”",
        "who can read it",
        "to the open window",
    ] {
        ensure!(joined.contains(part), "{joined}");
    }
    waits_for(&ada, "show sides", "is waiting for 2 more companies")?;
    enrol(
        &globex,
        &format!("--dataset {}", file(folder.path(), 4, false)?.display()),
    )?;
    waits_for(&acme, "feedback show sides-in-use", "1 more company")?;
    let log = file(folder.path(), 10, true)?;
    enrol(&initech, "")?;
    let columns = "--id id --time time --prediction predicted --label label --inputs a,b";
    ask(
        &initech,
        &format!("feedback log sides {} {columns}", log.display()),
    )?;
    ask(&initech, "feedback report sides-in-use")?;

    let board = ada.ask(&words("leaderboard sides-in-use --wait 200"))?;
    let bound = |name: &str| {
        at(&board, &format!("/models/0/{name}"))?
            .as_f64()
            .context("no score")
    };
    let exact = 1.0 - (1.0 / 5.0 + 1.0 / 4.0 + 1.0 / 10.0) / 3.0;
    let (low, high) = (bound("lo")?, bound("hi")?);
    ensure!(low < exact && exact < high && high - low < 0.1, "{board}");
    ensure!(at(&ask(&ada, "challenge show sides-in-use")?, "/reports")? == 3);
    let windows = ask(&acme, "feedback windows")?;
    ensure!(at(&windows, "/windows/0/labelled")? == ROWS, "{windows}");
    ensure!(enrol(&acme, &first)?.contains("--new-records"));
    names_an_export(&initech, folder.path())?;
    previews_new_records(&acme, &file(folder.path(), 5, false)?)?;
    refused(&acme, "feedback report sides-in-use", "by itself")?;
    shares_a_budget(&initech, &log)
}

/// A Label Studio export is refused with the command that registers it.
fn names_an_export(company: &Participant, folder: &Path) -> Result<()> {
    let result = r#"[{"from_name": "label", "value": {"choices": ["left"]}}]"#;
    let full =
        format!(r#"[{{"id": 1, "annotations": [{{"result": {result}}}], "data": {{"a": 1, "b": 2}}}}]"#);
    let csv = "a,b,id,label,annotator,annotation_id\n1,2,1,left,1,1\n1,2,1,left,2,2\n";
    for (name, text, options) in [
        ("export.json", full.as_str(), ""),
        ("export.csv", csv, " --attributes annotator,annotation_id"),
    ] {
        let path = folder.join(name);
        fs::write(&path, text)?;
        let line = format!(
            "feedback join sides-in-use --budget 20 --dataset {}{options}",
            path.display()
        );
        refused(company, &line, "register this Label Studio export")?;
    }
    Ok(())
}

/// The dry run of `--new-records` checks the changed file, and keeps the snapshot.
fn previews_new_records(company: &Participant, path: &Path) -> Result<()> {
    let version = || anyhow::Ok(at(&ask(company, "data list")?, "/datasets/0/version")?.clone());
    let before = version()?;
    fs::write(path, "a,b,label\n1,2,left\n3,4,\n5,6,\n7,8,left\n")?;
    let line = format!(
        "feedback join sides-in-use --dataset {} --budget 20 --new-records --dry-run",
        path.display()
    );
    let shown = printed(company, &line)?;
    for part in ["left out 2 of 4 rows", "every label is 'left'"] {
        ensure!(shown.contains(part), "{shown}");
    }
    ensure!(!shown.contains("same content") && version()? == before, "{shown}");
    Ok(())
}

/// A log that is also registered causes a warning, until its owner states the overlap.
fn shares_a_budget(company: &Participant, log: &Path) -> Result<()> {
    let advice = "fieldmark feedback join sides-in-use --source payments";
    let added = printed(
        company,
        &format!("data add {} --name payments --budget 9", log.display()),
    )?;
    ensure!(added.contains(advice), "{added}");
    let joined = printed(company, "feedback join sides-in-use --source payments")?;
    ensure!(
        !joined.contains(advice) && joined.contains("data source 'payments'"),
        "{joined}"
    );
    let budgets = ask(company, "budget")?;
    let mut all = at(&budgets, "/budgets")?.as_array().into_iter().flatten();
    let shared = all
        .find(|budget| budget["source"] == "payments")
        .context("no budget")?;
    ensure!(shared["epsilon_composed"].as_f64() > Some(7.9), "{budgets}");
    Ok(())
}
