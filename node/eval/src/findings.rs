//! Names the conditions under which a model fails, for local evaluations and leaderboards alike.

use fieldmark_fl::findings::{ConditionScore, ConditionScores};
use fieldmark_protocol::task::Conditions;
use fieldmark_results::Finding;

/// The findings in a model's `scores` under these conditions. `metric` is the display name of the per-record score.
#[must_use]
pub fn named_findings(scores: &ConditionScores, conditions: &Conditions, metric: &str) -> Vec<Finding> {
    let finding = |score: &ConditionScore| {
        Some(Finding {
            family: conditions.families.get(usize::from(score.family))?.name(),
            condition: conditions.level_name(score.family, score.level)?,
            share: score.share.to_f64(),
            is_share_minimum: score.is_share_minimum,
            metric: metric.to_owned(),
            value: score.value.to_f64(),
            lo: score.interval.low.to_f64(),
            hi: score.interval.high.to_f64(),
            overall: scores.overall.to_f64(),
        })
    };
    scores.findings.iter().filter_map(finding).collect()
}
