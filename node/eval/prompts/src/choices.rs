//! Multiple choice: letters in front of the choices of a record, and the one that an answer picks.

use std::borrow::Cow;

use serde_json::{Map, Value};

use crate::record::{structured, text};
use crate::task::definition::AnswerIs;
use crate::{Labels, Record, answer::Unread};

/// Delimiters between the choices of one cell, in order of precedence.
const DELIMITERS: [&str; 4] = ["|", "\n", ";", ", "];

/// Most choices of a record, as letters name them.
pub(crate) const CHOICES_MAX: usize = 26;

/// The letter of a choice.
pub(crate) fn letter(place: usize) -> String {
    ('A'..='Z').nth(place).map(String::from).unwrap_or_default()
}

/// The choices of a record, from a column that lists them or a column for each.
///
/// An empty choice stays in place as an empty string, because the ground truth refers to positions.
pub(crate) fn of(record: &Record, columns: &[String]) -> Vec<String> {
    let mut choices = match columns {
        [column] => record.choices(column),
        columns => in_place(columns.iter().map(|column| record.fields.get(column))),
    };
    choices.truncate(CHOICES_MAX);
    choices
}

/// The choices in one cell: a list, `{"text": […]}`, `{"A": …, "B": …}`, or a text with delimiters. Empty ones stay in place.
pub(crate) fn listed(cell: &Value) -> Vec<String> {
    match structured(cell).as_ref() {
        Value::Array(items) => in_place(items.iter().map(Some)),
        Value::Object(fields) => match fields.get("text").and_then(Value::as_array) {
            Some(items) => in_place(items.iter().map(Some)),
            None => keyed(fields).unwrap_or_default(),
        },
        other => delimited(&text(other).unwrap_or_default()),
    }
}

/// The values of an object whose keys are letters or consecutive numbers.
fn keyed(fields: &Map<String, Value>) -> Option<Vec<String>> {
    let numbers = if fields.contains_key("0") {
        AnswerIs::Index
    } else {
        AnswerIs::Number
    };
    let mut choices = vec![None; CHOICES_MAX];
    for (key, value) in fields {
        let place = AnswerIs::Letter.place(key).or_else(|| numbers.place(key))?;
        *choices.get_mut(place)? = Some(value);
    }
    Some(in_place(choices.into_iter()))
}

fn delimited(cell: &str) -> Vec<String> {
    let cell = cell
        .strip_prefix('|')
        .and_then(|cell| cell.strip_suffix('|'))
        .unwrap_or(cell);
    let delimiter = DELIMITERS
        .into_iter()
        .find(|delimiter| cell.contains(delimiter))
        .unwrap_or("|");
    let choices = cell
        .split(delimiter)
        .filter(|choice| delimiter != "\n" || !choice.trim().is_empty());
    in_place(choices.map(Value::from).collect::<Vec<_>>().iter().map(Some))
}

/// The texts of choices, without the empty ones at the end.
fn in_place<'a>(choices: impl Iterator<Item = Option<&'a Value>>) -> Vec<String> {
    let text_of = |choice: &Value| {
        let inner = ["text", "value", "content"]
            .iter()
            .find_map(|key| choice.get(key));
        text(inner.unwrap_or(choice)).map(Cow::into_owned)
    };
    let mut choices: Vec<String> = choices
        .map(|choice| choice.and_then(text_of).unwrap_or_default())
        .collect();
    while choices.pop_if(|last| last.is_empty()).is_some() {}
    choices
}

/// The choices that are not empty, one per line, each after its letter.
pub(crate) fn lettered(choices: &[String]) -> String {
    let shown = choices
        .iter()
        .enumerate()
        .filter(|(_, choice)| !choice.is_empty());
    let lines = shown.map(|(place, choice)| format!("{}. {choice}", letter(place)));
    lines.collect::<Vec<_>>().join("\n")
}

