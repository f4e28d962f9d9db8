//! Choosing between isolated and trusted mode, and a device for the latter.

use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Result;
use fieldmark_tests::{COMPANIES, Consortium, OPERATOR, Programs, until};
use serde_json::json;

use super::relay::joined;
use super::{ACME, FIXTURES, GLOBEX, join, refused, with_classifier};

/// The device that is compared with the CPU; `cargo xtask gpu` sets it.
const DEVICE: &str = "FIELDMARK_TEST_DEVICE";
const SCORED_MAX: Duration = Duration::from_secs(120);

#[test]
#[ignore = "slow: waits for nodes"]
fn what_cannot_fit_the_window_in_isolated_mode_is_refused_and_can_be_trusted() -> Result<()> {
    let network = with_classifier()?;
    // No machine starts a million processes in this time.
    let keys = "models = ['keywords']\nrecords_max = 1000000\nwindow_seconds = 200";
    network.draft("hurried", keys)?;
    let plan = network.ask(OPERATOR, "challenge plan hurried.toml")?;
    assert_eq!(plan["run_time"]["fits"], false, "{plan}");
    network.create("hurried", keys)?;
    let preview = network.ask(ACME, &join(ACME, "hurried", "--dry-run"))?;
    assert!(preview["run_time"]["seconds"].as_f64() > Some(200.0), "{preview}");
    assert!(
        preview["refused"].to_string().contains("--trust-models"),
        "{preview}"
    );
    refused(&network, ACME, &join(ACME, "hurried", ""), &["--trust-models"])?;

    let preview = network.ask(ACME, &join(ACME, "hurried", "--dry-run --trust-models"))?;
    assert!(
        preview["run_time"]["seconds"].is_f64() && preview["refused"].is_null(),
        "{preview}"
    );
    assert_eq!(network.charges(ACME)?, 0);
    let joined = network.ask(ACME, &join(ACME, "hurried", "--trust-models"))?;
    assert_eq!(joined["contribution"]["mode"], "trusted", "{joined}");
    assert_eq!(network.charges(ACME)?, 1);

    let task = "metric = 'accuracy'\nanswer = 'label'\nlabels = ['cat', 'dog']\nprompt = '{{ text }}'\n";
    fs::write(network.path("task.toml"), task)?;
    network.draft("pets", &format!("{keys}\ntask = 'task.toml'"))?;
    refused(
        &network,
        OPERATOR,
        "challenge create pets.toml",
        &["no company could run 'keywords'"],
    )
}

#[test]
#[ignore = "slow: waits for nodes"]
fn a_challenge_for_a_regressor_asks_for_the_range_of_its_target() -> Result<()> {
    let network = Consortium::start()?;
    network.publish("line", &Path::new(FIXTURES).join("metrics/line.onnx"))?;
    let keys = "models = ['line']\nrecords_max = 200\nwindow_seconds = 86400";
    network.draft("amounts", keys)?;
    let phrases = ["target_range", "'line' has no classes"];
    refused(&network, OPERATOR, "challenge create amounts.toml", &phrases)?;
    network.create("amounts", &format!("{keys}\ntarget_range = [-16.0, 16.0]"))
}

#[test]
#[ignore = "slow: waits for nodes"]
fn only_trust_in_an_authors_models_selects_trusted_mode() -> Result<()> {
    let network = with_classifier()?;
    // The report is planned for records_max records, so it still waits when the tickets are scored.
    network.create(
        "tickets",
        "models = ['keywords']\nrecords_max = 20000\nwindow_seconds = 86400",
    )?;
    let author = &network.people.named(OPERATOR)?.identity;
    network.ask(ACME, &format!("trust add --vendor {author}"))?;
    network.ask(GLOBEX, &format!("trust add --models-by {author}"))?;
    let (trusted, _) = joined(&network, GLOBEX, &join(GLOBEX, "tickets", ""))?;

    network.ask(ACME, &join(ACME, "tickets", ""))?;
    let own = until("the tickets to be scored", SCORED_MAX, || {
        let own = network.ask(ACME, "challenge show tickets")?["contribution"].take();
        Ok((own["counts"].is_object() || own["state"] == "failed").then_some(own))
    })?;
    assert_eq!(own["mode"], "isolated", "{own}");
    assert!(own["sends_at_ms"].is_u64(), "{own}");
    let models = json!([{ "model": "keywords@1.0.0", "failed": 0 }]);
    assert_eq!(
        own["counts"],
        json!({ "records": 100, "truncated": 0, "models": models })
    );
    assert_eq!(own["counts"], trusted.counts);
    Ok(())
}

