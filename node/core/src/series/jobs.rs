//! The jobs that run models, which a shell provides.

use fieldmark_api::challenges::LocalCounts;
use fieldmark_fl::schema::SchemaParams;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::task::{Extra, Statistics};

use crate::kernel::output::Computation;
use crate::privacy::datasets::Pinned;
use crate::series::campaigns::{Finished, Lesson};
use crate::series::contributor::Workload;

/// Work with models and datasets.
#[derive(Debug, Clone)]
#[expect(clippy::large_enum_variant, reason = "one runs at a time")]
pub enum ModelJob {
    /// Run the task's models on their public samples, as they will run on a dataset. Reads none of its rows.
    Trial {
        batch: BatchId,
        dataset: Pinned,
        /// What the task measures.
        statistics: Box<Statistics>,
        /// What is trained, in a round of training.
        lesson: Option<Box<Lesson>>,
    },
    /// Run the task's models on a dataset.
    Evaluate {
        batch: BatchId,
        dataset: Pinned,
        /// The releases, in the task's order.
        releases: Vec<RecordId>,
        /// The slices, in the task's order.
        slices: Vec<String>,
        /// The statistics to return.
        schema: SchemaParams,
        /// The task's classes, groups and ranges behind them.
        extra: Box<Extra>,
        /// Whether only records count that never train.
        is_held_out: bool,
    },
    /// Sum up the gradients of a dataset's training records, for a round of training.
    Learn {
        batch: BatchId,
        dataset: Pinned,
        /// What the task measures: its one release, its slices and the most records of a report.
        statistics: Box<Statistics>,
        /// What is trained, and how far it is.
        lesson: Box<Lesson>,
    },
    /// Make the release that came of a campaign, and keep its artifacts.
    Improve(Box<Finished>),
}

impl Computation for ModelJob {}

/// The result of running models on a dataset. All of it is private.
#[derive(Debug, Clone)]
pub struct Measured {
    /// The values of statistics or gradients.
    pub values: Vec<u64>,
    /// The failures behind statistics.
    pub counts: Option<LocalCounts>,
    /// Without it, the report waits for the worst case.
    pub workload: Option<Workload>,
}

impl From<Vec<u64>> for Measured {
    fn from(values: Vec<u64>) -> Self {
        Self {
            values,
            counts: None,
            workload: None,
        }
    }
}
