//! Compares models that run in runners on a dataset, for its owner alone: nothing leaves, and no budget is spent.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use fieldmark_eval::{Answer, Metrics, Row, Scope, Scored, Verdict, WorstRecord};
use fieldmark_fl::drift::Reference;
use fieldmark_fl::interval::{Agreement, view_correlation};
use fieldmark_node_data::{DataKind, DatasetFile, Source, Summary, TargetKind, View};
use fieldmark_prediction::{Prediction, Signature};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::task::Topics;
use fieldmark_results::{CommandError, Evaluated, MetricOptions};
use fieldmark_scorers::Target;
use fieldmark_serving::Model;
use indicatif::ProgressBar;

use crate::checkpoints::Checkpoints;
use crate::details::Details;
use crate::evaluate::CHECKPOINTS;
use crate::findings::ByCondition;
use crate::host::invalid;
use crate::observer::Observer;
use crate::partly_labelled::PartlyLabelled;
use crate::reading::{Predicted, Reading, Selection};
use crate::runner::{Candidate, Fit, Output};
use crate::sites::{BySite, SiteColumn};
use crate::structured::{self, KindOptions};
use crate::weights::{self, WeightColumn};

/// A loaded model that is compared with others.
#[derive(Debug)]
pub struct Entrant {
    /// Its Release record; `None` for a package directory.
    pub release: Option<RecordId>,
    /// What it takes and returns.
    pub signature: Arc<Signature>,
    /// Its runners.
    pub model: Model,
    /// What tasks compare its inputs with; comparisons of models need none.
    pub reference: Option<Reference>,
    /// The hash of its files, if its predictions may be checkpointed.
    pub digest: Option<String>,
}

/// Receives the per-record results of the rows that are in the file.
pub type Sink<'s> = &'s mut (dyn FnMut(Scored) -> Result<(), CommandError> + Send);

/// How a comparison is run.
#[derive(Debug, Clone, Default)]
pub struct Run {
    /// The key of corrupted views.
    pub secret: [u8; 32],
    /// The ranking metric, the positive class and the threshold.
    pub metrics: MetricOptions,
    /// The column by which results are also computed for each site.
    pub site: Option<SiteColumn>,
    /// The column with sampling weights. It excludes `site`.
    pub weight: Option<WeightColumn>,
    /// The topics, which are conditions besides the default ones.
    pub topics: Option<Topics>,
    /// The records.
    pub selection: Selection,
    /// The host's cache, and whether checkpoints and embeddings of earlier runs are used.
    pub cache: Option<(PathBuf, bool)>,
    /// The options of structured kinds.
    pub kinds: KindOptions,
    /// Whether the worst records of a structured kind are kept.
    pub wants_worst: bool,
    /// The bar over the records, which first shows the progress on a corpus.
    pub bar: Option<ProgressBar>,
}

/// Compares models on a dataset. `advance` receives the number of further records that are done.
///
/// # Errors
/// A model does not fit the data, a record is invalid, or a runner fails.
pub async fn compare(
    entrants: &[Entrant],
    data: (&str, DatasetFile),
    run: &Run,
    advance: &(dyn Fn(usize) + Sync),
    sink: Option<Sink<'_>>,
) -> Result<Evaluated, CommandError> {
    Ok(Box::pin(compare_in_detail(entrants, data, run, advance, sink))
        .await?
        .0)
}

