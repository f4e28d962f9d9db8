//! JSON records under a data contract. The contract and the options say which keys are columns, and in which order.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde_json::{Map, Value};

use super::{ContractSchema, unprefixed};
use crate::error::{DataError, Location};
use crate::file::DatasetFile;
use crate::json_file::{self, Members, Objects, flattened};
use crate::options::ReadOptions;
use crate::predicate::Predicate;
use crate::roles::{ID_NAMES, LABEL, alike, is_id};
use crate::row::CLEAN;
use crate::table::{Cell, Cells, Declared, Table};
use fieldmark_results::names::plain;

/// Columns that exist whether or not any record has them.
const OPTIONAL: [&str; 2] = ["slice", "group"];

/// Objects as rows. Each finds its keys by itself.
pub(crate) struct DeclaredJson {
    path: PathBuf,
    objects: Objects<Value>,
    names: Vec<String>,
    /// For each column, the normalised keys that fill it, in order of priority.
    keys: Vec<Vec<String>>,
    row: Vec<Value>,
}

impl DeclaredJson {
    /// The columns of a table in these files, each with its keys.
    pub(crate) fn columns(
        files: &[PathBuf],
        options: &ReadOptions,
        schema: &ContractSchema,
    ) -> Result<Vec<(String, Vec<String>)>, DataError> {
        let mut columns = columns(options, schema);
        // A column that no record has is reported as missing, instead of being read as empty.
        let mut absent = columns.clone();
        absent.retain(|(name, _)| !OPTIONAL.contains(&name.as_str()));
        let mut objects = json_file::records(files, Objects::<Value>::read_object);
        while !absent.is_empty()
            && let Some((_, (_, object))) = objects.next().transpose()?
        {
            let members = members(object.unwrap_or_default());
            absent.retain(|(_, keys)| !keys.iter().any(|key| members.contains_key(key)));
        }
        columns.retain(|column| !absent.contains(column));
        Ok(columns)
    }

    pub(crate) fn open(path: &Path, columns: &[(String, Vec<String>)]) -> Result<Self, DataError> {
        let (names, keys) = columns.iter().cloned().unzip();
        Ok(Self {
            path: path.to_owned(),
            objects: Objects::open(path)?,
            names,
            keys,
            row: Vec::new(),
        })
    }
}

impl Cells for DeclaredJson {
    fn cell(&self, column: usize) -> Cell<'_> {
        self.row.get(column).map_or(Cell::Missing, json_file::cell)
    }
}

impl Table for DeclaredJson {
    fn names(&self) -> &[String] {
        &self.names
    }

    fn declared(&self, _column: usize) -> Declared {
        Declared::Texts
    }

    fn advance(&mut self) -> Option<Result<Location, DataError>> {
        let next = self.objects.read_object().transpose()?;
        Some(next.and_then(|(location, object)| {
            let mut members = members(object.ok_or_else(|| DataError::Annotation {
                path: self.path.clone(),
                location,
                detail: "a record must be a valid JSON object; write one per line, with null for missing values".into(),
            })?);
            self.row.clear();
            for (name, keys) in self.names.iter().zip(&self.keys) {
                self.row.push(match keys.iter().find_map(|key| members.remove(key)) {
                    Some(value) => flattened(value),
                    None if name == "slice" => CLEAN.into(),
                    None => Value::Null,
                });
            }
            Ok(location)
        }))
    }

    fn version(&mut self) -> Result<String, DataError> {
        self.objects.version()
    }
}

impl DatasetFile {
    /// Passes on the numbers of each object of a JSON source as they would be read without its data contract: those of all keys,
    /// in the file's order. They serve only to recognise copies. It does nothing for other datasets.
    ///
    /// # Errors
    /// The source cannot be read.
    pub fn visit_json_numbers(&self, mut visit: impl FnMut(&[f64])) -> Result<(), DataError> {
        let options = self.reading();
        let Some(contract) = options
            .contract
            .as_ref()
            .filter(|_| crate::is_json(self.path()) && self.summary().kind == crate::DataKind::Table)
        else {
            return Ok(());
        };
        let mut reserved = options.attributes.clone();
        let others = self
            .schema()?
            .into_iter()
            .filter(|column| !matches!(column.role, "input" | "attribute"));
        reserved.extend(others.map(|column| column.name));
        let mut excluded: Vec<String> = Vec::new();
        for (original, keys) in columns(options, contract) {
            let name = options.mapping.columns.get(&original).unwrap_or(&original);
            if reserved.iter().any(|other| alike(other, name)) {
                excluded.extend(keys);
            }
        }
        let number = |(key, value): (String, Value)| {
            if is_id(&key) || key.starts_with("attr.") || excluded.contains(&normalised(&key)) {
                return None;
            }
            match flattened(value) {
                Value::String(text) => crate::cell_number(text.trim()),
                Value::Null => options.fill,
                other => other.as_f64(),
            }
        };
        // What the contract drops is skipped here too, and so is an array with an element that is not an object.
        let mut objects = match Objects::<Members<Value>>::open(self.path()) {
            Err(DataError::Options { .. }) => return Ok(()),
            opened => opened?,
        };
        loop {
            match objects.read() {
                Ok(Some((_, Members(members)))) => {
                    visit(&Vec::from_iter(members.into_iter().filter_map(number)));
                }
                Ok(None) => return Ok(()),
                Err(DataError::Options { .. }) => {}
                Err(error) => return Err(error),
            }
        }
    }
}

/// The columns by their names before renaming, each with its keys.
fn columns(options: &ReadOptions, schema: &ContractSchema) -> Vec<(String, Vec<String>)> {
    let conditions = options.conditions();
    let usual_label = if schema.label.is_empty() {
        "label"
    } else {
        schema.label.as_str()
    };
    let label = options
        .label
        .as_deref()
        .or(options.label_column())
        .unwrap_or(usual_label);
    let id = options.id.as_deref().or_else(|| options.layout.as_ref()?.id());
    let stated = [&options.person, &options.text, &options.text_pair];
    let named = (schema.columns.iter().map(|(name, _)| name))
        .chain(stated.into_iter().flatten())
        .chain(&options.attributes)
        .chain(options.mapping.columns.values())
        .map(String::as_str)
        .chain(
            conditions
                .iter()
                .flat_map(Predicate::names)
                .filter(|name| *name != "label"),
        )
        .chain(label.split(','))
        .chain([id.unwrap_or("record_id")])
        .chain(OPTIONAL);
    let mut columns: Vec<(String, Vec<String>)> = Vec::new();
    for name in named {
        let renamed = options.mapping.columns.iter().find(|(_, new)| alike(new, name));
        let original = renamed.map_or(name, |(original, _)| original.as_str());
        let others: &[&str] = match name {
            "record_id" => &ID_NAMES,
            _ if name == usual_label => &LABEL,
            _ => &[],
        };
        let is_free = |key: &String| columns.iter().all(|(_, keys)| !keys.contains(key));
        if is_free(&normalised(original)) {
            let keys = std::iter::once(&original)
                .chain(others)
                .map(|key| normalised(key));
            let keys = keys.filter(is_free).collect();
            columns.push((original.to_owned(), keys));
        }
    }
    columns
}

fn members(object: Map<String, Value>) -> BTreeMap<String, Value> {
    object
        .into_iter()
        .map(|(key, value)| (normalised(&key), value))
        .collect()
}

fn normalised(key: &str) -> String {
    plain(unprefixed(key.trim())).collect()
}
