//! Explains why the sets of a trust policy do not cover a committee. [`TrustPolicy::covering`] decides that.

use std::collections::BTreeSet;

use fieldmark_api::marketplace::fingerprinted;
use fieldmark_ledger::identity;
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::Task;
use fieldmark_protocol::trust::{TrustPolicy, identities};

const OTHERWISE: &str = "the report is private only if one of this committee's own aggregators is honest";

/// Why a task's committee is not covered, although the policy names some of its members. `None` if it is covered, or has none of them.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn gap(store: &dyn Read, trust: &TrustPolicy, task: &Task) -> Result<Option<String>, StoreError> {
    let committee = identities(task);
    let known = &committee & &trust.aggregators;
    if known.is_empty() || trust.protects(task) {
        return Ok(None);
    }
    let related = trust
        .assumptions()
        .into_iter()
        .filter(|set| !set.is_disjoint(&known));
    let Some(nearest) = related.min_by_key(|set| set.difference(&committee).count()) else {
        return Ok(Some(format!(
            "your trust policy covered {} only together with an aggregator that it no longer includes, so {OTHERWISE}",
            labels(store, &known)?
        )));
    };
    Ok(Some(format!(
        "your trust policy covers {} only together, and this committee lacks {}. Ask the operator to use all of them. Otherwise, {OTHERWISE}",
        labels(store, &nearest)?,
        labels(store, &(&nearest - &committee))?
    )))
}

/// A warning for the operator of a task whose committee lacks one of the network's default aggregators.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn for_operator(
    store: &dyn Read,
    defaults: &BTreeSet<PublicKey>,
    task: &Task,
) -> Result<Option<String>, StoreError> {
    let missing = defaults - &identities(task);
    if missing.is_empty() {
        return Ok(None);
    }
    Ok(Some(format!(
        "the committee lacks {} of the network's default committee, so companies that rely on the defaults will refuse to join. \
         Include every default aggregator, or ask each company to trust your committee",
        labels(store, &missing)?
    )))
}

/// Names with their fingerprints.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn labels(store: &dyn Read, keys: &BTreeSet<PublicKey>) -> Result<String, StoreError> {
    let mut labels = Vec::new();
    for key in keys {
        labels.push(fingerprinted(identity::name(store, key)?.as_deref(), key));
    }
    Ok(labels.join(" and "))
}
