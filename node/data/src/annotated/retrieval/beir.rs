//! The directories of BEIR, MTEB and MS MARCO: `corpus` or `collection`, `queries`, and the judgements in `qrels`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use super::{Corpus, GRADE, Grades, PASSAGE_ID, QUERY, QUERY_ID, grade, item};
use crate::annotated::input::{Input, Listed, Origin, Record, entries, fields, lines, split, start};
use crate::annotated::{Annotations, Findings, Item, check_count};
use crate::content::extension;
use crate::error::{DataError, shortened};
use crate::folder::{SETS, set_of};
use crate::{Mapping, ReadOptions, is_json};

/// The grades of each query.
type Judgements = BTreeMap<String, Grades>;

pub(super) struct Files {
    pub(super) corpus: PathBuf,
    queries: PathBuf,
    /// A file, or a directory with one for each split.
    qrels: PathBuf,
}

impl Files {
    /// The path is the directory, or one file of judgements.
    pub(super) fn find(path: &Path) -> Option<Self> {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let root = match path.parent().filter(|_| path.is_file()) {
            Some(parent) if parent.ends_with("qrels") => parent.parent()?,
            Some(parent) if name.starts_with("qrels.") => parent,
            _ => path,
        };
        let names = entries(&Path::new(".").join(root));
        // MS MARCO has its splits in the names: `qrels.dev.small.tsv` belongs to `queries.dev.small.tsv`.
        let member = |stem: &str, preferred: &str| {
            let is_it = |name: &&String| name.split('.').next() == Some(stem) && !name.contains(".tar");
            let rank = |name: &&String| {
                let (own, set) = (suffix(name), set_of(suffix(name)));
                let order = set.and_then(|set| SETS.iter().position(|known| *known == set));
                (
                    own != preferred,
                    set != set_of(preferred),
                    order,
                    !is_json(name.as_ref()),
                )
            };
            names
                .iter()
                .filter(is_it)
                .min_by_key(rank)
                .map(|name| root.join(name))
        };
        let qrels = (root != path)
            .then(|| path.to_owned())
            .or_else(|| member("qrels", ""))
            .or_else(|| member("data", ""))?;
        let split = qrels
            .file_name()?
            .to_str()
            .filter(|name| name.starts_with("qrels."));
        Some(Self {
            corpus: member("corpus", "").or_else(|| member("collection", ""))?,
            queries: member("queries", split.map_or("", suffix))?,
            qrels,
        })
    }

    pub(super) fn open(self, options: &ReadOptions) -> Result<(Annotations, Option<Corpus>), DataError> {
        let usual = [&["text"], QUERY].concat();
        let mut input = texts(&self.queries, options, &usual)?;
        let (ids, text) = (
            input.require(options.id.as_deref(), &[&["_id"], QUERY_ID].concat())?,
            input.require(options.text.as_deref(), &usual)?,
        );
        let mut header = input.header(&[Some(text)]);
        let plain = plain(options);
        let mut qrels = Qrels {
            judgements: Judgements::new(),
            count: 0,
            mapping: &options.mapping,
        };
        for file in self.qrels_files(&mut header.notes)? {
            qrels.read(&file, &plain, options.label.as_deref())?;
            header
                .notes
                .push(format!("relevance judgements: {}", file.display()));
            header.others.push(file);
        }
        let candidates = ["top_ranked", "top1000.dev", "top1000.dev.tsv"].into_iter();
        let candidates = candidates.filter(|name| self.queries.with_file_name(name).exists());
        header
            .notes
            .extend(candidates.map(|name| format!("{name} is not read: queries search the whole corpus")));
        header.notes.extend(
            input
                .find(&["excluded_ids"])
                .map(|_| "excluded_ids is not applied: queries search the whole corpus".to_owned()),
        );
        let (judgements, corpus) = (
            Rc::new(qrels.judgements),
            Corpus::new(&self.corpus, &plain, false),
        );
        header.others.push(self.corpus);
        let (judged, searched, options) = (Rc::clone(&judgements), corpus.clone(), options.clone());
        header.inspect = Some(Box::new(move |findings| {
            let queries = texts(&self.queries, &options, &usual)?
                .map_while(Result::ok)
                .map(|record| record.word(ids));
            inspect(&judged, queries, searched, findings)
        }));
        let query = move |record: Record| {
            let (id, text) = (record.word(ids), record.text(text));
            let grades = judgements.get(&id).cloned().unwrap_or_default();
            let text = if grades.is_empty() { String::new() } else { text? };
            Ok(Item {
                id: Some(id),
                ..item(record.origin, record.cells, text, grades, Vec::new())
            })
        };
        Ok((
            Annotations {
                header,
                items: Box::new(input.map(move |record| query(record?))),
            },
            Some(corpus),
        ))
    }

    /// The file of one split, or its Parquet shards.
    fn qrels_files(&self, notes: &mut Vec<String>) -> Result<Vec<PathBuf>, DataError> {
        if !self.qrels.is_dir() {
            return Ok(vec![self.qrels.clone()]);
        }
        let mut files = split(&self.qrels, &entries(&self.qrels), notes);
        // MTEB has the same judgements in two formats.
        files.dedup_by(|one, other| one.file_stem() == other.file_stem());
        if files.is_empty() || files.len() > 1 && files.iter().any(|file| extension(file) != "parquet") {
            return Err(DataError::options(
                &self.qrels,
                format!(
                    "expected one file of judgements such as test.tsv, found {}; pass the path of the one to read",
                    files.len()
                ),
            ));
        }
        Ok(files)
    }
}

