//! Tables of queries with passages: `query, passage, label`; `query, positive, negative`; or only `query, positive`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::corpus::Stream;
use super::stash::{Slot, Stash};
use super::{
    CANDIDATES_MAX, Corpus, GRADE, Grades, PASSAGE, PASSAGE_ID, Passage, QUERY, QUERY_ID, grade, item,
};
use crate::annotated::input::{Input, Origin, Record};
use crate::annotated::{Annotations, Item, Items, bounded, check_count, digest, digest_id};
use crate::error::{DataError, shortened};
use crate::{Mapping, ReadOptions};

pub(super) const POSITIVE: &[&str] = &["positive", "positives", "pos", "positive_passages"];
const NEGATIVE: &[&str] = &["negative", "negatives", "neg", "negative_passages"];

pub(super) struct Columns {
    query: usize,
    id: Option<usize>,
    /// Without `id`, what identifies a row with lists of positives and negatives.
    list_id: Option<usize>,
    /// Without `grade`, the relevant passages.
    passage: usize,
    passage_id: Option<usize>,
    grade: Option<usize>,
    /// Also those named `negative_1`, `negative_2` and so on.
    negatives: Vec<usize>,
    mapping: Mapping,
}

/// One row, or all rows of a query.
#[derive(Serialize, Deserialize)]
struct Judged {
    id: Option<String>,
    query: String,
    passages: Vec<(Passage, u32)>,
    cells: Vec<Value>,
    lacks_grade: bool,
}

pub(super) fn open(path: &Path, options: &ReadOptions) -> Result<(Annotations, Option<Corpus>), DataError> {
    let (mut input, columns) = Columns::find(path, options)?;
    if columns.id == Some(columns.query) {
        return Err(DataError::options(
            path,
            "rows with the same query are grouped by default; remove --id".to_owned(),
        ));
    }
    let mut used = vec![
        Some(columns.query),
        Some(columns.passage),
        columns.passage_id,
        columns.grade,
    ];
    used.extend(columns.negatives.iter().copied().map(Some));
    let person = input.find(options.person.as_deref().as_slice());
    // These identify rows, not queries.
    used.extend(["id", "record_id"].map(|name| {
        input
            .find(&[name])
            .filter(|at| ![columns.id, person].contains(&Some(*at)))
    }));
    let mut header = input.header(&used);
    let key = input.table.names().get(columns.id.unwrap_or(columns.query));
    let except = columns
        .list_id
        .map_or("", |_| ", unless they have lists of passages");
    header.notes.extend(key.map(|key| {
        format!(
            "rows with the same '{}' are one query{except} (override with --id)",
            shortened(key)
        )
    }));
    let corpus = (!columns.has_candidates()).then(|| Corpus::new(path, options, true));
    if let Some(corpus) = corpus.clone() {
        header.notes.push(
            "the table has no grades or negatives, so each query searches the passages of all rows"
                .to_owned(),
        );
        header.inspect = Some(Box::new(move |findings| {
            corpus
                .measured(|_| {})
                .map(|corpus| findings.corpus = Some(corpus))
        }));
    }
    Ok((
        Annotations {
            header,
            items: grouped(input, &columns, person)?,
        },
        corpus,
    ))
}

/// The distinct passages of a table.
pub(super) fn positives(path: &Path, options: &ReadOptions) -> Result<Stream, DataError> {
    let (input, columns) = Columns::find(path, options)?;
    let mut seen = BTreeSet::new();
    Ok(Box::new(input.flat_map(move |record| {
        match record.and_then(|record| passages(&record, columns.passage)) {
            Ok(passages) => passages
                .into_iter()
                .filter(|passage| seen.insert(digest(&passage.id)))
                .map(Ok)
                .collect(),
            Err(error) => vec![Err(error)],
        }
    })))
}

