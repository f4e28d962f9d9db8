//! A message of protobuf written anew with some of its fields changed, without reading the whole of it.
//!
//! The model is walked where it lies. What becomes of it is a list of pieces: ranges of the old file, bytes that were
//! made, and ranges of other files. Ranges that touch are one, so a model of gigabytes takes a few kilobytes of memory.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::path::PathBuf;

use fieldmark_proto::onnx::Message;
use fieldmark_proto::walk::DEPTH_MAX;

use super::InspectError;

/// Bytes read at once.
const WINDOW_BYTES: usize = 64 << 10;
/// Most pieces of a new message; a model with a tensor in another file for each has a hundredth of them.
const PIECES_MAX: usize = 1 << 20;
/// Most bytes of a field's tag and length, or of its tag and number.
const HEAD_BYTES_MAX: usize = 20;

/// A message and where it lies.
#[derive(Clone, Debug)]
pub(super) struct MessageSpan {
    pub(super) message: Message,
    pub(super) range: Range<u64>,
    /// Messages around it: 0 for the model.
    pub(super) depth: usize,
}

/// Where a field lies in the file.
#[derive(Clone, Debug)]
pub(super) struct Field {
    pub(super) number: u32,
    /// With its tag.
    pub(super) whole: Range<u64>,
    /// Its content, if it has a length.
    pub(super) content: Option<Range<u64>>,
    /// Its value, if it is a number.
    pub(super) value: u64,
}

/// What becomes of a field.
#[derive(Debug)]
pub(super) enum Change {
    /// It stays; what is inside it may change.
    Keep,
    Drop,
    Replace(Vec<u8>),
}

/// What changes.
pub(super) trait Edit {
    /// Decides about a field of the message at `span`.
    fn field(
        &mut self,
        source: &mut Source<impl Read + Seek>,
        span: &MessageSpan,
        field: &Field,
    ) -> Result<Change, InspectError>;

    /// What is added to the message at `span` after its last field.
    fn end(&mut self, _place: &MessageSpan) -> Result<Pieces, InspectError> {
        Ok(Pieces::default())
    }
}

/// A piece of a new message.
#[derive(Debug)]
enum Piece {
    Kept(Range<u64>),
    Made(Vec<u8>),
    Other(PathBuf, Range<u64>),
}

/// The pieces of a new message, in order.
#[derive(Debug, Default)]
pub(super) struct Pieces {
    pieces: Vec<Piece>,
    length: u64,
}

impl Pieces {
    pub(super) const fn length(&self) -> u64 {
        self.length
    }

    pub(super) fn make(&mut self, bytes: &[u8]) {
        self.length += bytes.len() as u64;
        match self.pieces.last_mut() {
            Some(Piece::Made(made)) => made.extend_from_slice(bytes),
            _ => self.pieces.push(Piece::Made(bytes.to_vec())),
        }
    }

    pub(super) fn take_from(&mut self, file: PathBuf, range: Range<u64>) {
        self.length += range.end - range.start;
        self.pieces.push(Piece::Other(file, range));
    }

    fn keep(&mut self, range: Range<u64>) {
        self.length += range.end - range.start;
        match self.pieces.last_mut() {
            Some(Piece::Kept(kept)) if kept.end == range.start => kept.end = range.end,
            _ => self.pieces.push(Piece::Kept(range)),
        }
    }

    fn append(&mut self, other: Self) {
        for piece in other.pieces {
            match piece {
                Piece::Kept(range) => self.keep(range),
                Piece::Made(bytes) => self.make(&bytes),
                Piece::Other(file, range) => self.take_from(file, range),
            }
        }
    }

    /// Writes the new message.
    pub(super) fn write(
        &self,
        source: &mut Source<impl Read + Seek>,
        out: &mut impl Write,
    ) -> io::Result<()> {
        for piece in &self.pieces {
            match piece {
                Piece::Kept(range) => copy(&mut source.inner, range, out)?,
                Piece::Made(bytes) => out.write_all(bytes)?,
                Piece::Other(path, range) => copy(&mut File::open(path)?, range, out)?,
            }
        }
        Ok(())
    }
}

fn copy(from: &mut (impl Read + Seek), range: &Range<u64>, out: &mut impl Write) -> io::Result<()> {
    let length = range.end - range.start;
    from.seek(SeekFrom::Start(range.start))?;
    let copied = io::copy(&mut from.take(length), out)?;
    if copied == length {
        Ok(())
    } else {
        Err(io::Error::new(
            io::ErrorKind::UnexpectedEof,
            "a file was truncated while it was being read",
        ))
    }
}

/// A tag for a field that has a length, and the length.
pub(super) fn head(number: u32, length: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    prost::encoding::encode_varint(u64::from(number) << 3 | 2, &mut bytes);
    prost::encoding::encode_varint(length, &mut bytes);
    bytes
}

/// A model that is read in part.
#[derive(Debug)]
pub(super) struct Source<R> {
    inner: R,
    length: u64,
    window: Vec<u8>,
    start: u64,
}

