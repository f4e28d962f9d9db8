//! How busy a server is kept, counted by the server itself: from its first question to its last answer.
//!
//! The command and the load generator ask in turn, so that what else the machine does troubles both.

use std::fmt::Write as _;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{LanguageServer, SMOL_Q4};
use serde_json::Value;

use crate::command::{Run, evaluate};
use crate::load::Load;
use crate::server::{MODEL, Pace, Server};
use crate::{Line, median};

/// How often both are measured; the middle one of the ratios counts.
const ROUNDS: usize = 5;
/// Name, pace and questions.
const SERVERS: [(&str, Pace, usize); 2] = [
    (
        "server with 8 slots of 5 ms",
        Pace {
            slots: 8,
            service: Duration::from_millis(5),
        },
        8_000,
    ),
    (
        "server that needs no time",
        Pace {
            slots: 1,
            service: Duration::ZERO,
        },
        30_000,
    ),
];
/// Questions to a real model, which takes some seconds for each where others use the processors too.
const REAL: usize = 20;

pub(crate) fn measure(as_json: bool) -> Result<()> {
    let folder = tempfile::tempdir()?;
    for (name, pace, count) in SERVERS {
        eprintln!("asking a {name}");
        let texts = texts(folder.path(), 0..count)?;
        let server = Server::start(pace)?;
        let ask = || -> Result<(f64, f64)> {
            server.take();
            let run = asked(&server.url, MODEL, &texts, folder.path(), &[])?;
            Ok((server.take().per_second()?, run.seconds))
        };
        asked(&server.url, MODEL, &texts, folder.path(), &[])?;
        let load = Load::best(&server, &server.take().body, folder.path());
        let mut rounds = Vec::new();
        for _ in 0..ROUNDS {
            let beside = load
                .as_ref()
                .ok()
                .map(|load| load.per_second(&server, folder.path()));
            rounds.push((ask()?, beside.transpose()?));
        }
        rounds.sort_by(|one, other| {
            (one.0.0 / one.1.unwrap_or(1.0)).total_cmp(&(other.0.0 / other.1.unwrap_or(1.0)))
        });
        let ((speed, _), beside) = *rounds.get(ROUNDS / 2).context("there is a round")?;
        let beside = load.map(|load| (beside.unwrap_or(f64::NAN), load.title()));
        Line::new(name, (speed, "requests/s"), beside).print(as_json)?;
        let whole = median(rounds.iter().map(|((_, seconds), _)| *seconds).collect());
        let alone = (count as f64 / speed, "asking alone".to_owned());
        Line::new(&format!("{name}, whole command"), (whole, "s"), Ok(alone)).print(as_json)?;
    }
    real(folder.path(), as_json)
}

/// llama.cpp with two slots, beside the same with one question at a time.
fn real(folder: &Path, as_json: bool) -> Result<()> {
    let Some(server) = LanguageServer::llama(SMOL_Q4)? else {
        return Ok(());
    };
    eprintln!("asking llama.cpp");
    let url = format!("http://{}", server.address());
    let speed = |numbers: Range<usize>, more: &[&str]| {
        let run = asked(&url, SMOL_Q4, &texts(folder, numbers)?, folder, more)?;
        let speed = run.found.pointer("/models/0/answering/answers_per_second");
        speed.and_then(Value::as_f64).context("no speed is told")
    };
    // Other texts, because the server remembers what it has read.
    let alone = speed(REAL..2 * REAL, &["--concurrency", "1"])?;
    let baseline = (alone, "one question at a time".to_owned());
    let found = speed(0..REAL, &[])?;
    Line::new("llama.cpp with 2 slots", (found, "answers/s"), Ok(baseline)).print(as_json)
}

fn asked(url: &str, model: &str, texts: &Path, folder: &Path, more: &[&str]) -> Result<Run> {
    let texts = texts.to_string_lossy();
    let arguments = [&[model, "--dataset", &texts, "--endpoint", url], more].concat();
    let run = evaluate(&arguments, &[], folder)?;
    let unread = run.found.pointer("/models/0/answering/unread");
    ensure!(unread.is_some(), "no answers: {}", run.found);
    Ok(run)
}

/// Short texts with a label, all different.
fn texts(folder: &Path, numbers: Range<usize>) -> Result<PathBuf> {
    const PLACES: [&str; 7] = [
        "kitchen", "garden", "harbour", "station", "library", "market", "bridge",
    ];
    let mut table = String::from("text,label\n");
    let path = folder.join(format!("texts-{}-{}.csv", numbers.start, numbers.end));
    for number in numbers {
        let place = PLACES.get(number % PLACES.len()).unwrap_or(&"house");
        let label = if number % 2 == 0 { "yes" } else { "no" };
        writeln!(
            table,
            "Parcel {number} was left at the {place} and nobody has signed for it until now,{label}"
        )?;
    }
    fs::write(&path, table)?;
    Ok(path)
}
