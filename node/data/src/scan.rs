//! What is learnt from reading all rows once, and the checks that need several rows.
//!
//! Memory does not grow with the rows: what must be compared over the whole file (rows of one record,
//! records that are the same) goes as small entries through [`crate::sort`].

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::annotated::Findings;
use crate::batch::{BatchFile, Recorder};
use crate::derive::{self, Rules};
use crate::error::{DataError, Location, io_error};
use crate::limits::{GROUPS_MAX, LABELS_MAX, ROWS_MAX};
use crate::options::ReadOptions;
use crate::profile::{Profile, Profiler};
use crate::row::{Buffers, Row, id_hash};
use crate::rows::Rows;
use crate::snapshot::Header;
use crate::sort::{Sorted, Sorter};
use crate::source::{Target, TargetKind};
use crate::summary::{DataKind, Summary};
use crate::table::Table;

mod entry;
mod explain;
mod grouped;

use entry::{CONTENT, ENTRY, Entry, Names, content};
use explain::explained;
use grouped::{Grouped, identical};

/// What [`DataError::TooMany`] counts if the labels cannot be classes.
pub(crate) const TOO_MANY_LABELS: &str =
    "distinct labels; for regression use --target value, for expected answers in free text --target text";

/// Most distinct slices of a file.
const SLICES_MAX: usize = 1024;
/// Rows after which a file is large enough for a thread that reads ahead.
const READ_AHEAD_AFTER: u64 = 4096;
/// Errors that are kept; the others are counted.
const ERRORS_MAX: usize = 20;

/// Everything learnt from one pass.
#[derive(Debug)]
pub(crate) struct Scanned {
    pub(crate) summary: Summary,
    pub(crate) profile: Profile,
    /// The first errors of rows; none: the dataset is in order.
    pub(crate) errors: Vec<DataError>,
    /// Entries by record, kept when the rows of a record do not follow one another.
    scattered: Option<Sorted<ENTRY>>,
    sort_bytes: usize,
    /// The parsed rows, where they were kept.
    pub(crate) copy: Option<BatchFile>,
    /// See [`Rows::unlabelled`].
    pub(crate) unlabelled: Option<String>,
    pub(crate) unlabelled_rows: u64,
    /// See [`Rows::dropped`].
    pub(crate) dropped: Vec<String>,
    pub(crate) findings: Arc<Findings>,
}

impl Scanned {
    /// What was learnt before a snapshot was written.
    pub(crate) fn of_snapshot(header: &Header) -> Self {
        Self {
            summary: header.summary.clone(),
            profile: header.profile.clone(),
            errors: Vec::new(),
            scattered: None,
            sort_bytes: 0,
            copy: None,
            unlabelled: header.unlabelled.clone(),
            unlabelled_rows: header.unlabelled_rows,
            dropped: header.dropped.clone(),
            findings: Arc::new(Findings {
                corpus: None,
                types: header.annotated_types.clone(),
                notes: header.annotation_notes.clone(),
            }),
        }
    }

    /// The same once more, where nothing has to be sorted.
    pub(crate) fn again(&self) -> Option<Self> {
        self.scattered.is_none().then(|| Self {
            summary: self.summary.clone(),
            profile: self.profile.clone(),
            errors: Vec::new(),
            scattered: None,
            sort_bytes: self.sort_bytes,
            copy: self.copy.clone(),
            unlabelled: self.unlabelled.clone(),
            unlabelled_rows: self.unlabelled_rows,
            dropped: self.dropped.clone(),
            findings: Arc::clone(&self.findings),
        })
    }

    /// The rows in the order of their records' first rows; `None` when that is the file's own order.
    pub(crate) fn order(&self) -> Option<io::Result<Sorted<16>>> {
        let sorted = self.scattered.as_ref()?;
        let order = || {
            let mut order = Sorter::<16>::new(self.sort_bytes);
            let mut current = None;
            for entry in sorted.iter()? {
                let entry = Entry::decode(&entry?);
                let first = match current {
                    Some((id, first)) if id == entry.id => first,
                    _ => entry.row,
                };
                current = Some((entry.id, first));
                let mut bytes = [0; 16];
                let (head, tail) = bytes.split_at_mut(8);
                head.copy_from_slice(&first.to_be_bytes());
                tail.copy_from_slice(&entry.row.to_be_bytes());
                order.push(bytes)?;
            }
            order.finish()
        };
        Some(order())
    }
}

