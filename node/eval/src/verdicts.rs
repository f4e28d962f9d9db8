//! Which model is better, as far as the records tell.

use std::collections::BTreeMap;
use std::panic::resume_unwind;
use std::thread;

use fieldmark_fl::paired::Answers;
use fieldmark_results::{Answering, Baseline, Compared, Evaluated, LocalScores, Overall};

use crate::samples::{Answer, Samples, Scored};

/// Most different right answers that are taken for classes.
const CLASSES_MAX: usize = 256;
/// Fewest records of a class that may be called the worst.
const WORST_MIN: usize = 5;
/// How far apart the scores of two models are on a record for which they are said to disagree.
const DISPUTED: f32 = 0.5;

impl Scored {
    /// A model's score, the mean where it was asked again.
    #[must_use]
    pub fn score(&self, model: usize) -> f32 {
        let answers = self.answers.get(model).map_or(&[][..], Vec::as_slice);
        answers.iter().map(|answer| answer.score).sum::<f32>() / answers.len().max(1) as f32
    }

    /// Whether one model is right where another is wrong.
    #[must_use]
    pub fn is_disputed(&self) -> bool {
        let scores = (0..self.answers.len()).map(|model| self.score(model));
        let ends = scores.fold((f32::INFINITY, f32::NEG_INFINITY), |(low, high), score| {
            (low.min(score), high.max(score))
        });
        ends.1 - ends.0 >= DISPUTED
    }
}

/// The records by their right answer.
struct Classes<'s> {
    names: Vec<&'s str>,
    /// Of each record.
    of: Vec<u16>,
}

impl<'s> Classes<'s> {
    /// None where records have no right answer, or nearly each its own.
    fn of(records: &'s [Scored]) -> Option<Self> {
        let mut places: BTreeMap<&str, u16> = BTreeMap::new();
        for record in records {
            places.insert(record.truth.as_deref()?, 0);
            if places.len() > CLASSES_MAX {
                return None;
            }
        }
        if places.len() < 2 || places.len() * 2 > records.len() {
            return None;
        }
        for (place, number) in places.values_mut().zip(0..) {
            *place = number;
        }
        let of = records
            .iter()
            .map(|record| places.get(record.truth.as_deref()?).copied());
        let of = of.collect::<Option<_>>()?;
        Some(Self {
            names: places.into_keys().collect(),
            of,
        })
    }
}

/// The verdicts on models that were asked about the same records.
#[must_use]
pub fn compared(dataset: &str, samples: &Samples) -> Evaluated {
    let (records, count) = (&samples.records, samples.models.len());
    let classes = Classes::of(records);
    let mut answers = Answers::of_classes(count);
    let mut before = None;
    for (at, record) in records.iter().enumerate() {
        // Rows of one record follow one another, and are not independent.
        if before.replace(&record.id) != Some(&record.id) {
            answers.begin_record();
        }
        let class = classes.as_ref().and_then(|classes| classes.of.get(at).copied());
        answers.scored(
            class.unwrap_or_default(),
            (0..count).map(|model| record.score(model)),
        );
    }
    let by_class = classes
        .as_ref()
        .map_or_else(Vec::new, |classes| right_by_class(records, classes, count));
    let counts: BTreeMap<String, u64> = match &classes {
        Some(classes) => classes
            .names
            .iter()
            .map(|name| (*name).to_owned())
            .zip(answers.classes())
            .collect(),
        None => BTreeMap::new(),
    };
    let (ranks, comparisons) = verdicts(&answers, count);
    let models = samples.models.iter().zip(ranks).enumerate();
    let models = models.map(|(at, (name, ranks))| LocalScores {
        name: name.clone(),
        overall: answers.score(at).map(|score| Overall {
            metric: samples.metric.clone(),
            value: score.value,
            records: records.len() as u64,
            lo: score.low,
            hi: score.high,
        }),
        balanced: classes.as_ref().and_then(|_| answers.balanced(at)),
        ranks: ranks.map(|rank| rank as u64),
        score: answers.score(at).map(|score| score.value),
        classes: counts
            .keys()
            .cloned()
            .zip(by_class.get(at).into_iter().flatten().copied())
            .collect(),
        slices: slices(samples, at),
        answering: answering(records, at),
        ..LocalScores::default()
    });
    Evaluated {
        dataset: dataset.to_owned(),
        records: records.len() as u64,
        models: models.collect(),
        comparisons,
        worst_class: worst(&counts, &by_class),
        baseline: baseline(samples, &counts),
        classes: counts,
        disagreements: (count > 1)
            .then(|| records.iter().filter(|record| record.is_disputed()).count() as u64),
        notes: samples.notes.clone(),
        ..Evaluated::default()
    }
}

