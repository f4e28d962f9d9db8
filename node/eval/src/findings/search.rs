//! Searches one model's losses on the sample for levels, runs of ranges and pairs of conditions that lose more than the rest.
//!
//! Only the most prominent runs and pairs are tested, but Bonferroni's correction counts all that could have been chosen.
//!
//! The test needs bounded losses, so a regressor's errors are split at a high quantile, and each part is searched by itself: the
//! errors up to it, and their excess over it. The first part finds a general rise, and the second rare large errors. Whatever is
//! stated or ranked comes from the whole errors.

use fieldmark_fl::findings::{Gain, Shortfall};
use fieldmark_fl::interval::CELL_RECORDS_MIN;
use fieldmark_fl::normal::upper_quantile;
use fieldmark_protocol::task::ConditionFamily;

use super::reservoir::{Outcome, Partition, Reservoir, RowSet, SampledRow};
use super::tally::{Origin, Population, Sum, Tally};

/// The chance of any false finding among the true classes, the other levels, the runs and the pairs: 4.5% in all. Classes have a
/// fixed part, so that their findings do not depend on which inputs are known.
pub(super) const CLASS_ALPHA: f64 = 0.015;
const LEVEL_ALPHA: f64 = 0.02;
const RUN_ALPHA: f64 = 0.005;
const PAIR_ALPHA: f64 = 0.005;
/// A regressor has no classes, so their part goes to its large errors: this fraction of each of the other three.
const LARGE_ALPHA_SHARE: f64 = CLASS_ALPHA / (LEVEL_ALPHA + RUN_ALPHA + PAIR_ALPHA);
/// The quantile at which a regressor's errors are split.
const SPLIT_PERCENTILE: usize = 95;
/// So many of the largest errors count alike in the test. Fewer cannot be significant, and must not hide the others.
const OUTLIERS: usize = 5;
/// The data's deciles replace a model's own ranges only if they still lead after this discount.
const DECILE_DISCOUNT: f64 = 0.95;
/// Most runs of one input, and most pairs, that are tested.
const RUN_TESTS_MAX: usize = 4;
const PAIR_TESTS_MAX: usize = 8;
/// Most conditions from which pairs are formed, and the words of their sets by which pairs are ranked.
const PAIRED_MAX: usize = 400;
const RANKING_WORDS_MAX: usize = 128;
/// Two conditions describe the same records if they share this fraction of the larger one.
const SAME_RECORDS: f64 = 0.9;
/// The normal quantile of the 99% interval that decides a direction.
const DIRECTION_Z: f64 = 2.576;
/// The least fraction of the loss that a direction has.
const DIRECTION_SHARE_MIN: f64 = 0.6;

/// The standard deviations from which one of so many tests is significant.
pub(super) fn threshold(alpha: f64, tests: usize) -> f64 {
    upper_quantile(alpha / tests.max(1) as f64)
}

/// A condition with its rows.
#[derive(Debug, Clone)]
pub(super) struct Segment {
    pub(super) family: String,
    pub(super) name: String,
    pub(super) rows: RowSet,
}

impl Segment {
    pub(super) fn new(partition: &Partition, first: usize, last: usize) -> Option<Self> {
        Some(Self {
            family: partition.family.name(),
            name: partition.name(first, last)?,
            rows: partition.rows(first, last)?,
        })
    }

    pub(super) fn has_same_records(&self, rows: &RowSet) -> bool {
        self.rows.and(rows).count() >= SAME_RECORDS * self.rows.count().max(rows.count())
    }

    /// Whether the two share a range or a category, or nearly all their records.
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        self.family == other.family && self.rows.and(&other.rows).count() > 0.0
            || self.has_same_records(&other.rows)
    }

    /// Whether it describes the same records as `other`, or mostly some of its ranges.
    pub(super) fn is_part_of(&self, other: &Self) -> bool {
        self.family == other.family && 2.0 * self.rows.and(&other.rows).count() > self.rows.count()
            || self.has_same_records(&other.rows)
    }

    /// Whether the two share most records of the smaller one.
    pub(super) fn repeats(&self, other: &Self) -> bool {
        2.0 * self.rows.and(&other.rows).count() > self.rows.count().min(other.rows.count())
    }

    fn and(&self, other: &Self) -> Self {
        let shortened = other.name.strip_prefix("rows ");
        Self {
            family: format!("{} and {}", self.family, other.family),
            name: match shortened {
                Some(name) => format!("{} and {name}", self.name),
                None => format!("{} among {}", self.name, other.name),
            },
            rows: self.rows.and(&other.rows),
        }
    }
}

