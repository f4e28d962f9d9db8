//! Leaderboards. Nodes with the same records print byte-identical ones, so the order of fields is a part of them.

use std::collections::BTreeMap;

use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::{PublicKey, RecordId};
use fieldmark_results::sites::SiteAnalysis;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::challenges::Speed;

mod conclusion;
mod differences;
mod disclosures;
mod findings;
mod fixed;
pub(crate) mod held_out;
mod omissions;
mod provenance;
mod ranking;
mod shares;
mod sites;
mod trend;
mod unvetted;
mod verification;

pub use differences::PairDifference;
pub use disclosures::{AuthorEntries, Disclosures, OtherChallenge, Party, Role, Witness, WorseResult};
pub use findings::{WeaknessChanges, Weaknesses};
pub use fixed::Fixed;
pub use omissions::{ModelOmissions, Omissions, RecordShare};
pub use provenance::{CellOf, EntryOf, GroupOf, Noise, Provenance};
pub use ranking::{RankingMetric, SliceCurves};
pub use shares::ClassShare;
pub use trend::{Change, ContributorChange, Direction, ModelTrend, Point, Trend, TrendWindow};
pub use unvetted::Unvetted;
pub use verification::Verification;

/// The phase of a released batch whose sums no valid reports could give, so that it has no result.
pub const REFUSED: &str = "refused";

/// Query options for a leaderboard.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
pub struct Weighting {
    /// Slice weights, such as `low-light:2,blur:0`. Unlisted slices have weight 1.
    #[serde(default)]
    pub w: String,
    /// Whether to add this node's local model timings, which are not part of the leaderboard.
    #[serde(default)]
    pub speed: bool,
}

/// A leaderboard with this node's local model timings, if requested.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct BoardWithSpeed {
    /// The leaderboard.
    #[serde(flatten)]
    pub board: Board,
    /// Timings by release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub speed: Option<Vec<Speed>>,
}

/// `0.829 [0.801, 0.857]`
impl std::fmt::Display for Estimate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { value, lo, hi } = self;
        match f.sign_plus() {
            true => write!(f, "{value:+} [{lo:+}, {hi:+}]"),
            false => write!(f, "{value} [{lo}, {hi}]"),
        }
    }
}

impl Cell {
    /// The score with its confidence interval, if it can be estimated.
    #[must_use]
    pub fn estimate(&self) -> Option<Estimate> {
        Some(Estimate {
            value: self.score?,
            lo: self.lo?,
            hi: self.hi?,
        })
    }
}

