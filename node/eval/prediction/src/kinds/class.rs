//! Models that predict one class.

use std::sync::Arc;

use fieldmark_fl::registry::{Kind, Needs, Observation};
use fieldmark_scorers::{ACCURACY, Target};
use fieldmark_tensors::Tensor;

use super::{ModelKind, are_close, index};
use crate::outputs::found;
use crate::{ClassGroups, Classification, Classifier, Prediction, RecordError, written};

/// A model that does not declare its classes, and names one in an output.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Word {
    pub(crate) output: String,
    pub(crate) groups: ClassGroups,
}

impl ModelKind for Word {
    fn kind(&self) -> Option<Kind> {
        Some(Kind::Class)
    }

    fn decode(&self, outputs: &[Tensor], _: usize) -> Result<Vec<Prediction>, RecordError> {
        let words = written(std::slice::from_ref(found(outputs, &self.output)?));
        let group = |word: &String| Prediction::Text(self.groups.name(word).to_owned());
        Ok(words.iter().map(group).collect())
    }

    fn score_name(&self) -> &'static str {
        ACCURACY.name
    }

    fn score(&self, target: Target<'_>, prediction: &Prediction) -> f64 {
        ACCURACY.score(target, prediction)
    }
}

impl ModelKind for Classifier {
    fn kind(&self) -> Option<Kind> {
        Some(Kind::Class)
    }

    fn decode(&self, outputs: &[Tensor], _: usize) -> Result<Vec<Prediction>, RecordError> {
        let classes: Arc<[String]> = self.classes.as_slice().into();
        let class = |scores| Prediction::Class(Arc::clone(&classes), scores);
        Ok(self.read(outputs)?.into_iter().map(class).collect())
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
        positive: Option<u16>,
    ) -> Observation {
        let named = observe_named(prediction, target, classes, positive);
        let scored =
            prediction.filter(|prediction| self.provides() > Needs::Prediction && !prediction.is_invalid());
        let (Observation::Class(named), Some(Prediction::Class(own, scores)), Target::Text(label)) =
            (named, scored, target)
        else {
            return named;
        };
        // Scores are in the model's own order of classes.
        let place = |class: &str| index(own, class).unwrap_or(u16::MAX);
        let positive = positive.and_then(|positive| Some(place(classes.get(usize::from(positive))?)));
        let mut observed = self.observe_scores(scores, place(label), positive);
        if let Observation::Class(class) = &mut observed {
            (class.truth, class.predicted) = (named.truth, named.predicted);
        }
        observed
    }

    fn is_same(&self, one: &Prediction, other: &Prediction) -> bool {
        let (Prediction::Class(_, ours), Prediction::Class(_, theirs)) = (one, other) else {
            return false;
        };
        if one.is_invalid() || other.is_invalid() {
            return one.is_invalid() == other.is_invalid();
        }
        let logits = relative_logits(ours);
        // Infinite logits give NaN, and are compared by their class.
        let is_named = ours.named.is_some() || logits.iter().any(|logit| logit.is_nan());
        are_close(&logits, &relative_logits(theirs), 1.0) && (!is_named || one.text() == other.text())
    }

    fn describe(&self, prediction: &Prediction) -> fieldmark_results::Prediction {
        let (class, probabilities) = match prediction {
            Prediction::Class(_, scores) if self.has_probabilities() => {
                (scores.class(), scores.probabilities())
            }
            _ => (None, None),
        };
        let probability = class.and_then(|class| probabilities.as_ref()?.get(class).copied());
        fieldmark_results::Prediction {
            label: prediction.text().map(Into::into),
            probability,
            probabilities: probabilities.unwrap_or_default(),
            ..Default::default()
        }
    }

    fn classes(&self) -> &[String] {
        &self.classes
    }

    fn provides(&self) -> Needs {
        Self::provides(self)
    }

    fn limitation(&self) -> String {
        Self::limitation(self).unwrap_or_default()
    }
}

impl Classifier {
    /// The observation of valid scores, without a predicted class. `truth` and `positive` index the model's own classes.
    #[must_use]
    #[inline]
    pub fn observe_scores(&self, scores: &Classification, truth: u16, positive: Option<u16>) -> Observation {
        match self.provides() {
            Needs::Probabilities => Observation::of_logits(&scores.logits, truth, None, positive),
            _ => of_decision_values(&scores.logits, truth, positive),
        }
    }
}

/// The observation of a predicted class without its scores.
pub(super) fn observe_named(
    prediction: Option<&Prediction>,
    target: Target<'_>,
    classes: &[String],
    positive: Option<u16>,
) -> Observation {
    let Target::Text(label) = target else {
        return super::value::observe(prediction, target);
    };
    let predicted = prediction
        .filter(|prediction| !prediction.is_invalid())
        .and_then(|prediction| index(classes, &prediction.text()?));
    index(classes, label).map_or(Observation::Unlabelled, |truth| {
        Observation::without_scores(classes.len(), truth, predicted, positive)
    })
}

fn of_decision_values(values: &[f32], truth: u16, positive: Option<u16>) -> Observation {
    let mut observed = Observation::without_scores(values.len(), truth, None, positive);
    if let (Observation::Class(class), Some(positive)) = (&mut observed, positive) {
        class.score = match values.get(usize::from(positive)) {
            // Adding 0 turns −0 into 0.
            Some(value) if values.len() > 2 => value + 0.0,
            _ => Observation::log_odds(values, positive),
        };
    }
    observed
}

/// Logits have a floor here, because logarithms would magnify the rounding of small probabilities.
fn relative_logits(scores: &Classification) -> Vec<f64> {
    let floor = scores.logits.iter().copied().fold(f32::NEG_INFINITY, f32::max) - 10.0;
    scores
        .logits
        .iter()
        .map(|logit| f64::from(logit.max(floor) - floor))
        .collect()
}
