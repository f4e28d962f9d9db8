//! Scorers of classes, numbers and vectors.

use crate::{Kind, Prediction, Scorer, Target, of_texts};

/// 1 if the predicted class or set of labels is the target.
pub static ACCURACY: Scorer = Scorer {
    name: "accuracy",
    version: 1,
    title: "accuracy",
    kind: Kind::Label,
    companion: None,
    score: |target, prediction| of_texts(target, prediction, |label, target| f64::from(label == target)),
};

/// The distance of a predicted number from the target; NaN if either is not a number.
pub static ABSOLUTE_ERROR: Scorer = Scorer {
    name: "absolute_error",
    version: 1,
    title: "absolute error",
    kind: Kind::Value,
    companion: None,
    score: |target, prediction| match (target, prediction) {
        (Target::Value(target), Prediction::Value(value)) => (value - target).abs(),
        _ => f64::NAN,
    },
};

/// The cosine similarity of two vectors, which may be negative; 0 if they differ and have no angle.
pub static COSINE: Scorer = Scorer {
    name: "cosine",
    version: 1,
    title: "cosine similarity",
    kind: Kind::Vector,
    companion: None,
    score: |target, prediction| match (target, prediction) {
        (Target::Vector(target), Prediction::Vector(vector)) if target == vector => 1.0,
        (Target::Vector(target), Prediction::Vector(vector)) => cosine(target, vector),
        _ => 0.0,
    },
};

fn cosine(one: &[f64], other: &[f64]) -> f64 {
    let dot = |one: &[f64], other: &[f64]| one.iter().zip(other).map(|(a, b)| a * b).sum::<f64>();
    let cosine = dot(one, other) / (dot(one, one) * dot(other, other)).sqrt();
    if one.len() == other.len() && cosine.is_finite() {
        cosine.min(1.0)
    } else {
        0.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_set_of_labels_is_correct_only_as_a_whole() {
        let labels: Vec<String> = vec!["toxic".into(), "insult".into()];
        let score = |target, probabilities: [f64; 2]| {
            let prediction = Prediction::Labels(labels.clone().into(), probabilities.into(), 0.5);
            ACCURACY.score(Target::Text(target), &prediction)
        };
        assert_eq!(score("toxic, insult", [0.5, 0.9]), 1.0);
        assert_eq!(score("toxic, insult", [0.4, 0.9]), 0.0);
        assert_eq!(score("none", [0.4, 0.1]), 1.0);
    }

    #[test]
    fn numbers_and_vectors_are_compared_with_their_own_kind_only() {
        let (value, vector) = (Prediction::Value(2.5), Prediction::Vector(vec![3.0, 4.0]));
        assert_eq!(ABSOLUTE_ERROR.score(Target::Value(4.0), &value), 1.5);
        assert_eq!(COSINE.score(Target::Vector(&[2.0, 0.0]), &vector), 0.6);
        assert!(ABSOLUTE_ERROR.score(Target::Text("4"), &value).is_nan());
        assert_eq!(ACCURACY.score(Target::Text("2.5"), &value), 0.0);
    }
}
