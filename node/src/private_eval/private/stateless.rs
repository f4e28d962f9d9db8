//! Isolated mode for stateless graphs: a chunk of records shares processes. Each view runs alone, or in [batches](super::batches).
//!
//! No time limit cuts a record short here. The allowance is the measured CPU time of this very code, with a margin, plus a static
//! bound on all that depends on a record's values.

use std::hint::black_box;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use fieldmark_node_core::io::CommandError;
use fieldmark_node_data::{DataKind, Source, Target, View};
use fieldmark_package::VectorModel;
use fieldmark_pipeline::Fit;
use fieldmark_prediction::{DatasetSchema, Decoder, Prediction, Record, Signature};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::task::{Task, TaskKind};
use fieldmark_serving::Model;
use fieldmark_supervisor::STATELESS_STRING_BYTES_MAX;
use fieldmark_tensors::size_class::BySize;
use fieldmark_tensors::{Datatype, Elements, Tensor};

use super::batches::{self, Batches, PLANNED_ROWS, TAIL_BATCHES};
use super::{Alone, Predicted, outcome, truncate};
use crate::inference::largest::Largest;
use crate::inference::runners::stateless::StatelessModel;
use crate::private_eval::contained::contained;
use crate::private_eval::declared::Declared;
use crate::private_eval::judge::Question;
use crate::private_eval::pace;
use crate::private_eval::plan::{BATCHED_CHUNK, CHUNK, Isolation, Timed, input_numbers, view_count};
use crate::private_eval::sums::Sums;
use crate::services::handle::NodeHandle;

/// A small task is timed on a chunk of one in so many of its records, which overestimates its forks.
const TIMED_FRACTION: u32 = 16;
/// A task with fewer records would wait longer for the reserve of batches than it gains from them.
const BATCHED_RECORDS_MIN: u32 = 1 << 15;
/// The trial takes the quickest of up to so many chunks, and starts none after this much CPU time.
const ROUNDS_MAX: usize = 5;
const TIMING: Duration = Duration::from_millis(200);
/// Creating and ending a fork, which its own CPU time leaves out.
const FORK: Duration = Duration::from_millis(1);
/// Nanoseconds for preparing a column if that cannot be measured, and for comparing two names of up to 256 bytes.
const COLUMN_NANOS: u64 = 10_000;
const NAME_NANOS: usize = 30;
/// Making the request for a text, and finding its size.
const REQUEST: Duration = Duration::from_micros(300);
/// Searches through a model's classes for one prediction, besides one for each class of the task.
const SEARCHES: usize = 4;
/// Reading the inputs of a request from the store, and nanoseconds for each number in them.
const STORED_REQUEST: Duration = Duration::from_millis(1);
const STORED_NUMBER_NANOS: u64 = 40;

/// The inputs for one view, which are empty if it is missing or cannot be prepared, and their drift bin.
type Request = (Vec<Tensor>, Option<u16>);

impl Alone {
    /// What [`Self::predict`] returns for each of these records.
    pub(super) async fn predict_each(
        &self,
        batches: Option<&Batches>,
        sources: &[Arc<Source>],
        slices: &[String],
    ) -> Result<Vec<Vec<Predicted>>, CommandError> {
        let mut records = vec![Vec::new(); sources.len()];
        for slice in slices {
            let (mut requests, mut bins) = (Vec::new(), Vec::new());
            for source in sources {
                let made = self
                    .admits(source)
                    .then(|| request(&self.fit, source, slice, slices));
                let (inputs, bin) = made.flatten().unwrap_or_default();
                requests.push((&source.target, inputs));
                bins.push(bin);
                if self.pixels_max < usize::MAX {
                    // Preprocessing an image takes milliseconds.
                    tokio::task::yield_now().await;
                }
            }
            let positions = batches.map(|_| batches::positions(requests.len())).transpose()?;
            let batched = batches.zip(positions.as_deref());
            let (predicted, _) = predictions((&self.model, batched), &self.fit.decoder, requests).await?;
            for (record, view) in records.iter_mut().zip(predicted.into_iter().zip(bins)) {
                record.push(view);
            }
        }
        Ok(records)
    }
}

