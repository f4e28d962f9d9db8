//! `fieldmark pull` of a restricted release beside that of a public one, between two nodes on loopback.
//!
//! `cargo xtask bench blobs --restricted` prints one line of {name, value, unit, baseline, baseline_name, ratio}; the goal is a ratio
//! of at most 1.1. No link limits the speed, so the cost of the access checks shows in full. The two pulls alternate, and the times
//! are medians that include the start of the command.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use fieldmark_tests::{Nodes, Participant, People, Programs, two_class_package};
use serde_json::json;

const LIMIT: Duration = Duration::from_secs(600);
/// Models, each named after its access.
const MODELS: [&str; 2] = ["public", "request"];

/// The number after a flag.
fn option(flag: &str, default: usize) -> Result<usize> {
    let value = std::env::args().skip_while(|word| word != flag).nth(1);
    value.map_or(Ok(default), |value| value.parse().context(flag.to_owned()))
}

fn publish(vendor: &Participant, folder: &Path, name: &str, size: usize) -> Result<()> {
    let package = two_class_package(folder, name)?;
    let mut bytes = vec![0; size];
    blake3::Hasher::new()
        .update(name.as_bytes())
        .finalize_xof()
        .fill(&mut bytes);
    fs::write(package.join("weights.bin"), bytes)?;
    vendor
        .run_within(&["publish", &package.to_string_lossy(), "--access", name], LIMIT)?
        .success()?;
    Ok(fs::remove_dir_all(package)?)
}

fn main() -> Result<()> {
    let (size, runs) = (option("--size-mib", 256)? << 20, option("--runs", 5)?);
    let folder = tempfile::tempdir()?;
    let roles: &[&str] = &["provider"];
    let names = [("vendor", roles), ("customer", roles)];
    let people = People::init(
        &Programs::beside_this_test()?,
        &folder.path().join("data"),
        &names,
    )?;
    let _nodes = Nodes::start(&people, folder.path())?;
    let (vendor, customer) = (people.named("vendor")?, people.named("customer")?);
    for name in MODELS {
        publish(vendor, folder.path(), name, size)?;
        customer.ask_until_found(&["show", name], LIMIT, || Ok(()))?;
    }
    vendor.ask(&["access", "grant", "request", &customer.identity])?;
    customer.ask(&["access", "request", "request", "--accept-license", "--wait", "60"])?;

    let mut times = MODELS.map(|name| (name, Vec::new()));
    for _ in 0..runs {
        for (name, seconds) in &mut times {
            let started = Instant::now();
            customer.run_within(&["pull", name], LIMIT)?.success()?;
            seconds.push(started.elapsed().as_secs_f64());
            customer.ask(&["rm", name])?;
        }
        times.reverse();
    }
    times.sort_by_key(|(name, _)| *name);
    let [baseline, value] = times.map(|(_, mut seconds)| {
        seconds.sort_by(f64::total_cmp);
        seconds.get(seconds.len() / 2).copied().unwrap_or(f64::NAN)
    });
    let (name, baseline_name, ratio) = ("blobs/restricted-pull", "a public pull", value / baseline);
    if std::env::args().any(|word| word == "--json") {
        let line = json!({
            "name": name, "value": value, "unit": "s",
            "baseline": baseline, "baseline_name": baseline_name, "ratio": ratio,
        });
        println!("{line}");
    } else {
        println!("{name:<28} {value:>7.2} s    {ratio:>6.2} of {baseline:.2} ({baseline_name})");
    }
    Ok(())
}
