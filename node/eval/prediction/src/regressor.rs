//! Outputs as predicted numbers.

use fieldmark_protocol::manifest::{Output, Role};
use fieldmark_tensors::Tensor;

use crate::outputs::{Share, found, listed};
use crate::{RecordError, Signature, Unfit};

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
