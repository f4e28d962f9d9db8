//! What can be wrong with a dataset file. Each message names the file, the location, what was found, what
//! was expected and what to do.

use core::fmt::NumBuffer;
use std::fmt;
use std::path::{Path, PathBuf};

use fieldmark_fl::corrupt::CorruptError;
use fieldmark_protocol::encoding::EncodingError;

/// Where in a file something is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Location {
    /// A line of a CSV file; the header is line 1.
    Line(u64),
    /// A row, by the number that is shown; in a workbook, the number that the spreadsheet shows.
    Row(u64),
    /// A row of a Parquet file or an array, by its index from 0. Messages count from 1.
    Index(u64),
}

/// Bits of a number that count lines or rows; those above count the parts of a table in several files.
const PLACE_BITS: u32 = 40;

impl Location {
    /// Its kind and its number, as snapshots store them.
    pub(crate) const fn parts(self) -> (u8, u64) {
        match self {
            Self::Line(line) => (0, line),
            Self::Row(row) => (1, row),
            Self::Index(index) => (2, index),
        }
    }

    pub(crate) const fn of_parts(kind: u8, number: u64) -> Self {
        match kind {
            0 => Self::Line(number),
            1 => Self::Row(number),
            _ => Self::Index(number),
        }
    }

    /// The same place in one of several files, counted from 1.
    pub(crate) fn in_part(self, part: u64) -> Self {
        let part = part << PLACE_BITS;
        match self {
            Self::Line(line) => Self::Line(line | part),
            Self::Row(row) => Self::Row(row | part),
            Self::Index(index) => Self::Index(index | part),
        }
    }

    /// The inverse of [`Self::in_part`]; the part of a single file is 0.
    pub(crate) fn split(mut self) -> (usize, Self) {
        let (Self::Line(number) | Self::Row(number) | Self::Index(number)) = &mut self;
        let part = usize::try_from(*number >> PLACE_BITS).unwrap_or(0);
        *number &= (1 << PLACE_BITS) - 1;
        (part, self)
    }

    /// The id of a record that has none. Ids identify records across versions, so an index stays as it is.
    pub(crate) fn record_id(self) -> String {
        self.record_id_in(String::new())
    }

    /// The same in the memory of `id`.
    pub(crate) fn record_id_in(self, mut id: String) -> String {
        id.clear();
        // Writing to a string cannot fail.
        let _ = match self {
            Self::Index(index) => Self::Row(index).write(&mut id),
            other => other.write(&mut id),
        };
        id
    }

    fn write(self, out: &mut impl fmt::Write) -> fmt::Result {
        let (what, number) = match self {
            Self::Line(line) => ("line ", line),
            Self::Row(row) => ("row ", row),
            Self::Index(index) => ("row ", index.saturating_add(1)),
        };
        let (part, place) = (number >> PLACE_BITS, number & ((1 << PLACE_BITS) - 1));
        out.write_str(what)?;
        out.write_str(place.format_into(&mut NumBuffer::new()))?;
        match part {
            0 => Ok(()),
            part => write!(out, " of part {part}"),
        }
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(f)
    }
}

/// Most locations that a repeated fault lists.
pub const ALSO_MAX: usize = 3;
/// Most other values that a repeated error lists.
const VALUES_MAX: usize = 5;

/// A cell's value as an error shows it.
fn quoted(value: &str) -> String {
    if value.is_empty() {
        "a missing value".to_owned()
    } else {
        format!("'{value}'")
    }
}

/// Where an error occurs again, and with which other values.
fn repeats(locations: &[Location], more: u64, values: &[Box<str>]) -> String {
    let locations: Vec<String> = locations.iter().map(ToString::to_string).collect();
    let more = match more {
        0 => String::new(),
        1 => " and in 1 more row".to_owned(),
        more => format!(" and in {more} more rows"),
    };
    let values: Vec<String> = values.iter().map(|value| quoted(value)).collect();
    let also = if values.is_empty() { "" } else { "; also found " };
    format!("{}{more}{also}{}", locations.join(", "), values.join(", "))
}

