//! A challenge as its operator writes it, and what keeps it from being signed.

use std::fmt;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::contract::{ClassSpec, ColumnSpec, LabelSpec};
use crate::keys::section;

section! {
    /// A challenge specification (`SPEC.toml`).
    pub struct ChallengeSpec {
        /// Challenge name.
        pub name: String => r#""digits-on-tills""#,
        /// Human-readable description of the scenario.
        #[serde(default)]
        pub scenario: String,
        /// The baseline slice, which represents laboratory conditions. Default: none.
        #[serde(default)]
        pub clean_slice: String,
        /// Models to compare: releases, as `name`, `name@version`, `vendor/name` or a record ID, and external models, which
        /// companies run themselves, as `ollama:NAME` or `external:NAME`.
        pub models: Vec<String> => r#"["digits-cnn"]"#,
        /// Aggregators, leader first: an identity, a node key, or a published name.
        pub committee: Vec<String> => r#"["field-lab", "aggregator-two"]"#,
        /// ε per source record, 0.01 to 20.
        pub epsilon: f64 => "2.0",
        /// δ, from 1e-12 to 1e-3.
        pub delta: f64 => "1e-6",
        /// Whether each contribution must be that of one person, so that `epsilon` is per person and window. Default: false.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub per_person: bool,
        /// With `per_person`: most windows of the series that one person may enter. Default: 1 in a feedback series, or else no
        /// limit.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub windows_per_person: Option<u32>,
        /// With `per_person` and a metric of a `positive` class: the usual number of a person's rows, up to 64. So many negative rows
        /// of each person count. Default: one negative and one positive row if the metric does not depend on the prevalence, as
        /// auroc and recall do not; otherwise one random row.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub rows_per_person: Option<u32>,
        /// The same for their positive rows; without `rows_per_person`, also for their negative ones. Default: 2, but at most
        /// `rows_per_person`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub positives_per_person: Option<u32>,
        /// Maximum number of source records per report.
        pub records_max: u32 => "260",
        /// Length of the window in seconds, from its opening.
        pub window_seconds: u64 => "300",
        /// Seconds from now until the window opens; until then the challenge is `registered`. Default: open immediately.
        #[serde(default)]
        pub opens_in_seconds: u64,
        /// Minimum number of reports required for a release. With 2, each company can read the other's totals.
        pub min_batch: u32 => "3",
        /// Number of disjoint batches (1 to 16) into which accepted reports are split, each with at least `min_batch` reports
        /// and its own noise. The leaderboard then shows how scores change when one group is left out. Each group adds the full
        /// noise again. Default: 1 (no groups).
        #[serde(default = "one")]
        pub replicate_groups: u32,
        /// Whether each company's report is released by itself, without its name. The leaderboard then ranks by the mean within sites
        /// and draws forest plots, but each company's totals become public. It needs `eligible` or `reports_expected`. Default: false.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub per_site: bool,
        /// With a metric that does not depend on the `positive` class's share, such as `auroc` or `recall`: most positive records that
        /// one report adds to it, which limits a company's influence. A company with more adds a random sample of them. The noise is
        /// up to twice as large. Default: `records_max`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub positives_max: Option<u32>,
        /// Number of reports at which the window closes early. Default: close only at the deadline.
        #[serde(default)]
        pub reports_expected: u32,
        /// Silences the warning about `reports_expected` in a challenge that is open to anyone. The leaderboard is still marked.
        /// Default: false.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub allow_open_early_close: bool,
        /// Identities or published names that are asked to cosign the result; at most 16. Default: none.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        pub witnesses: Vec<String>,
        /// Whose submissions enter the next window without a decision: `manual` (nobody's, the default), `eligible` (those of
        /// eligible companies) or `anyone`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub submissions: Option<String>,
        /// Most models of one vendor that a window takes without a decision. Default: no limit.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub models_per_author: Option<u32>,
        /// Eligible companies, as identities or published names. `"@invited"` adds whoever redeems an invite from
        /// `fieldmark invite SERIES --for NAME`; `"@members"` alone means every member of a private network. Default in a challenge: anyone.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub eligible: Option<Vec<String>>,
        /// Alternative to `eligible`: the identities or published names whose endorsement a company needs.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub endorsed_by: Option<Vec<String>>,
        /// Whether anyone may report. A feedback series needs this, `eligible` or `endorsed_by`.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub open: bool,
        /// Time allowed for the committee after the window closes, in seconds. Default: ten minutes, or half of a window of
        /// over an hour, up to three days.
        #[serde(default)]
        pub patience_seconds: u64,
        /// The metric that ranks: `accuracy` (default), any other ranking metric such as `auroc`, `f1` or `rmse`, or `brier-score`,
        /// `closeness`, `win-rate`, `preference`, `supplied` or, in a feedback series, `rating`. A `task` sets the metric itself.
        /// Models of a structured kind default to its metric, such as `ndcg@10` or `wer`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub metric: Option<String>,
        /// The prompt, parameters and scorer for language models: the path of a task file, relative to this file. In the API, the
        /// text of a `task.toml`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub task: Option<String>,
        /// For `metric = "supplied"`: the worst and the best score of a record, such as `[0, 1]`, or `[1, 0]` for an error rate.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub score_range: Option<[f64; 2]>,
        /// For `metric = "supplied"`: how companies are to score a record.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub scoring: Option<String>,
        /// In isolated mode, longer texts are truncated to this many bytes. Default: 2048 with a GGUF model, or else 4096 if a
        /// Python model takes text. For entities and retrieval the default is 2048, and both modes leave longer records out.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub text_bytes_max: Option<u32>,
        /// In isolated mode, larger images are scaled down to this many pixels. Default: 2073600 (1920 × 1080), or less if the window is too short.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub pixels_max: Option<u32>,
        /// Whether isolated mode sends a report after a noisy time that follows the sizes of its records, instead of the worst case.
        /// It adds 5.4% to the noise. Default: true with a neural text, image or audio model of 8 MB or more.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub plans_by_size: Option<bool>,
        /// Queries with more passages are left out. Default: 32.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub passages_max: Option<u32>,
        /// Longer recordings are left out. Default: 30.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub seconds_max: Option<u32>,
        /// The most that one record adds to each count of a metric such as `entity-f1` or `wer`; a record with more is scaled down.
        /// Default: by the metric and the largest record.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub count_max: Option<u32>,
        /// The types of entities or objects that count. Default: all.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        pub types: Vec<String>,
        /// With conditions: up to 32 types of entities whose recall is tested. Default: `types`, or those of the first model.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        pub tested_types: Vec<String>,
        /// How transcripts are normalised: `basic` (default), `english` or `none`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub normaliser: Option<String>,
        /// The spoken language. Default: multilingual models detect it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub language: Option<String>,
        /// Whether each company's queries share a corpus, which is not protected. Default: each query has its own passages. A series of embedding models takes both.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub public_corpus: bool,
        /// With `public_corpus`: models rerank this many BM25 candidates, in trusted mode. Default: they search the whole corpus.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub candidates: Option<u32>,
        /// Names of additional statistics; see the metrics guide. Default: none.
        #[serde(default)]
        pub statistics: Vec<String>,
        /// Class names, in table order. Every model must have exactly these classes.
        #[serde(default)]
        pub classes: Vec<String>,
        /// The positive class.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub positive: Option<String>,
        /// The probability from which every model predicts the positive class. Default: each model's own threshold.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub threshold: Option<f64>,
        /// Public rows that give the levels of a table's conditions, and the bin edges of a metric such as AUROC. A path relative to this
        /// file; in the API, an absolute path. Default: the models' own levels, and fixed edges.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub public_rows: Option<String>,
        /// Allows `public_rows`, levels, topics and few-shot examples that match registered records, although they are disclosed without noise.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub allow_private_data: bool,
        /// Whether `classes` are the labels of multi-label models, for a ranking metric. Default: as the first model declares.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub multi_label: bool,
        /// Groups compared for fairness.
        #[serde(default)]
        pub groups: Vec<String>,
        /// Number of histogram bins, 2 to 50. Default: 32 for a ranking metric, and 10 for statistics that use bins.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub bins: Option<u32>,
        /// Minimum and maximum regression target. Default: the range that the first model shows, with `mae` as the default metric.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub target_range: Option<[f64; 2]>,
        /// For rmse, mae, log-loss or brier: the most that one record's error counts. It changes the metric, and narrows its
        /// confidence intervals. Default: no limit.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub error_max: Option<f64>,
        /// Whether additional statistics are broken down by slice. Default: false.
        #[serde(default)]
        pub by_slice: bool,
        /// Whether records may lack views in some slices. Default: false.
        #[serde(default)]
        pub missing_views: bool,
        /// Whether to collect sums for paired confidence intervals. Default: true, except for a mean score whose views may be
        /// missing, and for a ranking metric whose sums would not fit a report.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub paired: Option<bool>,
        /// Whether to collect confidence sums for calibration. Default: true for classification with no missing views and no
        /// ranking metric.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub calibration: Option<bool>,
        /// Whether scores are also measured under conditions, such as dark images or long texts, to find where a model fails. It
        /// adds noise. Default: true for a feedback series with `score_logs`, a label check or paired
        /// sums, if `epsilon` × `records_max` is at least 1000.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub conditions: Option<bool>,
        /// Confirms that the task may publish the categories, split points and target range of your own restricted models. Default: false.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub publish_levels: bool,
        /// Makes the file define a feedback series on companies' datasets or traffic, instead of a challenge.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub feedback: Option<FeedbackSpec>,
        /// What the models take, which selects the conditions. Default: as the first release states.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub inputs: Option<InputsSpec>,
        /// The levels of a table's columns, the most important first. Other columns get theirs from `public_rows` or the models.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        pub levels: Vec<LevelsSpec>,
        /// Topics from public examples, as further conditions. It needs `conditions = true`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub topics: Option<TopicsSpec>,
        /// What the weights of external models must be.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        pub pin: Vec<PinSpec>,
        /// The data contract's label.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub label: Option<LabelSpec>,
        /// The data contract's classes.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        pub class: Vec<ClassSpec>,
        /// The data contract's columns.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        pub column: Vec<ColumnSpec>,
        /// The slices, in leaderboard order. Default in a file: one slice with all records.
        #[serde(default)]
        pub slice: Vec<SliceSpec>,
    }
}

