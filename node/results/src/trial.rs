//! The test run of a package on its sample input.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Result of a package's test run on its sample input.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Trial {
    /// Time from starting the runner until the model was loaded, in milliseconds.
    pub load_ms: f64,
    /// Latency of the single request, in milliseconds.
    pub infer_ms: f64,
    /// Sandbox layers that were active.
    pub layers: Vec<String>,
    /// Outputs as `name datatype shape`.
    pub outputs: Vec<String>,
}
