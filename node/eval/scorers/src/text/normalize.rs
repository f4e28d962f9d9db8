//! Unicode normalisation of a text before it is split into tokens.
//!
//! Only differences that carry no meaning are removed: case, width, the encoding of accents, the script of digits, and the
//! typographic or LaTeX form of a symbol.

use icu_normalizer::ComposingNormalizerBorrowed;
use icu_properties::{CodePointMapData, props::GeneralCategory};

/// Markup and ASCII spellings of symbols, with their replacements. They are applied in this order.
const SPELLINGS: [(&str, &str); 11] = [
    ("{,}", ","),
    ("\\,", " "),
    ("\\;", " "),
    ("\\ ", " "),
    ("\\!", ""),
    ("\\$", "$"),
    ("\\boxed{", "{"),
    ("\\text{", "{"),
    ("<=", "≤"),
    (">=", "≥"),
    ("!=", "≠"),
];

/// Words that multiply the number before them, with their exponents.
const MAGNITUDES: [(&str, &str); 11] = [
    ("hundred", "e2"),
    ("thousand", "e3"),
    ("k", "e3"),
    ("万", "e4"),
    ("lakh", "e5"),
    ("million", "e6"),
    ("crore", "e7"),
    ("亿", "e8"),
    ("billion", "e9"),
    ("bn", "e9"),
    ("trillion", "e12"),
];

/// The characters of a text in NFKC and case-folded, with ASCII digits, dashes and quotes.
pub(super) fn normalized(text: &str) -> Vec<char> {
    let text = protected(text);
    let mut text = ComposingNormalizerBorrowed::new_nfkc()
        .normalize(&text)
        .into_owned();
    for (spelling, replacement) in SPELLINGS {
        text = text.replace(spelling, replacement);
    }
    let mut folded = Vec::with_capacity(text.len());
    for character in text.chars().filter_map(plain) {
        push_case_folded(&mut folded, character);
    }
    folded
}

/// Appends a character with full case folding: `ß` becomes `ss`, and `ς` becomes `σ`.
pub fn push_case_folded(text: &mut impl Extend<char>, character: char) {
    // The dotless `ı` is a letter of its own, although its capital is `I`.
    if character.is_ascii() || character == 'ı' {
        text.extend([character.to_ascii_lowercase()]);
    } else {
        let upper = character.to_lowercase().flat_map(char::to_uppercase);
        text.extend(upper.flat_map(char::to_lowercase));
    }
}

/// The Unicode general category of a character.
pub(super) fn category(character: char) -> GeneralCategory {
    CodePointMapData::<GeneralCategory>::new().get(character)
}

/// Prevents NFKC from turning `2³` into `23`, `1½` into `11/2` and `™` into letters.
fn protected(text: &str) -> String {
    let is_superscript = |character: char| matches!(character, '¹' | '²' | '³' | '⁰' | '⁴'..='⁻');
    let mut result = String::with_capacity(text.len());
    let mut before = ' ';
    for character in text.chars() {
        match character {
            '™' | '®' | '©' => {}
            '´' => result.push('\''),
            '¼'..='¾' | '⅐'..='⅞' => result.extend([' ', character]),
            _ if is_superscript(character) && !is_superscript(before) => result.extend(['^', character]),
            _ => result.push(character),
        }
        before = character;
    }
    result
}

/// The ASCII counterpart of a character, if it has one; `None` for invisible characters.
fn plain(character: char) -> Option<char> {
    Some(match character {
        _ if character.is_ascii() => character,
        '‐' | '‒' | '–' | '−' => '-',
        '‘' | '’' | 'ʼ' | '′' => '\'',
        '“' | '”' => '"',
        '⁄' | '∕' | '÷' => '/',
        '×' => '*',
        '♯' => '#',
        '٫' => '.',
        '٬' => ',',
        '٪' => '%',
        'İ' => 'i',
        '\u{200b}' => ' ',
        '\u{fe00}'..='\u{fe0f}' => return None,
        _ => match category(character) {
            GeneralCategory::Format => return None,
            GeneralCategory::DecimalNumber => digit(character),
            _ => character,
        },
    })
}

/// Unicode encodes the digits of every script in runs from 0 to 9.
fn digit(character: char) -> char {
    let is_digit = |other: &char| category(*other) == GeneralCategory::DecimalNumber;
    let preceding = ('\0'..character).rev().take_while(is_digit).count();
    ('0'..='9').nth(preceding % 10).unwrap_or(character)
}

/// Removes the spaces, apostrophes and underscores that may separate thousands: `10 000`, `10'000`.
pub(super) fn without_digit_groups(text: &[char]) -> Vec<char> {
    let digits = |from: usize| {
        text.iter()
            .skip(from)
            .take(4)
            .take_while(|c| c.is_ascii_digit())
            .count()
    };
    let is_separator = |at: usize, character: char| {
        matches!(character, ' ' | '\'' | '_') && at > 0 && digits(at - 1) == 1 && digits(at + 1) == 3
    };
    let kept = text
        .iter()
        .enumerate()
        .filter(|(at, character)| !is_separator(*at, **character));
    kept.map(|(_, character)| *character).collect()
}

/// Replaces a magnitude after a number with its exponent: `5 million` becomes `5e6`.
pub(super) fn with_exponents(mut text: &[char]) -> Vec<char> {
    let mut result = Vec::with_capacity(text.len());
    while let [character, rest @ ..] = text {
        result.push(*character);
        text = rest;
        if character.is_ascii_digit()
            && let Some((exponent, rest)) = magnitude(rest)
        {
            result.extend(exponent.chars());
            text = rest;
        }
    }
    result
}

/// The exponent of the magnitude at the start of a text, and the text after it.
fn magnitude(text: &[char]) -> Option<(&'static str, &[char])> {
    let gap = text.iter().take_while(|c| matches!(c, ' ' | '*' | '{')).count();
    let text = text.get(gap..)?;
    MAGNITUDES.iter().find_map(|(word, exponent)| {
        let (start, rest) = text.split_at_checked(word.chars().count())?;
        let is_word =
            start.iter().copied().eq(word.chars()) && !rest.first().is_some_and(|c| c.is_alphanumeric());
        // `300 K` is a temperature.
        (is_word && (gap == 0 || *word != "k")).then_some((*exponent, rest))
    })
}
