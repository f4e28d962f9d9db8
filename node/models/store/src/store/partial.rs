//! Incomplete blobs: verified groups written in any order, resumable.
//!
//! Groups come in short rows. Of each row the data are written, then the tree nodes that are new, then the bits,
//! without a sync: a killed process loses none of them. A power failure can, so that the groups a bitmap claims
//! are checked once where the system was started since (`mark.rs`): it costs groups, and never leaves wrong ones.
//! Data go to the disk while more arrive, in portions of [`SYNC_GROUPS`], so that the end does not wait for all of
//! them.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::bitmap::{self, Bitmap};
use super::read::{GroupFiles, node_start};
use super::space::StoredBlob;
use super::{BlobStore, check_size, layout, mark};
use crate::error::BlobError;
use crate::geometry::{BlobHash, group_start, groups};
use crate::proof::{NewNode, Trail};

/// Groups after which what was written is sent to the disk: 32 MiB.
const SYNC_GROUPS: u32 = 512;
/// Most rows whose way through the tree is remembered.
const TRAILS_MAX: usize = 32;

/// The result of opening a download.
#[derive(Debug)]
pub enum Opened {
    /// There is nothing to do.
    Complete,
    /// Groups are missing.
    Partial(Partial),
}

/// Why groups were not taken.
#[derive(Debug)]
pub enum AcceptError {
    /// The bytes are not the group's. Those before it were written.
    Bad { group: u32 },
    /// They are, but could not be written.
    Store(BlobError),
}

/// An incomplete blob. While it exists no second one of the same blob is opened.
#[derive(Debug)]
pub struct Partial {
    claim: Claim,
    size: u64,
    data: File,
    behind: Arc<Behind>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    bitmap: Bitmap,
    bits: File,
    nodes: File,
    /// Where rows ended, by the group that comes next, so that the next row of a stripe goes on from there.
    trails: BTreeMap<u32, Trail>,
    unsynced: u32,
}

/// Sends data to the disk while more are written. It holds no claim: an abandoned download can be opened again
/// while the disk still works on it.
#[derive(Debug)]
struct Behind {
    data: File,
    part: PathBuf,
    mark: PathBuf,
    state: Mutex<Sending>,
}

#[derive(Debug, Default)]
struct Sending {
    is_running: bool,
    /// The system tells a failure once, to whoever syncs first.
    failure: Option<io::Error>,
}

/// The right to write an incomplete blob, given back on drop.
#[derive(Debug)]
struct Claim {
    store: BlobStore,
    hash: BlobHash,
    /// Whether nothing of the blob was there before.
    fresh: bool,
}

impl BlobStore {
    /// Opens or resumes a download of an announced size.
    pub fn open_partial(&self, hash: &BlobHash, size: u64) -> Result<Opened, BlobError> {
        check_size(size)?;
        if size == 0 && !self.contains(hash) {
            if *hash != BlobHash::of(&[]) {
                return Err(BlobError::NotEmpty { hash: *hash });
            }
            self.import_bytes(&[])?;
        }
        let Some(claim) = self.claim(hash, size)? else {
            return Ok(Opened::Complete);
        };
        let fresh = claim.fresh;
        let opened = Partial::open(claim, size);
        if opened.is_err() && fresh {
            // Room in the quota without a file to show for it would be lost until the next start.
            let _ = self.remove(hash);
        }
        opened.map(Opened::Partial)
    }

