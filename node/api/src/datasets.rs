//! Private datasets that are registered on a node. The data never leaves its machine.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::text;
use fieldmark_results::Profile;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use utoipa::{IntoParams, ToSchema};

use crate::persons::{DatasetPersons, Period};

mod declaration;

pub use declaration::{Declaration, default_bound};

const TRAFFIC_PREFIX: &str = "traffic.";

/// The name of the dataset that holds the snapshots of a model's traffic. It has a hash of a model name that is not valid in it.
#[must_use]
pub fn traffic_dataset(model: &str) -> String {
    let name = format!("{TRAFFIC_PREFIX}{model}");
    match text::name("the dataset name", &name) {
        Ok(()) => name,
        Err(_) => {
            let hash = ContentHash::of(model.as_bytes()).to_string();
            format!("{TRAFFIC_PREFIX}{hash:.20}")
        }
    }
}

/// Whether a dataset has such a name.
#[must_use]
pub fn is_traffic_dataset(name: &str) -> bool {
    name.starts_with(TRAFFIC_PREFIX)
}

/// The name of the file from which a join registers such a dataset. It exists only during the join.
#[must_use]
pub fn traffic_file(dataset: &str) -> String {
    format!(".feedback-{dataset}.csv")
}

/// Whether a dataset is a snapshot of traffic. An earlier release may have registered a file under such a name.
#[must_use]
pub fn is_traffic_snapshot(data: &Dataset) -> bool {
    is_traffic_dataset(&data.name) && Path::new(&data.path).ends_with(traffic_file(&data.name))
}

/// Registered datasets.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Datasets {
    /// Datasets, sorted by name.
    pub datasets: Vec<Dataset>,
    /// Names of the datasets that a standing consent, an unsent report or a waiting approval request uses; absent if unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub in_use: Option<Vec<String>>,
    /// Names of the datasets whose file was modified or removed since their snapshot was taken.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changed: Vec<String>,
}

/// A registered dataset. This format is stored in data directories, so fields are only ever added, with a default.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Dataset {
    /// Dataset name.
    pub name: String,
    /// The data source, which owns the privacy budget and is shared by all versions of the dataset.
    pub source: String,
    /// BLAKE3 of the content, in hex.
    pub version: String,
    /// Path of the data file.
    pub path: String,
    /// Number of source records.
    pub records: u64,
    /// Number of rows (views of records).
    pub rows: u64,
    /// Slices found, sorted.
    pub slices: Vec<String>,
    /// Data type: `table`, `texts` or `pictures`; empty if registered by an older version.
    #[serde(default)]
    pub kind: String,
    /// Width, height and channels, if they are the same for all images.
    #[serde(default)]
    pub image: Option<[usize; 3]>,
    /// Features per row.
    pub features: u64,
    /// Feature names, in order; empty for text, images and very wide tables, and if registered by an older version.
    #[serde(default)]
    pub columns: Vec<String>,
    /// Label values found, sorted; empty for a numeric target.
    pub labels: Vec<String>,
    /// Number of records with a view in each slice, in slice order. Empty if registered by an older version, which means all
    /// records.
    #[serde(default)]
    pub slice_records: Vec<u64>,
    /// Label type: `class`, `value`, `preference`, `text` or `none`. Empty if registered by an older version, which means `class`.
    #[serde(default)]
    pub target: String,
    /// Groups for fairness statistics, sorted.
    #[serde(default)]
    pub groups: Vec<String>,
    /// Record attributes; absent if registered by an older version.
    #[serde(default)]
    pub attributes: Option<Vec<String>>,
    /// The data reader's options, as JSON. The state machines do not interpret them.
    #[serde(default)]
    pub reading: String,
    /// Its persons, if its source is a population.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub persons: Option<DatasetPersons>,
    /// The bound that its owner stated on its persons or, without persons, on its rows. A campaign thins it by this bound. Absent if
    /// none was stated, or if registered by an older version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stated_max: Option<u64>,
    /// The bound on its records that was declared for it, because its owner stated none. Absent with persons, and if registered before
    /// version 0.6.0, which declared their number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default_max: Option<u64>,
    /// The declared rows that its registration compared with earlier ones, for which time is planned. Absent if it compared none, or if
    /// registered before version 0.7.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compared_rows_max: Option<u64>,
    /// Whether the owner keeps it out of the node's populations, although it may name their persons.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_population: bool,
    /// Its first 1,024 columns; empty if registered by an older version.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub schema: Vec<DatasetColumn>,
    /// The copy that is read instead of `path`; absent if the data is read in place.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<DatasetSnapshot>,
    /// Whether its owner declined a snapshot.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub in_place: bool,
    /// A hash of the names, sizes and modification times of its files at registration; empty if registered by an older version.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub fingerprint: String,
    /// The privacy warnings of this version's registration.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The label map of one join. Only the copy that its reports read has it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub label_map: BTreeMap<String, String>,
}

