//! Consents and their skipped windows, as the API returns them.

use fieldmark_api::challenges::{SkippedWindow, StandingConsent};
use fieldmark_api::consents::ConsentRow;
use fieldmark_fl::privacy::Rho;
use fieldmark_ledger::tasks;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::machine::{Read, StoreError};

use super::{CONSENTS, Consent, Scope, Tracked, of_series, of_task};
use crate::aggregation::committee::{CertifiedCommittee, KeyError};

impl Consent {
    /// Why a series that this node follows cannot continue with the committee of its latest window.
    pub(super) fn blocked(&self, store: &dyn Read) -> Result<Option<String>, StoreError> {
        if let Some(latest) = self.windows.last().filter(|_| self.follows())
            && let Some(view) = tasks::task(store, &latest.task)?
            && let Some(error) = CertifiedCommittee::check(store, &view.task)?
                .err()
                .filter(KeyError::is_permanent)
            && !self.is_over(store)?
        {
            return Ok(Some(format!("'{}' gets no more reports: {error}", self.name)));
        }
        Ok(None)
    }

    fn skipped(&self) -> Vec<SkippedWindow> {
        let skipped = |window: &Tracked| {
            let (name, reason) = (window.name.clone(), window.skipped.clone()?);
            Some(SkippedWindow { name, reason })
        };
        self.windows.iter().filter_map(skipped).collect()
    }
}

/// Why this node sent no report to a window, if it decided so.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn skipped(store: &dyn Read, batch: BatchId) -> Result<Option<String>, StoreError> {
    Ok(of_task(store, &batch.task)?.and_then(|consent| consent.tracked(&batch.task)?.skipped.clone()))
}

/// Every consent in force, by name. A single join that ended without a report is omitted.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn list(store: &dyn Read) -> Result<Vec<ConsentRow>, StoreError> {
    let mut rows = Vec::new();
    for consent in CONSENTS.all(store)?.into_iter().filter(|one| !one.is_ended) {
        let (spent, joined) = consent.spent(store)?;
        let kind = match consent.choice.scope {
            Scope::Single if joined.is_empty() => continue,
            Scope::Single | Scope::Challenge(_) => "challenge",
            Scope::Feedback(_) => "feedback",
            Scope::Campaign => "campaign",
        };
        let (follows, mut skipped) = (consent.follows() && !consent.is_over(store)?, consent.skipped());
        // The owner can still accept the new terms of a window that is not due yet.
        for window in consent
            .windows
            .iter()
            .filter(|one| follows && one.due_at_ms.is_some())
        {
            if let Some(view) = tasks::task(store, &window.task)?
                && let Some(reason) = consent.objection(store, &view)?
            {
                let name = window.name.clone();
                skipped.push(SkippedWindow { name, reason });
            }
        }
        rows.push(ConsentRow {
            series: consent.series,
            kind: kind.to_owned(),
            operator: consent.operator,
            mode: consent.choice.mode,
            follows,
            budget: consent.choice.epsilon_max,
            epsilon_spent: consent.epsilon(spent),
            windows_joined: joined.len() as u64,
            skipped,
            blocked: consent.blocked(store)?,
            name: consent.name,
            dataset: consent.choice.dataset,
        });
    }
    rows.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(rows)
}

/// This node's standing consent to the series of a challenge.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn standing(store: &dyn Read, challenge: &RecordId) -> Result<Option<StandingConsent>, StoreError> {
    let Some(consent) = of_series(store, challenge)?.into_iter().find(Consent::follows) else {
        return Ok(None);
    };
    let (Scope::Challenge(agreed), Some(epsilon_max)) = (&consent.choice.scope, consent.choice.epsilon_max)
    else {
        return Ok(None);
    };
    let (spent, joined) = consent.spent(store)?;
    let each = consent.tracked(&consent.terms).map_or(0, |one| one.rho.units());
    let left = consent.limit().unwrap_or(Rho::ZERO).saturating_sub(spent);
    Ok(Some(StandingConsent {
        challenge: *agreed,
        dataset: consent.choice.dataset.clone(),
        epsilon_max,
        delta: consent.delta,
        epsilon_spent: consent.epsilon(spent),
        windows_joined: joined.len() as u64,
        windows_left: left.units().checked_div(each).unwrap_or(0),
        skipped: consent.skipped(),
    }))
}
