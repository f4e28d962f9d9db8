//! What is asked of one provider over one connection, and what its answers mean.

use std::net::SocketAddr;
use std::ops::Range;

use fieldmark_libp2p::NodeKey;
use fieldmark_store::{BlobHash, groups};
use fieldmark_swarm::{Capacity, Offer};

use crate::error::FetchError;
use crate::wire::{Inquiry, Request, Status, decode_offer, scoped};

/// One blob at one provider.
#[derive(Debug)]
pub(super) struct Order {
    pub(super) peer: NodeKey,
    /// The provider's address; `None` over the carrier.
    pub(super) at: Option<SocketAddr>,
    pub(super) hash: BlobHash,
    pub(super) size: u64,
    /// The restricted release that the blob is asked for under.
    pub(super) release: Option<[u8; 32]>,
}

/// A connection to a provider.
pub(super) trait Way: Sync {
    /// How much may be requested at once.
    fn capacity(&self) -> Capacity;

    /// Sends the inquiry, and returns the whole answer.
    fn inquire(&self) -> impl Future<Output = Result<Vec<u8>, FetchError>> + Send;

    /// Asks for groups, and hands in all of them.
    fn ask(&self, groups: Range<u32>) -> impl Future<Output = Result<(), FetchError>> + Send;
}

impl Order {
    pub(super) fn inquiry(&self) -> Vec<u8> {
        let (hash, size) = (self.hash, self.size);
        scoped(self.release.as_ref(), Inquiry { hash, size }.encode())
    }

    /// What the answer to the inquiry says.
    pub(super) fn offer(&self, answer: &[u8]) -> Result<Offer, FetchError> {
        let Some((status, behind)) = answer.split_first() else {
            return Err(self.lost(&"the response was truncated"));
        };
        match Status::of_byte(*status) {
            Some(Status::Offer) => match decode_offer(answer, groups(self.size)) {
                Some(runs) => Ok(Offer::Part(runs.into_iter().collect())),
                None => Err(self.protocol("its list of groups is invalid")),
            },
            Some(Status::NotOffered) => Ok(Offer::Nothing),
            status => Err(self.refusal(status, behind.first_chunk().copied())),
        }
    }

    pub(super) fn request(&self, groups: &Range<u32>) -> Vec<u8> {
        let request = Request {
            hash: self.hash,
            size: self.size,
            first: groups.start,
            count: groups.end.saturating_sub(groups.start),
        };
        scoped(self.release.as_ref(), request.encode())
    }

    /// What an answer that brings no groups means; `size` are the bytes behind its first one.
    pub(super) fn refusal(&self, status: Option<Status>, size: Option<[u8; 8]>) -> FetchError {
        let (peer, hash) = (self.peer, self.hash);
        match (status, size) {
            (Some(Status::NotOffered), _) => FetchError::NotOffered { peer, hash },
            (Some(Status::OtherSize), Some(size)) => FetchError::SizeMismatch {
                peer,
                hash,
                announced: self.size,
                actual: u64::from_be_bytes(size),
            },
            (Some(Status::Malformed), _) => FetchError::Refused { peer },
            (Some(Status::Unavailable), _) => self.unavailable(),
            _ => self.protocol("unknown response"),
        }
    }

    pub(super) fn unavailable(&self) -> FetchError {
        FetchError::Unavailable {
            peer: self.peer,
            hash: self.hash,
        }
    }

    pub(super) fn lost(&self, cause: &impl ToString) -> FetchError {
        FetchError::Lost {
            peer: self.peer,
            at: self.at,
            cause: cause.to_string(),
        }
    }

    pub(super) fn protocol(&self, what: &'static str) -> FetchError {
        FetchError::Protocol {
            peer: self.peer,
            what,
        }
    }
}
