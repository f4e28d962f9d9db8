//! Whether a model's predictions on a sample are significantly worse or better than chance, whatever metric the task ranks by.
//!
//! Two classes with scores are tested by AUROC (Mann-Whitney), other classifiers by balanced accuracy, and regressors by R². The
//! first two do not depend on the classes' shares, so the sample may be stratified.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// The one-sided 99.9% quantile of the normal distribution: a task has several models, and a false warning stops an owner.
const Z: f64 = 3.09;
/// Fewest records for a score.
const RECORDS_MIN: usize = 20;
/// A regressor is below chance if its squared error exceeds this multiple of the labels' variance, which is R² < −1. A mere
/// shift between sites often makes R² slightly negative.
const VARIANCES_MAX: f64 = 2.0;

/// Where a score's confidence interval lies relative to chance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    Below,
    Near,
    Above,
}

impl Side {
    fn of(excess: f64, standard_error: f64) -> Self {
        if excess < -Z * standard_error {
            Self::Below
        } else if excess > Z * standard_error {
            Self::Above
        } else {
            Self::Near
        }
    }
}

/// A model's score on the sample.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Score {
    pub(super) metric: &'static str,
    pub(super) value: f64,
    pub(super) chance: f64,
    pub(super) records: usize,
    pub(super) side: Side,
    /// Two classes whose exchange would put the score significantly above chance, and that score.
    pub(super) swap: Option<([String; 2], f64)>,
}

impl fmt::Display for Score {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} {:.2} on a sample of {} records (chance level: {:.2})",
            self.metric, self.value, self.records, self.chance
        )
    }
}

/// One model's predictions, with their labels.
#[derive(Debug, Default)]
pub(super) struct Outcomes {
    classes: Arc<[String]>,
    /// The true and the predicted class of each record.
    predicted: Vec<(usize, Option<usize>)>,
    /// With two classes: the score for the second, and whether it is the true one.
    scores: Vec<(f32, bool)>,
    /// The label and the prediction of a regressor.
    values: Vec<(f64, f64)>,
}

impl Outcomes {
    pub(super) fn add_class(
        &mut self,
        classes: &Arc<[String]>,
        class: usize,
        predicted: Option<usize>,
        score: Option<f32>,
    ) {
        self.classes = Arc::clone(classes);
        self.predicted.push((class, predicted));
        let score = score.filter(|score| classes.len() == 2 && !score.is_nan());
        self.scores.extend(score.map(|score| (score, class == 1)));
    }

    pub(super) fn add_value(&mut self, label: f64, prediction: f64) {
        if label.is_finite() && prediction.is_finite() {
            self.values.push((label, prediction));
        }
    }

    /// `None` if the records are too few, or all have the same label.
    pub(super) fn score(&self) -> Option<Score> {
        let score = self
            .auroc()
            .or_else(|| self.balanced_accuracy())
            .or_else(|| self.r_squared());
        score.filter(|score| score.records >= RECORDS_MIN)
    }

    fn auroc(&self) -> Option<Score> {
        let of = |wanted: bool| {
            let own = self.scores.iter().filter(|(_, is_second)| *is_second == wanted);
            Vec::from_iter(own.map(|(score, _)| *score))
        };
        let (mut negatives, positives) = (of(false), of(true));
        if negatives.is_empty() || positives.is_empty() {
            return None;
        }
        negatives.sort_by(f32::total_cmp);
        // A tie counts half.
        let halves = |score: &f32| {
            negatives.partition_point(|other| other < score)
                + negatives.partition_point(|other| other <= score)
        };
        let (pairs, records) = ((negatives.len() * positives.len()) as f64, self.scores.len());
        let value = positives.iter().map(halves).sum::<usize>() as f64 / (2.0 * pairs);
        let side = Side::of(value - 0.5, ((records + 1) as f64 / (12.0 * pairs)).sqrt());
        Some(Score {
            metric: "AUROC",
            value,
            chance: 0.5,
            records,
            side,
            swap: self
                .names(0, 1)
                .filter(|_| side == Side::Below)
                .map(|names| (names, 1.0 - value)),
        })
    }

    fn balanced_accuracy(&self) -> Option<Score> {
        let (mut totals, mut cells) = (
            BTreeMap::<usize, f64>::new(),
            BTreeMap::<(usize, usize), f64>::new(),
        );
        for (class, predicted) in &self.predicted {
            *totals.entry(*class).or_default() += 1.0;
            if let Some(predicted) = predicted {
                *cells.entry((*class, *predicted)).or_default() += 1.0;
            }
        }
        if totals.len() < 2 {
            return None;
        }
        let (present, chance) = (totals.len() as f64, (self.classes.len() as f64).recip());
        // What a cell of the confusion matrix would add to the score if it were correct.
        let weight = |class: usize, predicted: usize| {
            let cell = cells.get(&(class, predicted)).zip(totals.get(&class));
            cell.map_or(0.0, |(count, total)| count / total / present)
        };
        let value: f64 = totals.keys().map(|class| weight(*class, *class)).sum();
        let variance: f64 = totals.values().map(|total| chance * (1.0 - chance) / total).sum();
        let side = |value: f64| Side::of(value - chance, variance.sqrt() / present);
        let swapped = cells.keys().map(|&(one, other)| {
            let gain = weight(one, other) + weight(other, one) - weight(one, one) - weight(other, other);
            (one.min(other), one.max(other), value + gain)
        });
        let best = swapped.max_by(|one, other| one.2.total_cmp(&other.2));
        let best = best.filter(|(one, other, value)| one != other && side(*value) == Side::Above);
        Some(Score {
            metric: "balanced accuracy",
            value,
            chance,
            records: self.predicted.len(),
            side: side(value),
            swap: best.and_then(|(one, other, value)| Some((self.names(one, other)?, value))),
        })
    }

