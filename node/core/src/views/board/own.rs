//! One contributor's exact scores beside those of the others, whose sum is the released one without that contributor's report.
//!
//! The two have no record in common, so their confidence intervals combine as independent ones (Newcombe 1998).

use fieldmark_api::boards::{Estimate, score_label};
use fieldmark_api::challenges::{Included, OwnScore, OwnScores, ScoreScope};
use fieldmark_eval::{conditions_tested, named_score};
use fieldmark_fl::board::{ModelScores, is_lower_better};
use fieldmark_fl::findings::{self, ConditionScore, FALSE_FINDING_RATE, Gap};
use fieldmark_fl::interval::{Release, Score};
use fieldmark_fl::normal::{Z95, upper_quantile};
use fieldmark_fl::schema::{Measurement, Schema};
use fieldmark_ledger::batch::Phase;
use fieldmark_ledger::board::BoardInputs;
use fieldmark_protocol::task::Statistics;
use fieldmark_results::number::significant;
use fieldmark_results::{MetricValue, Warning};

use super::findings::record_score;
use super::{model_name, noisy_sum, release};
use crate::aggregation::params::schema_params;
use crate::aggregation::reveal;
use crate::specs::challenges::ranking;

/// `None` unless the window has a result, and `sums` is a measurement of its task. A regressor's own scores are the `unclipped` ones,
/// by slice and then by model.
pub(crate) fn scores(
    inputs: &BoardInputs,
    sums: Vec<u64>,
    unclipped: &[Vec<Option<Estimate>>],
    included: &Included,
    warnings: Vec<Warning>,
) -> Option<OwnScores> {
    let task = &inputs.task.task;
    let schema = Schema::new(&schema_params(task)).ok()?;
    let measurement = Measurement::new(&schema, sums).ok()?;
    let own = schema.release(&measurement);
    let mut groups =
        reveal::group_sums(task, &inputs.batch).filter(|_| inputs.batch.phase == Phase::Released)?;
    if task.is_per_site() {
        let site = usize::try_from(included.group?).ok()?.checked_sub(1);
        let site = site.filter(|site| *site < groups.len())?;
        groups.remove(site);
    } else {
        groups.push(own.iter().map(|sum| -sum).collect());
    }
    let sides = Sides {
        statistics: &task.statistics,
        own: Release::with_noise(&schema, &own, 0).ok()?,
        all: noisy_sum(task, &inputs.batch)?,
        others: release(task, &schema, &groups).ok()?,
    };
    let mut scores = Vec::new();
    for (model, id) in (0..).zip(task.statistics.models()) {
        let name = model_name(inputs, &id);
        let mut rows = sides.by_slice(model, &name);
        rows.extend(sides.by_condition(model, &name).unwrap_or_default());
        // The others' errors are clipped, so only the report's sums can be tested against them.
        mark_worse(&mut rows);
        let of_model = unclipped.iter().map(|slice| *slice.get(usize::from(model))?);
        unclip(&mut rows, &Vec::from_iter(of_model));
        if ranking::is_clipped(&warnings) {
            let means = rows.iter_mut().filter(|row| row.scope != ScoreScope::Condition);
            means.for_each(|row| row.metric += "; the others' errors are clipped");
        }
        scores.append(&mut rows);
    }
    Some(OwnScores {
        challenge: inputs.challenge.id,
        name: inputs.challenge.challenge.name.clone(),
        records: measurement.records(),
        other_contributors: included.count.saturating_sub(1),
        scores,
        warnings,
    })
}

struct Sides<'t> {
    statistics: &'t Statistics,
    own: Release,
    others: Release,
    all: Release,
}

