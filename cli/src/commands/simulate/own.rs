//! `simulate --models`: what one's own models answer to one's own data, measured as the challenge measures it.

use fieldmark_fl::corrupt::Corruption;
use fieldmark_fl::registry::knots;
use fieldmark_node::private_eval::{self, Answers};
use fieldmark_node_core::series::contributor;
use fieldmark_node_core::specs::challenges::{ChallengeSpec, Draft, edges};
use fieldmark_node_data::{DataKind, DatasetFile, ReadOptions, SliceRule, TargetKind, alike, open_with};
use fieldmark_pipeline::models::Models;
use fieldmark_pipeline::{Host, Request, data as source};
use fieldmark_protocol::task::Extra;

use crate::args::Global;
use crate::args::models::RunnerArgs;
use crate::commands::host;
use crate::commands::reading;
use crate::failure::Failure;
use crate::output::Output;

/// How much records are corrupted for a slice that the data lacks, of 1 to 5.
const SEVERITY: u8 = 3;
/// Keys corrupted views. It is no secret, so that every machine gets the same answers.
const KEY: [u8; 32] = [0; 32];

/// Asks each model once about each record of a dataset or file, and measures the answers for a challenge. `column` names the one
/// whose values come with them.
pub(crate) fn answers(
    global: &Global,
    models: &[String],
    data: &str,
    column: Option<&str>,
    spec: &ChallengeSpec,
    out: &Output,
) -> anyhow::Result<Answers> {
    let spec = ChallengeSpec {
        models: models.to_vec(),
        ..spec.clone()
    };
    anyhow::ensure!(
        !Draft(&spec).lacks_classes(),
        "to simulate this metric with your own models, list their `classes` in the challenge file"
    );
    let mut extra = Draft(&spec).extra()?;
    let spinner = out.spinner("loading the models");
    let host = host::new(global, &RunnerArgs::default(), out);
    let request = Request {
        models: models.to_vec(),
        dataset: Some(data.to_owned()),
        ..Request::default()
    };
    let request =
        spinner.suspend(|| crate::commands::evaluate::traffic::prepare(global, &host, request, out))?;
    let models = Models::find(&host, models, &spinner)?;
    models.releases().try_for_each(contributor::counts)?;
    spinner.set_message(format!("reading {data}"));
    let (file, sample) = match request.reading.rows.is_some() {
        true => source::found(data, request.reading, &models.signatures())?,
        false => read(&*host, data, &extra, &models)?,
    };
    let mut notes = sample.listed_notes();
    let (file, more) = completed(file, (data, column), &spec, &models)?;
    notes.extend(more);
    spinner.finish_and_clear();
    let bar = out.records_bar(&format!("evaluating on {data}"));
    bar.set_length(file.summary().records);
    let slices: Vec<String> = spec.slice.iter().map(|slice| slice.name.clone()).collect();
    let public = spec
        .public_rows
        .as_ref()
        .map(|path| private_eval::open_public_rows(path, &models.signatures()));
    let public = public.transpose()?.zip(edges::bins(&extra));
    let (answers, more) = models.ask(async |entrants| {
        if let Some((rows, bins)) = public {
            let found = private_eval::public_scores(entrants, rows, &extra, bins).await?;
            if let Some(ranking) = &mut extra.ranking {
                // A rehearsal reads its sums with the cell scores of the file's task.
                let pairing = ranking.pairing.clone();
                knots::place(ranking, &found.scores, 0);
                ranking.pairing = pairing;
            }
        }
        let advance = |done| bar.inc(done as u64);
        private_eval::answers(entrants, (data, file, column), (&slices, &extra), &KEY, &advance).await
    })?;
    bar.finish_and_clear();
    notes.extend(more);
    notes.iter().for_each(|note| out.note(note));
    Ok(answers)
}

