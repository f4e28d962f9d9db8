//! Tests of `task`: what a caller notices.

use super::*;
use crate::RecordId;

fn key(byte: u8) -> PublicKey {
    PublicKey::new([byte; 32])
}

fn sample() -> Task {
    let releases = [1, 2].map(|byte| RecordId::new([byte; 32]));
    let mut task = Task::example()
        .with_name("digits-in-the-field")
        .with_statistics(&releases, &["clean", "blur"], 400)
        .with_window(1_000, 61_000);
    (task.statistics.paired, task.statistics.calibration) = (true, true);
    (task.privacy.sigma_squared, task.privacy.l2_squared) = (90_000, 12_000);
    task.eligibility = Eligibility::List((40..45).map(key).collect());
    (task.min_batch, task.reports_expected) = (4, 5);
    task.of_earlier_rules(1)
}

fn refused(change: impl Fn(&mut Task)) -> TaskError {
    let mut task = sample();
    change(&mut task);
    Task::decode(&task.encode()).unwrap_err()
}

#[test]
fn a_task_survives_its_payload() {
    assert_eq!(Task::decode(&sample().encode()).unwrap(), sample());
}

#[test]
fn golden_bytes_of_a_task() {
    assert_eq!(
        hex::encode(sample().encode()),
        include_str!("golden_task.hex").trim()
    );
}

#[test]
fn a_committee_of_one_is_refused() {
    assert_eq!(
        refused(|t| t.committee.truncate(1)),
        TaskError::Committee { found: 1 }
    );
}

#[test]
fn two_seats_of_one_party_are_refused() {
    assert_eq!(
        refused(|t| t.committee[1].identity = t.committee[0].identity),
        TaskError::SameAggregator { key: key(1) }
    );
    assert!(matches!(
        refused(|t| t.committee[2].hpke_key = t.committee[0].hpke_key),
        TaskError::SameAggregator { .. }
    ));
}

#[test]
fn absurd_privacy_is_refused() {
    assert!(matches!(
        refused(|t| t.privacy.epsilon_micro = 1_000_000_000),
        TaskError::Range { .. }
    ));
    assert!(matches!(
        refused(|t| t.privacy.epsilon_micro = 0),
        TaskError::Range { .. }
    ));
    assert!(matches!(
        refused(|t| t.privacy.delta_pico = 500_000_000_000),
        TaskError::Range { .. }
    ));
    assert!(matches!(
        refused(|t| t.privacy.sigma_squared = 0),
        TaskError::Range { .. }
    ));
}

#[test]
fn a_window_that_ends_before_it_opens_is_refused() {
    assert!(matches!(
        refused(|t| t.closes_at_ms = t.opens_at_ms),
        TaskError::Range { .. }
    ));
}

#[test]
fn a_list_shorter_than_the_minimum_batch_is_refused() {
    assert!(matches!(
        refused(|t| t.eligibility = Eligibility::List((40..43).map(key).collect())),
        TaskError::Range { .. }
    ));
}

#[test]
fn endorsers_and_patience_survive_and_are_bounded() {
    let mut task = sample();
    task.eligibility = Eligibility::EndorsedBy([key(9), key(7)].into());
    task.patience_ms = 15_000;
    assert_eq!(Task::decode(&task.encode()).unwrap(), task);
    let bytes = hex::encode(task.encode());
    assert!(bytes.ends_with("a0019875"), "field 20 is the patience: {bytes}");
    assert_eq!(
        (task.eligibility.admits(&key(9)), task.due_at_ms()),
        (None, 76_000)
    );
    assert_eq!(sample().due_at_ms(), 61_000 + PATIENCE_MS);
    assert!(matches!(
        refused(|t| t.eligibility = Eligibility::EndorsedBy(BTreeSet::new())),
        TaskError::Range { .. }
    ));
    assert!(matches!(
        refused(|t| t.patience_ms = 9_999),
        TaskError::Range { .. }
    ));
}

#[test]
fn a_model_listed_twice_is_refused() {
    assert_eq!(
        refused(|t| t.statistics.releases[1] = t.statistics.releases[0]),
        TaskError::Order { what: "the models" }
    );
}

