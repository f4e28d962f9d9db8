//! The node's side of the spool, and the queue of labels for a node that is stopped.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use fieldmark_results::traffic::Feedback;

use crate::files::{self, Appender, Directory, Kind, present};
use crate::format::{self, Content};
use crate::{BYTES_MAX, LABEL_BYTES_MAX};

/// No writer creates a larger file.
const READ_BYTES_MAX: u64 = 2 * LABEL_BYTES_MAX;

/// The spool of a data directory.
#[derive(Debug)]
pub struct Spool {
    directory: Directory,
    labels: Mutex<Appender>,
    logged: Mutex<Appender>,
}

/// A file that no server writes to any more. It is claimed again until it is removed.
#[derive(Debug)]
pub struct Claimed {
    path: PathBuf,
    bytes: u64,
}

impl Spool {
    /// The spool of a data directory. Nothing is read or created yet.
    #[must_use]
    pub fn new(data_dir: &Path) -> Self {
        let directory = Directory::of(data_dir);
        let labels = Mutex::new(Appender::new(directory.clone(), Kind::Labels));
        let logged = Mutex::new(Appender::new(directory.clone(), Kind::Samples));
        Self {
            directory,
            labels,
            logged,
        }
    }

    /// Its directory.
    #[must_use]
    pub fn path(&self) -> &Path {
        self.directory.path()
    }

    /// Takes everything that has been written: sample files in the order of writing, then label files. A label never precedes a
    /// sample that was written before it, nor a response its sample.
    ///
    /// # Errors
    /// If the directory cannot be read or changed. A missing directory is empty.
    pub fn claim(&self) -> io::Result<Vec<Claimed>> {
        let labels = claimed(self.directory.list(Kind::Labels)?)?;
        // A listing may contain a new file and miss its predecessor, which a second listing contains.
        let Some(newest) = self.directory.list(Kind::Samples)?.pop() else {
            return Ok(labels);
        };
        let mut samples = self.directory.list(Kind::Samples)?;
        samples.retain(|path| *path <= newest);
        let mut all = claimed(samples)?;
        all.extend(labels);
        Ok(all)
    }

    /// Queues labels and ratings for the node. They are durable on return.
    ///
    /// # Errors
    /// [`ErrorKind::QuotaExceeded`] beyond [`LABEL_BYTES_MAX`], and errors of the disk.
    pub fn queue(&self, feedback: &[Feedback]) -> io::Result<()> {
        if feedback.is_empty() {
            return Ok(());
        }
        let mut payload = Vec::new();
        format::put_feedback(&mut payload, feedback);
        let mut labels = self.labels.lock().unwrap_or_else(PoisonError::into_inner);
        if self.directory.measure(Kind::Labels, Duration::MAX)? + payload.len() as u64 > LABEL_BYTES_MAX {
            let message = format!(
                "the queue of labels is full ({} MiB); start the node with `fieldmark node run`, which empties it",
                LABEL_BYTES_MAX >> 20
            );
            return Err(io::Error::new(ErrorKind::QuotaExceeded, message));
        }
        labels.append(&[], &payload)?;
        labels.sync()
    }

    /// Queues logged predictions for the node, in files without served ones. They are durable on return.
    ///
    /// # Errors
    /// [`ErrorKind::QuotaExceeded`] beyond [`BYTES_MAX`], and errors of the disk.
    pub fn queue_content(&self, content: &Content) -> io::Result<()> {
        let payload = content.payload();
        let mut file = self.logged.lock().unwrap_or_else(PoisonError::into_inner);
        if self.directory.measure(Kind::Samples, Duration::MAX)? + payload.len() as u64 > BYTES_MAX {
            let message = format!(
                "the spool is full ({} MiB); start the node with `fieldmark node run`, which empties it",
                BYTES_MAX >> 20
            );
            return Err(io::Error::new(ErrorKind::QuotaExceeded, message));
        }
        file.append(&[], &payload)?;
        file.sync()
    }
}

fn claimed(paths: Vec<PathBuf>) -> io::Result<Vec<Claimed>> {
    let mut all = Vec::with_capacity(paths.len());
    for path in paths {
        if let Some(path) = files::claim(path)?
            && let Some(found) = present(fs::metadata(&path))?
        {
            let bytes = found.len();
            all.push(Claimed { path, bytes });
        }
    }
    Ok(all)
}

impl Claimed {
    /// Its path.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Its size.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Its content, up to a torn or damaged frame. A file that has been removed is empty.
    ///
    /// # Errors
    /// Those of the disk.
    pub fn read(&self) -> io::Result<Content> {
        let mut bytes = Vec::with_capacity(usize::try_from(self.bytes.min(READ_BYTES_MAX)).unwrap_or(0));
        if let Some(file) = present(File::open(&self.path))? {
            file.take(READ_BYTES_MAX).read_to_end(&mut bytes)?;
        }
        Ok(format::decode(&bytes))
    }

    /// Removes it, unless that has been done.
    ///
    /// # Errors
    /// Those of the disk.
    pub fn remove(self) -> io::Result<()> {
        present(fs::remove_file(&self.path)).map(drop)
    }
}
