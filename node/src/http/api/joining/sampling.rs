//! What to tell a company whose dataset is larger than a campaign's `records_max`: what that costs, and how to avoid it.

use fieldmark_api::challenges::JoinPreview;
use fieldmark_api::datasets::{Dataset, default_bound};
use fieldmark_api::joins::sufficient_limit;
use fieldmark_fl::privacy::thinning;

use super::Offer;

/// The cost of sampling and the ways around it, or the rate of thinning; `None` if the dataset fits.
pub(super) fn warning(offer: &Offer, dataset: &Dataset, preview: &JoinPreview) -> Option<String> {
    let most = offer.task().statistics.records_max;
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
    let cost = sufficient_limit(preview.reveals.epsilon);
    let declared = dataset.declaration().units_max;
    let mut ways = Vec::new();
    if thinning::rate(most, declared).is_some() {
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
    let count = dataset.persons.map_or(dataset.records, |persons| persons.count);
    let rounded = match dataset.stated_max.is_none() && declared > count && declared == default_bound(count) {
        true => " (its count, rounded up to two significant digits)",
        false => "",
    };
    Some(format!(
        "dataset '{}' declares {declared} {units}{rounded}. That is above the campaign's \
         limit of {most}, so it is sampled, which costs ε = {cost:.1} instead of {:.1}. {} The \
         operator can also create a campaign with a higher `records`. Do not cut the file to size: which rows remain would depend on \
         their count, so one would replace another without being charged.",
        dataset.name,
        sufficient_limit(offer.epsilon()),
        ways.join(" ")
    ))
}
