//! The verdict of an improvement campaign: how much of its correction the held-out records support.

use fieldmark_protocol::RecordId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{NamedRelease, Outcome};
use crate::boards::{Estimate, RecordShare};

/// The kept candidate, or else the best one, compared with its parent on held-out records. The 95% confidence intervals are
/// corrected for the choice of candidate.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct SelectionVerdict {
    /// The fraction of the correction in the next version; absent if no version is proposed.
    pub kept: Option<f64>,
    /// `kept`, or the reason why no version is proposed.
    pub decision: SelectionDecision,
    /// Noisy number of held-out records, or persons.
    pub records: u64,
    /// The loss that decides, and then accuracy or MAE; empty if there are too few records.
    pub metrics: Vec<MetricChange>,
    /// The recall of each class that has enough records for an estimate.
    pub recalls: Vec<MetricChange>,
    /// The held-out records that are not scored, because they have none of the classes; from task version 13.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unmatched: Option<RecordShare>,
    /// Those on which the parent's error exceeds the width of the target range, and counts as that; from task version 13.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clipped: Option<RecordShare>,
    /// Whether the parent scores significantly below a model that guesses; from task version 13.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_below_chance: bool,
    /// The release that the campaign started from.
    pub parent: NamedRelease,
    /// ID of the selection's Task record.
    pub task: RecordId,
    /// Whether the reader trusts the whole committee.
    pub trusted: bool,
}

/// Whether a selection proposes a version, or why not.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum SelectionDecision {
    /// A candidate is significantly better than the parent.
    Kept,
    /// The noise hides the held-out records.
    TooFewRecords,
    /// No candidate has a significantly lower loss.
    NoSignificantGain,
    /// The loss is lower, but the recall of a rare class may be lower too.
    LowersRecall,
    /// The loss is lower, but so is the accuracy.
    LowersAccuracy,
}

/// A metric of a candidate and of its parent, on the same records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MetricChange {
    /// The metric, or for a recall the class.
    pub name: String,
    /// The parent's value; absent if only the difference is released.
    pub parent: Option<Estimate>,
    /// The candidate's value; absent if only the difference is released.
    pub candidate: Option<Estimate>,
    /// The candidate's value minus the parent's.
    pub difference: Estimate,
    /// `worse`, `no-significant-difference` or `better`.
    pub outcome: Outcome,
}

impl SelectionVerdict {
    /// What [`Self::rows`] are of.
    #[must_use]
    pub fn caption(&self) -> String {
        let is_classifier = self.metrics.iter().any(|metric| metric.name == "accuracy");
        let omitted = if is_classifier {
            " A class with too few records has no recall."
        } else {
            ""
        };
        format!(
            "Scores on about {} held-out records of all companies, with 95% confidence intervals.{omitted}",
            self.records
        )
    }

    /// The column names of [`Self::rows`].
    #[must_use]
    pub fn header(&self) -> [&'static str; 5] {
        let candidate = self.kept.map_or("best candidate", |_| "new version");
        ["metric", "parent", candidate, "difference", "outcome"]
    }

    /// The cells of a table with each metric, and then each class's recall.
    #[must_use]
    pub fn rows(&self) -> Vec<Vec<String>> {
        let row = |name: String, change: &MetricChange| {
            let [parent, candidate] = [change.parent, change.candidate]
                .map(|score| score.map(|score| score.to_string()).unwrap_or_default());
            vec![
                name,
                parent,
                candidate,
                format!("{:+}", change.difference),
                change.outcome.label().to_owned(),
            ]
        };
        let metrics = self.metrics.iter().map(|metric| row(metric.name.clone(), metric));
        let recalls = self
            .recalls
            .iter()
            .map(|class| row(format!("recall of '{}'", class.name), class));
        metrics.chain(recalls).collect()
    }

    /// `significantly better than its parent with 60% of the correction: clipped log-loss -0.110 [-0.150, -0.070] (95% confidence
    /// interval)`, or why there is no new version.
    #[must_use]
    pub fn describe(&self) -> String {
        let decision = match self.decision {
            SelectionDecision::Kept => "significantly better than its parent",
            SelectionDecision::TooFewRecords => "no new version, because there are too few held-out records",
            SelectionDecision::NoSignificantGain => {
                "no new version, because no candidate is significantly better than its parent"
            }
            SelectionDecision::LowersRecall => {
                "no new version, because the correction may lower the recall of a rare class"
            }
            SelectionDecision::LowersAccuracy => {
                "no new version, because the correction makes the model less accurate"
            }
        };
        let kept = self.kept.map_or_else(String::new, |fraction| {
            format!(" with {:.0}% of the correction", fraction * 100.0)
        });
        let loss = self.metrics.first().map_or_else(String::new, |loss| {
            format!(": {} {:+} (95% confidence interval)", loss.name, loss.difference)
        });
        let caveat = if self.trusted { "" } else { "; untrusted committee" };
        let significant = |share: Option<RecordShare>| share.and_then(|share| share.significant());
        let unmatched = significant(self.unmatched)
            .map(|share| format!("; {share} of the held-out records have another label, and are not scored"));
        let clipped = significant(self.clipped).map(|share| {
            format!("; {share} of the parent's errors are clipped, so each MAE is at least the one shown")
        });
        let omitted = unmatched.or(clipped).unwrap_or_default();
        let chance = match self.is_below_chance {
            true => "; the parent scores significantly below chance, so the labels may be inverted",
            false => "",
        };
        format!("{decision}{kept}{loss}{omitted}{chance}{caveat}")
    }
}
