//! A checked dataset, and its source records in the order of their first rows.
//!
//! Rows of a record that follow one another, as in most files, are read as a stream. Where they do not,
//! the rows wait in an unlinked temporary file; memory holds neither the rows nor the ids.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use litemap::LiteMap;

use crate::annotated::{self, Corpus};
use crate::batch::Replay;
use crate::columns::SchemaColumn;
use crate::decoder::ImageLimits;
use crate::derive::Derive;
use crate::error::{DataError, io_error};
use crate::format;
use crate::images::Decoding;
use crate::options::ReadOptions;
use crate::persons::{Quota, RecordSet, Roster};
use crate::roles::{has_part, is_id};
use crate::row::{Buffers, Row};
use crate::rows::Rows;
use crate::scan::{Scanned, scan};
use crate::several;
use crate::snapshot::Snapshot;
use crate::sort::Sorted;
use crate::source::{SliceName, Source, View};
use crate::spool::{self, Ordered, Unordered};
use crate::summary::Summary;
use crate::truth;

mod batches;
mod inferred;
mod snapshots;

/// Rows of a table that mostly tell how the others are written.
const START_ROWS: usize = 4096;

/// Reads a dataset, to its end whatever is wrong with its rows, and gives the options with all that was found.
pub(crate) fn examine(path: &Path, options: &ReadOptions) -> Result<(Scanned, ReadOptions), DataError> {
    inferred::examine(path, options, Decoding::InProcess)
}

fn examine_decoding(
    path: &Path,
    options: &ReadOptions,
    decoding: Decoding<&ImageLimits>,
) -> Result<(Scanned, ReadOptions), DataError> {
    let kind = annotated::detect_kind(path, options);
    if options.contract.is_some()
        && (kind.is_some() || options.target.is_free_form() || format::has_encoded_images(path, options))
    {
        let mut options = options.clone();
        options.contract = None;
        return examine_decoding(path, &options, decoding);
    }
    if let Some(kind) = kind {
        return annotated::examine(path, kind, options, decoding);
    }
    annotated::check_corpus_options(path, options, None)?;
    let explained = |error| several::proposed(path, options, truth::headerless(path, options, error));
    let keeps_rows = options.ignores_copies;
    let outcome = match read(path, options, keeps_rows, decoding) {
        // The copy of the rows may have taken the space that sorting needs.
        Err(DataError::Io { .. }) if keeps_rows => read(path, options, false, decoding),
        outcome => outcome,
    };
    if options.target.is_free_form() {
        return outcome;
    }
    let (scanned, found) = outcome.map_err(explained)?;
    // A column such as `doc_id` may repeat or be empty. Where ids are optional, it is then an ordinary column.
    let guessed = found.layout.as_ref().and_then(|layout| layout.id());
    let is_optional =
        (options.by_row || options.infers_roles) && !options.keeps_named_id && options.id.is_none();
    let guessed = guessed.filter(|id| is_id(id) && !has_part(id) && is_optional);
    if let Some(id) = guessed.filter(|_| !scanned.errors.is_empty() && options.layout.is_none())
        && options.contract.is_none()
        && !options.features.iter().any(|feature| feature == id)
    {
        let mut options = options.clone();
        options.features.push(id.to_owned());
        if options.by_row || inferred::needs_no_ids(path, &options) {
            options.by_row = true;
            return examine_decoding(path, &options, decoding);
        }
    }
    if options.label.is_none() && options.layout.is_none() {
        truth::check_unambiguous(path, &found)?;
    }
    Ok((scanned, found))
}

/// Surveys and checks a file in one pass, with the layout that its first rows imply. Where all rows imply another, it is
/// checked again.
fn read(
    path: &Path,
    options: &ReadOptions,
    keeps_rows: bool,
    decoding: Decoding<&ImageLimits>,
) -> Result<(Scanned, ReadOptions), DataError> {
    let (mut early, mut survey) = (None, None);
    if !options.is_complete()
        && !path.is_dir()
        && let Ok((mut rows, assumed)) = format::open_early(path, options, START_ROWS, decoding)
    {
        early = Some((scan(path, &mut *rows, &assumed, keeps_rows), assumed.layout));
        survey = rows.survey();
    }
    let mut found = match survey {
        Some(survey) => survey.completed(path, options)?,
        None => format::completed(path, options)?,
    };
    let scan_with = |found: &ReadOptions| -> Result<Scanned, DataError> {
        let mut rows = format::open_decoding(path, found, decoding)?;
        scan(path, &mut *rows, found, keeps_rows)
    };
    let mut scanned = match early.filter(|(_, assumed)| *assumed == found.layout) {
        Some((scanned, _)) => scanned,
        None => scan_with(&found),
    };
    if let Some(&DataError::Notation {
        unanimous: Some(decimal),
        ..
    }) = scanned
        .as_ref()
        .map_or_else(Some, |scanned| scanned.errors.last())
        && let Some(layout) = &mut found.layout
    {
        layout.decimal = Some(decimal);
        scanned = scan_with(&found);
    }
    Ok((scanned?, found))
}

