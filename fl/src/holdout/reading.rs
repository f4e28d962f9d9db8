//! Reads a selection's released sum, with the same bits on every CPU. The decision depends on no clip or class weight.

use super::{BLOCK, FRACTIONS, Selector, weights};
use crate::interval::Estimate;
use crate::normal::{Z95, upper_quantile};
use crate::omissions::Share;

/// The chance of keeping any candidate if none is better than the parent: one tail of a 95% interval.
const FALSE_GAIN_RATE: f64 = 0.025;
/// A class is rare below this fraction of the mean size of a class.
const RARE: f64 = 0.7;
/// The recall that rare classes may lose where a majority class gains some.
const RECALL_MARGIN: f64 = 0.05;

/// Whether a correction is kept, or why not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Its loss is significantly below the parent's.
    Kept,
    /// The noise hides the number of held-out records.
    TooFewRecords,
    /// No candidate has a significantly lower loss.
    NoSignificantGain,
    /// It lowers the recall of a rare class, or favours the majority class without evidence that the others keep theirs.
    LowersRecall,
    /// It lowers the accuracy significantly, and raises the recall of no rare class.
    LowersAccuracy,
}

/// An estimate with its 95% confidence interval, which is corrected for the number of candidates.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Bounded {
    /// The estimate.
    pub value: f64,
    /// The lower bound.
    pub low: f64,
    /// The upper bound.
    pub high: f64,
}

impl Bounded {
    fn new(estimate: Estimate, unit: f64, [min, max]: [f64; 2]) -> Self {
        let at = |deviations: f64| unit * bound(estimate, deviations).max(min).min(max);
        Self {
            value: at(0.0),
            low: at(-threshold()),
            high: at(threshold()),
        }
    }
}

/// A metric of the parent and of a candidate, on the same records.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Compared {
    /// The parent's.
    pub parent: Bounded,
    /// The candidate's.
    pub corrected: Bounded,
    /// The paired difference, candidate minus parent.
    pub change: Bounded,
}

/// The verdict of an improvement campaign. A figure is `None` if it has too few records.
#[derive(Clone, Debug, PartialEq)]
pub struct Selection {
    /// Whether the candidate is kept.
    pub decision: Decision,
    /// The candidate that the figures describe: the kept one, or else the best.
    pub fraction: f64,
    /// The estimated number of held-out records or persons.
    pub records: f64,
    /// Whether the loss has class weights, which keep the parent's operating point.
    pub is_class_weighted: bool,
    /// The mean clipped change in log-loss or squared error. Negative is better.
    pub loss_change: Option<Bounded>,
    /// Accuracy, or the mean absolute error in the target's unit.
    pub headline: Option<Compared>,
    /// The recall of each class.
    pub recalls: Vec<Option<Compared>>,
    /// From task version 13, the held-out records that have none of the classes, or else those on which the parent's error is clipped.
    pub omitted: Option<Share>,
}

impl Selection {
    /// The fraction of the correction that the next version has; `None` if there is no such version.
    #[must_use]
    pub fn kept(&self) -> Option<f64> {
        (self.decision == Decision::Kept).then_some(self.fraction)
    }
}

/// The standard deviations of a significant change, with a Bonferroni correction.
fn threshold() -> f64 {
    upper_quantile(FALSE_GAIN_RATE / FRACTIONS.len() as f64)
}

fn bound(estimate: Estimate, deviations: f64) -> f64 {
    estimate.value + deviations * estimate.variance.sqrt()
}

/// An entry of the sum, in records that each added this weight.
fn weighted(sums: &[f64], noise: f64, at: usize, weight: f64) -> Estimate {
    Estimate {
        value: sums.get(at).map_or(0.0, |sum| sum / weight),
        variance: noise * noise / (weight * weight),
    }
}

/// One block, for one candidate.
struct Block {
    records: Estimate,
    /// The sum of the parent's scores.
    score: f64,
    /// The sum of the changes, with the variance of noise and sampling.
    change: Estimate,
}

impl Block {
    fn is_shown(&self) -> bool {
        bound(self.records, -3.0) >= 5.0
    }

    /// The mean change, times a factor.
    fn mean_change(&self, factor: f64) -> Estimate {
        let factor = factor / self.records.value;
        Estimate {
            value: factor * self.change.value,
            variance: factor * factor * self.change.variance,
        }
    }

    fn compared(&self, [unit, change_unit]: [f64; 2]) -> Option<Compared> {
        let records = self.is_shown().then_some(self.records.value)?;
        let (score, change) = (
            (self.score / records).clamp(0.0, 1.0),
            self.mean_change(change_unit / unit),
        );
        let mean = |value: f64, added: f64| {
            let spread = (value * (1.0 - value)).max(0.0);
            let noise = self.records.variance * (0.5 - spread);
            let variance = (records * spread + 1.0 + noise) / (records * records) + added;
            Bounded::new(Estimate { value, variance }, unit, [0.0, 1.0])
        };
        Some(Compared {
            parent: mean(score, 0.0),
            corrected: mean((score + change.value).clamp(0.0, 1.0), change.variance),
            change: Bounded::new(change, unit, [-score, 1.0 - score]),
        })
    }
}

