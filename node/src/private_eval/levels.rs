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
use fieldmark_package::transformers;
use fieldmark_prediction::{Decoder, Signature};
use fieldmark_protocol::runtime::TRANSFORMERS_ENTRY;
use fieldmark_protocol::task::ScoreKind;

use super::{edges, invalid};
use crate::services::handle::NodeHandle;

/// Most public rows that are read.
const ROWS_MAX: usize = 10_000;
/// Most categories of a column that are taken from them.
const CATEGORIES_MAX: usize = 11;
/// A value in fewer public rows is not a category, but may be an identifier.
const CATEGORY_ROWS_MIN: usize = 5;

/// The values of public rows, by column.
type Columns = BTreeMap<String, Vec<String>>;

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
        spec.metric.get_or_insert_with(|| MAE.name.to_owned());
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
    let columns = column_names(spec);
    // A file that is only checked may still have a relative path.
    if let Some(path) = spec
        .public_rows
        .as_ref()
        .filter(|path| std::path::Path::new(path).is_absolute())
    {
        let opened = edges::open_checked(node, path, first.as_slice(), spec.allow_private_data);
        let metric = spec.metric.as_deref().and_then(Definition::named);
        // A binned metric runs the models on the rows, which checks them.
        let public = if metric.is_some_and(Definition::is_binned) {
            of_columns(read_columns(opened?).map_err(invalid)?)
        } else {
            required_levels(path, opened, &columns)?
        };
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

/// Tests the entity types of the first model, unless the specification names some.
pub(super) fn add_entity_types(node: &NodeHandle, spec: &mut ChallengeSpec) {
    let has_entities = Draft(spec).kind().is_some_and(|info| info.kind == Kind::Entities);
    let first = spec
        .models
        .first()
        .filter(|_| has_entities && spec.types.is_empty() && spec.tested_types.is_empty());
    let view = first.and_then(|name| {
        catalogue::release(&node.store, &catalogue::resolve(&node.store, name).ok()?).ok()?
    });
    if let Some(view) = view.filter(|view| may_read(node, spec, view)) {
        let config = node.runners.text(&view.release, TRANSFORMERS_ENTRY);
        spec.tested_types = transformers::entity_types(&config.unwrap_or_default(), &view.release.labels);
    }
}

/// The releases that would add levels if their files were here.
pub(crate) fn missing_models(node: &NodeHandle, spec: &ChallengeSpec) -> Vec<String> {
    let is_missing = |view: &ReleaseView| {
        may_publish(node, spec, view) && !blobs::is_runnable(&node.store, &view.id).unwrap_or(false)
    };
    let missing = sources(node, spec).into_iter().filter(is_missing);
    missing.map(|view| view.id.to_string()).collect()
}

/// Why the levels of a completed specification's models are left out, and how to get some.
pub(crate) fn notes(node: &NodeHandle, spec: &ChallengeSpec) -> Vec<String> {
    let note = |view: ReleaseView| {
        let cause = withheld(node, spec, &view).or_else(|| {
            let cause = match blobs::is_runnable(&node.store, &view.id) {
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

/// Until a release is downloaded, a file with one of its hashes may be another release's restricted file.
fn may_read(node: &NodeHandle, spec: &ChallengeSpec, view: &ReleaseView) -> bool {
    may_publish(node, spec, view) && blobs::is_runnable(&node.store, &view.id).unwrap_or(false)
}

fn facts(node: &NodeHandle, spec: &ChallengeSpec, view: &ReleaseView) -> Option<TableFacts> {
    let held = may_read(node, spec, view).then(|| node.runners.release(view.id))?;
    node.runners.table_facts(&held.ok()?)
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

/// The levels of rows that serve no other purpose, so they must give some to the models' `inputs`. Those are empty if unnamed.
fn required_levels(
    path: &str,
    opened: Result<DatasetFile, CommandError>,
    inputs: &[String],
) -> Result<Vec<LevelsSpec>, CommandError> {
    // Another table often fails on its labels first, which would hide the cause.
    if opened.is_err()
        && let Ok(Ok(columns)) = edges::open_public_rows(path, &[]).map(read_columns)
    {
        check_table(path, &columns, inputs)?;
    }
    let mut columns = read_columns(opened?).map_err(invalid)?;
    check_table(path, &columns, inputs)?;
    columns.retain(|name, _| inputs.is_empty() || inputs.iter().any(|input| alike(input, name)));
    let levels = of_columns(columns);
    if levels.is_empty() {
        return Err(invalid(format!(
            "public_rows: {path} has too few rows to give any column its levels, which needs {CATEGORY_ROWS_MIN} rows with the same \
             value or more than {CATEGORIES_MAX} different numbers; add rows, or leave the file out"
        )));
    }
    Ok(levels)
}

/// Refuses rows that lack most `inputs` and mostly have other columns. Unrelated tables may share a name, such as `age`.
fn check_table(path: &str, columns: &Columns, inputs: &[String]) -> Result<(), CommandError> {
    let is_missing = |input: &&String| !columns.keys().any(|name| alike(input, name));
    let missing = Vec::from_iter(inputs.iter().filter(is_missing));
    let shared = inputs.len() - missing.len();
    match missing.first() {
        Some(example) if 2 * shared < inputs.len().min(columns.len()) => Err(invalid(format!(
            "public_rows: {path} lacks {} of the {} input columns, such as '{example}'; use rows of the table that the models take, \
             or leave the file out",
            missing.len(),
            inputs.len()
        ))),
        _ => Ok(()),
    }
}

fn read_columns(file: DatasetFile) -> Result<Columns, DataError> {
    let features = file.summary().columns.clone();
    let step = usize::try_from(file.summary().records).unwrap_or(usize::MAX) / ROWS_MAX + 1;
    let mut columns: Columns = features.iter().map(|name| (name.clone(), Vec::new())).collect();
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
    Ok(columns)
}

fn of_columns(columns: Columns) -> Vec<LevelsSpec> {
    columns
        .into_iter()
        .filter_map(|(name, values)| of_values(name, &values))
        .collect()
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
    fn too_few_public_rows_and_those_of_another_table_are_refused() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("rows.csv");
        let path = path.to_str().unwrap();
        let levels = |rows: u32, inputs: &str| {
            let rows = Vec::from_iter((0..rows).map(|at| format!("r{at},no,{at}.5,{at}.25,2020\n")));
            std::fs::write(path, format!("id,label,age,gain,year\n{}", rows.concat())).unwrap();
            let inputs = Vec::from_iter(inputs.split(',').map(str::to_owned));
            required_levels(path, edges::open_public_rows(path, &[]), &inputs)
        };
        for (rows, inputs, cause) in [
            (4, "age,gain,year", "too few rows"),
            // Only `year` has a level, and it is not an input.
            (11, "age,gain", "too few rows"),
            (12, "plan,fee", "lacks 2 of the 2 input columns, such as 'plan'"),
            (
                12,
                "age,plan,fee",
                "lacks 2 of the 3 input columns, such as 'plan'",
            ),
        ] {
            let message = levels(rows, inputs).unwrap_err().message;
            assert!(message.contains(cause), "{message}");
        }
        assert_eq!(levels(12, "Age").unwrap().len(), 1);
        assert_eq!(levels(12, "age,gain,year,a,b,c,d").unwrap().len(), 3);
        for (input, cause) in [("plan", "lacks 1"), ("age", "bad labels")] {
            let error = required_levels(path, Err(invalid("bad labels")), &[input.to_owned()]).unwrap_err();
            assert!(error.message.contains(cause), "{}", error.message);
        }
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
        let path = path.to_str().unwrap();
        let levels = required_levels(path, edges::open_public_rows(path, &[]), &[]).unwrap();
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
