//! The next window of a challenge: everything as before, with late models and accepted submissions, and without those that left.

use fieldmark_api::challenges::{NextWindow, SubmissionRow, SubmissionState};
use fieldmark_fl::privacy::PrivacyError;
use fieldmark_fl::schema::{Schema, SchemaError};
use fieldmark_ledger::catalogue::{self, ResolveError};
use fieldmark_ledger::series::{self, Window};
use fieldmark_ledger::tasks;
use fieldmark_protocol::challenge::Challenge;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::{
    Eligibility, ExternalModel, Extra, RELEASES_MAX, Statistics, Task, TaskKind, TaskVersion,
    default_min_batch,
};
use fieldmark_protocol::{PublicKey, RecordId};

use super::{SpecError, aggregator, edges, eligibility, submissions};
use crate::aggregation::params::{self, promise_for, schema_params};

/// Why there is no next window.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NextError {
    /// A challenge or model is not known or not unique.
    #[error(transparent)]
    Resolve(#[from] ResolveError),
    /// The challenge is here without its task.
    #[error("the task of challenge {} has not reached this node yet", .0.short())]
    NoTask(RecordId),
    /// Somebody else created the challenge.
    #[error("'{challenge}' was created by {}; only its operator can open the next window", .operator.short())]
    Foreign {
        /// As it was named.
        challenge: String,
        /// Who created it.
        operator: PublicKey,
    },
    /// The next windows open by themselves.
    #[error(
        "'{0}' is a feedback window: its operator's node opens the next windows automatically; only their participants, committee and records_max can be changed"
    )]
    Recurs(String),
    /// The series was stopped, or its last window is signed.
    #[error("'{0}' was stopped or has had its last window; create a new series")]
    Ended(String),
    /// The series is scored by rules that are known to be wrong.
    #[error("{0}; create it again")]
    Retired(String),
    /// An early window was requested of a series that has none.
    #[error(
        "'{0}' has no early windows; they need a feedback series that takes datasets, and was created with task version 13"
    )]
    NoEarlyWindows(String),
    /// An early window was requested while this window takes reports.
    #[error("'{0}' is still open; wait for its result, or abort it")]
    StillOpen(String),
    /// An early window was requested with new terms, or its number of reports without it.
    #[error(
        "`now` cannot be combined with new terms, and `reports_expected` needs it; change the terms first"
    )]
    EarlyTerms,
    /// An aggregator or participant is unknown or ambiguous.
    #[error(transparent)]
    Spec(#[from] SpecError),
    /// Participants were both listed and left to endorsers.
    #[error("eligible and endorsed_by are mutually exclusive; set only one of them")]
    Exclusive,
    /// The window could never have a result.
    #[error("a result needs at least {needed} reports, but the window would get at most {possible}")]
    TooFew { possible: u32, needed: u64 },
    /// A late model is in the previous window.
    #[error("cannot add {0}: the model is already in the challenge")]
    Entered(String),
    /// A model that leaves was not in the previous window.
    #[error("cannot withdraw {0}: the previous window has no such model")]
    NotEntered(String),
    /// Every model leaves.
    #[error("no models are left for the next window")]
    Empty,
    /// The models make no schema.
    #[error(transparent)]
    Schema(#[from] SchemaError),
    /// No noise keeps the promise over these models.
    #[error(transparent)]
    Privacy(#[from] PrivacyError),
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// The next window, to be signed.
#[derive(Debug, Clone, PartialEq)]
pub struct Next {
    pub task: Task,
    pub challenge: Challenge,
    /// Models of the previous window that are not in it.
    pub left: Vec<RecordId>,
    /// Accepted submissions that enter it.
    pub submitted: Vec<SubmissionRow>,
    /// Accepted submissions for which it has no room.
    pub waiting: Vec<SubmissionRow>,
}

/// The next window of the challenge that `reference` names, for its `operator`.
///
/// # Errors
/// [`NextError`]
pub fn next(
    store: &dyn Read,
    reference: &str,
    operator: &PublicKey,
    ask: &NextWindow,
    now_ms: u64,
) -> Result<Next, NextError> {
    let id = tasks::resolve_challenge(store, reference)?;
    let windows = series::windows(store, &id)?;
    let (Some(first), Some(last)) = (windows.first(), windows.last()) else {
        return Err(NextError::NoTask(id));
    };
    if last.challenge.author != *operator {
        return Err(NextError::Foreign {
            challenge: reference.to_owned(),
            operator: last.challenge.author,
        });
    }
    let (name, before) = (&first.challenge.challenge.name, &last.task.task);
    match before.kind() {
        TaskKind::Feedback(_) => return Err(NextError::Recurs(name.to_owned())),
        TaskKind::Challenge | TaskKind::Campaign(_) => {}
    }
    let (external, ask, left_external) = external(&before.statistics.extra, ask)?;
    let (releases, mut left) = models(store, before, &ask)?;
    left.extend(left_external);
    let window = before.window.saturating_add(1);
    let length = before.closes_at_ms.saturating_sub(before.opens_at_ms);
    let length = ask
        .window_seconds
        .map_or(length, |seconds| seconds.saturating_mul(1_000));
    // Windows do not overlap: one that is still open is waited for.
    let opens_at_ms = now_ms.max(before.closes_at_ms.min(ended_at(store, last)?));
    let name = format!("{name}-w{window}");
    let mut task = Task {
        version: TaskVersion::CURRENT,
        name: name.clone(),
        statistics: Statistics {
            releases,
            extra: Extra {
                external,
                ..before.statistics.extra.clone()
            },
            ..before.statistics.clone()
        },
        opens_at_ms,
        closes_at_ms: opens_at_ms.saturating_add(length),
        window,
        ..before.clone()
    };
    amend(store, &mut task, &ask)?;
    let (submitted, waiting) = enter(store, before, &mut task, submissions::rows(store, &windows)?)?;
    if task.statistics.models().is_empty() {
        return Err(NextError::Empty);
    }
    adapt(store, before, &mut task)?;
    edges::refine(store, &windows, &mut task.statistics)?;
    let challenge = Challenge {
        name,
        previous: Some(last.challenge.id),
        ..last.challenge.challenge.clone()
    };
    Ok(Next {
        task,
        challenge,
        left,
        submitted,
        waiting,
    })
}

/// Applies the requested committee, participants and record limit. Their bounds are checked when the task is signed.
pub(crate) fn amend(store: &dyn Read, task: &mut Task, changes: &NextWindow) -> Result<(), NextError> {
    if !changes.committee.is_empty() {
        let members = changes.committee.iter().map(|text| aggregator(store, text));
        task.committee = members.collect::<Result<_, _>>()?;
    }
    let listed = |task: &Task| match &task.eligibility {
        Eligibility::List(keys) => u32::try_from(keys.len()).ok(),
        _ => None,
    };
    let participants = match (changes.eligible.as_slice(), changes.endorsed_by.as_slice()) {
        ([], []) => None,
        (names, []) => Some((Some(names), None)),
        ([], endorsers) => Some((None, Some(endorsers))),
        _ => return Err(NextError::Exclusive),
    };
    if let Some(participants) = participants {
        let usual = |task: &Task| default_min_batch(task.eligibility.listed_count(), None);
        // The file of a challenge always states its minimum batch.
        let has_default_batch = match task.kind() {
            TaskKind::Feedback(_) => task.min_batch == usual(task),
            TaskKind::Challenge | TaskKind::Campaign(_) => false,
        };
        task.eligibility = eligibility(store, participants)?;
        if has_default_batch {
            task.min_batch = usual(task);
        }
        // Closing at the previous count would shut out those who were added.
        if task.reports_expected > 0 {
            task.reports_expected = listed(task).unwrap_or(0);
        }
    }
    let needed = task.reports_needed();
    if let Some(possible) = listed(task).filter(|count| u64::from(*count) < needed) {
        return Err(NextError::TooFew { possible, needed });
    }
    // The sensitivity, and so the noise, does not depend on it.
    task.statistics.records_max = changes.records_max.unwrap_or(task.statistics.records_max);
    Ok(())
}

/// Adds the accepted submissions that fit, the operator's explicit choices first. Returns those added and those that have to wait.
fn enter(
    store: &dyn Read,
    before: &Task,
    task: &mut Task,
    mut rows: Vec<SubmissionRow>,
) -> Result<(Vec<SubmissionRow>, Vec<SubmissionRow>), NextError> {
    rows.retain(|row| {
        row.state == SubmissionState::Accepted && !task.statistics.releases.contains(&row.release)
    });
    rows.sort_by_key(|row| (!row.decided, row.submitted_at_ms));
    let (mut entered, mut waiting) = (Vec::new(), Vec::new());
    for row in rows {
        let mut larger = task.clone();
        larger.statistics.releases.push(row.release);
        // More models can also make the report too long, and a submission must not block the window.
        let fits = larger.statistics.models().len() <= RELEASES_MAX
            && match adapt(store, before, &mut larger) {
                Err(NextError::Store(error)) => return Err(error.into()),
                adapted => adapted.is_ok() && larger.check().is_ok() && params::check(&larger).is_ok(),
            };
        if fits {
            task.statistics.releases.push(row.release);
            entered.push(SubmissionRow {
                state: SubmissionState::Entered,
                ..row
            });
        } else {
            waiting.push(row);
        }
    }
    Ok((entered, waiting))
}

/// Sets the bin edges, text limit and noise that the task's models need.
fn adapt(store: &dyn Read, before: &Task, task: &mut Task) -> Result<(), NextError> {
    edges::inherit(store, &before.statistics, &mut task.statistics)?;
    let mut added = task.statistics.clone();
    added
        .releases
        .retain(|id| !before.statistics.releases.contains(id));
    let extra = &mut task.statistics.extra;
    for id in &added.releases {
        let limit = catalogue::release(store, id)?.and_then(|view| super::scoring::text_limit(&view.release));
        if let (0, None, Some(limit)) = (extra.text_bytes_max, &extra.prompt, limit) {
            extra.text_bytes_max = limit;
        }
    }
    // The same ε and δ, with the noise that these models need.
    let schema = Schema::new(&schema_params(task))?;
    let promised = (task.privacy.epsilon(), task.privacy.delta());
    task.privacy = promise_for(&task.statistics.extra, promised, schema.l2_report_squared())?;
    Ok(())
}

/// When the previous window's batch is over, whatever its deadline: at once if its committee concluded it.
fn ended_at(store: &dyn Read, last: &Window) -> Result<u64, StoreError> {
    let batch = fieldmark_ledger::batch::batch(store, last.task.batch())?;
    let open = batch.phase == fieldmark_ledger::batch::Phase::Open;
    Ok(if open { u64::MAX } else { 0 })
}

/// The external models of the next window, the request without them, and the ids of those that left. Added ones are not pinned.
fn external(
    before: &Extra,
    ask: &NextWindow,
) -> Result<(Vec<ExternalModel>, NextWindow, Vec<RecordId>), NextError> {
    let (mut models, mut left) = (before.external.clone(), Vec::new());
    let named = |text: &String| Some((text.clone(), ExternalModel::parse(text)?));
    for (text, leaving) in ask.withdraw.iter().filter_map(named) {
        let at = models.iter().position(|model| model.name == leaving.name);
        left.push(models.remove(at.ok_or(NextError::NotEntered(text))?).id());
    }
    for (text, added) in ask.add.iter().filter_map(named) {
        if models.iter().any(|model| model.title() == text) {
            return Err(NextError::Entered(text));
        }
        models.push(added);
    }
    let mut ask = ask.clone();
    ask.add.retain(|text| named(text).is_none());
    ask.withdraw.retain(|text| named(text).is_none());
    Ok((models, ask, left))
}

/// The models of the previous window that stay, then those that come late; and those that left.
fn models(
    store: &dyn Read,
    before: &Task,
    ask: &NextWindow,
) -> Result<(Vec<RecordId>, Vec<RecordId>), NextError> {
    let entered = &before.statistics.releases;
    let mut leaving = Vec::new();
    for text in &ask.withdraw {
        leaving.push(entered_as(store, entered, text)?);
    }
    let (mut stay, mut left) = (Vec::new(), Vec::new());
    for id in entered {
        // What its author withdrew since is not measured again.
        let withdrawn = catalogue::release(store, id)?.is_some_and(|view| view.withdrawn.is_some());
        if withdrawn || leaving.contains(id) {
            left.push(*id);
        } else {
            stay.push(*id);
        }
    }
    for text in &ask.add {
        let id = catalogue::resolve(store, text)?;
        if stay.contains(&id) {
            return Err(NextError::Entered(text.clone()));
        }
        stay.push(id);
    }
    Ok((stay, left))
}

/// The release of the previous window that a text names; a model's name alone means the one that was entered,
/// whatever has been published since.
fn entered_as(store: &dyn Read, entered: &[RecordId], text: &str) -> Result<RecordId, NextError> {
    for id in entered {
        if catalogue::release(store, id)?.is_some_and(|view| view.release.name == text) {
            return Ok(*id);
        }
    }
    let id = catalogue::resolve(store, text)?;
    if entered.contains(&id) {
        return Ok(id);
    }
    Err(NextError::NotEntered(text.to_owned()))
}
