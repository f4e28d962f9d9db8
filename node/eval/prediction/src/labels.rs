//! Matches a label with a class, from that label and public facts alone. Every command and every task uses this matcher.
//!
//! The first rule that applies decides:
//!
//! 1. the label map, whose classes are then found by the other rules;
//! 2. the same name up to case and separators, an equal number, or one of a class's comma-separated synonyms;
//! 3. the name of the label column: in `is_fraud`, 1 means `fraud`;
//! 4. two classes whose names imply 0 and 1, such as `no` and `yes`, or `not fraud` and `fraud`.
//!
//! A model's own codes become entries of the map, see [`own_codes`]. Nothing is matched by position.

use std::collections::BTreeMap;

use fieldmark_node_data::{
    LabelGroup, ReadOptions, alike, boolean, is_boolean_word, is_negative, is_opposite, plain_name,
    whole_number,
};

use crate::Signature;

mod groups;
mod position;
mod similar;
#[cfg(test)]
mod tests;

pub use groups::ClassGroups;
pub(crate) use groups::Merger;
pub use similar::similar_classes;

/// Separates the classes of one label in a label map.
pub const CLASS_SEPARATOR: char = '|';
/// Most codes of a model that become a label map, which is stored with every report.
const CODES_MAX: usize = 4_096;

/// How the labels of one dataset are matched with classes. It follows from the header, the owner's options and the task, never from
/// the labels that occur.
#[derive(Debug, Clone, Copy, Default)]
pub struct LabelRules<'a> {
    /// The name of the label column, after and before renaming.
    pub column: [&'a str; 2],
    reading: Option<&'a ReadOptions>,
    /// The class names that the file declares, in the order of their indices.
    order: &'a [String],
    /// Whether a label map rules out a match by position.
    is_by_name: bool,
}

impl<'a> LabelRules<'a> {
    /// The rules for a file that has been opened with these options.
    #[must_use]
    pub fn of(reading: &'a ReadOptions) -> Self {
        let column = reading.label_column().unwrap_or_default();
        Self {
            column: [column, reading.mapping.original(column)],
            reading: Some(reading),
            order: reading.declared_classes(),
            is_by_name: !reading.mapping.labels.is_empty() || !reading.label_map.entries().is_empty(),
        }
    }

    /// The rules for labels of which only the column's name is known.
    #[must_use]
    pub fn of_column(column: &'a str) -> Self {
        Self {
            column: [column; 2],
            ..Self::default()
        }
    }

