//! Explains why trust in a network's default committee does not cover another committee. [`TrustPolicy::relied_on`] decides that.

use std::collections::BTreeSet;

use fieldmark_api::marketplace::fingerprinted;
use fieldmark_ledger::identity;
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::Task;
use fieldmark_protocol::trust::{TrustPolicy, identities};

const TOGETHER: &str = "your trust policy covers the network's default aggregators only together";
const OTHERWISE: &str = "the report is private only if one of this committee's own aggregators is honest";

/// Why a contributor's defaults do not cover a task's committee. `None` if it is covered, or if defaults have no bearing on it.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn gap(store: &dyn Read, trust: &TrustPolicy, task: &Task) -> Result<Option<String>, StoreError> {
    if trust.defaults.granted.is_empty() || trust.protects(task) {
        return Ok(None);
    }
    let committee = identities(task);
    let mut removed = trust.guarantors(&committee);
    removed.extend(trust.defaults.committees.first().into_iter().flatten());
    removed.retain(|key| !trust.aggregators.contains(key));
    if !removed.is_empty() {
        let removed = labels(store, &removed)?;
        return Ok(Some(format!(
            "{TOGETHER}, and no longer includes {removed}, so {OTHERWISE}"
        )));
    }
    let missing = labels(store, &trust.defaults.missing(&committee))?;
    Ok(Some(format!(
        "{TOGETHER}, and this committee lacks {missing}. Ask the operator to use the whole default committee. Without it, {OTHERWISE}"
    )))
}

/// A warning for the operator of a task whose committee lacks a default aggregator. The operator's own trust does not matter.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn for_operator(
    store: &dyn Read,
    trust: &TrustPolicy,
    task: &Task,
) -> Result<Option<String>, StoreError> {
    let missing = trust.defaults.missing(&identities(task));
    if missing.is_empty() {
        return Ok(None);
    }
    Ok(Some(format!(
        "the committee lacks {} of the network's default committee, so companies that rely on the defaults will refuse to join. \
         Include every default aggregator, or ask each company to trust one of yours",
        labels(store, &missing)?
    )))
}

fn labels(store: &dyn Read, keys: &BTreeSet<PublicKey>) -> Result<String, StoreError> {
    let mut labels = Vec::new();
    for key in keys {
        labels.push(fingerprinted(identity::name(store, key)?.as_deref(), key));
    }
    Ok(labels.join(" and "))
}
