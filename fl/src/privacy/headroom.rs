//! The ρ that Gaussian noise may spend beyond a budget's limit without exceeding its (ε, δ).
//!
//! A limit converts ρ to (ε, δ) for any mechanism, which is loose for Gaussian ones. `docs/explanation/privacy-labels.md` has the
//! argument. Only label checks spend the headroom.

use libm::{exp, sqrt};

use super::{Delta, Epsilon, Rho, rho_limit};
use crate::normal::{cdf, ln_cdf};

/// The least σ² from which a discrete Gaussian counts as a continuous one that costs ρ/0.98.
pub const SIGMA_SQUARED_MIN: u64 = 150;
/// The fraction of ε and δ that the exact curve may use. The rest covers the discrete noise, thinning and send times.
const USABLE: f64 = 0.9999;

/// The headroom of a budget, rounded down. It is at most an eighth of [`rho_limit`].
#[must_use]
pub fn headroom(epsilon: Epsilon, delta: Delta) -> Rho {
    let limit = rho_limit(epsilon, delta).units();
    let fits = |units| {
        gaussian_delta(Rho::from_units(units).value(), USABLE * epsilon.value()) <= USABLE * delta.value()
    };
    let mut low = 0;
    let mut high = 2 * limit;
    while high - low > 1 {
        let middle = low + (high - low) / 2;
        if fits(middle) {
            low = middle;
        } else {
            high = middle;
        }
    }
    Rho::from_units((low / 50 * 49).saturating_sub(limit).min(limit / 8))
}

/// The exact δ at ε of a continuous Gaussian mechanism that costs ρ > 0 (Balle and Wang 2018).
fn gaussian_delta(rho: f64, epsilon: f64) -> f64 {
    let mu = sqrt(2.0 * rho);
    cdf(mu / 2.0 - epsilon / mu) - exp(epsilon + ln_cdf(-mu / 2.0 - epsilon / mu))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::privacy::epsilon_of;

    #[test]
    fn the_headroom_at_epsilon_2_is_the_documented_one() {
        let epsilon = Epsilon::new(2.0).unwrap();
        let delta = Delta::new(1e-6).unwrap();
        let found = headroom(epsilon, delta);
        assert!((found.value() - 0.01032).abs() < 1e-5, "{found:?}");
        let total = epsilon_of(rho_limit(epsilon, delta).saturating_add(found), delta);
        assert!((2.11..2.13).contains(&total), "{total}");
    }

    #[test]
    fn the_headroom_grows_with_epsilon_and_satisfies_the_exact_curve() {
        for delta in [0.1, 1e-6, 1e-30].map(|value| Delta::new(value).unwrap()) {
            let mut previous = Rho::ZERO;
            for step in 0..40 {
                let epsilon = Epsilon::new(0.01 * 1.25_f64.powi(step)).unwrap();
                let found = headroom(epsilon, delta);
                assert!(found > previous, "{epsilon:?} {delta:?}");
                let total = rho_limit(epsilon, delta).saturating_add(found).value() / 0.98;
                assert!(gaussian_delta(total, epsilon.value()) <= delta.value());
                previous = found;
            }
        }
    }

    #[test]
    fn continuous_noise_with_gaussian_rounding_is_the_discrete_gaussian() {
        let density = |x: f64, variance: f64| {
            (-x * x / (2.0 * variance)).exp() / (2.0 * std::f64::consts::PI * variance).sqrt()
        };
        let mass = |at: f64, mean: f64, variance: f64| {
            let total: f64 = (-300..=300).map(|k| density(f64::from(k) - mean, variance)).sum();
            density(at - mean, variance) / total
        };
        let variance = SIGMA_SQUARED_MIN as f64;
        for at in [0.0, 1.0, 12.0, 60.0] {
            let points = (-300..=300).map(|step| at + f64::from(step) / 10.0);
            let rounded: f64 = points
                .map(|y| density(y, variance - 3.0) * mass(at, y, 3.0) / 10.0)
                .sum();
            assert!((rounded / mass(at, 0.0, variance) - 1.0).abs() < 1e-10, "{at}");
        }
    }
}
