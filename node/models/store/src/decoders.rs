//! Entry points for fuzz targets: the decoders of files on disk and of groups from providers.

use crate::geometry::{BLOB_BYTES_MAX, BlobHash, groups};
use crate::proof::Trail;
use crate::store::bitmap;

/// The file of a partial download's bitmap, encoded again; `None` if it counts as empty. `size` is the
/// blob's, which the caller of the store has checked.
#[must_use]
pub fn bitmap(bytes: &[u8], size: u64) -> Option<Vec<u8>> {
    bitmap::Bitmap::decode(bytes, size).map(|bitmap| {
        drop(bitmap.missing());
        bitmap.encode(size)
    })
}

/// Whether a group's frame, as a provider sends it, holds that group of the blob and nothing else.
#[must_use]
pub fn group(hash: &BlobHash, size: u64, group: u32, frame: &[u8]) -> bool {
    let asked = size <= BLOB_BYTES_MAX && group < groups(size);
    asked
        && Trail::new(hash, size)
            .open(group, frame, &mut Vec::new())
            .is_some()
}
