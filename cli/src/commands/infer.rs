//! `infer` and `run`: one request to a release on the node, or to a model of this command's own. Without an input, what its author
//! gave as a sample is asked.

mod identified;
mod stream;

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use fieldmark_api::runs::{Infer as Ask, Inferred};
use fieldmark_package::{Package, Source};
use fieldmark_prediction::{Request, Signature, output_tensors, predicted_classes, predictions};
use fieldmark_protocol::manifest::Manifest;
use fieldmark_results::{LabelProbability, OutputTensor, Prediction};
use fieldmark_serving::{Fields, Model, Pipeline as _};
use fieldmark_tensors::{packed, values};
use serde_json::{Value, json};

use super::servables::is_path;
use super::{inputs, packages, pull, releases};
use crate::args::models::{Question, RunPackage};
use crate::args::scopes::Fact;
use crate::args::{Global, Infer};
use crate::client::Client;
use crate::failure::{Exit, Failure, classify};
use crate::output::Output;
use crate::text;

/// Values of an output that are printed for people.
const SHOWN_MAX: usize = 12;

/// `infer`
pub(crate) fn infer(global: &Global, args: &Infer, out: &Output) -> anyhow::Result<()> {
    let asked = Asked {
        text: args.text.as_deref(),
        question: &args.question,
    };
    let answer = if is_path(&args.reference) || fieldmark_sources::is_source(&args.reference) {
        identified::refuse(
            args,
            "a package directory is run without the node; publish it, or use `fieldmark serve --feedback`",
        )?;
        let folder = folder(global, &args.question, Path::new(&args.reference), out)?;
        in_folder(global, asked, &folder, out)?
    } else {
        on_node(global, asked, args, out)?
    };
    print(answer, out)
}

/// `run`
pub(crate) fn run(global: &Global, args: &RunPackage, out: &Output) -> anyhow::Result<()> {
    let folder = folder(global, &args.question, &args.package, out)?;
    let asked = Asked {
        text: None,
        question: &args.question,
    };
    print(in_folder(global, asked, &folder, out)?, out)
}

/// What the user asks.
#[derive(Clone, Copy)]
struct Asked<'a> {
    text: Option<&'a str>,
    question: &'a Question,
}

impl Asked<'_> {
    /// The requests that it makes; nothing where the model's own sample is meant.
    fn requests(self, signature: &Signature, note: &dyn Fn(&str)) -> anyhow::Result<Option<Vec<Request>>> {
        match (self.text, &self.question.input) {
            (Some(text), _) => inputs::text(text, signature).map(Some),
            (None, Some(file)) => inputs::read(file, signature, self.question.range, note).map(Some),
            (None, None) => Ok(None),
        }
    }

    /// Whether the answer is printed as it comes.
    fn streams(self, signature: &Signature, out: &Output) -> bool {
        self.text.is_some() && signature.answers_in_words() && !out.is_json()
    }
}

/// Prints an answer; there is none where it was printed as it came.
fn print(answer: Option<Inferred>, out: &Output) -> anyhow::Result<()> {
    answer.map_or(Ok(()), |answer| {
        out.result(&json!(answer), || answer_text(&answer))?;
        note_ids(&answer, out);
if answer.outputs.iter().any(|output| output.data.contains(&Value::Null)) {
out.warning("the model returned NaN or infinity, so its prediction may be meaningless; check the input for missing values");
}
        Ok(())
    })
}

/// Prints the id by which a stored prediction is labelled.
fn note_ids(answer: &Inferred, out: &Output) {
    match answer.request_ids.as_slice() {
        [] => {}
        [id] => out.note(&format!("request id: {id}")),
        ids => out.note(&format!(
            "stored {} predictions; --json or `fieldmark label --list` shows their ids",
            ids.len()
        )),
    }
}

/// The package folder that is meant, or else the one of a release, which is fetched if a node runs.
fn folder(global: &Global, question: &Question, named: &Path, out: &Output) -> anyhow::Result<PathBuf> {
    if let Some(name) = named.to_str().filter(|name| fieldmark_sources::is_source(name)) {
        return super::sources::package(global, &question.runner, name, out);
    }
    let reference = named.to_str().filter(|text| !named.exists() && !is_path(text));
    let Some(reference) = reference else {
        return super::absolute(named);
    };
    let no_folder = || format!("{reference}: no such package directory");
    let fetched = Client::connect(global).and_then(|client| pull::here(&client, reference, out));
    let held = match fetched {
        Ok(release) => release.row.id.to_string(),
        Err(error) if classify(&error).0 == Exit::NoNode => reference.to_owned(),
        Err(error) => return Err(error.context(no_folder())),
    };
    releases::laid_out(global, &held).with_context(no_folder)
}

