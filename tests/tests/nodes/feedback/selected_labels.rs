//! Labels that are not a random sample: what `feedback show` and `check` refuse, and what a default label restores.

use std::fs;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Result, ensure};
use fieldmark_tests::{Node, NodeOptions, Participant, Programs};
use serde_json::Value;

use super::{number, text};

/// One payment an hour. Three in ten are flagged, and one of those is fraud.
fn payments() -> Result<String> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
    let row = |at: u64| {
        let probability = if at % 10 < 3 { 0.9 } else { 0.1 };
        format!("p{at},{},{probability}\n", now - 1_800 - 3_600 * at)
    };
    Ok(format!(
        "id,at,p_fraud\n{}",
        String::from_iter((0..2_000).map(row))
    ))
}

fn bank() -> Result<(tempfile::TempDir, Participant, Node)> {
    let folder = tempfile::tempdir()?;
    let user = Participant::init(
        &Programs::beside_this_test()?,
        folder.path(),
        "bank",
        &["company"],
    )?;
    let (node, _) = Node::started(&user, folder.path(), &NodeOptions::default())?;
    Ok((folder, user, node))
}

#[test]
fn unmatched_chargebacks_and_sampled_logs_pass_no_check() -> Result<()> {
    let (folder, user, node) = bank()?;
    let run = |line: &str| user.run(&Vec::from_iter(line.split_whitespace()));
    let store = |command: &str, table: String| -> Result<()> {
        let path = folder.path().join("table.csv");
        fs::write(&path, table)?;
        run(&format!("feedback {command} {} --id id", path.display()))?.success()?;
        Ok(())
    };
    let import = |letter: fn(u64) -> char| {
        let rows = (0..2_000)
            .step_by(5)
            .map(|at| format!("{}{at},fraud\n", letter(at)));
        store(
            "import --label outcome",
            format!("id,outcome\n{}", String::from_iter(rows)),
        )
    };
    let check = "feedback check screen --metric recall --min 0.3 --default-label legit --label-wait 1h";
    store("log screen --time at --prediction p_fraud", payments()?)?;
    import(|at| if at.is_multiple_of(3) { 'q' } else { 'p' })?;
    let lost = run(check)?;
    ensure!(
        lost.code == Some(9) && lost.json()?["metric"]["estimate"].is_null(),
        "{lost:?}"
    );
    ensure!(text(&lost.json()?, "/message")?.contains("134 labels matched no request"));
    import(|_| 'p')?;
    run(check)?.success()?;

    let sampled = (payments()?.replace("p_fraud\n", "p_fraud,outcome,sample_weight\n"))
        .replace("\np", "\ns")
        .replace("0.9\n", "0.9,1,1\n")
        .replace("0.1\n", "0.1,0,20\n");
    let log = "log sampled --time at --prediction p_fraud --label outcome";
    let refused = store(log, sampled.clone())
        .err()
        .map(|error| format!("{error:#}"));
    ensure!(refused.is_some_and(|why| why.contains("--weight none")));
    ensure!(run("feedback check sampled")?.code != Some(0));
    store(&format!("{log} --weight none"), sampled)?;
    let shown = run("feedback show sampled")?.json()?.to_string();
    ensure!(shown.contains("'sample_weight' are ignored"), "{shown}");
    node.stop()
}

