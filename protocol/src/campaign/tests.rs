//! Tests of `campaign`: its rounds follow from the record.

use super::*;
use crate::task::{ColumnLevels, GRID_STEPS, TaskVersion};

fn sample() -> Campaign {
    let privacy = Privacy {
        epsilon_micro: 4_000_000,
        delta_pico: 1_000_000,
        sigma_squared: 90_000,
        l2_squared: 12_000,
    };
    let round = Round {
        number: 0,
        rounds: 30,
        previous: None,
        length: 650,
        norm_max: 30_000,
        steps: GRID_STEPS,
        is_selection: false,
        units: None,
    };
    let mut first = Task::example().with_name("digits-on-tills").with_statistics(
        &[RecordId::new([7; 32])],
        &["clean", "dark"],
        240,
    );
    first = first.of_earlier_rules(4);
    first.statistics.paired = true;
    first.privacy = privacy;
    (first.min_batch, first.reports_expected) = (3, 5);
    first.training = Some(Training {
        campaign: RecordId::new([0; 32]),
        step: Step::Round(round),
    });
    Campaign {
        about: "Digits on tills".into(),
        parameters: vec!["head.weight".into(), "head.bias".into()],
        loss: Loss::CrossEntropy,
        clip_micro: 1_000_000,
        learning_rate_micro: 500_000,
        records: 960,
        round: first,
        comparison: privacy,
        gathers_until_ms: 9_000,
        version: "1.1.0".into(),
        rehearsed_micro: Some([500_000, 750_000]),
        counts_held_out: false,
        method: Method::Part,
    }
}

/// The same campaign, whose comparison counts no more than can be kept from training.
fn held_out() -> Campaign {
    Campaign {
        counts_held_out: true,
        ..sample()
    }
}

/// The bytes in the ledger of everybody.
#[test]
fn golden_bytes_of_a_campaign() {
    let golden = include_str!("golden_campaign.hex").trim();
    assert_eq!(hex::encode(sample().encode()), golden);
    assert_eq!(hex::encode(held_out().encode()), format!("{golden}6001"));
    for payload in [golden.to_owned(), format!("{golden}6001")] {
        let campaign = Campaign::decode(&hex::decode(&payload).unwrap()).unwrap();
        assert_eq!(hex::encode(campaign.encode()), payload);
        assert_eq!(campaign.round.round().unwrap().steps, 1_024);
        assert!(campaign.method == Method::Part && !campaign.round.has_share_blobs());
    }
}

#[test]
fn a_campaign_survives_its_payload_and_so_do_its_tasks() {
    let campaign = sample();
    assert_eq!(Campaign::decode(&campaign.encode()).unwrap(), campaign);
    let position = TaskPosition {
        campaign: RecordId::new([5; 32]),
        window: 4,
        number: 3,
        previous: Some(RecordId::new([6; 32])),
        reports_expected: 4,
        opens_at_ms: 1_000,
        units: None,
    };
    let round = campaign.task(&position);
    assert_eq!(Task::decode(&round.encode()).unwrap(), round);
    assert_eq!((round.closes_at_ms, round.round().unwrap().number), (61_000, 3));
    let compared = campaign.compared(&position, RecordId::new([8; 32]));
    assert_eq!(Task::decode(&compared.encode()).unwrap(), compared);
    assert!(compared.round().is_none() && compared.statistics.releases.len() == 2);
}

#[test]
fn a_comparison_counts_no_more_than_can_be_kept_from_training() {
    let compared = |campaign: Campaign| {
        let campaign = Campaign::decode(&campaign.encode()).unwrap();
        campaign.compared(&TaskPosition::default(), RecordId::new([8; 32]))
    };
    let (before, now) = (compared(sample()), compared(held_out()));
    assert_eq!(before.statistics.records_max, 240);
    assert_eq!(now.statistics.records_max, 99);
    // A company with as many records as a round counts has no more than that to count.
    assert_eq!(now.counted(240), 99);
}

#[test]
fn what_rounds_cannot_follow_from_is_refused() {
    let refused = |change: &dyn Fn(&mut Campaign)| {
        let mut campaign = sample();
        change(&mut campaign);
        Campaign::decode(&campaign.encode()).unwrap_err().to_string()
    };
    assert!(refused(&|c| c.round.opens_at_ms = 1).contains("first round"));
    assert!(refused(&|c| c.round.training = None).contains("first round"));
    assert!(refused(&|c| c.round.version = TaskVersion::stored(3)).contains("protocol version"));
    assert!(refused(&|c| c.loss = Loss::SquaredError).contains("target range"));
    assert!(refused(&|c| c.parameters.clear()).contains("number of parameters"));
    assert!(refused(&|c| c.clip_micro = 0).contains("clip norm"));
    let long = "n".repeat(60);
    assert!(refused(&|c| c.round.name.clone_from(&long)).contains("name"));
}

