//! Searches one model's losses on the sample for levels, runs of ranges and pairs of conditions that lose more than the rest.
//!
//! Only the most prominent runs and pairs are tested, but Bonferroni's correction counts all that could have been chosen.

use fieldmark_fl::findings::Gain;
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
/// A regressor's errors are capped at this quantile for the test, so that a few outliers are not a finding.
const CAP_PERCENTILE: usize = 95;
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
    /// Its loss beyond the overall mean, for each row of the sample. For a pair, that beyond the worse of its two conditions.
    pub(super) excess: f64,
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
    rows: &'s [SampledRow],
    outcomes: Vec<Outcome>,
    /// From 0 to 1.
    losses: Vec<f64>,
    is_regression: bool,
}

impl<'s> Search<'s> {
    pub(super) fn new(
        sample: &'s Reservoir,
        inputs: &[Vec<Partition>],
        model: usize,
        is_regression: bool,
    ) -> Self {
        let outcomes = sample.outcomes(model);
        let cap = is_regression.then(|| error_cap(&outcomes));
        let loss = |own: &Outcome| cap.map_or(1.0 - own.score, |cap| own.score / cap).clamp(0.0, 1.0);
        let losses = Vec::from_iter(outcomes.iter().map(loss));
        let mut all = Tally::default();
        sample
            .rows
            .iter()
            .zip(&losses)
            .for_each(|(row, loss)| all.add(row.origin, *loss));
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
            population: Population::new(all, is_regression),
            level_threshold: threshold(LEVEL_ALPHA, levels.count()),
            run_threshold: threshold(RUN_ALPHA, runs.sum()),
            rows: &sample.rows,
            outcomes,
            losses,
            is_regression,
        }
    }

    pub(super) fn losses(&self, rows: &RowSet) -> Tally {
        self.tally(rows, |at, row| Some((row.origin, *self.losses.get(at)?)))
    }

    /// A regressor's errors, without the cap. Of any other model, its scores.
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
        self.population.can_score(&gains).then(|| Gain {
            value: gains.sum.mean(),
            deviation: gains.paired_deviation(if self.is_regression { overall } else { 1.0 }),
            shortfall: sign * (overall - self.errors(rows).sum.mean()),
            share: gains.sum.weight / self.population.all.sum.weight,
        })
    }

    /// The mean loss if a regressor's errors were this many times as large.
    pub(super) fn scaled_loss(&self, factor: f64) -> f64 {
        let rows = self
            .rows
            .iter()
            .zip(&self.losses)
            .filter(|(_, loss)| loss.is_finite());
        rows.map(|(row, loss)| row.origin.weight * (factor * loss).min(1.0))
            .sum::<f64>()
            / self.population.all.sum.weight
    }

    /// Whether most of the loss comes from missing the `positive` class, or from values that are too low. `None` unless significant.
    pub(super) fn is_under(&self, rows: &RowSet, positive: Option<usize>) -> Option<bool> {
        let errors = self.tally(rows, |at, row| {
            let is_below = self.outcomes.get(at)?.is_below?;
            let is_under = if self.is_regression {
                is_below
            } else {
                row.class? == positive?
            };
            let weight = row.origin.weight * self.losses.get(at)?;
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
                found.push(self.weakness(segment, &own, self.population.all.sum.mean()));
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
        let needed = threshold(PAIR_ALPHA, searched);
        let mut found: Vec<Weakness> = Vec::new();
        for (_, [one, other]) in ranked.into_iter().take(PAIR_TESTS_MAX) {
            let segment = one.segment.and(&other.segment);
            let own = self.losses(&segment.rows);
            let repeats = |earlier: &Weakness| {
                let rows = &earlier.segment.rows;
                2.0 * rows.and(&segment.rows).count() > rows.count().min(segment.rows.count())
            };
            if self.population.deviations(&own) <= needed || found.iter().any(repeats) {
                continue;
            }
            let parents =
                [one, other].map(|own| Population::new(self.losses(&own.segment.rows), self.is_regression));
            if parents.iter().all(|parent| parent.deviations(&own) > needed) {
                let expected = parents
                    .iter()
                    .map(|parent| parent.all.sum.mean())
                    .fold(mean, f64::max);
                found.push(self.weakness(segment, &own, expected));
            }
        }
        (found, searched)
    }

    fn weakness(&self, segment: Segment, own: &Tally, expected: f64) -> Weakness {
        let excess = own.sum.excess(expected) / self.population.all.sum.weight;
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

fn error_cap(outcomes: &[Outcome]) -> f64 {
    let mut errors = Vec::from_iter(outcomes.iter().map(|own| own.score).filter(|error| *error > 0.0));
    match errors.len() {
        0 => 1.0,
        count => {
            *errors
                .select_nth_unstable_by(count * CAP_PERCENTILE / 100, f64::total_cmp)
                .1
        }
    }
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
