//! Tables that name their predictions, with `--prediction` or by a name such as `y_pred`. Only those columns are models.
//!
//! Features often have the values of the label, so values cannot tell them from predictions. All other columns become attributes of
//! the records, except the probabilities that accompany a prediction.

use std::collections::BTreeMap;

use super::columns::{Column, names_of};
use super::keys::distinct;
use super::names::{
    OUTPUTS, Role, is_bare_prediction, is_in, is_named_prediction, plain, says_predicted, words,
};
use super::predicted::Target;
use super::probabilities::{PROBABILITY, bare, has_word, is_fraction, stem};
use super::{Table, TableProblem};
use crate::Options;
use crate::error::list;

/// Names of metrics that features have too.
const AMBIGUOUS_METRICS: &str = "score scores grade rating result success reward loss";

/// Gives the columns their roles if the table names its predictions, and lists the other columns that could be models.
pub(super) fn assign_roles(table: &mut Table, options: &Options) -> Result<(), TableProblem> {
    let is_stated = !options.predictions.is_empty();
    let named = named(table, is_stated);
    if let ([], Some(name)) = (named.as_slice(), options.predictions.first()) {
        return Err(TableProblem::SeveralRoles(name.clone()));
    }
    if named.is_empty() || !is_stated && holds_scores(table, &named, options) {
        return Ok(());
    }
    let Some(label) = table.targets().first().copied() else {
        // `--metric` can say that the columns beside a `prediction` are scores.
        let is_certain = |column: &&Column| match plain(&column.name).as_str() {
            "ypred" => true,
            name => options.metric.is_none() && is_bare_prediction(name) && says_predicted(&column.name),
        };
        return match is_stated || named.iter().any(is_certain) && features(table) > 1 {
            true => Err(TableProblem::NoTarget(names_of(&named))),
            false => Ok(()),
        };
    };
    let target = Target::of(table, label);
    // Free-text responses are not compared with a reference unless the user asks for it.
    if !is_stated
        && target.is_free_text(table)
        && !named.iter().any(|column| target.is_predicted_by(table, column))
    {
        return Ok(());
    }
    let is_other = |column: &&Column| match column.role {
        Role::Other | Role::Prediction | Role::Metric | Role::Detail => !named.contains(column),
        Role::Target => table.label.is_some_and(|at| at != column.at),
        Role::Model => is_feature(table, column, label),
        _ => false,
    };
    let classes = if label.cells.fractional == 0 {
        target.classes(table)
    } else {
        Vec::new()
    };
    // Numbered features begin with the names of the classes 0 and 1.
    let is_numbered = |column: &Column| column.name.parse::<usize>().is_ok();
    let has_numbered = table
        .columns
        .iter()
        .any(|column| is_numbered(column) && !classes.contains(&column.name));
    let is_companion =
        |column: &&Column| !(has_numbered && is_numbered(column)) && accompanies(column, &named, &classes);
    let (companions, attributes): (Vec<&Column>, Vec<&Column>) =
        table.columns.iter().filter(is_other).partition(is_companion);
    let notes = [
        note(table, &target, &named, &attributes),
        unshared_note(&attributes),
    ];
    let roles = [
        (named, Role::Prediction),
        (companions, Role::Detail),
        (attributes, Role::Attribute),
    ];
    let roles = roles.map(|(columns, role)| (Vec::from_iter(columns.iter().map(|column| column.at)), role));
    for (places, role) in roles {
        for column in table
            .columns
            .iter_mut()
            .filter(|column| places.contains(&column.at))
        {
            (column.role, column.metric) = (role, None);
        }
    }
    table.notes.extend(notes.into_iter().flatten());
    table.names_predictions = true;
    Ok(())
}

/// Whether a column called `model` describes the records, as that of a car does, because its values share no records. Without ids,
/// models have the same labels in the same order.
fn is_feature(table: &Table, column: &Column, label: &Column) -> bool {
    let mut labels = BTreeMap::<&str, Vec<&str>>::new();
    for row in &table.rows {
        labels.entry(column.cell(row)).or_default().push(label.cell(row));
    }
    let longest = labels.values().max_by_key(|own| own.len());
    let is_grouped = [Role::Task, Role::Group, Role::Text]
        .into_iter()
        .any(|role| table.with(role).is_some());
    let has_other_labels = labels
        .values()
        .any(|own| longest.is_some_and(|longest| !longest.starts_with(own)));
    has_other_labels
        && match table.id_columns().as_slice() {
            [] => {
                !is_grouped
                    || labels
                        .values()
                        .any(|own| Some(own.len()) != longest.map(Vec::len))
            }
            ids => distinct(table, ids) == table.rows.len(),
        }
}

fn unshared_note(attributes: &[&Column]) -> Option<String> {
    let column = attributes.iter().find(|column| column.role == Role::Model)?;
    Some(format!(
        "The values of `{}` share no records, so it is read as an attribute. To compare them as models, give each record an id that \
         they share.",
        column.name
    ))
}

