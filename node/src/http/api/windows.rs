//! Feedback series: joining one, and what became of each window.

use fieldmark_api::approvals::PendingJoin;
use fieldmark_api::budgets::Price;
use fieldmark_api::campaigns::Participant;
use fieldmark_api::challenges::JoinPreview;
use fieldmark_api::challenges::{Mode, RunTime};
use fieldmark_api::feedback::{
    EnrolRelease, EnrolledRelease, Enrolment, FilledWindow, Forecast, ScheduledReport, SeriesRequest, Windows,
};
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_node_core::io::{CommandError, Dataset, SeriesCommand, SourceBudget};
use fieldmark_node_core::kernel::names;
use fieldmark_node_core::series::feedback::{self, Joining};
use fieldmark_node_core::served;
use fieldmark_node_core::{registry::blobs, series::consent, series::contributor};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::{SKEW_MS, Task};

use self::stored::{Outlook, Stored};
use super::approvals::filing::{self, Outcome};
use super::challenges::{self, now_ms};
use super::extract::{Json, JsonResult, Path};
use crate::private_eval;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

mod dataset;
mod stored;

/// Joins a feedback series: this node reports a dataset to it, or from now on sampled production requests. What would fail is refused
/// here, before anything is charged.
#[utoipa::path(
    post, path = "/challenges/{reference}/enrol",
    responses((status = OK, body = EnrolledRelease), (status = ACCEPTED, description = "Waiting for approval", body = PendingJoin), Failure)
)]
pub(crate) async fn enrol(
    handle: NodeHandle,
    Path(reference): Path<String>,
    Json(asked): Json<EnrolRelease>,
) -> Result<Outcome<EnrolledRelease>, Failure> {
    handle.refresh_trust().await?;
    let (view, standing) = window_to_join(&handle, reference).await?;
    super::committee::await_certificates(&handle, &view.task).await?;
    if let Some(name) = asked.dataset.clone() {
        return Box::pin(dataset::enrol(&handle, &view, (name, &asked))).await;
    } else if asked.new_records {
        return Err(Failure::invalid("`new_records` applies to a `dataset`"));
    }
    let mut joining = Joining {
        budget: SourceBudget {
            epsilon: asked.epsilon,
            delta: asked.delta,
            order: None,
        },
        mode: asked.mode.unwrap_or(standing),
        vendor_trust: asked.mode.is_none() && standing == Mode::Trusted,
        no_population: asked.no_population,
        lacks_persons: lacks_persons(&handle, &view.task, asked.traffic.clone()).await?,
        traffic: asked.traffic.clone(),
        is_dry_run: true,
        population: asked.population.clone(),
        period: asked.period,
        source: asked.source.clone(),
    };
    let task = view.id;
    let enrol = |joining| handle.command(SeriesCommand::Enrol { task, joining });
    let checked = enrol(joining.clone()).await?.value::<(Enrolment, u64, Price)>();
    let (enrolment, opens_at_ms, price) = checked.ok_or_else(super::models::unexpected)?;
    let forecast = feedback::forecast(&view.task, view.task.statistics.records_max, now_ms());
    let (previewed, cost) = ((view.clone(), enrolment.clone()), price.clone());
    let (outlook, mut preview) =
        super::read_with(&handle, move |node, _| preview(node, previewed, price)).await?;
    preview.vendor_trust = joining.vendor_trust;
    if asked.source.is_some() {
        preview.costs = Some(cost.clone());
    }
    let timed = (joining.mode == Mode::Isolated).then_some((&view.task, None));
    let (run_time, mut warnings) = expectation(&handle, forecast.as_ref(), timed, &asked).await?;
    warnings.extend(
        outlook
            .warnings
            .into_iter()
            .chain(preview.warnings.iter().cloned())
            .chain(dataset::reported_before(&handle, &view)?),
    );
    if !asked.dry_run {
        let filed = filing::feedback(&handle, (&view, &enrolment), (&preview, &warnings), cost);
        if let Some(pending) = Box::pin(filed).await? {
            return Ok(Outcome::Pending(pending));
        }
        joining.is_dry_run = false;
        enrol(joining).await?;
    }
    Ok(Outcome::Done(EnrolledRelease {
        enrolled: view.id,
        isolation: preview.isolation,
        request: Some(request_of(&handle, &view, &preview)?),
        preview: Some(preview),
        mode: enrolment.mode,
        traffic: enrolment.traffic,
        forecast,
        own_forecast: outlook.forecast,
        run_time,
        first_window_at_ms: Some(opens_at_ms),
        warnings,
        dataset_plan: None,
    }))
}

