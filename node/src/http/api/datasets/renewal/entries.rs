//! Compares the records of a snapshot with the entries of earlier generations and of other datasets.
//!
//! With ids, the entries are each id, and each id with its values. Without, they are each whole row, and each row's values, both with a
//! copy number. "New records" in `docs/explanation/privacy-budgets.md` has the rules. All of this blocks.

use std::ops::Range;

use fieldmark_node_core::privacy::datasets::NarrowSketcher;
use fieldmark_node_core::privacy::generations::{self, ComparedRows, Generation};
use fieldmark_node_data::{DataKind, DatasetFile, Person, RecordKey, RecordSet, Roster};

use crate::datasets::sample::in_chunks;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;
use crate::support::storage;

/// The entries of one generation's dataset.
pub(super) struct Entries<'a> {
    pub(super) node: &'a NodeHandle,
    pub(super) generation: &'a Generation,
}

/// What a generation takes from a file.
#[derive(Default)]
pub(super) struct Selection {
    pub(super) keep: Vec<RecordKey>,
    /// Those of them that are the first with their values, if rows were compared. The others equal an earlier row or one of these.
    pub(super) first_copies: Option<RecordSet>,
    /// The entries of the whole file.
    pub(super) rosters: Vec<Roster>,
    /// Whether the file lacks too many rows of the previous generation to be cumulative.
    pub(super) is_partial: bool,
    pub(super) warning: Option<String>,
}

/// Some generations of the dataset with this first source.
struct Generations<'a> {
    first_source: &'a str,
    numbers: Range<u32>,
}

