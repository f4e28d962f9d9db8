//! Charging the persons of a population on a running node: time, disk and memory, and how long a peer waits meanwhile.
//!
//! `cargo xtask bench privacy [-- --persons N]` prints {name, value, unit, baseline, baseline_name, ratio} for N persons (a million
//! by default) and for ten times as many. The time is that of `POST /admissions`: reading the file, hashing and sorting its persons,
//! and writing the ledger durably. The peer is a new node that can get a challenge only from the node that is charging.

#![expect(
    clippy::cast_precision_loss,
    reason = "a bench prints, and computes with counts"
)]

use std::fs::{self, File};
use std::io::{BufWriter, Write as _};
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use fieldmark_tests::{COMPANIES, Consortium, Node, NodeOptions, OPERATOR, Participant};
use serde_json::{Value, json};

const COMPANY: &str = COMPANIES[0];
const CHALLENGE: &str = "stars";

struct Measured {
    adding_s: f64,
    charging_s: f64,
    bytes_each: f64,
    peak_mb: f64,
    /// Seconds until a new peer has the challenge, from an idle node and during the charge.
    peer_s: [f64; 2],
}

fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().collect();
    let persons = arguments
        .iter()
        .skip_while(|argument| *argument != "--persons")
        .nth(1);
    let persons: u64 = persons
        .map_or(Ok(1_000_000), |count| count.parse())
        .context("--persons needs a number")?;
    let print = |name: String, value: f64, unit: &str, (baseline, baseline_name): (f64, &str)| {
        let ratio = value / baseline;
        if arguments.iter().any(|argument| argument == "--json") {
            let line = json!({ "name": name, "value": value, "unit": unit, "baseline": baseline, "baseline_name": baseline_name, "ratio": ratio });
            println!("{line}");
        } else {
            println!("{name:<32} {value:>9.2} {unit:<8} {ratio:>7.3} of {baseline:.2} ({baseline_name})");
        }
    };
    let mut goal = (5.0, "goal");
    for persons in [persons, 10 * persons] {
        let (found, name) = (measure(persons)?, |what: &str| {
            format!("persons/{persons}/{what}")
        });
        print(name("charge"), found.charging_s, "s", goal);
        print(name("disk"), found.bytes_each, "B/person", (100.0, "goal"));
        print(name("memory"), found.peak_mb, "MB", (500.0, "goal"));
        print(
            name("peer"),
            found.peer_s[1],
            "s",
            (found.peer_s[0], "an idle node"),
        );
        print(
            name("data add"),
            found.adding_s,
            "s",
            (found.charging_s, "the charge"),
        );
        goal = (
            found.charging_s,
            "a tenth of the persons; the goal is a ratio of 12",
        );
    }
    Ok(())
}

fn measure(persons: u64) -> Result<Measured> {
    let mut network = Consortium::start()?;
    let keys = "models = ['external:one']\nmetric = 'supplied'\nscore_range = [1, 5]\nscoring = 'stars'\nrecords_max = 1000\nwindow_seconds = 7200";
    network.create(CHALLENGE, keys)?;
    let mut table = BufWriter::new(File::create(network.path("visits.csv"))?);
    writeln!(table, "id,patient,dose,label")?;
    for person in 0..persons {
        writeln!(table, "v{person},p{person},{},{}", person % 977, person % 2)?;
    }
    table.flush()?;
    let began = Instant::now();
    network.ask(
        COMPANY,
        "data add visits.csv --name visits --person patient --population patients",
    )?;
    let adding_s = began.elapsed().as_secs_f64();

    let task = network
        .ask(COMPANY, &format!("challenge show {CHALLENGE}"))?
        .get("task")
        .cloned();
    for other in [OPERATOR, "two", COMPANIES[1]] {
        network.nodes.kill(other)?;
    }
    let (data, process) = (
        &network.people.named(COMPANY)?.data,
        network.nodes.of(COMPANY)?.0.process(),
    );
    let (idle, before) = (sync(&network, "early")?, size(&data.join("ledger"))?);
    // Resets the peak of the resident memory.
    fs::write(format!("/proc/{process}/clear_refs"), "5")?;
    let (charging_s, busy) = thread::scope(|scope| {
        let charging = scope.spawn(|| admit(data, &json!({ "task": task, "dataset": "visits" })));
        let busy = sync(&network, "late");
        (
            charging
                .join()
                .unwrap_or_else(|_| Err(anyhow!("the request panicked"))),
            busy,
        )
    });
    let (status, after) = (
        fs::read_to_string(format!("/proc/{process}/status"))?,
        size(&data.join("ledger"))?,
    );
    let peak = status
        .split_whitespace()
        .skip_while(|word| *word != "VmHWM:")
        .nth(1);
    let (charging_s, budget) = (charging_s?, network.ask(COMPANY, "budget patients")?);
    ensure!(
        budget.pointer("/budgets/0/population/persons") == Some(&json!(persons)),
        "not everyone was charged: {budget}"
    );
    Ok(Measured {
        adding_s,
        charging_s,
        bytes_each: after.saturating_sub(before) as f64 / persons as f64,
        peak_mb: peak.context("no peak memory")?.parse::<f64>()? * 1.024e-3,
        peer_s: [idle, busy?],
    })
}

/// The seconds that a node takes to admit the persons of a dataset.
fn admit(data: &Path, body: &Value) -> Result<f64> {
    let [address, token] = ["api-address", "api-token"].map(|name| fs::read_to_string(data.join(name)));
    let agent = ureq::Agent::config_builder().proxy(None).build().new_agent();
    let request = agent.post(format!("http://{}/api/v1/admissions", address?.trim()));
    let began = Instant::now();
    request
        .header("Authorization", format!("Bearer {}", token?.trim()))
        .send_json(body)?;
    Ok(began.elapsed().as_secs_f64())
}

/// The seconds from starting a new node until it has the challenge from the company.
fn sync(network: &Consortium, name: &str) -> Result<f64> {
    let user = Participant::init(
        network.people.named(COMPANY)?.programs(),
        &network.path("nodes"),
        name,
        &["company"],
    )?;
    let options = NodeOptions {
        bootstrap: network.nodes.of(COMPANY)?.1.multiaddrs.clone(),
        ..NodeOptions::default()
    };
    let began = Instant::now();
    let (node, _) = Node::started(&user, &network.path(""), &options)?;
    user.ask_until_found(
        &["challenge", "show", CHALLENGE],
        Duration::from_secs(600),
        || Ok(()),
    )?;
    let seconds = began.elapsed().as_secs_f64();
    node.stop().map(|()| seconds)
}

fn size(folder: &Path) -> Result<u64> {
    // RocksDB may delete a file meanwhile.
    Ok(fs::read_dir(folder)?
        .filter_map(|entry| Some(entry.ok()?.metadata().ok()?.len()))
        .sum())
}
