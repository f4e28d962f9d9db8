//! The selection of a model whose metric decides, because it has no loss: nDCG@10, or the F1 of entities. Its one candidate is the whole change.
//!
//! | entries | a record adds | gives |
//! | --- | --- | --- |
//! | 1 | 1 | the number of records |
//! | 2 | its clipped gain d, as (d, 1 − d²) | the decision |
//! | 4 | the hits and the misses of each model | both metrics, as hits / (hits + misses) |
//! | 1 | the square of the larger change in those | the variance of their difference |
//!
//! **Sensitivity.** No part is longer than 1, and their squared weights add up to 1. The report clips each person's mean too.

use super::reading::{bound, threshold, weighted};
use super::{Compared, Decision, Selection};
use crate::gradient::{GradientSum, Shape};
use crate::interval::Estimate;
use crate::normal::Z95;
use crate::training::narrow;

/// The length of a report.
pub const LENGTH: u32 = 8;
/// The share of the privacy cost of each entry's part.
const SHARES: [f64; LENGTH as usize] = [0.05, 0.45, 0.45, 0.42, 0.42, 0.42, 0.42, 0.08];
/// The norm beyond which the counts of a text's entities are scaled down.
const COUNTS_NORM: f64 = 6.0;
/// The gain in F1 that a version must exceed. A last layer gains about this much without any shift, and a version loses more than
/// this on the original domain.
const LEAST_F1_GAIN: f64 = 0.01;

/// What a record adds to the numerator of a metric, and to the rest of its denominator.
pub(crate) type Terms = [f64; 2];

/// The parent and the candidate on one held-out record.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Paired {
    /// Those of the parent and of the candidate.
    terms: [Terms; 2],
    /// Positive if the candidate is better. It is clipped to ±1.
    gain: f64,
    /// The norm up to which the terms count in full.
    norm: f64,
}

/// The entities of one text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EntityCounts {
    pub correct: u32,
    pub predicted: u32,
    pub annotated: u32,
}

impl EntityCounts {
    /// The true positives, false positives and false negatives.
    #[must_use]
    pub fn matches(self) -> [f64; 3] {
        let others = |all: u32| all.saturating_sub(self.correct);
        [self.correct, others(self.predicted), others(self.annotated)].map(f64::from)
    }

    fn terms(self) -> Terms {
        let [correct, spurious, missing] = self.matches();
        [2.0 * correct, spurious + missing]
    }

    /// The terms of F1, at most 1 long.
    pub(crate) fn bounded_terms(self) -> Terms {
        let terms = self.terms();
        terms.map(|term| term / libm::hypot(terms[0], terms[1]).max(COUNTS_NORM))
    }
}

impl Paired {
    /// From two scores between 0 and 1. Most changes of nDCG@10 are below a half, so the gain is twice the change.
    #[must_use]
    pub fn of_scores(parent: f64, candidate: f64) -> Self {
        Self {
            terms: [parent, candidate].map(|score| [score, 1.0 - score]),
            gain: 2.0 * (candidate - parent),
            norm: std::f64::consts::SQRT_2,
        }
    }

    /// Unclipped, the gains add up to a positive number exactly if the candidate's F1 exceeds the parent's `f1` by more than one point.
    #[must_use]
    pub fn of_entities(parent: EntityCounts, candidate: EntityCounts, f1: f64) -> Self {
        let change = |from: u32, to: u32| f64::from(to) - f64::from(from);
        let entities = f64::from(candidate.predicted) + f64::from(candidate.annotated);
        Self {
            terms: [parent.terms(), candidate.terms()],
            gain: change(parent.correct, candidate.correct)
                - f1 / 2.0 * change(parent.predicted, candidate.predicted)
                - LEAST_F1_GAIN / 2.0 * entities,
            norm: COUNTS_NORM,
        }
    }

    /// The exact metrics of the parent and of the candidate on these records.
    #[must_use]
    pub fn metrics(records: &[Self]) -> [f64; 2] {
        let mut sums = [[0.0; 2]; 2];
        for record in records {
            sums.as_flattened_mut()
                .iter_mut()
                .zip(record.terms.as_flattened())
                .for_each(|(sum, term)| *sum += term);
        }
        sums.map(|[hits, misses]: Terms| hits / (hits + misses).max(f64::MIN_POSITIVE))
    }

