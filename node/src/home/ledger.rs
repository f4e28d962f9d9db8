//! Opens the store of a data directory, and detects that it has been rolled back.
//!
//! `store-mark` holds a copy of the store's [`Mark`], written after each commit. A store that is behind this copy has lost commits.
//! Without a valid copy only a missing store is detected here; peers reveal other losses.

use std::fs::{self, File};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use fieldmark_ledger::store::MemoryStore;
use fieldmark_ledger_rocks::{OpenError, RocksStore};
use fieldmark_node_core::kernel::mark::Mark;
use fieldmark_node_core::kernel::roster;
use fieldmark_node_core::series::restore;
use fieldmark_protocol::machine::{Read, Store as _};

use super::{Home, HomeError, RestoreError, now_ms, settings};

const MARK: &str = "store-mark";
const MARK_BYTES: u64 = 40;

/// The open mark file. A mark is overwritten in place by one write within a sector, so a kill leaves the old or the new one.
#[derive(Debug)]
pub(crate) struct MarkFile {
    file: File,
    path: PathBuf,
}

impl MarkFile {
    /// Opens or creates the file in a data directory. Even without a valid mark, it shows that the directory has had a store.
    pub(crate) fn open(dir: &Path) -> Result<Self, HomeError> {
        let path = dir.join(MARK);
        let mut options = File::options();
        options.write(true).create(true).truncate(false).mode(0o600);
        let opened = options.open(&path).and_then(|file| {
            if file.metadata()?.len() != MARK_BYTES {
                file.set_len(MARK_BYTES)?;
                File::open(dir)?.sync_all()?;
            }
            Ok(file)
        });
        let file = opened.map_err(HomeError::io("open", &path))?;
        Ok(Self { file, path })
    }

    /// Replaces the mark.
    pub(crate) fn write(&self, mark: Mark, must_sync: bool) -> Result<(), HomeError> {
        let mut written = self.file.write_all_at(&mark.encode(), 0);
        if must_sync {
            written = written.and_then(|()| self.file.sync_data());
        }
        written.map_err(HomeError::io("write", &self.path))
    }
}

impl Home {
    /// Opens the store for a node, and migrates the directory. After a rollback, the node has to catch up and be reconciled.
    ///
    /// # Errors
    /// [`RestoreError::Home`], [`RestoreError::Ledger`] and [`RestoreError::Store`].
    pub fn open_ledger(&self) -> Result<RocksStore, RestoreError> {
        self.note_lost_ledger()?;
        let mut store = RocksStore::open(&self.ledger_dir())?;
        self.prepare_ledger(&mut store)?;
        if let Some(founder) = &self.config.founder {
            store.commit(&roster::mark_private(founder))?;
        }
        Ok(store)
    }

    /// Opens the store for reading, also beside a running node. A rollback is first recorded in the store.
    ///
    /// # Errors
    /// As [`Home::open_ledger`], and [`RestoreError::Incomplete`].
    pub fn read_ledger(&self) -> Result<RocksStore, RestoreError> {
        self.note_lost_ledger()?;
        // A running node advances both, so the mark must be read first.
        let outside = self.outside_mark();
        let dir = self.ledger_dir();
        let store = RocksStore::read_only(&dir)?;
        let Some(outside) = outside else {
            return Ok(store);
        };
        if restore::check(&store, &outside, &self.identity.public(), now_ms())?.is_none() {
            return Ok(store);
        }
        drop(store);
        match self.update_ledger(|_| Ok(())) {
            Ok(()) => Ok(RocksStore::read_only(&dir)?),
            Err(RestoreError::Ledger(OpenError::Locked { .. })) => Err(RestoreError::Incomplete { dir }),
            Err(error) => Err(error),
        }
    }

    /// Like [`Home::read_ledger`], but creates no store in an unused directory.
    ///
    /// # Errors
    /// As [`Home::read_ledger`].
    pub fn snapshot(&self) -> Result<Box<dyn Read>, RestoreError> {
        if self.has_ledger() || self.was_used() {
            return Ok(Box::new(self.read_ledger()?));
        }
        Ok(Box::new(MemoryStore::new()))
    }

    /// Whether the ledger exists.
    #[must_use]
    pub fn has_ledger(&self) -> bool {
        self.ledger_dir().join("CURRENT").exists()
    }

    /// Opens the store for a few commits while no node runs.
    pub(super) fn update_ledger(
        &self,
        work: impl FnOnce(&mut RocksStore) -> Result<(), RestoreError>,
    ) -> Result<(), RestoreError> {
        self.note_lost_ledger()?;
        RocksStore::update(&self.ledger_dir(), |store| {
            self.prepare_ledger(store)?;
            work(store)?;
            Ok(store.flush()?)
        })?
    }

    /// Finishes the migration, and compares the store with the mark file. The store's lock excludes other writers of that file.
    fn prepare_ledger(&self, store: &mut RocksStore) -> Result<(), RestoreError> {
        settings::raise_format(&self.path);
        let outside = self.outside_mark();
        if let Some(outside) = &outside
            && let Some(writes) = restore::check(&*store, outside, &self.identity.public(), now_ms())?
        {
            store.commit(&writes)?;
            tracing::warn!(
                "the store was lost or rolled back; this node signs nothing until it has synced its records from peers, and \
                 sends no report until you run `fieldmark budget reconcile`"
            );
        }
        if let Some(inside) = Mark::read(&*store)?
            && outside.is_none_or(|outside| outside.serial < inside.serial)
        {
            MarkFile::open(&self.path)?.write(inside, true)?;
        }
        Ok(())
    }

    /// Gives a used directory that has neither store nor mark the lowest mark. This comes before an empty store is created, so that
    /// a kill cannot hide the loss.
    fn note_lost_ledger(&self) -> Result<(), HomeError> {
        if self.was_used() && !self.has_ledger() && self.outside_mark().is_none() {
            let lowest = Mark {
                serial: 1,
                at_ms: now_ms(),
                ..Mark::default()
            };
            MarkFile::open(&self.path)?.write(lowest, true)?;
        }
        Ok(())
    }

    fn was_used(&self) -> bool {
        self.path.join(MARK).exists() || self.blobs_dir().exists()
    }

    fn outside_mark(&self) -> Option<Mark> {
        Mark::decode(&fs::read(self.path.join(MARK)).ok()?)
    }
}
