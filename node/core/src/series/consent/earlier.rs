//! What the owner chose when last joining a series. Joining again changes only what the owner names.

use fieldmark_api::consents::{JoinChoice, TrustBasis};
use fieldmark_api::feedback::EnrolRelease;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::{Read, StoreError};

use super::{Consent, Scope, of_series};

/// The owner's latest choice for a whole series.
#[derive(Debug, Clone, PartialEq)]
pub struct EarlierChoice {
    pub choice: JoinChoice,
    /// False once the owner has left. Its limits then still hold for a new join, which chooses its data and mode afresh.
    pub is_in_force: bool,
}

impl EarlierChoice {
    /// Fills in what a repeated join of a feedback series leaves out. Only an option for requests moves it from a dataset to requests.
    pub fn complete(&self, asked: &mut EnrolRelease) {
        let earlier = &self.choice;
        if self.is_in_force && asked.dataset.is_none() && !asked.is_about_requests() {
            asked.dataset.clone_from(&earlier.dataset);
        }
        match (&earlier.dataset, &asked.dataset) {
            (Some(_), Some(_)) => {
                asked.epsilon = asked.epsilon.or(earlier.budget);
                asked.version_windows = asked.version_windows.or(earlier.version_windows);
            }
            (None, None) if self.is_in_force => {
                // Trust in the vendors is found again, so that it still ends with them.
                let is_chosen = earlier.trust_basis != Some(TrustBasis::Vendors);
                asked.mode = asked.mode.or(is_chosen.then_some(earlier.mode));
                if asked.traffic.is_empty() {
                    asked.traffic.clone_from(&earlier.traffic);
                }
            }
            _ => {}
        }
    }
}

/// That choice for the series of any record, if there is one.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn earlier_choice(store: &dyn Read, record: &RecordId) -> Result<Option<EarlierChoice>, StoreError> {
    let mut consents = of_series(store, record)?;
    consents.retain(|one| one.choice.scope != Scope::Single);
    Ok(consents.into_iter().max_by_key(Consent::follows).map(|consent| {
        let (is_in_force, choice) = (consent.follows(), consent.choice);
        let (dataset, traffic, version_windows) = match choice.scope {
            Scope::Feedback(enrolment) => (None, enrolment.traffic, None),
            Scope::Dataset { version_windows, .. } => {
                (Some(choice.dataset), Vec::new(), Some(version_windows))
            }
            _ => (Some(choice.dataset), Vec::new(), None),
        };
        let choice = JoinChoice {
            dataset,
            traffic,
            mode: choice.mode,
            trust_basis: choice.basis,
            budget: choice.epsilon_max,
            version_windows,
            label_map: choice.label_map,
        };
        EarlierChoice { choice, is_in_force }
    }))
}
