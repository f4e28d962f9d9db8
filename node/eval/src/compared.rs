//! The verdict on per-record results that are held in memory.

use fieldmark_results::{Answering, Evaluated};
use fieldmark_scorers::{ABSOLUTE_ERROR, Target};

use crate::samples::{Answer, Samples, Scored};
use crate::verdict::{Row, Scope, Verdict, is_disputed};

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
        is_disputed((0..self.answers.len()).map(|model| f64::from(self.score(model))))
    }
}

/// The verdict on models that were evaluated on the same records.
#[must_use]
pub fn compared(dataset: &str, samples: &Samples) -> Evaluated {
    let mut verdict = Verdict::new(Scope {
        metric: samples.metric.clone(),
        models: samples.models.clone(),
        slices: samples.slices.clone(),
        has_classes: false,
    })
    .weighted_by(samples.weight_column.as_deref());
    let is_regression = samples.metric == ABSOLUTE_ERROR.name;
    let (mut previous, mut scores, mut slices) = (None, Vec::new(), Vec::new());
    for record in &samples.records {
        // Rows of one record follow one another, and are not independent.
        let key = (&record.id, record.person);
        if previous.replace(key) != Some(key) {
            verdict.begin_record_of(record.person);
        }
        record.weight.into_iter().for_each(|weight| verdict.weigh(weight));
        scores.clear();
        scores.extend((0..samples.models.len()).map(|model| f64::from(record.score(model))));
        slices.clear();
        slices.extend(
            (0..)
                .zip(&record.slices)
                .filter_map(|(at, is_in)| is_in.then_some(at)),
        );
        let target = record.truth.as_deref().and_then(|truth| match is_regression {
            true => truth.parse().ok().map(Target::Value),
            false => Some(Target::Text(truth)),
        });
        verdict.add(&Row {
            target,
            slices: &slices,
            is_generated: false,
            scores: &scores,
        });
        for (model, answers) in record.answers.iter().enumerate() {
            verdict.predicted(model, answers.first().and_then(|answer| answer.read.as_deref()));
        }
    }
    let mut found = verdict.finish(dataset);
    if samples.records.iter().all(|record| record.view.is_none()) {
        found.records = samples.records.len() as u64;
    }
    for (at, model) in found.models.iter_mut().enumerate() {
        model
            .overall
            .iter_mut()
            .for_each(|overall| overall.records = found.records);
        model.answering = answering(&samples.records, at);
    }
    // Packaged models that ran first may have left the same note.
    found.notes.retain(|note| !samples.notes.contains(note));
    found.notes.splice(0..0, samples.notes.iter().cloned());
    found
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
        truncated: answers().filter(|answer| answer.is_truncated).count() as u64,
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
    fn a_model_that_predicts_one_class_for_nearly_everything_is_named() {
        let scored = |at: usize| {
            let truth = if at.is_multiple_of(10) { "fraud" } else { "fine" };
            let answer = |read: &str| Answer {
                score: f32::from(read == truth),
                read: Some(read.into()),
                ..Answer::default()
            };
            Scored {
                answers: vec![vec![answer("fine")], vec![answer(truth)]],
                ..record(at, truth, [0.0; 2])
            }
        };
        let samples = Samples {
            models: vec!["constant".into(), "perfect".into()],
            metric: "accuracy".into(),
            records: (0..100).map(scored).collect(),
            ..Samples::default()
        };
        let notes = compared("payments.csv", &samples).notes;
        assert!(
            matches!(notes.as_slice(), [note] if note.contains("constant predicts 'fine' for 100%")),
            "{notes:?}"
        );
    }

    #[test]
    fn absolute_errors_give_r_squared() {
        // scikit-learn: r2_score([3, -0.5, 2, 7], [2.5, 0.0, 2, 8])
        let rows = [("3", 0.5), ("-0.5", 0.5), ("2", 0.0), ("7", 1.0)]
            .into_iter()
            .enumerate();
        let samples = Samples {
            models: vec!["a".into(), "b".into()],
            metric: "absolute_error".into(),
            records: rows
                .map(|(at, (truth, error))| record(at, truth, [error, 0.0]))
                .collect(),
            ..Samples::default()
        };
        let model = &compared("prices.csv", &samples).models[0];
        let overall = model.overall.as_ref().unwrap();
        assert!(
            overall.metric == "r2" && (overall.value - 0.948_608_137).abs() < 1e-9,
            "{overall:?}"
        );
        assert_eq!(model.mean_absolute_error, Some(0.5));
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
