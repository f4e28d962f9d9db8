//! The values of a snapshot's records, by which a later export's rows are recognised: the cells of some columns, matched by name.
//!
//! A value is the same in every file format and notation, and with or without a data contract. Dates count as missing. The hashes are
//! stored in data directories, so their encoding must not change.

use std::path::Path;

use fieldmark_protocol::PersonId;
use fieldmark_results::names::plain;

use super::{PersonKey, RecordKey, RecordSet, Roster, entry, leading};
use crate::columns::Columns;
use crate::error::Location;
use crate::row::Row;
use crate::rows::Rows;
use crate::sort::Sorter;
use crate::value::is_gap;
use crate::{cell_number, date, roles, spool};

/// Reads some columns of each record's first row.
pub(crate) struct Values {
    /// The rows of a record must be consecutive.
    rows: Box<dyn Rows>,
    /// The plain name and the place of each column, sorted by that name.
    columns: Vec<(String, Place)>,
}

/// Where a row has a column.
#[derive(Clone, Copy)]
enum Place {
    Feature(usize),
    Attribute(usize),
    Text,
}

enum Value {
    Missing,
    Number(f32),
    /// In lower case, with single spaces.
    String(String),
}

impl Values {
    /// `None` if a column is missing, or is neither an input nor an attribute.
    pub(crate) fn new(rows: Box<dyn Rows>, names: &[String]) -> Option<Self> {
        let mut columns = Vec::new();
        for name in names {
            columns.push((String::from_iter(plain(name)), Place::of(rows.columns(), name)?));
        }
        columns.sort_by(|one, other| one.0.cmp(&other.0));
        Some(Self { rows, columns })
    }

    /// Passes each record's values to `visit`: a string as 24 bits of its hash, and a missing value as NaN.
    pub(crate) fn visit(self, mut visit: impl FnMut(&[f64])) -> Option<()> {
        self.each(|_, values| {
            visit(&Vec::from_iter(values.iter().map(Value::as_number)));
            Some(())
        })
    }

    /// One entry for each record with an id, which covers that id and its values.
    pub(crate) fn roster_with_ids(self, path: &Path, secret: &[u8; 32], sort_bytes: usize) -> Option<Roster> {
        let key = self.key(secret);
        let persons = PersonKey::new(secret);
        let mut entries = Sorter::new(sort_bytes);
        self.each(|row, values| {
            let Some(id) = persons.person(&row.record_id) else {
                return Some(());
            };
            let record = RecordKey::of(&row.record_id);
            entries
                .push(entry(hash(&key, Some(id), values), [0; 8], 0, record))
                .ok()
        })?;
        Some(Roster::of_entries(path, entries.finish().ok()?, false))
    }

    /// One entry for each record, which covers its values and its number among the records with those. The `new` ones come last.
    pub(crate) fn roster_of_copies(
        self,
        path: &Path,
        new: &RecordSet,
        secret: &[u8; 32],
        sort_bytes: usize,
    ) -> Option<Roster> {
        let key = self.key(secret);
        let mut entries = Sorter::new(sort_bytes);
        let mut content = Vec::new();
        self.each(|mut row, values| {
            // The id is the row's number, and like its location depends on other rows.
            let record = RecordKey::of(&std::mem::take(&mut row.record_id));
            row.location = Location::Row(0);
            content.clear();
            spool::encode(&row, &mut content);
            let mut rank: [u8; 8] = leading(&blake3::keyed_hash(&key, &content));
            let [first, ..] = &mut rank;
            *first = u8::from(new.has(&record));
            entries
                .push(entry(hash(&key, None, values), rank, 0, record))
                .ok()
        })?;
        Some(Roster::of_entries(path, entries.finish().ok()?, true))
    }

    /// The key of the hashes, which covers the names of the columns.
    fn key(&self, secret: &[u8; 32]) -> [u8; 32] {
        let names = self.columns.iter().flat_map(|(name, _)| name.bytes().chain([0]));
        let material = Vec::from_iter(secret.iter().copied().chain(names));
        blake3::derive_key("fieldmark generation v1 values", &material)
    }

    fn each(mut self, mut visit: impl FnMut(Row, &[Value]) -> Option<()>) -> Option<()> {
        let mut previous_id = String::new();
        let mut values = Vec::new();
        while let Some(row) = self.rows.next_row().transpose().ok()? {
            if row.record_id != previous_id {
                previous_id.clone_from(&row.record_id);
                values.clear();
                values.extend(self.columns.iter().map(|(_, place)| place.value(&row)));
                visit(row, &values)?;
            }
        }
        Some(())
    }
}

