//! The ports of a round of training: the release answers with a gradient for each record, and their clipped sum is the report.
//!
//! A campaign has many rounds over the same records. Between them the process is kept whose forks answer, and so are the records as
//! the model takes them, where they are not too many.

use std::collections::BTreeMap;
use std::fs::File;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use fieldmark_fl::gradient::GradientSum;
use fieldmark_fl::training::Training;
use fieldmark_node_core::campaigns::Lesson;
use fieldmark_node_core::compute::gradient_shape;
use fieldmark_node_core::datasets::Pinned;
use fieldmark_node_core::io::{CommandError, Dataset};
use fieldmark_node_data::{DataKind, Source, View};
use fieldmark_package::Weights;
use fieldmark_pipeline::Reading;
use fieldmark_prediction::DatasetSchema;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::task::Statistics;
use fieldmark_tensors::Tensor;
use tokio::sync::Mutex as AsyncMutex;

use super::declared::{self, Declared};
use super::pace::{self, Images, Largest};
use super::{file, file_within, joined};
use crate::handle::NodeHandle;
use crate::learner::{Exercise, Learner, Trained, weights};

/// How long a process waits for the next round of its campaign.
const KEPT: Duration = Duration::from_secs(300);
/// Bytes of records that are kept between rounds; where there may be more, all are read again.
const KEPT_BYTES: usize = 256 << 20;
/// One of so many records never trains.
const PARTS: u64 = 5;
/// What they are chosen by. It never changes, so that copies of a record and later campaigns agree.
const CHOICE: &str = "fieldmark/v1/records that never train";
/// The slice that a record is known by, where it has one: the others are made of it.
const CLEAN: &str = "clean";

/// Whether a record is kept for comparisons. That follows from its content alone.
pub(crate) fn never_trains(source: &Source) -> bool {
    let mut hasher = blake3::Hasher::new_derive_key(CHOICE);
    match source.views.get(CLEAN).or_else(|| source.views.values().next()) {
        Some(View::Numbers(numbers)) => {
            for number in numbers {
                #[expect(clippy::cast_possible_truncation, reason = "copies are often rounded")]
                hasher.update(&(*number as f32).to_le_bytes());
            }
        }
        // An image that was not decoded in time has no gradient, so it may count in neither part.
        Some(View::Picture(picture)) if picture.is_empty() => return false,
        Some(View::Picture(picture)) => {
            hasher.update(&picture.bytes);
        }
        Some(View::Text(text)) => {
            hasher.update(text.as_bytes());
        }
        None => {}
    }
    let mut first = [0; 8];
    hasher.finalize_xof().fill(&mut first);
    u64::from_le_bytes(first) % PARTS == 0
}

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
    exercises: AsyncMutex<Option<Arc<Vec<Exercise>>>>,
    used: Mutex<Instant>,
}

impl Learners {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<RecordId, Arc<Kept>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The process for a campaign, for a while.
    fn get(&self, campaign: &RecordId, version: &str) -> Option<Arc<Kept>> {
        let kept = self.lock().get(campaign).cloned();
        let kept = kept.filter(|kept| kept.version == version)?;
        *kept.used.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now();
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
                idle = kept.used.lock().unwrap_or_else(PoisonError::into_inner).elapsed();
            }
            learners.lock().remove(&campaign);
        });
        kept
    }
}

/// The `Trial` port for a round: the release takes a backward pass on its public sample. Answers with the milliseconds that a
/// report takes at most.
pub(crate) async fn prepare(
    node: &NodeHandle,
    dataset: &Pinned,
    statistics: &Statistics,
    lesson: &Lesson,
) -> Result<u64, CommandError> {
    let data = joined(node, dataset)?;
    let kept = kept(node, &data, statistics, lesson).await?;
    let is_read = kept.exercises.lock().await.is_some();
    let kind = DataKind::named(&data.kind).unwrap_or(DataKind::Table);
    let read = (!is_read).then_some((kind, kept.images.as_ref()));
    let views = u32::try_from(statistics.slices.len()).unwrap_or(u32::MAX);
    let resizing = kept
        .images
        .as_ref()
        .filter(|_| !is_read)
        .map(|_| pace::ARRAY_IMAGE * views);
    Ok(pace::report(
        read,
        statistics,
        &[kept.record, resizing.unwrap_or_default()],
    ))
}

/// The `Learn` port: the sum of the clipped gradients of all records that train.
///
/// # Errors
/// What no record can cause: the dataset's file has changed, the process has ended or does not start.
pub(crate) async fn learn(
    node: &NodeHandle,
    dataset: &Pinned,
    statistics: &Statistics,
    lesson: &Lesson,
) -> Result<Vec<u64>, CommandError> {
    let learnt = gradients(node, dataset, statistics, lesson).await;
    if learnt.is_err() {
        node.learners.drop(&lesson.campaign);
    }
    learnt
}