/// A dataset that was read once and found in order.
#[derive(Debug)]
pub struct DatasetFile {
    path: PathBuf,
    options: ReadOptions,
    scanned: Scanned,
    stamp: Option<Stamp>,
    image_limits: Option<ImageLimits>,
    only: Option<RecordSet>,
    /// Where its rows are read from, if not from `path`.
    snapshot: Option<Arc<Snapshot>>,
}

/// By what a file that was changed is known without reading it: its length and when it was written.
type Stamp = (u64, SystemTime);

fn stamp(path: &Path) -> Option<Stamp> {
    let about = path.metadata().ok()?;
    Some((about.len(), about.modified().ok()?))
}

impl DatasetFile {
    pub(crate) fn open(path: &Path, options: &ReadOptions) -> Result<Self, DataError> {
        Self::checked(path, options, Decoding::InProcess)
    }

    /// As [`crate::open_with`] followed by [`Self::with_image_limits`], but the check hashes images without decoding them,
    /// so that no image can delay it by its content. An undecodable image is not an error here, and is read as an empty one.
    /// [`Summary::image`] holds only a shape that the options state, and the profile says nothing about pixels.
    ///
    /// # Errors
    /// As [`crate::open_with`].
    pub fn open_with_image_limits(
        path: &Path,
        options: &ReadOptions,
        limits: ImageLimits,
    ) -> Result<Self, DataError> {
        Ok(Self::checked(path, options, Decoding::Skipped)?.with_image_limits(limits))
    }

    /// Makes [`Self::records`] and [`Self::records_with`] decode images and audio in a child process, within these limits. An image
    /// that exceeds its time, crashes the decoder or cannot be decoded is empty, as are its corrupted views.
    #[must_use]
    pub fn with_image_limits(mut self, limits: ImageLimits) -> Self {
        self.image_limits = Some(limits);
        self
    }

    /// Makes [`Self::records`] and [`Self::records_with`] return only these records, which come from [`Self::roster`]. The others
    /// are read, but neither decoded nor corrupted.
    #[must_use]
    pub fn restricted_to(mut self, records: RecordSet) -> Self {
        self.scanned.summary.records = records.len() as u64;
        self.only = Some(records);
        self
    }

    /// The records that it is restricted to, if it is.
    #[must_use]
    pub fn restriction(&self) -> Option<&RecordSet> {
        self.only.as_ref()
    }

    /// Its persons with their records. Without a person column, every record is a person. No image is decoded.
    ///
    /// # Errors
    /// The dataset has changed, or a temporary file cannot be written.
    pub fn roster(&self, secret: &[u8; 32]) -> Result<Roster, DataError> {
        self.roster_with(secret, None)
    }

    /// The same with each person's records by class, if there is a quota.
    ///
    /// # Errors
    /// As [`Self::roster`].
    pub fn roster_with(&self, secret: &[u8; 32], quota: Option<Quota<'_>>) -> Result<Roster, DataError> {
        let mut rows = self.parsed_rows(Decoding::Skipped)?;
        let roster = Roster::read(&self.path, &mut *rows, secret, self.options.sort_bytes(), quota)?;
        self.check_version(&mut *rows)?;
        Ok(roster)
    }

    /// Its rows, from the snapshot if it has one.
    pub(crate) fn rows(&self, decoding: Decoding<&ImageLimits>) -> Result<Box<dyn Rows>, DataError> {
        match &self.snapshot {
            Some(snapshot) => Ok(Box::new(snapshot.rows(&self.options.used)?)),
            None => format::open_decoding(&self.path, &self.options, decoding),
        }
    }

    /// The same from its temporary copy, if it has one. That has no cells, and no unlabelled rows.
    fn parsed_rows(&self, decoding: Decoding<&ImageLimits>) -> Result<Box<dyn Rows>, DataError> {
        let rows = self.rows(decoding)?;
        Ok(match self.scanned.copy.clone() {
            Some(copy) => Box::new(Replay::new(rows, copy)),
            None => rows,
        })
    }

