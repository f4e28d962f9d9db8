//! This node as a reader of the marketplace, and its cache of field evidence.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use fieldmark_node_core::io::Event;
use fieldmark_node_core::views::marketplace::{Evidence, Reader};
use fieldmark_protocol::Kind;
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::trust::TrustPolicy;

use crate::home::now_ms;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;
use crate::support::lock;

/// Kinds of records that cannot change a score, or whether a leaderboard counts.
const IRRELEVANT: [Kind; 6] = [
    Kind::Profile,
    Kind::Release,
    Kind::RestrictedRelease,
    Kind::Withdrawal,
    Kind::Issue,
    Kind::Comment,
];

/// The field evidence, as last computed.
#[derive(Debug, Default)]
pub(crate) struct EvidenceCache {
    is_stale: AtomicBool,
    computed: Mutex<Option<(TrustPolicy, Arc<Evidence>)>>,
}

impl EvidenceCache {
    /// Notes an event of the state machines. Never waits.
    pub(crate) fn event(&self, event: &Event) {
        let is_relevant = match event {
            Event::Record { kind, .. } => IRRELEVANT.iter().all(|other| other.name() != kind),
            Event::Fork { .. } => true,
            _ => false,
        };
        self.is_stale.fetch_or(is_relevant, Ordering::SeqCst);
    }
}

impl NodeHandle {
    /// The current trust policy, with which this node's owner reads results.
    pub(crate) fn trust(&self) -> Result<TrustPolicy, Failure> {
        Ok(self.home.trust_now()?.for_reader(self.home.identity.public()))
    }

    /// This node's identity, current trust policy and time.
    pub(crate) fn reader(&self) -> Result<Reader, Failure> {
        Ok(Reader {
            identity: self.home.identity.public(),
            trust: self.trust()?,
            now_ms: now_ms(),
        })
    }

    /// The field evidence. It is the same `Arc` until a relevant record arrives or the trust policy changes. Blocks.
    pub(crate) fn evidence(&self, store: &dyn Read, reader: &Reader) -> Result<Arc<Evidence>, Failure> {
        let mut computed = lock(&self.evidence.computed);
        let is_stale = self.evidence.is_stale.swap(false, Ordering::SeqCst);
        let evidence = match computed.take() {
            Some((trust, evidence)) if !is_stale && trust == reader.trust => evidence,
            previous => {
                let previous = previous.as_ref().map(|(_, evidence)| &**evidence);
                Arc::new(Evidence::new(store, reader, previous)?)
            }
        };
        *computed = Some((reader.trust.clone(), Arc::clone(&evidence)));
        Ok(evidence)
    }
}
