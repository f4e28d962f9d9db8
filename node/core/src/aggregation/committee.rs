//! The check that a task's committee keys belong to the identities beside which the task lists them.
//!
//! An operator can sign any keys, and a trust policy names only identities. A report is therefore encrypted to a
//! [`CertifiedCommittee`] and uploaded to its leader, and this check is the only way to get one. It is never stored, because a
//! key can be revoked at any time.

use fieldmark_ledger::{identity, log};
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::address::Roles;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::{Aggregator, Task};

use crate::kernel::output::CommandError;
use crate::kernel::{own_log, roster};

/// The error code with which a contributor refuses a committee's keys.
pub const UNCERTIFIED: &str = "uncertified-committee";
const REPLACE: &str =
    "the operator must name a current committee for the next window, or create a new campaign";

/// A committee in which each identity has certified its node key and HPKE key as an aggregator's, and has not revoked them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertifiedCommittee(Vec<Aggregator>);

impl CertifiedCommittee {
    /// Checks every seat against the ledger. Of several errors, it returns a permanent one.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn check(store: &dyn Read, task: &Task) -> Result<Result<Self, KeyError>, StoreError> {
        let mut errors = Vec::new();
        for seat in &task.committee {
            errors.extend(key_error(store, seat)?);
        }
        let error = errors.into_iter().min_by_key(|error| !error.is_permanent());
        Ok(error.map_or_else(|| Ok(Self(task.committee.clone())), Err))
    }

    /// The HPKE keys, in committee order.
    #[must_use]
    pub fn hpke_keys(&self) -> Vec<[u8; 32]> {
        self.0.iter().map(|seat| *seat.hpke_key.as_bytes()).collect()
    }

    /// The leader's node key.
    pub(crate) fn leader(&self) -> Option<PublicKey> {
        self.0.first().map(|seat| seat.node_key)
    }
}

/// A seat whose keys must not be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("node {} of {owner} {cause}", node_key.short())]
pub struct KeyError {
    node_key: PublicKey,
    /// The name and abbreviated key of the identity that the task lists.
    owner: String,
    pub(crate) cause: Cause,
}

/// What is wrong with a seat's keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Cause {
    #[error(
        "has no valid certificate from that identity on this node; either the certificate has not synced yet (check the node's \
         connections, and try again), or the operator listed somebody else's key"
    )]
    NoCertificate,
    #[error("was revoked; {REPLACE}")]
    Revoked,
    #[error("belongs to a member that was removed from the network; {REPLACE}")]
    Removed,
    #[error("signed conflicting records; {REPLACE}")]
    Forked,
    #[error("is certified with a different HPKE key than the task lists; {REPLACE}")]
    HpkeKey,
    #[error(
        "is not an aggregator; its owner must add \"aggregator\" to `roles` in config.toml in the data directory and restart \
         the node"
    )]
    Role,
}

impl KeyError {
    /// Whether the error stays, whichever certificates still arrive.
    #[must_use]
    pub const fn is_permanent(&self) -> bool {
        matches!(self.cause, Cause::Revoked | Cause::Removed | Cause::Forked)
    }
}

impl From<KeyError> for CommandError {
    fn from(error: KeyError) -> Self {
        Self::new(
            UNCERTIFIED,
            format!("the committee's keys cannot be trusted with a report: {error}"),
        )
    }
}

/// Why the keys of one seat must not be used, if there is a reason.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn key_error(store: &dyn Read, seat: &Aggregator) -> Result<Option<KeyError>, StoreError> {
    let certified = identity::certified_for(store, &seat.identity, &seat.node_key)?;
    let cause = match certified.map(|certified| certified.certificate) {
        _ if log::fork(store, &seat.node_key)?.is_some() => Cause::Forked,
        _ if roster::is_member(store, &seat.identity)? == Some(false) => Cause::Removed,
        None if own_log::is_revoked(store, &seat.identity, &seat.node_key)? => Cause::Revoked,
        None => Cause::NoCertificate,
        Some(certificate) if certificate.hpke_key != seat.hpke_key => Cause::HpkeKey,
        Some(certificate) if !certificate.roles.has(Roles::AGGREGATOR) => Cause::Role,
        Some(_) => return Ok(None),
    };
    let owner = match identity::name(store, &seat.identity)? {
        Some(name) => format!("'{name}' ({})", seat.identity.short()),
        None => seat.identity.short(),
    };
    Ok(Some(KeyError {
        node_key: seat.node_key,
        owner,
        cause,
    }))
}
