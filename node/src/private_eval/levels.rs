//! The levels of a new task's columns and the range of its target, from its models and its public rows. The task publishes them
//! without noise, so those of a restricted model need its author's confirmation.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use fieldmark_api::challenges::{ChallengeSpec, LevelsSpec};
use fieldmark_fl::registry::{Definition, Kind, MAE};
use fieldmark_ledger::catalogue::{self, ReleaseView};
use fieldmark_node_core::io::CommandError;
use fieldmark_node_core::registry::blobs;
use fieldmark_node_core::specs::challenges::Draft;
use fieldmark_node_data::{DataError, DatasetFile, View, alike, as_written, is_spelling};
use fieldmark_package::inspect::TableFacts;
use fieldmark_prediction::{Decoder, Signature};
use fieldmark_protocol::task::ScoreKind;

use super::{edges, invalid};
use crate::services::handle::NodeHandle;

/// Most public rows that are read.
const ROWS_MAX: usize = 10_000;
/// Most categories of a column that are taken from them.
const CATEGORIES_MAX: usize = 11;
/// A value in fewer public rows is not a category, but may be an identifier.
const CATEGORY_ROWS_MIN: usize = 5;

/// Gives a regressor's task the range that its model shows, and a metric in the target's unit.
pub(super) fn add_target_range(node: &NodeHandle, spec: &mut ChallengeSpec, first: &Signature) {
    let is_of_numbers = |name: &str| {
        name == ScoreKind::Closeness.name()
            || Definition::named(name).is_some_and(|metric| metric.kinds.contains(&Kind::Value))
    };
    if spec.target_range.is_none()
        && spec.task.is_none()
        && spec.classes.is_empty()
        && spec.metric.as_deref().is_none_or(is_of_numbers)
        && matches!(Decoder::of(first), Decoder::Value(_))
        && let Some(view) = spec.models.first().and_then(|name| release(node, name))
        && let Some(range) = facts(node, spec, &view).and_then(|facts| facts.target_range)
    {
        spec.target_range = Some(range);
        // A series that declines the label check is kept open to older nodes.
        if spec.feedback.as_ref().and_then(|series| series.check_labels) != Some(false) {
            spec.metric.get_or_insert_with(|| MAE.name.to_owned());
        }
    }
}

/// Adds the levels that the specification does not state, in the models' order of importance. Those of public rows are preferred.
pub(super) fn add_levels(
    node: &NodeHandle,
    spec: &mut ChallengeSpec,
    first: Option<&Signature>,
) -> Result<(), CommandError> {
    if !tests_columns(spec) {
        return Ok(());
    }
    let known = sources(node, spec)
        .into_iter()
        .filter_map(|view| facts(node, spec, &view));
    let mut found = Vec::from_iter(known.flat_map(|facts| of_model(&facts, spec)));
    // A file that is only checked may still have a relative path.
    if let Some(path) = spec
        .public_rows
        .as_ref()
        .filter(|path| std::path::Path::new(path).is_absolute())
    {
        let file = edges::open_checked(node, path, first.as_slice(), spec.allow_private_data)?;
        let public = of_rows(file).map_err(invalid)?;
        let metric = spec.metric.as_deref().and_then(Definition::named);
        if public.is_empty() && !metric.is_some_and(Definition::is_binned) {
            return Err(invalid(format!(
                "public_rows: {path} has too few rows to give any column its levels; add rows, or leave the file out"
            )));
        }
        for levels in public {
            match found.iter_mut().find(|own| alike(&own.column, &levels.column)) {
                // The codes of categories have no order.
                Some(own) if own.edges.is_empty() && !levels.edges.is_empty() => {}
                // Rows are needed only to choose among many categories.
                Some(own) if (1..=CATEGORIES_MAX).contains(&own.categories.len()) => {}
                Some(own) => *own = levels,
                None => found.push(levels),
            }
        }
    }
    let columns = column_names(spec);
    for mut levels in found {
        match columns.iter().find(|name| alike(name, &levels.column)) {
            Some(name) => levels.column.clone_from(name),
            None if columns.is_empty() => {}
            None => continue,
        }
        if !spec.levels.iter().any(|own| alike(&own.column, &levels.column)) {
            spec.levels.push(levels);
        }
    }
    Ok(())
}