/// A challenge's leaderboard, as printed by `fieldmark leaderboard --json`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Board {
    /// ID of the Challenge record.
    pub challenge: RecordId,
    /// Challenge name.
    pub name: String,
    /// Human-readable description of the scenario.
    pub scenario: String,
    /// The data contract, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub contract: Option<Box<crate::contract::DataContract>>,
    /// ID of the Task record that defines the measurement.
    pub task: RecordId,
    /// Phase of the batch: `open`, `released`, `aborted`, … It is `refused` if no valid reports could give the released sums.
    pub phase: String,
    /// Reason for the abort, if the challenge was aborted.
    pub abort: Option<String>,
    /// Why the result is refused, if it is, in sentences.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refusal: Option<String>,
    /// BLAKE3 hash of the input record IDs and the trust policy.
    pub checkpoint: ContentHash,
    /// ε of this window, per `unit`. For a company that reports a sample of its data, see `epsilon_sampled` in the disclosures.
    pub epsilon: f64,
    /// δ of the (ε, δ) guarantee.
    pub delta: f64,
    /// Privacy unit: what the guarantee protects.
    pub unit: String,
    /// Present if the task requires one contribution per person.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub per_person: Option<crate::per_person::PerPerson>,
    /// Who may contribute.
    pub eligibility: String,
    /// Number of accepted reports, one per identity.
    pub contributors: u64,
    /// Minimum number of reports required for a release.
    pub min_batch: u32,
    /// Replicate groups, if the task has any. The leaderboard is computed from their sum.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replicate_groups: Option<Groups>,
    /// Whether each report is released by itself. Scores, differences and ranks are then means within the sites.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub per_site: bool,
    /// The results for each site, once they are released.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sites: Option<Box<SiteAnalysis>>,
    /// Number of source records, including the committee's noise.
    pub records: Option<Estimate>,
    /// The committee, leader first.
    pub committee: Vec<Seat>,
    /// Whether the reader's trust policy accepts every aggregator, and the result is not `unconfirmed`.
    pub trusted: bool,
    /// Hash of the trust policy.
    pub trust_policy: ContentHash,
    /// Slice names, in order.
    pub slices: Vec<String>,
    /// The baseline slice, which represents laboratory conditions; empty if there is none.
    pub clean_slice: String,
    /// Scoring metric: `accuracy`, `brier-score`, `closeness`, `win-rate`, `preference`, `supplied`, the scorer of `prompt`, or
    /// the name of a ranking metric.
    pub metric: String,
    /// The ranking metric, if it is not a mean score or has a threshold.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ranking: Option<RankingMetric>,
    /// The noisy fraction of records in the most frequent class, if the sums show that the classes are imbalanced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub majority_share: Option<Fixed>,
    /// Each class's share of all labelled records, if the data contract states expected shares.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub class_shares: Vec<ClassShare>,
    /// What the scores leave out or clip, from task version 13.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub omissions: Option<Omissions>,
    /// The signed `task.toml` with which language models were prompted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prompt: Option<String>,
    /// The reader's slice weights, normalised to sum to 1, if they are unequal. They apply to field scores, their confidence
    /// intervals and the ranks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub weights: Option<BTreeMap<String, Fixed>>,
    /// Whether any two models differ significantly.
    pub separable: bool,
    /// Summary of the pairwise strengths; absent unless the task collects pairwise win counts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub strengths: Option<Strengths>,
    /// The production feedback window; absent for a challenge on datasets.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub in_use: Option<InUse>,
    /// The challenge of the previous window.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub previous: Option<RecordId>,
    /// Largest change in a field score that one contributor could have caused, in the metric's unit. With `per_site`, the
    /// largest change on leaving out one site. Absent if the proofs do not bound it.
    pub influence: Option<Fixed>,
    /// Expected confidence interval half-widths for a field score and a slice, computed from the task alone.
    pub expected: Expectation,
    /// One row per model, best field score first.
    pub models: Vec<ModelRow>,
    /// The difference between every two models that can be compared, in the order of the rows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub differences: Vec<PairDifference>,
    /// Caveats that apply to every leaderboard.
    pub caveats: Vec<String>,
    /// Notices specific to this leaderboard.
    pub notices: Vec<String>,
    /// Sorted IDs of the records that this leaderboard is derived from.
    pub inputs: Vec<RecordId>,
    /// Who published the leaderboard, and when.
    #[serde(default)]
    pub publication: Publication,
    /// The figures of an improvement campaign's selection, if the leaderboard is of one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selection: Option<Box<crate::campaigns::HeldOutScores>>,
}

/// Who published a leaderboard, and when. Times are Unix milliseconds by their signers' clocks.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Publication {
    /// The identity that signed the challenge.
    pub operator: Option<Party>,
    /// The authors of the models.
    pub authors: Vec<Party>,
    /// When the window opened.
    pub opens_at_ms: u64,
    /// When the window was due to close.
    pub closes_at_ms: u64,
    /// When the last share was published.
    pub released_at_ms: Option<u64>,
    /// Number of reports at which the window closes early; 0 if it does not.
    pub reports_expected: u32,
    /// Whether anyone may contribute and the window closes early, so that one party could have filled it. Omitted if false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub open_early_close: bool,
    /// Whether a share was signed with a key that is no longer valid, and nobody whom the reader trusts confirms it.
    pub unconfirmed: bool,
    /// Why anyone could have stuffed this result, under the reader's trust policy. Omitted if the companies are vetted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unvetted: Option<Unvetted>,
}

/// An estimate with its 95% confidence interval.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Estimate {
    /// Point estimate.
    pub value: Fixed,
    /// Lower bound of the confidence interval.
    pub lo: Fixed,
    /// Upper bound of the confidence interval.
    pub hi: Fixed,
}

/// A score with its 95% confidence interval. Values are absent if the score cannot be estimated.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Cell {
    /// Point estimate of the score.
    pub score: Option<Fixed>,
    /// Lower bound, covering sampling error and noise.
    pub lo: Option<Fixed>,
    /// Upper bound, covering sampling error and noise.
    pub hi: Option<Fixed>,
    /// Lower bound, covering only the committee's noise.
    pub noise_lo: Option<Fixed>,
    /// Upper bound, covering only the committee's noise.
    pub noise_hi: Option<Fixed>,
    /// Whether the interval is conservative (wider than 95% coverage requires), because a worst case replaces an unmeasured
    /// quantity or the margin for noise in the estimates is large.
    pub conservative: bool,
    /// Whether the interval is clipped to the metric's range, so that its coverage may exceed 95%.
    pub bound: bool,
    /// Why the score is hidden, if it is: there are too few records.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hidden: Option<String>,
}

