//! A reference of private records: edges are noisy medians, counts have noise, and both together keep one promise of
//! (ε, δ) for each record.
//!
//! A feature's range is halved three times at a [`NoisyMedian`], then the records of each bin are counted with Gaussian
//! noise. One record is in one part of each halving and in one cell of each table, so the ρ of all add up over features
//! and halvings alone. How many records there are, from which the rate of the [`Sample`] follows, is known with noise too.
//!
//! Whoever compares with a reference takes its counts for a sample of records ([`super::comparison`]). The noise σ² of a bin
//! of c records is what a smaller sample would vary more by: with r = max σ²/c over the bins, noise on all of them is
//! within the additional variance of a sample of 1/(1 + r) of the records, in every direction. The counts are scaled down
//! to that, so that chance alone raises no more alarms than with exact ones. Bins in which there is little but noise are
//! joined with a neighbour.

use libm::sqrt;
use rand_chacha::ChaCha20Rng;
use rand_core::{Rng as _, SeedableRng};
use std::ops::Range;
use thiserror::Error;

use super::median::{NoisyMedian, ROUND_NUMBERS, round_number};
use super::{Calibration, Distribution, Sample};
use crate::cast::to_u64;
use crate::noise::{DiscreteGaussian, NoiseError, Ratio};
use crate::privacy::{Delta, Epsilon, PrivacyError, Rho, calibrate_rho, rho_limit};

/// How often the range of a feature is halved: 8 bins.
const HALVINGS: u64 = 3;
/// Part of the whole cost that the number of records has: a hundredth.
const TOTAL_PART: u64 = 100;
/// Part of the whole cost that edges have: a quarter.
const EDGES_PART: u64 = 4;
/// Tables beside those of the features: outlyingness, answers and calibration.
const FURTHER_TABLES: u64 = 3;
/// A count below so many standard deviations of its noise says nothing.
const SIGMAS_MIN: f64 = 3.0;

