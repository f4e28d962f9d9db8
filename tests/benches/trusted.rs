//! Records per second of `challenge join --trust-models`, beside `evaluate --no-cache` on the same records: whole commands, in turn.
//!
//! `cargo xtask bench private [--distilbert DIR] [-- --records N]` prints {name, value, unit, baseline, baseline_name, ratio, goal} for
//! a text classifier and for a server. Without `--distilbert`, the classifier is the encoder of `evaluate/make.py`.

#[expect(dead_code, reason = "shared with the bench of language models")]
#[path = "language/server.rs"]
mod server;

use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{COMPANIES, Consortium};
use serde_json::{Value, json};

use crate::server::{MODEL, Pace, Server};

const COMPANY: &str = COMPANIES[0];
const TICKETS: &str = include_str!("../../cli/src/commands/evaluate/tickets.csv");
/// Pairs of runs; the one with the median ratio counts.
const ROUNDS: usize = 3;
const GOAL: f64 = 0.95;
/// Records for runs of about 15 s on two cores.
const DISTILBERT_RECORDS: usize = 700;
const ENCODER_RECORDS: usize = 2_500;
const SERVER_RECORDS: usize = 18_000;
const PACE: Pace = Pace {
    slots: 8,
    service: Duration::from_millis(5),
};

/// A model, with its records in `NAME.csv`.
struct Subject {
    name: &'static str,
    records: usize,
    /// The keys of its challenge.
    keys: String,
    /// The arguments of `evaluate`, and the further options of `challenge join`.
    evaluate: String,
    join: String,
}

fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().collect();
    let option = |name: &str| arguments.iter().skip_while(|argument| *argument != name).nth(1);
    let as_json = arguments.iter().any(|argument| argument == "--json");
    let records = option("--records").map(|count| count.parse()).transpose();
    let records = records.context("--records needs a number")?;
    let network = Consortium::start()?;
    let classifier = match option("--distilbert") {
        Some(folder) => distilbert(&network, Path::new(folder), records.unwrap_or(DISTILBERT_RECORDS))?,
        None => encoder(&network, records.unwrap_or(ENCODER_RECORDS))?,
    };
    for subject in [classifier, server(&network, records.unwrap_or(SERVER_RECORDS))?] {
        let (value, baseline) = subject.measure(&network)?;
        let (name, ratio) = (format!("trusted/{}", subject.name), value / baseline);
        if as_json {
            let line = json!({
                "name": name, "value": value, "unit": "records/s", "baseline": baseline,
                "baseline_name": "fieldmark evaluate --no-cache", "ratio": ratio, "goal": GOAL,
            });
            println!("{line}");
        } else {
            println!(
                "{name:<20} {value:>9.1} records/s {ratio:>8.3} of {baseline:.1} in evaluate (goal {GOAL})"
            );
        }
    }
    Ok(())
}

impl Subject {
    /// Publishes a classifier.
    fn release(network: &Consortium, name: &'static str, from: &Path, records: usize) -> Result<Self> {
        network.publish(name, from)?;
        Ok(Self {
            name,
            records,
            keys: format!("models = ['{name}']"),
            evaluate: name.to_owned(),
            join: String::new(),
        })
    }

    /// Records per second in trusted mode, and in `evaluate`.
    fn measure(&self, network: &Consortium) -> Result<(f64, f64)> {
        let Self {
            name, records, keys, ..
        } = self;
        network.ask(COMPANY, &format!("data add {name}.csv --name {name}"))?;
        let evaluate = format!("evaluate {} --dataset {name} --no-cache", self.evaluate);
        // The first use of a release unpacks it.
        network.ask(COMPANY, &format!("{evaluate} --limit 8"))?;
        let mut rounds = Vec::new();
        for round in 1..=ROUNDS {
            let challenge = format!("{name}-{round}");
            network.create(
                &challenge,
                &format!("records_max = {records}\nwindow_seconds = 3600\n{keys}"),
            )?;
            let join = format!(
                "challenge join {challenge} --dataset {name} --trust-models {}",
                self.join
            );
            let baseline = self.rate(network, &evaluate, "/records")?;
            let value = self.rate(network, &join, "/contribution/counts/records")?;
            eprintln!("{name}, round {round}: {value:.1} records/s, evaluate {baseline:.1}");
            rounds.push((value, baseline));
        }
        rounds.sort_by(|one, other| (one.0 / one.1).total_cmp(&(other.0 / other.1)));
        rounds.get(ROUNDS / 2).copied().context("there is a round")
    }

    /// Records per second of a command that has no earlier results, and prints its number of records at `pointer`.
    fn rate(&self, network: &Consortium, line: &str, pointer: &str) -> Result<f64> {
        let cached =
            ["answers", "checkpoints"].map(|name| network.cache(COMPANY).join("fieldmark").join(name));
        cached
            .iter()
            .filter(|folder| folder.exists())
            .try_for_each(fs::remove_dir_all)?;
        let started = Instant::now();
        let output = network.ask(COMPANY, line)?;
        let seconds = started.elapsed().as_secs_f64();
        let scored = output.pointer(pointer).and_then(Value::as_u64);
        ensure!(
            scored == Some(self.records as u64),
            "`{line}` did not score every record: {output}"
        );
        Ok(self.records as f64 / seconds)
    }
}

fn distilbert(network: &Consortium, folder: &Path, records: usize) -> Result<Subject> {
    write_tickets(&network.path("distilbert.csv"), records, ["NEGATIVE", "POSITIVE"])?;
    Subject::release(network, "distilbert", folder, records)
}

fn encoder(network: &Consortium, records: usize) -> Result<Subject> {
    let (made, mut python) = (network.path("made"), Command::new("python3"));
    python.env(
        "PYTHONPATH",
        std::env::var_os("FIELDMARK_EVALUATION").unwrap_or_default(),
    );
    python.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/benches/evaluate/make.py"));
    python.arg(&made).args(["1", "1", &records.to_string()]);
    ensure!(
        python.status()?.success(),
        "cannot generate the encoder; run `cargo xtask bench private`"
    );
    fs::rename(made.join("texts.csv"), network.path("encoder.csv"))?;
    Subject::release(network, "encoder", &made.join("texts"), records)
}

fn server(network: &Consortium, records: usize) -> Result<Subject> {
    write_tickets(&network.path("server.csv"), records, ["yes", "no"])?;
    let task = "metric = 'accuracy'\nanswer = 'label'\nlabels = ['yes', 'no']\nprompt = 'Is this urgent? {{ text }}'\n";
    fs::write(network.path("task.toml"), task)?;
    let endpoint = format!("--endpoint {}", Server::start(PACE)?.url);
    Ok(Subject {
        name: "server",
        records,
        keys: format!(
            "models = ['external:{MODEL}']\ntask = 'task.toml'\n[[pin]]\nmodel = 'external:{MODEL}'"
        ),
        evaluate: format!("{MODEL} --task task.toml {endpoint}"),
        join: endpoint,
    })
}

/// Writes the example's tickets, each with a number that makes it unique, and with these labels in turn.
fn write_tickets(path: &Path, records: usize, labels: [&str; 2]) -> Result<()> {
    let texts = TICKETS
        .lines()
        .skip(1)
        .filter_map(|line| Some(line.split_once(',')?.1.rsplit_once(',')?.0));
    let mut table = String::from("id,text,label\n");
    for (at, (text, label)) in texts.cycle().zip(labels.iter().cycle()).take(records).enumerate() {
        writeln!(table, "t{at},\"Order {at}: {}\",{label}", text.replace('"', ""))?;
    }
    Ok(fs::write(path, table)?)
}
