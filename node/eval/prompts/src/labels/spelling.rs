//! Whether data writes one label in several ways.

use icu_normalizer::ComposingNormalizerBorrowed;

/// What `Refund`, `refund ` and `refund.` have in common, but not `C` and `C++`, or `+1` and `-1`.
pub(crate) fn spelling(label: &str) -> String {
    let folded = ComposingNormalizerBorrowed::new_nfkc()
        .normalize(label.trim())
        .to_lowercase();
    let is_around = |character: char| ".,;:!?'\"`“”‘’„«»".contains(character) || character.is_whitespace();
    let characters: Vec<char> = folded.trim_matches(is_around).chars().collect();
    if characters.is_empty() {
        return folded;
    }
    let is_letter = |place: Option<usize>| {
        place
            .and_then(|place| characters.get(place))
            .is_some_and(|character| character.is_alphabetic())
    };
    // Between letters a space, a hyphen or none are the same; `1 0` is not `10`.
    let joins = |place: usize| is_letter(place.checked_sub(1)) && is_letter(Some(place + 1));
    let kept = characters.iter().enumerate().filter(|(place, character)| {
        !(character.is_whitespace() || matches!(character, '-' | '_')) || !joins(*place)
    });
    kept.map(|(_, character)| *character).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_case_spaces_and_punctuation_are_no_difference() {
        for same in [
            ["Refund", "refund."],
            ["refund request", "Refund-Request"],
            ["\"yes\"", "YES!"],
            ["e-mail", "email"],
            ["cafe\u{301}", "Café"],
        ] {
            assert_eq!(spelling(same[0]), spelling(same[1]), "{same:?}");
        }
        for other in [
            ["C", "C++"],
            ["C#", "C++"],
            ["+1", "-1"],
            ["+", "-"],
            ["A-", "A"],
            ["1 0", "10"],
            ["1.5", "15"],
            ["?", "!"],
            [":)", ":("],
        ] {
            assert_ne!(spelling(other[0]), spelling(other[1]), "{other:?}");
        }
    }
}
