//! What one person with many rows can change in everything that a node reports, and what they are charged for it.

mod hospital;

use std::cell::Cell;
use std::collections::BTreeSet;

use fieldmark_ledger::tasks;
use fieldmark_node_core::privacy::persons::Population;
use fieldmark_node_core::privacy::spending;
use fieldmark_node_core::series::contributor;
use fieldmark_protocol::PersonId;
use fieldmark_protocol::aggregation::BatchId;
use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};

use self::hospital::{Hospital, POPULATION, Row, person};
use super::{EPSILON, EPSILON_CEILING, empirical_epsilon};

/// The person whom one of two neighbouring histories lacks.
const ADDED: u32 = 99;
/// Other persons, each of whom has a row in every dataset whose number divides theirs.
const OTHERS: u32 = 8;
const DATASETS: usize = 3;
/// Requests are served every so many seconds.
const STEP_S: u64 = 20;
const STEPS: usize = 12;

/// Everything that happens at a hospital.
#[derive(Debug, Clone)]
struct History {
    /// The budget of each person. A task costs 1/16 in ρ, or more if it samples; ε = 4 is ρ ≈ 0.31.
    epsilon: f64,
    /// Each row with its place: a dataset, or after those a step of the traffic.
    rows: Vec<(usize, Row)>,
    /// The dataset and the `records_max` of the challenge of every other step.
    challenges: Vec<(usize, u32)>,
    /// The `records_max` and the windows per person of the feedback series.
    series: (u32, u32),
}

fn histories() -> impl Strategy<Value = History> {
    let rows = |persons: std::ops::Range<u32>, count| {
        prop::collection::vec((0..DATASETS + STEPS, (persons, 0.0f32..1.0)), count)
    };
    let added = prop_oneof![rows(ADDED..ADDED + 1, 1..=12), rows(ADDED..ADDED + 1, 1..=500)];
    let challenges = prop::collection::vec((0..DATASETS, prop_oneof![1u32..5, Just(20)]), STEPS / 2);
    let all = (rows(0..OTHERS, 20..=80), added)
        .prop_flat_map(|(others, added)| Just([others, added].concat()).prop_shuffle());
    (3.5..6.0, all, challenges, (1u32..5, 1u32..4)).prop_map(|(epsilon, rows, challenges, series)| History {
        epsilon,
        rows,
        challenges,
        series,
    })
}

impl History {
    /// Runs it with or without the added person, and kills the node after some steps.
    fn run(&self, has_added: bool, kills: &[usize]) -> Hospital {
        let at = |place: usize| {
            let rows = self
                .rows
                .iter()
                .enumerate()
                .filter(|(_, (at, row))| *at == place && (has_added || row.0 != ADDED));
            Vec::from_iter(rows.map(|(id, (_, row))| (id, *row)))
        };
        let mut hospital = Hospital::open();
        for (dataset, divisor) in (0..DATASETS).zip(1..) {
            let regulars = (0..OTHERS).step_by(divisor).map(|other| (other, 0.75));
            let rows = Vec::from_iter(at(dataset).into_iter().map(|(_, row)| row).chain(regulars));
            hospital.add(&format!("d{dataset}"), &rows, Some(10), self.epsilon);
        }
        hospital.enrol(self.series.0, self.series.1);
        hospital.kills = kills.to_vec();
        for (step, second) in (0..STEPS).zip((1..).map(|step| step * STEP_S)) {
            hospital.until(second);
            hospital.serve(&at(DATASETS + step));
            if let Some((dataset, records_max)) = self.challenges.get(step / 2).filter(|_| step % 2 == 0) {
                hospital.join(&format!("c{step}"), *records_max, &format!("d{dataset}"));
            }
        }
        hospital.until(340);
        hospital
    }
}

/// The ρ that the ledger has charged a person for a report.
fn charged(hospital: &Hospital, batch: BatchId, person: PersonId) -> f64 {
    let store = hospital.store();
    let (own, view) = (
        contributor::kept(store, batch).unwrap().unwrap(),
        tasks::task(store, &batch.task).unwrap().unwrap(),
    );
    // Far in the future, no hold counts any more.
    let population = Population::named(store, POPULATION, u64::MAX).unwrap().unwrap();
    let is_member = population
        .gate(own.admission.unwrap())
        .unwrap()
        .members(store, &[person], false)
        .unwrap()
        == [true];
    f64::from(u8::from(is_member)) * contributor::cost(&view, own.is_sampled).unwrap().value()
}