/// A dataset as it was added, or else a file with the labels that the challenge compares with.
fn read(
    host: &dyn Host,
    data: &str,
    extra: &Extra,
    models: &Models,
) -> anyhow::Result<(DatasetFile, fieldmark_results::Sample)> {
    if let Some(dataset) = host.dataset(data)? {
        return Ok((
            dataset.open(|options| open_with(&dataset.path, options))?,
            dataset.sample,
        ));
    }
    let stated = ReadOptions {
        target: TargetKind::parse(contributor::target(extra)).unwrap_or_default(),
        candidates: extra
            .structure()
            .map(|structure| structure.candidates)
            .filter(|count| *count > 0),
        ..ReadOptions::default()
    };
    source::found(data, stated, &models.signatures())
}

/// The same data with every slice of the challenge that can be made of it, and says which were made.
fn completed(
    file: DatasetFile,
    (data, column): (&str, Option<&str>),
    spec: &ChallengeSpec,
    models: &Models,
) -> anyhow::Result<(DatasetFile, Vec<String>)> {
    let (summary, mut options, mut notes) = (file.summary(), file.reading().clone(), Vec::new());
    for slice in spec.slice.iter().map(|slice| &slice.name) {
        if !summary.slices.contains(slice) {
            notes.push(add_slice(&mut options, slice, (data, &file), &spec.clean_slice)?);
        }
    }
    let mut taken = models.signatures().into_iter().flat_map(|model| model.columns());
    // Models that do not name their columns would take it for one number more.
    if let Some(column) = column
        && summary.columns.iter().any(|feature| alike(feature, column))
        && !taken.any(|taken| alike(&taken, column))
    {
        options.attributes.push(column.to_owned());
    }
    if options == *file.reading() {
        return Ok((file, notes));
    }
    // A snapshot cannot be read with other options.
    let completed = open_with(file.path(), &options)?;
    if completed.summary().version != summary.version {
        notes.push(format!(
            "{} has changed since it was registered; its current content is used",
            file.path().display()
        ));
    }
    Ok((completed, notes))
}

/// Has a slice made that the data lacks: the clean one is its only one, others are corruptions of that by their name.
fn add_slice(
    options: &mut ReadOptions,
    slice: &str,
    (data, file): (&str, &DatasetFile),
    clean: &str,
) -> Result<String, Failure> {
    let summary = file.summary();
    if let ([only], true) = (summary.file_slices.as_slice(), slice == clean) {
        options.slices.push(SliceRule {
            slice: slice.to_owned(),
            condition: format!("slice = '{only}'"),
        });
        return Ok(format!("using the records of {data} as slice '{slice}'"));
    }
    let lacks = format!("{data} has no slice '{slice}'");
    let Ok(rule) = reading::corruption(&format!("{slice}={SEVERITY}")) else {
        let message = format!(
            "{lacks}: give each row's slice in a 'slice' column, or register the data with `fieldmark data add {} \
             --name NAME --slice {}` and use that dataset",
            fieldmark_results::shell_quoted(data),
            fieldmark_results::shell_quoted(&format!("{slice}=CONDITION"))
        );
        return Err(Failure::new("invalid", message));
    };
    let corruption = Corruption::parse(&rule.operator);
    let fits = match corruption {
        Ok(Corruption::Image(_)) => summary.kind == DataKind::Pictures,
        Ok(Corruption::Text(_)) => summary.kind == DataKind::Texts,
        Ok(Corruption::Table(_)) => summary.kind == DataKind::Table,
        Err(_) => false,
    };
    if !fits {
        // Only its owner knows whether a table holds pixels, and in which range.
        let fix = match (corruption, summary.kind) {
            (Ok(Corruption::Image(_)), DataKind::Table) => format!(
                "generate it with `fieldmark data views {} --out FILE --clean --severity-of {}` and \
                 use that file",
                fieldmark_results::shell_quoted(data),
                fieldmark_results::shell_quoted(&format!("{slice}={SEVERITY}"))
            ),
            _ => {
                "remove it from the challenge file for this run, or give each row's slice in a 'slice' column"
                    .to_owned()
            }
        };
        return Err(Failure::new("invalid", format!("{lacks}: {fix}")));
    }
    if summary.file_slices.iter().any(|known| known == clean) {
        options.base.get_or_insert_with(|| clean.to_owned());
    }
    options.corruptions.push(rule);
    Ok(format!(
        "generated slice '{slice}' by corrupting the records of {data} at severity {SEVERITY} of 5"
    ))
}

#[cfg(test)]
mod tests;
