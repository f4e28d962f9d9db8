//! Challenges: list, details, posing, joining, aborting.

use std::time::{SystemTime, UNIX_EPOCH};

use axum::extract::State;
use fieldmark_api::challenges::{
    AbortChallenge, AbortedChallenge, ChallengeAbort, ChallengeDetail, ChallengeEntry, ChallengeMistakes,
    ChallengeRow, ChallengeSeat, ChallengeSpec, Challenges, CreatedChallenge, JoinChallenge, JoinedChallenge,
    ModelSpeed, ModelSpeeds, OwnContribution, Recurring, ShowWindow, SliceText,
};
use fieldmark_ledger::batch::{self, BatchView};
use fieldmark_ledger::tasks::{self, ChallengeView, TaskView};
use fieldmark_ledger::{catalogue, identity};
use fieldmark_node_core::board;
use fieldmark_node_core::challenges::{Draft, PlanOptions, to_join};
use fieldmark_node_core::contributor;
use fieldmark_node_core::io::{Command, Reply, phase_name};
use fieldmark_node_core::lifecycle;
use fieldmark_node_core::spec_file::Refused;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::Eligibility;
use fieldmark_protocol::trust::TrustPolicy;

use super::committee;
use super::extract::{Json, Path, Query};
use super::failure::Failure;
use crate::handle::NodeHandle;

/// Both records of a challenge and the state of its batch.
pub(super) struct Found {
    pub(super) challenge: ChallengeView,
    pub(super) task: TaskView,
    pub(super) batch: BatchView,
}

/// Lists the challenges known to this node.
#[utoipa::path(get, path = "/challenges", responses((status = OK, body = Challenges), Failure))]
pub(super) async fn list(State(handle): State<NodeHandle>) -> Result<Json<Challenges>, Failure> {
    super::read(&handle, |store| {
        let rows: Vec<ChallengeRow> = all(store)?.iter().map(row).collect();
        Ok(Json(Challenges { challenges: rows }))
    })
    .await
}

/// Returns a challenge and its task.
#[utoipa::path(
    get, path = "/challenges/{reference}", params(ShowWindow), responses((status = OK, body = ChallengeDetail), Failure)
)]
pub(super) async fn show(
    State(handle): State<NodeHandle>,
    Path(reference): Path<String>,
    Query(ShowWindow { to_join }): Query<ShowWindow>,
) -> Result<Json<ChallengeDetail>, Failure> {
    let trust = handle.home.trust_now()?;
    super::read(&handle, move |store| {
        let find = if to_join { find_to_join } else { find };
        Ok(Json(detail(store, &find(store, &reference)?, &trust)?))
    })
    .await
}

/// Validates a challenge without signing it. Returns the errors found, if any.
#[utoipa::path(post, path = "/challenge-checks", responses((status = OK, body = ChallengeMistakes), Failure))]
pub(super) async fn check(
    State(handle): State<NodeHandle>,
    Json(spec): Json<ChallengeSpec>,
) -> Result<Json<ChallengeMistakes>, Failure> {
    let operator = handle.home.identity.public();
    super::read(&handle, move |store| {
        Ok(Json(ChallengeMistakes {
            mistakes: Draft(&spec).mistakes_here(store, &operator, now_ms())?,
        }))
    })
    .await
}

