//! Rows as bytes, for temporary files and snapshots. A change to [`encode`] needs a new snapshot format, and changes which record
//! stands for a person.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _, Seek as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::JoinHandle;

use fieldmark_images::Picture;

use crate::annotations::{Audio, Query};
use crate::columns::Columns;
use crate::content::extension;
use crate::error::{DataError, Location, io_error};
use crate::options::ReadOptions;
use crate::row::{Buffers, CLEAN, Row};
use crate::rows::Rows;
use crate::source::{Preference, Target, View};

mod reorder;

pub(crate) use reorder::{Ordered, Unordered};

/// Most bytes of a copy of the parsed rows. The limit matters where the temporary directory is in memory.
const COPY_BYTES_MAX: u64 = 512 << 20;
/// Bytes written or read at a time.
const BUFFER_BYTES: usize = 128 << 10;
/// Most buffers that wait to be written.
const QUEUED_MAX: usize = 16;
/// In place of a length of one byte: eight bytes follow, or there is no text.
const LONG: u8 = 254;
const ABSENT: u8 = 255;

/// Copies the rows of a CSV or Parquet file while they are checked, so that they need not be parsed again.
#[derive(Debug)]
pub(crate) struct Recorder {
    /// Full buffers go to a thread, because writing them takes half as long as parsing their rows.
    full: SyncSender<Vec<u8>>,
    writer: JoinHandle<io::Result<File>>,
    buffer: Vec<u8>,
    written: u64,
}

impl Recorder {
    /// `None` for other formats, for files whose copy would probably exceed the limit, and without a temporary directory.
    pub(crate) fn new(path: &Path, options: &ReadOptions) -> Option<Self> {
        let is_csv = options.layout.as_ref()?.separator.is_some();
        (is_csv || matches!(extension(path).as_str(), "parquet" | "pq")).then_some(())?;
        let metadata = path.metadata().ok()?;
        if !metadata.is_file() || metadata.len() > COPY_BYTES_MAX / 2 {
            return None;
        }
        let mut file = tempfile::tempfile().ok()?;
        let (full, buffers) = sync_channel::<Vec<u8>>(QUEUED_MAX);
        let write = move || {
            buffers.iter().try_for_each(|buffer| file.write_all(&buffer))?;
            file.rewind().map(|()| file)
        };
        Some(Self {
            full,
            writer: std::thread::Builder::new().spawn(write).ok()?,
            buffer: Vec::new(),
            written: 0,
        })
    }

    /// Appends a row; `None` when the copy is too large or cannot be written, and must be discarded.
    pub(crate) fn push(&mut self, row: &Row) -> Option<()> {
        let start = self.buffer.len();
        self.buffer.extend_from_slice(&[0; 4]);
        encode(row, &mut self.buffer);
        let (length, bytes) = self.buffer.get_mut(start..)?.split_first_chunk_mut()?;
        *length = u32::try_from(bytes.len()).ok()?.to_le_bytes();
        if self.buffer.len() >= BUFFER_BYTES {
            self.flush()?;
        }
        Some(())
    }

    fn flush(&mut self) -> Option<()> {
        self.written += self.buffer.len() as u64;
        if self.written > COPY_BYTES_MAX {
            return None;
        }
        let empty = Vec::with_capacity(self.buffer.capacity());
        self.full.send(std::mem::replace(&mut self.buffer, empty)).ok()
    }

    /// The copy, for [`Replay`].
    pub(crate) fn finish(mut self) -> Option<File> {
        self.flush()?;
        drop(self.full);
        self.writer.join().ok()?.ok()
    }
}

/// The rows of a copy. The original is still hashed at the end, so a change to it is noticed.
pub(crate) struct Replay {
    path: PathBuf,
    original: Box<dyn Rows>,
    copy: BufReader<File>,
    bytes: Vec<u8>,
    buffers: Buffers,
}

impl Replay {
    pub(crate) fn new(path: &Path, original: Box<dyn Rows>, copy: File) -> Self {
        Self {
            path: path.to_owned(),
            original,
            copy: BufReader::with_capacity(BUFFER_BYTES, copy),
            bytes: Vec::new(),
            buffers: Buffers::default(),
        }
    }

    /// Reads the next row into `bytes`; false at the end.
    fn read(&mut self) -> io::Result<bool> {
        if self.copy.fill_buf()?.is_empty() {
            return Ok(false);
        }
        let mut length = [0; 4];
        self.copy.read_exact(&mut length)?;
        self.bytes.resize(u32::from_le_bytes(length) as usize, 0);
        self.copy.read_exact(&mut self.bytes)?;
        Ok(true)
    }
}

impl Rows for Replay {
    fn next_row(&mut self) -> Option<Result<Row, DataError>> {
        let buffers = std::mem::take(&mut self.buffers);
        let row = self
            .next_encoded()
            .transpose()?
            .map(|bytes| decode(bytes, buffers));
        Some(row.and_then(|row| row.map_err(|error| unreadable(&self.path, error))))
    }

