//! One record on its way from a backbone's outputs to features. Both modes use these types.

use fieldmark_fl::head::{Example, Label};
use fieldmark_node_core::io::CommandError;
use fieldmark_node_data::Source;
use fieldmark_pipeline::Fit;
use fieldmark_prediction::{DatasetSchema, Decoder, Prediction, Signature};
use fieldmark_protocol::PersonId;

/// Checks a model whose only output is a vector against the columns of a dataset.
pub(crate) fn fit(signature: &Signature, dataset: (&str, &DatasetSchema)) -> Result<Fit, CommandError> {
    Fit::new(signature, Ok(Decoder::of(signature)), None, dataset)
}

/// The numbers of a backbone's output; empty for a failure.
#[expect(clippy::cast_possible_truncation, reason = "the output is FP32")]
pub(super) fn vector(prediction: Option<&Prediction>) -> Vec<f32> {
    match prediction {
        Some(Prediction::Vector(numbers)) => numbers.iter().map(|number| *number as f32).collect(),
        _ => Vec::new(),
    }
}

/// The backbone's outputs for a record.
#[derive(Debug)]
pub(crate) struct Vectors {
    /// By slice: `None` if the record has no view in it, and empty if the backbone failed.
    pub(crate) views: Vec<Option<Vec<f32>>>,
    pub(crate) held_out: bool,
}

impl Vectors {
    /// `predictions` has one entry for each slice.
    pub(crate) fn new<'p>(
        source: &Source,
        slices: &[String],
        mut predictions: impl Iterator<Item = Option<&'p Prediction>>,
        held_out: bool,
    ) -> Self {
        let view = |slice: &String| {
            let vector = vector(predictions.next().flatten());
            source.views.contains_key(slice.as_str()).then_some(vector)
        };
        Self {
            views: slices.iter().map(view).collect(),
            held_out,
        }
    }
}

/// Everything that a head campaign uses of a record. It is a function of the campaign, its base release and that record alone.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Record {
    /// Features by slice: `None` if the record has no view in it, and zeros if the backbone failed.
    pub(crate) views: Vec<Option<Vec<f32>>>,
    /// `None` if the base release does not have its class.
    pub(crate) label: Option<Label>,
    /// The index of its group among the campaign's.
    pub(crate) group: Option<u16>,
    pub(crate) held_out: bool,
    /// Whether a text was truncated to the campaign's limit.
    pub(crate) truncated: bool,
    pub(crate) person: Option<PersonId>,
}

impl Record {
    /// Whether these features stand for a failure of the backbone.
    pub(crate) fn is_failure(features: &[f32]) -> bool {
        features.iter().all(|feature| *feature == 0.0)
    }

    /// The features of its first slice, unless the model failed on it.
    pub(crate) fn features(&self) -> Option<&[f32]> {
        self.views
            .first()?
            .as_deref()
            .filter(|view| !Self::is_failure(view))
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.views.iter().flatten().any(|view| Self::is_failure(view))
    }

    pub(crate) fn into_example(self) -> Example {
        Example {
            views: self.views.into_iter().flatten().collect(),
            label: self.label,
        }
    }
}
