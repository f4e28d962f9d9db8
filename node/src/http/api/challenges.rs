//! Challenges: list, details, posing, aborting.

use fieldmark_api::challenges::{
    AbortChallenge, AbortedChallenge, ChallengeAbort, ChallengeDetail, ChallengeEntry, ChallengeMistakes,
    ChallengeRow, ChallengeSeat, ChallengeSpec, Challenges, CreatedChallenge, Mode, ModelSpeed, ModelSpeeds,
    Plan, Recurring, ShowWindow, Similarity, SliceText,
};
use fieldmark_api::marketplace::Listing;
use fieldmark_api::series::{JoinKind, SeriesRow, StoppedSeries};
use fieldmark_ledger::batch::{self, BatchView};
use fieldmark_ledger::catalogue;
use fieldmark_ledger::series::{self, Series, SeriesKind};
use fieldmark_ledger::tasks::{self, ChallengeView, TaskView};
use fieldmark_node_core::aggregation::committee::key_error;
use fieldmark_node_core::io::{SeriesCommand, phase_name};
use fieldmark_node_core::kernel::{coverage, names};
use fieldmark_node_core::registry::lifecycle;
use fieldmark_node_core::specs::challenges::{Draft, PlanOptions, describe_tested, to_join};
use fieldmark_node_core::specs::challenges::{edges, ranking};
use fieldmark_node_core::specs::spec_file::Refused;
use fieldmark_node_core::views::board;
use fieldmark_node_core::views::listing::is_listed;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::task::{Eligibility, ExternalModel, Task, TaskKind};
use fieldmark_protocol::trust::TrustPolicy;

use super::committee;
use super::extract::{Json, JsonResult, Path, Query};
pub(super) use crate::home::now_ms;
use crate::private_eval::{self, levels};
use crate::services::cards::Audience;
use crate::services::failure::Failure;
use crate::services::gate::{self, Search};
use crate::services::handle::NodeHandle;

const OPEN_EARLY_CLOSE: &str = "Anyone may contribute, so one party with made-up identities could fill `reports_expected` and close the \
    window to others. The leaderboard will carry this warning. To prevent it, set `eligible` or `endorsed_by`; to accept it, set \
    `allow_open_early_close = true`.";
/// The same for a feedback series, which is usually created without a file.
const OPEN_FIRST_WINDOW: &str = "Anyone may contribute, so one party with made-up identities could send the expected reports and close \
    the first window to others. The leaderboard will carry this warning. To prevent it, create the series without --open or \
    --reports-expected, or name its companies with --eligible (in a file: `eligible`).";

/// Both records of a challenge and the state of its batch.
pub(crate) struct Found {
    pub(crate) challenge: ChallengeView,
    pub(crate) task: TaskView,
    pub(crate) batch: BatchView,
}

/// Lists the challenges known to this node.
#[utoipa::path(get, path = "/challenges", params(Listing), responses((status = OK, body = Challenges), Failure))]
pub(crate) async fn list(handle: NodeHandle, Query(listing): Query<Listing>) -> JsonResult<Challenges> {
    super::read_with(&handle, move |node, store| {
        let trust = node.reader_for(store, Audience::Owner, listing)?.trust;
        let rows: Vec<ChallengeRow> = all(store, &trust)?.iter().map(row).collect();
        Ok(Json(Challenges {
            challenges: rows,
            series: series_rows(store, &trust)?,
        }))
    })
    .await
}

fn series_rows(store: &dyn Read, trust: &TrustPolicy) -> Result<Vec<SeriesRow>, Failure> {
    let (mut rows, now_ms) = (Vec::new(), now_ms());
    for windows in series::all(store)? {
        let mut has_listed_window = false;
        for window in &windows {
            has_listed_window = has_listed_window || is_listed(store, trust, &window.task)?;
        }
        if !has_listed_window {
            continue;
        }
        let opened = windows.iter().rfind(|one| one.task.task.opens_at_ms <= now_ms);
        if let Some(latest) = opened.or(windows.first())
            && let Some(series) = Series::of(store, &latest.challenge.id)?
        {
            // Of a campaign, only the comparison is a challenge.
            let (id, name) = match series.kind {
                SeriesKind::Campaign => (latest.challenge.id, latest.challenge.challenge.name.clone()),
                _ => (series.id, series.name),
            };
            rows.push(SeriesRow {
                id,
                name,
                is_feedback: series.kind == SeriesKind::Feedback,
                windows: windows.len(),
                stopped: series.stopped.map(|stopped| stopped.reason),
                latest: row(&held(store, latest.challenge.id)?),
            });
        }
    }
    rows.sort_by_key(|row| std::cmp::Reverse(row.latest.opens_at_ms));
    Ok(rows)
}

