//! `fieldmark pull` between nodes whose uplinks are limited: the speed from three providers beside that from one, and what ten
//! simultaneous pulls take from the author.
//!
//! `cargo xtask bench blobs` prints a line of {name, value, unit, baseline, baseline_name, ratio} for each. The links are slow
//! enough that they, and not the CPU, set the speed, also in a debug build on two cores. Times include the start of the command,
//! and bytes include all headers and messages.

#![expect(
    clippy::cast_precision_loss,
    reason = "a bench prints, and computes with counts"
)]

use std::process::ExitCode;

use anyhow::Result;
use fieldmark_tests::{Crowd, Hosts, Programs};
use serde_json::json;

/// Size of a model, and the uplink of every host: 20 s for one copy.
const BYTES: usize = 50_000_000;
const MEGABITS: u32 = 20;
const MEGABYTES: f64 = BYTES as f64 / 1e6;

fn main() -> ExitCode {
    let as_json = std::env::args().any(|argument| argument == "--json");
    match three_providers(as_json).and_then(|()| ten_pulls(as_json)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn limit(hosts: &Hosts) -> Result<()> {
    hosts
        .all()
        .iter()
        .try_for_each(|host| host.send_at_most(MEGABITS))
}

fn three_providers(as_json: bool) -> Result<()> {
    let hosts = Hosts::new(&Programs::beside_this_test()?, 4)?;
    let crowd = Crowd::start(&hosts)?;
    crowd.publish("rare", "1.0.0", &[("weights.bin", 1, BYTES)])?;
    crowd.publish("common", "1.0.0", &[("weights.bin", 2, BYTES)])?;
    let (holders, puller) = crowd.others.split_at(2);
    Crowd::pull(holders, "common")?;
    limit(&hosts)?;
    let three = MEGABYTES / Crowd::pull(puller, "common")?.as_secs_f64();
    let one = MEGABYTES / Crowd::pull(puller, "rare")?.as_secs_f64();
    print(
        as_json,
        "blobs/three-providers",
        three,
        "MB/s",
        (one, "one provider"),
    );
    Ok(())
}

fn ten_pulls(as_json: bool) -> Result<()> {
    let hosts = Hosts::new(&Programs::beside_this_test()?, 11)?;
    let crowd = Crowd::start(&hosts)?;
    crowd.publish("new", "1.0.0", &[("weights.bin", 3, BYTES)])?;
    limit(&hosts)?;
    let [author] = hosts.first()?;
    let before = author.traffic()?.sent;
    let seconds = Crowd::pull(&crowd.others, "new")?.as_secs_f64();
    let sent = (author.traffic()?.sent - before) as f64 / 1e6;
    print(
        as_json,
        "blobs/ten-pulls-from-author",
        sent,
        "MB",
        (MEGABYTES, "the size of the model"),
    );
    let one_copy = MEGABYTES * 8.0 / f64::from(MEGABITS);
    print(
        as_json,
        "blobs/ten-pulls-time",
        seconds,
        "s",
        (one_copy, "one copy at the link's rate"),
    );
    Ok(())
}

fn print(as_json: bool, name: &str, value: f64, unit: &str, (baseline, baseline_name): (f64, &str)) {
    let ratio = value / baseline;
    if as_json {
        let line = json!({
            "name": name, "value": value, "unit": unit,
            "baseline": baseline, "baseline_name": baseline_name, "ratio": ratio,
        });
        println!("{line}");
    } else {
        println!("{name:<28} {value:>7.2} {unit:<4} {ratio:>6.2} of {baseline:.2} ({baseline_name})");
    }
}
