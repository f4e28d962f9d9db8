//! The ports of a TorchScript campaign: the release returns a gradient for each record, and their clipped sum is the report.
//!
//! A campaign has many rounds over the same records. Between them the process is kept whose forks answer, and so are the records as
//! the model takes them, where they are not too many.

use std::collections::BTreeMap;
use std::fs::File;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use fieldmark_fl::gradient::{GradientSum, Mean};
use fieldmark_fl::training::Training;
use fieldmark_node_core::io::{CommandError, Dataset};
use fieldmark_node_core::privacy::datasets::Pinned;
use fieldmark_node_core::series::campaigns::Lesson;
use fieldmark_node_core::series::contributor::{self, Sample};
use fieldmark_node_data::{DataKind, PERSON_RECORDS_MAX};
use fieldmark_package::Weights;
use fieldmark_pipeline::Reading;
use fieldmark_prediction::{DatasetSchema, LabelRules};
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::task::Statistics;
use fieldmark_protocol::{PersonId, RecordId};
use fieldmark_tensors::Tensor;
use tokio::sync::Mutex as AsyncMutex;

use super::declared::Declared;
use super::media::Images;
use super::pace;
use super::{file, file_within, joined, never_trains, storage, task_of};
use crate::datasets::sample;
use crate::inference::largest::{Largest, with_views};
use crate::services::handle::NodeHandle;
use crate::services::persons;
use crate::support::{invalid, lock};
use crate::training::learner::{Exercise, Learner, Trained, weights};

/// How long a process waits for the next round of its campaign.
const KEPT: Duration = Duration::from_secs(300);
/// Bytes of records that are kept between rounds; where there may be more, all are read again.
const KEPT_BYTES: usize = 256 << 20;
/// The time planned for receiving, clipping and adding up one entry of a gradient.
const PER_PARAMETER: Duration = Duration::from_nanos(100);

/// Processes that answer with gradients, by campaign.
#[derive(Debug, Clone, Default)]
pub(crate) struct Learners(Arc<Mutex<BTreeMap<RecordId, Arc<Kept>>>>);

/// A process and what it needs for the next round.
#[derive(Debug)]
struct Kept {
    learner: Learner,
    /// The trained parameters as the release has them.
    base: Vec<f32>,
    /// How long one record takes at most.
    record: Duration,
    /// How encoded images are decoded.
    images: Option<Images>,
    /// The dataset's version.
    version: String,
    /// Whether its records are kept once they were read. That follows from what is public: how long a round takes is planned
    /// by it.
    keeps: bool,
    exercises: AsyncMutex<Option<Exercises>>,
    used: Mutex<Instant>,
}

/// The records that train, each with its person.
#[derive(Debug)]
struct Exercises {
    /// The admission whose persons they were drawn from.
    admission: Option<u32>,
    all: Vec<(Option<PersonId>, Exercise)>,
}

/// The sum of a round: a clipped gradient for each record, or the clipped mean for each person.
struct Gradients<'a> {
    learner: &'a Learner,
    weights: Tensor,
    clip: f64,
    sum: GradientSum,
    means: BTreeMap<PersonId, Mean>,
}

impl Gradients<'_> {
    /// Adds the gradient of a record, if it has one.
    async fn add(&mut self, (person, exercise): &(Option<PersonId>, Exercise)) -> Result<(), CommandError> {
        match (self.learner.gradient(&self.weights, exercise).await?, person) {
            (Some(gradient), Some(person)) => self.means.entry(*person).or_default().add(&gradient),
            (Some(gradient), None) => self.sum.add(&gradient, self.clip),
            (None, _) => {}
        }
        Ok(())
    }

    fn report(mut self) -> Vec<u64> {
        self.means
            .into_values()
            .for_each(|mean| self.sum.add(&mean.finish(), self.clip));
        self.sum.report().into_iter().map(i64::cast_unsigned).collect()
    }
}

/// Most records of one person that train.
fn records_each(data: &Dataset) -> u32 {
    data.persons
        .map_or(1, |_| u32::try_from(PERSON_RECORDS_MAX).unwrap_or(1))
}

impl Learners {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<RecordId, Arc<Kept>>> {
        lock(&self.0)
    }

    /// The process for a campaign, for a while.
    fn get(&self, campaign: &RecordId, version: &str) -> Option<Arc<Kept>> {
        let kept = self.lock().get(campaign).cloned();
        let kept = kept.filter(|kept| kept.version == version)?;
        *lock(&kept.used) = Instant::now();
        Some(kept)
    }

    /// Has the next round begin with another process.
    fn drop(&self, campaign: &RecordId) {
        self.lock().remove(campaign);
    }

