//! The analysis of results in memory, against values worked out by hand or with scikit-learn.

use fieldmark_results::Sample;

use super::*;

mod simulated;

fn compared(name: &str, samples: &Samples) -> Evaluated {
    let info = RunInfo {
        dataset: name.to_owned(),
        models: model_infos(samples),
        ..RunInfo::default()
    };
    analyse(&mut samples.clone(), &MetricOptions::default(), None, info).unwrap()
}

fn warnings(found: &Evaluated) -> Vec<String> {
    found
        .conclusion
        .warnings
        .iter()
        .map(ToString::to_string)
        .collect()
}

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
    let notes = warnings(&compared("payments.csv", &samples));
    assert!(
        matches!(notes.as_slice(), [imbalance, note] if imbalance.contains("imbalanced") && note.contains("constant predicts 'fine' for 100%")),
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

fn samples(metric: &str, rows: &[(&str, [f32; 2], f64)]) -> Samples {
    let record = |(at, (truth, scores, weight)): (usize, &(&str, [f32; 2], f64))| Scored {
        id: at.to_string(),
        truth: Some((*truth).into()),
        weight: Some(*weight),
        slices: vec![at % 2 == 0],
        answers: scores
            .map(|score| {
                vec![Answer {
                    score,
                    ..Answer::default()
                }]
            })
            .into(),
        ..Scored::default()
    };
    Samples {
        models: vec!["a".into(), "b".into()],
        metric: metric.into(),
        slices: vec!["even".into()],
        sample: Sample {
            weight_column: Some("w".into()),
            ..Sample::default()
        },
        records: rows.iter().enumerate().map(record).collect(),
        ..Samples::default()
    }
}

#[test]
fn weights_decide_accuracy_the_baseline_and_the_winner() {
    let groups = [
        (("yes", [1.0, 0.0], 1.0), 400),
        (("no", [0.0, 1.0], 50.0), 60),
        (("no", [1.0, 1.0], 50.0), 240),
        (("other", [0.0, 0.0], 0.0), 10),
    ];
    let rows = Vec::from_iter(groups.into_iter().flat_map(|(row, count)| vec![row; count]));
    let found = compared("d.csv", &samples("accuracy", &rows));
    let (model, baseline) = (&found.models[0], found.baseline.as_ref().unwrap());
    let weighting = found.weighting.as_ref().unwrap();
    for (value, expected) in [
        (model.overall.as_ref().unwrap().value, 12_400.0 / 15_400.0),
        (model.slices["even"].unwrap(), 12_400.0 / 15_400.0),
        (model.balanced.unwrap(), 0.9),
        (baseline.score, 15_000.0 / 15_400.0),
        (found.comparisons[0].difference, 2_600.0 / 15_400.0),
        (weighting.effective_records, 15_400.0 * 15_400.0 / 750_400.0),
    ] {
        assert!((value - expected).abs() < 1e-9, "{value} {expected}");
    }
    assert_eq!(
        (baseline.class.as_str(), weighting.zero_weight_records),
        ("no", 10)
    );
    assert_eq!((model.ranks, found.comparisons[0].better), ([2, 2], 1));
}

#[test]
fn the_warning_of_a_nearly_constant_model_uses_weighted_shares() {
    let notes = |groups: [(&str, &str, f64, usize); 3]| {
        let rows = groups
            .into_iter()
            .flat_map(|(truth, read, weight, count)| vec![(truth, read, weight); count]);
        let rows = Vec::from_iter(rows);
        let scored = rows
            .iter()
            .map(|&(truth, read, weight)| (truth, [f32::from(truth == read), 1.0], weight));
        let mut samples = samples("accuracy", &Vec::from_iter(scored));
        for (record, (_, read, _)) in samples.records.iter_mut().zip(rows) {
            record.answers[0][0].read = Some(read.into());
        }
        Vec::from_iter(
            warnings(&compared("d.csv", &samples))
                .into_iter()
                .filter(|text| text.contains(" predicts ")),
        )
    };
    // By weight, "yes" is 2% of the predictions and 4% of the labels.
    let found = notes([
        ("yes", "yes", 100.0, 2),
        ("yes", "no", 2.0, 100),
        ("no", "no", 96.0, 100),
    ]);
    assert!(found.is_empty(), "{found:?}");
    // By weight, "no" is 9,900 of 10,000 predictions and 6,000 labels.
    let found = notes([
        ("yes", "yes", 1.0, 100),
        ("yes", "no", 78.0, 50),
        ("no", "no", 120.0, 50),
    ]);
    let expected = "a predicts 'no' for 99% of the weighted records, but only 60% have that label";
    assert!(found.iter().any(|note| note.contains(expected)), "{found:?}");
}

#[test]
fn weighted_errors_are_those_of_scikit_learn() {
    // r2_score([3, -0.5, 2, 7, 9], [2.5, 0, 2, 8, 0], sample_weight=[1, 2, 3, 4, 0]) and its siblings.
    let rows = [
        ("3", 0.5, 1.0),
        ("-0.5", 0.5, 2.0),
        ("2", 0.0, 3.0),
        ("7", 1.0, 4.0),
        ("9", 9.0, 0.0),
    ];
    let rows = rows.map(|(truth, error, weight)| (truth, [error, 0.0], weight));
    let model = &compared("d.csv", &samples("absolute_error", &rows)).models[0];
    for (value, expected) in [
        (model.overall.as_ref().unwrap().value, 0.945_961_319_681_456),
        (model.mean_absolute_error.unwrap(), 0.55),
        (model.root_mean_squared_error.unwrap(), 0.689_202_437_604_511),
    ] {
        assert!((value - expected).abs() < 1e-9, "{value} {expected}");
    }
}
