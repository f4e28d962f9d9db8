//! Tables of scores or predictions, as people and other tools save them.
//!
//! | table | models |
//! | --- | --- |
//! | a column of scores for each model | the columns |
//! | a column of predictions for each model, beside the ground truth | the columns |
//! | columns that are named as predictions, beside the ground truth and features | the named columns |
//! | columns of probabilities beside the ground truth | the columns, without the classes in their names |
//! | a row for each record and model, with a column that names the model | the names |
//! | a column for each metric | the files |
//!
//! Where two of these readings are plausible, the table is refused with both and the flag that chooses.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use fieldmark_node_data::{PathOptions, ReadOptions, RowKind, TableFile};
use fieldmark_results::{BindingWarning, Sample};
use serde_json::Value;

use crate::error::{ScoresError, list};
use crate::metric::lower_is_better;
use crate::run::FileRuns;
use crate::{Format, Options, parallel, predictions};

mod cell;
mod classes;
mod columns;
mod keys;
mod named;
mod names;
mod predicted;
mod probabilities;
mod problem;
pub(crate) mod raw;
mod runs;
mod sampling;
mod scored;
mod truth;

use columns::{Column, Profile, names_of};
use keys::Keys;
use names::{Role, plain};
pub use problem::TableProblem;
use runs::Content;

/// Reads tables together, because what identifies a record may depend on all of them. Also returns whether they are
/// [`Format::Table`] or [`Format::Predictions`].
pub(crate) fn read(files: &[PathBuf], options: &Options) -> Result<(Format, Vec<FileRuns>), ScoresError> {
    let (mut tables, mut predictions) = (Vec::new(), Vec::new());
    for (path, loaded) in files
        .iter()
        .zip(parallel::each(files, |_, path| load(path, options))?)
    {
        match loaded {
            Loaded::Table(table) => tables.push(*table),
            Loaded::Predictions(runs) => predictions.push((path, runs)),
        }
    }
    match (tables.first(), predictions.first()) {
        (Some(table), Some((path, _))) => Err(ScoresError::MixedFormats {
            first: table.path.clone(),
            first_format: Format::Table,
            second: (*path).clone(),
            second_format: Format::Predictions,
        }),
        (Some(_), None) => Ok((Format::Table, interpret(&tables, options)?)),
        (None, _) => Ok((
            Format::Predictions,
            predictions.into_iter().map(|(_, runs)| runs).collect(),
        )),
    }
}

enum Loaded {
    Table(Box<Table>),
    Predictions(FileRuns),
}

fn load(path: &Path, options: &Options) -> Result<Loaded, ScoresError> {
    let wanted = options.metric.as_deref().into();
    if let Some(runs) = predictions::read(path, wanted, options)? {
        return Ok(Loaded::Predictions(runs));
    }
    let reading = ReadOptions {
        // Several columns are looked up here.
        id: options.reading.id.clone().filter(|id| !id.contains(',')),
        paths: PathOptions::new(RowKind::Records, options.metric.iter().cloned().collect()),
        ..options.reading.clone()
    };
    // Below lines such as `sep=;`, a header of model names is found only by its `id`.
    let load = |options: &ReadOptions| TableFile::new(path, options).load();
    let raw = load(&reading).or_else(|error| {
        let id = reading.id.clone().or_else(|| Some("id".to_owned()));
        load(&ReadOptions { id, ..reading }).map_err(|_| error)
    })?;
    let rows = raw
        .rows
        .into_iter()
        .map(|row| row.into_iter().map(cell).collect());
    let rows: Vec<Vec<String>> = rows.collect();
    if let Some(mut runs) = predictions::read_resaved(path, wanted, options, &raw.names, &rows)? {
        runs.notes.splice(0..0, raw.notes);
        return Ok(Loaded::Predictions(runs));
    }
    let mut table = Table::new(path, &raw.names, rows, options)?;
    let unread = raw.unread.iter().map(|column| {
        format!(
            "{}: cannot read the column {column}; it was skipped",
            path.display()
        )
    });
    table.notes.splice(0..0, raw.notes.into_iter().chain(unread));
    Ok(Loaded::Table(Box::new(table)))
}

/// A value as the text that a table has for it.
fn cell(value: Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text,
        other => other.to_string(),
    }
}

