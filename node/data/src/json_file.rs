//! JSON Lines, and JSON arrays of objects. Lines are streamed; an array is held in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead as _, BufReader, Read as _};
use std::marker::PhantomData;
use std::path::{Path, PathBuf};

use fieldmark_protocol::encoding::{EncodingError, TextReader, without_bom};
use serde::de::{Deserialize, DeserializeOwned, Deserializer, IgnoredAny, MapAccess, Visitor};
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use crate::content::{Content, extension, text_start};
use crate::error::{DataError, Location, io_error, shortened};
use crate::key_threshold::KeyThreshold;
use crate::options::ReadOptions;
use crate::path_table::RowKind;
use crate::stray_parts::KeySets;
use crate::table::{Cell, Cells, Declared, Table};

/// Most bytes of a file that is one JSON array, and of one line.
const ARRAY_BYTES_MAX: u64 = 1 << 30;
const LINE_BYTES_MAX: u64 = 256 << 20;
/// Most distinct keys, and pairs of adjacent keys, of a table.
const KEYS_MAX: usize = 1 << 16;
const ADJACENT_MAX: usize = 1 << 20;

/// The objects of a file, each read as a `T`.
pub(crate) struct Objects<T> {
    path: PathBuf,
    content: BufReader<TextReader<Content>>,
    array: Option<std::vec::IntoIter<T>>,
    line: Vec<u8>,
    /// Lines or elements so far.
    count: u64,
}

impl<T: DeserializeOwned> Objects<T> {
    pub(crate) fn open(path: &Path) -> Result<Self, DataError> {
        let failed = |error| io_error(path, "read", error);
        let mut content = BufReader::new(Content::text(path).map_err(|error| io_error(path, "open", error))?);
        let start = content.fill_buf().map_err(failed)?;
        let mut array = None;
        if start.trim_ascii_start().starts_with(b"[") {
            let (mut text, stored) = (Vec::new(), path.metadata().map_err(failed)?.len());
            if stored <= ARRAY_BYTES_MAX {
                (&mut content)
                    .take(ARRAY_BYTES_MAX + 1)
                    .read_to_end(&mut text)
                    .map_err(failed)?;
            }
            if stored.max(text.len() as u64) > ARRAY_BYTES_MAX {
                let detail = "a JSON array is limited to 1 GiB; use JSON Lines, with one record per line";
                return Err(DataError::options(path, detail.to_owned()));
            }
            let objects = serde_json::from_slice::<Vec<T>>(&text);
            array = Some(
                objects
                    .map_err(|error| {
                        unparsed(
                            path,
                            content.get_ref().check(&text, 1),
                            error.line() as u64,
                            &error,
                        )
                    })?
                    .into_iter(),
            );
        }
        Ok(Self {
            path: path.to_owned(),
            content,
            array,
            line: Vec::new(),
            count: 0,
        })
    }

    pub(crate) fn read(&mut self) -> Result<Option<(Location, T)>, DataError> {
        loop {
            self.count += 1;
            if let Some(array) = &mut self.array {
                return Ok(array.next().map(|object| (Location::Row(self.count - 1), object)));
            }
            self.line.clear();
            let read = (&mut self.content)
                .take(LINE_BYTES_MAX)
                .read_until(b'\n', &mut self.line);
            match read.map_err(|error| io_error(&self.path, "read", error))? as u64 {
                0 => return Ok(None),
                LINE_BYTES_MAX => return Err(invalid(&self.path, self.count, &"it exceeds 256 MiB")),
                _ => {}
            }
            // Files that were concatenated keep their byte order marks.
            let line = without_bom(&self.line).trim_ascii_end();
            if !line.is_empty() {
                let object = serde_json::from_slice(line)
                    .map_err(|error| unparsed(&self.path, self.check_line(), self.count, &error))?;
                return Ok(Some((Location::Line(self.count), object)));
            }
        }
    }

    fn check_line(&self) -> Result<(), EncodingError> {
        self.content.get_ref().check(&self.line, self.count)
    }

    pub(crate) fn version(&mut self) -> Result<String, DataError> {
        self.content
            .get_mut()
            .source_mut()
            .version()
            .map_err(|error| io_error(&self.path, "read", error))
    }
}

/// A record's location, and its members unless it is not a valid object.
type Record = (Location, Option<Map<String, Value>>);

