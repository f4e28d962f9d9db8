//! Texts as the tokens that a network takes: `input_ids`, `attention_mask`, `token_type_ids` and `position_ids`.
//!
//! The ONNX and TorchScript runners both use this, so a `[tokenizer]` means the same in both. A text or text pair is
//! truncated, and shorter ones are padded to the longest of the request, or to the model's fixed length.
//!
//! The tokenizer's file is as untrusted as the model, so it is parsed and run in the sandbox. It starts no threads, and in
//! isolated mode it sees a private text only in that record's fork.

mod batches;
mod pairs;
mod standalone;
#[doc(hidden)]
pub mod testing;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use fieldmark_sandbox::{Content, Failure, FailureCode, Input, RunnerLoad, in_order};
use tokenizers::utils::parallelism::set_parallelism;
use tokenizers::{Encoding, Tokenizer, TruncationParams};

pub use batches::{Batch, Encoded, Matrix};
pub use standalone::TokenizerRuntime;

/// Most tokens of a text, unless the manifest or the tokenizer sets a limit.
const TOKENS_MAX: usize = 512;
/// Highest limit that they may set.
const TOKENS_LIMIT: usize = 1 << 16;
/// Padding tokens of the usual vocabularies.
const PADDING: [&str; 4] = ["[PAD]", "<pad>", "<|endoftext|>", "</s>"];

/// A model input that a tokenizer fills.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TokenInput {
    Id,
    Mask,
    Type,
    Position,
}

impl TokenInput {
    /// The input with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        match name {
            "input_ids" => Some(Self::Id),
            "attention_mask" => Some(Self::Mask),
            "token_type_ids" => Some(Self::Type),
            "position_ids" => Some(Self::Position),
            _ => None,
        }
    }
}

/// The tokenizer of a release, and the model inputs that it fills.
pub struct Tokens {
    tokenizer: Tokenizer,
    /// The manifest's inputs, in their order: the texts, and those that they are compared with.
    names: Vec<String>,
    /// Precedes every text, or the first of a pair.
    prefix: String,
    truncates_pairs_early: bool,
    padding: i64,
    /// The model's inputs, each with its length if that is fixed.
    inputs: Vec<(TokenInput, Option<usize>)>,
}

impl std::fmt::Debug for Tokens {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tokens")
            .field("padding", &self.padding)
            .field("inputs", &self.inputs)
            .finish_non_exhaustive()
    }
}

impl Tokens {
    /// Loads the request's tokenizer for a model with these inputs: their names, and their lengths where these are fixed.
    ///
    /// # Errors
    /// With the code `Artifact` if the file is not a tokenizer, or an input is not a tokenizer output.
    pub fn new(request: &RunnerLoad, inputs: &[(&str, Option<usize>)]) -> Result<Self, Failure> {
        let refused = |message| Failure::new(FailureCode::Artifact, message);
        let bytes = request.tokenizer.as_slice();
        // The threads are the model's.
        set_parallelism(false);
        let mut tokenizer = Tokenizer::from_bytes(bytes).map_err(|error| {
            newer(bytes).unwrap_or_else(|| refused(format!("cannot load the tokenizer: {error}")))
        })?;
        let stated = usize::try_from(request.tokens_max)
            .ok()
            .filter(|length| *length > 0);
        let own = tokenizer.get_truncation().map(|own| own.max_length);
        let limit = stated.or(own).unwrap_or(TOKENS_MAX).min(TOKENS_LIMIT);
        let max_length = inputs
            .iter()
            .filter_map(|(_, fixed)| *fixed)
            .fold(limit, usize::min);
        let truncation = TruncationParams {
            max_length,
            ..tokenizer.get_truncation().cloned().unwrap_or_default()
        };
        tokenizer.with_truncation(Some(truncation)).map_err(|error| {
            refused(format!(
                "the tokenizer cannot truncate to {max_length} tokens: {error}"
            ))
        })?;
        let own = tokenizer.get_padding().map(|padding| padding.pad_id);
        let known = PADDING.iter().find_map(|token| tokenizer.token_to_id(token));
        tokenizer.with_padding(None);
        let input = |(name, fixed): &(&str, Option<usize>)| match TokenInput::named(name) {
            Some(input) => Ok((input, fixed.or(request.pads_to_max.then_some(max_length)))),
            None => Err(refused(format!(
                "the model takes input {name:?}, which is not a tokenizer output (input_ids, attention_mask, token_type_ids \
                 or position_ids)"
            ))),
        };
        Ok(Self {
            tokenizer,
            names: request.input_names.clone(),
            prefix: request.text_prefix.clone(),
            truncates_pairs_early: request.truncates_pairs_early,
            padding: i64::from(own.or(known).unwrap_or(0)),
            inputs: inputs.iter().map(input).collect::<Result<_, _>>()?,
        })
    }

