//! What a model says of each record of a request, in words that need no manifest: a label with its probability, a
//! number, or a text. A score is never shown for a probability.

use fieldmark_results::{LabelProbability, OutputTensor, Prediction};
use fieldmark_tensors::Tensor;
use fieldmark_tensors::values::{self, ValueError};

use crate::{Classifier, Independent, Regressor, Signature};

/// Outputs in the words of the Open Inference Protocol.
///
/// # Errors
/// [`ValueError::Text`] for a text that is not UTF-8.
pub fn output_tensors(outputs: &[Tensor]) -> Result<Vec<OutputTensor>, ValueError> {
    let output = |tensor: &Tensor| {
        Ok(OutputTensor {
            name: tensor.name.clone(),
            datatype: tensor.datatype.name().to_owned(),
            shape: tensor.shape.clone(),
            data: values::data(tensor)?,
        })
    };
    outputs.iter().map(output).collect()
}

/// One for each record that outputs are about; none for a model whose outputs are neither classes, numbers nor free text.
#[must_use]
pub fn predictions(signature: &Signature, outputs: &[Tensor]) -> Vec<Prediction> {
    if signature.writes() {
        let text = |text| Prediction {
            text: Some(text),
            ..Prediction::default()
        };
        return written(outputs).into_iter().map(text).collect();
    }
    if let Some(independent) = Independent::new(signature) {
        return several(&independent, outputs);
    }
    let classifier = Classifier::new(signature, &[]).ok();
    // Numbers that might count classes are left as they are.
    if let Some(classifier) = classifier.filter(|found| !found.assumed && !found.classes.is_empty()) {
        return classes(&classifier, outputs);
    }
    let Ok(regressor) = Regressor::new(signature) else {
        return Vec::new();
    };
    let value = |value| Prediction {
        value: Some(value),
        ..Prediction::default()
    };
    let values = regressor.read(outputs).unwrap_or_default();
    values.into_iter().map(value).collect()
}

/// What a language model answered to each text.
#[must_use]
pub fn written(outputs: &[Tensor]) -> Vec<String> {
    let texts = outputs.iter().take(1).flat_map(Tensor::text_elements);
    texts
        .map(|text| String::from_utf8_lossy(text).into_owned())
        .collect()
}

fn classes(classifier: &Classifier, outputs: &[Tensor]) -> Vec<Prediction> {
    let answers = classifier.read(outputs);
    let prediction = |answer: crate::Classification| {
        let class = answer.class();
        let probabilities = answer.probabilities().filter(|_| classifier.has_scores());
        Prediction {
            label: class.and_then(|class| classifier.classes.get(class).cloned()),
            probability: class.and_then(|class| probabilities?.get(class).copied()),
            ..Prediction::default()
        }
    };
    answers.unwrap_or_default().into_iter().map(prediction).collect()
}

/// Of a model that may give several labels at once.
fn several(independent: &Independent, outputs: &[Tensor]) -> Vec<Prediction> {
    let prediction = |probabilities: Vec<f64>| {
        let label = |(label, probability): (&String, f64)| LabelProbability {
            label: label.clone(),
            probability,
        };
        Prediction {
            labels: independent.labels.iter().zip(probabilities).map(label).collect(),
            ..Prediction::default()
        }
    };
    let read = independent.read(outputs).unwrap_or_default();
    read.into_iter().map(prediction).collect()
}