section! {
    /// What the models of a challenge take (`[inputs]`).
    pub struct InputsSpec {
        /// `text`, `image`, `audio` or `table`. Default: `table` if there are columns.
        #[serde(default)]
        pub kind: String,
        /// The columns of a table, unless a data contract lists them.
        #[serde(default)]
        pub columns: Vec<String>,
        /// The true classes that the inputs can have, unless `classes` or a data contract lists them.
        #[serde(default)]
        pub classes: Vec<String>,
    }
}

section! {
    /// The conditions of one column (`[[levels]]`), unless a data contract lists its categories.
    pub struct LevelsSpec {
        /// Column name.
        pub column: String => r#""amount""#,
        /// The values that are tested one by one.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        pub categories: Vec<String>,
        /// Instead of `categories`: the ascending edges of the ranges that are tested.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        pub edges: Vec<f64>,
    }
}

section! {
    /// The topics of a challenge (`[topics]`), as `fieldmark feedback plan --topics` writes them.
    pub struct TopicsSpec {
        /// The name and version of the features that contributors compute.
        pub features: String,
        /// The name of each topic.
        pub names: Vec<String>,
        /// The centroid of each topic, as signed bytes in hexadecimal.
        pub centroids: Vec<String>,
        /// The least cosine similarity of a record to its topic, in millionths.
        pub similarity_min_micro: u32,
    }
}

