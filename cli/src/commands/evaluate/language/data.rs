//! The records that language models are asked about, and the task.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use fieldmark_node_data::predicate::Predicate;
use fieldmark_node_data::{ReadOptions, SliceRule, TargetKind, is_gap, raw_table};
use fieldmark_prompts::{Question, Record, Stated, Task};
use serde_json::Value;

use crate::args::{Evaluate, Global};
use crate::commands::datasets::reading;
use crate::commands::evaluate::data::added;
use crate::failure::{Exit, Failure};

/// Names of the column that names records.
const IDS: [&str; 5] = ["record_id", "id", "sample_id", "doc_id", "question_id"];

/// Why records are left out, and which.
type Reason<'a> = (&'a str, &'a dyn Fn(&Record) -> bool);

/// Records with what is asked about them.
pub(super) struct Data {
    /// As the user wrote it.
    pub(super) name: String,
    pub(super) task: Task,
    /// Those with the same id follow one another.
    pub(super) records: Vec<Record>,
    slices: Vec<(String, Predicate)>,
    pub(super) notes: Vec<String>,
}

impl Data {
    pub(super) fn read(global: &Global, args: &Evaluate) -> anyhow::Result<Self> {
        let loaded = args.language.task.as_deref().map(Task::read).transpose()?;
        let (own, task, mut notes) = match loaded {
            Some(loaded) => (loaded.records, Some(loaded.task), loaded.notes),
            None => (None, None, Vec::new()),
        };
        let options = reading::options(&args.reading)?;
        refuse_others(&options)?;
        let (name, columns, records) = match (&args.dataset, own) {
            (Some(name), _) => {
                let (columns, records, told) = records(global, name, &options)?;
                notes.extend(told);
                (name.clone(), columns, records)
            }
            (None, Some(records)) => {
                let file = args
                    .language
                    .task
                    .as_deref()
                    .and_then(Path::file_name)
                    .unwrap_or_default();
                (file.to_string_lossy().into_owned(), Vec::new(), records)
            }
            (None, None) => {
                return Err(
                    Failure::usage("the task includes no records; specify a table with --dataset").into(),
                );
            }
        };
        let (task, records) = match task {
            Some(task) => (task, records),
            None => inferred(&columns, records, &options, &mut notes)?,
        };
        let records = some(records, args.language.limit, &mut notes);
        let slices = slices(&options, &records)?;
        let mut data = Self {
            name,
            task,
            records,
            slices,
            notes,
        };
        data.leave_out();
        if data.records.is_empty() {
            return Err(Failure::new(
                Exit::Failed,
                "invalid",
                format!(
                    "{}: no records left to evaluate; {}",
                    data.name,
                    data.notes.join("; ")
                ),
            )
            .into());
        }
        Ok(data)
    }

    /// Leaves out what cannot be scored, and puts the rows of a record together.
    fn leave_out(&mut self) {
        let task = &self.task;
        let needs_truth = task.answer_column().is_some();
        let reasons: [Reason<'_>; 3] = [
            ("are missing a prompt field", &|record| !task.is_complete(record)),
            ("have no ground truth", &|record| {
                needs_truth && task.truth(record).is_none()
            }),
            ("are the task's few-shot examples", &|record| {
                task.is_example(record)
            }),
        ];
        for (why, is_left_out) in reasons {
            let before = self.records.len();
            self.records.retain(|record| !is_left_out(record));
            let count = before - self.records.len();
            if count > 0 {
                self.notes
                    .push(format!("{count} of {before} records {why} and were skipped"));
            }
        }
        let mut first = std::collections::HashMap::new();
        for record in &self.records {
            let next = first.len();
            first.entry(record.id.clone()).or_insert(next);
        }
        if first.len() < self.records.len() {
            self.records.sort_by_key(|record| first.get(&record.id).copied());
        }
    }

    /// What is asked about every record, each as often as it is repeated.
    pub(super) fn questions(&self, repeat: u32) -> anyhow::Result<Vec<Question>> {
        let each = self
            .records
            .iter()
            .flat_map(|record| (0..repeat).map(move |time| (record, time)));
        Ok(each
            .map(|(record, time)| self.task.question(record, time))
            .collect::<Result<_, _>>()?)
    }

    pub(super) fn slice_names(&self) -> Vec<String> {
        self.slices.iter().map(|(name, _)| name.clone()).collect()
    }

    /// By slice whether a record is in it.
    pub(super) fn slices_of(&self, record: &Record) -> Vec<bool> {
        let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let cells: BTreeMap<&str, String> = record
            .fields
            .iter()
            .filter(|_| !self.slices.is_empty())
            .map(|(name, value)| (name.as_str(), text(value)))
            .collect();
        let cell = |name: &str| cells.get(name).map(String::as_str);
        self.slices
            .iter()
            .map(|(_, condition)| condition.holds(cell))
            .collect()
    }
}

