//! Logged predictions in a feedback window: which model of the series a log stands for, and how one prediction is scored.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use fieldmark_fl::registry::{Definition, Needs};
use fieldmark_fl::schema::ViewOutcome;
use fieldmark_node_core::served::{self, text};
use fieldmark_node_data::Source;
use fieldmark_prediction::{Decoder, LabelRules, Prediction, Recorded, Regressor, binary_names};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::task::{Extra, ScoreKind, Statistic, Task};
use fieldmark_results::traffic::{ServedModel, ServedOutput};
use fieldmark_tensors::packed;

use crate::private_eval::judge::Question;
use crate::services::handle::NodeHandle;
use crate::services::traffic::classes;

/// The latest logged prediction of a model, which stands for its log when a series is joined.
#[derive(Debug)]
pub(crate) struct LogSample {
    pub(crate) model: ServedModel,
    pub(crate) prediction: served::Prediction,
    /// Its packed input; empty if none was logged.
    pub(crate) input: Vec<u8>,
}

/// Why requests like these could not be scored on every model of a series, and what to do about it. Oldest samples come first.
pub(crate) fn log_problems(
    node: &NodeHandle,
    task: &Task,
    is_trusted: bool,
    samples: &[LogSample],
) -> Vec<String> {
    let extra = &task.statistics.extra;
    let Some(latest) = samples.last().filter(|_| !task.reports_ratings()) else {
        return Vec::new();
    };
    let question = Question::new(&[], extra);
    let with_input = samples.iter().rfind(|sample| !sample.input.is_empty());
    let stored =
        with_input.and_then(|sample| Some((sample, packed::decode(sample.input.clone().into()).ok()?)));
    let problem = |column: Column| {
        let title = column.title();
        let why = match (node.runners.signature(column.id), &stored) {
            _ if task.statistics.external(&column.id).is_some() => "it is not a release".to_owned(),
            (_, None) => "your log has no inputs".to_owned(),
            (Err(_), _) => return None,
            (Ok(signature), Some((sample, stored))) => match super::inputs_for(stored, &signature) {
                Ok(_) => {
                    return class_problem(extra, &sample.model, question.label_classes(&signature.labels));
                }
                Err(why) => why,
            },
        };
        let fix = match samples.iter().rfind(|sample| column.is(&sample.model)) {
            _ if !extra.scores_logs() => "this series scores no logged predictions; log the model's inputs with --inputs".to_owned(),
            None => format!("its predictions are not logged; log them for the same request ids under the name {title}"),
            Some(_) if !is_trusted => "isolated mode scores no logged predictions; join with --trust-models, or log the model's inputs with --inputs".to_owned(),
            Some(sample) => {
                let unread = restored(&question, &sample.prediction, &sample.model).err();
                return class_problem(extra, &sample.model, question.label_classes(&latest.model.labels))
                    .or_else(|| Some(format!("the log of {title} cannot be scored: {}", unread?)));
            }
        };
        Some(format!("{title} cannot be replayed ({why}), and {fix}"))
    };
    let mut problems = Vec::from_iter(Column::all(node, task).into_iter().filter_map(problem));
    problems.dedup();
    problems
}

fn class_problem(extra: &Extra, model: &ServedModel, wanted: &[String]) -> Option<String> {
    (!wanted.is_empty() && names(extra, &model.labels, wanted).is_none()).then(|| {
        format!(
            "the log of {} has the classes {:?}, which do not match {wanted:?}; log it with those as --classes",
            model.title(),
            model.labels
        )
    })
}

/// A model of a series.
#[derive(Debug)]
pub(super) struct Column {
    id: RecordId,
    name: String,
    /// Empty for an external model, which stands for every version.
    version: String,
    /// Whether no other model of the series has its name, so that a log needs no version.
    is_unique: bool,
}

impl Column {
    /// In the task's order.
    pub(super) fn all(node: &NodeHandle, task: &Task) -> Vec<Self> {
        let named = |id: RecordId| match (task.statistics.external(&id), node.runners.release(id)) {
            (Some(model), _) => (id, model.name.clone(), String::new()),
            (None, Ok(release)) => (id, release.name, release.version),
            (None, Err(_)) => (id, id.short(), String::new()),
        };
        let all = Vec::from_iter(task.statistics.models().into_iter().map(named));
        let column = |(id, name, version): (RecordId, String, String)| Self {
            is_unique: all.iter().filter(|(_, other, _)| *other == name).count() == 1,
            id,
            name,
            version,
        };
        all.iter().cloned().map(column).collect()
    }

    /// Whether a log is of this model.
    pub(super) fn is(&self, model: &ServedModel) -> bool {
        let is_any_version = self.is_unique && (self.version.is_empty() || model.version.is_empty());
        self.id == model.id || self.title() == model.base_title() || self.name == model.name && is_any_version
    }

    fn title(&self) -> String {
        match self.version.as_str() {
            "" => self.name.clone(),
            version => format!("{}@{version}", self.name),
        }
    }
}

/// The descriptions of the models in one window, each read once.
#[derive(Debug, Default)]
pub(super) struct Models(BTreeMap<RecordId, Arc<ServedModel>>);

