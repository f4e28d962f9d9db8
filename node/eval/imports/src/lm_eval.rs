//! The `samples_*.jsonl` of lm-evaluation-harness: a line for each record, and for each of several filters.
//!
//! Old versions do not name the filter: the n-th line of a record belongs to the n-th filter of the task.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};
use std::fmt;
use std::path::Path;

use fieldmark_eval::Answer;
use serde::de::{self, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use crate::error::ScoresError;
use crate::format::Format;
use crate::json::{self, Mark, Words};
use crate::lines::{self, LineFault};
use crate::metric::{Choice, Wanted};
use crate::run::{FileRuns, Found, Run, kept, narrowed, print};
use crate::totals;

mod question;
mod results;

use question::{Asked, Replies, Written};
use results::Results;

/// Reads one file, which is about one model and one task. `texts` says whether what the model read is kept.
pub(crate) fn read<'o>(
    path: &Path,
    wanted: impl Into<Wanted<'o>>,
    texts: bool,
) -> Result<FileRuns, ScoresError> {
    let wanted = wanted.into();
    // `exact_match,strict-match` names a filter too, as in lm-eval's own results.
    let (metric, filter) = match wanted.metric.and_then(|metric| metric.split_once(',')) {
        Some((metric, filter)) => (Some(metric), Some(filter.to_owned())),
        None => (wanted.metric, None),
    };
    let mut reading = Reading {
        path,
        texts,
        asked: metric.unwrap_or_default(),
        choice: Choice::new(Wanted { metric, ..wanted }),
        wanted,
        seen: (wanted.is_raw && filter.is_none()).then(HashSet::new),
        filter,
        other_filters: Vec::new(),
        results: Results::beside(path, &FileName::of(path)),
        lines_by_id: HashMap::new(),
        found: Vec::new(),
        failed: 0,
    };
    let torn = lines::each_object(path, Format::LmEval, |line| reading.take(line))?;
    reading.end(torn)
}

struct Reading<'p> {
    path: &'p Path,
    texts: bool,
    asked: &'p str,
    choice: Choice<'p>,
    wanted: Wanted<'p>,
    filter: Option<String>,
    /// The records so far, if all of them must start with the same filter.
    seen: Option<HashSet<String>>,
    other_filters: Vec<String>,
    results: Results<'p>,
    /// How many lines without a filter each record has had.
    lines_by_id: HashMap<String, usize>,
    found: Vec<Found>,
    failed: usize,
}

impl Reading<'_> {
    fn take(&mut self, line: &[u8]) -> Result<(), LineFault> {
        let own_id = self.wanted.is_raw.then(|| own_id(line, self.wanted.id)).flatten();
        let mut line: Line<'_> = json::line(line)?;
        if line.filter.is_empty() {
            let count = self.lines_by_id.entry(line.id.to_string()).or_default();
            let name = self.results.filter(*count).map(str::to_owned);
            *count += 1;
            line.filter = name.unwrap_or_else(|| count.to_string()).into();
        }
        let filter = self.filter.get_or_insert_with(|| line.filter.to_string());
        let is_first = self
            .seen
            .as_mut()
            .is_some_and(|seen| seen.insert(line.id.to_string()));
        if **filter != *line.filter {
            if is_first {
                let problem = format!(
                    "some records start with the filter `{filter}`, others with `{}`",
                    line.filter
                );
                return Err(ScoresError::ambiguous(
                    self.path,
                    problem,
                    "select one with `--metric METRIC,FILTER`",
                )
                .into());
            }
            if !self.other_filters.iter().any(|other| **other == *line.filter) {
                self.other_filters.push(line.filter.into_owned());
            }
            return Ok(());
        }
        let scores = || line.marks.iter().filter(|(_, mark)| is_score(mark));
        let Some(metric) = self.choice.of(self.path, scores().map(|(name, _)| &**name))? else {
            return Ok(());
        };
        let score = scores().find(|(name, _)| name == metric);
        let score = score.and_then(|(_, mark)| mark.score());
        self.failed += usize::from(score.is_none());
        let normalised = metric.starts_with("acc_norm") || metric.starts_with("acc_bytes");
        let read = line
            .asked
            .read(line.written, line.replies, line.target, normalised);
        self.found.push(Found {
            id: line.id.into(),
            view: None,
            stated: score,
            own_id,
            person: None,
            weight: None,
            site: None,
            cells: Box::default(),
            print: (!line.hash.is_empty()).then(|| print(&*line.hash)),
            text: self.texts.then(|| kept(&line.asked.text())).flatten(),
            truth: self.texts.then(|| kept(&read.truth)).flatten(),
            answer: Answer {
                score: score.map_or(0.0, narrowed),
                text: kept(&read.answer),
                read: read.found.and_then(|found| kept(&found)),
                is_unread: read.is_unread || score.is_none(),
                ..Answer::default()
            },
        });
        Ok(())
    }

    fn end(self, torn: Option<String>) -> Result<FileRuns, ScoresError> {
        let filter = self.filter.unwrap_or_default();
        if self.found.is_empty() {
            return Err(if self.other_filters.is_empty() {
                ScoresError::NoScores {
                    path: self.path.to_owned(),
                    reason: ": its metrics, such as perplexity, are computed over the whole dataset"
                        .to_owned(),
                }
            } else {
                ScoresError::UnknownMetric {
                    path: self.path.to_owned(),
                    asked: format!("{},{filter}", self.asked),
                    known: self
                        .other_filters
                        .iter()
                        .map(|filter| format!("{},{filter}", self.asked))
                        .collect(),
                }
            });
        }
        let mut notes: Vec<String> = self.choice.note().into_iter().chain(torn).collect();
        let mut others = self.choice.usable();
        let metric = self.choice.chosen.unwrap_or_default();
        if !self.wanted.is_raw && self.results.is_lower_better(&metric) {
            others.retain(|other| !self.results.is_lower_better(other));
            let path = self.path.to_owned();
            return Err(ScoresError::LowerIsBetter { path, metric, others });
        }
        if let Some(other) = self.other_filters.first() {
            notes.push(format!(
                "Responses are parsed with the filter `{filter}`. Use `{}` to select another.",
                fieldmark_results::advised("--metric", format!("{metric},{other}"))
            ));
        }
        let name = FileName::of(self.path);
        let run = Run {
            file: self.path.to_owned(),
            model: model(self.path, &name, &self.results),
            task: name.task.to_owned(),
            metric,
            made: name.date.to_owned(),
            answers: self.found,
            failed: self.failed,
            ..Run::default()
        };
        notes.extend(totals::count(
            self.path,
            run.answers.len(),
            self.results.records(),
        ));
        let stated = self.results.score(&run.metric, &filter);
        notes.extend(totals::score(&run, totals::run_mean(&run), stated));
        Ok(FileRuns {
            runs: vec![run],
            notes,
        })
    }
}

