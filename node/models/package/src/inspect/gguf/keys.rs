//! The table of keys of a GGUF file, and the reader of its bytes.
//!
//! No length that the file states is believed before it is compared with the bytes that are left. Short texts, whole numbers
//! and short lists of them are kept; vocabularies and everything else are stepped over.

use std::collections::BTreeMap;
use std::io::{BufReader, Read, Seek};

use super::malformed;
use crate::inspect::InspectError;

/// Most keys of a file. Models have about 50.
const KEYS_MAX: u64 = 1 << 14;
/// Longest name of a key or tensor that is kept.
const NAME_BYTES_MAX: u64 = 256;
/// Longest text that is kept.
const TEXT_BYTES_MAX: u64 = 4096;
/// Longest list that is kept: a number for each layer, or languages.
const LIST_MAX: u64 = 1024;
/// Most bytes before the tensors. The largest vocabularies take 20 MB.
const HEADER_BYTES_MAX: u64 = 256 << 20;
/// Most bytes of texts and lists that are kept of one file.
const KEPT_BYTES_MAX: u64 = 4 << 20;

/// The types of values that have no fixed length.
pub(super) const TEXT: u32 = 8;
pub(super) const LIST: u32 = 9;

/// The start of a file whose length is known.
#[derive(Debug)]
pub(super) struct Reader<R> {
    source: BufReader<R>,
    /// Bytes read or stepped over.
    pub(super) at: u64,
    /// Length of the file.
    pub(super) bytes: u64,
}

impl<R: Read + Seek> Reader<R> {
    pub(super) fn new(source: R, bytes: u64) -> Self {
        Self {
            source: BufReader::with_capacity(1 << 16, source),
            at: 0,
            bytes,
        }
    }

    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], InspectError> {
        let mut bytes = [0; N];
        self.fill(&mut bytes)?;
        Ok(bytes)
    }

    pub(super) fn u32(&mut self) -> Result<u32, InspectError> {
        self.array().map(u32::from_le_bytes)
    }

    pub(super) fn u64(&mut self) -> Result<u64, InspectError> {
        self.array().map(u64::from_le_bytes)
    }

    /// The name of a key or tensor; empty if it is longer than any that is known.
    pub(super) fn name(&mut self) -> Result<String, InspectError> {
        Ok(self.text(NAME_BYTES_MAX)?.unwrap_or_default())
    }

    /// A text; one of more than `bytes_max` bytes is stepped over.
    fn text(&mut self, bytes_max: u64) -> Result<Option<String>, InspectError> {
        let length = self.u64()?;
        match usize::try_from(length).ok().filter(|_| length <= bytes_max) {
            Some(length) => {
                let mut bytes = vec![0; length];
                self.fill(&mut bytes)?;
                Ok(Some(String::from_utf8_lossy(&bytes).into_owned()))
            }
            None => self.skip(length).map(|()| None),
        }
    }

    fn fill(&mut self, bytes: &mut [u8]) -> Result<(), InspectError> {
        self.advance(bytes.len() as u64)?;
        self.source.read_exact(bytes).map_err(unread)
    }

    fn skip(&mut self, count: u64) -> Result<(), InspectError> {
        self.advance(count)?;
        self.source.seek_relative(count.cast_signed()).map_err(unread)
    }

    fn advance(&mut self, count: u64) -> Result<(), InspectError> {
        let (at, bytes) = (self.at, self.bytes);
        self.at = at.saturating_add(count);
        if self.at > bytes {
            return Err(InspectError::Refused(format!(
                "the file is truncated or corrupt: the header needs {count} bytes at offset {at}, but the file ends at \
                 {bytes}; download it again"
            )));
        }
        if self.at > HEADER_BYTES_MAX {
            return Err(malformed(format!(
                "the header is larger than {HEADER_BYTES_MAX} bytes"
            )));
        }
        Ok(())
    }
}

/// A value; a single one is a list of one.
#[derive(Debug)]
enum Value {
    /// Whole numbers, none of them negative.
    Numbers(Vec<u64>),
    Texts(Vec<String>),
    /// One that was stepped over.
    Other,
}

/// The keys of a file.
#[derive(Debug)]
pub(super) struct Keys(BTreeMap<String, Value>);

