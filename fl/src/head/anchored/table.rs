//! Refits a table model: an additive correction, and boosted trees on what that leaves.
//!
//! Each fold fits both and stops its trees early; the result is the mean of the folds. The trees also read the parent's scores.

#![expect(clippy::indexing_slicing, reason = "`refit` checks the width of every row")]

use std::collections::BTreeMap;

use super::linear::{Design, Regression};
use super::problem::{FOLDS, Problem};
use super::trees::{Binned, boost};
use super::{Refitted, Row, Tree};
use crate::cast::{to_u32, to_usize};
use crate::head::finite;
use crate::table::PROBABILITY_MIN;

/// Most edges or categories of a column, so that a bin fits a byte.
const BINS_MAX: usize = 254;
/// In the additive part, a numeric column with more bins is divided into [`QUANTILES`].
const LEVELS_MAX: usize = 12;
const QUANTILES: usize = 4;
/// Rarer categories share a bin with the unknown ones.
const CATEGORY_ROWS_MIN: usize = 2;
/// No edge separates scores that are closer than this fraction of their size, because a graph rounds them differently.
const SCORE_GAP: f32 = 1e-4;
const INTERCEPT_STRENGTH: f32 = 0.01;

/// How the values of one feature are binned.
#[derive(Clone, Debug, PartialEq)]
pub enum Bins {
    /// A number's bin is the count of these ascending edges that it reaches. NaN has the bin after the last.
    Edges(Vec<f32>),
    /// A category's bin is the position of its code among these ascending ones. All others have the bin after the last.
    Codes(Vec<u32>),
}

impl Bins {
    /// The number of bins.
    #[must_use]
    pub fn count(&self) -> usize {
        match self {
            Self::Edges(edges) => edges.len() + 2,
            Self::Codes(codes) => codes.len() + 1,
        }
    }

    fn of(&self, value: f32) -> u8 {
        let bin = match self {
            _ if value.is_nan() => None,
            Self::Edges(edges) => Some(edges.partition_point(|edge| *edge <= value)),
            Self::Codes(codes) => codes.binary_search(&to_u32(value.into())).ok(),
        };
        u8::try_from(bin.unwrap_or(self.count() - 1)).unwrap_or(u8::MAX)
    }

    /// Edges halfway between neighbouring values: all of them, or those at quantiles.
    fn of_numbers(values: impl Iterator<Item = f32>, gap: impl Fn(f32) -> f32) -> Self {
        let mut values = Vec::from_iter(values.filter(|value| value.is_finite()));
        values.sort_unstable_by(f32::total_cmp);
        let steps =
            Vec::from_iter((1..values.len()).filter(|at| values[*at] - values[at - 1] > gap(values[*at])));
        let mut edges = BTreeMap::new();
        for &at in &steps {
            let (low, high) = (values[at - 1], values[at]);
            let key = if steps.len() > BINS_MAX {
                at * BINS_MAX / values.len()
            } else {
                at
            };
            edges.entry(key).or_insert(low.midpoint(high).max(low.next_up()));
        }
        Self::Edges(edges.into_values().collect())
    }

    /// The most frequent codes.
    fn of_codes(values: impl Iterator<Item = f32>) -> Self {
        let mut counts = BTreeMap::<u32, usize>::new();
        for value in values.filter(|value| !value.is_nan()) {
            *counts.entry(to_u32(value.into())).or_default() += 1;
        }
        let mut counts = Vec::from_iter(counts.into_iter().filter(|(_, rows)| *rows >= CATEGORY_ROWS_MIN));
        counts.sort_by_key(|(_, rows)| std::cmp::Reverse(*rows));
        let mut codes = Vec::from_iter(counts.into_iter().take(BINS_MAX).map(|(code, _)| code));
        codes.sort_unstable();
        Self::Codes(codes)
    }
}

/// What is added to the parent's [`offsets`]: `tilt × (offset − centre) + intercept + effects + trees`.
#[derive(Clone, Debug, PartialEq)]
pub struct Boosted {
    /// Of each column, and then of each offset.
    pub bins: Vec<Bins>,
    pub tilt: f32,
    pub centre: f32,
    /// One for each offset.
    pub intercept: Vec<f32>,
    /// For each column, a matrix of bins × offsets.
    pub effects: Vec<Vec<f32>>,
    /// Their columns are those of `bins`.
    pub trees: Vec<Tree>,
}

