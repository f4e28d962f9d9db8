//! What writers note beside Parquet's own schema, where it changes what columns mean: durations and time zones (Arrow), the index
//! of a data frame (pandas), names of classes (Hugging Face's datasets), and the rules of a temporary file (Fieldmark's Python module).
//!
//! A note that cannot be read is as none: it may be another program's.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jiff::tz::{Offset, TimeZone};
use parquet::file::metadata::KeyValue;
use serde_json::Value;

/// The number of durations among Arrow's types, and their unit where none is stated.
const DURATION: u8 = 18;
const MILLISECONDS: u16 = 1;
/// The number of timestamps among Arrow's types.
const TIMESTAMP: u8 = 10;
/// Most columns of which Arrow's schema is read.
const FIELDS_MAX: usize = 1 << 20;

/// What is noted about columns.
#[derive(Debug, Default)]
pub(super) struct Notes {
    /// Columns of durations, by how many units are in a second.
    pub(super) durations: BTreeMap<String, i64>,
    /// Names of time zones, by column: Parquet itself stores only UTC.
    pub(super) zones: BTreeMap<String, String>,
    /// Columns by which a data frame names its rows.
    pub(super) index: BTreeSet<String>,
    /// Names of classes, by the column that has their numbers.
    pub(super) classes: BTreeMap<String, Vec<String>>,
    /// Whether it is read as the CSV file that pandas would write, so that a DataFrame gives the same result with and without pyarrow.
    pub(super) is_csv: bool,
}

impl Notes {
    pub(super) fn read(notes: &[KeyValue]) -> Self {
        let noted = |key: &str| notes.iter().find(|note| note.key == key)?.value.as_deref();
        let json = |key: &str| noted(key).and_then(|text| serde_json::from_str::<Value>(text).ok());
        Self {
            durations: noted("ARROW:schema").and_then(durations).unwrap_or_default(),
            zones: noted("ARROW:schema").and_then(zones).unwrap_or_default(),
            index: json("pandas").as_ref().and_then(index).unwrap_or_default(),
            classes: json("huggingface").as_ref().and_then(classes).unwrap_or_default(),
            is_csv: noted("fieldmark.rules") == Some("csv"),
        }
    }
}

/// Columns of an index; one that only counts rows is no column, but an object.
fn index(pandas: &Value) -> Option<BTreeSet<String>> {
    let columns = pandas.get("index_columns")?.as_array()?.iter();
    Some(
        columns
            .filter_map(|name| Some(name.as_str()?.to_owned()))
            .collect(),
    )
}

fn classes(datasets: &Value) -> Option<BTreeMap<String, Vec<String>>> {
    let features = datasets.pointer("/info/features")?.as_object()?.iter();
    let named = features.filter_map(|(column, feature)| {
        // A list of classes, such as the tags of tokens.
        let feature = feature.get("feature").or(feature.get(0)).unwrap_or(feature);
        let is_class = feature.get("_type")?.as_str()? == "ClassLabel";
        let names = serde_json::from_value(feature.get("names")?.clone()).ok()?;
        is_class.then(|| (column.clone(), names))
    });
    Some(named.collect())
}

/// Durations, for which Parquet has no type: their columns look like whole numbers.
fn durations(schema: &str) -> Option<BTreeMap<String, i64>> {
    of_type(schema, DURATION, |duration| {
        1_000_i64.checked_pow(duration.short(0).unwrap_or(MILLISECONDS).into())
    })
}

fn zones(schema: &str) -> Option<BTreeMap<String, String>> {
    of_type(schema, TIMESTAMP, |timestamp| {
        timestamp.text(1).filter(|zone| !zone.is_empty())
    })
}

/// The time zone of a name in Arrow's schema: `Europe/Berlin` or `+02:00`.
pub(super) fn time_zone(name: &str) -> Option<TimeZone> {
    match crate::date::offset(name) {
        Some(seconds) => Offset::from_seconds(seconds).ok().map(TimeZone::fixed),
        None => TimeZone::get(name).ok(),
    }
}

/// What `read` finds in the type of each column of one of Arrow's types.
fn of_type<T>(
    schema: &str,
    number: u8,
    read: impl Fn(Table<'_>) -> Option<T>,
) -> Option<BTreeMap<String, T>> {
    let bytes = STANDARD.decode(schema).ok()?;
    // A message begins with a mark and its length; old ones with the length alone.
    let start = if bytes.starts_with(&[0xff; 4]) { 8 } else { 4 };
    let message = Table::root(bytes.get(start..)?)?;
    let fields = message.table(2)?.tables(1)?;
    let typed = fields.iter().filter(|field| field.byte(2) == Some(number));
    let found = |field: &Table<'_>| Some((field.text(0)?.trim().to_owned(), read(field.table(3)?)?));
    Some(typed.filter_map(found).collect())
}

/// A table of a flatbuffer (`https://flatbuffers.dev/internals`): its fields by number, those absent as `None`.
#[derive(Debug, Clone, Copy)]
struct Table<'b> {
    bytes: &'b [u8],
    at: usize,
}

