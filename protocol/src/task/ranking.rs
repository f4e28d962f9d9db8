//! The metric by which a task ranks, if that is not its mean score. `fieldmark_fl::registry` defines the metrics.

use super::{BINS_MAX, Extra, Structure, TARGET_MICRO_MAX, TaskError, range};
use crate::{text, wire};

/// A ranking metric and what it needs besides the task's classes or range.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ranking {
    /// The metric's name in the registry.
    pub metric: String,
    /// Whether the task's classes are the labels of multi-label models.
    pub multi_label: bool,
    /// For each model, the ascending edges between the bins of its score, in millionths of the positive class's log-odds.
    /// In a paired task, the knots between which a score is split. Empty for a metric without bins.
    pub edges: Vec<Vec<i32>>,
    /// Present if the metric is one of a structured kind.
    pub structure: Option<Box<Structure>>,
    /// Whether the first model gives every record the same score, as the base in an additive campaign's comparison does.
    pub has_constant_base: bool,
    /// Present if reports also hold how the models differ on each record.
    pub pairing: Option<Pairing>,
}

/// The choices of a paired task.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Pairing {
    /// For a metric with bins: a score for each knot of negative, then of positive records, in steps of 1/255.
    pub scores: Vec<u8>,
    /// The most that one record's error counts, in millionths; 0: as much as the metric and the range allow.
    pub error_max_micro: u64,
    /// Present if a person contributes several rows to the metric.
    pub person_rows: Option<PersonRows>,
}

/// The most rows of one class that a task can take from a person.
pub const PERSON_ROWS_MAX: u32 = 64;

/// The most rows of each class that a person contributes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PersonRows {
    pub negatives: u32,
    pub positives: u32,
    /// The negative rows' share of the squared sensitivity, in percent.
    pub negatives_percent: u32,
}

impl PersonRows {
    fn check(self, extra: &Extra) -> Result<(), TaskError> {
        if !extra.per_person || extra.positive.is_none() {
            return Err(TaskError::Needs {
                what: "several rows of a person",
                needs: "persons and a positive class",
            });
        }
        for rows in [self.negatives, self.positives] {
            range(
                "a person's rows of one class",
                1,
                PERSON_ROWS_MAX.into(),
                rows.into(),
            )?;
        }
        range(
            "the negative rows' percentage",
            1,
            99,
            self.negatives_percent.into(),
        )
    }
}

impl Ranking {
    /// The number of cells that each class has for a model's score; 0 for a metric without bins.
    #[must_use]
    pub fn bins(&self) -> usize {
        let outer = usize::from(self.pairing.is_none());
        self.edges.first().map_or(0, |edges| edges.len() + outer)
    }

    pub(super) fn check(&self, extra: &Extra, models: usize) -> Result<(), TaskError> {
        text::name("the ranking metric", &self.metric)?;
        if extra.prompt.is_some() || extra.supplied.is_some() || extra.score == super::ScoreKind::Preference {
            return Err(TaskError::Needs {
                what: "a ranking metric",
                needs: "classifiers or regression models",
            });
        }
        let (models, bins) = (models as u64, self.bins() as u64);
        if let Some(pairing) = &self.pairing {
            range(
                "the number of cell scores",
                2 * bins,
                2 * bins,
                pairing.scores.len() as u64,
            )?;
            range(
                "error_max (in millionths)",
                0,
                TARGET_MICRO_MAX.unsigned_abs(),
                pairing.error_max_micro,
            )?;
            pairing.person_rows.map_or(Ok(()), |rows| rows.check(extra))?;
            if self.has_constant_base {
                return Err(TaskError::Needs {
                    what: "a constant base",
                    needs: "unpaired sums",
                });
            }
        }
        let Some(first) = self.edges.first().map(|edges| edges.len() as u64) else {
            return Ok(());
        };
        range(
            "the number of models with bin edges",
            models,
            models,
            self.edges.len() as u64,
        )?;
        range("the number of bins", 2, BINS_MAX.into(), bins)?;
        for edges in &self.edges {
            range(
                "the number of a model's bins",
                bins,
                bins,
                edges.len() as u64 + bins - first,
            )?;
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
            pairing: wire.pairing.as_ref().map(|pairing| Pairing {
                scores: pairing.scores.clone(),
                error_max_micro: pairing.error_max_micro,
                person_rows: pairing.person_rows.map(|rows| PersonRows {
                    negatives: rows.negatives,
                    positives: rows.positives,
                    negatives_percent: rows.negatives_percent,
                }),
            }),
            structure: wire.structure.clone().map(Structure::from_wire).map(Box::new),
            edges: wire.edges.iter().map(|edges| edges.micro.clone()).collect(),
        }
    }

    pub(super) fn to_wire(&self) -> wire::Ranking {
        wire::Ranking {
            metric: self.metric.clone(),
            multi_label: self.multi_label,
            has_constant_base: self.has_constant_base,
            pairing: self.pairing.as_ref().map(|pairing| wire::Pairing {
                scores: pairing.scores.clone(),
                error_max_micro: pairing.error_max_micro,
                person_rows: pairing.person_rows.map(|rows| wire::PersonRows {
                    negatives: rows.negatives,
                    positives: rows.positives,
                    negatives_percent: rows.negatives_percent,
                }),
            }),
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
