//! What to expect of a challenge before it is signed: its accuracy, what each statistic costs, and whether it will tell its
//! models apart.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The operator's assumptions about one site (company).
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct SiteSpec {
    /// Site name, as shown in the results.
    pub site: String,
    /// Source records per window.
    pub records: u32,
    /// Severity of each slice's condition at this site: 2 doubles the models' error rate. Absent means 1; null means that the
    /// site has no views in the slice.
    #[serde(default)]
    pub severity: BTreeMap<String, Option<f64>>,
    /// Offset added to every model's score at this site.
    #[serde(default)]
    pub bias: f64,
    /// Probability that the site sends no report in a window.
    #[serde(default)]
    pub dropout: f64,
    /// Median time until its report arrives, in hours from the opening. Absent means that it is never late.
    #[serde(default)]
    pub hours: Option<f64>,
    /// Whether the site sends the most harmful report that passes the validity proof.
    #[serde(default)]
    pub dishonest: bool,
    /// What is wrong with the site's records; absent if nothing is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub flaw: Option<SiteFlaw>,
}

/// What is wrong with the records of a simulated site.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum SiteFlaw {
    /// Its label map is inverted.
    InvertedLabels,
    /// A feature has another scale, which costs the best model most.
    OtherUnits,
    /// It chooses valid rows that favour the last model.
    ChosenRows,
}

/// The sites that a plan assumes.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct PlannedSites {
    pub sites: usize,
    /// Total number of source records that the sites can contribute per window.
    pub records: u64,
    /// Sites whose records exceed the per-report cap.
    #[serde(default)]
    pub cut: usize,
    /// Probability that enough sites report for a release.
    pub released: f64,
    /// Shortest standard window length in which 95% of reports arrive; absent if arrival times are unknown.
    pub window_seconds: Option<u64>,
}

/// Expected results for one ε, as fractions.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct EpsilonRow {
    /// ε per source record per window.
    pub epsilon: f64,
    /// Half-width of the 95% confidence interval of a model's field score.
    pub field: f64,
    /// Half-width for one slice.
    pub slice: f64,
    /// Half-width for the difference between two models' field scores.
    pub difference: f64,
    /// Pairs of adjacently ranked models, best first.
    pub neighbours: Vec<Neighbours>,
    /// Whether every pair has at least 80% power to show a significant difference.
    pub separable: bool,
    /// Source records needed in one window for that power; absent if no number is enough.
    pub records_needed: Option<u64>,
    /// Windows of this size needed for that power; absent if 1,000 are not enough.
    pub windows_needed: Option<u32>,
    /// Total ε of these windows for a source record that is in all of them; the ε of one window if no number is enough.
    pub cost: f64,
}

/// Two adjacently ranked models.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Neighbours {
    pub better: String,
    pub worse: String,
    /// Statistical power: the probability that one window shows a significant difference.
    pub chance: f64,
}

/// The smallest difference between two models that a challenge detects with a power of 80%, under the plan's assumptions.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct SmallestGap {
    /// With the committee's noise.
    pub private: f64,
    /// From the same sums without noise.
    pub without_noise: f64,
}

impl std::fmt::Display for SmallestGap {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self {
            private,
            without_noise,
        } = self;
        write!(
            f,
            "smallest detectable gap: {private:.4} ({without_noise:.4} without privacy noise)"
        )
    }
}

/// How alike the models of a challenge are on its public rows.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Similarity {
    /// The number of rows that were scored.
    pub rows: usize,
    /// The mean rank correlation between two models, weighted towards probable positives.
    pub correlation: f64,
    /// The models' mean AUROC; absent unless the rows have labels of both classes.
    pub auroc: Option<f64>,
    /// The fraction of positive rows; absent unless that AUROC is above 0.5.
    pub prevalence: Option<f64>,
    /// By how much the best model leads the next; absent in the same cases.
    pub gap: Option<f64>,
}

impl Plan {
    /// The smallest detectable gap, and the correlation that it rests on.
    #[must_use]
    pub fn gap_text(&self) -> Option<String> {
        let (gap, correlation) = (self.smallest_gap?, self.model_correlation);
        let source = match self.public_rows {
            Some(found) if (found.correlation - correlation).abs() < 1e-9 => "on the public rows",
            _ => "assumed",
        };
        Some(format!(
            "{gap}, at a correlation of {correlation:.2} between models ({source})"
        ))
    }

    /// A warning if the two best models differ by less on the public rows than the challenge will detect, or if the labels there
    /// cannot be right.
    #[must_use]
    pub fn gap_warning(&self) -> Option<String> {
        let (found, least) = (self.public_rows?, self.smallest_gap?.private);
        if let (Some(auroc), None) = (found.auroc, found.prevalence) {
            return Some(format!(
                "warning: the labels of the public rows were ignored, because the models have an AUROC of {auroc:.2} on them; \
                 write them as the names of the classes"
            ));
        }
        found.gap.filter(|gap| *gap < least).map(|gap| {
            format!(
                "warning: on the {} public rows, the two best models differ by {gap:.4}, which is less than the {least:.4} that \
                 this challenge detects; so few rows give only a rough gap, but consider more records or a larger epsilon",
                found.rows
            )
        })
    }
}

