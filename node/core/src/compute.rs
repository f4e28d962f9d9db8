//! Heavy work that leaves the machines and comes back as an input. Pure jobs are one function that
//! node and simulator both call; those marked as ports the shell provides.

use fieldmark_protocol::release::Release;

pub use crate::aggregation::jobs::ShareJob;
use crate::aggregation::jobs::{Combined, Initiated, add, combine, finish, noise, shard, verify_init};
use crate::kernel::output::AnyJob;
use crate::registry::blobs::FetchFailure;
pub use crate::registry::blobs::FetchJob;
pub use crate::replication::admission::FetchProof;
use crate::series::contributor::WorkPlan;
pub use crate::series::jobs::{Measured, ModelJob};
use crate::subscriptions::{Post, Unsent};

/// Work for a shell.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Job {
    /// Port: run models.
    Model(ModelJob),
    /// Port: download a blob.
    Fetch(FetchJob),
    /// Port: post a signed message to a webhook.
    Post(Post),
    /// Port: fetch the file that proves a domain.
    Proof(FetchProof),
    /// Compute on secret shares.
    Shares(ShareJob),
}

impl Job {
    /// Restores the type of a job that the kernel has queued.
    pub(crate) fn downcast(job: AnyJob) -> Self {
        (job.downcast().map(|job| Self::Shares(*job)))
            .or_else(|job| job.downcast().map(|job| Self::Model(*job)))
            .or_else(|job| job.downcast().map(|job| Self::Fetch(*job)))
            .or_else(|job| job.downcast().map(|job| Self::Post(*job)))
            .or_else(|job| job.downcast().map(|job| Self::Proof(*job)))
            .unwrap_or_else(|_| unreachable!("every `Computation` has a variant"))
    }
}

/// What came of a job.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum JobResult {
    /// How long the work on a dataset takes at most, in milliseconds and whatever its records hold, or why these models
    /// cannot be evaluated.
    Tried(Result<WorkPlan, String>),
    /// The measurement's values, or why they are missing. Those of gradients are signed numbers with the same bits.
    Evaluated(Result<Vec<u64>, String>),
    /// The values, with the failures and the workload behind them.
    Measured(Measured),
    /// Why the charged version of the dataset can no longer be read. No record or model can cause that.
    DataLost(String),
    /// The release that a campaign ended in, or why there is none.
    Improved(Result<Box<Release>, String>),
    /// The blob is here, or why not.
    Fetched(Result<(), FetchFailure>),
    /// The webhook acknowledged the message, or why not.
    Posted(Result<(), Unsent>),
    /// The file that proves a domain, or why it cannot be fetched.
    Proof(Result<Vec<u8>, String>),
    /// Public share and sealed shares.
    Sharded(Result<(Vec<u8>, Vec<Vec<u8>>), String>),
    /// State and verifier share by report, `None` where the seal or the proof is bad.
    Initiated(Vec<Initiated>),
    /// Verifier message and own output share by report, or what is wrong.
    Combined(Vec<Combined>),
    /// Own output share by report.
    Finished(Vec<Option<Vec<u8>>>),
    /// The encoded sum, or which share is invalid.
    Added(Result<Vec<u8>, String>),
    /// The noisy share.
    Noised(Result<Vec<u8>, String>),
}

/// Runs a pure job; `None` for the ports.
#[must_use]
pub fn run(job: &Job) -> Option<JobResult> {
    let Job::Shares(job) = job else {
        return None;
    };
    Some(match job {
        ShareJob::Shard {
            shape,
            metadata,
            values,
            recipients,
            seed,
        } => JobResult::Sharded(shard(shape, metadata, values, &recipients.hpke_keys(), *seed)),
        ShareJob::VerifyInit {
            shape,
            seat,
            verify_key,
            hpke,
            reports,
        } => JobResult::Initiated(verify_init(shape, *seat, verify_key, hpke, reports)),
        ShareJob::Combine {
            shape,
            batch,
            reports,
        } => JobResult::Combined(combine(shape, *batch, reports)),
        ShareJob::VerifyFinish {
            shape,
            batch,
            reports,
        } => JobResult::Finished(finish(shape, *batch, reports)),
        ShareJob::Add { shape, sum, outputs } => JobResult::Added(add(shape, sum, outputs)),
        ShareJob::Noise {
            shape,
            sigma_squared,
            groups,
            sums,
            seed,
        } => JobResult::Noised(noise(shape, *sigma_squared, (*groups, sums), *seed)),
    })
}
