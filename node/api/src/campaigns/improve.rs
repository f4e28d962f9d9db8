//! The request to improve a published model, and what can be expected of it.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::CampaignDetail;

/// Request for a campaign that improves one of this identity's models. What it leaves out comes from the model's feedback series,
/// or else from the network's defaults.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ImproveModel {
    /// The release: `name`, `name@version` or a record ID.
    pub model: String,
    /// Campaign name. Default: `MODEL-improved`, with a number if that is taken.
    pub name: Option<String>,
    /// Total ε per record or person. Default: 4.
    pub epsilon: Option<f64>,
    /// Number of companies that the first round waits for.
    pub companies: Option<u32>,
    /// Maximum number of records per company, which the forecast then assumes, less the series' fraction of unmatched labels.
    pub records: Option<u32>,
    /// Aggregators, leader first.
    pub committee: Option<Vec<String>>,
    /// Eligible companies, as in a campaign file.
    pub eligible: Option<Vec<String>>,
    /// The identities whose endorsement a company needs.
    pub endorsed_by: Option<Vec<String>>,
    /// Whether anyone may participate.
    #[serde(default)]
    pub open: bool,
    /// For a last layer: the absolute path of public texts or images of the model's original domain. Their features are published.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub public_rows: Option<String>,
    /// Return only the forecast, and sign nothing.
    #[serde(default)]
    pub dry_run: bool,
    /// Sign levels or public rows that disclose records of a registered dataset, or the basis of a restricted model's last layer.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_private_data: bool,
}

/// An improvement campaign with its forecast.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct CreatedImprovement {
    /// What can be expected.
    pub forecast: ImprovementForecast,
    /// The signed campaign; absent in a dry run.
    pub campaign: Option<CampaignDetail>,
}

/// What can be expected of an improvement campaign. It follows from public results, and costs no privacy budget.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ImprovementForecast {
    /// The base release, as `name@version`.
    pub model: String,
    /// The version that the result would get.
    pub version: String,
    /// The series that supplied the defaults and the findings.
    pub series: Option<String>,
    /// Assumed number of companies.
    pub companies: u32,
    /// Assumed number of usable records or persons of each.
    pub records: u32,
    /// How many more each has that are not counted, because the series shows that their label is missing or not a class of the model.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unusable_records: Option<u32>,
    /// Total ε.
    pub epsilon: f64,
    /// The columns whose levels are corrected; empty for a head.
    pub columns: Vec<String>,
    /// Whether the model's own last layer is trained.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub last_layer: bool,
    /// `retrieval` or `entities`, for a model of that kind.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kind: Option<String>,
    /// How many public rows of the original domain are used; in a dry run, at most.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub public_rows: Option<u32>,
    /// Whether they have labels, which are published too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub public_labels: bool,
    /// Whether the model predicts a value.
    pub regression: bool,
    /// About the fall in log-loss, or the relative fall in a regressor's RMSE, that gets a version four times in five.
    pub detectable_gain: Option<f64>,
    /// The release's open findings in that series, including those of its parents that were not shown to be fixed; absent if it has no scores by condition.
    pub findings: Option<Vec<FindingForecast>>,
    /// Reasons to expect no verdict: the companies have too few records, or no budget left for it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// Whether the campaign can help with one finding.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FindingForecast {
    /// The records on which the model fails.
    pub condition: String,
    /// `likely`, `possible`, `hard` (its errors have no significant direction) or `unreachable` (no parameter corrects it).
    pub reach: String,
    /// The same as a sentence, with the reason.
    pub explanation: String,
}
