//! Behaviour of judging: what a task's owner and a dataset's owner would notice.

use std::collections::BTreeMap;

use fieldmark_node_data::View;
use fieldmark_prediction::{Classification, Named};
use fieldmark_protocol::task::{Statistic, TargetRange};

use super::*;

fn source(target: Target, slices: &[&str]) -> Source {
    let view = |slice: &&str| ((*slice).to_owned().into(), View::Numbers(vec![0.5]));
    Source {
        person: None,
        record_id: "r1".to_owned(),
        target,
        group: Some("south".to_owned()),
        attributes: BTreeMap::new(),
        views: slices.iter().map(view).collect(),
    }
}

fn own(labels: &[&str]) -> Vec<String> {
    labels.iter().map(|label| (*label).to_owned()).collect()
}

fn scores(classes: &[String], logits: &[f32]) -> Prediction {
    Prediction::Class(
        classes.into(),
        Classification {
            logits: logits.into(),
            named: None,
        },
    )
}

fn classes() -> Extra {
    Extra {
        collected: [Statistic::Confusion, Statistic::GroupConfusion].into(),
        classes: vec!["no".to_owned(), "yes".to_owned()],
        positive: Some(1),
        groups: vec!["north".to_owned(), "south".to_owned()],
        ..Extra::default()
    }
}

#[test]
fn answers_are_counted_in_the_task_s_order_of_classes() {
    let (extra, slices) = (classes(), ["clean".to_owned()]);
    let question = Question::new(&slices, &extra);
    let model = own(&["yes", "no"]);
    question.fits(&model).unwrap();
    let source = source(Target::Class("yes".to_owned()), &["clean"]);
    let view = question
        .view(&source.target, &scores(&model, &[3.0, 1.0]))
        .unwrap();
    assert!(view.correct && view.flagged && view.answer == Some(1) && view.positive > 0.8);
    let outcome = question.outcome(&source, &[Some(view)], &[]).unwrap();
    let details = outcome.details.unwrap();
    assert_eq!(
        (details.class, details.positive, details.group),
        (Some(1), Some(true), Some(1))
    );
    assert!(
        question
            .view(&source.target, &scores(&model, &[f32::NAN, 0.0]))
            .is_err()
    );
}

#[test]
fn the_class_that_a_model_names_is_its_answer_however_likely() {
    let (extra, slices) = (classes(), ["clean".to_owned()]);
    let question = Question::new(&slices, &extra);
    let source = source(Target::Class("yes".to_owned()), &["clean"]);
    let said = |named| {
        let logits = vec![3.0, 1.0].into();
        let said = Prediction::Class(
            own(&["yes", "no"]).into(),
            Classification {
                logits,
                named: Some(named),
            },
        );
        question.view(&source.target, &said).unwrap()
    };
    let other = said(Named::Class(1));
    assert!(!other.correct && other.answer == Some(0) && other.positive > 0.8);
    assert_eq!(said(Named::Other).answer, None);
}

#[test]
fn a_release_with_other_classes_is_refused() {
    let (extra, slices) = (classes(), []);
    let question = Question::new(&slices, &extra);
    let error = question.fits(&own(&["yes", "no", "maybe"])).unwrap_err();
    assert!(error.contains("must be the same"), "{error}");
}

#[test]
fn a_label_outside_the_task_s_classes_counts_as_wrong_for_its_record_alone() {
    let (extra, slices) = (classes(), ["clean".to_owned()]);
    let question = Question::new(&slices, &extra);
    let source = source(Target::Class("maybe".to_owned()), &["clean"]);
    let view = question
        .view(&source.target, &scores(&own(&["no", "yes"]), &[1.0, 2.0]))
        .unwrap();
    assert!(!view.correct);
    let details = question
        .outcome(&source, &[Some(view)], &[])
        .unwrap()
        .details
        .unwrap();
    assert_eq!((details.class, details.positive), (None, None));
}

