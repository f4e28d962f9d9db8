//! The items of any kind as the rows of a dataset: their ids, their other columns, their files and the version.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use super::{
    Annotations, Decode, Findings, Header, Item, Items, Origin, bounded, check_count, digest, reader,
};
use crate::columns::Columns;
use crate::content::Content;
use crate::decoder::{Decoder, ImageLimits};
use crate::error::{DataError, Location, io_error, shortened};
use crate::folder::Folder;
use crate::images::Decoding;
use crate::layout::Layout;
use crate::options::ReadOptions;
use crate::persons::RecordSet;
use crate::roles::{LABEL, alike, position};
use crate::row::{Buffers, Row};
use crate::rows::Rows;
use crate::source::{Target, TargetKind};
use crate::summary::DataKind;
use crate::table::{Cell, Cells, Declared, Table};
use crate::{Audio, audio, json_file, survey};

mod segments;

/// The size of the largest image, and how much of a recording is hashed in isolated mode. The hash of the rest comes from the layout,
/// so that hours of audio delay a private task no more than an image can.
const HEAD_BYTES: usize = 64 << 20;
/// Most distinct types that are listed.
const TYPES_MAX: usize = 4096;

/// The records of an annotated dataset.
pub(crate) struct AnnotatedRows {
    table: Metadata,
    columns: Columns,
    missing: Vec<u64>,
    decoding: Decoding<Decoder>,
    /// The records whose files are decoded, if not all.
    only: Option<RecordSet>,
    /// Of the records' files.
    hasher: blake3::Hasher,
    /// The hash of what they have beyond [`HEAD_BYTES`].
    pub(super) tails: String,
    types: BTreeSet<String>,
    /// The name of the last recording that was read whole for a segment, and its samples if they are kept.
    recording: Option<(String, Audio)>,
}

/// A dataset must not make the node read files elsewhere.
#[derive(Debug, thiserror::Error)]
#[error("it is not a file inside the dataset's directory")]
struct Outside;

impl AnnotatedRows {
    pub(crate) fn open(
        path: &Path,
        options: &ReadOptions,
        decoding: Decoding<&ImageLimits>,
    ) -> Result<Self, DataError> {
        let candidates = options
            .candidates
            .filter(|_| !matches!(decoding, Decoding::Skipped));
        let table = Metadata::open(
            path,
            &ReadOptions {
                candidates,
                ..options.clone()
            },
        )?;
        let known = options
            .layout
            .as_ref()
            .filter(|_| !matches!(decoding, Decoding::InProcess));
        Ok(Self {
            columns: Columns::new(&table.header.path, table.names().to_vec(), &table.options, false)?,
            missing: vec![0; table.names().len()],
            decoding: match decoding {
                Decoding::Limited(limits) if table.header.media.is_some() => {
                    Decoding::Limited(Decoder::start(limits, table.data)?)
                }
                Decoding::InProcess => Decoding::InProcess,
                _ => Decoding::Skipped,
            },
            table,
            only: None,
            tails: known.map(|layout| layout.tails.clone()).unwrap_or_default(),
            hasher: blake3::Hasher::new(),
            types: BTreeSet::new(),
            recording: None,
        })
    }

    pub(super) fn data(&self) -> DataKind {
        self.table.data
    }

    /// After the last row.
    pub(super) fn findings(self) -> Result<Findings, DataError> {
        let notes = [self.table.header.notes.clone(), self.table.remarks()].concat();
        let mut findings = Findings {
            corpus: None,
            types: Vec::from_iter(self.types),
            notes,
        };
        self.table
            .header
            .inspect
            .map_or(Ok(()), |inspect| inspect(&mut findings))?;
        Ok(findings)
    }

    fn row(&mut self, item: Item) -> Result<Row, DataError> {
        let mut row = self.columns.row(
            item.origin.location,
            &self.table,
            &mut self.missing,
            Buffers::default(),
        )?;
        let target = bounded("the annotation", item.target.unwrap_or_default());
        (row.view, row.target) = (
            item.view,
            Target::Class(target.map_err(|detail| item.origin.error(detail))?),
        );
        if self.types.len() < TYPES_MAX {
            self.types.extend(item.types);
        }
        match (item.file, item.segment) {
            (Some(file), Some(segment)) => self.load_segment(&item.origin, file, segment, &mut row)?,
            (Some(file), None) => {
                let bytes = self.read(&file.0);
                self.decode(&item.origin, file, bytes, &mut row)?;
            }
            (None, _) => {}
        }
        Ok(row)
    }

    /// The path of a regular file that is inside the directory, also after links are resolved.
    fn locate(&self, name: &str) -> io::Result<PathBuf> {
        let directory = Path::new(".")
            .join(self.table.header.media.as_deref().unwrap_or(Path::new("")))
            .canonicalize()?;
        let path = directory.join(name).canonicalize()?;
        if !path.starts_with(&directory) {
            return Err(io::Error::other(Outside));
        }
        if !path.is_file() {
            return Err(io::Error::other("it is not a file"));
        }
        Ok(path)
    }

