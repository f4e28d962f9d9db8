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

/// The characters of a text in NFKC and lower case, with ASCII digits, dashes and quotes.
pub(super) fn normalized(text: &str) -> Vec<char> {
    let text = protected(text);
    let mut text = ComposingNormalizerBorrowed::new_nfkc()
        .normalize(&text)
        .into_owned();
    for (spelling, replacement) in SPELLINGS {
        text = text.replace(spelling, replacement);
    }
    text.chars()
        .filter_map(plain)
        .flat_map(char::to_lowercase)
        .collect()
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
        '‘' | '’' | 'ʼ' => '\'',
        '“' | '”' => '"',
        '⁄' | '∕' | '÷' => '/',
        '×' => '*',
        '♯' => '#',
        '٫' => '.',
        '٬' => ',',
        '٪' => '%',
        'ς' => 'σ',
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
