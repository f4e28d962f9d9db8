//! Changes to the trust policy and the policy file, found by comparing them with what was logged last: `audit/trust` → the
//! trust policy as JSON, `audit/policy` → the SHA-256 of the policy file, or nothing if there is none.

use std::collections::BTreeSet;

use fieldmark_protocol::PublicKey;
use fieldmark_protocol::machine::{Column, Read, StoreError};
use fieldmark_protocol::trust::TrustPolicy;

use super::chain::{Appender, sha256};
use super::entry::{Action, Cause, Entry};

const TRUST: &[u8] = b"audit/trust";
/// In a log of version 0.5.0, the aggregators that are trusted only with their whole default committee, as JSON.
const GRANTED: &[u8] = b"audit/granted";
const POLICY: &[u8] = b"audit/policy";
/// How entries name the trust policy's `models_by`. Logs of earlier releases are searched for it.
pub(crate) const MODELS_BY: &str = "authors whose releases run in trusted mode";

/// The settings files of a data directory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Settings {
    /// The trust policy; `None` leaves the logged one as it is, as an invalid file does.
    pub trust: Option<TrustPolicy>,
    /// The bytes of the policy file; `None` if there is none.
    pub policy: Option<Vec<u8>>,
}

impl Settings {
    /// Whether the log is up to date with them.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn are_logged(&self, store: &dyn Read) -> Result<bool, StoreError> {
        let trust = logged_trust(store.get(Column::Meta, TRUST)?);
        let policy = store.get(Column::Meta, POLICY)?.unwrap_or_default();
        let is_same_trust = self.trust.as_ref().is_none_or(|now| *now == trust);
        Ok(is_same_trust && policy == policy_hash(self.policy.as_deref()).as_bytes())
    }
}

/// An unreadable value counts as empty, so that every trusted identity is logged again.
fn logged_trust(value: Option<Vec<u8>>) -> TrustPolicy {
    value
        .and_then(|json| serde_json::from_slice(&json).ok())
        .unwrap_or_default()
}

fn policy_hash(policy: Option<&[u8]>) -> String {
    policy.map(sha256).unwrap_or_default()
}

pub(crate) fn log_trust(log: &mut Appender<'_>, now: &TrustPolicy, cause: &Cause) -> Result<(), StoreError> {
    let mut before = logged_trust(log.get(TRUST)?);
    if before == *now {
        return Ok(());
    }
    if let Ok(granted) = serde_json::from_slice(&log.get(GRANTED)?.unwrap_or_default()) {
        add_default_sets(&mut before, &granted, now);
        log.set(GRANTED, Vec::new());
    }
    let lists = [
        ("trusted aggregators", &before.aggregators, &now.aggregators),
        ("trusted authors of Python models", &before.authors, &now.authors),
        (MODELS_BY, &before.models_by, &now.models_by),
        ("trusted endorsers", &before.endorsers, &now.endorsers),
    ];
    for (list, before, now) in lists {
        for (change, identities) in [("removed from", before - now), ("added to", now - before)] {
            if !identities.is_empty() {
                let entry = Entry::new(Action::Trust, format!("{change} the {list}"));
                log.append(entry.to(identities).cause(cause.clone()));
            }
        }
    }
    log_sets(log, &before, now, cause);
    // Serialising plain owned data to memory has no way to fail.
    log.set(TRUST, serde_json::to_vec(now).unwrap_or_default());
    Ok(())
}

/// States a policy of version 0.5.0 with the sets that its `granted` aggregators stood for, so that the migration logs no change.
fn add_default_sets(logged: &mut TrustPolicy, granted: &BTreeSet<PublicKey>, now: &TrustPolicy) {
    logged.only_in_sets.extend(granted & &logged.aggregators);
    let is_default = |set: &&BTreeSet<PublicKey>| set.len() > 1 && !set.is_disjoint(granted);
    logged.sets.extend(now.sets.iter().filter(is_default).cloned());
}

/// Logs the assumptions that changed, unless adding or removing an aggregator has said so.
fn log_sets(log: &mut Appender<'_>, before: &TrustPolicy, now: &TrustPolicy, cause: &Cause) {
    let (old, new) = (before.assumptions(), now.assumptions());
    let mut append = |what: &str, set: &BTreeSet<_>| {
        log.append(
            Entry::new(Action::Trust, what.to_owned())
                .to(set.clone())
                .cause(cause.clone()),
        );
    };
    for set in old
        .iter()
        .filter(|set| !new.contains(set) && set.is_subset(&now.aggregators))
    {
        append("no longer trusted with reports without further aggregators", set);
    }
    for set in new.iter().filter(|set| !old.contains(set)) {
        match set.len() {
            1 if set.is_subset(&before.aggregators) => append("now trusted in any committee", set),
            1 => {}
            _ => append("trusted together: a committee must include all of them", set),
        }
    }
}

pub(crate) fn log_policy(log: &mut Appender<'_>, policy: Option<&[u8]>) -> Result<(), StoreError> {
    let (before, hash) = (log.get(POLICY)?.unwrap_or_default(), policy_hash(policy));
    if before == hash.as_bytes() {
        return Ok(());
    }
    let change = match policy {
        None => "removed",
        Some(_) if before.is_empty() => "created",
        Some(_) => "changed",
    };
    let mut entry = Entry::new(Action::Policy, format!("policy.toml was {change}"));
    entry.fields.id = policy.map(|_| hash.clone());
    entry.fields.text = policy.map(|bytes| String::from_utf8_lossy(bytes).into_owned());
    log.append(entry.cause(Cause::File));
    log.set(POLICY, hash.into_bytes());
    Ok(())
}
