//! The spool directory and its files, which are named `TIME-RANDOM.KIND`, and `TIME-RANDOM.KIND.claimed` once the node has them.
//!
//! Names are never reused, and those of one writer sort in the order of writing. A writer appends, and the node renames, under an
//! exclusive lock on the file.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use fieldmark_protocol::RecordId;
use fieldmark_results::traffic::ServedModel;

use crate::format::{MAGIC, frame_header, put_model};

/// A writer starts another file once its current one has this size.
const FILE_BYTES: u64 = 4 << 20;
/// Or this age, so that files can expire as a whole.
const FILE_AGE: Duration = Duration::from_secs(3_600);
/// How long a lock is waited for. The process that holds it may be suspended.
const LOCK_WAIT: Duration = Duration::from_secs(1);
const LOCK_PAUSE: Duration = Duration::from_micros(500);
/// How many files in a row a writer may lose to the node during one append.
const ATTEMPTS: usize = 64;
const CLAIMED: &str = ".claimed";

/// What a file holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Samples,
    Labels,
}

impl Kind {
    fn suffix(self) -> &'static str {
        match self {
            Self::Samples => ".samples",
            Self::Labels => ".labels",
        }
    }
}

/// The spool of a data directory.
#[derive(Debug, Clone)]
pub(crate) struct Directory(PathBuf);

impl Directory {
    pub(crate) fn of(data_dir: &Path) -> Self {
        Self(data_dir.join("spool"))
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    /// Creates it, unless it exists.
    pub(crate) fn create(&self) -> io::Result<()> {
        match DirBuilder::new().mode(0o700).create(&self.0) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists && self.0.is_dir() => Ok(()),
            Err(error) => Err(error),
            Ok(()) => File::open(self.0.join(".."))?.sync_all(),
        }
    }

    /// The files of a kind, claimed or not, oldest first.
    pub(crate) fn list(&self, kind: Kind) -> io::Result<Vec<PathBuf>> {
        let mut paths = Vec::new();
        for entry in present(fs::read_dir(&self.0))?.into_iter().flatten() {
            let entry = entry?;
            let name = entry.file_name();
            let name = name.to_str().unwrap_or_default();
            if name.trim_end_matches(CLAIMED).ends_with(kind.suffix())
                && entry.file_type().is_ok_and(|found| found.is_file())
            {
                paths.push(entry.path());
            }
        }
        paths.sort();
        Ok(paths)
    }

    /// The total size of the files of a kind, after removing those that were last written more than `age_max` ago.
    pub(crate) fn measure(&self, kind: Kind, age_max: Duration) -> io::Result<u64> {
        let mut bytes = 0;
        for path in self.list(kind)? {
            let Some(found) = present(fs::metadata(&path))? else {
                continue;
            };
            let is_expired = found.modified()?.elapsed().is_ok_and(|age| age > age_max);
            if !is_expired || fs::remove_file(&path).is_err() {
                bytes += found.len();
            }
        }
        Ok(bytes)
    }
}

/// `None` in place of the error that a file does not exist.
pub(crate) fn present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Locks a file, or gives up after [`LOCK_WAIT`]. Nothing is lost without the lock, because a writer repeats an append whose file
/// was taken meanwhile.
fn lock(file: &File) {
    let began = Instant::now();
    while matches!(file.try_lock(), Err(TryLockError::WouldBlock)) && began.elapsed() < LOCK_WAIT {
        std::thread::sleep(LOCK_PAUSE);
    }
}

/// Takes a file from its writer and returns its new path, or `None` if it no longer exists.
pub(crate) fn claim(path: PathBuf) -> io::Result<Option<PathBuf>> {
    if path.to_string_lossy().ends_with(CLAIMED) {
        return Ok(Some(path));
    }
    let Some(file) = present(File::open(&path))? else {
        return Ok(None);
    };
    let mut claimed = path.clone().into_os_string();
    claimed.push(CLAIMED);
    lock(&file);
    let renamed = present(fs::rename(&path, &claimed));
    // Closing is not enough: a child process that is being started shares the descriptor.
    let _ = file.unlock();
    Ok(renamed?.map(|()| claimed.into()))
}