    /// Takes the blob for one download; `None` when it is complete.
    fn claim(&self, hash: &BlobHash, size: u64) -> Result<Option<Claim>, BlobError> {
        let mut index = self.index();
        let conflict = |stored| BlobError::SizeConflict {
            hash: *hash,
            stored,
            announced: size,
        };
        if let Some(held) = index.complete.get(hash) {
            return if held.size == size {
                Ok(None)
            } else {
                Err(conflict(held.size))
            };
        }
        if index.active.contains(hash) {
            return Err(BlobError::InUse { hash: *hash });
        }
        let known = index.partial.get(hash).map(|held| held.size);
        if let Some(stored) = known.filter(|stored| *stored != size) {
            // The last group proves a size; without it the earlier announcement may have been the lie.
            let bitmap = bitmap::load(&self.shared.layout.bitmap(hash), stored)?;
            if groups(stored).checked_sub(1).is_some_and(|last| bitmap.has(last)) {
                return Err(conflict(stored));
            }
            self.remove_from(&mut index, hash)?;
        }
        let fresh = known != Some(size);
        if fresh {
            self.reserve(&mut index, size)?;
        }
        index.partial.insert(*hash, StoredBlob::now(size));
        index.active.insert(*hash);
        Ok(Some(Claim {
            store: self.clone(),
            hash: *hash,
            fresh,
        }))
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.store.index().active.remove(&self.hash);
    }
}

impl Partial {
    fn open(claim: Claim, size: u64) -> Result<Self, BlobError> {
        let layout = &claim.store.shared.layout;
        layout.create_shelf(&claim.hash)?;
        let (part, mark) = (layout.part(&claim.hash), layout.mark(&claim.hash));
        let data = open_file(&part)?;
        layout::open_to_all(&data);
        data.set_len(size).map_err(BlobError::io("extend", &part))?;
        let again = || data.try_clone().map_err(BlobError::io("open", &part));
        let nodes_path = layout.outboard(&claim.hash);
        let nodes = open_file(&nodes_path)?;

        let path = layout.bitmap(&claim.hash);
        let mut bitmap = bitmap::load(&path, size)?;
        if bitmap.present() > 0 && !mark::holds(&mark) {
            let nodes = nodes.try_clone().map_err(BlobError::io("open", &nodes_path))?;
            drop_wrong_groups(&mut bitmap, GroupFiles::new(&claim.hash, size, again()?, nodes));
        }
        let bits = open_file(&path)?;
        let bytes = bitmap.encode(size);
        bits.set_len(super::count(bytes.len()))
            .and_then(|()| bits.write_all_at(&bytes, 0))
            .map_err(BlobError::io("write", &path))?;
        mark::set(&mark)?;
        let behind = Behind {
            data: again()?,
            part,
            mark,
            state: Mutex::default(),
        };
        let state = State {
            bitmap,
            bits,
            nodes,
            trails: BTreeMap::new(),
            unsynced: 0,
        };
        Ok(Self {
            claim,
            size,
            data,
            behind: Arc::new(behind),
            state: Mutex::new(state),
        })
    }

    /// Number of groups that are there.
    pub fn present(&self) -> u32 {
        self.state().bitmap.present()
    }

    /// The groups that are missing, in ascending ranges.
    pub fn missing(&self) -> Vec<Range<u32>> {
        self.state().bitmap.missing()
    }

