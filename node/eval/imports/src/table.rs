//! Tables as people save them: an id, and a column of scores for each model.
//!
//! | table | models |
//! | --- | --- |
//! | a column for each model, with scores | the columns |
//! | a column for each model, with answers, beside one with the truth | the columns; an answer that equals the truth is right |
//! | a row for each answer, with a column that names the model | the names; other columns with scores are metrics |

use std::collections::BTreeMap;
use std::path::Path;

use fieldmark_eval::Answer;
use fieldmark_node_data::{ReadOptions, raw_table};
use serde_json::Value;

use crate::error::{ScoresError, list};
use crate::metric::{Choice, lower_is_better};
use crate::run::{FileRuns, Found, Run, kept, print};

mod cell;
mod columns;

use cell::Cell;
use columns::{Columns, Role};

/// Reads a table. `metric` names what the scores are, or chooses a column where each row is one answer.
pub(crate) fn read(path: &Path, metric: Option<&str>) -> Result<FileRuns, ScoresError> {
    let table = raw_table(path, &ReadOptions::default())?;
    let rows = table.rows.into_iter();
    let mut read = of_cells(
        path,
        metric,
        &table.names,
        rows.map(|row| row.into_iter().map(cell).collect()),
    )?;
    read.notes.splice(0..0, table.notes);
    Ok(read)
}

/// A value as the text that a table has for it.
fn cell(value: Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text,
        other => other.to_string(),
    }
}

fn of_cells(
    path: &Path,
    metric: Option<&str>,
    names: &[String],
    rows: impl Iterator<Item = Vec<String>>,
) -> Result<FileRuns, ScoresError> {
    let rows: Vec<Vec<String>> = rows.collect();
    let columns = Columns::of(names, &rows);
    let table = Table {
        path,
        names,
        rows: &rows,
        columns: &columns,
    };
    let mut notes = Vec::new();
    let runs = match (columns.with(Role::Model), columns.scores.as_slice()) {
        (Some(model), [_, ..]) => table.by_row(model, metric, &mut notes)?,
        (_, [_, ..]) => table.by_column(metric, &mut notes)?,
        (_, []) => table.by_answer(&mut notes)?,
    };
    if columns.with(Role::Id).is_none() {
        notes.push(format!(
            "{} has no `id` column, so records are identified by row number.",
            path.display()
        ));
    }
    Ok(FileRuns { runs, notes })
}

struct Table<'t> {
    path: &'t Path,
    names: &'t [String],
    rows: &'t [Vec<String>],
    columns: &'t Columns,
}

