//! Texts with entities: tokens with tags, or character spans. Each record is parsed by itself, whatever scheme the others use.

use std::collections::BTreeSet;
use std::path::Path;

use fieldmark_fl::registry::Kind;
use serde::Deserialize;
use serde_json::{Value, json};

use super::input::{Input, Origin, Record, start, word};
use super::{Annotations, Item, Items, Reader, bounded, distinct, type_name};
use crate::content::extension;
use crate::error::{DataError, shortened};
use crate::roles::LABEL;
use crate::table::Cell;
use crate::{DataKind, Entities, Entity, Mapping, ReadOptions, View, is_json};

mod conll;
pub(super) mod exports;
mod spans;

use spans::spans;

pub(super) static READER: Reader = Reader {
    kind: Kind::Entities,
    data: DataKind::Texts,
    is_certain: |path, options| {
        conll::is_certain(path)
            || is_open(options) && (exports::has_entities(path) || has_only_tags(path, options) == Some(true))
    },
    is_possible: |path, options| {
        open(path, options).is_ok_and(|found| found.items.take(20).any(|item| item.is_ok()))
            || Input::open(path, options, TAGS)
                .is_ok_and(|input| input.find(TOKENS).and(input.find(TAGS)).is_some())
    },
    open,
    annotation,
    refuses: |_, _| Some("it would move the annotated spans"),
};

const TOKENS: &[&str] = &["tokens", "words"];
const TEXT: &[&str] = &["text", "sentence"];
/// Columns of tags, and then those that may also hold spans.
const ANNOTATIONS: &[&str] = &[
    "ner_tags", "tags", "ner", "entities", "spans", "ents", "labels", "label",
];
const TAGS: &[&str] = ANNOTATIONS.split_at(2).0;

/// Whether the options leave open what the labels are.
fn is_open(options: &ReadOptions) -> bool {
    options.label.is_none() && options.classes.is_empty() && !options.may_lack_label
}

/// Whether a table has lists of tokens and tags, and nothing else that could be its label.
fn has_only_tags(path: &Path, options: &ReadOptions) -> Option<bool> {
    let has_lists = || {
        path.is_dir() || extension(path) == "parquet" || is_json(path) && start(path).contains("\"tokens\"")
    };
    let mut input = has_lists().then(|| Input::open(path, options, TOKENS))?.ok()?;
    let columns = [input.find(TOKENS)?, input.find(ANNOTATIONS)?];
    let first = input.next()?.ok()?;
    Some(input.find(&LABEL).is_none() && columns.iter().all(|at| first.list(*at).is_ok()))
}

fn open(path: &Path, options: &ReadOptions) -> Result<Annotations, DataError> {
    let input = match exports::is_export(path) {
        true => exports::open(path).and_then(|rows| Input::listed(path, rows, options)),
        false => Input::open(path, options, ANNOTATIONS),
    };
    let is_table = input.as_ref().is_ok_and(|input| {
        input.require(options.label.as_deref(), ANNOTATIONS).is_ok()
            && input
                .require(options.text.as_deref(), &[TOKENS, TEXT].concat())
                .is_ok()
    });
    if conll::is_certain(path) || !is_table && conll::is_possible(path) {
        return conll::open(path, options);
    }
    let mut input = input?;
    let stated = options.text.as_deref();
    let tokens = input.require(stated, &[TOKENS, TEXT].concat())?;
    let usual = if stated.is_some() || input.find(TOKENS) == Some(tokens) {
        ANNOTATIONS
    } else {
        ANNOTATIONS.split_at(TAGS.len()).1
    };
    let annotations = input.require(options.label.as_deref(), usual)?;
    let columns = Columns {
        tokens,
        text: input.require(stated, TEXT).ok(),
        annotations,
        has_tags: input.find(TAGS) == Some(annotations),
        answer: input.find(&["answer"]),
        annotator: input.find(&["annotation_id", "annotator"]),
        // Rows with different record ids never affect each other.
        task: (input.find(&["id"])).filter(|_| {
            let is_record_id = options
                .id
                .as_deref()
                .is_none_or(|id| id.eq_ignore_ascii_case("id"));
            is_record_id && input.find(&["slice", "record_id"]).is_none()
        }),
        last: None,
        is_unambiguous: options.label.is_some() || input.candidates(usual) == 1,
        classes: input.table.classes(annotations).to_vec(),
        mapping: options.mapping.clone(),
    };
    let mut header = input.header(&[
        Some(tokens),
        columns.text,
        Some(annotations),
        input.find(&["text"]),
        input.find(&["entities"]),
    ]);
    let declared = (0..columns.classes.len())
        .filter_map(|at| tag(&at.to_string(), &columns.classes, &options.mapping).ok());
    header.declared_types = distinct(declared.filter_map(|(_, name)| mapped(&name, &options.mapping)));
    Ok(Annotations {
        header,
        items: columns.items(input),
    })
}