/// The id in the `doc` of a line, which is the record as the dataset has it.
fn own_id(line: &[u8], stated: Option<&str>) -> Option<Box<str>> {
    #[derive(Deserialize)]
    struct Sample {
        doc: serde_json::Map<String, serde_json::Value>,
    }
    crate::raw::id_in(&json::line::<Sample>(line).ok()?.doc, stated)
}

/// Lists and texts in place of a number are parts of a metric over all records.
fn is_score(mark: &Mark<'_>) -> bool {
    matches!(mark, Mark::Number(_) | Mark::Nothing)
}

/// The task that a file's name tells; files with the same one have the same texts.
pub(crate) fn task(path: &Path) -> &str {
    FileName::of(path).task
}

/// The parts of `samples_TASK_DATE.jsonl`; both empty where it has another name.
#[derive(Debug, Default, PartialEq)]
struct FileName<'a> {
    task: &'a str,
    date: &'a str,
}

impl<'a> FileName<'a> {
    fn of(path: &'a Path) -> Self {
        let stem = path
            .file_stem()
            .and_then(|stem| stem.to_str())
            .unwrap_or_default();
        let parts = stem
            .strip_prefix("samples_")
            .and_then(|rest| rest.rsplit_once('_'));
        match parts {
            Some((task, date)) if date.starts_with(|c: char| c.is_ascii_digit()) && date.contains('T') => {
                Self { task, date }
            }
            _ => Self::default(),
        }
    }
}

/// The model's name: from the results beside the file, or else its folder, or else its own name.
fn model(path: &Path, name: &FileName<'_>, results: &Results<'_>) -> String {
    let stem = path.file_stem().unwrap_or_default().to_string_lossy();
    if name.date.is_empty() {
        return stem.into_owned();
    }
    let named = results.model().map(str::to_owned);
    let folder = || {
        let folder = path.parent()?.file_name()?.to_str()?;
        Some(folder.replace("__", "/"))
    };
    named.or_else(folder).unwrap_or_else(|| stem.into_owned())
}

/// What is needed of a line.
#[derive(Default)]
struct Line<'a> {
    id: Cow<'a, str>,
    hash: Cow<'a, str>,
    filter: Cow<'a, str>,
    target: Cow<'a, str>,
    asked: Asked<'a>,
    written: Written<'a>,
    replies: Replies<'a>,
    marks: Vec<(Cow<'a, str>, Mark<'a>)>,
}

impl<'de: 'a, 'a> Deserialize<'de> for Line<'a> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_map(LineVisitor)
    }
}

struct LineVisitor;

impl<'de> Visitor<'de> for LineVisitor {
    type Value = Line<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a sample")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Self::Value, A::Error> {
        let mut line = Line::default();
        while let Some(Words(name)) = fields.next_key()? {
            match &*name {
                "doc_id" => line.id = fields.next_value::<Words<'_>>()?.0,
                "doc_hash" => line.hash = fields.next_value::<Words<'_>>()?.0,
                "filter" => line.filter = fields.next_value::<Words<'_>>()?.0,
                "target" => line.target = fields.next_value::<Words<'_>>()?.0,
                "arguments" => line.asked = fields.next_value()?,
                "filtered_resps" => line.replies = fields.next_value()?,
                "resps" => line.written = fields.next_value()?,
                "doc" | "metrics" | "prompt_hash" | "target_hash" => {
                    fields.next_value::<IgnoredAny>()?;
                }
                _ => line.marks.push((name, fields.next_value()?)),
            }
        }
        if line.id.is_empty() {
            return Err(de::Error::missing_field("doc_id"));
        }
        Ok(line)
    }
}

/// Elements of a list without a `Vec` of their own.
fn each_element<'de, A: SeqAccess<'de>, T: Deserialize<'de>>(
    parts: &mut A,
    mut take: impl FnMut(T),
) -> Result<(), A::Error> {
    while let Some(part) = parts.next_element()? {
        take(part);
    }
    Ok(())
}

#[cfg(test)]
mod tests;