    fn next_encoded(&mut self) -> Result<Option<&[u8]>, DataError> {
        let is_read = self.read().map_err(|error| unreadable(&self.path, error))?;
        Ok(is_read.then_some(self.bytes.as_slice()))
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

pub(crate) fn unreadable(path: &Path, error: io::Error) -> DataError {
    io_error(path, "read the temporary copy of", error)
}

/// Appends a row to `out`.
pub(crate) fn encode(row: &Row, out: &mut Vec<u8>) {
    let (kind, number) = match row.location {
        Location::Line(line) => (0, line),
        Location::Row(number) => (1, number),
        Location::Index(index) => (2, index),
    };
    out.push(kind);
    out.extend(number.to_le_bytes());
    text(out, Some(&row.record_id));
    text(out, Some(&*row.slice).filter(|slice| *slice != CLEAN));
    match &row.target {
        Target::Class(label) => {
            out.push(0);
            text(out, Some(label));
        }
        Target::Value(value) => {
            out.push(1);
            out.extend(value.to_le_bytes());
        }
        Target::Preference(preference) => out.push(match preference {
            Preference::A => 2,
            Preference::B => 3,
            Preference::Tie => 4,
        }),
    }
    text(out, row.group.as_deref());
    length(out, row.attributes.len());
    for attribute in &row.attributes {
        text(out, attribute.as_deref());
    }
    length(out, row.spellings.len());
    for (key, spelling) in &row.spellings {
        text(out, Some(key));
        text(out, Some(spelling));
    }
    match &row.view {
        View::Text(words) => {
            out.push(0);
            text(out, Some(words));
        }
        View::Numbers(numbers) => {
            out.push(1);
            out.extend(numbers.iter().flat_map(|number| number.to_le_bytes()));
        }
        View::Query(query) => {
            out.push(3);
            length(out, query.passages.len());
            query
                .passages
                .iter()
                .chain([&query.text])
                .for_each(|words| text(out, Some(words)));
        }
        View::Audio(audio) => {
            out.push(4);
            out.extend(audio.rate.to_le_bytes());
            out.extend(audio.samples.iter().flat_map(|sample| sample.to_le_bytes()));
        }
        View::Picture(picture) => {
            out.push(2);
            let sizes = [picture.width, picture.height, picture.channels];
            sizes
                .iter()
                .for_each(|size| out.extend((*size as u64).to_le_bytes()));
            out.extend(&picture.bytes);
        }
    }
}

#[inline]
pub(crate) fn length(out: &mut Vec<u8>, length: usize) {
    match u8::try_from(length) {
        Ok(short) if short < LONG => out.push(short),
        _ => {
            out.push(LONG);
            out.extend((length as u64).to_le_bytes());
        }
    }
}

#[inline]
pub(crate) fn text(out: &mut Vec<u8>, text: Option<&str>) {
    let Some(text) = text else {
        return out.push(ABSENT);
    };
    length(out, text.len());
    out.extend_from_slice(text.as_bytes());
}

/// Inlined, so that [`Rows::overwrite`] never assembles the row.
#[inline(always)]
pub(crate) fn decode(bytes: &[u8], mut buffers: Buffers) -> io::Result<Row> {
    let mut left = Left(bytes);
    let kind = left.byte()?;
    let number = u64::from_le_bytes(left.take()?);
    let location = match kind {
        0 => Location::Line(number),
        1 => Location::Row(number),
        _ => Location::Index(number),
    };
    let record_id = left.needed(buffers.id)?;
    let slice = left.text()?.map_or(CLEAN.into(), |slice| slice.to_owned().into());
    let target = match left.byte()? {
        0 => Target::Class(left.needed(buffers.label)?),
        1 => Target::Value(f64::from_le_bytes(left.take()?)),
        2 => Target::Preference(Preference::A),
        3 => Target::Preference(Preference::B),
        _ => Target::Preference(Preference::Tie),
    };
    let group = left.text()?.map(str::to_owned);
    let mut attributes = Vec::new();
    for _ in 0..left.length()?.ok_or_else(broken)? {
        attributes.push(left.text()?.map(str::to_owned));
    }
    let mut spellings = Vec::new();
    for _ in 0..left.length()?.ok_or_else(broken)? {
        spellings.push((left.needed(String::new())?, left.needed(String::new())?));
    }
    let view = match left.byte()? {
        0 => View::Text(left.needed(String::new())?),
        1 => {
            let (words, _) = left.0.as_chunks::<8>();
            buffers.numbers.clear();
            buffers
                .numbers
                .extend(words.iter().map(|word| f64::from_le_bytes(*word)));
            View::Numbers(buffers.numbers)
        }
        3 => View::Query(Query {
            passages: (0..left.length()?.ok_or_else(broken)?)
                .map(|_| left.needed(String::new()))
                .collect::<Result<_, _>>()?,
            text: left.needed(String::new())?,
        }),
        4 => View::Audio(Audio {
            rate: u32::from_le_bytes(left.take()?),
            samples: crate::audio::isolated::floats(left.0),
        }),
        _ => {
            let mut size = || usize::try_from(u64::from_le_bytes(left.take()?)).map_err(|_| broken());
            View::Picture(Picture {
                width: size()?,
                height: size()?,
                channels: size()?,
                bytes: left.0.to_vec(),
            })
        }
    };
    Ok(Row {
        location,
        record_id,
        slice,
        target,
        group,
        attributes,
        view,
        spellings,
    })
}

/// What identifies and labels a row of numbers, borrowed from it.
#[derive(Debug, Default)]
pub(crate) struct Head<'b> {
    pub(crate) id: &'b [u8],
    pub(crate) class: Option<&'b [u8]>,
    pub(crate) value: f64,
    pub(crate) attributes: Vec<Option<&'b str>>,
    pub(crate) spellings: Vec<(&'b str, &'b str)>,
}

/// As [`decode`] for a row of numbers with a class or a value, without copying any text.
#[inline]
pub(crate) fn decode_numeric<'b>(bytes: &'b [u8], numbers: &mut Vec<f64>) -> io::Result<Head<'b>> {
    let mut left = Left(bytes);
    let _location = left.take::<9>()?;
    let mut head = Head {
        id: left.bytes()?.ok_or_else(broken)?,
        ..Head::default()
    };
    let _slice = left.bytes()?;
    match left.byte()? {
        0 => head.class = left.bytes()?,
        _ => head.value = f64::from_le_bytes(left.take()?),
    }
    let _group = left.bytes()?;
    let attributes = left.length()?.ok_or_else(broken)?;
    head.attributes.reserve_exact(attributes.min(bytes.len()));
    for _ in 0..attributes {
        head.attributes.push(left.text()?);
    }
    for _ in 0..left.length()?.ok_or_else(broken)? {
        head.spellings
            .push(left.text()?.zip(left.text()?).ok_or_else(broken)?);
    }
    let [1, words @ ..] = left.0 else {
        return Err(broken());
    };
    numbers.clear();
    numbers.extend(words.as_chunks().0.iter().map(|word| f64::from_le_bytes(*word)));
    Ok(head)
}

