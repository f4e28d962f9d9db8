//! The sums of score and loss over some records, and the test that compares two of them.

use libm::{expm1, log1p, sqrt};

use crate::interval::{Estimate, Score, bounded_mean};

/// The search for the likelihood ratio ends at this log odds ratio.
const TILT_MAX: f64 = 30.0;
const BISECTIONS: usize = 40;

/// The sums of the score and of 1 − score over some records.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Tally {
    pub(super) score: f64,
    pub(super) loss: f64,
    /// Of the noise in the loss. That in the score is no larger.
    pub(super) variance: f64,
}

impl Tally {
    pub(super) fn records(self) -> f64 {
        self.score + self.loss
    }

    /// The mean score, and its variance. Two records of each kind are added for that, as in Agresti and Coull's interval.
    pub(super) fn mean(self) -> Estimate {
        let (records, value) = (self.records(), (self.score / self.records()).clamp(0.0, 1.0));
        let rate = (value * records + 2.0) / (records + 4.0);
        Estimate {
            value,
            variance: (records * rate * (1.0 - rate) + self.variance * noise_factor(rate))
                / (records * records),
        }
    }

    /// The mean score with its interval.
    pub(super) fn estimate(self) -> Score {
        // Both sums are taken to have the same noise, so that of their sum is independent of that of their difference.
        let half_sum = Estimate {
            value: (self.score - self.loss) / 2.0,
            variance: self.variance / 2.0,
        };
        bounded_mean(&half_sum, &self.count())
    }

    pub(super) fn count(self) -> Estimate {
        Estimate {
            value: self.records(),
            variance: 2.0 * self.variance,
        }
    }

    /// Whether the count is above so many standard deviations of its noise.
    pub(super) fn exceeds_noise(self, sigmas: f64) -> bool {
        self.records() > sigmas * sqrt(self.count().variance)
    }

    /// The binomial tally with the same mean and precision, if a loss has this fraction of the binomial variance.
    pub(super) fn effective(self, dispersion: f64) -> Self {
        Self {
            score: self.score / dispersion,
            loss: self.loss / dispersion,
            variance: self.variance / (dispersion * dispersion),
        }
    }

    pub(super) fn plus(self, other: Self) -> Self {
        Self {
            score: self.score + other.score,
            loss: self.loss + other.loss,
            variance: self.variance + other.variance,
        }
    }

    /// Without a part of it, and without that part's noise.
    pub(super) fn without(self, part: Self) -> Self {
        Self {
            score: self.score - part.score,
            loss: self.loss - part.loss,
            variance: (self.variance - part.variance).max(0.0),
        }
    }
}

/// The multiple of a cell's noise variance that is in `(1 − rate)·loss − rate·score`.
pub(super) fn noise_factor(rate: f64) -> f64 {
    rate * rate + (1.0 - rate) * (1.0 - rate)
}

/// The standard deviation of the noise in the excess loss of `own`, which is a part of `all`.
pub(super) fn excess_noise(own: Tally, all: Tally) -> f64 {
    let share = own.records() / all.records();
    let variance = (1.0 - share) * (1.0 - share) * own.variance + share * share * all.without(own).variance;
    sqrt(noise_factor(all.mean().value) * variance)
}

/// By how many standard deviations these records lose more than at a known rate, or 0.
pub(super) fn deviations_from(own: Tally, rate: f64) -> f64 {
    // So many other records have no sampling error to speak of.
    let records = 1e6 * own.records();
    let rest = Tally {
        score: records * (1.0 - rate),
        loss: records * rate,
        variance: 0.0,
    };
    deviations(own, rest)
}

/// By how many standard deviations `own` loses more than `rest`: the signed root of the likelihood ratio, or 0.
///
/// With the share s of `own` and the common loss rate p, the excess loss is `(1 − s)·own.loss − s·rest.loss`. Its cumulant
/// generating function K is that of two binomials and the noise, and the ratio's logarithm is the maximum of `t·excess − K(t)`.
pub(super) fn deviations(own: Tally, rest: Tally) -> f64 {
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
