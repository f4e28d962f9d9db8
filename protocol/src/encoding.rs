//! Decodes the text files that users supply: by their byte order mark, else by a stated encoding, else as UTF-8. The encoding is
//! never guessed, and malformed text is never replaced by valid text.
//!
//! Records and package files are signed or hashed as UTF-8, and do not pass through here.

use std::collections::VecDeque;
use std::io::{self, Read};

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};

/// Bytes that are decoded at a time.
const CHUNK_BYTES: usize = 8 << 10;
/// Stands for a malformed sequence of another encoding. Valid UTF-8 never has this byte.
const MALFORMED: u8 = 0xff;

/// Bytes that are not text in their encoding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EncodingError {
    /// A sequence that the encoding does not have.
    #[error("line {line}: the text is not valid {encoding}; save the file as UTF-8")]
    Malformed {
        /// Counted from 1.
        line: u64,
        /// The name of the encoding.
        encoding: &'static str,
    },
    /// A NUL byte in the first line. UTF-16 without a byte order mark can otherwise pass for UTF-8.
    #[error("line 1: the text has NUL bytes, like UTF-16 without a byte order mark; save the file as UTF-8")]
    Nul,
}

/// Reads a whole text, without its byte order mark.
///
/// # Errors
/// Those of `source`, or one of kind `InvalidData` that holds an [`EncodingError`].
pub fn read_text(source: impl Read) -> io::Result<String> {
    let invalid = |error: EncodingError| io::Error::new(io::ErrorKind::InvalidData, error);
    let mut reader = TextReader::new(source, None)?;
    reader.check_start().map_err(invalid)?;
    let mut text = Vec::new();
    reader.read_to_end(&mut text)?;
    String::from_utf8(text)
        .map_err(|error| invalid(reader.malformed(error.as_bytes(), 1, error.utf8_error())))
}

/// UTF-8 without a leading byte order mark, for a part of a file: a line of concatenated files, or a member of an archive.
#[must_use]
pub fn without_bom(text: &[u8]) -> &[u8] {
    text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text)
}

/// A stream of text as UTF-8, without its byte order mark.
///
/// UTF-8 passes through unchecked, and a malformed sequence of another encoding becomes invalid UTF-8. The caller validates each
/// record as it parses it, so no byte is checked twice and an error belongs to one record.
#[derive(Debug)]
pub struct TextReader<R> {
    source: R,
    encoding: &'static Encoding,
    has_bom: bool,
    /// `None` for UTF-8.
    decoder: Option<Decoder>,
    /// Text that is decoded and not yet read.
    pending: VecDeque<u8>,
    is_finished: bool,
}

impl<R: Read> TextReader<R> {
    /// Reads the start of `source`. `stated` applies if it has no byte order mark.
    ///
    /// # Errors
    /// Those of `source`.
    pub fn new(source: R, stated: Option<&'static Encoding>) -> io::Result<Self> {
        let mut reader = Self::utf8(source);
        let start = reader.chunk()?;
        let (encoding, bom_bytes) = Encoding::for_bom(&start).unwrap_or((stated.unwrap_or(UTF_8), 0));
        reader.encoding = encoding;
        reader.has_bom = bom_bytes > 0;
        reader.decoder = (encoding != UTF_8).then(|| encoding.new_decoder_without_bom_handling());
        reader.decode(start.get(bom_bytes..).unwrap_or_default());
        Ok(reader)
    }

    /// For a source that is known to be UTF-8 without a byte order mark. Reads nothing yet.
    pub fn utf8(source: R) -> Self {
        Self {
            source,
            encoding: UTF_8,
            has_bom: false,
            decoder: None,
            pending: VecDeque::new(),
            is_finished: false,
        }
    }