    /// After the last row.
    fn check_version(&self, rows: &mut dyn Rows) -> Result<(), DataError> {
        match rows.version()? == self.summary().version {
            true => Ok(()),
            false => Err(DataError::Changed {
                path: self.path.clone(),
            }),
        }
    }

    /// Records that no column identifies persons, so that nobody looks for one again.
    #[must_use]
    pub const fn without_persons(mut self) -> Self {
        self.options.no_person = self.options.person.is_none();
        self
    }

    /// Releases its temporary copy, for a caller that keeps the dataset for long.
    #[must_use]
    pub fn without_copy(mut self) -> Self {
        self.scanned.copy = None;
        self
    }

    /// Makes records keep the original text of these columns, for [`crate::as_written`].
    #[must_use]
    pub fn with_spellings(mut self, columns: &[String]) -> Self {
        let is_kept = self.options.used.string_filter();
        for column in columns.iter().filter(|column| !is_kept(column)) {
            self.options.used.strings.push(column.clone());
            self.scanned.copy = None;
        }
        self
    }

    /// A note on the rows that are left out because they have no label, if there are any. The profile's notes include it.
    #[must_use]
    pub fn unlabelled(&self) -> Option<&str> {
        self.scanned.unlabelled.as_deref()
    }

    /// The number of those rows; 0 for a snapshot of release 0.4.0 or earlier, which has only the note.
    #[must_use]
    pub fn unlabelled_rows(&self) -> u64 {
        self.scanned.unlabelled_rows
    }

    /// A sentence for each cause of rows that were dropped under a data contract, without their values. The profile's warnings
    /// include them.
    #[must_use]
    pub fn dropped(&self) -> &[String] {
        &self.scanned.dropped
    }

    fn checked(
        path: &Path,
        options: &ReadOptions,
        decoding: Decoding<&ImageLimits>,
    ) -> Result<Self, DataError> {
        if options.generation.is_some() {
            let detail =
                "the dataset has only the new records of this file, so it is read only from its snapshot";
            return Err(DataError::options(path, detail.to_owned()));
        }
        let stamp = stamp(path);
        let (mut scanned, options) = inferred::examine(path, options, decoding)?;
        if !scanned.errors.is_empty() {
            return Err(scanned.errors.swap_remove(0));
        }
        Ok(Self {
            path: path.to_owned(),
            options,
            scanned,
            stamp,
            image_limits: None,
            only: None,
            snapshot: None,
        })
    }

    /// The same dataset, to be read once more without being checked again; `None` where it was written since, or its rows
    /// have to be sorted. Whatever changed without a trace ends the reading with [`DataError::Changed`].
    #[must_use]
    pub fn again(&self) -> Option<Self> {
        let scanned = self.scanned.again()?;
        let is_immutable = self.snapshot.is_some() || self.options.rows.is_some();
        (is_immutable || self.stamp.is_some() && stamp(&self.path) == self.stamp).then(|| Self {
            path: self.path.clone(),
            options: self.options.clone(),
            scanned,
            stamp: self.stamp,
            image_limits: self.image_limits.clone(),
            only: self.only.clone(),
            snapshot: self.snapshot.clone(),
        })
    }

    /// What the dataset holds.
    #[must_use]
    pub fn summary(&self) -> &Summary {
        &self.scanned.summary
    }

    /// What is in its columns, and what is worth knowing.
    #[must_use]
    pub fn profile(&self) -> &crate::Profile {
        &self.scanned.profile
    }

    /// How the dataset is read: the options that were given, with all that was found out about the file. Opened with
    /// these, it is read in the same way whatever its rows hold.
    #[must_use]
    pub fn reading(&self) -> &ReadOptions {
        &self.options
    }

    /// The column with the truth, where a table has it.
    #[must_use]
    pub fn label(&self) -> Option<&str> {
        self.options.layout.as_ref()?.label.as_deref()
    }

    /// The classes that the file names, in the order of their numbers.
    #[must_use]
    pub fn classes(&self) -> &[String] {
        self.options.declared_classes()
    }

    /// The corpus that its queries search, or from which their candidates come.
    #[must_use]
    pub fn corpus(&self) -> Option<Corpus> {
        self.scanned.findings.corpus.clone()
    }

    /// See [`ReadOptions::declared_types`].
    #[must_use]
    pub fn declared_types(&self) -> &[String] {
        self.options.declared_types()
    }

    /// The types that occur in its annotations. They depend on every record, so private tasks must not use them.
    #[must_use]
    pub fn annotated_types(&self) -> &[String] {
        &self.scanned.findings.types
    }

