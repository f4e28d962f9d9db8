//! Reads a predictions file back, also after another program has saved it again.

use std::collections::HashMap;
use std::fs::File;
use std::io::{BufReader, Read as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;

use fieldmark_eval::{Answer, Probabilities};
use fieldmark_node_data::{VALID_WEIGHT, alike, named_person, named_weights, sample_weight, whole_number};
use fieldmark_results::{Sample, SampleWarning};
use fieldmark_tables::ParquetReader;
use serde::de::{Deserialize as _, IgnoredAny};

use super::{
    ABSOLUTE_ERROR, COLUMNS, COLUMNS_REQUIRED, DESCRIPTION, FileType, OK, PERSON, SITE, TRUNCATED,
    UNLABELLED, UNPARSED, WEIGHT, unescaped,
};
use crate::error::ScoresError;
use crate::format::Format;
use crate::json::{self, Fields, Words};
use crate::lines;
use crate::metric::Wanted;
use crate::run::{FileRuns, Found, Run, View, cells, is_literal, person, print, site};
use crate::{Options, TableProblem};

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
    options: &Options,
) -> Result<Option<FileRuns>, ScoresError> {
    let open = || File::open(path).map_err(ScoresError::io(path));
    let mut runs = Runs::new(path, wanted.is_raw, options);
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
    options: &Options,
    names: &[String],
    rows: &[Vec<String>],
) -> Result<Option<FileRuns>, ScoresError> {
    let mut runs = Runs::new(path, wanted.is_raw, options);
    let Some(places) = runs.places(names)? else {
        return Ok(None);
    };
    for row in rows {
        runs.add(&places, |at| row.get(at).map(|cell| unescaped(cell)))?;
    }
    runs.finish(wanted.metric).map(Some)
}

/// Whether these are the columns of a predictions file.
pub(crate) fn is_header<'n>(names: impl Iterator<Item = &'n str> + Clone) -> bool {
    let mut required = COLUMNS.iter().take(COLUMNS_REQUIRED);
    required.all(|column| names.clone().any(|name| name == *column))
}

/// Whether the record just read has Spark's `\"`, which the `csv` crate takes for a closing quote. It then returns a value whose RFC 4180
/// spelling is not in the file.
fn has_escapes(reader: &csv::Reader<File>, record: &csv::StringRecord) -> bool {
    let is_misread = |value: &str| {
        let start = record.position().map_or(0, csv::Position::byte);
        let mut written =
            vec![0; usize::try_from(reader.position().byte().saturating_sub(start)).unwrap_or(0)];
        reader.get_ref().read_exact_at(&mut written, start).is_err()
            || !String::from_utf8_lossy(&written).contains(&format!("\"{}\"", value.replace('"', "\"\"")))
    };
    record.as_slice().contains('\\') && record.iter().filter(|value| value.contains('"')).any(is_misread)
}

/// Where the columns are in a file.
#[derive(Default)]
struct Places {
    columns: [Option<usize>; COLUMNS.len()],
    weight: Option<usize>,
    person: Option<usize>,
    site: Option<usize>,
    /// Whether Fieldmark wrote the sites, or the format has missing values of its own.
    has_literal_sites: bool,
    description: Option<usize>,
    /// The columns that were added to the file, which describe the records.
    attributes: Vec<usize>,
}

/// The rows so far, by model.
struct Runs<'p> {
    path: &'p Path,
    names: Vec<String>,
    /// The names of [`Places::attributes`].
    attributes: Vec<String>,
    runs: Vec<Run>,
    rows: usize,
    /// Whether any score is accepted.
    is_raw: bool,
    options: &'p Options,
    /// What the header shows about the rows.
    sample: Sample,
    /// What the run that wrote the file knew about them.
    stored: Sample,
    /// By model, the record whose row has the description. A second one shows that files were concatenated.
    first_ids: HashMap<String, String>,
    /// The last repetition, and how often the repetitions have started again. A record may have
    /// several rows in one slice.
    seen: HashMap<RowKey, (u32, u32)>,
    notes: Vec<String>,
}