section! {
    /// A slice of a challenge.
    pub struct SliceSpec {
        /// Slice name, as used in datasets.
        pub name: String => r#""clean""#,
        /// Description of the slice's condition.
        #[serde(default)]
        pub description: String,
    }
}

section! {
    /// What a company's server must report for an external model (`[[pin]]`).
    pub struct PinSpec {
        /// The model, as in `models`.
        pub model: String => r#""ollama:qwen3:8b""#,
        /// The digest of its weights, or at least its first 12 digits.
        #[serde(default)]
        pub digest: String,
        /// `ollama`, `vllm`, `llama.cpp` or `lm-studio`.
        #[serde(default)]
        pub engine: String,
        /// Its quantisation, such as `Q4_K_M`.
        #[serde(default)]
        pub quantization: String,
    }
}

section! {
    /// A series of feedback windows (`[feedback]`).
    pub struct FeedbackSpec {
        /// Seconds between window openings; at least the window length.
        pub period_seconds: u64 => "86400",
        /// Total number of windows.
        pub windows: u32 => "30",
        /// Fraction of served predictions sampled for the field score, greater than 0 and at most 1.
        pub rate: f64 => "0.1",
        /// How long a window waits for labels, such as `"3d"`: it covers the requests served up to this long before it opens.
        /// Default: it covers those up to its opening, and waits for three quarters of its length.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub label_delay: Option<Span>,
        /// The class of a request that has no label after `label_delay`, which it needs. Default: such a request is not scored.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub default_label: Option<String>,
        /// Whether reports compare labelled with unlabelled requests, so that results hide the metrics that the labels would bias.
        /// Default: true for classes or numbers.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub check_labels: Option<bool>,
        /// Whether new releases of the models enter the next window by themselves. Default: false.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub follow_releases: bool,
        /// Whether companies in trusted mode may score their logged predictions where a request cannot be replayed. Default: false.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub score_logs: bool,
        /// Whether companies may report the requests that they already have to the first window, as soon as it is open. `reports_expected`
        /// then applies to that window alone. It rules out `label_delay`. Default: false.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub history: bool,
        /// For the forecast only: the fraction of requests that get a label or rating in time. Default: 1.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub label_rate: Option<f64>,
        /// For the forecast only: a company's requests in one period. Default: as many as a window holds.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub requests: Option<u64>,
        /// For the forecast only: the size of a request's input, in bytes. Default: 0.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub input_bytes: Option<u64>,
    }
}

