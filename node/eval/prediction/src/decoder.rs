//! Decides which kind a model is read as.

use std::ops::Deref;
use std::sync::Arc;

use fieldmark_fl::registry::Kind;
use fieldmark_protocol::manifest::Role;
use fieldmark_protocol::release::Threshold;

use crate::kinds::{self, Generator};
use crate::{
    Classifier, Embedding, Independent, ModelKind, Regressor, Settings, Signature, Structured, Unfit, Word,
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
    /// The output of this name holds the class, and the model does not declare its classes.
    Word(Word),
    /// As generated text.
    Text,
    /// The output of this name holds an embedding.
    Vector(Embedding),
    /// As a structured kind, which the data or the task selects.
    Structured(Arc<dyn Structured>),
}

impl Decoder {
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
                Some(name) if classifier.classes.is_empty() => Self::Word(Word(name.output.clone())),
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

    /// The model, if it is read as a structured kind.
    #[must_use]
    pub fn structured(&self) -> Option<&dyn Structured> {
        match self {
            Self::Structured(model) => Some(&**model),
            _ => None,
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
            Self::Vector(model) => model,
            Self::Structured(model) => model,
        }
    }
}