/// The position of the choice that a response picks, by its letter or its text.
///
/// # Errors
/// The response picks none or several.
pub(crate) fn picked(choices: &[String], response: &str) -> Result<usize, Unread> {
    // `C++` and `B-` are the texts of choices, not letters.
    let unquoted =
        response.trim_matches(|character: char| character.is_whitespace() || "*`\"'.".contains(character));
    let by_text = choices
        .iter()
        .position(|choice| unquoted.len() > 1 && choice.eq_ignore_ascii_case(unquoted));
    let bare = response
        .trim_start_matches(|character: char| !character.is_alphanumeric())
        .trim_end_matches(|character: char| !character.is_alphanumeric() && !matches!(character, '+' | '#'));
    let place = match AnswerIs::Letter.place(bare) {
        Some(place) => by_text.unwrap_or(place),
        None => Labels::with_letters(choices).named(response)?,
    };
    choices
        .get(place)
        .filter(|choice| !choice.is_empty())
        .map(|_| place)
        .ok_or(Unread::NamesNone)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn city(response: &str) -> Option<usize> {
        picked(&["Lyon", "Nice", "Paris", "Lille"].map(str::to_owned), response).ok()
    }

    const DISCUSSIONS: [&str; 3] = [
        "Let me go through the choices.\n\n**A. Lyon**\nA large city.",
        "Answer:\n\nA) Lyon - no\nB) Nice - no\nC) Paris - the seat of government\nD) Lille - no",
        "### Option A: Lyon\nA tempting answer is A.\n### Option B: Nice\nIf the answer is B, it is on the coast.",
    ];

    #[test]
    fn the_conclusion_counts_after_a_discussion_of_the_choices() {
        for conclusion in [
            "Answer: C",
            "**Answer:** c",
            "**Final Answer**: (C) Paris",
            "## Answer\nC",
            "Answer: Paris",
            "The correct answer is:\n\n**C. Paris**",
            "So the best choice is option C because the government is there.",
            "The answer is C, not A.",
            "The answer is C. B is on the coast.",
            "Answer: C\n\nWhy not the others?\n**D. Lille**\nToo small.",
            "The answer is B. Wait, no.\nFinal answer: C",
            "The final answer is $\\boxed{\\text{C}}$",
            "<answer>C</answer>",
            "{\"answer\": \"C\"}",
            "I would choose C.",
            "Therefore, C is the correct answer.",
            "Thus option C is correct.",
            "So, **C**.",
            "**C**",
            "Die richtige Antwort ist C.",
            "所以答案是C。",
        ] {
            for discussion in DISCUSSIONS {
                let response = format!("{discussion}\n\n{conclusion}");
                assert_eq!(city(&response), Some(2), "{response}");
            }
        }
    }

    #[test]
    fn a_discussion_without_one_conclusion_is_unparsed() {
        for ending in [
            "",
            "Answer: C or D",
            "Answer: **C** or **D**",
            "Answer: C, D",
            "Answer: B, C and D",
            "Answer: C. Lille",
            "Answer: C\nAnswer: D",
            "The answer is not C.",
            "Wrong answer: C",
            "I don't think the answer is C.",
            "The answer is C?",
            "The answer is a city.",
            "Answer: E",
            "C is not the correct answer.",
            "C. Paris\n\nD. Lille",
            "C\n\nD",
        ] {
            let response = format!("Answer:\n\nA. Lyon\n\nB. Nice\n\n{ending}");
            assert_eq!(city(&response), None, "{response}");
        }
    }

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

    #[test]
    fn words_and_abbreviations_are_not_letters() {
        let choices: Vec<String> = (0..10).map(|at| format!("town{at}")).collect();
        for (response, expected) in [
            ("I think it is C.", Some("C")),
            ("I do not know.", None),
            ("Sorry, I have no idea", None),
            ("Answer: I don't know", None),
            ("I", Some("I")),
            ("I. town8", Some("I")),
            ("I think it is I.", Some("I")),
            ("I is correct", Some("I")),
            ("The answer is I because it fits", Some("I")),
            ("The answer is I think D", Some("D")),
            ("I would pick option I here", Some("I")),
            ("A good guess is C", Some("C")),
            ("A French town would fit.", None),
            ("Hard. A guess would be town3", Some("D")),
            ("A is correct", Some("A")),
            ("A provides more detail", Some("A")),
            ("I pick A over the rest", Some("A")),
            ("A town0", Some("A")),
            ("A resposta é C", Some("C")),
            ("N/A", None),
            ("As an A.I., I pass", None),
            ("It was built in 50 B.C.", None),
            ("It is 20 °C", None),
            ("C++", None),
        ] {
            assert_eq!(
                picked(&choices, response).ok().map(letter).as_deref(),
                expected,
                "{response}"
            );
        }
    }

    #[test]
    fn a_choice_may_look_like_a_letter_or_start_with_one() {
        let choices = ["", "C++", "A cat", "B-", "I and II"].map(str::to_owned);
        for (response, expected) in [
            ("C++", Ok(1)),
            ("It is c++.", Ok(1)),
            ("C#", Err(Unread::NamesNone)),
            ("C", Ok(2)),
            ("It must be a cat", Ok(2)),
            ("B-", Ok(3)),
            ("I and II", Ok(4)),
            ("A", Err(Unread::NamesNone)),
        ] {
            assert_eq!(picked(&choices, response), expected, "{response}");
        }
    }
}
