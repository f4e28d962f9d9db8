//! One set of predictions reaches the same conclusion by every local route.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Node, NodeOptions};
use serde_json::{Value, json};

use super::metrics::Workspace;
use super::{number, text};
use crate::modes::at;

/// More than the 1,024 groups of a jackknife.
const ROWS: usize = 1_200;
/// Routes store probabilities with different precision.
const TOLERANCE: f64 = 1e-6;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Labels {
    Complete,
    Imbalanced,
    Random,
    /// Random labels, of which fewer than 100 are `fraud`.
    Rare,
    Selective,
    Persons,
    /// Random labels of persons.
    SomePersons,
    Numbers,
}

impl Labels {
    /// The label of a row, whose prediction is wrong in a few of the `legit` rows and many of the others.
    fn of(self, row: usize) -> &'static str {
        let is_fraud = match self {
            Self::Imbalanced | Self::Rare => row.is_multiple_of(30) || row % 30 == 7,
            _ => matches!(row % 30, 1..=12),
        };
        match self {
            Self::Numbers => match (is_flagged(row), row % 11 < 4) {
                (true, true) => "5",
                (true, false) => "7.5",
                (false, true) => "-2",
                (false, false) => "-4.5",
            },
            Self::Random | Self::Rare | Self::SomePersons if row % 7 < 2 => "",
            Self::Selective if !is_flagged(row) && row % 7 > 1 => "",
            _ if is_fraud => "fraud",
            _ => "legit",
        }
    }

    /// The model, and the options of every command that runs it.
    fn model(self) -> [&'static str; 2] {
        match self {
            Self::Numbers => ["./line.onnx", ""],
            _ => ["./finder.onnx", "--positive fraud"],
        }
    }
}

fn is_flagged(row: usize) -> bool {
    row % 30 < 7
}

/// The inputs of `finder`, which follows `x0`.
fn inputs(row: usize) -> String {
    format!("{}.{},0", if is_flagged(row) { 2 } else { -1 }, row % 9)
}

fn write(here: &Workspace, file: &str, header: &str, row: impl Fn(usize) -> String) -> Result<()> {
    let rows = Vec::from_iter((0..ROWS).map(row)).join("\n");
    Ok(fs::write(
        here.folder.path().join(file),
        format!("{header}\n{rows}\n"),
    )?)
}

/// The predicted number, or the class and the probability of `fraud`, for each row, as cells.
fn predictions(here: &Workspace, labels: Labels) -> Result<Vec<String>> {
    let complete = if labels == Labels::Numbers {
        labels
    } else {
        Labels::Complete
    };
    write(here, "all.csv", "label,x0,x1", |row| {
        format!("{},{}", complete.of(row), inputs(row))
    })?;
    let [model, options] = labels.model();
    here.ask(&format!(
        "evaluate {model} --dataset all.csv {options} --predictions all.jsonl"
    ))?;
    let cells = |line: &str| {
        let row: Value = serde_json::from_str(line)?;
        Ok(match labels {
            Labels::Numbers => at(&row, "/prediction")?.to_string(),
            _ => format!(
                "{},{}",
                text(&row, "/prediction")?,
                number(&row, "/positive_probability")?
            ),
        })
    };
    here.read("all.jsonl")?.lines().map(cells).collect()
}

/// Writes, registers and logs the rows, and returns the command of each route.
fn routes(here: &Workspace, labels: Labels) -> Result<[String; 6]> {
    let predictions = predictions(here, labels)?;
    let [model, _] = labels.model();
    let (person, population) = match labels {
        Labels::Persons | Labels::SomePersons => ("--person customer", "--population customers"),
        _ => ("--person none", ""),
    };
    let (columns, target, classes) = match labels {
        Labels::Numbers => ("prediction", "--target value", ""),
        _ => (
            "prediction,p_fraud",
            "",
            "--probabilities p_fraud --classes fraud,legit --positive fraud",
        ),
    };
    // Persons have 2 to 6 rows, with different labels and outcomes.
    let record = |row: usize| format!("r{row},c{},{}", row % 401 % 293, labels.of(row));
    let predicted = |row| {
        format!(
            "{},{}",
            record(row),
            predictions.get(row).map_or("", String::as_str)
        )
    };
    write(here, "rows.csv", "id,customer,label,x0,x1", |row| {
        format!("{},{}", record(row), inputs(row))
    })?;
    let header = format!("id,customer,label,{columns}");
    write(here, "table.csv", &header, predicted)?;
    // The log has another order, but its times restore that of the files. Partial labels get one time, because times add a
    // check for late labels that a file cannot have; that log keeps the order of its lines.
    let is_complete = (0..ROWS).all(|row| !labels.of(row).is_empty());
    write(here, "log.csv", &format!("{header},x0,x1,t"), |line| {
        let row = if is_complete { line * 77 % ROWS } else { line };
        let time = if is_complete { row } else { 0 };
        format!(
            "{},{},2025-03-01T00:00:{:02}.{:02}Z",
            predicted(row),
            inputs(row),
            time / 100,
            time % 100
        )
    })?;
    here.ask(&format!(
        "data add rows.csv --name rows {target} {person} {population}"
    ))?;
    here.ask(&format!(
        "feedback log live log.csv --id id --time t --prediction prediction --label label --inputs x0,x1 {target} {classes} {person}"
    ))?;
    Ok([
        format!("evaluate {model} --dataset rows.csv --predictions saved.parquet {person}"),
        format!("evaluate {model} --dataset rows"),
        "evaluate --scores saved.parquet".to_owned(),
        format!("evaluate --scores table.csv {target} {person}"),
        "feedback show live".to_owned(),
        format!("evaluate {model} --dataset feedback:live"),
    ])
}