fn on_node(
    global: &Global,
    asked: Asked<'_>,
    args: &Infer,
    out: &Output,
) -> anyhow::Result<Option<Inferred>> {
    if !asked.question.parameter.is_empty() {
        return Err(Failure::usage(
            "--parameter does not apply to a release on the node; use `fieldmark run MODEL`",
        )
        .into());
    }
    // The node honours the defaults, and `--isolation full` is checked below.
    out.observe(&[(Fact::Runner, asked.question.runner.is_default())]);
    out.warn_unused();
    let client = Client::connect(global)?;
    super::isolation::check_node(&client, asked.question.runner.isolation)?;
    let release = pull::here(&client, &args.reference, out)?;
    let id = release.row.id;
    if asked.text.is_none() && asked.question.input.is_none() {
        identified::refuse(args, "the sample input is not recorded; pass a text or --input")?;
        out.note("No --input given; using the model's sample input.");
        let answer = client.post::<Inferred>(&format!("releases/{id}/sample"), &json!({}))?;
        return Ok(Some(answer.into_read()));
    }
    let manifest = release.restricted_manifest.as_ref().or(release.manifest.as_ref());
    let mut signature = Signature::of(&Manifest::parse(manifest.map_or("", String::as_str))?);
    let takes_strings = signature
        .table_columns()
        .iter()
        .any(|column| column.datatype == "BYTES" || !column.categories.is_empty());
    if takes_strings && asked.question.input.is_some() {
        let package = Package::read(&releases::laid_out(global, &id.to_string())?)?;
        signature.strings = fieldmark_pipeline::signature(&releases::hashed(&package)?, &package).strings;
    }
    out.observe(&[(
        Fact::RawPixels,
        signature.inputs.iter().any(|input| input.picture.is_none()),
    )]);
    let mut answers = Vec::new();
    let requests = asked
        .requests(&signature, &|text| out.note(text))?
        .unwrap_or_default();
    for (request, rows) in identified::requests(requests, &signature, args)? {
        // For a large table, JSON numbers would take longer than the model.
        let inputs = if rows.is_empty() {
            let inputs = request.inputs.iter().map(values::to_input);
            inputs.collect::<Result<Value, _>>()?
        } else {
            let bytes = packed::encode(&request.inputs).context("the input is too large")?;
            BASE64_STANDARD.encode(bytes).into()
        };
        let records = (request.records < request.rows).then_some(request.records);
        let body = Ask {
            release: id.to_string(),
            inputs,
            records,
            id: args.id.clone(),
            slice: args.slice.clone(),
            person: args.person.clone(),
            rows,
        };
        if asked.streams(&signature, out) {
            return stream::on_node(&client, &body, out).map(|()| None);
        }
        let answer = client.post::<Inferred>("infer", &body)?;
        answers.push((answer.into_read(), (request.records, request.rows)));
    }
    joined(answers).map(Some)
}

/// Runs a package in an isolated runner of its own, on a text, a file (pictures scaled to the range) or on its sample.
fn in_folder(
    global: &Global,
    asked: Asked<'_>,
    folder: &Path,
    out: &Output,
) -> anyhow::Result<Option<Inferred>> {
    let spinner = out.spinner("running the model");
    let builder = packages::builder(global, &asked.question.runner, spinner.clone())?;
    let package = Package::read(folder)?;
    out.observe(&Fact::of_model(package.manifest()));
    let release = releases::hashed(&package)?;
    let signature = fieldmark_pipeline::signature(&release, &package);
    let mut requests = match asked.requests(&signature, &|text| spinner.suspend(|| out.note(text)))? {
        Some(requests) => requests,
        None => vec![inputs::whole(package.sample()?)],
    };
    let pipeline = fieldmark_pipeline::ServedPipeline::new(signature.clone());
    for request in &mut requests {
        let mut fields = Fields(asked.question.parameter.iter().cloned().collect());
        let inputs = pipeline.configure(std::mem::take(&mut request.inputs), &mut fields);
        let inputs = inputs.and_then(|inputs| fields.finish(&release.name).map(|()| inputs));
        request.inputs = inputs.map_err(|error| Failure::usage(format!("--parameter: {error}")))?;
    }
    let answered = super::block_on(Box::pin(async {
        let model = Model::load(builder.servable(&release, Source::Folder(folder)).await?).await?;
        let answered = if asked.streams(&signature, out)
            && let Some(request) = requests.pop()
        {
            let printer = stream::Printer::new(out, spinner.clone());
            stream::here(&model, request.inputs, printer).await.map(|()| None)
        } else {
            answer(&model, &signature, requests).await.map(Some)
        };
        model.close().await;
        answered
    }))?;
    spinner.finish_and_clear();
    answered
}

