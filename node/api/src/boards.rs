//! Leaderboards. Nodes with the same records print byte-identical ones, so the order of fields is a part of them.

use std::collections::BTreeMap;

use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::{PublicKey, RecordId};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use utoipa::{IntoParams, ToSchema};

use crate::challenges::Speed;

mod provenance;
mod trend;

pub use provenance::{CellOf, EntryOf, GroupOf, Noise, Provenance};
pub use trend::{Change, ContributorChange, Direction, ModelTrend, Point, Trend, TrendWindow};

/// How a reader wants a board.
#[derive(Debug, Clone, Default, Serialize, Deserialize, IntoParams)]
pub struct Weighting {
    /// Weights of the slices: `low-light:2,blur:0`; those not named weigh 1.
    #[serde(default)]
    pub w: String,
    /// Whether to add this node's own timings of the models, which are no part of the board.
    #[serde(default)]
    pub speed: bool,
}

/// A board with what this node measured of its models' speed, if that was asked for.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct BoardWithSpeed {
    /// The board.
    #[serde(flatten)]
    pub board: Board,
    /// By release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub speed: Option<Vec<Speed>>,
}

/// A number in millionths, printed as a decimal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ToSchema)]
#[schema(value_type = f64)]
pub struct Fixed(pub i64);

impl Fixed {
    /// Steps in 1.
    pub const ONE: i64 = 1_000_000;

    /// The nearest step; what is not a number becomes 0, and the ends saturate.
    #[must_use]
    #[expect(
        clippy::cast_possible_truncation,
        reason = "rounded first, and float casts saturate"
    )]
    pub fn from_f64(value: f64) -> Self {
        Self((value * Self::ONE as f64).round() as i64)
    }

    /// The nearest float.
    #[must_use]
    pub fn to_f64(self) -> f64 {
        self.0 as f64 / Self::ONE as f64
    }
}

impl Serialize for Fixed {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_f64(self.to_f64())
    }
}

impl<'de> Deserialize<'de> for Fixed {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self::from_f64(f64::deserialize(deserializer)?))
    }
}

/// A challenge's leaderboard. Its JSON is what `fieldmark leaderboard --json` prints.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Board {
    /// The Challenge record.
    pub challenge: RecordId,
    /// Its name.
    pub name: String,
    /// The scenario, for people.
    pub scenario: String,
    /// The Task record it is measured by.
    pub task: RecordId,
    /// Phase of the batch: `open`, `released`, `aborted`, …
    pub phase: String,
    /// Why it was aborted, if it was.
    pub abort: Option<String>,
    /// BLAKE3 over the inputs' ids and the trust policy.
    pub checkpoint: ContentHash,
    /// ε per contributor's source record.
    pub epsilon: f64,
    /// δ.
    pub delta: f64,
    /// What the privacy promise protects.
    pub unit: String,
    /// Who may contribute.
    pub eligibility: String,
    /// Accepted reports, one per identity.
    pub contributors: u64,
    /// Fewest reports that are released.
    pub min_batch: u32,
    /// The replicate groups, where the task has some; the board is of their sum.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replicate_groups: Option<Groups>,
    /// Source records behind the board, with the committee's noise.
    pub records: Option<Estimate>,
    /// The committee, leader first.
    pub committee: Vec<Seat>,
    /// Whether the reader's trust policy accepts every aggregator.
    pub trusted: bool,
    /// Hash of that policy.
    pub trust_policy: ContentHash,
    /// Slice names, in order.
    pub slices: Vec<String>,
    /// The slice that stands for the laboratory.
    pub clean_slice: String,
    /// What a score is: `accuracy`, `brier-score`, `closeness`, `win-rate` or `preference`.
    pub metric: String,
    /// The reader's weights of the slices, scaled to sum to 1, where they are not equal: field scores,
    /// their intervals and the ranks are by these weights.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub weights: Option<BTreeMap<String, Fixed>>,
    /// Whether any two models are separated.
    pub separable: bool,
    /// What holds for the strengths; absent unless the task carries win counts of pairs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub strengths: Option<Strengths>,
    /// Which window of real use it is; absent for a challenge over datasets.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub in_use: Option<InUse>,
    /// The challenge whose next window this is.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub previous: Option<RecordId>,
    /// Largest change of a field score that one contributor could have made, as a fraction.
    pub influence: Option<Fixed>,
    /// Half-widths to expect of a field score and a slice, from the task alone.
    pub expected: Expectation,
    /// Rows, best field score first.
    pub models: Vec<ModelRow>,
    /// What holds for every board and every reader should know.
    pub caveats: Vec<String>,
    /// What is unusual about this one.
    pub notices: Vec<String>,
    /// Record ids this board is derived from, sorted.
    pub inputs: Vec<RecordId>,
}

