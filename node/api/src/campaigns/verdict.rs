//! How a campaign's result compares with its parent on held-out records.

use fieldmark_protocol::RecordId;
use fieldmark_results::Warning;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::NamedRelease;
use crate::boards::{Estimate, Fixed, RankingMetric};

/// Marks a result that is significantly worse than its parent, in lists and tables.
pub const WORSE_LABEL: &str = "worse than its parent";

/// The warning about a release that is significantly worse than its parent.
#[must_use]
pub fn worse_warning(release: &str, difference: Estimate) -> String {
    format!(
        "{release} is significantly worse than its parent on the held-out comparison: {difference:+} (95% confidence interval)"
    )
}

/// The direction of a difference, worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[schema(as = ComparisonOutcome)]
pub enum Outcome {
    /// The confidence interval lies on the worse side of zero.
    Worse,
    /// The confidence interval includes zero.
    NoSignificantDifference,
    /// The confidence interval lies on the better side of zero.
    Better,
}

impl Outcome {
    /// The outcome for a release's score minus its parent's.
    #[must_use]
    pub fn of(difference: &Estimate, metric: Option<&RankingMetric>) -> Self {
        let [one, other] = [difference.lo, difference.hi].map(|end| end.merit(metric));
        if one.max(other) < Fixed(0) {
            Self::Worse
        } else if one.min(other) > Fixed(0) {
            Self::Better
        } else {
            Self::NoSignificantDifference
        }
    }

    /// Its name in text.
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::Worse => "significantly worse",
            Self::NoSignificantDifference => "no significant difference",
            Self::Better => "significantly better",
        }
    }
}

/// A campaign's result compared with its parent on held-out records. Of several released comparisons, this is the least
/// favourable.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = ComparisonVerdict)]
pub struct Verdict {
    /// `worse`, `no-significant-difference` or `better`.
    pub outcome: Outcome,
    /// The result's field score minus the parent's, with its 95% confidence interval: paired, or conservative with a ranking metric.
    pub difference: Estimate,
    /// The ranking metric, if it is not a mean score or has a threshold.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ranking: Option<RankingMetric>,
    /// ID of the Release record that was compared.
    pub release: RecordId,
    /// The release that the campaign started from.
    pub parent: NamedRelease,
    /// ID of the comparison's Task record.
    pub task: RecordId,
    /// Whether the reader trusts the whole committee. `worse` is reported either way: the author chose the committee.
    pub trusted: bool,
    /// Whether a better constant would already beat the parent, which is then the untrained base of an additive campaign.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub untrained_parent: bool,
    /// Whether `difference` is the mean of the differences within sites.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub per_site: bool,
    /// The warnings of the comparison's leaderboard.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<Warning>,
    /// The messages of `warnings`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub doubts: Vec<String>,
}

impl Verdict {
    /// The difference, if the result is significantly worse.
    #[must_use]
    pub fn worse_than_parent(&self) -> Option<Estimate> {
        (self.outcome == Outcome::Worse).then_some(self.difference)
    }

    /// What to say instead of "significantly better", if that would not show that the model has learnt anything.
    #[must_use]
    pub fn inconclusive(&self) -> Option<&'static str> {
        (self.untrained_parent && self.outcome == Outcome::Better)
            .then_some("inconclusive, because a constant prediction can beat that parent too")
    }

    /// `significantly worse than its parent: -0.120 [-0.150, -0.090] (95% confidence interval)`, followed by any doubts.
    #[must_use]
    pub fn describe(&self) -> String {
        match self.doubts.is_empty() {
            true => self.result(),
            false => format!("{}. {}", self.result(), self.doubts.join(" ")),
        }
    }

    fn result(&self) -> String {
        let preposition = match self.outcome {
            Outcome::NoSignificantDifference => "from",
            Outcome::Worse | Outcome::Better => "than",
        };
        let caveat = if self.trusted { "" } else { "; untrusted committee" };
        let metric = self
            .ranking
            .as_ref()
            .map_or_else(String::new, |metric| format!(" in {}", metric.label));
        let metric = metric + if self.per_site { " within sites" } else { "" };
        if let Some(outcome) = self.inconclusive() {
            return format!(
                "against its untrained parent{metric}: {:+} (95% confidence interval{caveat}); {outcome}",
                self.difference
            );
        }
        format!(
            "{} {preposition} its parent{metric}: {:+} (95% confidence interval{caveat})",
            self.outcome.label(),
            self.difference
        )
    }
}