impl<'p> Runs<'p> {
    fn new(path: &'p Path, is_raw: bool, options: &'p Options) -> Self {
        Self {
            path,
            names: Vec::new(),
            attributes: Vec::new(),
            runs: Vec::new(),
            rows: 0,
            is_raw,
            options,
            sample: Sample::default(),
            stored: Sample::default(),
            first_ids: HashMap::new(),
            seen: HashMap::new(),
            notes: Vec::new(),
        }
    }

    /// Finds the columns; `None` if they are not those of a predictions file.
    fn places(&mut self, names: &[String]) -> Result<Option<Places>, ScoresError> {
        if !is_header(names.iter().map(String::as_str)) {
            return Ok(None);
        }
        let place = |column: &str| names.iter().position(|name| name == column);
        let mut places = Places {
            columns: COLUMNS.map(place),
            ..Places::default()
        };
        if self.is_raw {
            return Ok(Some(places));
        }
        let description = place(DESCRIPTION);
        // A flag may repeat the name that a stored column had in the dataset, which `described` checks.
        let find = |stated: Option<&String>, stored: &str| {
            let stated = stated.and_then(|stated| names.iter().position(|name| alike(name, stated)));
            stated.or(description.and(place(stored)))
        };
        places.description = description;
        let reading = &self.options.reading;
        let is_attribute = |name: &str| reading.attributes.iter().any(|own| alike(own, name));
        let refused = |refusal| ScoresError::table(self.path, TableProblem::Refused(refusal));
        if !reading.no_weight {
            places.weight = find(self.options.weight.as_ref(), WEIGHT);
            if places.weight.is_none() && self.options.weight.is_none() {
                places.weight = named_weights(names, is_attribute)
                    .map_err(refused)?
                    .and_then(|name| place(&name));
            }
        }
        if !reading.no_person {
            places.person = find(reading.person.as_ref(), PERSON);
            if places.person.is_none() && reading.person.is_none() {
                let named =
                    named_person(names, |name| name == PERSON || is_attribute(name)).map_err(refused)?;
                places.person = place(named.as_deref().unwrap_or(PERSON));
            }
        }
        places.site = find(self.options.site.as_ref(), SITE);
        places.has_literal_sites = places.site == description.and(place(SITE));
        let name = |place: Option<usize>| names.get(place?).cloned();
        self.sample.weight_column = name(places.weight);
        self.sample.person_column = name(places.person);
        self.sample.site_column = name(places.site);
        self.names = names.to_vec();
        self.find_attributes(&mut places)?;
        Ok(Some(places))
    }

    fn find_attributes(&mut self, places: &mut Places) -> Result<(), ScoresError> {
        let mut stated = self.options.reading.attributes.iter();
        if let Some(name) = stated.find(|stated| !self.names.iter().any(|name| alike(name, stated))) {
            let problem = TableProblem::UnknownColumn {
                flag: "--attributes",
                name: name.clone(),
                known: self.names.clone(),
            };
            return Err(ScoresError::table(self.path, problem));
        }
        let taken = [places.weight, places.person, places.site, places.description];
        let is_added = |(at, name): &(usize, String)| {
            !(name.is_empty()
                || COLUMNS.contains(&name.as_str())
                || [PERSON, WEIGHT].contains(&name.as_str())
                || taken.contains(&Some(*at)))
        };
        (places.attributes, self.attributes) =
            self.names.iter().cloned().enumerate().filter(is_added).unzip();
        Ok(())
    }

    /// The error for a cell of the current row.
    fn invalid(&self, column: &str, cell: &str, expected: &'static str) -> ScoresError {
        let problem = TableProblem::Cell {
            column: column.to_owned(),
            row: format!("row {}", self.rows),
            value: cell.chars().take(80).collect(),
            expected,
        };
        ScoresError::table(self.path, problem)
    }