/// An estimate with its 95% interval.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Estimate {
    /// The estimate.
    pub value: Fixed,
    /// Lower end.
    pub lo: Fixed,
    /// Upper end.
    pub hi: Fixed,
}

/// A score in [0, 1] with its 95% interval; absent numbers mean that it cannot be estimated.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Cell {
    /// The score.
    pub score: Option<Fixed>,
    /// Lower end, sampling error and noise.
    pub lo: Option<Fixed>,
    /// Upper end, sampling error and noise.
    pub hi: Option<Fixed>,
    /// Lower end of the interval with the committee's noise alone.
    pub noise_lo: Option<Fixed>,
    /// Its upper end.
    pub noise_hi: Option<Fixed>,
    /// Whether the interval is wider than 95% ask for, to be safe: a worst case stands in for something
    /// not measured, or a margin for noise in the estimates is large.
    pub conservative: bool,
    /// Whether the interval ends at 0 or 1, so that it may cover more than 95%.
    pub bound: bool,
    /// Why the score is not shown, where it is not: its records are too few.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hidden: Option<String>,
}

/// One model's row.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ModelRow {
    /// The Release record.
    pub release: RecordId,
    /// `name@version`.
    pub name: String,
    /// Its author's identity.
    pub author: Option<PublicKey>,
    /// Best and worst rank it could have.
    pub rank: [u16; 2],
    /// Mean score over the slices, with its interval.
    #[serde(flatten)]
    pub field: Cell,
    /// Score by slice.
    pub slices: BTreeMap<String, Cell>,
    /// Name of the slice with the lowest score.
    pub worst_slice: Option<String>,
    /// The lowest score of any slice. Its interval allows for the slice having been picked, which that of the slice's own
    /// cell does not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub worst_score: Option<Estimate>,
    /// Strength in pairs, where the task carries win counts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub strength: Option<Strength>,
    /// Mean confidence less mean score; positive is over-confident.
    pub calibration_gap: Option<Estimate>,
    /// Metrics beyond scores, fairness gaps and drift included.
    pub metrics: Vec<MetricCell>,
    /// What it would be without one of the replicate groups, where there are some.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub without_groups: Option<WithoutGroups>,
    /// How it compares with the release that it was made from, where that has a score on this board too.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub against_parent: Option<AgainstParent>,
    /// Whether its author withdrew it since; its row stays.
    pub withdrawn: bool,
}

/// A release beside its parent, on the same records.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct AgainstParent {
    /// The parent's Release record.
    pub release: RecordId,
    /// Its `name@version`.
    pub name: String,
    /// This release's field score less the parent's. The intervals of all pairs on the board hold together with 95%.
    pub difference: Estimate,
}

/// Half-widths of 95% intervals to expect before anything is measured, in fractions.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Expectation {
    /// Source records assumed: all seats of the window filled to the cap, or the list's.
    pub records: u64,
    /// Of a field score.
    pub field: Fixed,
    /// Of one slice.
    pub slice: Fixed,
}

