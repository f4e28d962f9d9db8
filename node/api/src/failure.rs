//! What is answered where a request was not done.

use serde::{Deserialize, Serialize};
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
    /// Human-readable message: what failed, where, why, and how to fix it.
    pub message: String,
}