/// The bytes that are not decoded yet.
pub(crate) struct Left<'b>(pub(crate) &'b [u8]);

impl<'b> Left<'b> {
    #[inline]
    pub(crate) fn take<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let (head, tail) = self.0.split_first_chunk::<N>().ok_or_else(broken)?;
        self.0 = tail;
        Ok(*head)
    }

    #[inline]
    pub(crate) fn byte(&mut self) -> io::Result<u8> {
        let [byte] = self.take()?;
        Ok(byte)
    }

    #[inline]
    pub(crate) fn length(&mut self) -> io::Result<Option<usize>> {
        Ok(match self.byte()? {
            ABSENT => None,
            LONG => Some(usize::try_from(u64::from_le_bytes(self.take()?)).map_err(|_| broken())?),
            short => Some(usize::from(short)),
        })
    }

    #[inline]
    pub(crate) fn text(&mut self) -> io::Result<Option<&'b str>> {
        self.bytes()?
            .map(std::str::from_utf8)
            .transpose()
            .map_err(|_| broken())
    }

    #[inline]
    fn bytes(&mut self) -> io::Result<Option<&'b [u8]>> {
        let Some(length) = self.length()? else {
            return Ok(None);
        };
        let (head, tail) = self.0.split_at_checked(length).ok_or_else(broken)?;
        self.0 = tail;
        Ok(Some(head))
    }

    #[inline]
    fn needed(&mut self, mut buffer: String) -> io::Result<String> {
        buffer.clear();
        buffer.push_str(self.text()?.ok_or_else(broken)?);
        Ok(buffer)
    }
}

#[cold]
pub(crate) fn broken() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the copy is corrupt")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_come_back_as_they_were() {
        let row = Row {
            location: Location::Line(7),
            record_id: "r".to_owned(),
            slice: "clean".into(),
            target: Target::Value(-0.5),
            group: None,
            attributes: vec![
                None,
                Some("Kiel".to_owned()),
                Some("a".repeat(253)),
                Some("b".repeat(254)),
                Some("c".repeat(255)),
            ],
            view: View::Numbers(vec![1.0, -2.5]),
            spellings: vec![("key".to_owned(), "01".to_owned())],
        };
        let text = Row {
            location: Location::Row(0),
            target: Target::Preference(Preference::Tie),
            group: Some("a".to_owned()),
            view: View::Text("Grüße".to_owned()),
            ..row.clone()
        };
        let picture = Row {
            view: View::Picture(Picture {
                width: 2,
                height: 1,
                channels: 1,
                bytes: vec![7, 9],
            }),
            ..row.clone()
        };
        for row in [row, text, picture] {
            let mut bytes = Vec::new();
            encode(&row, &mut bytes);
            assert_eq!(decode(&bytes, Buffers::default()).unwrap(), row);
            assert!(decode(&bytes[..20], Buffers::default()).is_err());
        }
    }
}
