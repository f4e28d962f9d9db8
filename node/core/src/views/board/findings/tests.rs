//! Findings as leaderboards, a model's results and news report them.

use fieldmark_fl::schema::{Details, RecordOutcome, ViewOutcome};
use fieldmark_ledger::catalogue::Model;
use fieldmark_protocol::Kind;
use fieldmark_protocol::task::{ColumnLevels, ConditionInputs, Conditions, LevelSet, ScoreKind, TargetRange};

use super::*;
use crate::testing::{Field, release};
use crate::views::news::{News, NewsKind, news};

fn board(field: &Field, challenge: &RecordId) -> Board {
    crate::views::board::board(&field.store, challenge, &field.policy()).unwrap()
}

fn results(field: &Field, policy: &TrustPolicy) -> Vec<News> {
    let model = Model {
        owner: field.ada.author,
        name: "digits".into(),
    };
    let mut all = news(&field.store, &model, policy).unwrap();
    all.retain(|item| item.kind == NewsKind::Aggregate);
    all
}

fn child(field: &mut Field, parent: RecordId) -> RecordId {
    let mut child = release("2.0.0");
    child.parent = Some(parent);
    field.ada.say(&mut field.store, Kind::Release, child.encode())
}

#[test]
fn a_planted_weakness_is_on_the_leaderboard_and_leads_the_news() {
    let mut field = Field::new();
    let model = field.ada.release(&mut field.store, "1.0.0");
    let window = field.by_brightness(None, &[model], &[[60, 90, 90]]);
    let json = serde_json::to_value(board(&field, &window)).unwrap();
    let [finding] = json["models"][0]["findings"].as_array().unwrap().as_slice() else {
        panic!("{json:#}")
    };
    assert_eq!(finding["condition"], "dark images");
    assert!(
        json["models"][0].get("tested").is_none() && finding.as_object().unwrap().len() == 8,
        "{json:#}"
    );
    for (key, expected) in [("share", 0.1), ("value", 0.6), ("overall", 0.87)] {
        assert!(
            (finding[key].as_f64().unwrap() - expected).abs() < 0.002,
            "{finding}"
        );
    }
    let read: Board = serde_json::from_value(json.clone()).unwrap();
    assert_eq!(read.models[0].weaknesses.as_ref().unwrap().findings.len(), 1);

    let item = &results(&field, &field.policy())[0];
    let title = "digits@1.0.0 fails on dark images (10% of the labelled records): accuracy 60% [5";
    assert!(
        item.title.starts_with(title) && item.title.ends_with("against 87% overall"),
        "{item:#?}"
    );
    assert!(
        item.detail
            .contains("was evaluated in in-use-w0: accuracy 0.870 ["),
        "{item:#?}"
    );
    let untrusted = &results(&field, &TrustPolicy::default())[0];
    assert!(!format!("{untrusted:?}").contains("dark"), "{untrusted:#?}");
}

#[test]
fn an_unvetted_result_gives_the_news_no_finding() {
    let mut field = Field::new();
    field.eligibility = fieldmark_protocol::task::Eligibility::Open;
    let model = field.ada.release(&mut field.store, "1.0.0");
    field.by_brightness(None, &[model], &[[60, 90, 90]]);
    let item = &results(&field, &field.policy())[0];
    assert!(
        item.title.starts_with("digits@1.0.0 was evaluated in"),
        "{item:#?}"
    );
    assert!(!item.detail.contains("dark images"), "{item:#?}");
}

#[test]
fn a_task_without_conditions_has_no_new_fields() {
    let mut field = Field::new();
    let model = field.ada.release(&mut field.store, "1.0.0");
    let challenge = field.challenge("tills", &[model], &["clean"], &[&[90]]);
    let json = serde_json::to_string(&board(&field, &challenge)).unwrap();
    assert!(
        !json.contains("findings") && !json.contains("weaknesses"),
        "{json}"
    );
    let read: Board = serde_json::from_str(&json).unwrap();
    assert_eq!(read.models[0].weaknesses, None);
}

#[test]
fn without_a_finding_the_detectable_drop_is_stated() {
    let mut field = Field::new();
    let model = field.ada.release(&mut field.store, "1.0.0");
    let window = field.by_brightness(None, &[model], &[[90, 90, 90]]);
    let weaknesses = board(&field, &window).models.remove(0).weaknesses.unwrap();
    // A two-proportion test of 200 against 1,800 records at 90%, one-sided at 0.025 / 3, has a power of 80% at 7.9 points.
    let drop = weaknesses.detectable_drop.unwrap().to_f64();
    assert!((0.08..=0.10).contains(&drop), "{drop}");
    let detail = &results(&field, &field.policy())[0].detail;
    assert!(
        detail.starts_with("digits@1.0.0 has no significant weakness under 3 conditions; a drop of"),
        "{detail}"
    );
}

