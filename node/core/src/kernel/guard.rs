//! Whether the node can rely on its store and its clock. `replication::clock` and `series::restore::probe` decide that, and every
//! state machine that does something irreversible reads it.

use std::collections::BTreeSet;
use std::fmt;

use fieldmark_ledger::identity;
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::machine::{Column, Read, StoreError};
use fieldmark_protocol::trust::TrustPolicy;

use crate::kernel::clocks::length;
use crate::kernel::output::CommandError;
use crate::kernel::roster;
use crate::kernel::table::Table;

/// The end of the latest time of which the store has lost writes.
pub(crate) const LOST_UNTIL: Table<u64> = Table::new(Column::Meta, b"lost-until");

/// The reasons to wait.
#[derive(Debug, Default)]
pub(crate) struct Guard {
    /// When the node started, for as long as it is comparing its store with what its peers hold.
    pub(crate) checking_since_ms: Option<u64>,
    /// The time of the store's last commit before the start.
    pub(crate) last_run_ms: u64,
    /// Whether the node is fetching its own logs.
    pub(crate) is_catching_up: bool,
    /// The time of a record or report of this node that its store lacked, until the node has acted on that.
    pub(crate) lost_at_ms: Option<u64>,
    /// Connected peers whose receipts are still awaited.
    pub(crate) unprobed: BTreeSet<PublicKey>,
    pub(crate) doubt: Option<Doubt>,
}

impl Guard {
    pub(crate) const fn is_paused(&self) -> bool {
        self.checking_since_ms.is_some()
            || self.is_catching_up
            || self.lost_at_ms.is_some()
            || self.doubt.is_some()
    }

    /// `now`, or an earlier time while the clock may be ahead.
    pub(crate) fn confirmed(&self, now: u64) -> u64 {
        let last_run = self
            .checking_since_ms
            .map(|_| self.last_run_ms)
            .filter(|at| *at > 0);
        let bounds = self
            .doubt
            .map(|doubt| doubt.confirmed_ms)
            .into_iter()
            .chain(last_run);
        bounds.fold(now, u64::min)
    }

    /// Notes that the store lacked something that this node did at a time.
    pub(crate) fn found_lost(&mut self, at_ms: u64) {
        self.lost_at_ms = Some(self.lost_at_ms.map_or(at_ms, |earlier| earlier.min(at_ms)));
    }
}

/// Why the clock may be wrong.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Doubt {
    pub(crate) reference: Reference,
    /// How far the clock is ahead of the reference.
    pub(crate) ahead_ms: i64,
    /// The latest time that is not in doubt.
    pub(crate) confirmed_ms: u64,
}

/// What the clock disagrees with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reference {
    Monotonic,
    LastRun,
    Peers,
}

impl fmt::Display for Doubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let span = length(self.ahead_ms.unsigned_abs());
        let (side, direction) = if self.ahead_ms > 0 {
            ("ahead of", "forward")
        } else {
            ("behind", "back")
        };
        f.write_str("the clock of this machine ")?;
        match self.reference {
            Reference::Monotonic => write!(f, "has jumped {direction} by {span}"),
            Reference::LastRun => write!(
                f,
                "is {span} {side} the node's last run, and no peer has confirmed it yet"
            ),
            Reference::Peers => write!(f, "is {span} {side} the clocks of its trusted aggregators"),
        }
    }
}

impl From<Doubt> for CommandError {
    fn from(doubt: Doubt) -> Self {
        Self::new(
            "refused",
            format!("{doubt}; correct the clock that is wrong, or wait until the node has confirmed it"),
        )
    }
}

/// The nodes of the trusted aggregators, except `own` and those of removed members.
pub(crate) fn trusted_nodes(
    store: &dyn Read,
    trust: &TrustPolicy,
    own: &PublicKey,
) -> Result<BTreeSet<PublicKey>, StoreError> {
    let mut nodes = BTreeSet::new();
    for aggregator in &trust.aggregators {
        if roster::is_member(store, aggregator)? != Some(false) {
            nodes.extend(
                identity::nodes_of(store, aggregator)?
                    .iter()
                    .map(|node| node.certificate.node_key),
            );
        }
    }
    nodes.remove(own);
    Ok(nodes)
}
