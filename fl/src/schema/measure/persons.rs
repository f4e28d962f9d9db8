//! Adds several rows of one person to the sums of a ranking metric.
//!
//! A person adds to both strata. Their contrasts are those of all their rows together, so the products give a variance that
//! allows for any dependence between them.

use super::super::outcome::Details;
use super::super::{Family, Schema};
use crate::registry::{Layout, Observation, Ranked};

/// What some rows of a person add to the tables of a ranking metric: each entry of that block, and its steps.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RankedRows(Vec<(u16, u8)>);

impl RankedRows {
    /// Adds a row for this ranking metric.
    pub fn push(&mut self, ranked: Option<Ranked>, row: &Details) {
        let Some(layout) = ranked.and_then(|ranked| ranked.layout()) else {
            return;
        };
        for (copy, view) in row.views.iter().flatten().enumerate() {
            view.iter()
                .for_each(|view| self.place(&layout, copy, &view.observation));
        }
    }

    /// Adds a row to one table, which is that of `model × slices + slice`.
    pub(crate) fn place(&mut self, layout: &Layout, copy: usize, seen: &Observation) {
        layout.round(seen, |cell, steps| {
            let entry = u16::try_from(copy * layout.cells() + cell).ok();
            self.0.extend(entry.zip(u8::try_from(steps).ok()));
        });
    }

    /// Whether any of the rows is positive.
    pub fn has_positive(&self, schema: &Schema) -> bool {
        let cells = schema.block(Family::Ranked).map_or(1, |block| block.cells);
        self.0
            .iter()
            .any(|(entry, _)| usize::from(*entry) % cells >= cells / 2)
    }

    /// Moves the positive rows into a set of their own. Adding both sets equals adding all rows at once.
    #[must_use]
    pub fn split_off_positives(&mut self, schema: &Schema) -> Self {
        let cells = schema.block(Family::Ranked).map_or(1, |block| block.cells);
        let is_positive = |(entry, _): &mut (u16, u8)| usize::from(*entry) % cells >= cells / 2;
        Self(self.0.extract_if(.., is_positive).collect())
    }

    pub(super) fn append(&mut self, other: &Self) {
        self.0.extend_from_slice(&other.0);
    }
}

impl Schema {
    /// Adds the rows of a person who was counted by [`Schema::add_unranked`]. Rows beyond the task's limit for their class are left
    /// out, so the sensitivity holds for any rows.
    pub fn add_rows(&self, rows: &RankedRows, sums: &mut [u64]) {
        let Some((layout, block)) = self.layout().zip(self.block(Family::Ranked)) else {
            return;
        };
        let Some(rows_max) = layout.person_rows() else {
            return;
        };
        let steps_max = rows_max.map(|rows| u64::from(rows) * u64::from(layout.steps()));
        // By model, slice and stratum: the steps that are left, and the score as a fraction of the most.
        let mut strata = steps_max.map(|most| (most, most, 0.0)).repeat(block.copies);
        for &(entry, steps) in &rows.0 {
            let entry = usize::from(entry);
            let stratum = strata.get_mut(entry / (block.cells / 2));
            if let Some(((most, left, score), sum)) = stratum.zip(sums.get_mut(block.start + entry)) {
                let steps = u64::from(steps).min(*left);
                (*left, *sum) = (*left - steps, *sum + steps);
                *score += layout.cell_score(entry % block.cells) * steps as f64 / *most as f64;
            }
        }
        for place in 0..2 * self.slices() {
            let scores = strata.iter().skip(place).step_by(2 * self.slices());
            self.add_scores(
                &layout,
                (place / 2, place % 2),
                scores.map(|(.., score)| *score),
                sums,
            );
        }
    }
}
