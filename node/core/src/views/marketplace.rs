//! What a buyer sees of models, tasks and publishers: pure functions of the ledger and a [`Reader`].
//!
//! | module | responsibility |
//! | --- | --- |
//! | `evidence` | the results of releases on the leaderboards that the reader trusts |
//! | `publishers` | what distinguishes identities of the same name |
//! | [`first_seen`] | when this node first saw each identity |
//! | [`texts`] | which cards and licence texts may be shown, and who is asked for them |

use fieldmark_protocol::PublicKey;
use fieldmark_protocol::trust::TrustPolicy;

mod evidence;
pub mod first_seen;
mod publishers;
#[cfg(test)]
mod tests;
pub mod texts;

pub use evidence::{Evidence, TaskEvidence};
pub use publishers::Directory;

/// Whose view of the marketplace is computed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reader {
    /// The reader's own identity.
    pub identity: PublicKey,
    pub trust: TrustPolicy,
    /// The reader's clock, in Unix milliseconds. It decides which endorsements have expired.
    pub now_ms: u64,
}
