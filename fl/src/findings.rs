//! Where a model fails: the conditions under which its score is significantly below that of the other records.
//!
//! Each level is tested against the rest of its family, one-sided, with a Bonferroni correction over all levels of all families.
//! The test is a likelihood ratio for binomial losses plus Gaussian noise, so it also holds for rare errors without any noise. A
//! score between 0 and 1 varies less than one that is 0 or 1, so the test and the intervals are conservative for it.

use fieldmark_protocol::task::{Conditions, LevelSet};
use libm::{expm1, hypot, log1p, sqrt};
use serde::{Deserialize, Serialize};

use crate::interval::{Estimate, Interval, Micro, Release, bounded_mean, showable};
use crate::normal::{Z95, upper_quantile};
use crate::registry::ACCURACY;
use crate::schema::{EntryKind, STEPS};

#[cfg(test)]
mod tests;

/// The chance of any finding for a model whose score depends on no condition: one tail of a 95% interval.
const FALSE_FINDING_RATE: f64 = 0.025;
/// The search for the likelihood ratio ends at this log odds ratio.
const TILT_MAX: f64 = 30.0;
const BISECTIONS: usize = 40;
/// A detectable drop is one on this fraction of the records,
const DETECTABLE_SHARE: f64 = 0.1;
/// that is missed with this probability.
const DETECTABLE_MISS_RATE: f64 = 0.2;

/// A model's score under one condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConditionScore {
    /// Index among the task's families.
    pub family: u8,
    /// Index among the family's levels.
    pub level: u8,
    /// The fraction of the scored records that have the condition.
    pub share: Micro,
    /// Whether the true fraction can be larger, because a record with several levels counts only in part for each.
    pub is_share_minimum: bool,
    /// The mean per-record score.
    pub value: Micro,
    /// Its 95% confidence interval, from sampling and noise.
    pub interval: Interval,
    /// `None` if too few records lack the condition.
    pub gap: Option<Gap>,
}

/// The score under a condition, less that of the other records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    pub value: Micro,
    /// Its standard error.
    pub deviation: Micro,
}

impl ConditionScore {
    /// The 95% confidence interval of its gap, less another model's under the same condition. It takes the two as independent,
    /// which is conservative for models that fail on the same records.
    pub fn gap_change(&self, before: &Self) -> Option<Interval> {
        let (now, before) = self.gap.zip(before.gap)?;
        let change = now.value.to_f64() - before.value.to_f64();
        let margin = Z95 * hypot(now.deviation.to_f64(), before.deviation.to_f64());
        Some(Interval {
            low: Micro::from_f64(change - margin),
            high: Micro::from_f64(change + margin),
        })
    }
}

/// A model's scores by condition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConditionScores {
    /// The mean per-record score of all records.
    pub overall: Micro,
    /// The number of conditions that the correction covers.
    pub tested: u32,
    /// The drop on a tenth of the records that is found about 80% of the time; `None` if no drop would be.
    pub detectable_drop: Option<Micro>,
    /// Every condition with enough records for a score, in the task's order.
    pub estimates: Vec<ConditionScore>,
    /// Those that are significantly below the rest, the one that loses the most score first.
    pub findings: Vec<ConditionScore>,
}

/// The sums of the score and of 1 − score over some records.
#[derive(Clone, Copy, Debug, Default)]
struct Tally {
    score: f64,
    loss: f64,
    /// Of the noise in each of the two.
    variance: f64,
}

impl Tally {
    fn records(self) -> f64 {
        self.score + self.loss
    }

    /// The mean score, and its variance. Two records of each kind are added for that, as in Agresti and Coull's interval.
    fn mean(self) -> Estimate {
        let (records, value) = (self.records(), (self.score / self.records()).clamp(0.0, 1.0));
        let rate = (value * records + 2.0) / (records + 4.0);
        Estimate {
            value,
            variance: (records * rate * (1.0 - rate) + self.variance * noise_factor(rate))
                / (records * records),
        }
    }

    fn count(self) -> Estimate {
        Estimate {
            value: self.records(),
            variance: 2.0 * self.variance,
        }
    }

    fn plus(self, other: Self) -> Self {
        Self {
            score: self.score + other.score,
            loss: self.loss + other.loss,
            variance: self.variance + other.variance,
        }
    }

    /// Without a part of it, and without that part's noise.
    fn without(self, part: Self) -> Self {
        Self {
            score: self.score - part.score,
            loss: self.loss - part.loss,
            variance: (self.variance - part.variance).max(0.0),
        }
    }
}

/// One family of one model.
#[derive(Clone, Debug)]
struct Table {
    levels: Vec<Tally>,
    /// All records that have a level.
    total: Tally,
    /// Whether a record with several levels is split between them.
    is_split: bool,
}

