//! The sums of a metric as tables, to each of which a record adds a mass of at most 1.
//!
//! That one property gives the sensitivity of every metric, and bounds its sampling variance by that of a multinomial. A number
//! is split between neighbouring knots, so that its mean is exact and the bound is close.

use super::counts::{ClassCounts, macro_average};
use super::{Definition, Formula, Kind, Observation, Pairing, Setting, Term};
use crate::schema::SUM_STEPS;

/// The knots of a mean, as fractions of its bound. Most losses are far below their bound.
pub(super) const KNOTS: [f64; 7] = [0.0, 1.0 / 1024.0, 1.0 / 256.0, 1.0 / 64.0, 1.0 / 16.0, 0.25, 1.0];
/// The target is spread over equally spaced knots by a quadratic B-spline, which adds a constant to its variance.
const SPLINE_SPANS: usize = KNOTS.len() - 2;
const CALIBRATION_BINS: usize = 10;
/// Steps in which a paired task splits a score between two knots. More would need bits that 16 models do not leave.
const KNOT_STEPS: u32 = 4;

/// The cells of the tables. Metrics of one shape share their sums.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shape {
    /// One table for this class against the rest: TN, FP, FN, TP.
    Binary(u16),
    /// TP, FN and FP of each class. The false positives are a second table.
    Classes,
    /// A binary table for each label.
    Labels,
    /// Negative, then positive records by bin of their score.
    Histogram,
    /// A table of knots for each term of this metric.
    Means(&'static str),
    /// For each bin of confidence p, Σp of incorrect and Σ(1 − p) of correct predictions; then the remaining mass.
    Calibration,
}

/// The sums of one metric in one setting.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Layout {
    pub(super) metric: &'static Definition,
    pub(super) setting: Setting,
    pub(super) shape: Shape,
    pub(crate) pairing: Option<Pairing>,
    /// See [`super::Ranked`].
    pub(super) clips_errors: bool,
    /// In a paired histogram, no precision rests on fewer records.
    pub(super) rows_min: f64,
}

impl Layout {
    pub(super) fn new(metric: &'static Definition, setting: Setting) -> Self {
        let shape = match (metric.formula, setting.positive) {
            (Formula::Curve(_), _) => Shape::Histogram,
            (Formula::Means(..), _) => Shape::Means(metric.name),
            (Formula::Calibration, _) => Shape::Calibration,
            (Formula::OneClass(_), Some(positive)) => Shape::Binary(positive),
            _ if setting.kind == Kind::Labels => Shape::Labels,
            (_, positive) if setting.classes == 2 => Shape::Binary(positive.unwrap_or(1)),
            _ => Shape::Classes,
        };
        Self {
            metric,
            setting,
            shape,
            pairing: None,
            clips_errors: false,
            rows_min: 1e-9,
        }
    }

