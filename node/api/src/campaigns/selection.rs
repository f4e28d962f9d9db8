//! The figures of an improvement campaign's selection. A leaderboard's conclusion puts them into words.

use fieldmark_protocol::RecordId;
use fieldmark_results::{ConditionVerdict, Warning};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{NamedRelease, Outcome};
use crate::boards::{Estimate, Fixed, RecordShare, Weaknesses};

/// The kept candidate, or else the best one, compared with its parent on held-out records. The 95% confidence intervals are
/// corrected for the choice of candidate.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(as = SelectionVerdict)]
pub struct HeldOutScores {
    /// The fraction of the correction in the next version; absent if no version is proposed.
    pub kept: Option<f64>,
    /// The fraction of the correction in the candidate that the figures describe.
    #[serde(default)]
    pub fraction: f64,
    /// `kept`, or the reason why no version is proposed.
    pub decision: SelectionDecision,
    /// Noisy number of held-out records, or persons.
    pub records: u64,
    /// The loss that decides, and then accuracy or MAE; or only nDCG@10 or the entity F1. Empty if there are too few records.
    pub metrics: Vec<MetricChange>,
    /// The recall of each class that has enough records for an estimate.
    pub recalls: Vec<MetricChange>,
    /// Their mean, if enough classes have one; from task version 13.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub balanced_accuracy: Option<MetricChange>,
    /// What became of the parent's open findings, the most important first; from task version 13.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<FindingChange>,
    /// Which classes were trained; absent if all were.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub classes: Option<TrainedClasses>,
    /// The candidate on the author's public rows that training did not replay. Absent without such rows, and unless the campaign's
    /// basis and sums are on this node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub original_domain: Option<OriginalDomain>,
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
    /// The reasons to doubt these figures, as on their leaderboard.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<Warning>,
}

/// What a candidate loses on its parent's original domain. The figures have no noise.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OriginalDomain {
    /// The number of public rows.
    pub rows: u64,
    /// Whether they have labels. Otherwise the parent's predictions stand for them.
    pub is_labelled: bool,
    /// The accuracy on them.
    pub change: MetricChange,
}

impl OriginalDomain {
    /// One sentence.
    #[must_use]
    pub fn describe(&self) -> String {
        crate::boards::held_out::original_domain(self)
    }
}

/// The classes of a last layer, if the companies had too few records to train all.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TrainedClasses {
    /// Those with enough records.
    pub trained: Vec<String>,
    /// The others.
    pub untrained: Vec<String>,
}

impl TrainedClasses {
    /// Most names in a sentence.
    const LISTED_MAX: usize = 12;

    /// From all classes and the sorted positions of the trained ones; `None` if all were trained, which no position stands for too.
    #[must_use]
    pub fn of(classes: &[String], trained: &[usize]) -> Option<Self> {
        let names = |is_trained: bool| {
            let all = classes.iter().enumerate();
            let own = all.filter(|(class, _)| trained.binary_search(class).is_ok() == is_trained);
            Vec::from_iter(own.map(|(_, name)| name.clone()))
        };
        (1..classes.len()).contains(&trained.len()).then(|| Self {
            trained: names(true),
            untrained: names(false),
        })
    }

    /// A sentence that names the smaller group.
    #[must_use]
    pub fn describe(&self) -> String {
        let listed = |names: &[String]| {
            let first = names
                .iter()
                .take(Self::LISTED_MAX)
                .map(|name| format!("'{name}'"));
            let more = names.len().checked_sub(Self::LISTED_MAX).filter(|more| *more > 0);
            Vec::from_iter(first.chain(more.map(|more| format!("and {more} more")))).join(", ")
        };
        let (trained, all) = (self.trained.len(), self.trained.len() + self.untrained.len());
        let start = format!("Only {trained} of {all} classes had enough records to train");
        if trained <= self.untrained.len() {
            format!(
                "{start}: {}. The others may be predicted less often.",
                listed(&self.trained)
            )
        } else {
            format!(
                "{start}. The others may be predicted less often: {}.",
                listed(&self.untrained)
            )
        }
    }
}

/// What became of one finding of the parent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FindingChange {
    /// The records on which the parent fails.
    pub condition: String,
    /// The true class, if the condition is one. Its recall then decides.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub class: Option<String>,
    /// `fixed`, `remaining` or `worse`.
    pub verdict: ConditionVerdict,
    /// The accuracy or MAE under the condition; absent if it was not tested, or has too few records.
    pub change: Option<MetricChange>,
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
    /// Whether it is a regressor's error. Other metrics with values are from 0 to 1.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub in_target_units: bool,
}

/// Sentences and tables share these texts, so that they show the same figures. Each figure is rounded on its own.
impl MetricChange {
    /// `68.7%`, or a value in the target's units.
    pub(crate) fn score_text(&self, score: Fixed) -> String {
        let unit = if self.in_target_units { "" } else { "%" };
        format!("{}{unit}", self.number(score).trim_start_matches('+'))
    }

