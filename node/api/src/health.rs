//! Problems that need the attention of a node's owner.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// One occurrence of a health condition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HealthProblem {
    /// Name of the condition, as in the runbook and the `fieldmark_node_condition` gauge. Later versions may add names.
    pub condition: String,
    /// What is wrong. It is for the owner only, because it can quote a dataset.
    pub detail: String,
    /// How to fix it.
    pub remedy: String,
}