/// So many records, evenly spread: files are often sorted.
fn some(records: Vec<Record>, limit: Option<u32>, notes: &mut Vec<String>) -> Vec<Record> {
    let (all, limit) = (records.len(), limit.map_or(usize::MAX, |limit| limit as usize));
    if all <= limit {
        return records;
    }
    notes.push(format!("evaluating {limit} of {all} records, evenly spaced"));
    let is_taken = |at: usize| at * limit / all != (at + 1) * limit / all;
    records
        .into_iter()
        .enumerate()
        .filter(|(at, _)| is_taken(*at))
        .map(|(_, record)| record)
        .collect()
}

/// Conditions on columns, which must be there.
fn slices(options: &ReadOptions, records: &[Record]) -> Result<Vec<(String, Predicate)>, Failure> {
    let slice = |rule: &SliceRule| {
        let wrong =
            |detail: String| Failure::usage(format!("--slice '{}={}': {detail}", rule.slice, rule.condition));
        let condition = Predicate::parse(&rule.condition).map_err(|error| wrong(error.to_string()))?;
        let is_missing = |name: &&str| !records.iter().any(|record| record.fields.contains_key(*name));
        if let Some(name) = condition.names().into_iter().find(is_missing) {
            return Err(wrong(format!("column '{name}' not found")));
        }
        Ok((rule.slice.clone(), condition))
    };
    options.slices.iter().map(slice).collect()
}

/// Options that say how pictures and numbers are read mean nothing here.
fn refuse_others(options: &ReadOptions) -> Result<(), Failure> {
    let others = [
        ("--range", options.range.is_some()),
        ("--fill", options.fill.is_some()),
        ("--size", options.image.width.is_some()),
        ("--channels", options.image.channels.is_some()),
        ("--severity-of", !options.corruptions.is_empty()),
        ("--target", options.target != TargetKind::Class),
        ("--labels", !options.labels.is_empty()),
        ("--attributes", !options.attributes.is_empty()),
        ("--base", options.base.is_some()),
    ];
    match others.iter().find(|(_, is_stated)| *is_stated) {
        Some((option, _)) => Err(Failure::usage(format!(
            "{option} does not apply to language models; use --task to define the prompt"
        ))),
        None => Ok(()),
    }
}

type Records = (Vec<String>, Vec<Record>, Vec<String>);

/// The rows of a dataset that was added, or of any table.
fn records(global: &Global, name: &str, stated: &ReadOptions) -> anyhow::Result<Records> {
    let (path, options) = match added(global, name)? {
        Some(dataset) => {
            let known = ReadOptions::of_note(&dataset.reading)?;
            (
                PathBuf::from(dataset.path),
                ReadOptions {
                    label: known.label,
                    text: known.text,
                    id: known.id,
                    encoding: known.encoding,
                    ..stated.clone()
                },
            )
        }
        None => (crate::commands::absolute(Path::new(name))?, stated.clone()),
    };
    let table = raw_table(&path, &options)?;
    let is_id = |column: &&String| match &options.id {
        Some(id) => fieldmark_node_data::alike(column, id),
        None => IDS.iter().any(|usual| fieldmark_node_data::alike(column, usual)),
    };
    let id = table.names.iter().position(|column| is_id(&column));
    let record = |(at, row): (usize, Vec<Value>)| {
        let named = id.and_then(|id| match row.get(id)? {
            Value::Null => None,
            Value::String(text) => Some(text.clone()),
            other => Some(other.to_string()),
        });
        let fields = table
            .names
            .iter()
            .cloned()
            .zip(row)
            .filter(|(_, value)| !value.is_null());
        Record {
            id: named.unwrap_or_else(|| (at + 1).to_string()),
            fields: fields.collect(),
        }
    };
    let records = table.rows.into_iter().enumerate().map(record).collect();
    Ok((table.names, records, table.notes))
}

/// The task that follows from the data. Words such as `NA` are no labels.
fn inferred(
    columns: &[String],
    mut records: Vec<Record>,
    options: &ReadOptions,
    notes: &mut Vec<String>,
) -> anyhow::Result<(Task, Vec<Record>)> {
    let column = |stated: &Option<String>| {
        let stated = stated.as_ref()?;
        let alike = columns
            .iter()
            .find(|column| fieldmark_node_data::alike(column, stated));
        Some(alike.unwrap_or(stated).clone())
    };
    let stated = Stated {
        label: column(&options.label),
        text: column(&options.text),
        text_pair: column(&options.text_pair),
    };
    let (mut task, mut told) = Task::infer(columns, &records, &stated)?;
    let gaps: Vec<&String> = task.label_names().iter().filter(|label| is_gap(label)).collect();
    // Beside a single other label, such as +, a word like - is a label.
    if let Some(answer) = task
        .answer_column()
        .filter(|_| !gaps.is_empty() && task.label_names().len() > gaps.len() + 1)
    {
        notes.push(format!(
            "treating '{}' in '{answer}' as a missing label",
            gaps.iter()
                .map(|gap| gap.as_str())
                .collect::<Vec<_>>()
                .join("', '")
        ));
        for record in &mut records {
            if record
                .fields
                .get(answer)
                .and_then(Value::as_str)
                .is_some_and(is_gap)
            {
                record.fields.remove(answer);
            }
        }
        (task, told) = Task::infer(columns, &records, &stated)?;
    }
    notes.append(&mut told);
    Ok((task, records))
}
