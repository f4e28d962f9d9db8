//! Conversions from floats to unsigned integers. They truncate and saturate, and NaN becomes 0.

#![expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "saturation is the documented result"
)]

/// The integer part as a `u32`.
pub fn to_u32(value: f64) -> u32 {
    value as u32
}

/// The integer part as a `u64`.
pub fn to_u64(value: f64) -> u64 {
    value as u64
}

/// The integer part as a `usize`.
pub fn to_usize(value: f64) -> usize {
    value as usize
}