impl Sides<'_> {
    /// The field score, and that of each of several slices.
    fn by_slice(&self, model: u16, name: &str) -> Vec<OwnScore> {
        let Statistics { extra, slices, .. } = self.statistics;
        let metric = ranking::describe(extra)
            .map_or_else(|| score_label(extra.metric()).to_owned(), |metric| metric.label);
        let row = |scope, condition: &str, own: Score, others: Score| OwnScore {
            model: name.to_owned(),
            scope,
            condition: condition.to_owned(),
            metric: metric.clone(),
            lower_is_better: is_lower_better(&self.own),
            own: estimate(own),
            others: estimate(others),
            ..OwnScore::default()
        };
        let [own, others] = [&self.own, &self.others].map(|side| ModelScores::of(side, model));
        let mut rows = vec![row(ScoreScope::Overall, "overall", own.field, others.field)];
        if slices.len() > 1 {
            let named = slices.iter().zip(own.slices).zip(others.slices);
            rows.extend(named.map(|((slice, own), others)| row(ScoreScope::Slice, slice, own, others)));
        }
        rows
    }

    /// The findings of the leaderboard and of this contributor, then every other condition with a score of this contributor.
    fn by_condition(&self, model: u16, name: &str) -> Option<Vec<OwnScore>> {
        let extra = &self.statistics.extra;
        let own = findings::of_release(&self.own, model)?;
        let others = findings::of_release(&self.others, model);
        let weaknesses = findings::of_release(&self.all, model)
            .map(|all| all.findings)
            .unwrap_or_default();
        let tested = conditions_tested(&own, extra, record_score(extra));
        let cap = tested
            .error_cap
            .map(|cap| format!(" (cap: {})", significant(cap, 3)));
        let value = |score: &ConditionScore| {
            named_score(score, extra).map(|named| MetricValue {
                value: named.value,
                lo: named.lo,
                hi: named.hi,
            })
        };
        let mut seen = std::collections::BTreeSet::new();
        let mut rows = Vec::new();
        for (at, condition) in weaknesses
            .iter()
            .chain(&own.findings)
            .chain(&own.estimates)
            .enumerate()
        {
            if !seen.insert((condition.family, condition.level, condition.last())) {
                continue;
            }
            let here = own.matching(condition);
            let elsewhere = others.as_ref().and_then(|others| others.matching(condition));
            let is_finding = at < weaknesses.len() + own.findings.len();
            rows.push(OwnScore {
                model: name.to_owned(),
                scope: ScoreScope::Condition,
                condition: named_score(condition, extra)?.condition,
                metric: format!("{}{}", tested.metric, cap.as_deref().unwrap_or_default()),
                lower_is_better: tested.in_target_units,
                own: here.and_then(value),
                others: elsewhere.and_then(value),
                is_finding,
                is_worse: false,
                is_shared_weakness: is_finding
                    && [here, elsewhere]
                        .into_iter()
                        .all(|side| is_weak(side.and_then(|score| score.gap), own.tested)),
            });
        }
        Some(rows)
    }
}

/// Whether one side alone confirms a finding. Its records helped to select that finding, so the correction covers all conditions.
fn is_weak(gap: Option<Gap>, conditions: u32) -> bool {
    let threshold = upper_quantile(FALSE_FINDING_RATE / f64::from(conditions.max(1)));
    gap.is_some_and(|gap| gap.value.to_f64() < -threshold * gap.deviation.to_f64())
}

fn estimate(score: Score) -> Option<MetricValue> {
    let interval = score.full()?;
    Some(MetricValue {
        value: score.value()?.to_f64(),
        lo: interval.low.to_f64(),
        hi: interval.high.to_f64(),
    })
}

/// Replaces the overall score, which is the mean over slices, and those of the slices.
fn unclip(rows: &mut [OwnScore], slices: &[Option<Estimate>]) {
    let mean = |slices: &[Option<Estimate>]| {
        let found = slices.iter().copied().collect::<Option<Vec<_>>>();
        let found = found.filter(|found| !found.is_empty())?;
        let of = |end: fn(&Estimate) -> f64| found.iter().map(end).sum::<f64>() / found.len() as f64;
        Some(MetricValue {
            value: of(|one| one.value.to_f64()),
            lo: of(|one| one.lo.to_f64()),
            hi: of(|one| one.hi.to_f64()),
        })
    };
    let rows = rows.iter_mut().filter(|row| row.scope != ScoreScope::Condition);
    for (row, slices) in rows.zip(std::iter::once(slices).chain(slices.chunks(1))) {
        row.own = mean(slices).or(row.own);
    }
}

/// Tests the rows of one model, one-sided. The overall score has half of the error rate, and the other rows share the rest.
fn mark_worse(rows: &mut [OwnScore]) {
    let parts = rows.len().saturating_sub(1) as f64;
    for row in rows {
        let tests = if row.scope == ScoreScope::Overall {
            1.0 + parts.min(1.0)
        } else {
            2.0 * parts
        };
        row.is_worse = Z95 * row.shortfall() > upper_quantile(FALSE_FINDING_RATE / tests);
    }
}

#[cfg(test)]
mod tests {
    use fieldmark_fl::interval::Micro;

    use super::*;

    #[test]
    fn a_shared_weakness_is_corrected_for_the_number_of_conditions() {
        let gap = |value| {
            Some(Gap {
                value: Micro(value),
                deviation: Micro(10_000),
            })
        };
        assert!(is_weak(gap(-25_000), 1) && is_weak(gap(-40_000), 50));
        assert!(!is_weak(gap(-25_000), 50) && !is_weak(gap(40_000), 1));
    }

    #[test]
    fn worse_follows_the_direction_of_the_metric_and_the_number_of_conditions() {
        let around = |value: f64| {
            Some(MetricValue {
                value,
                lo: value - 0.02,
                hi: value + 0.02,
            })
        };
        let is_worse = |own: f64, lower_is_better: bool, conditions: usize| {
            let row = OwnScore {
                scope: ScoreScope::Condition,
                own: around(own),
                others: around(0.8),
                lower_is_better,
                ..OwnScore::default()
            };
            let mut rows = [vec![OwnScore::default()], vec![row; conditions]].concat();
            mark_worse(&mut rows);
            assert!(!rows[0].is_worse);
            rows[1].is_worse
        };
        assert!(is_worse(0.76, false, 1) && is_worse(0.84, true, 1) && is_worse(0.7, false, 50));
        assert!(!is_worse(0.84, false, 1) && !is_worse(0.76, true, 1) && !is_worse(0.76, false, 50));
    }
}
