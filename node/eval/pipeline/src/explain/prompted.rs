//! A language model that is asked with prompts, as `evaluate` asks it: what varies is the cells that the prompt shows.

use std::collections::BTreeMap;

use anyhow::Context as _;
use fieldmark_explain::{Answer, Column, Example, Form, Input, Model, Place, Report, Truth, Weight};
use fieldmark_node_data::View;
use fieldmark_prompts::{Record, Reply};
use fieldmark_results::CommandError;
use serde_json::Value;

use super::records::Records;
use super::{Explain, Work, budget, setting};
use crate::evaluate::Request;
use crate::host::Context;
use crate::language::Single;

/// The score from which on free text counts as right.
const RIGHT: f64 = 0.5;

pub(super) fn explained(host: &Context, request: &Request, args: &Explain) -> anyhow::Result<Report> {
    if args.picture.is_some() || args.view.is_some() {
        return Err(
            CommandError::usage("--image and --view do not apply to language models; remove them").into(),
        );
    }
    let single = Single::find(host, request)?;
    let (task, all) = (single.task(), single.records());
    let unsupported = |message: &str| Err(CommandError::new("unsupported", message).into());
    if (task.judge().is_some() || all.iter().any(|record| task.needs_grader(record)))
        && args.record.is_empty()
    {
        return unsupported(
            "explain does not run the task's judge, so it cannot identify errors; explain individual records with --record",
        );
    }
    let column = |name: &str| Column {
        name: name.to_owned(),
        place: Place::Word(name.to_owned()),
    };
    let has_cells = |name: &&str| {
        all.iter()
            .any(|record| record.fields.get(*name).and_then(cell).is_some())
    };
    let columns: Vec<Column> = task.shown_columns().filter(has_cells).map(column).collect();
    if columns.is_empty() {
        return unsupported(
            "the prompt uses no text or numeric column that can be perturbed; conversations are not supported",
        );
    }
    let limit = budget(args, &Form::Texts(Vec::new()), Weight::Language).records;
    let mut records = Records::new(&args.record, all.len(), limit);
    for (at, record) in all.iter().enumerate() {
        records.offer(at, &record.id, || Some(example(&single, at, record)));
    }
    let records = records.complete(single.dataset())?;
    let form = Form::of_columns(columns.clone(), records.some.iter().map(|example| &example.input));
    let mut notes = single.notes();
    if task.metric() != "accuracy" && task.judge().is_none() {
        notes.push(format!(
            "a response counts as correct if its {} is at least {RIGHT}",
            task.metric()
        ));
    }
    let work = Work {
        setting: setting(args, form, task.label_names()),
        weight: Weight::Language,
        records,
        report: Report {
            model: request.models.concat(),
            dataset: single.dataset().to_owned(),
            seed: args.seed,
            sent_to: single.elsewhere(),
            notes,
            ..Report::default()
        },
    };
    let mut asked = Prompted {
        single: &single,
        columns,
        unread: 0,
        reused: 0,
    };
    let mut report = work.run(&mut asked, args)?;
    report.notes.extend(asked.notes());
    single.complete();
    Ok(report)
}

/// What a cell holds, unless that is a list or the like.
fn cell(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

fn example(single: &Single<'_>, at: usize, record: &Record) -> Example {
    let task = single.task();
    let cells = record
        .fields
        .iter()
        .filter(|(name, _)| task.answer_column() != Some(name.as_str()));
    let words: BTreeMap<String, String> = cells
        .filter_map(|(name, value)| Some((name.clone(), cell(value)?)))
        .collect();
    Example {
        id: record.id.clone(),
        input: Input {
            record: at,
            view: View::Numbers(Vec::new()),
            words,
        },
        truth: task
            .truth(record)
            .filter(|_| task.judge().is_none())
            .map(Truth::Label),
        slices: single
            .slices_of(record)
            .iter()
            .map(|slice| format!("the slice {slice}"))
            .collect(),
        views: Vec::new(),
    }
}

struct Prompted<'a> {
    single: &'a Single<'a>,
    /// Those that vary.
    columns: Vec<Column>,
    /// Questions whose answer is missing or names nothing.
    unread: usize,
    /// Responses from the cache.
    reused: usize,
}

impl Prompted<'_> {
    fn notes(&self) -> impl Iterator<Item = String> {
        let Self { unread, reused, .. } = *self;
        let unparsed = format!(
            "{unread} of the responses could not be parsed or were truncated; each counts as a different prediction and as incorrect"
        );
        let cached =
            format!("{reused} of the responses came from the cache; --no-cache sends every request again");
        [(unread, unparsed), (reused, cached)]
            .into_iter()
            .filter_map(|(count, note)| (count > 0).then_some(note))
    }

    /// The record that an input was made of, with the cells that it has now.
    fn record(&self, input: &Input) -> anyhow::Result<Record> {
        let mut record = self
            .single
            .records()
            .get(input.record)
            .context("there is no such record")?
            .clone();
        for Column { name, .. } in &self.columns {
            let now = input.words.get(name);
            if now != record.fields.get(name).and_then(cell).as_ref() {
                record
                    .fields
                    .insert(name.clone(), now.cloned().unwrap_or_default().into());
            }
        }
        Ok(record)
    }

    fn answer(&mut self, record: &Record, reply: Option<&Reply>) -> Answer {
        let task = self.single.task();
        let scored = reply.map(|reply| task.score(record, reply));
        let is_right = scored.as_ref().is_some_and(|scored| scored.score >= RIGHT);
        let read = scored.and_then(|scored| scored.read);
        self.unread += usize::from(read.is_none());
        match task.metric() {
            "accuracy" => Answer::named(read),
            _ => Answer::Text {
                text: read.unwrap_or_default(),
                is_right,
            },
        }
    }
}

impl Model for Prompted<'_> {
    type Error = anyhow::Error;

    fn ask(&mut self, inputs: &[Input]) -> anyhow::Result<Vec<Answer>> {
        let records: Vec<Record> = inputs
            .iter()
            .map(|input| self.record(input))
            .collect::<Result<_, _>>()?;
        let (replies, reused) = self.single.replies(&records)?;
        self.reused += reused;
        let both = records.iter().zip(&replies);
        Ok(both
            .map(|(record, reply)| self.answer(record, reply.as_ref()))
            .collect())
    }
}
