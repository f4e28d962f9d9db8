//! A prediction log in a table, read in batches of bounded size.

use std::path::Path;

use fieldmark_node_data::{
    PathEnd, PathOptions, ReadOptions, RowKind, Skipped, TableFile, TableStream, alike, looks_like_weights,
};
use fieldmark_protocol::machine::Read;
use fieldmark_results::traffic::{LISTED_MAX, ServedModel};
use fieldmark_spool::Content;
use serde::Serialize;

use super::consistency::Consistency;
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
    /// The entries of the log that have no prediction. They are not among the rows.
    pub skipped: Skipped,
}

/// Reads a log.
#[derive(Debug)]
pub struct LogReader {
    table: TableStream,
    columns: Fields<usize>,
    upload: Upload,
    layout: Layout,
    is_finished: bool,
    consistency: Consistency,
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
        let mut stated = Vec::new();
        names.map(|name| stated.push(name.clone()));
        let reading = ReadOptions {
            paths: PathOptions::new(RowKind::Predictions, stated),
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
        let names = names_of_paths(&table, &columns, names);
        check_unnamed(&table, &columns, &options, &known).map_err(invalid)?;
        let upload = Upload::new(home, options, known);
        let mut layout = upload.layout(names, Some(source.path)).map_err(invalid)?;
        if let Some(images) = &mut layout.images {
            images.ids = store.and_then(|_| super::RequestIds::open(home));
        }
        Ok(Self {
            layout,
            table,
            columns,
            upload,
            is_finished: false,
            consistency: Consistency::default(),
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

    /// Whether the inputs are paths of image files.
    #[must_use]
    pub const fn has_images(&self) -> bool {
        self.layout.images.is_some()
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

    /// What may make results on the rows read so far misleading.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let Layout { names, outputs, .. } = &self.layout;
        let mut roles = Vec::new();
        names.map(|name| roles.push(name.clone()));
        let taken = self.upload.known.signature.iter();
        roles.extend(taken.flat_map(|signature| signature.columns()));
        let is_weight =
            |name: &&String| looks_like_weights(name) && !roles.iter().any(|role| alike(role, name));
        let weights = self.table.names().iter().filter(is_weight).map(|name| {
            format!(
                "the column '{name:.40}' looks like sample weights, but results on a log are unweighted; if rows were sampled at \
                 different rates, such as by class, they do not describe all traffic"
            )
        });
        let classes = outputs.model.labels.len();
        let unused = (outputs.has_confidence && classes > 2).then(|| {
            format!(
                "--confidence is not stored: with {classes} classes, it does not determine the other probabilities. The log gives \
                 accuracy, precision, recall and F1; for AUROC and log-loss, log a column for each class with --probabilities"
            )
        });
        let contradiction = self.consistency.contradiction(outputs).map(|found| found.message);
        let feed = self.layout.feed.iter();
        let unknown = feed.flat_map(|feed| feed.unknown_categories(&outputs.model.name));
        weights
            .chain(unused)
            .chain(contradiction)
            .chain(unknown)
            .collect()
    }

    /// The next valid rows; `None` at the end.
    ///
    /// # Errors
    /// The file is damaged, or most rows of the first batch are invalid, or its probabilities contradict its predicted classes.
    /// That suggests a wrong option, and a stored prediction cannot be replaced.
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
                ..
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
        self.progress.skipped = self.table.skipped();
        let Progress {
            rows,
            rejected,
            errors,
            ..
        } = &self.progress;
        if let Some(first) = errors.first().filter(|_| is_first && rejected * 2 > *rows) {
            return Err(invalid(format!(
                "{first}. Nothing was logged, because {rejected} of the first {rows} rows are invalid"
            ))
            .into());
        }
        let outputs = &self.layout.outputs;
        self.consistency.add(outputs, &content.recorded.responses);
        // Later batches only add to the warnings, so that a log is never cut short by what its other rows hold.
        let contradiction = is_first
            .then(|| self.consistency.contradiction(outputs))
            .flatten();
        if let Some(found) = contradiction.filter(|found| found.is_clear) {
            return Err(invalid(format!("{}. Nothing was logged", found.message)).into());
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
            self.table.batch_row(),
            content,
        )
    }
}

/// Names each path after its last key, so that `response.p_fraud` means what a column `p_fraud` does. Paths that end with the same
/// key keep their names.
fn names_of_paths(table: &TableStream, columns: &Fields<usize>, mut names: Fields<String>) -> Fields<String> {
    let rename = |names: &mut [String], columns: &[usize]| {
        let key = |(name, at): (&String, &usize)| match table.path_end(*at) {
            Some(PathEnd::Name(key)) => key.to_owned(),
            _ => name.clone(),
        };
        let keys = Vec::from_iter(names.iter().zip(columns).map(key));
        for (name, key) in names.iter_mut().zip(&keys) {
            if name != key && keys.iter().filter(|other| *other == key).count() == 1 {
                name.clone_from(key);
            }
        }
    };
    rename(names.prediction.as_mut_slice(), columns.prediction.as_slice());
    rename(names.label.as_mut_slice(), columns.label.as_slice());
    rename(&mut names.probabilities, &columns.probabilities);
    rename(&mut names.inputs, &columns.inputs);
    names
}

/// Refuses probabilities whose classes would have to be guessed from a path such as `outputs[0].data` or `scores[0]`.
fn check_unnamed(
    table: &TableStream,
    columns: &Fields<usize>,
    options: &ModelOptions,
    known: &Known,
) -> Result<(), String> {
    let classes = known
        .model
        .as_ref()
        .map_or(options.classes.len(), |model| model.labels.len());
    let has_positive = options.positive.is_some();
    let (scores, is_single) = match columns.probabilities.as_slice() {
        [] if options.threshold.is_some() => (columns.prediction.as_slice(), true),
        scores => (scores, scores.len() == 1),
    };
    let is_open = |at: &&usize| match table.path_end(**at) {
        Some(PathEnd::Index) if is_single => !has_positive && classes <= 2,
        Some(PathEnd::Index | PathEnd::Container) => classes == 0 && !(is_single && has_positive),
        Some(PathEnd::Name(_)) | None => false,
    };
    match scores.iter().find(is_open).and_then(|at| table.names().get(*at)) {
        Some(path) => Err(format!(
            "the path '{path}' does not name a class; for a single probability, state its class with --positive, and for \
             several, state their order with --classes A,B"
        )),
        None => Ok(()),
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
