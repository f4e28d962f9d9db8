//! What the run took: seconds, bytes, memory, budgets. Printed, and written apart from the board.

use std::collections::BTreeMap;
use std::fmt;

use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::folder::Folder;
use super::run::Run;
use super::scoreboard::Widths;
use crate::{Participant, together};

/// The figures of one run.
#[derive(Debug, Serialize)]
pub(super) struct Figures {
    seed: u64,
    seconds: f64,
    phases: Vec<Phase>,
    bytes: Bytes,
    /// In points.
    half_widths: HalfWidths,
    budgets: BTreeMap<String, Vec<Budget>>,
    nodes: BTreeMap<String, Status>,
}

#[derive(Debug, Clone, Serialize)]
pub(super) struct Phase {
    pub(super) name: &'static str,
    pub(super) seconds: f64,
}

/// What all nodes moved.
#[derive(Debug, Default, Serialize)]
struct Bytes {
    artifacts_fetched: u64,
    messages_sent: u64,
}

#[derive(Debug, Serialize)]
struct HalfWidths {
    expected: Widths,
    obtained: Widths,
}

/// What `fieldmark budget --json` says about a data source.
#[derive(Debug, Serialize, Deserialize)]
struct Budget {
    source: String,
    epsilon_composed: f64,
    part_used: f64,
    epsilon_stated: f64,
    epsilon_spent: f64,
    epsilon_limit: f64,
    delta: f64,
}

/// What `fieldmark status --json` says, as far as it is shown here.
#[derive(Debug, Serialize, Deserialize)]
struct Status {
    blob_bytes_fetched: u64,
    message_bytes_sent: u64,
    memory_bytes: u64,
    records: u64,
}

impl Figures {
    /// Asks every node.
    pub(super) fn collect(
        run: &Run<'_>,
        seed: u64,
        people: &[Participant],
        expected: Widths,
        obtained: Widths,
    ) -> Result<Self> {
        let budgets = together(people, |one| -> Result<Vec<Budget>> {
            let mut answer = one.ask(&["budget"])?;
            let budgets = answer.get_mut("budgets").map(Value::take).unwrap_or_default();
            serde_json::from_value(budgets).context("unexpected budget format")
        })?;
        let nodes = together(people, |one| -> Result<Status> {
            serde_json::from_value(one.ask(&["status"])?).context("unexpected status format")
        })?;
        let names = || people.iter().map(|one| one.name.clone());
        let budgets = names()
            .zip(budgets)
            .filter(|(_, budgets)| !budgets.is_empty())
            .collect();
        let bytes = nodes.iter().fold(Bytes::default(), |sum, node| Bytes {
            artifacts_fetched: sum.artifacts_fetched + node.blob_bytes_fetched,
            messages_sent: sum.messages_sent + node.message_bytes_sent,
        });
        Ok(Self {
            seed,
            seconds: run.elapsed().as_secs_f64(),
            phases: run.phases.clone(),
            bytes,
            half_widths: HalfWidths { expected, obtained },
            budgets,
            nodes: names().zip(nodes).collect(),
        })
    }

    /// The file's text, with the paths of the other files.
    pub(super) fn to_json(&self, folder: &Folder) -> Result<String> {
        let mut run = serde_json::to_value(self).context("cannot serialise the statistics")?;
        if let Some(run) = run.as_object_mut() {
            let path = |path: std::path::PathBuf| path.display().to_string();
            let files = serde_json::json!({
                "board": path(folder.board_json()),
                "page": path(folder.board_html()),
                "site": path(folder.site()),
                "challenge": path(folder.challenge()),
                "logs": path(folder.logs()),
            });
            run.insert("files".to_owned(), files);
        }
        Ok(serde_json::to_string_pretty(&run)? + "\n")
    }
}

impl fmt::Display for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let HalfWidths { expected, obtained } = &self.half_widths;
        writeln!(f, "expected  {expected}")?;
        writeln!(f, "observed  {obtained} at most")?;
        for (name, budgets) in &self.budgets {
            for budget in budgets {
                let (source, spent, limit) = (&budget.source, budget.epsilon_composed, budget.epsilon_limit);
                let left = 100.0 * (1.0 - budget.part_used);
                writeln!(
                    f,
                    "budget    {name}/{source}: ε = {spent:.2} spent, {left:.1}% left of a limit of ε = {limit}"
                )?;
            }
        }
        let [fetched, sent] = [self.bytes.artifacts_fetched, self.bytes.messages_sent].map(kilobytes);
        writeln!(f, "bytes     {fetched} of artifacts, {sent} of messages")?;
        let memory = self
            .nodes
            .values()
            .map(|node| node.memory_bytes)
            .max()
            .unwrap_or_default();
        writeln!(f, "memory    {} in the largest node", kilobytes(memory))?;
        let phases: Vec<String> = self
            .phases
            .iter()
            .map(|p| format!("{} {:.1}", label(p.name), p.seconds))
            .collect();
        write!(f, "seconds   {}", phases.join(", "))
    }
}

fn kilobytes(bytes: u64) -> String {
    format!("{} kB", bytes.div_ceil(1000))
}

/// How a phase is printed; `run.json` has its released name.
pub(super) fn label(phase: &str) -> &str {
    match phase {
        "deal" => "split",
        "boards" => "results",
        other => other,
    }
}
