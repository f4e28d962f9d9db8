//! Challenges, feedback series and campaigns: sequences of tasks under one set of terms.

pub mod approval;
pub mod campaigns;
pub mod consent;
pub mod contributor;
pub mod feedback;
pub mod invitations;
pub mod jobs;
pub mod join;
pub mod label_check;
pub mod monitor;
pub mod restore;
pub mod scheduler;
pub mod sharing;
pub mod snapshots;
pub(crate) mod witness;

use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::challenge::Challenge;
use fieldmark_protocol::task::Task;
use fieldmark_protocol::{PublicKey, RecordId};

use crate::aggregation::signing;
use crate::kernel::context::{CommandResult, Context};
use join::Machines;

/// Commands of operators, contributors and witnesses, except [`join::Join`].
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
    /// End the consent to the series of a Task or Campaign record, and stop its unsent reports at no cost.
    Leave { task: RecordId },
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
    /// Report to the first window of a series that starts with history, without waiting for its schedule. Replies with the time of the
    /// report.
    ReportHistory {
        /// The Task record of any window of the series.
        task: RecordId,
    },
}

impl SeriesCommand {
    pub(crate) fn run(self, ctx: &mut Context<'_>, machines: &mut Machines<'_>) -> CommandResult {
        match self {
            Self::CreateChallenge { task, challenge } => signing::create_challenge(ctx, &task, &challenge),
            Self::Abort { batch, detail } => signing::abort(ctx, batch, &detail),
            Self::Stop { series, reason } => scheduler::stop(ctx, &series, reason),
            Self::Cosign { challenge } => witness::cosign(ctx, challenge),
            Self::BindName { name, operator } => Ok(Ok(witness::bind_name(ctx, &name, &operator))),
            Self::Refund {
                task,
                one_that_aborted_is_honest,
            } => machines.contributor.refund(ctx, task, one_that_aborted_is_honest),
            Self::Leave { task } => approval::leave(ctx, machines, task, None),
            Self::RequestApproval(application) => approval::request(ctx, machines, *application),
            Self::DecideApproval(verdict) => approval::decide(ctx, machines, &verdict),
            Self::Hold { task, dataset } => contributor::persons::hold(ctx, task, &dataset),
            Self::CheckLabels(request) => request.run(ctx),
            Self::Reconcile(request) => {
                Ok(restore::reconcile(ctx, &request)?.inspect(|_| machines.consents.changed()))
            }
            Self::ReportHistory { task } => {
                Ok(consent::report_history(ctx, task)?.inspect(|_| machines.consents.changed()))
            }
            Self::CaughtUp => Ok(Ok(machines.consents.caught_up())),
        }
    }
}
