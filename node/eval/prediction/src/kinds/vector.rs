//! Models that return a vector.

use fieldmark_fl::registry::Kind;
use fieldmark_scorers::{COSINE, Target};
use fieldmark_tensors::Tensor;

use super::{ModelKind, are_close};
use crate::outputs::found;
use crate::{Prediction, RecordError};

/// A model whose output of this name holds an embedding.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Embedding(pub String);

impl ModelKind for Embedding {
    fn kind(&self) -> Option<Kind> {
        None
    }

    fn decode(&self, outputs: &[Tensor], rows: usize) -> Result<Vec<Prediction>, RecordError> {
        let numbers = found(outputs, &self.0)?.numbers();
        let vectors = numbers.chunks((numbers.len() / rows.max(1)).max(1));
        Ok(vectors
            .map(|vector| Prediction::Vector(vector.to_vec()))
            .collect())
    }

    fn score_name(&self) -> &'static str {
        COSINE.name
    }

    fn score(&self, target: Target<'_>, prediction: &Prediction) -> f64 {
        COSINE.score(target, prediction)
    }

    fn is_same(&self, one: &Prediction, other: &Prediction) -> bool {
        // Features are normalised, so their absolute size means nothing.
        let scale = one
            .numbers()
            .iter()
            .map(|number| number.abs())
            .fold(0.0, f64::max);
        are_close(one.numbers(), other.numbers(), scale)
    }
}
