//! A model that this command runs, beside a dataset as `evaluate` reads it.

use std::collections::BTreeMap;

use anyhow::Context as _;
use fieldmark_explain::{Answer, Column, Example, Form, Input, Model, Place, Report, Shape, Truth, Weight};
use fieldmark_node_data::{DataKind, DatasetFile, Source, View};
use fieldmark_prediction::{DatasetSchema, Decoder, Preparation, Record, Signature};
use fieldmark_results::CommandError;
use fieldmark_scorers::Target;
use indicatif::ProgressBar;
use tokio::runtime::Handle;

use super::records::Records;
use super::{Explain, Picture, Work, budget, setting};
use crate::evaluate::Request;
use crate::host::{Context, Host, invalid};
use crate::models::Models;
use crate::runner::Fit;
use crate::unlabelled::{self, Opened};

pub(super) fn explained(host: &Context, request: &Request, args: &Explain) -> anyhow::Result<Report> {
    let spinner = host.spinner("loading the model");
    let models = Models::find(host, &request.models, &spinner)?.on_gpus();
    let signature = models
        .signatures()
        .first()
        .copied()
        .cloned()
        .context("there is no model")?;
    let bytes = models
        .releases()
        .flat_map(|release| &release.artifacts)
        .map(|file| file.size)
        .sum();
    let weight = Weight::of(bytes, signature.is_language);
    let dataset = request.data();
    spinner.set_message(format!("reading {dataset}"));
    let (opened, fit, mut notes) = fitted(&**host, (args, request), &signature)?;
    let file = opened.file;
    let pixels = pixels(args, &signature, &file, &mut notes)?;
    let form = match (file.summary().kind, pixels) {
        (DataKind::Pictures, _) => Form::Picture,
        (_, Some(shape)) => Form::Pixels(shape),
        (DataKind::Texts | DataKind::Queries | DataKind::Audio, _) => {
            Form::of_columns(fit.columns(), std::iter::empty())
        }
        (DataKind::Table, None) => Form::Columns(fit.columns()),
    };
    // Absent words and regions need no other records.
    let needs_others = args.record.is_empty() || matches!(form, Form::Columns(_) | Form::Pixels(_));
    let limit = if needs_others {
        budget(args, &form, weight).records
    } else {
        0
    };
    let records = fit.records((file, &host.secret()), (args, dataset), limit)?;
    notes.extend(fit.model.finish().unwrap_or_else(|error| vec![error.message]));
    spinner.finish_and_clear();
    let form = match form {
        Form::Columns(columns) => {
            Form::of_columns(columns, records.some.iter().map(|example| &example.input))
        }
        form => form,
    };
    let work = Work {
        setting: setting(args, form, &fit.classes),
        weight,
        records,
        report: Report {
            model: signature.title.clone(),
            dataset: dataset.to_owned(),
            seed: args.seed,
            notes,
            ..Report::default()
        },
    };
    models.ask(async |entrants| {
        let explained = entrants.first().map(|entrant| {
            let mut running = Running {
                model: &entrant.model,
                title: &signature.title,
                preparation: fit.model.inputs.preparation.of_seen(),
                decoder: &fit.model.decoder,
                bar: ProgressBar::hidden(),
                host: &**host,
            };
            let explained = tokio::task::block_in_place(|| work.run(&mut running, args));
            running.bar.finish_and_clear();
            explained
        });
        Ok(explained.context("there is no model"))
    })??
}

/// The data, how it is put to the model, and what was decided about both.
fn fitted(
    host: &dyn Host,
    (args, request): (&Explain, &Request),
    signature: &Signature,
) -> anyhow::Result<(Opened, Fitted, Vec<String>)> {
    let dataset = request.data();
    let mut opened = unlabelled::open(host, (dataset, &request.reading), signature)?;
    if !opened.has_labels && args.record.is_empty() {
        let message = format!(
            "{dataset} has no labels, which error analysis needs; set the label column with --label, or explain one \
             record with --record"
        );
        return Err(CommandError::new("invalid", message).into());
    }
    let mut notes = std::mem::take(&mut opened.notes);
    let mut model = Fit::local(signature, (dataset, &opened.file), opened.has_labels)?;
    notes.append(&mut model.notes);
    let mut seen = std::collections::BTreeSet::new();
    notes.retain(|note| seen.insert(note.clone()));
    notes.extend(model.explained_groups().map(str::to_owned));
    let classes = match &model.decoder {
        Decoder::Vector(_) => {
            return Err(invalid(format!(
                "{} predicts neither classes, numbers nor text",
                signature.title
            ))
            .into());
        }
        Decoder::Word(_) if opened.has_labels => opened.file.summary().labels.clone(),
        decoder => decoder.classes().to_vec(),
    };
    let fit = Fitted {
        given: DatasetSchema::of(&opened.file),
        model,
        classes,
        has_labels: opened.has_labels,
        prefix: opened.laid_out.as_ref().map_or("", |_| unlabelled::CLASS),
    };
    Ok((opened, fit, notes))
}

