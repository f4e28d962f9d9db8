//! What the reader of a leaderboard learns about unscored records, clipped errors and scores below chance.

use fieldmark_fl::registry::Observation;
use fieldmark_fl::schema::{Details, RecordOutcome, ViewOutcome};
use fieldmark_protocol::task::{
    ColumnLevels, ConditionInputs, Conditions, LevelSet, LossEncoding, Ranking, TargetRange,
};
use fieldmark_protocol::{Kind, RecordId};
use fieldmark_results::ConditionVerdict;

use super::*;
use crate::testing::{Field, release};

fn board(
    field: &mut Field,
    releases: &[RecordId],
    extra: Extra,
    outcome: impl Fn(usize) -> Details,
) -> Board {
    let outcomes = Vec::from_iter((0..2_000).map(outcome).map(RecordOutcome::detailed));
    let extra = Extra { ..extra };
    let challenge = field.measuring(releases, extra, &outcomes);
    crate::views::board::board(&field.store, &challenge, &field.policy()).unwrap()
}

fn codes(board: &Board) -> Vec<String> {
    board
        .conclusion()
        .warnings
        .into_iter()
        .map(|warning| warning.code)
        .collect()
}

fn ranking(metric: &str) -> Ranking {
    Ranking {
        metric: metric.to_owned(),
        multi_label: false,
        edges: Vec::new(),
        structure: None,
        has_constant_base: false,
        pairing: None,
    }
}

/// Of 100 records, so many have another label, and so many are correct.
fn classifier(unmatched: usize, correct: usize) -> Board {
    let mut field = Field::new();
    let model = field.ada.release(&mut field.store, "1.0.0");
    let extra = Extra {
        classes: vec!["no".into(), "yes".into()],
        ..Extra::default()
    };
    board(&mut field, &[model], extra, |record| {
        match (record % 100).checked_sub(unmatched) {
            None => Details::unmatched(1, 1),
            Some(rest) => Details {
                views: vec![vec![Some(ViewOutcome::of_score(f64::from(rest < correct)))]],
                ..Details::default()
            },
        }
    })
}

/// A parent and its version, with their errors on the young and on the old. The range is 0 to 100, and conditions are capped at 40.
fn regressors(errors: [[f64; 2]; 2]) -> Board {
    let mut field = Field::new();
    let parent = field.ada.release(&mut field.store, "1.0.0");
    let mut child = release("2.0.0");
    child.parent = Some(parent);
    let child = field.ada.say(&mut field.store, Kind::Release, child.encode());
    let age = ColumnLevels {
        name: "age".to_owned(),
        edges_micro: vec![40_000_000],
        ..ColumnLevels::default()
    };
    let extra = Extra {
        score: ScoreKind::Closeness,
        ranking: Some(ranking("mae")),
        target_range: Some(TargetRange {
            low_micro: 0,
            high_micro: 100_000_000,
        }),
        conditions: Conditions {
            loss: LossEncoding::Residual { scale_micro: 400_000 },
            ..Conditions::for_model(ConditionInputs::Other, &[], &[age])
        },
        ..Extra::default()
    };
    board(&mut field, &[parent, child], extra, |record| {
        let view = |errors: [f64; 2]| {
            let (target, predicted) = (150.0 + errors[record % 2], 150.0);
            vec![Some(ViewOutcome {
                observation: Observation::Value { target, predicted },
                ..ViewOutcome::of_residual(predicted, target, (0.0, 100.0)).unwrap()
            })]
        };
        Details {
            views: errors.map(view).into(),
            conditions: vec![LevelSet::from_iter([record % 2])],
            ..Details::default()
        }
    })
}

fn verdict(board: &Board) -> ConditionVerdict {
    let verdicts = board
        .models
        .iter()
        .find_map(|row| row.weaknesses.clone()?.verdicts);
    verdicts.unwrap().conditions[0].verdict
}

