//! Running models: one request, or local scores on a dataset. Nothing of this leaves the machine.

use std::path::PathBuf;

use fieldmark_protocol::{RecordId, ServedId};
use fieldmark_results::{OutputTensor, Prediction};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use utoipa::ToSchema;

use crate::failure::Refusal;

/// An inference request.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct Infer {
    /// `name`, `name@version`, `author/name` or a record ID.
    pub release: String,
    /// Nested arrays by input name, or tensor objects of the Open Inference Protocol. The command line also sends packed tensors in base64.
    pub inputs: Value,
    /// Number of leading records that are real inputs; the rest pad a model's fixed batch size. Default: all.
    pub records: Option<usize>,
    /// The caller's id of the request. With an id, a slice or a person, it is recorded as `serve --feedback` records requests.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The slice of the request, such as a site or a language.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slice: Option<String>,
    /// The identifier of the person whom the request is about. Only a keyed hash of it is stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub person: Option<String>,
    /// The id, slice and person of each record, in place of those of the request. Each is then recorded as a request of its own.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rows: Vec<[Option<String>; 3]>,
}

/// An inference response.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Inferred {
    /// ID of the Release record; absent for a package directory.
    pub release: Option<RecordId>,
    /// The release, as `name@version`.
    pub name: String,
    /// All output tensors.
    pub outputs: Vec<OutputTensor>,
    /// One prediction per record; empty if the model's outputs are not classes, numbers or free text.
    pub predictions: Vec<Prediction>,
    /// The classes of a classifier, in the order of each prediction's `probabilities`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub classes: Vec<String>,
    /// Request IDs of the stored predictions, used to submit their ground truth.
    #[serde(default)]
    pub request_ids: Vec<ServedId>,
}

/// An event in a streamed response. The last event is `answer` or `error`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Writing {
    /// Text generated since the previous event.
    Piece(String),
    /// The complete response.
    Answer(Inferred),
    /// The error that ended the stream.
    Error(Refusal),
}

/// Request to evaluate and compare models.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct Evaluate {
    /// Releases, each as `name`, `name@version`, `author/name` or a record ID.
    pub releases: Vec<String>,
    /// Name of the dataset.
    pub dataset: String,
    /// File to read if no dataset has that name.
    #[schema(value_type = Option<String>)]
    pub path: Option<PathBuf>,
    /// Options for reading that file, as when registering a dataset.
    #[serde(default)]
    pub reading: Map<String, Value>,
    /// The metric, such as `auroc`. Default: accuracy, or R² for regression.
    pub metric: Option<String>,
    /// The positive class.
    pub positive: Option<String>,
    /// The probability from which the positive class is predicted.
    #[schema(value_type = Option<f64>)]
    pub threshold: Option<fieldmark_protocol::release::Threshold>,
    /// Caller-chosen name under which progress is reported.
    pub name: Option<String>,
}

/// Progress of an evaluation.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Progress {
    /// Number of records that all models have processed.
    pub done: u64,
    /// Total number of records in the dataset.
    pub records: u64,
}
