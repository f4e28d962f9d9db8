//! Serves the files of a release, whole or by range, while the node downloads them.
//!
//! Bytes come only from [`BlobStore::read_range`](fieldmark_store::BlobStore::read_range), which verifies them against the
//! BLAKE3 hash in the signed record. A response that cannot be completed ends with a broken connection, which clients resume.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::http::header::{ACCEPT_RANGES, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, ETAG, RANGE};
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, StatusCode};
use axum::response::{IntoResponse as _, Response};
use fieldmark_ledger::catalogue::ReleaseView;
use fieldmark_node_core::io::{Command, RegistryCommand};
use fieldmark_node_core::registry::blobs::provenance;
use fieldmark_package::inspect::gguf;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::manifest::{MANIFEST_BYTES_MAX, MANIFEST_FILE, Manifest};
use fieldmark_protocol::release::Artifact;
use fieldmark_protocol::release::Files;
use fieldmark_store::BlobHash;
use futures::future::{BoxFuture, FutureExt as _, Shared};
use sha2::{Digest as _, Sha256};
use tokio::time::{Instant, timeout};

use super::{Hub, header_value};
use crate::http::api::held::room;
use crate::http::api::models::exchange;
use crate::http::blocking;
use crate::services::failure::Failure;
use crate::support::lock;

/// Most bytes read from the store at a time.
const CHUNK_BYTES: u64 = 1 << 20;
/// Time between two checks for bytes that have not arrived.
const POLL: Duration = Duration::from_millis(20);
/// How long a response that has begun waits for a provider to come back.
const STALL_MAX: Duration = Duration::from_secs(120);
/// How often a download may report success without the requested bytes, which happens if they are evicted at once.
const REFETCHES_MAX: u32 = 3;

/// One `pull` of a release: it ends when the release is complete, or when no provider can be reached.
type Attempt = Shared<BoxFuture<'static, Result<(), Failure>>>;

/// The state that the readers of one hub share.
#[derive(Default)]
pub(super) struct Downloads {
    /// Each pull restarts the search for providers, so concurrent readers share one.
    attempts: Mutex<BTreeMap<RecordId, Attempt>>,
    /// Whether the blob with a BLAKE3 hash has a SHA-256 digest, for the pairs that were checked.
    digests: Mutex<BTreeMap<(ContentHash, ContentHash), bool>>,
}

/// Starts or joins the download of a release. For a complete release, this only renews its time in the cache.
fn download(hub: &Arc<Hub>, view: &Arc<ReleaseView>) -> Attempt {
    let start = || {
        let (hub, view) = (Arc::clone(hub), Arc::clone(view));
        let task = tokio::spawn(async move {
            let result = async {
                room::prepare(&hub.node, &view, Files::All).await?;
                exchange::fetch(
                    &hub.node,
                    Command::Registry(RegistryCommand::Cache {
                        release: view.id,
                        files: Files::All,
                    }),
                )
                .await
            };
            let result = result.await.map(drop);
            let attempts = hub.downloads.attempts.lock();
            attempts.unwrap_or_else(PoisonError::into_inner).remove(&view.id);
            result
        });
        let interrupted = |_| Err(Failure::internal("the download was interrupted"));
        task.map(move |joined| joined.unwrap_or_else(interrupted))
            .boxed()
            .shared()
    };
    let mut attempts = lock(&hub.downloads.attempts);
    attempts.entry(view.id).or_insert_with(start).clone()
}

/// A file of a release.
#[derive(Clone)]
pub(super) struct File {
    hub: Arc<Hub>,
    view: Arc<ReleaseView>,
    pub(super) artifact: Artifact,
}

/// What a client needs of a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Client {
    /// It shows an error status, so the headers wait for the first bytes.
    HuggingFace,
    /// It ignores the status, and stores blobs of all registries by their SHA-256 digest. That digest is only the author's
    /// claim, so the end of a file is held back until it is checked.
    Ollama,
}

impl File {
    pub(super) fn find(hub: &Arc<Hub>, view: &Arc<ReleaseView>, path: &str) -> Option<Self> {
        let artifact = view.release.artifacts.iter().find(|file| file.path == path)?;
        Some(Self {
            hub: Arc::clone(hub),
            view: Arc::clone(view),
            artifact: artifact.clone(),
        })
    }

    /// Starts the download and waits for the first byte, for clients that show errors only before they request a file.
    pub(super) async fn check_available(&self) -> Result<(), Failure> {
        if self.digest_matches() == Some(false) {
            return Err(self.wrong_digest());
        }
        drop(download(&self.hub, &self.view));
        self.head(1).await.map(drop)
    }

