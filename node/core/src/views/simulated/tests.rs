//! Boards of a small challenge, with and without what makes its records unlike others.

use fieldmark_fl::schema::{Details, RecordOutcome, ViewOutcome};

use super::*;
use crate::specs::challenges::PlanOptions;
use crate::views::board::{Direction, ModelTrend};

const SPEC: &str = r#"
name = "wards"
clean_slice = "clean"
models = ["models/cnn/model.onnx", "models/vit/model.onnx"]
committee = ["Field Lab", "St. Anne"]
eligible = ["a", "b", "c", "d", "e", "f"]
epsilon = 4.0
delta = 1e-6
records_max = 1000
window_seconds = 86400
min_batch = 2
reports_expected = 6
[[slice]]
name = "clean"
[[slice]]
name = "night"
"#;

fn spec(more: &str) -> ChallengeSpec {
    toml::from_str(&format!("{more}\n{SPEC}")).unwrap()
}

/// Six reports of 1,000 records in all, without noise: `percent[model][slice]` of those that have a view are right, and 50% of records have
/// one at night where views may be missing.
fn window(spec: &ChallengeSpec, percent: [[usize; 2]; 2]) -> SimulatedWindow {
    let schema = Schema::new(&schema_params(&SimulatedSeries::new(&Draft(spec)).unwrap().task)).unwrap();
    let view = |record: usize, model: usize, slice: usize| {
        let is_there = slice == 0 || record.is_multiple_of(2) || !spec.missing_views;
        is_there.then(|| ViewOutcome {
            correct: record / 2 % 100 < percent[model][slice],
            ..ViewOutcome::default()
        })
    };
    let outcome = |record: usize| match spec.missing_views {
        true => RecordOutcome::detailed(Details {
            views: [0, 1]
                .map(|model| [0, 1].map(|slice| view(record, model, slice)).into())
                .into(),
            ..Details::default()
        }),
        false => RecordOutcome {
            correct: [0, 1]
                .map(|model| {
                    [0, 1]
                        .map(|slice| view(record, model, slice).unwrap().correct)
                        .into()
                })
                .into(),
            confidence: vec![vec![0.5; 2]; 2],
            details: None,
        },
    };
    let outcomes: Vec<RecordOutcome> = (0..1_000).map(outcome).collect();
    let report = schema.release(&schema.measure(&outcomes).unwrap());
    SimulatedWindow {
        aggregate: report.iter().map(|value| 6 * value).collect(),
        contributors: 6,
    }
}

#[test]
fn a_rehearsed_challenge_has_the_board_and_trend_of_a_real_one() {
    let spec = spec("");
    let windows = [[[90, 90], [80, 60]], [[90, 90], [60, 40]]].map(|percent| window(&spec, percent));
    let (board, trend) = boards(&spec, &windows).unwrap();
    let rows = board
        .models
        .iter()
        .map(|row| (row.name.as_str(), row.field.score.unwrap().to_f64(), row.rank));
    assert_eq!(
        rows.collect::<Vec<_>>(),
        [("cnn/model.onnx", 0.9, [1, 1]), ("vit/model.onnx", 0.5, [2, 2])]
    );
    assert_eq!(
        (board.name.as_str(), board.phase.as_str(), board.trusted),
        ("wards", "released", true)
    );
    let went = |model: &ModelTrend| (model.name.clone(), model.changes[0].direction);
    assert_eq!(
        trend.models.iter().map(went).collect::<Vec<_>>(),
        [
            ("cnn/model.onnx".to_owned(), Direction::Unclear),
            ("vit/model.onnx".to_owned(), Direction::Fell)
        ]
    );
}

#[test]
fn replicate_groups_have_the_noise_that_their_plan_says() {
    for groups in [1, 3] {
        let spec = spec(&format!("replicate_groups = {groups}"));
        let (board, _) = boards(&spec, &[window(&spec, [[80, 80], [80, 80]])]).unwrap();
        let field = &board.models[0].field;
        let found = (field.noise_hi.unwrap().to_f64() - field.noise_lo.unwrap().to_f64()) / 2.0;
        let plan = Draft(&spec).plan(&PlanOptions::default()).unwrap();
        let planned = plan.expected.iter().find(|row| row.reports == 6).unwrap();
        let noise = planned.field_noise;
        assert!(
            (found / noise - 1.0).abs() < 0.1,
            "{groups} groups: {found}, planned {noise}"
        );
    }
}

#[test]
fn sums_of_replicate_groups_give_scores_without_each_of_them() {
    let spec = spec("replicate_groups = 2");
    let [one, other] = [
        window(&spec, [[90, 90], [80, 80]]),
        window(&spec, [[70, 70], [80, 80]]),
    ];
    let both = SimulatedWindow {
        aggregate: [one.aggregate, other.aggregate].concat(),
        contributors: 12,
    };
    let (board, _) = boards(&spec, &[both]).unwrap();
    let without = |name: &str| {
        let row = board.models.iter().find(|row| row.name == name).unwrap();
        let groups = &row.without_groups.as_ref().unwrap().without;
        groups
            .iter()
            .map(|left| left.score.unwrap().to_f64())
            .collect::<Vec<_>>()
    };
    assert_eq!(without("cnn/model.onnx"), [0.7, 0.9]);
    assert_eq!(without("vit/model.onnx"), [0.8, 0.8]);
}

#[test]
fn records_without_a_view_count_in_the_slices_that_they_have() {
    let spec = spec("missing_views = true");
    let (board, _) = boards(&spec, &[window(&spec, [[90, 40], [80, 60]])]).unwrap();
    let night = |at: usize| board.models[at].slices["night"].score.unwrap().to_f64();
    assert_eq!((night(0), night(1)), (0.6, 0.4), "{:?}", board.models);
}

#[test]
fn too_few_sites_release_nothing_and_the_board_says_why() {
    let spec = spec("replicate_groups = 2");
    let alone = SimulatedWindow {
        contributors: 3,
        ..window(&spec, [[90, 90], [80, 80]])
    };
    let (board, _) = boards(&spec, &[alone]).unwrap();
    assert_eq!(board.phase, "aborted");
    assert!(board.abort.unwrap().contains("3 of at least 4 reports"));
    assert!(board.models[0].field.score.is_none());
}

#[test]
fn what_makes_no_board_is_told() {
    let told =
        |spec: &ChallengeSpec, windows: &[SimulatedWindow]| boards(spec, windows).unwrap_err().to_string();
    let sound = spec("");
    let window = window(&sound, [[90, 90], [80, 80]]);
    let short = SimulatedWindow {
        aggregate: vec![0; 3],
        contributors: 6,
    };
    assert!(told(&sound, &[]).contains("windows, found 0"));
    assert!(told(&sound, &[window.clone(), short]).contains("window 2 has 3 values"));
    let unknown = ChallengeSpec {
        clean_slice: "day".to_owned(),
        ..sound
    };
    assert!(told(&unknown, &[window]).contains("'day' is not one of the slices"));
}

#[test]
fn models_are_called_what_tells_them_apart() {
    let of = |models: &[&str]| labels(&models.iter().map(|model| (*model).to_owned()).collect::<Vec<_>>());
    assert_eq!(
        of(&["ada/digits@1.0.0", "digits@2.0.0"]),
        ["digits@1.0.0", "digits@2.0.0"]
    );
    assert_eq!(of(&["ada/digits", "bob/digits"]), ["ada/digits", "bob/digits"]);
    assert_eq!(of(&["digits", "digits"]), ["digits", "digits"]);
}
