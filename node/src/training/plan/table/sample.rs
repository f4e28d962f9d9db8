//! A public sample of a table, and the data contract that follows from it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use fieldmark_api::campaigns::CampaignSpec;
use fieldmark_api::contract::{ClassSpec, ColumnSpec};
use fieldmark_fl::table::{Cells, Column, Histograms, Layout, Rows};
use fieldmark_node_data::{
    DataError, DataKind, DatasetFile, ID_NAMES, ReadOptions, TargetKind, View, alike, column_names, is_gap,
    open_with,
};
use fieldmark_pipeline::absolute;
use fieldmark_protocol::campaign::CampaignKind;
use fieldmark_protocol::task::{ColumnKind, ContractColumn};
use fieldmark_protocol::text;
use fieldmark_results::CommandError;

use crate::datasets::split::CLEAN;
use crate::services::disclosure::{PERSONS_MIN, again};
use crate::training::plan::data::range_of;
use crate::training::{invalid, listed, table};

/// Most values that a contract is inferred from. Of a larger sample, evenly spaced rows are used.
const VALUES_MAX: usize = 5_000_000;
/// Most categories that are listed for a column.
const CATEGORIES_MAX: usize = 100;
/// More numeric labels than this are taken for a forgotten `--target value`.
const NUMBERED_CLASSES_MAX: usize = 20;
/// Most bins from quantiles, and the fewest values in each.
const QUANTILES: (usize, usize) = (30, 10);
/// Besides ids and labels, the columns that a dataset does not read as features.
const RESERVED: [&str; 2] = ["slice", "group"];

/// A column of the contract without its name, or why it is left out.
type Inferred = Result<ColumnSpec, &'static str>;

/// Why a column is left out whose range or categories would all be those of a few persons.
const TOO_FEW: &str = "too few persons or records";

/// The rows that have a category.
#[derive(Clone, Default)]
struct Frequency {
    rows: usize,
    /// Up to [`PERSONS_MIN`] of their persons, each as the number of their first row.
    persons: Vec<usize>,
}

impl Frequency {
    fn add(&mut self, person: usize) {
        self.rows += 1;
        if self.is_rare() && !self.persons.contains(&person) {
            self.persons.push(person);
        }
    }

    fn is_rare(&self) -> bool {
        self.persons.len() < PERSONS_MIN
    }
}

/// Opens a table for a campaign, whose contract may still be empty.
///
/// # Errors
/// It is not a readable table, or lacks the label that the campaign needs.
pub fn open(path: &Path, stated: &ReadOptions, spec: &CampaignSpec) -> anyhow::Result<DatasetFile> {
    if !matches!(stated.target, TargetKind::Class | TargetKind::Value) {
        let message = "a table's label is a class or a number; use --target class or --target value";
        return Err(CommandError::usage(message).into());
    }
    let path = absolute(path)?;
    let names = column_names(&path, stated);
    let is_feature = |name: &&String| {
        let is_input = stated.text.as_ref().is_some_and(|text| alike(text, name));
        !is_input
            && !fieldmark_node_data::LabelGroup::Dataset.has(name)
            && !ID_NAMES
                .iter()
                .chain(&RESERVED)
                .any(|reserved| alike(reserved, name))
            || spec.column.iter().any(|column| alike(&column.name, name))
    };
    let is_label =
        |name: &&String| !name.is_empty() && spec.label.iter().any(|label| alike(&label.name, name));
    let mut options = ReadOptions {
        target: spec.target_range.map_or(stated.target, |_| TargetKind::Value),
        label: stated.label.as_ref().or(names.iter().find(is_label)).cloned(),
        features: names.iter().filter(is_feature).cloned().collect(),
        classes: spec.class.iter().map(|class| class.name.clone()).collect(),
        fill: stated.fill.or(Some(f64::NAN)),
        by_row: true,
        ..stated.clone()
    };
    let needs_label =
        spec.kind() == CampaignKind::Additive && spec.class.is_empty() && spec.target_range.is_none();
    let mut opened = open_with(&path, &options);
    if !needs_label && matches!(opened, Err(DataError::Missing { name: "label", .. })) {
        options.may_lack_label = true;
        opened = open_with(&path, &options);
    }
    // Messages about a missing column do not list the features.
    options.features.clear();
    let file = opened.map_err(|error| {
        let lists_columns = matches!(error, DataError::Missing { .. } | DataError::Options { .. });
        let fuller = lists_columns.then(|| open_with(&path, &options).err()).flatten();
        invalid(fuller.unwrap_or(error).to_string())
    })?;
    if file.summary().kind != DataKind::Table {
        return Err(invalid(format!(
            "{}: not a table of features; for texts or images, name a backbone as MODEL",
            path.display()
        )));
    }
    Ok(file)
}