#[test]
fn chargebacks_alone_give_no_precision_until_a_default_label_is_stated() -> Result<()> {
    let (folder, user, node) = bank()?;
    let ask = |line: &str| user.ask(&Vec::from_iter(line.split_whitespace()));
    let check = |options: &str, code: i32| -> Result<Value> {
        let line = format!("feedback check screen --positive fraud {options}");
        let output = user.run(&Vec::from_iter(line.split_whitespace()))?;
        ensure!(output.code == Some(code), "expected {code}: {output:?}");
        Ok(output.json().unwrap_or_default())
    };
    let file = |name: &str, text: String| -> Result<String> {
        fs::write(folder.path().join(name), text)?;
        Ok(folder.path().join(name).display().to_string())
    };
    let import = |label: fn(u64) -> Option<&'static str>| {
        let rows = String::from_iter((0..2_000_u64).filter_map(|at| Some(format!("p{at},{}\n", label(at)?))));
        ask(&format!(
            "feedback import {} --id id --label outcome",
            file("labels.csv", format!("id,outcome\n{rows}"))?
        ))
    };
    let log = file("log.csv", payments()?)?;
    ask(&format!(
        "feedback log screen {log} --id id --time at --prediction p_fraud"
    ))?;
    import(|at| at.is_multiple_of(10).then_some("fraud"))?;

    let refused = check("--metric precision --min 0.9", 9)?;
    ensure!(
        text(&refused, "/message")?.contains("no label is 'not fraud'"),
        "{refused}"
    );
    ensure!(refused["metric"]["estimate"].is_null(), "{refused}");
    let shown = ask("feedback show screen")?;
    let model = &shown["models"][0];
    ensure!(
        model["accuracy"].is_null() && model["metrics"].is_null() && model["calibration"]["records"] == 0,
        "{model}"
    );

    let is_third = |value: f64| (value - 1.0 / 3.0).abs() < 1e-6;
    let stated = "--default-label legit --label-wait 100h";
    let missed = check(&format!("--metric precision --min 0.9 --last 99d {stated}"), 8)?;
    ensure!(
        is_third(number(&missed, "/metric/estimate/value")?) && missed["metric"]["records"] == 1_900,
        "{missed}"
    );
    ensure!(text(&missed, "/warnings/0/message")?.contains("all count as correct"));
    check(
        "--metric precision --min 0.9 --default-label refund --label-wait 1d",
        2,
    )?;
    ask(&format!("feedback show screen {stated} --save"))?;
    ensure!(is_third(number(
        &ask("feedback show screen")?,
        "/models/0/metrics/precision/value"
    )?));
    ensure!(text(&check("--metric recall --min 0.3", 9)?, "/message")?.contains("all count as correct"));

    // With every flagged payment reviewed, precision is known, and recall still is not.
    ask("feedback show screen --save")?;
    import(|at| matches!(at % 10, 1 | 2).then_some("legit"))?;
    let passed = check("--metric precision --min 0.3 --last 99d", 0)?;
    ensure!(is_third(number(&passed, "/metric/estimate/value")?), "{passed}");
    check("--metric recall --min 0.3", 9)?;

    // Chargebacks on payments that were not flagged show that those are observed too.
    import(|at| (at % 50 == 5).then_some("fraud"))?;
    ask(&format!("feedback show screen {stated} --save"))?;
    ensure!(ask("feedback check screen")?["monitored"][0] == "performance");
    node.stop()
}

/// A log with inputs on which the fixture `finder` makes the logged decisions.
fn decisions(is_labelled: fn(u64) -> bool) -> Result<String> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
    let row = |at: u64| {
        let (decision, probability, x0) = if at % 10 < 3 {
            ("fraud", 0.9, 9)
        } else {
            ("legit", 0.1, -9)
        };
        let label = match is_labelled(at) {
            false => "",
            true if at.is_multiple_of(10) => "fraud",
            true => "legit",
        };
        format!(
            "p{at},{},{decision},{probability},{x0},0,{label}\n",
            now - 1_800 - 3_600 * at
        )
    };
    Ok(format!(
        "id,at,decision,p_fraud,x0,x1,outcome\n{}",
        String::from_iter((0..700).map(row))
    ))
}

#[test]
fn models_are_evaluated_on_partly_labelled_traffic_only_if_its_labels_are_random() -> Result<()> {
    let (folder, user, node) = bank()?;
    let model = format!("{}/fixtures/metrics/finder.onnx", env!("CARGO_MANIFEST_DIR"));
    let evaluate = |name: &str, is_labelled: fn(u64) -> bool| {
        let log = folder.path().join("log.csv");
        fs::write(&log, decisions(is_labelled)?)?;
        let line = format!(
            "feedback log {name} {} --id id --time at --prediction decision --probabilities p_fraud --classes legit,fraud \
             --positive fraud --inputs x0,x1 --label outcome",
            log.display()
        );
        user.ask(&Vec::from_iter(line.split_whitespace()))?;
        user.run(&[
            "evaluate",
            &model,
            "--dataset",
            &format!("feedback:{name}"),
            "--positive",
            "fraud",
        ])
    };

    let refused = evaluate("flagged", |at| at % 10 < 3)?;
    ensure!(
        refused.code == Some(9) && format!("{refused:?}").contains("not a random sample"),
        "{refused:?}"
    );

    // Every seventh request has the same mix as all requests.
    let found = evaluate("sampled", |at| at.is_multiple_of(7))?.json()?;
    for (metric, expected) in [("accuracy", 0.8), ("precision", 1.0 / 3.0), ("auroc", 8.0 / 9.0)] {
        let value = number(&found, &format!("/models/0/metrics/{metric}/value"))?;
        ensure!((value - expected).abs() < 1e-9, "{found}");
    }
    ensure!(
        found["notes"].to_string().contains("intervals are widened"),
        "{found}"
    );
    let shown = user.ask(&["feedback", "show", "sampled"])?;
    ensure!(found["dataset"] == "feedback:sampled");
    ensure!(shown["models"][0]["conclusion"]["warnings"] == found["conclusion"]["warnings"]);
    ensure!(
        text(&shown, "/models/0/scoring/positive_reason")? == "declared by a model",
        "{shown}"
    );
    node.stop()
}
