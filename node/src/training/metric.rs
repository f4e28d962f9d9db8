//! The score that `plan` and `refit` compare models by, and its text.

use fieldmark_fl::head::Scoring;
use fieldmark_fl::registry::Definition;

/// What a model is scored by.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Metric {
    #[default]
    Accuracy,
    MeanAbsoluteError,
    /// The metric that the campaign states.
    Stated(&'static Definition),
}

impl Metric {
    /// The stated metric, or the default for the kind of target.
    pub const fn of(scoring: Option<Scoring>, is_regression: bool) -> Self {
        if let Some(scoring) = scoring {
            Self::Stated(scoring.metric)
        } else if is_regression {
            Self::MeanAbsoluteError
        } else {
            Self::Accuracy
        }
    }

    /// Its name in JSON.
    pub const fn key(self) -> &'static str {
        match self {
            Self::Accuracy => "accuracy",
            Self::MeanAbsoluteError => "mean_absolute_error",
            Self::Stated(metric) => metric.name,
        }
    }

    /// Its name in text.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Accuracy => "accuracy",
            Self::MeanAbsoluteError => "mean absolute error",
            Self::Stated(metric) => metric.title,
        }
    }

    /// Converts a difference of two scores to a gain, which is positive if the first is better, or the reverse.
    pub fn gain(self, difference: f64) -> f64 {
        match self {
            Self::Accuracy => difference,
            // Unlike negation, this does not turn 0 into −0.
            Self::MeanAbsoluteError => 0.0 - difference,
            Self::Stated(metric) => 0.0 + metric.sign() * difference,
        }
    }

    /// `84.2%`, or an error in the target's unit.
    pub fn text(self, score: f64) -> String {
        match self {
            Self::Accuracy => format!("{}%", self.number(score)),
            _ => self.number(score),
        }
    }

    /// A score without its unit, as `evaluate` prints it.
    pub fn number(self, score: f64) -> String {
        match self {
            Self::Accuracy => format!("{:.1}", score * 100.0),
            Self::Stated(metric) if metric.range.1.is_finite() => format!("{score:.4}"),
            _ if score != 0.0 && score.abs() < 0.01 => format!("{score:.3e}"),
            _ => format!("{score:.4}"),
        }
    }
}
