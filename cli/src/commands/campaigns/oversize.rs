//! What to tell a company whose dataset is larger than a campaign's `records_max`: what that costs, and how to avoid it.

use fieldmark_api::campaigns::CampaignDetail;
use fieldmark_api::clauses;
use fieldmark_fl::privacy::thinning;
use fieldmark_node_core::series::campaigns::{Cost, epsilon};

use super::signed;

/// What the printed join command covers, for a reader whose dataset is not known.
pub(super) fn caveat(campaign: &CampaignDetail) -> Option<String> {
    let (signed, most) = (signed(campaign).ok()?, campaign.summary.records_max);
    let sampled = epsilon(&signed, Cost::for_contributor(&signed, true).ok()?.total());
    let may_thin = thinning::rate(most, u64::from(most) + 1).is_some();
    Some(clauses::large_dataset(most, sampled, may_thin))
}