    /// The encoding of the source.
    pub fn encoding(&self) -> &'static Encoding {
        self.encoding
    }

    /// Whether a byte order mark decided the encoding.
    pub fn has_bom(&self) -> bool {
        self.has_bom
    }

    /// The source, which is read ahead of the text.
    pub fn source_mut(&mut self) -> &mut R {
        &mut self.source
    }

    /// Checks the first line, before anything is read.
    ///
    /// # Errors
    /// [`EncodingError::Nul`].
    pub fn check_start(&self) -> Result<(), EncodingError> {
        check_first_line(self.pending.as_slices().0)
    }

    /// Checks text that was read from here, and starts at `line`.
    ///
    /// # Errors
    /// The first problem in it.
    pub fn check(&self, text: &[u8], line: u64) -> Result<(), EncodingError> {
        if line == 1 {
            check_first_line(text)?;
        }
        match str::from_utf8(text) {
            Ok(_) => Ok(()),
            Err(error) => Err(self.malformed(text, line, error)),
        }
    }

    fn malformed(&self, text: &[u8], line: u64, error: std::str::Utf8Error) -> EncodingError {
        let valid = text.iter().take(error.valid_up_to());
        EncodingError::Malformed {
            line: line + valid.filter(|byte| **byte == b'\n').count() as u64,
            encoding: self.encoding.name(),
        }
    }

    fn chunk(&mut self) -> io::Result<Vec<u8>> {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        (&mut self.source)
            .take(CHUNK_BYTES as u64)
            .read_to_end(&mut chunk)?;
        self.is_finished = chunk.is_empty();
        Ok(chunk)
    }

    fn decode(&mut self, mut bytes: &[u8]) {
        let Some(decoder) = &mut self.decoder else {
            self.pending.extend(bytes);
            return;
        };
        let mut text = [0; CHUNK_BYTES];
        loop {
            let (result, read, written) =
                decoder.decode_to_utf8_without_replacement(bytes, &mut text, self.is_finished);
            self.pending.extend(text.get(..written).unwrap_or_default());
            bytes = bytes.get(read..).unwrap_or_default();
            match result {
                DecoderResult::InputEmpty => return,
                DecoderResult::OutputFull => {}
                DecoderResult::Malformed(..) => self.pending.push_back(MALFORMED),
            }
        }
    }
}

impl<R: Read> Read for TextReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.pending.is_empty() && !self.is_finished {
            if self.decoder.is_none() {
                return self.source.read(buffer);
            }
            let chunk = self.chunk()?;
            self.decode(&chunk);
        }
        self.pending.read(buffer)
    }
}

/// Later lines are not checked, because a value may hold a NUL character.
fn check_first_line(text: &[u8]) -> Result<(), EncodingError> {
    let end = text.iter().position(|byte| matches!(byte, b'\n' | b'\r'));
    // In UTF-16LE, the NUL byte of a line break follows it.
    let mut line = text.iter().take(end.map_or(text.len(), |end| end + 2));
    match line.any(|byte| *byte == 0) {
        true => Err(EncodingError::Nul),
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(order).collect()
    }

    fn refusal(bytes: &[u8]) -> String {
        read_text(bytes).unwrap_err().to_string()
    }

    #[test]
    fn a_byte_order_mark_decides_and_is_removed() {
        // Chunks end inside characters.
        for text in [String::new(), "Köln 𝄞\n\u{feff}\0.".repeat(CHUNK_BYTES)] {
            let marked = format!("\u{feff}{text}");
            let (little, big) = (utf16(&marked, u16::to_le_bytes), utf16(&marked, u16::to_be_bytes));
            for bytes in [marked.into_bytes(), little, big] {
                assert!(read_text(bytes.as_slice()).unwrap() == text);
                let reader = TextReader::new(bytes.as_slice(), Some(encoding_rs::WINDOWS_1252)).unwrap();
                assert!(io::read_to_string(reader).unwrap() == text);
            }
        }
    }

    #[test]
    fn nothing_is_guessed_or_replaced() {
        assert_eq!(
            refusal(b"a\nK\xf6ln"),
            "line 2: the text is not valid UTF-8; save the file as UTF-8"
        );
        // An unpaired surrogate, and half a code unit at the end.
        for bytes in [b"\xff\xfe\n\0\0\xd8a\0".as_slice(), b"\xff\xfe\n\0a"] {
            assert!(refusal(bytes).starts_with("line 2: the text is not valid UTF-16LE"));
        }
        for text in ["Köln", "\r\nKiel"] {
            for order in [u16::to_le_bytes, u16::to_be_bytes] {
                assert_eq!(refusal(&utf16(text, order)), EncodingError::Nul.to_string());
            }
        }
    }
}