/// What must not depend on the route.
fn conclusion(result: &Value) -> Result<Value> {
    let conclusion = at(result, "/conclusion").or_else(|_| at(result, "/models/0/conclusion"))?;
    let list = |pointer| at(conclusion, pointer)?.as_array().context("not a list");
    let mut codes = Vec::from_iter(
        list("/warnings")?
            .iter()
            .filter_map(|warning| warning.get("code")?.as_str()),
    );
    codes.sort_unstable();
    let of_classes = list("/models/0/findings")?
        .iter()
        .filter(|finding| finding.to_string().contains("class"));
    let model = at(result, "/models/0")?;
    let per_person = ["/per_person", "/persons/metric", "/persons/accuracy"]
        .into_iter()
        .find_map(|pointer| model.pointer(pointer).filter(|own| !own.is_null()));
    // A report on traffic has the accuracy in further places.
    let accuracy = |pointer| {
        model
            .pointer(pointer)
            .filter(|own| !own.is_null())
            .or(model.pointer("/metrics/accuracy"))
    };
    Ok(json!({
        "metrics": at(model, "/metrics")?,
        "accuracy": [accuracy("/accuracy"), accuracy("/periods/0/metrics/accuracy")],
        "per_person": per_person,
        "metric": at(conclusion, "/metric")?,
        "score": at(conclusion, "/models/0/score")?,
        "warnings": codes,
        "findings": Vec::from_iter(of_classes),
    }))
}

/// Where two values differ.
fn differences(place: &str, one: &Value, other: &Value) -> Vec<String> {
    match (one, other) {
        (Value::Object(one), Value::Object(other)) if one.keys().eq(other.keys()) => {
            (one.iter().zip(other.values()))
                .flat_map(|((key, one), other)| differences(&format!("{place}/{key}"), one, other))
                .collect()
        }
        (Value::Array(one), Value::Array(other)) if one.len() == other.len() => (one.iter().zip(other))
            .flat_map(|(one, other)| differences(place, one, other))
            .collect(),
        _ => {
            let is_near = one
                .as_f64()
                .zip(other.as_f64())
                .is_some_and(|(one, other)| (one - other).abs() < TOLERANCE);
            Vec::from_iter(
                (one != other && !is_near).then(|| format!("{place}: expected {one}, found {other}")),
            )
        }
    }
}

/// Compares the routes for each of the `metrics`, where "" is the default, and returns what they share for the first.
fn shared_conclusion(labels: Labels, metrics: &[&str]) -> Result<Value> {
    let here = Workspace::new()?;
    let (node, _) = Node::started(&here.user, here.folder.path(), &NodeOptions::default())?;
    let [file, others @ ..] = routes(&here, labels)?;
    let [_, options] = labels.model();
    let (mut first, mut found) = (None, Vec::new());
    for metric in metrics {
        let flag = if metric.is_empty() { "" } else { "--metric" };
        let ask = |route: &str| conclusion(&here.ask(&format!("{route} {options} {flag} {metric}"))?);
        let expected = ask(&file)?;
        for route in &others {
            let other = ask(route).unwrap_or_else(|error| format!("{error:#}").into());
            found.extend(differences(
                &format!("{route} {flag} {metric}: "),
                &expected,
                &other,
            ));
        }
        fs::remove_file(here.folder.path().join("saved.parquet"))?;
        first.get_or_insert(expected);
    }
    ensure!(found.is_empty(), "{labels:?}:\n{}", found.join("\n"));
    node.stop()?;
    first.context("no metrics")
}

#[test]
fn routes_agree_on_complete_and_random_labels() -> Result<()> {
    for labels in [Labels::Complete, Labels::Random] {
        let shared = shared_conclusion(labels, &["", "accuracy", "auroc", "brier"])?;
        at(&shared, "/findings/0")?;
        at(&shared, "/metrics/log-loss")?;
    }
    Ok(())
}

#[test]
fn routes_agree_on_a_rare_class() -> Result<()> {
    for labels in [Labels::Imbalanced, Labels::Rare] {
        at(&shared_conclusion(labels, &["", "precision"])?, "/metrics/auroc")?;
    }
    Ok(())
}

#[test]
fn routes_agree_on_selective_labels() -> Result<()> {
    // Selection by the predicted class leaves its precision identified.
    let shared = shared_conclusion(Labels::Selective, &["precision"])?;
    at(&shared, "/warnings/0")?;
    ensure!(shared.pointer("/metrics/recall").is_none(), "{shared}");
    Ok(())
}

#[test]
fn routes_agree_on_persons() -> Result<()> {
    for shared in [
        shared_conclusion(Labels::Persons, &["", "auroc", "log-loss"])?,
        shared_conclusion(Labels::SomePersons, &["", "accuracy", "auroc", "log-loss"])?,
    ] {
        at(&shared, "/findings/0")?;
        at(&shared, "/per_person/value")?;
    }
    Ok(())
}

#[test]
fn routes_agree_on_regression() -> Result<()> {
    at(
        &shared_conclusion(Labels::Numbers, &["", "r2", "rmse"])?,
        "/metrics/r2",
    )
    .map(drop)
}