/// A model's row on the leaderboard.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ModelRow {
    /// ID of the Release record, or of an external model's column.
    pub release: RecordId,
    /// The release, as `name@version`, or an external model, such as `ollama:qwen3:8b`.
    pub name: String,
    /// Identity of the model's author.
    pub author: Option<PublicKey>,
    /// Says who ran the model or computed its scores, if that was not Fieldmark with a signed release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<String>,
    /// Best and worst possible rank.
    pub rank: [u16; 2],
    /// Field score: the mean score over the slices, with its confidence interval.
    #[serde(flatten)]
    pub field: Cell,
    /// Score by slice.
    pub slices: BTreeMap<String, Cell>,
    /// Name of the slice with the worst score.
    pub worst_slice: Option<String>,
    /// Worst-slice score. Unlike the interval of that slice's own cell, its confidence interval accounts for taking the minimum
    /// over all slices.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub worst_score: Option<Estimate>,
    /// Pairwise strength, if the task collects win counts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub strength: Option<Strength>,
    /// Calibration gap (mean confidence − mean score). Positive values indicate overconfidence.
    pub calibration_gap: Option<Estimate>,
    /// Additional metrics, including fairness gaps and drift.
    pub metrics: Vec<MetricCell>,
    /// ROC, precision-recall and calibration curves, if the task has histograms of scores.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub curves: Vec<SliceCurves>,
    /// Leave-one-group-out results, if the task has replicate groups.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub without_groups: Option<WithoutGroups>,
    /// Comparison with the parent release, if that also has a score on this leaderboard.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub against_parent: Option<AgainstParent>,
    /// The conditions under which it fails; absent if the task measures none, or the scores are hidden.
    #[serde(flatten)]
    pub weaknesses: Option<Weaknesses>,
    /// Whether the author has since withdrawn the release. Its row is kept.
    pub withdrawn: bool,
}

/// Comparison of a release with its parent on the same records.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct AgainstParent {
    /// ID of the parent's Release record.
    pub release: RecordId,
    /// The parent's `name@version`.
    pub name: String,
    /// This release's field score minus the parent's. The intervals of all pairs on the leaderboard have simultaneous 95%
    /// confidence.
    pub difference: Estimate,
}

/// Expected half-widths of 95% confidence intervals before any measurement, as fractions.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Expectation {
    /// Assumed number of source records, with every expected or listed contributor at the per-report cap.
    pub records: u64,
    /// Half-width for a field score.
    pub field: Fixed,
    /// Half-width for one slice.
    pub slice: Fixed,
}

/// A member of the committee.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Seat {
    /// Identity that operates the node.
    pub identity: PublicKey,
    /// Published name.
    pub name: Option<String>,
    /// Whether the reader's trust policy includes this aggregator.
    pub trusted: bool,
    /// Whether its share is missing although other shares are public.
    pub silent: bool,
    /// Descriptions of its protocol violations; usually empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub faults: Vec<String>,
    /// Whether its key was revoked, or its log forked, at a position before its share.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub key_invalid: bool,
}

/// The replicate groups of a leaderboard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Groups {
    /// Number of groups.
    pub groups: u32,
    /// Accepted reports per group, in group order; empty until the transcripts agree.
    pub reports: Vec<u64>,
    /// Seed of the random assignment to groups.
    pub seed: Option<ContentHash>,
}

/// A model's leave-one-group-out results, over all groups.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct WithoutGroups {
    /// Minimum and maximum field score; absent if leaving out some group makes estimation impossible.
    #[serde(flatten)]
    pub field: Option<Range>,
    /// Whether leaving out any group changes the model's rank set.
    pub rank_changes: bool,
    /// Minimum and maximum score by slice.
    pub slices: BTreeMap<String, Range>,
    /// Results by omitted group, in group order.
    pub without: Vec<Without>,
}

/// A range of scores.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Range {
    /// Minimum score.
    pub lowest: Fixed,
    /// Maximum score.
    pub highest: Fixed,
}

/// A model's result with one group left out.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Without {
    /// Number of the omitted group, starting at 1.
    pub group: u32,
    /// Field score on the remaining groups.
    pub score: Option<Fixed>,
    /// Rank set on the remaining groups.
    pub rank: [u16; 2],
}

/// A window of production feedback.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct InUse {
    /// Window number, starting at 0.
    pub window: u64,
    /// Total number of windows.
    pub windows: u32,
    /// Sampling rate: the fraction of served predictions that was selected before labelling.
    pub rate: Fixed,
    /// Number of sampled predictions without a label, including the committee's noise. They count as records but are excluded
    /// from scores. Reports take labelled requests first, so their fraction is a lower bound for the traffic.
    pub unlabelled: Option<Estimate>,
    /// Number of records that were scored from the contributors' prediction logs, including the committee's noise. Absent if the
    /// series scores no logs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub logged: Option<Estimate>,
    /// The class that requests without a label were given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default_label: Option<String>,
    /// How the labelled requests differ from the others, if the label check finds that they do. Metrics that they cannot identify
    /// are hidden.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label_bias: Option<String>,
}

