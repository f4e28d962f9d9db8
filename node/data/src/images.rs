//! Pictures: `FOLDER/LABEL/IMAGE`, or a `labels.csv` (or `metadata.csv`) with a column `file`
//! or `file_name` beside `label` and any of the other columns of a table, or a table that holds the pictures themselves.
//!
//! Pictures are decoded by [`fieldmark_images`] and keep their size and channels, unless the options state others:
//! models say how they want them. Links are refused and no path leaves the folder.

use std::borrow::Cow;
use std::fs;
use std::path::{Component, Path, PathBuf};
use std::vec::IntoIter;

use fieldmark_images::{Decoded, Header, Picture, PictureError, Shaping, decode};

use crate::columns::Columns;
use crate::csv_file::CsvTable;
use crate::decoder::{Decoder, ImageLimits};
use crate::error::{DataError, Location, io_error, shortened};
use crate::folder::{Folder, is_litter};
use crate::format::LargestImage;
use crate::layout::Layout;
use crate::options::{ImageShape, Range, ReadOptions};
use crate::persons::RecordSet;
use crate::roles::is_header;
use crate::row::{Buffers, Row};
use crate::rows::{Rows, TableRows};
use crate::source::View;
use crate::survey;
use crate::table::{Cell, Cells, Table};

/// Most bytes of an image as stored.
pub(crate) const FILE_BYTES_MAX: u64 = 64 << 20;
/// Longest side that an image is scaled to, in pixels.
const SCALED_SIDE_MAX: usize = 4096;
/// Most images of one label.
const IMAGES_MAX: usize = 5_000_000;
/// Tables in a folder of pictures.
pub(crate) const METADATA: [&str; 2] = ["labels.csv", "metadata.csv"];

/// Where a reader decodes images.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Decoding<L> {
    InProcess,
    /// In a child process, within limits.
    Limited(L),
    /// Nowhere: files are read and hashed, and every image is empty.
    Skipped,
}

/// The rows of a folder.
pub(crate) struct ImageRows {
    folder: PathBuf,
    list: List,
    /// What was decided about the folder.
    found: Vec<String>,
    image: ImageShape,
    decoding: Decoding<Decoder>,
    /// The records whose images are decoded, if not all.
    only: Option<RecordSet>,
    hasher: blake3::Hasher,
    /// Width, height and channels of the pictures so far; `None` once they differ.
    shape: Option<Option<[usize; 3]>>,
    largest: Option<LargestImage>,
    turned: Count,
    reduced: Count,
    transparent: Count,
    moving: Count,
}

/// How many pictures something was done to, and the first of them.
#[derive(Default)]
struct Count {
    pictures: u64,
    first: String,
}

impl Count {
    fn take(&mut self, done: bool, file: &str) {
        if done && self.pictures == 0 {
            file.clone_into(&mut self.first);
        }
        self.pictures += u64::from(done);
    }

    /// `what` is in the past tense, which fits one image and several.
    fn describe(&self, what: &str) -> Option<String> {
        (self.pictures > 0).then(|| {
            let first = shortened(&self.first);
            match self.pictures {
                1 => format!("1 image {what} ({first})"),
                count => format!("{count} images {what} (first: {first})"),
            }
        })
    }
}

enum List {
    Labels {
        columns: Box<Columns>,
        labels: IntoIter<String>,
        label: String,
        files: IntoIter<String>,
        number: u64,
    },
    Table(Box<TableRows>),
}

/// A picture without a table: its path in the folder, and the folder that it is in.
struct Listed<'l>(&'l str, &'l str);

impl Cells for Listed<'_> {
    fn cell(&self, column: usize) -> Cell<'_> {
        Cell::Text(if column == 0 { self.0 } else { self.1 })
    }
}

/// The table in a folder, if there is one.
fn table(folder: &Path, options: &ReadOptions) -> Result<Option<(PathBuf, CsvTable)>, DataError> {
    let paths = METADATA.iter().map(|name| folder.join(name));
    let Some(path) = paths.into_iter().find(|path| path.is_file()) else {
        return Ok(None);
    };
    let table = CsvTable::open(&path, options, |names| {
        is_header(&options.mapping.renamed(names), options, true)
    })?;
    Ok(Some((path, table)))
}

