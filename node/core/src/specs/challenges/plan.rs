//! The plan of a challenge: what accuracy to expect, what each statistic costs, and whether it will tell
//! its models apart. Needs no node.

use std::collections::BTreeSet;
use std::sync::Arc;

use fieldmark_api::challenges::{Similarity, SmallestGap};
use fieldmark_api::per_person;
use fieldmark_fl::cast::to_u64;
use fieldmark_fl::metrics::guide;
use fieldmark_fl::privacy::Rho;
use fieldmark_fl::registry::PairedSum;
use fieldmark_fl::rehearsal::{Answers, Assumed, Expected, NEEDED_CHANCE, Noise, Rehearsed, Site, least};
use fieldmark_fl::schema::{Block, ENTRIES_MAX, Family, Schema};
use fieldmark_protocol::task::{EPSILON_MICRO, REPLICATE_GROUPS_MAX, REPORTS_MAX};

use super::{
    Draft, EpsilonRow, GroupsCost, Neighbours, Plan, PlanRow, PlannedSites, SiteSpec, SpecError,
    StatisticRow, Verdict, ranking,
};
use crate::aggregation::params;

mod designs;

/// Most windows that a plan looks for.
const WINDOWS_MAX: u64 = 1_000;
/// Most times the records that a plan looks for.
const TIMES_MAX: f64 = 1e6;
/// Usual lengths of windows, in hours.
const WINDOW_HOURS: [f64; 14] = [
    0.25, 0.5, 1.0, 2.0, 4.0, 8.0, 12.0, 24.0, 48.0, 72.0, 120.0, 168.0, 336.0, 720.0,
];
/// Part of the reports that a window should be long enough for.
const IN_TIME: f64 = 0.95;

/// What a plan is about.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct PlanOptions {
    /// What is assumed of models and records.
    pub assumed: Assumed,
    /// Who takes part; nobody: companies that each count as many records as a report may.
    pub sites: Vec<SiteSpec>,
    /// ε to compare; none: that of the challenge.
    pub epsilons: Vec<f64>,
    /// What was measured of one's own models and data, in the place of what is assumed.
    pub answers: Option<Arc<Answers>>,
}

