//! Passes per-record results that are held in memory to the analysis: those of language models and of result files.

use std::collections::BTreeSet;

use fieldmark_eval::{
    Analysis, Answer, ConditionPlan, Label, LabelMargins, Labels, MetricPlan, ModelInfo, RecordInfo, Row,
    RowPrediction, RunInfo, Samples, Scope, Scored, Slice,
};
use fieldmark_fl::registry::Kind;
use fieldmark_fl::selection::probability_bin;
use fieldmark_node_data::View;
use fieldmark_prediction::conditions::RequestConditions;
use fieldmark_protocol::task::{Conditions, LEVELS_MAX};
use fieldmark_results::{Answering, CommandError, Evaluated, MetricOptions};
use fieldmark_scorers::{ABSOLUTE_ERROR, ACCURACY};
use rustc_hash::FxHashMap;

use crate::findings;
use crate::samples::{CLASSES_MAX, SampleObserver, find, values};

#[cfg(test)]
mod tests;

/// The result with all metrics that apply. A threshold changes the predictions and scores in `samples`. `labels` is the label check of
/// recorded traffic.
pub(crate) fn analyse(
    samples: &mut Samples,
    options: &MetricOptions,
    labels: Option<LabelMargins>,
    info: RunInfo,
) -> Result<Evaluated, CommandError> {
    let observer = SampleObserver::new(samples, options)?;
    if let Some(observer) = observer.as_ref().filter(|_| options.threshold.is_some()) {
        observer.apply_threshold(samples);
    }
    let texts = findings::of_texts(samples, info.task.is_some());
    let reader = RequestConditions::new(&texts, None);
    let plan = observer.as_ref().map(|own| own.plan.clone());
    let scope = scope(samples, plan, labels, texts);
    let mut coder = Coder {
        is_regression: samples.metric == ABSOLUTE_ERROR.name,
        classes: scope.classes.clone(),
        ..Coder::default()
    };
    let mut analysis = Analysis::new(scope, samples.sample.clone())?;
    let mut persons = BTreeSet::new();
    if samples
        .records
        .iter()
        .all(|record| record.person.is_some_and(|person| persons.insert(person)))
    {
        analysis.with_one_record_per_person();
    }
    let (mut scores, mut slices, mut observations) = (Vec::new(), Vec::new(), Vec::new());
    let mut previous = None;
    for record in &samples.records {
        // Rows of one record follow one another, and are not independent.
        let key = (&record.id, record.person, record.weight, &record.site);
        if previous.replace(key) != Some(key) {
            analysis.begin(record_info(record))?;
        }
        scores.clear();
        scores.extend((0..samples.models.len()).map(|model| f64::from(record.score(model))));
        slices.clear();
        let flags = record.slices.iter().enumerate();
        slices.extend(flags.filter_map(|(at, is_in)| is_in.then_some(at)));
        observations.clear();
        for repetition in 0..record.answers.iter().map(Vec::len).max().unwrap_or(0) {
            observations.extend(record.answers.iter().enumerate().filter_map(|(model, answers)| {
                let observer = observer.as_ref()?;
                let answer = answers.get(repetition % answers.len().max(1));
                Some(
                    answer
                        .map(|own| observer.observe(model, record.truth.as_deref(), own))
                        .unwrap_or_default(),
                )
            }));
        }
        let label = coder.label(record, &mut analysis);
        let text = record.text.as_deref().map(|text| View::Text(text.into()));
        let predictions = coder.predictions(record, &mut analysis);
        analysis.add(&Row {
            label: label.unwrap_or_default(),
            slices: &slices,
            scores: &scores,
            predictions,
            observations: &observations,
            levels: &text.map(|text| reader.levels_of_view(&text)).unwrap_or_default(),
            cells: &Vec::from_iter(record.cells.lines()),
            ..Row::default()
        });
    }
    for record in &samples.unlabelled {
        let predictions = coder.predictions(record, &mut analysis);
        analysis.add_unlabelled(record_info(record), predictions);
    }
    finish(analysis, samples, info)
}

/// The result, unless the predictions contradict what the labels were assumed to mean.
fn finish(analysis: Analysis, samples: &Samples, info: RunInfo) -> Result<Evaluated, CommandError> {
    let has_views = samples.records.iter().any(|record| record.view.is_some());
    let records = (!has_views).then_some(samples.records.len() as u64);
    let name = info.dataset.clone();
    let mut analysed = analysis.finish(RunInfo { records, ..info })?;
    let has_classes = samples.assumes_classes && samples.metric == ACCURACY.name;
    let misfit = analysed.misfit.take().filter(|_| has_classes);
    let labels = samples
        .records
        .iter()
        .filter_map(|record| record.truth.as_deref());
    match misfit.and_then(|misfit| crate::binding::Assumptions::contradicted_scores(misfit, labels)) {
        Some(refusal) => Err(refusal.of(name)),
        None => analysed.identified(),
    }
}

