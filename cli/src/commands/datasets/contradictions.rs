//! Compares the options of a join with those that its dataset was registered with.

use fieldmark_api::datasets::{Dataset, is_traffic_snapshot};
use fieldmark_node_data::ReadOptions;
use serde_json::Value;

use super::joining::DataChoice;
use crate::commands::invite::quoted;
use crate::commands::reading::fields;
use crate::failure::Failure;

/// Refuses options that differ from those that a dataset was registered with, which other tasks may be using.
pub(super) fn refuse_contradictions(
    dataset: &Dataset,
    reading: &ReadOptions,
    stated: &ReadOptions,
    args: &DataChoice<'_>,
    takes_bounds: bool,
) -> anyhow::Result<()> {
    let (known, default) = (fields(reading)?, fields(&ReadOptions::default())?);
    let mut flags = Vec::new();
    for (key, stated) in fields(stated)? {
        // These statements change nothing about a dataset that has neither.
        if key == "no_weight" || key == "no_person" && dataset.persons.is_none() {
            continue;
        }
        // The layout has what the reader detected by itself, such as the label column.
        let values = [
            known.get(&key),
            known.get("layout").and_then(|layout| layout.get(&key)),
            default.get(&key),
        ];
        if !values.into_iter().flatten().any(|value| includes(value, &stated)) {
            flags.push(flag(&key));
        }
    }
    let (stated, persons) = (args.registration, dataset.persons);
    let is_other = |name: &String| *name != dataset.source;
    let others = [
        (
            "--in-place",
            stated.in_place == Some(true) && dataset.snapshot.is_some()
                || stated.in_place == Some(false) && dataset.in_place,
        ),
        ("--source", stated.source.as_ref().is_some_and(is_other)),
        (
            "--no-population",
            stated.population.no_population && !dataset.no_population,
        ),
        (
            "--population",
            stated
                .population
                .population
                .as_ref()
                .is_some_and(|name| persons.is_none() || is_other(name)),
        ),
        (
            "--persons-max",
            (!takes_bounds || persons.is_none())
                && stated.persons_max.is_some()
                && stated.persons_max != persons.map(|persons| persons.persons_max),
        ),
        (
            "--rows-max",
            !takes_bounds
                && stated
                    .rows_max
                    .is_some_and(|rows| rows != dataset.declaration().rows_max),
        ),
    ];
    flags.extend(
        others
            .into_iter()
            .filter(|(_, differs)| *differs)
            .map(|(flag, _)| flag.to_owned()),
    );
    if flags.is_empty() {
        return Ok(());
    }
    Err(refusal(dataset, &flags).into())
}

fn refusal(dataset: &Dataset, flags: &[String]) -> Failure {
    let change = match is_traffic_snapshot(dataset) {
        true => "join with --dataset feedback:MODEL when no task uses the dataset".to_owned(),
        false => format!(
            "change the dataset by passing them to `{}`, and then repeat this command",
            add_command(dataset)
        ),
    };
    Failure::usage(format!(
        "dataset '{}' was registered with other options: {}; omit them, or {change}. What it has spent stays spent",
        dataset.name,
        flags.join(", ")
    ))
}

/// The options that set one of the reader's fields.
fn flag(field: &str) -> String {
    match field {
        "mapping" => "--label-map or --column".to_owned(),
        "image" => "--size or --channels".to_owned(),
        "no_person" => "--person".to_owned(),
        "slices" => "--slice".to_owned(),
        "corruptions" => "--severity-of".to_owned(),
        field => format!("--{}", field.replace('_', "-")),
    }
}

/// The command that changes how a registered dataset is read.
pub(super) fn add_command(dataset: &Dataset) -> String {
    format!(
        "fieldmark data add {} --name {}",
        quoted(&dataset.path),
        dataset.name
    )
}

/// Whether a known value has everything that is stated.
fn includes(known: &Value, stated: &Value) -> bool {
    match stated {
        Value::Null => true,
        Value::Object(stated) => stated
            .iter()
            .all(|(key, value)| includes(known.get(key).unwrap_or(&Value::Null), value)),
        _ => known == stated,
    }
}
