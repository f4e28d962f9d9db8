//! Outputs of a model that may give several labels at once, or none.

use std::collections::BTreeSet;
use std::sync::Arc;

use fieldmark_fl::registry::{Kind, Needs, Observation};
use fieldmark_node_data::alike;
use fieldmark_protocol::manifest::Role;
use fieldmark_results::LabelProbability;
use fieldmark_scorers::{ACCURACY, Target};
use fieldmark_tensors::Tensor;

use super::{ModelKind, are_close, index};
use crate::outputs::{Share, found};
use crate::{Prediction, RecordError, Signature, Unfit};

/// How an output is read as labels that do not exclude each other.
#[derive(Debug, Clone, PartialEq)]
pub struct Independent {
    /// The model's labels, in the order of an answer's probabilities.
    pub labels: Vec<String>,
    pub(crate) output: String,
    pub(crate) share: Share,
    pub(crate) are_logits: bool,
    /// The probability from which a label is predicted.
    pub(crate) cutoff: f64,
}

impl Independent {
    /// Of a model with such an output.
    #[must_use]
    pub fn new(signature: &Signature) -> Option<Self> {
        let mut outputs = signature.outputs.iter();
        let output = outputs.find(|output| output.role.is_some_and(Role::is_independent))?;
        Some(Self {
            labels: signature.labels.clone(),
            output: output.name.clone(),
            share: Share::new(output, signature.labels.len()).filter(|_| !signature.labels.is_empty())?,
            are_logits: output.role == Some(Role::IndependentLogits),
            cutoff: 0.5,
        })
    }

    /// Whether its labels are the placeholders `label_0`, `label_1`, … of a model that does not record their names.
    #[must_use]
    pub fn is_unnamed(&self) -> bool {
        let mut labels = self.labels.iter().enumerate();
        labels.all(|(at, label)| *label == format!("label_{at}"))
    }

    /// Names unnamed labels after a dataset's label `columns`, which are separated by commas, if there is one for each.
    pub fn name_after(&mut self, columns: &str) {
        let columns = Vec::from_iter(columns.split(',').map(|name| name.trim().to_owned()));
        let is_own = |column: &String| self.labels.iter().any(|label| alike(label, column));
        if self.is_unnamed() && columns.len() == self.labels.len() && !columns.iter().all(is_own) {
            self.labels = columns;
        }
    }

    /// A probability for each label of each record that a model was asked about.
    ///
    /// # Errors
    /// [`RecordError::Answer`] for an output that is not what was declared.
    pub fn read(&self, outputs: &[Tensor]) -> Result<Vec<Vec<f64>>, RecordError> {
        let output = found(outputs, &self.output)?;
        self.share.rows(output)?;
        let probability = |value: &f64| {
            if self.are_logits {
                1.0 / (1.0 + (-value).exp())
            } else {
                *value
            }
        };
        let values = output.numbers();
        let rows = values.chunks_exact(self.labels.len().max(1));
        Ok(rows.map(|row| row.iter().map(probability).collect()).collect())
    }

    /// The set of labels that a dataset names for a record, written as [`Prediction::text`] writes it.
    ///
    /// # Errors
    /// [`Unfit::Answer`] for a label that the model does not have.
    pub fn canonical(&self, text: &str) -> Result<String, Unfit> {
        Ok(Prediction::label_set(&self.labels, self.places(text)?))
    }

    /// The labels that a dataset names for a record, such as `toxic, insult`, by their places.
    pub(crate) fn places(&self, text: &str) -> Result<BTreeSet<usize>, Unfit> {
        let place = |name: &str| self.labels.iter().position(|label| alike(label, name));
        if let Some(only) = place(text) {
            return Ok([only].into());
        }
        let signs = |c: char| c.is_whitespace() || ['[', ']', '\'', '"'].contains(&c);
        let names = text.split([',', ';', '|']).map(|name| name.trim_matches(signs));
        let names = names.filter(|name| !name.is_empty() && *name != Prediction::NO_LABELS);
        let known = names.map(|name| {
            place(name).ok_or_else(|| {
                let labels = &self.labels;
                let fix = match self.is_unnamed() {
                    true => "; list one column for each with --label A,B in the order of training, or import the model with --labels",
                    false => "",
                };
                Unfit::Answer(format!(
                    "the data has the label '{name}', but the multi-label model's labels are {labels:?}{fix}"
                ))
            })
        });
        known.collect()
    }
}

impl ModelKind for Independent {
    fn kind(&self) -> Option<Kind> {
        Some(Kind::Labels)
    }

    fn decode(&self, outputs: &[Tensor], _: usize) -> Result<Vec<Prediction>, RecordError> {
        let names: Arc<[String]> = self.labels.as_slice().into();
        let labels = |probabilities| Prediction::Labels(Arc::clone(&names), probabilities, self.cutoff);
        Ok(self.read(outputs)?.into_iter().map(labels).collect())
    }

    fn score_name(&self) -> &'static str {
        ACCURACY.name
    }

    fn score(&self, target: Target<'_>, prediction: &Prediction) -> f64 {
        ACCURACY.score(target, prediction)
    }

    fn observe(
        &self,
        prediction: Option<&Prediction>,
        target: Target<'_>,
        classes: &[String],
        _: Option<u16>,
    ) -> Observation {
        let Some(Ok(truth)) = target.text().map(|text| self.places(text)) else {
            return Observation::Unlabelled;
        };
        let shared = |own: usize| index(classes, self.labels.get(own)?).map(usize::from);
        Observation::Labels {
            predicted: match prediction.filter(|prediction| !prediction.is_invalid()) {
                Some(Prediction::Labels(_, probabilities, cutoff)) => {
                    Prediction::applying(probabilities, *cutoff)
                        .filter_map(shared)
                        .collect()
                }
                _ => (0..self.labels.len())
                    .filter(|own| !truth.contains(own))
                    .filter_map(shared)
                    .collect(),
            },
            truth: truth.into_iter().filter_map(shared).collect(),
        }
    }

    fn is_same(&self, one: &Prediction, other: &Prediction) -> bool {
        are_close(one.numbers(), other.numbers(), 1.0)
    }

    fn describe(&self, prediction: &Prediction) -> fieldmark_results::Prediction {
        let labels = self.labels.iter().cloned().zip(prediction.numbers());
        fieldmark_results::Prediction {
            labels: labels
                .map(|(label, &probability)| LabelProbability { label, probability })
                .collect(),
            ..Default::default()
        }
    }

    fn classes(&self) -> &[String] {
        &self.labels
    }

    fn provides(&self) -> Needs {
        Needs::Probabilities
    }

    fn limitation(&self) -> String {
        String::new()
    }
}