/// How long a report of the task that is `timed` takes, with warnings. Refuses a series in which no window would show a score from this
/// node, whatever its data is.
async fn expectation(
    handle: &NodeHandle,
    forecast: Option<&Forecast>,
    timed: Option<(&Task, Option<&Dataset>)>,
    asked: &EnrolRelease,
) -> Result<(Option<RunTime>, Vec<String>), Failure> {
    let hopeless = forecast.filter(|forecast| forecast.half_width.is_none());
    let mut warnings = Vec::from_iter(hopeless.map(too_few));
    let run_time = match run_time(handle, timed).await {
        Err(failure) if failure.code == "conflict" => {
            warnings.push(failure.message);
            None
        }
        timed => timed?,
    };
    if let Some(why) = futile(forecast, run_time.as_ref()).filter(|_| !asked.force && !asked.dry_run) {
        let message = format!("{why}. Nothing was charged; to join anyway, pass --force");
        return Err(CommandError::new("refused", message).into());
    }
    Ok((run_time, warnings))
}

/// Who asks for the reports of a series, why, and until when.
fn request_of(handle: &NodeHandle, view: &TaskView, shown: &JoinPreview) -> Result<SeriesRequest, Failure> {
    let (task, statement) = (&view.task, filing::statement(handle, shown)?);
    let later_ms = task.recurrence.map_or(0, |series| {
        let later = u64::from(series.windows).saturating_sub(task.window.saturating_add(1));
        later.saturating_mul(series.period_ms)
    });
    Ok(SeriesRequest {
        operator: Participant {
            identity: view.author,
            name: names::shown(&handle.store, &handle.home.trust_now()?, &view.author)?,
        },
        purpose: statement.purpose,
        contact: statement.contact,
        until_ms: task.closes_at_ms.saturating_add(later_ms),
    })
}

/// The terms and the consent form of joining with the mode and population of `asked`. Runs no model.
pub(crate) async fn draft(
    handle: &NodeHandle,
    reference: String,
    asked: EnrolRelease,
) -> Result<filing::Draft, Failure> {
    let (view, _) = last_window(handle, reference).await?;
    let joining = Joining {
        budget: SourceBudget {
            epsilon: None,
            delta: None,
            order: None,
        },
        mode: asked.mode.unwrap_or_default(),
        vendor_trust: false,
        traffic: Vec::new(),
        is_dry_run: true,
        population: asked.population,
        no_population: asked.no_population,
        lacks_persons: lacks_persons(handle, &view.task, Vec::new()).await?,
        period: None,
        source: None,
    };
    let checked = handle
        .command(SeriesCommand::Enrol {
            task: view.id,
            joining,
        })
        .await?
        .value::<(Enrolment, u64, Price)>();
    let (enrolment, _, price) = checked.ok_or_else(super::models::unexpected)?;
    let (previewed, cost) = ((view.clone(), enrolment.clone()), price.clone());
    let (outlook, shown) = super::read_with(handle, move |node, _| preview(node, previewed, price)).await?;
    let warnings = [outlook.warnings, shown.warnings.clone()].concat();
    filing::draft_feedback(handle, (&view, &enrolment), (&shown, &warnings), cost).await
}

/// As [`last_window`], but a stranger's series needs its operator's name.
async fn window_to_join(handle: &NodeHandle, reference: String) -> Result<(TaskView, Mode), Failure> {
    let name = reference.clone();
    super::read_with(handle, move |node, store| {
        challenges::check_operator(store, &node.trust()?, &name)
    })
    .await?;
    last_window(handle, reference).await
}

async fn lacks_persons(handle: &NodeHandle, task: &Task, traffic: Vec<String>) -> Result<bool, Failure> {
    let task = task.clone();
    super::read(handle, move |store| {
        Ok(feedback::lacks_persons(store, &task, traffic)?)
    })
    .await
}

