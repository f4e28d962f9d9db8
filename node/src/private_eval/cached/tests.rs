//! The ports of a head campaign with a real runner: the cache's life cycle, the comparison, and the result.

use fieldmark_fl::head::Objective;
use fieldmark_node_core::series::campaigns::Finished;
use fieldmark_node_data::TargetKind;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::manifest::MANIFEST_FILE;
use fieldmark_protocol::release::Release;

use super::testing::{HeadCampaign, VALUE, number};
use super::*;
use crate::private_eval::audit::{TRIGGER, fails_on_it};
use crate::private_eval::independence::Lone;
use crate::private_eval::{private, trial};
use crate::training::improve;

async fn campaign(lone: &Lone, objective: Objective) -> HeadCampaign {
    let model = fails_on_it(TRIGGER);
    Box::pin(HeadCampaign::new(
        lone,
        ("onnx", "model.onnx", &model),
        1,
        objective,
    ))
    .await
}

/// A table with these labels, each with a number that is held out or trains.
fn table(lone: &Lone, target: TargetKind, rows: &[(&str, f64, bool)]) -> Dataset {
    let row =
        |(label, from, held_out): &(&str, f64, bool)| format!("{label},north,{}", number(*from, *held_out));
    let rows: Vec<String> = rows.iter().map(row).collect();
    lone.table("x0", target, &rows.iter().map(String::as_str).collect::<Vec<_>>())
}

