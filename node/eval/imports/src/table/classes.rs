//! Labels that are not classes of the models, such as `pending`.
//!
//! They are left out if `--labels` or the columns of probabilities give the classes. Otherwise a label that no model predicts must be
//! explained, because it may as well be a class that the models miss.

use std::collections::{BTreeMap, HashSet};

use fieldmark_eval::Probabilities;
use fieldmark_node_data::{ReadOptions, alike, map_option};
use fieldmark_results::{BindingWarning, LogRefusal};

use super::columns::Column;
use super::names::{Role, is_in, plain, says_predicted};
use super::predicted::{Predicted, Target, is_binary};
use super::probabilities::{Distribution, class_named, is_fraction, says_probability, split, sum_to_one};
use super::runs::number;
use super::{Table, TableProblem};

/// With more distinct labels, a model is not expected to predict each.
const CLASSES_MAX: usize = 50;
/// With fewer rows, a model may miss a class that it has.
const UNPREDICTED_ROWS_MIN: usize = 20;
/// Labels that usually stand for a missing one, however few rows have them. The empty name is that of `?`.
const PLACEHOLDERS: &str = " pending unknown unlabelled unlabeled nolabel missing tbd todo open unresolved undetermined undecided \
    unsure unclear unreviewed unverified inreview underreview inprogress pendingreview notreviewed notavailable skipped";

/// The rows of each label.
type Counts = BTreeMap<String, usize>;

/// Applies `--label-map` to the ground truth.
pub(super) fn map_labels(table: &mut Table, reading: &ReadOptions) -> Result<(), TableProblem> {
    let mapping = &reading.mapping;
    if let Some((label, _)) = mapping.labels.iter().find(|(_, class)| class.contains('|')) {
        return Err(LogRefusal::SeveralClassesOfLabel { label: label.clone() }.into());
    }
    let is_mapped =
        |column: &&Column| !mapping.labels.is_empty() && table.label.is_none_or(|at| at == column.at);
    for at in Vec::from_iter(table.all(Role::Target).filter(is_mapped).map(|column| column.at)) {
        for cell in table.rows.iter_mut().filter_map(|row| row.get_mut(at)) {
            if let Some(class) = mapping.label(cell.trim()) {
                class.clone_into(cell);
            }
        }
    }
    table.notes.extend(mapping.describe());
    Ok(())
}

/// Empties the labels that are known not to be classes.
pub(super) fn leave_out_others(table: &mut Table, stated: &[String]) -> Result<(), TableProblem> {
    let Some(column) = table.ground_truth().filter(|column| column.cells.fractional == 0) else {
        return Ok(());
    };
    let (at, target) = (column.at, Target::of(table, column));
    let classes = match stated {
        [] => of_probabilities(table, &target),
        stated => stated.to_vec(),
    };
    if classes.is_empty() {
        return Ok(());
    }
    let mut others = counts(table, column);
    let labelled: usize = others.values().sum();
    others.retain(|label, _| !classes.iter().any(|class| target.is_correct(class, label)));
    if stated.is_empty() {
        let is_prediction = |c: &&Column| c.role == Role::Prediction || says_predicted(&c.name);
        let predicted = spellings(table, &target, table.columns.iter().filter(is_prediction));
        others.retain(|label, _| !predicted.contains(&*target.spelling(label)));
    }
    if others.is_empty() {
        return Ok(());
    }
    if others.values().sum::<usize>() == labelled {
        return Err(LogRefusal::NoListedLabel {
            labels: quoted(&others),
        }
        .into());
    }
    table.left_out = Some(BindingWarning::LabelsWithoutClass {
        share: share(&others, labelled),
        labels: quoted(&others),
        owner: "any model".to_owned(),
        effect: format!("the scores are those of the {} classes", classes.len()),
        advice: String::new(),
    });
    let cells = table.rows.iter_mut().filter_map(|row| row.get_mut(at));
    cells
        .filter(|cell| others.contains_key(cell.trim()))
        .for_each(String::clear);
    table.count_cells();
    Ok(())
}

