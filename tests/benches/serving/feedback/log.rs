//! `feedback log` on a tenth of `--requests` and on all of them, `feedback show` over those, the same payments as SageMaker
//! captures them, and `fieldmark.predict` with ids.

use std::fs::{self, File, Metadata};
use std::io::{BufWriter, Write as _};
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Node, NodeOptions, Participant, Programs, python3};
use serde_json::{Value, json};

use super::limits::peak_memory;
use super::{MODEL, median, size};
use crate::load::digits;
use crate::{Options, Row};

const TESTS: &str = env!("CARGO_MANIFEST_DIR");
/// The rows per second at which version 0.2.0, the last without `feedback log`, stored served rows.
const RELEASED_RATE: f64 = 6_700.0;
/// The period that a log covers.
const SPAN_MS: u128 = 20 * 86_400_000;
const MEASURE_EVERY: Duration = Duration::from_millis(20);
const MIB: f64 = 1_048_576.0;

/// The records of one file of a data capture.
const PART_ROWS: usize = 1_000;

/// How a log is written.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Format {
    Csv,
    SageMaker,
}

impl Format {
    fn file(self) -> &'static str {
        match self {
            Self::Csv => "log.csv",
            Self::SageMaker => "capture",
        }
    }

    fn columns(self) -> &'static str {
        match self {
            Self::Csv => {
                "--id payment --time scored_at --prediction p_fraud --person customer --label outcome"
            }
            Self::SageMaker => {
                "--id eventMetadata.inferenceId --time eventMetadata.inferenceTime --positive fraud \
                 --probabilities captureData.endpointOutput.data --person captureData.endpointInput.data[0] \
                 --label eventMetadata.customAttributes[0]"
            }
        }
    }
}

/// What one log costs a new node.
struct Cost {
    rows_per_second: f64,
    command_mib: f64,
    node_mib: f64,
    show_seconds: f64,
    bytes_per_row: f64,
}

pub(crate) fn rows(options: &Options) -> Result<Vec<Row>> {
    let small = cost(options.requests / 10, Format::Csv)?;
    let large = cost(options.requests, Format::Csv)?;
    let fewer = "a tenth of the rows";
    Ok(vec![
        Row::new(
            "feedback/log-rate",
            small.rows_per_second,
            "rows/s",
            RELEASED_RATE,
            "release 0.2.0 on another machine",
        )
        .with_goal(10.0),
        Row::new(
            "feedback/log-rate-all",
            large.rows_per_second,
            "rows/s",
            small.rows_per_second,
            fewer,
        ),
        Row::new(
            "feedback/log-command-memory",
            large.command_mib,
            "MiB",
            small.command_mib,
            fewer,
        ),
        Row::new(
            "feedback/log-node-memory",
            large.node_mib,
            "MiB",
            small.node_mib,
            fewer,
        ),
        Row::new("feedback/log-show", large.show_seconds, "s", 2.0, "goal"),
        Row::new(
            "feedback/log-disk",
            large.bytes_per_row,
            "bytes/row",
            120.0,
            "goal",
        ),
    ])
}

/// A tenth of `--requests` as a SageMaker data capture, beside the same rows in a CSV file.
pub(crate) fn sagemaker(options: &Options) -> Result<Vec<Row>> {
    let rows = options.requests / 10;
    let flat = cost(rows, Format::Csv)?;
    let small = cost(rows / 10, Format::SageMaker)?;
    let large = cost(rows, Format::SageMaker)?;
    Ok(vec![
        Row::new(
            "feedback/log-sagemaker-rate",
            large.rows_per_second,
            "rows/s",
            flat.rows_per_second,
            "the same rows in a flat CSV file",
        )
        .with_goal(0.2),
        Row::new(
            "feedback/log-sagemaker-memory",
            large.command_mib,
            "MiB",
            small.command_mib,
            "a tenth of the records",
        ),
    ])
}

/// Seconds of `fieldmark.predict` with an id for each row, beside the same call without.
pub(crate) fn predict(_: &Options) -> Result<Vec<Row>> {
    let (programs, scratch) = (Programs::beside_this_test()?, tempfile::tempdir()?);
    let user = Participant::init(&programs, scratch.path(), "data", &["company"])?;
    let (node, _) = Node::started(&user, scratch.path(), &NodeOptions::default())?;
    user.ask(&["publish", &digits("logistic")?.to_string_lossy()])?;
    let path = std::env::var_os("PATH").unwrap_or_default();
    let path = std::env::join_paths(
        [programs.path("")]
            .into_iter()
            .chain(std::env::split_paths(&path)),
    )?;
    let mut python = python3(&programs)?;
    python
        .env("PATH", path)
        .env("PYTHONPATH", Path::new(TESTS).join("../python"))
        .current_dir(scratch.path());
    let output = python
        .arg(Path::new(TESTS).join("benches/serving/feedback/predict.py"))
        .arg(&user.data)
        .arg(MODEL)
        .output()?;
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let [with, without] = median(serde_json::from_slice(&output.stdout)?)?;
    node.stop()?;
    Ok(vec![Row::new(
        "feedback/predict",
        with,
        "s",
        without,
        "without ids; the goal is at most twice that",
    )])
}

