//! Outputs as classes.

use std::sync::Arc;

use fieldmark_fl::registry::{Needs, Observation};
use fieldmark_protocol::manifest::{Output, Role};
use fieldmark_protocol::release::Threshold;
use fieldmark_tensors::{Datatype, Tensor};

use crate::kinds::index;
use crate::labels::Merger;
use crate::outputs::{Share, broken, found, listed, width};
use crate::{ClassGroups, Classification, Independent, Named, OutputRules, RecordError, Signature, Unfit};

/// How far from 1 the sum of scores may be that are probabilities.
const SUM_TOLERANCE: f64 = 1e-3;

/// How outputs are read as classes.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Classifier {
    /// The classes, in the order of an answer's logits. A group of classes counts as one.
    pub classes: Vec<String>,
    /// Whether the model states none, so that they were taken for numbers from 0 on.
    pub assumed: bool,
    pub(crate) scores: Option<Scores>,
    /// The output that names the class.
    pub(crate) name: Option<Name>,
    /// The index of a class, and the probability from which it is predicted.
    pub threshold: Option<(u16, Threshold)>,
    pub(crate) grouping: Option<Arc<Grouping>>,
}

/// How a classifier with groups of classes gets its answers.
#[derive(Debug, PartialEq)]
pub(crate) struct Grouping {
    /// It has the model's own classes, and its own threshold.
    pub(crate) ungrouped: Classifier,
    pub(crate) groups: ClassGroups,
    merger: Merger,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Scores {
    pub(crate) output: String,
    pub(crate) role: Option<Role>,
    /// One number a record is about the second of two classes.
    pub(crate) share: Share,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Name {
    pub(crate) output: String,
    /// Whether numbers are labels themselves, not places among them.
    pub(crate) by_label: bool,
    /// The classes as this output spells them, which a task may rename.
    classes: Vec<String>,
}

impl Classifier {
    /// Finds the outputs that say what class a record is of. `labels` are those of the data.
    ///
    /// # Errors
    /// [`Unfit::Answer`] where there are none, or it cannot be told which class is which.
    pub fn new(signature: &Signature, labels: &[String]) -> Result<Self, Unfit> {
        signature.check_scored()?;
        // A multi-label model has no classes that exclude each other; [`Independent`] reads its outputs.
        if Independent::new(signature).is_some() {
            return Ok(Self::default());
        }
        let outputs = &signature.outputs;
        let count = match signature.labels.len() {
            0 => outputs
                .iter()
                .filter(|output| holds_scores(output))
                .find_map(one_or_width),
            stated => Some(stated),
        };
        let scores = count.and_then(|count| scores(outputs, count));
        let naming = naming(outputs, scores.is_some());
        let are_words = naming.is_some_and(|output| output.datatype == "BYTES");
        let numbers = || (0..count.unwrap_or(0)).map(|class| class.to_string());
        let (classes, assumed) = match signature.labels.as_slice() {
            [] if are_words => (labels.to_vec(), false),
            [] => (numbers().collect(), true),
            stated => (stated.to_vec(), false),
        };
        // Words that the model names itself are compared as they are; which of its scores is whose is not said.
        let scores = scores.filter(|_| !(signature.labels.is_empty() && are_words));
        let name = naming.map_or(Ok(None), |output| name(output, &classes, scores.is_some()))?;
        if scores.is_none() && name.is_none() {
            let classes = match signature.labels.len() {
                0 if count == Some(1) => {
                    return Err(Unfit::Answer(format!(
                        "the model returns one number and declares no classes: {}; if that is the probability or logit of the \
                         second of two classes, import the model with --labels NEGATIVE,POSITIVE",
                        listed(outputs)
                    )));
                }
                0 => "several classes".to_owned(),
                stated => format!("each of the model's {stated} classes"),
            };
            return Err(Unfit::Answer(format!(
                "no output contains scores for {classes} or a predicted class: {}",
                listed(outputs)
            )));
        }
        if let Some(scores) = scores.as_ref().filter(|scores| scores.is_unclear()) {
            return Err(Unfit::Answer(format!(
                "output '{}' is a single number for two classes, and could be a probability or a logit; the model's author must \
                 set role = \"probabilities\" or \"logits\" in [[output]]",
                scores.output
            )));
        }
        if let Some(unknown) = labels.iter().find(|label| !classes.contains(label)) {
            return Err(Unfit::Answer(if assumed {
                format!(
                    "the data has the label '{unknown}', but the model declares no labels, so its {} classes are assumed to be \
                     0, 1, …; the model's author can set labels in [model]. A multi-output regressor cannot be scored",
                    classes.len()
                )
            } else {
                format!(
                    "the data has the label '{unknown}', but the model's labels are {classes:?}; map it with --label-map VALUE=CLASS"
                )
            }));
        }
        Self {
            classes,
            assumed,
            scores,
            name,
            ..Self::default()
        }
        .with_rules(&signature.rules)
    }

    fn with_rules(mut self, rules: &OutputRules) -> Result<Self, Unfit> {
        let (decision, inferred) = (&rules.decision, &rules.inferred);
        if let Some(scores) = &mut self.scores {
            match inferred.get(&scores.output) {
                Some(Role::Unscored) if self.name.is_some() => self.scores = None,
                Some(role @ (Role::Probabilities | Role::Logits | Role::DecisionValues)) => {
                    scores.role = Some(*role)
                }
                _ => {}
            }
        }
        if let Some(threshold) = decision.threshold {
            self.set_threshold(decision.positive.as_deref(), threshold)?;
        }
        Ok(self)
    }

    pub(crate) fn set_threshold(
        &mut self,
        positive: Option<&str>,
        threshold: Threshold,
    ) -> Result<(), Unfit> {
        if let Some(reason) = self.limitation() {
            return Err(Unfit::Answer(format!(
                "a threshold needs probabilities, but {reason}"
            )));
        }
        let class = positive.and_then(|positive| index(&self.classes, positive));
        let unknown = || Unfit::Answer("a threshold needs a positive class that the model knows".to_owned());
        self.threshold = Some((class.ok_or_else(unknown)?, threshold));
        Ok(())
    }

    /// Makes each group one class. A threshold that is set afterwards applies to a group's probability.
    pub(crate) fn group(&mut self, groups: ClassGroups) {
        let ungrouped = self.clone();
        let (merger, classes) = Merger::new(&groups, &self.classes, self.provides() == Needs::Scores);
        self.classes = classes;
        self.threshold = None;
        self.grouping = Some(Arc::new(Grouping {
            ungrouped,
            groups,
            merger,
        }));
    }

    /// The answer for scores of the model's own classes, with groups and thresholds applied.
    #[must_use]
    pub fn finish(&self, mut answer: Classification) -> Classification {
        if let Some(grouping) = &self.grouping {
            answer = grouping.merger.merge(&grouping.ungrouped.finish(answer));
        }
        self.decide(&mut answer);
        answer
    }

    /// What its outputs give to metrics.
    #[must_use]
    #[inline]
    pub fn provides(&self) -> Needs {
        match self.scores.as_ref().and_then(|scores| scores.role) {
            Some(Role::DecisionValues) => Needs::Scores,
            Some(_) => Needs::Probabilities,
            None => Needs::Prediction,
        }
    }

    /// Why it provides no probabilities.
    pub(crate) fn limitation(&self) -> Option<String> {
        let Some(Scores { output, .. }) = &self.scores else {
            return Some(
                "the model outputs only a class, or scores that cannot be matched with its classes"
                    .to_owned(),
            );
        };
        match self.provides() {
            Needs::Probabilities => None,
            Needs::Scores => Some(format!("output '{output}' holds decision values")),
            Needs::Prediction => Some(format!(
                "the model does not declare what output '{output}' holds; set role = \"probabilities\", \"logits\" or \
                 \"decision-values\" in [[output]] of its fieldmark.toml"
            )),
        }
    }

    /// Applies the threshold, if there is one. Below it, the likeliest other class is predicted.
    pub fn decide(&self, answer: &mut Classification) {
        let is_valid = |_: &_| !answer.logits.iter().any(|logit| logit.is_nan());
        let Some((positive, threshold)) = self.threshold.filter(is_valid) else {
            return;
        };
        let odds = f64::from(Observation::log_odds(&answer.logits, positive));
        let is_positive = 1.0 / (1.0 + (-odds).exp()) >= threshold.cutoff();
        let classes = answer.logits.iter().enumerate();
        let classes = classes.filter(|(class, _)| (*class == usize::from(positive)) == is_positive);
        let best = classes.reduce(|best, next| if next.1 > best.1 { next } else { best });
        answer.named = best.map(|(class, _)| Named::Class(class));
    }

    /// The answer about each record that a model was asked about.
    ///
    /// # Errors
    /// [`RecordError::Answer`] for outputs that are not what was declared.
    pub fn read(&self, outputs: &[Tensor]) -> Result<Vec<Classification>, RecordError> {
        if let Some(grouping) = &self.grouping {
            let answers = grouping.ungrouped.read(outputs)?.into_iter();
            return Ok(answers.map(|answer| self.finish(answer)).collect());
        }
        let scored = self.scores.as_ref();
        let scored = scored
            .map(|scores| scores.read(found(outputs, &scores.output)?))
            .transpose()?;
        let Some(name) = self.name.as_ref().filter(|_| self.threshold.is_none()) else {
            let mut answers = scored.unwrap_or_default();
            answers.iter_mut().for_each(|answer| self.decide(answer));
            return Ok(answers);
        };
        let output = found(outputs, &name.output)?;
        let classes = self.classes_of(output, name)?;
        let certain = |class: &Option<usize>| self.certain(*class);
        let mut answers = scored.unwrap_or_else(|| classes.iter().map(certain).collect());
        if answers.len() != classes.len() {
            return Err(broken(
                &name.output,
                "its number of records differs from that of the scores",
            ));
        }
        for (answer, class) in answers.iter_mut().zip(classes) {
            answer.named = Some(class.map_or(Named::Other, Named::Class));
        }
        Ok(answers)
    }

    /// An answer that names a class and no more.
    fn certain(&self, class: Option<usize>) -> Classification {
        let logit = |at| if Some(at) == class { 0.0 } else { f32::NEG_INFINITY };
        Classification {
            logits: (0..self.classes.len()).map(logit).collect(),
            named: Some(class.map_or(Named::Other, Named::Class)),
        }
    }

    /// The classes that an output names: by their label, or by their place.
    fn classes_of(&self, output: &Tensor, name: &Name) -> Result<Vec<Option<usize>>, RecordError> {
        Share::Each(1).rows(output)?;
        let place = |label: &str| name.classes.iter().position(|class| class == label);
        if output.datatype == Datatype::Bytes {
            let texts = output.text_elements().iter();
            return Ok(texts.map(|text| place(&String::from_utf8_lossy(text))).collect());
        }
        let exact = |class: &String| {
            class
                .parse::<f64>()
                .ok()
                .filter(|number| number.to_string() == *class)
        };
        let numbers: Vec<Option<f64>> = name.classes.iter().map(exact).collect();
        let class = |number: f64| {
            if name.by_label {
                return numbers.iter().position(|class| *class == Some(number));
            }
            (0..self.classes.len()).find(|class| *class as f64 == number)
        };
        Ok(output.numbers().into_iter().map(class).collect())
    }
}

impl Scores {
    /// Whether one number is about two classes, and nothing says what it is.
    fn is_unclear(&self) -> bool {
        self.share == Share::Each(1) && self.role.is_none()
    }

    fn read(&self, output: &Tensor) -> Result<Vec<Classification>, RecordError> {
        self.share.rows(output)?;
        let (Share::Each(width) | Share::Whole(width)) = self.share;
        let values = output.numbers();
        Ok(values
            .chunks_exact(width.max(1))
            .map(|row| self.answer(row))
            .collect())
    }

    fn answer(&self, row: &[f64]) -> Classification {
        #[expect(clippy::cast_possible_truncation, reason = "scores have single precision")]
        let narrow = |value: f64| value as f32;
        let are_probabilities = match self.role {
            Some(role) => role == Role::Probabilities,
            // No metric of the registry reads this guess, and it is shown only to a client that asks for softmax.
            None => {
                row.iter().all(|score| *score >= 0.0) && (row.iter().sum::<f64>() - 1.0).abs() < SUM_TOLERANCE
            }
        };
        let mut answer = Classification {
            logits: Default::default(),
            named: None,
        };
        let logits = &mut answer.logits;
        match row {
            [second] if are_probabilities => {
                logits.extend([(1.0 - second).max(0.0).ln(), second.ln()].map(narrow))
            }
            [second] => logits.extend([0.0, narrow(*second)]),
            row if are_probabilities => logits.extend(row.iter().map(|score| narrow(score.max(0.0).ln()))),
            row => logits.extend(row.iter().map(|score| narrow(*score))),
        }
        // `max` would hide what is no number.
        if row.iter().any(|score| score.is_nan()) {
            logits.fill(f32::NAN);
        }
        answer
    }
}

/// How many classes scores are about, where their shape says.
fn one_or_width(output: &Output) -> Option<usize> {
    match output.shape.as_slice() {
        [all] if *all > 1 => usize::try_from(*all).ok(),
        _ => width(output),
    }
}

fn holds_scores(output: &Output) -> bool {
    let datatype = Datatype::parse(&output.datatype);
    let is_real = matches!(
        datatype,
        Some(Datatype::Fp16 | Datatype::Bf16 | Datatype::Fp32 | Datatype::Fp64)
    );
    is_real
        && matches!(
            output.role,
            None | Some(Role::Probabilities | Role::Logits | Role::DecisionValues)
        )
}

/// The output with a score for each of so many classes, one that is said to be that first.
fn scores(outputs: &[Output], classes: usize) -> Option<Scores> {
    let of = |output: &Output, numbers| {
        let share = Share::new(output, numbers).filter(|_| holds_scores(output))?;
        Some(Scores {
            output: output.name.clone(),
            role: output.role,
            share,
        })
    };
    let stated = outputs
        .iter()
        .filter(|output| output.role.is_some_and(|role| role != Role::DecisionValues));
    let found = stated
        .chain(outputs)
        .find_map(|output| of(output, classes).filter(|_| classes > 1));
    let single = |output: &Output| of(output, 1).filter(|_| classes == 2 && width(output) == Some(1));
    found.or_else(|| outputs.iter().find_map(single))
}

/// The output that is the class itself: the one that is said to be, else the only one with a whole number or word for
/// each record. Several of those, such as counts, say nothing beside scores.
fn naming(outputs: &[Output], has_scores: bool) -> Option<&Output> {
    let is_name = |output: &&Output| output.datatype == "BYTES" || output.datatype.contains("INT");
    let single = |output: &&Output| Share::new(output, 1).is_some();
    let stated = |output: &&Output| matches!(output.role, Some(Role::Class | Role::Index));
    let mut unstated = outputs
        .iter()
        .filter(|output| output.role.is_none())
        .filter(is_name)
        .filter(single);
    let (first, second) = (unstated.next(), unstated.next());
    let only = first.filter(|_| second.is_none() || !has_scores);
    outputs.iter().find(stated).or(only)
}

/// How an output names classes. Numbers may be labels or places; where that makes a difference and is not said, scores
/// are asked instead.
fn name(output: &Output, classes: &[String], has_scores: bool) -> Result<Option<Name>, Unfit> {
    let are_numbers = !classes.is_empty() && classes.iter().all(|class| class.parse::<i64>().is_ok());
    let is_same = classes
        .iter()
        .enumerate()
        .all(|(at, class)| *class == at.to_string());
    let by_label = match output.role {
        Some(Role::Index) => false,
        Some(_) => are_numbers,
        None if output.datatype == "BYTES" || is_same || !are_numbers => are_numbers,
        None if has_scores => return Ok(None),
        None => {
            return Err(Unfit::Answer(format!(
                "output '{}' is a number, and could be one of the labels {classes:?} or an index into them; the model's author \
                 must set role = \"class\" or \"index\" in [[output]]",
                output.name
            )));
        }
    };
    Ok(Some(Name {
        output: output.name.clone(),
        by_label,
        classes: classes.to_vec(),
    }))
}
