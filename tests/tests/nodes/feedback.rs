//! Feedback from production traffic: from `serve --feedback` and late labels to local reports and private leaderboards.
//!
//! What this guards: traffic of one client or route that is not recorded; a label that is acknowledged and lost; a request in two
//! windows; a second charge for a series; erased text that remains on disk.

use std::fs;
use std::path::Path;
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Consortium, Participant, Server, answer, python3, until};
use serde_json::{Value, json};

use crate::modes::at;

mod alerts;
mod banks;
mod chats;
mod companies;
mod corrections;
mod differential;
mod drift;
mod errors;
mod findings;
mod identifiers;
mod joining;
mod kills;
mod kinds;
mod local;
mod log_command;
mod log_images;
mod log_systems;
mod metrics;
mod mistakes;
mod persons;
mod power;
mod ratings;
mod real_data;
mod refitted;
mod remembers;
mod routes;
mod selected_labels;
mod snapshots;
mod tickets;

/// The longest wait for anything, on a machine that runs other tests as well.
const LIMIT: Duration = Duration::from_secs(240);
/// Where `cargo xtask test` has put the Python clients.
const CLIENTS: &str = "FIELDMARK_CLIENTS";
/// The ε of every series and of every budget, so that a budget could not pay for two windows separately.
const EPSILON: &str = "10";

/// The file of a feedback series whose windows follow each other without a gap.
#[derive(Debug, Clone, Copy)]
struct Series<'a> {
    name: &'a str,
    models: &'a [&'a str],
    slices: &'a [&'a str],
    records_max: usize,
    opens_in_seconds: u64,
    period_seconds: u64,
    /// Further top-level keys.
    keys: &'a str,
    /// Further keys of `[feedback]`.
    feedback: &'a str,
}

impl Series<'_> {
    const DEFAULT: Series<'static> = Series {
        name: "triage-in-use",
        models: &["triage"],
        slices: &["field"],
        records_max: 100,
        opens_in_seconds: 3_600,
        period_seconds: 3_600,
        keys: "",
        feedback: "",
    };

    /// Its text, for the identities of a committee and of the companies.
    fn text(&self, (committee, eligible): (Vec<String>, Vec<String>)) -> String {
        let Self {
            name,
            models,
            records_max,
            opens_in_seconds,
            period_seconds,
            keys,
            feedback,
            ..
        } = self;
        let (clean, reports) = (self.slices.first().unwrap_or(&""), eligible.len());
        let slices = Vec::from_iter(
            self.slices
                .iter()
                .map(|slice| format!("[[slice]]\nname = '{slice}'\n")),
        )
        .concat();
        format!(
            "name = '{name}'\nclean_slice = '{clean}'\nmodels = {models:?}\ncommittee = {committee:?}\neligible = {eligible:?}\n\
             epsilon = {EPSILON}.0\ndelta = 1e-6\nmin_batch = 2\nreports_expected = {reports}\nrecords_max = {records_max}\n\
             opens_in_seconds = {opens_in_seconds}\nwindow_seconds = {period_seconds}\n{keys}\n{slices}\
             [feedback]\nperiod_seconds = {period_seconds}\nwindows = 50\nrate = 1.0\n{feedback}\n"
        )
    }

    fn create(&self, network: &Consortium) -> Result<()> {
        fs::write(
            network.path(&format!("{}.toml", self.name)),
            self.text(network.identities()?),
        )?;
        network.create_drafted(self.name)
    }

    /// The command with which a company joins.
    fn join(&self, options: &str) -> String {
        format!("feedback join {} --budget {EPSILON} {options}", self.name)
    }
}

fn number(value: &Value, pointer: &str) -> Result<f64> {
    at(value, pointer)?
        .as_f64()
        .with_context(|| format!("no number at {pointer} in {value}"))
}

fn count(value: &Value, pointer: &str) -> Result<usize> {
    let found = at(value, pointer)?.as_u64();
    Ok(found
        .with_context(|| format!("no count at {pointer} in {value}"))?
        .try_into()?)
}

fn list<'v>(value: &'v Value, pointer: &str) -> Result<&'v [Value]> {
    Ok(at(value, pointer)?
        .as_array()
        .with_context(|| format!("no list at {pointer} in {value}"))?)
}

fn text<'v>(value: &'v Value, pointer: &str) -> Result<&'v str> {
    at(value, pointer)?
        .as_str()
        .with_context(|| format!("no text at {pointer} in {value}"))
}

/// Starts `serve --feedback` on a company's data directory. Its log is in `scratch`.
fn serve(company: &Participant, scratch: &Path, models: &[&str], options: &[&str]) -> Result<Server> {
    fs::create_dir_all(scratch)?;
    let data = company.data.to_string_lossy();
    let options = [&["--feedback", "--home", &data], options].concat();
    Server::start(company.programs(), scratch, models, &options)
}

