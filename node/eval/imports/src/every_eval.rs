//! Samples of Every Eval Ever 0.3: a line for each sample and metric.

use std::collections::BTreeMap;
use std::path::Path;

use fieldmark_eval::Answer;
use serde::Deserialize;

use crate::error::ScoresError;
use crate::format::Format;
use crate::json::Words;
use crate::lines;
use crate::metric::{Choice, Wanted, says_right};
use crate::run::{FileRuns, Found, Run, kept, narrowed, print};

/// What is needed of a sample.
#[derive(Deserialize)]
struct Sample<'a> {
    #[serde(borrow)]
    evaluation_id: Words<'a>,
    #[serde(borrow)]
    model_id: Words<'a>,
    #[serde(borrow)]
    evaluation_name: Words<'a>,
    #[serde(borrow)]
    sample_id: Words<'a>,
    /// The metric, such as `acc` or `exact_match:strict-match`.
    #[serde(borrow, default)]
    evaluation_result_id: Words<'a>,
    #[serde(borrow)]
    input: Input<'a>,
    #[serde(borrow)]
    output: Option<Output<'a>>,
    #[serde(borrow, default)]
    answer_attribution: Vec<Attribution<'a>>,
    evaluation: Evaluation,
    token_usage: Option<Usage>,
    performance: Option<Performance>,
    #[serde(borrow, default)]
    error: Words<'a>,
}

#[derive(Deserialize)]
struct Input<'a> {
    #[serde(borrow, default)]
    raw: Words<'a>,
    #[serde(borrow, default)]
    reference: Vec<Words<'a>>,
}

#[derive(Deserialize)]
struct Output<'a> {
    #[serde(borrow, default)]
    raw: Words<'a>,
}

#[derive(Deserialize)]
struct Attribution<'a> {
    #[serde(borrow, default)]
    extracted_value: Words<'a>,
}

#[derive(Deserialize)]
struct Evaluation {
    score: Option<f64>,
    is_correct: Option<bool>,
}

#[derive(Deserialize)]
struct Usage {
    input_tokens: Option<u32>,
    output_tokens: Option<u32>,
}

#[derive(Deserialize)]
struct Performance {
    latency_ms: Option<f32>,
    generation_time_ms: Option<f32>,
}

/// The metrics of each record in the order of its lines, by model, evaluation and id.
type RecordMetrics = BTreeMap<[String; 3], Vec<String>>;

/// Reads a file, which may be about several models and tasks.
pub(crate) fn read<'o>(path: &Path, wanted: impl Into<Wanted<'o>>) -> Result<FileRuns, ScoresError> {
    let wanted = wanted.into();
    // By model, task, metric and evaluation.
    let mut runs: Vec<Run> = Vec::new();
    let mut records = RecordMetrics::new();
    let torn = lines::each(path, Format::EveryEvalEver, |line| {
        let sample: Sample<'_> = serde_json::from_slice(line)?;
        let (task, metric) = (sample.task(), &*sample.evaluation_result_id.0);
        if wanted.is_raw {
            // Ids get their task as a prefix if there are several, which one record must not decide.
            if runs.first().is_some_and(|run| run.task != task) {
                return Err(ScoresError::ambiguous(
                    path,
                    "it has several tasks",
                    "pass one file for each task",
                )
                .into());
            }
            let key =
                [&sample.model_id, &sample.evaluation_id, &sample.sample_id].map(|part| part.0.to_string());
            records.entry(key).or_default().push(metric.to_owned());
        }
        let is_same = |run: &Run| {
            run.model == sample.model_id.0
                && run.task == task
                && run.metric == metric
                && run.made == sample.evaluation_id.0
        };
        let place = runs.iter().position(is_same).unwrap_or_else(|| {
            runs.push(Run {
                file: path.to_owned(),
                model: sample.model_id.0.to_string(),
                task: task.to_owned(),
                metric: metric.to_owned(),
                made: sample.evaluation_id.0.to_string(),
                ..Run::default()
            });
            runs.len() - 1
        });
        if let Some(run) = runs.get_mut(place) {
            let found = sample.found();
            run.failed += usize::from(found.answer.is_unread);
            run.answers.push(found);
        }
        Ok(())
    })?;
    chosen(path, runs, &records, wanted, torn)
}