/// Reads the sample as a company would, and notes what does not fit the contract.
pub(super) fn rows(file: &DatasetFile, layout: &Layout, notes: &mut Vec<String>) -> anyhow::Result<Rows> {
    let (mut rows, has_labels) = (Rows::new(layout), !file.reading().may_lack_label);
    let table = table::read(again(file)?, layout, &[0; 32])?;
    let records = Vec::from_iter(table.iter());
    // Further rows of a person would leak into other folds. The position rotates, because first rows are not typical.
    let persons = records.chunk_by(|one, other| one.person.is_some() && one.person == other.person);
    for record in persons
        .enumerate()
        .filter_map(|(at, own)| own.get(at % own.len()))
    {
        rows.push(record.cells, record.label.filter(|_| has_labels), false);
    }
    notes.extend(
        (rows.len() < records.len())
            .then(|| format!("the forecast uses one row of each of the {} persons", rows.len())),
    );
    let (counts, all) = (Histograms::exact(layout, &rows), rows.len());
    for (column, counts) in layout.columns().iter().zip(&counts.columns) {
        let (outside, what) = match (&column.cells, counts.as_slice()) {
            (_, [.., missing]) if *missing >= all as f64 => (*missing, "missing or of another type"),
            (Cells::Edges(_), [below, .., above, _]) => (below + above, "outside its range"),
            (_, [.., other, _]) => (*other, "not among its listed categories"),
            _ => continue,
        };
        notes.extend(
            (outside > 0.0).then(|| format!("'{}' is {what} in {outside} of {all} rows", column.name)),
        );
    }
    let unlabelled = counts.label.last().filter(|count| **count > 0.0 && has_labels);
    notes.extend(unlabelled.map(|count| {
        format!("{count} of {all} rows have a label outside the contract, and count as unlabelled")
    }));
    Ok(rows)
}

