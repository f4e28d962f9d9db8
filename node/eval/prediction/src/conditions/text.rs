//! The length, the language and the hashed words of a text. Each reads a bounded prefix.

use std::borrow::Cow;
use std::collections::BTreeSet;

/// Bytes whose characters are counted.
const LENGTH_BYTES_MAX: usize = 64 << 10;
/// Bytes from which the language is detected.
const LANGUAGE_BYTES_MAX: usize = 512;
/// Bytes whose words are hashed.
const WORDS_BYTES_MAX: usize = 2048;
/// The length of a text's vector. A task has room for 15 centroids of this length.
const DIMENSIONS: usize = 768;

/// As much of a stored text as any feature reads.
pub(super) fn of_bytes(bytes: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(bytes.get(..LENGTH_BYTES_MAX + 4).unwrap_or(bytes))
}

pub(super) fn length(text: &str) -> usize {
    prefix(text, LENGTH_BYTES_MAX).chars().count()
}

/// The ISO 639-3 code, unless the detector is unsure, as it is for most texts of a few words.
pub(super) fn language(text: &str) -> Option<String> {
    let detected = whatlang::detect(prefix(text, LANGUAGE_BYTES_MAX))?;
    detected.is_reliable().then(|| detected.lang().code().to_owned())
}

/// The same from task version 12 on, which also detects most short texts.
pub(super) fn likely_language(text: &str) -> Option<String> {
    super::language::detect(prefix(text, LANGUAGE_BYTES_MAX)).map(|language| language.code().to_owned())
}

/// The distinct words, in lower case. In Chinese and Japanese, which have no spaces, each character is a word.
pub(super) fn words(text: &str) -> BTreeSet<String> {
    let is_unspaced = |letter: char| matches!(letter, '\u{3040}'..='\u{30ff}' | '\u{3400}'..='\u{9fff}');
    let text = prefix(text, WORDS_BYTES_MAX).to_lowercase();
    let spaced = text.split(|letter: char| !letter.is_alphabetic() || is_unspaced(letter));
    let spaced = spaced.filter(|word| word.chars().nth(2).is_some());
    spaced
        .chain(text.matches(is_unspaced))
        .map(str::to_owned)
        .collect()
}

/// Each word adds 1 or −1 to one dimension, so that collisions cancel on average.
pub(super) fn vector(text: &str) -> Vec<f32> {
    weighted_vector(&words(text), |_| 1.0)
}

pub(super) fn weighted_vector(words: &BTreeSet<String>, weight: impl Fn(&str) -> f32) -> Vec<f32> {
    let mut vector = vec![0.0; DIMENSIONS];
    for word in words {
        let [sign, high, middle, low, ..] = hash(word).to_be_bytes();
        let dimension = (usize::from(high) << 16 | usize::from(middle) << 8 | usize::from(low)) % DIMENSIONS;
        if let Some(value) = vector.get_mut(dimension) {
            *value += if sign < 128 { weight(word) } else { -weight(word) };
        }
    }
    vector
}

/// FNV-1a, and a multiplication that spreads its last byte over the high bits.
fn hash(word: &str) -> u64 {
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    let hash = word.bytes().fold(0xcbf2_9ce4_8422_2325, step);
    (hash ^ hash >> 32).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

fn prefix(text: &str, bytes_max: usize) -> &str {
    text.get(..text.floor_char_boundary(bytes_max))
        .unwrap_or_default()
}
