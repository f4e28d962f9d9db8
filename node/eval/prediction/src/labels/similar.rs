//! Finds class names that resemble a label, for messages. No match relies on them.

use fieldmark_node_data::plain_name;
use rapidfuzz::distance::levenshtein;

use super::{by_name, number};

/// Most names that are suggested for a label.
const NAMES_MAX: usize = 3;
/// The least similarity, from 0 to 1, of a name that is suggested.
const SIMILARITY_MIN: f64 = 0.7;
/// Fewest characters of a name that counts as a part of another.
const PART_MIN: usize = 3;

/// Names of the classes that resemble a label, the closest first. Of a class with synonyms, it is the closest one that identifies it.
#[must_use]
pub fn similar_classes<'c>(label: &str, classes: &'c [String]) -> Vec<&'c str> {
    if number(label).is_some() {
        return Vec::new();
    }
    let closest = |class: &'c String| {
        let names = class.split(", ").map(|name| (similarity(label, name), name));
        let (score, name) = names.max_by(|one, other| one.0.total_cmp(&other.0))?;
        (score >= SIMILARITY_MIN).then_some((score, name, class))
    };
    let mut found = Vec::from_iter(classes.iter().filter_map(closest));
    found.sort_by(|one, other| other.0.total_cmp(&one.0));
    let name = |(_, name, class): (f64, &'c str, &'c String)| match by_name(name, classes) == Some(class) {
        true => name,
        false => class.as_str(),
    };
    found.into_iter().take(NAMES_MAX).map(name).collect()
}

fn similarity(label: &str, name: &str) -> f64 {
    let plain = |text: &str| String::from_iter(plain_name(text));
    let (one, other) = (plain(label), plain(name));
    let (own, theirs) = (one.chars().count(), other.chars().count());
    let (shorter, longer) = (own.min(theirs), own.max(theirs).max(1) as f64);
    let has_word = |text: &str, word: &str| text.split([' ', '-', '_']).any(|part| plain(part) == word);
    let is_part = |whole: &str, part: &str| whole.starts_with(part) || whole.ends_with(part);
    let of_part = if has_word(name, &one) || has_word(label, &other) {
        0.85
    } else if shorter >= PART_MIN && (is_part(&one, &other) || is_part(&other, &one)) {
        SIMILARITY_MIN
    } else {
        0.0
    };
    let of_edits = 1.0 - levenshtein::distance(one.chars(), other.chars()) as f64 / longer;
    of_edits.max(of_part + 0.1 * shorter as f64 / longer)
}
