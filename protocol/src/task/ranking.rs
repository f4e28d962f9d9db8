//! The metric by which a task ranks, if that is not its mean score. `fieldmark_fl::registry` defines the metrics.

use super::{BINS_MAX, Extra, Structure, TaskError, range};
use crate::{text, wire};

/// A ranking metric and what it needs besides the task's classes or range.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ranking {
    /// The metric's name in the registry.
    pub metric: String,
    /// Whether the task's classes are the labels of multi-label models.
    pub multi_label: bool,
    /// For each model, the ascending edges between the bins of its score, in millionths of the positive class's log-odds.
    /// Empty for a metric without bins.
    pub edges: Vec<Vec<i32>>,
    /// Present if the metric is one of a structured kind.
    pub structure: Option<Box<Structure>>,
    /// Whether the first model gives every record the same score, as the base in an additive campaign's comparison does.
    pub has_constant_base: bool,
}

impl Ranking {
    pub(super) fn check(&self, extra: &Extra, models: usize) -> Result<(), TaskError> {
        text::name("the ranking metric", &self.metric)?;
        if extra.prompt.is_some() || extra.supplied.is_some() || extra.score == super::ScoreKind::Preference {
            return Err(TaskError::Needs {
                what: "a ranking metric",
                needs: "classifiers or regression models",
            });
        }
        let Some(first) = self.edges.first() else {
            return Ok(());
        };
        let (models, bins) = (models as u64, first.len() as u64 + 1);
        range(
            "the number of models with bin edges",
            models,
            models,
            self.edges.len() as u64,
        )?;
        range("the number of bins", 2, BINS_MAX.into(), bins)?;
        for edges in &self.edges {
            range("the number of a model's bins", bins, bins, edges.len() as u64 + 1)?;
            if !edges.is_sorted() {
                return Err(TaskError::Order {
                    what: "the bin edges",
                });
            }
        }
        Ok(())
    }

    pub(super) fn from_wire(wire: &wire::Ranking) -> Self {
        Self {
            metric: wire.metric.clone(),
            multi_label: wire.multi_label,
            has_constant_base: wire.has_constant_base,
            structure: wire.structure.clone().map(Structure::from_wire).map(Box::new),
            edges: wire.edges.iter().map(|edges| edges.micro.clone()).collect(),
        }
    }

    pub(super) fn to_wire(&self) -> wire::Ranking {
        wire::Ranking {
            metric: self.metric.clone(),
            multi_label: self.multi_label,
            has_constant_base: self.has_constant_base,
            structure: self.structure.as_deref().cloned().map(Structure::into_wire),
            edges: self
                .edges
                .iter()
                .cloned()
                .map(|micro| wire::BinEdges { micro })
                .collect(),
        }
    }
}