impl Columns {
    pub(super) fn find(path: &Path, options: &ReadOptions) -> Result<(Input, Self), DataError> {
        let input = Input::open(path, options, QUERY)?;
        let query = input.require(options.text.as_deref(), QUERY)?;
        let passage = input.require(options.text_pair.as_deref(), &[POSITIVE, PASSAGE].concat())?;
        if passage == query {
            return Err(DataError::options(
                path,
                "found no column of passages; select one with --text-pair".to_owned(),
            ));
        }
        let is_negative = |name: &String| {
            NEGATIVE
                .iter()
                .any(|usual| crate::alike(name.trim_end_matches(|c: char| c.is_ascii_digit()), usual))
        };
        // Only the name of their column says that passages without a grade are relevant.
        let is_graded = options.label.is_some() || input.find(POSITIVE) != Some(passage);
        let grade = is_graded
            .then(|| input.require(options.label.as_deref(), GRADE))
            .transpose()
            .map_err(|error| match error {
                DataError::Options { detail, .. } => DataError::options(
                    path,
                    format!("{detail}; if all passages are relevant, name their column 'positive'"),
                ),
                other => other,
            })?;
        let mut columns = Self {
            query,
            list_id: None,
            id: options
                .id
                .as_deref()
                .map(|id| input.require(Some(id), &[]))
                .transpose()?
                .or(input.find(QUERY_ID)),
            passage,
            passage_id: grade.and(input.find(PASSAGE_ID)),
            grade,
            negatives: input
                .table
                .names()
                .iter()
                .zip(0..)
                .filter(|(name, _)| !is_graded && is_negative(name))
                .map(|(_, at)| at)
                .collect(),
            mapping: options.mapping.clone(),
        };
        if columns.id.is_none() && !columns.negatives.is_empty() {
            columns.list_id = input.find(&["record_id", "id"]);
        }
        Ok((input, columns))
    }

    fn has_candidates(&self) -> bool {
        self.grade.is_some() || !self.negatives.is_empty()
    }

    fn judged(&self, record: &Record) -> Result<Judged, DataError> {
        let id = |column: Option<usize>| {
            column
                .map(|at| record.text(at).map(|id| id.trim().to_owned()))
                .transpose()
        };
        let has_lists = || self.negatives.iter().any(|at| record.list(*at).is_ok());
        let mut judged = Judged {
            id: id(self.id.or(self.list_id.filter(|_| has_lists())))?,
            lacks_grade: self.grade.is_some_and(|at| record.is_blank(at)),
            query: record.text(self.query)?,
            passages: Vec::new(),
            cells: record.cells.clone(),
        };
        if judged.lacks_grade {
            return Ok(judged);
        }
        if let Some(at) = self.grade {
            let text = record.text(self.passage)?;
            let passage = Passage {
                id: id(self.passage_id)?.unwrap_or_else(|| digest_id(&text)),
                text,
            };
            judged.passages.push((
                passage,
                grade(&record.word(at), &self.mapping).map_err(|detail| record.error(at, detail))?,
            ));
        } else {
            for (at, grade) in self
                .negatives
                .iter()
                .map(|at| (*at, 0))
                .chain([(self.passage, 1)])
            {
                judged
                    .passages
                    .extend(passages(record, at)?.into_iter().map(|passage| (passage, grade)));
            }
        }
        Ok(judged)
    }
}

/// A cell with one passage, or a list of strings or of objects with `text` and `title`.
fn passages(record: &Record, column: usize) -> Result<Vec<Passage>, DataError> {
    let list = match (record.list(column), record.word(column)) {
        // How pandas writes a list to a CSV file.
        (Err(error), text) if (text.starts_with("['") || text.starts_with("[\"")) && text.ends_with(']') => {
            return Err(error);
        }
        (list, _) => list.or_else(|_| record.text(column).map(|text| vec![text.into()]))?,
    };
    let passage = |value: &Value| {
        let body = value
            .get("text")
            .unwrap_or(value)
            .as_str()
            .ok_or("expected a list of strings")?;
        let title = value.get("title").and_then(Value::as_str).unwrap_or_default();
        let text = bounded("a passage", format!("{title} {body}").trim().to_owned())?;
        Ok(Passage {
            id: digest_id(&text),
            text,
        })
    };
    list.iter()
        .map(passage)
        .collect::<Result<_, String>>()
        .map_err(|detail| record.error(column, detail))
}

