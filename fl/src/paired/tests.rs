//! Intervals against other ways to find them, and what a reader would notice.

use super::*;

fn close(found: f64, expected: f64) {
    assert!((found - expected).abs() < 1e-6, "{found} against {expected}");
}

/// Two models on `n` records: so many right for the first alone, for the second alone, and for both.
fn pair(first: usize, second: usize, both: usize, n: usize) -> Answers {
    let mut answers = Answers::of_classes(2);
    for record in 0..n {
        answers.begin_record();
        let (a, b) = match record {
            at if at < first => (true, false),
            at if at < first + second => (false, true),
            at => (at < first + second + both, at < first + second + both),
        };
        answers.class(u16::from(record % 2 == 0), [a, b]);
    }
    answers
}

#[test]
fn differences_have_the_interval_that_the_likelihood_gives() {
    // From a numerical search for the likeliest rates at each difference.
    for ((first, second, n), (low, high)) in [
        ((7, 3, 50), (-0.050_153_396, 0.215_905_348)),
        ((12, 4, 60), (0.002_930_286, 0.266_892_924)),
        ((1, 9, 14), (-0.806_782_625, -0.144_544_439)),
        ((25, 10, 480), (0.007_494_472, 0.057_425_985)),
        ((0, 0, 100), (-0.036_993_498, 0.036_993_498)),
    ] {
        let found = pair(first, second, 2, n).difference(0, 1).unwrap();
        close(found.estimate.low, low);
        close(found.estimate.high, high);
    }
}

#[test]
fn scores_have_the_usual_intervals() {
    let score = pair(437, 0, 0, 480).score(0).unwrap();
    close(score.value, 437.0 / 480.0);
    close(score.low, 0.881_503_753);
    close(score.high, 0.932_812_574);
    let perfect = pair(0, 0, 40, 40).score(0).unwrap();
    assert!(
        perfect.high == 1.0 && (0.9..0.95).contains(&perfect.low),
        "{perfect:?}"
    );
}

#[test]
fn rows_of_one_source_count_as_little_as_they_say() {
    // The same records once, and with four equal rows each.
    let (once, mut four) = (pair(20, 8, 60, 100), Answers::of_classes(2));
    for record in 0..100 {
        four.begin_record();
        for _ in 0..4 {
            four.class(
                0,
                [
                    record < 20 || (28..88).contains(&record),
                    (20..88).contains(&record),
                ],
            );
        }
    }
    for (found, expected) in [
        (four.score(0), once.score(0)),
        (
            four.difference(0, 1).map(|d| d.estimate),
            once.difference(0, 1).map(|d| d.estimate),
        ),
    ] {
        let (found, expected) = (found.unwrap(), expected.unwrap());
        close(found.low, expected.low);
        close(found.high, expected.high);
    }
    assert_eq!((four.records(), four.rows()), (100, 400));
}

#[test]
fn a_model_that_always_says_the_same_is_balanced_at_one_in_the_number_of_classes() {
    let mut answers = Answers::of_classes(1);
    for record in 0..28 {
        answers.begin_record();
        answers.class(u16::from(record == 0), [record != 0]);
    }
    assert_eq!((answers.balanced(0), answers.classes()), (Some(0.5), vec![27, 1]));
}

#[test]
fn numbers_are_compared_in_their_unit() {
    let mut answers = Answers::of_numbers(2);
    for record in 0..200 {
        answers.begin_record();
        let truth = f64::from(record % 17);
        answers.number(truth, [1.0, if record % 2 == 0 { -3.0 } else { 2.0 }]);
    }
    let found = answers.difference(0, 1).unwrap();
    close(found.estimate.value, 1.5);
    // Half of the differences are 1 and half are 2: a deviation of 0.5 over the root of 200.
    close(found.estimate.high - 1.5, Z95 * 0.5 / 200.0_f64.sqrt());
    let explained = answers.score(0).unwrap();
    assert!(
        explained.low < explained.value && explained.value > 0.95,
        "{explained:?}"
    );
    assert_eq!(answers.ranks(), [[1, 1], [2, 2]]);
}

#[test]
fn more_records_are_asked_for_where_a_difference_stays_open() {
    let open = pair(12, 8, 60, 100).difference(0, 1).unwrap();
    assert!(open.is_open());
    let needed = open.records_needed.unwrap();
    // 4 points, a deviation of 0.445 a record, and (1.96 + 0.84)².
    assert!((900.0..1050.0).contains(&needed), "{needed}");
    assert_eq!(pair(12, 8, 60, 100).ranks(), [[1, 2], [1, 2]]);
    assert_eq!(pair(0, 0, 60, 100).difference(0, 1).unwrap().records_needed, None);
}

