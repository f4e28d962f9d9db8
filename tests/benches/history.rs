//! The cost of a feedback window and of a scrape after 1,000 windows, beside their cost after 30.
//!
//! `cargo xtask bench history [-- --windows N]` prints {name, value, unit, baseline, baseline_name, ratio}. A window's time is that of
//! a node's state machines and pure jobs on a store in memory. They never wait, so on an idle machine it is CPU time. A scrape is
//! `GET /metrics` on the private API of a node process with a copy of that store. Both are medians.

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
        let role = if at < SEATS { "aggregator" } else { "company" };
        let user = Participant::init(&programs, directory.path(), name, &[role])?;
        for (seed, file) in seeds[at].iter_mut().zip(["identity.key", "node.key", "hpke.key"]) {
            hex::decode_to_slice(fs::read_to_string(user.data.join(file))?.trim(), seed)?;
        }
        people.push(user);
    }
    let now = u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis())?;
    let counts = [EARLY, windows];
    let mut networks = counts.map(|count| {
        let mut network = Network::new(seeds, now - (count as u64 + 1) * PERIOD_MS, |_| elapsed_ns());
        for _ in MEASURED..count {
            network.period();
        }
        network
    });
    // Both histories take turns, so that a change in the machine's speed affects them alike.
    let costs = Vec::from_iter((0..MEASURED).map(|_| networks.each_mut().map(Network::period)));
    for (at, name) in NAMES.into_iter().enumerate().take(SEATS + 1) {
        let [early, late] =
            [0, 1].map(|history| median_ms(costs.iter().map(|cost| cost[history][at]).collect()));
        print(&format!("history/window/{name}"), late, early);
        let mut nodes = Vec::new();
        for (network, count) in networks.iter().zip(counts) {
            network.assert_counted(count);
            let copy = directory.path().join(format!("{name}-{count}"));
            nodes.push(start(&people[at], network.nodes[at].store(), &copy)?);
        }
        let [early, late] = scrapes_ms(nodes)?;
        print(&format!("history/scrape/{name}"), late, early);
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

/// Starts a node in `directory`, with the user's keys and the contents of `disk`. Returns it with the URL of its metrics.
fn start(user: &Participant, disk: &Disk, directory: &Path) -> Result<(Node, String)> {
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
    Ok((node, format!("http://{}/metrics", ready.api)))
}

/// Scrapes two nodes in turn, and stops them.
fn scrapes_ms(nodes: Vec<(Node, String)>) -> Result<[f64; 2]> {
    let agent = ureq::Agent::config_builder().proxy(None).build().new_agent();
    let mut times = [Vec::new(), Vec::new()];
    for _ in 0..SCRAPES {
        for ((_, url), times) in nodes.iter().zip(&mut times) {
            let start = elapsed_ns();
            agent.get(url).call()?.body_mut().read_to_string()?;
            times.push(elapsed_ns() - start);
        }
    }
    for (node, _) in nodes {
        node.stop()?;
    }
    Ok(times.map(median_ms))
}

fn elapsed_ns() -> u64 {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    u64::try_from(START.elapsed().as_nanos()).unwrap_or(u64::MAX)
}

fn median_ms(mut times_ns: Vec<u64>) -> f64 {
    times_ns.sort_unstable();
    times_ns[times_ns.len() / 2] as f64 / 1e6
}