/// A task that collects everything a classification could before drift of inputs.
fn rich() -> Task {
    let mut task = sample();
    task.statistics.paired = false;
    task.statistics.calibration = false;
    task.statistics.extra = Extra {
        score: ScoreKind::BrierScore,
        collected: Statistic::ALL
            .into_iter()
            .filter(|s| {
                !matches!(
                    s,
                    Statistic::Regression
                        | Statistic::InputDrift
                        | Statistic::Failures
                        | Statistic::Unlabelled
                        | Statistic::Logged
                )
            })
            .collect(),
        classes: vec!["denied".into(), "granted".into()],
        positive: Some(1),
        groups: vec!["north".into(), "south".into()],
        bins: 10,
        target_range: None,
        by_slice: true,
        missing_views: true,
        ..Extra::default()
    };
    task.of_earlier_rules(1)
}

#[test]
fn golden_bytes_of_a_task_with_further_statistics() {
    assert_eq!(Task::decode(&rich().encode()).unwrap(), rich());
    assert_eq!(
        hex::encode(rich().encode()),
        include_str!("golden_statistics.hex").trim()
    );
}

#[test]
fn a_regression_survives_its_payload() {
    let mut task = Task::example();
    task.statistics.extra = Extra {
        score: ScoreKind::Closeness,
        collected: [Statistic::Regression, Statistic::Drift].into(),
        bins: 8,
        target_range: Some(TargetRange {
            low_micro: -40_000_000,
            high_micro: 60_000_000,
        }),
        ..Extra::default()
    };
    let decoded = Task::decode(&task.encode()).unwrap();
    assert_eq!(decoded, task);
    let range = decoded.statistics.extra.target_range.unwrap();
    assert_eq!(range.ends(), (-40.0, 60.0));
}

#[test]
fn a_statistic_names_what_it_needs() {
    let refused = |change: fn(&mut Extra)| {
        let mut task = rich();
        change(&mut task.statistics.extra);
        Task::decode(&task.encode()).unwrap_err().to_string()
    };
    for (change, words) in [
        ((|e| e.classes.clear()) as fn(&mut Extra), "which needs classes"),
        (|e| e.positive = None, "a positive class and bins"),
        (|e| e.groups.clear(), "a positive class and groups"),
        (|e| e.bins = 0, "which needs bins"),
        (|e| e.bins = 51, "must be 2 to 50"),
        (|e| e.score = ScoreKind::Closeness, "a target range"),
        (|e| e.classes[1] = "denied".into(), "listed twice"),
        (|e| e.groups = vec!["one".into()], "must be 2 to 16"),
        (
            |e| {
                e.target_range = Some(TargetRange {
                    low_micro: 1,
                    high_micro: 2,
                })
            },
            "a class or a number",
        ),
    ] {
        let found = refused(change);
        assert!(found.contains(words), "{found}");
    }
}

#[test]
fn unknown_scores_and_statistics_are_refused() {
    let refused = |change: fn(&mut wire::Statistics)| {
        let mut wire = wire::Task::decode(rich().encode().as_slice()).unwrap();
        change(wire.statistics.as_mut().unwrap());
        Task::decode(&wire.encode_to_vec()).unwrap_err()
    };
    assert!(matches!(
        refused(|s| s.score = 9),
        TaskError::Unknown { what: "score", .. }
    ));
    assert!(matches!(
        refused(|s| s.collected.push(77)),
        TaskError::Unknown { found: 77, .. }
    ));
    assert!(matches!(
        refused(|s| s.collected.reverse()),
        TaskError::Order { .. }
    ));
    assert!(matches!(
        refused(|s| s.positive = "maybe".into()),
        TaskError::Missing(_)
    ));
}

#[test]
fn a_task_without_groups_has_the_bytes_it_always_had() {
    let task = sample();
    assert_eq!(task.replicate_groups, 1);
    let wire = wire::Task::decode(task.encode().as_slice()).unwrap();
    assert_eq!(wire.replicate_groups, 0);
}

#[test]
fn golden_bytes_of_a_task_with_replicate_groups() {
    let mut task = sample();
    task.eligibility = Eligibility::Open;
    task.reports_expected = 8;
    task.replicate_groups = 2;
    assert_eq!(Task::decode(&task.encode()).unwrap(), task);
    let (golden, plain) = (
        task.encode(),
        Task {
            replicate_groups: 1,
            ..task
        }
        .encode(),
    );
    // Field 22 as a varint, at the end.
    assert_eq!(golden, [plain.as_slice(), &[0xb0, 0x01, 0x02]].concat());
}

