//! Whether the probabilities of a log agree with its predicted classes.
//!
//! The threshold is not known and may differ between rows, so a row may predict another class than its most probable one. Those two
//! classes are then compared: the odds of one must tend to be higher in the rows that predict it. The result refuses an upload or warns
//! of it, and never changes how a row is read.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_results::{LogRefusal, LogWarning, Refusal, Sample};

use super::Syntax;
use super::outputs::{Outputs, RowOutput};

/// The most rows of each of two classes that are compared.
const CLASS_ROWS_MAX: usize = 8_192;
/// The most probabilities that are compared for more than two classes.
const VALUES_MAX: usize = 1 << 18;
/// With fewer rows in a class, a business rule that overrides the model could explain a contradiction.
const CLASS_ROWS_MIN: usize = 5;
/// With fewer rows, every probability may be high by chance.
const ROWS_MIN: usize = 10;
/// How far rounding may move the sum of two probabilities.
const ROUNDING: f32 = 0.011;
/// Below this concordance, the order is reversed.
const CONCORDANCE_REVERSED: f64 = 0.25;
/// Below this concordance, the predicted classes do not follow from the probabilities.
const CONCORDANCE_WEAK: f64 = 0.75;
/// The same for a match by position, which nothing else supports.
const CONCORDANCE_WEAK_BY_POSITION: f64 = 0.9;
/// With fewer rows, all may be in descending order by chance.
const SORTED_ROWS_MIN: usize = 50;

/// A disagreement, with its likely cause and the fix.
#[derive(Debug)]
struct Contradiction {
    evidence: String,
    advice: String,
    /// Whether it is clear enough to refuse the log.
    is_clear: bool,
}

/// A bounded sample of the first rows of a log.
#[derive(Debug, Default)]
pub(super) struct Consistency {
    /// For two classes: the probabilities of the scored class in the rows that predict the other class, and in those that predict it.
    binary: [Vec<f32>; 2],
    /// For more classes: the probabilities of each row, by its predicted class.
    by_class: BTreeMap<usize, Vec<Vec<f32>>>,
    /// The number of all rows with probabilities.
    rows: usize,
    /// The number of those that were matched by position.
    by_position: usize,
    /// The number of those whose probabilities were in descending order.
    sorted: usize,
}

impl Consistency {
    pub(super) fn add(&mut self, outputs: &Outputs, row: &RowOutput) {
        let labels = &outputs.model.labels;
        let scored = outputs.single_class().unwrap_or(1);
        let Some(probability) = row.probabilities.get(scored) else {
            return;
        };
        let Some(class) = labels.iter().position(|class| *class == row.answer) else {
            return;
        };
        self.rows += 1;
        if row.by_position {
            self.by_position += 1;
            self.sorted += usize::from(
                outputs
                    .order
                    .iter()
                    .rev()
                    .is_sorted_by_key(|at| row.probabilities.get(*at)),
            );
        }
        if labels.len() == 2 {
            let rows = self.binary.get_mut(usize::from(class == scored));
            if let Some(rows) = rows.filter(|rows| rows.len() < CLASS_ROWS_MAX) {
                rows.push(*probability);
            }
        } else if self.rows <= VALUES_MAX / labels.len() {
            self.by_class
                .entry(class)
                .or_default()
                .push(row.probabilities.clone());
        }
    }

    /// Whether further rows would not be compared.
    pub(super) fn is_full(&self, outputs: &Outputs) -> bool {
        match outputs.model.labels.len() {
            // Without a predicted class, there is nothing to contradict.
            _ if outputs.predicted.is_none() => self.rows >= 2 * CLASS_ROWS_MAX,
            2 => self.binary.iter().all(|rows| rows.len() >= CLASS_ROWS_MAX),
            classes => self.rows * classes >= VALUES_MAX,
        }
    }