fn interpret(tables: &[Table], options: &Options) -> Result<Vec<FileRuns>, ScoresError> {
    let contents: Vec<Content<'_>> = (tables.iter())
        .map(|table| table.content(options))
        .collect::<Result<_, _>>()?;
    let scores = || {
        tables
            .iter()
            .zip(&contents)
            .filter_map(|(table, content)| match content {
                Content::Scores(scores) => Some((table, scores)),
                Content::Predictions(_) => None,
            })
    };
    // Files with the same columns are usually one model each.
    let mut seen = BTreeSet::new();
    let tasks = keys::task_columns(tables);
    for (table, scores) in scores().filter(|(_, scores)| scores.columns.len() > 1) {
        let is_unnamed =
            options.metric.is_none() && scores.columns.iter().all(|column| column.metric.is_none());
        if !seen.insert(BTreeSet::from_iter(names_of(&scores.columns))) && is_unnamed && tasks.is_empty() {
            return Err(table.error(scored::models_or_metrics(&scores.columns)));
        }
    }
    let generic = generic_metric(scores().flat_map(|(_, scores)| scores.columns.iter().copied()));
    let runs = tables.iter().zip(&contents).map(|(table, content)| {
        let metric = match content {
            Content::Scores(scores) => table
                .metric
                .as_deref()
                .or(scores.metric.as_deref())
                .unwrap_or(generic),
            Content::Predictions(predicted) => predicted.metric(),
        };
        if matches!(content, Content::Scores(_)) && lower_is_better(metric) {
            return Err(ScoresError::LowerIsBetter {
                path: table.path.clone(),
                metric: metric.to_owned(),
                others: Vec::new(),
            });
        }
        let keys = Keys::of(table, &tasks, content.columns(), options.reading.id.is_some());
        runs::of(
            table,
            content,
            &keys.map_err(|problem| table.error(problem))?,
            metric,
        )
    });
    runs.collect()
}

/// The name of a metric that a table does not name.
fn generic_metric<'t>(mut columns: impl Iterator<Item = &'t Column>) -> &'static str {
    match columns.all(|column| column.cells.is_binary()) {
        true => "accuracy",
        false => "score",
    }
}

/// The cells of a file, with what its columns are.
struct Table {
    path: PathBuf,
    columns: Vec<Column>,
    rows: Vec<Vec<String>>,
    /// The columns that identify a record.
    ids: Vec<usize>,
    /// The column that `--label` names.
    label: Option<usize>,
    /// The columns that `--prediction` names, with the entries of their lists.
    stated: Vec<usize>,
    /// Whether the models are only the columns that are named as predictions.
    names_predictions: bool,
    /// The columns of persons, weights and sites.
    person: Option<Column>,
    weight: Option<Column>,
    site: Option<Column>,
    /// The description of its rows, without the notes.
    sample: Sample,
    /// The labels that were emptied, because they are not classes.
    left_out: Option<BindingWarning>,
    /// The metric whose rows were kept, if a column names the metric of each row.
    metric: Option<String>,
    notes: Vec<String>,
}

impl Table {
    fn new(
        path: &Path,
        names: &[String],
        rows: Vec<Vec<String>>,
        options: &Options,
    ) -> Result<Self, ScoresError> {
        let metric = options.metric.as_deref();
        let mut table = Self::named(path, names, rows, metric);
        table
            .assign_sampling(options)
            .and_then(|()| table.assign_stated(options))
            .and_then(|()| table.assign_roles(&options.reading))
            .and_then(|()| classes::map_labels(&mut table, &options.reading))
            .map_err(|problem| table.error(problem))?;
        table.drop_summary_rows();
        table.keep_one_metric(metric)?;
        truth::clear_missing(&mut table);
        truth::drop_decimal_zeros(&mut table);
        probabilities::unpack(&mut table);
        table.count_cells();
        classes::leave_out_others(&mut table, &options.reading.labels)
            .map_err(|problem| table.error(problem))?;
        named::assign_roles(&mut table, options).map_err(|problem| table.error(problem))?;
        probabilities::assign_roles(&mut table, options);
        Ok(table)
    }