/// What the system, or the decoder of its text, said of a step with a file.
pub(crate) fn io_error(path: &Path, step: &'static str, source: std::io::Error) -> DataError {
    let path = path.to_owned();
    match source.downcast::<EncodingError>() {
        Ok(problem) => DataError::Encoding {
            path,
            problem,
            example: None,
        },
        Err(source) => DataError::Io { path, step, source },
    }
}

/// How a file of another format becomes one that is read.
fn converted(path: &Path) -> String {
    let ending = path
        .extension()
        .map(|ending| ending.to_string_lossy().to_lowercase());
    let reader = match ending.as_deref().unwrap_or_default() {
        "json" => "json",
        "xlsb" | "numbers" => return "save it as .xlsx".to_owned(),
        "pkl" | "pickle" => "pickle",
        "dta" => "stata",
        "feather" | "arrow" | "ipc" | "orc" | "h5" | "hdf5" | "sav" | "sas7bdat" | "xpt" => {
            return "convert it to Parquet with pandas (see docs/reference/conversion.md)".to_owned();
        }
        "gz" | "tgz" | "bz2" | "xz" | "zst" | "zip" | "7z" | "tar" | "rar" => {
            return "extract it first".to_owned();
        }
        _ => return "convert it to one of these formats".to_owned(),
    };
    // A name with characters that are special to the shell or Python is left for the user to write.
    let is_plain = |c: char| c.is_alphanumeric() || "/._-+@ ".contains(c);
    let path = if path.to_string_lossy().chars().all(is_plain) {
        path
    } else {
        Path::new("FILE")
    };
    let (from, to) = (path.display(), path.with_extension("converted.csv"));
    let other = match reader {
        "json" => "this JSON file is a single object rather than a list of records, so ",
        _ => "",
    };
    format!(
        "{other}convert it with pandas (for columns of lists, see docs/reference/conversion.md):\n  \
         python3 -c \"import pandas; pandas.read_{reader}('{from}').to_csv('{}', index=False)\"",
        to.display()
    )
}

