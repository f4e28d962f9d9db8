//! Areas and curves over the score of the positive class, and the bins in which a private task counts that score.

use libm::{exp, sqrt};

/// Bins of a private task, unless it states another number.
pub const BINS_DEFAULT: u16 = 32;
/// The log-odds that bins span if nothing is known about a model: probabilities from 0.0001 to 0.993.
const DEFAULT_SPAN: (f64, f64) = (-9.0, 5.0);
/// A curve gets a new point when it has moved this far.
const POINT_DISTANCE: f64 = 0.01;
/// Fewest records behind a point of a calibration curve, without noise.
const CALIBRATION_RECORDS_MIN: f64 = 20.0;

/// Numbers of negative and positive records.
pub(super) type Pair = [f64; 2];

/// The records that have one score or share one bin.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Step {
    pub(super) own: Pair,
    /// Records with higher scores.
    pub(super) above: Pair,
    pub(super) all: Pair,
}

impl Step {
    /// The step below this one.
    pub(super) fn next(&self, own: Pair) -> Self {
        Self {
            own,
            above: plus(self.above, self.own),
            all: self.all,
        }
    }
}

pub(super) fn plus([a, b]: Pair, [c, d]: Pair) -> Pair {
    [a + c, b + d]
}

/// An area as a sum over steps.
#[derive(Debug)]
pub(super) struct Area {
    /// What a step of tied records adds, and the derivatives of that by each of its counts.
    pub(super) tied: fn(&Step) -> (f64, Step),
    /// As `tied`, if half of a step counts as above it, and no quotient divides by fewer records than the argument.
    halved: fn(&Step, f64) -> (f64, Step),
    /// The least and the most that a bin adds, over all orders of its records.
    ordered: fn(&Step) -> Pair,
    /// Whether it rests on the few records with the highest scores.
    pub(super) is_top_heavy: bool,
    /// Whether the local interval is symmetric, like DeLong's.
    pub(super) is_symmetric: bool,
}

pub(super) static ROC: Area = Area {
    tied: |step| {
        let ([negatives, positives], [above, _], [n, p]) = (step.own, step.above, step.all);
        let (ahead, share) = ((above + negatives / 2.0) / n, positives / p);
        let area = share * (1.0 - ahead);
        (
            area,
            Step {
                own: [-share / (2.0 * n), (1.0 - ahead) / p],
                above: [-share / n, 0.0],
                all: [share * ahead / n, -area / p],
            },
        )
    },
    halved: |step, _| (ROC.tied)(step),
    ordered: |step| {
        let ([negatives, positives], [above, _], [n, p]) = (step.own, step.above, step.all);
        [above + negatives, above].map(|ahead| positives / p * (1.0 - ahead / n))
    },
    is_top_heavy: false,
    is_symmetric: true,
};

pub(super) static PRECISION_RECALL: Area = Area {
    tied: |step| {
        let ([_, positives], [fp, tp], [_, p]) = (step.own, plus(step.above, step.own), step.all);
        let (precision, slope) = (tp / (tp + fp), positives / (p * (tp + fp)));
        let (area, above) = (
            positives / p * precision,
            [-slope * precision, slope * (1.0 - precision)],
        );
        (
            area,
            Step {
                own: plus(above, [0.0, precision / p]),
                above,
                all: [0.0, -area / p],
            },
        )
    },
    halved: |step, least| {
        let ([_, positives], [fp, tp], [_, p]) = (
            step.own,
            plus(step.above, step.own.map(|count| count / 2.0)),
            step.all,
        );
        let rows = (tp + fp).max(least);
        let (precision, slope) = ((tp / rows).clamp(0.0, 1.0), positives / (p * rows));
        let (area, above) = (
            positives / p * precision,
            [-slope * precision, slope * (1.0 - precision)],
        );
        (
            area,
            Step {
                own: plus(above.map(|slope| slope / 2.0), [0.0, precision / p]),
                above,
                all: [0.0, -area / p],
            },
        )
    },
    ordered: |step| {
        let ([negatives, positives], [fp, tp], [_, p]) = (step.own, step.above, step.all);
        // At worst the negatives come first. Precision is then concave, so trapezoids bound its mean from below.
        let last = |part: f64| precision([fp + negatives, tp + part * positives]);
        let worst = 0.125 * last(0.0) + 0.5 * last(0.25) + 0.375 * last(1.0);
        [worst, precision([fp, tp + positives])].map(|precision| positives / p * precision)
    },
    is_top_heavy: true,
    is_symmetric: false,
};

fn precision([fp, tp]: Pair) -> f64 {
    if fp > 0.0 {
        tp.max(0.0) / (tp.max(0.0) + fp)
    } else {
        1.0
    }
}

/// The bins of a histogram, from the highest score down.
fn steps(counts: &[f64]) -> impl Iterator<Item = Step> {
    let (negatives, positives) = counts.split_at(counts.len() / 2);
    let start = Step {
        all: [negatives.iter().sum(), positives.iter().sum()],
        ..Step::default()
    };
    negatives
        .iter()
        .zip(positives)
        .rev()
        .scan(start, |step, (negatives, positives)| {
            *step = step.next([*negatives, *positives]);
            Some(*step)
        })
}