impl<'b> Table<'b> {
    fn root(bytes: &'b [u8]) -> Option<Self> {
        let start = Self { bytes, at: 0 };
        Some(Self {
            bytes,
            at: start.led(0)?,
        })
    }

    fn word<const N: usize>(&self, at: usize) -> Option<[u8; N]> {
        self.bytes.get(at..at.checked_add(N)?)?.try_into().ok()
    }

    /// Where the offset that lies at `at` leads to.
    fn led(&self, at: usize) -> Option<usize> {
        at.checked_add(usize::try_from(u32::from_le_bytes(self.word(at)?)).ok()?)
    }

    /// Where a field lies.
    fn field(&self, number: usize) -> Option<usize> {
        let back = i32::from_le_bytes(self.word(self.at)?);
        let places = usize::try_from(i64::try_from(self.at).ok()? - i64::from(back)).ok()?;
        let slot = 4 + 2 * number;
        let bytes = usize::from(u16::from_le_bytes(self.word(places)?));
        let offset = u16::from_le_bytes(self.word(places.checked_add(slot)?)?);
        (slot < bytes && offset > 0).then(|| self.at + usize::from(offset))
    }

    fn byte(&self, number: usize) -> Option<u8> {
        self.word(self.field(number)?).map(|[byte]| byte)
    }

    fn short(&self, number: usize) -> Option<u16> {
        self.word(self.field(number)?).map(u16::from_le_bytes)
    }

    fn table(&self, number: usize) -> Option<Self> {
        let at = self.led(self.field(number)?)?;
        Some(Self { at, ..*self })
    }

    /// The length and the start of a vector.
    fn vector(&self, number: usize) -> Option<(usize, usize)> {
        let at = self.led(self.field(number)?)?;
        let length = usize::try_from(u32::from_le_bytes(self.word(at)?)).ok()?;
        Some((length, at + 4))
    }

    fn text(&self, number: usize) -> Option<String> {
        let (length, start) = self.vector(number)?;
        let bytes = self.bytes.get(start..start.checked_add(length)?)?;
        String::from_utf8(bytes.to_vec()).ok()
    }

    fn tables(&self, number: usize) -> Option<Vec<Self>> {
        let (length, start) = self.vector(number)?;
        let table = |place: usize| {
            let at = self.led(start + 4 * place)?;
            Some(Self { at, ..*self })
        };
        (0..length.min(FIELDS_MAX)).map(table).collect()
    }
}

/// The schema that pyarrow notes for the columns `took` (a duration in microseconds) and `a`.
#[cfg(test)]
pub(super) const SCHEMA: &str = "/////6AAAAAQAAAAAAAKAAwABgAFAAgACgAAAAABBAAMAAAACAAIAAAABAAIAAAABAAAAAIAAABAAAAABAAAANj///8AAAEDEAAAABQAAAAEAAAAAAAAAAEAAABhAAAAxv///wAAAgAQABQACAAGAAcADAAAABAAEAAAAAAAARIQAAAAHAAAAAQAAAAAAAAABAAAAHRvb2sAAAYACAAGAAYAAAAAAAIA";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_told_from_numbers() {
        let expected = BTreeMap::from([("took".to_owned(), 1_000_000)]);
        assert_eq!(durations(SCHEMA), Some(expected));
        // Whatever is damaged says less, or nothing.
        let whole = STANDARD.decode(SCHEMA).unwrap();
        for at in 0..whole.len() {
            let mut bytes = whole.clone();
            bytes[at] ^= 0xff;
            let _ = durations(&STANDARD.encode(&bytes));
            let _ = durations(&STANDARD.encode(&bytes[..at]));
        }
    }

    #[test]
    fn names_of_classes_and_an_index_are_found() {
        let note = |key: &str, value: &str| KeyValue::new(key.to_owned(), value.to_owned());
        let notes = Notes::read(&[
            note("pandas", r#"{"index_columns": ["customer", {"kind": "range"}]}"#),
            note(
                "huggingface",
                r#"{"info": {"features": {"label": {"names": ["no", "yes"], "_type": "ClassLabel"}, "a": {"_type": "Value"}}}}"#,
            ),
        ]);
        assert_eq!(notes.index, BTreeSet::from(["customer".to_owned()]));
        assert_eq!(notes.classes["label"], ["no", "yes"]);
        assert!(notes.classes.len() == 1 && notes.durations.is_empty());
    }
}
