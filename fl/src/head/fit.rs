//! Training without noise on one company's records.
//!
//! Every fit minimises the summed loss plus `strength`/2 × the squared distance to an anchor, by L-BFGS. Training alone and
//! refitting differ only in the anchor.

use std::collections::BTreeMap;

use super::kernel::{add_scaled, difference, dot, is_usable, norm, scale};
use super::model::{Model, Row, largest, unit};
use super::{Example, Label, Linear, Objective, lbfgs};

const STRENGTHS: [f32; 4] = [3.0, 0.5, 0.1, 0.03];
const FOLDS: u64 = 5;
/// Cross-validation stops after the fold that reaches this many records: when it tunes, and when it tests the joint head.
const TUNING_RECORDS: usize = 600;
pub(super) const TESTING_RECORDS: usize = 2_000;
/// Cross-validation uses a sample of about this many rows of a larger dataset.
const SAMPLE_ROWS: u64 = 8_000;
/// Standard errors by which an anchor halfway to the joint head must beat training alone.
pub(super) const HALFWAY_EVIDENCE: f64 = 1.5;
/// Standard errors by which the joint head itself must then beat that anchor.
const FULL_EVIDENCE: f64 = 2.0;

/// Smaller errors are left out of a gradient.
pub(super) const NEGLIGIBLE: f32 = 1e-5;

/// The four heads that a company compares.
#[derive(Clone, Debug, PartialEq)]
pub struct Comparison {
    /// The head of the base release.
    pub base: Linear,
    /// Trained on the company's records, with the help of the base head if that is better.
    pub alone: Linear,
    /// The campaign's result.
    pub joint: Linear,
    /// Trained on the company's records, regularised towards the joint head. It equals `alone` unless cross-validation
    /// shows that the joint head helps.
    pub refitted: Linear,
}

/// Trains on a company's own features without noise, so `alone` and `refitted` are not private. Every choice is made by
/// cross-validation on `training`. Without a usable record, they are `base` and `joint`.
#[must_use]
pub fn refit(objective: Objective, base: &Linear, joint: &Linear, training: &[Example]) -> Comparison {
    let mut comparison = Comparison {
        base: base.clone(),
        alone: base.clone(),
        joint: joint.clone(),
        refitted: joint.clone(),
    };
    let (base, joint) = (Model::of(objective, base), Model::of(objective, joint));
    let rows = base.rows(training);
    if rows.is_empty() {
        return comparison;
    }
    let alone = Learner::tuned(&base, &rows);
    comparison.alone = alone.fit(&rows).linear();
    let is_compatible = (base.width, base.outputs()) == (joint.width, joint.outputs());
    let refitted = is_compatible.then(|| alone.helped_by(&joint, &rows)).flatten();
    comparison.refitted = match refitted {
        Some(refitted) => refitted.fit(&rows).linear(),
        None => comparison.alone.clone(),
    };
    comparison
}

/// Accuracy, or the mean absolute error in the target's unit, over the records with a label; 0 if there are none. A record's
/// score is the mean over its views. A failed view is incorrect, or has the error of predicting the bias.
#[must_use]
pub fn score(objective: Objective, linear: &Linear, examples: &[Example]) -> f64 {
    let (middle, half) = unit(objective);
    let of_view = |view: &[f32], label: Label| {
        let outputs = is_usable(view, linear.dimension()).then(|| linear.apply(view));
        match label {
            Label::Class(class) => f64::from(u8::from(outputs.map(largest) == Some(class))),
            Label::Value(value) => {
                let outputs = outputs.unwrap_or_else(|| linear.bias.clone());
                let prediction = outputs.first().copied().map_or(middle, f64::from);
                (prediction - value.clamp(middle - half, middle + half)).abs()
            }
        }
    };
    let of_record = |example: &Example| {
        let label = example.label.filter(|label| match label {
            Label::Class(_) => objective == Objective::Classes,
            Label::Value(value) => objective != Objective::Classes && value.is_finite(),
        })?;
        let views = example.views.iter().map(|view| of_view(view, label));
        Some(match example.views.len() {
            0 => of_view(&[], label),
            count => views.sum::<f64>() / count as f64,
        })
    };
    let scores: Vec<f64> = examples.iter().filter_map(of_record).collect();
    scores.iter().fold(0.0, |sum, score| sum + score) / scores.len().max(1) as f64
}

/// The paired z statistic of `gains`: their sum over its standard error if their true mean were zero.
pub(super) fn evidence(gains: &[f64]) -> f64 {
    gains.iter().sum::<f64>() / norm(gains).max(f64::MIN_POSITIVE)
}

/// A way to train: what the parameters are regularised towards, and how strongly.
#[derive(Clone, Debug)]
pub(super) struct Learner {
    pub(super) anchor: Model,
    pub(super) strength: f32,
}