/// What stands between the first and the last dot of a name, without `.gz`: the `dev.small` of `qrels.dev.small.tsv`.
fn suffix(name: &str) -> &str {
    let rest = name
        .trim_end_matches(".gz")
        .split_once('.')
        .map_or("", |(_, rest)| rest);
    rest.rsplit_once('.').map_or("", |(suffix, _)| suffix)
}

/// Opens queries or passages: a table, or MS MARCO's lines of an id and a text, without a header or quoting.
pub(super) fn texts(path: &Path, options: &ReadOptions, usual: &[&str]) -> Result<Input, DataError> {
    let start = if extension(path) == "tsv" {
        start(path)
    } else {
        String::new()
    };
    match Vec::from_iter(start.lines().next().unwrap_or_default().split('\t')).as_slice() {
        [id, text]
            if id.contains(|c: char| c.is_ascii_digit())
                || text.contains(' ') && !id.to_lowercase().ends_with("id") =>
        {
            Input::listed(path, Listed::unquoted(path, Some(&["_id", "text"]))?, options)
        }
        _ => Input::open(path, options, usual),
    }
}

/// The options for the corpus and the judgements: those about columns refer to the queries.
pub(super) fn plain(options: &ReadOptions) -> ReadOptions {
    ReadOptions {
        encoding: options.known_encoding(),
        ..ReadOptions::default()
    }
}

struct Qrels<'m> {
    judgements: Judgements,
    count: usize,
    mapping: &'m Mapping,
}

impl Qrels<'_> {
    /// Reads a table with a header, or lines of `query passage grade` or TREC's `query 0 passage grade`.
    fn read(&mut self, path: &Path, options: &ReadOptions, label: Option<&str>) -> Result<(), DataError> {
        let has_header = || {
            start(path)
                .lines()
                .next()
                .and_then(|line| fields(line.trim()).pop())
                .is_some_and(|last| {
                    grade(last, self.mapping).is_err() && last.starts_with(char::is_alphabetic)
                })
        };
        if is_json(path) || ["parquet", "csv"].contains(&extension(path).as_str()) || has_header() {
            let input = Input::open(path, options, QUERY_ID)?;
            let (query, passage, grade) = (
                input.require(None, QUERY_ID)?,
                input.require(None, PASSAGE_ID)?,
                input.require(label, GRADE)?,
            );
            for record in input {
                let record = record?;
                self.add(
                    &record.origin,
                    record.text(query)?.trim(),
                    record.text(passage)?.trim(),
                    &record.word(grade),
                )?;
            }
            return Ok(());
        }
        for line in lines(path)? {
            let (origin, line) = line?;
            match fields(&line).as_slice() {
                [] => {}
                [query, passage, grade] | [query, _, passage, grade] => {
                    self.add(&origin, query, passage, grade)?
                }
                _ => {
                    return Err(
                        origin.error("expected a query id, a passage id and a grade, separated by tabs")
                    );
                }
            }
        }
        Ok(())
    }

    fn add(&mut self, origin: &Origin, query: &str, passage: &str, written: &str) -> Result<(), DataError> {
        let grade = grade(written, self.mapping).map_err(|detail| origin.error(detail))?;
        let earlier = self
            .judgements
            .entry(query.to_owned())
            .or_default()
            .insert(passage.to_owned(), grade);
        if let Some(earlier) = earlier.filter(|earlier| *earlier != grade) {
            return Err(origin.error(format!(
                "passage '{}' already has the grade {earlier} for this query; remove one of the judgements",
                shortened(passage)
            )));
        }
        self.count += 1;
        check_count(&origin.path, "judgements", self.count)
    }
}

/// Checks the corpus, and names the ids in the judgements that refer to nothing.
fn inspect(
    judgements: &Judgements,
    queries: impl Iterator<Item = String>,
    corpus: Corpus,
    findings: &mut Findings,
) -> Result<(), DataError> {
    let mut unknown_queries = BTreeSet::from_iter(judgements.keys().map(String::as_str));
    queries.for_each(|id| _ = unknown_queries.remove(id.as_str()));
    let mut unknown = BTreeSet::from_iter(judgements.values().flat_map(Grades::keys).map(String::as_str));
    let judged = unknown.len();
    let mut namesakes = BTreeSet::new();
    let corpus = corpus.measured(|id| {
        unknown.remove(id);
        let query = judgements
            .get_key_value(id)
            .filter(|(_, grades)| !grades.contains_key(id));
        namesakes.extend(query.map(|(id, _)| id.as_str()));
    })?;
    if unknown.len() == judged {
        return Err(DataError::options(
            &corpus.path,
            "the corpus has none of the judged passages; use the same ids as in qrels".to_owned(),
        ));
    }
    for (what, ids) in [
        (
            "judged queries that are not among the queries, which are left out",
            unknown_queries,
        ),
        (
            "judged passages that are not in the corpus, which count as not retrieved",
            unknown,
        ),
        (
            "queries with the id of a passage, which stays in their ranking although BEIR would remove it",
            namesakes,
        ),
    ] {
        findings.notes.extend(
            ids.first()
                .map(|first| format!("{what}: {} (first: '{}')", ids.len(), shortened(first))),
        );
    }
    findings.corpus = Some(corpus);
    Ok(())
}