/// The releases that would add levels if their files were here.
pub(crate) fn missing_models(node: &NodeHandle, spec: &ChallengeSpec) -> Vec<String> {
    let is_missing = |view: &ReleaseView| {
        may_publish(node, spec, view) && !blobs::is_complete(&node.store, &view.id).unwrap_or(false)
    };
    let missing = sources(node, spec).into_iter().filter(is_missing);
    missing.map(|view| view.id.to_string()).collect()
}

/// Why the levels of a completed specification's models are left out, and how to get some.
pub(crate) fn notes(node: &NodeHandle, spec: &ChallengeSpec) -> Vec<String> {
    let note = |view: ReleaseView| {
        let cause = withheld(node, spec, &view).or_else(|| {
            let cause = match blobs::is_complete(&node.store, &view.id) {
                Ok(true) if column_names(spec).is_empty() => "does not name its columns",
                Ok(true) => return None,
                _ => "is not on this machine",
            };
            Some(format!("{} {cause}, so it gives no levels", view.label()))
        })?;
        Some(format!(
            "{cause}. Public rows can also give the levels by which columns are tested (--public-rows)."
        ))
    };
    let sources = sources(node, spec).into_iter();
    sources
        .filter(|_| spec.levels.is_empty())
        .filter_map(note)
        .collect()
}

/// For a restricted release whose levels may not be published: that, and how to confirm.
pub(super) fn withheld(node: &NodeHandle, spec: &ChallengeSpec, view: &ReleaseView) -> Option<String> {
    let who = if view.author == node.home.identity.public() {
        "you"
    } else {
        "only its vendor"
    };
    (!may_publish(node, spec, view)).then(|| {
        format!(
            "{} is restricted, so the task leaves out its categories, split points and target range; {who} can publish them with \
             `feedback create --publish-levels` (in a file: `publish_levels = true`)",
            view.label()
        )
    })
}

pub(super) fn release(node: &NodeHandle, name: &str) -> Option<ReleaseView> {
    catalogue::release(&node.store, &catalogue::resolve(&node.store, name).ok()?).ok()?
}

/// Without levels, a model may have no conditions yet, so this asks whether the task would have them for any model.
fn tests_columns(spec: &ChallengeSpec) -> bool {
    let any_model = ChallengeSpec {
        inputs: None,
        ..spec.clone()
    };
    Draft(spec).may_test_columns() && Draft(&any_model).lacks_inputs()
}

/// The releases whose levels are wanted. A series reads all its conditions from the inputs of its first.
fn sources(node: &NodeHandle, spec: &ChallengeSpec) -> Vec<ReleaseView> {
    if !tests_columns(spec) {
        return Vec::new();
    }
    let releases = spec.models.iter().filter_map(|name| release(node, name));
    releases
        .take(if spec.feedback.is_some() { 1 } else { usize::MAX })
        .collect()
}

fn may_publish(node: &NodeHandle, spec: &ChallengeSpec, view: &ReleaseView) -> bool {
    view.release.restriction.is_none() || spec.publish_levels && view.author == node.home.identity.public()
}

fn facts(node: &NodeHandle, spec: &ChallengeSpec, view: &ReleaseView) -> Option<TableFacts> {
    may_publish(node, spec, view).then(|| node.runners.table_facts(&view.release))?
}

/// The columns of the data contract, or else those of the inputs.
fn column_names(spec: &ChallengeSpec) -> Vec<String> {
    match &spec.inputs {
        Some(inputs) if spec.column.is_empty() => inputs.columns.clone(),
        _ => spec.column.iter().map(|column| column.name.clone()).collect(),
    }
}

/// A model that names no columns takes those of the specification in their order.
fn of_model(facts: &TableFacts, spec: &ChallengeSpec) -> Vec<LevelsSpec> {
    let names = column_names(spec);
    let named = facts.columns.iter().map(|levels| (&levels.name, levels));
    let positional = facts
        .positional
        .iter()
        .filter(|_| names.len() == facts.positional.len());
    let positional =
        positional.filter_map(|levels| Some((names.get(levels.name.parse::<usize>().ok()?)?, levels)));
    let mut found = Vec::new();
    for (name, levels) in named.chain(positional) {
        // A contract's bounds say more than guessed orders of magnitude.
        let mut bounded = spec
            .column
            .iter()
            .filter(|column| column.min.and(column.max).is_some());
        let is_replaced =
            facts.guessed.contains(&levels.name) && bounded.any(|column| alike(&column.name, name));
        if levels.has_levels() && !is_replaced {
            found.push(LevelsSpec {
                column: name.clone(),
                categories: levels.categories.clone(),
                edges: levels
                    .edges_micro
                    .iter()
                    .map(|micro| *micro as f64 / 1e6)
                    .collect(),
            });
        }
    }
    found
}

