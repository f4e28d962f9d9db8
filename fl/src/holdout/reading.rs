//! Reads a selection's released sum, with the same bits on every CPU. The decision depends on no clip or class weight.

use super::{BLOCK, CURRENT_CLASSES_MAX, FRACTIONS, Selector};
use crate::findings::{Remainder, Shortfall};
use crate::interval::Estimate;
use crate::normal::{Z95, upper_quantile};
use crate::omissions::Share;

/// The chance of keeping any candidate if none is better than the parent: one tail of a 95% interval.
const FALSE_GAIN_RATE: f64 = 0.025;
/// A class is rare below this fraction of the mean size of a class.
const RARE: f64 = 0.7;
/// Below this fraction, ignoring a class costs little accuracy, so a higher accuracy is not evidence of a better model.
const VERY_RARE: f64 = 0.35;
/// The recall that rare classes may lose where a majority class gains some.
const RECALL_MARGIN: f64 = 0.05;
/// Beyond this number of classes, the companies usually have only some of them.
const FEW_CLASSES: usize = 10;
/// The balanced accuracy is then that of the classes with a recall, if they have this fraction of the records.
const COVERED_MIN: f64 = 0.9;

/// Whether a correction is kept, or why not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Its loss is significantly below the parent's.
    Kept,
    /// The noise hides the number of held-out records.
    TooFewRecords,
    /// No candidate has a significantly lower loss.
    NoSignificantGain,
    /// It lowers the recall of a rare class, or favours the majority class without evidence that the others keep theirs. From task
    /// version 13, a significantly higher balanced accuracy makes up for that, and so can a significantly higher accuracy if the
    /// campaign has [`Selector::accepts_accuracy_gain`].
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
    /// The standard error of the candidate's value alone. Its interval is wider, because it also bounds the variance of the change.
    pub deviation: f64,
    /// The estimated number of records that it covers.
    pub records: f64,
}

impl Compared {
    /// From the parent's mean score, the candidate's and the change, as fractions of `unit`.
    pub(super) fn new([parent, corrected, change]: [Estimate; 3], unit: f64, records: f64) -> Self {
        Self {
            parent: Bounded::new(parent, unit, [0.0, 1.0]),
            corrected: Bounded::new(corrected, unit, [0.0, 1.0]),
            change: Bounded::new(change, unit, [-parent.value, 1.0 - parent.value]),
            deviation: unit * corrected.variance.sqrt(),
            records,
        }
    }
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
    /// The half-width of its 95% confidence interval, from the noise.
    pub records_margin: f64,
    /// Whether the loss has class weights, which keep the parent's operating point.
    pub is_class_weighted: bool,
    /// The mean clipped change in log-loss or squared error. Negative is better.
    pub loss_change: Option<Bounded>,
    /// Accuracy, nDCG@10, F1, or the mean absolute error in the target's unit.
    pub headline: Option<Compared>,
    /// The recall of each class.
    pub recalls: Vec<Option<Compared>>,
    /// The classes that were trained, in order; empty if all were. The others have no recall.
    pub trained: Vec<usize>,
    /// From task version 13, their mean.
    pub balanced: Option<Compared>,
    /// The headline metric under each tested finding.
    pub findings: Vec<Option<Compared>>,
    /// The largest error of a regressor's parent that counts there.
    pub error_cap: Option<f64>,
    /// From task version 13, the held-out records that have none of the classes, or else those on which the parent's error is clipped.
    pub omitted: Option<Share>,
}

impl Selection {
    /// The fraction of the correction that the next version has; `None` if there is no such version.
    #[must_use]
    pub fn kept(&self) -> Option<f64> {
        (self.decision == Decision::Kept).then_some(self.fraction)
    }

