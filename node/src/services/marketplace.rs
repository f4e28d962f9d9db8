//! This node as a reader of the marketplace, and its cache of field evidence.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use fieldmark_api::marketplace::Listing;
use fieldmark_node_core::io::Event;
use fieldmark_node_core::series::contributor;
use fieldmark_node_core::views::marketplace::{Evidence, Reader};
use fieldmark_protocol::Kind;
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::trust::TrustPolicy;

use crate::home::now_ms;
use crate::services::cards::Audience;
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

/// Trust policies whose evidence is cached: the owner's, the public pages', and the one that includes unvetted results.
const POLICIES_MAX: usize = 3;

/// The field evidence, as last computed.
#[derive(Debug, Default)]
pub(crate) struct EvidenceCache {
    /// The number of relevant events so far.
    revision: AtomicU64,
    /// The most recently used last.
    computed: Mutex<Vec<Computed>>,
}

#[derive(Debug)]
struct Computed {
    trust: TrustPolicy,
    revision: u64,
    evidence: Arc<Evidence>,
}

impl EvidenceCache {
    /// Notes an event of the state machines. Never waits.
    pub(crate) fn event(&self, event: &Event) {
        let is_relevant = match event {
            Event::Record { kind, .. } => IRRELEVANT.iter().all(|other| other.name() != kind),
            Event::Fork { .. } => true,
            _ => false,
        };
        self.revision.fetch_add(u64::from(is_relevant), Ordering::SeqCst);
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

    /// The reader for one request. The public must not learn which windows this node joined, so only the owner sees those.
    pub(crate) fn reader_for(
        &self,
        store: &dyn Read,
        audience: Audience,
        listing: Listing,
    ) -> Result<Reader, Failure> {
        let reader = self.reader()?;
        let trust = match (listing.include_unvetted, audience) {
            (true, _) => reader.trust.including_unvetted(),
            (false, Audience::Owner) => contributor::with_joined(store, reader.trust)?,
            (false, Audience::Public) => reader.trust,
        };
        Ok(Reader { trust, ..reader })
    }

    /// The field evidence. It is the same `Arc` until a relevant record arrives or the trust policy changes. Blocks.
    pub(crate) fn evidence(&self, store: &dyn Read, reader: &Reader) -> Result<Arc<Evidence>, Failure> {
        let mut computed = lock(&self.evidence.computed);
        let revision = self.evidence.revision.load(Ordering::SeqCst);
        let position = computed.iter().position(|known| known.trust == reader.trust);
        let evidence = match position.map(|position| computed.remove(position)) {
            Some(known) if known.revision == revision => known.evidence,
            outdated => {
                let previous = outdated.as_ref().or(computed.last());
                Arc::new(Evidence::new(
                    store,
                    reader,
                    previous.map(|known| &*known.evidence),
                )?)
            }
        };
        if computed.len() == POLICIES_MAX {
            computed.remove(0);
        }
        computed.push(Computed {
            trust: reader.trust.clone(),
            revision,
            evidence: Arc::clone(&evidence),
        });
        Ok(evidence)
    }
}
