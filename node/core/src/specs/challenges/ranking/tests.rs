//! Ranking metrics from the challenge file to the plan, the leaderboard and the next window.

use fieldmark_api::boards::{Board, Direction, Estimate};
use fieldmark_api::campaigns::Outcome;
use fieldmark_api::challenges::NextWindow;
use fieldmark_fl::interval::Release as Aggregate;
use fieldmark_fl::registry::Observation;
use fieldmark_fl::regression;
use fieldmark_fl::schema::{Details, RecordOutcome, ViewOutcome};
use fieldmark_ledger::store::MemoryStore;
use fieldmark_protocol::Kind as Record;

use super::*;
use crate::series::campaigns::{CampaignSpec, comparison_metric};
use crate::specs::challenges::{ChallengeSpec, PlanOptions, next};
use crate::specs::spec_file::Spec as _;
use crate::views::simulated::{Signer, SimulatedWindow, boards, publish};

const CLASSES: &str = "classes = ['legit', 'fraud']\npositive = 'fraud'";
const MAE: &str = "metric = 'mae'\ntarget_range = [0, 1000]";

fn spec(keys: &str) -> ChallengeSpec {
    let rest = "name = 'risk'\nmodels = ['a', 'b']\ncommittee = ['x', 'y']\nepsilon = 4.0\ndelta = 1e-6\nrecords_max = 20000\n\
                window_seconds = 600\nmin_batch = 2\n[[slice]]\nname = 'day'\n[[slice]]\nname = 'night'";
    toml::from_str(&format!("{keys}\n{rest}")).unwrap()
}

/// The noiseless sum of 40 copies of 1,000 records, of which every twentieth is positive. `view` gets the record, model and slice.
fn window(
    spec: &ChallengeSpec,
    contributors: u64,
    view: impl Fn(u16, u16, u16) -> ViewOutcome,
) -> SimulatedWindow {
    let outcome = |record: u16| {
        RecordOutcome::detailed(Details {
            class: Some(record.is_multiple_of(20).into()),
            positive: Some(record.is_multiple_of(20)),
            views: [0, 1]
                .map(|model| [0, 1].map(|slice| Some(view(record, model, slice))).into())
                .into(),
            ..Details::default()
        })
    };
    let schema = Draft(spec).schema().unwrap();
    let report = schema.release(&schema.measure(&Vec::from_iter((0..1_000).map(outcome))).unwrap());
    SimulatedWindow {
        aggregate: report.iter().map(|value| 40 * value).collect(),
        contributors,
    }
}

/// Model b has half the error of a, and both have twice their error at night.
fn errors(spec: &ChallengeSpec, contributors: u64, least: u16) -> SimulatedWindow {
    window(spec, contributors, |_, model, slice| ViewOutcome {
        observation: Observation::Value {
            target: 0.0,
            predicted: f64::from(least * (2 - model) * (1 + slice)),
        },
        ..ViewOutcome::default()
    })
}

/// Small probabilities with an AUROC of 0.87.
fn scores(spec: &ChallengeSpec, edges: &[i32]) -> SimulatedWindow {
    window(spec, 2, |record, _, _| {
        let truth = u16::from(record.is_multiple_of(20));
        let logits = [0.0, f32::from(record + 500 * truth) / 1_000.0 - 7.0];
        ViewOutcome {
            observation: Observation::of_logits(&logits, truth, Some(0), Some(1)).binned(edges),
            ..ViewOutcome::of_logits(&logits, Some(truth), Some(1)).unwrap()
        }
    })
}

/// Checks that the AUROC's interval contains the exact value, and returns its binning error.
fn binning_error(board: &Board) -> f64 {
    let cell = board.models[0]
        .metrics
        .iter()
        .find(|cell| cell.metric == "auroc")
        .unwrap();
    assert!((cell.lo..=cell.hi).contains(&Some(Fixed(870_000))), "{cell:?}");
    cell.binning_error.unwrap().to_f64()
}

