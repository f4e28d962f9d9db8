//! An owner's translation of column names and label values: `--column` and `--label-map`. Each value is mapped on its own.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::error::{DataError, shortened};
use crate::format::{self, Purpose};
use crate::key_threshold::KeyThreshold;
use crate::options::ReadOptions;
use crate::projection::Projection;
use crate::roles::{alike, position};
use crate::table::{Cell, Table};

/// How a file's columns and labels are renamed while it is read.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Mapping {
    /// The new name of each column, by its name in the file.
    pub columns: BTreeMap<String, String>,
    /// The class of each label value. An empty class means unlabelled, and values without an entry stay as they are.
    pub labels: BTreeMap<String, String>,
}

/// A label map as an option that can be pasted into a shell.
#[must_use]
pub fn map_option(map: &BTreeMap<String, String>) -> String {
    pairs_option(
        "--label-map",
        map.iter().map(|(label, class)| (label.as_str(), class.as_str())),
    )
}

/// An option with pairs such as `a=b,c=d`. A backslash escapes a comma, an equals sign and itself.
pub fn pairs_option<'p>(option: &str, pairs: impl IntoIterator<Item = (&'p str, &'p str)>) -> String {
    let escaped = |name: &str| name.replace('\\', "\\\\").replace(',', "\\,").replace('=', "\\=");
    let entries = pairs
        .into_iter()
        .map(|(from, to)| format!("{}={}", escaped(from), escaped(to)));
    fieldmark_results::advised(option, Vec::from_iter(entries).join(","))
}

impl Mapping {
    /// Whether it changes nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.columns.is_empty() && self.labels.is_empty()
    }

    /// The class of a label value, if it has an entry. Formats write the same value as `1`, `1.0` or `True`, so these are equal.
    #[must_use]
    pub fn label(&self, value: &str) -> Option<&str> {
        let is_same = |(key, _): &(&String, &String)| {
            key.eq_ignore_ascii_case(value)
                || crate::whole_number(key).unwrap_or(key) == crate::whole_number(value).unwrap_or(value)
                || boolean(key).is_some_and(|key| Some(key) == boolean(value))
        };
        let entry = self
            .labels
            .get_key_value(value)
            .or_else(|| self.labels.iter().find(is_same));
        entry.map(|(_, class)| class.as_str())
    }

    /// Whether it gives a label of another map a different class.
    #[must_use]
    pub fn contradicts(&self, other: &BTreeMap<String, String>) -> bool {
        let differs = |(value, class): (&String, &String)| self.label(value).is_some_and(|own| own != class);
        other.iter().any(differs)
    }

    /// Removes and returns the `wanted` entries of the label map. Those for missing values stay, because they decide which rows are read.
    pub fn take_labels(&mut self, wanted: impl Fn(&str) -> bool) -> BTreeMap<String, String> {
        let is_missing = |value: &str| value.is_empty() || crate::is_gap(value) || crate::is_sql_null(value);
        let taken = self
            .labels
            .extract_if(.., |value, class| !is_missing(value) && wanted(class));
        taken.collect()
    }

    /// Maps a label of a [`crate::RawTable`] in place.
    pub fn replace(&self, label: &mut Value) {
        let class = match &*label {
            Value::Null => self.label(""),
            Value::String(text) => self.label(text.trim()),
            other => self.label(&other.to_string()),
        };
        if let Some(class) = class {
            *label = if class.is_empty() {
                Value::Null
            } else {
                class.into()
            };
        }
    }

    /// The file's name for a column.
    #[must_use]
    pub fn original<'m>(&'m self, name: &'m str) -> &'m str {
        let entry = self.columns.iter().find(|(_, new)| *new == name);
        entry.map_or(name, |(original, _)| original)
    }

    /// One line for each kind of mapping that is in use.
    #[must_use]
    pub fn describe(&self) -> Vec<String> {
        let pair = |(from, to): (&String, &String)| match to.is_empty() {
            true => format!("'{from}' → unlabelled"),
            false => format!("'{from}' → '{to}'"),
        };
        let parts = [("renamed columns", &self.columns), ("label map", &self.labels)].into_iter();
        parts
            .filter(|(_, pairs)| !pairs.is_empty())
            .map(|(what, pairs)| format!("{what}: {}", Vec::from_iter(pairs.iter().map(pair)).join(", ")))
            .collect()
    }

    /// As [`Self::label`], for a cell. If the file names its `classes`, an index matches by its name or by its number.
    pub(crate) fn cell(&self, cell: Cell<'_>, classes: &[String]) -> Option<&str> {
        if self.labels.is_empty() {
            return None;
        }
        let text = cell.text();
        let name = text.parse::<usize>().ok().and_then(|index| classes.get(index));
        name.and_then(|name| self.label(name))
            .or_else(|| self.label(&text))
    }

    /// A table with the new column names.
    pub(crate) fn table(&self, path: &Path, table: Box<dyn Table>) -> Result<Box<dyn Table>, DataError> {
        if self.columns.is_empty() {
            return Ok(table);
        }
        let names = self.header(path, table.names())?;
        Ok(Box::new(Projection::renamed(table, names)))
    }

    /// A header with the new names. All are replaced at once, so two columns can be swapped.
    #[must_use]
    pub fn renamed(&self, names: &[String]) -> Vec<String> {
        let mut renamed = names.to_vec();
        for (original, new) in &self.columns {
            if let Some(name) = position(names, original).and_then(|at| renamed.get_mut(at)) {
                name.clone_from(new);
            }
        }
        renamed
    }

    /// As [`Self::renamed`], but refuses a column that the file has under neither name, and a new name that is taken.
    pub(crate) fn header(&self, path: &Path, names: &[String]) -> Result<Vec<String>, DataError> {
        let renamed = self.renamed(names);
        for (original, new) in &self.columns {
            let problem = match renamed.iter().filter(|name| alike(name, new)).count() {
                0 => format!(
                    "the file has no column '{}'; its name in the file comes first",
                    shortened(original)
                ),
                1 => continue,
                _ => format!(
                    "another column is also named '{}'; rename that one too",
                    shortened(new)
                ),
            };
            return Err(DataError::options(
                path,
                format!("--column {original}={new}: {problem}"),
            ));
        }
        Ok(renamed)
    }
}