    fn measure(self, vector: &mut [f32]) {
        let square: f64 = self.terms.as_flattened().iter().map(|term| term * term).sum();
        let divisor = square.sqrt().max(self.norm);
        let [[hits, misses], [new_hits, new_misses]] = self.terms.map(|own| own.map(|term| term / divisor));
        let moved = (new_hits - hits).abs().max((new_misses - misses).abs());
        let gain = self.gain.clamp(-1.0, 1.0);
        let values = [
            1.0,
            gain,
            1.0 - gain * gain,
            hits,
            misses,
            new_hits,
            new_misses,
            moved * moved,
        ];
        for ((entry, value), share) in vector.iter_mut().zip(values).zip(SHARES) {
            *entry = narrow(share.sqrt() * value);
        }
    }
}

/// The report of held-out persons, each with their records.
#[must_use]
pub fn report(shape: Shape, persons: Vec<Vec<Paired>>) -> Vec<i64> {
    GradientSum::report_of((shape, 1.0), persons, Paired::measure)
}

/// A metric, with a variance that holds for any terms of at most 1; `None` if the noise hides its denominator.
fn ratio(hits: Estimate, misses: Estimate) -> Option<(Estimate, f64)> {
    let total: Estimate = [hits, misses].into_iter().sum();
    let (value, square) = (
        (hits.value / total.value).clamp(0.0, 1.0),
        total.value * total.value,
    );
    let spread = value * (1.0 - value);
    let noise = hits.variance * (1.0 - 2.0 * spread) / square;
    let variance = (spread * total.value + 1.0) / square + noise;
    (bound(total, -3.0) > 0.0).then_some((Estimate { value, variance }, noise))
}

fn compared([hits, misses, new_hits, new_misses, moved]: [Estimate; 5], records: f64) -> Option<Compared> {
    let ((parent, noise), (candidate, new_noise)) = (ratio(hits, misses)?, ratio(new_hits, new_misses)?);
    let total = (hits.value + misses.value).min(new_hits.value + new_misses.value);
    let value = candidate.value - parent.value;
    let squares = moved.value.max(moved.variance.sqrt()) + value * value * total;
    let variance = squares / (total * total) + noise + new_noise;
    Some(Compared::new(
        [parent, candidate, Estimate { value, variance }],
        1.0,
        records,
    ))
}

