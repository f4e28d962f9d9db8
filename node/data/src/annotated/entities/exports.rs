//! The JSON of Label Studio and spaCy that is not a table: each record becomes rows with a text and spans, or tokens and tags.
//! Records are converted by themselves, and one of no known shape stays as it is. The file is held in memory.

use std::collections::BTreeSet;
use std::io::Read as _;
use std::path::Path;

use fieldmark_protocol::encoding::read_text;
use serde_json::{Map, Value, json};

use super::{ANNOTATIONS, TEXT, TOKENS};
use crate::annotated::distinct;
use crate::annotated::input::{Listed, start};
use crate::annotated::label_studio::directory::{self, Directory};
use crate::annotated::label_studio::{Selection, of_task};
use crate::content::Content;
use crate::error::{DataError, Location, io_error};
use crate::{is_json, json_file};

/// Most bytes of a file, and most distinct keys of its records.
pub(in crate::annotated) const BYTES_MAX: u64 = 1 << 30;
pub(in crate::annotated) const KEYS_MAX: usize = 1024;

type Row = Map<String, Value>;

/// Whether a file starts like an export that needs conversion.
pub(super) fn is_export(path: &Path) -> bool {
    if path.is_dir() {
        return directory::is_export(path, true);
    }
    let start = compact_start(path);
    let has = |text: &str| start.contains(text);
    start.starts_with(r#"[[""#)
        || has_pairs(&start)
        || has_sentences(&start)
        || has(r#""data":{"#) && (has(r#""annotations":["#) || has(r#""completions":["#))
        || has(r#""spans":{"#)
        || has(r#""text":"#) && json_file::is_document(path)
}

/// Whether it starts like an export, converted or not, that has entities.
pub(super) fn has_entities(path: &Path) -> bool {
    if path.is_dir() {
        return directory::compact_start(path).contains(r#""type":"labels""#) && is_export(path);
    }
    let start = compact_start(path);
    let has = |text: &str| start.contains(text);
    has_pairs(&start)
        || has_sentences(&start) && has(r#""ner":""#)
        || has(r#""type":"labels""#) && has(r#""from_name":"#) && has(r#""data":{"#)
        || has(r#""annotator":"#) && has(r#""labels":["#) && has(r#""start":"#)
        || has(r#""ents":["#) && has(r#""tokens":[{"#)
}

fn has_pairs(start: &str) -> bool {
    start.contains(r#"",{"entities":["#)
}

fn has_sentences(start: &str) -> bool {
    start.contains(r#""paragraphs":[{"#) && start.contains(r#""sentences":["#)
}

/// The start of a JSON file without white space. Quotes within strings are escaped, so text does not look like a key.
pub(in crate::annotated) fn compact_start(path: &Path) -> String {
    match is_json(path) {
        true => start(path).split_ascii_whitespace().collect(),
        false => String::new(),
    }
}

pub(super) fn open(path: &Path) -> Result<Listed, DataError> {
    let (mut rows, mut selection) = (Vec::new(), Selection::default());
    for (record, at) in records(path)?.into_iter().zip(0..) {
        let task = record.get("data").and(record.get("id")).cloned();
        match converted(record, &mut selection) {
            Ok(converted) => rows.extend(converted.into_iter().map(|row| (at, Ok(row)))),
            Err(detail) => rows.push((at, Err(of_task(task.as_ref(), detail)))),
        }
    }
    let keys = rows.iter().flat_map(|(_, row)| row.iter().flat_map(Row::keys));
    let names = distinct(keys.cloned());
    if names.len() > KEYS_MAX {
        let (path, what, limit) = (path.to_owned(), "distinct keys", KEYS_MAX as u64);
        return Err(DataError::TooMany { path, what, limit });
    }
    if let Some((at, Err(detail))) = rows.first().filter(|_| names.is_empty()) {
        return Err(DataError::options(
            path,
            format!("{}: {detail}", Location::Index(*at)),
        ));
    }
    let (keys, file, mut count) = (names.clone(), path.to_owned(), 0);
    let rows = rows.into_iter().map(move |(at, row)| {
        let mut row = row.map_err(|detail| DataError::Annotation {
            path: file.clone(),
            location: Location::Index(at),
            detail: detail.into(),
        })?;
        // A location may serve as an id, so the sentences of one document each need their own.
        count += 1;
        let values = keys.iter().map(|key| row.remove(key).unwrap_or_default());
        Ok((Location::Index(count - 1), values.collect()))
    });
    Ok(Listed::new(path, names, Box::new(rows)).with_note(selection.note()))
}

/// The text of a file, and the hash of its content.
pub(in crate::annotated) fn read(path: &Path) -> Result<(String, blake3::Hash), DataError> {
    let failed = |error| io_error(path, "read", error);
    let mut content = Content::open(path).map_err(failed)?.take(BYTES_MAX + 1);
    let text = read_text(&mut content);
    if content.limit() == 0 {
        return Err(DataError::options(
            path,
            "the file exceeds the limit of 1 GiB; split it".to_owned(),
        ));
    }
    Ok((text.map_err(failed)?, content.get_mut().hash().map_err(failed)?))
}

/// The records of a directory or a file, whether they are its lines, an array, or the `annotations` of one object.
fn records(path: &Path) -> Result<Vec<Value>, DataError> {
    if path.is_dir() {
        return Ok(Directory::read(path)?.records());
    }
    let (text, _) = read(path)?;
    let is_pair = |value: &Value| value.get(0).is_some_and(Value::is_string);
    let mut records = Vec::new();
    for value in serde_json::Deserializer::from_str(&text).into_iter() {
        let mut value: Value = value
            .map_err(|error| DataError::options(path, format!("invalid JSON ({error}); export it again")))?;
        if let Some(pairs) = value
            .get_mut("annotations")
            .filter(|list| list.get(0).is_some_and(is_pair))
        {
            value = pairs.take();
        }
        match value {
            pair if is_pair(&pair) => records.push(pair),
            Value::Array(list) => records.extend(list),
            record => records.push(record),
        }
    }
    Ok(records)
}

fn converted(record: Value, selection: &mut Selection) -> Result<Vec<Row>, &'static str> {
    let mut row = match record {
        Value::Object(row) => row,
        pair => match <(String, Row) as serde::Deserialize>::deserialize(pair) {
            Ok((text, mut row)) => {
                let entities = row.remove("entities").unwrap_or_default();
                return Ok(vec![row_of([("text", text.into()), ("entities", entities)])]);
            }
            Err(_) => {
                return Err(
                    "expected an object, or a pair such as [\"text\", {\"entities\": []}]; correct or remove it",
                );
            }
        },
    };
    if row.contains_key("paragraphs") {
        return Ok(sentences(&Value::Object(row)));
    }
    if let Some(annotations) = row.get("annotations").or(row.get("completions"))
        && let Some(Value::Object(data)) = row.get("data")
    {
        return Ok(vec![task(row.get("id"), data, verdict(annotations, selection)?)]);
    }
    // The span groups of a spaCy document are not its entities.
    row.retain(|key, value| key != "spans" || !value.is_object());
    Ok(vec![row])
}

fn row_of<const N: usize>(members: [(&str, Value); N]) -> Row {
    members
        .into_iter()
        .map(|(key, value)| (key.to_owned(), value))
        .collect()
}

pub(in crate::annotated) fn list<'v>(value: &'v Value, key: &str) -> &'v [Value] {
    value
        .get(key)
        .and_then(Value::as_array)
        .map_or(&[], Vec::as_slice)
}

/// The sentences of a document in spaCy 2's training format. The tag `-` means that a token was not annotated.
fn sentences(document: &Value) -> Vec<Row> {
    let row = |sentence: &Value| {
        let tokens = list(sentence, "tokens");
        let words = tokens
            .iter()
            .map(|token| token.get("orth").cloned().unwrap_or_default());
        let tags = tokens
            .iter()
            .map(|token| token.get("ner")?.as_str().filter(|tag| !["", "-"].contains(tag)));
        row_of([
            ("document", document.get("id").cloned().unwrap_or_default()),
            ("tokens", words.collect()),
            ("ner_tags", json!(tags.collect::<Option<Vec<&str>>>())),
        ])
    };
    let paragraphs = list(document, "paragraphs").iter();
    paragraphs
        .flat_map(|paragraph| list(paragraph, "sentences"))
        .map(row)
        .collect()
}

/// A task of Label Studio. The keys of its `data` are columns, of which a single string is the text whatever its name.
fn task(id: Option<&Value>, data: &Row, entities: Value) -> Row {
    let has_one_string = data.values().filter(|value| value.is_string()).count() == 1;
    let column = |(key, value): (&String, &Value)| {
        let is_taken = [ANNOTATIONS, TOKENS, &["id", "answer", "annotator"]]
            .concat()
            .contains(&key.as_str());
        let name = match key {
            _ if has_one_string && value.is_string() && !TEXT.contains(&key.as_str()) => "text".to_owned(),
            _ if is_taken => format!("attr.{key}"),
            _ => key.clone(),
        };
        (name, value.clone())
    };
    let mut row = Row::from_iter(data.iter().map(column));
    row.extend(id.map(|id| ("id".to_owned(), id.clone())));
    row.insert("entities".to_owned(), entities);
    row
}

/// The spans on which a task's annotations agree; null if it has none.
fn verdict(annotations: &Value, selection: &mut Selection) -> Result<Value, &'static str> {
    let mut standing = selection.standing(annotations);
    selection.remove_empty(&mut standing, |annotation| list(annotation, "result").is_empty());
    let lists = standing.into_iter().map(regions).collect::<Result<Vec<_>, _>>()?;
    if BTreeSet::from_iter(lists.iter().map(|spans| outline(spans))).len() > 1 {
        return Err(DISAGREEMENT);
    }
    Ok(json!(lists.first()))
}

/// The spans of one annotation. Relations and choices are not entities.
fn regions(annotation: &Value) -> Result<Vec<Value>, &'static str> {
    let mut spans = Vec::new();
    for result in list(annotation, "result") {
        match result.get("type").and_then(Value::as_str).unwrap_or_default() {
            "labels" => spans.extend(result.get("value").cloned()),
            other if other.ends_with("labels") => {
                return Err("its regions are in HTML, paragraphs or images; only Labels on a Text are read");
            }
            _ => {}
        }
    }
    Ok(spans)
}

/// The error for a text with several annotations that differ.
pub(in crate::annotated) const DISAGREEMENT: &str = "the annotators of this task disagree; in Label Studio, mark one annotation as the ground \
                                       truth and export the full JSON, or delete the others";

/// What two annotators must agree on.
pub(super) fn outline(spans: &[Value]) -> BTreeSet<String> {
    let outline = |span: &Value| json!(["start", "end", "labels"].map(|key| span.get(key))).to_string();
    spans.iter().map(outline).collect()
}
