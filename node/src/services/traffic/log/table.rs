//! A prediction log in a table, read in batches of bounded size.

use std::path::Path;

use fieldmark_node_core::served::sources;
use fieldmark_node_data::{
    PathEnd, PathOptions, ReadOptions, RowKind, Skipped, TableFile, TableStream, alike,
};
use fieldmark_pipeline::binding::{Identifiers, bind_log_columns};
use fieldmark_protocol::machine::Read;
use fieldmark_results::traffic::{LISTED_MAX, LogSource, ServedModel};
use fieldmark_results::{Refusal, Sample, advised};
use fieldmark_spool::Content;
use serde::Serialize;

use super::consistency::Consistency;
use super::scores::NAME_LISTS;
use super::survey::{self, MODEL_KEYS, Surveyed};
use super::{Fields, Known, Layout, ModelOptions, Upload, outputs, persons};
use crate::home::Home;
use crate::services::traffic::check_codes;
use crate::support::invalid;

/// The most rows of a batch.
const BATCH_ROWS: usize = 16_384;
/// The size from which a batch takes no further row.
const BATCH_BYTES: usize = 8 << 20;

/// A table, and what its columns hold.
#[derive(Debug)]
pub struct Source<'a> {
    pub path: &'a Path,
    /// Its format, and the statements that it has no persons or weights.
    pub reading: ReadOptions,
    pub columns: Fields<String>,
    /// Whether the inputs are the columns that the model takes by name, or else all that have no other role.
    pub has_all_inputs: bool,
    /// The value that each of these columns must have in a row that is logged.
    pub filter: Vec<(String, String)>,
    /// Whether all rows are of one model, whatever their columns say.
    pub is_one_model: bool,
}

impl Source<'_> {
    /// Takes the persons from a column that is named so, unless the options or an earlier consent decide. Returns a note on that.
    fn find_person(
        &mut self,
        table: &TableStream,
        store: Option<&dyn Read>,
        options: &ModelOptions,
        known: &Known,
    ) -> anyhow::Result<Option<String>> {
        if self.columns.person.is_some() || self.reading.no_person {
            return Ok(None);
        }
        let taken = Vec::from_iter(known.signature.iter().flat_map(|signature| signature.columns()));
        let is_input =
            |name: &str| self.has_all_inputs && taken.is_empty() || taken.iter().any(|own| alike(own, name));
        let found = persons::column(table.names(), &self.columns, is_input);
        let series = store
            .map(|store| persons::series_by_request(store, &options.name, known))
            .transpose()?;
        if let Some(series) = series.flatten() {
            return Ok(found.ok().flatten().map(|column| {
                let option = advised("--person", column);
                format!("the series '{series}' was joined by request and keeps that unit; to name persons, log with {option}")
            }));
        }
        self.columns.person = found.map_err(|refusal| refusal.of(self.path.display()))?;
        let note = |column| {
            format!("column '{column}' identifies the persons; if it does not, log with --person none")
        };
        Ok(self.columns.person.as_ref().map(note))
    }

    fn read_options(&self, options: &ModelOptions) -> ReadOptions {
        let names = &self.columns;
        let mut paths = PathOptions::new(RowKind::Predictions, names.names());
        paths
            .columns
            .extend(self.filter.iter().map(|(name, _)| name.clone()));
        paths.optional = name_lists(names);
        // A model is named in any column, or on the way to its prediction.
        let output = names
            .probabilities
            .first()
            .or(names.prediction.as_ref())
            .map_or("", String::as_str);
        for parent in output
            .match_indices('.')
            .filter_map(|(at, _)| output.get(..at))
            .chain([""])
        {
            paths.probed.extend(
                MODEL_KEYS
                    .iter()
                    .chain(&["sample_weight"])
                    .map(|key| format!("{parent}.{key}")),
            );
        }
        ReadOptions {
            paths,
            id: Some(names.id.clone()),
            text: Some(names.time.clone()),
            mapping: options.mapping.clone(),
            ..self.reading.clone()
        }
    }
}

impl Fields<String> {
    fn names(&self) -> Vec<String> {
        let mut names = Vec::new();
        self.map(|name| names.push(name.clone()));
        names
    }
}

/// The columns or paths that may list the classes of a list of scores: the one whose first element is the prediction, and its siblings.
fn name_lists(names: &Fields<String>) -> Vec<String> {
    let [scores] = names.probabilities.as_slice() else {
        return Vec::new();
    };
    let parent = scores.trim_end_matches(|c| c != '.');
    let each = if scores.ends_with("[*]") { "[*]" } else { "" };
    let ranked = names
        .prediction
        .as_ref()
        .and_then(|name| name.strip_suffix("[0]"));
    let lists = ranked
        .map(str::to_owned)
        .into_iter()
        .chain(NAME_LISTS.map(|key| format!("{parent}{key}{each}")));
    lists
        .filter(|name| name != scores && Some(name) != names.label.as_ref())
        .collect()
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
    /// The number that the filter left out. They are not among the rows either.
    pub filtered: u64,
}

