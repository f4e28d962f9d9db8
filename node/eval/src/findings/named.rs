//! Scores by condition from a private sum, with the task's names and in the unit that a reader expects.

use fieldmark_fl::findings::{ConditionScore, ConditionScores, Direction};
use fieldmark_fl::interval::Micro;
use fieldmark_protocol::task::{ConditionFamily, Extra, LossEncoding};
use fieldmark_results::{ConditionsTested, ErrorDirection, Finding, ScoredCondition};

/// The findings in a model's `scores` in a task. `metric` is the display name of the per-record score.
#[must_use]
pub fn named_findings(scores: &ConditionScores, extra: &Extra, metric: &str) -> Vec<Finding> {
    let cap = error_cap(extra);
    let finding = |score: &ConditionScore| {
        let named = named_score(score, extra)?;
        let direction = score.direction.map(|direction| match (direction, cap) {
            (Direction::Under, None) => ErrorDirection::MissedPositives,
            (Direction::Over, None) => ErrorDirection::FalseAlarms,
            (Direction::Under, Some(_)) => ErrorDirection::TooLow,
            (Direction::Over, Some(_)) => ErrorDirection::TooHigh,
        });
        let classes = direction.and(extra.conditions.binary_classes());
        Some(Finding {
            family: named.family,
            condition: named.condition,
            share: named.share,
            is_share_minimum: named.is_share_minimum,
            metric: metric_name(metric, cap),
            in_target_units: cap.is_some(),
            value: named.value,
            lo: named.lo,
            hi: named.hi,
            overall: shown(scores.overall, cap),
            direction,
            positive: classes.map(|[_, positive]| positive.to_owned()),
        })
    };
    scores.findings.iter().filter_map(finding).collect()
}

/// What a task tested, with a model's score under each condition.
#[must_use]
pub fn conditions_tested(scores: &ConditionScores, extra: &Extra, metric: &str) -> ConditionsTested {
    let conditions = &extra.conditions;
    let cap = error_cap(extra);
    let undetected = scores.estimates.iter().find(|score| {
        let family = conditions.families.get(usize::from(score.family));
        family.and_then(ConditionFamily::undetected_level) == Some(score.level.into())
    });
    // Nothing can be found in a family unless one level and the rest both have enough records.
    let mut families = Vec::new();
    let mut unscored = Vec::new();
    for (index, family) in (0..=u8::MAX).zip(&conditions.families) {
        match scores
            .estimates
            .iter()
            .any(|score| score.family == index && score.gap.is_some())
        {
            true => families.push(family.name()),
            false => unscored.extend(family.column().map(str::to_owned)),
        }
    }
    ConditionsTested {
        metric: metric_name(metric, cap),
        in_target_units: cap.is_some(),
        error_cap: cap,
        overall: shown(scores.overall, cap),
        families,
        untested_count: unscored.len() + conditions.untested_count as usize,
        untested_columns: [unscored, conditions.untested.clone()].concat(),
        pairs: 0,
        outputs: scores
            .outputs
            .as_ref()
            .map(|outputs| match conditions.families.first() {
                Some(ConditionFamily::Classes(classes)) => super::outputs::named(outputs, classes, &[]),
                _ => super::outputs::named(outputs, &[], &conditions.entity_types),
            }),
        undetected_language_share: undetected.map(|score| score.share.to_f64()),
        scores: Vec::from_iter(
            scores
                .estimates
                .iter()
                .filter_map(|score| named_score(score, extra)),
        ),
    }
}

/// One condition's name and score; `None` if the task has no such condition.
#[must_use]
pub fn named_score(score: &ConditionScore, extra: &Extra) -> Option<ScoredCondition> {
    let family = extra.conditions.families.get(usize::from(score.family))?;
    let ends = [score.value, score.interval.low, score.interval.high];
    let [value, one, other] = ends.map(|end| shown(end, error_cap(extra)));
    Some(ScoredCondition {
        family: family.name(),
        condition: family.run_name(score.level.into(), score.last().into())?,
        class: match family {
            ConditionFamily::Classes(names) => names.get(usize::from(score.level)).cloned(),
            ConditionFamily::TrueClass(groups) => groups
                .get(usize::from(score.level))
                .filter(|group| group.len() == 1)
                .map(|group| group.concat()),
            _ => None,
        },
        share: score.share.to_f64(),
        is_share_minimum: score.is_share_minimum,
        value,
        lo: one.min(other),
        hi: one.max(other),
    })
}

/// The absolute error, in the target's units, at which a regressor's score under a condition is 0.
#[must_use]
pub fn error_cap(extra: &Extra) -> Option<f64> {
    let LossEncoding::Residual { scale_micro } = extra.conditions.loss else {
        return None;
    };
    let (low, high) = extra.target_range?.ends();
    Some(Micro::from_f64(Micro(scale_micro.into()).to_f64() * (high - low)).to_f64())
}

fn metric_name(metric: &str, cap: Option<f64>) -> String {
    cap.map_or(metric, |_| "capped mean absolute error").to_owned()
}

/// Errors are rounded like every other number on a leaderboard.
fn shown(score: Micro, cap: Option<f64>) -> f64 {
    cap.map_or(score, |cap| Micro::from_f64((1.0 - score.to_f64()) * cap))
        .to_f64()
}
