//! What a model says of each record of a request, in words that need no manifest: a label with its probability, a
//! number, or a text. A score is never shown for a probability.

use fieldmark_results::{OutputTensor, Prediction};
use fieldmark_tensors::Tensor;
use fieldmark_tensors::values::{self, ValueError};

use crate::{Decoder, Regressor, Signature};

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
    let decoder = match Decoder::of(signature) {
        Decoder::Class(classifier) if !classifier.assumed && !classifier.classes.is_empty() => {
            Decoder::Class(classifier)
        }
        decoder @ (Decoder::Labels(_) | Decoder::Text) => decoder,
        // Numbers that might count classes are left as they are.
        _ => match Regressor::new(signature) {
            Ok(regressor) => Decoder::Value(regressor),
            Err(_) => return Vec::new(),
        },
    };
    let decoded = decoder.decode(outputs, 1).unwrap_or_default().into_iter();
    decoded.map(|prediction| decoder.describe(&prediction)).collect()
}

/// The classes that the `probabilities` of [`predictions`] refer to, in their order.
#[must_use]
pub fn predicted_classes(signature: &Signature) -> Vec<String> {
    match Decoder::of(signature) {
        Decoder::Class(classifier) if !classifier.assumed => classifier.classes.clone(),
        _ => Vec::new(),
    }
}

/// What a language model answered to each text.
#[must_use]
pub fn written(outputs: &[Tensor]) -> Vec<String> {
    let texts = outputs.iter().take(1).flat_map(Tensor::text_elements);
    texts
        .map(|text| String::from_utf8_lossy(text).into_owned())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scores_without_a_role_are_shown_as_no_probability() {
        for (role, expected) in [("", None), ("role = 'probabilities'", Some(75.0))] {
            let tensors = format!(
                "[[input]]\nname = 'x'\ndatatype = 'FP32'\nshape = [-1, 2]\n\
                 [[output]]\nname = 'y'\ndatatype = 'FP32'\nshape = [-1, 2]\n{role}"
            );
            let model = crate::tests::signature(&["no", "yes"], &tensors);
            let shown = predictions(&model, &[Tensor::fp32("y", [1, 2], &[0.25, 0.75])]).remove(0);
            assert_eq!(shown.label.as_deref(), Some("yes"));
            assert_eq!(shown.probability.map(|value| (value * 100.0).round()), expected);
            let percentages = Vec::from_iter(shown.probabilities.iter().map(|value| (value * 100.0).round()));
            assert_eq!(percentages, expected.map_or(vec![], |yes| vec![100.0 - yes, yes]));
            assert_eq!(predicted_classes(&model), ["no", "yes"]);
        }
    }
}
