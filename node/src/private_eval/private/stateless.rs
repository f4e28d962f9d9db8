//! Isolated mode for stateless graphs: one process scores a chunk of records, each view as a batch of one.
//!
//! No time limit cuts a record short here. The allowance is the measured CPU time of this very code, with a margin, plus a static
//! bound on all that depends on a record's values.

use std::hint::black_box;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use fieldmark_fl::schema::ViewOutcome;
use fieldmark_node_core::io::CommandError;
use fieldmark_node_data::{DataKind, Source, Target, View};
use fieldmark_pipeline::Fit;
use fieldmark_prediction::{DatasetSchema, Decoder, Record, Signature};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::task::Task;
use fieldmark_serving::Model;
use fieldmark_supervisor::STATELESS_STRING_BYTES_MAX;
use fieldmark_tensors::Tensor;

use super::{Alone, outcome, truncate};
use crate::inference::runners::stateless::StatelessModel;
use crate::private_eval::contained::contained;
use crate::private_eval::declared::Declared;
use crate::private_eval::judge::Question;
use crate::private_eval::pace;
use crate::private_eval::sums::Sums;
use crate::private_eval::trial::Timed;
use crate::services::handle::NodeHandle;

/// Records that share a process.
pub(super) const CHUNK: u32 = 256;
/// A small task is timed on a chunk of one in so many of its records, which overestimates its forks.
const TIMED_FRACTION: u32 = 16;
/// The trial takes the quickest of up to so many chunks, and starts none after this much CPU time.
const ROUNDS_MAX: usize = 5;
const TIMING: Duration = Duration::from_millis(200);
/// Creating and ending a fork, which its own CPU time leaves out.
const FORK: Duration = Duration::from_millis(1);
/// Nanoseconds for preparing a column if that cannot be measured, and for comparing two names of up to 256 bytes.
const COLUMN_NANOS: u64 = 10_000;
const NAME_NANOS: usize = 30;

/// The inputs for one view, which are empty if it is missing or cannot be prepared, and their drift bin.
type Request = (Vec<Tensor>, Option<u16>);

impl Alone {
    /// What [`Self::judge`] returns for each of these records.
    pub(in crate::private_eval) async fn judge_each(
        &self,
        sources: &[Arc<Source>],
        question: &Question<'_>,
    ) -> Result<Vec<Vec<Option<ViewOutcome>>>, CommandError> {
        let scorer = Scorer {
            model: &self.model,
            decoder: &self.fit.decoder,
            question,
        };
        let mut records = vec![Vec::new(); sources.len()];
        for slice in question.slices {
            let requests = sources
                .iter()
                .map(|source| request(&self.fit, source, slice, question).unwrap_or_default())
                .collect();
            let (views, _) = scorer.score(sources, slice, requests).await?;
            for (record, view) in records.iter_mut().zip(views) {
                record.push(view);
            }
        }
        Ok(records)
    }
}

/// Prepares one view. Even a panic fails only that view.
fn request(fit: &Fit, source: &Source, slice: &str, question: &Question<'_>) -> Option<Request> {
    let view = source.views.get(slice)?;
    let first = question
        .slices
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

struct Scorer<'a> {
    model: &'a Model,
    decoder: &'a Decoder,
    question: &'a Question<'a>,
}

impl Scorer<'_> {
    /// The outcome of each record in one slice, and the runner's CPU time.
    async fn score(
        &self,
        sources: &[Arc<Source>],
        slice: &str,
        requests: Vec<Request>,
    ) -> Result<(Vec<Option<ViewOutcome>>, Duration), CommandError> {
        let (inputs, bins): (Vec<_>, Vec<_>) = requests.into_iter().unzip();
        let result = self.model.infer_each(inputs).await;
        let result = result.map_err(|failure| CommandError::new("runner", failure.message))?;
        let mut views = Vec::with_capacity(sources.len());
        for ((source, outputs), bin) in sources.iter().zip(result.outputs).zip(bins) {
            let decoded = outputs
                .and_then(|outputs| contained(&source.target, || self.decoder.decode(&outputs, 1).ok())?);
            let prediction = decoded.filter(|all| all.len() == 1).and_then(|mut all| all.pop());
            views.push(outcome(
                self.question,
                self.decoder,
                (source.as_ref(), slice),
                (prediction, bin),
            ));
        }
        Ok((views, result.cpu_time))
    }
}

