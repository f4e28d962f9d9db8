//! Running models: one request, or local scores on a dataset. Nothing of this leaves the machine.

use std::path::PathBuf;

use fieldmark_protocol::{RecordId, ServedId};
use fieldmark_results::{OutputTensor, Prediction};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use utoipa::ToSchema;

use crate::failure::Refusal;

/// One request to a model.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct Infer {
    /// `name`, `name@version`, `author/name` or a record id.
    pub release: String,
    /// Nested arrays by input name, or tensor objects of the Open Inference Protocol.
    pub inputs: Value,
    /// How many of the records count, the first ones; all by default. A model that always takes several is given more.
    pub records: Option<usize>,
}

/// What a model answers.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Inferred {
    /// The Release record; nothing for a package folder.
    pub release: Option<RecordId>,
    /// `name@version`.
    pub name: String,
    /// All that it gives.
    pub outputs: Vec<OutputTensor>,
    /// What that says of each record; nothing for a model whose outputs are neither classes, numbers nor free text.
    pub predictions: Vec<Prediction>,
    /// Names of the predictions that were kept, under which their truth can be told.
    #[serde(default)]
    pub request_ids: Vec<ServedId>,
}

/// An event of an answer that is told as it comes. The last one is `answer` or `error`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Writing {
    /// What the model has written since the last event.
    Piece(String),
    /// The whole answer.
    Answer(Inferred),
    /// Why there is none.
    Error(Refusal),
}

/// Models to compare.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct Evaluate {
    /// Each `name`, `name@version`, `author/name` or a record id.
    pub releases: Vec<String>,
    /// Name of the dataset.
    pub dataset: String,
    /// A file that is read where no dataset has that name.
    #[schema(value_type = Option<String>)]
    pub path: Option<PathBuf>,
    /// How that file is read, as for a new dataset.
    #[serde(default)]
    pub reading: Map<String, Value>,
    /// A name of the caller's choice, under which the progress is told.
    pub name: Option<String>,
}

/// How far an evaluation is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Progress {
    /// Records that every model was asked about.
    pub done: u64,
    /// Records of the dataset.
    pub records: u64,
}
