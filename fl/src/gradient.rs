//! Gradients as a report holds them: one for each record, clipped, added up, bounded and rounded, in this order and each
//! once.
//!
//! Lengths are counted in the clip norm C. A clipped gradient is a vector of whole numbers of C/2⁴⁰, so that a sum does not
//! depend on its order. The sum is scaled down to the largest norm that a report may have, which moves no two sums apart, and
//! truncated towards zero to whole numbers of C/S, where S is the grid ([`Shape::steps`]), which makes no vector longer.
//! Rounding to nearest would, and scaling after rounding would move neighbours apart.
//!
//! **Sensitivity.** A record moves the sum by at most C, or S steps. Truncation moves one coordinate by less than one step more
//! where both values have one sign, and by no more than before where they have not, so √d steps in all. What floating-point
//! numbers lose before is far below one step.

use crate::cast::to_u32;

/// Steps in one clip norm on the coarsest grid, which is that of tasks below version 8.
pub const STEPS: u32 = 1_024;
/// Most parameters of one gradient.
pub const LENGTH_MAX: u32 = 10_000;
/// Most parameters whose released shares fit a ledger record.
pub const INLINE_LENGTH_MAX: u32 = 1_900;
/// Largest bound of a report's norm, in steps.
pub const NORM_MAX: u32 = 1 << 28;
/// Most records of one sum, which then fits its whole numbers.
pub const RECORDS_MAX: u32 = 1 << 20;

/// Whole numbers in one clip norm while gradients are added up.
const UNITS: u64 = 1 << 40;

/// The grid for `length` parameters: the smallest power of two that is at least [`STEPS`] and 32·√length. Truncation
/// then adds about 1/32 to the sensitivity at most.
#[must_use]
pub fn steps_for(length: u32) -> u32 {
    let least = root_up(32 * 32 * u64::from(length));
    u32::try_from(least.next_power_of_two()).map_or(STEPS, |steps| steps.max(STEPS))
}

/// The bound of a report's norm in steps: `bound` × `records_max` clip norms, at least one clip norm and at most
/// [`NORM_MAX`].
#[must_use]
pub fn norm_max(bound: f64, records_max: u32, steps: u32) -> u32 {
    let norm = to_u32((bound * f64::from(records_max) * f64::from(steps)).round());
    norm.min(NORM_MAX).max(steps)
}

fn root_up(square: u64) -> u64 {
    let root = square.isqrt();
    root + u64::from(root * root < square)
}

/// The length of a gradient, the grid, and the bound of a report's norm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shape {
    length: u32,
    norm_max: u32,
    steps: u32,
}

impl Shape {
    /// For gradients of `length` parameters and reports of at most this norm, on a grid of `steps` steps per clip norm.
    /// `None` beyond the limits, or unless `steps` is a power of two between [`STEPS`] and the grid of the longest gradient.
    #[must_use]
    pub fn new(length: u32, norm_max: u32, steps: u32) -> Option<Self> {
        let is_grid = steps.is_power_of_two() && (STEPS..=steps_for(LENGTH_MAX)).contains(&steps);
        let fits = (1..=LENGTH_MAX).contains(&length) && (steps..=NORM_MAX).contains(&norm_max);
        (is_grid && fits).then_some(Self {
            length,
            norm_max,
            steps,
        })
    }

    /// Parameters of a gradient.
    #[must_use]
    #[expect(clippy::len_without_is_empty, reason = "it never is")]
    pub fn len(self) -> usize {
        self.length as usize
    }

    /// The largest norm of a report, in steps.
    #[must_use]
    pub fn norm_max(self) -> u32 {
        self.norm_max
    }

    /// Steps in one clip norm.
    #[must_use]
    pub fn steps(self) -> u32 {
        self.steps
    }

    /// The square of what one record more or less changes at most, in steps.
    #[must_use]
    pub fn l2_sensitivity_squared(self) -> u64 {
        (u64::from(self.steps) + 1 + root_up(u64::from(self.length))).pow(2)
    }
}

/// The gradients of one person's records. Their mean is that person's one contribution.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Mean {
    sum: Vec<f32>,
    count: u16,
}

