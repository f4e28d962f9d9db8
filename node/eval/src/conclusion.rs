//! The [`Conclusion`] of a local evaluation: the order of the models, and their comparisons in words.
//!
//! Comparisons use the simultaneous bounds, as the ranks do. With a site column, they rest on the means within sites, never on the
//! pooled scores.

use fieldmark_fl::cast::to_u64;
use fieldmark_fl::normal::Z95;
use fieldmark_fl::rank::simultaneous_deviations;
use fieldmark_fl::registry::{ACCURACY, MAE};
use fieldmark_results::number::estimate;
use fieldmark_results::sites::{AcrossSites, SiteAnalysis, SiteEstimate};
use fieldmark_results::{
    Compared, Conclusion, ConditionsTested, Evaluated, IMBALANCED_MAJORITY, LocalScores, MetricInfo,
    MetricValue, ModelDifference, RankedModel, Warning,
};

#[cfg(test)]
mod tests;

/// With fewer sites, Student's quantile is more than twice the normal one.
const SITES_ENOUGH: usize = 4;
/// The normal quantile for a power of 80%.
const Z_POWER: f64 = 0.841_621_233_572_914;

/// Concludes from a result whose scores, ranks and comparisons are final.
#[must_use]
pub fn conclude(found: &Evaluated, notes: Vec<String>, warnings: Vec<Warning>) -> Conclusion {
    let conclusion = match within_sites(found) {
        Some((analysis, metric)) => of_sites(found, analysis, metric),
        None => of_all_records(found),
    };
    let tested = Vec::from_iter(
        ranked(found)
            .into_iter()
            .filter_map(|model| Some((model.name.as_str(), model.tested.as_ref()?))),
    );
    let has_findings = found.models.iter().all(|model| !model.findings.is_empty());
    let requested = found
        .scoring
        .as_ref()
        .and_then(|scoring| scoring.ranked_by.as_deref());
    let is_accuracy = requested.is_none_or(|metric| metric == ACCURACY.name);
    Conclusion {
        headlines: match is_accuracy && found.classes.len() != 1 {
            true => ConditionsTested::describe_recalls(&tested),
            false => Vec::new(),
        },
        coverage: tested
            .first()
            .and_then(|(_, tested)| tested.describe(has_findings)),
        notes,
        ..conclusion
    }
    .with_warnings(warnings)
}

/// The analysis by site with its metric; `None` without a site column.
#[must_use]
pub fn within_sites(found: &Evaluated) -> Option<(&SiteAnalysis, &MetricInfo)> {
    let metric = found.scoring.as_ref()?.metric(found.site_metric.as_ref()?)?;
    Some((found.sites.as_ref()?, metric))
}

/// The display name of a score that is not in the registry.
#[must_use]
pub fn score_title(found: &Evaluated) -> &str {
    let overall = found.models.iter().find_map(|model| model.overall.as_ref());
    match overall.map_or("accuracy", |overall| overall.metric.as_str()) {
        "equal" => "exact match",
        "tests_passed" => "pass rate",
        "json" => "field match",
        "judge" => "LLM-judge score",
        other => fieldmark_scorers::Scorer::named(other).map_or(other, |scorer| scorer.title),
    }
}

/// Whether several models would be ranked by accuracy on imbalanced labels, without the user having asked for that.
#[must_use]
pub fn is_unranked(found: &Evaluated) -> bool {
    let is_imbalanced = found
        .baseline
        .as_ref()
        .is_some_and(|baseline| (IMBALANCED_MAJORITY..1.0).contains(&baseline.score));
    found.models.len() > 1
        && found.scoring.as_ref().map_or(is_imbalanced, |scoring| {
            scoring.imbalanced && scoring.ranked_by.is_none()
        })
}

/// The metric of the overall scores. `title` names a score that is not in the registry.
#[must_use]
pub fn headline(found: &Evaluated, title: &str) -> MetricInfo {
    let is_regression = found
        .models
        .iter()
        .any(|model| model.mean_absolute_error.is_some());
    let overall = found.models.iter().find_map(|model| model.overall.as_ref());
    let known = found
        .scoring
        .as_ref()
        .and_then(|scoring| scoring.ranking().or_else(|| scoring.metric(&overall?.metric)));
    known.cloned().unwrap_or_else(|| MetricInfo {
        label: if is_regression { "R²" } else { title }.to_owned(),
        percentage: !is_regression,
        ..MetricInfo::default()
    })
}