#[test]
fn every_metric_of_models_can_rank_a_challenge_and_a_campaign() {
    for name in names(false).split(", ") {
        let metric = Definition::named(name).unwrap();
        let target = if metric.kinds.contains(&Kind::Class) {
            CLASSES
        } else {
            "target_range = [0, 1000]"
        };
        let spec = spec(&format!("metric = '{name}'\n{target}"));
        assert_eq!(spec.mistakes(), []);
        let (task, _) = Draft(&spec)
            .task_and_challenge(Vec::new(), Vec::new(), Draft(&spec).stand_ins(), 0)
            .unwrap();
        assert_eq!(task.statistics.extra.metric(), name);
        let unpaired = Draft(&ChallengeSpec {
            paired: Some(false),
            ..spec.clone()
        })
        .extra()
        .unwrap();
        let campaign = CampaignSpec {
            metric: spec.metric,
            positive: spec.positive,
            target_range: spec.target_range,
            ..CampaignSpec::example()
        };
        let mut compared = comparison_metric(&campaign, &spec.classes, Extra::default()).unwrap();
        assert_eq!(Ranked::of(&compared), Ranked::of(&unpaired));
        pair(&mut compared, Pairing::default(), |_| true);
        assert_eq!(Ranked::of(&compared), Ranked::of(&task.statistics.extra));
    }
}

#[test]
fn keys_that_do_not_fit_the_metric_are_refused() {
    for (keys, phrase) in [
        (
            "metric = 'auroc'",
            "metric: auroc needs a positive class; name it",
        ),
        ("metric = 'f1'\nerror_max = 1", "error_max: applies only to rmse"),
        ("metric = 'brier'\nerror_max = 0", "error_max: expected a number"),
        (
            "metric = 'brier'\nerror_max = 1\npaired = false",
            "error_max: needs paired",
        ),
        ("metric = 'rmse'", "state its `target_range`"),
        ("metric = 'f1'\ntarget_range = [0, 1]", "f1 needs a classifier"),
        ("threshold = 0.2", "threshold: a threshold needs a `positive`"),
        (
            "threshold = nan\npositive = 'a'",
            "threshold: expected a probability",
        ),
        (
            "metric = 'f1'\npublic_rows = 'rows.csv'",
            "public_rows: only a binned",
        ),
        (
            "metric = 'auc'\npositive = 'a'\nbins = 4000000000",
            "bins: must be between",
        ),
    ] {
        let found = spec(keys).mistakes();
        assert!(
            found.iter().any(|mistake| mistake.to_string().contains(phrase)),
            "{keys}: {found:?}"
        );
    }
}

#[test]
fn paired_sums_are_left_out_only_where_they_do_not_fit_and_were_not_asked_for() {
    let with = |models: usize, paired| {
        let models = (0..models).map(|at| format!("m{at}")).collect();
        ChallengeSpec {
            models,
            paired,
            ..spec(&format!("metric = 'auroc'\n{CLASSES}"))
        }
    };
    let is_paired = |models| Draft(&with(models, None)).extra().unwrap().pairing().is_some();
    assert_eq!([8, 14].map(is_paired), [true, false]);
    assert!(Draft(&with(14, None)).schema().is_ok() && Draft(&with(14, Some(true))).schema().is_err());
}

#[test]
fn a_capped_error_is_named_and_detects_smaller_gaps() {
    let rmse = "metric = 'rmse'\ntarget_range = [0, 1000]";
    let gap = |keys: &str| {
        let spec = ChallengeSpec {
            epsilon: 0.2,
            ..spec(&format!("{rmse}\n{keys}"))
        };
        Draft(&spec)
            .plan(&PlanOptions::default())
            .unwrap()
            .smallest_gap
            .unwrap()
    };
    let (capped, whole) = (gap("error_max = 250"), gap(""));
    assert!(
        capped.without_noise < capped.private && capped.private < whole.private / 2.0,
        "{capped:?} {whole:?}"
    );
    let extra = Draft(&spec(&format!("{rmse}\nerror_max = 250"))).extra().unwrap();
    assert_eq!(label(&extra), "RMSE with errors capped at 250 (lower is better)");
}

