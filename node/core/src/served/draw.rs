//! Which served predictions count for the field score: a keyed hash of the id, decided before anyone looks.
//!
//! The key is this node's secret and the id is random, so neither who asked nor what the model said has any
//! say in it. Counted are the ids whose hash, read as a fraction, lies below the rate.

use fieldmark_protocol::ServedId;

pub use crate::kernel::retention::{Rate, RateError};

/// The draw of a prediction with a random id.
#[must_use]
pub fn of(secret: &[u8; 32], id: &ServedId) -> u64 {
    let hash = blake3::keyed_hash(
        secret,
        &[b"fieldmark field draw\0".as_slice(), id.as_bytes()].concat(),
    );
    let bytes = hash.as_bytes().iter().take(8);
    bytes.fold(0, |sum, byte| sum << 8 | u64::from(*byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counts(secret: &[u8; 32], id: &ServedId, rate: Rate) -> bool {
        fieldmark_results::traffic::is_sampled(of(secret, id), rate.ppm())
    }

    fn id(number: u64) -> ServedId {
        let mut bytes = [0; 16];
        bytes[..8].copy_from_slice(&number.to_be_bytes());
        ServedId::new(bytes)
    }

    #[test]
    fn the_declared_share_counts_and_a_larger_rate_keeps_what_counted() {
        for ppm in [0, 10_000, 250_000, 1_000_000] {
            let rate = Rate::from_ppm(ppm).unwrap();
            let counted = (0..20_000).filter(|n| counts(&[7; 32], &id(*n), rate)).count() as f64;
            let expected = 20_000.0 * f64::from(ppm) / 1e6;
            let sigma = (expected * (1.0 - f64::from(ppm) / 1e6)).sqrt();
            assert!((counted - expected).abs() <= 4.0 * sigma, "{ppm}: {counted}");
            let all_stay = (0..1_000).all(|n| {
                !counts(&[7; 32], &id(n), rate)
                    || counts(&[7; 32], &id(n), Rate::from_ppm(ppm.max(999_999)).unwrap())
            });
            assert!(all_stay);
        }
    }

    #[test]
    fn another_key_draws_others() {
        let half = Rate::from_ppm(500_000).unwrap();
        let same = (0..2_000).filter(|n| counts(&[1; 32], &id(*n), half) == counts(&[2; 32], &id(*n), half));
        assert!((900..1_100).contains(&same.count()));
        assert!(Rate::from_ppm(1_000_001).is_err());
    }
}
