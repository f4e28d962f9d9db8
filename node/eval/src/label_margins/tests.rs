//! Two models on 200 labelled rows of a file whose 5 other rows are all predicted as the rarer class.

use fieldmark_fl::selection::Cause;
use fieldmark_results::Finding;

use super::*;
use crate::{Answer, Samples, Scored, compared};

/// The first model is correct on 180 rows, and the second on 174 of those.
fn evaluated() -> Evaluated {
    let record = |at: usize| Scored {
        id: at.to_string(),
        answers: [180, 174]
            .map(|correct| {
                vec![Answer {
                    score: f32::from(at < correct),
                    ..Answer::default()
                }]
            })
            .into(),
        ..Scored::default()
    };
    let samples = Samples {
        models: vec!["a".into(), "b".into()],
        metric: "accuracy".into(),
        records: (0..200).map(record).collect(),
        ..Samples::default()
    };
    compared("rows.csv", &samples)
}

fn selective() -> Verdict {
    let mut check = crate::LabelCheck::new(vec!["legit".into(), "fraud".into()]);
    for (class, label, rows) in [(0, Some("legit"), 190), (1, Some("fraud"), 10), (1, None, 5)] {
        (0..rows).for_each(|_| check.add_class(class, &[], label));
    }
    let verdict = check.verdict(1.0, false).unwrap();
    assert!(
        matches!(verdict.cause, Some(Cause::PredictedClass { .. })),
        "{verdict:?}"
    );
    verdict
}

fn widened(sources: Vec<(Verdict, usize)>) -> Evaluated {
    let mut found = evaluated();
    LabelMargins { verdicts: sources }.apply(&mut found);
    found
}

fn lower_bound(found: &Evaluated) -> f64 {
    found.models[0].overall.as_ref().unwrap().lo
}

#[test]
fn intervals_allow_for_any_result_on_a_few_unlabelled_rows_and_ranks_follow() {
    let (plain, found) = (evaluated(), widened(vec![(selective(), 200)]));
    let slack = 5.0 / 200.0;
    assert!((lower_bound(&plain) - lower_bound(&found) - slack).abs() < 1e-9);
    assert!((plain.comparisons[0].lo - found.comparisons[0].lo - slack).abs() < 1e-9);
    assert!((found.comparisons[0].hi - plain.comparisons[0].hi - slack).abs() < 1e-9);
    assert_eq!(found.models[0].score, Some(0.9));
    assert_eq!((plain.models[0].ranks, found.models[0].ranks), ([1, 1], [1, 2]));
    assert_eq!(found.notes, [WIDENED]);
}

#[test]
fn a_source_widens_in_proportion_to_its_records() {
    let found = widened(vec![(selective(), 40), (Verdict::default(), 160)]);
    assert!((lower_bound(&evaluated()) - lower_bound(&found) - 0.2 * 5.0 / 200.0).abs() < 1e-9);
    assert_eq!(widened(vec![(Verdict::default(), 200)]), evaluated());
}

#[test]
fn findings_are_widened_and_must_stay_below_the_overall_score() {
    let finding = |hi| Finding {
        family: "length".into(),
        condition: "long texts".into(),
        share: 0.2,
        is_share_minimum: false,
        metric: "accuracy".into(),
        value: 0.7,
        lo: 0.6,
        hi,
        overall: 0.9,
    };
    let mut found = evaluated();
    found.models[0].findings = vec![finding(0.8), finding(0.89)];
    LabelMargins::of(selective()).apply(&mut found);
    let findings = &found.models[0].findings;
    assert_eq!(findings.len(), 1);
    assert!((findings[0].lo - 0.575).abs() < 1e-9 && (findings[0].hi - 0.825).abs() < 1e-9);
}
