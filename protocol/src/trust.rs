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
/// A contributor takes part when at least one aggregator of the committee is named: one honest
/// aggregator keeps a report private. A reader accepts a board when all are named: every aggregator
/// can shift a result.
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
}

impl TrustPolicy {
    /// Aggregators of the task that this policy names.
    #[must_use]
    pub fn trusted<'t>(&self, task: &'t Task) -> Vec<&'t PublicKey> {
        task.committee
            .iter()
            .map(|a| &a.identity)
            .filter(|i| self.aggregators.contains(i))
            .collect()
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
