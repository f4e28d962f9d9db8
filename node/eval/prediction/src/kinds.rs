//! The kinds of model, one module each. Commands, tasks and pages reach a kind only through its traits.
//!
//! Classes, labels, numbers, text and vectors implement [`ModelKind`]; their inputs are whatever the manifest describes. The other
//! kinds implement [`Structured`], which also gives their inputs, their trial record and their display.

use fieldmark_fl::registry::{Kind, Needs, Observation};
use fieldmark_scorers::Target;
use fieldmark_tensors::Tensor;

use crate::{Prediction, RecordError, Signature, Unfit};

mod class;
mod detection;
mod entities;
mod labels;
mod matches;
mod retrieval;
mod speech;
mod structured;
#[cfg(test)]
mod tests;
mod text;
mod value;
mod vector;

pub use class::Word;
pub use labels::Independent;
pub use retrieval::{Embedder, Index, Side};
pub use structured::{Accumulator, Features, Measured, RecordLimits, Settings, Structured, TrialRecord};
pub(crate) use text::Generator;
pub use value::Regressor;
pub use vector::Embedding;

/// The largest difference that is rounding: between logits or probabilities, or relative to a predicted number or to the
/// largest entry of a vector.
const ROUNDING: f64 = 2e-3;

/// How one model's outputs are read, scored and described.
pub trait ModelKind {
    /// What the registry knows it as; `None` if no metric there applies.
    fn kind(&self) -> Option<Kind>;

    /// One prediction for each of the `rows` records of a request.
    ///
    /// # Errors
    /// [`RecordError::Answer`] for outputs that are not what the model declares.
    fn decode(&self, outputs: &[Tensor], rows: usize) -> Result<Vec<Prediction>, RecordError>;

    /// The name of [`Self::score`] in results.
    fn score_name(&self) -> &'static str;

    /// The score of one record: from 0 to 1, or the error of a number. NaN if the target is not of this kind.
    fn score(&self, target: Target<'_>, prediction: &Prediction) -> f64;

    /// What the metrics read of one record. A missing or invalid prediction counts as the worst possible.
    ///
    /// `target` and `classes` are in the model's spelling. `classes` may be in any order, and `positive` and the indices of the
    /// result refer to it. A target outside it is unlabelled.
    fn observe(
        &self,
        prediction: Option<&Prediction>,
        target: Target<'_>,
        classes: &[String],
        positive: Option<u16>,
    ) -> Observation {
        class::observe_named(prediction, target, classes, positive)
    }

    /// Whether two predictions for one record differ by no more than rounding.
    fn is_same(&self, one: &Prediction, other: &Prediction) -> bool {
        one == other
    }

    /// A prediction in words that need no manifest.
    fn describe(&self, prediction: &Prediction) -> fieldmark_results::Prediction {
        fieldmark_results::Prediction {
            text: prediction.text().map(Into::into),
            ..Default::default()
        }
    }

    /// The classes or labels, in the order of a prediction's scores.
    fn classes(&self) -> &[String] {
        &[]
    }

    /// The most that a metric may need of it. This follows from the model, never from the values that it returns.
    fn provides(&self) -> Needs {
        Needs::Prediction
    }

    /// Why it provides no probabilities, as a clause; empty if it does.
    fn limitation(&self) -> String {
        "the model outputs no class scores".to_owned()
    }

    /// Whether predictions are displayed and recorded with probabilities. Scores without a role are none.
    fn has_probabilities(&self) -> bool {
        self.provides() == Needs::Probabilities
    }
}

/// The model as one of a structured kind. Each kind takes the settings that it uses.
pub(crate) fn build(
    kind: Kind,
    signature: &Signature,
    settings: &mut Settings,
) -> Result<Box<dyn Structured>, Unfit> {
    Ok(match kind {
        Kind::Retrieval => Box::new(retrieval::Retriever::new(signature, settings)?),
        Kind::Entities => Box::new(entities::Tagger::new(signature, settings)?),
        Kind::Speech => Box::new(speech::Transcriber::new(signature, settings)?),
        Kind::Detection => Box::new(detection::Detector::new(signature, settings)?),
        Kind::Class | Kind::Labels | Kind::Value => return Err(structured::unfit(kind, signature)),
    })
}

pub(crate) fn index(classes: &[String], class: &str) -> Option<u16> {
    u16::try_from(classes.iter().position(|other| other == class)?).ok()
}

/// Whether numbers differ by no more than rounding at this scale. All unusable lists are alike.
fn are_close(one: &[f64], other: &[f64], scale: f64) -> bool {
    match [one, other].map(|numbers| numbers.iter().all(|number| number.is_finite())) {
        [true, true] => {
            one.len() == other.len()
                && one
                    .iter()
                    .zip(other)
                    .all(|(a, b)| (a - b).abs() <= ROUNDING * scale)
        }
        [one, other] => one == other,
    }
}