/// A label map that is applied when labels are matched with classes, and not while a file is read. One dataset can so have a map for
/// each of its joins. Values are compared as in [`Mapping::label`], in a time that hardly depends on the map's size.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LabelMap {
    entries: BTreeMap<String, String>,
    by_value: BTreeMap<String, String>,
}

impl LabelMap {
    /// `entries` has the classes of each label, separated by `|`. A label with none is not scored.
    #[must_use]
    pub fn new(entries: BTreeMap<String, String>) -> Self {
        let by_value = entries.iter().rev();
        let by_value = by_value
            .map(|(label, classes)| (canonical(label), classes.clone()))
            .collect();
        Self { entries, by_value }
    }

    /// The entries, as they were stated.
    #[must_use]
    pub const fn entries(&self) -> &BTreeMap<String, String> {
        &self.entries
    }

    /// The classes of a label, if it has an entry.
    #[must_use]
    pub fn get(&self, label: &str) -> Option<&str> {
        if self.entries.is_empty() {
            return None;
        }
        // Beside a code 2, the code 1 is an index, which `True` is not.
        let is_comparable = !is_boolean_word(label) || !self.by_value.contains_key("2");
        let by_value = || self.by_value.get(&canonical(label)).filter(|_| is_comparable);
        self.entries.get(label).or_else(by_value).map(String::as_str)
    }
}

fn canonical(label: &str) -> String {
    match boolean(label) {
        Some(flag) => u8::from(flag).to_string(),
        None => crate::whole_number(label).unwrap_or(label).to_ascii_lowercase(),
    }
}