async fn answer(model: &Model, signature: &Signature, requests: Vec<Request>) -> anyhow::Result<Inferred> {
    let mut answers = Vec::new();
    for request in requests {
        let outputs = model.infer(request.inputs).await?;
        let answer = Inferred {
            release: None,
            name: signature.title.clone(),
            outputs: output_tensors(&outputs)?,
            predictions: predictions(signature, &outputs),
            classes: predicted_classes(signature),
            request_ids: Vec::new(),
        };
        answers.push((answer, (request.records, request.rows)));
    }
    joined(answers)
}

/// The answers to several requests as one. Of each those about its records are kept, the first of its rows: a model that
/// always takes more got some of them twice.
fn joined(answers: Vec<(Inferred, (usize, usize))>) -> anyhow::Result<Inferred> {
    let mut whole: Option<Inferred> = None;
    for (mut answer, (records, rows)) in answers {
        for output in &mut answer.outputs {
            keep(output, records, rows);
        }
        answer.predictions.truncate(records);
        answer.request_ids.truncate(records);
        let Some(whole) = &mut whole else {
            whole = Some(answer);
            continue;
        };
        whole.predictions.append(&mut answer.predictions);
        whole.request_ids.append(&mut answer.request_ids);
        for (output, mut more) in whole.outputs.iter_mut().zip(answer.outputs) {
            let rows = |output: &OutputTensor| output.shape.first().copied().unwrap_or(1);
            let sum = rows(output) + rows(&more);
            output.data.append(&mut more.data);
            match output.shape.first_mut() {
                Some(first) => *first = sum,
                None => output.shape.push(sum),
            }
        }
    }
    whole.context("the input has no records")
}

/// Leaves the first `records` rows of an output that has `rows`.
fn keep(output: &mut OutputTensor, records: usize, rows: usize) {
    let is_apart = |first: &&mut i64| records < rows && usize::try_from(**first) == Ok(rows);
    if let Some(first) = output.shape.first_mut().filter(is_apart) {
        *first = i64::try_from(records).unwrap_or(i64::MAX);
        output.data.truncate(output.data.len() / rows * records);
    }
}

/// What the model says of each record, then its outputs; of free text that alone, and all of it.
fn answer_text(answer: &Inferred) -> String {
    let written: Vec<&str> = answer
        .predictions
        .iter()
        .filter_map(|one| one.text.as_deref())
        .collect();
    if !written.is_empty() {
        return written.join("\n\n");
    }
    let said = |answered: &Prediction| match (&answered.label, answered.probability, answered.value) {
        _ if !answered.labels.is_empty() => several(&answered.labels),
        (Some(label), Some(probability), _) => {
            format!("{} (probability {probability:.4})", text::plain(label))
        }
        (Some(label), None, _) => text::plain(label),
        (None, _, Some(value)) if value.is_finite() => text::decimal(value),
        (None, ..) => "not a number".to_owned(),
    };
    let predictions = &answer.predictions;
    let mut lines: Vec<String> = predictions.iter().take(SHOWN_MAX).map(said).collect();
    if predictions.len() > SHOWN_MAX {
        lines.push(format!("… and {} more", predictions.len() - SHOWN_MAX));
    }
    for output in &answer.outputs {
        let shape: Vec<String> = output.shape.iter().map(i64::to_string).collect();
        let shown: Vec<String> = output.data.iter().take(SHOWN_MAX).map(Value::to_string).collect();
        let more = if output.data.len() > SHOWN_MAX {
            ", …"
        } else {
            ""
        };
        lines.push(format!(
            "{} {} [{}]",
            text::plain(&output.name),
            output.datatype,
            shape.join(",")
        ));
        lines.push(format!("  {}{more}", shown.join(", ")));
    }
    lines.join("\n")
}