/// Fills in what the contract lacks, and returns whether that took any values from the sample.
pub(super) fn complete(
    spec: &mut CampaignSpec,
    file: &DatasetFile,
    left_out: &mut Vec<(String, &'static str)>,
    notes: &mut Vec<String>,
) -> anyhow::Result<bool> {
    let mut inferred = Vec::new();
    if spec.column.is_empty() {
        for (name, column) in columns(file, notes)? {
            match column {
                Ok(column) => spec.column.push(ColumnSpec { name, ..column }),
                Err(reason) => left_out.push((name, reason)),
            }
        }
        inferred.push("ranges and categories");
    }
    if spec.column.is_empty() {
        return Err(invalid(format!(
            "{}: found no usable numeric or categorical column among {}; for texts, name a backbone as MODEL",
            file.path().display(),
            listed(left_out.iter().map(|(name, _)| name))
        )));
    }
    let label = file.label().filter(|_| !file.reading().may_lack_label);
    if let Some(name) = label.filter(|_| spec.label.is_none()) {
        name.clone_into(&mut spec.label.get_or_insert_default().name);
    }
    if label.is_some() && spec.class.is_empty() && spec.target_range.is_none() {
        match file.profile().target {
            Some(spread) => spec.target_range = Some(range_of([spread.min, spread.max])?),
            None => spec.class = classes(file)?,
        }
        inferred.push(spec.target_range.map_or("classes", |_| "target range"));
    }
    notes.extend((!inferred.is_empty()).then(|| {
        format!(
            "the campaign publishes the {} of the sample without privacy, so its rows must be fit to publish",
            inferred.join(" and the ")
        )
    }));
    Ok(!inferred.is_empty())
}

/// The note about a column that a few values, such as `<0.7`, keep from being numeric.
fn mostly_numeric(name: &str, column: &ColumnSpec) -> Option<String> {
    let is_text = |value: &&String| value.replace(',', ".").parse::<f64>().is_err();
    let texts = Vec::from_iter(column.categories.iter().filter(is_text));
    (!texts.is_empty() && 2 * texts.len() < column.categories.len()).then(|| {
        format!(
            "'{name}' is read as categories because of {}; replace such values to make it numeric",
            listed(texts)
        )
    })
}

fn classes(file: &DatasetFile) -> anyhow::Result<Vec<ClassSpec>> {
    let declared = Some(file.classes())
        .filter(|classes| !classes.is_empty() && file.reading().mapping.labels.is_empty());
    let names = declared.unwrap_or(&file.summary().labels);
    if names.len() > NUMBERED_CLASSES_MAX && names.iter().all(|name| name.parse::<f64>().is_ok()) {
        let message = format!(
            "the label has {} different numbers; use --target value for regression, or list the classes with --classes",
            names.len()
        );
        return Err(CommandError::usage(message).into());
    }
    // Labels find their class whatever their case.
    let (mut names, mut seen) = (names.to_vec(), BTreeSet::new());
    names.retain(|name| seen.insert(name.to_lowercase()));
    crate::training::plan::data::check_classes(&names)?;
    Ok(Vec::from_iter(names.iter().map(|name| ClassSpec {
        name: name.clone(),
        description: String::new(),
        share: None,
    })))
}

/// Every column but the label: numbers, then strings, then the others.
fn columns(file: &DatasetFile, notes: &mut Vec<String>) -> anyhow::Result<Vec<(String, Inferred)>> {
    let (summary, options) = (file.summary(), file.reading());
    let mut others = column_names(file.path(), options);
    let is_excluded = |name: &str| {
        options
            .attributes
            .iter()
            .chain(&options.person)
            .any(|stated| alike(stated, name))
    };
    let mut attributes = file.attributes()?;
    attributes.retain(|name| others.contains(name) && !is_excluded(name));
    let (mut numbers, mut strings) = (
        vec![Vec::new(); summary.columns.len()],
        vec![BTreeMap::<String, Frequency>::new(); attributes.len()],
    );
    let values = usize::try_from(summary.records)? * (numbers.len() + strings.len());
    let mut rows = 0_usize;
    let mut first_rows = BTreeMap::new();
    for source in again(file)?
        .records_with(&[0; 32])?
        .step_by(values / VALUES_MAX + 1)
    {
        let mut source = source?;
        let Some(View::Numbers(row)) = source.views.get(CLEAN) else {
            continue;
        };
        rows += 1;
        let person = source
            .person
            .map_or(rows, |id| *first_rows.entry(id).or_insert(rows));
        for (values, value) in numbers.iter_mut().zip(row).filter(|(_, value)| value.is_finite()) {
            values.push((*value, person));
        }
        for (counts, name) in strings.iter_mut().zip(&attributes) {
            if let Some(value) = source.attributes.remove(name).filter(|value| !is_gap(value)) {
                counts.entry(value).or_default().add(person);
            }
        }
    }
    let numbers = summary
        .columns
        .iter()
        .zip(numbers)
        .map(|(name, values)| (name.clone(), numeric(name, values, rows)));
    let strings = attributes.into_iter().zip(strings).map(|(name, counts)| {
        let column = categorical(&counts, rows).and_then(|all| without_rare(&name, all, &counts, notes));
        (name, column)
    });
    let mut columns = Vec::from_iter(numbers.chain(strings));
    for name in columns.iter().map(|(name, _)| name.as_str()).chain(file.label()) {
        others.remove(name);
    }
    let id = options.layout.as_ref().and_then(|layout| layout.id());
    for name in others {
        let reason = if id == Some(&name) {
            "identifier"
        } else {
            "not read as a feature"
        };
        columns.push((name, Err(reason)));
    }
    Ok(columns)
}

/// The first of these values by which [`PERSONS_MIN`] persons have occurred.
fn shared_bound<'a>(values: impl Iterator<Item = &'a (f64, usize)>) -> Result<f64, &'static str> {
    let mut seen = BTreeSet::new();
    let bound = values
        .filter(|(_, person)| seen.insert(*person))
        .nth(PERSONS_MIN - 1);
    bound.map(|(value, _)| *value).ok_or(TOO_FEW)
}

