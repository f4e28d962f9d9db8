//! Texts as the tokens that a graph takes: `input_ids`, `attention_mask`, `token_type_ids` and `position_ids`.
//!
//! A text, or two that are compared, is cut after so many tokens, and shorter ones are filled up to the longest of a
//! request, or to the length that the graph is fixed to.

use bytes::Bytes;
use fieldmark_sandbox::{Content, Failure, FailureCode, Input, in_order};
use ort::session::SessionInputValue;
use ort::value::{Tensor, TensorElementType, ValueType};
use tokenizers::utils::parallelism::set_parallelism;
use tokenizers::{EncodeInput, Encoding, Tokenizer, TruncationParams};

/// Most tokens of a text where neither manifest nor tokenizer say.
const TOKENS_MAX: usize = 512;
/// Most that anybody may say: a request holds so many numbers for every text.
const TOKENS_LIMIT: usize = 1 << 16;
/// What fills a text up, in the words of the usual vocabularies.
const PADDING: [&str; 4] = ["[PAD]", "<pad>", "<|endoftext|>", "</s>"];

/// The texts of a request as tokens.
pub(crate) struct Encoded {
    pub(crate) rows: Vec<Encoding>,
    /// Tokens of every row after padding.
    pub(crate) length: usize,
}

/// What a graph takes of each token.
#[derive(Clone, Copy)]
enum TokenInput {
    Id,
    Mask,
    Type,
    Position,
}

/// The tokenizer of a release.
pub(crate) struct Tokens {
    tokenizer: Tokenizer,
    /// The manifest's inputs, in their order: the texts, and those that they are compared with.
    names: Vec<String>,
    /// Stands before every text, or before the first of two.
    prefix: String,
    padding: i64,
    /// Whether the graph is told what fills a text up.
    is_masked: bool,
}

impl std::fmt::Debug for Tokens {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tokens")
            .field("padding", &self.padding)
            .finish_non_exhaustive()
    }
}

impl Tokens {
    /// Of a file; `tokens_max` of 0 leaves the length to it.
    pub(crate) fn new(bytes: &[u8], tokens_max: u32, prefix: &str) -> Result<Self, Failure> {
        let wrong = |error: tokenizers::Error| {
            let message = format!("cannot load the tokenizer: {error}");
            Failure::new(FailureCode::Artifact, message)
        };
        // The threads are the model's.
        set_parallelism(false);
        let mut tokenizer =
            Tokenizer::from_bytes(bytes).map_err(|error| newer(bytes).unwrap_or_else(|| wrong(error)))?;
        let stated = usize::try_from(tokens_max).ok().filter(|length| *length > 0);
        let own = tokenizer.get_truncation().map(|own| own.max_length);
        let truncation = TruncationParams {
            max_length: stated.or(own).unwrap_or(TOKENS_MAX).min(TOKENS_LIMIT),
            ..tokenizer.get_truncation().cloned().unwrap_or_default()
        };
        tokenizer.with_truncation(Some(truncation)).map_err(wrong)?;
        let own = tokenizer.get_padding().map(|padding| padding.pad_id);
        let known = PADDING.iter().find_map(|token| tokenizer.token_to_id(token));
        let padding = i64::from(own.or(known).unwrap_or(0));
        tokenizer.with_padding(None);
        Ok(Self {
            tokenizer,
            names: Vec::new(),
            prefix: prefix.to_owned(),
            padding,
            is_masked: true,
        })
    }

    /// Takes over the manifest's names, and what a graph fixes, all of whose inputs must be made of tokens.
    pub(crate) fn fit(&mut self, names: &[String], inputs: &[(String, ValueType)]) -> Result<(), Failure> {
        let wrong = |message| Failure::new(FailureCode::Artifact, message);
        self.names = names.to_vec();
        if let Some((other, _)) = inputs.iter().find(|(name, _)| token_input(name).is_none()) {
            return Err(wrong(format!(
                "the model takes input {other:?}, which is not a tokenizer output"
            )));
        }
        self.is_masked = inputs.iter().any(|(name, _)| name == "attention_mask");
        let fixed = inputs.iter().filter_map(|(_, kind)| fixed_length(kind)).min();
        let own = self.tokenizer.get_truncation().cloned().unwrap_or_default();
        let truncation = TruncationParams {
            max_length: fixed.map_or(own.max_length, |fixed| fixed.min(own.max_length)),
            ..own
        };
        let set = self.tokenizer.with_truncation(Some(truncation));
        set.map(drop).map_err(|error| {
            wrong(format!(
                "the tokenizer cannot truncate to the model's maximum length: {error}"
            ))
        })
    }

