//! Whether the probabilities of a log agree with its predicted classes.
//!
//! The threshold is not known and may differ between rows, so only the order is checked: a class's probability must tend to be
//! higher in the rows that predict it. The result refuses an upload or warns of it, and never changes how a row is read.

use std::collections::BTreeMap;

use fieldmark_results::traffic::Response;

use super::outputs::Outputs;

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
/// By how much a class's mean probability must be higher in the rows that predict another class.
const MEAN_EXCESS_MIN: f32 = 0.1;

/// A disagreement, with its likely cause and the fix.
#[derive(Debug)]
pub(super) struct Contradiction {
    pub(super) message: String,
    /// Whether it is clear enough to refuse the log.
    pub(super) is_clear: bool,
}

/// A bounded sample of the first rows of a log.
#[derive(Debug, Default)]
pub(super) struct Consistency {
    /// For two classes: the probabilities of the scored class in the rows that predict the other class, and in those that predict it.
    binary: [Vec<f32>; 2],
    /// For more classes, by predicted class: the number of rows and the sum of each probability.
    sums: BTreeMap<usize, (usize, Vec<f32>)>,
    values: usize,
}

impl Consistency {
    pub(super) fn add(&mut self, outputs: &Outputs, responses: &[Response]) {
        let labels = &outputs.model.labels;
        let scored = outputs.single_class().unwrap_or(1);
        for response in responses {
            if self.values >= VALUES_MAX || self.binary.iter().all(|rows| rows.len() >= CLASS_ROWS_MAX) {
                return;
            }
            let probabilities = &response.probabilities;
            let Some(probability) = probabilities.get(scored) else {
                continue;
            };
            let Some(class) = labels.iter().position(|class| *class == response.answer) else {
                continue;
            };
            if labels.len() == 2 {
                let rows = self.binary.get_mut(usize::from(class == scored));
                if let Some(rows) = rows.filter(|rows| rows.len() < CLASS_ROWS_MAX) {
                    rows.push(*probability);
                }
                continue;
            }
            let (count, sums) = self
                .sums
                .entry(class)
                .or_insert_with(|| (0, vec![0.0; labels.len()]));
            *count += 1;
            sums.iter_mut()
                .zip(probabilities)
                .for_each(|(sum, value)| *sum += value);
            self.values += labels.len();
        }
    }

    pub(super) fn contradiction(&self, outputs: &Outputs) -> Option<Contradiction> {
        match outputs.model.labels.len() {
            2 => self.of_two_classes(outputs),
            _ => self.of_many_classes(outputs),
        }
    }

    fn of_two_classes(&self, outputs: &Outputs) -> Option<Contradiction> {
        let [others, own] = &self.binary;
        let scored = outputs.single_class().unwrap_or(1);
        let (class, other) = (name(outputs, scored), name(outputs, 1 - scored));
        let is_large = own.len() + others.len() >= ROWS_MIN;
        if highest(others) <= lowest(own) {
            let is_unnamed = outputs.has_unnamed_probability && outputs.single_class().is_some();
            let is_suspect = is_large && is_unnamed && lowest(own).min(lowest(others)) >= 0.5;
            return is_suspect.then(|| Contradiction {
                message: format!(
                    "every probability of '{class}' is at least 0.5. If the column holds the probability of the predicted class, \
                     pass that class as --prediction and the column as --confidence"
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
            (false, _) if concordance >= CONCORDANCE_WEAK => return None,
            _ if outputs.has_confidence => {
                "The column may hold the probability of one class: pass it as --probabilities, and name its class with --positive"
                    .to_owned()
            }
            (true, _) if highest(own) <= lowest(others) => format!(
                "If the column holds the probability of '{other}', name that class with --positive; if it holds that of the \
                 predicted class, pass it as --confidence instead of --probabilities"
            ),
            (true, _) => "The column probably holds the probability of the predicted class: pass it as --confidence instead of \
                          --probabilities"
                .to_owned(),
            (false, true) if outputs.single_class().is_some() => format!(
                "The column probably holds the probability of '{other}': name it after that class, or name the class with \
                 --positive. For a list, give its order with --classes"
            ),
            (false, true) => ANOTHER_ORDER.to_owned(),
            (false, false) => "Check that both columns come from the same model".to_owned(),
        };
        Some(Contradiction {
            message: format!(
                "the probabilities contradict the predicted classes: '{other}' is predicted with a probability of '{class}' of up \
                 to {:.3}, and '{class}' with as little as {:.3}. {cause}",
                highest(others),
                lowest(own)
            ),
            is_clear: is_folded && is_large || is_reversed && own.len().min(others.len()) >= CLASS_ROWS_MIN,
        })
    }

    fn of_many_classes(&self, outputs: &Outputs) -> Option<Contradiction> {
        let mean = |(count, sums): &(usize, Vec<f32>), class: usize| Some(sums.get(class)? / *count as f32);
        let mut found = self.sums.iter().filter_map(|(class, own)| {
            let expected = mean(own, *class)?;
            let others = self.sums.iter().filter(|(_, rows)| rows.0 >= own.0.min(CLASS_ROWS_MIN));
            let means = others.filter_map(|(other, rows)| Some((*other, mean(rows, *class)?)));
            let (other, most) = means.max_by(|one, other| one.1.total_cmp(&other.1))?;
            let (class, other) = (name(outputs, *class), name(outputs, other));
            (most > expected + MEAN_EXCESS_MIN).then(|| Contradiction {
                message: format!(
                    "the probabilities contradict the predicted classes: the mean probability of '{class}' is {expected:.3} where it \
                     is predicted, but {most:.3} where '{other}' is. {ANOTHER_ORDER}"
                ),
                is_clear: own.0 >= CLASS_ROWS_MIN,
            })
        });
        let first = found.next()?;
        Some(
            found
                .find(|next| next.is_clear && !first.is_clear)
                .unwrap_or(first),
        )
    }
}

const ANOTHER_ORDER: &str = "The probabilities are probably in another order: give that order with --classes, or name each column after its class";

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