/// A dataset file that cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DataError {
    /// The file cannot be opened, read or written.
    #[error("{}: cannot {step} the file: {source}", path.display())]
    Io {
        path: PathBuf,
        /// What was being done.
        step: &'static str,
        /// What the system said.
        source: std::io::Error,
    },
    /// Bytes that are not text in the file's encoding.
    #[error("{}: {problem}{}", path.display(),
        example.map(|name| format!(", or name its encoding, such as --encoding {name}")).unwrap_or_default())]
    Encoding {
        path: PathBuf,
        /// What is wrong, and the fix that applies to every file.
        problem: EncodingError,
        /// A value for `--encoding`, if that option applies.
        example: Option<&'static str>,
    },
    /// A file to be written is there already.
    #[error("{}: the file already exists and will not be overwritten; remove it or choose another --out", path.display())]
    Taken { path: PathBuf },
    /// The file has no known extension, and is not a directory.
    #[error("{}: a dataset must be a .csv, .csv.gz, .jsonl, .xlsx, .parquet or .npz file or a directory of images; {}", path.display(), converted(path))]
    Format { path: PathBuf },
    /// No data rows.
    #[error("{}: the file has no rows; expected a header and at least one row of data", path.display())]
    Empty { path: PathBuf },
    /// The first row is a record, not a header.
    #[error("{}: the file has no header: its first row ({}) looks like a record; add a first row with the column names",
        path.display(), first.join(", "))]
    NoHeader {
        path: PathBuf,
        /// The first values of that row.
        first: Vec<String>,
    },
    /// A needed column is stored in a form that cannot be read.
    #[error("{}: column {column} is needed but cannot be read; save it as strings or numbers, or select other columns with \
     --label and --text", path.display())]
    Unread {
        path: PathBuf,
        /// Its name and what it holds: `label (nested)`.
        column: String,
    },
    /// Two columns could be the label.
    #[error("{}: ambiguous label column: '{first}' and '{second}' both look like labels, and they differ in {location}; select \
     one with {} or {}", path.display(), fieldmark_results::advised("--label", first), fieldmark_results::advised("--label", second))]
    AmbiguousLabel {
        path: PathBuf,
        first: Box<str>,
        second: Box<str>,
        /// The first row in which they differ.
        location: Location,
    },
    /// A needed column or array is missing.
    #[error("{}: {what} '{name}' not found (available: {}); {fix}",
        path.display(), found.join(", "))]
    Missing {
        path: PathBuf,
        /// `column` or `array`.
        what: &'static str,
        name: &'static str,
        /// The first of those found, and `…` if there are more.
        found: Vec<String>,
        /// What to do.
        fix: &'static str,
    },
    /// The header names a column twice.
    #[error("{}: line 1: duplicate column '{column}'; rename or remove one", path.display())]
    ColumnTwice { path: PathBuf, column: String },
    /// A row with more or fewer values than the header has columns.
    #[error("{}: {location}: found {found} values, but the header has {expected} columns; check the row for a missing or extra \
     delimiter", path.display())]
    Width {
        path: PathBuf,
        location: Location,
        /// Columns of the header.
        expected: u64,
        /// Values of the row.
        found: u64,
    },
    /// A value that cannot be used.
    #[error("{}: {location}, column '{column}': found {}, expected {expected}; {fix}", path.display(), quoted(found))]
    Value {
        path: PathBuf,
        location: Location,
        column: Box<str>,
        /// The value, shortened.
        found: Box<str>,
        /// What would be right.
        expected: &'static str,
        /// What to do.
        fix: &'static str,
    },
    /// An annotated record that cannot be used.
    #[error("{}: {location}: {detail}", path.display())]
    Annotation {
        path: PathBuf,
        location: Location,
        /// What is wrong and what to do.
        detail: Box<str>,
    },
    /// Two rows are the same view of the same record.
    #[error("{}: {location}: record '{record}' is a duplicate: the same id appears in slice '{slice}' at {first}; \
     remove one of the rows, distinguish a \
     record's views with a 'slice' column or, if the id is that of a person, pass its column as --person", path.display())]
    Duplicate {
        path: PathBuf,
        /// The second row.
        location: Location,
        first: Location,
        record: String,
        slice: String,
    },
    /// Two rows of a record differ in what its views share.
    #[error("{}: {location}: record '{record}' has {column} '{found}', but '{expected}' at {first}; all views of a record must \
     have the same value", path.display())]
    Label {
        path: PathBuf,
        /// The later row.
        location: Location,
        /// The earlier row.
        first: Location,
        record: Box<str>,
        /// `label`, `group` or an attribute.
        column: Box<str>,
        /// Value of the later row.
        found: Box<str>,
        /// Value of the earlier row.
        expected: Box<str>,
    },
    /// A feature outside the stated range.
    #[error("{}: {location}, column '{column}': found {found}, outside the range {low} to {high}; correct it, or set the range \
     with --range", path.display())]
    OutOfRange {
        path: PathBuf,
        location: Location,
        column: Box<str>,
        found: f64,
        /// The least value.
        low: f32,
        high: f32,
    },
    /// What was asked for does not fit the dataset.
    #[error("{}: {detail}", path.display())]
    Options {
        path: PathBuf,
        /// What is wrong and what to do.
        detail: Box<str>,
    },
    /// A number such as `1,250` under a data contract.
    #[error(
        "{}: {location}, column '{column}': the number is ambiguous, because its separator could mark decimals or thousands; pass \
         --decimal point or --decimal comma",
        path.display()
    )]
    Notation {
        path: PathBuf,
        location: Location,
        column: Box<str>,
        /// The decimal separator with which the file can be read again, because all its other numbers have it.
        unanimous: Option<crate::value::Decimal>,
    },
    /// A Parquet file that cannot be used.
    #[error("{}: {detail}; {fix}", path.display())]
    Parquet {
        path: PathBuf,
        /// What is wrong.
        detail: Box<str>,
        /// What to do.
        fix: &'static str,
    },
    /// One image that cannot be used.
    #[error("{}: {detail}; {fix}", path.display())]
    ImageFile {
        path: PathBuf,
        /// What is wrong.
        detail: Box<str>,
        /// What to do.
        fix: &'static str,
    },
    /// A slice that is asked for and not in the file.
    #[error("{}: slice '{slice}' not found (available: {}); add a row with this slice for every record",
        path.display(), found.join(", "))]
    NoSlice {
        path: PathBuf,
        /// The slice asked for.
        slice: String,
        /// The slices there are.
        found: Vec<String>,
    },
    /// More of something than is taken.
    #[error("{}: more than {limit} {what}; split the file", path.display())]
    TooMany {
        path: PathBuf,
        what: &'static str,
        /// Most that is taken.
        limit: u64,
    },
    /// Bytes that are not CSV.
    #[error("{}: {}the file is not valid CSV: {detail}; {fix}",
        path.display(), location.map(|p| format!("{p}: ")).unwrap_or_default())]
    Csv {
        path: PathBuf,
        /// Where, if known.
        location: Option<Location>,
        /// What is wrong.
        detail: String,
        /// What to do.
        fix: &'static str,
    },
    /// The same fault in several rows.
    #[error("{first} (similar errors at {})", repeats(also, *more, values))]
    Repeated {
        /// The first of them.
        first: Box<DataError>,
        /// Where it is again, at most [`ALSO_MAX`].
        also: Vec<Location>,
        /// Further rows.
        more: u64,
        /// The first few values that differ from that of the first error.
        values: Vec<Box<str>>,
    },
    /// Several arrays that cannot be used.
    #[error("{}", faults.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))]
    Several {
        /// What is wrong with each.
        faults: Vec<DataError>,
    },
    /// An array that cannot be used.
    #[error("{}: array '{array}': {detail}; {fix}", path.display())]
    Array {
        path: PathBuf,
        array: String,
        /// What is wrong.
        detail: String,
        /// What to do.
        fix: &'static str,
    },
    /// The file is not the one that was read before.
    #[error("{}: the file changed since it was read; add the dataset again", path.display())]
    Changed { path: PathBuf },
    /// A snapshot that cannot be used.
    #[error("cannot read the dataset's snapshot {}: {detail}; add the dataset again, which keeps its budget", path.display())]
    Snapshot {
        path: PathBuf,
        /// What is wrong with it.
        detail: Box<str>,
    },
    /// A view cannot be made from a record.
    #[error("{}: record '{record}': {source}", path.display())]
    Corrupt {
        path: PathBuf,
        record: String,
        source: CorruptError,
    },
    /// The features are no image of the stated range or shape.
    #[error("{}: {detail}", path.display())]
    Image {
        path: PathBuf,
        /// What is wrong and what to do.
        detail: String,
    },
}

