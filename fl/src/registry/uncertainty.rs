//! How far the true value of a metric can be from the value of its sums, because of noise, sampling and binning.

use super::Formula;
use super::curve::{Area, Step, plus};
use super::layout::{Layout, Shape};
use libm::sqrt;

/// A denominator must exceed this many standard deviations of one cell's noise.
pub(super) const DENOMINATOR_DEVIATIONS: f64 = 6.0;
/// Records that are imagined in the empty cells of a table, so that an event that was not seen still has a variance.
const PSEUDO_RECORDS: f64 = 4.0;

/// A value, and the distances to the lower and upper end of its interval from each cause alone.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Reading {
    pub(super) value: f64,
    pub(super) noise: [f64; 2],
    pub(super) sampling: [f64; 2],
    /// The largest systematic error in either direction.
    pub(super) bias: f64,
}

impl Reading {
    /// Reads sums that each have noise of this standard deviation, for an interval of `z` standard deviations.
    pub(super) fn new(layout: &Layout, sums: &[f64], deviation: f64, z: f64) -> Option<Self> {
        Self::with_noise(layout, sums, [deviation; 2], z)
    }

    /// The same with one standard deviation for the denominators, and one for the value.
    pub(super) fn with_noise(
        layout: &Layout,
        sums: &[f64],
        [of_counts, deviation]: [f64; 2],
        z: f64,
    ) -> Option<Self> {
        let value = layout.value(sums, DENOMINATOR_DEVIATIONS * of_counts)?;
        // A denominator that barely passes may have passed by chance, which biases the values that are shown.
        let is_clear = layout
            .value(sums, 1.5 * DENOMINATOR_DEVIATIONS * of_counts)
            .is_some();
        let z = if is_clear { z } else { 1.4 * z };
        if layout.shape == Shape::Calibration {
            return Some(calibration(value, sums, deviation, z));
        }
        let bias = match layout.metric.formula {
            Formula::Curve(area) => area
                .bounds(sums, 0.0)
                .map(|(low, high)| (high - low).max(0.0) / 2.0)?,
            _ => 0.0,
        };
        let per_cell = PSEUDO_RECORDS * layout.tables() as f64 / sums.len() as f64;
        let mut sampling = [0.0_f64; 2];
        for floor in [1e-6, per_cell] {
            let sums: Vec<f64> = sums.iter().map(|sum| sum.max(floor)).collect();
            let at = layout.value(&sums, 0.0).zip(sampling_deviation(layout, &sums));
            // A metric that is undefined nearby can be anywhere in its range.
            let width = Some(layout.metric.range.1 - layout.metric.range.0).filter(|width| width.is_finite());
            let [down, up] = match at {
                Some(at) => score_interval(value, at, layout.metric.range, z),
                None => [width?; 2],
            };
            sampling = [sampling[0].max(down), sampling[1].max(up)];
        }
        let noise = if deviation > 0.0 {
            noise(layout, sums, deviation, z)?
        } else {
            [0.0; 2]
        };
        Some(Self {
            value,
            noise,
            sampling,
            bias,
        })
    }

    /// The same for an area of a model whose scores are all tied. It depends only on the class balance, and has no binning error.
    pub(super) fn tied(area: &Area, sums: &[f64], deviation: f64, z: f64) -> Option<Self> {
        let (negatives, positives) = sums.split_at(sums.len() / 2);
        let all @ [n, p] = [negatives, positives].map(|bins| bins.iter().sum::<f64>());
        let (value, slopes) = (area.tied)(&Step {
            own: all,
            above: [0.0; 2],
            all,
        });
        let [by_n, by_p] = plus(slopes.own, slopes.all).map(|slope| slope * slope);
        area.bounds(sums, DENOMINATOR_DEVIATIONS * deviation)
            .map(|_| Self {
                value,
                noise: [z * deviation * sqrt(positives.len() as f64 * (by_n + by_p)); 2],
                sampling: [z * sqrt(n * by_n + p * by_p); 2],
                bias: 0.0,
            })
    }

    /// Adds a multiple of another reading. Their noise is independent; their sampling errors may be fully correlated.
    pub(super) fn plus(self, weight: f64, mut other: Self) -> Self {
        if weight < 0.0 {
            other.noise.reverse();
            other.sampling.reverse();
        }
        let both = |[a, b]: [f64; 2], [c, d]: [f64; 2], add: fn(f64, f64) -> f64| {
            [add(a, weight.abs() * c), add(b, weight.abs() * d)]
        };
        Self {
            value: self.value + weight * other.value,
            noise: both(self.noise, other.noise, libm::hypot),
            sampling: both(self.sampling, other.sampling, |a, b| a + b),
            bias: self.bias + weight.abs() * other.bias,
        }
    }

