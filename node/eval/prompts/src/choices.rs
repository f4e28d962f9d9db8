//! Multiple choice: letters in front of the choices of a record, and the one that an answer picks.

use crate::{Labels, Record, answer::Unread};

/// Most choices of a record, as letters name them.
pub(crate) const CHOICES_MAX: usize = 26;

/// The letter of a choice.
pub(crate) fn letter(place: usize) -> String {
    ('A'..='Z').nth(place).map(String::from).unwrap_or_default()
}

/// The choices of a record: a column that lists them, or a column for each.
pub(crate) fn of(record: &Record, columns: &[String]) -> Vec<String> {
    let mut choices = match columns {
        [column] => record.choices(column),
        columns => columns
            .iter()
            .filter_map(|column| record.cell(column))
            .map(|cell| cell.into_owned())
            .collect(),
    };
    choices.truncate(CHOICES_MAX);
    choices
}

/// The choices by their letters, one a line.
pub(crate) fn lettered(choices: &[String]) -> String {
    let lines = choices
        .iter()
        .enumerate()
        .map(|(place, choice)| format!("{}. {choice}", letter(place)));
    lines.collect::<Vec<_>>().join("\n")
}

/// The place of the choice that an answer picks, by its letter or its text.
///
/// # Errors
/// The answer picks none or several.
pub(crate) fn picked(choices: &[String], answer: &str) -> Result<usize, Unread> {
    let bare = answer.trim_matches(|character: char| !character.is_alphanumeric());
    if let [one] = bare.as_bytes()
        && one.is_ascii_alphabetic()
    {
        let place = usize::from(one.to_ascii_uppercase() - b'A');
        return if place < choices.len() {
            Ok(place)
        } else {
            Err(Unread::NamesNone)
        };
    }
    Labels::with_letters(choices).named(answer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_choice_is_picked_by_letter_or_text() {
        let choices = ["Vitamin C", "Vitamin B12", "Iron", "4"].map(str::to_owned);
        for (answer, expected) in [
            ("B", Ok(1)),
            ("b)", Ok(1)),
            ("C. Iron", Ok(2)),
            ("The answer is (D).", Ok(3)),
            ("Vitamin C", Ok(0)),
            ("It is vitamin B12, because …", Ok(1)),
            ("**Answer:** A", Ok(0)),
            ("4", Ok(3)),
            ("A or B", Err(Unread::NamesSeveral)),
            ("E", Err(Unread::NamesNone)),
            ("Magnesium", Err(Unread::NamesNone)),
        ] {
            assert_eq!(picked(&choices, answer), expected, "{answer}");
        }
    }
}
