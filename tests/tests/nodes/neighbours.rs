//! The privacy rules at the process boundary: real commands on real nodes, and what a stranger can see of them.
//!
//! `neighbours/commands.txt` classifies every command, and every route that changes something. A test fails unless it has run each
//! command of its rule.
//!
//! Neighbouring companies are compared in virtual time, by `simulations/src/world/leaderboards/companies.rs`.

mod consent;
mod data;
mod publishing;
mod reports;
mod stranger;
mod trust;

use std::collections::BTreeSet;
use std::fs;
use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{
    COMPANIES, CommandOutput, Consortium, OPERATOR, Participant, People, Programs, answer,
};
use serde_json::Value;

const LIMIT: Duration = Duration::from_secs(240);
const COMMITTEE: [&str; 2] = [OPERATOR, "two"];
/// Every private string starts with this, and nothing public has it.
const PLANTED: &str = "Quorvandel";
const COMMANDS: &str = include_str!("neighbours/commands.txt");

/// A line of `commands.txt`.
struct Entry {
    rule: &'static str,
    commands: Vec<&'static str>,
    routes: Vec<&'static str>,
}

fn entries() -> impl Iterator<Item = Entry> {
    let list =
        |text: &'static str| Vec::from_iter(text.split(',').map(str::trim).filter(|item| !item.is_empty()));
    COMMANDS
        .lines()
        .filter(|line| !line.starts_with('#'))
        .filter_map(move |line| {
            let (rule, rest) = line.split_once(' ')?;
            let (commands, routes) = rest.split_once('|').unwrap_or((rest, ""));
            Some(Entry {
                rule,
                commands: list(commands),
                routes: list(routes),
            })
        })
}

/// A network whose companies have one dataset secret, so that equal data gives equal samples. It notes the commands that it runs.
struct Harness {
    network: Consortium,
    /// The options that name the committee and the companies of a new task.
    parties: String,
    lines: Mutex<Vec<String>>,
}

impl Harness {
    fn start() -> Result<Self> {
        Self::with(&COMPANIES, |_| Ok(()))
    }

    fn with(companies: &'static [&'static str], prepare: impl FnOnce(&People) -> Result<()>) -> Result<Self> {
        Self::running(&Programs::beside_this_test()?, companies, prepare)
    }

    fn running(
        programs: &Programs,
        companies: &'static [&'static str],
        prepare: impl FnOnce(&People) -> Result<()>,
    ) -> Result<Self> {
        let network = Consortium::prepared(
            |_| programs.clone(),
            companies,
            |people| {
                people.trust(&COMMITTEE)?;
                for company in companies {
                    fs::write(people.named(company)?.data.join("secret.key"), "5a".repeat(32))?;
                }
                prepare(people)
            },
        )?;
        let (committee, eligible) = network.identities()?;
        Ok(Self {
            parties: format!(
                "--committee {} --eligible {}",
                committee.join(","),
                eligible.join(",")
            ),
            network,
            lines: Mutex::default(),
        })
    }

    fn person(&self, name: &str) -> Result<&Participant> {
        self.network.people.named(name)
    }

    /// A further participant, without a data directory.
    fn newcomer(&self, name: &str) -> Result<Participant> {
        Ok(self.person(OPERATOR)?.with_data(&self.network.path(name)))
    }

    fn note(&self, line: &str) {
        self.lines
            .lock()
            .iter_mut()
            .for_each(|lines| lines.push(format!("{line} ")));
    }

    /// Runs a command line, which is split at spaces. A `~` is a space within an argument.
    fn run_as(&self, one: &Participant, line: &str) -> Result<CommandOutput> {
        self.note(line);
        let words = Vec::from_iter(line.split_whitespace().map(|word| word.replace('~', " ")));
        let mut command = one.command(&Vec::from_iter(words.iter().map(String::as_str)));
        command
            .current_dir(self.network.path(""))
            .env("XDG_CACHE_HOME", self.network.cache(&one.name));
        answer(one.programs(), command, LIMIT)
    }

    fn run(&self, who: &str, line: &str) -> Result<CommandOutput> {
        self.run_as(self.person(who)?, line)
    }

    fn ask(&self, who: &str, line: &str) -> Result<Value> {
        self.run(who, line)?.success()?.json()
    }

    /// Waits until someone's node knows what a command shows.
    fn known(&self, who: &str, line: &str) -> Result<Value> {
        let words = Vec::from_iter(line.split_whitespace());
        self.person(who)?.ask_until_found(&words, LIMIT, || Ok(()))
    }

    /// Fails if a command of this rule has not been run.
    fn has_covered(&self, rule: &str) -> Result<()> {
        let lines = self.lines.lock().ok().context("a case has panicked")?;
        let commands = entries()
            .filter(|entry| entry.rule == rule)
            .flat_map(|entry| entry.commands);
        let has_run = |command: &&str| lines.iter().any(|line| line.starts_with(&format!("{command} ")));
        let missing = Vec::from_iter(commands.filter(|command| !has_run(command)));
        ensure!(
            missing.is_empty(),
            "these commands of the rule '{rule}' have no case: {missing:?}"
        );
        Ok(())
    }
}