/// Creates and signs a challenge.
#[utoipa::path(post, path = "/challenges", responses((status = OK, body = CreatedChallenge), Failure))]
pub(super) async fn create(
    State(handle): State<NodeHandle>,
    Json(spec): Json<ChallengeSpec>,
) -> Result<Json<CreatedChallenge>, Failure> {
    let (now_ms, operator) = (now_ms(), handle.home.identity.public());
    let (task, challenge, plan) = super::read(&handle, move |store| {
        let draft = Draft(&spec);
        let (task, challenge) = draft.signable(store, &operator, now_ms)?;
        let plan = draft.plan(&PlanOptions::default()).map_err(Refused::from)?;
        Ok((task, challenge, plan))
    })
    .await?;
    let notes = committee::for_operator(&handle, &task).await?;
    let reply = handle
        .command(Command::CreateChallenge { task, challenge })
        .await?;
    let challenge = super::models::recorded(reply)?;
    let view = super::read(&handle, move |store| Ok(tasks::challenge(store, &challenge)?)).await?;
    let view = view.ok_or_else(super::models::unexpected)?;
    Ok(Json(CreatedChallenge {
        challenge,
        task: view.challenge.task,
        plan,
        notes,
    }))
}

/// Joins a challenge with a dataset, within the dataset's privacy budget. The name of a series of windows refers to the open
/// window, or to the next one to open.
#[utoipa::path(
    post, path = "/challenges/{reference}/join", responses((status = OK, body = JoinedChallenge), Failure)
)]
pub(super) async fn join(
    State(handle): State<NodeHandle>,
    Path(reference): Path<String>,
    Json(join): Json<JoinChallenge>,
) -> Result<Json<JoinedChallenge>, Failure> {
    let (found, named) = super::read(&handle, move |store| {
        let found = find_to_join(store, &reference)?;
        let is_exact = tasks::resolve_challenge(store, &reference)? == found.challenge.id;
        let named = if is_exact {
            reference
        } else {
            found.challenge.challenge.name.clone()
        };
        Ok((found, named))
    })
    .await?;
    let (task, dataset) = (found.task.id, join.dataset);
    // The owner may have changed whom it trusts since the node started.
    handle.refresh_trust().await?;
    let reply = handle
        .command(Command::Join {
            task,
            dataset: dataset.clone(),
        })
        .await?;
    let before = match reply {
        Reply::JoinedBefore(before) => Some(before),
        _ => None,
    };
    let notes = match &before {
        Some(before) if !before.waits() => Vec::new(),
        // It takes part, whatever is known of the leader.
        _ => committee::for_contributor(&handle, &found.task.task)
            .await
            .unwrap_or_default(),
    };
    Ok(Json(JoinedChallenge {
        challenge: found.challenge.id,
        task,
        dataset,
        joined: true,
        before: before.as_ref().map(|before| before.name().to_owned()),
        told: before.map(|before| before.describe(&named)),
        notes,
    }))
}

