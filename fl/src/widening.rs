//! Applies the margin of a label check ([`crate::selection`]) to the confidence interval of a metric, or of a difference in it.
//!
//! Reports on traffic, local evaluations and leaderboards all widen their intervals here. Values never change.

use crate::interval::{Interval, Micro, Score};
use crate::rank::{Comparison, Spread};
use crate::registry::{ACCURACY, Definition};
use crate::selection::{Margin, Verdict};

/// The note on a result with a widened interval.
pub const WIDENED: &str = "confidence intervals are widened, because labels are few, missing or late";

/// The margin of one metric.
#[derive(Clone, Copy, Debug)]
pub struct Widening {
    metric: &'static Definition,
    margin: Margin,
}

impl Widening {
    /// `None` if the labels do not identify the metric. `positive` is as for [`Verdict::margin`].
    pub fn new(verdict: &Verdict, metric: &'static Definition, positive: Option<usize>) -> Option<Self> {
        let margin = verdict.margin(metric, positive)?;
        Some(Self { metric, margin })
    }

    /// The same by name. A score that is not in the registry is a mean from 0 to 1, as accuracy is.
    /// Overdue labels widen both sides, so that the interval does not depend on whose predictions were counted.
    pub fn named(verdict: &Verdict, name: &str, positive: Option<usize>) -> Option<Self> {
        let metric = Definition::named(name).unwrap_or(&ACCURACY);
        let margin = verdict.directed_margin(metric, positive, None)?;
        Some(Self { metric, margin })
    }

    /// Whether it changes an interval.
    pub fn widens(&self) -> bool {
        self.margin.widens()
    }

    /// The widened bounds around a value of the metric.
    pub fn bounds(&self, value: f64, (low, high): (f64, f64)) -> (f64, f64) {
        let (lower, higher) = self.margin.apply(self.metric, value, (low, high));
        (lower.min(low), higher.max(high))
    }

    /// The widened bounds of a difference between two models, one of which has the value `level`. Each side grows as it would in that
    /// model's own interval, because the records that the labels leave out can all favour one model.
    pub fn difference(&self, level: f64, difference: f64, (low, high): (f64, f64)) -> (f64, f64) {
        if !self.widens() {
            return (low, high);
        }
        let widened = |distance: f64| {
            let (low, high) = self.bounds(level, (level - distance, level + distance));
            // The metric's range may cut one side short.
            (level - low).max(high - level)
        };
        (
            difference - widened(difference - low),
            difference + widened(high - difference),
        )
    }

    /// Widens a full interval of a leaderboard, whose numbers are `scale` times the registry's.
    pub(crate) fn scaled_interval(&self, value: Micro, full: Interval, scale: f64) -> Interval {
        let [value, low, high] = [value, full.low, full.high].map(|number| number.to_f64() / scale);
        let (low, high) = self.bounds(value, (low, high));
        Interval {
            low: Micro::from_f64(low * scale),
            high: Micro::from_f64(high * scale),
        }
    }

    /// Widens a score's full interval. That of the noise describes only the labelled records, and stays.
    pub(crate) fn score(&self, mut score: Score) -> Score {
        if let Score::Estimated {
            value,
            full,
            conservative,
            bound,
            ..
        } = &mut score
        {
            let (least, most) = self.metric.range;
            *full = self.scaled_interval(*value, *full, 1.0);
            *conservative = true;
            *bound |= full.low.to_f64() <= least || full.high.to_f64() >= most;
        }
        score
    }

    /// Widens a comparison. The addition counts as a systematic error, so that pools over windows or sites keep it.
    pub(crate) fn comparison(&self, level: f64, pair: Comparison) -> Comparison {
        let (low, high) = (pair.interval.low.to_f64(), pair.interval.high.to_f64());
        let (lower, higher) = self.difference(level, pair.difference.to_f64(), (low, high));
        Comparison {
            interval: Interval {
                low: Micro::from_f64(lower),
                high: Micro::from_f64(higher),
            },
            conservative: true,
            spread: Spread {
                bias: pair.spread.bias + (low - lower).max(higher - high),
                ..pair.spread
            },
            ..pair
        }
    }
}
