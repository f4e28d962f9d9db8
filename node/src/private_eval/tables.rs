//! The ports of a table campaign: Fieldmark's own arithmetic on the cells of a dataset, which stay in memory between steps.
//!
//! The cells are read before the node joins. In a population, whose persons are admitted with the first charge, and after a restart, the
//! next step reads them within its planned time. Planned times depend only on public and declared sizes, and on whether the cache
//! counts, which no record can influence.

#[cfg(test)]
pub(super) mod tests;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use fieldmark_api::challenges::LocalCounts;
use fieldmark_fl::gradient::{self, Shape};
use fieldmark_fl::table::{Model, Rows, Setup, TableTraining};
use fieldmark_ledger::campaigns::CampaignView;
use fieldmark_node_core::io::{CommandError, Dataset};
use fieldmark_node_core::privacy::datasets::Pinned;
use fieldmark_node_core::series::campaigns::{self, Lesson};
use fieldmark_node_core::series::contributor::Sample;
use fieldmark_node_data::{DatasetFile, PERSON_RECORDS_MAX};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::task::Task;

use super::cached::{admission, was_reported};
use super::comparison::{self, Comparison};
use super::declared::Declared;
use super::{availability, blocking, conformance, file, find, invalid, joined, pace};
use crate::datasets::sample::{self, Drawing};
use crate::datasets::split::CLEAN;
use crate::datasets::{snapshots, timing};
use crate::services::handle::NodeHandle;
use crate::services::persons;
use crate::support::{lock, storage};
use crate::training::features::Stamp;
use crate::training::{improve, table};

/// Most cells, rows × columns, that one campaign keeps in memory: 1 GiB.
const CELLS_MAX: u64 = 1 << 29;

/// How long a company takes for a table, and how long its node plans for that.
#[derive(Debug, Clone, Copy)]
pub struct TableTimes {
    /// Reading the cells, once.
    pub read: Duration,
    /// What a step adds to its send time if it has to read them.
    pub planned_read: Duration,
    /// A gradient round on cached cells.
    pub round: Duration,
    /// The time after which that round's report is sent.
    pub planned_round: Duration,
    /// What every step waits before its charge, to verify the snapshot.
    pub planned_check: Duration,
}

/// Times the work of the ports on the snapshot of a file, for benchmarks.
///
/// # Errors
/// The file does not fit the layout, or the layout no report.
pub fn time_table_round(file: DatasetFile, setup: &Setup) -> Result<TableTimes, CommandError> {
    let mut data = conformance::note("", file.summary(), file.profile(), file.reading());
    data.rows = file.summary().rows;
    let home = tempfile::tempdir().map_err(storage)?;
    let file = snapshots::create(home.path(), &mut data, &file)?;
    let length = setup.layout.length(setup.rounds).map_err(invalid)?;
    let shape = Shape::new(
        length,
        gradient::norm_max(1.0, setup.records_max, setup.steps),
        setup.steps,
    );
    let started = Instant::now();
    let parts = Parts::read(file, setup, &[0; 32])?;
    let read = started.elapsed();
    let histograms = Vec::from_iter(parts.report(setup, &[], shape)?.into_iter().map(i128::from));
    let started = Instant::now();
    std::hint::black_box(parts.report(setup, &[histograms], shape)?);
    Ok(TableTimes {
        round: started.elapsed(),
        read,
        planned_read: Duration::from_millis(reading_ms(setup, &data)),
        planned_check: timing::check(&data.declaration()),
        planned_round: Duration::from_millis(pace::table_round(setup, &data.declaration())),
    })
}

/// Checks a dataset that is about to join a table campaign and, except in a dry run or a population, caches its cells.
pub(crate) async fn prepare(
    node: &NodeHandle,
    view: &CampaignView,
    (dataset, label_map): (&str, &BTreeMap<String, String>),
    is_dry_run: bool,
) -> Result<(), CommandError> {
    if view.campaign.runs_model() {
        return Ok(());
    }
    let (setup, data) = (
        Setup::of(&view.campaign).map_err(invalid)?,
        find(node, dataset)?.with_label_map(label_map),
    );
    check(&setup, &data)?;
    if is_dry_run || data.persons.is_some() {
        return Ok(());
    }
    let (node, sample) = (node.clone(), Sample::of_campaign(view.id, setup.records_max));
    let (stamp, mut file) = (Stamp::new(&data, None), file(&node, &data).await?);
    blocking(move || {
        let secret = &node.home.dataset_secret;
        if sample::is_needed(&data, sample.size) {
            let (drawing, roster) = (
                Drawing::new(&node.store, &data, sample, None)?,
                file.roster(secret).map_err(invalid)?,
            );
            file = file.restricted_to(drawing.draw(&node.store, &roster, 1)?.0);
        }
        let parts = Arc::new(Parts::read(file, &setup, secret)?);
        lock(&node.state::<Caches>().0).insert(
            sample.scope,
            Cached {
                data,
                admission: None,
                stamp,
                parts,
            },
        );
        Ok(())
    })
    .await
}

