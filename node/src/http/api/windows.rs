//! Feedback series: what to expect of joining one, and what became of each window.

use std::collections::BTreeMap;

use fieldmark_api::budgets::Price;
use fieldmark_api::challenges::{JoinPreview, Mode};
use fieldmark_api::feedback::{
    EnrolledRelease, Enrolment, FilledWindow, Forecast, ScheduledReport, SeriesRequest, Windows,
};
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_node_core::io::SeriesCommand;
use fieldmark_node_core::privacy::exposure;
use fieldmark_node_core::series::feedback::{self, offers::Statement};
use fieldmark_node_core::series::join::{Joined, Source};
use fieldmark_node_core::served;
use fieldmark_node_core::{registry::blobs, series::consent, series::contributor};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::{SKEW_MS, TaskKind};

pub(super) use self::dataset::set_plan;
use self::stored::{Outlook, Stored};
use super::challenges::{self, Found, now_ms};
use super::extract::{Json, JsonResult, Path};
use super::joining::{self, JoinPlan};
use crate::private_eval;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

mod dataset;
mod stored;

/// What to expect of a feedback series, if the plan joins one and is not refused. It extends the preview of the latest window to the
/// series. Runs no model. It blocks.
pub(super) fn expected(
    node: &NodeHandle,
    plan: &JoinPlan,
    shown: &mut JoinPreview,
) -> Result<Option<EnrolledRelease>, Failure> {
    let mut expected = match &plan.verdict {
        Ok(Joined::Dataset(next)) => dataset::expected(node, plan, *next, shown)?,
        Ok(Joined::Traffic {
            enrolment,
            opens_at_ms,
            price,
        }) => {
            let found = plan.offer.window()?;
            let outlook = add_traffic(node, &found.task, enrolment, price, &plan.join.label_map, shown)?;
            let has_source = matches!(&plan.join.source, Source::Traffic(chosen) if chosen.source.is_some());
            shown.costs = (price.per_person || has_source).then(|| Price::clone(price));
            let mut expected = expectation(found, shown.clone(), outlook.warnings);
            expected
                .warnings
                .extend(dataset::reported_before(node, &found.task)?);
            expected.traffic.clone_from(&enrolment.traffic);
            expected.own_forecast = outlook.forecast;
            expected.first_window_at_ms = Some(*opens_at_ms);
            expected
        }
        _ => return Ok(None),
    };
    expected.choice = Some(plan.choice());
    Ok(Some(expected))
}

/// What a join with traffic and one with a dataset both answer. `warnings` precede those of the preview.
fn expectation(found: &Found, shown: JoinPreview, warnings: Vec<String>) -> EnrolledRelease {
    let TaskView { id, task, .. } = &found.task;
    let forecast = feedback::forecast(task, task.statistics.records_max, now_ms());
    let hopeless = forecast.iter().filter(|it| it.half_width.is_none()).map(too_few);
    let statement = Statement::of(&found.challenge.challenge.scenario);
    EnrolledRelease {
        enrolled: *id,
        isolation: shown.isolation,
        request: shown.operator.clone().map(|operator| SeriesRequest {
            operator,
            purpose: statement.purpose,
            contact: statement.contact,
            until_ms: task.series_closes_at_ms(),
        }),
        mode: shown.mode,
        warnings: hopeless.chain(warnings).chain(shown.warnings.clone()).collect(),
        preview: Some(shown),
        traffic: Vec::new(),
        forecast,
        own_forecast: None,
        run_time: None,
        first_window_at_ms: None,
        dataset_plan: None,
        label_note: None,
        choice: None,
    }
}

/// What to expect of the stored requests. Adds their budget and their persons to the preview.
fn add_traffic(
    node: &NodeHandle,
    view: &TaskView,
    enrolment: &Enrolment,
    price: &Price,
    label_map: &BTreeMap<String, String>,
    preview: &mut JoinPreview,
) -> Result<Outlook, Failure> {
    // A request enters one window, but a person may enter several.
    let windows = view.task.windows_per_person().filter(|_| price.per_person);
    exposure::add_spending(&node.store, &mut preview.reveals, price, windows.unwrap_or(1))?;
    let stored = Stored::read(&node.store, &view.task, enrolment)?;
    let mut outlook = stored.outlook(node, &view.task, enrolment.mode);
    outlook
        .warnings
        .extend(stored.label_warnings(&view.task, label_map));
    let (persons, without) = (stored.persons, stored.without_person);
    if !price.per_person {
        let warning = super::populations::unit_warning(node, enrolment, !persons.is_empty())?;
        preview.warnings.extend(warning);
        return Ok(outlook);
    }
    exposure::for_persons(preview, &view.task);
    let persons = Vec::from_iter(persons);
    let left_out = feedback::left_out(&node.store, view, &price.source, &persons, now_ms())?;
    if left_out > 0 {
        let found = persons.len();
        preview.warnings.push(format!("{left_out} of the {found} persons in your stored requests have used up their budget or their windows, and are left out"));
    }
    if persons.is_empty() && !view.task.statistics.extra.per_person {
        preview.warnings.push(format!("this series is charged to population '{}', so only requests that name a person are reported (X-Fieldmark-Person, or --person in a log). If yours name none, join with --no-population", price.source));
    }
    if without > 0 {
        preview.warnings.push(format!("{without} of your stored requests name no person; such requests are left out. Send the header X-Fieldmark-Person, or log them with --person"));
    }
    Ok(outlook)
}

