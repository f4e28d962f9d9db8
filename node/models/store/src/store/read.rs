//! Reading what is stored, checked against the hash.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use super::BlobStore;
use crate::error::BlobError;
use crate::geometry::{BlobHash, group_len, group_start, groups, way};
use crate::proof::{NODE_BYTES, Node, Trail};

/// The two files of a blob, complete or not, read as groups with their proofs.
#[derive(Debug)]
pub(super) struct GroupFiles {
    size: u64,
    data: File,
    nodes: File,
    trail: Trail,
}

/// A blob opened for serving; it stays readable when the blob is completed or removed meanwhile.
#[derive(Debug)]
pub struct BlobReader {
    hash: BlobHash,
    path: PathBuf,
    is_complete: bool,
    files: GroupFiles,
}

impl BlobStore {
    /// The bytes of a blob of at most `bytes_max`, checked.
    ///
    /// # Errors
    /// [`BlobError::NotFound`], [`BlobError::TooLarge`], [`BlobError::Damaged`], [`BlobError::Io`].
    pub fn read(&self, hash: &BlobHash, bytes_max: u64) -> Result<Vec<u8>, BlobError> {
        let size = self.used(hash).ok_or(BlobError::NotFound { hash: *hash })?;
        if size > bytes_max {
            return Err(BlobError::TooLarge {
                size,
                size_max: bytes_max,
            });
        }
        let path = self.shared.layout.data(hash);
        let bytes = fs::read(&path).map_err(BlobError::io("read", &path))?;
        if BlobHash::of(&bytes) == *hash {
            return Ok(bytes);
        }
        // The tree nodes tell where; if they verify after all, the file changed in between.
        self.verify(hash)?;
        Err(BlobError::Damaged {
            hash: *hash,
            path,
            group: 0,
        })
    }

    /// Reads a whole blob and checks every group. About a second per GiB.
    ///
    /// # Errors
    /// [`BlobError::Damaged`] names the first group that is not what the hash says;
    /// [`BlobError::NotFound`], [`BlobError::Io`].
    pub fn verify(&self, hash: &BlobHash) -> Result<(), BlobError> {
        let size = self.size(hash).ok_or(BlobError::NotFound { hash: *hash })?;
        let mut reader = self.reader_of(hash, size, true)?;
        let mut frame = Vec::new();
        for group in 0..groups(size) {
            frame.clear();
            reader.append(group, &mut frame)?;
        }
        match size {
            0 if BlobHash::of(&[]) != *hash => Err(reader.damaged(0)),
            _ => Ok(()),
        }
    }

    /// Opens a complete blob, which counts as a use of it.
    pub fn reader(&self, hash: &BlobHash) -> Result<BlobReader, BlobError> {
        let size = self.used(hash).ok_or(BlobError::NotFound { hash: *hash })?;
        self.reader_of(hash, size, true)
    }

    /// Opens a blob that may be incomplete.
    ///
    /// # Errors
    /// [`BlobError::NotFound`] when no download of it has begun; [`BlobError::Io`].
    pub fn partial_reader(&self, hash: &BlobHash) -> Result<BlobReader, BlobError> {
        // The lock keeps a finishing download from renaming the file before it is open.
        let index = self.index();
        let partial = index
            .partial
            .get(hash)
            .filter(|_| !index.complete.contains_key(hash));
        let Some(held) = partial else {
            drop(index);
            return self.reader(hash);
        };
        match self.reader_of(hash, held.size, false) {
            // A download is in the index just before its files exist.
            Err(BlobError::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound => {
                Err(BlobError::NotFound { hash: *hash })
            }
            opened => opened,
        }
    }

    fn reader_of(&self, hash: &BlobHash, size: u64, is_complete: bool) -> Result<BlobReader, BlobError> {
        let layout = &self.shared.layout;
        let path = if is_complete {
            layout.data(hash)
        } else {
            layout.part(hash)
        };
        let nodes = layout.outboard(hash);
        let data = File::open(&path).map_err(BlobError::io("open", &path))?;
        let nodes = File::open(&nodes).map_err(BlobError::io("open", &nodes))?;
        Ok(BlobReader {
            hash: *hash,
            path,
            is_complete,
            files: GroupFiles::new(hash, size, data, nodes),
        })
    }
}

impl BlobReader {
    /// Bytes of the blob.
    pub fn size(&self) -> u64 {
        self.files.size
    }

