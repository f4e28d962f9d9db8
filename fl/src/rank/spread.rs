//! Why a difference is uncertain, and what follows from that for more records and for several windows.

use libm::{hypot, sqrt};

use super::Comparison;

/// The standard normal quantile of a power of 80%.
pub(crate) const Z_POWER: f64 = 0.841_621_233_572_914_3;

/// The causes of a difference's uncertainty, in the metric's unit.
#[derive(Clone, Copy, Debug, Default)]
pub struct Spread {
    /// The standard deviation from privacy noise.
    pub noise: f64,
    /// The standard deviation from the choice of records.
    pub sampling: f64,
    /// The allowance for interpolated scores.
    pub binning: f64,
    /// The largest systematic error.
    pub bias: f64,
}

impl PartialEq for Spread {
    fn eq(&self, other: &Self) -> bool {
        let bits = |of: &Self| [of.noise, of.sampling, of.binning, of.bias].map(f64::to_bits);
        bits(self) == bits(other)
    }
}

impl Eq for Spread {}

impl Spread {
    /// The standard deviation from noise and sampling together.
    pub fn deviation(&self) -> f64 {
        hypot(self.noise, self.sampling)
    }

    /// Half the width of an interval of `z` standard deviations.
    pub fn half_width(&self, z: f64) -> f64 {
        hypot(z * self.deviation(), self.binning) + self.bias
    }

    /// Adds a multiple of another slice, which may have the same records.
    pub(crate) fn with_slice(self, weight: f64, other: &Self) -> Self {
        Self {
            noise: hypot(self.noise, weight * other.noise),
            sampling: self.sampling + weight * other.sampling,
            binning: self.binning + weight * other.binning,
            bias: self.bias + weight * other.bias,
        }
    }

    /// By which factor the records must grow to detect a gap with a power of 80%. `None` if systematic errors could hide it.
    pub fn growth_to_detect(&self, gap: f64, z: f64) -> Option<f64> {
        let room = Some(gap.abs() - self.bias).filter(|room| *room > self.binning)?;
        let variance = (room * room - self.binning * self.binning) / ((z + Z_POWER) * (z + Z_POWER));
        // The noise falls with the factor, and the sampling error with its root.
        let sampling = self.sampling * self.sampling;
        Some((sampling + hypot(sampling, 2.0 * self.noise * sqrt(variance))) / (2.0 * variance))
    }
}

/// The mean of one pair's differences in windows with different records, weighted by their numbers. `None` without a window.
pub fn pooled(windows: &[(f64, Comparison)], z: f64) -> Option<Comparison> {
    let ((_, last), records) = (
        windows.last()?,
        windows.iter().map(|(records, _)| records).sum::<f64>(),
    );
    let (mut difference, mut spread) = (0.0, Spread::default());
    for (own, window) in windows {
        let weight = own / records;
        difference += weight * window.difference.to_f64();
        spread = Spread {
            sampling: hypot(spread.sampling, weight * window.spread.sampling),
            ..spread.with_slice(weight, &window.spread)
        };
    }
    Some(Comparison {
        conservative: windows.iter().any(|(_, window)| window.conservative),
        ..Comparison::new((last.first, last.second), difference, spread, z)
    })
}
