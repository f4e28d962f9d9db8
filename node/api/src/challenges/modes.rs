//! The two modes of a contribution, what each reports to its owner, and how long isolated mode takes.

use std::collections::BTreeMap;

use fieldmark_protocol::RecordId;
use fieldmark_results::isolation::IsolationLevel;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// How a contributor's records are scored.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Mode {
    /// A process for each record and a fixed time, on the CPU. It holds against hostile models, other than Python models.
    #[default]
    Isolated,
    /// Scored first, on any device or server, and then charged and sent. It assumes that models treat each record alone.
    Trusted,
}

impl Mode {
    /// Its name in output.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Isolated => "isolated",
            Self::Trusted => "trusted",
        }
    }
}

/// Exact counts about a report, for the owner of the data only. They are never sent.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LocalCounts {
    /// Number of records in the report.
    pub records: u64,
    /// Number of records with a text that was truncated to the task's limit.
    pub truncated: u64,
    /// Number of records that count as unlabelled, because they exceed the task's largest record; absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oversized: Option<u64>,
    /// Number of records whose counts were scaled down to the task's `count_max`; absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scaled: Option<u64>,
    /// Number of positive records, or persons with one, that were left out to meet the task's `positives_max`; absent if none was.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub positives_left_out: Option<u64>,
    /// Number of records with a label or rating; only for a feedback window.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub labelled: Option<u64>,
    /// Number of those that were scored from a prediction log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub logged: Option<u64>,
    /// Number of labelled requests that count as unlabelled, because a model could be neither replayed nor read from a log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unscored: Option<u64>,
    /// A regressor's scores without clipping, by slice and then by model. They move to the report's own scores when it is sealed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unclipped: Vec<Vec<Option<crate::boards::Estimate>>>,
    /// Failures by model, in the task's order.
    pub models: Vec<ModelFailures>,
}

/// The records for which a model has no prediction. They count as incorrect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ModelFailures {
    /// Model name.
    pub model: String,
    /// Number of records that timed out or failed in at least one slice.
    pub failed: u64,
}

impl LocalCounts {
    /// A sentence for each count that is not zero.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let Self {
            records, truncated, ..
        } = self;
        let failed = |ModelFailures { model, failed }: &ModelFailures| {
            format!(
                "{model}: {failed} of {records} records timed out, failed or have no score, and get the worst score"
            )
        };
        let failed = self.models.iter().filter(|model| model.failed > 0).map(failed);
        let truncated = (*truncated > 0)
            .then(|| format!("{truncated} of {records} records were truncated to the task's text_bytes_max"));
        let oversized = self.oversized.map(|count| {
format!("{count} of {records} records are too large for the task or could not be decoded in time, and count as unlabelled")
});
        let scaled = self.scaled.map(|count| format!("{count} of {records} records exceed the task's count_max and were scaled down, so they weigh less"));
        let positives = self.positives_left_out.map(|count| {
            format!("{count} positives exceed the task's positives_max, and were left out of the ranking metric at random")
        });
        failed
            .chain(truncated)
            .chain(oversized)
            .chain(scaled)
            .chain(positives)
            .collect()
    }
}

/// The sums of records that were scored in trusted mode, before any noise.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ScoredSums {
    /// ID of the Task record that they were scored for.
    pub task: RecordId,
    /// The version of the dataset that was scored.
    pub version: String,
    /// For a population: the admission whose persons were scored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub admission: Option<u32>,
    /// The task's statistics, summed over the records.
    pub values: Vec<u64>,
    /// The isolation level at which releases ran; absent if none did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub isolation: Option<IsolationLevel>,
    /// Whether trusted mode rests on `models_by` in the trust policy, and ends with that trust.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub vendor_trust: bool,
    /// Counts for the owner.
    pub counts: LocalCounts,
    /// The label map that they were scored with.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub label_map: BTreeMap<String, String>,
}

/// Request for the run time of a challenge.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
pub struct RunTimeWith {
    /// Name of the dataset. Without one, a file of texts or a directory of image files is assumed.
    #[serde(default)]
    pub dataset: Option<String>,
}

/// How long a report takes on this machine in isolated mode in the worst case, which no record changes.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct RunTime {
    /// Seconds from the charge until the report is sent.
    pub seconds: f64,
    /// Seconds of the window that are available for it.
    pub available_seconds: f64,
    /// Whether it fits.
    pub fits: bool,
    /// Whether the report can leave sooner, at a time that shows the volume of its data with noise.
    #[serde(default)]
    pub noisy_send_time: bool,
    /// Larger images are scaled down to this many pixels; absent unless the dataset has images to decode.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pixels_max: Option<u64>,
    /// The time allowance of each model.
    pub models: Vec<Allowance>,
}

/// The time that a model may take for one record.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Allowance {
    /// Model name.
    pub model: String,
    /// Seconds per record, with all its views.
    pub seconds: f64,
    /// Whether this node found its graph stateless and bounded in time, so that records need no process and time limit each.
    #[serde(default)]
    pub stateless: bool,
    /// Why it is not, so that each record gets a process of its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fork_reason: Option<String>,
    /// The device of a checked graph on texts or images, such as `cpu` or `cuda:0`. All other models run on the CPU.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub device: Option<String>,
    /// Why it does not use the GPU that the node was given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub device_note: Option<String>,
}
