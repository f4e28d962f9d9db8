//! What the terms of a feedback series add to those of every join: its cost, its version windows and its end.

use anyhow::Context as _;
use fieldmark_api::budgets::format_epsilon;
use fieldmark_api::challenges::JoinPreview;
use fieldmark_api::consents::JoinChoice;
use fieldmark_api::feedback::{DatasetPlan, EnrolledRelease};
use fieldmark_api::series::JoinKind;
use fieldmark_node_core::series::feedback::{IMPROVEMENT_EPSILON, loop_budget};
use fieldmark_protocol::task::Task;

use crate::args::feedback::JoinWindows;
use crate::commands::datasets::joining::Named;
use crate::commands::terms::{Row, Terms, unit};
use crate::text;

/// The terms of what a node has found of joining a series.
pub(super) fn of<'t>(
    task: &'t Task,
    args: &JoinWindows,
    named: Option<&Named>,
    enrolled: &EnrolledRelease,
) -> anyhow::Result<Terms<'t>> {
    let planned = enrolled.preview.as_ref().zip(enrolled.choice.as_ref());
    let (found, choice) = planned.context("the node's response has no terms")?;
    let (unit, source) = match &choice.dataset {
        Some(name) => (
            unit(found, named, &args.registration),
            args.dataset.as_ref().unwrap_or(name).clone(),
        ),
        None if found.per_person => ("person", text::joined(&enrolled.traffic)),
        None => ("request", text::joined(&enrolled.traffic)),
    };
    // The preview prices the latest window, which says nothing of a later report if this node has reported to it.
    let is_later = match enrolled.dataset_plan {
        Some(DatasetPlan::Reported) => true,
        Some(DatasetPlan::NextWindow { .. }) => args.new_records || args.new_budget,
        // Only a version window is open to it, if the latest scheduled one is already paid for.
        Some(DatasetPlan::OpenWindow) => found.costs.iter().any(|price| price.rho_cost <= 0.0),
        None => false,
    };
    let request = enrolled.request.clone();
    Ok(Terms {
        kind: JoinKind::Feedback,
        task,
        cost: cost(task, (found, choice), unit),
        more: versions(task, found, choice),
        end: request
            .as_ref()
            .map(|request| format!("the series ends {}", text::when(request.until_ms))),
        found: JoinPreview {
            mode: enrolled.mode,
            costs: found.costs.clone().filter(|_| !is_later),
            ..found.clone()
        },
        choice: Some(choice.clone()),
        unit,
        source,
        request,
        warnings: enrolled.warnings.clone(),
    })
}

/// The budget that new records get, whose ε is that of the previous one unless it is known, and what that relies on.
pub(super) fn new_budget(epsilon: Option<f64>, is_distinct: bool) -> Row {
    let size = epsilon.map_or_else(
        || ", as large as the last".to_owned(),
        |epsilon| format!(" of ε = {epsilon}"),
    );
    let basis = match is_distinct {
        true => "You state that none of them was in an earlier version",
        false => "A record must keep its id in every export; row numbers are not ids",
    };
    (
        "new budget",
        format!("new records get their own budget{size}, and earlier ones are no longer reported. {basis}"),
    )
}

/// What a dataset does for new versions, and the budget that it needs if it also trains one.
fn versions(task: &Task, found: &JoinPreview, choice: &JoinChoice) -> Vec<Row> {
    let count = choice.version_windows.filter(|_| task.has_version_windows());
    let needed = count.and_then(|count| loop_budget(task.privacy.epsilon(), task.privacy.delta(), count));
    let Some((count, needed)) = count.zip(needed) else {
        return Vec::new();
    };
    let advice = match found.costs.as_ref().map(|price| price.epsilon_limit) {
        Some(limit) if limit < needed => {
            format!(
                "; this dataset's is fixed at {limit}, so such a campaign may leave nothing for these reports"
            )
        }
        None if choice.budget.is_some_and(|budget| budget < needed) => {
            format!(
                "; to allow that, pass --budget {needed} now, because a dataset's budget cannot be raised"
            )
        }
        _ => String::new(),
    };
    vec![
        (
            "new versions",
            format!(
                "up to {count} scored at once beside the parent (--version-windows), within that total; others in the next window"
            ),
        ),
        (
            "with a campaign",
            format!(
                "these reports and a campaign at ε = {IMPROVEMENT_EPSILON} need a budget of ε = {needed}{advice}"
            ),
        ),
    ]
}

fn cost(task: &Task, (found, choice): (&JoinPreview, &JoinChoice), unit: &str) -> String {
    let each = format!("ε = {} per {unit}", format_epsilon(found.reveals.epsilon));
    let follows = task.follows_releases();
    match choice.budget {
        Some(limit) => format!(
            "{each}, and again {}if a window fails without a refund, up to ε = {limit} in total",
            if follows { "for each new release or " } else { "" },
        ),
        None if found.per_person => format!("{each}, for each window that they enter"),
        None => format!("{each}, charged once, because a record enters only one window"),
    }
}