/// The models, best first, which is within sites if there are any; in the given order if [`is_unranked`].
#[must_use]
pub fn ranked(found: &Evaluated) -> Vec<&LocalScores> {
    let (mut models, metric) = (Vec::from_iter(&found.models), headline(found, ""));
    let merit = |model: &LocalScores| merit(&metric, model.overall.as_ref().map(|overall| overall.value));
    if let Some(sites) = &found.sites {
        models.sort_by_key(|model| sites.scores.iter().position(|score| score.model == model.name));
    } else if !is_unranked(found) {
        models.sort_by(|a, b| a.ranks.cmp(&b.ranks).then(merit(b).total_cmp(&merit(a))));
    }
    models
}

fn merit(metric: &MetricInfo, value: Option<f64>) -> f64 {
    value.map_or(f64::NEG_INFINITY, |value| {
        if metric.lower_is_better { -value } else { value }
    })
}

fn of_all_records(found: &Evaluated) -> Conclusion {
    let metric = headline(found, score_title(found));
    let is_ranked = !found.comparisons.is_empty() && !is_unranked(found);
    let entry = |model: &LocalScores| RankedModel {
        name: model.name.clone(),
        score: model.overall.as_ref().map(|overall| MetricValue {
            value: overall.value,
            lo: overall.lo,
            hi: overall.hi,
        }),
        ranks: is_ranked.then_some(model.ranks),
        findings: model.findings.clone(),
    };
    let mut conclusion = Conclusion {
        metric: metric.label.clone(),
        models: ranked(found).into_iter().map(entry).collect(),
        ..Conclusion::default()
    };
    if is_ranked {
        // By default, regression models show R², but are compared by their absolute errors.
        let error = found
            .scoring
            .as_ref()
            .filter(|scoring| scoring.ranked_by.is_none());
        let metric = error
            .and_then(|scoring| scoring.metric(MAE.name))
            .unwrap_or(&metric);
        for pair in against_best(&found.comparisons) {
            compare(&mut conclusion, found, pair, metric);
        }
    } else {
        let metrics = found.scoring.iter().flat_map(|scoring| &scoring.metrics);
        for metric in metrics.filter(|metric| metric.shown) {
            if let Some(closest) = against_best(&metric.comparisons).first() {
                compare(&mut conclusion, found, closest, metric);
            }
        }
    }
    conclusion.statements.extend(only_score(&conclusion, &metric));
    conclusion
}

/// The comparisons of the best model, the closest first.
fn against_best(pairs: &[Compared]) -> Vec<&Compared> {
    let wins = |model: &u64| pairs.iter().filter(|pair| pair.better == *model).count();
    let best = pairs.iter().map(|pair| pair.better).max_by_key(wins);
    let mut own = Vec::from_iter(pairs.iter().filter(|pair| Some(pair.better) == best));
    own.sort_by(|a, b| a.difference.total_cmp(&b.difference));
    own
}

/// Adds the difference of a pair, and its statement.
fn compare(conclusion: &mut Conclusion, found: &Evaluated, pair: &Compared, metric: &MetricInfo) {
    let name = |at: u64| Some(found.models.get(usize::try_from(at).ok()?)?.name.clone());
    let [lo, hi] = pair.simultaneous;
    let difference = ModelDifference {
        metric: metric.label.clone(),
        better: name(pair.better).unwrap_or_default(),
        worse: name(pair.worse).unwrap_or_default(),
        advantage: MetricValue {
            value: pair.difference,
            lo,
            hi,
        },
    };
    let remark = match records_needed(found, pair) {
        _ if metric.conservative => {
            " (conservative comparison: this metric has no paired interval)".to_owned()
        }
        _ if pair.is_significant() => " (paired comparison)".to_owned(),
        Some(needed) => format!("; about {needed} records needed"),
        None => String::new(),
    };
    conclusion.statements.push(difference.describe(metric) + &remark);
    conclusion.differences.push(difference);
}

