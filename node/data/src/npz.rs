//! NPZ files: arrays `record_id`, `label`, `features` and, where they are there, `slice` and `group`, read side
//! by side, one row at a time: memory holds one row and a buffer for each array.
//!
//! The `zip` crate finds the members and checks their headers; their bytes are read here, because it lends out
//! one member at a time. Checksums are compared at the end of the last row, as it would.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::JoinHandle;

use flate2::{CrcReader, bufread::DeflateDecoder};
use zip::{CompressionMethod, ZipArchive};

use crate::error::{DataError, Location, io_error, shortened};
use crate::limits::{FEATURES_MAX, ROWS_MAX};
use crate::npy::{Header, NpyError};
use crate::table::{Cell, Cells, Declared, Table};
use crate::value::Decimal;

/// Members that an error lists.
const LISTED_MAX: usize = 12;
/// Bytes read ahead of each array. Longer rows bypass the buffer.
const BUFFER_BYTES: usize = 16 * 1024;

/// The arrays that a dataset needs.
const NEEDED: [&str; 3] = ["record_id", "label", "features"];
const OPTIONAL: [&str; 2] = ["slice", "group"];
/// How they are saved.
const SAVED: &str = "save the file with numpy.savez(FILE, record_id=numpy.arange(len(y)), label=y, features=X), or with your own ids";

/// The rows of a file.
pub(crate) struct NpzTable {
    path: PathBuf,
    names: Vec<String>,
    /// `record_id`, `label` and, where they are there, `slice` and `group`.
    named: Vec<Member>,
    /// The texts that `named` holds of the current row.
    texts: Vec<String>,
    features: Member,
    rows: u64,
    at: u64,
    ended: bool,
    /// The other arrays of the file.
    unread: Vec<String>,
    hashing: Option<JoinHandle<Result<String, DataError>>>,
}

impl NpzTable {
    /// Finds the arrays and checks their shapes; all faults are told at once.
    pub(crate) fn open(path: &Path) -> Result<Self, DataError> {
        let mut archive = Archive::open(path)?;
        if let Some(name) = NEEDED.into_iter().find(|name| !archive.has(name)) {
            return Err(archive.missing(name));
        }
        let optional = OPTIONAL.into_iter().filter(|name| archive.has(name));
        let wanted: Vec<&'static str> = ["record_id", "label"].into_iter().chain(optional).collect();
        let (mut named, mut faults) = (Vec::new(), Vec::new());
        for name in wanted {
            match archive.column(name) {
                Ok(member) => named.push(member),
                Err(fault) => faults.push(fault),
            }
        }
        let features = match archive.features() {
            Ok(features) if faults.is_empty() => features,
            found => {
                faults.extend(found.err());
                return Err(if faults.len() == 1 {
                    faults.remove(0)
                } else {
                    DataError::Several { faults }
                });
            }
        };
        let rows = named
            .first()
            .and_then(|ids| ids.header.shape.first().copied())
            .unwrap_or(0);
        for member in named.iter().chain([&features]) {
            member.has_rows(path, rows)?;
        }
        if rows > ROWS_MAX {
            let (path, what, limit) = (path.to_owned(), "rows", ROWS_MAX);
            return Err(DataError::TooMany { path, what, limit });
        }
        let names = named.iter().map(|member| member.name.to_owned());
        let names = names.chain((0..features.width).map(|at| format!("features[{at}]")));
        Ok(Self {
            path: path.to_owned(),
            names: names.collect(),
            texts: vec![String::new(); named.len()],
            named,
            features,
            rows,
            at: 0,
            ended: false,
            unread: archive.others(),
            hashing: None,
        })
    }

    /// Reads the next row of every array.
    fn next_row(&mut self) -> Result<(), DataError> {
        for (member, text) in self.named.iter_mut().zip(&mut self.texts) {
            member.next(&self.path)?;
            if member.header.is_text() {
                *text = member.header.text(&member.row);
            }
        }
        self.features.next(&self.path)
    }

    /// The current value of one of the `named` arrays.
    fn named_cell(&self, column: usize) -> Cell<'_> {
        let (Some(member), Some(text)) = (self.named.get(column), self.texts.get(column)) else {
            return Cell::Missing;
        };
        if member.header.is_text() {
            Cell::Text(text)
        } else if member.header.is_float() {
            Cell::Number(member.header.number(&member.row))
        } else {
            Cell::Integer(member.header.integer(&member.row))
        }
    }

    fn finish(&mut self) -> Result<(), DataError> {
        for member in self.named.iter_mut().chain([&mut self.features]) {
            member.finish(&self.path)?;
        }
        Ok(())
    }
}

