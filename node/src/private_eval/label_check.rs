//! The label check of a join: counts usable labels and correct predictions, and has the core decide on them with noise.
//!
//! A join calls [`count`] while its reading is timed, pads that time, and then calls [`Pending::decide`]. Which tests run, and for how
//! long, follows from declared facts. `docs/explanation/privacy-labels.md` has the argument.

use std::sync::Arc;

use fieldmark_api::challenges::Mode;
use fieldmark_node_core::io::{CommandError, Dataset, Reply, SeriesCommand};
use fieldmark_node_core::series::label_check::{self as decision, Plan, Subject, Terms, Verdict};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::task::Task;
use fieldmark_results::Warning;

use super::{blocking, storage};
use crate::services::handle::NodeHandle;

pub(super) mod labels;
mod refusal;
pub(super) mod sample;

use labels::Labels;
use refusal::Refusal;
pub use refusal::advice;
use sample::{Measured, Tests};

const NO_HEADROOM: &str = "earlier checks have used up the privacy budget's headroom";

/// The join whose labels are checked.
#[derive(Debug, Clone)]
pub struct Request {
    /// The Task or Campaign record.
    pub record: RecordId,
    /// With the complete label map of the join. Only a dry run may have one that is not registered.
    pub data: Dataset,
    /// Whether the owner has stated the label map for this series, which skips the test against chance.
    pub is_map_stated: bool,
    pub mode: Mode,
    /// The limit of the consent.
    pub epsilon_max: Option<f64>,
    /// A dry run has no noise, stores nothing, and warns instead of refusing. The preview before a consent is not one.
    pub is_dry_run: bool,
}

/// What the owner should know of a check that does not refuse.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Outcome {
    /// Which test was skipped, and why.
    pub note: Option<String>,
    /// In a dry run, why the join would be refused.
    pub warning: Option<Warning>,
}

/// A check that has not been decided yet.
#[derive(Debug)]
pub struct Pending {
    subject: Subject,
    /// The error is the reason why no test runs.
    tests: Result<Tests, String>,
}

/// Whether the join of this task with a dataset can be refused for its labels.
#[must_use]
pub fn applies(task: &Task) -> bool {
    let extra = &task.statistics.extra;
    extra.counts_omissions() && (extra.target_range.is_none() || extra.contract.is_some())
}

/// Plans a check, and counts the labels if that needs no record. Its time depends on the data, so the caller must pad it.
///
/// # Errors
/// The task is unknown, the dataset cannot be opened, or the store fails.
pub async fn count(node: &NodeHandle, request: Request) -> Result<Pending, CommandError> {
    let subject = Subject {
        record: request.record,
        data: request.data.declaration(),
        is_map_stated: request.is_map_stated,
        mode: request.mode,
        epsilon_max: request.epsilon_max,
        is_dry_run: request.is_dry_run,
    };
    let reply = send(node, decision::Request::Plan(subject.clone())).await?;
    let plan: Plan = reply.value().ok_or_else(unexpected)?;
    let node = node.clone();
    let tests = blocking(move || Tests::choose(&node, request, plan)).await?;
    Ok(Pending { subject, tests })
}

impl Tests {
    /// The inner error is the reason why none runs. It blocks.
    fn choose(node: &NodeHandle, request: Request, plan: Plan) -> Result<Result<Self, String>, CommandError> {
        let terms = Terms::read(&node.store, &request.record).map_err(storage)??;
        super::runnable::refuse_refitted(node, &terms.task)?;
        if let Some(reason) = labels::exemption(&terms.task, &request.data) {
            return Ok(Err(reason));
        }
        let Some(sigma_squared) = plan.sigma_squared else {
            return Ok(Err(NO_HEADROOM.to_owned()));
        };
        let file = labels::open(node, &request.data)?;
        let labels = Labels::new(node, terms, request.data, &file)?;
        if !labels.are_testable() {
            return Ok(Err(
                "the classes of the models are not known on this node".to_owned()
            ));
        }
        let classes = match plan.model_refusal {
            _ if request.is_map_stated => Err("the label map is stated".to_owned()),
            Some(reason) => labels.classes().and(Err(reason)),
            None => labels.classes(),
        };
        Ok(Ok(Self {
            counted: labels.counted(&file),
            labels: Arc::new(labels),
            file,
            sigma_squared,
            classes,
        }))
    }
}

impl Pending {
    /// Reads the records and runs the models as far as the tests need them, in a padded time, and decides. It waits for a report that is
    /// under way, so the caller must not hold a turn. It runs to its end even if the caller goes away.
    ///
    /// # Errors
    /// `refused` if the labels are refused outside a dry run. Otherwise the dataset has changed, or the store fails.
    pub async fn decide(self, node: &NodeHandle) -> Result<Outcome, CommandError> {
        // Without its type erased, the future nests deeper than the compiler's recursion limit.
        let work: futures::future::BoxFuture<'static, _> = Box::pin(self.run(node.clone()));
        let ended = tokio::spawn(work).await;
        ended.map_err(|_| storage("the label check was interrupted"))?
    }

    async fn run(self, node: NodeHandle) -> Result<Outcome, CommandError> {
        let Self { subject, tests } = self;
        let labels = tests.as_ref().ok().map(|tests| Arc::clone(&tests.labels));
        let (tally, note) = match tests {
            Ok(tests) => {
                let Measured { tally, skipped } = Box::pin(tests.measure(&node, subject.mode)).await?;
                let note =
                    skipped.map(|reason| format!("the labels were not tested against chance: {reason}"));
                (Some(tally), note)
            }
            Err(reason) => (None, Some(unchecked(&reason))),
        };
        let reply = send(&node, decision::Request::Decide(subject.clone(), tally)).await?;
        let verdict: Verdict = reply.value().ok_or_else(unexpected)?;
        let refusal = match (verdict, labels) {
            (Verdict::Skipped, Some(_)) => return Ok(Outcome::noting(Some(unchecked(NO_HEADROOM)))),
            (Verdict::Passed | Verdict::Skipped, _) => return Ok(Outcome::noting(note)),
            (Verdict::Refused(cause), Some(labels)) => Refusal::new(&node, &labels, cause),
            (Verdict::Refused(cause) | Verdict::Upheld(cause), _) => Refusal::upheld(&subject.data, cause),
        };
        match subject.is_dry_run {
            true => Ok(Outcome {
                note,
                warning: Some(refusal.warning()),
            }),
            false => Err(refusal.error()),
        }
    }
}

impl Outcome {
    const fn noting(note: Option<String>) -> Self {
        Self { note, warning: None }
    }
}

/// The note on why no test ran.
pub(crate) fn unchecked(reason: &str) -> String {
    format!("the labels were not checked: {reason}")
}

async fn send(node: &NodeHandle, request: decision::Request) -> Result<Reply, CommandError> {
    node.command(SeriesCommand::CheckLabels(Box::new(request))).await
}

fn unexpected() -> CommandError {
    CommandError::new("internal", "the core gave an unexpected reply to a label check")
}
