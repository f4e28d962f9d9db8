//! Model cards and licence texts without the weights: which stored bytes may be shown, and which nodes are asked.
//!
//! Anyone can sign a release that lists the hash of a restricted file as its README. A text is therefore read from the blob store
//! only if [`may_show`] allows it, and is otherwise requested as any stranger could request it.

use std::collections::BTreeSet;

use fieldmark_ledger::catalogue::ReleaseView;
use fieldmark_ledger::{addresses, identity};
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::manifest::{CARD_FILE, MANIFEST_BYTES_MAX, MANIFEST_FILE};
use fieldmark_protocol::release::Artifact;

use crate::kernel::context::Context;
use crate::kernel::output::Reply;
use crate::registry::blobs::{self, Provider, provenance};

/// Most nodes of the publisher and its mirrors that are asked.
const OWN_NODES_MAX: usize = 8;
/// Most connected peers that are asked as well.
const PEERS_MAX: usize = 8;

/// A release's model card.
#[must_use]
pub fn card(view: &ReleaseView) -> Option<&Artifact> {
    let mut files = view.release.artifacts.iter();
    files.find(|file| file.path == CARD_FILE && file.path != view.release.entry)
}

/// The manifest of a public release, which names its columns. Asking for a restricted release's may need a grant.
#[must_use]
pub fn manifest(view: &ReleaseView) -> Option<&Artifact> {
    let mut files = view
        .release
        .artifacts
        .iter()
        .filter(|_| view.release.restriction.is_none());
    files.find(|file| file.path == MANIFEST_FILE && file.size <= MANIFEST_BYTES_MAX as u64)
}

/// Whether the blob store's copy of a file may be shown to anyone. A customer's copy may not: that would reveal the customer.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn may_show(store: &dyn Read, blob: &ContentHash) -> Result<bool, StoreError> {
    provenance::is_public(store, blob)
}

/// Whether this node's own users may read the blob store's copy of a file of this release.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn may_read(store: &dyn Read, view: &ReleaseView, blob: &ContentHash) -> Result<bool, StoreError> {
    let is_held = blobs::is_complete(store, &view.id)?;
    Ok(may_show(store, blob)? || (is_held && provenance::belongs_to(store, blob, view)?))
}

/// The nodes of a release's publisher and mirrors, without this node.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn publisher_nodes(
    store: &dyn Read,
    own: &PublicKey,
    view: &ReleaseView,
) -> Result<Vec<PublicKey>, StoreError> {
    let mut nodes = Vec::new();
    for owner in std::iter::once(&view.author).chain(view.release.mirrors()) {
        let certified = identity::nodes_of(store, owner)?;
        nodes.extend(certified.iter().map(|node| node.certificate.node_key));
    }
    nodes.retain(|node| node != own);
    nodes.truncate(OWN_NODES_MAX);
    Ok(nodes)
}

/// Whom to ask for a text: the publisher's nodes, and for a public release some `peers`, which may hold it. Peers are asked over
/// the existing connection.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn providers(
    store: &dyn Read,
    own: &PublicKey,
    view: &ReleaseView,
    peers: &BTreeSet<PublicKey>,
) -> Result<Vec<Provider>, StoreError> {
    let (nodes, mut providers) = (publisher_nodes(store, own, view)?, Vec::new());
    for node in nodes.iter().copied() {
        let addresses = addresses::of(store, &node)?.map_or_else(Vec::new, |at| blobs::sockets(&at));
        if peers.contains(&node) || !addresses.is_empty() {
            providers.push(Provider { node, addresses });
        }
    }
    if view.release.restriction.is_none() {
        // Each release starts at another peer.
        let from = PublicKey::new(*view.id.as_bytes());
        let others = peers.range(from..).chain(peers.range(..from));
        let others = others.filter(|peer| !nodes.contains(peer)).take(PEERS_MAX);
        providers.extend(others.map(|peer| Provider {
            node: *peer,
            addresses: Vec::new(),
        }));
    }
    Ok(providers)
}

/// Dials nodes, through a relay if necessary.
pub(crate) fn reach(ctx: &mut Context<'_>, nodes: &[PublicKey]) -> Result<Reply, StoreError> {
    for node in nodes {
        ctx.reach(node)?;
    }
    Ok(Reply::Recorded(Vec::new()))
}
