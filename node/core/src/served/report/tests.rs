//! The local report, on predictions whose scores are known.

use fieldmark_protocol::ServedId;

use super::*;
use crate::served::traffic::Usage;
use crate::served::{Keeping, Rating, Truth};

const DAY_MS: u64 = 24 * HOUR_MS;

fn model() -> ServedModel {
    ServedModel {
        id: fieldmark_protocol::RecordId::new([1; 32]),
        name: "triage".into(),
        version: "1.0.0".into(),
        labels: vec!["bug".into(), "refund".into()],
        manifest: None,
        output: Default::default(),
        kind: None,
        variant_of: None,
        positive: None,
    }
}

fn served(at_ms: u64, answer: &str, label: Option<&str>) -> Prediction {
    Prediction {
        answer: answer.into(),
        is_unanswered: answer.is_empty(),
        truth: label.map(|label| Truth {
            label: label.into(),
            at_ms,
            local: false,
            by_position: false,
            is_mark: false,
        }),
        ..Prediction::unanswered(ServedId::new([0; 16]), &model(), at_ms)
    }
}

fn report(predictions: impl IntoIterator<Item = Prediction>) -> ModelTraffic {
    let mut report = Report::of(&model());
    predictions.into_iter().for_each(|kept| report.add(&kept));
    let calibration = CalibrationDrift {
        records: 0,
        error: 0.0,
        statistic: None,
        threshold: None,
        drifted: false,
    };
    report.finish(&model(), calibration, Vec::new(), Assessment::default())
}

#[test]
fn failed_requests_are_incorrect_and_local_labels_are_left_out() {
    let mut local = served(0, "bug", Some("refund"));
    local.truth.as_mut().unwrap().local = true;
    let groups = [
        (served(0, "bug", Some("bug")), 80),
        (served(0, "bug", Some("refund")), 15),
        (served(0, "", Some("bug")), 5),
    ];
    let groups = groups
        .into_iter()
        .chain([(served(0, "bug", None), 70), (local, 30)]);
    let overall = report(groups.flat_map(|(kept, count)| vec![kept; count])).overall;
    assert_eq!(
        (overall.requests, overall.labelled, overall.failed),
        (200, 100, 5)
    );
    // Wilson's interval of 80 in 100.
    let accuracy = overall.accuracy.unwrap();
    for (found, expected) in [
        (accuracy.value, 0.8),
        (accuracy.lo, 0.7112),
        (accuracy.hi, 0.8666),
        (overall.coverage, 0.5),
    ] {
        assert!((found - expected).abs() < 1e-4, "{found} {expected}");
    }
    assert_eq!(overall.satisfaction, None);
}

#[test]
fn satisfaction_is_the_mean_rating() {
    let rated = |satisfaction| Prediction {
        rating: Some(Rating {
            satisfaction,
            at_ms: 0,
        }),
        ..served(0, "bug", None)
    };
    let overall = report([0.25, 0.75, 1.0, 1.0].map(rated)).overall;
    let found = overall.satisfaction.unwrap();
    assert!(
        (found.value - 0.75).abs() < 1e-9 && found.lo < 0.75 && found.hi > 0.75,
        "{found:?}"
    );
    assert_eq!((overall.rated, overall.accuracy), (4, None));
}

#[test]
fn periods_are_bounded_and_do_not_depend_on_the_order() {
    let hourly = |hour: u64| {
        served(
            hour * 3_600_000,
            "bug",
            Some(if hour < 360 { "bug" } else { "refund" }),
        )
    };
    let found = report((0..720).map(hourly));
    assert_eq!((found.period_seconds, found.periods.len()), (86_400, 30));
    assert!(found.periods.iter().all(|period| period.scores.requests == 24));
    assert!(found.periods[14].scores.accuracy.unwrap().value > 0.99);
    assert!(found.periods[15].scores.accuracy.unwrap().value < 0.01);
    assert_eq!(found, report((0..720).map(|at| hourly(at * 77 % 720))));
    assert_eq!(
        report([0, u64::MAX].map(|at_ms| served(at_ms, "bug", None)))
            .periods
            .len(),
        2
    );
}

