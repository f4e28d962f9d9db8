//! What the choices that limit one company's influence cost in a plan: `per_site`, `positives_max` and the expected class shares.

use fieldmark_api::challenges::{DesignRow, PerSiteCost, PositivesCost, SiteFlaw};
use fieldmark_fl::rehearsal::{Flaw, Rehearsed};
use fieldmark_fl::schema::Schema;
use fieldmark_protocol::task::{ContractClass, SITES_MAX};

use super::PlanOptions;
use crate::specs::challenges::{ChallengeSpec, Draft, SpecError};

/// Most sites that a sentence names.
const NAMED_MAX: usize = 5;

impl Draft<'_> {
    /// The positive class's fraction of the records, if the contract states expected shares.
    #[must_use]
    pub fn prevalence(&self) -> Option<f64> {
        let extra = self.extra().ok()?;
        let positive = extra.positive.or((extra.classes.len() == 2).then_some(1))?;
        let share = self.class_shares().get(usize::from(positive)).copied();
        share.filter(|share| 0.0 < *share && *share < 1.0)
    }

    /// Shares that add up to 1, each at the same place in its expected range. Empty if the contract states none.
    pub(super) fn class_shares(&self) -> Vec<f64> {
        let contract = self.extra().ok().and_then(|extra| extra.contract);
        let Some(contract) = contract.filter(|contract| contract.has_shares()) else {
            return Vec::new();
        };
        let stated = Vec::from_iter(contract.classes.iter().map(ContractClass::share));
        // The classes without a range divide what the others leave.
        let middles: f64 = stated
            .iter()
            .flatten()
            .map(|[low, high]| low.midpoint(*high))
            .sum();
        let free = stated.iter().filter(|range| range.is_none()).count();
        let rest = (1.0 - middles).max(0.0) / free.max(1) as f64;
        let ranges = Vec::from_iter(stated.iter().map(|range| range.unwrap_or([rest; 2])));
        let lows: f64 = ranges.iter().map(|[low, _]| low).sum();
        let widths: f64 = ranges.iter().map(|[low, high]| high - low).sum();
        let place = (1.0 - lows) / widths.max(1e-9);
        ranges
            .iter()
            .map(|[low, high]| low + place * (high - low))
            .collect()
    }

    /// The number of sites that the file allows, or else needs; `None` if they are too many to be released one by one.
    pub(super) fn site_count(&self) -> Option<u32> {
        let sites = self.reports_max().unwrap_or(0).max(self.least());
        (sites <= SITES_MAX).then_some(sites)
    }

    /// Both designs for the same sites. `None` if the challenge could not have results for each site.
    pub(super) fn per_site_cost(&self, options: &PlanOptions) -> Result<Option<PerSiteCost>, SpecError> {
        let sites = match (options.sites.is_empty(), self.site_count()) {
            (true, Some(count)) => self.equal_sites(count),
            _ => options.sites.clone(),
        };
        let count = u32::try_from(sites.len()).unwrap_or(u32::MAX);
        let count = self.reports_max().map_or(count, |most| most.min(count));
        let separate = ChallengeSpec {
            per_site: true,
            replicate_groups: 1,
            reports_expected: if self.per_site {
                self.reports_expected
            } else {
                count
            },
            ..self.0.clone()
        };
        let pooled = ChallengeSpec {
            per_site: false,
            reports_expected: count,
            ..self.0.clone()
        };
        let is_possible = count >= 2 && Draft(&separate).site_mistakes().is_empty();
        let within = is_possible.then(|| Draft(&separate).rehearsed(&sites, options));
        let Some(within) = within.and_then(Result::ok) else {
            return Ok(None);
        };
        Ok(Some(PerSiteCost {
            enabled: self.per_site,
            sites: sites.len(),
            site_spread: options.assumed.site_spread,
            pooled: design(&Draft(&pooled).rehearsed(&sites, options)?)?,
            within_sites: design(&within)?,
            too_small: small_sites(&within)?,
        }))
    }
}

/// `None` without a limit on the positives.
pub(super) fn positives_cost(schema: &Schema) -> Option<PositivesCost> {
    Some(PositivesCost {
        limit: schema.params().statistics.extra.positives_max?,
        noise_factor: (schema.l2_report_squared() as f64 / schema.l2_sensitivity_squared() as f64).sqrt(),
    })
}

/// What a verdict adds about the sites that will have no result. Empty in the pooled design.
pub(super) fn remark(rehearsed: &Rehearsed) -> Result<String, SpecError> {
    let small = rehearsed.per_site.then(|| small_sites(rehearsed)).transpose()?;
    Ok(match small.unwrap_or_default().as_slice() {
        [] => String::new(),
        names if names.len() > NAMED_MAX => {
            format!("; {} sites have too few records for a result", names.len())
        }
        names => format!("; too few records for a result at {}", names.join(", ")),
    })
}

