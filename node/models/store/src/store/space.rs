//! Room for what comes: the store's quota, the disk's free space, and which blobs give way.
//!
//! Last uses are kept in memory. At a start they are what the file system remembers of reads and writes, which
//! costs no write of our own.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::Metadata;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use super::{BlobStore, Collected, Index};
use crate::error::BlobError;
use crate::geometry::BlobHash;

/// Bytes that a download leaves free on the disk; a small one as much as it takes itself. The node's ledger is
/// usually written to the same disk, and a node that cannot write it stops.
const LEFT_BYTES: u64 = 256 << 20;
/// Bytes of a block in the file system's count, whatever its own blocks are.
const BLOCK_BYTES: u64 = 512;

/// Tells the free bytes of the disk that a folder is on.
pub(super) type FreeBytes = fn(&Path) -> io::Result<u64>;

/// A blob in the index.
#[derive(Debug, Clone, Copy)]
pub(super) struct StoredBlob {
    /// Its full size, also where it is incomplete.
    pub(super) size: u64,
    pub(super) used: SystemTime,
}

/// Bytes that are to come.
#[derive(Debug, Clone, Copy)]
struct Needed {
    quota: u64,
    disk: u64,
}

impl Needed {
    const fn whole(bytes: u64) -> Self {
        Self {
            quota: bytes,
            disk: bytes,
        }
    }
}

impl StoredBlob {
    /// A blob that is used now.
    pub(super) fn now(size: u64) -> Self {
        let used = SystemTime::now();
        Self { size, used }
    }

    /// A blob as its file tells it.
    pub(super) fn of(size: u64, metadata: &Metadata) -> Self {
        let times = [metadata.accessed(), metadata.modified()];
        let used = times.into_iter().flatten().max();
        Self {
            size,
            used: used.unwrap_or(SystemTime::UNIX_EPOCH),
        }
    }
}

impl BlobStore {
    /// Makes room for what is still missing of these blobs, each with its size: removes the blobs that were not used for the
    /// longest time, as many as it takes, and none where that would not be enough. Pinned ones, those in `keep` and those being
    /// downloaded stay.
    ///
    /// # Errors
    /// [`BlobError::QuotaExceeded`] and [`BlobError::DiskLow`] say what is in the way; [`BlobError::Io`].
    pub fn make_room_for(
        &self,
        blobs: &BTreeMap<BlobHash, u64>,
        keep: &BTreeSet<BlobHash>,
    ) -> Result<Collected, BlobError> {
        let mut index = self.index();
        let each = blobs.iter().map(|(hash, size)| self.needed(&index, hash, *size));
        let needed = each.fold(Needed::whole(0), |all, one| Needed {
            quota: all.quota.saturating_add(one.quota),
            disk: all.disk.saturating_add(one.disk),
        });
        self.room(&mut index, needed, |hash| {
            blobs.contains_key(hash) || keep.contains(hash)
        })
    }

    /// Whether files fit in together, before the first is copied. One of the size of a stored blob may be that blob, and is not
    /// counted.
    ///
    /// # Errors
    /// As [`Self::make_room_for`].
    pub fn has_room_to_import(&self, files: &[PathBuf]) -> Result<(), BlobError> {
        let mut bytes = 0_u64;
        for path in files {
            let size = path.metadata().map_err(BlobError::io("read", path))?.len();
            bytes = bytes.saturating_add(if self.holds_size(size) { 0 } else { size });
        }
        self.room(&mut self.index(), Needed::whole(bytes), |_| true)
            .map(drop)
    }

    /// Whether what is missing of a blob fits in without anything giving way.
    ///
    /// # Errors
    /// As [`Self::make_room_for`].
    pub fn has_room_for(&self, hash: &BlobHash, size: u64) -> Result<(), BlobError> {
        let mut index = self.index();
        let needed = self.needed(&index, hash, size);
        self.room(&mut index, needed, |_| true).map(drop)
    }

    /// Whether a complete blob has this size.
    pub(super) fn holds_size(&self, size: u64) -> bool {
        self.index().complete.values().any(|held| held.size == size)
    }