/// Appends frames to a succession of files.
#[derive(Debug)]
pub(crate) struct Appender {
    directory: Directory,
    kind: Kind,
    current: Option<Segment>,
    /// The time in the name of the last file, in Unix nanoseconds. It grows even if the clock is set back.
    stamp: u128,
}

/// The file that is being appended to.
#[derive(Debug)]
struct Segment {
    file: File,
    path: PathBuf,
    inode: u64,
    created: Instant,
    bytes: u64,
    /// The size at the last `fsync`.
    synced: u64,
    /// The models that it describes.
    models: BTreeSet<RecordId>,
}

impl Appender {
    pub(crate) fn new(directory: Directory, kind: Kind) -> Self {
        Self {
            directory,
            kind,
            current: None,
            stamp: 0,
        }
    }

    /// Appends a frame, after the descriptions of those `models` that the file lacks. After an error, the file may end in a torn
    /// frame, so the next append starts another.
    pub(crate) fn append(&mut self, models: &[Arc<ServedModel>], payload: &[u8]) -> io::Result<()> {
        let is_complete =
            |segment: &Segment| segment.bytes >= FILE_BYTES || segment.created.elapsed() > FILE_AGE;
        if self.current.as_ref().is_some_and(is_complete) {
            self.sync()?;
            self.current = None;
        }
        for _ in 0..ATTEMPTS {
            let mut segment = match self.current.take() {
                Some(segment) => segment,
                None => self.create()?,
            };
            lock(&segment.file);
            let is_written = segment.append(models, payload);
            let _ = segment.file.unlock();
            if is_written? {
                self.current = Some(segment);
                return Ok(());
            }
        }
        Err(io::Error::other(
            "spool files are removed as soon as they are created",
        ))
    }

    /// Makes everything durable that was appended to the current file.
    pub(crate) fn sync(&mut self) -> io::Result<()> {
        let Some(mut segment) = self.current.take() else {
            return Ok(());
        };
        if segment.synced < segment.bytes {
            segment.file.sync_data()?;
        }
        if segment.synced == 0 {
            File::open(self.directory.path())?.sync_all()?;
        }
        segment.synced = segment.bytes;
        self.current = Some(segment);
        Ok(())
    }

    /// Closes a file that the node has taken, so that its content does not outlive an erasure.
    pub(crate) fn release(&mut self) {
        self.current.take_if(|segment| !segment.is_own().unwrap_or(true));
    }

    fn create(&mut self) -> io::Result<Segment> {
        self.directory.create()?;
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        self.stamp = now.as_nanos().max(self.stamp + 1);
        let random = getrandom::u64().map_err(|error| io::Error::other(error.to_string()))?;
        let name = format!("{:020}-{random:016x}{}", self.stamp, self.kind.suffix());
        let path = self.directory.path().join(name);
        let file = (OpenOptions::new().append(true).create_new(true).mode(0o600)).open(&path)?;
        Ok(Segment {
            inode: file.metadata()?.ino(),
            file,
            path,
            created: Instant::now(),
            bytes: 0,
            synced: 0,
            models: BTreeSet::new(),
        })
    }
}

impl Segment {
    fn is_own(&self) -> io::Result<bool> {
        Ok(present(fs::metadata(&self.path))?.is_some_and(|found| found.ino() == self.inode))
    }

    /// Returns whether the file was still this writer's, both before and after.
    fn append(&mut self, models: &[Arc<ServedModel>], payload: &[u8]) -> io::Result<bool> {
        if !self.is_own()? {
            return Ok(false);
        }
        let mut head = Vec::from(if self.bytes == 0 { MAGIC } else { &[] });
        let mut described = Vec::new();
        for model in models.iter().filter(|model| self.models.insert(model.id)) {
            put_model(&mut described, model);
        }
        if !described.is_empty() {
            head.extend(frame_header(&described));
            head.extend(described);
        }
        head.extend(frame_header(payload));
        self.file.write_all(&head)?;
        self.file.write_all(payload)?;
        self.bytes += (head.len() + payload.len()) as u64;
        self.is_own()
    }
}
