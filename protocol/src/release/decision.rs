//! A classifier's positive class, its threshold, and the kind of its scores.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::ReleaseError;
use crate::wire;

/// The probability from which the positive class is predicted, strictly between 0 and 1.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "f64")]
pub struct Threshold(f64);

// It is never NaN.
impl Eq for Threshold {}

impl Threshold {
    /// The threshold as a probability.
    #[must_use]
    pub const fn value(self) -> f64 {
        self.0
    }

    /// From a task's `threshold_micro`; `None` for 0.
    #[must_use]
    pub fn from_micro(micro: u32) -> Option<Self> {
        Self::try_from(f64::from(micro) / 1e6).ok()
    }

    /// The smallest probability that reaches it. In single precision, a probability equal to it may come out slightly lower.
    #[must_use]
    pub fn cutoff(self) -> f64 {
        self.0 - (1e-6 * self.0).min(0.1 * (1.0 - self.0))
    }
}

impl TryFrom<f64> for Threshold {
    type Error = ReleaseError;

    fn try_from(value: f64) -> Result<Self, ReleaseError> {
        let error = ReleaseError::Decision("a threshold must be a probability between 0 and 1, such as 0.2");
        (value > 0.0 && value < 1.0).then_some(Self(value)).ok_or(error)
    }
}

impl FromStr for Threshold {
    type Err = ReleaseError;

    fn from_str(text: &str) -> Result<Self, ReleaseError> {
        text.parse().unwrap_or(f64::NAN).try_into()
    }
}

impl fmt::Display for Threshold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.0)
    }
}

/// What a classifier's scores are.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ClassScores {
    /// Probabilities or logits, if it has scores at all.
    #[default]
    Unstated = 0,
    /// They order records, but are not probabilities.
    DecisionValues = 1,
    /// Only the predicted class is used.
    Unusable = 2,
}

/// How a classifier's scores become a class.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Decision {
    /// One of the labels.
    pub positive: Option<String>,
    /// It overrides an output that names the class.
    pub threshold: Option<Threshold>,
    pub scores: ClassScores,
}

impl Decision {
    /// Whether programs that do not know it would measure the model differently.
    #[must_use]
    pub fn changes_results(&self) -> bool {
        self.threshold.is_some() || self.scores != ClassScores::Unstated
    }

    pub(crate) fn check(&self, labels: &[String]) -> Result<(), ReleaseError> {
        match &self.positive {
            Some(positive) if positive.is_empty() || !labels.contains(positive) => {
                Err(ReleaseError::Positive {
                    found: positive.clone(),
                    labels: labels.iter().take(10).cloned().collect(),
                })
            }
            None if self.threshold.is_some() => Err(ReleaseError::Decision(
                "a threshold needs a positive class; set `positive` to one of the labels",
            )),
            _ => Ok(()),
        }
    }

    pub(super) fn from_wire(wire: wire::Decision) -> Result<Self, ReleaseError> {
        let stated = |text: String| Some(text).filter(|text| !text.is_empty());
        Ok(Self {
            positive: stated(wire.positive),
            threshold: stated(wire.threshold).map(|text| text.parse()).transpose()?,
            scores: match wire.scores {
                0 => ClassScores::Unstated,
                1 => ClassScores::DecisionValues,
                _ => ClassScores::Unusable,
            },
        })
    }

    pub(super) fn to_wire(&self) -> Option<wire::Decision> {
        (*self != Self::default()).then(|| wire::Decision {
            positive: self.positive.clone().unwrap_or_default(),
            threshold: self
                .threshold
                .map(|threshold| threshold.to_string())
                .unwrap_or_default(),
            scores: self.scores as u32,
        })
    }
}
