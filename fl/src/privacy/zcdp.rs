//! Zero-concentrated differential privacy: from a stated (ε, δ) to the σ² of discrete Gaussian noise
//! on a vector, and back.
//!
//! A released vector has many entries, all noised with independent discrete Gaussians of the same
//! σ². For such vectors the exact (ε, δ) curve of the discrete Gaussian depends on the worst
//! direction of the sensitivity and has no proven closed form, but Δ²/2σ²-zCDP holds exactly as
//! in the continuous case (Canonne, Kamath and Steinke 2020, on the multivariate discrete Gaussian),
//! it composes by addition, which is what [`crate::budget`] needs, and converts to (ε, δ) at a
//! cost of less than a tenth of the noise (7% at ε = 2, δ = 1e-6). So calibration of vectors takes
//! this route.
//!
//! ρ is kept as an integer number of 1e-12 units, rounded up when spent and down when it is a
//! limit, so that sums are exact and every machine agrees on them.

use libm::{exp, log, log1p};
use serde::{Deserialize, Serialize};

use super::PrivacyError;
use super::params::{Delta, Epsilon};
use super::search::{FINE, grid_minimum};
use crate::noise::SIGMA_SQUARED_MAX;

/// Units of [`Rho`] in 1.
const RHO_UNIT: u64 = 1_000_000_000_000;

/// ρ of zero-concentrated differential privacy, in exact units of 1e-12.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Rho(u64);

impl Rho {
    /// No loss.
    pub const ZERO: Self = Self(0);

    /// From units of 1e-12.
    pub const fn from_units(units: u64) -> Self {
        Self(units)
    }

    /// In units of 1e-12.
    pub const fn units(self) -> u64 {
        self.0
    }

    /// ρ = Δ²/2σ² of a discrete Gaussian, rounded up.
    ///
    /// # Errors
    /// σ² is zero. A ρ beyond the largest representable one (about 1.8e7) saturates.
    pub fn of_gaussian(l2_squared: u64, sigma_squared: u64) -> Result<Self, PrivacyError> {
        if sigma_squared == 0 {
            return Err(PrivacyError::NoNoise);
        }
        let numerator = u128::from(l2_squared) * u128::from(RHO_UNIT);
        let units = numerator.div_ceil(2 * u128::from(sigma_squared));
        Ok(Self(u64::try_from(units).unwrap_or(u64::MAX)))
    }

    /// The sum, or nothing if it does not fit.
    pub fn checked_add(self, other: Self) -> Option<Self> {
        self.0.checked_add(other.0).map(Self)
    }

    /// The sum, or the largest ρ if it does not fit.
    #[must_use]
    pub fn saturating_add(self, other: Self) -> Self {
        Self(self.0.saturating_add(other.0))
    }

    /// The difference, zero at least.
    #[must_use]
    pub fn saturating_sub(self, other: Self) -> Self {
        Self(self.0.saturating_sub(other.0))
    }

    /// The part of a task's limit that is reserved for the send time: a tenth if the task plans by size.
    #[must_use]
    pub const fn for_send_time(self, plans_by_size: bool) -> Self {
        if plans_by_size {
            Self(self.0 / 10)
        } else {
            Self::ZERO
        }
    }

    /// The rest of that limit, to which the aggregators' noise is calibrated.
    #[must_use]
    pub fn for_reports(self, plans_by_size: bool) -> Self {
        self.saturating_sub(self.for_send_time(plans_by_size))
    }

    /// The nearest float.
    pub fn value(self) -> f64 {
        self.0 as f64 / RHO_UNIT as f64
    }
}

/// The noise of one aggregator: every entry gets a discrete Gaussian of this σ².
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoiseScale {
    /// σ², in the squared units of the released (weighted) vector.
    pub sigma_squared: u64,
}

/// The least noise whose reported ε (see [`epsilon_at`]) is at most `epsilon`.
///
/// # Errors
/// The noise needed is more than the sampler can draw.
///
/// ```
/// use fieldmark_fl::privacy::{Delta, Epsilon, calibrate, epsilon_at};
/// let (epsilon, delta) = (Epsilon::new(2.0)?, Delta::new(1e-6)?);
/// let scale = calibrate(10_000, epsilon, delta)?;
/// assert!(epsilon_at(10_000, scale.sigma_squared, delta) <= 2.0);
/// assert!(epsilon_at(10_000, scale.sigma_squared - 1, delta) > 2.0);
/// # Ok::<(), fieldmark_fl::privacy::PrivacyError>(())
/// ```
pub fn calibrate(l2_squared: u64, epsilon: Epsilon, delta: Delta) -> Result<NoiseScale, PrivacyError> {
    calibrate_rho(l2_squared, rho_limit(epsilon, delta))
}

/// The least noise that costs at most `limit`.
///
/// # Errors
/// As [`calibrate`].
pub fn calibrate_rho(l2_squared: u64, limit: Rho) -> Result<NoiseScale, PrivacyError> {
    if limit == Rho::ZERO {
        return Err(PrivacyError::TooMuchNoise { needed: u128::MAX });
    }
    // The least integer σ² with ⌈Δ²·10¹²/2σ²⌉ ≤ limit, exactly.
    let numerator = u128::from(l2_squared) * u128::from(RHO_UNIT);
    let needed = numerator.div_ceil(2 * u128::from(limit.0)).max(1);
    match u64::try_from(needed) {
        Ok(sigma_squared) if sigma_squared <= SIGMA_SQUARED_MAX => Ok(NoiseScale { sigma_squared }),
        _ => Err(PrivacyError::TooMuchNoise { needed }),
    }
}