impl Boosted {
    /// The corrected offsets of a row; `None` if it has the wrong width.
    #[must_use]
    pub fn scores(&self, features: &[f32]) -> Option<Vec<f32>> {
        if features.len() != self.bins.len() {
            return None;
        }
        let bins = Vec::from_iter(
            self.bins
                .iter()
                .zip(features)
                .map(|(bins, value)| bins.of(*value)),
        );
        let mut change = self.intercept.clone();
        for (effects, bin) in self.effects.iter().zip(&bins) {
            let own = &effects[usize::from(*bin) * change.len()..];
            change
                .iter_mut()
                .zip(own)
                .for_each(|(sum, effect)| *sum += effect);
        }
        for tree in &self.trees {
            change[tree.output] += tree.value(&bins);
        }
        let corrected =
            |(offset, change): (&f32, f32)| offset + (self.tilt * (offset - self.centre) + change);
        Some(
            features[self.effects.len()..]
                .iter()
                .zip(change)
                .map(corrected)
                .collect(),
        )
    }
}

/// A classifier's offsets: the log-odds of the second of two classes, or else the log-probability of each. A regressor's only offset
/// is its prediction.
#[must_use]
pub fn offsets(probabilities: &[f32]) -> Vec<f32> {
    let logit = |probability: &f32| libm::logf(probability.clamp(PROBABILITY_MIN, 1.0));
    match probabilities {
        [first, second] => vec![logit(second) - logit(first)],
        all => all.iter().map(logit).collect(),
    }
}

