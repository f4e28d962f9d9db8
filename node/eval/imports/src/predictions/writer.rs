//! Writes a predictions file as a stream, into an unnamed file that is copied to its path when it is complete.
//! A killed process therefore leaves no records behind.

use std::fmt;
use std::fs::File;
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, BufWriter, Seek as _, Write as _};
use std::path::{Path, PathBuf};

use fieldmark_eval::{Answer, Probabilities, Samples, Scored};
use fieldmark_results::Sample;
use fieldmark_tables::{ParquetWriter, Table, Values};
use tempfile::NamedTempFile;

use super::{
    COLUMNS, DESCRIPTION, FAILED, FileType, OK, PERSON, SITE, TRUNCATED, UNLABELLED, UNPARSED, WEIGHT,
    escaped,
};
use crate::error::ScoresError;

/// A Parquet row group ends at this many rows or bytes of text, which bounds the memory.
const GROUP_ROWS_MAX: usize = 1 << 15;
const GROUP_BYTES_MAX: usize = 16 << 20;

/// Writes one row for each record, model and repetition; [`crate::read`] reads the file back.
///
/// The file is readable only by its owner, and appears when [`Self::finish`] succeeds. Dropping the writer leaves no file.
/// Memory does not grow with the number of rows.
pub struct PredictionsWriter {
    path: PathBuf,
    metric: String,
    models: Vec<String>,
    names: Vec<&'static str>,
    /// The sample as JSON, until the first record is written.
    description: Option<String>,
    /// The random key of the persons' pseudonyms. A person's own hash must not leave the data directory.
    pseudonyms: RandomState,
    sink: Sink,
}

impl fmt::Debug for PredictionsWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PredictionsWriter")
            .field("path", &self.path)
            .finish_non_exhaustive()
    }
}

impl PredictionsWriter {
    /// Checks the extension of a path, without touching the file system.
    ///
    /// # Errors
    /// If it is not `.csv`, `.parquet` or `.jsonl`.
    pub fn check(path: &Path) -> Result<(), ScoresError> {
        file_type(path).map(drop)
    }

    /// Starts a file with the models, the metric and the description of these samples.
    ///
    /// # Errors
    /// If the extension is not supported, the file exists, or its directory cannot be written to.
    pub fn of(path: &Path, samples: &Samples) -> Result<Self, ScoresError> {
        let file_type = file_type(path)?;
        if path.symlink_metadata().is_ok() {
            return Err(failure(path, io::ErrorKind::AlreadyExists.into()));
        }
        // The kind alone, because the full error names the temporary file.
        let file =
            tempfile::tempfile_in(directory(path)).map_err(|error| failure(path, error.kind().into()))?;
        // Notes are about how another file was read.
        let sample = Sample {
            notes: Vec::new(),
            ..samples.sample.clone()
        };
        let mut names = COLUMNS.to_vec();
        names.extend(sample.weight_column.is_some().then_some(WEIGHT));
        names.extend(sample.person_column.is_some().then_some(PERSON));
        names.extend(sample.site_column.is_some().then_some(SITE));
        names.extend((sample != Sample::default()).then_some(DESCRIPTION));
        Ok(Self {
            path: path.to_owned(),
            metric: samples.metric.clone(),
            models: samples.models.clone(),
            description: Some(serde_json::to_string(&sample).map_err(|error| failure(path, error.into()))?),
            pseudonyms: RandomState::new(),
            sink: Sink::new(file_type, file, &names).map_err(|error| failure(path, error))?,
            names,
        })
    }

    /// Appends the rows of a record. Repetitions are numbered from 1.
    ///
    /// # Errors
    /// If writing fails; the writer should then be dropped.
    pub fn push(&mut self, record: &Scored) -> Result<(), ScoresError> {
        self.write(record, status)
    }

    /// Appends the rows of one of [`Samples::unlabelled`], without scores.
    ///
    /// # Errors
    /// As [`Self::push`].
    pub fn push_unlabelled(&mut self, record: &Scored) -> Result<(), ScoresError> {
        self.write(record, |_| UNLABELLED)
    }

    fn write(&mut self, record: &Scored, status: fn(&Answer) -> &'static str) -> Result<(), ScoresError> {
        let description = self.description.take();
        let person = record
            .person
            .map(|person| format!("p{:016x}", self.pseudonyms.hash_one(person)));
        let of_record = self.names.iter().skip(COLUMNS.len()).map(|name| match *name {
            WEIGHT => Field::Weight(record.weight),
            PERSON => Field::Text(person.as_deref()),
            SITE => Field::Text(record.site.as_deref()),
            _ => Field::Text(description.as_deref()),
        });
        let of_record = Vec::from_iter(of_record);
        for (model, answers) in self.models.iter().zip(&record.answers) {
            for (answer, repetition) in answers.iter().zip(1..) {
                let object = answer.probabilities.as_deref().map(json_object);
                let own = row(
                    record,
                    model,
                    &self.metric,
                    answer,
                    object.as_deref(),
                    status(answer),
                    repetition,
                );
                let row = [own.as_slice(), of_record.as_slice()].concat();
                self.sink
                    .push(&self.names, &row)
                    .map_err(|error| failure(&self.path, error))?;
            }
        }
        Ok(())
    }

