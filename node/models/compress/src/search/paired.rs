//! A variant beside its original on the same rows: the difference of their scores, with the 95% confidence interval that `evaluate`
//! would give it.
//!
//! The interval has a width even if the two never differ, as if a few more records had lost a whole 1. For R² that is a record on
//! which the variant is no better than the mean; one that is far worse, and so rare that the data has none, is in no interval.

use anyhow::Context as _;
use fieldmark_fl::normal::Z95;
use fieldmark_fl::paired::{Answers, Estimate};
use fieldmark_fl::registry::Observation;
use serde::Serialize;

/// What a model scored, row by row.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Scores {
    /// Such as `accuracy`, `r2` or `agreement`.
    pub(super) metric: String,
    /// The place of each row's record, ascending, and its score, of which 1 is the best.
    pub(super) rows: Vec<(usize, f64)>,
    /// The same rows for the metrics that are guarded; empty if none is.
    pub(super) observations: Vec<(usize, Observation)>,
    /// Whether the original's answers are the truth, so that nothing can be better.
    pub(super) is_of_original: bool,
    /// Time for a record, where it is taken while scoring.
    pub(super) ms_per_record: Option<f64>,
}

/// How much better a variant is, in hundredths of the score.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Difference {
    /// The difference.
    pub points: f64,
    /// The lower end of its confidence interval.
    pub lo: f64,
    /// The upper end.
    pub hi: f64,
    /// Of the differences of records, around their mean.
    #[serde(skip)]
    squares: f64,
    #[serde(skip)]
    rows: f64,
}

impl Scores {
    /// Of rows of a record, the true number, and how far a model was off: their mean is R².
    pub(super) fn explained(metric: &str, rows: &[(usize, f64, f64)]) -> anyhow::Result<Self> {
        let count = rows.len() as f64;
        let mean = rows.iter().map(|(_, truth, _)| truth).sum::<f64>() / count;
        let variance = rows
            .iter()
            .map(|(_, truth, _)| (truth - mean).powi(2))
            .sum::<f64>()
            / count;
        anyhow::ensure!(
            variance > 0.0 && variance.is_finite(),
            "R² is undefined because the target values are constant on these records; use other records"
        );
        let score = |(record, _, error): &(usize, f64, f64)| (*record, 1.0 - error * error / variance);
        Ok(Self {
            metric: metric.to_owned(),
            rows: rows.iter().map(score).collect(),
            ..Self::default()
        })
    }

    pub(super) fn mean(&self) -> f64 {
        self.rows.iter().map(|(_, score)| score).sum::<f64>() / self.rows.len().max(1) as f64
    }

    pub(super) fn records(&self) -> usize {
        self.rows.chunk_by(|one, next| one.0 == next.0).count()
    }

    /// These scores less those of the original.
    pub(super) fn against(&self, original: &Self) -> anyhow::Result<Difference> {
        let (asked, answered) = (original.rows.len(), self.rows.len());
        anyhow::ensure!(
            asked == answered && asked > 0,
            "the variant returned {answered} predictions, the original {asked}"
        );
        anyhow::ensure!(
            self.mean().is_finite(),
            "some of its predictions are NaN or infinite"
        );
        let mut answers = Answers::of_classes(2);
        let mut previous = None;
        for ((record, own), (_, other)) in self.rows.iter().zip(&original.rows) {
            if previous.replace(record) != Some(record) {
                answers.begin_record();
            }
            answers.scored(0, [*own, *other]);
        }
        let found = answers.difference(0, 1).context("no records were scored")?;
        let (estimate, rows) = (found.estimate, asked as f64);
        Ok(Difference {
            points: 100.0 * estimate.value,
            lo: 100.0 * estimate.low,
            hi: 100.0
                * if self.is_of_original {
                    estimate.high.min(0.0)
                } else {
                    estimate.high
                },
            squares: (found.standard_error * rows).powi(2),
            rows,
        })
    }
}

impl Difference {
    /// In hundredths of `unit`.
    pub(super) fn of(estimate: Estimate, unit: f64, rows: usize) -> Self {
        let [points, lo, hi] = [estimate.value, estimate.low, estimate.high].map(|end| 100.0 * end / unit);
        let rows = rows as f64;
        Self {
            points,
            lo,
            hi,
            squares: ((points - lo) / 100.0 / Z95 * rows).powi(2),
            rows,
        }
    }

    /// The larger loss and the lower bound of the two.
    pub(super) fn worst(self, other: Self) -> Self {
        Self {
            points: self.points.min(other.points),
            ..if other.lo < self.lo { other } else { self }
        }
    }