impl DataError {
    /// Whether a row lacks the value of a feature.
    pub(crate) fn is_missing_number(&self) -> bool {
        match self {
            Self::Value { expected, found, .. } => {
                *expected == "a number" && crate::value::is_no_number(found.trim())
            }
            Self::Repeated { first, .. } => first.is_missing_number(),
            _ => false,
        }
    }

    pub(crate) fn options(path: &Path, detail: String) -> Self {
        let (path, detail) = (path.to_owned(), detail.into());
        Self::Options { path, detail }
    }

    /// The error for a file to which `--encoding` does not apply.
    #[must_use]
    pub fn without_encoding_option(mut self) -> Self {
        if let Self::Encoding { example, .. } = &mut self {
            *example = None;
        }
        self
    }

    /// The error with what the file also has where a column is missing.
    pub(crate) fn beside(mut self, left_out: &[String]) -> Self {
        if let Self::Missing { found, .. } = &mut self {
            let more = found.pop_if(|last| last == "…");
            found.extend(left_out.iter().cloned().chain(more));
        }
        self
    }

    /// The error of a row, in the file that the row is in.
    pub(crate) fn in_file(mut self, file: &Path) -> Self {
        if let Self::Value { path, .. } | Self::OutOfRange { path, .. } = &mut self {
            file.clone_into(path);
        }
        self
    }