    /// What is left of the gap between some of the records, those of a class or a finding, and the others.
    #[must_use]
    pub fn remainder(&self, part: &Compared) -> Remainder {
        let Some(all) = self.headline else {
            return Remainder::Uncertain;
        };
        let shortfall = Shortfall {
            value: self.error_cap.map_or(1.0, |_| -1.0) * (all.corrected.value - part.corrected.value),
            deviation: part.deviation,
            share: part.records / all.records,
            overall_error: self.error_cap.map(|_| all.corrected.value),
        };
        // Under a cap that is too low, a large gap that remains looks small.
        let is_understated = self.error_cap.is_some_and(|cap| 2.0 * part.parent.value > cap);
        match shortfall.remainder() {
            Remainder::Gone if is_understated => Remainder::Uncertain,
            remainder => remainder,
        }
    }
}

/// The standard deviations of a significant change, with a Bonferroni correction.
pub(super) fn threshold() -> f64 {
    upper_quantile(FALSE_GAIN_RATE / FRACTIONS.len() as f64)
}

pub(super) fn bound(estimate: Estimate, deviations: f64) -> f64 {
    estimate.value + deviations * estimate.variance.sqrt()
}

/// An entry of the sum, in records that each added this weight.
pub(super) fn weighted(sums: &[f64], noise: f64, at: usize, weight: f64) -> Estimate {
    Estimate {
        value: sums.get(at).map_or(0.0, |sum| sum / weight),
        variance: noise * noise / (weight * weight),
    }
}

/// The entries of one block, in records.
type Entries = [Estimate; BLOCK];

/// The headline's block measures the sum of the classes' blocks a second time. This combines the two by their precision, and spreads
/// the difference over the classes, so that the recalls add up to the accuracy.
fn reconcile(headline: &mut Entries, classes: &mut [Entries]) {
    let count = classes.len() as f64;
    for (at, own) in headline.iter_mut().enumerate() {
        let sum: Estimate = classes.iter().filter_map(|class| class.get(at).copied()).sum();
        let total = own.variance + sum.variance;
        let weight = if total > 0.0 { sum.variance / total } else { 0.0 };
        own.value = sum.value + weight * (own.value - sum.value);
        own.variance *= weight;
        for entry in classes.iter_mut().filter_map(|class| class.get_mut(at)) {
            entry.value += (own.value - sum.value) / count;
        }
    }
}

/// One block, for one candidate.
#[derive(Clone, Copy)]
struct Block {
    records: Estimate,
    /// The sum of the parent's scores.
    score: f64,
    /// The sum of the changes, with the variance of noise and sampling.
    change: Estimate,
    /// The variance of the noise alone in that sum.
    change_noise: f64,
    /// Whether it is of task version 13 or later, where a change is clamped before its interval is built.
    is_current: bool,
}

impl Block {
    /// Its first two entries count the records, or else only the first.
    fn new(entries: &Entries, candidate: usize, has_second: bool, is_current: bool) -> Self {
        let [score, ..] = *entries;
        let records: Estimate = entries.iter().take(1 + usize::from(has_second)).copied().sum();
        let [mut change, unchanged] =
            [2, 3].map(|at| entries.get(at + 2 * candidate).copied().unwrap_or(score));
        let change_noise = change.variance;
        // The sum of squares is not centred: that is the variance if nothing is gained, and it allows for the noise in the count.
        change.variance +=
            (records.value - unchanged.value).max((records.variance + unchanged.variance).sqrt());
        Self {
            records,
            score: score.value,
            change,
            change_noise,
            is_current,
        }
    }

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

    /// The parent's mean score, the candidate's and the change. A change of 1 counts as `factor` in the score.
    fn means(&self, factor: f64) -> [Estimate; 3] {
        let records = self.records.value;
        let (score, mut change) = ((self.score / records).clamp(0.0, 1.0), self.mean_change(factor));
        let mean = |value: f64, added: f64| {
            let spread = (value * (1.0 - value)).max(0.0);
            let noise = self.records.variance * (0.5 - spread);
            let variance = (records * spread + 1.0 + noise) / (records * records) + added;
            Estimate { value, variance }
        };
        let corrected = (score + change.value).clamp(0.0, 1.0);
        if self.is_current {
            change.value = corrected - score;
        }
        [mean(score, 0.0), mean(corrected, change.variance), change]
    }