    /// A table whose columns have the roles that their names imply.
    fn named(path: &Path, names: &[String], rows: Vec<Vec<String>>, metric: Option<&str>) -> Self {
        let columns = names.iter().enumerate();
        Self {
            path: path.to_owned(),
            columns: columns
                .map(|(at, name)| Column::named(at, name, metric))
                .collect(),
            rows,
            ids: Vec::new(),
            label: None,
            stated: Vec::new(),
            names_predictions: false,
            person: None,
            weight: None,
            site: None,
            sample: Sample::default(),
            left_out: None,
            metric: None,
            notes: Vec::new(),
        }
    }

    fn count_cells(&mut self) {
        for column in &mut self.columns {
            column.cells = Profile::default();
        }
        for row in &self.rows {
            for column in &mut self.columns {
                column.cells.add(column.cell(row));
            }
        }
    }

    /// Finds the columns that `--attributes` and `--prediction` name. A column has one role.
    fn assign_stated(&mut self, options: &Options) -> Result<(), TableProblem> {
        let reading = &options.reading;
        let label = reading
            .label
            .as_deref()
            .map(|name| self.position("--label", name));
        let mut taken = Vec::from_iter(label.transpose()?);
        taken.extend(
            [&self.person, &self.weight, &self.site]
                .into_iter()
                .flatten()
                .map(|column| column.at),
        );
        for (flag, names, role) in [
            ("--attributes", &reading.attributes, Role::Attribute),
            ("--prediction", &options.predictions, Role::Prediction),
        ] {
            for name in names {
                let at = self.position(flag, name)?;
                match self.columns.get_mut(at).filter(|_| !taken.contains(&at)) {
                    Some(column) => (column.role, column.metric) = (role, None),
                    None if role == Role::Prediction => return Err(TableProblem::SeveralRoles(name.clone())),
                    None => {}
                }
                match role {
                    Role::Prediction => self.stated.push(at),
                    _ => taken.push(at),
                }
            }
        }
        Ok(())
    }

    fn assign_roles(&mut self, reading: &ReadOptions) -> Result<(), TableProblem> {
        self.label = reading
            .label
            .as_deref()
            .map(|name| self.position("--label", name))
            .transpose()?;
        self.ids = keys::id_columns(self, reading.id.as_deref())?;
        for column in &mut self.columns {
            if self.label == Some(column.at) {
                column.role = Role::Target;
            } else if self.ids.contains(&column.at) && column.role != Role::Text {
                column.role = Role::Id;
            } else if self.person.as_ref().is_some_and(|person| person.at == column.at) {
                column.role = Role::Sampling;
            }
        }
        Ok(())
    }

    /// Spreadsheets often end with a row of means, under a word such as `Average` or without an id.
    fn drop_summary_rows(&mut self) {
        let Some(id) = self.id_columns().first().map(|column| (*column).clone()) else {
            return;
        };
        while let [.., before, last] = self.rows.as_slice() {
            let is_unnamed = id.cell(last).is_empty()
                && !id.cell(before).is_empty()
                && self
                    .all(Role::Text)
                    .chain(self.all(Role::Target))
                    .all(|c| c.cell(last).is_empty());
            if !is_unnamed && !names::is_summary(id.cell(last)) {
                break;
            }
            self.notes.push(format!(
                "The row `{}` at the end of {} looks like a summary and was skipped.",
                last.join(", "),
                self.path.display()
            ));
            self.rows.pop();
        }
    }

    /// Where a record has a row for each metric, keeps the rows of one.
    fn keep_one_metric(&mut self, requested: Option<&str>) -> Result<(), ScoresError> {
        const METRICS_MAX: usize = 1000;
        let Some(column) = self.with(Role::MetricName).cloned() else {
            return Ok(());
        };
        let metrics: BTreeSet<&str> = self.rows.iter().map(|row| column.cell(row)).collect();
        let roles = [Role::Id, Role::Model, Role::Task, Role::Group, Role::Repetition];
        let key: Vec<&Column> = self.columns.iter().filter(|c| roles.contains(&c.role)).collect();
        let is_repeated = metrics.len() > 1 && keys::distinct(self, &key) < self.rows.len();
        let is_named =
            |name: &&str| lower_is_better(name) || requested.is_some_and(|own| plain(own) == plain(name));
        if metrics.len() > METRICS_MAX || !(is_repeated || metrics.iter().any(is_named)) {
            return Ok(());
        }
        let (chosen, note) = scored::choose(self, metrics.into_iter(), requested.into())?;
        self.rows.retain(|row| plain(column.cell(row)) == plain(&chosen));
        self.notes.extend(note);
        self.metric = Some(chosen);
        for column in self
            .columns
            .iter_mut()
            .filter(|column| plain(&column.name) == "value")
        {
            *column = Column::named(column.at, &column.name, Some("value"));
        }
        Ok(())
    }

