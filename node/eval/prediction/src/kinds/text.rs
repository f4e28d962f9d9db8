//! Models that generate text.

use fieldmark_fl::registry::Kind;
use fieldmark_scorers::{EXACT_MATCH, Target};
use fieldmark_tensors::Tensor;

use super::ModelKind;
use crate::{Prediction, RecordError, written};

/// Reads a model's first output as text.
pub(crate) struct Generator;

impl ModelKind for Generator {
    fn kind(&self) -> Option<Kind> {
        None
    }

    fn decode(&self, outputs: &[Tensor], _: usize) -> Result<Vec<Prediction>, RecordError> {
        Ok(written(outputs).into_iter().map(Prediction::Text).collect())
    }

    fn score_name(&self) -> &'static str {
        EXACT_MATCH.name
    }

    fn score(&self, target: Target<'_>, prediction: &Prediction) -> f64 {
        EXACT_MATCH.score(target, prediction)
    }
}