/// A significant segment.
#[derive(Debug)]
pub(super) struct Weakness {
    pub(super) segment: Segment,
    /// Its loss or error beyond the overall mean, for each row of the sample. For a pair, that beyond the worse of its two conditions.
    pub(super) excess: f64,
}

/// Joins the weaknesses in a regressor's usual and in its large errors. Of those that are `alike`, the costlier are kept.
pub(super) fn merged(
    mut usual: Vec<Weakness>,
    large: Vec<Weakness>,
    alike: fn(&Segment, &Segment) -> bool,
) -> Vec<Weakness> {
    for candidate in large {
        let is_rival = |own: &Weakness| alike(&own.segment, &candidate.segment);
        if candidate.excess
            > usual
                .iter()
                .filter(|own| is_rival(own))
                .map(|own| own.excess)
                .sum::<f64>()
        {
            usual.retain(|own| !is_rival(own));
            usual.push(candidate);
        }
    }
    usual
}

/// What a search takes for the loss of a row.
#[derive(Debug, Clone, Copy)]
enum Loss {
    /// 1 less its score.
    Score,
    /// Its error up to `split`, as a fraction of that.
    UsualError { split: f64 },
    /// The part of its error between `split` and `top`, as a fraction of that range.
    LargeError { split: f64, top: f64 },
}

impl Loss {
    fn of(self, score: f64) -> f64 {
        let loss = match self {
            Self::Score => 1.0 - score,
            Self::UsualError { split } => score / split,
            Self::LargeError { split, top } => (score - split) / (top - split),
        };
        loss.clamp(0.0, 1.0)
    }

    /// Large errors are so skewed that their estimated variance would not keep the level of the test.
    fn population(self, all: Tally) -> Population {
        Population::new(all, matches!(self, Self::UsualError { .. }))
    }
}

/// Neighbouring levels of a partition.
struct Run<'p> {
    partition: &'p Partition,
    tallies: &'p [Tally],
    first: usize,
    last: usize,
    prominence: f64,
}

impl Run<'_> {
    /// Its edges, if it consists of ranges.
    fn bounds(&self) -> Option<[i64; 2]> {
        let edges = match &self.partition.family {
            family if self.last >= family.range_count() => return None,
            ConditionFamily::Column(column) => &column.edges_micro,
            ConditionFamily::Range { edges_micro, .. } => edges_micro,
            _ => return None,
        };
        let low = self.first.checked_sub(1).and_then(|at| edges.get(at));
        Some([
            *low.unwrap_or(&i64::MIN),
            *edges.get(self.last).unwrap_or(&i64::MAX),
        ])
    }
}

/// One model's losses on the sample.
#[derive(Debug)]
pub(super) struct Search<'s> {
    pub(super) population: Population,
    pub(super) level_threshold: f64,
    run_threshold: f64,
    pair_alpha: f64,
    rows: &'s [SampledRow],
    outcomes: Vec<Outcome>,
    /// From 0 to 1.
    losses: Vec<f64>,
    loss: Loss,
    is_regression: bool,
    /// The mean of [`Self::costs`] over all rows.
    mean_cost: f64,
}

impl<'s> Search<'s> {
    pub(super) fn new(
        sample: &'s Reservoir,
        inputs: &[Vec<Partition>],
        model: usize,
        is_regression: bool,
    ) -> Self {
        let outcomes = sample.outcomes(model);
        let loss = match is_regression {
            true => Loss::UsualError {
                split: ranked_error(&outcomes, |count| count * SPLIT_PERCENTILE / 100).unwrap_or(1.0),
            },
            false => Loss::Score,
        };
        Self::with_loss(&sample.rows, inputs, outcomes, loss)
    }

    /// The search in what a regressor's errors exceed this one's bound by; `None` if only outliers exceed it.
    pub(super) fn of_large_errors(&self, inputs: &[Vec<Partition>]) -> Option<Self> {
        let Loss::UsualError { split } = self.loss else {
            return None;
        };
        let top = ranked_error(&self.outcomes, |count| count.saturating_sub(OUTLIERS))?;
        let loss = Loss::LargeError { split, top };
        (top > split && top.is_finite())
            .then(|| Self::with_loss(self.rows, inputs, self.outcomes.clone(), loss))
    }

