//! The ground truth of a table: its missing values, and columns that hold it under an unknown name.

use std::collections::{BTreeSet, HashMap};

use fieldmark_node_data::{is_gap, whole_number};
use fieldmark_results::LogRefusal;

use super::columns::{Column, names_of};
use super::names::{Role, is_bare_prediction, is_in, plain, words};
use super::predicted::is_binary;
use super::probabilities::{SEPARATION_MIN, is_fraction, says_probability, separation};
use super::{Table, TableProblem};
use crate::Options;
use crate::run::is_literal;

/// Words of which the name of a ground truth may consist. A model could have such a name too, so the column is never taken unasked.
const TRUTH: &str = "outcome outcomes observed diagnosis disease event fraud churn churned defaulted died death survived \
    readmitted converted clicked spam gt y test true truth actual real confirmed final label target class value is has was flag";

/// Metrics that compare predicted classes with labels, and are not the mean of a column of 0 and 1.
const CLASS_METRICS: &str = "precision recall specificity npv f1 f1macro f1micro mcc balancedaccuracy";

/// With fewer rows, a model's scores may all be 0 or 1 by chance.
const ROWS_MIN: usize = 10;

/// Empties labels such as `NA`, unless a model predicts that class.
pub(super) fn clear_missing(table: &mut Table) {
    for target in Vec::from_iter(table.all(Role::Target).cloned()) {
        let labels = table.rows.iter().map(|row| target.cell(row));
        let markers = BTreeSet::from_iter(labels.filter(|label| is_gap(label) && !["", "-"].contains(label)));
        for marker in Vec::from_iter(markers.into_iter().map(str::to_owned)) {
            let agrees = |column: &Column, is_marked: bool| {
                let rows = table
                    .rows
                    .iter()
                    .filter(|row| (target.cell(row) == marker) == is_marked);
                rows.clone()
                    .filter(|row| column.cell(row) == target.cell(row))
                    .count()
                    * 5
                    > rows.count()
            };
            // In a format with missing values of its own, one such prediction shows that it is a class.
            let is_predicted = |c: &Column| {
                is_literal(&table.path, &marker) && table.rows.iter().any(|row| c.cell(row) == marker)
            };
            if (table.all(Role::Other).chain(table.all(Role::Prediction)))
                .any(|c| (agrees(c, true) || is_predicted(c)) && agrees(c, false))
            {
                continue;
            }
            let cells = table.rows.iter_mut().filter_map(|row| row.get_mut(target.at));
            cells.filter(|cell| cell.trim() == marker).for_each(String::clear);
        }
    }
}

/// Makes the labels `1.0` and `1` one class. pandas writes the first in a column with missing values.
pub(super) fn drop_decimal_zeros(table: &mut Table) {
    for at in Vec::from_iter(table.all(Role::Target).map(|column| column.at)) {
        for cell in table.rows.iter_mut().filter_map(|row| row.get_mut(at)) {
            if let Some(whole) = whole_number(cell.trim()) {
                *cell = whole.to_owned();
            }
        }
    }
}

/// Refuses to average these columns if they are a ground truth or the models' outputs, or may be. `--metric score` states that they are not.
pub(super) fn check(table: &Table, scores: &[&Column], options: &Options) -> Result<(), TableProblem> {
    let requested = options.metric.as_deref().map(plain);
    let is_selected = |column: &&Column| Some(plain(column.metric_name())) == requested;
    if table.metric.is_some() || scores.iter().all(is_selected) {
        return Ok(());
    }
    let unknown = |column: &&Column| {
        matches!(column.role, Role::Other | Role::Prediction) && !is_bare_prediction(&column.name)
            || is_in("result success", &plain(&column.name))
    };
    let candidates = table.columns.iter().filter(unknown);
    let mut candidates = candidates.filter(|column| table.label.is_none() && is_of_record(table, column));
    let likely = candidates.clone().find(|column| is_likely(table, column, scores));
    let are_stated = requested.as_deref() == Some("score");
    let counts_classes = requested
        .as_deref()
        .is_some_and(|name| is_in(CLASS_METRICS, name))
        && table.targets().is_empty()
        && scores.len() > 1
        && scores.iter().all(|column| is_binary(column));
    match likely {
        Some(column) if !are_stated => Err(TableProblem::UnstatedTarget(column.name.clone())),
        _ if options.needs_outputs || counts_classes => Err(TableProblem::NoOutputs(names_of(scores))),
        _ if are_stated => Ok(()),
        _ => match candidates.find(|column| separates(table, column, scores)) {
            Some(column) => Err(LogRefusal::PossibleGroundTruth {
                column: column.name.clone(),
            }
            .into()),
            None => Ok(()),
        },
    }
}

/// Whether the rows of a record agree in this column, as they do in their label but not in their scores.
fn is_of_record(table: &Table, column: &Column) -> bool {
    let ids = table.id_columns();
    let mut first = HashMap::new();
    ids.is_empty()
        || table.with(Role::Model).is_none()
        || table.rows.iter().all(|row| {
            let id = Vec::from_iter(ids.iter().map(|id| id.cell(row)));
            *first.entry(id).or_insert(column.cell(row)) == column.cell(row)
        })
}

/// Whether a column has the name of a ground truth, or would be ranked with only 0 and 1 beside the outputs of classifiers.
fn is_likely(table: &Table, column: &Column, scores: &[&Column]) -> bool {
    let name = words(&column.name);
    let is_named = name.iter().all(|word| is_in(TRUTH, word))
        && !is_in("test final value real", &name.concat())
        || name.len() > 1
            && name
                .first()
                .is_some_and(|first| is_in("is has true actual observed", first));
    let has_two_values = is_binary(column) && column.cells.zeros > 0 && column.cells.ones > 0;
    // `gpt2_prob` accompanies the scores in `gpt2`.
    let mut others = table
        .columns
        .iter()
        .filter(|other| !words(&other.name).starts_with(&name));
    if !scores.contains(&column) {
        return is_named && separates(table, column, scores);
    }
    others.any(|other| {
        let is_class = other.role == Role::Prediction && is_binary(other);
        let is_output = (is_class || says_probability(other)) && scores.len() == 1;
        let is_model = other.may_be_scores() && is_unnamed(other);
        let is_continuous = is_model && is_fraction(other) && other.cells.fractional >= ROWS_MIN;
        is_named && (is_model || is_output)
            || has_two_values && (is_output || is_continuous && !has_few_values(table, other))
    })
}

/// Whether no metric is named. Classifiers call their probability `score`.
fn is_unnamed(column: &Column) -> bool {
    column.metric.is_none() || plain(column.metric_name()) == "score"
}

/// Partial credit has few values, and probabilities have many.
fn has_few_values(table: &Table, column: &Column) -> bool {
    super::keys::distinct(table, &[column]) < ROWS_MIN
}

/// Whether a column has two classes, which some of the scores separate as probabilities would.
fn separates(table: &Table, column: &Column, scores: &[&Column]) -> bool {
    let classes = BTreeSet::from_iter(
        table
            .rows
            .iter()
            .map(|row| column.cell(row))
            .filter(|cell| !is_gap(cell)),
    );
    let mut outputs = scores.iter().filter(|c| c.cells.is_continuous() && is_unnamed(c));
    classes.len() == 2
        && outputs.any(|output| {
            separation(table, output, column, |label| classes.first() == Some(&label)).abs() > SEPARATION_MIN
        })
}
