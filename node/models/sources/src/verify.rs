//! Checks files against the hashes that Git, Git LFS and Ollama use.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use fieldmark_protocol::id::ContentHash;
use sha1::Sha1;
use sha2::{Digest as _, Sha256};

use crate::{Error, Progress};

/// Bytes that are read at once.
pub(crate) const CHUNK_BYTES: usize = 256 * 1024;

/// Whether a text is a SHA-1 or SHA-256 hash in hex.
pub(crate) fn is_hash(text: &str) -> bool {
    matches!(text.len(), 40 | 64) && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

/// Hashes a file of a known size.
pub(crate) struct Verifier<'a> {
    expected: &'a str,
    content: Sha256,
    /// Other clients cache the files of a Fieldmark hub under this hash, and hubs of 0.2.0 list no other.
    blake3: blake3::Hasher,
    /// Present if the expected hash is a Git blob ID.
    git: Option<Sha1>,
}

impl<'a> Verifier<'a> {
    /// `expected` is the SHA-256 or BLAKE3 hash of the content, or the SHA-1 of its Git blob.
    pub(crate) fn new(expected: &'a str, size: u64) -> Self {
        Self {
            expected,
            content: Sha256::new(),
            blake3: blake3::Hasher::new(),
            git: (expected.len() == 40).then(|| Sha1::new_with_prefix(format!("blob {size}\0"))),
        }
    }

    pub(crate) fn update(&mut self, bytes: &[u8]) {
        self.content.update(bytes);
        self.blake3.update(bytes);
        if let Some(git) = &mut self.git {
            git.update(bytes);
        }
    }

    /// Hashes the content of a file.
    pub(crate) fn read(&mut self, path: &Path, progress: &dyn Progress) -> Result<(), Error> {
        let mut file = File::open(path).map_err(Error::io(path))?;
        let mut chunk = vec![0; CHUNK_BYTES];
        loop {
            let count = file.read(&mut chunk).map_err(Error::io(path))?;
            if count == 0 {
                return Ok(());
            }
            self.update(chunk.get(..count).unwrap_or_default());
            progress.advance(count as u64);
        }
    }

    /// The SHA-256 of the content, if the expected hash matches or is empty.
    pub(crate) fn finish(self) -> Option<ContentHash> {
        let sha256 = ContentHash::new(self.content.finalize().into());
        let found = self
            .git
            .map_or_else(|| sha256.to_string(), |git| hex::encode(git.finalize()));
        let blake3 = self.blake3.finalize().to_hex();
        ["", found.as_str(), blake3.as_str()]
            .contains(&self.expected)
            .then_some(sha256)
    }
}

/// The SHA-256 of a stored file, if it has the expected hash.
pub(crate) fn file(
    path: &Path,
    name: &str,
    expected: &str,
    progress: &dyn Progress,
) -> Result<Option<ContentHash>, Error> {
    let size = path.metadata().map_err(Error::io(path))?.len();
    progress.start(&format!("verifying {name}"), size, 0);
    let mut verifier = Verifier::new(expected, size);
    verifier.read(path, progress)?;
    Ok(verifier.finish())
}