#[tokio::test(flavor = "multi_thread")]
async fn each_mode_uses_only_its_own_cache_and_plans_from_public_sizes() {
    let lone = Lone::start();
    let (campaign, node) = (campaign(&lone, Objective::Classes).await, &lone.node);
    let data = table(
        &lone,
        TargetKind::Class,
        &[("yes", 1.0, false), ("no", -3.0, false)],
    );
    let [isolated, trusted] = [Mode::Isolated, Mode::Trusted].map(|mode| campaign.step(&data, mode));
    let from_cache = pace::head_round(&campaign.base, 0);

    let error = trusted.trial(node).await.unwrap_err();
    assert!(
        error.message.contains("campaign join intents --dataset d"),
        "{error}"
    );
    campaign.trusted(&data, &campaign.entrant().await).await;
    assert_eq!(trusted.trial(node).await.unwrap().worst_ms, from_cache);
    assert!(node.state::<Tried>().take(&trusted.batch).is_none());

    // The trusted cache does not save an isolated step its backbone.
    assert!(isolated.trial(node).await.unwrap().worst_ms > from_cache);
    let [sums, _] = campaign.lessons();
    isolated.learn(node, &sums).await.unwrap();
    assert!(node.state::<Tried>().take(&isolated.batch).is_none());
    // Its report was never sent, as after an abort, so the next step must not show that the computation had ended.
    assert!(isolated.cache(node).unwrap().stamp().is_some());
    assert!(isolated.trial(node).await.unwrap().worst_ms > from_cache);
    assert!(
        isolated.cache(node).unwrap().stamp().is_some(),
        "the trial spent time on the cache"
    );

    std::fs::write(trusted.cache(node).unwrap().path(), b"damaged").unwrap();
    assert!(trusted.trial(node).await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fast_backbone_is_allowed_the_minimum_time_for_each_record() {
    let lone = Lone::start();
    let campaign = campaign(&lone, Objective::Classes).await;
    let data = table(&lone, TargetKind::Class, &[("yes", 1.0, false)]);
    let planned_ms = campaign
        .step(&data, Mode::Isolated)
        .trial(&lone.node)
        .await
        .unwrap()
        .worst_ms;
    assert!(
        planned_ms >= 30 * u64::from(campaign.base.statistics.records_max),
        "{planned_ms}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn features_are_not_computed_for_more_records_than_were_charged() {
    let lone = Lone::start();
    let campaign = campaign(&lone, Objective::Classes).await;
    let mut data = table(&lone, TargetKind::Class, &[("yes", 1.0, false)]);
    data.records = u64::from(campaign.base.statistics.records_max) + 1;
    let (step, [sums, _]) = (campaign.step(&data, Mode::Isolated), campaign.lessons());
    step.trial(&lone.node).await.unwrap();
    let error = step.learn(&lone.node, &sums).await.unwrap_err();
    assert!(
        error.message.contains("has grown since it was charged"),
        "{error}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_file_loses_its_cache_before_the_charge() {
    let lone = Lone::start();
    let (campaign, node) = (campaign(&lone, Objective::Classes).await, &lone.node);
    let data = table(
        &lone,
        TargetKind::Class,
        &[("yes", 1.0, false), ("no", -3.0, false)],
    );
    campaign.trusted(&data, &campaign.entrant().await).await;
    let step = campaign.step(&data, Mode::Trusted);
    step.trial(node).await.unwrap();

    let longer = std::fs::read_to_string(&data.path).unwrap() + "new,yes,north,5\n";
    std::fs::write(&data.path, longer).unwrap();
    let error = step.trial(node).await.unwrap_err();
    assert!(error.message.contains("its files have changed"), "{error}");
    assert!(!step.cache(node).unwrap().path().exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_campaign_that_does_not_match_the_head_is_refused() {
    let lone = Lone::start();
    let campaign = campaign(&lone, VALUE).await;
    let release = lone.node.runners.release(campaign.id).unwrap();
    let refusal = |statistics: &fieldmark_protocol::task::Statistics, length: u32| {
        let base = Base::new(
            &release,
            campaign.base.head().unwrap().clone(),
            statistics,
            length,
        );
        base.unwrap_err().message
    };
    let mut statistics = campaign.base.statistics.clone();
    assert!(refusal(&statistics, 4).contains("trains 4 parameters, but the head has 3"));
    statistics.records_max = u32::MAX;
    assert!(refusal(&statistics, 3).contains("the limit is 1024 MiB"));
    statistics.extra.target_range = None;
    assert!(refusal(&statistics, 3).contains("no target range"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_comparison_from_the_cache_equals_running_both_releases() {
    let lone = Lone::start();
    let node = &lone.node;
    for (objective, target, labels) in [
        (
            Objective::Classes,
            TargetKind::Class,
            ["yes", "no", "YES", "rare"],
        ),
        (VALUE, TargetKind::Value, ["3.5", "0.5", "1", "1e9"]),
    ] {
        let campaign = campaign(&lone, objective).await;
        // One record trains, and the backbone fails on one that is held out.
        let mut rows = vec![(labels[0], 20.0, false), (labels[1], f64::from(TRIGGER), true)];
        rows.extend(
            labels
                .into_iter()
                .zip([1.0, -3.0, -6.0, 10.0])
                .map(|(label, from)| (label, from, true)),
        );
        let data = table(&lone, target, &rows);
        let step = campaign.comparison(&data).await;
        step.compute(node, &campaign.forking(&data).await).await.unwrap();
        let from_cache = step.compare(node).await.unwrap();

        let prepared = trial::prepare(node, &step.task, Some(&Declared::of(&data)))
            .await
            .unwrap();
        let mut sums = private::empty_sums(node, &step.task).unwrap();
        private::add_dataset(
            node,
            (&step.task, &prepared),
            (&data, prepared.open(node, &data).await.unwrap()),
            &mut sums,
            || {},
        )
        .await
        .unwrap();
        assert_eq!(from_cache, sums.finish().unwrap());
        assert_eq!(from_cache.1.records, 5);
        assert_eq!(
            Vec::from_iter(from_cache.1.models.iter().map(|model| model.failed)),
            [1, 1]
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_result_differs_from_its_base_only_in_head_and_manifest() {
    let lone = Lone::start();
    let (campaign, node) = (campaign(&lone, Objective::Classes).await, &lone.node);
    let [_, mut lesson] = campaign.lessons();
    lesson.recipe.rounds = 1;
    let finished = Finished {
        last: RecordId::new([1; 32]),
        version: "1.1.0".to_owned(),
        lesson,
        selection: None,
    };
    let result = Box::pin(improve::improve(node, &finished)).await.unwrap();
    let base = node.runners.release(campaign.id).unwrap();
    let changed = result
        .artifacts
        .iter()
        .filter(|file| !base.artifacts.contains(file));
    assert_eq!(
        Vec::from_iter(changed.map(|file| file.path.as_str())),
        [HEAD_FILE, MANIFEST_FILE]
    );
    improve::check(node, &finished, &result).unwrap();

    let refusal = |other: &Release| improve::check(node, &finished, other).unwrap_err().message;
    for (at, file) in result.artifacts.iter().enumerate() {
        let mut other = result.clone();
        other.artifacts[at].blake3 = ContentHash::new([0; 32]);
        assert!(refusal(&other).contains(&format!("its {} hashes to", file.path)));
    }
    let (mut extended, mut relabelled) = (result.clone(), result.clone());
    extended.artifacts.push(result.artifacts[0].clone());
    extended.artifacts[0].path = "adapter.bin".to_owned();
    assert!(refusal(&extended).contains("adapter.bin"));
    relabelled.labels.reverse();
    assert!(refusal(&relabelled).contains("labels"));
}