/// The tables of one model on local data, without noise.
#[derive(Clone, Debug)]
pub struct ExactTables {
    tables: Vec<Table>,
    all: Tally,
}

impl ExactTables {
    /// The tables of no records.
    pub fn new(conditions: &Conditions) -> Self {
        let tables = conditions.families.iter().map(|family| Table {
            levels: vec![Tally::default(); family.level_count()],
            total: Tally::default(),
            is_split: false,
        });
        Self {
            tables: tables.collect(),
            all: Tally::default(),
        }
    }

    /// Adds a record with its levels in each family and its score from 0 to 1. Records must be independent. A NaN is left out.
    pub fn add(&mut self, levels: &[LevelSet], score: f64) {
        self.add_with_ranges(levels, &[], score);
    }

    /// As [`Self::add`], with one level in each of the families after those of `levels`. A level that its family lacks is none.
    pub fn add_with_ranges(&mut self, levels: &[LevelSet], ranges: &[usize], score: f64) {
        if score.is_nan() {
            return;
        }
        let score = score.clamp(0.0, 1.0);
        let record = Tally {
            score,
            loss: 1.0 - score,
            variance: 0.0,
        };
        self.all = self.all.plus(record);
        for (table, level) in self.tables.iter_mut().skip(levels.len()).zip(ranges) {
            if let Some(tally) = table.levels.get_mut(*level) {
                *tally = tally.plus(record);
                table.total = table.total.plus(record);
            }
        }
        for (table, set) in self.tables.iter_mut().zip(levels) {
            for level in set.iter() {
                if let Some(tally) = table.levels.get_mut(level) {
                    *tally = tally.plus(record);
                }
            }
            if *set != LevelSet::default() {
                table.total = table.total.plus(record);
            }
        }
    }

    /// `None` without conditions or records.
    pub fn scores(&self) -> Option<ConditionScores> {
        let records = self.all.records();
        (records > 0.0 && !self.tables.is_empty())
            .then(|| analyse(&self.tables, records, self.all.score / records, None))
    }
}

/// A model's scores by condition in a released vector, or in a sum of several. `None` if the task has no conditions, or if its
/// scores are hidden.
pub fn of_release(release: &Release, model: u16) -> Option<ConditionScores> {
    let params = release.schema().params();
    let shape = params.statistics.extra.conditions;
    let views: Estimate = (0..params.slices).map(|slice| release.views(slice)).sum();
    if shape.is_empty() || !release.shows_any() || !showable(&views) {
        return None;
    }
    let steps = f64::from(STEPS);
    let table = |(family, levels): (u8, u8)| {
        let count = |cell| release.count(EntryKind::Condition { family, model, cell });
        let tally = |level: u16| {
            let (score, loss) = (count(2 * level)?, count(2 * level + 1)?);
            Some(Tally {
                score: score.value / steps,
                loss: loss.value / steps,
                variance: score.variance / (steps * steps),
            })
        };
        let levels: Vec<Tally> = (0..u16::from(levels)).map(tally).collect::<Option<_>>()?;
        Some(Table {
            total: levels.iter().copied().fold(Tally::default(), Tally::plus),
            levels,
            is_split: shape.overlaps(family),
        })
    };
    let tables: Vec<Table> = shape.families().map(table).collect::<Option<_>>()?;
    let overall = if params.statistics.extra.is_structured() {
        // Such a task gives its mean score no weight. Every record with inputs has a level in the first family.
        let all = tables.first()?.total;
        showable(&all.count()).then(|| all.mean().value)?
    } else {
        let cells = (0..params.slices).map(|slice| release.cell(model, slice).value);
        0.5 + cells.sum::<f64>() / views.value
    };
    // A record has a view in one slice of a series, and can have one in every slice of a challenge.
    let records = if params.slices == 1 {
        views.value
    } else {
        views.value.min(release.records().value)
    };
    Some(analyse(&tables, records, overall, Some(release)))
}

