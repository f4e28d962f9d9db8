//! Results that must not depend on the order of the rows, or on how many a person has.

use super::*;
use crate::registry::{AUROC, BALANCED_ACCURACY, BRIER, F1, LOG_LOSS};

fn empty(metric: &'static Definition) -> Tally {
    let setting = Setting {
        kind: Kind::Class,
        classes: 2,
        positive: Some(1),
        ..Setting::default()
    };
    Tally::new(setting, [metric], 2)
}

fn row(number: u16) -> [Observation; 2] {
    let truth = u16::from(number.is_multiple_of(5));
    [13, 17].map(|period| {
        let logit = f32::from(number % period + 5 * truth) / 4.0 - 2.6;
        Observation::of_logits(&[0.0, logit], truth, Some(u16::from(logit > 0.0)), Some(1))
    })
}

fn filled(mut tally: Tally, numbers: impl Iterator<Item = u16>) -> Tally {
    for number in numbers {
        tally.begin_record();
        tally.add(&row(number));
    }
    tally
}

fn assert_equal(one: &Comparison, other: &Comparison) {
    for model in 0..2 {
        let [a, b] = [one, other].map(|own| own.estimate(model).unwrap());
        let distance = (a.value - b.value).abs() + (a.low - b.low).abs() + (a.high - b.high).abs();
        assert!(distance < 1e-7, "{}: {a:?}, {b:?}", one.layout.metric.name);
    }
}

#[test]
fn the_order_of_rows_changes_no_interval() {
    for (metric, rows) in [(&BALANCED_ACCURACY, 3_000), (&BRIER, 20_000), (&LOG_LOSS, 20_000)] {
        assert_equal(
            &filled(empty(metric).ungrouped(), 0..rows).compare(metric),
            &filled(empty(metric).ungrouped(), (0..rows).rev()).compare(metric),
        );
    }
}

#[test]
fn merged_records_are_in_their_usual_groups() {
    let metric = &BALANCED_ACCURACY;
    assert_equal(
        &filled(empty(metric).ungrouped(), 0..20_000).compare(metric),
        &filled(empty(metric), 0..20_000).compare(metric),
    );
}

#[test]
fn repeating_the_rows_of_a_person_changes_nothing() {
    for metric in [&AUROC, &BALANCED_ACCURACY, &BRIER, &F1] {
        let mut persons = PerPerson::new(empty(metric).ungrouped());
        for number in (0..300_u16).chain(0..70).chain(20..31) {
            persons.add(PersonId::new(u128::from(number).to_be_bytes()), &row(number));
        }
        assert_equal(
            &persons.compare(metric),
            &filled(empty(metric), 0..300).compare(metric),
        );
    }
}
