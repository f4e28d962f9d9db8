//! From a finding to a better version, by the commands that the parties type.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Consortium, OPERATOR, answer, python3, until};
use serde_json::Value;

use super::super::{LIMIT, number, text};
use super::{RESULT_MAX, participants, start, write_case};
use crate::modes::at;

const PLAIN_AUROC: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/python/plain_auroc.py");

/// Counts the commands that each party types. The test's own commands only wait and check.
pub(super) struct Terminals<'n> {
    network: &'n Consortium,
    commands: BTreeMap<&'static str, usize>,
}

impl<'n> Terminals<'n> {
    pub(super) fn new(network: &'n Consortium) -> Self {
        Self {
            network,
            commands: BTreeMap::new(),
        }
    }

    /// Runs a command without `--json`, and returns all that it prints.
    pub(super) fn enter(&mut self, who: &'static str, line: &str) -> Result<String> {
        *self.commands.entry(who).or_default() += 1;
        let party = self.network.people.named(who)?;
        let mut command = party.programs().fieldmark();
        command
            .args(line.split_whitespace())
            .arg("--home")
            .arg(&party.data)
            .current_dir(self.network.path(""))
            .env("XDG_CACHE_HOME", self.network.cache(who));
        let output = answer(party.programs(), command, RESULT_MAX)?.success()?;
        Ok(format!("{}{}", output.stdout, output.stderr))
    }

    /// Has each company fill in the join command in `printed`, and run it once `show` succeeds on its node.
    pub(super) fn join_as_printed(&mut self, printed: &str, show: [&str; 3], options: &str) -> Result<()> {
        let line = printed
            .split(['\n', '`'])
            .filter_map(|line| line.trim().strip_prefix("fieldmark "))
            .find(|line| line.contains(" join "))
            .with_context(|| format!("no join command in {printed}"))?;
        for &company in self.network.companies() {
            self.network
                .people
                .named(company)?
                .ask_until_found(&show, LIMIT, || Ok(()))?;
            // Images and queries are in a directory.
            let files = [".csv", ".conll", "-images", "-faq"].map(|ending| format!("{company}{ending}"));
            let file = files.iter().find(|file| self.network.path(file).exists());
            let line = line
                .replace("FILE", file.context("the company has no data")?)
                .replace(
                    "NAME",
                    file.map_or(company, |file| file.split('.').next().unwrap_or(file)),
                );
            self.enter(company, &format!("{line} {options}"))?;
        }
        Ok(())
    }

    /// Checks that the researcher has typed at most five commands, and each company so many.
    pub(super) fn check_counts(&self, company_max: usize) -> Result<()> {
        for (who, count) in &self.commands {
            ensure!(
                *count <= if *who == OPERATOR { 5 } else { company_max },
                "{who} typed {count} commands"
            );
        }
        Ok(())
    }

    /// Runs an improvement campaign, has a company recompute its version, and returns the campaign's verdict.
    pub(super) fn improve(&mut self, model: &str, options: &str) -> Result<Value> {
        let (network, campaign) = (self.network, format!("{model}-improved"));
        let created = self.enter(OPERATOR, &format!("campaign create --improve {model} {options}"))?;
        self.join_as_printed(&created, ["campaign", "show", &campaign], "")?;
        let finished = network.ask("acme", &format!("campaign show {campaign} --wait"))?;
        ensure!(text(&finished, "/selection/decision")? == "kept", "{finished}");
        ensure!(
            number(&finished, "/epsilon_total")? <= 4.001
                && number(&finished, "/own_gain/records")? * network.companies().len() as f64 > 120.0,
            "{finished}"
        );
        let verified = network.ask("acme", &format!("campaign verify {campaign}"))?;
        ensure!(
            at(&verified, "/computed")? == at(&verified, "/published")?,
            "{verified}"
        );
        Ok(at(&finished, "/selection")?.clone())
    }
}

/// Waits until the researcher's node has a result of this release.
pub(super) fn result_of(network: &Consortium, release: &str) -> Result<Value> {
    until(&format!("a result of {release}"), RESULT_MAX, || {
        std::thread::sleep(std::time::Duration::from_secs(2));
        Ok(network
            .ask(OPERATOR, &format!("show {release}"))?
            .pointer("/results/0")
            .cloned())
    })
}

/// The AUROC on rows that no party has.
fn plain_auroc(network: &Consortium, version: &str) -> Result<f64> {
    network.ask("acme", &format!("pull churn@{version} --out churn-{version}"))?;
    let output = python3(network.people.named(OPERATOR)?.programs())?
        .args([PLAIN_AUROC, &format!("churn-{version}"), "other.csv", "Churn"])
        .current_dir(network.path(""))
        .output()?;
    ensure!(output.status.success(), "{output:?}");
    Ok(String::from_utf8(output.stdout)?.trim().parse()?)
}

#[test]
#[ignore = "slow: five nodes, and downloads Python packages"]
fn a_churn_model_that_lacked_fibre_customers_is_improved_in_five_commands() -> Result<()> {
    let Some(network) = start()? else { return Ok(()) };
    write_case(&network, "churn-no-fibre")?;
    let mut terminals = Terminals::new(&network);
    terminals.enter(OPERATOR, "publish churn.joblib --license mit")?;
    let created = terminals.enter(
        OPERATOR,
        &format!("feedback create churn {}", participants(&network)?),
    )?;
    terminals.join_as_printed(&created, ["challenge", "show", "churn-in-use"], "--label Churn")?;
    result_of(&network, "churn@1.0.0")?;
    let shown = terminals.enter(OPERATOR, "show churn")?;
    ensure!(shown.contains("churn@1.0.0 fails on"), "{shown}");

    terminals.improve("churn", "")?;
    result_of(&network, "churn@1.1.0")?;
    let shown = terminals.enter(OPERATOR, "show churn")?;
    ensure!(
        shown.contains("churn@1.1.0 is significantly better than churn@1.0.0"),
        "{shown}"
    );
    ensure!(
        ["Fixed:", "Improved:", "Remaining", "Better, but remaining:"]
            .iter()
            .any(|verdict| shown.contains(verdict)),
        "{shown}"
    );
    terminals.check_counts(2)?;

    let (before, after) = (plain_auroc(&network, "1.0.0")?, plain_auroc(&network, "1.1.0")?);
    ensure!(
        (0.76..0.80).contains(&before) && after >= 0.81,
        "the AUROC went from {before} to {after}"
    );
    Ok(())
}
