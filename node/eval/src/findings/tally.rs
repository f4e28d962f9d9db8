//! Weighted losses by person, and the test of some rows against the others.
//!
//! The test is a leaderboard's likelihood ratio on effective sample sizes (Rao and Scott). The design effect is the larger of a
//! cluster-robust estimate, and of one from the correlation within all persons, which also holds where few persons agree by chance.

use fieldmark_fl::findings::exact_deviations;
use fieldmark_fl::interval::CELL_RECORDS_MIN;
use fieldmark_fl::normal::Z95;
use fieldmark_results::MetricValue;

/// Fewest independent persons or records of a condition with a score.
const UNITS_MIN: usize = 10;
/// Rows whose mean weight is this many standard errors below the overall one were oversampled.
const STRATUM_DEVIATIONS: f64 = 4.0;

/// Whose a row is, and how much it counts.
#[derive(Debug, Clone, Copy)]
pub(super) struct Origin {
    pub(super) person: Option<u128>,
    pub(super) weight: f64,
}

/// The sums of the weights and the weighted losses of some rows.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Sum {
    pub(super) weight: f64,
    pub(super) loss: f64,
}

impl Sum {
    pub(super) fn mean(self) -> f64 {
        self.loss / self.weight
    }

    /// The loss beyond what this mean would give.
    pub(super) fn excess(self, mean: f64) -> f64 {
        self.loss - mean * self.weight
    }

    /// A rough score by which parts of the `whole` are ranked before they are tested: z, but for a constant factor.
    pub(super) fn prominence(self, whole: Self) -> f64 {
        let balance = self.weight * (1.0 - self.weight / whole.weight);
        match balance > 1e-9 * whole.weight {
            true => self.excess(whole.mean()) / balance.sqrt(),
            false => 0.0,
        }
    }

    pub(super) fn add(&mut self, other: Self) {
        self.weight += other.weight;
        self.loss += other.loss;
    }

    fn without(self, part: Self) -> Self {
        Self {
            weight: self.weight - part.weight,
            loss: self.loss - part.loss,
        }
    }
}

/// The squares and products of several [`Sum`]s.
#[derive(Debug, Clone, Copy, Default)]
struct Squares {
    count: usize,
    weight: f64,
    product: f64,
    loss: f64,
}

impl Squares {
    fn add(&mut self, sum: Sum) {
        self.count += 1;
        self.weight += sum.weight * sum.weight;
        self.product += sum.weight * sum.loss;
        self.loss += sum.loss * sum.loss;
    }

    /// The sum of the squared excesses.
    fn around(self, mean: f64) -> f64 {
        (self.loss - 2.0 * mean * self.product + mean * mean * self.weight).max(0.0)
    }
}

/// One model's losses on some rows. Its memory grows only with the number of persons.
#[derive(Debug, Clone, Default)]
pub(super) struct Tally {
    pub(super) sum: Sum,
    rows: Squares,
    without_person: Squares,
    /// Sorted and distinct after [`Self::settle`].
    persons: Vec<(u128, Sum)>,
}

impl Tally {
    /// A loss that is not finite is left out.
    pub(super) fn add(&mut self, Origin { person, weight }: Origin, loss: f64) {
        if !(loss.is_finite() && weight > 0.0) {
            return;
        }
        let loss = weight * loss;
        let row = Sum { weight, loss };
        self.sum.add(row);
        self.rows.add(row);
        match (person, self.persons.last_mut()) {
            (None, _) => self.without_person.add(row),
            (Some(person), Some((last, sum))) if person == *last => sum.add(row),
            (Some(person), _) => {
                if self.persons.len() == self.persons.capacity() {
                    self.settle();
                    self.persons.reserve(self.persons.len());
                }
                self.persons.push((person, row));
            }
        }
    }

    /// Joins the rows of each person. Call it after the last row, unless rows came in the order of their persons.
    pub(super) fn settle(&mut self) {
        self.persons.sort_by_key(|(person, _)| *person);
        self.persons.dedup_by(|(person, sum), (earlier, total)| {
            if person == earlier {
                total.add(*sum);
            }
            person == earlier
        });
    }

    /// The mean of unbounded losses. Its 95% confidence interval is symmetric on a logarithmic scale.
    pub(super) fn mean_error(&self) -> MetricValue {
        let (value, units) = (self.sum.mean(), self.units());
        let relative = ratio(units.around(value).sqrt(), self.sum.loss);
        let factor = (student(Z95, units.count as f64 - 1.0) * relative).exp();
        MetricValue {
            value,
            lo: value / factor,
            hi: value * factor,
        }
    }

