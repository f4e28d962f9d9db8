//! Resumable downloads into the cache. A blob gets its final name only after its hash has been checked.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::path::Path;
use std::time::Duration;

use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::release::ARTIFACT_BYTES_MAX;

use super::Entry;
use super::cache::Cache;
use super::client::{Client, header};
use crate::verify::{self, CHUNK_BYTES, Verifier, is_hash};
use crate::{Error, Progress};

/// Consecutive attempts without progress after which a download fails.
const ATTEMPTS: u32 = 3;
/// The pause after such an attempt, multiplied by their number.
const PAUSE: Duration = Duration::from_millis(500);

/// Adds a file to a snapshot, downloading it unless another commit has the same content. Returns its SHA-256.
pub(super) fn file(
    client: &Client,
    cache: &Cache,
    commit: &str,
    entry: &Entry,
    progress: &dyn Progress,
) -> Result<ContentHash, Error> {
    let (reference, path) = (&client.reference, &entry.path);
    if !is_hash(&entry.hash) {
        // The request reports why a gated repository is not accessible.
        client.file(commit, path, 0, progress)?;
        return Err(client.unexpected(&format!("no hash is listed for {path}")));
    }
    if entry.size > ARTIFACT_BYTES_MAX {
        let limit = ARTIFACT_BYTES_MAX >> 30;
        return Err(Error::Refused(format!(
            "{reference}: {path} is larger than {limit} GiB, the limit for a file of a package"
        )));
    }
    let _lock = cache.lock(entry, progress)?;
    let blob = cache.blob(&entry.hash);
    let stored = blob
        .is_file()
        .then(|| verify::file(&blob, path, &entry.hash, progress));
    let stored = stored.transpose()?;
    if stored == Some(None) {
        progress.note(&format!(
            "warning: the cached copy of {path} does not match its hash; downloading it again"
        ));
    }
    let sha256 = match stored.flatten() {
        Some(sha256) => sha256,
        None => {
            let partial = blob.with_added_extension("incomplete");
            let was_started = partial.exists();
            let download = || Download::open(client, commit, entry, &partial, progress)?.run();
            let sha256 = match download()? {
                // The bytes of the earlier run may have been damaged.
                None if was_started => download()?,
                outcome => outcome,
            };
            let sha256 = sha256.ok_or_else(|| {
                Error::Refused(format!(
                    "{reference}: the download of {path} does not match its hash and was discarded; try again, or check \
                     HF_ENDPOINT and your proxy settings"
                ))
            })?;
            fs::rename(&partial, &blob).map_err(Error::io(&blob))?;
            sha256
        }
    };
    cache.link(commit, entry)?;
    Ok(sha256)
}

/// A partial file and the hash of its content so far.
struct Download<'a> {
    client: &'a Client,
    commit: &'a str,
    entry: &'a Entry,
    path: &'a Path,
    progress: &'a dyn Progress,
    file: File,
    length: u64,
    verifier: Verifier<'a>,
}

impl<'a> Download<'a> {
    fn open(
        client: &'a Client,
        commit: &'a str,
        entry: &'a Entry,
        path: &'a Path,
        progress: &'a dyn Progress,
    ) -> Result<Self, Error> {
        let file = File::options().create(true).append(true).open(path);
        let file = file.map_err(Error::io(path))?;
        let length = file.metadata().map_err(Error::io(path))?.len();
        let mut verifier = Verifier::new(&entry.hash, entry.size);
        if length > 0 {
            progress.start(&format!("resuming {}", entry.path), entry.size, 0);
            verifier.read(path, progress)?;
        }
        Ok(Self {
            client,
            commit,
            entry,
            path,
            progress,
            file,
            length,
            verifier,
        })
    }

    /// Completes the file and returns its SHA-256. A file with the wrong hash is removed.
    fn run(mut self) -> Result<Option<ContentHash>, Error> {
        let (mut furthest, mut failures) = (self.length, 0);
        while self.length < self.entry.size {
            match self.request() {
                Ok(()) => {}
                Err(Error::Network(_)) if self.length > furthest => (furthest, failures) = (self.length, 0),
                Err(Error::Network(_)) if failures + 1 < ATTEMPTS => {
                    failures += 1;
                    std::thread::sleep(PAUSE * failures);
                }
                Err(Error::Network(cause)) => {
                    return Err(Error::Network(format!(
                        "{cause}; run the command again to resume the download"
                    )));
                }
                Err(error) => return Err(error),
            }
        }
        let sha256 = self.verifier.finish();
        let finished = match sha256 {
            Some(_) => self.file.sync_all(),
            None => fs::remove_file(self.path),
        };
        finished.map_err(Error::io(self.path))?;
        Ok(sha256)
    }

    /// Requests the rest of the file, and appends at most that many bytes.
    fn request(&mut self) -> Result<(), Error> {
        let Entry { path, size, hash } = self.entry;
        let response = self.client.file(self.commit, path, self.length, self.progress)?;
        if response.status() != 206 {
            self.file.set_len(0).map_err(Error::io(self.path))?;
            (self.length, self.verifier) = (0, Verifier::new(hash, *size));
        } else if !header(&response, "content-range")
            .is_some_and(|range| range.starts_with(&format!("bytes {}-", self.length)))
        {
            return Err(self.client.unexpected(&format!("the wrong range of {path}")));
        }
        self.progress
            .start(&format!("downloading {path}"), *size, self.length);
        let mut body = response.into_body().into_reader().take(size - self.length);
        let mut chunk = vec![0; CHUNK_BYTES];
        while self.length < *size {
            let count = body.read(&mut chunk).and_then(|count| match count {
                0 => Err(std::io::ErrorKind::UnexpectedEof.into()),
                count => Ok(count),
            });
            let count = count.map_err(|error| {
                Error::Network(format!(
                    "{}: the download of {path} stopped after {} of {size} bytes: {error}",
                    self.client.reference, self.length
                ))
            })?;
            let bytes = chunk.get(..count).unwrap_or_default();
            self.file.write_all(bytes).map_err(Error::io(self.path))?;
            self.verifier.update(bytes);
            self.length += count as u64;
            self.progress.advance(count as u64);
        }
        Ok(())
    }
}
