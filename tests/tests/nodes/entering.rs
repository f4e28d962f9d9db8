//! An author submits a model, and companies that follow the series report to the window that it enters.

use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use fieldmark_tests::{COMPANIES, Consortium, OPERATOR, audited, two_class_package, until};
use serde_json::{Value, json};

const LIMIT: Duration = Duration::from_secs(60);
const AUTHOR: &str = "two";
const KEYS: &str = "models = ['sides']\nrecords_max = 20\nwindow_seconds = 120\nsubmissions = 'anyone'\nmodels_per_author = 1";

fn at<'v>(value: &'v Value, pointer: &str) -> &'v Value {
    value.pointer(pointer).unwrap_or(&Value::Null)
}

/// Repeats a command until its output has a value at the pointer.
fn awaited(network: &Consortium, who: &str, line: &str, pointer: &str) -> Result<Value> {
    until(line, LIMIT, || {
        Ok(network
            .ask(who, line)
            .ok()
            .filter(|found| !at(found, pointer).is_null()))
    })
}

#[test]
#[ignore = "slow: waits for windows"]
fn a_submitted_model_enters_the_next_window_and_followers_report_to_it() -> Result<()> {
    let network = Consortium::start()?;
    for name in ["sides", "late", "extra"] {
        two_class_package(&network.path("packages"), name)?;
    }
    network.publish_package("sides")?;
    let rows = String::from_iter((0..20).map(|number| format!("r{number},right,0.5,9.5\n")));
    let table = format!("record_id,label,x0,x1\n{rows}");
    network.create("tills", KEYS)?;
    for company in COMPANIES {
        fs::write(network.path(&format!("{company}.csv")), &table)?;
        let follow = format!("challenge join tills --dataset {company}.csv --follow --budget 1.5");
        ensure!(network.run(company, &format!("{follow} --trust-models"))?.code == Some(2));
        let joined = network.ask(company, &follow)?;
        ensure!(at(&joined, "/consent/windows_left") == 1, "{joined}");
    }
    submit(&network)?;
    network.board("tills")?;

    // A nightly export overwrites the file, and the next window reports its records.
    fs::write(network.path("acme.csv"), table.replace("r0,right,0.5,9.5\n", ""))?;
    fs::write(network.path("globex.csv"), "")?;
    let next = network.ask(OPERATOR, "challenge next tills")?;
    ensure!(at(&next, "/submitted/0/model") == "late@1.0.0", "{next}");
    let board = network.board("tills-w1")?;
    ensure!(
        at(&board, "/models").as_array().map(Vec::len) == Some(2),
        "{board}"
    );
    let listed = network.ask("acme", "data list")?;
    ensure!(at(&listed, "/datasets/0/records") == 19, "{listed}");
    let shown = network.ask("acme", "challenge show tills-w1")?;
    ensure!(at(&shown, "/contribution/counts/records") == 19, "{shown}");
    repair_export(&network, &table)?;
    let reports = audited(network.people.named("acme")?, "report")?;
    let causes = Vec::from_iter(reports.iter().map(|entry| at(entry, "/cause")));
    ensure!(json!(causes) == json!(["user", "consent"]), "{reports:?}");

    network.ask(OPERATOR, "challenge next tills")?;
    let shown = awaited(&network, "acme", "challenge show tills", "/consent/skipped/0")?;
    ensure!(at(&shown, "/consent/skipped/0/name") == "tills-w2", "{shown}");
    ensure!(network.charges("acme")? == 2);
    network.ask("acme", "challenge leave tills")?;
    ensure!(at(&network.ask("acme", "challenge show tills")?, "/consent").is_null());
    Ok(())
}

/// After an empty export, the window reports the previous snapshot, and the dataset is stale until it is refreshed.
fn repair_export(network: &Consortium, table: &str) -> Result<()> {
    let shown = network.ask("globex", "challenge show tills-w1")?;
    ensure!(at(&shown, "/contribution/counts/records") == 20, "{shown}");
    let health = || {
        network
            .ask("globex", "status")
            .map(|status| at(&status, "/health").to_string())
    };
    ensure!(health()?.contains("dataset-stale"));
    fs::write(network.path("globex.csv"), table)?;
    network.ask("globex", "data refresh globex")?;
    until("the end of the condition", LIMIT, || {
        Ok((!health()?.contains("dataset-stale")).then_some(()))
    })
}

/// The rule accepts the author's first model and refuses the second, which the operator then refuses too.
fn submit(network: &Consortium) -> Result<()> {
    awaited(network, AUTHOR, "challenge show tills", "/id")?;
    for (name, state) in [("late", "accepted"), ("extra", "refused")] {
        network.ask(AUTHOR, &format!("publish packages/{name}"))?;
        let row = network.ask(AUTHOR, &format!("challenge submit tills {name}"))?;
        ensure!(at(&row, "/state") == state, "{row}");
    }
    awaited(network, OPERATOR, "challenge submissions tills", "/submissions/1")?;
    ensure!(network.run(AUTHOR, "challenge accept tills extra")?.code == Some(1));
    network.ask(OPERATOR, "challenge refuse tills extra --reason duplicate")?;
    until("the public refusal", LIMIT, || {
        let listed = network.ask("acme", "challenge submissions tills")?;
        Ok((at(&listed, "/submissions/1/reason") == "duplicate").then_some(()))
    })
}