/// The picture that the numbers of a row are, if anything tells of one.
fn pixels(
    args: &Explain,
    signature: &Signature,
    file: &DatasetFile,
    notes: &mut Vec<String>,
) -> Result<Option<Shape>, CommandError> {
    let (summary, read) = (file.summary(), file.reading().image);
    if summary.kind != DataKind::Table {
        return match args.picture {
            Some(_) => Err(CommandError::usage(format!(
                "--image applies only to numeric rows, but the data contains {}",
                if summary.kind == DataKind::Pictures {
                    "images"
                } else {
                    summary.kind.name()
                }
            ))),
            None => Ok(None),
        };
    }
    let (told, numbers) = (Shape::told_by(signature, &summary.columns), summary.columns.len());
    let (width, height) = match (args.picture, read.width) {
        (Some(Picture::No), _) => return Ok(None),
        (Some(Picture::Of(width, height)), _) => (width, height),
        (None, Some(width)) => {
            let rows = numbers / read.channels.unwrap_or(1).saturating_mul(width).max(1);
            (width, read.height.unwrap_or(rows))
        }
        (None, None) => {
            notes.extend(told.map(|Shape { width, height, .. }| {
                format!("treating rows as images of {width} × {height} pixels; use --image no to explain them as columns")
            }));
            return Ok(told);
        }
    };
    let shape = |channels| Shape {
        width,
        height,
        channels,
        is_interleaved: told.is_some_and(|told| told.is_interleaved),
    };
    let fitting = [1, 3]
        .map(shape)
        .into_iter()
        .find(|shape| shape.numbers() == Some(numbers));
    fitting.map(Some).ok_or_else(|| {
        CommandError::usage(format!(
            "rows of {numbers} values are not greyscale or colour images of {width} × {height} pixels; set the size with \
             --image"
        ))
    })
}

/// A model that fits a dataset.
struct Fitted {
    given: DatasetSchema,
    model: Fit,
    classes: Vec<String>,
    has_labels: bool,
    /// What ids begin with that the user's files do not.
    prefix: &'static str,
}

impl Fitted {
    /// The columns that the model reads.
    fn columns(&self) -> Vec<Column> {
        let numbers: BTreeMap<&String, usize> = self.given.columns.iter().zip(0..).collect();
        let spelled = self.model.inputs.preparation.spelled_columns();
        let column = |name: String| Column {
            place: match numbers.get(&name) {
                _ if self.given.kind == DataKind::Texts && name == "text" => Place::Text,
                Some(at) if !spelled.contains(&name) => Place::Number(*at),
                _ => Place::Word(name.clone()),
            },
            name,
        };
        self.model
            .inputs
            .preparation
            .columns()
            .into_iter()
            .map(column)
            .collect()
    }

    fn records(
        &self,
        (file, secret): (DatasetFile, &[u8; 32]),
        (args, dataset): (&Explain, &str),
        limit: usize,
    ) -> anyhow::Result<Records> {
        file.check_slices(args.view.as_deref())?;
        let (summary, base) = (file.summary().clone(), file.reading().base.clone());
        let usual = base.iter().map(String::as_str).chain(["clean"]);
        let slices: Vec<&str> = match &args.view {
            Some(view) => vec![view],
            None => usual
                .chain(summary.file_slices.iter().map(String::as_str))
                .collect(),
        };
        let mut records = Records::new(&args.record, usize::try_from(summary.records)?, limit);
        let file = file.with_spellings(&self.model.inputs.preparation.spelled_columns());
        for (at, source) in file.records_with(secret)?.enumerate() {
            if records.has_enough() {
                break;
            }
            let source = source?;
            let is_scored = source.target.class().is_none_or(|label| self.model.scores(label));
            if is_scored || args.record.iter().any(|id| id == self.id(&source)) {
                records.offer(at, self.id(&source), || self.example(at, &source, &slices));
            }
        }
        let within = args.view.as_ref().map_or_else(
            || dataset.to_owned(),
            |view| format!("the slice {view} of {dataset}"),
        );
        Ok(records.complete(&within)?)
    }