impl Objects<Value> {
    /// As [`Self::read`], but an invalid line is not an error.
    pub(crate) fn read_object(&mut self) -> Result<Option<Record>, DataError> {
        match self.read() {
            Ok(Some((location, Value::Object(object)))) => Ok(Some((location, Some(object)))),
            Ok(other) => Ok(other.map(|(location, _)| (location, None))),
            // The rest of a longer line would be taken for the next record.
            Err(DataError::Options { .. }) if (self.line.len() as u64) < LINE_BYTES_MAX => {
                Ok(Some((Location::Line(self.count), None)))
            }
            Err(error) => Err(error),
        }
    }
}

/// A JSON value in a table.
#[derive(Debug, Clone, Default)]
pub(crate) struct JsonCell {
    /// See [`flattened`].
    value: Value,
    /// Whether it is the text of a boolean, an array or an object.
    is_flattened: bool,
}

impl JsonCell {
    /// The value of a JSON text. Arrays and objects are kept as they are written, and not parsed.
    pub(crate) fn of_json(text: String) -> Self {
        let is_flattened = text.starts_with(['[', '{', 't', 'f']);
        let scalar = (!is_flattened).then(|| serde_json::from_str(&text).ok());
        Self {
            value: scalar.flatten().unwrap_or(Value::String(text)),
            is_flattened,
        }
    }

    pub(crate) fn cell(&self) -> Cell<'_> {
        cell(&self.value)
    }

    pub(crate) fn json(&self) -> Value {
        let text = self.value.as_str().filter(|_| self.is_flattened);
        let nested = text.and_then(|text| serde_json::from_str(text).ok());
        nested.unwrap_or_else(|| self.value.clone())
    }
}

impl From<Value> for JsonCell {
    fn from(value: Value) -> Self {
        Self {
            is_flattened: value.is_boolean() || value.is_array() || value.is_object(),
            value: flattened(value),
        }
    }
}

impl From<Box<RawValue>> for JsonCell {
    fn from(raw: Box<RawValue>) -> Self {
        Self::of_json(Box::<str>::from(raw).into_string())
    }
}

/// The rows of a file whose columns are these [`keys`].
pub(crate) fn table(
    path: &Path,
    keys: &[String],
    options: &ReadOptions,
) -> Result<Box<dyn Table>, DataError> {
    Ok(match options.paths.reads_nested {
        true => Box::new(JsonTable::<Box<RawValue>>::open(path, keys, options)?),
        false => Box::new(JsonTable::<Value>::open(path, keys, options)?),
    })
}

/// Objects as rows, whose members are parsed as `V`. An absent key is a missing value.
struct JsonTable<V> {
    objects: Objects<Members<V>>,
    names: Vec<String>,
    positions: BTreeMap<String, usize>,
    row: Vec<JsonCell>,
    /// A log is read from its cells, in which `1.0` is `1`.
    has_values: bool,
}

impl<V: DeserializeOwned> JsonTable<V> {
    fn open(path: &Path, keys: &[String], options: &ReadOptions) -> Result<Self, DataError> {
        Ok(Self {
            objects: Objects::open(path)?,
            names: keys.iter().map(|key| key.trim().to_owned()).collect(),
            row: vec![JsonCell::default(); keys.len()],
            positions: keys.iter().cloned().zip(0..).collect(),
            has_values: options.paths.rows != RowKind::Predictions,
        })
    }
}

impl<V> Cells for JsonTable<V> {
    fn cell(&self, column: usize) -> Cell<'_> {
        self.row.get(column).map_or(Cell::Missing, JsonCell::cell)
    }
}

impl<V: DeserializeOwned + Into<JsonCell>> Table for JsonTable<V> {
    fn names(&self) -> &[String] {
        &self.names
    }

    fn declared(&self, _column: usize) -> Declared {
        Declared::Texts
    }

    fn advance(&mut self) -> Option<Result<Location, DataError>> {
        let object = self.objects.read().transpose()?;
        Some(object.map(|(location, Members(members))| {
            self.row.fill(JsonCell::default());
            for (key, value) in members {
                if let Some(slot) = self.positions.get(&key).and_then(|at| self.row.get_mut(*at)) {
                    *slot = value.into();
                }
            }
            location
        }))
    }

    fn version(&mut self) -> Result<String, DataError> {
        self.objects.version()
    }

    fn json(&self, column: usize) -> Option<Value> {
        let cell = self
            .row
            .get(column)
            .filter(|cell| self.has_values && !cell.value.is_null());
        cell.map(JsonCell::json)
    }
}

