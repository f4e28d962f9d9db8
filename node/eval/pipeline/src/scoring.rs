//! Scores the predictions of running models, and passes them to the analysis as rows.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_eval::{
    Analysis, Answer, Label, Labels, ModelInfo, RecordInfo, Row, RowPrediction, RunInfo, Scope, Scored,
    Slice, WorstRecord,
};
use fieldmark_fl::interval::{Agreement, view_correlation};
use fieldmark_fl::registry::{Kind, Observation};
use fieldmark_fl::selection::probability_bin;
use fieldmark_node_data::{DataKind, DatasetFile, Source, Summary, TargetKind, View};
use fieldmark_prediction::{Embedder, Prediction, Record};
use fieldmark_results::{CommandError, Evaluated};

use crate::details::Details;
use crate::findings::{self, RecordReader};
use crate::host::invalid;
use crate::observer::Observer;
use crate::packaged::{Entrant, Run, Sink};
use crate::reading::Selection;
use crate::runner::{Candidate, Fit, Output};

/// The slice that has every row as it is in the file.
pub(crate) const CLEAN: &str = "clean";

/// The state of one comparison.
pub(crate) struct Scoring<'s> {
    pub(crate) analysis: Analysis,
    pub(crate) candidates: &'s [Candidate],
    pub(crate) run: &'s Run,
    pub(crate) observer: Option<&'s Observer>,
    pub(crate) conditions: RecordReader,
    summary: Summary,
    label: Option<String>,
    details: Option<Details<'s>>,
    /// The number of the last record, if records have no ids.
    number: Option<usize>,
    /// By model; empty unless the correlation between views is reported.
    agreements: Vec<Agreement>,
    /// Buffers for one row, by model.
    pub(crate) scores: Vec<f64>,
    pub(crate) predictions: Vec<RowPrediction>,
    pub(crate) observations: Vec<Observation>,
    /// A buffer for whether each model was correct in each slice of a record.
    correct: Vec<bool>,
}

impl<'s> Scoring<'s> {
    pub(crate) fn new(
        entrants: &[Entrant],
        candidates: &'s [Candidate],
        observer: Option<&'s Observer>,
        file: &DatasetFile,
        run: &'s Run,
    ) -> Result<Self, CommandError> {
        let summary = file.summary().clone();
        let models = Vec::from_iter(entrants.iter().map(|entrant| &*entrant.signature));
        let details = Details::new(candidates, file, run);
        let score = score_name(candidates)?;
        let mut seen = BTreeSet::new();
        let names = summary.labels.iter().map(|label| truth(candidates, label));
        let labels = Vec::from_iter(names.filter(|name| seen.insert(*name)).map(str::to_owned));
        let plan = candidates
            .first()
            .map(|first| findings::plan(&models, &first.fit.decoder, (file, &labels), run));
        let (plan, conditions) = plan.transpose()?.flatten().unzip();
        let mut sample = run.describe(file, &models);
        sample
            .notes
            .extend(plan.as_ref().and_then(|_| findings::filled_note(file)));
        let scope = Scope {
            score,
            models: candidates
                .iter()
                .map(|candidate| candidate.fit.name.clone())
                .collect(),
            slices: slices(file, run),
            classes: if details.is_none() { labels } else { Vec::new() },
            plan: observer.map(|observer| observer.plan.clone()),
            conditions: plan,
            labels: match (&run.labels, file.unlabelled()) {
                (Some(margins), None) => Labels::Checked(margins.clone()),
                (Some(margins), Some(_)) => Labels::Confined(margins.clone()),
                (None, Some(_)) => Labels::Partial,
                (None, None) => Labels::Complete,
            },
        };
        let mut analysis = Analysis::new(scope, sample)?;
        if crate::units::has_one_record_per_person(file) {
            analysis.with_one_record_per_person();
        }
        let has_clean = summary.slices.iter().any(|slice| slice == CLEAN);
        if observer.is_none() || !has_clean || matches!(run.selection, Selection::Marked(_)) {
            analysis.abandon_label_check();
        }
        let correlated = if is_correlated(file, run) {
            candidates.len()
        } else {
            0
        };
        Ok(Self {
            label: file.label().map(str::to_owned),
            number: is_numbered(file).then_some(0),
            agreements: vec![Agreement::default(); correlated],
            scores: Vec::new(),
            predictions: Vec::new(),
            observations: Vec::new(),
            correct: vec![false; candidates.len() * summary.slices.len()],
            analysis,
            candidates,
            run,
            observer,
            summary,
            details,
            conditions: conditions.unwrap_or_default(),
        })
    }