    /// `+9.0 points [+4.0, +14.0]`, or the same in the target's units.
    pub(crate) fn difference_text(&self) -> String {
        if self.parent.is_none() {
            return format!("{:+}", self.difference);
        }
        let Estimate { value, lo, hi } = self.difference;
        let [value, lo, hi] = [value, lo, hi].map(|end| self.number(end));
        let unit = if self.in_target_units { "" } else { " points" };
        format!("{value}{unit} [{lo}, {hi}]")
    }

    /// A signed percentage with one decimal, or a value with as many decimals as give the larger score three digits.
    fn number(&self, value: Fixed) -> String {
        let largest = self
            .parent
            .iter()
            .chain(&self.candidate)
            .map(|own| own.value.0)
            .max();
        let fits = |decimals: &u32| largest.unwrap_or(0) >= 10_i64.pow(8 - decimals);
        let (decimals, step) = match self.in_target_units {
            true => (0..6)
                .find(fits)
                .map_or((6, 1), |decimals| (decimals, 10_u64.pow(6 - decimals))),
            false => (1, 1_000),
        };
        let steps = value.0.unsigned_abs().saturating_add(step / 2) / step;
        let sign = if value.0 < 0 && steps > 0 { '-' } else { '+' };
        let (one, width) = (10_u64.pow(decimals), decimals as usize);
        match decimals {
            0 => format!("{sign}{steps}"),
            _ => format!("{sign}{}.{:0width$}", steps / one, steps % one),
        }
    }
}

impl HeldOutScores {
    /// The metric that has a score for both models.
    #[must_use]
    pub fn headline(&self) -> Option<&MetricChange> {
        self.metrics.last().filter(|metric| metric.parent.is_some())
    }

    /// The same without the findings whose status a `later` result of the version gives. A significant loss stays until that shows a gain.
    #[must_use]
    pub fn before(mut self, later: &Weaknesses) -> Self {
        let mut named = Vec::from_iter(later.findings.iter().map(|one| &one.condition));
        named.extend(&later.unresolved);
        let mut decided = Vec::new();
        if let Some(changes) = &later.since_parent {
            named.extend(
                [&changes.new, &changes.remaining, &changes.undecided]
                    .into_iter()
                    .flatten(),
            );
            decided.extend(
                [&changes.fixed, &changes.improved, &changes.worse]
                    .into_iter()
                    .flatten(),
            );
        }
        self.findings.retain(|one| {
            !decided.contains(&&one.condition)
                && match one.verdict {
                    ConditionVerdict::Fixed | ConditionVerdict::Improved => !named.contains(&&one.condition),
                    verdict => verdict == ConditionVerdict::Worse,
                }
        });
        self
    }

    /// What got better, what got worse, and what became of each finding, with the verdict on the `candidate` first.
    #[must_use]
    pub fn statements(&self, candidate: &str) -> Vec<String> {
        crate::boards::held_out::statements(self, candidate)
    }

    /// What [`Self::rows`] are of.
    #[must_use]
    pub fn caption(&self) -> String {
        let is_classifier = self.metrics.iter().any(|metric| metric.name == "accuracy");
        let omitted = if is_classifier {
            " A class with too few records has no recall."
        } else {
            ""
        };
        let classes = self
            .classes
            .as_ref()
            .map(|classes| format!(" {}", classes.describe()));
        format!(
            "Scores on about {} held-out records of all companies, with 95% confidence intervals.{omitted}{}",
            self.records,
            classes.unwrap_or_default()
        )
    }

    /// The column names of [`Self::rows`].
    #[must_use]
    pub fn header(&self) -> [&'static str; 5] {
        let candidate = self.kept.map_or("best candidate", |_| "new version");
        ["metric", "parent", candidate, "difference", "outcome"]
    }

    /// The cells of a table with each metric, each class's recall and each tested finding.
    #[must_use]
    pub fn rows(&self) -> Vec<Vec<String>> {
        let row = |name: String, change: &MetricChange| {
            let text = |Estimate { value, lo, hi }| {
                let [lo, hi] = [lo, hi].map(|end| change.score_text(end).replace('%', ""));
                format!("{} [{lo}, {hi}]", change.score_text(value))
            };
            let [parent, candidate] =
                [change.parent, change.candidate].map(|score| score.map(text).unwrap_or_default());
            vec![
                name,
                parent,
                candidate,
                change.difference_text(),
                change.outcome.label().to_owned(),
            ]
        };
        let metrics = self.metrics.iter().chain(&self.balanced_accuracy);
        let metrics = metrics.map(|metric| row(metric.name.clone(), metric));
        let recalls = self
            .recalls
            .iter()
            .map(|class| row(format!("recall of '{}'", class.name), class));
        let findings = self.findings.iter().filter(|one| one.class.is_none());
        let findings = findings.filter_map(|one| {
            let change = one.change.as_ref()?;
            Some(row(format!("{} on {}", change.name, one.condition), change))
        });
        metrics.chain(recalls).chain(findings).collect()
    }
}
