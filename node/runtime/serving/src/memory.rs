//! The memory that the bodies of all requests take at once, and what one of them reserves.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::{Failure, Kind};

/// Bytes that are counted as one.
const PAGE_BYTES: usize = 4096;
/// When another try is worth it.
const FULL_PAUSE: Duration = Duration::from_secs(1);
/// Shorter pieces of a response are not worth counting.
pub(crate) const COUNTED_BYTES_MIN: usize = 64 * 1024;

/// The memory of one server's bodies and unsent responses, on all its ports. Clones are the same memory.
#[derive(Debug, Clone, Default)]
pub struct BodyMemory(Arc<OnceLock<Memory>>);

impl BodyMemory {
    /// The memory. The first call sets its size.
    pub(crate) fn with_limit(&self, bytes: usize) -> Memory {
        self.0.get_or_init(|| Memory::new(bytes)).clone()
    }
}

/// The memory of all bodies. Clones are the same memory.
#[derive(Debug, Clone)]
pub(crate) struct Memory {
    pages: Arc<Semaphore>,
    pages_max: usize,
}

impl Memory {
    pub(crate) fn new(bytes: usize) -> Self {
        let pages = bytes.div_ceil(PAGE_BYTES).min(Semaphore::MAX_PERMITS);
        Self {
            pages: Arc::new(Semaphore::new(pages)),
            pages_max: pages,
        }
    }

    /// An empty reservation, for a body of which nothing has arrived.
    pub(crate) fn reserve(&self) -> Reservation {
        Reservation {
            memory: self.clone(),
            held: None,
        }
    }
}

/// What one body takes of the memory; released when dropped.
#[derive(Debug)]
pub(crate) struct Reservation {
    memory: Memory,
    held: Option<OwnedSemaphorePermit>,
}

impl Reservation {
    /// Holds so many bytes from now on, more or fewer than before.
    ///
    /// # Errors
    /// If it exceeds the whole memory, or other bodies take too much of it.
    pub(crate) fn set(&mut self, bytes: usize) -> Result<(), Failure> {
        let wanted = bytes.div_ceil(PAGE_BYTES);
        if wanted > self.memory.pages_max {
            let limit = self.memory.pages_max.saturating_mul(PAGE_BYTES);
            let message = format!(
                "the request and its response need {bytes} bytes of memory, but the server has {limit} for all requests; \
                 send fewer records per request"
            );
            return Err(Failure::new(Kind::TooLarge, message));
        }
        let had = self.held.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        if wanted > had {
            let more = u32::try_from(wanted - had).unwrap_or(u32::MAX);
            let more = Arc::clone(&self.memory.pages)
                .try_acquire_many_owned(more)
                .map_err(|_| {
                    let message = "the server's memory for request bodies is in use by other requests";
                    Failure::unavailable(message, FULL_PAUSE)
                })?;
            match &mut self.held {
                Some(held) => held.merge(more),
                None => self.held = Some(more),
            }
        } else if let Some(held) = &mut self.held {
            // What is split off is given back.
            drop(held.split(had - wanted));
        }
        Ok(())
    }

    /// As [`Self::set`], but releases nothing.
    pub(crate) fn grow_to(&mut self, bytes: usize) -> Result<(), Failure> {
        let had = self.held.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        self.set(bytes.max(had.saturating_mul(PAGE_BYTES)))
    }
}

/// A piece of a response that keeps `held` until it is written. A socket's queue holds it longer than its body lives.
pub(crate) fn counted(bytes: Bytes, held: &Arc<Reservation>) -> Bytes {
    if bytes.len() < COUNTED_BYTES_MIN {
        return bytes;
    }
    Bytes::from_owner(Counted {
        bytes,
        _held: Arc::clone(held),
    })
}

struct Counted {
    bytes: Bytes,
    _held: Arc<Reservation>,
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_share_one_memory_and_what_can_never_fit_is_too_large() {
        let shared = BodyMemory::default();
        let mut first = shared.with_limit(2 * PAGE_BYTES).reserve();
        let mut second = shared.with_limit(2 * PAGE_BYTES).reserve();
        first.set(2 * PAGE_BYTES).unwrap();
        first.grow_to(1).unwrap();
        assert_eq!(second.set(1).unwrap_err().kind, Kind::Unavailable);
        assert_eq!(second.set(3 * PAGE_BYTES).unwrap_err().kind, Kind::TooLarge);
    }

    #[test]
    fn small_steps_take_no_more_than_their_sum() {
        let memory = Memory::new(8 * PAGE_BYTES);
        let mut reserved = memory.reserve();
        for bytes in 1..=2 * PAGE_BYTES {
            reserved.set(bytes).unwrap();
        }
        assert_eq!(memory.pages.available_permits(), 6);
        reserved.set(1).unwrap();
        assert_eq!(memory.pages.available_permits(), 7);
        let mut other = memory.reserve();
        other.set(7 * PAGE_BYTES).unwrap();
        assert!(reserved.set(PAGE_BYTES + 1).is_err());
        drop(other);
        reserved.set(8 * PAGE_BYTES).unwrap();
        reserved.set(0).unwrap();
        assert_eq!(memory.pages.available_permits(), 8);
    }
}
