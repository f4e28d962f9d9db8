//! The part of a label check that reads records: counting persons, and scoring a sample as isolated mode does.
//!
//! It runs in an exclusive turn, for a time that follows from the declaration and a trial on generated records.

use std::sync::Arc;
use std::time::Duration;

use fieldmark_api::challenges::Mode;
use fieldmark_fl::label_check::{ChanceTest, Predictions, SAMPLE_MAX, Sampled, Tally};
use fieldmark_node_core::io::CommandError;
use fieldmark_node_core::series::contributor::Sample;
use fieldmark_node_data::{DataKind, DatasetFile};
use fieldmark_prediction::DatasetSchema;
use fieldmark_protocol::task::{Extra, FIELD_SLICE, Statistics, Task};
use tokio::time::Instant;

use super::labels::{self, Labels};
use crate::datasets::sample::Drawing;
use crate::datasets::{timing, without_sizes};
use crate::private_eval::as_requests::Requests;
use crate::private_eval::declared::Declared;
use crate::private_eval::plan::Prepared;
use crate::private_eval::private::{Chunks, fitted, judge_all, truncate};
use crate::private_eval::{conformance, pace, trial};
use crate::services::handle::NodeHandle;
use crate::services::turns;
use crate::support::blocking;

/// The most time that the models are allowed for a sample of rows, and of texts.
const TABLE_TIME: Duration = Duration::from_secs(8);
const TEXT_TIME: Duration = Duration::from_secs(40);
/// Outside campaigns, they get at most one in so many parts of the window.
const WINDOW_PARTS: u32 = 10;
/// Texts are cut to so many bytes.
const TEXT_BYTES_MAX: u32 = 512;
/// The window of the trial's task, which gives fast models 3 s in all.
const TRIAL_WINDOW_MS: u64 = 30_000;

/// The tests that run.
#[derive(Debug)]
pub(in crate::private_eval) struct Tests {
    pub(in crate::private_eval) labels: Arc<Labels>,
    pub(in crate::private_eval) file: DatasetFile,
    pub(in crate::private_eval) sigma_squared: u64,
    /// The counts of the labels, unless the records have to be read for them.
    pub(in crate::private_eval) counted: Option<Tally>,
    /// The largest number of classes, or the reason why no model runs.
    pub(in crate::private_eval) classes: Result<u32, String>,
}

/// The result of [`Tests::measure`].
#[derive(Debug)]
pub(in crate::private_eval) struct Measured {
    pub(in crate::private_eval) tally: Tally,
    /// Why the tally has no sample.
    pub(in crate::private_eval) skipped: Option<String>,
}

/// The models of a test against chance, after their trial.
struct Scorer {
    task: Task,
    prepared: Prepared,
    test: ChanceTest,
    planned: Duration,
}

impl Tests {
    /// Completes the tally.
    ///
    /// # Errors
    /// The dataset's persons cannot be read.
    pub(in crate::private_eval) async fn measure(
        self,
        node: &NodeHandle,
        mode: Mode,
    ) -> Result<Measured, CommandError> {
        let declaration = self.labels.data.declaration();
        let size = u32::try_from(declaration.units_max).map_or(SAMPLE_MAX, |units| units.min(SAMPLE_MAX));
        let test = self.classes.clone().map(|classes| ChanceTest { size, classes });
        let test = test.and_then(|test| with_power(test, self.sigma_squared, "the dataset is too small"));
        if let (Some(tally), Err(reason)) = (&self.counted, &test) {
            return Ok(Measured {
                tally: tally.clone(),
                skipped: Some(reason.clone()),
            });
        }
        let turn = turns::Check::begin(node).await;
        let scorer = match test {
            Ok(test) => Box::pin(Scorer::prepare(node, &self.labels, test, self.sigma_squared)).await,
            Err(reason) => Err(reason),
        };
        let size = scorer.as_ref().ok().map(|scorer| scorer.test.size);
        let needs_roster = self.counted.is_none() || size.is_some_and(|size| declaration.exceeds(size));
        let drawing =
            pace::drawing_for_check(&declaration, self.labels.compared_classes()) * u32::from(needs_roster);
        let planned = drawing + scorer.as_ref().map_or(Duration::ZERO, |scorer| scorer.planned);
        let started = Instant::now();
        let measured = Box::pin(self.read(node, &scorer, needs_roster)).await;
        // A model that kept computing could signal what it has seen, by delaying the report that follows.
        if let Ok(scorer) = &scorer {
            for timed in &scorer.prepared.models {
                timed.model.kill().await;
            }
        }
        match mode {
            _ if planned.is_zero() => {}
            Mode::Isolated => timing::pad(started, planned).await,
            Mode::Trusted => turn.release(node, started, planned),
        }
        measured
    }

    /// All the work whose time depends on the records.
    async fn read(
        self,
        node: &NodeHandle,
        scorer: &Result<Scorer, String>,
        needs_roster: bool,
    ) -> Result<Measured, CommandError> {
        let labels = Arc::clone(&self.labels);
        let size = scorer.as_ref().map_or(0, |scorer| scorer.test.size);
        let owner = node.clone();
        let (mut tally, file) = match needs_roster {
            true => blocking(move || self.draw(&owner, size)).await?,
            false => (self.counted.unwrap_or_default(), self.file),
        };
        let sample = match scorer {
            Ok(scorer) => Box::pin(scorer.score(node, &labels, file))
                .await
                .map_err(|error| error.message),
            Err(reason) => Err(reason.clone()),
        };
        let skipped = sample.as_ref().err().cloned();
        tally.sample = sample.ok();
        Ok(Measured { tally, skipped })
    }