#[test]
fn persons_contribute_rows_of_each_class() {
    let of = |keys: &str| spec(&format!("{CLASSES}\nper_person = true\n{keys}"));
    for (keys, expected) in [
        ("metric = 'auroc'", Some([1, 1, 30])),
        ("metric = 'recall'", Some([1, 1, 30])),
        ("metric = 'auroc'\nrows_per_person = 10", Some([10, 2, 15])),
        (
            "metric = 'f1'\nrows_per_person = 10\npositives_per_person = 3",
            Some([10, 3, 50]),
        ),
        ("metric = 'specificity'", Some([1, 1, 85])),
        ("metric = 'f1'", None),
        ("metric = 'average-precision'", None),
        ("metric = 'auroc'\npaired = false", None),
    ] {
        let rows = Draft(&of(keys)).extra().unwrap().person_rows();
        assert_eq!(
            rows.map(|rows| [rows.negatives, rows.positives, rows.negatives_percent]),
            expected,
            "{keys}"
        );
    }
    for keys in [
        "rows_per_person = 10",
        "metric = 'brier'\nrows_per_person = 10",
        "metric = 'auroc'\nrows_per_person = 65",
        "metric = 'auroc'\nrows_per_person = 10\npaired = false",
    ] {
        assert_eq!(
            Draft(&of(keys)).extra().unwrap_err().key(),
            "rows_per_person",
            "{keys}"
        );
    }
    let [one, ten] =
        ["paired = true", "rows_per_person = 10"].map(|keys| of(&format!("metric = 'auroc'\n{keys}")));
    assert_eq!(
        label(&Draft(&ten).extra().unwrap()),
        "AUROC of 'fraud' on up to 10 negative and 2 positive rows per person"
    );
    let [one, ten] = [one, ten].map(|spec| {
        Draft(&spec)
            .plan(&PlanOptions::default())
            .unwrap()
            .smallest_gap
            .unwrap()
    });
    assert!(ten.private < one.private / 2.0, "{one:?} {ten:?}");
}

#[test]
fn a_plan_has_the_precision_of_its_metric() {
    let plan = |keys: &str, prevalence| {
        let assumed = Assumed {
            prevalence,
            ..Assumed::default()
        };
        Draft(&spec(keys))
            .plan(&PlanOptions {
                assumed,
                ..PlanOptions::default()
            })
            .unwrap()
    };
    let recall = format!("metric = 'recall'\n{CLASSES}");
    let [accuracy, common, rare] =
        [("", 0.5), (recall.as_str(), 0.5), (recall.as_str(), 0.02)].map(|(keys, share)| plan(keys, share));
    // With 20,000 positives, sampling outweighs the noise.
    let binomial = 1.96 * (common.score * (1.0 - common.score) / 20_000.0).sqrt();
    assert!(
        (common.expected[0].slice / binomial - 1.0).abs() < 0.02,
        "{common:?}"
    );
    assert!(rare.expected[0].slice > 5.0 * accuracy.expected[0].slice);
    let auroc = plan(
        &format!("metric = 'auroc'\npublic_rows = 'rows.csv'\n{CLASSES}"),
        0.1,
    );
    assert!(
        (auroc.score - 0.8).abs() < 0.005 && (auroc.gap - 0.02).abs() < 0.002,
        "{auroc:?}"
    );
}

