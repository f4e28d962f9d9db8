//! The outputs of a model, and its prediction for one record.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

/// A tensor in the words of the Open Inference Protocol.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct OutputTensor {
    /// The output it is.
    pub name: String,
    /// What its elements are, such as `FP32`.
    pub datatype: String,
    /// Sizes, outermost first; none for a scalar.
    pub shape: Vec<i64>,
    /// Its elements in row-major order; numbers that are not finite are `null`.
    pub data: Vec<Value>,
}

/// What a model says of one record.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(as = Answered)]
pub struct Prediction {
    /// The class that it answers; nothing if a score is no number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// How likely that is, 0 to 1, where the model says so.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub probability: Option<f32>,
    /// The number that it predicts; `null` where that is not finite.
    #[serde(
        default,
        deserialize_with = "crate::number::or_nan",
        skip_serializing_if = "Option::is_none"
    )]
    pub value: Option<f64>,
    /// Where any number of labels may hold at once: each with its probability. Those of one half or more hold.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub labels: Vec<LabelProbability>,
    /// What a language model without labels wrote.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
}

/// How likely a label holds, whatever others do.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct LabelProbability {
    pub label: String,
    /// 0 to 1; `null` where a score is no number.
    #[serde(deserialize_with = "crate::number::as_nan")]
    pub probability: f64,
}
