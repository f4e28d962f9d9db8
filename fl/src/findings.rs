//! Where a model fails: the conditions under which its score is significantly below that of the other records.
//!
//! Each level is tested against the rest of its family, one-sided, with a Bonferroni correction over all tests of all families.
//! The test is a likelihood ratio for binomial losses plus Gaussian noise, so it also holds for rare errors without any noise. A
//! score between 0 and 1 varies less than one that is 0 or 1, so the intervals are conservative for it. So is the test, except for a
//! regressor, whose variance is released.
//!
//! From task version 12, runs of neighbouring ranges are tested too, and the rest of a family leaves out its empty levels.

use std::ops::RangeInclusive;

use fieldmark_protocol::task::FAMILIES_MAX;
use libm::{hypot, sqrt};
use serde::{Deserialize, Serialize};

use self::table::Table;
use self::tally::{Tally, deviations, excess_noise};
use crate::cast::to_usize;
use crate::interval::{Estimate, Interval, Micro, Release, Score, showable};
use crate::normal::{Z95, upper_quantile};
use crate::registry::ACCURACY;
use crate::schema::ConditionShape;

pub mod outputs;
mod paired;
mod shortfall;
mod table;
mod tally;
#[cfg(test)]
mod tests;

pub use paired::{Gain, Paired};
pub use shortfall::{Remainder, Shortfall};

/// The chance of any finding for a model whose score depends on no condition: one tail of a 95% interval.
pub const FALSE_FINDING_RATE: f64 = 0.025;
/// The bound on it from task version 12, where many tests overlap or have no records, so that the real rate is about half of it.
const FALSE_FINDING_BOUND: f64 = 0.04;
/// The default cap on a regressor's absolute error, in millionths of the target range. The noise grows with it.
pub const RESIDUAL_SCALE_MICRO: u32 = 160_000;
/// A regressor's variance is multiplied by this, because its losses are more skewed than binomial ones.
const DISPERSION_MARGIN: f64 = 1.15;
/// It is at least this fraction of the binomial variance, which covers the rounding of its cell.
const DISPERSION_MIN: f64 = 0.15;
/// A detectable drop is one on this fraction of the records,
const DETECTABLE_SHARE: f64 = 0.1;
/// that is missed with this probability.
const DETECTABLE_MISS_RATE: f64 = 0.2;
/// The ε × records of one company that each tested column needs.
const EPSILON_RECORDS_PER_COLUMN: f64 = 80.0;
/// A company is not expected to have more labelled records, whatever the task allows.
const RECORDS_EXPECTED_MAX: u32 = 2_000;
/// So many columns are always tested.
const COLUMNS_MIN: usize = 8;

/// The most columns to test, such that with three companies a level with about a tenth of the records still has a score.
pub fn affordable_columns(epsilon: f64, records_max: u32) -> usize {
    let records = f64::from(records_max.min(RECORDS_EXPECTED_MAX));
    to_usize(epsilon * records / EPSILON_RECORDS_PER_COLUMN).clamp(COLUMNS_MIN, FAMILIES_MAX)
}

/// By how many standard deviations `own` loses more than `rest`, or 0. Each is the exact sum of the scores, and that of the losses.
pub fn exact_deviations(own: [f64; 2], rest: [f64; 2]) -> f64 {
    let [own, rest] = [own, rest].map(|[score, loss]| Tally {
        score,
        loss,
        variance: 0.0,
    });
    deviations(own, rest)
}

/// The direction in which a model errs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Direction {
    /// Missed positives, or predictions that are too low.
    Under,
    /// False alarms, or predictions that are too high.
    Over,
}

