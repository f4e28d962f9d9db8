//! The wording of local metrics, which the terminal and the HTML reports share.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use fieldmark_eval::conclusion::ranked;
pub use fieldmark_results::number::{estimate, number};
use fieldmark_results::{Curves, Evaluated, MetricInfo, MetricSummary, MetricValue};
use maud::{Html, html};

use crate::text;

/// What pooled results are, as a note above them.
pub const POOLED_NOTE: &str =
    "These figures ignore the sites, so a model can score well just by recognising the site.";

/// Its label, and its direction if lower is better.
#[must_use]
pub fn title(metric: &MetricInfo) -> String {
    let direction = if metric.lower_is_better {
        ", lower is better"
    } else {
        ""
    };
    format!("{}{direction}", metric.label)
}

/// What `per_person` is, given the requested metric.
#[must_use]
pub fn per_person_title(scoring: Option<&MetricSummary>) -> &'static str {
    match scoring.and_then(MetricSummary::ranking) {
        Some(metric) if metric.name != "accuracy" => "one row per person",
        _ => "mean over persons",
    }
}

/// How the two scores of records with persons differ; `None` without persons.
#[must_use]
pub fn persons_note(found: &Evaluated) -> Option<String> {
    // Weighted results have no score per person, and name the persons in `weights_note`.
    found.weighting.is_none().then_some(())?;
    Some(format!(
        "Scores and comparisons use all rows; their confidence intervals treat the rows of each person as dependent (persons: {}). \
         Under \"{}\" every person has the same weight, as on a leaderboard that takes one row of each.",
        text::count(found.persons?),
        per_person_title(found.scoring.as_ref())
    ))
}

/// How the results are weighted, to follow the words "weighted by"; `None` if they are not.
#[must_use]
pub fn weights_note(found: &Evaluated) -> Option<String> {
    let weighting = found.weighting.as_ref()?;
    let mut note = format!(
        "\"{}\": effective sample size {:.0} of {} records",
        weighting.column, weighting.effective_records, found.records
    );
    let zeros = weighting.zero_weight_records;
    note.extend((zeros > 0).then(|| format!(", {zeros} with weight 0")));
    note.extend(
        found
            .persons
            .map(|persons| format!("; the rows of each of {persons} persons count as dependent")),
    );
    Some(note + "; counts of records are unweighted")
}

/// The positive class with the reason for it, and the threshold, each with its heading.
#[must_use]
pub fn settings(scoring: &MetricSummary) -> Vec<(&'static str, String)> {
    let reason = scoring
        .positive_reason
        .as_ref()
        .map(|reason| format!(" ({reason}; change it with --positive)"));
    let positive = scoring.positive.as_ref().map(|class| {
        (
            "positive class",
            format!("\"{class}\"{}", reason.unwrap_or_default()),
        )
    });
    positive
        .into_iter()
        .chain(
            scoring
                .threshold
                .map(|threshold| ("threshold", threshold.to_string())),
        )
        .collect()
}

/// A table of metrics without confidence intervals.
#[derive(Debug)]
pub struct BreakdownTable {
    pub title: String,
    pub header: Vec<String>,
    pub rows: Vec<Vec<String>>,
}

/// The tables of the models' breakdowns: over all types, and for at most `types_max` of the most frequent.
#[must_use]
pub fn breakdown(found: &Evaluated, types_max: usize) -> Vec<BreakdownTable> {
    let (mut overall, mut types) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
    for model in ranked(found) {
        let Some(own) = &model.breakdown else { continue };
        overall.push((vec![model.name.clone()], &own.overall));
        for (name, one) in &own.types {
            let cells = vec![
                name.clone(),
                model.name.clone(),
                one.support.to_string(),
                one.predicted.to_string(),
            ];
            types
                .entry((Reverse(one.support), name))
                .or_default()
                .push((cells, &one.metrics));
        }
    }
    let title = match types.len() {
        all if all > types_max => {
            format!("The {types_max} most frequent of {all} types (--json and --html have all)")
        }
        _ => "By type".to_owned(),
    };
    let tables = [
        ("Over all types".to_owned(), &["model"][..], overall),
        (
            title,
            &["type", "model", "annotated", "predicted"][..],
            types.into_values().take(types_max).flatten().collect(),
        ),
    ];
    let tables = tables.into_iter().filter_map(|(title, first, rows)| {
        let names = BTreeSet::from_iter(
            rows.iter()
                .flat_map(|&(_, values)| values.keys().map(String::as_str)),
        );
        let rows = rows.into_iter().map(|(mut cells, values)| {
            cells.extend(names.iter().map(|name| {
                values
                    .get(*name)
                    .map_or_else(|| "–".to_owned(), |value| text::percent(*value))
            }));
            cells
        });
        let header = first
            .iter()
            .chain(&names)
            .map(|name| (*name).to_owned())
            .collect();
        (!names.is_empty()).then(|| BreakdownTable {
            title,
            header,
            rows: rows.collect(),
        })
    });
    tables.collect()
}

/// A model's name, metrics and curves.
pub(crate) type Column<'a> = (&'a str, &'a BTreeMap<String, MetricValue>, Option<&'a Curves>);

/// A table of all metrics, and the curves.
pub(crate) fn section(scoring: &MetricSummary, models: &[Column<'_>]) -> Html {
    let curves = Vec::from_iter(
        models
            .iter()
            .filter_map(|(name, _, curves)| Some((*name, (*curves)?))),
    );
    html! {
        p.note {
            "Each value has its own 95% confidence interval."
            @for (name, value) in settings(scoring) { " The " (name) " is " bdi { (value) } "." }
        }
        div.scroll.fit role="region" aria-label="Metrics" tabindex="0" {
            table.slices {
                thead { tr {
                    th.name scope="col" { "Metric" }
                    @for (name, ..) in models { th.number scope="col" { bdi { (name) } } }
                } }
                tbody {
                    @for metric in &scoring.metrics {
                        tr {
                            th.name scope="row" { bdi { (title(metric)) } }
                            @for (_, values, _) in models { td.number { (estimate(metric, values.get(&metric.name))) } }
                        }
                    }
                }
            }
        }
        @if !curves.is_empty() { (crate::curves::curves(&curves)) }
    }
}
