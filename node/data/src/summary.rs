//! What a dataset holds, as it is told and kept.

use serde::{Deserialize, Serialize};

use crate::source::TargetKind;

/// What the views of a dataset are.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DataKind {
    /// Rows of numbers.
    Table,
    Texts,
    Pictures,
    Queries,
    Audio,
}

impl DataKind {
    /// Its name, as it is kept.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Table => "table",
            Self::Texts => "texts",
            Self::Pictures => "pictures",
            Self::Queries => "queries",
            Self::Audio => "audio",
        }
    }

    /// The kind of a name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        [
            Self::Table,
            Self::Texts,
            Self::Pictures,
            Self::Queries,
            Self::Audio,
        ]
        .into_iter()
        .find(|kind| kind.name() == name)
    }
}

/// What a dataset holds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    /// Source records.
    pub records: u64,
    /// Rows: views of records.
    pub rows: u64,
    /// Slices, those in the file and those made of them, sorted.
    pub slices: Vec<String>,
    /// Records with a view in each of the slices, in their order.
    pub slice_records: Vec<u64>,
    /// Slices in the file, sorted.
    pub file_slices: Vec<String>,
    /// What views are.
    pub kind: DataKind,
    /// Names of the feature columns as in the header, in the order of a view's numbers; none for texts and pictures.
    pub columns: Vec<String>,
    /// Numbers of each view; 0 for texts, and for pictures that differ in size.
    pub features: u64,
    /// Whether views are texts.
    pub text: bool,
    /// What a label is.
    pub target: TargetKind,
    /// Labels found, sorted; none when labels are numbers or free text.
    pub labels: Vec<String>,
    /// Groups found, sorted.
    pub groups: Vec<String>,
    /// Width, height and channels of the pictures, if they have one shape.
    pub image: Option<[usize; 3]>,
    /// BLAKE3 of the content, in hex.
    pub version: String,
}
