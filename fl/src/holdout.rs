//! The last round of an improvement campaign: held-out records decide how much of a correction to keep, if any.
//!
//! A report has a block for the loss, one for the headline metric, and one for each class. A block holds the parent's score s as
//! (s, 1 − s), and each candidate's change d as (d, 1 − d²), which gives its variance.
//!
//! The loss has no score, so its first pair is (1, 0). From task version 13 it is (0, 1) for a record on which the parent's error is clipped,
//! and a record without a usable label, which has no other pair, adds a whole unit to that second entry.
//!
//! From task version 13, each tested finding of the parent has a block too, before those of the classes.
//!
//! **Sensitivity.** No such pair is longer than 1, a record has one class, and the squared weights of its pairs add up to at most 1,
//! also if it meets every finding.
//! [`GradientSum::add`] also clips each person's mean, so the bound holds whatever a model returns.

use fieldmark_protocol::task::SelectionUnits;

use crate::gradient::{GradientSum, Shape};
use crate::head::Label;
use crate::table::VALUE_MAX;
use crate::training::narrow;

pub mod metric;
mod reading;
#[cfg(test)]
mod tests;

pub use reading::{Bounded, Compared, Decision, Selection};

/// The candidates, as fractions of the correction.
pub const FRACTIONS: [f64; 2] = [0.6, 1.0];
/// The entries of one block.
const BLOCK: usize = 2 + 2 * FRACTIONS.len();
/// Only so many classes have a block, so that it always fits a report.
const CLASSES_MAX: usize = 1_000;
/// The same from task version 13, whose shares must fit a record.
pub(crate) const CURRENT_CLASSES_MAX: usize = 300;
/// The fraction of the privacy cost that the tested findings get together.
const FINDINGS_SHARE: f64 = 0.2;
/// The fraction of that for the first of several, which is usually the cause of the others.
const LEADING_SHARE: f64 = 0.6;
/// The fraction of a finding's cost for the parent's score. Its changes get the rest.
const FINDING_PARENT_SHARE: f64 = 0.3;

/// The length of a report before task version 13, for so many classes; 0 for regression.
#[must_use]
pub fn length(classes: usize) -> u32 {
    u32::try_from(BLOCK * (2 + classes.min(CLASSES_MAX))).unwrap_or(u32::MAX)
}

/// The same from task version 13, with so many tested findings.
#[must_use]
pub fn current_length(classes: usize, findings: usize) -> u32 {
    length(classes.min(CURRENT_CLASSES_MAX) + findings)
}

/// The class of a threshold if it reaches that probability, and otherwise the likeliest other one. A tie goes to the first.
#[must_use]
pub fn predicted(probabilities: &[f64], threshold: Option<(usize, f64)>) -> Option<usize> {
    if let Some((positive, cutoff)) = threshold
        && *probabilities.get(positive)? >= cutoff
    {
        return Some(positive);
    }
    let all = probabilities.iter().enumerate();
    let others = all.filter(|(class, _)| threshold.is_none_or(|(positive, _)| *class != positive));
    let likeliest = others.min_by(|one, other| other.1.total_cmp(one.1));
    likeliest.map(|(class, _)| class)
}

/// The classes that a company's labels do not distinguish. A prediction counts as one of its group, and a group's probability is the sum
/// over its classes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Groups(Vec<usize>);

impl Groups {
    /// From the class that stands for the group of each class.
    #[must_use]
    pub const fn new(by_class: Vec<usize>) -> Self {
        Self(by_class)
    }

    /// The class that stands for the group of this one.
    #[must_use]
    pub fn of(&self, class: usize) -> usize {
        self.0.get(class).copied().unwrap_or(class)
    }

    /// The classes in the group of this one, including itself.
    pub fn members(&self, class: usize) -> impl Iterator<Item = usize> + Clone {
        let listed = (0..self.0.len()).filter(move |other| self.of(*other) == self.of(class));
        listed.chain((class >= self.0.len()).then_some(class))
    }

