//! Queries with relevance grades: BEIR's directories, and tables of queries with passages. A record is a query.

use std::collections::BTreeMap;
use std::path::Path;

use fieldmark_fl::corrupt::Corruption;
use fieldmark_fl::registry::Kind;
use serde::Deserialize as _;
use serde_json::{Value, json};

use super::input::{Origin, word};
use super::{Annotations, Item, Reader, digest};
use crate::error::{DataError, shortened};
use crate::{DataKind, Mapping, Query, ReadOptions, Relevance, View, boolean, whole_number};

mod beir;
mod bm25;
mod corpus;
mod stash;
mod table;

pub use corpus::{Corpus, Passage, Passages};

/// Most passages to rank for one query.
pub const CANDIDATES_MAX: u32 = 1000;

pub(super) static READER: Reader = Reader {
    kind: Kind::Retrieval,
    data: DataKind::Queries,
    is_certain: |path, options| {
        (path.is_dir() || options.label.is_none()) && beir::Files::find(path).is_some()
    },
    is_possible: |path, options| table::Columns::find(path, options).is_ok(),
    open,
    annotation,
    refuses: |corruption, _| {
        (!matches!(corruption, Corruption::Text(_))).then_some("queries take only text corruptions")
    },
};

const QUERY: &[&str] = &["query", "question", "anchor"];
const QUERY_ID: &[&str] = &["query_id", "qid", "question_id", "record_id"];
const PASSAGE: &[&str] = &["passage", "document", "context", "text", "contents"];
const PASSAGE_ID: &[&str] = &["corpus_id", "passage_id", "doc_id", "document_id", "pid"];
const GRADE: &[&str] = &["label", "relevance", "relevant", "grade", "score"];

type Grades = BTreeMap<String, u32>;

/// Whether a table has the usual names for a query and its passages.
#[must_use]
pub fn has_query_columns(columns: &[String]) -> bool {
    let has = |names: &[&str]| {
        names
            .iter()
            .any(|name| columns.iter().any(|column| crate::alike(column, name)))
    };
    has(QUERY) && (has(table::POSITIVE) || has(PASSAGE) && has(GRADE))
}

fn open(path: &Path, options: &ReadOptions) -> Result<Annotations, DataError> {
    let open =
        || beir::Files::find(path).map_or_else(|| table::open(path, options), |files| files.open(options));
    let (mut annotations, corpus) = open()?;
    if let Some((corpus, count)) = corpus.zip(options.candidates) {
        annotations.items =
            bm25::with_candidates(&corpus, count as usize, annotations.items, open()?.0.items)?;
    }
    Ok(annotations)
}

/// A query with its candidates, if it has any. They are ordered by hash, because files often list the relevant ones first.
fn ranked(text: String, grades: Grades, mut passages: Vec<Passage>) -> (View, Option<String>) {
    passages.sort_by_cached_key(|passage| (digest(&passage.text), digest(&passage.id)));
    let (candidates, passages) = passages
        .into_iter()
        .map(|passage| (passage.id, passage.text))
        .unzip();
    (
        View::Query(Query { text, passages }),
        (!grades.is_empty()).then(|| json!(Relevance { grades, candidates }).to_string()),
    )
}

fn item(origin: Origin, cells: Vec<Value>, text: String, grades: Grades, passages: Vec<Passage>) -> Item {
    let remark = match grades.values().max() {
        None => Some("queries without judgements, which are left out"),
        Some(0) => Some("queries without a relevant passage, which score 0 with every model"),
        Some(_) => (passages.len() == 1)
            .then_some("queries whose only candidate is relevant, which score 1 with every model"),
    };
    let (view, target) = ranked(text, grades, passages);
    Item {
        remark,
        ..Item::new(origin, cells, view, target)
    }
}

/// As in trec_eval, a negative grade is not relevant.
fn grade(written: &str, mapping: &Mapping) -> Result<u32, String> {
    let text = mapping.label(written).unwrap_or(written);
    let number = whole_number(text)
        .unwrap_or(text)
        .parse::<i32>()
        .ok()
        .map(|grade| grade.max(0).unsigned_abs());
    number.or(boolean(text).map(u32::from)).ok_or_else(|| {
        format!("found '{}', expected an integer relevance grade; correct it, or translate it with --label-map yes=1,no=0", shortened(text))
    })
}

fn annotation(label: &Value) -> Result<String, String> {
    let relevant = |id: &Value| (id.is_string() || id.is_u64()).then(|| (word(id), 1));
    let grades = match label {
        Value::Array(ids) => ids.iter().map(relevant).collect(),
        other => Grades::deserialize(other).ok(),
    };
    let relevance = grades
        .map(|grades| Relevance {
            grades,
            candidates: Vec::new(),
        })
        .or_else(|| Relevance::deserialize(label).ok().filter(|_| label.is_object()));
    Ok(json!(relevance.ok_or("expected the indices or ids of the relevant passages, such as [0, 2], or their grades, such as {\"0\": 2}")?).to_string())
}
