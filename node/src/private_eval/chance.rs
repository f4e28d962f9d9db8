//! Runs a task's releases on a sample of a dataset, and warns its owner of those that score significantly below chance.
//!
//! The models are hostile and nothing has been charged. So they run in the sandbox, in processes of their own, for a fixed time, and
//! only when the owner asks: no join by a script, an approval or a standing consent may depend on the result.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use fieldmark_api::challenges::Mode;
use fieldmark_fl::registry::{Needs, Observation};
use fieldmark_ledger::catalogue;
use fieldmark_node_core::io::{CommandError, Dataset};
use fieldmark_node_core::registry::blobs;
use fieldmark_node_core::series::contributor;
use fieldmark_node_data::{DatasetFile, Source, View};
use fieldmark_pipeline::{Candidate, Fit, Predicted};
use fieldmark_prediction::{DatasetSchema, Decoder, Prediction, Signature};
use fieldmark_protocol::campaign::NO_RELEASE;
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::task::{Task, TaskKind};
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_protocol::{RecordId, Runtime};
use fieldmark_results::{BindingWarning, Warning};
use fieldmark_serving::Servable;

use super::conformance::{self, Findings};
use super::judge::Question;
use super::shares::INVERTED;
use super::{blocking, invalid, storage};
use crate::home::{Home, now_ms, read_policy};
use crate::inference::runners::load;
use crate::services::handle::NodeHandle;

mod score;

use score::{Outcomes, Score, Side};

/// Most records in the sample, and most bytes of their views.
const RECORDS_MAX: usize = 2_000;
const BYTES_MAX: usize = 64 << 20;
/// The time for drawing the sample. What is read by then is used.
const READ_TIME: Duration = Duration::from_secs(5);
/// The same for starting the models and running them on it: if all are ONNX models, and otherwise.
const RUN_TIMES: [Duration; 2] = [Duration::from_secs(4), Duration::from_secs(12)];
/// The wait for a killed runner to disappear.
const CLOSE_TIME: Duration = Duration::from_secs(1);
/// Records in a model's first request. The later ones grow, so that a slow model has a result too.
const FIRST_CHUNK: usize = 16;

/// Whether a task has releases whose predictions are compared with classes or numbers.
#[must_use]
pub fn applies(task: &Task) -> bool {
    let statistics = &task.statistics;
    let has_releases = statistics.releases.iter().any(|id| *id != NO_RELEASE);
    has_releases && statistics.extra.compares_labels() && statistics.extra.structure().is_none()
}

/// The note on why `what` was not checked.
#[must_use]
pub fn unchecked(what: &str, cause: &str) -> String {
    format!("not checked whether {what} scores below chance on your data: {cause}")
}

/// How long the models may run.
#[derive(Debug, Clone, Copy)]
pub struct Allowance {
    time: Duration,
    /// Whether the check always takes that long. Otherwise a model could signal through the time of the join that follows.
    is_padded: bool,
}

impl Allowance {
    /// Applies the guards of a join in this mode to a check.
    ///
    /// # Errors
    /// The node is evaluating a private task, the policy forbids the mode, or a model runs code of a vendor whom the owner does not trust.
    pub fn new(
        store: &dyn Read,
        home: &Home,
        trust: &TrustPolicy,
        task: &Task,
        mode: Mode,
    ) -> Result<Self, CommandError> {
        // It would take CPU time from the records of that report.
        if contributor::free_at(&contributor::contributions(store).map_err(storage)?) > now_ms() {
            return Err(invalid(
                "this node is evaluating a private task; try again when its report is sent",
            ));
        }
        let policy = read_policy(home.path());
        policy.allows_mode(mode)?;
        let (allows_trust, mut is_onnx) = (policy.allows_mode(Mode::Trusted).is_ok(), true);
        for id in &task.statistics.releases {
            let Some(view) = catalogue::release(store, id).map_err(storage)? else {
                continue;
            };
            let is_trusted = mode == Mode::Trusted
                || view.author == home.identity.public()
                || trust.authors.contains(&view.author)
                || allows_trust && trust.models_by.contains(&view.author);
            if view.release.runtime.is_code() && !is_trusted {
                return Err(invalid(format!(
                    "{} runs its vendor's code; to allow that on private records, run `fieldmark trust add --vendor {}`",
                    view.label(),
                    view.author
                )));
            }
            is_onnx &= view.release.runtime == Runtime::Onnx;
        }
        let [of_onnx, of_others] = RUN_TIMES;
        Ok(Self {
            time: if is_onnx { of_onnx } else { of_others },
            is_padded: mode != Mode::Trusted,
        })
    }
}

