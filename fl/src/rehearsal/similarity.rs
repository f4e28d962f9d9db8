//! How alike models are on public rows, for the plan of a challenge.

use libm::{exp, sqrt};

use super::expect::mean;
use crate::registry::{Definition, Observation, Setting, Tally};

/// The rank of each score; tied scores share theirs.
fn ranks(scores: &[f32]) -> Vec<f64> {
    let mut sorted = scores.to_vec();
    sorted.sort_unstable_by(f32::total_cmp);
    let rank = |score: &f32| {
        sorted.partition_point(|other| other < score) + sorted.partition_point(|other| other <= score)
    };
    scores.iter().map(|score| rank(score) as f64).collect()
}

/// The mean rank correlation between the log-odds of two models, from 0 to 1. Positive rows decide how precise a difference is, so
/// a row counts with its mean probability. `None` unless several models have scored the same rows, and their scores vary.
pub fn score_correlation(scores: &[Vec<f32>]) -> Option<f64> {
    let rows = scores.first()?.len();
    (scores.len() > 1 && scores.iter().all(|own| own.len() == rows)).then_some(())?;
    let probability = |score: &f32| 1.0 / (1.0 + exp(-f64::from(*score)));
    let weights = Vec::from_iter(
        (0..rows).map(|row| mean(scores.iter().filter_map(|own| own.get(row)).map(probability))),
    );
    let total: f64 = weights.iter().sum();
    let dot = |one: &[f64], other: &[f64]| one.iter().zip(other).map(|(a, b)| a * b).sum::<f64>();
    let standardised = |own: &Vec<f32>| {
        let ranks = ranks(own);
        let centre = dot(&ranks, &weights) / total;
        let centred = Vec::from_iter(
            ranks
                .iter()
                .zip(&weights)
                .map(|(rank, weight)| (rank - centre) * sqrt(weight / total)),
        );
        let norm = Some(sqrt(dot(&centred, &centred))).filter(|norm| *norm > 1e-6)?;
        Some(Vec::from_iter(centred.iter().map(|value| value / norm)))
    };
    let all = scores.iter().map(standardised).collect::<Option<Vec<_>>>()?;
    let pairs = all
        .iter()
        .enumerate()
        .flat_map(|(at, one)| all.iter().skip(at + 1).map(|other| dot(one, other)));
    Some(mean(pairs).clamp(0.0, 1.0))
}

/// The models' values of a curve metric in ascending order, on the rows whose class is known. `None` without both classes.
pub fn sorted_values(
    metric: &'static Definition,
    scores: &[Vec<f32>],
    is_positive: &[Option<bool>],
) -> Option<Vec<f64>> {
    scores
        .iter()
        .all(|own| own.len() == is_positive.len())
        .then_some(())?;
    let setting = Setting {
        classes: 2,
        positive: Some(1),
        ..Setting::default()
    };
    let mut tally = Tally::new(setting, [metric], scores.len());
    for (row, is_positive) in is_positive
        .iter()
        .enumerate()
        .filter_map(|(row, class)| Some((row, (*class)?)))
    {
        let observe = |score: &f32| Observation::of_logits(&[0.0, *score], is_positive.into(), None, Some(1));
        tally.begin_record();
        tally.add(&Vec::from_iter(
            scores.iter().filter_map(|own| own.get(row)).map(observe),
        ));
    }
    let comparison = tally.compare(metric);
    let values = (0..scores.len()).map(|model| Some(comparison.estimate(model)?.value));
    let mut values = values.collect::<Option<Vec<_>>>()?;
    values.sort_unstable_by(f64::total_cmp);
    Some(values)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry::AUROC;

    #[test]
    fn the_correlation_is_that_of_ranks() {
        // The logits are so small that all rows have nearly the same weight. Spearman's coefficient is 0.8.
        let scores = [[1.0, 2.0, 3.0, 4.0], [1.0, 30.0, 20.0, 40.0]]
            .map(|own| own.map(|score: f32| score * 1e-6).to_vec());
        assert!((score_correlation(&scores).unwrap() - 0.8).abs() < 1e-4);
        assert_eq!(score_correlation(&[scores[0].clone(), vec![0.3; 4]]), None);
        assert_eq!(score_correlation(&[scores[0].clone(), vec![0.3, 0.4]]), None);
    }

    #[test]
    fn values_need_both_classes() {
        let scores = [
            vec![1.0, 2.0, 3.0, 4.0, 0.0],
            vec![1.0, 3.0, 2.0, 4.0, 9.0],
            vec![4.0, 3.0, 2.0, 1.0, 0.0],
        ];
        let classes = [Some(false), Some(false), Some(true), Some(true), None];
        let values = sorted_values(&AUROC, &scores, &classes).unwrap();
        assert!(
            values
                .iter()
                .zip([0.0, 0.75, 1.0])
                .all(|(found, exact)| (found - exact).abs() < 1e-9)
        );
        assert_eq!(sorted_values(&AUROC, &scores, &[Some(false); 5]), None);
    }
}