    /// Counts the labels if that is still to do, and restricts the file to the units with the smallest draws. It blocks.
    fn draw(self, node: &NodeHandle, size: u32) -> Result<(Tally, DatasetFile), CommandError> {
        let roster = self.labels.roster(&self.file, &node.home.dataset_secret)?;
        let tally = self.counted.map_or_else(|| labels::tally(&roster), Ok)?;
        let drawing = Drawing::ungated(Sample {
            scope: self.labels.series,
            size,
            is_campaign: false,
        });
        let (records, _) = drawing.draw(&node.store, &roster, 1)?;
        Ok((tally, self.file.restricted_to(records)))
    }
}

impl Scorer {
    /// Times the models, and shrinks the sample to fit. The error is the reason why they are not run.
    async fn prepare(
        node: &NodeHandle,
        labels: &Labels,
        largest: ChanceTest,
        sigma_squared: u64,
    ) -> Result<Self, String> {
        let task = sample_task(&labels.task, largest.size);
        let declared = Declared::of(&labels.data);
        // Without its type erased, the future nests deeper than the compiler's recursion limit.
        let tried: futures::future::BoxFuture<'_, _> = Box::pin(trial::prepare(node, &task, Some(&declared)));
        let prepared = tried.await.map_err(|error| error.message)?;
        let record: Duration = prepared.models.iter().map(|timed| timed.allowance.largest).sum();
        let fitting = time_max(labels).as_nanos() / record.as_nanos().max(1);
        let size = u32::try_from(fitting).map_or(largest.size, |size| size.min(largest.size));
        let test = with_power(
            ChanceTest { size, ..largest },
            sigma_squared,
            "the models are too slow",
        )?;
        let saved = record.saturating_mul(largest.size - size);
        Ok(Self {
            planned: Duration::from_millis(prepared.plan.worst_ms).saturating_sub(saved),
            task,
            prepared,
            test,
        })
    }

    /// Scores one view of each usable record. A failure on a record removes only that record's prediction.
    ///
    /// # Errors
    /// What no record can cause: the file has changed, or a runner has ended.
    async fn score(
        &self,
        node: &NodeHandle,
        labels: &Labels,
        file: DatasetFile,
    ) -> Result<Sampled, CommandError> {
        let schema = without_sizes(DatasetSchema::of(&file), &labels.data);
        let question = conformance::question(&self.task).reading(&labels.options);
        let models = fitted(
            node,
            (&self.task, &self.prepared),
            (&labels.data.name, &schema),
            &question,
        )?;
        let columns = Vec::from_iter(
            models
                .iter()
                .flat_map(|model| model.fit.inputs.preparation.columns()),
        );
        let requests = Requests {
            question: labels.question(),
            reading: &labels.options,
            classes: &[],
        };
        let mut counts = vec![Predictions::default(); models.len()];
        let mut chunks = Chunks::new(node, file, &self.prepared);
        chunks
            .reading
            .keep_spellings(models.iter().map(|model| &model.fit));
        while let Some(chunk) = chunks.next().await {
            let mut sources = Vec::with_capacity(chunk.len());
            for mut source in chunk {
                if labels.usability(&requests.question, &source.target) == Some(true) {
                    requests.keep_one_view(&mut source);
                    truncate(&mut source, &columns, self.task.statistics.extra.text_bytes_max);
                    sources.push(Arc::new(source));
                }
            }
            if sources.is_empty() {
                continue;
            }
            for views in judge_all(&models, &self.prepared, &sources, &question).await? {
                for (model, view) in counts.iter_mut().zip(views) {
                    let view = view.filter(|view| !view.failed && !view.is_unmatched);
                    model.count += u64::from(view.is_some());
                    model.correct += u64::from(view.is_some_and(|view| view.correct));
                }
            }
        }
        chunks.reading.finish().await?;
        Ok(Sampled {
            test: self.test,
            models: counts,
        })
    }
}

fn with_power(test: ChanceTest, sigma_squared: u64, reason: &str) -> Result<ChanceTest, String> {
    match test.has_power(sigma_squared) {
        true => Ok(test),
        false => Err(reason.to_owned()),
    }
}

/// The most time that the models are allowed for the whole sample.
fn time_max(labels: &Labels) -> Duration {
    let time = match DataKind::named(&labels.data.kind) {
        Some(DataKind::Texts) => TEXT_TIME,
        _ => TABLE_TIME,
    };
    let window = Duration::from_millis(labels.task.closes_at_ms.saturating_sub(labels.task.opens_at_ms));
    match labels.campaign {
        Some(_) => time,
        None => time.min(window / WINDOW_PARTS),
    }
}

/// A challenge that measures only the accuracy of a task's models, on one view of so many records.
fn sample_task(task: &Task, size: u32) -> Task {
    let extra = &task.statistics.extra;
    Task {
        statistics: Statistics {
            releases: task.statistics.releases.clone(),
            slices: vec![FIELD_SLICE.to_owned()],
            records_max: size,
            paired: false,
            calibration: false,
            extra: Extra {
                classes: extra.classes.clone(),
                positive: extra.positive,
                contract: extra.contract.clone(),
                text_bytes_max: match extra.text_bytes_max {
                    0 => TEXT_BYTES_MAX,
                    stated => stated.min(TEXT_BYTES_MAX),
                },
                ..Extra::default()
            },
        },
        opens_at_ms: 0,
        closes_at_ms: TRIAL_WINDOW_MS,
        recurrence: None,
        training: None,
        ..task.clone()
    }
}