/// A column of values with their persons. Its range ignores the most extreme persons, who fall into the outer bins.
fn numeric(name: &str, mut cells: Vec<(f64, usize)>, rows: usize) -> Inferred {
    cells.sort_by(|one, other| one.0.total_cmp(&other.0));
    let values = Vec::from_iter(cells.iter().map(|(value, _)| *value));
    let (&least, &most) = values.first().zip(values.last()).ok_or("empty")?;
    let (distinct, is_integer) = (
        values.chunk_by(f64::eq).count(),
        values.iter().all(|value| value.fract() == 0.0),
    );
    let is_named_id = ["_id", " id", "-id", "Id", "ID"]
        .iter()
        .any(|end| name.ends_with(end))
        && !name.ends_with("PAID");
    let is_named_number = ["no", "nr", "number", "key"]
        .iter()
        .any(|end| name.to_lowercase().ends_with(end));
    let is_counter = distinct == rows && (is_named_number || most - least < 2.0 * rows as f64);
    // As 20261220, and as Unix seconds or milliseconds since 2001.
    let is_date = [(1.9e7, 2.1e7), (1e9, 2.2e9), (1e12, 2.2e12)]
        .iter()
        .any(|(from, to)| *from < least && most < *to);
    match distinct {
        1 if values.len() == rows => return Err("constant"),
        20.. if is_integer && (is_named_id || is_counter) => return Err("identifier"),
        _ if is_integer && is_date => return Err("date"),
        _ if most.max(-least) > 1e12 => return Err("beyond ±1e12"),
        _ => {}
    }
    let (low, high) = (shared_bound(cells.iter())?, shared_bound(cells.iter().rev())?);
    // In a very small sample, the bounds cross.
    let (least, most) = (low.min(high), low.max(high));
    let (kind, [min, max]) = match range_of([least, most]) {
        Ok(range) if !is_integer => (ColumnKind::Number, range),
        Ok([min, max]) if most - least > 20.0 => (ColumnKind::Integer, [min, max]),
        _ if is_integer => (ColumnKind::Integer, [least, most]),
        _ => (ColumnKind::Number, [least.floor(), most.floor() + 1.0]),
    };
    Ok(ColumnSpec {
        r#type: kind.name().to_owned(),
        min: Some(min),
        max: Some(max),
        edges: edges(&values, kind, [min, max]).unwrap_or_default(),
        ..ColumnSpec::default()
    })
}

