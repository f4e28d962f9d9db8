//! Tables whose scores are taken as stated. Columns are chosen by name wherever a name tells, and never by the size of their
//! numbers; a score is computed from its own row.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::cell::{comparable, stated};
use super::columns::{Column, names_of};
use super::keys::{self, Keys};
use super::names::{Role, is_bare_prediction, is_generic, plain};
use super::predicted::{self, Predicted};
use super::{Table, load, read_with, scored};
use crate::Options;
use crate::error::{ScoresError, list};
use crate::metric::Wanted;
use crate::run::{FileRuns, Found, Run, View};

/// The plain name of the column with the slice of each row.
const SLICE: &str = "slice";

/// Reads tables or predictions files.
pub(crate) fn read(
    files: &[PathBuf],
    options: &Options,
    wanted: Wanted<'_>,
    models: &[String],
) -> Result<Vec<FileRuns>, ScoresError> {
    let reading = Reading {
        options,
        wanted,
        models,
        is_only_file: files.len() == 1,
    };
    let load = |path: &Path| {
        load(path, options, wanted, |names, rows| {
            reading.table(path, names, rows)
        })
    };
    let interpret = |tables: &[Table]| tables.iter().map(|table| reading.runs(table)).collect();
    Ok(read_with(files, load, interpret)?.1)
}

struct Reading<'o> {
    options: &'o Options,
    wanted: Wanted<'o>,
    models: &'o [String],
    is_only_file: bool,
}

