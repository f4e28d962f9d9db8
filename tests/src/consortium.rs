//! The smallest network that releases a leaderboard: two aggregators and two companies, on loopback.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result};
use serde_json::Value;
use tempfile::TempDir;

use crate::{CommandOutput, Nodes, Participant, People, Programs, answer, together};

/// The leader of the committee, who also publishes the models and creates the challenges.
pub const OPERATOR: &str = "lab";
/// The contributors.
pub const COMPANIES: [&str; 2] = ["acme", "globex"];
const COMMITTEE: [&str; 2] = [OPERATOR, "two"];
/// Longest time for a command, with a real language model on a busy machine.
const COMMAND_MAX: Duration = Duration::from_secs(1800);
/// Longest time for a record to reach another node.
const FOUND_MAX: Duration = Duration::from_secs(120);

/// The running nodes, and the directory in which their owners type commands.
#[derive(Debug)]
pub struct Consortium {
    /// Killed before the directory is removed.
    pub nodes: Nodes,
    pub people: People,
    companies: &'static [&'static str],
    folder: TempDir,
}

impl Consortium {
    /// Starts the nodes. Everyone trusts the committee.
    ///
    /// # Errors
    /// When a node does not start.
    pub fn start() -> Result<Self> {
        Self::with_companies(&COMPANIES)
    }

