//! Scores and times of the original and its variants, all on the same records.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use fieldmark_eval::{MetricPlan, ranking_metric};
use fieldmark_node_data::DatasetFile;
use fieldmark_package::Package;
use fieldmark_pipeline::models::Models;
use fieldmark_pipeline::{
    Candidate, Context, Entrant, Fit, Observer, Predicted, Reading, Request, SampleObserver, Selection,
    evaluate,
};
use fieldmark_prediction::{Decoder, OutputRules, Prediction, Signature};
use fieldmark_results::{CommandError, MetricOptions};
use fieldmark_scorers::{ACCURACY, COSINE, Target};
use fieldmark_tensors::Tensor;

use super::data::{self, Calibration, Chosen, Data};
use super::paired::Scores;
use super::report::Report;
use super::{Compress, guards};
use crate::Method;

/// Most numbers of all of the original's predictions, which are held in memory.
const NUMBERS_MAX: usize = 1 << 27;
/// Times that each model is timed: at least the first of these, and up to the second while there is time.
const ROUNDS: (usize, usize) = (9, 400);
const TIMING: Duration = Duration::from_secs(3);

/// What scores one model after the other; the first is the original.
pub(super) struct Scorer<'a> {
    host: &'a Context,
    args: &'a Compress,
    /// Nothing for a language model that writes: it is asked with prompts.
    records: Option<(Data, Chosen)>,
    is_language: bool,
    is_by_labels: bool,
    /// The answers that others are compared with where labels do not count.
    original: Option<Vec<(usize, Prediction)>>,
    /// What is worth knowing about how the original was scored.
    pub(super) notes: Vec<String>,
    is_first: bool,
    /// The original's metrics, if any of them is guarded.
    pub(super) plan: Option<MetricPlan>,
    /// How the original's scores are read. A variant's graph may no longer show that.
    rules: OnceLock<OutputRules>,
}

