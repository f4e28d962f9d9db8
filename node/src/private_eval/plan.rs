//! What a trial prepares: the models with their allowances, the worst case of a report, and the sum of what its records were allowed.
//!
//! The core releases that sum with noise, so a record's part of it must follow from the record alone, never from what a model does.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use fieldmark_node_core::io::{WorkPlan, Workload};
use fieldmark_prediction::Signature;
use fieldmark_protocol::task::{Task, TaskKind};
use fieldmark_serving::Model;
use fieldmark_tensors::size_class::BySize;

use super::media::Images;
use super::pace::millis;
use super::private::batches::{Batches, RESERVE_TAILS};
use super::structured::Limits;
use super::sums::Sums;
use crate::datasets::held_out::Split;
use crate::support::lock;

/// Most records that go to a stateless graph together, the same if it takes batches, most numbers in their inputs, and most decoded images among them.
pub(super) const CHUNK: u32 = 256;
pub(super) const BATCHED_CHUNK: u32 = 4096;
const CHUNK_NUMBERS: u64 = 16 << 20;
const CHUNK_IMAGES: u32 = 64;

/// How a model is kept from remembering records.
#[derive(Debug)]
pub(super) enum Isolation {
    /// Each record gets a process of its own.
    Forks { reason: String },
    /// It is a stateless graph on the rows of a table.
    TableGraph,
    /// It is such a graph, in which no row changes or fails another.
    BatchedGraph {
        /// What a chunk takes beyond the allowances of its records, for each view.
        tail: Duration,
        batches: Batches,
    },
    /// It is a stateless graph on texts or images.
    NeuralGraph {
        /// What a chunk takes beyond the allowances of its records, for each view.
        tail: Duration,
        device: String,
        device_note: Option<String>,
    },
}

/// A model with its limits for one record.
#[derive(Debug)]
pub(super) struct Timed {
    pub(super) model: Model,
    /// What it takes and returns.
    pub(super) signature: Arc<Signature>,
    /// The most pixels that preprocessing may make of an image.
    pub(super) pixels_max: usize,
    /// The time for all views of a record, by the size of its largest request.
    pub(super) allowance: BySize<Duration>,
    /// Present for a structured kind.
    pub(super) limits: Option<Limits>,
    pub(super) isolation: Isolation,
}

impl Timed {
    /// Why each record needs a process of its own; `None` for a stateless graph.
    pub(super) fn fork_reason(&self) -> Option<&str> {
        match &self.isolation {
            Isolation::Forks { reason } => Some(reason),
            _ => None,
        }
    }

    /// The most records of a chunk, as far as its inputs limit them.
    fn chunk(&self) -> u32 {
        let numbers = input_numbers(&self.signature).max(1);
        let most = self.batches().map_or(CHUNK, |_| BATCHED_CHUNK);
        u32::try_from(CHUNK_NUMBERS / numbers).map_or(most, |records| records.clamp(1, most))
    }

    /// Present if its records run in batches.
    pub(super) const fn batches(&self) -> Option<&Batches> {
        match &self.isolation {
            Isolation::BatchedGraph { batches, .. } => Some(batches),
            _ => None,
        }
    }
}

/// The models of a task, ready for its records.
#[derive(Debug, Default)]
pub(super) struct Prepared {
    pub(super) models: Vec<Timed>,
    /// How encoded images are decoded.
    pub(super) images: Option<Box<Images>>,
    /// The sums of a feedback window in trusted mode, which is scored before it is charged.
    pub(super) scored: Option<Box<Sums>>,
    /// Only records that all of these hold out are scored.
    pub(super) splits: Vec<Split>,
    pub(super) plan: WorkPlan,
    /// How many records go to the models together.
    pub(super) chunk: usize,
    views: u32,
    /// The sum of the models' allowances for the records so far.
    used: Mutex<Duration>,
}

impl Prepared {
    /// Plans the time of the models and of the images. The caller adds the work that no record changes.
    pub(super) fn new(task: &Task, mut models: Vec<Timed>, images: Option<Images>) -> Self {
        for timed in &mut models {
            timed.allowance = ascending(&timed.allowance);
        }
        let views = view_count(task);
        let graphs = models.iter().filter(|timed| timed.fork_reason().is_none());
        let chunk = graphs.map(Timed::chunk).min().unwrap_or(1);
        let chunk = images
            .as_ref()
            .map_or(chunk, |_| (CHUNK_IMAGES / views).clamp(1, chunk));
        let statistics = &task.statistics;
        // The two samples of a label check are chunked separately.
        let chunks = statistics.scored_max().div_ceil(chunk) + u32::from(statistics.extra.checks_labels);
        let tails = models.iter().map(|timed| match timed.isolation {
            Isolation::NeuralGraph { tail, .. } => tail.saturating_mul(chunks),
            Isolation::BatchedGraph { tail, .. } => tail.saturating_mul(chunks + RESERVE_TAILS),
            Isolation::Forks { .. } | Isolation::TableGraph => Duration::ZERO,
        });
        let tails_ms = millis(tails.sum::<Duration>().saturating_mul(views));
        let decoding = images.iter().map(|images| images.record_max(views));
        let record = models
            .iter()
            .map(|timed| timed.allowance.largest)
            .chain(decoding)
            .sum();
        let mut prepared = Self {
            plan: work_plan(task, record),
            chunk: chunk as usize,
            models,
            images: images.map(Box::new),
            views,
            ..Self::default()
        };
        prepared.add_fixed(tails_ms);
        prepared
    }