    /// Whether the class that is [`predicted`] is in the group of `class`.
    #[must_use]
    pub fn is_correct(&self, class: usize, probabilities: &[f64], threshold: Option<(usize, f64)>) -> bool {
        predicted(probabilities, threshold).is_some_and(|own| self.of(own) == self.of(class))
    }
}

/// One held-out record. A model's outputs are the logits of all classes, or one value in the target's unit.
#[derive(Clone, Debug, PartialEq)]
pub struct Outcome {
    /// Its ground truth.
    pub label: Option<Label>,
    /// The outputs of the parent.
    pub parent: Vec<f32>,
    /// The outputs with the whole correction.
    pub corrected: Vec<f32>,
    /// Bit i is set if it meets the condition of the tested finding i.
    pub findings: u8,
}

/// Factors of a classifier's logits.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Temperatures {
    /// The one from which the candidates were trained.
    pub start: f64,
    /// The one with the lowest loss on the training records. A candidate has to beat that loss, so rescaling alone gains nothing.
    pub best: f64,
}

/// The public terms of a selection.
#[derive(Clone, Debug, PartialEq)]
pub struct Selector {
    /// The weight of each class in the loss, at most 1; empty if they are equal.
    class_weights: Vec<f64>,
    /// A class, and the probability from which the model predicts it. Only reports depend on it.
    pub threshold: Option<(usize, f64)>,
    /// The groups of the reporting company's label map. Only reports depend on them.
    pub groups: Groups,
    /// Whether it is of task version 13 or later. Reports then count the records that have no class, or a clipped error, and labels
    /// and predictions are not clamped.
    pub counts_omissions: bool,
    /// The number of tested findings.
    pub findings: usize,
    /// Whether the whole correction is kept whenever it passes. A last layer's learning rate already allows for the noise, so a
    /// part of it is rarely better, and comparing their noisy losses would choose almost at random.
    pub prefers_whole: bool,
    /// Whether a significantly higher accuracy can make up for the lower recall of a minority class. It is a signed term, which only
    /// campaigns of releases up to 0.6.0 lack. Reports do not depend on it.
    pub accepts_accuracy_gain: bool,
    /// Whether the reports' loss has class weights.
    is_class_weighted: bool,
    classes: usize,
    /// The classes that have a block, in order; empty if all have one.
    trained: Vec<usize>,
    /// Only reports depend on them.
    temperatures: Temperatures,
    target_range: Option<(f64, f64)>,
    /// The largest change that the whole correction counts in a record's loss.
    loss_clip: f64,
    /// The same for a regressor's absolute error.
    error_clip: f64,
    /// The largest error of the parent that counts under a finding.
    error_cap: f64,
}

/// A weighted sum of the parent's outputs and the corrected ones.
fn mixed(outcome: &Outcome, parent: f64, corrected: f64) -> Vec<f64> {
    let mix = |(from, to): (&f32, &f32)| parent * f64::from(*from) + corrected * f64::from(*to);
    outcome.parent.iter().zip(&outcome.corrected).map(mix).collect()
}

/// A model's result on one record.
struct Scored {
    loss: f64,
    /// 1 if it is correct and otherwise 0, or the absolute error.
    headline: f64,
}

impl Selector {
    /// For a correction of unknown size.
    #[must_use]
    pub fn new(classes: usize, target_range: Option<(f64, f64)>) -> Self {
        let error_clip = target_range.map_or(1.0, |(low, high)| (high - low) / 4.0);
        Self {
            class_weights: Vec::new(),
            threshold: None,
            groups: Groups::default(),
            counts_omissions: false,
            findings: 0,
            prefers_whole: false,
            accepts_accuracy_gain: true,
            is_class_weighted: false,
            trained: Vec::new(),
            temperatures: Temperatures {
                start: 1.0,
                best: 1.0,
            },
            error_cap: error_clip,
            classes: target_range.map_or(classes, |_| 0),
            target_range,
            loss_clip: target_range.map_or(3.0, |_| error_clip * error_clip),
            error_clip,
        }
    }