#[test]
fn slices_are_bounded_and_add_up() {
    let sliced = |slice: String| Prediction {
        slice: Some(slice),
        ..served(0, "bug", Some("bug"))
    };
    let names = ["North", "north"]
        .map(str::to_owned)
        .into_iter()
        .chain((0..2_000).map(|at| format!("user-{at}")));
    let found = report(names.map(sliced).chain([served(0, "bug", None)]));
    assert_eq!(
        (found.slices[0].name.as_str(), found.slices[0].scores.requests),
        ("north", 2)
    );
    assert_eq!(
        (found.slices.len(), found.other_slices.unwrap().requests),
        (ROWS_MAX, 2_003 - 33)
    );
    assert_eq!(report([served(0, "bug", None)]).other_slices, None);
}

#[test]
fn labels_that_are_not_classes_are_counted_and_not_scored() {
    let labels = [Some("bug"), Some("refund"), Some("spam"), Some("spam"), None];
    let found = report(labels.map(|label| served(0, "bug", label)));
    assert_eq!((found.unknown_labels, found.overall.labelled), (2, 4));
    assert_eq!(found.overall.accuracy.unwrap().value, 0.5);
}

#[test]
fn a_drop_is_flagged_while_the_latest_interval_is_below_the_earlier_one() {
    // By day: the number of correct predictions, and of all.
    let since = |days: &[(u64, u64)]| {
        let day = |(day, &(correct, all)): (u64, &(u64, u64))| {
            (0..all).map(move |at| {
                served(
                    day * DAY_MS,
                    "bug",
                    Some(if at < correct { "bug" } else { "refund" }),
                )
            })
        };
        let found = report(
            (0..)
                .zip(days)
                .flat_map(day)
                .chain([served(9 * DAY_MS, "bug", None)]),
        );
        assert_eq!(found.satisfaction_drop, None);
        found.accuracy_drop.map(|drop| drop.since_ms / DAY_MS)
    };
    assert_eq!(since(&[(120, 120), (26, 75)]), Some(1));
    assert_eq!(since(&[(120, 120), (26, 75), (1, 1)]), Some(1));
    assert_eq!(since(&[(120, 120), (26, 75), (120, 120)]), None);
    assert_eq!(since(&[(90, 100), (85, 100)]), None);
    assert_eq!(since(&[(26, 75), (120, 120)]), None);
    assert_eq!(since(&[(26, 75)]), None);
}

#[test]
fn every_loss_has_its_advice() {
    let mut totals = Usage::default();
    assert!(storage(&totals, &Keeping::default(), &[]).warnings.is_empty());
    (totals.dropped, totals.displaced) = (3, 7);
    let found = storage(&totals, &Keeping::default(), &[]);
    assert_eq!((found.days, found.warnings.len()), (30, 2));
    assert!(found.warnings[1].contains(": 7; raise serving.bytes_max"));
}

#[test]
fn a_person_with_many_requests_counts_once_in_the_mean_over_persons() {
    let of = |person: Option<u8>, label: &str| Prediction {
        person: person.map(|person| PersonId::new([person; 16])),
        ..served(0, "bug", Some(label))
    };
    let mut requests = vec![of(Some(0), "refund"); 80];
    requests.extend(
        (1..20)
            .map(|person| of(Some(person), "bug"))
            .chain([of(None, "bug")]),
    );
    let found = report(requests);
    let (accuracy, persons) = (found.overall.accuracy.unwrap(), found.persons.unwrap());
    assert!(accuracy.value == 0.2 && accuracy.hi > 0.95, "{accuracy:?}");
    assert_eq!((persons.count, persons.requests_without_person), (20, 1));
    assert_eq!(persons.accuracy.unwrap().value, 0.95);
    assert_eq!(report([of(None, "bug")]).persons, None);
}