/// Frees the cells of campaigns in which this node no longer takes part, and of datasets that were replaced or removed.
pub(crate) fn prune(node: &NodeHandle) {
    let needed = availability::needed(&node.store).unwrap_or_default();
    lock(&node.state::<Caches>().0).retain(|campaign, cached| {
        matches!(campaigns::enrolment(&node.store, campaign), Ok(Some(_)))
            && needed
                .iter()
                .any(|data| data.clone().with_label_map(&cached.data.label_map) == cached.data)
    });
}

/// One round, or the comparison, on this node's dataset.
#[derive(Debug, Clone)]
pub(super) struct Step {
    batch: BatchId,
    task: Task,
    campaign: RecordId,
    setup: Setup,
    data: Dataset,
}

impl Step {
    /// The step of a batch in a campaign that runs no model.
    pub(super) fn new(
        node: &NodeHandle,
        (batch, task): (BatchId, Task),
        view: &CampaignView,
        dataset: &Pinned,
    ) -> Result<Self, CommandError> {
        Ok(Self {
            batch,
            task,
            campaign: view.id,
            setup: Setup::of(&view.campaign).map_err(invalid)?,
            data: joined(node, dataset)?,
        })
    }

    /// The `Trial` port, which reads no record. Returns the milliseconds that a report takes at most.
    pub(super) async fn trial(self, node: &NodeHandle) -> Result<u64, CommandError> {
        let (setup, statistics) = (&self.setup, &self.task.statistics);
        check(setup, &self.data)?;
        let from_cache = if self.task.round().is_some() {
            if let Some(base) = statistics.releases.first().filter(|_| setup.rounds > 1) {
                improve::table::check_base(&node.runners.signed(*base)?, &setup.layout)?;
            }
            pace::table_round(setup, &self.data.declaration())
        } else {
            comparison::check_result(node, &self.task).await?;
            pace::table_comparison(setup, statistics.records_max)
        };
        Ok(match self.cached(node)? {
            Some(_) => from_cache,
            None => from_cache.saturating_add(reading_ms(setup, &self.data)),
        })
    }

    /// The `Learn` port: the histograms or the clipped gradients.
    ///
    /// # Errors
    /// What no record can cause: the dataset's version is lost.
    pub(super) async fn learn(self, node: &NodeHandle, lesson: &Lesson) -> Result<Vec<u64>, CommandError> {
        let (parts, lesson) = (self.parts(node).await?, lesson.clone());
        let report = blocking(move || parts.report(&self.setup, &lesson.released, lesson.shape())).await?;
        Ok(report.into_iter().map(i64::cast_unsigned).collect())
    }

    /// The `Evaluate` port: the statistics of the base and the result on the held-out rows.
    ///
    /// # Errors
    /// As [`Self::learn`].
    pub(super) async fn compare(self, node: &NodeHandle) -> Result<(Vec<u64>, LocalCounts), CommandError> {
        let (parts, node) = (self.parts(node).await?, node.clone());
        blocking(move || {
            let (layout, finished) = (&self.setup.layout, comparison::outcome(&node, &self.task)?);
            let models = [
                Model::constant(layout),
                TableTraining::new(&self.setup, &finished.lesson.released).result(),
            ];
            let mut comparison = Comparison::new(&node, &self.task, &self.data, layout.classes())?;
            for (cells, label) in parts
                .held_out
                .iter()
                .take(self.task.statistics.records_max as usize)
            {
                let source = comparison::source(label, layout.classes(), [CLEAN]);
                comparison.add(&source, |model, _| {
                    Some(models.get(model)?.predict(layout, cells))
                });
            }
            comparison.sums.finish()
        })
        .await
    }

    fn admission(&self, node: &NodeHandle) -> Result<Option<u32>, CommandError> {
        admission(
            node,
            self.batch,
            &self.data,
            Sample::of_campaign(self.campaign, self.setup.records_max),
        )
    }

