//! Outputs as predicted numbers.

use fieldmark_fl::registry::{Kind, Observation};
use fieldmark_protocol::manifest::{Output, Role};
use fieldmark_scorers::{ABSOLUTE_ERROR, Target};
use fieldmark_tensors::Tensor;

use super::{ModelKind, are_close};
use crate::outputs::{Share, found, listed};
use crate::{Prediction, RecordError, Signature, Unfit};

/// How outputs are read as predicted numbers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Regressor {
    pub(crate) output: String,
}

impl Regressor {
    /// Finds the output that is one number for each record.
    ///
    /// # Errors
    /// [`Unfit::Answer`] where there is none.
    pub fn new(signature: &Signature) -> Result<Self, Unfit> {
        signature.check_scored()?;
        let outputs = &signature.outputs;
        let single = |output: &&Output| {
            let other = output.role.is_some_and(|role| role != Role::Value);
            !other && output.datatype != "BYTES" && Share::new(output, 1).is_some()
        };
        let stated = outputs.iter().find(|output| output.role == Some(Role::Value));
        let found = stated.or_else(|| outputs.iter().find(single));
        let found = found.map(|output| Self {
            output: output.name.clone(),
        });
        found.ok_or_else(|| {
            Unfit::Answer(format!(
                "no output has exactly one number per record: {}",
                listed(outputs)
            ))
        })
    }

    /// The number predicted for each record that a model was asked about.
    ///
    /// # Errors
    /// [`RecordError::Answer`] where a record has several.
    pub fn read(&self, outputs: &[Tensor]) -> Result<Vec<f64>, RecordError> {
        let output = found(outputs, &self.output)?;
        Share::Each(1).rows(output)?;
        Ok(output.numbers())
    }
}

impl ModelKind for Regressor {
    fn kind(&self) -> Option<Kind> {
        Some(Kind::Value)
    }

    fn decode(&self, outputs: &[Tensor], _: usize) -> Result<Vec<Prediction>, RecordError> {
        Ok(self.read(outputs)?.into_iter().map(Prediction::Value).collect())
    }

    fn score_name(&self) -> &'static str {
        ABSOLUTE_ERROR.name
    }

    fn score(&self, target: Target<'_>, prediction: &Prediction) -> f64 {
        ABSOLUTE_ERROR.score(target, prediction)
    }

    fn observe(
        &self,
        prediction: Option<&Prediction>,
        target: Target<'_>,
        _: &[String],
        _: Option<u16>,
    ) -> Observation {
        observe(prediction, target)
    }

    fn is_same(&self, one: &Prediction, other: &Prediction) -> bool {
        let scale = one.numbers().first().map_or(1.0, |value| value.abs().max(1e-3));
        are_close(one.numbers(), other.numbers(), scale)
    }

    fn describe(&self, prediction: &Prediction) -> fieldmark_results::Prediction {
        fieldmark_results::Prediction {
            value: prediction.numbers().first().copied(),
            ..Default::default()
        }
    }
}

pub(super) fn observe(prediction: Option<&Prediction>, target: Target<'_>) -> Observation {
    let predicted = match prediction {
        Some(Prediction::Value(value)) if value.is_finite() => *value,
        _ => f64::NAN,
    };
    match target {
        Target::Value(target) => Observation::Value { target, predicted },
        _ => Observation::Unlabelled,
    }
}
