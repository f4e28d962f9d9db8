//! What ρ-zCDP proves about membership inference.
//!
//! An attacker's guess is post-processing, so the two-point distributions of its true and false positive rates have a Rényi
//! divergence of at most α·ρ, in both directions and at every order α ≥ 1. Any subset of the orders gives a valid bound. The curve
//! of the Gaussian mechanism is lower, which leaves room for label checks.

use fieldmark_fl::privacy::search::{FINE, grid_minimum};

/// The name of this method in JSON.
pub const METHOD: &str = "zcdp-renyi";
/// Added to every probability, for rounding errors and the resolution of the searches.
const MARGIN: f64 = 1e-8;
const BISECTIONS: u32 = 32;

/// The highest accuracy of any attack at a 50% prior.
///
/// The constraints are convex and symmetric, so the best attack has equal error rates. That is randomised response, for which the
/// order 1 is the strictest.
#[must_use]
pub fn accuracy_max(rho: f64) -> f64 {
    largest(0.5, |accuracy| kullback_leibler(accuracy, 1.0 - accuracy) > rho)
}

/// The highest true positive rate of any attack, at a false positive rate between 0 and 1.
#[must_use]
pub fn true_positive_rate_max(rho: f64, false_positive_rate: f64) -> f64 {
    // The bound grows with the rate, and the logarithms need a positive one.
    let q = false_positive_rate.max(f64::MIN_POSITIVE);
    largest(q, |p| violates(rho, p, q) || violates(rho, q, p))
}

/// The highest accuracy of any attack on a unit that is in the data with probability `prior`.
#[must_use]
pub fn accuracy_max_at(rho: f64, prior: f64) -> f64 {
    // The error is convex in the false positive rate, so the search finds its minimum.
    let error = |rate: f64| prior * (1.0 - true_positive_rate_max(rho, rate)) + (1.0 - prior) * rate;
    (1.0 - grid_minimum(&[0.0, 1.0], FINE, error).1 + MARGIN).min(1.0)
}

/// An upper bound on the probabilities from `low` to 1 that are not excluded.
fn largest(mut low: f64, is_excluded: impl Fn(f64) -> bool) -> f64 {
    let mut high = 1.0_f64;
    for _ in 0..BISECTIONS {
        let middle = low + (high - low) / 2.0;
        if is_excluded(middle) {
            high = middle;
        } else {
            low = middle;
        }
    }
    (high + MARGIN).min(1.0)
}

fn kullback_leibler(p: f64, q: f64) -> f64 {
    p * libm::log(p / q) + (1.0 - p) * libm::log((1.0 - p) / (1.0 - q))
}

/// Whether Bernoulli(p) diverges from Bernoulli(q) by more than ρ-zCDP allows, at the order 1 or on a grid of higher orders.
fn violates(rho: f64, p: f64, q: f64) -> bool {
    let outcomes = [(p, q), (1.0 - p, 1.0 - q)].map(|(p, q)| (libm::log(p), libm::log(p / q)));
    let violates_order = |step: i32| {
        // α − 1
        let excess = libm::exp(f64::from(step) / 16.0);
        let [yes, no] = outcomes.map(|(log_probability, loss)| log_probability + excess * loss);
        let log_moment = yes.max(no) + libm::log1p(libm::exp(-(yes - no).abs()));
        log_moment > excess * (1.0 + excess) * rho
    };
    kullback_leibler(p, q) > rho || (-64..=128).any(violates_order)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// ρ, the accuracies at priors of 50% and 10%, and the true positive rate at a false positive rate of 1%. Computed with SciPy
    /// (`brentq`, `minimize_scalar`) over 6,001 orders in both directions, without using the symmetry.
    const REFERENCE: [[f64; 4]; 5] = [
        [0.001, 0.511_179_408, 0.9, 0.011_440_470],
        [0.1, 0.610_870_958, 0.900_000_055, 0.035_062_494],
        [0.3, 0.688_797_336, 0.900_471_144, 0.077_180_287],
        [1.0, 0.823_959_114, 0.918_772_256, 0.261_498_818],
        [5.0, 0.993_717_145, 0.993_717_145, 0.993_945_848],
    ];

    #[test]
    fn the_bounds_are_just_above_the_reference() {
        for [rho, even, rare, detected] in REFERENCE {
            for (found, expected, tolerance) in [
                (accuracy_max(rho), even, 1e-7),
                (accuracy_max_at(rho, 0.1), rare, 3e-4),
                (true_positive_rate_max(rho, 0.01), detected, 3e-4),
            ] {
                assert!(
                    (expected..expected + tolerance).contains(&found),
                    "{rho}: {found}, not {expected}"
                );
            }
        }
    }

    #[test]
    fn the_accuracy_at_a_limit_also_covers_its_label_checks() {
        use fieldmark_fl::privacy::{Delta, Epsilon, headroom::headroom, rho_limit};
        for delta in [0.1, 1e-6, 1e-30].map(|value| Delta::new(value).unwrap()) {
            for epsilon in [0.01, 0.1, 0.5, 2.0, 8.0, 20.0, 75.0].map(|value| Epsilon::new(value).unwrap()) {
                let limit = rho_limit(epsilon, delta);
                let mu = libm::sqrt(2.0 * limit.saturating_add(headroom(epsilon, delta)).value() / 0.98);
                assert!(
                    fieldmark_fl::normal::cdf(mu / 2.0) <= accuracy_max(limit.value()),
                    "{epsilon:?} {delta:?}"
                );
            }
        }
    }

    #[test]
    fn no_loss_allows_only_guessing_and_a_huge_loss_allows_certainty() {
        assert!(accuracy_max(0.0) < 0.500_001);
        assert_eq!([accuracy_max(1e6), true_positive_rate_max(1e6, 0.001)], [1.0; 2]);
    }
}
