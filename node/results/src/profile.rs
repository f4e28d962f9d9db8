//! Summary statistics of a dataset.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Summary statistics of a dataset.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Profile {
    /// Number of rows that were rejected or that contradict another row.
    pub refused: u64,
    /// Number of records with the same view and label as another record.
    pub identical: u64,
    /// Number of records per label; empty for a numeric target.
    pub labels: BTreeMap<String, u64>,
    /// Statistics of the target, if it is numeric.
    pub target: Option<Spread>,
    /// Number of records per group.
    pub groups: BTreeMap<String, u64>,
    /// Feature columns. For images, a single column covers all pixels.
    pub features: Vec<ColumnProfile>,
    /// Attribute columns.
    pub attributes: Vec<ColumnProfile>,
    /// Short description of the file format and of the ID and label columns.
    pub read: String,
    /// Informational notes on what was handled automatically.
    pub notes: Vec<String>,
    /// Warnings to review. None of them prevents using the dataset.
    pub warnings: Vec<String>,
}

/// Summary statistics of one column.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ColumnProfile {
    /// Column name.
    pub name: String,
    /// Number of rows with a missing or unparseable value.
    pub missing: u64,
    /// Statistics of the numeric values; absent if there are none.
    pub spread: Option<Spread>,
}

/// Minimum, maximum and mean.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Spread {
    /// Minimum.
    pub min: f64,
    /// Maximum.
    pub max: f64,
    /// Mean.
    #[serde(deserialize_with = "crate::number::or_infinity")]
    pub mean: f64,
}
