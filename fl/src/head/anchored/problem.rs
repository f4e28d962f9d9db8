//! The rows of one refit: their anchors, losses and folds. Regression targets become standardised residuals.

#![expect(clippy::indexing_slicing, reason = "every list has an entry for each row")]

use std::collections::BTreeMap;

use super::{Row, Truth};
use crate::head::finite;
use crate::head::kernel::{norm, scale};
use crate::head::model::LOGIT_RANGE;
use crate::splitmix::mixed;

pub(super) const FOLDS: usize = 4;

/// The rows that train, and those that validate.
pub(super) struct Fold {
    pub(super) fitted: Vec<usize>,
    pub(super) validated: Vec<usize>,
}

pub(super) struct Problem<'a> {
    pub(super) rows: &'a [Row<'a>],
    /// The scores of a row. A single score of a classifier is the log-odds of its second class.
    pub(super) outputs: usize,
    /// The outputs that get weights: with more than two classes, only those that occur.
    pub(super) trained: Vec<usize>,
    /// Each row's (anchor − centre) / scale.
    pub(super) anchors: Vec<f32>,
    /// The factor of `anchors` before any fit. It is 0 for regression, whose targets are residuals.
    pub(super) start: f32,
    pub(super) centre: f64,
    pub(super) scale: f64,
    /// Empty for classes.
    residuals: Vec<f32>,
}

impl<'a> Problem<'a> {
    /// `anchors` has `outputs` scores for each row. `start` is t₀ of a classifier.
    pub(super) fn new(rows: &'a [Row<'a>], mut anchors: Vec<f32>, outputs: usize, start: f32) -> Self {
        let residual = |(row, anchor): (&Row<'_>, &f32)| match row.truth {
            Truth::Value(value) => Some(value - f64::from(*anchor)),
            Truth::Classes(_) | Truth::Tag(..) => None,
        };
        let residuals = Vec::from_iter(rows.iter().zip(&anchors).filter_map(residual));
        let (mut centre, mut scale) = (0.0, 1.0);
        if !residuals.is_empty() {
            let count = residuals.len() as f64;
            let mean = residuals.iter().sum::<f64>() / count;
            let variance = residuals.iter().map(|own| (own - mean).powi(2)).sum::<f64>() / count;
            centre = f64::from(finite(
                anchors.iter().copied().map(f64::from).sum::<f64>() / count,
            ));
            // A constant error has no variance, but has to be corrected too.
            scale = variance.sqrt().max(mean.abs() / 10.0).max(1e-20);
            for anchor in &mut anchors {
                *anchor = finite((f64::from(*anchor) - centre) / scale);
            }
        }
        let occurs = |output: &usize| {
            let has = |row: &Row<'_>| match row.truth {
                Truth::Classes(classes) => classes.contains(output),
                Truth::Tag(class, _) => class == output,
                Truth::Value(_) => false,
            };
            outputs <= 2 || rows.iter().any(has)
        };
        Self {
            rows,
            outputs,
            trained: (0..outputs).filter(occurs).collect(),
            anchors,
            start: if residuals.is_empty() { start } else { 0.0 },
            centre,
            scale,
            residuals: residuals.iter().map(|own| finite(own / scale)).collect(),
        }
    }

    pub(super) fn is_regression(&self) -> bool {
        !self.residuals.is_empty()
    }

    pub(super) fn anchor(&self, row: usize) -> &[f32] {
        &self.anchors[row * self.outputs..][..self.outputs]
    }

    /// The root mean square of the anchors.
    pub(super) fn spread(&self) -> f32 {
        finite(norm(&self.anchors) / (self.anchors.len().max(1) as f64).sqrt())
    }

    /// Folds with equally many units.
    pub(super) fn folds(&self) -> Vec<Fold> {
        let mut ranks = BTreeMap::from_iter(self.rows.iter().map(|row| (mixed(row.unit), 0)));
        for (rank, own) in ranks.values_mut().enumerate() {
            *own = rank;
        }
        let folds = Vec::from_iter(self.rows.iter().map(|row| ranks[&mixed(row.unit)] % FOLDS));
        let fold = |fold: usize| {
            let (validated, fitted) = (0..folds.len()).partition(|row| folds[*row] == fold);
            Fold { fitted, validated }
        };
        (0..FOLDS).map(fold).collect()
    }

    /// A row's log-loss or half squared error. Writes its gradient by the scores into `errors`.
    pub(super) fn errors(&self, row: usize, scores: &[f32], errors: &mut [f32]) -> f32 {
        match (self.rows[row].truth, scores) {
            (Truth::Value(_), _) => {
                errors[0] = scores[0] - self.residuals[row];
                errors[0] * errors[0] / 2.0
            }
            (Truth::Classes(classes), [score]) => {
                let sign = f32::from(classes.contains(&1)) - f32::from(classes.contains(&0));
                let margin = sign * score;
                let odds = libm::expf(-margin.abs().min(LOGIT_RANGE));
                errors[0] = -sign * if margin > 0.0 { odds } else { 1.0 } / (1.0 + odds);
                libm::logf(1.0 + odds) - margin.min(0.0)
            }
            (Truth::Classes(classes), _) => cross_entropy(scores, classes, errors),
            (Truth::Tag(class, weight), _) => {
                let loss = cross_entropy(scores, &[*class], errors);
                scale(errors, *weight);
                weight * loss
            }
        }
    }

    /// The loss by which models are compared: the log-loss, or the absolute error.
    pub(super) fn loss(&self, row: usize, scores: &[f32], errors: &mut [f32]) -> f64 {
        let loss = self.errors(row, scores, errors);
        f64::from(if self.is_regression() {
            errors[0].abs()
        } else {
            loss
        })
    }

    /// The z statistic of the rows' gains, which are summed by unit, less the allowance for few rows.
    pub(super) fn evidence(&self, gains: impl IntoIterator<Item = (usize, f64)>) -> f64 {
        let mut sums = BTreeMap::<u64, f64>::new();
        for (row, gain) in gains {
            *sums.entry(self.rows[row].unit).or_default() += gain;
        }
        super::evidence(sums, self.records())
    }

    /// The number of records. The words of a text are one.
    pub(super) fn records(&self) -> usize {
        let is_same =
            |one: &Row<'_>, next: &Row<'_>| matches!(one.truth, Truth::Tag(..)) && one.unit == next.unit;
        self.rows.chunk_by(is_same).count()
    }
}

/// The negative logarithm of the total probability of `classes`, and its gradient.
fn cross_entropy(logits: &[f32], classes: &[usize], errors: &mut [f32]) -> f32 {
    let relative = |logit: f32, most: f32| libm::expf((logit - most).max(-LOGIT_RANGE));
    let most = logits.iter().copied().fold(f32::NEG_INFINITY, f32::max);
    for (error, logit) in errors.iter_mut().zip(logits) {
        *error = relative(*logit, most);
    }
    let total: f32 = errors.iter().sum();
    scale(errors, 1.0 / total);
    let own = || {
        classes
            .iter()
            .filter_map(|class| Some((*class, *logits.get(*class)?)))
    };
    let best = own().map(|(_, logit)| logit).fold(f32::MIN, f32::max);
    let correct: f32 = own().map(|(_, logit)| relative(logit, best)).sum();
    for (class, logit) in own() {
        errors[class] -= relative(logit, best) / correct;
    }
    most - best + libm::logf(total / correct)
}
