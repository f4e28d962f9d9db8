//! The rounds of a table campaign: histograms first, then gradients of an additive model.
//!
//! **Sensitivity.** A row's gradient is e ⊗ z / max(1, ‖z‖), for its features z and its residuals e, with ‖e‖ ≤ 1. A person
//! contributes the mean over their rows. This holds whatever the earlier rounds released. The divisor does not depend on the label,
//! so unlike clipping it does not shrink the gradients of a rare class more than the others.
//!
//! A correction has one more weight, the slope. Its gradient is clipped to ‖e‖ times a length that counts towards ‖z‖, and class
//! weights are at most 1, so the bound also holds whatever the parent predicts.

use fieldmark_protocol::campaign::Campaign;
use fieldmark_protocol::task::SelectionUnits;

use super::basis::{Basis, distribution};
use super::correction::class_weights;
use super::{Cells, Correction, Histograms, Layout, Model, Rows, TableError, UNITS, softmax, units};
use crate::gradient::{self, GradientSum, Shape};
use crate::head::Label;
use crate::holdout::{Groups, Outcome, Selector};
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
/// The offset at which the slope's feature is 1, in logits.
const OFFSET_UNIT: f64 = 1.5;
/// The largest length of that feature in a gradient.
const OFFSET_MAX: f64 = 2.0;
/// A regressor's residuals are clipped at this multiple of the parent's typical error.
const RESIDUAL_MAX: f64 = 2.5;
/// [`Prior::reach`] for the correction of a regressor.
const VALUE_REACH: f64 = 0.3;
/// The selection clips at this multiple of the correction's root mean square. A tighter clip hides rare, large losses.
const SHIFT_MAX: f64 = 2.5;
/// Under a finding, a regressor's error counts up to this multiple of the clip on its residuals.
const FINDING_ERROR_MAX: f64 = 2.5;

/// The public terms of a table campaign.
#[derive(Clone, Debug, PartialEq)]
pub struct Setup {
    /// The cells of its contract.
    pub layout: Layout,
    /// The number of rounds, including the histograms and without a selection.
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
            campaign.method.plan().filter(|_| campaign.kind().is_table()),
        );
        let (extra, records_max) = (&task.statistics.extra, task.statistics.records_max);
        let unfit = || TableError::new("it is not a table campaign with a data contract");
        let (plan, round) = plan.zip(task.round()).ok_or_else(unfit)?;
        let (rounds, range) = (
            campaign.training_rounds(),
            extra.target_range.map(|range| range.ends()),
        );
        let layout = match campaign.method.improvement() {
            Some(improvement) => Layout::of_levels(&improvement.columns, &improvement.classes, range)?
                .unbounded(extra.counts_omissions())
                .testing(improvement.tested().collect()),
            None => Layout::new(extra.contract.as_ref().ok_or_else(unfit)?, range)?,
        };
        let expected = (
            layout.length(rounds)?,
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
            rounds,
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
    threshold: Option<(usize, f64)>,
    groups: Groups,
    /// `None` until the histograms are released.
    pub(super) descent: Option<Descent>,
}

impl TableTraining {
    /// The state after these released vectors.
    #[must_use]
    pub fn new(setup: &Setup, released: &[Vec<i128>]) -> Self {
        let mut training = Self {
            setup: setup.clone(),
            threshold: None,
            groups: Groups::default(),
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
            Some(descent) => descent.model(&descent.training.result(), 1.0).model,
            None => Model::constant(&self.setup.layout),
        }
    }

    /// This fraction of the trained correction.
    #[must_use]
    pub fn correction(&self, fraction: f64) -> Correction {
        match &self.descent {
            Some(descent) => descent.model(&descent.training.result(), fraction),
            None => Correction::identity(&self.setup.layout),
        }
    }

    /// The same for a parent with a [`Selector::threshold`].
    #[must_use]
    pub fn with_threshold(self, threshold: Option<(usize, f64)>) -> Self {
        Self { threshold, ..self }
    }

    /// The same for a company with [`Selector::groups`].
    #[must_use]
    pub fn with_groups(self, groups: Groups) -> Self {
        Self { groups, ..self }
    }

    /// The units of the selection, which follow the size of the correction. `None` until all training rounds are released.
    #[must_use]
    pub fn selection_units(&self) -> Option<SelectionUnits> {
        let descent = self
            .descent
            .as_ref()
            .filter(|descent| descent.training.is_done())?;
        let parent = descent.parent.as_ref()?;
        // The correction seldom moves an output by more than `shift`, and the slope of the loss is seldom above `slope`.
        let shift = SHIFT_MAX * descent.size(parent, &self.correction(1.0));
        let slope = self
            .setup
            .layout
            .target_range()
            .map_or(1.0, |_| 1.5 * descent.unit);
        let values = [shift * slope, shift, FINDING_ERROR_MAX * descent.unit];
        Some(SelectionUnits::new(values, !parent.class_weights.is_empty()))
    }