impl Keys {
    pub(super) fn read(reader: &mut Reader<impl Read + Seek>, count: u64) -> Result<Self, InspectError> {
        if count > KEYS_MAX {
            return Err(malformed(format!(
                "the header declares {count} keys; the limit is {KEYS_MAX}"
            )));
        }
        let (mut keys, mut kept_bytes) = (BTreeMap::new(), 0);
        for _ in 0..count {
            let key = reader.name()?;
            let (of, length) = match reader.u32()? {
                LIST => (reader.u32()?, reader.u64()?),
                of => (of, 1),
            };
            let is_kept = length <= LIST_MAX && kept_bytes < KEPT_BYTES_MAX;
            let value = match of {
                TEXT => texts(reader, length, is_kept)?,
                _ => numbers(reader, &key, (of, length), is_kept)?,
            };
            kept_bytes += value.bytes() as u64;
            if !key.is_empty() && keys.insert(key.clone(), value).is_some() {
                return Err(malformed(format!("duplicate key {key:?}")));
            }
        }
        Ok(Self(keys))
    }

    pub(super) fn has(&self, key: &str) -> bool {
        self.0.contains_key(key)
    }

    pub(super) fn numbers(&self, key: &str) -> Option<&[u64]> {
        match self.0.get(key)? {
            Value::Numbers(numbers) => Some(numbers),
            _ => None,
        }
    }

    pub(super) fn number(&self, key: &str) -> Option<u64> {
        self.numbers(key)?.first().copied()
    }

    /// Each as one line; empty ones are left out.
    pub(super) fn texts(&self, key: &str) -> Vec<String> {
        let Some(Value::Texts(texts)) = self.0.get(key) else {
            return Vec::new();
        };
        let lines = texts
            .iter()
            .map(|text| text.replace(char::is_control, " ").trim().to_owned());
        lines.filter(|line| !line.is_empty()).collect()
    }

    pub(super) fn text(&self, key: &str) -> Option<String> {
        self.texts(key).into_iter().next()
    }
}

impl Value {
    /// Memory that it holds.
    fn bytes(&self) -> usize {
        match self {
            Self::Numbers(numbers) => size_of_val(numbers.as_slice()),
            Self::Texts(texts) => texts.iter().map(|text| size_of_val(text) + text.len()).sum(),
            Self::Other => 0,
        }
    }
}

fn texts(reader: &mut Reader<impl Read + Seek>, length: u64, is_kept: bool) -> Result<Value, InspectError> {
    let mut texts = Vec::new();
    for _ in 0..length {
        if is_kept {
            texts.extend(reader.text(TEXT_BYTES_MAX)?);
        } else {
            let bytes = reader.u64()?;
            reader.skip(bytes)?;
        }
    }
    Ok(Value::Texts(texts))
}

fn numbers(
    reader: &mut Reader<impl Read + Seek>,
    key: &str,
    (of, length): (u32, u64),
    is_kept: bool,
) -> Result<Value, InspectError> {
    // u8, i8, u16, i16, u32, i32, f32, bool, and from 10 on u64, i64, f64.
    let width: usize = match of {
        0 | 1 | 7 => 1,
        2 | 3 => 2,
        4..=6 => 4,
        10..=12 => 8,
        _ => {
            return Err(malformed(format!("key {key:?} has unknown value type {of}")));
        }
    };
    if !is_kept || matches!(of, 6 | 12) {
        reader.skip(length.saturating_mul(width as u64))?;
        return Ok(Value::Other);
    }
    let mut numbers = Vec::new();
    for _ in 0..length {
        let mut bytes = [0; 8];
        reader.fill(bytes.get_mut(..width).unwrap_or_default())?;
        numbers.push(u64::from_le_bytes(bytes));
    }
    let is_negative = |number: &u64| matches!(of, 1 | 3 | 5 | 11) && number >> (width * 8 - 1) == 1;
    Ok(match numbers.iter().any(is_negative) {
        true => Value::Other,
        false => Value::Numbers(numbers),
    })
}

fn unread(error: std::io::Error) -> InspectError {
    InspectError::Refused(format!("cannot read the header: {error}"))
}