    fn with_loss(
        rows: &'s [SampledRow],
        inputs: &[Vec<Partition>],
        outcomes: Vec<Outcome>,
        loss: Loss,
    ) -> Self {
        let is_regression = !matches!(loss, Loss::Score);
        let losses = Vec::from_iter(outcomes.iter().map(|own| loss.of(own.score)));
        let mut all = Tally::default();
        let mut costs = Tally::default();
        for ((row, outcome), loss) in rows.iter().zip(&outcomes).zip(&losses) {
            all.add(row.origin, *loss);
            costs.add(row.origin, if is_regression { outcome.score } else { *loss });
        }
        let share = match loss {
            Loss::LargeError { .. } => LARGE_ALPHA_SHARE,
            _ => 1.0,
        };
        let levels = inputs
            .iter()
            .flatten()
            .flat_map(|own| &own.levels)
            .filter(|rows| rows.count() > 0.0);
        let runs = inputs
            .iter()
            .flatten()
            .flat_map(|own| 0..own.family.range_count());
        Self {
            population: loss.population(all),
            level_threshold: threshold(share * LEVEL_ALPHA, levels.count()),
            run_threshold: threshold(share * RUN_ALPHA, runs.sum()),
            pair_alpha: share * PAIR_ALPHA,
            mean_cost: costs.sum.mean(),
            rows,
            loss,
            outcomes,
            losses,
            is_regression,
        }
    }

    pub(super) fn losses(&self, rows: &RowSet) -> Tally {
        self.tally(rows, |at, row| Some((row.origin, *self.losses.get(at)?)))
    }

    /// A regressor's whole errors. Of any other model, its scores.
    pub(super) fn errors(&self, rows: &RowSet) -> Tally {
        self.tally(rows, |at, row| Some((row.origin, self.outcomes.get(at)?.score)))
    }

    /// The gain over a parent on some rows, given the model's `overall` score or error. `None` if they are too few.
    pub(super) fn gain(&self, rows: &RowSet, parent: &[Outcome], overall: f64) -> Option<Gain> {
        let sign = if self.is_regression { -1.0 } else { 1.0 };
        let gains = self.tally(rows, |at, row| {
            Some((
                row.origin,
                sign * (self.outcomes.get(at)?.score - parent.get(at)?.score),
            ))
        });
        let sides = [self.errors(rows), self.errors(&rows.complement())];
        let [own, rest] = sides.each_ref().map(|side| side.sum.mean());
        let size = if self.is_regression { overall } else { 1.0 };
        let [own_deviation, rest_deviation] =
            sides.each_ref().map(|side| side.deviation(side.sum.mean(), size));
        self.population.can_score(&gains).then(|| Gain {
            value: gains.sum.mean(),
            deviation: gains.deviation(0.0, size),
            // The other rows are known exactly, so this is the gap itself.
            shortfall: Shortfall {
                value: sign * (rest - own),
                deviation: (own_deviation.powi(2) + rest_deviation.powi(2)).sqrt(),
                share: 0.0,
                overall_error: self.is_regression.then_some(overall),
            },
        })
    }

    /// The least rise of a regressor's mean error under a condition at which its mean loss `is_found`. Usual errors rise by a common
    /// factor, and large ones by further errors of the size of the largest, of which the fewest are needed.
    pub(super) fn detectable_rise(&self, overall: f64, is_found: impl Fn(f64) -> bool) -> Option<f64> {
        let all = self.population.all.sum;
        if let Loss::LargeError { top, .. } = self.loss {
            let mut shares = (0..120).rev().map(|step| (1.0 - all.mean()) / 1.1_f64.powi(step));
            return Some(top * shares.find(|share| is_found(all.mean() + share))?);
        }
        let scaled = |factor: f64| {
            let rows = self
                .rows
                .iter()
                .zip(&self.losses)
                .filter(|(_, loss)| loss.is_finite());
            rows.map(|(row, loss)| row.origin.weight * (factor * loss).min(1.0))
                .sum::<f64>()
                / all.weight
        };
        let mut rises = (0..30).map(|step| 0.05 * 1.2_f64.powi(step));
        Some(overall * rises.find(|rise| is_found(scaled(1.0 + rise)))?)
    }