    /// The choices made in reading its annotations, and the records left out. The profile's notes include them.
    #[must_use]
    pub fn annotation_notes(&self) -> &[String] {
        &self.scanned.findings.notes
    }

    /// Where the dataset is.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Checks that the dataset has these slices.
    ///
    /// # Errors
    /// [`DataError::NoSlice`] for the first that is missing.
    pub fn check_slices<'s>(&self, slices: impl IntoIterator<Item = &'s str>) -> Result<(), DataError> {
        let found = &self.summary().slices;
        match slices.into_iter().find(|slice| !found.iter().any(|f| f == slice)) {
            None => Ok(()),
            Some(slice) => Err(DataError::NoSlice {
                path: self.path.clone(),
                slice: slice.to_owned(),
                found: found.clone(),
            }),
        }
    }

    /// Names of the attributes of every row, in the order of the columns.
    ///
    /// # Errors
    /// As [`crate::open`], when the dataset can no longer be read.
    pub fn attributes(&self) -> Result<Vec<String>, DataError> {
        Ok(self.rows(Decoding::Skipped)?.columns().attribute_names())
    }

    /// The columns that are read, with their roles and types. None for a structured kind, whose layout is fixed.
    ///
    /// # Errors
    /// As [`Self::attributes`].
    pub fn schema(&self) -> Result<Vec<SchemaColumn>, DataError> {
        if self.options.target.kind().is_some() {
            return Ok(Vec::new());
        }
        Ok(self.rows(Decoding::Skipped)?.columns().schema())
    }

    /// The source records in the order of their first rows. A dataset that changed meanwhile ends the
    /// iteration with [`DataError::Changed`] or the error that the change causes.
    ///
    /// # Errors
    /// As [`crate::open`], when the dataset can no longer be read; corruptions without a secret.
    pub fn records(self) -> Result<Records, DataError> {
        self.start(None)
    }

    /// As [`Self::records`], with the secret that keys the corrupted views.
    ///
    /// # Errors
    /// As [`crate::open`], when the dataset can no longer be read.
    pub fn records_with(self, secret: &[u8; 32]) -> Result<Records, DataError> {
        self.start(Some(secret))
    }

    /// The valid rows without a label, as records with meaningless targets; `None` unless it is a table that is read from its file.
    ///
    /// # Errors
    /// As [`Self::records_with`].
    pub fn unlabelled_records(self, secret: &[u8; 32]) -> Result<Option<Records>, DataError> {
        let mut rows = self.rows(Decoding::InProcess)?;
        // The order is that of the labelled rows.
        let is_possible = self.scanned.order().is_none() && rows.select_unlabelled();
        is_possible.then(|| self.start_on(rows, Some(secret))).transpose()
    }

    fn reordered(
        &self,
        rows: &mut dyn Rows,
        order: std::io::Result<Sorted<16>>,
    ) -> Result<Ordered, DataError> {
        let failed = |error| io_error(&self.path, "keep a temporary copy of", error);
        let mut unordered = Unordered::new().map_err(failed)?;
        let mut bytes = Vec::new();
        while let Some(row) = rows.next_row().transpose()? {
            bytes.clear();
            spool::encode(&row, &mut bytes);
            unordered.push(&bytes, &[]).map_err(failed)?;
        }
        self.check_version(rows)?;
        order.and_then(|order| unordered.ordered(&order)).map_err(failed)
    }

    fn start(self, secret: Option<&[u8; 32]>) -> Result<Records, DataError> {
        let decoding = self
            .image_limits
            .as_ref()
            .map_or(Decoding::InProcess, Decoding::Limited);
        let rows = self.parsed_rows(decoding)?;
        self.start_on(rows, secret)
    }

    fn start_on(self, mut rows: Box<dyn Rows>, secret: Option<&[u8; 32]>) -> Result<Records, DataError> {
        self.only.iter().for_each(|only| rows.restrict(only));
        let summary = &self.scanned.summary;
        let derive = Derive::new(&self.path, &self.options, summary, rows.columns(), secret)?;
        let has_spellings = rows.columns().has_spellings();
        let feed = match self.scanned.order() {
            None => Feed::Stream(rows),
            Some(order) => Feed::Spooled(self.reordered(&mut *rows, order)?),
        };
        let has_single_rows = self.snapshot.is_some() && summary.file_slices.len() == 1;
        Ok(Records {
            has_single_rows,
            are_rows_records: has_single_rows
                && !has_spellings
                && self.only.is_none()
                && derive.adds_nothing(),
            path: self.path,
            derive,
            summary: self.scanned.summary,
            feed,
            ahead: None,
            ended: false,
            views: None,
            only: self.only,
        })
    }
}