/// Everyone in a report is there once and has paid for it, and nobody has paid more than the limit or than `budget` shows.
fn check_charges(hospital: &Hospital) {
    for (batch, report) in &hospital.reports {
        assert_eq!(BTreeSet::from_iter(&report.persons).len(), report.persons.len());
        assert!(
            report
                .persons
                .iter()
                .all(|person| charged(hospital, *batch, *person) > 0.0),
            "{report:?}"
        );
    }
    let shown = spending::with_persons(hospital.store(), hospital.now)
        .unwrap()
        .remove(0);
    for number in (0..OTHERS).chain([ADDED]) {
        let total: f64 = hospital
            .reports
            .keys()
            .map(|batch| charged(hospital, *batch, person(number)))
            .sum();
        assert!(
            total <= shown.rho_limit - shown.rho_remaining + 1e-9,
            "{total} {shown:?}"
        );
    }
}

#[test]
fn over_a_whole_history_a_person_changes_no_more_than_they_are_charged() {
    // How often the added person displaced another, was left out for their budget, and changed a window.
    let seen = Cell::new([0; 3]);
    let mut runner = TestRunner::new_with_rng(Config::with_cases(24), TestRunner::deterministic().new_rng());
    let checked = runner.run(&histories(), |history| {
        let (with, without) = (history.run(true, &[]), history.run(false, &[]));
        check_charges(&with);
        prop_assert_eq!(with.reports.len(), STEPS / 2 + 4);
        prop_assert!(
            with.reports.keys().eq(without.reports.keys()),
            "the person changes which reports are made"
        );
        for ((batch, with_them), other) in with.reports.iter().zip(without.reports.values()) {
            let distance: i128 = with_them
                .sums
                .iter()
                .zip(&other.sums)
                .map(|(a, b)| (a - b) * (a - b))
                .sum();
            let loss = distance as f64 / (2.0 * with_them.task.privacy.sigma_squared as f64);
            let paid = charged(&with, *batch, person(ADDED));
            prop_assert!(
                loss <= paid + 1e-12,
                "{} loses {loss} and costs {paid}",
                with_them.task.name
            );
            let times = [&with, &without].map(|one| {
                contributor::kept(one.store(), *batch)
                    .unwrap()
                    .unwrap()
                    .schedule
                    .leaves_at_ms
            });
            prop_assert_eq!(times[0], times[1]);
            let is_window = with_them.task.recurrence.is_some();
            let is_in_every_dataset = (0..DATASETS).all(|at| {
                history
                    .rows
                    .iter()
                    .any(|(place, row)| (*place, row.0) == (at, ADDED))
            });
            let events = [
                other
                    .persons
                    .iter()
                    .any(|person| !with_them.persons.contains(person)),
                !is_window && is_in_every_dataset && paid <= 0.0,
                is_window && loss > 0.0,
            ];
            seen.set(std::array::from_fn(|at| seen.get()[at] + usize::from(events[at])));
        }
        Ok(())
    });
    checked.unwrap();
    assert!(seen.get().iter().all(|count| *count >= 3), "{seen:?}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn a_kill_after_any_step_under_counts_nobody(history in histories(), kills in prop::collection::vec(12usize..400, 1..40)) {
        let hospital = history.run(true, &kills);
        prop_assert!(!hospital.reports.is_empty());
        check_charges(&hospital);
    }
}

#[test]
fn the_audit_finds_a_person_with_forty_rows_unless_persons_are_bounded() {
    let found = |persons_max: Option<u64>| {
        let [with, without] = [40, 0].map(|rows| {
            let rows = Vec::from_iter(
                (100..500)
                    .map(|other| (other, 0.75))
                    .chain(std::iter::repeat_n((ADDED, 0.75), rows)),
            );
            let mut hospital = Hospital::open();
            hospital.add("visits", &rows, persons_max, 4.0);
            hospital.join("triage", 500, "visits");
            hospital.until(60);
            hospital.reports.into_values().next().unwrap()
        });
        assert_ne!(with.sums, without.sums);
        empirical_epsilon(&with.sums, &without.sums, with.task.privacy.l2_squared)
    };
    let (open, guarded) = (found(None), found(Some(500)));
    println!("a person with 40 rows: per record {open:.2}, per person {guarded:.2}");
    assert!(
        open > EPSILON_CEILING && guarded <= EPSILON,
        "{open} and {guarded}"
    );
}
