//! Campaigns: a release is trained in rounds on data that stays where it is.
//!
//! The author's node signs one round after the other, as it does with feedback windows: the next once the last is released,
//! or the same again once its time is over. After the last it publishes what came of them, and opens the comparison with the
//! base. A company's node takes part in every step of the campaigns that its owner joined. Both sides do what follows from the
//! ledger, so that it makes no difference where they were interrupted.

use std::collections::BTreeMap;

pub use fieldmark_api::campaigns::CampaignSpec;
use fieldmark_ledger::campaigns as ledger;
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::campaign::Campaign;
use fieldmark_protocol::machine::StoreError;
use fieldmark_protocol::task::SKEW_MS;

use crate::kernel::context::{CommandResult, Context};
use crate::kernel::output::Event;
use crate::registry::blobs::Blobs;
use crate::series::contributor::Contributor;

mod compose;
mod cost;
mod draft;
mod enrolment;
#[cfg(test)]
mod golden;
mod lead;
mod summary;
#[cfg(test)]
mod tests;

pub(crate) use crate::aggregation::course::awaits_outcome;
pub use crate::aggregation::course::{
    Course, Finished, Lesson, Released, Stage, course, finished, is_step, lesson, outcome, progress,
    under_way,
};
pub use crate::views::verdict::{verdict, worse_than_parent};
pub use compose::{ComposeError, HeadWishes, Wishes, compose, grid, norm_max};
pub use cost::{Cost, epsilon, held_out_needed};
pub use draft::{Trained, comparison_metric, draft, preview};
pub use enrolment::{Charged, Enrolment, charges, enrolment, spent};
pub(crate) use enrolment::{epsilon_max, pays, refusal, unable};
pub(crate) use lead::next_step;
pub use summary::{CampaignStep, CampaignSummary, NamedRelease, Origin, Participant, origin, summary};

/// What a user asks for.
#[derive(Debug, Clone, PartialEq)]
pub enum Request {
    /// Sign and announce a campaign.
    Create(Box<Campaign>),
    /// Take part in a campaign with a dataset, in every step from now on.
    Join(Enrolment),
    /// Run every check of [`Self::Join`], without joining.
    Check(Enrolment),
    /// Take part in a campaign no longer.
    Leave { campaign: RecordId },
}

/// The contributor's state machine.
#[derive(Debug, Default)]
pub(crate) struct Campaigns {
    /// Steps to take part in, with the time of it.
    due: BTreeMap<BatchId, u64>,
}

impl Campaigns {
    /// Takes up what the ledger and the enrolments know.
    pub(crate) fn start(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        for view in ledger::campaigns(&ctx.view)? {
            if enrolment(&ctx.view, &view.id)?.is_some()
                && let Some(last) = ledger::steps(&ctx.view, &view)?.last()
            {
                self.task(ctx, last)?;
            }
        }
        Ok(())
    }

    /// Looks at a task that is new or known from before a restart.
    pub(crate) fn task(&mut self, ctx: &Context<'_>, view: &TaskView) -> Result<(), StoreError> {
        let Some(training) = &view.task.training else {
            return Ok(());
        };
        let open = ctx.now.saturating_add(SKEW_MS) < view.task.closes_at_ms;
        if open && enrolment(&ctx.view, &training.campaign)?.is_some() {
            let opens_at_ms = view.task.opens_at_ms.saturating_sub(SKEW_MS);
            self.due.insert(view.batch(), opens_at_ms);
        }
        Ok(())
    }

    /// Does what is due.
    pub(crate) fn tick(
        &mut self,
        ctx: &mut Context<'_>,
        contributor: &mut Contributor,
        blobs: &mut Blobs,
    ) -> Result<(), StoreError> {
        let due: Vec<BatchId> = ready(&self.due, ctx.now);
        for batch in due {
            self.due.remove(&batch);
            take_part(ctx, contributor, blobs, batch)?;
        }
        Ok(())
    }

    pub(crate) fn deadline(&self) -> u64 {
        self.due.values().copied().min().unwrap_or(u64::MAX)
    }

    /// Does what a user asks for.
    pub(crate) fn request(&mut self, ctx: &mut Context<'_>, request: Request) -> CommandResult {
        match request {
            Request::Create(campaign) => lead::create(ctx, &campaign),
            Request::Join(wish) => self.join(ctx, &wish),
            Request::Check(wish) => enrolment::check(ctx, &wish),
            // A report that is under way goes on.
            Request::Leave { campaign } => enrolment::leave(ctx, &campaign),
        }
    }

    /// Takes part in a campaign, in its open round too.
    fn join(&mut self, ctx: &mut Context<'_>, wish: &Enrolment) -> CommandResult {
        let joined = enrolment::join(ctx, wish)?;
        if joined.is_ok()
            && let Some(view) = ledger::campaign(&ctx.view, &wish.campaign)?
            && let Some(last) = ledger::steps(&ctx.view, &view)?.last()
        {
            self.task(ctx, last)?;
        }
        Ok(joined)
    }
}

fn ready<K: Copy>(all: &BTreeMap<K, u64>, now: u64) -> Vec<K> {
    let due = all.iter().filter(|(_, at)| **at <= now);
    due.map(|(key, _)| *key).collect()
}

/// Joins the batch of a step. The contributor waits for whatever is missing here of the rounds before.
fn take_part(
    ctx: &mut Context<'_>,
    contributor: &mut Contributor,
    blobs: &mut Blobs,
    batch: BatchId,
) -> Result<(), StoreError> {
    let Some(step) = tasks::task(&ctx.view, &batch.task)? else {
        return Ok(());
    };
    let Some(training) = &step.task.training else {
        return Ok(());
    };
    let Some(enrolment) = enrolment(&ctx.view, &training.campaign)? else {
        return Ok(());
    };
    // Anyone can sign a task that names the campaign, and must not make this node leave with it.
    if ctx.now.saturating_add(SKEW_MS) >= step.task.closes_at_ms || !is_step(&ctx.view, &step)? {
        return Ok(());
    }
    let (dataset, mode) = (enrolment.dataset.as_str(), enrolment.mode);
    let refused = match pays(ctx, &step, (dataset, Some(enrolment.epsilon_max), mode))? {
        // None of that passes, and the others need not wait for this node.
        Err(why) => {
            let _left = enrolment::leave(ctx, &enrolment.campaign)?;
            Some(why)
        }
        Ok(()) => {
            let joined = contributor.join_in(ctx, blobs, (step.id, dataset), (mode, None))?;
            joined.err().map(|error| error.message)
        }
    };
    if let Some(detail) = refused {
        ctx.event(Event::Contribution {
            task: step.id,
            state: "refused".to_owned(),
            detail,
        });
    }
    Ok(())
}