/// Refits on rows that have a cell for each entry of `is_category`, and then finite offsets. A category is a code from 0 on, and a
/// missing value is NaN. `None` without rows, or if their widths do not fit.
#[must_use]
pub fn refit(is_category: &[bool], rows: &[Row<'_>]) -> Option<Refitted<Boosted>> {
    let (columns, width) = (is_category.len(), rows.first()?.features.len());
    if width <= columns || rows.iter().any(|row| row.features.len() != width) {
        return None;
    }
    let outputs = width - columns;
    let anchors = rows.iter().flat_map(|row| &row.features[columns..]).copied();
    let problem = Problem::new(rows, anchors.collect(), outputs, 1.0);
    let (bins, binned) = binned(is_category, &problem, width);
    let levels = Levels::new(&binned, columns, rows.len());
    let regression = Regression::new(&problem, &levels);
    let folds = problem.folds();
    let mut model = Boosted {
        tilt: 0.0,
        centre: finite(problem.centre),
        intercept: vec![0.0; outputs],
        effects: Vec::from_iter(
            bins[..columns]
                .iter()
                .map(|bins| vec![0.0; bins.count() * outputs]),
        ),
        trees: Vec::new(),
        bins,
    };
    let (all, share) = (
        Vec::from_iter(0..rows.len()),
        finite(problem.scale) / FOLDS as f32,
    );
    let (mut gains, mut errors) = (Vec::new(), vec![0.0; outputs]);
    for (fold, parameters) in folds.iter().zip(&regression.tune(&folds).parameters) {
        model.tilt += regression.tilt(parameters) / FOLDS as f32;
        for (&output, (intercept, weights)) in problem.trained.iter().zip(regression.terms(parameters)) {
            model.intercept[output] += share * intercept;
            for (effects, ends) in model.effects.iter_mut().zip(binned.starts.windows(2)) {
                for (bin, level) in levels.of_bin[ends[0]..ends[1]].iter().enumerate() {
                    effects[bin * outputs + output] += share * levels.height * weights[*level];
                }
            }
        }
        let mut scores = Vec::with_capacity(rows.len() * outputs);
        regression.score(parameters, &all, |_, own| scores.extend_from_slice(own));
        let (mut trees, losses) = boost(&problem, &binned, fold, scores);
        trees.iter_mut().for_each(|tree| tree.scale(share));
        model.trees.append(&mut trees);
        for (&row, loss) in fold.validated.iter().zip(losses) {
            let before = Vec::from_iter(problem.anchor(row).iter().map(|own| problem.start * own));
            gains.push((row, problem.loss(row, &before, &mut errors) - loss));
        }
    }
    Some(Refitted {
        model,
        evidence: problem.evidence(gains),
    })
}

fn binned(is_category: &[bool], problem: &Problem<'_>, width: usize) -> (Vec<Bins>, Binned) {
    let unit = finite(problem.scale);
    let of_column = |at: usize| {
        let values = problem.rows.iter().map(|row| row.features[at]);
        match is_category.get(at) {
            Some(true) => Bins::of_codes(values),
            Some(false) => Bins::of_numbers(values, |_| 0.0),
            None => Bins::of_numbers(values, |score| SCORE_GAP * score.abs().max(unit)),
        }
    };
    let bins = Vec::from_iter((0..width).map(of_column));
    let mut binned = Binned {
        bins: Vec::with_capacity(problem.rows.len() * width),
        starts: vec![0],
        is_ordered: bins.iter().map(|own| matches!(own, Bins::Edges(_))).collect(),
    };
    for row in problem.rows {
        let own = bins.iter().zip(row.features).map(|(bins, value)| bins.of(*value));
        binned.bins.extend(own);
    }
    for (at, own) in bins.iter().enumerate() {
        binned.starts.push(binned.starts[at] + own.count());
    }
    (bins, binned)
}

/// The one-hot levels of the additive part.
struct Levels {
    /// The level of each bin of a histogram.
    of_bin: Vec<usize>,
    /// The level of each row in each column.
    of_rows: Vec<usize>,
    columns: usize,
    /// The value of a row's features at its levels, with which their centred norm is about 1.
    height: f32,
    mean: Vec<f32>,
}

impl Levels {
    fn new(binned: &Binned, columns: usize, rows: usize) -> Self {
        let places = |row: usize| {
            let bins = binned.starts.iter().zip(binned.row(row)).take(columns);
            bins.map(|(start, bin)| start + usize::from(*bin))
        };
        let mut fractions = vec![0.0; binned.starts[columns]];
        (0..rows)
            .flat_map(places)
            .for_each(|at| fractions[at] += 1.0 / rows as f64);
        let (mut of_bin, mut mean) = (Vec::new(), Vec::<f64>::new());
        for (ends, is_ordered) in binned.starts.windows(2).zip(&binned.is_ordered).take(columns) {
            let (own, first) = (&fractions[ends[0]..ends[1]], mean.len());
            let present = own.len() - 1;
            let is_coarse = *is_ordered && present > LEVELS_MAX;
            let total: f64 = own[..present].iter().sum();
            mean.resize(first + if is_coarse { QUANTILES + 1 } else { own.len() }, 0.0);
            let mut below = 0.0;
            for (bin, fraction) in own.iter().enumerate() {
                let level = match is_coarse {
                    true if bin == present => QUANTILES,
                    true => to_usize(QUANTILES as f64 * below / total).min(QUANTILES - 1),
                    false => bin,
                };
                of_bin.push(first + level);
                mean[first + level] += fraction;
                below += fraction;
            }
        }
        let variance: f64 = mean.iter().map(|fraction| fraction * (1.0 - fraction)).sum();
        let height = 1.0 / variance.max(0.25).sqrt();
        Self {
            of_rows: (0..rows).flat_map(places).map(|at| of_bin[at]).collect(),
            of_bin,
            columns,
            height: finite(height),
            mean: mean.iter().map(|fraction| finite(fraction * height)).collect(),
        }
    }

    fn of_row(&self, row: usize) -> &[usize] {
        &self.of_rows[row * self.columns..][..self.columns]
    }
}

impl Design for Levels {
    fn mean(&self) -> &[f32] {
        &self.mean
    }

    fn product(&self, row: usize, weights: &[f32]) -> f32 {
        self.height * self.of_row(row).iter().map(|level| weights[*level]).sum::<f32>()
    }

    fn add_to(&self, sum: &mut [f32], factor: f32, row: usize) {
        for level in self.of_row(row) {
            sum[*level] += factor * self.height;
        }
    }

    fn intercept_strength(&self, _: f32) -> f32 {
        INTERCEPT_STRENGTH
    }
}