    /// The first `bytes_max` bytes, or all of a smaller file.
    pub(super) async fn head(&self, bytes_max: u64) -> Result<Vec<u8>, Failure> {
        let mut bytes = Vec::new();
        self.extend(&mut bytes, bytes_max).await?;
        Ok(bytes)
    }

    /// Extends the start of the file in `bytes` up to `end`.
    pub(super) async fn extend(&self, bytes: &mut Vec<u8>, end: u64) -> Result<(), Failure> {
        let end = end.min(self.artifact.size);
        while (bytes.len() as u64) < end {
            bytes.extend(self.read(bytes.len() as u64..end, Duration::ZERO).await?);
        }
        Ok(())
    }

    /// At least one byte from the start of a non-empty range. Unreachable providers are retried for `patience`.
    async fn read(&self, range: Range<u64>, patience: Duration) -> Result<Vec<u8>, Failure> {
        let (hash, offset) = (BlobHash(*self.artifact.blake3.as_bytes()), range.start);
        let bytes_max = usize::try_from((range.end - offset).min(CHUNK_BYTES)).unwrap_or(usize::MAX);
        let (started, mut attempt, mut refetches) = (Instant::now(), None, 0);
        loop {
            let (node, view) = (self.hub.node.clone(), Arc::clone(&self.view));
            let read = blocking(move || {
                let read = node.blobs.read_range(&hash, offset, bytes_max);
                let bytes = read.map_err(|error| Failure::internal(error.to_string()))?;
                // Bytes that are here for another publisher's restricted release count as absent. They were claimed before
                // they arrived, so this is checked after reading.
                let belongs = provenance::belongs_to(&node.store, &ContentHash::new(hash.0), &view)?;
                Ok(if belongs { bytes } else { Vec::new() })
            });
            let bytes = read.await?;
            if !bytes.is_empty() {
                return Ok(bytes);
            }
            self.hub.node.blobs.prefer(&hash, offset);
            let running = attempt.get_or_insert_with(|| download(&self.hub, &self.view));
            let Ok(result) = timeout(POLL, running).await else {
                continue;
            };
            attempt = None;
            match result {
                Ok(()) if refetches < REFETCHES_MAX => refetches += 1,
                Ok(()) => return Err(Failure::internal(format!("{self} is missing after its download"))),
                Err(failure) if failure.code != "unreachable" => return Err(failure),
                Err(_) if started.elapsed() < patience => {}
                Err(failure) => {
                    let view = &self.view;
                    let author = view.author_name.clone().unwrap_or_else(|| view.author.short());
                    return Err(Failure::new(
                        StatusCode::SERVICE_UNAVAILABLE,
                        failure.code,
                        format!(
                            "no provider of {author}/{} is reachable: {}",
                            view.label(),
                            failure.message
                        ),
                    ));
                }
            }
        }
    }

    /// Responds to GET or HEAD. HEAD never starts a download.
    pub(super) async fn respond(self, request: &Parts, client: Client) -> Result<Response, Failure> {
        // Caches store a file under its ETag, so it must be the hash that was verified, not the author's SHA-256.
        let (mut response, range) = headers(request, self.artifact.size, &self.artifact.blake3);
        if range.is_empty() {
            return Ok(response);
        }
        if client == Client::HuggingFace {
            self.read(range.start..range.start + 1, Duration::ZERO).await?;
        }
        let chunks = futures::stream::try_unfold((self, range), move |(file, range)| async move {
            if range.is_empty() {
                return Ok(None);
            }
            let chunk = file.next_chunk(range.clone(), client).await.map_err(|failure| {
                tracing::warn!(cause = failure.message, "the hub could not finish sending {file}");
                std::io::Error::other(failure.message)
            })?;
            let rest = range.start + chunk.len() as u64..range.end;
            std::io::Result::Ok(Some((Bytes::from(chunk), (file, rest))))
        });
        *response.body_mut() = Body::from_stream(chunks);
        Ok(response)
    }

    async fn next_chunk(&self, range: Range<u64>, client: Client) -> Result<Vec<u8>, Failure> {
        let start = range.start;
        let chunk = self.read(range, STALL_MAX).await?;
        if client == Client::Ollama && start + chunk.len() as u64 == self.artifact.size {
            self.check_digest().await?;
        }
        Ok(chunk)
    }

    async fn check_digest(&self) -> Result<(), Failure> {
        let matches = match self.digest_matches() {
            Some(matches) => matches,
            None => self.digest().await? == self.artifact.sha256,
        };
        let digests = self.hub.downloads.digests.lock();
        let key = (self.artifact.blake3, self.artifact.sha256);
        digests
            .unwrap_or_else(PoisonError::into_inner)
            .insert(key, matches);
        matches.then_some(()).ok_or_else(|| self.wrong_digest())
    }