/// The task whose terms a join accepts, and the mode that the trust policy implies.
async fn last_window(handle: &NodeHandle, reference: String) -> Result<(TaskView, Mode), Failure> {
    let trust = handle.home.trust_now()?;
    super::read(handle, move |store| {
        let mut found = challenges::find_to_join(store, &reference)?;
        // The last window has the terms of all that follow.
        if let Some(last) = fieldmark_ledger::series::latest(store, &found.challenge.id)? {
            found = challenges::held(store, last.challenge.id)?;
        }
        contributor::describes(&found.challenge, &found.task)?;
        let mode = challenges::detail(store, &found, &trust)?.mode;
        Ok((found.task, mode))
    })
    .await
}

/// What to expect of the stored requests, and the preview of a series with their persons.
fn preview(
    node: &NodeHandle,
    (view, enrolment): (TaskView, Enrolment),
    price: Price,
) -> Result<(Outlook, JoinPreview), Failure> {
    private_eval::replayable(node, &view.task, &enrolment.traffic)?;
    let mut preview = super::preview::terms(node, view.id, &view.task, enrolment.mode)?;
    super::preview::add_series_spending(node, &mut preview, &view.task, &price)?;
    let stored = Stored::read(&node.store, &view.task, &enrolment)?;
    let outlook = stored.outlook(node, &view.task, enrolment.mode);
    let (persons, without) = (stored.persons, stored.without_person);
    if !price.per_person {
        let warning = super::populations::unit_warning(node, &enrolment, !persons.is_empty())?;
        preview.warnings.extend(warning);
        return Ok((outlook, preview));
    }
    super::preview::for_persons(&mut preview, &view.task);
    let persons = Vec::from_iter(persons);
    let left_out = feedback::left_out(&node.store, &view, &price.source, &persons, now_ms())?;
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
    preview.costs = Some(price);
    Ok((outlook, preview))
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
    let (view, _) = last_window(&handle, reference).await?;
    let window = view.clone();
    if super::read(&handle, move |store| {
        Ok(feedback::has_nothing_to_report(store, &window, now_ms())?)
    })
    .await?
    {
        return Err(Failure::refused(format!(
            "no new request has arrived for the first window of '{}', so the report would spend its budget on nothing; log labelled \
             requests with `fieldmark feedback log` first. Logs from before you joined must be repeated, and an id that was offered \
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

/// Why no window would show a score from this node, whatever its traffic is.
fn futile(forecast: Option<&Forecast>, run_time: Option<&RunTime>) -> Option<String> {
    let hopeless = forecast.filter(|forecast| forecast.half_width.is_none() && !forecast.may_have_more);
    hopeless.map(too_few).or_else(|| {
        let time = run_time.filter(|time| !time.fits)?;
        Some(format!(
            "in isolated mode a report takes {:.0} s on this machine, but a window leaves {:.0} s for it. If you trust the \
             models, report logged requests with --trust-models; otherwise the series needs longer windows or a smaller `records_max`",
            time.seconds.ceil(),
            time.available_seconds.floor()
        ))
    })
}

/// How long a window takes in isolated mode, if its models are here.
async fn run_time(
    handle: &NodeHandle,
    timed: Option<(&Task, Option<&Dataset>)>,
) -> Result<Option<RunTime>, Failure> {
    let is_here = |release| blobs::is_complete(&handle.store, release).is_ok_and(|is_here| is_here);
    let Some((task, data)) = timed.filter(|(task, _)| task.statistics.releases.iter().all(is_here)) else {
        return Ok(None);
    };
    Ok(Some(Box::pin(super::joining::timed(handle, task, data)).await?.0))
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
        let mut windows = Vec::new();
        for view in tasks::tasks(store)? {
            // The windows of a series that this node has left stay listed.
            let enrolment = feedback::enrolment(store, &view)?;
            if view.task.recurrence.is_some() {
                windows.extend(window(store, &view, enrolment.as_ref())?);
            }
        }
        windows.sort_by(|one, other| (&one.series, one.window).cmp(&(&other.series, other.window)));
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
    enrolment: Option<&Enrolment>,
) -> Result<Option<FilledWindow>, StoreError> {
    let (task, batch) = (&view.task, view.batch());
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
    let (state, mut detail) = match (contribution, feedback::skipped(store, batch)?) {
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
        true => format!("send time in {} min", left_ms.div_ceil(60_000)),
        false => explained,
    }
}