    fn id<'s>(&self, source: &'s Source) -> &'s str {
        let id = &source.record_id;
        id.strip_prefix(self.prefix).unwrap_or(id)
    }

    /// A record by its view in the first of these slices that it is in. Pictures are kept as the model sees them.
    fn example(&self, at: usize, source: &Source, slices: &[&str]) -> Option<Example> {
        let own = slices.iter().find_map(|slice| source.views.get(*slice))?;
        let seen = |view: &View| {
            let picture = view
                .picture()
                .and_then(|picture| self.model.inputs.preparation.seen(picture));
            picture.map_or_else(|| view.clone(), View::Picture)
        };
        // Gaps are not equal to themselves.
        let bits = |view: &View| {
            view.numbers()
                .map(|numbers| numbers.iter().map(|n| n.to_bits()).collect::<Vec<_>>())
        };
        let is_own = |view: &View| view == own || bits(view).is_some_and(|found| Some(found) == bits(own));
        let (same, others): (Vec<_>, Vec<_>) = source.views.iter().partition(|(_, view)| is_own(view));
        let slices = same.iter().map(|(slice, _)| format!("the slice {slice}"));
        let record = Record {
            view: own,
            words: &source.attributes,
        };
        self.model.inputs.count_unknown(&[record]);
        Some(Example {
            id: self.id(source).to_owned(),
            input: Input {
                record: at,
                view: seen(own),
                words: self.model.inputs.preparation.seen_words(&record),
            },
            truth: match self.model.target(source).filter(|_| self.has_labels) {
                Some(Target::Text(label)) => Some(Truth::Label(label.to_owned())),
                Some(Target::Value(value)) => Some(Truth::Value(value)),
                _ => None,
            },
            slices: slices
                .chain(source.group.iter().map(|group| format!("the group {group}")))
                .collect(),
            views: others
                .iter()
                .map(|(slice, view)| (slice.to_string(), seen(view)))
                .collect(),
        })
    }
}

/// A loaded model, asked from a thread that may wait.
struct Running<'a> {
    model: &'a fieldmark_serving::Model,
    title: &'a str,
    preparation: Preparation,
    decoder: &'a Decoder,
    bar: ProgressBar,
    host: &'a dyn Host,
}

impl Model for Running<'_> {
    type Error = anyhow::Error;

    fn ask(&mut self, inputs: &[Input]) -> anyhow::Result<Vec<Answer>> {
        let records: Vec<Record<'_>> = inputs
            .iter()
            .map(|Input { view, words, .. }| Record { view, words })
            .collect();
        let failed =
            |code, error: &dyn std::fmt::Display| CommandError::new(code, format!("{}: {error}", self.title));
        let mut answers = Vec::with_capacity(inputs.len());
        for request in self.preparation.requests(&records) {
            let mut request = request.map_err(|error| failed("invalid", &error))?;
            let outputs = Handle::current().block_on(self.model.infer(std::mem::take(&mut request.inputs)));
            let outputs = outputs.map_err(|failure| failed("runner", &failure.message))?;
            let read = self
                .decoder
                .decode(&outputs, request.rows)
                .and_then(|read| request.answers(read));
            let read = read.map_err(|error| failed("runner", &error))?;
            answers.extend(
                read.into_iter()
                    .map(|prediction| Answer::of(self.decoder, prediction)),
            );
            self.bar.inc(request.records as u64);
        }
        Ok(answers)
    }

    fn begin(&mut self, purpose: &str, questions: usize) {
        self.bar.finish_and_clear();
        self.bar = self.host.records_bar(purpose);
        self.bar.set_length(questions as u64);
    }
}