    fn read_csv(&mut self, start: impl std::io::Read, file: File) -> Result<bool, ScoresError> {
        // The reader of tables refuses a stray quote, with which one record would swallow others.
        if self.is_raw {
            return Ok(false);
        }
        let mut start = csv::Reader::from_reader(start);
        let names = start.headers().cloned().unwrap_or_default();
        let Some(places) = self.places(&Vec::from_iter(names.iter().map(str::to_owned)))? else {
            return Ok(false);
        };
        let (mut file, mut record) = (csv::Reader::from_reader(file), csv::StringRecord::new());
        loop {
            match file.read_record(&mut record) {
                Ok(true) if has_escapes(&file, &record) => return Ok(false),
                Ok(true) => self.add(&places, |at| record.get(at).map(unescaped))?,
                Ok(false) => return Ok(true),
                // The reader of tables knows other encodings.
                Err(error) if matches!(error.kind(), csv::ErrorKind::Utf8 { .. }) => return Ok(false),
                // It also knows Spark's backslash escapes.
                Err(_) if record.as_slice().contains('\\') => return Ok(false),
                Err(error) => return Err(ScoresError::io(self.path)(error.into())),
            }
        }
    }

    fn read_parquet(&mut self, file: File) -> Result<bool, ScoresError> {
        let Ok(file) = ParquetReader::open(file) else {
            return Ok(false);
        };
        let Some(places) = self.places(file.names())? else {
            return Ok(false);
        };
        for row in file.rows() {
            let row = row.map_err(|error| ScoresError::io(self.path)(std::io::Error::other(error)))?;
            self.add(&places, |at| row.get(at).map(String::as_str))?;
        }
        Ok(true)
    }

    fn read_json(&mut self, file: File) -> Result<bool, ScoresError> {
        let mut start = serde_json::Deserializer::from_reader(BufReader::new(file));
        let first = Fields::<IgnoredAny>::deserialize(&mut start).unwrap_or_default();
        let mut names = Vec::from_iter(first.0.iter().map(|(name, _)| name.to_string()));
        // Later lines may have fields that the first lacks.
        for column in COLUMNS.into_iter().skip(COLUMNS_REQUIRED).map(str::to_owned) {
            if !names.contains(&column) {
                names.push(column);
            }
        }
        let Some(places) = self.places(&names)? else {
            return Ok(false);
        };
        let torn = lines::each(self.path, Format::Predictions, |line| {
            let Fields::<Words<'_>>(fields) = json::line(line)?;
            let field = |column: &str| {
                fields
                    .iter()
                    .find(|(name, _)| name == column)
                    .map(|(_, value)| &*value.0)
            };
            Ok(self.add(&places, |at| field(names.get(at)?))?)
        })?;
        self.notes.extend(torn);
        Ok(true)
    }