/// Prepares one view. Even a panic fails only that view.
fn request(fit: &Fit, source: &Source, slice: &str, slices: &[String]) -> Option<Request> {
    let view = source.views.get(slice)?;
    let first = slices
        .iter()
        .find(|name| source.views.contains_key(name.as_str()))?;
    let prepare = || {
        if first == slice {
            fit.inputs.count_unknown(&[Record {
                view,
                words: &source.attributes,
            }]);
        }
        fit.inputs.alone(source, &[slice])
    };
    let (request, mut bins) = catch_unwind(AssertUnwindSafe(prepare)).ok()??.pop()?;
    Some((request.inputs, bins.pop().flatten()))
}

/// An output whose real numbers are all small and positive.
fn with_finite_values(output: &Tensor) -> Tensor {
    let mut finite = output.clone();
    if matches!(output.datatype, Datatype::Fp32 | Datatype::Fp64) {
        finite.elements = Elements::Dense(vec![0x3c; output.elements.bytes()].into());
    }
    finite
}

/// A label that resembles no class, and is therefore compared with each in every spelling.
fn unknown_label(classes: &[String]) -> String {
    let mut label = "Unknown label".to_owned();
    while classes
        .iter()
        .any(|class| fieldmark_node_data::alike(class, &label))
    {
        label.push('x');
    }
    label
}

/// A stateless model's prediction for each request, which comes with its label, and the runner's CPU time. A model that takes batches
/// comes with a position for each request.
pub(in crate::private_eval) async fn predictions(
    (model, batched): (&Model, Option<(&Batches, &[usize])>),
    decoder: &Decoder,
    requests: Vec<(&Target, Vec<Tensor>)>,
) -> Result<(Vec<Option<Prediction>>, Duration), CommandError> {
    let (targets, inputs): (Vec<_>, Vec<_>) = requests.into_iter().unzip();
    let (outputs, time) = if let Some((batches, positions)) = batched {
        batches.infer(model, &inputs, positions).await?
    } else {
        let result = model.infer_each(inputs).await;
        let result = result.map_err(|failure| CommandError::new("runner", failure.message))?;
        (result.outputs, result.cpu_time)
    };
    let decoded = targets.into_iter().zip(outputs).map(|(target, outputs)| {
        let all = contained(target, || decoder.decode(&outputs?, 1).ok())?;
        all.filter(|all| all.len() == 1)?.pop()
    });
    Ok((decoded.collect(), time))
}

/// The trial of one release as a stateless model.
pub(in crate::private_eval) struct Trial<'a> {
    pub(in crate::private_eval) task: &'a Task,
    pub(in crate::private_eval) signature: &'a Arc<Signature>,
    pub(in crate::private_eval) decoder: &'a Decoder,
    /// Both are absent for a feedback window, and for an estimate without a dataset.
    pub(in crate::private_eval) data: Option<&'a Declared>,
    pub(in crate::private_eval) fit: Option<&'a Fit>,
    pub(in crate::private_eval) largest: &'a Largest,
    pub(in crate::private_eval) room: Duration,
}

