//! Challenges, feedback series and campaigns: sequences of tasks under one set of terms.

pub mod approval;
pub mod campaigns;
pub mod consent;
pub mod contributor;
pub mod feedback;
pub mod invitations;
pub mod jobs;
pub mod label_check;
pub mod monitor;
pub mod restore;
pub mod scheduler;
pub(crate) mod witness;

use std::collections::BTreeMap;

use fieldmark_api::challenges::{Mode, ScoredSums};
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::challenge::Challenge;
use fieldmark_protocol::task::Task;
use fieldmark_protocol::{PublicKey, RecordId};

use crate::aggregation::signing;
use crate::kernel::context::{CommandResult, Context};
use crate::registry::blobs::Blobs;
use consent::Consents;
use contributor::Contributor;

/// Commands of operators, contributors and witnesses.
#[derive(Debug, Clone)]
#[expect(clippy::large_enum_variant, reason = "inputs carry commands in a box")]
pub enum SeriesCommand {
    /// Sign and announce a task and the challenge it measures (the challenge's `task` is filled in).
    CreateChallenge { task: Task, challenge: Challenge },
    /// End a batch without a release, before any share is public.
    Abort {
        batch: BatchId,
        /// Why, for people.
        detail: String,
    },
    /// Stop a series of this identity, given any of its records. The reason is public.
    Stop { series: RecordId, reason: String },
    /// Cosign the result of a challenge as a witness.
    Cosign { challenge: RecordId },
    /// Bind a challenge's name to the operator under whom this node's user first used it.
    BindName { name: String, operator: PublicKey },
    /// Give back what a batch charged although not every trusted aggregator aborted it.
    Refund {
        task: RecordId,
        /// What the owner states; nothing is given back without it.
        one_that_aborted_is_honest: bool,
    },
    /// Take part in a task with a dataset. If the node already does, replies with its [`contributor::Contribution`].
    Join {
        task: RecordId,
        /// Name of the dataset.
        dataset: String,
        label_map: BTreeMap<String, String>,
    },
    /// End the consent to the series of a Task or Campaign record, and stop its unsent reports at no cost.
    Leave { task: RecordId },
    /// Take part in a task in trusted mode, with the sums of records that are already scored.
    JoinScored {
        /// Name of the dataset.
        dataset: String,
        scored: ScoredSums,
    },
    /// Tell what taking part in a task with a dataset would come to, and do nothing. Replies with a [`contributor::Preview`].
    Preview {
        task: RecordId,
        /// Name of the dataset.
        dataset: String,
        mode: Mode,
    },
    /// Trusted mode: hold the cost of a Task or Campaign record for the persons of a dataset. Replies with the number of the
    /// admission.
    Hold { task: RecordId, dataset: String },
    /// Plan or decide the label check of a join.
    CheckLabels(Box<label_check::Request>),
    /// File a join for approval. Replies with the `ApprovalRequest`, which may be approved already.
    RequestApproval(Box<approval::Application>),
    /// Approve and join, decline, or withdraw.
    DecideApproval(approval::Verdict),
    /// Account for what was spent between a backup and its restore. Replies with a `Reconciliation`.
    Reconcile(fieldmark_api::budgets::Reconcile),
    /// Everything that was spooled while this node was stopped has been stored.
    CaughtUp,
    /// Report served requests to a feedback series, from its next window on. Replies with the [`feedback::Enrolment`], the
    /// time at which that window opens, and its [`contributor::Price`].
    Enrol {
        /// The Task record of any window of the series.
        task: RecordId,
        joining: feedback::Joining,
    },
    /// Report a registered dataset to a feedback series. Replies with a `DatasetPlan`.
    EnrolDataset {
        /// The Task record of the latest window of the series.
        task: RecordId,
        join: consent::DatasetJoin,
    },
    /// Report to the first window of a series that starts with history, without waiting for its schedule. Replies with the time of the
    /// report.
    ReportHistory {
        /// The Task record of any window of the series.
        task: RecordId,
    },
}

impl SeriesCommand {
    pub(crate) fn run(
        self,
        ctx: &mut Context<'_>,
        consents: &mut Consents,
        contributor: &mut Contributor,
        blobs: &mut Blobs,
    ) -> CommandResult {
        match self {
            Self::CreateChallenge { task, challenge } => signing::create_challenge(ctx, &task, &challenge),
            Self::Abort { batch, detail } => signing::abort(ctx, batch, &detail),
            Self::Stop { series, reason } => scheduler::stop(ctx, &series, reason),
            Self::Cosign { challenge } => witness::cosign(ctx, challenge),
            Self::BindName { name, operator } => Ok(Ok(witness::bind_name(ctx, &name, &operator))),
            Self::Refund {
                task,
                one_that_aborted_is_honest,
            } => contributor.refund(ctx, task, one_that_aborted_is_honest),
            Self::Join {
                task,
                dataset,
                label_map,
            } => contributor.join(ctx, blobs, (task, &dataset, label_map), None),
            Self::Leave { task } => approval::leave(ctx, (consents, contributor), task, None),
            Self::RequestApproval(application) => approval::request(ctx, *application),
            Self::DecideApproval(verdict) => approval::decide(ctx, (consents, contributor, blobs), &verdict),
            Self::JoinScored { dataset, scored } => contributor.join(
                ctx,
                blobs,
                (scored.task, &dataset, scored.label_map.clone()),
                Some(scored),
            ),
            Self::Preview { task, dataset, mode } => contributor::preview(ctx, task, &dataset, mode),
            Self::Hold { task, dataset } => contributor::persons::hold(ctx, task, &dataset),
            Self::CheckLabels(request) => request.run(ctx),
            Self::Reconcile(request) => {
                Ok(restore::reconcile(ctx, &request)?.inspect(|_| consents.changed()))
            }
            Self::ReportHistory { task } => {
                Ok(consent::report_history(ctx, task)?.inspect(|_| consents.changed()))
            }
            Self::CaughtUp => Ok(Ok(consents.caught_up())),
            Self::EnrolDataset { task, join } => {
                Ok(
                    consent::join_with_dataset(ctx, contributor, task, &join)?
                        .inspect(|_| consents.changed()),
                )
            }
            Self::Enrol { task, joining } => {
                Ok(feedback::enrol(ctx, task, joining)?.inspect(|_| consents.changed()))
            }
        }
    }
}