/// Replaces the line of a TOML file that sets the same key.
fn set_key(path: &std::path::Path, setting: &str) -> Result<()> {
    let (text, key) = (
        fs::read_to_string(path)?,
        setting.split('=').next().unwrap_or_default(),
    );
    let lines = text
        .lines()
        .map(|line| if line.starts_with(key) { setting } else { line });
    Ok(fs::write(path, Vec::from_iter(lines).join("\n"))?)
}

/// A GET request's body; empty unless it succeeds.
fn get(url: &str, token: Option<&str>) -> Result<String> {
    let config = ureq::Agent::config_builder()
        .http_status_as_error(false)
        .proxy(None);
    let mut request = config.build().new_agent().get(url);
    if let Some(token) = token {
        request = request.header("authorization", format!("Bearer {}", token.trim()));
    }
    let mut response = request.call()?;
    let body = response.body_mut().read_to_vec()?;
    Ok(String::from_utf8_lossy(if response.status().is_success() {
        &body
    } else {
        &[]
    })
    .into_owned())
}

#[test]
#[ignore = "slow: waits for nodes"]
fn every_command_and_route_is_classified() -> Result<()> {
    let (programs, folder) = (Programs::beside_this_test()?, tempfile::tempdir()?);
    let one = Participant::init(&programs, folder.path(), "one", &["company"])?;
    let (_node, ready) =
        fieldmark_tests::Node::started(&one, folder.path(), &fieldmark_tests::NodeOptions::default())?;
    let token = fs::read_to_string(one.data.join("api-token"))?;
    let document: Value = serde_json::from_str(&get(
        &format!("http://{}/api/v1/openapi.json", ready.api),
        Some(&token),
    )?)?;
    let mut found = BTreeSet::new();
    for (path, operations) in document["paths"].as_object().context("no paths")? {
        let methods = operations
            .as_object()
            .into_iter()
            .flatten()
            .map(|(method, _)| method.to_uppercase());
        let path = path.trim_start_matches("/api/v1");
        found.extend(
            methods
                .filter(|method| method != "GET")
                .map(|method| format!("{method} {path}")),
        );
    }
    // `cargo xtask docs --check` keeps this manual equal to the program's commands.
    let headings = include_str!("../../../docs/reference/commands.md")
        .lines()
        .filter(|line| line.starts_with("##"));
    let commands = Vec::from_iter(
        headings.filter_map(|line| line.trim_matches(['#', ' ', '`']).strip_prefix("fieldmark ")),
    );
    found.extend(commands.iter().map(|command| (*command).to_owned()));
    let mut listed = BTreeSet::new();
    for entry in entries() {
        let is_covered = entry.rule == "other"
            || ["reports", "consent", "publishing", "trust"].contains(&entry.rule)
                && !entry.commands.is_empty();
        ensure!(
            is_covered,
            "{:?} {:?}: unknown rule, or no command that runs it",
            entry.commands,
            entry.routes
        );
        listed.extend(
            entry
                .commands
                .iter()
                .chain(&entry.routes)
                .map(|name| (*name).to_owned()),
        );
    }
    let (new, gone) = (&found - &listed, &listed - &found);
    ensure!(
        new.is_empty() && gone.is_empty(),
        "classify {new:?} in neighbours/commands.txt, and remove {gone:?}"
    );
    Ok(())
}