/// The ranks that each model can have, and every two models beside each other. Both take a while for many models, and neither waits for
/// the other.
fn verdicts(answers: &Answers, models: usize) -> (Vec<[usize; 2]>, Vec<Compared>) {
    thread::scope(|scope| {
        let ranks = scope.spawn(|| answers.ranks());
        let comparisons = comparisons(answers, models);
        let ranks = ranks.join().unwrap_or_else(|panic| resume_unwind(panic));
        (ranks, comparisons)
    })
}

/// What always giving the most frequent answer gets, where an answer is right or wrong.
fn baseline(samples: &Samples, counts: &BTreeMap<String, u64>) -> Option<Baseline> {
    let (class, count) = counts.iter().max_by_key(|(_, count)| **count)?;
    (samples.metric == "accuracy").then(|| Baseline {
        class: class.clone(),
        score: *count as f64 / samples.records.len().max(1) as f64,
    })
}

/// By model, and class in their order: the mean score.
fn right_by_class(records: &[Scored], classes: &Classes<'_>, models: usize) -> Vec<Vec<f64>> {
    let mut sums = vec![vec![(0.0, 0_usize); classes.names.len()]; models];
    for (record, class) in records.iter().zip(&classes.of) {
        for (model, sums) in sums.iter_mut().enumerate() {
            if let Some((sum, count)) = sums.get_mut(usize::from(*class)) {
                *sum += f64::from(record.score(model));
                *count += 1;
            }
        }
    }
    let means = sums.into_iter().map(|sums| {
        sums.into_iter()
            .map(|(sum, count)| sum / count.max(1) as f64)
            .collect()
    });
    means.collect()
}

/// The class on which all models together are worst.
fn worst(counts: &BTreeMap<String, u64>, by_class: &[Vec<f64>]) -> Option<String> {
    let together = |class: usize| by_class.iter().filter_map(|model| model.get(class)).sum::<f64>();
    let known = counts
        .iter()
        .enumerate()
        .filter(|(_, (_, count))| **count >= WORST_MIN as u64);
    let worst = known.min_by(|(one, _), (other, _)| together(*one).total_cmp(&together(*other)))?;
    let is_perfect = together(worst.0) >= by_class.len() as f64;
    (!is_perfect && counts.len() > 2).then(|| worst.1.0.clone())
}

/// Every two models beside each other, the better one first.
#[must_use]
pub fn comparisons(answers: &Answers, models: usize) -> Vec<Compared> {
    let pairs = (0..models).flat_map(|first| (first + 1..models).map(move |second| (first, second)));
    let compared = pairs.filter_map(|(first, second)| {
        let found = answers.difference(first, second)?;
        let (better, worse, found) = match found.estimate.value < 0.0 {
            true => (second, first, answers.difference(second, first)?),
            false => (first, second, found),
        };
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "positive, and saturates"
        )]
        let needed = found.records_needed.map(|needed| needed.ceil() as u64);
        Some(Compared {
            better: better as u64,
            worse: worse as u64,
            difference: found.estimate.value,
            lo: found.estimate.low,
            hi: found.estimate.high,
            records_needed: needed,
        })
    });
    compared.collect()
}