    /// The standard error of this `mean`, for clusters. With differences and 0, it is that of McNemar's test. One further value of
    /// this `size` keeps a test's level where there are few, and keeps rounding errors from being significant.
    pub(super) fn deviation(&self, mean: f64, size: f64) -> f64 {
        let units = self.units();
        (units.around(mean) + size * size * units.weight / units.count as f64).sqrt() / self.sum.weight
    }

    /// Kish's effective number of persons and other rows, divided by their weight; 0 without rows.
    pub(super) fn units_per_weight(&self) -> f64 {
        ratio(self.sum.weight, self.units().weight)
    }

    /// Over what is independent: persons, and rows without one.
    fn units(&self) -> Squares {
        let mut units = self.without_person;
        self.persons.iter().for_each(|(_, sum)| units.add(*sum));
        units
    }
}

/// Rows with losses from 0 to 1, whose subsets are tested.
#[derive(Debug)]
pub(super) struct Population {
    pub(super) all: Tally,
    units: Squares,
    /// Between two losses of one person.
    correlation: f64,
    /// The variance of a loss, over that of one that is 0 or 1.
    dispersion: f64,
}

impl Population {
    /// Unless `is_continuous`, losses get the largest variance that their mean allows.
    pub(super) fn new(all: Tally, is_continuous: bool) -> Self {
        /// Nearly constant losses would otherwise make rounding errors significant.
        const DISPERSION_MIN: f64 = 0.25;
        let (mean, units) = (all.sum.mean(), all.units());
        let variance = all.rows.around(mean) / all.rows.weight;
        let covariance = ratio(
            units.around(mean) - all.rows.around(mean),
            units.weight - all.rows.weight,
        );
        Self {
            correlation: ratio(covariance, variance).clamp(0.0, 1.0),
            dispersion: match is_continuous {
                true => ratio(variance, mean * (1.0 - mean)).max(DISPERSION_MIN),
                false => 1.0,
            },
            units,
            all,
        }
    }

    /// Whether no subset can be tested against the rest.
    pub(super) fn is_too_small(&self) -> bool {
        self.size(&self.all) < 2.0 * CELL_RECORDS_MIN
    }

    /// Whether a subset is large enough for a score.
    pub(super) fn can_score(&self, own: &Tally) -> bool {
        own.persons.len() + own.without_person.count >= UNITS_MIN
            && self.size(own).round() >= CELL_RECORDS_MIN
    }

    /// The mean of 1 − loss on a subset, with Wilson's interval for the normal quantile `z`.
    pub(super) fn score(&self, own: &Tally, z: f64) -> MetricValue {
        let (mean, units) = (own.sum.mean().clamp(0.0, 1.0), own.units());
        let robust = ratio(units.around(mean), bernoulli(mean) * own.rows.weight);
        let effect = self.effect(units.weight / own.rows.weight).max(robust);
        let z = student(z, freedom(own.sum.weight.powi(2) / units.weight, effect));
        let (value, pull) = (1.0 - mean, z * z * effect / self.size(own));
        let margin = (pull * mean * value + pull * pull / 4.0).sqrt();
        let [lo, hi] = [-margin, margin].map(|margin| (value + pull / 2.0 + margin) / (1.0 + pull));
        MetricValue { value, lo, hi }
    }

    /// By how many standard deviations a subset loses more than the other rows; 0 if either has too few.
    pub(super) fn deviations(&self, own: &Tally) -> f64 {
        let rest = self.all.sum.without(own.sum);
        let rest_size = ratio(rest.weight.powi(2), self.all.rows.weight - own.rows.weight);
        let [mean, rest_mean] = [own.sum, rest].map(|sum| sum.mean().clamp(0.0, 1.0));
        if !(self.can_score(own) && rest_size.round() >= CELL_RECORDS_MIN && mean > rest_mean) {
            return 0.0;
        }
        // Sums over units of the squared contribution to the difference of the means. All persons begin as part of the rest.
        let scaled =
            |inside: f64, outside: f64| inside / own.sum.weight.powi(2) + outside / rest.weight.powi(2);
        let moved = |inside: f64, outside: f64, before: f64| {
            (inside / own.sum.weight - outside / rest.weight).powi(2) - (before / rest.weight).powi(2)
        };
        let lone = own.without_person;
        let mut rest_squares = self.units.weight - lone.weight;
        let mut shared = scaled(lone.weight, rest_squares);
        let mut robust = scaled(
            lone.around(mean),
            self.units.around(rest_mean) - lone.around(rest_mean),
        );
        for (person, inside) in &own.persons {
            let at = self.all.persons.partition_point(|(other, _)| other < person);
            let total = self.all.persons.get(at).map_or(*inside, |(_, total)| *total);
            let outside = total.without(*inside);
            robust += moved(
                inside.excess(mean),
                outside.excess(rest_mean),
                total.excess(rest_mean),
            );
            shared += moved(inside.weight, outside.weight, total.weight);
            rest_squares += outside.weight.powi(2) - total.weight.powi(2);
        }
        let inverse_size = scaled(own.rows.weight, 0.0);
        let binomial = bernoulli(mean) * inverse_size + bernoulli(rest_mean) / rest_size;
        let effect = self.dispersion * self.effect(shared / (inverse_size + 1.0 / rest_size));
        let effect = effect.max(ratio(robust, binomial));
        let t = exact_deviations(
            counts(self.size(own) / effect, mean),
            counts(rest_size / effect, rest_mean),
        );
        let units = 1.0 / scaled(own.units().weight, rest_squares);
        normal(t, freedom(units, effect / self.dispersion))
    }