/// The trial of one release as a stateless model.
pub(in crate::private_eval) struct Trial<'a> {
    pub(in crate::private_eval) task: &'a Task,
    pub(in crate::private_eval) signature: &'a Arc<Signature>,
    pub(in crate::private_eval) decoder: &'a Decoder,
    /// Both are absent for a feedback window, and for an estimate without a dataset.
    pub(in crate::private_eval) data: Option<&'a Declared>,
    pub(in crate::private_eval) fit: Option<&'a Fit>,
}

impl Trial<'_> {
    /// Loads and times the release. The error is the reason why it needs a process per record.
    pub(in crate::private_eval) async fn run(
        &self,
        node: &NodeHandle,
        id: RecordId,
    ) -> Result<Timed, String> {
        self.check()?;
        let loaded = Box::pin(node.runners.stateless(id)).await?;
        self.decoder
            .decode(&loaded.outputs, 1)
            .map_err(|error| error.to_string())?;
        let allowance = if self.task.recurrence.is_some() {
            // A window replays its requests one by one, each in a fork.
            pace::with_slack(loaded.fork_time + self.lookups(), &self.task.statistics)
        } else {
            let measured = self.measure(&loaded).await.map_err(|error| error.message)?;
            pace::stateless(measured, loaded.bound + self.lookups(), &self.task.statistics)
        };
        Ok(Timed {
            model: loaded.model,
            signature: Arc::clone(self.signature),
            pixels_max: usize::MAX,
            allowance,
            limits: None,
            fork_reason: None,
        })
    }

    fn schema(&self) -> Option<&DatasetSchema> {
        self.data?.schema.as_ref()
    }

    fn check(&self) -> Result<(), &'static str> {
        if self.data.is_some() && self.schema().is_none_or(|schema| schema.kind != DataKind::Table) {
            return Err("the dataset is not a table with declared columns");
        }
        if !matches!(
            self.decoder,
            Decoder::Class(_) | Decoder::Word(_) | Decoder::Value(_)
        ) {
            return Err("it predicts neither one class nor a number");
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
    fn lookups(&self) -> Duration {
        let search = |names: &[String]| {
            names
                .iter()
                .map(|name| NAME_NANOS * (1 + name.len() / 256))
                .sum::<usize>()
        };
        let classes = self.decoder.classes();
        let mut nanos = search(classes).saturating_mul(classes.len());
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

    /// The CPU time of one view, in the node and in the runner.
    async fn measure(&self, loaded: &StatelessModel) -> Result<Duration, CommandError> {
        let count = self
            .task
            .statistics
            .scored_max()
            .div_ceil(TIMED_FRACTION)
            .clamp(1, CHUNK);
        let mut spent = Duration::ZERO;
        let mut quickest = Duration::MAX;
        for _ in 0..ROUNDS_MAX {
            // A draft that is only estimated may have no valid schema yet.
            let sums = Sums::new(&self.task.statistics, &[]).ok();
            let (elsewhere, here) = pace::cpu_timed(self.rehearse(loaded, count, sums)).await;
            let took = here + elsewhere?;
            quickest = quickest.min(took);
            spent += took;
            if spent > TIMING {
                break;
            }
        }
        Ok((quickest + FORK) / count)
    }

    /// Does all the work for so many generated records, and returns the time that was not spent in this process. The model gets
    /// its sample, because it might fail early on anything else.
    async fn rehearse(
        &self,
        loaded: &StatelessModel,
        count: u32,
        sums: Option<Sums>,
    ) -> Result<Duration, CommandError> {
        let statistics = &self.task.statistics;
        let question = Question::new(&statistics.slices, &statistics.extra, self.task.version);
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
            if black_box(self.fit.and_then(|fit| request(fit, &source, slice, &question))).is_none() {
                unmeasured += Duration::from_nanos(width * COLUMN_NANOS);
            }
            // A model can keep the generated label from being searched for, by its class names or by predicting NaN.
            black_box(question.rules().class(black_box(unknown.as_str()), classes));
            sources.push(Arc::new(source));
        }
        let scorer = Scorer {
            model: &loaded.model,
            decoder: self.decoder,
            question: &question,
        };
        let requests = vec![(loaded.sample.clone(), None); sources.len()];
        let (views, runner) = scorer.score(&sources, slice, requests).await?;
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