/// A model's mean score in each slice; nothing in an empty one.
fn slices(samples: &Samples, model: usize) -> BTreeMap<String, Option<f64>> {
    let mean = |slice: usize| {
        let is_in = |record: &&Scored| record.slices.get(slice).copied().unwrap_or_default();
        let scores: Vec<f32> = samples
            .records
            .iter()
            .filter(is_in)
            .map(|record| record.score(model))
            .collect();
        (!scores.is_empty()).then(|| scores.iter().copied().map(f64::from).sum::<f64>() / scores.len() as f64)
    };
    samples
        .slices
        .iter()
        .enumerate()
        .map(|(slice, name)| (name.clone(), mean(slice)))
        .collect()
}

/// How a model answered, where its answers have times or tokens.
fn answering(records: &[Scored], model: usize) -> Option<Answering> {
    let answers = || {
        records
            .iter()
            .filter_map(|record| record.answers.get(model))
            .flatten()
    };
    let mut seconds: Vec<f32> = answers().filter_map(|answer| answer.seconds).collect();
    let middle = seconds.len() / 2;
    let half = (!seconds.is_empty()).then(|| *seconds.select_nth_unstable_by(middle, f32::total_cmp).1);
    let tokens = |of: fn(&Answer) -> Option<u32>| {
        let known = answers().filter_map(of).map(u64::from);
        known.reduce(|sum, count| sum + count)
    };
    let found = Answering {
        half_within: half.map(f64::from),
        tokens_in: tokens(|answer| answer.tokens_in),
        tokens_out: tokens(|answer| answer.tokens_out),
        unread: answers().filter(|answer| answer.is_unread).count() as u64,
        ..Answering::default()
    };
    (found != Answering::default()).then_some(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(at: usize, truth: &str, scores: [f32; 2]) -> Scored {
        let answer = |score| {
            vec![Answer {
                score,
                seconds: Some(at as f32),
                ..Answer::default()
            }]
        };
        Scored {
            id: at.to_string(),
            truth: Some(truth.into()),
            answers: scores.map(answer).into(),
            ..Scored::default()
        }
    }

    #[test]
    fn the_better_model_is_told_with_where_both_are_worst() {
        let truths = ["billing", "refund", "other"];
        let scored = |at: usize| match at % 3 {
            1 => record(at, truths[1], [f32::from(u8::from(at.is_multiple_of(2))), 0.0]),
            class => record(
                at,
                truths[class],
                [1.0, f32::from(u8::from(!at.is_multiple_of(4)))],
            ),
        };
        let samples = Samples {
            models: vec!["a".into(), "b".into()],
            metric: "accuracy".into(),
            records: (0..300).map(scored).collect(),
            ..Samples::default()
        };
        let found = compared("tickets.csv", &samples);
        assert_eq!(
            (found.classes["refund"], found.worst_class.as_deref()),
            (100, Some("refund"))
        );
        assert_eq!((found.models[0].ranks, found.models[1].ranks), ([1, 1], [2, 2]));
        assert_eq!(found.disagreements, Some(100));
        let pair = &found.comparisons[0];
        assert!(
            pair.better == 0 && pair.lo > 0.0 && (pair.difference - 1.0 / 3.0).abs() < 1e-9,
            "{pair:?}"
        );
        assert_eq!(
            found.models[1].answering.as_ref().unwrap().half_within,
            Some(150.0)
        );
    }

    #[test]
    fn answers_that_are_all_different_are_no_classes() {
        let records = (0..9).map(|at| record(at, &at.to_string(), [1.0, 0.5])).collect();
        let samples = Samples {
            models: vec!["a".into(), "b".into()],
            metric: "f1".into(),
            records,
            ..Samples::default()
        };
        let found = compared("questions.csv", &samples);
        assert!(
            found.classes.is_empty() && found.baseline.is_none() && found.worst_class.is_none(),
            "{found:?}"
        );
    }
}