    fn digest_matches(&self) -> Option<bool> {
        let digests = self.hub.downloads.digests.lock();
        let key = (self.artifact.blake3, self.artifact.sha256);
        digests.unwrap_or_else(PoisonError::into_inner).get(&key).copied()
    }

    async fn digest(&self) -> Result<ContentHash, Failure> {
        let (mut hasher, mut offset) = (Sha256::new(), 0);
        while offset < self.artifact.size {
            let chunk = self.read(offset..self.artifact.size, STALL_MAX).await?;
            offset += chunk.len() as u64;
            hasher = blocking(move || Ok(hasher.chain_update(chunk))).await?;
        }
        Ok(ContentHash::new(hasher.finalize().into()))
    }

    fn wrong_digest(&self) -> Failure {
        Failure::refused(format!(
            "{self} does not have the SHA-256 digest that its author signed; do not use this release"
        ))
    }
}

impl std::fmt::Display for File {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the file {} of {}", self.artifact.path, self.view.label())
    }
}

/// The `LoRA` adapters of a GGUF release. Its manifest is downloaded only if it has GGUF files besides the model's.
pub(super) async fn adapters(hub: &Arc<Hub>, view: &Arc<ReleaseView>) -> Result<Vec<File>, Failure> {
    let parts = gguf::parts(&view.release.entry);
    let is_extra = |file: &Artifact| file.path.ends_with(".gguf") && !parts.contains(&file.path);
    let manifest = File::find(hub, view, MANIFEST_FILE);
    let Some(manifest) = manifest.filter(|_| view.release.artifacts.iter().any(is_extra)) else {
        return Ok(Vec::new());
    };
    let text = manifest.head(MANIFEST_BYTES_MAX as u64 + 1).await?;
    let parsed = Manifest::parse(&String::from_utf8_lossy(&text));
    let parsed = parsed.map_err(|error| Failure::refused(format!("{}: {error}", view.label())))?;
    let paths = parsed.language.unwrap_or_default().adapters;
    let is_listed = |file: &&Artifact| paths.contains(&file.path);
    let listed = view.release.artifacts.iter().filter(is_listed);
    Ok(listed
        .filter_map(|file| File::find(hub, view, &file.path))
        .collect())
}

/// The SHA-256 digest of a small text.
pub(super) fn sha256(text: &str) -> ContentHash {
    ContentHash::new(Sha256::digest(text).into())
}

/// Responds with a text that the hub generates.
pub(super) fn respond_with(request: &Parts, text: &str) -> Response {
    let (mut response, range) = headers(request, text.len() as u64, &sha256(text));
    let index = |offset| usize::try_from(offset).unwrap_or(usize::MAX);
    if let Some(bytes) = text.as_bytes().get(index(range.start)..index(range.end))
        && !bytes.is_empty()
    {
        *response.body_mut() = Body::from(bytes.to_vec());
    }
    response
}

/// A response without its body, and the bytes that the body must have.
fn headers(request: &Parts, size: u64, digest: &ContentHash) -> (Response, Range<u64>) {
    let header = request.headers.get(RANGE).and_then(|range| range.to_str().ok());
    let (status, range, content_range) = match header.and_then(|header| parse_range(header, size)) {
        None => (StatusCode::OK, 0..size, None),
        Some(range) if range.is_empty() => (StatusCode::RANGE_NOT_SATISFIABLE, 0..0, Some("*".to_owned())),
        Some(range) => {
            let bounds = format!("{}-{}", range.start, range.end - 1);
            (StatusCode::PARTIAL_CONTENT, range, Some(bounds))
        }
    };
    let mut response = status.into_response();
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    headers.insert(CONTENT_LENGTH, HeaderValue::from(range.end - range.start));
    headers.insert(ACCEPT_RANGES, HeaderValue::from_static("bytes"));
    headers.insert(ETAG, header_value(&format!("\"{digest}\"")));
    if let Some(bounds) = content_range {
        headers.insert(CONTENT_RANGE, header_value(&format!("bytes {bounds}/{size}")));
    }
    let is_head = request.method == Method::HEAD;
    (response, if is_head { 0..0 } else { range })
}

/// The bytes that a `Range` header selects, which are none if it starts after the end. A header that is malformed or has
/// several ranges gives `None` and is ignored, as RFC 9110 allows.
pub(super) fn parse_range(header: &str, size: u64) -> Option<Range<u64>> {
    let (first, last) = header.strip_prefix("bytes=")?.trim().split_once('-')?;
    if first.is_empty() {
        return Some(size.saturating_sub(last.parse().ok()?)..size);
    }
    let first: u64 = first.parse().ok()?;
    let last = if last.is_empty() {
        u64::MAX
    } else {
        last.parse().ok()?
    };
    (first <= last).then(|| first.min(size)..last.saturating_add(1).min(size))
}