/// A promise that no noise keeps.
#[derive(Clone, Copy, Debug, PartialEq, Error)]
#[non_exhaustive]
pub enum NoisyBinsError {
    #[error(transparent)]
    Noise(#[from] NoiseError),
    #[error(transparent)]
    Privacy(#[from] PrivacyError),
}

/// Makes the parts of one reference from private records.
#[derive(Debug)]
pub struct NoisyBins {
    /// Noise of the number of records.
    total_noise: DiscreteGaussian,
    median: NoisyMedian,
    noise: DiscreteGaussian,
    /// σ² of a count.
    variance: f64,
    rng: ChaCha20Rng,
}

/// Neighbouring cells together.
#[derive(Debug, Clone, Copy, Default)]
struct Bin {
    count: f64,
    /// How many cells' noise is in the count.
    cells: f64,
}

impl NoisyBins {
    /// δ of a reference.
    pub const DELTA: f64 = 1e-6;

    /// For one reference of at most so many features, each record of which then has (ε, [`Self::DELTA`])-differential
    /// privacy. The seed is fresh for each reference.
    ///
    /// # Errors
    /// ε is so small that the noise cannot be drawn.
    pub fn new(features: usize, epsilon: Epsilon, seed: [u8; 32]) -> Result<Self, NoisyBinsError> {
        let limit = rho_limit(epsilon, Delta::new(Self::DELTA)?);
        let total = Rho::from_units(limit.units() / TOTAL_PART);
        let features = features as u64;
        // Features and the outlyingness have edges.
        let halvings = HALVINGS * (features + 1);
        let median = NoisyMedian::within(Rho::from_units(limit.units() / EDGES_PART / halvings))?;
        let edges = Rho::from_units(median.rho().units() * halvings);
        let counts = limit.saturating_sub(total).saturating_sub(edges);
        let sigma_squared = calibrate_rho(features + FURTHER_TABLES, counts)?.sigma_squared;
        Ok(Self {
            total_noise: DiscreteGaussian::new(Ratio::from(calibrate_rho(1, total)?.sigma_squared))?,
            median,
            noise: DiscreteGaussian::new(Ratio::from(sigma_squared))?,
            variance: sigma_squared as f64,
            rng: ChaCha20Rng::from_seed(seed),
        })
    }

    /// About `most` of so many records.
    pub(super) fn sample(&mut self, records: u64, most: u64) -> Sample {
        let noisy = i128::from(records) + self.total_noise.sample(&mut self.rng);
        let mut key = [0; 32];
        self.rng.fill_bytes(&mut key);
        Sample::new(key, most, u64::try_from(noisy.max(0)).unwrap_or(u64::MAX))
    }

    /// How a feature is distributed; nothing where noise hides all differences.
    pub(super) fn distribution(
        &mut self,
        name: String,
        mut values: Vec<f64>,
        not_finite: u64,
    ) -> Option<Distribution> {
        values.sort_by(f64::total_cmp);
        let edges = self.edges(&values);
        let mut rest = values.as_slice();
        let mut cells = Vec::new();
        for edge in &edges {
            let (below, above) = rest.split_at(rest.partition_point(|value| value < edge));
            cells.push(self.noisy(below.len() as u64));
            rest = above;
        }
        cells.push(self.noisy(rest.len() as u64));
        let not_finite = self.noisy(not_finite);
        let (edges, bins) = self.joined(&edges, &cells);
        if edges.is_empty() {
            return None;
        }
        let noisiest = bins.iter().map(|bin| self.variance * bin.cells / bin.count);
        let kept = 1.0 / (1.0 + noisiest.fold(0.0, f64::max));
        Some(Distribution {
            name,
            edges,
            counts: bins.iter().map(|bin| whole(bin.count * kept).max(1)).collect(),
            not_finite: whole(self.telling(not_finite, 1.0).unwrap_or_default() * kept),
        })
    }

    /// How a feature of categories is distributed, from the count of each that is possible.
    pub(super) fn categories(&mut self, name: String, counts: &[(u32, u64)]) -> Option<Distribution> {
        let noisy = counts
            .iter()
            .map(|(category, count)| (*category, self.noisy(*count)));
        let noisy: Vec<(u32, f64)> = noisy.collect();
        super::categories::distribution(name, &noisy, self.variance)
    }

    /// Records by answer; nothing where noise hides them. What is below zero is taken off the others evenly.
    pub(super) fn answers(&mut self, counts: &[u64]) -> Vec<u64> {
        let noisy: Vec<f64> = counts.iter().map(|count| self.noisy(*count)).collect();
        let Some(total) = self.telling(noisy.iter().sum(), noisy.len() as f64) else {
            return Vec::new();
        };
        let mut descending = noisy.clone();
        descending.sort_by(|a, b| b.total_cmp(a));
        let (mut sum, mut taken) = (0.0, 0.0);
        for (above, count) in (1u32..).zip(descending) {
            sum += count;
            let even = (sum - total) / f64::from(above);
            if count <= even {
                break;
            }
            taken = even;
        }
        noisy.iter().map(|count| whole(count - taken)).collect()
    }

    /// Right answers by confidence, of which each bin is scaled down as those of a feature are; nothing where noise hides
    /// them all. Confidence is the middle of its bin.
    pub(super) fn calibration(&mut self, found: &Calibration) -> Option<Calibration> {
        let mut noisy = Calibration::default();
        let width = 1.0 / noisy.counts.len() as f64;
        for (bin, (count, right)) in found.counts.iter().zip(&found.right).enumerate() {
            let (right, wrong) = (self.noisy(*right), self.noisy(count.saturating_sub(*right)));
            let Some(count) = self.telling(right + wrong, 2.0) else {
                continue;
            };
            let part = (right / count).clamp(0.0, 1.0);
            // Half a record keeps the variance of a part of nothing or all above zero.
            let sampling = (part * count + 0.5) * ((1.0 - part) * count + 0.5) / count;
            let noise = self.variance * (part * part + (1.0 - part) * (1.0 - part));
            let kept = whole(count / (1.0 + noise / sampling));
            let rights = whole(part * kept as f64).min(kept);
            let places = noisy.counts.get_mut(bin).zip(noisy.right.get_mut(bin));
            if let Some(((count, right), confidence)) = places.zip(noisy.confidence.get_mut(bin)) {
                (*count, *right) = (kept, rights);
                *confidence = kept as f64 * (bin as f64 + 0.5) * width;
            }
        }
        (noisy.total() > 0).then_some(noisy)
    }

    /// A count with its noise.
    fn noisy(&mut self, count: u64) -> f64 {
        count as f64 + self.noise.sample(&mut self.rng) as f64
    }

    /// A count with the noise of so many cells, if it says more than that noise.
    fn telling(&self, count: f64, cells: f64) -> Option<f64> {
        Some(count).filter(|count| *count > SIGMAS_MIN * sqrt(self.variance * cells))
    }

    /// Ascending edges between bins of about the same number of values.
    fn edges(&mut self, values: &[f64]) -> Vec<f64> {
        let mut parts: Vec<(&[f64], Range<u32>)> = vec![(values, 0..ROUND_NUMBERS)];
        let mut edges = Vec::new();
        for _ in 0..HALVINGS {
            let mut halves = Vec::new();
            for (values, points) in parts {
                let Some(point) = self.median.point(values, points.clone(), &mut self.rng) else {
                    continue;
                };
                let edge = round_number(point);
                let (below, above) = values.split_at(values.partition_point(|value| *value < edge));
                edges.push(edge);
                halves.push((below, points.start..point));
                halves.push((above, point + 1..points.end));
            }
            parts = halves;
        }
        edges.sort_by(f64::total_cmp);
        edges
    }

    /// Neighbouring cells together until each bin says more than its noise, and has not much less for each cell than there
    /// is on average; with the edges between them.
    fn joined(&self, edges: &[f64], cells: &[f64]) -> (Vec<f64>, Vec<Bin>) {
        let average = cells.iter().sum::<f64>().max(1.0) / cells.len() as f64;
        let noisiest = 1.0 + 2.0 * self.variance / average;
        let enough = |bin: &Bin| {
            let telling = self.telling(bin.count, bin.cells).is_some();
            telling && self.variance * bin.cells <= noisiest * bin.count
        };
        let (mut between, mut bins, mut open) = (Vec::new(), Vec::new(), Bin::default());
        for (at, count) in cells.iter().enumerate() {
            open = Bin {
                count: open.count + count,
                cells: open.cells + 1.0,
            };
            if enough(&open) {
                bins.push(std::mem::take(&mut open));
                between.extend(edges.get(at));
            }
        }
        // What is left over joins the bins before it.
        while open.cells > 0.0 && !enough(&open) {
            let Some(last) = bins.pop() else { break };
            open.count += last.count;
            open.cells += last.cells;
        }
        if open.cells > 0.0 {
            bins.push(open);
        }
        between.truncate(bins.len().saturating_sub(1));
        (between, bins)
    }
}

/// The nearest whole number, zero at least.
pub(super) fn whole(value: f64) -> u64 {
    to_u64(libm::round(value))
}

#[cfg(test)]
mod tests;