/// What the records state of each model: its times and tokens.
pub(crate) fn model_infos(samples: &Samples) -> Vec<ModelInfo> {
    let info = |model| ModelInfo {
        answering: answering(&samples.records, model),
        ..ModelInfo::default()
    };
    (0..samples.models.len()).map(info).collect()
}

fn scope(
    samples: &Samples,
    plan: Option<MetricPlan>,
    labels: Option<LabelMargins>,
    texts: Conditions,
) -> Scope {
    let slice = |(at, name): (usize, &String)| Slice {
        name: Some(name.clone()),
        is_whole: samples
            .records
            .iter()
            .all(|record| record.slices.get(at) == Some(&true)),
    };
    let kind = plan.as_ref().map(|plan| plan.setting.kind);
    let classes = classes(samples, kind).unwrap_or_default();
    let has_classes = samples.metric == ACCURACY.name && kind != Some(Kind::Labels);
    let mut conditions = ConditionPlan::of_classes(if has_classes { &classes } else { &[] }, &samples.metric);
    conditions.families = texts.families;
    findings::add_stored(&mut conditions, samples);
    Scope {
        score: samples.metric.clone(),
        models: samples.models.clone(),
        slices: samples.slices.iter().enumerate().map(slice).collect(),
        conditions: Some(conditions),
        classes,
        plan,
        labels: match labels {
            Some(margins) => Labels::Checked(margins),
            None if samples.unlabelled.is_empty() && samples.sample.unlabelled == 0 => Labels::Complete,
            None => Labels::Partial,
        },
    }
}

/// The distinct labels, if the models are classifiers or there are few of them.
fn classes(samples: &Samples, kind: Option<Kind>) -> Option<Vec<String>> {
    let mut classes = BTreeSet::new();
    for record in samples.records.iter().filter(|_| kind != Some(Kind::Value)) {
        classes.insert(record.truth.as_deref().filter(|_| classes.len() <= LEVELS_MAX)?);
    }
    // Hundreds of labels with few records each are free-form answers, such as numbers.
    let records_min = if classes.len() <= CLASSES_MAX { 2 } else { 10 };
    let are_few = (2..=LEVELS_MAX.min(samples.records.len() / records_min)).contains(&classes.len());
    (are_few || kind == Some(Kind::Class)).then(|| classes.into_iter().map(str::to_owned).collect())
}

fn record_info(record: &Scored) -> RecordInfo<'_> {
    RecordInfo {
        person: record.person,
        weight: record.weight,
        site: record.site.as_deref(),
    }
}

/// Gives stored predictions their class codes. Each spelling is looked up once, so it has one code in labelled and unlabelled rows.
#[derive(Default)]
struct Coder<'s> {
    is_regression: bool,
    classes: Vec<String>,
    codes: FxHashMap<&'s str, Option<u16>>,
    row: Vec<RowPrediction>,
}

impl<'s> Coder<'s> {
    fn label(&self, record: &Scored, analysis: &mut Analysis) -> Option<Label> {
        let truth = record.truth.as_deref()?;
        match self.is_regression {
            true => truth.parse().ok().map(Label::Value),
            false => analysis.class(truth).map(Label::Class),
        }
    }

    fn predictions(&mut self, record: &'s Scored, analysis: &mut Analysis) -> &[RowPrediction] {
        self.row.clear();
        for answers in &record.answers {
            let prediction = answers
                .first()
                .and_then(|answer| self.prediction(answer, analysis));
            self.row.push(prediction.unwrap_or_default());
        }
        &self.row
    }

    fn prediction(&mut self, answer: &'s Answer, analysis: &mut Analysis) -> Option<RowPrediction> {
        let read = answer.read.as_deref()?;
        if self.classes.is_empty() {
            return read
                .parse()
                .ok()
                .filter(|_| self.is_regression)
                .map(RowPrediction::Value);
        }
        let code = || analysis.class(find(&self.classes, read).map_or(read, String::as_str));
        Some(RowPrediction::Class {
            code: (*self.codes.entry(read).or_insert_with(code))?,
            bin: probability_bin(values(answer)),
        })
    }
}

/// How a model answered, where its answers have times or tokens.
fn answering(records: &[Scored], model: usize) -> Option<Answering> {
    let answers = || {
        records
            .iter()
            .filter_map(|record| record.answers.get(model))
            .flatten()
    };
    let mut seconds: Vec<f32> = answers().filter_map(|answer| answer.seconds).collect();
    let middle = seconds.len() / 2;
    let half = (!seconds.is_empty()).then(|| *seconds.select_nth_unstable_by(middle, f32::total_cmp).1);
    let tokens = |of: fn(&Answer) -> Option<u32>| {
        let known = answers().filter_map(of).map(u64::from);
        known.reduce(|sum, count| sum + count)
    };
    let found = Answering {
        half_within: half.map(f64::from),
        tokens_in: tokens(|answer| answer.tokens_in),
        tokens_out: tokens(|answer| answer.tokens_out),
        unread: answers().filter(|answer| answer.is_unread).count() as u64,
        truncated: answers().filter(|answer| answer.is_truncated).count() as u64,
        ..Answering::default()
    };
    (found != Answering::default()).then_some(found)
}
