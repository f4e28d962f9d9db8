//! Requests for approval. Under `approval = "required"`, `contributor::may_report` passes only what an approved request covers.
//!
//! A request is identified by its terms, and the join is built from those terms, in the same write as the approval. The shell
//! authenticates approvers. Layout in `Column::Meta`: `approvals/` ‖ id → JSON.

use std::collections::BTreeSet;

use fieldmark_api::approvals::{ApprovalRequest, ApprovalState, ApprovalTerms};
use fieldmark_api::challenges::{Mode, ScoredSums};
use fieldmark_api::consents::TrustBasis;
use fieldmark_api::joins::JoinOptions;
use fieldmark_api::series::JoinKind;
use fieldmark_ledger::batch::{self, Phase};
use fieldmark_ledger::series::Series;
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::{Column, Read, StoreError};
use fieldmark_results::isolation::IsolationLevel;
use serde::{Deserialize, Serialize};

use super::campaigns::{self, Stage};
use super::consent::{self, CONSENTS, Consent, Occasion};
use super::contributor::{self, State};
use crate::kernel::company_policy::REFUSED;
use crate::kernel::context::{Checked, Context, refuse};
use crate::kernel::table::Table;
use crate::privacy::datasets::Sealed;

mod commands;

pub use commands::{Application, Verdict};
pub(super) use commands::{decide, leave, release_expired, request};

/// The start of the table's keys in `Column::Meta`.
pub const PREFIX: &[u8] = b"approvals/";
const REQUESTS: Table<Row> = Table::new(Column::Meta, PREFIX);

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Row {
    /// Its state is never `Failed`, which [`Row::view`] derives.
    request: ApprovalRequest,
    /// Trusted mode: the exact sums, while the request waits. They are never shown.
    scored: Option<ScoredSums>,
    /// What the owner stated, including what is outside the digest. Absent if a release up to 0.6.0 filed the request.
    #[serde(default)]
    options: Option<JoinOptions>,
}

impl Row {
    fn save(&self, ctx: &mut Context<'_>) {
        ctx.write(|writes| REQUESTS.put(writes, self.request.id.as_bytes(), self));
    }

    /// The request, with what has become of its window and its join.
    fn view(&self, store: &dyn Read, now: u64) -> Result<ApprovalRequest, StoreError> {
        let (mut shown, terms) = (self.request.clone(), &self.request.terms);
        if shown.state == ApprovalState::Waiting && self.is_expired(store, now)? {
            shown.state = ApprovalState::Expired;
        }
        shown.can_withdraw = matches!(shown.state, ApprovalState::Waiting | ApprovalState::Approved);
        if shown.state != ApprovalState::Approved {
            return Ok(shown);
        }
        let view = tasks::task(store, &terms.record)?;
        let own = view
            .map(|view| contributor::kept(store, view.batch()))
            .transpose()?
            .flatten();
        let own = own.filter(|own| (&own.version, own.mode) == (&terms.data.version, terms.mode));
        let consents = consent::of_series(store, &terms.record)?;
        let is_in_force = consents.iter().any(|one| is_standing(terms, one, u64::MAX));
        let is_current = has_current_data(store, terms)?;
        match own {
            _ if is_in_force && is_current => {
                let failed = own.filter(|own| own.state == State::Failed);
                shown.detail = failed
                    .map(|own| format!("the first report failed: {}", own.explained()))
                    .unwrap_or_default();
            }
            Some(own) if !terms.follows && own.state != State::Failed => {
                shown.can_withdraw = own.is_unsent();
                shown.detail = if own.is_unsent() {
                    "the report is being prepared"
                } else {
                    "the report was sent"
                }
                .to_owned();
            }
            _ if !shown.detail.is_empty() => shown.state = ApprovalState::Failed,
            _ if terms.follows => shown.detail = "the node no longer reports on these terms".to_owned(),
            Some(own) => (shown.state, shown.detail) = (ApprovalState::Failed, own.explained()),
            None => shown.detail = "repeat the join to score the records and send the report".to_owned(),
        }
        Ok(shown)
    }

    fn is_expired(&self, store: &dyn Read, now: u64) -> Result<bool, StoreError> {
        let ApprovalRequest {
            terms, expires_at_ms, ..
        } = &self.request;
        if let Some(view) = fieldmark_ledger::campaigns::campaign(store, &terms.record)? {
            return Ok(matches!(
                campaigns::progress(store, &view)?.stage,
                Stage::Finished | Stage::Stopped
            ));
        }
        // A challenge's window may close early.
        if terms.kind == JoinKind::Challenge
            && expires_at_ms.is_some()
            && let Some(view) = tasks::task(store, &terms.record)?
            && batch::batch(store, view.batch())?.phase != Phase::Open
        {
            return Ok(true);
        }
        let is_stopped = Series::of(store, &terms.record)?.is_some_and(|series| series.stopped.is_some());
        Ok(is_stopped || expires_at_ms.is_some_and(|at| at <= now))
    }
}

/// Whether the registered version of the dataset is the approved one.
fn has_current_data(store: &dyn Read, terms: &ApprovalTerms) -> Result<bool, StoreError> {
    let data = Sealed::current(store, &terms.data.name)?;
    Ok(data.is_some_and(|data| data.is_approved(&terms.data.label_map, &terms.data)))
}