/// Reads a sum on a grid of `steps`. `noise` is the standard deviation of the whole committee's noise, in clip norms.
#[must_use]
pub fn read(released: &[i128], steps: u32, noise: f64) -> Selection {
    let sums = Vec::from_iter(released.iter().map(|sum| *sum as f64 / f64::from(steps.max(1))));
    let mut at = 0..;
    let [records, mut gain, unchanged, terms @ ..] =
        SHARES.map(|share| weighted(&sums, noise, at.next().unwrap_or_default(), share.sqrt()));
    // As in a classifier's selection, the sum of squares is not centred.
    gain.variance += (records.value - unchanged.value).max((records.variance + unchanged.variance).sqrt());
    let headline = compared(terms, records.value).filter(|_| bound(records, -3.0) >= 5.0);
    Selection {
        decision: match headline {
            None => Decision::TooFewRecords,
            Some(_) if bound(gain, -threshold()) <= 0.0 => Decision::NoSignificantGain,
            Some(metric) if metric.change.high < 0.0 => Decision::NoSignificantGain,
            Some(_) => Decision::Kept,
        },
        fraction: 1.0,
        records: records.value.max(0.0),
        records_margin: Z95 * records.variance.sqrt(),
        is_class_weighted: false,
        loss_change: None,
        headline,
        recalls: Vec::new(),
        trained: Vec::new(),
        balanced: None,
        findings: Vec::new(),
        error_cap: None,
        omitted: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gradient::STEPS;
    use crate::splitmix::mixed;
    use crate::synthetic::Draws;

    const NOISE: f64 = 2.0;

    fn selection(records: impl Iterator<Item = Paired>, noise: f64, draws: &mut Draws) -> Selection {
        let shape = Shape::new(LENGTH, 10_000 * STEPS, STEPS).unwrap();
        let sums = report(shape, records.map(|record| vec![record]).collect());
        let noisy = |sum: i64| {
            let value = draws.normal() * noise * f64::from(STEPS);
            let magnitude = i128::from(crate::cast::to_u64(value.abs()));
            i128::from(sum) + if value < 0.0 { -magnitude } else { magnitude }
        };
        read(&Vec::from_iter(sums.into_iter().map(noisy)), STEPS, noise)
    }

    /// A text with up to three entities, of which each model finds one with these chances in 100.
    fn text(seed: u64, chances: [u64; 2]) -> Paired {
        let annotated = u32::try_from(mixed(seed) % 4).unwrap();
        let [parent, candidate] = [0, 1].map(|model: usize| {
            let is_found =
                |at: &u32| mixed(mixed(seed) ^ (2 * u64::from(*at) + model as u64)) % 100 < chances[model];
            EntityCounts {
                correct: u32::try_from((0..annotated).filter(is_found).count()).unwrap(),
                predicted: annotated,
                annotated,
            }
        });
        Paired::of_entities(parent, candidate, chances[0] as f64 / 100.0)
    }

    #[test]
    fn no_record_is_longer_than_one() {
        let many = EntityCounts {
            correct: 90,
            predicted: 128,
            annotated: 400,
        };
        let scores = [(0.0, 1.0), (1.0, 1.0), (0.3, 0.5)].map(|(one, other)| Paired::of_scores(one, other));
        for record in scores
            .into_iter()
            .chain([Paired::of_entities(EntityCounts::default(), many, 0.5)])
        {
            let mut vector = [0.0; LENGTH as usize];
            record.measure(&mut vector);
            assert!(
                vector.iter().map(|value| value * value).sum::<f32>() <= 1.000_001,
                "{record:?}"
            );
        }
    }

    #[test]
    fn without_noise_the_scores_are_the_means() {
        let records = (0..500).map(|at| Paired::of_scores(f64::from(at % 2), 0.75));
        let found = selection(records, 0.0, &mut Draws::seeded(0));
        let metric = found.headline.unwrap();
        assert!((metric.parent.value - 0.5).abs() < 1e-3 && (metric.change.value - 0.25).abs() < 1e-3);
        assert_eq!((found.kept(), found.records.round()), (Some(1.0), 500.0));
    }

    #[test]
    fn equal_models_rarely_pass_and_the_interval_covers_a_gain() {
        let mut draws = Draws::seeded(1);
        let mut runs = |chances| {
            let texts = |run: u64| (0..400).map(move |at| text(run * 1_000 + at, chances));
            Vec::from_iter((0..200).map(|run| selection(texts(run), NOISE, &mut draws)))
        };
        let kept = |runs: &[Selection]| runs.iter().filter(|run| run.kept().is_some()).count();
        assert!(kept(&runs([60, 60])) <= 7);
        let better = runs([50, 70]);
        let covers = |run: &&Selection| {
            run.headline
                .is_some_and(|own| (own.change.low..own.change.high).contains(&0.2))
        };
        assert!(kept(&better) >= 190 && better.iter().filter(covers).count() >= 190);
    }

    #[test]
    fn a_certain_gain_is_kept_only_above_one_point_of_f1() {
        let decision = |gained_in_1000: u32| {
            let text = |at: u32| {
                let [parent, candidate] = [500, 500 + gained_in_1000].map(|found| EntityCounts {
                    correct: u32::from(at % 1_000 < found),
                    predicted: 1,
                    annotated: 1,
                });
                Paired::of_entities(parent, candidate, 0.5)
            };
            selection((0..9_000).map(text), 0.0, &mut Draws::seeded(3)).decision
        };
        assert_eq!(
            [9, 15].map(decision),
            [Decision::NoSignificantGain, Decision::Kept]
        );
    }

    #[test]
    fn few_records_or_none_with_entities_give_no_verdict() {
        let empty = Paired::of_entities(EntityCounts::default(), EntityCounts::default(), 0.5);
        for (record, count) in [(Paired::of_scores(0.0, 1.0), 5), (empty, 1_000)] {
            let found = selection(std::iter::repeat_n(record, count), NOISE, &mut Draws::seeded(2));
            assert_eq!(found.decision, Decision::TooFewRecords);
        }
    }
}
