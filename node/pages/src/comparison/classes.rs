//! Scores by class and by slice: a row for each, a column for each model, shaded where much is wrong.

use std::collections::BTreeSet;

use fieldmark_results::{Evaluated, LocalScores, MetricInfo};
use maud::{Html, html};

use crate::{metrics, text};

/// Classes that are shown at once; the others are behind a click.
const SHOWN: usize = 20;
const SHADES: f64 = 5.0;

/// A row of the table.
struct Row<'a> {
    name: &'a str,
    records: Option<u64>,
    /// The metric, unless it is a percentage of which more is better.
    unshaded: Option<&'a MetricInfo>,
    /// By model.
    scores: Vec<Option<f64>>,
}

/// Classes, those on which models are worst first.
pub(super) fn section(found: &Evaluated, models: &[&LocalScores]) -> Html {
    let rows = found.classes.iter().map(|(class, records)| Row {
        name: class,
        records: Some(*records),
        unshaded: None,
        scores: models
            .iter()
            .map(|model| model.classes.get(class).copied())
            .collect(),
    });
    let mut rows: Vec<Row<'_>> = rows
        .filter(|row| row.scores.iter().any(Option::is_some))
        .collect();
    rows.sort_by(|a, b| mean(a).total_cmp(&mean(b)));
    let (shown, more) = rows.split_at(SHOWN.min(rows.len()));
    html! {
        @if !rows.is_empty() {
            section aria-labelledby="classes" {
                h2 #classes { "Accuracy by class" }
                p.note { "Worst class first. Darker cells have more errors." }
                (table(shown, models, "classes"))
                @if !more.is_empty() {
                    details {
                        summary { (text::plural(more.len() as u64, "more")) }
                        (table(more, models, "classes"))
                    }
                }
            }
        }
    }
}

/// Slices, where there are several.
pub(super) fn slices(models: &[&LocalScores], metric: &MetricInfo) -> Html {
    let unshaded = (!metric.percentage || metric.lower_is_better).then_some(metric);
    let names: BTreeSet<&String> = models.iter().flat_map(|model| model.slices.keys()).collect();
    let score = |model: &&LocalScores, name| model.slices.get(name).copied().flatten();
    let rows = names.into_iter().map(|name| Row {
        name,
        records: None,
        unshaded,
        scores: models.iter().map(|model| score(model, name)).collect(),
    });
    let rows: Vec<Row<'_>> = rows.collect();
    html! {
        @if rows.len() > 1 {
            section aria-labelledby="slices" {
                h2 #slices { "Slices" }
                p.note { "Metric: " (metrics::title(metric)) "." @if unshaded.is_none() { " Darker cells have more errors." } }
                (table(&rows, models, "slices"))
            }
        }
    }
}

fn mean(row: &Row<'_>) -> f64 {
    row.scores.iter().flatten().sum()
}

fn table(rows: &[Row<'_>], models: &[&LocalScores], labelled_by: &str) -> Html {
    let records = rows.iter().any(|row| row.records.is_some());
    html! {
        div.scroll.fit role="region" aria-labelledby=(labelled_by) tabindex="0" {
            table.slices {
                thead {
                    tr {
                        th.name scope="col" { "" }
                        @if records { th.number scope="col" { "Records" } }
                        @for model in models { th.number scope="col" { bdi { (model.name) } } }
                    }
                }
                tbody { @for row in rows { (line(row, records)) } }
            }
        }
    }
}

fn line(row: &Row<'_>, records: bool) -> Html {
    html! {
        tr {
            th.name scope="row" { bdi { (row.name) } }
            @if records { td.number { (row.records.map_or_else(String::new, text::count)) } }
            @for score in &row.scores {
                @match (score, row.unshaded) {
                    (Some(score), Some(metric)) => td.number { (metrics::number(metric, *score)) },
                    (Some(score), None) => td class={ "number " (shade(*score)) } { (text::percent(*score)) },
                    (None, _) => td.number.unknown { "–" },
                }
            }
        }
    }
}

/// From `shade-0`, which is none, to `shade-5` where all is wrong.
fn shade(score: f64) -> String {
    format!("shade-{:.0}", ((1.0 - score) * SHADES).clamp(0.0, SHADES))
}
