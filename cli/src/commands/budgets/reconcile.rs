//! `budget reconcile`

use std::time::{Duration, Instant};

use fieldmark_api::budgets::{MissedSeries, Reconcile, Reconciliation};
use fieldmark_api::identities::IdentityView;

use crate::args::{BudgetReconcile, Global};
use crate::client::Client;
use crate::failure::Failure;
use crate::output::Output;
use crate::text;

const PATH: &str = "budgets/reconcile";
/// Head start of a node that was started just before the command.
const HEAD_START: Duration = Duration::from_secs(5);
/// Longest wait for a restored node to recover its records.
const RECOVERY_MAX: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(200);
const QUESTION: &str = "Is this complete? Charge it, and let the node report again?";
const UNCONFIRMED: &str = "Nothing was charged, and the node sends no report yet. Name each series that was joined after the backup with \
     --joined SERIES=DATASET, and confirm with --yes.";

pub(super) fn reconcile(global: &Global, args: &BudgetReconcile, out: &Output) -> anyhow::Result<()> {
    let pair = |text: &String| {
        let pair = text
            .split_once('=')
            .map(|(series, dataset)| (series.to_owned(), dataset.to_owned()));
        pair.ok_or_else(|| {
            Failure::usage(format!(
                "--joined {text}: expected SERIES=DATASET, such as triage=visits"
            ))
        })
    };
    let mut body = Reconcile {
        joined: args.joined.iter().map(pair).collect::<Result<_, _>>()?,
        not_joined: args.not_joined.clone(),
        confirm: args.yes,
        force: args.force,
    };
    let client = Client::connect_within(global, HEAD_START)?;
    wait_for_recovery(&client, out)?;
    let mut found = client.post::<Reconciliation>(PATH, &body)?;
    if !found.is_reconciled && out.confirm(&format!("{}\n{QUESTION}", listing(&found)))? == Some(true) {
        body.confirm = true;
        found = client.post(PATH, &body)?;
    }
    out.result(&found, || format!("{}\n{}", listing(&found), outcome(&found)))
}

fn outcome(found: &Reconciliation) -> &'static str {
    if !found.is_reconciled {
        UNCONFIRMED
    } else if found.series.iter().any(|series| series.dataset.is_some()) {
        "The charges are made, and the node reports again."
    } else {
        "There was nothing to charge, and the node reports again."
    }
}

/// A node that has just started is still syncing. If that takes too long, its refusal explains what to do.
fn wait_for_recovery(client: &Client, out: &Output) -> anyhow::Result<()> {
    let is_recovering = || anyhow::Ok(client.get::<IdentityView>("identity")?.awaited.is_some());
    if is_recovering()? {
        out.note("waiting for the node to recover this identity's records from its peers");
    }
    let started = Instant::now();
    while started.elapsed() < RECOVERY_MAX && is_recovering()? {
        std::thread::sleep(POLL);
    }
    Ok(())
}

fn listing(found: &Reconciliation) -> String {
    let span = format!(
        "between the backup ({}) and the restore ({})",
        text::when(found.from_ms),
        text::when(found.until_ms)
    );
    let row = |series: &MissedSeries| {
        let charged = series
            .dataset
            .clone()
            .unwrap_or_else(|| "nothing: not joined".to_owned());
        vec![
            series.name.clone(),
            series.id.short(),
            series.tasks.to_string(),
            text::yes(series.is_covered).to_owned(),
            charged,
        ]
    };
    let rows = Vec::from_iter(found.series.iter().map(row));
    let mut lines = vec![match rows.is_empty() {
        true => format!(
            "This node knows of no task that was open {span}, other than those that are already charged."
        ),
        false => format!(
            "Tasks that were open {span}:\n{}",
            text::table(&["series", "id", "tasks", "consent", "charged to"], &rows)
        ),
    }];
    if !found.unsynced.is_empty() {
        lines.push(format!(
            "Not synced from peers yet, so the list is incomplete: {}",
            text::joined(&found.unsynced)
        ));
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_charge_is_claimed_without_a_joined_series() {
        let found = Reconciliation {
            is_reconciled: true,
            ..Reconciliation::default()
        };
        assert!(outcome(&found).starts_with("There was nothing to charge"));
    }
}
