//! Runs models on private datasets for tasks, whose reports leave this node: in isolated mode ([`trial`], then [`private`]) or in
//! trusted mode ([`trusted`]). Campaigns use [`cached`], [`tables`] or [`rounds`], and rehearsals [`answers`].
//!
//! Every prediction is made by an isolated runner. What the model returns is hostile until its shape
//! and its numbers are checked.

use std::sync::Arc;

use fieldmark_api::challenges::LocalCounts;
use fieldmark_ledger::campaigns::{self, CampaignView};
use fieldmark_ledger::tasks;
use fieldmark_node_core::io::{CommandError, Dataset, WorkPlan, Workload};
use fieldmark_node_core::privacy::datasets::{self, Pinned};
use fieldmark_node_core::series::campaigns::Lesson;
use fieldmark_node_data::{DatasetFile, ImageLimits, Quota, ReadOptions, Roster};
use fieldmark_pipeline::Fit;
use fieldmark_prediction::DatasetSchema;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::campaign::CampaignKind;
use fieldmark_protocol::task::{Statistic, Statistics, Task};

use crate::datasets::split::never_trains;
use crate::datasets::{registered, without_sizes};
use crate::home::now_ms;
use crate::services::handle::NodeHandle;
use crate::support::{blocking, invalid, spawn_blocking, storage};

mod answers;
mod as_requests;
#[cfg(test)]
mod audit;
pub(crate) mod availability;
pub mod binding;
mod cached;
pub(crate) mod chat;
mod comparison;
mod conditions;
pub mod conformance;
mod contained;
mod declared;
mod edges;
#[cfg(test)]
mod independence;
mod judge;
pub mod label_check;
pub(crate) mod levels;
mod media;
#[cfg(test)]
mod neighbours;
mod pace;
mod plan;
mod private;
mod rounds;
mod runnable;
mod served;
mod shares;
mod structured;
mod sums;
mod supplied;
pub(crate) mod tables;
mod trial;
mod trusted;

pub use answers::{Answers, answers};
pub use edges::{open_public_rows, public_scores};
pub(crate) use edges::{place_edges, postpone, similarity};
use judge::Question;
pub(crate) use runnable::{check_outputs, runnable};
pub(crate) use served::{LogSample, log_problems, replayable};
pub use shares::draft_shares;
pub use tables::{TableTimes, time_table_round};
pub(crate) use trial::{Records, run_time};
pub use trusted::Trusted;

/// How a batch's report is computed.
enum Step {
    /// From the cells of a table, without a model.
    Table(Box<tables::Step>),
    /// From the cached outputs of a campaign's base release.
    Cached(Box<cached::Step>),
    /// By running the task's models.
    Models,
}

impl Step {
    async fn find(node: &NodeHandle, batch: BatchId, dataset: &Pinned) -> Result<Self, CommandError> {
        let task = task_of(node, batch)?;
        let Some(view) = campaign_of(node, &task)? else {
            return Ok(Self::Models);
        };
        Ok(match view.campaign.kind() {
            CampaignKind::Part => Self::Models,
            CampaignKind::Additive | CampaignKind::Statistics => {
                Self::Table(Box::new(tables::Step::new(node, (batch, task), &view, dataset)?))
            }
            CampaignKind::Head
            | CampaignKind::HeadImprovement
            | CampaignKind::Correction
            | CampaignKind::LastLayer
            | CampaignKind::Embedding => {
                let step = cached::Step::new(node, (batch, task), view.campaign, dataset);
                Self::Cached(Box::new(Box::pin(step).await?))
            }
        })
    }
}

/// The `Trial` port; a round has a `lesson`.
pub(crate) async fn trial(
    node: &NodeHandle,
    (batch, dataset): (BatchId, &Pinned),
    statistics: &Statistics,
    lesson: Option<&Lesson>,
) -> Result<WorkPlan, CommandError> {
    // A campaign must not charge for its rounds if its comparison cannot be measured.
    check_outputs(node, &task_of(node, batch)?)?;
    Box::pin(availability::check(node, dataset)).await?;
    match (Box::pin(Step::find(node, batch, dataset)).await?, lesson) {
        (Step::Table(step), _) => Box::pin(step.trial(node)).await.map(WorkPlan::from),
        (Step::Cached(step), _) => Box::pin(step.trial(node)).await,
        (Step::Models, Some(lesson)) => Box::pin(rounds::prepare(node, dataset, statistics, lesson))
            .await
            .map(WorkPlan::from),
        (Step::Models, None) => Box::pin(trial::trial(node, batch, dataset)).await,
    }
}

/// The `Learn` port: the report of a round.
pub(crate) async fn learn(
    node: &NodeHandle,
    (batch, dataset): (BatchId, &Pinned),
    statistics: &Statistics,
    lesson: &Lesson,
) -> Result<(Vec<u64>, Option<Workload>), CommandError> {
    let values = match Box::pin(Step::find(node, batch, dataset)).await? {
        Step::Table(step) => Box::pin(step.learn(node, lesson)).await?,
        Step::Cached(step) => return Box::pin(step.learn(node, lesson)).await,
        Step::Models => Box::pin(rounds::learn(node, (batch, dataset), statistics, lesson)).await?,
    };
    Ok((values, None))
}

/// The `Evaluate` port: the values of a task's statistics.
pub(crate) async fn measure(
    node: &NodeHandle,
    batch: BatchId,
    dataset: &Pinned,
) -> Result<(Vec<u64>, LocalCounts, Option<Workload>), CommandError> {
    let (values, counts) = match Box::pin(Step::find(node, batch, dataset)).await? {
        Step::Table(step) => Box::pin(step.compare(node)).await?,
        Step::Cached(step) => Box::pin(step.compare(node)).await?,
        Step::Models => return Box::pin(private::measure(node, batch, dataset)).await,
    };
    Ok((values, counts, None))
}

