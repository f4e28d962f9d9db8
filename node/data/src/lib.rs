//! Readers of private datasets: Parquet, CSV, JSON and NPZ files and workbooks with one row per view of a source record,
//! folders of images, and the annotations of structured kinds (`annotated.rs`).
//!
//! [`open`] reads a dataset once and checks every value; [`check`] does the same and tells everything
//! that is wrong with its rows; [`DatasetFile::records`] then gives the source records in the order of
//! their first rows, each with all its views, wherever in the file they are, and with the slices made by
//! conditions ([`predicate`]) and corruptions. Nothing here decides what is measured, keeps a file open
//! longer than needed or writes to it; [`views`] writes made views to a new file.
//!
//! How a file is written (separator, decimal sign, what its columns hold) is found from all its rows
//! (`survey.rs`) and given back with [`DatasetFile::reading`], so that later versions are read in the same way. Under a data contract,
//! nothing is found from rows (`contract.rs`). [`DatasetFile::write_snapshot`] copies the typed rows, so that the file is no longer needed.
//!
//! What columns mean is in `columns.rs`, the formats and their limits in `docs/reference/data.md`.
//!
//! Memory is bounded whatever the number of rows: what has to be compared over the whole file is sorted in
//! unlinked temporary files. A workbook's sheet is held in memory, up to a fixed number of cells, and so are [`Fields`] and
//! tables with free-text labels or without labels (`free_form.rs`), up to a fixed number of rows.
//!
//! ```no_run
//! let file = fieldmark_node_data::open("digits.csv")?;
//! println!("{} records in {:?}", file.summary().records, file.summary().slices);
//! for source in file.records()? {
//!     let source = source?;
//!     println!("{}: {} views", source.record_id, source.views.len());
//! }
//! # Ok::<(), fieldmark_node_data::DataError>(())
//! ```

mod annotated;
mod annotations;
mod audio;
mod batch;
mod columns;
mod content;
mod contract;
mod csv_file;
mod date;
mod decoder;
mod derive;
mod error;
mod fields;
mod file;
mod folder;
mod foreign;
mod form;
mod format;
mod free_form;
mod header;
mod image_times;
mod images;
mod json_file;
mod json_path;
mod key_threshold;
mod label_names;
mod layout;
mod limits;
mod mapping;
mod markers;
mod matrix;
mod media_sizes;
mod named_roles;
mod npy;
mod npz;
mod options;
mod parquet_file;
mod partitions;
mod parts;
mod path_table;
mod persons;
pub mod predicate;
mod profile;
mod projection;
mod raw;
mod request;
mod roles;
mod row;
mod row_source;
mod rows;
mod sample;
mod scan;
mod several;
mod snapshot;
mod sort;
mod source;
mod spool;
mod stray_parts;
mod stream;
mod summary;
mod survey;
mod table;
mod table_file;
mod table_formats;
mod texts;
mod truth;
mod used;
mod value;
pub mod views;
mod weights;
mod workbook;

