//! One set of predictions reaches the same conclusion by every local route.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Node, NodeOptions};
use serde_json::{Value, json};

use super::metrics::Workspace;
use super::{number, text};
use crate::modes::at;

const ROWS: usize = 600;
const METRIC: &str = "--metric auroc --positive fraud";
/// Routes store probabilities with different precision.
const TOLERANCE: f64 = 1e-6;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Labels {
    Complete,
    Imbalanced,
    Random,
    Selective,
    Persons,
}

impl Labels {
    /// The label of a row, whose prediction is wrong in a few of the `legit` rows and many of the others.
    fn of(self, row: usize) -> &'static str {
        let is_fraud = match self {
            Self::Imbalanced => row.is_multiple_of(30) || row % 30 == 7,
            _ => matches!(row % 30, 1..=12),
        };
        match self {
            Self::Random if row % 7 < 2 => "",
            Self::Selective if !is_flagged(row) && row % 7 > 1 => "",
            _ if is_fraud => "fraud",
            _ => "legit",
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

/// The predicted class and the probability of `fraud` for each row, as cells.
fn predictions(here: &Workspace) -> Result<Vec<String>> {
    write(here, "all.csv", "label,x0,x1", |row| {
        format!("{},{}", Labels::Complete.of(row), inputs(row))
    })?;
    here.ask("evaluate ./finder.onnx --dataset all.csv --positive fraud --predictions all.jsonl")?;
    let cells = |line: &str| {
        let row: Value = serde_json::from_str(line)?;
        Ok(format!(
            "{},{}",
            text(&row, "/prediction")?,
            number(&row, "/positive_probability")?
        ))
    };
    here.read("all.jsonl")?.lines().map(cells).collect()
}

/// Writes, registers and logs the rows, and returns the command of each route.
fn routes(here: &Workspace, labels: Labels, predictions: &[String]) -> Result<[String; 6]> {
    let name = format!("{labels:?}").to_lowercase();
    let person = if labels == Labels::Persons {
        "--person customer"
    } else {
        ""
    };
    // Findings draw one row of each person, in an order that depends on the route. So a person's rows differ only in their probability.
    let record = |row| format!("{name}{row},c{},{}", row % 150, labels.of(row));
    let predicted = |row| {
        format!(
            "{},{}",
            record(row),
            predictions.get(row).map_or("", String::as_str)
        )
    };
    write(here, &format!("{name}.csv"), "id,customer,label,x0,x1", |row| {
        format!("{},{}", record(row), inputs(row))
    })?;
    write(
        here,
        "table.csv",
        "id,customer,label,prediction,p_fraud",
        predicted,
    )?;
    write(
        here,
        "log.csv",
        "id,customer,label,prediction,p_fraud,x0,x1,t",
        |row| format!("{},{},2025-03-01", predicted(row), inputs(row)),
    )?;
    let population = if person.is_empty() {
        ""
    } else {
        "--population customers"
    };
    here.ask(&format!(
        "data add {name}.csv --name {name} {person} {population}"
    ))?;
    here.ask(&format!(
        "feedback log {name} log.csv --id id --time t --prediction prediction --probabilities p_fraud --classes fraud,legit \
         --positive fraud --label label --inputs x0,x1 {person}"
    ))?;
    Ok([
        format!("evaluate ./finder.onnx --dataset {name}.csv --predictions {name}.parquet {person}"),
        format!("evaluate ./finder.onnx --dataset {name}"),
        format!("evaluate --scores {name}.parquet"),
        format!("evaluate --scores table.csv {person}"),
        format!("feedback show {name}"),
        format!("evaluate ./finder.onnx --dataset feedback:{name}"),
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
    Ok(json!({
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

#[test]
fn every_local_route_reaches_the_same_conclusion() -> Result<()> {
    let here = Workspace::new()?;
    let (node, _) = Node::started(&here.user, here.folder.path(), &NodeOptions::default())?;
    let predictions = predictions(&here)?;
    let mut found = Vec::new();
    for labels in [
        Labels::Complete,
        Labels::Imbalanced,
        Labels::Random,
        Labels::Selective,
        Labels::Persons,
    ] {
        // Selection by the predicted class leaves its precision identified.
        let metric = if labels == Labels::Selective {
            "--metric precision --positive fraud"
        } else {
            METRIC
        };
        let ask = |route: &str| -> Result<Value> {
            let result = here.ask(&format!("{route} {metric}"))?;
            let route = route.replace("--predictions ", "--predictions again-") + " --positive fraud";
            let by_default = (labels != Labels::Selective)
                .then(|| here.ask(&route))
                .transpose()?;
            Ok(json!({
                "metrics": at(&result, "/models/0/metrics")?,
                "requested": conclusion(&result)?,
                "default": by_default.as_ref().map(conclusion).transpose()?,
            }))
        };
        let [file, others @ ..] = routes(&here, labels, &predictions)?;
        let expected = ask(&file)?;
        let has = |pointer| expected.pointer(pointer).is_some();
        ensure!(
            match labels {
                Labels::Selective => has("/requested/warnings/0") && !has("/metrics/recall"),
                Labels::Imbalanced => has("/metrics/auroc"),
                _ => has("/metrics/auroc") && has("/default/findings/0"),
            },
            "{labels:?}: {expected}"
        );
        for route in others {
            let other = ask(&route).unwrap_or_else(|error| format!("{error:#}").into());
            found.extend(differences(&format!("{labels:?}, {route}: "), &expected, &other));
        }
    }
    ensure!(found.is_empty(), "{}", found.join("\n"));
    node.stop()
}
