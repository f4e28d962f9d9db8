//! The records of a refit: their features and labels, and which of them are held out.
//!
//! A record is held out by the rule of the campaigns, so that none of them has trained on it.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context as _;
use fieldmark_fl::head::anchored::Truth;
use fieldmark_fl::splitmix::mixed;
use fieldmark_node_data::Source;
use fieldmark_pipeline::{BoundModels, Context, Fit, HeldOutRule, RecordOutput, Selection, Wanted};
use fieldmark_prediction::{DatasetSchema, Decoder};
use fieldmark_protocol::PersonId;
use fieldmark_scorers::Target;

use super::Report;
use super::part::Part;
use super::structured::Annotation;
use crate::datasets::held_out::{Key, Rule};
use crate::datasets::split::PARTS;
use crate::training::invalid;

/// In a table with fewer distinct rows, which mostly repeat, equal rows are coincidences and not copies.
const DISTINCT_ROWS_MIN: usize = 200;
/// Equal rows are copies if fewer than so many would equal a given row by chance.
const EQUALS_MIN: f64 = 0.5;

/// Most features of all queries or words.
const NUMBERS_MAX: usize = 1 << 30;

/// A record with a usable label and output.
#[derive(Debug)]
pub(super) struct Record {
    /// Its position in the file.
    pub(super) index: usize,
    pub(super) features: Vec<f32>,
    /// In the model's own classes. A structured record has none of them, but an `annotation`.
    pub(super) truth: Truth,
    pub(super) annotation: Option<Annotation>,
    /// The index of its class or group of classes, as it is scored; 0 for regression.
    pub(super) class: usize,
    pub(super) person: Option<PersonId>,
    /// Equal for the records of a person, and for copies.
    pub(super) unit: u64,
    pub(super) held_out: bool,
}

/// Runs the first model on the selected records.
pub(super) fn read(
    host: &Context,
    bound: &BoundModels,
    part: &mut Part,
    selection: &Selection,
    report: &mut Report,
) -> anyhow::Result<Vec<Record>> {
    let fit = bound.fits.first().context("the model was not found")?;
    let (is_table, mut rules) = (part.is_table(), campaign_rules(bound));
    let is_untrained = rules.is_empty();
    rules.extend(is_untrained.then(|| default_rule(host, bound, fit, is_table)));
    let (mut records, mut unknown, mut failed) = (Vec::new(), 0_usize, 0_usize);
    let mut numbers = 0;
    part.begin_dataset();
    let mut take = |output: RecordOutput<'_>| {
        let source = output.source;
        let Some((truth, class)) = truth(bound, fit, source) else {
            unknown += 1;
            return;
        };
        let Some((features, annotation)) = part.features(&fit.inputs, output) else {
            failed += 1;
            return;
        };
        numbers += features.len() * usize::from(annotation.is_some());
        if numbers > NUMBERS_MAX {
            return;
        }
        records.push(Record {
            index: output.index,
            unit: unit(source.person, &features),
            held_out: rules.iter().all(|holds_out| holds_out(source)),
            person: source.person,
            features,
            truth,
            annotation,
            class,
        });
    };
    let wanted = if is_table {
        Wanted::Ungrouped(&bound.models)
    } else {
        Wanted::Vector
    };
    report.notes.extend(bound.predict(wanted, selection, &mut take)?);
    if numbers > NUMBERS_MAX {
        let most = records.len();
        return Err(invalid(format!(
            "the features of '{}' exceed the limit of 4 GiB; pass a file with at most {most} of its records",
            bound.name
        )));
    }
    for (count, what) in [
        (unknown, "their label is not a class of the model"),
        (failed, "the model's output is not finite"),
    ] {
        let warning = format!(
            "{count} records of '{}' were left out, because {what}",
            bound.name
        );
        report.warnings.extend((count > 0).then_some(warning));
    }
    if !has_identities(&records, part.columns()) {
        separate_coincidences(&mut records, is_untrained);
    }
    Ok(records)
}

/// The rules of the campaigns that trained one of the models on this node's records.
fn campaign_rules(bound: &BoundModels) -> Vec<HeldOutRule> {
    let schema = DatasetSchema::of(&bound.file);
    let models = bound.lineages.iter().zip(&bound.fits);
    let rules =
        models.filter_map(|(model, fit)| Some(model.split.as_ref()?.rule(&schema, &fit.inputs.preparation)));
    rules.collect()
}

/// The rule that a campaign on this model would use.
fn default_rule(host: &Context, bound: &BoundModels, fit: &Fit, is_table: bool) -> HeldOutRule {
    let key = match fit.decoder {
        _ if !is_table => Key::Content,
        Decoder::Value(_) => Key::InputsAndTarget,
        _ => Key::Inputs,
    };
    let schema = DatasetSchema::of(&bound.file);
    let rule = Rule::new([key].into(), &schema, &fit.inputs.preparation, &host.secret());
    Box::new(move |source: &Source| rule.holds_out(source))
}