    /// The first class of a label. [`ClassGroups`] has the others.
    #[must_use]
    pub fn class<'c>(&self, label: &str, classes: &'c [String]) -> Option<&'c String> {
        let label = whole(label);
        let Some(names) = self.stated(label) else {
            return by_name(label, classes)
                .or_else(|| self.by_column(label, classes))
                .or_else(|| self.by_sign(label, classes));
        };
        // A map can also give a label a code, which another entry or the column's name then explains.
        let find = |name: &str| {
            by_name(name, classes)
                .or_else(|| by_name(number(name).and(self.stated(name))?, classes))
                .or_else(|| self.by_column(name, classes))
                .or_else(|| Self::default().by_sign(name, classes))
        };
        find(names).or_else(|| names.split(CLASS_SEPARATOR).find_map(|name| find(name.trim())))
    }

    /// All classes whose prediction is correct for a label, with [`Self::class`] first.
    #[must_use]
    pub fn classes<'c>(&self, label: &str, classes: &'c [String]) -> Vec<&'c String> {
        let Some(first) = self.class(label, classes) else {
            return Vec::new();
        };
        let listed = if self.is_list(label) { classes } else { &[] };
        let others = listed
            .iter()
            .filter(|class| *class != first && self.lists(label, class));
        std::iter::once(first).chain(others).collect()
    }

    /// The class at the position that a code or a declared name has. It is a guess, which no task uses.
    #[must_use]
    pub fn by_position<'c>(&self, label: &str, classes: &'c [String]) -> Option<&'c String> {
        let is_allowed = !self.is_by_name && self.flagged(classes).is_none();
        position::by_position(label, classes, self.order).filter(|_| is_allowed)
    }

    /// What a label map says about a label: class names with [`CLASS_SEPARATOR`] between them, or nothing if it is not scored.
    #[must_use]
    pub fn stated(&self, label: &str) -> Option<&'a str> {
        let reading = self.reading?;
        let label = whole(label);
        let by_index = || {
            let index = self.order.iter().position(|name| whole(name) == label)?;
            reading.label_map.get(&index.to_string())
        };
        // A map that the reader has applied leaves its list of classes as the label.
        let listed = || {
            let mut lists = reading.mapping.labels.values().map(String::as_str);
            label
                .contains(CLASS_SEPARATOR)
                .then(|| lists.find(|names| *names == label))?
        };
        reading.label_map.get(label).or_else(by_index).or_else(listed)
    }

    /// The labels that a label map has entries for, as records have them. A map that the reader applies leaves its values as labels.
    pub fn stated_labels(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        let reading = self.reading.into_iter();
        let labels =
            reading.flat_map(|own| own.label_map.entries().keys().chain(own.mapping.labels.values()));
        labels.map(String::as_str).filter(|label| !label.is_empty())
    }

    /// Whether a label map gives a label several classes.
    #[must_use]
    pub fn is_list(&self, label: &str) -> bool {
        self.stated(label)
            .is_some_and(|names| names.contains(CLASS_SEPARATOR))
    }

    /// Whether a label map lists this class among several for a label.
    #[must_use]
    pub fn lists(&self, label: &str, class: &String) -> bool {
        let names = self.stated(label).filter(|names| names.contains(CLASS_SEPARATOR));
        let mut names = names.into_iter().flat_map(|names| names.split(CLASS_SEPARATOR));
        names.any(|name| by_name(name.trim(), std::slice::from_ref(class)).is_some())
    }

    fn flagged<'c>(&self, classes: &'c [String]) -> Option<&'c String> {
        self.column
            .iter()
            .find_map(|column| class_of_column(column, classes))
    }

    fn by_column<'c>(&self, label: &str, classes: &'c [String]) -> Option<&'c String> {
        let holds = sign(label)?;
        let flagged = self.flagged(classes)?;
        only(classes, |class| (class == flagged) == holds)
    }

    /// For two classes of which one is the negative one by its name. In a column such as `is_legit`, 1 means `not fraud`.
    fn by_sign<'c>(&self, label: &str, classes: &'c [String]) -> Option<&'c String> {
        let [one, other] = classes else { return None };
        let find = |[negative, positive]: [&'c String; 2]| {
            let holds = if sign(negative) == Some(false) && sign(positive) == Some(true) {
                sign(label)?
            } else if ["not", "non", "no"]
                .iter()
                .any(|not| alike(negative, &format!("{not}{positive}")))
            {
                let is_negated = self.column.iter().any(|column| {
                    let column = column.to_lowercase();
                    is_opposite(column.trim_start_matches("is").trim_end_matches("flag"), positive)
                });
                let of_word = || is_opposite(label, positive).then_some(false);
                sign(label).map(|holds| holds != is_negated).or_else(of_word)?
            } else {
                return None;
            };
            Some(if holds { positive } else { negative })
        };
        find([one, other]).or_else(|| find([other, one]))
    }
}

/// The entries of a label map that follow from the codes with which the `models` were trained, for labels that no rule matches.
///
/// A Hugging Face checkpoint has codes in its `id2label`, and so has a model that outputs its class as a number. One that was trained
/// on strings, or only lists names for its scores, has none. Models must agree on them, and a stated code rules out all others.
/// So does a `positive` class whose code would be 0.
#[must_use]
pub fn own_codes(
    models: &[&Signature],
    reading: &ReadOptions,
    positive: Option<&str>,
) -> BTreeMap<String, String> {
    let Some(first) = models.first().filter(|first| first.labels.len() <= CODES_MAX) else {
        return BTreeMap::new();
    };
    let (classes, order) = (&first.labels, reading.declared_classes());
    let mut stated = reading.mapping.labels.iter().chain(reading.label_map.entries());
    let states_code = stated.any(|(label, class)| number(label).is_some() && !class.is_empty());
    let is_numbered = (0_u32..)
        .zip(classes)
        .all(|(at, class)| number(class) == Some(f64::from(at)));
    let agree = |model: &&Signature| model.labels == *classes && (is_numbered || has_codes(model));
    // A label encoder numbers `fraud` before `legit`, but in data 1 marks the rare event.
    let positive = positive.or(first.rules.decision.positive.as_deref());
    let is_inverted = match (classes.as_slice(), order) {
        ([one, other], []) => is_negative(other) || positive.is_some_and(|positive| alike(one, positive)),
        ([_, other], [_, second]) => !is_numbered && is_negative(other) != is_negative(second),
        _ => false,
    };
    let has_other_numbers = !is_numbered && classes.iter().any(|class| number(class).is_some());
    if states_code || is_inverted || has_other_numbers || !models.iter().all(agree) {
        return BTreeMap::new();
    }
    let codes = match order {
        [] => Vec::from_iter((0..classes.len()).map(|at| at.to_string())),
        names => names.to_vec(),
    };
    let rules = LabelRules::of(reading);
    let is_consistent =
        |(code, class): (&String, &String)| rules.class(code, classes).is_none_or(|own| own == class);
    if codes.len() != classes.len()
        || rules.flagged(classes).is_some()
        || !codes.iter().zip(classes).all(is_consistent)
    {
        return BTreeMap::new();
    }
    let is_open = |code: &str| rules.stated(code).is_none() && rules.class(code, classes).is_none();
    let entries = codes.into_iter().zip(classes.iter().cloned());
    entries.filter(|(code, _)| is_open(code)).collect()
}

