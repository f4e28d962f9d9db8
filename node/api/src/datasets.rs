//! Private datasets that a node was told of. The data stays where it is.

use std::collections::BTreeMap;
use std::path::PathBuf;

use fieldmark_results::Profile;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use utoipa::ToSchema;

/// Known datasets.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Datasets {
    /// In the order of their names.
    pub datasets: Vec<Dataset>,
}

/// A dataset as the node knows it. Data folders keep notes in this form, so fields are only added, with a default.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Dataset {
    /// Its name.
    pub name: String,
    /// The data source, which a new version shares with the old one: it owns the budget.
    pub source: String,
    /// BLAKE3 of the content, in hex.
    pub version: String,
    /// Where the file is.
    pub path: String,
    /// Source records.
    pub records: u64,
    /// Rows (views of records).
    pub rows: u64,
    /// Slices found, sorted.
    pub slices: Vec<String>,
    /// What the views are: `table`, `texts` or `pictures`; empty in notes of old.
    #[serde(default)]
    pub kind: String,
    /// Width, height and channels, where all pictures have the same.
    #[serde(default)]
    pub image: Option<[usize; 3]>,
    /// Features per row.
    pub features: u64,
    /// Names of the features, in their order; none for texts, pictures and very wide tables, and in notes of old.
    #[serde(default)]
    pub columns: Vec<String>,
    /// Label values found, sorted; none when the target is a number.
    pub labels: Vec<String>,
    /// Records with a view in each of the slices, in their order; empty in notes of old: all.
    #[serde(default)]
    pub slice_records: Vec<u64>,
    /// What a label is: `class`, `value` or `preference`; empty in notes of old: `class`.
    #[serde(default)]
    pub target: String,
    /// Groups for fairness statistics, sorted.
    #[serde(default)]
    pub groups: Vec<String>,
    /// Attributes of its records; absent in notes of old.
    #[serde(default)]
    pub attributes: Option<Vec<String>>,
    /// How the file is read, in the reader's own words (JSON); not interpreted by the machines.
    #[serde(default)]
    pub reading: String,
}

/// A dataset to take note of.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AddDataset {
    /// An absolute path.
    #[schema(value_type = String)]
    pub path: PathBuf,
    /// Its name.
    pub name: String,
    /// The data source; its name by default. A new version of a known source goes on with its budget.
    pub source: Option<String>,
    /// ε of a new source's budget.
    pub epsilon: Option<f64>,
    /// δ of a new source's budget.
    pub delta: Option<f64>,
    /// The Rényi order of a new source's budget; zCDP by default.
    pub order: Option<f64>,
    /// How it is read: the reader's options by name, as the note on a dataset has them.
    #[serde(default)]
    pub reading: Map<String, Value>,
}

/// What was taken note of.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct AddedDataset {
    /// The note.
    pub dataset: Dataset,
    /// Whether the source was known before, so that its budget goes on.
    pub known_source: bool,
    /// ε of the source's budget.
    pub epsilon: f64,
    /// δ of the source's budget.
    pub delta: f64,
    /// What a model gets of each row.
    pub views: DatasetViews,
    /// What is worth knowing about its source.
    pub warnings: Vec<String>,
    /// What is in its columns, and what is worth knowing.
    pub profile: Profile,
}

/// What a model gets of each row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DatasetViews {
    /// `table`, `texts` or `pictures`.
    pub kind: String,
    /// Numbers of a row.
    pub features: u64,
    /// Names of the feature columns.
    pub columns: Vec<String>,
    /// Width, height and channels of pictures that have one shape.
    pub image: Option<[usize; 3]>,
}