/// ε at δ of one release with sensitivity √`l2_squared` and noise σ², rounded up; infinite
/// without noise.
pub fn epsilon_at(l2_squared: u64, sigma_squared: u64, delta: Delta) -> f64 {
    Rho::of_gaussian(l2_squared, sigma_squared).map_or(f64::INFINITY, |rho| epsilon_of(rho, delta))
}

/// The largest ρ whose ε at δ is at most `epsilon`, rounded down.
pub fn rho_limit(epsilon: Epsilon, delta: Delta) -> Rho {
    let within = |units| epsilon_of(Rho(units), delta) <= epsilon.value();
    let (mut low, mut high) = (0, 2 * RHO_UNIT * 100);
    while high - low > 1 {
        let middle = low + (high - low) / 2;
        if within(middle) {
            low = middle
        } else {
            high = middle
        }
    }
    Rho(low)
}

/// The least ε such that ρ-zCDP implies (ε, δ)-DP by the bound of Canonne, Kamath and Steinke
/// (2020, proposition 12), minimised over continuous orders α > 1:
/// ε = αρ + ln(1 − 1/α) − ln(αδ)/(α − 1). Every α gives a valid bound, so the search cannot
/// understate ε; rounding errors are added on top.
pub fn epsilon_of(rho: Rho, delta: Delta) -> f64 {
    epsilon_of_real(rho.value(), delta)
}

/// [`epsilon_of`] a ρ that is not in units.
pub fn epsilon_of_real(rho: f64, delta: Delta) -> f64 {
    if rho <= 0.0 {
        return 0.0;
    }
    let ln_delta = log(delta.value());
    let bound = |u: f64| conversion_bound(rho, ln_delta, u);
    // α − 1 = e^u; the best u is near half of ln(ln(1/δ)/ρ), and the bound is unimodal around it.
    let centre = log(-ln_delta / rho) / 2.0;
    let coarse: Vec<f64> = (-32..=32).map(|step| centre + f64::from(step) / 4.0).collect();
    grid_minimum(&coarse, FINE, bound).1.max(0.0)
}

/// The bound at α = 1 + e^u, with a margin for the rounding of its terms. What rounding leaves of it covers the overflows of
/// [`super::thinning`], so it must not shrink.
fn conversion_bound(rho: f64, ln_delta: f64, u: f64) -> f64 {
    let excess = exp(u);
    let order = 1.0 + excess;
    let terms = [
        order * rho,
        -log1p(1.0 / excess),
        -(ln_delta + log1p(excess)) / excess,
    ];
    let size: f64 = terms.iter().map(|term| term.abs()).sum();
    terms.iter().sum::<f64>() + 16.0 * f64::EPSILON * size
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn epsilon(value: f64) -> Epsilon {
        Epsilon::new(value).unwrap()
    }

    fn delta(value: f64) -> Delta {
        Delta::new(value).unwrap()
    }

    #[test]
    fn conversion_matches_the_reference_values_from_above() {
        // (ρ in units, δ, exact ε): 40-digit minimisation over continuous orders.
        let rows = [
            (5_000_000_000, 1e-5, 0.375_261_235_699_023_15),
            (500_000_000_000, 1e-5, 4.728_386_984_943_314),
        ];
        for (units, del, exact) in rows {
            let found = epsilon_of(Rho::from_units(units), delta(del));
            assert!(found >= exact && found < exact * (1.0 + 1e-9), "{found} {exact}");
        }
    }

    #[test]
    fn the_calibrated_noise_is_the_least_that_keeps_the_promise() {
        for eps in [0.05, 0.5, 2.0, 8.0, 50.0] {
            for l2_squared in [1u64, 357, 10_000, 1 << 36] {
                let del = delta(1e-6);
                let Ok(NoiseScale { sigma_squared }) = calibrate(l2_squared, epsilon(eps), del) else {
                    continue;
                };
                assert!(epsilon_at(l2_squared, sigma_squared, del) <= eps);
                if sigma_squared > 1 {
                    assert!(epsilon_at(l2_squared, sigma_squared - 1, del) > eps);
                }
            }
        }
    }

    #[test]
    fn noise_beyond_the_sampler_is_refused() {
        let error = calibrate(1 << 40, epsilon(1e-4), delta(1e-9)).unwrap_err();
        assert!(matches!(error, PrivacyError::TooMuchNoise { .. }));
    }

    #[test]
    fn parameters_out_of_range_are_refused() {
        for bad in [0.0, -1.0, f64::NAN, f64::INFINITY, 100.1] {
            assert!(Epsilon::new(bad).is_err());
        }
        for bad in [0.0, -1.0, f64::NAN, 0.5, 1e-31] {
            assert!(Delta::new(bad).is_err());
        }
        assert!(Rho::of_gaussian(1, 0).is_err());
        assert!(epsilon_at(1, 0, delta(1e-6)).is_infinite());
    }

    proptest! {
        #[test]
        fn more_loss_never_reports_less(a in 1u64..1 << 50, b in 1u64..1 << 50, exponent in 1i32..30) {
            let del = delta(libm::pow(10.0, -f64::from(exponent)));
            let (low, high) = (a.min(b), a.max(b));
            let slack = 1.0 + 1e-12;
            prop_assert!(epsilon_of(Rho(low), del) <= epsilon_of(Rho(high), del) * slack);
        }
    }
}
