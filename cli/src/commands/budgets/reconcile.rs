//! `budget reconcile`

use std::time::{Duration, Instant};

use fieldmark_api::budgets::{ChargedBudget, MissedSeries, Reconcile, Reconciliation, format_epsilon};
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
const UNCONFIRMED: &str = "Nothing has changed yet. To confirm, repeat the command with --yes.";
const UNANSWERED: &str = "Nothing was charged. Answer for each series with --joined SERIES=DATASET or --not-joined SERIES \
     (--not-joined '*' covers all without evidence), and confirm with --yes.";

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
        persons: args.persons.clone(),
        confirm: false,
        force: args.force,
    };
    let client = Client::connect_within(global, HEAD_START)?;
    wait_for_recovery(&client, out)?;
    let mut found = client.post::<Reconciliation>(PATH, &body)?;
    let text = |found: &Reconciliation| {
        let narrowed = args.persons.iter().map(|name| {
            format!("Only the persons of dataset '{name}' pay for the lost reports of their population.")
        });
        Vec::from_iter(
            [listing(found)]
                .into_iter()
                .chain(found.budgets.iter().map(effect))
                .chain(narrowed),
        )
        .join("\n")
    };
    if args.yes && needs_answers(&found) {
        out.note(&listing(&found));
    }
    let may_ask = !found.is_reconciled && !needs_answers(&found);
    if args.yes || may_ask && out.confirm(&format!("{}\n{QUESTION}", text(&found)))? == Some(true) {
        body.confirm = true;
        found = client.post(PATH, &body)?;
    }
    out.result(&found, || {
        format!("{}\n{}", text(&found), outcome(&found, !args.persons.is_empty()))
    })
}

fn needs_answers(found: &Reconciliation) -> bool {
    found.series.iter().any(|series| series.needs_answer)
}

/// What the charges do to a budget, and whom they exhaust.
fn effect(budget: &ChargedBudget) -> String {
    let source = &budget.source;
    let spent = format!(
        "ε = {} of {}",
        format_epsilon(budget.epsilon_spent),
        budget.epsilon
    );
    let Some(persons) = budget.persons_exhausted else {
        let rest = if budget.is_exhausted {
            ", and cannot afford another such task"
        } else {
            ""
        };
        return format!("With these charges, source '{source}' has spent {spent}{rest}.");
    };
    let whom = match budget.is_exhausted {
        true => "That exhausts everyone: further reports will be empty".to_owned(),
        false => format!("Known persons who cannot afford another such task: {persons}"),
    };
    format!(
        "Nobody knows who was in the lost reports, so every person of population '{source}', including future ones, pays {spent}. {whom}.\n\
         To spare new persons, register a table of everyone you had data on before the restore (`fieldmark data add FILE --name earlier \
         --target none --person COLUMN --population {source}`), and pass --persons earlier, now or later."
    )
}

fn outcome(found: &Reconciliation, has_persons: bool) -> &'static str {
    if needs_answers(found) {
        UNANSWERED
    } else if !found.is_reconciled {
        UNCONFIRMED
    } else if has_persons || found.series.iter().any(|series| series.dataset.is_some()) {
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
    let until = text::when(found.until_ms);
    let span = match found.from_ms {
        0 => format!("before the recovery ({until})"),
        from_ms => format!(
            "between the restored state ({}) and the recovery ({until})",
            text::when(from_ms)
        ),
    };
    let row = |series: &MissedSeries| {
        let otherwise = if series.needs_answer {
            "(needs an answer)"
        } else {
            "nothing: not joined"
        };
        let charged = series.dataset.as_deref().unwrap_or(otherwise).to_owned();
        vec![
            series.name.clone(),
            series.id.short(),
            series.tasks.to_string(),
            text::yes(series.is_covered).to_owned(),
            series.evidence().unwrap_or_else(|| "none".to_owned()),
            charged,
        ]
    };
    let rows = Vec::from_iter(found.series.iter().map(row));
    let mut lines = vec![match rows.is_empty() {
        true => format!(
            "This node knows of no task that was open {span}, other than those that are already charged or answered (`fieldmark audit` lists the answers)."
        ),
        false => format!(
            "Tasks that were open {span}:\n{}",
            text::table(
                &["series", "id", "tasks", "consent", "evidence", "charged to"],
                &rows
            )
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
        assert!(outcome(&found, false).starts_with("There was nothing to charge"));
    }
}
