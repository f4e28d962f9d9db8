//! What a request is answered with, on a stream or in one message.

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fieldmark_libp2p::NodeKey;
use fieldmark_store::{BlobError, BlobHash, BlobReader, BlobStore};
use tokio::sync::Semaphore;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::timeout;

use super::{Access, Wanted};
use crate::wire::{
    CARRIED_BYTES_MAX, CARRIED_GROUPS_MAX, FRAME_BYTES_MAX, Inquiry, Request, Status, encode_offer, unscoped,
};

/// Groups that are read in one go; while they are sent, the next ones are read.
const GROUPS_AHEAD: u32 = 8;
/// Longest wait for the turn to make a message.
const TURN_TIMEOUT: Duration = Duration::from_secs(5);

/// Time after which access to a complete blob is checked again while it is sent.
const RECHECK: Duration = Duration::from_millis(250);

/// Opens blobs for those who may have them.
pub(super) struct Answers {
    store: BlobStore,
    access: Access,
    /// Messages made at once.
    turns: Semaphore,
}

/// A blob that is open for one peer, for as long as that peer has access.
pub(super) struct Admitted {
    reader: BlobReader,
    has_access: Box<dyn Fn() -> bool + Send>,
    /// `None` for a blob that was incomplete: groups may arrive on other terms, so access is checked after every read.
    checked_at: Option<Instant>,
    hash: BlobHash,
}

impl Admitted {
    /// Whether what was just read may be sent.
    fn confirm(&mut self) -> Result<(), BlobError> {
        if self.checked_at.is_some_and(|at| at.elapsed() < RECHECK) {
            return Ok(());
        }
        self.checked_at = self.checked_at.map(|_| Instant::now());
        match (self.has_access)() {
            true => Ok(()),
            false => Err(BlobError::NotFound { hash: self.hash }),
        }
    }
}

/// A few groups that are being read, and the blob for the next ones.
pub(super) type Reading = JoinHandle<(Admitted, Vec<u8>, Result<(), BlobError>)>;

impl Answers {
    pub(super) fn new(store: BlobStore, access: Access, answers_max: usize) -> Self {
        Self {
            store,
            access,
            turns: Semaphore::new(answers_max.max(1)),
        }
    }

    /// Opens the blob that a request asks for, or returns the whole answer where it gets no groups.
    pub(super) async fn open(&self, peer: &NodeKey, bytes: &[u8]) -> Result<(Admitted, Request), Vec<u8>> {
        let (release, bytes) = unscoped(bytes);
        let (store, access, peer) = (self.store.clone(), Arc::clone(&self.access), *peer);
        let allows = move |hash| access(&peer, &Wanted { hash, release });
        let (inquiry, request) = (Inquiry::decode(bytes), Request::decode(bytes));
        let opened = spawn_blocking(move || match (inquiry, request) {
            (Some(inquiry), _) if allows(inquiry.hash) => Err(offer(&store, &inquiry)),
            (None, Ok(request)) if allows(request.hash) => {
                let reader = reader(&store, &request)?;
                let admitted = Admitted {
                    checked_at: reader.is_complete().then(Instant::now),
                    reader,
                    has_access: Box::new(move || allows(request.hash)),
                    hash: request.hash,
                };
                Ok((admitted, request))
            }
            (None, Err(_)) => Err(refusal(Status::Malformed)),
            _ => Err(refusal(Status::NotOffered)),
        });
        opened.await.map_err(|_| refusal(Status::Unavailable))?
    }

    /// The answer to a request that came as a message.
    pub(super) async fn message(&self, peer: &NodeKey, request: &[u8]) -> Vec<u8> {
        let unavailable = || refusal(Status::Unavailable);
        let (blob, request) = match self.open(peer, request).await {
            Ok(opened) => opened,
            Err(answer) => return answer,
        };
        let Ok(Ok(_turn)) = timeout(TURN_TIMEOUT, self.turns.acquire()).await else {
            return unavailable();
        };
        let made = spawn_blocking(move || message(blob, &request)).await;
        made.unwrap_or_else(|_| unavailable())
    }
}

fn refusal(status: Status) -> Vec<u8> {
    vec![status.byte()]
}

/// Logs an error of the store, unless it is only that a blob or a group is not here.
pub(super) fn log(error: &BlobError) {
    if !matches!(error, BlobError::NotFound { .. }) {
        tracing::error!(%error, "cannot serve a blob");
    }
}

fn failure(error: BlobError) -> Vec<u8> {
    log(&error);
    match error {
        BlobError::NotFound { .. } => refusal(Status::NotOffered),
        _ => refusal(Status::Unavailable),
    }
}

/// The answer where the sizes differ. That of an incomplete blob may be the wrong one.
fn other_size(size: u64, is_complete: bool) -> Vec<u8> {
    match is_complete {
        true => [&refusal(Status::OtherSize)[..], &size.to_be_bytes()].concat(),
        false => refusal(Status::NotOffered),
    }
}

fn offer(store: &BlobStore, inquiry: &Inquiry) -> Vec<u8> {
    match store.present(&inquiry.hash) {
        // An empty offer would distinguish this node from one that has the blob but may not serve it.
        Ok(Some(present)) if !present.is_complete && present.runs.is_empty() => refusal(Status::NotOffered),
        Ok(Some(present)) if present.size == inquiry.size => encode_offer(present.runs),
        Ok(Some(present)) => other_size(present.size, present.is_complete),
        Ok(None) => refusal(Status::NotOffered),
        Err(error) => failure(error),
    }
}

/// Opens a blob; an incomplete one only if it has the first group of the request.
fn reader(store: &BlobStore, request: &Request) -> Result<BlobReader, Vec<u8>> {
    let mut reader = store.partial_reader(&request.hash).map_err(failure)?;
    if reader.size() != request.size {
        return Err(other_size(reader.size(), reader.is_complete()));
    }
    if !reader.is_complete() {
        reader.append(request.first, &mut Vec::new()).map_err(failure)?;
    }
    Ok(reader)
}

fn message(mut blob: Admitted, request: &Request) -> Vec<u8> {
    let mut answer = vec![Status::Groups.byte()];
    let count = request.count.min(CARRIED_GROUPS_MAX);
    for group in request.first..request.first.saturating_add(count) {
        // Room for one more, and for the end of a blob that cannot be read on.
        if answer.len() + 4 + FRAME_BYTES_MAX + 4 > CARRIED_BYTES_MAX {
            break;
        }
        if let Err(error) = blob.reader.append(group, &mut answer) {
            log(&error);
            answer.extend_from_slice(&[0; 4]);
            break;
        }
    }
    blob.confirm().map_or_else(failure, |()| answer)
}

/// Reads the first few of some groups, and takes them off the range.
pub(super) fn read_ahead(mut blob: Admitted, groups: &mut Range<u32>) -> Option<Reading> {
    let end = groups.end.min(groups.start.saturating_add(GROUPS_AHEAD));
    let mut run = groups.start..end;
    groups.start = end;
    if run.is_empty() {
        return None;
    }
    Some(spawn_blocking(move || {
        let mut frames = Vec::with_capacity(run.len() * (FRAME_BYTES_MAX + 4));
        let outcome = run.try_for_each(|group| blob.reader.append(group, &mut frames));
        match blob.confirm() {
            Ok(()) => (blob, frames, outcome),
            refused => (blob, Vec::new(), refused),
        }
    }))
}
