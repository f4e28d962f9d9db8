//! What the scores of a leaderboard leave out or clip, and the warnings about that.

use fieldmark_results::BoardWarning;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Board, Fixed, ModelRow};

/// What the scores of a task from version 13 leave out or clip.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Omissions {
    /// The labelled records that are not scored, because no model can predict their label.
    pub unmatched: RecordShare,
    /// The number of classes that the models know, if their releases show it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub classes: Option<usize>,
    /// The most that a regressor's absolute error counts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error_cap: Option<Fixed>,
    /// The scored records whose target is outside the range in which R² measures its variance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub out_of_range: Option<RecordShare>,
    /// By model, in the task's order.
    pub models: Vec<ModelOmissions>,
}

/// What limits one model's score.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ModelOmissions {
    /// The model's name on the leaderboard.
    pub name: String,
    /// The scored records on which its error exceeds the cap, if that affects the metric.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clipped: Option<RecordShare>,
    /// The scored records for which it gave no prediction, if the task counts them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed: Option<RecordShare>,
    /// The cap on its errors under a condition, if that is significantly below twice their mean.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub low_condition_cap: Option<Fixed>,
    /// Whether it scores significantly below a model that guesses.
    pub is_below_chance: bool,
}

/// A fraction of the records. Its 95% confidence interval covers the noise.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RecordShare {
    /// Point estimate.
    pub value: Fixed,
    /// Lower bound.
    pub lo: Fixed,
    /// Upper bound.
    pub hi: Fixed,
    /// Whether it is significantly above 0.
    pub is_significant: bool,
}

impl RecordShare {
    /// As a percentage, if it is significant.
    #[must_use]
    pub fn significant(&self) -> Option<String> {
        self.is_significant.then(|| percent(self.value))
    }
}

impl ModelOmissions {
    /// Whether its true error is larger than its score says.
    #[must_use]
    pub fn is_clipped(&self) -> bool {
        self.clipped.is_some_and(|share| share.is_significant)
    }
}

impl Omissions {
    /// What noise could hide, for a leaderboard's notices.
    #[must_use]
    pub fn notices(&self) -> Vec<String> {
        let unmatched = (!self.unmatched.is_significant && self.error_cap.is_none()).then(|| {
            let most = percent(self.unmatched.hi);
            format!("Records whose label is no model's class are not scored. They are at most {most}, and may be none.")
        });
        let clipped = self.models.iter().filter_map(|model| model.clipped);
        let most = clipped
            .filter(|share| !share.is_significant)
            .map(|share| share.hi)
            .max();
        let clipped = self.error_cap.zip(most).map(|(cap, most)| {
            let (cap, most) = (cap.to_f64(), percent(most));
            format!("An error above {cap} counts as {cap}. At most {most} of the errors are that large, and there may be none.")
        });
        unmatched.into_iter().chain(clipped).collect()
    }

    fn unmatched_warning(&self) -> Option<BoardWarning> {
        let share = self.unmatched.significant()?;
        Some(match self.error_cap {
            Some(_) => BoardWarning::UnusableTargets { share },
            None => BoardWarning::UnmatchedLabels {
                share,
                classes: self.classes,
            },
        })
    }
}

impl Board {
    /// Whether a model's error is a lower bound.
    fn is_clipped(&self, row: &ModelRow) -> bool {
        let mut models = self.omissions.iter().flat_map(|all| &all.models);
        models.any(|model| model.name == row.name && model.is_clipped())
    }

    /// What follows a score that leaves out many records: ` on its 2 classes; 27% of the records have another label`.
    #[must_use]
    pub fn score_scope(&self) -> Option<String> {
        let all = self.omissions.as_ref().filter(|all| all.error_cap.is_none())?;
        let whose = if self.models.len() > 1 {
            "the models'"
        } else {
            "its"
        };
        let count = all.classes.map_or_else(String::new, |count| format!("{count} "));
        let share = all.unmatched.significant()?;
        Some(format!(
            " on {whose} {count}classes; {share} of the records have another label"
        ))
    }

    pub(super) fn omission_warnings(&self) -> Vec<BoardWarning> {
        let Some(all) = &self.omissions else {
            return Vec::new();
        };
        let mut warnings = Vec::from_iter(all.unmatched_warning());
        let outside = all.out_of_range.and_then(|share| share.significant());
        warnings.extend(outside.map(|share| BoardWarning::TargetsOutOfRange { share }));
        for row in self.models.iter().filter(|row| row.field.score.is_some()) {
            if let Some(own) = all.models.iter().find(|model| model.name == row.name) {
                warnings.extend(self.model_warnings(row, own, all.error_cap).into_iter().flatten());
            }
        }
        warnings
    }

    fn model_warnings(
        &self,
        row: &ModelRow,
        own: &ModelOmissions,
        cap: Option<Fixed>,
    ) -> [Option<BoardWarning>; 4] {
        let model = || row.name.clone();
        let clipped = own.clipped.and_then(|share| share.significant()).zip(cap);
        let is_best = self.first().is_some_and(|first| first.release == row.release);
        [
            clipped
                .zip(self.bound_text(row))
                .map(|((share, cap), bound)| BoardWarning::ClippedErrors {
                    model: model(),
                    bound,
                    share,
                    cap: cap.to_f64(),
                }),
            own.low_condition_cap.map(|cap| BoardWarning::LowConditionCap {
                model: model(),
                cap: cap.to_f64(),
            }),
            own.failed
                .and_then(|share| share.significant())
                .map(|share| BoardWarning::FailedRecords {
                    model: model(),
                    share,
                }),
            own.is_below_chance.then(|| match is_best {
                true => BoardWarning::BestBelowChance { model: model() },
                false => BoardWarning::ModelBelowChance { model: model() },
            }),
        ]
    }

    /// The end of a model's confidence interval that holds although its errors are clipped: `at least 65.8`.
    #[must_use]
    pub fn bound_text(&self, row: &ModelRow) -> Option<String> {
        let score = row.field.estimate().filter(|_| self.is_clipped(row))?;
        Some(match self.is_lower_better() {
            true => format!("at least {}", score.lo),
            false => format!("at most {}", score.hi),
        })
    }
}

/// Small shares keep one decimal.
fn percent(share: Fixed) -> String {
    let percent = 100.0 * share.to_f64();
    format!("{percent:.*}%", usize::from(percent < 9.95))
}