impl Place {
    fn of(columns: &Columns, name: &str) -> Option<Self> {
        let at = roles::position(&columns.names, name)?;
        if columns.roles.text == Some(at) {
            return Some(Self::Text);
        }
        let feature = columns.features.iter().position(|(own, _)| *own == at);
        let attribute = || columns.attributes.iter().position(|(own, ..)| *own == at);
        feature
            .map(Self::Feature)
            .or_else(|| attribute().map(Self::Attribute))
    }

    fn value(self, row: &Row) -> Value {
        let found = match self {
            Self::Feature(at) => row
                .view
                .numbers()
                .and_then(|all| all.get(at))
                .copied()
                .map(Value::number),
            Self::Attribute(at) => row.attributes.get(at).and_then(Option::as_deref).map(Value::cell),
            Self::Text => row.view.text().map(Value::string),
        };
        found.unwrap_or(Value::Missing)
    }
}

impl Value {
    #[expect(clippy::cast_possible_truncation, reason = "a copy may have single precision")]
    fn number(number: f64) -> Self {
        match number.is_nan() {
            true => Self::Missing,
            // Adding 0 turns −0 into 0.
            false => Self::Number(number as f32 + 0.0),
        }
    }

    fn cell(text: &str) -> Self {
        let text = text.trim();
        if is_gap(text) || date::moment(text, None).is_some() {
            return Self::Missing;
        }
        cell_number(text).map_or_else(|| Self::string(text), Self::number)
    }

    fn string(text: &str) -> Self {
        Self::String(Vec::from_iter(text.split_whitespace()).join(" ").to_lowercase())
    }

    fn as_number(&self) -> f64 {
        match self {
            Self::Missing => f64::NAN,
            Self::Number(number) => f64::from(*number),
            Self::String(text) => f64::from(u32::from_le_bytes(leading(&blake3::hash(text.as_bytes()))) >> 8),
        }
    }
}

fn hash(key: &[u8; 32], id: Option<PersonId>, values: &[Value]) -> PersonId {
    let mut bytes = vec![u8::from(id.is_some())];
    if let Some(id) = id {
        bytes.extend_from_slice(id.as_bytes());
    }
    for value in values {
        match value {
            Value::Missing => bytes.push(0),
            Value::Number(number) => {
                bytes.push(1);
                bytes.extend(number.to_le_bytes());
            }
            Value::String(text) => {
                bytes.push(2);
                bytes.extend((text.len() as u64).to_le_bytes());
                bytes.extend_from_slice(text.as_bytes());
            }
        }
    }
    PersonId::new(leading(&blake3::keyed_hash(key, &bytes)))
}

#[cfg(test)]
mod tests {
    use crate::{DataError, Person, ReadOptions, RecordSet, open_with};

    /// The entries of the columns `a`, `b` and `city`.
    fn entries(table: &str, new: &RecordSet) -> Option<Vec<Person>> {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("rows.csv");
        std::fs::write(&path, table).unwrap();
        let options = ReadOptions {
            by_row: true,
            ..ReadOptions::default()
        };
        let file = open_with(&path, &options).unwrap();
        let snapshot = file.write_snapshot(&directory.path().join("snapshot")).unwrap();
        let columns = ["a", "b", "city"].map(str::to_owned);
        let mut found = Vec::new();
        let collect = |one: Person| {
            found.push(one);
            Ok::<_, DataError>(())
        };
        let roster = snapshot.roster_of_values(&columns, new, &[3; 32])?;
        roster.each(collect).unwrap();
        Some(found)
    }

    #[test]
    fn values_ignore_notation_labels_and_the_order_of_columns() {
        let hash = |table: &str| entries(table, &RecordSet::default()).map(|all| all[0].id);
        let first = hash("label,a,b,city\nyes,0.50,-0.0,Bad Ems\n");
        assert!(first.is_some());
        assert_eq!(
            hash("City,B,day,label,A\nbad  ems,0.0,2026-01-05,no,5e-1\n"),
            first
        );
        assert_ne!(hash("label,b,a,city\nyes,0.50,-0.0,Bad Ems\n"), first);
        assert_ne!(hash("label,a,b,city\nyes,0.50,-0.0,Kiel\n"), first);
        assert_eq!(hash("label,a,b\nyes,0.50,-0.0\n"), None);
    }

    #[test]
    fn new_records_get_the_last_copy_numbers() {
        let table = "label,a,b,city\nyes,0.5,1.5,Kiel\nno,0.5,1.5,Kiel\nyes,0.5,1.5,Kiel\n";
        let before = entries(table, &RecordSet::default()).unwrap();
        let after = entries(table, &RecordSet::of_persons([before[0].records.clone()])).unwrap();
        assert_eq!(Vec::from_iter(after.iter().map(|one| one.copy)), [0, 1, 2]);
        assert_eq!(after[2].records, before[0].records);
        assert!(after.iter().zip(&before).all(|(one, other)| one.id == other.id));
    }
}
