//! Refits a network's last layer, or a head. The result is linear in the layer's input, so it is a layer of the same size.
//!
//! The input is centred on the company's rows, and its leading directions are flattened: in a fine-tuned network they hold nearly all
//! of the variance, so the penalty would leave no room for the others.

#![expect(clippy::indexing_slicing, reason = "`refit` checks the width of every row")]

use std::collections::BTreeMap;

use super::linear::{Design, Regression};
use super::problem::{FOLDS, Problem};
use super::{Refitted, Row, Truth};
use crate::head::kernel::{add_scaled, difference, dot, norm, normalise, scale};
use crate::head::plan::leading;
use crate::head::tags::{Annotated, Tags, WordLabel};
use crate::head::{Linear, finite};
use crate::splitmix::mixed;
use crate::synthetic::Draws;

/// So many leading directions are scaled down to the variance of the next one.
const FLATTENED: usize = 16;
/// Smaller fractions of the whole variance are rounding errors.
const VARIANCE_MIN: f32 = 1e-6;
/// Most rows from which the directions are computed.
const SAMPLE_ROWS: usize = 2_000;
/// Cross-validation uses only as many folds as it needs to score so many rows.
const VALIDATED_ROWS: usize = 600;
/// The fraction of a campaign's change that the anchor keeps, for a company with at most `FEW_ROWS` of some class.
const KEPT: f32 = 0.6;
const FEW_ROWS: usize = 75;
/// One of so many words is fitted among those whose tag has a probability of at least 1 / `SURE_ODDS`.
const THINNING: u64 = 4;
const SURE_ODDS: f32 = 1.001;

/// Where a layer comes from, which decides how far its logits are trusted.
#[derive(Clone, Copy, Debug)]
pub enum Origin<'a> {
    /// A network that was trained elsewhere, and is overconfident on other data.
    Network,
    /// An improvement campaign made it of this parent layer. Its noise is damped by moving back towards the parent.
    Campaign(&'a Linear),
    /// A head, or a layer that was refitted before.
    Calibrated,
}

/// Refits `layer` on rows whose features are its inputs. `None` without rows, or if one has the wrong width.
#[must_use]
pub fn refit(layer: &Linear, origin: Origin<'_>, rows: &[Row<'_>]) -> Option<Refitted<Linear>> {
    if rows.is_empty() || rows.iter().any(|row| row.features.len() != layer.dimension()) {
        return None;
    }
    let (anchor, start) = anchor(layer, origin, rows);
    let anchors = rows.iter().flat_map(|row| anchor.apply(row.features)).collect();
    let problem = Problem::new(rows, anchors, layer.outputs(), start);
    let inputs = Inputs::new(rows, layer.dimension());
    let regression = Regression::new(&problem, &inputs);
    let mut folds = problem.folds();
    folds.truncate((VALIDATED_ROWS * FOLDS).div_ceil(problem.records()));
    let tuned = regression.tune(&folds);

    let (mut gains, mut errors) = (Vec::new(), vec![0.0; layer.outputs()]);
    for (fold, parameters) in folds.iter().zip(&tuned.parameters) {
        let losses = regression.losses(parameters, &fold.validated);
        for (&row, loss) in fold.validated.iter().zip(losses) {
            let before = match problem.is_regression() {
                true => vec![0.0],
                false => layer.apply(rows[row].features),
            };
            gains.push((row, problem.loss(row, &before, &mut errors) - loss));
        }
    }
    let all = Vec::from_iter(0..rows.len());
    let parameters = regression.fit(&all, tuned.strength, tuned.parameters.first()?.clone());
    let tilt = f64::from(regression.tilt(&parameters));
    let factor = tilt + f64::from(if problem.is_regression() { 1.0 } else { start });
    let mut weights = anchor.weights;
    scale(&mut weights, finite(factor));
    let shifted = |bias: &f32| finite(factor * f64::from(*bias) - tilt * problem.centre);
    let mut bias = Vec::from_iter(anchor.bias.iter().map(shifted));
    for (&output, (intercept, own)) in problem.trained.iter().zip(regression.terms(&parameters)) {
        let change = inputs.flattened(own.to_vec());
        let unit = finite(problem.scale);
        add_scaled(&mut weights[output * change.len()..], unit, &change);
        bias[output] += unit * (intercept - dot(&change, &inputs.origin));
    }
    Some(Refitted {
        model: Linear::new(weights, bias).ok()?,
        evidence: problem.evidence(gains),
    })
}

