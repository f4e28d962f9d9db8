//! How many records must have a key for it to count as a column, where there is no header.

/// A fraction of the records, from 1/3 to 2/3.
#[derive(Debug, Clone, Copy)]
pub struct KeyThreshold(u32);

impl KeyThreshold {
    /// One half.
    pub(crate) const MAJORITY: Self = Self(1 << 31);

    /// A uniform draw that is fixed for a node, so that repeating a command reveals nothing more. A record beside `n` others moves a
    /// key's fraction by at most 1/(n + 1), so it decides about that key with a probability of at most 3/(n + 1).
    #[must_use]
    pub fn secret(secret: &[u8; 32]) -> Self {
        let [a, b, c, d, ..] = blake3::derive_key("fieldmark search v1 key threshold", secret);
        Self(u32::from_le_bytes([a, b, c, d]))
    }

    /// Whether `count` of `all` records are more than this fraction.
    #[must_use]
    pub fn is_exceeded(self, count: u64, all: u64) -> bool {
        let one = 1_u128 << 32;
        3 * one * u128::from(count) > u128::from(all) * (one + u128::from(self.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_record_decides_about_a_key_on_few_nodes() {
        let nodes = Vec::from_iter((0..=u8::MAX).map(|byte| KeyThreshold::secret(&[byte; 32])));
        for count in 0..=1_000 {
            let tips =
                |node: &&KeyThreshold| node.is_exceeded(count, 1_000) != node.is_exceeded(count + 1, 1_001);
            // At most 0.77 are expected.
            assert!(nodes.iter().filter(tips).count() <= 8, "{count}");
        }
    }

    #[test]
    fn it_is_between_one_third_and_two_thirds() {
        for threshold in [0, u32::MAX].map(KeyThreshold) {
            assert!(!threshold.is_exceeded(1, 3) && threshold.is_exceeded(2, 3));
            assert!(!threshold.is_exceeded(0, 0));
        }
        let majority = KeyThreshold::MAJORITY;
        assert!(!majority.is_exceeded(500, 1_000) && majority.is_exceeded(501, 1_001));
    }
}
