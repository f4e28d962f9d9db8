//! Tests of `campaign`: its rounds follow from the record.

use super::*;
use crate::task::TRAINING_VERSION;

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
    };
    let mut first = Task::example().with_name("digits-on-tills").with_statistics(
        &[RecordId::new([7; 32])],
        &["clean", "dark"],
        240,
    );
    first.version = TRAINING_VERSION;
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
    // Aggregators that do not know the field take the task as it is.
    assert_eq!(now.version, TRAINING_VERSION);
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
    assert!(refused(&|c| c.round.version = 3).contains("protocol version"));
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
}

#[test]
fn a_participation_survives_its_payload() {
    for leaves in [false, true] {
        let word = Participation {
            campaign: RecordId::new([5; 32]),
            leaves,
        };
        assert_eq!(Participation::decode(&word.encode()).unwrap(), word);
    }
}
