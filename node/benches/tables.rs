//! What companies gain from an additive model of a table at ε = 4, beside its forecast and beside scikit-learn.
//!
//! `cargo xtask bench training --only-tables [--json]` prints {name, value, unit, baseline, baseline_name, ratio}, as means over the
//! seeds. Its options, after `--`, are in `docs/reference/benchmarks.md`.

#![expect(clippy::print_stdout, reason = "a bench prints")]

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use serde_json::json;

#[path = "tables/case.rs"]
mod case;

use case::{Case, Sites, Table};

/// The name, the file, the sites, the public rows and the goal for the joint AUROC.
const CASES: [(&str, &str, Sites<'_>, usize, f64); 4] = [
    (
        "adult-5x6100",
        "adult.csv.gz",
        Sites::Even(5, 6_100),
        2_000,
        0.905,
    ),
    ("adult-20x250", "adult.csv.gz", Sites::Even(20, 250), 2_000, 0.895),
    (
        "bank-rare-20x1250",
        "bank-rare.csv.gz",
        Sites::Even(20, 1_250),
        4_000,
        0.745,
    ),
    ("heart", "heart.csv", Sites::Column("site"), 100, 0.87),
];
/// The goal for a round over a million rows.
const ROUND_SECONDS_GOAL: f64 = 5.0;
/// The goal for all the padding of a round that first reads them from a snapshot.
const READING_ROUND_SECONDS_GOAL: f64 = 20.0;

fn has(flag: &str) -> bool {
    std::env::args().any(|argument| argument == flag)
}

fn option(flag: &str) -> Option<String> {
    std::env::args().skip_while(|argument| argument != flag).nth(1)
}

fn print(name: &str, value: f64, unit: &str, goal: Option<f64>) {
    let name = format!("training/tables/{name}");
    if has("--json") {
        let (of, ratio) = goal.map(|goal| ("goal", value / goal)).unzip();
        println!(
            "{}",
            json!({ "name": name, "value": value, "unit": unit, "baseline": goal, "baseline_name": of, "ratio": ratio })
        );
    } else {
        let goal = goal.map(|goal| format!("goal: {goal}")).unwrap_or_default();
        println!("{name:<60} {value:>9.4} {unit:<9} {goal}");
    }
}

fn measure(name: &str, file: &Path, case: &Case<'_>, goal: Option<f64>) -> Result<()> {
    let (table, mut figures) = (Table::read(file, case.label)?, Vec::new());
    for seed in 0..option("--seeds").map_or(Ok(5), |seeds| seeds.parse())? {
        figures.extend(case.run(&table, seed)?);
    }
    figures.sort_by(|one, other| one.0.cmp(&other.0));
    for same in figures.chunk_by(|one, other| one.0 == other.0) {
        let (figure, _, unit) = same.first().context("a chunk is not empty")?;
        let mean = same.iter().map(|figure| figure.1).sum::<f64>() / same.len() as f64;
        print(
            &format!("{name}/{figure}"),
            mean,
            unit,
            goal.filter(|_| figure == "joint"),
        );
    }
    Ok(())
}

fn main() -> Result<()> {
    let (label, site) = (option("--label"), option("--site"));
    let case = |sites, public| Case {
        sites,
        public,
        label: label.as_deref().unwrap_or("label"),
        is_regression: has("--regression"),
        has_baselines: !has("--no-baselines"),
    };
    if let Some(file) = option("--table") {
        let count = |flag, default: usize| option(flag).map_or(Ok(default), |count| count.parse());
        let even = Sites::Even(count("--companies", 20)?, count("--records", 250)?);
        let sites = site.as_deref().map_or(even, Sites::Column);
        return measure(
            "own",
            Path::new(&file),
            &case(sites, count("--public", 1_000)?),
            None,
        );
    }
    let directory = PathBuf::from(option("--tables").context("--tables is missing")?);
    let only = option("--case").unwrap_or_default();
    let cases = Vec::from_iter(CASES.into_iter().filter(|case| case.0.contains(&only)));
    ensure!(
        !cases.is_empty() || "million".contains(&only),
        "no case is named '{only}'"
    );
    for (name, file, sites, public, goal) in cases {
        measure(name, &directory.join(file), &case(sites, public), Some(goal))?;
    }
    if "million".contains(&only) {
        let table = Table::read(&directory.join("adult.csv.gz"), "label")?;
        let times = case(Sites::Even(5, 1_000_000), 2_000).time(&table, 1_000_000)?;
        for (name, time, goal) in [
            ("read", times.read, None),
            ("read-padded", times.planned_read, None),
            ("round", times.round, Some(ROUND_SECONDS_GOAL)),
            ("round-padded", times.planned_round, Some(ROUND_SECONDS_GOAL)),
            (
                "reading-round-padded",
                times.planned_check + times.planned_read + times.planned_round,
                Some(READING_ROUND_SECONDS_GOAL),
            ),
        ] {
            print(&format!("million/{name}"), time.as_secs_f64(), "s", goal);
        }
        ensure!(
            times.read <= times.planned_read,
            "reading took longer than its padding"
        );
    }
    Ok(())
}
