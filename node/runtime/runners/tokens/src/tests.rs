//! Truncation, padding, pairs and unsupported inputs.

use super::*;
use crate::testing::{FILE, request};

const BERT: [(&str, Option<usize>); 3] = [
    ("input_ids", None),
    ("attention_mask", None),
    ("token_type_ids", None),
];

/// The model's inputs for the texts of each named input.
fn values(tokens: &Tokens, given: &[(&str, &[&'static str])]) -> Result<Vec<Vec<i64>>, Failure> {
    let bytes = |texts: &[&'static str]| texts.iter().copied().map(Bytes::from).collect::<Vec<_>>();
    let given: Vec<_> = given.iter().map(|(name, texts)| (*name, bytes(texts))).collect();
    let inputs = given.iter().map(|(name, texts)| Input {
        name,
        shape: &[],
        content: Content::Texts(texts),
    });
    let batch = tokens.encode(&inputs.collect::<Vec<_>>())?.whole();
    Ok(batch.inputs.into_iter().map(|input| input.values).collect())
}

#[test]
fn texts_are_truncated_and_padded_to_the_longest() {
    let request = RunnerLoad {
        tokens_max: 4,
        ..request()
    };
    let tokens = Tokens::new(&request, &BERT).unwrap();
    assert_eq!(
        values(&tokens, &[("text", &["Good soup soup", "soup"])]).unwrap(),
        [[1, 4, 5, 2, 1, 5, 2, 7], [1, 1, 1, 1, 1, 1, 1, 0], [0; 8]]
    );
}

#[test]
fn the_model_or_the_manifest_fixes_the_length() {
    let padded = RunnerLoad {
        tokens_max: 5,
        pads_to_max: true,
        ..request()
    };
    for (request, length) in [(request(), Some(5)), (padded, None)] {
        let tokens = Tokens::new(&request, &[("position_ids", length), ("input_ids", length)]).unwrap();
        assert_eq!(
            values(&tokens, &[("text", &["soup", "good good good good"])]).unwrap(),
            [[0, 1, 2, 3, 4, 0, 1, 2, 3, 4], [1, 5, 2, 7, 7, 1, 4, 4, 4, 2]]
        );
    }
}

#[test]
fn two_texts_are_one_row_with_types_of_their_own() {
    let request = RunnerLoad {
        tokens_max: 6,
        text_prefix: "Good ".to_owned(),
        input_names: vec!["text".into(), "text_pair".into()],
        ..request()
    };
    let tokens = Tokens::new(&request, &BERT).unwrap();
    // In any order; the longer text is truncated first.
    let given: [(&str, &[&str]); 2] = [("text_pair", &["good soup soup"]), ("text", &["soup"])];
    assert_eq!(
        values(&tokens, &given).unwrap(),
        [[1, 4, 2, 4, 5, 2], [1; 6], [0, 0, 0, 1, 1, 1]]
    );
    assert!(values(&tokens, &given[..1]).is_err());
}

/// The tokens that each text keeps when a pair has room for three.
fn kept_of_pair(texts: [&'static str; 2], truncates_pairs_early: bool) -> [usize; 2] {
    let request = RunnerLoad {
        tokens_max: 6,
        input_names: vec!["text".into(), "text_pair".into()],
        truncates_pairs_early,
        ..request()
    };
    let tokens = Tokens::new(&request, &BERT).unwrap();
    let inputs = values(&tokens, &[("text", &texts[..1]), ("text_pair", &texts[1..])]).unwrap();
    [4, 5].map(|word| inputs[0].iter().filter(|id| **id == word).count())
}

const NINE_WORDS: &str = "good good good good good good good good good";
const SEVEN_WORDS: &str = "soup soup soup soup soup soup soup";

#[test]
fn the_longer_of_two_overlong_texts_keeps_the_odd_token() {
    assert_eq!(kept_of_pair([NINE_WORDS, SEVEN_WORDS], false), [2, 1]);
    assert_eq!(kept_of_pair([SEVEN_WORDS, NINE_WORDS], false), [2, 1]);
    let as_long = "good good good good good good good";
    assert_eq!(kept_of_pair([as_long, SEVEN_WORDS], false), [1, 2]);
    assert_eq!(kept_of_pair([NINE_WORDS, ""], false), [3, 0]);
}

/// Their reports must not change, so this also fails if an update of `tokenizers` would change them.
#[test]
fn earlier_releases_give_the_odd_token_to_the_second_overlong_text() {
    assert_eq!(kept_of_pair([NINE_WORDS, SEVEN_WORDS], true), [1, 2]);
    assert_eq!(kept_of_pair([NINE_WORDS, "soup soup soup"], true), [2, 1]);
}

#[test]
fn texts_of_different_lengths_need_a_mask() {
    let tokens = Tokens::new(&request(), &BERT[..1]).unwrap();
    let failure = values(&tokens, &[("text", &["good soup", "soup"])]).unwrap_err();
    assert!(
        failure.message.contains("no attention_mask"),
        "{}",
        failure.message
    );
}

#[test]
fn unsupported_files_and_model_inputs_are_refused() {
    let later = FILE.replace("\"1.0\"", "\"2.0\"").replace("WordLevel", "Words");
    for (file, input, expected) in [
        ("{}", "input_ids", "cannot load the tokenizer"),
        (later.as_str(), "input_ids", "format 2.0"),
        (FILE, "pixels", "\"pixels\", which is not a tokenizer output"),
    ] {
        let request = RunnerLoad {
            tokenizer: file.into(),
            ..request()
        };
        let failure = Tokens::new(&request, &[(input, None)]).unwrap_err();
        assert_eq!(failure.code, FailureCode::Artifact);
        assert!(failure.message.contains(expected), "{}", failure.message);
    }
}
