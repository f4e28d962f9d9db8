//! Campaigns: a release is trained in rounds on data that stays where it is.
//!
//! The author's node signs one round after the other, as it does with feedback windows: the next once the last is released,
//! or the same again once its time is over. After the last it publishes what came of them, and opens the comparison with the
//! base. A company's node takes part in every step of the campaigns that its owner joined. Both sides do what follows from the
//! ledger, so that it makes no difference where they were interrupted.

pub use fieldmark_api::campaigns::CampaignSpec;
use fieldmark_protocol::campaign::Campaign;

use crate::kernel::context::{CommandResult, Context};

mod compose;
mod cost;
mod draft;
mod enrolment;
#[cfg(test)]
mod golden;
mod improve;
mod lead;
mod measures;
mod selection;
mod summary;
mod table;
#[cfg(test)]
pub(crate) mod tests;
mod waiting;

pub(crate) use crate::aggregation::course::awaits_outcome;
pub use crate::aggregation::course::{
    Course, Finished, Lesson, Released, Stage, Trainer, basis, course, finished, first_refusal, is_step,
    is_table, lesson, outcome, progress, under_way,
};
pub use crate::views::news::open_campaigns;
pub use crate::views::verdict::{campaign_of, verdict, worse_than_parent};
pub use compose::{ComposeError, HeadWishes, Wishes, compose, grid, norm_max};
pub(super) use cost::is_parallel;
pub use cost::{Cost, epsilon, held_out_needed, is_sampled};
pub use draft::{Trained, draft, preview};
pub use enrolment::{Charged, Enrolment, charges, enrolment, spent};
pub(super) use enrolment::{announce, as_task, is_over, join, reserve, returned, unable};
pub use improve::{Improvable, ImprovedPart, ModelSeries};
pub(crate) use lead::next_step;
pub use measures::comparison_metric;
pub use selection::with_selection;
pub use summary::{CampaignStep, CampaignSummary, NamedRelease, Origin, Participant, origin, summary};
pub use table::table_contract;
pub(super) use waiting::announce_ready;
pub use waiting::shortfall;

/// What a campaign's author asks for.
#[derive(Debug, Clone, PartialEq)]
pub enum Request {
    /// Sign and announce a campaign.
    Create(Box<Campaign>),
    /// The same for a campaign on a last layer, with the encoded basis that it names.
    CreateWithBasis(Box<Campaign>, Vec<u8>),
}

/// Handles a user's request.
pub(crate) fn request(ctx: &mut Context<'_>, request: Request) -> CommandResult {
    match request {
        Request::Create(campaign) => lead::create(ctx, &campaign, &[]),
        Request::CreateWithBasis(campaign, basis) => lead::create(ctx, &campaign, &basis),
    }
}