/// Leaves a feedback series. A report that has not been sent is withdrawn. Returns the remaining series and their windows.
#[utoipa::path(delete, path = "/challenges/{reference}/enrol", responses((status = OK, body = Windows), Failure))]
pub(crate) async fn leave(handle: NodeHandle, Path(reference): Path<String>) -> JsonResult<Windows> {
    let found = super::read(&handle, move |store| challenges::find(store, &reference)).await?;
    let stopped_reports = super::series::leave(&handle, found.task.id).await?;
    let Json(mut remaining) = list(handle).await?;
    remaining.stopped_reports = stopped_reports;
    Ok(Json(remaining))
}

/// Reports the requests so far to the first window of a joined series, if that starts with history. Later requests go to later windows.
#[utoipa::path(post, path = "/challenges/{reference}/history", responses((status = OK, body = ScheduledReport), Failure))]
pub(crate) async fn report_history(
    handle: NodeHandle,
    Path(reference): Path<String>,
) -> JsonResult<ScheduledReport> {
    handle.refresh_trust().await?;
    let found = super::read(&handle, move |store| joining::last_window(store, &reference)).await?;
    contributor::describes(&found.challenge, &found.task)?;
    crate::services::traffic::catch_up(&handle).await?;
    let view = found.task;
    let window = view.clone();
    if super::read(&handle, move |store| {
        Ok(feedback::has_nothing_to_report(store, &window, now_ms())?)
    })
    .await?
    {
        return Err(Failure::refused(format!(
            "no new request has arrived for the first window of '{}', so the report would spend its budget on nothing; log labelled \
             requests with `fieldmark feedback log` first. An id that was offered \
             to any window before does not count",
            view.task.name
        )));
    }
    let reply = handle
        .command(SeriesCommand::ReportHistory { task: view.id })
        .await?;
    Ok(Json(ScheduledReport {
        series: view.task.name,
        starts_at_ms: reply.value().ok_or_else(super::models::unexpected)?,
    }))
}

/// Refuses a series in which no window would show a score from this node, whatever its data is.
pub(super) fn refuse_futile(expected: &EnrolledRelease) -> Result<(), Failure> {
    let forecast = expected.forecast.as_ref();
    let hopeless = forecast.filter(|forecast| forecast.half_width.is_none() && !forecast.may_have_more);
    let why = hopeless.map(too_few).or_else(|| {
        let time = expected.run_time.as_ref().filter(|time| !time.fits)?;
        Some(format!(
            "in isolated mode a report takes up to {:.0} s on this machine, but a window leaves {:.0} s for it. The series needs \
             longer windows or a smaller `records_max`. If you trust the models, you can report logged requests with --trust-models",
            time.seconds.ceil(),
            time.available_seconds.floor()
        ))
    });
    let message = why.map(|why| format!("{why}. Nothing was charged; to join anyway, pass --force"));
    message.map_or(Ok(()), |message| Err(Failure::refused(message)))
}

/// Adds how long a window takes in isolated mode, if its models are here.
pub(super) async fn add_run_time(
    handle: &NodeHandle,
    plan: &JoinPlan,
    expected: &mut EnrolledRelease,
) -> Result<(), Failure> {
    let task = plan.offer.task();
    let data = plan.registered(&handle.store)?;
    let is_timed = match expected.dataset_plan {
        Some(next) => data.is_some() && !next.has_report(),
        None => plan.join.mode == Mode::Isolated,
    };
    let is_here = |release| blobs::is_runnable(&handle.store, release).is_ok_and(|is_here| is_here);
    if is_timed && task.statistics.releases.iter().all(is_here) {
        match Box::pin(joining::timed(
            handle,
            task,
            private_eval::Records::Known(data.as_ref()),
        ))
        .await
        {
            Err(failure) if failure.code == "conflict" => expected.warnings.push(failure.message),
            timed => expected.run_time = Some(timed?.0),
        }
    }
    Ok(())
}

/// Why full windows would show no score.
pub(crate) fn too_few(forecast: &Forecast) -> String {
    let labels = forecast.traffic.map_or("", |_| "more feedback per window, ");
    format!(
        "even with {} reports of {} {} each, a window would show \"too few records\": it needs about {} in all, so \
         the series needs {labels}a larger `records_max` or `epsilon`, more contributors, or fewer models and slices",
        forecast.reports,
        forecast.records,
        forecast.requests(),
        forecast.records_needed
    )
}