/// The columns that `--prediction` names, or else those whose names say that they are predicted, or else responses.
fn named(table: &Table, is_stated: bool) -> Vec<&Column> {
    let filled = table
        .columns
        .iter()
        .filter(|column| column.cells.scores + column.cells.texts > 0);
    if is_stated {
        let stated = table
            .columns
            .iter()
            .filter(|column| table.stated.contains(&column.at));
        return stated.filter(|column| column.role == Role::Prediction).collect();
    }
    let is_probability = |column: &Column| {
        column.role != Role::Attribute
            && says_predicted(&column.name)
            && has_word(column, PROBABILITY)
            && is_fraction(column)
    };
    let predicted = filled
        .clone()
        .filter(|column| is_named_prediction(&column.name, column.role) || is_probability(column));
    let mut predicted = Vec::from_iter(predicted);
    // Beside `y2_pred` for the label `y2`, `y1_pred` predicts the column `y1`.
    let predicts =
        |own: &Column, other: &Column| model_of(own).is_some_and(|model| model == words(&other.name));
    if let Some(label) = table.label.and_then(|at| table.columns.get(at))
        && predicted.iter().any(|own| predicts(own, label))
    {
        predicted
            .retain(|own| predicts(own, label) || !table.columns.iter().any(|other| predicts(own, other)));
    }
    if !predicted.is_empty() {
        return predicted;
    }
    let target = table.targets().first().map(|label| Target::of(table, label));
    let is_response = |column: &&Column| {
        column.role == Role::Prediction
            && words(&column.name)
                .last()
                .is_some_and(|last| is_in(OUTPUTS, last))
    };
    let responses = Vec::from_iter(filled.filter(is_response));
    // Features have such names too, as `power_output` does.
    let has_classes = target.is_some_and(|target| {
        responses
            .iter()
            .any(|column| target.is_predicted_by(table, column))
    });
    if has_classes { responses } else { Vec::new() }
}

/// The number of numeric columns with unknown names.
fn features(table: &Table) -> usize {
    let others = table.all(Role::Other).filter(|column| column.may_be_scores());
    others.filter(|column| !says_predicted(&column.name)).count()
}

/// Whether the `named` predictions only accompany per-record scores, as `gpt2_answer` does beside `gpt2` or `exact_match`.
fn holds_scores(table: &Table, named: &[&Column], options: &Options) -> bool {
    let requested = options.metric.as_deref().map(plain);
    let features = features(table);
    let is_score = |column: &Column| {
        let metric = plain(column.metric_name());
        let is_known = match features {
            0 => column.is_bare_metric() || column.cells.usual_magnitude() == 0,
            1 => column.is_bare_metric() && !is_in(AMBIGUOUS_METRICS, &metric),
            _ => false,
        };
        let mut models = named.iter().filter_map(|prediction| model_of(prediction));
        let name = words(&column.name);
        match column.role {
            Role::Metric => {
                is_known || requested == Some(metric) || models.any(|model| name.starts_with(&model))
            }
            _ => models.any(|model| name == model),
        }
    };
    let mut scores = table
        .columns
        .iter()
        .filter(|column| column.may_be_scores() && !named.contains(column));
    let are_requested = table.metric.is_some() || requested.as_deref() == Some("score");
    !options.is_regression() && (are_requested || scores.any(is_score))
}

/// The words of a column's name that name its model: `gpt2` for `gpt2_answer`, and none for `y_pred`.
pub(super) fn model_of(column: &Column) -> Option<Vec<String>> {
    let mut model = words(&column.name);
    model.pop_if(|last| is_bare_prediction(last));
    (!bare(&model).is_empty() && !is_bare_prediction(&column.name)).then_some(model)
}

/// Whether a column may hold the probabilities of a `named` prediction. If some are named themselves, no others are looked for.
fn accompanies(column: &Column, named: &[&Column], classes: &[String]) -> bool {
    let model = stem(column, classes);
    let is_own = model.is_empty()
        || named
            .iter()
            .any(|prediction| bare(&words(&prediction.name)) == model);
    let is_flag = column.cells.is_binary() && column.cells.words == 0;
    match named.iter().any(|prediction| is_fraction(prediction)) {
        true => is_own && has_word(column, PROBABILITY) && is_flag,
        false if has_word(column, PROBABILITY) => is_fraction(column) || is_flag,
        false => is_own && is_fraction(column),
    }
}

/// Names the `attributes` that could be predictions too.
fn note<'t>(
    table: &'t Table,
    target: &Target<'t>,
    named: &[&Column],
    attributes: &[&'t Column],
) -> Option<String> {
    let could_be_model = |column: &&Column| {
        let is_probability = is_fraction(column) && !target.is_numeric();
        is_probability || target.has_range_of(column) || target.has_values_of(table, column)
    };
    let candidates = Vec::from_iter(attributes.iter().copied().filter(could_be_model));
    (!candidates.is_empty()).then(|| {
        format!(
            "The predictions in {} are read from {}. These columns could hold predictions too, but are read as attributes of the \
             records: {}. To choose the models, name each with --prediction.",
            table.path.display(),
            list(&names_of(named)),
            list(&names_of(&candidates))
        )
    })
}
