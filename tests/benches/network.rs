//! What an idle node moves over its network interface: nodes with default settings on hosts of their own, when nobody does
//! anything. All hold the same 1,000 logs beside their own. First each of 120 nodes, then a node with 20 peers.
//!
//! `cargo xtask bench network [--seconds N]` prints lines of {name, value, unit, baseline, baseline_name, ratio}: the
//! megabytes a day beside their limit, then what of them was received and sent. Of the 120 there are the median, the
//! busiest, and the node through which the others joined. Everything on the interface counts, with the headers of
//! Ethernet, IP and UDP or TCP. The default of ten minutes has in it what is said every few minutes.

#![expect(
    clippy::cast_precision_loss,
    reason = "a bench reads the clock, prints, and computes with counts"
)]

use std::process::ExitCode;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use fieldmark_ledger::log::{self, Ingest};
use fieldmark_ledger::payload::Profile;
use fieldmark_ledger::store::Pending;
use fieldmark_ledger_rocks::RocksStore;
use fieldmark_protocol::machine::Store as _;
use fieldmark_protocol::{Kind, Record, SecretKey};
use fieldmark_tests::{Host, Hosts, Participant, Programs, Running, together, until};
use serde_json::{Value, json};

/// A node and its 20 peers.
const FEW: usize = 21;
const MANY: usize = 120;
const LOGS: u32 = 1000;
/// Most megabytes of a day with few nodes and with many.
const FEW_MB: f64 = 62.0;
const MANY_MB: f64 = 100.0;
/// How long all may take to find each other, and how long they then have to settle.
const MET_MAX: Duration = Duration::from_secs(120);
const SETTLED: Duration = Duration::from_secs(60);
/// The same for many nodes: those that met too many others let go of them little by little.
const MANY_SETTLED: Duration = Duration::from_secs(300);

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().collect();
    let seconds = arguments.iter().position(|argument| argument == "--seconds");
    let seconds = seconds.and_then(|at| arguments.get(at + 1)?.parse().ok());
    let Some(seconds) = seconds else {
        eprintln!("usage: network --seconds N [--json]");
        return ExitCode::from(2);
    };
    let as_json = arguments.iter().any(|argument| argument == "--json");
    match measure(Duration::from_secs(seconds), as_json) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn measure(length: Duration, as_json: bool) -> Result<()> {
    let mut many = Idle::of(MANY, MANY_SETTLED, length)?;
    let hub = many.first().context("there are hosts")?.total();
    many.sort_by(|one, other| one.total().total_cmp(&other.total()));
    let median = many.get(MANY / 2).context("there are hosts")?;
    print(as_json, "network/idle-of-120", median.total(), Some(MANY_MB));
    let busiest = many.last().context("there are hosts")?;
    print(
        as_json,
        "network/idle-of-120-busiest",
        busiest.total(),
        Some(MANY_MB),
    );
    print(as_json, "network/idle-of-120-joined-through", hub, Some(MANY_MB));
    let few = Idle::of(FEW, SETTLED, length)?;
    let first = few.first().context("there are hosts")?;
    print(as_json, "network/idle", first.total(), Some(FEW_MB));
    print(as_json, "network/idle-received", first.received, None);
    print(as_json, "network/idle-sent", first.sent, None);
    Ok(())
}

/// One number, and its limit if it has one.
fn print(as_json: bool, name: &str, value: f64, limit: Option<f64>) {
    if as_json {
        let line = json!({
            "name": name, "value": value, "unit": "MB/day", "baseline": limit,
            "baseline_name": limit.map(|_| "limit"), "ratio": limit.map(|limit| value / limit),
        });
        println!("{line}");
    } else {
        let beside = limit.map_or_else(String::new, |limit| {
            format!(" {:>7.3} of {limit:.3} (limit)", value / limit)
        });
        println!("{name:<44} {value:>10.3} {:<10}{beside}", "MB/day");
    }
}

/// Megabytes that an idle node would receive and send in a day.
struct Idle {
    received: f64,
    sent: f64,
}

impl Idle {
    /// Lets so many nodes meet, and measures each of them.
    fn of(nodes: usize, settled: Duration, length: Duration) -> Result<Vec<Self>> {
        let hosts = Hosts::new(&Programs::beside_this_test()?, nodes)?;
        let numbered: Vec<_> = hosts.all().iter().enumerate().collect();
        let records = records();
        let people = together(&numbered, |(number, host)| {
            let one = host.init(&format!("node-{number}"), &["provider"])?;
            write(&one, &records)?;
            Ok(one)
        })?;
        let _nodes = meet(&people)?;
        sleep(settled);
        let traffic = || hosts.all().iter().map(Host::traffic).collect::<Result<Vec<_>>>();
        let (before, started) = (traffic()?, Instant::now());
        sleep(length);
        let (after, days) = (traffic()?, started.elapsed().as_secs_f64() / 86_400.0);
        let a_day = |from: u64, to: u64| (to - from) as f64 / 1e6 / days;
        let of_each = before.iter().zip(&after).map(|(before, after)| Self {
            received: a_day(before.received, after.received),
            sent: a_day(before.sent, after.sent),
        });
        Ok(of_each.collect())
    }

    fn total(&self) -> f64 {
        self.received + self.sent
    }
}

/// Starts everybody's node, each joining through the first, until all know enough others.
fn meet(people: &[Participant]) -> Result<Vec<Running>> {
    let (first, others) = people.split_first().context("there are hosts")?;
    let mut nodes = vec![Running::start(first)?];
    let invite = first.ask(&["invite"])?;
    let invite = invite
        .get("invite")
        .and_then(Value::as_str)
        .context("no invite")?;
    for one in others {
        one.ask(&["join", invite])?;
        nodes.push(Running::start(one)?);
    }
    until("all peers", MET_MAX, || {
        let status = first.ask(&["status"])?;
        let peers = status.get("peers").and_then(Value::as_array).map_or(0, Vec::len);
        let logs = status.get("logs").and_then(Value::as_u64).unwrap_or_default();
        Ok((peers >= FEW - 1 && logs >= u64::from(LOGS)).then_some(()))
    })?;
    Ok(nodes)
}

/// The first record of many identities, none of which runs a node.
fn records() -> Vec<Record> {
    let record = |number: u32| {
        let mut seed = [0; 32];
        seed[..4].copy_from_slice(&number.to_le_bytes());
        let (key, profile) = (
            SecretKey::from_seed(&seed),
            Profile {
                name: format!("author-{number}"),
                about: String::new(),
            },
        );
        Record::sign(&key, key.public(), None, Kind::Profile, profile.encode(), 1)
    };
    (1..=LOGS).map(record).collect()
}

/// Puts records into the ledger of somebody whose node does not run.
fn write(one: &Participant, records: &[Record]) -> Result<()> {
    let mut store = RocksStore::open(&one.data.join("ledger"))?;
    let mut pending = Pending::new();
    for record in records {
        let taken = log::ingest(&pending.over(&store), record)?;
        let Ingest::Stored(batch) = taken else {
            anyhow::bail!("{taken:?} is not stored");
        };
        pending.absorb(batch);
    }
    store.commit(&pending.into_batch())?;
    let first = records.first().context("no records were made")?;
    ensure!(
        log::last(&store, &first.header().log)?.is_some(),
        "nothing was written"
    );
    Ok(())
}
