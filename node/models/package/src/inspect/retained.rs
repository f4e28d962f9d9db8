//! What the files of a package retain of its training data, as far as that shows without running them: rows and categories.
//!
//! A package has no pickles, so a Python model keeps an estimator in a skops file, or its arrays in NumPy or safetensors files.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufReader, Read as _};
use std::path::Path;

use fieldmark_node_data::identifying_categories;
use serde_json::Value;
use zip::ZipArchive;

use super::{onnx, safetensors};
use crate::Package;

/// The attributes in which scikit-learn keeps training rows, without their outer underscores and in lower case.
const ROW_ARRAYS: [&str; 4] = ["support_vectors", "fit_x", "x_fit", "x_train"];
/// Most bytes that are read of the description of a skops file.
const SCHEMA_BYTES_MAX: u64 = 256 << 20;

/// The training data that anyone who has a package can read.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Retained {
    /// Whether it stores training rows, as nearest neighbours and SVMs do.
    pub has_rows: bool,
    /// The categories of each column, by its name.
    pub categories: BTreeMap<String, BTreeSet<String>>,
    /// Lists of strings whose column may be unknown, such as vocabularies.
    lists: Vec<BTreeSet<String>>,
}

impl Package {
    /// What its manifest and its files retain of its training data. This reads the files.
    #[must_use]
    pub fn retained(&self) -> Retained {
        let mut retained = Retained {
            has_rows: matches!(self.compressed(), Ok(Some(compressed)) if compressed.stores_rows),
            ..Retained::default()
        };
        let inputs = &self.manifest().inputs;
        for (column, categories) in inputs.iter().flat_map(|input| &input.categories) {
            retained.add_categories(column.clone(), categories.clone());
        }
        for path in self.files().iter().map(|name| self.folder().join(name)) {
            let ending = path.extension().unwrap_or_default().to_ascii_lowercase();
            // Packing reports a file that cannot be opened.
            match (ending.to_str(), File::open(&path)) {
                (Some("onnx"), Ok(file)) => onnx::add_retained(file, inputs, &mut retained),
                (Some("skops"), Ok(file)) => retained.add_skops(&schema(file).unwrap_or_default()),
                (Some("npz"), Ok(file)) => retained.has_rows |= has_row_member(file),
                (Some("safetensors"), Ok(file)) => retained.has_rows |= has_row_tensor(&file),
                (Some("npy"), _) => retained.has_rows |= is_row_file(&path),
                _ => {}
            }
        }
        retained
    }
}

impl Retained {
    /// The first categories that are identifiers: the name of their column if it is known, and what kind they are.
    #[must_use]
    pub fn identifiers(&self) -> Option<(Option<&str>, &'static str)> {
        let named = self
            .categories
            .iter()
            .map(|(column, values)| (Some(column.as_str()), values));
        let unnamed = self.lists.iter().map(|values| (None, values));
        named.chain(unnamed).find_map(|(column, values)| {
            let values = Vec::from_iter(values.iter().map(String::as_str));
            Some((
                column,
                identifying_categories(column.unwrap_or_default(), &values)?,
            ))
        })
    }

    pub(super) fn add_categories(&mut self, column: String, values: Vec<String>) {
        let values = values.into_iter().filter(|value| !spells_missing(value));
        self.categories.entry(column).or_default().extend(values);
    }

    pub(super) fn add_list(&mut self, values: impl Iterator<Item = String>) {
        let values = BTreeSet::from_iter(values.filter(|value| !spells_missing(value)));
        self.lists.extend((!values.is_empty()).then_some(values));
    }

    /// Walks the description of an object. A dictionary, such as an estimator's attributes, is a JSON object under `content`.
    fn add_skops(&mut self, node: &Value) {
        match node {
            Value::Array(items) => items.iter().for_each(|item| self.add_skops(item)),
            Value::Object(members) => {
                self.has_rows |= members.keys().any(|name| is_row_array(name));
                let names = members.get("feature_names_in_").map(strings).unwrap_or_default();
                let columns = members
                    .get("categories_")
                    .and_then(|all| all.get("content")?.as_array());
                for (at, values) in columns.into_iter().flatten().map(strings).enumerate() {
                    match names.get(at) {
                        Some(name) => self.add_categories(name.clone(), values),
                        None => self.add_list(values.into_iter()),
                    }
                }
                members.values().for_each(|member| self.add_skops(member));
            }
            _ => {}
        }
    }
}