    /// Tokenizes the texts of a request for a graph with these inputs.
    pub(crate) fn encode(
        &self,
        given: &[Input<'_>],
        expected: &[(String, ValueType)],
    ) -> Result<Encoded, Failure> {
        let encoded = self.encoded(given)?;
        let longest = encoded
            .iter()
            .map(|encoding| encoding.get_ids().len())
            .max()
            .unwrap_or(0)
            .max(1);
        let is_short = |encoding: &Encoding| encoding.get_ids().len() < longest;
        let is_free = expected.iter().any(|(_, kind)| fixed_length(kind).is_none());
        if !self.is_masked && is_free && encoded.iter().any(is_short) {
            return Err(Failure::input(
                "the model has no attention_mask input, so texts of different lengths cannot be batched; set shape = [1] in \
                 the manifest's [[input]]",
            ));
        }
        let fixed = expected.iter().filter_map(|(_, kind)| fixed_length(kind)).max();
        Ok(Encoded {
            rows: encoded,
            length: fixed.filter(|_| !is_free).unwrap_or(longest),
        })
    }

    /// The graph's inputs for some rows, padded to `length` unless an input has a fixed one.
    pub(crate) fn inputs<'v>(
        &self,
        encoded: &[Encoding],
        length: usize,
        expected: &'v [(String, ValueType)],
    ) -> Result<Vec<(&'v str, SessionInputValue<'v>)>, Failure> {
        let input = |(name, kind): &'v (String, ValueType)| {
            let length = fixed_length(kind).unwrap_or(length);
            let input = token_input(name).unwrap_or(TokenInput::Id);
            let values: Vec<i64> = encoded
                .iter()
                .flat_map(|encoding| self.row(encoding, input, length))
                .collect();
            let shape = [encoded.len(), length];
            let wrong = |error: ort::Error| crate::thrown(FailureCode::Input, &error);
            let value: SessionInputValue<'_> = match kind.tensor_type() {
                Some(TensorElementType::Int32) => {
                    let narrow: Vec<i32> = values
                        .iter()
                        .map(|value| i32::try_from(*value).unwrap_or(0))
                        .collect();
                    Tensor::from_array((shape, narrow)).map_err(wrong)?.into()
                }
                _ => Tensor::from_array((shape, values)).map_err(wrong)?.into(),
            };
            Ok((name.as_str(), value))
        };
        expected.iter().map(input).collect()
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
        let inputs: Vec<EncodeInput<'_>> = match given.as_slice() {
            [only] => texts(only, &self.prefix)?
                .into_iter()
                .map(EncodeInput::from)
                .collect(),
            [first, second] => {
                let (first, second) = (texts(first, &self.prefix)?, texts(second, "")?);
                if first.len() != second.len() {
                    let counts = format!("cannot pair {} texts with {} texts", first.len(), second.len());
                    return Err(Failure::input(counts));
                }
                first.into_iter().zip(second).map(EncodeInput::from).collect()
            }
            _ => {
                return Err(Failure::input(
                    "the model expects one text or one text pair per record",
                ));
            }
        };
        let encode = |(at, input)| {
            let encoding = self.tokenizer.encode_fast(input, true);
            encoding.map_err(|error| Failure::input(format!("cannot tokenize text {at}: {error}")))
        };
        inputs.into_iter().enumerate().map(encode).collect()
    }

    /// One text, cut or filled up to a length.
    fn row(&self, encoding: &Encoding, input: TokenInput, length: usize) -> Vec<i64> {
        let (found, padding) = match input {
            TokenInput::Id => (encoding.get_ids(), self.padding),
            TokenInput::Mask => (encoding.get_attention_mask(), 0),
            TokenInput::Type => (encoding.get_type_ids(), 0),
            TokenInput::Position => return (0..).take(length).collect(),
        };
        let found = found.iter().map(|value| i64::from(*value));
        found.chain(std::iter::repeat(padding)).take(length).collect()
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

fn token_input(name: &str) -> Option<TokenInput> {
    match name {
        "input_ids" => Some(TokenInput::Id),
        "attention_mask" => Some(TokenInput::Mask),
        "token_type_ids" => Some(TokenInput::Type),
        "position_ids" => Some(TokenInput::Position),
        _ => None,
    }
}

/// The length that a graph always takes.
fn fixed_length(kind: &ValueType) -> Option<usize> {
    let ValueType::Tensor { shape, .. } = kind else {
        return None;
    };
    shape
        .get(1)
        .and_then(|length| usize::try_from(*length).ok())
        .filter(|length| *length > 0)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Words of a small vocabulary, between the marks that BERT puts around a text.
    pub(crate) const FILE: &str = r#"{
        "version": "1.0", "truncation": null, "padding": null, "added_tokens": [],
        "normalizer": {"type": "Lowercase"}, "pre_tokenizer": {"type": "Whitespace"},
        "post_processor": {"type": "BertProcessing", "sep": ["[SEP]", 2], "cls": ["[CLS]", 1]}, "decoder": null,
        "model": {"type": "WordLevel", "unk_token": "[UNK]",
                  "vocab": {"[PAD]": 7, "[CLS]": 1, "[SEP]": 2, "[UNK]": 3, "good": 4, "soup": 5}}
    }"#;

    fn rows(tokens: &Tokens, text: &str, length: usize) -> [Vec<i64>; 3] {
        let encoding = tokens.tokenizer.encode_fast(text, true).unwrap();
        [TokenInput::Id, TokenInput::Mask, TokenInput::Type].map(|input| tokens.row(&encoding, input, length))
    }

    #[test]
    fn texts_are_cut_and_filled_up() {
        let tokens = Tokens::new(FILE.as_bytes(), 0, "").unwrap();
        let [ids, mask, types] = rows(&tokens, "Good soup", 6);
        assert_eq!(
            (ids, mask, types),
            (vec![1, 4, 5, 2, 7, 7], vec![1, 1, 1, 1, 0, 0], vec![0; 6])
        );
        let short = Tokens::new(FILE.as_bytes(), 3, "").unwrap();
        assert_eq!(rows(&short, "good good good", 3)[0], [1, 4, 2]);
    }

    #[test]
    fn two_texts_are_one_row_with_types_of_their_own() {
        let mut tokens = Tokens::new(FILE.as_bytes(), 6, "Good ").unwrap();
        tokens.names = vec!["text".into(), "text_pair".into()];
        let (first, second) = ([Bytes::from("soup")], [Bytes::from("good soup soup")]);
        let input = |name, texts| Input {
            name,
            shape: &[1],
            content: Content::Texts(texts),
        };
        // In whatever order they are given; the longer one is cut first.
        let given = [input("text_pair", &second), input("text", &first)];
        let encoded = tokens.encoded(&given).unwrap();
        let row = |kind| tokens.row(&encoded[0], kind, 6);
        assert_eq!(row(TokenInput::Id), [1, 4, 2, 4, 5, 2]);
        assert_eq!(row(TokenInput::Type), [0, 0, 0, 1, 1, 1]);
        assert!(tokens.encoded(&given[..1]).is_err());
    }

    #[test]
    fn a_file_that_is_no_tokenizer_is_refused() {
        let failure = Tokens::new(b"{}", 0, "").unwrap_err();
        assert_eq!(failure.code, FailureCode::Artifact);
        let later = FILE.replace("\"1.0\"", "\"2.0\"").replace("WordLevel", "Words");
        let failure = Tokens::new(later.as_bytes(), 0, "").unwrap_err();
        assert!(failure.message.contains("format 2.0"), "{}", failure.message);
    }
}
