//! Describes the results for each site, for leaderboards and for local evaluations. `fieldmark_fl::sites` computes them.

use fieldmark_fl::cast::to_u64;
use fieldmark_fl::interval::Micro;
use fieldmark_fl::normal::Z95;
use fieldmark_fl::rank::simultaneous_deviations;
use fieldmark_fl::sites::{Effect, Quantity, Site, Sites};
use fieldmark_results::sites::{AcrossSites, SiteAnalysis, SiteEstimate, SiteRow, SiteValue};

mod local;

pub(crate) use local::SiteTallies;

/// The whole analysis, given the names of the sites and of the models in their order in `sites`.
#[must_use]
pub fn analysis(sites: &Sites, site_names: &[String], models: &[String]) -> SiteAnalysis {
    let name = |model: u16| models.get(usize::from(model)).cloned().unwrap_or_default();
    let order = sites.order();
    let best = order.first().copied().unwrap_or(0);
    let differences = order
        .iter()
        .skip(1)
        .map(|other| Quantity::Difference(best, *other));
    let leading = differences.clone().next().unwrap_or(Quantity::Score(best));
    let row = |((at, site), (site_name, contradicts)): ((usize, &Site), (&String, bool))| {
        let rest = sites.without(at);
        let mean_without = mean(&rest, leading);
        SiteRow {
            name: site_name.clone(),
            records: to_u64(site.records.round()),
            contradicts,
            first_without: mean_without.and(rest.order().first().copied()).map(name),
            significant_without: rest.winner().is_some(),
            mean_without,
        }
    };
    let marked = site_names.iter().zip(sites.contradicting());
    let winner = sites.winner();
    let survives = |site| sites.without(site).winner() == winner;
    let plot = |quantity| across(sites, quantity, &name);
    SiteAnalysis {
        sites: sites.sites.iter().enumerate().zip(marked).map(row).collect(),
        scores: order.iter().copied().map(Quantity::Score).map(plot).collect(),
        differences: differences.map(plot).collect(),
        winner: winner.map(name),
        winner_survives: winner.is_some() && (0..sites.sites.len()).all(survives),
    }
}

fn across(sites: &Sites, quantity: Quantity, name: &dyn Fn(u16) -> String) -> AcrossSites {
    let (model, minus) = match quantity {
        Quantity::Score(model) => (model, None),
        Quantity::Difference(model, other) => (model, Some(other)),
    };
    let pooled = sites.pooled(quantity);
    let value = |effect: Effect| SiteValue {
        estimate: estimate(sites, quantity, effect.value, effect.interval()),
        standard_error: rounded(effect.variance().sqrt()),
        weight: rounded(pooled.map_or(1.0, |pooled| pooled.share(&effect))),
    };
    let prediction = pooled.and_then(|pooled| pooled.prediction());
    AcrossSites {
        model: name(model),
        minus: minus.map(name),
        sites: sites
            .effects(quantity)
            .into_iter()
            .map(|effect| effect.map(value))
            .collect(),
        mean: mean(sites, quantity),
        spread: pooled.map(|pooled| rounded(pooled.between)),
        prediction: prediction.map(|ends| ends.map(|end| rounded(sites.scale.clamp(quantity, end)))),
    }
}

fn mean(sites: &Sites, quantity: Quantity) -> Option<SiteEstimate> {
    let z = match quantity {
        Quantity::Score(_) => Z95,
        Quantity::Difference(..) => simultaneous_deviations(sites.models),
    };
    let pooled = sites.pooled(quantity)?;
    Some(estimate(sites, quantity, pooled.mean, pooled.interval(z)))
}

fn estimate(sites: &Sites, quantity: Quantity, value: f64, [low, high]: [f64; 2]) -> SiteEstimate {
    let [value, lo, hi] = [value, low, high].map(|value| rounded(sites.scale.clamp(quantity, value)));
    SiteEstimate { value, lo, hi }
}

fn rounded(value: f64) -> f64 {
    Micro::from_f64(value).to_f64()
}
