//! Names of blobs, and the arithmetic of their 64 KiB groups.
//!
//! A blob's hash is the root of a BLAKE3 tree whose leaves are 1 KiB chunks. Stored and sent beside a blob
//! are only the nodes above 64 such chunks, a group: 64 bytes per 64 KiB, a thousandth of the blob.

use std::fmt;
use std::str::FromStr;

use bao_tree::{BaoTree, BlockSize};

/// Bytes of a group; the last group of a blob may be shorter.
pub const GROUP_BYTES: u64 = 64 << 10;
/// Largest blob: 1 TiB, so that a group number fits into 32 bits with room to spare.
pub const BLOB_BYTES_MAX: u64 = 1 << 40;
/// 2^6 chunks of 1 KiB.
const BLOCK_SIZE: BlockSize = BlockSize::from_chunk_log(6);

/// The BLAKE3 hash of a blob.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BlobHash(pub [u8; 32]);

impl BlobHash {
    /// The hash of bytes in memory.
    #[must_use]
    pub fn of(bytes: &[u8]) -> Self {
        Self(*blake3::hash(bytes).as_bytes())
    }
}

impl fmt::Display for BlobHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for BlobHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "BlobHash({self})")
    }
}

/// The text is not 64 hexadecimal digits.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not a valid blob hash: expected 64 hexadecimal digits")]
pub struct ParseHashError {
    pub text: String,
}

impl FromStr for BlobHash {
    type Err = ParseHashError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut bytes = [0; 32];
        match hex::decode_to_slice(text, &mut bytes) {
            Ok(()) => Ok(Self(bytes)),
            Err(_) => Err(ParseHashError {
                text: text.chars().take(80).collect(),
            }),
        }
    }
}

/// Number of groups of a blob of at most [`BLOB_BYTES_MAX`] bytes; an empty blob has none.
#[must_use]
pub fn groups(size: u64) -> u32 {
    u32::try_from(size.div_ceil(GROUP_BYTES)).unwrap_or(u32::MAX)
}

/// First byte of a group.
pub(crate) fn group_start(group: u32) -> u64 {
    u64::from(group) * GROUP_BYTES
}

/// Bytes of a group of a blob; 0 beyond its end.
pub fn group_len(size: u64, group: u32) -> u64 {
    size.saturating_sub(group_start(group)).min(GROUP_BYTES)
}

/// The tree of a blob.
pub(crate) fn tree(size: u64) -> BaoTree {
    BaoTree::new(size, BLOCK_SIZE)
}

/// A step from a node of the tree towards a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Turn {
    /// The node's place in pre-order, which is its place in the file of nodes.
    pub(crate) place: u32,
    /// Whether the group lies below its left child.
    pub(crate) left: bool,
}

/// The nodes from the root down to a group, in a tree above so many groups; none where the group is the blob.
pub(crate) fn way(groups: u32, group: u32) -> impl Iterator<Item = Turn> {
    let (mut below, mut group, mut place) = (groups, group, 0);
    std::iter::from_fn(move || {
        // The left subtree is the largest full one that leaves something for the right.
        let left_groups = 1 << below.checked_sub(1)?.checked_ilog2()?;
        let turn = Turn {
            place,
            left: group < left_groups,
        };
        if turn.left {
            below = left_groups;
            place += 1;
        } else {
            below -= left_groups;
            group -= left_groups;
            place += left_groups;
        }
        Some(turn)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_cover_a_blob_exactly() {
        for (size, count) in [
            (0, 0),
            (1, 1),
            (GROUP_BYTES, 1),
            (GROUP_BYTES + 1, 2),
            (3 << 20, 48),
        ] {
            assert_eq!(groups(size), count);
            assert_eq!(
                (0..count + 2).map(|group| group_len(size, group)).sum::<u64>(),
                size
            );
        }
        assert_eq!(groups(BLOB_BYTES_MAX), 1 << 24);
    }

    #[test]
    fn a_way_leads_down_to_its_group() {
        let ways = |groups: u32| -> Vec<Vec<(u32, bool)>> {
            (0..groups)
                .map(|group| way(groups, group).map(|turn| (turn.place, turn.left)).collect())
                .collect()
        };
        assert_eq!(ways(1), [vec![]]);
        assert_eq!(ways(2), [vec![(0, true)], vec![(0, false)]]);
        let five = ways(5);
        assert_eq!(five[0], [(0, true), (1, true), (2, true)]);
        assert_eq!(five[3], [(0, true), (1, false), (3, false)]);
        assert_eq!(five[4], [(0, false)]);
        assert_eq!(way(1 << 24, (1 << 24) - 1).count(), 24);
    }

    #[test]
    fn a_hash_survives_its_text() {
        let hash = BlobHash::of(b"x");
        assert_eq!(hash.to_string().parse(), Ok(hash));
        assert!("abc".parse::<BlobHash>().is_err());
    }
}
