//! Trust policies: which aggregators a contributor or reader accepts, and whose Python models a contributor runs on private records.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::id::ContentHash;
use crate::task::Task;
use crate::{PublicKey, RecordId};

/// Most identities a policy names.
pub const TRUSTED_MAX: usize = 1024;

/// Which identities someone trusts as aggregators.
///
/// A contributor takes part when the committee has an aggregator that the owner chose, or a whole default committee: one honest
/// aggregator keeps a report private. A reader accepts a board when all are named: every aggregator can shift a result.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct TrustPolicy {
    /// Identities accepted as aggregators.
    #[serde(default)]
    pub aggregators: BTreeSet<PublicKey>,
    /// Vendors whose Python models may run on private records, although nobody can check what state such a model keeps. It does
    /// not affect how leaderboards are computed.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub authors: BTreeSet<PublicKey>,
    /// Vendors whose releases run in trusted mode without `--trust-models`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub models_by: BTreeSet<PublicKey>,
    /// Identities whose endorsement of a company the reader accepts. It does not affect how leaderboards are computed.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub endorsers: BTreeSet<PublicKey>,
    /// Whether lists, overviews and news leave out what unendorsed identities could have produced. Joining a public network with
    /// endorsers sets it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub vetted_only: bool,
    /// The tasks that the reader has joined, which `vetted_only` does not hide. It is private, and is not stored or hashed.
    #[serde(skip)]
    pub joined: BTreeSet<RecordId>,
    /// The reader's own identity, whose challenges have the committees that it chose. It is not stored or hashed.
    #[serde(skip)]
    pub reader: Option<PublicKey>,
    /// The trust that a network's defaults gave. It is stored with them, and is not hashed.
    #[serde(skip)]
    pub defaults: DefaultTrust,
}

/// What adopting a network's defaults assumes: that one member of the default committee is honest, without saying which.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DefaultTrust {
    /// The aggregators that the policy names only because defaults did. None of them protects a report by itself.
    pub granted: BTreeSet<PublicKey>,
    /// The default committees that this node has adopted, the current one first.
    pub committees: Vec<BTreeSet<PublicKey>>,
}

impl DefaultTrust {
    /// The members of the current default committee that a committee lacks.
    #[must_use]
    pub fn missing(&self, committee: &BTreeSet<PublicKey>) -> BTreeSet<PublicKey> {
        let current = self.committees.first();
        current.map(|all| all - committee).unwrap_or_default()
    }
}

/// The identities of a task's committee.
#[must_use]
pub fn identities(task: &Task) -> BTreeSet<PublicKey> {
    task.committee.iter().map(|seat| seat.identity).collect()
}

