//! Reads a predictions file back, also after another program has saved it again.

use std::collections::HashMap;
use std::fs::File;
use std::io::{BufReader, Read as _};
use std::path::Path;
use std::sync::Arc;

use fieldmark_eval::{Answer, Probabilities};
use fieldmark_node_data::{VALID_WEIGHT, alike, looks_like_weights, sample_weight, unweighted_note};
use fieldmark_tables::ParquetReader;
use serde::de::{Deserialize as _, IgnoredAny};

use super::{ABSOLUTE_ERROR, COLUMNS, COLUMNS_REQUIRED, FileType, OK, TRUNCATED, UNPARSED, unescaped};
use crate::TableProblem;
use crate::error::ScoresError;
use crate::format::Format;
use crate::json::{self, Fields, Words};
use crate::lines;
use crate::metric::Wanted;
use crate::run::{FileRuns, Found, Run, View, print};

/// Most bytes that are read to recognise the header of a CSV file.
const HEADER_BYTES_MAX: u64 = 4096;

/// The fields of a row in the order of [`COLUMNS`]; empty where there is no value.
type Row<'a> = [&'a str; COLUMNS.len()];

/// The run, the id and the slice of a row.
type RowKey = (usize, Box<str>, Box<str>);

/// Reads a file in one of the formats that are written; `None` if it is some other file.
pub(crate) fn read(
    path: &Path,
    wanted: Wanted<'_>,
    weight: Option<&str>,
) -> Result<Option<FileRuns>, ScoresError> {
    let open = || File::open(path).map_err(ScoresError::io(path));
    let mut runs = Runs::new(path, wanted.is_raw, weight);
    let is_read = match FileType::of(path) {
        Some(FileType::Csv) => runs.read_csv(open()?.take(HEADER_BYTES_MAX), open()?)?,
        Some(FileType::Parquet) => runs.read_parquet(open()?)?,
        Some(FileType::JsonLines) => runs.read_json(open()?)?,
        None => false,
    };
    is_read.then(|| runs.finish(wanted.metric)).transpose()
}

/// Reads the cells of any table, such as a workbook; `None` if it has other columns.
pub(crate) fn read_resaved(
    path: &Path,
    wanted: Wanted<'_>,
    weight: Option<&str>,
    names: &[String],
    rows: &[Vec<String>],
) -> Result<Option<FileRuns>, ScoresError> {
    let Some(places) = Places::of(names.iter().map(String::as_str)) else {
        return Ok(None);
    };
    let mut runs = Runs::new(path, wanted.is_raw, weight);
    let weight = runs.weight_column(names.iter().map(String::as_str))?;
    for row in rows {
        let field = |at: usize| row.get(at).map(|cell| unescaped(cell));
        runs.add(places.row(field), weight.and_then(field))?;
    }
    runs.finish(wanted.metric).map(Some)
}

/// Whether these are the columns of a predictions file.
pub(crate) fn is_header<'n>(names: impl Iterator<Item = &'n str> + Clone) -> bool {
    Places::of(names).is_some()
}

/// Where each of the [`COLUMNS`] is in a file.
struct Places([Option<usize>; COLUMNS.len()]);

impl Places {
    fn of<'n>(names: impl Iterator<Item = &'n str> + Clone) -> Option<Self> {
        let places = COLUMNS.map(|column| names.clone().position(|name| name == column));
        places
            .iter()
            .take(COLUMNS_REQUIRED)
            .all(Option::is_some)
            .then_some(Self(places))
    }

    fn row<'a>(&self, field: impl Fn(usize) -> Option<&'a str>) -> Row<'a> {
        self.0.map(|place| place.and_then(&field).unwrap_or_default())
    }
}

/// The rows so far, by model.
struct Runs<'p> {
    path: &'p Path,
    runs: Vec<Run>,
    rows: usize,
    /// Whether any score is accepted.
    is_raw: bool,
    /// The column that `--weight` names.
    weight: Option<&'p str>,
    /// The last repetition, and how often the repetitions have started again. A record may have
    /// several rows in one slice.
    seen: HashMap<RowKey, (u32, u32)>,
    notes: Vec<String>,
}

impl<'p> Runs<'p> {
    fn new(path: &'p Path, is_raw: bool, weight: Option<&'p str>) -> Self {
        Self {
            path,
            runs: Vec::new(),
            rows: 0,
            is_raw,
            weight,
            seen: HashMap::new(),
            notes: Vec::new(),
        }
    }

