//! The ports of a campaign that runs its base release once: a head, a last layer, a matrix, or the correction of a table model. Its steps are computed from
//! the cached outputs, without model code.
//!
//! In isolated mode, the first step that finds no cache computes the features, after its charge and within its planned time. In
//! trusted mode, `campaign join` has already filled the cache. The worst case depends only on public sizes and on whether the cache
//! counts, which no record can influence.

mod isolated;
#[cfg(test)]
mod offsets;
mod reports;
#[cfg(test)]
pub(super) mod testing;
#[cfg(test)]
mod tests;

use std::sync::{Arc, Mutex};

use fieldmark_api::challenges::{LocalCounts, Mode};
use fieldmark_fl::head::Head;
use fieldmark_node_core::io::{CommandError, Dataset, WorkPlan, Workload};
use fieldmark_node_core::privacy::datasets::Pinned;
use fieldmark_node_core::series::campaigns::Lesson;
use fieldmark_node_core::series::contributor::{self, Sample};
use fieldmark_node_data::Corpus;
use fieldmark_prediction::{ClassGroups, Decoder, LabelRules};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::campaign::Campaign;
use fieldmark_protocol::manifest::HEAD_FILE;
use fieldmark_protocol::task::Task;
use tokio::time::Instant;

use super::comparison::{self, Comparison};
use super::declared::Declared;
use super::plan::Prepared;
use super::trial::{Tried, prepare as prepare_model, prepare_backbone, prepare_trained};
use super::{blocking, invalid, joined, pace, storage, structured};
use crate::datasets::{sample, timing};
use crate::services::handle::NodeHandle;
use crate::services::persons;
use crate::support::lock;
use crate::training::features::{self, Base, Cache, Record, Stamp};

/// One round, or the comparison, on this node's dataset.
#[derive(Debug)]
pub(super) struct Step {
    batch: BatchId,
    task: Task,
    /// The campaign's name.
    name: String,
    data: Dataset,
    mode: Mode,
    base: Arc<Base>,
}

impl Step {
    /// The step of a batch. Fails if its campaign does not match its base release.
    pub(super) async fn new(
        node: &NodeHandle,
        (batch, task): (BatchId, Task),
        campaign: Campaign,
        dataset: &Pinned,
    ) -> Result<Self, CommandError> {
        let name = campaign.name().to_owned();
        let data = joined(node, dataset)?;
        let base = base_of(node, (batch, &data), campaign).await?;
        let contribution = contributor::kept(&node.store, batch).map_err(storage)?;
        Ok(Self {
            batch,
            task,
            name,
            data,
            mode: contribution.map_or(Mode::Isolated, |contribution| contribution.mode),
            base,
        })
    }

    /// The `Trial` port.
    pub(super) async fn trial(&self, node: &NodeHandle) -> Result<WorkPlan, CommandError> {
        let each = u64::from(pace::records_each(&self.base, &self.data.declaration()));
        let has_cache = self.has_cache(node).await?;
        if !has_cache
            || self
                .task
                .round()
                .is_some_and(|round| round.is_selection || round.number == 0)
        {
            Box::pin(self.embed_corpus(node)).await?;
        }
        let from_cache = match self.task.round() {
            Some(round) if round.is_selection => {
                pace::selection(&self.base, round.number).saturating_mul(each)
            }
            Some(round) => pace::head_round(&self.base, round.number).saturating_mul(each),
            None => {
                comparison::check_result(node, &self.task).await?;
                pace::head_comparison(&self.base, self.task.statistics.records_max).saturating_mul(each)
            }
        };
        if has_cache {
            return Ok(from_cache.into());
        }
        let mut prepared = self.prepare(node).await?;
        // The sensitivity of the noisy send time covers a person with the most records, not the mean.
        let most = u64::from(self.base.records_each(&self.data.declaration()));
        prepared.plan.unit_ms = prepared.plan.unit_ms.saturating_mul(most);
        prepared.add_fixed(pace::features(&self.base).saturating_mul(each));
        prepared.add_fixed(pace::levels(&self.base, &prepared).saturating_mul(each));
        prepared.add_fixed(pace::drawing(
            &self.data.declaration(),
            self.base.statistics.records_max,
        ));
        prepared.add_fixed(from_cache);
        let plan = prepared.plan;
        node.state::<Tried>().keep(self.batch, prepared);
        Ok(plan)
    }