impl Area {
    /// The least and the most that the area can be, given the counts of a histogram. `None` if a class is lost in noise.
    pub(super) fn bounds(&self, counts: &[f64], least: f64) -> Option<(f64, f64)> {
        let bounds = steps(counts).fold([0.0; 2], |bounds, step| plus(bounds, (self.ordered)(&step)));
        let least = least * sqrt(counts.len() as f64 / 4.0);
        steps(counts)
            .next()?
            .all
            .iter()
            .all(|count| *count > least)
            .then(|| bounds.into())
    }

    /// What each cell of a paired histogram adds, from the highest score down, and the derivatives of that.
    pub(super) fn halved(&self, counts: &[f64], rows_min: f64) -> impl Iterator<Item = (f64, Step)> {
        steps(counts).map(move |step| (self.halved)(&step, rows_min))
    }

    /// The derivative of a paired histogram's area by each count.
    pub(super) fn gradient(&self, counts: &[f64], rows_min: f64) -> Vec<f64> {
        let slopes = Vec::from_iter(self.halved(counts, rows_min).map(|(_, slopes)| slopes));
        // A count is part of the totals, and is above every lower cell.
        let mut shared = slopes.iter().fold([0.0; 2], |sum, slopes| plus(sum, slopes.all));
        let (mut negatives, mut positives) = (Vec::new(), Vec::new());
        for slopes in slopes.iter().rev() {
            let [negative, positive] = plus(shared, slopes.own);
            negatives.push(negative);
            positives.push(positive);
            shared = plus(shared, slopes.above);
        }
        [negatives, positives].concat()
    }
}

/// Points for plots, each `[x, y]` from 0 to 1.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Curves {
    /// False positive rate and recall.
    pub roc: Vec<[f64; 2]>,
    /// Recall and precision.
    pub precision_recall: Vec<[f64; 2]>,
    /// Mean probability and fraction of positive records. It is meaningless unless the scores are log-odds.
    pub calibration: Vec<[f64; 2]>,
}

impl Curves {
    /// From counts by log-odds, highest first. No point rests on fewer than `least` records.
    pub(super) fn new(steps: impl Iterator<Item = (f64, Pair)>, [n, p]: Pair, least: f64) -> Self {
        let mut curves = Self {
            roc: vec![[0.0; 2]],
            ..Self::default()
        };
        let (mut above, mut last) = ([0.0; 2], [0.0; 2]);
        let (mut group, mut probabilities, mut weight) = ([0.0; 2], 0.0, 0.0);
        let mut steps = steps.peekable();
        while let Some((score, own)) = steps.next() {
            above = plus(above, own);
            let is_last = steps.peek().is_none();
            // Noise must not turn a curve back.
            let point = [
                (above[0] / n).clamp(last[0], 1.0),
                (above[1] / p).clamp(last[1], 1.0),
            ];
            if is_last || point[0] + point[1] - last[0] - last[1] >= POINT_DISTANCE {
                last = point;
                curves.roc.push(point);
                if above[0] + above[1] >= least {
                    curves.precision_recall.push([point[1], precision(above)]);
                }
            }
            let records = (own[0] + own[1]).max(0.0);
            group = plus(group, own);
            probabilities += records / (1.0 + exp(-score));
            weight += records;
            // About ten groups, which are smaller where a rare class is concentrated.
            let is_full = is_last || group[0] / n + group[1] / p >= 0.2;
            if is_full && weight >= least.max(CALIBRATION_RECORDS_MIN) {
                curves
                    .calibration
                    .push([probabilities / weight, precision(group)]);
                (group, probabilities, weight) = ([0.0; 2], 0.0, 0.0);
            }
        }
        curves.calibration.reverse();
        curves
    }
}

/// Released counts of negative, then of positive records, by ascending bin.
#[derive(Clone, Debug, PartialEq)]
pub struct Histogram {
    pub(crate) counts: Vec<f64>,
    /// The standard deviation of the noise in each count.
    pub(crate) deviation: f64,
    /// The factor by which it is larger in those of negative records.
    pub(crate) negatives_factor: f64,
    /// Whether the counts are at knots, and not between edges.
    pub(crate) has_knots: bool,
}

impl Histogram {
    /// How far the exact AUROC can be from the binned one: half the probability that a positive and a negative record share a bin.
    pub fn auroc_binning_error(&self) -> Option<f64> {
        ROC.bounds(&self.counts, 0.0)
            .map(|(low, high)| ((high - low) / 2.0).clamp(0.0, 0.5))
    }