/// As [`compare`], with the worst records.
pub(crate) async fn compare_in_detail(
    entrants: &[Entrant],
    (name, file): (&str, DatasetFile),
    run: &Run,
    advance: &(dyn Fn(usize) + Sync),
    mut sink: Option<Sink<'_>>,
) -> Result<(Evaluated, Vec<WorstRecord>), CommandError> {
    let (file, fits, observer) = Box::pin(structured::fit(entrants, (name, file), run)).await?;
    let (summary, label) = (file.summary().clone(), file.label().map(str::to_owned));
    let candidates = candidates(entrants, fits, &summary, run);
    let mut details = Details::new(&candidates, &file, run);
    let mut scoring = Scoring::new(&candidates, &summary, observer.as_ref(), run.weight.as_ref())?;
    scoring.conditions = ByCondition::new((entrants, &candidates), &file, run)?;
    let mut metrics = observer
        .as_ref()
        .map(|observer| Observing::new(observer, &candidates, &summary, run.weight.as_ref()));
    let mut sites = BySite::new(run.site.as_ref(), observer.as_ref(), &candidates, &summary)?;
    let mut partly = PartlyLabelled::new(&file, &candidates, run);
    let is_numbered = is_numbered(&file);
    let (on_data, person) = (data_notes(&file, entrants, run), file.reading().person.clone());
    let mut numbers = (0..)
        .filter(|at| run.selection.contains(*at))
        .map(|at| is_numbered.then_some(at + 1));
    // A record is done in parts, one for each model and view.
    let parts = candidates.len() as u128 * u128::from(summary.slice_records.iter().sum::<u64>());
    let records =
        |done: usize| usize::try_from(done as u128 * u128::from(summary.records) / parts.max(1)).unwrap_or(0);
    let done = AtomicUsize::new(0);
    let advance = |more: usize| {
        let before = done.fetch_add(more, Ordering::Relaxed);
        advance(records(before + more) - records(before));
    };
    let take = |predicted: &Predicted| {
        sites.as_mut().map(|sites| sites.add(predicted)).transpose()?;
        partly.iter_mut().for_each(|it| it.add(&candidates, predicted));
        std::thread::scope(|threads| {
            if let Some(metrics) = &mut metrics {
                threads.spawn(|| metrics.add(predicted));
            }
            predicted.records().try_for_each(|(source, outputs)| {
                scoring.add(
                    (source, numbers.next().flatten()),
                    outputs,
                    &mut sink,
                    &mut details,
                )
            })
        })
    };
    let reading = Reading::ahead(file, &run.secret, run.selection.clone());
    reading
        .predict(&candidates, &summary.slices, &advance, take)
        .await?;
    let notes = notes(&candidates, &run.selection)?;
    let mut found = Evaluated {
        label,
        ..scoring.finish(name, metrics.map(|observing| observing.metrics))
    };
    found.notes.splice(0..0, on_data.into_iter().chain(notes));
    let unused = person.filter(|_| found.persons.is_none());
    found.notes.extend(unused.as_deref().map(no_persons));
    for (model, entrant) in found.models.iter_mut().zip(entrants) {
        model.release = entrant.release;
    }
    sites.map(|sites| sites.finish(&mut found)).transpose()?;
    if let Some(partly) = partly {
        Box::pin(partly.finish(&candidates, run, &mut found)).await?;
    }
    let worst = details.map(|details| details.finish(&mut found)).transpose()?;
    Ok((found, worst.unwrap_or_default()))
}

fn data_notes(file: &DatasetFile, entrants: &[Entrant], run: &Run) -> Vec<String> {
    // For a file that is not registered, the caller has all notes of the reader.
    let unlabelled = file.unlabelled().filter(|_| !file.reading().by_row);
    let mut notes = Vec::from_iter(unlabelled.map(str::to_owned));
    if run.weight.is_none() {
        let models = Vec::from_iter(entrants.iter().map(|entrant| &*entrant.signature));
        notes.extend(weights::unused(file, &models));
    }
    notes
}

fn candidates(entrants: &[Entrant], fits: Vec<Fit>, summary: &Summary, run: &Run) -> Vec<Candidate> {
    // A run on fewer records must not remove the checkpoints of one on all.
    let records = format!("{} {}", summary.version, run.selection.count(0));
    let candidate = |(entrant, fit): (&Entrant, Fit)| {
        let mut candidate = Candidate::new(fit, entrant.model.clone());
        let cache = run.cache.as_ref().zip(entrant.digest.as_ref());
        candidate.checkpoints = cache.map(|((root, may_resume), model)| {
            Checkpoints::new(&root.join(CHECKPOINTS), model, &records, *may_resume)
        });
        candidate
    };
    entrants.iter().zip(fits).map(candidate).collect()
}

/// The warning for a person column without any identifier.
pub(crate) fn no_persons(column: &str) -> String {
    format!("warning: no record has a person in '{column}', so all records count as independent")
}

/// Records without ids are numbered as they are for language models, so that separate runs can be joined.
fn is_numbered(file: &DatasetFile) -> bool {
    let reading = file.reading();
    let lacks_ids = reading.by_row
        && reading
            .layout
            .as_ref()
            .is_some_and(|layout| layout.id().is_none());
    lacks_ids
        && file.summary().target.kind().is_none()
        && file.summary().kind != DataKind::Pictures
        && file.unlabelled().is_none()
}

/// Completes a run: removes its checkpoints, and returns what there is to know about it.
fn notes(candidates: &[Candidate], selection: &Selection) -> Result<Vec<String>, CommandError> {
    let mut notes: Vec<String> = selection.note().into_iter().collect();
    for Candidate { fit, checkpoints, .. } in candidates {
        notes.extend(fit.notes.iter().cloned().chain(fit.finish()?));
        if let Some(reused @ 1..) = checkpoints.as_ref().map(Checkpoints::finish) {
            notes.push(format!(
                "{}: resumed an interrupted run, reusing {reused} predictions",
                fit.name
            ));
        }
    }
    Ok(notes)
}

