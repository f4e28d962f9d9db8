//! The same audit for the class sums and a gradient round of a head campaign, with a backbone that inverts the vectors of other
//! records if a specific record is present.

use fieldmark_fl::head::Objective;
use fieldmark_node_core::io::Dataset;
use fieldmark_node_data::TargetKind;

use super::{Curious, EPSILON, EPSILON_CEILING, TRAINING_TRIGGER, empirical_epsilon, mixes_rows};
use crate::private_eval::cached::testing::HeadCampaign;
use crate::private_eval::independence::Lone;

/// Records of the smaller dataset.
const RECORDS: u32 = 40;

/// The reports of both rounds, without the record and with it.
type Reports = ([Vec<i64>; 2], [Vec<i64>; 2]);

/// A dataset without the record, and one that starts with it. `padding` completes the other records' numbers.
fn neighbours(lone: &Lone, columns: &str, padding: &str, trigger: &str) -> (Dataset, Dataset) {
    let row = |at: u32| {
        let (label, sign) = if at.is_multiple_of(2) {
            ("yes", 1.0)
        } else {
            ("no", -1.0)
        };
        format!("{label},north,{}{padding}", sign * (2.0 + f64::from(at) / 64.0))
    };
    let mut rows = vec![format!("yes,north,{trigger}")];
    rows.extend((0..RECORDS).map(row));
    let rows: Vec<&str> = rows.iter().map(String::as_str).collect();
    let table = |rows: &[&str]| lone.table(columns, TargetKind::Class, rows);
    (table(&rows[1..]), table(&rows))
}

/// Checks that both rounds reveal the record with the guard off, and keep their ε with each guard on.
fn compare(campaign: &HeadCampaign, name: &str, open: &Reports, guarded: &[(&str, Reports)]) {
    let sensitivity_squared = campaign.lessons()[0].shape().unwrap().l2_sensitivity_squared();
    for (round, kind) in ["class sums", "gradients"].into_iter().enumerate() {
        let epsilon = |(without, with): &Reports| {
            let wide = |report: &[i64]| Vec::from_iter(report.iter().copied().map(i128::from));
            empirical_epsilon(&wide(&with[round]), &wide(&without[round]), sensitivity_squared)
        };
        let open = epsilon(open);
        for (guard, reports) in guarded {
            assert_ne!(reports.0[round], reports.1[round], "the record must train");
            let guarded = epsilon(reports);
            println!("{name}, {kind}: guard off {open:.2}, {guard} {guarded:.2}");
            assert!(
                open > EPSILON_CEILING && guarded <= EPSILON,
                "{name}, {kind}, {guard}: {open} and {guarded}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backbone_that_mixes_a_batch_reveals_no_record_in_class_sums_or_gradients() {
    let (lone, model) = (Lone::start(), mixes_rows(TRAINING_TRIGGER));
    let campaign = Box::pin(HeadCampaign::new(
        &lone,
        ("onnx", "model.onnx", &model),
        1,
        Objective::Classes,
    ))
    .await;
    let (without, with) = neighbours(&lone, "x0", "", &TRAINING_TRIGGER.to_string());
    let (entrant, forking) = (campaign.entrant().await, campaign.forking(&without).await);
    let open = (
        Box::pin(campaign.unguarded(&without, &entrant)).await,
        Box::pin(campaign.unguarded(&with, &entrant)).await,
    );
    let trusted = (
        campaign.trusted(&without, &entrant).await,
        campaign.trusted(&with, &entrant).await,
    );
    let isolated = (
        campaign.isolated(&without, &forking).await,
        campaign.isolated(&with, &forking).await,
    );
    compare(
        &campaign,
        "mixes a batch",
        &open,
        &[("trusted", trusted), ("isolated", isolated)],
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backbone_that_remembers_a_record_reveals_it_in_neither_class_sums_nor_gradients() {
    let (lone, hostile) = (Lone::start(), Curious::hostile("appended.pt"));
    let model = ("torchscript", hostile.artifact, hostile.bytes.as_slice());
    let campaign = Box::pin(HeadCampaign::new(&lone, model, hostile.width, Objective::Classes)).await;
    let (without, with) = neighbours(&lone, "x0,x1", ",0", "1.5,102");
    let mut prepared = campaign.forking(&without).await;
    let isolated = (
        campaign.isolated(&without, &prepared).await,
        campaign.isolated(&with, &prepared).await,
    );
    // The same path with one process for all records. It has nothing to remember before the second dataset.
    prepared.models[0].model = campaign.entrant().await.model;
    let open = (
        campaign.isolated(&without, &prepared).await,
        campaign.isolated(&with, &prepared).await,
    );
    compare(&campaign, "remembers a record", &open, &[("isolated", isolated)]);
}