/// The queries of a table, wherever their rows are. Two persons who ask the same have separate records.
fn grouped(input: Input, columns: &Columns, person: Option<usize>) -> Result<Items, DataError> {
    let (slice, has_candidates) = (input.find(&["slice"]), columns.has_candidates());
    let are_triplets = !columns.negatives.is_empty();
    let (mut stash, mut groups) = (Stash::new()?, BTreeMap::<u128, (Origin, Slot, Vec<Slot>)>::new());
    for (record, count) in input.zip(1..) {
        let record = record?;
        check_count(&record.origin.path, "rows of passages", count)?;
        let mut row = columns.judged(&record)?;
        let [person, slice] = [person, slice].map(|column| column.map(|at| record.word(at)));
        row.id
            .get_or_insert_with(|| digest_id(&json!([row.query.trim(), person]).to_string()));
        let slot = stash.put(&row)?;
        let group = groups.entry(digest(&json!([row.id, person, slice]).to_string()));
        group
            .and_modify(|(.., others)| others.push(slot))
            .or_insert((record.origin, slot, Vec::new()));
    }
    let mut groups = Vec::from_iter(groups.into_values());
    groups.sort_by_key(|(_, first, _)| *first);
    Ok(Box::new(groups.into_iter().map(
        move |(origin, first, others)| {
            let mut all: Judged = stash.get(first)?;
            for slot in others {
                let mut row: Judged = stash.get(slot)?;
                if row.query.trim() != all.query.trim() {
                    return Err(origin
                        .error("a later row has the same id and another query; give each query its own id"));
                }
                // What differs between the rows describes a passage.
                all.cells
                    .iter_mut()
                    .zip(row.cells)
                    .filter(|(cell, other)| **cell != *other)
                    .for_each(|(cell, _)| *cell = Value::Null);
                all.lacks_grade |= row.lacks_grade;
                // Triplets repeat their positive passage.
                row.passages.retain(|(new, grade)| {
                    !are_triplets
                        || !all
                            .passages
                            .iter()
                            .any(|(old, own)| (&old.id, own) == (&new.id, grade))
                });
                all.passages.extend(row.passages);
                all.check_size(&origin)?;
            }
            all.item(origin, has_candidates)
        },
    )))
}

impl Judged {
    fn check_size(&self, origin: &Origin) -> Result<(), DataError> {
        let fits = self.passages.len() <= CANDIDATES_MAX as usize;
        fits.then_some(()).ok_or_else(|| {
            origin.error(format!(
                "the query has more than {CANDIDATES_MAX} passages; keep fewer, or use a corpus"
            ))
        })
    }

    fn item(self, origin: Origin, has_candidates: bool) -> Result<Item, DataError> {
        self.check_size(&origin)?;
        let (mut grades, mut texts, mut remark) = (Grades::new(), BTreeMap::new(), None);
        for (Passage { id, text }, grade) in self.passages {
            let highest = grades.entry(id.clone()).or_insert(grade);
            *highest = grade.max(*highest);
            match texts.get(&id) {
                Some(earlier) if *earlier != text => {
                    return Err(origin.error(format!(
                        "two passages of the query have the id '{}'; give each its own",
                        shortened(&id)
                    )));
                }
                Some(_) => {
                    remark = Some("queries with a repeated passage, which counts once with its highest grade")
                }
                None => _ = texts.insert(id, text),
            }
        }
        let passages = texts
            .into_iter()
            .filter(|_| has_candidates)
            .map(|(id, text)| Passage { id, text })
            .collect();
        let item = item(origin, self.cells, self.query, grades, passages);
        Ok(Item {
            id: self.id,
            remark: (self
                .lacks_grade
                .then_some("queries with ungraded rows; those rows are left out"))
            .or(item.remark)
            .or(remark),
            ..item
        })
    }
}