#[test]
fn a_record_without_any_view_does_not_count() {
    let (extra, slices) = (classes(), ["clean".to_owned(), "blur".to_owned()]);
    let question = Question::new(&slices, &extra);
    let source = source(Target::Class("yes".to_owned()), &["clean"]);
    assert_eq!(question.outcome(&source, &[None, None], &[]), None);
    let unanswered = Some(question.unanswered(&source));
    assert!(question.outcome(&source, &[unanswered, None], &[]).is_some());
}

#[test]
fn a_number_is_judged_within_the_declared_range() {
    let extra = Extra {
        score: ScoreKind::Closeness,
        collected: [Statistic::Regression].into(),
        target_range: Some(TargetRange {
            low_micro: 0,
            high_micro: 20_000_000,
        }),
        ..Extra::default()
    };
    let slices = ["clean".to_owned()];
    let question = Question::new(&slices, &extra);
    let source = source(Target::Value(5.0), &["clean"]);
    let view = question.view(&source.target, &Prediction::Value(15.0)).unwrap();
    assert_eq!((view.error, view.place), (0.5, 0.75));
    let outcome = question.outcome(&source, &[Some(view)], &[]).unwrap();
    assert_eq!(outcome.details.unwrap().target, Some(0.25));
}

#[test]
fn a_preference_is_between_two_named_models() {
    let extra = Extra {
        score: ScoreKind::Preference,
        collected: [Statistic::Wins].into(),
        ..Extra::default()
    };
    let slices = ["all".to_owned()];
    let question = Question::new(&slices, &extra);
    let models = ["one@1.0.0", "two@1.0.0"].map(str::to_owned);
    let mut source = source(Target::Preference(Preference::B), &["all"]);
    source.attributes = BTreeMap::from([
        ("a".to_owned(), "two@1.0.0".to_owned()),
        ("b".to_owned(), "one".to_owned()),
    ]);
    let outcome = question.outcome(&source, &[], &models).unwrap();
    let expected = Preferred {
        first: 1,
        second: 0,
        winner: Some(0),
    };
    assert_eq!(outcome.details.unwrap().preferred, Some(expected));
    source.attributes.insert("b".to_owned(), "three".to_owned());
    let outcome = question.outcome(&source, &[], &models).unwrap();
    assert_eq!(outcome.details.unwrap().preferred, None);
}

#[test]
fn a_number_without_a_declared_range_is_not_measured() {
    let (extra, slices) = (
        Extra {
            score: ScoreKind::Closeness,
            ..Extra::default()
        },
        ["clean".to_owned()],
    );
    let question = Question::new(&slices, &extra);
    assert!(
        question
            .view(&Target::Value(2.0), &Prediction::Value(902.0))
            .is_err()
    );
}

#[test]
fn texts_are_normalised_and_a_tie_goes_to_the_first_class_of_the_model() {
    let slices = ["clean".to_owned()];
    let correct = |extra: &Extra, truth: &str, said: &Prediction| {
        let view = Question::new(&slices, extra).view(&Target::Class(truth.to_owned()), said);
        view.unwrap().correct
    };
    assert!(correct(
        &Extra::default(),
        "Paris",
        &Prediction::Text("paris".to_owned())
    ));
    assert!(correct(
        &classes(),
        "yes",
        &scores(&own(&["yes", "no"]), &[0.5, 0.5])
    ));
}

#[test]
fn free_text_is_compared_with_its_own_truth() {
    let (extra, slices) = (Extra::default(), ["clean".to_owned()]);
    let question = Question::new(&slices, &extra);
    let view = |truth: &str| {
        let (truth, said) = (
            Target::Class(truth.to_owned()),
            Prediction::Text("Paris".to_owned()),
        );
        question.view(&truth, &said).unwrap()
    };
    assert_eq!(
        ["Paris", "Lyon", ""].map(|truth| view(truth).correct),
        [true, false, false]
    );
    assert!(view("Paris").quality > view("Lyon").quality);
}
