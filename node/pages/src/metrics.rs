//! The wording of local metrics, which the terminal and the HTML reports share.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use fieldmark_results::{
    Compared, Curves, Evaluated, IMBALANCED_MAJORITY, LocalScores, MetricInfo, MetricSummary, MetricValue,
};
use maud::{Markup, html};

use crate::text;

mod sites;

pub use sites::{POOLED_NOTE, within_sites};

/// What replaces the verdict if [`is_unranked`].
const UNRANKED: &str =
    "The labels are imbalanced, so accuracy alone names no winner; choose a ranking metric with --metric.";

/// Whether several models would be ranked by accuracy on imbalanced labels, without the user having asked for that.
#[must_use]
pub fn is_unranked(found: &Evaluated) -> bool {
    let is_imbalanced = found
        .baseline
        .as_ref()
        .is_some_and(|baseline| (IMBALANCED_MAJORITY..1.0).contains(&baseline.score));
    found.models.len() > 1
        && found.scoring.as_ref().map_or(is_imbalanced, |scoring| {
            scoring.imbalanced && scoring.ranked_by.is_none()
        })
}

/// The metric of the overall scores. `title` names a score that is not in the registry.
#[must_use]
pub fn headline(found: &Evaluated, title: &str) -> MetricInfo {
    let is_regression = found
        .models
        .iter()
        .any(|model| model.mean_absolute_error.is_some());
    let overall = found.models.iter().find_map(|model| model.overall.as_ref());
    let known = found
        .scoring
        .as_ref()
        .and_then(|scoring| scoring.ranking().or_else(|| scoring.metric(&overall?.metric)));
    known.cloned().unwrap_or_else(|| MetricInfo {
        label: if is_regression { "R²" } else { title }.to_owned(),
        percentage: !is_regression,
        ..MetricInfo::default()
    })
}

/// The models, best first, which is within sites if there are any; in the given order if [`is_unranked`].
#[must_use]
pub fn ranked(found: &Evaluated) -> Vec<&LocalScores> {
    let (mut models, metric) = (Vec::from_iter(&found.models), headline(found, ""));
    let merit = |model: &LocalScores| merit(&metric, model.overall.as_ref().map(|overall| overall.value));
    if let Some(sites) = &found.sites {
        models.sort_by_key(|model| sites.scores.iter().position(|score| score.model == model.name));
    } else if !is_unranked(found) {
        models.sort_by(|a, b| a.ranks.cmp(&b.ranks).then(merit(b).total_cmp(&merit(a))));
    }
    models
}

fn merit(metric: &MetricInfo, value: Option<f64>) -> f64 {
    value.map_or(f64::NEG_INFINITY, |value| {
        if metric.lower_is_better { -value } else { value }
    })
}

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

/// A value of a metric. Errors may be tiny in the unit of the data.
#[must_use]
pub fn number(metric: &MetricInfo, value: f64) -> String {
    match (metric.percentage, metric.lower_is_better) {
        (true, _) => text::percent(value),
        (_, true) if value != 0.0 && value.abs() < 0.001 => format!("{value:.3e}"),
        (_, true) => format!("{value:.4}"),
        (_, false) => format!("{value:.3}"),
    }
}

/// `83.0% [70.1, 91.2]`, or a dash.
#[must_use]
pub fn estimate(metric: &MetricInfo, found: Option<&MetricValue>) -> String {
    let Some(found) = found else {
        return "–".to_owned();
    };
    let [lo, hi] = [found.lo, found.hi].map(|end| number(metric, end).replace('%', ""));
    format!("{} [{lo}, {hi}]", number(metric, found.value))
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

/// The comparisons within sites, by the requested metric, or by those that replace accuracy. `None` if the default verdict applies.
#[must_use]
pub fn verdicts(found: &Evaluated) -> Option<Vec<String>> {
    if let Some(lines) = sites::verdicts(found) {
        return Some(lines);
    }
    if !is_unranked(found) {
        return Some(comparisons(found, found.scoring.as_ref()?.ranking()?));
    }
    let shown = found
        .scoring
        .iter()
        .flat_map(|scoring| &scoring.metrics)
        .filter(|metric| metric.shown);
    let closest = shown.filter_map(|metric| comparisons(found, metric).into_iter().next());
    Some(std::iter::once(UNRANKED.to_owned()).chain(closest).collect())
}

/// The best model by a metric against each other one, the closest first.
pub(crate) fn comparisons(found: &Evaluated, metric: &MetricInfo) -> Vec<String> {
    let models = (0_u64..).zip(&found.models);
    let merits = models.clone().map(|(at, model)| {
        (
            at,
            merit(metric, model.metrics.get(&metric.name).map(|own| own.value)),
        )
    });
    let best = merits.max_by(|a, b| a.1.total_cmp(&b.1)).map_or(0, |(at, _)| at);
    let name = |at: u64| {
        models
            .clone()
            .find(|(own, _)| *own == at)
            .map_or("", |(_, model)| model.name.as_str())
    };
    let method = if metric.conservative {
        "conservative comparison: this metric has no paired interval"
    } else {
        "paired comparison"
    };
    let sentence = |pair: &Compared| {
        let (label, better, worse) = (&metric.label, name(pair.better), name(pair.worse));
        if pair.lo > 0.0 {
            let by = MetricValue {
                value: pair.difference,
                lo: pair.lo,
                hi: pair.hi,
            };
            let by = estimate(metric, Some(&by)).replace('%', " points");
            return format!("{label}: {better} is significantly better than {worse}, by {by} ({method})");
        }
        let more = match pair.records_needed {
            _ if metric.conservative => format!(" ({method})"),
            Some(needed) if needed > found.records => format!("; about {} records needed", rounded(needed)),
            _ => String::new(),
        };
        format!("{label}: no significant difference between {better} and {worse}{more}")
    };
    let mut pairs = Vec::from_iter(
        metric
            .comparisons
            .iter()
            .filter(|pair| [pair.better, pair.worse].contains(&best)),
    );
    pairs.sort_by(|a, b| a.difference.total_cmp(&b.difference));
    pairs.into_iter().map(sentence).collect()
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

/// Rounded up to two significant digits.
#[must_use]
pub fn rounded(number: u64) -> u64 {
    let unit = 10_u64.pow(number.max(1).ilog10().saturating_sub(1));
    number.div_ceil(unit).saturating_mul(unit)
}

/// A model's name, metrics and curves.
pub(crate) type Column<'a> = (&'a str, &'a BTreeMap<String, MetricValue>, Option<&'a Curves>);

/// A table of all metrics, and the curves.
pub(crate) fn section(scoring: &MetricSummary, models: &[Column<'_>]) -> Markup {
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