/// A duration: seconds, or a number with the unit `s`, `m`, `h`, `d` or `w`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(untagged)]
pub enum Span {
    /// Seconds.
    Seconds(u64),
    /// Such as `3d`.
    Text(String),
}

impl Span {
    /// Its length in seconds; `None` for a text that is not a duration.
    #[must_use]
    pub fn seconds(&self) -> Option<u64> {
        let text = match self {
            Self::Seconds(seconds) => return Some(*seconds),
            Self::Text(text) => text.trim(),
        };
        let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
        let unit = match unit.trim() {
            "" | "s" | "second" | "seconds" => 1,
            "m" | "min" | "minute" | "minutes" => 60,
            "h" | "hour" | "hours" => 3_600,
            "d" | "day" | "days" => 86_400,
            "w" | "week" | "weeks" => 604_800,
            _ => return None,
        };
        number.parse::<u64>().ok()?.checked_mul(unit)
    }
}

/// A validation error in a challenge specification.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Mistake {
    /// The key in the file.
    pub key: String,
    /// Zero-based index, if the key has several values.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at: Option<usize>,
    /// What is wrong and what is expected.
    pub message: String,
    /// Whether the only problem is a name that this node does not know yet.
    #[serde(default)]
    pub is_unknown: bool,
}

impl Mistake {
    /// A mistake behind a key.
    #[must_use]
    pub fn new(key: &str, message: impl Into<String>) -> Self {
        Self {
            key: key.to_owned(),
            at: None,
            message: message.into(),
            is_unknown: false,
        }
    }
}

impl fmt::Display for Mistake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.key, self.message)
    }
}

/// All validation errors that prevent a node from signing a challenge.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ChallengeMistakes {
    /// The errors; empty if the specification is valid.
    pub mistakes: Vec<Mistake>,
    /// The metric, if it is stated or follows from the kind of the models.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metric: Option<String>,
    /// Whether the task would plan by size, as stated or as follows from the models.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub plans_by_size: bool,
    /// The specification with all defaults that follow from the models.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completed: Option<Box<ChallengeSpec>>,
    /// The table models that would add levels or a target range, once they are downloaded.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing_models: Vec<String>,
    /// Why the levels of a model are left out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

const fn one() -> u32 {
    1
}
