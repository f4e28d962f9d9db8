//! What the entries of all rows tell, record by record: records, their slices, contradictions and copies.

use std::collections::BTreeSet;
use std::io;

use super::entry::{CONTENT, ENTRY, Entry};
use super::{ERRORS_MAX, SLICES_MAX};
use crate::limits::{GROUPS_MAX, LABELS_MAX};
use crate::sort::Sorted;

/// Two rows of a record that do not go together.
#[derive(Debug)]
pub(super) struct Problem {
    pub(super) location: u64,
    pub(super) first: u64,
    pub(super) row: u64,
    pub(super) first_row: u64,
    /// The slice that is there twice; `None`: they differ in what they should share.
    pub(super) slice: Option<u16>,
}

/// What the entries tell; those of a record follow one another.
#[derive(Debug, Default)]
pub(super) struct Grouped {
    pub(super) records: u64,
    pub(super) slices: Vec<u64>,
    pub(super) labels: Vec<u64>,
    pub(super) groups: Vec<u64>,
    pub(super) rules: Vec<u64>,
    pub(super) problems: Vec<Problem>,
    pub(super) problem_count: u64,
    /// The first row of each slice of the current record.
    record: Vec<Entry>,
    /// The conditions that hold for any of its rows.
    held: u64,
}

impl Grouped {
    pub(super) fn new() -> Self {
        Self {
            rules: vec![0; 64],
            slices: vec![0; SLICES_MAX],
            labels: vec![0; LABELS_MAX],
            groups: vec![0; GROUPS_MAX],
            ..Self::default()
        }
    }

    pub(super) fn of(sorted: &Sorted<ENTRY>) -> io::Result<Self> {
        let mut grouped = Self::new();
        for entry in sorted.iter()? {
            grouped.take(Entry::decode(&entry?));
        }
        grouped.close();
        Ok(grouped)
    }

    pub(super) fn take(&mut self, entry: Entry) {
        let Some(first) = self.record.first().filter(|first| first.id == entry.id) else {
            self.close();
            self.record.push(entry);
            self.held = entry.rules;
            return;
        };
        self.held |= entry.rules;
        let before = self.record.iter().find(|before| before.slice == entry.slice);
        let is_twice = before.is_some();
        if is_twice || first.shared != entry.shared {
            let first = *before.unwrap_or(first);
            self.problem(&entry, &first, is_twice);
        }
        if !is_twice {
            self.record.push(entry);
        }
    }

    fn problem(&mut self, entry: &Entry, first: &Entry, twice: bool) {
        self.problem_count += 1;
        if self.problems.len() < ERRORS_MAX {
            self.problems.push(Problem {
                location: entry.location,
                first: first.location,
                row: entry.row,
                first_row: first.row,
                slice: twice.then_some(entry.slice),
            });
        }
    }

    /// Ends the current record.
    pub(super) fn close(&mut self) {
        let Some(first) = self.record.first().copied() else {
            return;
        };
        self.records += 1;
        let count =
            |counts: &mut [u64], at: usize| counts.get_mut(at).into_iter().for_each(|count| *count += 1);
        count(&mut self.labels, first.label.into());
        count(&mut self.groups, first.group.into());
        for entry in self.record.drain(..) {
            count(&mut self.slices, entry.slice.into());
        }
        while self.held != 0 {
            count(&mut self.rules, self.held.trailing_zeros() as usize);
            self.held &= self.held - 1;
        }
    }
}

/// Records whose view in a slice is the same as an earlier record's, with the same label.
pub(super) fn identical(sorted: &Sorted<CONTENT>) -> io::Result<u64> {
    let mut copies = BTreeSet::new();
    let (mut count, mut before) = (0, None::<[u8; CONTENT]>);
    for entry in sorted.iter()? {
        let entry = entry?;
        let same = before.is_some_and(|b| b.first_chunk::<18>() == entry.first_chunk::<18>() && b != entry);
        let id: Option<[u8; 16]> = entry.last_chunk().copied();
        // A record counts once however many of its views are copies; beyond the limit, once a view.
        if same && (copies.len() >= LABELS_MAX || copies.insert(id)) {
            count += 1;
        }
        before = Some(entry);
    }
    Ok(count)
}