    fn compared(&self, [unit, change_unit]: [f64; 2]) -> Option<Compared> {
        let mut alone = *self;
        alone.change.variance = self.change_noise;
        let [_, corrected, _] = alone.means(change_unit / unit);
        self.is_shown().then(|| Compared {
            deviation: unit * corrected.variance.sqrt(),
            ..Compared::new(self.means(change_unit / unit), unit, self.records.value)
        })
    }
}

/// The mean of the recalls, if enough of `all` classes have one.
fn balanced(classes: &[Block], all: usize, records: f64) -> Option<Compared> {
    let shown = Vec::from_iter(classes.iter().filter(|class| class.is_shown()));
    let covered: f64 = shown.iter().map(|class| class.records.value).sum();
    let is_enough = shown.len() == all || all > FEW_CLASSES && covered >= COVERED_MIN * records;
    let (each, count) = (
        Vec::from_iter(shown.iter().map(|class| class.means(1.0))),
        shown.len() as f64,
    );
    let means = [0, 1, 2].map(|at| {
        let sum: Estimate = each.iter().filter_map(|means| means.get(at).copied()).sum();
        Estimate {
            value: sum.value / count,
            variance: sum.variance / (count * count),
        }
    });
    (is_enough && shown.len() > 1).then(|| Compared::new(means, 1.0, covered))
}

/// The accuracy's block with the sums that the printed recalls imply, if every class has one. A recall is clamped to its range.
fn of_recalls(mut headline: Block, classes: &[Block]) -> Block {
    if classes.len() > 1 && classes.iter().all(Block::is_shown) {
        (headline.score, headline.change.value) = (0.0, 0.0);
        for class in classes {
            let [parent, corrected, _] = class.means(1.0).map(|mean| mean.value * class.records.value);
            headline.score += parent;
            headline.change.value += corrected - parent;
        }
    }
    headline
}

/// Whether a gain in accuracy corrects the parent's bias, and does not come from neglecting a class.
///
/// The balanced accuracy has the wide interval of the smallest class, so it only must not fall, and the accuracy supplies the evidence.
fn corrects_bias(headline: &Block, classes: &[Block], balanced: Option<Compared>) -> bool {
    let least = VERY_RARE * headline.records.value / classes.len().max(1) as f64;
    bound(headline.change, -threshold()) > 0.0
        && balanced.is_some_and(|mean| mean.change.value >= 0.0)
        && classes.iter().all(|class| class.records.value >= least)
}

/// `allows_trade` waives the guards of the recalls and of the accuracy.
fn decide(loss: &Block, headline: &Block, classes: &[Block], allows_trade: bool) -> Decision {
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
    } else if allows_trade {
        Decision::Kept
    } else if rare().any(falls) || has_moved && may_fall {
        Decision::LowersRecall
    } else if !classes.is_empty() && bound(headline.change, threshold()) < 0.0 && !rare().any(rises) {
        Decision::LowersAccuracy
    } else {
        Decision::Kept
    }
}

/// All blocks of a released sum.
struct Blocks {
    loss: Entries,
    headline: Entries,
    findings: Vec<Entries>,
    classes: Vec<Entries>,
}

impl Selector {
    /// Reads a sum on a grid of `steps`. `noise` is the standard deviation of the whole committee's noise, in clip norms.
    #[must_use]
    pub fn read(&self, released: &[i128], steps: u32, noise: f64) -> Selection {
        let sums = Vec::from_iter(released.iter().map(|sum| *sum as f64 / f64::from(steps.max(1))));
        let entries = |block| self.entries(&sums, noise, block);
        let first_class = 2 + self.findings;
        let classes = match self.trained.len() {
            0 => self.classes,
            trained => trained,
        };
        let mut blocks = Blocks {
            loss: entries(0),
            headline: entries(1),
            findings: (2..first_class).map(entries).collect(),
            classes: (first_class..first_class + classes).map(entries).collect(),
        };
        if self.counts_omissions
            && self.trained.is_empty()
            && (2..=CURRENT_CLASSES_MAX).contains(&self.classes)
        {
            reconcile(&mut blocks.headline, &mut blocks.classes);
        }
        let omitted = self.omitted(&sums, noise);
        let all = FRACTIONS.into_iter().enumerate();
        let mut candidates = Vec::from_iter(all.map(|candidate| self.candidate(&blocks, candidate, omitted)));
        match self.prefers_whole {
            true => candidates.reverse(),
            false => candidates.sort_by(|one, other| one.0.total_cmp(&other.0)),
        }
        candidates
            .sort_by_key(|(_, one)| (one.kept().is_none(), one.decision == Decision::NoSignificantGain));
        candidates.swap_remove(0).1
    }

