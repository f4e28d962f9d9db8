//! A prediction log in a table, read in batches of bounded size.

use std::path::Path;

use fieldmark_node_data::{ReadOptions, TableFile, TableStream, alike};
use fieldmark_protocol::machine::Read;
use fieldmark_results::traffic::{LISTED_MAX, ServedModel};
use fieldmark_spool::Content;
use serde::Serialize;

use super::{Fields, Known, Layout, ModelOptions, Upload};
use crate::home::Home;
use crate::support::invalid;

/// The most rows of a batch.
const BATCH_ROWS: usize = 16_384;
/// The size from which a batch takes no further row.
const BATCH_BYTES: usize = 8 << 20;

/// A table, and what its columns hold.
#[derive(Debug)]
pub struct Source<'a> {
    pub path: &'a Path,
    pub reading: ReadOptions,
    pub columns: Fields<String>,
    /// Whether the inputs are the columns that the model takes by name, or else all that have no other role.
    pub has_all_inputs: bool,
}

/// What has been read so far.
#[derive(Debug, Default, Serialize)]
pub struct Progress {
    pub rows: u64,
    /// The number of rows that cannot be used.
    pub rejected: u64,
    /// Where the first [`LISTED_MAX`] of them are, and what is wrong with them.
    pub errors: Vec<String>,
}

/// Reads a log.
#[derive(Debug)]
pub struct LogReader {
    table: TableStream,
    columns: Fields<usize>,
    upload: Upload,
    layout: Layout,
    is_finished: bool,
    pub progress: Progress,
}

impl LogReader {
    /// Opens a table and finds its model. A node that has never run has no `store`.
    ///
    /// # Errors
    /// The table cannot be read, lacks a column, or does not fit the model.
    pub fn open(
        home: &Home,
        store: Option<&dyn Read>,
        source: Source<'_>,
        options: ModelOptions,
    ) -> anyhow::Result<Self> {
        let (known, mut names) = (Known::find(home, store, &options.name)?, source.columns);
        let reading = ReadOptions {
            id: Some(names.id.clone()),
            text: Some(names.time.clone()),
            mapping: options.mapping.clone(),
            ..source.reading
        };
        let table = TableFile::new(source.path, &reading).stream()?;
        if source.has_all_inputs {
            names.inputs = all_inputs(&table, &names, &known);
        }
        let mut missing = Vec::new();
        let columns = names.map(|name| {
            table
                .column(name)
                .map_err(|error| missing.push(error))
                .unwrap_or_default()
        });
        if let Some(error) = missing.into_iter().next() {
            return Err(error.into());
        }
        let upload = Upload::new(home, options, known);
        Ok(Self {
            layout: upload.layout(names).map_err(invalid)?,
            table,
            columns,
            upload,
            is_finished: false,
            progress: Progress::default(),
        })
    }

    /// The model under which the rows are stored.
    #[must_use]
    pub fn model(&self) -> &ServedModel {
        &self.layout.outputs.model
    }

    /// How predictions are read.
    #[must_use]
    pub fn describe(&self) -> String {
        self.layout.outputs.describe()
    }

    /// The columns that are stored as inputs.
    #[must_use]
    pub fn inputs(&self) -> &[String] {
        &self.layout.names.inputs
    }

    /// What the reader of the table did without being asked.
    #[must_use]
    pub fn notes(&self) -> Vec<String> {
        self.table.notes()
    }

    /// The next valid rows; `None` at the end.
    ///
    /// # Errors
    /// The file is damaged, or most rows of the first batch are invalid. That suggests a wrong option, and a stored prediction cannot
    /// be replaced.
    pub fn next_batch(&mut self) -> anyhow::Result<Option<Content>> {
        let (mut content, mut bytes, is_first) =
            (self.upload.content(&self.layout), 0, self.progress.rows == 0);
        while !self.is_finished && content.recorded.samples.len() < BATCH_ROWS && bytes < BATCH_BYTES {
            let added = match self.table.advance() {
                None => {
                    self.is_finished = true;
                    break;
                }
                Some(Ok(at)) => self
                    .add(&mut content)
                    .map_err(|why| format!("{}: {why}", self.table.describe(at))),
                Some(Err(error)) if error.is_of_row() => Err(error.to_string()),
                Some(Err(error)) => return Err(error.into()),
            };
            let Progress {
                rows,
                rejected,
                errors,
            } = &mut self.progress;
            *rows += 1;
            *rejected += u64::from(added.is_err());
            match added {
                Ok(more) => bytes += more,
                Err(why) if errors.len() < LISTED_MAX => errors.push(why),
                Err(_) if is_first && *rejected > BATCH_ROWS as u64 => break,
                Err(_) => {}
            }
        }
        let Progress {
            rows,
            rejected,
            errors,
        } = &self.progress;
        if let Some(first) = errors.first().filter(|_| is_first && rejected * 2 > *rows) {
            return Err(invalid(format!(
                "{first}. Nothing was logged, because {rejected} of the first {rows} rows are invalid"
            ))
            .into());
        }
        Ok(Some(content).filter(|content| !content.recorded.samples.is_empty()))
    }

    fn add(&self, content: &mut Content) -> Result<usize, String> {
        if self.table.is_rounded(self.columns.id) {
            return Err("the id has lost digits as a floating-point number; write ids as strings".to_owned());
        }
        self.upload.add(
            &self.layout,
            &self.columns.map(|at| self.table.text(*at)),
            content,
        )
    }
}

fn all_inputs(table: &TableStream, names: &Fields<String>, known: &Known) -> Vec<String> {
    let taken = Vec::from_iter(
        known
            .signature
            .iter()
            .flat_map(|signature| signature.table_columns()),
    );
    let mut roles = Vec::new();
    names.map(|name| roles.push(name.clone()));
    let is_input = |name: &&String| match taken.as_slice() {
        [] => {
            !name.is_empty()
                && !name.starts_with("__index_level_")
                && !roles.iter().any(|role| alike(role, name))
        }
        taken => taken.iter().any(|column| alike(&column.name, name)),
    };
    table.names().iter().filter(is_input).cloned().collect()
}
