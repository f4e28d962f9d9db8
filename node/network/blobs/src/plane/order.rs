//! What is asked of a provider: the missing groups, in portions that several requests share.
//!
//! The last group goes first, for it is what proves the announced size. Then each request takes the next portion as
//! it becomes free, so that a slow one takes fewer.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};

use fieldmark_libp2p::NodeKey;
use fieldmark_store::{BlobHash, groups};
use futures::future::try_join_all;

use crate::error::FetchError;
use crate::wire::{Request, Status};

/// The groups of one blob that one provider is asked for.
#[derive(Debug)]
pub(super) struct Order {
    pub(super) peer: NodeKey,
    /// The provider's address; `None` over the carrier.
    pub(super) at: Option<SocketAddr>,
    pub(super) hash: BlobHash,
    pub(super) size: u64,
    waiting: Mutex<VecDeque<Range<u32>>>,
}

/// How a portion is asked for and taken in.
pub(super) trait Way {
    /// Most groups of the next portion.
    fn portion(&self) -> u32;

    /// Asks for groups, and hands in what comes.
    fn ask(&self, groups: Range<u32>) -> impl Future<Output = Result<(), FetchError>> + Send;
}

impl Order {
    pub(super) fn new(
        peer: NodeKey,
        at: Option<SocketAddr>,
        (hash, size): (BlobHash, u64),
        missing: Vec<Range<u32>>,
    ) -> Self {
        let mut waiting = VecDeque::from(missing);
        if let Some(run) = waiting.back_mut().filter(|run| run.end == groups(size)) {
            run.end -= 1;
            let last = run.end..run.end + 1;
            if run.start == run.end {
                waiting.pop_back();
            }
            waiting.push_front(last);
        }
        Self {
            peer,
            at,
            hash,
            size,
            waiting: Mutex::new(waiting),
        }
    }

    /// Asks for everything, with so many requests at once. The first failure ends all of them.
    pub(super) async fn run(&self, way: &(impl Way + Sync), requests: u32) -> Result<(), FetchError> {
        let worker = || async {
            while let Some(groups) = self.next(way.portion()) {
                way.ask(groups).await?;
            }
            Ok::<(), FetchError>(())
        };
        try_join_all((0..requests).map(|_| worker())).await.map(drop)
    }

    /// Groups that nobody has been asked for.
    pub(super) fn groups_waiting(&self) -> u32 {
        self.waiting()
            .iter()
            .map(|run| run.end.saturating_sub(run.start))
            .sum()
    }

    fn next(&self, most: u32) -> Option<Range<u32>> {
        let mut waiting = self.waiting();
        let run = waiting.pop_front()?;
        let end = run.end.min(run.start.saturating_add(most.max(1)));
        if end < run.end {
            waiting.push_front(end..run.end);
        }
        Some(run.start..end)
    }

    /// Takes groups back that did not come.
    pub(super) fn put_back(&self, groups: Range<u32>) {
        if !groups.is_empty() {
            self.waiting().push_front(groups);
        }
    }

    fn waiting(&self) -> MutexGuard<'_, VecDeque<Range<u32>>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn request(&self, groups: &Range<u32>) -> Vec<u8> {
        let request = Request {
            hash: self.hash,
            size: self.size,
            first: groups.start,
            count: groups.end.saturating_sub(groups.start),
        };
        request.encode()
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

#[cfg(test)]
mod tests {
    use super::*;
    use fieldmark_store::GROUP_BYTES;

    fn order(size_groups: u64, missing: &[(u32, u32)]) -> Order {
        let blob = (BlobHash::of(b""), size_groups * GROUP_BYTES);
        let missing = missing.iter().map(|(start, end)| *start..*end).collect();
        Order::new([0; 32], None, blob, missing)
    }

    #[test]
    fn the_last_group_goes_first_and_the_rest_in_portions() {
        let taken = |order: Order| -> Vec<Range<u32>> { std::iter::from_fn(|| order.next(4)).collect() };
        assert_eq!(taken(order(10, &[(0, 10)])), [9..10, 0..4, 4..8, 8..9]);
        assert_eq!(taken(order(10, &[(2, 3), (9, 10)])), [9..10, 2..3]);
        assert_eq!(taken(order(10, &[(2, 7)])), [2..6, 6..7]);
    }

    #[test]
    fn what_did_not_come_is_asked_for_next() {
        let order = order(10, &[(0, 5)]);
        assert_eq!(order.next(4), Some(0..4));
        order.put_back(2..4);
        order.put_back(7..7);
        assert_eq!(order.groups_waiting(), 3);
        assert_eq!(
            [order.next(9), order.next(9), order.next(9)],
            [Some(2..4), Some(4..5), None]
        );
    }
}