    /// The description of the scores.
    ///
    /// # Errors
    /// A clear contradiction, or any one in a match by position; a file's only column of probabilities may be a confidence.
    pub(super) fn sample(&self, outputs: &Outputs) -> Result<Sample, Refusal> {
        let mut sample = outputs.sample(self.rows > 0, self.by_position > 0);
        let found = match outputs.model.labels.len() {
            2 => self.of_two_classes(outputs),
            _ => self.of_many_classes(outputs),
        };
        match found {
            Some(Contradiction {
                evidence,
                advice,
                is_clear,
            }) if is_clear || self.by_position >= ROWS_MIN => {
                return Err(LogRefusal::MisorderedScores { evidence, advice }.into());
            }
            Some(Contradiction { evidence, advice, .. }) => sample.warn(LogWarning::DoubtfulScores {
                evidence: format!("{evidence}; {advice}"),
            }),
            None => {}
        }
        if let Some(class) = self.possible_confidence(outputs) {
            // One request may well hold only alarms.
            if outputs.syntax == Syntax::Flags && outputs.predicted.is_none() && !outputs.is_positive_stated {
                return Err(LogRefusal::PossibleConfidence {
                    class: class.to_owned(),
                }
                .into());
            }
            let [prediction, confidence] = outputs.syntax.options(["prediction", "confidence"]);
            sample.warn(LogWarning::DoubtfulScores {
                evidence: format!(
                    "every probability of '{class}' is at least 0.5. If the column holds the probability of the predicted class, \
                     pass that class as {prediction} and the column as {confidence}"
                ),
            });
        }
        Ok(sample)
    }