/// A record's [`Record::truth`] and [`Record::class`]; `None` if the model cannot predict its label.
fn truth(bound: &BoundModels, fit: &Fit, source: &Source) -> Option<(Truth, usize)> {
    if fit.decoder.structured().is_some() {
        return Some((Truth::Classes(Vec::new()), 0));
    }
    let scored = match fit.target(source)? {
        Target::Value(value) => return value.is_finite().then_some((Truth::Value(value), 0)),
        Target::Text(class) => fit.decoder.classes().iter().position(|own| own == class)?,
        Target::Vector(_) => return None,
    };
    let label = source.target.class().filter(|label| fit.scores(label))?;
    let own = fit.decoder.ungrouped_classes();
    let correct = bound.binding.labels.first()?.classes.get(label)?.iter();
    let correct = Vec::from_iter(correct.filter_map(|class| own.iter().position(|own| own == class)));
    (!correct.is_empty()).then_some((Truth::Classes(correct), scored))
}

fn unit(person: Option<PersonId>, features: &[f32]) -> u64 {
    let hash = match person {
        Some(person) => blake3::hash(person.as_bytes()),
        None => blake3::hash(&Vec::from_iter(
            features.iter().flat_map(|value| value.to_le_bytes()),
        )),
    };
    hash.as_bytes()
        .first_chunk()
        .copied()
        .map_or(0, u64::from_le_bytes)
}

/// Whether equal units are the same person or record. `columns` is the width of a table, whose rows can also be equal by chance.
fn has_identities(records: &[Record], columns: Option<usize>) -> bool {
    let Some(columns) = columns.filter(|_| records.iter().all(|record| record.person.is_none())) else {
        return true;
    };
    let rows = records.len() as f64;
    // The probability that two rows agree in a column, which copies do not change.
    let agreement = |column: usize| {
        let mut counts = BTreeMap::<Option<u32>, f64>::new();
        for record in records {
            let cell = record.features.get(column).copied().map(f32::to_bits);
            *counts.entry(cell).or_default() += 1.0;
        }
        counts.values().map(|count| (count / rows).powi(2)).sum::<f64>()
    };
    rows * (0..columns).map(agreement).product::<f64>() < EQUALS_MIN
}

/// Removes the `scored` records that are among the `fitted` ones, or have one of their persons, and returns how many.
pub(super) fn remove_seen(scored: &mut Vec<Record>, fitted: &[Record], columns: Option<usize>) -> usize {
    let count = scored.len();
    if has_identities(fitted, columns) && has_identities(scored, columns) {
        let seen = BTreeSet::from_iter(fitted.iter().map(|record| record.unit));
        scored.retain(|record| !seen.contains(&record.unit));
    }
    count - scored.len()
}

/// Treats the equal rows of a narrow table as independent. Otherwise whole combinations of categories would never be fitted, or never
/// be scored. They change sides only if no campaign has trained on any.
fn separate_coincidences(records: &mut [Record], may_change_sides: bool) {
    let distinct = BTreeSet::from_iter(records.iter().map(|record| record.unit)).len();
    if distinct >= DISTINCT_ROWS_MIN || 2 * distinct > records.len() {
        return;
    }
    for record in records {
        record.unit = record.index as u64;
        if may_change_sides {
            record.held_out = mixed(!record.unit).is_multiple_of(PARTS);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(rows: usize, distinct: usize) -> Vec<Record> {
        let record = |index: usize| Record {
            index,
            features: Vec::new(),
            truth: Truth::Value(0.0),
            annotation: None,
            class: 0,
            person: None,
            unit: (index % distinct) as u64,
            held_out: index.is_multiple_of(distinct),
        };
        (0..rows).map(record).collect()
    }

    /// Rows with three columns, each of which has a value for each of the `distinct` rows, up to `values`.
    fn with_cells(rows: usize, distinct: usize, values: usize) -> Vec<Record> {
        let mut records = table(rows, distinct);
        for record in &mut records {
            record.features = vec![(record.index % distinct % values) as f32; 3];
        }
        records
    }

    #[test]
    fn ten_copies_of_few_wide_rows_are_not_coincidences() {
        assert!(has_identities(&with_cells(1_500, 150, 150), Some(3)));
        assert!(!has_identities(&with_cells(1_500, 150, 3), Some(3)));
    }

    #[test]
    fn records_that_were_fitted_are_not_scored() {
        for (values, expected) in [(1_000, 900), (3, 0)] {
            let (mut scored, fitted) = (with_cells(1_000, 1_000, values), with_cells(900, 900, values));
            assert_eq!(remove_seen(&mut scored, &fitted, Some(3)), expected);
        }
    }

    #[test]
    fn only_the_equal_rows_of_a_narrow_table_are_divided() {
        for (distinct, may_change_sides, expected) in
            [(2, true, 160..240), (2, false, 500..501), (250, true, 4..5)]
        {
            let mut records = table(1_000, distinct);
            separate_coincidences(&mut records, may_change_sides);
            let held_out = records.iter().filter(|record| record.held_out).count();
            assert!(expected.contains(&held_out), "{distinct}: {held_out}");
        }
    }
}
