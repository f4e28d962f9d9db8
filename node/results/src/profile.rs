//! Summary statistics of a dataset.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// What a dataset holds.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Profile {
    /// Rows that were refused, or that contradict another.
    pub refused: u64,
    /// Records with the same view and label as another.
    pub identical: u64,
    /// Records by label; empty when labels are numbers.
    pub labels: BTreeMap<String, u64>,
    /// Of the labels, when they are numbers.
    pub target: Option<Spread>,
    /// Records by group.
    pub groups: BTreeMap<String, u64>,
    /// The features; for images one column with all pixels.
    pub features: Vec<ColumnProfile>,
    /// The attributes.
    pub attributes: Vec<ColumnProfile>,
    /// How the file is written and which columns are the id and the label, in a few words.
    pub read: String,
    /// What was done without being asked, and needs no look.
    pub notes: Vec<String>,
    /// What is worth a look; nothing of it keeps the dataset from being used.
    pub warnings: Vec<String>,
}

/// One column.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ColumnProfile {
    /// Its name.
    pub name: String,
    /// Rows without a value, or with one that could not be read.
    pub missing: u64,
    /// Of the rows with a number; `None`: there are none.
    pub spread: Option<Spread>,
}

/// Least, greatest and mean value.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Spread {
    /// The least value.
    pub min: f64,
    /// The greatest value.
    pub max: f64,
    /// The mean.
    #[serde(deserialize_with = "crate::number::or_infinity")]
    pub mean: f64,
}
