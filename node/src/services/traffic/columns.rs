//! Logged inputs as named columns, and the tensors that a model takes for them.
//!
//! Cells are stored as written. Whether one is a number follows from the model that reads it, never from other rows.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use fieldmark_node_data::{DataKind, View, alike, cell_number, is_gap, shortest_form};
use fieldmark_pipeline::Unknown;
use fieldmark_prediction::{DatasetSchema, Preparation, Record, Signature};
use fieldmark_protocol::manifest::Input;
use fieldmark_tensors::Tensor;

/// The name of the one tensor of such an input. It has a name and a cell for each column.
pub const TENSOR: &str = "fieldmark.columns";

/// The names and cells of a stored input; `None` if it has a model's own tensors. A missing value is empty.
#[must_use]
pub fn of(stored: &[Tensor]) -> Option<Vec<(String, String)>> {
    let tensor = stored.first().filter(|tensor| tensor.name == TENSOR)?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let (pairs, _) = tensor.text_elements().as_chunks();
    Some(
        pairs
            .iter()
            .map(|[name, cell]| (text(name), text(cell)))
            .collect(),
    )
}

/// The inputs of a model for one row, as `evaluate` prepares them.
///
/// # Errors
/// The model needs other columns, or cannot take a value.
pub fn tensors(row: &[(String, String)], signature: &Signature) -> Result<Vec<Tensor>, String> {
    let (names, cells): (Vec<String>, Vec<&String>) =
        row.iter().map(|(name, cell)| (name.clone(), cell)).unzip();
    Feed::new(&names, signature)?.tensors(&cells)
}

/// The stored form of a row.
pub(super) fn tensor(names: &[String], cells: &[impl AsRef<str>]) -> Tensor {
    let texts = Vec::from_iter(
        names
            .iter()
            .zip(cells)
            .flat_map(|(name, cell)| [name.as_str(), cell.as_ref()]),
    );
    Tensor::texts(TENSOR, [i64::try_from(names.len()).unwrap_or(0), 2], &texts)
}

/// How a model reads a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Role {
    Unused,
    Number,
    Text,
    /// A category of a model that knows `01067` as `1067`.
    Normalised,
}

/// Turns rows with the same columns into the inputs of one model.
#[derive(Debug)]
pub(super) struct Feed {
    columns: Vec<(String, Role)>,
    preparation: Preparation,
    unknown: Mutex<Unknown>,
}

impl Feed {
    pub(super) fn new(names: &[String], signature: &Signature) -> Result<Self, String> {
        let is_text = |input: &Input| input.datatype == "BYTES" && input.columns.is_empty();
        let (takes_texts, taken) = (signature.inputs.iter().all(is_text), signature.table_columns());
        let role = |name: &String| match taken.iter().find(|column| alike(&column.name, name)) {
            _ if takes_texts => Role::Text,
            None if taken.is_empty() => Role::Number,
            None => Role::Unused,
            Some(column) if column.is_date => Role::Text,
            Some(column) if column.datatype != "BYTES" && column.categories.is_empty() => Role::Number,
            Some(_) if signature.strings.as_written => Role::Text,
            Some(_) => Role::Normalised,
        };
        let columns = Vec::from_iter(names.iter().map(|name| (name.clone(), role(name))));
        let named = |is_number: bool| {
            let found = columns
                .iter()
                .filter(|(_, role)| (*role == Role::Number) == is_number);
            Vec::from_iter(found.map(|(name, _)| name.clone()))
        };
        let schema = DatasetSchema {
            kind: DataKind::Table,
            columns: named(true),
            words: named(false),
            prose: Some("text".to_owned()),
            pair: named(false).try_into().ok(),
            image: None,
            range: None,
        };
        let preparation =
            Preparation::new(signature, &schema).map_err(|error| format!("{}: {error}", signature.title))?;
        Ok(Self {
            columns,
            preparation,
            unknown: Mutex::default(),
        })
    }

    pub(super) fn tensors(&self, cells: &[impl AsRef<str>]) -> Result<Vec<Tensor>, String> {
        let (mut numbers, mut words) = (Vec::new(), BTreeMap::new());
        for ((name, role), cell) in self.columns.iter().zip(cells) {
            let cell = cell.as_ref();
            match role {
                Role::Unused => {}
                Role::Number if is_gap(cell) => numbers.push(f64::NAN),
                Role::Number => {
                    numbers.push(cell_number(cell).ok_or_else(|| {
                        format!("the input '{name:.40}' is '{cell:.40}'; expected a number")
                    })?);
                }
                Role::Text | Role::Normalised => {
                    let shortest = shortest_form(cell).filter(|_| *role == Role::Normalised);
                    words.insert(name.clone(), shortest.unwrap_or_else(|| cell.to_owned()));
                }
            }
        }
        let record = Record {
            view: &View::Numbers(numbers),
            words: &words,
        };
        let records = [record];
        (self.unknown.lock().unwrap_or_else(PoisonError::into_inner)).count(&self.preparation, &records);
        self.preparation
            .tensors(&records)
            .map_err(|error| error.to_string())
    }

    /// A message for each column in which the rows so far had categories that the model does not know.
    pub(super) fn unknown_categories(&self, model: &str) -> Vec<String> {
        let found = self
            .unknown
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .describe(model);
        Vec::from_iter(found.into_iter().map(|(_, message)| message))
    }
}

#[cfg(test)]
mod tests {
    use fieldmark_protocol::manifest::Manifest;

    use super::*;

    #[test]
    fn categories_that_the_model_does_not_know_are_named() {
        let manifest = "[model]\nname = 'm'\nversion = '1.0.0'\nruntime = 'python'\nartifact = 'predict.py'\n[[input]]\nname = 'x'\n\
            datatype = 'BYTES'\nshape = [-1, 1]\ncolumns = ['sex']\n[[output]]\nname = 'logits'\ndatatype = 'FP32'\nshape = [-1, 2]\n";
        let mut signature = Signature::of(&Manifest::parse(manifest).unwrap());
        signature.strings.as_written = true;
        signature.strings.encoded = [(("x".to_owned(), 0), ["Male".to_owned()].into())].into();
        let feed = Feed::new(&["sex".to_owned()], &signature).unwrap();
        feed.tensors(&["Male"]).unwrap();
        assert!(feed.unknown_categories("m").is_empty());
        feed.tensors(&["male"]).unwrap();
        let found = feed.unknown_categories("m").concat();
        assert!(
            found.contains("column 'sex' for 1 of 2 records: 'male' (1)"),
            "{found}"
        );
    }
}
