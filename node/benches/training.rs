//! What a campaign comes to on the demo's digits, and how fast gradients are.
//!
//! `cargo xtask bench training [--json]` prepares model and images, and prints {name, value, unit, baseline, baseline_name,
//! ratio}. Scores are right answers in percent on records that never train, the mean of several draws of noise; the baseline is
//! the release before training, or what else the name says.

#![expect(
    clippy::print_stdout,
    clippy::expect_used,
    reason = "a bench prints, and ends where it cannot go on"
)]

use std::path::Path;
use std::time::Instant;

use fieldmark_node::rehearsal::{Lab, Plan, Rehearsed};
use fieldmark_node_data::{CorruptionRule, Range, ReadOptions, Source as Record, open_with};
use fieldmark_package::{Package, RunnerBuilder, Source};
use fieldmark_prediction::{DatasetSchema, Signature};
use fieldmark_protocol::campaign::Loss;
use fieldmark_supervisor::SupervisorConfig;
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};
use serde_json::json;

/// What the companies' cameras see beside clean images.
const VIEWS: [(&str, &str, u8); 4] = [
    ("contrast", "contrast", 4),
    ("contrast-5", "contrast", 5),
    ("low-light", "low-light", 5),
    ("sensor-noise", "noise", 3),
];
const PLAN: Plan = Plan {
    companies: 5,
    records: 240,
    aggregators: 3,
    privacy: Some((4.0, 1e-6)),
    clip: 1.0,
    learning_rate: 0.5,
    rounds: 30,
    hostile: 0,
    seed: 0,
};

async fn lab(package: &Path, data: &Path, processes: usize) -> Lab {
    let config = SupervisorConfig::beside_current_exe().expect("the runners are built");
    let builder = RunnerBuilder::new(package, config);
    let read = Package::read(package).expect("a package");
    let release = read.hash().expect("its files");
    let spec = builder.prepare(&release, Source::Folder(package)).await;
    let rule = |(slice, operator, severity): &(&str, &str, u8)| CorruptionRule {
        slice: (*slice).to_owned(),
        operator: (*operator).to_owned(),
        severity: *severity,
    };
    let options = ReadOptions {
        range: Some(Range { low: 0.0, high: 16.0 }),
        corruptions: VIEWS.iter().map(rule).collect(),
        ..ReadOptions::default()
    };
    let file = open_with(data, &options).expect("the images");
    let (given, summary) = (DatasetSchema::of(&file), file.summary().clone());
    let records: Result<Vec<Record>, _> = file.records_with(&[1; 32]).expect("views").collect();
    let rehearsed = Rehearsed {
        spec: spec.expect("a runner"),
        signature: Signature::new(&release, Some(read.manifest())),
        part: "head",
        loss: Loss::CrossEntropy,
        records_max: usize::MAX,
        processes,
    };
    let slices = summary.slices.iter().map(ToString::to_string).collect();
    let of = (given, summary.labels.clone());
    let lab = Lab::open(
        builder.config.clone(),
        rehearsed,
        of,
        records.expect("records"),
        slices,
    )
    .await;
    lab.expect("a model that can be trained")
}

/// Gradients a second where everything shares one core.
async fn rate(package: &Path, data: &Path) -> f64 {
    let all = sched_getaffinity(None).expect("the cores of this process");
    let mut one = CpuSet::new();
    one.set((0..CpuSet::MAX_CPU).find(|core| all.is_set(*core)).unwrap_or(0));
    sched_setaffinity(None, &one).expect("one core");
    let lab = lab(package, data, 1).await;
    lab.gradients(lab.base()).await.expect("gradients");
    let started = Instant::now();
    let mut done = 0;
    while started.elapsed().as_secs() < 3 {
        done += lab.gradients(lab.base()).await.expect("gradients").len();
    }
    let rate = done as f64 / started.elapsed().as_secs_f64();
    sched_setaffinity(None, &all).expect("all cores");
    rate
}

fn print(as_json: bool, name: &str, (value, unit): (f64, &str), (baseline, of): (f64, &str)) {
    let ratio = value / baseline;
    if as_json {
        let line = json!({
            "name": format!("training/{name}"), "value": value, "unit": unit, "baseline": baseline, "baseline_name": of,
            "ratio": ratio,
        });
        println!("{line}");
    } else {
        println!("{name:<24} {value:>8.1} {unit:<10} {ratio:>6.3} of {baseline:.1} {of}");
    }
}

fn main() {
    let arguments: Vec<String> = std::env::args().collect();
    let named = |name: &str| {
        let at = arguments.iter().position(|argument| argument == name)?;
        arguments.get(at + 1).cloned()
    };
    let as_json = arguments.iter().any(|argument| argument == "--json");
    let package = named("--package").expect("--package DIR");
    let data = named("--data").expect("--data FILE");
    let seeds: u64 = named("--seeds").map_or(5, |seeds| seeds.parse().expect("a number"));
    let (package, data) = (Path::new(&package), Path::new(&data));
    // One thread, so that the core can be chosen for all that it starts.
    let single = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let rate = single.expect("a runtime").block_on(rate(package, data));
    print(
        as_json,
        "gradients",
        (rate, "records/s"),
        (1_000.0, "wanted on one core"),
    );
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(scores(as_json, (package, data), seeds));
}

/// What the campaign comes to, at several ε and with others in it.
async fn scores(as_json: bool, (package, data): (&Path, &Path), seeds: u64) {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let lab = lab(package, data, cores).await;
    let before = 100.0 * lab.score(lab.base()).await.expect("a score");
    let mean = async |plan: Plan| {
        let mut sum = 0.0;
        for seed in 0..seeds {
            let weights = lab.train(&Plan { seed, ..plan }).await.expect("weights");
            sum += lab.score(&weights).await.expect("a score");
        }
        100.0 * sum / seeds as f64
    };
    let mut at_four = before;
    for epsilon in [1.0, 2.0, 4.0, 8.0] {
        let after = mean(Plan {
            privacy: Some((epsilon, 1e-6)),
            ..PLAN
        })
        .await;
        at_four = if epsilon == 4.0 { after } else { at_four };
        print(
            as_json,
            &format!("epsilon-{epsilon}"),
            (after, "percent"),
            (before, "before"),
        );
    }
    // All records at one company, whose report may be as long as five.
    let pooled = Plan {
        companies: 1,
        records: PLAN.companies * PLAN.records,
        ..PLAN
    };
    let others = [
        ("pooled", pooled),
        ("one-hostile", Plan { hostile: 1, ..PLAN }),
        (
            "one-noise",
            Plan {
                aggregators: 1,
                ..PLAN
            },
        ),
    ];
    for (name, plan) in others {
        let after = mean(plan).await;
        print(
            as_json,
            name,
            (after, "percent"),
            (at_four, "five companies at epsilon 4"),
        );
    }
}
