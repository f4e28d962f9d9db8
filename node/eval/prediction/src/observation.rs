//! From a prediction to what the metrics of the registry read. Local commands and private tasks share it, so they agree.

use fieldmark_fl::registry::{Kind, LabelSet, Needs, Observation};
use fieldmark_protocol::release::Threshold;
use fieldmark_scorers::Target;

use crate::{Classification, Decoder, Prediction, Unfit};

impl Decoder {
    /// What it predicts; `None` for text and embeddings.
    #[must_use]
    pub fn kind(&self) -> Option<Kind> {
        match self {
            Self::Class(_) | Self::Word(_) => Some(Kind::Class),
            Self::Labels(_) => Some(Kind::Labels),
            Self::Value(_) => Some(Kind::Value),
            Self::Text | Self::Vector(_) => None,
        }
    }

    /// The most that a metric may need of it. This follows from the model, never from the values that it returns.
    #[must_use]
    pub fn provides(&self) -> Needs {
        match self {
            Self::Class(classifier) => classifier.provides(),
            Self::Labels(_) => Needs::Probabilities,
            _ => Needs::Prediction,
        }
    }

    /// Why it provides no probabilities, as a clause; empty if it does.
    #[must_use]
    pub fn limitation(&self) -> String {
        match self {
            Self::Class(classifier) => classifier.limitation().unwrap_or_default(),
            Self::Labels(_) => String::new(),
            _ => "the model outputs no class scores".to_owned(),
        }
    }

    /// Predicts `positive`, one of [`Self::classes`], from this probability on, whatever the release states. A multi-label model
    /// applies the threshold to every label.
    ///
    /// # Errors
    /// [`Unfit::Answer`] if the model has no probabilities or no such class.
    pub fn set_threshold(&mut self, positive: Option<&str>, threshold: Threshold) -> Result<(), Unfit> {
        match self {
            Self::Class(classifier) => classifier.set_threshold(positive, threshold),
            Self::Labels(independent) => {
                independent.cutoff = threshold.cutoff();
                Ok(())
            }
            _ => Err(Unfit::Answer(format!(
                "a threshold needs probabilities, but {}",
                self.limitation()
            ))),
        }
    }

    /// One prediction beside its target. A missing or invalid prediction counts as the worst possible.
    ///
    /// `target` and `classes` are in the model's spelling. `classes` may be in any order, and `positive` and the indices of the
    /// result refer to it. A target outside it is unlabelled.
    #[must_use]
    pub fn observe(
        &self,
        prediction: Option<&Prediction>,
        target: Target<'_>,
        classes: &[String],
        positive: Option<u16>,
    ) -> Observation {
        let prediction = prediction.filter(|prediction| !prediction.is_invalid());
        let observed = match (target, self) {
            (Target::Value(target), _) => Some(Observation::Value {
                target,
                predicted: match prediction {
                    Some(Prediction::Value(value)) => *value,
                    _ => f64::NAN,
                },
            }),
            (Target::Text(text), Self::Labels(model)) => model.places(text).ok().map(|truth| {
                let shared = |own: usize| index(classes, model.labels.get(own)?).map(usize::from);
                let predicted: LabelSet = match prediction {
                    Some(Prediction::Labels(_, probabilities, cutoff)) => {
                        Prediction::applying(probabilities, *cutoff)
                            .filter_map(shared)
                            .collect()
                    }
                    _ => (0..model.labels.len())
                        .filter(|own| !truth.contains(own))
                        .filter_map(shared)
                        .collect(),
                };
                Observation::Labels {
                    truth: truth.into_iter().filter_map(shared).collect(),
                    predicted,
                }
            }),
            (Target::Text(label), _) => index(classes, label).map(|truth| {
                let predicted = prediction.and_then(|prediction| index(classes, &prediction.text()?));
                let mut observed = match prediction {
                    Some(Prediction::Class(own, scores)) if self.provides() > Needs::Prediction => {
                        let positive = positive.and_then(|positive| classes.get(usize::from(positive)));
                        self.scored(own, scores, label, positive)
                    }
                    _ => Observation::without_scores(classes.len(), truth, predicted, positive),
                };
                if let Observation::Class(class) = &mut observed {
                    (class.truth, class.predicted) = (truth, predicted);
                }
                observed
            }),
            (Target::Vector(_), _) => None,
        };
        observed.unwrap_or_default()
    }

    /// The scores of an observation, computed in the model's `own` order of classes.
    fn scored(
        &self,
        own: &[String],
        scores: &Classification,
        label: &str,
        positive: Option<&String>,
    ) -> Observation {
        let place = |class: &str| index(own, class).unwrap_or(u16::MAX);
        let (truth, positive) = (place(label), positive.map(|class| place(class)));
        if self.provides() == Needs::Probabilities {
            return Observation::of_logits(&scores.logits, truth, None, positive);
        }
        let mut observed = Observation::without_scores(own.len(), truth, None, positive);
        if let (Observation::Class(class), Some(positive)) = (&mut observed, positive) {
            class.score = match scores.logits.get(usize::from(positive)) {
                // Adding 0 turns −0 into 0.
                Some(value) if own.len() > 2 => value + 0.0,
                _ => Observation::log_odds(&scores.logits, positive),
            };
        }
        observed
    }
}

pub(crate) fn index(classes: &[String], class: &str) -> Option<u16> {
    u16::try_from(classes.iter().position(|other| other == class)?).ok()
}