    /// The cached rows, if this step may be planned with them.
    fn cached(&self, node: &NodeHandle) -> Result<Option<Arc<Parts>>, CommandError> {
        let (admission, cached) = (
            self.admission(node)?,
            lock(&node.state::<Caches>().0).get(&self.campaign).cloned(),
        );
        let Some(cached) = cached.filter(|cached| cached.data == self.data && cached.admission == admission)
        else {
            return Ok(None);
        };
        Ok(
            (was_reported(node, cached.stamp.step)? && cached.stamp.is_current(&self.data))
                .then_some(cached.parts),
        )
    }

    /// The rows, from the cache or else from the file. The campaign's last step frees the cache.
    async fn parts(&self, node: &NodeHandle) -> Result<Arc<Parts>, CommandError> {
        let parts = match self.cached(node)? {
            Some(parts) => parts,
            None => Box::pin(self.read(node)).await?,
        };
        if self.setup.rounds == 1 || self.task.round().is_none() {
            lock(&node.state::<Caches>().0).remove(&self.campaign);
        }
        Ok(parts)
    }

    /// Admits the persons, draws the sample, and caches its cells.
    async fn read(&self, node: &NodeHandle) -> Result<Arc<Parts>, CommandError> {
        let (data, setup, secret) = (self.data.clone(), self.setup.clone(), node.home.dataset_secret);
        let (stamp, file) = (Stamp::new(&data, Some(self.batch)), file(node, &data).await?);
        let file =
            persons::restrict(node, (self.batch, &self.task), (&data, file), PERSON_RECORDS_MAX).await?;
        let parts = Arc::new(blocking(move || Parts::read(file, &setup, &secret)).await?);
        let cached = Cached {
            data,
            admission: self.admission(node)?,
            stamp,
            parts: Arc::clone(&parts),
        };
        lock(&node.state::<Caches>().0).insert(self.campaign, cached);
        Ok(parts)
    }
}

/// Milliseconds for drawing a dataset's rows, and for reading their cells.
fn reading_ms(setup: &Setup, data: &Dataset) -> u64 {
    let data = &data.declaration();
    match timing::table_cells(setup, data, pace::table_rows(setup, data)) {
        Some(time) => u64::try_from(time.as_millis()).unwrap_or(u64::MAX),
        None => pace::table_cells(setup, data),
    }
}

/// Refuses a dataset by what it declares.
fn check(setup: &Setup, data: &Dataset) -> Result<(), CommandError> {
    let (rows, columns) = (
        pace::table_rows(setup, &data.declaration()),
        setup.layout.columns().len() as u64,
    );
    if rows * columns > CELLS_MAX {
        return Err(invalid(format!(
            "the campaign allows {rows} rows of {columns} columns, but a node keeps at most {CELLS_MAX} values in memory; its author must lower `records`"
        )));
    }
    Declared::of(data)
        .schema
        .map_or(Ok(()), |schema| table::readers(&setup.layout, &schema).map(drop))
}

/// One entry for each campaign that this node has joined.
#[derive(Debug, Clone, Default)]
struct Caches(Arc<Mutex<BTreeMap<RecordId, Cached>>>);

/// The rows of a campaign, with what they were read from.
#[derive(Debug, Clone)]
struct Cached {
    data: Dataset,
    admission: Option<u32>,
    stamp: Stamp,
    parts: Arc<Parts>,
}

/// The rows of the rounds, and those of the comparison. No record or person is in both.
#[derive(Debug)]
struct Parts {
    rounds: Rows,
    held_out: Rows,
}

impl Parts {
    fn read(file: DatasetFile, setup: &Setup, secret: &[u8; 32]) -> Result<Self, CommandError> {
        let table = table::read(file, &setup.layout, secret)?;
        let (rounds, held_out) = match setup.rounds {
            1 => (table.all(), Rows::new(&setup.layout)),
            _ => (table.training(), table.held_out()),
        };
        Ok(Self { rounds, held_out })
    }

    fn report(
        &self,
        setup: &Setup,
        released: &[Vec<i128>],
        shape: Option<Shape>,
    ) -> Result<Vec<i64>, CommandError> {
        let shape = shape.ok_or_else(|| {
            invalid("the round's length or bound is outside the range that a report supports")
        })?;
        Ok(TableTraining::new(setup, released).report(shape, &self.rounds))
    }
}
