//! What a reader of any format gives: rows, and what it learnt on the way.

use std::collections::BTreeMap;

use crate::columns::Columns;
use crate::error::{DataError, Location};
use crate::row::Row;
use crate::survey::Survey;
use crate::table::Table;

/// The rows of a dataset, one after the other.
pub(crate) trait Rows {
    /// The next row; `None` at the end. After an error that [`DataError::is_of_row`] more rows may follow.
    fn next_row(&mut self) -> Option<Result<Row, DataError>>;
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
    /// What was done without being asked, told after the last row.
    fn notes(&self) -> Vec<String>;
    /// What should be looked at, told after the last row.
    fn warnings(&self) -> Vec<String> {
        self.columns().warnings.clone()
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
    missing: Vec<u64>,
    /// Rows of the right width so far.
    count: u64,
    /// Is given every row.
    pub(crate) survey: Option<Survey>,
    /// Rows that are no records, by what they are: how many, and the first.
    aside: BTreeMap<&'static str, (u64, Location)>,
}

impl TableRows {
    pub(crate) fn new(table: Box<dyn Table>, columns: Columns) -> Self {
        Self {
            table,
            missing: vec![0; columns.names.len()],
            columns,
            count: 0,
            survey: None,
            aside: BTreeMap::new(),
        }
    }
}

impl Rows for TableRows {
    fn next_row(&mut self) -> Option<Result<Row, DataError>> {
        loop {
            let location = match self.table.advance() {
                Some(Ok(location)) => location,
                Some(Err(error)) => {
                    self.survey.take_if(|_| !error.is_of_row());
                    return Some(Err(error));
                }
                None => {
                    self.survey
                        .iter_mut()
                        .for_each(|survey| survey.is_finished = true);
                    return None;
                }
            };
            let (table, number) = (&*self.table, self.count);
            self.count += 1;
            if let Some(what) = self.columns.aside(table, number == 0) {
                self.aside.entry(what).or_insert((0, location)).0 += 1;
                if let Some(survey) = &mut self.survey {
                    survey.take(number, table, location, &[]);
                }
                continue;
            }
            let row = self.columns.row(location, table, &mut self.missing);
            if let Some(survey) = &mut self.survey {
                let parsed = if row.is_ok() {
                    self.columns.parsed_with_point()
                } else {
                    &[]
                };
                survey.take(number, table, location, parsed);
            }
            return Some(row.map_err(|error| table.blamed(error)));
        }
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
        notes.extend(self.columns.notes.iter().cloned());
        notes
    }
}