#[test]
fn a_task_says_which_round_it_is_or_is_refused() {
    let refused = |change: &dyn Fn(&mut Round)| {
        let mut round = sample().round;
        if let Some(Training {
            step: Step::Round(inner),
            ..
        }) = &mut round.training
        {
            change(inner);
        }
        Task::decode(&round.encode()).unwrap_err().to_string()
    };
    assert!(refused(&|r| r.number = 30).contains("the round number"));
    assert!(refused(&|r| r.number = 1).contains("previous round"));
    assert!(refused(&|r| r.rounds = 0).contains("number of rounds"));
    assert!(refused(&|r| r.steps = 2_048).contains("the grid of a round below version 8"));
}

#[test]
fn a_participation_survives_its_payload() {
    for leaves in [false, true] {
        let word = Participation {
            campaign: RecordId::new([5; 32]),
            leaves,
            returns_in: 7,
        };
        assert_eq!(Participation::decode(&word.encode()).unwrap(), word);
    }
}

/// A head campaign of three rounds, whose first takes an hour.
fn with_head() -> Campaign {
    let mut campaign = held_out();
    campaign.round.version = TaskVersion::stored(8);
    campaign.round.closes_at_ms = 3_600_000;
    if let Some(Training {
        step: Step::Round(round),
        ..
    }) = &mut campaign.round.training
    {
        (round.rounds, round.length, round.steps) = (3, 7_469, 4_096);
    }
    let plan = |(sigma_squared, norm_max)| RoundPlan {
        sigma_squared,
        norm_max,
    };
    campaign.method = Method::Head(HeadPlan {
        rounds: [(90_000, 30_000), (400_000, 9_000), (500_000, 8_000)]
            .map(plan)
            .into(),
        scale_micro: 20_000_000,
        prior_micro: 0,
        round_ms: 30_000,
    });
    campaign
}

#[test]
fn each_round_of_a_head_campaign_has_its_own_noise_bound_and_window() {
    let campaign = Campaign::decode(&with_head().encode()).unwrap();
    assert_eq!(campaign, with_head());
    let position = |number| TaskPosition {
        number,
        previous: (number > 0).then(|| RecordId::new([6; 32])),
        opens_at_ms: 1_000,
        ..TaskPosition::default()
    };
    let terms = [0, 1, 2].map(|number| {
        let task = Task::decode(&campaign.task(&position(number)).encode()).unwrap();
        let round = task.round().unwrap();
        assert!(task.has_share_blobs() && round.steps == 4_096);
        (task.privacy.sigma_squared, round.norm_max, task.closes_at_ms)
    });
    let expected = [
        (90_000, 30_000, 3_601_000),
        (400_000, 9_000, 31_000),
        (500_000, 8_000, 31_000),
    ];
    assert_eq!(terms, expected);
    let compared = campaign.compared(&position(0), RecordId::new([8; 32]));
    assert_eq!(
        (compared.closes_at_ms, compared.version),
        (31_000, TaskVersion::stored(8))
    );
    assert!(!compared.has_share_blobs());
}

#[test]
fn a_head_plan_must_match_the_first_round() {
    let refused = |change: &dyn Fn(&mut HeadPlan)| {
        let mut campaign = with_head();
        let Method::Head(plan) = &mut campaign.method else {
            panic!()
        };
        change(plan);
        Campaign::decode(&campaign.encode()).unwrap_err().to_string()
    };
    assert!(refused(&|head| head.rounds.truncate(2)).contains("planned rounds is 2, must be 3"));
    assert!(refused(&|head| head.rounds[0].sigma_squared += 1).contains("first round"));
    assert!(refused(&|head| head.rounds[0].norm_max += 1).contains("first round"));
    assert!(refused(&|head| head.rounds[2].sigma_squared = 0).contains("noise scale"));
    assert!(refused(&|head| head.scale_micro = 0).contains("the scale"));
    assert!(refused(&|head| head.round_ms = 0).contains("a round's length"));
    let early = Campaign {
        method: with_head().method,
        ..sample()
    };
    let error = Campaign::decode(&early.encode()).unwrap_err().to_string();
    assert!(
        error.contains("protocol version that can train a head"),
        "{error}"
    );
}

#[test]
fn a_campaign_is_read_from_the_placeholder_that_earlier_releases_stored() {
    let campaign = with_head();
    for (nested, nested_later) in [(campaign.encode(), Vec::new()), (Vec::new(), campaign.encode())] {
        let outer = wire::Campaign {
            nested,
            nested_later,
            ..sample().to_wire()
        };
        assert_eq!(Campaign::decode(&outer.encode_to_vec()).unwrap(), campaign);
    }
    assert_eq!(Campaign::decode(&campaign.encode()).unwrap(), campaign);
}

#[test]
fn a_campaign_without_a_backbone_cannot_plan_by_size() {
    let mut campaign = sample();
    campaign.round.version = TaskVersion::stored(12);
    campaign.check().unwrap();
    campaign.round.statistics.extra.plans_by_size = true;
    assert!(matches!(campaign.check(), Err(CampaignError::Missing(_))));
}

