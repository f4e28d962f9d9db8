//! From the outcomes of records to the measured vector.
//!
//! A record's contribution depends on that record alone: rounding is per record and there is no
//! normalisation over the batch. Sums are exact integers, so their order does not matter.
//!
//! A record whose truth is not known is a record like others. It adds nothing to the statistics that
//! need the truth: no cell of a table, and to a centred sum its middle, which is released as zero.
//! Where every record needs its views, one with an unmatched label adds only to the count of those.

use super::block::Family;
use super::outcome::{Details, RecordOutcome};
use super::{EntryKind, Schema, ScoreKind, Statistic};
use crate::registry::Layout;
use thiserror::Error;

mod contrasts;
mod persons;
mod summary;
mod tables;

pub use persons::RankedRows;
use summary::Summary;
pub(crate) use tables::{bin_of, steps_of};

/// A measured vector within its bounds: `0 ≤ v ≤ per_record_max · n`, `n ≤ cap`, and the totals that its proof covers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Measurement {
    values: Vec<u64>,
}

/// Why outcomes or values do not make a measurement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum MeasureError {
    /// More records than the task's cap.
    #[error("{found} records, the task's cap is {cap}")]
    TooManyRecords {
        found: u64,
        /// The task's cap.
        cap: u32,
    },
    /// A record's table has the wrong shape.
    #[error("record {record}: {table} has {found} {axis}, expected {expected}")]
    Shape {
        /// Index of the record.
        record: usize,
        /// `correct`, `confidence` or `views`.
        table: &'static str,
        /// `models` or `slices`.
        axis: &'static str,
        expected: usize,
        found: usize,
    },
    /// A confidence is not a finite number.
    #[error("record {record}: confidence of model {model} in slice {slice} is not finite")]
    Confidence {
        /// Index of the record.
        record: usize,
        /// Index of the model.
        model: usize,
        /// Index of the slice.
        slice: usize,
    },
    /// A view that a task without missing views needs, or that one model has and another lacks.
    #[error("record {record}: model {model} has no outcome in slice {slice}")]
    NoView {
        /// Index of the record.
        record: usize,
        /// Index of the model.
        model: usize,
        /// Index of the slice.
        slice: usize,
    },
    /// The task's statistics are made from details, and the record has none.
    #[error("record {record} has no details, which the task's statistics need")]
    NoDetails {
        /// Index of the record.
        record: usize,
    },
    /// A class, group or model outside the task's.
    #[error("record {record}: {what} {found} is out of range (the task has {most})")]
    Outside {
        /// Index of the record.
        record: usize,
        what: &'static str,
        /// The index given.
        found: u16,
        /// How many the task has.
        most: u16,
    },
    /// A vector of the wrong length.
    #[error("vector has {found} values, the schema has {expected}")]
    Length {
        /// Entries of the schema.
        expected: usize,
        found: usize,
    },
    /// A value above its bound.
    #[error("value {entry} is {found}, its bound is {limit}")]
    OutOfRange {
        /// Index of the entry.
        entry: usize,
        /// The value given.
        found: u64,
        /// `per_record_max · n`.
        limit: u64,
    },
    /// A table's total above its bound.
    #[error(
        "the table that ends with value {entry} holds more records or positives than the report may have"
    )]
    Total {
        /// Index of the table's last entry.
        entry: usize,
    },
}

impl Measurement {
    /// Checks values against the schema's bounds.
    ///
    /// # Errors
    /// A wrong length, more records than the cap, or a value or a table's total above its bound.
    pub fn new(schema: &Schema, values: Vec<u64>) -> Result<Self, MeasureError> {
        let records = match values.first() {
            Some(&records) if values.len() == schema.len() => records,
            _ => {
                return Err(MeasureError::Length {
                    expected: schema.len(),
                    found: values.len(),
                });
            }
        };
        if records > u64::from(schema.cap()) {
            return Err(MeasureError::TooManyRecords {
                found: records,
                cap: schema.cap(),
            });
        }
        for (index, (entry, &found)) in schema.entries().iter().zip(&values).enumerate() {
            let limit = match entry.kind {
                EntryKind::Unmatched => schema.cap().into(),
                _ => u64::from(entry.per_record_max) * records,
            };
            if found > limit {
                return Err(MeasureError::OutOfRange {
                    entry: index,
                    found,
                    limit,
                });
            }
        }
        if schema.params().statistics.extra.proves_totals
            && let Some(limit) = schema
                .limits()
                .iter()
                .find(|limit| limit.slack(&values).is_none())
        {
            let entry = limit.entries.last().copied().unwrap_or(0);
            return Err(MeasureError::Total { entry });
        }
        Ok(Self { values })
    }

    /// The values, unweighted, in the schema's order.
    pub fn values(&self) -> &[u64] {
        &self.values
    }

    /// Number of records measured.
    pub fn records(&self) -> u64 {
        self.values.first().copied().unwrap_or(0)
    }
}

impl Schema {
    /// Sums the contributions of records.
    ///
    /// # Errors
    /// More records than the cap, a table of the wrong shape, a number that is not finite, an index
    /// outside the task's, or a record without the details that the schema needs, naming the record.
    pub fn measure(&self, outcomes: &[RecordOutcome]) -> Result<Measurement, MeasureError> {
        let found = outcomes.len() as u64;
        if found > u64::from(self.cap()) {
            return Err(MeasureError::TooManyRecords {
                found,
                cap: self.cap(),
            });
        }
        let mut values = vec![0u64; self.len()];
        for (record, outcome) in outcomes.iter().enumerate() {
            self.add(record, outcome, &mut values)?;
        }
        Measurement::new(self, values)
    }

