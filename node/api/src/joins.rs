//! The one request that joins a challenge, a feedback series or a campaign, and its responses.
//!
//! A dry run is the same request, stopped at an earlier [`JoinStage`]. The terms are worded in [`crate::clauses`].

use std::collections::BTreeMap;

use fieldmark_results::Warning;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::approvals::RemoteScoring;
use crate::campaigns::CampaignDetail;
use crate::challenges::{JoinPreview, JoinedChallenge, Mode, ScoredSums};
use crate::clauses::Clause;
use crate::datasets::{AddDataset, Dataset};
use crate::feedback::EnrolledRelease;
use crate::persons::Period;
use crate::series::JoinKind;
use crate::traffic_rate::TrafficRate;

/// Request to join a series, or to plan that join.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct JoinRequest {
    /// `challenge`, `feedback` or `campaign`.
    pub kind: JoinKind,
    /// Name or ID of the series.
    pub series: String,
    /// What is reported.
    #[serde(default)]
    pub source: JoinSource,
    /// How the records are scored. Default: the earlier choice, or else trusted only if the trust policy lists all vendors.
    #[serde(default)]
    pub mode: Option<Mode>,
    /// Upper bound on ε, as the owner stated it.
    #[serde(default)]
    pub limit: Option<f64>,
    /// The classes of each label, separated by `|`; none for a label that is not scored. Default: the map of an earlier join
    /// with this data, if it fits.
    #[serde(default)]
    pub label_map: BTreeMap<String, String>,
    /// What else the owner states.
    #[serde(default)]
    pub options: JoinOptions,
    /// The client's isolation level and model servers, if it runs the models.
    #[serde(default)]
    pub scoring: Option<RemoteScoring>,
    /// The sums that the client computed, in trusted mode or from supplied scores.
    #[serde(default)]
    pub scored: Option<ScoredSums>,
    /// Where to stop. Default: `join`.
    #[serde(default)]
    pub stage: JoinStage,
    /// Present once the client has begun to read the dataset. The node then contacts nobody for the terms.
    #[serde(default)]
    pub reading: Option<ClientReading>,
}

impl JoinRequest {
    /// A request at stage [`JoinStage::Join`] that chooses nothing.
    #[must_use]
    pub fn new(kind: JoinKind, series: impl Into<String>) -> Self {
        Self {
            kind,
            series: series.into(),
            source: JoinSource::default(),
            mode: None,
            limit: None,
            label_map: BTreeMap::new(),
            options: JoinOptions::default(),
            scoring: None,
            scored: None,
            stage: JoinStage::default(),
            reading: None,
        }
    }
}

/// What the owner states when joining, besides the data, the mode and the limit. An option for all joins is added here.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct JoinOptions {
    /// Also join the later windows of a challenge.
    pub follow: bool,
    /// States that no earlier report to the series had these records, so that they are reported on the same releases again.
    pub new_records: bool,
    /// Like `new_records`, unless the dataset's current generation has been reported. New records get their own budget.
    pub new_budget: bool,
    /// States that no new record was in an earlier version of the dataset.
    pub distinct_records: bool,
    /// States that none of the dataset's records is among the served or logged requests, so that the two keep separate budgets.
    pub distinct_traffic: bool,
    /// The fraction of the stored requests that a join of traffic reads, rounded down to 1, 0.5, 0.25, … Default: 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<f64>)]
    pub traffic_rate: Option<TrafficRate>,
    /// How many version windows a dataset enters in all. Default: the earlier choice, or else 1.
    pub version_windows: Option<u32>,
    /// Join even if no window can be expected to show a score.
    pub force: bool,
    /// Accepts that anyone may report. A consent to more than one window of such a series needs it.
    pub open: bool,
    /// Whether the owner stated the label map, rather than accepting a default.
    pub label_map_stated: bool,
    /// Whether the sums are those of supplied scores, so that the dataset's labels are not checked.
    pub supplied_scores: bool,
    /// Whether the request is part of a dry run, so that a missing `open` is shown in the terms instead of being refused.
    pub dry_run: bool,
}

impl JoinOptions {
    /// Whether the owner says that the dataset has new records, so that a changed file is read again.
    #[must_use]
    pub const fn states_new_records(&self) -> bool {
        self.new_records || self.new_budget
    }
}

