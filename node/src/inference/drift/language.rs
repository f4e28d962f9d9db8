//! The language of a text, as a number that references can keep.
//!
//! It is the language's code in ISO 639-3, read in base 36, so it stays the same when the detector learns other languages. Short texts
//! are often taken for a related language; that happens to the author's as it does to those in use, and is no drift.

use std::collections::BTreeSet;

use whatlang::Lang;

/// Bytes of a text that are looked at: more tell no more, and the answer waits for this.
const BYTES_MAX: usize = 1_024;
/// Stands for a text without letters of a known script.
const UNKNOWN: u32 = 0;

/// The number of the language that a text is most likely in.
pub(super) fn of(text: &[u8]) -> u32 {
    let beginning = String::from_utf8_lossy(text.get(..BYTES_MAX).unwrap_or(text));
    whatlang::detect_lang(&beginning).map_or(UNKNOWN, number)
}

/// Every number that [`of`] may return.
pub(super) fn all() -> BTreeSet<u32> {
    Lang::all().iter().copied().map(number).chain([UNKNOWN]).collect()
}

fn number(language: Lang) -> u32 {
    u32::from_str_radix(language.code(), 36).unwrap_or(UNKNOWN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn languages_have_the_numbers_that_published_references_hold() {
        let english = "I was charged twice for the same order, and would like to have my money back.";
        let german = "Mir wurde dieselbe Bestellung zweimal berechnet, und ich möchte mein Geld zurück.";
        assert_eq!(
            [english, german, "42", ""].map(|text| of(text.as_bytes())),
            [18_988, 17_382, 0, 0]
        );
        assert!(all().contains(&of(&[0xff; 2_000])));
        assert_eq!(all().len(), Lang::all().len() + 1);
    }
}