/// Refuses the labels that no model predicts, unless the options or the table show that they are classes.
pub(super) fn check_predicted(
    table: &Table,
    predicted: &Predicted<'_>,
    reading: &ReadOptions,
) -> Result<(), TableProblem> {
    let target = &predicted.target;
    let is_free_text = target.is_free_text(table) && target.column.cells.texts > target.column.cells.scores;
    let has_all_classes = predicted
        .columns
        .iter()
        .any(|column| column.role == Role::Probability)
        || predicted.distributions.iter().any(Distribution::has_classes);
    if predicted.is_regression
        || has_all_classes
        || is_free_text
        || is_binary(target.column)
        || !reading.labels.is_empty()
    {
        return Ok(());
    }
    let known = spellings(table, target, predicted.columns.iter().copied());
    let numbers = Vec::from_iter(known.iter().filter_map(|class| number(class)));
    let mut labels = counts(table, target.column);
    let labelled = labels.values().sum();
    // A constant baseline misses every class but one.
    let are_all_expected = known.len() > 1 && labels.len() <= CLASSES_MAX;
    labels.retain(|label, count| {
        let is_between =
            |own: f32| numbers.iter().any(|low| *low < own) && numbers.iter().any(|high| *high > own);
        let is_frequent =
            are_all_expected && *count >= UNPREDICTED_ROWS_MIN && !number(label).is_some_and(is_between);
        (is_frequent || is_in(PLACEHOLDERS, &plain(label)))
            && !known.contains(&*target.spelling(label))
            && !reading.mapping.labels.values().any(|class| class == label)
    });
    if labels.is_empty() {
        return Ok(());
    }
    if let Some(map) = in_order(counts(table, target.column).keys(), &known) {
        let kept = map_option(
            &labels
                .keys()
                .map(|label| (label.clone(), label.clone()))
                .collect(),
        );
        return Err(LogRefusal::UnmappedCodes {
            labels: quoted(&labels),
            owner: "any model".to_owned(),
            classes: Vec::from_iter(map.values().map(|class| format!("'{class}'"))).join(", "),
            advice: format!(
                "match them in their order with `{}`, or count them as errors with `{kept}`",
                map_option(&map)
            ),
        }
        .into());
    }
    let option = |class: fn(&str) -> &str| {
        map_option(
            &labels
                .keys()
                .map(|label| (label.clone(), class(label).to_owned()))
                .collect(),
        )
    };
    Err(LogRefusal::UnpredictedLabels {
        labels: quoted(&labels),
        share: share(&labels, labelled),
        dropped: option(|_| ""),
        kept: option(|label| label),
    }
    .into())
}

/// The map from labels to predicted classes in ascending order, if both are as many numbers, as 1 to 5 and 0 to 4 are.
fn in_order<'n>(
    labels: impl Iterator<Item = &'n String>,
    predicted: &'n HashSet<String>,
) -> Option<BTreeMap<String, String>> {
    let sorted = |names: Vec<&String>| {
        let mut numbers: Vec<_> = names
            .into_iter()
            .map(|name| Some((number(name)?, name.clone())))
            .collect::<Option<_>>()?;
        numbers.sort_by(|one, other| one.0.total_cmp(&other.0));
        Some(Vec::from_iter(numbers.into_iter().map(|(_, name)| name)))
    };
    let (labels, classes) = (sorted(labels.collect())?, sorted(Vec::from_iter(predicted))?);
    (labels.len() == classes.len()).then(|| labels.into_iter().zip(classes).collect())
}

/// The classes of the models whose columns of probabilities each name a label, and sum to 1.
fn of_probabilities(table: &Table, target: &Target<'_>) -> Vec<String> {
    if !table.columns.iter().any(is_fraction) || target.distinct() > Probabilities::CLASSES_MAX {
        return Vec::new();
    }
    let labels = target.classes(table);
    let is_output = |column: &&Column| {
        let is_class = is_fraction(column) && labels.iter().any(|label| alike(label, &column.name));
        column.role != Role::Attribute && (says_probability(column) || is_class)
    };
    let mut by_model = BTreeMap::<String, Vec<&Column>>::new();
    for column in table.columns.iter().filter(is_output) {
        by_model.entry(split(column, &labels).0).or_default().push(column);
    }
    let named = |column: &&Column| class_named(target, &labels, &split(column, &labels).1).cloned();
    let complete = by_model
        .values()
        .filter(|columns| columns.len() > 1 && sum_to_one(table, columns));
    let mut classes = Vec::from_iter(
        complete
            .filter_map(|columns| columns.iter().map(named).collect::<Option<Vec<_>>>())
            .flatten(),
    );
    classes.sort_unstable();
    classes.dedup();
    classes
}