/// Returns a challenge and its task.
#[utoipa::path(
    get, path = "/challenges/{reference}", params(ShowWindow), responses((status = OK, body = ChallengeDetail), Failure)
)]
pub(crate) async fn show(
    handle: NodeHandle,
    Path(reference): Path<String>,
    Query(ShowWindow { to_join }): Query<ShowWindow>,
) -> JsonResult<ChallengeDetail> {
    let mut trust = handle.home.trust_now()?;
    let policy = crate::home::read_policy(handle.home.path());
    if policy.allows_mode(Mode::Trusted).is_err() {
        trust.models_by.clear();
    }
    let mut shown = super::read_with(&handle, move |node, store| {
        if to_join {
            super::joining::check_operator(node, JoinKind::Challenge, &reference)?;
        }
        let find = if to_join { find_to_join } else { find };
        let found = find(store, &reference)?;
        Ok(ChallengeDetail {
            approvals: fieldmark_node_core::series::approval::list(store, Some(&found.task.id), now_ms())?,
            notices: match to_join {
                true => super::joining::notices(store, &found.task.task)?,
                false => Vec::new(),
            },
            contribution: super::joining::own(node, &found.task)?,
            consent: fieldmark_node_core::series::consent::standing(store, &found.challenge.id)?,
            ..detail(store, &found, &trust)?
        })
    })
    .await?;
    if !to_join {
        shown.progress = Box::pin(super::progress::of(&handle, shown.row.task)).await?;
        shown.reports_received = match &shown.progress {
            Some(progress) => progress.received,
            None => Box::pin(super::progress::reports_so_far(&handle, shown.row.task)).await?,
        };
        let id = shown.row.id;
        shown.invites = super::read(&handle, move |store| super::invites::of_series(store, &id)).await?;
    }
    Ok(Json(shown))
}

/// Validates a challenge without signing it. Returns the errors found, if any.
#[utoipa::path(post, path = "/challenge-checks", responses((status = OK, body = ChallengeMistakes), Failure))]
pub(crate) async fn check(
    handle: NodeHandle,
    Json(spec): Json<ChallengeSpec>,
) -> JsonResult<ChallengeMistakes> {
    let operator = handle.home.identity.public();
    super::read_with(&handle, move |node, store| {
        let (spec, unrunnable) = private_eval::runnable(node, &spec)?;
        let mut mistakes = Draft(&spec).mistakes_here(store, &operator, now_ms())?;
        mistakes.extend(unrunnable);
        Ok(Json(ChallengeMistakes {
            mistakes,
            metric: spec.metric.clone(),
            plans_by_size: spec.plans_by_size == Some(true),
            missing_models: levels::missing_models(node, &spec),
            notes: levels::notes(node, &spec),
            completed: Some(Box::new(spec)),
        }))
    })
    .await
}

/// Runs the models of an unsigned challenge on its public rows. Returns null if they cannot be compared there.
#[utoipa::path(post, path = "/challenge-similarities", responses((status = OK, body = Option<Similarity>), Failure))]
pub(crate) async fn similarity(
    handle: NodeHandle,
    Json(spec): Json<ChallengeSpec>,
) -> JsonResult<Option<Similarity>> {
    let Some(path) = spec.public_rows.clone() else {
        return Ok(Json(None));
    };
    let allow_private_data = spec.allow_private_data;
    let task = unsigned_task(&handle, spec).await?;
    Ok(Json(
        Box::pin(private_eval::similarity(&handle, &task, path, allow_private_data)).await?,
    ))
}

/// The task that a challenge would have if it were signed now.
pub(super) async fn unsigned_task(handle: &NodeHandle, spec: ChallengeSpec) -> Result<Task, Failure> {
    super::read_with(handle, move |node, store| {
        let (spec, _) = private_eval::runnable(node, &spec)?;
        let mistakes = Draft(&spec).mistakes();
        if !mistakes.is_empty() {
            return Err(Refused::Mistakes(mistakes).into());
        }
        Ok(Draft(&spec).resolve(store, now_ms()).map_err(Refused::from)?.0)
    })
    .await
}

const DEFAULT_EDGES: &str = "warning: this window uses the default bin edges, so its binning error may be large. Later windows take \
    their edges from its result. To fit the edges of releases from the start, name a few hundred public rows with `public_rows` or --public-rows";

fn open_early_close(task: &Task) -> &'static str {
    match task.takes_history() {
        true => OPEN_FIRST_WINDOW,
        false => OPEN_EARLY_CLOSE,
    }
}