    /// Whether most of the loss comes from missing the `positive` class, or most of the error from values that are too low. `None` unless significant.
    pub(super) fn is_under(&self, rows: &RowSet, positive: Option<usize>) -> Option<bool> {
        let errors = self.tally(rows, |at, row| {
            let outcome = self.outcomes.get(at)?;
            let is_below = outcome.is_below?;
            let (is_under, cost) = if self.is_regression {
                (is_below, outcome.score)
            } else {
                (row.class? == positive?, *self.losses.get(at)?)
            };
            let weight = Some(row.origin.weight * cost).filter(|weight| weight.is_finite())?;
            Some((Origin { weight, ..row.origin }, f64::from(is_under)))
        });
        let errors = Population::new(errors, false);
        let over = errors.score(&errors.all, DIRECTION_Z);
        let is_clear = over.value.max(1.0 - over.value) >= DIRECTION_SHARE_MIN;
        (is_clear && (over.lo > 0.5 || over.hi < 0.5)).then_some(over.hi < 0.5)
    }

    /// The weaknesses of one input, from the losses by partition and level. Of ranges that overlap or touch, the clearest is kept.
    pub(super) fn singles(&self, partitions: &[Partition], tallies: &[Vec<Tally>]) -> Vec<Weakness> {
        let mut runs = Vec::new();
        for ((partition, tallies), discount) in partitions.iter().zip(tallies).zip([1.0, DECILE_DISCOUNT]) {
            let occupied = || tallies.iter().enumerate().filter(|(_, own)| own.sum.weight > 0.0);
            for (first, _) in occupied() {
                let mut sum = Sum::default();
                let end = partition.family.range_count().max(first + 1);
                for (last, own) in occupied().filter(|(last, _)| (first..end).contains(last)) {
                    sum.add(own.sum);
                    let prominence = discount * sum.prominence(self.population.all.sum);
                    if prominence > 0.0
                        && (first < last || self.population.deviations(own) > self.level_threshold)
                    {
                        runs.push(Run {
                            partition,
                            tallies: tallies.get(first..=last).unwrap_or_default(),
                            first,
                            last,
                            prominence,
                        });
                    }
                }
            }
        }
        runs.sort_by(|one, other| other.prominence.total_cmp(&one.prominence));
        let mut found = Vec::new();
        let mut taken: Vec<[i64; 2]> = Vec::new();
        let mut tests = 0..RUN_TESTS_MAX;
        for run in runs {
            let touches =
                |[low, high]: [i64; 2]| taken.iter().any(|[start, end]| low <= *end && *start <= high);
            let is_single = run.first == run.last;
            let is_too_weak = || self.population.deviations_max(run.tallies) < self.run_threshold;
            if run.bounds().is_some_and(touches) || !is_single && (tests.next().is_none() || is_too_weak()) {
                continue;
            }
            let Some(segment) = Segment::new(run.partition, run.first, run.last) else {
                continue;
            };
            let own = self.losses(&segment.rows);
            if is_single || self.population.deviations(&own) > self.run_threshold {
                taken.extend(run.bounds());
                found.push(self.weakness(segment, self.mean_cost));
            }
        }
        found
    }

    /// The pairs that are significantly worse than all other rows, and than the rest of each of their two conditions. Also returns
    /// the number of pairs searched.
    pub(super) fn pairs(&self, inputs: &[Vec<Partition>]) -> (Vec<Weakness>, usize) {
        let mean = self.population.all.sum.mean();
        let failures = thinned(&RowSet::of(self.losses.iter().map(|loss| *loss > mean)));
        let operands = operands(inputs, self.rows.len() as f64, &failures);
        let mut searched = 0;
        let mut ranked = Vec::new();
        for (at, ones) in operands.iter().enumerate() {
            for others in operands.iter().skip(at + 1) {
                searched += ones.len() * others.len();
                let pairs = ones
                    .iter()
                    .flat_map(|one| others.iter().map(move |other| [one, other]));
                let pairs = pairs.map(|pair @ [one, other]| {
                    let both = failed(&one.thinned, &other.thinned, &failures);
                    (
                        both.prominence(one.failed).min(both.prominence(other.failed)),
                        pair,
                    )
                });
                ranked.extend(pairs.max_by(|one, other| one.0.total_cmp(&other.0)));
            }
        }
        ranked.sort_by(|one, other| other.0.total_cmp(&one.0));
        let needed = threshold(self.pair_alpha, searched);
        let mut found: Vec<Weakness> = Vec::new();
        for (_, [one, other]) in ranked.into_iter().take(PAIR_TESTS_MAX) {
            let segment = one.segment.and(&other.segment);
            let own = self.losses(&segment.rows);
            let repeats = |earlier: &Weakness| earlier.segment.repeats(&segment);
            if self.population.deviations(&own) <= needed || found.iter().any(repeats) {
                continue;
            }
            let parents = [one, other].map(|own| &own.segment.rows);
            let is_exceeded =
                |rows: &&RowSet| self.loss.population(self.losses(rows)).deviations(&own) > needed;
            if parents.iter().all(is_exceeded) {
                let means = parents.iter().map(|rows| self.costs(rows).mean());
                found.push(self.weakness(segment, means.fold(self.mean_cost, f64::max)));
            }
        }
        (found, searched)
    }