struct Columns {
    tokens: usize,
    text: Option<usize>,
    annotations: usize,
    has_tags: bool,
    /// Prodigy's verdict on a record.
    answer: Option<usize>,
    /// Label Studio's JSON-MIN and CSV have a row for each annotation, with its annotator and the id of its task.
    annotator: Option<usize>,
    task: Option<usize>,
    /// The task of the last such row, and its spans.
    last: Option<(String, BTreeSet<String>)>,
    /// Whether no other column could hold the annotations. Otherwise one record's key could empty the lists of all others.
    is_unambiguous: bool,
    /// The names of integer tags.
    classes: Vec<String>,
    mapping: Mapping,
}

/// The tags or spans of a record, or the remark with which it is left out.
enum Annotated {
    List(Vec<Value>),
    LeftOut(&'static str),
}

impl Columns {
    fn items(mut self, input: Input) -> Items {
        let mut records = input.peekable();
        Box::new(std::iter::from_fn(move || {
            let record = records.next()?;
            let next = records.peek().and_then(|next| next.as_ref().ok());
            Some(record.and_then(|record| self.item(record, next)))
        }))
    }

    /// Whether the row before a record, or the `next` one, is an annotation of the same task.
    fn has_sibling(&self, record: &Record, task: usize, next: Option<&Record>) -> bool {
        let id = record.word(task);
        self.last.as_ref().is_some_and(|(last, _)| *last == id)
            || next.is_some_and(|next| next.word(task) == id)
    }

    fn annotated(&mut self, record: &Record, next: Option<&Record>) -> Result<Annotated, DataError> {
        let is_omitted = self.is_unambiguous && record.is_blank(self.annotations);
        let has_annotator = self.annotator.is_some_and(|at| !record.is_blank(at));
        let answer = self.answer.map(|at| record.word(at));
        let list = match answer.as_deref() {
            Some("reject" | "ignore") => {
                return Ok(Annotated::LeftOut(
                    "texts whose answer is 'reject' or 'ignore', which are left out",
                ));
            }
            // Prodigy and Label Studio omit an empty list.
            answer if is_omitted && (has_annotator || answer == Some("accept")) => Vec::new(),
            _ if is_omitted => {
                return Ok(Annotated::LeftOut(
                    "texts without a list of annotations, which are left out",
                ));
            }
            _ => record.list(self.annotations)?,
        };
        let is_of_label_studio = has_annotator && list.iter().all(|span| span.get("labels").is_some());
        let task = self.task.filter(|at| is_of_label_studio && !record.is_blank(*at));
        // As `Selection::remove_empty` does, for rows that are streamed.
        if list.is_empty() && task.is_some_and(|at| self.has_sibling(record, at, next)) {
            return Ok(Annotated::LeftOut(
                "empty annotations of a task that has another, which are left out",
            ));
        }
        let current = task.map(|at| (record.word(at), exports::outline(&list)));
        match (std::mem::replace(&mut self.last, current), &self.last) {
            (Some(last), Some(current)) if last == *current => Ok(Annotated::LeftOut(
                "further annotations of a task that agree with its first, which are left out",
            )),
            (Some(last), Some(current)) if last.0 == current.0 => {
                Err(record.origin.error(exports::DISAGREEMENT))
            }
            _ => Ok(Annotated::List(list)),
        }
    }