impl Reading<'_> {
    fn table(&self, path: &Path, names: &[String], rows: Vec<Vec<String>>) -> Result<Table, ScoresError> {
        let mut table = Table::named(path, names, rows, self.wanted.metric);
        if table.with(Role::Model).is_none() {
            for column in table
                .columns
                .iter_mut()
                .filter(|column| self.model(&column.name).is_some())
            {
                (column.role, column.metric) = (Role::Other, None);
            }
        }
        // A row number is not an id: it changes when another record is added.
        let mut reading = self.options.reading.clone();
        let named = |name: &str| table.all(Role::Id).find(|column| plain(&column.name) == name);
        let usual = named("recordid")
            .or(named("id"))
            .or(table.with(Role::Id))
            .or(table.with(Role::OtherId));
        reading.id = reading.id.or(usual.map(|column| column.name.clone()));
        if reading.id.is_none() {
            let fix = "add a column `id` with the dataset's record ids, or name it with --id";
            return Err(ScoresError::NoIds {
                path: path.to_owned(),
                fix,
            });
        }
        table
            .assign_roles(&reading)
            .map_err(|problem| table.error(problem))?;
        let (ids, total): (Vec<Column>, _) = (
            table.id_columns().into_iter().cloned().collect(),
            table.rows.len(),
        );
        table
            .rows
            .retain(|row| ids.iter().any(|id| !id.cell(row).is_empty()));
        match total - table.rows.len() {
            0 => {}
            missing if missing == total => {
                let fix = "fill the id column with the dataset's record ids";
                return Err(ScoresError::NoIds {
                    path: path.to_owned(),
                    fix,
                });
            }
            missing => table.notes.push(format!(
                "{missing} of {total} rows of {} have no id and are excluded.",
                path.display()
            )),
        }
        self.keep_one_metric(&mut table)?;
        table.count_cells();
        Ok(table)
    }

    /// Where a column names the metric of each row, keeps the rows of one.
    fn keep_one_metric(&self, table: &mut Table) -> Result<(), ScoresError> {
        let Some(column) = table.with(Role::MetricName).cloned() else {
            return Ok(());
        };
        let is_wanted = |row: &Vec<String>| self.wanted.metric.map(plain) == Some(plain(column.cell(row)));
        if keys::distinct(table, &[&column]) == 1 && !table.rows.iter().any(is_wanted) {
            return Ok(());
        }
        let metrics: BTreeSet<&str> = table.rows.iter().map(|row| column.cell(row)).collect();
        let (chosen, note) = scored::choose(table, metrics.into_iter(), self.wanted)?;
        table.rows.retain(|row| plain(column.cell(row)) == plain(&chosen));
        table.notes.extend(note);
        table.metric = Some(chosen);
        Ok(())
    }

    /// The challenge's model of this name, or else the only one whose name differs in case and punctuation alone.
    fn model(&self, name: &str) -> Option<&String> {
        let name_plain = plain(name);
        let mut alike = self
            .models
            .iter()
            .filter(|model| !name_plain.is_empty() && plain(model) == name_plain);
        let only = alike.next().filter(|_| alike.next().is_none());
        self.models.iter().find(|model| *model == name).or(only)
    }

    /// The challenge's model in a name such as `gpt2` or `gpt2_f1`.
    fn model_of(&self, column: &Column) -> Option<&String> {
        let without_metric = || {
            let (name, metric) = (plain(&column.name), plain(&column.metric.as_ref()?.name));
            self.model(name.strip_suffix(&metric).or(name.strip_prefix(&metric))?)
        };
        self.model(&column.name).or_else(without_metric)
    }

    /// The columns of scores.
    fn scores<'t>(&self, table: &'t Table, notes: &mut Vec<String>) -> Result<Vec<&'t Column>, ScoresError> {
        let is_long = table.with(Role::Model).is_some();
        let is_model = |column: &Column| !is_long && self.model(&column.name).is_some();
        let is_value =
            |column: &&Column| table.with(Role::MetricName).is_some() && plain(&column.name) == "value";
        let others = table
            .all(Role::Other)
            .filter(|column| is_model(column) || column.may_be_scores());
        let mut others: Vec<&Column> = others.collect();
        let mut metrics: Vec<&Column> = table
            .all(Role::Metric)
            .chain(table.all(Role::Other).filter(is_value))
            .collect();
        if others.iter().any(|column| is_model(column)) {
            metrics.retain(|column| column.metric.as_ref().is_some_and(|metric| !metric.is_bare));
        } else if is_long && metrics.is_empty() {
            metrics = std::mem::take(&mut others);
        } else if is_long
            || metrics
                .iter()
                .any(|column| column.is_bare_metric() || is_value(column))
        {
            others.clear();
        }
        if !metrics.is_empty() {
            let metric = |column: &'t Column| {
                if is_long {
                    &*column.name
                } else {
                    column.metric_name()
                }
            };
            let wanted = Wanted {
                metric: self.wanted.metric.filter(|_| table.metric.is_none()),
                ..self.wanted
            };
            // `--metric` may only say what a column such as `score` holds.
            let is_one = metrics.iter().all(|column| {
                is_generic(metric(column))
                    && Some(metric(column)) == metrics.first().map(|first| metric(first))
            });
            if !is_one {
                let (chosen, note) =
                    scored::choose(table, metrics.iter().map(|column| metric(column)), wanted)?;
                metrics.retain(|column| plain(metric(column)) == plain(&chosen));
                notes.extend(note);
            }
        }
        others.extend(metrics);
        others.sort_by_key(|column| column.at);
        if others.is_empty() {
            let reason = format!(
                ": expected a column `score`, or a column of numbers for each model; found {}. Use --metric to name the column of scores",
                list(&table.names())
            );
            return Err(ScoresError::NoScores {
                path: table.path.clone(),
                reason,
            });
        }
        Ok(others)
    }

    /// The model of a column in a row that names `model` and the settings `variant`; both may be empty.
    fn name(&self, table: &Table, column: &Column, (model, variant): &keys::Model) -> String {
        let is_bare = column.is_bare_metric()
            || is_generic(&column.name)
            || is_bare_prediction(&column.name)
            || plain(&column.name) == "value";
        let name = match self.model_of(column) {
            _ if !model.is_empty() => model.clone(),
            Some(model) => model.clone(),
            None if !is_bare => column.name.clone(),
            None if !variant.is_empty() => return variant.clone(),
            None if self.is_only_file => String::new(),
            None => table
                .path
                .file_stem()
                .unwrap_or_default()
                .to_string_lossy()
                .into_owned(),
        };
        if variant.is_empty() {
            name
        } else {
            format!("{name} ({variant})")
        }
    }

    fn runs(&self, table: &Table) -> Result<FileRuns, ScoresError> {
        let mut notes = table.notes.clone();
        let may_be_predictions = table.label.is_some() || table.with(Role::Metric).is_none();
        let predicted = may_be_predictions.then(|| predicted::find(table, self.options));
        let predicted = predicted
            .transpose()
            .map_err(|problem| table.error(problem))?
            .flatten();
        let columns = match &predicted {
            Some(predicted) => {
                notes.push(super::runs::predictions_note(predicted));
                predicted.columns.clone()
            }
            None => self.scores(table, &mut notes)?,
        };
        let keys = Keys::of(
            table,
            &[SLICE.to_owned()],
            &columns,
            self.options.reading.id.is_some(),
        );
        let keys = keys.map_err(|problem| table.error(problem))?;
        let is_ignored = |column: &&Column| {
            column.role == Role::Other
                && column.may_be_scores()
                && !columns.contains(column)
                && !keys.used.contains(&column.at)
        };
        let ignored: Vec<&Column> = table.columns.iter().filter(is_ignored).collect();
        if !ignored.is_empty() {
            notes.push(format!(
                "These columns of {} are ignored: {}.",
                table.path.display(),
                list(&names_of(&ignored))
            ));
        }
        let slice = table.all(Role::Group).find(|column| plain(&column.name) == SLICE);
        let mut runs: BTreeMap<(&keys::Model, usize), Run> = BTreeMap::new();
        for ((row, id), model) in table.rows.iter().zip(&keys.ids).zip(&keys.models) {
            let slice = slice
                .map(|column| column.cell(row))
                .filter(|slice| !slice.is_empty());
            for column in &columns {
                let run = runs.entry((model, column.at)).or_insert_with(|| Run {
                    file: table.path.clone(),
                    model: self.name(table, column, model),
                    ..Run::default()
                });
                run.answers.push(Found {
                    id: id.as_str().into(),
                    view: slice.map(|slice| {
                        Box::new(View {
                            slice: Some(slice.into()),
                            occurrence: 0,
                        })
                    }),
                    stated: match &predicted {
                        Some(predicted) => {
                            compared(predicted, column.cell(row), predicted.target.column.cell(row))
                        }
                        None => stated(column.cell(row)),
                    },
                    ..Found::default()
                });
            }
        }
        Ok(FileRuns {
            runs: runs.into_values().collect(),
            notes,
        })
    }
}

/// The score of a prediction: its absolute error, or whether it equals the ground truth apart from case and notation.
fn compared(predicted: &Predicted<'_>, prediction: &str, truth: &str) -> Option<f64> {
    if predicted.is_regression {
        return Some((stated(prediction)? - stated(truth)?).abs());
    }
    let spelling = |cell: &str| comparable(cell).to_lowercase();
    let is_same_number = || stated(truth).is_some() && stated(prediction) == stated(truth);
    let is_correct = spelling(prediction) == spelling(truth) || is_same_number();
    (!truth.is_empty() && !prediction.is_empty()).then(|| f64::from(u8::from(is_correct)))
}
