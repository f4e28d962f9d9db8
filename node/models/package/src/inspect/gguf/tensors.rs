//! The table of tensors of a GGUF file: each must begin where the one before ends, and the last must end within the file.

use std::io::{Read, Seek};

use super::keys::Reader;
use super::malformed;
use crate::inspect::InspectError;

/// Most tensors of a file. The largest models have about 2,000.
const TENSORS_MAX: u64 = 1 << 20;
/// Most sizes of a tensor.
const SIZES_MAX: u32 = 4;
/// Tensors begin at multiples of this, unless `general.alignment` says otherwise.
pub(super) const ALIGNMENT: u64 = 32;

/// Reads the table, and tells how many values its tensors have.
pub(super) fn check(
    reader: &mut Reader<impl Read + Seek>,
    count: u64,
    alignment: Option<u64>,
) -> Result<u64, InspectError> {
    let alignment = alignment.unwrap_or(ALIGNMENT);
    if !alignment.is_power_of_two() {
        return Err(malformed(format!("alignment {alignment} is not a power of two")));
    }
    if count > TENSORS_MAX {
        return Err(malformed(format!(
            "the header declares {count} tensors; the limit is {TENSORS_MAX}"
        )));
    }
    let aligned = |at: u64| at.checked_next_multiple_of(alignment).unwrap_or(u64::MAX);
    // A type of a later llama.cpp has a length that is not known here: then the next tensor says where it ends.
    let (mut values, mut end, mut is_exact) = (0_u64, 0, true);
    for _ in 0..count {
        let tensor = Tensor::read(reader)?;
        let (offset, expected) = (tensor.offset, aligned(end));
        if offset < expected || is_exact && offset != expected {
            return Err(malformed(format!(
                "tensor {:?} starts at offset {offset} of the weights, but the previous tensors end at {expected}",
                tensor.name
            )));
        }
        values = values.saturating_add(tensor.values);
        is_exact = tensor.bytes.is_some();
        end = offset.saturating_add(tensor.bytes.unwrap_or(1));
    }
    let needed = aligned(reader.at).saturating_add(end);
    if count > 0 && needed > reader.bytes {
        return Err(InspectError::Refused(format!(
            "the file is truncated or corrupt: the tensors need {needed} bytes, but the file has {}; download it again",
            reader.bytes
        )));
    }
    Ok(values)
}

/// The name of a `general.file_type`, as `llama-quantize` has it.
pub(super) fn quantisation(file_type: u64) -> Option<&'static str> {
    const NAMES: &str = "F32 F16 Q4_0 Q4_1 - - - Q8_0 Q5_0 Q5_1 Q2_K Q3_K_S Q3_K_M Q3_K_L Q4_K_S Q4_K_M Q5_K_S Q5_K_M Q6_K \
                         IQ2_XXS IQ2_XS Q2_K_S IQ3_XS IQ3_XXS IQ1_S IQ4_NL IQ3_S IQ3_M IQ2_S IQ2_M IQ4_XS IQ1_M BF16 - - - \
                         TQ1_0 TQ2_0 MXFP4_MOE NVFP4 Q1_0 Q2_0 F8_E4M3";
    let name = NAMES.split(' ').nth(usize::try_from(file_type).ok()?);
    name.filter(|name| *name != "-")
}

struct Tensor {
    name: String,
    values: u64,
    /// Nothing for a type that is not known.
    bytes: Option<u64>,
    /// From the start of the weights.
    offset: u64,
}

impl Tensor {
    fn read(reader: &mut Reader<impl Read + Seek>) -> Result<Self, InspectError> {
        let name = reader.name()?;
        let wrong = |problem: String| malformed(format!("tensor {name:?} {problem}"));
        let count = reader.u32()?;
        if count > SIZES_MAX {
            return Err(wrong(format!("has {count} dimensions; the limit is {SIZES_MAX}")));
        }
        let sizes = (0..count).map(|_| reader.u64()).collect::<Result<Vec<_>, _>>()?;
        let values = sizes.iter().try_fold(1_u64, |all, size| all.checked_mul(*size));
        let values = values.ok_or_else(|| wrong(format!("has shape {sizes:?}, which no file can hold")))?;
        let row = sizes.first().copied().unwrap_or(1);
        let bytes = match block(reader.u32()?) {
            Some((length, _)) if !row.is_multiple_of(length) => {
                return Err(wrong(format!(
                    "has rows of {row} values, which is not a multiple of the block size {length}"
                )));
            }
            block => block.map(|(length, bytes)| (values / length).saturating_mul(bytes)),
        };
        Ok(Self {
            offset: reader.u64()?,
            name,
            values,
            bytes,
        })
    }
}

/// Values and bytes of one block of a `ggml_type`, as `ggml_blck_size` and `ggml_type_size` of llama.cpp b9222 give them.
const fn block(of: u32) -> Option<(u64, u64)> {
    Some(match of {
        24 => (1, 1),
        1 | 25 | 30 => (1, 2),
        0 | 26 => (1, 4),
        27 | 28 => (1, 8),
        39 => (32, 17),
        2 | 20 => (32, 18),
        3 => (32, 20),
        6 => (32, 22),
        7 => (32, 24),
        8 => (32, 34),
        9 => (32, 36),
        40 => (64, 36),
        41 => (128, 18),
        19 => (256, 50),
        34 => (256, 54),
        29 => (256, 56),
        16 | 35 => (256, 66),
        17 => (256, 74),
        22 => (256, 82),
        10 => (256, 84),
        18 => (256, 98),
        11 | 21 => (256, 110),
        23 => (256, 136),
        12 => (256, 144),
        13 => (256, 176),
        14 => (256, 210),
        15 => (256, 292),
        _ => return None,
    })
}