pub(super) fn flaw(flaw: SiteFlaw) -> Flaw {
    match flaw {
        SiteFlaw::InvertedLabels => Flaw::InvertedLabels,
        SiteFlaw::OtherUnits => Flaw::OtherUnits,
        SiteFlaw::ChosenRows => Flaw::ChosenRows,
    }
}

fn design(rehearsed: &Rehearsed) -> Result<DesignRow, SpecError> {
    let expected = rehearsed.expect()?;
    Ok(DesignRow {
        field: expected.field,
        difference: expected.difference,
        told_apart: expected.told_apart,
        chance: expected.neighbours(),
    })
}

fn small_sites(rehearsed: &Rehearsed) -> Result<Vec<String>, SpecError> {
    let name = |at: usize| {
        let named = rehearsed.sites.get(at).filter(|site| !site.name.is_empty());
        named.map_or_else(|| format!("site-{}", at + 1), |site| site.name.clone())
    };
    Ok(rehearsed.small_sites()?.into_iter().map(name).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::specs::challenges::{Plan, SiteSpec};

    const SPEC: &str = r#"
name = "sepsis"
clean_slice = "all"
models = ["a", "b"]
committee = ["x", "y"]
epsilon = 4.0
delta = 1e-6
records_max = 5000
window_seconds = 60
min_batch = 3
metric = "auroc"
classes = ["no", "yes"]
positive = "yes"
slice = [{ name = "all" }]
"#;

    fn spec(keys: &str) -> ChallengeSpec {
        toml::from_str(&format!("{SPEC}{keys}")).unwrap()
    }

    fn plan(keys: &str, options: &PlanOptions) -> Plan {
        Draft(&spec(keys)).plan(options).unwrap()
    }

    #[test]
    fn a_plan_shows_both_designs_and_follows_that_of_the_file() {
        let mut options = PlanOptions::default();
        let pooled = plan("reports_expected = 5", &options);
        let within = plan("reports_expected = 5\nper_site = true", &options);
        let (cost, own) = (pooled.per_site.unwrap(), within.per_site.unwrap());
        assert!(own.enabled && !cost.enabled && own.too_small.is_empty());
        assert_eq!((own.pooled, own.within_sites), (cost.pooled, cost.within_sites));
        // Student's quantile for five sites alone widens it by 1.42.
        let ratio = cost.within_sites.difference / cost.pooled.difference;
        assert!(
            ratio > 1.2 && cost.within_sites.chance < cost.pooled.chance,
            "{cost:?}"
        );
        assert!((pooled.epsilons[0].field - cost.pooled.field).abs() < 1e-9);
        assert!((within.epsilons[0].field - cost.within_sites.field).abs() < 1e-9);
        assert!(within.verdict.words.contains("25000 records at 5 sites"));
        assert!(within.epsilons[0].windows_needed <= Some(1));

        options.assumed.site_spread = 0.03;
        let spread = plan("reports_expected = 5", &options).per_site.unwrap();
        assert_eq!(spread.pooled, cost.pooled);
        assert!(spread.within_sites.difference > 0.035, "{spread:?}");
        assert_eq!(plan("reports_expected = 51", &options).per_site, None);
    }

    #[test]
    fn a_site_that_is_too_small_for_a_result_is_named() {
        let site = |(site, records): (&str, u32)| SiteSpec {
            site: site.to_owned(),
            records,
            ..SiteSpec::default()
        };
        let options = PlanOptions {
            sites: [("north", 5_000), ("port", 10), ("south", 4_000)]
                .map(site)
                .into(),
            ..PlanOptions::default()
        };
        let plan = plan("reports_expected = 3\nper_site = true", &options);
        assert_eq!(plan.per_site.unwrap().too_small, ["port"]);
        assert!(
            plan.verdict
                .words
                .ends_with("too few records for a result at port")
        );
    }

    #[test]
    fn the_limit_on_positives_and_the_class_counts_have_their_cost() {
        let options = PlanOptions::default();
        let shares = "class = [{ name = 'no' }, { name = 'yes', share = [0.2, 0.4] }]\n";
        let counted = plan(shares, &options);
        let limited = plan(&format!("{shares}positives_max = 300"), &options);
        assert_eq!(counted.positives_max, None);
        let noise = (limited.sigma_squared as f64 / counted.sigma_squared as f64).sqrt();
        assert!(noise > 1.2 && (limited.positives_max.unwrap().noise_factor - noise).abs() < 0.02);
        for plan in [counted, limited] {
            let sum: f64 = plan.statistics.iter().map(|row| row.share).sum();
            let counts = plan.statistics.iter().find(|row| row.name == "class-counts");
            assert!((sum - 1.0).abs() < 1e-9 && counts.unwrap().share > 0.0);
        }
        assert!((Draft(&spec(shares)).prevalence().unwrap() - 0.3).abs() < 1e-9);
    }
}