    /// Begins the next record.
    #[inline]
    pub(crate) fn begin(&mut self, record: RecordInfo<'_>) -> Result<(), CommandError> {
        if let Some(number) = &mut self.number {
            *number = 1
                + (*number..)
                    .find(|at| self.run.selection.contains(*at))
                    .unwrap_or(0);
        }
        self.analysis.begin(record)
    }

    /// Adds a record with its outputs, by model and slice.
    pub(crate) fn add(
        &mut self,
        source: &Source,
        outputs: &[Option<Output>],
        sink: &mut Option<Sink<'_>>,
    ) -> Result<(), CommandError> {
        let site = self
            .run
            .site
            .as_ref()
            .and_then(|column| column.site(source, &self.summary.file_slices));
        let record = RecordInfo {
            person: source.person,
            weight: self.run.weight.as_ref().map(|column| column.of(source)),
            site: site.as_deref(),
        };
        self.begin(record)?;
        let name = source.target.class().map(|label| truth(self.candidates, label));
        let class = name.and_then(|name| self.analysis.class(name));
        let shown = || name.map_or_else(|| source.target.to_string(), str::to_owned);
        let label = class
            .map(Label::Class)
            .or(source.target.value().map(Label::Value));
        let slices = self.summary.slices.len().max(1);
        for slice in 0..slices {
            let row = outputs.iter().skip(slice).step_by(slices).flatten();
            self.score(source, row.clone())?;
            let Some(name) = self.summary.slices.get(slice).filter(|_| !self.scores.is_empty()) else {
                continue;
            };
            let is_generated = !self.summary.file_slices.contains(name);
            let view = source.views.get(name.as_str()).filter(|_| !is_generated);
            let words = &source.attributes;
            let levels = (self.conditions.levels.as_ref().zip(view))
                .map(|(reader, view)| reader.levels(Record { view, words }));
            self.analysis.add(&Row {
                label: label.unwrap_or_default(),
                slices: &[slice],
                is_generated,
                scores: &self.scores,
                predictions: &self.predictions,
                observations: &self.observations,
                entities: &entities(self.candidates, source, row.clone()),
                levels: levels.as_deref().unwrap_or_default(),
                numbers: view.and_then(View::numbers).unwrap_or_default(),
                cells: &Vec::from_iter(self.conditions.cells(source).iter().map(|cell| &**cell)),
            });
            let correct = self.correct.iter_mut().skip(slice).step_by(slices);
            correct
                .zip(&self.scores)
                .for_each(|(correct, score)| *correct = *score == 1.0);
            if let Some((details, view)) = self.details.as_mut().zip(view) {
                let predictions = row
                    .clone()
                    .map(|output| output.prediction.text().unwrap_or_default());
                details.add(source, view, &Vec::from_iter(predictions), &self.scores);
            }
            if let Some(sink) = sink.as_mut().filter(|_| !is_generated) {
                sink(Scored {
                    text: view.and_then(text),
                    truth: Some(shown().into()),
                    view: (self.summary.file_slices.len() > 1).then(|| name.as_str().into()),
                    ..self.scored(&source.record_id, record, row)
                })?;
            }
        }
        for (agreement, correct) in self.agreements.iter_mut().zip(self.correct.chunks(slices)) {
            agreement.add(correct);
        }
        Ok(())
    }