/// Reads all rows of a dataset. With `keeps_rows`, they are copied to a temporary file where that saves time.
pub(crate) fn scan(
    path: &Path,
    rows: &mut dyn Rows,
    options: &ReadOptions,
    keeps_rows: bool,
) -> Result<Scanned, DataError> {
    let rules = Rules::new(path, options, rows.columns())?;
    derive::corruptions(path, options, rows.columns().is_text())?;
    let mut scan = Scan::new(path, rows, options);
    if keeps_rows {
        scan.recorder = Recorder::new(path, rows.columns());
    }
    while let Some(row) = rows.next_row() {
        match row {
            Ok(row) => {
                scan.take(&row, &rules)?;
                rows.recycle(Buffers::of(row));
            }
            Err(error) if error.is_of_row() => scan.refuse(error)?,
            Err(error) => return Err(error),
        }
        if scan.rows + scan.refused == READ_AHEAD_AFTER {
            rows.read_ahead();
        }
    }
    scan.finish(rows, options)
}

/// Whether the place of each row is its id, and no other row has that place, as those of one request do.
fn are_rows_records(rows: &dyn Rows, options: &ReadOptions) -> bool {
    let roles = &rows.columns().roles;
    let is_flat = |table: &dyn Table| (0..table.names().len()).all(|at| table.json_path(at).is_none());
    roles.are_by_row()
        && roles.file.is_none()
        && options.target.kind().is_none()
        && rows.table().is_some_and(is_flat)
}

struct Scan {
    path: PathBuf,
    rows: u64,
    slices: Names,
    labels: Names,
    groups: Names,
    entries: Sorter<ENTRY>,
    contents: Sorter<CONTENT>,
    profiler: Profiler,
    errors: Vec<DataError>,
    refused: u64,
    /// The kind of location that the rows have.
    location_kind: u8,
    target: TargetKind,
    /// Rows whose record is another than that of the row before.
    starts: u64,
    last_id: String,
    /// Whether ids only rise, in length or else in letters, as numbers do. Then the rows of a record follow one another, and
    /// nothing has to be sorted.
    is_rising: bool,
    /// What the rows come to as long as ids rise.
    grouped: Grouped,
    counts_copies: bool,
    /// Without a slice column, a second row of a record is a duplicate whatever it holds.
    has_slices: bool,
    /// If so, no two rows have to be compared.
    are_rows_records: bool,
    recorder: Option<Recorder>,
}

impl Scan {
    fn new(path: &Path, rows: &dyn Rows, options: &ReadOptions) -> Self {
        let bytes = options.sort_bytes() / 2;
        Self {
            path: path.to_owned(),
            rows: 0,
            slices: Names::default(),
            labels: Names::default(),
            groups: Names::default(),
            entries: Sorter::new(bytes),
            contents: Sorter::new(bytes),
            profiler: Profiler::new(rows.columns()),
            errors: Vec::new(),
            refused: 0,
            location_kind: 0,
            target: options.target,
            starts: 0,
            last_id: String::new(),
            is_rising: true,
            grouped: Grouped::new(),
            counts_copies: !options.ignores_copies,
            has_slices: rows.columns().roles.slice.is_some(),
            are_rows_records: are_rows_records(rows, options),
            recorder: None,
        }
    }

    fn refuse(&mut self, error: DataError) -> Result<(), DataError> {
        if self.rows + self.refused >= ROWS_MAX {
            return Err(self.too_many("rows", usize::try_from(ROWS_MAX).unwrap_or(usize::MAX)));
        }
        self.refused += 1;
        self.keep(error);
        Ok(())
    }