/// The out-of-fold [`Model::loss`] of each record.
#[derive(Debug, Default)]
struct Validation {
    losses: BTreeMap<usize, f64>,
}

impl Validation {
    fn evidence_over(&self, other: &Self) -> f64 {
        let pairs = other.losses.values().zip(self.losses.values());
        evidence(&pairs.map(|(other, own)| other - own).collect::<Vec<f64>>())
    }
}

impl Learner {
    /// The strength with the best cross-validated log-loss or squared error, and the better of `base` and a constant as anchor.
    pub(super) fn tuned(base: &Model, rows: &[Row]) -> Self {
        let assess = |anchor: &Model, strength: f32| {
            let anchor = anchor.clone();
            let learner = Self { anchor, strength };
            (
                learner
                    .validate(rows, TUNING_RECORDS)
                    .losses
                    .values()
                    .sum::<f64>(),
                learner,
            )
        };
        let better = |best: (f64, Self), next: (f64, Self)| if next.0 < best.0 { next } else { best };
        let constant = base.constant(rows);
        let base = if norm(&base.parameters) == 0.0 {
            &constant
        } else {
            base
        };
        let [first, rest @ ..] = STRENGTHS;
        let others = rest.into_iter().map(|strength| assess(base, strength));
        let best = others.fold(assess(base, first), better);
        if *base == constant {
            return best.1;
        }
        // Without an anchor the data must do all the work, so the best strength may be lower.
        let strength = best.1.strength;
        let weaker = STRENGTHS.into_iter().filter(|other| *other <= strength);
        weaker.map(|other| assess(&constant, other)).fold(best, better).1
    }

    /// With the anchor moved halfway to the joint head.
    pub(super) fn halfway_to(&self, joint: &Model) -> Self {
        Self {
            anchor: self.anchor.halfway_to(joint),
            strength: self.strength,
        }
    }

    /// With the anchor moved as far towards the joint head as cross-validation supports; `None` if not at all.
    fn helped_by(&self, joint: &Model, rows: &[Row]) -> Option<Self> {
        let halfway = self.halfway_to(joint);
        let of_halfway = halfway.validate(rows, TESTING_RECORDS);
        if of_halfway.evidence_over(&self.validate(rows, TESTING_RECORDS)) < HALFWAY_EVIDENCE {
            return None;
        }
        let full = Self {
            anchor: joint.clone(),
            strength: self.strength,
        };
        let is_better = full.validate(rows, TESTING_RECORDS).evidence_over(&of_halfway) >= FULL_EVIDENCE;
        Some(if is_better { full } else { halfway })
    }

    /// Cross-validates until `records` records are scored or all folds are used. A record's views share a fold.
    fn validate(&self, rows: &[Row], records: usize) -> Validation {
        // Records with a fold beyond the last are left out of the sample.
        let parts = (FOLDS * rows.len() as u64 / SAMPLE_ROWS).max(FOLDS);
        let fold_of = |row: &Row| {
            let hash = (row.record as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
            ((hash ^ (hash >> 29)).wrapping_mul(0xbf58_476d_1ce4_e5b9) >> 32) % parts
        };
        let mut validation = Validation::default();
        for fold in 0..FOLDS {
            let sample = rows.iter().filter(|row| fold_of(row) < FOLDS);
            let (held_out, training): (Vec<&Row>, Vec<&Row>) = sample.partition(|row| fold_of(row) == fold);
            let model = self.minimise(&training);
            for row in held_out {
                *validation.losses.entry(row.record).or_default() += f64::from(row.weight) * model.loss(row);
            }
            if validation.losses.len() >= records {
                break;
            }
        }
        validation
    }

    pub(super) fn fit(&self, rows: &[Row]) -> Model {
        self.minimise(&rows.iter().collect::<Vec<&Row>>())
    }

    fn minimise(&self, rows: &[&Row]) -> Model {
        let mut model = self.anchor.clone();
        let found = lbfgs::minimise(self.anchor.parameters.clone(), &mut |parameters| {
            model.parameters.copy_from_slice(parameters);
            self.evaluate(&model, rows)
        });
        model.parameters = found;
        model
    }

    /// The objective's value and gradient.
    fn evaluate(&self, model: &Model, rows: &[&Row]) -> (f64, Vec<f32>) {
        let mut gradient = difference(&model.parameters, &self.anchor.parameters);
        let mut value = f64::from(self.strength * dot(&gradient, &gradient)) / 2.0;
        scale(&mut gradient, self.strength);
        let mut errors = vec![0.0; model.outputs()];
        for row in rows {
            value += f64::from(row.weight * model.errors(&row.input, row.target, &mut errors));
            for (sum, error) in gradient.chunks_exact_mut(model.width).zip(&errors) {
                if error.abs() > NEGLIGIBLE {
                    add_scaled(sum, row.weight * error, &row.input);
                }
            }
        }
        (value, gradient)
    }
}
