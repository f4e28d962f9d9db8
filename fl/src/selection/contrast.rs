//! Stratified tests of labelled against unlabelled counts: the Cochran–Mantel–Haenszel statistic with weights, corrected for skewness.

use std::ops::Range;

use libm::{log1p, sqrt};

use super::{Count, Period};
use crate::normal::upper_quantile;

/// The fraction of the scores at each end that is tested by itself, because ranks hardly show a rare class.
const TAIL: f64 = 0.05;

/// The largest of several test statistics.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Largest {
    /// Its absolute value, in standard deviations.
    pub(super) z: f64,
    pub(super) index: usize,
    tests: usize,
}

impl Largest {
    pub(super) fn of(statistics: impl IntoIterator<Item = f64>) -> Self {
        let mut largest = Self::default();
        for (index, z) in statistics.into_iter().enumerate() {
            largest.tests += usize::from(z != 0.0);
            if z.abs() > largest.z {
                (largest.z, largest.index) = (z.abs(), index);
            }
        }
        largest
    }

    /// Two-sided, with a Bonferroni correction.
    pub(super) fn is_significant(&self, level: f64) -> bool {
        self.z > upper_quantile(level / 2.0 / self.tests.max(1) as f64)
    }
}

/// The sum of the weights of the labelled predictions minus its expectation, with its second and third cumulants.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Contrast {
    excess: f64,
    variance: f64,
    third: f64,
}

impl Contrast {
    /// Whether `part` is labelled more often than the rest of `all`.
    pub(super) fn of_part(part: Count, all: Count) -> Self {
        Self::default().with_part(part, all)
    }

    fn with_part(self, part: Count, all: Count) -> Self {
        self.with_stratum(&[part, all.without(&part)], &[1.0, 0.0])
    }

    fn with_stratum(mut self, cells: &[Count], weights: &[f64]) -> Self {
        let all = cells.iter().fold(Count::default(), Count::plus);
        let size: f64 = cells.iter().map(|cell| cell.total().max(0.0)).sum();
        if size <= 1.0 {
            return self;
        }
        let pairs = || cells.iter().zip(weights);
        let mean = pairs()
            .map(|(cell, weight)| cell.total().max(0.0) * weight)
            .sum::<f64>()
            / size;
        let rate = all.rate();
        for (cell, weight) in pairs() {
            let centred = weight - mean;
            let sampling = cell.total().max(0.0) * rate * (1.0 - rate) * size / (size - 1.0);
            let noise = cell.noise_variance * (rate * rate + (1.0 - rate) * (1.0 - rate));
            self.excess += centred * (cell.labelled - rate * cell.total());
            self.variance += centred * centred * (sampling + noise);
            self.third += centred * centred * centred * sampling * (1.0 - 2.0 * rate);
        }
        self
    }

    /// The signed statistic. In its longer tail it is the root of the deviance of a Poisson count with the same skewness, so that two
    /// labels in a rare class are not taken for six standard deviations.
    pub(super) fn z(self, design_effect: f64) -> f64 {
        if self.variance < 1e-9 {
            return 0.0;
        }
        let skew = self.third * self.excess / (self.variance * self.variance);
        let shrinkage = match skew > 1e-3 {
            true => 2.0 * ((1.0 + skew) * log1p(skew) - skew) / (skew * skew),
            false => 1.0,
        };
        self.excess * sqrt(shrinkage / self.variance / design_effect)
    }
}

/// The classes that are tested against the rest. Of two, the second stands for both.
pub(super) fn tested_classes(classes: usize) -> Range<usize> {
    usize::from(classes == 2)..classes
}

/// The predicted class whose labelled fraction differs most from that of the others.
pub(super) fn class_difference(periods: &[Period], design_effect: f64) -> Largest {
    let totals = Vec::from_iter(periods.iter().map(Period::all));
    let classes = tested_classes(periods.first().map_or(0, |period| period.classes.len()));
    let mut largest = Largest::of(classes.clone().map(|class| {
        let strata = periods.iter().zip(&totals);
        let parts = strata.filter_map(|(period, all)| Some((*period.classes.get(class)?, *all)));
        let contrast = parts.fold(Contrast::default(), |sum, (part, all)| sum.with_part(part, all));
        contrast.z(design_effect)
    }));
    largest.index += classes.start;
    largest
}

/// Compares the scores in some bins by their rank, by its distance from the median, and at both ends.
pub(super) fn score_difference(periods: &[Period], bins: Range<usize>, design_effect: f64) -> Largest {
    let pooled = Period::sum(periods).scores;
    let sizes = Vec::from_iter(
        pooled
            .get(bins.clone())
            .into_iter()
            .flatten()
            .map(|cell| cell.total().max(0.0)),
    );
    let size = sizes.iter().sum::<f64>().max(1.0);
    let ranks = Vec::from_iter(sizes.iter().scan(0.0, |below, own| {
        *below += own;
        Some((*below - own / 2.0) / size)
    }));
    let shapes: [fn(f64) -> f64; 4] = [
        |rank| rank,
        |rank| (rank - 0.5).abs(),
        |rank| f64::from(rank < TAIL),
        |rank| f64::from(rank > 1.0 - TAIL),
    ];
    Largest::of(shapes.map(|shape| {
        let weights = Vec::from_iter(ranks.iter().copied().map(shape));
        let strata = periods
            .iter()
            .filter_map(|period| period.scores.get(bins.clone()));
        let contrast = strata.fold(Contrast::default(), |sum, cells| {
            sum.with_stratum(cells, &weights)
        });
        contrast.z(design_effect)
    }))
}
