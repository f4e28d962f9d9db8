//! Which columns of a table hold the scores that are compared, and whether they are models or metrics.

use super::columns::{Column, magnitude, names_of};
use super::names::{Role, is_bare_prediction, is_generic, plain};
use super::{Table, TableProblem, generic_metric};
use crate::error::ScoresError;
use crate::metric::{Choice, Wanted};
use crate::scale::Scale;

/// Columns of scores, one for each model.
pub(super) struct Scores<'t> {
    pub(super) columns: Vec<&'t Column>,
    /// `None` if the table does not name the metric.
    pub(super) metric: Option<String>,
    /// Metrics that were not chosen.
    pub(super) alternatives: Vec<&'t Column>,
    pub(super) note: Option<String>,
}

/// Finds the scores. `requested` selects a metric, or names it if the columns are models.
pub(super) fn find<'t>(
    table: &'t Table,
    requested: Option<&str>,
    scale: Option<Scale>,
) -> Result<Scores<'t>, ScoresError> {
    let mut columns: Vec<&Column> = table.columns.iter().filter(|c| c.may_be_scores()).collect();
    if columns.is_empty() {
        return Err(table.without_scores());
    }
    if table.with(Role::Model).is_some() {
        // Unknown large numbers could be the score, unless another column clearly is.
        let is_score = |column: &&Column| {
            column.cells.usual_magnitude() < 2 && (column.metric.is_some() || column.cells.is_binary())
        };
        if columns.iter().any(is_score) && scale.is_none() {
            columns.retain(|column| column.metric.is_some() || column.cells.usual_magnitude() < 2);
        }
        return by_metric(table, columns, requested, |column| &column.name);
    }
    if !columns.iter().any(|column| column.is_bare_metric()) {
        keep_one_scale(&mut columns, scale).map_err(|problem| table.error(problem))?;
    }
    let unnamed = columns.iter().filter(|column| column.metric.is_none()).count();
    let mut metrics: Vec<String> = (columns.iter())
        .filter_map(|column| Some(plain(&column.metric.as_ref()?.name)))
        .collect();
    metrics.sort_unstable();
    metrics.dedup();
    let has_bare = columns.iter().any(|column| column.is_bare_metric());
    let has_one_metric = metrics.len() <= 1 && (!has_bare || unnamed == 0);
    let are_models = match requested {
        Some(name) if metrics.contains(&plain(name)) => has_one_metric,
        Some(name) if has_one_metric => {
            unnamed > 0 || metrics.iter().all(|name| is_generic(name)) || is_generic(name)
        }
        Some(name) => unnamed > 1 || (unnamed == 1 && is_generic(name)),
        None => {
            // One response for each row means one model, whose columns are metrics.
            let has_response = (table.columns.iter())
                .any(|column| column.role == Role::Prediction && is_bare_prediction(&column.name));
            if unnamed > 1 && (has_bare || has_response) {
                return Err(table.error(models_or_metrics(&columns)));
            }
            has_one_metric
        }
    };
    if !are_models {
        let mut scores = by_metric(table, columns, requested, Column::metric_name)?;
        scores.metric = scores
            .metric
            .filter(|name| requested.is_some() || !is_generic(name));
        return Ok(scores);
    }
    let own = columns.first().map(|column| column.metric_name());
    let own = own.filter(|name| unnamed == 0 && !is_generic(name));
    Ok(Scores {
        metric: requested.or(own).map(str::to_owned),
        columns,
        alternatives: Vec::new(),
        note: None,
    })
}

/// The refusal for columns that could be either.
pub(super) fn models_or_metrics(columns: &[&Column]) -> TableProblem {
    let usual = generic_metric(columns.iter().copied());
    let is_free = |name: &&str| columns.iter().all(|column| plain(column.metric_name()) != *name);
    TableProblem::ModelsOrMetrics {
        columns: names_of(columns),
        generic: [usual, "score"].into_iter().find(is_free).unwrap_or("scores"),
    }
}

