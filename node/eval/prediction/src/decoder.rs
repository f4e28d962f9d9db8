//! Decides which kind a model is read as.

use std::ops::Deref;
use std::sync::Arc;

use fieldmark_fl::registry::Kind;
use fieldmark_protocol::manifest::{Output, Role};
use fieldmark_protocol::release::Threshold;

use crate::kinds::{self, Generator};
use crate::outputs::Share;
use crate::{
    ClassGroups, Classifier, Embedding, Features, Independent, ModelKind, Regressor, Settings, Signature,
    Structured, Unfit, Word,
};

/// How the outputs of a model are read. It dereferences to the model's [`ModelKind`].
#[derive(Debug, Clone, PartialEq)]
pub enum Decoder {
    /// As one of several classes.
    Class(Classifier),
    /// As labels that do not exclude each other.
    Labels(Independent),
    /// As a number.
    Value(Regressor),
    /// An output holds the class, and the model does not declare its classes.
    Word(Word),
    /// As generated text.
    Text,
    /// The output of this name holds an embedding.
    Vector(Embedding),
    /// As a structured kind, which the data or the task selects.
    Structured(Arc<dyn Structured>),
    /// As the [`Structured::features`] of such a kind.
    Features(Features),
}

/// The outputs that hold the prediction of a classifier or a regressor.
#[derive(Debug, Clone)]
pub struct PredictionOutputs<'s> {
    /// The probabilities, logits or value.
    pub scores: &'s Output,
    /// How many of them a record has. A single score is that of the second class.
    pub width: usize,
    /// Whether they are logits.
    pub are_logits: bool,
    /// The classes; none for regression.
    pub classes: Vec<String>,
    /// The predicted class.
    pub label: Option<&'s Output>,
    /// Whether a number in `label` is an index into the classes.
    pub is_index: bool,
    /// As [`Classifier::threshold`].
    pub threshold: Option<(u16, Threshold)>,
}

