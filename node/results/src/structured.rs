//! Results of structured kinds: one record as people look at it, and metrics by type.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// How a part of a prediction compares with the target.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mark {
    /// In both.
    Correct,
    /// Only in the target.
    Missing,
    /// Only in the prediction.
    Spurious,
}

/// One prediction beside its target.
#[derive(Debug, Clone, PartialEq)]
pub enum RecordDisplay {
    /// Lines of marked text, each with a caption.
    Text(Vec<(&'static str, Vec<MarkedText>)>),
    /// The top passages for the record's query, then the relevant ones that rank lower.
    Ranking(Vec<MarkedPassage>),
    /// Boxes on the record's image.
    Boxes(Vec<MarkedBox>),
}

/// A predicted or missed object.
#[derive(Debug, Clone, PartialEq)]
pub struct MarkedBox {
    /// x, y, width and height, in pixels.
    pub bbox: [f64; 4],
    pub mark: Mark,
    pub label: String,
}

/// A part of a line.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MarkedText {
    pub text: String,
    pub mark: Option<Mark>,
    /// An entity's type; otherwise empty.
    pub label: String,
}

/// A passage of a ranking.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MarkedPassage {
    pub id: String,
    /// From 1; `None` if it was not retrieved.
    pub rank: Option<usize>,
    pub mark: Mark,
    /// `None` if it is in a corpus, not in the record.
    pub text: Option<String>,
}

/// One model's metrics that are computed only locally, and have no intervals.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Breakdown {
    /// Over all types, by title.
    pub overall: BTreeMap<String, f64>,
    /// By the type of an entity or object.
    pub types: BTreeMap<String, TypeMetrics>,
}

/// The metrics of one type.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct TypeMetrics {
    /// Annotations of this type.
    pub support: u64,
    /// Predictions of this type.
    pub predicted: u64,
    /// By title, from 0 to 1.
    pub metrics: BTreeMap<String, f64>,
}