/// A model's score under one condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConditionScore {
    /// Index among the task's families.
    pub family: u8,
    /// Index among the family's levels.
    pub level: u16,
    /// The last level, if the condition is a run of neighbouring ranges.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_level: Option<u16>,
    /// In a finding, the direction of most of the loss, if that is significant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub direction: Option<Direction>,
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
    /// Its last or only level.
    pub fn last(&self) -> u16 {
        self.last_level.unwrap_or(self.level)
    }

    /// Whether the two have a level in common.
    pub fn overlaps(&self, other: &Self) -> bool {
        self.family == other.family && self.level <= other.last() && other.level <= self.last()
    }

    /// All its levels.
    pub fn levels(&self) -> RangeInclusive<usize> {
        usize::from(self.level)..=usize::from(self.last())
    }

    /// What is left of its gap. `overall_error` is a regressor's, as a fraction of the cap.
    pub fn remainder(&self, overall_error: Option<f64>) -> Remainder {
        self.gap.map_or(Remainder::Uncertain, |gap| {
            let against_the_rest = Shortfall {
                value: -gap.value.to_f64(),
                deviation: gap.deviation.to_f64(),
                share: 0.0,
                overall_error,
            };
            against_the_rest.remainder()
        })
    }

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
    /// The drop under a level with a tenth of the records that is found about 80% of the time or more; `None` if no drop would be.
    pub detectable_drop: Option<Micro>,
    /// Every level with enough records for a score, in the task's order.
    pub estimates: Vec<ConditionScore>,
    /// The same for runs of neighbouring ranges.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub runs: Vec<ConditionScore>,
    /// Those that are significantly below the rest, the one that loses the most score first. From task version 12, one of two true
    /// classes comes last: it does not show on which inputs the model fails.
    pub findings: Vec<ConditionScore>,
    /// What its outputs show, if the task tests them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outputs: Option<outputs::OutputScores>,
}

