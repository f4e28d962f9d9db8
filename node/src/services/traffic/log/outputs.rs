//! The description of a logged model, and what its prediction, probability and label cells mean.

use std::borrow::Cow;
use std::collections::BTreeSet;

use fieldmark_node_data::{Mapping, boolean, cell_number, is_gap, map_option};
use fieldmark_prediction::Decoder;
use fieldmark_protocol::release::Threshold;
use fieldmark_results::traffic::{Feedback, ServedModel, ServedOutput, TEXT_BYTES_MAX};
use fieldmark_results::{LogWarning, Sample};

use super::known::Known;
use super::scores::{self, ScoreList};
use super::{Fields, ModelOptions, Syntax, Target, annotated};
use crate::services::traffic::codes::label_or_position;
use crate::services::traffic::{classes, label_of_item, matching_class, structured};

/// The most classes of a model that is not a release.
const CLASSES_MAX: usize = 1_024;
/// How far the sum of rounded probabilities may be from 1.
const SUM_ERROR_MAX: f64 = 0.05;
/// The most classes that an error lists.
const LISTED_MAX: usize = 10;

/// What a row predicts.
#[derive(Debug)]
pub(super) struct RowOutput {
    pub(super) answer: String,
    /// The probability of each class; empty if there are none.
    pub(super) probabilities: Vec<f32>,
    /// Whether they were matched with the classes by position.
    pub(super) by_position: bool,
}

/// How the outputs in a row are read. Classes are indices into the model's labels.
#[derive(Debug)]
pub(super) struct Outputs {
    pub(super) model: ServedModel,
    /// Present for a structured kind.
    scorer: Option<Decoder>,
    /// The name of the column with the prediction, unless that holds a probability.
    pub(super) predicted: Option<String>,
    /// Whether a column holds the probability of the predicted class.
    pub(super) has_confidence: bool,
    /// Whether there is one column of probabilities, whose name does not contain its class.
    pub(super) has_unnamed_probability: bool,
    /// The class of each probability column; empty if they are not known.
    scored: Vec<usize>,
    /// The probability columns, if their names do not contain their classes.
    unnamed: Vec<String>,
    /// The classes in the order of the model's outputs; empty if that is not known.
    pub(super) order: Vec<usize>,
    /// Whether the options name the positive class.
    pub(super) is_positive_stated: bool,
    pub(super) syntax: Syntax,
    positive: Option<usize>,
    threshold: Option<Threshold>,
}

