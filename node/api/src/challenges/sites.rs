//! What a task with `per_site` means for a company: what it publishes, and which row is the company's own.

use fieldmark_protocol::task::{Task, TaskKind};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Which of a company's reports are released by themselves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum PerSite {
    /// Its report to a challenge.
    Report,
    /// Its report to a campaign's comparison. The rounds of training are summed as usual.
    Comparison,
}

impl PerSite {
    /// Of a challenge, or of any step of a campaign; `None` if only sums over companies are released.
    #[must_use]
    pub fn of(task: &Task) -> Option<Self> {
        task.statistics.extra.per_site.then_some(match task.kind() {
            TaskKind::Campaign(_) => Self::Comparison,
            TaskKind::Challenge | TaskKind::Feedback(_) => Self::Report,
        })
    }

    /// The first thing that the owner of the data reads before joining.
    #[must_use]
    pub const fn headline(self) -> &'static str {
        match self {
            Self::Report => "This challenge publishes your company's own totals (per_site).",
            Self::Comparison => {
                "This campaign's final comparison publishes your company's own totals (per_site)."
            }
        }
    }

    /// The sentences that follow the headline.
    #[must_use]
    pub fn details(self) -> Vec<&'static str> {
        let mut sentences = vec![
            "Your record count, your share of positives and each model's score on your data become public, up to the noise, as does every other statistic of the task.",
            "They appear as one row among the sites, in random order and without your name.",
            "The aggregators know which row is yours, and others may recognise it by its size.",
            "ε per record or person is unchanged.",
        ];
        if self == Self::Comparison {
            sentences.push("The rounds of training publish only sums over all companies.");
        }
        sentences
    }

    /// The headline and the details as one paragraph.
    #[must_use]
    pub fn notice(self) -> String {
        format!("{} {}", self.headline(), self.details().join(" "))
    }
}

/// This node's row among the sites of a leaderboard. It is for the node's owner only, and is never part of a leaderboard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OwnSite {
    /// The row's name, such as `site 3`.
    pub name: String,
    /// Whether the leaderboard marks it as contradicting the other sites; false until the result is released.
    pub contradicts: bool,
}

impl OwnSite {
    /// What the owner should do if the row is marked.
    #[must_use]
    pub fn warning(&self) -> Option<String> {
        self.contradicts.then(|| {
            format!(
                "your results ({}) contradict those of the other sites, which often means an inverted label map or other units; \
                 check your data with `fieldmark data check FILE --for NAME`",
                self.name
            )
        })
    }
}