/// Lists the series that this node reports to, and what it contributed to each window, or why it did not.
#[utoipa::path(get, path = "/windows", responses((status = OK, body = Windows), Failure))]
pub(crate) async fn list(handle: NodeHandle) -> JsonResult<Windows> {
    super::read(&handle, |store| {
        let (mut windows, mut consents) = (Vec::new(), consent::by_window(store)?);
        for view in tasks::tasks(store)? {
            // The windows of a series that this node has left stay listed.
            let consent = consents.remove(&view.id).unwrap_or_default();
            match view.task.kind() {
                TaskKind::Feedback(_) => windows.extend(window(store, &view, consent)?),
                TaskKind::Challenge | TaskKind::Campaign(_) => {}
            }
        }
        windows.sort_by_key(|one| {
            (
                one.series.clone(),
                one.window,
                one.early_window,
                one.version_window,
            )
        });
        Ok(Json(Windows {
            series: feedback::enrolments(store)?,
            datasets: consent::dataset_series(store)?,
            windows,
            stopped_reports: Vec::new(),
        }))
    })
    .await
}

/// `None` for a window from before the enrolment, and for one whose report is not due yet.
fn window(
    store: &dyn Read,
    view: &TaskView,
    consent: consent::WindowConsent,
) -> Result<Option<FilledWindow>, StoreError> {
    let (task, batch, enrolment) = (&view.task, view.batch(), consent.enrolment.as_ref());
    let is_covered = enrolment.is_some_and(|enrolment| feedback::due_at_ms(task, enrolment).is_some());
    let is_missed = is_covered && now_ms() + SKEW_MS >= task.closes_at_ms;
    let contribution = contributor::kept(store, batch)?;
    let counts = contribution
        .as_ref()
        .and_then(|own| own.counts.clone())
        .unwrap_or_default();
    let dataset = (contribution.as_ref().map(|own| own.dataset.clone()))
        .filter(|name| !name.is_empty() && !feedback::is_served(task, name));
    let reported = counts
        .labelled
        .and_then(|labelled| usize::try_from(labelled).ok());
    let (state, mut detail) = match (contribution, consent.skipped) {
        (Some(contribution), _) => (contribution.name(), progress(&contribution, now_ms())),
        (None, Some(reason)) => ("skipped", reason),
        (None, None) if is_missed => (
            "skipped",
            "this node was stopped, paused or disconnected until the window closed; nothing was charged"
                .to_owned(),
        ),
        (None, None) => return Ok(None),
    };
    let unscored = counts.unscored.unwrap_or(0);
    if unscored > 0 {
        detail += if detail.is_empty() { "" } else { "; " };
        let why = match task.statistics.extra.structure() {
            Some(_) => {
                "an input or log is missing, an input exceeds the limits of the series or its windows, or a label does not fit its request"
            }
            None => {
                "a model could be neither replayed nor read from a log; to see why, repeat the join with --dry-run. \
                 Responses marked --correct or --incorrect count only with --trust-models"
            }
        };
        detail += &format!("{unscored} labelled requests count as unlabelled, because {why}");
    }
    let members = feedback::members(store, batch)?.unwrap_or_default();
    let mut labelled = reported.unwrap_or(0);
    for id in members.iter().filter(|_| reported.is_none()) {
        labelled += usize::from(served::entry::member(store, id)?.first().is_some_and(|kept| {
            match task.reports_ratings() {
                true => kept.rating.is_some(),
                false => kept.reported_truth().is_some(),
            }
        }));
    }
    Ok(Some(FilledWindow {
        series: task.name.clone(),
        task: view.id,
        window: task.window,
        version_window: Some(task.statistics.extra.version_window).filter(|number| *number != 0),
        early_window: task.is_early_window().then(|| task.early_window()),
        records: dataset.as_ref().map_or(members.len(), |_| {
            usize::try_from(counts.records).unwrap_or(usize::MAX)
        }),
        dataset,
        labelled,
        logged: counts.logged.unwrap_or(0),
        unscored,
        state: state.to_owned(),
        detail,
    }))
}

/// What has happened to a report, or else how long it still waits.
fn progress(own: &contributor::Contribution, now_ms: u64) -> String {
    let (explained, left_ms) = (own.explained(), own.schedule.leaves_at_ms.saturating_sub(now_ms));
    match explained.is_empty() && own.waits() && left_ms > 0 {
        true if joining::may_send_sooner(own) => {
            format!("send time in {} min at the latest", left_ms.div_ceil(60_000))
        }
        true => format!("send time in {} min", left_ms.div_ceil(60_000)),
        false => explained,
    }
}
