//! Decides whether anyone could have stuffed a result. Search, leaderboards, trends and news all ask [`unvetted`].
//!
//! Identities cost nothing, so a closed task is only as good as whoever decides who may report. An endorsement makes an identity one
//! company; it does not let that company vouch for others.

use std::collections::BTreeSet;

use fieldmark_api::boards::Unvetted;
use fieldmark_ledger::endorsement::{self, Standing};
use fieldmark_ledger::tasks::TaskView;
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::{CONTRIBUTOR_ROLE, Eligibility};
use fieldmark_protocol::trust::TrustPolicy;

use crate::kernel::roster;

/// Why a reader with this policy cannot rule out that one party sent every report to a task; `None` if it can.
///
/// The reader relies on itself, its aggregators and endorsers, and the members of its private network.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn unvetted(
    store: &dyn Read,
    policy: &TrustPolicy,
    view: &TaskView,
) -> Result<Option<Unvetted>, StoreError> {
    let trusted = trusted(policy);
    let is_trusted = |key: &PublicKey| -> Result<bool, StoreError> {
        Ok(trusted.contains(key) || roster::is_member(store, key)? == Some(true))
    };
    let is_admitted = |key: &PublicKey| is_vouched_for(store, policy, key, view.task.closes_at_ms);
    Ok(match &view.task.eligibility {
        Eligibility::Members => None,
        // The reader chose the endorsers of its own tasks, as it chose their committees.
        Eligibility::EndorsedBy(_) if policy.reader == Some(view.author) => None,
        Eligibility::EndorsedBy(endorsers) => (!all(endorsers, is_trusted)?).then_some(Unvetted::Endorser),
        Eligibility::List(_) | Eligibility::Invited(_) if is_trusted(&view.author)? => None,
        Eligibility::List(listed) => (!all(listed, is_admitted)?).then_some(Unvetted::Operator),
        Eligibility::Invited(_) => Some(Unvetted::Operator),
        _ => Some(Unvetted::Open),
    })
}

/// Whether the reader relies on an identity, or on someone who endorses it as a company until `until_ms`.
pub(crate) fn is_vouched_for(
    store: &dyn Read,
    policy: &TrustPolicy,
    key: &PublicKey,
    until_ms: u64,
) -> Result<bool, StoreError> {
    let trusted = trusted(policy);
    Ok(trusted.contains(key)
        || roster::is_member(store, key)? == Some(true)
        || endorsement::standing(store, &trusted, key, CONTRIBUTOR_ROLE, until_ms)? == Standing::Endorsed)
}

fn trusted(policy: &TrustPolicy) -> BTreeSet<PublicKey> {
    let named = policy.aggregators.iter().chain(&policy.endorsers);
    named.chain(&policy.reader).copied().collect()
}

fn all(
    keys: &BTreeSet<PublicKey>,
    holds: impl Fn(&PublicKey) -> Result<bool, StoreError>,
) -> Result<bool, StoreError> {
    for key in keys {
        if !holds(key)? {
            return Ok(false);
        }
    }
    Ok(true)
}

#[cfg(test)]
mod tests;