/// Creates and signs a challenge.
#[utoipa::path(post, path = "/challenges", responses((status = OK, body = CreatedChallenge), Failure))]
pub(crate) async fn create(
    handle: NodeHandle,
    Json(spec): Json<ChallengeSpec>,
) -> JsonResult<CreatedChallenge> {
    let (now_ms, operator) = (now_ms(), handle.home.identity.public());
    let is_risk_accepted = spec.allow_open_early_close;
    let public_rows = spec.public_rows.clone();
    let traffic = fieldmark_node_core::series::feedback::Traffic::of(&spec);
    let (mut task, challenge, spec) = super::read_with(&handle, move |node, store| {
        let (spec, unrunnable) = private_eval::runnable(node, &spec)?;
        let draft = Draft(&spec);
        let (task, challenge) = draft.signable(store, &operator, now_ms)?;
        // Before the public rows are scored, which fails without access.
        if let Some(error) = fieldmark_node_core::registry::access::objection(store, &operator, &task)? {
            return Err(error.into());
        }
        if !unrunnable.is_empty() {
            return Err(Refused::Mistakes(unrunnable).into());
        }
        Ok((task, challenge, spec))
    })
    .await?;
    let public_rows = Box::pin(private_eval::place_edges(
        &handle,
        &mut task,
        public_rows,
        spec.allow_private_data,
    ))
    .await?;
    let search = Search::unless(spec.allow_private_data);
    let mut options = PlanOptions::default();
    options.assumed.prevalence = Draft(&spec).prevalence().unwrap_or(options.assumed.prevalence);
    if let Some(found) = public_rows {
        options.assumed = Draft(&spec).informed(options.assumed, found);
    }
    let (plan, mut notes) = super::read_with(&handle, move |node, _| {
        let plan = Draft(&spec).plan(&options).map_err(Refused::from)?;
        Ok((plan, levels::notes(node, &spec)))
    })
    .await?;
    let plan = Plan { public_rows, ..plan };
    if public_rows.is_some() {
        private_eval::postpone(&mut task);
    }
    notes.extend(committee::for_operator(&handle, &task).await?);
    notes.extend(match task.kind() {
        TaskKind::Feedback(_) => None,
        TaskKind::Challenge | TaskKind::Campaign(_) => plan.gap_warning(),
    });
    let changes = crate::home::Config::beyond_defaults(&task).into_iter();
    notes.extend(changes.map(|change| format!("warning: to join, companies must {change}")));
    notes.extend(edges::has_default(&task.statistics).then(|| DEFAULT_EDGES.to_owned()));
    if board::is_open_early_close(&task) && !is_risk_accepted {
        notes.push(open_early_close(&task).to_owned());
    }
    let forecast = traffic.forecast(&task, now_ms);
    let hopeless = forecast.iter().filter(|forecast| forecast.half_width.is_none());
    notes.extend(hopeless.map(super::windows::too_few));
    let conditions = describe_tested(&task.statistics.extra.conditions);
    let command = SeriesCommand::CreateChallenge { task, challenge };
    let challenge =
        super::models::sign_cleared(&handle, gate::clear(&handle, command, search).await?).await?;
    let view = super::read(&handle, move |store| Ok(tasks::challenge(store, &challenge)?)).await?;
    let view = view.ok_or_else(super::models::unexpected)?;
    Ok(Json(CreatedChallenge {
        challenge,
        task: view.challenge.task,
        plan,
        forecast,
        conditions,
        not_improvable: super::improvements::refusal(&handle, view.challenge.task).await?,
        notes,
    }))
}

/// Stops a challenge or feedback series: its unfinished windows are aborted, and no more are opened.
#[utoipa::path(post, path = "/challenges/{reference}/stop", responses((status = OK, body = StoppedSeries), Failure))]
pub(super) async fn stop(
    handle: NodeHandle,
    Path(reference): Path<String>,
    Json(AbortChallenge { reason }): Json<AbortChallenge>,
) -> JsonResult<StoppedSeries> {
    let id = super::read(&handle, move |store| Ok(find(store, &reference)?.challenge.id)).await?;
    Ok(Json(super::series::stop(&handle, id, reason).await?))
}

/// Aborts one window of a challenge.
#[utoipa::path(
    post, path = "/challenges/{reference}/abort", responses((status = OK, body = AbortedChallenge), Failure)
)]
pub(crate) async fn abort(
    handle: NodeHandle,
    Path(reference): Path<String>,
    Json(abort): Json<AbortChallenge>,
) -> JsonResult<AbortedChallenge> {
    let found = super::read(&handle, move |store| find(store, &reference)).await?;
    let command = SeriesCommand::Abort {
        batch: found.task.batch(),
        detail: abort.reason,
    };
    let record = super::models::sign(&handle, command).await?;
    Ok(Json(AbortedChallenge {
        challenge: found.challenge.id,
        task: found.task.id,
        abort: record,
    }))
}