#[test]
fn other_labels_are_a_share_beside_the_score() {
    let board = classifier(27, 64);
    let statement = &board.conclusion().statements[0];
    assert!(statement.contains("a field score of 0.877 ["), "{statement}");
    assert!(
        statement.ends_with("on its 2 classes; 27% of the records have another label."),
        "{statement}"
    );
    assert_eq!(codes(&board), ["other-labels"]);
    assert_eq!(codes(&classifier(0, 64)), [""; 0]);
    let nothing = classifier(100, 0).conclusion();
    assert!(
        nothing.statements[0].ends_with("too few records have a label that is a class."),
        "{nothing:?}"
    );
}

#[test]
fn a_model_with_fewer_classes_is_named() {
    let mut field = Field::new();
    let models =
        [("1.0.0", &["no", "yes"][..]), ("2.0.0", &["no", "maybe", "yes"])].map(|(version, classes)| {
            field.ada.say(
                &mut field.store,
                Kind::Release,
                release(version).with_labels(classes).encode(),
            )
        });
    let board = board(&mut field, &models, Extra::default(), |_| Details {
        views: vec![vec![Some(ViewOutcome::of_score(1.0))]; 2],
        ..Details::default()
    });
    let notices = board.notices.concat();
    assert!(
        notices.contains("@1.0.0 has 2 classes, and another model has 3"),
        "{notices}"
    );
}

#[test]
fn only_a_score_significantly_below_chance_warns() {
    assert_eq!(codes(&classifier(0, 5)), ["best-below-chance"]);
    assert_eq!(codes(&classifier(0, 49)), [""; 0]);
}

#[test]
fn a_screening_model_with_many_false_alarms_is_not_below_chance() {
    for (metric, is_inverted) in [("balanced-accuracy", false), ("f1", false), ("f1", true)] {
        let mut field = Field::new();
        let model = field.ada.release(&mut field.store, "1.0.0");
        let extra = Extra {
            classes: vec!["no".into(), "yes".into()],
            positive: Some(1),
            ranking: Some(ranking(metric)),
            ..Extra::default()
        };
        // It finds all positives, which are a tenth, and flags 70% of the others.
        let board = board(&mut field, &[model], extra, |record| {
            let truth = record % 10 == 0;
            let predicted = (truth || record / 10 % 10 < 7) != is_inverted;
            let view = ViewOutcome {
                observation: Observation::without_scores(2, truth.into(), Some(predicted.into()), Some(1)),
                ..ViewOutcome::of_score(f64::from(predicted == truth))
            };
            Details {
                views: vec![vec![Some(view)]],
                ..Details::default()
            }
        });
        let warns = codes(&board).contains(&"best-below-chance".to_owned());
        assert_eq!(warns, is_inverted, "{metric}");
    }
}

#[test]
fn errors_count_in_full_although_labels_and_predictions_are_beyond_the_range() {
    let board = regressors([[11.0, 27.0], [11.0, 11.0]]);
    let scores = Vec::from_iter(board.models.iter().map(|row| row.field.score.unwrap().to_f64()));
    assert!(
        (scores[0] - 11.0).abs() < 0.05 && (scores[1] - 19.0).abs() < 0.05,
        "{scores:?}"
    );
    assert_eq!(verdict(&board), ConditionVerdict::Fixed);
    assert!(
        !format!("{:?}", board.conclusion()).contains("at least"),
        "{:?}",
        board.conclusion()
    );
}

#[test]
fn a_clipped_error_is_a_bound_in_the_statement_the_label_and_a_warning() {
    let board = regressors([[10.0, 500.0], [10.0, 300.0]]);
    let conclusion = board.conclusion();
    assert!(
        conclusion.statements[0].contains(", at least 5"),
        "{conclusion:?}"
    );
    assert!(conclusion.metric.contains("at least"), "{conclusion:?}");
    assert!(
        conclusion.warnings[0]
            .message
            .contains("50% of its errors are above the cap of 100"),
        "{conclusion:?}"
    );
}

#[test]
fn nothing_is_fixed_under_a_cap_that_is_too_low() {
    let board = regressors([[25.0, 90.0], [25.0, 25.0]]);
    assert_eq!(verdict(&board), ConditionVerdict::Improved);
    assert!(codes(&board).contains(&"low-condition-cap".to_owned()));
}