    /// Whether the blob was complete when it was opened. Otherwise its size is only the announced one.
    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Appends a group as it is sent: the length of its frame, its way in the tree, its bytes. Where the files do
    /// not hold what the hash says, nothing is appended.
    ///
    /// # Errors
    /// [`BlobError::NotFound`] for a group that an incomplete blob lacks; [`BlobError::Damaged`]; [`BlobError::Io`].
    pub fn append(&mut self, group: u32, frames: &mut Vec<u8>) -> Result<(), BlobError> {
        match self.files.append(group, frames) {
            Ok(true) => Ok(()),
            Ok(false) if self.is_complete => Err(self.damaged(group)),
            Ok(false) => Err(BlobError::NotFound { hash: self.hash }),
            Err(error) => Err(BlobError::io("read", &self.path)(error)),
        }
    }

    /// The frame of one group.
    #[cfg(test)]
    pub(crate) fn frame(&mut self, group: u32) -> Result<Vec<u8>, BlobError> {
        let mut frames = Vec::new();
        self.append(group, &mut frames)?;
        Ok(frames.split_off(4))
    }

    fn damaged(&self, group: u32) -> BlobError {
        BlobError::Damaged {
            hash: self.hash,
            path: self.path.clone(),
            group,
        }
    }
}

impl GroupFiles {
    pub(super) fn new(hash: &BlobHash, size: u64, data: File, nodes: File) -> Self {
        Self {
            size,
            data,
            nodes,
            trail: Trail::new(hash, size),
        }
    }

    /// Appends the length of a group's frame and the frame; says whether the group is what the hash says, and
    /// appends nothing where it is not.
    pub(super) fn append(&mut self, group: u32, frames: &mut Vec<u8>) -> io::Result<bool> {
        let start = frames.len();
        let proved = self.try_append(group, frames);
        if !matches!(proved, Ok(true)) {
            frames.truncate(start);
        }
        match proved {
            // A file that ends early lacks the group.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(false),
            proved => proved,
        }
    }

    fn try_append(&mut self, group: u32, frames: &mut Vec<u8>) -> io::Result<bool> {
        let bytes = usize::try_from(group_len(self.size, group)).unwrap_or_default();
        let depth = way(groups(self.size), group).count();
        let length = u32::try_from(depth * NODE_BYTES + bytes).unwrap_or_default();
        frames.extend_from_slice(&length.to_be_bytes());
        for (depth, turn) in way(groups(self.size), group).enumerate() {
            let node = match self.trail.known(depth, turn) {
                Some(node) => node,
                None => self.node(turn.place)?,
            };
            if self.trail.take(depth, turn, &node).is_none() {
                return Ok(false);
            }
            frames.extend_from_slice(&node);
        }
        let start = frames.len();
        frames.resize(start + bytes, 0);
        let target = frames.get_mut(start..).unwrap_or_default();
        self.data.read_exact_at(target, group_start(group))?;
        Ok(self.trail.proves(depth, group, target))
    }

    fn node(&self, place: u32) -> io::Result<Node> {
        let mut node = [0; NODE_BYTES];
        self.nodes.read_exact_at(&mut node, node_start(place))?;
        Ok(node)
    }
}

/// First byte of a node in the file of nodes.
pub(super) fn node_start(place: u32) -> u64 {
    // 64 bytes each.
    u64::from(place) << 6
}