/// The class that a column is named after: `is_fraud`, `has_fraud` or `fraud_flag`, and with two classes also `fraud`.
#[must_use]
pub fn class_of_column<'c>(column: &str, classes: &'c [String]) -> Option<&'c String> {
    let column = String::from_iter(plain_name(column));
    // The usual names of a label column say nothing about its values.
    let is_specific = classes.len() == 2 && !LabelGroup::Dataset.has(&column);
    let names = [
        is_specific.then_some(column.as_str()),
        column.strip_prefix("is"),
        column.strip_prefix("has"),
        column.strip_suffix("flag"),
    ];
    let mut names = names.into_iter().flatten().filter(|name| !name.is_empty());
    names.find_map(|name| classes.iter().find(|class| alike(class, name)))
}

/// Names for the classes of a model that only numbers them, 0 and 1 or false and true, in the order of `own`: 1 is the `positive`
/// one of the two `named` classes. `None` for other models, and if the named classes are such numbers themselves.
#[must_use]
pub fn binary_names(own: &[String], named: &[String], positive: &str) -> Option<Vec<String>> {
    let ([first, second], [one, other]) = (own, named) else {
        return None;
    };
    let (is_first_positive, is_second_positive) = (boolean(first)?, boolean(second)?);
    let are_names = named.iter().all(|name| boolean(name).is_none());
    let applies =
        are_names && is_first_positive != is_second_positive && (one == positive || other == positive);
    let names = if is_first_positive == (one == positive) {
        [one, other]
    } else {
        [other, one]
    };
    applies.then(|| names.map(String::clone).into())
}

/// The reader writes `1.0` as `1` only if all labels are whole numbers, so the spelling depends on other records.
fn whole(label: &str) -> &str {
    whole_number(label).unwrap_or(label)
}

fn has_codes(model: &Signature) -> bool {
    // A checkpoint keeps these names when it is exported to ONNX.
    let is_checkpoint = model
        .inputs
        .iter()
        .any(|input| ["text", "pixel_values"].contains(&input.name.as_str()))
        && model.outputs.iter().any(|output| output.name == "logits");
    let has_index = model.outputs.iter().any(|output| {
        ["INT32", "INT64"].contains(&output.datatype.as_str())
            && matches!(output.shape.as_slice(), [_] | [_, 1])
    });
    model.requests.takes_parameters || is_checkpoint || has_index
}

fn only(classes: &[String], is_meant: impl Fn(&String) -> bool) -> Option<&String> {
    let mut found = classes.iter().filter(|class| is_meant(class));
    found.next().filter(|_| found.next().is_none())
}

fn by_name<'c>(label: &str, classes: &'c [String]) -> Option<&'c String> {
    if let Some(class) = classes.iter().find(|class| *class == label) {
        return Some(class);
    }
    if let Some(value) = number(label) {
        // `True` is no index among more than two classes.
        let is_comparable =
            |class: &str| classes.len() <= 2 || is_boolean_word(class) == is_boolean_word(label);
        return only(classes, |class| {
            number(class) == Some(value) && is_comparable(class)
        });
    }
    label.chars().find(|c| ![' ', '-', '_'].contains(c))?;
    let is_same = |name: &str| alike(name, label) && number(name).is_none();
    let is_synonym =
        |class: &String| label.starts_with(char::is_alphabetic) && class.split(", ").any(is_same);
    only(classes, |class| is_same(class)).or_else(|| only(classes, is_synonym))
}

/// The number in `2`, `2.0`, `True` or `LABEL_2`.
fn number(text: &str) -> Option<f64> {
    let (prefix, rest) = text.split_at_checked("label_".len()).unwrap_or_default();
    let text = if prefix.eq_ignore_ascii_case("label_") {
        rest
    } else {
        text
    };
    let parsed = || text.parse().ok().filter(|value: &f64| value.is_finite());
    boolean(text).map(f64::from).or_else(parsed)
}

/// Whether a name that implies 0 or 1 implies 1.
fn sign(name: &str) -> Option<bool> {
    let is = |value: f64, words: [&str; 4]| {
        number(name) == Some(value) || words.iter().any(|word| name.eq_ignore_ascii_case(word))
    };
    let is_positive = is(1.0, ["yes", "y", "positive", "pos"]);
    (is_positive || is(0.0, ["no", "n", "negative", "neg"])).then_some(is_positive)
}