#[test]
fn a_weakness_that_no_window_shows_alone_is_found_in_their_pool() {
    let mut field = Field::new();
    let model = field.ada.release(&mut field.store, "1.0.0");
    let mut last = None;
    for number in 1..=4 {
        let window = field.by_brightness(last, &[model], &[[86, 90, 90]]);
        assert_eq!(
            board(&field, &window).models[0]
                .weaknesses
                .as_ref()
                .unwrap()
                .findings,
            []
        );
        last = Some((window, number));
    }
    let pool = Pool::read(&field.store, &field.policy(), &last.unwrap().0)
        .unwrap()
        .unwrap();
    let pooled = pool.weaknesses(&model, None).unwrap();
    assert_eq!(pooled.windows_pooled, 4);
    assert_eq!(pooled.findings[0].condition, "dark images");
    let pools_all =
        |item: &News| item.title.contains("fails on dark images") && item.detail.contains("pool 4 windows");
    assert!(results(&field, &field.policy()).iter().any(pools_all));
}

#[test]
fn only_a_significant_change_makes_a_weakness_fixed_or_new() {
    let changes = |parent: [usize; 3], own: [usize; 3]| {
        let mut field = Field::new();
        let first = field.ada.release(&mut field.store, "1.0.0");
        let second = child(&mut field, first);
        let window = field.by_brightness(None, &[first, second], &[parent, own]);
        let row = board(&field, &window)
            .models
            .into_iter()
            .find(|row| row.release == second);
        let changes = row.unwrap().weaknesses.unwrap().since_parent.unwrap();
        [changes.fixed, changes.new, changes.remaining, changes.undecided].map(|names| names.join(", "))
    };
    assert_eq!(
        changes([60, 90, 90], [90, 90, 60]),
        ["dark images", "bright images", "", ""]
    );
    assert_eq!(changes([60, 90, 90], [65, 90, 90]), ["", "", "dark images", ""]);
    assert_eq!(changes([80, 90, 90], [87, 90, 90]), ["", "", "", "dark images"]);
}

#[test]
fn a_parent_from_an_earlier_window_is_compared_with_a_caveat() {
    let mut field = Field::new();
    let first = field.ada.release(&mut field.store, "1.0.0");
    let window = field.by_brightness(None, &[first], &[[60, 90, 90]]);
    let second = child(&mut field, first);
    field.by_brightness(Some((window, 1)), &[second], &[[90, 90, 90]]);
    let all = results(&field, &field.policy());
    let item = all.iter().find(|item| item.release == second).unwrap();
    assert!(
        item.detail
            .contains("Compared with digits@1.0.0 on other records"),
        "{item:#?}"
    );
    assert!(
        item.detail.contains("Fixed: dark images.") && !item.detail.contains("pool"),
        "{item:#?}"
    );
}

#[test]
fn a_finding_stays_open_if_a_window_with_the_next_version_does_not_find_it_again() {
    let mut field = Field::new();
    // Only the publisher's own series counts.
    let first = field.operator.release(&mut field.store, "1.0.0");
    let window = field.by_brightness(None, &[first], &[[80, 90, 90]]);
    let mut next = release("2.0.0");
    next.parent = Some(first);
    let second = field.operator.say(&mut field.store, Kind::Release, next.encode());
    field.by_brightness(Some((window, 1)), &[first, second], &[[86, 90, 90]; 2]);
    let view = fieldmark_ledger::catalogue::release(&field.store, &second).unwrap();
    let open = open_findings(&field.store, &field.policy(), &view.unwrap()).unwrap();
    assert_eq!(
        Vec::from_iter(open.into_iter().flatten().map(|one| one.name)),
        ["dark images"]
    );
}

/// The classes, four ranges of `age`, and a column without levels.
fn by_age(classes: &[String]) -> Extra {
    let column = |name: &str, edges_micro| ColumnLevels {
        name: name.to_owned(),
        edges_micro,
        ..ColumnLevels::default()
    };
    let age = column("age", vec![20_000_000, 40_000_000, 60_000_000]);
    let mut conditions = Conditions::for_model(ConditionInputs::Other, classes, &[age]);
    conditions.untested = vec!["notes".to_owned()];
    conditions.untested_count = 1;
    Extra {
        conditions,
        ..Extra::default()
    }
}

fn outcome(levels: &[usize], views: &[ViewOutcome]) -> RecordOutcome {
    RecordOutcome::detailed(Details {
        views: views.iter().map(|view| vec![Some(*view)]).collect(),
        conditions: levels.iter().map(|level| LevelSet::from_iter([*level])).collect(),
        ..Details::default()
    })
}