    /// The same with other companies than [`COMPANIES`].
    ///
    /// # Errors
    /// When a node does not start.
    pub fn with_companies(companies: &'static [&'static str]) -> Result<Self> {
        Self::with_programs(&Programs::beside_this_test()?, companies)
    }

    /// The same with other programs.
    ///
    /// # Errors
    /// When a node does not start.
    pub fn with_programs(programs: &Programs, companies: &'static [&'static str]) -> Result<Self> {
        Self::mixed(|_| programs.clone(), companies)
    }

    /// The same with the programs that `programs_of` returns for each name.
    ///
    /// # Errors
    /// When a node does not start.
    pub fn mixed(
        programs_of: impl Fn(&str) -> Programs + Sync,
        companies: &'static [&'static str],
    ) -> Result<Self> {
        Self::prepared(programs_of, companies, |people| people.trust(&COMMITTEE))
    }

    /// The same, with `prepare` in place of trusting the committee before the nodes start.
    ///
    /// # Errors
    /// When that fails, or a node does not start.
    pub fn prepared(
        programs_of: impl Fn(&str) -> Programs + Sync,
        companies: &'static [&'static str],
        prepare: impl FnOnce(&People) -> Result<()>,
    ) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let mut cast = Vec::from(COMMITTEE.map(|name| (name, &["aggregator", "provider"] as &[&str])));
        cast.extend(companies.iter().map(|name| (*name, &["company"] as &[&str])));
        let people = People::from(together(&cast, |(name, roles)| {
            Participant::init(&programs_of(name), &folder.path().join("nodes"), name, roles)
        })?);
        prepare(&people)?;
        let nodes = Nodes::start(&people, folder.path())?;
        Ok(Self {
            nodes,
            people,
            companies,
            folder,
        })
    }

    /// The identities of the committee, and those of the companies.
    ///
    /// # Errors
    /// When a participant is missing.
    pub fn identities(&self) -> Result<(Vec<String>, Vec<String>)> {
        Ok((
            self.people.identities(&COMMITTEE)?,
            self.people.identities(self.companies)?,
        ))
    }

    /// The names of its companies.
    #[must_use]
    pub const fn companies(&self) -> &'static [&'static str] {
        self.companies
    }

    /// A file in the working directory of the commands.
    #[must_use]
    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Someone's `XDG_CACHE_HOME`.
    #[must_use]
    pub fn cache(&self, who: &str) -> PathBuf {
        self.path("caches").join(who)
    }

    /// Someone's command `fieldmark LINE --json`, with the line split at spaces.
    ///
    /// # Errors
    /// When nobody has the name.
    pub fn command(&self, who: &str, line: &str) -> Result<Command> {
        let words: Vec<&str> = line.split_whitespace().collect();
        let mut command = self.people.named(who)?.command(&words);
        command
            .current_dir(&self.folder)
            .env("XDG_CACHE_HOME", self.cache(who));
        Ok(command)
    }

    /// Runs that command, whatever its exit code.
    ///
    /// # Errors
    /// When it cannot be started or does not end.
    pub fn run(&self, who: &str, line: &str) -> Result<CommandOutput> {
        answer(
            self.people.named(who)?.programs(),
            self.command(who, line)?,
            COMMAND_MAX,
        )
    }

    /// Runs that command and returns its output.
    ///
    /// # Errors
    /// When it fails.
    pub fn ask(&self, who: &str, line: &str) -> Result<Value> {
        self.run(who, line)?.success()?.json()
    }

    /// Imports and publishes a model, and has the companies pull it.
    ///
    /// # Errors
    /// When a command fails.
    pub fn publish(&self, name: &str, from: &Path) -> Result<()> {
        let mut import = self.command(OPERATOR, &format!("import packages/{name} --license apache-2.0"))?;
        import.arg("--from").arg(from);
        answer(self.people.named(OPERATOR)?.programs(), import, COMMAND_MAX)?.success()?;
        self.publish_package(name)
    }

    /// Publishes the package `packages/NAME`, and has the companies pull it.
    ///
    /// # Errors
    /// When a command fails.
    pub fn publish_package(&self, name: &str) -> Result<()> {
        self.ask(OPERATOR, &format!("publish packages/{name}"))?;
        self.companies.iter().try_for_each(|company| {
            self.found(company, &["show", name])?;
            self.ask(company, &format!("pull {name}")).map(drop)
        })
    }

    /// Writes `NAME.toml`, a challenge with one slice that closes with the reports of all companies. `keys` has at least `models`,
    /// `records_max` and `window_seconds`, and may end with sections.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn draft(&self, name: &str, keys: &str) -> Result<()> {
        let ((committee, eligible), reports) = (self.identities()?, self.companies.len());
        let text = format!(
            "name = '{name}'\nclean_slice = 'clean'\ncommittee = {committee:?}\neligible = {eligible:?}\nepsilon = 1.0\n\
             delta = 1e-6\nmin_batch = 2\nreports_expected = {reports}\n{keys}\n[[slice]]\nname = 'clean'\n"
        );
        Ok(fs::write(self.path(&format!("{name}.toml")), text)?)
    }

    /// Creates such a challenge, and waits until the companies know it.
    ///
    /// # Errors
    /// When it is refused.
    pub fn create(&self, name: &str, keys: &str) -> Result<()> {
        self.draft(name, keys)?;
        self.create_drafted(name)
    }

    /// Creates the challenge in `NAME.toml`, and waits until the companies know it.
    ///
    /// # Errors
    /// When it is refused.
    pub fn create_drafted(&self, name: &str) -> Result<()> {
        let file = self.path(&format!("{name}.toml"));
        self.found(OPERATOR, &["challenge", "create", &file.to_string_lossy()])?;
        self.companies
            .iter()
            .try_for_each(|company| self.found(company, &["challenge", "show", name]))
    }

    /// How often a company's budgets were charged.
    ///
    /// # Errors
    /// When its node does not answer.
    pub fn charges(&self, company: &str) -> Result<u64> {
        let all = self.ask(company, "budget")?;
        let budgets = all.get("budgets").and_then(Value::as_array).into_iter().flatten();
        let charges: Option<u64> = budgets.map(|budget| budget.get("charges")?.as_u64()).sum();
        charges.with_context(|| format!("no charges in {all}"))
    }

    /// Waits for the leaderboard, which is the same on all nodes.
    ///
    /// # Errors
    /// When it is not released, or the nodes disagree.
    pub fn board(&self, challenge: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.people.board(
            challenge,
            FOUND_MAX,
            || Ok(()),
        )?)?)
    }

    fn found(&self, who: &str, words: &[&str]) -> Result<()> {
        self.people
            .named(who)?
            .ask_until_found(words, FOUND_MAX, || Ok(()))
            .map(drop)
    }
}
