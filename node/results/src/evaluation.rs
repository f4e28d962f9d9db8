//! Local scores of models on a dataset, and their pairwise comparisons.

use std::collections::BTreeMap;
use std::path::PathBuf;

use fieldmark_protocol::RecordId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Scores of models on the same private records.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Evaluated {
    /// Name of the dataset.
    pub dataset: String,
    /// What language models were asked, such as `text → label`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub task: Option<String>,
    /// The servers that were asked, such as `Ollama 0.24 at 127.0.0.1:11434`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub asked: Vec<String>,
    /// Other machines that got the records, as the user said.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sent_to: Vec<String>,
    /// Records that the scores are about.
    pub records: u64,
    /// The column with the truth; nothing for a folder of pictures.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// Rows by class.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub classes: BTreeMap<String, u64>,
    /// What always answering the most frequent class gets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub baseline: Option<Baseline>,
    /// In the order in which they were named.
    pub models: Vec<LocalScores>,
    /// Every two models, on the same records.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub comparisons: Vec<Compared>,
    /// The class on which the best model is worst, where single answers are known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub worst_class: Option<String>,
    /// Records on which models disagree, where single answers are known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disagreements: Option<u64>,
    /// The table that has these records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub disagreements_file: Option<PathBuf>,
    /// How much being right on two views of a record correlates, where every record has all of them.
    pub view_correlation: Option<f64>,
    /// What was assumed of the models.
    pub notes: Vec<String>,
}

/// What a model gets that always answers the same.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Baseline {
    /// The most frequent class.
    pub class: String,
    /// The part of records that are of it.
    pub score: f64,
}

/// Two models beside each other.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Compared {
    /// The model that did better here, by its place among the models from 0 on.
    pub better: u64,
    /// The other one.
    pub worse: u64,
    /// By how much: a part of right answers, or how much closer predicted numbers are on average.
    pub difference: f64,
    /// Lower end of its 95% interval. At or below 0 nothing says which of the two is better.
    pub lo: f64,
    /// Upper end.
    pub hi: f64,
    /// With how many records a difference of this size would be found four times in five.
    pub records_needed: Option<u64>,
}

/// A result over all records as they are.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Overall {
    /// What `value` is: `accuracy` or `r2`.
    pub metric: String,
    /// The part of right answers, or R².
    pub value: f64,
    /// Records that it is about.
    pub records: u64,
    /// Lower end of its 95% interval.
    pub lo: f64,
    /// Upper end.
    pub hi: f64,
}

/// How a language model answered, as far as it is known.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Answering {
    /// What runs it, with its version: the same weights score differently behind different engines.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub engine: Option<String>,
    /// Of its weights, as the server tells it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quantization: Option<String>,
    /// While as many were asked for as the server takes at a time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub answers_per_second: Option<f64>,
    /// Seconds within which half of the answers were there.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub half_within: Option<f64>,
    /// Tokens of all questions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tokens_in: Option<u64>,
    /// Tokens of all answers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tokens_out: Option<u64>,
    /// What they cost, where prices are known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cost: Option<f64>,
    /// Answers from which nothing could be read; they count as wrong.
    pub unread: u64,
}

/// Scores of one model.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct LocalScores {
    /// The Release record; nothing for a package folder or a model's file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release: Option<RecordId>,
    /// `name@version`.
    pub name: String,
    /// The result over all records as they are; nothing where there are none, or true numbers never vary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub overall: Option<Overall>,
    /// The mean over classes of the part that is right.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub balanced: Option<f64>,
    /// The ranks that it can have among these models, best and worst.
    #[serde(default)]
    pub ranks: [u64; 2],
    /// The mean over the slices; nothing where a slice has none.
    pub score: Option<f64>,
    /// By slice: the part of classes that is right, or R² of numbers.
    pub slices: BTreeMap<String, Option<f64>>,
    /// By class: the part of its records that is right, where single answers are known.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub classes: BTreeMap<String, f64>,
    /// How a language model answered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub answering: Option<Answering>,
    /// How far numbers are off on average, in the unit of the data; absent for classes.
    #[serde(
        default,
        deserialize_with = "crate::number::or_nan",
        skip_serializing_if = "Option::is_none"
    )]
    pub mean_absolute_error: Option<f64>,
    /// The root of the mean square of that; absent for classes.
    #[serde(
        default,
        deserialize_with = "crate::number::or_nan",
        skip_serializing_if = "Option::is_none"
    )]
    pub root_mean_squared_error: Option<f64>,
}
