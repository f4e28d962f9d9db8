//! The rounds of a table campaign: histograms first, then gradients of an additive model.
//!
//! **Sensitivity.** A row's gradient is e ⊗ z / max(1, ‖z‖), for its features z and its residuals e, with ‖e‖ ≤ 1. A person
//! contributes the mean over their rows. This holds whatever the earlier rounds released. The divisor does not depend on the label,
//! so unlike clipping it does not shrink the gradients of a rare class more than the others.

use fieldmark_protocol::campaign::Campaign;

use super::basis::{Basis, distribution};
use super::{Cells, Histograms, Layout, Model, Rows, TableError, UNITS, units};
use crate::gradient::{self, GradientSum, Shape};
use crate::head::Label;
use crate::training::{MOMENTUM, Recipe, Training, narrow};

/// How far a constant gradient moves the weights in all rounds, per unit of noise. Stopping there regularises the model.
const DISTANCE: f64 = 1.6;
/// One minus the momentum, times the rounds. A short campaign has less momentum, so that its oscillations end in time.
const DAMPING: f64 = 4.0;
/// The noise that limits the distance even without privacy, in clip norms.
const SAMPLING_NOISE: f64 = 1.0;
/// The largest learning rate times the curvature of the loss. With the default factor of ½, this is below the 2 at which
/// descent can diverge. Momentum raises both by the same factor.
const RATE_MAX: f64 = 2.6;
/// The norm of a typical row's features. It is above 1, so that most rows use their whole sensitivity.
const TYPICAL_NORM: f64 = 1.2;
/// The largest effect or intercept, so that a row's score is always finite.
const EFFECT_MAX: f64 = 1e30;

/// The public terms of a table campaign.
#[derive(Clone, Debug, PartialEq)]
pub struct Setup {
    /// The cells of its contract.
    pub layout: Layout,
    /// The number of rounds, including the histograms.
    pub rounds: u32,
    /// Steps of the grid in one clip norm.
    pub steps: u32,
    /// Most records or persons of one report.
    pub records_max: u32,
    /// A factor on the learning rate that follows from the histograms.
    pub learning_rate: f64,
    /// The standard deviation of the whole committee's noise in the first round and in a later one, in clip norms.
    pub noise: [f64; 2],
}

impl Setup {
    /// The terms of a signed campaign.
    ///
    /// # Errors
    /// It is not a table campaign, or its rounds do not match its contract.
    pub fn of(campaign: &Campaign) -> Result<Self, TableError> {
        let (task, plan) = (
            &campaign.round,
            campaign.head.as_ref().filter(|plan| plan.is_table),
        );
        let (extra, records_max) = (&task.statistics.extra, task.statistics.records_max);
        let (Some(plan), Some(contract), Some(round)) = (plan, &extra.contract, task.round()) else {
            return Err(TableError::new("it is not a table campaign with a data contract"));
        };
        let layout = Layout::new(contract, extra.target_range.map(|range| range.ends()))?;
        let expected = (
            layout.length(round.rounds)?,
            gradient::norm_max(1.0, records_max, round.steps),
        );
        if (round.length, round.norm_max) != expected {
            return Err(TableError::new(
                "the length or the bound of its reports does not match its data contract",
            ));
        }
        let variance = |number| plan.round(number).map_or(0.0, |plan| plan.sigma_squared as f64);
        Ok(Self {
            layout,
            rounds: round.rounds,
            steps: round.steps,
            records_max,
            learning_rate: campaign.learning_rate_micro as f64 / 1e6,
            noise: [0, 1].map(|number| {
                (variance(number) * task.committee.len() as f64).sqrt() / f64::from(round.steps)
            }),
        })
    }

    pub(super) fn persons(&self) -> usize {
        self.records_max.min(gradient::RECORDS_MAX) as usize
    }
}

/// A table campaign after the rounds that were released so far. It has the same bits on every CPU.
#[derive(Clone, Debug, PartialEq)]
pub struct TableTraining {
    setup: Setup,
    /// `None` until the histograms are released.
    pub(super) descent: Option<Descent>,
}

impl TableTraining {
    /// The state after these released vectors.
    #[must_use]
    pub fn new(setup: &Setup, released: &[Vec<i128>]) -> Self {
        let mut training = Self {
            setup: setup.clone(),
            descent: None,
        };
        released.iter().for_each(|released| training.step(released));
        training
    }

    /// Takes the released vector of the next round, in steps of the grid. One of another length, or beyond the last round, changes
    /// nothing.
    pub fn step(&mut self, released: &[i128]) {
        if let Some(descent) = &mut self.descent {
            descent.training.step(released);
        } else if self
            .setup
            .layout
            .length(self.setup.rounds)
            .is_ok_and(|length| length as usize == released.len())
        {
            self.descent = Some(Descent::new(&self.setup, released));
        }
    }