#[test]
fn a_leaderboard_of_errors_puts_the_lowest_first() {
    let spec = spec(MAE);
    let windows = [errors(&spec, 2, 10), errors(&spec, 2, 20), errors(&spec, 3, 100)];
    let (board, trend) = boards(&spec, &windows).unwrap();
    let best = board.first().unwrap();
    assert_eq!(
        (best.name.as_str(), best.rank, best.worst_slice.as_deref()),
        ("b", [1, 1], Some("night"))
    );
    for found in [best.field.score, board.lead()] {
        assert!((found.unwrap().to_f64() - 150.0).abs() < 0.5, "{found:?}");
    }
    assert!(board.conclusion().statements[0].starts_with("b has the best MAE (lower is better)"));
    let advantage = board.conclusion().differences[0].advantage;
    assert!(0.0 < advantage.lo && advantage.lo < advantage.value && advantage.value < advantage.hi);
    // The two slices may have the same records.
    assert!(board.influence.is_some() && board.differences[0].conservative);
    let [pooled] = trend.differences[..] else {
        panic!("{trend:?}")
    };
    assert_eq!((pooled.first, pooled.windows), (best.release, Some(3)));
    assert!(
        (pooled.difference.value.to_f64() + 65.0).abs() < 0.5,
        "{pooled:?}"
    );
    // Another contributor can explain any change.
    let directions = Vec::from_iter(trend.models[0].changes.iter().map(|change| change.direction));
    assert_eq!(directions, [Direction::Rose, Direction::Unclear]);

    let aggregate = Aggregate::new(&Draft(&spec).schema().unwrap(), &windows[2].aggregate, 1, 2).unwrap();
    for (newer, is_worse) in [(0, true), (1, false)] {
        let found = regression::on_one_board(&aggregate, newer, 1 - newer);
        assert_eq!(
            Vec::from_iter(found.iter().map(regression::Difference::is_worse)),
            [is_worse; 2]
        );
    }
    let higher = Estimate {
        value: Fixed(2),
        lo: Fixed(1),
        hi: Fixed(3),
    };
    assert_eq!(Outcome::of(&higher, board.ranking.as_ref()), Outcome::Worse);
}

#[test]
fn a_leaderboard_of_accuracy_shows_imbalance_and_the_binning_error() {
    let spec = spec(&format!(
        "statistics = ['score-histogram', 'confusion']\n{CLASSES}"
    ));
    let (board, _) = boards(&spec, &[scores(&spec, &[])]).unwrap();
    assert_eq!(binning_error(&board), 0.5);
    let baseline = "0.950".to_owned();
    assert!(
        board
            .warnings()
            .contains(&fieldmark_results::BoardWarning::ImbalancedClasses { baseline })
    );
    let shown = board.models[0]
        .metrics
        .iter()
        .filter(|cell| cell.metric == "recall" && cell.is_overall(""));
    assert_eq!(
        Vec::from_iter(shown.map(|cell| cell.title())),
        ["Recall (macro average)", "Recall of 'fraud'"]
    );
}

#[test]
fn a_trend_compares_no_windows_with_different_caps_and_warns_of_each_model() {
    let spec = spec("target_range = [0.0, 10.0]");
    let (mut store, mut operator) = (MemoryStore::new(), Signer::identity(1));
    let mut committee = [2, 3].map(|seed| Signer::aggregator(seed, &mut store));
    let releases = ["a", "b"].map(|name| {
        let release = Release {
            name: name.to_owned(),
            ..Release::example()
        };
        operator.say(&mut store, Record::Release, release.encode())
    });
    let (draft, seats) = (Draft(&spec), committee.iter().map(Signer::seat).collect());
    let (mut task, mut challenge) = draft
        .task_and_challenge(releases.into(), seats, draft.stand_ins(), 0)
        .unwrap();
    let mut trend = None;
    for _ in 0..2 {
        challenge.task = operator.say(&mut store, Record::Task, task.encode());
        let id = operator.say(&mut store, Record::Challenge, challenge.encode());
        let (schema, range) = (
            Schema::new(&schema_params(&task)).unwrap(),
            task.statistics.extra.target_range.unwrap(),
        );
        let outcomes = Vec::from_iter([1.0, 1.0, 15.0].repeat(300).into_iter().map(|error| {
            RecordOutcome::detailed(Details {
                views: vec![vec![ViewOutcome::of_residual(5.0, 5.0 + error, range.ends()); 2]; 2],
                ..Details::default()
            })
        }));
        let sum = schema.release(&schema.measure(&outcomes).unwrap());
        publish(&mut store, &mut committee, (challenge.task, &task), 2, &sum);
        trend = crate::views::board::trend(&store, &id, &Default::default(), &mut Default::default()).ok();
        let later = next(
            &store,
            "risk",
            &operator.author,
            &NextWindow::default(),
            task.closes_at_ms,
        )
        .unwrap();
        (task, challenge) = (later.task, later.challenge);
    }
    let trend = trend.unwrap();
    assert_eq!(task.statistics.extra.error_cap(), Some(40.0));
    assert!(
        trend
            .models
            .iter()
            .all(|model| model.changes.is_empty() && model.has_uncompared())
    );
    let clipped = trend
        .warnings()
        .into_iter()
        .filter(|line| line.contains("above the cap"));
    assert_eq!(clipped.count(), 2);
}

