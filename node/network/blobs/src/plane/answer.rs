//! What a request is answered with, on a stream or in one message.

use std::ops::Range;
use std::time::Duration;

use fieldmark_libp2p::NodeKey;
use fieldmark_store::{BlobError, BlobReader, BlobStore};
use tokio::sync::Semaphore;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::timeout;

use super::Access;
use crate::wire::{CARRIED_BYTES_MAX, CARRIED_GROUPS_MAX, FRAME_BYTES_MAX, Request, Status};

/// Groups that are read in one go; while they are sent, the next ones are read.
const GROUPS_AHEAD: u32 = 8;
/// Longest wait for the turn to make a message.
const TURN_TIMEOUT: Duration = Duration::from_secs(5);

/// Opens blobs for those who may have them.
pub(super) struct Answers {
    store: BlobStore,
    access: Access,
    /// Messages made at once.
    turns: Semaphore,
}

/// A few groups that are being read, and the reader for the next ones.
pub(super) type Reading = JoinHandle<(BlobReader, Vec<u8>, Result<(), BlobError>)>;

impl Answers {
    pub(super) fn new(store: BlobStore, access: Access, answers_max: usize) -> Self {
        Self {
            store,
            access,
            turns: Semaphore::new(answers_max.max(1)),
        }
    }

    /// Opens the blob that a request asks for, or returns the whole answer where it gets no groups.
    pub(super) async fn open(
        &self,
        peer: &NodeKey,
        request: Option<Request>,
    ) -> Result<(BlobReader, Request), Vec<u8>> {
        let refused = |status: Status| vec![status.byte()];
        let request = request.ok_or_else(|| refused(Status::Malformed))?;
        if !(self.access)(peer, &request.hash) {
            return Err(refused(Status::NotOffered));
        }
        let store = self.store.clone();
        let opened = spawn_blocking(move || store.reader(&request.hash)).await;
        let reader = match opened.map_err(|_| refused(Status::Unavailable))? {
            Ok(reader) => reader,
            Err(BlobError::NotFound { .. }) => return Err(refused(Status::NotOffered)),
            Err(error) => {
                tracing::error!(%error, "cannot serve a blob");
                return Err(refused(Status::Unavailable));
            }
        };
        if reader.size() != request.size {
            let size = reader.size().to_be_bytes();
            return Err([&refused(Status::OtherSize)[..], &size].concat());
        }
        Ok((reader, request))
    }

    /// The answer to a request that came as a message.
    pub(super) async fn message(&self, peer: &NodeKey, request: &[u8]) -> Vec<u8> {
        let unavailable = || vec![Status::Unavailable.byte()];
        let (reader, request) = match self.open(peer, Request::decode(request).ok()).await {
            Ok(opened) => opened,
            Err(refusal) => return refusal,
        };
        let Ok(Ok(_turn)) = timeout(TURN_TIMEOUT, self.turns.acquire()).await else {
            return unavailable();
        };
        let made = spawn_blocking(move || message(reader, &request)).await;
        made.unwrap_or_else(|_| unavailable())
    }
}

fn message(mut reader: BlobReader, request: &Request) -> Vec<u8> {
    let mut answer = vec![Status::Groups.byte()];
    let count = request.count.min(CARRIED_GROUPS_MAX);
    for group in request.first..request.first.saturating_add(count) {
        // Room for one more, and for the end of a blob that cannot be read on.
        if answer.len() + 4 + FRAME_BYTES_MAX + 4 > CARRIED_BYTES_MAX {
            break;
        }
        if let Err(error) = reader.append(group, &mut answer) {
            tracing::error!(%error, "cannot serve a blob");
            answer.extend_from_slice(&[0; 4]);
            break;
        }
    }
    answer
}

/// Reads the first few of some groups, and takes them off the range.
pub(super) fn read_ahead(mut reader: BlobReader, groups: &mut Range<u32>) -> Option<Reading> {
    let end = groups.end.min(groups.start.saturating_add(GROUPS_AHEAD));
    let mut run = groups.start..end;
    groups.start = end;
    if run.is_empty() {
        return None;
    }
    Some(spawn_blocking(move || {
        let mut frames = Vec::with_capacity(run.len() * (FRAME_BYTES_MAX + 4));
        let outcome = run.try_for_each(|group| reader.append(group, &mut frames));
        (reader, frames, outcome)
    }))
}