    /// With the units that follow from the training rounds.
    #[must_use]
    pub fn with_units(self, units: SelectionUnits) -> Self {
        let [loss_clip, error_clip, error_cap] = units.values();
        Self {
            loss_clip,
            error_clip,
            error_cap,
            is_class_weighted: units.is_class_weighted,
            ..self
        }
        .with_classes(units.classes())
    }

    /// With a block for only these classes, which are in order.
    pub(crate) fn with_classes(self, mut trained: Vec<usize>) -> Self {
        trained.retain(|class| *class < self.classes);
        trained.truncate(CURRENT_CLASSES_MAX);
        if trained.len() == self.classes {
            trained.clear();
        }
        Self { trained, ..self }
    }

    pub(crate) fn with_temperatures(self, temperatures: Temperatures) -> Self {
        Self { temperatures, ..self }
    }

    /// What a reader needs of it.
    pub(crate) fn units(&self) -> SelectionUnits {
        let values = [self.loss_clip, self.error_clip, self.error_cap];
        SelectionUnits::new(values, self.is_class_weighted).with_classes(&self.trained)
    }

    /// The position of a class among those with a block.
    fn position(&self, class: usize) -> Option<usize> {
        match self.trained.as_slice() {
            [] => Some(class),
            trained => trained.binary_search(&class).ok(),
        }
    }

    /// The outputs of the candidate with a fraction of the correction; with none, those of the parent.
    #[must_use]
    pub fn outputs(&self, outcome: &Outcome, fraction: f64) -> Vec<f64> {
        let slope = if fraction > 0.0 {
            self.temperatures.start
        } else {
            1.0
        };
        mixed(outcome, (1.0 - fraction) * slope, fraction)
    }

    pub(crate) fn with_class_weights(self, class_weights: Vec<f64>) -> Self {
        Self {
            class_weights,
            ..self
        }
    }

    /// The weight of a block's first pair, and of each candidate's.
    fn weights(&self, block: usize) -> [f64; 2] {
        let (findings, is_binary) = (self.findings, self.classes == 2);
        let rest = if findings == 0 { 1.0 } else { 1.0 - FINDINGS_SHARE };
        let (share, [parent, changes]) = match (block, self.classes) {
            (2.., _) if block < 2 + findings => {
                let own = match (block, findings) {
                    (_, 1) => 1.0,
                    (2, _) => LEADING_SHARE,
                    _ => (1.0 - LEADING_SHARE) / (findings - 1) as f64,
                };
                (
                    FINDINGS_SHARE * own,
                    [FINDING_PARENT_SHARE, 1.0 - FINDING_PARENT_SHARE],
                )
            }
            // Two recalls give the accuracy, so its block pays for most of the findings, and the decision keeps its power.
            (0, _) if is_binary && findings > 0 => (1.0, [0.04, 0.52]),
            (1, _) if is_binary && findings > 0 => (1.0, [0.005, 0.015]),
            _ if is_binary && findings > 0 => (1.0, [0.07, 0.15]),
            // With many classes, a gain shows in the loss long before it does in the accuracy.
            (0, 11..) => (rest, [0.05, 0.25]),
            (1, 11..) => (rest, [0.04, 0.42]),
            (0, _) => (rest, [0.05, 0.55]),
            (1, 0) => (rest, [0.2, 0.2]),
            (1, _) => (rest, [0.04, 0.12]),
            _ => (rest, [0.08, 0.16]),
        };
        [parent, changes / FRACTIONS.len() as f64].map(|part| (share * part).sqrt())
    }

    /// The report of held-out persons, each with their records. A record without a valid label or finite outputs is not scored.
    #[must_use]
    pub fn report(&self, shape: Shape, persons: impl IntoIterator<Item = Vec<Outcome>>) -> Vec<i64> {
        GradientSum::report_of((shape, 1.0), persons, |outcome, vector| {
            self.measure(&outcome, vector);
        })
    }

