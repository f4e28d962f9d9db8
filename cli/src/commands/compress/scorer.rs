//! Scores and times of the original and its variants, all on the same records.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use fieldmark_compress::Method;
use fieldmark_node::evaluate::{Entrant, Row, rows};
use fieldmark_node_core::io::CommandError;
use fieldmark_package::Package;
use fieldmark_prediction::Signature;
use fieldmark_tensors::Tensor;

use super::agreement::{self, Prediction};
use super::data::{Calibration, Chosen, Data};
use super::paired::Scores;
use super::report::Report;
use crate::args::compress::Compress;
use crate::args::language::Language;
use crate::args::{Evaluate, Global};
use crate::commands::evaluate::models::Models;
use crate::commands::evaluate::prompted;
use crate::failure::Failure;
use crate::output::Output;
use crate::text;

/// Times that each model is timed: at least the first of these, and up to the second while there is time.
const ROUNDS: (usize, usize) = (9, 400);
const TIMING: Duration = Duration::from_secs(3);

/// What scores one model after the other; the first is the original.
pub(super) struct Scorer<'a> {
    global: &'a Global,
    args: &'a Compress,
    out: &'a Output,
    /// Nothing for a language model that writes: it is asked with prompts.
    records: Option<(Data, Chosen)>,
    is_language: bool,
    is_by_labels: bool,
    /// The answers that others are compared with where labels do not count.
    original: Option<Vec<(usize, Prediction)>>,
    /// What is worth knowing about how the original was scored.
    pub(super) notes: Vec<String>,
    is_first: bool,
}

