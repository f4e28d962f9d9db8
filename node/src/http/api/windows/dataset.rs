//! Joining a feedback series with a registered dataset.

use fieldmark_api::challenges::{JoinPreview, Mode, PreviewWith};
use fieldmark_api::feedback::{DatasetPlan, EnrolRelease, EnrolledRelease};
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_node_core::io::{Dataset, SeriesCommand};
use fieldmark_node_core::privacy::budgets::EPSILON_DEFAULT;
use fieldmark_node_core::privacy::exposure;
use fieldmark_node_core::series::consent::DatasetJoin;
use fieldmark_node_core::series::contributor::{self, Contribution, State};
use fieldmark_node_core::series::feedback::{self, FIELD_SLICE};
use fieldmark_protocol::task::Task;

use super::{expectation, request_of};
use crate::datasets::fingerprint;
use crate::home::now_ms;
use crate::http::api::approvals::filing::{self, Outcome};
use crate::http::api::{joining, models, preview};
use crate::http::extract::{Json, Path, Query};
use crate::private_eval;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

/// Joins with the dataset `name`. A dry run also shows the terms for a dataset that is not registered yet.
pub(super) async fn enrol(
    handle: &NodeHandle,
    view: &TaskView,
    (name, asked): (String, &EnrolRelease),
) -> Result<Outcome<EnrolledRelease>, Failure> {
    check_fields(asked)?;
    let (task, data) = (&view.task, joining::file_of(handle, &view.task, &name)?);
    // A changed file is refreshed after the dry run, which therefore knows nothing of the new records.
    let is_stale = asked.dry_run && asked.new_records && data.as_ref().is_some_and(fingerprint::has_changed);
    let data = data.filter(|_| !is_stale);
    let mut join = DatasetJoin {
        dataset: name,
        epsilon_max: asked.epsilon.unwrap_or(EPSILON_DEFAULT),
        has_new_records: asked.new_records,
        is_dry_run: true,
    };
    let mut plan = command(handle, view, &join).await?;
    if let Some(data) = data.as_ref().filter(|_| plan != DatasetPlan::Reported) {
        // Checking the file takes a time that depends on its records, so it is done before anything is scheduled.
        private_eval::coded_labels::check(task, data, &private_eval::file(handle, data).await?)?;
        private_eval::check_corpus(task, data)?;
    }
    let mut shown = Box::pin(terms(handle, view, &join, data.as_ref())).await?;
    shown.sample.take_if(|_| is_stale);
    if let Some(data) = data.as_ref().filter(|_| asked.new_records) {
        shown.warnings.extend(repetition(handle, view, data)?);
    }
    let forecast = feedback::forecast(task, task.statistics.records_max, now_ms());
    let is_timed = data.is_some() && plan != DatasetPlan::Reported;
    let timed = is_timed.then_some((task, data.as_ref()));
    let (run_time, mut warnings) = expectation(handle, forecast.as_ref(), timed, asked).await?;
    warnings.extend(shown.warnings.iter().cloned());
    if asked.dry_run && plan == DatasetPlan::Reported {
        let warning = "this node has already reported on the current releases, so the dataset would wait for a new one, and no \
            traffic would be reported; if these are other records, pass --new-records";
        warnings.push(warning.to_owned());
    }
    let counts = (shown.sample).filter(|counts| counts.left_out > 0 && plan != DatasetPlan::Reported);
    warnings.extend(counts.map(|counts| format!("only {}", counts.describe(shown.per_person))));
    if !asked.dry_run {
        let data = private_eval::find(handle, &join.dataset)?;
        if let Some(pending) = Box::pin(filing::dataset(handle, (view, data), &shown, &join)).await? {
            return Ok(Outcome::Pending(pending));
        }
        join.is_dry_run = false;
        plan = command(handle, view, &join).await?;
    }
    Ok(Outcome::Done(EnrolledRelease {
        enrolled: view.id,
        isolation: shown.isolation,
        request: Some(request_of(handle, view, &shown)?),
        preview: Some(shown),
        mode: Mode::Isolated,
        traffic: Vec::new(),
        forecast,
        own_forecast: None,
        run_time,
        first_window_at_ms: match plan {
            DatasetPlan::OpenWindow => Some(task.opens_at_ms),
            DatasetPlan::NextWindow { opens_at_ms } => Some(opens_at_ms),
            DatasetPlan::Reported => None,
        },
        warnings,
        dataset_plan: Some(plan),
    }))
}

fn check_fields(asked: &EnrolRelease) -> Result<(), Failure> {
    let has_budget = asked.delta.is_some() || asked.period.is_some() || asked.source.is_some();
    let has_population = asked.population.is_some() || asked.no_population;
    if has_budget || has_population || !asked.traffic.is_empty() || asked.mode == Some(Mode::Trusted) {
        return Err(Failure::invalid(
            "a dataset has its own budget and population, and is reported in isolated mode; omit `delta`, `period`, `source`, \
             `population`, `no_population`, `traffic` and `mode`",
        ));
    }
    Ok(())
}

async fn command(handle: &NodeHandle, view: &TaskView, join: &DatasetJoin) -> Result<DatasetPlan, Failure> {
    let (task, join) = (view.id, join.clone());
    let reply = handle.command(SeriesCommand::EnrolDataset { task, join }).await?;
    reply.value().ok_or_else(models::unexpected)
}

/// The preview of one report, with the limit of the consent.
async fn terms(
    handle: &NodeHandle,
    view: &TaskView,
    join: &DatasetJoin,
    data: Option<&Dataset>,
) -> Result<JoinPreview, Failure> {
    let with = PreviewWith {
        dataset: join.dataset.clone(),
        mode: Mode::Isolated,
    };
    let window = fieldmark_ledger::series::window(&handle.store, &view.id)?.ok_or_else(models::unexpected)?;
    let reference = Path(window.challenge.id.to_string());
    let Json(mut shown) = Box::pin(preview::preview(handle.clone(), reference, Query(with))).await?;
    // That is the verdict on this one window, and the dry run has checked the series.
    shown.refused = None;
    shown.task = view.id;
    // That limit starts again with each set of releases.
    shown.windows_per_person = None;
    shown.shows.retain(|line| line != preview::HISTORY);
    for warning in &mut shown.warnings {
        *warning = warning.trim_start_matches("warning: ").to_owned();
    }
    shown
        .warnings
        .extend(data.into_iter().flat_map(|data| warnings(&view.task, data)));
    exposure::allow_up_to(&mut shown, join.epsilon_max);
    Ok(shown)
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