impl Models {
    /// Each prediction with its model. One that is unknown has no name and no classes.
    pub(super) fn of<'p>(
        &mut self,
        store: &dyn Read,
        predictions: &'p [served::Prediction],
    ) -> Vec<(&'p served::Prediction, Arc<ServedModel>)> {
        let read = |id: &RecordId| {
            let unknown = || ServedModel::described("", "", Vec::new(), ServedOutput::Other, None);
            Arc::new(served::model(store, id).ok().flatten().unwrap_or_else(unknown))
        };
        predictions
            .iter()
            .map(|kept| {
                (
                    kept,
                    Arc::clone(self.0.entry(kept.release).or_insert_with_key(read)),
                )
            })
            .collect()
    }
}

/// The outcome of a logged prediction; `None` if the log lacks what the task measures.
pub(super) fn view(
    question: &Question<'_>,
    (kept, model): (&served::Prediction, &ServedModel),
    source: &Source,
) -> Option<ViewOutcome> {
    let (decoder, prediction) = restored(question, kept, model).ok()?;
    if let Some(model) = decoder.structured() {
        // The prediction was valid when it was logged, so this is a label that does not fit it.
        model.measure(source.target.class()?, Some(&kept.answer)).ok()?;
    }
    let prediction = prediction.filter(|_| !kept.is_unanswered);
    let view = prediction.and_then(|prediction| question.read(&decoder, &source.target, &prediction).ok());
    Some(view.unwrap_or_else(|| question.failed(&decoder, source)))
}

/// A logged prediction in the task's terms, as if its model had run.
fn restored(
    question: &Question<'_>,
    kept: &served::Prediction,
    model: &ServedModel,
) -> Result<(Decoder, Option<Prediction>), String> {
    let extra = question.extra;
    if question.kind().is_some() {
        return super::annotated::restored(question, kept, model);
    }
    match (model.output, extra.target_range) {
        (ServedOutput::Value, Some(_)) => {
            return Ok((
                Decoder::Value(Regressor::default()),
                number(&kept.answer).map(Prediction::Value),
            ));
        }
        (_, Some(_)) => {
            return Err("the series measures a regression; log numbers, with --target value".to_owned());
        }
        (ServedOutput::Text, None) => {}
        (_, None) => {
            return Err("the series measures classes or text, which the log does not hold".to_owned());
        }
    }
    if model.labels.is_empty() {
        text::measurable(extra).map_err(|_| "it holds free text; log it with --classes")?;
        return Ok((Decoder::Text, Some(Prediction::Text(kept.answer.clone()))));
    }
    let classes = question.label_classes(&model.labels);
    let names = names(extra, &model.labels, classes).ok_or("its classes are not those of the series")?;
    let has_probabilities = kept.probabilities.len() == names.len();
    if !has_probabilities && !kept.is_unanswered && needs_probabilities(extra) {
        return Err("the series needs probabilities; log that of each class with --probabilities, or for two classes that of the predicted one with --confidence".to_owned());
    }
    let predicted = model
        .labels
        .iter()
        .zip(&names)
        .find(|(own, _)| **own == kept.answer)
        .map(|(_, name)| name);
    let probability = |class: &String| match has_probabilities {
        true => names
            .iter()
            .zip(&kept.probabilities)
            .find(|(name, _)| *name == class)
            .map_or(0.0, |(_, p)| *p),
        false => f32::from(predicted == Some(class)),
    };
    let mut recorded = Recorded::new(classes.to_vec(), false);
    recorded.decoder = question
        .for_metric(recorded.decoder)
        .map_err(|why| why.to_string())?;
    let prediction = recorded.prediction(
        predicted.map(String::as_str),
        &Vec::from_iter(classes.iter().map(probability)),
    );
    Ok((recorded.decoder, prediction))
}

fn needs_probabilities(extra: &Extra) -> bool {
    let metric = extra
        .ranking
        .as_ref()
        .and_then(|ranking| Definition::named(&ranking.metric));
    let statistics = [
        Statistic::ScoreHistogram,
        Statistic::CalibrationBins,
        Statistic::Brier,
        Statistic::LogLoss,
    ];
    metric.is_some_and(|metric| metric.needs > Needs::Prediction)
        || extra.threshold_micro > 0
        || extra.score == ScoreKind::BrierScore
        || statistics
            .iter()
            .any(|statistic| extra.collected.contains(statistic))
}

/// Which of the `wanted` classes each of a log's `own` is: by name, or of two classes, by which is positive. Never by position.
pub(super) fn names(extra: &Extra, own: &[String], wanted: &[String]) -> Option<Vec<String>> {
    // Names may repeat, as `crane` does in ImageNet.
    if own == wanted {
        return Some(own.to_vec());
    }
    let rules = LabelRules::default();
    let by_name: Option<Vec<String>> = own
        .iter()
        .map(|class| rules.class(class, wanted).cloned())
        .collect();
    by_name
        .filter(|names| BTreeSet::from_iter(names).len() == own.len())
        .or_else(|| {
            let stated = extra.positive.and_then(|at| extra.classes.get(usize::from(at)));
            let positive = stated
                .or_else(|| classes::positive(own))
                .or_else(|| classes::positive(wanted))?;
            let positive = rules
                .class(positive, wanted)
                .filter(|_| [own.len(), wanted.len()] == [2, 2])?;
            let Some(own_positive) = rules.class(positive, own) else {
                return binary_names(own, wanted, positive);
            };
            let other = wanted.iter().find(|class| *class != positive)?;
            Some(
                own.iter()
                    .map(|class| if class == own_positive { positive } else { other })
                    .cloned()
                    .collect(),
            )
        })
}

/// A regressor's stored prediction or label.
pub(super) fn number(text: &str) -> Option<f64> {
    text.trim().parse().ok().filter(|number: &f64| number.is_finite())
}