pub use annotated::label_studio::applies as is_label_studio;
pub use annotated::{
    CANDIDATES_MAX, Corpus, Passage, Passages, annotation, detect_kind, has_encoded_audio, has_layout,
    has_query_columns,
};
pub use annotations::{Audio, Entities, Entity, Object, Query, Relevance};
pub use audio::isolated::{audio_time, serve_audio};
pub use audio::{AUDIO_SAMPLES_MAX, AudioError, decode_audio, decode_audio_within, sample_wav};
pub use batch::{Batch, ByCell};
pub use columns::SchemaColumn;
pub use content::{detect_extension, extension, is_data_frame, read_text_file};
pub use contract::ContractSchema;
pub use date::{epoch_nanoseconds, in_utc};
pub use decoder::{ImageLimits, find_decoder};
pub use error::{ALSO_MAX, DataError, Location};
pub use fieldmark_images::Picture;
pub use fieldmark_images::sample::shapes;
pub use fieldmark_results::names::{alike, match_columns, plain as plain_name, position as column_position};
pub use fields::Fields;
pub use file::{DatasetFile, Records};
pub use form::Form;
pub use format::{LargestImage, has_encoded_images, largest_image};
pub use image_times::{ImageTimes, deriving_time, image_times, image_unit_time, thread_time};
pub use images::{Planes, picture, picture_file, picture_within};
pub use json_file::Members;
pub use key_threshold::KeyThreshold;
pub use label_names::{LabelGroup, is_negative, is_opposite, label_names, looks_like_weights};
pub use layout::Layout;
pub use limits::{FEATURES_MAX, GROUPS_MAX, LABELS_MAX, ROWS_MAX};
pub use mapping::{
    LabelMap, Mapping, boolean, column_names, is_boolean_word, map_option, pairs_option, usual_column_names,
};
pub use matrix::Matrix;
pub use media_sizes::{ASPECT_RATIO_MAX, FileAllowance, MediaUsage, SizeLimits};
pub use named_roles::ColumnHeader;
pub use npy::holds_pickle;
pub use options::{CorruptionRule, ImageShape, RULES_MAX, Range, ReadOptions, SliceRule};
pub use path_table::{BatchRow, PathOptions, RowKind, Skipped};
pub use persons::{
    HASHED_PREFIX, NO_COLUMN, PERSON_RECORDS_MAX, Person, PersonKey, Quota, RecordKey, RecordSet, Roster,
    identifying_categories, named_person, names_ordinary_category, names_person, words,
};
pub use profile::{ColumnProfile, Profile, Spread};
pub use raw::{RawTable, is_json};
pub use request::RequestRows;
pub use roles::{ID_NAMES, id_column, is_total};
pub use row_source::{OwnedCell, RowSource};
pub use sample::SampleColumn;
pub use source::{Preference, SliceName, Source, Target, TargetKind, View};
pub use stream::{PathEnd, TableStream, cell_number, cell_time_ms};
pub use summary::{DataKind, Summary};
pub use table_file::TableFile;
pub use texts::{pair, standing_out};
pub use truth::columns_of_labels;
pub use used::{UsedColumns, as_written, is_spelling, shortest_form};
pub use value::{Decimal, GAPS, is_gap, is_missing_id, is_sql_null, trimmed, whole_number};
pub use weights::{VALID_WEIGHT, ignored_weights_warning, may_be_weights, named_weights, sample_weight};

use std::path::Path;

/// Reads and checks a dataset as it is: labels are classes, slices are those in the file.
///
/// # Errors
/// [`DataError`] naming file, line, column, what was found and what was expected.
pub fn open(path: impl AsRef<Path>) -> Result<DatasetFile, DataError> {
    open_with(path, &ReadOptions::default())
}

/// Reads and checks a dataset.
///
/// # Errors
/// [`DataError`] naming file, line, column, what was found and what was expected.
pub fn open_with(path: impl AsRef<Path>, options: &ReadOptions) -> Result<DatasetFile, DataError> {
    DatasetFile::open(path.as_ref(), options)
}

/// The source records of a dataset; opens and checks it first.
///
/// # Errors
/// As [`open`].
pub fn records(path: impl AsRef<Path>) -> Result<Records, DataError> {
    open(path)?.records()
}

/// What a check found.
#[derive(Debug)]
pub struct Report {
    /// What the dataset holds.
    pub summary: Summary,
    /// Column by column, with warnings.
    pub profile: Profile,
    /// What is wrong with rows, once for each kind of fault and at most twenty; [`Profile::refused`] counts all rows.
    pub errors: Vec<DataError>,
    /// See [`DatasetFile::dropped`].
    pub dropped: Vec<String>,
    /// The options with all that was found out about the file.
    pub reading: ReadOptions,
}

/// Reads a dataset to its end and tells what it holds and what is wrong with it.
///
/// # Errors
/// [`DataError`] when the dataset cannot be read at all; errors of rows are in the report.
pub fn check(path: impl AsRef<Path>, options: &ReadOptions) -> Result<Report, DataError> {
    let (scanned, reading) = file::examine(path.as_ref(), options)?;
    let mut report = Report {
        summary: scanned.summary,
        profile: scanned.profile,
        errors: scanned.errors,
        dropped: scanned.dropped,
        reading,
    };
    if report.errors.is_empty() && !report.reading.corruptions.is_empty() {
        // Whether every record can be corrupted is known once each was, with whatever secret.
        let records = open_with(path, &report.reading)?.records_with(&[0; 32])?;
        report.errors.extend(records.filter_map(Result::err).take(1));
        report.profile.refused = report.errors.len() as u64;
    }
    Ok(report)
}