#[test]
fn nothing_is_told_of_no_rows() {
    let answers = Answers::of_classes(2);
    assert!(
        answers.score(0).is_none() && answers.difference(0, 1).is_none() && answers.balanced(0).is_none()
    );
}

#[test]
fn scores_between_right_and_wrong_have_intervals_that_hold() {
    // Scores out of {0, 1/4, …, 1}, the second model's often better by a quarter.
    let (mut state, mut held, trials) = (7_u64, [0; 2], 1_000);
    let mut dice = move |sides: u64| {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) % sides
    };
    for _ in 0..trials {
        let mut answers = Answers::of_classes(2);
        for _ in 0..300 {
            answers.begin_record();
            let (first, more) = (dice(4) as f64, dice(2) as f64);
            answers.scored(0, [first / 4.0, (first + more) / 4.0]);
        }
        let (score, apart) = (
            answers.score(0).unwrap(),
            answers.difference(1, 0).unwrap().estimate,
        );
        held[0] += usize::from((score.low..=score.high).contains(&0.375));
        held[1] += usize::from((apart.low..=apart.high).contains(&0.125));
    }
    assert!(held.iter().all(|held| (930..=999).contains(held)), "{held:?}");
    let mut alike = Answers::of_classes(2);
    (0..9).for_each(|_| {
        alike.begin_record();
        alike.scored(0, [0.5, 0.5]);
    });
    let (score, apart) = (alike.score(0).unwrap(), alike.difference(0, 1).unwrap().estimate);
    assert!(score.low < 0.45 && apart.low < -0.1, "{score:?} {apart:?}");
    close(apart.high, Z95 * Z95 / 9.0);
}

fn person(number: u8) -> Option<PersonId> {
    Some(PersonId::new([number; 16]))
}

#[test]
fn persons_have_the_jackknife_variance_and_their_own_mean() {
    let mut answers = Answers::of_classes(2);
    let rows = [
        (1, true),
        (2, false),
        (1, true),
        (3, true),
        (2, false),
        (1, true),
        (3, false),
        (1, true),
    ];
    for (number, correct) in rows {
        answers.begin_record_of(person(number));
        answers.class(0, [correct, false]);
    }
    // Without each person, 5/8 becomes 1/4, 5/6 and 4/6.
    let variance: f64 = [0.25, 5.0 / 6.0, 4.0 / 6.0]
        .map(|rest: f64| (0.625 - rest).powi(2))
        .iter()
        .sum();
    let unseen = unseen_variance(0.625 * 0.375, 64.0 / 24.0);
    close(
        answers.difference(0, 1).unwrap().standard_error,
        (variance + unseen).sqrt(),
    );
    answers.begin_record();
    answers.class(0, [true, true]);
    assert_eq!(
        (
            answers.persons(),
            answers.records(),
            answers.records_without_person()
        ),
        (3, 9, 1)
    );
    close(answers.score(0).unwrap().value, 6.0 / 9.0);
    close(answers.score_over_persons(0).unwrap().value, 0.5);
}

#[test]
fn copies_of_a_persons_row_do_not_narrow_the_interval_of_r_squared() {
    let estimates = |copies: fn(u8) -> u8| {
        let mut answers = Answers::of_numbers(1);
        for (turn, number) in (0..9).flat_map(|turn| (0..50).map(move |number| (turn, number))) {
            if turn < copies(number) {
                answers.begin_record_of(person(number));
                answers.number(number.into(), [f64::from(number % 7)]);
            }
        }
        [answers.score(0).unwrap(), answers.score_over_persons(0).unwrap()]
    };
    let ([once, _], [nine, _], [_, uneven]) = (
        estimates(|_| 1),
        estimates(|_| 9),
        estimates(|number| 1 + number % 9),
    );
    for found in [nine, uneven] {
        close(found.value, once.value);
        close(found.low, once.low);
    }
}

#[test]
fn one_person_says_almost_nothing() {
    let mut answers = Answers::of_classes(1);
    for row in 0..1_000 {
        answers.begin_record_of(person(1));
        answers.class(0, [row % 5 > 0]);
    }
    let found = answers.score(0).unwrap();
    assert!(found.low < 0.05 && found.high > 0.95, "{found:?}");
}

#[test]
fn quantiles_are_students() {
    // scipy.stats.t.ppf(0.975, [1, 29])
    close(student(Z95, 1.0), 12.706_204_736);
    close(student(Z95, 30.0), 2.045_229_642);
    assert!((student(Z95, 1e9) - Z95).abs() < 1e-3);
}