/// Sends JSON to a server, and returns the status and the body, which is null if it is not JSON.
fn post(address: &str, path: &str, headers: &[(&str, &str)], body: &Value) -> Result<(u16, Value)> {
    let config = ureq::Agent::config_builder()
        .proxy(None)
        .http_status_as_error(false);
    let agent = config.timeout_global(Some(LIMIT)).build().new_agent();
    let mut request = agent.post(format!("http://{address}{path}"));
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let mut response = request.send_json(body)?;
    let body = response.body_mut().read_to_string()?;
    Ok((
        response.status().as_u16(),
        serde_json::from_str(&body).unwrap_or_default(),
    ))
}

/// Sends requests with `tritonclient` and `openai` (`tests/clients/traffic.py`), and returns the id of each.
fn send_with_clients(network: &Consortium, clients: &Path, plan: &[Value]) -> Result<Vec<String>> {
    let programs = network.people.named(fieldmark_tests::OPERATOR)?.programs();
    let file = network.path("plan.json");
    fs::write(&file, json!(plan).to_string())?;
    let mut python = python3(programs)?;
    python.env("PYTHONPATH", clients).env("no_proxy", "127.0.0.1");
    python
        .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/clients/traffic.py"))
        .arg(file);
    Ok(serde_json::from_value(
        answer(programs, python, LIMIT)?.success()?.json()?,
    )?)
}

/// Waits until a company's node has stored exactly this many rows. Servers pass them on in the background.
fn wait_until_stored(company: &Participant, rows: usize) -> Result<()> {
    let mut shown = Value::Null;
    let waited = until(
        &format!("{} to store {rows} rows", company.name),
        Duration::from_secs(60),
        || {
            shown = company.ask(&["feedback", "show"])?;
            let served = list(&shown, "/tallies")?
                .iter()
                .map(|tally| count(tally, "/served"));
            Ok((served.sum::<Result<usize>>()? == rows).then_some(()))
        },
    );
    waited.with_context(|| format!("`feedback show` prints {shown}"))
}

/// When the first window opens, from the output of `feedback join`.
fn first_opening(joined: &Value) -> Result<SystemTime> {
    Ok(UNIX_EPOCH + Duration::from_millis(count(joined, "/first_window_at_ms")? as u64))
}

fn sleep_until(time: SystemTime) {
    thread::sleep(time.duration_since(SystemTime::now()).unwrap_or_default());
}

/// Explains the failure that would follow if a step of a test came too late for its window.
fn ensure_before(deadline: SystemTime, step: &str) -> Result<()> {
    let late = SystemTime::now().duration_since(deadline).ok();
    ensure!(
        late.is_none(),
        "this machine was too slow for the series: {step} ended {late:?} late"
    );
    Ok(())
}

/// What `feedback windows` lists of a window, if anything.
fn window(company: &Participant, number: usize) -> Result<Option<Value>> {
    let listed = company.ask(&["feedback", "windows"])?;
    Ok(list(&listed, "/windows")?
        .iter()
        .find(|window| window["window"] == number)
        .cloned())
}

/// Waits until a company's report is in the result of a window, and checks that it had this many records, all labelled.
fn wait_until_counted(company: &Participant, number: usize, records: usize) -> Result<()> {
    let (what, mut last) = (
        format!("{}'s report in window {number}", company.name),
        Value::Null,
    );
    let waited = until(&what, LIMIT, || {
        last = window(company, number)?.unwrap_or_default();
        let state = text(&last, "/state").unwrap_or_default();
        ensure!(
            !["skipped", "refused", "refunded", "failed", "lost"].contains(&state),
            "it is {state}"
        );
        if state != "counted" {
            // Each look starts a process, which takes CPU time from the reports.
            thread::sleep(Duration::from_secs(1));
        }
        Ok((state == "counted").then_some(()))
    });
    waited.with_context(|| format!("{what}: {last}"))?;
    ensure!(
        count(&last, "/records")? == records && count(&last, "/labelled")? == records,
        "{what} should have {records} labelled records: {last}"
    );
    Ok(())
}

/// Checks a cell of a leaderboard against the exact score of the records that were reported.
///
/// Only noise separates the two, so the interval is widened by the width of its noise interval. It then reaches about six standard
/// deviations of the noise on each side, and a correct result misses with probability below 3e-7 in each test.
fn ensure_contains(cell: &Value, truth: f64) -> Result<()> {
    let margin = number(cell, "/noise_hi")? - number(cell, "/noise_lo")?;
    let (low, high) = (number(cell, "/lo")?, number(cell, "/hi")?);
    ensure!(
        low - margin <= truth && truth <= high + margin,
        "the true score is {truth}: {cell}"
    );
    ensure!(
        high - low < 0.5,
        "the interval is too wide to show anything: {cell}"
    );
    Ok(())
}
