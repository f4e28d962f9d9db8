//! The description that Fieldmark's converter (`python/fieldmark/estimators.py`, `saved/exported.py`) stores in the metadata of an ONNX model.

use std::collections::BTreeMap;

use fieldmark_prediction::DateUnit;
use fieldmark_protocol::manifest::{Mlflow, Role};
use fieldmark_protocol::release::Threshold;
use serde::Deserialize;

use super::Finding;

/// What a converted estimator takes and returns.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Conversion {
    pub(crate) inputs: BTreeMap<String, ConvertedInput>,
    labels: Vec<String>,
    /// By the name of the output.
    roles: BTreeMap<String, Role>,
    /// The index of the positive class, and the probability from which it is predicted.
    pub(crate) threshold: Option<(usize, Threshold)>,
    pub(crate) notes: Vec<String>,
    /// Present if MLflow saved the original.
    pub(crate) mlflow: Option<Mlflow>,
    /// Whether the original is a program of `torch.export`, which does not record its classes.
    pub(crate) is_program: bool,
    /// Whether the model keeps rows of its training data, as an SVM does.
    pub(super) stores_rows: bool,
}

/// The columns of one input.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct ConvertedInput {
    pub(crate) columns: Vec<String>,
    pub(crate) categories: BTreeMap<String, Vec<String>>,
    /// A valid value of each categorical column, by its index.
    example: BTreeMap<usize, serde_json::Value>,
    /// The indices of the numeric columns in which the original accepts missing values.
    #[serde(default)]
    nullable: Vec<usize>,
    /// The unit of each column of dates, by its index.
    #[serde(default)]
    dates: BTreeMap<usize, DateUnit>,
}

impl Conversion {
    /// The metadata key.
    pub(super) const KEY: &str = "fieldmark.conversion";

    /// The columns that accept missing numbers, by the name of their input and their index.
    pub(super) fn nullable(&self) -> impl Iterator<Item = (String, usize)> {
        let inputs = self.inputs.iter();
        inputs.flat_map(|(name, input)| input.nullable.iter().map(|at| (name.clone(), *at)))
    }

    /// The columns of dates, by the same keys.
    pub(super) fn dates(&self) -> impl Iterator<Item = ((String, usize), DateUnit)> {
        let inputs = self.inputs.iter();
        inputs.flat_map(|(name, input)| input.dates.iter().map(|(at, unit)| ((name.clone(), *at), *unit)))
    }

    /// Describes a model of another converter whose outputs hold `meaning` instead of the target.
    pub(super) fn unscored(found: &Finding, meaning: &str) -> Self {
        let outputs = found.outputs.iter();
        Self {
            roles: outputs.map(|slot| (slot.name.clone(), Role::Unscored)).collect(),
            notes: vec![format!("output: {meaning}, which is not scored")],
            ..Self::default()
        }
    }

    /// Replaces what was inferred from the graph's operators.
    pub(super) fn apply(self, found: &mut Finding) {
        for slot in &mut found.inputs {
            if let Some(input) = self.inputs.get(&slot.name) {
                slot.known.clone_from(&input.example);
            }
        }
        for slot in &mut found.outputs {
            slot.role = self.roles.get(&slot.name).copied().or(slot.role);
        }
        if !self.labels.is_empty() {
            found.labels.clone_from(&self.labels);
        }
        found.conversion = Some(self);
    }
}