/// Feeds the metrics of the registry. That takes as long as the verdict, so the two run in parallel.
/// The alignment keeps their counters out of each other's cache lines.
#[repr(align(128))]
struct Observing<'s> {
    observer: &'s Observer,
    candidates: &'s [Candidate],
    summary: &'s Summary,
    weight: Option<&'s WeightColumn>,
    metrics: Metrics,
}

impl<'s> Observing<'s> {
    fn new(
        observer: &'s Observer,
        candidates: &'s [Candidate],
        summary: &'s Summary,
        weight: Option<&'s WeightColumn>,
    ) -> Self {
        let is_whole = |slice: &String| summary.file_slices == std::slice::from_ref(slice);
        let metrics = Metrics::new(observer.plan.clone(), summary.slices.iter().map(is_whole));
        Self {
            observer,
            candidates,
            summary,
            weight,
            metrics,
        }
    }

    fn add(&mut self, predicted: &Predicted) {
        let (generated, mut row) = (generated(self.summary), Vec::new());
        for (source, outputs) in predicted.records() {
            self.metrics.begin_record_of(source.person);
            if let Some(column) = self.weight {
                self.metrics.weigh(column.of(source));
            }
            for (slice, is_generated) in generated.iter().enumerate() {
                row.clear();
                for (model, candidate) in self.candidates.iter().enumerate() {
                    if let Some(Some(output)) = outputs.get(model * generated.len() + slice) {
                        row.push(
                            self.observer
                                .observe((model, &candidate.fit), source, &output.prediction),
                        );
                    }
                }
                if !row.is_empty() {
                    self.metrics.add(&row, [slice], *is_generated);
                }
            }
        }
    }
}

/// By slice, whether it is derived from another.
pub(crate) fn generated(summary: &Summary) -> Vec<bool> {
    Vec::from_iter(
        summary
            .slices
            .iter()
            .map(|slice| !summary.file_slices.contains(slice)),
    )
}

/// Scores predictions, and feeds the verdict.
struct Scoring<'s> {
    candidates: &'s [Candidate],
    summary: &'s Summary,
    verdict: Verdict,
    observer: Option<&'s Observer>,
    weight: Option<&'s WeightColumn>,
    conditions: Option<ByCondition>,
    generated: Vec<bool>,
    /// By model; empty with a single view.
    agreements: Vec<Agreement>,
    /// Buffers for one row's scores, and for whether each model was correct in each slice of a record.
    scores: Vec<f64>,
    correct: Vec<bool>,
}

impl<'s> Scoring<'s> {
    fn new(
        candidates: &'s [Candidate],
        summary: &'s Summary,
        observer: Option<&'s Observer>,
        weight: Option<&'s WeightColumn>,
    ) -> Result<Self, CommandError> {
        let mut metrics = candidates
            .iter()
            .map(|candidate| candidate.fit.decoder.score_name());
        let metric = metrics.next().unwrap_or_default();
        if let Some(other) = metrics.find(|other| *other != metric) {
            return Err(invalid(format!(
                "some of these models are scored by {metric} and others by {other}; evaluate them separately"
            )));
        }
        Ok(Self {
            observer,
            weight,
            verdict: Verdict::new(Scope {
                metric: metric.to_owned(),
                models: candidates
                    .iter()
                    .map(|candidate| candidate.fit.name.clone())
                    .collect(),
                slices: summary.slices.clone(),
                has_classes: true,
            })
            .weighted_by(weight.map(WeightColumn::name)),
            conditions: None,
            generated: generated(summary),
            agreements: match summary.slices.len() {
                0 | 1 => Vec::new(),
                _ => vec![Agreement::default(); candidates.len()],
            },
            scores: Vec::new(),
            correct: vec![false; candidates.len() * summary.slices.len()],
            candidates,
            summary,
        })
    }

