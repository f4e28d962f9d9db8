//! `[mlflow]` of a manifest: what MLflow's server returned for an imported model, so that its clients get the same.

use serde::Deserialize;

/// `[mlflow]` of a manifest.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Mlflow {
    /// What `/invocations` returns as `predictions`. Default: the class or the value.
    pub predictions: Option<Returned>,
    /// The `params` that change MLflow's predictions. A request that sets one is refused.
    pub params: Vec<String>,
}

/// What MLflow returns for a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Returned {
    /// The class as `true` or `false`.
    BooleanClass,
    /// The class as a floating-point number.
    FloatClass,
    /// The class as a string, although it spells a number.
    StringClass,
    /// 0 or 1 for each label of a multi-label model.
    Indicators,
    /// The probability of the second of two classes.
    Probability,
    /// The probability of each class or label.
    Probabilities,
    /// Their natural logarithms.
    LogProbabilities,
    /// The first output, in its own shape.
    Tensor,
    /// Every output, by its name.
    NamedTensors,
    /// Something that the imported model does not compute.
    Unsupported,
}

impl Returned {
    /// Its name in a manifest.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::BooleanClass => "boolean-class",
            Self::FloatClass => "float-class",
            Self::StringClass => "string-class",
            Self::Indicators => "indicators",
            Self::Probability => "probability",
            Self::Probabilities => "probabilities",
            Self::LogProbabilities => "log-probabilities",
            Self::Tensor => "tensor",
            Self::NamedTensors => "named-tensors",
            Self::Unsupported => "unsupported",
        }
    }
}