async fn gradients(
    node: &NodeHandle,
    dataset: &Pinned,
    statistics: &Statistics,
    lesson: &Lesson,
) -> Result<Vec<u64>, CommandError> {
    let data = joined(node, dataset)?;
    let kept = kept(node, &data, statistics, lesson).await?;
    let shape = gradient_shape(lesson.length, lesson.norm_max).ok_or_else(|| {
        CommandError::new(
            "invalid",
            "the gradient's length or norm is outside the range that a report \
            supports",
        )
    })?;
    let mut training = Training::new(lesson.recipe, &kept.base);
    for released in &lesson.released {
        training.step(released);
    }
    let (weights, mut sum) = (weights(&training.weights()), GradientSum::new(shape));
    let most = usize::try_from(statistics.records_max).unwrap_or(usize::MAX);
    let clip = lesson.recipe.clip;
    let mut before = kept.exercises.lock().await;
    if let Some(exercises) = before.as_ref() {
        for exercise in exercises.iter() {
            add(&kept.learner, (&weights, exercise), clip, &mut sum).await?;
        }
    } else {
        let file = file_within(
            node,
            &data,
            kept.images.as_ref().map(|images| images.limits.clone()),
        )
        .await?;
        let (mut reading, mut read) = (Reading::in_turn(file, &node.home.dataset_secret), Vec::new());
        let mut records = 0;
        while let Some(chunk) = reading.next().await {
            for source in chunk.iter().filter(|source| !never_trains(source)) {
                // More than the task counts were not declared.
                if records >= most {
                    break;
                }
                records += 1;
                if let Some(exercise) = kept.learner.exercise(source, &statistics.slices) {
                    add(&kept.learner, (&weights, &exercise), clip, &mut sum).await?;
                    if kept.keeps {
                        read.push(exercise);
                    }
                }
            }
        }
        reading.finish().await?;
        *before = kept.keeps.then(|| Arc::new(read));
    }
    Ok(sum.report().into_iter().map(i64::cast_unsigned).collect())
}

/// Adds the gradient of a record, if it has one.
async fn add(
    learner: &Learner,
    (weights, exercise): (&Tensor, &Exercise),
    clip: f64,
    sum: &mut GradientSum,
) -> Result<(), CommandError> {
    if let Some(gradient) = learner.gradient(weights, exercise).await? {
        sum.add(&gradient, clip);
    }
    Ok(())
}

/// The campaign's process, started and tried on the public sample if it is not there.
async fn kept(
    node: &NodeHandle,
    data: &Dataset,
    statistics: &Statistics,
    lesson: &Lesson,
) -> Result<Arc<Kept>, CommandError> {
    if let Some(kept) = node.learners.get(&lesson.campaign, &data.version) {
        return Ok(kept);
    }
    let release = node.runners.release(lesson.base)?;
    let Declared { schema, images, .. } = Declared::of(data);
    let given = match schema {
        Some(given) => given,
        None => declared::without_sizes(DatasetSchema::of(&file(node, data).await?), data),
    };
    let images = match images {
        Some(options) => Some(Images::timed(options, None, Duration::ZERO).await?),
        None => None,
    };
    let base = base(node, lesson)?;
    let spec = Box::pin(node.runners.spec(lesson.base)).await?;
    let signature = node.runners.signature(lesson.base)?;
    let (sample, views) = (node.runners.sample(&release)?, statistics.slices.len());
    let generated = Largest::default().generated(&spec, &signature, &sample);
    let (sample, calls) = pace::with_views(signature.is_by_record(), generated.unwrap_or(sample), views);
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
    let record = learner.runner().status().record_time.unwrap_or_default();
    let most = usize::try_from(calls.saturating_mul(statistics.records_max)).unwrap_or(usize::MAX);
    let kept = Kept {
        learner,
        base,
        images,
        record: record * calls,
        keeps: bytes.saturating_mul(most) <= KEPT_BYTES,
        version: data.version.clone(),
        exercises: AsyncMutex::default(),
        used: Mutex::new(Instant::now()),
    };
    Ok(node.learners.keep(lesson.campaign, kept))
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
        let mut file = File::open(path.ok_or_else(missing)?).map_err(super::storage)?;
        let places = Weights::find(&mut file, &lesson.parameters);
        let values = places.and_then(|places| places.read(&mut file));
        values.map_err(|error| CommandError::new("invalid", error.to_string()))
    };
    let values: Vec<f32> = read()?;
    if u32::try_from(values.len()) != Ok(lesson.length) {
        let message = format!(
            "the campaign trains {} parameters, but the release has {} under these names",
            lesson.length,
            values.len()
        );
        return Err(CommandError::new("invalid", message));
    }
    Ok(values)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use fieldmark_node_data::Target;

    use super::*;

    fn record(views: &[(&str, f64)]) -> Source {
        let view = |(slice, value): &(&str, f64)| ((*slice).to_owned().into(), View::Numbers(vec![*value]));
        Source {
            record_id: "r".to_owned(),
            target: Target::Class("yes".to_owned()),
            group: None,
            attributes: BTreeMap::new(),
            views: views.iter().map(view).collect(),
        }
    }

    #[test]
    fn a_fifth_of_all_records_never_trains_whatever_else_is_made_of_them() {
        let kept = |value: f64| never_trains(&record(&[("clean", value)]));
        let held_out = (0..5_000).filter(|value| kept(f64::from(*value))).count();
        assert!((900..1_100).contains(&held_out), "{held_out}");
        for value in (0..50).map(f64::from) {
            let darker = record(&[("bright", value * 2.0), ("clean", value), ("dark", value / 2.0)]);
            assert_eq!(never_trains(&darker), kept(value));
        }
    }
}
