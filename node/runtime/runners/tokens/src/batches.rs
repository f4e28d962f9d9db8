//! Tokenized texts, and how many of them go into one forward pass.
//!
//! A transformer's activations grow with rows × padded length, and its attention scores with rows × length². Both are
//! limited, so a request of any size runs in bounded memory: as several batches, whose outputs are concatenated.

use tokenizers::Encoding;

use crate::{TokenInput, Tokens};

/// Limit on rows × length: 32 texts of 128 tokens. BERT-base needs 48 MiB for its widest activation.
const TOKENS_MAX: usize = 32 * 128;
/// Limit on rows × length²: 4 texts of 512 tokens. BERT-base needs 48 MiB for the scores of one layer.
const TOKEN_PAIRS_MAX: usize = 4 * 512 * 512;

/// The texts of a request as tokens.
#[derive(Debug)]
pub struct Encoded<'t> {
    pub(crate) tokens: &'t Tokens,
    pub(crate) rows: Vec<Encoding>,
    /// Tokens of every row after padding. All batches share it, so that outputs with a token axis can be concatenated.
    pub(crate) length: usize,
}

/// The inputs of one forward pass.
#[derive(Debug, PartialEq, Eq)]
pub struct Batch {
    /// Number of texts.
    pub rows: usize,
    /// One for each input of the model, in its order.
    pub inputs: Vec<Matrix>,
}

/// One model input, with a row for each text.
#[derive(Debug, PartialEq, Eq)]
pub struct Matrix {
    /// Tokens of a row.
    pub length: usize,
    /// In row-major order.
    pub values: Vec<i64>,
}

impl Encoded<'_> {
    /// Number of texts.
    #[must_use]
    pub fn rows(&self) -> usize {
        self.rows.len()
    }

    /// All texts in one batch.
    #[must_use]
    pub fn whole(&self) -> Batch {
        self.batch(&self.rows)
    }

    /// The texts in several batches of bounded size; `None` if they fit into one.
    #[must_use]
    pub fn split(&self) -> Option<impl Iterator<Item = Batch>> {
        let rows_max = rows_max(self.length);
        (self.rows.len() > rows_max).then(|| self.rows.chunks(rows_max).map(|rows| self.batch(rows)))
    }

    fn batch(&self, rows: &[Encoding]) -> Batch {
        let matrix = |&(input, fixed): &(TokenInput, Option<usize>)| {
            let length = fixed.unwrap_or(self.length);
            let values = rows.iter().flat_map(|row| self.row(row, input, length));
            Matrix {
                length,
                values: values.collect(),
            }
        };
        Batch {
            rows: rows.len(),
            inputs: self.tokens.inputs.iter().map(matrix).collect(),
        }
    }

    /// One text, truncated or padded to a length.
    fn row(&self, encoding: &Encoding, input: TokenInput, length: usize) -> Vec<i64> {
        let (found, padding) = match input {
            TokenInput::Id => (encoding.get_ids(), self.tokens.padding),
            TokenInput::Mask => (encoding.get_attention_mask(), 0),
            TokenInput::Type => (encoding.get_type_ids(), 0),
            TokenInput::Position => return (0..).take(length).collect(),
        };
        let found = found.iter().map(|value| i64::from(*value));
        found.chain(std::iter::repeat(padding)).take(length).collect()
    }
}

/// Most rows of a batch that is padded to `length` tokens; at least 1.
fn rows_max(length: usize) -> usize {
    let length = length.max(1);
    (TOKENS_MAX / length)
        .min(TOKEN_PAIRS_MAX / length / length)
        .max(1)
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