    /// The `Learn` port: the sums or clipped gradients of all records that train, or the selection on the others.
    ///
    /// # Errors
    /// What no record can cause: the dataset's file has changed, or a process does not start.
    pub(super) async fn learn(
        &self,
        node: &NodeHandle,
        lesson: &Lesson,
    ) -> Result<(Vec<u64>, Option<Workload>), CommandError> {
        let unsupported =
            || invalid("the round's length or bound is outside the range that a report supports");
        let shape = lesson.shape().ok_or_else(unsupported)?;
        let threshold = match Decoder::of(&*node.runners.signature(lesson.base)?) {
            Decoder::Class(classifier) => classifier.threshold,
            _ => None,
        };
        if lesson.is_selection {
            Box::pin(self.embed_corpus(node)).await?;
        }
        let (records, workload) = self.records(node).await?;
        let (base, lesson) = (Arc::clone(&self.base), lesson.clone());
        let cache = self.cache(node)?;
        let data = self.data.clone();
        blocking(move || {
            let reading = crate::datasets::reading(&data);
            let rules = LabelRules::of(&reading);
            let round = reports::Round {
                base: &base,
                lesson: &lesson,
                shape,
                dataset: &data.name,
                groups: &ClassGroups::stated(&rules, &base.labels),
                threshold: threshold.map(|(class, threshold)| (class.into(), threshold.cutoff())),
            };
            let (report, gains) = round.report(records).ok_or_else(unsupported)?;
            if lesson.is_selection
                && let Err(error) = cache.write_gains(lesson.campaign, &gains)
            {
                tracing::warn!(%error, "cannot store the gain on this node's held-out records");
            }
            Ok((report.into_iter().map(i64::cast_unsigned).collect(), workload))
        })
        .await
    }

    /// The `Evaluate` port: the statistics of both heads on the held-out records.
    ///
    /// # Errors
    /// As [`Self::learn`].
    pub(super) async fn compare(&self, node: &NodeHandle) -> Result<(Vec<u64>, LocalCounts), CommandError> {
        let mut heads = Vec::new();
        for id in &self.task.statistics.releases {
            heads.push(head_of(node, *id).await?.linear);
        }
        let (records, _) = self.records(node).await?;
        let (base, task, node) = (Arc::clone(&self.base), self.task.clone(), node.clone());
        let data = self.data.clone();
        blocking(move || {
            let mut comparison = Comparison::new(&node, &task, &data, &base.labels)?;
            let statistics = &base.statistics;
            let held_out = records.iter().filter(|record| record.held_out);
            for record in held_out.take(task.statistics.records_max as usize) {
                let views = statistics.slices.iter().zip(&record.views);
                let slices = views.filter_map(|(slice, view)| view.as_ref().map(|_| slice.as_str()));
                let mut source = comparison::source(record.label, &base.labels, slices);
                source.group = record
                    .group
                    .and_then(|group| statistics.extra.groups.get(usize::from(group)).cloned());
                comparison.sums.counts.truncated += u64::from(record.truncated);
                comparison.add(&source, |head, slice| {
                    let features = record.views.get(slice)?.as_deref();
                    Some(
                        heads
                            .get(head)?
                            .apply(features.filter(|features| !Record::is_failure(features))?),
                    )
                });
            }
            comparison.sums.finish()
        })
        .await
    }

    /// Embeds the dataset's public corpus, if it has one, unless the trial has. A corpus that the selection could not search in time is refused.
    async fn embed_corpus(&self, node: &NodeHandle) -> Result<(), CommandError> {
        let Some((search, id)) = self
            .base
            .lacks_corpus()
            .zip(self.base.statistics.releases.first())
        else {
            return Ok(());
        };
        let (data, home) = (self.data.clone(), Arc::clone(&node.home));
        let (corpus, cache) = blocking(move || {
            let corpus =
                Corpus::open(data.path.as_ref(), &crate::datasets::reading(&data)).map_err(invalid)?;
            Ok((
                corpus,
                features::corpus_directory(home.path(), &data).map_err(storage)?,
            ))
        })
        .await?;
        let each = u64::from(pace::records_each(&self.base, &self.data.declaration()));
        if pace::search_selection(&self.base, search, corpus.count).saturating_mul(each) > search.round_ms {
            return Err(invalid(format!(
                "the selection could not search the {} passages of dataset '{}' within a round; register a part of the corpus, or \
                 queries with their own passages",
                corpus.count, self.data.name
            )));
        }
        search
            .embed(&Box::pin(structured::fresh(node, *id)).await?, &corpus, &cache)
            .await
    }

