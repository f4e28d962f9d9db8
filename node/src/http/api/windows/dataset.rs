//! Joining a feedback series with a registered dataset.

use std::sync::Arc;

use fieldmark_api::challenges::{JoinStep, Mode};
use fieldmark_api::consents::JoinChoice;
use fieldmark_api::feedback::{DatasetPlan, EnrolRelease, EnrolledRelease};
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_node_core::io::{Dataset, SeriesCommand};
use fieldmark_node_core::privacy::budgets::EPSILON_DEFAULT;
use fieldmark_node_core::privacy::exposure;
use fieldmark_node_core::privacy::generations::{self, Renewal};
use fieldmark_node_core::series::consent::DatasetJoin;
use fieldmark_node_core::series::contributor::{self, Contribution, State};
use fieldmark_node_core::series::feedback::{self, FIELD_SLICE};
use fieldmark_protocol::task::Task;

use super::expectation;
use crate::datasets::fingerprint;
use crate::http::api::joining::{self, Offer, Source};
use crate::http::api::{models, preview};
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

/// Checks a join with the dataset `name`. A dry run also shows the terms for a dataset that is not registered yet.
pub(super) async fn plan(
    handle: &NodeHandle,
    offer: &Arc<Offer>,
    (name, asked): (&str, &EnrolRelease),
    step: JoinStep,
) -> Result<(Source, EnrolledRelease), Failure> {
    check_fields(asked)?;
    let found = offer.window()?;
    let task = offer.task();
    let data = joining::file_of(handle, task, name)?;
    // A changed file is refreshed after the dry run, which therefore knows nothing of the new records.
    let refreshes = asked.dry_run && (asked.new_records || asked.new_budget);
    let is_stale = refreshes && data.as_ref().is_some_and(fingerprint::has_changed);
    let data = data.filter(|_| !is_stale);
    let mut join = DatasetJoin {
        dataset: name.to_owned(),
        epsilon_max: asked.epsilon.unwrap_or(EPSILON_DEFAULT),
        has_new_records: asked.new_records,
        has_new_budget: asked.new_budget,
        version_windows: version_windows(task, asked),
        is_dry_run: true,
        is_renewal: is_stale && renews(handle, name, asked)?,
        label_map: crate::private_eval::binding::join_map(handle, task, name, &asked.label_map)?,
    };
    let check = SeriesCommand::EnrolDataset {
        task: offer.id(),
        join: join.clone(),
    };
    let plan: DatasetPlan = handle
        .command(check)
        .await?
        .value()
        .ok_or_else(models::unexpected)?;
    join.is_dry_run = false;
    if !asked.dry_run {
        crate::private_eval::find(handle, name)?;
    }
    let due = data
        .clone()
        .filter(|_| plan != DatasetPlan::Reported)
        .map(Box::new);
    if due.is_some() && !step.terms_only {
        joining::check_file(handle, task, name).await?;
    }
    let mut shown = preview::for_join(handle, offer, (name, &join.label_map), Mode::Isolated, step).await?;
    preview::add_unscheduled_models(&handle.store, &mut shown, (&offer.id(), join.version_windows > 0))?;
    // That is the verdict on this one window, and the dry run has checked the series.
    shown.refused = None;
    // That limit starts again with each set of releases.
    shown.windows_per_person = None;
    shown.shows.retain(|line| line != preview::HISTORY);
    shown.sample.take_if(|_| is_stale);
    shown.costs.take_if(|_| join.is_renewal);
    exposure::allow_up_to(&mut shown, join.epsilon_max);
    if let Some(data) = &data {
        shown.warnings.extend(warnings(task, data));
        if join.is_new(&handle.store, &found.task)? {
            shown.warnings.extend(repetition(handle, &found.task, data)?);
        }
    }
    let counts = (shown.sample).filter(|counts| counts.left_out > 0 && plan != DatasetPlan::Reported);
    let left_out = counts.map(|counts| format!("only {}", counts.describe(shown.per_person)));
    let mut expected = expectation(handle, found, shown, Vec::new())?;
    expected.warnings.extend(left_out);
    if asked.dry_run && plan == DatasetPlan::Reported {
        let warning = "this node has already reported on the current releases, so the dataset would wait for a new one, and no \
            traffic would be reported; if these are other records, pass --new-records";
        expected.warnings.push(warning.to_owned());
    }
    set_plan(&mut expected, task, plan);
    expected.choice = Some(choice(&join));
    Ok((Source::Dataset { join, due }, expected))
}

/// Whether the refresh before the join will open a generation. Refuses what is known without reading the file.
fn renews(handle: &NodeHandle, name: &str, asked: &EnrolRelease) -> Result<bool, Failure> {
    let renewal = Renewal {
        opens: asked.new_budget,
        is_distinct: asked.distinct_records,
        ..Renewal::default()
    };
    Ok(renewal.opens && generations::next(&handle.store, name, renewal)??.is_some())
}

fn choice(join: &DatasetJoin) -> JoinChoice {
    JoinChoice {
        dataset: Some(join.dataset.clone()),
        budget: Some(join.epsilon_max),
        version_windows: Some(join.version_windows),
        label_map: join.label_map.clone(),
        ..JoinChoice::default()
    }
}

fn version_windows(task: &Task, asked: &EnrolRelease) -> u32 {
    match task.has_version_windows() {
        true => asked.version_windows.unwrap_or(feedback::VERSION_WINDOWS_DEFAULT),
        false => 0,
    }
}

/// States the window to which the dataset is reported.
pub(super) fn set_plan(expected: &mut EnrolledRelease, task: &Task, plan: DatasetPlan) {
    expected.dataset_plan = Some(plan);
    expected.first_window_at_ms = match plan {
        DatasetPlan::OpenWindow => Some(task.opens_at_ms),
        DatasetPlan::NextWindow { opens_at_ms } => Some(opens_at_ms),
        DatasetPlan::Reported => None,
    };
}

fn check_fields(asked: &EnrolRelease) -> Result<(), Failure> {
    if asked.is_about_requests() {
        return Err(Failure::invalid(
            "a dataset has its own budget and population, and is reported in isolated mode; omit `delta`, `period`, `source`, \
             `population`, `no_population`, `traffic` and `mode`",
        ));
    }
    Ok(())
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
