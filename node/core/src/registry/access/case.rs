//! The statements about one customer's access to one model, and what follows from them.
//!
//! A case keeps the newest statement of each kind. Merging is commutative and idempotent, so all nodes that have seen the
//! same statements agree, and a replayed statement changes nothing.

use fieldmark_api::access::Standing;
use fieldmark_ledger::tasks;
use fieldmark_protocol::access::{Acceptance, Basis, Body, Decision, Outcome, Request, Statement, Subject};
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_protocol::release::Access;
use fieldmark_protocol::task::Eligibility;
use fieldmark_protocol::{PublicKey, wire};
use prost::Message as _;

/// Most accepted licence texts that a case keeps; the oldest is dropped.
pub const LICENSES_MAX: usize = 32;

const CASES: &[u8] = b"access/case/";

/// Statements of one kind supersede each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Acceptance(ContentHash),
    Request { basis: u32 },
    Decision { outcome: u32, basis: u32 },
}

fn kind(statement: &Statement) -> Kind {
    match &statement.content().body {
        Body::Acceptance(acceptance) => Kind::Acceptance(acceptance.license_hash),
        Body::Request(request) => Kind::Request {
            basis: request.basis().number(),
        },
        Body::Decision(decision) => Kind::Decision {
            outcome: decision.outcome.number(),
            basis: decision.basis.number(),
        },
    }
}

/// The total order of statements. At equal sequences, a revocation is later than a grant.
fn order(statement: &Statement) -> (u64, u32, &[u8]) {
    let outcome = match kind(statement) {
        Kind::Decision { outcome, .. } => outcome,
        Kind::Acceptance(_) | Kind::Request { .. } => 0,
    };
    (
        statement.content().sequence,
        outcome,
        &statement.signed().statement,
    )
}

/// One customer's access to one model.
#[derive(Debug, Clone, PartialEq)]
pub struct Case {
    pub subject: Subject,
    /// Ascending by [`order`].
    statements: Vec<Statement>,
}

