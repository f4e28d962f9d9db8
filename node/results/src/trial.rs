//! The test run of a package on its sample input.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// How the run of a package on its sample went.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Trial {
    /// Milliseconds from starting the runner to a loaded model.
    pub load_ms: f64,
    /// Milliseconds of the one request.
    pub infer_ms: f64,
    /// Layers of isolation that were in force.
    pub layers: Vec<String>,
    /// Outputs as `name datatype shape`.
    pub outputs: Vec<String>,
}