fn cost(rows: usize, format: Format) -> Result<Cost> {
    let (programs, scratch) = (Programs::beside_this_test()?, tempfile::tempdir()?);
    let user = Participant::init(&programs, scratch.path(), "data", &["company"])?;
    // Eviction would understate the bytes of a row.
    let config = user.data.join("config.toml");
    fs::write(&config, with_room(&fs::read_to_string(&config)?))?;
    let (file, printed) = (
        scratch.path().join(format.file()),
        scratch.path().join("outcome.json"),
    );
    write_log(&file, rows, format)?;
    let start = || Node::started(&user, scratch.path(), &NodeOptions::default());
    let (node, _) = start()?;
    let mut command = user.command(&["feedback", "log", "fraud-model"]);
    command.arg(file).args(format.columns().split(' '));
    let (started, mut command_bytes) = (Instant::now(), 0);
    let mut logging = command
        .stdin(Stdio::null())
        .stdout(File::create(&printed)?)
        .spawn()?;
    while logging.try_wait()?.is_none() {
        command_bytes = peak_memory(logging.id()).unwrap_or(command_bytes);
        std::thread::sleep(MEASURE_EVERY);
    }
    let (seconds, node_bytes) = (started.elapsed().as_secs_f64(), peak_memory(node.process())?);
    let outcome: Value = serde_json::from_slice(&fs::read(printed)?).context("`feedback log` failed")?;
    ensure!(
        outcome.get("stored") == Some(&rows.into()),
        "not all rows were stored: {outcome}"
    );
    let started = Instant::now();
    let shown = user.ask(&["feedback", "show", "fraud-model"])?;
    let show_seconds = started.elapsed().as_secs_f64();
    ensure!(
        shown.pointer("/models/0/labelled") == Some(&rows.div_ceil(50).into()),
        "labels are missing: {shown}"
    );
    node.stop()?;
    // A restart empties the write-ahead log, whose size does not depend on the number of rows.
    start()?.0.stop()?;
    Ok(Cost {
        rows_per_second: rows as f64 / seconds,
        command_mib: command_bytes as f64 / MIB,
        node_mib: node_bytes as f64 / MIB,
        show_seconds,
        bytes_per_row: size(&user.data.join("ledger"), Metadata::len) as f64 / rows as f64,
    })
}

/// A configuration with 64 GiB for traffic.
fn with_room(config: &str) -> String {
    let (before, section) = config.split_once("\n[serving]\n").unwrap_or((config, ""));
    let after = section
        .find("\n[")
        .and_then(|at| section.get(at..))
        .unwrap_or_default();
    format!("{before}\n[serving]\nbytes_max = {}\n{after}", 64_u64 << 30)
}

/// The time that many milliseconds into a month.
fn iso_time(ms: u128) -> String {
    let seconds = ms / 1_000;
    format!(
        "2025-03-{:02}T{:02}:{:02}:{:02}Z",
        seconds / 86_400 + 1,
        seconds / 3_600 % 24,
        seconds / 60 % 60,
        seconds % 60
    )
}

/// Payments of five for each customer on average, with 3% fraud. Every fiftieth has its label.
fn write_log(path: &Path, rows: usize, format: Format) -> Result<()> {
    let first_ms = SystemTime::UNIX_EPOCH.elapsed()?.as_millis() - SPAN_MS;
    let part = |number: usize| -> Result<BufWriter<File>> {
        let directory = path.join(format!("AllTraffic/{:04}", number / 10));
        fs::create_dir_all(&directory)?;
        Ok(BufWriter::new(File::create(
            directory.join(format!("{number:06}.jsonl")),
        )?))
    };
    let mut file = match format {
        Format::Csv => BufWriter::new(File::create(path)?),
        Format::SageMaker => part(0)?,
    };
    if format == Format::Csv {
        writeln!(file, "payment,scored_at,p_fraud,customer,outcome")?;
    }
    let mut random = blake3::Hasher::new().finalize_xof();
    for row in 0..rows {
        let mut bytes = [[0; 4]; 3];
        random.fill(bytes.as_flattened_mut());
        let [risk, luck, who] = bytes.map(|bytes| f64::from(u32::from_le_bytes(bytes)) / f64::from(u32::MAX));
        let (probability, customer) = (0.001 * risk + 0.999 * risk.powi(32), who * rows as f64 / 5.0);
        let label = match row % 50 {
            0 if luck < probability => "fraud",
            0 => "legit",
            _ => "",
        };
        let at_ms = first_ms + SPAN_MS * row as u128 / rows as u128;
        if format == Format::Csv {
            writeln!(
                file,
                "pay-{row:08},{at_ms},{probability:.9},c{customer:.0},{label}"
            )?;
            continue;
        }
        if row > 0 && row % PART_ROWS == 0 {
            file.flush()?;
            file = part(row / PART_ROWS)?;
        }
        let payload = |mode: &str, data: String| json!({"observedContentType": "text/csv", "mode": mode, "data": data, "encoding": "CSV"});
        let record = json!({
            "captureData": {
                "endpointInput": payload("INPUT", format!("c{customer:.0},{risk:.4},{luck:.4},12,0,1,249.99,3")),
                "endpointOutput": payload("OUTPUT", format!("{probability:.9}")),
            },
            "eventMetadata": {
                "eventId": format!("00000000-0000-4000-8000-{row:012}"),
                "inferenceId": format!("pay-{row:08}"),
                "inferenceTime": iso_time(at_ms - first_ms),
                "customAttributes": [label],
            },
            "eventVersion": "0",
        });
        writeln!(file, "{record}")?;
    }
    Ok(file.flush()?)
}