impl Case {
    /// The stored case; it is empty if nothing is known.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn load(store: &dyn Read, subject: &Subject) -> Result<Self, StoreError> {
        let key = key(subject);
        match store.get(Column::Meta, &key)? {
            Some(value) => Self::decode(&key, &value),
            None => Ok(Self {
                subject: subject.clone(),
                statements: Vec::new(),
            }),
        }
    }

    /// Every stored case.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn all(store: &dyn Read) -> Result<Vec<Self>, StoreError> {
        Self::under(store, CASES)
    }

    /// The stored cases of one model.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn of_model(store: &dyn Read, owner: &PublicKey, model: &str) -> Result<Vec<Self>, StoreError> {
        Self::under(store, &[CASES, owner.as_bytes(), model.as_bytes(), b"/"].concat())
    }

    fn under(store: &dyn Read, prefix: &[u8]) -> Result<Vec<Self>, StoreError> {
        let entries = store.scan_all(Column::Meta, prefix)?;
        entries
            .iter()
            .map(|(key, value)| Self::decode(key, value))
            .collect()
    }

    fn decode(at: &[u8], value: &[u8]) -> Result<Self, StoreError> {
        let damaged = |detail: &dyn std::fmt::Display| StoreError::damaged(Column::Meta, at, detail);
        let stored = wire::AccessStatements::decode(value).map_err(|e| damaged(&e))?;
        let statements = stored.statements.into_iter().map(Statement::decode);
        let statements = statements
            .collect::<Result<Vec<_>, _>>()
            .map_err(|e| damaged(&e))?;
        let subject = statements.first().map(|first| first.content().subject.clone());
        let subject = subject.filter(|subject| key(subject) == at);
        let subject = subject.ok_or_else(|| damaged(&"the statements do not belong to their key"))?;
        Ok(Self { subject, statements })
    }

    pub(super) fn put(&self, batch: &mut Batch) {
        let statements = self.statements.iter().map(|s| s.signed().clone()).collect();
        let stored = wire::AccessStatements { statements };
        batch.put(Column::Meta, key(&self.subject), stored.encode_to_vec());
    }

    /// Whether [`Case::merge`] would keep the statement.
    pub(super) fn lacks(&self, statement: &Statement) -> bool {
        let rival = self.statements.iter().find(|held| kind(held) == kind(statement));
        let is_full =
            matches!(kind(statement), Kind::Acceptance(_)) && self.acceptances().count() >= LICENSES_MAX;
        let oldest = || {
            self.acceptances()
                .next()
                .map(|(held, _)| held)
                .filter(|_| is_full)
        };
        rival
            .or_else(oldest)
            .is_none_or(|held| order(held) < order(statement))
    }

    /// Adds a verified statement about this subject, unless it is known or superseded.
    pub(super) fn merge(&mut self, statement: Statement) {
        if !self.lacks(&statement) {
            return;
        }
        self.statements.retain(|held| kind(held) != kind(&statement));
        self.statements.push(statement);
        self.statements.sort_by(|a, b| order(a).cmp(&order(b)));
        let oldest = self
            .acceptances()
            .nth_back(LICENSES_MAX)
            .map(|(held, _)| kind(held));
        self.statements.retain(|held| Some(kind(held)) != oldest);
    }

    /// Its statements, oldest first.
    #[must_use]
    pub fn statements(&self) -> &[Statement] {
        &self.statements
    }

    /// The accepted licences, oldest first.
    pub fn acceptances(&self) -> impl DoubleEndedIterator<Item = (&Statement, &Acceptance)> {
        self.statements.iter().filter_map(|s| match &s.content().body {
            Body::Acceptance(acceptance) => Some((s, acceptance)),
            _ => None,
        })
    }

    /// The newest request of each kind, oldest first.
    pub fn requests(&self) -> impl DoubleEndedIterator<Item = (&Statement, &Request)> {
        self.statements.iter().filter_map(|s| match &s.content().body {
            Body::Request(request) => Some((s, request)),
            _ => None,
        })
    }

    /// The newest decision of each outcome and basis, oldest first.
    pub fn decisions(&self) -> impl DoubleEndedIterator<Item = (&Statement, &Decision)> {
        self.statements.iter().filter_map(|s| match &s.content().body {
            Body::Decision(decision) => Some((s, decision)),
            _ => None,
        })
    }

    /// The requests that no decision answers. An automatic decision answers only requests of its own kind.
    pub fn unanswered(&self) -> impl DoubleEndedIterator<Item = (&Statement, &Request)> {
        self.requests().filter(|(statement, request)| {
            !self.decisions().any(|(_, decision)| {
                let fits =
                    decision.basis == Basis::Manual || decision.basis.number() == request.basis().number();
                fits && decision.answers >= statement.content().sequence
            })
        })
    }

    /// Whether a request awaits a decision.
    #[must_use]
    pub fn is_pending(&self) -> bool {
        self.unanswered().next().is_some()
    }

    /// Whether the customer accepted the licence text with this hash.
    #[must_use]
    pub fn has_accepted(&self, license_hash: &ContentHash) -> bool {
        self.acceptances()
            .any(|(_, accepted)| accepted.license_hash == *license_hash)
    }

    /// Whether automatic grants are stopped: the publisher's last manual decision is a revocation, or a denial made while no
    /// grant was current.
    #[must_use]
    pub fn is_blocked(&self) -> bool {
        let last = self
            .decisions()
            .rfind(|(_, decision)| decision.basis == Basis::Manual);
        last.is_some_and(|(statement, decision)| {
            decision.until_ms().is_none()
                && self.current_until_ms(statement.content().created_at_ms).is_none()
        })
    }

    /// Whether any grant was ever issued, including expired and revoked ones.
    #[must_use]
    pub fn was_granted(&self) -> bool {
        self.decisions()
            .any(|(_, decision)| decision.until_ms().is_some())
    }

    /// The end of access, which may be in the past; `None` without a grant or after a revocation.
    ///
    /// A manual grant replaces all earlier grants, and an automatic one only extends. After a revocation only a manual
    /// grant counts, so a node that renews before it learns of the revocation does not undo it.
    #[must_use]
    pub fn until_ms(&self) -> Option<u64> {
        self.until_ms_by(|_| true)
    }

    /// The same for a release with this access. A grant that anyone can get, for feedback or for an open challenge, covers no
    /// release that needs a request.
    pub(super) fn until_ms_for(&self, store: &dyn Read, access: Access) -> Result<Option<u64>, StoreError> {
        if access != Access::Request {
            return Ok(self.until_ms());
        }
        let mut selective = vec![Basis::Manual];
        for (_, decision) in self.decisions() {
            if let Basis::Challenge { task } = decision.basis
                && tasks::task(store, &task)?.is_some_and(|view| view.task.eligibility != Eligibility::Open)
            {
                selective.push(decision.basis);
            }
        }
        Ok(self.until_ms_by(|basis| selective.contains(&basis)))
    }

    fn until_ms_by(&self, counts: impl Fn(Basis) -> bool) -> Option<u64> {
        let (mut until, mut is_revoked) = (None, false);
        for (_, decision) in self.decisions() {
            match (decision.outcome, decision.basis) {
                (Outcome::Grant { .. }, basis) if !counts(basis) => {}
                (Outcome::Revocation, _) => (until, is_revoked) = (None, true),
                (Outcome::Grant { until_ms }, Basis::Manual) => (until, is_revoked) = (Some(until_ms), false),
                (Outcome::Grant { until_ms }, _) if !is_revoked => until = until.max(Some(until_ms)),
                _ => {}
            }
        }
        until
    }

    /// The end of the current grant.
    #[must_use]
    pub fn current_until_ms(&self, now_ms: u64) -> Option<u64> {
        self.until_ms().filter(|until_ms| now_ms < *until_ms)
    }

    /// The customer's access to a release with this access and licence text.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn standing(
        &self,
        store: &dyn Read,
        now_ms: u64,
        access: Access,
        license_hash: &ContentHash,
    ) -> Result<Standing, StoreError> {
        let until_ms = self.until_ms_for(store, access)?;
        Ok(match until_ms.filter(|until_ms| now_ms < *until_ms) {
            Some(until_ms) if self.has_accepted(license_hash) => Standing::Granted { until_ms },
            Some(until_ms) => Standing::LicenseNotAccepted { until_ms },
            None if self.is_pending() => Standing::Requested,
            None => self.standing_without_grant(now_ms),
        })
    }

    fn standing_without_grant(&self, now_ms: u64) -> Standing {
        match self.decisions().next_back() {
            None => Standing::NotRequested,
            Some((_, last))
                if last.outcome == Outcome::Denial
                    && (last.basis == Basis::Manual || !self.was_granted()) =>
            {
                Standing::Denied
            }
            Some(_) if self.current_until_ms(now_ms).is_some() => Standing::NotRequested,
            Some(_) => Standing::Ended,
        }
    }
}

/// Owner ‖ model name ‖ `/` ‖ customer. A name contains no slash.
pub(super) fn subject_key(subject: &Subject) -> Vec<u8> {
    let (owner, model, customer) = (&subject.owner, &subject.model, &subject.customer);
    [owner.as_bytes(), model.as_bytes(), b"/", customer.as_bytes()].concat()
}

pub(super) fn key(subject: &Subject) -> Vec<u8> {
    [CASES, &subject_key(subject)].concat()
}
