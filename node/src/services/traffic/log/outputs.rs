//! The description of a logged model, and what its prediction, probability and label cells mean.

use std::borrow::Cow;
use std::collections::BTreeSet;

use fieldmark_node_data::{Mapping, boolean, cell_number, is_gap};
use fieldmark_prediction::{Decoder, LabelRules};
use fieldmark_protocol::release::Threshold;
use fieldmark_results::traffic::{Feedback, ServedModel, ServedOutput, TEXT_BYTES_MAX};
use serde_json::Value;

use super::known::Known;
use super::{Fields, ModelOptions, Target, annotated};
use crate::services::traffic::{classes, label_of_item, matching_class, structured};

/// The most classes of a model that is not a release.
const CLASSES_MAX: usize = 1_024;
/// How far the sum of rounded probabilities may be from 1.
const SUM_ERROR_MAX: f64 = 0.05;
/// The most classes that an error lists.
const LISTED_MAX: usize = 10;
/// Starts the end of an error that applies only to the command line.
pub(super) const BY_ADDING: &str = ", by adding ";

/// How the outputs in a row are read. Classes are indices into the model's labels.
#[derive(Debug)]
pub(super) struct Outputs {
    pub(super) model: ServedModel,
    /// Present for a structured kind.
    scorer: Option<Decoder>,
    /// The name of the column with the prediction, unless that holds a probability.
    predicted: Option<String>,
    /// Whether a column holds the probability of the predicted class.
    pub(super) has_confidence: bool,
    /// Whether there is one column of probabilities, whose name does not contain its class.
    pub(super) has_unnamed_probability: bool,
    /// The class of each probability column; empty if they are not known.
    scored: Vec<usize>,
    /// The classes in the order of the model's outputs; empty if that is not known.
    order: Vec<usize>,
    positive: Option<usize>,
    threshold: Option<Threshold>,
}

impl Outputs {
    pub(super) fn new(options: &ModelOptions, known: &Known, names: &Fields<String>) -> Result<Self, String> {
        check_confidence(names, target(options, known))?;
        let is_probability = |name: &String| {
            names.probabilities.is_empty()
                && names.confidence.is_none()
                && target(options, known) == Target::Class
                && (options.threshold.is_some() || classes::of_probability(name).is_some())
        };
        let (predicted, columns) = match &names.prediction {
            Some(name) if is_probability(name) => (None, std::slice::from_ref(name)),
            None if names.probabilities.is_empty() => {
                return Err("there is neither a prediction nor a probability".to_owned());
            }
            name => (name.clone(), names.probabilities.as_slice()),
        };
        if predicted.is_some() && options.threshold.is_some() {
            return Err("--threshold does not apply, because the log has the prediction itself".to_owned());
        }
        // A probability column may be named after its class alone; the prediction column is not.
        let class = |name: &String| {
            classes::of_probability(name).or_else(|| (!names.probabilities.is_empty()).then(|| name.clone()))
        };
        let named = Vec::from_iter(columns.iter().map(|name| class(name).unwrap_or_default()));
        let model = with_positive(describe(options, known, &named)?, options, known);
        let (labels, decision) = (&model.labels, known.decision.clone().unwrap_or_default());
        let index =
            |class: &String| find(class, labels).ok_or_else(|| not_a_class("positive class", class, &model));
        let positive = options
            .positive
            .as_ref()
            .or(decision.positive.as_ref())
            .or(model.positive.as_ref())
            .or(classes::positive(labels));
        let positive = positive
            .map(index)
            .transpose()?
            .or_else(|| find("1", labels).filter(|_| is_numbered(labels)));
        let order = match options.classes.as_slice() {
            [] if known.decision.is_some() || is_numbered(labels) => (0..labels.len()).collect(),
            stated => stated.iter().map(index).collect::<Result<_, _>>()?,
        };
        let is_declared = decision.positive.as_ref() == positive.and_then(|at| labels.get(at));
        let threshold = options.threshold.or(decision.threshold.filter(|_| is_declared));
        let mut outputs = Self {
            has_unnamed_probability: matches!(named.as_slice(), [name] if find(name, labels).is_none()),
            scorer: annotated::scorer(&model, options, names)?,
            model,
            predicted,
            has_confidence: names.confidence.is_some(),
            scored: Vec::new(),
            order,
            positive,
            threshold,
        };
        outputs.scored = outputs.classes_of(columns, &named, options)?;
        if let [only] = outputs.scored.as_slice() {
            outputs.positive.get_or_insert(*only);
            outputs.threshold = threshold.or(Threshold::try_from(0.5).ok());
        }
        if threshold.is_some() && outputs.positive.is_none() {
            return Err("a threshold needs a class; name it with --positive".to_owned());
        }
        Ok(outputs)
    }