impl Mean {
    /// Adds the gradient of a record.
    pub fn add(&mut self, gradient: &[f32]) {
        self.sum.resize(self.sum.len().max(gradient.len()), 0.0);
        self.sum
            .iter_mut()
            .zip(gradient)
            .for_each(|(sum, value)| *sum += value);
        self.count = self.count.saturating_add(1);
    }

    /// The mean, for [`GradientSum::add`].
    #[must_use]
    pub fn finish(mut self) -> Vec<f32> {
        self.sum.iter_mut().for_each(|sum| *sum /= f32::from(self.count));
        self.sum
    }
}

/// A sum of clipped gradients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GradientSum {
    shape: Shape,
    units: Vec<i64>,
    records: u32,
}

impl GradientSum {
    /// The sum of none.
    #[must_use]
    pub fn new(shape: Shape) -> Self {
        Self {
            shape,
            units: vec![0; shape.len()],
            records: 0,
        }
    }

    /// The report of these persons. Each adds the clipped mean of the vectors that `measure` writes for their records.
    pub fn report_of<R>(
        (shape, clip): (Shape, f64),
        persons: impl IntoIterator<Item = Vec<R>>,
        measure: impl Fn(R, &mut [f32]),
    ) -> Vec<i64> {
        let mut sum = Self::new(shape);
        for records in persons {
            let mut mean = Mean::default();
            for record in records {
                let mut vector = vec![0.0; shape.len()];
                measure(record, &mut vector);
                mean.add(&vector);
            }
            sum.add(&mean.finish(), clip);
        }
        sum.report()
    }

    /// A finished sum in clip norms, padded with zeros. The caller guarantees that it has at most [`RECORDS_MAX`] parts, each with a
    /// norm of at most 1.
    #[expect(
        clippy::cast_possible_truncation,
        reason = "a coordinate has at most 2⁶⁰ units"
    )]
    pub(crate) fn of_total(shape: Shape, total: &[f64]) -> Self {
        let mut sum = Self::new(shape);
        for (unit, value) in sum.units.iter_mut().zip(total) {
            *unit = (value * UNITS as f64) as i64;
        }
        sum
    }

    /// Adds one record's gradient, no longer than `clip`. One of another length, or with a number that is none, counts as zero:
    /// whatever a record does to its gradient changes its own part alone. So do records beyond [`RECORDS_MAX`].
    #[expect(
        clippy::cast_possible_truncation,
        reason = "no coordinate is longer than its vector, which has at most 2⁴⁰ units"
    )]
    pub fn add(&mut self, gradient: &[f32], clip: f64) {
        let norm = gradient
            .iter()
            .map(|value| f64::from(*value).powi(2))
            .sum::<f64>()
            .sqrt();
        if gradient.len() != self.units.len() || !norm.is_finite() || self.records >= RECORDS_MAX {
            return;
        }
        self.records += 1;
        let scale = UNITS as f64 / norm.max(clip);
        for (unit, value) in self.units.iter_mut().zip(gradient) {
            *unit += (f64::from(*value) * scale) as i64;
        }
    }

    /// The vector that a report holds, in steps.
    #[must_use]
    pub fn report(&self) -> Vec<i64> {
        // A sum is no longer than its parts together, so its square is below 2¹²¹.
        let square = |unit: &i64| u128::from(unit.unsigned_abs()).pow(2);
        let square = self.units.iter().map(square).sum::<u128>();
        let norm = square.isqrt();
        let norm = norm + u128::from(norm * norm < square);
        let norm_max = u128::from(self.shape.norm_max);
        // Units in one step, or more where the sum is too long: the norm over its bound.
        let step = norm.max(norm_max * u128::from(UNITS / u64::from(self.shape.steps)));
        let rounded = |unit: &i64| {
            let magnitude = u128::from(unit.unsigned_abs()) * norm_max / step;
            let magnitude = i64::try_from(magnitude).unwrap_or(i64::MAX);
            if *unit < 0 { -magnitude } else { magnitude }
        };
        self.units.iter().map(rounded).collect()
    }
}

#[cfg(test)]
mod tests;
