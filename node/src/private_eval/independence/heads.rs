//! The same property for the class sums and gradient rounds of a head campaign, through the feature cache of each mode. Their reports
//! are rounded once, so report(D + r) − report(D) equals report({r}) up to rounding, and is within the sensitivity.

use fieldmark_fl::head::Objective;
use fieldmark_node_data::TargetKind;

use super::Lone;
use crate::private_eval::audit::{TRAINING_TRIGGER, fails_on_it, mixes_rows};
use crate::private_eval::cached::testing::{HeadCampaign, VALUE, number};
use crate::private_eval::declared::Declared;

/// The row of a record that trains.
fn training(label: &str, from: f64) -> String {
    format!("{label},north,{}", number(from, false))
}

/// Checks the property for each unusual row. Its flag says whether it must add something, or nothing.
async fn check(model: &[u8], objective: Objective, usual: &[String], unusual: &[(String, Option<bool>)]) {
    let lone = Lone::start();
    let campaign = Box::pin(HeadCampaign::new(
        &lone,
        ("onnx", "model.onnx", model),
        1,
        objective,
    ))
    .await;
    let target = if objective == VALUE {
        TargetKind::Value
    } else {
        TargetKind::Class
    };
    let usual: Vec<&str> = usual.iter().map(String::as_str).collect();
    let rows: Vec<&str> = unusual.iter().map(|(row, _)| row.as_str()).collect();
    let (smaller, pairs) = lone.neighbours(("x0", target), &usual, &rows);
    let (forking, entrant) = (campaign.forking(&smaller).await, campaign.entrant().await);
    let sensitivity_squared = campaign.lessons()[0].shape().unwrap().l2_sensitivity_squared();
    let without = [
        campaign.isolated(&smaller, &forking).await,
        campaign.trusted(&smaller, &entrant).await,
    ];
    for ((larger, alone), (row, adds)) in pairs.iter().zip(unusual) {
        assert_eq!(Declared::of(larger), Declared::of(&smaller));
        let own = campaign.isolated(alone, &forking).await;
        let with = [
            campaign.isolated(larger, &forking).await,
            campaign.trusted(larger, &entrant).await,
        ];
        for (mode, round) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
            let case = format!("{row} in mode {mode}, round {round}");
            let (with, without, own) = (&with[mode][round], &without[mode][round], &own[round]);
            let difference: Vec<i64> = with
                .iter()
                .zip(without)
                .map(|(with, without)| with - without)
                .collect();
            let square: u64 = difference.iter().map(|entry| entry.unsigned_abs().pow(2)).sum();
            assert!(square <= sensitivity_squared, "{case}: {difference:?}");
            // Each of the three reports is truncated by less than one step.
            let is_own = difference
                .iter()
                .zip(own)
                .all(|(entry, own)| entry.abs_diff(*own) <= 2);
            assert!(is_own, "{case}: {difference:?}, but {own:?} alone");
            assert!(
                adds.is_none_or(|adds| adds == (square > 0)),
                "{case}: {difference:?}"
            );
        }
    }
}

fn classes() -> Vec<String> {
    vec![training("yes", 1.0), training("no", -3.0), training("no", 3.0)]
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_adds_only_its_own_term_to_class_sums_and_gradients() {
    let unusual = [
        (training("yes", -10.0), Some(true)),
        (training("YES", 10.0), Some(true)),
        (training("1.0", 12.0), Some(true)),
        (training("rare-disease", 14.0), Some(false)),
        (format!("yes,north,{}", number(16.0, true)), Some(false)),
        (training("yes", TRAINING_TRIGGER.into()), Some(false)),
        ("no,north,1e30".to_owned(), None),
    ];
    Box::pin(check(
        &fails_on_it(TRAINING_TRIGGER),
        Objective::Classes,
        &classes(),
        &unusual,
    ))
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_adds_only_its_own_term_to_the_rounds_of_a_regression_head() {
    let unusual = [
        (training("1e9", -10.0), Some(true)),
        (training("1", TRAINING_TRIGGER.into()), Some(false)),
        ("1,north,1e30".to_owned(), None),
    ];
    let usual = [training("1", 1.0), training("2.5", -3.0)];
    Box::pin(check(&fails_on_it(TRAINING_TRIGGER), VALUE, &usual, &unusual)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backbone_that_mixes_a_batch_changes_no_other_record_in_either_mode() {
    let unusual = [(format!("yes,north,{TRAINING_TRIGGER}"), Some(true))];
    Box::pin(check(
        &mixes_rows(TRAINING_TRIGGER),
        Objective::Classes,
        &classes(),
        &unusual,
    ))
    .await;
}