    /// The index of the weight column. Without `--weight`, a column that looks like one gets a warning.
    fn weight_column<'n>(
        &mut self,
        names: impl Iterator<Item = &'n str> + Clone,
    ) -> Result<Option<usize>, ScoresError> {
        let Some(stated) = self.weight else {
            let unused = names.filter(|name| !self.is_raw && looks_like_weights(name));
            self.notes.extend(unused.map(unweighted_note));
            return Ok(None);
        };
        let found = names.clone().position(|name| alike(name, stated));
        found.map(Some).ok_or_else(|| {
            let problem = TableProblem::UnknownColumn {
                flag: "--weight",
                name: stated.to_owned(),
                known: names.map(str::to_owned).collect(),
            };
            ScoresError::table(self.path, problem)
        })
    }

    /// The weight of the current row, if `--weight` is given.
    fn parsed_weight(&self, cell: Option<&str>) -> Result<Option<f64>, ScoresError> {
        let cell = cell.unwrap_or_default();
        let parse = |column: &str| {
            sample_weight(cell).ok_or_else(|| {
                let problem = TableProblem::Cell {
                    column: column.to_owned(),
                    row: format!("row {}", self.rows),
                    value: cell.chars().take(60).collect(),
                    expected: VALID_WEIGHT,
                };
                ScoresError::table(self.path, problem)
            })
        };
        self.weight.map(parse).transpose()
    }

    fn read_csv(&mut self, start: impl std::io::Read, file: File) -> Result<bool, ScoresError> {
        // The reader of tables refuses a stray quote, with which one record would swallow others.
        if self.is_raw {
            return Ok(false);
        }
        let mut start = csv::Reader::from_reader(start);
        let names = start.headers().cloned().unwrap_or_default();
        let Some(places) = Places::of(names.iter()) else {
            return Ok(false);
        };
        let weight = self.weight_column(names.iter())?;
        let (mut file, mut record) = (csv::Reader::from_reader(file), csv::StringRecord::new());
        loop {
            match file.read_record(&mut record) {
                Ok(true) => self.add(
                    places.row(|at| record.get(at).map(unescaped)),
                    weight.and_then(|at| record.get(at)),
                )?,
                Ok(false) => return Ok(true),
                // The reader of tables knows other encodings.
                Err(error) if matches!(error.kind(), csv::ErrorKind::Utf8 { .. }) => return Ok(false),
                Err(error) => return Err(ScoresError::io(self.path)(error.into())),
            }
        }
    }

    fn read_parquet(&mut self, file: File) -> Result<bool, ScoresError> {
        let Ok(file) = ParquetReader::open(file) else {
            return Ok(false);
        };
        let Some(places) = Places::of(file.names().iter().map(String::as_str)) else {
            return Ok(false);
        };
        let weight = self.weight_column(file.names().iter().map(String::as_str))?;
        for row in file.rows() {
            let row = row.map_err(|error| ScoresError::io(self.path)(std::io::Error::other(error)))?;
            let field = |at: usize| row.get(at).map(String::as_str);
            self.add(places.row(field), weight.and_then(field))?;
        }
        Ok(true)
    }

    fn read_json(&mut self, file: File) -> Result<bool, ScoresError> {
        let mut start = serde_json::Deserializer::from_reader(BufReader::new(file));
        let first = Fields::<IgnoredAny>::deserialize(&mut start).unwrap_or_default();
        if Places::of(first.0.iter().map(|(name, _)| &**name)).is_none() {
            return Ok(false);
        }
        let weight = self.weight_column(first.0.iter().map(|(name, _)| &**name))?;
        let weight = weight.and_then(|at| first.0.get(at)).map(|(name, _)| &**name);
        let torn = lines::each(self.path, Format::Predictions, |line| {
            let Fields::<Words<'_>>(fields) = json::line(line)?;
            let field = |column: &str| {
                fields
                    .iter()
                    .find(|(name, _)| name == column)
                    .map(|(_, value)| &*value.0)
            };
            Ok(self.add(
                COLUMNS.map(|column| field(column).unwrap_or_default()),
                weight.and_then(field),
            )?)
        })?;
        self.notes.extend(torn);
        Ok(true)
    }

    fn add(&mut self, row: Row<'_>, weight: Option<&str>) -> Result<(), ScoresError> {
        // Concatenated files repeat the header, and spreadsheets add empty rows.
        if row
            .iter()
            .take(COLUMNS_REQUIRED)
            .eq(COLUMNS.iter().take(COLUMNS_REQUIRED))
            || row == Row::default()
        {
            return Ok(());
        }
        self.rows += 1;
        let [
            id,
            model,
            _,
            score,
            _,
            _,
            target,
            metric,
            slice,
            repetition,
            response,
            status,
            ..,
        ] = row;
        let (answer, weight) = (self.answer(row)?, self.parsed_weight(weight)?);
        let place = self
            .runs
            .iter()
            .position(|run| run.model == model && run.metric == metric);
        let place = place.unwrap_or_else(|| {
            self.runs.push(Run {
                file: self.path.to_owned(),
                model: model.to_owned(),
                metric: metric.to_owned(),
                has_final_scale: true,
                ..Run::default()
            });
            self.runs.len() - 1
        });
        let repetition = count(repetition).unwrap_or(1);
        let (_, occurrence) = *(self.seen.entry((place, id.into(), slice.into())))
            .and_modify(|(last, occurrence)| {
                *occurrence += u32::from(repetition <= *last);
                *last = repetition;
            })
            .or_insert((repetition, 0));
        let view = View {
            slice: text(slice),
            occurrence,
        };
        if let Some(run) = self.runs.get_mut(place) {
            let has_response = !response.is_empty() || [UNPARSED, TRUNCATED].contains(&status);
            run.failed += usize::from(answer.error.is_some() && !has_response && metric != ABSOLUTE_ERROR);
            run.answers.push(Found {
                id: id.into(),
                view: (view != View::default()).then(|| Box::new(view)),
                print: Some(target_print(target)),
                truth: text(target),
                answer,
                stated: number(score),
                weight,
                ..Found::default()
            });
        }
        Ok(())
    }

    fn answer(&self, row: Row<'_>) -> Result<Answer, ScoresError> {
        let [
            _,
            _,
            prediction,
            score,
            latency,
            error,
            _,
            metric,
            _,
            _,
            response,
            status,
            input,
            output,
            ..,
        ] = row;
        let (is_valid, expected): (fn(f32) -> bool, _) = match metric {
            ABSOLUTE_ERROR => (|score| score >= 0.0 || score.is_nan(), "an error of 0 or more"),
            _ => (|score| (0.0..=1.0).contains(&score), "a score from 0 to 1"),
        };
        let value = if score.is_empty() {
            Some(f32::NAN)
        } else {
            number(score)
        };
        let Some(value) = value
            .filter(|value| is_valid(*value))
            .or(self.is_raw.then_some(0.0))
        else {
            let problem = TableProblem::Cell {
                column: "score".to_owned(),
                row: format!("row {}", self.rows),
                value: score.to_owned(),
                expected,
            };
            return Err(ScoresError::table(self.path, problem));
        };
        let is_parsed = status == OK || (status.is_empty() && error.is_empty());
        Ok(Answer {
            score: value,
            text: text(response),
            read: text(prediction).filter(|_| is_parsed || prediction != response),
            is_unread: !is_parsed && status != TRUNCATED,
            is_truncated: status == TRUNCATED,
            error: text(error),
            seconds: number(latency),
            tokens_in: count(input),
            tokens_out: count(output),
            probabilities: self.probabilities(row)?,
        })
    }

    fn probabilities(&self, row: Row<'_>) -> Result<Option<Box<Probabilities>>, ScoresError> {
        let [_, model, .., positive, of_classes, of_labels] = row;
        let (column, cell) = if of_labels.is_empty() {
            ("probabilities", of_classes)
        } else {
            ("label_probabilities", of_labels)
        };
        if cell.is_empty() || self.is_raw {
            return Ok(None);
        }
        let members = serde_json::from_str::<Fields<'_, f32>>(cell)
            .map(|fields| fields.0)
            .unwrap_or_default();
        let are_valid = members.iter().all(|(_, value)| (0.0..=1.0).contains(value));
        if !are_valid || !(1..=Probabilities::CLASSES_MAX).contains(&members.len()) {
            let problem = TableProblem::Cell {
                column: column.to_owned(),
                row: format!("row {}", self.rows),
                value: cell.chars().take(80).collect(),
                expected: "a JSON object with the probabilities of 1 to 256 classes",
            };
            return Err(ScoresError::table(self.path, problem));
        }
        // The rows of a model share their class names.
        let names = members.iter().map(|(name, _)| &**name);
        let run = self.runs.iter().find(|run| run.model == model);
        let last = run.and_then(|run| run.answers.last()?.answer.probabilities.as_deref());
        let last = last.filter(|last| names.clone().eq(last.classes.iter().map(String::as_str)));
        Ok(Some(Box::new(Probabilities {
            classes: last.map_or_else(
                || names.map(str::to_owned).collect(),
                |last| Arc::clone(&last.classes),
            ),
            values: members.iter().map(|(_, value)| *value).collect(),
            positive: number(positive),
            is_multi_label: !of_labels.is_empty(),
        })))
    }

    fn finish(self, requested: Option<&str>) -> Result<FileRuns, ScoresError> {
        let Self {
            path, runs, notes, ..
        } = self;
        let path = path.to_owned();
        match (runs.first(), requested) {
            (None, _) => Err(ScoresError::NoScores {
                path,
                reason: ": it has no rows".to_owned(),
            }),
            (Some(run), Some(metric)) if run.metric != metric => Err(ScoresError::UnknownMetric {
                path,
                asked: metric.to_owned(),
                known: vec![run.metric.clone()],
            }),
            _ => Ok(FileRuns { runs, notes }),
        }
    }
}

fn text(field: &str) -> Option<Box<str>> {
    (!field.is_empty()).then(|| field.into())
}

/// Spreadsheets may save a decimal comma.
fn number<T: std::str::FromStr>(field: &str) -> Option<T> {
    field
        .parse()
        .or_else(|_| field.trim().replacen(',', ".", 1).parse())
        .ok()
}

/// pandas saves whole numbers as `3.0` beside missing values.
fn count(field: &str) -> Option<u32> {
    field.strip_suffix(".0").unwrap_or(field).parse().ok()
}

/// Equal for equal targets, also where another program has saved `3` as `3.0`.
fn target_print(target: &str) -> u64 {
    print(
        target
            .strip_suffix(".0")
            .filter(|whole| whole.parse::<i64>().is_ok())
            .unwrap_or(target),
    )
}
