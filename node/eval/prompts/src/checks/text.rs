//! The string operations behind assertions, with JavaScript's semantics.

use std::{collections::BTreeMap, ops::RangeInclusive, sync::LazyLock};

use jsonschema::error::ValidationErrorKind;
use regex::{Captures, Regex};
use serde_json::{Value, json};

/// The Penn Treebank tokenizer as substitutions, in order, for lowercase text with a space at both ends.
const TREEBANK: [(&str, &str); 12] = [
    (r#"([ (\[{<])""#, "$1 `` "),
    (r#""|''"#, " '' "),
    (r"``|\.\.\.|--|[;@#$%&?!\[\](){}<>]", " $0 "),
    (r"([:,])(\D)", " $1 $2"),
    (
        r"(\b[a-z]\.[a-z]\.[\])}>' ]*$)|([^.])(\.)([\])}>' ]*)$",
        "$1$2 $3$4 ",
    ),
    (r"([^'])' ", "$1 ' "),
    (r"('[smd]|'ll|'re|'ve|n't) ", " $1 "),
    (r"\b(can)(not)\b", " $1 $2 "),
    (r"\b(gim|lem)(me)\b", " $1 $2 "),
    (r"\b(gon|wan)(na)\b", " $1 $2 "),
    (r"\b(got)(ta)\b", " $1 $2 "),
    (r" ('t)(is|was)\b", " $1 $2 "),
];

/// A string, number or Boolean as JavaScript prints it: `4.0` is `4`.
pub(crate) fn of_scalar(value: &Value) -> Result<String, String> {
    match value {
        Value::String(text) => Ok(text.clone()),
        Value::Number(number) if number.is_f64() => Ok(number.as_f64().unwrap_or_default().to_string()),
        Value::Number(_) | Value::Bool(_) => Ok(value.to_string()),
        Value::Null => Err("needs a value".to_owned()),
        Value::Array(_) | Value::Object(_) => Err("needs a string or a number as its value".to_owned()),
    }
}

/// The parts of `a, "b, c"`. Quoted parts may contain `""`, `\"` and `\\`.
pub(crate) fn comma_separated(text: &str) -> Result<Vec<String>, String> {
    static PART: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r#"(?s)"((?:[^"\\]|\\.|"")*)"\s*(?:,|$)|([^,\s][^,]*)"#).expect("the pattern is valid")
    });
    static ESCAPE: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r#"\\(["\\])|"(")"#).expect("the pattern is valid"));
    let parts = PART
        .captures_iter(text)
        .map(|part| match (part.get(1), part.get_match().as_str()) {
            (Some(quoted), _) => Ok(ESCAPE.replace_all(quoted.as_str(), "$1$2").into_owned()),
            (None, plain) if plain.starts_with('"') => Err(format!("has an invalid quoted value: {plain}")),
            (None, plain) => Ok(plain.trim().to_owned()),
        });
    parts.collect()
}

/// Whether a JavaScript regular expression matches. JSON Schema's `pattern` has that dialect, including lookarounds.
pub(super) fn matches(pattern: &str, text: &str) -> Result<bool, String> {
    let validator = jsonschema::validator_for(&json!({ "pattern": strict_pattern(pattern) }))
        .map_err(|_| format!("has an invalid or unsupported pattern: {pattern}"))?;
    match validator.validate(&Value::from(text)) {
        Ok(()) => Ok(true),
        Err(error) if matches!(error.kind(), ValidationErrorKind::Pattern { .. }) => Ok(false),
        Err(_) => Err(format!("exceeded the backtracking limit: {pattern}")),
    }
}

/// The word counts that a number or `{min, max}` allows.
pub(super) fn word_range(value: &Value) -> Result<RangeInclusive<usize>, String> {
    let count = |value: &Value| of_scalar(value).ok()?.trim().parse::<usize>().ok();
    let range = || {
        let Value::Object(bounds) = value else {
            return count(value).map(|count| count..=count);
        };
        let bound = |key, default| bounds.get(key).map_or(Some(default), count);
        let is_valid = !bounds.is_empty() && bounds.keys().all(|key| key == "min" || key == "max");
        Some(bound("min", 0)?..=bound("max", usize::MAX)?).filter(|range| is_valid && !range.is_empty())
    };
    range().ok_or_else(|| "needs a whole number, or min and max".to_owned())
}

/// F1 of the Penn Treebank tokens, ignoring case, as in the `js-rouge` package. Punctuation marks count as tokens.
pub(super) fn rouge_1(response: &str, target: &str) -> f64 {
    let (response, target) = (token_counts(response), token_counts(target));
    let common = response
        .iter()
        .map(|(token, count)| *count.min(target.get(token).unwrap_or(&0)));
    let common = common.sum::<usize>() as f64;
    if common == 0.0 {
        return 0.0;
    }
    let precision = common / response.values().sum::<usize>() as f64;
    let recall = common / target.values().sum::<usize>() as f64;
    2.0 * precision * recall / (precision + recall)
}

/// A pattern without the legacy syntax that JavaScript accepts when the `u` flag is absent, such as a literal `{` or `\@`.
fn strict_pattern(pattern: &str) -> String {
    static TOKEN: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"(?s)\\.|\[(?:\\.|[^\]\\])*\]|\{[0-9]+(?:,[0-9]*)?\}|[{}\]]")
            .expect("the pattern is valid")
    });
    static IN_CLASS: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"(?s)\\[dswDSW]-|\\.").expect("the pattern is valid"));
    let escape = |token: &str| match token.chars().nth(1) {
        Some(letter) if !"bBcdDfknrsStuvwWx0123456789".contains(letter) => regex::escape(&letter.to_string()),
        _ => token.replace('-', r"\-"),
    };
    let strict = TOKEN.replace_all(pattern, |found: &Captures<'_>| match found.get_match().as_str() {
        "[^]" => r"[\s\S]".to_owned(),
        r"\b" => r"(?:(?<=\w)(?!\w)|(?<!\w)(?=\w))".to_owned(),
        r"\B" => r"(?:(?<=\w)(?=\w)|(?<!\w)(?!\w))".to_owned(),
        bracket @ ("{" | "}" | "]") => format!(r"\{bracket}"),
        token if token.starts_with('\\') => escape(token),
        token => IN_CLASS
            .replace_all(token, |found: &Captures<'_>| escape(found.get_match().as_str()))
            .into_owned(),
    });
    strict.into_owned()
}

fn token_counts(text: &str) -> BTreeMap<String, usize> {
    static RULES: LazyLock<[(Regex, &str); 12]> = LazyLock::new(|| {
        TREEBANK
            .map(|(pattern, replacement)| (Regex::new(pattern).expect("the patterns are valid"), replacement))
    });
    let words: Vec<&str> = text.split_whitespace().collect();
    let mut text = format!(" {} ", words.join(" ").to_lowercase());
    for (pattern, replacement) in RULES.iter() {
        text = pattern.replace_all(&text, *replacement).into_owned();
    }
    let mut counts = BTreeMap::new();
    for token in text.split_whitespace() {
        *counts.entry(token.to_owned()).or_default() += 1;
    }
    counts
}