    /// Adds one record's contribution to the sums, which have this schema's length.
    ///
    /// # Errors
    /// As [`Schema::measure`], naming the record by the given index; nothing is added then, and the sums can take others.
    pub fn add(&self, record: usize, outcome: &RecordOutcome, sums: &mut [u64]) -> Result<(), MeasureError> {
        self.add_unranked(record, outcome, sums)?;
        if let Some(details) = &outcome.details {
            self.add_ranking(details, sums);
        }
        Ok(())
    }

    /// Adds a record that [`Schema::add_unranked`] has counted to the sums of the ranking metric.
    pub fn add_ranking(&self, details: &Details, sums: &mut [u64]) {
        let Some(layout) = self.layout().filter(|_| !self.leaves_out(details)) else {
            return;
        };
        if layout.person_rows().is_some() {
            let mut rows = RankedRows::default();
            rows.push(self.params().statistics.extra.ranked, details);
            rows.append(&details.other_rows);
            self.add_rows(&rows, sums);
        } else {
            self.add_ranked(&layout, details, sums);
            self.add_paired(&layout, details, sums);
        }
    }

    /// Whether a record is in no sum but that of the unmatched ones, not even in the record count.
    pub fn leaves_out(&self, details: &Details) -> bool {
        details.is_unmatched && !self.has_missing_views()
    }

    /// The sums of the ranking metric, if there is one.
    pub(super) fn layout(&self) -> Option<Layout> {
        self.params().statistics.extra.ranked?.layout()
    }

    /// As [`Schema::add`], without the sums of the ranking metric. For a person, [`Schema::add_rows`] may then add those once.
    ///
    /// # Errors
    /// As [`Schema::add`].
    pub fn add_unranked(
        &self,
        record: usize,
        outcome: &RecordOutcome,
        sums: &mut [u64],
    ) -> Result<(), MeasureError> {
        if outcome
            .details
            .as_ref()
            .is_some_and(|details| self.leaves_out(details))
        {
            let count = self
                .position(EntryKind::Unmatched)
                .and_then(|at| sums.get_mut(at));
            count.into_iter().for_each(|count| *count += 1);
            return Ok(());
        }
        let summary = Summary::of(self, record, outcome)?;
        if let Some(details) = &outcome.details {
            self.check_details(record, details)?;
            self.centre_paired(1, sums);
        }
        for block in self.blocks().iter().filter(|block| {
            !matches!(
                block.family,
                Family::Ranked | Family::Paired(_) | Family::Labelling
            )
        }) {
            let Some(values) = sums.get_mut(block.start..block.start + block.entries()) else {
                continue;
            };
            if let (Family::ExtraTable(table), Some(details)) = (block.family, &outcome.details) {
                self.add_table(table, block, details, values);
                continue;
            }
            if let (Family::Conditions(family), Some(details)) = (block.family, &outcome.details) {
                self.add_conditions(family, block, details, values);
                continue;
            }
            if let (Family::Outputs(table), Some(details)) = (block.family, &outcome.details) {
                self.add_outputs(table, block, details, values);
                continue;
            }
            if block.family == Family::Classes {
                let class = outcome.details.as_ref().and_then(|details| details.class);
                let count = class.and_then(|class| values.get_mut(usize::from(class)));
                count.into_iter().for_each(|count| *count += 1);
                continue;
            }
            let entries = self.entries().iter().skip(block.start);
            for (value, entry) in values.iter_mut().zip(entries) {
                *value += summary.contribution(outcome, entry.kind);
            }
        }
        Ok(())
    }

    /// Whether the vector is made of details rather than of plain tables, in which no model fails.
    fn needs_details(&self) -> bool {
        let extra = &self.params().statistics.extra;
        extra.missing_views
            || extra.score != ScoreKind::Correct
            || extra
                .collected
                .iter()
                .any(|statistic| statistic != Statistic::Failures)
            || extra.ranked.is_some()
            || extra.counts_classes
            || !extra.conditions.is_empty()
    }

    fn check_plain(&self, record: usize, outcome: &RecordOutcome) -> Result<(), MeasureError> {
        self.check_shape(record, "correct", &outcome.correct)?;
        if !self.params().statistics.calibration {
            return Ok(());
        }
        self.check_shape(record, "confidence", &outcome.confidence)?;
        for (model, row) in outcome.confidence.iter().enumerate() {
            if let Some(slice) = row.iter().position(|confidence| !confidence.is_finite()) {
                return Err(MeasureError::Confidence { record, model, slice });
            }
        }
        Ok(())
    }

    fn check_details(&self, record: usize, details: &Details) -> Result<(), MeasureError> {
        let params = self.params();
        let extra = &params.statistics.extra;
        let inside = |what, found: Option<u16>, most: u16| match found {
            Some(found) if most > 0 && found >= most => Err(MeasureError::Outside {
                record,
                what,
                found,
                most,
            }),
            _ => Ok(()),
        };
        inside("class", details.class, extra.classes)?;
        inside("group", details.group, extra.groups)?;
        for model in details.preferred.iter().flat_map(|p| [p.first, p.second]) {
            inside("model", Some(model), params.models)?;
        }
        for view in details.views.iter().flatten().flatten() {
            inside("answer", view.answer, extra.classes)?;
        }
        Ok(())
    }

    fn check_shape<T>(
        &self,
        record: usize,
        table: &'static str,
        rows: &[Vec<T>],
    ) -> Result<(), MeasureError> {
        let same = |axis, expected, found| {
            if expected == found {
                Ok(())
            } else {
                Err(MeasureError::Shape {
                    record,
                    table,
                    axis,
                    expected,
                    found,
                })
            }
        };
        same("models", self.models(), rows.len())?;
        rows.iter()
            .try_for_each(|row| same("slices", self.slices(), row.len()))
    }
}