    /// The class of the only probability, if its column does not name it and it is never below 0.5.
    fn possible_confidence<'o>(&self, outputs: &'o Outputs) -> Option<&'o str> {
        let [others, own] = &self.binary;
        let is_suspect = outputs.has_unnamed_probability
            && self.by_position == 0
            && own.len() + others.len() >= ROWS_MIN
            && highest(others) <= lowest(own)
            && lowest(own).min(lowest(others)) >= 0.5;
        outputs
            .single_class()
            .filter(|_| is_suspect)
            .map(|class| name(outputs, class))
    }

    fn is_sorted(&self) -> bool {
        self.sorted == self.rows && self.rows >= SORTED_ROWS_MIN
    }

    fn is_weak(&self, concordance: f64) -> bool {
        concordance
            < if self.by_position > 0 {
                CONCORDANCE_WEAK_BY_POSITION
            } else {
                CONCORDANCE_WEAK
            }
    }

    fn another_order(&self, outputs: &Outputs) -> String {
        let [classes, prediction, probabilities] =
            outputs.syntax.options(["classes", "prediction", "probabilities"]);
        match self.is_sorted() {
            true => format!(
                "they are probably sorted by rank: log them in the order of {classes}, or with their names. If that is their order, \
                 log the predicted class too, as {prediction}"
            ),
            false => format!(
                "they are probably in another order: give that order with {classes}, or name each column after its class. If other \
                 rules decide the class, omit {probabilities}"
            ),
        }
    }

    fn of_two_classes(&self, outputs: &Outputs) -> Option<Contradiction> {
        let [others, own] = &self.binary;
        let [confidence, probabilities, positive, classes] =
            outputs
                .syntax
                .options(["confidence", "probabilities", "positive", "classes"]);
        let scored = outputs.single_class().unwrap_or(1);
        let (class, other) = (name(outputs, scored), name(outputs, 1 - scored));
        let is_large = own.len() + others.len() >= ROWS_MIN;
        if highest(others) <= lowest(own) {
            return None;
        }
        // Replacing p by 1 − p in the rows of one class would let a threshold separate the classes.
        let is_folded = lowest(own) + lowest(others) >= 1.0 - ROUNDING
            || outputs.has_confidence && highest(own) + highest(others) <= 1.0 + ROUNDING;
        let concordance = concordance(own, others);
        let is_reversed = concordance < CONCORDANCE_REVERSED;
        let advice = match (is_folded, is_reversed) {
            (false, _) if !self.is_weak(concordance) => return None,
            _ if self.by_position > 0 => self.another_order(outputs),
            _ if outputs.has_confidence => {
                format!(
                    "the column may hold the probability of one class: pass it as {probabilities}, and name its class with {positive}"
                )
            }
            (true, _) if highest(own) <= lowest(others) => format!(
                "if the column holds the probability of '{other}', name that class with {positive}; if it holds that of the \
                 predicted class, pass it as {confidence} instead of {probabilities}"
            ),
            (true, _) => format!(
                "the column probably holds the probability of the predicted class: pass it as {confidence} instead of \
                          {probabilities}"
            ),
            (false, true) if outputs.single_class().is_some() => format!(
                "the column probably holds the probability of '{other}': name it after that class, or name the class with \
                 {positive}. For a list, give its order with {classes}"
            ),
            (false, true) => self.another_order(outputs),
            (false, false) => {
                format!("check that both columns come from the same model, or omit {probabilities}")
            }
        };
        Some(Contradiction {
            advice,
            evidence: format!(
                "the probabilities contradict the predicted classes: '{other}' is predicted with a probability of '{class}' of up \
                 to {:.3}, and '{class}' with as little as {:.3}",
                highest(others),
                lowest(own)
            ),
            is_clear: is_folded && is_large
                || (is_reversed || self.is_sorted() && concordance < CONCORDANCE_WEAK)
                    && own.len().min(others.len()) >= CLASS_ROWS_MIN,
        })
    }

    fn of_many_classes(&self, outputs: &Outputs) -> Option<Contradiction> {
        let mut rivals = Vec::new();
        for (class, rows) in &self.by_class {
            for row in rows {
                let most = highest(row);
                if *row.get(*class)? + ROUNDING < most {
                    rivals.push([*class, row.iter().position(|value| *value >= most)?]);
                }
            }
        }
        let checked: usize = self.by_class.values().map(Vec::len).sum();
        let mut is_doubtful = false;
        let mut is_clear = false;
        let mut unexplained = 0;
        for pair in BTreeSet::from_iter(&rivals) {
            let [own, others] = pair.map(|predicted| self.odds(predicted, *pair));
            if others.is_empty() {
                unexplained += rivals.iter().filter(|rival| *rival == pair).count();
                continue;
            }
            let concordance = concordance(&own, &others);
            let limit = if self.is_sorted() {
                CONCORDANCE_WEAK
            } else {
                CONCORDANCE_REVERSED
            };
            let is_large = own.len().min(others.len()) >= CLASS_ROWS_MIN;
            is_doubtful |= concordance < limit || is_large && self.is_weak(concordance);
            is_clear |= concordance < limit && is_large;
        }
        let evidence = if is_doubtful || checked >= ROWS_MIN && unexplained * 2 > checked {
            format!(
                "the probabilities contradict the predicted classes: {} of {checked} rows do not predict their most probable class, and no threshold explains that",
                rivals.len()
            )
        } else {
            (self.is_sorted() && outputs.predicted.is_none())
                .then(|| "the probabilities of every row are in descending order".to_owned())?
        };
        Some(Contradiction {
            evidence,
            advice: self.another_order(outputs),
            is_clear,
        })
    }

    /// The odds of one class against another, in each row that predicts `predicted`.
    fn odds(&self, predicted: usize, [class, other]: [usize; 2]) -> Vec<f32> {
        let rows = self.by_class.get(&predicted).into_iter().flatten();
        rows.filter_map(|row| Some((row.get(class)? + f32::EPSILON) / (row.get(other)? + f32::EPSILON)))
            .collect()
    }
}

fn name(outputs: &Outputs, class: usize) -> &str {
    outputs.model.labels.get(class).map_or("", String::as_str)
}

fn lowest(values: &[f32]) -> f32 {
    values.iter().copied().fold(f32::INFINITY, f32::min)
}

fn highest(values: &[f32]) -> f32 {
    values.iter().copied().fold(f32::NEG_INFINITY, f32::max)
}

/// The fraction of pairs in which the value from `higher` is the higher one. A tie counts half.
fn concordance(higher: &[f32], lower: &[f32]) -> f64 {
    let mut lower = lower.to_vec();
    lower.sort_unstable_by(f32::total_cmp);
    let below = |value: &f32| {
        lower.partition_point(|other| other < value) + lower.partition_point(|other| other <= value)
    };
    higher.iter().map(below).sum::<usize>() as f64 / (2 * higher.len() * lower.len()) as f64
}