impl ReadOptions {
    /// Keeps each part of the `known` mapping that is not stated again, and renames the columns of an inherited layout to match.
    pub(crate) fn inherit_mapping(&mut self, known: &Mapping) {
        let mapping = &mut self.mapping;
        for (own, known) in [
            (&mut mapping.columns, &known.columns),
            (&mut mapping.labels, &known.labels),
        ] {
            if own.is_empty() {
                own.clone_from(known);
            }
        }
        let Some(layout) = self.layout.as_mut().filter(|_| mapping.columns != known.columns) else {
            return;
        };
        let rename = |name: &str| mapping.renamed(&[known.original(name).to_owned()]).concat();
        let roles = [&mut layout.id, &mut layout.label, &mut layout.prose]
            .into_iter()
            .flatten();
        for name in roles
            .chain(layout.pair.iter_mut().flatten())
            .chain(&mut layout.attributes)
            .chain(&mut layout.order)
            .chain(layout.generations.iter_mut().flatten())
        {
            *name = rename(name);
        }
        layout.kinds = layout
            .kinds
            .iter()
            .map(|(name, kind)| (rename(name), *kind))
            .collect();
    }

    /// These stored options without the renamings of columns that a new version of the file has under neither name.
    #[must_use]
    pub fn without_absent_columns(mut self, path: &Path, stated: &Self) -> Self {
        if self.mapping.columns.is_empty() {
            return self;
        }
        let mut plain = stated.clone().following(&self);
        plain.mapping.columns.clear();
        let names = Vec::from_iter(column_names(path, &plain));
        let is_present = |name: &str| names.is_empty() || position(&names, name).is_some();
        self.mapping
            .columns
            .retain(|original, new| is_present(original) || is_present(new));
        self
    }

    /// The name of the label column, once the file has been opened.
    #[must_use]
    pub fn label_column(&self) -> Option<&str> {
        self.layout.as_ref()?.label.as_deref()
    }
}

/// The truth value of `1`, `0`, `1.0`, `0.0`, `true` or `false`, in any case.
#[must_use]
pub fn boolean(text: &str) -> Option<bool> {
    let whole = crate::whole_number(text).unwrap_or(text);
    let is = |digit: &str, word: &str| whole == digit || text.eq_ignore_ascii_case(word);
    (is("1", "true") || is("0", "false")).then(|| is("1", "true"))
}

/// Whether a text is `true` or `false`, in any case.
#[must_use]
pub fn is_boolean_word(text: &str) -> bool {
    ["true", "false"]
        .iter()
        .any(|word| text.eq_ignore_ascii_case(word))
}

/// The names of a table's columns, after renaming; none if it cannot be opened.
#[must_use]
pub fn column_names(path: &Path, options: &ReadOptions) -> BTreeSet<String> {
    let table = format::table(path, options, Purpose::Inspection);
    table.iter().flat_map(|table| table.names()).cloned().collect()
}

/// As [`column_names`]. JSON records have no header, so only the keys that more than a fraction of them have count.
#[must_use]
pub fn usual_column_names(path: &Path, options: &ReadOptions, threshold: KeyThreshold) -> Vec<String> {
    if crate::is_label_studio(path, options) {
        let table = format::table(path, options, Purpose::Inspection);
        return table
            .map(|table| usually_filled(table, threshold))
            .unwrap_or_default();
    }
    match format::json_files(path).as_slice() {
        [] => Vec::from_iter(column_names(path, options)),
        files => options
            .mapping
            .renamed(&crate::json_file::usual_keys(files, threshold)),
    }
}

