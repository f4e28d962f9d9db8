//! Encodes a pair of texts as transformers does.
//!
//! When both texts are truncated and the room is odd, the longer one keeps one more token. `tokenizers` 0.23.2 stops tokenizing each
//! text at the limit, so it cannot tell which one that is. Versions 0.22 and 0.23.3 can. Existing releases are measured with the
//! behaviour of 0.23.2, so the crate stays at that version, and its steps are repeated here without the early stop.

use tokenizers::{Encoding, Model as _, OffsetType, PreTokenizer as _, Result, Tokenizer};

/// The tokens of a pair, truncated and with special tokens.
pub(crate) fn encode(tokenizer: &Tokenizer, first: &str, second: &str) -> Result<Encoding> {
    let mut first = whole(tokenizer, first, 0)?;
    let mut second = whole(tokenizer, second, 1)?;
    // Post-processing combines every overflowing part of one text with every part of the other, so only the order of the lengths is kept.
    if let Some(truncation) = tokenizer.get_truncation() {
        let lead = usize::from(first.len() > second.len());
        for (encoding, extra) in [(&mut first, lead), (&mut second, 0)] {
            encoding.truncate(truncation.max_length + extra, 0, truncation.direction);
            encoding.get_overflowing_mut().clear();
        }
    }
    tokenizer.post_process(first, Some(second), true)
}

/// All tokens of one text, without special tokens.
fn whole(tokenizer: &Tokenizer, text: &str, type_id: u32) -> Result<Encoding> {
    let mut words = tokenizer
        .get_added_vocabulary()
        .extract_and_normalize(tokenizer.get_normalizer(), text);
    if let Some(splitter) = tokenizer.get_pre_tokenizer() {
        splitter.pre_tokenize(&mut words)?;
    }
    words.tokenize(|word| tokenizer.get_model().tokenize(word.get()))?;
    words.into_encoding(None, type_id, OffsetType::None)
}