/// Whether a file is one object of arrays or objects, as `DataFrame.to_json` writes by default, rather than records.
pub(crate) fn is_document(path: &Path) -> bool {
    let check = || {
        text_start(Content::open(path).ok()?, 1024)
            .trim_ascii_start()
            .starts_with('{')
            .then_some(())?;
        let mut objects = Objects::<Members<Value>>::open(path).ok()?;
        let Ok(Some((_, Members(members)))) = objects.read() else {
            // An indented document does not end with its first line.
            return Some(objects.check_line().is_ok());
        };
        let is_nested = members
            .iter()
            .any(|(_, value)| value.is_array() || value.is_object());
        Some(is_nested && objects.read().ok()?.is_none())
    };
    extension(path) == "json" && check() == Some(true)
}

/// Replaces booleans, arrays and objects with their JSON text.
pub(crate) fn flattened(value: Value) -> Value {
    match value {
        Value::Bool(_) | Value::Array(_) | Value::Object(_) => value.to_string().into(),
        flat => flat,
    }
}

/// The cell of a [`flattened`] value.
pub(crate) fn cell(value: &Value) -> Cell<'_> {
    match value {
        Value::String(text) => Cell::Text(text),
        Value::Number(number) => {
            let integer = number.as_i128().map(Cell::Integer);
            integer
                .or(number.as_f64().map(Cell::Number))
                .unwrap_or(Cell::Missing)
        }
        _ => Cell::Missing,
    }
}

/// All keys in the `files` of the table at `path`, in an order that agrees with every object. Some models take columns by position, so in private data one record
/// must not decide the order for the others: objects that contradict each other, or leave the order open, are refused.
pub(crate) fn keys(path: &Path, files: &[PathBuf], is_by_name: bool) -> Result<Vec<String>, DataError> {
    keys_within(path, files, is_by_name, |record| record)
}

/// The keys that more than a fraction of the valid records have. An invalid record has no influence on them.
pub(crate) fn usual_keys(files: &[PathBuf], threshold: KeyThreshold) -> Vec<String> {
    let (mut counts, mut all) = (BTreeMap::<String, u64>::new(), 0);
    let objects = records(files, Objects::<Value>::read_object).map_while(Result::ok);
    for object in objects.filter_map(|(_, (_, object))| object) {
        all += 1;
        for (key, _) in object {
            *counts.entry(key).or_default() += 1;
        }
    }
    counts.retain(|_, count| threshold.is_exceeded(*count, all));
    counts.into_keys().collect()
}

/// As [`keys`], for the object that `select` finds in each record.
pub(crate) fn keys_within<T: DeserializeOwned>(
    path: &Path,
    files: &[PathBuf],
    is_by_name: bool,
    select: impl Fn(T) -> Members<IgnoredAny>,
) -> Result<Vec<String>, DataError> {
    let (mut order, mut sets) = (KeyOrder::default(), KeySets::default());
    for file in files {
        let mut objects = Objects::<T>::open(file)?;
        let (mut own, mut last, mut count) = (BTreeSet::new(), Vec::new(), 0);
        while let Some((location, record)) = objects.read()? {
            count += 1;
            let keys: Vec<String> = select(record).0.into_iter().map(|(key, _)| key).collect();
            if keys != last {
                order.add(path, (file, location), &keys)?;
                if files.len() > 1 {
                    own.extend(keys.iter().cloned());
                }
                last = keys;
            }
        }
        sets.add(file, own, count);
    }
    sets.check()?;
    order.finish(path, is_by_name)
}

/// As [`keys`], given the keys of each record.
pub(crate) fn common_order(
    path: &Path,
    records: impl Iterator<Item = Vec<String>>,
    is_by_name: bool,
) -> Result<Vec<String>, DataError> {
    let mut order = KeyOrder::default();
    for (keys, at) in records.zip(0..) {
        order.add(path, (path, Location::Index(at)), &keys)?;
    }
    order.finish(path, is_by_name)
}

/// What the objects of a table show about the order of its keys.
#[derive(Default)]
struct KeyOrder {
    /// For each key, how many distinct keys directly precede it.
    preceding: BTreeMap<String, usize>,
    adjacent: BTreeSet<(String, String)>,
    by_appearance: Vec<String>,
}

impl KeyOrder {
    fn finish(self, path: &Path, is_by_name: bool) -> Result<Vec<String>, DataError> {
        match topological_order(self.preceding, &self.adjacent, is_by_name) {
            Some(keys) if keys.is_empty() => Err(DataError::Empty {
                path: path.to_owned(),
            }),
            Some(keys) => Ok(keys),
            None if is_by_name => Ok(self.by_appearance),
            None => {
                let detail = "the order of the columns is ambiguous, because the records have different keys or list them in different orders; \
                              write all records with the same keys in the same order, with null for missing values";
                Err(DataError::options(path, detail.to_owned()))
            }
        }
    }

