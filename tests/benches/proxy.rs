//! A company behind Squid, with the public node behind nginx: `fieldmark pull` beside `curl` of the same bytes through the same
//! servers, and the traffic of an idle node.
//!
//! `cargo xtask bench blobs` prints a line of {name, value, unit, baseline, baseline_name, ratio} for each. docs/reference/benchmarks.md has
//! the method. Options: `--megabytes` of a model, and `--idle-seconds`.

use std::path::Path;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use fieldmark_tests::{Host, Hosts, Pilot, Policy, Programs, answer};
use serde_json::json;

const COMPANIES: usize = 8;
const MEGABITS: u32 = 100;
const IDLE_MB_MAX: f64 = 100.0;
/// Circuits close after a minute without requests.
const SETTLED: Duration = Duration::from_secs(75);
const PULL_MAX: Duration = Duration::from_secs(600);

fn main() -> Result<()> {
    let (megabytes, idle_seconds) = (option("--megabytes", 200)?, option("--idle-seconds", 300)?);
    let hosts = Hosts::behind_a_proxy(&Programs::beside_this_test()?, COMPANIES)?;
    let [ingress, proxy, host] = hosts.first()?;
    let (_, offices) = hosts.all().split_at(2);
    let pilot = Pilot::start(&hosts, Policy::Tunnel)?;
    let start = |(number, host)| pilot.company(host, &format!("company{number}"), "company");
    let companies: Vec<_> = offices.iter().enumerate().map(start).collect::<Result<_>>()?;
    let [(customer, _), (vendor, _), ..] = companies.as_slice() else {
        bail!("a relayed pull needs two companies");
    };
    ingress.send_at_most(MEGABITS)?;
    proxy.send_at_most(MEGABITS)?;
    let speed = |command: Command| -> Result<f64> {
        let started = Instant::now();
        answer(host.programs(), command, PULL_MAX)?.success()?;
        Ok(megabytes as f64 / started.elapsed().as_secs_f64())
    };
    for (name, author, access) in [
        ("blobs/proxy-pull", &pilot.lab, "public"),
        ("blobs/proxy-relayed-pull", vendor, "request"),
    ] {
        pilot.offer(author, customer, access, megabytes * 1_000_000)?;
        let mut curl = host.programs().leashed(Path::new("curl"));
        curl.args(["--fail", "--proxy", &pilot.proxies.proxy_url(host), "--cacert"])
            .arg(pilot.proxies.path("public-ca.pem"))
            .arg("--output")
            .arg(host.folder().join("weights.bin"))
            .arg(format!("https://{}/{access}/weights.bin", Pilot::SITE));
        let baseline = (speed(curl)?, "curl through the same proxy");
        print(
            name,
            speed(customer.command(&["pull", access]))?,
            "MB/s",
            baseline,
        );
    }
    sleep(SETTLED);
    print(
        "blobs/proxy-idle",
        busiest(offices, idle_seconds)?,
        "MB/day",
        (IDLE_MB_MAX, "limit"),
    );
    Ok(())
}

/// The most megabytes that one of the hosts sends and receives in this time, scaled to a day.
fn busiest(hosts: &[Host], seconds: u64) -> Result<f64> {
    let total = |host: &Host| host.traffic().map(|traffic| traffic.received + traffic.sent);
    let totals = || hosts.iter().map(total).collect::<Result<Vec<_>>>();
    let before = totals()?;
    sleep(Duration::from_secs(seconds));
    let bytes = totals()?
        .into_iter()
        .zip(before)
        .map(|(after, before)| after - before);
    Ok(bytes.max().context("no hosts were made")? as f64 / 1e6 * 86_400.0 / seconds as f64)
}

/// The number after a flag.
fn option(flag: &str, default: u64) -> Result<u64> {
    let value = std::env::args().skip_while(|word| word != flag).nth(1);
    value.map_or(Ok(default), |value| value.parse().context(flag.to_owned()))
}

fn print(name: &str, value: f64, unit: &str, (baseline, baseline_name): (f64, &str)) {
    let ratio = value / baseline;
    if std::env::args().any(|word| word == "--json") {
        let line = json!({
            "name": name, "value": value, "unit": unit,
            "baseline": baseline, "baseline_name": baseline_name, "ratio": ratio,
        });
        println!("{line}");
    } else {
        println!("{name:<28} {value:>7.2} {unit:<4} {ratio:>6.2} of {baseline:.2} ({baseline_name})");
    }
}