    /// A feedback window that trusted mode has scored, and that needs no time.
    pub(super) fn of_sums(sums: Sums) -> Self {
        Self {
            scored: Some(Box::new(sums)),
            ..Self::default()
        }
    }

    /// Plans work that takes this long whatever the records are.
    pub(super) fn add_fixed(&mut self, ms: u64) {
        self.plan.worst_ms = self.plan.worst_ms.saturating_add(ms);
    }

    /// Counts time that a record is allowed. In all, a record may get one allowance of each model.
    pub(super) fn allow(&self, time: Duration) {
        let mut used = lock(&self.used);
        *used = used.saturating_add(time);
    }

    /// What the records so far were allowed; `None` unless the task plans by size.
    pub(super) fn workload(&self) -> Option<Workload> {
        let decoding = || self.images.iter().map(|images| images.used(self.views)).sum();
        (self.plan.variable_ms > 0).then(|| Workload {
            plan: self.plan,
            used_ms: millis(lock(&self.used).saturating_add(decoding())).min(self.plan.variable_ms),
        })
    }
}

/// The views of a record. A served request has one input, whatever its slices.
pub(super) fn view_count(task: &Task) -> u32 {
    let views = match task.kind() {
        TaskKind::Feedback(_) => 1,
        TaskKind::Challenge | TaskKind::Campaign(_) => task.statistics.slices.len(),
    };
    u32::try_from(views.max(1)).unwrap_or(u32::MAX)
}

/// The numbers in the inputs of one record, as far as their shapes are fixed.
pub(super) fn input_numbers(signature: &Signature) -> u64 {
    let elements = |shape: &[i64]| {
        shape
            .iter()
            .map(|size| size.unsigned_abs())
            .fold(1, u64::saturating_mul)
    };
    signature
        .inputs
        .iter()
        .map(|input| elements(&input.shape))
        .fold(0, u64::saturating_add)
}

/// The plan for a task's records, each of which is allowed at most `record`.
fn work_plan(task: &Task, record: Duration) -> WorkPlan {
    let statistics = &task.statistics;
    let worst_ms = millis(record.saturating_mul(statistics.scored_max()));
    if !statistics.extra.plans_by_size {
        return worst_ms.into();
    }
    // A person has several rows, and a request can change both samples of a label check.
    let unit_records = statistics.scored_max().div_ceil(statistics.records_max.max(1));
    WorkPlan {
        worst_ms,
        variable_ms: worst_ms,
        // Rounding the sum can add a millisecond.
        unit_ms: millis(record.saturating_mul(unit_records)).saturating_add(1),
    }
}

/// Raises each allowance to those of the smaller classes, in which a record's other views may be.
fn ascending(allowance: &BySize<Duration>) -> BySize<Duration> {
    let mut highest = Duration::ZERO;
    allowance.map(|time| {
        highest = highest.max(*time);
        highest
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sensitivity_covers_every_record_that_one_unit_changes() {
        let mut task = Task::example();
        task.statistics.records_max = 100;
        let record = Duration::from_micros(2_500);
        assert_eq!(work_plan(&task, record), 250.into());
        task.statistics.extra.plans_by_size = true;
        for (checks_labels, expected) in [(false, [250, 250, 3]), (true, [500, 500, 6])] {
            task.statistics.extra.checks_labels = checks_labels;
            let plan = work_plan(&task, record);
            assert_eq!([plan.worst_ms, plan.variable_ms, plan.unit_ms], expected);
        }
    }

    #[test]
    fn a_model_that_is_slowest_on_short_texts_is_allowed_that_time_for_long_ones() {
        let times = BySize {
            smaller: vec![(16, 1), (24, 9), (32, 2)],
            largest: 3,
        };
        let allowed = ascending(&times.map(|ms| Duration::from_millis(*ms)));
        assert_eq!(
            Vec::from_iter(allowed.values().map(Duration::as_millis)),
            [1, 9, 9, 9]
        );
    }
}
