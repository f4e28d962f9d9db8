//! `evaluate` finds where a model fails. The model reads only the first 200 characters of a ticket.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use anyhow::{Result, ensure};
use fieldmark_tests::Programs;
use serde_json::{Value, json};

const MANIFEST: &str = "[model]\nname = 'triage'\nversion = '1.0.0'\nruntime = 'python'\nartifact = 'predict.py'\n\
    labels = ['normal', 'urgent']\n[[input]]\nname = 'text'\ndatatype = 'BYTES'\nshape = [-1]\n\
    [[output]]\nname = 'logits'\ndatatype = 'FP64'\nshape = [-1, 2]\n";
const PREDICT: &str = "\
def predict(model, inputs):
    return [[0.0, 1.0] if 'urgent' in str(text)[:200] else [1.0, 0.0] for text in inputs['text']]
";
const BILLING: &str = "The invoice shows a payment that was charged twice.";
const DELIVERY: &str = "The courier left the parcel at another warehouse.";

/// Writes the model, public examples, and 1,000 tickets of which `ticket` gives the text and whether it is urgent.
fn write(home: &Path, ticket: impl Fn(usize) -> (String, bool)) -> Result<()> {
    fs::create_dir_all(home.join("triage"))?;
    fs::write(home.join("triage/fieldmark.toml"), MANIFEST)?;
    fs::write(home.join("triage/predict.py"), PREDICT)?;
    fs::write(
        home.join("triage/README.md"),
        "---\nlicense: mit\n---\n# Triage\n",
    )?;
    let examples = format!("billing,{BILLING}\ndelivery,{DELIVERY}\n").repeat(5);
    fs::write(home.join("examples.csv"), format!("topic,text\n{examples}"))?;
    let row = |(text, is_urgent): (String, bool)| {
        format!("{text},{}\n", if is_urgent { "urgent" } else { "normal" })
    };
    let rows = String::from_iter((0..1_000).map(ticket).map(row));
    Ok(fs::write(
        home.join("tickets.csv"),
        format!("text,label\n{rows}"),
    )?)
}

fn fieldmark(home: &Path) -> Result<Command> {
    let mut command = Programs::beside_this_test()?.fieldmark();
    command
        .current_dir(home)
        .env("FIELDMARK_DATA", home.join("none"))
        .env("HOME", home)
        .env("XDG_CACHE_HOME", home.join("cache"));
    Ok(command)
}

fn evaluate(home: &Path, options: &str) -> Result<Output> {
    Ok(fieldmark(home)?
        .args(format!("evaluate ./triage --dataset tickets.csv {options}").split_whitespace())
        .output()?)
}

fn findings(home: &Path, options: &str) -> Result<Value> {
    let done = evaluate(home, &format!("--json {options}"))?;
    ensure!(done.status.success(), "{done:?}");
    let result: Value = serde_json::from_slice(&done.stdout)?;
    Ok(result.pointer("/models/0/findings").cloned().unwrap_or_default())
}

/// A ticket whose last word says whether it is urgent. Its label is the opposite if `is_mislabelled`.
fn ticket(text: &str, number: usize, is_mislabelled: bool) -> (String, bool) {
    let is_urgent = number.is_multiple_of(2);
    let ending = if is_urgent { "urgent" } else { "normal" };
    (
        format!("{text} Ticket {number} is {ending}."),
        is_urgent != is_mislabelled,
    )
}

#[test]
fn a_model_that_truncates_its_input_fails_on_long_texts() -> Result<()> {
    let home = tempfile::tempdir()?;
    // It misses all 50 urgent ones among the long tickets, and the first words of 10 others mislead it.
    write(home.path(), |number| {
        let text = match number {
            100.. => BILLING.to_owned(),
            _ if number % 10 == 1 => format!("This was urgent once. {}", BILLING.repeat(20)),
            _ => BILLING.repeat(20),
        };
        ticket(&text, number, false)
    })?;
    let findings = findings(home.path(), "")?;
    let first = &findings[0];
    assert_eq!(
        [&first["condition"], &first["metric"]],
        ["long texts", "accuracy"],
        "{findings}"
    );
    assert_eq!(
        [&first["share"], &first["value"], &first["overall"]],
        [&json!(0.1), &json!(0.4), &json!(0.94)]
    );
    let printed = String::from_utf8(evaluate(home.path(), "--html report.html")?.stdout)?;
    for shown in [printed, fs::read_to_string(home.path().join("report.html"))?] {
        assert!(
            shown.contains("fails on long texts (10% of the records): accuracy 40% ["),
            "{shown}"
        );
    }
    Ok(())
}