    /// The class of each probability column. `named` are the classes in their names.
    fn classes_of(
        &self,
        columns: &[String],
        named: &[String],
        options: &ModelOptions,
    ) -> Result<Vec<usize>, String> {
        let labels = &self.model.labels;
        let class = |(column, name): (&String, &String)| {
            let after_prefix = || find(column.split_once('_')?.1, labels);
            let by_index = || self.order.get(name.parse::<usize>().ok()?).copied();
            find(column, labels)
                .or_else(|| find(name, labels))
                .or_else(after_prefix)
                .or_else(by_index)
        };
        let found = Vec::from_iter(columns.iter().zip(named).filter_map(class));
        match named {
            [] => Ok(found),
            // Only a list in each cell can serve more classes.
            [_] if labels.len() != 2 => Ok(Vec::new()),
            [name] if found.is_empty() => {
                // Beside a predicted class, `score` may be the confidence in that class.
                let is_implied = self.predicted.is_none() && (name.is_empty() || is_numbered(labels));
                let is_positive = (options.positive.is_some() || is_implied) && !classes::is_negative(name);
                Ok(Vec::from_iter(self.positive.filter(|_| is_positive)))
            }
            [_] => Ok(found),
            _ if found.is_empty() && options.classes.len() == named.len() => Ok(self.order.clone()),
            _ if named.len() == labels.len() && BTreeSet::from_iter(&found).len() == labels.len() => {
                Ok(found)
            }
            _ => Err(format!(
                "the probabilities ({}) do not match the classes of {} ({}); give one for each class, named after it",
                listed(columns),
                self.model.title(),
                listed(labels)
            )),
        }
    }

    /// The class of the only probability column, if there are two classes.
    pub(super) fn single_class(&self) -> Option<usize> {
        self.scored.first().copied().filter(|_| self.scored.len() == 1)
    }

    /// How predictions are read, for the user to check.
    pub(super) fn describe(&self) -> String {
        let name = |class: &usize| self.model.labels.get(*class).map_or("", String::as_str);
        let source = match self.scored.as_slice() {
            [only] => format!("the probability is that of '{}'; ", name(only)),
            _ if self.has_confidence && self.model.labels.len() == 2 => {
                "the probability is that of the predicted class; ".to_owned()
            }
            _ => String::new(),
        };
        source
            + &match self.positive.zip(self.threshold) {
                _ if self.predicted.is_some() => kind(&self.model),
                Some((class, threshold)) => format!(
                    "'{}' is predicted from a probability of {threshold}",
                    name(&class)
                ),
                None => "the most probable class".to_owned(),
            }
    }

