//! Whether the probabilities of a log agree with its predicted classes.
//!
//! The threshold is not known and may differ between rows, so a row may predict another class than its most probable one. Those two
//! classes are then compared: the odds of one must tend to be higher in the rows that predict it. The result refuses an upload or warns
//! of it, and never changes how a row is read.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_results::{LogWarning, Sample};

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
    message: String,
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

    /// The description of the scores so far.
    ///
    /// # Errors
    /// A clear contradiction, if it `may_refuse`.
    pub(super) fn sample(&self, outputs: &Outputs, may_refuse: bool) -> Result<Sample, String> {
        let mut sample = outputs.sample(self.rows > 0, self.by_position > 0);
        let found = match outputs.model.labels.len() {
            2 => self.of_two_classes(outputs),
            _ => self.of_many_classes(outputs),
        };
        match found {
            Some(found) if found.is_clear && may_refuse => return Err(found.message),
            Some(found) if found.is_clear || self.by_position >= ROWS_MIN => {
                sample.warn(LogWarning::MisorderedScores {
                    evidence: found.message,
                })
            }
            Some(found) => sample.warn(LogWarning::DoubtfulScores {
                evidence: found.message,
            }),
            None => {}
        }
        Ok(sample)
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
        let [classes] = outputs.syntax.options(["classes"]);
        match self.is_sorted() {
true => "The probabilities are probably sorted by rank: log them in the order of the classes, or with their names. If that is their order, log the predicted class too".to_owned(),
false => format!("The probabilities are probably in another order: give that order with {classes}, or name each column after its class"),
}
    }

    fn of_two_classes(&self, outputs: &Outputs) -> Option<Contradiction> {
        let [others, own] = &self.binary;
        let [prediction, confidence, probabilities, positive, classes] =
            outputs
                .syntax
                .options(["prediction", "confidence", "probabilities", "positive", "classes"]);
        let scored = outputs.single_class().unwrap_or(1);
        let (class, other) = (name(outputs, scored), name(outputs, 1 - scored));
        let is_large = own.len() + others.len() >= ROWS_MIN;
        if highest(others) <= lowest(own) {
            let is_unnamed =
                outputs.has_unnamed_probability && outputs.single_class().is_some() && self.by_position == 0;
            let is_suspect = is_large && is_unnamed && lowest(own).min(lowest(others)) >= 0.5;
            return is_suspect.then(|| Contradiction {
                message: format!(
                    "every probability of '{class}' is at least 0.5. If the column holds the probability of the predicted class, \
                     pass that class as {prediction} and the column as {confidence}"
                ),
                is_clear: false,
            });
        }
        // Replacing p by 1 − p in the rows of one class would let a threshold separate the classes.
        let is_folded = lowest(own) + lowest(others) >= 1.0 - ROUNDING
            || outputs.has_confidence && highest(own) + highest(others) <= 1.0 + ROUNDING;
        let concordance = concordance(own, others);
        let is_reversed = concordance < CONCORDANCE_REVERSED;
        let cause = match (is_folded, is_reversed) {
            (false, _) if !self.is_weak(concordance) => return None,
            _ if self.by_position > 0 => self.another_order(outputs),
            _ if outputs.has_confidence => {
                format!(
                    "The column may hold the probability of one class: pass it as {probabilities}, and name its class with {positive}"
                )
            }
            (true, _) if highest(own) <= lowest(others) => format!(
                "If the column holds the probability of '{other}', name that class with {positive}; if it holds that of the \
                 predicted class, pass it as {confidence} instead of {probabilities}"
            ),
            (true, _) => format!(
                "The column probably holds the probability of the predicted class: pass it as {confidence} instead of \
                          {probabilities}"
            ),
            (false, true) if outputs.single_class().is_some() => format!(
                "The column probably holds the probability of '{other}': name it after that class, or name the class with \
                 {positive}. For a list, give its order with {classes}"
            ),
            (false, true) => self.another_order(outputs),
            (false, false) => "Check that both columns come from the same model".to_owned(),
        };
        Some(Contradiction {
            message: format!(
                "the probabilities contradict the predicted classes: '{other}' is predicted with a probability of '{class}' of up \
                 to {:.3}, and '{class}' with as little as {:.3}. {cause}",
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
            message: format!("{evidence}. {}", self.another_order(outputs)),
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
