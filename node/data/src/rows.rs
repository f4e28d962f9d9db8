//! What a reader of any format gives: rows, and what it learnt on the way.

use std::collections::{BTreeMap, BTreeSet};

use crate::batch::Batch;
use crate::columns::Columns;
use crate::contract::Dropped;
use crate::contract::notation::Notation;
use crate::error::{DataError, Location, shortened};
use crate::persons::RecordSet;
use crate::roles::NO_LABEL;
use crate::row::{Buffers, Row};
use crate::source::Source;
use crate::survey::Survey;
use crate::table::Table;

/// Most spellings of a missing label that a note lists.
const MARKERS_MAX: usize = 5;

/// The rows of a dataset, one after the other.
pub(crate) trait Rows {
    /// The next row; `None` at the end. After an error that [`DataError::is_of_row`] more rows may follow.
    fn next_row(&mut self) -> Option<Result<Row, DataError>>;
    /// Offers memory for the next row.
    fn recycle(&mut self, _buffers: Buffers) {}
    /// Replaces the id, target, group and only view of a record by those of the next row; false at the end. This saves moving the
    /// row and the record through several calls.
    fn overwrite(&mut self, used: &mut Source) -> Result<bool, DataError> {
        self.recycle(Buffers::take(used));
        let Some(row) = self.next_row().transpose()? else {
            return Ok(false);
        };
        used.record_id = row.record_id;
        used.target = row.target;
        used.group = row.group;
        if let Some((_, view)) = used.views.iter_mut().next() {
            *view = row.view;
        }
        Ok(true)
    }
    /// The next batch, for a caller that has taken no row; `None` at the end, and always unless the rows are stored that way.
    fn next_batch(&mut self) -> Result<Option<Batch>, DataError> {
        Ok(None)
    }
    /// The views of all other records need not be decoded.
    fn restrict(&mut self, _records: &RecordSet) {}
    /// Makes it return the valid unlabelled rows instead, with meaningless targets. False if it cannot.
    fn select_unlabelled(&mut self) -> bool {
        false
    }
    /// See [`Table::read_ahead`].
    fn read_ahead(&mut self) {}
    /// The number of rows that were left out because they have no label, and a note on them, after the last row.
    fn unlabelled(&self) -> Option<(u64, String)> {
        None
    }
    /// A sentence for each cause of rows that were dropped under a data contract, after the last row.
    fn dropped(&self) -> Vec<String> {
        Vec::new()
    }

    /// The table that the last row came from, at that row.
    fn table(&self) -> Option<&dyn Table> {
        None
    }

    /// What the columns mean.
    fn columns(&self) -> &Columns;
    /// Missing cells by column, so far.
    fn missing(&self) -> &[u64];
    /// BLAKE3 of the content in hex; asked for after the last row.
    fn version(&mut self) -> Result<String, DataError>;
    /// Width, height and channels of the pictures, if those read so far have one shape.
    fn image(&self) -> Option<[usize; 3]> {
        None
    }
    /// The encoded image with the most pixels so far.
    fn largest_image(&self) -> Option<crate::LargestImage> {
        None
    }
    /// What was done without being asked, told after the last row.
    fn notes(&self) -> Vec<String>;
    /// What should be looked at, told after the last row.
    fn warnings(&self) -> Vec<String> {
        [self.dropped(), self.columns().warnings.clone()].concat()
    }
    /// The survey that went on while the rows were read, if it has seen all of them.
    fn survey(&mut self) -> Option<Survey> {
        None
    }
}

/// The rows of a table.
pub(crate) struct TableRows {
    pub(crate) table: Box<dyn Table>,
    pub(crate) columns: Columns,
    pub(crate) missing: Vec<u64>,
    /// Rows of the right width so far.
    count: u64,
    /// Is given every row.
    pub(crate) survey: Option<Survey>,
    /// Rows that are no records, by what they are: how many, and the first.
    aside: BTreeMap<&'static str, (u64, Location)>,
    unlabelled: Option<Unlabelled>,
    /// See [`Rows::select_unlabelled`].
    returns_unlabelled: bool,
    /// Rows returned so far.
    labelled: u64,
    dropped: Dropped,
    notation: Option<Notation>,
    buffers: Buffers,
}

/// The rows without a label.
struct Unlabelled {
    count: u64,
    /// The first one, with its label cell.
    first: (Location, String),
    /// The markers that they have instead, such as `NA`, quoted.
    markers: BTreeSet<String>,
}

impl TableRows {
    pub(crate) fn new(table: Box<dyn Table>, columns: Columns) -> Self {
        Self {
            notation: Notation::new(&columns),
            table,
            missing: vec![0; columns.names.len()],
            columns,
            count: 0,
            survey: None,
            aside: BTreeMap::new(),
            unlabelled: None,
            returns_unlabelled: false,
            labelled: 0,
            dropped: Dropped::default(),
            buffers: Buffers::default(),
        }
    }

    /// Counts an invalid row if it is dropped, as it is under a data contract.
    fn drops(&mut self, error: &DataError) -> bool {
        let is_dropped = self.columns.options.contract.is_some() && error.is_of_row();
        if is_dropped {
            self.dropped.add(error);
        }
        is_dropped
    }

    /// After the last row, and only once: why the file cannot be read under its data contract.
    fn refusal(&mut self) -> Option<DataError> {
        if let Some(error) = self.dropped.refusal(&self.columns.path, self.labelled) {
            self.dropped = Dropped::default();
            return Some(error);
        }
        self.notation.take()?.refusal(&*self.table, &self.columns)
    }

