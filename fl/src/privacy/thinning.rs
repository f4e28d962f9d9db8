//! The rate at which units are kept independently of each other, so that they almost never exceed a report's capacity.
//!
//! A sample of a fixed size lets one unit displace another, which costs four times the ρ in training. Independent draws displace nobody
//! unless they overflow. That happens with a probability below 2⁻¹⁷⁰, for which every conversion of ρ leaves room in δ, over as many
//! charges as a filter holds. `docs/explanation/privacy-series.md` has the argument.

use libm::{log, log1p};

/// −ln of the largest probability of an overflow; 2⁻¹⁷⁰ would be 117.84.
const OVERFLOW_EXPONENT: f64 = 118.0;
/// Bisections of the rate.
const STEPS: u32 = 64;

/// The probability with which each of at most `bound` units is kept for a report of at most `capacity`. The bound must not follow from
/// the data. `None` if all fit, or if less than half of the capacity would be used.
///
/// ```
/// let rate = fieldmark_fl::privacy::thinning::rate(5_000, 6_000);
/// assert!(rate.is_some_and(|rate| (0.75..0.76).contains(&rate)));
/// ```
pub fn rate(capacity: u32, bound: u64) -> Option<f64> {
    if bound <= u64::from(capacity) {
        return None;
    }
    let (capacity, bound) = (f64::from(capacity), bound as f64);
    let full = capacity / bound;
    // Chernoff's bound: P[Binomial(N, q) ≥ m] ≤ exp(−N · KL(m/N ‖ q)) for q < m/N.
    let is_safe = |rate: f64| {
        capacity * log(full / rate) + (bound - capacity) * (log1p(-full) - log1p(-rate)) >= OVERFLOW_EXPONENT
    };
    let (mut low, mut high) = (full / 2.0, full);
    if !is_safe(low) {
        return None;
    }
    for _ in 0..STEPS {
        let middle = f64::midpoint(low, high);
        if is_safe(middle) {
            low = middle
        } else {
            high = middle
        }
    }
    Some(low)
}

#[cfg(test)]
mod tests {
    use libm::{exp, lgamma, pow};

    use super::*;
    use crate::budget::CHARGES_MAX;
    use crate::privacy::Delta;

    /// The exact probability that at least `capacity` units are kept.
    fn overflow(capacity: u32, bound: u32, rate: f64) -> f64 {
        let all = f64::from(bound);
        let probability = |kept: f64| {
            let ways = lgamma(all + 1.0) - lgamma(kept + 1.0) - lgamma(all - kept + 1.0);
            exp(ways + kept * log(rate) + (all - kept) * log1p(-rate))
        };
        (capacity..=bound).map(f64::from).map(probability).sum()
    }

    #[test]
    fn an_overflow_is_just_less_likely_than_promised() {
        for (capacity, bound) in [
            (180, 181),
            (400, 500),
            (5_000, 5_001),
            (5_000, 6_000),
            (700, 100_000),
        ] {
            let found = overflow(capacity, bound, rate(capacity, bound.into()).unwrap());
            let promised = pow(2.0, -170.0);
            assert!(
                (promised / 1_000.0..promised).contains(&found),
                "{capacity} of {bound}: {found:e}"
            );
        }
    }

    #[test]
    fn nothing_is_thinned_if_it_fits_or_too_little_would_remain() {
        for (capacity, bound) in [(5_000, 5_000), (5_000, 0), (50, 51), (400, 100_000), (0, 1)] {
            assert_eq!(rate(capacity, bound), None, "{capacity} of {bound}");
        }
        assert!(rate(5_000, u64::MAX).is_some_and(|rate| rate < 1e-15));
    }

    #[test]
    fn the_overflows_of_a_full_filter_fit_into_the_margin_of_the_smallest_delta() {
        // The part of δ that the margin of `conversion_bound` leaves unused.
        const ROOM: f64 = 1e-15;
        let all = CHARGES_MAX as f64 * exp(-OVERFLOW_EXPONENT);
        assert!(Delta::new(all / ROOM).is_err() && Delta::new(1e-30).is_ok());
    }
}