    /// A bound on [`Self::deviations`] for the union of disjoint subsets, which needs no pass over their rows.
    pub(super) fn deviations_max(&self, parts: &[Tally]) -> f64 {
        let mut own = Sum::default();
        parts.iter().for_each(|part| own.add(part.sum));
        let rows: usize = parts.iter().map(|part| part.rows.count).sum();
        let side = |rows: usize, sum: Sum| counts(rows as f64 / self.dispersion, sum.mean().clamp(0.0, 1.0));
        let rest = side(
            self.all.rows.count.saturating_sub(rows),
            self.all.sum.without(own),
        );
        // The margin is for weights, which shrink the two sides unequally.
        exact_deviations(side(rows, own), rest) + 1.0
    }

    /// What [`Self::deviations`] is expected to be if this share of the persons had this mean loss.
    pub(super) fn expected_deviations(&self, share: f64, mean: f64) -> f64 {
        let (size, rest_mean) = (self.size(&self.all), self.all.sum.mean());
        if share * size < CELL_RECORDS_MIN || share * (self.units.count as f64) < UNITS_MIN as f64 {
            return 0.0;
        }
        let effect = self.effect(self.units.weight / self.all.rows.weight);
        let size = size / (effect * self.dispersion);
        let t = exact_deviations(
            counts(share * size, mean),
            counts((1.0 - share) * size, rest_mean),
        );
        normal(
            t,
            freedom(share * self.all.sum.weight.powi(2) / self.units.weight, effect),
        )
    }

    /// The design effect of persons with this many rows.
    fn effect(&self, rows: f64) -> f64 {
        1.0 + self.correlation * (rows - 1.0).max(0.0)
    }

    /// Kish's effective number of rows. A subset that lacks the heavy rows only by chance gains nothing from it.
    fn size(&self, own: &Tally) -> f64 {
        let kish = |tally: &Tally| ratio(tally.sum.weight.powi(2), tally.rows.weight);
        let (rows, all_rows) = (own.rows.count as f64, self.all.rows.count as f64);
        let efficiency = kish(&self.all) / all_rows;
        let shortfall = rows - all_rows * own.sum.weight / self.all.sum.weight;
        match shortfall > STRATUM_DEVIATIONS * (rows * (1.0 / efficiency - 1.0)).sqrt() {
            true => kish(own),
            false => kish(own).min(rows * efficiency),
        }
    }
}

fn ratio(numerator: f64, denominator: f64) -> f64 {
    if denominator > 0.0 {
        numerator / denominator
    } else {
        0.0
    }
}

/// The variance of a loss that is 0 or 1. It is never so small that a rounding error could exceed it.
fn bernoulli(mean: f64) -> f64 {
    (mean * (1.0 - mean)).max(1e-9)
}

fn counts(rows: f64, mean_loss: f64) -> [f64; 2] {
    [rows * (1.0 - mean_loss), rows * mean_loss]
}

/// Satterthwaite's degrees of freedom of a variance of which only the part beyond the binomial one is estimated.
fn freedom(units: f64, effect: f64) -> f64 {
    (units - 1.0).max(1.0) / (1.0 - 1.0 / effect).powi(2).max(1e-12)
}

/// Student's quantile for a normal one, by Wallace's approximation.
fn student(z: f64, freedom: f64) -> f64 {
    (freedom * (z * z / freedom).exp_m1()).sqrt()
}

/// The inverse of [`student`].
fn normal(t: f64, freedom: f64) -> f64 {
    (freedom * (t * t / freedom).ln_1p()).sqrt()
}
