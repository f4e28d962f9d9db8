//! What to tell a company whose dataset is larger than a campaign's `records_max`: what that costs, and how to avoid it.

use fieldmark_api::campaigns::CampaignDetail;
use fieldmark_api::challenges::JoinPreview;
use fieldmark_api::datasets::{Dataset, default_bound};
use fieldmark_fl::privacy::thinning;
use fieldmark_node_core::series::campaigns::{Cost, epsilon};

use super::signed;

/// What the printed join command covers, for a reader whose dataset is not known.
pub(super) fn caveat(campaign: &CampaignDetail) -> Option<String> {
    let (signed, most) = (signed(campaign).ok()?, campaign.summary.records_max);
    let sampled = epsilon(&signed, Cost::for_contributor(&signed, true).ok()?.total());
    let thinned = thinning::rate(most, u64::from(most) + 1).map_or(
        "",
        |_| "; stating a bound on its size with --rows-max or --persons-max may avoid that",
    );
    Some(format!(
        "That budget covers a declared size of up to {most} records or persons. A larger dataset is sampled, which costs ε = {:.1}{thinned}.",
        ceiling(sampled)
    ))
}

/// Whether a file or a bound that is not registered yet may lead to sampling. Data with a stated bound is thinned instead, if that is possible.
pub(super) fn may_be_sampled(limit: u32, records: u64, bound: Option<u64>) -> bool {
    bound.unwrap_or(default_bound(records)) > u64::from(limit)
        && bound.and_then(|bound| thinning::rate(limit, bound)).is_none()
}

/// The cost of sampling and the ways around it, or the rate of thinning; `None` if the dataset fits.
pub(super) fn warning(campaign: &CampaignDetail, dataset: &Dataset, preview: &JoinPreview) -> Option<String> {
    let most = campaign.summary.records_max;
    let (units, flag) = match dataset.persons {
        Some(_) => ("persons", "--persons-max"),
        None => ("records", "--rows-max"),
    };
    if !preview.sampled {
        let bound = dataset.stated_max?;
        let rate = thinning::rate(most, bound)?;
        return Some(format!(
            "{flag} {bound} is above the campaign's limit of {most} {units}, so each of them is kept with a probability of {:.1}%, at \
             no extra cost",
            100.0 * rate
        ));
    }
    let cost = ceiling(preview.reveals.epsilon);
    let mut ways = Vec::new();
    if thinning::rate(most, dataset.declaration().units_max).is_some() {
        ways.push(format!(
            "Join with {flag} N, where N is a bound that you would state without counting; the {units} are then thinned at random, at no \
             extra cost."
        ));
    }
    let mut prices = preview.costs.iter().chain(&preview.organisation);
    ways.push(match prices.all(|price| price.rho_after.is_some()) {
        true => format!("To accept the cost, join with --budget {cost:.1}."),
        false => "The privacy budget cannot pay for a sample, whatever --budget you pass.".to_owned(),
    });
    let declared = dataset.declaration().units_max;
    let count = dataset.persons.map_or(dataset.records, |persons| persons.count);
    let rounded = match dataset.stated_max.is_none() && declared > count && declared == default_bound(count) {
        true => " (its count, rounded up to two significant digits)",
        false => "",
    };
    Some(format!(
        "dataset '{}' declares {declared} {units}{rounded}. That is above the campaign's \
         limit of {most}, and a sample of it costs ε = {cost:.1} instead of {:.1}. {} The \
         operator can also create a campaign with a higher `records`. Do not cut the file to size: which rows remain would depend on \
         their count, so one would replace another without being charged.",
        dataset.name,
        ceiling(campaign.summary.epsilon_total),
        ways.join(" ")
    ))
}

/// Rounds up to one decimal, so that a budget of that size is enough.
pub(super) fn ceiling(epsilon: f64) -> f64 {
    (epsilon * 10.0).ceil() / 10.0
}
