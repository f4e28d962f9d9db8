//! The conclusions of a local evaluation with a site column. They rest on the means within sites, never on the pooled scores.

use fieldmark_results::sites::{AcrossSites, SiteAnalysis};
use fieldmark_results::{Evaluated, LocalScores, MetricInfo, MetricValue};

use super::{estimate, merit};

/// What pooled results are, as a note above them.
pub const POOLED_NOTE: &str =
    "These figures ignore the sites, so a model can score well just by recognising the site.";
/// With fewer sites, Student's quantile is more than twice the normal one.
const SITES_ENOUGH: usize = 4;

/// The analysis by site with its metric; `None` without a site column.
#[must_use]
pub fn within_sites(found: &Evaluated) -> Option<(&SiteAnalysis, &MetricInfo)> {
    let metric = found.scoring.as_ref()?.metric(found.site_metric.as_ref()?)?;
    Some((found.sites.as_ref()?, metric))
}

/// The best model within sites against each other one, and what qualifies that; `None` without a site column.
pub(super) fn verdicts(found: &Evaluated) -> Option<Vec<String>> {
    let (analysis, metric) = within_sites(found)?;
    let (label, best) = (&metric.label, analysis.scores.first()?);
    let Some(mean) = best.mean else {
        return Some(vec![format!(
            "{label}: no result within sites, because fewer than two sites have enough records"
        )]);
    };
    let mut lines = Vec::from_iter(analysis.differences.iter().map(|pair| comparison(pair, metric)));
    if lines.is_empty() {
        let (value, lo, hi) = (mean.value, mean.lo, mean.hi);
        let score = estimate(metric, Some(&MetricValue { value, lo, hi }));
        lines.push(format!("{label} within sites: {} scores {score}", best.model));
    }
    let sites = best.sites.iter().flatten().count();
    if sites < SITES_ENOUGH && analysis.winner.is_none() {
        lines.push(format!(
            "With only {sites} sites the confidence intervals are wide, because they allow for differences between sites."
        ));
    }
    lines.extend(analysis.reservation());
    lines.extend(pooled_leader(found, &best.model, metric));
    lines.extend(analysis.contradiction());
    Some(lines)
}

fn comparison(pair: &AcrossSites, metric: &MetricInfo) -> String {
    let (label, best) = (&metric.label, &pair.model);
    let other = pair.minus.as_deref().unwrap_or_default();
    let Some(mean) = pair.mean else {
        return format!("{label} within sites: too few sites to compare {best} and {other}");
    };
    // Subtracting from 0 avoids −0.
    let [value, lo, hi] = match metric.lower_is_better {
        true => [mean.value, mean.hi, mean.lo].map(|number| 0.0 - number),
        false => [mean.value, mean.lo, mean.hi],
    };
    let by = estimate(metric, Some(&MetricValue { value, lo, hi })).replace('%', " points");
    match lo > 0.0 {
        true => format!("{label} within sites: {best} is significantly better than {other}, by {by}"),
        false => format!(
            "{label} within sites: no significant difference between {best} and {other}; the advantage of {best} is {by}"
        ),
    }
}

/// Names the model with the best pooled score, unless it is also first within sites.
fn pooled_leader(found: &Evaluated, first: &str, metric: &MetricInfo) -> Option<String> {
    let pooled = |model: &LocalScores| merit(metric, model.metrics.get(&metric.name).map(|own| own.value));
    let own = pooled(found.models.iter().find(|model| model.name == first)?);
    let leader = found
        .models
        .iter()
        .max_by(|one, other| pooled(one).total_cmp(&pooled(other)))?;
    (pooled(leader) > own).then(|| {
        format!(
            "{} has the best pooled score, but is not first within sites.",
            leader.name
        )
    })
}