/// A sample of a dataset, with the models that can be run on it.
#[derive(Debug)]
pub struct ChanceCheck {
    /// For each model, how it is run, or the note on why it is not.
    fits: Vec<Result<Fit, String>>,
    slice: String,
    /// In random order, and with equal room for each class, so that a rare one is represented.
    records: Vec<Source>,
    /// For each model, the index of each record's class among its own.
    classes: Vec<Vec<Option<usize>>>,
    is_campaign: bool,
}

impl ChanceCheck {
    /// Draws the sample. `home` is the data directory, if the dataset has a snapshot. It blocks.
    ///
    /// # Errors
    /// The dataset cannot be read.
    pub fn new(
        task: &Task,
        models: &[&Signature],
        home: &Path,
        data: &Dataset,
    ) -> Result<Self, CommandError> {
        let file = conformance::open(home, data)?;
        let (options, schema) = (file.reading().clone(), DatasetSchema::of(&file));
        let question = conformance::question(task).reading(&options);
        let fit = |model: &&Signature| match question.fit(model, None, (&data.name, &schema)) {
            Ok(fit) if matches!(fit.decoder, Decoder::Class(_) | Decoder::Value(_)) => Ok(fit),
            Ok(_) => Err(unchecked(
                &model.title,
                "it predicts neither one of several classes nor a number",
            )),
            Err(error) => Err(unchecked(&model.title, &error.message)),
        };
        let fits = Vec::from_iter(models.iter().map(fit));
        let own = &file.summary().slices;
        let shared = question.slices.iter().find(|slice| own.contains(slice));
        let slice = shared.or(own.first()).cloned().unwrap_or_default();
        let usable = || fits.iter().flatten();
        let spelled = Vec::from_iter(usable().flat_map(|fit| fit.inputs.preparation.spelled_columns()));
        let records = match usable().next() {
            Some(first) => sample(file.with_spellings(&spelled), &question, &first.decoder, &slice)?,
            None => Vec::new(),
        };
        let classes = |fit: &Result<Fit, String>| {
            let class = |source: &Source| class_of(&question, &fit.as_ref().ok()?.decoder, source);
            Vec::from_iter(records.iter().map(class))
        };
        Ok(Self {
            classes: fits.iter().map(classes).collect(),
            is_campaign: match task.kind() {
                TaskKind::Campaign(_) => true,
                TaskKind::Challenge | TaskKind::Feedback(_) => false,
            },
            fits,
            slice,
            records,
        })
    }

    /// Runs the models, each of which `prepare` makes ready by its index. Returns only warnings and notes.
    pub async fn run<F>(mut self, allowance: Allowance, prepare: impl Fn(usize) -> F) -> Findings
    where
        F: Future<Output = Result<Servable, CommandError>>,
    {
        let (started, mut runs) = (Instant::now(), Vec::new());
        for (at, fit) in std::mem::take(&mut self.fits).into_iter().enumerate() {
            runs.push(Box::pin(self.score(at, fit, prepare(at), allowance.time)));
        }
        let results = futures::future::join_all(runs).await;
        if allowance.is_padded {
            tokio::time::sleep_until((started + allowance.time + CLOSE_TIME).into()).await;
        }
        findings(results, self.is_campaign)
    }

    /// One model's title and score, or the note on why it has none.
    async fn score(
        &self,
        at: usize,
        fit: Result<Fit, String>,
        servable: impl Future<Output = Result<Servable, CommandError>>,
        time: Duration,
    ) -> Result<(String, Score), String> {
        let (fit, mut outcomes, mut started) = (fit?, Outcomes::default(), None);
        let name = fit.name.clone();
        let work = async {
            let model = load(servable.await?).await?;
            started = Some(model.clone());
            self.predict(at, Candidate::new(fit, model), &mut outcomes).await
        };
        let ended = tokio::time::timeout(time, Box::pin(work)).await;
        if let Some(model) = started {
            // A model that kept computing could signal what it has seen, by delaying the report that follows.
            let _ = tokio::time::timeout(CLOSE_TIME, model.kill()).await;
        }
        let cause = match (outcomes.score(), ended) {
            (Some(score), Ok(Ok(()))) => return Ok((name, score)),
            (Some(score), _) if score.side != Side::Near => return Ok((name, score)),
            (_, Ok(Ok(()))) => {
                "the sample has too few labelled records, or all have the same label".to_owned()
            }
            (_, Ok(Err(error))) => error.message,
            (_, Err(_)) => format!(
                "it is too slow for the {} s of this check; evaluate it on this dataset instead",
                time.as_secs()
            ),
        };
        Err(unchecked(&name, &cause))
    }