    /// The cache of all records, or of those that the campaign draws.
    fn cache(&self, node: &NodeHandle) -> Result<Cache, CommandError> {
        let whole = Cache::new(node.home.path(), &self.base, &self.data, self.mode);
        if !sample::is_needed(&self.data, self.base.statistics.records_max) {
            return Ok(whole);
        }
        let sample = Sample::of(&node.store, self.batch.task, &self.task).map_err(storage)?;
        Ok(whole.of_sample(sample, admission(node, self.batch, &self.data, sample)?))
    }

    /// Whether the step can be planned without computing features. An outdated or damaged cache is removed.
    async fn has_cache(&self, node: &NodeHandle) -> Result<bool, CommandError> {
        let (cache, data, node) = (self.cache(node)?, self.data.clone(), node.clone());
        let records = u64::from(self.base.statistics.records_max)
            * u64::from(self.base.records_each(&data.declaration()));
        let (started, planned) = (
            Instant::now(),
            pace::cache_check(cache.bytes(records.min(data.declaration().rows_max))),
        );
        let counts = blocking(move || {
            // The trial is not padded, so checking or removing such a cache here would show that it exists.
            if !was_reported(&node, cache.claimed_step())? {
                return Ok(false);
            }
            let counts = cache.stamp().is_some_and(|stamp| stamp.is_current(&data));
            if !counts {
                cache.remove();
            }
            Ok(counts)
        })
        .await?;
        // The time for checking it grows with the records.
        if counts {
            timing::pad(started, planned).await;
        }
        Ok(counts)
    }

    /// Loads and times the backbone or the table model, for all records that a company may have.
    async fn prepare(&self, node: &NodeHandle) -> Result<Prepared, CommandError> {
        if self.mode == Mode::Trusted {
            let contribution = contributor::kept(&node.store, self.batch).map_err(storage)?;
            let limit = contribution.and_then(|contribution| contribution.epsilon_max);
            let epsilon = limit.map_or_else(|| "EPSILON".to_owned(), |epsilon| epsilon.to_string());
            let (name, dataset) = (&self.name, &self.data.name);
            let message = format!(
                "the cached features of dataset '{dataset}' are missing or damaged, or its files have changed; compute them again \
                 with `fieldmark campaign join {name} --dataset {dataset} --budget {epsilon} --trust-models`"
            );
            return Err(CommandError::new("not-found", message));
        }
        let mut task = Task {
            statistics: self.base.statistics.clone(),
            ..self.task.clone()
        };
        // The window's time is divided among all records of all persons.
        let most = &mut task.statistics.records_max;
        *most = most.saturating_mul(pace::records_each(&self.base, &self.data.declaration()));
        let declared = Declared::of(&self.data);
        // Without its type erased, the future nests deeper than the compiler's recursion limit.
        let prepared: futures::future::BoxFuture<'_, _> = match self.base.structured() {
            Some(trained) => Box::pin(prepare_trained(node, &task, &declared, trained)),
            None if self.base.has_backbone() => Box::pin(prepare_backbone(node, &task, &declared)),
            None => Box::pin(prepare_model(node, &task, Some(&declared))),
        };
        prepared.await
    }

    /// All records of the dataset, from the cache or else computed into it.
    async fn records(&self, node: &NodeHandle) -> Result<(Vec<Record>, Option<Workload>), CommandError> {
        let cache = self.cache(node)?;
        if let Some((stamp, records)) = blocking(move || Ok(cache.read())).await?
            && (stamp.step == Some(self.batch) || was_reported(node, stamp.step)?)
        {
            return Ok((records, None));
        }
        // After a restart of this node, the trial is repeated.
        let prepared = match node.state::<Tried>().take(&self.batch) {
            Some(prepared) => prepared,
            None => self.prepare(node).await?,
        };
        let records = self.compute(node, &prepared).await?;
        Ok((records, prepared.workload()))
    }

    /// Computes and caches the features in isolated mode.
    async fn compute(&self, node: &NodeHandle, prepared: &Prepared) -> Result<Vec<Record>, CommandError> {
        Box::pin(self.embed_corpus(node)).await?;
        let (data, batch, cache) = (self.data.clone(), self.batch, self.cache(node)?);
        let stamp = blocking(move || Ok(Stamp::new(&data, Some(batch)))).await?;
        let (file, each) = (
            prepared.open(node, &self.data).await?,
            self.base.records_each(&self.data.declaration()) as usize,
        );
        let file = persons::restrict(node, (batch, &self.task), (&self.data, file), each).await?;
        let watched = node
            .evaluations
            .begin(Some(self.batch.task.to_string()), file.summary().records);
        let computing = isolated::records(node, (&self.base, prepared), (&self.data, file), || {
            watched.advance(1)
        });
        let records = Box::pin(computing).await?;
        blocking(move || {
            // This step has been charged, so its report is sent anyway. The next trial then plans for computing the features again.
            if let Err(error) = cache.write(stamp, &records) {
                tracing::warn!(%error, "the features will have to be computed again");
            }
            Ok(records)
        })
        .await
    }
}

