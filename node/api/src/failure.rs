//! What is answered where a request was not done.

use fieldmark_results::{CommandError, Remedy};
use serde::{Deserialize, Deserializer, Serialize};
use utoipa::ToSchema;

use crate::challenges::Mistake;

/// Response to a failed request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FailureAnswer {
    /// The error.
    pub error: Refusal,
    /// Validation errors in the submitted file, if they caused the failure.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub mistakes: Vec<Mistake>,
}

/// Why a request failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Refusal {
    /// Stable, machine-readable error code, such as `not-found`, `invalid`, `refused` or `budget`.
    pub code: String,
    /// Human-readable message: what failed, where and why.
    pub message: String,
    /// How to fix it, unless the message says so.
    #[serde(
        default,
        deserialize_with = "known_remedy",
        skip_serializing_if = "Option::is_none"
    )]
    pub remedy: Option<Box<Remedy>>,
}

impl From<CommandError> for Refusal {
    fn from(error: CommandError) -> Self {
        Self {
            code: error.code.to_owned(),
            message: error.message,
            remedy: error.remedy,
        }
    }
}

/// Drops a remedy of a later release, so that the rest of the error is still read.
pub fn known_remedy<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Box<Remedy>>, D::Error> {
    Ok(serde_json::from_value(serde_json::Value::deserialize(deserializer)?).ok())
}
