//! The columns that a model reads as strings, the categories that it knows, and which spelling of a cell it gets.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_node_data::{UsedColumns, alike, is_boolean_word, is_gap, shortest_form};
use fieldmark_protocol::manifest::Input;

use crate::{DateUnit, Signature};

/// How a model gets strings and missing values.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StringInputs {
    /// Whether cells are passed as written. Otherwise `01067` becomes `1067`, and dates are normalised.
    pub as_written: bool,
    /// The categories that the model's own encoders know, by the name of an input and the index of its column.
    pub encoded: BTreeMap<(String, usize), BTreeSet<String>>,
    /// The numeric columns in which its graph handles missing values, by the same keys.
    pub nullable: BTreeSet<(String, usize)>,
    /// The numeric columns that hold dates, by the same keys.
    pub dates: BTreeMap<(String, usize), DateUnit>,
}

/// A column of a table that a model reads by name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InputColumn {
    pub name: String,
    /// The Open Inference Protocol datatype of its input.
    pub datatype: String,
    /// From the manifest or the model's graph; empty if there are none or they are not known.
    pub categories: Vec<String>,
    /// Whether it holds dates, which the model gets as numbers.
    pub is_date: bool,
}

impl Signature {
    /// The columns that the model reads by name, with their known categories.
    #[must_use]
    pub fn table_columns(&self) -> Vec<InputColumn> {
        let mut columns = Vec::new();
        for input in &self.inputs {
            for (at, name) in self.column_names(input).iter().enumerate() {
                let known = self
                    .known_categories(input, at, name)
                    .filter(|known| !known.is_empty());
                columns.push(InputColumn {
                    name: name.clone(),
                    datatype: input.datatype.clone(),
                    categories: known.cloned().collect(),
                    is_date: self.strings.dates.contains_key(&(input.name.clone(), at)),
                });
            }
        }
        columns
    }

    /// The columns that any of these models reads.
    #[must_use]
    pub fn used_columns(models: &[&Self]) -> UsedColumns {
        let (mut strings, mut numbers, mut is_named) = (Vec::new(), Vec::new(), !models.is_empty());
        for model in models {
            for input in &model.inputs {
                let (names, is_string) = (model.column_names(input), input.datatype == "BYTES");
                is_named &= !names.is_empty() || is_string && model.strings.as_written;
                for name in names {
                    match model.strings.as_written && (is_string || input.categories.contains_key(name)) {
                        true => strings.push(name.clone()),
                        false => numbers.push(name.clone()),
                    }
                }
            }
        }
        UsedColumns {
            strings,
            numbers: is_named.then_some(numbers),
            width: models.iter().find_map(|model| model.positional_width()),
        }
    }

    /// The length of its only input, if that is a vector of unnamed numbers.
    fn positional_width(&self) -> Option<usize> {
        let [input] = self.inputs.as_slice() else {
            return None;
        };
        let is_vector = input.columns.is_empty() && input.picture.is_none() && input.datatype != "BYTES";
        match input.shape.as_slice() {
            [_, width] if is_vector => usize::try_from(*width).ok(),
            _ => None,
        }
    }

    /// Whether there are models, and each accepts missing numbers in some column.
    #[must_use]
    pub fn accept_missing(models: &[&Self]) -> bool {
        !models.is_empty() && models.iter().all(|model| !model.strings.nullable.is_empty())
    }

    /// The first of a table's `incomplete` features in which the model is not known to accept missing values.
    #[must_use]
    pub fn needs_values<'c>(&self, features: &[String], incomplete: &'c [String]) -> Option<&'c String> {
        let mut numeric = self.inputs.iter().filter(|input| input.datatype != "BYTES");
        numeric.find_map(|input| {
            let names = Some(self.column_names(input)).filter(|names| !names.is_empty());
            let needs_value = |(at, name): &(usize, &String)| {
                !input.categories.contains_key(*name)
                    && !self.strings.nullable.contains(&(input.name.clone(), *at))
            };
            let mut needed = names.unwrap_or(features).iter().enumerate().filter(needs_value);
            needed.find_map(|(_, name)| incomplete.iter().find(|column| alike(column, name)))
        })
    }

    /// The refusal for such a column.
    #[must_use]
    pub fn missing_refusal(&self, features: &[String], incomplete: &[String]) -> Option<String> {
        let column = self.needs_values(features, incomplete)?;
        Some(format!(
            "column '{column}' has missing values, and {} is not known to accept them there; pass the file, or add it again, with --fill NUMBER to \
             replace them, or with --fill nan to pass them anyway",
            self.title
        ))
    }

    pub(crate) fn known_categories<'s>(
        &'s self,
        input: &'s Input,
        at: usize,
        name: &str,
    ) -> impl Iterator<Item = &'s String> + use<'s> {
        let listed = input.categories.get(name);
        let encoded = self
            .strings
            .encoded
            .get(&(input.name.clone(), at))
            .filter(|_| listed.is_none());
        listed.into_iter().flatten().chain(encoded.into_iter().flatten())
    }

    /// The words that the graph's encoder looks up in a column of strings. For a converted model, these include the spellings of
    /// a missing value, such as `None`, which its manifest does not list.
    pub(crate) fn encoded_words<'s>(
        &'s self,
        input: &Input,
        at: usize,
    ) -> impl Iterator<Item = &'s String> + use<'s> {
        let encoded = self.strings.encoded.get(&(input.name.clone(), at));
        let words = encoded
            .filter(|_| input.datatype == "BYTES")
            .into_iter()
            .flatten();
        words.filter(|word| !word.is_empty() && shortest_form(word).is_none())
    }

    pub(crate) fn column_names<'i>(&self, input: &'i Input) -> &'i [String] {
        match input.columns.as_slice() {
            [] if self.inputs.len() > 1 => std::slice::from_ref(&input.name),
            columns => columns,
        }
    }
}