impl Entries<'_> {
    /// Chooses the records that have had no earlier budget.
    pub(super) fn select(&self, file: &DatasetFile) -> Result<Selection, Failure> {
        match (&self.generation.id_column, &self.generation.rows) {
            (Some(column), _) => self.select_by_id(file, column),
            (None, Some(rows)) if self.generation.compares_rows() => self.select_by_values(file, rows),
            (None, _) => Ok(Selection {
                keep: self.unseen(&file.roster(self.secret())?, &[])?,
                // A narrow table leaves nothing out, but a later dataset with its columns may not be narrow.
                rosters: self.of_values(file).unwrap_or_default(),
                ..Selection::default()
            }),
        }
    }

    /// The entries of another snapshot, other than its ids; `None` if it lacks a column or cannot be read.
    pub(super) fn of_values(&self, file: &DatasetFile) -> Option<Vec<Roster>> {
        let columns = &self.generation.rows.as_ref()?.columns;
        Some(match self.generation.id_column {
            Some(_) => vec![file.roster_of_id_values(columns, self.secret())?],
            None => vec![
                file.roster_of_values(columns, &RecordSet::default(), self.secret())?,
                file.roster(self.secret()).ok()?,
            ],
        })
    }

    /// Whether a snapshot is a narrow table in the compared columns; `None` if it lacks one or cannot be read.
    pub(super) fn is_narrow(&self, file: &DatasetFile) -> Option<bool> {
        let mut sketcher = NarrowSketcher::new(self.secret());
        let columns = &self.generation.rows.as_ref()?.columns;
        file.visit_values(columns, |values| sketcher.insert(values))?;
        // No generation has the number 0, so this draw is not that of a threshold for changes.
        Some(file.summary().kind == DataKind::Table && sketcher.is_narrow(self.draw(0)))
    }

    fn select_by_id(&self, file: &DatasetFile, column: &str) -> Result<Selection, Failure> {
        let number = self.generation.number();
        let mut selection = Selection::default();
        let mut known = 0;
        if number == 1 {
            selection.keep = self.unseen(&file.roster(self.secret())?, &[])?;
        } else {
            let ids = file
                .roster_by(column, self.secret())
                .ok_or_else(|| unreadable_ids(column))?;
            selection.keep = self.unseen(&ids, &[self.since(1)])?;
            if let Some(rows) = &self.generation.rows {
                known = self.count(&ids, self.since(rows.since))?;
            }
            selection.rosters.push(ids);
        }
        let has_new_id = !selection.keep.is_empty();
        if let Some(rows) = &self.generation.rows {
            let exact = file.roster_of_id_values(&rows.columns, self.secret());
            let exact = exact.ok_or_else(|| self.incomparable())?;
            let unchanged = self.count(&exact, self.since(1))?;
            selection.warning = self.generation.check_ids(known, unchanged, self.draw(number))?;
            let mut elsewhere = Vec::new();
            self.scan(&exact, &apart(rows), |one, is_seen| {
                elsewhere.extend(one.records.into_iter().filter(|_| is_seen));
            })?;
            let elsewhere = RecordSet::of_persons([elsewhere]);
            selection.keep.retain(|record| !elsewhere.has(record));
            selection.rosters.push(exact);
        }
        if !has_new_id {
            return Err(Failure::invalid(format!(
                "the file has no id that is new to dataset '{}'. If every export is numbered anew, its numbers are not ids; register \
                 it under another name",
                self.generation.dataset
            )));
        }
        Ok(selection)
    }

    /// Unchanged rows are found first. Of two rows that differ only in their label, the old one could otherwise be kept again.
    fn select_by_values(&self, file: &DatasetFile, rows: &ComparedRows) -> Result<Selection, Failure> {
        let number = self.generation.number();
        let mut earlier = apart(rows);
        earlier.push(self.since(1));
        let exact = file.roster(self.secret())?;
        let new = RecordSet::of_persons([self.unseen(&exact, &earlier)?]);
        let copies = file.roster_of_values(&rows.columns, &new, self.secret());
        let copies = copies.ok_or_else(|| self.incomparable())?;
        let mut keep = Vec::new();
        let mut first_copies = Vec::new();
        self.scan(&copies, &earlier, |one, is_seen| {
            for record in one.records.iter().filter(|record| !is_seen && new.has(record)) {
                keep.push(*record);
                first_copies.extend((one.copy == 0).then_some(*record));
            }
        })?;
        let recurring = self.count(&copies, self.since(number.saturating_sub(1).max(1)))?;
        Ok(Selection {
            keep,
            first_copies: Some(RecordSet::of_persons([first_copies])),
            rosters: vec![exact, copies],
            is_partial: rows.is_partial(recurring, self.draw(number)),
            warning: None,
        })
    }

    /// The dataset's earlier generations from this one on.
    fn since(&self, first: u32) -> Generations<'_> {
        Generations {
            first_source: self.generation.first_source(),
            numbers: first..self.generation.number(),
        }
    }

    /// The records whose entries none of these generations had.
    fn unseen(&self, roster: &Roster, among: &[Generations<'_>]) -> Result<Vec<RecordKey>, Failure> {
        let mut records = Vec::new();
        self.scan(roster, among, |one, is_seen| {
            records.extend(one.records.into_iter().filter(|_| !is_seen));
        })?;
        Ok(records)
    }

    /// How many entries these generations had.
    fn count(&self, roster: &Roster, among: Generations<'_>) -> Result<u64, Failure> {
        let mut count = 0;
        self.scan(roster, &[among], |_, is_seen| count += u64::from(is_seen))?;
        Ok(count)
    }

    /// Passes each entry to `visit`, with whether any of these generations had it.
    fn scan(
        &self,
        roster: &Roster,
        among: &[Generations<'_>],
        mut visit: impl FnMut(Person, bool),
    ) -> Result<(), Failure> {
        in_chunks(roster, |chunk| {
            let ids = Vec::from_iter(chunk.iter().map(|one| one.id));
            let mut seen = vec![false; ids.len()];
            for own in among.iter().filter(|own| !own.numbers.is_empty()) {
                let had = generations::had(&self.node.store, own.first_source, &ids, &own.numbers);
                for (is_seen, had) in seen.iter_mut().zip(had.map_err(storage)?) {
                    *is_seen |= had;
                }
            }
            for (one, is_seen) in chunk.into_iter().zip(seen) {
                visit(one, is_seen);
            }
            Ok(())
        })?;
        Ok(())
    }

    /// A secret number for a threshold. It does not depend on the version, so a retry gets the same verdict.
    fn draw(&self, number: u32) -> u32 {
        let key = blake3::derive_key("fieldmark generation v1 threshold", self.secret());
        let subject = format!("{number} {}", self.generation.first_source());
        let hash = blake3::keyed_hash(&key, subject.as_bytes());
        u32::from_le_bytes(hash.as_bytes().first_chunk().copied().unwrap_or_default())
    }

    fn secret(&self) -> &[u8; 32] {
        &self.node.home.dataset_secret
    }

    fn incomparable(&self) -> Failure {
        Failure::invalid(format!(
            "cannot compare the rows with the earlier ones of dataset '{}'; keep its columns, and free up disk space",
            self.generation.dataset
        ))
    }
}

/// All generations of the other datasets whose rows are left out.
fn apart(rows: &ComparedRows) -> Vec<Generations<'_>> {
    let sources = rows.apart.iter().filter(|_| rows.is_narrow != Some(true));
    Vec::from_iter(sources.map(|first_source| Generations {
        first_source,
        numbers: 1..u32::MAX,
    }))
}

fn unreadable_ids(column: &str) -> Failure {
    Failure::invalid(format!(
        "cannot read the ids in column '{column}'; save them as strings or integers"
    ))
}
