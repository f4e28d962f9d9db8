//! The description of the rows behind a local result. Every reader produces one, and it is stored wherever the rows are.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Warning;

/// What is known about a set of rows, apart from their values.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
#[schema(as = SampleDescription)]
pub struct Sample {
    /// The column that identifies persons.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub person_column: Option<String>,
    /// The column with the sampling weights that are applied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub weight_column: Option<String>,
    /// The column that names sites.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub site_column: Option<String>,
    /// Number of rows without a label.
    pub unlabelled: u64,
    /// Number of labels that matched no row.
    pub unmatched_labels: u64,
    /// The model that made the predictions, as a log names it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub answered_by: Option<String>,
    /// The class of each score, if scores were read from a file.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub score_classes: Vec<String>,
    /// Whether those scores had no names, and were matched to the classes by position.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub scores_by_position: bool,
    /// Whether the label map gives labels overlapping groups of classes, so that only accuracy and recall are defined.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub overlapping_groups: bool,
    /// When the snapshot of a registered dataset was taken, in Unix milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub snapshot_ms: Option<u64>,
    /// What the reader decided or left out. In a result, they are part of the conclusion instead.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    /// The reader's warnings. In a result, they are part of the conclusion instead.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<Warning>,
}

impl Sample {
    /// Adds a warning, unless the sample has it already.
    pub fn warn(&mut self, warning: impl Into<Warning>) {
        let warning = warning.into();
        if !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }

    /// Its notes and warnings as one list, for commands that draw no conclusion.
    #[must_use]
    pub fn listed_notes(&self) -> Vec<String> {
        let warnings = self.warnings.iter().map(Warning::note);
        self.notes.iter().cloned().chain(warnings).collect()
    }

    /// Adds another description of the same rows. Where both state a column or a time, this one holds.
    pub fn merge(&mut self, other: Self) {
        self.person_column = self.person_column.take().or(other.person_column);
        self.weight_column = self.weight_column.take().or(other.weight_column);
        self.site_column = self.site_column.take().or(other.site_column);
        self.unlabelled = self.unlabelled.max(other.unlabelled);
        self.unmatched_labels = self.unmatched_labels.max(other.unmatched_labels);
        self.answered_by = self.answered_by.take().or(other.answered_by);
        if self.score_classes.is_empty() {
            self.score_classes = other.score_classes;
        }
        self.scores_by_position |= other.scores_by_position;
        self.overlapping_groups |= other.overlapping_groups;
        self.snapshot_ms = self.snapshot_ms.or(other.snapshot_ms);
        for note in other.notes {
            if !self.notes.contains(&note) {
                self.notes.push(note);
            }
        }
        other.warnings.into_iter().for_each(|warning| self.warn(warning));
    }
}
