//! The release of an improvement campaign of task version 12, from the sums that version 0.5.0 computed. It never changes, because
//! `campaign verify` rebuilds published releases.

use fieldmark_fl::{gradient, improvement};
use fieldmark_node_core::series::campaigns::Finished;
use fieldmark_protocol::campaign::{Campaign, HeadPlan, Method, RoundPlan};
use fieldmark_protocol::task::{self, Round, Training};

use super::*;
use crate::private_eval::audit::doubles;
use crate::training::improve::improve;

/// The histograms and three gradient rounds.
const TRAINING_ROUNDS: u32 = 4;

#[tokio::test(flavor = "multi_thread")]
async fn a_released_campaign_corrects_a_classifier_as_version_0_5_0_did() {
    let output = "shape = [-1, 2]\nrole = 'logits'";
    let model = (fails_on_it(-9.0), "labels = ['ham', 'spam']", output);
    Box::pin(rebuild(model, include_str!("frozen/classes.txt"))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_released_campaign_corrects_a_regressor_as_version_0_5_0_did() {
    let model = (doubles(), "", "shape = [-1, 1]");
    Box::pin(rebuild(model, include_str!("frozen/values.txt"))).await;
}

/// `frozen` has a line for the sum of each round, the verdict and the hash of the corrected graph.
async fn rebuild((graph, labels, output): (Vec<u8>, &str, &str), frozen: &str) {
    let lone = Lone::start();
    let manifest = format!("{labels}\n{INPUT}[[output]]\nname = 'y'\ndatatype = 'FP32'\n{output}\n");
    let package = lone.package(("onnx", "model.onnx", &graph), &manifest);
    let id = Box::pin(publish(&lone.node, package.path())).await;
    let release = lone.node.runners.release(id).unwrap();
    let campaign = campaign(id, &release.labels);
    let base = Base::of(
        &campaign,
        &release,
        &|_| None,
        (&lone.node.store, &Default::default()),
    );
    let company = Company {
        lone,
        folder: tempfile::tempdir().unwrap(),
        task: campaign.round.clone().with_window(now_ms(), now_ms() + 3_600_000),
        base: Arc::new(base.unwrap()),
        setup: Setup::of(&campaign).unwrap(),
    };
    let (sums, expected): (Vec<_>, Vec<_>) = frozen.lines().partition(|line| line.starts_with("round"));
    let sum = |line: &str| serde_json::from_str(line.split_once(": ").unwrap().1).unwrap();
    let mut released: Vec<Vec<i128>> = sums.into_iter().map(sum).collect();
    let mut lines = Vec::new();
    let held_out = released.pop().unwrap();
    let selection = improvement::selection(&campaign, &released, &held_out).unwrap();
    lines.push(format!(
        "selection: {:?} {}",
        selection.decision, selection.fraction
    ));
    let finished = Finished {
        last: CAMPAIGN,
        version: campaign.version.clone(),
        lesson: lesson(&company, &released),
        selection: Some(selection),
    };
    let result = Box::pin(improve(&company.lone.node, &finished)).await.unwrap();
    let graph = result.artifacts.iter().find(|file| file.path == result.entry);
    lines.push(format!("model.onnx: {}", graph.unwrap().blake3));
    assert_eq!(lines, expected);
}

/// The campaign on a release, which is a regressor if it has no classes.
fn campaign(base: RecordId, classes: &[String]) -> Campaign {
    let mut round = Task::example().with_statistics(&[base], &["clean"], RECORDS_MAX);
    round = round.of_earlier_rules(12);
    let range = classes.is_empty().then_some(TargetRange {
        low_micro: 0,
        high_micro: 4_000_000,
    });
    round.statistics.extra.target_range = range;
    round.statistics.extra.score = range.map_or(ScoreKind::Correct, |_| ScoreKind::Closeness);
    let columns = vec![ColumnLevels {
        name: "x0".to_owned(),
        edges_micro: vec![0, 700_000, 1_500_000],
        ..ColumnLevels::default()
    }];
    let layout = Layout::of_levels(&columns, classes, range.map(|range| range.ends())).unwrap();
    let plan = RoundPlan {
        sigma_squared: u64::from(GRID_STEPS).pow(2) / 16,
        norm_max: gradient::norm_max(1.0, RECORDS_MAX, GRID_STEPS),
    };
    round.training = Some(Training {
        campaign: CAMPAIGN,
        step: task::Step::Round(Round {
            number: 0,
            rounds: TRAINING_ROUNDS + 1,
            previous: None,
            length: layout.length(TRAINING_ROUNDS).unwrap(),
            norm_max: plan.norm_max,
            steps: GRID_STEPS,
            is_selection: false,
            units: None,
        }),
    });
    Campaign {
        about: String::new(),
        parameters: Vec::new(),
        loss: range.map_or(Loss::CrossEntropy, |_| Loss::SquaredError),
        clip_micro: 1_000_000,
        learning_rate_micro: 500_000,
        records: RECORDS_MAX,
        comparison: round.privacy,
        round,
        gathers_until_ms: 0,
        version: "1.1.0".to_owned(),
        rehearsed_micro: None,
        counts_held_out: true,
        method: Method::Correction(
            HeadPlan {
                rounds: vec![plan; TRAINING_ROUNDS as usize],
                scale_micro: 1_000_000,
                prior_micro: 0,
                round_ms: 60_000,
            },
            Improvement {
                columns,
                classes: classes.to_vec(),
                selection_length: holdout::length(classes.len()),
                selection_norm_max: plan.norm_max,
                findings: Vec::new(),
                accepts_accuracy_gain: false,
            },
        ),
    }
}

/// The round that follows the `released` ones.
fn lesson(company: &Company, released: &[Vec<i128>]) -> Lesson {
    let (round, improvement) = (company.task.round().unwrap(), &company.base.improvement);
    let is_selection = released.len() == TRAINING_ROUNDS as usize;
    Lesson {
        campaign: CAMPAIGN,
        base: company.task.statistics.releases[0],
        parameters: Vec::new(),
        loss: match company.base.labels.is_empty() {
            true => Loss::SquaredError,
            false => Loss::CrossEntropy,
        },
        recipe: Recipe {
            clip: 1.0,
            learning_rate: 0.5,
            records: RECORDS_MAX,
            rounds: TRAINING_ROUNDS,
            steps: GRID_STEPS,
        },
        length: match is_selection {
            true => improvement.as_ref().unwrap().selection_length,
            false => round.length,
        },
        norm_max: round.norm_max,
        released: released.to_vec(),
        trainer: Trainer::Correction(company.setup.clone(), improvement.clone().unwrap()),
        is_selection,
    }
}
