//! A uniform random sample of a stream, for the task's limit on the positives.
//!
//! The sample depends only on fresh secret randomness, not on ids or on the order of the stream. So the samples of two neighbouring
//! datasets can be coupled to differ by one replacement, which is what the task's noise covers.

use fieldmark_node_core::io::CommandError;
use rand_chacha::ChaCha20Rng;
use rand_core::{Rng as _, SeedableRng as _};

use crate::support::storage;

/// Keeps up to `size` items, each subset with the same probability (Vitter's Algorithm R).
#[derive(Debug)]
pub(super) struct Reservoir<T> {
    size: usize,
    offered: u64,
    kept: Vec<T>,
    random: ChaCha20Rng,
}

impl<T> Reservoir<T> {
    pub(super) fn new(size: u32) -> Result<Self, CommandError> {
        let mut seed = [0; 32];
        getrandom::fill(&mut seed).map_err(storage)?;
        Ok(Self::seeded(size, seed))
    }

    fn seeded(size: u32, seed: [u8; 32]) -> Self {
        Self {
            size: size as usize,
            offered: 0,
            kept: Vec::new(),
            random: ChaCha20Rng::from_seed(seed),
        }
    }

    pub(super) fn offer(&mut self, item: T) {
        self.offered += 1;
        if self.kept.len() < self.size {
            return self.kept.push(item);
        }
        // With 128 bits, the bias of the remainder is below 2⁻⁶⁴.
        let bits = u128::from(self.random.next_u64()) << 64 | u128::from(self.random.next_u64());
        let place = usize::try_from(bits % u128::from(self.offered)).ok();
        if let Some(replaced) = place.and_then(|place| self.kept.get_mut(place)) {
            *replaced = item;
        }
    }

    /// The sample, and the number of items that are not in it.
    pub(super) fn finish(self) -> (Vec<T>, u64) {
        let left_out = self.offered - self.kept.len() as u64;
        (self.kept, left_out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_subset_is_equally_likely_whatever_its_place_in_the_stream() {
        let mut times = std::collections::BTreeMap::<Vec<u8>, u32>::new();
        for run in 0..10_000_u32 {
            let mut reservoir = Reservoir::seeded(2, *blake3::hash(&run.to_le_bytes()).as_bytes());
            (0..5).for_each(|item| reservoir.offer(item));
            let (mut kept, left_out) = reservoir.finish();
            assert_eq!(left_out, 3);
            kept.sort_unstable();
            *times.entry(kept).or_default() += 1;
        }
        // Ten subsets; mean 1,000, standard deviation 30.
        assert_eq!(times.len(), 10);
        assert!(
            times.values().all(|count| (880..1_120).contains(count)),
            "{times:?}"
        );
    }
}