    /// The prediction of a row, and the probability of each class if it has any.
    pub(super) fn read(
        &self,
        row: &Fields<Cow<'_, str>>,
        mapping: &Mapping,
    ) -> Result<(String, Vec<f32>), String> {
        let probabilities = self.probabilities(match row.probabilities.as_slice() {
            [] if self.predicted.is_none() => row.prediction.as_slice(),
            cells => cells,
        })?;
        let answer = match self.predicted.as_ref().zip(row.prediction.as_ref()) {
            Some((column, cell)) => self.prediction(column, cell, mapping)?,
            None => self.decide(&probabilities).cloned().unwrap_or_default(),
        };
        let probabilities = match &row.confidence {
            Some(cell) => self.around(&answer, probability(cell)?),
            None => probabilities,
        };
        #[expect(
            clippy::cast_possible_truncation,
            reason = "probabilities are stored in single precision"
        )]
        let probabilities = probabilities.iter().map(|value| *value as f32).collect();
        Ok((answer, probabilities))
    }

    /// The probabilities that follow from the `confidence` in the predicted class; none for more than two classes.
    fn around(&self, predicted: &str, confidence: f64) -> Vec<f64> {
        match self.model.labels.as_slice() {
            [first, _] if first == predicted => vec![confidence, 1.0 - confidence],
            [_, _] => vec![1.0 - confidence, confidence],
            _ => Vec::new(),
        }
    }

    /// The label in a cell, without its id and time; `None` if there is none.
    pub(super) fn label(
        &self,
        column: &str,
        cell: &str,
        mapping: &Mapping,
    ) -> Result<Option<Feedback>, String> {
        let (label, labels) = (mapping.label(cell).unwrap_or(cell), &self.model.labels);
        if is_gap(label) && !labels.iter().any(|class| class == label) {
            return Ok(None);
        }
        let item = Feedback {
            label: Some(match self.model.output {
                ServedOutput::Value => number("label", label)?.to_string(),
                _ => label.to_owned(),
            }),
            column: Some(mapping.original(column).to_owned()),
            by_name: !mapping.labels.is_empty(),
            ..Feedback::default()
        };
        // By position, 1 could be `legit`.
        let is_doubtful = || match (labels.as_slice(), self.positive) {
            ([_, second], Some(positive)) => positive == 0 || classes::is_negative(second),
            ([_, second], None) => self.order == [1, 0] || classes::is_negative(second),
            _ => false,
        };
        let class = label_of_item(&item, &self.model)?.filter(|found| !(found.by_position && is_doubtful()));
        if class.is_none() && !labels.is_empty() {
            return Err(not_a_class("label", label, &self.model)
                + "; map it with --label-map VALUE=CLASS"
                + &map_options(cell, mapping, labels));
        }
        Ok(Some(item))
    }

    fn prediction(&self, column: &str, cell: &str, mapping: &Mapping) -> Result<String, String> {
        let cell = if fieldmark_node_data::is_sql_null(cell) {
            ""
        } else {
            cell
        };
        let labels = &self.model.labels;
        if let Some(model) = self.scorer.as_ref().and_then(Decoder::structured) {
            return annotated::prediction(model, cell);
        }
        match self.model.output {
            ServedOutput::Value => return Ok(number("prediction", cell)?.to_string()),
            ServedOutput::Other | ServedOutput::Structured => return Ok(String::new()),
            ServedOutput::Text if cell.is_empty() => return Err("the prediction is missing".to_owned()),
            ServedOutput::Text if cell.len() > TEXT_BYTES_MAX => {
                return Err(format!("the prediction exceeds {TEXT_BYTES_MAX} bytes"));
            }
            ServedOutput::Text if labels.is_empty() || labels.iter().any(|class| class == cell) => {
                return Ok(cell.to_owned());
            }
            ServedOutput::Text => {}
        }
        let rules = LabelRules {
            order: &[],
            column: [column; 2],
            by_name: true,
        };
        let class = matching_class(mapping.label(cell).unwrap_or(cell), labels, rules);
        class.map(|found| found.class).ok_or_else(|| {
            not_a_class("prediction", cell, &self.model)
                + "; a probability needs --probabilities, and a code --label-map VALUE=CLASS"
                + &map_options(cell, mapping, labels)
        })
    }

    fn probabilities(&self, cells: &[Cow<'_, str>]) -> Result<Vec<f64>, String> {
        let count = self.model.labels.len();
        let (classes, values): (_, Result<Vec<f64>, String>) = match cells {
            [] => return Ok(Vec::new()),
            [list] if list.starts_with(['[', '{']) => match elements(list) {
                _ if self.order.is_empty() => {
                    return Err("a list of probabilities needs --classes, in its order".to_owned());
                }
                cells if cells.len() != count => {
                    return Err(format!(
                        "expected a list of {count} probabilities, found '{list:.40}'"
                    ));
                }
                cells => (&self.order, cells.iter().map(|cell| probability(cell)).collect()),
            },
            [_] if count != 2 => {
                return Err(format!(
                    "expected a probability for each of the {count} classes; pass that of the predicted class as --confidence"
                ));
            }
            [_] if self.scored.is_empty() => {
                return Err(format!(
                    "the class of the probability is not known; state it with --positive ({}), or pass the probability of the \
                     predicted class as --confidence",
                    listed(&self.model.labels)
                ));
            }
            cells => (&self.scored, cells.iter().map(|cell| probability(cell)).collect()),
        };
        let values = values?;
        let sum: f64 = values.iter().sum();
        if values.len() > 1 && (sum - 1.0).abs() > SUM_ERROR_MAX {
            return Err(format!("the probabilities add up to {sum:.3}, not 1"));
        }
        let mut all = vec![1.0 - sum; count];
        for (class, value) in classes.iter().zip(values) {
            if let Some(slot) = all.get_mut(*class) {
                *slot = value;
            }
        }
        Ok(all)
    }

    /// The positive class from its threshold on, and otherwise the most probable of the others.
    fn decide(&self, probabilities: &[f64]) -> Option<&String> {
        let is_allowed = |(class, _): &(usize, &f64)| {
            self.positive
                .zip(self.threshold)
                .is_none_or(|(positive, threshold)| {
                    (*class == positive)
                        == probabilities
                            .get(positive)
                            .is_some_and(|value| *value >= threshold.cutoff())
                })
        };
        let allowed = probabilities.iter().enumerate().filter(is_allowed);
        let (class, _) = allowed.reduce(|best, next| if next.1 > best.1 { next } else { best })?;
        self.model.labels.get(class)
    }
}

