//! Proofs that groups belong to a blob.
//!
//! A group's frame is the tree nodes from the root down to it, 64 bytes each, then the group's bytes. A node
//! holds the hashes of its two children, so that each one proves the next, and the last one the group.
//!
//! Groups in a row share most of their way: a [`Trail`] remembers it, and one new node is hashed for a group
//! on average instead of the tree's depth. `bao-tree` computes the same, and the tests compare with it.

use blake3::hazmat::{HasherExt as _, Mode, merge_subtrees_non_root, merge_subtrees_root};

use crate::geometry::{BlobHash, Turn, group_len, group_start, groups, way};

/// Bytes of a tree node.
pub(crate) const NODE_BYTES: usize = 64;
/// The hashes of a node's two children.
pub(crate) type Node = [u8; NODE_BYTES];

/// The nodes on the way to the group looked at last, each proved by the one above it.
#[derive(Debug)]
pub(crate) struct Trail {
    hash: BlobHash,
    size: u64,
    proved: Vec<(Turn, Node)>,
}

/// A node that a trail did not know, with its place in pre-order.
pub(crate) type NewNode = (u32, Node);

impl Trail {
    pub(crate) fn new(hash: &BlobHash, size: u64) -> Self {
        Self {
            hash: *hash,
            size,
            proved: Vec::new(),
        }
    }

    /// The bytes of a group out of its frame, if that is the group's and nothing else. Nodes that were not known
    /// are added to `new`, also where the group turns out to be wrong: they are proved by themselves.
    pub(crate) fn open<'a>(
        &mut self,
        group: u32,
        frame: &'a [u8],
        new: &mut Vec<NewNode>,
    ) -> Option<&'a [u8]> {
        let (mut rest, mut depth) = (frame, 0);
        for turn in way(groups(self.size), group) {
            let (node, below) = rest.split_first_chunk()?;
            if self.take(depth, turn, node)? {
                new.push((turn.place, *node));
            }
            (rest, depth) = (below, depth + 1);
        }
        self.proves(depth, group, rest).then_some(rest)
    }

    /// The node at a depth of a way, if it has been proved.
    pub(crate) fn known(&self, depth: usize, turn: Turn) -> Option<Node> {
        let (held, node) = self.proved.get(depth)?;
        (held.place == turn.place).then_some(*node)
    }

    /// Goes one node further down; says whether it was new, and nothing where it is not what the hash says.
    pub(crate) fn take(&mut self, depth: usize, turn: Turn, node: &Node) -> Option<bool> {
        if let Some((held, known)) = self.proved.get_mut(depth)
            && held.place == turn.place
        {
            *held = turn;
            return (known == node).then_some(false);
        }
        self.proved.truncate(depth);
        let (left, right) = (half(node, true)?, half(node, false)?);
        let found = match depth {
            0 => *merge_subtrees_root(&left, &right, Mode::Hash).as_bytes(),
            _ => merge_subtrees_non_root(&left, &right, Mode::Hash),
        };
        if self.expected(depth)? != found {
            return None;
        }
        self.proved.push((turn, *node));
        Some(true)
    }

    /// Whether these are the bytes of the group that the way taken last leads to, so many nodes down.
    pub(crate) fn proves(&self, depth: usize, group: u32, bytes: &[u8]) -> bool {
        let length = group_len(self.size, group);
        if length == 0 || u64::try_from(bytes.len()) != Ok(length) {
            return false;
        }
        let found = match depth {
            0 => *blake3::hash(bytes).as_bytes(),
            _ => blake3::Hasher::new()
                .set_input_offset(group_start(group))
                .update(bytes)
                .finalize_non_root(),
        };
        self.expected(depth) == Some(found)
    }

    /// What the node or group at a depth must hash to.
    fn expected(&self, depth: usize) -> Option<[u8; 32]> {
        let Some(above) = depth.checked_sub(1) else {
            return Some(self.hash.0);
        };
        let (turn, node) = self.proved.get(above)?;
        half(node, turn.left)
    }
}

fn half(node: &Node, left: bool) -> Option<[u8; 32]> {
    if left {
        node.first_chunk().copied()
    } else {
        node.last_chunk().copied()
    }
}

#[cfg(test)]
mod tests {
    use bao_tree::io::outboard::PreOrderMemOutboard;
    use bao_tree::io::sync::encode_ranges_validated;
    use bao_tree::{BlockSize, ChunkNum, ChunkRanges};
    use proptest::prelude::*;

    use super::*;
    use crate::geometry::GROUP_BYTES;

    fn bytes(size: usize) -> Vec<u8> {
        let mut out = vec![0; size];
        blake3::Hasher::new().finalize_xof().fill(&mut out);
        out
    }

    /// The frame as `bao-tree` makes it.
    fn frame(data: &[u8], outboard: &PreOrderMemOutboard, group: u32) -> Vec<u8> {
        let start = u64::from(group) * 64;
        let range = ChunkRanges::from(ChunkNum(start)..ChunkNum(start + 64));
        let mut frame = Vec::new();
        encode_ranges_validated(data, outboard, &range, &mut frame).unwrap();
        frame
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]
        #[test]
        fn frames_and_files_are_those_of_bao_tree(size in 1..2_500_000_usize, order in any::<u64>()) {
            let data = bytes(size);
            let outboard = PreOrderMemOutboard::create(&data, BlockSize::from_chunk_log(6));
            let (hash, size) = (BlobHash::of(&data), u64::try_from(size).unwrap());
            let count = groups(size);
            let mut file = vec![0; outboard.data.len()];
            let (mut trail, mut new) = (Trail::new(&hash, size), Vec::new());
            for step in 0..count {
                // Rotated, so that a trail also turns back.
                let group = (u64::from(step) + order % u64::from(count)) % u64::from(count);
                let group = u32::try_from(group).unwrap();
                let frame = frame(&data, &outboard, group);
                let start = usize::try_from(group_start(group)).unwrap();
                let end = data.len().min(start + usize::try_from(GROUP_BYTES).unwrap());
                prop_assert_eq!(trail.open(group, &frame, &mut new), Some(&data[start..end]));
            }
            for (place, node) in new {
                let start = usize::try_from(place).unwrap() * NODE_BYTES;
                file[start..start + NODE_BYTES].copy_from_slice(&node);
            }
            prop_assert_eq!(file, outboard.data);
        }
    }

    #[test]
    fn a_flipped_bit_anywhere_is_noticed_also_below_known_nodes() {
        let data = bytes(400_000);
        let outboard = PreOrderMemOutboard::create(&data, BlockSize::from_chunk_log(6));
        let hash = BlobHash::of(&data);
        let good = frame(&data, &outboard, 3);
        for place in [0, 40, 64, 130, good.len() - 1] {
            let mut bad = good.clone();
            bad[place] ^= 4;
            let (mut trail, mut new) = (Trail::new(&hash, 400_000), Vec::new());
            assert!(trail.open(3, &bad, &mut new).is_none());
            assert!(trail.open(3, &good, &mut new).is_some());
            assert!(trail.open(3, &bad, &mut new).is_none());
            assert!(trail.open(2, &good, &mut new).is_none());
        }
    }
}