/// The categories of one column.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Vocabulary {
    /// By their text without surrounding spaces, which the reader removes from cells.
    known: BTreeMap<String, String>,
    /// Whether all numbers among them are in their shortest form. That holds for numeric categories, and for every model that
    /// earlier versions of `fieldmark.publish` converted, whose category `1067` stands for `01067`.
    is_normalised: bool,
    /// By their shortest form, if all numbers among them are written as floats (`1.0`) or all as booleans. Parquet and spreadsheets
    /// keep only the value of such a cell.
    by_value: BTreeMap<String, String>,
}

impl Vocabulary {
    pub(crate) fn new<'c>(categories: impl Iterator<Item = &'c String>) -> Self {
        let mut known: BTreeMap<String, String> = BTreeMap::new();
        for category in categories {
            if category.trim() == category || !known.contains_key(category.trim()) {
                known.insert(category.trim().to_owned(), category.clone());
            }
        }
        let is_shortest = |text: &String| shortest_form(text).is_none_or(|shortest| shortest == *text);
        let numbers = known
            .iter()
            .filter_map(|(text, category)| Some((shortest_form(text)?, text, category)));
        let is_float = |(value, text, _): (String, &String, _)| match value.contains('.') {
            true => *text == value,
            false => *text == value + ".0",
        };
        let has_one_notation =
            numbers.clone().all(is_float) || numbers.clone().all(|(_, text, _)| is_boolean_word(text));
        let mut by_value = BTreeMap::from_iter(
            numbers
                .clone()
                .map(|(value, _, category)| (value, category.clone())),
        );
        if !has_one_notation || by_value.len() < numbers.count() {
            by_value.clear();
        }
        Self {
            is_normalised: known.keys().all(is_shortest),
            by_value,
            known,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.known.is_empty()
    }

    pub(crate) fn contains(&self, text: &str) -> bool {
        self.known.get(text.trim()).is_some_and(|known| known == text)
    }

    /// The category for a cell's text and for the value that the reader `parsed` from it, or else that text.
    pub(crate) fn resolve<'v>(&'v self, written: &'v str, parsed: &str) -> &'v str {
        let normalised = || {
            (self.is_normalised || parsed.is_empty()).then_some(())?;
            self.known
                .get(parsed)
                .or_else(|| self.known.get(&shortest_form(written)?))
        };
        self.known
            .get(written)
            .or_else(normalised)
            .or_else(|| self.by_value.get(written))
            // Whether `NA` is a missing value must not depend on whether the column's other cells look like numbers.
            .or_else(|| self.known.get("").filter(|_| is_gap(written)))
            .map_or(written, String::as_str)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_values_are_refused_only_in_columns_that_need_a_number() {
        let features = ["a", "b", "unused"].map(str::to_owned);
        for (columns, refused) in [("columns = ['B', 'a']", "a"), ("", "b")] {
            let input = format!(
                "[[input]]\nname = 'x'\ndatatype = 'FP32'\nshape = [-1, 2]\n{columns}\n\
                [[output]]\nname = 'y'\ndatatype = 'FP32'\nshape = [-1, 1]"
            );
            let mut model = crate::tests::signature(&[], &input);
            model.strings.nullable.insert(("x".to_owned(), 0));
            for column in &features {
                let refusal = model.missing_refusal(&features[..2], std::slice::from_ref(column));
                assert_eq!(refusal.is_some(), column == refused, "{columns}: {column}");
            }
        }
    }

    #[test]
    fn a_cell_is_normalised_only_for_a_model_whose_categories_are() {
        for (categories, written, parsed, expected) in [
            (&["01067", "1067"][..], "01067", "1067", "01067"),
            (&["250", "250.00"], "250.0", "250", "250.0"),
            (&[], "01067", "1067", "01067"),
            (&["1067", "250"], "01067", "1067", "1067"),
            (&["1067", "250"], "250.00", "250.00", "250"),
            (&["0", "1"], "True", "1", "1"),
            (&["False", "True"], "True", "1", "True"),
            (&["False", "True", "unknown"], "0", "0", "False"),
            (&["TRUE", "True"], "1", "1", "1"),
            (&["", "1.0", "2.5"], "1", "1", "1.0"),
            (&["250.0", "428"], "250", "250", "250"),
            (&["1.0", "1.1"], "1.10", "1.1", "1.10"),
            (&["1.0", "1000.0"], "1.000", "1000", "1.000"),
            (&["250.00"], "250", "250", "250"),
            (&["2026-12-20"], "20.12.2026", "2026-12-20", "2026-12-20"),
            (&[" Private"], "Private", "Private", " Private"),
            (&["", "01"], "NA", "", ""),
            (&["", "icu"], "NA", "NA", ""),
            (&["", "NA"], "NA", "", "NA"),
            (&["icu"], "ICU", "ICU", "ICU"),
        ] {
            let categories: Vec<String> = categories.iter().map(ToString::to_string).collect();
            assert_eq!(
                Vocabulary::new(categories.iter()).resolve(written, parsed),
                expected
            );
        }
    }
}
