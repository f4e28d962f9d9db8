//! What recording traffic costs: `fieldmark serve --feedback` and a running node, on one data directory.
//!
//! The model is the demo's logistic regression. It takes microseconds, so the overhead is as large as it can be.

#[path = "feedback/limits.rs"]
pub(crate) mod limits;
#[path = "feedback/log.rs"]
pub(crate) mod log;
#[path = "feedback/upstream.rs"]
pub(crate) mod upstream;

use std::fs::{self, Metadata};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Node, NodeOptions, Participant, Programs, Server, together, until};
use serde_json::Value;
use tempfile::TempDir;

use crate::load::{self, closed_for, digits, json_body, message};
use crate::{Options, Row};

const MODEL: &str = "digits-logistic";
const PIXELS: usize = 64;
const CONNECTIONS: usize = 8;
const ROUNDS: usize = 5;
const RUN: Duration = Duration::from_secs(2);
const LABELS: usize = 100_000;
const CATCH_UP_MAX: Duration = Duration::from_secs(1_800);
/// By then a server has written its queue to the spool.
const WRITTEN_WITHIN: Duration = Duration::from_millis(100);

/// A server that records, and the node that it feeds.
struct Company {
    server: Server,
    node: Node,
    operator: Participant,
    scratch: TempDir,
}

impl Company {
    fn start(models: &[PathBuf], options: &[&str]) -> Result<Self> {
        let programs = &Programs::beside_this_test()?;
        let scratch = tempfile::tempdir()?;
        // `Server` uses the data directory `data`.
        let operator = Participant::init(programs, scratch.path(), "data", &["company"])?;
        let (node, _) = Node::started(&operator, scratch.path(), &NodeOptions::default())?;
        let options = [options, &["--feedback"]].concat();
        Ok(Self {
            server: Server::start(programs, scratch.path(), models, &options)?,
            node,
            operator,
            scratch,
        })
    }

    fn spool_bytes(&self) -> u64 {
        size(&self.operator.data.join("spool"), Metadata::len)
    }

    /// Waits until the node has emptied the spool at its own pace, and returns the seconds that took.
    fn catch_up(&self) -> Result<f64> {
        let started = Instant::now();
        std::thread::sleep(WRITTEN_WITHIN);
        until("the node to empty the spool", CATCH_UP_MAX, || {
            Ok((self.spool_bytes() == 0).then_some(()))
        })?;
        Ok(started.elapsed().as_secs_f64())
    }

    /// The samples that the server dropped, beside those that it recorded.
    fn dropped(&self, name: &str) -> Result<Row> {
        let metrics = ureq::get(format!("http://{}/metrics", self.server.http)).call()?;
        let metrics = metrics.into_body().read_to_string()?;
        let total = |metric: &str| -> Result<f64> {
            let lines = metrics.lines().filter(|line| line.starts_with(metric));
            let values = lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok());
            values
                .reduce(|a, b| a + b)
                .with_context(|| format!("/metrics has no {metric}"))
        };
        let samples = total("fieldmark_feedback_samples_total")?;
        ensure!(
            samples > 0.0,
            "nothing was recorded\n{}",
            self.server.last_words()
        );
        let dropped = total("fieldmark_feedback_dropped_total")?;
        Ok(Row::new(name, dropped, "samples", samples, "samples recorded"))
    }

    fn stop(self) -> Result<()> {
        self.server.stop()?;
        self.node.stop()
    }
}

/// The sum of a measure over all files below a directory.
fn size(directory: &Path, measure: fn(&Metadata) -> u64) -> u64 {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let sizes = entries.map(|entry| match entry.metadata() {
        Ok(found) if found.is_dir() => size(&entry.path(), measure),
        Ok(found) => measure(&found),
        Err(_) => 0,
    });
    sizes.sum()
}

/// The pair of a value and its baseline that has the median ratio.
fn median(mut rounds: Vec<[f64; 2]>) -> Result<[f64; 2]> {
    rounds.sort_by(|[a, b], [c, d]| (a / b).total_cmp(&(c / d)));
    rounds.get(rounds.len() / 2).copied().context("no rounds")
}

/// Requests per second with and without `--feedback`, in alternating runs. No run starts before the node has caught up.
pub(crate) fn throughput(_: &Options) -> Result<Vec<Row>> {
    let models = [digits("logistic")?];
    let company = Company::start(&models, &[])?;
    let (plain, _scratch) = load::server(&models, &[])?;
    let speed = |server: &Server| -> Result<f64> {
        let headers = [("content-type", "application/json".to_owned())];
        let request = message(server, MODEL, &headers, json_body("image", &[1, PIXELS]));
        Ok(closed_for(request, CONNECTIONS, RUN)?.samples_per_second)
    };
    let (mut rounds, mut longest) = (Vec::new(), 0.0_f64);
    for _ in 0..ROUNDS {
        let without = speed(&plain)?;
        rounds.push([speed(&company.server)?, without]);
        longest = longest.max(company.catch_up()?);
    }
    let [with, without] = median(rounds)?;
    let rows = vec![
        Row::new(
            "feedback/throughput",
            with,
            "requests/s",
            without,
            "without --feedback",
        )
        .with_goal(0.9),
        company.dropped("feedback/throughput-dropped")?,
        Row::new(
            "feedback/throughput-longest-catch-up",
            longest,
            "s",
            RUN.as_secs_f64(),
            "length of a run",
        ),
    ];
    plain.stop()?;
    company.stop().map(|()| rows)
}

/// Seconds of the whole command `feedback import`, for one label on each of many stored requests.
pub(crate) fn import(_: &Options) -> Result<Vec<Row>> {
    let company = Company::start(&[digits("logistic")?], &[])?;
    let url = format!("http://{}/v2/models/{MODEL}/infer", company.server.http);
    let body = json_body("image", &[1, PIXELS]);
    together(&Vec::from_iter(0..CONNECTIONS), |first| {
        let agent = ureq::agent();
        for ticket in (*first..LABELS).step_by(CONNECTIONS) {
            let request = agent.post(&url).content_type("application/json");
            let request = request.header("x-request-id", format!("ticket-{ticket}"));
            request.send(body.as_slice())?.into_body().read_to_vec()?;
        }
        Ok(())
    })?;
    company.catch_up()?;
    let lines = (0..LABELS).map(|ticket| format!("ticket-{ticket},{}\n", ticket % 10));
    let file = company.scratch.path().join("resolved.csv");
    fs::write(&file, format!("ticket,category\n{}", String::from_iter(lines)))?;
    let mut command = company.operator.command(&["feedback", "import"]);
    command.arg(file).args(["--id", "ticket", "--label", "category"]);
    let started = Instant::now();
    let output = command.output()?;
    let seconds = started.elapsed().as_secs_f64();
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let outcome: Value = serde_json::from_slice(&output.stdout)?;
    let accepted = outcome.get("accepted").and_then(Value::as_u64);
    ensure!(
        accepted == Some(LABELS as u64),
        "not all labels were stored: {outcome}"
    );
    company.stop()?;
    Ok(vec![Row::new("feedback/import", seconds, "s", 5.0, "goal")])
}