    /// Completes the file and gives it its name.
    ///
    /// # Errors
    /// If writing fails, or a file of that name has appeared since [`Self::of`].
    pub fn finish(self) -> Result<(), ScoresError> {
        let written = self.sink.finish().and_then(|mut file| {
            let mut named = NamedTempFile::new_in(directory(&self.path))?;
            file.rewind()?;
            io::copy(&mut file, named.as_file_mut())?;
            named.as_file().sync_all()?;
            named.persist_noclobber(&self.path).map_err(|error| error.error)
        });
        written.map(drop).map_err(|error| failure(&self.path, error))
    }
}

fn directory(path: &Path) -> &Path {
    path.parent()
        .filter(|parent| !parent.as_os_str().is_empty())
        .unwrap_or(Path::new("."))
}

fn file_type(path: &Path) -> Result<FileType, ScoresError> {
    FileType::of(path).ok_or_else(|| ScoresError::Extension {
        path: path.to_owned(),
    })
}

fn failure(path: &Path, source: io::Error) -> ScoresError {
    let path = path.to_owned();
    match source.kind() {
        io::ErrorKind::AlreadyExists => ScoresError::Exists { path },
        _ => ScoresError::Write { path, source },
    }
}

#[derive(Clone, Copy)]
enum Field<'a> {
    Text(Option<&'a str>),
    Number(Option<f32>),
    Count(Option<u32>),
    Weight(Option<f64>),
}

type Row<'a> = [Field<'a>];

fn status(answer: &Answer) -> &'static str {
    match answer {
        Answer {
            is_truncated: true, ..
        } => TRUNCATED,
        // An unparsed response also has an error, which says why.
        Answer {
            is_unread: true,
            text: Some(_),
            ..
        } => UNPARSED,
        Answer { error: Some(_), .. } => FAILED,
        Answer { is_unread: true, .. } => UNPARSED,
        _ => OK,
    }
}

/// The fields of [`COLUMNS`]. `object` has the probabilities as JSON.
fn row<'a>(
    record: &'a Scored,
    model: &'a str,
    metric: &'a str,
    answer: &'a Answer,
    object: Option<&'a str>,
    status: &'a str,
    repetition: u32,
) -> [Field<'a>; COLUMNS.len()] {
    let probabilities = answer.probabilities.as_deref();
    let is_multi_label = probabilities.is_some_and(|found| found.is_multi_label);
    [
        Field::Text(Some(&record.id)),
        Field::Text(Some(model)),
        Field::Text(answer.read.as_deref().or(answer.text.as_deref())),
        Field::Number(Some(answer.score).filter(|score| !score.is_nan() && status != UNLABELLED)),
        Field::Number(answer.seconds),
        Field::Text(answer.error.as_deref()),
        Field::Text(record.truth.as_deref()),
        Field::Text(Some(metric)),
        Field::Text(record.view.as_deref()),
        Field::Count(Some(repetition)),
        Field::Text(answer.text.as_deref()),
        Field::Text(Some(status)),
        Field::Count(answer.tokens_in),
        Field::Count(answer.tokens_out),
        Field::Number(probabilities.and_then(|found| found.positive)),
        Field::Text(object.filter(|_| !is_multi_label)),
        Field::Text(object.filter(|_| is_multi_label)),
    ]
}

/// `{"legit":0.98,"fraud":0.02}`
fn json_object(Probabilities { classes, values, .. }: &Probabilities) -> String {
    let member = |(class, value): (&String, &f32)| {
        format!(
            "{}:{:?}",
            serde_json::Value::from(class.as_str()),
            value.clamp(0.0, 1.0)
        )
    };
    format!(
        "{{{}}}",
        Vec::from_iter(classes.iter().zip(values).map(member)).join(",")
    )
}

enum Sink {
    Csv(Box<csv::Writer<File>>),
    JsonLines(BufWriter<File>),
    Parquet(Box<ParquetWriter<File>>, Group),
}

