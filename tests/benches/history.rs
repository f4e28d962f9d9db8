//! The cost of a feedback window and of a scrape after 1,000 windows, beside their cost after 30.
//!
//! `cargo xtask bench history [-- --windows N]` prints {name, value, unit, baseline, baseline_name, ratio}. A window's time is that of
//! a node's state machines and pure jobs on a store in memory. They never wait, so on an idle machine it is CPU time. A scrape is
//! `GET /metrics` on the private API of a node process with a copy of that store. Both are medians.

#![expect(
    clippy::print_stdout,
    clippy::indexing_slicing,
    reason = "a bench prints, and has a fixed number of nodes"
)]

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::LazyLock;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use fieldmark_ledger_rocks::RocksStore;
use fieldmark_protocol::machine::{Column, Store as _};
use fieldmark_tests::{Node, NodeOptions, Participant, Programs};
use serde_json::json;

#[path = "../../node/core/tests/nodes/history/network.rs"]
mod network;

use network::{Disk, NAMES, Network, PERIOD_MS, SEATS};

const EARLY: usize = 30;
/// The number of windows in a median.
const MEASURED: usize = 15;
const SCRAPES: usize = 200;

fn main() -> Result<()> {
    let windows = std::env::args().skip_while(|word| word != "--windows").nth(1);
    let windows: usize = windows
        .map_or(Ok(1_000), |count| count.parse())
        .context("--windows needs a number")?;
    ensure!(windows > EARLY, "--windows must exceed {EARLY}");
    let directory = tempfile::tempdir()?;
    let programs = Programs::beside_this_test()?;
    let mut people = Vec::new();
    let mut seeds = [[[0_u8; 32]; 3]; 4];
    for (at, name) in NAMES.into_iter().enumerate() {
        let role = if at < SEATS { "aggregator" } else { "contributor" };
        let user = Participant::init(&programs, directory.path(), name, &[role])?;
        for (seed, file) in seeds[at].iter_mut().zip(["identity.key", "node.key", "hpke.key"]) {
            hex::decode_to_slice(fs::read_to_string(user.data.join(file))?.trim(), seed)?;
        }
        people.push(user);
    }
    let now = u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis())?;
    let mut network = Network::new(seeds, now - (windows as u64 + 1) * PERIOD_MS, |_| elapsed_ns());
    let mut costs: Vec<[u64; 4]> = Vec::new();
    let mut measure = |count: usize| -> Result<Vec<(String, f64)>> {
        costs.resize_with(count, || network.period());
        network.assert_counted(count);
        let mut lines = Vec::new();
        for (at, name) in NAMES.into_iter().enumerate().take(SEATS + 1) {
            let times = costs.iter().rev().take(MEASURED).map(|cost| cost[at]);
            lines.push((format!("history/window/{name}"), median_ms(times.collect())));
            let copy = directory.path().join(format!("{name}-{count}"));
            let scrape = scrape_ms(&people[at], network.nodes[at].store(), &copy)?;
            lines.push((format!("history/scrape/{name}"), scrape));
        }
        Ok(lines)
    };
    let early = measure(EARLY)?;
    for ((name, value), (_, baseline)) in measure(windows)?.into_iter().zip(early) {
        print(&name, value, baseline);
    }
    Ok(())
}

fn print(name: &str, value: f64, baseline: f64) {
    let ratio = value / baseline;
    let baseline_name = format!("after {EARLY} windows; the goal is a ratio of at most 1.5");
    if std::env::args().any(|word| word == "--json") {
        let line = json!({
            "name": name, "value": value, "unit": "ms", "baseline": baseline, "baseline_name": baseline_name, "ratio": ratio,
        });
        println!("{line}");
    } else {
        println!("{name:<28} {value:>8.2} ms {ratio:>6.2} of {baseline:.2} ({baseline_name})");
    }
}

/// Starts a node in `directory`, with the user's keys and the contents of `disk`, and times its scrapes.
fn scrape_ms(user: &Participant, disk: &Disk, directory: &Path) -> Result<f64> {
    fs::create_dir(directory)?;
    let data = directory.join("data");
    let copied = Command::new("cp").arg("-a").arg(&user.data).arg(&data).status()?;
    ensure!(copied.success(), "cannot copy the data directory");
    let mut store = RocksStore::open(&data.join("ledger"))?;
    for column in Column::ALL {
        store.commit(&network::copy(disk, column))?;
    }
    drop(store);
    let (node, ready) = Node::started(&user.with_data(&data), directory, &NodeOptions::default())?;
    let agent = ureq::Agent::config_builder().proxy(None).build().new_agent();
    let mut times = Vec::new();
    for _ in 0..SCRAPES {
        let start = elapsed_ns();
        agent
            .get(format!("http://{}/metrics", ready.api))
            .call()?
            .body_mut()
            .read_to_string()?;
        times.push(elapsed_ns() - start);
    }
    node.stop()?;
    Ok(median_ms(times))
}

fn elapsed_ns() -> u64 {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    u64::try_from(START.elapsed().as_nanos()).unwrap_or(u64::MAX)
}

fn median_ms(mut times_ns: Vec<u64>) -> f64 {
    times_ns.sort_unstable();
    times_ns[times_ns.len() / 2] as f64 / 1e6
}
