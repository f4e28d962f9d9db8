//! The batches of a CSV or Parquet file in an unlinked temporary file. It is written while the file is checked, which is then never parsed again.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, BufWriter, Read, Write};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::JoinHandle;

use bytemuck::Pod;

use super::{Batch, BatchSchema};
use crate::columns::Columns;
use crate::content::extension;
use crate::error::DataError;
use crate::row::{Buffers, Row};
use crate::rows::Rows;
use crate::source::TargetKind;
use crate::spool::{broken, unreadable};

/// Most bytes of numbers and strings in a copy. The limit matters where the temporary directory is in memory.
const BYTES_MAX: usize = 512 << 20;

/// A finished copy, which any number of readers share.
#[derive(Debug, Clone)]
pub(crate) struct BatchFile {
    file: Arc<File>,
    offset: u64,
    schema: Arc<BatchSchema>,
}

impl Read for BatchFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read_at(buffer, self.offset)?;
        self.offset += count as u64;
        Ok(count)
    }
}

/// Writes a copy, on a thread of its own.
#[derive(Debug)]
pub(crate) struct Recorder {
    batch: Batch,
    full: SyncSender<Batch>,
    writer: JoinHandle<io::Result<File>>,
}

impl Recorder {
    /// `None` for other data, for a file whose copy would probably exceed the limit, and without a temporary directory.
    pub(crate) fn new(path: &Path, columns: &Columns) -> Option<Self> {
        let is_csv = columns.options.layout.as_ref()?.separator.is_some();
        let is_table = !columns.is_text()
            && columns.roles.file.is_none()
            && matches!(columns.options.target, TargetKind::Class | TargetKind::Value);
        let is_small = |about: std::fs::Metadata| about.is_file() && about.len() <= BYTES_MAX as u64 / 2;
        let is_parquet = matches!(extension(path).as_str(), "parquet" | "pq");
        (is_table && (is_csv || is_parquet) && path.metadata().is_ok_and(is_small)).then_some(())?;
        let mut file = BufWriter::new(tempfile::tempfile().ok()?);
        let (full, batches) = sync_channel::<Batch>(2);
        let write = move || {
            let mut written = 0;
            for batch in batches {
                written += batch.write(&mut file)?;
                if written > BYTES_MAX {
                    return Err(io::ErrorKind::FileTooLarge.into());
                }
            }
            Ok(file.into_inner()?)
        };
        Some(Self {
            batch: Batch::new(&BatchSchema::new(columns)),
            writer: std::thread::Builder::new().spawn(write).ok()?,
            full,
        })
    }

    /// Appends a row; `None` if the copy is too large or cannot be written, and must be discarded.
    #[inline]
    pub(crate) fn push(&mut self, row: &Row) -> Option<()> {
        if self.batch.push(row) {
            let empty = Batch::new(&self.batch.schema);
            self.full.send(std::mem::replace(&mut self.batch, empty)).ok()?;
        }
        Some(())
    }

    pub(crate) fn finish(self) -> Option<BatchFile> {
        let schema = Arc::clone(&self.batch.schema);
        if self.batch.rows() > 0 {
            self.full.send(self.batch).ok()?;
        }
        drop(self.full);
        Some(BatchFile {
            file: Arc::new(self.writer.join().ok()?.ok()?),
            offset: 0,
            schema,
        })
    }
}

impl Batch {
    /// Returns the number of bytes.
    fn write(&self, out: &mut impl Write) -> io::Result<usize> {
        let mut written = 0;
        let mut put = |bytes: &[u8]| {
            written += size_of::<usize>() + bytes.len();
            out.write_all(&bytes.len().to_ne_bytes())
                .and_then(|()| out.write_all(bytes))
        };
        put(bytemuck::cast_slice(&self.heads))?;
        put(self.ids.as_bytes())?;
        put(bytemuck::cast_slice(&self.values))?;
        put(bytemuck::cast_slice(&self.numbers))?;
        for column in &self.strings {
            put(bytemuck::cast_slice(&column.codes))?;
            put(&column.distinct.len().to_ne_bytes())?;
            column.distinct.iter().try_for_each(|text| put(text.as_bytes()))?;
        }
        Ok(written)
    }

    fn read(from: &mut BufReader<BatchFile>) -> io::Result<Option<Self>> {
        fn take<T: Pod>(from: &mut impl Read) -> io::Result<Vec<T>> {
            let mut length = [0; size_of::<usize>()];
            from.read_exact(&mut length)?;
            let mut values = vec![T::zeroed(); usize::from_ne_bytes(length) / size_of::<T>()];
            from.read_exact(bytemuck::cast_slice_mut(&mut values))
                .map(|()| values)
        }
        if from.fill_buf()?.is_empty() {
            return Ok(None);
        }
        let text = |from: &mut BufReader<_>| String::from_utf8(take(from)?).map_err(|_| broken());
        let mut batch = Self::new(&from.get_ref().schema);
        (batch.heads, batch.ids) = (take(from)?, text(from)?);
        (batch.values, batch.numbers) = (take(from)?, take(from)?);
        for column in &mut batch.strings {
            column.codes = take(from)?;
            let count = take::<usize>(from)?.pop().ok_or_else(broken)?;
            column.distinct = (0..count)
                .map(|_| Ok(text(from)?.into()))
                .collect::<io::Result<_>>()?;
        }
        Ok(Some(batch))
    }
}

/// The rows of a copy. The original is still hashed at the end, so a change to it is noticed.
pub(crate) struct Replay {
    original: Box<dyn Rows>,
    copy: BufReader<BatchFile>,
    /// The current batch, and the index of its next row.
    batch: Batch,
    next: usize,
    buffers: Buffers,
}

impl Replay {
    pub(crate) fn new(original: Box<dyn Rows>, copy: BatchFile) -> Self {
        Self {
            original,
            batch: Batch::new(&copy.schema),
            copy: BufReader::new(copy),
            next: 0,
            buffers: Buffers::default(),
        }
    }
}

impl Rows for Replay {
    fn next_row(&mut self) -> Option<Result<Row, DataError>> {
        if self.next == self.batch.rows() {
            match self.next_batch().transpose()? {
                Ok(batch) => (self.batch, self.next) = (batch, 0),
                Err(error) => return Some(Err(error)),
            }
        }
        let row = self.batch.row(self.next, std::mem::take(&mut self.buffers));
        self.next += 1;
        Some(row.ok_or_else(|| unreadable(&self.columns().path, broken())))
    }

    fn next_batch(&mut self) -> Result<Option<Batch>, DataError> {
        Batch::read(&mut self.copy).map_err(|error| unreadable(&self.columns().path, error))
    }

    fn recycle(&mut self, buffers: Buffers) {
        self.buffers = buffers;
    }

    fn columns(&self) -> &Columns {
        self.original.columns()
    }

    fn missing(&self) -> &[u64] {
        self.original.missing()
    }

    fn version(&mut self) -> Result<String, DataError> {
        self.original.version()
    }

    fn notes(&self) -> Vec<String> {
        self.original.notes()
    }
}