    /// What a headline score of 1 stands for, and a change of 1.
    fn headline_units(&self, fraction: f64) -> [f64; 2] {
        self.target_range
            .map_or([1.0; 2], |(low, high)| [high - low, fraction * self.error_clip])
    }

    fn measure(&self, outcome: &Outcome, vector: &mut [f32]) -> Option<()> {
        if self.counts_omissions && self.target_range.is_none() && outcome.label.is_none() {
            return vector.get_mut(1).map(|unmatched| *unmatched = 1.0);
        }
        let mut parent = self.score(outcome, &self.outputs(outcome, 0.0))?;
        if self.temperatures.best != 1.0 {
            parent.loss = self
                .score(outcome, &mixed(outcome, self.temperatures.best, 0.0))?
                .loss;
        }
        let (mut losses, mut headlines) = (Vec::new(), Vec::new());
        for fraction in FRACTIONS {
            let candidate = self.score(outcome, &self.outputs(outcome, fraction))?;
            let [_, unit] = self.headline_units(fraction);
            losses.push((candidate.loss - parent.loss) / (fraction * self.loss_clip));
            headlines.push((candidate.headline - parent.headline) / unit);
        }
        let mut write = |block: usize, score: f64, changes: &[f64]| {
            let [first, later] = self.weights(block);
            let changes = changes.iter().map(|change| change.clamp(-1.0, 1.0));
            let pairs = changes.flat_map(|change| [later * change, later * (1.0 - change * change)]);
            let values = [first * score, first * (1.0 - score)].into_iter().chain(pairs);
            for (entry, value) in vector.iter_mut().skip(block * BLOCK).zip(values) {
                *entry = narrow(value);
            }
        };
        let [unit, _] = self.headline_units(1.0);
        write(0, f64::from(parent.headline <= unit), &losses);
        write(1, (parent.headline / unit).min(1.0), &headlines);
        let capped = self
            .target_range
            .map_or(parent.headline, |_| (parent.headline / self.error_cap).min(1.0));
        for finding in (0..self.findings.min(8)).filter(|at| (outcome.findings >> at) & 1 == 1) {
            write(2 + finding, capped, &headlines);
        }
        if let Some(Label::Class(class)) = outcome.label {
            write(
                2 + self.findings + self.position(class)?,
                parent.headline,
                &headlines,
            );
        }
        Some(())
    }

    fn score(&self, outcome: &Outcome, outputs: &[f64]) -> Option<Scored> {
        if outputs.len() != self.classes.max(1) || !outputs.iter().all(|output| output.is_finite()) {
            return None;
        }
        match (outcome.label?, self.target_range) {
            (Label::Value(value), Some((low, high))) if !value.is_nan() => {
                let (low, high) = if self.counts_omissions {
                    (-VALUE_MAX, VALUE_MAX)
                } else {
                    (low, high)
                };
                let error = outputs.first()?.max(low).min(high) - value.max(low).min(high);
                Some(Scored {
                    loss: error * error,
                    headline: error.abs(),
                })
            }
            (Label::Class(class), None) => {
                let largest = outputs.iter().copied().fold(f64::MIN, f64::max);
                // The floor avoids subnormal numbers, which are slow.
                let odds = outputs
                    .iter()
                    .map(|output| libm::exp((output - largest).max(-80.0)));
                let total: f64 = odds.clone().sum();
                let probabilities = Vec::from_iter(odds.map(|odds| odds / total));
                let members = self.groups.members(class);
                let members = members.filter_map(|member| outputs.get(member).copied());
                let best = members.clone().reduce(f64::max)?;
                let own: f64 = members.map(|output| libm::exp((output - best).max(-80.0))).sum();
                let loss = libm::log(total) + (largest - best) - libm::log(own);
                Some(Scored {
                    loss: loss * self.class_weights.get(class).unwrap_or(&1.0),
                    headline: f64::from(self.groups.is_correct(class, &probabilities, self.threshold)),
                })
            }
            _ => None,
        }
    }
}
