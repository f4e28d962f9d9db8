//! Local scores of models on a dataset, and their pairwise comparisons.

use std::collections::BTreeMap;
use std::path::PathBuf;

use fieldmark_protocol::RecordId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::sites::SiteAnalysis;
use crate::{
    Breakdown, Conclusion, ConditionsTested, Curves, Finding, MetricSummary, MetricValue, Sample, Verdicts,
};

/// Scores of models on the same private records.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Evaluated {
    /// Name of the dataset.
    pub dataset: String,
    /// The task given to language models, such as `text → label`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub task: Option<String>,
    /// The servers that were queried, such as `Ollama 0.24 at 127.0.0.1:11434`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub asked: Vec<String>,
    /// Other machines that received the records, with the user's permission.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sent_to: Vec<String>,
    /// Number of records evaluated.
    pub records: u64,
    /// Number of persons, if records name theirs. Confidence intervals then treat a person's records as dependent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub persons: Option<u64>,
    /// The sampling weights, if any. All scores, curves and comparisons are then weighted; counts of records are not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub weighting: Option<Weighting>,
    /// The label column; absent for an image directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// Number of rows per class.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub classes: BTreeMap<String, u64>,
    /// Majority-class baseline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub baseline: Option<Baseline>,
    /// The metrics that were computed; absent for free text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scoring: Option<MetricSummary>,
    /// Results per model, in the order given.
    pub models: Vec<LocalScores>,
    /// Paired comparisons of all models on the same records.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub comparisons: Vec<Compared>,
    /// Results within sites, if a site column was named. `models` and `comparisons` remain pooled over all records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sites: Option<SiteAnalysis>,
    /// Name of the metric in `sites`: the requested one, by default `accuracy`, `mae` or that of a structured kind.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site_metric: Option<String>,
    /// The best model's worst class, if per-record predictions are available.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub worst_class: Option<String>,
    /// Number of records on which the models disagree, if per-record predictions are available.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disagreements: Option<u64>,
    /// The file that lists these records. Only the JSON of the command line has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub disagreements_file: Option<PathBuf>,
    /// Correlation of correctness between two views of a record, if every record has all views.
    pub view_correlation: Option<f64>,
    /// The notes of `conclusion`, then its warnings with the prefix `warning: `.
    pub notes: Vec<String>,
    /// The description of the rows.
    #[serde(default)]
    pub sample: Sample,
    /// What the result means.
    #[serde(default)]
    pub conclusion: Conclusion,
}

/// The sampling weights of an evaluation.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Weighting {
    /// The column with the weights.
    pub column: String,
    /// Kish's effective sample size, (Σw)² / Σw² over the records.
    pub effective_records: f64,
    /// Number of records with the weight 0, which count in no score.
    pub zero_weight_records: u64,
}

/// Majority-class baseline: the score from always predicting the most frequent class.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Baseline {
    /// The most frequent class.
    pub class: String,
    /// Fraction of records in that class.
    pub score: f64,
}

/// A paired comparison of two models.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Compared {
    /// Zero-based index of the model that scored better.
    pub better: u64,
    /// Zero-based index of the other model.
    pub worse: u64,
    /// Its advantage in the metric: by default in accuracy or, for regression, in mean absolute error.
    pub difference: f64,
    /// Lower bound of the 95% confidence interval of this pair alone.
    pub lo: f64,
    /// Upper bound of the confidence interval.
    pub hi: f64,
    /// Bounds with simultaneous 95% confidence for all pairs of models. The difference is significant if the lower one is above 0.
    #[serde(default)]
    pub simultaneous: [f64; 2],
    /// Number of records needed to detect a difference of this size with 80% power.
    pub records_needed: Option<u64>,
}

/// A result over all unmodified records.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Overall {
    /// Metric of `value`: the requested one, by default `accuracy`, `r2` or that of a structured kind.
    pub metric: String,
    /// Its value.
    pub value: f64,
    /// Number of records evaluated.
    pub records: u64,
    /// Lower bound of the 95% confidence interval.
    pub lo: f64,
    /// Upper bound of the confidence interval.
    pub hi: f64,
}

/// Response statistics of a language model, where available.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Answering {
    /// Inference engine and version. The same weights can score differently on different engines.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub engine: Option<String>,
    /// Digest of the weights, as reported by the server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quantization: Option<String>,
    /// Throughput in responses per second, with the server saturated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub answers_per_second: Option<f64>,
    /// Median latency (p50), in seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub half_within: Option<f64>,
    /// Total input tokens.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tokens_in: Option<u64>,
    /// Total output tokens.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tokens_out: Option<u64>,
    /// Total cost, if prices are known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cost: Option<f64>,
    /// Number of unparsed responses, which count as incorrect.
    pub unread: u64,
    /// Number of responses that were cut off at the token limit. They are not parsed, and count as incorrect.
    pub truncated: u64,
    /// Number of responses taken from the cache instead of the model.
    pub reused: u64,
}

/// Scores of one model.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct LocalScores {
    /// ID of the Release record; absent for a package directory or model file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release: Option<RecordId>,
    /// The release, as `name@version`.
    pub name: String,
    /// Whether it gives a vector for each text. A reranker does not.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_embedding_model: bool,
    /// Result over all unmodified records; absent if there are none, or if the regression target is constant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub overall: Option<Overall>,
    /// The metric of `overall` with the same weight for every person, as on a leaderboard that takes one row of each: the mean over
    /// persons or, for a requested metric other than accuracy, its value on one random row of each person.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub per_person: Option<MetricValue>,
    /// Balanced accuracy: the mean of the per-class accuracies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub balanced: Option<f64>,
    /// Every metric that is defined for this model and these records, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub metrics: BTreeMap<String, MetricValue>,
    /// Metrics by the type of an entity or object, and those without a confidence interval.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub breakdown: Option<Breakdown>,
    /// Curves for the positive class. The command line has them only in its HTML report.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub curves: Option<Curves>,
    /// Best and worst possible rank among these models.
    #[serde(default)]
    pub ranks: [u64; 2],
    /// Mean score over the slices; absent if any slice has no score.
    pub score: Option<f64>,
    /// The metric of `overall` by slice.
    pub slices: BTreeMap<String, Option<f64>>,
    /// Accuracy by class, if per-record predictions are available.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub classes: BTreeMap<String, f64>,
    /// The conditions under which the model scores significantly worse than overall, the most significant first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<Finding>,
    /// Number of conditions that had enough records for a score; absent if there were none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub conditions_scored: Option<usize>,
    /// The drop under a tested condition with a tenth of the records that is found with a chance of about 80%; for a regressor, the
    /// rise in its error. Absent if there is no such drop.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub detectable_drop: Option<f64>,
    /// What was tested, and the score under each condition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tested: Option<ConditionsTested>,
    /// What became of its parent's findings, if that is among the models.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verdicts: Option<Verdicts>,
    /// Response statistics, for a language model.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub answering: Option<Answering>,
    /// Mean absolute error, in the unit of the target; absent for classification.
    #[serde(
        default,
        deserialize_with = "crate::number::or_nan",
        skip_serializing_if = "Option::is_none"
    )]
    pub mean_absolute_error: Option<f64>,
    /// Root mean squared error; absent for classification.
    #[serde(
        default,
        deserialize_with = "crate::number::or_nan",
        skip_serializing_if = "Option::is_none"
    )]
    pub root_mean_squared_error: Option<f64>,
}
