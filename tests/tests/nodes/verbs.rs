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