/// The columns of the table beside a folder's images; none if it has none.
pub(crate) fn column_names(path: &Path, options: &ReadOptions) -> Vec<String> {
    let folder = path.is_dir().then(|| Folder::find(path).ok()).flatten();
    let found = folder.and_then(|folder| table(&folder.path, options).ok()?);
    found.map_or_else(Vec::new, |(_, table)| options.mapping.renamed(table.names()))
}

/// Notes on the tables beside the images that are not the source of the labels.
fn unread_tables(folder: &Path) -> impl Iterator<Item = String> {
    let source = METADATA.into_iter().find(|name| folder.join(name).is_file());
    let others = [
        "metadata.csv",
        "metadata.jsonl",
        "labels.json",
        "labels.jsonl",
        "labels.txt",
        "labels.xlsx",
    ]
    .into_iter();
    let unread = others.filter(move |name| Some(*name) != source && folder.join(name).is_file());
    unread.map(move |name| {
        let source = source.unwrap_or("the names of the directories; to use a table, save it as labels.csv");
        format!("{name} is not read: the labels come from {source}")
    })
}

impl ImageRows {
    /// The options with all that is found out about the folder's table.
    pub(crate) fn completed(folder: &Path, options: &ReadOptions) -> Result<ReadOptions, DataError> {
        if let Some((path, table)) = table(folder, options)? {
            return survey::completed(
                &path,
                &mut *options.mapping.table(&path, Box::new(table))?,
                options,
                true,
            );
        }
        let mut options = options.clone();
        options.layout.get_or_insert_with(|| Layout {
            settled: true,
            ..Layout::default()
        });
        Ok(options)
    }

    pub(crate) fn open(folder: Folder, options: &ReadOptions) -> Result<Self, DataError> {
        let (mut found, folder) = (folder.notes, folder.path.as_path());
        found.extend(unread_tables(folder));
        let list = if let Some((path, table)) = table(folder, options)? {
            let table = options.mapping.table(&path, Box::new(table))?;
            let names = table.names().to_vec();
            let columns = Columns::new(&path, names, options, true)?;
            List::Table(Box::new(TableRows::new(table, columns)))
        } else {
            let names = vec!["file".into(), "label".into()];
            List::Labels {
                columns: Box::new(Columns::new(folder, names, options, true)?),
                labels: entries(folder, true)?.into_iter(),
                label: String::new(),
                files: Vec::new().into_iter(),
                number: 0,
            }
        };
        Self::new(folder, list, found, options)
    }

    /// Those of a table that holds the pictures themselves.
    pub(crate) fn saved(path: &Path, rows: TableRows, options: &ReadOptions) -> Result<Self, DataError> {
        Self::new(path, List::Table(Box::new(rows)), Vec::new(), options)
    }

    fn new(folder: &Path, list: List, found: Vec<String>, options: &ReadOptions) -> Result<Self, DataError> {
        check_shape(folder, options.image)?;
        Ok(Self {
            folder: folder.to_owned(),
            list,
            found,
            image: options.image,
            decoding: Decoding::InProcess,
            only: None,
            hasher: blake3::Hasher::new(),
            shape: None,
            largest: None,
            turned: Count::default(),
            reduced: Count::default(),
            transparent: Count::default(),
            moving: Count::default(),
        })
    }

    /// The same rows, decoded elsewhere. Starts the decoder, if there is one.
    pub(crate) fn decoding(mut self, decoding: Decoding<&ImageLimits>) -> Result<Self, DataError> {
        self.decoding = match decoding {
            Decoding::InProcess => Decoding::InProcess,
            Decoding::Limited(limits) => {
                Decoding::Limited(Decoder::start(limits, crate::DataKind::Pictures)?)
            }
            Decoding::Skipped => Decoding::Skipped,
        };
        Ok(self)
    }

