//! Downloads of restricted releases: who is asked, what peers are told, and why a pull is refused.

use std::collections::BTreeSet;

use fieldmark_api::access::Standing;
use fieldmark_ledger::catalogue::{self, ReleaseView};
use fieldmark_ledger::{identity, log};
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::{Kind, PublicKey, RecordId};
use fieldmark_results::Remedy;

use super::provenance::{self, Claim, Route, Source, Sources};
use super::{Download, is_complete};
use crate::kernel::context::Context;
use crate::kernel::output::CommandError;
use crate::{registry::access, registry::inventory};

/// Error code of a pull without access.
pub const NO_ACCESS: &str = "no-access";

/// Why this identity cannot download a release, if it cannot. A release that is already here needs no access.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn refusal(
    store: &dyn Read,
    now_ms: u64,
    me: &PublicKey,
    release: &RecordId,
) -> Result<Option<CommandError>, StoreError> {
    let view = catalogue::release(store, release)?;
    let Some(view) = view.filter(|view| view.release.restriction.is_some()) else {
        return Ok(None);
    };
    if is_complete(store, release)? {
        return Ok(None);
    }
    let refused =
        |cause: &str| CommandError::new(NO_ACCESS, format!("{} is restricted, and {cause}", view.label()));
    let cause = match (access::standing(store, now_ms, me, &view)?, &view.withdrawn) {
        (Standing::Publisher, _) => return Ok(None),
        (_, Some(withdrawn)) => return Ok(Some(refused(&format!("it was withdrawn: {}", withdrawn.reason)))),
        (Standing::Public | Standing::Mirror | Standing::Granted { .. }, _) => return Ok(None),
        (Standing::NotRequested, _) => "you have no grant",
        (Standing::Requested, _) => {
            let error = refused("its vendor has not answered your request yet");
            return Ok(Some(error.with(Remedy::SeeAccessRequests)));
        }
        (Standing::Denied, _) => "its vendor denied your request",
        (Standing::LicenseNotAccepted { .. }, _) => "you have not accepted the licence of this version",
        (Standing::Ended, _) => "your grant has ended",
    };
    let model = catalogue::shortest(store, &view)?;
    Ok(Some(refused(cause).with(Remedy::RequestAccess { model })))
}

/// The identities whose nodes serve a restricted release, its publisher first; `None` for a public release.
pub(super) fn providers(view: &ReleaseView) -> Option<Vec<PublicKey>> {
    let terms = view.release.restriction.as_ref()?;
    Some([&[view.author][..], &terms.mirrors].concat())
}

/// Those peers that may learn of this node's interest in a release.
pub(super) fn confidants(
    store: &dyn Read,
    release: &RecordId,
    peers: BTreeSet<PublicKey>,
) -> Result<BTreeSet<PublicKey>, StoreError> {
    let Some((record, signed)) =
        inventory::signed(store, release)?.filter(|(_, it)| it.restriction.is_some())
    else {
        return Ok(peers);
    };
    let mut nodes = BTreeSet::new();
    for provider in signed.mirrors().iter().chain([&record.header().author]) {
        let certified = identity::nodes_of(store, provider)?;
        nodes.extend(certified.iter().map(|node| node.certificate.node_key));
    }
    Ok(&nodes & &peers)
}

/// Whether a record is a restricted release.
pub(super) fn is_restricted(store: &dyn Read, release: &RecordId) -> Result<bool, StoreError> {
    let record = log::record(store, release)?;
    Ok(record.is_some_and(|record| record.header().kind == Kind::RestrictedRelease))
}

/// Whether peers are told that a release is here. A customer answers as if it did not have it.
pub(super) fn is_offered(ctx: &Context<'_>, release: &RecordId) -> Result<bool, StoreError> {
    if !is_complete(&ctx.view, release)? {
        return Ok(false);
    }
    let signed = inventory::signed(&ctx.view, release)?;
    Ok(signed.is_some_and(|(record, signed)| {
        let author = record.header().author;
        signed.restriction.is_none() || provenance::is_provider(&ctx.identity(), &author, &signed)
    }))
}

impl Download {
    fn source(&self, blob: &ContentHash) -> Source {
        self.sources
            .get(blob)
            .copied()
            .unwrap_or(Source::Publisher(self.author))
    }

    /// How one of its files is fetched now. This identity's own release is trusted with whatever it lists.
    pub(super) fn route(
        &self,
        ctx: &Context<'_>,
        release: RecordId,
        blob: &ContentHash,
    ) -> Result<Route, StoreError> {
        let source = self.source(blob);
        Ok(Route {
            release: (source != Source::Public).then_some(release),
            from_scratch: self.author != ctx.identity() && !provenance::admits(&ctx.view, blob, source)?,
        })
    }

    /// A fetch has completed a blob. Returns false if another source claimed it meanwhile: the bytes may be that source's.
    pub(super) fn prove(
        &self,
        ctx: &mut Context<'_>,
        release: RecordId,
        blob: ContentHash,
    ) -> Result<bool, StoreError> {
        if !self.route.from_scratch && self.route(ctx, release, &blob)?.from_scratch {
            return Ok(false);
        }
        let source = self.source(&blob);
        provenance::raise(ctx, &Sources::from([(blob, source)]), Claim::Proven)?;
        Ok(true)
    }
}