    /// Adds a record without a label, with each model's output.
    pub(crate) fn add_unlabelled(
        &mut self,
        source: &Source,
        outputs: &[Option<Output>],
        sink: &mut Option<Sink<'_>>,
    ) -> Result<(), CommandError> {
        let site = self
            .run
            .site
            .as_ref()
            .and_then(|column| column.site(source, &self.summary.file_slices));
        let record = RecordInfo {
            person: source.person,
            weight: None,
            site: site.as_deref(),
        };
        self.scores.fill(0.0);
        self.code(outputs.iter().flatten());
        self.analysis.add_unlabelled(record, &self.predictions);
        sink.iter_mut()
            .try_for_each(|sink| sink(self.scored(&source.record_id, record, outputs.iter().flatten())))
    }

    pub(crate) fn finish(
        mut self,
        dataset: &str,
        entrants: &[Entrant],
    ) -> Result<(Evaluated, Vec<WorstRecord>), CommandError> {
        let model = |(at, entrant): (usize, &Entrant)| {
            let details = self.details.as_mut();
            let breakdown =
                details.map(|own| own.breakdown(at, &entrant.signature.title, &mut self.analysis.sample));
            Ok(ModelInfo {
                release: entrant.release,
                answering: None,
                is_embedding_model: Embedder::new(&entrant.signature).is_some(),
                breakdown: breakdown
                    .transpose()
                    .map_err(|refusal| refusal.of(dataset))?
                    .flatten(),
            })
        };
        let info = RunInfo {
            models: entrants
                .iter()
                .enumerate()
                .map(model)
                .collect::<Result<_, CommandError>>()?,
            dataset: dataset.to_owned(),
            label: self.label,
            view_correlation: view_correlation(&self.agreements),
            // Slices of traffic differ in size and need not cover it, so their mean says little.
            averages_slices: self.run.labels.is_none(),
            ..self.run.info.clone()
        };
        let worst = self
            .details
            .map(|own| own.finish(&mut self.analysis.sample))
            .transpose()?;
        let mut analysed = self.analysis.finish(info)?;
        let (misfit, binding) = (analysed.misfit.take(), self.run.binding.as_ref());
        if let Some(refusal) =
            binding.and_then(|own| own.assumptions.contradicted(misfit, analysed.is_unrelated))
        {
            return Err(refusal.of(dataset));
        }
        Ok((analysed.identified()?, worst.unwrap_or_default()))
    }

    /// Fills the buffers of a row.
    fn score<'o>(
        &mut self,
        source: &Source,
        row: impl Iterator<Item = &'o Output> + Clone,
    ) -> Result<(), CommandError> {
        self.scores.clear();
        self.observations.clear();
        for (model, (Candidate { fit, .. }, output)) in self.candidates.iter().zip(row.clone()).enumerate() {
            self.scores.push(fit.score(source, &output.prediction)?);
            let observed = self
                .observer
                .map(|own| own.observe((model, fit), source, &output.prediction));
            self.observations.extend(observed);
        }
        self.code(row);
        Ok(())
    }

    pub(crate) fn code<'o>(&mut self, row: impl Iterator<Item = &'o Output>) {
        self.predictions.clear();
        for (Candidate { fit, .. }, Output { prediction, .. }) in self.candidates.iter().zip(row) {
            let bin = match prediction {
                Prediction::Value(value) => {
                    self.predictions.push(RowPrediction::Value(*value));
                    continue;
                }
                Prediction::Class(_, scores) if self.analysis.checks_labels() => {
                    probability_bin(&scores.probabilities().unwrap_or_default())
                }
                _ => None,
            };
            let code = prediction
                .text()
                .and_then(|class| self.analysis.class(truth(self.candidates, fit.label(&class))));
            self.predictions
                .push(code.map_or(RowPrediction::Other, |code| RowPrediction::Class { code, bin }));
        }
    }

    /// The per-record results of the last row.
    pub(crate) fn scored<'o>(
        &self,
        id: &str,
        record: RecordInfo<'_>,
        row: impl Iterator<Item = &'o Output>,
    ) -> Scored {
        let answers = self.candidates.iter().zip(row).enumerate();
        let answers = answers.map(|(model, (Candidate { fit, .. }, output))| {
            vec![Answer {
                probabilities: self
                    .observer
                    .and_then(|own| own.probabilities((model, fit), &output.prediction)),
                ..answer(
                    self.candidates,
                    fit,
                    output,
                    self.scores.get(model).copied().unwrap_or(0.0),
                )
            }]
        });
        Scored {
            id: self
                .number
                .map_or_else(|| id.to_owned(), |number| number.to_string()),
            person: record.person,
            weight: record.weight,
            site: record.site.map(Into::into),
            answers: answers.collect(),
            ..Scored::default()
        }
    }
}