    fn add<'a>(
        &mut self,
        places: &Places,
        field: impl Fn(usize) -> Option<&'a str>,
    ) -> Result<(), ScoresError> {
        let cell = |place: Option<usize>| place.and_then(&field).unwrap_or_default();
        let row = places.columns.map(cell);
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
        let [id, model, _, score, _, _, target, _, _, _, _, status, ..] = row;
        // A private report reads the same rows as from a file without the unlabelled ones.
        if status == UNLABELLED && self.is_raw {
            return Ok(());
        }
        if status == UNLABELLED && !target.is_empty() {
            return Err(self.invalid("status", status, "`ok` and a score in a row that has a target"));
        }
        let description = cell(places.description);
        if !description.is_empty() {
            let stored = serde_json::from_str(description);
            let stored = stored.map_err(|_| self.invalid(DESCRIPTION, description, "a JSON object"))?;
            self.stored.merge(stored);
            let first = self
                .first_ids
                .entry(model.to_owned())
                .or_insert_with(|| id.to_owned());
            if first.as_str() != id && self.sample.person_column.as_deref() == Some(PERSON) {
                self.sample.warn(SampleWarning::UnlinkedPersons);
            }
        }
        let weight = sample_weight(cell(places.weight));
        if let Some(column) = &self.sample.weight_column
            && weight.is_none()
            && status != UNLABELLED
        {
            return Err(self.invalid(column, cell(places.weight), VALID_WEIGHT));
        }
        // Another program may have saved `3` as `3.0`.
        let target = whole_number(target).unwrap_or(target);
        let found = Found {
            id: id.into(),
            print: Some(print(target)),
            cells: cells(places.attributes.iter().map(|at| cell(Some(*at)))),
            truth: text(target),
            answer: self.answer(row)?,
            stated: number(score),
            person: person(cell(places.person)),
            site: site(cell(places.site), |word| {
                places.has_literal_sites || is_literal(self.path, word)
            }),
            weight,
            ..Found::default()
        };
        self.push(row, found);
        Ok(())
    }

    /// Adds a row's result to the run of its model.
    fn push(&mut self, row: Row<'_>, mut found: Found) {
        let [
            id,
            model,
            _,
            _,
            _,
            _,
            _,
            metric,
            slice,
            repetition,
            response,
            status,
            ..,
        ] = row;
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
                columns: self.attributes.clone(),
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
        found.view = (view != View::default()).then(|| Box::new(view));
        let has_response = !response.is_empty() || [UNPARSED, TRUNCATED].contains(&status);
        let has_failed = found.answer.error.is_some() && !has_response && metric != ABSOLUTE_ERROR;
        match self.runs.get_mut(place) {
            Some(run) if status == UNLABELLED => run.unlabelled.push(found),
            Some(run) => {
                run.failed += usize::from(has_failed);
                run.answers.push(found);
            }
            None => {}
        }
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
            .or((self.is_raw || status == UNLABELLED).then_some(0.0))
        else {
            return Err(self.invalid("score", score, expected));
        };
        let is_parsed = status == OK || (["", UNLABELLED].contains(&status) && error.is_empty());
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
            let expected = "a JSON object with the probabilities of 1 to 256 classes";
            return Err(self.invalid(column, cell, expected));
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

    /// The stored description, with the columns that were read. These keep their names in the dataset, unless a flag names them.
    fn described(&self) -> Result<Sample, TableProblem> {
        let name = |flag, stated: Option<&String>, read: Option<&String>, stored: Option<String>| {
            let stored = read.and(stored);
            let mut names = stored.into_iter().chain(read.cloned());
            match stated.filter(|_| !self.is_raw) {
                None => Ok(names.next()),
                Some(stated) => names.find(|name| alike(name, stated)).map(Some).ok_or_else(|| {
                    TableProblem::UnknownColumn {
                        flag,
                        name: stated.clone(),
                        known: self.names.clone(),
                    }
                }),
            }
        };
        let Options {
            weight,
            site,
            reading,
            ..
        } = self.options;
        let read = &self.sample;
        let mut sample = self.stored.clone();
        // For a file without persons, another file may have them.
        let person = read.person_column.as_ref().and(reading.person.as_ref());
        sample.person_column = name(
            "--person",
            person,
            read.person_column.as_ref(),
            sample.person_column,
        )?;
        sample.weight_column = name(
            "--weight",
            weight.as_ref(),
            read.weight_column.as_ref(),
            sample.weight_column,
        )?;
        sample.site_column = name(
            "--site",
            site.as_ref(),
            read.site_column.as_ref(),
            sample.site_column,
        )?;
        sample.merge(read.clone());
        Ok(sample)
    }

    fn finish(mut self, requested: Option<&str>) -> Result<FileRuns, ScoresError> {
        let sample = self
            .described()
            .map_err(|problem| ScoresError::table(self.path, problem))?;
        if let Some(run) = self.runs.first_mut() {
            run.sample = sample;
        }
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