    /// Tokenizes the texts of a request.
    ///
    /// # Errors
    /// With the code `Input` if they are not UTF-8 texts or pairs, or need padding that the model cannot mask.
    pub fn encode(&self, given: &[Input<'_>]) -> Result<Encoded<'_>, Failure> {
        let rows = self.encoded(given)?;
        let longest = rows.iter().map(Encoding::len).max().unwrap_or(0).max(1);
        let is_masked = self.inputs.iter().any(|(input, _)| *input == TokenInput::Mask);
        let is_free = self.inputs.iter().any(|(_, fixed)| fixed.is_none());
        if !is_masked && is_free && rows.iter().any(|row| row.len() < longest) {
            return Err(Failure::input(
                "the model has no attention_mask input, so texts of different lengths cannot be batched; set shape = [1] in \
                 the manifest's [[input]]",
            ));
        }
        let fixed = self.inputs.iter().filter_map(|(_, fixed)| *fixed).max();
        Ok(Encoded {
            tokens: self,
            rows,
            length: fixed.filter(|_| !is_free).unwrap_or(longest),
        })
    }

    /// The tokens of each text, or pair of texts.
    fn encoded(&self, given: &[Input<'_>]) -> Result<Vec<Encoding>, Failure> {
        let given = in_order(&self.names, given)?;
        let texts = |input: &Input<'_>, prefix: &str| match &input.content {
            Content::Texts(texts) => {
                let read = |(at, text): (usize, &Bytes)| match std::str::from_utf8(text) {
                    Ok(text) => Ok(format!("{prefix}{text}")),
                    Err(_) => Err(Failure::input(format!("text {at} is not valid UTF-8"))),
                };
                texts.iter().enumerate().map(read).collect::<Result<Vec<_>, _>>()
            }
            Content::Dense(_) => Err(Failure::input(format!(
                "input {:?} expects text (BYTES)",
                input.name
            ))),
        };
        let rows: Vec<(String, Option<String>)> = match given.as_slice() {
            [only] => texts(only, &self.prefix)?
                .into_iter()
                .map(|text| (text, None))
                .collect(),
            [first, second] => {
                let (first, second) = (texts(first, &self.prefix)?, texts(second, "")?);
                if first.len() != second.len() {
                    let counts = format!("cannot pair {} texts with {} texts", first.len(), second.len());
                    return Err(Failure::input(counts));
                }
                first.into_iter().zip(second.into_iter().map(Some)).collect()
            }
            _ => {
                return Err(Failure::input(
                    "the model expects one text or one text pair per record",
                ));
            }
        };
        let encode = |(at, (first, second)): (usize, (String, Option<String>))| {
            let encoding = match second {
                None => self.tokenizer.encode_fast(first, true),
                Some(second) if self.truncates_pairs_early => {
                    self.tokenizer.encode_fast((first, second), true)
                }
                Some(second) => pairs::encode(&self.tokenizer, &first, &second),
            };
            encoding.map_err(|error| Failure::input(format!("cannot tokenize text {at}: {error}")))
        };
        rows.into_iter().enumerate().map(encode).collect()
    }
}

/// What is wrong with a file of a later format, which the first error does not tell.
fn newer(bytes: &[u8]) -> Option<Failure> {
    let file: serde_json::Value = serde_json::from_slice(bytes).ok()?;
    let version = file
        .get("version")?
        .as_str()
        .filter(|version| *version != "1.0")?;
    Some(Failure::new(
        FailureCode::Artifact,
        format!(
            "unsupported tokenizer format {version} (expected 1.0); use the tokenizer.json published with the model, or save \
             it with a `tokenizers` version before 1.0"
        ),
    ))
}