/// Reads a log.
#[derive(Debug)]
pub struct LogReader {
    table: TableStream,
    columns: Fields<usize>,
    upload: Upload,
    layout: Layout,
    is_finished: bool,
    filter: Vec<(usize, String)>,
    /// What the other columns say.
    surveyed: LogSource,
    identifiers: Identifiers,
    /// The description of the rows read so far.
    pub sample: Sample,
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
        mut source: Source<'_>,
        mut options: ModelOptions,
    ) -> anyhow::Result<Self> {
        let mut known = Known::find(home, store, &options.name)?;
        if options.replaces {
            outputs::restate(&mut options, &mut known);
        }
        let reading = source.read_options(&options);
        let table = TableFile::new(source.path, &reading).stream()?;
        let note = source.find_person(&table, store, &options, &known)?;
        let mut names = source.columns.clone();
        if source.has_all_inputs {
            names.inputs = all_inputs(&table, &names, &known);
        }
        names.score_names = name_lists(&names);
        names.score_names.retain(|name| table.column(name).is_ok());
        let filter = source
            .filter
            .iter()
            .map(|(name, value)| Ok((table.column(name)?, value.clone())));
        let filter = filter.collect::<anyhow::Result<_>>()?;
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
        let mut reader = Self {
            identifiers: identifiers(&table, &columns, source.reading.no_person),
            layout,
            table,
            columns,
            upload,
            is_finished: false,
            filter,
            surveyed: LogSource::default(),
            sample: Sample::default(),
            progress: Progress::default(),
        };
        reader.surveyed = reader.survey(store, &source, &reading)?;
        let scores = reader.check_scores(source.path, &reading)?;
        reader.surveyed.sample.merge(scores);
        reader.surveyed.sample.person_column = source.columns.person;
        reader.surveyed.sample.notes.extend(note);
        Ok(reader)
    }

    /// Reads the columns that describe the rows, and refuses a log of several models.
    fn survey(
        &self,
        store: Option<&dyn Read>,
        source: &Source<'_>,
        reading: &ReadOptions,
    ) -> anyhow::Result<LogSource> {
        let mut roles = source.columns.names();
        roles.extend(
            self.upload
                .known
                .signature
                .iter()
                .flat_map(|signature| signature.columns()),
        );
        let others = self
            .table
            .names()
            .iter()
            .zip(0..)
            .filter(|(name, _)| !roles.iter().any(|role| alike(role, name)));
        let mut columns = Vec::from_iter(
            others.filter_map(|(name, at)| Surveyed::new(name, at, self.columns.inputs.contains(&at))),
        );
        if !columns.is_empty() {
            self.read_ahead(source.path, reading, |table| {
                columns.iter_mut().for_each(|column| column.add(table));
                true
            })?;
        }
        let earlier = match store.filter(|_| !self.upload.options.replaces) {
            Some(store) => sources::of_model(store, &self.model().id)?,
            None => Vec::new(),
        };
        Ok(survey::describe(columns, &self.model().name, &earlier, source).map_err(refused)?)
    }

    /// Describes the probabilities, and refuses those that contradict the predicted classes.
    fn check_scores(&self, path: &Path, reading: &ReadOptions) -> anyhow::Result<Sample> {
        let (outputs, names) = (&self.layout.outputs, &self.layout.names);
        let mut consistency = Consistency::default();
        if outputs.predicted.is_none() || !names.probabilities.is_empty() || names.confidence.is_some() {
            let columns = Fields {
                inputs: Vec::new(),
                ..self.columns.clone()
            };
            self.read_ahead(path, reading, |table| {
                if let Ok(row) =
                    outputs.read(&columns.map(|at| table.text(*at)), &self.upload.options.mapping)
                {
                    consistency.add(outputs, &row);
                }
                !consistency.is_full(outputs)
            })?;
        }
        Ok(consistency.sample(outputs).map_err(refused)?)
    }

    /// Passes the selected rows to `take` while it returns true, before any is stored.
    fn read_ahead(
        &self,
        path: &Path,
        reading: &ReadOptions,
        mut take: impl FnMut(&TableStream) -> bool,
    ) -> anyhow::Result<()> {
        let mut table = TableFile::new(path, reading).stream()?;
        while let Some(row) = table.advance() {
            match row {
                Ok(_) if self.is_selected(&table) && !take(&table) => break,
                // Logging reports it, after the rows before it.
                Err(error) if !error.is_of_row() => break,
                _ => {}
            }
        }
        Ok(())
    }

    fn is_selected(&self, table: &TableStream) -> bool {
        self.filter
            .iter()
            .all(|(at, value)| survey::value(&table.text(*at)) == survey::value(value))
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
        let feed = self.layout.feed.iter();
        let unknown = feed.flat_map(|feed| feed.unknown_categories(&self.model().name));
        self.sample
            .warnings
            .iter()
            .map(ToString::to_string)
            .chain(unknown)
            .collect()
    }

    /// The next valid rows; `None` at the end.
    ///
    /// # Errors
    /// The file is damaged, or most rows of the first batch are invalid, or its labels are codes without a meaning. That
    /// suggests a wrong option.
    pub fn next_batch(&mut self) -> anyhow::Result<Option<Content>> {
        let (mut content, mut bytes, is_first) =
            (self.upload.content(&self.layout), 0, self.progress.rows == 0);
        while !self.is_finished && content.recorded.samples.len() < BATCH_ROWS && bytes < BATCH_BYTES {
            let added = match self.table.advance() {
                None => {
                    self.is_finished = true;
                    break;
                }
                Some(Ok(_)) if !self.is_selected(&self.table) => {
                    self.progress.filtered += 1;
                    continue;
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
        if is_first {
            self.check_first(&content)?;
        }
        let mut source = self.surveyed.clone();
        for warning in bind_log_columns(&self.identifiers).warnings {
            source.sample.warn(warning);
        }
        self.sample = source.sample.clone();
        content.recorded.sources.insert(0, source);
        Ok(Some(content).filter(|content| !content.recorded.samples.is_empty()))
    }

    /// Refuses a first batch of which most rows are invalid, or have a label without a class.
    fn check_first(&self, content: &Content) -> anyhow::Result<()> {
        let (outputs, rows) = (&self.layout.outputs, self.progress.rows);
        check_codes(&outputs.model, &content.feedback).map_err(refused)?;
        let unmatched = Vec::from_iter(content.feedback.iter().filter_map(|item| outputs.unmatched(item)));
        let unusable = self.progress.rejected + unmatched.len() as u64;
        let of_label = || Some(outputs.unknown_label(unmatched.first()?, &self.upload.options.mapping));
        let of_row = self
            .progress
            .errors
            .first()
            .filter(|_| 2 * self.progress.rejected >= unusable);
        match of_row.cloned().or_else(of_label) {
            Some(first) if unusable * 2 > rows => Err(invalid(format!(
                "{first}. Nothing was logged, because {unusable} of the first {rows} rows are invalid"
            ))
            .into()),
            _ => Ok(()),
        }
    }

    fn add(&mut self, content: &mut Content) -> Result<usize, String> {
        if self.table.is_rounded(self.columns.id) {
            return Err("the id has lost digits as a floating-point number; write ids as strings".to_owned());
        }
        self.identifiers.add_row(&self.table);
        self.upload.add(
            &self.layout,
            &self.columns.map(|at| self.table.text(*at)),
            self.table.batch_row(),
            content,
            None,
        )
    }
}

fn refused(refusal: Refusal) -> fieldmark_results::CommandError {
    invalid(format!("nothing was logged, because {refusal}"))
}

/// The columns that may identify persons: the inputs and those without a role, unless the log names its persons or has none.
fn identifiers(table: &TableStream, columns: &Fields<usize>, has_none: bool) -> Identifiers {
    let mut roles = Vec::new();
    columns.map(|at| roles.push(*at));
    let is_free = |at: &usize| !roles.contains(at) || columns.inputs.contains(at) && *at != columns.id;
    let names = table.names().iter().enumerate();
    Identifiers::of_log(names.filter(|(at, _)| columns.person.is_none() && !has_none && is_free(at)))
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
    let roles = names.names();
    let is_root = |name: &str| {
        roles
            .iter()
            .any(|role| role.strip_prefix(name).is_some_and(|rest| rest == "[0]"))
    };
    let is_input = |name: &&String| match taken.as_slice() {
        [] => {
            !name.is_empty()
                && !name.starts_with("__index_level_")
                && !is_root(name)
                && !table.column(name).is_ok_and(|at| table.path_end(at).is_some())
                && !roles.iter().any(|role| alike(role, name))
        }
        taken => taken.iter().any(|column| alike(&column.name, name)),
    };
    table.names().iter().filter(is_input).cloned().collect()
}

#[cfg(test)]
mod tests;