/// A column of a dataset's schema.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DatasetColumn {
    /// Its name, after any mapping.
    pub name: String,
    /// `id`, `label`, `person`, `slice`, `group`, `input` or `attribute`.
    pub role: String,
    /// `number`, `string`, `date`, `text` or `image`.
    pub kind: String,
}

/// The typed, immutable copy of one version of a dataset.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DatasetSnapshot {
    /// Its path, relative to the data directory.
    pub file: String,
    /// The rows that were dropped under a data contract: one sentence for each cause, with their number.
    pub dropped: Vec<String>,
}

impl Dataset {
    /// The same dataset as a join with this label map reads it.
    #[must_use]
    pub fn with_label_map(mut self, map: &BTreeMap<String, String>) -> Self {
        self.label_map.clone_from(map);
        self
    }
}

/// Request to register a dataset.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AddDataset {
    /// Absolute path of the data.
    #[schema(value_type = String)]
    pub path: PathBuf,
    /// Dataset name.
    pub name: String,
    /// The data source. Default: the dataset name. A new version of a known source continues to use its budget.
    pub source: Option<String>,
    /// ε of a new source's budget.
    pub epsilon: Option<f64>,
    /// δ of a new source's budget.
    pub delta: Option<f64>,
    /// The Rényi order of a new source's budget; zCDP by default.
    pub order: Option<f64>,
    /// With a person column: the population that is its source. Default: that of its last version, the only one, or `persons`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub population: Option<String>,
    /// Give its records a separate budget, although it has the person column of a population. Later versions keep this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_population: bool,
    /// Accept new identifiers as new persons, although their spelling or rows resemble known ones.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub distinct_persons: bool,
    /// Give the records that no earlier version of the dataset had their own source and budget, and leave the others out. Its ε is
    /// `epsilon`, or that of the previous one. A record must keep its id in every version or, without ids, its values.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub new_budget: bool,
    /// States that no record was in a version with an earlier budget, except for those that are left out by their id or values.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub distinct_records: bool,
    /// The period of a new population's budget. Default: all time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub period: Option<Period>,
    /// Declared upper bound on its persons. Default: their number, rounded up to two significant digits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub persons_max: Option<u64>,
    /// Declared upper bound on its rows, and without persons on its records. Default: their number, rounded up coarsely.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rows_max: Option<u64>,
    /// Read a table or texts from `path` every time, instead of keeping a snapshot in the data directory. Default: as its last
    /// version, or false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub in_place: Option<bool>,
    /// The data reader's options by name, in the same form as in a registered dataset.
    #[serde(default)]
    pub reading: Map<String, Value>,
}

/// Options of a refresh, with the meaning that they have when a dataset is registered.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct RefreshDataset {
    /// Give the records that no earlier version had their own budget.
    #[serde(default)]
    pub new_budget: bool,
    /// States that no record was in a version with an earlier budget, except for those that are left out by their id or values.
    #[serde(default)]
    pub distinct_records: bool,
    /// ε of that budget. Default: that of the previous one.
    pub epsilon: Option<f64>,
    /// Its δ, which must be that of the previous one.
    pub delta: Option<f64>,
    /// Its Rényi order, which must be that of the previous one.
    pub order: Option<f64>,
}

/// A newly registered dataset.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct AddedDataset {
    /// The registered dataset.
    pub dataset: Dataset,
    /// Whether the source was already known, so that its existing budget applies.
    pub known_source: bool,
    /// ε of the source's budget.
    pub epsilon: f64,
    /// δ of the source's budget.
    pub delta: f64,
    /// The period of a population's budget.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub period: Option<Period>,
    /// The model input in each row.
    pub views: DatasetViews,
    /// Warnings about the data source.
    pub warnings: Vec<String>,
    /// Column statistics, notes and warnings.
    pub profile: Profile,
}

/// The model input in each row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DatasetViews {
    /// `table`, `texts` or `pictures`.
    pub kind: String,
    /// Number of features per row.
    pub features: u64,
    /// Names of the feature columns.
    pub columns: Vec<String>,
    /// Width, height and channels, if all images have the same shape.
    pub image: Option<[usize; 3]>,
}
