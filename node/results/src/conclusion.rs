//! What a result means. Leaderboards and local analyses each derive one [`Conclusion`], and every output only lays it out.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::number::estimate;
use crate::{Compared, Finding, MetricInfo, MetricValue, Warning};

/// The metric, ranks, differences, findings and warnings of one result.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Conclusion {
    /// Display name of the metric of `models`.
    pub metric: String,
    /// The models, best first if they are ranked.
    pub models: Vec<RankedModel>,
    /// The best model against each other one, the closest first.
    pub differences: Vec<ModelDifference>,
    /// The model that is significantly better than every other, unless a serious warning qualifies that.
    pub winner: Option<String>,
    /// What to read before the scores where `metric` would mislead: each class's recall if one is rare, or a regressor's error.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub headlines: Vec<String>,
    /// What the search for findings covered and left out, in sentences.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub coverage: Option<String>,
    /// The result in sentences, without the warnings.
    pub statements: Vec<String>,
    /// Reasons to doubt the result, serious ones first.
    pub warnings: Vec<Warning>,
    /// What was assumed or decided on the way.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

/// One model in a conclusion.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct RankedModel {
    pub name: String,
    /// Absent if the metric is undefined, or the labels do not identify it.
    pub score: Option<MetricValue>,
    /// Best and worst possible rank, with simultaneous 95% confidence; absent if the models are not ranked.
    pub ranks: Option<[u64; 2]>,
    /// The conditions under which it scores significantly worse than overall.
    pub findings: Vec<Finding>,
}

/// The advantage of one model over another.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ModelDifference {
    /// Display name of the metric.
    pub metric: String,
    pub better: String,
    pub worse: String,
    /// Positive in favour of `better`. The intervals of all pairs of models have simultaneous 95% confidence.
    pub advantage: MetricValue,
}

impl ModelDifference {
    /// Whether the simultaneous interval excludes 0.
    #[must_use]
    pub fn is_significant(&self) -> bool {
        self.advantage.lo > 0.0
    }

    /// The comparison in words, without a full stop. `format` decides how its numbers are written.
    #[must_use]
    pub fn describe(&self, format: &MetricInfo) -> String {
        let Self {
            metric,
            better,
            worse,
            ..
        } = self;
        let by = estimate(format, Some(&self.advantage)).replace('%', " points");
        match self.is_significant() {
            true => format!("{metric}: {better} is significantly better than {worse}, by {by}"),
            false => format!("{metric}: no significant difference between {better} and {worse}, {by}"),
        }
    }
}

impl Compared {
    /// Whether the simultaneous interval excludes 0.
    #[must_use]
    pub fn is_significant(&self) -> bool {
        self.simultaneous[0] > 0.0
    }
}

impl Conclusion {
    /// Completes a conclusion with its warnings, which decide whether its first model is the winner.
    #[must_use]
    pub fn with_warnings(self, mut warnings: Vec<Warning>) -> Self {
        warnings.sort_by_key(|warning| warning.severity);
        let is_sure = self.models.len() > 1 && !warnings.iter().any(Warning::is_serious);
        let first = self.models.first().filter(|first| first.ranks == Some([1, 1]));
        Self {
            winner: first.filter(|_| is_sure).map(|first| first.name.clone()),
            warnings,
            ..self
        }
    }

    /// Its notes and warnings as one list, for the `notes` of a result's JSON.
    #[must_use]
    pub fn listed_notes(&self) -> Vec<String> {
        let warnings = self.warnings.iter().map(Warning::note);
        self.notes.iter().cloned().chain(warnings).collect()
    }
}