/// Iterator over the source records of a dataset.
pub struct Records {
    path: PathBuf,
    derive: Derive,
    summary: Summary,
    feed: Feed,
    /// The first row of the next record.
    ahead: Option<Row>,
    /// Whether every row is a record and cannot change, so that none is read ahead.
    has_single_rows: bool,
    /// Whether a record is also no more than its row, so that [`Rows::overwrite`] reads it.
    are_rows_records: bool,
    ended: bool,
    /// Memory for the views of the next record.
    views: Option<LiteMap<SliceName, View>>,
    only: Option<RecordSet>,
}

impl std::fmt::Debug for Records {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Records")
            .field("path", &self.path)
            .finish_non_exhaustive()
    }
}

enum Feed {
    Stream(Box<dyn Rows>),
    Spooled(Ordered),
}

impl Records {
    /// What the dataset holds.
    #[must_use]
    pub fn summary(&self) -> &Summary {
        &self.summary
    }

    /// Reads the next record into `chunk[at]`, whose memory it reuses, or appends it if `at` is the length. `chunk` must hold only
    /// records of this iterator. `None` at the end, where `chunk[at]` is left without content.
    ///
    /// # Errors
    /// As the iterator.
    #[inline]
    pub fn read_into<'c>(
        &mut self,
        chunk: &'c mut Vec<Source>,
        at: usize,
    ) -> Result<Option<&'c Source>, DataError> {
        let is_read = match chunk.get_mut(at) {
            Some(used) => self.overwrite(used)?,
            None => {
                chunk.extend(self.next().transpose()?);
                true
            }
        };
        Ok(chunk.get(at).filter(|_| is_read))
    }

    /// False at the end.
    fn overwrite(&mut self, used: &mut Source) -> Result<bool, DataError> {
        if let Feed::Stream(rows) = &mut self.feed {
            if self.are_rows_records && !self.ended {
                let read = rows.overwrite(used);
                self.ended = !matches!(read, Ok(true));
                return read;
            }
            rows.recycle(Buffers::take(used));
        }
        used.views.clear();
        self.views = Some(std::mem::take(&mut used.views));
        Ok(self.next().transpose()?.map(|next| *used = next).is_some())
    }

    fn row(&mut self) -> Result<Option<Row>, DataError> {
        if self.only.is_none() {
            return self.any_row();
        }
        loop {
            match (self.any_row()?, &self.only) {
                (Some(row), Some(only)) if !only.contains(&row.record_id) => {}
                (row, _) => return Ok(row),
            }
        }
    }

    fn any_row(&mut self) -> Result<Option<Row>, DataError> {
        match &mut self.feed {
            Feed::Spooled(ordered) => {
                let failed = |error| spool::unreadable(&self.path, error);
                let next = ordered.read().map_err(failed)?;
                next.map(|(row, _)| spool::decode(row, Buffers::default()).map_err(failed))
                    .transpose()
            }
            Feed::Stream(rows) => match rows.next_row().transpose()? {
                Some(row) => Ok(Some(row)),
                None if rows.version()? == self.summary.version => Ok(None),
                None => Err(DataError::Changed {
                    path: self.path.clone(),
                }),
            },
        }
    }

    fn record(&mut self) -> Result<Option<Source>, DataError> {
        let first = match self.ahead.take() {
            Some(row) => row,
            None => match self.row()? {
                Some(row) => row,
                None => return Ok(None),
            },
        };
        let mut others = Vec::new();
        if self.has_single_rows {
            let views = self.views.take().unwrap_or_else(|| LiteMap::with_capacity(1));
            return self.derive.source(first, others, views).map(Some);
        }
        loop {
            match self.row()? {
                Some(row) if row.record_id == first.record_id => others.push(row),
                other => {
                    self.ended = other.is_none();
                    self.ahead = other;
                    let views = self
                        .views
                        .take()
                        .unwrap_or_else(|| LiteMap::with_capacity(others.len() + 1));
                    return self.derive.source(first, others, views).map(Some);
                }
            }
        }
    }
}

impl Iterator for Records {
    type Item = Result<Source, DataError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.ended && self.ahead.is_none() {
            return None;
        }
        let record = self.record().transpose();
        self.ended |= !matches!(record, Some(Ok(_)));
        if matches!(record, Some(Err(_))) {
            self.ahead = None;
        }
        record
    }
}

#[cfg(test)]
mod tests;