    /// The next row without its image, and the image's path in the folder.
    fn listed(&mut self) -> Option<Result<(Row, String), DataError>> {
        match &mut self.list {
            List::Table(rows) => {
                let row = rows.next_row()?;
                let file = rows.columns.roles.file.map(|at| rows.table.cell(at).text());
                Some(row.map(|row| (row, file.unwrap_or_default())))
            }
            List::Labels {
                columns,
                labels,
                label,
                files,
                number,
            } => loop {
                if let Some(file) = files.next() {
                    let (path, location) = (format!("{label}/{file}"), Location::Row(*number));
                    *number += 1;
                    let row = columns.row(location, &Listed(&path, label), &mut [], Buffers::default());
                    return Some(row.map(|row| (row, path)));
                }
                *label = labels.next()?;
                match entries(&self.folder.join(&*label), false) {
                    Ok(found) => *files = found.into_iter(),
                    Err(error) => return Some(Err(error)),
                }
            },
        }
    }

    fn view(&mut self, file: &str, record: &str) -> Result<View, DataError> {
        let saved = match &self.list {
            List::Table(rows) => rows.table.picture(),
            List::Labels { .. } => None,
        };
        let (path, bytes) = if let Some(bytes) = saved {
            (self.folder.join(file), Cow::Borrowed(bytes))
        } else {
            let path = safe(&self.folder, file)?;
            let bytes = read(&path)?;
            self.hasher.update(&(file.len() as u64).to_le_bytes());
            self.hasher.update(file.as_bytes());
            self.hasher.update(blake3::hash(&bytes).as_bytes());
            (path, Cow::Owned(bytes))
        };
        let pixels = Header::read(&bytes).map_or(0, |header| header.size.0 * header.size.1);
        if self
            .largest
            .as_ref()
            .is_none_or(|largest| largest.pixels < pixels)
        {
            self.largest = Some(LargestImage {
                record: record.to_owned(),
                pixels,
            });
        }
        let found = match &mut self.decoding {
            _ if self.only.as_ref().is_some_and(|only| !only.contains(record)) => {
                return Ok(View::Picture(Picture::EMPTY));
            }
            Decoding::InProcess => decoded(&path, &bytes)?,
            Decoding::Limited(decoder) => {
                return decoder
                    .decode(record, &bytes, shaping(self.image))
                    .map(View::Picture);
            }
            Decoding::Skipped => return Ok(View::Picture(Picture::EMPTY)),
        };
        self.turned.take(found.turned, file);
        self.reduced.take(found.reduced, file);
        self.transparent.take(found.transparent, file);
        self.moving.take(found.moving, file);
        let picture = shaping(self.image).apply(found.picture);
        let shape = [picture.width, picture.height, picture.channels];
        let before = *self.shape.get_or_insert(Some(shape));
        self.shape = Some(before.filter(|before| *before == shape));
        Ok(View::Picture(picture))
    }
}

fn read(path: &Path) -> Result<Vec<u8>, DataError> {
    let length = fs::metadata(path).map_err(|e| io_error(path, "open", e))?.len();
    if length > FILE_BYTES_MAX {
        let detail = format!("the image is {length} bytes, which exceeds the limit of {FILE_BYTES_MAX}");
        return Err(bad(path, detail, "scale it down"));
    }
    fs::read(path).map_err(|e| io_error(path, "read", e))
}

fn decoded(path: &Path, bytes: &[u8]) -> Result<Decoded, DataError> {
    if bytes.is_empty() {
        return Err(bad(
            path,
            "the file is empty",
            "replace it with the image, or remove it",
        ));
    }
    if bytes.starts_with(b"version https://git-lfs") {
        let detail = "it is a Git LFS pointer, not the actual image";
        return Err(bad(
            path,
            detail,
            "download it with Git LFS (see docs/guides/operations.md)",
        ));
    }
    decode(bytes).map_err(|error| {
        let fix = match error {
            PictureError::TooLarge { .. } => "scale it down",
            _ => "save it again as PNG, JPEG, BMP or WebP, or remove it",
        };
        bad(path, error.to_string(), fix)
    })
}

