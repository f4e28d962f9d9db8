//! Numbers as elements of a tensor.

use fieldmark_tensors::Datatype;
use half::{bf16, f16};

/// Appends a number as an element; false where the datatype has no such value, and nothing is appended then. Numbers are
/// rounded to a narrower floating point, whole ones never.
#[must_use]
pub(crate) fn push(out: &mut Vec<u8>, datatype: Datatype, value: f64) -> bool {
    macro_rules! whole {
        ($kind:ty) => {{
            // The upper bound as a float is one too large for 64 bits, so it is compared from below.
            let fits =
                value.fract() == 0.0 && value >= <$kind>::MIN as f64 && value < <$kind>::MAX as f64 + 1.0;
            #[allow(
                clippy::cast_possible_truncation,
                clippy::cast_sign_loss,
                reason = "whole and in range, as just checked"
            )]
            if fits {
                out.extend((value as $kind).to_le_bytes());
            }
            fits
        }};
    }
    match datatype {
        Datatype::Fp64 => {
            out.extend(value.to_le_bytes());
            true
        }
        Datatype::Fp32 => {
            #[expect(clippy::cast_possible_truncation, reason = "rounding is meant")]
            let narrow = value as f32;
            kept(out, &narrow.to_le_bytes(), narrow.is_finite(), value)
        }
        Datatype::Fp16 => {
            let narrow = f16::from_f64(value);
            kept(out, &narrow.to_le_bytes(), narrow.is_finite(), value)
        }
        Datatype::Bf16 => {
            let narrow = bf16::from_f64(value);
            kept(out, &narrow.to_le_bytes(), narrow.is_finite(), value)
        }
        Datatype::Bool if value == 0.0 || value == 1.0 => {
            out.push(u8::from(value == 1.0));
            true
        }
        Datatype::Uint8 => whole!(u8),
        Datatype::Uint16 => whole!(u16),
        Datatype::Uint32 => whole!(u32),
        Datatype::Uint64 => whole!(u64),
        Datatype::Int8 => whole!(i8),
        Datatype::Int16 => whole!(i16),
        Datatype::Int32 => whole!(i32),
        Datatype::Int64 => whole!(i64),
        Datatype::Bool | Datatype::Bytes => false,
    }
}

/// A rounded number, unless rounding made it infinite.
fn kept(out: &mut Vec<u8>, bytes: &[u8], is_finite: bool, value: f64) -> bool {
    let fits = is_finite || !value.is_finite();
    if fits {
        out.extend_from_slice(bytes);
    }
    fits
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_rounded_and_whole_ones_are_not() {
        let pushed = |datatype, value| {
            let mut out = Vec::new();
            push(&mut out, datatype, value).then_some(out)
        };
        assert_eq!(pushed(Datatype::Fp32, 0.1), Some(0.1_f32.to_le_bytes().to_vec()));
        assert_eq!(pushed(Datatype::Int64, 3.0), Some(3_i64.to_le_bytes().to_vec()));
        assert_eq!(pushed(Datatype::Uint8, 255.0), Some(vec![255]));
        assert_eq!(pushed(Datatype::Fp32, f64::NAN).map(|bytes| bytes.len()), Some(4));
        for (datatype, value) in [
            (Datatype::Int64, 3.5),
            (Datatype::Int64, 9.3e18),
            (Datatype::Int32, f64::NAN),
            (Datatype::Uint8, 256.0),
            (Datatype::Uint8, -1.0),
            (Datatype::Fp32, 1e300),
            (Datatype::Bool, 2.0),
        ] {
            assert_eq!(pushed(datatype, value), None, "{datatype} {value}");
        }
    }
}