impl Outputs {
    pub(super) fn new(options: &ModelOptions, known: &Known, names: &Fields<String>) -> Result<Self, String> {
        check_confidence(names, target(options, known), options.syntax)?;
        let [threshold_option, positive_option] = options.syntax.options(["threshold", "positive"]);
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
            return Err(format!(
                "{threshold_option} does not apply, because the log has the prediction itself"
            ));
        }
        // A probability column may be named after its class alone; the prediction column is not.
        let class = |name: &String| {
            classes::of_probability(name).or_else(|| (!names.probabilities.is_empty()).then(|| name.clone()))
        };
        let named = Vec::from_iter(columns.iter().map(|name| class(name).unwrap_or_default()));
        let model = with_positive(describe(options, known, &named)?, options, known);
        let (labels, decision) = (&model.labels, known.decision.clone().unwrap_or_default());
        let index = |class: &String| {
            find(class, labels)
                .ok_or_else(|| not_a_class("positive class", class, &model) + correction(options, known))
        };
        let stated = options.positive.as_ref().or(decision.positive.as_ref());
        let positive = stated.or(model.positive.as_ref()).or(classes::positive(labels));
        let positive = positive.map(index).transpose()?;
        let positive = positive.or_else(|| find("1", labels).filter(|_| is_numbered(labels)));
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
            unnamed: Vec::new(),
            is_positive_stated: options.positive.is_some(),
            syntax: options.syntax,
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
            return Err(format!(
                "a threshold needs a class; name it with {positive_option}"
            ));
        }
        Ok(outputs)
    }

    /// The class of each probability column. `named` are the classes in their names.
    fn classes_of(
        &mut self,
        columns: &[String],
        named: &[String],
        options: &ModelOptions,
    ) -> Result<Vec<usize>, String> {
        let labels = &self.model.labels;
        let by_name = |(column, name): (&String, &String)| {
            let after_prefix = || find(column.split_once('_')?.1, labels);
            find(column, labels)
                .or_else(|| find(name, labels))
                .or_else(after_prefix)
        };
        let pairs = || columns.iter().zip(named);
        if columns.len() > 1 && pairs().any(|pair| by_name(pair).is_none()) {
            // The 1 in `scores[1]` is a position, even if it is also a class.
            let is_indexed = |column: &String| {
                column
                    .strip_suffix(']')
                    .is_some_and(|rest| rest.ends_with(char::is_numeric))
            };
            match scores::classes_in(columns, labels).filter(|_| !columns.iter().all(is_indexed)) {
                Some(found) => return Ok(found),
                None => self.unnamed = columns.to_vec(),
            }
        }
        let found =
            Vec::from_iter(pairs().filter_map(|pair| by_name(pair).or_else(|| self.at_index(pair.1))));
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

    /// The class at a position among the model's outputs, such as `2` or `LABEL_2`.
    fn at_index(&self, name: &str) -> Option<usize> {
        self.order
            .get(name.trim_start_matches("LABEL_").parse::<usize>().ok()?)
            .copied()
    }

    /// The class of each score, and what follows from how they were matched.
    pub(super) fn sample(&self, has_scores: bool, by_position: bool) -> Sample {
        let labels = &self.model.labels;
        let names =
            |classes: &[usize]| Vec::from_iter(classes.iter().filter_map(|at| labels.get(*at).cloned()));
        let mut sample = Sample {
            score_classes: match self.scored.as_slice() {
                [] | [_] if by_position => names(&self.order),
                [] if has_scores => labels.clone(),
                scored => names(scored),
            },
            scores_by_position: by_position,
            ..Sample::default()
        };
        let classes = listed(&sample.score_classes);
        // The order is that of the options, or of the model's outputs.
        if by_position {
            sample.notes.push(format!(
                "the logged probabilities do not name their classes, and are read by position, as {classes}"
            ));
        }
        if self.has_confidence && labels.len() > 2 {
            sample.warn(LogWarning::UnusedConfidence {
                classes: labels.len(),
            });
        }
        sample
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
    pub(super) fn read(&self, row: &Fields<Cow<'_, str>>, mapping: &Mapping) -> Result<RowOutput, String> {
        let cells = match row.probabilities.as_slice() {
            [] if self.predicted.is_none() => row.prediction.as_slice(),
            cells => cells,
        };
        let mut by_position = !self.unnamed.is_empty();
        let probabilities = match cells {
            [] => Vec::new(),
            [cell] if cell.starts_with(['[', '{']) => {
                let list = ScoreList::read(cell, &row.score_names);
                by_position = list.names.is_empty()
                    || list.names.iter().any(|name| self.named(name, mapping).is_none());
                self.probabilities(&self.classes_of_list(&list, cell, mapping)?, &list.values)?
            }
            [_] if self.scored.is_empty() => return Err(self.unknown_probability()),
            cells => self.probabilities(&self.scored, cells)?,
        };
        let answer = match self.predicted.as_ref().zip(row.prediction.as_ref()) {
            Some((column, cell)) => self.prediction(column, cell, mapping)?,
            None => self.decide(&probabilities).cloned().unwrap_or_default(),
        };
        let probabilities = match &row.confidence {
            Some(cell) => self.around(&answer, probability(cell, self.syntax)?),
            None => probabilities,
        };
        #[expect(
            clippy::cast_possible_truncation,
            reason = "probabilities are stored in single precision"
        )]
        let probabilities = probabilities.iter().map(|value| *value as f32).collect();
        Ok(RowOutput {
            answer,
            probabilities,
            by_position,
        })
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
        // The codes of a file are checked together, but a request may have only this row.
        if label_of_item(&item, &self.model)?.is_none()
            && self.syntax == Syntax::Json
            && label_or_position(&item, &self.model)?.is_some()
        {
            return Err(self.unknown_label(cell, mapping));
        }
        Ok(Some(item))
    }

    /// The label of an item, if it is no class. It is stored, so that results can state the share of such labels.
    pub(super) fn unmatched<'i>(&self, item: &'i Feedback) -> Option<&'i str> {
        let is_unmatched =
            !self.model.labels.is_empty() && matches!(label_of_item(item, &self.model), Ok(None));
        item.label.as_deref().filter(|_| is_unmatched)
    }

    /// Says that the label in a cell is no class, and how to map it.
    pub(super) fn unknown_label(&self, cell: &str, mapping: &Mapping) -> String {
        not_a_class("label", mapping.label(cell).unwrap_or(cell), &self.model)
            + "; map it with "
            + &self.label_map(cell, mapping)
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
        let class = matching_class(mapping.label(cell).unwrap_or(cell), labels, column, true);
        class.map(|found| found.class).ok_or_else(|| {
            let [probabilities] = self.syntax.options(["probabilities"]);
            not_a_class("prediction", cell, &self.model)
                + &format!(
                    "; a probability needs {probabilities}, and a code {}",
                    self.label_map(cell, mapping)
                )
        })
    }

    /// The option that maps a cell to a class.
    fn label_map(&self, cell: &str, mapping: &Mapping) -> String {
        let [option] = self.syntax.options(["label-map VALUE=CLASS"]);
        match self.syntax {
            Syntax::Flags => option + &map_options(cell, mapping, &self.model.labels),
            Syntax::Json => option,
        }
    }

    fn named(&self, name: &str, mapping: &Mapping) -> Option<usize> {
        let labels = &self.model.labels;
        labels
            .iter()
            .position(|class| class == name)
            .or_else(|| find(mapping.label(name).unwrap_or(name), labels))
    }

    /// The class of each score in a cell.
    fn classes_of_list(&self, list: &ScoreList, cell: &str, mapping: &Mapping) -> Result<Vec<usize>, String> {
        let count = self.model.labels.len();
        let option = || self.syntax.options(["classes"]).concat();
        let class = |name: &String| {
            self.named(name, mapping)
                .or_else(|| self.at_index(name))
                .ok_or_else(|| {
                    not_a_class("scored class", name, &self.model)
                        + &format!(
                            "; state the classes with {}, or map it with {}",
                            option(),
                            self.label_map(name, mapping)
                        )
                })
        };
        let classes: Vec<usize> = match list.names.as_slice() {
            [] if self.order.is_empty() => {
                return Err(format!(
                    "a list of probabilities needs {}, in its order",
                    option()
                ));
            }
            [] => self.order.clone(),
            names => names.iter().map(class).collect::<Result<_, _>>()?,
        };
        // One of two probabilities determines the other.
        let is_complete = list.values.len() == count && BTreeSet::from_iter(&classes).len() == count
            || count == 2 && list.names.len() == 1;
        is_complete
            .then_some(classes)
            .ok_or_else(|| format!("expected a list of {count} probabilities, found '{cell:.40}'"))
    }

    /// Why a single probability cannot be read.
    fn unknown_probability(&self) -> String {
        let [positive, confidence] = self.syntax.options(["positive", "confidence"]);
        match self.model.labels.len() {
            2 => format!(
                "the class of the probability is not known; state it with {positive} ({}), or pass the probability of the \
                 predicted class as {confidence}",
                listed(&self.model.labels)
            ),
            count => format!(
                "expected a probability for each of the {count} classes; pass that of the predicted class as {confidence}"
            ),
        }
    }

    /// The probability of each of the model's classes, from those of `classes`.
    fn probabilities(&self, classes: &[usize], cells: &[impl AsRef<str>]) -> Result<Vec<f64>, String> {
        let values = cells.iter().map(|cell| probability(cell.as_ref(), self.syntax));
        let values = values.collect::<Result<Vec<f64>, String>>()?;
        let sum: f64 = values.iter().sum();
        if values.len() > 1 && (sum - 1.0).abs() > SUM_ERROR_MAX {
            return Err(format!("the probabilities add up to {sum:.3}, not 1"));
        }
        let mut all = vec![1.0 - sum; self.model.labels.len()];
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

fn check_confidence(names: &Fields<String>, target: Target, syntax: Syntax) -> Result<(), String> {
    let [confidence, prediction, probabilities] =
        syntax.options(["confidence", "prediction", "probabilities"]);
    Err(match names.confidence {
        Some(_) if target != Target::Class => format!("{confidence} applies only to classifiers; remove it"),
        Some(_) if names.prediction.is_none() => {
            format!("{confidence} is the probability of the predicted class, so it needs {prediction}")
        }
        Some(_) if !names.probabilities.is_empty() => {
            format!("{confidence} cannot be combined with {probabilities}; give one of them")
        }
        _ => return Ok(()),
    })
}

/// Forgets what earlier logs stated about a model, as far as the options contradict it. Releases and packages declare their own.
pub(super) fn restate(options: &mut ModelOptions, known: &mut Known) {
    let Some(mut model) = known.model.take_if(|_| known.decision.is_none()) else {
        return;
    };
    options.name = model.title();
    let positive = options.positive.as_ref().map(|class| find(class, &model.labels));
    let labels = &model.labels;
    if positive == Some(None)
        || !has_classes(&model, &options.classes)
        || options.target.is_some_and(|target| target != target_of(&model))
    {
        return;
    }
    if positive == Some(Some(0))
        && labels.len() == 2
        && !is_numbered(labels)
        && classes::positive(labels).is_none()
    {
        // As for a new model, the positive class comes second.
        let labels = labels.iter().rev().cloned().collect();
        model = ServedModel::described(&model.name, &model.version, labels, model.output, None);
    }
    model.positive.take_if(|_| positive.is_some());
    known.model = Some(model);
}

/// Whether the `stated` classes, if there are any, are those of a model.
fn has_classes(model: &ServedModel, stated: &[String]) -> bool {
    let matched = BTreeSet::from_iter(stated.iter().filter_map(|class| find(class, &model.labels)));
    stated.is_empty() || stated.len() == model.labels.len() && matched.len() == stated.len()
}

/// How to correct the classes of a model, if only its logs have stated them.
fn correction(options: &ModelOptions, known: &Known) -> &'static str {
    match known.model.is_some()
        && known.decision.is_none()
        && options.syntax == Syntax::Flags
        && !options.replaces
    {
        true => ". If an earlier log was wrong, correct it with --replace",
        false => "",
    }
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
        if target != target_of(model) || is_mixed || !has_classes(model, stated) {
            return Err(format!(
                "{} predicts {}, which does not match this log; log another model under a new name or as NAME@VERSION{}",
                model.title(),
                kind(model),
                correction(options, known)
            ));
        }
        return Ok(model.clone());
    }
    let (labels, output) = match target {
        _ if is_mixed => {
            let [target] = options.syntax.options(["target"]);
            return Err(format!(
                "classes and probabilities apply only to classifiers; remove them or {target}"
            ));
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
    let [classes, confidence, probabilities, value, text] = options.syntax.options([
        "classes A,B",
        "confidence",
        "probabilities",
        "target value",
        "target text",
    ]);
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
                "'{}' is a new model, so state what it predicts: a class with {classes} (and its probability with \
                 {confidence}), a fixed class's probability with {probabilities}, a number with {value}, or free text \
                 with {text}",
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
            .ok_or_else(|| format!("a class has no name; state the classes with {classes}"))?;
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
    position(name).or_else(|| position(&matching_class(name, labels, "", true)?.class))
}

fn is_numbered(labels: &[String]) -> bool {
    labels.len() == 2 && labels.iter().all(|class| boolean(class).is_some())
}

fn number(what: &str, cell: &str) -> Result<f64, String> {
    cell_number(cell).ok_or_else(|| match is_gap(cell) {
        true => format!("the {what} is missing"),
        false => format!("the {what} '{cell:.40}' is not a number such as 0.25"),
    })
}

fn probability(cell: &str, syntax: Syntax) -> Result<f64, String> {
    let value = Some(number("probability", cell)?).filter(|value| (0.0..=1.0).contains(value));
    value.ok_or_else(|| {
        let [target] = syntax.options(["target value"]);
        format!(
            "the probability {cell:.40} is not between 0 and 1; rescale it, or use {target} for a regressor"
        )
    })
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
    let option = |class: &String| format!("`{}`", map_option(&[(cell.to_owned(), class.clone())].into()));
    format!(
        ", by adding {}",
        Vec::from_iter(labels.iter().map(option)).join(" or ")
    )
}

pub(super) fn listed(names: &[String]) -> String {
    let more = if names.len() > LISTED_MAX { ", …" } else { "" };
    Vec::from_iter(names.iter().take(LISTED_MAX).map(|name| format!("{name:.40}"))).join(", ") + more
}