/// The records that would separate a pair among all these models, rounded up to two significant digits. `None` if there are as many.
fn records_needed(found: &Evaluated, pair: &Compared) -> Option<u64> {
    let z = simultaneous_deviations(u16::try_from(found.models.len()).ok()?);
    let factor = ((z + Z_POWER) / (Z95 + Z_POWER)).powi(2);
    let needed = to_u64((pair.records_needed? as f64 * factor).round());
    let unit = 10_u64.pow(needed.max(1).ilog10().saturating_sub(1));
    (needed > found.records).then(|| needed.div_ceil(unit).saturating_mul(unit))
}

/// The statement on a single model.
fn only_score(conclusion: &Conclusion, metric: &MetricInfo) -> Option<String> {
    let [only] = conclusion.models.as_slice() else {
        return None;
    };
    let score = estimate(metric, Some(&only.score?));
    Some(format!("{}: {} scores {score}", conclusion.metric, only.name))
}

fn of_sites(found: &Evaluated, analysis: &SiteAnalysis, metric: &MetricInfo) -> Conclusion {
    let label = format!("{} within sites", metric.label);
    let entry = |(model, across): (&LocalScores, &AcrossSites)| RankedModel {
        name: model.name.clone(),
        score: across
            .mean
            .map(|SiteEstimate { value, lo, hi }| MetricValue { value, lo, hi }),
        ranks: ranks_within_sites(analysis, across, metric),
        findings: model.findings.clone(),
    };
    let mut conclusion = Conclusion {
        metric: label.clone(),
        models: ranked(found)
            .into_iter()
            .zip(&analysis.scores)
            .map(entry)
            .collect(),
        ..Conclusion::default()
    };
    let Some(best) = analysis.scores.first().filter(|best| best.mean.is_some()) else {
        let cause = "fewer than two sites have enough records";
        conclusion.statements.push(format!(
            "{}: no result within sites, because {cause}",
            metric.label
        ));
        return conclusion;
    };
    let mut statements = Vec::from_iter(only_score(&conclusion, metric));
    for pair in &analysis.differences {
        let worse = pair.minus.clone().unwrap_or_default();
        let Some(advantage) = advantage(pair, metric) else {
            statements.push(format!(
                "{label}: too few sites to compare {} and {worse}",
                pair.model
            ));
            continue;
        };
        let difference = ModelDifference {
            metric: label.clone(),
            better: pair.model.clone(),
            worse,
            advantage,
        };
        statements.push(difference.describe(metric));
        conclusion.differences.push(difference);
    }
    let sites = best.sites.iter().flatten().count();
    if sites < SITES_ENOUGH && analysis.winner.is_none() {
        statements.push(format!(
            "With only {sites} sites the confidence intervals are wide, because they allow for differences between sites."
        ));
    }
    statements.extend(pooled_leader(found, &best.model, metric));
    Conclusion {
        statements,
        ..conclusion
    }
}

/// The mean of a difference, positive in favour of its first model.
fn advantage(pair: &AcrossSites, metric: &MetricInfo) -> Option<MetricValue> {
    let mean = pair.mean?;
    // Subtracting from 0 avoids −0.
    let [value, lo, hi] = match metric.lower_is_better {
        true => [mean.value, mean.hi, mean.lo].map(|number| 0.0 - number),
        false => [mean.value, mean.lo, mean.hi],
    };
    Some(MetricValue { value, lo, hi })
}

/// Only the best model is compared with the others, so their rank sets are conservative.
fn ranks_within_sites(analysis: &SiteAnalysis, score: &AcrossSites, metric: &MetricInfo) -> Option<[u64; 2]> {
    let mut ranks = [1, analysis.scores.len() as u64];
    for pair in &analysis.differences {
        if advantage(pair, metric).is_some_and(|by| by.lo > 0.0) {
            ranks[0] += u64::from(pair.minus.as_ref() == Some(&score.model));
            ranks[1] -= u64::from(pair.model == score.model);
        }
    }
    (score.mean.is_some() && analysis.scores.len() > 1).then_some(ranks)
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