/// Rejects a stated size or number of channels that images cannot have.
pub(crate) fn check_shape(folder: &Path, image: ImageShape) -> Result<(), DataError> {
    if let Some(channels) = image.channels.filter(|c| ![1, 3].contains(c)) {
        let detail = format!("images must have 1 or 3 channels, found {channels}");
        return Err(DataError::options(folder, detail));
    }
    let mut sides = image.width.into_iter().chain(image.height);
    if sides.any(|side| !(1..=SCALED_SIDE_MAX).contains(&side)) {
        let detail = "--size must be between 1x1 and 4096x4096".to_owned();
        return Err(DataError::options(folder, detail));
    }
    Ok(())
}

/// The conversion to the stated channels and size.
pub(crate) fn shaping(image: ImageShape) -> Shaping {
    Shaping {
        channels: image.channels,
        size: image.width.zip(image.height),
        pixels_max: None,
    }
}

/// Reads one picture: PNG, JPEG, BMP or WebP, upright.
///
/// # Errors
/// [`DataError`] naming the file and what is wrong with it.
pub fn picture_file(path: &Path) -> Result<Decoded, DataError> {
    decoded(path, &read(path)?)
}

/// As [`picture_file`], scaled down to at most `pixels_max` pixels with the same aspect ratio.
///
/// # Errors
/// [`DataError`] naming the file and what is wrong with it.
pub fn picture_within(path: &Path, pixels_max: Option<usize>) -> Result<Picture, DataError> {
    let shaping = Shaping {
        pixels_max,
        ..Shaping::default()
    };
    Ok(shaping.apply(picture_file(path)?.picture))
}

/// The folders of labels, or the images of one label, sorted.
fn entries(folder: &Path, folders: bool) -> Result<Vec<String>, DataError> {
    let failed = |e| io_error(folder, "list", e);
    let mut names = Vec::new();
    for entry in fs::read_dir(folder).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        let path = entry.path();
        let Ok(name) = entry.file_name().into_string() else {
            return Err(bad(&path, "the file name is not valid UTF-8", "rename it"));
        };
        if is_litter(&name) {
            continue;
        }
        let kind = entry.file_type().map_err(failed)?;
        if kind.is_symlink() {
            return Err(bad(
                &path,
                "it is a symbolic link, which is not followed",
                "replace it with the actual file",
            ));
        }
        if folders != kind.is_dir() {
            if folders {
                continue;
            }
            return Err(bad(
                &path,
                "expected an image, found a directory",
                "put images directly in their label's directory",
            ));
        }
        if names.len() >= IMAGES_MAX {
            let (path, what, limit) = (folder.to_owned(), "files in a directory", IMAGES_MAX as u64);
            return Err(DataError::TooMany { path, what, limit });
        }
        names.push(name);
    }
    names.sort_unstable();
    Ok(names)
}

/// The path of a file in the folder, if it stays in it and follows no link.
fn safe(folder: &Path, file: &str) -> Result<PathBuf, DataError> {
    let mut path = folder.to_owned();
    let parts: Vec<Component<'_>> = Path::new(file).components().collect();
    if parts.is_empty() || parts.iter().any(|part| !matches!(part, Component::Normal(_))) {
        let detail = format!("'{}' is not a path inside the directory", shortened(file));
        return Err(bad(
            folder,
            detail,
            "use a path relative to the directory, without '..'",
        ));
    }
    for part in parts {
        path.push(part);
        let found = fs::symlink_metadata(&path)
            .map_err(|_| bad(&path, "image not found", "correct the path or remove the row"))?;
        if found.is_symlink() {
            return Err(bad(
                &path,
                "it is a symbolic link, which is not followed",
                "replace it with the actual file",
            ));
        }
    }
    if path.is_file() {
        Ok(path)
    } else {
        Err(bad(&path, "not a regular file", "use the path of an image"))
    }
}

fn bad(path: &Path, detail: impl Into<Box<str>>, fix: &'static str) -> DataError {
    DataError::ImageFile {
        path: path.to_owned(),
        detail: detail.into(),
        fix,
    }
}