#[test]
fn later_windows_refine_their_edges_and_only_equal_ones_pool_their_scores() {
    let spec = spec(&format!("metric = 'auroc'\n{CLASSES}"));
    let (mut store, mut operator) = (MemoryStore::new(), Signer::identity(1));
    let mut committee = [2, 3].map(|seed| Signer::aggregator(seed, &mut store));
    let [a, b, _] = ["a", "b", "late"].map(|name| {
        let release = Release {
            name: name.to_owned(),
            ..Release::example()
        };
        operator.say(&mut store, Record::Release, release.encode())
    });
    let (draft, seats) = (Draft(&spec), committee.iter().map(Signer::seat).collect());
    let (mut task, mut challenge) = draft
        .task_and_challenge(vec![a, b], seats, draft.stand_ins(), 0)
        .unwrap();
    let (first, policy, mut seen) = (task.statistics.extra.clone(), Default::default(), Vec::new());
    for add in [vec![], vec![], vec!["late".to_owned()]] {
        challenge.task = operator.say(&mut store, Record::Task, task.encode());
        let id = operator.say(&mut store, Record::Challenge, challenge.encode());
        let sum = scores(&spec, &task.statistics.extra.ranking.as_ref().unwrap().edges[0]).aggregate;
        publish(&mut store, &mut committee, (challenge.task, &task), 2, &sum);
        let board = crate::views::board::board(&store, &id, &policy).unwrap();
        assert_eq!(board.models[0].curves.len(), 2);
        let trend = crate::views::board::trend(&store, &id, &policy, &mut Default::default()).unwrap();
        assert_eq!(trend.differences.len(), seen.len().min(1));
        seen.push((binning_error(&board) < 0.02, trend.models[0].pooled.is_some()));
        let ask = NextWindow {
            add,
            ..NextWindow::default()
        };
        let later = next(&store, "risk", &operator.author, &ask, task.closes_at_ms).unwrap();
        (task, challenge) = (later.task, later.challenge);
    }
    assert_eq!(seen, [(false, false), (true, false), (true, true)]);
    task.check().unwrap();
    // An empty window with another layout leaves the pooled score in place.
    challenge.task = operator.say(&mut store, Record::Task, task.encode());
    let id = operator.say(&mut store, Record::Challenge, challenge.encode());
    let schema = Schema::new(&schema_params(&task)).unwrap();
    let empty = vec![0; schema.len()];
    publish(&mut store, &mut committee, (challenge.task, &task), 2, &empty);
    let trend = crate::views::board::trend(&store, &id, &policy, &mut Default::default()).unwrap();
    let pooled = trend.models[0].pooled.as_ref().unwrap();
    assert!((pooled.score.unwrap().to_f64() - 0.87).abs() < 0.02, "{pooled:?}");
    let mut last = task.statistics.extra;
    let edges = |extra: &Extra, model: usize| extra.ranking.as_ref().unwrap().edges[model].clone();
    assert_eq!(edges(&last, 2), edges(&first, 0));
    edges::disregard(&mut last, &first);
    assert_eq!(last, first);
}

#[test]
fn an_empty_window_adds_no_noise_to_a_pooled_metric() {
    let spec = spec(MAE);
    let mut empty = errors(&spec, 2, 10);
    empty.aggregate.fill(0);
    let (_, trend) = boards(&spec, &[errors(&spec, 2, 10), empty]).unwrap();
    let model = &trend.models[0];
    assert!(model.points[0].field.score.is_some());
    assert_eq!(model.pooled.as_ref(), Some(&model.points[0].field));
}