/// Keeps the columns of one metric.
fn by_metric<'t>(
    table: &Table,
    columns: Vec<&'t Column>,
    requested: Option<&str>,
    metric: fn(&Column) -> &str,
) -> Result<Scores<'t>, ScoresError> {
    let (chosen, note) = choose(
        table,
        columns.iter().map(|column| metric(column)),
        requested.into(),
    )?;
    let (columns, alternatives) =
        (columns.into_iter()).partition(|column| plain(metric(column)) == plain(&chosen));
    Ok(Scores {
        columns,
        metric: Some(chosen),
        alternatives,
        note,
    })
}

/// Chooses a metric, and returns it with a note about the others. The order of columns is arbitrary, so it decides
/// nothing between metrics of which none stands out.
pub(super) fn choose<'n>(
    table: &Table,
    metrics: impl Iterator<Item = &'n str>,
    wanted: Wanted<'_>,
) -> Result<(String, Option<String>), ScoresError> {
    let requested = wanted.metric;
    let mut known: Vec<&str> = Vec::new();
    for name in metrics {
        if !known.iter().any(|other| plain(other) == plain(name)) {
            known.push(name);
        }
    }
    let is_main = |name: &str| is_generic(name) || ["pass", "passed", "success"].contains(&&*plain(name));
    known.sort_by_key(|name| !is_main(name));
    let spelled = |name| {
        known
            .iter()
            .copied()
            .find(|other| plain(other) == plain(name))
            .unwrap_or(name)
    };
    let mut choice = Choice::new(Wanted {
        metric: requested.map(spelled),
        ..wanted
    });
    let chosen = choice
        .of(&table.path, known.iter().copied())?
        .unwrap_or_default()
        .to_owned();
    let usable = choice.usable();
    if requested.is_none() && usable.len() > 1 && !is_main(&chosen) && !crate::metric::says_right(&chosen) {
        return Err(table.error(TableProblem::SeveralMetrics(usable)));
    }
    Ok((chosen, choice.note()))
}

/// Drops unknown columns of numbers too large to be scores, unless they could share a scale with the others and thereby change
/// their scores. Any other column on another scale could be a model, and is refused.
fn keep_one_scale(columns: &mut Vec<&Column>, scale: Option<Scale>) -> Result<(), TableProblem> {
    if let Some(scale) = scale {
        let limit = magnitude(scale.high.abs().max(scale.low.abs())).max(1);
        if columns
            .iter()
            .any(|column| column.cells.usual_magnitude() <= limit)
        {
            columns.retain(|column| column.metric.is_some() || column.cells.usual_magnitude() <= limit);
        }
        return Ok(());
    }
    let is_constant =
        |column: &Column| [column.cells.zeros, column.cells.ones].contains(&column.cells.scores);
    let of = |size: usize| {
        columns
            .iter()
            .copied()
            .filter(move |c| c.cells.usual_magnitude() == size)
    };
    let usual = match (of(0).filter(|column| !is_constant(column)).count(), of(1).count()) {
        (0, 0) if of(0).next().is_none() => return Ok(()),
        (0, 1) if of(0).next().is_some() && of(1).all(|column| column.cells.highest > 10.0) => 0,
        (unit, medium) => usize::from(medium > unit),
    };
    // A model may get the lowest grade throughout.
    let fits = |column: &Column| {
        let sizes = column.cells.usual_magnitude()..=magnitude(column.cells.highest);
        column.metric.is_some() || sizes.contains(&usual) || is_constant(column)
    };
    let stray = columns
        .iter()
        .copied()
        .find(|column| !fits(column) && column.cells.usual_magnitude() < 2);
    if let (Some(stray), Some(kept)) = (stray, of(usual).next()) {
        let (unit, other) = if usual == 0 { (kept, stray) } else { (stray, kept) };
        return Err(TableProblem::MixedScales {
            unit: unit.name.clone(),
            other: other.name.clone(),
            highest: other.cells.highest,
        });
    }
    let large = columns.iter().find(|column| !fits(column));
    if let (Some(large), Some(kept)) = (large, of(1).next()) {
        return Err(TableProblem::LargeNumbers {
            large: large.name.clone(),
            highest: large.cells.highest,
            other: kept.name.clone(),
        });
    }
    columns.retain(|column| fits(column));
    Ok(())
}