impl TrustPolicy {
    /// The aggregators of a task that a contributor relies on: by the owner's assumptions, at least one of them is honest.
    #[must_use]
    pub fn trusted<'t>(&self, task: &'t Task) -> Vec<&'t PublicKey> {
        let relied_on = self.relied_on(&identities(task));
        let committee = task.committee.iter().map(|seat| &seat.identity);
        committee.filter(|key| relied_on.contains(key)).collect()
    }

    /// The same for any committee: the members that the owner chose, and each default committee that it contains. A default committee
    /// counts only while all its members are trusted, because the one that was removed may have been the honest one.
    #[must_use]
    pub fn relied_on(&self, committee: &BTreeSet<PublicKey>) -> BTreeSet<PublicKey> {
        self.guarantors(&(committee & &self.aggregators))
    }

    /// As [`Self::relied_on`], but also with default committees that have lost a member's trust since they were adopted. A report that
    /// was sent earlier may rest on them.
    #[must_use]
    pub fn guarantors(&self, committee: &BTreeSet<PublicKey>) -> BTreeSet<PublicKey> {
        let mut found = &(committee & &self.aggregators) - &self.defaults.granted;
        let adopted = self.defaults.committees.iter();
        found.extend(adopted.filter(|whole| whole.is_subset(committee)).flatten());
        found
    }

    /// The part of this policy that its file and the audit log hold.
    #[must_use]
    pub fn without_defaults(&self) -> Self {
        Self {
            defaults: DefaultTrust::default(),
            ..self.clone()
        }
    }

    /// Whether a contributor with this policy may send a report to the task's committee.
    #[must_use]
    pub fn protects(&self, task: &Task) -> bool {
        !self.trusted(task).is_empty()
    }

    /// Whether this policy selects trusted mode for a task of this operator, whose releases have these authors. A prompt runs with
    /// the models, so its operator must be trusted too. External models and supplied scores always need an explicit choice.
    #[must_use]
    pub fn trusts_models(&self, task: &Task, operator: &PublicKey, authors: &[Option<PublicKey>]) -> bool {
        let extra = &task.statistics.extra;
        let is_trusted = |author: &Option<PublicKey>| author.is_some_and(|key| self.models_by.contains(&key));
        task.training.is_none()
            && extra.external.is_empty()
            && extra.supplied.is_none()
            && authors.iter().all(is_trusted)
            && (extra.prompt.is_none() || self.models_by.contains(operator))
    }

    /// This policy as its owner reads results with it.
    #[must_use]
    pub fn for_reader(self, identity: PublicKey) -> Self {
        let reader = Some(identity);
        Self { reader, ..self }
    }

    /// This policy for a reader who asks to see unvetted results too.
    #[must_use]
    pub fn including_unvetted(self) -> Self {
        Self {
            vetted_only: false,
            ..self
        }
    }

    /// The aggregators of an operator's task that a reader with this policy does not accept.
    #[must_use]
    pub fn strangers(&self, task: &Task, operator: &PublicKey) -> Vec<PublicKey> {
        let committee = task.committee.iter().map(|seat| seat.identity);
        let is_own = self.reader == Some(*operator);
        committee
            .filter(|key| !is_own && !self.aggregators.contains(key))
            .collect()
    }

    /// Hash of the policy, part of a board's checkpoint.
    #[must_use]
    pub fn hash(&self) -> ContentHash {
        let mut hasher = blake3::Hasher::new();
        hasher.update(b"fieldmark/v1/trust-policy\0");
        for key in &self.aggregators {
            hasher.update(key.as_bytes());
        }
        ContentHash::new(*hasher.finalize().as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(digits: &[u8]) -> BTreeSet<PublicKey> {
        digits.iter().map(|digit| PublicKey::new([*digit; 32])).collect()
    }

    /// Tries every policy, committee and set of honest aggregators over four identities.
    #[test]
    fn whenever_the_owners_assumptions_hold_a_covered_committee_has_an_honest_member() {
        let subset = |bits: u8| keys(&Vec::from_iter((0..4).filter(|at| (bits >> at) & 1 == 1)));
        let subsets = Vec::from_iter((0..16).map(subset));
        for default in subsets.iter().filter(|members| members.len() >= 2) {
            for chosen in &subsets {
                let policy = TrustPolicy {
                    aggregators: default | chosen,
                    defaults: DefaultTrust {
                        granted: default - chosen,
                        committees: vec![default.clone()],
                    },
                    ..TrustPolicy::default()
                };
                let is_possible =
                    |honest: &&BTreeSet<PublicKey>| chosen.is_subset(honest) && !default.is_disjoint(honest);
                for committee in &subsets {
                    let relied_on = policy.relied_on(committee);
                    let mut worlds = subsets.iter().filter(is_possible);
                    let is_safe = worlds.clone().all(|honest| !honest.is_disjoint(committee));
                    assert_eq!(!relied_on.is_empty(), is_safe, "{policy:?} {committee:?}");
                    assert!(!is_safe || worlds.all(|honest| !honest.is_disjoint(&relied_on)));
                }
            }
        }
    }

    #[test]
    fn an_earlier_default_committee_is_covered_while_all_its_members_are_trusted() {
        let mut policy = TrustPolicy {
            aggregators: keys(&[1, 2, 3]),
            defaults: DefaultTrust {
                granted: keys(&[1, 2, 3]),
                committees: vec![keys(&[1, 2, 3]), keys(&[1, 2])],
            },
            ..TrustPolicy::default()
        };
        assert_eq!(policy.relied_on(&keys(&[1, 2, 9])), keys(&[1, 2]));
        assert_eq!(policy.relied_on(&keys(&[1, 3])), keys(&[]));
        assert_eq!(policy.defaults.missing(&keys(&[1, 3])), keys(&[2]));
        policy.aggregators = keys(&[1, 3]);
        assert_eq!(policy.relied_on(&keys(&[1, 2, 3])), keys(&[]));
        assert_eq!(policy.guarantors(&keys(&[1, 2])), keys(&[1, 2]));
    }
}