/// Summary of a leaderboard's pairwise strengths.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Strengths {
    /// Whether any two models differ significantly in strength.
    pub separable: bool,
    /// Whether pairs were compared on the same records, so that worst-case dependence is assumed.
    pub conservative: bool,
    /// Why no strengths are available.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// A model's strength: its log-odds of winning against an average model on the leaderboard.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Strength {
    /// Point estimate.
    pub value: Fixed,
    /// Lower bound of the 95% confidence interval, covering sampling error and noise.
    pub lo: Fixed,
    /// Upper bound of the confidence interval.
    pub hi: Fixed,
    /// Best and worst rank by strength.
    pub rank: [u16; 2],
    /// Whether the model has no clear wins or no clear losses, so that one bound depends on the prior.
    pub separated: bool,
}

/// A model's metric with its 95% confidence intervals. Values are absent if the metric cannot be estimated.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct MetricCell {
    /// Metric name, as in the metrics guide.
    pub metric: String,
    /// Display name.
    pub label: String,
    /// Slice that the metric applies to; absent for all slices combined.
    pub slice: Option<String>,
    /// Class that the metric applies to; absent for all classes combined.
    pub class: Option<String>,
    /// Whether that is the positive class.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub positive: bool,
    /// Whether it is the unweighted mean of a per-class metric.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub macro_average: bool,
    /// How far the exact value can be from this binned one. Both intervals include it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub binning_error: Option<Fixed>,
    /// Point estimate.
    pub value: Option<Fixed>,
    /// Lower bound, covering sampling error and noise.
    pub lo: Option<Fixed>,
    /// Upper bound, covering sampling error and noise.
    pub hi: Option<Fixed>,
    /// Lower bound, covering only the committee's noise.
    pub noise_lo: Option<Fixed>,
    /// Upper bound, covering only the committee's noise.
    pub noise_hi: Option<Fixed>,
    /// Whether a worst case replaces an unmeasured quantity.
    pub conservative: bool,
    /// Why the value is absent.
    pub reason: Option<String>,
}

impl MetricCell {
    /// Its display name, with its class or the kind of average.
    #[must_use]
    pub fn title(&self) -> String {
        match &self.class {
            Some(class) => format!("{} of '{class}'", self.label),
            None if self.macro_average => format!("{} (macro average)", self.label),
            None => self.label.clone(),
        }
    }

    /// Whether it is of all slices together, and of all classes or the positive one. Drift of inputs counts for the clean slice
    /// instead, because inputs under worse conditions are meant to differ.
    #[must_use]
    pub fn is_overall(&self, clean_slice: &str) -> bool {
        let slice = self.slice.as_deref();
        let is_undisturbed = self.metric.starts_with("input-") && slice == Some(clean_slice);
        (self.class.is_none() || self.positive) && (slice.is_none() || is_undisturbed)
    }

    /// Whether it means anything on this leaderboard. The slices of a feedback window are not corruptions of one another.
    #[must_use]
    pub fn applies_to(&self, board: &Board) -> bool {
        board.in_use.is_none() || !self.metric.starts_with("corruption-")
    }
}

impl Seat {
    /// Its name, or the start of its key.
    #[must_use]
    pub fn label(&self) -> String {
        self.name.clone().unwrap_or_else(|| self.identity.short())
    }
}

impl MetricCell {
    /// Its name as a column: `metric:NAME`, then the slice and the class it is of.
    #[must_use]
    pub fn column(&self) -> String {
        let parts = [
            Some(self.metric.as_str()),
            self.slice.as_deref(),
            self.class.as_deref(),
        ];
        let parts: Vec<&str> = parts.into_iter().flatten().collect();
        format!("metric:{}", parts.join(":"))
    }
}

/// The display name of a leaderboard's metric.
#[must_use]
pub fn score_label(metric: &str) -> &str {
    match metric {
        "accuracy" => "accuracy",
        "brier-score" => "1 − Brier score / 2",
        "closeness" => "1 − absolute error / range",
        "win-rate" => "win rate",
        "preference" => "preference rate",
        "supplied" => "computed by the contributors",
        "exact_match" => "exact match",
        "f1" => "token F1",
        "rouge_l" => "ROUGE-L",
        "chrf" => "chrF",
        "json" => "correct JSON fields",
        other => other,
    }
}