/// The columns that have a value in more than a fraction of the valid rows.
fn usually_filled(mut table: Box<dyn Table>, threshold: KeyThreshold) -> Vec<String> {
    let (mut filled, mut all) = (vec![0_u64; table.names().len()], 0_u64);
    while let Some(row) = table.advance() {
        match row {
            Ok(_) => all += 1,
            Err(error) if error.is_of_row() => continue,
            Err(_) => break,
        }
        for (at, count) in filled.iter_mut().enumerate() {
            *count += u64::from(table.cell(at) != Cell::Missing);
        }
    }
    let usual = table
        .names()
        .iter()
        .zip(filled)
        .filter(|(_, count)| threshold.is_exceeded(*count, all));
    usual.map(|(name, _)| name.clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: &str =
        "Nr,status,a,b\n1,1.0,1,10\n2,2,2,20\n3,False,3,30\n4,,4,40\n5,other,5,50\n6,open,6,60\n";

    #[test]
    fn a_key_of_one_json_record_is_not_a_usual_column() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("rows.jsonl");
        let usual = "{\"Nr\": 1, \"age\": 30}\n".repeat(3);
        for other in [
            "",
            "{\"Nr\": 2, \"age\": 40, \"hiv\": 1}\n",
            "{\"text\": \"a\"}\n",
        ] {
            for text in [format!("{other}{usual}"), format!("{usual}{other}")] {
                std::fs::write(&path, &text).unwrap();
                let names = usual_column_names(
                    &path,
                    &options(&[("Nr", "id")], &[]),
                    KeyThreshold::secret(&[7; 32]),
                );
                assert_eq!(names, ["id", "age"], "{text}");
            }
        }
    }

    fn options(columns: &[(&str, &str)], labels: &[(&str, &str)]) -> ReadOptions {
        let map = |pairs: &[(&str, &str)]| {
            BTreeMap::from_iter(
                pairs
                    .iter()
                    .map(|(from, to)| ((*from).to_owned(), (*to).to_owned())),
            )
        };
        ReadOptions {
            mapping: Mapping {
                columns: map(columns),
                labels: map(labels),
            },
            ..ReadOptions::default()
        }
    }

    #[test]
    fn columns_and_labels_are_mapped_and_later_versions_keep_the_mapping() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("t.csv");
        std::fs::write(&path, TABLE).unwrap();
        let columns = [("Nr", "id"), ("status", "label"), ("A", "b"), ("b", "a")];
        let labels = [
            ("1", "fraud"),
            ("2", "fraud"),
            ("0", "legit"),
            ("", "legit"),
            ("OPEN", ""),
        ];
        let first = crate::open_with(&path, &options(&columns, &labels)).unwrap();
        let note = ReadOptions::of_note(&serde_json::to_string(first.reading()).unwrap()).unwrap();
        let next = crate::open_with(&path, &ReadOptions::default().following(&note)).unwrap();
        assert_eq!(next.summary().columns, ["b", "a"]);
        let read = Vec::from_iter(
            next.records()
                .unwrap()
                .map(|record| record.unwrap().target.to_string()),
        );
        assert_eq!(read, ["fraud", "fraud", "legit", "legit", "other"]);

        let changed = crate::open_with(&path, &options(&[("a", "c")], &[]).following(&note)).unwrap();
        assert_eq!(changed.summary().columns, ["c", "b"]);
        assert_eq!(changed.label(), Some("status"));

        for (pair, expected) in [(("c", "d"), "no column 'c'"), (("a", "b"), "also named 'b'")] {
            let error = crate::open_with(&path, &options(&[pair], &[]))
                .unwrap_err()
                .to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn a_later_version_may_lack_a_renamed_column() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("t.csv");
        std::fs::write(&path, "id,label,a,b\n1,x,1,5\n2,y,2,6\n").unwrap();
        let known = crate::open_with(&path, &options(&[("a", "c"), ("b", "d")], &[]))
            .unwrap()
            .reading()
            .clone();
        std::fs::write(&path, "id,label,a\n1,x,1\n2,y,2\n").unwrap();
        let known = known.without_absent_columns(&path, &ReadOptions::default());
        let next = crate::open_with(&path, &ReadOptions::default().following(&known)).unwrap();
        assert_eq!(next.summary().columns, ["c"]);
    }
}