    async fn predict(
        &self,
        at: usize,
        candidate: Candidate,
        outcomes: &mut Outcomes,
    ) -> Result<(), CommandError> {
        let has_scores = candidate.fit.decoder.provides() > Needs::Prediction;
        let (candidates, slices) = ([candidate], [self.slice.clone()]);
        let mut done = 0;
        while done < self.records.len() {
            let chunk = Vec::from_iter(
                self.records
                    .iter()
                    .skip(done)
                    .take(done.max(FIRST_CHUNK))
                    .cloned(),
            );
            let predicted = Predicted::new(&candidates, &slices, chunk, &|_| {}).await?;
            for (source, outputs) in predicted.records() {
                let class = self.classes.get(at).and_then(|classes| *classes.get(done)?);
                let prediction = outputs.iter().flatten().next().map(|output| &output.prediction);
                match (prediction, class, source.target.value()) {
                    (Some(Prediction::Class(classes, scores)), Some(class), _) => {
                        let score = has_scores.then(|| Observation::log_odds(&scores.logits, 1));
                        outcomes.add_class(classes, class, scores.class(), score);
                    }
                    (Some(Prediction::Value(value)), _, Some(label)) => outcomes.add_value(label, *value),
                    _ => {}
                }
                done += 1;
            }
        }
        Ok(())
    }
}

/// The check on a node, for its console. It downloads nothing.
pub(crate) async fn on_node(node: &NodeHandle, task: Task, data: Dataset) -> Findings {
    let owner = node.clone();
    let drawn = blocking(move || {
        let trust = owner.home.trust_now().map_err(storage)?;
        let allowance = Allowance::new(&owner.store, &owner.home, &trust, &task, Mode::Isolated)?;
        let mut signatures = Vec::new();
        for id in &task.statistics.releases {
            if !blobs::is_runnable(&owner.store, id).map_err(storage)? {
                return Err(invalid(format!(
                    "a release is not downloaded; accept its licence if it is restricted, run `fieldmark pull {}`, and reload this page",
                    id.short()
                )));
            }
            signatures.push(owner.runners.signature(*id)?);
        }
        let models = Vec::from_iter(signatures.iter().map(|signature| &**signature));
        let check = ChanceCheck::new(&task, &models, owner.home.path(), &data)?;
        Ok((check, allowance, task.statistics.releases))
    });
    match drawn.await {
        Ok((check, allowance, releases)) => {
            Box::pin(check.run(allowance, |at| servable(node, releases.get(at).copied()))).await
        }
        Err(error) => Findings {
            notes: vec![unchecked("a model", &error.message)],
            ..Findings::default()
        },
    }
}

/// A release for a process of its own, so that the model which answers requests never sees these records.
async fn servable(node: &NodeHandle, id: Option<RecordId>) -> Result<Servable, CommandError> {
    let id = id.ok_or_else(|| invalid("there is no such model"))?;
    let mut spec = Box::pin(node.runners.spec(id)).await?;
    if let Some(limits) = &mut spec.limits {
        // In isolated mode only checked graphs get a GPU.
        limits.device = fieldmark_supervisor::Device::Cpu;
    }
    Ok(node
        .runners
        .builder()
        .answered_by(spec, &node.runners.release(id)?))
}

/// The index of a record's label among a classifier's classes.
fn class_of(question: &Question<'_>, decoder: &Decoder, source: &Source) -> Option<usize> {
    let class = question.class_of(decoder, source.target.class()?)?;
    // No single class is correct for such a label.
    let class = Some(class).filter(|class| !decoder.groups().overlaps(class))?;
    decoder.classes().iter().position(|name| name == class)
}