/// Leaves one metric of each model and task.
fn chosen(
    path: &Path,
    mut runs: Vec<Run>,
    records: &RecordMetrics,
    wanted: Wanted<'_>,
    torn: Option<String>,
) -> Result<FileRuns, ScoresError> {
    let mut notes: Vec<String> = torn.into_iter().collect();
    let mut left: Vec<Run> = Vec::new();
    while let Some(first) = runs.first() {
        let (model, task, made) = (first.model.clone(), first.task.clone(), first.made.clone());
        let same = runs.extract_if(.., |run| {
            run.model == model && run.task == task && run.made == made
        });
        let mut same: Vec<Run> = same.collect();
        let mut choice = Choice::new(wanted);
        let own = records
            .iter()
            .filter(|([of, evaluation, _], _)| *of == model && *evaluation == made);
        let own = own.map(|(_, metrics)| metrics.iter().map(String::as_str));
        choice.of_file(path, same.iter().map(|run| run.metric.as_str()), own)?;
        notes.extend(choice.note().filter(|note| !notes.contains(note)));
        let is_only = same.len() == 1;
        same.retain(|run| Some(&run.metric) == choice.chosen.as_ref());
        // A name that a tool made up for this one result says nothing, and differs between files.
        if let [run] = same.as_mut_slice()
            && is_only
            && wanted.metric.is_none()
            && !says_right(&run.metric)
        {
            run.metric = "score".to_owned();
        }
        left.append(&mut same);
    }
    Ok(FileRuns { runs: left, notes })
}

impl Sample<'_> {
    /// lm-eval's filters are told as tasks, but their samples are the same.
    fn task(&self) -> &str {
        let name = &*self.evaluation_name.0;
        let filter = self.evaluation_result_id.0.split_once(':');
        filter
            .and_then(|(_, filter)| name.strip_suffix(filter)?.strip_suffix('/'))
            .unwrap_or(name)
    }

    fn found(self) -> Found {
        let Evaluation { score, is_correct } = self.evaluation;
        let score = score.or_else(|| is_correct.map(|right| f64::from(u8::from(right))));
        let failed = !self.error.0.is_empty() || score.is_none();
        let answer = self.output.map(|output| output.raw.0).unwrap_or_default();
        let read = self
            .answer_attribution
            .last()
            .map(|attribution| &attribution.extracted_value.0);
        let truth: Vec<&str> = self.input.reference.iter().map(|text| &*text.0).collect();
        let took = self.performance.and_then(|performance| {
            // Converters fill either; the other is empty or has only a part.
            let milliseconds = [performance.latency_ms, performance.generation_time_ms];
            let longest = milliseconds.into_iter().flatten().reduce(f32::max);
            longest.map(|milliseconds| milliseconds / 1000.0)
        });
        Found {
            id: self.sample_id.0.into(),
            view: None,
            stated: score.filter(|_| !failed),
            own_id: None,
            person: None,
            weight: None,
            site: None,
            cells: Box::default(),
            print: Some(print(&*self.input.raw.0)),
            text: kept(&self.input.raw.0),
            truth: kept(&truth.join(" or ")),
            answer: Answer {
                score: score.filter(|_| !failed).map_or(0.0, narrowed),
                text: kept(&answer),
                read: read.and_then(|read| kept(read)),
                is_unread: failed,
                is_truncated: false,
                error: kept(&self.error.0),
                seconds: took,
                tokens_in: self.token_usage.as_ref().and_then(|usage| usage.input_tokens),
                tokens_out: self.token_usage.as_ref().and_then(|usage| usage.output_tokens),
                probabilities: None,
            },
        }
    }
}

#[cfg(test)]
mod tests;
