//! The cells of one sheet in memory, within fixed limits, and what merged cells mean for them.

use std::collections::BTreeMap;

use calamine::Dimensions;

use super::file::{BYTES_MAX, Problem};
use super::values::Stored;

/// Most cells of a sheet.
pub(super) const CELLS_MAX: usize = 10_000_000;
/// Columns that a spreadsheet can have.
const COLUMNS_MAX: u32 = 16_384;

/// The cells that have values, by column from 0.
pub(super) type Row = BTreeMap<u32, Stored>;

/// A sheet. Rows and columns are counted from 0.
#[derive(Debug, Default)]
pub(super) struct Sheet {
    pub(super) name: String,
    /// Why it was selected, if other sheets have values too.
    pub(super) note: Option<String>,
    /// The rows that have values.
    pub(super) rows: BTreeMap<u32, Row>,
    /// Merged cells; the value of each is in its top left cell.
    pub(super) merged: Vec<Dimensions>,
    /// Rows with a formula that aggregates the cells above it.
    pub(super) totals: Vec<u32>,
    /// Rows that are hidden or filtered out.
    pub(super) hidden: Vec<std::ops::Range<u32>>,
    cells: usize,
    text_bytes: u64,
}

impl Sheet {
    pub(super) fn new(name: String) -> Self {
        Self {
            name,
            ..Self::default()
        }
    }

    /// Stores a value. Every write counts towards the limits, because a small file can repeat a value any number of times.
    pub(super) fn set(&mut self, (row, column): (u32, u32), value: Stored) -> Result<(), Problem> {
        self.cells += 1;
        self.text_bytes += value.text_bytes() as u64;
        if self.cells > CELLS_MAX || column >= COLUMNS_MAX {
            return Err(Problem::Cells);
        }
        if self.text_bytes > BYTES_MAX {
            return Err(Problem::Bytes);
        }
        self.rows.entry(row).or_default().insert(column, value);
        Ok(())
    }

    pub(super) fn get(&self, (row, column): (u32, u32)) -> Option<&Stored> {
        self.rows.get(&row)?.get(&column)
    }

    /// Whether a cell that starts in this row is merged over several columns.
    pub(super) fn is_merged_across(&self, row: u32) -> bool {
        let is_wide = |area: &Dimensions| area.start.0 == row && area.end.1 > area.start.1;
        self.merged.iter().any(is_wide)
    }

    /// Gives the value of a merged cell to each row that it spans and that has other values. Filling stops at a cell with a
    /// value of its own: pandas writes spans into `.ods` files that reach into the next group.
    pub(super) fn fill_down(&mut self) -> Result<(), Problem> {
        let mut merged = std::mem::take(&mut self.merged);
        merged.retain(|area| {
            let is_ordered = area.start.0 <= area.end.0 && area.start.1 <= area.end.1;
            is_ordered && area.end.1 < COLUMNS_MAX && self.get(area.start).is_some()
        });
        for area in &merged {
            let Some(value) = self.get(area.start).cloned() else {
                continue;
            };
            for row in self.spanned(area).into_iter().skip(1) {
                if self.get((row, area.start.1)).is_some() {
                    break;
                }
                self.set((row, area.start.1), value.clone())?;
            }
        }
        self.merged = merged;
        Ok(())
    }

    /// Gives the value of a merged cell, if it `is_shared`, to each column that it spans and that `is_named`.
    pub(super) fn fill_across(
        &mut self,
        is_named: impl Fn(u32) -> bool,
        is_shared: impl Fn(&Stored) -> bool,
    ) -> Result<(), Problem> {
        for area in std::mem::take(&mut self.merged) {
            let columns = (area.start.1..=area.end.1).skip(1);
            let columns: Vec<u32> = columns.filter(|column| is_named(*column)).collect();
            for row in self.spanned(&area) {
                let value = self.get((row, area.start.1)).filter(|value| is_shared(value));
                let Some(value) = value.cloned() else { continue };
                for column in &columns {
                    if self.get((row, *column)).is_some() {
                        break;
                    }
                    self.set((row, *column), value.clone())?;
                }
            }
        }
        Ok(())
    }

    fn spanned(&self, area: &Dimensions) -> Vec<u32> {
        let rows = self.rows.range(area.start.0..=area.end.0);
        rows.map(|(row, _)| *row).collect()
    }
}

/// The name of a column: `A` for 0, `AA` for 26.
pub(super) fn letters(column: u32) -> String {
    let last = char::from_u32(u32::from('A') + column % 26).unwrap_or('A');
    match column / 26 {
        0 => last.to_string(),
        before => format!("{}{last}", letters(before - 1)),
    }
}