impl<'a> Scorer<'a> {
    /// Reads the data, and chooses the records.
    pub(super) fn new(
        (host, args): (&'a Context, &'a Compress),
        package: &Package,
        calibration: &Calibration,
    ) -> anyhow::Result<Self> {
        let model = Signature::of(package.manifest());
        let (mut notes, mut records, mut is_by_labels) = (Vec::new(), None, !args.agreement);
        if model.writes() && args.agreement {
            let message = "--agreement does not work for generated text, which rarely matches word for word; use data \
                 with reference answers, or a --task that scores the responses";
            return Err(CommandError::usage(message).into());
        } else if !model.writes() {
            if !args.request.prompting.tasks.is_empty() {
                let message = format!(
                    "--task applies only to text-generation models, and {} is not one; remove the option",
                    model.title
                );
                return Err(CommandError::usage(message).into());
            }
            let mut data = Data::open(&**host, args.dataset(), args, &model)?;
            let chosen = data.choose(calibration, args.request.limit)?;
            notes.append(&mut data.notes);
            if chosen.left_out > 0 {
                let records = data::records(chosen.left_out);
                notes.push(format!(
                    "excluded from evaluation (used for calibration): {records}"
                ));
            }
            let why = match (
                data.has_labels,
                !matches!(Decoder::of(&model), Decoder::Vector(_)),
            ) {
                (false, _) => Some(format!(
                    "{} has no labels (set the label column with --label)",
                    args.dataset()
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
        check_options(&args.request.metrics, is_by_labels)?;
        Ok(Self {
            host,
            args,
            records,
            is_language: model.is_language,
            is_by_labels,
            original: None,
            notes,
            is_first: true,
            plan: None,
            rules: OnceLock::new(),
        })
    }

    /// Scores the one model of `models`, which lies in `folder`.
    pub(super) fn score(&mut self, models: &Models, folder: &Path, title: &str) -> anyhow::Result<Scores> {
        let (scores, notes) = match self.records.is_some() {
            true => self.asked(models, title)?,
            false => self.prompted(folder)?,
        };
        if std::mem::take(&mut self.is_first) {
            let new = Vec::from_iter(notes.into_iter().filter(|note| !self.notes.contains(note)));
            self.notes.extend(new);
            if let Some(plan) = &self.plan {
                self.notes.extend(guards::notes(plan, &scores.observations)?);
            }
        }
        Ok(scores)
    }

    /// Fits a model to the data. It has an observer if a metric is guarded.
    fn fit(
        &self,
        signature: &Signature,
        data: (&str, &DatasetFile),
    ) -> Result<(Fit, Option<Observer>), CommandError> {
        let rules = self.rules.get_or_init(|| signature.rules.clone()).clone();
        let signature = Signature {
            rules,
            ..signature.clone()
        };
        if !self.is_by_labels {
            return Ok((Fit::local(&signature, data, false)?, None));
        }
        let (mut fits, observer) = Observer::fit(&[&signature], data, &self.args.request.metrics)?;
        Ok((
            fits.remove(0),
            observer.filter(|observer| !guards::guarded(&observer.plan).is_empty()),
        ))
    }

    fn asked(&mut self, models: &Models, title: &str) -> anyhow::Result<(Scores, Vec<String>)> {
        let (data, chosen) = self.records.as_ref().context("no records were read")?;
        let bar = self.host.records_bar(&format!("evaluating {title}"));
        bar.set_length(chosen.taken.iter().filter(|is_taken| **is_taken).count() as u64);
        let (mut rows, mut predictions, mut numbers) = (Vec::new(), Vec::new(), 0);
        let mut observations = Vec::new();
        let (notes, took, observer) = models.ask(async |entrants: &[Entrant]| {
            let started = Instant::now();
            let entrant = entrants.first().ok_or_else(|| CommandError::new("runner", "no model was loaded"))?;
            let file = data.again().map_err(|error| CommandError::new("invalid", error.to_string()))?;
            let (fit, observer) = self.fit(&entrant.signature, (&data.name, &file))?;
            let (candidates, slices) = ([Candidate::new(fit, entrant.model.clone())], file.summary().file_slices.clone());
            let ([Candidate { fit, .. }], mut records) = (&candidates, 0..);
            let take = |predicted: &Predicted| {
                let scored = predicted.records().filter(|(source, _)| source.target.class().is_none_or(|label| fit.scores(label)));
                for ((source, outputs), record) in scored.zip(&mut records) {
                    for output in outputs.iter().flatten() {
                        if let Some(observer) = &observer {
                            observations.push((record, observer.observe((0, fit), source, &output.prediction)));
                        }
                        if self.is_by_labels {
                            rows.push((record, source.target.value(), fit.score(source, &output.prediction)?));
                        } else {
                            numbers += size(&output.prediction);
                            predictions.push((record, output.prediction.clone()));
                        }
                    }
                    if numbers > NUMBERS_MAX {
                        return Err(CommandError::new("invalid", format!(
                            "the model's outputs exceed {NUMBERS_MAX} values, too many to compare; evaluate fewer records with --limit {record}"
                        )));
                    }
                }
                Ok(())
            };
            // No corrupted view is looked at, so none needs a secret.
            let reading = Reading::ahead(file, &[0; 32], Selection::Marked(chosen.taken.as_slice().into()));
            let advance = |done: usize| bar.inc(done.div_ceil(slices.len().max(1)) as u64);
            Box::pin(reading.predict(&candidates, &slices, &advance, take)).await?;
            Ok(([fit.finish()?, fit.notes.clone()].concat(), started.elapsed(), observer))
        })?;
        let mut scores = match self.is_by_labels {
            true => scores(["accuracy", "r2"], &rows)?,
            false => agreement(&predictions, self.original.as_ref().unwrap_or(&predictions))?,
        };
        scores.observations = observations;
        self.plan = self.plan.take().or(observer.map(|observer| observer.plan));
        self.original.get_or_insert(predictions);
        bar.finish_and_clear();
        // A language model remembers what it was asked, so asking again would tell nothing.
        let each = 1e3 * took.as_secs_f64() / scores.rows.len().max(1) as f64;
        scores.ms_per_record = self.is_language.then_some(each);
        Ok((scores, notes))
    }

    /// Has `evaluate` ask a language model that writes.
    fn prompted(&mut self, folder: &Path) -> anyhow::Result<(Scores, Vec<String>)> {
        let request = Request {
            models: vec![folder.display().to_string()],
            ..self.args.request.clone()
        };
        let samples = evaluate(self.host, &request)?.samples;
        let prompts = samples.models.len();
        anyhow::ensure!(
            prompts == 1,
            "the task has {prompts} prompts, but variants are compared on one"
        );
        let records = samples
            .records
            .chunk_by(|one, next| one.id == next.id)
            .enumerate();
        let mut observations = Vec::new();
        if let Some(observer) = SampleObserver::new(&samples, &request.metrics)? {
            for (at, row) in records
                .clone()
                .flat_map(|(at, rows)| rows.iter().map(move |row| (at, row)))
            {
                let answers = row.answers.iter().flatten();
                observations
                    .extend(answers.map(|answer| (at, observer.observe(0, row.truth.as_deref(), answer))));
            }
            self.plan.get_or_insert(observer.plan);
        }
        let rows = records.flat_map(|(at, rows)| rows.iter().map(move |row| (at, f64::from(row.score(0)))));
        let answers = samples
            .records
            .iter()
            .flat_map(|record| record.answers.iter().flatten());
        let times = answers.filter_map(|answer| Some(1e3 * f64::from(answer.seconds?)));
        let scores = Scores {
            metric: samples.metric.clone(),
            rows: rows.collect(),
            observations,
            is_of_original: false,
            ms_per_record: median(times.collect()),
        };
        Ok((scores, samples.sample.listed_notes()))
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
            let spinner = self.host.spinner("measuring latency");
            let named: Vec<String> = folders
                .iter()
                .map(|folder| folder.display().to_string())
                .collect();
            let models = Models::find(self.host, &named, &spinner)?;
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

fn check_options(options: &MetricOptions, has_labels: bool) -> Result<(), CommandError> {
    if !has_labels && *options != MetricOptions::default() {
        return Err(CommandError::usage(
            "--metric, --positive and --threshold need labels, but variants are measured by their agreement with the original; \
             use labelled data without --agreement",
        ));
    }
    ranking_metric(options).map(drop)
}

/// The numbers that a prediction holds.
fn size(prediction: &Prediction) -> usize {
    match prediction {
        Prediction::Vector(numbers) | Prediction::Labels(_, numbers, _) => numbers.len(),
        Prediction::Class(_, scores) => scores.logits.len() / 2,
        Prediction::Value(_) | Prediction::Text(_) => 0,
    }
}

/// Of rows of a record, its target if that is a number, and a score or error. The second metric is that of numbers.
fn scores([metric, of_numbers]: [&str; 2], rows: &[(usize, Option<f64>, f64)]) -> anyhow::Result<Scores> {
    let numbers = rows
        .iter()
        .map(|(record, target, error)| Some((*record, (*target)?, *error)));
    match numbers.collect::<Option<Vec<_>>>() {
        Some(numbers) => Scores::explained(of_numbers, &numbers),
        None => Ok(Scores {
            metric: metric.to_owned(),
            rows: rows.iter().map(|(record, _, score)| (*record, *score)).collect(),
            ..Scores::default()
        }),
    }
}

/// Scores predictions with the original's as their targets: the same class, labels or words, R² of numbers, or the cosine of vectors.
fn agreement(
    predictions: &[(usize, Prediction)],
    original: &[(usize, Prediction)],
) -> anyhow::Result<Scores> {
    let row = |((record, own), (_, other)): (&(usize, Prediction), &(usize, Prediction))| match (
        other,
        other.text(),
    ) {
        (Prediction::Value(value), _) => (
            *record,
            Some(*value),
            fieldmark_scorers::ABSOLUTE_ERROR.score(Target::Value(*value), own),
        ),
        (Prediction::Vector(vector), _) => (*record, None, COSINE.score(Target::Vector(vector), own)),
        (_, Some(class)) => (*record, None, ACCURACY.score(Target::Text(&class), own)),
        (_, None) => (*record, None, f64::from(own.text().is_none())),
    };
    let rows: Vec<_> = predictions.iter().zip(original).map(row).collect();
    let metric = match original.first() {
        Some((_, Prediction::Vector(_))) => "agreement-cosine",
        _ => "agreement",
    };
    Ok(Scores {
        is_of_original: true,
        ..scores([metric, "agreement-r2"], &rows)?
    })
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

#[cfg(test)]
mod tests {
    use super::*;

    fn agreed(own: Vec<Prediction>, original: Vec<Prediction>) -> (String, f64) {
        let rows = |said: Vec<Prediction>| said.into_iter().enumerate().collect::<Vec<_>>();
        let found = agreement(&rows(own), &rows(original)).unwrap();
        (found.metric.clone(), found.mean())
    }

    #[test]
    fn each_kind_of_prediction_agrees_in_its_own_way() {
        let classes = |all: [&str; 4]| all.map(|class| Prediction::Text(class.into())).to_vec();
        assert_eq!(
            agreed(classes(["a", "b", "c", "c"]), classes(["a", "b", "c", "d"])),
            ("agreement".into(), 0.75)
        );
        let numbers = |all: [f64; 2]| all.map(Prediction::Value).to_vec();
        assert_eq!(
            agreed(numbers([0.5, 2.0]), numbers([0.0, 2.0])),
            ("agreement-r2".into(), 0.875)
        );
        let vectors = |all: [[f64; 2]; 2]| all.map(|row| Prediction::Vector(row.to_vec())).to_vec();
        let (own, original) = (vectors([[3.0, 4.0], [f64::NAN, 0.0]]), vectors([[2.0, 0.0]; 2]));
        assert_eq!(agreed(own, original), ("agreement-cosine".into(), 0.3));
    }
}