/// The spellings of a missing value that the converter adds to an encoder, beyond those that datasets know.
fn spells_missing(value: &str) -> bool {
    value.contains("1.#") || ["#N/A N/A", "None"].contains(&value)
}

fn is_row_array(name: &str) -> bool {
    let name = name.rsplit('.').next().unwrap_or(name).trim_matches('_');
    ROW_ARRAYS.iter().any(|known| known.eq_ignore_ascii_case(name))
}

fn is_row_file(path: &Path) -> bool {
    path.file_stem()
        .is_some_and(|stem| is_row_array(&stem.to_string_lossy()))
}

fn has_row_member(file: File) -> bool {
    let Ok(mut archive) = ZipArchive::new(BufReader::new(file)) else {
        return false;
    };
    (0..archive.len()).any(|at| {
        let name = archive
            .by_index_raw(at)
            .map(|member| String::from_utf8_lossy(member.name_raw()).into_owned());
        name.is_ok_and(|name| is_row_file(Path::new(&name)))
    })
}

fn has_row_tensor(file: &File) -> bool {
    let bytes = file.metadata().map_or(0, |about| about.len());
    safetensors::stored_tensors(file, bytes)
        .is_ok_and(|all| all.iter().any(|tensor| is_row_array(&tensor.name)))
}

fn schema(file: File) -> Option<Value> {
    let mut archive = ZipArchive::new(BufReader::new(file)).ok()?;
    let member = archive.by_name("schema.json").ok()?;
    serde_json::from_reader(BufReader::new(member.take(SCHEMA_BYTES_MAX))).ok()
}

/// The strings of an array of objects, each of which skops writes as JSON text. Numeric arrays are in other members.
fn strings(array: &Value) -> Vec<String> {
    let items = array
        .get("content")
        .and_then(Value::as_array)
        .into_iter()
        .flatten();
    items
        .filter_map(|item| serde_json::from_str(item.get("content")?.as_str()?).ok())
        .collect()
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use serde_json::json;

    use super::*;

    /// What a package retains if it also has an archive with one member.
    fn with_archive(name: &str, member: &str, content: &Value) -> Retained {
        let directory = crate::tests::package();
        let mut archive = zip::ZipWriter::new(File::create(directory.path().join(name)).unwrap());
        archive
            .start_file(member, zip::write::SimpleFileOptions::default())
            .unwrap();
        archive.write_all(content.to_string().as_bytes()).unwrap();
        archive.finish().unwrap();
        Package::read(directory.path()).unwrap().retained()
    }

    fn with_estimator(attributes: &Value) -> Retained {
        let step = json!({ "content": { "content": attributes } });
        with_archive("model.skops", "schema.json", &json!({ "content": [step] }))
    }

    #[test]
    fn rows_are_found_in_the_files_of_a_python_model() {
        assert!(with_estimator(&json!({ "_fit_X": {} })).has_rows);
        assert!(!with_estimator(&json!({ "coef_": {} })).has_rows);
        assert!(with_archive("weights.npz", "support_vectors.npy", &Value::Null).has_rows);
        assert!(!with_archive("weights.npz", "weights.npy", &Value::Null).has_rows);
    }

    #[test]
    fn categories_are_found_in_a_skops_file() {
        let array = |values: &[&str]| {
            let items = values
                .iter()
                .map(|value| json!({ "content": json!(value).to_string() }));
            json!({ "content": Vec::from_iter(items) })
        };
        let columns = [
            array(&["north", "south"]),
            array(&["a@b.org", "c@d.org", "e@f.org"]),
        ];
        let retained = with_estimator(&json!({
            "feature_names_in_": array(&["region", "contact"]),
            "categories_": { "content": columns },
        }));
        assert_eq!(retained.identifiers(), Some((Some("contact"), "email addresses")));
    }
}