impl ConditionScores {
    /// The score under the same levels as `other`, if they have enough records.
    pub fn matching(&self, other: &ConditionScore) -> Option<&ConditionScore> {
        let mut scores = self.estimates.iter().chain(&self.runs);
        scores.find(|own| own.family == other.family && own.levels() == other.levels())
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
    let table = |(family, levels)| Table::read(release, model, family, levels);
    let tables: Vec<Table> = shape.families().map(table).collect::<Option<_>>()?;
    let overall = if shape.residual_scale().is_some() {
        // Only the tables hold the capped error. Each has the same records, and noise of its own.
        let is_whole = |table: &&Table| !table.is_split || tables.len() == 1;
        let all = tables
            .iter()
            .filter(is_whole)
            .fold(Tally::default(), |all, table| all.plus(table.total));
        showable(&all.count()).then(|| all.mean().value)?
    } else if params.statistics.extra.is_structured() {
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
    let tests: usize = tables.iter().map(|table| table.tests().count()).sum();
    let rate = if shape.is_current() {
        FALSE_FINDING_BOUND
    } else {
        FALSE_FINDING_RATE
    };
    let reader = Reader {
        release,
        records,
        overall,
        tests,
        threshold: upper_quantile(rate / tests.max(1) as f64),
        dispersion: dispersion(&tables),
    };
    let mut scores = reader.analyse(&tables);
    let counts = outputs::Counts::read(release, model, tables.first()?, &scores, views);
    scores.outputs =
        counts.map(|own| own.scores(&|score| outputs::Rate::of(release.widened(&ACCURACY, score))));
    Some(scores)
}

/// An upper estimate of the variance of a record's loss, as a fraction of the binomial one. 1 unless the model is a regressor.
fn dispersion(tables: &[Table]) -> f64 {
    let measured = tables.iter().filter(|table| table.product.is_some());
    let all = measured.fold(Tally::default(), |all, table| all.plus(table.total));
    if all.score <= 0.0 || all.loss <= 0.0 {
        return 1.0;
    }
    let product: Estimate = tables.iter().filter_map(|table| table.product).sum();
    // The variance is mean score × mean loss, less the mean of score × loss.
    let binomial = all.score * all.loss / all.records();
    let slope = all.score.max(all.loss) / all.records();
    let deviation = slope * slope * sqrt(all.variance);
    let explained = (product.value - sqrt(product.variance)) / (binomial + deviation);
    (DISPERSION_MARGIN * (1.0 - explained)).clamp(DISPERSION_MIN, 1.0)
}

/// A condition that is significantly below the rest.
#[derive(Clone, Copy)]
struct Candidate {
    score: ConditionScore,
    deviations: f64,
    /// Its loss beyond that at the overall rate. A run is the best of many, so one standard deviation of noise is taken off.
    excess: f64,
    /// That standard deviation.
    noise: f64,
}

/// Sorts by excess loss. Among columns that are within the noise of the first, the one that the model relies on most leads.
fn order(findings: &mut [Candidate], shape: &ConditionShape) {
    findings.sort_by(|one, other| other.excess.total_cmp(&one.excess));
    let is_column = |one: &Candidate| shape.is_column(one.score.family);
    let Some(first) = findings.first().copied().filter(is_column) else {
        return;
    };
    let is_tied =
        |one: &Candidate| is_column(one) && first.excess - one.excess <= hypot(first.noise, one.noise);
    let tied = findings.iter().enumerate().filter(|(_, one)| is_tied(one));
    let leader = tied
        .min_by_key(|(_, one)| one.score.family)
        .map_or(0, |(at, _)| at);
    if let Some(moved) = findings.get_mut(..=leader) {
        moved.rotate_right(1);
    }
}

/// One family's findings. Of runs that overlap, the most significant one stays, and it takes in its significant neighbours.
fn distinct(table: &Table, candidates: Vec<Candidate>) -> Vec<Candidate> {
    let is_range = |one: &Candidate| usize::from(one.score.level) < table.ranges;
    let (mut ranges, others): (Vec<_>, Vec<_>) = candidates.into_iter().partition(is_range);
    ranges.sort_by(|one, other| other.deviations.total_cmp(&one.deviations));
    let mut kept: Vec<Candidate> = Vec::new();
    for candidate in &ranges {
        if !kept.iter().any(|one| one.score.overlaps(&candidate.score)) {
            kept.push(*candidate);
        }
    }
    kept.sort_by_key(|one| one.score.level);
    let joined = |neighbours: &[Candidate]| {
        let levels =
            usize::from(neighbours.first()?.score.level)..=usize::from(neighbours.last()?.score.last());
        let largest = neighbours
            .iter()
            .max_by(|one, other| one.excess.total_cmp(&other.excess));
        ranges
            .iter()
            .find(|one| one.score.levels() == levels)
            .or(largest)
            .copied()
    };
    let neighbours = kept.chunk_by(|one, next| one.score.last() + 1 == next.score.level);
    neighbours.filter_map(joined).chain(others).collect()
}

/// What all tests of one model share.
struct Reader<'a> {
    release: &'a Release,
    records: f64,
    overall: f64,
    tests: usize,
    /// The standard deviations that a finding exceeds.
    threshold: f64,
    dispersion: f64,
}

impl Reader<'_> {
    fn analyse(&self, tables: &[Table]) -> ConditionScores {
        let shape = self.release.schema().params().statistics.extra.conditions;
        let (mut scored, mut findings, mut classes) = (Vec::new(), Vec::new(), Vec::new());
        for table in tables {
            let scores = Vec::from_iter(table.tests().filter_map(|levels| self.condition(table, &levels)));
            let candidates = Vec::from_iter(scores.iter().filter_map(|score| self.candidate(table, score)));
            if shape.is_class(table.family) && table.level_count() == 2 {
                classes.extend(candidates);
            } else {
                findings.extend(distinct(table, candidates));
            }
            scored.extend(scores);
        }
        order(&mut findings, &shape);
        let (runs, estimates) = scored
            .into_iter()
            .partition(|score: &ConditionScore| score.last_level.is_some());
        ConditionScores {
            overall: Micro::from_f64(self.overall.clamp(0.0, 1.0)),
            tested: u32::try_from(self.tests).unwrap_or(u32::MAX),
            detectable_drop: self.detectable_drop(tables, shape.is_current()),
            estimates,
            runs,
            findings: findings
                .into_iter()
                .chain(classes)
                .map(|found| found.score)
                .collect(),
            outputs: None,
        }
    }

    /// The mean score of some records, with an interval that the label check widens.
    fn score(&self, own: Tally) -> Score {
        self.release.widened(&ACCURACY, own.estimate())
    }

