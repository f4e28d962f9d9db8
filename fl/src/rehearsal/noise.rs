//! The noise of a whole committee, for rehearsals and coverage studies.

use crate::noise::{DiscreteGaussian, NoiseError, Ratio};
use crate::privacy::{Delta, Epsilon, PrivacyError, calibrate};
use rand_chacha::ChaCha8Rng;

/// The noise in a sum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Noise {
    /// σ² of one aggregator.
    pub sigma_squared: u64,
    /// How many full noises there are: one of each aggregator in each replicate group.
    pub count: u8,
}

impl Noise {
    /// The noise of `count` aggregators, each of which alone gives (ε, δ) at this squared sensitivity.
    ///
    /// # Errors
    /// ε or δ is out of range.
    pub fn calibrated(l2_squared: u64, epsilon: f64, delta: f64, count: u8) -> Result<Self, PrivacyError> {
        let sigma_squared = calibrate(l2_squared, Epsilon::new(epsilon)?, Delta::new(delta)?)?.sigma_squared;
        Ok(Self { sigma_squared, count })
    }

    /// Prepares the exact sampler that aggregators use.
    ///
    /// # Errors
    /// σ² is out of range.
    pub fn sampler(self) -> Result<NoiseSampler, NoiseError> {
        let gaussian = DiscreteGaussian::new(Ratio::from(self.sigma_squared))?;
        Ok(NoiseSampler(gaussian, self.count))
    }

    /// The variance of the noise in each number.
    #[must_use]
    pub fn variance(self) -> u128 {
        u128::from(self.sigma_squared) * u128::from(self.count)
    }
}

/// Draws a [`Noise`].
#[derive(Clone, Debug)]
pub struct NoiseSampler(DiscreteGaussian, u8);

impl NoiseSampler {
    /// The noise in one number.
    pub fn sample(&self, rng: &mut ChaCha8Rng) -> i128 {
        let Self(gaussian, count) = self;
        (0..*count).map(|_| gaussian.sample(rng)).sum()
    }

    /// A sum as it is released.
    pub fn perturb(&self, clear: &[i128], rng: &mut ChaCha8Rng) -> Vec<i128> {
        clear.iter().map(|value| value + self.sample(rng)).collect()
    }
}