    /// The change in the summed loss with one candidate, and the verdict on it.
    fn candidate(
        &self,
        blocks: &Blocks,
        (at, fraction): (usize, f64),
        omitted: Option<Share>,
    ) -> (f64, Selection) {
        let is_current = self.counts_omissions;
        let block = |entries: &Entries| Block::new(entries, at, true, is_current);
        // The loss has no score, so its first entry counts the records, unless some are clipped.
        let loss = Block::new(
            &blocks.loss,
            at,
            is_current && self.target_range.is_some(),
            is_current,
        );
        let (headline, classes) = (
            block(&blocks.headline),
            Vec::from_iter(blocks.classes.iter().map(block)),
        );
        let balanced = balanced(&classes, self.classes, headline.records.value).filter(|_| is_current);
        let printed = if is_current && self.trained.is_empty() {
            of_recalls(headline, &classes)
        } else {
            headline
        };
        let (units, error_cap) = (
            self.headline_units(fraction),
            self.target_range.map(|_| self.error_cap),
        );
        let [_, change_unit] = units;
        let finding = |entries: &Entries| block(entries).compared([error_cap.unwrap_or(1.0), change_unit]);
        let loss_change = || Bounded::new(loss.mean_change(1.0), fraction * self.loss_clip, [-1.0, 1.0]);
        let allows_trade = balanced.is_some_and(|mean| mean.change.low > 0.0)
            || self.accepts_accuracy_gain && corrects_bias(&printed, &classes, balanced);
        let selection = Selection {
            decision: decide(&loss, &printed, &classes, allows_trade),
            fraction,
            records: loss.records.value.max(0.0),
            records_margin: Z95 * loss.records.variance.sqrt(),
            is_class_weighted: self.is_class_weighted,
            loss_change: loss.is_shown().then(loss_change),
            headline: printed.compared(units),
            recalls: (0..self.classes)
                .map(|class| classes.get(self.position(class)?)?.compared([1.0; 2]))
                .collect(),
            trained: self.trained.clone(),
            balanced,
            findings: blocks.findings.iter().map(finding).collect(),
            error_cap,
            omitted,
        };
        (fraction * loss.change.value, selection)
    }

    /// About the fewest held-out records that usually give a verdict under this noise.
    #[must_use]
    pub fn records_needed(&self, noise: f64) -> f64 {
        let [first, _] = self.weights(0);
        let entries = self.target_range.map_or(1.0, |_| 2.0_f64);
        5.0 + 4.0 * noise * entries.sqrt() / first
    }

    fn omitted(&self, sums: &[f64], noise: f64) -> Option<Share> {
        let [first, _] = self.weights(0);
        let entry = |at: usize, weight: f64| weighted(sums, noise, at, weight);
        self.counts_omissions.then(|| match self.target_range {
            Some(_) => Share::of_clipped(entry(1, first), entry(0, first)),
            None => Share::of_unscored(entry(1, 1.0), entry(0, first)),
        })
    }

    fn entries(&self, sums: &[f64], noise: f64, block: usize) -> Entries {
        let [first, later] = self.weights(block);
        std::array::from_fn(|at| {
            weighted(
                sums,
                noise,
                block * BLOCK + at,
                if at < 2 { first } else { later },
            )
        })
    }
}
