//! Fixed pseudo-random numbers for reproducible samples. They are predictable, so they must not be used for privacy.

/// The output of `SplitMix64` at this step.
#[inline]
pub fn mixed(step: u64) -> u64 {
    let bits = step.wrapping_mul(0x9E37_79B9_7F4A_7C15);
    let bits = (bits ^ bits >> 30).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    let bits = (bits ^ bits >> 27).wrapping_mul(0x94D0_49BB_1331_11EB);
    bits ^ bits >> 31
}
