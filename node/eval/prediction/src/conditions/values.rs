//! The feature of a cell in its column's family, whether it comes from a dataset, a log or a tensor.

use std::collections::BTreeMap;

use fieldmark_node_data::{as_written, cell_number, is_gap};
use fieldmark_protocol::task::{ColumnLevels, ConditionFamily, Conditions, Feature};
use fieldmark_tensors::Tensor;

use super::{Cell, ColumnPlace, input_of};
use crate::categories::Vocabulary;
use crate::{Record, Signature};

/// A longer cell is neither a category nor a number, which bounds its time.
const CELL_BYTES_MAX: usize = 512;
/// A value that is present, but not listed. No family lists the empty string.
const OTHER: Feature = Feature::Category(String::new());

/// Matches the cells of one column with its levels, as a model's preprocessing does.
#[derive(Debug, Clone)]
pub struct ValueMatcher {
    categories: Vec<String>,
    /// The edges, or the value of each category; NaN for a word.
    numbers: Vec<f64>,
    /// The model's categories, if it gets cells as written. Without them, numbers match by value.
    vocabulary: Option<Vocabulary>,
    /// The words that a tensor's 0, 1, … stand for.
    codes: Vec<String>,
    /// Whether the model encodes `None` although its manifest lists no such category, as a converted model does for a missing value.
    is_none_missing: bool,
    /// Whether the model gets numbers in single precision.
    pub is_fp32: bool,
}

impl ValueMatcher {
    /// One for each column that has a family of values, by the task's name for it.
    pub(super) fn all(conditions: &Conditions, model: Option<&Signature>) -> BTreeMap<String, Self> {
        let of_family = |family: &ConditionFamily| match family {
            ConditionFamily::Column(column) => {
                Some((column.name.clone(), Self::new(column, model.as_slice())))
            }
            _ => None,
        };
        conditions.families.iter().filter_map(of_family).collect()
    }

    /// For the first of the `models` that takes the column.
    #[must_use]
    pub fn new(column: &ColumnLevels, models: &[&Signature]) -> Self {
        let edges = column.edges_micro.iter().map(|edge| *edge as f64 / 1e6);
        let values = column
            .categories
            .iter()
            .map(|category| cell_number(category).unwrap_or(f64::NAN));
        let mut matcher = Self {
            categories: column.categories.clone(),
            numbers: edges.chain(values).collect(),
            vocabulary: None,
            codes: Vec::new(),
            is_none_missing: false,
            is_fp32: false,
        };
        if let Some(model) = models
            .iter()
            .find(|model| input_of(model, &column.name).is_some())
            && let Some((input, at)) = input_of(model, &column.name)
            && let Some(name) = model.column_names(input).get(at)
        {
            matcher.codes = input.categories.get(name).cloned().unwrap_or_default();
            let is_string = input.datatype == "BYTES" || !matcher.codes.is_empty();
            matcher.is_fp32 = !is_string && input.datatype == "FP32";
            matcher.is_none_missing = model.encoded_words(input, at).any(|word| word == "None")
                && model.known_categories(input, at, name).all(|word| word != "None");
            if is_string && model.strings.as_written && !column.categories.is_empty() {
                let known = model
                    .known_categories(input, at, name)
                    .chain(model.encoded_words(input, at));
                matcher.vocabulary = Some(Vocabulary::new(known));
            }
        }
        matcher
    }

    pub(super) fn of_record(&self, record: Record<'_>, place: &ColumnPlace) -> Option<Feature> {
        let spelled = |name: &str, parsed: &str| self.of_attribute(record.words, name, parsed);
        Some(match place {
            ColumnPlace::Word(name) => spelled(name, record.words.get(name).map_or("", String::as_str)),
            ColumnPlace::Number { name, at } => match *record.view.numbers()?.get(*at)? {
                value if self.vocabulary.is_some() => spelled(name, &value.to_string()),
                value => self.of_number(value),
            },
        })
    }

    /// Of the `parsed` value of a record with these attributes. An unlisted value is the empty category.
    #[must_use]
    pub fn of_attribute(&self, attributes: &BTreeMap<String, String>, name: &str, parsed: &str) -> Feature {
        match self.vocabulary {
            Some(_) if parsed.len() <= CELL_BYTES_MAX => {
                self.of_cell(as_written(attributes, name, parsed), parsed)
            }
            _ => self.of_text(parsed),
        }
    }

    /// Of a cell's text, and of the value that a reader has `parsed` from it.
    pub(super) fn of_cell(&self, written: &str, parsed: &str) -> Feature {
        match &self.vocabulary {
            Some(known) if written.len() <= CELL_BYTES_MAX => {
                // A reader also has a missing value for a cell that it could not parse.
                let parsed = if is_gap(parsed) { written } else { parsed };
                self.of_text(known.resolve(written, parsed))
            }
            _ => self.of_text(written),
        }
    }

    pub(super) fn of_tensor(&self, tensor: &Tensor, at: usize) -> Option<Feature> {
        if tensor.datatype.width().is_none() {
            let bytes = Some(tensor.text_elements().get(at)?).filter(|bytes| bytes.len() <= CELL_BYTES_MAX);
            let text = bytes.and_then(|bytes| str::from_utf8(bytes).ok());
            return Some(text.map_or(OTHER, |text| self.of_text(text)));
        }
        let Cell::Number(value) = Cell::of_tensor(tensor, at)? else {
            return Some(Feature::Absent);
        };
        if self.codes.is_empty() {
            return Some(self.of_number(value));
        }
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "compared with the value below"
        )]
        let code = value as usize;
        let word = self.codes.get(code).filter(|_| code as f64 == value);
        Some(word.map_or(OTHER, |word| self.of_text(word)))
    }

    /// A listed category comes first, because `NA` may be one.
    fn of_text(&self, text: &str) -> Feature {
        if text.len() > CELL_BYTES_MAX {
            return OTHER;
        }
        match text.trim() {
            text if self.categories.iter().any(|listed| listed == text) => Feature::Category(text.to_owned()),
            text if is_gap(text) => Feature::Absent,
            "None" if self.is_none_missing => Feature::Absent,
            _ if self.vocabulary.is_some() => OTHER,
            text if text.eq_ignore_ascii_case("yes") => self.of_number(1.0),
            text if text.eq_ignore_ascii_case("no") => self.of_number(0.0),
            text => cell_number(text).map_or(OTHER, |value| self.of_number(value)),
        }
    }

    /// A number that the model cannot distinguish from an edge or a category counts as that one.
    #[expect(clippy::cast_possible_truncation, reason = "rounding is meant")]
    fn of_number(&self, value: f64) -> Feature {
        if value.is_nan() {
            return Feature::Absent;
        }
        let is_same = |listed: f64| listed == value || self.is_fp32 && listed as f32 == value as f32;
        let same = self.numbers.iter().rposition(|listed| is_same(*listed));
        if self.categories.is_empty() {
            return Feature::Number(same.and_then(|at| self.numbers.get(at).copied()).unwrap_or(value));
        }
        same.and_then(|at| self.categories.get(at).cloned())
            .map_or(OTHER, Feature::Category)
    }
}