/// Rounds an ε up to one decimal, so that a limit or budget of that size is enough.
#[must_use]
pub fn sufficient_limit(epsilon: f64) -> f64 {
    (epsilon * 10.0).ceil() / 10.0
}

/// What is reported to a series.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum JoinSource {
    /// Nothing yet, so only the checks that need no data are made.
    #[default]
    Unchosen,
    /// A registered dataset, by name.
    Dataset(String),
    /// A file as it would be registered.
    File(Box<DescribedFile>),
    /// Served or logged requests, which only a feedback series takes.
    Traffic(TrafficSource),
}

/// A file that is not registered, or a dataset with new bounds. It cannot be joined at stage `join`.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DescribedFile {
    /// The request that would register it. The node chooses its `epsilon`.
    pub registration: AddDataset,
    /// What the client has read, with the number of persons. Without it, the node reads only the header.
    pub contents: Option<Dataset>,
}

/// Which requests are reported, and whose budget they are charged to.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct TrafficSource {
    /// Names of the served models. Default: the names of the series' models.
    pub models: Vec<String>,
    /// δ of a new budget.
    pub delta: Option<f64>,
    /// The population whose persons are charged. Default: that of the earlier join, or the node's only one.
    pub population: Option<String>,
    /// Count every request separately, even if it names a person and the node has a population.
    pub no_population: bool,
    /// The period of a new population's budget. Default: all time.
    pub period: Option<Period>,
    /// A dataset or data source whose records overlap with the requests, which then share its budget.
    pub source: Option<String>,
}

/// Where the plan of a join stops. Each stage includes those before it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum JoinStage {
    /// Resolves the mode and the limit, and checks what needs no data. Contacts nobody.
    Offer,
    /// Checks the operator's domain, the budget and the dataset's declaration. Reads no record.
    Terms,
    /// Draws who is in the report.
    Sample,
    /// Checks the records and their labels, and times the models of a feedback series.
    DryRun,
    /// Joins, or requests approval.
    #[default]
    Join,
}

/// How long a client has read the dataset. The node pads that and its own reading to a time that follows from the declared size.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClientReading {
    /// Milliseconds of reading since the last event that others can see, such as a download.
    pub read_ms: u64,
    /// Whether that included registering the dataset.
    pub registered: bool,
}

/// A join that was planned, and not carried out.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct PlannedJoin {
    /// The facts, with the mode that was resolved, and why the node would refuse.
    pub preview: JoinPreview,
    /// The terms; empty if the committee's keys are not certified, because no term would hold.
    pub clauses: Vec<Clause>,
    /// Whether the join is refused, and no later step of the client can resolve that.
    pub is_final: bool,
    /// False if this node has a report to the challenge's window, or has joined the campaign.
    pub is_new: bool,
    /// Whether the owner would agree to something that no earlier choice covers.
    pub needs_consent: bool,
    /// Whether records would go to model servers, so that approval is requested before they are scored.
    pub approves_first: bool,
    /// ε of the budget with which to register the file; absent for the default.
    pub data_budget: Option<f64>,
    /// How the join changes the owner's earlier choice, each as `NAME: OLD → NEW`.
    pub changes: Vec<String>,
    /// Warnings about a feedback series' windows, or about sampling in a campaign.
    pub warnings: Vec<String>,
    /// What to expect of a feedback series that is not refused, from stage `terms` on.
    pub expected: Option<Box<EnrolledRelease>>,
    /// At stage `dry-run`: which test the label check skipped, and why.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label_note: Option<String>,
    /// At stage `dry-run`: why the label check would refuse the join.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label_warning: Option<Warning>,
}

/// The plan of a join before stage `join`, and otherwise what was joined.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum JoinResponse {
    /// Nothing was joined.
    Planned(Box<PlannedJoin>),
    /// A challenge was joined.
    Challenge(Box<JoinedChallenge>),
    /// A feedback series was joined.
    Feedback(Box<EnrolledRelease>),
    /// A campaign was joined.
    Campaign(Box<CampaignDetail>),
}

impl JoinResponse {
    /// The note on a test that the label check skipped.
    pub fn label_note_mut(&mut self) -> &mut Option<String> {
        match self {
            Self::Planned(plan) => &mut plan.label_note,
            Self::Challenge(joined) => &mut joined.label_note,
            Self::Feedback(joined) => &mut joined.label_note,
            Self::Campaign(joined) => &mut joined.label_note,
        }
    }
}