    /// What ranks weaknesses: a regressor's whole errors, or else the losses.
    fn costs(&self, rows: &RowSet) -> Sum {
        match self.is_regression {
            true => self.errors(rows).sum,
            false => self.losses(rows).sum,
        }
    }

    fn weakness(&self, segment: Segment, expected: f64) -> Weakness {
        let excess = self.costs(&segment.rows).excess(expected) / self.population.all.sum.weight;
        Weakness { segment, excess }
    }

    fn tally(&self, rows: &RowSet, entry: impl Fn(usize, &SampledRow) -> Option<(Origin, f64)>) -> Tally {
        let mut tally = Tally::default();
        rows.for_each(|at| {
            if let Some((origin, loss)) = self.rows.get(at).and_then(|row| entry(at, row)) {
                tally.add(origin, loss);
            }
        });
        tally
    }
}

/// Of the errors above 0 in ascending order, the one at the `place` for their number.
fn ranked_error(outcomes: &[Outcome], place: fn(usize) -> usize) -> Option<f64> {
    let mut errors = Vec::from_iter(outcomes.iter().map(|own| own.score).filter(|error| *error > 0.0));
    let place = place(errors.len());
    (place < errors.len()).then(|| *errors.select_nth_unstable_by(place, f64::total_cmp).1)
}

/// A condition that can be one of a pair.
struct Operand {
    segment: Segment,
    thinned: Vec<u64>,
    failed: Sum,
}

/// By input: its categories, and its values below and above each edge, unless they are rare or nearly all.
fn operands(inputs: &[Vec<Partition>], rows: f64, failures: &[u64]) -> Vec<Vec<Operand>> {
    let mut room = PAIRED_MAX;
    let sizes = (0.02 * rows).max(2.0 * CELL_RECORDS_MIN)..0.85 * rows;
    let of_input = |partition: &Partition| {
        let ranges = partition.family.range_count();
        let sides = (1..ranges).flat_map(|edge| [[0, edge - 1], [edge, ranges - 1]]);
        let runs = sides.chain((ranges..partition.levels.len()).map(|level| [level; 2]));
        let segments = runs.filter_map(|[first, last]| Segment::new(partition, first, last));
        let segments = segments.filter(|own| sizes.contains(&own.rows.count()));
        let operands = Vec::from_iter(segments.take(room).map(|segment| {
            let thinned = thinned(&segment.rows);
            Operand {
                failed: failed(&thinned, &thinned, failures),
                thinned,
                segment,
            }
        }));
        room -= operands.len();
        operands
    };
    inputs
        .iter()
        .filter_map(|partitions| partitions.last())
        .map(of_input)
        .collect()
}

/// Evenly spaced words of a set.
fn thinned(rows: &RowSet) -> Vec<u64> {
    let step = rows.0.len().div_ceil(RANKING_WORDS_MAX).max(1);
    rows.0.iter().copied().step_by(step).collect()
}

/// Counts the rows that two sets share, and the failures among them.
fn failed(one: &[u64], other: &[u64], failures: &[u64]) -> Sum {
    let (mut rows, mut failed) = (0, 0);
    for ((one, other), failures) in one.iter().zip(other).zip(failures) {
        rows += (one & other).count_ones();
        failed += (one & other & failures).count_ones();
    }
    Sum {
        weight: f64::from(rows),
        loss: f64::from(failed),
    }
}
