//! What a task chose to collect, as a plain value of small numbers that a layout follows from. The kinds
//! themselves are the protocol's; what each statistic is for, its formula and its cost stand in the guide
//! to metrics, which a test holds against [`crate::metrics`].

pub use fieldmark_protocol::task::{BINS_MAX, CLASSES_MAX, GROUPS_MAX, ScoreKind, Statistic};
use serde::{Deserialize, Serialize};

/// A set of statistics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Collected(u32);

impl Collected {
    /// The set with one more.
    #[must_use]
    pub fn with(self, statistic: Statistic) -> Self {
        Self(self.0 | 1 << statistic.number())
    }

    /// Whether the set has it.
    pub fn has(self, statistic: Statistic) -> bool {
        self.0 >> statistic.number() & 1 == 1
    }

    /// What the set has, in the order of the numbers.
    pub fn iter(self) -> impl Iterator<Item = Statistic> {
        Statistic::ALL.into_iter().filter(move |s| self.has(*s))
    }

    /// Whether it has none.
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }
}

impl FromIterator<Statistic> for Collected {
    fn from_iter<I: IntoIterator<Item = Statistic>>(iter: I) -> Self {
        iter.into_iter().fold(Self::default(), Self::with)
    }
}

/// Choices beyond a plain task that counts right answers on records with every view.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extra {
    /// How a view is scored.
    pub score: ScoreKind,
    /// The metric that ranks, if that is not the mean score.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ranked: Option<crate::registry::Ranked>,
    /// Whether records may lack views in some slices: then each slice has a count of its own.
    pub missing_views: bool,
    /// Whether statistics beyond scores are kept apart by slice.
    pub by_slice: bool,
    /// Statistics beyond scores.
    pub collected: Collected,
    /// Classes of the task, for [`Statistic::Confusion`] and [`Statistic::Drift`]; 0 when it has
    /// none.
    pub classes: u16,
    /// Bins of confidence, scores or answers; 0 when there is no histogram.
    pub bins: u16,
    /// Groups compared; 0 when there are none.
    pub groups: u16,
    /// Whether the records of each class are counted.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub counts_classes: bool,
    /// Groups of classes in the tables of a label check, at most [`super::LABEL_GROUPS_MAX`]; 0 without one.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub label_groups: u16,
    /// The tables of the conditions.
    #[serde(default, skip_serializing_if = "super::ConditionShape::is_empty")]
    pub conditions: super::ConditionShape,
    /// Whether proofs bound the total of each table, instead of each cell.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub proves_totals: bool,
    /// Whether its two models are a parent and its new version, whose scores are paired although views may be missing.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub compares_versions: bool,
    /// Most positive records in a report. It needs `proves_totals`, and a ranking metric of one class against the rest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub positives_max: Option<u32>,
    /// What it counts of the records that the scores leave out or clip.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub omitted: Option<Omitted>,
}

/// The counts that say what a task's scores leave out. Each kind includes those before it. [`crate::omissions`] reads them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Omitted {
    /// Records whose label no model can predict.
    Labels,
    /// For each regressor, the records on which its error exceeds the cap.
    Errors,
    /// Records whose target is outside the range in which R² measures its variance.
    Targets,
}

impl Extra {
    /// Whether it ranks by the metric of a structured kind. Mean scores then get no share of the budget, and are only noise.
    pub(crate) fn is_structured(&self) -> bool {
        self.ranked
            .is_some_and(|ranked| ranked.setting.kind.structured().is_some())
    }

    /// Nothing beyond right answers.
    pub const PLAIN: Self = Self {
        score: ScoreKind::Correct,
        ranked: None,
        missing_views: false,
        by_slice: false,
        collected: Collected(0),
        classes: 0,
        bins: 0,
        groups: 0,
        counts_classes: false,
        label_groups: 0,
        conditions: super::ConditionShape::NONE,
        proves_totals: false,
        compares_versions: false,
        positives_max: None,
        omitted: None,
    };
}

const fn is_zero(count: &u16) -> bool {
    *count == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_set_has_what_was_put_in() {
        let set: Collected = [Statistic::Wins, Statistic::Brier].into_iter().collect();
        assert!(set.has(Statistic::Wins) && !set.has(Statistic::Confusion) && !set.is_empty());
        assert_eq!(
            set.iter().collect::<Vec<_>>(),
            [Statistic::Brier, Statistic::Wins]
        );
    }
}