#[test]
#[ignore = "slow: waits for nodes"]
fn only_a_dataset_with_persons_waits_for_an_isolated_report() -> Result<()> {
    let network = with_classifier()?;
    network.create(
        "tickets",
        "models = ['keywords']\nrecords_max = 600\nwindow_seconds = 86400\nplans_by_size = false",
    )?;
    let author = &network.people.named(OPERATOR)?.identity;
    network.ask(ACME, &format!("trust add --vendor {author}"))?;
    network.ask(ACME, &join(ACME, "tickets", ""))?;
    let sends_at_ms = until("the report to be planned", SCORED_MAX, || {
        Ok(network.ask(ACME, "challenge show tickets")?["contribution"]["sends_at_ms"].as_u64())
    })?;
    let has_left = || SystemTime::now() >= UNIX_EPOCH + Duration::from_millis(sends_at_ms);
    fs::write(network.path("orders.csv"), "id,x,label\na,1,yes\nb,2,no\n")?;
    network.ask(ACME, "data add orders.csv --name orders --rows-max 10")?;
    assert!(!has_left());
    fs::write(
        network.path("visits.csv"),
        "id,guest,y,label\nc,p,3,yes\nd,q,4,no\n",
    )?;
    network.ask(ACME, "data add visits.csv --name visits --person guest")?;
    assert!(has_left());
    Ok(())
}

#[test]
#[ignore = "slow: starts many processes"]
fn a_trusted_task_has_the_same_sums_on_the_device_as_on_the_cpu() -> Result<()> {
    let device = std::env::var(DEVICE).unwrap_or_else(|_| "cpu".to_owned());
    let (network, encoder) = (Consortium::start()?, Path::new(FIXTURES).join("frameworks/texts"));
    network.publish("encoder", &encoder)?;
    fs::copy(encoder.join("data.csv"), network.path("reviews.csv"))?;
    // A confidence may be rounded to another step on a GPU.
    let keys = "models = ['encoder']\nrecords_max = 100\nwindow_seconds = 600\ncalibration = false";
    network.create("reviews", keys)?;
    let line = "challenge join reviews --dataset reviews.csv --trust-models --device";
    let (on_device, _) = joined(&network, ACME, &format!("{line} {device}"))?;
    let (on_cpu, _) = joined(&network, GLOBEX, &format!("{line} cpu"))?;
    println!(
        "trusted private task: {:?} on {device}, {:?} on the CPU",
        on_device.values, on_cpu.values
    );
    assert_eq!(on_device, on_cpu);
    // The labels are the model's predictions in PyTorch.
    assert_eq!(on_cpu.values[..2], [44, 44]);
    assert_eq!(network.board("reviews")?["contributors"], 2);
    Ok(())
}

#[test]
#[ignore = "slow: waits for nodes"]
fn without_measured_time_bounds_each_record_gets_a_fork() -> Result<()> {
    let programs = Programs::beside_this_test()?;
    let bounds = |name: &str| if name == ACME { "unmeasured" } else { "assumed" };
    let network = Consortium::mixed(
        |name| programs.clone().with_env("FIELDMARK_TIME_BOUNDS", bounds(name)),
        &COMPANIES,
    )?;
    for (name, fixture, model) in [("encoder", "texts", ""), ("trees", "boosted", "model.onnx")] {
        let fixture = Path::new(FIXTURES).join("frameworks").join(fixture);
        network.publish(name, &fixture.join(model))?;
        fs::copy(fixture.join("data.csv"), network.path(&format!("{name}.csv")))?;
        let keys =
            format!("models = ['{name}']\nrecords_max = 150\nwindow_seconds = 600\ncalibration = false");
        network.create(name, &keys)?;
        let line = format!("challenge join {name} --dataset {name}");
        let reason = |company: &str| -> Result<String> {
            let preview = network.ask(company, &format!("{line} --dry-run"))?;
            Ok(preview["run_time"]["models"][0]["fork_reason"].to_string())
        };
        for company in [ACME, GLOBEX] {
            network.ask(company, &format!("data add {name}.csv --name {name}"))?;
        }
        assert!(reason(ACME)?.contains("FIELDMARK_TIME_BOUNDS"));
        assert_eq!(reason(GLOBEX)?, "null");
        for company in [ACME, GLOBEX] {
            network.ask(company, &line)?;
        }
        assert_eq!(network.board(name)?["contributors"], 2);
        let counts = |company| {
            Ok::<_, anyhow::Error>(
                network.ask(company, &format!("challenge show {name}"))?["contribution"]["counts"].take(),
            )
        };
        assert_eq!(counts(ACME)?["models"][0]["failed"], 0);
        assert_eq!(counts(ACME)?, counts(GLOBEX)?);
    }
    Ok(())
}
