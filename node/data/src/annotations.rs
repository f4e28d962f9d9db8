//! The inputs and targets of structured kinds. A target travels as the JSON of its type, in a [`crate::Target::Class`]; a transcript
//! is plain text.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// A query, with the passages to rank for it. Their order says nothing about their relevance grades.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Query {
    pub text: String,
    /// Empty if the query searches a whole corpus.
    pub passages: Vec<String>,
}

/// The target of a [`Query`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Relevance {
    /// By the id of a passage, which need not be a candidate. Grades from 1 on are relevant.
    pub grades: BTreeMap<String, u32>,
    /// The ids of [`Query::passages`]. Without them, the id of a passage is its index.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub candidates: Vec<String>,
}

/// A span of a text. Offsets count code points, and the end is exclusive.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Entity {
    pub start: usize,
    pub end: usize,
    /// Its type.
    #[serde(alias = "entity_group")]
    pub label: String,
}

/// The target of a text with entities.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entities {
    pub entities: Vec<Entity>,
    /// The start and end of each token, if the text was annotated token by token.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tokens: Vec<(usize, usize)>,
}

/// An annotated object. The target of an image is a list of them.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Object {
    /// Its type.
    pub label: String,
    /// x, y, width and height, in pixels.
    pub bbox: [f64; 4],
    /// Whether it is a region with many objects (`iscrowd` in COCO).
    #[serde(default)]
    pub crowd: bool,
}

/// A mono recording.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Audio {
    /// From −1 to 1; empty if it could not be decoded within a private task's limits.
    pub samples: Vec<f32>,
    /// In hertz.
    pub rate: u32,
}