/// `release` widens the intervals by its label check.
fn analyse(tables: &[Table], records: f64, overall: f64, release: Option<&Release>) -> ConditionScores {
    let tests: usize = tables.iter().map(|table| table.levels.len()).sum();
    let threshold = upper_quantile(FALSE_FINDING_RATE / tests.max(1) as f64);
    let (mut estimates, mut findings) = (Vec::new(), Vec::new());
    for (family, table) in (0..=u8::MAX).zip(tables) {
        for (level, &own) in (0..=u8::MAX).zip(&table.levels) {
            // Both sums have the same noise, so that of their sum is independent of that of their difference.
            let half_sum = Estimate {
                value: (own.score - own.loss) / 2.0,
                variance: own.variance / 2.0,
            };
            let (count, rest) = (own.count(), table.total.without(own));
            let score = bounded_mean(&half_sum, &count);
            let score = release.map_or(score, |release| release.widened(&ACCURACY, score));
            let Some((value, interval)) = score.value().zip(score.full()).filter(|_| showable(&count)) else {
                continue;
            };
            let condition = ConditionScore {
                family,
                level,
                share: Micro::from_f64((own.records() / records).clamp(0.0, 1.0)),
                is_share_minimum: table.is_split && usize::from(level) + 1 < table.levels.len(),
                value,
                interval,
                gap: showable(&rest.count()).then(|| Gap {
                    value: Micro::from_f64(own.mean().value - rest.mean().value),
                    deviation: Micro::from_f64(sqrt(own.mean().variance + rest.mean().variance)),
                }),
            };
            estimates.push(condition);
            // A condition that most records have can differ from the rest, and still have the overall score.
            let is_below = interval.high.to_f64() < overall;
            if is_below && condition.gap.is_some() && deviations(own, rest) > threshold {
                // Against the rest, every condition that contains the failing records would lose as much as their cause does.
                let expected = own.records() * table.total.loss / table.total.records();
                findings.push((own.loss - expected, condition));
            }
        }
    }
    findings.sort_by(|one, other| other.0.total_cmp(&one.0));
    let overall = overall.clamp(0.0, 1.0);
    let variance = tables
        .iter()
        .flat_map(|table| &table.levels)
        .map(|level| level.variance)
        .fold(0.0, f64::max);
    ConditionScores {
        overall: Micro::from_f64(overall),
        tested: u32::try_from(tests).unwrap_or(u32::MAX),
        detectable_drop: detectable_drop(records, overall, variance, threshold),
        estimates,
        findings: findings.into_iter().map(|(_, condition)| condition).collect(),
    }
}

/// The smallest detectable drop, in whole points, for a level of a family of three with this noise in each cell.
fn detectable_drop(records: f64, overall: f64, variance: f64, threshold: f64) -> Option<Micro> {
    let tally = |records: f64, score: f64, variance| Tally {
        score: records * score,
        loss: records * (1.0 - score),
        variance,
    };
    let rest = tally(records * (1.0 - DETECTABLE_SHARE), overall, 2.0 * variance);
    let needed = threshold + upper_quantile(DETECTABLE_MISS_RATE);
    let is_found = |drop: &f64| {
        let own = tally(records * DETECTABLE_SHARE, overall - drop, variance);
        showable(&own.count()) && deviations(own, rest) > needed
    };
    let drops = (1..=100).map(|points| f64::from(points) / 100.0);
    drops
        .take_while(|drop| *drop <= overall)
        .find(is_found)
        .map(Micro::from_f64)
}

/// The multiple of a cell's noise variance that is in `(1 − rate)·loss − rate·score`.
fn noise_factor(rate: f64) -> f64 {
    rate * rate + (1.0 - rate) * (1.0 - rate)
}

/// By how many standard deviations `own` loses more than `rest`: the signed root of the likelihood ratio, or 0.
///
/// With the share s of `own` and the common loss rate p, the excess loss is `(1 − s)·own.loss − s·rest.loss`. Its cumulant
/// generating function K is that of two binomials and the noise, and the ratio's logarithm is the maximum of `t·excess − K(t)`.
fn deviations(own: Tally, rest: Tally) -> f64 {
    let all = own.plus(rest);
    let (share, rate) = (
        own.records() / all.records(),
        (all.loss / all.records()).clamp(0.0, 1.0),
    );
    // Half a record is the continuity correction.
    let excess = (1.0 - share) * own.loss - share * rest.loss - 0.5;
    let parts = [(own, 1.0 - share), (rest, -share)];
    let noise = |(tally, weight): (Tally, f64)| weight * weight * tally.variance;
    let noise = noise_factor(rate) * parts.map(noise).iter().sum::<f64>();
    // K(t) and its derivative. The two binomials' means cancel.
    let cumulants = |t: f64| {
        parts.iter().fold(
            (noise * t * t / 2.0, noise * t),
            |(value, slope), (tally, weight)| {
                let tilted = rate * expm1(weight * t);
                (
                    value + tally.records() * log1p(tilted),
                    slope + tally.records() * weight * (rate + tilted) / (1.0 + tilted),
                )
            },
        )
    };
    let (mut low, mut high) = (0.0, TILT_MAX);
    for _ in 0..BISECTIONS {
        let middle = f64::midpoint(low, high);
        if cumulants(middle).1 < excess {
            low = middle;
        } else {
            high = middle;
        }
    }
    sqrt((2.0 * (low * excess - cumulants(low).0)).max(0.0))
}
