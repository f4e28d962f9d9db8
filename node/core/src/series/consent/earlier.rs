//! What the owner chose when last joining a series. Joining again changes only what the owner names.

use fieldmark_api::consents::JoinChoice;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::{Read, StoreError};

use super::{Consent, Scope, of_series};

/// The owner's latest choice for a whole series.
#[derive(Debug, Clone, PartialEq)]
pub struct EarlierChoice {
    pub choice: JoinChoice,
    /// False once the owner has left. Its limits then still hold for a new join, which chooses its data and mode afresh.
    pub is_in_force: bool,
    /// Whether the owner accepted that anyone may report.
    pub open: bool,
    /// Whether the owner stated the label map.
    pub label_map_stated: bool,
    /// Whether an earlier release stored it, and it is paused until the owner joins again.
    pub awaits_confirmation: bool,
}

/// That choice for the series of any record, if there is one.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn earlier_choice(store: &dyn Read, record: &RecordId) -> Result<Option<EarlierChoice>, StoreError> {
    let mut consents = of_series(store, record)?;
    consents.retain(|one| one.choice.scope != Scope::Single);
    let latest = consents.into_iter().max_by_key(Consent::follows);
    let confirmation = latest.as_ref().map(|consent| consent.confirmation(store));
    let awaits_confirmation = confirmation.transpose()?.flatten().is_some();
    Ok(latest.map(|consent| {
        let (is_in_force, choice) = (consent.follows(), consent.choice);
        let (dataset, traffic, version_windows) = match choice.scope {
            Scope::Feedback(enrolment) => (None, enrolment.traffic, None),
            Scope::Dataset { version_windows, .. } => {
                (Some(choice.dataset), Vec::new(), Some(version_windows))
            }
            _ => (Some(choice.dataset), Vec::new(), None),
        };
        let stated = JoinChoice {
            dataset,
            traffic,
            mode: choice.mode,
            trust_basis: choice.basis,
            budget: choice.epsilon_max,
            version_windows,
            label_map: choice.label_map,
        };
        EarlierChoice {
            choice: stated,
            is_in_force,
            open: choice.open,
            label_map_stated: choice.label_map_stated,
            awaits_confirmation,
        }
    }))
}