#[test]
fn rare_positives_lead_with_recalls_and_a_finding_names_the_missed_class() {
    let mut field = Field::new();
    let model = field.ada.release(&mut field.store, "1.0.0");
    let outcomes = Vec::from_iter((0..2_000).map(|record: usize| {
        let is_positive = record < 200;
        let view = ViewOutcome {
            correct: !is_positive || record % 4 < 3,
            ..ViewOutcome::default()
        };
        outcome(&[is_positive.into(), record % 4], &[view])
    }));
    let challenge = field.measuring(&[model], by_age(&["no".into(), "yes".into()]), &outcomes);
    let conclusion = board(&field, &challenge).conclusion();
    let recall = "Recall of 'yes' (10% of the labels): digits@1.0.0 75% [";
    assert!(conclusion.headlines[0].starts_with(recall), "{conclusion:#?}");
    assert_eq!(
        conclusion.coverage.as_deref(),
        Some("Not tested: column 'notes'.")
    );
    let finding = conclusion.models[0].findings[0].describe("records");
    assert!(
        finding.contains("'age' 60 or more") && finding.ends_with("mostly missed positives (class 'yes')"),
        "{finding}"
    );
    assert!(results(&field, &field.policy())[0].title.starts_with(recall));
}

#[test]
fn a_regressor_s_neighbouring_ranges_are_one_finding_and_one_verdict_in_the_target_s_units() {
    let mut field = Field::new();
    let first = field.ada.release(&mut field.store, "1.0.0");
    let second = child(&mut field, first);
    let mut extra = by_age(&[]);
    extra.score = ScoreKind::Closeness;
    extra.target_range = Some(TargetRange {
        low_micro: 0,
        high_micro: 1_600_000_000,
    });
    extra.conditions.loss = LossEncoding::Residual { scale_micro: 250_000 };
    let outcomes = Vec::from_iter((0..2_000).map(|record: usize| {
        let errors = [if record % 4 < 2 { 0.0625 } else { -0.1875 }, 0.0625];
        outcome(
            &[record % 4],
            &errors.map(|error| ViewOutcome {
                error,
                ..ViewOutcome::default()
            }),
        )
    }));
    let challenge = field.measuring(&[first, second], extra, &outcomes);
    let board = board(&field, &challenge);
    let summary = |at: usize| {
        board.models[at]
            .weaknesses
            .as_ref()
            .unwrap()
            .summary("m", &board.metric, false, usize::MAX)
            .join(" ")
    };
    assert_eq!(summary(1).matches("fails on").count(), 1, "{}", summary(1));
    // The exact errors are 200 and 300, but a report rounds each record to whole steps.
    for (model, words) in [
        (1, "Mean absolute error, capped at 400: m 201."),
        (
            1,
            "'age' 40 or more (50% of the records): capped mean absolute error 301 [",
        ),
        (1, "against 201 overall; predictions are too low on average."),
        (0, "a rise in the capped error of"),
        (
            0,
            "Fixed: rows with 'age' 40 or more (capped mean absolute error -",
        ),
        (
            0,
            "Tested: column 'age'. Not tested for new findings: column 'notes'; pairs of conditions;",
        ),
    ] {
        assert!(
            summary(model).contains(words),
            "{words} is not in {}",
            summary(model)
        );
    }
}

#[test]
fn a_parent_s_earlier_finding_gets_a_verdict_in_a_small_window_and_no_fix_on_other_records() {
    let mut field = Field::new();
    let first = field.ada.release(&mut field.store, "1.0.0");
    let second = child(&mut field, first);
    // The parent errs on half of the oldest.
    let mut pool = |models: &[RecordId], records: usize| {
        let outcomes = Vec::from_iter((0..records).map(|record| {
            let view = |model: &RecordId| ViewOutcome {
                correct: *model == second || record % 8 != 3,
                ..ViewOutcome::default()
            };
            outcome(&[record % 4], &Vec::from_iter(models.iter().map(view)))
        }));
        let challenge = field.measuring(models, by_age(&[]), &outcomes);
        Pool::read(&field.store, &field.policy(), &challenge)
            .unwrap()
            .unwrap()
    };
    let earlier = pool(&[first], 2_000);
    for (models, records, expected) in [
        (
            vec![first, second],
            60,
            "Remaining: rows with 'age' 60 or more (too few records to measure a change). There are too few records to tell",
        ),
        (
            vec![first, second],
            400,
            "Fixed: rows with 'age' 60 or more (accuracy +50.0 points [+3",
        ),
        (
            vec![second],
            400,
            "explain a change. Improved: rows with 'age' 60 or more.",
        ),
    ] {
        let parent = Parent {
            release: first,
            name: "old".to_owned(),
            pool: Some(&earlier),
            open: &[],
        };
        let weaknesses = pool(&models, records).weaknesses(&second, Some(parent)).unwrap();
        let text = weaknesses.sentences("new", false, 3).join(" ");
        assert!(text.contains(expected), "{text}");
    }
}
