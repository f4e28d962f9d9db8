//! A campaign and series that version 0.6.0 left running go on, and older series on classes stop.
//! `tests/fixtures/released/README.md` describes their networks.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Node, NodeOptions, Participant, Programs, until};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{
    LIMIT, QUIET, cannot_join, clock_at, has_spent, retirements, shows_as_retired, still_told, unpack,
};
use crate::modes::at;
use crate::server::{Faulty, says};

/// The first one is the vendor and the committee's leader.
const PARTIES: [&str; 4] = ["lab", "north", "acme", "globex"];
const COMPANIES: [&str; 2] = ["acme", "globex"];

/// The nodes of an archive.
struct Network {
    nodes: Vec<Node>,
    parties: Vec<Participant>,
    root: PathBuf,
    folder: TempDir,
}

impl Network {
    fn unpack(name: &str) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let archives = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/released");
        unpack(&archives.join(format!("{name}.tar.gz")), folder.path())?;
        Ok(Self {
            nodes: Vec::new(),
            parties: Vec::new(),
            root: folder.path().join(name),
            folder,
        })
    }

    /// Starts these nodes, with their clocks at a time from `clock.json`. Those that run are stopped first.
    fn start(&mut self, time: &str, names: &[&str]) -> Result<()> {
        self.nodes.drain(..).try_for_each(Node::stop)?;
        let seconds = at(&self.read("clock.json")?, &format!("/{time}"))?.as_u64();
        let own = self.folder.path().join(time);
        fs::create_dir(&own)?;
        let clock = clock_at(
            &own,
            UNIX_EPOCH + Duration::from_secs(seconds.context("no time")? + 2),
        )?;
        let programs = Programs::beside_this_test()?.with_env("LD_PRELOAD", clock);
        let someone = Participant::init(&programs, &own, "someone", &["company"])?;
        let party = |name: &str| {
            let mut party = someone.with_data(&self.root.join(name).join("node"));
            name.clone_into(&mut party.name);
            party
        };
        self.parties = PARTIES.map(party).into();
        self.add(names)
    }

    /// Starts further nodes.
    fn add(&mut self, names: &[&str]) -> Result<()> {
        for name in names {
            let mut options = NodeOptions::default();
            for node in &mut self.nodes {
                options.bootstrap.extend(node.ready()?.multiaddrs);
            }
            let (node, _) = Node::started(self.party(name)?, self.folder.path(), &options)?;
            self.nodes.push(node);
            let status = self.ask(name, "status")?;
            ensure!(*at(&status, "/unreadable")? == json!([]), "{status}");
        }
        Ok(())
    }

    fn party(&self, name: &str) -> Result<&Participant> {
        let found = self.parties.iter().find(|party| party.name == name);
        found.context("no such party")
    }

    fn ask(&self, name: &str, line: &str) -> Result<Value> {
        let words = Vec::from_iter(line.split(' '));
        self.party(name)?.ask_until_found(&words, LIMIT, || Ok(()))
    }

    fn read(&self, file: &str) -> Result<Value> {
        Ok(serde_json::from_slice(&fs::read(self.root.join(file))?)?)
    }

    /// Compares the output of a party's commands with that of the released version.
    fn shows_the_same(&self, name: &str) -> Result<()> {
        let expected = self.read(&format!("expected/{name}.json"))?;
        let mut outputs = expected.as_object().context("no commands")?.iter();
        outputs.try_for_each(|(line, before)| {
            // The fixtures name this command as it was called then.
            let now = self.ask(name, &line.replace("dataset list", "data list"))?;
            still_told(before, &now, line)
        })
    }

    /// Checks that no node regards a series as retired.
    fn has_nothing_retired(&self) -> Result<()> {
        for party in &self.parties {
            let retired = retirements(party)?;
            ensure!(retired.is_empty(), "{}: {retired:?}", party.name);
        }
        Ok(())
    }

    /// Checks that no consent of a company is paused. Its series list exactly two companies, so they may release two.
    fn has_nothing_paused(&self, name: &str) -> Result<()> {
        let listed = self.ask(name, "consents")?;
        let consents = at(&listed, "/consents")?.as_array().context("no consents")?;
        let is_running = |consent: &Value| consent.get("blocked").is_none_or(Value::is_null);
        ensure!(
            !consents.is_empty() && consents.iter().all(is_running),
            "{listed}"
        );
        Ok(())
    }

    /// Checks a window's leaderboard. Its noise has a standard deviation of a few hundredths.
    fn scores(&self, window: &str, expected: f64) -> Result<()> {
        let board = self.ask("lab", &format!("leaderboard {window} --wait {}", LIMIT.as_secs()))?;
        let score = at(&board, "/models/0/score")?.as_f64().context("no score")?;
        let is_close = (score - expected).abs() < 0.2;
        ensure!(is_close && at(&board, "/contributors")? == 2, "{window}: {board}");
        Ok(())
    }
}