    /// The error at another place.
    pub(crate) fn moved(mut self, to: impl Fn(Location) -> Location) -> Self {
        if let Self::Width { location, .. } = &mut self {
            *location = to(*location);
        }
        self
    }

    /// The row at fault.
    pub(crate) fn location(&self) -> Option<Location> {
        match self {
            Self::Value { location, .. }
            | Self::Annotation { location, .. }
            | Self::Width { location, .. }
            | Self::OutOfRange { location, .. }
            | Self::Duplicate { location, .. }
            | Self::Label { location, .. } => Some(*location),
            _ => None,
        }
    }

    /// Whether a later fault is of the same kind: in the same column, and mended alike.
    pub(crate) fn is_like(&self, other: &Self) -> bool {
        match (self, other) {
            (
                Self::Value {
                    column,
                    expected,
                    fix,
                    ..
                },
                Self::Value {
                    column: c,
                    expected: e,
                    fix: f,
                    ..
                },
            ) => (column, expected, fix) == (c, e, f),
            (Self::OutOfRange { column, .. }, Self::OutOfRange { column: c, .. }) => column == c,
            (Self::Width { found, .. }, Self::Width { found: f, .. }) => found == f,
            (Self::Annotation { detail, .. }, Self::Annotation { detail: d, .. }) => detail == d,
            (Self::Duplicate { .. }, Self::Duplicate { .. }) => true,
            (Self::Label { column, .. }, Self::Label { column: c, .. }) => column == c,
            (Self::Repeated { first, .. }, other) => first.is_like(other),
            _ => false,
        }
    }

    /// Errors once for each kind, with the places of the others.
    pub(crate) fn merged(errors: Vec<Self>) -> Vec<Self> {
        let mut kept: Vec<Self> = Vec::new();
        for error in errors {
            if let Some(location) = error.location()
                && let Some(like) = kept.iter_mut().find(|kept| kept.is_like(&error))
            {
                like.repeat(location, error);
            } else {
                kept.push(error);
            }
        }
        kept
    }

    /// Takes note that the fault is there in further rows.
    pub(crate) fn add(&mut self, rows: u64) {
        if let Self::Repeated { more, .. } = self {
            *more += rows;
        }
    }

    /// Adds a similar error at another location.
    pub(crate) fn repeat(&mut self, at: Location, similar: Self) {
        if !matches!(self, Self::Repeated { .. }) {
            let path = PathBuf::new();
            *self = Self::Repeated {
                first: Box::new(std::mem::replace(self, Self::Empty { path })),
                also: Vec::new(),
                more: 0,
                values: Vec::new(),
            };
        }
        let Self::Repeated {
            first,
            also,
            more,
            values,
        } = self
        else {
            return;
        };
        if also.len() < ALSO_MAX {
            also.push(at);
        } else {
            *more += 1;
        }
        if let (Self::Value { found: known, .. }, Self::Value { found, .. }) = (&**first, similar)
            && found != *known
            && values.len() < VALUES_MAX
            && !values.contains(&found)
        {
            values.push(found);
        }
    }

    /// Whether one row is at fault and others can still be read.
    #[must_use]
    pub fn is_of_row(&self) -> bool {
        matches!(
            self,
            Self::Value { .. }
                | Self::Width { .. }
                | Self::OutOfRange { .. }
                | Self::ImageFile { .. }
                | Self::Annotation { .. }
        )
    }
}

/// A value as it is quoted in an error: short, without control characters.
pub(crate) fn shortened(value: &str) -> String {
    let mut text: String = value.chars().filter(|c| !c.is_control()).take(40).collect();
    if text.len() < value.len() {
        text.push('…');
    }
    text
}