    /// About how many times as many such records would bring the interval within `points`; nothing where the loss itself is not.
    pub(super) fn growth_needed(&self, points: f64) -> Option<f64> {
        // A gain may be luck.
        let room = (points + self.points.min(0.0)) / 100.0 * self.rows;
        // The root of (room × growth)² = z² × squares × growth + z⁴.
        let linear = Z95 * Z95 * self.squares;
        let growth =
            (linear + (linear * linear + 4.0 * (room * Z95 * Z95).powi(2)).sqrt()) / (2.0 * room * room);
        // Tango's interval reaches a little further towards losses.
        (room > 0.0).then_some(1.25 * growth.max(1.0))
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// A variant that alone is right on `gained` of `records`, and alone wrong on `lost`.
    pub(in crate::search) fn apart(records: usize, gained: usize, lost: usize) -> Difference {
        let scores = |wrong: std::ops::Range<usize>| Scores {
            rows: (0..records)
                .map(|at| (at, f64::from(!wrong.contains(&at))))
                .collect(),
            ..Scores::default()
        };
        scores(gained..gained + lost).against(&scores(0..gained)).unwrap()
    }

    fn assert_near(found: [f64; 3], expected: [f64; 3], within: f64) {
        let is_near = found
            .iter()
            .zip(expected)
            .all(|(found, expected)| (found - expected).abs() < within);
        assert!(is_near, "{found:?}, not {expected:?}");
    }

    fn ends(found: Difference) -> [f64; 3] {
        [found.lo, found.points, found.hi]
    }

    #[test]
    fn without_a_disagreement_the_interval_keeps_a_width() {
        // z² / (n + z²)
        assert_near(ends(apart(1000, 0, 0)), [-0.38268, 0.0, 0.38268], 1e-4);
        assert_near(ends(apart(100, 0, 0)), [-3.69935, 0.0, 3.69935], 1e-4);
    }

    #[test]
    fn disagreements_have_tangos_interval() {
        // By maximising the likelihood numerically: tests/fixtures/compress/tango.py.
        assert_near(ends(apart(1600, 86, 150)), [-5.8998, -4.0000, -2.1362], 1e-3);
        assert_near(ends(apart(1000, 1, 2)), [-0.6362, -0.1000, 0.3805], 1e-3);
    }

    #[test]
    fn views_of_one_record_count_as_one() {
        let scores = |score: f64| Scores {
            rows: (0..400).map(|at| (at / 4, score)).collect(),
            ..Scores::default()
        };
        assert_near(
            ends(scores(1.0).against(&scores(1.0)).unwrap()),
            [-3.699, 0.0, 3.699],
            1e-3,
        );
        assert_near(
            ends(scores(0.5).against(&scores(0.5)).unwrap()),
            [-3.841, 0.0, 3.841],
            1e-3,
        );
    }

    #[test]
    fn numbers_differ_in_r_squared_and_keep_a_width_too() {
        // The truth is ±1; every second error is `off`.
        let scores = |off: f64| {
            let row = |at: usize| (at, [1.0, -1.0][at % 2], [off, 0.0][at % 2]);
            Scores::explained("r2", &(0..1000).map(row).collect::<Vec<_>>()).unwrap()
        };
        assert!((scores(0.5).mean() - 0.875).abs() < 1e-12);
        assert_near(
            ends(scores(0.5).against(&scores(0.5)).unwrap()),
            [-0.38415, 0.0, 0.38415],
            1e-4,
        );
        // 1.96 × √(1000 × 0.125² + 1.96²) / 1000 = 0.008648
        assert_near(
            ends(scores(0.5).against(&scores(0.0)).unwrap()),
            [-13.3648, -12.5, -11.6352],
            1e-3,
        );
        assert!(Scores::explained("r2", &[(0, 3.0, 0.1), (1, 3.0, 0.2)]).is_err());
        assert!(scores(f64::NAN).against(&scores(0.0)).is_err());
    }

    #[test]
    fn so_many_more_records_bring_the_interval_within() {
        for (records, gained, lost) in [(200, 0, 0), (1000, 1, 2), (1000, 10, 12)] {
            let growth = apart(records, gained, lost).growth_needed(0.5).unwrap();
            let times = (1..100).find(|times| *times as f64 >= growth).unwrap();
            let then = apart(records * times, gained * times, lost * times);
            assert!(
                (-0.5..-0.25).contains(&then.lo),
                "{times} times {records}: {then:?}"
            );
        }
        assert_eq!(apart(1000, 0, 6).growth_needed(0.5), None);
    }
}
