//! The registry of metrics that can rank models, for local commands and private tasks alike.
//!
//! A [`Definition`] says what one record adds to some sums, how the value follows from those sums, and which direction is
//! better. [`Tally`] keeps the sums of local records. A private task has them in its vector, and [`released`] reads them with
//! their noise. Confidence intervals follow from the formula, so a new metric is one entry in `registry/definitions.rs`.

use fieldmark_protocol::task;
use serde::{Deserialize, Serialize};
use thiserror::Error;

mod caps;
mod contrasts;
mod counts;
mod curve;
mod definitions;
mod exact;
mod influence;
pub mod knots;
mod layout;
mod observation;
mod paired;
pub mod released;
mod structured;
mod tally;
#[cfg(test)]
mod tests;
mod uncertainty;

pub use crate::metrics::guide::Better;
pub use caps::Caps;
pub use contrasts::{PairedSum, Pairing};
pub use curve::{BINS_DEFAULT, Curves, Histogram, balanced_edges, default_edges, quantile_edges};
pub use definitions::*;
pub use observation::{ClassObservation, LABELS_MAX, LabelSet, Observation};
pub use structured::*;
pub use tally::{Comparison, Tally};

pub(crate) use contrasts::{Contrasts, Placement, product_weight, quantised};
#[cfg(test)]
pub(crate) use influence::tests::Bounded;
pub(crate) use layout::Layout;

/// What models predict.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// One class.
    #[default]
    Class,
    /// A set of labels.
    Labels,
    /// A number.
    Value,
    /// A ranking of passages for a query.
    Retrieval,
    /// Typed spans of a text.
    Entities,
    /// The transcript of a recording.
    Speech,
    /// Typed boxes in an image.
    Detection,
}

/// What a metric needs to know besides the records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Setting {
    pub kind: Kind,
    /// The number of classes or labels. Without noise, a class that never occurs changes no metric.
    pub classes: u16,
    /// The index of the positive class or label.
    pub positive: Option<u16>,
    /// In a private task, the number of bins of the positive class's score.
    pub bins: u16,
    /// In a private task, the range to which targets, predictions and the terms of a structured kind are clipped, in millionths.
    pub range_micro: Option<(i64, i64)>,
}

/// What a metric reads of a model's output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Needs {
    /// Only the prediction.
    Prediction,
    /// Scores that order records by the positive class. Decision values suffice.
    Scores,
    /// Probabilities.
    Probabilities,
}

/// A metric.
#[derive(Debug)]
pub struct Definition {
    /// The name in flags, files, tasks and JSON. What a name computes never changes.
    pub name: &'static str,
    /// Other accepted names.
    aliases: &'static [&'static str],
    /// The name in tables.
    pub title: &'static str,
    /// The definition in words.
    pub description: &'static str,
    pub better: Better,
    /// The smallest and largest value, which may be infinite.
    pub range: (f64, f64),
    pub kinds: &'static [Kind],
    pub needs: Needs,
    formula: Formula,
}

/// A family of sums, and the value as a function of them.
#[derive(Clone, Copy, Debug)]
enum Formula {
    /// Of the confusion counts of the positive class. Without one, the macro average.
    OneClass(fn(&counts::ClassCounts) -> Option<f64>),
    /// Of the confusion counts of all classes.
    AllClasses(fn(&[counts::ClassCounts]) -> Option<f64>),
    /// Of the counts of positive and negative records by score.
    Curve(&'static curve::Area),
    /// Of means over records.
    Means(&'static [Term], fn(&[f64]) -> Option<f64>),
    /// The gap between confidence and accuracy, by bin of confidence.
    Calibration,
}

/// An argument of [`Formula::Means`].
#[derive(Clone, Copy, Debug)]
enum Term {
    /// The mean of a non-negative number. Its bound is a function of the width of the task's range.
    Mean {
        of: fn(&Observation) -> Option<f64>,
        bound: fn(f64) -> f64,
    },
    /// The variance of the target.
    TargetVariance,
}

/// Why a metric cannot be computed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum MetricError {
    #[error("the task ranks by a metric that this version does not know; update fieldmark")]
    Unknown,
    #[error("{metric} needs {what}")]
    Needs {
        metric: &'static str,
        what: &'static str,
    },
}

impl PartialEq for Definition {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Definition {}

impl Definition {
    /// The metric with this name or alias. Case does not matter, and `_` or `@` may stand for `-`.
    pub fn named(name: &str) -> Option<&'static Self> {
        let name = name.to_lowercase().replace(['_', '@'], "-");
        let matches = |metric: &&Self| metric.name == name || metric.aliases.contains(&name.as_str());
        ALL.iter().copied().find(matches)
    }

    /// Checks that the metric applies to these targets.
    ///
    /// # Errors
    /// Names what is missing.
    pub fn check(&self, setting: &Setting) -> Result<(), MetricError> {
        let what = if !self.kinds.contains(&setting.kind) {
            match self.kinds {
                [Kind::Value] => "a regression model",
                [Kind::Class] => "a classifier that predicts one class",
                kinds => kinds
                    .iter()
                    .find_map(|kind| kind.structured())
                    .map_or("a classifier", |info| info.needs),
            }
        } else if setting.kind == Kind::Labels && setting.classes > LABELS_MAX {
            "at most 256 labels"
        } else if self.is_binned() && setting.positive.is_none() {
            "a positive class"
        } else {
            return Ok(());
        };
        Err(MetricError::Needs {
            metric: self.name,
            what,
        })
    }

    /// Whether a private task computes it from binned scores.
    pub fn is_binned(&self) -> bool {
        matches!(self.formula, Formula::Curve(_))
    }

    /// Whether a private task can have paired sums for it. The calibration error is not smooth enough.
    pub fn can_be_paired(&self) -> bool {
        !matches!(self.formula, Formula::Calibration)
    }