/// Rounded quantiles of sorted values, if a default bin would merge a quarter of them. The most frequent value, which is often 0,
/// does not count, and gets its own bin if it would fill one.
#[expect(
    clippy::cast_possible_truncation,
    reason = "bounds are within ±1e12, and models read FP32"
)]
fn edges(values: &[f64], kind: ColumnKind, [min, max]: [f64; 2]) -> Option<Vec<f64>> {
    fn mode(values: &[f64]) -> &[f64] {
        values
            .chunk_by(f64::eq)
            .max_by_key(|run| run.len())
            .unwrap_or_default()
    }
    let [min_micro, max_micro] = [min, max].map(|bound| Some((bound * 1e6).round() as i64));
    let column = Column::new(&ContractColumn {
        kind,
        min_micro,
        max_micro,
        ..ContractColumn::default()
    })
    .ok()?;
    let usual = *mode(values).first()?;
    let bins = values.chunk_by(|one, other| column.of_number(*one as f32) == column.of_number(*other as f32));
    let merged = bins.map(|bin| bin.len() - mode(bin).len()).max()?;
    let rest = Vec::from_iter(values.iter().copied().filter(|value| *value != usual));
    let step = rest.len().div_ceil(QUANTILES.0).max(QUANTILES.1);
    if 4 * merged <= rest.len() || merged < 2 * step {
        return None;
    }
    let mut quantiles = Vec::from_iter(rest.iter().copied().step_by(step));
    if values.len() - rest.len() >= step {
        quantiles.extend(
            rest.iter()
                .copied()
                .find(|value| *value > usual)
                .into_iter()
                .chain([usual]),
        );
    }
    quantiles.sort_by(f64::total_cmp);
    quantiles.dedup();
    // Rounding down by less than the distance to the previous quantile keeps the two apart.
    let rounded = |(previous, quantile): (&f64, &f64)| {
        let exponent = (quantile - previous).log10().floor().max(-6.0);
        format!("{}e{exponent}", (quantile / 10_f64.powf(exponent) + 1e-9).floor())
            .parse::<f64>()
            .ok()
    };
    let mut edges = Vec::from_iter(quantiles.iter().zip(quantiles.iter().skip(1)).filter_map(rounded));
    edges.retain(|edge| min < *edge && *edge <= max);
    edges.dedup_by(|later, earlier| later <= earlier);
    Some(edges)
}

/// Removes the categories that could identify a person. The campaign counts them as unlisted.
fn without_rare(
    name: &str,
    mut column: ColumnSpec,
    counts: &BTreeMap<String, Frequency>,
    notes: &mut Vec<String>,
) -> Inferred {
    notes.extend(mostly_numeric(name, &column));
    column
        .categories
        .retain(|value| counts.get(value).is_some_and(|count| !count.is_rare()));
    if column.categories.is_empty() {
        return Err(TOO_FEW);
    }
    let omitted = counts.values().filter(|count| count.is_rare()).count();
    notes.extend((omitted > 0).then(|| {
        format!("'{name}' omits {omitted} of its categories, because fewer than {PERSONS_MIN} persons or records have them")
    }));
    Ok(column)
}

fn categorical(counts: &BTreeMap<String, Frequency>, rows: usize) -> Inferred {
    let is_date = |value: &str| {
        let parts = value.split(['-', '/', '.', ':', ' ', 'T']).take(3);
        value.len() >= 8 && parts.filter(|part| part.parse::<u16>().is_ok()).count() == 3
    };
    let (distinct, filled) = (
        counts.len(),
        counts.values().map(|count| count.rows).sum::<usize>(),
    );
    let dates = counts.keys().filter(|value| is_date(value)).count();
    let mut counts = Vec::from_iter(
        counts
            .iter()
            .map(|(value, count)| (value.clone(), count.rows))
            .filter(|(value, _)| text::free("it", value, 256).is_ok()),
    );
    counts.sort_by_key(|(_, count)| Reverse(*count));
    counts.truncate(CATEGORIES_MAX);
    let repeated: usize = counts.iter().map(|(_, count)| count - 1).sum();
    match distinct {
        0 => return Err("empty"),
        1 if filled == rows => return Err("constant"),
        _ if 2 * dates > distinct => return Err("date"),
        _ if 2 * repeated < filled => return Err("identifier, free text or too many categories"),
        _ => counts.sort(),
    }
    Ok(ColumnSpec {
        r#type: ColumnKind::Category.name().to_owned(),
        categories: counts.into_iter().map(|(value, _)| value).collect(),
        ..ColumnSpec::default()
    })
}
