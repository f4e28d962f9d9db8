//! A tokenizer for the tests of runners.

use fieldmark_sandbox::RunnerLoad;

/// Words of a small vocabulary, between the special tokens that BERT puts around a text.
pub const FILE: &str = r#"{
    "version": "1.0", "truncation": null, "padding": null, "added_tokens": [],
    "normalizer": {"type": "Lowercase"}, "pre_tokenizer": {"type": "Whitespace"},
    "post_processor": {"type": "BertProcessing", "sep": ["[SEP]", 2], "cls": ["[CLS]", 1]}, "decoder": null,
    "model": {"type": "WordLevel", "unk_token": "[UNK]",
              "vocab": {"[PAD]": 7, "[CLS]": 1, "[SEP]": 2, "[UNK]": 3, "good": 4, "soup": 5}}
}"#;

/// The load request of a release with that tokenizer and the input `text`.
#[must_use]
pub fn request() -> RunnerLoad {
    RunnerLoad {
        tokenizer: FILE.into(),
        input_names: vec!["text".to_owned()],
        ..RunnerLoad::default()
    }
}