    /// The interval from all causes together.
    pub(super) fn interval(&self) -> [f64; 2] {
        [
            self.value - self.bias - libm::hypot(self.noise[0], self.sampling[0]),
            self.value + self.bias + libm::hypot(self.noise[1], self.sampling[1]),
        ]
    }
}

/// The distances from `value` to the ends of Wilson's interval, for an estimate that has the standard deviation `deviation` at the
/// value `at`. On an unbounded range the interval is symmetric.
pub(super) fn score_interval(
    value: f64,
    (at, deviation): (f64, f64),
    (least, most): (f64, f64),
    z: f64,
) -> [f64; 2] {
    let (width, room) = (most - least, (at - least) * (most - at));
    if !(width.is_finite() && room > 0.0) {
        return [z * deviation; 2];
    }
    let (rate, spread) = (
        ((value - least) / width).clamp(0.0, 1.0),
        z * z * deviation * deviation / room,
    );
    let (shift, half) = (
        spread * (0.5 - rate),
        sqrt(spread * (rate * (1.0 - rate) + spread / 4.0)),
    );
    [half - shift, half + shift].map(|distance| width * distance / (1.0 + spread))
}

/// Central differences of the metric by each sum.
pub(super) fn gradient(layout: &Layout, sums: &[f64], step: impl Fn(f64) -> f64) -> Option<Vec<f64>> {
    let mut moved = sums.to_vec();
    let slope = |(cell, &sum): (usize, &f64)| {
        let mut at = |shifted: f64| {
            *moved.get_mut(cell)? = shifted;
            layout.value(&moved, f64::MIN_POSITIVE)
        };
        let rise = at(sum + step(sum))? - at(sum - step(sum))?;
        *moved.get_mut(cell)? = sum;
        Some(rise / (2.0 * step(sum)))
    };
    sums.iter().enumerate().map(slope).collect()
}

/// The delta method for each table as a multinomial. The correlation between tables is not measured, so their deviations add up.
fn sampling_deviation(layout: &Layout, sums: &[f64]) -> Option<f64> {
    let mut moments = vec![(0.0, 0.0); layout.tables()];
    for (cell, (sum, slope)) in sums
        .iter()
        .zip(gradient(layout, sums, |sum| 1e-3 * sum)?)
        .enumerate()
    {
        let (first, second) = moments.get_mut(layout.table_of(cell))?;
        *first += sum * slope;
        *second += sum * slope * slope;
    }
    let records = layout.records(sums);
    Some(
        moments
            .iter()
            .map(|(first, second)| sqrt((second - first * first / records).max(0.0)))
            .sum(),
    )
}

/// How far the metric moves when the sums move by `z` standard deviations in the steepest direction. For a ratio this
/// approximates Fieller's interval.
fn noise(layout: &Layout, sums: &[f64], deviation: f64, z: f64) -> Option<[f64; 2]> {
    let value = layout.value(sums, f64::MIN_POSITIVE)?;
    let moved = |slopes: &[f64], by: f64| -> Vec<f64> {
        let norm = sqrt(slopes.iter().map(|slope| slope * slope).sum()).max(f64::MIN_POSITIVE);
        sums.iter()
            .zip(slopes)
            .map(|(sum, slope)| sum + by * (slope / norm))
            .collect()
    };
    let slopes = gradient(layout, sums, |_| deviation / 4.0)?;
    let distance = |by: f64| Some((layout.value(&moved(&slopes, by), f64::MIN_POSITIVE)? - value).abs());
    Some([distance(-z * deviation)?, distance(z * deviation)?])
}

/// A sum of absolute gaps is off by at most the sum of their absolute errors, which are folded normal.
fn calibration(value: f64, sums: &[f64], deviation: f64, z: f64) -> Reading {
    const MEAN_SQUARED: f64 = core::f64::consts::FRAC_2_PI;
    let (records, bins) = (sums.iter().sum::<f64>(), sums.as_chunks::<2>().0);
    let distance = |variance: &dyn Fn(&[f64; 2]) -> f64| {
        let mean: f64 = bins.iter().map(|bin| sqrt(MEAN_SQUARED * variance(bin))).sum();
        (mean + z * sqrt((1.0 - MEAN_SQUARED) * bins.iter().map(variance).sum::<f64>())) / records
    };
    Reading {
        value,
        noise: [distance(&|_| 2.0 * deviation * deviation); 2],
        // A record's gap is at most 1, so the sum of gaps bounds the sum of their squares.
        sampling: [distance(&|[over, under]| (over + under).max(0.1)); 2],
        bias: 0.0,
    }
}