impl Trial<'_> {
    /// Loads and times the release. The error is the reason why it needs a process per record.
    pub(in crate::private_eval) async fn run(
        &self,
        node: &NodeHandle,
        id: RecordId,
    ) -> Result<Timed, String> {
        if !matches!(
            self.decoder,
            Decoder::Class(_) | Decoder::Word(_) | Decoder::Value(_)
        ) {
            return Err("it predicts neither one class nor a number".to_owned());
        }
        match self.table(node, id).await {
            Err(_) if !self.takes_columns() => self.neural(node, id, None).await,
            timed => timed,
        }
    }

    async fn table(&self, node: &NodeHandle, id: RecordId) -> Result<Timed, String> {
        self.check()?;
        let records = self.task.statistics.scored_max();
        let may_batch = match self.task.kind() {
            TaskKind::Challenge => records >= BATCHED_RECORDS_MIN,
            TaskKind::Feedback(_) | TaskKind::Campaign(_) => false,
        };
        let mut loaded = Box::pin(node.runners.stateless(id, may_batch)).await?;
        self.decoder
            .decode(&loaded.outputs, 1)
            .map_err(|error| error.to_string())?;
        let lookups = self.lookups(self.decoder.classes().len());
        let Some(checked) = loaded.row_wise.take() else {
            let count = records.div_ceil(TIMED_FRACTION).clamp(1, CHUNK);
            let view = self.allowed(&loaded, None, count).await? / count + lookups;
            return Ok(self.timed(loaded.model, &BySize::uniform(view), Isolation::TableGraph));
        };
        let batches = Batches {
            filler: loaded.sample.clone(),
            checked,
        };
        // Whole batches, so that each record bears its share of one.
        let count = records.div_ceil(TIMED_FRACTION).min(BATCHED_CHUNK) / PLANNED_ROWS * PLANNED_ROWS;
        let view = self
            .allowed(&loaded, Some((&batches, PLANNED_ROWS)), count)
            .await?
            / count
            + lookups;
        let tail = self.allowed(&loaded, Some((&batches, 1)), TAIL_BATCHES).await?;
        let isolation = Isolation::BatchedGraph { tail, batches };
        Ok(self.timed(loaded.model, &BySize::uniform(view), isolation))
    }

    /// As [`Self::run`] for a model of texts or images, or for its `backbone`.
    pub(in crate::private_eval) async fn neural(
        &self,
        node: &NodeHandle,
        id: RecordId,
        backbone: Option<VectorModel>,
    ) -> Result<Timed, String> {
        if self.takes_columns() {
            return Err("it takes neither texts nor images".to_owned());
        }
        let checked = node
            .runners
            .checked(id, backbone, self.largest, self.room)
            .await?;
        // A graph could return NaN for its sample, which is quicker to score.
        let finite = Vec::from_iter(checked.outputs.iter().map(with_finite_values));
        let mut scoring = Duration::MAX;
        for _ in 0..ROUNDS_MAX {
            let of_finite = self.time_scoring(&finite).unwrap_or_default();
            scoring = scoring.min(self.time_scoring(&checked.outputs)?.max(of_finite));
        }
        let searches = self.task.statistics.extra.classes.len() + SEARCHES;
        let own = REQUEST + scoring * pace::STATELESS_MARGIN + self.lookups(searches);
        let view = checked.allowance.map(|time| *time + own);
        let isolation = Isolation::NeuralGraph {
            tail: checked.tail,
            device: checked.device,
            device_note: checked.device_note,
        };
        Ok(self.timed(checked.model, &view, isolation))
    }

    /// The model with its allowance for a record, given that for one `view`.
    fn timed(&self, model: Model, view: &BySize<Duration>, isolation: Isolation) -> Timed {
        let numbers = input_numbers(self.signature).saturating_mul(STORED_NUMBER_NANOS);
        let stored = match self.task.kind() {
            TaskKind::Feedback(_) => STORED_REQUEST + Duration::from_nanos(numbers),
            TaskKind::Challenge | TaskKind::Campaign(_) => Duration::ZERO,
        };
        let record = |view: &Duration| view.saturating_mul(view_count(self.task)) + stored;
        Timed {
            model,
            signature: Arc::clone(self.signature),
            pixels_max: usize::MAX,
            allowance: view.map(|view| pace::with_slack(record(view), &self.task.statistics)),
            limits: None,
            isolation,
        }
    }

    /// Whether it takes numbers or categories from a table.
    fn takes_columns(&self) -> bool {
        self.signature.inputs.iter().any(|input| {
            let is_text = input.datatype == "BYTES" && input.categories.is_empty();
            !is_text && input.picture.is_none() && input.shape.len() <= 2
        })
    }

    /// The node's CPU time for reading and counting these outputs, with both a known and an unknown label.
    fn time_scoring(&self, outputs: &[Tensor]) -> Result<Duration, String> {
        let statistics = &self.task.statistics;
        let question = Question::new(&statistics.slices, &statistics.extra);
        let slice = statistics.slices.first().map_or("", String::as_str);
        let generated = self.generated(slice);
        let classes = question.label_classes(self.decoder.classes());
        let unknown = unknown_label(classes);
        let sums = match self.task.kind() {
            TaskKind::Campaign(_) => None,
            TaskKind::Challenge | TaskKind::Feedback(_) => Sums::new(statistics, &[]).ok(),
        };
        let clock = pace::CpuClock::start();
        let decoded = self
            .decoder
            .decode(outputs, 1)
            .map_err(|error| error.to_string())?;
        let [prediction] =
            <[_; 1]>::try_from(decoded).map_err(|_| "it returns several predictions for one record")?;
        black_box(question.rules().class(black_box(unknown.as_str()), classes));
        let view = outcome(
            &question,
            self.decoder,
            (&generated, slice),
            (Some(prediction), None),
        );
        if let Some(mut sums) = sums {
            sums.add(
                &question,
                &generated,
                &vec![view; statistics.releases.len() * statistics.slices.len()],
            );
        }
        Ok(clock.elapsed())
    }

    fn schema(&self) -> Option<&DatasetSchema> {
        self.data?.schema.as_ref()
    }

    fn check(&self) -> Result<(), &'static str> {
        if self.data.is_some() && self.schema().is_none_or(|schema| schema.kind != DataKind::Table) {
            return Err("the dataset is not a table with declared columns");
        }
        let is_unbatched = self
            .fit
            .is_some_and(|fit| fit.inputs.preparation.batch_size().is_some());
        if is_unbatched
            && self
                .signature
                .inputs
                .iter()
                .any(|input| input.shape.contains(&-1))
        {
            return Err("its inputs have a variable width");
        }
        Ok(())
    }

    /// A bound on this node's searches through the manifest's categories and classes, which a generated record may cut short.
    fn lookups(&self, class_searches: usize) -> Duration {
        let search = |names: &[String]| {
            names
                .iter()
                .map(|name| NAME_NANOS * (1 + name.len() / 256))
                .sum::<usize>()
        };
        let classes = self.decoder.classes();
        let mut nanos = search(classes).saturating_mul(class_searches);
        for input in self
            .signature
            .inputs
            .iter()
            .filter(|input| input.datatype != "BYTES")
        {
            let coded = input
                .columns
                .iter()
                .filter_map(|column| input.categories.get(column));
            nanos = coded
                .map(|names| search(names))
                .fold(nanos, usize::saturating_add);
        }
        Duration::from_nanos(nanos as u64)
    }

    /// The time that is allowed for `count` views, in the node and in the runner. In batches, so many of them share one.
    async fn allowed(
        &self,
        loaded: &StatelessModel,
        batched: Option<(&Batches, u32)>,
        count: u32,
    ) -> Result<Duration, String> {
        let together = batched.map_or(1, |(_, together)| together);
        let positions = Vec::from_iter((0..count).map(|at| (at % together) as usize));
        let batched = batched.map(|(batches, _)| (batches, positions.as_slice()));
        let mut spent = Duration::ZERO;
        let mut quickest = Duration::MAX;
        for _ in 0..ROUNDS_MAX {
            // A draft that is only estimated may have no valid schema yet.
            let sums = Sums::new(&self.task.statistics, &[]).ok();
            let (elsewhere, here) = pace::cpu_timed(self.rehearse((loaded, batched), count, sums)).await;
            let took = here + elsewhere.map_err(|error| error.message)?;
            quickest = quickest.min(took);
            spent += took;
            if spent > TIMING {
                break;
            }
        }
        Ok((quickest + FORK) * pace::STATELESS_MARGIN + loaded.bound * count.div_ceil(together))
    }

    /// Does all the work for so many generated records, and returns the time that was not spent in this process. The model gets
    /// its sample, because it might fail early on anything else.
    async fn rehearse(
        &self,
        (loaded, batched): (&StatelessModel, Option<(&Batches, &[usize])>),
        count: u32,
        sums: Option<Sums>,
    ) -> Result<Duration, CommandError> {
        let statistics = &self.task.statistics;
        let question = Question::new(&statistics.slices, &statistics.extra);
        let slice = statistics.slices.first().map_or("", String::as_str);
        let columns = self
            .fit
            .map(|fit| fit.inputs.preparation.columns())
            .unwrap_or_default();
        let width: u64 = loaded
            .sample
            .iter()
            .map(|input| input.shape.iter().product::<i64>().unsigned_abs())
            .sum();
        let generated = self.generated(slice);
        let classes = question.label_classes(self.decoder.classes());
        let unknown = unknown_label(classes);
        let mut unmeasured = Duration::ZERO;
        let mut sources = Vec::new();
        for _ in 0..count {
            let mut source = generated.clone();
            truncate(&mut source, &columns, statistics.extra.text_bytes_max);
            if black_box(
                self.fit
                    .and_then(|fit| request(fit, &source, slice, question.slices)),
            )
            .is_none()
            {
                unmeasured += Duration::from_nanos(width * COLUMN_NANOS);
            }
            // A model can keep the generated label from being searched for, by its class names or by predicting NaN.
            black_box(question.rules().class(black_box(unknown.as_str()), classes));
            sources.push(Arc::new(source));
        }
        let requests = Vec::from_iter(
            sources
                .iter()
                .map(|source| (&source.target, loaded.sample.clone())),
        );
        let (predicted, runner) = predictions((&loaded.model, batched), self.decoder, requests).await?;
        let judged = |prediction| outcome(&question, self.decoder, (&generated, slice), (prediction, None));
        let views = Vec::from_iter(predicted.into_iter().map(judged));
        // A record is added once for all models and slices, so each view bears its share.
        let cells = (statistics.releases.len() * statistics.slices.len()).max(1);
        if let Some(mut sums) = sums {
            for view in views.into_iter().step_by(cells) {
                sums.add(&question, &generated, &vec![view; cells]);
            }
        }
        Ok(runner + unmeasured)
    }

    /// A slow record: its strings are long unknown categories that also parse as numbers, and its label is spelled differently.
    fn generated(&self, slice: &str) -> Source {
        let extra = &self.task.statistics.extra;
        let class = extra.classes.last().or(self.decoder.classes().last());
        let numbers = vec![1.0; self.schema().map_or(0, |schema| schema.columns.len())];
        let words = self.schema().into_iter().flat_map(|schema| &schema.words);
        Source {
            record_id: "generated".to_owned(),
            person: None,
            target: match extra.target_range {
                Some(range) => Target::Value(range.ends().0),
                None => Target::Class(class.map(|class| class.to_uppercase()).unwrap_or_default()),
            },
            group: extra.groups.last().cloned(),
            attributes: words
                .map(|name| (name.clone(), "0".repeat(STATELESS_STRING_BYTES_MAX)))
                .collect(),
            views: [(slice.to_owned().into(), View::Numbers(numbers))]
                .into_iter()
                .collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::unknown_label;

    #[test]
    fn no_class_name_spares_the_trial_the_search_for_a_label() {
        let usual = unknown_label(&[]);
        let classes = [usual.to_lowercase(), usual.replace(' ', "_")];
        let label = unknown_label(&classes);
        assert!(
            !classes
                .iter()
                .any(|class| fieldmark_node_data::alike(class, &label))
        );
    }
}