fn counts(table: &Table, column: &Column) -> Counts {
    let mut counts = BTreeMap::<&str, usize>::new();
    for label in table
        .rows
        .iter()
        .map(|row| column.cell(row))
        .filter(|label| !label.is_empty())
    {
        *counts.entry(label).or_default() += 1;
    }
    counts
        .into_iter()
        .map(|(label, count)| (label.to_owned(), count))
        .collect()
}

/// The values in some columns, as they are compared with labels.
fn spellings<'c>(
    table: &Table,
    target: &Target<'_>,
    columns: impl Iterator<Item = &'c Column>,
) -> HashSet<String> {
    let cells: HashSet<&str> = columns
        .flat_map(|column| table.rows.iter().map(|row| column.cell(row)))
        .collect();
    cells
        .into_iter()
        .filter(|cell| !cell.is_empty())
        .map(|cell| target.spelling(cell).into_owned())
        .collect()
}

fn share(labels: &Counts, labelled: usize) -> String {
    let count: usize = labels.values().sum();
    format!("{count} of {labelled} labelled rows")
}

fn quoted(labels: &Counts) -> String {
    const LISTED_MAX: usize = 8;
    let listed = Vec::from_iter(
        labels
            .keys()
            .take(LISTED_MAX)
            .map(|label| format!("'{label:.60}'")),
    );
    listed.join(", ") + if labels.len() > LISTED_MAX { ", …" } else { "" }
}

#[cfg(test)]
mod tests {
    use crate::testing::{self, codes, summary};

    /// 120 rows of a model that is always correct. Every fourth has the label `other` instead.
    fn read(header: &str, other: &str, flags: &str) -> Result<fieldmark_eval::Samples, String> {
        let row = |at: usize| {
            let (class, p) = [("no", 0.25), ("yes", 0.75)][at / 4 % 2];
            let cell = |name| match name {
                "label" if at.is_multiple_of(4) => other.to_owned(),
                "label" | "y_pred" => class.to_owned(),
                "p_yes" => p.to_string(),
                "p_no" => (1.0 - p).to_string(),
                "p_maybe" => "0.001".to_owned(),
                "probs" => format!("[{},{p}]", 1.0 - p),
                "b_pred" if at.is_multiple_of(4) => other.to_owned(),
                _ => "no".to_owned(),
            };
            Vec::from_iter(header.split(';').map(cell)).join(";") + "\n"
        };
        testing::read(
            &[(
                "t.csv",
                &(format!("{header}\n") + &String::from_iter((0..120).map(row))),
            )],
            flags,
        )
    }

    #[test]
    fn a_label_that_is_no_class_of_the_probabilities_is_left_out() {
        for (header, flags) in [
            ("label;y_pred;p_no;p_yes", ""),
            ("label;p_yes;p_no", ""),
            ("label;p_yes", "--labels no,yes"),
            ("label;probs", "--labels no,yes"),
            ("label;y_pred", "--labels no,yes"),
        ] {
            let found = read(header, "maybe", flags).unwrap();
            assert!(
                summary(&found).ends_with(" 100 of 90"),
                "{header}: {}",
                summary(&found)
            );
            assert_eq!(codes(&found), ["labels-without-class"]);
        }
    }

    #[test]
    fn without_probabilities_such_a_label_must_be_explained() {
        for header in ["label;y_pred", "label;y_pred;p_yes"] {
            let error = read(header, "maybe", "").unwrap_err();
            assert!(
                error.contains("`--label-map maybe=`") && error.contains("30 of 120"),
                "{error}"
            );
            assert!(summary(&read(header, "maybe", "--label-map maybe=").unwrap()).ends_with(" 100 of 90"));
            assert!(
                summary(&read(header, "maybe", "--label-map maybe=maybe").unwrap()).ends_with(" 75 of 120")
            );
        }
        let few = "id,label,y_pred\n1,a,a\n2,a,a\n3,a,a\n4,b,b\n5,b,b\n6,b,b\n7,Pending,b\n";
        assert!(
            testing::read(&[("t.csv", few)], "")
                .unwrap_err()
                .contains("'Pending'")
        );
    }

    #[test]
    fn a_class_that_a_model_never_predicts_counts_where_the_table_shows_it() {
        for header in [
            "label;y_pred;p_no;p_yes;p_maybe",
            "label;y_pred;b_pred",
            "label;constant_pred",
        ] {
            let found = read(header, "maybe", "").unwrap();
            assert_eq!((found.records.len(), codes(&found).len()), (120, 0), "{header}");
        }
    }
}