    /// Each bin's range of log-odds and its counts. The outer bins are taken to be 1 wide.
    fn bins(&self, edges_micro: &[i32]) -> Vec<(Pair, Pair)> {
        let (negatives, positives) = self.counts.split_at(self.counts.len() / 2);
        let stated = || edges_micro.iter().map(|edge| f64::from(*edge) / 1e6);
        let inner = match self.has_knots {
            true => Vec::from_iter(
                stated()
                    .zip(stated().skip(1))
                    .map(|(low, high)| f64::midpoint(low, high)),
            ),
            false => stated().collect(),
        };
        let inner = inner.iter().copied();
        let lows = inner
            .clone()
            .take(1)
            .map(|first| first - 1.0)
            .chain(inner.clone());
        let highs = inner.clone().chain(inner.rev().take(1).map(|last| last + 1.0));
        let counts = negatives.iter().zip(positives).map(|(n, p)| [*n, *p]);
        lows.zip(highs).map(Pair::from).zip(counts).collect()
    }

    /// Whether neither class is lost in noise.
    pub(super) fn has_both_classes(&self) -> bool {
        let mut counts = self.counts.clone();
        let negatives = counts.iter_mut().take(self.counts.len() / 2);
        negatives.for_each(|count| *count /= self.negatives_factor);
        ROC.bounds(
            &counts,
            super::uncertainty::DENOMINATOR_DEVIATIONS * self.deviation,
        )
        .is_some()
    }

    /// The bins that are clear of their noise. `None` unless they have most of the records.
    pub(super) fn filled(&self, edges_micro: &[i32]) -> Option<Vec<(Pair, Pair)>> {
        let mut filled = self.bins(edges_micro);
        filled.retain(|(_, [n, p])| n / self.negatives_factor + p > 4.0 * self.deviation);
        let total: f64 = filled.iter().map(|(_, [n, p])| n + p).sum();
        (2.0 * total > self.counts.iter().sum()).then_some(filled)
    }

    /// The curves, with each bin at its middle. `None` if a class is lost in noise.
    pub fn curves(&self, edges_micro: &[i32]) -> Option<Curves> {
        let least = super::uncertainty::DENOMINATOR_DEVIATIONS * self.deviation;
        self.has_both_classes().then_some(())?;
        let bins = self.bins(edges_micro);
        let all = bins.iter().map(|(_, counts)| *counts).reduce(plus)?;
        let steps = bins
            .into_iter()
            .rev()
            .map(|([low, high], counts)| (f64::midpoint(low, high), counts));
        Some(Curves::new(
            steps,
            all,
            3.0 * least * self.negatives_factor.max(1.0),
        ))
    }

    /// Edges for a later window, at the quantiles of this one. `None` if it has too few records for its noise.
    pub fn next_edges(&self, edges_micro: &[i32], bins: u16) -> Option<Vec<i32>> {
        let filled = Vec::from_iter(
            self.filled(edges_micro)?
                .into_iter()
                .map(|(range, [n, p])| (range, n + p)),
        );
        let total: f64 = filled.iter().map(|(_, count)| count).sum();
        let quantile = |level: f64| {
            let mut rest = level * total;
            filled.iter().find_map(|([low, high], count)| {
                rest -= count;
                (rest <= 0.0).then(|| micro(high + (high - low) * rest / count))
            })
        };
        levels(bins).map(quantile).collect()
    }
}

/// The quantiles at which edges are placed. They are denser at high scores, where rare positives are.
fn levels(bins: u16) -> impl Iterator<Item = f64> {
    (1..bins)
        .rev()
        .map(move |edge| f64::from(edge) / f64::from(bins))
        .map(|above| 1.0 - above * above)
}

#[expect(
    clippy::cast_possible_truncation,
    reason = "rounded first, and float casts saturate"
)]
pub(super) fn micro(score: f64) -> i32 {
    libm::floor(score * 1e6) as i32
}

/// Edges for a model whose scores are unknown, in millionths of log-odds.
pub fn default_edges(bins: u16) -> Vec<i32> {
    let (low, high) = DEFAULT_SPAN;
    (1..bins)
        .map(|edge| micro(low + (high - low) * f64::from(edge) / f64::from(bins)))
        .collect()
}

/// Edges for a calibrated model at these odds of the positive class: equal bins of its probability for balanced classes.
pub fn balanced_edges(odds: f64, bins: u16) -> Vec<i32> {
    let edge = |below: u16| micro(libm::log(odds * f64::from(below) / f64::from(bins - below)));
    (1..bins).map(edge).collect()
}

/// Edges at the quantiles of a model's [`log_odds`](super::Observation::log_odds) on public records; `None` without any.
pub fn quantile_edges(mut scores: Vec<f32>, bins: u16) -> Option<Vec<i32>> {
    scores.retain(|score| !score.is_nan());
    scores.sort_unstable_by(f32::total_cmp);
    let mut previous = i32::MIN;
    let edge = |level: f64| {
        let score = scores.get(crate::schema::bin_of(level, scores.len()))?;
        // A score that many records share gets a bin of its own.
        previous = micro(f64::from(*score)).max(previous.saturating_add(1));
        Some(previous)
    };
    levels(bins).map(edge).collect()
}