/// Returns each model's speed on this machine, measured on its public sample input. Not part of the leaderboard.
#[utoipa::path(
    get, path = "/challenges/{reference}/speed", responses((status = OK, body = ModelSpeeds), Failure)
)]
pub(crate) async fn speed(handle: NodeHandle, Path(reference): Path<String>) -> JsonResult<ModelSpeeds> {
    let found = super::read(&handle, move |store| find(store, &reference)).await?;
    let releases = &found.task.task.statistics.releases;
    let measured = handle.speeds.measure(&handle.runners, releases).await;
    let models = measured.into_iter().map(|(release, speed)| match speed {
        Ok(speed) => ModelSpeed::Timed(speed),
        Err(error) => ModelSpeed::Failed {
            release,
            error: error.message,
        },
    });
    Ok(Json(ModelSpeeds {
        challenge: found.challenge.id,
        local: true,
        models: models.collect(),
    }))
}

/// Every listed challenge in effect whose task is here, newest first.
pub(crate) fn all(store: &dyn Read, trust: &TrustPolicy) -> Result<Vec<Found>, Failure> {
    let mut found = Vec::new();
    for challenge in tasks::challenges(store)? {
        if let Some(task) = tasks::task(store, &challenge.challenge.task)?
            && (task.author == challenge.author || !trust.vetted_only)
            && is_listed(store, trust, &task)?
        {
            found.push(Found {
                batch: batch::batch(store, task.batch())?,
                challenge,
                task,
            });
        }
    }
    Ok(found)
}

/// The challenge that a reference names.
pub(crate) fn find(store: &dyn Read, reference: &str) -> Result<Found, Failure> {
    held(store, tasks::resolve_challenge(store, reference)?)
}

/// The challenge that a reference names to whoever wants to take part.
pub(crate) fn find_to_join(store: &dyn Read, reference: &str) -> Result<Found, Failure> {
    held(store, to_join(store, reference, now_ms())?)
}

pub(crate) fn held(store: &dyn Read, id: RecordId) -> Result<Found, Failure> {
    let missing = |what: &str| {
        Failure::not_found(format!(
            "the {what} of challenge {} has not reached this node yet",
            id.short()
        ))
    };
    let challenge = tasks::challenge(store, &id)?.ok_or_else(|| missing("record"))?;
    let task = tasks::task(store, &challenge.challenge.task)?.ok_or_else(|| missing("task"))?;
    let batch = batch::batch(store, task.batch())?;
    Ok(Found {
        challenge,
        task,
        batch,
    })
}

/// A challenge as a row of a list.
pub(crate) fn row(found: &Found) -> ChallengeRow {
    let (challenge, task) = (&found.challenge, &found.task.task);
    ChallengeRow {
        id: challenge.id,
        task: found.task.id,
        name: challenge.challenge.name.clone(),
        scenario: challenge.challenge.scenario.clone(),
        operator: challenge.author,
        operator_name: challenge.author_name.clone(),
        stage: lifecycle::stage(task, found.batch.phase, now_ms()),
        phase: phase_name(&found.batch.phase).to_owned(),
        window: task.window,
        previous: challenge.challenge.previous,
        // A selection's task names only the parent of the candidate that it scores.
        models: task.statistics.models().len() + usize::from(task.is_public_selection()),
        slices: task.statistics.slices.len(),
        reports: found.batch.transcript().map_or(0, |t| t.count),
        min_batch: task.min_batch,
        replicate_groups: task.replicate_groups,
        reports_expected: task.reports_expected,
        epsilon: task.privacy.epsilon(),
        delta: task.privacy.delta(),
        per_person: fieldmark_node_core::specs::challenges::per_person(task),
        opens_at_ms: task.opens_at_ms,
        closes_at_ms: task.closes_at_ms,
    }
}

/// The models of a task, and the mode in which the trust policy has them run.
pub(super) fn entries(
    store: &dyn Read,
    view: &TaskView,
    trust: &TrustPolicy,
) -> Result<(Vec<ChallengeEntry>, Mode), Failure> {
    let (statistics, mut entries, mut authors) = (&view.task.statistics, Vec::new(), Vec::new());
    for id in statistics.models() {
        let release = catalogue::release(store, &id)?;
        authors.push(release.as_ref().map(|release| release.author));
        let external = || statistics.external(&id).map(ExternalModel::title);
        entries.push(ChallengeEntry {
            release: id,
            name: release.map(|release| release.label()).or_else(external),
        });
    }
    let is_trusted = trust.trusts_models(&view.task, &view.author, &authors);
    Ok((entries, if is_trusted { Mode::Trusted } else { Mode::Isolated }))
}