fn check_confidence(names: &Fields<String>, target: Target) -> Result<(), String> {
    let problem = match names.confidence {
        Some(_) if target != Target::Class => "applies only to classifiers; remove it",
        Some(_) if names.prediction.is_none() => {
            "is the probability of the predicted class, so it needs --prediction"
        }
        Some(_) if !names.probabilities.is_empty() => {
            "cannot be combined with --probabilities; give one of them"
        }
        _ => return Ok(()),
    };
    Err(format!("--confidence {problem}"))
}

pub(super) fn target(options: &ModelOptions, known: &Known) -> Target {
    options
        .target
        .or(known.model.as_ref().map(target_of))
        .unwrap_or(Target::Class)
}

fn target_of(model: &ServedModel) -> Target {
    match structured::kind(model) {
        Some(info) => Target::Structured(info.kind),
        None if model.output == ServedOutput::Value => Target::Value,
        _ if model.labels.is_empty() => Target::Text,
        _ => Target::Class,
    }
}

fn kind(model: &ServedModel) -> String {
    match target_of(model) {
        Target::Text if model.output == ServedOutput::Other => {
            "an output that is not scored, such as a hazard, a ranker's score or an embedding".to_owned()
        }
        Target::Class => format!("one of the classes {}", listed(&model.labels)),
        Target::Value => "a number".to_owned(),
        Target::Text => "free text".to_owned(),
        Target::Structured(_) => format!("the kind '{}'", model.kind.as_deref().unwrap_or_default()),
    }
}

/// The known model, if the log agrees with it, or else a new one. `named` are the classes in the names of the probability columns.
fn describe(options: &ModelOptions, known: &Known, named: &[String]) -> Result<ServedModel, String> {
    let (target, stated) = (target(options, known), &options.classes);
    let is_mixed =
        target != Target::Class && !(stated.is_empty() && named.is_empty() && options.positive.is_none());
    let annotated = annotated::model(options, known).filter(|_| !is_mixed);
    if let Some(model) = annotated.as_ref().or(known.model.as_ref()) {
        let matched =
            || BTreeSet::from_iter(stated.iter().filter_map(|class| find(class, &model.labels))).len();
        let has_classes =
            stated.is_empty() || stated.len() == model.labels.len() && matched() == stated.len();
        if target != target_of(model) || is_mixed || !has_classes {
            return Err(format!(
                "{} predicts {}, which does not match this log; log another model under a new name or as NAME@VERSION",
                model.title(),
                kind(model)
            ));
        }
        return Ok(model.clone());
    }
    let (labels, output) = match target {
        _ if is_mixed => {
            return Err(
                "classes and probabilities apply only to classifiers; remove them or --target".to_owned(),
            );
        }
        Target::Class => (new_classes(options, named)?, ServedOutput::Text),
        Target::Value => (Vec::new(), ServedOutput::Value),
        Target::Text | Target::Structured(_) => (Vec::new(), ServedOutput::Text),
    };
    let (name, version) = options.name.split_once('@').unwrap_or((&options.name, ""));
    Ok(ServedModel::described(
        name.trim_end_matches(":latest"),
        version,
        labels,
        output,
        None,
    ))
}

/// Keeps the first positive class that is stated for a model, unless it is a release or a package, which declare their own.
fn with_positive(mut model: ServedModel, options: &ModelOptions, known: &Known) -> ServedModel {
    if model.positive.is_none() && known.decision.is_none() {
        let stated = options
            .positive
            .as_ref()
            .and_then(|class| find(class, &model.labels));
        model.positive = stated.and_then(|class| model.labels.get(class)).cloned();
    }
    model
}

