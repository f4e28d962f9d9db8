//! Counts the categories in a request that the model does not know, in rows and in the model's own tensors.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_prediction::Signature;
use fieldmark_serving::{TableColumn, UnknownCategories};
use fieldmark_tensors::Tensor;

/// The categories of a model's columns, as its tensors hold them.
#[derive(Debug)]
pub(super) struct KnownCategories(Vec<Input>);

#[derive(Debug)]
struct Input {
    name: String,
    /// The number of all its columns.
    width: usize,
    columns: Vec<Categorical>,
}

#[derive(Debug)]
struct Categorical {
    name: String,
    at: usize,
    words: BTreeSet<String>,
    /// The codes or numeric categories of a numeric input, as [`bits`].
    numbers: BTreeSet<u32>,
}

impl KnownCategories {
    pub(super) fn new(signature: &Signature, columns: &[TableColumn]) -> Self {
        let categorical = |column: &TableColumn| {
            // The graph also knows the spellings of a missing value.
            let encoded = signature.strings.encoded.get(&column.place).into_iter().flatten();
            let words = BTreeSet::from_iter(column.categories.iter().chain(encoded).cloned());
            Categorical {
                name: column.name.clone(),
                at: column.place.1,
                numbers: match column.is_coded {
                    true => (0..column.categories.len())
                        .map(|code| bits(code as f64))
                        .collect(),
                    false => words
                        .iter()
                        .filter_map(|word| word.parse().ok())
                        .map(bits)
                        .collect(),
                },
                words,
            }
        };
        let inputs = signature.inputs.iter().map(|input| {
            let is_own =
                |column: &&TableColumn| column.place.0 == input.name && !column.categories.is_empty();
            Input {
                name: input.name.clone(),
                width: input.columns.len().max(1),
                columns: columns.iter().filter(is_own).map(categorical).collect(),
            }
        });
        Self(inputs.filter(|input| !input.columns.is_empty()).collect())
    }

    /// The unknown ones in the model's own inputs. An empty string and NaN are missing values.
    pub(super) fn unknown_in(&self, tensors: &[Tensor]) -> UnknownCategories {
        let mut tally = Tally::default();
        for input in &self.0 {
            let Some(tensor) = tensors.iter().find(|tensor| tensor.name == input.name) else {
                continue;
            };
            let (texts, numbers) = (tensor.text_elements(), tensor.numbers());
            for column in &input.columns {
                let texts = texts.iter().skip(column.at).step_by(input.width);
                let texts = texts
                    .map(|text| text.is_empty() || column.words.contains(&*String::from_utf8_lossy(text)));
                let numbers = numbers.iter().skip(column.at).step_by(input.width);
                let numbers =
                    numbers.map(|number| number.is_nan() || column.numbers.contains(&bits(*number)));
                let unknown = texts.chain(numbers).enumerate().filter(|(_, is_known)| !is_known);
                unknown.for_each(|(row, _)| tally.add(&column.name, row));
            }
        }
        tally.finish()
    }
}

/// A number in single precision, in which encoders compare it. Adding 0 turns −0 into 0.
#[expect(clippy::cast_possible_truncation, reason = "rounding is meant")]
fn bits(number: f64) -> u32 {
    (number as f32 + 0.0).to_bits()
}

/// By column, the first row with an unknown category and the number of such rows.
#[derive(Default)]
pub(super) struct Tally<'c>(BTreeMap<&'c str, (usize, usize)>);

impl<'c> Tally<'c> {
    /// Counts a cell. Rows are numbered from 0.
    pub(super) fn add(&mut self, column: &'c str, row: usize) {
        self.0.entry(column).or_insert((row + 1, 0)).1 += 1;
    }

    pub(super) fn finish(self) -> UnknownCategories {
        let warning = |(column, (row, count)): (&&str, &(usize, usize))| {
            let others = match count - 1 {
                0 => String::new(),
                more => format!(" (and {more} more)"),
            };
            format!("row {row}{others}, column '{column}': the model does not know this category")
        };
        UnknownCategories {
            count: self.0.values().map(|(_, count)| count).sum(),
            warnings: self.0.iter().map(warning).collect(),
        }
    }
}
