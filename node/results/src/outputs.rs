//! What a model's own outputs show, for local evaluations and leaderboards alike.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{MetricValue, ScoredCondition, score_text};

/// Most confusions, and most entity types, that are put into words. JSON and pages have the others.
const NAMED_MAX: usize = 3;

/// A classifier's calibration, confusions and top-5 accuracy, or the recall of each entity type. Intervals are 95% confidence intervals.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct OutputFindings {
    /// The accuracy in each range of confidence that has enough records. Empty for a model without probabilities.
    pub calibration: Vec<ConfidenceRange>,
    /// The most confident predictions of which significantly more are wrong than their confidence allows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub overconfidence: Option<ConfidenceRange>,
    /// The fraction of the records whose class is among the five likeliest, for a model with at least 20 classes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub top_5_accuracy: Option<MetricValue>,
    /// What weak classes are mistaken for, the one with the most records first.
    pub confusions: Vec<Confusion>,
    /// For a token classifier, each type of entity that has enough annotations, the lowest recall first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub entity_types: Vec<EntityRecall>,
}

/// The fraction of one type's annotated entities that a model finds.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct EntityRecall {
    /// The type, in upper case.
    pub name: String,
    /// Its recall.
    pub recall: MetricValue,
    /// The recall of all other types together, if this one is significantly lower.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub below: Option<f64>,
}

/// The predictions whose likeliest class has a probability in a range.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ConfidenceRange {
    /// The least probability.
    pub from: f64,
    /// The probability at which the next range starts, or 1.
    pub to: f64,
    /// Their fraction of all predictions.
    pub share: f64,
    /// The fraction of them whose likeliest class is the true one.
    pub accuracy: MetricValue,
}

/// A wrong prediction that is significantly more frequent than others.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Confusion {
    /// The true class. Absent if a private report has room only for the predicted one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub class: Option<String>,
    /// The predicted class.
    pub predicted: String,
    /// Its fraction of the records of the true class, or without one of all records.
    pub rate: MetricValue,
}

impl OutputFindings {
    /// A sentence for each kind that has something to say of `model`, without its full stop.
    #[must_use]
    pub fn describe(&self, model: &str) -> Vec<String> {
        let overconfidence = self.overconfidence.as_ref().map(|range| {
            let MetricValue { value, lo, hi } = range.accuracy;
            let wrong = MetricValue {
                value: 1.0 - value,
                lo: 1.0 - hi,
                hi: 1.0 - lo,
            };
            format!(
                "{model} is over-confident: {} of the predictions that claim {} or more are wrong",
                Self::rate_text(wrong).join(" "),
                score_text(range.from, false)
            )
        });
        let named = Vec::from_iter(self.confusions.iter().take(NAMED_MAX).map(|own| {
            let (rate, predicted) = (Self::rate_text(own.rate).join(" "), &own.predicted);
            match &own.class {
                Some(class) => format!("'{predicted}' for {rate} of '{class}'"),
                None => format!("'{predicted}' for {rate} of all records"),
            }
        }));
        let confusions =
            (!named.is_empty()).then(|| format!("{model} wrongly predicts {}", named.join("; ")));
        let top_five = (self.top_5_accuracy).map(|rate| {
            format!(
                "{model} has a top-5 accuracy of {}",
                Self::rate_text(rate).join(" ")
            )
        });
        [overconfidence, confusions, top_five]
            .into_iter()
            .flatten()
            .chain(self.weak_types().take(NAMED_MAX).map(|(own, others)| {
                let (recall, others) = (Self::rate_text(own.recall).join(" "), score_text(others, false));
                format!(
                    "{model} misses '{}' entities: recall {recall}, against {others} for the other types",
                    own.name
                )
            }))
            .collect()
    }

    /// The entity types whose recall is significantly low, each with that of the others.
    pub(crate) fn weak_types(&self) -> impl Iterator<Item = (&EntityRecall, f64)> {
        self.entity_types.iter().filter_map(|own| Some((own, own.below?)))
    }

    /// A fraction and its interval: `61%` and `[55, 67]`.
    #[must_use]
    pub fn rate_text(MetricValue { value, lo, hi }: MetricValue) -> [String; 2] {
        ScoredCondition {
            value,
            lo,
            hi,
            ..ScoredCondition::default()
        }
        .estimate_text(false)
    }
}