impl Table<'_> {
    fn name(&self, column: usize) -> &str {
        self.names.get(column).map(|name| name.trim()).unwrap_or_default()
    }

    fn cell(&self, row: usize, column: usize) -> &str {
        let cell = self.rows.get(row).and_then(|row| row.get(column));
        cell.map(|cell| cell.trim()).unwrap_or_default()
    }

    /// A run with one score for each row that has one.
    fn run(&self, model: String, metric: &str, texts: bool, score: impl Fn(usize) -> Option<Answer>) -> Run {
        let mut run = Run {
            file: self.path.to_owned(),
            model,
            metric: metric.to_owned(),
            ..Run::default()
        };
        run.answers.reserve_exact(self.rows.len());
        let answers = (0..self.rows.len()).filter_map(|row| Some((row, score(row)?)));
        run.answers
            .extend(answers.map(|(row, answer)| self.found(row, answer, texts)));
        run
    }

    fn found(&self, row: usize, answer: Answer, texts: bool) -> Found {
        let cell = |role| {
            let column = self.columns.with(role)?;
            Some(self.cell(row, column)).filter(|cell| !cell.is_empty())
        };
        Found {
            id: cell(Role::Id).map_or_else(|| (row + 1).to_string().into(), Into::into),
            print: cell(Role::Text).filter(|_| texts).map(print),
            text: cell(Role::Text).filter(|_| texts).and_then(kept),
            truth: cell(Role::Truth).filter(|_| texts).and_then(kept),
            answer,
        }
    }

    /// Columns are models.
    fn by_column(&self, metric: Option<&str>, notes: &mut Vec<String>) -> Result<Vec<Run>, ScoresError> {
        let scores = &self.columns.scores;
        let all_or_nothing = scores.iter().all(|column| column.right_or_wrong);
        let metric = metric.unwrap_or(if all_or_nothing { "accuracy" } else { "score" });
        if lower_is_better(metric) {
            return Err(ScoresError::LowerIsBetter {
                path: self.path.to_owned(),
                metric: metric.to_owned(),
                others: Vec::new(),
            });
        }
        self.tell_others(notes);
        self.tell_truth_like_scores(notes);
        let runs = scores.iter().enumerate().map(|(at, column)| {
            self.run(self.model(column.at), metric, at == 0, |row| {
                score(self.cell(row, column.at))
            })
        });
        Ok(runs.collect())
    }

    /// A single column that is called `correct` or the like belongs to the model that the file is named after.
    fn model(&self, column: usize) -> String {
        let name = self.name(column);
        let is_metric = columns::is_metric(name) && self.columns.scores.len() == 1;
        match self.path.file_stem() {
            Some(stem) if is_metric => stem.to_string_lossy().into_owned(),
            _ => name.to_owned(),
        }
    }

    fn tell_others(&self, notes: &mut Vec<String>) {
        let names: Vec<String> = self
            .columns
            .others
            .iter()
            .map(|&column| self.name(column).to_owned())
            .collect();
        if !names.is_empty() {
            notes.push(format!(
                "These columns of {} do not look like the other score columns and are ignored: {}.",
                self.path.display(),
                list(&names)
            ));
        }
    }

    /// A truth of 0 and 1 beside columns of 0 and 1: they could be answers as well.
    fn tell_truth_like_scores(&self, notes: &mut Vec<String>) {
        let Some(truth) = self.columns.with(Role::Truth) else {
            return;
        };
        let alike =
            (0..self.rows.len()).all(|row| matches!(self.cell(row, truth), "0" | "1" | "0.0" | "1.0" | ""));
        if alike {
            notes.push(format!(
                "`{}` contains only 0 and 1, like the model columns. The model columns are read as scores, where 1 means \
                 correct. If they are predictions, use class names instead of 0 and 1.",
                self.name(truth)
            ));
        }
    }

    /// Each row is an answer of the model that it names.
    fn by_row(
        &self,
        model: usize,
        metric: Option<&str>,
        notes: &mut Vec<String>,
    ) -> Result<Vec<Run>, ScoresError> {
        let mut choice = Choice::new(metric);
        let metrics = self.columns.scores.iter().map(|column| self.name(column.at));
        let chosen = choice.of(self.path, metrics)?.unwrap_or_default().to_owned();
        notes.extend(choice.note());
        let column = self
            .columns
            .scores
            .iter()
            .find(|column| self.name(column.at) == chosen);
        let column = column.map(|column| column.at).unwrap_or_default();
        let mut runs: BTreeMap<&str, Run> = BTreeMap::new();
        for row in 0..self.rows.len() {
            let (name, Some(answer)) = (self.cell(row, model), score(self.cell(row, column))) else {
                continue;
            };
            let run = runs.entry(name).or_insert_with(|| Run {
                file: self.path.to_owned(),
                model: name.to_owned(),
                metric: chosen.clone(),
                ..Run::default()
            });
            run.answers.push(self.found(row, answer, true));
        }
        Ok(runs.into_values().collect())
    }

    /// Columns have what the models answered, and are compared with the truth.
    fn by_answer(&self, notes: &mut Vec<String>) -> Result<Vec<Run>, ScoresError> {
        let truth = self
            .columns
            .with(Role::Truth)
            .filter(|_| !self.columns.answers.is_empty());
        let Some(truth) = truth else {
            return Err(ScoresError::NoScores {
                path: self.path.to_owned(),
                reason: format!(
                    ": expected one column per model with 0 and 1, fractions or percentages, found {}",
                    list(self.names)
                ),
            });
        };
        notes.push(format!(
            "The model columns are read as predictions, which are correct if they equal `{}`.",
            self.name(truth)
        ));
        let runs = self.columns.answers.iter().enumerate().map(|(at, &column)| {
            self.run(self.name(column).to_owned(), "accuracy", at == 0, |row| {
                let answer = self.cell(row, column);
                (!self.cell(row, truth).is_empty()).then(|| Answer {
                    score: f32::from(u8::from(answer == self.cell(row, truth))),
                    text: kept(answer),
                    read: kept(answer),
                    is_unread: answer.is_empty(),
                    ..Answer::default()
                })
            })
        });
        Ok(runs.collect())
    }
}

fn score(cell: &str) -> Option<Answer> {
    match Cell::of(cell) {
        Cell::Score(score) => Some(Answer {
            score,
            ..Answer::default()
        }),
        Cell::Empty | Cell::Text => None,
    }
}

#[cfg(test)]
mod tests;