impl Draft<'_> {
    /// Replaces assumptions by what the public rows show. The score leaves room for the gaps between the models.
    #[must_use]
    pub fn informed(&self, assumed: Assumed, found: Similarity) -> Assumed {
        let reach = assumed.gap * self.models.len() as f64 / 2.0;
        let auroc = found
            .prevalence
            .and(found.auroc)
            .map(|auroc| (auroc * 100.0).round() / 100.0);
        Assumed {
            model_correlation: found.correlation,
            score: auroc.map_or(assumed.score, |auroc| {
                auroc.min(((1.0 - reach) * 100.0).floor() / 100.0)
            }),
            prevalence: found.prevalence.unwrap_or(assumed.prevalence),
            ..assumed
        }
    }

    /// What to expect of the challenge.
    ///
    /// # Errors
    /// [`SpecError`] for a specification whose numbers do not fit together.
    pub fn plan(&self, options: &PlanOptions) -> Result<Plan, SpecError> {
        let schema = self.schema()?;
        let privacy = self.privacy(&schema)?;
        let least = self.least();
        let (usual, many) = match self.site_count().filter(|_| self.per_site) {
            Some(sites) => (sites, sites),
            None => (self.reports_expected.max(least), least.saturating_mul(10)),
        };
        let sites = match options.sites.is_empty() {
            true => self.equal_sites(usual),
            false => options.sites.clone(),
        };
        let reports = BTreeSet::from([least, usual, many]);
        let expected = match options.sites.is_empty() {
            true => reports
                .into_iter()
                .map(|reports| row(&self.rehearsed(&self.equal_sites(reports), options)?))
                .collect::<Result<_, _>>()?,
            false => vec![row(&self.rehearsed(&sites, options)?)?],
        };
        let own = [self.epsilon];
        let asked = match options.epsilons.is_empty() {
            true => own.as_slice(),
            false => &options.epsilons,
        };
        let rows = asked
            .iter()
            .map(|epsilon| self.epsilon_row(*epsilon, &sites, options));
        let epsilons = rows.collect::<Result<Vec<EpsilonRow>, _>>()?;
        // The words are about the first ε that will do, or else the last.
        let told = epsilons.iter().find(|row| row.separable).or(epsilons.last());
        let mut spec = self.0.clone();
        spec.epsilon = told.map_or(self.epsilon, |row| row.epsilon);
        let told = Draft(&spec);
        let rehearsed = told.rehearsed(&sites, options)?;
        let (score, gap) = score_and_gap(&rehearsed);
        Ok(Plan {
            sigma_squared: privacy.sigma_squared,
            l2_squared: privacy.l2_squared,
            entries: schema.len(),
            score,
            gap,
            assumptions: self.assumptions(&rehearsed),
            smallest_gap: smallest_gap(&rehearsed)?,
            view_correlation: options.assumed.view_correlation,
            model_correlation: options.assumed.model_correlation,
            public_rows: None,
            expected,
            statistics: statistics(&schema),
            verdict: told.verdict(&rehearsed, &sites, options)?,
            epsilons,
            sites: (!options.sites.is_empty())
                .then(|| planned(&rehearsed, &sites))
                .transpose()?,
            replicate_groups: self.groups_cost(&schema, &self.rehearsed(&sites, options)?)?,
            per_site: self.per_site_cost(options)?,
            positives_max: designs::positives_cost(&schema),
        })
    }

    /// The challenge with these sites, as it will be measured.
    ///
    /// # Errors
    /// [`SpecError`] for a specification whose numbers do not fit together.
    pub fn rehearsed(&self, sites: &[SiteSpec], options: &PlanOptions) -> Result<Rehearsed, SpecError> {
        let schema = self.schema()?;
        let noises = self
            .committee
            .len()
            .saturating_mul(usize::try_from(self.replicate_groups).unwrap_or(1));
        let window = self.window_seconds as f64 / 3_600.0;
        let severity = |site: &SiteSpec, slice: &str| site.severity.get(slice).copied().unwrap_or(Some(1.0));
        let site = |site: &SiteSpec| Site {
            name: site.site.clone(),
            records: site.records,
            severity: self
                .slice
                .iter()
                .map(|slice| severity(site, &slice.name))
                .collect(),
            bias: site.bias,
            dropout: site.dropout,
            late: site.hours.map_or(0.0, |hours| late(window, hours)),
            dishonest: site.dishonest,
            flaw: site.flaw.map(designs::flaw),
            accuracy: None,
        };
        let reports_max = self.reports_max().filter(|_| self.per_site);
        Ok(Rehearsed {
            per_site: self.per_site,
            class_shares: self.class_shares(),
            noise: Noise {
                sigma_squared: self.privacy(&schema)?.sigma_squared,
                count: u8::try_from(noises).unwrap_or(u8::MAX),
            },
            schema,
            sites: sites.iter().map(site).collect(),
            assumed: Assumed {
                has_quantile_edges: self.public_rows.is_some(),
                ..options.assumed
            },
            answers: options.answers.clone(),
            least_reports: usize::try_from(self.least()).unwrap_or(usize::MAX),
            reports_expected: usize::try_from(reports_max.unwrap_or(self.reports_expected)).unwrap_or(0),
        })
    }

    /// What is assumed for a ranking metric.
    fn assumptions(&self, rehearsed: &Rehearsed) -> Option<String> {
        let extra = self.extra().ok().filter(|extra| extra.ranking.is_some())?;
        let mut words = ranking::assumptions(&extra, &rehearsed.assumed);
        words.extend(
            self.lacks_classes()
                .then_some(" (list `classes` if there are more)"),
        );
        let errors = rehearsed
            .metric_values()
            .into_iter()
            .filter_map(|(_, error)| error);
        let fix = if self.public_rows.is_some() {
            "more `bins`"
        } else {
            "`public_rows`"
        };
        words.extend(
            errors
                .reduce(f64::max)
                .map(|error| format!("; they include a binning error of {error:.4}, which {fix} reduce")),
        );
        Some(words)
    }

    /// Companies that each count as many records as a report may.
    fn equal_sites(&self, reports: u32) -> Vec<SiteSpec> {
        let site = SiteSpec {
            records: self.records_max,
            ..SiteSpec::default()
        };
        vec![site; usize::try_from(reports).unwrap_or(0)]
    }

    /// Fewest reports that are released: the minimum batch for every group.
    pub(super) fn least(&self) -> u32 {
        self.min_batch.max(1).saturating_mul(self.replicate_groups.max(1))
    }

    fn epsilon_row(
        &self,
        epsilon: f64,
        sites: &[SiteSpec],
        options: &PlanOptions,
    ) -> Result<EpsilonRow, SpecError> {
        let mut spec = self.0.clone();
        spec.epsilon = epsilon;
        let draft = Draft(&spec);
        let rehearsed = draft.rehearsed(sites, options)?;
        let expected = rehearsed.expect()?;
        let name = |model: u16| self.models.get(usize::from(model)).cloned().unwrap_or_default();
        let next = expected.pairs.iter().filter(|pair| pair.second == pair.first + 1);
        let windows_needed = windows_needed(&rehearsed, expected.released)?;
        let privacy = draft.privacy(&rehearsed.schema)?;
        let windows = u64::from(windows_needed.unwrap_or(1));
        let all = privacy.l2_squared.saturating_mul(windows);
        let time = params::rho_limit(&privacy)?.for_send_time(self.plans_by_size == Some(true));
        let times = Rho::from_units(time.units().saturating_mul(windows));
        Ok(EpsilonRow {
            epsilon,
            field: expected.field,
            slice: expected.slice,
            difference: expected.difference,
            neighbours: next
                .map(|pair| Neighbours {
                    better: name(pair.first),
                    worse: name(pair.second),
                    chance: pair.chance,
                })
                .collect(),
            separable: is_separable(&expected),
            records_needed: records_needed(&rehearsed)?,
            windows_needed,
            cost: params::total_epsilon(&privacy, all, times)?,
        })
    }

    fn groups_cost(&self, schema: &Schema, rehearsed: &Rehearsed) -> Result<Option<GroupsCost>, SpecError> {
        if self.replicate_groups == 1 {
            return Ok(None);
        }
        let mut without = rehearsed.clone();
        without.noise.count = u8::try_from(self.committee.len()).unwrap_or(u8::MAX);
        Ok(Some(GroupsCost {
            groups: self.replicate_groups,
            noise_variance_factor: self.replicate_groups,
            reports_needed: u64::from(self.least()),
            without: row(&without)?,
            with: row(rehearsed)?,
            problem: self.groups_problem(schema),
        }))
    }

    /// Why the task could not be signed with as many groups, or would never be released.
    fn groups_problem(&self, schema: &Schema) -> Option<String> {
        let (groups, least) = (self.replicate_groups, u64::from(self.least()));
        if !(1..=REPLICATE_GROUPS_MAX).contains(&groups) {
            return Some(format!(
                "expected 1 to {REPLICATE_GROUPS_MAX} groups, found {groups}"
            ));
        }
        let listed = super::listed(self.eligible.as_deref()).map(|list| list.len() as u64);
        let expected = (self.reports_expected != 0).then_some(u64::from(self.reports_expected));
        let bounds = [
            ("contributors are eligible", listed),
            ("reports are expected", expected),
            ("reports fit into a batch", Some(u64::from(REPORTS_MAX))),
        ];
        let short = bounds
            .into_iter()
            .find(|(_, most)| most.is_some_and(|most| most < least));
        if let Some((what, Some(most))) = short {
            return Some(format!(
                "{groups} groups of at least {} reports need {least} in total, but only {most} {what}: the challenge could \
                 not be signed; use fewer groups or a smaller min_batch",
                self.min_batch
            ));
        }
        let room = (ENTRIES_MAX / schema.len().max(1)).max(1);
        (usize::try_from(groups).is_ok_and(|groups| groups > room)).then(|| {
            format!(
                "{groups} groups of {} values exceed the share limit of {ENTRIES_MAX}; use at most {room} groups, or \
                 collect fewer statistics",
                schema.len()
            )
        })
    }

    fn verdict(
        &self,
        rehearsed: &Rehearsed,
        sites: &[SiteSpec],
        options: &PlanOptions,
    ) -> Result<Verdict, SpecError> {
        let expected = rehearsed.expect()?;
        let mut verdict = Verdict {
            separable: is_separable(&expected),
            reports: u32::try_from(rehearsed.sites.len()).unwrap_or(u32::MAX),
            records_needed: records_needed(rehearsed)?,
            epsilon_needed: self.epsilon_needed(sites, options)?,
            words: String::new(),
        };
        verdict.words = self.words(&verdict, &expected, rehearsed) + &designs::remark(rehearsed)?;
        Ok(verdict)
    }

    /// The least ε, to a hundredth, with which models next in rank are told apart.
    fn epsilon_needed(&self, sites: &[SiteSpec], options: &PlanOptions) -> Result<Option<f64>, SpecError> {
        let enough = |hundredths: u64| -> Result<bool, SpecError> {
            let mut spec = self.0.clone();
            spec.epsilon = hundredths as f64 / 100.0;
            match Draft(&spec).rehearsed(sites, options) {
                // No noise can be calibrated for so small an ε.
                Err(SpecError::Privacy(_)) => Ok(false),
                rehearsed => Ok(is_separable(&rehearsed?.expect_more(1.0, 1.0)?)),
            }
        };
        let most = EPSILON_MICRO.1 / 10_000;
        Ok(least(most, enough)?.map(|hundredths| hundredths as f64 / 100.0))
    }

    fn words(&self, verdict: &Verdict, expected: &Expected, rehearsed: &Rehearsed) -> String {
        if let Some(problem) = self.never_released(expected, rehearsed) {
            return problem;
        }
        if self.models.len() < 2 {
            return "only one model: there is nothing to compare".to_owned();
        }
        let percent = (expected.neighbours() * 100.0).floor();
        let (records, epsilon) = (records(rehearsed), self.epsilon);
        let gap = match (self.keys().definition(), score_and_gap(rehearsed).1) {
            (Some(metric), gap) => format!("{gap:.4} in {}", metric.title),
            (None, gap) => format!("{:.1} points", gap * 100.0),
        };
        let unit = per_person::units(self.per_person);
        let sites = match self.per_site {
            true => format!(" at {} sites", rehearsed.sites.len()),
            false => String::new(),
        };
        let apart = format!(
            "with {records} {unit}{sites} and ε = {epsilon}, a gap of {gap} between adjacently ranked models is detected with"
        );
        let dishonest = rehearsed.sites.iter().filter(|site| site.dishonest).count();
        let harm = match dishonest {
            0 => String::new(),
            count => format!(
                "; {count} of {} sites are dishonest and can shift every score",
                rehearsed.sites.len()
            ),
        };
        let harm = match rehearsed.sites.iter().filter(|site| site.flaw.is_some()).count() {
            0 => harm,
            count => format!("{harm}; the gap and the widths include the `flaw` of {count} of the sites"),
        };
        if verdict.separable {
            let chance = match percent {
                ..99.0 => format!("at least {percent}%"),
                _ => "over 99%".to_owned(),
            };
            return format!("separable: {apart} {chance} probability{harm}");
        }
        let needed = match (verdict.records_needed, verdict.epsilon_needed) {
            (Some(records), Some(epsilon)) => format!("{records} {unit} or ε = {epsilon} needed"),
            (Some(records), None) => {
                let most = EPSILON_MICRO.1 / 1_000_000;
                format!("{records} {unit} needed (raising ε, even to {most}, is not enough)")
            }
            (None, Some(epsilon)) => format!("ε = {epsilon} needed"),
            (None, None) => "neither more records nor a larger ε is enough".to_owned(),
        };
        format!("not separable: {apart} only {percent}% probability; for 80% power: {needed}{harm}")
    }

    /// Why most windows will have too few reports.
    fn never_released(&self, expected: &Expected, rehearsed: &Rehearsed) -> Option<String> {
        let (sites, least) = (rehearsed.sites.len(), rehearsed.least_reports);
        if sites < least {
            return Some(format!(
                "never released: {sites} sites are expected, but {least} reports are needed; lower min_batch, or find {} more",
                least - sites
            ));
        }
        let late: f64 = rehearsed.sites.iter().map(|site| site.late).sum();
        (expected.released < 0.5).then(|| {
            let reason = if late * 2.0 > sites as f64 {
                "the window is too short for these sites"
            } else {
                "lower min_batch, or find more sites"
            };
            format!(
                "rarely released: there is a {:.0}% probability that at least {least} of {sites} sites report in time; {reason}",
                expected.released * 100.0
            )
        })
    }
}