/// The series whose standing consents no approval covers, with their current data and at this isolation level. They get no report
/// while the policy requires approval.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn unapproved(store: &dyn Read, level: IsolationLevel) -> Result<BTreeSet<RecordId>, StoreError> {
    let mut consents = CONSENTS.all(store)?;
    consents.retain(Consent::follows);
    for Row { request, .. } in REQUESTS.all(store)? {
        let terms = &request.terms;
        if request.state == ApprovalState::Approved
            && terms.isolation <= Some(level)
            && has_current_data(store, terms)?
        {
            consents.retain(|consent| !is_standing(terms, consent, u64::MAX));
        }
    }
    Ok(consents.iter().map(|consent| consent.series).collect())
}

/// Whether these are the terms on which a standing consent joins a window.
fn is_standing(terms: &ApprovalTerms, consent: &Consent, window: u64) -> bool {
    let choice = &consent.choice;
    terms.follows
        && consent.follows()
        && terms.record == consent.terms_of(window)
        && (&terms.data.name, terms.epsilon_max) == (&choice.dataset, choice.epsilon_max)
        && terms.data.label_map == choice.label_map
        && covers_mode(terms, consent, choice.mode)
        && consent.version_windows() <= terms.version_windows.unwrap_or(0)
        && consent.enrolment().is_none_or(|own| own.traffic == terms.traffic)
}

/// An approval of trusted mode also covers the isolated mode that replaces it when a vendor is no longer trusted.
fn covers_mode(terms: &ApprovalTerms, consent: &Consent, mode: Mode) -> bool {
    terms.mode == mode || mode == Mode::Isolated && consent.choice.basis == Some(TrustBasis::Withdrawn)
}

/// Refuses a report or a standing consent that needs an approval and has none. `dataset` is `None` while the consent is given.
pub(super) fn check(
    ctx: &Context<'_>,
    consent: &Consent,
    (view, dataset): (&TaskView, Option<&str>),
    (mode, runs_models): (Mode, bool),
) -> Checked<()> {
    let policy = &ctx.shared.policy;
    if !policy.company.requires_approval() || consent.occasion == Occasion::Preview {
        return Ok(Ok(()));
    }
    // The dataset of a feedback series is created with its consent, and compared for each window.
    let is_enrolling = dataset.is_none() && consent.enrolment().is_some();
    // A charged report keeps its version, whatever has been registered since.
    let own = contributor::kept(&ctx.view, view.batch())?;
    let own = own.filter(|own| own.waits() && dataset == Some(own.dataset.as_str()));
    let label_map = own
        .as_ref()
        .map_or(consent.label_map(), |own| &own.label_map)
        .clone();
    let data = match own.and_then(|own| own.charged_data) {
        Some(charged) => Some(charged),
        None => Sealed::current(&ctx.view, dataset.unwrap_or(&consent.choice.dataset))?,
    };
    let covers = |Row { request, .. }: &Row| {
        let terms = &request.terms;
        let has_window = match terms.follows {
            true => consent.occasion != Occasion::OneWindow && is_standing(terms, consent, view.task.window),
            false => dataset.is_some() && terms.record == view.id,
        };
        request.state == ApprovalState::Approved
            && has_window
            && covers_mode(terms, consent, mode)
            && (is_enrolling
                || data
                    .as_ref()
                    .is_some_and(|data| data.is_approved(&label_map, &terms.data)))
            && (!runs_models || terms.isolation <= Some(policy.sandbox.level()))
    };
    if REQUESTS.all(&ctx.view)?.iter().any(covers) {
        return Ok(Ok(()));
    }
    let message = "policy.toml requires approval, and none covers these terms with the current dataset and isolation level; join \
                   again to request it";
    refuse(REFUSED, message)
}

fn series_of(store: &dyn Read, record: &RecordId) -> Result<RecordId, StoreError> {
    Ok(Series::of(store, record)?.map_or(*record, |series| series.id))
}

/// The rows of the series of any record, or all rows.
fn rows(store: &dyn Read, record: Option<&RecordId>) -> Result<Vec<Row>, StoreError> {
    let mut found = Vec::new();
    for row in REQUESTS.all(store)? {
        match record {
            Some(record) if series_of(store, record)? != series_of(store, &row.request.terms.record)? => {}
            _ => found.push(row),
        }
    }
    Ok(found)
}

/// The requests for the series of any record, or all requests, newest first.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn list(
    store: &dyn Read,
    record: Option<&RecordId>,
    now: u64,
) -> Result<Vec<ApprovalRequest>, StoreError> {
    let mut found = rows(store, record)?;
    found.sort_by_key(|row| std::cmp::Reverse(row.request.requested_at_ms));
    found.iter().map(|row| row.view(store, now)).collect()
}

/// The request with this ID.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn find(store: &dyn Read, id: &str, now: u64) -> Result<Option<ApprovalRequest>, StoreError> {
    REQUESTS
        .get(store, id.as_bytes())?
        .map(|row| row.view(store, now))
        .transpose()
}
