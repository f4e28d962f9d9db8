//! The rule that gives verdicts on a version's conditions, for private sums and for local rows, and the paired test of the latter.

use std::collections::BTreeSet;

use fieldmark_fl::findings::{Gain, Remainder, Shortfall};
use fieldmark_fl::interval::Micro;
use fieldmark_fl::normal::Z95;
use fieldmark_fl::registry::MAE;
use fieldmark_protocol::task::ConditionFamily;
use fieldmark_results::{ConditionChange, ConditionVerdict, ConditionsTested, MetricValue, Verdicts};

use super::reservoir::{Partition, RowSet};
use super::search::{Search, Segment, threshold};
use super::{ByCondition, ModelFindings};
use crate::LabelMargins;

/// One tail of the true classes together, and of all other conditions: 5% in all. Many columns then cannot hide a class's loss.
const TAIL: f64 = 0.0125;

/// A condition under which a version and its parent were scored on the same records.
#[derive(Debug, Clone)]
pub struct PairedCondition {
    pub name: String,
    pub is_class: bool,
    /// Whether it is a finding of the parent.
    pub was_finding: bool,
    /// Whether it is a finding of the version.
    pub is_finding: bool,
    /// Positive in favour of the version; `None` if there are too few records.
    pub gain: Option<Gain>,
}

impl PairedCondition {
    /// A change is significant from `z` standard errors. A finding that appears only because the rest gained more has no verdict.
    fn verdict(&self, z: f64) -> Option<ConditionVerdict> {
        let is_worse = self.gain.is_some_and(|gain| gain.value < -z * gain.deviation);
        let is_better = self.gain.is_some_and(|gain| gain.value > z * gain.deviation);
        match (self.was_finding, self.is_finding) {
            (false, true) if is_worse => Some(ConditionVerdict::New),
            _ if is_worse => Some(ConditionVerdict::Worse),
            (true, false) if is_better => Some(verdict_after_gain(self.gain?.shortfall.remainder())),
            (true, _) => Some(ConditionVerdict::Remaining),
            (false, true) if !is_better => Some(ConditionVerdict::Undecided),
            (false, _) => None,
        }
    }
}

/// The verdict on a parent's finding under which its version is significantly better.
#[must_use]
pub fn verdict_after_gain(remainder: Remainder) -> ConditionVerdict {
    match remainder {
        Remainder::Gone => ConditionVerdict::Fixed,
        Remainder::Uncertain => ConditionVerdict::Improved,
        Remainder::Significant => ConditionVerdict::Remaining,
    }
}

/// The verdicts, corrected for the number of conditions; `None` if there are none. Of conditions with one name, the first counts.
#[must_use]
pub fn verdicts(
    parent: &str,
    tested: &ConditionsTested,
    mut conditions: Vec<PairedCondition>,
) -> Option<Verdicts> {
    let mut names = BTreeSet::new();
    conditions.retain(|one| names.insert(one.name.clone()));
    let [of_classes, of_inputs] = [true, false].map(|is_class| {
        let compared = conditions
            .iter()
            .filter(|one| one.is_class == is_class && one.gain.is_some());
        threshold(TAIL, compared.count())
    });
    let judged = |one: &PairedCondition| {
        let z = if one.is_class { of_classes } else { of_inputs };
        Some(ConditionChange {
            verdict: one.verdict(z)?,
            condition: one.name.clone(),
            change: one.gain.map(|gain| change(gain, z, tested)),
        })
    };
    // A brief result names the first few, so significant changes lead, a class that got worse first. Those without figures are last.
    conditions.sort_by_key(|one| (one.gain.is_none(), one.was_finding || !one.is_class));
    let mut conditions = Vec::from_iter(conditions.iter().filter_map(judged));
    conditions.sort_by_key(|one| {
        one.change
            .is_none_or(|change| (change.lo..=change.hi).contains(&0.0))
    });
    (!conditions.is_empty()).then(|| Verdicts {
        parent: parent.to_owned(),
        metric: tested.metric.clone(),
        in_target_units: tested.in_target_units,
        conditions,
    })
}

/// A gain as the change of the metric, within its range. With capped errors, a gain is a fraction of the cap.
fn change(gain: Gain, z: f64, tested: &ConditionsTested) -> MetricValue {
    let value = if tested.in_target_units {
        0.0 - gain.value
    } else {
        gain.value
    };
    let [value, lo, hi] = [0.0, -z, z]
        .map(|steps| value + steps * gain.deviation)
        .map(|end| match tested.error_cap {
            None if tested.in_target_units => end,
            cap => Micro::from_f64(end.clamp(-1.0, 1.0) * cap.unwrap_or(1.0)).to_f64(),
        });
    MetricValue { value, lo, hi }
}

impl ByCondition {
    /// The verdicts on a model whose parent is among the others.
    pub(super) fn verdicts(
        &self,
        model: usize,
        found: &[ModelFindings],
        inputs: &[Vec<Partition>],
        margins: &LabelMargins,
    ) -> Option<Verdicts> {
        let parent = (*self.plan.parents.get(model)?)?;
        let [before, now] = [found.get(parent)?, found.get(model)?];
        let tested = now.tested.as_ref()?;
        let search = Search::new(&self.sample, inputs, model, self.is_regression);
        let outcomes = self.sample.outcomes(parent);
        let metric = if self.is_regression {
            MAE.name
        } else {
            self.plan.score.as_str()
        };
        let widened = |gain: Gain| {
            let margin = Z95 * gain.deviation;
            let (_, widened) = margins.difference(metric, tested.overall, 0.0, (-margin, margin));
            let factor = (widened / margin).max(1.0);
            Gain {
                deviation: factor * gain.deviation,
                shortfall: Shortfall {
                    deviation: factor * gain.shortfall.deviation,
                    ..gain.shortfall
                },
                ..gain
            }
        };
        let classes = ConditionFamily::Classes(self.plan.classes.clone());
        let paired = |segment: &Segment, was_finding, is_finding| PairedCondition {
            name: segment.name.clone(),
            is_class: segment.family == classes.name(),
            gain: search.gain(&segment.rows, &outcomes, tested.overall).map(widened),
            was_finding,
            is_finding,
        };
        let mut conditions = Vec::from_iter(
            before
                .segments
                .iter()
                .map(|own| paired(own, true, now.segments.iter().any(|later| later.is_part_of(own)))),
        );
        conditions.extend(now.segments.iter().map(|own| {
            paired(
                own,
                false,
                !before.segments.iter().any(|earlier| own.is_part_of(earlier)),
            )
        }));
        for code in 0..self.plan.classes.len() {
            let class = Segment {
                family: classes.name(),
                name: classes.run_name(code, code).unwrap_or_default(),
                rows: RowSet::of(self.sample.rows.iter().map(|row| row.class == Some(code))),
            };
            conditions.push(paired(&class, false, false));
        }
        for partition in inputs.iter().filter_map(|partitions| partitions.first()) {
            let levels = (0..partition.levels.len()).filter_map(|at| Segment::new(partition, at, at));
            conditions.extend(levels.map(|level| paired(&level, false, false)));
        }
        verdicts(self.models.get(parent)?, tested, conditions)
    }
}