    /// Checks the frames of consecutive groups against the hash and writes them; returns which groups they are. The
    /// first wrong one ends it, and nothing is written of its data.
    pub fn accept<'a>(
        &self,
        first: u32,
        frames: impl IntoIterator<Item = &'a [u8]>,
    ) -> Result<Range<u32>, AcceptError> {
        let mut state = self.state();
        let mut trail = match state.trails.remove(&first) {
            Some(trail) => trail,
            None => Trail::new(&self.claim.hash, self.size),
        };
        let (mut next, mut new, mut bad) = (first, Vec::new(), None);
        for frame in frames {
            let Some(bytes) = trail.open(next, frame, &mut new) else {
                bad = Some(AcceptError::Bad { group: next });
                break;
            };
            // Another provider may have been faster, and the group may be being read.
            if !state.bitmap.has(next) {
                let written = self.data.write_all_at(bytes, group_start(next));
                written
                    .map_err(|error| AcceptError::Store(BlobError::io("write", &self.behind.part)(error)))?;
            }
            next += 1;
        }
        self.note(&mut state, first..next, &new)
            .map_err(AcceptError::Store)?;
        if let Some(bad) = bad {
            return Err(bad);
        }
        while state.trails.len() >= TRAILS_MAX {
            state.trails.pop_first();
        }
        state.trails.insert(next, trail);
        Ok(first..next)
    }

    /// Writes what belongs to data that were written: tree nodes first, then bits.
    fn note(&self, state: &mut State, run: Range<u32>, new: &[NewNode]) -> Result<(), BlobError> {
        let layout = &self.claim.store.shared.layout;
        let hash = &self.claim.hash;
        for row in new.chunk_by(|(place, _), (next, _)| place + 1 == *next) {
            let Some((place, _)) = row.first() else { continue };
            let bytes: Vec<u8> = row.iter().flat_map(|(_, node)| *node).collect();
            let written = state.nodes.write_all_at(&bytes, node_start(*place));
            written.map_err(BlobError::io("write", &layout.outboard(hash)))?;
        }
        let Some((place, bytes)) = state.bitmap.set(run.clone()) else {
            return Ok(());
        };
        if let Err(error) = state.bits.write_all_at(bytes, place) {
            run.for_each(|group| state.bitmap.clear(group));
            return Err(BlobError::io("write", &layout.bitmap(hash))(error));
        }
        state.unsynced = state.unsynced.saturating_add(run.end.saturating_sub(run.start));
        Ok(())
    }

    /// What sends the written data to the disk, where enough are waiting and nothing does it yet. It blocks, and
    /// is meant to run beside [`Self::accept`].
    pub fn sync_due(&self) -> Option<impl FnOnce() + Send + 'static + use<>> {
        let mut state = self.state();
        if state.unsynced < SYNC_GROUPS || !self.behind.start() {
            return None;
        }
        state.unsynced = 0;
        let behind = Arc::clone(&self.behind);
        Some(move || behind.run())
    }

    /// Gives the blob its name if every group is there; returns whether that is so.
    pub fn finish(&self) -> Result<bool, BlobError> {
        let state = self.state();
        if !state.bitmap.is_full() {
            return Ok(false);
        }
        let store = &self.claim.store;
        let (layout, hash) = (&store.shared.layout, &self.claim.hash);
        self.behind.run();
        if let Some(error) = self.behind.lock().failure.take() {
            return Err(BlobError::io("sync", &self.behind.part)(error));
        }
        state
            .nodes
            .sync_data()
            .map_err(BlobError::io("sync", &layout.outboard(hash)))?;
        let mut index = store.index();
        if index.complete.contains_key(hash) {
            // An import was faster.
            layout::remove(&layout.part(hash))?;
            index.bytes = index.bytes.saturating_sub(self.size);
        } else {
            layout::rename(&layout.part(hash), &layout.data(hash))?;
            index.complete.insert(*hash, StoredBlob::now(self.size));
        }
        index.partial.remove(hash);
        layout::remove(&layout.bitmap(hash))?;
        mark::lift(&self.behind.mark)?;
        Ok(true)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // A panic while it was held can at worst leave a bit unset: the group is fetched again.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Behind {
    fn start(&self) -> bool {
        !std::mem::replace(&mut self.lock().is_running, true)
    }

    fn run(&self) {
        let synced = self.data.sync_data();
        let mut state = self.lock();
        state.is_running = false;
        if let Err(error) = synced {
            // Groups may be lost although the bitmap claims them.
            if let Err(error) = mark::lift(&self.mark) {
                tracing::warn!(%error, "a failed write may not be detected until later");
            }
            state.failure = Some(error);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Sending> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Clears the bits of groups that are not what the hash says.
fn drop_wrong_groups(bitmap: &mut Bitmap, mut files: GroupFiles) {
    let mut frame = Vec::new();
    for group in 0..bitmap.groups() {
        frame.clear();
        if bitmap.has(group) && !matches!(files.append(group, &mut frame), Ok(true)) {
            bitmap.clear(group);
        }
    }
}

fn open_file(path: &Path) -> Result<File, BlobError> {
    OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .open(path)
        .map_err(BlobError::io("open", path))
}
