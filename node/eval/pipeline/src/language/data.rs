//! The records that language models are asked about, and the task.

use std::collections::BTreeMap;
use std::path::PathBuf;

use fieldmark_eval::{Samples, Scored};
use fieldmark_node_data::predicate::Predicate;
use fieldmark_node_data::{
    PersonKey, RawTable, ReadOptions, RowSource, SliceRule, TableFile, TargetKind, is_gap, may_be_weights,
    named_person,
};
use fieldmark_prompts::{Question, Record, Stated, Task, chat};
use fieldmark_protocol::PersonId;
use fieldmark_results::{AnalysisWarning, CommandError, Sample, Warning};
use serde_json::Value;

use crate::Fact;
use crate::evaluate::Request;
use crate::host::{Host, invalid};
use crate::reading::Selection;

const NO_RECORDS: &str = "the task includes no records; specify a table with --dataset";

/// Why records are left out, and which.
type Reason = (&'static str, fn(&Task, &Record) -> bool);

/// Records, and the tasks that make prompts of them.
pub(crate) struct Data {
    /// As the user wrote it.
    pub(crate) name: String,
    /// The first task. All have the same metric and targets.
    pub(crate) task: Task,
    /// All tasks, each with the name of its prompt.
    pub(crate) prompts: Vec<(String, Task)>,
    /// Those with the same id follow one another.
    pub(crate) records: Vec<Record>,
    /// The index of each record in the table, and the number of rows there.
    pub(crate) rows: Vec<usize>,
    pub(crate) table_rows: usize,
    slices: Vec<(String, Predicate)>,
    /// By record; empty without a person column.
    persons: Vec<Option<PersonId>>,
    pub(crate) sample: Sample,
}

impl Data {
    pub(crate) fn read(host: &dyn Host, request: &Request) -> anyhow::Result<Self> {
        let (options, files) = (&request.reading, &request.prompting.tasks);
        let mut notes = Vec::new();
        let (mut prompts, own) = read_tasks(files, request.dataset.is_none(), &mut notes)?;
        refuse_others(options)?;
        let (name, mut columns, mut records) = match (&request.dataset, own) {
            (Some(name), _) => {
                let (columns, records, told) = records(host, name, options, files.is_empty())?;
                notes.extend(told);
                (name.clone(), columns, records)
            }
            (None, Some(records)) => {
                let file = files.first().and_then(|path| path.file_name());
                let name = file.unwrap_or_default().display().to_string();
                (name, Vec::new(), records)
            }
            (None, None) => return Err(CommandError::usage(NO_RECORDS).into()),
        };
        let registered = (request.dataset.as_deref()).map_or(Ok(None), |name| host.dataset(name))?;
        let stored = registered.as_ref().map(|known| &known.options);
        let person = roles(request, stored, (&name, &columns), &prompts)?;
        let is_found = options.person.is_none() && stored.is_none();
        notes.extend(person.as_deref().filter(|_| is_found).map(crate::units::note));
        let person = person_column(person, &mut columns, &records)?;
        let mut known = registered.map(|dataset| dataset.sample).unwrap_or_default();
        notes.append(&mut known.notes);
        let mut warnings = std::mem::take(&mut known.warnings);
        let tasks = prompts.iter_mut();
        notes.extend(tasks.filter_map(|(_, task)| task.resolve_targets(&records)));
        let task = match prompts.first() {
            Some((_, task)) => task.clone(),
            None => {
                columns.retain(|column| column != chat::NAME && column != RowSource::SLICE);
                let task = inferred(&columns, &mut records, request, &mut notes)?
                    .replaying_chats(request.replays_chats);
                prompts.push((String::new(), task.clone()));
                task
            }
        };
        let (table_rows, selection) = (records.len(), Selection::limited(request.limit, records.len()));
        notes.extend(selection.note());
        let slices = slices(options, &records)?;
        let rows = records
            .into_iter()
            .enumerate()
            .filter(|(at, _)| selection.contains(*at));
        let (rows, records): (Vec<usize>, Vec<Record>) =
            usable(&prompts, rows.collect(), &mut notes).into_iter().unzip();
        if records.is_empty() {
            let notes = notes.join("; ");
            return Err(invalid(format!("{name}: no records left to evaluate; {notes}")).into());
        }
        check_comparable(&prompts, &records)?;
        warnings.extend(prompts.iter().find_map(|(_, task)| unsent_tools(task, &records)));
        Ok(Self {
            persons: (person.as_ref()).map_or_else(Vec::new, |column| persons(column, &records)),
            name,
            task,
            prompts,
            records,
            rows,
            table_rows,
            slices,
            sample: Sample {
                person_column: person,
                notes,
                warnings,
                ..known
            },
        })
    }

    /// The model that judges responses or grades rubrics, if the tasks need one.
    pub(crate) fn judge(&self, request: &Request) -> Result<Option<String>, CommandError> {
        let (stated, tasks) = (request.prompting.judge.as_deref(), || {
            self.prompts.iter().map(|(_, task)| task)
        });
        let has_rubrics = tasks().any(|task| self.records.iter().any(|record| task.needs_grader(record)));
        if stated.is_some() && !has_rubrics {
            return Err(CommandError::usage(
                "--judge applies only to llm-rubric assertions; in a task.toml, set judge = \"MODEL\" instead",
            ));
        }
        if self.task.judge().is_some() && self.prompts.len() > 1 && request.models.len() > 1 {
            return Err(CommandError::usage(
                "a judge compares models under one prompt, or grades one model under several; pass one model or one task",
            ));
        }
        let mut judges: Vec<&str> = match has_rubrics {
            true => tasks().filter_map(|task| stated.or(task.grader())).collect(),
            false => tasks().filter_map(|task| Some(task.judge()?.model())).collect(),
        };
        judges.dedup();
        match judges.as_slice() {
            [] if has_rubrics => Err(CommandError::usage(
                "the task has llm-rubric assertions, which need a model to grade them; name one with --judge MODEL",
            )),
            [] => Ok(None),
            [judge] => Ok(Some((*judge).to_owned())),
            several => Err(CommandError::usage(format!(
                "the tasks name different judges ({}); use one",
                several.join(", ")
            ))),
        }
    }

    /// The prompts of a task for every record, each as often as it is repeated.
    pub(super) fn questions(&self, task: &Task, repeat: u32) -> anyhow::Result<Vec<Question>> {
        let each = self
            .records
            .iter()
            .flat_map(|record| (0..repeat).map(move |time| (record, time)));
        Ok(each
            .map(|(record, time)| task.question(record, time))
            .collect::<Result<_, _>>()?)
    }

    /// The records, without results.
    pub(crate) fn samples(&self) -> Samples {
        let row = |(at, record): (usize, &Record)| Scored {
            id: record.id.clone(),
            person: self.persons.get(at).copied().flatten(),
            text: Some(self.task.text(record).into()),
            truth: self.task.truth(record).map(Into::into),
            slices: self.slices_of(record),
            ..Scored::default()
        };
        Samples {
            models: Vec::new(),
            metric: self.task.metric().to_owned(),
            slices: self.slice_names(),
            records: self.records.iter().enumerate().map(row).collect(),
            sample: self.sample.clone(),
            ..Samples::default()
        }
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

/// Tasks, each with the name of its prompt.
type Prompts = Vec<(String, Task)>;

/// The tasks in these files, and if `needs_records` the records that they bring.
fn read_tasks(
    files: &[PathBuf],
    needs_records: bool,
    notes: &mut Vec<String>,
) -> anyhow::Result<(Prompts, Option<Vec<Record>>)> {
    let (mut prompts, mut records) = (Prompts::new(), None);
    for path in files {
        let loaded = Task::read(path)?;
        let has_twin = files
            .iter()
            .filter(|other| other.file_stem() == path.file_stem())
            .count()
            > 1;
        let file = path
            .file_stem()
            .filter(|_| !has_twin)
            .unwrap_or(path.as_os_str())
            .to_string_lossy();
        if files.iter().filter(|other| *other == path).count() > 1 {
            return Err(CommandError::usage(format!("--task {} is given twice", path.display())).into());
        }
        if loaded.prompts.is_empty() {
            prompts.push((file.to_string(), loaded.task));
        }
        let named = |(name, task)| {
            (
                if files.len() > 1 {
                    format!("{file}: {name}")
                } else {
                    name
                },
                task,
            )
        };
        prompts.extend(loaded.prompts.into_iter().map(named));
        notes.extend(loaded.notes);
        match (&records, loaded.records.filter(|_| needs_records)) {
            (Some(known), Some(own)) if *known != own => {
                let message = format!(
                    "{}: its tests differ from those of the other task files; evaluate it separately",
                    path.display()
                );
                return Err(CommandError::usage(message).into());
            }
            (None, own) => records = own,
            _ => {}
        }
    }
    Ok((prompts, records))
}

/// The person column: the stated one, that of the `stored` options of a registered dataset, or the one that a file's header names.
/// Weights are refused, unless their owner ignores them.
fn roles(
    request: &Request,
    stored: Option<&ReadOptions>,
    (name, columns): (&str, &[String]),
    prompts: &Prompts,
) -> Result<Option<String>, CommandError> {
    let options = &request.reading;
    let is_read = |column: &str| {
        let mut stated = options.label.iter().chain(&options.text);
        prompts.iter().any(|(_, task)| task.reads(column)) || stated.any(|own| own == column)
    };
    let ignores_weights = options.no_weight || stored.is_some_and(|known| known.no_weight);
    let mut weights = columns
        .iter()
        .filter(|column| may_be_weights(column) && !is_read(column));
    if let Some(column) = weights.next().filter(|_| !ignores_weights) {
        return Err(crate::weights::unsupported(
            name,
            column.clone(),
            "prompted models",
        ));
    }
    if options.person.is_some() || options.no_person || options.rows.is_some() || stored.is_some() {
        return Ok(options.person.clone().or_else(|| stored?.person.clone()));
    }
    named_person(columns, is_read).map_err(|refusal| refusal.of(name))
}

/// Warns of the conversations that define tools.
pub(super) fn unsent_tools(task: &Task, records: &[Record]) -> Option<Warning> {
    let count = task.unsent_tools(records)?;
    let all = records.len();
    Some(AnalysisWarning::ToolsNotSent { count, all }.into())
}

/// The stated or registered person column. It is removed from `columns`, so that an inferred task does not read it.
fn person_column(
    stated: Option<String>,
    columns: &mut Vec<String>,
    records: &[Record],
) -> anyhow::Result<Option<String>> {
    let Some(stated) = stated else {
        return Ok(None);
    };
    let names = || {
        columns
            .iter()
            .chain(records.iter().flat_map(|record| record.fields.keys()))
    };
    let alike = || names().find(|name| fieldmark_node_data::alike(name, &stated));
    let found = columns
        .iter()
        .find(|name| **name == stated)
        .or_else(alike)
        .cloned();
    let found = found
        .ok_or_else(|| CommandError::usage(format!("column '{stated}' given in --person was not found")))?;
    columns.retain(|column| *column != found);
    Ok(Some(found))
}

/// The person of each record. These hashes only group records and are never stored, so they need no secret.
fn persons(column: &str, records: &[Record]) -> Vec<Option<PersonId>> {
    let key = PersonKey::new(&[0; 32]);
    Vec::from_iter(records.iter().map(|record| match record.fields.get(column)? {
        Value::String(text) => key.person(text),
        other => key.person(&other.to_string()),
    }))
}

/// Leaves out what any of the tasks cannot score, and puts the rows of a record together.
fn usable(
    prompts: &Prompts,
    mut rows: Vec<(usize, Record)>,
    notes: &mut Vec<String>,
) -> Vec<(usize, Record)> {
    let incomplete = prompts.first().map_or("", |(_, task)| task.incomplete_reason());
    let reasons: [Reason; 3] = [
        (incomplete, |task, record| !task.is_complete(record)),
        ("have no ground truth", |task, record| {
            task.answer_column().is_some() && task.truth(record).is_none()
        }),
        ("are the task's few-shot examples", Task::is_example),
    ];
    for (why, is_left_out) in reasons {
        let before = rows.len();
        rows.retain(|(_, record)| !prompts.iter().any(|(_, task)| is_left_out(task, record)));
        if rows.len() < before {
            notes.push(format!(
                "{} of {before} records {why} and were skipped",
                before - rows.len()
            ));
        }
    }
    let mut first = std::collections::HashMap::new();
    for (at, record) in &rows {
        first.entry(record.id.clone()).or_insert(*at);
    }
    if first.len() < rows.len() {
        notes.push(format!(
            "{} rows have only {} distinct ids; every row is scored, and the confidence intervals treat rows with one id as dependent",
            rows.len(),
            first.len()
        ));
        rows.sort_by_key(|(_, record)| first.get(&record.id).copied());
    }
    rows
}

/// Rows of one table must measure the same thing: only the prompt may differ.
fn check_comparable(prompts: &Prompts, records: &[Record]) -> Result<(), CommandError> {
    let Some(((first_name, first), others)) = prompts.split_first() else {
        return Ok(());
    };
    for (name, task) in others {
        let why = if task.metric() != first.metric() {
            format!("use different metrics ({} and {})", first.metric(), task.metric())
        } else if let Some(record) = records
            .iter()
            .find(|record| task.truth(record) != first.truth(record))
        {
            format!("expect different responses for record '{}'", record.id)
        } else {
            continue;
        };
        return Err(CommandError::usage(format!(
            "the tasks '{first_name}' and '{name}' {why}; evaluate them separately"
        )));
    }
    Ok(())
}

/// Conditions on columns, which must be there.
fn slices(options: &ReadOptions, records: &[Record]) -> Result<Vec<(String, Predicate)>, CommandError> {
    let slice = |rule: &SliceRule| {
        let wrong = |detail: String| {
            CommandError::usage(format!("--slice '{}={}': {detail}", rule.slice, rule.condition))
        };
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
fn refuse_others(options: &ReadOptions) -> Result<(), CommandError> {
    let others = [
        ("--range", options.range.is_some()),
        ("--fill", options.fill.is_some()),
        ("--size", options.image.width.is_some()),
        ("--channels", options.image.channels.is_some()),
        ("--severity-of", !options.corruptions.is_empty()),
        (
            "--target",
            !matches!(options.target, TargetKind::Class | TargetKind::Text),
        ),
        ("--labels", !options.labels.is_empty()),
        ("--attributes", !options.attributes.is_empty()),
        ("--base", options.base.is_some()),
    ];
    match others.iter().find(|(_, is_stated)| *is_stated) {
        Some((option, _)) => Err(CommandError::usage(format!(
            "{option} does not apply to language models; use --task to define the prompt"
        ))),
        None => Ok(()),
    }
}

type Records = (Vec<String>, Vec<Record>, Vec<String>);

/// The rows of a registered dataset or of any table. `infers_task` says that no task file interprets its columns.
fn records(host: &dyn Host, name: &str, stated: &ReadOptions, infers_task: bool) -> anyhow::Result<Records> {
    let (mut table, options) = match host.dataset(name)? {
        Some(dataset) => {
            host.observe(&[(Fact::Registered, true)]);
            let options = registered_options(dataset.options.clone(), stated);
            (dataset.load(&options)?, options)
        }
        None => (
            TableFile::new(&crate::data::located(name, stated)?, stated).load()?,
            stated.clone(),
        ),
    };
    if infers_task {
        if let Some(column) = table.unread.first().filter(|_| options.text.is_none()) {
            return Err(invalid(format!(
                "{name}: the column {column} cannot be sent to a language model. If the task does not need it, select the \
                 input column with --text, or pass --task"
            ))
            .into());
        }
        name_classes(&mut table);
    }
    map_labels(&mut table, &options)?;
    table.notes.extend(
        table
            .unread
            .iter()
            .map(|column| format!("cannot read the column {column}; it was skipped")),
    );
    let id = match &options.id {
        Some(id) => table
            .names
            .iter()
            .position(|column| fieldmark_node_data::alike(column, id)),
        None => fieldmark_node_data::id_column(&table.names),
    };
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

/// The stated options, with the columns and the mapping that a dataset was registered with.
fn registered_options(known: ReadOptions, stated: &ReadOptions) -> ReadOptions {
    let mapping = if stated.mapping.is_empty() {
        &known.mapping
    } else {
        &stated.mapping
    }
    .clone();
    let mapped = known
        .label_column()
        .filter(|_| !mapping.labels.is_empty())
        .map(str::to_owned);
    ReadOptions {
        encoding: known.known_encoding(),
        label: known.label.or(mapped),
        text: known.text,
        id: known.id,
        sheet: stated.sheet.clone().or(known.sheet),
        mapping,
        ..stated.clone()
    }
}

/// Applies `--label-map`. The task is inferred from the mapped values, so the label column must be known before it.
fn map_labels(table: &mut RawTable, options: &ReadOptions) -> Result<(), CommandError> {
    table.notes.extend(options.mapping.describe());
    if options.mapping.labels.is_empty() {
        return Ok(());
    }
    let label = options.label.as_deref().unwrap_or("label");
    let at = table
        .names
        .iter()
        .position(|name| fieldmark_node_data::alike(name, label));
    let at =
        at.ok_or_else(|| CommandError::usage("--label-map needs the label column; select it with --label"))?;
    for value in table.rows.iter_mut().filter_map(|row| row.get_mut(at)) {
        options.mapping.replace(value);
    }
    Ok(())
}

/// Replaces class indices by the names that the file states for them. Hugging Face marks a missing label with −1.
fn name_classes(table: &mut RawTable) {
    for (at, column) in table.names.iter().enumerate() {
        let Some(classes) = table.classes.get(column) else {
            continue;
        };
        for cell in table.rows.iter_mut().filter_map(|row| row.get_mut(at)) {
            if let Some(index) = cell.as_i64() {
                let class = usize::try_from(index).ok().and_then(|index| classes.get(index));
                *cell = class.map_or(Value::Null, |class| class.as_str().into());
            }
        }
    }
}

/// The task that follows from the data. Words such as `NA` are no labels.
fn inferred(
    columns: &[String],
    records: &mut [Record],
    request: &Request,
    notes: &mut Vec<String>,
) -> anyhow::Result<Task> {
    let options = &request.reading;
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
    if let (true, Some(text), Some(label)) = (request.is_free_text, &stated.text, &stated.label)
        && columns.contains(text)
    {
        return Ok(Task::verbatim(text, label));
    }
    let (mut task, mut told) = Task::infer(columns, records, &stated)?;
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
        for record in &mut *records {
            if record
                .fields
                .get(answer)
                .and_then(Value::as_str)
                .is_some_and(is_gap)
            {
                record.fields.remove(answer);
            }
        }
        (task, told) = Task::infer(columns, records, &stated)?;
    }
    notes.append(&mut told);
    Ok(task)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn free_text_is_sent_as_it_is_whatever_its_labels_look_like() {
        let request = Request {
            reading: ReadOptions {
                text: Some("text".into()),
                label: Some("label".into()),
                ..ReadOptions::default()
            },
            is_free_text: true,
            ..Request::default()
        };
        let record = |label: &&str| Record {
            id: (*label).to_owned(),
            fields: [("text", "Capital of {{ France }}?"), ("label", label)]
                .into_iter()
                .map(|(name, cell)| (name.to_owned(), Value::from(cell)))
                .collect(),
        };
        for labels in [&["Paris"][..], &["Paris", "Rome"], &["Paris", "Rome", "NA"]] {
            let mut records: Vec<Record> = labels.iter().map(record).collect();
            let columns = ["text", "label"].map(str::to_owned);
            let task = inferred(&columns, &mut records, &request, &mut Vec::new()).unwrap();
            assert_eq!(task.metric(), fieldmark_scorers::EXACT_MATCH.name);
            let messages = task.question(&records[0], 0).unwrap().messages;
            assert!(matches!(messages.as_slice(), [only] if only.content == "Capital of {{ France }}?"));
        }
    }
}