/// The labels that hold, and how likely the next ones are: `toxic 0.8808, insult 0.8808 (not threat 0.1192)`.
fn several(labels: &[LabelProbability]) -> String {
    let mut labels: Vec<&LabelProbability> = labels.iter().collect();
    labels.sort_by(|one, other| other.probability.total_cmp(&one.probability));
    let (held, others): (Vec<_>, Vec<_>) = labels.into_iter().partition(|one| one.probability >= 0.5);
    let listed = |labels: &[&LabelProbability]| {
        let one = |one: &&LabelProbability| format!("{} {:.4}", text::plain(&one.label), one.probability);
        let more = if labels.len() > SHOWN_MAX { ", …" } else { "" };
        labels
            .iter()
            .take(SHOWN_MAX)
            .map(one)
            .collect::<Vec<_>>()
            .join(", ")
            + more
    };
    match (held.as_slice(), others.as_slice()) {
        ([], others) => format!("no label ({})", listed(others)),
        (held, []) => listed(held),
        (held, others) => format!("{} (not predicted: {})", listed(held), listed(others)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(shape: &[i64], data: &[f64], predictions: Vec<Prediction>) -> Inferred {
        Inferred {
            release: None,
            name: "m@1".to_owned(),
            outputs: vec![OutputTensor {
                name: "logits".to_owned(),
                datatype: "FP32".to_owned(),
                shape: shape.to_vec(),
                data: data.iter().copied().map(Value::from).collect(),
            }],
            predictions,
            classes: Vec::new(),
            request_ids: Vec::new(),
        }
    }

    #[test]
    fn a_score_is_never_shown_for_a_probability() {
        let of = |label: Option<&str>, probability, value| Prediction {
            label: label.map(str::to_owned),
            probability,
            value,
            ..Prediction::default()
        };
        let text = answer_text(&answer(
            &[1, 2],
            &[1.5, 0.5],
            vec![
                of(Some("cat"), Some(0.75), None),
                of(Some("dog"), None, None),
                of(None, None, None),
                of(None, None, Some(2.5)),
            ],
        ));
        let lines: Vec<&str> = text.lines().collect();
        let expected = [
            "cat (probability 0.7500)",
            "dog",
            "not a number",
            "2.5",
            "logits FP32 [1,2]",
            "  1.5, 0.5",
        ];
        assert_eq!(lines, expected);
    }

    #[test]
    fn labels_that_do_not_exclude_each_other_are_shown_with_their_probabilities() {
        let labels = |probabilities: [f64; 2]| {
            let one = |(label, probability): (&str, f64)| LabelProbability {
                label: label.to_owned(),
                probability,
            };
            several(
                &["toxic", "insult"]
                    .into_iter()
                    .zip(probabilities)
                    .map(one)
                    .collect::<Vec<_>>(),
            )
        };
        assert_eq!(labels([0.1, 0.2]), "no label (insult 0.2000, toxic 0.1000)");
        assert_eq!(labels([0.1, 0.8]), "insult 0.8000 (not predicted: toxic 0.1000)");
        assert_eq!(labels([0.9, 0.8]), "toxic 0.9000, insult 0.8000");
    }

    #[test]
    fn answers_to_several_requests_are_one_about_their_records() {
        let answer = |values: [f64; 2]| {
            let value = |value| Prediction {
                value: Some(value),
                ..Prediction::default()
            };
            answer(&[2, 1], &values, values.map(value).into())
        };
        let whole = joined(vec![(answer([1.0, 2.0]), (2, 2)), (answer([3.0, 3.0]), (1, 2))]).unwrap();
        assert_eq!(whole.outputs[0].data, [1.0, 2.0, 3.0]);
        assert_eq!(whole.outputs[0].shape, [3, 1]);
        assert_eq!(whole.predictions.len(), 3);
        let own = joined(vec![(answer([1.0, 2.0]), (1, 1))]).unwrap();
        assert_eq!(own.outputs[0].shape, [2, 1]);
    }
}