    /// Hashes a file, and returns it if it was read to its end.
    fn read(&mut self, name: &str) -> io::Result<Option<Vec<u8>>> {
        let path = self.locate(name)?;
        let length = usize::try_from(path.metadata()?.len()).unwrap_or(usize::MAX);
        let limit = if self.data() == DataKind::Audio {
            audio::FILE_BYTES_MAX
        } else {
            HEAD_BYTES
        };
        let wanted = match &self.decoding {
            _ if length > limit => {
                return Err(io::Error::other(format!(
                    "it exceeds the limit of {} MiB",
                    limit >> 20
                )));
            }
            Decoding::InProcess => length,
            Decoding::Limited(decoder) if length <= decoder.audio_bytes_max() => length,
            _ => length.min(HEAD_BYTES),
        };
        let mut bytes = vec![0; wanted];
        File::open(path)?.read_exact(&mut bytes)?;
        let (head, tail) = bytes.split_at(length.min(HEAD_BYTES));
        self.hasher
            .update(&(length as u64).to_le_bytes())
            .update(blake3::hash(head).as_bytes());
        if matches!(self.decoding, Decoding::InProcess) && !tail.is_empty() {
            self.tails = blake3::Hasher::new()
                .update(self.tails.as_bytes())
                .update(tail)
                .finalize()
                .to_hex()
                .to_string();
        }
        Ok((wanted == length).then_some(bytes))
    }