/// Whether another try may get further: where no process could be had, or the store did not answer.
pub(crate) fn may_pass(error: &CommandError) -> bool {
    matches!(error.code, "runner" | "storage")
}

/// Whether the window of a batch is still open.
pub(crate) fn is_open(node: &NodeHandle, batch: BatchId) -> bool {
    let view = tasks::task(&node.store, &batch.task);
    matches!(view, Ok(Some(view)) if now_ms() < view.task.closes_at_ms)
}

fn task_of(node: &NodeHandle, batch: BatchId) -> Result<Task, CommandError> {
    let view = tasks::task(&node.store, &batch.task).map_err(storage)?;
    Ok(view.ok_or_else(|| storage("the task is not in the store"))?.task)
}

/// The campaign of which a task is a step, if any.
fn campaign_of(node: &NodeHandle, task: &Task) -> Result<Option<CampaignView>, CommandError> {
    let Some(id) = task.campaign_id() else {
        return Ok(None);
    };
    let view = campaigns::campaign(&node.store, &id).map_err(storage)?;
    view.map(Some)
        .ok_or_else(|| storage("the campaign is not in the store"))
}

/// Refuses a dataset whose queries get their passages in another way than the task states.
pub(crate) fn check_corpus(task: &Task, data: &Dataset) -> Result<(), CommandError> {
    structured::Passages::of(data).check(&data.name, &task.statistics.extra)
}

/// What the owner of a dataset should know before an isolated task is evaluated on it. It reads no record, and never changes the report.
pub(crate) fn warnings(node: &NodeHandle, task: &Task, data: &Dataset) -> conformance::Findings {
    let file = match crate::datasets::snapshots::path(node.home.path(), data) {
        Some(path) => DatasetFile::open_snapshot(&path).ok(),
        None => node.checked.known(&data.path, &crate::datasets::reading(data)),
    };
    let mut found = binding::on_node(node, task, data, file.as_ref());
    // Only the owner's own command is refused for these.
    found.errors.clear();
    found
}

/// Reads a dataset for a dry run, and warns of the values that do not fit the task's models, as far as those are downloaded.
pub(crate) fn input_warnings(node: &NodeHandle, task: &Task, data: &Dataset) -> Vec<String> {
    let statistics = &task.statistics;
    let question = Question::new(&statistics.slices, &statistics.extra);
    let check = || {
        let schema = declared::Declared::of(data)
            .schema
            .filter(|_| question.needs_models())?;
        let fitted = |id: &RecordId| fit(node, *id, (&data.name, &schema), &question).ok();
        let fits: Vec<Fit> = statistics.releases.iter().filter_map(fitted).collect();
        fits.iter().find(|fit| fit.inputs.preparation.may_mismatch())?;
        let file = registered(node.home.path(), data)
            .and_then(|found| found.open(|reading| node.checked.open(&data.path, reading)));
        Some(file.map_or_else(
            |error| vec![error.message],
            |file| fieldmark_pipeline::input_warnings(&fits, file, &node.home.dataset_secret),
        ))
    };
    check().unwrap_or_default()
}

/// The persons of a dataset, with the records that a task may take from each. It blocks.
fn roster(task: &Task, file: &DatasetFile, secret: &[u8; 32]) -> Result<Roster, CommandError> {
    let statistics = &task.statistics;
    let question = Question::new(&statistics.slices, &statistics.extra).reading(file.reading());
    let is_positive = |target: &_| question.is_positive(target);
    let quota = statistics.extra.person_rows().map(|rows| Quota {
        records: [rows.negatives, rows.positives].map(|most| most as usize),
        is_positive: &is_positive,
    });
    file.roster_with(secret, quota).map_err(invalid)
}

fn interrupted() -> CommandError {
    storage("reading the dataset was interrupted")
}

/// How a release is asked about a dataset.
fn fit(
    node: &NodeHandle,
    id: RecordId,
    dataset: (&str, &DatasetSchema),
    question: &Question<'_>,
) -> Result<Fit, CommandError> {
    let bins = match question.extra.collected.contains(&Statistic::InputDrift) {
        true => node.runners.input_bins(&node.runners.release(id)?),
        false => None,
    };
    let signature = node.runners.signature(id)?;
    question.fit(&signature, bins, dataset)
}

pub(crate) async fn file(node: &NodeHandle, data: &Dataset) -> Result<DatasetFile, CommandError> {
    file_within(node, data, None).await
}

/// The same, with images that are decoded only within these limits.
async fn file_within(
    node: &NodeHandle,
    data: &Dataset,
    limits: Option<ImageLimits>,
) -> Result<DatasetFile, CommandError> {
    let (path, checked) = (data.path.clone(), Arc::clone(&node.checked));
    let (home, data) = (Arc::clone(&node.home), data.clone());
    let open = move |reading: &ReadOptions| match limits {
        None => checked.open(&path, reading),
        Some(limits) => match checked.known(&path, reading) {
            Some(file) => Ok(file.with_image_limits(limits)),
            None => DatasetFile::open_with_image_limits(path.as_ref(), reading, limits),
        },
    };
    let opened = spawn_blocking(move || registered(home.path(), &data)?.open(open));
    opened.await.unwrap_or_else(|_| Err(interrupted()))
}

/// The dataset that a task was joined with: the charged version, or else the current one if it is the same.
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