    fn add(
        &mut self,
        (source, number): (&Source, Option<usize>),
        outputs: &[Option<Output>],
        sink: &mut Option<Sink<'_>>,
        details: &mut Option<Details<'_>>,
    ) -> Result<(), CommandError> {
        let slices = self.summary.slices.len().max(1);
        let label = source
            .target
            .class()
            .filter(|_| details.is_none())
            .map(Target::Text);
        let weight = self.weight.map(|column| column.of(source));
        self.verdict.begin_record_of(source.person);
        self.verdict.weigh(weight.unwrap_or(1.0));
        let (candidates, summary, mut is_first) = (self.candidates, self.summary, true);
        for (slice, name) in summary.slices.iter().enumerate() {
            let is_generated = self.generated.get(slice) == Some(&true);
            let output = |model: usize| outputs.get(model * slices + slice)?.as_ref();
            let row = || {
                (candidates.iter().enumerate())
                    .filter_map(|(model, candidate)| Some((candidate, output(model)?)))
            };
            self.scores.clear();
            for (candidate, output) in row() {
                self.scores.push(candidate.fit.score(source, &output.prediction)?);
            }
            if self.scores.is_empty() {
                continue;
            }
            self.verdict.add(&Row {
                target: label.or(source.target.value().map(Target::Value)),
                slices: &[slice],
                is_generated,
                scores: &self.scores,
            });
            let correct = self.correct.iter_mut().skip(slice).step_by(slices);
            correct
                .zip(&self.scores)
                .for_each(|(correct, score)| *correct = *score == 1.0);
            if is_generated {
                continue;
            }
            if let Some(conditions) = self.conditions.as_mut().filter(|_| std::mem::take(&mut is_first)) {
                conditions.add(source, name, &self.scores);
            }
            for (model, (candidate, output)) in row().enumerate() {
                let class = output.prediction.text();
                self.verdict
                    .predicted(model, class.as_deref().map(|class| candidate.fit.label(class)));
            }
            let view = || source.views.get(name.as_str());
            if let Some(details) = details
                && let Some(view) = view()
            {
                let predictions = row().map(|(_, output)| output.prediction.text().unwrap_or_default());
                details.add(source, view, &Vec::from_iter(predictions), &self.scores);
            }
            if let Some(sink) = sink {
                sink(Scored {
                    id: number.map_or_else(|| source.record_id.clone(), |number| number.to_string()),
                    person: source.person,
                    weight,
                    text: view().and_then(text),
                    truth: Some(source.target.to_string().into()),
                    view: (self.summary.file_slices.len() > 1).then(|| name.as_str().into()),
                    slices: Vec::new(),
                    answers: self.answers(row()),
                })?;
            }
        }
        for (agreement, correct) in self.agreements.iter_mut().zip(self.correct.chunks(slices)) {
            agreement.add(correct);
        }
        Ok(())
    }

    /// The per-record results of the last row.
    fn answers<'r>(&self, row: impl Iterator<Item = (&'r Candidate, &'r Output)>) -> Vec<Vec<Answer>> {
        let scored = row.zip(&self.scores).enumerate();
        Vec::from_iter(scored.map(|(model, ((Candidate { fit, .. }, output), score))| {
            let probabilities = self
                .observer
                .and_then(|observer| observer.probabilities((model, fit), &output.prediction));
            vec![Answer {
                probabilities,
                ..answer(fit, output, *score)
            }]
        }))
    }

    fn finish(self, dataset: &str, metrics: Option<Metrics>) -> Evaluated {
        let Summary {
            records,
            slice_records,
            target,
            ..
        } = self.summary;
        let is_complete = slice_records.iter().all(|present| present == records);
        let mut found = self.verdict.finish(dataset);
        if let Some(metrics) = metrics {
            metrics.finish().apply(&mut found, &self.summary.slices);
        }
        found.view_correlation = view_correlation(&self.agreements)
            .filter(|_| is_complete && *target == TargetKind::Class && self.weight.is_none());
        if let Some(conditions) = self.conditions {
            conditions.finish(&mut found);
        } else if self.weight.is_some() {
            found
                .notes
                .push("findings are not computed for weighted records".to_owned());
        }
        // As on a leaderboard, every slice has the same weight.
        for model in &mut found.models {
            let sum: Option<f64> = model.slices.values().copied().sum();
            model.score = sum.map(|sum| sum / model.slices.len().max(1) as f64);
        }
        found
    }
}

fn text(view: &View) -> Option<Box<str>> {
    match view {
        View::Query(query) => Some(query.text.as_str().into()),
        other => other.text().map(Into::into),
    }
}

#[expect(
    clippy::cast_possible_truncation,
    reason = "seven digits of a score are enough"
)]
fn answer(fit: &Fit, output: &Output, score: f64) -> Answer {
    let read = match &output.prediction {
        Prediction::Value(value) => Some(value.to_string().into()),
        other => other.text().map(|class| fit.label(&class).into()),
    };
    Answer {
        score: score as f32,
        read,
        seconds: output.latency.map(|latency| latency.as_secs_f32()),
        ..Answer::default()
    }
}