    /// Adds the keys of an object in a file of the table at `path`.
    fn add(
        &mut self,
        path: &Path,
        (file, location): (&Path, Location),
        keys: &[String],
    ) -> Result<(), DataError> {
        let (mut seen, mut previous) = (BTreeSet::new(), None::<&String>);
        for key in keys {
            if !seen.insert(key) {
                let detail = format!(
                    "{location}: duplicate key '{}'; rename or remove one",
                    shortened(key)
                );
                return Err(DataError::options(file, detail));
            }
            self.by_appearance
                .extend((!self.preceding.contains_key(key)).then(|| key.clone()));
            let is_new = previous
                .replace(key)
                .is_some_and(|before| self.adjacent.insert((before.clone(), key.clone())));
            *self.preceding.entry(key.clone()).or_default() += usize::from(is_new);
        }
        for (what, count, limit) in [
            ("distinct keys", self.preceding.len(), KEYS_MAX),
            ("pairs of adjacent keys", self.adjacent.len(), ADJACENT_MAX),
        ] {
            if count > limit {
                return Err(DataError::TooMany {
                    path: path.to_owned(),
                    what,
                    limit: limit as u64,
                });
            }
        }
        Ok(())
    }
}

/// What `read` finds in each of several files, with that file. One file is open at a time.
pub(crate) fn records<T: DeserializeOwned, R>(
    files: &[PathBuf],
    read: fn(&mut Objects<T>) -> Result<Option<R>, DataError>,
) -> impl Iterator<Item = Result<(&PathBuf, R), DataError>> {
    files.iter().flat_map(move |file| {
        let mut opened = Some(Objects::open(file));
        std::iter::from_fn(move || {
            let next = opened.take()?.and_then(|mut objects| {
                let record = read(&mut objects)?;
                opened = record.is_some().then_some(Ok(objects));
                Ok(record.map(|record| (file, record)))
            });
            next.transpose()
        })
    })
}

/// Kahn's algorithm, with ties in alphabetical order; `None` for a cycle, or for a tie that is not allowed.
fn topological_order(
    mut preceding: BTreeMap<String, usize>,
    adjacent: &BTreeSet<(String, String)>,
    allows_ties: bool,
) -> Option<Vec<String>> {
    let first = preceding.iter().filter(|(_, count)| **count == 0);
    let mut ready: BTreeSet<String> = first.map(|(key, _)| key.clone()).collect();
    let mut order = Vec::new();
    while let Some(key) = ready.pop_first() {
        if !allows_ties && !ready.is_empty() {
            return None;
        }
        for (_, next) in adjacent
            .range((key.clone(), String::new())..)
            .take_while(|(before, _)| *before == key)
        {
            let count = preceding.get_mut(next)?;
            *count -= 1;
            ready.extend((*count == 0).then(|| next.clone()));
        }
        order.push(key);
    }
    (order.len() == preceding.len()).then_some(order)
}

/// The members of an object in the order of the file, which `serde_json::Map` does not keep.
#[derive(Debug)]
pub struct Members<V>(pub Vec<(String, V)>);

impl<'de, V: Deserialize<'de>> Deserialize<'de> for Members<V> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_map(MembersVisitor(PhantomData))
    }
}

struct MembersVisitor<V>(PhantomData<V>);

impl<'de, V: Deserialize<'de>> Visitor<'de> for MembersVisitor<V> {
    type Value = Members<V>;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let members = std::iter::from_fn(|| map.next_entry::<String, V>().transpose());
        members.collect::<Result<_, _>>().map(Members)
    }
}

/// The error for text that does not parse. A wrong encoding is the cause, if there is one.
fn unparsed(
    path: &Path,
    checked: Result<(), EncodingError>,
    line: u64,
    error: &serde_json::Error,
) -> DataError {
    match checked {
        Ok(()) => invalid(path, line, error),
        // The same variant as for any invalid record, which a data contract drops.
        Err(problem) => DataError::options(path, problem.to_string()),
    }
}

fn invalid(path: &Path, line: u64, error: &dyn std::fmt::Display) -> DataError {
    let detail = format!(
        "line {line} is not a valid JSON record ({error}); expected one object per line, such as {{\"text\": \"…\", \
         \"label\": \"…\"}}"
    );
    DataError::options(path, detail)
}