/// The typical field score, and the difference between adjacent ranks, in the unit of the metric.
fn score_and_gap(rehearsed: &Rehearsed) -> (f64, f64) {
    let values = rehearsed
        .schema
        .params()
        .statistics
        .extra
        .ranked
        .map(|_| rehearsed.metric_values());
    match values.unwrap_or_default().as_slice() {
        [] => (rehearsed.assumed.score, rehearsed.assumed.gap),
        [(only, _)] => (*only, 0.0),
        [(best, _), between @ .., (worst, _)] => (
            best.midpoint(*worst),
            (best - worst).abs() / (between.len() + 1) as f64,
        ),
    }
}

/// The chance that a report comes after the close of a window.
fn late(window: f64, hours: f64) -> f64 {
    if hours > 0.0 {
        libm::exp2(-window / hours)
    } else {
        0.0
    }
}

/// Source records that all sites together count.
fn records(rehearsed: &Rehearsed) -> u64 {
    let sites = rehearsed.sites.iter();
    sites.map(|site| u64::from(rehearsed.counted(site))).sum()
}

fn planned(rehearsed: &Rehearsed, sites: &[SiteSpec]) -> Result<PlannedSites, SpecError> {
    let hours: Vec<f64> = sites.iter().map(|site| site.hours.unwrap_or(0.0)).collect();
    let in_time = |window: &&f64| {
        let late: f64 = hours.iter().map(|hours| late(**window, *hours)).sum();
        late <= (1.0 - IN_TIME) * hours.len() as f64
    };
    let window = WINDOW_HOURS.iter().find(in_time).or(WINDOW_HOURS.last());
    let seconds = window.map(|hours| to_u64(hours * 3_600.0));
    Ok(PlannedSites {
        sites: sites.len(),
        records: records(rehearsed),
        cut: sites
            .iter()
            .filter(|site| site.records > rehearsed.schema.cap())
            .count(),
        released: rehearsed.expect()?.released,
        window_seconds: seconds.filter(|_| sites.iter().any(|site| site.hours.is_some())),
    })
}