fn aborts(batch: &BatchView) -> Vec<ChallengeAbort> {
    let aborts = batch.aborts.iter().map(|abort| ChallengeAbort {
        by: abort.author,
        reason: abort.value.reason.name().to_owned(),
        detail: abort.value.detail.clone(),
    });
    aborts.collect()
}

fn slice(slice: &fieldmark_protocol::challenge::Slice) -> SliceText {
    SliceText {
        name: slice.name.clone(),
        description: slice.description.clone(),
    }
}

fn seats(store: &dyn Read, found: &Found, trust: &TrustPolicy) -> Result<Vec<ChallengeSeat>, Failure> {
    let task = &found.task.task;
    let mut committee = Vec::new();
    let board = board::board(store, &found.challenge.id, trust)?;
    let mut faults = board.committee.into_iter();
    for (at, seat) in task.committee.iter().enumerate() {
        let state = found.batch.seats.get(at);
        let mut faults = faults.next().map(|seat| seat.faults).unwrap_or_default();
        if found.batch.phase == batch::Phase::Open {
            faults.extend(key_error(store, seat)?.map(|error| format!("cannot receive reports: {error}")));
        }
        committee.push(ChallengeSeat {
            identity: seat.identity,
            name: names::shown(store, trust, &seat.identity)?,
            node_key: seat.node_key,
            trusted: trust.aggregators.contains(&seat.identity),
            transcript: state.is_some_and(|s| s.transcript.is_some()),
            committed: state.is_some_and(|s| s.commitment.is_some()),
            share: state.is_some_and(|s| s.share.is_some()),
            faults,
        });
    }
    Ok(committee)
}

pub(crate) fn detail(
    store: &dyn Read,
    found: &Found,
    trust: &TrustPolicy,
) -> Result<ChallengeDetail, Failure> {
    let task = &found.task.task;
    let (entries, mode) = entries(store, &found.task, trust)?;
    let extra = &task.statistics.extra;
    Ok(ChallengeDetail {
        row: ChallengeRow {
            operator_name: names::shown(store, trust, &found.challenge.author)?,
            ..row(found)
        },
        clean_slice: found.challenge.challenge.clean_slice.clone(),
        slice_texts: found.challenge.challenge.slices.iter().map(slice).collect(),
        entries,
        committee: seats(store, found, trust)?,
        notices: Vec::new(),
        eligible: match &task.eligibility {
            Eligibility::List(list) | Eligibility::Invited(list) => Some(list.iter().copied().collect()),
            _ => None,
        },
        eligibility: task.eligibility.name().to_owned(),
        endorsers: match &task.eligibility {
            Eligibility::EndorsedBy(list) => Some(list.iter().copied().collect()),
            _ => None,
        },
        due_at_ms: task.due_at_ms(),
        records_max: task.statistics.records_max,
        positives_max: Some(extra.positives_max).filter(|most| *most != 0),
        per_site: task.is_per_site(),
        metric: extra.metric().to_owned(),
        ranking: ranking::describe(extra),
        prompt: extra.prompt.clone().map(|prompt| prompt.toml),
        scoring: extra.supplied.as_ref().map(board::scoring),
        contract: fieldmark_api::contract::DataContract::of(task),
        task_payload: hex::encode(task.encode()),
        mode,
        paired: task.statistics.paired || task.statistics.extra.pairing().is_some(),
        calibration: task.statistics.calibration,
        recurrence: recurring(task),
        protected: trust.protects(task),
        uncovered: coverage::gap(store, trust, task)?,
        aborts: aborts(&found.batch),
        stopped: Series::of(store, &found.challenge.id)?.and_then(|series| Some(series.stopped?.reason)),
        contribution: None,
        progress: None,
        reports_received: None,
        invites: Vec::new(),
        consent: None,
        approvals: Vec::new(),
    })
}

/// The schedule of a feedback series, as the API states it.
fn recurring(task: &Task) -> Option<Recurring> {
    match task.kind() {
        TaskKind::Feedback(series) => Some(Recurring {
            period_seconds: series.period_ms as f64 / 1e3,
            windows: series.windows,
            rate: f64::from(series.rate_ppm) / 1e6,
            label_delay_seconds: series.label_delay_ms as f64 / 1e3,
            follows_releases: series.follows_releases,
        }),
        TaskKind::Challenge | TaskKind::Campaign(_) => None,
    }
}