fn decide(loss: &Block, headline: &Block, classes: &[Block]) -> Decision {
    let records = loss.records.value;
    let is_rare = |class: &&Block| class.records.value * (classes.len() as f64) < RARE * records;
    let rare = || classes.iter().filter(is_rare);
    let per_class = upper_quantile(2.0 * FALSE_GAIN_RATE / classes.len().max(2) as f64);
    let falls = |class: &Block| class.is_shown() && bound(class.change, per_class) < 0.0;
    let rises = |class: &Block| bound(class.change, -Z95) > 0.0;
    // Few records cannot show that a rare class loses recall, but the majority class shows that the operating point has moved.
    let has_moved = classes
        .iter()
        .any(|class| 2.0 * class.records.value > records && rises(class));
    let margin = RECALL_MARGIN * rare().map(|class| class.records.value.max(0.0)).sum::<f64>();
    let may_fall = bound(rare().map(|class| class.change).sum(), -1.0) < -margin;
    if !loss.is_shown() {
        Decision::TooFewRecords
    } else if bound(loss.change, threshold()) >= 0.0 {
        Decision::NoSignificantGain
    } else if rare().any(falls) || has_moved && may_fall {
        Decision::LowersRecall
    } else if !classes.is_empty() && bound(headline.change, threshold()) < 0.0 && !rare().any(rises) {
        Decision::LowersAccuracy
    } else {
        Decision::Kept
    }
}

impl Selector {
    /// Reads a sum on a grid of `steps`. `noise` is the standard deviation of the whole committee's noise, in clip norms.
    #[must_use]
    pub fn read(&self, released: &[i128], steps: u32, noise: f64) -> Selection {
        let sums = Vec::from_iter(released.iter().map(|sum| *sum as f64 / f64::from(steps.max(1))));
        let mut candidates =
            Vec::from_iter(FRACTIONS.into_iter().enumerate().map(|(candidate, fraction)| {
                let block = |block| self.block(&sums, noise, block, candidate);
                let (loss, headline) = (block(0), block(1));
                let classes = Vec::from_iter((2..2 + self.classes).map(block));
                let loss_change =
                    || Bounded::new(loss.mean_change(1.0), fraction * self.loss_clip, [-1.0, 1.0]);
                let selection = Selection {
                    decision: decide(&loss, &headline, &classes),
                    fraction,
                    records: loss.records.value.max(0.0),
                    is_class_weighted: !self.class_weights.is_empty(),
                    loss_change: loss.is_shown().then(loss_change),
                    headline: headline.compared(self.headline_units(fraction)),
                    recalls: classes.iter().map(|class| class.compared([1.0; 2])).collect(),
                    omitted: self.omitted(&sums, noise),
                };
                (fraction * loss.change.value, selection)
            }));
        candidates.sort_by(|one, other| one.0.total_cmp(&other.0));
        candidates
            .sort_by_key(|(_, one)| (one.kept().is_none(), one.decision == Decision::NoSignificantGain));
        candidates.swap_remove(0).1
    }

    fn omitted(&self, sums: &[f64], noise: f64) -> Option<Share> {
        let [first, _] = weights(0, self.classes);
        let entry = |at: usize, weight: f64| weighted(sums, noise, at, weight);
        self.counts_omissions.then(|| match self.target_range {
            Some(_) => Share::of_clipped(entry(1, first), entry(0, first)),
            None => Share::of_unscored(entry(1, 1.0), entry(0, first)),
        })
    }

    fn block(&self, sums: &[f64], noise: f64, block: usize, candidate: usize) -> Block {
        let [first, later] = weights(block, self.classes);
        let entry = |at: usize, weight: f64| weighted(sums, noise, block * BLOCK + at, weight);
        // The loss has no score, so its first entry counts the records, unless some are clipped.
        let has_second = block > 0 || self.counts_omissions && self.target_range.is_some();
        let records: Estimate = (0..=usize::from(has_second)).map(|at| entry(at, first)).sum();
        let [mut change, unchanged] = [2, 3].map(|at| entry(at + 2 * candidate, later));
        // The sum of squares is not centred: that is the variance if nothing is gained, and it allows for the noise in the count.
        change.variance +=
            (records.value - unchanged.value).max((records.variance + unchanged.variance).sqrt());
        Block {
            records,
            score: entry(0, first).value,
            change,
        }
    }
}
