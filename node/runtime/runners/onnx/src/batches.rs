//! How many tokenized texts go into one forward pass.
//!
//! A transformer's activations grow with rows × padded length, and its attention scores with rows × length². Both are
//! limited, so a request of any size runs in bounded memory: as several batches, whose outputs are concatenated.

use ort::value::ValueType;

/// Limit on rows × length: 32 texts of 128 tokens. BERT-base needs 48 MiB for its widest activation.
const TOKENS_MAX: usize = 32 * 128;
/// Limit on rows × length²: 4 texts of 512 tokens. BERT-base needs 48 MiB for the scores of one layer.
const TOKEN_PAIRS_MAX: usize = 4 * 512 * 512;

/// Most rows of a batch that is padded to `length` tokens; at least 1.
pub(crate) fn rows_max(length: usize) -> usize {
    let length = length.max(1);
    (TOKENS_MAX / length)
        .min(TOKEN_PAIRS_MAX / length / length)
        .max(1)
}

/// Whether the first axis of an input or output, and no other, can be the batch axis.
pub(crate) fn has_batch_axis(kind: &ValueType) -> bool {
    let ValueType::Tensor {
        shape,
        dimension_symbols,
        ..
    } = kind
    else {
        return false;
    };
    let is_repeated = (dimension_symbols.split_first())
        .is_some_and(|(first, others)| !first.is_empty() && others.contains(first));
    // An output of unknown rank has an empty shape; its values are checked after the run.
    shape.first().is_none_or(|size| *size < 0) && !is_repeated
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_texts_keep_large_batches_and_long_ones_stay_within_both_limits() {
        assert_eq!(
            [0, 16, 128, 256, 512, 8192].map(rows_max),
            [4096, 256, 32, 16, 4, 1]
        );
        for length in 1..=1024 {
            let tokens = rows_max(length) * length;
            assert!(tokens <= TOKENS_MAX && tokens * length <= TOKEN_PAIRS_MAX);
        }
    }
}
