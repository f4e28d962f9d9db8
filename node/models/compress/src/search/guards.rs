//! Metrics of the registry that a variant must preserve besides its score.

use fieldmark_eval::MetricPlan;
use fieldmark_fl::registry::{Definition, Kind, Observation, Tally};
use fieldmark_results::MetricInfo;
use fieldmark_scorers::ACCURACY;
use serde::Serialize;

use super::Difference;

/// A variant beside its original by one metric.
#[derive(Debug, Clone, Serialize)]
pub struct Guard {
    #[serde(flatten)]
    pub metric: MetricInfo,
    pub original: f64,
    pub value: f64,
    /// Negative if the variant is worse. For an error in the target's unit, a point is 1% of the original's error.
    pub difference: Difference,
}

/// The requested metric, or else those that `evaluate` shows for a rare class. Accuracy is the score, which is always guarded.
pub(super) fn guarded(plan: &MetricPlan) -> Vec<&'static Definition> {
    let is_guarded = |metric: &&'static Definition| match plan.ranking {
        Some(ranking) => ranking == *metric && metric.name != ACCURACY.name,
        None => plan.setting.kind != Kind::Value && plan.shown.contains(metric),
    };
    plan.metrics().filter(is_guarded).collect()
}

/// What to know about the guards, given the original's observations.
///
/// # Errors
/// If the requested metric is undefined, so that it could not be guarded.
pub(super) fn notes(plan: &MetricPlan, original: &[(usize, Observation)]) -> anyhow::Result<Vec<String>> {
    let (metrics, defined) = (guarded(plan), compare(plan, original, original));
    let mut notes = if plan.ranking.is_none() {
        plan.notes()
    } else {
        Vec::new()
    };
    for metric in metrics
        .iter()
        .filter(|metric| defined.iter().all(|guard| guard.metric.name != metric.name))
    {
        let note = format!(
            "{} cannot be compared on these records; use more varied records",
            metric.title
        );
        anyhow::ensure!(plan.ranking.is_none(), note);
        notes.push(note);
    }
    if let (Some(class), Some(reason), false) = (
        &plan.summary.positive,
        &plan.summary.positive_reason,
        metrics.is_empty(),
    ) {
        notes.push(format!(
            "positive class: \"{class}\" ({reason}; change it with --positive)"
        ));
    }
    Ok(notes)
}

/// Compares observations of the same rows, each with the place of its record.
pub(super) fn compare(
    plan: &MetricPlan,
    variant: &[(usize, Observation)],
    original: &[(usize, Observation)],
) -> Vec<Guard> {
    let (mut tally, mut previous) = (Tally::new(plan.setting, guarded(plan), 2), None);
    for ((record, own), (_, other)) in variant.iter().zip(original) {
        if previous.replace(record) != Some(record) {
            tally.begin_record();
        }
        tally.add(&[*own, *other]);
    }
    let guard = |metric: &'static Definition| {
        let comparison = tally.compare(metric);
        let (value, original) = (comparison.estimate(0)?.value, comparison.estimate(1)?.value);
        let unit = if metric.range.1.is_finite() {
            1.0
        } else {
            original.abs()
        };
        let estimate = comparison.difference(0, 1).filter(|_| unit > 0.0)?.estimate;
        Some(Guard {
            metric: MetricInfo {
                conservative: comparison.is_conservative(),
                ..plan.describe(metric)
            },
            original,
            value,
            difference: Difference::of(estimate, unit, variant.len()),
        })
    };
    guarded(plan).into_iter().filter_map(guard).collect()
}
