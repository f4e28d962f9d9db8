//! What people write for right, wrong and in between.

use std::borrow::Cow;

use fieldmark_node_data::trimmed;
use icu_normalizer::ComposingNormalizerBorrowed;

use crate::run::narrowed;

/// What a cell says.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Cell {
    Score(f32),
    /// No answer.
    Empty,
    /// Neither.
    Text,
}

/// Also what spreadsheets write in German, French, Spanish and Italian.
const RIGHT: [&str; 20] = [
    "true",
    "yes",
    "y",
    "t",
    "right",
    "correct",
    "pass",
    "passed",
    "ok",
    "✓",
    "✔",
    "✔️",
    "✅",
    "☑",
    "wahr",
    "ja",
    "richtig",
    "vrai",
    "verdadero",
    "vero",
];
const WRONG: [&str; 21] = [
    "false",
    "no",
    "n",
    "f",
    "wrong",
    "incorrect",
    "fail",
    "failed",
    "✗",
    "✘",
    "✖",
    "✖️",
    "❌",
    "☐",
    "×",
    "falsch",
    "nein",
    "faux",
    "non",
    "falso",
    "error",
];
const EMPTY: [&str; 14] = [
    "", "\\n", "na", "n/a", "#n/a", "#nv", "<na>", "—", "nan", "null", "none", "-", "–", "?",
];

impl Cell {
    pub(super) fn of(cell: &str) -> Self {
        let cell = trimmed(cell);
        // Most cells are one digit.
        match cell {
            "0" => return Self::Score(0.0),
            "1" => return Self::Score(1.0),
            "" => return Self::Empty,
            _ => {}
        }
        if let Some(score) = cell.parse().ok().map(narrowed).filter(|score| score.is_finite()) {
            return Self::Score(score);
        }
        let cell = &*normalized(cell);
        if let Some(number) = number(cell).map(narrowed).filter(|number| number.is_finite()) {
            return Self::Score(number);
        }
        let word = cell.to_lowercase();
        let is_in = |words: &[&str]| words.contains(&word.as_str());
        if is_in(&EMPTY) {
            Self::Empty
        } else if is_in(&RIGHT) {
            Self::Score(1.0)
        } else if is_in(&WRONG) {
            Self::Score(0.0)
        } else {
            Self::Text
        }
    }
}

/// The score that a cell states, in full precision. `error` states none.
pub(super) fn stated(cell: &str) -> Option<f64> {
    let cell = normalized(cell.trim()).replace('−', "-");
    let word = || match Cell::of(&cell) {
        Cell::Score(score) if !cell.eq_ignore_ascii_case("error") => Some(f64::from(score)),
        _ => None,
    };
    number(&cell).or_else(word)
}

/// A text with composed accents and ASCII for full-width characters.
pub(super) fn normalized(text: &str) -> Cow<'_, str> {
    if text.is_ascii() {
        return text.into();
    }
    let narrow = |c: char| match c {
        '！'..='～' => char::from_u32(u32::from(c) - 0xFEE0).unwrap_or(c),
        _ => c,
    };
    let composed = ComposingNormalizerBorrowed::new_nfc().normalize_iter(text.chars().map(narrow));
    composed.collect::<String>().into()
}

/// A name or a label as it is compared, apart from case: [`normalized`], and without a final full stop.
pub(super) fn comparable(text: &str) -> Cow<'_, str> {
    let text = normalized(text);
    let bare = text.strip_suffix(['.', '。']).filter(|bare| !bare.is_empty());
    bare.map(|bare| bare.to_owned().into()).unwrap_or(text)
}

/// A number, a percentage or a fraction, also with a decimal comma.
fn number(cell: &str) -> Option<f64> {
    if let Some(percent) = cell.strip_suffix('%') {
        return Some(plain(percent.trim_end())? / 100.0);
    }
    if let Some((part, whole)) = cell.split_once('/') {
        let (part, whole) = (plain(part.trim())?, plain(whole.trim())?);
        return (whole > 0.0).then_some(part / whole);
    }
    plain(cell)
}

fn plain(number: &str) -> Option<f64> {
    if !number.starts_with(|c: char| c.is_ascii_digit() || matches!(c, '.' | ',' | '-' | '+')) {
        return None;
    }
    let read: Option<f64> = if number.contains(',') {
        number.replacen(',', ".", 1).parse().ok()
    } else {
        number.parse().ok()
    };
    read.filter(|read| read.is_finite())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_are_read_as_people_write_them() {
        for (cell, expected) in [
            ("1", 1.0),
            ("0.25", 0.25),
            ("0,25", 0.25),
            ("25 %", 0.25),
            ("62,5%", 0.625),
            ("3/4", 0.75),
            ("０．７５", 0.75),
            ("True", 1.0),
            ("NO", 0.0),
            ("✓", 1.0),
            ("✗", 0.0),
            ("WAHR", 1.0),
        ] {
            assert_eq!(Cell::of(cell), Cell::Score(expected), "{cell}");
        }
        assert_eq!(Cell::of(" N/A "), Cell::Empty);
        for text in ["spam", "1,234.5", "3/0", "infinity", "2026-12-24"] {
            assert_eq!(Cell::of(text), Cell::Text, "{text}");
        }
    }
}
