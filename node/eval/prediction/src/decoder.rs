//! Turns the outputs of a model into one [`Prediction`] per record.

use std::sync::Arc;

use fieldmark_fl::registry::Needs;
use fieldmark_protocol::manifest::Role;
use fieldmark_scorers::{ABSOLUTE_ERROR, ACCURACY, COSINE, EXACT_MATCH, Scorer};
use fieldmark_tensors::Tensor;

use crate::outputs::found;
use crate::{Classifier, Independent, Prediction, RecordError, Regressor, Signature, Unfit, written};

/// How the outputs of a model are read.
#[derive(Debug, Clone, PartialEq)]
pub enum Decoder {
    /// As one of several classes.
    Class(Classifier),
    /// As labels that do not exclude each other.
    Labels(Independent),
    /// As a number.
    Value(Regressor),
    /// The output of this name holds the class, and the model does not declare its classes.
    Word(String),
    /// As generated text.
    Text,
    /// The output of this name holds an embedding.
    Vector(String),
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
                Some(name) if classifier.classes.is_empty() => Self::Word(name.output.clone()),
                _ => Self::Class(classifier),
            },
            (_, Ok(regressor)) => Self::Value(regressor),
            _ => {
                // A vector per text is preferred to one per token.
                let outputs = signature.outputs.iter();
                let output =
                    outputs.min_by_key(|output| (output.role != Some(Role::Embedding), output.shape.len()));
                Self::Vector(output.map(|output| output.name.clone()).unwrap_or_default())
            }
        }
    }

    /// The decoder of a classifier that must know all these labels.
    ///
    /// # Errors
    /// As [`Classifier::new`].
    pub fn classes_for(signature: &Signature, labels: &[String]) -> Result<Self, Unfit> {
        Classifier::new(signature, labels)
            .map(Self::Class)
            .map_err(
                |error| match signature.labels.is_empty() && Regressor::new(signature).is_ok() {
                    true => Unfit::Answer(format!(
                        "{error}; if the model predicts a number, add the data with `--target value`"
                    )),
                    false => error,
                },
            )
    }

    /// The classes or labels, in the order of a prediction's scores; empty for other kinds.
    #[must_use]
    pub fn classes(&self) -> &[String] {
        match self {
            Self::Class(classifier) => &classifier.classes,
            Self::Labels(independent) => &independent.labels,
            _ => &[],
        }
    }

    /// Whether predictions are displayed with probabilities. Metrics follow the stricter [`Self::provides`].
    #[must_use]
    pub fn has_probabilities(&self) -> bool {
        match self {
            Self::Class(classifier) => classifier.has_scores() && classifier.provides() != Needs::Scores,
            other => matches!(other, Self::Labels(_)),
        }
    }

    /// The scorer for its predictions.
    #[must_use]
    pub fn scorer(&self) -> &'static Scorer {
        match self {
            Self::Class(_) | Self::Labels(_) | Self::Word(_) => &ACCURACY,
            Self::Value(_) => &ABSOLUTE_ERROR,
            Self::Text => &EXACT_MATCH,
            Self::Vector(_) => &COSINE,
        }
    }

    /// One prediction for each of the `rows` records of a request. Only vectors need `rows`; other outputs have their own.
    ///
    /// # Errors
    /// [`RecordError::Answer`] for outputs that are not what the model declares.
    pub fn decode(&self, outputs: &[Tensor], rows: usize) -> Result<Vec<Prediction>, RecordError> {
        let classes: Arc<[String]> = self.classes().into();
        Ok(match self {
            Self::Class(classifier) => {
                let class = |scores| Prediction::Class(Arc::clone(&classes), scores);
                classifier.read(outputs)?.into_iter().map(class).collect()
            }
            Self::Labels(independent) => {
                let labels = |probabilities| {
                    Prediction::Labels(Arc::clone(&classes), probabilities, independent.cutoff)
                };
                independent.read(outputs)?.into_iter().map(labels).collect()
            }
            Self::Value(regressor) => regressor
                .read(outputs)?
                .into_iter()
                .map(Prediction::Value)
                .collect(),
            Self::Word(output) => {
                let words = written(std::slice::from_ref(found(outputs, output)?));
                words.into_iter().map(Prediction::Text).collect()
            }
            Self::Text => written(outputs).into_iter().map(Prediction::Text).collect(),
            Self::Vector(output) => {
                let numbers = found(outputs, output)?.numbers();
                let vectors = numbers.chunks((numbers.len() / rows.max(1)).max(1));
                vectors
                    .map(|vector| Prediction::Vector(vector.to_vec()))
                    .collect()
            }
        })
    }
}
