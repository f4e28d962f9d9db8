//! A series as its inviter and its invitees see it: the current terms, and whether a node is ready to join.

use fieldmark_api::campaigns::Participant;
use fieldmark_api::challenges::Stage;
use fieldmark_api::invites::{Invitation, SeriesTerms};
use fieldmark_api::series::JoinKind;
use fieldmark_ledger::series::{self, Series, SeriesKind, Window};
use fieldmark_ledger::{batch, catalogue, identity};
use fieldmark_protocol::invite::Terms;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::{Eligibility, Task};
use fieldmark_protocol::{PublicKey, RecordId};

use super::{campaigns, consent};
use crate::aggregation::course;
use crate::registry::{lifecycle, participation};

/// A series with the task that a newcomer would join.
#[derive(Debug, Clone)]
pub struct Joinable {
    /// The series.
    pub series: Series,
    /// The Challenge record of that task, or the Campaign record.
    pub record: RecordId,
    /// The earliest unfinished window with the latest eligibility, or else the last one. Of a campaign, the first round.
    pub task: Task,
    /// A summary of its terms.
    pub terms: Terms,
    /// Whether nothing is left to join.
    pub is_over: bool,
}

impl Joinable {
    /// The series of a Challenge or Campaign record; `None` until its records are here.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn of(store: &dyn Read, record: &RecordId, now_ms: u64) -> Result<Option<Self>, StoreError> {
        let Some(series) = Series::of(store, record)? else {
            return Ok(None);
        };
        let Some(view) = fieldmark_ledger::campaigns::campaign(store, &series.id)? else {
            return Self::of_windows(store, &series::windows(store, record)?, now_ms);
        };
        let campaign = &view.campaign;
        let total = campaigns::Cost::of(campaign)
            .map_or(f64::INFINITY, |cost| campaigns::epsilon(campaign, cost.total()));
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "positive, and the cast saturates"
        )]
        let epsilon_micro = (total * 1e6).round() as u64;
        let stage = course::progress(store, &view)?.stage;
        Ok(Some(Self {
            series,
            record: view.id,
            task: campaign.round.clone(),
            terms: Terms {
                epsilon_micro,
                closes_at_ms: campaign.gathers_until_ms,
                ..terms(&campaign.round)
            },
            is_over: matches!(stage, course::Stage::Finished | course::Stage::Stopped),
        }))
    }

    fn of_windows(store: &dyn Read, windows: &[Window], now_ms: u64) -> Result<Option<Self>, StoreError> {
        let scheduled = || {
            windows
                .iter()
                .rev()
                .filter(|window| !window.task.task.is_unscheduled())
        };
        let Some(last) = scheduled().next() else {
            return Ok(None);
        };
        let mut unfinished = None;
        for window in scheduled() {
            let task = &window.task.task;
            if task.eligibility != last.task.task.eligibility || task.closes_at_ms <= now_ms {
                break;
            }
            let phase = batch::batch(store, window.task.batch())?.phase;
            if matches!(
                lifecycle::stage(task, phase, now_ms),
                Stage::Registered | Stage::Open
            ) {
                unfinished = Some(window);
            }
        }
        let Window { challenge, task } = unfinished.unwrap_or(last);
        let terms = terms(&task.task);
        let has_more = terms.closes_at_ms > task.task.closes_at_ms.max(now_ms);
        Ok(Series::of(store, &challenge.id)?.map(|series| Self {
            is_over: series.stopped.is_some() || unfinished.is_none() && !has_more,
            series,
            record: challenge.id,
            task: task.task.clone(),
            terms,
        }))
    }

    /// Whether an identity is eligible, as far as this node knows.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn admits(&self, store: &dyn Read, identity: &PublicKey) -> Result<bool, StoreError> {
        Ok(participation::eligible(store, (&self.record, &self.task), identity)? == Some(true))
    }

    /// Whether the committee's certificates and the models' releases are here.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn is_synced(&self, store: &dyn Read) -> Result<bool, StoreError> {
        let mut is_synced = true;
        for seat in &self.task.committee {
            is_synced &= identity::certificate(store, &seat.node_key)?.is_some();
        }
        let releases = match fieldmark_ledger::campaigns::campaign(store, &self.record)? {
            Some(view) => Vec::from_iter(view.campaign.base()),
            None => self.task.statistics.releases.clone(),
        };
        for release in &releases {
            is_synced &= catalogue::release(store, release)?.is_some();
        }
        Ok(is_synced)
    }
}

fn terms(task: &Task) -> Terms {
    Terms {
        epsilon_micro: task.privacy.epsilon_micro,
        delta_pico: task.privacy.delta_pico,
        per_person: task.statistics.extra.per_person,
        closes_at_ms: task.series_closes_at_ms(),
        is_feedback: JoinKind::of(task) == JoinKind::Feedback,
    }
}

/// Terms as the API states them.
#[must_use]
pub fn describe(terms: &Terms, is_campaign: bool) -> SeriesTerms {
    let kind = match (is_campaign, terms.is_feedback) {
        (true, _) => JoinKind::Campaign,
        (_, true) => JoinKind::Feedback,
        _ => JoinKind::Challenge,
    };
    SeriesTerms {
        kind,
        epsilon: terms.epsilon_micro as f64 / 1e6,
        delta: terms.delta_pico as f64 / 1e12,
        unit: fieldmark_api::per_person::unit(terms.per_person).to_owned(),
        closes_at_ms: terms.closes_at_ms,
    }
}

/// Other operators' series that `own` may join and has not joined. One that is open to anyone counts only if `invited` has one of its
/// records.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn open(
    store: &dyn Read,
    own: &PublicKey,
    invited: &[RecordId],
    now_ms: u64,
) -> Result<Vec<Invitation>, StoreError> {
    let (mut all, mut invited_series, mut found) = (Vec::new(), Vec::new(), Vec::new());
    for windows in series::all(store)? {
        all.extend(Joinable::of_windows(store, &windows, now_ms)?);
    }
    for view in fieldmark_ledger::campaigns::campaigns(store)? {
        all.extend(Joinable::of(store, &view.id, now_ms)?);
    }
    for record in invited {
        invited_series.extend(Series::of(store, record)?.map(|series| series.id));
    }
    all.retain(|one| !one.is_over && one.series.operator != *own);
    all.retain(|one| one.task.eligibility != Eligibility::Open || invited_series.contains(&one.series.id));
    let consents = consent::CONSENTS.all(store)?;
    let named = |identity| identity::name(store, &identity).map(|name| Participant { identity, name });
    for one in all {
        let task = fieldmark_ledger::tasks::challenge(store, &one.record)?.map(|view| view.challenge.task);
        let is_joined = consents.iter().any(|given| {
            given.series == one.series.id && given.follows() || task.is_some_and(|id| given.is_joined(&id))
        });
        if !is_joined && one.admits(store, own)? {
            let committee = one.task.committee.iter().map(|seat| named(seat.identity));
            found.push(Invitation {
                series: one.series.id,
                record: one.record,
                operator: named(one.series.operator)?,
                committee: committee.collect::<Result<_, _>>()?,
                terms: describe(&one.terms, one.series.kind == SeriesKind::Campaign),
                name: one.series.name,
            });
        }
    }
    found.sort_by_key(|one| one.terms.closes_at_ms);
    Ok(found)
}