/// `None` if no two models will be compared.
fn smallest_gap(rehearsed: &Rehearsed) -> Result<Option<SmallestGap>, SpecError> {
    let mut exact = rehearsed.clone();
    exact.noise.count = 0;
    let (private, exact) = (rehearsed.expect()?, exact.expect()?);
    let is_compared = !private.pairs.is_empty() && !Expected::is_hidden(private.told_apart);
    Ok(is_compared.then_some(SmallestGap {
        private: private.told_apart,
        without_noise: exact.told_apart,
    }))
}

fn is_separable(expected: &Expected) -> bool {
    expected.neighbours() >= NEEDED_CHANCE
}

fn row(rehearsed: &Rehearsed) -> Result<PlanRow, SpecError> {
    let expected = rehearsed.expect()?;
    let shared: f64 = expected.pairs.iter().map(|pair| 1.0 - pair.chance).sum();
    let models = rehearsed.schema.models();
    let last = expected
        .pairs
        .iter()
        .find(|pair| pair.first == 0 && usize::from(pair.second) + 1 == models);
    Ok(PlanRow {
        reports: u32::try_from(rehearsed.sites.len()).unwrap_or(u32::MAX),
        records: records(rehearsed),
        field: expected.field,
        slice: expected.slice,
        difference: expected.difference,
        field_noise: expected.field_noise,
        rank_set: 1.0 + 2.0 * shared / models as f64,
        told_apart: expected.told_apart,
        chance: last.map_or(0.0, |pair| pair.chance),
    })
}