impl Cells for NpzTable {
    #[inline]
    fn cell(&self, column: usize) -> Cell<'_> {
        if let Some(feature) = column.checked_sub(self.named.len()) {
            return self.features.number(feature).map_or(Cell::Missing, Cell::Number);
        }
        self.named_cell(column)
    }

    fn plain_numbers(&self, columns: &[(usize, String)], _: Decimal, numbers: &mut Vec<f64>) {
        let Member {
            header, row, width, ..
        } = &self.features;
        let is_whole =
            columns.len() == *width && columns.first().is_some_and(|(at, _)| *at == self.named.len());
        if is_whole && !header.extend(numbers, row) {
            numbers.truncate(numbers.len() - width);
        }
    }
}

impl Table for NpzTable {
    fn names(&self) -> &[String] {
        &self.names
    }

    fn declared(&self, column: usize) -> Declared {
        match self.named.get(column) {
            Some(member) if member.header.is_text() => Declared::Texts,
            _ => Declared::Numbers,
        }
    }

    fn advance(&mut self) -> Option<Result<Location, DataError>> {
        if self.ended {
            return None;
        }
        let last = self.at == self.rows;
        let step = if last { self.finish() } else { self.next_row() };
        if last || step.is_err() {
            self.ended = true;
            return step.err().map(Err);
        }
        self.at += 1;
        Some(Ok(Location::Index(self.at - 1)))
    }

    fn version(&mut self) -> Result<String, DataError> {
        let hashed = self.hashing.take().and_then(|thread| thread.join().ok());
        hashed.unwrap_or_else(|| hash(&self.path))
    }

    fn read_ahead(&mut self) {
        let path = self.path.clone();
        self.hashing = std::thread::Builder::new().spawn(move || hash(&path)).ok();
    }

    fn skipped(&self) -> Vec<String> {
        let note = || {
            format!(
                "arrays that are not read, so they select or weight no row: {}",
                self.unread.join(", ")
            )
        };
        Vec::from_iter((!self.unread.is_empty()).then(note))
    }
}

/// An archive whose members are being looked for.
struct Archive {
    path: PathBuf,
    file: Arc<File>,
    members: ZipArchive<BufReader<File>>,
}

impl Archive {
    fn open(path: &Path) -> Result<Self, DataError> {
        let open = || File::open(path).map_err(|e| io_error(path, "open", e));
        let file = open()?;
        let directory = file.try_clone().map_err(|e| io_error(path, "open", e))?;
        let members = ZipArchive::new(BufReader::new(directory))
            .map_err(|e| unusable(path, "(file)", e.to_string(), "write it with numpy.savez"))?;
        Ok(Self {
            path: path.to_owned(),
            file: Arc::new(file),
            members,
        })
    }

    fn has(&self, name: &str) -> bool {
        self.members.index_for_name(&format!("{name}.npy")).is_some()
    }

    /// The first arrays that are not part of a dataset.
    fn others(&self) -> Vec<String> {
        let members = self.members.file_names().filter_map(Result::ok);
        let names = members.map(|member| shortened(member.trim_end_matches(".npy")));
        let is_read = |name: &str| NEEDED.contains(&name) || OPTIONAL.contains(&name);
        names.filter(|name| !is_read(name)).take(LISTED_MAX).collect()
    }

    /// An array with one value for each row.
    fn column(&mut self, name: &'static str) -> Result<Member, DataError> {
        let member = self.member(name)?;
        if member.header.shape.len() != 1 {
            let detail = format!(
                "its shape is {:?}, expected one value per row",
                member.header.shape
            );
            return Err(unusable(&self.path, name, detail, "flatten it before saving"));
        }
        Ok(member)
    }

    /// The array with the numbers of each row.
    fn features(&mut self) -> Result<Member, DataError> {
        let member = self.member("features")?;
        if member.header.is_text() {
            let error = NpyError::Type("text".to_owned());
            return Err(array_error(&self.path, "features", &error));
        }
        Ok(member)
    }

    /// Opens an array, reads its header and makes room for one row.
    fn member(&mut self, name: &'static str) -> Result<Member, DataError> {
        let path = self.path.clone();
        let Some(index) = self.members.index_for_name(&format!("{name}.npy")) else {
            return Err(self.missing(name));
        };
        let resave = "save it again with numpy.savez or numpy.savez_compressed";
        let broken = |detail: String| unusable(&path, name, detail, resave);
        let found = self.members.by_index(index).map_err(|e| broken(e.to_string()))?;
        let start = found.data_start();
        let start = start.ok_or_else(|| broken("its offset in the file is unknown".to_owned()))?;
        let span = BufReader::with_capacity(
            BUFFER_BYTES,
            Span {
                file: Arc::clone(&self.file),
                at: start,
                end: start.saturating_add(found.compressed_size()),
            },
        );
        let source: Box<dyn Read> = match found.compression() {
            CompressionMethod::Stored => Box::new(span),
            CompressionMethod::Deflated => {
                Box::new(BufReader::with_capacity(BUFFER_BYTES, DeflateDecoder::new(span)))
            }
            other => return Err(broken(format!("unsupported compression method {other}"))),
        };
        let (mut source, checksum) = (CrcReader::new(source), found.crc32());
        let header = Header::read(&mut source).map_err(|e| array_error(&path, name, &e))?;
        let width = width(&path, &header)?;
        Ok(Member {
            name,
            row: vec![0; width * header.item_bytes()],
            header,
            width,
            source,
            checksum,
        })
    }