#[test]
fn more_groups_than_reports_can_fill_are_refused() {
    let refused = |change: fn(&mut Task)| {
        let mut task = sample();
        task.eligibility = Eligibility::Open;
        task.reports_expected = 0;
        change(&mut task);
        task.check().unwrap_err().to_string()
    };
    let expected = refused(|t| (t.reports_expected, t.replicate_groups) = (7, 2));
    assert!(
        expected.contains("need 8 reports, but only 7 reports are expected"),
        "{expected}"
    );
    let listed = refused(|t| {
        t.eligibility = Eligibility::List((0..11).map(|byte| PublicKey::new([byte; 32])).collect());
        t.replicate_groups = 3;
    });
    assert!(
        listed.contains("need 12 reports, but only 11 contributors are eligible"),
        "{listed}"
    );
    let most = refused(|t| (t.min_batch, t.replicate_groups) = (60_000, 2));
    assert!(most.contains("only 100000 reports fit into a batch"), "{most}");
    assert!(refused(|t| t.replicate_groups = 17).contains("must be 1 to 16"));
    assert!(refused(|t| t.replicate_groups = 0).contains("must be 1 to 16"));
}

#[test]
fn a_feedback_window_says_whether_its_noise_covers_an_exchange() {
    let window = |version| Task {
        version: TaskVersion::stored(version),
        recurrence: Some(Recurrence {
            period_ms: 60_000,
            windows: 2,
            rate_ppm: 1_000_000,
            label_delay_ms: 0,
            follows_releases: false,
            early_window: 0,
        }),
        ..sample()
    };
    for (version, covers) in [(1, false), (2, false), (3, true)] {
        let task = window(version);
        assert_eq!(Task::decode(&task.encode()).unwrap(), task);
        assert_eq!(task.covers_exchange(), covers);
        // A window that says the other is not believed.
        let mut wire = wire::Task::decode(task.encode().as_slice()).unwrap();
        wire.privacy.as_mut().unwrap().relation = if covers { 1 } else { 2 };
        let refused = Task::decode(&wire.encode_to_vec()).unwrap_err();
        assert!(matches!(
            refused,
            TaskError::Unknown {
                what: "neighbour relation",
                ..
            }
        ));
    }
    let task = Task {
        version: TaskVersion::stored(3),
        ..sample()
    };
    assert!(!task.covers_exchange());
}

#[test]
fn a_default_label_and_a_label_check_need_a_series_of_version_11() {
    let mut task = rich();
    task.version = TaskVersion::stored(11);
    task.recurrence = Some(Recurrence {
        period_ms: PERIOD_MS.1,
        windows: WINDOWS_MAX,
        rate_ppm: 1,
        label_delay_ms: 1,
        follows_releases: false,
        early_window: 0,
    });
    let mut checked = task.clone();
    checked.statistics.extra.checks_labels = true;
    task.statistics.extra.default_label = Some("denied".into());
    let is_refused = |task: &Task, change: fn(&mut Task)| {
        let mut changed = task.clone();
        change(&mut changed);
        changed.check().is_err()
    };
    for valid in [&task, &checked] {
        assert_eq!(&Task::decode(&valid.encode()).unwrap(), valid);
        assert!(is_refused(valid, |task| task.version = TaskVersion::stored(10)));
        assert!(is_refused(valid, |task| task.recurrence = None));
    }
    assert!(is_refused(&task, |task| task.statistics.extra.checks_labels = true));
    assert!(is_refused(&task, |task| task
        .recurrence
        .as_mut()
        .unwrap()
        .label_delay_ms = 0));
    assert!(is_refused(&task, |task| task.statistics.extra.default_label =
        Some("other".into())));
}

#[test]
fn planning_by_size_needs_version_12() {
    let mut task = sample();
    task.statistics.extra.plans_by_size = true;
    task.version = TaskVersion::stored(11);
    assert!(Task::decode(&task.encode()).is_err());
    task.version = TaskVersion::stored(12);
    assert_eq!(Task::decode(&task.encode()).unwrap(), task);
}

#[test]
fn an_early_window_needs_version_13_and_is_on_no_schedule() {
    let mut task = sample();
    task.recurrence = Some(Recurrence {
        period_ms: PERIOD_MS.1,
        windows: 2,
        rate_ppm: 1,
        label_delay_ms: 0,
        follows_releases: false,
        early_window: 2,
    });
    task.version = TaskVersion::stored(12);
    assert!(Task::decode(&task.encode()).is_err());
    task.version = TaskVersion::stored(13);
    assert_eq!(Task::decode(&task.encode()).unwrap(), task);
    assert_eq!(task.window_name(), format!("{}-e2", task.name));
    assert_eq!(task.schedule_starts_at_ms(), None);
}