/// Fewest source records of one window with which models next in rank are told apart.
fn records_needed(rehearsed: &Rehearsed) -> Result<Option<u64>, SpecError> {
    let now = records(rehearsed) as f64;
    let times = |records: u64| records as f64 / now.max(1.0);
    let most = to_u64(now * TIMES_MAX);
    least(most, |records| {
        Ok(is_separable(&rehearsed.expect_more(times(records), 1.0)?))
    })
}

/// Fewest windows that together tell models next in rank apart.
fn windows_needed(rehearsed: &Rehearsed, released: f64) -> Result<Option<u32>, SpecError> {
    let expected = |windows: u64| rehearsed.expect_more(1.0, windows as f64 * released);
    let needed = least(WINDOWS_MAX, |windows| {
        expected(windows).map(|all| is_separable(&all))
    })?;
    Ok(needed.and_then(|windows| windows.try_into().ok()))
}

/// What is collected, part by part.
#[must_use]
pub fn statistics(schema: &Schema) -> Vec<StatisticRow> {
    let cost = |block: &Block| schema.l2_block_squared(block);
    let all = schema.blocks().iter().map(cost).fold(0, u64::saturating_add);
    let row = |name: &str, entries, part: u64| StatisticRow {
        name: name.to_owned(),
        entries,
        share: part as f64 / all.max(1) as f64,
        noise_factor: guide::growth(all, part),
    };
    let group = |name: &str, families: &[Family]| {
        let blocks = schema.blocks().iter();
        let (mut entries, mut part) = (0, 0);
        for block in blocks.filter(|block| families.contains(&block.family)) {
            entries += block.entries();
            part += cost(block);
        }
        row(name, entries, part)
    };
    let conditions = schema.params().statistics.extra.conditions.families();
    let own = [
        group("scores", &[Family::Records, Family::Scores]),
        group("paired", &[Family::Squares, Family::Differences]),
        group("calibration", &[Family::Confidence]),
        group("views", &[Family::Views]),
        group("metric", &[Family::Ranked]),
        group(
            "differences",
            &[PairedSum::Contrasts, PairedSum::Products, PairedSum::Overflow].map(Family::Paired),
        ),
        group("class-counts", &[Family::Classes]),
        group("label-check", &[Family::Labelling]),
        group(
            "conditions",
            &Vec::from_iter(conditions.map(|(family, _)| Family::Conditions(family))),
        ),
        group(
            "outputs",
            &fieldmark_fl::schema::OutputTable::ALL.map(Family::Outputs),
        ),
        group("unmatched", &[Family::Unmatched]),
        group("clipped", &[Family::Clipped]),
    ];
    let further = guide::costs(schema);
    let further = further.iter().map(|collected| {
        let blocks = schema.blocks().iter();
        let own = blocks.filter(|block| block.family.statistic() == Some(collected.statistic));
        row(collected.statistic.name(), collected.entries, own.map(cost).sum())
    });
    let mut rows: Vec<StatisticRow> = own
        .into_iter()
        .filter(|row| row.entries > 0)
        .chain(further)
        .collect();
    if let Some(scores) = rows.first_mut() {
        // Everything else is measured against scores; without them there is no challenge.
        scores.noise_factor = 1.0;
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::specs::challenges::ChallengeSpec;

    const SPEC: &str = r#"
name = "loans"
clean_slice = "all"
models = ["a", "b", "c"]
committee = ["x", "y", "z"]
epsilon = 1.0
delta = 1e-6
records_max = 200
window_seconds = 60
min_batch = 5
statistics = ["confusion", "group-confusion", "score-histogram"]
classes = ["denied", "granted"]
positive = "granted"
groups = ["north", "south"]
[[slice]]
name = "all"
"#;

    fn spec(change: impl Fn(String) -> String) -> ChallengeSpec {
        toml::from_str(&change(SPEC.to_owned())).unwrap()
    }

    fn plan(spec: &ChallengeSpec) -> Plan {
        Draft(spec).plan(&PlanOptions::default()).unwrap()
    }

    #[test]
    fn every_statistic_has_its_cost() {
        let plan = plan(&spec(|s| s));
        let names: Vec<&str> = plan.statistics.iter().map(|row| row.name.as_str()).collect();
        let expected = [
            "scores",
            "paired",
            "calibration",
            "unmatched",
            "confusion",
            "score-histogram",
            "group-confusion",
            "failures",
        ];
        assert_eq!(names, expected);
        let shares: f64 = plan.statistics.iter().map(|row| row.share).sum();
        assert!((shares - 1.0).abs() < 1e-9);
        let confusion = plan
            .statistics
            .iter()
            .find(|row| row.name == "confusion")
            .unwrap();
        assert!(confusion.noise_factor > 1.1 && confusion.entries == 12);
        let without = spec(|s| s.replace("\"confusion\", ", ""));
        let ratio = (plan.l2_squared as f64 / self::plan(&without).l2_squared as f64).sqrt();
        assert!((ratio - confusion.noise_factor).abs() < 0.01);
    }

    #[test]
    fn a_challenge_that_separates_nothing_says_so_and_what_would() {
        let plan = plan(&spec(|s| s));
        assert!(!plan.verdict.separable);
        assert!(plan.verdict.words.starts_with("not separable: with 1000 records"));
        let needed = plan.verdict.records_needed.unwrap();
        let enough = spec(|s| s.replace("records_max = 200", &format!("records_max = {}", needed / 5 + 1)));
        let plan = self::plan(&enough);
        assert!(plan.verdict.separable && plan.epsilons[0].separable);
        assert!(plan.epsilons[0].neighbours.iter().all(|next| next.chance >= 0.8));
        assert!(plan.verdict.words.starts_with("separable"));
    }

    #[test]
    fn views_that_agree_less_narrow_the_plan() {
        let two = spec(|s| format!("{s}[[slice]]\nname = \"dark\"\n"));
        let of = |view_correlation| {
            let assumed = Assumed {
                view_correlation,
                ..Assumed::default()
            };
            let options = PlanOptions {
                assumed,
                ..PlanOptions::default()
            };
            Draft(&two).plan(&options).unwrap().expected[0].field
        };
        assert!(of(0.1) < of(0.5) && of(0.5) < of(1.0));
        assert_eq!(
            Draft(&two)
                .plan(&PlanOptions::default())
                .unwrap()
                .view_correlation,
            0.5
        );
    }

    #[test]
    fn replicate_groups_show_what_they_cost_and_whether_they_can_be_filled() {
        let with = |lines: &str| {
            plan(&spec(|s| {
                s.replace("min_batch = 5", &format!("min_batch = 5\n{lines}"))
            }))
        };
        assert_eq!(with("").replicate_groups, None);
        let grouped = with("replicate_groups = 4\nreports_expected = 40");
        let cost = grouped.replicate_groups.clone().unwrap();
        assert_eq!(
            (cost.groups, cost.noise_variance_factor, cost.reports_needed),
            (4, 4, 20)
        );
        assert_eq!(cost.problem, None);
        // Four times the variance is twice the noise.
        assert!((cost.with.field_noise / cost.without.field_noise - 2.0).abs() < 0.05);
        assert!(cost.with.field > cost.without.field && cost.with.rank_set >= cost.without.rank_set);
        // The rows and the verdict are of the total with groups.
        let row = grouped.expected.iter().find(|row| row.reports == 40).unwrap();
        assert_eq!(*row, cost.with);
        let plain = with("reports_expected = 40");
        assert_eq!(
            *plain.expected.iter().find(|row| row.reports == 40).unwrap(),
            cost.without
        );
        assert!(grouped.verdict.records_needed > plain.verdict.records_needed);

        let problem = |lines: &str| with(lines).replicate_groups.unwrap().problem.unwrap();
        let few = problem("replicate_groups = 4\nreports_expected = 19");
        assert!(
            few.contains("need 20 in total, but only 19 reports are expected"),
            "{few}"
        );
        let listed = problem("replicate_groups = 2\neligible = [\"a\", \"b\"]");
        assert!(listed.contains("only 2 contributors are eligible"), "{listed}");
        assert!(problem("replicate_groups = 17").contains("1 to 16 groups"));
        assert!(problem("replicate_groups = 0").contains("1 to 16 groups"));
    }

    #[test]
    fn a_plan_for_sites_counts_their_records_and_says_what_each_epsilon_costs() {
        let site = |(site, records): (&str, u32)| SiteSpec {
            site: site.to_owned(),
            records,
            hours: Some(6.0),
            ..SiteSpec::default()
        };
        let sites = [
            ("north", 80),
            ("south", 5_000),
            ("east", 150),
            ("west", 90),
            ("port", 120),
        ];
        let options = PlanOptions {
            sites: sites.into_iter().map(site).collect(),
            epsilons: vec![0.5, 1.0, 4.0],
            ..PlanOptions::default()
        };
        let long = spec(|s| s.replace("window_seconds = 60", "window_seconds = 172800"));
        let plan = Draft(&long).plan(&options).unwrap();
        // A report counts 200 records at most.
        let planned = plan.sites.unwrap();
        assert_eq!((planned.sites, planned.records), (5, 80 + 200 + 150 + 90 + 120));
        assert_eq!(planned.window_seconds, Some(48 * 3_600));
        assert_eq!(plan.expected.len(), 1);
        let [little, some, much] = plan.epsilons.as_slice() else {
            panic!("{:?}", plan.epsilons)
        };
        assert!(little.field > some.field && some.field > much.field);
        assert!(little.windows_needed > much.windows_needed && much.windows_needed > Some(1));
        assert!(much.cost > 4.0 && !much.separable);
        // All that is missing is time.
        let hurried = Draft(&spec(|s| s)).plan(&options).unwrap();
        assert!(hurried.sites.unwrap().released < 0.01);
    }

    #[test]
    fn what_does_not_fit_names_its_key() {
        let refused = |from: &str, to: &str| {
            let error = Draft(&spec(|s| s.replace(from, to)))
                .plan(&PlanOptions::default())
                .unwrap_err();
            error.to_string()
        };
        assert!(refused("\"confusion\"", "\"confusions\"").contains("expected one of confusion"));
        assert!(refused("positive = \"granted\"", "positive = \"yes\"").contains("not one of the classes"));
        assert!(refused("positive = \"granted\"", "").contains("a positive class"));
        assert!(refused("positive =", "metric = \"speed\"\npositive =").contains("brier-score"));
        assert!(refused("positive =", "target_range = [2.0, 1.0]\npositive =").contains("lower bound first"));
        let unbounded = spec(|s| s.replace("positive =", "metric = \"closeness\"\npositive ="));
        let error = Draft(&unbounded).plan(&PlanOptions::default()).unwrap_err();
        assert_eq!(error.key(), "metric", "{error}");
    }
}
