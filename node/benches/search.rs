//! Search latency, and the build time and memory of the index.
//!
//! `cargo xtask bench search --json -- [--releases N] [--queries N]` writes a RocksDB ledger of generated releases, publishers and
//! released leaderboards, and times what `GET /api/v1/releases` runs: `NodeHandle::search`, with rows, publishers and field
//! evidence, and the JSON encoding. HTTP is not included. Cards are generated when the index asks for them, instead of being read
//! from files, and that time is subtracted. Each line is {name, value, unit, baseline, baseline_name, ratio}.
//!
//! The measured baseline is a search without an index: it reads every release from the ledger, and no card.

#![expect(
    clippy::print_stdout,
    clippy::expect_used,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    clippy::indexing_slicing,
    reason = "a benchmark prints, computes with counts, and stops at the first error"
)]

use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use fieldmark_api::releases::DataOutline;
use fieldmark_ledger::catalogue::{self, ReleaseView};
use fieldmark_ledger_rocks::RocksStore;
use fieldmark_node::NodeHandle;
use fieldmark_node::home::Home;
use fieldmark_node::services::search::Sources;
use serde_json::json;

#[path = "search/corpus.rs"]
mod corpus;
#[path = "search/ledger.rs"]
mod ledger;

use corpus::Corpus;

const GOAL_MS: f64 = 50.0;
const SCAN: &str = "scan of the ledger without cards";

fn main() {
    let arguments: Vec<String> = std::env::args().collect();
    let after = |name: &str| arguments.get(arguments.iter().position(|one| one == name)? + 1);
    let number = |name, default| after(name).map_or(default, |value| value.parse().expect("a number"));
    let (releases, queries) = (number("--releases", 100_000), number("--queries", 500));
    let corpus = Corpus::new(releases);
    if let Some(directory) = after("--generate") {
        return ledger::generate(&corpus, Path::new(directory));
    }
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

    // Another process generates the ledger, so that the index cannot reuse memory that was freed here.
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path().join("node");
    let mut generator = Command::new(std::env::current_exe().expect("the path of this program"));
    let generated = generator
        .args(&arguments[1..])
        .arg("--generate")
        .arg(&path)
        .status();
    assert!(
        generated.is_ok_and(|status| status.success()),
        "the ledger was not generated"
    );
    let home = Home::open(&path).expect("the data directory");
    let store = RocksStore::open(&home.ledger_dir()).expect("the ledger");
    let node = fieldmark_node::offline(home, &store).expect("a handle");

    // The scan also fills RocksDB's cache, which is therefore not counted as memory of the index.
    let scan = scan(&node);
    let before_mib = resident_mib();
    let (build, card_bytes) = build(&node, &corpus);
    let (index_mib, cards_mib) = (
        resident_mib() - before_mib,
        card_bytes as f64 / f64::from(1 << 20),
    );
    let mut latencies = latencies(&node, &corpus, queries);
    let mut all: Vec<f64> = latencies.values().flatten().copied().collect();
    let scan_ms = scan.as_secs_f64() * 1e3;
    print("search p99", percentile(&mut all, 0.99), "ms", GOAL_MS, "goal");
    print("search p50", percentile(&mut all, 0.5), "ms", scan_ms, SCAN);
    print("search maximum", percentile(&mut all, 1.0), "ms", scan_ms, SCAN);
    for (kind, values) in &mut latencies {
        print(
            &format!("p50, {kind}"),
            percentile(values, 0.5),
            "ms",
            GOAL_MS,
            "goal",
        );
    }
    let (matching, text) = (matching(&node, &corpus), percentile(&mut all, 0.5));
    print("matching a header, p50", matching, "ms", text, "search p50");
    print("index build", build.as_secs_f64(), "s", scan.as_secs_f64(), SCAN);
    print("index memory", index_mib, "MiB", cards_mib, "text of the cards");
}

/// The time of one search without an index.
fn scan(node: &NodeHandle) -> Duration {
    let ids = catalogue::ids(&node.store).expect("the ids of the releases");
    let start = Instant::now();
    let views = ids
        .iter()
        .filter_map(|id| catalogue::release(&node.store, id).expect("a release"));
    let text = |view: ReleaseView| format!("{} {}", view.label(), view.release.summary).to_lowercase();
    assert!(views.map(text).filter(|text| text.contains("sentiment")).count() > 0);
    start.elapsed()
}

/// Builds the index, and returns the time that took and the bytes of the cards.
fn build(node: &NodeHandle, corpus: &Corpus) -> (Duration, usize) {
    let (generating, bytes) = (Cell::new(Duration::ZERO), Cell::new(0));
    let card = |view: &ReleaseView| {
        let start = Instant::now();
        let text = corpus.card(view);
        generating.set(generating.get() + start.elapsed());
        bytes.set(bytes.get() + text.len());
        Some(text)
    };
    let start = Instant::now();
    let signature = |view: &ReleaseView| {
        let start = Instant::now();
        let signature = corpus.signature(view);
        generating.set(generating.get() + start.elapsed());
        Some(signature)
    };
    let sources = Sources {
        card: &card,
        signature: &signature,
    };
    while node.update_search_index(Some(sources)).expect("an update") {}
    // The first search computes the leaderboards.
    let found = node.search(&node.store, &Default::default()).expect("a search");
    assert_eq!(found.total, corpus.releases);
    assert_eq!(found.releases[0].evidence[0].rank, 1);
    (start.elapsed() - generating.get(), bytes.get())
}

/// Latencies in milliseconds, by kind of query.
fn latencies(node: &NodeHandle, corpus: &Corpus, queries: usize) -> BTreeMap<&'static str, Vec<f64>> {
    let (mut latencies, mut answered) = (BTreeMap::<_, Vec<f64>>::new(), 0);
    for number in 0..queries {
        let (kind, search) = corpus.query(number);
        let start = Instant::now();
        let found = node.search(&node.store, &search).expect("a search");
        std::hint::black_box(serde_json::to_vec(&found).expect("JSON"));
        latencies
            .entry(kind)
            .or_default()
            .push(start.elapsed().as_secs_f64() * 1e3);
        answered += usize::from(!found.releases.is_empty());
    }
    assert!(
        answered * 4 >= queries * 3,
        "only {answered} of {queries} queries had results"
    );
    latencies
}

/// The median milliseconds in which the models that fit a table are found.
fn matching(node: &NodeHandle, corpus: &Corpus) -> f64 {
    let time = |table| {
        let columns = corpus.columns(table);
        let (data, start) = (
            DataOutline {
                columns,
                ..DataOutline::default()
            },
            Instant::now(),
        );
        let found = node
            .matches(&node.store, &Default::default(), &data)
            .expect("matches");
        std::hint::black_box(serde_json::to_vec(&found).expect("JSON"));
        assert!(found.fitting.total > 0 && found.undescribed == 0);
        start.elapsed().as_secs_f64() * 1e3
    };
    percentile(&mut Vec::from_iter((0..50).map(time)), 0.5)
}

/// The value that this fraction of the values does not exceed.
fn percentile(values: &mut [f64], fraction: f64) -> f64 {
    values.sort_by(f64::total_cmp);
    values[((values.len() as f64 * fraction).ceil() as usize).saturating_sub(1)]
}

fn resident_mib() -> f64 {
    let status = std::fs::read_to_string("/proc/self/status").expect("the status of this process");
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"));
    let kib = line.and_then(|line| line.split_whitespace().next()?.parse::<f64>().ok());
    kib.expect("the resident memory") / 1024.0
}