/// The rows of a text's words, given their `inputs`. Most words are surely outside entities, so one in four of those stands for all.
#[must_use]
pub fn word_rows<'a>(
    (layer, tags): (&Linear, &Tags),
    annotated: &Annotated,
    inputs: impl Iterator<Item = &'a [f32]>,
    unit: u64,
) -> Vec<(&'a [f32], Truth)> {
    let row = |((label, input), at): ((&WordLabel, &'a [f32]), u64)| {
        let logits = layer.apply(input);
        let class = tags.trained(label, &logits)?;
        let own = logits.get(class)?;
        let odds: f32 = logits.iter().map(|logit| libm::expf(logit - own)).sum();
        let stands_for = if tags.outside() == Some(class) && odds < SURE_ODDS {
            THINNING
        } else {
            1
        };
        let is_taken = mixed(unit ^ at).is_multiple_of(stands_for);
        is_taken.then(|| (input, Truth::Tag(class, stands_for as f32 * tags.weight(class))))
    };
    annotated
        .words
        .iter()
        .zip(inputs)
        .zip(0..)
        .filter_map(row)
        .collect()
}

/// The anchor and its factor t₀.
fn anchor(layer: &Linear, origin: Origin<'_>, rows: &[Row<'_>]) -> (Linear, f32) {
    let size = |layer: &Linear| (layer.outputs(), layer.dimension());
    match origin {
        Origin::Campaign(parent) if size(parent) == size(layer) => {
            // A version is about half its parent plus the campaign's change, whose noise matters more the better the company's own rows are.
            let kept = KEPT * (FEW_ROWS as f32 / rarest(rows, layer.outputs()).max(FEW_ROWS) as f32).sqrt();
            let mixed = |own: &[f32], other: &[f32]| {
                Vec::from_iter(
                    own.iter()
                        .zip(other)
                        .map(|(own, other)| kept * own + (1.0 - kept) / 2.0 * other),
                )
            };
            let anchor = Linear {
                weights: mixed(&layer.weights, &parent.weights),
                bias: mixed(&layer.bias, &parent.bias),
            };
            (anchor, 0.7)
        }
        Origin::Network | Origin::Campaign(_) => (layer.clone(), 0.5),
        Origin::Calibrated => (layer.clone(), 1.0),
    }
}

/// The number of rows of the rarest class; 0 for regression and for words.
fn rarest(rows: &[Row<'_>], outputs: usize) -> usize {
    let mut counts = BTreeMap::from_iter((0..outputs.max(2)).map(|class| (class, 0)));
    for row in rows {
        if let Truth::Classes(classes) = row.truth {
            for class in classes {
                counts.entry(*class).and_modify(|count| *count += 1);
            }
        }
    }
    counts.into_values().min().unwrap_or_default()
}

/// The rows' inputs, centred, flattened, and scaled to a mean norm of 1.
struct Inputs {
    origin: Vec<f32>,
    /// Each leading direction, with the fraction of it that is removed.
    damped: Vec<(Vec<f32>, f32)>,
    radius: f32,
    features: Vec<Vec<f32>>,
    zeros: Vec<f32>,
}

impl Inputs {
    fn new(rows: &[Row<'_>], width: usize) -> Self {
        let sample = Vec::from_iter(rows.iter().step_by(rows.len().div_ceil(SAMPLE_ROWS)));
        let mut origin = vec![0.0; width];
        for row in &sample {
            add_scaled(&mut origin, 1.0 / sample.len() as f32, row.features);
        }
        let centred = sample.iter().flat_map(|row| difference(row.features, &origin));
        let mut inputs = Self {
            damped: damped(centred.collect(), width),
            origin,
            radius: 1.0,
            features: Vec::new(),
            zeros: vec![0.0; width],
        };
        let flattened = |row: &Row<'_>| inputs.flattened(difference(row.features, &inputs.origin));
        let mut features = Vec::from_iter(rows.iter().map(flattened));
        let radius = features.iter().map(|own| norm(own)).sum::<f64>() / rows.len() as f64;
        // Where all inputs are equal, only rounding errors remain.
        inputs.radius = finite(radius.max(1e-4 * norm(&inputs.origin)).max(1e-10));
        for own in &mut features {
            scale(own, 1.0 / inputs.radius);
        }
        inputs.features = features;
        inputs
    }

    /// The map from a centred input to features. It is symmetric, so it also turns the weights of features into those of inputs.
    fn flattened(&self, mut vector: Vec<f32>) -> Vec<f32> {
        for (direction, damping) in &self.damped {
            let along = dot(direction, &vector);
            add_scaled(&mut vector, -damping * along, direction);
        }
        scale(&mut vector, 1.0 / self.radius);
        vector
    }
}

fn damped(mut centred: Vec<f32>, width: usize) -> Vec<(Vec<f32>, f32)> {
    normalise(&mut centred);
    let count = width.min(FLATTENED + 1);
    let directions = leading(&centred, (width, count), VARIANCE_MIN, &mut Draws::seeded(0));
    let variance = |direction: &Vec<f32>| -> f32 {
        let along = centred.chunks_exact(width).map(|row| dot(row, direction));
        along.map(|value| value * value).sum()
    };
    let variances = Vec::from_iter(directions.iter().map(variance));
    let significant = variances.iter().copied().filter(|own| *own > VARIANCE_MIN);
    let level = significant.fold(1.0, f32::min);
    let dampings = variances.iter().map(|own| 1.0 - (level / own.max(level)).sqrt());
    directions.into_iter().zip(dampings).collect()
}

impl Design for Inputs {
    fn mean(&self) -> &[f32] {
        &self.zeros
    }

    fn product(&self, row: usize, weights: &[f32]) -> f32 {
        dot(&self.features[row], weights)
    }

    fn add_to(&self, sum: &mut [f32], factor: f32, row: usize) {
        add_scaled(sum, factor, &self.features[row]);
    }

    fn intercept_strength(&self, strength: f32) -> f32 {
        strength
    }
}