#[test]
#[ignore = "slow: released versions"]
fn an_unfinished_campaign_finishes_and_its_dataset_keeps_its_unit_and_budget() -> Result<()> {
    let mut network = Network::unpack("151ba7ea-campaign")?;
    // The open round waits for `globex`.
    network.start("stopped", &PARTIES[..3])?;
    network.shows_the_same("lab")?;
    network.shows_the_same("acme")?;
    network.has_nothing_paused("acme")?;
    network.add(&["globex"])?;

    let campaign = until("the campaign's result", LIMIT, || {
        std::thread::sleep(Duration::from_secs(1));
        let campaign = network.ask("lab", "campaign show churn-improved")?;
        Ok(campaign
            .pointer("/result")
            .filter(|own| !own.is_null())
            .map(|_| campaign.clone()))
    })?;
    ensure!(at(&campaign, "/stage")? == "finished", "{campaign}");
    network.ask("acme", "show churn@1.1.0")?;
    let verified = network.ask("acme", "campaign verify churn-improved")?;
    ensure!(
        at(&verified, "/computed")? == at(&verified, "/published")?,
        "{verified}"
    );

    // Its `customer_id` repeats, but it was registered with one record for each row.
    let (before, budget) = (
        network.read("expected/acme.json")?,
        network.ask("acme", "budget")?,
    );
    still_told(
        at(&before, "/dataset list")?,
        &network.ask("acme", "data list")?,
        "datasets",
    )?;
    let (before, now) = (at(&before, "/budget/budgets/0")?, at(&budget, "/budgets/0")?);
    for field in ["/accounting", "/source", "/datasets", "/epsilon_limit"] {
        still_told(at(before, field)?, at(now, field)?, field)?;
    }
    // The series' first window at ε = 2, and the whole campaign at ε = 10, whose comparison is charged in parallel.
    for company in COMPANIES {
        has_spent(network.party(company)?, &[("customers", 16, 1.627_431_262_511)])?;
    }
    network.has_nothing_retired()?;

    until("the command that changes its unit", LIMIT, || {
        let status = network.ask("acme", "status")?.to_string();
        Ok((status.contains("persons-unprotected") && status.contains("--person customer_id")).then_some(()))
    })?;
    let file = network.root.join("next.csv");
    fs::write(&file, "customer_id,x,label\nc1,1,yes\nc2,2,no\n")?;
    let refusal = network.ask("acme", &format!("data add {} --name next", file.display()));
    ensure!(format!("{refusal:?}").contains("may pause"), "{refusal:?}");
    Ok(())
}

#[test]
#[ignore = "slow: released versions"]
fn series_on_a_prompt_on_ratings_and_on_entities_continue() -> Result<()> {
    let mut network = Network::unpack("151ba7ea-series")?;
    network.start("stopped", &["lab", "acme"])?;
    network.shows_the_same("lab")?;
    network.shows_the_same("acme")?;
    network.has_nothing_paused("acme")?;
    // The command that confirms a paused series keeps the stored choice and requests. These series were forced too.
    for series in ["assistant-in-use", "tagger-in-use"] {
        network.ask("acme", &format!("feedback join {series} --force"))?;
    }

    network.start("next_window", &PARTIES)?;
    network.ask("lab", "challenge next tickets")?;
    // In the first window, the model responded `billing`, which three of four tickets have.
    let server = Faulty::start(|_, _| says("delivery"));
    for company in COMPANIES {
        let join = "challenge join tickets-w1 --dataset tickets --trust-models --no-cache";
        network.ask(company, &format!("{join} --endpoint {}/v1", server.url()))?;
    }
    let asked = Value::from(server.asked()).to_string();
    ensure!(
        asked.contains("Which team handles this? Ticket 7 of globex"),
        "{asked}"
    );
    network.scores("tickets-w1", 0.25)?;
    // Both take the requests that version 0.6.0 stored. The tagger finds one of two entities.
    network.scores("assistant-in-use-w1", 0.75)?;
    network.scores("tagger-in-use-w1", 2.0 / 3.0)?;
    // Each window has ε = 8. A request is in one window only, whereas the dataset has paid for both.
    let spending = [
        ("served.assistant-in-use", 1, 1.052_358_004_552),
        ("served.tagger-in-use", 1, 1.052_358_004_555),
        ("tickets", 2, 2.104_716_009_108),
    ];
    for company in COMPANIES {
        has_spent(network.party(company)?, &spending)?;
    }
    network.has_nothing_retired()
}

#[test]
#[ignore = "slow: released versions"]
fn predictions_for_a_retired_series_are_kept_and_not_reported() -> Result<()> {
    for archive in ["932cbb1d-predictions", "539495ca-predictions"] {
        let mut network = Network::unpack(archive)?;
        // The window has just opened, and its reports are due at once.
        network.start("next_window", &PARTIES)?;
        for name in ["lab", "acme", "globex"] {
            shows_as_retired(network.party(name)?, "sides-in-use")?;
        }
        cannot_join(network.party("acme")?, "feedback join sides-in-use --budget 10")?;
        std::thread::sleep(QUIET);
        for company in COMPANIES {
            has_spent(network.party(company)?, &[("served.sides-in-use", 0, 0.0)])?;
        }
        let challenge = network.ask("lab", "challenge show sides-in-use")?;
        ensure!(at(&challenge, "/phase")? == "open", "{challenge}");
        still_told(
            at(&network.read("expected/acme.json")?, "/feedback show/tallies")?,
            at(&network.ask("acme", "feedback show")?, "/tallies")?,
            archive,
        )?;
    }
    Ok(())
}