/// Expected results of a challenge, computed before it is signed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Plan {
    /// σ² of each aggregator's noise.
    pub sigma_squared: u64,
    /// Squared sensitivity of one source record.
    pub l2_squared: u64,
    /// Number of entries in the vector, each with its own noise.
    pub entries: usize,
    /// Assumed typical field score.
    pub score: f64,
    /// Assumed score difference between adjacently ranked models.
    pub gap: f64,
    /// Assumed correlation between views of a record.
    pub view_correlation: f64,
    /// Correlation between models: assumed, or that of `public_rows`.
    #[serde(default)]
    pub model_correlation: f64,
    /// Present if the models were run on the challenge's public rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub public_rows: Option<Similarity>,
    /// With a ranking metric, what is assumed of the models. Scores and half-widths are then in the unit of that metric.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub assumptions: Option<String>,
    /// Absent if no two models will be compared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub smallest_gap: Option<SmallestGap>,
    /// Half-widths of 95% confidence intervals, and rank sets, for several numbers of source records.
    pub expected: Vec<PlanRow>,
    /// The statistics collected, and the noise that each adds.
    pub statistics: Vec<StatisticRow>,
    /// Whether adjacently ranked models are expected to differ significantly.
    pub verdict: Verdict,
    /// One row per requested ε, or a single row for the challenge's ε.
    #[serde(default)]
    pub epsilons: Vec<EpsilonRow>,
    /// The assumed sites; absent if every report is assumed to be at the per-report cap.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sites: Option<PlannedSites>,
    /// Cost of the replicate groups; absent if there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replicate_groups: Option<GroupsCost>,
    /// Results for each site beside the pooled design; absent if the challenge could not have them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub per_site: Option<PerSiteCost>,
    /// Cost of the limit on the positives; absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub positives_max: Option<PositivesCost>,
}

/// What `per_site` costs in width, at the challenge's own ε.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct PerSiteCost {
    /// Whether the challenge sets `per_site`. The plan's other figures are then those of that design.
    pub enabled: bool,
    /// Assumed number of sites.
    pub sites: usize,
    /// Assumed standard deviation between sites of a score and of a difference. At 0, the widths are the smallest possible.
    pub site_spread: f64,
    /// Expected results from the sum of all reports.
    pub pooled: DesignRow,
    /// Expected results from the mean within sites.
    pub within_sites: DesignRow,
    /// The sites that are expected to have too few records for a result of their own.
    pub too_small: Vec<String>,
}

/// Expected results of one design.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct DesignRow {
    /// Half-width for a model's field score; 1 if the records are too few.
    pub field: f64,
    /// Half-width for the difference between two models' field scores.
    pub difference: f64,
    /// Minimum detectable difference between two field scores at 80% power.
    pub told_apart: f64,
    /// Probability of a significant difference at the assumed gap: the minimum over adjacently ranked models.
    pub chance: f64,
}

/// What `positives_max` costs in noise.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct PositivesCost {
    /// Most positives in a report.
    pub limit: u32,
    /// Factor by which it increases the noise in all entries, because one record can displace another.
    pub noise_factor: f64,
}

/// Expected results for one number of records, as fractions.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct PlanRow {
    /// Assumed number of reports.
    pub reports: u32,
    /// Total number of source records in those reports.
    pub records: u64,
    /// Half-width for a model's field score.
    pub field: f64,
    /// Half-width for one slice.
    pub slice: f64,
    /// Half-width for the difference between two models' field scores.
    pub difference: f64,
    /// The portion of `field` that is due to noise.
    pub field_noise: f64,
    /// Mean size of a model's rank set.
    pub rank_set: f64,
    /// Minimum detectable difference between two field scores at 80% power.
    pub told_apart: f64,
    /// Probability of a significant difference between the best and the worst model.
    pub chance: f64,
}

/// Cost of replicate groups, for the number of reports that the verdict assumes.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct GroupsCost {
    /// Number of groups, each of which gets the full noise of every aggregator.
    pub groups: u32,
    /// Factor by which the total noise variance grows; equal to the number of groups.
    pub noise_variance_factor: u32,
    /// Minimum number of reports for every group to reach the minimum batch size.
    pub reports_needed: u64,
    /// Expected results without groups.
    pub without: PlanRow,
    /// Expected results with groups.
    pub with: PlanRow,
    /// Why the groups are infeasible, if they are.
    pub problem: Option<String>,
}

/// One collected statistic.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct StatisticRow {
    /// `scores`, `paired`, `calibration`, `views`, `class-counts` or the name of a statistic.
    pub name: String,
    /// Number of entries in the vector.
    pub entries: usize,
    /// Its fraction of the squared sensitivity, from 0 to 1.
    pub share: f64,
    /// Factor by which it increases the noise in all entries.
    pub noise_factor: f64,
}

/// Whether a challenge is expected to show significant differences between its models.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Verdict {
    /// Whether every pair of adjacently ranked models has at least 80% power to show a significant difference.
    pub separable: bool,
    /// Assumed number of reports: the expected number, or else the minimum.
    pub reports: u32,
    /// Source records needed for that power; absent if no number is enough.
    pub records_needed: Option<u64>,
    /// ε needed for that power; absent if no ε up to 20 is enough.
    pub epsilon_needed: Option<f64>,
    /// Human-readable summary of the verdict.
    pub words: String,
}