    /// Decodes the file of a row. Within a private task's limits, a file that cannot be read leaves the view empty.
    fn decode(
        &mut self,
        origin: &Origin,
        (name, decode): (String, Decode),
        bytes: io::Result<Option<Vec<u8>>>,
        row: &mut Row,
    ) -> Result<(), DataError> {
        match (&mut self.decoding, bytes) {
            _ if self
                .only
                .as_ref()
                .is_some_and(|only| !only.contains(&row.record_id)) =>
            {
                Ok(())
            }
            (Decoding::InProcess, Err(error)) => {
                let fix = match error.get_ref().is_some_and(|cause| cause.is::<Outside>()) {
                    true => {
                        "move this file to a directory that contains the listed files, at any depth, and adjust relative paths; or copy the files into the dataset's directory"
                    }
                    false => {
                        "correct its path, which is absolute or relative to the dataset's directory, or remove the record"
                    }
                };
                Err(origin.error(format!("cannot read '{}': {error}; {fix}", shortened(&name))))
            }
            (Decoding::InProcess, Ok(Some(bytes))) => decode(&bytes, None, row),
            (Decoding::Limited(decoder), Ok(Some(bytes))) => decode(&bytes, Some(decoder), row),
            (Decoding::Limited(decoder), _) => {
                decoder.skip(&row.record_id);
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

impl Rows for AnnotatedRows {
    fn next_row(&mut self) -> Option<Result<Row, DataError>> {
        Some(
            self.table
                .next_item()
                .transpose()?
                .and_then(|item| self.row(item)),
        )
    }

    fn restrict(&mut self, records: &RecordSet) {
        self.only = Some(records.clone());
    }

    fn table(&self) -> Option<&dyn Table> {
        Some(&self.table)
    }

    fn columns(&self) -> &Columns {
        &self.columns
    }

    fn missing(&self) -> &[u64] {
        &self.missing
    }

    fn version(&mut self) -> Result<String, DataError> {
        Ok(self
            .hasher
            .clone()
            .update(self.tails.as_bytes())
            .update(self.table.version()?.as_bytes())
            .finalize()
            .to_hex()
            .to_string())
    }

    fn notes(&self) -> Vec<String> {
        self.columns.roles.told.clone()
    }
}

/// Surveys the columns that are neither input nor target.
pub(super) fn layout(path: &Path, options: &ReadOptions) -> Result<Option<Layout>, DataError> {
    let mut table = Metadata::open(path, options)?;
    let (path, options) = (table.header.path.clone(), table.options.clone());
    let layout = survey::completed(&path, &mut table, &options, false)?.layout;
    Ok(layout.map(|layout| Layout {
        prose: None,
        pair: None,
        textual: false,
        types: table.header.declared_types,
        generations: table.header.generations,
        ..layout
    }))
}

/// The columns that are neither input nor target; none if the dataset cannot be opened.
pub(crate) fn column_names(
    path: &Path,
    kind: fieldmark_fl::registry::Kind,
    options: &ReadOptions,
) -> Vec<String> {
    let options = ReadOptions {
        target: TargetKind::Structured(kind),
        ..options.clone()
    };
    Metadata::open(path, &options).map_or_else(|_| Vec::new(), |table| table.header.names)
}

/// The cells of the items, as a table without labels. Its empty column `text` makes all others attributes.
struct Metadata {
    header: Header,
    items: Items,
    data: DataKind,
    options: ReadOptions,
    cells: Vec<Value>,
    adds_ids: bool,
    /// How often each record without an id has occurred, by its hash.
    copies: BTreeMap<u128, u32>,
    /// How many items have each remark, and the first of them.
    remarks: BTreeMap<&'static str, (u64, Location)>,
    count: u64,
    left_out: u64,
}

impl Metadata {
    fn open(path: &Path, options: &ReadOptions) -> Result<Self, DataError> {
        path.metadata().map_err(|error| io_error(path, "open", error))?;
        let reader = options
            .target
            .kind()
            .and_then(reader)
            .ok_or_else(|| DataError::Format {
                path: path.to_owned(),
            })?;
        let Annotations { mut header, items } = (reader.open)(path, options)?;
        let names = &mut header.names;
        let adds_ids =
            options.id.is_none() && ["record_id", "id"].iter().all(|id| position(names, id).is_none());
        names
            .iter_mut()
            .filter(|name| *name == "text")
            .for_each(|name| name.insert_str(0, "attr."));
        names.extend(
            adds_ids
                .then_some("record_id")
                .into_iter()
                .chain(["text"])
                .map(str::to_owned),
        );
        let options = ReadOptions {
            target: TargetKind::None,
            // Naming them keeps them from being taken for the label.
            features: names
                .iter()
                .filter(|name| LABEL.iter().any(|label| alike(name, label)))
                .cloned()
                .collect(),
            label: None,
            text: None,
            text_pair: None,
            mapping: crate::Mapping::default(),
            ..options.clone()
        };
        Ok(Self {
            header,
            items,
            data: reader.data,
            options,
            cells: Vec::new(),
            adds_ids,
            copies: BTreeMap::new(),
            remarks: BTreeMap::new(),
            count: 0,
            left_out: 0,
        })
    }

    /// The next item with a target, whose cells become the current row.
    fn next_item(&mut self) -> Result<Option<Item>, DataError> {
        while let Some(item) = self.items.next() {
            self.count += 1;
            let mut item = item?;
            if let Some(remark) = item.remark {
                self.count_remark(remark, item.origin.location);
            }
            if item.target.is_none() {
                self.left_out += 1;
                continue;
            }
            let id = self.adds_ids.then(|| self.id(&item)).transpose()?;
            self.cells = item.cells.drain(..).chain(id.map(Value::from)).collect();
            return Ok(Some(item));
        }
        if self.count > 0 && std::mem::take(&mut self.left_out) == self.count {
            return Err(DataError::options(
                &self.header.path,
                format!("no record is annotated; {}", self.remarks().join("; ")),
            ));
        }
        Ok(None)
    }

    /// Private tasks sample by id, so there a generated id follows from the record's content, and not from its position.
    fn id(&mut self, item: &Item) -> Result<String, DataError> {
        // A person's rows are ranked by id if they have slices.
        let by_row = self.options.by_row
            && (self.options.person.is_none() || position(&self.header.names, "slice").is_none());
        if let Some(id) = item
            .id
            .clone()
            .or_else(|| by_row.then(|| item.origin.location.record_id()))
        {
            return Ok(id);
        }
        let cells = Vec::from_iter(
            self.header
                .names
                .iter()
                .zip(&item.cells)
                .filter(|(_, cell)| !cell.is_null()),
        );
        let hash = digest(&json!([item.view.words(), item.target, cells]).to_string());
        check_count(&self.header.path, "records without an id", self.copies.len())?;
        Ok(format!(
            "h{hash:024x}-{}",
            self.copies
                .entry(hash)
                .and_modify(|copies| *copies += 1)
                .or_insert(1)
        ))
    }

    fn count_remark(&mut self, remark: &'static str, location: Location) {
        self.remarks.entry(remark).or_insert((0, location)).0 += 1;
    }

    fn remarks(&self) -> Vec<String> {
        let file = self.header.path.file_name().unwrap_or_default().display();
        self.remarks
            .iter()
            .map(|(remark, (count, first))| {
                format!("{remark}: {count} of {} (first: {file}, {first})", self.count)
            })
            .collect()
    }
}

impl Cells for Metadata {
    fn cell(&self, column: usize) -> Cell<'_> {
        self.cells.get(column).map_or(Cell::Missing, json_file::cell)
    }
}

impl Table for Metadata {
    fn names(&self) -> &[String] {
        &self.header.names
    }

    fn declared(&self, _column: usize) -> Declared {
        Declared::Texts
    }

    fn advance(&mut self) -> Option<Result<Location, DataError>> {
        Some(self.next_item().transpose()?.map(|item| item.origin.location))
    }

    fn version(&mut self) -> Result<String, DataError> {
        let mut hasher = blake3::Hasher::new();
        for table in std::iter::once(&self.header.path).chain(&self.header.others) {
            let files = if table.is_dir() {
                Folder::find(table)?.parts
            } else {
                vec![table.clone()]
            };
            for file in files {
                let version = Content::open(&file).and_then(|mut content| content.version());
                // The directories of partitions are values.
                hasher.update(
                    file.strip_prefix(table)
                        .unwrap_or(&file)
                        .as_os_str()
                        .as_encoded_bytes(),
                );
                hasher.update(
                    version
                        .map_err(|error| io_error(&file, "read", error))?
                        .as_bytes(),
                );
            }
        }
        Ok(hasher.finalize().to_hex().to_string())
    }

    fn written(&self) -> Option<(&'static str, char)> {
        self.header.written
    }
}