/// Aborts a challenge.
#[utoipa::path(
    post, path = "/challenges/{reference}/abort", responses((status = OK, body = AbortedChallenge), Failure)
)]
pub(super) async fn abort(
    State(handle): State<NodeHandle>,
    Path(reference): Path<String>,
    Json(abort): Json<AbortChallenge>,
) -> Result<Json<AbortedChallenge>, Failure> {
    let found = super::read(&handle, move |store| find(store, &reference)).await?;
    let reply = handle
        .command(Command::Abort {
            batch: found.task.batch(),
            detail: abort.reason,
        })
        .await?;
    let record = super::models::recorded(reply)?;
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
pub(super) async fn speed(
    State(handle): State<NodeHandle>,
    Path(reference): Path<String>,
) -> Result<Json<ModelSpeeds>, Failure> {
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

/// Every challenge in effect whose task is here, newest first.
pub(super) fn all(store: &dyn Read) -> Result<Vec<Found>, Failure> {
    let mut found = Vec::new();
    for challenge in tasks::challenges(store)? {
        if let Some(task) = tasks::task(store, &challenge.challenge.task)? {
            let batch = batch::batch(store, task.batch())?;
            found.push(Found {
                challenge,
                task,
                batch,
            });
        }
    }
    Ok(found)
}

/// The challenge that a reference names.
pub(super) fn find(store: &dyn Read, reference: &str) -> Result<Found, Failure> {
    held(store, tasks::resolve_challenge(store, reference)?)
}

/// The challenge that a reference names to whoever wants to take part.
pub(super) fn find_to_join(store: &dyn Read, reference: &str) -> Result<Found, Failure> {
    held(store, to_join(store, reference, now_ms())?)
}

fn held(store: &dyn Read, id: RecordId) -> Result<Found, Failure> {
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
pub(super) fn row(found: &Found) -> ChallengeRow {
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
        models: task.statistics.releases.len(),
        slices: task.statistics.slices.len(),
        reports: found.batch.transcript().map_or(0, |t| t.count),
        min_batch: task.min_batch,
        replicate_groups: task.replicate_groups,
        reports_expected: task.reports_expected,
        epsilon: task.privacy.epsilon(),
        delta: task.privacy.delta(),
        opens_at_ms: task.opens_at_ms,
        closes_at_ms: task.closes_at_ms,
    }
}

fn detail(store: &dyn Read, found: &Found, trust: &TrustPolicy) -> Result<ChallengeDetail, Failure> {
    let task = &found.task.task;
    let mut entries = Vec::new();
    for id in &task.statistics.releases {
        let view = catalogue::release(store, id)?;
        entries.push(ChallengeEntry {
            release: *id,
            name: view.map(|v| v.label()),
        });
    }
    let mut committee = Vec::new();
    let mut faults = board::board(store, &found.challenge.id, trust)?
        .committee
        .into_iter();
    for (at, seat) in task.committee.iter().enumerate() {
        let state = found.batch.seats.get(at);
        committee.push(ChallengeSeat {
            identity: seat.identity,
            name: identity::name(store, &seat.identity)?,
            node_key: seat.node_key,
            trusted: trust.aggregators.contains(&seat.identity),
            transcript: state.is_some_and(|s| s.transcript.is_some()),
            committed: state.is_some_and(|s| s.commitment.is_some()),
            share: state.is_some_and(|s| s.share.is_some()),
            faults: faults.next().map(|seat| seat.faults).unwrap_or_default(),
        });
    }
    let slices = &found.challenge.challenge.slices;
    let slice = |s: &fieldmark_protocol::challenge::Slice| SliceText {
        name: s.name.clone(),
        description: s.description.clone(),
    };
    Ok(ChallengeDetail {
        row: row(found),
        clean_slice: found.challenge.challenge.clean_slice.clone(),
        slice_texts: slices.iter().map(slice).collect(),
        entries,
        committee,
        eligible: match &task.eligibility {
            Eligibility::List(list) => Some(list.iter().copied().collect()),
            _ => None,
        },
        eligibility: task.eligibility.name().to_owned(),
        endorsers: match &task.eligibility {
            Eligibility::EndorsedBy(list) => Some(list.iter().copied().collect()),
            _ => None,
        },
        due_at_ms: task.due_at_ms(),
        records_max: task.statistics.records_max,
        paired: task.statistics.paired,
        calibration: task.statistics.calibration,
        recurrence: task.recurrence.map(|recurrence| Recurring {
            period_seconds: recurrence.period_ms as f64 / 1e3,
            windows: recurrence.windows,
            rate: f64::from(recurrence.rate_ppm) / 1e6,
        }),
        protected: trust.protects(task),
        aborts: found
            .batch
            .aborts
            .iter()
            .map(|a| ChallengeAbort {
                by: a.author,
                reason: a.value.reason.name().to_owned(),
                detail: a.value.detail.clone(),
            })
            .collect(),
        contribution: contribution(store, &found.task.id)?,
    })
}

/// How far this node's own contribution to a task is.
fn contribution(store: &dyn Read, task: &RecordId) -> Result<Option<OwnContribution>, StoreError> {
    let own = contributor::contributions(store)?;
    let own = own.into_iter().find(|contribution| contribution.task == *task);
    Ok(own.map(|own| OwnContribution {
        state: own.name().to_owned(),
        detail: own.explained(),
    }))
}

pub(super) fn now_ms() -> u64 {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX)
}
