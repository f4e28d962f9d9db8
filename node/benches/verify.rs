//! The time to verify a proof over a long series of windows.
//!
//! `cargo xtask bench verify --json -- [--windows N]` signs a series with 3 aggregators, 4 models and 3 slices, in which every
//! aggregator cosigns every window. It times what `fieldmark verify` runs on the proof of the last window: all signatures, the
//! leaderboard and the trend. Each line is {name, value, unit, baseline, baseline_name, ratio}.

#![expect(
    clippy::print_stdout,
    clippy::expect_used,
    reason = "a benchmark prints, and stops at the first error"
)]

use std::time::Instant;

use fieldmark_fl::schema::{RecordOutcome, Schema};
use fieldmark_ledger::log;
use fieldmark_ledger::store::MemoryStore;
use fieldmark_node_core::aggregation::params::schema_params;
use fieldmark_node_core::views::board::{self, Requirements};
use fieldmark_node_core::views::simulated::{Signer, publish};
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::challenge::{Challenge, Slice};
use fieldmark_protocol::cosignature::Cosignature;
use fieldmark_protocol::proof::{BYTES_MAX, Proof};
use fieldmark_protocol::release::Release;
use fieldmark_protocol::submission::Rule;
use fieldmark_protocol::task::Task;
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_protocol::{Kind, RecordId};
use serde_json::json;

const GOAL_SECONDS: f64 = 5.0;
const MODELS: usize = 4;
const SLICES: [&str; 3] = ["clean", "noisy", "rare"];

fn main() {
    let arguments: Vec<String> = std::env::args().collect();
    let windows = arguments.iter().skip_while(|one| *one != "--windows").nth(1);
    let windows = windows.map_or(1_000, |value| value.parse().expect("a number"));
    let print = |name: &str, value: f64, unit: &str, baseline: f64, baseline_name: &str| {
        let ratio = value / baseline;
        if arguments.iter().any(|one| one == "--json") {
            let line = json!({
                "name": name, "value": value, "unit": unit, "baseline": baseline, "baseline_name": baseline_name, "ratio": ratio,
            });
            println!("{line}");
        } else {
            println!("{name:<28} {value:>10.2} {unit:<4} {ratio:>8.3} of {baseline:.2} ({baseline_name})");
        }
    };
    let mut store = MemoryStore::new();
    let last = series(&mut store, windows);
    let (proof, writing) = timed(|| board::proof(&store, &last, &TrustPolicy::default()).expect("a proof"));
    let (_, signatures) = timed(|| Proof::decode(&proof).expect("valid signatures"));
    let (verified, verifying) =
        timed(|| board::verify(&proof, &Requirements::default()).expect("a valid proof"));
    assert_eq!(verified.board.models.len(), MODELS);
    let scored = verified
        .trend
        .and_then(|trend| Some(trend.models.first()?.points.len() as u64));
    assert_eq!(scored.unwrap_or(1), windows, "every window is scored");

    let mib = |bytes: usize| bytes as f64 / f64::from(1 << 20);
    print(
        &format!("verify {windows} windows"),
        verifying,
        "s",
        GOAL_SECONDS,
        "goal",
    );
    print("signatures and hashes", signatures, "s", verifying, "verify");
    print("write the proof", writing, "s", verifying, "verify");
    print("proof size", mib(proof.len()), "MiB", mib(BYTES_MAX), "limit");
}

/// The result, and the seconds that it took.
fn timed<T>(work: impl FnOnce() -> T) -> (T, f64) {
    let start = Instant::now();
    (work(), start.elapsed().as_secs_f64())
}

/// Signs a series of released windows, and returns the last challenge.
fn series(store: &mut MemoryStore, windows: u64) -> RecordId {
    let mut committee = [3, 4, 5].map(|seed| Signer::aggregator(seed, store));
    let mut operator = Signer::identity(2);
    let release = |seed| Signer::identity(seed).say(store, Kind::Release, Release::example().encode());
    let releases: Vec<RecordId> = (30..).take(MODELS).map(release).collect();
    let slice = |name: &str| Slice {
        name: name.to_owned(),
        description: String::new(),
    };
    let mut previous = None;
    for window in 0..windows {
        let mut task = Task::example()
            .with_committee(committee.iter().map(Signer::seat))
            .with_statistics(&releases, &SLICES, 10_000)
            .with_window(1_000 * (window + 1), 1_000 * (window + 2));
        (task.privacy.sigma_squared, task.min_batch, task.window) = (1, 3, window);
        let id = operator.say(store, Kind::Task, task.encode());
        let challenge = Challenge {
            name: format!("window-{}", window + 1),
            scenario: "Generated.".to_owned(),
            task: id,
            slices: SLICES.map(slice).into(),
            clean_slice: "clean".to_owned(),
            metric: "accuracy".to_owned(),
            previous,
            witnesses: Vec::new(),
            submissions: Rule::default(),
        };
        let challenge = operator.say(store, Kind::Challenge, challenge.encode());
        publish(store, &mut committee, (id, &task), 5, &sums(&task));
        let last_three = |node: &Signer| {
            let places = log::places(store, &node.seat().node_key, 4 * window);
            places.expect("a store in memory").into_iter().map(|(_, id)| id)
        };
        let cosignature = Cosignature {
            challenge,
            batch: BatchId { task: id, window },
            records: committee.iter().flat_map(last_three).collect(),
            operator_records: 2 * (window + 1),
            operator_head: challenge,
        };
        for node in &mut committee {
            node.say(store, Kind::Checkpoint, cosignature.encode());
        }
        previous = Some(challenge);
    }
    previous.expect("at least one window")
}

/// The sums over 500 records, on which every model is better than the one before. They vary between windows.
fn sums(task: &Task) -> Vec<i128> {
    let drift = usize::try_from(task.window % 7).expect("a small number");
    let outcome = |record: usize| {
        let correct = |model| {
            (0..SLICES.len())
                .map(|slice| record % 100 < 60 + drift + 4 * model - 10 * slice)
                .collect()
        };
        RecordOutcome {
            correct: (0..MODELS).map(correct).collect(),
            confidence: vec![vec![0.5; SLICES.len()]; MODELS],
            details: None,
        }
    };
    let schema = Schema::new(&schema_params(task)).expect("a valid task");
    let sums = schema.measure(&(0..500).map(outcome).collect::<Vec<_>>());
    schema.release(&sums.expect("valid outcomes"))
}