    /// Whether it is a function of one mean error, which a paired task can cap.
    pub fn has_errors(&self) -> bool {
        matches!(self.formula, Formula::Means([_], _)) && self.better == Better::Lower
    }

    /// Whether it follows from each record's true class and whether the prediction is correct, whichever class that is.
    pub fn needs_only_correctness(&self) -> bool {
        [&ACCURACY, &BALANCED_ACCURACY, &RECALL].contains(&self)
    }

    /// Whether it is a function of means over all records, in which no class has a denominator of its own.
    pub fn is_mean(&self) -> bool {
        matches!(self.formula, Formula::Means(..) | Formula::Calibration)
    }

    /// Whether it describes the positive class, if there is one.
    pub fn uses_positive(&self) -> bool {
        matches!(self.formula, Formula::OneClass(_) | Formula::Curve(_))
    }

    /// 1 if higher values are better, otherwise −1.
    pub fn sign(&self) -> f64 {
        if self.better == Better::Higher { 1.0 } else { -1.0 }
    }

    /// The value of a model that guesses, if that does not depend on the data.
    pub fn chance(&self) -> Option<f64> {
        match self.name {
            "auroc" => Some(0.5),
            "mcc" => Some(0.0),
            _ => None,
        }
    }
}

/// The metric by which a private task ranks, as its schema knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ranked {
    /// The index in [`ALL`], if this version knows the metric.
    index: Option<usize>,
    pub setting: Setting,
    /// Whether the first model gives every record the same score.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    has_constant_base: bool,
    /// Whether a regressor's error is clipped, instead of its target and its prediction.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    clips_errors: bool,
    /// Present if reports also hold how the models differ on each record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pairing: Option<Pairing>,
}

impl Ranked {
    /// The metric with exactly this name.
    pub fn new(name: &str, setting: Setting) -> Self {
        Self {
            index: ALL.iter().position(|metric| metric.name == name),
            setting,
            has_constant_base: false,
            clips_errors: false,
            pairing: None,
        }
    }

    /// The metric of a task's ranking, in this setting.
    pub fn stated(ranking: &task::Ranking, setting: Setting) -> Self {
        Self {
            has_constant_base: ranking.has_constant_base,
            pairing: ranking.pairing.as_ref().map(Pairing::of),
            ..Self::new(&ranking.metric, setting)
        }
    }

    /// What is measured, without how: values of tasks that agree in this can be compared.
    pub fn quantity(self) -> (Self, Caps) {
        (
            Self {
                pairing: None,
                ..self
            },
            self.caps(),
        )
    }

    /// How the task limits what one record or person counts.
    pub fn caps(&self) -> Caps {
        self.pairing.map_or_else(Caps::default, |pairing| Caps {
            error_max_micro: pairing.error_max_micro,
            person_rows: pairing.person_rows,
        })
    }

    /// The ranking metric of a task; `None` if it ranks by its mean score.
    pub fn of(extra: &task::Extra) -> Option<Self> {
        let ranking = extra.ranking.as_ref()?;
        if let Some((info, structure)) = KindInfo::of(extra).zip(extra.structure()) {
            let range_micro = Some((0, i64::from(structure.bound) * 1_000_000));
            return Some(Self::stated(
                ranking,
                Setting {
                    kind: info.kind,
                    range_micro,
                    ..Setting::default()
                },
            ));
        }
        let narrow = |count: usize| u16::try_from(count).unwrap_or(u16::MAX);
        let setting = Setting {
            kind: match (extra.target_range, ranking.multi_label) {
                (Some(_), _) => Kind::Value,
                (None, true) => Kind::Labels,
                (None, false) => Kind::Class,
            },
            classes: narrow(extra.classes.len()),
            positive: extra.positive,
            bins: narrow(ranking.bins()),
            range_micro: extra
                .target_range
                .map(|range| (range.low_micro, range.high_micro)),
        };
        Some(Self {
            clips_errors: extra.error_cap().is_some(),
            ..Self::stated(ranking, setting)
        })
    }

    /// The metric, if the task states everything that it needs.
    ///
    /// # Errors
    /// Names what is missing.
    pub fn metric(&self) -> Result<&'static Definition, MetricError> {
        let metric = *self
            .index
            .and_then(|at| ALL.get(at))
            .ok_or(MetricError::Unknown)?;
        let setting = &self.setting;
        metric.check(setting)?;
        let what = match setting.kind {
            Kind::Class | Kind::Labels if setting.classes < 2 => "a list of classes",
            kind if !matches!(kind, Kind::Class | Kind::Labels)
                && setting.range_micro.is_none_or(|(low, high)| low >= high) =>
            {
                "a range"
            }
            _ if metric.is_binned() && setting.bins < 2 => "bin edges",
            _ if self.pairing.is_some() && !metric.can_be_paired() => "unpaired sums",
            _ if self.caps().error_max_micro.is_some() && !metric.has_errors() => "a task without error_max",
            _ if self.caps().person_rows.is_some() && !metric.takes_person_rows(setting) => {
                "a task with one row for each person"
            }
            _ => return Ok(metric),
        };
        Err(MetricError::Needs {
            metric: metric.name,
            what,
        })
    }

    /// Whether a record's terms exceed the task's bound, so that they are scaled down.
    pub fn scales_down(&self, seen: &Observation) -> bool {
        matches!(seen, Observation::Terms(_)) && self.layout().is_some_and(|layout| layout.excess(seen) > 1.0)
    }

    pub(crate) fn layout(&self) -> Option<Layout> {
        Some(Layout {
            pairing: self.pairing,
            clips_errors: self.clips_errors,
            ..Layout::new(self.metric().ok()?, self.setting)
        })
    }
}