    fn keep(&self, campaign: RecordId, kept: Kept) -> Arc<Kept> {
        let kept = Arc::new(kept);
        self.lock().insert(campaign, Arc::clone(&kept));
        let (learners, watched) = (self.clone(), Arc::downgrade(&kept));
        tokio::spawn(async move {
            let mut idle = Duration::ZERO;
            while idle < KEPT {
                tokio::time::sleep(KEPT - idle).await;
                let Some(kept) = watched.upgrade() else { return };
                idle = lock(&kept.used).elapsed();
            }
            learners.lock().remove(&campaign);
        });
        kept
    }
}

/// The `Trial` port for a round: the release takes a backward pass on its public sample. Answers with the milliseconds that a
/// report takes at most.
pub(super) async fn prepare(
    node: &NodeHandle,
    dataset: &Pinned,
    statistics: &Statistics,
    lesson: &Lesson,
) -> Result<u64, CommandError> {
    let data = joined(node, dataset)?;
    let kept = kept(node, &data, statistics, lesson).await?;
    let (scope, size) = (lesson.campaign, statistics.records_max);
    let admission = sample::held(&node.store, &data, Sample::of_campaign(scope, size))?;
    let is_read = kept
        .exercises
        .lock()
        .await
        .as_ref()
        .is_some_and(|read| read.admission == admission);
    let kind = DataKind::named(&data.kind).unwrap_or(DataKind::Table);
    let views = u32::try_from(statistics.slices.len()).unwrap_or(u32::MAX);
    let images = kept.images.as_ref().filter(|_| !is_read);
    let decoding = images.map_or(Duration::ZERO, |images| {
        images.record_max(views) + pace::ARRAY_IMAGE * views
    });
    let reading = if is_read {
        0
    } else {
        pace::reading(kind, images.is_some(), statistics)
    };
    let work_ms = pace::millis((kept.record + decoding).saturating_mul(statistics.scored_max()))
        .saturating_add(reading);
    let drawing = if is_read {
        0
    } else {
        pace::drawing(&data.declaration(), size)
    };
    Ok(work_ms
        .saturating_mul(records_each(&data).into())
        .saturating_add(drawing))
}

/// The `Learn` port: the sum of the clipped gradients of all records that train.
///
/// # Errors
/// What no record can cause: the dataset's file has changed, the process has ended or does not start.
pub(super) async fn learn(
    node: &NodeHandle,
    (batch, dataset): (BatchId, &Pinned),
    statistics: &Statistics,
    lesson: &Lesson,
) -> Result<Vec<u64>, CommandError> {
    let round = UnfinishedRound {
        node,
        campaign: lesson.campaign,
    };
    let learnt = gradients(node, (batch, dataset), statistics, lesson).await?;
    std::mem::forget(round);
    Ok(learnt)
}

/// Kills a campaign's process if its round fails or is cancelled, so that no record runs on beside the next task.
struct UnfinishedRound<'a> {
    node: &'a NodeHandle,
    campaign: RecordId,
}

impl Drop for UnfinishedRound<'_> {
    fn drop(&mut self) {
        self.node.state::<Learners>().drop(&self.campaign);
    }
}

async fn gradients(
    node: &NodeHandle,
    (batch, dataset): (BatchId, &Pinned),
    statistics: &Statistics,
    lesson: &Lesson,
) -> Result<Vec<u64>, CommandError> {
    let data = joined(node, dataset)?;
    let kept = kept(node, &data, statistics, lesson).await?;
    let shape = lesson.shape().ok_or_else(|| {
        invalid(
            "the gradient's length or norm is outside the range that a report \
            supports",
        )
    })?;
    let mut training = Training::new(lesson.recipe, &kept.base);
    for released in &lesson.released {
        training.step(released);
    }
    let mut gradients = Gradients {
        learner: &kept.learner,
        weights: weights(&training.weights()),
        clip: lesson.recipe.clip,
        sum: GradientSum::new(shape),
        means: BTreeMap::new(),
    };
    let admission = contributor::kept(&node.store, batch)
        .map_err(storage)?
        .and_then(|own| own.admission);
    let mut before = kept.exercises.lock().await;
    if let Some(Exercises { all, .. }) = before.as_ref().filter(|read| read.admission == admission) {
        let watched = node
            .evaluations
            .begin(Some(batch.task.to_string()), all.len() as u64);
        for exercise in all {
            gradients.add(exercise).await?;
            watched.advance(1);
        }
    } else {
        let all = read(node, (batch, &data), statistics, (&kept, &mut gradients)).await?;
        *before = kept.keeps.then_some(Exercises { admission, all });
    }
    Ok(gradients.report())
}