    fn missing(&self, name: &'static str) -> DataError {
        let members = self.members.file_names().filter_map(Result::ok);
        let found = members.map(|member| shortened(member.trim_end_matches(".npy")));
        DataError::Missing {
            path: self.path.clone(),
            what: "array",
            name,
            found: found.take(LISTED_MAX).collect(),
            fix: SAVED,
        }
    }
}

/// Values of a row.
fn width(path: &Path, header: &Header) -> Result<usize, DataError> {
    let mut sizes = header.shape.iter().skip(1);
    let width = sizes.try_fold(1_u64, |product, size| product.checked_mul(*size));
    let width = width.and_then(|w| usize::try_from(w).ok());
    width
        .filter(|width| (1..=FEATURES_MAX).contains(width))
        .ok_or_else(|| DataError::TooMany {
            path: path.to_owned(),
            what: "features per row (or none)",
            limit: FEATURES_MAX as u64,
        })
}

/// One array, read row by row.
struct Member {
    name: &'static str,
    header: Header,
    /// Values of a row.
    width: usize,
    source: CrcReader<Box<dyn Read>>,
    checksum: u32,
    /// The bytes of the current row.
    row: Vec<u8>,
}

impl Member {
    fn has_rows(&self, path: &Path, expected: u64) -> Result<(), DataError> {
        let found = self.header.shape.first().copied().unwrap_or(0);
        if found == expected {
            return Ok(());
        }
        let detail = format!("it has {found} rows, but record_id has {expected}");
        let fix = "save arrays with one entry per row";
        Err(unusable(path, self.name, detail, fix))
    }

    fn next(&mut self, path: &Path) -> Result<(), DataError> {
        let read = self.source.read_exact(&mut self.row);
        read.map_err(|e| array_error(path, self.name, &NpyError::Io(e)))
    }

    /// A number of the current row.
    #[inline]
    fn number(&self, at: usize) -> Option<f64> {
        let size = self.header.item_bytes();
        let bytes = self.row.get(at.checked_mul(size)?..)?.get(..size)?;
        Some(self.header.number(bytes))
    }

    /// That the array ends where its shape says, and is as it was written.
    fn finish(&mut self, path: &Path) -> Result<(), DataError> {
        let detail = match self.source.read(&mut [0]) {
            Err(error) => return Err(array_error(path, self.name, &NpyError::Io(error))),
            Ok(1..) => "it has more values than its shape declares",
            Ok(0) if self.source.crc().sum() != self.checksum => "it is corrupt (checksum mismatch)",
            Ok(0) => return Ok(()),
        };
        Err(unusable(
            path,
            self.name,
            detail.to_owned(),
            "save it again with numpy.savez",
        ))
    }
}

/// A part of a file, read without its cursor.
struct Span {
    file: Arc<File>,
    at: u64,
    end: u64,
}

impl Read for Span {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let left = usize::try_from(self.end.saturating_sub(self.at)).unwrap_or(usize::MAX);
        let wanted = buffer.len().min(left);
        let count = self
            .file
            .read_at(buffer.get_mut(..wanted).unwrap_or_default(), self.at)?;
        self.at += count as u64;
        Ok(count)
    }
}

fn unusable(path: &Path, array: &str, detail: String, fix: &'static str) -> DataError {
    DataError::Array {
        path: path.to_owned(),
        array: array.to_owned(),
        detail,
        fix,
    }
}

fn array_error(path: &Path, name: &str, error: &NpyError) -> DataError {
    let fix = match error {
        NpyError::Pickle => "convert it with array.astype(str) or to numbers before saving",
        NpyError::Fortran => "convert it with numpy.ascontiguousarray before saving",
        _ => "save it again with numpy.savez",
    };
    unusable(path, name, error.to_string(), fix)
}

/// BLAKE3 of a whole file, in hex.
pub(crate) fn hash(path: &Path) -> Result<String, DataError> {
    let file = File::open(path).map_err(|e| io_error(path, "open", e))?;
    let mut hasher = blake3::Hasher::new();
    hasher
        .update_reader(file)
        .map_err(|e| io_error(path, "read", e))?;
    Ok(hasher.finalize().to_hex().to_string())
}

#[cfg(test)]
mod tests;