/// A table's improvement, with two training rounds.
fn improving() -> Campaign {
    let mut campaign = with_head();
    campaign.round.version = TaskVersion::stored(12);
    campaign.round.statistics.slices.truncate(1);
    campaign.comparison.sigma_squared = 7;
    let mut plan = campaign.method.plan().unwrap().clone();
    plan.rounds.truncate(2);
    campaign.method = Method::Correction(
        plan,
        Improvement {
            columns: vec![ColumnLevels {
                name: "a".into(),
                categories: vec!["x".into()],
                edges_micro: Vec::new(),
            }],
            classes: vec!["n".into(), "y".into()],
            selection_length: 20,
            selection_norm_max: 5_000,
            findings: Vec::new(),
            accepts_accuracy_gain: false,
        },
    );
    campaign
}

#[test]
fn an_improvement_needs_no_contract_and_ends_with_a_selection() {
    let campaign = improving();
    assert_eq!(Campaign::decode(&campaign.encode()).unwrap(), campaign);
    let golden = "82011b0a0e0a0676616c75657312016112017812016e1201791814208827";
    assert!(hex::encode(campaign.encode()).ends_with(golden));
    assert!(campaign.kind() == CampaignKind::Correction && campaign.runs_model());
    let selection = campaign.selection().unwrap();
    assert_eq!(Task::decode(&selection.encode()).unwrap(), selection);
    assert!(selection.reads_held_out() && !campaign.round.reads_held_out());
    let round = selection.round().unwrap();
    assert_eq!((round.number, round.length, round.norm_max), (2, 20, 5_000));
    assert_eq!(selection.privacy, campaign.comparison);
    assert_eq!(with_head().selection(), None);
}

#[test]
fn the_rule_of_a_selection_is_signed() {
    let mut campaign = improving();
    terms_of(&mut campaign).accepts_accuracy_gain = true;
    assert_eq!(Campaign::decode(&campaign.encode()).unwrap(), campaign);
    assert!(hex::encode(campaign.encode()).ends_with("18142088273001"));
}

#[test]
fn an_invalid_improvement_is_refused() {
    let refused = |change: &dyn Fn(&mut Campaign)| {
        let mut campaign = improving();
        change(&mut campaign);
        Campaign::decode(&campaign.encode()).unwrap_err().to_string()
    };
    assert!(refused(&|it| it.round.version = TaskVersion::stored(11)).contains("protocol version"));
    let planless = wire::Campaign {
        head: None,
        ..improving().to_wire()
    };
    assert!(
        Campaign::from_wire(planless)
            .unwrap_err()
            .to_string()
            .contains("model to improve")
    );
    assert!(refused(&|it| it.round.statistics.extra.per_site = true).contains("per_site"));
    assert!(refused(&|it| it.comparison.sigma_squared = 0).contains("noise scale"));
    let terms = |change: fn(&mut Improvement)| refused(&|it| change(terms_of(it)));
    assert!(terms(|it| it.columns.clear()).contains("corrected columns"));
    assert!(terms(|it| it.columns.extend_from_within(..)).contains("distinct name"));
    assert!(terms(|it| it.columns[0].categories.clear()).contains("categories or edges"));
    assert!(terms(|it| it.classes.truncate(1)).contains("number of classes"));
    assert!(terms(|it| it.findings.push(ParentFinding::Class(0))).contains("number of findings"));
}

fn terms_of(campaign: &mut Campaign) -> &mut Improvement {
    let Method::Correction(_, terms) = &mut campaign.method else {
        panic!()
    };
    terms
}

#[test]
fn a_current_selection_lists_findings_and_has_its_shares_in_the_ledger() {
    let mut campaign = improving();
    assert!(campaign.selection().unwrap().has_share_blobs());
    campaign.round.version = TaskVersion::CURRENT;
    campaign.round.statistics.extra.has_earlier_labels = false;
    let level = |first| ParentFinding::Levels {
        column: 0,
        first,
        last: first,
    };
    terms_of(&mut campaign).findings = vec![
        ParentFinding::Class(1),
        level(1),
        ParentFinding::Other("dark images".into()),
    ];
    assert_eq!(Campaign::decode(&campaign.encode()).unwrap(), campaign);
    assert_eq!(Vec::from_iter(terms_of(&mut campaign).tested()), [[0, 1, 1]]);
    let with_units = |values| {
        campaign.task(&TaskPosition {
            number: 2,
            previous: Some(RecordId::new([1; 32])),
            units: Some(SelectionUnits::new(values, true)),
            ..TaskPosition::default()
        })
    };
    let selection = with_units([0.5, 2.0, 8.0]);
    assert!(!selection.has_share_blobs() && campaign.round.has_share_blobs());
    assert_eq!(Task::decode(&selection.encode()).unwrap(), selection);
    assert!(Task::decode(&with_units([0.5, f64::NAN, 8.0]).encode()).is_err());
    for unknown in [level(3), level(1), ParentFinding::Class(2)] {
        let mut wrong = campaign.clone();
        terms_of(&mut wrong).findings.push(unknown);
        assert!(Campaign::decode(&wrong.encode()).is_err());
    }
}