/// A member of the committee.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Seat {
    /// Who answers for it.
    pub identity: PublicKey,
    /// Its published name.
    pub name: Option<String>,
    /// Whether the reader's policy names it.
    pub trusted: bool,
    /// Whether its share is missing while others are public.
    pub silent: bool,
    /// What it did that an honest aggregator does not, in words; empty for most.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub faults: Vec<String>,
}

/// The replicate groups behind a board.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Groups {
    /// How many there are.
    pub groups: u32,
    /// Accepted reports of each, in their order; empty before the transcripts are equal.
    pub reports: Vec<u64>,
    /// What membership was drawn from.
    pub seed: Option<ContentHash>,
}

/// What a model's numbers would be without one group, over all groups.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct WithoutGroups {
    /// Smallest and largest field score; absent where it cannot be estimated without some group.
    #[serde(flatten)]
    pub field: Option<Range>,
    /// Whether its rank set without some group differs from the board's.
    pub rank_changes: bool,
    /// Smallest and largest score by slice.
    pub slices: BTreeMap<String, Range>,
    /// By group left out, in their order.
    pub without: Vec<Without>,
}

/// A smallest and a largest score.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Range {
    /// The smallest.
    pub lowest: Fixed,
    /// The largest.
    pub highest: Fixed,
}

/// A model without one group.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Without {
    /// Number of the group left out, from 1.
    pub group: u32,
    /// The field score of the others.
    pub score: Option<Fixed>,
    /// Its rank set among the others.
    pub rank: [u16; 2],
}

/// A window of feedback from real use.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct InUse {
    /// Its number, from 0.
    pub window: u64,
    /// How many windows there are in all.
    pub windows: u32,
    /// The share of served predictions that was drawn before anyone looked.
    pub rate: Fixed,
    /// Drawn predictions without a truth, with the committee's noise; they are among the records and in no
    /// score.
    pub unlabelled: Option<Estimate>,
}

/// What holds for all strengths of a board.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Strengths {
    /// Whether any two models are told apart by their strengths.
    pub separable: bool,
    /// Whether pairs were compared on the same records, so that the worst-case dependence is taken.
    pub conservative: bool,
    /// Why there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// A model's strength: the logarithm of its odds against an average model of the board.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Strength {
    /// The estimate.
    pub value: Fixed,
    /// Lower end of its 95% interval, comparisons' chance and noise.
    pub lo: Fixed,
    /// Upper end.
    pub hi: Fixed,
    /// Best and worst rank by strength.
    pub rank: [u16; 2],
    /// Whether it never clearly won, or never clearly lost, so that an end leans on the prior.
    pub separated: bool,
}

/// A metric of a model, with its 95% intervals; absent numbers mean that it cannot be estimated.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct MetricCell {
    /// The metric's name, as in the guide.
    pub metric: String,
    /// Its name on a page.
    pub label: String,
    /// The slice it is of; absent for all together.
    pub slice: Option<String>,
    /// The class it is of; absent for all together.
    pub class: Option<String>,
    /// The value.
    pub value: Option<Fixed>,
    /// Lower end, sampling error and noise.
    pub lo: Option<Fixed>,
    /// Upper end, sampling error and noise.
    pub hi: Option<Fixed>,
    /// Lower end of the interval with the committee's noise alone.
    pub noise_lo: Option<Fixed>,
    /// Its upper end.
    pub noise_hi: Option<Fixed>,
    /// Whether a worst case stands in for something not measured.
    pub conservative: bool,
    /// Why there is no value.
    pub reason: Option<String>,
}

impl MetricCell {
    /// Whether it is of all slices and classes together. Drift of inputs counts for the clean slice instead, because inputs
    /// under worse conditions are meant to differ.
    #[must_use]
    pub fn is_overall(&self, clean_slice: &str) -> bool {
        let slice = self.slice.as_deref();
        let is_undisturbed = self.metric.starts_with("input-") && slice == Some(clean_slice);
        self.class.is_none() && (slice.is_none() || is_undisturbed)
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
