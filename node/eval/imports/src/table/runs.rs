//! The rows of a table become one run for each model.

use fieldmark_eval::Answer;
use fieldmark_node_data::{VALID_WEIGHT, sample_weight};
use fieldmark_results::{Sample, advised};

use super::cell::Cell;
use super::columns::{Column, names_of};
use super::keys::{Keys, Model};
use super::named::model_of;
use super::names::{OUTCOMES, RECORD_DETAILS, Role, is_bare_prediction, is_generic, is_in, role, words};
use super::predicted::{Predicted, is_binary};
use super::probabilities::Distribution;
use super::scored::Scores;
use super::{Table, TableProblem};
use crate::error::{ScoresError, list};
use crate::run::{FileRuns, Found, Run, cells, is_literal, kept, person, print, site};

/// With fewer rows, no condition can be tested against the rest.
const FINDING_ROWS_MIN: usize = 40;

/// What the compared columns of a table hold.
pub(super) enum Content<'t> {
    Scores(Scores<'t>),
    Predictions(Predicted<'t>),
}

impl<'t> Content<'t> {
    pub(super) fn columns(&self) -> &[&'t Column] {
        match self {
            Self::Scores(scores) => &scores.columns,
            Self::Predictions(predicted) => &predicted.columns,
        }
    }

    fn target(&self, table: &'t Table) -> Option<&'t Column> {
        match self {
            Self::Scores(_) => table.targets().first().copied(),
            Self::Predictions(predicted) => Some(predicted.target.column),
        }
    }

    /// The columns that may describe the records, for findings: no label, score, prediction or id, and nothing about one model.
    /// Beside scores, most unknown details are about the response.
    fn attributes(&self, table: &'t Table, keys: &Keys) -> Vec<&'t Column> {
        let is_attribute = |column: &&Column| {
            let words = words(&column.name);
            let is_of_record = match (self, column.role) {
                (_, Role::Task | Role::Group | Role::Attribute) => true,
                (Self::Predictions(_), Role::Other | Role::Detail) => true,
                (_, Role::OtherId) | (Self::Predictions(_), Role::Setting | Role::Repetition) => {
                    !keys.used.contains(&column.at)
                }
                (Self::Scores(_), Role::Detail) => {
                    words.last().is_some_and(|last| is_in(RECORD_DETAILS, last))
                }
                (Self::Scores(_), Role::Other) => {
                    let may_be_score = column.may_be_scores() && column.cells.usual_magnitude() == 0;
                    !may_be_score && !words.iter().any(|word| is_in(OUTCOMES, word))
                }
                _ => false,
            };
            // `gpt2_seconds` is about one of several models, but `new_customer` is not about `new_pred`.
            let is_of_response = match role(&column.name, None).0 {
                Role::Metric | Role::Prediction => true,
                Role::Detail => !words.last().is_some_and(|last| is_in(RECORD_DETAILS, last)),
                _ => matches!(self, Self::Scores(_)),
            };
            let mut models = self.columns().iter().filter_map(|own| model_of(own));
            let is_of_model =
                is_of_response && self.columns().len() > 1 && models.any(|model| words.starts_with(&model));
            is_of_record && !is_of_model && !self.columns().contains(column)
        };
        let columns = table
            .columns
            .iter()
            .filter(|_| table.rows.len() >= FINDING_ROWS_MIN);
        columns.filter(is_attribute).collect()
    }

    fn distributions(&self) -> &[Distribution<'t>] {
        match self {
            Self::Scores(_) => &[],
            Self::Predictions(predicted) => &predicted.distributions,
        }
    }

    /// The probabilities of the model in this column.
    fn distribution(&self, column: &Column) -> Option<&Distribution<'t>> {
        self.distributions()
            .iter()
            .find(|found| found.model.at == column.at)
    }

    /// The result in a cell; `None` if it has no score or probability. Without a ground truth, a prediction's score means nothing.
    fn answer(&self, column: &Column, row: &[String]) -> Option<Answer> {
        let cell = column.cell(row);
        let Self::Predictions(Predicted {
            target,
            is_regression,
            ..
        }) = self
        else {
            let Cell::Score(score) = Cell::of(cell) else {
                return None;
            };
            return Some(Answer {
                score,
                ..Answer::default()
            });
        };
        let truth = target.column.cell(row);
        if *is_regression {
            let truth = number(truth).unwrap_or(f32::NAN);
            let prediction = number(cell);
            return Some(Answer {
                score: prediction.map_or(f32::NAN, |prediction| (prediction - truth).abs()),
                text: kept(cell),
                read: prediction.map(|prediction| prediction.to_string().into()),
                is_unread: prediction.is_none(),
                ..Answer::default()
            });
        }
        let distribution = self.distribution(column);
        let probabilities = distribution.and_then(|found| found.of_row(target, row));
        if column.role == Role::Probability && probabilities.is_none() {
            return None;
        }
        let cell = distribution.map_or(cell, |found| found.class(row, probabilities.as_ref()));
        Some(Answer {
            score: f32::from(u8::from(target.is_correct(cell, truth))),
            text: kept(cell),
            read: kept(cell),
            is_unread: cell.is_empty(),
            error: (cell.is_empty() && distribution.is_some()).then(|| "no prediction".into()),
            probabilities: probabilities.map(Box::new),
            ..Answer::default()
        })
    }

    /// The ground truth in a cell. For regression it is a plain number, however the cell spells it.
    fn truth(&self, cell: &str) -> Option<Box<str>> {
        match self {
            Self::Predictions(predicted) if predicted.is_regression => Some(number(cell)?.to_string().into()),
            _ => kept(cell),
        }
    }

    /// Refuses score columns with cells that would otherwise be skipped or misread.
    fn check(&self, table: &Table) -> Result<(), TableProblem> {
        let Self::Scores(scores) = self else {
            return Ok(());
        };
        for column in &scores.columns {
            let is_text = |row: &Vec<String>| Cell::of(column.cell(row)) == Cell::Text;
            if column.cells.texts > 0
                && let Some(row) = table.rows.iter().position(is_text)
            {
                return Err(table.invalid_cell(
                    column,
                    row,
                    "a score, or an empty cell to exclude the record",
                ));
            }
            if column.cells.ratios > 0 && column.cells.highest > 1.0 {
                return Err(TableProblem::MixedNotation(column.name.clone()));
            }
        }
        Ok(())
    }
}

pub(super) fn number(cell: &str) -> Option<f32> {
    match Cell::of(cell) {
        Cell::Score(number) if cell.contains(char::is_numeric) => Some(number),
        _ => None,
    }
}

/// The runs of a table, with notes on how it was read.
pub(super) fn of(
    table: &Table,
    content: &Content<'_>,
    keys: &Keys,
    metric: &str,
) -> Result<FileRuns, ScoresError> {
    content.check(table).map_err(|problem| table.error(problem))?;
    let groups = keys.groups();
    let has_names = table.with(Role::Model).or(table.with(Role::MetricName)).is_some();
    if has_names && table.ids.is_empty() && groups.len() == table.rows.len() {
        return Err(ScoresError::Totals {
            path: table.path.clone(),
            fix: "pass a table with one row for each record",
        });
    }
    let mut sample = sample(table, content);
    let attributes = content.attributes(table, keys);
    let are_predictions = matches!(content, Content::Predictions(_));
    let target = content.target(table);
    let (mut runs, mut is_used) = (Vec::new(), vec![false; table.rows.len()]);
    for ((model, task), rows) in groups {
        for column in content.columns() {
            let mut run = Run {
                file: table.path.clone(),
                model: model_name(table, content, column, model),
                task: task.clone(),
                metric: metric.to_owned(),
                has_final_scale: column.cells.ratios > 0 || are_predictions,
                sample: std::mem::take(&mut sample),
                columns: names_of(&attributes),
                answers: Vec::with_capacity(rows.len()),
                ..Run::default()
            };
            for &at in &rows {
                let (Some(row), Some(id), Some(is_used)) =
                    (table.rows.get(at), keys.ids.get(at), is_used.get_mut(at))
                else {
                    continue;
                };
                let Some(answer) = content.answer(column, row) else {
                    continue;
                };
                let mut found = Found {
                    id: id.as_str().into(),
                    answer,
                    ..Found::default()
                };
                // Only the first result of a row carries what is known of its record.
                if !*is_used {
                    found.truth = target.and_then(|target| content.truth(target.cell(row)));
                    describe_record(table, &attributes, row, &mut found);
                    *is_used = !are_predictions || found.truth.is_some();
                    if let Some(weight) = table
                        .weight
                        .as_ref()
                        .filter(|_| *is_used && found.weight.is_none())
                    {
                        return Err(table.error(table.invalid_cell(weight, at, VALID_WEIGHT)));
                    }
                }
                match *is_used {
                    true => run.answers.push(found),
                    false => run.unlabelled.push(found),
                }
            }
            let failed = run.answers.iter().filter(|own| own.answer.error.is_some());
            run.failed = failed.count();
            runs.push(run);
        }
    }
    let unused = is_used.iter().filter(|is_used| !**is_used).count();
    let notes = notes(table, content, keys, unused);
    Ok(FileRuns { runs, notes })
}

fn sample(table: &Table, content: &Content<'_>) -> Sample {
    let mut sample = table.sample.clone();
    if let (Content::Predictions(_), Some(warning)) = (content, &table.left_out) {
        sample.warn(warning.clone());
    }
    for distribution in content.distributions() {
        sample.merge(distribution.sample.clone());
    }
    sample
}

fn describe_record(table: &Table, attributes: &[&Column], row: &[String], found: &mut Found) {
    let text = table.with(Role::Text);
    found.cells = cells(attributes.iter().map(|column| column.cell(row)));
    let cell = |column: Option<&Column>| Some(column?.cell(row)).filter(|cell| !cell.is_empty());
    found.person = cell(table.person.as_ref()).and_then(person);
    found.weight = cell(table.weight.as_ref()).and_then(sample_weight);
    found.site = cell(table.site.as_ref()).and_then(|cell| site(cell, |word| is_literal(&table.path, word)));
    found.print = cell(text).map(print);
    found.text = cell(text).and_then(kept);
}

/// A column that is named after a metric belongs to the model that the file is named after.
fn model_name(table: &Table, content: &Content<'_>, column: &Column, (model, variant): &Model) -> String {
    let own = content
        .distribution(column)
        .map_or(&column.name, |found| &found.name);
    let is_of_file =
        own.is_empty() || content.columns().len() == 1 && (column.is_bare_metric() || is_generic(own));
    let name = match table.path.file_stem() {
        _ if !model.is_empty() => model.clone(),
        _ if is_of_file && !variant.is_empty() => return variant.clone(),
        Some(stem) if is_of_file => stem.to_string_lossy().into_owned(),
        _ => own.clone(),
    };
    match variant.is_empty() {
        true => name,
        false => format!("{name} ({variant})"),
    }
}

pub(super) fn predictions_note(predicted: &Predicted<'_>) -> String {
    let name = &predicted.target.column.name;
    if predicted.is_regression {
        return format!(
            "The model columns are read as predictions of `{name}` and scored by absolute error. For classes, use `--target class`."
        );
    }
    let hint = match predicted.target.is_numeric() {
        true => " For regression, use `--target value`.",
        false => "",
    };
    format!("The model columns are read as predictions, which are correct if they equal `{name}`.{hint}")
}

/// Says that columns are read as scores, if they could be predictions.
fn scores_note(table: &Table, scores: &Scores<'_>) -> Option<String> {
    let are_models = scores.columns.iter().all(|c| c.role == Role::Other);
    let may_be_outputs = |c: &&Column| is_binary(c) || c.cells.usual_magnitude() > 0;
    let rest = match table.targets().first() {
        Some(target) if table.label.is_some() => format!(", and are not compared with `{}`", target.name),
        Some(target) if is_binary(target) => format!(
            ", and are not compared with `{}`. If they are predicted classes, use `{}`",
            target.name,
            advised("--label", &target.name)
        ),
        None if scores.columns.len() > 1 && scores.columns.iter().all(may_be_outputs) => {
            let note =
                "Each column is read as a model's scores. If one is the ground truth, name it with --label.";
            return are_models.then(|| note.to_owned());
        }
        _ => return None,
    };
    (are_models && scores.metric.is_none())
        .then(|| format!("The model columns are read as scores, where 1 means correct{rest}."))
}

fn notes(table: &Table, content: &Content<'_>, keys: &Keys, unused: usize) -> Vec<String> {
    let (path, mut notes) = (table.path.display(), table.notes.clone());
    let (kind, needed, alternatives) = match content {
        Content::Scores(scores) => {
            notes.extend(scores.note.clone());
            notes.extend(scores_note(table, scores));
            ("score", "score", scores.alternatives.as_slice())
        }
        Content::Predictions(predicted) => {
            if predicted.columns.iter().any(|c| c.role != Role::Probability) {
                notes.push(predictions_note(predicted));
            }
            let has_gaps = |c: &&Column| c.role == Role::Probability && c.cells.scores < table.rows.len();
            let needed = match predicted.columns.iter().all(has_gaps) {
                true => "ground truth or no probability",
                false => "ground truth",
            };
            ("prediction", needed, &[][..])
        }
    };
    let is_long = table.with(Role::Model).is_some();
    let is_ignored = |column: &&Column| {
        let could_matter = match column.role {
            Role::Metric => true,
            Role::Probability => !content
                .distributions()
                .iter()
                .any(|found| found.columns.contains(column)),
            Role::Prediction if is_bare_prediction(&column.name) => false,
            Role::Other | Role::Prediction | Role::Setting | Role::Detail | Role::Repetition => !is_long,
            // A model may be called `reference`.
            Role::Target => kind == "score" && column.cells.fractional > 0 && column.cells.highest <= 1.0,
            _ => false,
        };
        could_matter
            && !content.columns().contains(column)
            && !alternatives.contains(column)
            && !keys.used.contains(&column.at)
    };
    let ignored: Vec<&Column> = table.columns.iter().filter(is_ignored).collect();
    if !ignored.is_empty() {
        let tested = match content
            .attributes(table, keys)
            .iter()
            .any(|column| ignored.contains(column))
        {
            true => " Those that describe the records are still searched for findings.",
            false => "",
        };
        notes.push(format!(
            "These columns of {path} do not look like the other {kind} columns and are ignored: {}.{tested}",
            list(&names_of(&ignored))
        ));
    }
    if unused > 0 {
        let rows = table.rows.len();
        notes.push(format!(
            "{unused} of {rows} rows of {path} have no {needed} and are excluded."
        ));
    }
    notes.extend(keys.notes.iter().cloned());
    notes
}