/// One picture as an input of a model: PNG, JPEG, BMP or WebP, scaled to `width` and `height` where they are given,
/// grey or colour as `channels` says, values in `range`. Planes come one after another.
///
/// # Errors
/// [`DataError`] naming the file and what is wrong with it.
pub fn picture(path: &Path, shape: ImageShape, range: Range) -> Result<Planes, DataError> {
    let mut sides = shape.width.into_iter().chain(shape.height);
    if sides.any(|side| !(1..=SCALED_SIDE_MAX).contains(&side)) {
        let detail = format!("images can only be resized to 1 to {SCALED_SIDE_MAX} pixels per side");
        return Err(bad(
            path,
            detail,
            "pass the model numeric input instead of an image",
        ));
    }
    let picture = shaping(shape).apply(picture_file(path)?.picture);
    Ok(Planes {
        channels: picture.channels,
        height: picture.height,
        width: picture.width,
        values: planes(&picture, range),
    })
}

/// The numbers of a picture, plane by plane, row by row.
pub(crate) fn planes(picture: &Picture, range: Range) -> Vec<f32> {
    let scaled = |byte: &u8| range.low + f32::from(*byte) / 255.0 * (range.high - range.low);
    let plane = |channel: usize| {
        picture
            .bytes
            .iter()
            .skip(channel)
            .step_by(picture.channels.max(1))
            .map(scaled)
    };
    (0..picture.channels).flat_map(plane).collect()
}

/// A picture as numbers.
#[derive(Debug, Clone, PartialEq)]
pub struct Planes {
    /// 1 or 3 planes.
    pub channels: usize,
    /// Rows.
    pub height: usize,
    /// Pixels in a row.
    pub width: usize,
    /// Plane by plane, row by row.
    pub values: Vec<f32>,
}

impl Rows for ImageRows {
    fn restrict(&mut self, records: &RecordSet) {
        self.only = Some(records.clone());
    }

    fn survey(&mut self) -> Option<survey::Survey> {
        match &mut self.list {
            List::Table(rows) => rows.survey(),
            _ => None,
        }
    }

    fn unlabelled(&self) -> Option<(u64, String)> {
        match &self.list {
            List::Table(rows) => rows.unlabelled(),
            List::Labels { .. } => None,
        }
    }

    fn next_row(&mut self) -> Option<Result<Row, DataError>> {
        let listed = self.listed()?;
        Some(listed.and_then(|(mut row, file)| {
            row.view = self.view(&file, &row.record_id)?;
            Ok(row)
        }))
    }

    fn columns(&self) -> &Columns {
        match &self.list {
            List::Labels { columns, .. } => columns,
            List::Table(rows) => rows.columns(),
        }
    }

    fn missing(&self) -> &[u64] {
        match &self.list {
            List::Labels { .. } => &[],
            List::Table(rows) => rows.missing(),
        }
    }

    fn version(&mut self) -> Result<String, DataError> {
        if let List::Table(rows) = &mut self.list {
            let version = rows.version()?;
            self.hasher.update(version.as_bytes());
        }
        Ok(self.hasher.finalize().to_hex().to_string())
    }

    fn image(&self) -> Option<[usize; 3]> {
        let ImageShape {
            width,
            height,
            channels,
        } = self.image;
        match self.decoding {
            Decoding::InProcess => self.shape.flatten(),
            Decoding::Limited(_) | Decoding::Skipped => Some([width?, height?, channels?]),
        }
    }

    fn largest_image(&self) -> Option<LargestImage> {
        self.largest.clone()
    }

    fn notes(&self) -> Vec<String> {
        let mut notes = self.found.clone();
        if let List::Table(rows) = &self.list {
            notes.extend(rows.notes());
        }
        let turned = "had orientation metadata, which was applied by rotating or flipping";
        notes.extend(self.turned.describe(turned));
        let transparent = "had transparency, which was replaced with a white background";
        notes.extend(self.transparent.describe(transparent));
        notes
    }

    fn warnings(&self) -> Vec<String> {
        let mut warnings = self.columns().warnings.clone();
        let reduced = "had more than 8 bits per channel, which were reduced to 8";
        warnings.extend(self.reduced.describe(reduced));
        warnings.extend(
            self.moving
                .describe("had several frames, of which only the first is read"),
        );
        warnings
    }
}

#[cfg(test)]
mod tests;