impl<R: Read + Seek> Source<R> {
    pub(super) fn new(mut inner: R) -> io::Result<Self> {
        let length = inner.seek(SeekFrom::End(0))?;
        Ok(Self {
            inner,
            length,
            window: Vec::new(),
            start: 0,
        })
    }

    pub(super) const fn length(&self) -> u64 {
        self.length
    }

    /// The bytes of a range that is known to be short.
    pub(super) fn bytes(&mut self, range: &Range<u64>) -> Result<&[u8], InspectError> {
        let length = usize::try_from(range.end - range.start).map_err(|_| malformed())?;
        let held = self.start..self.start + self.window.len() as u64;
        if range.start < held.start || range.end > held.end {
            self.inner.seek(SeekFrom::Start(range.start)).map_err(unread)?;
            self.window.clear();
            let wanted = length.max(WINDOW_BYTES) as u64;
            (&mut self.inner)
                .take(wanted)
                .read_to_end(&mut self.window)
                .map_err(unread)?;
            self.start = range.start;
        }
        let from = usize::try_from(range.start - self.start).map_err(|_| malformed())?;
        self.window.get(from..from + length).ok_or_else(malformed)
    }

    /// The field that begins at `at` in a message that ends at `end`.
    fn field(&mut self, at: u64, end: u64) -> Result<Field, InspectError> {
        let head = self.bytes(&(at..end.min(at + HEAD_BYTES_MAX as u64)))?;
        let mut rest = head;
        let tag = varint(&mut rest)?;
        let number = u32::try_from(tag >> 3)
            .ok()
            .filter(|number| *number > 0)
            .ok_or_else(malformed)?;
        let kind = tag & 7;
        let value = if matches!(kind, 0 | 2) {
            varint(&mut rest)?
        } else {
            0
        };
        let begins = at + (head.len() - rest.len()) as u64;
        let length = match kind {
            0 => 0,
            1 => 8,
            2 => value,
            5 => 4,
            _ => return Err(malformed()),
        };
        let ends = begins
            .checked_add(length)
            .filter(|ends| *ends <= end)
            .ok_or_else(malformed)?;
        let content = (kind == 2).then_some(begins..ends);
        Ok(Field {
            number,
            whole: at..ends,
            content,
            value,
        })
    }
}

fn varint(bytes: &mut &[u8]) -> Result<u64, InspectError> {
    let mut value = 0_u64;
    for shift in (0..64).step_by(7) {
        let (first, rest) = bytes.split_first().ok_or_else(malformed)?;
        *bytes = rest;
        value |= u64::from(first & 0x7f) << shift;
        if first & 0x80 == 0 {
            return Ok(value);
        }
    }
    Err(malformed())
}

pub(super) fn malformed() -> InspectError {
    super::format(fieldmark_proto::walk::Malformed.to_string())
}

pub(super) fn unread(error: io::Error) -> InspectError {
    super::format(error.to_string())
}

/// The whole model after an edit.
pub(super) fn rewrite(
    source: &mut Source<impl Read + Seek>,
    edit: &mut impl Edit,
) -> Result<Pieces, InspectError> {
    let span = MessageSpan {
        message: Message::Model,
        range: 0..source.length(),
        depth: 0,
    };
    let all = span.range.clone();
    let changed = message(source, edit, span)?;
    Ok(changed.unwrap_or_else(|| {
        let mut pieces = Pieces::default();
        pieces.keep(all);
        pieces
    }))
}

/// A message after an edit; `None` where nothing changed.
fn message(
    source: &mut Source<impl Read + Seek>,
    edit: &mut impl Edit,
    span: MessageSpan,
) -> Result<Option<Pieces>, InspectError> {
    if span.depth > DEPTH_MAX {
        return Err(malformed());
    }
    let (mut pieces, mut changed, mut at) = (Pieces::default(), false, span.range.start);
    while at < span.range.end {
        let field = source.field(at, span.range.end)?;
        at = field.whole.end;
        if pieces.pieces.len() > PIECES_MAX {
            return Err(malformed());
        }
        match edit.field(source, &span, &field)? {
            Change::Keep => {
                let inside = span.message.inside(field.number).zip(field.content.clone());
                let inner = match inside {
                    Some((inner, range)) => message(
                        source,
                        edit,
                        MessageSpan {
                            message: inner,
                            range,
                            depth: span.depth + 1,
                        },
                    )?,
                    None => None,
                };
                match inner {
                    Some(inner) => {
                        changed = true;
                        pieces.make(&head(field.number, inner.length()));
                        pieces.append(inner);
                    }
                    None => pieces.keep(field.whole),
                }
            }
            Change::Drop => changed = true,
            Change::Replace(made) => {
                changed = true;
                pieces.make(&made);
            }
        }
    }
    let added = edit.end(&span)?;
    changed |= added.length() > 0;
    pieces.append(added);
    Ok(changed.then_some(pieces))
}
