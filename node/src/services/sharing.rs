//! Connects the blob plane and the blob store with the rules of [`provenance`].

use std::path::PathBuf;
use std::sync::Arc;

use fieldmark_blobs::Access;
use fieldmark_ledger_rocks::{RocksReader, RocksStore};
use fieldmark_node_core::registry::blobs::provenance;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Store as _, StoreError};
use fieldmark_protocol::{PublicKey, RecordId};
use fieldmark_store::BlobStore;
use tempfile::TempDir;

use crate::home::Home;
use crate::home::now_ms;

/// The blob plane's rule. Nothing is cached, so the end of a grant applies to the next request.
pub(crate) fn access(store: RocksReader, me: PublicKey) -> Access {
    Arc::new(move |peer, wanted| {
        let (peer, blob) = (PublicKey::new(*peer), ContentHash::new(wanted.hash.0));
        let release = wanted.release.map(RecordId::new);
        let allowed = provenance::may_serve(&store, now_ms(), &me, &peer, &blob, release.as_ref());
        allowed.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot check access to a blob; it is not served");
            false
        })
    })
}

/// Accounts for every stored blob before any peer can ask for one, and removes the scratch stores of a killed node.
pub(crate) fn prepare(home: &Home, store: &mut RocksStore, blobs: &BlobStore) -> Result<(), StoreError> {
    // Usually there is no such directory.
    drop(std::fs::remove_dir_all(scratch_dir(home)));
    let complete = blobs.list().into_iter().map(|(hash, _)| hash);
    let stored = complete
        .chain(blobs.partials())
        .map(|hash| ContentHash::new(hash.0));
    let batch = provenance::adopt(store, &home.identity.public(), &stored.collect())?;
    store.commit(&batch)
}

fn scratch_dir(home: &Home) -> PathBuf {
    home.path().join("scratch-blobs")
}

/// An empty store that is removed with its directory's guard.
pub(crate) fn scratch_store(home: &Home) -> Result<(TempDir, BlobStore), String> {
    let parent = scratch_dir(home);
    let folder = std::fs::create_dir_all(&parent).and_then(|()| tempfile::tempdir_in(&parent));
    let folder = folder.map_err(|error| format!("cannot write to {}: {error}", parent.display()))?;
    let store = BlobStore::open(folder.path()).map_err(|error| error.to_string())?;
    Ok((folder, store))
}
