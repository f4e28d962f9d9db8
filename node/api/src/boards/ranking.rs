//! The metric by which a leaderboard ranks, and its direction.

use fieldmark_results::{BoardWarning, Curves};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Board, Fixed, score_label};

/// A ranking metric.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RankingMetric {
    /// Its name in files and options.
    pub name: String,
    /// Display name, with its class, threshold and direction.
    pub label: String,
    pub lower_is_better: bool,
    /// Smallest possible value; absent if there is none.
    pub min: Option<Fixed>,
    /// Largest possible value; absent if there is none.
    pub max: Option<Fixed>,
    /// The positive class.
    pub positive: Option<String>,
    /// The probability from which every model predicts the positive class.
    pub threshold: Option<Fixed>,
    /// For a structured kind: how records are scored and limited, and what is protected, as sentences.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub settings: Vec<String>,
}

/// A model's curves, from noisy counts of binned scores.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct SliceCurves {
    /// Absent for all slices combined.
    pub slice: Option<String>,
    #[serde(flatten)]
    pub curves: Curves,
}

impl Fixed {
    /// A score or a difference with the sign that makes higher better.
    #[must_use]
    pub fn merit(self, metric: Option<&RankingMetric>) -> Self {
        match metric {
            Some(metric) if metric.lower_is_better => Self(self.0.saturating_neg()),
            _ => self,
        }
    }
}

impl Board {
    /// The display name of its metric.
    #[must_use]
    pub fn metric_label(&self) -> &str {
        self.ranking
            .as_ref()
            .map_or_else(|| score_label(&self.metric), |metric| &metric.label)
    }

    /// Whether a smaller value ranks higher.
    #[must_use]
    pub fn is_lower_better(&self) -> bool {
        self.ranking.as_ref().is_some_and(|metric| metric.lower_is_better)
    }

    /// What the first model has: `highest field score`, or `best AUROC`.
    #[must_use]
    pub fn superlative(&self) -> String {
        self.ranking.as_ref().map_or_else(
            || "highest field score".to_owned(),
            |metric| format!("best {}", metric.label),
        )
    }

    /// What a single model has: a `field score`, or a regressor's `mean absolute error`.
    #[must_use]
    pub fn score_noun(&self) -> &'static str {
        match self.metric.as_str() {
            "mae" => "mean absolute error",
            _ => "field score",
        }
    }

    /// Whether it ranks imbalanced classes by accuracy.
    #[must_use]
    pub fn is_misleading(&self) -> bool {
        self.majority_share.is_some() && self.metric == "accuracy"
    }

    /// Says that accuracy is misleading, if the classes are imbalanced.
    #[must_use]
    pub fn imbalance(&self) -> Option<BoardWarning> {
        let baseline = self.majority_share?.to_string();
        Some(BoardWarning::ImbalancedClasses { baseline })
    }
}
