//! A campaign as its author writes it.

use fieldmark_protocol::campaign::CampaignKind;

use crate::contract::{ClassSpec, ColumnSpec, LabelSpec};
use crate::keys::section;

section! {
    /// A campaign specification (`FILE.toml`).
    pub struct CampaignSpec {
        /// Campaign name.
        pub name: String => r#""digits-on-tills""#,
        /// Human-readable description of the campaign's purpose.
        #[serde(default)]
        pub about: String,
        /// `additive` or `statistics` for a table campaign, which needs only a data contract. Default: `model` is trained.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub kind: Option<String>,
        /// Additive campaigns: the licence of the model, as an SPDX identifier.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub license: Option<String>,
        /// The release to train: `name`, `name@version`, `vendor/name` or a record ID. For an additive campaign it is the constant
        /// model that `campaign create` publishes; a statistics campaign has none.
        #[serde(default, skip_serializing_if = "String::is_empty")]
        pub model: String => r#""digits-cnn""#,
        /// Part of a TorchScript model to train, by its PyTorch name. Default: the head that `campaign plan` added to the release.
        #[serde(default)]
        pub train: String,
        /// Version of the trained release. Required without `kind`; otherwise the default is 1.1.0.
        #[serde(default, skip_serializing_if = "String::is_empty")]
        pub version: String => r#""1.1.0""#,
        /// Slices used for training. Required without `kind`; a table campaign reads `clean`.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        pub slices: Vec<String> => r#"["clean", "low-light"]"#,
        /// Minimum and maximum regression target; absent for classifiers.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub target_range: Option<[f64; 2]>,
        /// Aggregators, leader first: an identity, a node key, or a published name.
        pub committee: Vec<String> => r#"["field-lab", "aggregator-two"]"#,
        /// Total ε per source record over all rounds.
        pub epsilon: f64 => "4.0",
        /// δ for both `epsilon` and `comparison_epsilon`.
        pub delta: f64 => "1e-6",
        /// ε per source record for the comparison. Default: 2.
        #[serde(default = "comparison_epsilon")]
        pub comparison_epsilon: f64,
        /// Whether each contribution to a round or to the comparison must be that of one person, so that ε is per person.
        /// Default: false.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub per_person: bool,
        /// Whether the comparison releases each company's report by itself, without its name, and compares within companies. Rounds
        /// stay summed. It then accepts `companies` reports, or one from each company in `eligible`, and at most 50. Default: false.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub per_site: bool,
        /// The metric of the comparison, such as `auroc` or `rmse`. Default: accuracy, or closeness for regression.
        /// Additive campaigns: `auroc` for two classes with `positive`, and `rmse` for regression.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub metric: Option<String>,
        /// The positive class.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub positive: Option<String>,
        /// The probability from which every model predicts the positive class. Default: each model's own threshold.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub threshold: Option<f64>,
        /// For a binned metric such as AUROC: public rows on whose scores the bin edges are placed. A path relative to this file; in
        /// the API, an absolute path. Default: fixed edges.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub public_rows: Option<String>,
        /// Number of bins of a binned metric, 2 to 50; in an additive campaign, their maximum. Default: 32.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub bins: Option<u32>,
        /// Number of rounds. Default: 30.
        #[serde(default = "rounds")]
        pub rounds: u32,
        /// Gradient clipping norm. Default: 1.
        #[serde(default = "one")]
        pub clip: f64,
        /// Learning rate. Default: 0.5.
        #[serde(default = "half")]
        pub learning_rate: f64,
        /// Head campaigns: the fraction of the privacy cost ρ that the first round, the sums of features, gets. Default: 0.6.
        /// Additive campaigns: the same for the histograms, with a lower default.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub sums_share: Option<f64>,
        /// Head campaigns: the factor that turns the sums of the first round into weights. Default: 20 for classes, 1 for
        /// regression.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub scale: Option<f64>,
        /// Head campaigns: the weight of the base release's head in the result of the first round. Default: 0.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub prior: Option<f64>,
        /// Head campaigns: for each round, the maximum norm of a report, as a fraction of `records` clip norms. Default: 0.12.
        /// Additive campaigns: the same for each round after the first, with their own default.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub bounds: Option<Vec<f64>>,
        /// Expected number of companies. The first round waits for them.
        pub companies: u32 => "5",
        /// Maximum number of source records per company.
        pub records: u32 => "240",
        /// Minimum number of reports required for a release. Default: one fewer than `companies`, but at least 3, or 2 if
        /// `companies` is 2 or `eligible` lists exactly two.
        #[serde(default)]
        pub min_batch: u32,
        /// Seconds that companies have to join before the first round starts with those that have. Default: one week.
        #[serde(default = "week")]
        pub gather_seconds: u64,
        /// Maximum time for which a round accepts reports, in seconds. Default: ten minutes.
        #[serde(default = "ten_minutes")]
        pub round_seconds: u64,
        /// Head campaigns: the same for the first round, in which isolated mode computes the features. Default: one hour, or
        /// `round_seconds` if that is longer. Table campaigns: the default is `round_seconds`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub first_round_seconds: Option<u64>,
        /// Time allowed for the committee after a round closes, in seconds. Default: ten minutes, or half of a round of
        /// over an hour, up to three days.
        #[serde(default)]
        pub patience_seconds: u64,
        /// Head campaigns: texts are truncated to this many bytes in isolated mode. Default: as for challenges.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub text_bytes_max: Option<u32>,
        /// Head campaigns: images are scaled down to this many pixels in isolated mode. Default: 1920 × 1080.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub pixels_max: Option<u32>,
        /// Head campaigns: whether the step that runs the backbone is sent after a noisy time that follows the sizes of the records.
        /// Cost and default: as for challenges.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub plans_by_size: Option<bool>,
        /// Eligible companies, as identities or published names. `"@invited"` adds whoever redeems an invite from
        /// `fieldmark invite SERIES --for NAME`; `"@members"` alone means every member of a private network.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub eligible: Option<Vec<String>>,
        /// Alternative to `eligible`: the identities whose endorsement a company needs.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub endorsed_by: Option<Vec<String>>,
        /// Whether anyone may participate. A campaign needs this, `eligible` or `endorsed_by`.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub open: bool,
        /// Scores on the vendor's own data before and after a rehearsal, from 0 to 1.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub rehearsed: Option<[f64; 2]>,
        /// The data contract's label.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub label: Option<LabelSpec>,
        /// The data contract's classes.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        pub class: Vec<ClassSpec>,
        /// The data contract's columns.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        pub column: Vec<ColumnSpec>,
    }
}

impl CampaignSpec {
    /// The kind of campaign that it describes. An unknown `kind` is a mistake, and counts as additive until it is fixed.
    #[must_use]
    pub fn kind(&self) -> CampaignKind {
        match self.kind.as_deref() {
            Some("statistics") => CampaignKind::Statistics,
            Some(_) => CampaignKind::Additive,
            None if self.train.is_empty() => CampaignKind::Head,
            None => CampaignKind::Part,
        }
    }
}

const fn comparison_epsilon() -> f64 {
    2.0
}
const fn rounds() -> u32 {
    30
}
const fn one() -> f64 {
    1.0
}
const fn half() -> f64 {
    0.5
}
const fn week() -> u64 {
    7 * 24 * 3600
}
const fn ten_minutes() -> u64 {
    600
}
