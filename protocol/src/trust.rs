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
/// For privacy, the owner assumes that each of some sets of aggregators has an honest member. A contributor takes part when the
/// committee contains one of them: one honest aggregator keeps a report private. A reader accepts a board when all are named: every aggregator can shift a result.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct TrustPolicy {
    /// Identities accepted as aggregators.
    #[serde(default)]
    pub aggregators: BTreeSet<PublicKey>,
    /// Sets of those aggregators, each assumed to have at least one honest member.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sets: Vec<BTreeSet<PublicKey>>,
    /// The aggregators that protect a report only as `sets` states. The others are unconfirmed, and count as one further set.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub only_in_sets: BTreeSet<PublicKey>,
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

    /// The same for any committee: the members of the sets that it contains.
    #[must_use]
    pub fn relied_on(&self, committee: &BTreeSet<PublicKey>) -> BTreeSet<PublicKey> {
        self.covering(committee).into_iter().flatten().collect()
    }

    /// The assumptions that each imply an honest member of a committee. Without any, the committee is not covered.
    #[must_use]
    pub fn covering(&self, committee: &BTreeSet<PublicKey>) -> Vec<BTreeSet<PublicKey>> {
        let mut sets = self.assumptions();
        sets.retain(|set| set.is_subset(committee));
        sets
    }

    /// Every set that is assumed to have an honest member. A set counts only while all its members are trusted, because the one
    /// that was removed may have been the honest one.
    #[must_use]
    pub fn assumptions(&self) -> Vec<BTreeSet<PublicKey>> {
        let is_valid = |set: &&BTreeSet<PublicKey>| !set.is_empty() && set.is_subset(&self.aggregators);
        let unconfirmed = self.unconfirmed();
        let all = self.sets.iter().chain([&unconfirmed]).filter(is_valid);
        BTreeSet::from_iter(all.cloned()).into_iter().collect()
    }

    /// The aggregators that are assumed to be honest by themselves.
    #[must_use]
    pub fn singles(&self) -> BTreeSet<PublicKey> {
        let sets = self.assumptions().into_iter();
        sets.filter(|set| set.len() == 1).flatten().collect()
    }

    /// The aggregators that an earlier version or an editor listed without a set. Their owner may have meant only that one of them is
    /// honest, so they count as one set.
    #[must_use]
    pub fn unconfirmed(&self) -> BTreeSet<PublicKey> {
        &self.aggregators - &self.only_in_sets
    }

    /// Assumes that one of these aggregators is honest, and accepts the results of all. Every way of trusting an aggregator ends here.
    pub fn add_set(&mut self, members: BTreeSet<PublicKey>) {
        // A set that has lost a member must not return with that member.
        self.sets.retain(|set| set.is_subset(&self.aggregators));
        self.only_in_sets.extend(&members - &self.aggregators);
        self.aggregators.extend(&members);
        if !members.is_empty() && !self.sets.contains(&members) {
            self.sets.push(members);
        }
    }

    /// Adds a set that the owner names. Its members are no longer unconfirmed, nor trusted by themselves unless it has only one.
    pub fn regroup(&mut self, members: BTreeSet<PublicKey>) {
        if !members.is_disjoint(&self.unconfirmed()) {
            self.confirm();
        }
        self.sets
            .retain(|set| set.len() > 1 || *set == members || !set.is_subset(&members));
        self.add_set(members);
    }

    /// Whether a set is one aggregator that is trusted, but not by itself. Adding it would only undo the protection of its sets.
    #[must_use]
    pub fn singles_out(&self, members: &BTreeSet<PublicKey>) -> bool {
        members.len() == 1 && members.is_subset(&(&self.aggregators - &self.singles()))
    }

    /// Stores the unconfirmed aggregators as the set that they count as. Taking one out instead would leave a smaller set, which
    /// covers more committees.
    fn confirm(&mut self) {
        let members = self.unconfirmed();
        self.only_in_sets.extend(&members);
        self.add_set(members);
    }

    /// Stops trusting an aggregator, and withdraws every set that it is in. Returns whether it was trusted.
    pub fn remove(&mut self, aggregator: &PublicKey) -> bool {
        if self.unconfirmed().contains(aggregator) {
            self.confirm();
        }
        self.sets.retain(|set| !set.contains(aggregator));
        self.only_in_sets.remove(aggregator);
        self.aggregators.remove(aggregator)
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

    /// Tries every pair of sets, committee and set of honest aggregators over four identities.
    #[test]
    fn a_committee_is_covered_exactly_if_the_owners_assumptions_imply_an_honest_member() {
        let subset = |bits: u8| keys(&Vec::from_iter((0..4).filter(|at| (bits >> at) & 1 == 1)));
        let subsets = Vec::from_iter((0..16).map(subset));
        for (first, second) in (1..16).flat_map(|one| (1..16).map(move |other| (subset(one), subset(other))))
        {
            let mut policy = TrustPolicy::default();
            policy.add_set(first.clone());
            policy.add_set(second.clone());
            let is_possible =
                |honest: &&BTreeSet<PublicKey>| !first.is_disjoint(honest) && !second.is_disjoint(honest);
            for committee in &subsets {
                let relied_on = policy.relied_on(committee);
                let mut worlds = subsets.iter().filter(is_possible);
                let is_safe = worlds.clone().all(|honest| !honest.is_disjoint(committee));
                assert_eq!(!relied_on.is_empty(), is_safe, "{policy:?} {committee:?}");
                assert!(!is_safe || worlds.all(|honest| !honest.is_disjoint(&relied_on)));
            }
        }
    }

    #[test]
    fn removing_a_member_withdraws_its_sets_for_good() {
        let mut policy = TrustPolicy::default();
        policy.add_set(keys(&[1, 2]));
        assert_eq!(policy.relied_on(&keys(&[1, 2, 9])), keys(&[1, 2]));
        assert!(policy.remove(&PublicKey::new([2; 32])));
        assert_eq!((&policy.aggregators, policy.assumptions()), (&keys(&[1]), vec![]));
        policy.add_set(keys(&[2, 3]));
        assert_eq!(policy.assumptions(), [keys(&[2, 3])]);
    }

    /// A policy as versions before 0.6.0 stored it.
    fn stored(digits: &[u8]) -> TrustPolicy {
        TrustPolicy {
            aggregators: keys(digits),
            ..TrustPolicy::default()
        }
    }

    #[test]
    fn unconfirmed_keys_count_as_one_set_until_the_owner_regroups_them() {
        let mut policy = stored(&[1, 2, 3]);
        assert_eq!(policy.assumptions(), [keys(&[1, 2, 3])]);
        policy.add_set(keys(&[1, 4]));
        assert_eq!(policy.unconfirmed(), keys(&[1, 2, 3]));
        policy.regroup(keys(&[1, 2]));
        assert_eq!(policy.unconfirmed(), keys(&[]));
        assert_eq!(
            policy.assumptions(),
            [keys(&[1, 2]), keys(&[1, 2, 3]), keys(&[1, 4])]
        );
    }

    /// Starts from every choice of unconfirmed keys and one set over four identities.
    #[test]
    fn a_change_covers_no_further_committee_except_with_the_set_that_it_names() {
        let subset = |bits: u8| Vec::from_iter((0..4_u8).filter(|at| (bits >> at) & 1 == 1));
        let subsets = Vec::from_iter((0..16).map(subset));
        for (listed, set) in subsets
            .iter()
            .flat_map(|one| subsets.iter().map(move |other| (one, other)))
        {
            let mut before = stored(listed);
            before.add_set(keys(set));
            let is_implied = |set: &BTreeSet<PublicKey>| !before.covering(set).is_empty();
            for named in subsets.iter().map(|digits| keys(digits)) {
                let mut regrouped = before.clone();
                regrouped.regroup(named.clone());
                let sets = regrouped.assumptions();
                assert!(
                    sets.iter().all(|set| *set == named || is_implied(set)),
                    "{before:?} {named:?}"
                );
                let mut removed = before.clone();
                for key in &named {
                    removed.remove(key);
                }
                assert!(
                    removed.assumptions().iter().all(is_implied),
                    "{before:?} {named:?}"
                );
            }
        }
    }

    #[test]
    fn a_named_set_ends_the_trust_in_its_members_by_themselves() {
        let mut policy = stored(&[1]);
        policy.regroup(keys(&[2]));
        policy.regroup(keys(&[3]));
        policy.regroup(keys(&[1, 2]));
        assert_eq!(policy.assumptions(), [keys(&[1, 2]), keys(&[3])]);
        let before = policy.clone();
        policy.regroup(keys(&[3]));
        policy.regroup(keys(&[1, 2]));
        assert_eq!(policy, before);
        assert!(policy.singles_out(&keys(&[1])) && stored(&[1, 2]).singles_out(&keys(&[1])));
        for harmless in [keys(&[3]), keys(&[4]), keys(&[1, 2])] {
            assert!(!policy.singles_out(&harmless));
        }
    }
}
