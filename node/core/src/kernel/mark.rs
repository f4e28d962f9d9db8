//! The mark by which a node notices that its store is older than it was.
//!
//! Every commit advances the mark in the store, and the shell then copies it to a place outside the store. The copy is never ahead
//! of an intact store, so a store that is behind it has lost writes. Layout in `Column::Meta`: `mark` → [`Mark::encode`].

use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};

const KEY: &[u8] = b"mark";

/// How far a store had come at one commit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Mark {
    /// The number of the commit.
    pub serial: u64,
    /// The node's confirmed time, in milliseconds since 1970.
    pub at_ms: u64,
    /// The most records that the store has held of the identity's log and of the node's log.
    pub records: [u64; 2],
}

impl Mark {
    /// The mark of a store; `None` if it has no readable one.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn read(store: &dyn Read) -> Result<Option<Self>, StoreError> {
        Ok(store.get(Column::Meta, KEY)?.as_deref().and_then(Self::decode))
    }

    /// The four numbers in big-endian order, followed by the first 8 bytes of their BLAKE3 hash.
    #[must_use]
    pub fn encode(&self) -> [u8; 40] {
        let [identity, node] = self.records;
        let numbers = [self.serial, self.at_ms, identity, node].map(u64::to_be_bytes);
        let hash = blake3::hash(numbers.as_flattened());
        let mut bytes = numbers.as_flattened().iter().chain(hash.as_bytes()).copied();
        std::array::from_fn(|_| bytes.next().unwrap_or(0))
    }

    /// `None` unless the bytes are exactly those of [`Self::encode`].
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let [serial, at_ms, identity, node] = bytes
            .as_chunks::<8>()
            .0
            .first_chunk::<4>()?
            .map(u64::from_be_bytes);
        let records = [identity, node];
        Some(Self {
            serial,
            at_ms,
            records,
        })
        .filter(|mark| mark.encode() == bytes)
    }

    pub(crate) fn put(&self, writes: &mut Batch) {
        writes.put(Column::Meta, KEY, self.encode());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_truncated_or_changed_mark_is_not_read() {
        let mark = Mark {
            serial: 1,
            at_ms: 2,
            records: [3, 4],
        };
        let bytes = mark.encode();
        assert_eq!([bytes[7], bytes[15], bytes[23], bytes[31]], [1, 2, 3, 4]);
        assert_eq!(Mark::decode(&bytes), Some(mark));
        for at in 0..bytes.len() {
            let mut changed = bytes;
            changed[at] ^= 1;
            assert_eq!((Mark::decode(&changed), Mark::decode(&bytes[..at])), (None, None));
        }
    }
}
