//! Challenges and feedback series are listed, shown, left and stopped with the same commands.

use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use fieldmark_tests::{Consortium, OPERATOR, two_class_package, until};
use serde_json::{Value, json};

const LIMIT: Duration = Duration::from_secs(60);
const ACME: &str = "acme";

fn at<'v>(value: &'v Value, pointer: &str) -> &'v Value {
    value.pointer(pointer).unwrap_or(&Value::Null)
}

#[test]
fn the_same_verbs_take_a_series_from_its_plan_to_its_end() -> Result<()> {
    let network = Consortium::start()?;
    two_class_package(&network.path("packages"), "sides")?;
    network.publish_package("sides")?;
    network.create(
        "tills",
        "models = ['sides']\nrecords_max = 20\nwindow_seconds = 600",
    )?;
    network.ask(OPERATOR, "challenge next tills")?;
    let listed = network.ask(OPERATOR, "challenge list")?;
    ensure!(
        at(&listed, "/series/0/windows") == 2 && at(&listed, "/series/1").is_null(),
        "{listed}"
    );
    ensure!(at(&listed, "/challenges/1").is_object(), "{listed}");

    let eligible = network.identities()?.1.join(",");
    for verb in ["plan", "create"] {
        let line = format!("feedback {verb} sides --name live --committee {OPERATOR},two");
        crate::modes::refused(&network, OPERATOR, &line, &["--eligible", "--open"])?;
    }
    for (verb, name) in [("plan", Value::Null), ("create", json!("live"))] {
        network.ask(
            OPERATOR,
            &format!("feedback {verb} sides --name live --committee {OPERATOR},two --eligible {eligible}"),
        )?;
        let listed = network.ask(OPERATOR, "feedback list")?;
        ensure!(at(&listed, "/series/0/name") == &name, "{listed}");
    }
    contribute(&network)?;

    for (kind, name) in [("challenge", "tills"), ("feedback", "live")] {
        let stop = format!("{kind} stop {name} --reason mistake");
        ensure!(network.run(ACME, &stop)?.code == Some(1));
        let stopped = network.ask(OPERATOR, &stop)?;
        ensure!(at(&stopped, "/aborted/0").is_string(), "{stopped}");
        let shown = network.ask(OPERATOR, &format!("{kind} show {name}"))?;
        ensure!(at(&shown, "/stopped") == "mistake", "{shown}");
    }
    Ok(())
}

/// A budget below the cost is refused, and a consent is listed until its owner leaves.
fn contribute(network: &Consortium) -> Result<()> {
    let endorsed = network.ask(ACME, &format!("endorse {OPERATOR}"))?;
    ensure!(at(&endorsed, "/identity") == network.people.named(OPERATOR)?.identity.as_str());

    fs::write(
        network.path("sides.csv"),
        "record_id,label,x0,x1\na,right,0.5,9.5\nb,left,9.5,0.5\n",
    )?;
    network.ask(ACME, "data add sides.csv --name own")?;
    for options in ["--budget 0.5", "--follow --budget 0.5"] {
        let refused = network.run(ACME, &format!("challenge join tills --dataset own {options}"))?;
        ensure!(refused.code == Some(5), "{options}: {:?}", refused.code);
    }
    let preview = network.ask(ACME, "challenge join tills --dataset own --budget 0.5 --dry-run")?;
    ensure!(at(&preview, "/refused/code") == "budget", "{preview}");

    until("the series", LIMIT, || {
        Ok(network.ask(ACME, "feedback show live").ok())
    })?;
    network.ask(ACME, "feedback join live --budget 8 --trust-models")?;
    let agreed = network.ask(ACME, "consents")?;
    ensure!(at(&agreed, "/consents/0/name") == "live", "{agreed}");
    network.ask(OPERATOR, "feedback next live --records-max 77")?;
    until("the notice of the new terms", LIMIT, || {
        Ok(network
            .ask(ACME, "consents")?
            .to_string()
            .contains("different records_max")
            .then_some(()))
    })?;
    network.ask(ACME, "feedback leave live")?;
    let agreed = network.ask(ACME, "consents")?;
    ensure!(at(&agreed, "/consents") == &json!([]), "{agreed}");
    Ok(())
}

#[test]
#[ignore = "slow: waits for nodes"]
fn a_file_is_checked_against_the_budget_that_it_would_get() -> Result<()> {
    let network = Consortium::start()?;
    two_class_package(&network.path("packages"), "sides")?;
    network.publish_package("sides")?;
    network.create(
        "tills",
        "models = ['sides']\nrecords_max = 200\nwindow_seconds = 600",
    )?;
    for (number, name) in ["new", "small", "large"].into_iter().enumerate() {
        let row = |row: usize| {
            let (label, x) = if row.is_multiple_of(2) {
                ("left", 9)
            } else {
                ("right", -9)
            };
            format!("{name}{row},{label},{x}.{number}{row:03},0.{row:03}{number}\n")
        };
        let table = format!("record_id,label,x0,x1\n{}", String::from_iter((0..200).map(row)));
        fs::write(network.path(&format!("{name}.csv")), table)?;
    }
    network.ask(ACME, "data add small.csv --name small --budget 0.5")?;
    network.ask(ACME, "data add large.csv --name large --budget 8")?;
    let stored = || anyhow::Ok([network.ask(ACME, "data list")?, network.ask(ACME, "budget")?]);
    let before = stored()?;

    // The challenge costs ε = 1.
    let join = "challenge join tills --dataset new.csv --trust-models";
    for options in ["--budget 0.5", "--source small"] {
        let preview = network.ask(ACME, &format!("{join} {options} --dry-run"))?;
        ensure!(at(&preview, "/refused/code") == "budget", "{options}: {preview}");
        let refused = network.run(ACME, &format!("{join} {options}"))?;
        ensure!(refused.code == Some(5), "{options}: {refused:?}");
    }
    for (options, source, limit) in [
        ("", "new", 4.0),
        ("--budget 3", "new", 3.0),
        ("--budget 9 --source large", "large", 8.0),
    ] {
        let preview = network.ask(ACME, &format!("{join} {options} --dry-run"))?;
        ensure!(
            at(&preview, "/refused").is_null()
                && at(&preview, "/costs/source") == source
                && at(&preview, "/costs/epsilon_limit").as_f64() == Some(limit)
                && at(&preview, "/costs/rho_cost").as_f64() > Some(0.0),
            "{options}: {preview}"
        );
    }
    ensure!(
        stored()? == before,
        "the file was registered, or a budget has changed"
    );

    let joined = network.run(ACME, &format!("{join} --budget 9 --source large --progress"))?;
    crate::modes::mentions(
        &joined.success()?,
        &["does not raise the existing budget of ε = 8,"],
    )
}