/// Reads the records that train and adds their gradients. Returns them if they are kept.
async fn read(
    node: &NodeHandle,
    (batch, data): (BatchId, &Dataset),
    statistics: &Statistics,
    (kept, gradients): (&Kept, &mut Gradients<'_>),
) -> Result<Vec<(Option<PersonId>, Exercise)>, CommandError> {
    let file = file_within(
        node,
        data,
        kept.images.as_ref().map(|images| images.limits.clone()),
    )
    .await?;
    let each = records_each(data) as usize;
    let file = persons::restrict(node, (batch, &task_of(node, batch)?), (data, file), each).await?;
    let watched = node
        .evaluations
        .begin(Some(batch.task.to_string()), file.summary().records);
    let options = file.reading().clone();
    let rules = LabelRules::of(&options);
    let (mut reading, mut read) = (Reading::in_turn(file, &node.home.dataset_secret), Vec::new());
    while let Some(chunk) = reading.next().await {
        for source in &chunk {
            watched.advance(1);
            if !never_trains(source)
                && source
                    .target
                    .value()
                    .is_none_or(|value| statistics.extra.admits_value(value))
                && let Some(exercise) = kept.learner.exercise(source, &statistics.slices, rules)
            {
                let exercise = (source.person, exercise);
                gradients.add(&exercise).await?;
                read.extend(kept.keeps.then_some(exercise));
            }
        }
    }
    reading.finish().await?;
    Ok(read)
}

/// The campaign's process, started and tried on the public sample if it is not there.
async fn kept(
    node: &NodeHandle,
    data: &Dataset,
    statistics: &Statistics,
    lesson: &Lesson,
) -> Result<Arc<Kept>, CommandError> {
    // The same file has other labels once it is added with another mapping, and other drawn records with another bound.
    let version = format!(
        "{} {} {:?} {:?}",
        data.version, data.reading, data.stated_max, data.label_map
    );
    if let Some(kept) = node.state::<Learners>().get(&lesson.campaign, &version) {
        return Ok(kept);
    }
    let release = node.runners.release(lesson.base)?;
    let Declared { schema, images, .. } = Declared::of(data);
    let given = match schema {
        Some(given) => given,
        None => super::without_sizes(DatasetSchema::of(&file(node, data).await?), data),
    };
    let images = match images {
        Some(options) => Some(Images::timed(options, None, Duration::ZERO).await?),
        None => None,
    };
    let base = base(node, lesson)?;
    let spec = Box::pin(node.runners.spec(lesson.base)).await?;
    let signature = node.runners.signature(lesson.base)?.under(&statistics.extra);
    let (sample, views) = (node.runners.sample(&release)?, statistics.slices.len());
    let generated = Largest::default().generated(&spec, &signature, &sample);
    let (sample, calls) = with_views(signature.is_by_record(), generated.unwrap_or(sample), views);
    let bytes: usize = sample.iter().map(|input| input.elements.bytes()).sum();
    let trained = Trained {
        parameters: &lesson.parameters,
        loss: lesson.loss,
    };
    // A label that the model does not know gives its record no gradient.
    let of = (&given, &[][..]);
    let learner = Learner::private(
        node.runners.config(),
        spec,
        &signature,
        of,
        trained,
        (sample, &base),
    )
    .await?;
    let record = learner
        .runner()
        .status()
        .record_time
        .unwrap_or_default()
        .highest();
    let most = usize::try_from(
        calls
            .saturating_mul(statistics.records_max)
            .saturating_mul(records_each(data)),
    )
    .unwrap_or(usize::MAX);
    let kept = Kept {
        learner,
        base,
        images,
        record: (record + PER_PARAMETER * lesson.length) * calls,
        keeps: bytes.saturating_mul(most) <= KEPT_BYTES,
        version,
        exercises: AsyncMutex::default(),
        used: Mutex::new(Instant::now()),
    };
    Ok(node.state::<Learners>().keep(lesson.campaign, kept))
}

/// The trained parameters as the base release has them.
fn base(node: &NodeHandle, lesson: &Lesson) -> Result<Vec<f32>, CommandError> {
    let release = node.runners.release(lesson.base)?;
    let path = node.runners.file_of(&release, &release.entry);
    let missing = || {
        CommandError::new(
            "not-found",
            "the artifacts of the base release are not on this node",
        )
    };
    let read = || {
        let mut file = File::open(path.ok_or_else(missing)?).map_err(storage)?;
        let places = Weights::find(&mut file, &lesson.parameters);
        let values = places.and_then(|places| places.read(&mut file));
        values.map_err(invalid)
    };
    let values: Vec<f32> = read()?;
    if u32::try_from(values.len()) != Ok(lesson.length) {
        let message = format!(
            "the campaign trains {} parameters, but the release has {} under these names",
            lesson.length,
            values.len()
        );
        return Err(invalid(message));
    }
    Ok(values)
}