fn of_rows(file: DatasetFile) -> Result<Vec<LevelsSpec>, DataError> {
    let features = file.summary().columns.clone();
    let step = usize::try_from(file.summary().records).unwrap_or(usize::MAX) / ROWS_MAX + 1;
    let mut columns: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for source in file.records_with(&[0; 32])?.step_by(step) {
        let mut source = source?;
        if let Some(View::Numbers(numbers)) = source.views.values().next() {
            for (name, number) in features
                .iter()
                .zip(numbers.iter())
                .filter(|(_, number)| number.is_finite())
            {
                source
                    .attributes
                    .entry(name.clone())
                    .or_insert_with(|| number.to_string());
            }
        }
        for (name, value) in source.attributes.iter().filter(|(name, _)| !is_spelling(name)) {
            let value = as_written(&source.attributes, name, value);
            columns.entry(name.clone()).or_default().push(value.to_owned());
        }
    }
    Ok(columns
        .into_iter()
        .filter_map(|(name, values)| of_values(name, &values))
        .collect())
}

/// The rounded quartiles of a column with many different numbers, or else its most frequent values.
fn of_values(column: String, values: &[String]) -> Option<LevelsSpec> {
    let mut counts: BTreeMap<&String, usize> = BTreeMap::new();
    for value in values {
        *counts.entry(value).or_default() += 1;
    }
    let mut levels = LevelsSpec {
        column,
        categories: Vec::new(),
        edges: Vec::new(),
    };
    let number = |text: &String| text.parse::<f64>().ok().filter(|number| number.is_finite());
    let numbers: Option<Vec<f64>> = values.iter().map(number).collect();
    if let Some(mut numbers) = numbers.filter(|_| counts.len() > CATEGORIES_MAX) {
        numbers.sort_by(f64::total_cmp);
        // No value would be below an edge on the minimum, which is common for amounts that are mostly 0.
        let minimal = numbers.partition_point(|number| Some(number) <= numbers.first());
        let quartiles = (1..4).filter_map(|quarter| numbers.get((numbers.len() * quarter / 4).max(minimal)));
        let below = |edge: f64| numbers.partition_point(|number| *number < edge);
        // Rounding may move a hundredth of the rows to another range.
        let rounded = |edge: &f64| {
            let mut shorter = (3..17_usize).filter_map(|digits| number(&format!("{edge:.digits$e}")));
            shorter.find(|short| below(*short).abs_diff(below(*edge)) <= numbers.len() / 100)
        };
        levels.edges = quartiles.filter_map(rounded).collect();
        levels.edges.sort_by(f64::total_cmp);
        levels.edges.dedup();
    } else {
        let mut frequent = Vec::from_iter(
            counts
                .into_iter()
                .filter(|(_, count)| *count >= CATEGORY_ROWS_MIN),
        );
        frequent.sort_by_key(|(_, count)| Reverse(*count));
        levels.categories = frequent
            .into_iter()
            .take(CATEGORIES_MAX)
            .map(|(value, _)| value.clone())
            .collect();
    }
    (!levels.categories.is_empty() || !levels.edges.is_empty()).then_some(levels)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_quartiles_of_timestamps_stay_apart() {
        let values = Vec::from_iter((0..100).map(|at| (1_700_000_000 + 1_000 * at).to_string()));
        let edges = of_values("time".to_owned(), &values).unwrap().edges;
        assert_eq!(edges, [1_700_025_000.0, 1_700_050_000.0, 1_700_075_000.0]);
    }

    #[test]
    fn public_rows_give_quartiles_and_frequent_values_but_no_identifiers() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("rows.csv");
        let mut text = "id,label,age,email,gain,region\n".to_owned();
        for at in 0..100_u32 {
            let region = if at < 30 { "east" } else { "west" };
            text += &format!(
                "r{at},no,{at}.5,user{at}@example.org,{},{region}\n",
                at.saturating_sub(80)
            );
        }
        std::fs::write(&path, text).unwrap();
        let levels = of_rows(edges::open_public_rows(path.to_str().unwrap(), &[]).unwrap()).unwrap();
        assert_eq!(
            serde_json::json!(levels),
            serde_json::json!([
                { "column": "age", "edges": [25.5, 50.5, 75.5] },
                { "column": "gain", "edges": [1.0] },
                { "column": "region", "categories": ["west", "east"] },
            ])
        );
    }
}