/// The name under which results show a label.
fn truth<'s>(candidates: &'s [Candidate], label: &'s str) -> &'s str {
    Fit::shared_name(candidates.iter().map(|candidate| &candidate.fit), label)
}

/// The slices of traffic are subsets of it, unless corruptions add views.
fn has_views(file: &DatasetFile, run: &Run) -> bool {
    run.labels.is_none() || !file.reading().corruptions.is_empty()
}

fn slices(file: &DatasetFile, run: &Run) -> Vec<Slice> {
    let lists_clean = has_views(file, run) || file.reading().slices.iter().any(|rule| rule.slice == CLEAN);
    let slice = |name: &String| Slice {
        name: (lists_clean || name != CLEAN).then(|| name.clone()),
        is_whole: file.summary().file_slices == std::slice::from_ref(name),
    };
    file.summary().slices.iter().map(slice).collect()
}

/// Whether the correlation between views is reported.
fn is_correlated(file: &DatasetFile, run: &Run) -> bool {
    let summary = file.summary();
    has_views(file, run)
        && summary.slices.len() > 1
        && (summary.slice_records.iter()).all(|present| *present == summary.records)
        && summary.target == TargetKind::Class
        && run.weight.is_none()
}

/// The per-record score that all models share.
fn score_name(candidates: &[Candidate]) -> Result<String, CommandError> {
    let mut names = candidates
        .iter()
        .map(|candidate| candidate.fit.decoder.score_name());
    let name = names.next().unwrap_or_default();
    match names.find(|other| *other != name) {
        Some(other) => Err(invalid(format!(
            "some of these models are scored by {name} and others by {other}; evaluate them separately"
        ))),
        None => Ok(name.to_owned()),
    }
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
fn answer(candidates: &[Candidate], fit: &Fit, output: &Output, score: f64) -> Answer {
    let read = match &output.prediction {
        Prediction::Value(value) => Some(value.to_string().into()),
        other => other
            .text()
            .map(|class| truth(candidates, fit.label(&class)).into()),
    };
    Answer {
        score: score as f32,
        read,
        seconds: output.latency.map(|latency| latency.as_secs_f32()),
        ..Answer::default()
    }
}

/// Each model's found and missed annotations by type; empty unless they find entities.
fn entities<'o>(
    candidates: &[Candidate],
    source: &Source,
    row: impl Iterator<Item = &'o Output>,
) -> Vec<BTreeMap<String, [u32; 2]>> {
    let of_model = |(candidate, output): (&Candidate, &Output)| {
        let model = candidate
            .fit
            .decoder
            .structured()
            .filter(|model| model.kind() == Kind::Entities)?;
        let measure = |prediction: Option<&str>| model.measure(source.target.class()?, prediction).ok();
        let measured = measure(output.prediction.text().as_deref()).or_else(|| measure(None));
        Some(measured.map(|measured| measured.entities).unwrap_or_default())
    };
    candidates.iter().zip(row).map_while(of_model).collect()
}
