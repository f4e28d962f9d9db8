//! The linear conditions that a report's proof establishes, beside that no entry is negative.
//!
//! Each entry is bounded by the report's record count. From task version 11 the cells of a table share that bound, so a report
//! cannot count one record in many cells, and its positives can have a limit of their own.

use std::collections::BTreeMap;

use super::{Block, Details, Family, Schema};
use crate::registry::{Layout, Observation, PairedSum};

/// The condition `0 ≤ per_record · n + constant − Σ entries ≤ slack_max`, for a report of n records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Limit {
    /// Positions in the vector, ascending.
    pub(crate) entries: Vec<usize>,
    pub(crate) per_record: u64,
    pub(crate) constant: u64,
    pub(crate) slack_max: u64,
}

impl Limit {
    /// The middle term of the condition; `None` if the values violate it.
    pub(crate) fn slack(&self, values: &[u64]) -> Option<u64> {
        let bound = self
            .per_record
            .checked_mul(*values.first()?)?
            .checked_add(self.constant)?;
        let rest = |rest: u64, at: &usize| rest.checked_sub(*values.get(*at)?);
        let slack = self.entries.iter().try_fold(bound, rest)?;
        (slack <= self.slack_max).then_some(slack)
    }
}

impl Schema {
    /// All conditions, ordered by their last entry.
    pub(crate) fn limits(&self) -> Vec<Limit> {
        let blocks = self
            .blocks()
            .iter()
            .filter(|block| block.family != Family::Records);
        let copies = blocks.flat_map(|block| (0..block.copies).map(move |copy| (block, copy)));
        let mut limits = Vec::new();
        for (block, copy) in copies {
            limits.extend(self.totals(block, copy));
            limits.extend(self.positive_limits(block, copy));
        }
        limits.sort_by_key(|limit| limit.entries.last().copied());
        limits
    }

    /// Whether a record counts towards the limit on the positives: whether it adds to their cells.
    pub fn is_positive(&self, details: &Details) -> bool {
        let positive = self.layout().and_then(|layout| layout.positive_class());
        let mut views = details.views.iter().flatten().flatten();
        details.other_rows.has_positive(self)
            || views.any(
                |view| matches!(view.observation, Observation::Class(class) if Some(class.truth) == positive),
            )
    }

    /// Bounds each table of a copy by the record count.
    fn totals(&self, block: &Block, copy: usize) -> Vec<Limit> {
        if block.family == Family::Unmatched {
            // The record count may not include these.
            return vec![Limit {
                entries: vec![block.start],
                per_record: 0,
                constant: self.cap().into(),
                slack_max: self.cap().into(),
            }];
        }
        let (proves_totals, layout) = (self.params().statistics.extra.proves_totals, self.layout());
        let table_of = |cell: usize| match (block.family, &layout) {
            _ if block.centred || !proves_totals => cell,
            // A person's negative and positive rows have separate limits.
            (Family::Ranked, _) if block.negatives.is_some() => 2 * cell / block.cells,
            (Family::Ranked, Some(layout)) => layout.table_of(cell),
            _ => 0,
        };
        let conditions = &self.params.statistics.extra.conditions;
        let total_max = match block.family {
            Family::Conditions(family) if proves_totals => Some(conditions.total_max(family)),
            Family::Outputs(super::OutputTable::Entities) if proves_totals => {
                Some(super::outputs::ENTITIES_TOTAL_MAX)
            }
            _ => None,
        };
        let mut tables = BTreeMap::new();
        for cell in 0..block.cells {
            let per_record = u64::from(total_max.unwrap_or(block.scale(copy, cell).0));
            let limit = tables.entry(table_of(cell)).or_insert_with(|| Limit {
                entries: Vec::new(),
                per_record,
                constant: 0,
                slack_max: per_record * u64::from(self.cap()),
            });
            limit.entries.push(block.start + copy * block.cells + cell);
        }
        tables.into_values().collect()
    }

    /// Bounds the positives' part of a table, and their contrasts, by the limit on the positives.
    fn positive_limits(&self, block: &Block, copy: usize) -> Vec<Limit> {
        let cells = self.layout().as_ref().and_then(Layout::positive_cells);
        let Some((positives_max, cells)) = self.params().statistics.extra.positives_max.zip(cells) else {
            return Vec::new();
        };
        let (positives_max, start) = (u64::from(positives_max), block.start + copy * block.cells);
        let per_record = u64::from(block.per_record_max);
        let slack_max = per_record * positives_max;
        match block.family {
            Family::Ranked => vec![Limit {
                entries: cells.map(|cell| start + cell).collect(),
                per_record: 0,
                constant: slack_max,
                slack_max,
            }],
            // Every record adds half of its bound to a contrast, and a positive one up to as much more or less.
            Family::Paired(PairedSum::Contrasts) if copy % 2 == 1 => {
                let limit = |at| Limit {
                    entries: vec![at],
                    per_record: per_record / 2,
                    constant: slack_max / 2,
                    slack_max,
                };
                (start..start + block.cells).map(limit).collect()
            }
            _ => Vec::new(),
        }
    }
}