impl<'a> Scorer<'a> {
    /// Reads the data, and chooses the records.
    pub(super) fn new(
        (global, args, out): (&'a Global, &'a Compress, &'a Output),
        package: &Package,
        calibration: &Calibration,
    ) -> anyhow::Result<Self> {
        let model = Signature::of(package.manifest());
        let (mut notes, mut records, mut is_by_labels) = (Vec::new(), None, !args.agreement);
        if model.writes() && args.agreement {
            let message = "--agreement does not work for generated text, which rarely matches word for word; use data \
                 with reference answers, or a --task that scores the responses";
            return Err(Failure::usage(message).into());
        } else if !model.writes() {
            if args.task.is_some() {
                let message = format!(
                    "--task applies only to text-generation models, and {} is not one; remove the option",
                    model.title
                );
                return Err(Failure::usage(message).into());
            }
            let mut data = Data::open(global, &args.dataset, args, &model)?;
            let chosen = data.choose(calibration, args.limit)?;
            notes.append(&mut data.notes);
            if chosen.left_out > 0 {
                let records = text::plural(chosen.left_out, "record");
                notes.push(format!(
                    "excluded from evaluation (used for calibration): {records}"
                ));
            }
            let why = match (data.has_labels, agreement::is_scored_by_labels(&model)) {
                (false, _) => Some(format!(
                    "{} has no labels (set the label column with --label)",
                    args.dataset
                )),
                (true, false) => Some(format!(
                    "no output of {} can be compared with labels",
                    model.title
                )),
                (true, true) => None,
            };
            is_by_labels &= why.is_none();
            notes.extend(
                why.map(|why| {
                    format!("{why}, so variants are measured by their agreement with the original")
                }),
            );
            records = Some((data, chosen));
        }
        Ok(Self {
            global,
            args,
            out,
            records,
            is_language: model.is_language,
            is_by_labels,
            original: None,
            notes,
            is_first: true,
        })
    }

    /// Scores the one model of `models`, which lies in `folder`.
    pub(super) fn score(&mut self, models: &Models, folder: &Path, title: &str) -> anyhow::Result<Scores> {
        let (scores, notes) = match self.records.is_some() {
            true => self.asked(models, title)?,
            false => self.prompted(folder)?,
        };
        if std::mem::take(&mut self.is_first) {
            self.notes.extend(notes);
        }
        Ok(scores)
    }

    fn asked(&mut self, models: &Models, title: &str) -> anyhow::Result<(Scores, Vec<String>)> {
        let (data, chosen) = self.records.as_ref().context("no records were read")?;
        let bar = self.out.records_bar(&format!("evaluating {title}"));
        bar.set_length(chosen.taken.iter().filter(|is_taken| **is_taken).count() as u64);
        let advance = |done: usize| bar.inc(done as u64);
        let (mut scores, notes, took) = models.ask(async |entrants: &[Entrant]| {
            let started = Instant::now();
            let scored = async {
                let entrant = entrants.first().context("no model was loaded")?;
                if self.is_by_labels {
                    let (rows, notes) =
                        rows(entrant, (&data.name, data.again()?), &chosen.taken, advance).await?;
                    return anyhow::Ok((by_labels(&rows)?, notes, started.elapsed()));
                }
                let said = agreement::answers(entrant, data, &chosen.taken, advance).await?;
                let scores = agreement::scores(&said, self.original.as_ref().unwrap_or(&said))?;
                self.original.get_or_insert(said);
                Ok((scores, Vec::new(), started.elapsed()))
            };
            Ok(Box::pin(scored).await)
        })??;
        bar.finish_and_clear();
        // A language model remembers what it was asked, so asking again would tell nothing.
        let each = 1e3 * took.as_secs_f64() / scores.rows.len().max(1) as f64;
        scores.ms_per_record = self.is_language.then_some(each);
        Ok((scores, notes))
    }

    /// Has `evaluate` ask a language model that writes.
    fn prompted(&self, folder: &Path) -> anyhow::Result<(Scores, Vec<String>)> {
        let args = Evaluate {
            references: vec![folder.display().to_string()],
            dataset: Some(self.args.dataset.clone()),
            reading: self.args.reading.clone(),
            runner: self.args.runner.clone(),
            language: Language {
                task: self.args.task.clone(),
                limit: self.args.limit,
                repeat: 1,
                key_from: "FIELDMARK_ENDPOINT_KEY".to_owned(),
                ..Language::default()
            },
        };
        let samples = prompted(self.global, &args, self.out)?;
        let records = samples
            .records
            .chunk_by(|one, next| one.id == next.id)
            .enumerate();
        let rows = records.flat_map(|(at, rows)| rows.iter().map(move |row| (at, f64::from(row.score(0)))));
        let answers = samples
            .records
            .iter()
            .flat_map(|record| record.answers.iter().flatten());
        let times = answers.filter_map(|answer| Some(1e3 * f64::from(answer.seconds?)));
        let scores = Scores {
            metric: samples.metric.clone(),
            rows: rows.collect(),
            is_of_original: false,
            ms_per_record: median(times.collect()),
        };
        Ok((scores, samples.notes))
    }

    /// Times the original in `folder` and the variants that were scored, unless that was done while scoring.
    pub(super) fn time(
        &self,
        report: &mut Report,
        folder: &Path,
        of: impl Fn(Method) -> PathBuf,
    ) -> anyhow::Result<()> {
        let variants = report.variants.iter_mut();
        let variants = variants.filter_map(|variant| Some((of(variant.method), variant.measured.as_mut()?)));
        let (folders, measured): (Vec<PathBuf>, Vec<_>) =
            std::iter::once((folder.to_owned(), &mut report.measured))
                .chain(variants)
                .unzip();
        if let Some((_, chosen)) = self.records.as_ref().filter(|_| !self.is_language) {
            let spinner = self.out.spinner("measuring latency");
            let named: Vec<String> = folders
                .iter()
                .map(|folder| folder.display().to_string())
                .collect();
            let models = Models::find(self.global, &named, &self.args.runner, self.out, &spinner)?;
            let times = models.ask(async |entrants| timed(entrants, &chosen.timed).await)?;
            spinner.finish_and_clear();
            measured
                .into_iter()
                .zip(times)
                .for_each(|(model, time)| model.ms_per_record = time);
        }
        report.compare_times();
        Ok(())
    }
}

/// Accuracy, or R² where the truth is a number.
fn by_labels(rows: &[Row]) -> anyhow::Result<Scores> {
    let numbers = rows
        .iter()
        .map(|row| row.number.map(|(truth, error)| (row.record, truth, error)));
    match numbers.collect::<Option<Vec<_>>>() {
        Some(numbers) => Scores::explained("r2", &numbers),
        None => Ok(Scores {
            metric: "accuracy".to_owned(),
            rows: rows
                .iter()
                .map(|row| (row.record, f64::from(row.is_right)))
                .collect(),
            ..Scores::default()
        }),
    }
}

/// The median milliseconds in which each model answers a request. They take turns, so that a busy machine slows all alike.
async fn timed(entrants: &[Entrant], requests: &[Vec<Tensor>]) -> Result<Vec<Option<f64>>, CommandError> {
    let (mut times, began) = (vec![Vec::new(); entrants.len()], Instant::now());
    for (round, request) in requests.iter().cycle().enumerate().take(ROUNDS.1) {
        if round > ROUNDS.0 && began.elapsed() > TIMING {
            break;
        }
        for (entrant, times) in entrants.iter().zip(&mut times) {
            let (inputs, started) = (request.clone(), Instant::now());
            let answered = entrant.model.infer(inputs).await;
            // The first request makes room for those after it.
            times.extend((round > 0).then(|| 1e3 * started.elapsed().as_secs_f64()));
            answered.map_err(|failure| CommandError::new("runner", failure.message))?;
        }
    }
    Ok(times.into_iter().map(median).collect())
}

fn median(mut values: Vec<f64>) -> Option<f64> {
    values.sort_unstable_by(f64::total_cmp);
    values.get(values.len() / 2).copied()
}