#[test]
fn errors_in_one_topic_are_found_only_with_its_examples() -> Result<()> {
    let home = tempfile::tempdir()?;
    // Both subjects have tickets of the same range of lengths, and both classes have the same number of errors.
    write(home.path(), |number| {
        ticket(if number < 200 { DELIVERY } else { BILLING }, number, number < 60)
    })?;
    let has_topic = |findings: &Value| findings.to_string().contains("topic");
    assert!(!has_topic(&findings(home.path(), "")?));
    let findings = findings(home.path(), "--topics examples.csv")?;
    let delivery = findings
        .as_array()
        .into_iter()
        .flatten()
        .find(|finding| finding["condition"] == "topic 'delivery'");
    assert_eq!(
        delivery.map(|finding| &finding["value"]),
        Some(&json!(0.7)),
        "{findings}"
    );

    fs::write(home.path().join("few.txt"), format!("{BILLING}\n{DELIVERY}\n"))?;
    let refused = evaluate(home.path(), "--topics few.txt")?;
    let message = String::from_utf8(refused.stderr)?;
    assert!(
        !refused.status.success() && message.contains("at least 10 examples"),
        "{message}"
    );
    Ok(())
}

#[test]
fn errors_that_depend_on_no_condition_give_no_finding() -> Result<()> {
    let home = tempfile::tempdir()?;
    write(home.path(), |number| {
        ticket(&BILLING.repeat(1 + number % 3), number, number.is_multiple_of(7))
    })?;
    assert_eq!(findings(home.path(), "")?, Value::Null);
    let printed = String::from_utf8(evaluate(home.path(), "")?.stdout)?;
    assert!(
        printed.contains("has no significant weakness under")
            && printed.contains("points on a tenth of the records would probably have been found if"),
        "{printed}"
    );
    Ok(())
}

#[test]
fn a_table_of_scores_is_searched_by_the_columns_that_describe_its_records() -> Result<()> {
    let home = tempfile::tempdir()?;
    let row = |at: usize| {
        let (region, period) = if at < 100 { ("south", 2) } else { ("north", 20) };
        let is_wrong = at.is_multiple_of(period);
        let result = if is_wrong { "0,900,bad" } else { "1,200,good" };
        format!("{at},{region},{},{result}\n", 1 + at % 3)
    };
    let rows = String::from_iter((0..400).map(row));
    fs::write(
        home.path().join("scores.csv"),
        format!("id,region,weight,correct,latency,status\n{rows}"),
    )?;
    for options in ["", "--weight weight"] {
        let arguments = format!("evaluate --scores scores.csv --json {options}");
        let done = fieldmark(home.path())?
            .args(arguments.split_whitespace())
            .output()?;
        ensure!(done.status.success(), "{done:?}");
        let model = &serde_json::from_slice::<Value>(&done.stdout)?["models"][0];
        assert_eq!(model["tested"]["families"], json!(["column region"]));
        assert_eq!(model["findings"][0]["condition"], "rows with 'region' = 'south'");
    }
    Ok(())
}

