//! What a node has agreed to report to, and what withdrawing an agreement stopped.

use std::collections::BTreeMap;

use fieldmark_protocol::{PublicKey, RecordId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::challenges::{Mode, SkippedWindow};

/// This node's consent to one series.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ConsentRow {
    /// ID of the first record of the series.
    pub series: RecordId,
    /// `challenge`, `feedback` or `campaign`.
    pub kind: crate::series::JoinKind,
    /// Name of the series.
    pub name: String,
    /// Identity of its operator.
    pub operator: PublicKey,
    /// Name of the dataset.
    pub dataset: String,
    /// How the records are scored.
    pub mode: Mode,
    /// What trusted mode rests or rested on; absent if the series was joined in isolated mode, or if that is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trust_basis: Option<TrustBasis>,
    /// Whether it covers later windows; otherwise only those that were joined one by one.
    pub follows: bool,
    /// Upper bound on the total ε per record; absent if only the dataset's budget applies.
    pub budget: Option<f64>,
    /// Total ε per record of the reports that were or may still be sent.
    pub epsilon_spent: f64,
    /// Number of those reports.
    pub windows_joined: u64,
    /// Windows that the node did not join, such as those whose new terms wait for the owner.
    pub skipped: Vec<SkippedWindow>,
    /// Why the series cannot continue, such as an aggregator's revoked key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub blocked: Option<String>,
    /// The label map of its reports.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub label_map: BTreeMap<String, String>,
}

/// What the owner of a node chooses when joining a series.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct JoinChoice {
    /// Name of the dataset; absent for served or logged requests.
    pub dataset: Option<String>,
    /// The models whose requests are reported.
    pub traffic: Vec<String>,
    /// How the records are scored.
    pub mode: Mode,
    /// What trusted mode rests or rested on.
    pub trust_basis: Option<TrustBasis>,
    /// Upper bound on the total ε of the series' reports; absent if only the data's budget applies.
    pub budget: Option<f64>,
    /// How many version windows a dataset enters.
    pub version_windows: Option<u32>,
    /// The label map of its reports.
    pub label_map: BTreeMap<String, String>,
}

impl JoinChoice {
    /// What differs from an earlier choice, each as `NAME: OLD → NEW`.
    #[must_use]
    pub fn changes_from(&self, earlier: &Self) -> Vec<String> {
        let pairs = earlier.described().into_iter().zip(self.described());
        let changed = pairs.filter(|(old, new)| old != new);
        changed
            .map(|((name, old), (_, new))| format!("{name}: {old} → {new}"))
            .collect()
    }

    fn described(&self) -> [(&'static str, String); 5] {
        let or_none = |text: Option<String>| {
            text.filter(|text| !text.is_empty())
                .unwrap_or_else(|| "none".to_owned())
        };
        let data = match &self.dataset {
            Some(name) => format!("dataset '{name}'"),
            None => format!("requests to {}", self.traffic.join(", ")),
        };
        let map = self
            .label_map
            .iter()
            .map(|(label, class)| format!("{label}={class}"));
        [
            ("data", data),
            ("mode", self.mode.name().to_owned()),
            ("limit", or_none(self.budget.map(|limit| format!("ε = {limit}")))),
            (
                "version windows",
                or_none(self.version_windows.map(|count| count.to_string())),
            ),
            ("label map", or_none(Some(Vec::from_iter(map).join(",")))),
        ]
    }
}

/// What trusted mode rests on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum TrustBasis {
    /// The owner chose it when joining.
    Explicit,
    /// The trust policy lists the models' vendors under `models_by`.
    Vendors,
    /// It no longer does, so the series has switched to isolated mode.
    Withdrawn,
}

impl TrustBasis {
    /// The basis of a join; `None` in isolated mode.
    #[must_use]
    pub const fn of(mode: Mode, vendor_trust: bool) -> Option<Self> {
        match mode {
            Mode::Isolated => None,
            Mode::Trusted if vendor_trust => Some(Self::Vendors),
            Mode::Trusted => Some(Self::Explicit),
        }
    }
}

/// A report that was stopped before it was sent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StoppedReport {
    /// Name of its task.
    pub name: String,
    /// Window number.
    pub window: u64,
    /// Why it was stopped, and what happened to its charge.
    pub reason: String,
}

impl std::fmt::Display for StoppedReport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { name, window, reason } = self;
        write!(f, "stopped the report to '{name}' (window {window}): {reason}")
    }
}