/// Labelled records with a view in `slice`. A person has at most one in each class, because their rows are not independent.
fn sample(
    file: DatasetFile,
    question: &Question<'_>,
    decoder: &Decoder,
    slice: &str,
) -> Result<Vec<Source>, CommandError> {
    let (began, count) = (Instant::now(), decoder.classes().len());
    let (mut classes, mut room) = (
        BTreeMap::<Option<usize>, BTreeMap<u64, Source>>::new(),
        RECORDS_MAX,
    );
    for (at, source) in (0_u64..).zip(file.records_with(&[0; 32]).map_err(invalid)?) {
        let source = source.map_err(invalid)?;
        if began.elapsed() > READ_TIME {
            break;
        }
        let class = class_of(question, decoder, &source);
        let is_labelled = !question.is_unlabelled(&source.target) && (class.is_some() || count == 0);
        if !is_labelled || !source.views.contains_key(slice) {
            continue;
        }
        room = room.min(BYTES_MAX / source.views.values().map(View::bytes).sum::<usize>().max(1));
        // Fibonacci hashing spreads the lowest keys over the whole file, which is often sorted.
        let key = source
            .person
            .and_then(|person| person.as_bytes().first_chunk().copied());
        let key = key.map_or(at.wrapping_mul(0x9e37_79b9_7f4a_7c15), u64::from_le_bytes);
        let kept = classes.entry(class).or_default();
        kept.entry(key).or_insert(source);
        while kept.len() > (room / count.max(1)).max(1) {
            kept.pop_last();
        }
    }
    // The classes take turns, so that any beginning of the sample has all of them.
    let mut ranked = Vec::from_iter(
        classes
            .into_values()
            .flat_map(|kept| kept.into_values().enumerate()),
    );
    ranked.sort_by_key(|(rank, _)| *rank);
    Ok(Vec::from_iter(ranked.into_iter().map(|(_, source)| source)))
}

/// A warning for each model below chance, with the likely cause, and a note for each that has no score.
fn findings(results: Vec<Result<(String, Score), String>>, is_campaign: bool) -> Findings {
    let (mut found, mut scores) = (Findings::default(), Vec::new());
    for result in results {
        match result {
            Ok(score) => scores.push(score),
            Err(note) => found.notes.push(note),
        }
    }
    let sound = scores.iter().find(|(_, score)| score.side == Side::Above);
    for (name, score) in scores.iter().filter(|(_, score)| score.side == Side::Below) {
        let cause = match &score.swap {
            Some(([one, other], swapped)) => format!("Swapping '{one}' and '{other}' would give {swapped:.2}, so {INVERTED}"),
            None => "Check that the label and the columns have the units and codes that the task expects, and that the export was \
                     not filtered".to_owned(),
        };
        let untrained = if is_campaign {
            ". A base model that is not trained yet can also score like this"
        } else {
            ""
        };
        let (model, score) = (name.clone(), score.to_string());
        let warning = Warning::from(match sound {
            Some((other, _)) => BindingWarning::SingleModelBelowChance {
                model,
                score,
                other: other.clone(),
            },
            None => BindingWarning::BelowChance {
                model,
                score,
                cause: cause + untrained,
            },
        });
        found.warnings.push(warning.message.clone());
        found.binding.warnings.push(warning);
    }
    if let Some((name, _)) = sound.filter(|_| found.warnings.is_empty()) {
        found.notes.push(format!(
            "{name} scores significantly above chance on your data, so the labels are not inverted"
        ));
    }
    if found.warnings.is_empty() && !scores.is_empty() {
        let names = Vec::from_iter(scores.iter().map(|(name, _)| name.as_str()));
        found.notes.push(format!(
            "not significantly below chance on a sample of your data: {}",
            names.join(", ")
        ));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scored(name: &str, value: f64, side: Side) -> Result<(String, Score), String> {
        let score = Score {
            metric: "AUROC",
            value,
            chance: 0.5,
            records: 400,
            side,
            swap: Some((["no".to_owned(), "yes".to_owned()], 1.0 - value)),
        };
        Ok((name.to_owned(), score))
    }

    #[test]
    fn the_label_map_is_blamed_only_if_no_model_scores_above_chance() {
        let alone = findings(
            vec![scored("a", 0.16, Side::Below), Err(unchecked("b", "too slow"))],
            false,
        );
        assert!(
            alone.warnings[0].contains("AUROC 0.16") && alone.warnings[0].contains("0.84, so the label map")
        );
        assert!(alone.notes[0].starts_with("not checked whether b"));
        let mixed = findings(
            vec![scored("a", 0.16, Side::Below), scored("b", 0.8, Side::Above)],
            false,
        );
        assert!(mixed.warnings[0].contains("units") && !mixed.warnings[0].contains("inverted"));
        assert!(
            findings(vec![scored("a", 0.49, Side::Near)], false)
                .warnings
                .is_empty()
        );
    }
}