    pub(super) fn terms(&self) -> &'static [Term] {
        match self.metric.formula {
            Formula::Means(terms, _) => terms,
            _ => &[],
        }
    }

    /// The number of cells in all tables.
    pub(crate) fn cells(&self) -> usize {
        match self.shape {
            Shape::Binary(_) | Shape::Labels => 4 * self.tables(),
            Shape::Classes => 3 * usize::from(self.setting.classes),
            Shape::Histogram => 2 * usize::from(self.setting.bins),
            Shape::Means(_) => KNOTS.len() * self.tables(),
            Shape::Calibration => 2 * CALIBRATION_BINS + 1,
        }
    }

    pub(crate) fn tables(&self) -> usize {
        match self.shape {
            Shape::Classes => 2,
            Shape::Labels => self.setting.classes.into(),
            Shape::Means(_) => self.terms().len(),
            _ => 1,
        }
    }

    pub(crate) fn table_of(&self, cell: usize) -> usize {
        match self.shape {
            Shape::Classes => usize::from(cell % 3 == 2),
            Shape::Labels => cell / 4,
            Shape::Means(_) => cell / KNOTS.len(),
            _ => 0,
        }
    }

    /// The positive class, if the sums are one table of that class against the rest.
    pub(crate) fn positive_class(&self) -> Option<u16> {
        match self.shape {
            _ if self.setting.kind != Kind::Class => None,
            Shape::Binary(positive) => Some(positive),
            Shape::Histogram => self.setting.positive,
            _ => None,
        }
    }

    /// Whether the metric keeps its value on a random sample of that class's records.
    pub(crate) fn can_sample_positives(&self) -> bool {
        self.positive_class().is_some() && self.metric.ignores_prevalence(&self.setting)
    }

    /// The cells of that class's records.
    pub(crate) fn positive_cells(&self) -> Option<core::ops::Range<usize>> {
        self.positive_class().map(|_| self.cells() / 2..self.cells())
    }

    /// The integer that stands for a mass of 1 in a report.
    pub(crate) fn steps(&self) -> u32 {
        match self.shape {
            Shape::Means(_) | Shape::Calibration => SUM_STEPS,
            Shape::Histogram if self.pairing.is_some() => KNOT_STEPS,
            _ => 1,
        }
    }

    /// The number of records, each of which adds its whole mass to the first table.
    pub(super) fn records(&self, sums: &[f64]) -> f64 {
        sums.iter()
            .enumerate()
            .filter(|(cell, _)| self.table_of(*cell) == 0)
            .map(|(_, sum)| sum)
            .sum()
    }

    fn range(&self) -> (f64, f64) {
        self.setting
            .range_micro
            .map_or((0.0, 1.0), |(low, high)| (low as f64 / 1e6, high as f64 / 1e6))
    }

    /// The largest value of a term, given as a function of the width of the range.
    fn bound(&self, of_width: fn(f64) -> f64) -> f64 {
        let (low, high) = self.range();
        let most = self.pairing.as_ref().and_then(|pairing| pairing.error_max_micro);
        of_width(high - low).min(self.term_max(of_width, most))
    }

    /// The most that a term counts if errors are capped.
    pub(super) fn term_max(&self, of_width: fn(f64) -> f64, error_max_micro: Option<u64>) -> f64 {
        match error_max_micro.map(|most| most as f64 / 1e6) {
            None => f64::INFINITY,
            Some(most) if self.setting.kind == Kind::Value => of_width(most),
            Some(most) => most,
        }
    }

    /// Adds a record to the integers of a report.
    pub(crate) fn add(&self, seen: &Observation, values: &mut [u64]) {
        self.round(seen, |cell, steps| {
            values.get_mut(cell).into_iter().for_each(|value| *value += steps)
        });
    }

    /// As [`Self::place`], in steps. Whatever a metric computes, no table grows by more than [`Self::steps`].
    pub(crate) fn round(&self, seen: &Observation, mut add: impl FnMut(usize, u64)) {
        let mut added = vec![0.0; self.tables()];
        let steps = |mass| crate::schema::steps_of(mass, self.steps());
        self.place(seen, |cell, mass| {
            if let Some(added) = added.get_mut(self.table_of(cell)).filter(|_| cell < self.cells()) {
                let before = steps(*added);
                *added += libm::fmax(mass, 0.0);
                add(cell, steps(*added) - before);
            }
        });
    }

    /// Calls `add` with each cell that a record adds to, and the mass.
    pub(super) fn place(&self, seen: &Observation, mut add: impl FnMut(usize, f64)) {
        let binary = |actual: bool, predicted: bool| 2 * usize::from(actual) + usize::from(predicted);
        match (self.shape, seen) {
            (Shape::Binary(positive), Observation::Class(class)) => {
                let actual = class.truth == positive;
                add(
                    binary(actual, class.predicted.map_or(!actual, |class| class == positive)),
                    1.0,
                );
            }
            (Shape::Binary(label), Observation::Labels { truth, predicted }) => {
                add(
                    binary(truth.contains(label.into()), predicted.contains(label.into())),
                    1.0,
                );
            }
            (Shape::Labels, Observation::Labels { truth, predicted }) => {
                for label in 0..self.tables() {
                    add(
                        4 * label + binary(truth.contains(label), predicted.contains(label)),
                        1.0,
                    );
                }
            }
            (Shape::Classes, Observation::Class(class)) => {
                let is_wrong = class.predicted != Some(class.truth);
                add(3 * usize::from(class.truth) + usize::from(is_wrong), 1.0);
                if let (true, Some(predicted)) = (is_wrong, class.predicted) {
                    add(3 * usize::from(predicted) + 2, 1.0);
                }
            }
            (Shape::Histogram, Observation::Class(class)) => {
                let is_positive = Some(class.truth) == self.setting.positive;
                let start = usize::from(is_positive) * usize::from(self.setting.bins);
                if self.pairing.is_none() {
                    return add(start + class.bin, 1.0);
                }
                let (below, upper) = (start + class.bin.saturating_sub(1), f64::from(class.upper));
                add(below, 1.0 - upper);
                if upper > 0.0 {
                    add(below + 1, upper);
                }
            }
            (Shape::Calibration, Observation::Class(class)) => {
                let (confidence, is_correct) = class.top;
                let gap = (f64::from(is_correct) - confidence).abs();
                // Bins include their upper edge. The margin keeps 0.7 there after a round trip through logits.
                let bin = crate::schema::bin_of(confidence - 1e-6, CALIBRATION_BINS);
                add(2 * bin + usize::from(is_correct), gap);
                add(2 * CALIBRATION_BINS, 1.0 - gap);
            }
            (Shape::Means(_), _) => {
                for (table, term) in self.terms().iter().enumerate() {
                    if let Some((first, masses)) = self.knots(term, seen) {
                        (table * KNOTS.len() + first..)
                            .zip(masses)
                            .for_each(|(cell, mass)| add(cell, mass));
                    }
                }
            }
            _ => {}
        }
    }

    /// The factor by which a record's largest term exceeds its bound; at least 1.
    pub(super) fn excess(&self, seen: &Observation) -> f64 {
        let factors = self.terms().iter().filter_map(|term| match term {
            Term::Mean { of, bound } => Some(of(seen)? / self.bound(*bound)),
            Term::TargetVariance => None,
        });
        factors.fold(1.0, f64::max)
    }

    /// The first of three neighbouring knots that represent a record's term, and their masses.
    fn knots(&self, term: &Term, seen: &Observation) -> Option<(usize, [f64; 3])> {
        let (low, high) = self.range();
        let seen = match *seen {
            // Its term is clipped below.
            Observation::Value { .. } if self.clips_errors && matches!(term, Term::Mean { .. }) => *seen,
            Observation::Value { target, predicted } => Observation::Value {
                target: target.clamp(low, high),
                predicted: predicted.clamp(low, high),
            },
            // A large record is scaled down as a whole, which keeps its own ratio.
            Observation::Terms(terms) => {
                let excess = self.excess(seen);
                Observation::Terms(terms.map(|term| term / excess))
            }
            other => other,
        };
        if let Term::Mean { of, bound } = term {
            // NaN counts as the bound.
            let value = libm::fmin(of(&seen)? / self.bound(*bound), 1.0).max(0.0);
            let below = KNOTS.partition_point(|knot| *knot < value).saturating_sub(1);
            let (from, to) = (KNOTS.get(below)?, KNOTS.get(below + 1)?);
            let upper = (value - from) / (to - from);
            return Some((below, [1.0 - upper, upper, 0.0]));
        }
        let place = (seen.target()? - low) / (high - low);
        let span = crate::schema::bin_of(place, SPLINE_SPANS);
        let within = place * SPLINE_SPANS as f64 - span as f64;
        let (left, right) = ((1.0 - within) * (1.0 - within) / 2.0, within * within / 2.0);
        Some((span, [left, 1.0 - left - right, right]))
    }

    /// The value of the metric, unless it divides by a count below `least`.
    pub(super) fn value(&self, sums: &[f64], least: f64) -> Option<f64> {
        let records = Some(self.records(sums)).filter(|records| *records > least)?;
        let value = match self.metric.formula {
            Formula::OneClass(rate) if self.setting.positive.is_some() => {
                rate(&binary_counts(sums.first_chunk()?, least))
            }
            Formula::OneClass(rate) => macro_average(&self.classes(sums, records, least), rate),
            Formula::AllClasses(value) => value(&self.classes(sums, records, least)),
            Formula::Curve(area) => area.bounds(sums, least).map(|(low, high)| match self.pairing {
                Some(_) => area.halved(sums, self.rows_min).map(|(area, _)| area).sum(),
                None => f64::midpoint(low, high),
            }),
            Formula::Means(terms, value) => {
                let tables = terms.iter().zip(sums.chunks(KNOTS.len()));
                value(
                    &tables
                        .map(|(term, table)| self.term(term, table, least))
                        .collect::<Option<Vec<_>>>()?,
                )
            }
            Formula::Calibration => {
                let gaps = sums
                    .as_chunks()
                    .0
                    .iter()
                    .map(|[over, under]| (over - under).abs());
                Some(gaps.sum::<f64>() / records)
            }
        };
        value.filter(|value| value.is_finite())
    }

    fn term(&self, term: &Term, table: &[f64], least: f64) -> Option<f64> {
        let ((low, high), records) = (self.range(), table.iter().sum::<f64>());
        let mean =
            |of: [f64; KNOTS.len()]| table.iter().zip(of).map(|(mass, of)| mass * of).sum::<f64>() / records;
        if let Term::Mean { bound, .. } = term {
            return Some(mean(KNOTS) * self.bound(*bound));
        }
        let knots = std::array::from_fn(|knot| knot as f64);
        let centre = mean(knots);
        let squares = knots.map(|knot| (knot - centre) * (knot - centre));
        let (variance, spacing) = (mean(squares) - 0.25, (high - low) / SPLINE_SPANS as f64);
        // Noise at the farthest knot moves the variance most. The constant covers the rounding of masses.
        let is_clear = variance > 1e-3 + least * squares.into_iter().fold(0.0, f64::max) / records;
        is_clear.then_some(variance * spacing * spacing)
    }

    /// The counts of all labels, or of the classes that may occur or be predicted.
    fn classes(&self, sums: &[f64], records: f64, least: f64) -> Vec<ClassCounts> {
        let mut classes = match (self.shape, sums) {
            (Shape::Labels, _) => {
                return sums
                    .as_chunks()
                    .0
                    .iter()
                    .map(|table| binary_counts(table, least))
                    .collect();
            }
            (Shape::Binary(_), &[tn, fp, fn_, tp]) => vec![
                binary_counts(&[tp, fn_, fp, tn], least),
                binary_counts(&[tn, fp, fn_, tp], least),
            ],
            _ => {
                let counts = |&[tp, fn_, fp]: &[f64; 3]| {
                    // Sums of weights cancel only up to rounding, which would turn 0 / 0 into 1.
                    let tn =
                        Some(records - tp - fn_ - fp).filter(|tn| least > 0.0 || tn.abs() > 1e-12 * records);
                    binary_counts(&[tn.unwrap_or(0.0), fp, fn_, tp], least)
                };
                sums.as_chunks().0.iter().map(counts).collect()
            }
        };
        classes.retain(|class| class.may_occur() || class.fp > 0.0);
        classes
    }
}

fn binary_counts(&[tn, fp, fn_, tp]: &[f64; 4], least: f64) -> ClassCounts {
    ClassCounts {
        tp,
        fp,
        fn_,
        tn,
        least,
    }
}