    /// Keeps an error, unless there is one of its kind already, which then takes note of its place.
    fn keep(&mut self, error: DataError) {
        if let Some(location) = error.location()
            && let Some(like) = self.errors.iter_mut().find(|kept| kept.is_like(&error))
        {
            like.repeat(location, error);
        } else if self.errors.len() < ERRORS_MAX {
            self.errors.push(error);
        }
    }

    /// Takes note of a row.
    fn take(&mut self, row: &Row, rules: &Rules) -> Result<(), DataError> {
        if self.rows >= ROWS_MAX {
            return Err(self.too_many("rows", usize::try_from(ROWS_MAX).unwrap_or(usize::MAX)));
        }
        let slice = self.slices.number(&row.slice, SLICES_MAX);
        let slice = slice.ok_or_else(|| self.too_many("slices", SLICES_MAX))?;
        let label = match self.target {
            TargetKind::Value | TargetKind::Text | TargetKind::None | TargetKind::Structured(_) => 0,
            _ => {
                let label = match &row.target {
                    Target::Preference(preference) => preference.name(),
                    target => target.class().unwrap_or_default(),
                };
                let label = self.labels.number(label, LABELS_MAX);
                label.ok_or_else(|| self.too_many(TOO_MANY_LABELS, LABELS_MAX))?
            }
        };
        let group = match &row.group {
            None => u16::MAX,
            Some(group) => {
                let group = self.groups.number(group, GROUPS_MAX);
                group.ok_or_else(|| self.too_many("groups", GROUPS_MAX))?
            }
        };
        let id = if self.are_rows_records {
            u128::from(self.rows).to_be_bytes()
        } else {
            self.follow(&row.record_id);
            id_hash(&row.record_id)
        };
        let (kind, location) = row.location.parts();
        self.location_kind = kind;
        let entry = Entry {
            id,
            row: self.rows,
            location,
            slice,
            shared: if self.has_slices {
                row.shared_hash(self.target)
            } else {
                [0; 8]
            },
            rules: rules.bits(row),
            label,
            group,
        };
        let failed = |e| io_error(&self.path, "sort the rows of", e);
        if !self.are_rows_records {
            self.entries.push(entry.encode()).map_err(failed)?;
        }
        if self.is_rising {
            self.grouped.take(entry);
        }
        // Votes without a text or numbers have nothing to be compared by.
        if self.counts_copies && row.view.bytes() > 0 {
            let content = content(row.content_hash(), slice, id);
            self.contents.push(content).map_err(failed)?;
        }
        self.profiler.take(row);
        self.recorder.take_if(|recorder| recorder.push(row).is_none());
        self.rows += 1;
        Ok(())
    }

    /// Takes note of where the id of a row stands beside that of the row before.
    fn follow(&mut self, id: &str) {
        let last = &mut self.last_id;
        if id == last {
            return;
        }
        self.starts += 1;
        self.is_rising &= (last.len(), last.as_str()) < (id.len(), id);
        id.clone_into(last);
    }

    /// What the rows come to, and their entries by record where these had to be sorted.
    fn grouped(&mut self) -> io::Result<(Grouped, Option<Sorted<ENTRY>>)> {
        let entries = std::mem::replace(&mut self.entries, Sorter::new(0));
        let mut grouped = std::mem::take(&mut self.grouped);
        grouped.close();
        // Which of many problems are told depends on the order of the entries.
        if self.is_rising && grouped.problem_count == 0 {
            return Ok((grouped, None));
        }
        let sorted = entries.finish()?;
        Ok((Grouped::of(&sorted)?, Some(sorted)))
    }

    fn too_many(&self, what: &'static str, limit: usize) -> DataError {
        let (path, limit) = (self.path.clone(), limit as u64);
        DataError::TooMany { path, what, limit }
    }

