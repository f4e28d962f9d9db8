//! The content-addressed store of model files.
//!
//! A blob is bytes named by their BLAKE3 hash. This package owns files, quotas, pins and partial downloads, which are verified
//! 64 KiB at a time. It opens no socket: `fieldmark-blobs` transfers blobs between nodes.
//!
//! ```
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let folder = tempfile::tempdir()?;
//! let store = fieldmark_store::BlobStore::open(folder.path())?;
//! let imported = store.import_bytes(b"weights")?;
//! assert_eq!(store.read(&imported.hash, 1 << 20)?, b"weights");
//! assert!(store.import_bytes(b"weights")?.already_stored);
//! # Ok(())
//! # }
//! ```

#[doc(hidden)]
pub mod decoders;
mod error;
mod geometry;
mod proof;
mod store;

pub use error::BlobError;
pub use geometry::{BLOB_BYTES_MAX, BlobHash, GROUP_BYTES, ParseHashError, group_len, groups};
pub use store::{
    AcceptError, BlobReader, BlobStore, Collected, Imported, Opened, Partial, Present, StoreConfig, Usage,
};
