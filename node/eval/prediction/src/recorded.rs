//! Restores predictions from a stored class and its probabilities, so that they are scored like those of a running model.

use std::sync::Arc;

use fieldmark_protocol::manifest::Role;

use crate::classifier::Scores;
use crate::outputs::Share;
use crate::{Classification, Classifier, Decoder, Independent, Named, Prediction};

/// A classifier whose predictions come from a result file or from recorded traffic.
#[derive(Debug, Clone)]
pub struct Recorded {
    /// For thresholds and observations. It reads no tensors.
    pub decoder: Decoder,
    classes: Arc<[String]>,
}

impl Recorded {
    /// Of a model with probabilities for these classes or labels. Without any, only its predicted classes are known.
    #[must_use]
    pub fn new(classes: Vec<String>, is_multi_label: bool) -> Self {
        let (output, share) = (String::new(), Share::Each(classes.len()));
        Self {
            classes: classes.as_slice().into(),
            decoder: if is_multi_label {
                Decoder::Labels(Independent {
                    labels: classes,
                    output,
                    share,
                    are_logits: false,
                    cutoff: 0.5,
                })
            } else {
                let role = Some(Role::Probabilities);
                let scores = (!classes.is_empty()).then_some(Scores { output, role, share });
                Decoder::Class(Classifier {
                    classes,
                    scores,
                    ..Classifier::default()
                })
            },
        }
    }

    /// The prediction as it was `stored`, or else as the decoder's threshold decides it. `None` if the model failed.
    #[must_use]
    pub fn prediction(&self, stored: Option<&str>, probabilities: &[f32]) -> Option<Prediction> {
        let classes = Arc::clone(&self.classes);
        match &self.decoder {
            _ if classes.is_empty() || probabilities.len() != classes.len() => {
                stored.map(|class| Prediction::Text(class.to_owned()))
            }
            Decoder::Class(classifier) => {
                let class = classes.iter().position(|class| Some(class.as_str()) == stored);
                let scores = Classification {
                    logits: probabilities.iter().map(|probability| probability.ln()).collect(),
                    named: Some(class.map_or(Named::Other, Named::Class)),
                };
                let classes = match classifier.grouping {
                    Some(_) => classifier.classes.as_slice().into(),
                    None => classes,
                };
                Some(Prediction::Class(classes, classifier.finish(scores)))
            }
            Decoder::Labels(model) => {
                let values = match stored {
                    Some(set) => {
                        let set = model.places(set).ok()?;
                        (0..classes.len())
                            .map(|label| f64::from(set.contains(&label)))
                            .collect()
                    }
                    None => probabilities.iter().copied().map(f64::from).collect(),
                };
                Some(Prediction::Labels(classes, values, model.cutoff))
            }
            _ => None,
        }
    }
}
