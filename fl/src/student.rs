//! Student's quantile, the same on every machine. Leaderboards depend on it, and `statrs` computes it with the C library.

use libm::{exp, lgamma, log, log1p};

use crate::normal::cdf;

/// The relative change at which an iteration ends, and its most steps.
const PRECISION: f64 = 1e-14;
const STEPS_MAX: u32 = 1_000;

/// The point beyond which Student's distribution has the tail that the normal distribution has beyond `z`. It is `z` itself unless
/// that is positive and `freedom` is at least 1.
pub(crate) fn quantile(z: f64, freedom: f64) -> f64 {
    if !(z > 0.0 && freedom >= 1.0) {
        return z;
    }
    let (half, target) = (freedom / 2.0, cdf(-z));
    let ln_beta = lgamma(half) + lgamma(0.5) - lgamma(half + 0.5);
    // The tail is convex, so Newton's method approaches the root from below.
    let mut t = z;
    for _ in 0..STEPS_MAX {
        let ratio = t * t / freedom;
        let density = exp(-(half + 0.5) * log1p(ratio) - log(freedom) / 2.0 - ln_beta);
        // Both forms are the incomplete beta function, each where its fraction converges quickly.
        let x = 1.0 / (1.0 + ratio);
        let tail = match x < (half + 1.0) / (half + 2.5) {
            true => t * density * fraction(half, 0.5, x) / freedom,
            false => 0.5 - t * density * fraction(0.5, half, ratio * x),
        };
        let step = (tail - target) / density;
        if !step.is_finite() || step <= t * PRECISION {
            break;
        }
        t += step;
    }
    t
}

/// The continued fraction of the incomplete beta function (DLMF 8.17.22), by Lentz's method.
fn fraction(a: f64, b: f64, x: f64) -> f64 {
    let (mut c, mut d) = (1.0, 1.0 / (1.0 - (a + b) * x / (a + 1.0)));
    let mut value = d;
    for m in (1..STEPS_MAX).map(f64::from) {
        let even = m * (b - m) * x / ((a + 2.0 * m - 1.0) * (a + 2.0 * m));
        let odd = -(a + m) * (a + b + m) * x / ((a + 2.0 * m) * (a + 2.0 * m + 1.0));
        for term in [even, odd] {
            (c, d) = (1.0 + term / c, 1.0 / (1.0 + term * d));
            value *= c * d;
        }
        if (c * d - 1.0).abs() < PRECISION {
            break;
        }
    }
    value
}

#[cfg(test)]
#[expect(clippy::disallowed_types, reason = "statrs is the reference")]
mod tests {
    use statrs::distribution::{ContinuousCDF as _, StudentsT};

    use super::*;

    #[test]
    fn it_agrees_with_statrs() {
        for freedom in [1.0, 1.5, 2.0, 4.0, 17.3, 500.0, 10_000.0] {
            for z in [0.1, 1.0, 1.96, 2.8, 4.5] {
                let expected = StudentsT::new(0.0, 1.0, freedom).unwrap().inverse_cdf(cdf(z));
                let found = quantile(z, freedom);
                assert!(
                    (found / expected - 1.0).abs() < 1e-8,
                    "{freedom}, {z}: {found}, not {expected}"
                );
            }
        }
        assert_eq!([quantile(0.0, 3.0), quantile(2.0, f64::NAN)], [0.0, 2.0]);
    }
}
