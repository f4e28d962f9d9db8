//! A contributor's exact scores beside those of the other contributors. They are private, and part of no leaderboard or proof.

use fieldmark_protocol::RecordId;
use fieldmark_results::{MetricInfo, MetricValue, Warning, number};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Most conditions of one model that are highlighted for each of the two reasons.
const HIGHLIGHTS_MAX: usize = 4;

/// This node's scores in one window, beside those of the other contributors.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct OwnScores {
    /// ID of the window's Challenge record.
    pub challenge: RecordId,
    /// Name of the window.
    pub name: String,
    /// Number of records or persons in this node's report.
    pub records: u64,
    /// Number of other reports in the result.
    pub other_contributors: u64,
    /// For each model: its overall score, then its slices and conditions.
    pub scores: Vec<OwnScore>,
    /// The warnings of the leaderboard, which apply to the scores of the others.
    pub warnings: Vec<Warning>,
}

/// One model's score on this node's records and on those of the others.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct OwnScore {
    /// Name of the model.
    pub model: String,
    /// Which kind of records it covers.
    pub scope: ScoreScope,
    /// `overall`, the name of a slice, or a condition such as `dark images`.
    pub condition: String,
    /// Display name of the metric.
    pub metric: String,
    /// Whether the metric is an error.
    pub lower_is_better: bool,
    /// The score of this node's report, without noise; null if its records are too few or their labels are not a random sample.
    pub own: Option<MetricValue>,
    /// The score of all other reports together, with the result's noise; null for the same reasons.
    pub others: Option<MetricValue>,
    /// Whether `own` is significantly worse than `others`, after correction for the number of this model's scores.
    pub is_worse: bool,
    /// Whether the condition is a finding of the leaderboard, or of this node's report alone.
    pub is_finding: bool,
    /// Whether the model is significantly worse under this condition than otherwise, both here and among the others.
    pub is_shared_weakness: bool,
}

/// The records that a score covers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ScoreScope {
    /// All records, as in the field score.
    #[default]
    Overall,
    /// One slice of the task.
    Slice,
    /// One condition that is tested for findings.
    Condition,
}

impl OwnScores {
    /// The titles of [`OwnScore::cells`].
    pub const HEADER: [&'static str; 6] = ["Model", "Records", "Metric", "Yours", "The others", "Result"];

    /// What is compared, and whether anything is worse here.
    #[must_use]
    pub fn summary(&self) -> String {
        let compared = self.scores.iter().filter(|row| row.own.and(row.others).is_some());
        let outcome = match (
            compared.clone().filter(|row| row.is_worse).count(),
            compared.count(),
        ) {
            (_, 0) => "Too few records have a usable label for a comparison".to_owned(),
            (worse, all) => format!("Scores that are significantly worse on your data: {worse} of {all}"),
        };
        let plural = if self.other_contributors == 1 { "" } else { "s" };
        format!(
            "Your report of {} records, beside {} other report{plural}. {outcome}.",
            self.records, self.other_contributors
        )
    }

    /// For each model: its overall score, where it is most clearly worse here, and its first findings.
    #[must_use]
    pub fn highlights(&self) -> Vec<&OwnScore> {
        let mut shown = Vec::new();
        for rows in self.scores.chunk_by(|_, next| next.scope != ScoreScope::Overall) {
            let mut worse = Vec::from_iter(rows.iter().skip(1).filter(|row| row.is_worse));
            worse.sort_by(|one, other| other.shortfall().total_cmp(&one.shortfall()));
            worse.truncate(HIGHLIGHTS_MAX);
            shown.extend(rows.first());
            shown.extend(worse.iter().copied());
            let findings = rows.iter().filter(|row| row.is_finding && !worse.contains(row));
            shown.extend(findings.take(HIGHLIGHTS_MAX));
        }
        shown
    }
}

impl OwnScore {
    /// How much worse `own` is than `others`, as a multiple of the 95% margin of their difference; 0 without both.
    #[must_use]
    pub fn shortfall(&self) -> f64 {
        let (lower, higher) = match self.own.zip(self.others) {
            Some((own, others)) if self.lower_is_better => (others, own),
            Some(pair) => pair,
            None => return 0.0,
        };
        let variance = (lower.hi - lower.value).powi(2) + (higher.value - higher.lo).powi(2);
        (higher.value - lower.value) / variance.sqrt().max(f64::EPSILON)
    }

    /// Its row in a table.
    #[must_use]
    pub fn cells(&self) -> [String; 6] {
        let metric = MetricInfo {
            lower_is_better: self.lower_is_better,
            ..MetricInfo::default()
        };
        let [own, others] = [self.own, self.others].map(|score| number::estimate(&metric, score.as_ref()));
        let result = match (self.is_worse, self.is_shared_weakness) {
            (true, true) => "shared weakness, worse for you",
            (true, false) => "worse for you",
            (false, true) => "shared weakness",
            (false, false) if self.is_finding => "finding",
            (false, false) => "",
        };
        [
            self.model.clone(),
            self.condition.clone(),
            self.metric.clone(),
            own,
            others,
            result.to_owned(),
        ]
    }
}
