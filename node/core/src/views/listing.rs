//! Decides what a reader sees without asking for it, if its policy is `vetted_only`. Any other policy lists everything.
//!
//! Anyone can create a series for any model, even with the network's own committee and endorsers. So a window is listed only if its
//! companies are vetted and either they have produced a result, or its operator is the models' vendor or is vouched for.

use fieldmark_ledger::batch::{self, Phase};
use fieldmark_ledger::campaigns::{self, CampaignView};
use fieldmark_ledger::catalogue::{self, ResolveError};
use fieldmark_ledger::series;
use fieldmark_ledger::tasks::{self, ChallengeView, TaskView};
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::trust::TrustPolicy;

use super::board::{self, is_vouched_for};

/// Whether a window appears in overviews, lists, counts and news.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn is_listed(store: &dyn Read, policy: &TrustPolicy, view: &TaskView) -> Result<bool, StoreError> {
    if !policy.vetted_only || policy.reader == Some(view.author) || policy.joined.contains(&view.id) {
        return Ok(true);
    }
    Ok(board::unvetted(store, policy, view)?.is_none()
        && (is_by_vendor(store, view)?
            || is_vouched_for(store, policy, &view.author, view.task.closes_at_ms)?
            || has_vetted_result(store, policy, view)?))
}

/// Whether an issue or comment, written at `at_ms`, appears with a model of `vendor`. The vendor itself sees all of them.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn is_author_listed(
    store: &dyn Read,
    policy: &TrustPolicy,
    vendor: &PublicKey,
    author: &PublicKey,
    at_ms: u64,
) -> Result<bool, StoreError> {
    Ok(!policy.vetted_only
        || author == vendor
        || policy.reader == Some(*vendor)
        || is_vouched_for(store, policy, author, at_ms)?)
}

/// The name of a challenge and the operator to bind it to when the user first types it; `None` leaves it unbound.
///
/// # Errors
/// [`ResolveError`] when `text` means no challenge, or the store fails.
pub fn name_to_bind(
    store: &dyn Read,
    policy: &TrustPolicy,
    text: &str,
) -> Result<Option<(String, PublicKey)>, ResolveError> {
    // A user who names the operator has chosen it.
    if !policy.vetted_only || text.contains('/') {
        return tasks::name_to_bind(store, text);
    }
    let mut name = text.trim().to_owned();
    if tasks::unbound_namesakes(store, &name)?.is_empty() {
        let Some((name_of_id, _)) = tasks::name_to_bind(store, text)? else {
            return Ok(None);
        };
        name = name_of_id;
    }
    let operator = preferred_operator(store, policy, &tasks::unbound_namesakes(store, &name)?)?;
    Ok(operator.map(|operator| (name, operator)))
}

/// The only challenge that is called `text`, if a stranger created it for another vendor's model. Joining it by name alone is unsafe.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn strangers_challenge(
    store: &dyn Read,
    policy: &TrustPolicy,
    text: &str,
) -> Result<Option<ChallengeView>, StoreError> {
    let mut namesakes = tasks::unbound_namesakes(store, text)?;
    let is_strangers = policy.vetted_only
        && namesakes.len() == 1
        && preferred_operator(store, policy, &namesakes)?.is_none();
    Ok(namesakes.pop().filter(|_| is_strangers))
}

/// The campaign that is called `text`, if a stranger created it for another vendor's model.
///
/// # Errors
/// [`ResolveError`] when `text` means no campaign, or the store fails.
pub fn strangers_campaign(
    store: &dyn Read,
    policy: &TrustPolicy,
    text: &str,
) -> Result<Option<CampaignView>, ResolveError> {
    let view = campaigns::campaign(store, &campaigns::resolve(store, text)?)?;
    let Some(view) = view.filter(|view| policy.vetted_only && view.campaign.name() == text.trim()) else {
        return Ok(None);
    };
    let base = view.campaign.base().map(|id| catalogue::release(store, &id));
    let base = base.transpose()?.flatten();
    let is_strangers = base.is_some_and(|base| base.author != view.author)
        && !is_vouched_for(store, policy, &view.author, view.campaign.gathers_until_ms)?;
    Ok(is_strangers.then_some(view))
}

/// One of several challenges with the same name.
struct Candidate {
    view: TaskView,
    vendors: Vec<PublicKey>,
    /// Whether its operator is.
    is_vouched_for: bool,
    /// Whether any of its windows has a vetted result.
    has_result: bool,
}

/// Chooses among operators that use one name, by criteria with which unendorsed identities cannot displace anyone: the vendor whose
/// models all the others measure, or else the only operator with a vetted result. Anyone can enter a model in another operator's
/// challenge, so a vendor displaces only strangers without a vetted result, and only with a vetted task.
fn preferred_operator(
    store: &dyn Read,
    policy: &TrustPolicy,
    namesakes: &[ChallengeView],
) -> Result<Option<PublicKey>, StoreError> {
    let mut candidates = Vec::new();
    for challenge in namesakes {
        let Some(view) = tasks::task(store, &challenge.challenge.task)? else {
            continue;
        };
        if view.author == challenge.author {
            let mut has_result = false;
            for window in series::windows(store, &challenge.id)? {
                has_result = has_result || has_vetted_result(store, policy, &window.task)?;
            }
            candidates.push(Candidate {
                is_vouched_for: is_vouched_for(store, policy, &view.author, view.task.closes_at_ms)?,
                vendors: vendors(store, &view)?,
                has_result,
                view,
            });
        }
    }
    let is_alone = candidates.len() == 1;
    for Candidate { view, .. } in &candidates {
        let mut rivals = candidates.iter().filter(|other| other.view.id != view.id);
        if rivals
            .all(|rival| rival.vendors.contains(&view.author) && !rival.is_vouched_for && !rival.has_result)
            && is_by_vendor(store, view)?
            && (is_alone || board::unvetted(store, policy, view)?.is_none())
        {
            return Ok(Some(view.author));
        }
    }
    let is_proven = |one: &&Candidate| one.has_result || is_alone && one.is_vouched_for;
    let proven = Vec::from_iter(candidates.iter().filter(is_proven).map(|one| one.view.author));
    Ok(proven.first().copied().filter(|_| proven.len() == 1))
}

/// The authors of a task's releases. An external model has none.
fn vendors(store: &dyn Read, view: &TaskView) -> Result<Vec<PublicKey>, StoreError> {
    let mut vendors = Vec::new();
    for id in &view.task.statistics.releases {
        vendors.extend(catalogue::release(store, id)?.map(|release| release.author));
    }
    Ok(vendors)
}

/// Whether a task measures no release of anyone but its operator.
fn is_by_vendor(store: &dyn Read, view: &TaskView) -> Result<bool, StoreError> {
    Ok(vendors(store, view)?.iter().all(|vendor| *vendor == view.author))
}

fn has_vetted_result(store: &dyn Read, policy: &TrustPolicy, view: &TaskView) -> Result<bool, StoreError> {
    let batch = batch::batch(store, view.batch())?;
    Ok(batch.phase == Phase::Released
        && board::ranks(store, policy, view, &batch)?
        && board::unvetted(store, policy, view)?.is_none())
}

#[cfg(test)]
mod tests;
