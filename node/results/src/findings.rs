//! Conditions under which a model scores significantly worse than overall, for local evaluations and leaderboards alike.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A condition under which a model scores significantly worse, after correction for the number of conditions.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Finding {
    /// The family of the condition, such as `brightness`.
    pub family: String,
    /// The records that meet the condition, such as `dark images`.
    pub condition: String,
    /// Their fraction of the labelled records, from 0 to 1.
    pub share: f64,
    /// Whether the true fraction can be larger, because a private report splits a record between its missing columns.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_share_minimum: bool,
    /// The mean per-record score that `value` and `overall` state, such as `accuracy`. It is from 0 to 1, and higher is better.
    pub metric: String,
    /// The score under the condition.
    pub value: f64,
    /// Lower bound of its 95% confidence interval.
    pub lo: f64,
    /// Upper bound of the confidence interval.
    pub hi: f64,
    /// The score over all records.
    pub overall: f64,
}

impl Finding {
    /// What to report for a model without findings, such as `has no significant weakness under 12 conditions; …`. `detectable_drop`
    /// is the drop on a tenth of the `whole` that is found with a chance of about 80%.
    #[must_use]
    pub fn describe_absence(conditions_scored: usize, detectable_drop: Option<f64>, whole: &str) -> String {
        let scored = match conditions_scored {
            0 => return "has no findings, because no condition has enough records for a score".to_owned(),
            1 => "1 condition".to_owned(),
            count => format!("{count} conditions"),
        };
        let power = match detectable_drop {
            Some(drop) => format!(
                "a drop of {:.0} points on a tenth of the {whole} would probably have been found",
                100.0 * drop
            ),
            None => format!("there are too few records to find a drop on a tenth of the {whole}"),
        };
        format!("has no significant weakness under {scored}; {power}")
    }

    /// Such as `fails on dark images (11% of the records): accuracy 61% [55, 67], against 88% overall`. `whole` names what the
    /// share is a fraction of: `records` or `traffic`.
    #[must_use]
    pub fn describe(&self, whole: &str) -> String {
        let percent = |fraction: f64| format!("{:.0}", 100.0 * fraction.clamp(0.0, 1.0).abs());
        let share = match self.share < 0.01 {
            _ if self.is_share_minimum => format!("at least {}", percent(self.share)),
            true => "under 1".to_owned(),
            false => percent(self.share),
        };
        format!(
            "fails on {} ({share}% of the {whole}): {} {}% [{}, {}], against {}% overall",
            self.condition,
            self.metric,
            percent(self.value),
            percent(self.lo),
            percent(self.hi),
            percent(self.overall)
        )
    }
}
