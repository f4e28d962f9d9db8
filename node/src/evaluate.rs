//! Runs models on private datasets for tasks, whose reports leave this node ([`private`]), and for their rehearsal ([`answers`]).
//!
//! Every prediction is made by an isolated runner. What the model returns is hostile until its shape
//! and its numbers are checked.

use std::sync::Arc;

use fieldmark_ledger::tasks;
use fieldmark_node_core::datasets::{self, Pinned};
use fieldmark_node_core::io::{CommandError, Dataset};
use fieldmark_node_data::{DatasetFile, ReadOptions};
use fieldmark_pipeline::{Fit, Reading, Registered};
use fieldmark_prediction::DatasetSchema;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::task::Statistic;

use crate::core_thread::now_ms;
use crate::handle::NodeHandle;

mod answers;
#[cfg(test)]
mod audit;
mod judge;
pub(crate) mod pace;
mod private;
mod progress;
mod rounds;
mod served;

pub use answers::{Answers, answers};
use judge::Question;
pub(crate) use private::{Tried, measure, trial};
pub(crate) use progress::Evaluations;
pub(crate) use rounds::{Learners, learn, never_trains, prepare};
pub(crate) use served::input as kept_input;

/// Whether another try may get further: where no process could be had, or the store did not answer.
pub(crate) fn may_pass(error: &CommandError) -> bool {
    matches!(error.code, "runner" | "storage")
}

/// Whether the window of a batch is still open.
pub(crate) fn is_open(node: &NodeHandle, batch: BatchId) -> bool {
    let view = tasks::task(&node.store, &batch.task);
    matches!(view, Ok(Some(view)) if now_ms() < view.task.closes_at_ms)
}

fn storage(error: impl std::fmt::Display) -> CommandError {
    CommandError::new("storage", error.to_string())
}

/// Starts to read a dataset, but nothing while models work.
async fn read_in_turn(node: &NodeHandle, data: &Dataset) -> Result<Reading, CommandError> {
    Ok(Reading::in_turn(
        file(node, data).await?,
        &node.home.dataset_secret,
    ))
}

fn interrupted() -> CommandError {
    storage("reading the dataset was interrupted")
}

/// How a release is asked about a dataset.
fn fit(
    node: &NodeHandle,
    id: RecordId,
    data: &Dataset,
    (given, question): (&DatasetSchema, &Question<'_>),
) -> Result<Fit, CommandError> {
    let bins = match question.extra.collected.contains(&Statistic::InputDrift) {
        true => node.runners.input_bins(&node.runners.release(id)?),
        false => None,
    };
    let signature = node.runners.signature(id)?;
    question.fit(&signature, bins, (&data.name, &data.labels), given)
}

/// A dataset as the pipeline opens it.
///
/// # Errors
/// `storage` if its stored options cannot be read.
pub fn registered(data: &Dataset) -> Result<Registered, CommandError> {
    let unreadable = |error| {
        storage(format!(
            "cannot read the stored read options of dataset '{}': {error}",
            data.name
        ))
    };
    Ok(Registered {
        name: data.name.clone(),
        path: data.path.clone().into(),
        options: ReadOptions::of_note(&data.reading).map_err(unreadable)?,
        version: data.version.clone(),
    })
}

pub(crate) async fn file(node: &NodeHandle, data: &Dataset) -> Result<DatasetFile, CommandError> {
    let (registered, path, checked) = (registered(data)?, data.path.clone(), Arc::clone(&node.checked));
    let opened = tokio::task::spawn_blocking(move || registered.open(|reading| checked.open(&path, reading)));
    opened.await.unwrap_or_else(|_| Err(interrupted()))
}

/// The dataset that a task was joined with, as long as it is the same.
fn joined(node: &NodeHandle, dataset: &Pinned) -> Result<Dataset, CommandError> {
    datasets::pinned(&node.store, dataset).map_err(storage)?
}

/// The dataset called `name`.
pub(crate) fn find(node: &NodeHandle, name: &str) -> Result<Dataset, CommandError> {
    let data = datasets::dataset(&node.store, name).map_err(storage)?;
    let missing = || {
        CommandError::new(
            "not-found",
            format!("dataset '{name}' not found; `fieldmark data list` lists the datasets"),
        )
    };
    data.ok_or_else(missing)
}