    fn content(&self, options: &Options) -> Result<Content<'_>, ScoresError> {
        let found = predicted::find(self, options).and_then(|found| probabilities::add(self, found, options));
        if let Some(found) = found.map_err(|problem| self.error(problem))? {
            return match options.metric.as_deref() {
                Some(metric) if !names::is_generic(metric) && metric != found.metric() => {
                    Err(ScoresError::UnknownMetric {
                        path: self.path.clone(),
                        asked: metric.to_owned(),
                        known: vec![found.metric().to_owned()],
                    })
                }
                _ => match classes::check_predicted(self, &found, &options.reading) {
                    Ok(()) => Ok(Content::Predictions(found)),
                    Err(problem) => Err(self.error(problem)),
                },
            };
        }
        let requested = options.metric.as_deref().filter(|_| self.metric.is_none());
        let scores = scored::find(self, requested, options.scale)?;
        truth::check(self, &scores.columns, options).map_err(|problem| self.error(problem))?;
        Ok(Content::Scores(scores))
    }

    fn all(&self, role: Role) -> impl Iterator<Item = &Column> {
        self.columns.iter().filter(move |column| column.role == role)
    }

    /// The first column with this role.
    fn with(&self, role: Role) -> Option<&Column> {
        self.all(role).next()
    }

    fn id_columns(&self) -> Vec<&Column> {
        self.ids.iter().filter_map(|at| self.columns.get(*at)).collect()
    }

    /// The columns that may hold the ground truth, the likeliest first. Some tools call the response `answer`.
    fn targets(&self) -> Vec<&Column> {
        let is_filled = |column: &&Column| column.cells.scores + column.cells.texts > 0;
        let mut targets: Vec<&Column> = self.all(Role::Target).filter(is_filled).collect();
        targets.sort_by_key(|column| (self.label != Some(column.at), plain(&column.name) == "answer"));
        targets
    }

    /// The column with the ground truth, if only one may be it.
    fn ground_truth(&self) -> Option<&Column> {
        match self.targets().as_slice() {
            [first, others @ ..] if others.is_empty() || self.label.is_some() => Some(*first),
            _ => None,
        }
    }

    /// The column that a flag names.
    fn position(&self, flag: &'static str, name: &str) -> Result<usize, TableProblem> {
        let exact = self.columns.iter().find(|column| column.name == name.trim());
        let alike = || (self.columns.iter()).find(|column| fieldmark_node_data::alike(&column.name, name));
        let found = exact.or_else(alike).map(|column| column.at);
        found.ok_or_else(|| TableProblem::UnknownColumn {
            flag,
            name: name.to_owned(),
            known: self.names(),
        })
    }

    fn names(&self) -> Vec<String> {
        self.columns.iter().map(|column| column.name.clone()).collect()
    }

    fn error(&self, problem: TableProblem) -> ScoresError {
        ScoresError::table(&self.path, problem)
    }

    fn invalid_cell(&self, column: &Column, at: usize, expected: &'static str) -> TableProblem {
        let row = self.rows.get(at).map(Vec::as_slice).unwrap_or_default();
        let id = self
            .id_columns()
            .last()
            .map(|id| id.cell(row))
            .filter(|id| !id.is_empty());
        TableProblem::Cell {
            column: column.name.clone(),
            row: id.map_or_else(|| format!("row {}", at + 1), |id| format!("record `{id}`")),
            value: column.cell(row).chars().take(60).collect(),
            expected,
        }
    }

    fn without_scores(&self) -> ScoresError {
        ScoresError::NoScores {
            path: self.path.clone(),
            reason: format!(
                ": expected one column per model with 0 and 1, fractions or percentages, or with predictions beside the \
                 ground truth that --label names; found {}",
                list(&self.names())
            ),
        }
    }
}

#[cfg(test)]
mod tests;
