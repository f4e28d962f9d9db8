//! Reading blobs while they download: which groups are present, their verified bytes, and where readers wait.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::{MutexGuard, PoisonError};

use super::{BlobStore, bitmap};
use crate::error::BlobError;
use crate::geometry::{BlobHash, GROUP_BYTES, group_len, group_start, groups};

/// Most hints that are kept; the oldest is dropped first.
const HINTS_MAX: usize = 256;

/// The next group of each reader of an incomplete blob, oldest first.
pub(super) type Hints = VecDeque<(BlobHash, u32)>;

/// What the store has of a blob.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Present {
    /// Bytes of the whole blob; of an incomplete one, as announced.
    pub size: u64,
    pub is_complete: bool,
    /// The groups that are present, in ascending ranges.
    pub runs: Vec<Range<u32>>,
}

impl BlobStore {
    /// Up to `bytes_max` verified bytes from `offset` on, of a complete or an incomplete blob. They end before the first group
    /// that is missing, so the result is empty if the group at `offset`, or the whole blob, is not there yet. It is also empty at
    /// or beyond the end of the blob.
    ///
    /// # Errors
    /// [`BlobError::Damaged`] when the group at `offset` of a complete blob does not verify; [`BlobError::Io`].
    pub fn read_range(&self, hash: &BlobHash, offset: u64, bytes_max: usize) -> Result<Vec<u8>, BlobError> {
        let mut reader = match self.partial_reader(hash) {
            Err(BlobError::NotFound { .. }) => return Ok(Vec::new()),
            opened => opened?,
        };
        let size = reader.size();
        let end = offset.saturating_add(super::count(bytes_max)).min(size);
        let (mut bytes, mut frame, mut at) = (Vec::new(), Vec::new(), offset);
        while at < end {
            let group = group_at(at);
            frame.clear();
            match reader.append(group, &mut frame) {
                Ok(()) => {}
                Err(BlobError::NotFound { .. }) => break,
                Err(error) if bytes.is_empty() => return Err(error),
                // The next call starts at this group, and returns the error.
                Err(_) => break,
            }
            // The group's bytes are the end of its frame.
            let group_end = group_start(group) + group_len(size, group);
            let place = |at: u64| frame.len() - usize::try_from(group_end - at).unwrap_or_default();
            let until = end.min(group_end);
            bytes.extend_from_slice(frame.get(place(at)..place(until)).unwrap_or_default());
            at = until;
        }
        if !bytes.is_empty() {
            self.advance_hints(hash, group_at(offset), (at < size).then(|| group_at(at)));
        }
        Ok(bytes)
    }

    /// Asks a running or later download of a blob to fetch the bytes from `offset` on first, because a reader waits for them.
    /// The hint then follows that reader's calls of [`Self::read_range`]. Several readers may wait at once, and repeating a hint
    /// is harmless. It does not start a download.
    pub fn prefer(&self, hash: &BlobHash, offset: u64) {
        if !self.contains(hash) {
            self.add_hint((*hash, group_at(offset)));
        }
    }

    /// The groups of a blob at which readers are; see [`Self::prefer`].
    #[must_use]
    pub fn preferred(&self, hash: &BlobHash) -> Vec<u32> {
        let hints = self.hints();
        let of_blob = hints.iter().filter(|(blob, _)| blob == hash);
        of_blob.map(|(_, group)| *group).collect()
    }

    /// Which groups of a blob are present; `None` when no download of it has begun.
    ///
    /// # Errors
    /// [`BlobError::Io`] when the bitmap cannot be read.
    pub fn present(&self, hash: &BlobHash) -> Result<Option<Present>, BlobError> {
        let announced = self.index().partial.get(hash).map(|held| held.size);
        let loaded = announced.map(|size| bitmap::load(&self.shared.layout.bitmap(hash), size));
        // Checked last, because a download that finishes removes its bitmap.
        if let Some(size) = self.size(hash) {
            return Ok(Some(Present {
                size,
                is_complete: true,
                runs: (size > 0).then(|| 0..groups(size)).into_iter().collect(),
            }));
        }
        Ok(announced.zip(loaded.transpose()?).map(|(size, bitmap)| Present {
            size,
            is_complete: false,
            runs: bitmap.runs(true),
        }))
    }

    /// Moves the hint of a reader that has read from one group on to its next group, if there is one.
    fn advance_hints(&self, hash: &BlobHash, from: u32, to: Option<u32>) {
        let mut hints = self.hints();
        let removed = hints.iter().position(|hint| *hint == (*hash, from));
        let removed = removed.and_then(|place| hints.remove(place));
        drop(hints);
        if let Some((_, to)) = removed.zip(to) {
            self.add_hint((*hash, to));
        }
    }

    fn add_hint(&self, hint: (BlobHash, u32)) {
        let mut hints = self.hints();
        hints.retain(|other| *other != hint);
        if hints.len() >= HINTS_MAX {
            hints.pop_front();
        }
        hints.push_back(hint);
    }

    fn hints(&self) -> MutexGuard<'_, Hints> {
        self.shared.hints.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The group that contains a byte.
fn group_at(offset: u64) -> u32 {
    u32::try_from(offset / GROUP_BYTES).unwrap_or(u32::MAX)
}
