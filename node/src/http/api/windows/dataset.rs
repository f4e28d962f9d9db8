//! What to expect of a feedback series that is joined with a dataset.

use fieldmark_api::challenges::JoinPreview;
use fieldmark_api::clauses::HISTORY;
use fieldmark_api::feedback::{DatasetPlan, EnrolledRelease};
use fieldmark_api::joins::JoinStage;
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_node_core::io::Dataset;
use fieldmark_node_core::series::contributor::{self, Contribution, State};
use fieldmark_node_core::series::feedback::{self, FIELD_SLICE, IMPROVEMENT_EPSILON};
use fieldmark_protocol::task::Task;

use super::expectation;
use crate::http::api::joining::JoinPlan;
use crate::http::api::preview;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

/// `next` is the window that the dataset enters.
pub(super) fn expected(
    node: &NodeHandle,
    plan: &JoinPlan,
    next: DatasetPlan,
    shown: &mut JoinPreview,
) -> Result<EnrolledRelease, Failure> {
    let (found, task) = (plan.offer.window()?, plan.offer.task());
    let version_windows = plan.join.options.version_windows.unwrap_or(0);
    preview::add_unscheduled_models(&node.store, shown, (&plan.offer.id(), version_windows > 0))?;
    // That limit starts again with each set of releases.
    shown.windows_per_person = None;
    shown.shows.retain(|line| line != HISTORY);
    shown.sample.take_if(|_| plan.is_stale);
    if let Some(facts) = shown.series.as_mut().filter(|_| task.has_version_windows()) {
        let needed = feedback::loop_budget(task.privacy.epsilon(), task.privacy.delta(), version_windows);
        facts.loop_budget = needed.map(|needed| [IMPROVEMENT_EPSILON, needed]);
    }
    if let Some(data) = plan.registered(&node.store)? {
        shown.warnings.extend(warnings(task, &data));
        if plan.join.has_new_records(&node.store, &found.task)? {
            shown.warnings.extend(repetition(node, &found.task, &data)?);
        }
    }
    let counts = (shown.sample).filter(|counts| counts.left_out > 0 && !next.has_report());
    let left_out = counts.map(|counts| format!("only {}", counts.describe(shown.per_person)));
    let mut expected = expectation(found, shown.clone(), Vec::new());
    expected.warnings.extend(left_out);
    if plan.request.stage < JoinStage::Join && next == DatasetPlan::Reported {
        let warning = "this node has already reported on the current releases, so the dataset would wait for a new one, and no \
            traffic would be reported; if these are other records, pass --new-records";
        expected.warnings.push(warning.to_owned());
    }
    set_plan(&mut expected, task, next);
    Ok(expected)
}

/// States the window to which the dataset is reported.
pub(crate) fn set_plan(expected: &mut EnrolledRelease, task: &Task, plan: DatasetPlan) {
    expected.dataset_plan = Some(plan);
    expected.first_window_at_ms = match plan {
        DatasetPlan::OpenWindow => Some(task.opens_at_ms),
        DatasetPlan::NextWindow { opens_at_ms } => Some(opens_at_ms),
        DatasetPlan::Reported | DatasetPlan::Pending { .. } => None,
    };
}

/// This node's reports to a series that are in a result, or can still enter one.
fn reports(handle: &NodeHandle, view: &TaskView) -> Result<Vec<Contribution>, Failure> {
    let mut found = Vec::new();
    for own in contributor::contributions(&handle.store)? {
        if !matches!(own.state, State::Failed | State::Refunded)
            && let Some(other) = tasks::task(&handle.store, &own.task)?
            && (other.author, &other.task.name) == (view.author, &view.task.name)
        {
            found.push(own);
        }
    }
    Ok(found)
}

/// A warning for an owner who joins with traffic after reporting a dataset.
pub(super) fn reported_before(handle: &NodeHandle, view: &TaskView) -> Result<Option<String>, Failure> {
    let mut reports = reports(handle, view)?.into_iter();
    let own = reports.find(|own| !feedback::is_served(&view.task, &own.dataset));
    Ok(own.map(|own| {
        format!(
            "you reported dataset '{}' to window {}. Do not log its records again, or pooled results count them twice",
            own.dataset, own.window
        )
    }))
}

/// A warning if records that the owner calls new share their source with a report to the series. It never changes the join.
fn repetition(handle: &NodeHandle, view: &TaskView, data: &Dataset) -> Result<Option<String>, Failure> {
    for own in reports(handle, view)? {
        if feedback::is_served(&view.task, &own.dataset) {
            return Ok(Some(format!(
                "you reported traffic to window {}. Pooled results count a request or person twice if dataset '{}' has them too",
                own.window, data.name
            )));
        }
        let is_same = own.version == data.version
            || own.dataset != data.name && own.source == data.source && data.persons.is_none();
        if is_same {
            return Ok(Some(format!(
                "dataset '{}' {} that of your report to window {}. Pooled results count a record twice if it is in both; until the \
                 report is sent, `fieldmark feedback leave` withdraws it",
                data.name,
                if own.version == data.version {
                    "has the same content as"
                } else {
                    "shares its source with"
                },
                own.window
            )));
        }
    }
    Ok(None)
}

/// Where a dataset means something else to the series than traffic would. It never changes the join.
fn warnings(task: &Task, data: &Dataset) -> Vec<String> {
    let (name, slices) = (&data.name, &task.statistics.slices);
    let is_missing = |slice: &&String| {
        *slice != FIELD_SLICE && !data.slices.iter().any(|own| own.eq_ignore_ascii_case(slice))
    };
    let missing = Vec::from_iter(slices.iter().filter(is_missing).map(String::as_str));
    let slices = (!missing.is_empty()).then(|| {
        let effect = match missing.len() == slices.len() {
            true => "its report would be empty, at the full cost",
            false => "it adds nothing to them",
        };
        format!(
            "dataset '{name}' has no record in the series' slices {}, so {effect}; name each record's slice in a column `slice`, or \
             with --slice NAME=CONDITION",
            missing.join(", ")
        )
    });
    let default = task.statistics.extra.default_label.iter().map(|label| {
        format!(
            "the series scores a request without a label as '{label}', but a dataset leaves such rows out; write that label into \
             them, or the result is biased"
        )
    });
    slices.into_iter().chain(default).collect()
}