    fn finish(mut self, rows: &mut dyn Rows, options: &ReadOptions) -> Result<Scanned, DataError> {
        let version = rows.version()?;
        let path = self.path.clone();
        let failed = |e| io_error(&path, "sort the rows of", e);
        if self.rows == 0 && self.errors.is_empty() {
            return Err(DataError::Empty { path });
        }
        let bytes = options.sort_bytes() / 2;
        let contents = std::mem::replace(&mut self.contents, Sorter::new(0));
        let identical = identical(&contents.finish().map_err(failed)?).map_err(failed)?;
        let (grouped, sorted) = self.grouped().map_err(failed)?;
        // They are merged once it is known what their rows say.
        for problem in &grouped.problems {
            self.errors.push(DataError::Duplicate {
                path: path.clone(),
                location: Location::of_parts(self.location_kind, problem.location),
                first: Location::of_parts(self.location_kind, problem.first),
                record: String::new(),
                slice: problem
                    .slice
                    .and_then(|s| self.slices.names.get(usize::from(s)).cloned())
                    .unwrap_or_default(),
            });
        }
        let found = grouped
            .problems
            .iter()
            .map(|p| (p.row, p.first_row))
            .collect::<Vec<_>>();
        let summary = self.summary(&grouped, rows, options, version)?;
        let counts = crate::profile::Counts {
            identical,
            refused: self.refused + grouped.problem_count,
            labels: self.labels.counted(&grouped.labels),
            groups: self.groups.counted(&grouped.groups),
        };
        let profile = self.profiler.profile(&summary, options, &*rows, counts);
        let mut errors = DataError::merged(explained(self.errors, &found, &path, options)?);
        let unlisted = grouped.problem_count - grouped.problems.len() as u64;
        errors.last_mut().into_iter().for_each(|last| last.add(unlisted));
        let scattered = sorted.filter(|_| self.starts != grouped.records);
        // Scattered rows get a temporary copy of their own.
        let recorder = self.recorder.filter(|_| scattered.is_none());
        let (unlabelled_rows, unlabelled) = rows.unlabelled().unzip();
        Ok(Scanned {
            copy: recorder.and_then(Recorder::finish),
            unlabelled,
            unlabelled_rows: unlabelled_rows.unwrap_or(0),
            dropped: rows.dropped(),
            findings: Arc::default(),
            summary,
            profile,
            errors,
            scattered,
            sort_bytes: bytes,
        })
    }

    fn summary(
        &self,
        grouped: &Grouped,
        rows: &dyn Rows,
        options: &ReadOptions,
        version: String,
    ) -> Result<Summary, DataError> {
        let file_slices = self.slices.sorted();
        let mut counts = self.slices.counted(&grouped.slices);
        let base = derive::base(&self.path, options, &file_slices)?;
        let of_base = base.and_then(|base| counts.get(&base).copied()).unwrap_or(0);
        let by_rule = options
            .slices
            .iter()
            .zip(&grouped.rules)
            .map(|(rule, count)| (&rule.slice, *count));
        for (slice, count) in by_rule.chain(options.corruptions.iter().map(|rule| (&rule.slice, of_base))) {
            if counts.insert(slice.clone(), count).is_some() {
                let detail = format!(
                    "the slice '{slice}' already exists in the file; choose another name for the derived slice"
                );
                return Err(DataError::options(&self.path, detail));
            }
        }
        let columns = rows.columns();
        let kind = match columns.roles.file {
            Some(_) => DataKind::Pictures,
            None if columns.is_text() => DataKind::Texts,
            None => DataKind::Table,
        };
        let features = match rows.image() {
            Some([width, height, channels]) => width * height * channels,
            None => columns.features.len(),
        };
        Ok(Summary {
            records: grouped.records,
            rows: self.rows,
            slice_records: counts.values().copied().collect(),
            slices: counts.into_keys().collect(),
            file_slices,
            kind,
            columns: columns.features.iter().map(|(_, name)| name.clone()).collect(),
            features: features as u64,
            text: columns.is_text(),
            target: self.target,
            labels: self.labels.sorted(),
            groups: self.groups.sorted(),
            image: rows.image(),
            version,
        })
    }
}