    /// The result of the first round.
    #[must_use]
    pub fn statistics(&self) -> Option<&Histograms> {
        self.descent.as_ref().map(|descent| &descent.histograms)
    }

    /// The trained model; a constant one before the first gradient round.
    #[must_use]
    pub fn result(&self) -> Model {
        match &self.descent {
            Some(descent) => descent.model(&descent.training.result()),
            None => Model::constant(&self.setup.layout),
        }
    }

    /// The report of the next round, with one contribution for each of the first `records_max` persons.
    #[must_use]
    pub fn report(&self, shape: Shape, rows: &Rows) -> Vec<i64> {
        let total = match &self.descent {
            Some(descent) => descent.gradient(&self.setup, rows),
            None => Histograms::total(&self.setup, rows),
        };
        GradientSum::of_total(shape, &total).report()
    }
}

/// The gradient rounds. For each output, the weights are that of the intercept and then those of each column.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Descent {
    histograms: Histograms,
    bases: Vec<Basis>,
    /// The factor of all features, which gives a typical row [`TYPICAL_NORM`].
    scale: f64,
    /// The size of an output of 1, in logits or in the target's unit.
    unit: f64,
    /// The model at weights of zero.
    pub(super) start: Model,
    training: Training,
}

impl Descent {
    fn new(setup: &Setup, released: &[i128]) -> Self {
        let (layout, histograms) = (&setup.layout, Histograms::released(setup, released));
        let columns = layout.columns().iter().zip(&histograms.columns);
        let bases = Vec::from_iter(
            columns.map(|(column, counts)| Basis::new(column, counts, histograms.records, histograms.noise)),
        );
        let prior = match &layout.label().cells {
            Cells::Edges(edges) => Prior::of_values(edges, &histograms),
            Cells::Categories(classes) => Prior::of_classes(classes.len().max(2), &histograms),
        };
        let (rounds, [_, noise]) = (setup.rounds.saturating_sub(1), setup.noise);
        let count = f64::from(rounds.max(1));
        let noise = (noise * noise / count + SAMPLING_NOISE * SAMPLING_NOISE).sqrt();
        let momentum = (1.0 - DAMPING / count).clamp(0.0, MOMENTUM);
        let rate = (1.0 - momentum) * prior.reach * DISTANCE / noise / count;
        let rate = rate.min((1.0 + momentum) * RATE_MAX / prior.curvature);
        let recipe = Recipe {
            clip: 1.0,
            learning_rate: setup.learning_rate * rate,
            records: 1,
            rounds,
            steps: setup.steps,
        };
        Self {
            scale: TYPICAL_NORM / (1.0 + bases.iter().map(|basis| basis.variance).sum::<f64>()).sqrt(),
            unit: prior.unit,
            start: Model {
                intercept: prior.intercept.into_iter().map(narrow).collect(),
                ..Model::constant(layout)
            },
            training: Training::new(recipe, &vec![0.0; released.len()]).with_momentum(momentum),
            histograms,
            bases,
        }
    }

    fn model(&self, weights: &[f32]) -> Model {
        let (mut model, outputs) = (self.start.clone(), self.start.intercept.len());
        let mut weights = weights
            .iter()
            .map(|weight| f64::from(*weight) * self.scale * self.unit);
        let add = |value: &mut f32, change: f64| {
            let change = if change.is_nan() { 0.0 } else { change };
            *value += narrow(change.clamp(-EFFECT_MAX, EFFECT_MAX));
        };
        for (output, intercept) in model.intercept.iter_mut().enumerate() {
            add(intercept, weights.next().unwrap_or(0.0));
            for (basis, effects) in self.bases.iter().zip(&mut model.effects) {
                let changes = basis.effects(weights.by_ref().take(basis.squares.len()).collect());
                let own = effects.iter_mut().skip(output).step_by(outputs);
                own.zip(changes).for_each(|(effect, change)| add(effect, change));
            }
        }
        model
    }

