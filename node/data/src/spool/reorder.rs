//! Brings encoded rows into the order of their records, in unlinked temporary files. Memory holds neither the rows nor their ids.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, BufWriter, Read as _, Seek as _, Write as _};
use std::os::unix::fs::FileExt as _;

use super::broken;
use crate::sort::Sorted;

/// Rows in the order of their file.
pub(crate) struct Unordered {
    rows: BufWriter<File>,
    /// Three `u64` for each row: its offset in `rows`, its length, and that of its cells.
    index: BufWriter<File>,
    offset: u64,
}

impl Unordered {
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self {
            rows: BufWriter::new(tempfile::tempfile()?),
            index: BufWriter::new(tempfile::tempfile()?),
            offset: 0,
        })
    }

    pub(crate) fn push(&mut self, row: &[u8], cells: &[u8]) -> io::Result<()> {
        let entry = [self.offset, row.len() as u64, cells.len() as u64];
        self.index.write_all(entry.map(u64::to_le_bytes).as_flattened())?;
        self.offset = entry.iter().sum();
        self.rows.write_all(row)?;
        self.rows.write_all(cells)
    }

    /// `order` comes from [`crate::scan::Scanned::order`].
    pub(crate) fn ordered(self, order: &Sorted<16>) -> io::Result<Ordered> {
        let mut numbers = BufWriter::new(tempfile::tempfile()?);
        for entry in order.iter()? {
            let [_, _, _, _, _, _, _, _, number @ ..] = entry?;
            numbers.write_all(&number)?;
        }
        numbers.rewind()?;
        Ok(Ordered {
            rows: self.rows.into_inner()?,
            index: self.index.into_inner()?,
            numbers: BufReader::new(numbers.into_inner()?),
            bytes: Vec::new(),
        })
    }
}

/// Rows in the order of their records.
pub(crate) struct Ordered {
    rows: File,
    index: File,
    /// The numbers of the rows, record by record.
    numbers: BufReader<File>,
    bytes: Vec<u8>,
}

impl Ordered {
    /// The next row and its cells.
    pub(crate) fn read(&mut self) -> io::Result<Option<(&[u8], &[u8])>> {
        if self.numbers.fill_buf()?.is_empty() {
            return Ok(None);
        }
        let mut number = [0; 8];
        self.numbers.read_exact(&mut number)?;
        let mut entry = [[0_u8; 8]; 3];
        let place = u64::from_be_bytes(number) * size_of_val(&entry) as u64;
        self.index.read_exact_at(entry.as_flattened_mut(), place)?;
        let [offset, row, cells] = entry.map(u64::from_le_bytes);
        let size = |length: u64| usize::try_from(length).map_err(|_| broken());
        self.bytes.resize(size(row + cells)?, 0);
        self.rows.read_exact_at(&mut self.bytes, offset)?;
        Ok(Some(self.bytes.split_at(size(row)?)))
    }
}