    fn r_squared(&self) -> Option<Score> {
        let count = self.values.len() as f64;
        let mean = |of: &dyn Fn(f64, f64) -> f64| {
            self.values
                .iter()
                .map(|(label, prediction)| of(*label, *prediction))
                .sum::<f64>()
                / count
        };
        let centre = mean(&|label, _| label);
        let variance = Some(mean(&|label, _| (label - centre).powi(2))).filter(|variance| *variance > 0.0)?;
        // A paired test of the model's squared error against a multiple of that of the labels' mean.
        let side = |variances: f64| {
            let gain = |label: f64, prediction: f64| {
                variances * (label - centre).powi(2) - (label - prediction).powi(2)
            };
            let average = mean(&gain);
            let spread = mean(&|label, prediction| (gain(label, prediction) - average).powi(2));
            Side::of(average, (spread / count).sqrt())
        };
        Some(Score {
            metric: "R²",
            value: 1.0 - mean(&|label, prediction| (label - prediction).powi(2)) / variance,
            chance: 0.0,
            records: self.values.len(),
            side: match (side(VARIANCES_MAX), side(1.0)) {
                (Side::Below, _) => Side::Below,
                (_, Side::Above) => Side::Above,
                _ => Side::Near,
            },
            swap: None,
        })
    }

    fn names(&self, one: usize, other: usize) -> Option<[String; 2]> {
        Some([self.classes.get(one)?.clone(), self.classes.get(other)?.clone()])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The score of records whose classes take turns, from each one's index and class.
    fn classified(
        classes: &[&str],
        records: usize,
        predict: impl Fn(usize, usize) -> (usize, Option<f32>),
    ) -> Option<Score> {
        let names: Arc<[String]> = classes.iter().map(|name| (*name).to_owned()).collect();
        let mut outcomes = Outcomes::default();
        for at in 0..records {
            let (predicted, score) = predict(at, at % names.len());
            outcomes.add_class(&names, at % names.len(), Some(predicted), score);
        }
        outcomes.score()
    }

    #[test]
    fn inverted_labels_are_below_chance_and_constant_or_tiny_samples_are_not() {
        // The scores are reversed, except in every fifth record.
        let reversed =
            |at: usize, class: usize| (0, Some(f32::from(u8::from((class == 0) != at.is_multiple_of(5)))));
        let score = classified(&["no", "yes"], 400, reversed).unwrap();
        assert_eq!(
            (score.metric, score.value, score.side),
            ("AUROC", 0.2, Side::Below)
        );
        assert_eq!(score.swap.unwrap().0, ["no", "yes"]);
        assert_eq!(classified(&["no", "yes"], 20, reversed).unwrap().side, Side::Near);
        assert_eq!(classified(&["no", "yes"], 10, reversed), None);
        for score in [None, Some(1.0)] {
            let constant = classified(&["no", "yes"], 400, |_, _| (1, score)).unwrap();
            assert_eq!((constant.value, constant.side), (0.5, Side::Near));
        }
    }

    #[test]
    fn classifiers_without_scores_are_tested_by_balanced_accuracy() {
        let inverted = classified(&["no", "yes"], 100, |_, class| (1 - class, None)).unwrap();
        assert_eq!((inverted.side, inverted.swap.unwrap().1), (Side::Below, 1.0));
        let shifted = classified(&["a", "b", "c"], 300, |_, class| ((class + 1) % 3, None)).unwrap();
        assert_eq!(
            (shifted.value, shifted.side, shifted.swap),
            (0.0, Side::Below, None)
        );
        let sound = classified(&["a", "b", "c"], 300, |_, class| (class, None)).unwrap();
        assert_eq!(sound.side, Side::Above);
    }

    #[test]
    fn other_units_put_a_regressor_below_chance_but_a_shift_does_not() {
        let side = |predict: fn(f64) -> f64| {
            let mut outcomes = Outcomes::default();
            (0..100)
                .map(f64::from)
                .for_each(|label| outcomes.add_value(label, predict(label)));
            outcomes.score().unwrap().side
        };
        assert_eq!(side(|label| label * 18.0), Side::Below);
        assert_eq!(side(|label| label + 32.0), Side::Near);
        assert_eq!(side(|label| label + 1.0), Side::Above);
    }
}
