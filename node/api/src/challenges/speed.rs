//! How fast the models of a challenge are on a node's machine. No part of the board.

use fieldmark_protocol::RecordId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Latency of a challenge's models on this machine.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ModelSpeeds {
    /// ID of the Challenge record.
    pub challenge: RecordId,
    /// Always true: timings differ between machines.
    pub local: bool,
    /// Timings, in the task's model order.
    pub models: Vec<ModelSpeed>,
}

/// One model's timing, or the reason that it failed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(untagged)]
pub enum ModelSpeed {
    /// The model was timed.
    Timed(Speed),
    /// The model could not be timed.
    Failed {
        /// ID of the Release record.
        release: RecordId,
        /// Error message.
        error: String,
    },
}

/// Latency of one release on this machine.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Speed {
    /// ID of the Release record.
    pub release: RecordId,
    /// The release, as `name@version`.
    pub name: String,
    /// Number of timed requests, each using the public sample input.
    pub runs: usize,
    /// Median latency (p50), in milliseconds.
    pub p50_ms: f64,
    /// 95th-percentile latency, in milliseconds.
    pub p95_ms: f64,
    /// 99th-percentile latency, in milliseconds.
    pub p99_ms: f64,
    /// Peak memory of the runner, in bytes; 0 if unavailable.
    pub memory_bytes_peak: u64,
    /// Energy used per request by all of the machine's CPUs, in joules; absent if unavailable.
    pub energy_joules: Option<f64>,
}

impl Speed {
    /// The most memory that the runner has held, in bytes, if it could be read.
    #[must_use]
    pub fn memory_bytes(&self) -> Option<u64> {
        Some(self.memory_bytes_peak).filter(|bytes| *bytes > 0)
    }
}
