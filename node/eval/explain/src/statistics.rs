//! Chance that follows from a seed, and the textbook's intervals and exact tests.

use rand_chacha::ChaCha8Rng;
use rand_core::{Rng as _, SeedableRng as _};
use statrs::distribution::{ContinuousCDF as _, StudentsT};
use statrs::function::factorial::ln_binomial;

use crate::Rate;

/// The normal quantile of a 95% interval.
const Z: f64 = 1.959_963_984_540_054;

/// Random orders, the same for the same seed.
#[derive(Debug)]
pub(crate) struct Dice(ChaCha8Rng);

impl Dice {
    pub(crate) fn new(seed: u64) -> Self {
        Self(ChaCha8Rng::seed_from_u64(seed))
    }

    pub(crate) fn key(&mut self) -> u128 {
        u128::from(self.0.next_u64()) << 64 | u128::from(self.0.next_u64())
    }

    /// The numbers below `count` in a random order (Fisher and Yates).
    pub(crate) fn order(&mut self, count: usize) -> Vec<usize> {
        let mut order: Vec<usize> = (0..count).collect();
        for last in (1..count).rev() {
            let drawn = self.0.next_u64() % (last as u64 + 1);
            order.swap(last, usize::try_from(drawn).unwrap_or(last));
        }
        order
    }
}

/// Mean and spread of numbers that come one by one (Welford).
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Moments {
    count: f64,
    pub(crate) mean: f64,
    /// Squared distances from the mean, added up.
    pub(crate) squares: f64,
}

impl Moments {
    pub(crate) fn of(values: impl Iterator<Item = f64>) -> Self {
        let mut moments = Self::default();
        values.for_each(|value| moments.add(value));
        moments
    }

    pub(crate) fn add(&mut self, value: f64) {
        self.count += 1.0;
        let before = value - self.mean;
        self.mean += before / self.count;
        self.squares += before * (value - self.mean);
    }

    /// The variance of the mean.
    pub(crate) fn uncertainty(&self) -> f64 {
        self.squares / (self.count * (self.count - 1.0)).max(1.0)
    }

    /// Half the width of Student's 95% interval for the mean.
    pub(crate) fn half_width(&self) -> f64 {
        let quantile = StudentsT::new(0.0, 1.0, self.count - 1.0).map_or(Z, |t| t.inverse_cdf(0.975));
        quantile * self.uncertainty().sqrt()
    }
}

/// So many wrong answers among so many records, with Wilson's 95% interval.
pub(crate) fn rate(wrong: usize, records: usize) -> Rate {
    let n = records.max(1) as f64;
    let share = wrong as f64 / n;
    let middle = (share + Z * Z / (2.0 * n)) / (1.0 + Z * Z / n);
    let half = Z * (share * (1.0 - share) / n + Z * Z / (4.0 * n * n)).sqrt() / (1.0 + Z * Z / n);
    Rate {
        wrong,
        records,
        share,
        lo: (middle - half).max(0.0),
        hi: (middle + half).min(1.0),
    }
}

/// Fisher's exact test, one-sided: the chance that `records` drawn from `all` hold at least `wrong` of its `all_wrong`.
pub(crate) fn fisher((wrong, records): (usize, usize), (all_wrong, all): (usize, usize)) -> f64 {
    let ways = |of: usize, taken: usize| ln_binomial(of as u64, taken as u64);
    let total = ways(all, records);
    let exactly = |k: usize| (ways(all_wrong, k) + ways(all - all_wrong, records - k) - total).exp();
    (wrong..=records.min(all_wrong))
        .map(exactly)
        .sum::<f64>()
        .min(1.0)
}

/// McNemar's exact test, one-sided: the chance of at least `worse` heads in `worse + better` tosses.
pub(crate) fn mcnemar(worse: usize, better: usize) -> f64 {
    let tosses = (worse + better) as u64;
    let exactly = |k: u64| (ln_binomial(tosses, k) - tosses as f64 * 2_f64.ln()).exp();
    (worse as u64..=tosses).map(exactly).sum::<f64>().min(1.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tests_and_intervals_are_those_of_scipy() {
        let close =
            |found: f64, expected: f64| assert!((found - expected).abs() < 1e-6, "{found} is not {expected}");
        // fisher_exact([[8, 2], [1, 5]], "greater")
        close(fisher((8, 10), (9, 16)), 0.024_475_524);
        // binomtest(9, 12, alternative="greater")
        close(mcnemar(9, 3), 0.072_998_047);
        // binomtest(3, 20).proportion_ci(method="wilson")
        close(rate(3, 20).lo, 0.052_368_746);
        close(rate(3, 20).hi, 0.360_418_865);
        // t.ppf(0.975, 3) * sem([1, 2, 4, 9])
        close(
            Moments::of([1.0, 2.0, 4.0, 9.0].into_iter()).half_width(),
            5.663_204_7,
        );
    }
}