    fn needed(&self, index: &Index, hash: &BlobHash, size: u64) -> Needed {
        let begun = index.partial.get(hash).is_some_and(|held| held.size == size);
        // What a running download is going to write is not counted as free in the first place.
        if index.complete.contains_key(hash) || begun && index.active.contains(hash) {
            return Needed::whole(0);
        }
        if !begun {
            return Needed::whole(size);
        }
        // The quota counts an incomplete blob whole, the disk what is there of it.
        Needed {
            quota: 0,
            disk: size.saturating_sub(on_disk(&self.shared.layout.part(hash))),
        }
    }

    fn room(
        &self,
        index: &mut Index,
        needed: Needed,
        keep: impl Fn(&BlobHash) -> bool,
    ) -> Result<Collected, BlobError> {
        let quota = self.shared.quota_bytes;
        let over = match needed.quota {
            0 => 0,
            bytes => index.bytes.saturating_add(bytes).saturating_sub(quota),
        };
        let free = self.free_bytes(index)?;
        let left = needed.disk.min(LEFT_BYTES);
        let short = match needed.disk {
            0 => 0,
            bytes => bytes.saturating_add(left).saturating_sub(free),
        };
        if over == 0 && short == 0 {
            return Ok(Collected::default());
        }
        let (mut counted, mut freed, mut leaving) = (0_u64, 0_u64, Vec::new());
        for (hash, held) in self.least_used(index, keep) {
            if counted >= over && freed >= short {
                break;
            }
            counted = counted.saturating_add(held.size);
            freed = freed.saturating_add(self.file_bytes(index, &hash));
            leaving.push(hash);
        }
        if counted < over {
            return Err(BlobError::QuotaExceeded {
                needed: needed.quota,
                used: index.bytes,
                quota,
            });
        }
        if freed < short {
            return Err(BlobError::DiskLow {
                needed: needed.disk,
                free,
                left,
                dir: self.shared.layout.dir().to_path_buf(),
            });
        }
        self.remove_all(index, leaving)
    }

    /// What may give way, least recently used first.
    fn least_used(&self, index: &Index, keep: impl Fn(&BlobHash) -> bool) -> Vec<(BlobHash, StoredBlob)> {
        let all = index.complete.iter().chain(&index.partial);
        let mut found: Vec<(BlobHash, StoredBlob)> = all
            .filter(|(hash, _)| index.is_free(hash) && !keep(hash))
            .map(|(hash, held)| (*hash, *held))
            .collect();
        found.sort_by_key(|(hash, held)| (held.used, *hash));
        found
    }

    /// Whether the disk takes an import, before hours are spent on a copy that cannot end well.
    pub(super) fn check_disk(&self, index: &Index, needed: u64) -> Result<(), BlobError> {
        let free = self.free_bytes(index)?;
        if needed <= free {
            return Ok(());
        }
        Err(BlobError::DiskLow {
            needed,
            free,
            left: 0,
            dir: self.shared.layout.dir().to_path_buf(),
        })
    }

    /// Free bytes of the store's disk, without those that running downloads are going to write.
    fn free_bytes(&self, index: &Index) -> Result<u64, BlobError> {
        let layout = &self.shared.layout;
        let free = (self.shared.free_bytes)(layout.dir())
            .map_err(BlobError::io("check the free space of", layout.dir()))?;
        let promised = index.active.iter().filter_map(|hash| {
            let held = index.partial.get(hash)?;
            Some(held.size.saturating_sub(on_disk(&layout.part(hash))))
        });
        Ok(promised.fold(free, u64::saturating_sub))
    }

    fn file_bytes(&self, index: &Index, hash: &BlobHash) -> u64 {
        let layout = &self.shared.layout;
        if index.complete.contains_key(hash) {
            on_disk(&layout.data(hash))
        } else {
            on_disk(&layout.part(hash))
        }
    }
}

/// What the system says about the disk of a folder.
pub(super) fn free_bytes(dir: &Path) -> io::Result<u64> {
    let disk = rustix::fs::statvfs(dir)?;
    Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
}

/// Bytes that a file takes on the disk; a sparse one takes less than its length.
fn on_disk(path: &Path) -> u64 {
    path.metadata()
        .map_or(0, |found| found.blocks().saturating_mul(BLOCK_BYTES))
}