    /// Counts the current row if it is not a labelled record, and returns whether it is left out.
    fn skips(&mut self, location: Location, is_first: bool) -> bool {
        if let Some(what) = self.columns.aside(&*self.table, is_first) {
            self.aside.entry(what).or_insert((0, location)).0 += 1;
            return true;
        }
        if !self.columns.is_unlabelled(&*self.table) {
            return false;
        }
        let marker = self.table.cell(self.columns.roles.label).text();
        let unlabelled = self.unlabelled.get_or_insert_with(|| Unlabelled {
            count: 0,
            first: (location, marker.clone()),
            markers: BTreeSet::new(),
        });
        unlabelled.count += 1;
        if !marker.is_empty() && unlabelled.markers.len() < MARKERS_MAX {
            unlabelled.markers.insert(format!("'{}'", shortened(&marker)));
        }
        true
    }

    fn next_unlabelled(&mut self) -> Option<Result<Row, DataError>> {
        loop {
            let location = match self.table.advance()? {
                Ok(location) => location,
                Err(error) if error.is_of_row() => continue,
                Err(error) => return Some(Err(error)),
            };
            let (table, is_first) = (&*self.table, self.count == 0);
            self.count += 1;
            if self.columns.aside(table, is_first).is_none() && self.columns.is_unlabelled(table) {
                let label = std::mem::replace(&mut self.columns.roles.label, NO_LABEL);
                let row = (self.columns).row(location, table, &mut self.missing, Buffers::default());
                self.columns.roles.label = label;
                // Nothing has checked these rows, and they must not stop a run that does not score them.
                if row.is_ok() {
                    return Some(row);
                }
            }
        }
    }
}

impl Rows for TableRows {
    fn select_unlabelled(&mut self) -> bool {
        self.returns_unlabelled = true;
        true
    }

    fn next_row(&mut self) -> Option<Result<Row, DataError>> {
        if self.returns_unlabelled {
            return self.next_unlabelled();
        }
        loop {
            let location = match self.table.advance() {
                Some(Ok(location)) => location,
                Some(Err(error)) if self.drops(&error) => continue,
                Some(Err(error)) => {
                    self.survey.take_if(|_| !error.is_of_row());
                    return Some(Err(error));
                }
                None => {
                    self.survey
                        .iter_mut()
                        .for_each(|survey| survey.is_finished = true);
                    if let Some(error) = self.refusal() {
                        return Some(Err(error));
                    }
                    let (location, found) = self.unlabelled.take_if(|_| self.labelled == 0)?.first;
                    return Some(Err(self.columns.unlabelled_error(location, &found)));
                }
            };
            let is_skipped = self.skips(location, self.count == 0);
            let (table, number) = (&*self.table, self.count);
            self.count += 1;
            if is_skipped {
                if let Some(survey) = &mut self.survey {
                    survey.take(number, table, location, None);
                }
                continue;
            }
            self.labelled += 1;
            let row = self.columns.row(
                location,
                table,
                &mut self.missing,
                std::mem::take(&mut self.buffers),
            );
            if let Some(survey) = &mut self.survey {
                let numbers = row
                    .as_ref()
                    .ok()
                    .map(|row| row.view.numbers().unwrap_or_default());
                let parsed = numbers.map(|numbers| (self.columns.parsed_with_point(), numbers));
                survey.take(number, table, location, parsed);
            }
            if let Some(notation) = self.notation.as_mut().filter(|_| row.is_ok()) {
                notation.add(table, location);
            }
            match row.map_err(|error| table.blamed(error)) {
                Err(error) if self.drops(&error) => self.labelled -= 1,
                row => return Some(row),
            }
        }
    }

    fn recycle(&mut self, buffers: Buffers) {
        self.buffers = buffers;
    }

    fn dropped(&self) -> Vec<String> {
        self.dropped.describe(self.labelled)
    }

    fn table(&self) -> Option<&dyn Table> {
        Some(&*self.table)
    }

    fn read_ahead(&mut self) {
        self.table.read_ahead();
    }

    fn unlabelled(&self) -> Option<(u64, String)> {
        let Unlabelled {
            count,
            first,
            markers,
        } = self.unlabelled.as_ref()?;
        let mut note = format!(
            "left out {count} of {} rows because they have no label (first: {})",
            count + self.labelled,
            first.0
        );
        if !markers.is_empty() && self.columns.roles.spells_gaps {
            let markers = Vec::from_iter(markers.iter().cloned()).join(" or ");
            note.push_str(&format!(
                "; if {markers} is a class, list all classes with --labels"
            ));
        }
        Some((*count, note))
    }

    fn survey(&mut self) -> Option<Survey> {
        self.survey.take_if(|survey| survey.is_finished)
    }

    fn columns(&self) -> &Columns {
        &self.columns
    }

    fn missing(&self) -> &[u64] {
        &self.missing
    }

    fn version(&mut self) -> Result<String, DataError> {
        self.table.version()
    }

    fn notes(&self) -> Vec<String> {
        let mut notes = self.table.skipped();
        notes.extend(self.aside.iter().map(|(what, (count, location))| match count {
            1 => format!("{location} {what} and was skipped"),
            _ => format!("{location} {what} and was skipped, along with {} more", count - 1),
        }));
        notes.extend(self.unlabelled().map(|(_, note)| note));
        notes.extend(self.columns.notes.iter().cloned());
        notes
    }
}