/// The last layer that the latest trial has read. A node works on one step at a time.
#[derive(Debug, Clone, Default)]
struct TriedLayer(Arc<Mutex<Option<BaseOfStep>>>);

/// With the step, and the version and options of its dataset.
type BaseOfStep = ((BatchId, [String; 2]), Arc<Base>);

/// The base of a step. An author decides how long its graph takes to read, so a last layer is read only in the trial, before the charge.
async fn base_of(
    node: &NodeHandle,
    (batch, data): (BatchId, &Dataset),
    campaign: Campaign,
) -> Result<Arc<Base>, CommandError> {
    let (key, data) = (
        (batch, [data.version.clone(), data.reading.clone()]),
        data.clone(),
    );
    let tried = lock(&node.state::<TriedLayer>().0).clone();
    if let Some((_, base)) = tried.filter(|(own, _)| *own == key) {
        return Ok(base);
    }
    if campaign.round.statistics.extra.structure().is_some() {
        super::check_corpus(&campaign.round, &data)?;
    }
    let id = campaign
        .base()
        .ok_or_else(|| invalid("the campaign has no base release"))?;
    let (release, handle) = (node.runners.release(id)?, node.clone());
    let is_layer = campaign.method.last_layer().is_some();
    let read = move || {
        let file = |path: &str| handle.runners.file_of(&release, path);
        Base::of(&campaign, &release, &file, (&handle.store, &data))
    };
    let base = Arc::new(blocking(read).await?);
    *lock(&node.state::<TriedLayer>().0) = is_layer.then(|| (key, Arc::clone(&base)));
    Ok(base)
}

/// The admission of a step in a population. Before its charge, it is the one that is held.
pub(super) fn admission(
    node: &NodeHandle,
    batch: BatchId,
    data: &Dataset,
    sample: Sample,
) -> Result<Option<u32>, CommandError> {
    let own = contributor::kept(&node.store, batch).map_err(storage)?;
    Ok(own
        .and_then(|own| own.admission)
        .or(sample::held(&node.store, data, sample)?))
}

/// Whether the step that computed a cache, if any did, has sent its report. Until then the cache exists or not depending on how
/// long the records took. If that showed in a later step's schedule, an author could measure it by aborting rounds, at no charge.
pub(super) fn was_reported(node: &NodeHandle, step: Option<BatchId>) -> Result<bool, CommandError> {
    let Some(batch) = step else { return Ok(true) };
    let contribution = contributor::kept(&node.store, batch).map_err(storage)?;
    Ok(contribution.is_some_and(|own| own.schedule.leaves_at_ms > 0 && !own.schedule.held_back))
}

/// The head of a release whose artifacts are here.
async fn head_of(node: &NodeHandle, id: RecordId) -> Result<Head, CommandError> {
    let release = node.runners.release(id)?;
    let path = node.runners.file_of(&release, HEAD_FILE);
    blocking(move || features::read_head(&release, path)).await
}