    /// The terms of the selection, once it has its units.
    #[must_use]
    pub fn selector(&self) -> Option<Selector> {
        let (layout, parent) = (&self.setup.layout, self.descent.as_ref()?.parent.as_ref()?);
        let mut selector = Selector::new(layout.classes().len(), layout.target_range())
            .with_units(self.selection_units()?)
            .with_class_weights(parent.class_weights.clone());
        selector.threshold = self.threshold;
        selector.groups.clone_from(&self.groups);
        selector.counts_omissions = layout.is_unbounded();
        selector.findings = layout.finding_count();
        Some(selector)
    }

    /// The report of the selection, with one contribution for each held-out person.
    #[must_use]
    pub fn selection_report(&self, shape: Shape, held_out: &Rows) -> Vec<i64> {
        let correction = self.correction(1.0);
        let first = (self.setup.layout.classes().len() == 2).then_some(0.0);
        let mut outcomes = held_out.iter().enumerate().map(|(row, (cells, label))| Outcome {
            label,
            parent: first.iter().chain(held_out.parent(row)).copied().collect(),
            corrected: first
                .into_iter()
                .chain(correction.scores(cells, held_out.parent(row)))
                .collect(),
            findings: self.setup.layout.findings_of(cells),
        });
        let person = |rows: &u32| Vec::from_iter(outcomes.by_ref().take(*rows as usize));
        match self.selector() {
            Some(selector) => selector.report(shape, held_out.persons.iter().map(person)),
            None => vec![0; shape.len()],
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

/// The gradient rounds. For each output, the weights are that of the intercept and then those of each column. A slope is last.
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
    /// `None` unless it trains a correction.
    parent: Option<Parent>,
}

/// What the first round implies for a correction.
#[derive(Clone, Debug, PartialEq)]
struct Parent {
    /// See [`class_weights`].
    class_weights: Vec<f64>,
    /// The offsets at which the slope's feature is 0.
    centre: Vec<f64>,
    /// The distance from them at which it is 1.
    spread: f64,
}

impl Parent {
    /// Also turns the prior of a whole model into that of a correction.
    fn new(layout: &Layout, histograms: &Histograms, prior: &mut Prior) -> Self {
        let (class_weights, mut spread) = (class_weights(histograms), OFFSET_UNIT);
        if let Some((low, high)) = layout.target_range() {
            // A regressor's curvature is about its number of labelled records.
            let root =
                (histograms.parent.iter().sum::<f64>().max(0.0) + histograms.label_noise) / prior.curvature;
            spread = prior.unit / 2.0;
            prior.unit = (high - low) * (RESIDUAL_MAX * root * root).clamp(1e-4, 1.0);
            prior.reach = VALUE_REACH;
        } else {
            let mut weighted = histograms.clone();
            for (count, weight) in weighted.label.iter_mut().zip(&class_weights) {
                *count *= weight;
            }
            *prior = Prior::of_classes(layout.classes().len().max(2), &weighted);
        }
        Self {
            class_weights,
            centre: std::mem::replace(&mut prior.intercept, vec![0.0; layout.outputs()]),
            spread,
        }
    }

    /// Applies a row's class weight to its residuals. Returns the length of the slope's feature, and the slope's gradient.
    fn weigh(&self, offsets: &[f32], label: Option<Label>, residuals: &mut [f64]) -> [f64; 2] {
        if let Some(Label::Class(class)) = label {
            let weight = self.class_weights.get(class).unwrap_or(&1.0);
            residuals.iter_mut().for_each(|residual| *residual *= weight);
        }
        let [mut features, mut errors, mut product] = [0.0_f64; 3];
        for ((offset, centre), residual) in offsets.iter().zip(&self.centre).zip(&*residuals) {
            let feature = (f64::from(*offset) - centre) / self.spread;
            features += feature * feature;
            errors += residual * residual;
            product += residual * feature;
        }
        let length = features.sqrt().min(OFFSET_MAX);
        [
            length,
            product.abs().min(length * errors.sqrt()).copysign(product),
        ]
    }
}

impl Descent {
    fn new(setup: &Setup, released: &[i128]) -> Self {
        let (layout, histograms) = (&setup.layout, Histograms::released(setup, released));
        let columns = layout.columns().iter().zip(&histograms.columns);
        let bases = Vec::from_iter(
            columns.map(|(column, counts)| Basis::new(column, counts, histograms.records, histograms.noise)),
        );
        let mut prior = match &layout.label().cells {
            Cells::Edges(edges) => Prior::of_values(edges, &histograms),
            Cells::Categories(classes) => Prior::of_classes(classes.len().max(2), &histograms),
        };
        let parent = layout
            .is_correction()
            .then(|| Parent::new(layout, &histograms, &mut prior));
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
            parent,
        }
    }

    fn model(&self, weights: &[f32], fraction: f64) -> Correction {
        let (mut model, outputs) = (self.start.clone(), self.start.intercept.len());
        let mut weights = weights
            .iter()
            .map(|weight| f64::from(*weight) * self.scale * self.unit * fraction);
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
        let mut slope = 1.0;
        if let (Some(parent), Some(weight)) = (&self.parent, weights.next()) {
            add(&mut slope, (weight / parent.spread).clamp(-1e3, 1e3));
            for (intercept, centre) in model.intercept.iter_mut().zip(&parent.centre) {
                add(intercept, (1.0 - f64::from(slope)) * centre);
            }
        }
        Correction { slope, model }
    }

    /// About the root mean square of what a correction changes, if the columns were independent.
    fn size(&self, parent: &Parent, Correction { slope, model }: &Correction) -> f64 {
        let (tilt, outputs, square) = (f64::from(*slope) - 1.0, model.intercept.len(), |value: f64| {
            value * value
        });
        let shifts = model.intercept.iter().zip(&parent.centre);
        let mut sum: f64 = shifts
            .map(|(shift, centre)| square(f64::from(*shift) + tilt * centre))
            .sum();
        for (effects, counts) in model.effects.iter().zip(&self.histograms.columns) {
            let shares = distribution(counts, self.histograms.records.max(1.0));
            for (effects, share) in effects.chunks(outputs).zip(shares) {
                sum += share
                    * effects
                        .iter()
                        .map(|effect| square(f64::from(*effect)))
                        .sum::<f64>();
            }
        }
        // With several outputs, a loss follows the difference between about two of them.
        let sum = sum * (2.0 / outputs as f64).min(1.0) + square(tilt * parent.spread);
        sum.sqrt().max(1e-3 * self.unit)
    }

    /// The sum of the rows' gradients, in clip norms. Residuals are added up by cell, and only those sums meet the features.
    fn gradient(&self, setup: &Setup, rows: &Rows) -> Vec<f64> {
        let model = self.model(&self.training.weights(), 1.0);
        let zeros = Vec::from_iter(self.bases.iter().map(|basis| vec![0_i64; basis.squares.len()]));
        let (mut sums, mut residuals) = (vec![(0_i64, zeros); self.start.intercept.len()], Vec::new());
        let mut slope = 0_i64;
        for (row, ((cells, label), weight)) in rows.weighted(setup.persons()).enumerate() {
            let squares = self
                .bases
                .iter()
                .zip(cells)
                .filter_map(|(basis, cell)| basis.squares.get(usize::from(*cell)));
            let offsets = rows.parent(row);
            self.residuals(&setup.layout, model.scores(cells, offsets), label, &mut residuals);
            let weigh = |parent: &Parent| parent.weigh(offsets, label, &mut residuals);
            let [length, tilt] = self.parent.as_ref().map_or([0.0; 2], weigh);
            let features = self.scale * (1.0 + squares.sum::<f64>() + length * length).sqrt();
            let norm = residuals.iter().map(|value| value * value).sum::<f64>().sqrt();
            let factor = weight / features.max(1.0) / norm.max(1.0);
            slope += units(tilt * factor);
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
        gradient.extend(self.parent.as_ref().map(|_| scaled(slope)));
        gradient
    }

    /// Prediction minus label, for each output; none for an unlabelled row. For classes their norm is at most 1.
    fn residuals(
        &self,
        layout: &Layout,
        scores: impl Iterator<Item = f32>,
        label: Option<Label>,
        residuals: &mut Vec<f64>,
    ) {
        residuals.clear();
        match (label, layout.value_bounds()) {
            (Some(Label::Value(value)), Some((low, high))) if !value.is_nan() => {
                let residual = |score: f32| (f64::from(score) - value.clamp(low, high)) / self.unit;
                residuals.extend(scores.map(residual));
            }
            (Some(Label::Class(class)), None) if class < layout.classes().len() => {
                softmax(scores, residuals);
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