    /// The sum of the rows' gradients, in clip norms. Residuals are added up by cell, and only those sums meet the features.
    fn gradient(&self, setup: &Setup, rows: &Rows) -> Vec<f64> {
        let model = self.model(&self.training.weights());
        let zeros = Vec::from_iter(self.bases.iter().map(|basis| vec![0_i64; basis.squares.len()]));
        let (mut sums, mut residuals) = (vec![(0_i64, zeros); model.intercept.len()], Vec::new());
        for ((cells, label), weight) in rows.weighted(setup.persons()) {
            let squares = self
                .bases
                .iter()
                .zip(cells)
                .filter_map(|(basis, cell)| basis.squares.get(usize::from(*cell)));
            let features = self.scale * (1.0 + squares.sum::<f64>()).sqrt();
            self.residuals((&setup.layout, &model), (cells, label), &mut residuals);
            let norm = residuals.iter().map(|value| value * value).sum::<f64>().sqrt();
            let factor = weight / features.max(1.0) / norm.max(1.0);
            for ((total, columns), residual) in sums.iter_mut().zip(&residuals) {
                let part = units(residual * factor);
                let own = columns
                    .iter_mut()
                    .zip(cells)
                    .filter_map(|(sums, cell)| sums.get_mut(usize::from(*cell)));
                own.chain([total]).for_each(|sum| *sum += part);
            }
        }
        let (mut gradient, scaled) = (Vec::new(), |sum: i64| sum as f64 / UNITS * self.scale);
        for (total, columns) in sums {
            gradient.push(scaled(total));
            for (basis, sums) in self.bases.iter().zip(columns) {
                gradient.extend(basis.features(sums.into_iter().map(scaled).collect()));
            }
        }
        gradient
    }

    /// Prediction minus label, for each output; none for an unlabelled row. For classes their norm is at most 1.
    fn residuals(
        &self,
        (layout, model): (&Layout, &Model),
        (cells, label): (&[u16], Option<Label>),
        residuals: &mut Vec<f64>,
    ) {
        residuals.clear();
        match (label, layout.target_range()) {
            (Some(Label::Value(value)), Some((low, high))) if !value.is_nan() => {
                let residual = |score: f32| (f64::from(score) - value.clamp(low, high)) / self.unit;
                residuals.extend(model.each_score(cells).map(residual));
            }
            (Some(Label::Class(class)), None) if class < layout.classes().len() => {
                model.probabilities(cells, residuals);
                residuals
                    .iter_mut()
                    .skip(class)
                    .take(1)
                    .for_each(|own| *own -= 1.0);
                if layout.outputs() == 1 {
                    residuals.swap_remove(0);
                } else {
                    residuals
                        .iter_mut()
                        .for_each(|value| *value *= std::f64::consts::FRAC_1_SQRT_2);
                }
            }
            _ => {}
        }
    }
}

/// What the label's histogram implies for the gradient rounds.
struct Prior {
    /// The best constant prediction.
    intercept: Vec<f64>,
    /// See [`Descent::unit`].
    unit: f64,
    /// About the largest second derivative of the summed loss, with a margin for noise.
    curvature: f64,
    /// The size of plausible weights, relative to those of two classes.
    reach: f64,
}

impl Prior {
    fn of_classes(classes: usize, histograms: &Histograms) -> Self {
        let least = histograms.label_noise.max(0.5);
        let counts = Vec::from_iter(
            histograms
                .label
                .iter()
                .take(classes)
                .map(|count| count.max(least)),
        );
        let total: f64 = counts.iter().sum();
        let variances = counts.iter().map(|count| count * (1.0 - count / total));
        let (intercept, reach) = match counts.as_slice() {
            [first, second] => (vec![libm::log(second / first)], 1.0),
            _ => (
                counts.iter().map(|count| libm::log(count / total)).collect(),
                std::f64::consts::SQRT_2,
            ),
        };
        Self {
            intercept,
            unit: 1.0,
            curvature: reach * variances.fold(0.0, f64::max) + least,
            reach,
        }
    }

    /// Residuals are clipped at the unit, which is the distance from the mean within which nearly all labels lie.
    fn of_values(edges: &[f32], histograms: &Histograms) -> Self {
        let counts = histograms.label.get(1..edges.len()).unwrap_or_default();
        let unlabelled = histograms.label.last().map_or(0.0, |count| count.max(0.0));
        let labelled = (histograms.records - unlabelled).max(1.0);
        let ends = edges
            .iter()
            .zip(edges.iter().skip(1))
            .map(|(from, to)| (f64::from(*from), f64::from(*to)));
        let cells = Vec::from_iter(ends.zip(distribution(counts, labelled)));
        let mean: f64 = cells
            .iter()
            .map(|((from, to), share)| share * (from + to) / 2.0)
            .sum();
        let mut distances = Vec::from_iter(
            cells
                .iter()
                .map(|((from, to), share)| ((mean - from).max(to - mean), *share)),
        );
        distances.sort_by(|one, other| other.0.total_cmp(&one.0));
        let mut beyond = (2.0 * histograms.label_noise / labelled).clamp(0.001, 0.1);
        let unit = distances.iter().find(|(_, share)| {
            beyond -= share;
            beyond < 0.0
        });
        let unit = unit.map_or(1.0, |(distance, _)| *distance);
        let spread: f64 = distances
            .iter()
            .map(|(distance, share)| share * distance.min(unit))
            .sum();
        Self {
            intercept: vec![mean],
            unit,
            curvature: labelled + 3.0 * histograms.label_noise,
            reach: 0.75 * spread / unit,
        }
    }
}
