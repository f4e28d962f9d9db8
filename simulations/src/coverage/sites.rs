//! The coverage and the width of the mean within sites, its verdict, and its section of the page.

use fieldmark_fl::coverage::StudyError;
use fieldmark_fl::coverage::sites::{COUNTS, METRICS, SiteStudy};
use serde::Serialize;

use super::page::percent;
use super::{CoverageOptions, SPARSE_SHARE};
use crate::parallel;

/// Least coverage of the interval of a mean.
const COVERAGE_MIN: f64 = 0.93;
/// Most challenges in each setting.
const CHALLENGES_MAX: u64 = 4_000;

const SECTION: &str = "
## Results for each site

With `per_site`, a score is the mean within sites. Two models are compared on 10% positives, at ε = 4 with two aggregators. Equal sites
have 5,000 records each; uneven ones have 300, 50,000, 1,000, 15,000 and 5,000 in turn. With a spread, each site samples from one of 40
populations, whose true scores have a standard deviation of about 0.03, and the true value is the mean over those. Each setting has up
to 4,000 challenges, drawn from up to 1,000 measured sites of each size. The target is at least 93%. *±* is the mean half width.

| metric | spread | sites | sizes | estimable | score | ± | difference | ± | |
| --- | --- | --: | --- | --: | --: | --: | --: | --: | --- |
";

/// One setting of challenges with results for each site.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct SiteCoverage {
    pub metric: &'static str,
    /// Whether the sites' true values differ.
    pub has_spread: bool,
    /// The number of sites.
    pub sites: usize,
    /// Whether the sites have 300 to 50,000 records, instead of 5,000 each.
    pub is_uneven: bool,
    /// Fraction of challenges in which both means could be estimated.
    pub estimable: f64,
    /// Coverage of the interval of a model's mean.
    pub score: f64,
    /// Its mean half width.
    pub score_half_width: f64,
    /// Coverage of the interval of the mean difference.
    pub difference: f64,
    /// Its mean half width.
    pub difference_half_width: f64,
    pub passed: bool,
}

pub(super) fn run(options: &CoverageOptions) -> Result<Vec<SiteCoverage>, StudyError> {
    let challenges = options.challenges.min(CHALLENGES_MAX);
    let cases = METRICS
        .into_iter()
        .flat_map(|metric| [(metric, false), (metric, true)]);
    let rows = parallel::map(cases, options.threads, |(metric, has_spread)| {
        let study = SiteStudy::new(metric, has_spread, challenges)?;
        let row = |(sites, is_uneven)| {
            let [score, difference] = study.run(sites, is_uneven, challenges);
            let estimable = score.estimable.min(difference.estimable);
            SiteCoverage {
                metric,
                has_spread,
                sites,
                is_uneven,
                estimable,
                score: score.covered,
                score_half_width: score.half_width,
                difference: difference.covered,
                difference_half_width: difference.half_width,
                passed: score.covered.min(difference.covered) >= COVERAGE_MIN && estimable >= SPARSE_SHARE,
            }
        };
        let settings = COUNTS
            .into_iter()
            .flat_map(|sites| [(sites, false), (sites, true)]);
        Ok::<_, StudyError>(Vec::from_iter(settings.map(row)))
    })?;
    Ok(rows.concat())
}

pub(super) fn markdown(rows: &[SiteCoverage]) -> String {
    let mut text = String::from(SECTION);
    for row in rows {
        text.push_str(&format!(
            "| `{}` | {} | {} | {} | {} | {} | {:.3} | {} | {:.3} | {} |\n",
            row.metric,
            if row.has_spread { "yes" } else { "no" },
            row.sites,
            if row.is_uneven { "uneven" } else { "equal" },
            percent(row.estimable),
            percent(row.score),
            row.score_half_width,
            percent(row.difference),
            row.difference_half_width,
            if row.passed { "" } else { "✗" }
        ));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "slow: many runs or records"]
    fn the_mean_within_sites_is_covered_for_few_and_uneven_sites() {
        let options = CoverageOptions {
            challenges: CHALLENGES_MAX,
            threads: 0,
        };
        let rows = run(&options).unwrap();
        println!("{}", markdown(&rows));
        assert_eq!(rows.len(), 32);
        assert!(rows.iter().all(|row| row.passed));
    }
}