#[test]
fn an_identifier_that_repeats_in_a_table_of_scores_is_the_unit() -> Result<()> {
    let home = tempfile::tempdir()?;
    let evaluate = |columns: &[&str], options: &str| -> Result<Output> {
        // The 15 rows of a group are all correct, or all incorrect.
        let row = |at: usize| {
            format!(
                "{at},{}{}\n",
                u8::from(!(at / 15).is_multiple_of(4)),
                format!(",g{}", at / 15).repeat(columns.len())
            )
        };
        let rows = String::from_iter((0..1_200).map(row));
        fs::write(
            home.path().join("scores.csv"),
            format!("id,correct,{}\n{rows}", columns.join(",")),
        )?;
        let arguments = format!("evaluate --scores scores.csv --json {options}");
        Ok(fieldmark(home.path())?
            .args(arguments.split_whitespace())
            .output()?)
    };
    let result = |column, options| {
        Ok::<Value, anyhow::Error>(serde_json::from_slice(&evaluate(&[column], options)?.stdout)?)
    };
    let overall = |result: &Value| result["models"][0]["overall"].clone();
    let stated = overall(&result("order_id", "--person order_id")?);
    let found = result("order_id", "")?;
    assert_eq!(
        [overall(&found), overall(&result("customer_id", "")?)],
        [stated.clone(), stated.clone()]
    );
    ensure!(
        found["notes"].to_string().contains("--person order_id\""),
        "{found}"
    );
    let independent = overall(&result("order_id", "--person none")?);
    ensure!(
        stated["lo"].as_f64() < Some(0.67) && independent["lo"].as_f64() > Some(0.72),
        "{stated} {independent}"
    );
    let several = evaluate(&["order_id", "basket_id"], "")?;
    let printed = String::from_utf8([several.stdout, several.stderr].concat())?;
    ensure!(
        !several.status.success() && printed.contains("--person basket_id"),
        "{printed}"
    );
    Ok(())
}

#[test]
fn a_monitoring_table_has_one_model_and_findings_on_its_features() -> Result<()> {
    let home = tempfile::tempdir()?;
    let row = |at: usize| {
        let (label, deposit) = (at % 2, usize::from(at % 5 == 1));
        let predicted = label ^ usize::from(deposit == 1 && at < 300);
        format!("{deposit},{},{predicted},{label}.0\n", at % 7)
    };
    let rows = String::from_iter((0..600).map(row));
    for (name, options) in [
        ("y_pred", "--positive 1"),
        ("mine", "--prediction mine --positive 1.0"),
    ] {
        let header = format!("has_deposit,lead_time,{name},cancelled");
        fs::write(home.path().join("log.csv"), format!("{header}\n{rows}"))?;
        let arguments = format!("evaluate --scores log.csv --label cancelled --metric f1 --json {options}");
        let done = fieldmark(home.path())?.args(arguments.split(' ')).output()?;
        ensure!(done.status.success(), "{done:?}");
        let result: Value = serde_json::from_slice(&done.stdout)?;
        let model = &result["models"][0];
        assert_eq!([&model["name"], &result["scoring"]["positive"]], [name, "1"]);
        assert!(result["models"][1].is_null());
        assert_eq!(model["findings"][0]["condition"], "rows with 'has_deposit' = 1");
        assert_eq!(model["findings"][0]["value"], 0.5);
    }
    Ok(())
}

#[test]
fn filled_values_are_named_because_no_finding_can_name_them() -> Result<()> {
    let home = tempfile::tempdir()?;
    let model = format!("{}/fixtures/metrics/finder.onnx", env!("CARGO_MANIFEST_DIR"));
    for (value, is_named) in [("", true), ("1", false)] {
        let rows = format!("fraud,9,0\nlegit,-9,0\nlegit,-9,{value}\n").repeat(20);
        fs::write(home.path().join("payments.csv"), format!("label,x0,x1\n{rows}"))?;
        let done = fieldmark(home.path())?
            .args([
                "evaluate",
                &model,
                "--dataset",
                "payments.csv",
                "--fill",
                "0",
                "--json",
            ])
            .output()?;
        ensure!(done.status.success(), "{done:?}");
        let notes = serde_json::from_slice::<Value>(&done.stdout)?["notes"].to_string();
        assert_eq!(notes.contains("findings cannot name them"), is_named, "{notes}");
    }
    Ok(())
}