impl Decoder {
    /// The outputs from which it reads probabilities or a value.
    ///
    /// # Errors
    /// Why there are none and what to do, as a clause.
    pub fn prediction_outputs(self, signature: &Signature) -> Result<PredictionOutputs<'_>, String> {
        const REMEDY: &str =
            "publish a version that outputs one number, or the probability of each of its `labels`";
        let find = |name: &str| signature.outputs.iter().find(|output| output.name == name);
        let (scores, classifier) = match self {
            Self::Value(regressor) => (find(&regressor.output), Classifier::default()),
            Self::Class(classifier) if !classifier.assumed => match classifier.limitation() {
                Some(reason) => return Err(format!("{reason}; {REMEDY}")),
                None => (
                    classifier.scores.as_ref().and_then(|scores| find(&scores.output)),
                    classifier,
                ),
            },
            _ => (None, Classifier::default()),
        };
        let share = classifier.scores.as_ref().map(|scores| scores.share);
        let (Share::Each(width) | Share::Whole(width)) = share.unwrap_or(Share::Each(1));
        Ok(PredictionOutputs {
            scores: scores
                .ok_or_else(|| format!("it predicts neither a number nor a declared class; {REMEDY}"))?,
            width,
            are_logits: classifier
                .scores
                .is_some_and(|scores| scores.role == Some(Role::Logits)),
            classes: classifier.classes,
            label: classifier.name.as_ref().and_then(|name| find(&name.output)),
            is_index: classifier.name.is_some_and(|name| !name.by_label),
            threshold: classifier.threshold,
        })
    }

    /// The decoder that follows from the model alone.
    #[must_use]
    pub fn of(signature: &Signature) -> Self {
        let are_texts = signature.outputs.iter().all(|output| output.datatype == "BYTES");
        if signature.writes() || signature.is_unscored() && are_texts {
            return Self::Text;
        }
        if let Some(independent) = Independent::new(signature) {
            return Self::Labels(independent);
        }
        match (Classifier::new(signature, &[]), Regressor::new(signature)) {
            (Ok(classifier), _) => match &classifier.name {
                Some(name) if classifier.classes.is_empty() => Self::Word(Word {
                    output: name.output.clone(),
                    groups: ClassGroups::NONE,
                }),
                _ => Self::Class(classifier),
            },
            (_, Ok(regressor)) => Self::Value(regressor),
            _ => {
                // A vector per text is preferred to one per token.
                let outputs = signature.outputs.iter();
                let output =
                    outputs.min_by_key(|output| (output.role != Some(Role::Embedding), output.shape.len()));
                Self::Vector(Embedding(
                    output.map(|output| output.name.clone()).unwrap_or_default(),
                ))
            }
        }
    }

    /// The decoder of a classifier that must know all these labels.
    ///
    /// # Errors
    /// As [`Classifier::new`], or [`Unfit::PossibleRegressor`].
    pub fn classes_for(signature: &Signature, labels: &[String]) -> Result<Self, Unfit> {
        Classifier::new(signature, labels)
            .map(Self::Class)
            .map_err(
                |error| match signature.labels.is_empty() && Regressor::new(signature).is_ok() {
                    true => Unfit::PossibleRegressor(Box::new(error)),
                    false => error,
                },
            )
    }

    /// The decoder of a model as one of a structured kind.
    ///
    /// # Errors
    /// [`Unfit::Answer`] if the model is not of this kind, or a setting is invalid or does not apply to it.
    pub fn of_kind(kind: Kind, signature: &Signature, mut settings: Settings) -> Result<Self, Unfit> {
        let model = kinds::build(kind, signature, &mut settings)?;
        match settings.unused() {
            Some(name) => Err(Unfit::Answer(format!(
                "`{name}` does not apply to this kind of model; remove it"
            ))),
            None => Ok(Self::Structured(model.into())),
        }
    }

    /// For a structured kind, the decoder of its features, of which a record has at most so many.
    #[must_use]
    pub fn into_features(self, numbers_max: usize) -> Self {
        match self {
            Self::Structured(model) => Self::Features(Features { model, numbers_max }),
            other => other,
        }
    }

    /// The model, if it is read as a structured kind.
    #[must_use]
    pub fn structured(&self) -> Option<&dyn Structured> {
        match self {
            Self::Structured(model) | Self::Features(Features { model, .. }) => Some(&**model),
            _ => None,
        }
    }

    /// Predicts groups instead of their classes. It changes only a model that predicts one class.
    pub fn group(&mut self, groups: ClassGroups) {
        match self {
            _ if groups.is_empty() => {}
            Self::Class(classifier) => classifier.group(groups),
            Self::Word(word) => word.groups = groups,
            _ => {}
        }
    }

    /// The groups that it was given.
    #[must_use]
    pub fn groups(&self) -> &ClassGroups {
        static NONE: ClassGroups = ClassGroups::NONE;
        match self {
            Self::Class(classifier) => classifier.grouping.as_ref().map_or(&NONE, |own| &own.groups),
            Self::Word(word) => &word.groups,
            _ => &NONE,
        }
    }

    /// The model's own classes, with which labels are matched.
    #[must_use]
    pub fn ungrouped_classes(&self) -> &[String] {
        match self {
            Self::Class(Classifier {
                grouping: Some(grouping),
                ..
            }) => &grouping.ungrouped.classes,
            _ => self.classes(),
        }
    }

    /// Predicts `positive`, one of the model's classes, from this probability on, whatever the release states. A multi-label model
    /// applies the threshold to every label.
    ///
    /// # Errors
    /// [`Unfit::Answer`] if the model has no probabilities or no such class.
    pub fn set_threshold(&mut self, positive: Option<&str>, threshold: Threshold) -> Result<(), Unfit> {
        match self {
            Self::Class(classifier) => classifier.set_threshold(positive, threshold),
            Self::Labels(independent) => {
                independent.cutoff = threshold.cutoff();
                Ok(())
            }
            _ => Err(Unfit::Answer(format!(
                "a threshold needs probabilities, but {}",
                self.limitation()
            ))),
        }
    }
}

impl Deref for Decoder {
    type Target = dyn ModelKind;

    fn deref(&self) -> &Self::Target {
        match self {
            Self::Class(model) => model,
            Self::Labels(model) => model,
            Self::Value(model) => model,
            Self::Word(model) => model,
            Self::Text => &Generator,
            Self::Features(model) => model,
            Self::Vector(model) => model,
            Self::Structured(model) => model,
        }
    }
}