impl Sink {
    fn new(file_type: FileType, file: File, names: &[&str]) -> io::Result<Self> {
        Ok(match file_type {
            FileType::Csv => {
                let mut csv = csv::Writer::from_writer(file);
                csv.write_record(names)?;
                Self::Csv(Box::new(csv))
            }
            FileType::JsonLines => Self::JsonLines(BufWriter::new(file)),
            FileType::Parquet => {
                let writer =
                    ParquetWriter::new(file, &Group::new(names).into_table()?).map_err(io::Error::other)?;
                Self::Parquet(Box::new(writer), Group::new(names))
            }
        })
    }

    fn push(&mut self, names: &[&str], row: &Row<'_>) -> io::Result<()> {
        match self {
            Self::Csv(csv) => write_csv(csv, row),
            Self::JsonLines(file) => write_json(file, names, row),
            Self::Parquet(writer, group) => {
                group.push(row);
                if group.rows < GROUP_ROWS_MAX && group.bytes < GROUP_BYTES_MAX {
                    return Ok(());
                }
                let full = std::mem::replace(group, Group::new(names));
                writer.append(&full.into_table()?).map_err(io::Error::other)
            }
        }
    }

    fn finish(self) -> io::Result<File> {
        match self {
            Self::Csv(csv) => csv.into_inner().map_err(csv::IntoInnerError::into_error),
            Self::JsonLines(file) => file.into_inner().map_err(io::IntoInnerError::into_error),
            Self::Parquet(mut writer, group) => {
                if group.rows > 0 {
                    writer.append(&group.into_table()?).map_err(io::Error::other)?;
                }
                writer.finish().map_err(io::Error::other)
            }
        }
    }
}

fn write_csv(csv: &mut csv::Writer<File>, row: &Row<'_>) -> io::Result<()> {
    for field in row {
        match field {
            Field::Text(Some(text)) => csv.write_field(&*escaped(text)),
            Field::Number(Some(number)) => csv.write_field(number.to_string()),
            Field::Count(Some(count)) => csv.write_field(count.to_string()),
            Field::Weight(Some(weight)) => csv.write_field(weight.to_string()),
            _ => csv.write_field(""),
        }?;
    }
    Ok(csv.write_record(None::<&[u8]>)?)
}

fn write_json(file: &mut BufWriter<File>, names: &[&str], row: &Row<'_>) -> io::Result<()> {
    let mut separator = '{';
    for (name, field) in names.iter().zip(row) {
        write!(file, "{separator}\"{name}\":")?;
        separator = ',';
        match field {
            Field::Text(text) => serde_json::to_writer(&mut *file, text),
            // JSON has no infinity.
            Field::Number(Some(number)) if number.is_infinite() => {
                serde_json::to_writer(&mut *file, &number.to_string())
            }
            Field::Number(number) => serde_json::to_writer(&mut *file, number),
            Field::Count(count) => serde_json::to_writer(&mut *file, count),
            Field::Weight(weight) => serde_json::to_writer(&mut *file, weight),
        }?;
    }
    file.write_all(b"}\n")
}

/// The rows of the next Parquet row group.
struct Group {
    columns: Vec<(String, Values)>,
    rows: usize,
    bytes: usize,
}

impl Group {
    fn new(names: &[&str]) -> Self {
        let empty = |field: Field<'_>| match field {
            Field::Text(_) => Values::Text(Vec::new()),
            Field::Number(_) | Field::Weight(_) => Values::Number(Vec::new()),
            Field::Count(_) => Values::Whole(Vec::new()),
        };
        let usual = row(&Scored::default(), "", "", &Answer::default(), None, OK, 1).map(empty);
        let further = names.iter().skip(COLUMNS.len()).map(|name| match *name {
            WEIGHT => Values::Number(Vec::new()),
            _ => Values::Text(Vec::new()),
        });
        let names = names.iter().copied().map(str::to_owned);
        Self {
            columns: names.zip(usual.into_iter().chain(further)).collect(),
            rows: 0,
            bytes: 0,
        }
    }

    fn push(&mut self, row: &Row<'_>) {
        self.rows += 1;
        for ((_, column), field) in self.columns.iter_mut().zip(row) {
            match (column, *field) {
                (Values::Text(values), Field::Text(text)) => {
                    self.bytes += text.map_or(0, str::len);
                    values.push(text.map(str::to_owned));
                }
                (Values::Number(values), Field::Number(number)) => values.push(number.map(widened)),
                (Values::Number(values), Field::Weight(weight)) => values.push(weight),
                (Values::Whole(values), Field::Count(count)) => values.push(count.map(i64::from)),
                _ => {}
            }
        }
    }

    fn into_table(self) -> io::Result<Table> {
        Table::new(self.columns).map_err(io::Error::other)
    }
}

/// The number that the other formats hold: 0.3, not 0.30000001192092896.
fn widened(number: f32) -> f64 {
    match number.fract() == 0.0 {
        true => number.into(),
        false => number.to_string().parse().unwrap_or(number.into()),
    }
}
