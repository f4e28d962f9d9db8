//! What became of a model's findings in its next version, for local evaluations and leaderboards alike.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{MetricValue, score_text};

/// A version compared with its parent by condition, on the same records.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Verdicts {
    /// The parent's name.
    pub parent: String,
    /// The mean per-record score, as in a finding.
    pub metric: String,
    /// Whether that is a regressor's error, so that lower is better.
    pub in_target_units: bool,
    /// The findings of both, and every other condition that got significantly worse.
    pub conditions: Vec<ConditionChange>,
}

/// The verdict on one condition.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ConditionChange {
    /// The records that meet the condition.
    pub condition: String,
    pub verdict: ConditionVerdict,
    /// The version's metric minus the parent's, with simultaneous 95% confidence; absent if there are too few records.
    pub change: Option<MetricValue>,
}

/// How a condition fares in the next version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ConditionVerdict {
    /// A finding of the parent alone, with a significant gain, whose gap to the other records is shown to be gone.
    Fixed,
    /// The same, but the records show neither a gap nor its absence.
    Improved,
    /// A finding of the version alone, with a significant loss.
    New,
    /// Any other condition with a significant loss.
    Worse,
    /// A finding of the parent without a significant gain, or with a gap that is still significant.
    Remaining,
    /// A finding of the version alone, without a significant loss.
    Undecided,
}

impl Verdicts {
    /// The conditions with this verdict.
    pub fn with(&self, verdict: ConditionVerdict) -> impl Iterator<Item = &ConditionChange> {
        self.conditions.iter().filter(move |one| one.verdict == verdict)
    }

    /// The counts, and then a sentence for each of the first conditions of every verdict. The limit therefore never hides that
    /// something got worse.
    #[must_use]
    pub fn sentences(&self, model: &str, conditions_max: usize) -> Vec<String> {
        let mut counts = Vec::new();
        let mut sentences = Vec::new();
        for (verdict, title) in [
            (ConditionVerdict::Fixed, "Fixed"),
            (ConditionVerdict::Improved, "Improved"),
            (ConditionVerdict::New, "New"),
            (ConditionVerdict::Worse, "Worse"),
            (ConditionVerdict::Remaining, "Remaining"),
            (ConditionVerdict::Undecided, "Undecided"),
        ] {
            let count = self.with(verdict).count();
            counts.extend((count > 0).then(|| format!("{count} {}", title.to_lowercase())));
            let first = self.with(verdict).take(conditions_max);
            sentences
                .extend(first.map(|one| format!("{title}: {} ({}).", one.condition, self.change_text(one))));
        }
        let counts = counts.join(", ");
        sentences.insert(
            0,
            format!(
                "Weaknesses of {model} against {}, on the same records: {counts}.",
                self.parent
            ),
        );
        sentences
    }

    fn change_text(&self, condition: &ConditionChange) -> String {
        let Some(MetricValue { value, lo, hi }) = condition.change else {
            return "too few records to measure a change".to_owned();
        };
        let caveat = if lo > 0.0 || hi < 0.0 {
            ""
        } else {
            ", no significant change"
        };
        let [value, lo, hi] = [value, lo, hi].map(|end| match self.in_target_units {
            true => format!(
                "{}{}",
                if end < 0.0 { '-' } else { '+' },
                score_text(end.abs(), true)
            ),
            false => format!("{:+.1}", 100.0 * end),
        });
        let unit = if self.in_target_units { "" } else { " points" };
        format!("{} {value}{unit} [{lo}, {hi}]{caveat}", self.metric)
    }
}