    fn item(&mut self, record: Record, next: Option<&Record>) -> Result<Item, DataError> {
        let list = match self.annotated(&record, next)? {
            Annotated::List(list) => list,
            Annotated::LeftOut(remark) => {
                return Ok(Item {
                    remark: Some(remark),
                    ..Item::new(record.origin, record.cells, View::Text(String::new()), None)
                });
            }
        };
        let wrong = |detail: String| record.error(self.annotations, detail);
        let has_spans = list
            .first()
            .map_or(!self.has_tags, |first| first.is_array() || first.is_object());
        let (text, entities) = if let Some(at) = self.text.filter(|_| has_spans) {
            let text = record.text(at)?;
            let entities = spans(&list, Some(&text)).map_err(wrong)?;
            (
                text,
                Entities {
                    entities,
                    tokens: Vec::new(),
                },
            )
        } else {
            let tokens = record.list(self.tokens)?;
            if tokens.len() != list.len() {
                return Err(wrong(format!(
                    "found {} tags for {} tokens; give each token one tag",
                    list.len(),
                    tokens.len()
                )));
            }
            let mut sentence = Sentence::default();
            for (token, label) in tokens.iter().zip(&list) {
                let token = token
                    .as_str()
                    .ok_or_else(|| record.error(self.tokens, "expected a list of strings"))?;
                sentence.push(
                    token,
                    tag(&word(label), &self.classes, &self.mapping).map_err(wrong)?,
                );
            }
            (sentence.text, sentence.entities)
        };
        item(record.origin, record.cells, text, entities, &self.mapping)
    }
}

fn item(
    origin: Origin,
    cells: Vec<Value>,
    text: String,
    mut target: Entities,
    mapping: &Mapping,
) -> Result<Item, DataError> {
    let text = bounded("the text", text).map_err(|detail| origin.error(detail))?;
    let renamed = |entity: Entity| {
        Some(Entity {
            label: mapped(&entity.label, mapping)?,
            ..entity
        })
    };
    target.entities = target.entities.into_iter().filter_map(renamed).collect();
    let is_blank = text.trim().is_empty();
    Ok(Item {
        types: distinct(target.entities.iter().map(|entity| entity.label.clone())),
        remark: is_blank.then_some("texts without tokens, which are left out"),
        ..Item::new(
            origin,
            cells,
            View::Text(text),
            (!is_blank).then(|| json!(target).to_string()),
        )
    })
}

/// A type after `--label-map`; `None` if it is dropped. An entry such as `PER=I-PER` is for tags.
fn mapped(name: &str, mapping: &Mapping) -> Option<String> {
    let name = mapping
        .label(name)
        .filter(|new| prefixed(new).is_none())
        .unwrap_or(name);
    (!matches!(name, "" | "O")).then(|| name.to_owned())
}

fn prefixed(tag: &str) -> Option<(char, &str)> {
    let (prefix, name) = tag.split_once('-')?;
    Some((
        prefix
            .parse()
            .ok()
            .filter(|prefix: &char| "BIESLU".contains(*prefix))?,
        name,
    ))
}

/// The prefix and the type of a tag.
fn tag(written: &str, classes: &[String], mapping: &Mapping) -> Result<(char, String), String> {
    let named = written
        .parse::<usize>()
        .ok()
        .and_then(|at| classes.get(at))
        .map_or(written, String::as_str);
    let tag = mapping
        .cell(Cell::Text(written), classes)
        .map_or(named, |new| if new.is_empty() { "O" } else { new });
    match prefixed(tag) {
        Some((prefix, name)) => Ok((prefix, type_name(name)?)),
        None if tag == "O" => Ok(('O', String::new())),
        None => Err(format!(
            "found the tag '{}', expected O or a tag such as B-PER; correct it, or name the tags with --label-map 0=O,1=B-PER,2=I-PER",
            shortened(tag)
        )),
    }
}

/// Joins tokens with one space, and finds their chunks as seqeval's default mode does.
#[derive(Default)]
struct Sentence {
    text: String,
    entities: Entities,
    /// Whether the next token may continue the last entity.
    is_open: bool,
}

impl Sentence {
    fn push(&mut self, token: &str, (prefix, label): (char, String)) {
        let Entities { entities, tokens } = &mut self.entities;
        let start = tokens.last().map_or(0, |(_, end)| end + 1);
        let end = start + token.chars().count();
        self.text.extend([if start > 0 { " " } else { "" }, token]);
        tokens.push((start, end));
        match entities.last_mut() {
            Some(last) if self.is_open && "IEL".contains(prefix) && last.label == label => last.end = end,
            _ if prefix == 'O' => {}
            _ => entities.push(Entity { start, end, label }),
        }
        self.is_open = "BI".contains(prefix);
    }
}

fn annotation(label: &Value) -> Result<String, String> {
    let list = label
        .get("entities")
        .unwrap_or(label)
        .as_array()
        .ok_or("expected a list of spans, each with start, end and label")?;
    let tokens = label
        .get("tokens")
        .map(Vec::deserialize)
        .transpose()
        .map_err(|_| "expected 'tokens' to be pairs of start and end")?;
    Ok(json!(Entities {
        entities: spans(list, None)?,
        tokens: tokens.unwrap_or_default()
    })
    .to_string())
}
