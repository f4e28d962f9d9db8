//! The classes of a model that is known only from its log.
//!
//! A column such as `p_fraud` names one class, so the other is called `not fraud`. A label means that class only if it says so:
//! were every other word to count as negative, `chargeback` and `pending` would too.

use fieldmark_node_data::{alike, boolean};
pub use fieldmark_node_data::{is_negative, is_opposite};

const NOT: &str = "not ";
/// The words by which the name of a column says that it holds probabilities.
const PROBABILITY: [&str; 8] = [
    "p",
    "prob",
    "probs",
    "proba",
    "probability",
    "probabilities",
    "score",
    "scores",
];
/// The words around them that do not name a class.
const FILLERS: [&str; 9] = [
    "y",
    "pred",
    "predict",
    "predicted",
    "prediction",
    "model",
    "class",
    "is",
    "of",
];

/// `fraud`, if the classes are `not fraud` and `fraud`.
#[must_use]
pub fn positive(classes: &[String]) -> Option<&String> {
    let [rest, class] = classes else { return None };
    (rest.strip_prefix(NOT) == Some(class)).then_some(class)
}

/// The two `named` classes in the order of such classes, if one of them is the positive one.
#[must_use]
pub fn renamed(own: &[String], named: &[String]) -> Option<Vec<String>> {
    let (class, [one, other]) = (positive(own)?, named) else {
        return None;
    };
    let mut orders = [[one, other], [other, one]].into_iter();
    let order = orders.find(|[_, second]| alike(second, class))?;
    Some(order.map(String::clone).into())
}

/// The classes of a binary classifier with this class.
pub(super) fn around(class: &str) -> Vec<String> {
    match boolean(class) {
        Some(_) => vec!["0".to_owned(), "1".to_owned()],
        None => vec![format!("{NOT}{class}"), class.to_owned()],
    }
}

/// The class in the name of a probability column: `fraud` for `p_fraud`, and empty for `score`. `None` for other columns.
pub(super) fn of_probability(column: &str) -> Option<String> {
    let is_in = |list: &[&str], word: &str| list.iter().any(|known| known.eq_ignore_ascii_case(word));
    let mut words: Vec<&str> = column
        .split(['_', ' ', '.', ':', '(', ')'])
        .filter(|word| !word.is_empty())
        .collect();
    let at = words.iter().position(|word| is_in(&PROBABILITY, word))?;
    words.remove(at);
    // In `p_y`, the last word is a class.
    let kept = usize::from(at == 0 && words.last().is_some_and(|word| word.len() == 1));
    let fillers = words
        .iter()
        .take(words.len() - kept)
        .take_while(|word| is_in(&FILLERS, word))
        .count();
    Some(words.get(fillers..)?.join("_"))
}