fn new_classes(options: &ModelOptions, named: &[String]) -> Result<Vec<String>, String> {
    let mut labels = match (named, &options.positive) {
        _ if !options.classes.is_empty() => options.classes.clone(),
        ([_, _, ..], _) => named.to_vec(),
        ([name], Some(positive)) if classes::is_opposite(name, positive) => {
            vec![name.clone(), positive.clone()]
        }
        (_, Some(positive)) => classes::around(positive),
        ([name], None) => classes::around(if name.is_empty() { "1" } else { name }),
        ([], None) => {
            return Err(format!(
                "'{}' is a new model, so state what it predicts: a class with --classes A,B (and its probability with \
                 --confidence), a fixed class's probability with --probabilities, a number with --target value, or free text \
                 with --target text",
                options.name
            ));
        }
    };
    if !(2..=CLASSES_MAX).contains(&labels.len()) || BTreeSet::from_iter(&labels).len() < labels.len() {
        return Err(format!(
            "expected 2 to {CLASSES_MAX} different classes, found: {}",
            listed(&labels)
        ));
    }
    for class in &labels {
        super::name("name of a class", class)?
            .ok_or("a class has no name; state the classes with --classes A,B")?;
    }
    // The positive class comes second, so that a later label 1 or True means it.
    let positive = options.positive.as_ref().or(named
        .first()
        .filter(|name| named.len() == 1 && !classes::is_negative(name)));
    let is_first = positive.and_then(|class| find(class, &labels)).map(|at| at == 0);
    if matches!(labels.as_slice(), [first, second] if is_first.unwrap_or_else(|| classes::is_opposite(second, first)))
    {
        labels.reverse();
    }
    if is_numbered(&labels) {
        labels.sort_by_key(|class| boolean(class));
    }
    Ok(labels)
}

/// The index of the class with this name.
fn find(name: &str, labels: &[String]) -> Option<usize> {
    let position = |name: &str| labels.iter().position(|class| class == name);
    let rules = LabelRules {
        by_name: true,
        ..LabelRules::default()
    };
    position(name).or_else(|| position(&matching_class(name, labels, rules)?.class))
}

fn is_numbered(labels: &[String]) -> bool {
    labels.len() == 2 && labels.iter().all(|class| boolean(class).is_some())
}

/// The elements of a list as JSON or NumPy writes it, or of a dense vector of Spark ML.
fn elements(cell: &str) -> Vec<String> {
    let vector = cell
        .starts_with('{')
        .then(|| {
            Some(
                serde_json::from_str::<Value>(cell)
                    .ok()?
                    .get("values")?
                    .to_string(),
            )
        })
        .flatten();
    let parts = vector
        .as_deref()
        .unwrap_or(cell)
        .split(['[', ']', '(', ')', ',', '"', ' ', '\n']);
    parts
        .filter(|part| !part.is_empty() && !part.starts_with("np.float"))
        .take(usize::from(u16::MAX))
        .map(str::to_owned)
        .collect()
}

fn number(what: &str, cell: &str) -> Result<f64, String> {
    cell_number(cell).ok_or_else(|| match is_gap(cell) {
        true => format!("the {what} is missing"),
        false => format!("the {what} '{cell:.40}' is not a number such as 0.25"),
    })
}

fn probability(cell: &str) -> Result<f64, String> {
    let value = Some(number("probability", cell)?).filter(|value| (0.0..=1.0).contains(value));
    value.ok_or_else(|| format!("the probability {cell:.40} is not between 0 and 1; rescale it, or use --target value for a regressor"))
}

fn not_a_class(what: &str, cell: &str, model: &ServedModel) -> String {
    format!(
        "the {what} '{cell:.40}' is not a class of {} ({})",
        model.title(),
        listed(&model.labels)
    )
}

/// The options that map a cell to either of two classes, quoted for a shell; empty if the cell is mapped or unlike a class.
pub(super) fn map_options(cell: &str, mapping: &Mapping, labels: &[String]) -> String {
    let is_fraction = cell_number(cell).is_some_and(|value| value.fract().abs() > 0.0);
    if labels.len() != 2 || is_fraction || !(1..=128).contains(&cell.len()) || mapping.label(cell).is_some() {
        return String::new();
    }
    let escaped = |name: &str| {
        name.replace(',', "\\,")
            .replace('=', "\\=")
            .replace('\'', "'\\''")
    };
    // With the equals sign, a value such as -1 is not taken for an option.
    let option = |class: &String| format!("`--label-map='{}={}'`", escaped(cell), escaped(class));
    format!(
        "{BY_ADDING}{}",
        Vec::from_iter(labels.iter().map(option)).join(" or ")
    )
}

fn listed(names: &[String]) -> String {
    let more = if names.len() > LISTED_MAX { ", …" } else { "" };
    Vec::from_iter(names.iter().take(LISTED_MAX).map(|name| format!("{name:.40}"))).join(", ") + more
}