    /// `None` if these levels have too few records.
    fn condition(&self, table: &Table, levels: &RangeInclusive<usize>) -> Option<ConditionScore> {
        let own = Some(table.own(levels)).filter(|own| showable(&own.count()))?;
        let (score, rest) = (self.score(own), table.compared(levels).without(own));
        let level = u16::try_from(*levels.start()).ok()?;
        Some(ConditionScore {
            family: table.family,
            level,
            last_level: u16::try_from(*levels.end()).ok().filter(|last| *last > level),
            direction: None,
            share: Micro::from_f64((own.records() / self.records).clamp(0.0, 1.0)),
            is_share_minimum: table.is_split && usize::from(level) + 1 < table.level_count(),
            value: score.value()?,
            interval: score.full()?,
            gap: showable(&rest.count()).then(|| Gap {
                value: Micro::from_f64(own.mean().value - rest.mean().value),
                deviation: Micro::from_f64(sqrt(own.mean().variance + rest.mean().variance)),
            }),
        })
    }

    /// `None` unless the condition is significantly below the rest.
    fn candidate(&self, table: &Table, score: &ConditionScore) -> Option<Candidate> {
        let levels = score.levels();
        // A condition that most records have can differ from the rest, and still have the overall score.
        let is_below = score.interval.high.to_f64() < self.overall;
        if !is_below || score.gap.is_none() || table.has_empty_end(&levels) {
            return None;
        }
        let (own, all) = (table.own(&levels), table.compared(&levels));
        let deviations = deviations(
            own.effective(self.dispersion),
            all.without(own).effective(self.dispersion),
        );
        let noise = excess_noise(own, all);
        let bias = score.last_level.map_or(0.0, |_| noise);
        (deviations > self.threshold).then(|| Candidate {
            score: ConditionScore {
                direction: table.direction(&levels),
                ..*score
            },
            deviations,
            // Against the rest, every condition that contains the failing records would lose as much as their cause does.
            excess: own.loss - own.records() * all.loss / all.records() - bias,
            noise,
        })
    }

    /// The smallest detectable drop, in whole points, in the family with the most noise. It takes a regressor's loss as binomial,
    /// because a drop would raise its variance. Before task version 12, it allows only for the test, in a family of three levels.
    fn detectable_drop(&self, tables: &[Table], is_current: bool) -> Option<Micro> {
        let overall = self.overall.clamp(0.0, 1.0);
        let variance = tables.iter().map(Table::variance).fold(0.0, f64::max);
        let tally = |records: f64, score: f64, variance: f64| Tally {
            score: records * score,
            loss: records * (1.0 - score),
            variance,
        };
        let (records, others) = (
            self.records * DETECTABLE_SHARE,
            self.records * (1.0 - DETECTABLE_SHARE),
        );
        let is_found = |drop: &f64| {
            let own = tally(records, overall - drop, variance);
            if !is_current {
                let needed = self.threshold + upper_quantile(DETECTABLE_MISS_RATE);
                return showable(&own.count())
                    && deviations(own, tally(others, overall, 2.0 * variance)) > needed;
            }
            let noise = tables
                .iter()
                .map(|table| table.occupied.variance)
                .fold(0.0, f64::max);
            let rest = tally(others, overall, noise);
            // The count, the interval and the test can each miss it.
            let margin = upper_quantile(DETECTABLE_MISS_RATE / 3.0);
            let fewer = tally(records - margin * sqrt(own.count().variance), overall, variance);
            let highest = overall - drop * DETECTABLE_SHARE - margin * sqrt(own.mean().variance);
            showable(&fewer.count())
                && showable(&rest.count())
                && deviations(own, rest) > self.threshold + margin
                && self
                    .score(own)
                    .full()
                    .is_some_and(|interval| interval.high.to_f64() < highest)
        };
        let drops = (1..=100).map(|points| f64::from(points) / 100.0);
        drops
            .take_while(|drop| *drop <= overall)
            .find(is_found)
            .map(Micro::from_f64)
    }
}
