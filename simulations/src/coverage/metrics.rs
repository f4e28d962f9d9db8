//! The coverage and the width of every ranking metric, and its verdict.

use fieldmark_fl::coverage::StudyError;
use fieldmark_fl::coverage::ranked::{Counts, SETTINGS, cases};
use serde::Serialize;

use super::{CoverageOptions, SPARSE_SHARE, least};
use crate::parallel;

/// Least coverage of a ranking metric's intervals and rank sets.
const COVERAGE_MIN: f64 = 0.93;
/// Most challenges in each setting. A coverage of 95% is then four standard errors above the least.
const CHALLENGES_MAX: u64 = 2_000;

/// One ranking metric in one scenario, over all settings.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct MetricCoverage {
    pub metric: &'static str,
    pub scenario: &'static str,
    /// Fraction of values that could be estimated.
    pub estimable: f64,
    /// Coverage of the full interval: the minimum over models and settings.
    pub full: f64,
    /// How often the intervals of all differences held at once: the minimum over settings.
    pub differences: f64,
    /// Mean half width of the full interval in the last setting.
    pub half_width: f64,
    /// In the last setting: the half width of a difference over that of a paired test on the pooled records without noise. The
    /// maximum over the pairs that are usually compared.
    pub width_ratio: Option<f64>,
    /// The target for that ratio, if there is one.
    pub width_ratio_max: Option<f64>,
    pub passed: bool,
}

pub(super) fn run(options: &CoverageOptions) -> Result<Vec<MetricCoverage>, StudyError> {
    let runs = options.challenges.min(CHALLENGES_MAX);
    let challenges = runs as f64;
    parallel::map(cases().into_iter(), options.threads, |(metric, scenario)| {
        let study = scenario.study(metric)?;
        let settings = SETTINGS.iter().map(|setting| study.run(*setting, runs));
        let settings: Vec<Counts> = settings.collect::<Result<_, _>>()?;
        let estimated = |counts: &Counts| counts.models.iter().map(|(count, _)| *count as f64).sum::<f64>();
        let cells = settings.iter().flat_map(|counts| counts.models.iter().copied());
        // Too few intervals give no reliable fraction, so their misses are counted against a quarter of the challenges.
        let full = least(cells.clone().map(|(count, covered)| {
            1.0 - (count - covered) as f64 / (count as f64).max(SPARSE_SHARE * challenges)
        }));
        let differences = least(settings.iter().map(|counts| counts.ranks as f64 / challenges));
        let estimable = settings.iter().map(estimated).sum::<f64>() / (challenges * cells.count() as f64);
        let ratios = settings
            .last()
            .into_iter()
            .flat_map(|last| last.ratios.iter().copied());
        let (width_ratio, width_ratio_max) = (
            ratios.filter(|ratio| ratio.is_finite()).reduce(f64::max),
            scenario.ratio_max(metric),
        );
        let is_narrow = width_ratio_max.is_none_or(|most| width_ratio.is_some_and(|ratio| ratio <= most));
        Ok(MetricCoverage {
            width_ratio,
            width_ratio_max,
            metric: metric.name,
            scenario: scenario.name,
            estimable,
            full,
            differences,
            half_width: settings.last().map_or(0.0, |last| {
                last.widths.to_f64() / (2.0 * estimated(last).max(1.0))
            }),
            passed: full.min(differences) >= COVERAGE_MIN && estimable >= SPARSE_SHARE && is_narrow,
        })
    })
}
