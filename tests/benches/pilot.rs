//! Isolated mode from joining to sending, with real nodes and the two models of the pilot tutorial.
//!
//! `cargo xtask bench private --only pilot [-- --rows N]` prints {name, value, unit, baseline, baseline_name, ratio} for N rows
//! (default 100,000) and for ten times as many. It fails if a report lacks records or misses its first planned time.
//! With `--person`, the unit is a customer with three payments, as in the tutorial.

use std::fs::{self, File};
use std::io::{BufWriter, Write as _};
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{COMPANIES, Consortium};
use serde_json::{Value, json};

const COMPANY: &str = COMPANIES[0];
const MODELS: [&str; 2] = ["fraud-a", "fraud-b"];
const POLL: Duration = Duration::from_millis(500);
/// Longer than uploading a report and noticing that takes.
const UPLOAD_MS: u128 = 10_000;
/// Once the records are scored, polling pauses until this long before the planned time.
const WAKE_MS: u128 = 2_000;

struct Measured {
    /// Seconds from joining until the leader has the report, and until the records are scored.
    sent_s: f64,
    scored_s: f64,
    peak_mb: f64,
}

fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().collect();
    let rows = arguments
        .iter()
        .skip_while(|argument| *argument != "--rows")
        .nth(1);
    let rows: u64 = rows
        .map_or(Ok(100_000), |count| count.parse())
        .context("--rows needs a number")?;
    let print = |rows: u64,
                 what: &str,
                 (value, unit): (f64, &str),
                 (baseline, baseline_name): (f64, &str)| {
        let (name, ratio) = (format!("private/pilot/{rows}/{what}"), value / baseline);
        if arguments.iter().any(|argument| argument == "--json") {
            let line = json!({ "name": name, "value": value, "unit": unit, "baseline": baseline, "baseline_name": baseline_name, "ratio": ratio });
            println!("{line}");
        } else {
            println!("{name:<32} {value:>8.1} {unit:<3} {ratio:>7.3} of {baseline:.1} ({baseline_name})");
        }
    };
    let per_person = arguments.iter().any(|argument| argument == "--person");
    let small = measure(rows, per_person)?;
    print(rows, "sent", (small.sent_s, "s"), (60.0, "goal for 100,000 rows"));
    print(rows, "scored", (small.scored_s, "s"), (small.sent_s, "sent"));
    let rows = 10 * rows;
    let large = measure(rows, per_person)?;
    print(
        rows,
        "sent",
        (large.sent_s, "s"),
        (small.sent_s, "a tenth of the rows; the goal is a ratio of 12"),
    );
    print(rows, "scored", (large.scored_s, "s"), (large.sent_s, "sent"));
    print(
        rows,
        "memory",
        (large.peak_mb, "MB"),
        (small.peak_mb, "the node's peak for a tenth of the rows"),
    );
    Ok(())
}

fn measure(rows: u64, per_person: bool) -> Result<Measured> {
    let (units, options) = if per_person {
        (rows.div_ceil(3), "--person customer_id")
    } else {
        (rows, "--person none")
    };
    let network = Consortium::start()?;
    for name in MODELS {
        network.publish(
            name,
            &Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("fixtures/tabular/{name}.onnx")),
        )?;
    }
    let keys = format!(
        "models = {MODELS:?}\nmetric = 'auroc'\npositive = 'fraud'\nclass = [{{name = 'legit'}}, {{name = 'fraud'}}]\n\
         per_person = {per_person}\nrecords_max = {units}\nwindow_seconds = 86400"
    );
    network.create("fraud", &keys)?;
    write_payments(&network.path("payments.csv"), rows)?;
    network.ask(
        COMPANY,
        &format!("data add payments.csv --name payments {options}"),
    )?;
    let process = network.nodes.of(COMPANY)?.0.process();
    // Resets the peak of the resident memory.
    fs::write(format!("/proc/{process}/clear_refs"), "5")?;
    let (scored_s, sent_s) = join(&network, units)?;
    let status = fs::read_to_string(format!("/proc/{process}/status"))?;
    let peak = status
        .split_whitespace()
        .skip_while(|word| *word != "VmHWM:")
        .nth(1);
    Ok(Measured {
        sent_s,
        scored_s,
        peak_mb: peak.context("no VmHWM")?.parse::<f64>()? / 1024.0,
    })
}

/// Joins, and returns the seconds until the records are scored and until the report is sent.
fn join(network: &Consortium, units: u64) -> Result<(f64, f64)> {
    let started = Instant::now();
    let mut shown = network.ask(COMPANY, "challenge join fraud --dataset payments")?;
    let (mut planned_ms, mut scored_s) = (None::<u64>, None::<f64>);
    loop {
        let number = |path: &str| {
            shown
                .pointer(&format!("/contribution/{path}"))
                .and_then(Value::as_u64)
        };
        let seconds = started.elapsed().as_secs_f64();
        if let Some(at_ms) = number("sends_at_ms") {
            ensure!(
                *planned_ms.get_or_insert(at_ms) == at_ms,
                "the report was postponed: {shown}"
            );
        }
        let now_ms = SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis();
        ensure!(
            planned_ms.is_none_or(|at_ms: u64| now_ms < u128::from(at_ms) + UPLOAD_MS),
            "the report is late: {shown}"
        );
        scored_s = scored_s.or(number("counts/records").map(|_| seconds));
        let state = shown.pointer("/contribution/state").and_then(Value::as_str);
        if !matches!(state, Some("joined" | "reserved" | "charged" | "outbox")) {
            ensure!(state == Some("uploaded"), "no report was sent: {shown}");
            ensure!(
                u128::from(planned_ms.context("no planned time was shown")?) <= now_ms,
                "the report left early"
            );
            let counts = [
                "counts/records",
                "counts/models/0/failed",
                "counts/models/1/failed",
            ]
            .map(number);
            ensure!(
                counts == [Some(units), Some(0), Some(0)],
                "not every record was scored: {shown}"
            );
            return Ok((scored_s.unwrap_or(seconds), seconds));
        }
        let idle_ms = scored_s
            .and(planned_ms)
            .map_or(0, |at_ms| u128::from(at_ms).saturating_sub(now_ms + WAKE_MS));
        thread::sleep(POLL.max(Duration::from_millis(u64::try_from(idle_ms)?)));
        shown = network.ask(COMPANY, "challenge show fraud")?;
    }
}

fn write_payments(path: &Path, rows: u64) -> Result<()> {
    let mut table = BufWriter::new(File::create(path)?);
    writeln!(table, "id,customer_id,amount,hour,account_days,channel,label")?;
    for (row, channel) in (0..rows).zip(["app", "shop", "web"].iter().cycle()) {
        let label = if row % 31 == 0 { "fraud" } else { "legit" };
        writeln!(
            table,
            "p{row},c{},{}.{},{},{},{channel},{label}",
            row / 3,
            row % 499,
            row % 97,
            row % 24,
            row % 997
        )?;
    }
    Ok(table.flush()?)
}
